/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Determines which storage nodes are near this client, and whether one of them is too slow or too busy to be preferred (PROTOCOL 4.4).
 *
 * A node is on the same machine, in the same zone, or far. The client's zone is the configured one, or else that of a storage node on its
 * machine, and a warning is logged if no node is in it. A node counts as overloaded while a read is overdue, while it is suspected of
 * having failed, and for a second after its reads have been slow on average.
 *
 * The answers only order the replicas that a read asks. They never change how many it needs, so a wrong answer costs time and
 * network traffic but not consistency.
 */
#include "client/quorum/quorum_internal.h"

#include "common/base/log.h"

/* Host names resolve in the background and addresses come and go, so the survey is repeated at growing intervals. */
#define SURVEY_MIN (250 * NS_PER_MS)
#define SURVEY_MAX (64 * NS_PER_S)
/* A read may take this long, which a spinning disk that serves nobody else manages with ease: two seeks, and 50 MB/s. */
#define ALLOWED_NS (20 * NS_PER_MS)
#define ALLOWED_NS_PER_BYTE 20
/* One reply counts for at most this percentage of its allowance, so that it takes several slow ones to make a node slow. */
#define SAMPLE_MAX 400u
#define SAMPLE_WEIGHT 8u
#define SLOW_FOR (1 * NS_PER_S) /* then the node is tried again */

static int by_store(const void *a, const void *b)
{
    const struct near_node *x = a, *y = b;

    return (x->store > y->store) - (x->store < y->store);
}

/* A client that was not given a zone is in that of the storage nodes on its machine. */
static void survey(struct quorum *q, const struct map *m)
{
    struct nearness *near = &q->near;
    const char *zone = near->zone;
    bool zone_found = false;

    near->nodes = tc_realloc(near->nodes, (m->n_stores + 1) * sizeof(*near->nodes));
    near->n_nodes = m->n_stores;
    for (uint32_t i = 0; i < m->n_stores; i++) {
        const struct map_store *s = &m->stores[i];
        bool local = s->state != STORE_REPLACED && env_is_local(q->env, s->endpoint);

        near->nodes[i] = (struct near_node){s->store, local ? DISTANCE_MACHINE : DISTANCE_FAR};
        if (local && !zone && s->zone && *s->zone)
            zone = s->zone;
    }
    for (uint32_t i = 0; zone && i < m->n_stores; i++) {
        if (m->stores[i].zone && strcmp(m->stores[i].zone, zone) == 0) {
            near->nodes[i].distance = MIN(near->nodes[i].distance, (enum distance)DISTANCE_ZONE);
            zone_found = true;
        }
    }
    qsort(near->nodes, near->n_nodes, sizeof(*near->nodes), by_store);
    if (zone && !zone_found && !near->warned)
        LOG_WARN("quorum", "no storage node is in this client's zone; compare the option zone= with tercet node list", "zone=%s", zone);
    near->warned = zone && !zone_found;
}

/* The survey here starts resolving the host names, so that the next one, at the first read, knows them. */
void quorum_set_zone(struct quorum *q, const char *zone)
{
    const struct map *m = q->owner.map(q->owner.arg);

    q->near.zone = zone && *zone ? zone : NULL;
    q->near.survey_at = 0;
    if (m)
        survey(q, m);
}

enum distance quorum_distance(struct quorum *q, uint64_t store)
{
    const struct map *m = q->owner.map(q->owner.arg);
    struct nearness *near = &q->near;
    const struct near_node *node;
    uint64_t now = env_now(q->env);

    if (!m)
        return DISTANCE_FAR;
    if (m->epoch != near->map_epoch) {
        near->map_epoch = m->epoch;
        near->interval = 0;
        near->survey_at = MIN(near->survey_at, now + SURVEY_MIN);
    }
    if (now >= near->survey_at) {
        survey(q, m);
        near->interval = MIN(MAX(2 * near->interval, SURVEY_MIN), SURVEY_MAX);
        near->survey_at = now + near->interval;
    }
    node = bsearch(&(struct near_node){.store = store}, near->nodes, near->n_nodes, sizeof(*node), by_store);
    return node ? node->distance : DISTANCE_FAR;
}

/* The time since the node's previous reply excludes the wait behind this client's own reads, which says nothing about the node. */
void qstore_time_read(struct qstore *s, uint64_t sent_at, uint64_t bytes)
{
    uint64_t now = env_now(s->q->env), took = now - MAX(sent_at, s->last_read_reply);
    uint64_t allowed = ALLOWED_NS + bytes * ALLOWED_NS_PER_BYTE + quorum_allowance(s->q);
    uint32_t percent = (uint32_t)MIN(100 * took / allowed, (uint64_t)SAMPLE_MAX);

    s->last_read_reply = now;
    s->read_percent = (s->read_percent * (SAMPLE_WEIGHT - 1) + percent) / SAMPLE_WEIGHT;
    if (percent > 100 && s->read_percent > 100)
        s->slow_until = now + SLOW_FOR;
}

bool qstore_overloaded(const struct qstore *s, uint64_t now)
{
    uint64_t busy_after;

    if (!s)
        return false;
    busy_after = QUORUM_BUSY_AFTER + quorum_allowance(s->q);
    for (const struct qrequest *req = s->requests; req && now > req->sent_at + busy_after; req = req->next) {
        if (req->kind == QOP_READ)
            return true;
    }
    return now < s->slow_until || qstore_suspect(s, now);
}
