/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scrub: everything this store has is read from the disk and checked, slowly, again and again.
 *
 * A pass runs on a fiber. It checks the index and the journal, and then goes through the placement groups in pages of chunks. For each page
 * it asks the leader which inodes exist, and then reads one chunk after another at the configured rate. The fragments follow.
 *
 * What older generations left of a chunk is read behind it, and goes if no snapshot sees it (PROTOCOL 13).
 *
 * A chunk that does not match its checksums becomes a patient (scrub_repair.c) in the very read. Chunks of inodes that
 * are gone, and blocks that a truncate left behind, are removed: the leader's answer is a linearizable read, inode
 * numbers are never used again and horizon entries mean what a trim means (PROTOCOL 5.3, 5.4), so neither can be in use.
 * A bad record of the journal is no loss while the process lives: all of it is brought to its place, and the segment goes.
 * A corrupt index ends the process, and the next start salvages it (PROTOCOL 4.15).
 *
 * When each group was read last, and the totals, are kept in two copies (durable.h); losing them loses nothing else.
 */
#include <stdio.h>

#include "common/base/le.h"
#include "common/base/log.h"
#include "common/base/test_rules.h"
#include "storage/background/turns.h"
#include "storage/repair/ino_check.h"
#include "storage/chunks/chunk_gaps.h"
#include "storage/repair/scrub_int.h"
#include "storage/stripes/repair/fragment_repair.h"
#include "common/wire/messages/clock.h"
#include "common/wire/messages/damage.h"

#define RATE_DEFAULT (32u << 20)
#define INTERVAL_NS (7 * 24 * 3600 * NS_PER_S)
#define LATE_NS (24 * UINT64_C(3600) * NS_PER_S) /* A scrub is overdue after three intervals, but not before this. */
#define IDLE_NS (500 * NS_PER_MS)
#define SAVE_EVERY_NS (10 * NS_PER_S)
#define RENEWAL_NS (20 * NS_PER_S) /* for which a request waits until a corrupt journal record is no longer needed */
#define CHUNKS_MAX 64 /* of one request */
#define SCRUB_PAGE 64 /* chunks whose inodes are asked for at once */
#define HEAD_BYTES 56
#define SCRUB_VERSION 1

/* ---- what is kept ------------------------------------------------------------------------------------------------- */

static void totals(const struct scrub *c, uint64_t *found, uint64_t *repaired)
{
    const struct fragment_totals fragments = fragment_repair_totals(c->s);
    struct chunk_store_stats st;

    chunk_store_stats(c->s->cs, &st);
    *found = c->found + st.corrupt + fragments.found;
    *repaired = c->repaired + st.repaired + fragments.repaired;
}

static void load(struct scrub *c)
{
    struct buf *b = NULL;
    uint32_t n;

    if (durable_load(&c->file, &b) < 0)
        return;
    n = b->len >= HEAD_BYTES ? (b->len - HEAD_BYTES) / 8 : 0;
    if (b->len >= HEAD_BYTES && get64(b->data) == SCRUB_VERSION && get64(b->data + 8) == c->s->id.store &&
        get64(b->data + 48) <= MIN(n, 65536u)) {
        const uint64_t trailer = n - get64(b->data + 48); /* Release 0.4.0 writes at most its last word, and reads only that. */

        n = (uint32_t)get64(b->data + 48);
        c->holder_group = trailer > 0 ? get64(b->data + b->len - 8) : 0;
        c->found = get64(b->data + 16);
        c->repaired = get64(b->data + 24);
        c->reviewed = trailer > 1 ? get64(b->data + b->len - 16) : c->repaired;
        c->losses.outdated = trailer > 2 ? get64(b->data + b->len - 24) : 0;
        c->begun = get64(b->data + 32);
        c->ended = get64(b->data + 40);
        c->n_pgs = n;
        c->verified = tc_calloc(n + 1, sizeof(*c->verified));
        for (uint32_t i = 0; i < n; i++)
            c->verified[i] = get64(b->data + HEAD_BYTES + 8 * i);
    }
    buf_unref(b);
}

/* Runs @fn on a disk thread, and waits for it even if the fiber is cancelled. */
static void run_job(struct fiber *f, struct scrub *c, struct env_queue *queue, void (*fn)(void *scrub))
{
    c->s->busy++;
    fiber_run_job(f, queue, fn, c);
    c->s->busy--;
}

