/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Entries that were applied: what became of the requests that asked for them, and entries of the leader's own.
 *
 * The answer that the state machine gave is completed with what only the leader's memory knows: grants of leases with
 * generation and counter. An answer given is kept by the state machine; nobody is answered twice.
 */
#include "meta/server/server_internal.h"
#include "meta/sharing/server_dir_turns.h"

#include <sys/stat.h>

#include "common/base/work.h"
#include "meta/fsm/fsm_extras.h"
#include "meta/sharing/server_lock_queue.h"
#include "meta/sharing/server_resend.h"

/* ---- applied ---- */

/* What only the leader's memory knows goes into the grant of a fresh answer: generation and counter. */
static void grant_patch(struct meta_server *s, const struct meta_op *op, const struct meta_session *x, struct grant *g)
{
    struct leases *ls = s->lead->leases;
    struct fsm_quota quota;

    g->quota = g->kind == LEASE_X && fsm_has_quotas(s->fsm) && fsm_quota_of(s->fsm, g->ino, &quota);
    g->gen_term = s->lead->term;
    g->gen_n = x->lease.gen_n;
    g->recall = lease_changing(ls, g->ino, &op->lease) ? 0 : lease_counter(ls);
}

/* The X that @x goes on holding: so that it knows whether it may keep what the answer says of the leader's part. */
static bool grant_of_x(struct meta_server *s, const struct meta_session *x, uint64_t ino, struct grant *g)
{
    struct fsm_lease f;

    if (!fsm_lease(s->fsm, ino, &f) || f.dead || f.session != x->lease.id)
        return false;
    *g = (struct grant){.ino = ino,
                        .kind = LEASE_X,
                        .gterm = f.gterm,
                        .gcount = f.gcount,
                        .barrier = fsm_map_epoch(s->fsm),
                        .epoch = f.epoch,
                        .reach = f.reach,
                        .was_clean = f.was_clean};
    fsm_credit_describe(s->fsm, g);
    return true;
}

static struct buf *commit_patched(struct meta_server *s, const struct meta_op *op, const struct meta_session *x,
                                  struct slice body)
{
    const struct commit_req *req = op->msg;
    const struct work_budget budget = work_budget();
    struct commit_res m;

    if (wire_decode(body, &commit_res_schema, &s->arena, &m) < 0)
        return NULL;
    for (uint32_t i = 0; i < m.items.n; i++) {
        struct commit_result *c = &m.items.items[i];

        quota_answer(s, i < req->items.n ? req->items.items[i].want : 0, c);
        if (!c->has_grant && c->status == 0)
            c->has_grant = grant_of_x(s, x, c->ino, &c->grant);
        if (c->has_grant)
            grant_patch(s, op, x, &c->grant);
        if (work_left(&budget))
            (void)fsm_add_extras(s->fsm, &s->arena, &c->attr);
    }
    return wire_encode(&commit_res_schema, &m);
}

/* A file has lost its last name. If nobody but @x has it, what was not written out need not be. */
static bool is_alone(struct meta_server *s, const struct meta_op *op, const struct meta_session *x, const struct attr *a)
{
    uint64_t unsaved = op->type == MSG_UNLINK   ? ((const struct unlink_req *)op->msg)->unsaved
                       : op->type == MSG_RENAME ? ((const struct rename_req *)op->msg)->unsaved
                                                : 0;
    struct fsm_lease f;

    if (unsaved != a->ino || a->nlink > 0 || !S_ISREG(a->mode) || !s->lead->settled || fsm_trashed(s->fsm, a->ino))
        return false;
    if (fsm_lease(s->fsm, a->ino, &f) && (f.dead || f.session != x->lease.id))
        return false;
    return lease_close(s->lead->leases, &x->lease, a->ino);
}

static struct buf *reply_patched(struct meta_server *s, const struct meta_op *op, struct meta_session *x,
                                 const struct fsm_result *res)
{
    struct slice body = slice_of(res->body->data, res->body->len);
    struct entry_res m;

    if (op->type == MSG_COMMIT)
        return commit_patched(s, op, x, body);
    if (wire_decode(body, &entry_res_schema, &s->arena, &m) < 0)
        return NULL;
    if (m.has_attr && !m.has_grant)
        m.has_grant = grant_of_x(s, x, m.attr.ino, &m.grant);
    if (m.has_grant)
        grant_patch(s, op, x, &m.grant);
    else if (m.has_attr)
        m.has_grant = grant_fill(s, x, m.attr.ino, 0, 0, &op->lease, &m.grant);
    if (m.has_dir && !m.has_dir_grant)
        m.has_dir_grant = grant_fill(s, x, m.dir.ino, 0, 0, &op->lease, &m.dir_grant);
    if (op->type == MSG_LEASE_GET_X && ((const struct lease_get_req *)op->msg)->has_turn)
        dir_turn_granted(s, op->msg, &m);
    m.alone = m.has_replaced && is_alone(s, op, x, &m.replaced);
    if (!fsm_add_entry_extras(s->fsm, &s->arena, &m) && !m.has_grant && !m.has_dir_grant && !m.alone)
        return NULL;
    return wire_encode(&entry_res_schema, &m);
}

