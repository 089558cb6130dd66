/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements peer_health.h. Decoding a stripe reads k ranges instead of one, so hedging on latency alone would overwhelm disks that are
 * merely busy. A probe tells those from a dead or frozen node.
 */
#include "storage/background/peer_health.h"

#define PROBE_EVERY_NS (200 * NS_PER_MS)
#define PROBE_NS NS_PER_S
#define PROBE_DEADLINE_NS (4 * NS_PER_S) /* It must renew a silence well before SILENCE_ROUND is over. */
#define SILENT_NS (60 * NS_PER_MS) /* in addition to two round trips */
#define HOPELESS_NS (200 * NS_PER_MS)
#define AVOID_SLOW_NS (5 * NS_PER_S)

struct watched_node {
    uint64_t store;
    struct storage_server *s;
    uint64_t probed_at, round_trip;
    uint64_t quiet_since; /* It owes the answer to a probe, and has sent nothing since then; 0 if it owes none. */
    uint64_t served_at, slow_until;
    bool probing;
    UT_hash_handle hh;
};

/* ---- missed deadlines ---- */

bool peer_link_is_silent(const struct rpc_link *link, enum silence window)
{
    static const uint64_t windows_ns[] = {
        [SILENCE_BRIEF] = NS_PER_S, [SILENCE_ROUND] = 10 * NS_PER_S, [SILENCE_REBUILD] = 30 * NS_PER_S, [SILENCE_UNTIL_HEARD] = UINT64_MAX};

    return rpc_silent_within(link, windows_ns[window]);
}

bool peer_is_silent(struct storage_server *s, uint64_t store, enum silence window)
{
    const struct rpc_link *link = store == s->id.store ? NULL : server_peer(s, store);

    return link && peer_link_is_silent(link, window);
}

bool peer_is_absent(struct storage_server *s, uint64_t store, enum silence window)
{
    const struct rpc_link *link = store == s->id.store ? NULL : server_peer(s, store);

    return link ? peer_link_is_silent(link, window) : store != s->id.store;
}

void peer_send(struct rpc_batch *batch, struct storage_server *s, uint64_t store, uint16_t type, const void *body, struct buf *payload,
               uint64_t timeout_ns, struct rpc_answer *answer)
{
    const struct rpc_query q = {.type = type, .body = body, .payload = payload, .deadline = env_now(s->env) + timeout_ns, .watched = true};

    ASSERT(store != s->id.store);
    rpc_batch_send(batch, server_peer(s, store), &q, answer);
}

struct rpc_answer *peer_ask(struct fiber *f, struct storage_server *s, uint64_t store, uint16_t type, const void *body,
                            uint64_t timeout_ns)
{
    struct rpc_answer *answer = rpc_answer_new(f);
    struct rpc_batch *batch = rpc_batch_new(f);

    peer_send(batch, s, store, type, body, NULL, timeout_ns, answer);
    return rpc_batch_next(batch, 0);
}

void peer_mark_silent(struct storage_server *s, uint64_t store)
{
    struct rpc_link *link = server_peer(s, store);

    if (link)
        rpc_mark_silent(link);
}

bool peer_would_stall(struct storage_server *s, uint64_t store)
{
    if (!peer_is_silent(s, store, SILENCE_ROUND))
        return false;
    (void)peer_is_avoided(s, store); /* This starts the probe. */
    return true;
}

/* ---- probes ---- */

static struct watched_node *node_of(struct storage_server *s, uint64_t store)
{
    struct watched_node *n;

    HASH_FIND(hh, s->probed, &store, sizeof store, n);
    if (!n) {
        n = tc_malloc(sizeof(*n));
        *n = (struct watched_node){.store = store, .s = s};
        HASH_ADD(hh, s->probed, store, sizeof store, n);
    }
    return n;
}

void peer_health_close(struct storage_server *s)
{
    struct watched_node *n = s->probed;

    HASH_CLEAR(hh, s->probed);
    for (struct watched_node *next; n; n = next) {
        next = n->hh.next;
        free(n);
    }
}

static int probe(struct fiber *f, void *arg)
{
    struct watched_node *n = arg;
    const struct map_get_req req = {.have = UINT64_MAX, .store = n->store};
    const struct rpc_query q = {.type = MSG_MAP_GET, .body = &req, .deadline = env_now(f->env) + PROBE_DEADLINE_NS,
                                .retry_ns = PEER_TICK_NS, .resend_ns = PROBE_NS};

    n->probing = true;
    n->probed_at = env_now(f->env);
    n->quiet_since = n->quiet_since ? n->quiet_since : n->probed_at;
    if (rpc(f, server_peer(n->s, n->store), &q, NULL) == 0) {
        /* One late answer may only mark the end of an outage, so the estimate grows in steps. */
        n->round_trip = (n->round_trip + MIN(env_now(f->env) - n->probed_at, PROBE_NS + 2 * n->round_trip)) / 2;
        n->quiet_since = 0;
    } else if (peer_is_silent(n->s, n->store, SILENCE_UNTIL_HEARD)) {
        peer_mark_silent(n->s, n->store);
    }
    n->probing = false;
    return 0;
}

static bool ignores_probe(struct watched_node *n, uint64_t probe_every_ns)
{
    const uint64_t now = env_now(n->s->env);

    if (!n->probing && now >= MAX(n->probed_at, n->served_at) + probe_every_ns)
        (void)fiber_start(&n->s->fibers, probe, n);
    return n->quiet_since && now >= n->quiet_since + SILENT_NS + 2 * n->round_trip;
}

bool peer_is_avoided(struct storage_server *s, uint64_t store)
{
    struct watched_node *n = store == s->id.store ? NULL : node_of(s, store);

    return n && (!map_store_there(s->map, store) || ignores_probe(n, PROBE_EVERY_NS) || env_now(s->env) < n->slow_until);
}

bool peer_confirm_silence(struct fiber *f, struct storage_server *s, uint64_t store)
{
    while (peer_would_stall(s, store)) {
        const uint64_t quiet_since = node_of(s, store)->quiet_since, now = env_now(s->env);

        if ((quiet_since && now >= quiet_since + PROBE_NS) || fiber_sleep_until(f, now + PEER_TICK_NS) < 0)
            return true;
    }
    return false;
}

void peer_note_read(struct storage_server *s, uint64_t store, const struct rpc_answer *a)
{
    struct watched_node *n = node_of(s, store);

    if (a->status < 0)
        return;
    n->served_at = env_now(s->env);
    n->quiet_since = n->probing ? n->served_at : 0;
    n->slow_until = a->payload ? 0 : n->slow_until;
}

enum read_prospect peer_read_prospect(struct storage_server *s, uint64_t store, uint64_t asked_at, uint64_t patience_ns)
{
    const uint64_t now = env_now(s->env);
    struct watched_node *n;

    if (store == s->id.store || now < asked_at + PEER_TICK_NS)
        return READ_EXPECTED;
    n = node_of(s, store);
    if (ignores_probe(n, PEER_TICK_NS))
        return now < MAX(asked_at, n->quiet_since + HOPELESS_NS) + 2 * n->round_trip ? READ_LATE : READ_HOPELESS;
    if (now < MAX(asked_at, n->served_at) + patience_ns + 2 * n->round_trip)
        return now < asked_at + 4 * patience_ns ? READ_EXPECTED : READ_LATE; /* A bad sector may delay only this request. */
    n->slow_until = now + AVOID_SLOW_NS;
    return READ_LATE;
}
