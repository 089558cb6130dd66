/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements span_list.h. Each entry has a row under its span, and an empty row in a queue that is ordered by time (DISK_FORMAT.md), so
 * entries that are not due cost nothing. Scans run on a disk thread and begin at the head of their queue, after its old tombstones.
 */
#include "storage/chunks/span_list.h"

#include "common/base/le.h"
#include "storage/chunks/chunk_find.h"
#include "storage/chunks/chunk_salvage.h"
#include "storage/stripes/stripe_format.h"

#define LOOK_AHEAD_NS (60 * NS_PER_S) /* A scan ends there, because a walk can leave millions of tombstones at later times. */
#define MERGE_WAIT_NS (4 * NS_PER_S)  /* A node that is not busy merges by itself within this time. */

enum { ENTRY_KEY_BYTES = 14, QUEUE_KEY_BYTES = 23, ENTRY_BYTES = 48, WALK_BYTES = 16 };
enum { SMALL_BLOCKS = 16 }; /* Files of up to 64 KiB are never striped. */
enum { FREED_STEP = 32 };   /* A chunk's stripes get a round whenever it has lost about this many stubs. */
enum { LOAN_DIVISOR = 4 };  /* of the reserve */

struct row_key {
    uint8_t bytes[QUEUE_KEY_BYTES + 1];
    uint8_t len;
};

static const struct row_key walk_key = {"ww", 2}, notice_key = {"wn", 2};

struct tallies {
    struct span_tally *of;
    uint32_t n;
};

struct span_list {
    struct chunk_store *cs;
    struct kv_batch *batch;
    struct row_key heads[SPAN_QUEUES]; /* The queues have no row before these. */
    uint64_t taken_at;                 /* New entries get this time, which puts them after the backlog, in file order. */
    struct tallies tallies;            /* Until the list is counted, they have only the changes, modulo 2^64. */
    uint64_t mark, hurry_at;           /* a journal position that is still to be merged, and when to force that */
    uint64_t sorted_to, between;       /* env_now() times: all earlier changes are sorted, and no merge was running */
    uint32_t stamp;
    bool counted, small_files;
    void (*wake)(void *arg);
    void *arg;
};

/* ---- Tallies ---- */

static struct span_tally *tally_of(struct tallies *all, uint64_t class_id)
{
    for (uint32_t i = 0; i < all->n; i++) {
        if (all->of[i].class_id == class_id)
            return &all->of[i];
    }
    all->of = tc_realloc(all->of, (all->n + 1) * sizeof(*all->of));
    all->of[all->n] = (struct span_tally){.class_id = class_id};
    return &all->of[all->n++];
}

static void tally_entry(struct tallies *all, const struct span_entry *e, int64_t sign)
{
    struct span_tally *t = tally_of(all, e->class_id);

    if (!e->reasons)
        return;
    t->spans[e->queue] += (uint64_t)sign;
    t->blocks[e->queue] += (uint64_t)(sign * e->blocks);
    t->shares += (uint64_t)(sign * e->shares);
    t->errors[e->error] += (uint64_t)sign;
}

static void tally_add(struct span_tally *to, const struct span_tally *t)
{
    for (unsigned i = 0; i < SPAN_QUEUES; i++) {
        to->spans[i] += t->spans[i];
        to->blocks[i] += t->blocks[i];
    }
    for (unsigned i = 0; i < SPAN_ERRORS; i++)
        to->errors[i] += t->errors[i];
    to->shares += t->shares;
    to->stuck_since = MAX(to->stuck_since, t->stuck_since);
}

/* An entry that is merely being sorted again neither starts nor ends a stall. */
static void tally_watch(struct span_list *l, uint64_t class_id, bool progress)
{
    struct span_tally *t = tally_of(&l->tallies, class_id);
    const bool due = t->blocks[SPAN_READY] || t->blocks[SPAN_STALLED];

    if (progress || !t->stuck_since || (!due && !t->blocks[SPAN_NEW]))
        t->stuck_since = due ? env_now(l->cs->env) : 0;
}

struct span_tally span_list_tally(const struct span_list *l, uint64_t class_id)
{
    struct span_tally sum = {.class_id = class_id};

