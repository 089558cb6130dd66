/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Write-behind: X begins and ends, dirty extents become block writes, by age, pressure, fsync and recall.
 *
 *   dirty extent ──launch──► flight ──W acks──► done (may stay as a clean extent) ──all N or given up──► freed
 *
 * A flight gets its version, and with it size and mtime of the file, at launch (PROTOCOL 4.7): what is launched
 * later has a higher seq. Launching waits for a committed reach at or above the size, and for truncates.
 */
#include "client/inodes/discards.h"
#include "client/inodes/early_release.h"
#include "client/inodes/inodes.h"

#include "common/base/log.h"
#include "common/base/test_rules.h"
#include "common/host/takeover_memory.h"

static void age_tick(struct env_timer *t);

void dirty_init(struct tc_client *c)
{
    c->age_timer.fn = age_tick;
}

static void flight_free(struct flight *f)
{
    block_count_end(f->ino->c, f, false);
    buf_unref(f->w.data);
    free(f);
}

void dirty_fini(struct tc_client *c)
{
    env_timer_cancel(c->env, &c->age_timer);
    block_count_fini(c);
}

struct flight **flights_near(const struct inode *i, uint64_t block)
{
    return &i->c->flight_buckets[chunk_bucket(i->ino, block / BLOCKS_PER_CHUNK)];
}

static void flight_unlink(struct inode *i, struct flight *f)
{
    struct flight **near = flights_near(i, f->first);

    DL_DELETE2(*near, f, near_prev, near_next);
    DL_DELETE(i->flights, f);
    if (!f->w.zero) {
        i->flight_data -= f->w.count;
        i->unacked_data -= blocks_uncovered(i, f->first, f->w.count, true);
    }
}

/* Flights that the closed engine will not answer. */
void flights_drop(struct inode *i)
{
    struct flight *f, *tmp;

    DL_FOREACH_SAFE(i->flights, f, tmp)
    {
        flight_unlink(i, f);
        flight_free(f);
    }
    DL_FOREACH_SAFE(i->tails, f, tmp)
    {
        DL_DELETE(i->tails, f);
        flight_free(f);
    }
    i->n_flights = i->n_tails = 0;
}

/* ---- X ---------------------------------------------------------------------------------------------------------- */

void x_begin(struct tc_client *c, struct inode *i, struct lease_record *rec)
{
    i->x = tc_calloc(1, sizeof(*i->x));
    i->x->rec = rec;
    i->x->flushed_at = env_now(c->env);
    i->gterm = rec->gterm;
    i->gcount = rec->gcount;
    i->barrier = rec->barrier;
    DL_APPEND2(c->x_list, i, x_prev, x_next);
    c->n_x++;
    lease_x_used(c, i);
}

void x_new(struct tc_client *c, struct inode *i, const struct grant *g, const struct attr *a)
{
    const struct lease_record init = {.ino = i->ino, .epoch = g->epoch, .gterm = g->gterm, .gcount = g->gcount, .barrier = g->barrier,
                                      .size = a->size, .size_max = a->size, .committed_size = a->size, .data_end = a->size,
                                      .mtime = a->mtime, .committed_mtime = a->mtime, .reach = g->reach};

    ASSERT(!i->x);
    x_begin(c, i, lease_record_new(c, i, &init));
    i->x->was_clean = g->was_clean;
    i->x->below_quota = g->quota;
    i->x->all_acked = true;
    i->attr_cached = i->recall.count == i->get_stamp; /* the attributes of this answer follow */
}

void x_truncated(struct xlease *x, const struct attr *a)
{
    x->rec->size = x->rec->size_max = x->rec->committed_size = a->size;
    x->rec->mtime = x->rec->committed_mtime = a->mtime;
    x->rec->size_acked = 0;
    x->rec->meta_dirty = false;
}

void x_enter_epoch(struct xlease *x, uint64_t epoch)
{
    takeover_mem_store(&x->rec->epoch, epoch);
    x->rec->seq = 0;
}

void x_end(struct tc_client *c, struct inode *i)
{
    c->n_x--;
    DL_DELETE2(c->x_list, i, x_prev, x_next);
    lease_set_ask(i, ASK_NONE);
    lease_verify_done(c, i);
    rollback_note_write(i);
    /* What callers see next is what was committed. */
    if (i->attr.change && !x_is_over(i)) {
        i->attr.size = i->x->rec->committed_size;
        i->attr.mtime = i->x->rec->committed_mtime;
    }
    if (!i->saved || i->saved->x.rec != i->x->rec)
        lease_record_end(c, i, i->x->rec);
    free(TAKE(i->x));
}