static void save_run(void *scrub)
{
    struct scrub *c = scrub;

    if (durable_save(&c->file, slice_of(c->saving->data, c->saving->len)) < 0)
        LOG_WARN("storage", "cannot save the scrub's progress", "node=%u", c->s->cfg.node);
}

static int save(struct fiber *f, void *scrub)
{
    struct scrub *c = scrub;
    uint64_t found, repaired;
    uint8_t *p;

    ASSERT(!c->saving);
    c->saving = buf_new(HEAD_BYTES + 8 * c->n_pgs + 24);
    c->saving->len = c->saving->cap;
    totals(c, &found, &repaired);
    p = c->saving->data;
    put64(p, SCRUB_VERSION);
    put64(p + 8, c->s->id.store);
    put64(p + 16, found);
    put64(p + 24, repaired);
    put64(p + 32, c->begun);
    put64(p + 40, c->ended);
    put64(p + 48, c->n_pgs);
    for (uint32_t i = 0; i < c->n_pgs; i++)
        put64(p + HEAD_BYTES + 8 * i, c->verified[i]);
    put64(p + HEAD_BYTES + 8 * c->n_pgs, c->losses.outdated);
    put64(p + HEAD_BYTES + 8 * c->n_pgs + 8, c->reviewed);
    put64(p + HEAD_BYTES + 8 * c->n_pgs + 16, c->holder_group);
    c->save_wanted = false;
    c->save_after = env_now(c->s->env) + SAVE_EVERY_NS;
    run_job(f, c, &c->s->jobs, save_run);
    c->saving = buf_unref(c->saving);
    return 0;
}

void scrub_save_soon(struct scrub *c)
{
    c->save_wanted = true;
    c->save_after = 0;
    env_timer_set(c->s->env, &c->timer, env_now(c->s->env));
}

/* ---- the walk: what belongs to nobody ------------------------------------------------------------------------------ */

static void dropped(struct chunk_drop_op *op, int status TC_UNUSED)
{
    free(op); /* a failed one is found again */
}

static void drop(struct scrub *c, const struct chunk_key *key)
{
    struct chunk_drop_op *op = tc_calloc(1, sizeof(*op));

    ASSERT(!key->gen);
    *op = (struct chunk_drop_op){.key = *key, .done = dropped};
    if (chunk_store_drop(c->s->cs, op) < 0)
        free(op);
    else
        c->walk.dropped++;
    LOG_INFO("storage", "deleted an orphaned chunk", "ino=%llu index=%u", (unsigned long long)key->ino,
             key->index);
}

static void trimmed(struct chunk_trim_op *op, int status TC_UNUSED)
{
    free(op);
}

static void trim(struct scrub *c, const struct chunk_key *key, const struct ino_check_res *inos, uint32_t at, uint64_t size, uint64_t epoch)
{
    struct chunk_trim_op *op = ino_trim_new(c->s, key, inos, at, size, epoch);

    if (!op)
        return;
    op->done = trimmed;
    if (chunk_store_trim(c->s->cs, op) < 0)
        free(op);
    else
        c->walk.trimmed++;
}

/* Trims the blocks that a truncate left behind, or that came back from a node which had not trimmed yet, and history that nobody sees. */
static void trim_left(struct scrub *c, const struct chunk_read *rd, const struct ino_check_res *inos, uint32_t at)
{
    for (uint32_t i = 0; i < inos->trims.n; i++) {
        const struct ino_trim *t = &inos->trims.items[i];

        if (t->at == at && ino_trim_masks(t, rd->key.index, rd->blocks, rd->count))
            trim(c, &rd->key, inos, at, t->size, t->epoch);
    }
    if (rd->older)
        trim(c, &rd->key, inos, at, 0, 0);
}

/* ---- the walk: index and journal -------------------------------------------------------------------------------------- */

struct journal_check {
    struct chunk_store *cs;
    uint64_t from, bad;
};

static void journal_check_run(void *check)
{
    struct journal_check *x = check;

    x->bad = chunk_store_check_journal(x->cs, x->from);
}

