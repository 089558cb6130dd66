/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Merge rounds: what is only in the journal goes to its place, in the background.
 *
 *   FILES ──► HOLES ──► UNLINKS ──► ROWS ──► FLUSH ──► RELEASE     suspended in: FILES, HOLES, UNLINKS, FLUSH (jobs),
 *                            └────────┴── error, retried later ─┘                  ROWS, RELEASE (turns of the loop)
 *
 * A round takes the chunks that are dirty when it begins, and the position up to which records are applied. FILES
 * writes pending blocks of chunks that have (or need) a file, and syncs them; HOLES frees their unused blocks;
 * UNLINKS removes files that are no chunk's; ROWS puts packed data and index rows in the kv, in batches, the position
 * with the last one. FLUSH makes the kv durable and trims the journal; only when enough has gathered. Chunks that
 * change meanwhile are dirty again, for the next round.
 */
#include "storage/chunks/chunk_impl.h"

#include "common/base/log.h"
#include "common/base/test_rules.h"
#include "common/store/space_reserve.h"
#include "common/wire/map_work.h"

#define ROWS_PER_TURN 64
#define BYTES_PER_TURN (256u << 10)
#define RETIRED_DIVISOR 64u /* Deletions that exceed this fraction of the free space do not wait for a quiet moment. */
#define MERGE_IDLE_NS (2 * NS_PER_S)
#define MERGE_RETRY_NS (1 * NS_PER_S)
#define QUIET_NS (1 * NS_PER_S)       /* a round on a timer waits for this much quiet: it would compete with writes ... */
#define UNQUIET_NS_MAX (20 * NS_PER_S) /* ... but not for ever */

enum merge_state { MERGE_FILES, MERGE_HOLES, MERGE_UNLINKS, MERGE_ROWS, MERGE_FLUSH, MERGE_RELEASE };

struct merge_block {
    uint32_t block;
    uint64_t vepoch, vseq;
    struct buf *buf;
    const uint8_t *data;
};

struct merge_file {
    struct file_write write;
    struct merge *m;
    uint32_t n;
    struct merge_block blocks[];
};

struct merge {
    struct chunk_store *cs;
    enum merge_state state;
    struct chunk **chunks;
    uint32_t n;
    uint32_t next;    /* FILES: to be started; ROWS: to be put; RELEASE: to be released */
    uint32_t looks;   /* RELEASE: cached chunks that are still to be considered for eviction */
    uint32_t jobs;
    uint32_t ways;    /* FILES: of the jobs, those that copy blocks of older generations */
    uint32_t blocked; /* FILES: chunks that wait for direct writes */
    int status;
    bool held; /* A chunk was left out, because it would overwrite a suspect block of a snapshot. */
    uint64_t pos;
    struct env_task task;
    struct env_timer timer;
    struct env_job job;
    struct unlink_work *unlinks; /* being removed */
    int unlinks_status;
};

static void merge_step(struct merge *m);
static void merge_end(struct merge *m);

static void merge_task(struct env_task *t)
{
    merge_step(container_of(t, struct merge, task));
}

static void merge_fire(struct env_timer *t)
{
    merge_step(container_of(t, struct merge, timer));
}

/* ---- files ---------------------------------------------------------------------------------------------------- */

static bool wants_file(const struct chunk *c)
{
    if (c->file)
        return true;
    for (uint32_t b = PACKED_BLOCKS; b < c->n; b++) {
        if (block_is_stored(c->blocks[b]))
            return true;
    }
    return false;
}