void file_fails(struct tc_file *f, int error, bool for_good)
{
    f->error = f->error ? f->error : error;
    f->failed = f->failed || for_good;
    takeover_save_errors(f);
}

void files_error(struct inode *i, int error, bool fail)
{
    struct tc_file *f;

    if (!i->files || TC_RULE(ERROR_UNHEARD))
        i->unheard = error;
    DL_FOREACH(i->files, f)
    {
        /* also of those that wrote nothing: their fsync speaks for all of the file's data */
        file_fails(f, error, fail && f->dirtied && TC_RULE(LOSS_FAILS));
        f->dirtied = false;
    }
}

/* ---- landing ------------------------------------------------------------------------------------------------------ */

static void quiet_check(struct tc_client *c, struct inode *i)
{
    struct tc_file *f;

    if (i->dirty_blocks || i->n_flights)
        return;
    if (i->x)
        i->x->flushed_at = env_now(c->env);
    if (i->x && !i->x->rec->cut)
        i->x->rec->lock_lost = false;
    DL_FOREACH(i->files, f)
    f->dirtied = false;
}

/* @f landed: earlier versions of its blocks that are still under way are not what the blocks hold. */
static void flight_outdates(struct inode *i, const struct flight *f)
{
    struct flight *o;

    DL_FOREACH2(*flights_near(i, f->first), o, near_next)
    {
        uint64_t from = MAX(o->first, f->first), to = MIN(o->first + o->w.count, f->first + f->w.count);

        if (o->ino != i)
            continue;
        o->w.outdated = o->w.outdated || (o->w.vseq < f->w.vseq && from < to);
        for (uint64_t b = from; o->w.vseq < f->w.vseq && b < to; b++)
            o->stale[(b - o->first) / 8] |= (uint8_t)(1u << (b - o->first) % 8);
    }
}

/* Some store may have it all the same. */
static void flight_lost(struct xlease *x, const struct flight *f)
{
    uint64_t end = f->first + f->w.count;

    lost_add(x, (struct lost_range){f->first, end, f->w.vepoch, f->w.vseq});
    x->rec->gave_up = true;
    lease_record_update(f->ino);
    x->rec->data_end = MAX(x->rec->data_end, end * BLOCK_SIZE);
}

static void watches_note(const struct inode *i, uint64_t first, uint64_t end)
{
    for (struct read_watch *w = i->watches; w; w = w->next) {
        for (uint64_t b = MAX(first, w->first); b < MIN(end, w->end); b++)
            w->written[(b - w->first) / 8] |= (uint8_t)(1U << (b - w->first) % 8);
    }
}

