/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads FUSE requests directly into the takeover state, and removes them when they are answered (requests.h). The daemon may be killed
 * between any two statements, so the order in which records are filled and marked matters.
 */
#include "fuse/takeover/requests.h"

#include <poll.h>
#include <sys/uio.h>
#include <unistd.h>

#include "common/base/invariant.h"
#include "common/host/takeover_memory.h"
#include "fuse/accounting.h"
#include "fuse/pages/bulk_reply.h"
#include "fuse/pages/direct_reply.h"
#include "fuse/pages/pinned_pages.h"
#include "fuse/takeover/mount_record.h"

#define ANSWER_MAX 256u /* The reply to a CREATE is the longest that is recorded. */

static struct pending_request **bucket_of(const struct tc_mount *m, uint64_t unique)
{
    return (struct pending_request **)(uintptr_t)&m->taken[unique / 2 % ARRAY_SIZE(m->taken)]; /* the kernel counts in twos */
}

struct pending_request *request_find(const struct tc_mount *m, uint64_t unique)
{
    struct pending_request *t = *bucket_of(m, unique);

    while (t && t->unique != unique)
        t = t->chain;
    return t;
}

static void copy_arguments(const struct request *q, uint32_t opcode, void *in, size_t size)
{
    if (q->opcode == opcode && q->len >= sizeof(struct fuse_in_header) + size)
        memcpy(in, q->raw + sizeof(struct fuse_in_header), size);
}

struct fuse_read_in request_read_in(const struct request *q)
{
    struct fuse_read_in in = {0};

    copy_arguments(q, FUSE_READ, &in, sizeof(in));
    return in;
}

struct fuse_write_in request_write_in(const struct request *q)
{
    struct fuse_write_in in = {0};

    copy_arguments(q, FUSE_WRITE, &in, sizeof(in));
    return in;
}

bool request_is_transfer(const struct request *q)
{
    return q->opcode == FUSE_READ || q->opcode == FUSE_WRITE;
}

bool request_is_truncation(const struct request *q)
{
    struct fuse_setattr_in in = {0};

    copy_arguments(q, FUSE_SETATTR, &in, sizeof(in));
    return in.valid & FATTR_SIZE;
}

uint64_t request_inode(const struct tc_mount *m, const struct request *q)
{
    struct fuse_in_header h;

    memcpy(&h, q->raw, sizeof(h));
    return ino_of(m, h.nodeid);
}

/* The kernel names a lock owner in direct I/O, and only there. */
bool request_is_direct_read(const struct request *q)
{
    return request_read_in(q).read_flags & FUSE_READ_LOCKOWNER;
}

/* ---- reading ------------------------------------------------------------------------------------------------------- */

static uint32_t raw_len(const struct request *q)
{
    struct fuse_in_header h;

    memcpy(&h, q->raw, sizeof(h));
    return h.len;
}

/* Returns the record into which the next request is read. It is marked beforehand, so a request is safe as soon as read() has copied it. */
static struct request *incoming(struct tc_mount *m)
{
    struct request *q = m->incoming;

    if (!q) {
        q = m->incoming = takeover_mem_alloc(m->keep, sizeof(*q) + FUSE_BUF_SIZE);
        if (!q)
            return NULL;
        *q = (struct request){0};
        memset(q->raw, 0, sizeof(struct fuse_in_header));
        /* A page fault inside read() fails once the daemon is being killed, and the kernel then ends the request with EIO. */
        takeover_mem_populate(m->keep, q);
        takeover_mem_add_kind(q, RECORD_REQUEST);
    }
    takeover_mem_renew(m->keep, q); /* A large request stays in this record, and the next daemon must handle it after the earlier ones. */
    return q;
}

static bool wants_answer(uint32_t opcode)
{
    return opcode != FUSE_FORGET && opcode != FUSE_BATCH_FORGET && opcode != FUSE_INTERRUPT;
}

/* Whether the reply contains a file handle, which the kernel owns from the moment it reads the reply. */
static bool opens(uint32_t opcode)
{
    return opcode == FUSE_OPEN || opcode == FUSE_CREATE || opcode == FUSE_OPENDIR;
}

