/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Makes the kernel revalidate cached directory entries, using FUSE_EXPIRE_ONLY. Unlike an invalidation, this does not detach the mounts
 * below them. The client uses it when a directory's lease ends. It is available from Linux 6.5 on, except in 6.19 to 7.1.
 *
 * A LOOKUP reply that its thread has not processed yet would renew the entry after the notification. Such replies are therefore recorded,
 * and the notification waits until those threads have moved on, for at most 150 ms. It is then sent from a worker thread.
 */
#pragma once

#include "fuse/fuse_internal.h"

/*
 * Linux 6.19 to 7.1 may return from FUSE_NOTIFY_INVAL_ENTRY without the directory's lock, and miss a dentry that is being added or moved.
 * This affects both invalidation and expiry.
 */
bool entry_notification_takes_lock(void);
/* Enables expiry if the kernel that sent this INIT request supports it reliably. */
void expire_init(struct tc_mount *m, const struct fuse_init_in *in);
void expire_free(struct tc_mount *m);
/* Thread @tid has just been sent the reply to a LOOKUP in @dir, with a timeout. */
void expire_renewed(struct tc_mount *m, int tid, uint64_t dir);
/* Call this for every request. It shows that the thread has processed the reply to its last LOOKUP. */
void expire_request_arrived(struct tc_mount *m, const struct fuse_in_header *h);
/* Implements tc_client_config.expire_entries. Returns false, and does not call @done, if the kernel cannot expire entries. */
bool expire_entries(void *arg, uint64_t parent, uint64_t moved_from, const char *const *names, unsigned n,
                    void (*done)(void *done_arg, bool succeeded), void *done_arg);
