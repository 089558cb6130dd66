/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The member: its start, its turns, its end (server.h). What comes in: server_dispatch.c; its store: server_store.c.
 */
#include "meta/server/server_backup.h"

#include <stdio.h>

#include "common/base/steps.h"
#include "common/base/test_rules.h"
#include "common/config/config.h"
#include "common/env/vfs_tree.h"
#include "meta/server/server_expiry.h"
#include "meta/backup/server_history.h"
#include "meta/status/server_activity.h"
#include "meta/status/server_notify.h"
#include "meta/fsm/fsm_resend.h"

/* ---- time, proposals ---- */

#define PACE_PERIOD_NS (2 * NS_PER_S)   /* Within this time, a client has learned a newer time from a keepalive. */
#define CLIENT_DRIFT_NS (50 * NS_PER_MS) /* how much a client's clock may gain between two keepalives */

/* Records that @time was issued at the monotonic time @mono. */
static void pace_record(struct time_pace *p, uint64_t time, uint64_t mono)
{
    const uint64_t period = mono / PACE_PERIOD_NS, offset = time - MIN(time, mono);

    if (period != p->period)
        *p = (struct time_pace){.period = period, .previous = period == p->period + 1 ? p->current : 0};
    p->current = MAX(p->current, offset);
}

/*
 * The clock of most members, but never behind the newest entry (a hybrid logical clock). Where that one is ahead, by a former
 * leader's clock, time does not stand still until this one has caught up: it runs at half its speed.
 */
uint64_t server_time(struct meta_server *s)
{
    uint64_t now = s->replica ? replica_time(s->replica) : env_realtime(s->env), mono = env_now(s->env);

    if (!TC_RULE(CLOCK))
        return now;
    expiry_follow_reset(s);
    if (s->time_told)
        now = MAX(now, s->time_told + (mono - s->time_told_at) / 2);
    if (s->fsm && !(s->lead && s->lead->clock_resetting))
        now = MAX(now, fsm_clock(s->fsm) + 1);
    now = MAX(now, s->last_time + 1);
    s->time_told = now;
    s->time_told_at = mono;
    pace_record(&s->pace, now, mono);
    return now;
}

/* The allowance for drift is added to the servers' clocks only. If it were added to a time that clients can advance, it would add up. */
uint64_t server_time_limit(struct meta_server *s)
{
    const uint64_t now = server_time(s), paced = env_now(s->env) + MAX(s->pace.current, s->pace.previous);
    const uint64_t drifted = replica_time(s->replica) + CLIENT_DRIFT_NS, estimated = MAX(paced, drifted);

    return MAX(now, estimated);
}

#define SHOWN_AHEAD_NS (60 * NS_PER_S) /* a mount that says more is wrong */

void server_time_shown(struct meta_server *s, uint64_t time)
{
    /* The clock of the log can be far ahead of this server's, after a leader whose clock was fast. Mounts follow the former. */
    uint64_t inherited = s->lead->clock_began + (env_now(s->env) - s->lead->began);

    s->last_time = MAX(s->last_time, MIN(time, MAX(replica_time(s->replica), inherited) + SHOWN_AHEAD_NS));
}

int server_propose(struct meta_server *s, uint32_t type, struct slice body, void *cookie)
{
    struct command cmd = {.type = type, .body = {body.data, (uint32_t)body.len}, .term = s->lead->term};
    struct buf *b;
    uint32_t other;
    int r;

    cmd.time = server_time(s);
    cmd.elapsed = expiry_elapsed(s);
    if (type == MSG_SESSION_OPEN)
        cmd.expected = s->cfg.session_ttl_ms;
    if (type == MSG_STREAM)
        cmd.expected = (replica_has_room(s->replica, &other) ? BATCH_HAS_ROOM : 0) | ((const struct meta_op *)cookie)->batch_flags;
    if (ns_op_has(type, NS_DELETES))
        cmd.expected = quota_closed(s, cookie);
    cmd.key = keys_asker(s, cookie);
    b = wire_encode(&command_schema, &cmd);
    r = replica_propose(s->replica, slice_of(b->data, b->len), cookie, NULL);
    buf_unref(b);
    if (r == 0) {
        ((struct meta_op *)cookie)->proposed_at = env_now(s->env);
        s->last_time = cmd.time;
        expiry_proposed(s);
        s->n.proposals++;
    }
    return r;
}

