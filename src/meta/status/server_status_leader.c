/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader's part of the status document: its view of the metadata servers, the storage nodes, the placement groups and the clients,
 * with the problems that it sees in them. Each feature adds its own part.
 */
#include "meta/server/server_expiry.h"
#include "meta/clients/server_clients.h"
#include "meta/retention/retention.h"
#include "meta/server/server_internal.h"

#include <inttypes.h>

#include "common/base/text.h"
#include "common/wire/map_work.h"
#include "meta/class/class.h"
#include "meta/class/migration.h"
#include "meta/fsm/store_index.h"
#include "meta/replica/replica_probes.h"
#include "meta/server/server_backup.h"
#include "meta/nodes/losses.h"
#include "meta/nodes/server_capacity.h"
#include "meta/nodes/server_lagging.h"
#include "meta/nodes/server_promises.h"
#include "meta/nodes/server_replication.h"
#include "meta/restore/server_salvage.h"
#include "meta/nodes/server_shared_devices.h"
#include "meta/nodes/server_shortage.h"
#include "meta/status/server_status_holders.h"

#define ORPHANS_COUNTED 256
#define SILENT_PROBLEMS_MAX 1000u /* Commands report silent clients from `silent_sessions`, which is complete and much shorter. */

/* ---- metadata servers ---- */

static void check_member(struct meta_status *d, const struct replica_peer_status *p, bool silent)
{
    const char *endpoint = p->endpoint ? p->endpoint : "?";

    if (silent)
        problem_add(d, PROBLEM_SERVER_DOWN, p->id, "metadata server %u (%s) is down", p->id, endpoint);
    else if (p->snapshot_refusals > 1) /* one may have been damaged on the way */
        problem_add(d, PROBLEM_SERVER_REBUILD_FAILED, p->id, "metadata server %u (%s) cannot be rebuilt: it rejects the leader's Raft "
                    "snapshot", p->id, endpoint);
    else if (p->standby)
        problem_add(d, PROBLEM_SERVER_STANDBY, p->id, "metadata server %u was added as a learner and does not vote yet", p->id);
    else if (!p->voter || p->blank)
        problem_add(d, PROBLEM_SERVER_REBUILDING, p->id, "metadata server %u is being rebuilt and does not vote yet", p->id);
    else if (p->lag > 50000)
        problem_add(d, PROBLEM_SERVER_LAGGING, p->id, "metadata server %u is %" PRIu64 " log entries behind the leader", p->id, p->lag);
}

static void add_members(struct meta_server *s, struct meta_status *d, const struct replica_status *r)
{
    uint32_t too_old = level_blocked_by(s);
    unsigned away = 0, voters = 0;

    for (const struct replica_peer_status *p = r->peers; p < r->peers + r->n_peers; p++) {
        struct status_member *m = STATUS_APPEND(&d->pool, d->members);
        bool silent = !p->self && p->heard_ms > MEMBER_DOWN_MS;

        *m = (struct status_member){.id = p->id, .endpoint = p->endpoint, .learner = !p->voter, .state_text = p->state, .full = p->full,
                                    .machine = replica_machine(s->replica, p->id), .seen = uptime_of_member(s, p->id)};
        STATUS_SET(m, standby, p->standby);
        STATUS_SET(m, match, p->match);
        STATUS_SET(m, lag, p->lag);
        STATUS_SET(m, silent_ms, p->self ? 0 : p->heard_ms);
        STATUS_SET(m, state, status_word_value(member_state_words, p->state));
        STATUS_SET(m, snapshot_bytes, p->snapshot_bytes);
        STATUS_SET(m, snapshot_refusals, p->snapshot_refusals);
        STATUS_SET(m, behind_ms, member_lag_ms(s, p->id));
        m->has.links = !p->self && status_links(s, &d->pool, r, p->id, &m->links);
        voters += p->voter;
        away += p->voter && silent;
        if (p->id == too_old)
            problem_add(d, PROBLEM_SERVER_OLD_VERSION, p->id, "metadata server %u runs an older version of Tercet, or is down", p->id);
        check_member(d, p, silent);
    }
    if (voters && 2 * (voters - away) <= voters)
        problem_add(d, PROBLEM_NO_QUORUM, 0, "no quorum: %u of %u metadata servers are down", away, voters);
}

