/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The chunk store as a whole: opening (kv, then the journal behind it), closing, space, failure.
 */
#include "storage/chunks/chunk_impl.h"

#include <stdio.h>

#include "common/base/log.h"
#include "common/base/test_rules.h"
#include "common/store/space_reserve.h"
#include "storage/chunks/chunk_salvage.h"
#include "storage/chunks/fragment_rows.h"

#define RESERVE_MAX (256u << 20)
#define RESERVE_MIN (64u << 20) /* the journal grows, the kv flushes and compacts, and starting anew has room */
#define SPACE_EVERY_NS (500 * NS_PER_MS)
#define SPACE_SHORT_NS (50 * NS_PER_MS)     /* while writes wait for space */
#define SPACE_PATIENCE_NS (5 * NS_PER_S)    /* for what was removed to be gone: asked for, trimmed, merged, measured */
#define SPACE_ENOUGH (8u << 20)             /* above the reserve: writes do not wait any more */

/* ---- failure and position ------------------------------------------------------------------------------ */

static void fail_task(struct env_task *t)
{
    struct chunk_store *cs = container_of(t, struct chunk_store, fail_task);

    write_resume(cs);
    if (cs->fail_err == -TC_E_DAMAGED)
        salvage_request(cs);
    if (cs->opt.fatal)
        cs->opt.fatal(cs->opt.fatal_arg, cs->fail_err, cs->fail_why);
}

/* What was not acknowledged never will be: whoever owns the store ends it and opens it again. */
void cs_fail(struct chunk_store *cs, int err, const char *why)
{
    if (cs->failed)
        return;
    cs->failed = true;
    cs->fail_err = err;
    cs->fail_why = why;
    cs->disk_error = true;
    cs->index_error = true;
    cs->index_corrupt = cs->index_corrupt || err == -TC_E_DAMAGED;
    LOG_ERR("storage", "the chunk store has failed", "why=\"%s\" err=%s", why, tc_error_name(err));
    env_defer(cs->env, &cs->fail_task);
}

void cs_apply_pos(struct chunk_store *cs, uint64_t end)
{
    ASSERT(end > cs->applied);
    cs->applied = end;
}

/* ---- space --------------------------------------------------------------------------------------------------- */

void cs_space_soon(struct chunk_store *cs)
{
    if (env_timer_armed(&cs->space_timer)) /* else it is being measured */
        env_timer_set(cs->env, &cs->space_timer, MIN(cs->space_timer.at, env_now(cs->env) + SPACE_SHORT_NS));
}

void cs_charge_inode(struct chunk_store *cs, struct chunk *c, bool charged)
{
    cs->inodes_charged += charged && !c->inode_charged;
    cs->inodes_settled += !charged && c->inode_charged;
    c->inode_charged = charged;
}

/* The free space that would remain after all accepted writes, and so many more bytes and inodes. */
static uint64_t space_left(const struct chunk_store *cs, uint64_t bytes, uint64_t inodes)
{
    struct vfs_disk left = {.free = cs->space_free, .files_free = cs->inodes_free};

    left.free -= MIN(left.free, cs->sharing * (cs->space_taken + bytes));
    left.files_free -= MIN(left.files_free, cs->sharing * (cs->inodes_charged - cs->inodes_measured + inodes));
    return vfs_disk_room(&left);
}

/*
 * A write is journalled and merged: it may take its size twice for a while; the reserve covers the second time. A
 * @rewrite of blocks that have their place takes room in the journal only, and for a while: reading an unclean file
 * and mending one are such, and shall go on when the disk is full, to the last byte, too: half the ballast is theirs.
 *
 * What was removed is not gone at once: the leader reaps the inodes, this store trims their chunks and merges, and then
 * the disk is measured. A writer who removes as much as he writes must not see a full disk, so for a while it is only
 * BACKPRESSURE: he tries again.
 */
int cs_no_space(struct chunk_store *cs, uint64_t bytes, struct chunk *needs_file, bool rewrite)
{
    uint64_t kept = rewrite ? MIN(cs->reserve, space_reserve_size(cs->space_total)) / 2 : cs->reserve, now = env_now(cs->env);

    if (space_left(cs, bytes, needs_file && !needs_file->inode_charged) >= MAX(kept, 1u) && fast_space_admits(cs, bytes, rewrite)) {
        cs->space_taken += bytes;
        if (needs_file)
            cs_charge_inode(cs, needs_file, true);
        return 0;
    }
    if (!cs->short_since) {
        cs->short_since = now;
        cs_space_soon(cs);
    }
    chunk_store_checkpoint(cs); /* the journal may hold what is merged, and give it back */
    return now - cs->short_since < SPACE_PATIENCE_NS ? -TC_E_BACKPRESSURE : -TC_E_NOSPC;
}

