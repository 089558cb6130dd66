/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Both ends of SPAN_ENCODE (PROTOCOL 23.13). The encoder queues requests instead of refusing them, and a sender waits for as long as the
 * encoder is alive, so the disks set the speed of a migration.
 *
 *   queued ── a place is free, and the span has no round ──► in a round, with all equal requests ──► answered
 */
#include "common/base/work.h"
#include "storage/background/peer_health.h"
#include "storage/repair/look.h"
#include "storage/stripes/encode/finder.h"
#include "storage/stripes/stripe_format.h"

#define QUEUED_MAX (REQUESTS_MAX / 4) /* The rest is left to clients. */
#define PROBE_NS (2 * NS_PER_S)
#define QUEUE_FULL_MS 500

struct round_request {
    struct round_request *prev, *next;
    struct finder *d;
    struct span_encode_req req;
    struct request *remote; /* Exactly one of these two is set, until the request is answered. */
    struct fiber *local;
    const struct round_request *round; /* the first request of its round, or NULL while it is queued */
    int status;
    struct span_encode_res res;
};

/* ---- The encoder ---- */

static void start_rounds(struct finder *d);

static bool same_span(const struct round_request *a, const struct round_request *b)
{
    return a->req.ino == b->req.ino && a->req.span == b->req.span;
}

static void round_request_free(void *request)
{
    struct round_request *r = request;

    DL_DELETE(r->d->requests, r);
    r->d->n_requests--;
    free(r);
}

static void end_round(struct finder *d, struct round_request **place, int status, struct span_encode_res res)
{
    const struct round_request *round = TAKE(*place);

    work_count(WORK_ITEMS, d->n_requests);
    for (struct round_request *r = d->requests->prev, *earlier; r; r = earlier) { /* The round's first request is freed last. */
        earlier = r == round ? NULL : r->prev;
        if (r->round == round && r->remote) {
            request_reply(r->remote, status, status ? NULL : &span_encode_res_schema, status ? NULL : &res, NULL);
            round_request_free(r);
        } else if (r->round == round && r->local) {
            r->status = status;
            r->res = res;
            r->round = r;
            fiber_wake_soon(TAKE(r->local));
        }
    }
}

static int run_round(struct fiber *f, void *arg)
{
    struct round_request **place = arg, *first = *place;
    struct finder *d = first->d;
    struct span_encode_res res = {0};
    int status;

    (void)fiber_sleep_ms(f, 0); /* Rounds that end without waiting would otherwise nest. */
    work_count(WORK_ITEMS, d->n_requests);
    for (struct round_request *r = first; r; r = r->next) {
        if (!r->round && same_span(r, first) && r->req.class_id == first->req.class_id) {
            r->round = first;
            first->req.urgent = first->req.urgent || r->req.urgent;
        }
    }
    status = encode_span(f, d->s, &first->req, &res);
    end_round(d, place, status == -TC_E_BUSY ? -TC_E_AGAIN : status, res); /* BUSY would mean that the queue is full. */
    start_rounds(d);
    return 0;
}

static void start_rounds(struct finder *d)
{
    for (struct round_request *r = d->requests, *next; r; r = next) {
        struct round_request **place = NULL;
        bool waits = r->round;

        next = r->next;
        work_count(WORK_ITEMS, 1);
        for (uint32_t i = 0; i < ROUNDS_MAX; i++) {
            if (d->running[i])
                waits = waits || same_span(r, d->running[i]);
            else
                place = &d->running[i];
        }
        if (!place)
            return;
        if (waits)
            continue;
        r->round = *place = r;
        if (fiber_start(&d->s->fibers, run_round, (void *)place) < 0)
            end_round(d, place, -TC_E_NOMEM, (struct span_encode_res){0});
    }
}

static struct round_request *enqueue(struct finder *d, const struct span_encode_req *req, struct request *remote, struct fiber *local)
{
    struct round_request *r = tc_malloc(sizeof(*r));

    *r = (struct round_request){.d = d, .req = *req, .remote = remote, .local = local};
    DL_APPEND(d->requests, r);
    d->n_requests++;
    return r;
}

static bool is_repeated(const struct finder *d, const struct request *q)
{
    work_count(WORK_ITEMS, d->n_requests);
    for (const struct round_request *r = d->requests; r; r = r->next) {
        if (r->remote && r->remote->peer == q->peer && r->remote->id == q->id)
            return true;
    }
    return false;
}