/* ---- storage nodes ---- */

static enum node_state state_of(struct meta_server *s, const struct fsm_store *st, uint64_t silent_ms)
{
    if (st->state == STORE_REPLACED)
        return NODE_REPLACED;
    if (!store_may_live(s, st->store))
        return NODE_DOWN;
    return silent_ms >= s->cfg.store_suspect_ms ? NODE_SUSPECT : NODE_UP;
}

static unsigned flags_of(uint32_t reported)
{
    static const uint32_t bits[] = {[NODE_FULL] = STORE_FULL, [NODE_NEARLY_FULL] = STORE_NEARLY_FULL, [NODE_DISK_ERROR] = STORE_DISK_ERROR,
                                    [NODE_FEW_FILES] = STORE_FEW_FILES, [NODE_FAST_DEVICE_LOW] = STORE_FAST_LIMITS,
                                    [NODE_SYSTEM_DISK] = STORE_SYSTEM_DISK, [NODE_FAST_DEVICE_ERROR] = STORE_FAST_ERROR,
                                    [NODE_INDEX_GAPS] = STORE_INDEX_GAPS};
    unsigned flags = 0;

    for (unsigned flag = 0; flag < ARRAY_SIZE(bits); flag++)
        flags |= reported & bits[flag] ? STATUS_BIT(flag) : 0;
    return flags;
}

/* Counts, for each node, the clients that get no reply from it although it sends heartbeats. `stores` is in the order of fsm_stores(). */
static void count_mute(struct meta_server *s, struct meta_status *d)
{
    uint32_t n;
    const struct fsm_store *all = fsm_stores(s->fsm, &n);

    for (struct meta_session *x = s->lead ? s->lead->sessions : NULL; x; x = x->hh.next) {
        for (unsigned i = 0; i < x->n_mute && !session_silent(s, x); i++) {
            const struct fsm_store *st = fsm_store(s->fsm, x->mute[i]);
            struct status_node *node = st ? &d->stores.items[st - all] : NULL;

            if (node && node->state == NODE_UP)
                node->mute_to++;
        }
    }
}

/* The node's verdict is that of its worst disk. */
static void add_devices(struct meta_status *d, const struct node_devices *devices, struct status_node *n)
{
    static const enum smart_verdict verdicts[] = {[DISK_VERDICT_PASSED] = SMART_PASSED, [DISK_VERDICT_FAILING] = SMART_FAILING,
                                                  [DISK_VERDICT_TEMPERATURE] = SMART_TEMPERATURE};
    static const unsigned badness[] = {[SMART_PASSED] = 0, [SMART_UNKNOWN] = 1, [SMART_TEMPERATURE] = 2, [SMART_FAILING] = 3};

    n->device = devices->device;
    n->fast_device = devices->fast_device;
    n->smart = devices->n_disks ? SMART_PASSED : SMART_UNKNOWN;
    for (const struct node_disk *k = devices->disks; k < devices->disks + devices->n_disks; k++) {
        *STATUS_APPEND(&d->pool, n->disks) = (struct status_node_disk){.device = k->device, .fast = k->fast, .smart = verdicts[k->verdict],
                                                                       .model = k->model, .serial = k->serial};
        if (badness[verdicts[k->verdict]] > badness[n->smart])
            n->smart = verdicts[k->verdict];
    }
}

