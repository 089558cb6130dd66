/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The member and its store: entries that the log applies to it, snapshots, checkpoints.
 */
#include "common/base/steps.h"
#include "common/store/space_reserve.h"
#include "meta/restore/server_abandon.h"
#include "meta/server/server_internal.h"

#define QUIET_LOG_BYTES (UINT64_C(1) << 20) /* A shorter log is replayed in a moment. */
#define CHECKPOINT_DELETIONS 32768          /* Iterators pass over tombstones until a checkpoint has compacted them. */

/* ---- the log ---- */

void server_formatted(struct meta_server *s)
{
    const struct genesis *g = fsm_genesis(s->fsm);

    if (g && !s->cluster_tag) {
        s->cluster_tag = map_cluster_tag(g->cluster.p);
        LOG_INFO("meta", "joined the cluster", "name=%.*s n=%u w=%u r=%u pgs=%u", (int)g->name.n, g->name.p, g->n, g->w,
                 g->r, g->pg_count);
    }
}

static bool on_prepare(void *arg, uint64_t index, struct slice data)
{
    struct meta_server *s = arg;

    if (s->failed)
        return true;
    step_part(STEP_TASK, "ancestors");
    if (s->preload.index != index)
        s->preload.entry = (struct fsm_preload){0};
    s->preload.index = index;
    return fsm_preload_entry(s->fsm, data, &s->preload.entry);
}

static void on_apply(void *arg, uint64_t index, uint64_t term, struct slice data, void *cookie)
{
    struct meta_server *s = arg;
    struct fsm_result res = {0};
    int r;

    if (s->failed)
        return;
    step_part(STEP_ENTRY, "TICK"); /* The state machine gives any other entry its name. */
    r = fsm_apply(s->fsm, index, term, data, &res);
    if (r < 0) {
        fsm_result_fini(&res);
        server_fail(s, r, r == -TC_E_DAMAGED ? "the database (kv) is corrupt: detected while applying a log entry"
                                             : "cannot write a log entry to the database");
        return;
    }
    s->applied_bytes += data.len;
    if (!s->cluster_tag) {
        server_formatted(s);
        s->checkpoint_soon = true; /* into a checkpoint soon: a restart then knows at once whose directory it is */
    }
    members_applied(s, index, term, &res);
    level_applied(s, &res);
    if (res.type == CMD_RECOVER) {
        abandon_refresh(s);
        s->history.confirmed = true; /* The command has compared it with the nodes that are left. */
        s->checkpoint_soon = true; /* so that a restart knows the abandoned servers before it answers any of them */
    }
    keys_unapplied_expire(s, index, term);
    if (s->lead) {
        lead_effects(s, &res);
        stats_applied(s, cookie);
        mutation_applied(s, cookie, &res);
        server_turn(s);
    } else if (s->leads && term == s->leads_term) {
        lead_begin(s);
        server_turn(s);
    }
    fsm_result_fini(&res);
}

static void on_leader_changed(void *arg, uint64_t term, uint32_t leader, bool self)
{
    struct meta_server *s = arg;

    LOG_INFO("meta", self ? "became leader" : "became follower", "id=%u term=%llu leader=%u", s->cfg.id, (unsigned long long)term,
             leader);
    if (s->lead && (!self || term != s->lead->term))
        lead_end(s);
    s->n.elections += self && !s->leads;
    s->leads = self;
    s->leads_term = term;
    if (leader && !self)
        server_announce(s); /* the new one does it itself, when it is ready */
    server_turn(s);
}

static void on_lost(void *arg, void *cookie, int err)
{
    (void)arg;
    (void)cookie; /* the operation goes, or went, with its lead */
    (void)err;
}

static struct kv_snapshot *on_snapshot_take(void *arg, struct kv **ret_kv, uint64_t *ret_index)
{
    struct meta_server *s = arg;

    *ret_kv = s->kv;
    *ret_index = fsm_applied(s->fsm);
    return kv_snapshot_new(s->kv);
}

int server_store_open(struct meta_server *s, const char *path)
{
    struct kv_options opt = kv_options_within(s->cfg.memory.kv, env_vfs(s->env));
    int r;

    opt.metadata = true;
    if (s->cfg.kv_mem)
        r = kv_open_mem(env_vfs(s->env), path, &s->kv);
    else
        r = kv_open_rocks(path, &opt, &s->kv);
    if (r < 0) {
        s->kv = NULL;
        return r;
    }
    s->flush_deletions = 0;
    r = fsm_open(s->kv, &s->fsm);
    if (r == 0 && s->cfg.snapshots)
        fsm_test_snapshots(s->fsm);
    if (r == 0 && s->cfg.tiny_stripes)
        fsm_test_tiny_stripes(s->fsm);
    if (r < 0) {
        s->fsm = NULL;
    } else {
        fsm_limit_cache(s->fsm, s->cfg.memory.inodes);
        replica_set_level(s->replica, fsm_level(s->fsm));
        abandon_refresh(s);
    }
    return r;
}

