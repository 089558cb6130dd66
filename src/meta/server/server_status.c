/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What any member answers: STATUS (docs/reference/status.md has the document), WHO_LEADS, FORMAT.
 */
#include "meta/server/server_clients.h"
#include "meta/server/server_internal.h"

#include <stdio.h>

#include "common/base/json_any.h"
#include "meta/replica/replica_probes.h"
#include "meta/server/server_backup.h"
#include "meta/server/server_history.h"
#include "meta/server/server_capacity.h"
#include "meta/server/server_replication.h"
#include "meta/server/server_salvage.h"

static json_t *num(uint64_t v)
{
    return json_integer((json_int_t)(v > INT64_MAX ? INT64_MAX : v));
}

static json_t *hex(const uint8_t *p, size_t n)
{
    char text[65];

    for (size_t i = 0; i < n && i < 32; i++)
        snprintf(text + 2 * i, 3, "%02x", p[i]);
    return json_string(text);
}

/* ---- problems ---- */

static void problem(json_t *list, const char *severity, const char *cure, const char *fmt, ...) TC_PRINTF(4, 5);

static void problem(json_t *list, const char *severity, const char *cure, const char *fmt, ...)
{
    char what[256];
    va_list ap;

    va_start(ap, fmt);
    vsnprintf(what, sizeof(what), fmt, ap);
    va_end(ap);
    json_array_append_new(list, json_pack("{s:s,s:o,s:o}", "severity", severity, "what", json_name(what), "cure", json_name(cure)));
}

/* ---- any member ---- */

static const char *role_of(const struct replica_status *r)
{
    if (!r->formatted)
        return "blank";
    if (strcmp(r->role, "leader") == 0)
        return "leader";
    if (strcmp(r->role, "follower") != 0)
        return "candidate";
    return r->voter ? "follower" : "learner";
}

#define STORE_BAD_CURE "back up the metadata now with `tercet meta dump FILE`, add metadata servers if possible, and check the disk"

#define PARTED "the leader is missing changes that were committed here, because it belongs to the servers that `tercet meta recover` " \
               "abandoned"
#define PARTED_CURE "stop all metadata servers now and keep their data directories. Start this one alone, then start the others with " \
                    "empty directories, as the backup and recovery guide describes. If it is restarted alongside them, it discards its " \
                    "changes"

static void status_damage(struct meta_server *s, json_t *j, const struct replica_status *r, json_t *problems)
{
    const char *what = s->failed ? "its disk has failed" : r->parted ? PARTED : r->damage;
    const char *cure = s->failed ? "check its log, replace the disk if it is faulty, and restart the server"
                       : r->parted ? PARTED_CURE : "check its disk; it is rebuilt automatically as long as a majority of the metadata "
                           "servers is running. The corrupt files are quarantined in aside-N in its data directory";
    struct aside aside = aside_keeper_now(s->kept);

    if (what) {
        json_object_set_new(j, "trouble", json_string(what));
        json_object_set_new(j, "trouble_cure", json_string(cure));
        problem(problems, "error", cure, "metadata server %u: %s", s->cfg.id, what);
    }
    if (s->fsm && fsm_loading(s->fsm)) {
        json_object_set_new(j, "loading", json_true());
        problem(problems, "error", "wait for `tercet meta load FILE` to finish, or run it again if it was interrupted",
                "a metadata dump is being loaded; clients are blocked until it is complete");
    }
    json_object_set_new(j, "check", json_pack("{s:b,s:o,s:o}", "running", s->check.running, "found", num(s->check.found),
                                              "ended", num(s->check.ended)));
    if (s->check.store_bad && !s->failed) {
        json_object_set_new(j, "trouble", json_string("its database (kv) is corrupt on disk"));
        json_object_set_new(j, "trouble_cure", json_string(STORE_BAD_CURE));
        problem(problems, "error", STORE_BAD_CURE, "metadata server %u: its database (kv) is corrupt on disk", s->cfg.id);
    }
    if (s->aside && (aside.n || aside.busy)) {
        json_object_set_new(j, "aside_bytes", num(aside.bytes));
        json_object_set_new(j, "aside", json_name(s->aside));
        json_object_set_new(j, "aside_why", json_name(s->aside_why));
    }
}

/* Of a member that has nothing but its genesis: with it a format that was interrupted is brought to its end. */
static json_t *genesis_hex(struct slice genesis)
{
    const uint8_t *bytes = genesis.data;
    char *text = tc_malloc(2 * genesis.len + 1);
    json_t *j;

    for (size_t i = 0; i < genesis.len; i++)
        snprintf(text + 2 * i, 3, "%02x", bytes[i]);
    j = json_string(text);
    free(text);
    return j;
}