static void flight_done(struct qwrite *w, int status)
{
    struct flight *f = container_of(w, struct flight, w);
    struct inode *i = f->ino;
    struct tc_client *c = i->c;
    struct xlease *x = i->x && i->x->rec->epoch == w->vepoch ? i->x : NULL;
    uint64_t bytes = w->zero ? 0 : (uint64_t)w->count * BLOCK_SIZE;

    f->done = true;
    f->status = status;
    if (status != 0)
        i->write_error = status;
    else if (i->recall.list || i->ask)
        c->link.recall_landed++;
    ASSERT(c->flight_bytes >= bytes && c->dirty_bytes >= bytes);
    c->flight_bytes -= bytes;
    c->dirty_bytes -= bytes;
    if (status == 0 && x) {
        x->rec->size_acked = MAX(x->rec->size_acked, w->size);
        x->rec->data_end = MAX(x->rec->data_end, (f->first + w->count) * BLOCK_SIZE);
        x->rec->new_blocks += block_count_change(f, x);
        /* Older storage nodes do not count them: then every overwritten block is taken for one. */
        x->replaced += w->replaced ? w->replaced - 1 : w->zero ? w->freed_blocks : w->count - MIN(w->count, w->new_blocks);
        clean_keep(c, i, f);
    } else {
        block_count_end(c, f, false);
    }
    if (x)
        flight_outdates(i, f);
    flight_unlink(i, f);
    i->n_flights--;
    i->data_gen++; /* what was fetched while it was here may be older */
    watches_note(i, f->first, f->first + w->count);
    DL_APPEND(i->tails, f);
    i->n_tails++;
    c->tail_bytes += bytes;
    w->impatient = c->tail_bytes > c->dirty_max / 4;
    if (status == -TC_E_FENCED || status == -TC_E_SESSION_EXPIRED) {
        if (x || (i->saved && i->saved->x.rec->epoch == w->vepoch))
            lost_lease_redirty(c, i, f);
        if (x && i->making) /* The reply to the create shows what has become of the lease, and the blocks wait for it. */
            x->rec->reach = 0;
        else if (x)
            lease_lost(c, i, 0);
        lost_lease_reacquire(c, i);
    } else if (status != 0) {
        if (f->anew) { /* whoever reads it hears so; nobody wrote it */
            LOG_WARN("client", "cannot rewrite blocks after a failed write; reads of them may fail", "ino=%lu block=%lu count=%u error=%s",
                     (unsigned long)i->ino, (unsigned long)f->first, w->count, tc_error_name(status));
            quiet_check(c, i);
        } else {
            LOG_ERR("client", "write-back failed and the data was discarded; the application gets an error",
                    "ino=%lu block=%lu count=%u error=%s",
                    (unsigned long)i->ino, (unsigned long)f->first, w->count, tc_error_name(status));
            c->stats.errors++;
            discards_add(i, status);
            files_error(i, status, false);
            outside_discard(c, i, f->first * BLOCK_SIZE, (uint64_t)w->count * BLOCK_SIZE);
        }
        if (x) {
            flight_lost(x, f);
            if (x->rw.entry)
                x->rw.error = status;
        }
    } else {
        quiet_check(c, i);
    }
    if (status != -TC_E_FENCED && status != -TC_E_SESSION_EXPIRED)
        takeover_write_done(c, i, f);
    waitq_wake(&i->io_wq);
    if (c->dirty_bytes < c->dirty_max)
        waitq_wake(&c->room_wq);
    if (i->x && i->flush_wanted)
        (void)flush_pending(c, i);
    recall_progress(c, i);
    if (c->dirty_bytes > c->dirty_max / 2)
        flush_pressure(c);
}

static void flight_all_done(struct qwrite *w, bool all)
{
    struct flight *f = container_of(w, struct flight, w);
    struct inode *i = f->ino;
    struct tc_client *c = i->c;
    uint64_t bytes = w->zero ? 0 : (uint64_t)w->count * BLOCK_SIZE;

    ASSERT(f->done && i->n_tails > 0);
    block_count_end(c, f, !all);
    if (i->x && (!all || f->status != 0))
        i->x->all_acked = false; /* of an epoch before a truncate, too: the file is as clean as all its blocks */
    DL_DELETE(i->tails, f);
    i->n_tails--;
    ASSERT(c->n_flights > 0);
    c->n_flights--;
    ASSERT(c->tail_bytes >= bytes);
    c->tail_bytes -= bytes;
    dirty_room_freed(c, bytes);
    flight_free(f);
    early_release_progress(c, i);
    inode_unpin(c, i);
}

/* ---- launching ------------------------------------------------------------------------------------------------------ */

/* A changed block has a new version. */
static uint64_t next_seq(struct xlease *x)
{
    return TC_RULE(SEQ_ANEW) || !x->rec->seq ? ++x->rec->seq : x->rec->seq;
}

/* Storage nodes do not count a block as new while they still have its truncated predecessor. */
static uint32_t fresh_blocks(struct xlease *x, const struct extent *e)
{
    uint64_t used = (MAX(x->rec->data_end, x->sent_end) + BLOCK_SIZE - 1) / BLOCK_SIZE, end = e->first + e->count;

    x->sent_end = MAX(x->sent_end, end * BLOCK_SIZE);
    return (uint32_t)(end - MIN(end, MAX(used, e->first)));
}

static bool opened_synchronously(const struct inode *i)
{
    const struct tc_file *f = i->files;

    while (f && !(f->flags & TC_OPEN_SYNC))
        f = f->next;
    return f != NULL;
}

