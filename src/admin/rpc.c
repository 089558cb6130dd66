/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/rpc.h"

#include <utlist.h>

#include "common/auth/own_key.h"
#include "common/env/os_env.h"
#include "common/wire/rpc.h"

#define RETRY_MS 10

struct rpc_connection {
    struct rpc_connection *next;
    struct net_port *port;
    struct rpc_peer *user; /* NULL while it is idle */
    char *endpoint;
};

struct rpc_peer {
    struct rpc *rpc;
    struct rpc_connection *connection;
    struct rpc_answer *answer;
    struct buf *frame; /* of the request */
    uint64_t id;
    uint64_t sent_at;
    bool done;
};

struct rpc {
    struct env *env;
    bool (*enough)(struct rpc_answer *a);
    struct rpc_peer *peers;
    unsigned n, n_done;
    bool once;
    struct rpc_pool *pool;
    struct env_timer retry, deadline;
    struct env_task end; /* all have answered: not from inside a port's callback, as ports are closed */
    void (*done)(void *arg);
    void *arg;
};

static void peer_done(struct rpc_peer *p, int status)
{
    if (p->done)
        return;
    p->done = true;
    p->answer->status = status;
    if (status == -TC_E_PERM) /* servers do not look at users: it is about keys */
        own_key_refused(NULL);
    if (++p->rpc->n_done == p->rpc->n)
        env_defer(p->rpc->env, &p->rpc->end);
}

static void on_reply(void *arg, uint64_t peer TC_UNUSED, struct buf *head, struct buf *payload)
{
    struct rpc_peer *p = ((struct rpc_connection *)arg)->user;
    struct rpc_reply reply;
    int r = rpc_parse_reply(head, payload, &reply);

    if (!p || p->done || (r == 0 && (reply.header.kind != WIRE_REPLY || reply.header.id != p->id)))
        return;
    if (r < 0) {
        peer_done(p, r);
        return;
    }
    p->answer->frame = buf_ref(head);
    p->answer->payload = payload ? buf_ref(payload) : NULL;
    p->answer->body = reply.body;
    p->answer->h = reply.header;
    p->answer->came_at = env_now(p->rpc->env);
    p->answer->took = p->answer->came_at - p->sent_at;
    peer_done(p, reply.status);
    if (p->answer->status == 0 && p->rpc->enough && p->rpc->enough(p->answer)) {
        for (unsigned i = 0; i < p->rpc->n; i++)
            peer_done(&p->rpc->peers[i], -TC_E_DEADLINE);
    }
}

static void send_all(struct env_timer *t)
{
    struct rpc *rpc = container_of(t, struct rpc, retry);

    for (unsigned i = 0; i < rpc->n; i++) {
        struct rpc_peer *p = &rpc->peers[i];

        if (p->answer->sent || p->done)
            continue;
        p->sent_at = env_now(rpc->env);
        p->answer->sent = env_send(p->connection->port, 0, buf_ref(p->frame), NULL) == 0;
    }
    env_timer_set(rpc->env, t, env_now(rpc->env) + RETRY_MS * NS_PER_MS);
}

/* UNREACHABLE if it cannot be sent now, DEADLINE if it could. */
static void on_deadline(struct env_timer *t)
{
    struct rpc *rpc = container_of(t, struct rpc, deadline);

    for (struct rpc_peer *p = rpc->peers; p < rpc->peers + rpc->n; p++) {
        bool reached = rpc->once || p->done ? p->answer->sent : env_send(p->connection->port, 0, buf_ref(p->frame), NULL) >= 0;

        peer_done(p, reached ? -TC_E_DEADLINE : -TC_E_UNREACHABLE);
    }
}

/* The request as the @i-th server gets it: a store is named. */
static struct buf *frame_for(const struct rpc_request *req, unsigned i, uint64_t id)
{
    struct wire_header h = {.kind = WIRE_REQUEST, .type = req->type, .cluster = req->cluster, .id = id};
    const struct wire_schema *schema = schema_of(req->type, WIRE_REQUEST);
    void *body = NULL;
    struct buf *b;

    if (req->stores && request_store(req->type, (void *)req->body)) {
        body = tc_malloc(schema->size);
        memcpy(body, req->body, schema->size);
        *request_store(req->type, body) = req->stores[i];
    }
    b = wire_encode_frame(&h, schema, body ? body : req->body);
    free(body);
    return b;
}

static void connection_free(struct rpc_connection *c)
{
    env_port_close(c->port);
    free(c->endpoint);
    free(c);
}