/* The command in @genesis, its body decoded. */
static int genesis_read(struct meta_server *s, struct slice genesis, struct wire_bin *ret_body, struct genesis *ret)
{
    struct command cmd;
    int r = wire_decode(genesis, &command_schema, &s->arena, &cmd);

    if (r == 0)
        r = wire_decode(slice_of(cmd.body.p, cmd.body.n), &genesis_schema, &s->arena, ret);
    if (r == 0)
        *ret_body = cmd.body;
    return r;
}

/* The servers as of the last entry that is applied here. */
static void status_group(struct meta_server *s, json_t *j)
{
    json_t *list = json_array();
    const struct member_info *m;
    uint32_t n;

    m = fsm_members(s->fsm, &n);
    for (uint32_t i = 0; i < n; i++)
        json_array_append_new(list, json_pack("{s:o,s:s%,s:b}", "id", num(m[i].id), "endpoint", m[i].endpoint.p,
                                              (size_t)m[i].endpoint.n, "learner", m[i].learner));
    json_object_set_new(j, "group", list);
}

/* Without a leader, a restarted server applies nothing beyond its last checkpoint. Elections follow the newest membership in its log. */
static void status_logged_group(json_t *j, const struct replica_status *r)
{
    json_t *list = json_array();

    for (const struct replica_peer_status *p = r->peers; p < r->peers + r->n_peers; p++)
        json_array_append_new(list, json_pack("{s:o,s:s,s:b}", "id", num(p->id), "endpoint", p->endpoint ? p->endpoint : "", "learner",
                                              !p->voter));
    json_object_set_new(j, "group", list);
    json_object_set_new(j, "group_index", num(r->config_index));
}

/* Sets the key `links` of @j to what server @id receives from each of the others, unless its release does not report that. */
static void status_links(struct meta_server *s, json_t *j, const struct replica_status *r, uint32_t id)
{
    static const char *const states[] = {[REPLICA_CONTACT_UP] = "up", [REPLICA_CONTACT_PENDING] = "pending",
                                         [REPLICA_CONTACT_DOWN] = "down"};
    json_t *list;

    if (!replica_sends_probes(s->replica, id))
        return;
    list = json_array();
    for (unsigned i = 0; i < r->n_peers; i++) {
        struct replica_contact c = replica_contact(s->replica, r->peers[i].id, id);

        if (r->peers[i].id != id)
            json_array_append_new(list, json_pack("{s:o,s:s,s:o}", "id", num(r->peers[i].id), "state", states[c.state], "silent_ms",
                                                  num(c.silent_ms)));
    }
    json_object_set_new(j, "links", list);
}