void handle_span_encode(struct request *q)
{
    const struct span_encode_req *req = &q->u.span_encode;
    struct finder *d = q->s->stripes->finder;
    struct chunk_store_stats st;

    chunk_store_stats(q->s->cs, &st);
    if (st.disk_error) { /* On a hung disk a round never ends, and its sender has no deadline. */
        request_reply(q, -TC_E_IO, NULL, NULL, NULL);
    } else if (!req->ino || req->span > UINT32_MAX / SPAN_CHUNKS) {
        request_reply(q, -TC_E_INVAL, NULL, NULL, NULL);
    } else if (is_repeated(d, q)) {
        request_free(q);
    } else if (d->n_requests >= QUEUED_MAX) {
        request_reply(q, -TC_E_BUSY, NULL, NULL, NULL);
    } else {
        (void)enqueue(d, req, q, NULL);
        start_rounds(d);
    }
}

void rounds_close(struct finder *d)
{
    for (struct round_request *r = TAKE(d->requests), *next; r; r = next) {
        next = r->next;
        free(r);
    }
}

/* ---- The sender ---- */

static int ask_self(struct fiber *f, struct finder *d, const struct span_encode_req *req, uint64_t *out_idle_in_s)
{
    const struct round_request *r = fiber_hold(f, round_request_free, enqueue(d, req, NULL, f));

    start_rounds(d);
    while (r->local)
        fiber_wait(f);
    *out_idle_in_s = r->res.idle_in_s;
    return r->status;
}

/* A request for inode 0 is refused without being queued. */
static bool is_alive(struct fiber *f, struct storage_server *s, uint64_t store)
{
    const struct span_encode_req req = {.store = store};
    const struct rpc_query q = {.type = MSG_SPAN_ENCODE, .body = &req, .deadline = env_now(s->env) + PROBE_NS, .resend_ns = PROBE_NS / 4};
    const bool alive = rpc(f, server_peer(s, store), &q, NULL) == -TC_E_INVAL;

    if (!alive)
        peer_mark_silent(s, store);
    return alive;
}

/* Returns 1 if the node does not answer, or reports a disk error. */
static int ask_peer(struct fiber *f, struct storage_server *s, const struct span_encode_req *req, uint64_t *out_idle_in_s)
{
    const struct rpc_query q = {.type = MSG_SPAN_ENCODE, .body = req, .retry_ns = PROBE_NS / 20, .resend_ns = PROBE_NS};
    struct rpc_link *link = server_peer(s, req->store);
    struct rpc_answer *answer = rpc_answer_new(f);
    struct rpc_batch *batch = rpc_batch_new(f);
    struct span_encode_res res = {0};
    int r;

    if (!link || peer_would_stall(s, req->store))
        return 1;
    rpc_batch_send(batch, link, &q, answer);
    while (!rpc_batch_next(batch, env_now(s->env) + PROBE_NS)) {
        if (!is_alive(f, s, req->store))
            return 1;
    }
    r = rpc_decode(answer, &span_encode_res_schema, &res);
    *out_idle_in_s = res.idle_in_s;
    return !answer->came_at || r == -TC_E_WRONG_STORE || r == -TC_E_IO ? 1 : r;
}

int encoder_ask(struct fiber *f, struct storage_server *s, struct span_encode_req req, uint64_t *out_idle_in_s)
{
    const struct classes *c = s->map->classes;
    const struct layout *l = req.class_id == CLASS_DEFAULT && layout_count(c) ? c->layouts : layout_of_class(c, req.class_id);
    const size_t mark = fiber_mark(f);
    struct map_pg group;

    if (!l)
        return -TC_E_STALE_MAP;
    group = l->groups[group_number(span_group(l, req.ino, req.span))];
    req.barrier = s->map->epoch;
    for (uint32_t i = 0; i < group.n;) {
        int r;

        req.store = group.voters[span_position(req.ino, req.span, group.n, i)];
        r = req.store == s->id.store ? ask_self(f, s->stripes->finder, &req, out_idle_in_s) : ask_peer(f, s, &req, out_idle_in_s);
        fiber_release(f, mark);
        if (r > 0)
            i++;
        else if (r != -TC_E_BUSY || fiber_sleep_ms(f, QUEUE_FULL_MS) < 0)
            return r;
    }
    return -TC_E_UNREACHABLE;
}
