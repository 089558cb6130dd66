/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The metadata write-back log (PROTOCOL 11.2). It queues the operations that the client has completed locally, sends them to the leader in
 * batches, and, when the reply arrives, *settles* them in order: each is recorded as either applied or lost. Consecutive unsent SETATTRs of
 * one inode are merged, and callers wait while the queue is full. When a create has been applied, the file's buffered data may be sent.
 * A small file that is being synced does not wait for that (11.10).
 *
 * This file also decides whether asynchronous metadata can be used at all, hands out inode numbers from ranges that the leader grants, and
 * determines which logged operation any other request to the leader must wait for (11.4). writeback.h has the interface. In the diagram, an
 * operation is completed when the application has been told that it succeeded.
 *
 *   completed    ──► [ queued ] ─────────────► [ batch in flight ] ──► settled: applied, or lost (lost_ops.c)
 *                    at most                   one at a time,
 *                    WRITEBACK_QUEUED_MAX      never modified
 *
 * A batch that a caller waits for is sent at the end of the current iteration of the event loop, or as soon as the previous batch is
 * answered. A Raft entry costs the servers about the same whether it holds one operation or a hundred. While nobody waits, a batch is
 * therefore delayed until PACE_NS after the previous one, and until GATHER_NS after its own first operation (TURN_GATHER_NS while another
 * client waits for its turn at a delegated directory). There is no delay if the batch returns a delegation, asks for inode numbers, reports
 * a loss, is at least half full, or is being resent after a takeover.
 */
#include "client/writeback/writeback_internal.h"
#include "client/writeback/delegation_turns.h"

#include "common/base/test_rules.h"
#include "common/host/takeover_memory.h"
#include "namespace/ops.h"

#include <sys/stat.h>

#define RECORD_MAX 8192u /* enough for a symlink with the longest target */
#define PACE_NS (4 * NS_PER_MS)
#define GATHER_NS (2 * NS_PER_MS) /* long enough for a program to delete a journal, create the next and set its owner */
#define TURN_GATHER_NS (15 * NS_PER_MS) /* The batch that ends a turn should not have to wait for an earlier one. */
#define EARLY_BYTES (256u << 10) /* If a create is lost, this much of its file may remain on the storage nodes until their next scrub. */
#define REFUSED_NS (10 * NS_PER_S) /* the pause before servers that have rejected a batch are tried again */
#define REACQUIRE_NS (5 * NS_PER_S) /* the longest that the log waits for write leases, while other clients may be waiting for it */
#define REACQUIRE_POLL_NS (5 * NS_PER_MS)
#define LOG_RESERVE (64u << 10) /* bytes that are reserved for END operations */

static_assert(WRITEBACK_QUEUED_MAX <= STREAM_OPS_MAX, "a credit covers two batches (PROTOCOL 15.5)");

static void writeback_send(struct env_task *t);
static void writeback_due(struct env_timer *t);

void writeback_init(struct tc_client *c)
{
    struct writeback *s = tc_calloc(1, sizeof(*s));

    s->c = c;
    s->log = writeback_log_open(c, &s->kept);
    s->task.fn = writeback_send;
    s->timer.fn = writeback_due;
    s->own_timer.fn = delegation_sweep;
    c->writeback = s;
}

void writeback_fini(struct tc_client *c)
{
    if (!c->writeback)
        return;
    env_timer_cancel(c->env, &c->writeback->own_timer);
    env_defer_cancel(c->env, &c->writeback->task);
    env_defer_cancel(c->env, &c->writeback->bulk.plan);
    env_timer_cancel(c->env, &c->writeback->timer);
    if (!c->writeback->kept)
        free(c->writeback->log);
    turns_fini(c);
    free(c->writeback->changes);
    free(c->writeback);
    c->writeback = NULL;
}

bool writeback_wanted(const struct tc_client *c)
{
    return c->writeback && (c->cfg.names == TC_NAMES_BEHIND || (c->cfg.names == TC_NAMES_CLUSTER && c->link.map->names == NAMES_BEHIND));
}

