/* SPDX-License-Identifier: Apache-2.0 */
/* The work on one placement group, which recovery_group.c shares with group_listing.c and group_chunks.c. */
#pragma once

#include "storage/repair/recovery_int.h"

struct due { /* a chunk that needs work */
    struct chunk_key key;
    UT_hash_handle hh;
    uint64_t digest;
    uint32_t seen;   /* sources that have it with this digest */
    uint16_t blocks; /* of stored data */
    bool batched;    /* The chunk can be copied in a batch. */
    bool local;      /* this node has some version of the chunk */
    bool differ;
    bool usable;     /* Some replica has listed it intact, or with stored blocks. */
    bool dead;
    bool unread;     /* The local replica has to be read before the index is believed. */
};

struct source { /* a peer that is asked for its listing */
    struct rpc_answer answer;
    uint64_t store;
    uint64_t gaps_from; /* the inode from which the page's file gaps are still to be fetched */
    int status;
};

struct pg_work {
    struct recovery *r;
    struct pg_work *prev, *next;
    struct fiber *f;
    uint64_t pg, epoch, map_epoch;
    uint64_t serial; /* Older work gets its turns first, so endangered groups, which start first, are also complete first. */
    enum group_work kind;
    struct source sources[PG_VOTERS_MAX];
    uint32_t n_sources;
    struct chunk_key after, last; /* the current range of keys: after @after, up to and including @last */
    bool resume, more;            /* whether there is an @after, and a @last */
    bool inherited;               /* A file gap was added during the listing of the current range. */
    bool verifying;               /* the local chunks of the current range */
    struct due *chunks;           /* a hash table, in order of arrival */
    struct due *next_due;
    uint32_t n_due, healing;
    int status;     /* the last error of a chunk */
    bool undecided; /* A corrupt block waits for another replica. That fails the work, but only after all other chunks are copied. */
    enum { CHECK_NONE, CHECK_WAITING, CHECK_SENT } checking; /* its question to the leader */
};

static inline bool work_is_stale(const struct pg_work *w)
{
    return w->r->s->map->pgs[w->pg].epoch != w->epoch;
}

/* group_listing.c: these fill w->chunks with those that are due. */
/* Returns AGAIN if only a listing can tell. */
TC_MUST_CHECK int group_find_recent(struct pg_work *w);
/* Lists the range of keys that follows w->after. */
TC_MUST_CHECK int group_list_range(struct pg_work *w);
void group_forget_chunks(struct pg_work *w);

/* group_chunks.c */
/* Copies, verifies or purges the chunks that are due, and returns when none is under way any more. */
TC_MUST_CHECK int group_settle_chunks(struct pg_work *w);
