/* SPDX-License-Identifier: Apache-2.0 */
/* What was agreed with the kernel when the mount was made, for the processes that serve it later (docs/internals/FUSE.md 7.2). */
#pragma once

#include "fuse/fuse_internal.h"

struct mount_record {
    uint64_t answered_at; /* env_now() of the last answer */
    uint32_t generation;  /* processes so far; 0: it is not mounted yet */
    uint32_t want;        /* what libfuse was told to ask for */
    uint32_t init_len, reply_len;
    uint8_t init[256], reply[256];
    char members[1024]; /* endpoints, with commas: the configuration may be gone */
};

/* Finds the record, or makes it. Errors: NOMEM. */
int mount_record_open(struct tc_mount *m);
/* The key that the process before has left, if any, is this one's. Whichever it has is kept from now on. Errors: NOMEM. */
int mount_key_open(struct tc_mount *m);
/* @b is the INIT request, @out the answer as it leaves. */
void mount_record_init(struct tc_mount *m, const struct buf *b);
void mount_record_reply(struct tc_mount *m, const struct iovec *iov, int count);
/* Can a program with this answer to INIT serve the requests that the original answer allows? */
bool mount_record_compatible(const struct tc_mount *m, const struct iovec *iov, int count);