bool writeback_ready(struct tc_client *c)
{
    struct writeback *s = c->writeback;

    if (!writeback_wanted(c) || c->link.level < LEVEL_STREAM || c->leave.asked || !session_valid(&c->link))
        return false;
    if (s->log->n == 0) { /* An empty first batch shows whether the servers accept batches. */
        s->want_inos = !s->refused_at || env_now(c->env) > s->refused_at + REFUSED_NS;
        if (s->want_inos)
            writeback_kick(c);
    }
    return s->log->n > 0;
}

bool writeback_idle(const struct tc_client *c)
{
    return !c->writeback || (c->writeback->log->from == c->writeback->log->to && !c->writeback->inflight && !c->writeback->ending);
}

uint64_t writeback_losses(const struct tc_client *c)
{
    return c->writeback->losses;
}

uint64_t writeback_next_op(const struct tc_client *c)
{
    return c->writeback->log->next;
}

bool writeback_full(struct tc_call *call)
{
    struct writeback *s = call->c->writeback;

    if (!s || (s->n_behind < WRITEBACK_QUEUED_MAX && s->log->to - s->log->from + LOG_RESERVE < WRITEBACK_LOG_BYTES))
        return false;
    writeback_hurry(call->c);
    call_wait(call, &s->room_wq);
    return true;
}

bool writeback_wait(struct tc_call *call, uint64_t op)
{
    if (op <= call->c->link.settled || !TC_RULE(FSYNC_NAMES))
        return false;
    if (op >= writeback_next_op(call->c)) /* It belongs to an earlier session. */
        return false;
    writeback_hurry(call->c);
    call_wait(call, &call->c->writeback->settled_wq);
    return true;
}

bool writeback_in_doubt(struct tc_call *call)
{
    const struct writeback *s = call->c->writeback;
    const uint64_t to = !s ? 0 : session_valid(&call->c->link) ? s->doubt_to : s->log->next;

    return to > 0 && writeback_wait(call, to - 1);
}

void writeback_kick(struct tc_client *c)
{
    if (!c->writeback->inflight)
        env_defer(c->env, &c->writeback->task);
}

void writeback_hurry(struct tc_client *c)
{
    c->writeback->awaited = c->writeback->log->next - 1;
    writeback_kick(c);
}

void writeback_file_written(struct tc_client *c, const struct inode *i)
{
    struct writeback *s = c->writeback;

    if (!i->making || s->written == i->ino)
        return;
    if (s->synced)
        writeback_hurry(c);
    s->written = i->ino;
    s->synced = false;
}

void writeback_file_synced(struct tc_client *c, const struct inode *i)
{
    turns_synced(c);
    if (c->writeback && c->writeback->written == i->ino)
        c->writeback->synced = true;
}

void writeback_flush_early(struct tc_client *c, struct inode *i)
{
    ASSERT(i->making);
    if (!i->x || !c->writeback->first_epoch)
        return;
    if (!i->x->rec->epoch) {
        takeover_mem_store(&i->x->rec->epoch, c->writeback->first_epoch);
        takeover_mem_store(&i->x->rec->reach, i->credit_reach ? MIN(i->credit_reach, EARLY_BYTES) : EARLY_BYTES);
    }
    (void)flush_all(c, i);
}

static void writeback_due(struct env_timer *t)
{
    writeback_kick(container_of(t, struct writeback, timer)->c);
}

/* The rename or unlink after an fsync waits for the next create, whose fsync would otherwise wait for two batches in sequence. */
static uint64_t gather_ns(struct tc_client *c)
{
    const struct writeback *s = c->writeback;

    if (turn_ends_soon(c))
        return TURN_GATHER_NS;
    return s->synced && s->awaited == c->link.settled ? PACE_NS : GATHER_NS;
}

/* Returns true, and sets the timer, if the batch should wait for more operations. */
static bool batch_is_delayed(struct tc_client *c)
{
    struct writeback *s = c->writeback;
    uint64_t due = MAX(s->sent_at + PACE_NS, s->first_at + gather_ns(c));

    if (s->awaited > c->link.settled || s->ending || s->want_inos || s->tell || s->n_behind >= STREAM_OPS_MAX / 2 ||
        env_now(c->env) >= due)
        return false;
    env_timer_set(c->env, &s->timer, due);
    return true;
}

