/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Turns changes of state, such as a failed node or a full disk, into entries of the event history (events.h). Several times a second, each
 * server compares its own state, and the leader that of the cluster, with what the newest events reported. Comparing states, instead of
 * reporting transitions, makes a change of leader lose or repeat nothing.
 *
 * Each server watches its own disk, its database and whether it has a leader. The leader watches the other servers, the storage nodes with
 * their disks and corrupt blocks, and rebuilds and rebalancing. This file also records a restart of the whole cluster, and the events
 * about clients that other code passes to event_client().
 */
#include <inttypes.h>

#include "common/base/text.h"
#include "common/base/units.h"
#include "common/wire/groups.h"
#include "common/wire/narrowed_sets.h"
#include "meta/events/events_int.h"

#define OBSERVE_NS (200 * NS_PER_MS)
#define LEADERLESS_NS (3 * NS_PER_S) /* added to the time that an election may take */

enum { NORMAL, ABNORMAL };
enum space { SPACE_OK, SPACE_LOW, SPACE_FULL };
enum movement { MOVEMENT_NONE, MOVEMENT_REBALANCE, MOVEMENT_REBUILD };

static void observe_space(struct meta_server *s, struct event_source from, const char *who, enum space space, uint64_t free)
{
    static const char *const texts[] = {"has enough free space again", "is nearly full", "is full"};
    static const enum event_severity severities[] = {EVENT_INFO, EVENT_WARNING, EVENT_ERROR};

    event_change(s, from, space, severities[space], "the disk of %s %" PRIu32 " %s: %" PRIu64 " MiB free", who, from.subject, texts[space],
                 free >> 20);
}

/* ---- this server ---- */

static void observe_quorum(struct meta_server *s, uint64_t now)
{
    struct events_server *ev = s->events;
    const struct event_source from = {EVENT_QUORUM, s->cfg.id};

    if (replica_leader(s->replica)) {
        event_change(s, from, NORMAL, EVENT_INFO, "metadata server %" PRIu32 " has a leader again after %" PRIu64 " s", s->cfg.id,
                     (uint64_t)((now - ev->leaderless_since) / NS_PER_S));
        ev->leaderless_since = 0;
    } else if (!ev->leaderless_since) {
        ev->leaderless_since = now;
    } else if (now - ev->leaderless_since >= LEADERLESS_NS + 2 * s->cfg.election_max_ms * NS_PER_MS) {
        event_change(s, from, ABNORMAL, EVENT_ERROR, "metadata server %" PRIu32 " has no leader: it cannot reach a majority", s->cfg.id);
    }
}

static void observe_self(struct meta_server *s, const struct replica_status *r)
{
    const struct event_source space = {EVENT_SERVER_SPACE, s->cfg.id}, damage = {EVENT_SERVER_DAMAGE, s->cfg.id};
    const char *what = s->check.store_bad ? "its database (kv) is corrupt on disk" : r->damage;

    observe_space(s, space, "metadata server", s->full ? SPACE_FULL : NEARLY_FULL(s->data_total, s->data_free) ? SPACE_LOW : SPACE_OK,
                  s->data_free);
    if (what)
        event_change(s, damage, ABNORMAL, EVENT_ERROR, "metadata server %" PRIu32 ": %s", s->cfg.id, what);
    else
        event_change(s, damage, NORMAL, EVENT_INFO, "metadata server %" PRIu32 " has been repaired", s->cfg.id);
}

/* ---- the cluster, as the leader sees it ---- */

