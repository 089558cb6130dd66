/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader's part in asynchronous metadata (PROTOCOL 11). A client with a delegation completes operations locally, and later sends them
 * in batches from its write-back log, which the code calls its *stream*.
 *
 * stream_request() proposes a batch at once, bypassing all queues and recalls, and the state machine decides whether it may be applied
 * (fsm_writeback.c). The exception is a batch that relies on a revoked lease (server_resend.c). Any other request can name an operation of
 * the log that must precede it. stream_holds() parks such a request until that batch has been applied, and it is then dispatched again.
 *
 * A repeated batch is answered from the stored reply. The leader also advances its clock to the timestamps in a batch, and stream_patched()
 * adds to the reply what the client needs to keep caching the directories whose delegations it has returned.
 */
#include "common/base/test_rules.h"
#include "meta/server/server_internal.h"
#include "meta/sharing/server_resend.h"

#define BEHIND_MAX 4096u /* the most requests that wait for a batch; further ones are dropped and resent */
#define BEHIND_NS (3 * NS_PER_S)

/* A request that has arrived before the batch that it must follow. */
struct behind {
    uint64_t session, after;
    uint64_t peer, id;
    struct buf *head, *payload;
    uint64_t at;
    struct behind *prev, *next;
};

/* ---- requests that wait for a batch ---- */

bool stream_holds(struct meta_server *s, const struct request *q, struct buf *head, struct buf *payload)
{
    int r = q->ctx && q->ctx->after ? fsm_stream_after(s->fsm, q->ctx->session, q->ctx->after) : 0;
    struct behind *b;

    if (r == -TC_E_FENCED && !type_is_mutation(q->type)) { /* A mutation gets this error from a log entry, so that the reply is cached. */
        server_reply(s, q->peer, q->id, q->type, r, NULL, NULL);
        return true;
    }
    if (r != -TC_E_AGAIN)
        return false;
    DL_FOREACH(s->lead->behind, b)
    {
        if (b->peer == q->peer && b->id == q->id)
            return true; /* This is a retransmission. */
    }
    if (s->lead->n_behind >= BEHIND_MAX)
        return true;
    b = tc_calloc(1, sizeof(*b));
    *b = (struct behind){.session = q->ctx->session, .after = q->ctx->after, .peer = q->peer, .id = q->id, .head = buf_ref(head),
                         .payload = payload ? buf_ref(payload) : NULL, .at = env_now(s->env)};
    DL_APPEND(s->lead->behind, b);
    s->lead->n_behind++;
    return true;
}

static void behind_free(struct lead *l, struct behind *b)
{
    DL_DELETE(l->behind, b);
    l->n_behind--;
    buf_unref(b->head);
    buf_unref(b->payload);
    free(b);
}

void stream_turn(struct meta_server *s)
{
    const struct work_budget budget = work_budget();
    struct behind *b, *tmp, *ready = NULL;

    if (!s->lead->behind_again)
        return;
    s->lead->behind_again = false;
    DL_FOREACH_SAFE(s->lead->behind, b, tmp)
    {
        if (env_now(s->env) - b->at > BEHIND_NS) {
            behind_free(s->lead, b);
        } else if (fsm_stream_after(s->fsm, b->session, b->after) != -TC_E_AGAIN) {
            DL_DELETE(s->lead->behind, b);
            s->lead->n_behind--;
            DL_APPEND(ready, b);
        }
    }
    DL_FOREACH_SAFE(ready, b, tmp)
    {
        DL_DELETE(ready, b);
        if (s->lead && !work_left(&budget)) { /* It waits for the next turn. */
            DL_APPEND(s->lead->behind, b);
            s->lead->n_behind++;
            s->lead->behind_again = true;
            server_turn(s);
            continue;
        }
        server_dispatch(s, b->peer, b->head, b->payload);
        buf_unref(b->head);
        buf_unref(b->payload);
        free(b);
    }
}

