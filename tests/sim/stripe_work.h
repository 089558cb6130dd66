/* SPDX-License-Identifier: Apache-2.0 */
/* What the random simulator adds for FAULT_CLASSES: files that are worth striping, faults in fragments, and the final check. */
#pragma once

#include "sim/nemesis.h"

/* With that fault, starts the oracle and gives a class to the root. Returns false if the run has failed. */
bool stripe_work_start(struct cluster *c, struct nemesis *n);
/* Fails the run unless the stripes reach the state of stripes_untidy(). This follows the last fault and the last write. */
void stripe_work_verify(struct cluster *c);