static void observe_servers(struct meta_server *s, const struct replica_status *r, uint64_t now)
{
    for (unsigned i = 0; i < r->n_peers; i++) {
        const struct replica_peer_status *p = &r->peers[i];
        const struct event_source from = {EVENT_SERVER, p->id};
        const char *endpoint = p->endpoint ? p->endpoint : "?";

        if (p->self || (p->heard_ms <= MEMBER_DOWN_MS && p->message_at >= s->lead->began))
            event_change(s, from, NORMAL, EVENT_INFO, "metadata server %" PRIu32 " (%s) is back", p->id, endpoint);
        else if (p->heard_ms > MEMBER_DOWN_MS && now - s->lead->began >= MEMBER_DOWN_MS * NS_PER_MS && (p->voter || p->message_at))
            event_change(s, from, ABNORMAL, EVENT_WARNING, "metadata server %" PRIu32 " (%s) is down", p->id, endpoint);
    }
}

/* A total that has fallen belongs to a new disk, and so all of it is news. */
static void observe_total(struct meta_server *s, struct event_source from, uint64_t total, enum event_severity severity, const char *verb)
{
    uint64_t known = event_state(s, from), more = total > known ? total - known : total;

    if (more)
        event_change(s, from, total, severity, "storage node %" PRIu32 " %s %" PRIu64 " corrupt block%s", from.subject, verb, more,
                     plural(more));
}

static void observe_disk(struct meta_server *s, uint32_t node, const struct meta_store *h)
{
    const struct event_source disk = {EVENT_NODE_DISK, node}, unrepaired = {EVENT_UNREPAIRED, node};
    bool low = (h->flags & STORE_NEARLY_FULL) || NEARLY_FULL(h->capacity, h->free);

    observe_space(s, (struct event_source){EVENT_NODE_SPACE, node}, "storage node",
                  h->flags & STORE_FULL ? SPACE_FULL : low ? SPACE_LOW : SPACE_OK, h->free);
    if (h->flags & STORE_DISK_ERROR)
        event_change(s, disk, ABNORMAL, EVENT_ERROR, "storage node %" PRIu32 " reports disk errors", node);
    else
        event_change(s, disk, NORMAL, EVENT_INFO, "storage node %" PRIu32 " no longer reports disk errors", node);
    observe_total(s, (struct event_source){EVENT_CORRUPT, node}, h->found, EVENT_WARNING, "found");
    observe_total(s, (struct event_source){EVENT_REPAIRED, node}, h->repaired, EVENT_INFO, "repaired");
    if (h->unrepaired)
        event_change(s, unrepaired, ABNORMAL, EVENT_ERROR, "storage node %" PRIu32 " has corrupt chunks that it could not repair", node);
    else
        event_change(s, unrepaired, NORMAL, EVENT_INFO, "storage node %" PRIu32 " no longer has unrepaired chunks", node);
}

static void observe_nodes(struct meta_server *s, uint64_t now)
{
    uint32_t n;
    const struct fsm_store *st = fsm_stores(s->fsm, &n);

    for (uint32_t i = 0; i < n; i++) {
        const struct meta_store *h = store_find_health(s, st[i].store);
        const struct event_source from = {EVENT_NODE, st[i].node};
        bool starting = h && h->came_at && now - h->came_at < s->cfg.store_down_ms * NS_PER_MS;

        if (st[i].state == STORE_REPLACED)
            continue;
        if (h && h->heard_at >= s->lead->began && store_up(s, st[i].store)) {
            event_change(s, from, NORMAL, EVENT_INFO, "storage node %" PRIu32 " (%s) is back", st[i].node, st[i].endpoint);
            observe_disk(s, st[i].node, h);
        } else if (!starting && !store_may_live(s, st[i].store)) {
            event_change(s, from, ABNORMAL, EVENT_WARNING, "storage node %" PRIu32 " (%s) is down", st[i].node, st[i].endpoint);
        }
    }
}

/* A storage node that holds a replica of the moving group and has failed; 0 if the group only moves to balance or drain. */
static uint32_t failed_holder(struct meta_server *s, const struct map_pg *pg)
{
    for (unsigned v = 0; v < pg->n; v++) {
        const struct fsm_store *st = fsm_store(s->fsm, pg->voters[v]);
        const struct meta_store *h = store_find_health(s, pg->voters[v]);

        if (st && (st->state == STORE_REPLACED || !store_may_live(s, st->store) || (h && (h->flags & STORE_DISK_ERROR))))
            return st->node;
    }
    return 0;
}