void server_store_close(struct meta_server *s)
{
    dump_drop(s);
    s->fsm = fsm_close(s->fsm);
    if (s->flush && s->flush->kv == s->kv)
        s->flush->orphan = true; /* closed when the job is done with it */
    else
        kv_close(s->kv);
    s->kv = NULL;
}

static void on_snapshot_installed(void *arg, const char *kv_path, uint64_t index, uint64_t term)
{
    struct meta_server *s = arg;
    int r;

    keys_unapplied_expire(s, index, term);
    lead_end(s);
    server_store_close(s);
    r = server_store_open(s, kv_path);
    if (r < 0) {
        server_fail(s, r, "cannot open the database received from the leader");
        return;
    }
    LOG_INFO("meta", "rebuilt from the leader's snapshot", "index=%llu", (unsigned long long)index);
    s->checkpoint_index = index;
    s->check.store_bad = false;
    s->check.replaced = true;
    server_formatted(s);
    members_refresh(s);
    keys_unapplied_load(s);
}

static void on_failed(void *arg, int err)
{
    server_fail(arg, err,
                err == -TC_E_DAMAGED  ? "its Raft files are unusable"
                : err == -TC_E_CONFIG ? "it was abandoned in a recovery"
                                      : "cannot write the Raft log");
}

const struct replica_ops server_replica_ops = {
    .prepare = on_prepare,
    .apply = on_apply,
    .leader_changed = on_leader_changed,
    .lost = on_lost,
    .snapshot_take = on_snapshot_take,
    .snapshot_installed = on_snapshot_installed,
    .members = members_seen,
    .read_done = anywhere_done,
    .failed = on_failed,
};

/* ---- checkpoints ---- */

static void flush_run(struct env_job *j)
{
    struct flush_job *f = container_of(j, struct flush_job, job);

    f->status = kv_flush(f->kv);
    if (f->status == 0)
        kv_reclaim(f->kv);
    if (f->check && f->status == 0)
        f->check_status = kv_check(f->kv);
    if (f->check_status < 0)
        f->check_status = kv_check(f->kv); /* twice: it was being written, or the error has passed */
}

static void flush_done(struct env_job *j)
{
    struct flush_job *f = container_of(j, struct flush_job, job);
    struct meta_server *s = f->s;

    if (s)
        s->flush = NULL;
    if (f->orphan) {
        kv_close(f->kv);
    } else if (s && f->status == -TC_E_DAMAGED) {
        server_fail(s, f->status, "the database (kv) is corrupt: detected during a checkpoint");
    } else if (f->status < 0) {
        LOG_ERR("meta", "checkpoint failed; the Raft log is kept until one succeeds", "error=\"%s\"", tc_strerror(f->status));
    } else if (s) {
        s->checkpoint_index = f->index;
        if (f->check_status != -TC_E_DAMAGED)
            replica_compact(s->replica, f->index);
    }
    if (s && !f->orphan)
        checkpoint_done(s, f->status);
    if (s && f->check)
        check_store_done(s, f->orphan || f->status < 0 ? 0 : f->check_status);
    if (s && s->check.store)
        meta_server_checkpoint(s);
    free(f);
}

void meta_server_checkpoint(struct meta_server *s)
{
    struct flush_job *f;

    if (s->flush || !s->fsm || s->failed || (fsm_applied(s->fsm) == s->checkpoint_index && !s->check.store))
        return;
    f = tc_calloc(1, sizeof(*f));
    f->s = s;
    f->kv = s->kv;
    f->index = fsm_applied(s->fsm);
    f->check = s->check.store;
    s->check.store = false;
    f->job.run = flush_run;
    f->job.done = flush_done;
    s->flush = f;
    s->flush_at = env_now(s->env);
    s->flush_deletions = kv_deletions(s->kv);
    s->applied_bytes = 0;
    env_job_submit(s->env, s->jobs, &f->job);
}

/* Every fourth checkpoint rewrites up to 4 MB, so a trickle of changes waits, unless a checkpoint is needed to free space. */
static uint64_t checkpoint_interval_ms(struct meta_server *s)
{
    uint64_t deletions = s->kv ? kv_deletions(s->kv) - s->flush_deletions : 0;
    bool space_is_short = s->data_free < store_reclaim_below(s->data_total);

    if (replica_log_bytes(s->replica) >= s->cfg.checkpoint_bytes || deletions >= CHECKPOINT_DELETIONS || full_disk_wants_checkpoint(s))
        return MIN(s->cfg.checkpoint_ms, UINT64_C(2000));
    return s->applied_bytes >= QUIET_LOG_BYTES || space_is_short ? s->cfg.checkpoint_ms : s->cfg.quiet_checkpoint_ms;
}

void server_checkpoint_tick(struct meta_server *s)
{
    if (s->checkpoint_soon && !s->flush) {
        s->checkpoint_soon = false;
        meta_server_checkpoint(s);
    }
    if (env_now(s->env) - s->flush_at >= checkpoint_interval_ms(s) * NS_PER_MS)
        meta_server_checkpoint(s);
}
