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

static void on_reply(struct rpc_call *call, const struct rpc_reply *reply)
{
    struct storage_server *s = container_of(call, struct storage_server, lost_call);
    struct wire_arena a = {0};
    struct cluster_map msg;
    struct map *m = map_new();

    if (!s->closing && discovery_newer_map(reply, s->map->epoch, &a, &msg) && map_apply(m, &msg) == 0 &&
        !memcmp(m->cluster, s->id.cluster, sizeof(m->cluster))) {
        LOG_INFO("storage", "another storage node has a newer cluster map", "node=%u epoch=%llu have=%llu", s->cfg.node,
                 (unsigned long long)m->epoch, (unsigned long long)s->map->epoch);
        s->peer_epoch = MAX(s->peer_epoch, m->epoch);
        leader_learn(s, m);
    }
    map_free(m);
    wire_arena_fini(&a);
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