static void file_finish(struct file_write *fw, int status)
{
    struct merge_file *mf = container_of(fw, struct merge_file, write);
    struct merge *m = mf->m;
    struct chunk_store *cs = m->cs;
    struct chunk *c = fw->chunk;

    if (status < 0) {
        m->status = status;
        cs->disk_error = cs->disk_error || status == -TC_E_IO;
        LOG_WARN("storage", "cannot merge a chunk; retrying", "err=%s", tc_error_name(status));
    }
    for (uint32_t i = 0; i < mf->n; i++) {
        struct merge_block *mb = &mf->blocks[i];
        struct block blk = chunk_block_get(c, mb->block);

        if (status == 0 && block_source(c, mb->block) == SOURCE_MEMORY && blk.vepoch == mb->vepoch && blk.vseq == mb->vseq &&
            c->file == fw->file)
            block_move(cs, c, mb->block, PLACE_FILE);
        buf_unref(mb->buf);
    }
    c->merging = false;
    free(mf);
    m->jobs--;
    write_resume(cs);
    merge_step(m);
}

/* Neighbours go out in one write. */
static int write_blocks(struct merge_file *mf, struct vfs_file *f)
{
    struct iovec iov[BLOCKS_PER_CHUNK];

    for (uint32_t i = 0, end; i < mf->n; i = end) {
        int r, k = 0;

        for (end = i; end < mf->n && mf->blocks[end].block == mf->blocks[i].block + (end - i); end++)
            iov[k++] = (struct iovec){(void *)(uintptr_t)mf->blocks[end].data, BLOCK_SIZE};
        r = vfs_pwritev(f, iov, k, (uint64_t)mf->blocks[i].block * BLOCK_SIZE);
        if (r < 0)
            return r;
    }
    return 0;
}

static int file_try(struct merge_file *mf)
{
    struct vfs_file *f = NULL;
    int r = file_write_open(&mf->write, 0, &f);

    return r < 0 ? r : write_blocks(mf, f);
}

/*
 * The data was acknowledged, and the journal cannot be trimmed before it is merged, so it may use the ballast. It leaves the inodes and
 * a quarter of the bytes, which the node needs to restart and to delete files.
 */
static int file_run(struct file_write *fw)
{
    struct merge_file *mf = container_of(fw, struct merge_file, write);
    struct chunk_store *cs = mf->m->cs;
    uint64_t bytes = (mf->n + 2u) * (uint64_t)BLOCK_SIZE;
    struct vfs_disk d;
    int r = file_try(mf);

    if (r != -TC_E_NOSPC || vfs_disk(cs->vfs, cs->dir, &d) < 0 || d.few_files || d.free < bytes + space_reserve_size(d.total) / 4)
        return r;
    return vfs_make_room(cs->vfs, cs->dir, bytes) < 0 ? r : file_try(mf);
}

static void chunk_file(struct merge *m, struct chunk *c);

struct merge_way {
    struct merge *m;
    struct chunk *chunk;
};

static bool flush_due(const struct chunk_store *cs);

static void carried(void *arg, int status)
{
    struct merge *m = arg;

    m->jobs--;
    m->ways--;
    m->cs->hold = m->cs->hold || status < 0;
    merge_step(m);
}

/* The chunk's new data stays in the journal, and the other chunks proceed. */
static void leave_out(struct merge *m, struct chunk *c)
{
    struct chunk_store *cs = m->cs;

    m->held = true;
    cs->held_bytes += (uint64_t)c->n_pend * BLOCK_SIZE;
    if (!cs->hold && flush_due(cs) && history_carry_pending(cs, c, carried, m) == 0) {
        m->jobs++;
        m->ways++;
    } else {
        cs->hold = true;
    }
}

static void way_made(void *arg, int status)
{
    struct merge_way *way = arg;
    struct merge *m = way->m;
    struct chunk *c = way->chunk;

    free(way);
    m->jobs--;
    m->ways--;
    if (status == -TC_E_UNKNOWN_BLOCK) {
        leave_out(m, c);
    } else if (status < 0) {
        m->status = status;
        LOG_WARN("storage", "cannot copy blocks of an older generation; retrying", "err=%s", tc_error_name(status));
    } else if (m->status == 0 && c->n_pend && wants_file(c)) {
        chunk_file(m, c);
    }
    merge_step(m);
}