/* Adds what the node has reported to this leader. */
static void add_health(struct meta_server *s, const struct fsm_store *st, const struct meta_store *h, struct status_node *n)
{
    if (h->heard_at) {
        n->silent_ms = (env_now(s->env) - h->heard_at) / NS_PER_MS;
        n->version = h->version[0] ? h->version : UNNUMBERED_VERSION; /* every build that reports no version calls itself 0.1.0 */
    }
    n->build_commit = h->commit;
    n->machine = h->machine;
    n->capacity = h->capacity;
    n->free = h->free;
    n->used = h->used;
    n->fragment_bytes = h->fragment_bytes;
    n->chunks = h->chunks;
    n->behind = h->behind;
    n->behind_groups = h->behind_groups;
    n->flags = flags_of(h->flags);
    n->map_epoch = h->map_epoch;
    n->share = h->quota;
    n->kept_chunks = h->kept_chunks;
    n->reached = h->reach.start == st->start && store_reached(h);
    n->scrub = (struct status_node_scrub){.found = h->found, .repaired = h->repaired, .unrepaired = h->unrepaired, .scrubbed = h->scrubbed,
                                          .permille = h->scrub_permille, .aside = h->aside, .aside_bytes = h->aside_bytes,
                                          .newly_repaired = h->newly_repaired, .lost = h->lost};
    if (h->has_clock)
        n->time = clock_time_of(&h->clock);
    if (h->drain_of && st->admin == STORE_DRAIN)
        n->drain = (struct status_drain){.present = true, .of = h->drain_of, .since_ms = (env_now(s->env) - h->drain_at) / NS_PER_MS};
}

static void check_node(struct meta_status *d, const struct status_node *n, bool acknowledged)
{
    if (n->state == NODE_DOWN)
        problem_add(d, PROBLEM_NODE_DOWN, n->node, "storage node %u (%s) is down", n->node, n->endpoint);
    if (n->state != NODE_UP)
        return;
    if (n->behind)
        problem_add(d, PROBLEM_NODE_CATCHING_UP, n->node, "storage node %u is catching up", n->node);
    if (n->scrub.unrepaired)
        problem_add(d, PROBLEM_NODE_CORRUPT, n->node, "storage node %u has %" PRIu64 " corrupt chunks that could not be repaired", n->node,
                    n->scrub.unrepaired)->severity = acknowledged && n->scrub.unrepaired == n->scrub.lost ? SEVERITY_INFO : SEVERITY_ERROR;
    if (n->kept_chunks)
        problem_add(d, PROBLEM_NODE_KEEPS_CHUNKS, n->node, "storage node %u keeps %" PRIu64 " chunks whose current replicas are corrupt or "
                    "incomplete", n->node, n->kept_chunks);
    if (n->scrub.aside)
        problem_add(d, PROBLEM_NODE_QUARANTINE, n->node, "storage node %u has quarantined %" PRIu64 " MiB of corrupt files", n->node,
                    n->scrub.aside_bytes >> 20);
    if (node_has_flag(n, NODE_INDEX_GAPS))
        problem_add(d, PROBLEM_NODE_INDEX_GAPS, n->node, "storage node %u has lost entries of its index to corruption", n->node);
    if (node_has_flag(n, NODE_DISK_ERROR))
        problem_add(d, PROBLEM_NODE_DISK_ERROR, n->node, "storage node %u reports disk errors", n->node)->severity = SEVERITY_ERROR;
    if (node_has_flag(n, NODE_FULL))
        problem_add(d, PROBLEM_NODE_FULL, n->node, "storage node %u is full", n->node);
    else if (node_has_flag(n, NODE_NEARLY_FULL) || NEARLY_FULL(n->capacity, n->free))
        problem_add(d, PROBLEM_NODE_NEARLY_FULL, n->node, "the disk of storage node %u is nearly full: %" PRIu64 " MiB free", n->node,
                    n->free >> 20);
}

