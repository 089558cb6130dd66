/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides which holders a reader waits for. Decoding reads k ranges instead of one, so hedging on latency alone would overwhelm disks that
 * are merely busy. A probe, which a live node answers from memory, tells those from a dead or frozen node. Only reads cause probes.
 */
#include "storage/repair/look.h"
#include "storage/stripes/reader_int.h"

#define PROBE_EVERY_NS (200 * NS_PER_MS)
#define PROBE_NS NS_PER_S
#define PROBE_DEADLINE_NS (4 * NS_PER_S) /* It must renew a silence well before look_would_wait() forgets that. */
#define SILENT_NS (60 * NS_PER_MS) /* in addition to two round trips */
#define HOPELESS_NS (200 * NS_PER_MS)
#define AVOID_SLOW_NS (5 * NS_PER_S)
#define CALL_NS (10 * NS_PER_S)

struct watched_node {
    uint64_t store;
    struct storage_server *s;
    uint64_t probed_at, round_trip;
    uint64_t quiet_since; /* It owes the answer to a probe, and has sent nothing since then; 0 if it owes none. */
    uint64_t served_at, slow_until;
    bool probing;
    UT_hash_handle hh;
};

static struct watched_node *node_of(struct storage_server *s, uint64_t store)
{
    struct stripe_reader *r = s->stripes->reader;
    struct watched_node *n;

    HASH_FIND(hh, r->nodes, &store, sizeof store, n);
    if (!n) {
        n = tc_malloc(sizeof(*n));
        *n = (struct watched_node){.store = store, .s = s};
        HASH_ADD(hh, r->nodes, store, sizeof store, n);
    }
    return n;
}

void reader_forget_nodes(struct stripe_reader *r)
{
    struct watched_node *n = r->nodes;

    HASH_CLEAR(hh, r->nodes);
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
                                .retry_ns = READER_TICK_NS, .resend_ns = PROBE_NS};

    n->probing = true;
    n->probed_at = env_now(f->env);
    n->quiet_since = n->quiet_since ? n->quiet_since : n->probed_at;
    if (rpc(f, server_peer(n->s, n->store), &q, NULL) == 0) {
        /* One late answer may only mark the end of an outage, so the estimate grows in steps. */
        n->round_trip = (n->round_trip + MIN(env_now(f->env) - n->probed_at, PROBE_NS + 2 * n->round_trip)) / 2;
        n->quiet_since = 0;
    } else {
        struct rpc_link *link = server_peer(n->s, n->store);

        if (link && link->silent)
            link->silent = env_now(f->env);
    }
    n->probing = false;
    return 0;
}

static bool is_silent(struct watched_node *n, uint64_t probe_every_ns)
{
    const uint64_t now = env_now(n->s->env);

    if (!n->probing && now >= MAX(n->probed_at, n->served_at) + probe_every_ns)
        (void)fiber_start(&n->s->fibers, probe, n);
    return n->quiet_since && now >= n->quiet_since + SILENT_NS + 2 * n->round_trip;
}

bool reader_avoids(struct storage_server *s, uint64_t store)
{
    struct watched_node *n = store == s->id.store ? NULL : node_of(s, store);

    return n && (!map_store_there(s->map, store) || is_silent(n, PROBE_EVERY_NS) || env_now(s->env) < n->slow_until);
}

bool reader_confirm_silence(struct fiber *f, struct storage_server *s, uint64_t store)
{
    while (look_would_wait(s, store)) {
        const uint64_t quiet_since = node_of(s, store)->quiet_since, now = env_now(s->env);

        if ((quiet_since && now >= quiet_since + PROBE_NS) || fiber_sleep_until(f, now + READER_TICK_NS) < 0)
            return true;
    }
    return false;
}

struct rpc_answer *reader_ask(struct fiber *f, struct storage_server *s, struct rpc_batch *batch, uint64_t store, uint16_t type,
                              const void *body)
{
    /* Every such request may be repeated, and must not wait for its deadline because it or its connection was lost. */
    const struct rpc_query q = {.type = type, .body = body, .store = store, .deadline = env_now(s->env) + CALL_NS,
                                .retry_ns = READER_TICK_NS / 4, .resend_ns = NS_PER_S, .backoff = 2};
    struct rpc_answer *a = rpc_answer_new(f);

    rpc_batch_send(batch, server_peer(s, store), &q, a);
    return a;
}

void reader_heard(struct storage_server *s, uint64_t store, const struct rpc_answer *a)
{
    struct watched_node *n = node_of(s, store);

    if (a->status < 0)
        return;
    n->served_at = env_now(s->env);
    n->quiet_since = n->probing ? n->served_at : 0;
    n->slow_until = a->payload ? 0 : n->slow_until;
}

enum read_prospect reader_prospect(struct storage_server *s, uint64_t store, uint64_t asked_at, uint64_t patience_ns)
{
    const uint64_t now = env_now(s->env);
    struct watched_node *n;

    if (store == s->id.store || now < asked_at + READER_TICK_NS)
        return READ_EXPECTED;
    n = node_of(s, store);
    if (is_silent(n, READER_TICK_NS))
        return now < MAX(asked_at, n->quiet_since + HOPELESS_NS) + 2 * n->round_trip ? READ_LATE : READ_HOPELESS;
    if (now < MAX(asked_at, n->served_at) + patience_ns + 2 * n->round_trip)
        return now < asked_at + 4 * patience_ns ? READ_EXPECTED : READ_LATE; /* A bad sector may delay only this request. */
    n->slow_until = now + AVOID_SLOW_NS;
    return READ_LATE;
}