/* Is something of an older generation in the way? Then it goes on when that has its own place (PROTOCOL 13). */
static bool make_way(struct merge *m, struct chunk *c)
{
    struct merge_way *way;

    if (!history_has_lent(c) || !TC_RULE(LENT_FIRST))
        return false;
    way = tc_calloc(1, sizeof(*way));
    *way = (struct merge_way){m, c};
    if (!history_copy_lent(m->cs, c, way_made, way)) {
        free(way);
        return false;
    }
    m->jobs++;
    m->ways++;
    return true;
}

static void file_start(struct merge *m, struct chunk *c)
{
    struct merge_file *mf;
    struct chunk_store *cs = m->cs;

    ASSERT(c->n_pend && !c->direct_n && !c->merging);
    if (make_way(m, c))
        return;
    mf = tc_calloc(1, sizeof(*mf) + c->n_pend * sizeof(struct merge_block));
    if (!c->file) {
        c->file = ++cs->file_last;
        if (!cs->merge_has_numbered) /* Until the index has one of these numbers, the sweep after a crash would spare their files. */
            cs->checkpoint_wanted = cs->merge_has_numbered = true;
        if (cs->n_stubs && chunk_stubs(c)) /* After a crash, the number may be that of the file which the seal was to delete. */
            holes_note(cs, c);
    }
    mf->m = m;
    mf->write = (struct file_write){.chunk = c, .blocks = c->n_pend, .write = file_run, .done = file_finish};
    for (uint32_t b = 0; b < c->n; b++) {
        if (c->pend[b].buf)
            mf->blocks[mf->n++] = (struct merge_block){b, c->blocks[b].vepoch, c->blocks[b].vseq,
                                                       buf_ref(c->pend[b].buf), c->pend[b].data};
    }
    ASSERT(mf->n == c->n_pend);
    for (uint32_t i = 1; i < mf->n; i++)
        mf->write.gaps += mf->blocks[i].block != mf->blocks[i - 1].block + 1;
    c->merging = true;
    m->jobs++;
    file_write_submit(&cs->merge_writes, &mf->write);
}

/* Direct writes must not be overtaken on blocks they write: no merge while one is under way. */
void merge_unblock(struct chunk_store *cs, struct chunk *c)
{
    struct merge *m = cs->merge;

    if (!c->merge_wait || c->direct_n)
        return;
    c->merge_wait = false;
    ASSERT(m && m->blocked > 0);
    m->blocked--;
    if (c->n_pend && wants_file(c))
        file_start(m, c);
    else
        env_defer(cs->env, &m->task);
}

/* Into its file, now or when no direct write is under way. */
static void chunk_file(struct merge *m, struct chunk *c)
{
    if (c->direct_n) {
        c->merge_wait = true;
        m->blocked++;
        return;
    }
    file_start(m, c);
}

static bool files_step(struct merge *m)
{
    const struct work_budget budget = work_budget();

    while (m->next < m->n && m->jobs < MERGE_JOBS_MAX && m->ways < MERGE_WAYS_MAX && m->status == 0) {
        struct chunk *c;

        if (!work_left(&budget)) {
            env_timer_set(m->cs->env, &m->timer, env_now(m->cs->env));
            return false;
        }
        work_count(WORK_ITEMS, 1);
        c = m->chunks[m->next++];
        if (!c->n_pend || !wants_file(c))
            continue;
        c->merge_filed = true;
        chunk_file(m, c);
    }
    if (m->jobs || m->blocked)
        return false;
    return m->next == m->n || m->status < 0;
}

static void holes_made(void *arg)
{
    struct merge *m = arg;

    m->jobs--;
    merge_step(m);
}

/* ---- unlinks ---------------------------------------------------------------------------------------------------- */

static void unlinks_run(struct env_job *j)
{
    struct merge *m = container_of(j, struct merge, job);
    struct unlink_work *w;
    char path[512];

    DL_FOREACH(m->unlinks, w) {
        int r;

        chunk_file_path(m->cs, &w->key, w->file, path, sizeof path);
        r = vfs_unlink(m->cs->vfs, path);
        if (r < 0 && r != -TC_E_NOENT)
            m->unlinks_status = r;
    }
}