bool server_has_lease(struct meta_server *s)
{
    return s->lead && (replica_lease_valid(s->replica) || !TC_RULE(LEASE_READ));
}

/* After a restore the leader is about to step down for a higher term (lead_tick()), so it starts nothing. */
bool server_ready(struct meta_server *s)
{
    return server_has_lease(s) && s->lead->term > fsm_term_floor(s->fsm) && history_is_trusted(s);
}

void server_turn(struct meta_server *s)
{
    env_defer(s->env, &s->turn->task);
}

/* The only server cannot replace its database once the log has been compacted, and a mark would keep it from ever starting again. */
static bool can_be_rebuilt(const struct meta_server *s)
{
    struct replica_status r;

    replica_get_status(s->replica, &r);
    return r.n_peers > 1 || r.first <= 1;
}

void server_fail(struct meta_server *s, int err, const char *what)
{
    if (s->failed)
        return;
    s->failed = true;
    if (s->fsm && fsm_store_error(s->fsm) < 0) /* An I/O error may pass, so it must not cost the server its files and its vote. */
        err = fsm_store_error(s->fsm) == -TC_E_IO ? -TC_E_IO : -TC_E_DAMAGED;
    if (err == -TC_E_DAMAGED && !replica_failed(s->replica) && can_be_rebuilt(s) &&
        replica_mark_damaged(env_vfs(s->env), s->dir, REPLICA_DAMAGE_KV, what) < 0)
        err = -TC_E_IO; /* start it again: the same will be found */
    LOG_ERR("meta", "fatal error; this metadata server is stopping", "what=\"%s\" error=\"%s\"", what, tc_strerror(err));
    lead_end(s);
    if (s->cfg.failed)
        s->cfg.failed(s->cfg.arg, err, what);
}

/* ---- the loop ---- */

static void turn_run(struct meta_server *s)
{
    struct work_budget budget = work_budget();

    if (!past_leads_drain(s, &budget))
        server_turn(s);
    if (s->fsm && fsm_store_error(s->fsm) < 0)
        server_fail(s, -TC_E_DAMAGED, fsm_store_error(s->fsm) == -TC_E_IO ? "cannot read the database (kv)"
                                                                          : "the database (kv) is corrupt: detected during a read");
    if (s->failed)
        return;
    if (s->lead_again) {
        s->lead_again = false;
        lead_end(s);
        if (s->leads)
            lead_begin(s);
    }
    if (s->held && (server_ready(s) || !replica_leads(s->replica)))
        server_held_release(s, false);
    if (s->lead)
        lead_turn(s);
}

static void on_turn(struct env_task *t)
{
    struct turn *turn = container_of(t, struct turn, task);

    step_rename(STEP_TASK, "leases");
    if (turn->s)
        turn_run(turn->s);
    else
        free(turn);
}

static void on_tick(struct env_timer *t)
{
    struct meta_server *s = container_of(t, struct meta_server, tick);

    env_timer_set(s->env, t, env_now(s->env) + TICK_MS * NS_PER_MS);
    if (s->failed)
        return;
    step_rename(STEP_TASK, "housekeeping");
    backups_watch_keys(s);
    history_tick(s);
    expiry_tick(s);
    if (s->lead)
        lead_tick(s);
    STEP_TASK_RUN("checkpoint", server_checkpoint_tick(s));
    STEP_TASK_RUN("housekeeping", check_tick(s));
    server_space_tick(s);
    stats_tick(s);
    activity_tick(s);
    clock_tick(s);
    keys_tick(s);
    STEP_TASK_RUN("events", events_tick(s));
    STEP_TASK_RUN("leases", turn_run(s));
}

/* ---- stop ---- */

static void stop_tick(struct env_timer *t)
{
    struct meta_server *s = container_of(t, struct meta_server, stop_timer);
    uint64_t now = env_now(s->env);

    if (!replica_leads(s->replica) && replica_leader(s->replica)) /* redirect for a moment what is under way */
        s->stop_deadline = MIN(s->stop_deadline, now + 50 * NS_PER_MS);
    if (now >= s->stop_deadline || s->failed) {
        s->stop_done(s->stop_arg);
        return;
    }
    env_timer_set(s->env, t, now + 5 * NS_PER_MS);
}

