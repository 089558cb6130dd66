/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The work list: the spans that an encoder should look at, and when (PROTOCOL 23.13). While it is open, a span is listed in the same batch
 * of the index as each change of one of its chunks, so a replay of the journal restores whatever a crash takes of those entries.
 *
 * Times are cluster times in nanoseconds. Only one fiber may use the calls that wait.
 */
#pragma once

#include "common/fiber/fiber.h"
#include "storage/chunks/chunk_store.h"

enum span_reason {
    SPAN_CHANGED = 1, /* One of its chunks has changed. An existing entry keeps its time. */
    SPAN_WALKED = 2,  /* Its class may have changed, so the entry is due at once. */
    SPAN_URGENT = 4,  /* Its stripes need a round even if it is not idle. The entry is due at once, unless it is stalled. */
};

#define SPAN_STALLED (UINT64_C(1) << 63) /* in `due`: the entry is in a second queue, for spans whose rounds keep failing */

struct span_entry {
    uint64_t ino;
    uint32_t span;
    uint64_t due;
    uint64_t mtime;  /* the latest among the chunks that were noted */
    uint8_t reasons; /* enum span_reason */
    uint8_t news;    /* the reasons that were noted since the entry was last taken */
    uint8_t failures, postponements;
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

/* @wake is called when an entry becomes due through a note, and must not use the store. Close the list before the store. */
struct span_list *span_list_open(struct chunk_store *cs, bool small_files, void (*wake)(void *arg), void *arg);
void span_list_close(struct span_list *l); /* accepts NULL */
/* Deletes all rows of the list. */
TC_MUST_CHECK int span_list_erase(struct fiber *f, struct span_list *l);

int span_list_note(struct span_list *l, uint64_t ino, uint32_t span, uint8_t reasons);
/* Notes the spans of all entries and all chunks as SPAN_WALKED. */
TC_MUST_CHECK int span_list_walk(struct fiber *f, struct span_list *l);
struct span_walk span_list_last_walk(struct span_list *l); /* zeroed if there was none */
TC_MUST_CHECK int span_list_record_walk(struct span_list *l, struct span_walk walk);

/* Follows a clock that was set back. Returns true if entries are now much too late, which a walk corrects. */
bool span_list_rewind(struct span_list *l, uint64_t now);
/* No entry of the queue is due before this time. UINT64_MAX means that it is empty. This does not read the index. */
uint64_t span_list_next(const struct span_list *l, bool stalled);
/* Returns up to @max entries that are due at @now, or else stalled ones. They stay in their queue until they are settled. */
TC_MUST_CHECK int span_list_take(struct fiber *f, struct span_list *l, bool stalled, uint64_t now, uint32_t max, struct span_page *out);
/* Stores an entry that was taken, together with what has been noted since. If that leaves no reasons, the entry is deleted. */
TC_MUST_CHECK int span_list_settle(struct span_list *l, struct span_entry e);
