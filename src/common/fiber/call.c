/* SPDX-License-Identifier: Apache-2.0 */
/* Implements call.h. A batch has no timer of its own: its fiber sleeps until the earliest resend or deadline. */
#include "common/fiber/call.h"

#include <string.h>
#include <utlist.h>

#define NEVER UINT64_MAX

struct request {
    struct rpc_call call;
    struct request *prev, *next; /* in batch->pending or batch->ended */
    struct rpc_batch *batch;
    struct rpc_query query; /* without its body */
    struct buf *frame;
    struct rpc_answer *answer;
    uint64_t sent_at, send_at;
    unsigned tries;
};

struct rpc_batch {
    struct fiber *f;
    struct request *pending, *ended;
};

/* ---- Answers ---- */

int rpc_decode(struct rpc_answer *a, const struct wire_schema *schema, void *out)
{
    return a->status ? a->status : wire_decode(a->body, schema, &a->arena, out);
}

void rpc_answers_fini(struct rpc_answer *answers, unsigned n)
{
    for (unsigned i = 0; i < n; i++) {
        answers[i].frame = buf_unref(answers[i].frame);
        answers[i].payload = buf_unref(answers[i].payload);
        wire_arena_fini(&answers[i].arena);
    }
}

static void answer_free(void *answer)
{
    rpc_answers_fini(answer, 1);
    free(answer);
}

struct rpc_answer *rpc_answer_new(struct fiber *f)
{
    return fiber_hold(f, answer_free, tc_calloc(1, sizeof(struct rpc_answer)));
}

/* ---- One request ---- */

static void request_end(struct request *r, int status)
{
    rpc_cancel(&r->call);
    r->answer->status = status;
    DL_DELETE(r->batch->pending, r);
    DL_APPEND(r->batch->ended, r);
}

static void request_free(struct request **list, struct request *r)
{
    DL_DELETE(*list, r);
    rpc_cancel(&r->call);
    buf_unref(r->frame);
    buf_unref(r->query.payload);
    free(r);
}

static void on_reply(struct rpc_call *call, const struct rpc_reply *reply)
{
    struct request *r = container_of(call, struct request, call);
    struct rpc_answer *a = r->answer;

    if (reply->frame) {
        a->frame = buf_ref(reply->frame);
        a->payload = reply->payload ? buf_ref(reply->payload) : NULL;
        a->body = reply->body;
        a->h = reply->header;
        a->came_at = env_now(r->batch->f->env);
        a->took = a->came_at - r->sent_at;
    }
    request_end(r, reply->status);
    fiber_wake_soon(r->batch->f);
}

static struct buf *encode(const struct rpc_query *q, const struct rpc_link *link, uint64_t id)
{
    const struct wire_schema *schema = schema_of(q->type, WIRE_REQUEST);
    struct wire_header h = {.kind = WIRE_REQUEST, .type = q->type, .id = id, .cluster = q->cluster ? q->cluster : *link->cluster,
                            .payload_len = q->payload ? q->payload->len : 0};
    void *named = NULL;
    struct buf *frame;

    if (q->store && request_store(q->type, (void *)q->body)) {
        named = memcpy(tc_malloc(schema->size), q->body, schema->size);
        *request_store(q->type, named) = q->store;
    }
    frame = wire_encode_frame(&h, schema, named ? named : q->body);
    free(named);
    return frame;
}

static int transmit(struct request *r)
{
    return env_send(r->call.link->port, 0, buf_ref(r->frame), r->query.payload ? buf_ref(r->query.payload) : NULL);
}

static void attempt(struct request *r, uint64_t now)
{
    const struct rpc_query *q = &r->query;
    int status = transmit(r);

    r->sent_at = now;
    r->answer->sent = r->answer->sent || status == 0;
    if (status < 0 && q->retry_ns)
        r->send_at = now + q->retry_ns;
    else if (q->resend_ns)
        r->send_at = now + (q->resend_ns << MIN(r->tries++, q->backoff));
    else if (status == 0)
        r->send_at = NEVER;
    else
        request_end(r, status);
}

