/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How many zones, machines or disks a piece of data can lose. This tries every combination of losses, and shares nothing with the way in
 * which Tercet computes that.
 */
#pragma once

#include "sim/faults/hardware.h"
#include "storage/stripes/stripe_format.h"

enum { HOLDINGS_STRIPES_MAX = 16 };

/* Where one version of a block is. All sets of nodes are masks (hardware.h). */
struct holdings {
    uint32_t copies; /* Any one of these nodes is enough. */
    uint32_t n_stripes;
    struct held_stripe {
        uint32_t k;
        uint32_t at[STRIPE_WIDTH_MAX]; /* the nodes that have the fragment of each position */
    } stripes[HOLDINGS_STRIPES_MAX];
};

/* Whether the data can be recovered without the nodes in @lost. */
bool survives_without(const struct holdings *h, uint32_t lost);
/* The greatest number, up to @limit, such that the data survives the loss of any so many domains. It is -1 if the data is lost already. */
int survived_losses(const struct cluster *c, const struct holdings *h, enum unit kind, int limit);
/* The text is valid until the next call. */
const char *holdings_describe(const struct cluster *c, const struct holdings *h);

extern const char *const unit_names[UNITS]; /* in the plural */
