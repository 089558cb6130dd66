/* SPDX-License-Identifier: Apache-2.0 */
/* Checks the invariants of what a leader keeps in memory: its leases, recalls, queues, operations and sessions. It only reads. */
#pragma once

#include "sim/cluster.h"

/* Fails the run if the metadata server on the node @ran, or any if that is NULL, violates one. */
void check_leaders(struct cluster *c, const struct sim_node *ran);