static void status_member(struct meta_server *s, json_t *j, const struct replica_status *r, json_t *problems)
{
    const struct genesis *g = s->fsm ? fsm_genesis(s->fsm) : NULL;
    struct slice begun = replica_genesis(s->replica);
    struct genesis first;
    struct wire_bin body;

    json_object_set_new(j, "version", json_string(tc_version));
    json_object_set_new(j, "build_commit", json_string(tc_commit));
    json_object_set_new(j, "id", num(s->cfg.id));
    for (unsigned i = 0; i < s->n_members; i++)
        if (s->members[i].id == s->cfg.id)
            json_object_set_new(j, "endpoint", json_string(s->members[i].endpoint));
    json_object_set_new(j, "clock", num(env_realtime(s->env)));
    json_object_set_new(j, "time", clock_own_json(s));
    json_object_set_new(j, "formatted", json_boolean(r->formatted));
    if (g)
        json_object_set_new(j, "cluster", hex(g->cluster.p, g->cluster.n));
    if (r->formatted && !r->leader && (!g || r->config_index > r->applied))
        status_logged_group(j, r);
    else if (g && r->formatted)
        status_group(s, j);
    wire_arena_reset(&s->arena);
    if (begun.len && genesis_read(s, begun, &body, &first) == 0) {
        json_object_set_new(j, "cluster", hex(first.cluster.p, first.cluster.n));
        json_object_set_new(j, "genesis", genesis_hex(slice_of(body.p, body.n)));
    }
    json_object_set_new(j, "role", json_string(role_of(r)));
    json_object_set_new(j, "lease", json_boolean(r->lease && (server_ready(s) || history_objection(s))));
    if (history_objection(s))
        json_object_set_new(j, "history", json_string(history_objection(s)));
    json_object_set_new(j, "term", num(r->term));
    json_object_set_new(j, "leader", num(r->leader));
    if (replica_endpoint(s->replica, r->leader))
        json_object_set_new(j, "leader_endpoint", json_string(replica_endpoint(s->replica, r->leader)));
    status_links(s, j, r, s->cfg.id);
    json_object_set_new(j, "installing", json_boolean(r->installing));
    if (r->refused) {
        json_object_set_new(j, "snapshot_refused", json_string(tc_error_name(r->refused)));
        problem(problems, "error", r->refused == -TC_E_NOSPC ? "free up space on the filesystem that holds its data directory; the "
                "transfer is retried automatically"
                                                             : "check its disk and its log; the transfer is retried automatically",
                "metadata server %u cannot install the leader's Raft snapshot: %s", s->cfg.id, tc_error_name(r->refused));
    }
    json_object_set_new(j, "first", num(r->first));
    json_object_set_new(j, "last", num(r->last));
    json_object_set_new(j, "commit", num(r->commit));
    json_object_set_new(j, "applied", num(s->fsm ? fsm_applied(s->fsm) : 0));
    json_object_set_new(j, "checkpoint", num(s->checkpoint_index));
    json_object_set_new(j, "log_bytes", num(r->log_bytes));
    status_damage(s, j, r, problems);
    if (r->outgrown)
        problem(problems, "error", "upgrade it to the version that the other metadata servers run",
                "metadata server %u cannot participate: its version is too old for this cluster", s->cfg.id);
    if (r->wrong_cluster)
        problem(problems, "error", "check that every metadata server uses this cluster's configuration and data directory",
                "metadata server %u is receiving messages from another cluster", s->cfg.id);
    if (r->wrong_cluster)
        json_object_set_new(j, "wrong_cluster", json_true());
    if (s->full)
        json_object_set_new(j, "full", json_true());
    if (NEARLY_FULL(s->data_total, s->data_free)) {
        json_object_set_new(j, "disk_free", num(s->data_free));
        problem(problems, "warning", "free up space on the filesystem that holds its data directory, or move the directory to a larger "
                "disk",
                "the disk of metadata server %u is nearly full: %llu MiB free", s->cfg.id, (unsigned long long)(s->data_free >> 20));
    }
    if (members_outside(s))
        problem(problems, "info", "if it was just added, wait; otherwise stop it. To add it back, rename its data directory, start it "
                "and run `tercet meta add N`",
                "metadata server %u is not in the metadata cluster: it was removed, or it has not yet learned "
                "that it was added",
                s->cfg.id);
    if (!r->formatted)
        problem(problems, "error", "run `tercet format` if this is a new cluster; a server whose disk was replaced is rebuilt by the "
                "leader automatically",
                "metadata server %u is not formatted", s->cfg.id);
    else if (!r->leader)
        problem(problems, "error", "start the other metadata servers, or repair the network between them, until a majority is reachable",
                "metadata server %u has no leader: a majority of the metadata servers does not respond", s->cfg.id);
}

/* ---- the leader ---- */

static void set_if(json_t *o, const char *key, json_t *value)
{
    if (value)
        json_object_set_new(o, key, value);
}

static json_t *text_if_any(const char *text)
{
    return text[0] ? json_string(text) : NULL;
}

static void status_members(struct meta_server *s, json_t *j, const struct replica_status *r, json_t *problems)
{
    json_t *list = json_array();
    uint32_t too_old = level_blocked_by(s);
    unsigned away = 0, voters = 0;

    for (unsigned i = 0; i < r->n_peers; i++) {
        const struct replica_peer_status *p = &r->peers[i];
        bool silent = !p->self && p->heard_ms > MEMBER_DOWN_MS;

        json_array_append_new(
            list, json_pack("{s:o,s:s,s:b,s:b,s:o,s:o,s:o,s:s,s:o,s:o}", "id", num(p->id), "endpoint",
                            p->endpoint ? p->endpoint : "", "learner", !p->voter, "standby", p->standby, "match",
                            num(p->match), "lag", num(p->lag), "silent_ms", num(p->self ? 0 : p->heard_ms), "state",
                            p->state, "snapshot_bytes", num(p->snapshot_bytes),
                            "snapshot_refusals", num(p->snapshot_refusals)));
        json_object_set_new(json_array_get(list, i), "behind_ms", num(member_lag_ms(s, p->id)));
        set_if(json_array_get(list, i), "full", p->full ? json_true() : NULL);
        set_if(json_array_get(list, i), "machine", text_if_any(replica_machine(s->replica, p->id)));
        set_if(json_array_get(list, i), "seen", uptime_member_json(s, p->id));
        if (!p->self)
            status_links(s, json_array_get(list, i), r, p->id);
        voters += p->voter;
        away += p->voter && silent;
        if (p->id == too_old)
            problem(problems, "info", "upgrade or start it; some features are unavailable until all metadata servers support them",
                    "metadata server %u runs an older version of Tercet, or is down", p->id);
        if (silent)
            problem(problems, "warning", "start tercet-meta on that host, or check the network to it",
                    "metadata server %u (%s) is down", p->id, p->endpoint ? p->endpoint : "?");
        else if (p->snapshot_refusals > 1) /* one may have been damaged on the way */
            problem(problems, "error", "check its log; its disk may be full",
                    "metadata server %u (%s) cannot be rebuilt: it rejects the leader's Raft snapshot",
                    p->id, p->endpoint ? p->endpoint : "?");
        else if (p->standby)
            problem(problems, "info", "run `tercet meta promote N` once it has caught up",
                    "metadata server %u was added as a learner and does not vote yet",
                    p->id);
        else if (!p->voter || p->blank)
            problem(problems, "warning", "no action is needed; it votes again once it has caught up with the leader",
                    "metadata server %u is being rebuilt and does not vote yet",
                    p->id);
        else if (p->lag > 50000)
            problem(problems, "warning", "it should catch up automatically; if it does not, check its log, disk and network",
                    "metadata server %u is %llu log entries behind the leader",
                    p->id, (unsigned long long)p->lag);
    }
    json_object_set_new(j, "members", list);
    if (voters && 2 * (voters - away) <= voters)
        problem(problems, "error", "start metadata servers until a majority is running",
                "no quorum: %u of %u metadata servers are down", away,
                voters);
}

