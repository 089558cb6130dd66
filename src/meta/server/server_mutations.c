/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Requests that become log entries, until they are proposed (server_applied.c goes on).
 *
 * A mutation enters the queues of the inodes that it names (leases.h), recalls what conflicts, is proposed, and
 * is answered when its entry is applied. Commits and whatever else a holder of X sends about its own inode go
 * past the queues (PROTOCOL 3.4). Names are resolved when it enters and again when it leaves the queue: if they
 * lead to other inodes by then, it enters anew.
 *
 * Exactly once is the state machine's matter: here a second copy of a request in flight only joins the first,
 * and one that was applied gets the kept reply without an entry.
 */
#include "meta/server/server_internal.h"
#include "common/wire/messages/clients.h"
#include "meta/fsm/fsm_queues.h"
#include "meta/jobs/job.h"
#include "meta/owners/owners.h"
#include "meta/retention/retention.h"
#include "meta/sharing/server_handoff.h"
#include "meta/sharing/server_preconditions.h"
#include "meta/sharing/server_resend.h"
#include "meta/versions/versions.h"

#include <sys/stat.h>

#include "common/base/test_rules.h"
#include "common/wire/messages/schedule.h"

/* ---- operations ---- */

static_assert(offsetof(struct meta_op, seq) == offsetof(struct meta_op, key_session) + sizeof(uint64_t), "one key");

struct meta_op *op_new(struct meta_server *s, enum op_kind kind, const struct request *q)
{
    bool ends = q && (q->type == MSG_COMMIT || q->type == MSG_LOCK_END || q->type == MSG_STREAM); /* a lease that is recalled */
    bool urgent = (kind == OP_INTERNAL || ends) && TC_RULE(SLOTS);
    struct meta_op *op;

    if (s->lead->n_ops >= s->cfg.memory.requests / OP_BYTES + (urgent ? OPS_RESERVED : 0))
        return NULL;
    op = tc_calloc(1, sizeof(*op));
    op->s = s;
    op->kind = kind;
    op->started = env_now(s->env);
    if (q) {
        const struct wire_schema *schema = schema_of(q->type, WIRE_REQUEST);

        op->type = q->type;
        op->frame = buf_ref(q->frame);
        op->body = q->body;
        op->msg = tc_malloc(schema->size);
        if (wire_decode(q->body, schema, &op->arena, op->msg) < 0)
            ASSERT(!"it was decoded before");
        op->waiters[op->n_waiters++] = (struct waiter){q->peer, q->id};
        if (q->ctx)
            op->session = op->lease.session = q->ctx->session;
    }
    DL_APPEND(s->lead->ops, op);
    s->lead->n_ops++;
    return op;
}

void op_free(struct meta_op *op)
{
    struct lead *l = op->s->lead;

    snapshot_freed(op);
    if (l->leases)
        lease_op_finish(l->leases, &op->lease);
    if (op->hh.tbl)
        HASH_DELETE(hh, l->by_seq, op);
    DL_DELETE(l->ops, op);
    ASSERT(l->n_ops > 0);
    l->n_ops--;
    buf_unref(op->frame);
    wire_arena_fini(&op->arena);
    free(op->sweep);
    free(op->msg);
    free(op);
}

void op_give_up(struct meta_op *op)
{
    op->answered = true;
    if (op->lease.waits == 0)
        op_free(op);
}

void op_reply(struct meta_op *op, int status, struct slice body)
{
    for (unsigned i = 0; i < op->n_waiters; i++)
        server_reply_body(op->s, op->waiters[i].peer, op->waiters[i].id, op->type, status, body);
    op->answered = true;
}

void op_join(struct meta_op *op, const struct request *q)
{
    op->s->n.joins++;
    for (unsigned i = 0; i < op->n_waiters; i++) {
        if (op->waiters[i].peer == q->peer && op->waiters[i].id == q->id)
            return;
    }
    if (op->n_waiters == OP_WAITERS) {
        memmove(&op->waiters[0], &op->waiters[1], sizeof(op->waiters[0]) * (OP_WAITERS - 1));
        op->n_waiters--;
    }
    op->waiters[op->n_waiters++] = (struct waiter){q->peer, q->id};
}

/* ---- the way of an operation ---- */

static void op_enter(struct meta_op *op)
{
    op_resolve(op);
    for (unsigned i = 0; i < op->n_inos; i++)
        lease_op_add(&op->lease, op->inos[i], op->mode);
    lease_op_enqueue(op->s->lead->leases, &op->lease);
}