/* Returns the position of a corrupt record, whose repair has then begun, or 0. */
static uint64_t check_journal(struct fiber *f, struct scrub *c)
{
    struct journal_check x = {.cs = c->s->cs, .from = chunk_store_journal_begin(c->s->cs)};

    c->s->busy++;
    fiber_run_job(f, &c->journal_checks, journal_check_run, &x);
    c->s->busy--;
    if (x.bad) {
        c->found++;
        c->repaired++;
        c->save_wanted = true;
        LOG_ERR("storage", "corrupt journal record on disk; flushing the journal to the chunk files now. Check the disk",
                "node=%u pos=%llu", c->s->cfg.node, (unsigned long long)x.bad);
        chunk_store_renew_journal(c->s->cs);
    }
    return x.bad;
}

static void check_run(void *scrub)
{
    struct scrub *c = scrub;
    struct walk *w = &c->walk;

    w->index_status = chunk_store_check_index(c->s->cs);
    chunk_store_recount_run(c->s->cs, &w->recount);
}

static void check(struct fiber *f, struct scrub *c)
{
    struct walk *w = &c->walk;

    (void)check_journal(f, c);
    w->checking = true;
    chunk_store_recount_begin(c->s->cs, &w->recount);
    run_job(f, c, &w->checks, check_run);
    w->checking = false;
    chunk_store_recount_end(c->s->cs, &w->recount);
    c->found += w->index_status == -TC_E_DAMAGED;
    if (w->index_status < 0)
        LOG_ERR("storage", "cannot read all of the index", "node=%u err=%s", c->s->cfg.node, tc_error_name(w->index_status));
    chunk_store_index_checked(c->s->cs, w->index_status);
}

/* ---- reading a chunk from the disk, generation by generation ----------------------------------------------------------- */

struct reader {
    struct fiber *f;
    struct storage_server *s;
    struct chunk_read_op op;
    struct chunk_read item;
};

static void reader_free(void *reader)
{
    struct reader *r = reader;

    env_defer_cancel(r->s->env, &r->op.task);
    chunk_read_op_fini(&r->op);
    free(r);
}

/* The reader belongs to the fiber. */
static struct reader *reader_new(struct fiber *f, struct storage_server *s, const struct chunk_key *key)
{
    struct reader *r = fiber_hold(f, reader_free, tc_malloc(sizeof *r));

    *r = (struct reader){.f = f, .s = s, .item.key = *key};
    return r;
}

static void on_read(struct chunk_read_op *op)
{
    fiber_complete(container_of(op, struct reader, op)->f, 0, (struct fiber_reply){0});
}

/* Reads the newest versions at first, and then what each older generation has left. Returns false at the end, or if cancelled. */
static bool reader_next(struct reader *r)
{
    if (r->op.n && (r->item.status < 0 || !r->item.older))
        return false;
    chunk_read_op_fini(&r->op);
    r->item = (struct chunk_read){.key = r->item.key, .count = BLOCKS_PER_CHUNK, .data = true, .shallow = true, .below = r->item.older};
    r->op = (struct chunk_read_op){.items = &r->item, .n = 1, .from_disk = true, .done = on_read};
    chunk_store_read(r->s->cs, &r->op);
    (void)fiber_await(r->f);
    return !fiber_cancelled(r->f);
}

/* ---- the walk: chunks -------------------------------------------------------------------------------------------------- */

static uint64_t leader_time(const struct storage_server *s)
{
    return s->time_off ? s->time_off + env_now(s->env) : 0;
}

static bool may_scrub(const struct storage_server *s)
{
    return !s->fatal_told && s->map && s->map->pgs && s->registered && s->time_off;
}

/* Waits until the rate and the node's state allow more work. Returns false if the pass has been stopped. */
static bool take_turn(struct fiber *f, struct scrub *c)
{
    int r = turn_take(f, c->s, TURN_SCRUB);

    while (r == 0 && !may_scrub(c->s))
        r = fiber_sleep_until(f, env_now(f->env) + IDLE_NS);
    return r == 0;
}

/* Counts a read of @len bytes of data against the rate. */
static void charge(struct scrub *c, uint64_t len)
{
    struct walk *w = &c->walk;
    uint64_t bytes = 512 + len;

    w->bytes += bytes;
    turn_charge_scrub(c->s, bytes * NS_PER_S / w->rate);
}