static const char *store_state_name(struct meta_server *s, const struct fsm_store *st, uint64_t silent_ms)
{
    if (st->state == STORE_REPLACED)
        return "replaced";
    if (!store_may_live(s, st->store))
        return "down";
    return silent_ms >= s->cfg.store_suspect_ms ? "suspect" : "up";
}

static json_t *store_flags_json(uint32_t flags)
{
    json_t *f = json_array();

    if (flags & STORE_FULL)
        json_array_append_new(f, json_string("full"));
    if (flags & STORE_NEARLY_FULL)
        json_array_append_new(f, json_string("nearly_full"));
    if (flags & STORE_DISK_ERROR)
        json_array_append_new(f, json_string("disk_error"));
    if (flags & STORE_FEW_FILES)
        json_array_append_new(f, json_string("few_files"));
    if (flags & STORE_FAST_LIMITS)
        json_array_append_new(f, json_string("fast_device_low"));
    if (flags & STORE_SYSTEM_DISK)
        json_array_append_new(f, json_string("system_disk"));
    return f;
}

static json_t *scrub_json(const struct meta_store *h)
{
    return json_pack("{s:o,s:o,s:o,s:o,s:o,s:o,s:o}", "found", num(h ? h->found : 0), "repaired", num(h ? h->repaired : 0),
                     "unrepaired", num(h ? h->unrepaired : 0), "scrubbed", num(h ? h->scrubbed : 0), "permille",
                     num(h ? h->scrub_permille : 0), "aside", num(h ? h->aside : 0), "aside_bytes",
                     num(h ? h->aside_bytes : 0));
}

static void store_problems(const struct fsm_store *st, const struct meta_store *h, const char *state, json_t *problems)
{
    if (strcmp(state, "down") == 0)
        problem(problems, "warning", "start tercet-storage on that host; if its disk has failed, first mount a new one at the same path",
                "storage node %u (%s) is down", st->node, st->endpoint);
    if (!h || strcmp(state, "up") != 0)
        return;
    if (h->behind)
        problem(problems, "warning", "no action is needed; it catches up automatically",
                "storage node %u is catching up", st->node);
    if (h->unrepaired)
        problem(problems, "error", "start any storage nodes that are down; if all are up, `tercet verify FILE` shows whether a file has "
                "lost data",
                "storage node %u has %llu corrupt chunks that could not be repaired", st->node,
                (unsigned long long)h->unrepaired);
    if (h->aside)
        problem(problems, "info", "check its disk; once the cluster is otherwise healthy, delete the files with `tercet clean node N`",
                "storage node %u has quarantined %llu MiB of corrupt files", st->node,
                (unsigned long long)(h->aside_bytes >> 20));
    if (h->flags & STORE_DISK_ERROR)
        problem(problems, "error", "replace the disk: stop the node, mount a new disk at the same path and start the node again",
                "storage node %u reports disk errors", st->node);
    if (h->flags & STORE_FULL)
        problem(problems, "error", "delete files, add storage nodes or install a larger disk", "storage node %u is full",
                st->node);
    else if (h->flags & STORE_NEARLY_FULL || NEARLY_FULL(h->capacity, h->free))
        problem(problems, "warning", "delete files, add storage nodes or install a larger disk",
                "the disk of storage node %u is nearly full: %llu MiB free", st->node, (unsigned long long)(h->free >> 20));
}