static void space_set(struct chunk_store *cs, const struct vfs_disk *d)
{
    uint64_t total = d->total, avail = vfs_disk_room(d);
    struct kv_stats kv;

    cs->space_total = total;
    cs->space_free = avail;
    cs->inodes_free = d->files_free;
    cs->inodes_measured = cs->inodes_measuring;
    cs->space_disk = d->id;
    cs->space_few_files = d->few_files;
    cs->reserve = cs->opt.reserve_bytes;
    if (!cs->reserve)
        cs->reserve = MIN(total / 4, MIN(MAX(total / 20, (uint64_t)RESERVE_MIN), (uint64_t)RESERVE_MAX));
    if (cs->vfs->ops->make_room) /* what the ballast holds counts as free: it is not for what users write */
        cs->reserve = MAX(cs->reserve, space_reserve_size(total) + space_reserve_size(total) / 4);
    cs->reserve += cs->withheld;
    kv_stats(cs->kv, &kv);
    cs->space_taken = cs->pending_bytes + kv.unflushed; /* will take its place yet */
    fast_space_update(cs);
    if (avail > cs->reserve + SPACE_ENOUGH && !fast_space_below(cs, SPACE_ENOUGH))
        cs->short_since = 0;
    if (cs->journal)
        journal_save_room(cs->journal, avail < cs->reserve + SPACE_ENOUGH || fast_space_below(cs, SPACE_ENOUGH));
}

static void space_run(struct env_job *j)
{
    struct chunk_store *cs = container_of(j, struct chunk_store, space_job);

    kv_reclaim(cs->kv);
    if (vfs_disk(cs->vfs, cs->dir, &cs->space_new) < 0)
        cs->space_new.total = 0;
    fast_space_measure(cs);
    if (cs->kv_read_only)
        cs->kv_has_space = vfs_make_room(cs->vfs, cs->kv_dir, cs->salvage_needs + SPACE_ENOUGH) >= 0;
}

static void space_done(struct env_job *j)
{
    struct chunk_store *cs = container_of(j, struct chunk_store, space_job);

    cs_job_done(cs, j);
    if (cs->space_new.total)
        space_set(cs, &cs->space_new);
    if (cs->kv_has_space && cs->opt.fatal)
        cs->opt.fatal(cs->opt.fatal_arg, -TC_E_AGAIN, "there is space to open the index for writing");
    else
        env_timer_set(cs->env, &cs->space_timer, env_now(cs->env) + (cs->short_since ? SPACE_SHORT_NS : SPACE_EVERY_NS));
}

static void space_fire(struct env_timer *t)
{
    struct chunk_store *cs = container_of(t, struct chunk_store, space_timer);

    cs->inodes_measuring = cs->inodes_settled;
    cs->space_job.run = space_run;
    cs->space_job.done = space_done;
    cs_job(cs, &cs->maintenance, &cs->space_job);
}

/* ---- opening --------------------------------------------------------------------------------------------------- */

static int open_kv(struct chunk_store *cs)
{
    struct kv_options opt = kv_options_within(cs->opt.memory.kv, cs->vfs);

    if (cs->opt.kv_open)
        return cs->opt.kv_open(cs->opt.kv_arg, cs->env, cs->kv_dir, &cs->kv);
    opt.ret_read_only = &cs->kv_read_only;
    opt.read_only = cs->salvage_needs > 0;
    return kv_open_rocks(cs->kv_dir, &opt, &cs->kv);
}

static int make_dirs(struct chunk_store *cs)
{
    char *data = tc_asprintf("%s/data", cs->dir);
    int r = vfs_make_dir(cs->vfs, cs->dir);

    if (r == 0)
        r = cs->opt.fast_dir ? vfs_make_dir(cs->vfs, data) : vfs_mkdir(cs->vfs, data);
    for (int i = 0; i < FILE_DIRS && r == 0; i++) {
        cs->file_dirs[i] = tc_asprintf("%s/%02x", data, i);
        r = vfs_mkdir(cs->vfs, cs->file_dirs[i]);
    }
    if (r == 0)
        r = vfs_sync_dir(cs->vfs, data); /* the name of `data`: with those of kv and journal, made next beside it */
    free(data);
    return r;
}

