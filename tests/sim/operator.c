/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What `tercet node` and `tercet meta` do: a word about a store or a member to every member; the one that leads takes it. On a machine of its own
 * that nothing happens to. Answers are not awaited: who wants to be sure says it again.
 */
#include <stdio.h>

#include "common/wire/messages/clients.h"
#include "common/wire/messages/clock.h"
#include "common/wire/messages/disk_kind.h"
#include "common/wire/messages/recovery.h"
#include "common/wire/messages/replication.h"
#include "sim/classes.h"
#include "sim/keyring.h"

struct operator {
    struct sim_node *node;
    struct env *env;
    struct net_port *ports[MEMBERS_MAX];
    uint64_t id;
    uint64_t class_first_id; /* of the requests of the latest class command */
    int class_status;
    struct eviction {
        uint64_t first_id; /* Replies to earlier requests belong to another eviction. */
        bool recorded;
        int refusal;
        struct evict_progress progress;
    } eviction;
};

static void on_msg(void *arg, uint64_t peer, struct buf *head, struct buf *payload)
{
    struct operator *o = arg;
    struct eviction *e = &o->eviction;
    struct wire_arena arena = {0};
    struct wire_header h;
    struct slice body;
    int status;

    (void)peer;
    (void)payload;
    if (wire_check_frame(slice_of(head->data, head->len), &h, &body) < 0 || h.id < e->first_id)
        return;
    status = tc_error_from_wire(h.status);
    if (h.type == MSG_CLASS && h.id >= o->class_first_id && o->class_status == -TC_E_AGAIN && status != -TC_E_NOT_LEADER)
        o->class_status = status;
    if (h.type == MSG_CLIENT_EVICT && status == 0)
        e->recorded = true;
    else if (h.type == MSG_CLIENT_EVICT && (status == -TC_E_NOENT || status == -TC_E_BUSY))
        e->refusal = status;
    else if (h.type == MSG_EVICT_PROGRESS && status == 0 && e->progress.stage != EVICT_DONE)
        ASSERT(wire_decode(body, &evict_progress_schema, &arena, &e->progress) == 0);
    wire_arena_fini(&arena);
}

static struct operator *operator_new(struct cluster *c)
{
    struct operator *o = tc_calloc(1, sizeof *o);

    o->node = sim_node_new(c->s, "operator");
    keyring_server(c, o->node);
    o->env = sim_node_boot(o->node);
    for (unsigned i = 0; i < c->n_members; i++)
        ASSERT(env_connect(o->env, c->members[i].endpoint, on_msg, o, &o->ports[i]) == 0);
    return o;
}

void operator_follow(struct member *m)
{
    struct operator *o = m->c->operator;
    struct net_port **port = o ? &o->ports[m - m->c->members] : NULL;

    if (!port)
        return;
    env_port_close(*port);
    ASSERT(env_connect(o->env, m->endpoint, on_msg, o, port) == 0);
}

static void say(struct cluster *c, uint16_t type, const void *body)
{
    if (!c->operator)
        c->operator = operator_new(c);
    for (unsigned i = 0; i < c->n_members; i++) {
        struct wire_header h = {.kind = WIRE_REQUEST, .type = type, .id = ++c->operator->id};

        (void)env_send(c->operator->ports[i], 0, wire_encode_frame(&h, schema_of(type, WIRE_REQUEST), body), NULL);
    }
}

void cluster_say(struct cluster *c, uint32_t store, uint32_t admin)
{
    say(c, MSG_NODE_ADMIN, &(struct node_admin_req){.node = store, .admin = admin});
}

void cluster_say_member(struct cluster *c, uint32_t member, uint32_t op, const char *endpoint)
{
    struct meta_change_req req = {.op = op, .member = member};

    if (endpoint)
        req.endpoint = wire_str_of(endpoint);
    say(c, MSG_META_CHANGE, &req);
}

void cluster_say_key(struct cluster *c, const struct key_admin_req *req)
{
    say(c, MSG_KEY_ADMIN, req);
}

void cluster_say_clock(struct cluster *c, uint32_t op, uint64_t server_time)
{
    say(c, MSG_CLOCK_CHANGE, &(struct clock_req){.op = op, .server_time = server_time});
}

void cluster_say_abandon(struct cluster *c, struct wire_u64s stores)
{
    say(c, MSG_ABANDON_NODES, &(struct abandon_nodes){stores});
}

void cluster_say_replication(struct cluster *c, struct replication to)
{
    say(c, MSG_REPLICATION, &(struct replication_req){.to = to, .has_to = true});
}

void cluster_say_class(struct cluster *c, const struct class_req *req)
{
    say(c, MSG_CLASS, req);
}

int cluster_class(struct cluster *c, const struct class_req *req)
{
    if (!c->operator)
        c->operator = operator_new(c);
    c->operator->class_first_id = c->operator->id + 1;
    c->operator->class_status = -TC_E_AGAIN;
    for (unsigned i = 0; i < 100 && (c->operator->class_status == -TC_E_AGAIN || c->operator->class_status == -TC_E_BUSY); i++) {
        c->operator->class_status = -TC_E_AGAIN;
        cluster_say_class(c, req);
        cluster_run_until(c, sim_now(c->s) + 200 * NS_PER_MS);
    }
    return c->operator->class_status;
}

static void say_to_store(struct store *s, uint16_t type, const void *body)
{
    struct cluster *c = s->c;
    struct wire_header h = {.kind = WIRE_REQUEST, .type = type};
    struct net_port *port; /* It ends with the operator's node. */

    if (!c->operator)
        c->operator = operator_new(c);
    h.id = ++c->operator->id;
    ASSERT(env_connect(c->operator->env, s->endpoint, on_msg, c->operator, &port) == 0);
    (void)env_send(port, 0, wire_encode_frame(&h, schema_of(type, WIRE_REQUEST), body), NULL);
}

void cluster_say_scrub(struct cluster *c)
{
    for (struct store *s = c->stores; s < c->stores + c->opt.n_store; s++) {
        const struct scrub_req req = {.action = SCRUB_START, .store = cluster_store_of(c, s->id)};

        if (req.store)
            say_to_store(s, MSG_SCRUB, &req);
    }
}

void cluster_say_kind(struct store *s, enum disk_kind kind)
{
    say_to_store(s, MSG_DISK_KIND, &(struct disk_kind_req){.store = cluster_store_of(s->c, s->id), .kind = kind});
}

void cluster_say_quota(struct cluster *c, const struct quota_req *req)
{
    say(c, MSG_QUOTA, req);
}

int cluster_evict(struct cluster *c, uint64_t session)
{
    struct eviction *e;

    if (!c->operator)
        c->operator = operator_new(c);
    e = &c->operator->eviction;
    if (e->progress.session != session)
        *e = (struct eviction){.first_id = c->operator->id + 1, .progress.session = session};
    if (e->refusal || e->progress.stage == EVICT_DONE)
        return e->refusal;
    if (e->recorded)
        say(c, MSG_EVICT_PROGRESS, &e->progress);
    else
        say(c, MSG_CLIENT_EVICT, &(struct client_req){.session = session});
    return -TC_E_AGAIN;
}

void operator_free(struct cluster *c)
{
    if (!c->operator)
        return;
    for (unsigned i = 0; i < c->n_members; i++)
        env_port_close(c->operator->ports[i]);
    sim_node_kill(c->operator->node);
    free(c->operator);
    c->operator = NULL;
}