static void add_node(struct meta_server *s, struct meta_status *d, const struct fsm_store *st, const struct group_counts *c)
{
    const struct meta_store *h = store_find_health(s, st->store);
    struct status_node *n = STATUS_APPEND(&d->pool, d->stores);
    const enum disk_kind kind = s->lead ? node_disk_kind(s, st->store) : DISK_ANY;

    *n = (struct status_node){.node = st->node, .store = st->store, .endpoint = st->endpoint, .zone = st->zone, .silent_ms = INT64_MAX,
                              .capacity = st->capacity, .seen = uptime_of_store(s, h), .pgs = c->pgs, .leaving = c->leaving,
                              .coming = c->coming, .holder_groups = c->holder_groups};
    n->shared_device = node_shared_device(s, st->store);
    n->kind = kind == DISK_ANY ? NULL : disk_kind_name(kind);
    n->admin = st->admin == STORE_DRAIN ? ADMIN_DRAIN : st->admin == STORE_MAINTENANCE ? ADMIN_MAINTENANCE : ADMIN_IN;
    if (st->admin == STORE_DRAIN) /* A drain also waits for the former replicas, whichever release is watching it (PROTOCOL 6.12). */
        n->pgs = MAX(n->pgs + n->coming, (uint64_t)store_held_groups(s, st)) - n->coming;
    if (h) {
        add_health(s, st, h, n);
        add_devices(d, &h->devices, n);
    }
    n->state = state_of(s, st, n->silent_ms);
    check_node(d, n, h && h->acknowledged);
}

static void add_nodes(struct meta_server *s, struct meta_status *d)
{
    uint32_t n, up = 0, too_old = snapshots_blocked_by(s);
    const struct fsm_store *st = fsm_stores(s->fsm, &n);
    struct group_counts *counts = status_keep(&d->pool, tc_calloc(n + 1, sizeof *counts));
    size_t first;

    d->replica_sets = replica_sets_json(s, counts);
    holders_status(s, d, counts);
    for (uint32_t i = 0; i < n; i++) {
        up += st[i].state != STORE_REPLACED && store_up(s, st[i].store);
        add_node(s, d, &st[i], &counts[i]);
        if (st[i].node == too_old)
            problem_add(d, PROBLEM_NODE_OLD_VERSION, too_old, "storage node %u runs an older version of Tercet, or is down", too_old);
    }
    count_mute(s, d);
    lagging_status(s, d);
    d->stores_unheard = s->lead && stores_unheard(s);
    if (s->lead)
        d->placement = (struct status_placement){.idle = s->lead->plan_idle, .waiting = s->lead->plan_waiting,
                                                 .stuck = s->lead->plan_stuck, .stalled = s->lead->plan_stalled,
                                                 .withheld = s->lead->plan_withheld,
                                                 .crowded = fsm_has_table(s->fsm) && layout_is_crowded(s, NULL),
                                                 .spilling = default_disks_now(s) != default_disks(s)};
    first = d->problems.n;
    replacement_problems(s, d);
    d->newcomers = problems_from(&d->problems, first);
    first = d->problems.n;
    reachability_problems(s, d);
    d->unreachable = problems_from(&d->problems, first);
    if (!fsm_has_table(s->fsm))
        problem_add(d, PROBLEM_TOO_FEW_NODES, 0, "waiting for storage nodes: %u of %u are up", up, d->n);
}

/* ---- placement groups ---- */

static void list_pg(struct meta_status *d, uint32_t index, const struct map_pg *p)
{
    struct status_pg *pg = STATUS_APPEND(&d->pool, d->pg_list);

    *pg = (struct status_pg){.pg = index, .epoch = p->epoch, .moving = p->n_next > 0};
    for (unsigned v = 0; v < p->n; v++) {
        const char *store = status_format(&d->pool, "%016" PRIx64, p->voters[v]);

        *STATUS_APPEND(&d->pool, pg->voters) = store;
    }
}