void op_propose(struct meta_op *op)
{
    struct meta_server *s = op->s;
    uint32_t type = op->type == MSG_STORE_REGISTER ? CMD_STORE_REGISTER : op->type;
    int r;

    r = op->refused ? refusal_propose(s, op) : server_propose(s, type, op->body, op);
    if (r == 0) {
        op->proposed = true;
        handoff_follow(op);
        return;
    }
    if (r == -TC_E_NOT_LEADER) {
        for (unsigned i = 0; i < op->n_waiters; i++)
            server_reply_not_leader(s, op->waiters[i].peer, op->waiters[i].id, op->type);
        op->answered = true;
    } else {
        op_reply(op, r, slice_of(NULL, 0)); /* BACKPRESSURE: not now */
    }
    op_free(op);
}

/* Its names lead to other inodes by now: it has entered anew. */
static bool op_moved(struct meta_op *op)
{
    uint64_t was[LEASE_OP_INOS];
    unsigned n = op->n_inos;

    memcpy(was, op->inos, sizeof(was));
    op_resolve(op);
    if (n == op->n_inos && memcmp(was, op->inos, n * sizeof(was[0])) == 0)
        return false;
    lease_op_finish(op->s->lead->leases, &op->lease);
    op_enter(op);
    return true;
}

static void mutation_ready(struct meta_op *op)
{
    struct leases *ls = op->s->lead->leases;
    int r;

    if (op->proposed)
        return;
    if (snapshot_wanted(op->type, op->msg)) {
        snapshot_ready(op);
        return;
    }
    if (op->answered) {
        op_free(op);
        return;
    }
    if (op->claims) {
        if (!delegation_ready(op)) {
            op_reply(op, -TC_E_BUSY, slice_of(NULL, 0));
            op_free(op);
            return;
        }
        op_enter(op);
    }
    if (op->lease.state == LEASE_OP_QUEUED) {
        if (op->s->lead->grace || !op_admissible(op) || (op_moved(op) && !op_admissible(op)))
            return;
        lease_op_begin(&op->lease);
    }
    ASSERT(op->lease.state == LEASE_OP_RECALLING);
    op->told = op->told && !op->lease.overtaken;
    op->lease.overtaken = false;
    if (!op->told && op_wait_dirs(op)) {
        server_turn(op->s);
        return; /* until nobody else holds one of its directories */
    }
    if (!op->told && op_moved(op)) { /* as the holder has left them */
        mutation_ready(op);
        return;
    }
    op_recall(op);
    if (op->lease.waits) {
        server_turn(op->s);
        return; /* until the recalls are acknowledged */
    }
    if (quota_waits(op) || lease_op_blocked(&op->lease) || snapshot_holds(op))
        return;
    r = clone_unwritable(op);
    if (r < 0) {
        op_reply(op, r, slice_of(NULL, 0));
        op_free(op);
        return;
    }
    op->refused = preconditions_fail(op);
    lease_op_proposed(ls, &op->lease);
    op_propose(op);
}

void op_ready(struct meta_op *op)
{
    if (op->lease.waits)
        return;
    if (op->batch_flags)
        resend_ready(op);
    else if (op->kind == OP_MUTATION)
        mutation_ready(op);
    else if (op->kind == OP_READ)
        read_ready(op);
    else if (op->type == CMD_SCHEDULE)
        snapshot_ready(op);
    else if (op->type == CMD_QUOTA_RELEASE)
        quota_round_ready(op);
    else
        job_op_ready(op);
}

/* A mount that would answer changes of names itself (PROTOCOL 11). */
static bool wants_dir(const struct meta_op *op)
{
    const struct make_req *m = op->msg;

    return op->type == MSG_MAKE && S_ISDIR(m->mode) && (m->want & LEASE_X);
}

void mutation_start(struct meta_op *op)
{
    if (wants_dir(op))
        (void)level_ask(op->s, LEVEL_STREAM);
    op_resolve(op);
    if (snapshot_takes(op))
        return;
    if (op->refused || op_bypasses(op)) {
        op->refused = op->refused || preconditions_fail(op);
        if (!op->refused)
            op_tell_owners(op);
        for (unsigned i = 0; i < op->n_inos; i++)
            lease_op_add(&op->lease, op->inos[i], op->mode);
        lease_op_bypass(op->s->lead->leases, &op->lease);
        op_propose(op);
        return;
    }
    if (delegation_waits(op))
        return;
    op_enter(op);
    mutation_ready(op);
}

/* True: nothing is to be proposed for it. */
static bool mutation_known(struct meta_server *s, const struct request *q)
{
    struct fsm_result res = {0};
    bool done = true;

    switch (fsm_known(s->fsm, q->ctx->session, q->ctx->seq, &res)) {
    case FSM_NEW:
        done = false;
        break;
    case FSM_KEPT:
        s->n.kept++;
        server_reply_body(s, q->peer, q->id, q->type, refusal_status(q->type, res.status),
                          res.body ? slice_of(res.body->data, res.body->len) : slice_of(NULL, 0));
        break;
    case FSM_FINISHED:
        break;
    case FSM_NO_SESSION:
        server_reply(s, q->peer, q->id, q->type, -TC_E_SESSION_UNKNOWN, NULL, NULL);
        break;
    case FSM_ENDED:
        server_reply(s, q->peer, q->id, q->type, -TC_E_SESSION_EXPIRED, NULL, NULL);
        break;
    case FSM_BEYOND:
        server_reply(s, q->peer, q->id, q->type, -TC_E_BACKPRESSURE, NULL, NULL);
        break;
    }
    fsm_result_fini(&res);
    return done;
}