    for (uint32_t i = 0; l->counted && i < l->tallies.n; i++) {
        if (class_id == SPAN_ALL_CLASSES || class_id == l->tallies.of[i].class_id)
            tally_add(&sum, &l->tallies.of[i]);
    }
    return sum;
}

uint64_t span_tally_bytes(const struct span_tally *t)
{
    uint64_t blocks = 0;

    for (unsigned i = 0; i < SPAN_QUEUES; i++)
        blocks += t->blocks[i];
    return blocks * BLOCK_SIZE;
}

uint64_t span_list_loan(const struct chunk_store *cs)
{
    const struct span_tally all = cs->spans ? span_list_tally(cs->spans, SPAN_ALL_CLASSES) : (struct span_tally){0};
    const uint64_t most = span_tally_bytes(&all) ? cs->reserve / LOAN_DIVISOR : 0;
    struct chunk_store_stats st;

    chunk_store_stats(cs, &st);
    return most - MIN(most, st.reserve - MIN(st.reserve, st.space));
}

/* ---- Rows ---- */

static struct slice key_slice(const struct row_key *key)
{
    return slice_of(key->bytes, key->len);
}

static struct row_key entry_key(uint64_t ino, uint32_t span)
{
    struct row_key key = {"we", ENTRY_KEY_BYTES};

    key_field_put(key.bytes + 2, ino, 8);
    key_field_put(key.bytes + 10, span, 4);
    return key;
}

static struct row_key queue_key(enum span_queue queue, uint64_t due, uint64_t ino, uint32_t span)
{
    struct row_key key = {{'w', 'q', (uint8_t)queue}, QUEUE_KEY_BYTES};

    key_field_put(key.bytes + 3, due, 8);
    key_field_put(key.bytes + 11, ino, 8);
    key_field_put(key.bytes + 19, span, 4);
    return key;
}

static uint64_t key_due(const struct row_key *key)
{
    return key_field_get(key->bytes + 3, 8);
}

static void lower_head(struct span_list *l, const struct row_key *key)
{
    struct row_key *head = &l->heads[key->bytes[2]];

    if (slice_cmp(key_slice(key), key_slice(head)) < 0)
        *head = *key;
}

/* A missing or invalid entry has no reasons. */
static struct span_entry entry_decode(uint64_t ino, uint32_t span, struct slice row)
{
    const uint8_t *v = row.data;

    if (row.len != ENTRY_BYTES || v[41] >= SPAN_QUEUES || v[42] >= SPAN_ERRORS)
        return (struct span_entry){.ino = ino, .span = span};
    return (struct span_entry){ino, span, get64(v), get64(v + 8), get64(v + 16), get64(v + 24), get32(v + 32), get32(v + 36),
                               v[40], v[41], v[42], v[43], get32(v + 44)};
}

static int entry_get(struct span_list *l, uint64_t ino, uint32_t span, struct span_entry *out)
{
    const struct row_key key = entry_key(ino, span);
    struct kv_value v = {0};
    const int r = kv_get(l->cs->kv, key_slice(&key), &v);

    *out = entry_decode(ino, span, slice_of(v.data, v.len));
    kv_value_free(&v);
    return r == -TC_E_NOENT ? 0 : cs_kv_trouble(l->cs, r);
}

static int commit(struct span_list *l)
{
    int r = l->cs->failed ? -TC_E_AGAIN : 0;

    if (r == 0 && kv_batch_count(l->batch))
        r = cs_kv_trouble(l->cs, kv_write(l->cs->kv, l->batch));
    kv_batch_clear(l->batch);
    return r;
}

