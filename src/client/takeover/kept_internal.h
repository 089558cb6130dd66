/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What callers had written, and the X under which they did, in memory that outlives the process (docs/FUSE.md 7.4).
 *
 *  - Each X has a record as long as it is held, or something saved of it. It says what the holder alone knows.
 *  - Each block that is dirty or in flight is live in exactly one record: in the request that brought it, where that has the whole
 *    block, else in a copy.
 *
 * The next process has the same X, as it has its counters (PROTOCOL 3.7), and what is unsaved is dirty there. All of them are in doubt at
 * first (2.9).
 */
#pragma once

#include "client/inodes/inodes.h"

struct kept_lease {
    uint64_t ino, epoch, seq, gterm, gcount, barrier;
    uint64_t size, size_max, mtime, committed_size, committed_mtime, size_acked, data_end, reach, cut;
    int64_t new_blocks;
    uint32_t meta_dirty, wrote;
    uint32_t unclean;    /* writes were given up */
    uint32_t incomplete; /* there was no room for all that was written */
    struct {
        uint64_t first, end;
    } lost[LOST_MAX]; /* of them the blocks; end 0: none */
};

/* An open file (handover.c). */
struct kept_file {
    uint64_t ino;
    uint64_t request; /* that opens it: until it is answered there is no such file */
    struct tc_file *file; /* of this process; NULL: a directory */
    uint32_t flags;
    uint32_t dir;
    uint32_t failed;
    uint32_t error; /* still to be told; as on the wire */
};

/* All X of the process before. They are not used, nor given back in order, before kept_confirm(). */
void kept_restore(struct tc_client *c);
/* What its own change of @ino did, of which it did not hear any more. */
void kept_learn_grant(struct tc_client *c, const struct grant *g, const struct attr *a);
void kept_learn_cut(struct tc_client *c, const struct attr *a, bool truncate);
void kept_confirm(struct tc_client *c);
