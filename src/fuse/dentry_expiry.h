/* SPDX-License-Identifier: Apache-2.0 */
/* Expires dentries without detaching the mounts below them (dentry_expiry.c). */
#pragma once

#include "fuse/fuse_internal.h"

void expire_init(struct tc_mount *m, const struct fuse_init_in *in);
void expire_free(struct tc_mount *m);
/* Thread @tid has just been sent the reply to a LOOKUP in @dir, with a timeout. */
void expire_renewed(struct tc_mount *m, int tid, uint64_t dir);
void expire_request_arrived(struct tc_mount *m, const struct fuse_in_header *h);
/* As tc_client_config.expire_entries. */
bool expire_entries(void *arg, uint64_t parent, uint64_t moved_from, const char *const *names, unsigned n,
                    void (*done)(void *done_arg, bool succeeded), void *done_arg);