static int entry_replace(struct span_list *l, const struct span_entry *old, const struct span_entry *e)
{
    const struct row_key key = entry_key(e->ino, e->span), from = queue_key(old->queue, old->due, e->ino, e->span);
    const struct row_key to = queue_key(e->queue, e->due, e->ino, e->span);
    const bool moves = !old->reasons || !e->reasons || old->due != e->due || old->queue != e->queue;
    uint8_t v[ENTRY_BYTES] = {[40] = e->reasons, e->queue, e->error, e->failures};
    int r;

    l->stamp = MAX(l->stamp, old->stamp) + 1;
    put64(v, e->due);
    put64(v + 8, e->mtime);
    put64(v + 16, e->since);
    put64(v + 24, e->class_id);
    put32(v + 32, e->blocks);
    put32(v + 36, l->stamp);
    put32(v + 44, e->shares);
    if (moves && old->reasons)
        kv_batch_del(l->batch, key_slice(&from));
    if (e->reasons)
        kv_batch_put(l->batch, key_slice(&key), slice_of(v, sizeof v));
    else
        kv_batch_del(l->batch, key_slice(&key));
    if (moves && e->reasons) {
        kv_batch_put(l->batch, key_slice(&to), slice_of("", 0));
        lower_head(l, &to);
        l->wake(l->arg);
    }
    r = commit(l);
    if (r < 0)
        return r;
    tally_entry(&l->tallies, old, -1);
    tally_entry(&l->tallies, e, 1);
    tally_watch(l, old->class_id, e->blocks < old->blocks);
    tally_watch(l, e->class_id, false);
    return 0;
}

/* ---- Scans ---- */

struct scan {
    struct kv *kv;
    struct kv_snapshot *snapshot;
    struct row_key from, to;
    struct row_key keys[SPAN_PAGE_MAX];
    struct row_summary chunks[SPAN_PAGE_MAX]; /* if the rows are those of chunks */
    struct tallies tallies;                   /* of a count */
    bool (*test)(const void *arg, uint64_t ino, uint32_t span);
    const void *arg;
    uint32_t n;
    int status;
};

static void scan_free(void *scan)
{
    struct scan *sc = scan;

    kv_snapshot_free(sc->kv, sc->snapshot);
    free(sc->tallies.of);
    free(sc);
}

static struct scan *scan_new(struct fiber *f, const struct span_list *l, struct row_key from, struct row_key to)
{
    struct scan *sc = fiber_hold(f, scan_free, tc_calloc(1, sizeof(*sc)));

    sc->kv = l->cs->kv;
    sc->from = from;
    sc->to = to;
    return sc;
}

static void scan_run(void *scan)
{
    struct scan *sc = scan;
    struct kv_iter *it = kv_iter_new(sc->kv, sc->snapshot, key_slice(&sc->from), key_slice(&sc->to));

    for (sc->n = 0; sc->n < SPAN_PAGE_MAX && kv_iter_valid(it); kv_iter_next(it)) {
        const struct slice key = kv_iter_key(it);

        if (key.len > QUEUE_KEY_BYTES || (sc->from.bytes[0] == 'c' && !chunk_row_summary(kv_iter_value(it), &sc->chunks[sc->n])))
            continue;
        sc->keys[sc->n] = (struct row_key){.len = (uint8_t)key.len};
        memcpy(sc->keys[sc->n++].bytes, key.data, key.len);
    }
    sc->status = kv_iter_error(it);
    kv_iter_free(it);
}

static int scan_job(struct fiber *f, struct span_list *l, struct scan *sc, void (*run)(void *scan))
{
    sc->snapshot = kv_snapshot_new(sc->kv);
    l->cs->busy++;
    fiber_run_job(f, &l->cs->disk, run, sc);
    l->cs->busy--;
    kv_snapshot_free(sc->kv, TAKE(sc->snapshot));
    return cs_kv_trouble(l->cs, sc->status);
}

/* Reads the next page. Returns false at the end, or if sc->status has an error. */
static bool scan_next(struct fiber *f, struct span_list *l, struct scan *sc)
{
    if (sc->status < 0)
        return false;
    if (sc->n) {
        sc->from = sc->keys[sc->n - 1];
        sc->from.len++;
    }
    return scan_job(f, l, sc, scan_run) == 0 && sc->n;
}

static void count_run(void *scan)
{
    struct scan *sc = scan;
    struct kv_iter *it = kv_iter_new(sc->kv, sc->snapshot, key_slice(&sc->from), key_slice(&sc->to));

    for (; kv_iter_valid(it); kv_iter_next(it)) {
        const struct span_entry e = entry_decode(0, 0, kv_iter_value(it));

        tally_entry(&sc->tallies, &e, 1);
    }
    sc->status = kv_iter_error(it);
    kv_iter_free(it);
}