static void enter(struct tc_mount *m, struct pending_request *t)
{
    struct pending_request **at = bucket_of(m, t->unique);

    t->chain = *at;
    *at = t;
    m->n_transfers += request_is_transfer(t->q);
}

/* Copies the request in m->incoming to a record of its own size. A large request keeps the incoming record instead. */
static struct request *settle(struct tc_mount *m, struct request *q, uint32_t n)
{
    struct fuse_in_header h;
    struct request *own;

    memcpy(&h, q->raw, sizeof(h));
    own = n < FUSE_KEEP_MIN ? takeover_mem_alloc(m->keep, sizeof(*q) + n + (opens(h.opcode) ? ANSWER_MAX : 0)) : NULL;
    if (!own) {
        m->incoming = NULL;
        own = q;
    } else {
        memcpy(own->raw, q->raw, n);
    }
    own->unique = h.unique;
    own->opcode = h.opcode;
    own->interrupted = own->answer_len = 0;
    own->len = n;
    if (own == q)
        return q;
    takeover_mem_add_kind(own, RECORD_REQUEST);
    memset(q->raw, 0, sizeof(h));
    return own;
}

struct pending_request *request_read(struct tc_mount *m, int fd, int *ret_errno)
{
    struct request *q = incoming(m);
    struct fuse_in_header h;
    struct pending_request *t;
    ssize_t n;

    if (!q) { /* Space becomes available as buffered writes are flushed. */
        *ret_errno = ENOBUFS;
        return NULL;
    }
    n = read(fd, q->raw, FUSE_BUF_SIZE);
    if (n < (ssize_t)sizeof(h)) {
        *ret_errno = n < 0 ? errno : 0;
        return NULL;
    }
    memcpy(&h, q->raw, sizeof(h));
    t = tc_calloc(1, sizeof(*t));
    t->unique = h.unique;
    t->tid = (int)h.pid;
    if (!wants_answer(h.opcode)) {
        t->b = buf_copy(q->raw, (uint32_t)n);
        memset(q->raw, 0, sizeof(h));
        return t;
    }
    t->q = settle(m, q, (uint32_t)n);
    t->id = takeover_mem_id(m->keep, t->q);
    t->b = takeover_mem_buf(m->keep, t->q->raw, (uint32_t)n);
    enter(m, t);
    pinned_request_arrived(m, t);
    return t;
}

bool requests_unread(const struct tc_mount *m)
{
    struct pollfd device = {.fd = fuse_session_fd(m->se), .events = POLLIN};

    return poll(&device, 1, 0) > 0 && device.revents & POLLIN;
}

void request_put(struct tc_mount *m TC_UNUSED, struct pending_request *t)
{
    if (t->id)
        return; /* It is freed when it is answered. */
    buf_unref(t->b);
    free(t);
}

/* ---- answers ---------------------------------------------------------------------------------------------------------- */

static void leave(struct tc_mount *m, struct pending_request *t)
{
    struct pending_request **at = bucket_of(m, t->unique);

    while (*at != t)
        at = &(*at)->chain;
    *at = t->chain;
    ASSERT(m->n_transfers >= request_is_transfer(t->q));
    m->n_transfers -= request_is_transfer(t->q);
    if (m->client && request_is_truncation(t->q))
        pinned_resize_answered(m, request_inode(m, t->q), t->tid);
    takeover_mem_clear_kind(t->q, RECORD_ANSWER);
    takeover_mem_clear_kind(t->q, RECORD_REQUEST);
    if (m->client)
        tc_answered(m->client, t->id);
    buf_unref(t->b);
    free(t);
}

/* Stores the reply after the request, which must stay intact until the kind of the record has changed. */
static void note_answer(struct pending_request *t, const struct iovec *iov, int count)
{
    if (!opens(t->q->opcode))
        return;
    t->q->answer_len = (uint32_t)iov_gather(t->q->raw + t->q->len, ANSWER_MAX, iov, count);
    takeover_mem_swap_kind(t->q, RECORD_REQUEST, RECORD_ANSWER);
}

