/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader abandons storage nodes on an operator's request (PROTOCOL 6.8), and notifies abandoned metadata servers (1.11).
 *
 *   IDLE ──request──► QUIESCING ──request, after the caching window──► PROPOSED ──applied──► IDLE
 *                         └── no request for another two windows ──► IDLE
 *
 * The operator's command repeats its request until it succeeds, so a new leader simply starts over.
 */
#include "meta/restore/server_abandon.h"

#define NOTIFY_EVERY_NS (250 * NS_PER_MS)
#define NOTIFY_FOR_NS (UINT64_C(90) * 86400 * NS_PER_S) /* by then the addresses may belong to other hosts */

struct abandon {
    uint64_t quiesce_at; /* 0: idle */
    struct proposal entry;
    uint64_t notify_at, notify_until;
    struct net_port *ports[REPLICA_PEERS_MAX]; /* to where the abandoned metadata servers were */
    unsigned n_ports;
};

void abandon_refresh(struct meta_server *s)
{
    struct wire_arena arena = {0};

    replica_set_abandoned(s->replica, fsm_recovery(s->fsm, &arena).term_floor);
    wire_arena_fini(&arena);
}

bool abandon_spreads(struct meta_server *s)
{
    struct wire_arena arena = {0};
    bool spread = fsm_recovery(s->fsm, &arena).spread;

    wire_arena_fini(&arena);
    return spread;
}

void risk_scan_request(struct meta_server *s, const struct request *q)
{
    struct risk_scan_res res = {0};
    int r = s->fsm && fsm_formatted(s->fsm) && !s->failed ? fsm_risk_scan(s->fsm, q->msg, &s->arena, &res) : -TC_E_NO_GENESIS;

    server_reply(s, q->peer, q->id, q->type, r, &risk_scan_res_schema, &res);
}

/* ---- metadata servers ---- */

static void ignore_message(void *arg TC_UNUSED, uint64_t peer TC_UNUSED, struct buf *head TC_UNUSED, struct buf *payload TC_UNUSED)
{
}

static struct abandon *abandon_of(struct meta_server *s)
{
    struct wire_arena arena = {0};
    struct abandon *a = s->lead->abandon;
    struct recovery_row row;

    if (a)
        return a;
    a = s->lead->abandon = tc_calloc(1, sizeof(*a));
    row = fsm_recovery(s->fsm, &arena);
    a->notify_until = row.time + NOTIFY_FOR_NS;
    for (uint32_t i = 0; i < row.members.n && a->n_ports < REPLICA_PEERS_MAX && server_time(s) < a->notify_until; i++) {
        const struct wire_str *at = &row.members.items[i].endpoint;
        char *endpoint = tc_asprintf("%.*s", (int)at->n, at->p);

        if (strcmp(endpoint, replica_endpoint(s->replica, s->cfg.id)) != 0)
            a->n_ports += env_connect(s->env, endpoint, ignore_message, NULL, &a->ports[a->n_ports]) == 0;
        free(endpoint);
    }
    wire_arena_fini(&arena);
    return a;
}

static void ports_close(struct abandon *a)
{
    while (a->n_ports)
        env_port_close(a->ports[--a->n_ports]);
}

/* An abandoned server asks only the servers that it knew, and the survivor may be down or may have been replaced since. */
void abandon_tick(struct meta_server *s)
{
    struct abandon *a = abandon_of(s);

    if (!a->n_ports || env_now(s->env) < a->notify_at)
        return;
    a->notify_at = env_now(s->env) + NOTIFY_EVERY_NS;
    if (server_time(s) >= a->notify_until)
        ports_close(a);
    for (unsigned i = 0; i < a->n_ports; i++)
        (void)env_send(a->ports[i], 0, replica_abandoned_verdict(s->replica), NULL); /* usually nobody is there */
}

void abandon_end(struct lead *l)
{
    if (l->abandon)
        ports_close(l->abandon);
    free(l->abandon);
}

/* ---- storage nodes ---- */

/* A client's caching window by the leader's clock, which may run 10% faster. */
static uint64_t window_ns(const struct meta_server *s)
{
    return s->cfg.caching_ms * NS_PER_MS / 10 * 11;
}

bool abandon_quiesces(const struct meta_server *s)
{
    const struct abandon *a = s->lead->abandon;

    return a && a->quiesce_at && (a->entry.in_flight || env_now(s->env) < a->quiesce_at + 3 * window_ns(s));
}

static void abandon_applied(struct meta_server *s, int status)
{
    s->lead->abandon->quiesce_at = 0;
    s->lead->plan_idle = false;
    placement_soon(s);
    if (status < 0)
        LOG_ERR("meta", "storage nodes could not be abandoned", "error=\"%s\"", tc_strerror(status));
}

/* Returns 1 if there are nodes to abandon, 0 if that was done already, or the reason why it is not possible now. */
static int abandon_check(struct meta_server *s, const struct abandon_nodes *req)
{
    uint32_t n, left = 0, lost = 0;
    const struct fsm_store *st = fsm_stores(s->fsm, &n);
    bool unheard = false;

    for (uint32_t i = 0; i < n; i++) {
        bool named = false;

        if (st[i].state == STORE_REPLACED)
            continue;
        for (uint32_t k = 0; k < req->stores.n; k++)
            named = named || req->stores.items[k] == st[i].store;
        if (named && store_up(s, st[i].store))
            return -TC_E_BUSY;
        if (!named && store_up(s, st[i].store) && store_find_health(s, st[i].store)->level < LEVEL_REBUILD)
            return -TC_E_VERSION; /* it would acknowledge writes to undersized groups */
        unheard = unheard || (!store_up(s, st[i].store) && store_may_live(s, st[i].store));
        lost += named;
        left += !named;
    }
    if (!lost)
        return 0;
    return !fsm_has_table(s->fsm) ? -TC_E_INVAL : !left ? -TC_E_QUORUM_LOST : unheard ? -TC_E_AGAIN : 1;
}

static int abandon_step(struct meta_server *s, const struct abandon_nodes *req)
{
    struct abandon *a = abandon_of(s);
    int r = abandon_check(s, req);

    if (r <= 0)
        return r;
    r = level_ask(s, LEVEL_REBUILD);
    if (r < 0)
        return r;
    if (!abandon_quiesces(s))
        a->quiesce_at = env_now(s->env);
    if (a->entry.in_flight || env_now(s->env) < a->quiesce_at + window_ns(s))
        return -TC_E_AGAIN;
    if (proposal_submit(s, &a->entry, CMD_ABANDON_NODES, &abandon_nodes_schema, req, abandon_applied) == 0)
        LOG_WARN("meta", "abandoning lost storage nodes at an administrator's request; all client sessions end", "nodes=%u", req->stores.n);
    return -TC_E_AGAIN;
}

void abandon_request(struct meta_server *s, const struct request *q)
{
    server_reply(s, q->peer, q->id, q->type, abandon_step(s, q->msg), NULL, NULL);
}