/* The inode of @key is number @at in the leader's answer @inos. */
static void scrub_chunk(struct fiber *f, struct scrub *c, const struct chunk_key *key, const struct ino_check_res *inos, uint32_t at)
{
    struct walk *w = &c->walk;
    size_t mark = fiber_mark(f);

    for (struct reader *r = reader_new(f, c->s, key); reader_next(r);) {
        if (r->item.status == 0 && !r->item.below && inos->states.p[at] == INO_ALIVE) /* else who sees it is not known */
            trim_left(c, &r->item, inos, at);
        charge(c, r->op.payload ? r->op.payload->len : 0);
    }
    w->chunks += !fiber_cancelled(f);
    fiber_release(f, mark);
}

static void scrub_page(struct fiber *f, struct scrub *c, const struct chunk_digest *page, uint32_t n)
{
    size_t mark = fiber_mark(f);
    uint64_t asked[SCRUB_PAGE];
    struct ino_check_res inos;

    for (uint32_t i = 0; i < n; i++) {
        asked[i] = page[i].key.ino;
        if (page[i].damaged)
            scrub_damaged(c->s, &page[i].key);
    }
    ino_check(f, c->s, asked, n, &inos);
    for (uint32_t i = 0; i < n && take_turn(f, c); i++) {
        if (inos.states.p[i] == INO_DEAD || (inos.states.p[i] == INO_UNKNOWN && !TC_RULE(GONE_UNKNOWN)))
            drop(c, &page[i].key);
        else
            scrub_chunk(f, c, &page[i].key, &inos, i);
    }
    fiber_release(f, mark);
}

/* Before its end; not gone on with after a restart. */
static void stop(struct scrub *c)
{
    c->walk.running = false;
    c->ended = MAX(c->ended, c->begun);
    c->save_wanted = true;
    if (c->walk.fiber)
        fiber_cancel(c->walk.fiber);
}

/* Takes the @status of a listing. An error ends the pass, and the remaining groups do not count as read. */
static bool listed(const struct fiber *f, struct scrub *c, int status)
{
    if (status < 0 && !fiber_cancelled(f)) {
        LOG_ERR("storage", "scrub aborted: cannot read the index", "node=%u err=%s", c->s->cfg.node, tc_error_name(status));
        stop(c);
    }
    return status >= 0;
}

static void scrub_group(struct fiber *f, struct scrub *c, uint32_t pg)
{
    struct chunk_digest page[SCRUB_PAGE];
    struct chunk_key after;

    for (bool eof = false, first = true; !eof; first = false) {
        uint32_t n = SCRUB_PAGE;
        int r = chunk_store_manifest(c->s->cs, pg, first ? NULL : &after, page, &n, &eof);

        if (!listed(f, c, r))
            return;
        ASSERT(n > 0 || eof);
        if (n > 0) {
            after = page[n - 1].key;
            scrub_page(f, c, page, n);
        }
        if (!take_turn(f, c))
            return;
    }
    c->verified[pg] = MAX(leader_time(c->s), c->begun);
}

static void scrub_fragment(struct fiber *f, struct scrub *c, const struct fragment_key *key)
{
    size_t mark = fiber_mark(f);
    struct buf *data = NULL;

    c->save_wanted = c->save_wanted || c->holder_group != key->group;
    c->holder_group = key->group;
    if (fragment_read(f, c->s->cs, key, &data) == -TC_E_CHUNK_CORRUPT)
        fragment_repair_note(c->s, key->group);
    if (data)
        (void)fragment_check_trailer(f, c->s->cs, key, data);
    charge(c, data ? data->len : 0);
    c->walk.chunks += !fiber_cancelled(f);
    fiber_release(f, mark);
}

static void scrub_fragments(struct fiber *f, struct scrub *c)
{
    struct fragment_key from = {.group = c->holder_group};
    size_t mark = fiber_mark(f);

    for (struct fragment_page page = {.more = true}; page.more && take_turn(f, c); fiber_release(f, mark)) {
        if (!listed(f, c, fragment_list(f, c->s->cs, &from, FRAGMENTS_ALL, &page)))
            return;
        for (uint32_t i = 0; i < page.n && take_turn(f, c); i++) {
            scrub_fragment(f, c, &page.rows[i].key);
            from = fragment_key_after(page.rows[i].key);
        }
    }
}

