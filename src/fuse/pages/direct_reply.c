/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements direct_reply.h.
 *
 *   a thread lists the caller's mappings ──► the loop decides ──► a thread sends the reply or the refusal
 *
 * Most replies need only the last step. Invalidations wait for that step alone, because the first can wait for a lease.
 */
#include "fuse/pages/direct_reply.h"

#include <stdatomic.h>
#include <unistd.h>

#include "client/mapped_stores.h"
#include "fuse/caller/proc.h"
#include "fuse/caller/system_call.h"
#include "fuse/pages/pinned_pages.h"
#include "fuse/pages/shared_mappings.h"
#include "fuse/takeover/notify_gate.h"

#define ASK_LATER_NS (NS_PER_MS / 50) /* for a caller that is about to sleep; it grows with each attempt */
#define WAITS_MAX 100u                /* about 0.1 s in total */

struct direct_reply {
    struct env_job job;
    struct tc_mount *m;
    uint64_t unique;
    int tid, process; /* The latter is -1 if it is unknown, and 0 if no mapping existed when the READ arrived. */
    struct shared_mappings mappings;
    bool orphaned; /* Its thread exited before its process was known. */
    struct env_timer timer; /* repeats the decision */
    unsigned waits;
    uint64_t sent_at;
    atomic_int sender; /* the ID of the thread, once it has started */
    struct direct_reply *prev, *next; /* m->checked_replies, and then m->direct_replies */
    size_t len;
    uint8_t bytes[];
};

static void reply_free(struct direct_reply *r)
{
    free(r->mappings.all);
    free(r);
}

/* ---- sending ---- */

static void send_run(struct env_job *j)
{
    struct direct_reply *r = container_of(j, struct direct_reply, job);

    atomic_store(&r->sender, gettid());
    /* This fails if the kernel has withdrawn the request, or if the mount is ending. */
    (void)notify_gate_send(fuse_session_fd(r->m->se), &(struct iovec){r->bytes, r->len}, 1);
}

static void send_done(struct env_job *j)
{
    struct direct_reply *r = container_of(j, struct direct_reply, job);

    request_answered(r->m, r->unique);
    DL_DELETE(r->m->direct_replies, r);
    reply_free(r);
}

static void send_start(struct direct_reply *r)
{
    r->job = (struct env_job){.run = send_run, .done = send_done};
    r->sent_at = env_now(r->m->env);
    DL_APPEND(r->m->direct_replies, r);
    /* Replies must not wait for each other, because unanswered READs can occupy all of the slots that the WRITE needs. */
    env_job_submit(r->m->env, &r->m->pages_queue, &r->job);
}

bool direct_reply_is_sending(const struct tc_mount *m, uint64_t time)
{
    return m->direct_replies && m->direct_replies->sent_at <= time;
}

bool direct_reply_is_blocked(const struct tc_mount *m, uint64_t time)
{
    for (const struct direct_reply *r = m->direct_replies; r && r->sent_at <= time; r = r->next) {
        if (proc_state(atomic_load(&r->sender)) != 'D')
            return false;
    }
    return true;
}

/* ---- deciding ---- */

/* Whether the kernel would continue @t through its page cache after an empty reply, provided that the read is synchronous. */
static bool can_continue(const struct direct_reply *r, const struct pending_request *t)
{
    const struct tc_file *f = tc_file_of(r->m->client, request_read_in(t->q).fh);

    return !r->mappings.has_ring && f && !file_direct(f);
}

static bool any_is_lost(const struct direct_reply *r, const struct pending_request *t)
{
    for (size_t n = 0; n < r->mappings.n; n++) {
        uint64_t ino = r->mappings.all[n].ino;

        if (pinned_may_be_lost(r->m, t, ino) || (pinned_may_be_resized(r->m, t, ino) && can_continue(r, t)))
            return true;
    }
    return false;
}

static bool any_is_being_removed(const struct direct_reply *r)
{
    for (size_t n = 0; n < r->mappings.n; n++) {
        if (pinned_is_being_removed(r->m, r->mappings.all[n].ino))
            return true;
    }
    return false;
}

static void refuse(struct direct_reply *r, int error)
{
    struct fuse_out_header out = {.len = sizeof(out), .error = -error, .unique = r->unique};

    memcpy(r->bytes, &out, sizeof(out));
    r->len = sizeof(out);
}

/* Whether @t belongs to the read in which its thread sleeps. That thread may also have submitted asynchronous reads before. */
static bool is_synchronous(const struct direct_reply *r, const struct pending_request *t, const struct system_call *call)
{
    uint64_t offset = request_read_in(t->q).offset;

    return call->kind == SYSCALL_READ && offset >= call->offset && (call->end == 0 || offset < call->end) &&
           proc_descriptor_inode(r->tid, call->fd) == request_inode(r->m, t->q);
}

/* Whether the thread may hold pins for a READ that it has not sent yet, because it waits for a page fault or for a free slot. */
static bool may_be_submitting(const struct direct_reply *r, const struct system_call *call)
{
    const struct fop *op;

    if (call->kind != SYSCALL_SUBMIT && call->kind != SYSCALL_WORKER)
        return false;
    DL_FOREACH(r->m->ops, op)
    {
        if (op->tid == r->tid && op->kind == FOP_READ)
            return true;
    }
    return proc_state(r->tid) == 'D';
}