/* Counts the entries that fail the test, up to the first. */
static void test_run(void *scan)
{
    struct scan *sc = scan;
    struct kv_iter *it = kv_iter_new(sc->kv, sc->snapshot, key_slice(&sc->from), key_slice(&sc->to));

    for (; !sc->n && kv_iter_valid(it); kv_iter_next(it)) {
        const struct slice key = kv_iter_key(it);

        if (key.len == ENTRY_KEY_BYTES && entry_decode(0, 0, kv_iter_value(it)).error == SPAN_UNREADABLE)
            sc->n += !sc->test(sc->arg, key_field_get(key.data + 2, 8), (uint32_t)key_field_get(key.data + 10, 4));
    }
    sc->status = kv_iter_error(it);
    kv_iter_free(it);
}

bool span_list_all_unreadable(struct fiber *f, struct span_list *l, bool (*test)(const void *arg, uint64_t ino, uint32_t span),
                              const void *arg)
{
    struct scan *sc = scan_new(f, l, (struct row_key){"we", 2}, (struct row_key){"wf", 2});

    /* The finder may close the list during the scan. */
    sc->test = test;
    sc->arg = arg;
    return scan_job(f, &(struct span_list){.cs = l->cs}, sc, test_run) == 0 && !sc->n;
}

int span_list_count(struct fiber *f, struct span_list *l)
{
    struct scan *sc = scan_new(f, l, (struct row_key){"we", 2}, (struct row_key){"wf", 2});

    l->counted = false;
    l->tallies.n = 0;
    l->counted = scan_job(f, l, sc, count_run) == 0;
    for (uint32_t i = 0; i < sc->tallies.n; i++) {
        tally_add(tally_of(&l->tallies, sc->tallies.of[i].class_id), &sc->tallies.of[i]);
        tally_watch(l, sc->tallies.of[i].class_id, true);
    }
    return sc->status;
}

/* ---- Chunks ---- */

/* Sets @older to the key generation of the chunk's history chunk number @i, or to 0. A chunk in memory may be ahead of its row. */
static uint32_t blocks_of(struct chunk_store *cs, const struct chunk_key *key, uint32_t i, uint32_t *older)
{
    uint8_t bytes[CHUNK_KEY_BYTES];
    struct row_summary row = {0};
    struct kv_value v = {0};
    const struct chunk *c;

    *older = 0;
    work_count(WORK_ITEMS, 4);
    HASH_FIND(hh, cs->chunks, key, sizeof *key, c);
    if (c) {
        *older = c->older && i < c->older->n ? c->older->keys[i] : 0;
        return chunk_data_blocks(c);
    }
    chunk_key_put(bytes, 'c', key);
    if (kv_get(cs->kv, slice_of(bytes, sizeof bytes), &v) == 0 && chunk_row_summary(slice_of(v.data, v.len), &row) && i < row.n_older)
        *older = get32(row.older + (size_t)4 * i);
    kv_value_free(&v);
    return row.blocks;
}

uint32_t span_list_measure(struct fiber *f, struct span_list *l, struct chunk_key key)
{
    struct chunk_key older = key;
    uint32_t blocks = blocks_of(l->cs, &key, 0, &older.gen);

    for (uint32_t i = 1; older.gen && fiber_yield(f) == 0; i++) {
        blocks += blocks_of(l->cs, &older, 0, &(uint32_t){0});
        (void)blocks_of(l->cs, &key, i, &older.gen);
    }
    return blocks;
}

uint64_t span_list_unlisted(const struct span_list *l)
{
    return (l->cs->n_blocks - MIN(l->cs->n_blocks, l->cs->n_blocks_kv)) * BLOCK_SIZE;
}

void span_list_mark(struct span_list *l)
{
    l->mark = l->cs->applied;
    l->hurry_at = env_now(l->cs->env) + MERGE_WAIT_NS;
}

bool span_list_caught_up(struct span_list *l)
{
    if (l->cs->flushed >= l->mark || (!l->cs->n_dirty && !l->cs->merge)) {
        l->mark = 0;
    } else if (env_now(l->cs->env) >= l->hurry_at) {
        l->hurry_at = env_now(l->cs->env) + MERGE_WAIT_NS;
        chunk_store_checkpoint(l->cs);
    }
    return !l->mark;
}