/* ---- numbers ------------------------------------------------------------------------------------------------ */

uint64_t writeback_alloc_ino(struct tc_client *c)
{
    struct writeback_log *l = c->writeback->log;

    if (l->inos[0].next == l->inos[0].end) {
        l->inos[0] = l->inos[1];
        l->inos[1].next = l->inos[1].end = 0;
    }
    if (!l->inos[1].end && l->inos[0].end - l->inos[0].next < STREAM_INOS / 2) {
        c->writeback->want_inos = true;
        writeback_kick(c);
    }
    return l->inos[0].next == l->inos[0].end ? 0 : l->inos[0].next++;
}

static void inos_take(struct writeback *s, const struct stream_res *res)
{
    struct writeback_log *l = s->log;

    if (!res->ino_to || res->ino_from < l->inos[0].end || res->ino_from < l->inos[1].end)
        return;
    s->want_inos = false;
    if (l->inos[0].next == l->inos[0].end) {
        l->inos[0].next = res->ino_from;
        l->inos[0].end = res->ino_to;
    } else {
        l->inos[1].next = res->ino_from;
        l->inos[1].end = res->ino_to;
    }
}

/* ---- the log ------------------------------------------------------------------------------------------------ */

static struct writeback_record *record_at(const struct writeback *s, uint64_t at)
{
    return (struct writeback_record *)(void *)&s->log->bytes[at % WRITEBACK_LOG_BYTES];
}

struct writeback_record *writeback_record_next(const struct writeback *s, uint64_t *at, uint64_t to)
{
    while (*at < to) {
        struct writeback_record *r = record_at(s, *at);

        if (r->type)
            return r;
        *at += r->size;
    }
    return NULL;
}

/* Returns @size contiguous bytes at the end of the log, after padding up to the end of the buffer if necessary. */
static struct writeback_record *record_new(struct writeback *s, uint32_t size)
{
    uint64_t left = WRITEBACK_LOG_BYTES - s->log->to % WRITEBACK_LOG_BYTES;

    if (left < size) { /* The size and type of the padding always fit, because all sizes are multiples of 8. */
        struct writeback_record *pad = record_at(s, s->log->to);

        pad->size = (uint32_t)left;
        pad->type = 0;
        takeover_mem_store(&s->log->to, s->log->to + left);
    }
    ASSERT(s->log->to + size - s->log->from <= WRITEBACK_LOG_BYTES);
    return record_at(s, s->log->to);
}

/* ---- merging consecutive SETATTRs ---- */

/* Returns the last record if it is an unsent SETATTR that can be merged with @req without changing the result, and otherwise NULL. */
static struct writeback_record *set_before(const struct writeback *s, const struct setattr_req *req)
{
    const struct setattr_req *old = &s->set;
    struct writeback_record *r;

    if (s->set_at < s->log->sent || s->log->to == s->log->from)
        return NULL;
    r = record_at(s, s->set_at);
    if (s->set_at + r->size != s->log->to || r->type != MSG_SETATTR || old->ino != req->ino || old->vseq != req->vseq ||
        old->ctx.incarnation != s->c->link.incarnation)
        return NULL;
    /* A later change of owner clears setuid from the new mode, which a merged request would not do. */
    return (old->mask & SET_MODE) && (req->mask & (SET_UID | SET_GID | SET_KILL_PRIV)) ? NULL : r;
}

uint64_t writeback_setattr_op(const struct tc_client *c, const struct setattr_req *req)
{
    const struct writeback_record *r = set_before(c->writeback, req);

    return r ? r->number : c->writeback->log->next;
}

