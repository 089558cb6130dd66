/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads FUSE requests from the kernel and writes their replies. Each request stays in the takeover state, which is shared memory that
 * outlives the daemon, until it is answered, so that the next daemon can finish it if this one dies (docs/internals/FUSE.md 7.2).
 *
 *   read ──► RECORD_REQUEST ──reply──► gone            If the daemon dies in between, the next one handles the request again.
 *                 └──► RECORD_ANSWER ──sent──► gone    A reply with a file handle is recorded first, and the next daemon resends it.
 *
 * Requests that need no reply, such as FORGET, are not recorded.
 */
#pragma once

#include "fuse/fuse_internal.h"

/* The takeover record of a request. */
struct request {
    uint64_t unique;
    uint32_t opcode;
    uint32_t len; /* of @raw; 0 while it is being read, in which case the header in @raw tells whether it is complete */
    uint32_t interrupted;
    uint32_t answer_len; /* the length of the recorded reply, which follows the request in @raw */
    uint8_t raw[];
};

#define PROGRAM_NAME_SIZE 32

/* This process's state for a request. It is freed when the request is answered. */
struct pending_request {
    struct pending_request *prev, *next; /* m->early */
    struct pending_request *chain;
    struct request *q;
    struct buf *b; /* its raw bytes */
    uint64_t id;   /* the ID of its record; 0 if it needs no reply and has none */
    uint64_t unique;
    int tid;
    bool interrupted;
    bool restored; /* A previous daemon has read it, and may have answered it just before it died. */
    bool acknowledged;       /* presession.c: It is the writeback of a mapping, and the kernel has its reply already. */
    struct fop *placeholder; /* presession.c: It stands for the request while that waits. */
    uint64_t pinned_since; /* pinned_pages.h: the serial before which it has pinned no page */
    uint64_t arrived_at;   /* pinned_pages.h: only for a direct READ, and 0 if it was restored */
    int process;           /* pinned_pages.h: the ID of its process; 0 if that was not needed, and -1 if it is not known */
    uint64_t counted_from; /* accounting.c: when it arrived, or 0 if it is not counted */
    uint32_t uid;
    char program[PROGRAM_NAME_SIZE];
};

/*
 * Reads one request. Returns NULL on failure, with an errno in *@ret_errno, or with 0 there when the mount has ended. ENOBUFS means that
 * the takeover state is full for now.
 */
struct pending_request *request_read(struct tc_mount *m, int fd, int *ret_errno);
bool requests_unread(const struct tc_mount *m); /* Whether the kernel has queued one. */
/* Frees a request that needs no reply, after it has been handled. For any other request this does nothing. */
void request_put(struct tc_mount *m, struct pending_request *t);
struct pending_request *request_find(const struct tc_mount *m, uint64_t unique); /* NULL if it has been answered */
struct fuse_read_in request_read_in(const struct request *q); /* the arguments of a READ; all zero for any other request */
struct fuse_write_in request_write_in(const struct request *q); /* the same for a WRITE */
bool request_is_transfer(const struct request *q); /* a READ or a WRITE */
bool request_is_truncation(const struct request *q);
uint64_t request_inode(const struct tc_mount *m, const struct request *q);
bool request_is_direct_read(const struct request *q);
/* Sends a reply or a notification, and frees the request that it answers. The result is that of writev(2). */
ssize_t request_answer(struct tc_mount *m, int fd, const struct iovec *iov, int count);
/* The same for a reply that consists of the errno @err or of @body. */
void request_reply(struct tc_mount *m, uint64_t unique, int err, const void *body, size_t len);
/* Frees a request whose reply another thread has sent. */
void request_answered(struct tc_mount *m, uint64_t unique);
/* Resends the recorded replies of the previous daemon, and calls @again for each of its unanswered requests, in order. */
void requests_restore(struct tc_mount *m, int fd, void (*again)(struct tc_mount *m, struct pending_request *t));
const char *requests_violation(const struct tc_mount *m); /* see common/base/invariant.h */
void requests_free(struct tc_mount *m); /* The records remain for the next daemon. */