ssize_t request_answer(struct tc_mount *m, int fd, const struct iovec *iov, int count)
{
    const struct fuse_out_header *out = iov[0].iov_base;
    struct pending_request *t = out->unique ? request_find(m, out->unique) : NULL;
    ssize_t n;
    int err;

    if (t) {
        note_answer(t, iov, count);
        accounting_end(m, t, iov, count);
    }
    if (out->unique)
        m->kept->answered_at = env_now(m->env);
    if (t && (direct_reply_start(m, t, iov, count) || bulk_reply_start(m, t, iov, count)))
        return (ssize_t)out->len;
    n = writev(fd, iov, count);
    err = errno;
    if (t)
        leave(m, t);
    errno = err;
    return n;
}

void request_answered(struct tc_mount *m, uint64_t unique)
{
    struct pending_request *t = request_find(m, unique);

    if (t) /* Otherwise the mount has been stopped. */
        leave(m, t);
}

void request_reply(struct tc_mount *m, uint64_t unique, int err, const void *body, size_t len)
{
    struct fuse_out_header out = {.len = (uint32_t)(sizeof(out) + len), .error = -err, .unique = unique};
    struct iovec iov[2] = {{&out, sizeof(out)}, {(void *)(uintptr_t)body, len}};

    (void)!request_answer(m, fuse_session_fd(m->se), iov, len ? 2 : 1); /* It fails if the kernel withdrew the request. */
}

/* ---- the next process ---------------------------------------------------------------------------------------------------- */

static void answer_again(struct tc_mount *m, int fd, struct request *q)
{
    (void)!write(fd, q->raw + q->len, q->answer_len); /* ENOENT means that the kernel already has this reply. */
    takeover_mem_drop(m->keep, q);
}

static void restore(struct tc_mount *m, struct request *q, void (*again)(struct tc_mount *m, struct pending_request *t))
{
    struct fuse_in_header h;
    struct pending_request *t;

    q->len = q->len ? q->len : raw_len(q); /* The daemon died right after reading it. */
    memcpy(&h, q->raw, sizeof(h));
    if (!q->len || !wants_answer(h.opcode) || h.opcode == FUSE_INIT || request_find(m, h.unique)) {
        takeover_mem_clear_kind(q, RECORD_REQUEST);
        return;
    }
    q->unique = h.unique;
    q->opcode = h.opcode;
    t = tc_calloc(1, sizeof(*t));
    *t = (struct pending_request){.q = q, .id = takeover_mem_id(m->keep, q), .unique = h.unique, .tid = (int)h.pid,
                                  .interrupted = q->interrupted};
    t->restored = true;
    t->b = takeover_mem_buf(m->keep, q->raw, q->len);
    enter(m, t);
    again(m, t);
}

void requests_restore(struct tc_mount *m, int fd, void (*again)(struct tc_mount *m, struct pending_request *t))
{
    void **list = takeover_mem_list(m->keep, RECORD_ANSWER);

    for (void **r = list; *r; r++)
        answer_again(m, fd, *r);
    free(list);
    list = takeover_mem_list(m->keep, RECORD_REQUEST | RECORD_REDO);
    for (void **r = list; *r; r++)
        restore(m, *r, again);
    free(list);
}

const char *requests_violation(const struct tc_mount *m)
{
    unsigned transfers = 0;

    for (unsigned i = 0; i < ARRAY_SIZE(m->taken); i++) {
        for (const struct pending_request *t = m->taken[i]; t; t = t->chain) {
            REQUIRE(bucket_of(m, t->unique) == &m->taken[i] && t->id && t->q != m->incoming && t->q->unique == t->unique);
            /* Without its record, a request would hang after a crash of this process. */
            REQUIRE(takeover_mem_has_kind(t->q, RECORD_REQUEST | RECORD_ANSWER | RECORD_REDO));
            transfers += request_is_transfer(t->q);
        }
    }
    REQUIRE(transfers == m->n_transfers);
    return NULL;
}

void requests_free(struct tc_mount *m)
{
    for (unsigned i = 0; i < ARRAY_SIZE(m->taken); i++) {
        while (m->taken[i]) {
            struct pending_request *t = m->taken[i];

            m->taken[i] = t->chain;
            buf_unref(t->b);
            free(t);
        }
    }
    m->n_transfers = 0;
    m->incoming = NULL;
}