void meta_server_stop(struct meta_server *s, uint64_t timeout_ms, void (*done)(void *arg), void *arg)
{
    uint64_t now = env_now(s->env);

    s->stop_done = done;
    s->stop_arg = arg;
    s->stop_deadline = now + timeout_ms * NS_PER_MS;
    s->stop_timer.fn = stop_tick;
    if (!replica_leads(s->replica) || replica_transfer(s->replica, 0) < 0)
        s->stop_deadline = now; /* nothing to hand over, or nobody to take it */
    env_timer_set(s->env, &s->stop_timer, now);
}

bool meta_server_transfer(struct meta_server *s)
{
    return replica_leads(s->replica) && replica_transfer(s->replica, 0) == 0;
}

/* ---- start ---- */

static void config_copy(struct meta_server *s, const struct meta_server_config *cfg)
{
    struct meta_server_config *c = &s->cfg;
    struct meta_member *m = tc_calloc(cfg->n_members ? cfg->n_members : 1, sizeof(*m));

    *c = *cfg;
    for (unsigned i = 0; i < cfg->n_members; i++)
        m[i] = (struct meta_member){cfg->members[i].id, tc_strdup(cfg->members[i].endpoint)};
    s->members = m;
    s->n_members = cfg->n_members;
    s->dir = tc_strdup(cfg->dir);
    c->members = m;
    c->dir = s->dir;
    c->listen = NULL;
    c->config = NULL;
    if (!c->memory.log)
        c->memory = budget_of_meta(BUDGET_DEFAULT);
#define DEFAULT(field, value) c->field = c->field ? c->field : (value)
    DEFAULT(heartbeat_ms, 50);
    DEFAULT(election_min_ms, 300);
    DEFAULT(election_max_ms, 600);
    DEFAULT(session_ttl_ms, 10000);
    DEFAULT(session_idle_ms, UINT64_C(7) * 24 * 3600 * 1000);
    DEFAULT(caching_ms, 2000);
    DEFAULT(recall_timeout_ms, 30000);
    DEFAULT(recall_resend_ms, 100);
    DEFAULT(store_beat_ms, 200);
    DEFAULT(store_suspect_ms, 1000);
    DEFAULT(store_down_ms, 1800);
    DEFAULT(quiet_checkpoint_ms, c->checkpoint_ms ? c->checkpoint_ms : 900000);
    DEFAULT(checkpoint_ms, 30000);
    DEFAULT(checkpoint_bytes, MIN(c->memory.log / 3, UINT64_C(64) << 20));
    DEFAULT(sweep_ms, 1000);
#undef DEFAULT
}

static const char *own_endpoint(const struct meta_server *s, const struct meta_server_config *cfg)
{
    if (cfg->listen)
        return cfg->listen;
    for (unsigned i = 0; i < s->n_members; i++) {
        if (s->members[i].id == cfg->id)
            return s->members[i].endpoint;
    }
    return NULL;
}

static int open_dir(struct meta_server *s, char *why, size_t why_size)
{
    struct vfs *v = env_vfs(s->env);
    char *path;
    int r = vfs_make_dir(v, s->dir);

    if (r < 0) {
        snprintf(why, why_size, "cannot create the data directory %s: %s", s->dir, tc_strerror(r));
        return r;
    }
    r = vfs_has_name(v, s->dir, "identity.0");
    if (r == 0)
        r = vfs_has_name(v, s->dir, "identity.1");
    if (r < 0) {
        snprintf(why, why_size, "cannot read the data directory %s: %s", s->dir, tc_strerror(r));
        return r;
    }
    /* Taken for an empty one it would be a lost disk. */
    if (r > 0) {
        snprintf(why, why_size, "the data directory %s belongs to a storage node; check the configured path and the mounted disk", s->dir);
        return -TC_E_CONFIG;
    }
    path = tc_asprintf("%s/lock", s->dir);
    r = vfs_lock(v, path, &s->lock);
    free(path);
    if (r == -TC_E_LOCKED_DIR)
        snprintf(why, why_size, "the data directory %s is in use by another process", s->dir);
    else if (r < 0)
        snprintf(why, why_size, "cannot write to the data directory %s: %s", s->dir, tc_strerror(r));
    return r;
}

static int open_damaged(struct meta_server *s, enum replica_damage_kind kind, const char *what)
{
    int r = replica_mark_damaged(env_vfs(s->env), s->dir, kind, what);

    return r < 0 ? r : -TC_E_DAMAGED;
}

