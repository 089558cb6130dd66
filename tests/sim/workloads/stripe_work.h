/* SPDX-License-Identifier: Apache-2.0 */
/* What the random simulator adds for FAULT_CLASSES: files that are worth striping, faults in fragments, and the final check. */
#pragma once

#include "sim/nemesis.h"

/* With that fault, gives a class to the root. This requires the stripe oracle. Returns false if the run has failed. */
bool stripe_work_start(struct cluster *c, struct nemesis *n);
/* Fails the run unless the stripes reach the state of stripes_untidy(). This follows the last fault and the last write. */
void stripe_work_verify(struct cluster *c);
/* Runs the cluster until every stripe can do without the node, and fails the run if the repairs take too long. */
void stripe_work_await_spare(struct store *s);

/* stripe_archive.c. Each of these starts an actor. */
void stripe_archive_start(struct nemesis *n);
void stripe_archive_verify(struct cluster *c);

/* class_moves.c */
void class_moves_start(struct cluster *c);