static void request_expire(struct request *r)
{
    if (r->query.watched)
        rpc_mark_silent(r->call.link);
    request_end(r, (r->query.probe ? transmit(r) == 0 : r->answer->sent) ? -TC_E_DEADLINE : -TC_E_UNREACHABLE);
}

/* Does what is due, and returns the time of the request's next resend or deadline. */
static uint64_t request_tend(struct request *r, uint64_t now)
{
    if (fiber_cancelled(r->batch->f))
        request_end(r, -TC_E_CANCELLED);
    else if (now >= r->query.deadline)
        request_expire(r);
    else if (now >= r->send_at)
        attempt(r, now);
    return MIN(r->send_at, r->query.deadline);
}

/* ---- Batches ---- */

static void batch_free(void *batch)
{
    struct rpc_batch *b = batch;

    while (b->pending)
        request_free(&b->pending, b->pending);
    while (b->ended)
        request_free(&b->ended, b->ended);
    free(b);
}

struct rpc_batch *rpc_batch_new(struct fiber *f)
{
    struct rpc_batch *b = tc_calloc(1, sizeof *b);

    b->f = f;
    return fiber_hold(f, batch_free, b);
}

void rpc_batch_send(struct rpc_batch *b, struct rpc_link *link, const struct rpc_query *q, struct rpc_answer *answer)
{
    struct request *r = tc_malloc(sizeof *r);

    *answer = (struct rpc_answer){.status = -TC_E_DEADLINE};
    *r = (struct request){.call = {.done = on_reply, .outlasts_reset = q->retry_ns || q->resend_ns}, .batch = b, .query = *q,
                          .answer = answer};
    r->query.body = NULL;
    r->query.payload = q->payload ? buf_ref(q->payload) : NULL;
    r->query.deadline = q->deadline ? q->deadline : NEVER;
    DL_APPEND(b->pending, r);
    if (!link || fiber_cancelled(b->f)) {
        request_end(r, fiber_cancelled(b->f) ? -TC_E_CANCELLED : -TC_E_UNREACHABLE);
        return;
    }
    rpc_expect(link, &r->call);
    r->frame = encode(q, link, r->call.id);
    attempt(r, env_now(b->f->env));
}

void rpc_batch_hurry(struct rpc_batch *b, uint64_t ns)
{
    for (struct request *r = b->pending; r; r = r->next)
        r->query.deadline = MIN(r->query.deadline, env_now(b->f->env) + ns);
}

struct rpc_answer *rpc_batch_next(struct rpc_batch *b, uint64_t until)
{
    struct rpc_answer *answer;

    until = until ? until : NEVER;
    while (!b->ended) {
        uint64_t now = env_now(b->f->env), wake_at = until;

        for (struct request *r = b->pending, *next; r; r = next) {
            next = r->next;
            wake_at = MIN(wake_at, request_tend(r, now));
        }
        if (b->ended)
            break;
        if (!b->pending || now >= until)
            return NULL;
        if (wake_at == NEVER)
            fiber_wait(b->f);
        else
            (void)fiber_wait_until(b->f, wake_at);
    }
    answer = b->ended->answer;
    request_free(&b->ended, b->ended);
    return answer;
}

int rpc(struct fiber *f, struct rpc_link *link, const struct rpc_query *q, void *ret_res)
{
    size_t before = fiber_mark(f);
    struct rpc_answer *a = rpc_answer_new(f);
    size_t with_answer = fiber_mark(f);
    struct rpc_batch *b = rpc_batch_new(f);
    int r;

    rpc_batch_send(b, link, q, a);
    (void)rpc_batch_next(b, 0);
    r = fiber_cancelled(f) ? -TC_E_CANCELLED : ret_res ? rpc_decode(a, schema_of(q->type, WIRE_REPLY), ret_res) : a->status;
    fiber_release(f, r == 0 && ret_res ? with_answer : before);
    return r;
}