static void add_pgs(struct meta_server *s, struct meta_status *d, bool each)
{
    bool unheard = !s->lead || stores_unheard(s); /* a new leader does not declare data unavailable before it has listened */
    struct status_pg_counts *c = &d->pgs;
    const struct map_pg *p;
    uint32_t n;
    const struct fsm_store *all = fsm_stores(s->fsm, &n);
    struct store_index index = STORE_INDEX_OF(all, n);
    struct {
        bool up, full, was_full;
    } *nodes = status_keep(&d->pool, tc_calloc(n + 1, sizeof *nodes));

    for (uint32_t i = 0; i < n; i++) {
        const struct meta_store *h = store_up(s, all[i].store) ? store_find_health(s, all[i].store) : NULL;

        if (h)
            nodes[i] = (typeof(*nodes)){true, h->flags & STORE_FULL, h->was_full};
    }
    d->has.pg_list = each;
    count_table_pass((uint32_t)d->pg_count, (uint32_t)d->n);
    for (uint32_t i = 0; (p = fsm_pg(s->fsm, i)); i++) {
        unsigned up = 0, full = 0, were_full = 0;

        for (unsigned v = 0; v < p->n; v++) {
            const uint32_t at = store_index_find(&index, p->voters[v]);

            up += nodes[at].up;
            full += nodes[at].full;
            were_full += nodes[at].was_full;
        }
        c->full += full && up - full < p->quorums.w;
        c->total++;
        c->undersized += p->n < p->quorums.w;
        c->rebuilding += p->n_next && up < MIN(p->quorums.n, p->next_quorums.n) && up >= MAX(p->quorums.w, p->quorums.r);
        if ((unheard ? p->n : up) < MAX(p->quorums.w, p->quorums.r))
            c->unavailable++;
        else if (p->n_next)
            c->moving++;
        else if (up < p->quorums.n)
            c->degraded++;
        else if (were_full && p->quorums.w < p->n)
            c->incomplete++;
        else
            c->healthy++;
        if (each)
            list_pg(d, i, p);
    }
    store_index_fini(&index);
    c->degraded += c->incomplete;
    if (c->unavailable)
        problem_add(d, PROBLEM_PGS_UNAVAILABLE, 0, "no quorum for %" PRIu64 " of %" PRIu64 " placement groups: reads and writes of their "
                    "data are blocked", c->unavailable, c->total);
}

/* ---- clients and features ---- */

/* Mounts that are silent: nobody has had to wait for them yet, so their sessions live. Returns how many files they were
 * writing; each becomes unclean when somebody uses it, or after an hour. */
static uint64_t add_silent(struct meta_server *s, struct meta_status *d)
{
    json_t *by_client = NULL;
    struct fsm_session f;
    uint64_t files = 0, problems = 0;

    for (struct meta_session *x = s->lead->sessions; x; x = x->hh.next) {
        struct status_silent_session c = {.silent_ms = (env_now(s->env) - x->heard_at) / NS_PER_MS};

        if (!session_silent(s, x) || !fsm_session(s->fsm, x->lease.id, &f))
            continue;
        files += f.n_x;
        by_client = by_client ? by_client : sessions_by_client(s);
        if (session_superseded(by_client, &f))
            continue;
        c.client = status_client_name(d, &f);
        c.writing = f.n_x;
        c.locked_out = keys_locked_out(s, x);
        *STATUS_APPEND(&d->pool, d->silent_sessions) = c;
        if ((c.writing || c.silent_ms <= UINT64_C(3600) * 1000) && !c.locked_out && ++problems <= SILENT_PROBLEMS_MAX)
            problem_add(d, PROBLEM_CLIENT_SILENT, 0, "client %s has not responded for %" PRIu64 " s; it had %" PRIu64 " files open for "
                        "writing", f.client ? f.client : "?", c.silent_ms / 1000, c.writing)->subject.name = c.client;
    }
    if (problems > SILENT_PROBLEMS_MAX)
        problem_add(d, PROBLEM_CLIENT_SILENT, 0, "%" PRIu64 " clients have stopped responding, of which only the first %u are named here",
                    problems, SILENT_PROBLEMS_MAX);
    json_decref(by_client);
    return files;
}

