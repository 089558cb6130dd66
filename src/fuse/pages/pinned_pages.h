/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tracks which direct READs may have lost their pages (docs/internals/FUSE.md 3.2.1).
 *
 * The kernel pins a reader's pages before it sends the READ. If they belong to a shared mapping, an invalidation of the mapped file removes
 * them from that file regardless, and the data of the reply would be lost. FUSE does not reveal pins, so this module only orders events:
 * a *serial* counts such invalidations as they end, and each thread has a serial before which it has pinned nothing for future READs.
 */
#pragma once

#include "fuse/takeover/requests.h"

/* ---- invalidations ---- */

/* The state of one notification for pages. It is zeroed before the first call. */
struct page_removal {
    struct pinned_file *file; /* NULL until it has begun, and if the file cannot be mapped writable */
    uint64_t asked_at, began_at;
};

/* Call this until it returns true, and only then send the notification. */
bool page_removal_may_start(struct tc_mount *m, struct page_removal *r, uint64_t ino);
/* The notification has returned, or will not be sent. */
void page_removal_ended(struct tc_mount *m, struct page_removal *r, uint64_t ino);
/* Whether an invalidation whose notifications have returned should still wait for their grace period (pin_grace.h). */
bool page_removal_is_settling(const struct tc_mount *m, uint64_t ino);

/* ---- truncations on this mount, after whose reply the kernel removes all pages by itself ---- */

/* Call this until it returns true, and only then carry out the truncation, whose request arrived at @arrived_at. */
bool pinned_resize_may_start(struct tc_mount *m, uint64_t ino, uint64_t arrived_at);
/* Thread @tid has been sent the reply to a truncation, whatever its result. */
void pinned_resize_answered(struct tc_mount *m, uint64_t ino, int tid);
/* Like pinned_may_be_lost(), but for truncations. It stays true for a while after their end, so it must not make a read fail. */
bool pinned_may_be_resized(const struct tc_mount *m, const struct pending_request *t, uint64_t ino);

/* ---- requests ---- */

/* Call this for each request as it arrives. It sets t->pinned_since, t->arrived_at and t->process. */
void pinned_request_arrived(struct tc_mount *m, struct pending_request *t);
/* The kernel has sent dirty pages of a mapping of @ino. */
void pinned_file_written_back(struct tc_mount *m, uint64_t ino);
/* A descriptor of @ino has been closed. */
void pinned_file_released(struct tc_mount *m, uint64_t ino);

/* Whether the thread's mappings must be inspected before the direct READ @t is answered. */
bool pinned_needs_inspection(const struct tc_mount *m, const struct pending_request *t);
/* Whether pages of @ino that were pinned for @t may have been removed, or may be before a reply that starts now has ended. */
bool pinned_may_be_lost(const struct tc_mount *m, const struct pending_request *t, uint64_t ino);
/* The same, but false for a removal whose grace period had ended when @t arrived. */
bool pinned_overlaps_removal(const struct tc_mount *m, const struct pending_request *t, uint64_t ino);
/* Returns a file for which that is true, or 0. It prefers one whose removal has ended. */
uint64_t pinned_any_overlap(const struct tc_mount *m, const struct pending_request *t);
bool pinned_is_being_removed(const struct tc_mount *m, uint64_t ino);
/* The invalidations that have ended so far do not concern the thread's future READs. */
void pinned_thread_checked(struct tc_mount *m, int tid);
/* A reader has to repeat its call, so the next invalidations of @ino leave it time for that. */
void pinned_expect_retry(struct tc_mount *m, uint64_t ino);

void pinned_pages_free(struct tc_mount *m);
const char *pinned_violation(const struct tc_mount *m); /* see common/base/invariant.h */