static int open_replica(struct meta_server *s, char *why, size_t why_size)
{
    struct replica_peer peers[REPLICA_PEERS_MAX];
    struct replica_config rc = {
        .id = s->cfg.id,
        .peers = peers,
        .n_peers = s->n_members,
        .machine = s->cfg.machine,
        .dir = s->dir,
        .kv_mem = s->cfg.kv_mem,
        .heartbeat_ms = s->cfg.heartbeat_ms,
        .election_min_ms = s->cfg.election_min_ms,
        .election_max_ms = s->cfg.election_max_ms,
        .rules_off = s->cfg.raft_rules_off,
        .keep_entries = s->cfg.keep_entries,
        .log_bytes_max = s->cfg.memory.log,
        .import = {.cache = s->cfg.memory.leases / 8, .buffers = s->cfg.memory.leases / 4 * 3},
        .level = s->cfg.level,
        .ops = &server_replica_ops,
        .arg = s,
    };
    int r;

    if (s->n_members > REPLICA_PEERS_MAX || s->n_members == 0) {
        snprintf(why, why_size, "%u metadata servers are configured; the number must be between 1 and %u", s->n_members,
                 (unsigned)REPLICA_PEERS_MAX);
        return -TC_E_CONFIG;
    }
    for (unsigned i = 0; i < s->n_members; i++)
        peers[i] = (struct replica_peer){s->members[i].id, s->members[i].endpoint};
    r = replica_open(s->env, &rc, why, why_size, &s->replica);
    if (r < 0) {
        s->replica = NULL;
        return r;
    }
    r = server_store_open(s, replica_kv_path(s->replica));
    if (r == -TC_E_DAMAGED)
        return open_damaged(s, REPLICA_DAMAGE_KV, "the database (kv) is corrupt: it cannot be opened");
    if (r < 0)
        snprintf(why, why_size, "cannot open the database in %s: %s", replica_kv_path(s->replica), tc_strerror(r));
    return r;
}

/* Files that are each whole and do not belong together. */
static int check_files(struct meta_server *s)
{
    const struct genesis *g = fsm_genesis(s->fsm);
    uint64_t cluster = replica_cluster(s->replica), term = replica_term_at(s->replica, fsm_applied(s->fsm));

    if (g && cluster && cluster != map_cluster_tag(g->cluster.p))
        return open_damaged(s, REPLICA_DAMAGE_FOREIGN, "the Raft state and the database belong to different clusters");
    if (term && fsm_applied(s->fsm) && term != fsm_applied_term(s->fsm))
        return open_damaged(s, REPLICA_DAMAGE_ALL, "the database was not built from this Raft log");
    return 0;
}

static int check_cluster(const struct meta_server *s, const struct config *config, char *why, size_t why_size)
{
    const struct genesis *g = fsm_genesis(s->fsm);

    if (!g)
        return 0;
    if (config && !config_name_is(config, g->name.p, g->name.n)) {
        snprintf(why, why_size, "the data directory %s belongs to cluster \"%.*s\", but the configuration is for \"%s\"", s->dir,
                 (int)g->name.n, g->name.p, config->cluster.name);
        return -TC_E_WRONG_CLUSTER;
    }
    if (members_outside(s))
        LOG_WARN("meta", "this server was removed from the metadata cluster, or has not yet learned that it was added; it stays idle",
                 "id=%u", s->cfg.id);
    return 0;
}

static int open_port(struct meta_server *s, const char *endpoint, char *why, size_t why_size)
{
    int r;

    if (!endpoint) {
        snprintf(why, why_size, "no metadata server has the ID %u", s->cfg.id);
        return -TC_E_CONFIG;
    }
    r = env_listen(s->env, endpoint, server_on_msg, s, &s->port);
    if (r == -TC_E_ADDRINUSE)
        snprintf(why, why_size, "cannot listen on %s: the port is in use by another process", endpoint);
    else if (r == -TC_E_NXIO)
        snprintf(why, why_size, "cannot listen on %s: this host does not have that address. If it has changed, run `tercet set-address`",
                 endpoint);
    else if (r < 0)
        snprintf(why, why_size, "cannot listen on %s: %s", endpoint, tc_strerror(r));
    if (r < 0)
        s->port = NULL;
    return r;
}

