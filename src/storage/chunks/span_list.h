/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The work list: the spans that an encoder should look at, and when (PROTOCOL 23.13). While it is open, a span is listed just before
 * each change of one of its chunks reaches the index, so a replay of the journal restores whatever a crash takes of those entries.
 *
 * Times are cluster times in nanoseconds. Only one fiber at a time may take entries from each queue.
 */
#pragma once

#include "common/fiber/fiber.h"
#include "storage/chunks/chunk_store.h"

enum span_reason {
    SPAN_CHANGED = 1, /* One of its chunks has changed. */
    SPAN_WALKED = 2,  /* Its class may have changed. */
    SPAN_URGENT = 4,  /* Its stripes need a round even if it is not idle. */
    SPAN_NOTICED = 8, /* Its class may have changed, which calls for a round only if this node has fragments of another class. */
};

/* Each entry is in one queue. The first three are sorted into others when they are due, and the rest get rounds. */
enum span_queue {
    SPAN_NEW,     /* It was noted, so its class and size may be out of date. */
    SPAN_IDLING,  /* Its blocks are not idle yet. */
    SPAN_LATER,   /* It waits likewise, but has no blocks to migrate. */
    SPAN_READY,   /* Its blocks are due. */
    SPAN_CHECK,   /* Only its stripes need a round. */
    SPAN_STALLED, /* It was ready, but its rounds keep failing. */
    SPAN_REPEAT,  /* Its rounds keep failing, but it has no blocks to migrate. */
    SPAN_QUEUES,
};

enum span_error { SPAN_NO_VERDICT, SPAN_NO_SPACE, SPAN_UNREADABLE, SPAN_ERRORS };

struct span_entry {
    uint64_t ino;
    uint32_t span;
    uint64_t due;
    uint64_t mtime;    /* the latest among the chunks that were noted */
    uint64_t since;    /* when it began to wait for a round */
    uint64_t class_id; /* 0 until it has been sorted */
    uint32_t blocks;   /* that migration would free on this node */
    uint32_t stamp;    /* changes whenever the entry is stored */
    uint8_t reasons;   /* enum span_reason */
    uint8_t queue;     /* enum span_queue */
    uint8_t error;     /* enum span_error, of its last round */
    uint8_t failures;
    uint32_t shares;   /* of blocks (BLOCK_SHARES), in the node's fragments that have to move from another class */
};

#define SPAN_ALL_CLASSES UINT64_MAX

/* The sums over the entries of a class. */
struct span_tally {
    uint64_t class_id;
    uint64_t spans[SPAN_QUEUES], blocks[SPAN_QUEUES], errors[SPAN_ERRORS], shares;
    uint64_t stuck_since; /* Blocks have been due since this env_now() time, and none has left. 0: none is due. */
};

enum { SPAN_PAGE_MAX = 256 };

struct span_page {
    struct span_entry items[SPAN_PAGE_MAX];
    uint32_t n;
};

/* The events that the last complete walk has covered. */
struct span_walk {
    uint64_t command, scrub;
};

/* @wake is called when an entry enters a queue, and must not use the store. Close the list before the store. */
struct span_list *span_list_open(struct chunk_store *cs, bool small_files, void (*wake)(void *arg), void *arg);
void span_list_close(struct span_list *l); /* accepts NULL */
/* Deletes all rows of the list. */
TC_MUST_CHECK int span_list_erase(struct fiber *f, struct span_list *l);

int span_list_note(struct span_list *l, uint64_t ino, uint32_t span, uint8_t reasons);
/* Notes the spans of all entries and all chunks as SPAN_WALKED. Unless the walk @checks stripes, it ignores stubs. */
TC_MUST_CHECK int span_list_walk(struct fiber *f, struct span_list *l, bool checks);
struct span_walk span_list_last_walk(struct span_list *l); /* zeroed if there was none */
TC_MUST_CHECK int span_list_record_walk(struct span_list *l, struct span_walk walk);
/* Notes the spans of one file's chunks likewise. */
TC_MUST_CHECK int span_list_note_file(struct fiber *f, struct span_list *l, uint64_t ino, uint32_t pg_count);
/* The number of the leader's last notice whose file has been noted (PROTOCOL 23.18), or 0. */
uint64_t span_list_last_notice(struct span_list *l);
TC_MUST_CHECK int span_list_record_notices(struct span_list *l, uint64_t last);

/* Follows a clock that was set back. Returns true if entries are now much too late, which a walk corrects. */
bool span_list_rewind(struct span_list *l, uint64_t now);

/* The tallies are zero until this has succeeded once. */
TC_MUST_CHECK int span_list_count(struct fiber *f, struct span_list *l);
struct span_tally span_list_tally(const struct span_list *l, uint64_t class_id);
/* Whether @test holds for each entry with SPAN_UNREADABLE. It runs on a disk thread, so @arg must not change until this returns. */
bool span_list_all_unreadable(struct fiber *f, struct span_list *l, bool (*test)(const void *arg, uint64_t ino, uint32_t span),
                              const void *arg);
uint64_t span_tally_bytes(const struct span_tally *t); /* in all queues */
/* Returns the blocks, live or retained, whose bytes this node has of a chunk. */
uint32_t span_list_measure(struct fiber *f, struct span_list *l, struct chunk_key key);
/* An estimate of the new bytes that the next merge will list. */
uint64_t span_list_unlisted(const struct span_list *l);
/* Changes are listed when they are merged. The second call says whether that is true of all before the first, and hastens it. */
void span_list_mark(struct span_list *l);
bool span_list_caught_up(struct span_list *l);
/* All changes that are older than this have been listed and sorted. Call it regularly, because it has to observe the merges. */
uint64_t span_list_lag_ns(struct span_list *l);
/* How much more of the reserve fragments may take, because replicas on this node are waiting to make way for them. */
uint64_t span_list_loan(const struct chunk_store *cs);

/* No entry of the queue is due before this time. UINT64_MAX means that it is empty. This does not read the index. */
uint64_t span_list_next(const struct span_list *l, enum span_queue queue);
/* Returns up to @max entries that are due at @now, which may be UINT64_MAX. They stay in their queue until they are settled. */
TC_MUST_CHECK int span_list_take(struct fiber *f, struct span_list *l, enum span_queue queue, uint64_t now, uint32_t max,
                                 struct span_page *out);
/* Stores an entry that was taken, or deletes it if it has no reasons. If it has changed since, only SPAN_URGENT is carried over. */
TC_MUST_CHECK int span_list_settle(struct span_list *l, struct span_entry e);