static void mutation_answer(struct meta_server *s, struct meta_op *op, const struct fsm_result *res)
{
    struct slice body = res->body ? slice_of(res->body->data, res->body->len) : slice_of(NULL, 0);
    struct meta_session *x = op->type == MSG_SESSION_OPEN ? NULL : lead_session(s, op->session);
    struct buf *patched = NULL;

    if (res->ignored && res->status != -TC_E_SESSION_EXPIRED && res->status != -TC_E_SESSION_UNKNOWN) {
        op->answered = true; /* finished by another copy: nobody waits for it */
        return;
    }
    if (x && res->status == 0 && res->body && !res->duplicate && op->type == MSG_STREAM)
        patched = stream_patched(s, op, x, res);
    else if (x && res->status == 0 && res->body && !res->duplicate && ns_op_has(op->type, NS_GRANTS))
        patched = reply_patched(s, op, x, res);
    if (patched)
        body = slice_of(patched->data, patched->len);
    op_reply(op, refusal_status(op->type, res->status), body);
    buf_unref(patched);
}

/* Commits that a holder was asked for. */
static void commits_seen(struct meta_server *s, const struct fsm_result *res)
{
    struct meta_session *x = lead_session(s, res->session);
    uint64_t now = env_now(s->env);

    if (!x || !x->lease.recalls)
        return;
    for (uint32_t i = 0; i < res->n_effects; i++) {
        const struct fsm_effect *e = &res->effects[i];

        if (e->kind == FSM_ATTR_CHANGED)
            lease_committed(s->lead->leases, &x->lease, e->ino, e->recall, now);
    }
}

void mutation_applied(struct meta_server *s, struct meta_op *op, const struct fsm_result *res)
{
    events_governance(s, op && op->kind != OP_INTERNAL ? op->msg : NULL, res);
    if (res->type == MSG_COMMIT)
        commits_seen(s, res);
    if (res->type == MSG_STREAM)
        stream_applied(s);
    if (!op && res->seq) {
        op = op_find(s, res->session, res->seq);
        if (!op || op->proposed || op->answered)
            return;
        mutation_answer(s, op, res);
        op_give_up(op);
        return;
    }
    if (!op)
        return;
    if (op->batch_flags)
        resend_applied(op);
    if (op->kind == OP_INTERNAL) {
        if (op->applied)
            op->applied(s, op, res->status);
    } else if (!op->answered) {
        if (op->type == MSG_SNAPSHOT && res->status == 0)
            survey_log(s, op->msg);
        if (op->type == MSG_TRASH && res->status == 0 && trash_req_takes(op->msg) && fsm_is_dir(s->fsm, op->named[0]))
            quota_tree_deleted(s, ((const struct trash_req *)op->msg)->dir);
        if (op->type == MSG_STREAM && res->status == 0 && !res->duplicate)
            losses_report(s, op->msg);
        mutation_answer(s, op, res);
        if (op->type == MSG_LOCK || op->type == MSG_LOCK_END)
            lock_queue_applied(s, op, res);
    }
    op_free(op);
}

/* ---- the leader's own ---- */

int internal_propose(struct meta_server *s, uint32_t type, const struct wire_schema *schema, const void *body,
                     void (*applied)(struct meta_server *s, struct meta_op *op, int status), void *arg)
{
    struct meta_op *op = op_new(s, OP_INTERNAL, NULL);
    struct buf *b;
    int r;

    if (!op)
        return -TC_E_BACKPRESSURE;
    op->applied = applied;
    op->arg = arg;
    b = wire_encode(schema, body);
    r = server_propose(s, type, slice_of(b->data, b->len), op);
    buf_unref(b);
    if (r < 0) {
        op_free(op);
        return r;
    }
    op->proposed = true;
    return 0;
}

static void proposal_applied(struct meta_server *s, struct meta_op *op, int status)
{
    struct proposal *p = op->arg;
    struct proposal done = *p; /* the callback may submit the next one */

    p->in_flight = false;
    if (done.applied)
        done.applied(s, status);
    if (done.reply_type)
        server_reply(s, done.waiter.peer, done.waiter.id, done.reply_type, status, NULL, NULL);
}

int proposal_submit(struct meta_server *s, struct proposal *p, uint32_t type, const struct wire_schema *schema, const void *body,
                    void (*applied)(struct meta_server *s, int status))
{
    int r = p->in_flight ? -TC_E_AGAIN : internal_propose(s, type, schema, body, proposal_applied, p);

    if (r == 0)
        *p = (struct proposal){.in_flight = true, .applied = applied};
    return r;
}

void proposal_forward(struct meta_server *s, struct proposal *p, uint32_t type, const struct request *q,
                      void (*applied)(struct meta_server *s, int status))
{
    int r = proposal_submit(s, p, type, schema_of(q->type, WIRE_REQUEST), q->msg, applied);

    if (r < 0) {
        server_reply(s, q->peer, q->id, q->type, r, NULL, NULL);
        return;
    }
    p->waiter = (struct waiter){q->peer, q->id};
    p->reply_type = q->type;
}

/* The client may have the file open, so its reference remains. It is asked about that once the file is deleted (PROTOCOL 3.4). */
void release_unknown_x(struct meta_server *s, struct meta_session *x, uint64_t ino)
{
    struct commit_item item = {.ino = ino, .action = COMMIT_RELEASE_KEEP_O, .unwritten = true /* its recovery tells */};
    struct commit_req req = {.ctx = {.session = x->lease.id, .incarnation = x->incarnation}, .has_ctx = true,
                             .items = {&item, 1}};
    struct fsm_lease f;

    if (!fsm_lease(s->fsm, ino, &f) || f.dead || f.session != x->lease.id)
        return;
    item.epoch = f.epoch;
    item.gterm = f.gterm;
    item.gcount = f.gcount;
    item.data_state = DATA_UNCLEAN; /* it may have written and given up */
    (void)internal_propose(s, MSG_COMMIT, &commit_req_schema, &req, NULL, NULL); /* the recall is resent */
}
