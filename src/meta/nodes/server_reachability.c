/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks that each storage node can be reached at the address that it advertises.
 *
 * Heartbeats arrive over a connection that the node has opened itself, so they do not reveal a firewall, or a host name that resolves to a
 * loopback address on the node. The leader therefore sends MAP_GET, which every node answers, after each start or change of address until
 * it gets a reply, and every few seconds after that. A node that has never replied gets no new placement groups. It keeps those that it
 * has, because only the path from the leader may be blocked. The status warns about every node that does not reply.
 *
 * connect_back() offers the same check to a host that is about to join the cluster, by connecting to an address that it names.
 */
#include <stdio.h>

#include "common/config/config.h"
#include "meta/jobs/job.h"

#define PADDING_BYTES 9216u /* more than a jumbo frame, so that a link that loses large packets fails the probe */
#define ASK_NS (300 * NS_PER_MS)
#define AGAIN_NS (5 * NS_PER_S)  /* between probes of a node that has replied */
#define SILENT_NS (3 * NS_PER_S) /* The status warns about a node that sends heartbeats but does not reply for this long. */

static void padding_free(void *padding)
{
    buf_unref(padding);
}

/* Any reply will do, because the link drops those of other daemons. */
static void probe(struct fiber *f, struct meta_server *s, void *arg)
{
    struct meta_store *h = arg;
    struct rpc_answer *answer = rpc_answer_new(f);
    struct rpc_batch *batch = rpc_batch_new(f);
    struct rpc_query q = {.type = MSG_MAP_GET, .body = &(struct map_get_req){.have = fsm_map_epoch(s->fsm)}, .store = h->id,
                          .resend_ns = ASK_NS, .deadline = env_now(s->env) + AGAIN_NS};

    q.payload = fiber_hold(f, padding_free, buf_new(PADDING_BYTES));
    q.payload->len = PADDING_BYTES;
    memset(q.payload->data, 0, PADDING_BYTES);
    h->reach.asked = env_now(s->env);
    rpc_batch_send(batch, store_link(s, h->id), &q, answer);
    if (!rpc_batch_next(batch, 0)->frame || fiber_cancelled(f))
        return;
    if (!h->reach.answered)
        placement_soon(s);
    h->reach.answered = env_now(s->env) + 1;
}

void reachability_probe(struct meta_server *s, struct meta_store *h, const struct fsm_store *st)
{
    uint64_t now = env_now(s->env);

    if (h->reach.start != st->start || !h->link || strcmp(h->link->endpoint, st->endpoint) != 0) {
        job_cancel(&h->reach.job);
        h->reach.start = st->start;
        h->reach.answered = h->reach.asked = 0;
        h->reach.since = now;
    }
    if (!h->reach.job && (h->reach.answered <= h->reach.asked || now - h->reach.asked >= AGAIN_NS))
        (void)job_start(s, &h->reach.job, probe, h); /* The next heartbeat makes up for a failure. */
}

bool store_reached(const struct meta_store *h)
{
    return h->reach.answered != 0;
}

/* Returns whether the node sends heartbeats but does not reply to probes. */
static bool is_unreachable(struct meta_server *s, const struct meta_store *h)
{
    uint64_t heard = MAX(h->reach.answered, h->reach.since), now = env_now(s->env);

    return store_up(s, h->id) && h->reach.asked && now - MIN(heard, now) >= SILENT_NS + (h->reach.answered ? 2 * AGAIN_NS : 0);
}

void reachability_problems(struct meta_server *s, struct meta_status *d)
{
    uint32_t n;
    const struct fsm_store *st = fsm_stores(s->fsm, &n);

    for (uint32_t i = 0; i < n; i++) {
        const struct meta_store *h = store_find_health(s, st[i].store);
        struct status_problem *p;

        if (!h || st[i].state == STORE_REPLACED || !is_unreachable(s, h))
            continue;
        p = problem_add(d, PROBLEM_NODE_UNREACHABLE, st[i].node, "storage node %u sends heartbeats, but the leader (metadata server %u) "
                        "cannot reach it at %s", st[i].node, s->cfg.id, st[i].endpoint);
        p->cure = status_format(&d->pool, "%s. If the network uses jumbo frames, also check the MTU of every link to it", p->cure);
        STATUS_SET(p, node, st[i].node);
        STATUS_SET(p, endpoint, st[i].endpoint);
        STATUS_SET(p, reached, h->reach.answered != 0);
    }
}

/* ---- connecting back to a host that is about to join ---- */

#define BACK_NS NS_PER_S

static void back_end(struct env_timer *t)
{
    struct back *b = container_of(t, struct back, timer);

    env_port_close(b->port);
    b->port = NULL;
}

/* Any reply means that the host knows that it was reached. */
static void back_on_msg(void *arg, uint64_t peer, struct buf *head, struct buf *payload)
{
    struct back *b = arg;

    (void)peer;
    (void)head;
    (void)payload;
    env_timer_set(b->s->env, &b->timer, env_now(b->s->env)); /* A port cannot be closed from its own callback. */
}

void connect_back_end(struct meta_server *s)
{
    for (size_t i = 0; i < ARRAY_SIZE(s->back); i++) {
        env_timer_cancel(s->env, &s->back[i].timer);
        back_end(&s->back[i].timer);
    }
}

void connect_back(struct meta_server *s, struct wire_str endpoint)
{
    struct wire_header hdr = {.kind = WIRE_REQUEST, .type = MSG_WHO_LEADS};
    struct back *b = NULL;
    char text[201];

    for (size_t i = 0; i < ARRAY_SIZE(s->back) && !b; i++)
        b = s->back[i].port ? NULL : &s->back[i];
    if (!endpoint.n || endpoint.n >= sizeof(text) || memchr(endpoint.p, 0, endpoint.n) || !b)
        return;
    snprintf(text, sizeof(text), "%.*s", (int)endpoint.n, endpoint.p);
    if (!config_endpoint_ok(text) || env_connect(s->env, text, back_on_msg, b, &b->port) < 0) {
        b->port = NULL;
        return;
    }
    hdr.id = ++s->serial;
    (void)env_send(b->port, 0, wire_encode_frame(&hdr, &empty_msg_schema, &(struct empty_msg){0}), NULL);
    b->s = s;
    b->timer.fn = back_end;
    env_timer_set(s->env, &b->timer, env_now(s->env) + BACK_NS);
}