void stream_end(struct lead *l)
{
    while (l->behind)
        behind_free(l, l->behind);
}

void stream_applied(struct meta_server *s)
{
    if (!s->lead->behind)
        return;
    s->lead->behind_again = true;
    server_turn(s);
}

/* ---- batches ---- */

/* Returns true if the batch needs no entry, because it has been applied already or its session cannot send it. */
static bool batch_known(struct meta_server *s, const struct request *q)
{
    const struct stream_req *req = q->msg;
    struct fsm_result res = {0};
    int status = 0;

    switch (fsm_stream_known(s->fsm, q->ctx->session, req->n, &res)) {
    case FSM_NEW:
        return false;
    case FSM_KEPT:
        s->n.kept++;
        server_reply_body(s, q->peer, q->id, q->type, 0, slice_of(res.body->data, res.body->len));
        fsm_result_fini(&res);
        return true;
    case FSM_FINISHED:
        return true;
    case FSM_NO_SESSION:
        status = -TC_E_SESSION_UNKNOWN;
        break;
    case FSM_ENDED:
        status = -TC_E_SESSION_EXPIRED;
        break;
    case FSM_BEYOND: /* A client sends a batch only after the previous one was answered, so this one is from another session. */
        status = -TC_E_FENCED;
        break;
    }
    server_reply(s, q->peer, q->id, q->type, status, NULL, NULL);
    return true;
}

/* Advances the log's clock to the newest timestamp that the client has shown to an application (PROTOCOL 11.13). */
static void clock_follows(struct meta_server *s, const struct stream_req *req)
{
    uint64_t newest = 0;

    for (uint32_t i = 0; i < req->ops.n; i++)
        newest = MAX(newest, req->ops.items[i].time);
    server_time_shown(s, newest);
}

void stream_request(struct meta_server *s, const struct request *q)
{
    struct meta_session *x = lead_session(s, q->ctx->session);
    struct meta_op *op;
    int r;

    s->n.mutations++;
    r = level_ask(s, LEVEL_STREAM);
    if (r < 0) {
        server_reply(s, q->peer, q->id, q->type, r == -TC_E_VERSION ? r : -TC_E_BACKPRESSURE, NULL, NULL);
        return;
    }
    if (x)
        x->peer = q->peer;
    if (batch_known(s, q))
        return;
    op = op_once(s, q, q->ctx->session | STREAM_KEY, ((const struct stream_req *)q->msg)->n);
    if (!op)
        return;
    clock_follows(s, q->msg);
    if (!resend_begin(op))
        mutation_start(op);
}

/*
 * Returns whether every END in the batch has left a usable read lease. That is not so if the delegation had been revoked before, or while
 * somebody is changing the directory.
 */
static bool ends_left_s(struct meta_server *s, const struct stream_req *req, const struct fsm_result *res)
{
    uint32_t ends = 0, left = 0;

    for (uint32_t i = 0; i < req->ops.n; i++) {
        if (req->ops.items[i].type != STREAM_OP_END)
            continue;
        ends++;
        if (lease_changing(s->lead->leases, req->ops.items[i].ino, NULL))
            return false;
    }
    for (uint32_t i = 0; i < res->n_effects; i++)
        left += res->effects[i].kind == FSM_X_ENDED && (res->effects[i].keep & LEASE_S);
    return left == ends;
}

struct buf *stream_patched(struct meta_server *s, const struct meta_op *op, const struct meta_session *x, const struct fsm_result *res)
{
    struct stream_res m;

    if (wire_decode(slice_of(res->body->data, res->body->len), &stream_res_schema, &s->arena, &m) < 0)
        return NULL;
    m.gen_term = s->lead->term;
    m.gen_n = x->lease.gen_n;
    m.recall = ends_left_s(s, op->msg, res) ? lease_counter(s->lead->leases) : 0;
    return wire_encode(&stream_res_schema, &m);
}
