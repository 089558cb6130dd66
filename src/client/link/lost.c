/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The client's side of discovery (common/wire/discovery.h). Until it has a map with storage nodes, for example when it is mounted
 * with an outdated configuration, it asks the nodes that it was started with.
 *
 * The port is to the store asked last, and lives until the next one is asked or the group answers.
 */
#include "client/link/link_internal.h"

#include "common/base/log.h"
#include "common/wire/discovery.h"

static void on_answer(void *arg, uint64_t peer TC_UNUSED, struct buf *head, struct buf *payload)
{
    struct link *l = arg;
    struct rpc_reply reply;
    const struct wire_header *h = &reply.header;
    struct cluster_map m;

    if (rpc_parse_reply(head, payload, &reply) < 0 || h->kind != WIRE_REPLY || h->type != MSG_MAP_GET || h->id != l->lost_id ||
        (l->cluster_tag && h->cluster != l->cluster_tag))
        return;
    wire_arena_reset(&l->arena);
    if (!discovery_newer_map(&reply, l->map->epoch, &l->arena, &m))
        return;
    LOG_INFO("client", "a storage node has a newer cluster map",
             "epoch=%lu have=%lu", (unsigned long)m.epoch, (unsigned long)l->map->epoch);
    map_take(l, &m);
}

static uint32_t candidates(const struct link *l)
{
    return l->map->n_stores ? l->map->n_stores : l->n_stores;
}

/* The endpoint of the @i-th: as the map has it, or the configuration, if no map had stores. NULL: it is not there any more. */
static const char *candidate(const struct link *l, uint32_t i)
{
    const struct map_store *s;

    if (!l->map->n_stores)
        return l->stores[i];
    s = map_store_there(l->map, l->map->stores[i].store);
    return s ? s->endpoint : NULL;
}

static bool ask(void *arg, uint32_t index)
{
    struct link *l = arg;
    struct map_get_req req = {.have = l->map->epoch};
    const char *endpoint = candidate(l, index);

    if (!endpoint || env_connect(l->env, endpoint, on_answer, l, &l->lost_port) < 0)
        return false;
    l->lost_id = env_random(l->env) | 1;
    (void)rpc_send_request(l->lost_port, l->cluster_tag, l->lost_id, MSG_MAP_GET, &map_get_req_schema, &req, NULL);
    return true; /* If it was not sent, the next node is asked soon. */
}

static void lost_tick(struct env_timer *t)
{
    struct link *l = container_of(t, struct link, lost_timer);
    uint64_t now = env_now(l->env);

    lost_stop(l);
    if (l->state == SESSION_CLOSED || l->state == SESSION_NONE || (session_valid(l) && now < l->alive_sent + DISCOVERY_INTERVAL_NS))
        return;
    discovery_ask_next(&l->lost_store, candidates(l), ask, l);
    env_timer_set(l->env, t, now + DISCOVERY_INTERVAL_NS);
}

void lost_watch(struct link *l)
{
    if (!candidates(l) || env_timer_armed(&l->lost_timer))
        return;
    l->lost_timer.fn = lost_tick;
    l->lost_store = (uint32_t)env_random(l->env);
    env_timer_set(l->env, &l->lost_timer, env_now(l->env) + DISCOVERY_INTERVAL_NS);
}

void lost_stop(struct link *l)
{
    env_timer_cancel(l->env, &l->lost_timer);
    env_port_close(l->lost_port);
    l->lost_port = NULL;
    l->lost_id = 0;
}