/* Some mapping of the caller has been invalidated. Returns false if it is too early to decide. */
static bool judge_caller(struct direct_reply *r, const struct pending_request *t)
{
    struct system_call call = system_call_of(r->tid);
    bool synchronous = is_synchronous(r, t, &call), submitting = may_be_submitting(r, &call);
    bool continues = synchronous && can_continue(r, t);
    bool known = synchronous && call.buffer_len > 0;
    struct range buffer = known ? (struct range){call.buffer, call.buffer + call.buffer_len} : (struct range){0, UINT64_MAX};

    /* The thread's other asynchronous READs must arrive before it counts as checked. */
    if (!synchronous && (call.kind == SYSCALL_RUNNING || requests_unread(r->m)) && ++r->waits < WAITS_MAX)
        return false;
    /* Only the end of a removal shows whether there were dirty pages. A repeated read would also be refused until then. */
    if (!known && !continues && any_is_being_removed(r) && ++r->waits < WAITS_MAX)
        return false;
    for (const struct shared_mapping *map = r->mappings.all; map < r->mappings.all + r->mappings.n; map++) {
        /* An unknown buffer is nearly always ordinary memory, so only a read that has really overlapped the removal fails. */
        bool lost = known || continues ? pinned_may_be_lost(r->m, t, map->ino) : pinned_overlaps_removal(r->m, t, map->ino);

        lost = lost || (continues && pinned_may_be_resized(r->m, t, map->ino));
        if (!lost || map->end <= buffer.start || map->start >= buffer.end)
            continue;
        refuse(r, continues ? 0 : EINTR);
        if (!continues)
            pinned_expect_retry(r->m, map->ino);
    }
    if (!submitting)
        pinned_thread_checked(r->m, r->tid);
    return true;
}

/* Only an asynchronous read outlives its thread, so this fails no other call. */
static void assume_mappings(struct direct_reply *r, const struct pending_request *t)
{
    uint64_t ino = pinned_any_overlap(r->m, t);

    r->mappings.all = tc_realloc(r->mappings.all, sizeof(*r->mappings.all));
    r->mappings.all[0] = (struct shared_mapping){.end = UINT64_MAX, .ino = ino};
    r->mappings.n = ino != 0;
}

static void decide(struct env_timer *timer)
{
    struct direct_reply *r = container_of(timer, struct direct_reply, timer);
    const struct pending_request *t = request_find(r->m, r->unique);

    if (!t) /* The mount has been stopped. */
        return;
    if (r->orphaned)
        assume_mappings(r, t);
    if (!any_is_lost(r, t)) {
        pinned_thread_checked(r->m, r->tid);
    } else if (!judge_caller(r, t)) {
        env_timer_set(r->m->env, timer, env_now(r->m->env) + r->waits * ASK_LATER_NS);
        return;
    }
    DL_DELETE(r->m->checked_replies, r);
    send_start(r);
}

static void inspect_run(struct env_job *j)
{
    struct direct_reply *r = container_of(j, struct direct_reply, job);

    if (!notify_gate_enter())
        return;
    r->mappings = shared_mappings_of(r->tid, r->m->dev);
    if (!r->mappings.listed && r->process > 0 && r->process != r->tid) /* The thread may have exited. */
        r->mappings = shared_mappings_of(r->process, r->m->dev);
    r->orphaned = !r->mappings.listed && r->process < 0 && proc_state(r->tid) == 'X';
    notify_gate_leave();
}

static void inspect_done(struct env_job *j)
{
    decide(&container_of(j, struct direct_reply, job)->timer);
}

bool direct_reply_start(struct tc_mount *m, const struct pending_request *t, const struct iovec *iov, int count)
{
    const struct fuse_out_header *out = iov[0].iov_base;
    struct direct_reply *r;
    bool inspects;

    if (!request_is_direct_read(t->q))
        return false;
    inspects = out->len > sizeof(*out) && pinned_needs_inspection(m, t);
    if (!inspects && !tc_may_have_mappings(m->client))
        return false;
    r = tc_malloc(sizeof(*r) + out->len);
    *r = (struct direct_reply){.m = m, .unique = t->unique, .tid = t->tid, .process = t->restored ? -1 : t->process, .timer.fn = decide};
    r->len = iov_gather(r->bytes, out->len, iov, count);
    if (inspects) {
        r->job = (struct env_job){.run = inspect_run, .done = inspect_done};
        DL_APPEND(m->checked_replies, r);
        env_job_submit(m->env, &m->pages_queue, &r->job);
    } else {
        send_start(r);
    }
    return true;
}

void direct_replies_free(struct tc_mount *m)
{
    struct direct_reply *r, *next;

    DL_CONCAT(m->direct_replies, m->checked_replies);
    DL_FOREACH_SAFE(m->direct_replies, r, next)
    {
        reply_free(r);
    }
}
