/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks the metadata backups and the shipped log that the storage nodes keep on their simulated disks (PROTOCOL 17). `sim --backups` and
 * the scripted cases for backups use these functions. A violation is reported with cluster_fail().
 */
#pragma once

#include "datadir/backup_files.h"
#include "datadir/shipped_log_files.h"
#include "sim/cluster.h"

#define BACKUPS "store/" BACKUP_DIR
#define SHIPPED "store/" LOG_DIR

/* Verifies the checksums of the file @name in the directory of backups. Returns 0 or an error. */
int backup_verify(struct vfs *vfs, const char *name);
/* Runs the cluster until the true time @until, and fails it if a running node has a corrupt backup at any whole second. */
void backups_watch(struct cluster *c, uint64_t until);
/*
 * Replays the log on @store's disk onto its newest backup, or its @older one, and returns the index that this reaches. If that is the
 * leader's, the cluster fails unless both states are the same.
 */
uint64_t backups_replay(struct store *store, bool older);
/* After the faults have ended, a backup must catch up with the leader. Returns false if the cluster has failed. */
bool backups_catch_up(struct cluster *c);