static void flight_launch(struct tc_client *c, struct inode *i, struct extent *e)
{
    struct flight *f = tc_calloc(1, sizeof(*f) + (e->buf ? e->count * sizeof(uint64_t) : 0));
    struct flight **near = flights_near(i, e->first);
    struct xlease *x = i->x;
    uint64_t bytes = e->buf ? (uint64_t)e->count * BLOCK_SIZE : 0;

    f->ino = i;
    f->first = e->first;
    f->anew = e->anew;
    f->fresh = e->buf ? fresh_blocks(x, e) : 0;
    f->w = (struct qwrite){.ino = i->ino,
                           .index = (uint32_t)(e->first / BLOCKS_PER_CHUNK),
                           .first = (uint32_t)(e->first % BLOCKS_PER_CHUNK),
                           .count = e->count,
                           .vepoch = x->rec->epoch,
                           .vseq = next_seq(x),
                           .size = TC_RULE(BLOCK_BEARS) ? x->rec->size : x->rec->committed_size,
                           .mtime = TC_RULE(BLOCK_BEARS) ? x->rec->mtime : x->rec->committed_mtime,
                           .zero = !e->buf,
                           .settles = e->anew,
                           .synchronous = opened_synchronously(i),
                           .background = c->flushing_old,
                           .barrier = i->barrier,
                           .data_off = e->off,
                           .sums = f->sums,
                           .needs_sums = true,
                           .deadline = UINT64_MAX,
                           .done = flight_done,
                           .all_done = flight_all_done};
    ASSERT(f->w.first + f->w.count <= BLOCKS_PER_CHUNK && (x->rec->size <= x->rec->reach || !TC_RULE(REACH)));
    if (e->buf) {
        f->w.data = TAKE(e->buf);
        f->w.data->len = MAX(f->w.data->len, (uint32_t)(e->off + bytes)); /* own buffers count in blocks */
    }
    free(e);
    f->stamp = takeover_write_stamp(c);
    inode_pin(i);
    if (!f->w.zero) { /* No other extent has these blocks. */
        i->flight_data += f->w.count;
        i->unacked_data += blocks_uncovered(i, f->first, f->w.count, false);
    }
    DL_APPEND2(*near, f, near_prev, near_next);
    DL_APPEND(i->flights, f);
    i->n_flights++;
    c->n_flights++;
    c->flight_bytes += bytes;
    c->dirty_bytes += bytes;
    c->stats.flushes++;
    c->stats.flushed_bytes += bytes;
    quorum_write(c->link.quorum, &f->w);
    block_count_begin(c, f);
}

/* May blocks of @i be sent now? If not, what is missing is asked for. */
static bool may_launch(struct tc_client *c, struct inode *i)
{
    struct xlease *x = i->x;

    if (x->doubt) /* looked at again when a commit is answered */
        return false;
    if (i->making && TC_RULE(MADE_FIRST)) /* Only writeback_flush_early() gives it a reservation (PROTOCOL 11.10). */
        return x->rec->reach && x->rec->size <= x->rec->reach && !x->rec->cut && map_ready(&c->link, i->barrier);
    if (x->rec->cut && TC_RULE(CUT_FIRST)) {
        lease_commit(c, i);
        return false;
    }
    if (!map_ready(&c->link, i->barrier)) {
        map_need(&c->link, i->barrier);
        return false;
    }
    if (x->truncating && TC_RULE(TRUNCATE_ALONE))
        return false;
    if (x->rec->size + (x->rec->size < x->rec->reach ? (16u << 20) : 0) > x->rec->reach && !x->reach_want && i->phase != RECALL_COMMIT) {
        if (x->rec->size > x->rec->reach || c->link.level < LEVEL_QUOTA)
            x->reach_want = MAX(UINT64_C(64) << 20, x->rec->size * 2); /* ahead of need */
        else if (x->rec->reach >= UINT64_C(64) << 20 && !x->refusals && !x->want) /* a smaller one is a quota's: its writer asks */
            x->want = x->rec->size + (16u << 20) + 7; /* A write that ends just there would count as its retry (PROTOCOL 15.3). */
        if (x->reach_want || x->want)
            lease_commit(c, i);
    }
    return x->rec->size <= x->rec->reach || !TC_RULE(REACH);
}

bool flush_launch(struct tc_client *c, struct inode *i, uint64_t first, uint64_t last)
{
    unsigned at;

    if (!i->x || (i->dirty_blocks == 0 && !i->x->rec->cut))
        return true;
    if (!may_launch(c, i)) {
        i->flush_wanted = true;
        return false;
    }
    for (at = ext_index(i, first); at < i->n_ext && i->ext[at]->first <= last;) {
        struct extent *e = i->ext[at];

        if (!e->dirty) {
            at++;
            continue;
        }
        ext_remove(c, i, at);
        flight_launch(c, i, e);
    }
    dirty_list_update(c, i);
    return true;
}

