/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Replies to direct READs, whose buffers may lie in a shared mapping of a file on this mount (docs/internals/FUSE.md 3.2 and 3.2.1).
 *
 * The kernel locks the reader's pages within the write of such a reply. A store, an msync or an invalidation may hold their lock until the
 * event loop has answered their writeback, so another thread sends the reply while any page may be mapped writable.
 *
 * If the pages may have been invalidated since they were pinned (pinned_pages.h), the reply is *refused*: it carries no data. After an
 * empty reply, the kernel continues a synchronous O_DIRECT read through its page cache. Any other read gets EINTR.
 */
#pragma once

#include "fuse/takeover/requests.h"

/* Returns false if the caller can send this reply to @t itself. Otherwise the reply is copied, and request_answered() follows later. */
bool direct_reply_start(struct tc_mount *m, const struct pending_request *t, const struct iovec *iov, int count);
/* Whether a reply that was handed to its thread no later than @time is still being sent. */
bool direct_reply_is_sending(const struct tc_mount *m, uint64_t time);
/* Whether all of those replies wait for a page. */
bool direct_reply_is_blocked(const struct tc_mount *m, uint64_t time);
void direct_replies_free(struct tc_mount *m);