static const char *admin_name(uint32_t admin)
{
    return admin == STORE_DRAIN ? "drain" : admin == STORE_MAINTENANCE ? "maintenance" : "in";
}

/* Mounts that get no answer of a store, though it sends heartbeats. */
static uint64_t count_mute(struct meta_server *s, uint64_t store)
{
    struct meta_session *x, *tmp;
    uint64_t n = 0;

    if (!s->lead)
        return 0;
    HASH_ITER(hh, s->lead->sessions, x, tmp)
    {
        for (unsigned i = 0; i < x->n_mute && !session_silent(s, x); i++)
            n += x->mute[i] == store;
    }
    return n;
}

static void store_groups(struct meta_server *s, const struct fsm_store *st, const struct meta_store *h, const struct group_counts *c,
                         json_t *j)
{
    json_object_set_new(j, "admin", json_string(admin_name(st->admin)));
    json_object_set_new(j, "pgs", num(c->pgs));
    json_object_set_new(j, "leaving", num(c->leaving));
    json_object_set_new(j, "coming", num(c->coming));
    json_object_set_new(j, "share", num(h ? h->quota : 0));
    if (h && h->drain_of && st->admin == STORE_DRAIN)
        json_object_set_new(j, "drain", json_pack("{s:o,s:o}", "of", num(h->drain_of), "since_ms",
                                                  num((env_now(s->env) - h->drain_at) / NS_PER_MS)));
}

static void status_stores(struct meta_server *s, json_t *j, json_t *problems)
{
    const struct genesis *g = fsm_genesis(s->fsm);
    const struct fsm_store *st;
    uint64_t now = env_now(s->env);
    json_t *list = json_array(), *said;
    uint32_t n, up = 0, too_old = snapshots_blocked_by(s);
    struct group_counts *counts;

    st = fsm_stores(s->fsm, &n);
    counts = tc_calloc(n + 1, sizeof *counts);
    json_object_set_new(j, "replica_sets", replica_sets_json(s, counts));
    for (uint32_t i = 0; i < n; i++) {
        const struct meta_store *h = store_find_health(s, st[i].store);
        uint64_t silent = h && h->heard_at ? (now - h->heard_at) / NS_PER_MS : INT64_MAX;
        const char *state = store_state_name(s, &st[i], silent);
        char id[17];

        snprintf(id, sizeof(id), "%016llx", (unsigned long long)st[i].store);
        up += st[i].state != STORE_REPLACED && store_up(s, st[i].store);
        json_t *o = json_pack("{s:o,s:s,s:s,s:o,s:s,s:o,s:o,s:o,s:o,s:o,s:o,s:o}", "node", num(st[i].node), "store", id,
                            "endpoint", st[i].endpoint, "zone", json_name(st[i].zone), "state", state, "silent_ms", num(silent),
                            "capacity", num(h ? h->capacity : st[i].capacity), "free", num(h ? h->free : 0), "used",
                            num(h ? h->used : 0), "chunks", num(h ? h->chunks : 0), "behind", num(h ? h->behind : 0),
                            "flags", store_flags_json(h ? h->flags : 0));
        if (h && h->heard_at) /* every build that reports no version calls itself 0.1.0 */
            json_object_set_new(o, "version", json_string(h->version[0] ? h->version : UNNUMBERED_VERSION));
        if (h && h->commit[0])
            json_object_set_new(o, "build_commit", json_string(h->commit));
        json_object_set_new(o, "scrub", scrub_json(h));
        json_object_set_new(o, "map_epoch", num(h ? h->map_epoch : 0));
        set_if(o, "machine", text_if_any(h ? h->machine : ""));
        set_if(o, "seen", uptime_store_json(s, h));
        if (h && h->has_clock)
            json_object_set_new(o, "time", clock_json(&h->clock));
        set_if(o, "behind_groups", h && h->behind_groups ? num(h->behind_groups) : NULL);
        store_groups(s, &st[i], h, &counts[i], o);
        json_object_set_new(o, "reached", json_boolean(h && h->reach.start == st[i].start && store_reached(h)));
        json_object_set_new(o, "mute_to", num(strcmp(state, "up") == 0 ? count_mute(s, st[i].store) : 0));
        json_array_append_new(list, o);
        store_problems(&st[i], h, state, problems);
        if (st[i].node == too_old)
            problem(problems, "info", "upgrade or start it; older versions do not preserve data for snapshots",
                    "storage node %u runs an older version of Tercet, or is down", too_old);
    }
    free(counts);
    if (s->lead && stores_unheard(s))
        json_object_set_new(j, "stores_unheard", json_true());
    if (s->lead)
        json_object_set_new(j, "placement", json_pack("{s:b,s:o,s:o,s:o}", "idle", s->lead->plan_idle, "waiting",
                                                      num(s->lead->plan_waiting), "stuck", num(s->lead->plan_stuck),
                                                      "stalled", num(s->lead->plan_stalled)));
    said = replacements_json(s);
    json_array_extend(problems, said);
    json_object_set_new(j, "newcomers", said);
    said = reachability_json(s);
    json_array_extend(problems, said);
    json_object_set_new(j, "unreachable", said);
    json_object_set_new(j, "stores_configured", num(g->stores));
    json_object_set_new(j, "stores", list);
    if (!fsm_has_table(s->fsm))
        problem(problems, "error", "start the storage nodes that are listed in the configuration",
                "waiting for storage nodes: %u of %u are up", up, g->n);
}

