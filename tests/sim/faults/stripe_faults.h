/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The fault budget of random runs. Fragments are the only copy of sealed data, so no stripe may lack more than m of them at a time. In
 * these functions, @doomed is a node that may yet lose all its fragments to an earlier fault, or NULL. They require the stripe oracle.
 */
#pragma once

#include "sim/cluster.h"

/* Whether all stripes would survive if @s lost the file @path, or its whole disk if that is NULL. */
bool stripes_can_lose(struct store *s, const char *path, const struct store *doomed);
/* Corrupts the file or the row of a random fragment, if its stripe can afford that. */
void stripes_strike(struct cluster *c, struct sim_rng *rng, const struct store *doomed);