static void unlinks_done(struct env_job *j)
{
    struct merge *m = container_of(j, struct merge, job);
    struct unlink_work *w;
    int status = m->unlinks_status;

    cs_job_done(m->cs, j);
    m->jobs--;
    if (m->unlinks)
        cs_space_soon(m->cs);
    while ((w = m->unlinks)) {
        DL_DELETE(m->unlinks, w);
        free(w);
    }
    if (status < 0) /* an orphan file wastes space, no more */
        LOG_WARN("storage", "cannot delete a chunk file", "err=%s", tc_error_name(status));
    if (m->status < 0) { /* of the files before: perhaps they find room now */
        merge_end(m);
        return;
    }
    m->next = 0;
    m->state = MERGE_ROWS;
    merge_step(m);
}

static void unlinks_start(struct merge *m)
{
    struct chunk_store *cs = m->cs;

    m->state = MERGE_UNLINKS;
    m->unlinks = cs->unlinks;
    cs->unlinks = NULL;
    cs->n_retired = 0;
    m->job.run = unlinks_run;
    m->job.done = unlinks_done;
    m->jobs++;
    cs_job(cs, &cs->disk, &m->job);
}

/* ---- rows ------------------------------------------------------------------------------------------------------------ */

/* Returns whether all rows are in. */
static int rows_step(struct merge *m)
{
    struct chunk_store *cs = m->cs;
    const struct work_budget budget = work_budget();
    uint64_t bytes = 0;
    uint32_t rows = 0;
    bool last;
    int r;

    r = cs_short(cs) || cs->failed ? cs_index_probe(cs) : 0;
    if (r < 0)
        return r;
    while (m->next < m->n && rows < ROWS_PER_TURN && bytes < BYTES_PER_TURN && work_left(&budget)) {
        struct chunk *c = m->chunks[m->next++];

        bytes += c->file ? 512 : (uint64_t)c->n_pend * BLOCK_SIZE;
        /* What was packed when the round began must not be left out, even if the chunk got a file since. */
        chunk_row_put(cs, c, !c->merge_filed);
        chunk_unqueue(cs, c);
        c->merge_filed = false;
        rows++;
    }
    last = m->next == m->n;
    cs_meta_put(cs, last && !cs->hold, m->pos);
    r = cs_index_commit(cs);
    for (uint32_t i = m->next - rows; r < 0 && i < m->next; i++) /* Searches must find them until the node has stopped. */
        file_table_set(cs, m->chunks[i], ENTRY_IN_MEMORY);
    return r < 0 ? r : last;
}

/* ---- the round ------------------------------------------------------------------------------------------------------- */

/* Releases the round's chunks, and then evicts what does not fit into the cache. Returns whether both are done. */
static bool release_step(struct merge *m)
{
    struct chunk_store *cs = m->cs;
    const struct work_budget budget = work_budget();

    while (m->next < m->n && work_left(&budget)) {
        struct chunk *c = m->chunks[m->next++];

        work_count(WORK_ITEMS, 1);
        c->merge_filed = c->merge_wait = false;
        if (m->status < 0 || c->n_pend)
            chunk_mark_dirty(cs, c);
        else if (c->older)
            c->older->held_until = 0;
        chunk_unqueue(cs, c);
        chunk_put(cs, c);
    }
    for (; m->looks && cs_cache_excess(cs) && work_left(&budget); m->looks--)
        chunk_evict(cs, 1);
    return m->next == m->n && (!m->looks || !cs_cache_excess(cs));
}