/* All of it: the array is compacted in one pass instead of an extent at a time. */
bool flush_all(struct tc_client *c, struct inode *i)
{
    struct extent **old = i->ext;
    unsigned n = i->n_ext, keep = 0;

    if (!i->x || (i->dirty_blocks == 0 && !i->x->rec->cut))
        return true;
    if (!may_launch(c, i)) {
        i->flush_wanted = true;
        return false;
    }
    i->flush_wanted = false;
    for (unsigned k = 0; k < n; k++) {
        struct extent *e = old[k];

        if (!e->dirty) {
            old[keep++] = e;
            continue;
        }
        i->dirty_blocks -= e->count;
        if (e->buf) {
            i->dirty_data -= e->count;
            i->unacked_data -= blocks_uncovered(i, e->first, e->count, false);
            c->dirty_bytes -= (uint64_t)e->count * BLOCK_SIZE;
        }
        flight_launch(c, i, e);
    }
    i->n_ext = keep;
    ASSERT(i->dirty_blocks == 0);
    dirty_list_update(c, i);
    return true;
}

bool flush_pending(struct tc_client *c, struct inode *i)
{
    if (!i->flush_wanted)
        return true;
    i->flush_wanted = false;
    return flush_all(c, i);
}

bool flights_upto(const struct inode *i, uint64_t seq)
{
    for (const struct flight *f = i->flights; f; f = f->next) {
        if (i->x && f->w.vepoch == i->x->rec->epoch)
            return f->w.vseq <= seq;
    }
    return false;
}

void flush_finished_chunks(struct tc_client *c, struct inode *i, uint64_t off, uint64_t end, uint64_t old_size)
{
    const uint64_t next = end / CHUNK_SIZE * BLOCKS_PER_CHUNK;

    if (off / CHUNK_SIZE == end / CHUNK_SIZE || c->flight_bytes >= FLIGHT_BYTES_MAX ||
        !flush_launch(c, i, off / CHUNK_SIZE * BLOCKS_PER_CHUNK, next - 1))
        return;
    /* If only this write's data is left, it gets the full time to become a chunk. */
    if (i->dirty_prev && old_size <= next * BLOCK_SIZE && next + i->dirty_blocks == (end + BLOCK_SIZE - 1) / BLOCK_SIZE) {
        DL_DELETE2(c->dirty_list, i, dirty_prev, dirty_next);
        DL_APPEND2(c->dirty_list, i, dirty_prev, dirty_next);
        i->dirty_since = env_now(c->env);
    }
}

void flush_pressure(struct tc_client *c)
{
    struct inode *i, *tmp;

    DL_FOREACH_SAFE2(c->dirty_list, i, tmp, dirty_next)
    {
        /* If most of the buffer is in flight, room comes as soon as it can. The rest is likely to be chunks that are not finished yet. */
        if (c->flight_bytes >= FLIGHT_BYTES_MAX ||
            (c->flight_bytes && c->dirty_bytes - c->flight_bytes <= MAX(c->dirty_max / 4, (uint64_t)CHUNK_SIZE)))
            break;
        (void)flush_all(c, i);
    }
}

/*
 * Files are flushed this much early, so that those written together leave together. Their blocks are spread over all storage nodes, each of
 * which syncs once for a request, so a larger cluster needs more files in a round to fill its requests.
 */
static uint64_t age_margin(const struct tc_client *c)
{
    const struct map *m = c->link.map;

    return c->dirty_age / 8 * MIN(MAX(m->n_stores / MAX(m->n, 1U), 1U), 4U);
}

/* Its writer has outrun the link and will finish the chunk. The part that exists would only wait behind the earlier chunks. */
static bool awaits_rest_of_chunk(const struct tc_client *c, const struct inode *i)
{
    return c->room_wq.head && i->dirty_blocks < BLOCKS_PER_CHUNK && i->flight_data >= BLOCKS_PER_CHUNK;
}

static void age_tick(struct env_timer *t)
{
    struct tc_client *c = container_of(t, struct tc_client, age_timer);
    uint64_t now = env_now(c->env), next = now + c->dirty_age;
    struct inode *i, *tmp;

    DL_FOREACH_SAFE2(c->dirty_list, i, tmp, dirty_next)
    {
        if (now + age_margin(c) < i->dirty_since + c->dirty_age) {
            next = i->dirty_since + c->dirty_age;
            break;
        }
        if (c->flight_bytes >= FLIGHT_BYTES_MAX) {
            next = now + 20 * NS_PER_MS;
            break;
        }
        c->flushing_old = true;
        if (awaits_rest_of_chunk(c, i) || !flush_all(c, i))
            next = MIN(next, now + 50 * NS_PER_MS);
        c->flushing_old = false;
    }
    if (c->dirty_list)
        env_timer_set(c->env, t, next);
}