static void pass_end(struct scrub *c)
{
    struct walk *w = &c->walk;
    uint64_t found, repaired;

    w->running = false;
    chunk_store_sweep_all(c->s->cs);
    c->ended = MAX(leader_time(c->s), c->begun);
    c->save_wanted = true;
    totals(c, &found, &repaired);
    LOG_INFO("storage", "scrub complete",
             "node=%u chunks=%llu bytes=%llu dropped=%llu trimmed=%llu found=%llu repaired=%llu unrepaired=%u",
             c->s->cfg.node, (unsigned long long)w->chunks, (unsigned long long)w->bytes, (unsigned long long)w->dropped,
             (unsigned long long)w->trimmed, (unsigned long long)found, (unsigned long long)repaired,
             c->n_failed + fragment_repair_totals(c->s).unrepaired);
}

static int pass(struct fiber *f, void *scrub)
{
    struct scrub *c = scrub;

    c->walk.fiber = f;
    check(f, c);
    for (uint32_t pg = 0; take_turn(f, c) && pg < c->n_pgs; pg++) {
        ASSERT(c->n_pgs == c->s->map->pg_count);
        c->walk.pg = pg;
        if (map_is_voter(&c->s->map->pgs[pg], c->s->id.store) && c->verified[pg] < c->begun)
            scrub_group(f, c, pg);
    }
    if (c->s->map->classes)
        scrub_fragments(f, c);
    if (!fiber_cancelled(f))
        pass_end(c);
    c->walk.fiber = NULL;
    env_timer_set(f->env, &c->timer, env_now(f->env));
    return 0;
}

/* The next tick starts the pass's fiber. */
static void pass_begin(struct scrub *c, bool resumed)
{
    struct walk *w = &c->walk;

    if (!resumed) {
        c->begun = MAX(leader_time(c->s), c->begun + 1);
        c->holder_group = 0;
    }
    w->running = true;
    w->pg = 0;
    w->chunks = w->bytes = w->dropped = w->trimmed = 0;
    w->rate = c->s->cfg.scrub_rate ? c->s->cfg.scrub_rate : RATE_DEFAULT;
    turn_reset_scrub(c->s);
    if (c->n_pgs != c->s->map->pg_count) {
        free(c->verified);
        c->n_pgs = c->s->map->pg_count;
        c->verified = tc_calloc(c->n_pgs + 1, sizeof(*c->verified));
    }
    c->save_wanted = true;
    LOG_INFO("storage", resumed ? "scrub resumed" : "scrub started", "node=%u rate=%llu", c->s->cfg.node,
             (unsigned long long)w->rate);
}

static bool pass_due(const struct scrub *c)
{
    uint64_t every = c->s->cfg.scrub_interval_ns ? c->s->cfg.scrub_interval_ns : INTERVAL_NS;

    return every != UINT64_MAX && leader_time(c->s) > c->begun + every;
}

/* After a reset of the cluster time (PROTOCOL 9.9), the next pass must not wait for a date in the future. */
static void follow_clock_reset(struct scrub *c)
{
    uint64_t now = leader_time(c->s);
    bool unfinished = c->begun > c->ended;

    if (MAX(c->begun, c->ended) <= now + CLOCK_TOLERANCE_NS)
        return;
    c->ended = MIN(c->ended, now - 1);
    c->begun = unfinished ? now : MIN(c->begun, c->ended);
    c->save_wanted = true;
}

static void tick(struct env_timer *t)
{
    struct scrub *c = container_of(t, struct scrub, timer);
    struct storage_server *s = c->s;
    uint64_t now = env_now(s->env), next = now + IDLE_NS;

    if (s->fatal_told)
        return;
    next = MIN(next, patients_run(c));
    losses_tick(c);
    file_gaps_tick(c);
    if (may_scrub(s)) {
        if (!c->begun) {
            c->begun = c->ended = leader_time(s); /* a new store: nothing is old yet */
            c->save_wanted = true;
        }
        follow_clock_reset(c);
        finder_scrub_ended(s, c->ended);
        if (!c->walk.running && c->begun > c->ended)
            pass_begin(c, true);
        else if (!c->walk.running && pass_due(c))
            pass_begin(c, false);
        if (c->walk.running && !c->walk.fiber)
            (void)fiber_start(&s->fibers, pass, c); /* The next tick makes up for a failure, here and below. */
    }
    if (c->save_wanted && !c->saving && now >= c->save_after)
        (void)fiber_start(&s->fibers, save, c);
    if (!env_timer_armed(t) || t->at > next)
        env_timer_set(s->env, t, MAX(next, now));
}

/* ---- requests ----------------------------------------------------------------------------------------------------------- */