uint64_t span_list_lag_ns(struct span_list *l)
{
    const struct chunk_store *cs = l->cs;
    const uint64_t now = env_now(cs->env);

    if (l->counted && !span_list_tally(l, SPAN_ALL_CLASSES).spans[SPAN_NEW]) {
        if (!cs->n_dirty && !cs->merge)
            l->sorted_to = now;
        else if (cs->last_merge > l->between)
            l->sorted_to = l->between;
        l->between = cs->merge ? MAX(l->between, cs->last_merge) : now;
    }
    return now - l->sorted_to;
}

/* ---- Notes ---- */

/* Without @reasons, blocks were sealed or deleted. An entry stays in its queue if sorting it again would change nothing. */
static int note(struct span_list *l, uint64_t ino, uint32_t span, uint8_t reasons, uint64_t mtime)
{
    struct span_entry old, e;
    const int r = entry_get(l, ino, span, &old);

    if (r < 0 || (!reasons && old.queue != SPAN_IDLING && old.queue != SPAN_STALLED))
        return r;
    e = old;
    e.reasons |= reasons;
    e.mtime = MAX(e.mtime, mtime);
    if (!(reasons == SPAN_URGENT && e.queue >= SPAN_STALLED) && !(reasons == SPAN_CHANGED && e.class_id == CLASS_DEFAULT)) {
        e.due = old.reasons && e.queue == SPAN_NEW ? MIN(e.due, l->taken_at) : l->taken_at;
        e.queue = SPAN_NEW;
    }
    return entry_replace(l, &old, &e);
}

int span_list_note(struct span_list *l, uint64_t ino, uint32_t span, uint8_t reasons)
{
    return l->cs->spans ? note(l, ino, span, reasons, 0) : 0; /* Otherwise the list is being erased. */
}

/* Whether neither the chunk nor its previous row shows that the file is large enough for a stripe. */
static bool looks_small(const struct chunk *c)
{
    return c && !c->key.index && !c->stubs_kv && MAX(c->n, c->blocks_kv) <= SMALL_BLOCKS &&
           c->pair.size <= (uint64_t)SMALL_BLOCKS * BLOCK_SIZE;
}

void span_list_row_put(struct chunk_store *cs, const struct chunk *c, bool new_versions)
{
    const uint32_t blocks = chunk_data_blocks(c), stubs = chunk_stubs(c);
    const bool only_copied_stubs = stubs && !blocks && !c->exists_kv; /* A rebuild needs no rounds. */
    uint8_t reasons = new_versions && !only_copied_stubs ? SPAN_CHANGED : 0;
    struct chunk_key live_key = c->key;
    const struct chunk *live = c;

    if ((stubs + FREED_STEP - 1) / FREED_STEP < (c->stubs_kv + FREED_STEP - 1) / FREED_STEP)
        reasons |= SPAN_URGENT;
    if (was_removed(cs, c->key.ino))
        reasons = 0;
    live_key.gen = 0;
    if (c->key.gen) /* Only the live chunk has a size and an mtime. */
        HASH_FIND(hh, cs->chunks, &live_key, sizeof live_key, live);
    if ((reasons || blocks < c->blocks_kv) && (cs->spans->small_files || !looks_small(c) || !looks_small(live)))
        (void)note(cs->spans, c->key.ino, c->key.index / SPAN_CHUNKS, reasons, live ? live->pair.mtime : 0);
}

/* The row is an entry, or that of a @chunk. Stubs get a round in any class, which checks that they have stripes. */
static int note_row(struct span_list *l, const struct row_key *row, const struct row_summary *chunk, bool checks)
{
    const uint8_t of_entry = checks ? SPAN_WALKED : SPAN_NOTICED;
    struct chunk_key key;

    chunk_key_get(row->bytes, &key);
    if (row->len == ENTRY_KEY_BYTES)
        return note(l, key_field_get(row->bytes + 2, 8), (uint32_t)key_field_get(row->bytes + 10, 4), of_entry, 0);
    if (checks && chunk->stubs)
        return note(l, key.ino, key.index / SPAN_CHUNKS, SPAN_WALKED | SPAN_URGENT, chunk->mtime);
    if (chunk->stored_end <= (l->small_files || key.index || chunk->stubs ? 0 : SMALL_BLOCKS))
        return 0;
    return note(l, key.ino, key.index / SPAN_CHUNKS, SPAN_WALKED, chunk->mtime);
}

