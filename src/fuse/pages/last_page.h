/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps a file from growing under a reader that still uses its old last page (docs/internals/FUSE.md 3.1).
 *
 * A thread that has read a single page itself takes the size only afterwards, and does not notice if the page was invalidated in between.
 * It would then copy the page's padding as data. An invalidation that was waiting for the page even puts the thread to sleep at that very
 * point, so it must not count as complete until the thread has run again.
 */
#pragma once

#include "fuse/fuse_internal.h"

/* The READ @op is being answered with @len bytes. */
void last_page_read(const struct fop *op, size_t len);
/* The thread @tid has sent another request. */
void last_page_passed(struct tc_mount *m, int tid);
/* Whether a thread may still hold a last page of @ino that an invalidation had removed by the time @removed_at. */
bool last_page_in_use(struct tc_mount *m, uint64_t ino, uint64_t removed_at);
