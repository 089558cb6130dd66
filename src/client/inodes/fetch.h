/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fetches (fetch.c) and those kept ahead of a stream (readahead.c), for read.c.
 *
 * A fetch is one quorum read of consecutive blocks of one chunk. It is shared by reference count: by the
 * read that waits for it, and by the inode's read-ahead, which keeps it until it is passed. A fetch is good as long as the
 * lease under which it began has not ended (inode.breaks); one kept for later is good only while no local data has changed
 * since it began (inode.data_gen). After that it is stale, and its data reaches a read only through fetch_check().
 */
#pragma once

#include "client/inodes/inodes.h"

struct fetch {
    struct qread q;
    struct inode *ino; /* pinned until done */
    struct fetch *prev, *next; /* c->fetches while running */
    unsigned refs;
    bool running;
    int status;
    uint64_t first, end; /* blocks of the file; a check ends at the first block that has changed */
    uint64_t breaks, data_gen, epoch;
    struct waitq wq;
    bool single; /* for a partial write */
    bool horizon;
    bool has_lost; /* Some block was lost when it was read. That may pass, so later reads do not use this fetch. */
    bool overdue;  /* It has delayed a recall for too long, so reads stop waiting for it. */
    bool known; /* versions of a chunk (known.c) */
    struct qblock *expect; /* q.expect */
    struct clone_read *layers; /* of a clone: they are read in the place of @q, and fill it in */
    struct fetch *checked; /* of a check: the stale fetch that has the data; referenced */
    bool awaited;          /* A check of this fetch is sent when it ends. */
    bool copies;           /* It may be kept for long, so it must not hold on to a reply that has the data of other fetches too. */
    struct qblock *copy;   /* q.blocks of such a fetch, followed by their data */

    /* while readahead.c keeps it */
    struct read_stream *stream;
    uint64_t reusable_end; /* Once it is stale, the blocks before this one are worth a check. */
    uint64_t used_at;
    struct fetch *ra_prev, *ra_next;   /* ino->ra */
    struct fetch *all_prev, *all_next; /* c->ra.all */
};

/* As quorum_read() of a clone's own blocks, with those of its bases where it has none (clone_read.c). */
struct clone_read *clone_read_start(struct inode *i, struct qread *q);
void clone_read_closed(struct clone_read *l); /* the engine is: what runs will not answer */
void clone_read_free(struct clone_read *l);   /* accepts NULL */

/* Blocks [first, first+count) of one chunk. Returns: one reference, dropped with fetch_unref(); another is held while it
 * runs. f->wq is woken at its end, and when it becomes overdue. */
struct fetch *fetch_start(struct tc_client *c, struct inode *i, uint64_t first, uint32_t count, bool versions_only);
/* The same for a read: of one voter alone, where the versions are known (known.c). */
struct fetch *fetch_data(struct tc_client *c, struct inode *i, uint64_t first, uint32_t count);
/* The same with the data of @stale: only the versions are read, and the result ends before the first block that has another one. */
struct fetch *fetch_check(struct tc_client *c, struct fetch *stale, uint64_t first, uint32_t count);
void fetch_unref(struct tc_client *c, struct fetch *f);

/* Block @block of the file as fetched; NULL: not of this fetch. */
static inline const struct qblock *fetched(const struct fetch *f, uint64_t block)
{
    if (block < f->first || block >= f->end)
        return NULL;
    return &f->q.blocks[block - f->first];
}

/* A read of [off, off+len) is about to be gathered: what shall be fetched ahead of the stream that it may be part of? */
void readahead_plan(struct tc_client *c, struct tc_file *file, uint64_t off, size_t len);
/* A kept fetch that is not stale and has block @first, or NULL. It may end before @last. Returns: no reference. */
struct fetch *readahead_find(struct tc_client *c, struct tc_file *file, uint64_t first, uint64_t last);
/* Takes over a reference to @f, which began before @file was opened. Returns false if it is stale or has failed, and was dropped. */
bool readahead_adopt(struct tc_client *c, struct tc_file *file, struct fetch *f);
/* The stream has passed all before @off. */
void readahead_passed(struct tc_client *c, struct tc_file *file, uint64_t off);
/* The blocks of @f from @block on were fetched in vain. */
void readahead_write_off(struct fetch *f, uint64_t block);