/* Deletions need the rest of the reserve. */
static bool lacks_space(const struct span_list *l)
{
    return l->cs->space_free < l->cs->reserve / 2 || l->cs->fast.free < l->cs->fast.reserve / 2;
}

static int note_rows(struct fiber *f, struct span_list *l, struct row_key from, struct row_key to, bool checks)
{
    struct scan *sc = scan_new(f, l, from, to);

    while (scan_next(f, l, sc)) {
        if (lacks_space(l))
            return -TC_E_NOSPC;
        for (uint32_t i = 0; i < sc->n && sc->status == 0; i++) {
            sc->status = note_row(l, &sc->keys[i], &sc->chunks[i], checks);
            (void)fiber_yield(f);
        }
    }
    return sc->status;
}

int span_list_walk(struct fiber *f, struct span_list *l, bool checks)
{
    const int r = note_rows(f, l, (struct row_key){"we", 2}, (struct row_key){"wf", 2}, checks);

    return r < 0 ? r : note_rows(f, l, (struct row_key){"c", 1}, (struct row_key){"d", 1}, checks);
}

struct span_walk span_list_last_walk(struct span_list *l)
{
    struct span_walk walk = {0};
    struct kv_value v = {0};

    if (kv_get(l->cs->kv, key_slice(&walk_key), &v) == 0 && v.len == WALK_BYTES)
        walk = (struct span_walk){get64(v.data), get64(v.data + 8)};
    kv_value_free(&v);
    return walk;
}

int span_list_record_walk(struct span_list *l, struct span_walk walk)
{
    uint8_t v[WALK_BYTES];

    put64(v, walk.command);
    put64(v + 8, walk.scrub);
    kv_batch_put(l->batch, key_slice(&walk_key), slice_of(v, sizeof v));
    return commit(l);
}

/* A chunk that has no row yet is noted when it gets one. Its history may have stubs even if it has none itself. */
static int note_chunk(struct span_list *l, const struct chunk_key *key)
{
    uint8_t bytes[CHUNK_KEY_BYTES];
    struct row_summary row;
    struct kv_value v = {0};
    int r;

    chunk_key_put(bytes, 'c', key);
    r = kv_get(l->cs->kv, slice_of(bytes, sizeof bytes), &v);
    r = r == -TC_E_NOENT ? 0 : cs_kv_trouble(l->cs, r);
    if (r == 0 && v.len && chunk_row_summary(slice_of(v.data, v.len), &row))
        r = note(l, key->ino, key->index / SPAN_CHUNKS, SPAN_WALKED | (row.stubs || row.n_older ? SPAN_URGENT : 0), row.mtime);
    kv_value_free(&v);
    return r;
}

int span_list_note_file(struct fiber *f, struct span_list *l, uint64_t ino, uint32_t pg_count)
{
    const size_t mark = fiber_mark(f);
    struct chunk_find *find = fiber_alloc(f, sizeof(*find), NULL);
    int r = 0;

    chunk_find_init(find, ino, 0, UINT32_MAX, pg_count);
    for (bool more = true; r == 0 && more;) {
        const struct work_budget budget = work_budget();
        struct chunk_key key;

        r = lacks_space(l) ? -TC_E_NOSPC : chunk_store_find(l->cs, find, &budget, &key);
        more = r != 0;
        if (r > 0)
            r = note_chunk(l, &key);
        else if (r == -TC_E_AGAIN)
            r = fiber_sleep_ms(f, 0);
        r = r < 0 ? r : fiber_yield(f);
    }
    fiber_release(f, mark);
    return r;
}

uint64_t span_list_last_notice(struct span_list *l)
{
    struct kv_value v = {0};
    const uint64_t last = kv_get(l->cs->kv, key_slice(&notice_key), &v) == 0 && v.len == sizeof(last) ? get64(v.data) : 0;

    kv_value_free(&v);
    return last;
}

