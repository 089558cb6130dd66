/* SPDX-License-Identifier: Apache-2.0 */
/* Compares the sessions and write leases in the state machine with what the clients believe. */
#pragma once

#include "sim/cluster.h"

/*
 * From now on, begins and ends the clients' outages (excuses.h). The run fails if the servers end a session that is valid, or
 * take anything long after the faults have ended at the true time @faults_end.
 */
void check_sessions(struct cluster *c, uint64_t faults_end);

/* After the faults: every outage must end, and each write lease and delegation of a running client must be known to that client. */
bool check_sessions_settle(struct cluster *c);

/* Each client must open, read and change every file in the tree, and list every directory, each within a bound. */
void check_access(struct cluster *c);