static void status_pgs(struct meta_server *s, json_t *j, json_t *problems, bool each)
{
    uint64_t total = 0, healthy = 0, degraded = 0, moving = 0, unavailable = 0, too_few = 0, incomplete = 0, no_space = 0;
    json_t *list = each ? json_array() : NULL;
    bool unheard = !s->lead || stores_unheard(s); /* a new leader does not declare data unavailable before it has listened */
    const struct map_pg *p;

    for (uint32_t i = 0; (p = fsm_pg(s->fsm, i)); i++) {
        unsigned up = 0, full = 0, were_full = 0;

        for (unsigned v = 0; v < p->n; v++) {
            const struct meta_store *h = store_up(s, p->voters[v]) ? store_find_health(s, p->voters[v]) : NULL;

            up += h != NULL;
            full += h && (h->flags & STORE_FULL);
            were_full += h && h->was_full;
        }
        no_space += full && up - full < p->quorums.w;
        total++;
        too_few += p->n < p->quorums.w;
        if ((unheard ? p->n : up) < MAX(p->quorums.w, p->quorums.r))
            unavailable++;
        else if (p->n_next)
            moving++;
        else if (up < p->quorums.n)
            degraded++;
        else if (were_full && p->quorums.w < p->n)
            incomplete++;
        else
            healthy++;
        if (each) {
            json_t *voters = json_array();

            for (unsigned v = 0; v < p->n; v++)
                json_array_append_new(voters, json_sprintf("%016llx", (unsigned long long)p->voters[v]));
            json_array_append_new(list, json_pack("{s:o,s:o,s:o,s:b}", "pg", num(i), "epoch", num(p->epoch), "voters",
                                                  voters, "moving", p->n_next > 0));
        }
    }
    json_object_set_new(j, "pgs", json_pack("{s:o,s:o,s:o,s:o,s:o}", "total", num(total), "healthy", num(healthy),
                                            "degraded", num(degraded + incomplete), "moving", num(moving), "unavailable",
                                            num(unavailable)));
    set_if(json_object_get(j, "pgs"), "undersized", too_few ? num(too_few) : NULL);
    set_if(json_object_get(j, "pgs"), "incomplete", incomplete ? num(incomplete) : NULL);
    json_object_set_new(json_object_get(j, "pgs"), "full", num(no_space));
    if (each)
        json_object_set_new(j, "pg_list", list);
    if (unavailable)
        problem(problems, "error", "start the storage nodes that are down; until then, reads and writes of the affected data are blocked",
                "no quorum for %llu of %llu placement groups: reads and writes of their data are blocked",
                (unsigned long long)unavailable, (unsigned long long)total);
}

#define ORPHANS_COUNTED 256

/* Mounts that are silent: nobody has had to wait for them yet, so their sessions live. Returns how many files they were
 * writing; each becomes unclean when somebody uses it, or after an hour. */
static uint64_t status_silent(struct meta_server *s, json_t *j, json_t *problems)
{
    json_t *list = json_array(), *by_client = sessions_by_client(s);
    struct meta_session *x, *tmp;
    struct fsm_session f;
    uint64_t files = 0;

    HASH_ITER(hh, s->lead->sessions, x, tmp)
    {
        uint64_t silent = (env_now(s->env) - x->heard_at) / NS_PER_MS;

        if (!session_silent(s, x) || !fsm_session(s->fsm, x->lease.id, &f))
            continue;
        files += f.n_x;
        if (session_superseded(by_client, &f))
            continue;
        json_array_append_new(list, json_pack("{s:o,s:o,s:o}", "client", json_name(f.client ? f.client : ""), "silent_ms", num(silent),
                                              "writing", num(f.n_x)));
        set_if(json_array_get(list, json_array_size(list) - 1), "locked_out", keys_locked_out(s, x) ? json_true() : NULL);
        if ((f.n_x == 0 && silent > 3600 * 1000) || keys_locked_out(s, x))
            continue;
        problem(problems, "info",
                "no action is needed: other clients can take over its files, and its session expires after 7 days. A client that is only "
                "suspended keeps its unwritten data",
                "client %s has not responded for %llu s; it had %llu files open for writing", f.client ? f.client : "?",
                (unsigned long long)(silent / 1000), (unsigned long long)f.n_x);
    }
    json_decref(by_client);
    json_object_set_new(j, "silent_sessions", list);
    json_object_set_new(j, "fenced_clients", fenced_clients(s));
    return files;
}

