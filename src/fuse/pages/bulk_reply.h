/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Has workers write the replies to large READs, because the kernel copies the data within that system call (docs/internals/FUSE.md 3.9).
 *
 * The rest of the daemon treats such a READ as answered. Its pages stay locked until the worker has filled them, so the kernel orders
 * everything else after the reply. A short reply also sets the file's size, and is never left to a worker. Only an invalidation depends
 * on who holds a page's lock, so it first finishes the replies of its file, and no others begin while it runs.
 */
#pragma once

#include "fuse/takeover/requests.h"

/* Returns true if a worker will send this reply to @t, after which request_answered() follows. It takes the data from m->bulk_read. */
bool bulk_reply_start(struct tc_mount *m, const struct pending_request *t, const struct iovec *iov, int count);
/* Returns when the kernel has the replies that concern @ino, or all of them if that is 0. */
void bulk_replies_finish(struct tc_mount *m, uint64_t ino);
