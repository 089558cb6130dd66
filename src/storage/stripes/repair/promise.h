/* SPDX-License-Identifier: Apache-2.0 */
/* Holds encoders and former holders to the promise of a layout (PROTOCOL 6.14), by the node's current map. Nothing here waits. */
#pragma once

#include "storage/stripes/holders.h"

/* Returns those of the @positions, as a mask, on which a stripe survives what is promised in both sets of @g. That may be none. */
uint32_t promise_safe_positions(const struct holder_group *g, uint32_t positions);
/* Whether the stripe survives what is promised, provided that it is complete. */
bool promise_kept_by(const struct listed_stripe *st);
/* Whether this node's fragments for @position of the stable group may be making up for its members. @absent is a mask of positions. */
bool promise_needs_former(const struct holder_group *g, uint32_t position, uint32_t absent);