/* Merges @req into the earlier request @old, which was made at @time. */
static void set_join(struct setattr_req *old, uint64_t time, const struct setattr_req *req)
{
    if (old->mask & SET_ATIME_NOW)
        old->atime = time;
    if (old->mask & SET_MTIME_NOW)
        old->mtime = time;
    old->mask |= (old->mask & SET_ATIME_NOW ? SET_ATIME : 0u) | (old->mask & SET_MTIME_NOW ? SET_MTIME : 0u);
    old->mask &= ~(uint32_t)(SET_ATIME_NOW | SET_MTIME_NOW);
    if (req->mask & (SET_ATIME | SET_ATIME_NOW)) {
        old->mask &= ~(uint32_t)SET_ATIME;
        old->atime = req->atime;
    }
    if (req->mask & (SET_MTIME | SET_MTIME_NOW)) {
        old->mask &= ~(uint32_t)SET_MTIME;
        old->mtime = req->mtime;
    }
    old->uid = req->mask & SET_UID ? req->uid : old->uid;
    old->gid = req->mask & SET_GID ? req->gid : old->gid;
    old->mode = req->mask & SET_MODE ? req->mode : old->mode;
    old->mask |= req->mask;
}

static void append(struct writeback *s, struct writeback_record head, const struct wire_schema *schema, const void *req)
{
    struct buf *body = schema ? wire_encode(schema, req) : NULL;
    struct writeback_record *r;

    head.len = body ? body->len : 0;
    head.size = (uint32_t)(sizeof(head) + head.len + 7) & ~7u;
    ASSERT(head.size <= RECORD_MAX);
    r = record_new(s, head.size);
    *r = head;
    if (body)
        memcpy(r->body, body->data, head.len);
    buf_unref(body);
    s->set_at = s->log->to;
    takeover_mem_store(&s->log->to, s->log->to + head.size);
}

void writeback_append(struct tc_client *c, uint32_t type, uint64_t time, uint64_t ino, const uint64_t *touched,
                      const struct wire_schema *schema, const void *req)
{
    struct writeback *s = c->writeback;
    struct writeback_record head = {.type = type, .number = s->log->next, .time = time, .ino = ino};
    struct writeback_record *before = type == MSG_SETATTR ? set_before(s, req) : NULL;

    memcpy(head.touched, touched, sizeof(head.touched));
    if (type == MSG_SETATTR && !S_ISDIR(inode_get(c, touched[0])->attr.mode))
        head.touched[WRITEBACK_TOUCHED - 1] = TOUCHED_NO_DIRECTORY;
    if (before) { /* Both records exist for a moment, which a takeover tolerates (records_restore()). */
        head.number = before->number;
        set_join(&s->set, before->time, req);
        append(s, head, schema, &s->set);
        before->type = 0;
    } else {
        append(s, head, schema, req);
        if (type == MSG_SETATTR)
            s->set = *(const struct setattr_req *)req;
        s->log->next++;
        if (s->n_behind++ == 0)
            s->first_at = env_now(c->env);
    }
    for (unsigned k = 0; k < WRITEBACK_TOUCHED && touched[k]; k++) {
        struct inode *i = inode_get(c, touched[k]);

        i->op = head.number;
        /* These describe the state before this operation, but record_settle() would give them the number of the state after it. */
        i->made_change = i->killed_change = i->caps_change = 0;
    }
    c->stats.behind_ops++;
    writeback_kick(c);
}

/* ---- settled ------------------------------------------------------------------------------------------------ */

uint64_t writeback_comparable_change(const struct tc_client *c, uint64_t change)
{
    /* For a settled operation, the caller has already compared the directory's min_change. */
    return (change & CHANGE_LOCAL) && (change & ~CHANGE_LOCAL) <= c->link.settled ? 0 : change;
}

static void change_settle(uint64_t *change, uint64_t to)
{
    if (*change & CHANGE_LOCAL)
        *change = to;
}

/* The create of @i has been applied. Its lease now has a grant ID, and its data may be sent. */
static void made(struct tc_client *c, struct inode *i, const struct stream_res *res)
{
    i->making = false;
    i->gterm = res->gterm;
    i->gcount = res->gcount;
    i->barrier = res->barrier;
    if (!i->x)
        return;
    if (i->x->rec->epoch && i->x->rec->epoch != res->epoch) /* No correct server changes it within a session. */
        files_error(i, -TC_E_IO, true);
    i->attr.epoch = i->x->rec->epoch = res->epoch;
    i->attr.reach = i->x->rec->reach = i->credit_reach ? i->credit_reach : res->reach;
    lease_record_update(i); /* This must precede the removal of the operation from the log. */
    map_need(&c->link, res->barrier);
    if (c->writeback->incarnation != c->link.incarnation) /* The lease may have been revoked before the reply came. */
        lease_verify(c, i);
    if (i->commit_late)
        lease_commit(c, i);
    i->commit_late = false;
    if (i->dirty_blocks || i->x->rec->cut)
        (void)flush_pending(c, i);
    waitq_wake(&i->wq);
    waitq_wake(&i->io_wq);
    recall_progress(c, i);
}

