/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The records that describe the mount itself: the INIT exchange with the kernel, the metadata servers and the client's authentication key
 * (docs/internals/FUSE.md 7.2). They are in the takeover state, the shared memory from which the next daemon continues after a crash or an
 * upgrade. The kernel sends INIT only once, so a daemon that takes over replays the recorded request to libfuse, and checks that its own
 * reply is compatible with the recorded one.
 */
#pragma once

#include "fuse/fuse_internal.h"

struct mount_record {
    uint64_t answered_at; /* when a daemon last answered a request */
    uint32_t generation;  /* the number of daemons so far; 0 until the mount exists */
    uint32_t want;        /* the FUSE capabilities that libfuse was told to request */
    uint32_t init_len, reply_len;
    uint8_t init[256], reply[256];
    char members[1024]; /* the metadata servers, separated by commas, in case the configuration is gone */
    char dev[32];       /* These two identify the mount in the mount table (location.h). Releases before 0.4.0 lack them. */
    uint32_t mount_id;
};

/* Finds or creates the record, and sets m->kept. Errors: NOMEM. */
int mount_record_open(struct tc_mount *m);
/* Adopts the previous daemon's key, if there is one, and records the current key from now on. Errors: NOMEM. */
int mount_key_open(struct tc_mount *m);
/* These record the kernel's INIT request and the reply to it. */
void mount_record_init(struct tc_mount *m, const struct buf *b);
void mount_record_reply(struct tc_mount *m, const struct iovec *iov, int count);
/* The second word of feature flags in the recorded reply. */
uint32_t mount_record_flags2(const struct tc_mount *m);
/* Can a program with this answer to INIT serve the requests that the original answer allows? */
bool mount_record_compatible(const struct tc_mount *m, const struct iovec *iov, int count);
