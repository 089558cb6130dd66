/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `sim --restores`: a workload that knows what a restore may lose, and an operator who restores the metadata several times while it runs.
 * The other workloads cannot be used, because they require that nothing acknowledged is ever lost.
 */
#pragma once

#include "sim/nemesis.h"

/* Runs all of it on a cluster that has been started. A failure is recorded in the cluster. */
void restore_work_run(struct cluster *c, struct nemesis *n);
