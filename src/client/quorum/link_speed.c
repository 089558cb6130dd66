/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements link_speed.h. Replies cannot tell a slow link from a dead node before the first large message has crossed, so this asks the
 * transport, every 10 ms while much data is under way. Two rules follow from what it says:
 *
 *  - A connection that moves a large message counts as an answer from its node, so nothing that is merely queued times out.
 *  - If connections to two zones are congested at once, the bottleneck is the client's own link and not a node. Its rate then extends the
 *    timeouts of all nodes, because a connection can stall for a while when it competes with others.
 *
 * Both affect only timeouts and windows.
 */
#include "client/quorum/link_speed.h"

#include "client/quorum/quorum_internal.h"

#define LOOK_NS (10 * NS_PER_MS)
#define WATCHED_BYTES (32u << 10)
#define PACKET_BYTES 1000u               /* Less is a frame of the transport's own. */
#define STALL_MAX_NS (100 * NS_PER_MS)   /* Acknowledgements come in bursts, but a longer pause is an outage and shows no rate. */
#define HISTORY_NS (500 * NS_PER_MS)
#define HISTORY_BYTES (3u << 20) /* A fast past must not hide that the link has become slow. */
#define CHUNK_NS_MAX (2 * NS_PER_S)
#define IDLE_NS (300 * NS_PER_MS) /* longer than TCP's shortest retransmission timeout */
#define FORGET_NS (60 * NS_PER_S)

/* The nodes that have something in common, reduced to whether they can fail separately. */
struct spread {
    const struct map_store *first;
    unsigned nodes;
    bool zones; /* They are in several zones, or have none. */
};

/* What one look has found in one direction. */
struct traffic {
    uint64_t bytes;
    struct spread congested;
};

static void spread_add(struct spread *s, const struct map_store *node)
{
    if (!node)
        return;
    if (s->nodes++ == 0)
        s->first = node;
    else if (!node->zone || !*node->zone || !s->first->zone || strcmp(node->zone, s->first->zone) != 0)
        s->zones = true;
}

static void rate_add(struct link_rate *r, uint64_t bytes, uint64_t elapsed, uint64_t now)
{
    if (now > r->measured_at + FORGET_NS)
        *r = (struct link_rate){.measured_at = now};
    r->stalled_ns = MIN(r->stalled_ns + elapsed, STALL_MAX_NS);
    if (!bytes)
        return;
    r->bytes += bytes;
    r->ns += r->stalled_ns;
    r->stalled_ns = 0;
    r->chunk_ns = MIN(r->ns * CHUNK_SIZE / r->bytes, CHUNK_NS_MAX);
    r->measured_at = now;
    r->quick_bytes = 0;
    if (r->ns > HISTORY_NS || r->bytes > HISTORY_BYTES) {
        r->ns /= 2;
        r->bytes /= 2;
    }
}

static uint64_t growth(uint64_t before, uint64_t after)
{
    return after - MIN(before, after);
}

static void look_at(struct qstore *s, const struct map *m, struct traffic found[LINK_WAYS])
{
    const struct link_use was = s->link;
    const bool quiet = s->heard_at <= s->q->link.looked_at;
    struct link_use *is = &s->link;
    uint64_t delivered, received;

    *is = (struct link_use){};
    is->known = s->requests && env_flow(s->port, &is->flow);
    if (!is->known || !was.known)
        return;
    delivered = growth(was.flow.delivered, is->flow.delivered);
    received = growth(was.flow.received, is->flow.received);
    is->receiving = quiet && (was.receiving || received >= PACKET_BYTES);
    if ((delivered && was.flow.backlogged) || (received && is->receiving)) {
        qstore_on_moved(s);
        s->q->link.moved_at = env_now(s->q->env);
    }
    if (!m || quorum_distance(s->q, s->id) == DISTANCE_MACHINE)
        return;
    found[LINK_OUT].bytes += delivered;
    found[LINK_IN].bytes += received;
    if (was.flow.backlogged && is->flow.backlogged)
        spread_add(&found[LINK_OUT].congested, map_store(m, s->id));
    if (was.receiving && is->receiving)
        spread_add(&found[LINK_IN].congested, map_store(m, s->id));
}

static bool is_busy(const struct qstore *s)
{
    return s->bytes_in_flight >= WATCHED_BYTES || (s->requests && s->q->blocks_reading >= WATCHED_BYTES / BLOCK_SIZE);
}

static void look(struct env_timer *t)
{
    struct quorum *q = container_of(t, struct quorum, link.timer);
    const struct map *m = q->owner.map(q->owner.arg);
    const uint64_t now = env_now(q->env);
    struct traffic found[LINK_WAYS] = {};
    struct spread all = {};
    bool busy = false;

    for (uint32_t i = 0; m && i < m->n_stores && !all.zones; i++)
        spread_add(&all, &m->stores[i]);
    for (struct qstore *s = q->stores; s; s = s->hh.next) {
        look_at(s, m, found);
        busy = busy || is_busy(s);
    }
    for (unsigned way = 0; way < LINK_WAYS; way++) {
        if (all.zones ? found[way].congested.zones : found[way].congested.nodes > 1)
            rate_add(&q->link.ways[way], found[way].bytes, now - q->link.looked_at, now);
    }
    q->link.looked_at = now;
    if (busy) {
        env_timer_set(q->env, t, now + LOOK_NS);
        return;
    }
    for (struct qstore *s = q->stores; s; s = s->hh.next)
        s->link = (struct link_use){};
}

void link_speed_watch(struct qstore *s)
{
    struct quorum *q = s->q;

    if (env_timer_armed(&q->link.timer) || !is_busy(s))
        return;
    q->link.timer.fn = look;
    env_timer_set(q->env, &q->link.timer, env_now(q->env) + (LOOK_NS / 2));
}

void link_speed_note(struct qstore *s, enum link_way way, uint64_t since, uint64_t bytes)
{
    struct link_rate *r = &s->q->link.ways[way];
    const uint64_t took = env_now(s->q->env) - since;

    if (!r->chunk_ns || bytes < WATCHED_BYTES || quorum_distance(s->q, s->id) == DISTANCE_MACHINE)
        return;
    r->quick_bytes = took < r->chunk_ns * bytes / CHUNK_SIZE / 2 ? r->quick_bytes + bytes : 0;
    if (r->quick_bytes >= CHUNK_SIZE) /* Less may have passed in one burst. */
        *r = (struct link_rate){};
}

uint64_t link_chunk_time(const struct quorum *q, enum link_way way)
{
    const struct link_rate *r = &q->link.ways[way];

    return r->chunk_ns && env_now(q->env) <= r->measured_at + FORGET_NS ? r->chunk_ns : 0;
}

uint64_t link_chunk_delay(const struct quorum *q, enum link_way way)
{
    return env_now(q->env) <= q->link.moved_at + IDLE_NS + (4 * quorum_round_trip(q)) ? link_chunk_time(q, way) : 0;
}
