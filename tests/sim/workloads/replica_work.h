/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs the oracle for replicas (oracle.h) in the swarm. One more actor keeps a few files whose contents the oracle supplies, while the
 * other workloads and the nemesis go on. These functions do nothing outside the swarm, or with more nodes than the oracle can follow.
 */
#pragma once

#include "sim/cluster.h"

enum { REPLICA_WORK_ACTORS = 3 };

/* Creates the files and starts the oracle, which requires the protection oracle. Returns false if the run has failed. */
bool replica_work_setup(struct cluster *c);
/* Starts the actor, which ends when cluster.stopping is set. */
void replica_work_start(struct cluster *c);
/* A restore is about to take the metadata back to the true time @at. */
void replica_work_forget_since(uint64_t at);
/* Waits until every protected version is on all members of its placement group, and reads the files back. */
void replica_work_verify(struct cluster *c);
void replica_work_stop(struct cluster *c);
