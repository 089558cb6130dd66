/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Encodes and decodes the format in which committed entries of the metadata Raft log travel to storage nodes and are stored there, so that
 * a restore can replay them on top of a backup (PROTOCOL 17.6, DISK_FORMAT.md). It does no I/O.
 *
 * A batch is a sequence of consecutive entries. A record is a batch with its position in the log and a checksum, and a segment file is a
 * sequence of records.
 */
#pragma once

#include "common/wire/schema.h"

enum {
    SHIPPED_ENTRY_HEAD = 12,
    SHIPPED_BATCH_MAX = 4 << 20,   /* A batch ends after 1 MiB, but its last entry may have 2 MiB. */
    SHIPPED_SEGMENT_FULL = 4 << 20, /* A segment of this size takes no further record. */
    SHIPPED_SEGMENT_MAX = 9 << 20,
};

struct shipped_entry {
    uint64_t term;
    struct slice data; /* an encoded command; empty for Raft's own entries */
};

struct shipped_record {
    struct backup_info from; /* The node had every entry between this position and `prev` when it wrote the record. */
    struct backup_info prev; /* the position of the entry before the first */
    struct slice batch;
};

/* Appends @e to @batch, which must have room for it. */
void shipped_batch_add(struct buf *batch, struct shipped_entry e);
/* Takes the first entry off @batch. Returns false if no complete entry is left. */
bool shipped_batch_next(struct slice *batch, struct shipped_entry *ret);

/* Identifies an entry among others with the same term and index. It is never 0. */
uint64_t shipped_entry_sum(struct slice data);
/* Describes a log that ends with @r, except for its size. Returns false if the batch is empty or malformed. */
bool shipped_record_end(const struct shipped_record *r, struct shipped_log *ret);

/* The caller drops the result. */
struct buf *shipped_record_encode(const struct shipped_record *r);
/* Takes the first record off @segment. Returns false at the end, and at a record that is torn or corrupt. */
bool shipped_record_next(struct slice *segment, struct shipped_record *ret);
