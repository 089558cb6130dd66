/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks of the client's internal state: the invariants of its inodes, the transitions of their recall machine, and the agreement of the
 * takeover state with what it copies. They run after every event in which a client may have run, which is wherever the simulator can
 * kill it. They only read, so they do not change the trace.
 */
#pragma once

#include "sim/cluster.h"

/* From now on a violation fails the run. One cluster is watched at a time. */
void check_clients(struct cluster *c);