static void init(struct chunk_store *cs, struct env *env, const struct chunk_store_options *opt)
{
    cs->env = env;
    cs->vfs = env_vfs(env);
    cs->opt = *opt;
    cs->sharing = 1;
    direct_io_open(&cs->direct);
    cs->opt.files_max = opt->files_max ? opt->files_max : FILES_OPEN_MAX;
    storage_budget_complete(&cs->opt.memory);
    cs->dir = tc_strdup(opt->dir);
    cs->opt.dir = cs->dir;
    cs->kv_dir = tc_asprintf("%s/kv", opt->fast_dir ? opt->fast_dir : cs->dir);
    cs->journal_dir = tc_asprintf("%s/journal", opt->fast_dir ? opt->fast_dir : cs->dir);
    cs->fail_task.fn = fail_task;
    cs->merge_timer.fn = merge_timer_fire;
    cs->space_timer.fn = space_fire;
    cs->direct_writes.cs = cs->merge_writes.cs = cs;
    watch_open(&cs->watch, cs, cs->dir);
    if (opt->fast_dir)
        watch_open(&cs->fast_watch, cs, opt->fast_dir);
    for (int i = 0; i < FILE_DIRS; i++)
        cs->dirs[i].cs = cs;
    env_queue_init(env, &cs->disk, false);
    env_queue_init(env, &cs->syncs, false);
    env_queue_init(env, &cs->maintenance, true);
    fragments_open(cs);
}

static int open_index(struct chunk_store *cs)
{
    struct vfs_disk space;
    int r = open_kv(cs);

    if (r == 0)
        r = vfs_disk(cs->vfs, cs->dir, &space);
    if (r < 0)
        return r;
    fast_space_measure(cs);
    space_set(cs, &space);
    kv_on_progress(cs->kv, cs->opt.progress, cs->opt.progress_arg);
    cs->batch = kv_batch_new(cs->kv);
    r = cs_meta_load(cs, &cs->applied);
    if (r == 0)
        r = digests_open(cs);
    if (r == 0)
        r = file_table_open(cs);
    return r == 0 ? gaps_load(cs) : r;
}

static int open_state(struct chunk_store *cs, bool salvage)
{
    uint64_t damage = 0;
    int r = make_dirs(cs);

    if (r == 0 && TC_RULE(INDEX_SALVAGE))
        r = salvage_index(cs, salvage);
    if (r < 0)
        return r;
    r = open_index(cs);
    cs->index_corrupt = r == -TC_E_DAMAGED;
    if (r < 0)
        return r;
    watch_files(&cs->watch, "data/probe");
    if (cs->opt.fast_dir)
        watch_files(&cs->fast_watch, "probe");
    cs->flushed = cs->applied;
    cs->opt.journal.must_exist = cs->opt.used; /* The next start would accept an empty replacement. */
    r = journal_open(cs->env, cs->journal_dir, &cs->opt.journal, rec_replay, cs, &damage, &cs->journal);
    purge_abandon(cs);
    if (r == -TC_E_DAMAGED && !cs->index_corrupt)
        LOG_ERR("storage", "the journal is corrupt", "pos=%llu", (unsigned long long)damage);
    if (r < 0)
        return r;
    if (journal_end(cs->journal) < cs->applied || (journal_begin(cs->journal) > cs->applied && cs->applied > POSITION_LOST)) {
        LOG_ERR("storage", "the journal lacks records that the index needs", "begin=%llu end=%llu index=%llu",
                (unsigned long long)journal_begin(cs->journal), (unsigned long long)journal_end(cs->journal),
                (unsigned long long)cs->applied);
        return -TC_E_DAMAGED;
    }
    if (!cs->applied && !journal_is_whole(cs->journal)) {
        LOG_ERR("storage", "the journal or the index is missing", "begin=%llu index=%llu",
                (unsigned long long)journal_begin(cs->journal), (unsigned long long)cs->applied);
        return -TC_E_DAMAGED;
    }
    cs->applied = journal_end(cs->journal);
    cs->repaired = 0; /* a replay repairs nothing that was not repaired before */
    cs->file_last += FILE_NUMBERS_LOST; /* none of this life was used before */
    return 0;
}

