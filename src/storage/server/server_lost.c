/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A storage node's side of discovery (common/wire/discovery.h).
 *
 * Only who the members are is learned so. The map itself is the leader's to give, once it knows this store: one that was
 * rolled back must not serve under a new map.
 */
#include "storage/server/server_int.h"

#include "common/base/log.h"
#include "common/wire/discovery.h"

static uint64_t known_epoch(const struct storage_server *s)
{
    return s->map ? s->map->epoch : 0;
}

/* Returns the epoch of the map in @reply if it is newer than the node's own, and otherwise 0. A new node is of no cluster yet. */
static uint64_t learn_members(struct storage_server *s, const struct rpc_reply *reply)
{
    struct wire_arena a = {0};
    struct cluster_map msg;
    struct map *m = map_new();
    uint64_t epoch = 0;

    if (!s->closing && discovery_newer_map(reply, known_epoch(s), &a, &msg) && map_apply(m, &msg) == 0 &&
        (all_zeros(s->id.cluster, sizeof(s->id.cluster)) || !memcmp(m->cluster, s->id.cluster, sizeof(m->cluster)))) {
        epoch = m->epoch;
        s->peer_epoch = MAX(s->peer_epoch, epoch);
        leader_learn(s, m);
    }
    map_free(m);
    wire_arena_fini(&a);
    return epoch;
}

static void on_reply(struct rpc_call *call, const struct rpc_reply *reply)
{
    struct storage_server *s = container_of(call, struct storage_server, lost_call);
    const uint64_t epoch = learn_members(s, reply);

    if (epoch)
        LOG_INFO("storage", "another storage node has a newer cluster map", "node=%u epoch=%llu have=%llu", s->cfg.node,
                 (unsigned long long)epoch, (unsigned long long)known_epoch(s));
}

static void on_leader_reply(struct rpc_call *call, const struct rpc_reply *reply)
{
    (void)learn_members(container_of(call, struct storage_server, lost_call), reply);
}

void lost_follow_members(struct storage_server *s, uint64_t map_epoch)
{
    if (map_epoch <= MAX(known_epoch(s), s->peer_epoch) || rpc_pending(&s->lost_call))
        return;
    s->lost_call.done = on_leader_reply;
    rpc_call(leader_current(s), &s->lost_call, MSG_MAP_GET, &map_get_req_schema, &(struct map_get_req){0}, NULL, DISCOVERY_INTERVAL_NS);
}

static bool ask(void *arg, uint32_t index)
{
    struct storage_server *s = arg;
    uint64_t id = s->map->stores[index].store;
    struct rpc_link *l = id == s->id.store ? NULL : server_peer(s, id);

    s->lost_call.done = on_reply;
    if (l)
        rpc_call(l, &s->lost_call, MSG_MAP_GET, &map_get_req_schema, &(struct map_get_req){.have = s->map->epoch}, NULL,
                 DISCOVERY_INTERVAL_NS);
    return l != NULL;
}

void lost_heard(struct storage_server *s)
{
    s->lost_at = 0;
}

void lost_silence(struct storage_server *s)
{
    uint64_t now = env_now(s->env);

    if (!s->lost_at)
        s->lost_at = now + DISCOVERY_INTERVAL_NS;
    if (now < s->lost_at || !s->map || rpc_pending(&s->lost_call))
        return;
    s->lost_at = now + DISCOVERY_INTERVAL_NS;
    discovery_ask_next(&s->lost_store, s->map->n_stores, ask, s);
}