static void release(struct merge *m)
{
    struct chunk_store *cs = m->cs;
    int status = m->status;
    uint64_t delay = MERGE_IDLE_NS;

    if (!release_step(m)) {
        env_timer_set(cs->env, &m->timer, env_now(cs->env));
        return;
    }
    env_defer_cancel(cs->env, &m->task);
    env_timer_cancel(cs->env, &m->timer);
    cs->merge = NULL;
    cs->last_merge = env_now(cs->env);
    if (status < 0 || m->held)
        cs->merge_after = cs->last_merge + (delay = MERGE_RETRY_NS);
    free(m->chunks);
    free(m);
    env_timer_set(cs->env, &cs->merge_timer, env_now(cs->env) + delay);
    write_resume(cs);
    if (status == 0)
        merge_kick(cs);
}

static void merge_end(struct merge *m)
{
    ASSERT(!m->jobs && !m->ways && !m->blocked);
    m->state = MERGE_RELEASE;
    m->next = 0;
    m->looks = HASH_COUNT(m->cs->chunks);
    release(m);
}

static void flush_run(struct env_job *j)
{
    struct merge *m = container_of(j, struct merge, job);

    m->status = kv_flush(m->cs->kv);
}

static void flush_done(struct env_job *j)
{
    struct merge *m = container_of(j, struct merge, job);
    struct chunk_store *cs = m->cs;

    cs_job_done(cs, j);
    m->jobs--;
    if (m->status == 0) {
        ASSERT(m->pos <= cs->applied);
        cs->flushed = m->pos;
        cs->file_gaps_flushed = cs->file_gaps_flushing;
        cs->replay_bytes = 0;
        journal_trim(cs->journal, m->pos);
    } else {
        (void)cs_kv_trouble(cs, m->status);
        LOG_ERR("storage", "checkpoint failed; retrying", "err=%s", tc_error_name(m->status));
    }
    merge_end(m);
}

static bool index_space_is_awaited(const struct chunk_store *cs)
{
    return cs->opt.fast_dir ? cs->fast.free < store_reclaim_below(cs->fast.total) : cs->space_free < store_reclaim_below(cs->space_total);
}

static bool flush_due(const struct chunk_store *cs)
{
    uint64_t segment = cs->opt.journal.segment_bytes ? cs->opt.journal.segment_bytes : 16u << 20;

    if (cs->replay_bytes > cs->opt.memory.replay || (cs->packed_deleted && index_space_is_awaited(cs)))
        return true;
    if (cs_short(cs)) { /* what is removed goes now, and the journal grows no further */
        struct kv_stats kv;

        kv_stats(cs->kv, &kv);
        return cs->checkpoint_wanted || journal_bytes(cs->journal) > segment ||
               kv.unflushed > space_reserve_flush_at(cs->opt.fast_dir ? cs->fast.total : cs->space_total);
    }
    return cs->checkpoint_wanted || journal_bytes(cs->journal) > 4 * segment;
}

static void rows_end(struct merge *m)
{
    struct chunk_store *cs = m->cs;

    if (!flush_due(cs) || cs->hold) {
        merge_end(m);
        return;
    }
    cs->checkpoint_wanted = cs->checkpoint_late;
    cs->packed_deleted = cs->index_wanted = false;
    cs->file_gaps_flushing = cs->file_gaps_added;
    m->state = MERGE_FLUSH;
    m->job.run = flush_run;
    m->job.done = flush_done;
    m->jobs++;
    cs_job(cs, &cs->maintenance, &m->job);
}

static void merge_step(struct merge *m)
{
    struct chunk_store *cs = m->cs;
    int r;

    switch (m->state) {
    case MERGE_FILES:
        if (!files_step(m))
            return;
        env_timer_cancel(cs->env, &m->timer);
        m->state = MERGE_HOLES;
        m->next = 0;
        /* fall through */
    case MERGE_HOLES:
        if (m->jobs)
            return;
        if (holes_start(cs, m->chunks, m->n, &m->next, holes_made, m)) {
            m->jobs++;
            return;
        }
        if (m->status < 0 && !cs->unlinks)
            merge_end(m);
        else
            unlinks_start(m); /* on a full disk that is what helps */
        return;
    case MERGE_UNLINKS:
        return;
    case MERGE_ROWS:
        r = rows_step(m);
        write_resume(cs);
        if (r < 0) {
            if (r != -TC_E_NOSPC)
                cs_fail(cs, r, "index write failed");
            m->status = r;
            merge_end(m);
        } else if (r == 0) {
            env_defer(cs->env, &m->task);
        } else {
            rows_end(m);
        }
        return;
    case MERGE_FLUSH:
        return;
    case MERGE_RELEASE:
        release(m);
        return;
    }
}