/* What a request has had read. */
struct tally {
    uint32_t chunks;
    uint64_t blocks, damaged, unknown;
};

static void report(struct request *q, const struct tally *read)
{
    struct storage_server *s = q->s;
    struct scrub *c = s->scrub;
    const struct walk *w = &c->walk;
    const struct scrub_req *req = &q->u.scrub;
    uint64_t verified[CHUNKS_MAX];
    const struct fragment_totals fragments = fragment_repair_totals(s);
    struct aside aside = server_quarantined(s);
    struct scrub_status d = {
        .node = s->cfg.node, .store = s->id.store, .running = w->running, .permille = scrub_permille(s), .rate = w->rate,
        .chunks = w->chunks, .bytes = w->bytes, .dropped = w->dropped, .trimmed = w->trimmed, .begun = c->begun, .ended = c->ended,
        .damaged = patients_count(c) + fragments.damaged - fragments.unrepaired, .unrepaired = c->n_failed,
        .unrepaired_fragments = fragments.unrepaired, .read_chunks = read->chunks, .read_blocks = read->blocks,
        .read_damaged = read->damaged, .unknown = read->unknown, .aside = aside.n, .aside_bytes = aside.bytes, .cleaning = aside.busy,
        .behind = recovery_behind(s), .speed = (double)(uint64_t)(recovery_speed(s) * 10 + 0.5) / 10, .verified.items = verified,
    };
    struct status_res res;
    char *json;

    for (uint32_t i = 0; i < MIN(req->indexes.n, ARRAY_SIZE(verified)) && s->map; i++) {
        uint64_t pg = map_pg_of(s->map, req->ino, (uint32_t)req->indexes.items[i]);

        verified[d.verified.n++] = pg < c->n_pgs ? c->verified[pg] : 0;
    }
    totals(c, &d.found, &d.repaired);
    json = status_write_text(scrub_status_schema(), &d, STATUS_STORAGE);
    res.json = wire_str_of(json);
    request_reply(q, 0, &status_res_schema, &res, NULL);
    free(json);
}

static struct chunk_key key_of(const struct request *q, uint32_t i)
{
    uint32_t index = (uint32_t)q->u.scrub.indexes.items[i];

    return (struct chunk_key){map_pg_of(q->s->map, q->u.scrub.ino, index), q->u.scrub.ino, index, 0};
}

static int scrub_chunks(struct fiber *f, void *request)
{
    struct request *q = request;
    struct storage_server *s = q->s;
    struct tally read = {.chunks = q->u.scrub.indexes.n};
    int failure = 0;

    for (uint32_t i = 0; i < read.chunks; i++, fiber_release(f, 0)) {
        struct chunk_key key = key_of(q, i);

        if (!map_is_voter(&s->map->pgs[key.pg], s->id.store))
            continue;
        for (struct reader *r = reader_new(f, s, &key); reader_next(r);) {
            failure = failure ? failure : r->item.status;
            read.blocks += r->op.payload ? r->op.payload->len / BLOCK_SIZE : 0;
            for (uint32_t b = 0; r->item.status == 0 && b < BLOCKS_PER_CHUNK; b++)
                read.damaged += r->item.blocks[b].kind == RUN_UNKNOWN;
        }
    }
    if (failure < 0) { /* A report would pass the chunk off as intact. */
        request_reply(q, failure, NULL, NULL, NULL);
        return 0;
    }
    for (uint32_t i = 0; i < read.chunks; i++) {
        struct chunk_key key = key_of(q, i);

        read.unknown += chunk_store_unknown(s->cs, &key, NULL);
    }
    report(q, &read);
    return 0;
}

static int scrub_journal(struct fiber *f, void *request)
{
    struct request *q = request;
    struct storage_server *s = q->s;
    const uint64_t bad = check_journal(f, s->scrub), until = env_now(s->env) + RENEWAL_NS;

    while (chunk_store_journal_begin(s->cs) <= bad && env_now(s->env) < until && fiber_sleep_until(f, env_now(s->env) + IDLE_NS) == 0)
        ;
    report(q, &(struct tally){.damaged = bad != 0, .unknown = chunk_store_journal_begin(s->cs) <= bad});
    return 0;
}