static void record_settle(struct tc_client *c, const struct writeback_record *r, const struct stream_res *res)
{
    for (unsigned k = 0; k < WRITEBACK_TOUCHED && r->touched[k]; k++) {
        struct inode *i = inode_find(c, r->touched[k]);

        ASSERT(i); /* Inodes with pending operations are never evicted. */
        if (i->op != r->number)
            continue;
        i->own_change = ++c->link.own_changes;
        change_settle(&i->attr.change, res->change);
        change_settle(&i->min_change, res->change);
        change_settle(&i->made_change, res->change);
        change_settle(&i->killed_change, res->change);
        change_settle(&i->caps_change, res->change);
    }
    if (r->type == MSG_MAKE) {
        struct inode *i = inode_find(c, r->ino);

        if (i && i->making)
            made(c, i, res);
    } else if (r->type == STREAM_OP_END) {
        struct inode *d = inode_find(c, r->ino);

        if (d)
            delegation_ended(c, d, res);
    }
}

/* Whether @i, which may be NULL, has buffered data under a write lease that is or may be lost, and is known to the leader. */
static bool lease_is_recovering(const struct inode *i)
{
    return i && !i->making && (i->saved || (i->x && i->x->doubt && inode_unsaved(i)));
}

static unsigned records_count(const struct writeback *s, uint64_t from)
{
    const struct writeback_record *r;
    unsigned n = 0;

    for (; (r = writeback_record_next(s, &from, s->log->to)); from += r->size)
        n++;
    return n;
}

/* Settles one operation at a time, so that its side effects see the earlier operations as settled and the later ones as pending. */
static void batch_settle(struct tc_client *c, const struct stream_res *res)
{
    struct writeback *s = c->writeback;
    struct writeback_record *r;
    uint64_t at = s->log->from, to = s->log->sent;
    unsigned k = 0;

    for (; k < res->done + res->passed && (r = writeback_record_next(s, &at, to)); k++) {
        bool skipped = k / 8 < res->skipped.n && (res->skipped.p[k / 8] >> k % 8 & 1);

        if (skipped)
            writeback_skip(c, r);
        c->link.settled = r->number;
        at += r->size;
        if (!skipped)
            record_settle(c, r, res);
    }
    if (writeback_record_next(s, &at, to)) { /* This operation was not applied. */
        const int status = tc_error_from_wire(res->status);

        if (!res->resumes)
            writeback_lose(c, at, status);
        else if (status != -TC_E_AGAIN)
            writeback_lose_dependents(c, at, status);
        at = !res->resumes ? s->log->to : status != -TC_E_AGAIN ? at + record_at(s, at)->size : at;
        s->n_behind = records_count(s, at);
        if (status == -TC_E_AGAIN && s->resend_incarnation != c->link.incarnation) {
            s->resend_incarnation = c->link.incarnation;
            s->reacquire_until = env_now(c->env) + REACQUIRE_NS;
        }
        s->awaited = s->log->next - 1;
    }
    r = writeback_record_next(s, &at, s->log->to);
    c->link.settled = (r ? r->number : s->log->next) - 1; /* This passes over the operations that were lost with an earlier one. */
    s->log->sent = at;
    takeover_mem_store(&s->log->from, at);
    takeover_mem_store(&s->log->n, res->n);
}