static void add_features(struct meta_server *s, struct meta_status *d)
{
    uint64_t inos[ORPHANS_COUNTED];

    capacity_status(s, d);
    migration_status(s, d);
    losses_status(s, d);
    keys_status(s, d);
    quotas_status(s, d);
    expiry_problems(s, d);
    d->unclean = MAX(s->lead->unclean_count, s->lead->unclean_seen) + add_silent(s, d);
    fenced_status(s, d);
    backups_status(s, d);
    protection_status(s, d);
    retention_status(s, d);
    survey_status(s, d);
    salvage_status(s, d);
    client_versions_status(s, d);
    d->orphans = fsm_orphans(s->fsm, 0, inos, ORPHANS_COUNTED);
    d->sessions = HASH_COUNT(s->lead->sessions);
    d->leases = leases_refs(s->lead->leases);
    if (d->unclean)
        problem_add(d, PROBLEM_FILES_UNCLEAN, 0, "%" PRIu64 " files are unclean: a client disconnected while writing to them", d->unclean)
            ->severity = SEVERITY_WARNING;
}

static void add_settings(struct meta_server *s, struct meta_status *d)
{
    const struct genesis *g = fsm_genesis(s->fsm);

    d->name = status_keep(&d->pool, text_to_utf8(g->name.p, g->name.n));
    d->n = g->n;
    d->w = g->w;
    d->r = g->r;
    d->pg_count = g->pg_count;
    d->members_formatted = g->members.n;
    d->stores_configured = g->stores;
    d->level = fsm_level(s->fsm);
    d->level_available = level_can_rise(s) ? LEVEL_FORMATTED : 0;
    d->names = fsm_settings(s->fsm)->names == NAMES_BEHIND ? METADATA_ASYNCHRONOUS : METADATA_SYNCHRONOUS;
    d->open_to_all = fsm_keys(s->fsm)->plaintext == PLAINTEXT_EVERYWHERE;
    d->election_ms = s->cfg.election_min_ms;
    d->failure_detection = (struct status_detection){.heartbeat_ms = s->cfg.store_beat_ms, .suspect_ms = s->cfg.store_suspect_ms,
                                                     .down_ms = s->cfg.store_down_ms};
}

void leader_status(struct meta_server *s, struct meta_status *d, const struct replica_status *r, bool each_pg)
{
    uint64_t blocks;
    uint32_t other;

    if (s->lead)
        uptime_sample(s);
    add_settings(s, d);
    d->map_epoch = fsm_map_epoch(s->fsm);
    add_members(s, d, r);
    d->refuses_new = !replica_has_room(s->replica, &other);
    add_nodes(s, d);
    add_pgs(s, d, each_pg);
    replication_status(s, d);
    if (d->open_to_all)
        problem_add(d, PROBLEM_AUTH_DISABLED, 0, "authentication is disabled: anyone who can reach the cluster's ports can read and modify "
                    "all data");
    fsm_usage(s->fsm, &d->inodes, &blocks);
    d->bytes = blocks * BLOCK_SIZE;
    fsm_trash_usage(s->fsm, &d->trash.names, &blocks);
    d->trash.bytes = blocks * BLOCK_SIZE;
    store_capacity(s, &d->capacity.total, &d->capacity.free, &d->capacity.used);
    if (s->lead)
        add_features(s, d);
    d->counters = (struct status_counters){.requests = s->n.requests, .reads = s->n.reads, .mutations = s->n.mutations,
                                           .proposals = s->n.proposals, .recalls = s->n.recalls, .recall_resends = s->n.recall_resends,
                                           .expired = s->n.expired, .taken = s->n.taken, .bad = s->n.bad};
}
