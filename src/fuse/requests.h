/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Requests that were read from the kernel and are not answered, in memory that outlives the process (docs/internals/FUSE.md 7.2).
 *
 *   read ──► RECORD_REQUEST ──answer──► gone          Killed in between, it is carried out again by the next process.
 *                 └──► RECORD_ANSWER ──sent──► gone   An answer that names an open file is noted first, and sent again.
 *
 * What wants no answer (FORGET) is not kept.
 */
#pragma once

#include "fuse/fuse_internal.h"

struct request {
    uint64_t unique;
    uint32_t opcode;
    uint32_t len; /* of raw; 0: it is being read, and raw begins with a length when it has been */
    uint32_t interrupted;
    uint32_t answer_len; /* RECORD_ANSWER: it follows raw */
    uint8_t raw[];
};

/* What this process knows of one. */
struct pending_request {
    struct pending_request *prev, *next; /* m->early */
    struct pending_request *chain;
    struct request *q;
    struct buf *b; /* its raw bytes */
    uint64_t id;   /* takeover_mem_id(); 0: it is not kept, as it wants no answer */
    uint64_t unique;
    int tid;
    bool interrupted;
    bool restored; /* A previous daemon has read it, and may have answered it just before it died. */
};

/* Reads one. NULL: *ret_errno, or 0 at the end of the mount. */
struct pending_request *request_read(struct tc_mount *m, int fd, int *ret_errno);
/* Whoever handled it is done with it; it may wait for its answer. */
void request_put(struct tc_mount *m, struct pending_request *t);
struct pending_request *request_find(const struct tc_mount *m, uint64_t unique); /* NULL: it is answered */
/* Sends an answer, or a notification. Returns as writev(2). */
ssize_t request_answer(struct tc_mount *m, int fd, const struct iovec *iov, int count);
/* The same, of an error or a body. */
void request_reply(struct tc_mount *m, uint64_t unique, int err, const void *body, size_t len);
/* Those that another process has left: calls @again for each, in order. */
void requests_restore(struct tc_mount *m, int fd, void (*again)(struct tc_mount *m, struct pending_request *t));
void requests_free(struct tc_mount *m); /* records stay */