void handle_scrub(struct request *q)
{
    struct storage_server *s = q->s;
    const struct scrub_req *req = &q->u.scrub;
    struct scrub *c = s->scrub;

    if (!s->map || !s->map->pgs || !s->registered) {
        request_reply(q, -TC_E_NO_MAP, NULL, NULL, NULL);
        return;
    }
    if (req->indexes.n > CHUNKS_MAX) {
        request_reply(q, -TC_E_LIMIT, NULL, NULL, NULL);
        return;
    }
    switch (req->action) {
    case SCRUB_CHUNKS:
    case SCRUB_JOURNAL:
        if (fiber_start(&s->fibers, req->action == SCRUB_CHUNKS ? scrub_chunks : scrub_journal, q) < 0)
            request_reply(q, -TC_E_NOMEM, NULL, NULL, NULL);
        return;
    case SCRUB_START:
        if (!c->walk.running)
            pass_begin(c, false);
        if (req->rate)
            c->walk.rate = req->rate;
        env_timer_set(s->env, &c->timer, env_now(s->env));
        break;
    case SCRUB_STOP:
        if (c->walk.running)
            LOG_INFO("storage", "scrub stopped", "node=%u", s->cfg.node);
        stop(c);
        break;
    case SCRUB_COMPARE:
        recovery_cut_off(s); /* as after one: it may have missed writes */
        break;
    case SCRUB_CLEAN:
        server_clean(s);
        totals(c, &(uint64_t){0}, &c->reviewed);
        scrub_save_soon(c);
        leader_tell(s);
        break;
    default:
        break;
    }
    report(q, &(struct tally){0});
}

/* ---- what beats say, opening, closing ----------------------------------------------------------------------------------- */

uint32_t scrub_permille(const struct storage_server *s)
{
    const struct scrub *c = s->scrub;
    uint32_t done = c->walk.pg, all = c->n_pgs;

    if (!c->walk.running)
        return 0;
    for (uint32_t i = 0; i < layout_count(s->map->classes); i++) {
        const struct layout *l = &s->map->classes->layouts[i];

        all += l->n_groups;
        if (c->holder_group > group_id(l->id, 0))
            done += (uint32_t)MIN(c->holder_group - group_id(l->id, 0), (uint64_t)l->n_groups);
    }
    return 1 + (uint32_t)(UINT64_C(998) * done / MAX(all, 1u));
}

void scrub_beat(struct storage_server *s, struct store_beat_req *req)
{
    const struct scrub *c = s->scrub;
    uint64_t every = s->cfg.scrub_interval_ns ? s->cfg.scrub_interval_ns : INTERVAL_NS;
    uint64_t age = c->ended && s->time_off ? leader_time(s) - MIN(leader_time(s), c->ended) : 0;

    if (age > LATE_NS && age / 3 > every)
        req->notes |= STORE_SCRUB_OVERDUE;
    if (fragment_repair_totals(s).lacking)
        req->notes |= STORE_LACKS_FRAGMENTS;
    totals(c, &req->found, &req->repaired);
    req->newly_repaired = req->repaired - MIN(req->repaired, c->reviewed);
    req->unrepaired = c->n_failed;
    req->lost = c->n_lost;
    req->acknowledged = losses_are_acknowledged(c);
    req->losses_outdated = c->losses.outdated == c->losses.newest ? c->losses.outdated : 0;
    req->scrubbed = c->ended;
    req->scrub_permille = scrub_permille(s);
}

void scrub_open(struct storage_server *s)
{
    struct scrub *c = tc_calloc(1, sizeof(*c));

    c->s = s;
    c->timer.fn = tick;
    env_queue_init(s->env, &c->walk.checks, true);
    env_queue_init(s->env, &c->journal_checks, true);
    durable_init(&c->file, s->vfs, s->dir, "scrub");
    identity_guard(&c->file, s->id.store);
    load(c);
    s->scrub = c;
    env_timer_set(s->env, &c->timer, env_now(s->env) + IDLE_NS);
}

void scrub_close(struct storage_server *s)
{
    struct scrub *c = s->scrub;

    if (!c)
        return;
    env_timer_cancel(s->env, &c->timer);
    if (c->walk.checking) { /* its job was killed */
        c->walk.recount.whole = false;
        chunk_store_recount_end(s->cs, &c->walk.recount);
    }
    patients_free(c);
    durable_fini(&c->file);
    buf_unref(c->saving);
    free(c->losses.list.ranges.items);
    free(c->verified);
    free(c);
    s->scrub = NULL;
}