static void writeback_done(struct rpc *r, int status, const void *res)
{
    struct tc_client *c = r->c;
    struct writeback *s = c->writeback;

    s->inflight = s->again = false;
    if (s->session != c->link.session) { /* writeback_session_ended() has reported this batch as lost. */
        writeback_kick(c);
        return;
    }
    if (status != 0) {
        s->refused_at = env_now(c->env);
        s->want_inos = false;
        writeback_lose(c, s->log->from, status);
        s->log->from = s->log->sent = s->log->to;
        s->n_behind = 0;
    } else {
        const struct stream_res *reply = res;

        s->round_ns = env_now(c->env) - s->sent_at;
        if (reply->spent)
            delegation_end_credited(c, reply->gcount);
        s->first_epoch = reply->epoch;
        inos_take(s, res);
        batch_settle(c, res);
    }
    waitq_wake(&s->settled_wq);
    waitq_wake(&s->room_wq);
    if (!writeback_idle(c) || s->tell)
        writeback_send(&s->task);
}

/* ---- sending ------------------------------------------------------------------------------------------------ */

/* A resent operation must not publish a file whose buffered data readers would miss, because its write lease is gone (PROTOCOL 11.9). */
static bool record_awaits_lease(struct writeback *s, const struct writeback_record *r)
{
    for (unsigned k = 0; k < WRITEBACK_TOUCHED && r->touched[k] && !s->again && env_now(s->c->env) < s->reacquire_until; k++) {
        const struct inode *i = inode_find(s->c, r->touched[k]);

        if (lease_is_recovering(i) && TC_RULE(RESEND_LEASE)) {
            env_timer_set(s->c->env, &s->timer, env_now(s->c->env) + REACQUIRE_POLL_NS);
            return true;
        }
    }
    return false;
}

static void writeback_send(struct env_task *t)
{
    struct writeback *s = container_of(t, struct writeback, task);
    struct tc_client *c = s->c;
    struct stream_req req = {.n = s->log->n + 1, .first = s->log->next, .want_inos = s->want_inos, .ops = {s->ops, 0},
                             .resends = c->link.incarnation, .lost_to = s->lost_to};
    struct writeback_record *r;
    uint64_t at = s->log->from, to;

    /* The feature level is not checked. It may still be unknown, and a granted delegation proves that the servers accept batches. */
    if (s->inflight || !c->link.session || (!s->again && batch_is_delayed(c)))
        return;
    if (!s->again)
        delegation_log_ends(c);
    to = s->again ? s->log->sent : s->log->to;
    for (; req.ops.n < STREAM_OPS_MAX && (r = writeback_record_next(s, &at, to)); at += r->size) {
        if (req.ops.n == 0)
            req.first = r->number;
        if (r->number != req.first + req.ops.n || record_awaits_lease(s, r)) /* A gap is left by an operation that was lost. */
            break;
        s->ops[req.ops.n++] = (struct stream_op){.type = r->type, .time = r->time, .ino = r->ino, .body = {r->body, (uint32_t)r->len}};
    }
    if (req.ops.n == 0 && (at < to || (!s->want_inos && !s->tell && !s->again)))
        return;
    if (s->kept)
        takeover_mem_need_version(c->link.keep, TAKEOVER_MEM_VERSION_NAMES);
    writeback_report_losses(s, &req);
    s->log->sent = at;
    takeover_mem_store(&s->log->under_way, req.n);
    s->n_behind -= s->again ? 0 : req.ops.n;
    s->inflight = true;
    s->sent_at = env_now(c->env);
    s->session = c->link.session;
    s->incarnation = c->link.incarnation;
    c->stats.behind_batches++;
    RPC(c, MSG_STREAM, RPC_READ | RPC_URGENT, stream_req, &req, stream_res, writeback_done, s);
    waitq_wake(&s->room_wq);
}

void writeback_session_ended(struct tc_client *c)
{
    struct writeback *s = c->writeback;

    if (!s)
        return;
    writeback_expire_results(c);
    writeback_lose(c, s->log->from, -TC_E_SESSION_EXPIRED);
    s->log->n = s->log->under_way = 0;
    s->log->from = s->log->sent = s->log->to;
    memset(s->log->inos, 0, sizeof(s->log->inos));
    s->log->next = 1;
    s->n_behind = 0;
    s->want_inos = s->again = false;
    s->resend_incarnation = 0;
    s->directory_restricted_by = 0;
    s->tell = s->report.n > 0;
    c->link.settled = s->doubt_to = s->lost_to = s->awaited = s->spent_index = s->first_epoch = 0;
    waitq_wake(&s->settled_wq);
    waitq_wake(&s->room_wq);
}