static void merge_start(struct chunk_store *cs)
{
    struct merge *m = tc_calloc(1, sizeof(*m));

    m->cs = cs;
    m->state = MERGE_FILES;
    m->pos = cs->applied;
    cs->hold = cs->checkpoint_late = false;
    cs->held_bytes = 0;
    m->chunks = cs->dirty;
    m->n = cs->n_dirty;
    m->task.fn = merge_task;
    m->timer.fn = merge_fire;
    cs->dirty = NULL;
    cs->n_dirty = cs->cap_dirty = 0;
    for (uint32_t i = 0; i < m->n; i++) {
        m->chunks[i]->dirty = false;
        m->chunks[i]->queued = true;
        m->chunks[i]->refs++;
        cs->replay_bytes += chunk_memory(m->chunks[i]);
    }
    work_count(WORK_ITEMS, m->n / SCANNED_PER_UNIT);
    cs->replay_bytes += cs->pending_bytes;
    cs->merge = m;
    env_defer(cs->env, &m->task);
}

/* The leader ends what the trash has kept until this store has room again (PROTOCOL 14.5): what was removed has to show at once. */
static bool room_is_awaited(const struct chunk_store *cs)
{
    return cs->space_free < cs->reserve + store_tight_below(cs->space_total);
}

static bool merge_due(const struct chunk_store *cs)
{
    if (!cs->n_dirty && !cs->unlinks && cs->applied == cs->flushed)
        return cs->index_wanted;
    if ((cs->unlinks || cs->n_retired) && (room_is_awaited(cs) || cs->n_retired * CHUNK_SIZE > cs->space_free / RETIRED_DIVISOR))
        return true;
    return cs->stalled || cs->pending_bytes + cs_cache_excess(cs) > cs->opt.memory.pending / 2 ||
           cs->n_dirty * (uint64_t)2048 > cs->opt.memory.chunk_cache / 2 || cs->checkpoint_wanted || flush_due(cs);
}

void merge_kick(struct chunk_store *cs)
{
    if (cs->merge || cs->failed || env_now(cs->env) < cs->merge_after) /* the timer is set */
        return;
    if (merge_due(cs))
        merge_start(cs);
    else if (cs->n_dirty && !env_timer_armed(&cs->merge_timer))
        env_timer_set(cs->env, &cs->merge_timer, env_now(cs->env) + MERGE_IDLE_NS);
}

void merge_timer_fire(struct env_timer *t)
{
    struct chunk_store *cs = container_of(t, struct chunk_store, merge_timer);

    uint64_t now = env_now(cs->env);

    if (cs->merge || cs->failed || (!cs->n_dirty && !cs->unlinks && !cs->index_wanted))
        return;
    if (now < cs->last_write + QUIET_NS && now < cs->last_merge + UNQUIET_NS_MAX)
        env_timer_set(cs->env, t, now + QUIET_NS);
    else
        merge_start(cs);
}

void merge_free(struct chunk_store *cs)
{
    struct merge *m = cs->merge;
    struct unlink_work *w;

    while ((w = cs->unlinks)) {
        DL_DELETE(cs->unlinks, w);
        free(w);
    }
    if (!m)
        return;
    env_defer_cancel(cs->env, &m->task);
    env_timer_cancel(cs->env, &m->timer);
    while ((w = m->unlinks)) {
        DL_DELETE(m->unlinks, w);
        free(w);
    }
    free(m->chunks);
    free(m);
    cs->merge = NULL;
}