int chunk_store_open(struct env *env, const struct chunk_store_options *opt, struct chunk_store **ret_store)
{
    struct chunk_store *cs = tc_calloc(1, sizeof(*cs));
    int r;

    init(cs, env, opt);
    r = open_state(cs, false);
    if (r == -TC_E_DAMAGED && cs->index_corrupt && !cs->salvage_needs && TC_RULE(INDEX_SALVAGE)) {
        chunk_store_close(cs);
        cs = tc_calloc(1, sizeof(*cs));
        init(cs, env, opt);
        r = open_state(cs, true);
    }
    if (r == -TC_E_DAMAGED && cs->index_corrupt && cs->kv_read_only) /* The replay needs rows that only the salvage can do without. */
        r = -TC_E_NOSPC;
    if (r < 0) {
        chunk_store_close(cs);
        return r;
    }
    env_timer_set(env, &cs->space_timer, env_now(env) + SPACE_EVERY_NS);
    sweep_open(cs);
    if (cs->n_dirty)
        env_timer_set(env, &cs->merge_timer, env_now(env));
    if (cs->position_lost)
        chunk_store_checkpoint(cs);
    *ret_store = cs;
    return 0;
}

void chunk_store_close(struct chunk_store *cs)
{
    if (!cs)
        return;
    env_timer_cancel(cs->env, &cs->merge_timer);
    env_timer_cancel(cs->env, &cs->space_timer);
    env_timer_cancel(cs->env, &cs->resume_timer);
    env_defer_cancel(cs->env, &cs->fail_task);
    watch_close(&cs->watch);
    if (cs->opt.fast_dir)
        watch_close(&cs->fast_watch);
    sweep_close(cs);
    direct_io_cancel_prefetches(cs);
    direct_io_close(&cs->direct);
    merge_free(cs);
    journal_close(cs->journal);
    purge_abandon(cs);
    fragments_close(cs);
    chunk_free_all(cs);
    file_table_close(cs);
    digests_close(cs);
    gaps_free(cs);
    if (cs->batch)
        kv_batch_free(cs->batch);
    kv_close(cs->kv);
    for (int i = 0; i < FILE_DIRS; i++)
        free(cs->file_dirs[i]);
    free(cs->dir);
    free(cs->kv_dir);
    free(cs->journal_dir);
    free(cs);
}

uint32_t chunk_store_busy(const struct chunk_store *cs)
{
    return cs->busy;
}

uint64_t chunk_store_gc_cursor(const struct chunk_store *cs)
{
    return cs->gc_cursor;
}

const struct stats_hist *chunk_store_syncs(const struct chunk_store *cs)
{
    return journal_syncs(cs->journal);
}

void chunk_store_stats(const struct chunk_store *cs, struct chunk_store_stats *st)
{
    uint64_t left = space_left(cs, 0, 0);
    const bool inodes_limit = left + cs->sharing * cs->space_taken < cs->space_free; /* once the accepted writes have their files */

    *st = (struct chunk_store_stats){
        .chunks = cs->n_chunks,
        .blocks = cs->n_blocks,
        .older = cs->n_older,
        .stubs = cs->n_stubs,
        .fragments = cs->fragments->totals.rows,
        .fragment_bytes = cs->fragments->totals.bytes,
        .total = cs->space_total,
        .disk = cs->space_disk,
        .few_files = cs->space_few_files || inodes_limit,
        .free = left - MIN(left, cs->reserve),
        .space = left,
        .reserve = cs->reserve,
        .withheld = cs->withheld,
        .pending_bytes = cs->pending_bytes,
        .cache_bytes = cs->cache_bytes,
        .corrupt = cs->corrupt,
        .repaired = cs->repaired,
        .writes = cs->writes,
        .reads = cs->reads,
        .unreadable = cs->unreadable,
        .disk_error = cs->disk_error || cs->index_error || cs->watch.hangs || cs->fast_watch.hangs,
        .fast_error = cs->opt.fast_dir && (cs->index_error || cs->fast_watch.hangs),
    };
    fast_space_report(cs, st);
}

void chunk_store_sharing(struct chunk_store *cs, uint32_t stores)
{
    cs->sharing = MAX(stores, 1u);
}

void chunk_store_withhold(struct chunk_store *cs, uint64_t bytes)
{
    ASSERT(cs->reserve >= cs->withheld);
    cs->reserve = cs->reserve - cs->withheld + bytes;
    cs->withheld = bytes;
}

/* On a full disk merges may fail until something is removed, so removing must not wait for them. */
bool chunk_store_congested(const struct chunk_store *cs)
{
    return (cs->n_dirty || cs->merge) && cs_cache_excess(cs) > cs->opt.memory.pending / 2 && !cs_short(cs);
}

void chunk_store_checkpoint_index(struct chunk_store *cs)
{
    cs->index_wanted = true;
    chunk_store_checkpoint(cs);
}

void chunk_store_checkpoint(struct chunk_store *cs)
{
    cs->checkpoint_wanted = true;
    cs->checkpoint_late = cs->merge && cs->n_dirty;
    merge_kick(cs);
}