static void status_leader(struct meta_server *s, json_t *j, const struct replica_status *r, json_t *problems, bool each)
{
    const struct genesis *g = fsm_genesis(s->fsm);
    uint64_t inodes, blocks, total, avail, used;
    uint32_t other;

    if (s->lead)
        uptime_sample(s);
    json_object_set_new(j, "name", json_any(g->name.p, g->name.n));
    json_object_set_new(j, "n", num(g->n));
    json_object_set_new(j, "w", num(g->w));
    json_object_set_new(j, "r", num(g->r));
    json_object_set_new(j, "pg_count", num(g->pg_count));
    json_object_set_new(j, "level", num(fsm_level(s->fsm)));
    if (level_can_rise(s))
        json_object_set_new(j, "level_available", num(LEVEL_NOW));
    json_object_set_new(j, "names", json_string(fsm_settings(s->fsm)->names == NAMES_BEHIND ? "behind" : "synced"));
    json_object_set_new(j, "election_ms", num(s->cfg.election_min_ms));
    json_object_set_new(j, "failure_detection", json_pack("{s:o,s:o,s:o}", "heartbeat_ms", num(s->cfg.store_beat_ms), "suspect_ms",
                                                          num(s->cfg.store_suspect_ms), "down_ms", num(s->cfg.store_down_ms)));
    json_object_set_new(j, "members_formatted", num(g->members.n));
    json_object_set_new(j, "map_epoch", num(fsm_map_epoch(s->fsm)));
    status_members(s, j, r, problems);
    json_object_set_new(j, "refuses_new", json_boolean(!replica_has_room(s->replica, &other)));
    status_stores(s, j, problems);
    status_pgs(s, j, problems, each);
    replication_status(s, j, problems);
    json_object_set_new(j, "open_to_all", json_boolean(fsm_keys(s->fsm)->plaintext == PLAINTEXT_EVERYWHERE));
    if (fsm_keys(s->fsm)->plaintext == PLAINTEXT_EVERYWHERE)
        problem(problems, "info", "enable authentication, which needs no downtime: see `tercet key --help`",
                "authentication is disabled: anyone who can reach the cluster's ports can read and modify all data");
    fsm_usage(s->fsm, &inodes, &blocks);
    store_capacity(s, &total, &avail, &used);
    json_object_set_new(j, "inodes", num(inodes));
    json_object_set_new(j, "bytes", num(blocks * 4096));
    json_object_set_new(j, "trash", trash_json(s));
    json_object_set_new(j, "capacity",
                        json_pack("{s:o,s:o,s:o}", "total", num(total), "free", num(avail), "used", num(used)));
    if (s->lead) {
        json_t *quotas = quotas_json(s);

        capacity_status(s, j);
        keys_status(s, j, problems);
        json_array_extend(problems, quotas);
        json_object_set_new(j, "quotas_over", quotas);
    }
    if (s->lead) {
        struct lead *l = s->lead;
        uint64_t unclean = MAX(l->unclean_count, l->unclean_seen) + status_silent(s, j, problems);
        uint64_t inos[ORPHANS_COUNTED];

        json_object_set_new(j, "snapshots", survey_json(s));
        backups_status(s, j, problems);
        json_array_extend(problems, json_object_get(json_object_get(j, "snapshots"), "problems"));
        salvage_status(s, j, problems);
        json_object_set_new(j, "unclean", num(unclean));
        json_object_set_new(j, "orphans", num(fsm_orphans(s->fsm, 0, inos, ORPHANS_COUNTED)));
        json_object_set_new(j, "sessions", num(HASH_COUNT(l->sessions)));
        json_object_set_new(j, "client_versions", client_versions_json(s));
        json_object_set_new(j, "leases", num(leases_refs(l->leases)));
        if (unclean)
            problem(problems, "warning", "no action is needed; the replicas are reconciled in the background, and "
                    "read-write mounts can use the files in the meantime",
                    "%llu files are unclean: a client disconnected while writing to them", (unsigned long long)unclean);
    }
    json_object_set_new(
        j, "counters",
        json_pack("{s:o,s:o,s:o,s:o,s:o,s:o,s:o,s:o,s:o}", "requests", num(s->n.requests), "reads", num(s->n.reads),
                  "mutations", num(s->n.mutations), "proposals", num(s->n.proposals), "recalls", num(s->n.recalls),
                  "recall_resends", num(s->n.recall_resends), "expired", num(s->n.expired), "taken", num(s->n.taken),
                  "bad", num(s->n.bad)));
}

