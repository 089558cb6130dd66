/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tracks threads that may be truncating the kernel's page cache (docs/internals/FUSE.md 3.6).
 *
 * These are the daemon's own threads that update the kernel's size of a file (size_update.c), and not callers of truncate(2). The thread
 * that receives a new file size zeroes the last page beyond that size, as soon as it can lock the page. It cannot be interrupted, so it can
 * outlive its size update, the lease and even the daemon. Such a truncation is late: it may zero data that was appended since. The kernel's
 * size must not be raised until it has ended and the page has been invalidated.
 *
 * Each thread is recorded in the takeover state, the shared memory that outlives the daemon. The next daemon polls until it has exited.
 */
#pragma once

#include "fuse/fuse_internal.h"

/* The thread @tid is about to receive @size. */
struct truncation *truncation_begin(struct tc_mount *m, uint64_t ino, uint64_t size, int tid);
void truncation_set_late(struct truncation *t);
/* A write has filled pages of @ino up to @end. Any truncation below that becomes late, because it may zero those bytes. */
void truncations_overtaken(struct tc_mount *m, uint64_t ino, uint64_t end);
/* The thread has returned from the kernel. This frees @t, after invalidating the pages from its size on if it was late. */
void truncation_end(struct truncation *t);
bool truncation_is_late(const struct tc_mount *m, uint64_t ino);

/* Takes over the truncations of previous daemons, which end when their threads have exited. */
void truncations_adopt(struct tc_mount *m);
bool truncation_is_adopted(const struct tc_mount *m, int tid);
/* The takeover records remain. */
void truncations_free(struct tc_mount *m);