static void observe_movement(struct meta_server *s)
{
    const struct event_source from = {EVENT_REBUILD, 0};
    uint64_t was = event_state(s, from);
    uint32_t moving = 0, failed = 0;
    bool grows = false;
    const char *kinds = layout_count(fsm_groups(s->fsm).classes) ? "placement or holder" : "placement";
    const char *movement = was == MOVEMENT_REBUILD ? "rebuild" : "rebalancing", *lost = NULL;

    FOR_EACH_GROUP(it, fsm_groups(s->fsm)) {
        const struct map_pg *pg = it.group;

        if (!it.layout && map_pg_narrows(pg)) /* That recreates no replica. */
            continue;
        moving += pg->n_next > 0;
        grows = grows || (pg->n_next > pg->n && pg->n < pg->quorums.n);
        if (pg->n_next && !failed) {
            failed = failed_holder(s, pg);
            lost = it.layout ? "fragments" : "replicas";
        }
    }
    if (failed)
        event_change(s, from, MOVEMENT_REBUILD, EVENT_WARNING, "rebuild started: the %s of storage node %" PRIu32 " are being "
                     "recreated", lost, failed);
    else if (grows)
        event_change(s, from, MOVEMENT_REBUILD, EVENT_WARNING, "rebuild started: missing replicas are being recreated");
    else if (moving && was == MOVEMENT_NONE)
        event_change(s, from, MOVEMENT_REBALANCE, EVENT_INFO, "rebalancing started: %s groups are moving between storage nodes", kinds);
    else if (!moving && s->lead->plan_stuck)
        event_change(s, from, MOVEMENT_NONE, EVENT_WARNING, "%s ended, but some %s groups have no storage node to move to", movement,
                     kinds);
    else if (!moving && s->lead->plan_idle)
        event_change(s, from, MOVEMENT_NONE, EVENT_INFO, "%s ended", movement);
}

static void note_election(void *found, const struct cluster_event *e)
{
    *(bool *)found = *(bool *)found || e->topic == EVENT_ELECTION;
}

/* When all servers stop at once, none is left to report the others. The first leader afterwards has never known another. */
static void observe_cold_start(struct meta_server *s)
{
    bool ran_before = false;

    if (s->events->followed || s->events->elected_term)
        return;
    fsm_events(s->fsm, note_election, &ran_before);
    if (ran_before)
        event_add(s, (struct event_source){EVENT_QUORUM, s->cfg.id}, EVENT_ERROR, "the cluster was down, as after a power cut: metadata "
                  "server %" PRIu32 " restarted and found no leader", s->cfg.id);
}

void events_observe(struct meta_server *s)
{
    struct events_server *ev = s->events;
    uint64_t now = env_now(s->env);
    struct replica_status r = {0};

    if (server_ready(s) && ev->elected_term != s->lead->term)
        observe_cold_start(s);
    election_observe(s);
    stalls_observe(s);
    if (now < ev->observe_at)
        return;
    ev->observe_at = now + OBSERVE_NS;
    replica_get_status(s->replica, &r);
    observe_quorum(s, now);
    observe_self(s, &r);
    if (!server_ready(s))
        return;
    observe_servers(s, &r, now);
    observe_nodes(s, now);
    observe_movement(s);
    early_expiry_observe(s);
}

void event_client(struct meta_server *s, uint64_t session, const char *what)
{
    struct fsm_session f;
    const char *client = fsm_session(s->fsm, session, &f) && f.client ? f.client : "";
    char *name = text_quote(client, MIN(strlen(client), (size_t)EVENT_TEXT_MAX / 2));

    event_add(s, (struct event_source){EVENT_CLIENT, 0}, EVENT_WARNING, "client %s %s", name, what);
    free(name);
}