static int connection_take(struct rpc_peer *p, const char *endpoint)
{
    struct rpc_pool *pool = p->rpc->pool;
    struct rpc_connection *c = pool ? pool->idle : NULL;
    int r = 0;

    while (c && strcmp(c->endpoint, endpoint) != 0)
        c = c->next;
    if (c) {
        LL_DELETE(pool->idle, c);
    } else {
        c = tc_calloc(1, sizeof(*c));
        c->endpoint = tc_strdup(endpoint);
        r = env_connect(p->rpc->env, endpoint, on_reply, c, &c->port);
        if (r == 0)
            os_port_hold_nothing(c->port); /* held too long, and dropped, a request would count as sent */
    }
    c->user = p;
    p->connection = c;
    return r;
}

/* Only a connection that has just worked is kept. */
static void connection_release(struct rpc_peer *p)
{
    struct rpc_connection *c = p->connection;

    c->user = NULL;
    if (p->rpc->pool && p->answer->status == 0)
        LL_PREPEND(p->rpc->pool->idle, c);
    else
        connection_free(c);
}

void rpc_pool_fini(struct rpc_pool *pool)
{
    while (pool->idle) {
        struct rpc_connection *c = pool->idle;

        pool->idle = c->next;
        connection_free(c);
    }
}

static void on_end(struct env_task *t)
{
    struct rpc *rpc = container_of(t, struct rpc, end);

    env_timer_cancel(rpc->env, &rpc->retry);
    env_timer_cancel(rpc->env, &rpc->deadline);
    for (unsigned i = 0; i < rpc->n; i++) {
        if (rpc->peers[i].connection)
            connection_release(&rpc->peers[i]);
        buf_unref(rpc->peers[i].frame);
    }
    free(rpc->peers);
    RPC_FINISH(rpc);
}

void rpc_start(struct env *env, const char *const *endpoints, unsigned n, const struct rpc_request *req,
               struct rpc_answer *answers, void (*done)(void *arg), void *arg)
{
    struct rpc *rpc = tc_calloc(1, sizeof *rpc);
    uint64_t id = env_random(env) | 1; /* the same for all: one request a connection */

    *rpc = (struct rpc){.env = env, .enough = req->enough, .n = n, .retry.fn = send_all, .deadline.fn = on_deadline, .end.fn = on_end,
                        .once = req->once, .pool = req->pool, .done = done, .arg = arg};
    rpc->peers = tc_calloc(n + 1, sizeof *rpc->peers);
    env_timer_set(env, &rpc->deadline, env_now(env) + req->timeout_ms * NS_PER_MS);
    for (unsigned i = 0; i < n; i++) {
        int r;

        answers[i] = (struct rpc_answer){0};
        rpc->peers[i] = (struct rpc_peer){.rpc = rpc, .answer = &answers[i], .id = id, .frame = frame_for(req, i, id)};
        r = endpoints[i] ? connection_take(&rpc->peers[i], endpoints[i]) : -TC_E_UNREACHABLE;
        if (r < 0)
            peer_done(&rpc->peers[i], r);
    }
    if (n == 0)
        env_defer(env, &rpc->end);
    send_all(&rpc->retry);
}

void rpc_finish(void *op, void (*done)(void *arg), void *arg)
{
    free(op);
    done(arg);
}

int rpc_apply_map(const struct rpc_answer *a, struct map *map)
{
    struct wire_arena arena = {0};
    struct cluster_map msg;
    int r = a->status ? a->status : wire_decode(a->body, &cluster_map_schema, &arena, &msg);

    if (r == 0)
        r = map_apply(map, &msg);
    wire_arena_fini(&arena);
    return r;
}

void rpc_wake(void *f)
{
    fiber_complete(f, 0, (struct fiber_reply){0});
}

void rpc_ask(struct fiber *f, const char *const *endpoints, unsigned n, const struct rpc_request *req, struct rpc_answer *answers)
{
    RPC_AWAIT(f, rpc_start, f->env, endpoints, n, req, answers);
}

int rpc_ask_one(struct fiber *f, const char *endpoint, const struct rpc_request *req, void *ret_res)
{
    struct rpc_answer *a = rpc_answer_new(f);

    rpc_ask(f, &endpoint, 1, req, a);
    return ret_res ? rpc_decode(a, schema_of(req->type, WIRE_REPLY), ret_res) : a->status;
}

bool rpc_any_answer(struct rpc_answer *a TC_UNUSED)
{
    return true;
}

struct fiber *tool_loop_open(void)
{
    struct fibers *set = tc_calloc(1, sizeof *set);

    if (os_env_new(&(struct os_env_options){.threads = 1}, &set->env) == 0)
        return fiber_adopt(set, os_env_run, os_env_stop);
    free(set);
    return NULL;
}

void tool_loop_close(struct fiber *f)
{
    struct fibers *set = f ? f->set : NULL;

    if (!set)
        return;
    fiber_disown(f);
    fibers_fini(set);
    os_env_free(set->env);
    free(set);
}