/* From the directory to a member that runs. What is found damaged is set aside by the next try. */
static int open_log(struct meta_server *s, const struct config *config, char *why, size_t why_size)
{
    int r = -TC_E_DAMAGED;

    for (unsigned i = 0; i < OPEN_TRIES && r == -TC_E_DAMAGED; i++) {
        s->replica = replica_close(s->replica);
        if (s->kv)
            server_store_close(s);
        r = open_replica(s, why, why_size);
        if (!s->replica)
            return r; /* the only member there is */
        if (r == 0)
            r = check_cluster(s, config, why, why_size);
        if (r == 0)
            r = check_files(s);
        if (r == 0) {
            free(s->aside);
            s->aside = replica_aside_newest(env_vfs(s->env), s->dir, s->aside_why, sizeof s->aside_why);
            server_formatted(s);
            members_refresh(s);
            s->checkpoint_index = fsm_applied(s->fsm);
            r = replica_start(s->replica, fsm_applied(s->fsm));
            if (r < 0)
                snprintf(why, why_size, "the Raft log and the database in %s do not match: %s", s->dir, tc_strerror(r));
            else
                keys_unapplied_load(s);
        }
    }
    if (r == -TC_E_DAMAGED && !why[0])
        snprintf(why, why_size, "the data directory %s is corrupt", s->dir);
    return r;
}

int meta_server_open(struct env *env, const struct meta_server_config *cfg, char *why, size_t why_size,
                     struct meta_server **ret_server)
{
    struct meta_server *s = tc_calloc(1, sizeof(*s));
    char none[1];
    int r;

    if (!why) {
        why = none;
        why_size = sizeof(none);
    }
    why[0] = 0;
    s->env = s->fibers.env = env;
    s->started = s->flush_at = env_now(env);
    config_copy(s, cfg);
    keys_server_open(s);
    events_open(s);
    notify_open(s);
    activity_open(s);
    s->jobs = tc_calloc(1, sizeof(*s->jobs));
    env_queue_init(env, s->jobs, true);
    s->tick.fn = on_tick;
    clock_watch_init(&s->clock.watch, s->cfg.clock_warn_ms * NS_PER_MS);
    s->turn = tc_calloc(1, sizeof(*s->turn));
    s->turn->task.fn = on_turn;
    s->turn->s = s;
    r = open_dir(s, why, why_size);
    if (r == 0)
        r = open_port(s, own_endpoint(s, cfg), why, why_size);
    if (r == 0)
        r = open_log(s, cfg->config, why, why_size);
    if (r < 0) {
        meta_server_close(s);
        return r;
    }
    s->kept = aside_keeper_new(env, s->dir, "aside");
    env_timer_set(env, &s->tick, s->started + TICK_MS * NS_PER_MS);
    *ret_server = s;
    return 0;
}

struct meta_server *meta_server_close(struct meta_server *s)
{
    struct meta_peer *p, *tmp;

    if (!s)
        return NULL;
    if (s->lead)
        lead_end(s);
    (void)past_leads_drain(s, NULL);
    server_held_release(s, true);
    env_timer_cancel(s->env, &s->tick);
    env_timer_cancel(s->env, &s->stop_timer);
    connect_back_end(s);
    s->replica = replica_close(s->replica);
    s->kept = aside_keeper_free(s->kept);
    clock_watch_fini(&s->clock.watch);
    anywhere_end(s);
    stores_free(s);
    env_port_close(s->port);
    server_store_close(s);
    backup_end(s);
    if (s->flush)
        s->flush->s = NULL;
    if (s->space)
        s->space->s = NULL;
    if (!s->flush && !s->space)
        free(s->jobs); /* else a job still belongs to it */
    s->turn->s = NULL;
    if (!s->turn->task.queued)
        free(s->turn);
    HASH_ITER(hh, s->peers, p, tmp)
    {
        HASH_DEL(s->peers, p);
        free(p);
    }
    vfs_close(s->lock);
    for (unsigned i = 0; i < s->n_members; i++)
        free((void *)(uintptr_t)s->members[i].endpoint);
    keys_server_close(s);
    events_close(s);
    notify_close(s);
    activity_close(s);
    free(s->members);
    free(s->dir);
    free(s->aside);
    wire_arena_fini(&s->arena);
    free(s);
    return NULL;
}

/* ---- for tests ---- */

bool meta_server_leads(const struct meta_server *s)
{
    return s->lead && replica_lease_valid(s->replica);
}

struct fsm *meta_server_fsm(struct meta_server *s)
{
    return s->fsm && fsm_formatted(s->fsm) ? s->fsm : NULL;
}

void meta_server_group(const struct meta_server *s, struct replica_status *ret)
{
    replica_get_status(s->replica, ret);
}

uint64_t meta_server_applied(const struct meta_server *s)
{
    return s->fsm ? fsm_applied(s->fsm) : 0;
}
