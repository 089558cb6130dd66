/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks of the client's internal state: the invariants of its inodes, the transitions of their recall machine, and the agreement of the
 * takeover state with what it copies. They run after every event in which a client may have run, which is wherever the simulator can
 * kill it. They only read, so they do not change the trace.
 */
#pragma once

#include "sim/cluster.h"

/* From now on a violation fails the run, also one of a leader (check_leader.h). One cluster is watched at a time. */
void check_clients(struct cluster *c);
/* Fails the run if the caller of the living client @cl still has a reference to an inode, or an open file. */
void check_client_holds_nothing(struct client *cl);
