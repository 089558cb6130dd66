/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sends the reply to a direct READ from another thread while any page may be mapped writable (docs/internals/FUSE.md 3.2).
 *
 * The kernel locks the reader's pages within the write of such a reply. They may belong to a mapping of a file on this mount, and a store,
 * an msync or an invalidation may hold their lock until the event loop has answered their writeback.
 */
#pragma once

#include "fuse/requests.h"

/* Returns false if the caller can send this reply to @t itself. Otherwise the reply is copied, and request_answered() follows later. */
bool direct_reply_start(struct tc_mount *m, const struct pending_request *t, const struct iovec *iov, int count);
void direct_replies_free(struct tc_mount *m);
