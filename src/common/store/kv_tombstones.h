/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the ranges of a RocksDB database that consist almost entirely of tombstones, and compacts them. An iterator has to pass over every
 * tombstone, and RocksDB removes them only when new rows happen to push them down, so an emptied directory or queue would stay slow.
 *
 * The loop samples the deleted keys, and a disk job examines the neighbourhood of each sample. Deletions that are scattered among live
 * rows slow nobody down and cause no compaction, so the cost follows what was deleted and not the size of the database.
 */
#pragma once

#include <rocksdb/c.h>

#include "common/base/buf.h"

struct tombstones;

struct tombstones *tombstones_new(void);
void tombstones_free(struct tombstones *t);
/* Call this on the loop for every deleted key. */
void tombstones_note(struct tombstones *t, struct slice key);
/* Examines the samples, and forgets them. Blocking: run it in a job, one at a time. */
void tombstones_compact(struct tombstones *t, rocksdb_t *db);

/* A running total for this thread of the deleted and overwritten rows that its iterators have passed over, and the rows that they left. */
uint64_t tombstones_skipped(void);
