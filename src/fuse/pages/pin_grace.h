/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the time by which all direct READs that pinned a file's pages before their removal have arrived (docs/internals/FUSE.md 3.2.1).
 *
 * Between pinning a page and sending the READ, a thread may be preempted, wait for another page of the file, or wait for a free slot among
 * the kernel's background requests. The *grace period* of a removal ends when none of these can still hold a READ back.
 */
#pragma once

#include "fuse/takeover/requests.h"

/* The state of one file. It is zeroed, and @ino is set, before the first call. */
struct pin_grace {
    uint64_t ino;
    uint64_t ended_at;
    uint64_t page_requests;  /* counts the file's paged READs and writebacks; the owner increments it */
    uint64_t seen, seen_all; /* that counter, and the one for all files, at the last look */
    unsigned busy_looks;
    struct pin_grace **list; /* NULL unless the period is running */
    struct pin_grace *prev, *next;
};

/* Pages of the file have been removed. This restarts a period that is running. */
void pin_grace_begin(struct tc_mount *m, struct pin_grace *g);
/* Call this before @g is freed. */
void pin_grace_cancel(struct pin_grace *g);
/* Whether a READ that arrived at @time may have pinned its pages before the last removal. */
bool pin_grace_covers(const struct pin_grace *g, uint64_t time);
bool pin_graces_running(const struct tc_mount *m); /* Whether any file is in its period. */
/* Whether the period is about to end. Its invalidation waits for that, so that a read which follows the invalidation is not covered. */
bool pin_grace_ends_soon(const struct tc_mount *m, const struct pin_grace *g);

/* Call this for each request as it arrives. */
void pin_grace_request_arrived(struct tc_mount *m, const struct pending_request *t);

void pin_graces_free(struct tc_mount *m);