/* ---- ordering other requests after the log (PROTOCOL 11.4) ---- */

static uint64_t op_of(struct tc_client *c, uint64_t ino)
{
    const struct inode *i = inode_find(c, ino);

    return i ? i->op : 0;
}

unsigned writeback_commit_order(const struct tc_client *c, const struct inode *i)
{
    if (!writeback_pending(c, i))
        return 0;
    return lease_is_recovering(i) ? COMMIT_BEFORE_LOG : COMMIT_AFTER_LOG;
}

/* The requests that verify or reacquire a lease overtake the log, which may be waiting for them. */
static uint64_t op_of_items(struct tc_client *c, const struct commit_req *req)
{
    uint64_t op = 0;

    for (uint32_t k = 0; k < req->items.n; k++) {
        const struct commit_item *it = &req->items.items[k];

        if (it->action != COMMIT_KEEP || it->recall || !lease_is_recovering(inode_find(c, it->ino)))
            op = MAX(op, op_of(c, it->ino));
    }
    return op;
}

/* The last operation in the log that a request about the inode @ino has to follow, or 0. */
static uint64_t follow(struct tc_client *c, enum ns_follows follows, uint64_t ino, const void *req)
{
    uint64_t last = c->writeback->log->next - 1;
    const struct inode *i;

    switch (follows) {
    case NS_AFTER_NOTHING:
        return 0;
    case NS_AFTER_ALL:
        break;
    case NS_AFTER_INODE:
        return op_of(c, ino);
    case NS_AFTER_GETATTR: /* It may ask for the snapshots of a directory whose create is pending. */
        return op_of(c, tc_is_snapshots(ino) ? ino & ~INO_VIEW : ino);
    case NS_AFTER_SETATTR: /* A truncate waits only for the operations on its own file. */
        return ((const struct setattr_req *)req)->mask & SET_SIZE ? op_of(c, ino) : last;
    case NS_AFTER_LEASE:
        i = inode_find(c, ino);
        return i && S_ISDIR(i->attr.mode) ? last : lease_is_recovering(i) ? 0 : op_of(c, ino);
    case NS_AFTER_CLONE:
        return MAX(op_of(c, ino), op_of(c, ((const struct clone_req *)req)->from));
    case NS_AFTER_COMMIT:
        return op_of_items(c, req);
    }
    return last;
}

bool writeback_lookup_overtakes(struct tc_client *c, const struct lookup_req *req)
{
    const struct writeback *s = c->writeback;
    const struct inode *d = inode_find(c, req->parent);
    const struct writeback_record *r;

    if (!s || !d || !delegation_held(c, d) || d->asked || !writeback_pending(c, d) || d->attr.nlink == 0)
        return false;
    for (uint64_t at = s->log->from; (r = writeback_record_next(s, &at, s->log->to)); at += r->size) {
        if (r->type != MSG_UNLINK || memmem(r->body, r->len, req->name.p, req->name.n)) /* A false match only costs the wait. */
            return false;
    }
    return true;
}

static uint64_t after(struct tc_client *c, uint16_t type, const void *req)
{
    const struct ns_op *op = ns_op_find(type);

    if (type == MSG_LOOKUP && writeback_lookup_overtakes(c, req))
        return 0;
#define FOLLOW_READ(message, request, field, follows) \
    if (type == MSG_##message) \
        return follow(c, follows, ((const struct request *)req)->field, req);
    NS_READS(FOLLOW_READ)
    return op ? follow(c, op->follows, op->operands(req).ino, req) : 0; /* the other messages are not about the namespace */
}

/* Whether the commit only returns idle write leases, so that nobody waits for it. */
static bool is_unasked(const struct commit_req *req)
{
    for (uint32_t k = 0; k < req->items.n; k++) {
        if (req->items.items[k].action == COMMIT_KEEP || req->items.items[k].recall)
            return false;
    }
    return true;
}

uint64_t writeback_after(struct tc_client *c, uint16_t type, const void *req)
{
    uint64_t op = c->writeback ? after(c, type, req) : 0;

    if (op > c->link.settled && !(type == MSG_COMMIT && is_unasked(req)))
        writeback_hurry(c);
    return op;
}
