/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the storage nodes that this one cannot reach, for its heartbeats (PROTOCOL 6.1). The replica comparison contacts every peer
 * regularly, so only those that have missed a deadline are tested, until they answer again.
 */
#include "storage/background/peer_health.h"
#include "storage/server/server_int.h"

#define PROBE_NS (PEER_PROBE_MS * NS_PER_MS)
#define FAILURES_REPORTED 3u

/* Links exist only for the peers that this node has contacted. Each call looks up a few silent ones, and the next continues from there. */
static void find_silent(struct storage_server *s, struct peer_watch *w)
{
    uint32_t kept = 0, lookups = 0;

    for (uint32_t i = 0; i < w->n; i++) {
        if (peer_is_silent(s, w->peers[i].store, SILENCE_UNTIL_HEARD))
            w->peers[kept++] = w->peers[i];
    }
    w->n = kept;
    for (uint32_t seen = 0; seen < s->n_peers && w->n < SILENT_PEERS_MAX && lookups < SILENT_PEERS_MAX; seen++) {
        const struct rpc_link *link = s->peers[w->cursor++ % s->n_peers];
        const bool silent = peer_link_is_silent(link, SILENCE_UNTIL_HEARD);
        uint64_t store = 0;

        lookups += silent;
        for (uint32_t k = 0; silent && k < s->map->n_stores && !store; k++) {
            if (s->map->stores[k].state != STORE_REPLACED && strcmp(s->map->stores[k].endpoint, link->endpoint) == 0)
                store = s->map->stores[k].store;
        }
        for (uint32_t i = 0; i < w->n; i++)
            store = w->peers[i].store == store ? 0 : store;
        if (store && store != s->id.store)
            w->peers[w->n++] = (struct watched_peer){.store = store};
    }
}

static int probe(struct fiber *f, void *server)
{
    struct storage_server *s = server;
    struct peer_watch *w = &s->watch;
    struct rpc_batch *batch = rpc_batch_new(f);

    w->running = true;
    for (uint32_t i = 0; i < w->n; i++) {
        const struct map_get_req req = {.have = s->map->epoch, .store = w->peers[i].store};
        const struct rpc_query q = {.type = MSG_MAP_GET, .body = &req, .deadline = env_now(f->env) + PROBE_NS};

        rpc_batch_send(batch, server_peer(s, w->peers[i].store), &q, rpc_answer_new(f));
    }
    while (rpc_batch_next(batch, 0))
        ;
    for (uint32_t i = 0; i < w->n; i++)
        w->peers[i].failures = peer_is_silent(s, w->peers[i].store, SILENCE_UNTIL_HEARD) ? w->peers[i].failures + 1 : 0;
    w->running = false;
    return 0;
}

void peer_watch_beat(struct storage_server *s, struct store_beat_req *req)
{
    struct peer_watch *w = &s->watch;

    if (s->map && !w->running && env_now(s->env) >= w->probe_at) {
        w->probe_at = env_now(s->env) + PROBE_NS;
        find_silent(s, w);
        if (w->n)
            (void)fiber_start(&s->fibers, probe, s);
    }
    req->silent_peers = (struct wire_u64s){w->reported, 0};
    for (uint32_t i = 0; i < w->n; i++) {
        if (w->peers[i].failures >= FAILURES_REPORTED && peer_is_silent(s, w->peers[i].store, SILENCE_UNTIL_HEARD))
            w->reported[req->silent_peers.n++] = w->peers[i].store;
    }
}
