/* SPDX-License-Identifier: Apache-2.0 */
#include "common/fiber/link.h"

#include "common/base/log.h"

#define SWEEP_NS (20 * NS_PER_MS)

static void end_call(struct rpc_call *c, const struct rpc_reply *reply)
{
    HASH_DEL(c->link->calls, c);
    env_defer_cancel(c->link->env, &c->task);
    c->link = NULL;
    c->done(c, reply);
}

static void end_failed(struct rpc_call *c, int status)
{
    struct rpc_reply reply = {.status = status};

    end_call(c, &reply);
}

static void early_task(struct env_task *t)
{
    struct rpc_call *c = container_of(t, struct rpc_call, task);

    end_failed(c, c->early);
}

/* Calls in a hash are few and of similar deadlines: a sweep is enough. One ends at a time, for it may end others. */
static void sweep(struct env_timer *t)
{
    struct rpc_link *l = container_of(t, struct rpc_link, timer);
    uint64_t now = env_now(l->env);
    struct rpc_call *c, *tmp;

    if (l->calls)
        env_timer_set(l->env, &l->timer, now + SWEEP_NS);
    HASH_ITER(hh, l->calls, c, tmp) {
        if (now >= c->deadline && !c->task.queued) {
            c->early = -TC_E_DEADLINE;
            rpc_mark_silent(l);
            env_defer(l->env, &c->task);
        }
    }
}

static void on_msg(void *arg, uint64_t peer TC_UNUSED, struct buf *head, struct buf *payload)
{
    struct rpc_link *l = arg;
    struct rpc_reply reply;
    struct rpc_call *c;
    bool misdirected;

    if (rpc_parse_reply(head, payload, &reply) < 0) {
        LOG_WARN("net", "dropped a malformed message from a server", "from=%s", l->endpoint);
        return;
    }
    l->foreign = rpc_is_foreign(&reply.header, *l->cluster);
    misdirected = rpc_is_misdirected(&reply.header, *l->cluster);
    if (misdirected || reply.status == -TC_E_NO_GENESIS)
        env_doubt(l->port);
    if (reply.header.kind == WIRE_NOTICE && l->notice && !l->foreign)
        l->notice(l->arg, &reply.header, reply.body);
    if (reply.header.kind != WIRE_REPLY || (misdirected && l->patient))
        return;
    l->silent_at = misdirected ? env_now(l->env) : 0;
    if (l->foreign) /* Neither its results nor its redirections apply to this cluster. */
        reply.status = reply.status == 0 || reply.status == -TC_E_WRONG_CLUSTER ? -TC_E_WRONG_CLUSTER : -TC_E_UNREACHABLE;
    HASH_FIND(hh, l->calls, &reply.header.id, sizeof(uint64_t), c);
    if (!c)
        return; /* late */
    reply.frame = head;
    if (reply.status == 0 && reply.header.payload_len != (payload ? payload->len : 0))
        reply.status = -TC_E_BAD_MESSAGE;
    end_call(c, &reply);
}

static void on_reset(void *arg)
{
    struct rpc_link *l = arg;

    for (struct rpc_call *c = l->calls; c; c = c->hh.next) {
        if (c->outlasts_reset || l->patient)
            continue;
        c->early = -TC_E_UNREACHABLE;
        env_defer(l->env, &c->task);
    }
}

int rpc_link_move(struct rpc_link *l, const char *endpoint)
{
    struct net_port *port;
    int r = env_connect(l->env, endpoint, on_msg, l, &port);

    if (r < 0)
        return r;
    env_port_close(l->port);
    free(l->endpoint);
    l->endpoint = tc_strdup(endpoint);
    l->port = port;
    port->on_reset = on_reset;
    return 0;
}

int rpc_link_open(struct env *env, const char *endpoint, const uint64_t *cluster, struct rpc_link **ret_link)
{
    static const uint64_t no_cluster;
    struct rpc_link *l = tc_calloc(1, sizeof(*l));
    int r;

    l->env = env;
    l->cluster = cluster ? cluster : &no_cluster;
    l->next_id = env_random(env) >> 16; /* not those of an earlier life */
    l->timer.fn = sweep;
    r = rpc_link_move(l, endpoint);
    if (r < 0)
        free(l);
    else
        *ret_link = l;
    return r;
}

void rpc_link_close(struct rpc_link *l)
{
    if (!l)
        return;
    while (l->calls)
        end_failed(l->calls, -TC_E_SHUTDOWN);
    env_timer_cancel(l->env, &l->timer);
    env_port_close(l->port);
    free(l->endpoint);
    free(l);
}

void rpc_expect(struct rpc_link *l, struct rpc_call *c)
{
    ASSERT(!c->link);
    c->id = ++l->next_id;
    c->link = l;
    c->deadline = UINT64_MAX;
    c->task = (struct env_task){.fn = early_task};
    HASH_ADD(hh, l->calls, id, sizeof(c->id), c);
}

void rpc_call(struct rpc_link *l, struct rpc_call *c, uint16_t type, const struct wire_schema *schema, const void *body,
              struct buf *payload, uint64_t timeout_ns)
{
    int r;

    rpc_expect(l, c);
    c->deadline = env_now(l->env) + timeout_ns;
    if (!env_timer_armed(&l->timer))
        env_timer_set(l->env, &l->timer, env_now(l->env) + SWEEP_NS);
    r = rpc_send_request(l->port, *l->cluster, c->id, type, schema, body, payload);
    if (r < 0) {
        c->early = r;
        env_defer(l->env, &c->task);
    }
}

void rpc_mark_silent(struct rpc_link *l)
{
    l->silent_at = env_now(l->env);
}

bool rpc_silent_within(const struct rpc_link *l, uint64_t ns)
{
    return l->silent_at && env_now(l->env) - l->silent_at < ns;
}

void rpc_cancel(struct rpc_call *c)
{
    if (!c->link)
        return;
    HASH_DEL(c->link->calls, c);
    env_defer_cancel(c->link->env, &c->task);
    c->link = NULL;
}