int span_list_record_notices(struct span_list *l, uint64_t last)
{
    uint8_t v[sizeof(last)];

    put64(v, last);
    kv_batch_put(l->batch, key_slice(&notice_key), slice_of(v, sizeof v));
    return commit(l);
}

/* ---- The queues ---- */

bool span_list_rewind(struct span_list *l, uint64_t now)
{
    const bool late = l->taken_at > now + LOOK_AHEAD_NS;

    l->taken_at = MIN(l->taken_at, now);
    return late;
}

uint64_t span_list_next(const struct span_list *l, enum span_queue queue)
{
    return span_list_tally(l, SPAN_ALL_CLASSES).spans[queue] ? key_due(&l->heads[queue]) : UINT64_MAX;
}

static int take_one(struct span_list *l, const struct row_key *key, struct span_page *out)
{
    struct span_entry e;
    const int r = entry_get(l, key_field_get(key->bytes + 11, 8), (uint32_t)key_field_get(key->bytes + 19, 4), &e);

    if (r < 0)
        return r;
    if (e.reasons && e.due == key_due(key) && e.queue == key->bytes[2])
        out->items[out->n++] = e;
    else
        kv_batch_del(l->batch, key_slice(key));
    return commit(l);
}

int span_list_take(struct fiber *f, struct span_list *l, enum span_queue queue, uint64_t now, uint32_t max, struct span_page *out)
{
    struct scan *sc = scan_new(f, l, l->heads[queue], queue_key(queue, now == UINT64_MAX ? now : now + LOOK_AHEAD_NS, 0, 0));

    out->n = 0;
    if (now != UINT64_MAX)
        l->taken_at = now;
    if (key_due(&sc->from) >= key_due(&sc->to))
        return 0;
    l->heads[queue] = sc->to; /* Notes may lower it during the scan. */
    if (scan_next(f, l, sc))
        lower_head(l, &sc->keys[0]);
    else if (sc->status < 0)
        lower_head(l, &sc->from);
    for (uint32_t i = 0; i < MIN(sc->n, max) && sc->status == 0 && key_due(&sc->keys[i]) <= now; i++) {
        sc->status = take_one(l, &sc->keys[i], out);
        (void)fiber_yield(f);
    }
    return sc->status;
}

int span_list_settle(struct span_list *l, struct span_entry e)
{
    struct span_entry stored;
    const int r = entry_get(l, e.ino, e.span, &stored);

    if (r < 0 || (stored.reasons && stored.stamp == e.stamp))
        return r < 0 ? r : entry_replace(l, &stored, &e);
    return e.reasons & ~stored.reasons & SPAN_URGENT ? note(l, e.ino, e.span, SPAN_URGENT, e.mtime) : 0;
}

/* ---- The list as a whole ---- */

int span_list_erase(struct fiber *f, struct span_list *l)
{
    struct scan *sc = scan_new(f, l, (struct row_key){"w", 1}, (struct row_key){"x", 1});

    l->cs->spans = NULL; /* An entry that was noted meanwhile could lose only one of its rows. */
    while (scan_next(f, l, sc)) {
        for (uint32_t i = 0; i < sc->n; i++)
            kv_batch_del(l->batch, key_slice(&sc->keys[i]));
        sc->status = commit(l);
    }
    l->cs->spans = l;
    return sc->status;
}

struct span_list *span_list_open(struct chunk_store *cs, bool small_files, void (*wake)(void *arg), void *arg)
{
    ASSERT(!cs->spans);
    cs->spans = tc_malloc(sizeof(*cs->spans));
    *cs->spans = (struct span_list){.cs = cs, .batch = kv_batch_new(cs->kv), .small_files = small_files, .wake = wake, .arg = arg};
    for (enum span_queue queue = 0; queue < SPAN_QUEUES; queue++)
        cs->spans->heads[queue] = queue_key(queue, 0, 0, 0);
    return cs->spans;
}

void span_list_close(struct span_list *l)
{
    if (!l)
        return;
    l->cs->spans = NULL;
    kv_batch_free(l->batch);
    free(l->tallies.of);
    free(l);
}