/* It is never proposed, and its seq is free for another. */
static void op_withdraw(struct meta_op *op)
{
    HASH_DELETE(hh, op->s->lead->by_seq, op);
    op->hh.tbl = NULL;
    op_give_up(op);
}

struct meta_op *op_find(struct meta_server *s, uint64_t session, uint64_t seq)
{
    struct {
        uint64_t session, seq;
    } key = {session, seq};
    struct meta_op *op;

    // NOLINTNEXTLINE(clang-analyzer-core.UndefinedBinaryOperatorResult): it does not follow uthash
    HASH_FIND(hh, s->lead->by_seq, &key, OP_KEY_SIZE, op);
    return op;
}

struct meta_op *op_once(struct meta_server *s, const struct request *q, uint64_t session, uint64_t seq)
{
    struct meta_op *op = op_find(s, session, seq);

    if (op && q->type == MSG_COMMIT && op->type != MSG_COMMIT && !op->proposed) {
        op_withdraw(op); /* the next process has the seq decided (docs/internals/FUSE.md 7.3), and @op may wait for that very process */
    } else if (op) {
        op_join(op, q);
        return NULL;
    }
    if (delegation_refuses(s, q) || clone_refuses(s, q) || snapshot_refuses(s, q) || quota_refuses(s, q) || versioning_refuses(s, q) ||
        retention_refuses(s, q) || owner_refuses(s, q))
        return NULL;
    op = op_new(s, OP_MUTATION, q);
    if (!op) {
        server_reply(s, q->peer, q->id, q->type, -TC_E_BACKPRESSURE, NULL, NULL);
        return NULL;
    }
    op->key_session = session;
    op->seq = seq;
    HASH_ADD(hh, s->lead->by_seq, key_session, OP_KEY_SIZE, op);
    return op;
}

/*
 * Advances the log's clock to the mtimes in a commit, which applications may already have seen (PROTOCOL 9.1). A client's estimate of the
 * leader's time can be slightly ahead, and the state machine would then lower them. A commit can also carry any time that a user has passed
 * to utimes, even before the SETATTR arrives, so only the limit protects the clock.
 */
static void clock_follow_commit(struct meta_server *s, const struct commit_req *req)
{
    const uint64_t limit = server_time_limit(s);

    for (uint32_t i = 0; i < req->items.n; i++) {
        const struct commit_item *it = &req->items.items[i];

        if (it->has_size && it->mtime <= limit)
            server_time_shown(s, it->mtime);
    }
}

/* The status and a restore visit all sessions in one step (PROTOCOL 9.10). A client that replaces its live session adds none. */
static bool exceeds_sessions(struct meta_server *s, const struct session_open_req *open)
{
    return fsm_session_counts(s->fsm).live >= CLIENT_SESSIONS_MAX && !fsm_session_live(s->fsm, open->previous);
}

void mutation_receive(struct meta_server *s, const struct request *q)
{
    uint64_t session = q->ctx->session, seq = q->ctx->seq;
    struct meta_session *x = NULL;
    struct meta_op *op;

    s->n.mutations++;
    if (q->type == MSG_SESSION_OPEN) {
        const struct session_open_req *open = q->msg;

        if (exceeds_sessions(s, open)) {
            server_reply(s, q->peer, q->id, q->type, -TC_E_LIMIT, NULL, NULL);
            return;
        }
        session = 0;
        seq = open->nonce;
    } else {
        if (q->ctx->seq == 0) {
            server_reply(s, q->peer, q->id, q->type, -TC_E_BAD_MESSAGE, NULL, NULL);
            return;
        }
        x = lead_session(s, q->ctx->session);
        if (x)
            x->peer = q->peer;
        if (mutation_known(s, q) || trash_refuses(s, q))
            return;
    }
    op = op_once(s, q, session, seq);
    if (!op)
        return;
    op->refused = full_disk_refuses(s, q);
    op->lease.bulk = q->type == MSG_LEASE_GET_X && ((const struct lease_get_req *)q->msg)->bulk;
    if (ns_op_has(q->type, NS_RECALLS_SENDER))
        op->session = op->lease.session = 0;
    if (q->type == MSG_COMMIT)
        clock_follow_commit(s, op->msg);
    mutation_start(op);
}