static char *status_text(struct meta_server *s, uint32_t what)
{
    json_t *j = json_object(), *problems = json_array();
    struct replica_status r = {0};
    char *text;

    replica_get_status(s->replica, &r);
    status_member(s, j, &r, problems);
    if (r.formatted && replica_leads(s->replica) && s->fsm && fsm_genesis(s->fsm))
        status_leader(s, j, &r, problems, what == STATUS_PGS);
    if (what == STATUS_MOUNTS && s->lead)
        json_object_set_new(j, "mounts", mounts_json(s));
    if (what == STATUS_EVENTS && s->fsm && r.formatted)
        events_status(s, j);
    if (what == STATUS_STATS)
        json_object_set_new(j, "stats", stats_json(s));
    json_object_set_new(j, "problems", problems);
    text = json_dumps(j, JSON_COMPACT);
    json_decref(j);
    return text ? text : tc_strdup("{}");
}

char *meta_server_status_json(struct meta_server *s)
{
    return status_text(s, STATUS_HEALTH);
}

char *meta_server_stats_json(struct meta_server *s)
{
    return status_text(s, STATUS_STATS);
}

void status_request(struct meta_server *s, const struct request *q)
{
    char *text = status_text(s, ((const struct status_req *)q->msg)->what);
    struct status_res res = {.json = wire_str_of(text)};

    connect_back(s, ((const struct status_req *)q->msg)->back);
    server_reply(s, q->peer, q->id, q->type, 0, &status_res_schema, &res);
    free(text);
}

void who_leads(struct meta_server *s, const struct request *q)
{
    struct leader_msg m;

    server_leader_msg(s, &m);
    server_reply(s, q->peer, q->id, q->type, 0, &leader_msg_schema, &m);
}

/* ---- format ---- */

static int genesis_check(const struct meta_server *s, const struct genesis *g)
{
    bool named = false;

    if (fsm_genesis_check(g) < 0 || g->members.n > REPLICA_PEERS_MAX)
        return -TC_E_INVAL;
    for (uint32_t i = 0; i < g->members.n; i++)
        named = named || g->members.items[i].id == s->cfg.id;
    return named ? 0 : -TC_E_CONFIG;
}

struct format {
    struct meta_server *s;
    uint64_t peer, id;
    struct buf *entry;
};

static void format_done(void *arg, int err)
{
    struct format *f = arg;
    struct meta_server *s = f->s;

    s->formatting = false;
    if (err == 0)
        LOG_INFO("meta", "formatted", "member=%u", s->cfg.id);
    else
        LOG_WARN("meta", "format refused", "error=\"%s\"", tc_strerror(err));
    server_reply(s, f->peer, f->id, MSG_FORMAT, err, NULL, NULL);
    buf_unref(f->entry);
    free(f);
}

void format_request(struct meta_server *s, const struct request *q)
{
    const struct genesis *g = q->msg;
    struct command cmd = {.type = CMD_GENESIS, .time = g->time, .body = {q->body.data, (uint32_t)q->body.len}};
    uint32_t members[REPLICA_PEERS_MAX];
    struct format *f;
    int r = genesis_check(s, g);

    if (r == 0 && replica_formatted(s->replica)) {
        const struct genesis *have = s->fsm ? fsm_genesis(s->fsm) : NULL;
        struct slice begun = replica_genesis(s->replica);
        struct genesis first;
        struct wire_bin body;
        bool same;

        if (begun.len && genesis_read(s, begun, &body, &first) == 0)
            have = &first;
        same = have && have->cluster.n == 16 && memcmp(have->cluster.p, g->cluster.p, 16) == 0;

        r = same ? 0 : -TC_E_ALREADY_FORMATTED; /* a retry of the same is done already */
        server_reply(s, q->peer, q->id, q->type, r, NULL, NULL);
        return;
    }
    if (r == 0 && s->formatting)
        return; /* the answer comes */
    if (r < 0) {
        server_reply(s, q->peer, q->id, q->type, r, NULL, NULL);
        return;
    }
    for (uint32_t i = 0; i < g->members.n; i++)
        members[i] = g->members.items[i].id;
    f = tc_calloc(1, sizeof(*f));
    f->s = s;
    f->peer = q->peer;
    f->id = q->id;
    f->entry = wire_encode(&command_schema, &cmd);
    s->formatting = true;
    replica_format(s->replica, map_cluster_tag(g->cluster.p), members, g->members.n,
                   slice_of(f->entry->data, f->entry->len), format_done, f);
}
