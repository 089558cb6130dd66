/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Estimates the round-trip time to the cluster from the replies that the client gets anyway (round_trip.h).
 *
 * A node's round trip is its quickest reply to a read, which excludes queues and disks. The cluster's is the median over the nodes, so
 * that one slow or distant node is still treated as late. The first replies of a node include the handshake, and a client that only
 * writes has none, so until a node has been measured, the quickest reply of a metadata server stands in.
 *
 * The estimate only sets timeouts and windows, so a wrong one costs time or traffic, but not consistency.
 */
#include "client/quorum/quorum_internal.h"

#define ROUND_TRIP_MAX_MS 250u
#define SAMPLES_MIN 8u
#define IDLE_NS (10 * NS_PER_S) /* After such a pause the queues are empty and the route may have changed, so a node is measured again. */
#define SLOW_START_ROUNDS 8u    /* TCP needs up to this many round trips for a chunk on a new or idle connection. */
#define ALLOWANCE_ROUNDS_MAX 64u
#define ALLOWANCE_CHUNKS_MAX 32u /* on a congested link */
#define PACE_ROUNDS 4u

/* From this distance, the link may be as slow as 10 Mbit/s. */
#define WIDE_AREA_MS 10u
#define WIDE_AREA_ALLOWANCE_MAX (16 * NS_PER_S)
#define SLOW_NS_PER_BYTE 800u

static uint32_t whole_ms(uint64_t ns)
{
    return (uint32_t)MIN(ns / NS_PER_MS, (uint64_t)ROUND_TRIP_MAX_MS);
}

static void update_median(struct quorum *q)
{
    uint32_t nodes_at[ROUND_TRIP_MAX_MS + 1] = {0}, n = 0, ms = 0;

    for (const struct qstore *s = q->stores; s; s = s->hh.next, n++)
        nodes_at[s->trip.measured ? s->trip.ms : q->trip.metadata_ms]++;
    for (uint32_t nearer = nodes_at[0]; 2 * nearer < n; nearer += nodes_at[ms])
        ms++;
    q->trip.ms = n ? ms : q->trip.metadata_ms;
}

void quorum_time_metadata(struct quorum *q, uint64_t ns)
{
    if (!q || (q->trip.metadata_measured && whole_ms(ns) >= q->trip.metadata_ms))
        return;
    q->trip.metadata_measured = true;
    q->trip.metadata_ms = whole_ms(ns);
    update_median(q);
}

void quorum_time_transit(struct quorum *q, uint64_t sent_at, uint64_t bytes)
{
    if (bytes >= CHUNK_SIZE / 4)
        transits_add(&q->trip.reads, env_now(q->env) - sent_at);
}

void qstore_time_round_trip(struct qstore *s, uint64_t sent_at, uint64_t bytes)
{
    struct node_trip *t = &s->trip;
    uint64_t now = env_now(s->q->env);
    uint32_t ms = whole_ms(now - sent_at);

    quorum_time_transit(s->q, sent_at, bytes);
    link_speed_note(s, LINK_IN, sent_at, bytes);
    if (t->samples == SAMPLES_MIN && now > t->sampled_at + IDLE_NS)
        t->samples = 0;
    t->sampled_at = now;
    t->quickest_ms = t->samples ? MIN(t->quickest_ms, ms) : ms;
    t->samples = MIN(t->samples + 1, SAMPLES_MIN);
    if (t->samples < SAMPLES_MIN || (t->measured && t->ms == t->quickest_ms))
        return;
    t->measured = true;
    t->ms = t->quickest_ms;
    update_median(s->q);
}

uint64_t quorum_round_trip(const struct quorum *q)
{
    return q ? q->trip.ms * NS_PER_MS : 0;
}

/* The connections to three replicas share the link, and each must deliver a whole message before there is any reply. */
uint64_t quorum_write_transit(const struct quorum *q)
{
    const uint64_t shared = 2 * link_chunk_delay(q, LINK_OUT);

    if (q->relay.transits.n > 0 || q->trip.ms < WIDE_AREA_MS)
        return MAX(q->relay.transits.median, shared);
    return 3 * MIN(q->relay.unfinished_bytes, (uint64_t)CHUNK_SIZE) * SLOW_NS_PER_BYTE;
}

uint64_t quorum_allowance(const struct quorum *q)
{
    const uint64_t trip = quorum_round_trip(q), in = link_chunk_delay(q, LINK_IN), chunk = MAX(in, link_chunk_delay(q, LINK_OUT));
    const uint64_t usual = MAX(MAX(q->trip.reads.median, 3 * in), quorum_write_transit(q));
    uint64_t limit = WIDE_AREA_ALLOWANCE_MAX;

    /* The medians include the time of the disks, so nearby they count only as far as the network explains them. */
    if (q->trip.ms < WIDE_AREA_MS)
        limit = MIN(MAX(ALLOWANCE_ROUNDS_MAX * trip, ALLOWANCE_CHUNKS_MAX * chunk), limit);
    return MIN(SLOW_START_ROUNDS * trip + 2 * usual, limit);
}

uint64_t qrequest_waits_since(const struct qrequest *req)
{
    const struct qstore *s = req->store;

    return MAX(req->sent_at, req->id > s->reached_id ? s->progress_at : req->reached_at);
}

void transits_add(struct transits *t, uint64_t ns)
{
    uint64_t sorted[TRANSIT_SAMPLES] = {0};
    unsigned n;

    t->latest[t->n++ % TRANSIT_SAMPLES] = ns;
    n = (unsigned)MIN(t->n, (uint64_t)TRANSIT_SAMPLES);
    for (unsigned i = 0; i < n; i++) {
        unsigned at = i;

        for (; at > 0 && sorted[at - 1] > t->latest[i]; at--)
            sorted[at] = sorted[at - 1];
        sorted[at] = t->latest[i];
    }
    t->median = sorted[(n - 1) / 2];
}

/* At a steady rate, this decay leaves exactly what is moved in one period. */
void recent_bytes_add(struct recent_bytes *p, const struct quorum *q, uint64_t bytes)
{
    uint64_t now = env_now(q->env), period = PACE_ROUNDS * quorum_round_trip(q);

    p->bytes = MIN(p->bytes + bytes, (uint64_t)UINT32_MAX) * period / (period + now - p->at + 1);
    p->at = now;
}
