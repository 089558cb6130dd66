/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements span_list.h. Each entry has a row under its span, and an empty row in a queue that is ordered by time (DISK_FORMAT.md), so
 * entries that are not due cost nothing. Scans run on a disk thread and begin at the head of their queue, after its old tombstones.
 */
#include "storage/chunks/span_list.h"

#include "common/base/le.h"
#include "storage/chunks/chunk_salvage.h"
#include "storage/stripes/stripe_format.h"

#define LOOK_AHEAD_NS (60 * NS_PER_S) /* A scan ends there, because a walk can leave millions of tombstones at later times. */

enum { ENTRY_KEY_BYTES = 14, QUEUE_KEY_BYTES = 22, ENTRY_BYTES = 20, WALK_BYTES = 16 };
enum { SMALL_BLOCKS = 16 }; /* Files of up to 64 KiB are never striped. */

struct row_key {
    uint8_t bytes[QUEUE_KEY_BYTES + 1];
    uint8_t len;
};

static const struct row_key walk_key = {"ww", 2};

struct span_list {
    struct chunk_store *cs;
    struct kv_batch *batch;
    struct row_key heads[2]; /* The ordinary and the stalled queue have no row before these. */
    uint64_t taken_at;       /* New entries get this time, which puts them after the backlog, in file order. */
    bool small_files;
    void (*wake)(void *arg);
    void *arg;
};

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

static struct row_key queue_key(uint64_t due, uint64_t ino, uint32_t span)
{
    struct row_key key = {"wq", QUEUE_KEY_BYTES};

    key_field_put(key.bytes + 2, due, 8);
    key_field_put(key.bytes + 10, ino, 8);
    key_field_put(key.bytes + 18, span, 4);
    return key;
}

static uint64_t key_due(const struct row_key *key)
{
    return key_field_get(key->bytes + 2, 8);
}

static void lower_head(struct span_list *l, const struct row_key *key)
{
    struct row_key *head = &l->heads[key_due(key) >= SPAN_STALLED];

    if (slice_cmp(key_slice(key), key_slice(head)) < 0)
        *head = *key;
}

/* A missing or unreadable entry has no reasons. */
static int entry_get(struct span_list *l, uint64_t ino, uint32_t span, struct span_entry *out)
{
    const struct row_key key = entry_key(ino, span);
    struct kv_value v = {0};
    const int r = kv_get(l->cs->kv, key_slice(&key), &v);

    *out = (struct span_entry){.ino = ino, .span = span};
    if (r == 0 && v.len == ENTRY_BYTES)
        *out = (struct span_entry){ino, span, get64(v.data), get64(v.data + 8), v.data[16], v.data[17], v.data[18], v.data[19]};
    kv_value_free(&v);
    return r == -TC_E_NOENT ? 0 : r;
}

static void entry_replace(struct span_list *l, struct kv_batch *batch, const struct span_entry *old, const struct span_entry *e)
{
    const struct row_key key = entry_key(e->ino, e->span), from = queue_key(old->due, e->ino, e->span);
    const struct row_key to = queue_key(e->due, e->ino, e->span);
    const bool moves = !old->reasons || !e->reasons || old->due != e->due;
    uint8_t v[ENTRY_BYTES] = {[16] = e->reasons, e->news, e->failures, e->postponements};

    if (moves && old->reasons)
        kv_batch_del(batch, key_slice(&from));
    if (!e->reasons) {
        kv_batch_del(batch, key_slice(&key));
        return;
    }
    put64(v, e->due);
    put64(v + 8, e->mtime);
    kv_batch_put(batch, key_slice(&key), slice_of(v, sizeof v));
    if (moves) {
        kv_batch_put(batch, key_slice(&to), slice_of("", 0));
        lower_head(l, &to);
    }
}

static int commit(struct span_list *l)
{
    int r = l->cs->failed ? -TC_E_AGAIN : 0;

    if (r == 0 && kv_batch_count(l->batch))
        r = cs_kv_trouble(l->cs, kv_write(l->cs->kv, l->batch));
    kv_batch_clear(l->batch);
    return r;
}

/* ---- Scans ---- */

struct scan {
    struct kv *kv;
    struct kv_snapshot *snapshot;
    struct row_key from, to;
    struct row_key keys[SPAN_PAGE_MAX];
    struct row_summary chunks[SPAN_PAGE_MAX]; /* if the rows are those of chunks */
    uint32_t n;
    int status;
};

static void scan_free(void *scan)
{
    struct scan *sc = scan;

    kv_snapshot_free(sc->kv, sc->snapshot);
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

/* Reads the next page. Returns false at the end, or if sc->status has an error. */
static bool scan_next(struct fiber *f, struct span_list *l, struct scan *sc)
{
    if (sc->status < 0)
        return false;
    if (sc->n) {
        sc->from = sc->keys[sc->n - 1];
        sc->from.len++;
    }
    sc->snapshot = kv_snapshot_new(sc->kv);
    l->cs->busy++;
    fiber_run_job(f, &l->cs->disk, scan_run, sc);
    l->cs->busy--;
    kv_snapshot_free(sc->kv, TAKE(sc->snapshot));
    return cs_kv_trouble(l->cs, sc->status) == 0 && sc->n;
}

/* ---- Notes ---- */

static void add_reasons(const struct span_list *l, struct span_entry *e, uint8_t reasons, uint64_t mtime)
{
    if (!e->reasons)
        *e = (struct span_entry){.ino = e->ino, .span = e->span, .due = l->taken_at};
    else if ((reasons & SPAN_WALKED) || ((reasons & SPAN_URGENT) && e->due < SPAN_STALLED))
        e->due = MIN(e->due, l->taken_at);
    e->reasons |= reasons;
    e->news |= reasons;
    e->mtime = MAX(e->mtime, mtime);
}

static void note(struct span_list *l, struct kv_batch *batch, uint64_t ino, uint32_t span, uint8_t reasons, uint64_t mtime)
{
    struct span_entry old, e;

    (void)entry_get(l, ino, span, &old); /* An unreadable entry is replaced, and its row in the queue is deleted when it is due. */
    e = old;
    add_reasons(l, &e, reasons, mtime);
    if (e.news != old.news || e.due != old.due || e.mtime != old.mtime)
        entry_replace(l, batch, &old, &e);
    if (e.due <= l->taken_at)
        l->wake(l->arg);
}

int span_list_note(struct span_list *l, uint64_t ino, uint32_t span, uint8_t reasons)
{
    if (l->cs->spans) /* Otherwise the list is being erased. */
        note(l, l->batch, ino, span, reasons, 0);
    return commit(l);
}

/* Whether neither the chunk nor its previous row shows that the file is large enough for a stripe. */
static bool looks_small(const struct chunk *c)
{
    return c && !c->key.index && !c->stubs_kv && MAX(c->n, c->blocks_kv) <= SMALL_BLOCKS &&
           c->pair.size <= (uint64_t)SMALL_BLOCKS * BLOCK_SIZE;
}

void span_list_chunk_changed(struct chunk_store *cs, const struct chunk *c)
{
    struct chunk_key live_key = c->key;
    const struct chunk *live = c;

    live_key.gen = 0;
    if (c->key.gen) /* Only the live chunk has a size and an mtime. */
        HASH_FIND(hh, cs->chunks, &live_key, sizeof live_key, live);
    if (!was_removed(cs, c->key.ino) && (cs->spans->small_files || !looks_small(c) || !looks_small(live)))
        note(cs->spans, cs->batch, c->key.ino, c->key.index / SPAN_CHUNKS, SPAN_CHANGED, live ? live->pair.mtime : 0);
}

/* The row is an entry, or that of a @chunk. */
static void note_row(struct span_list *l, const struct row_key *row, const struct row_summary *chunk)
{
    struct chunk_key key;

    chunk_key_get(row->bytes, &key);
    if (row->len == ENTRY_KEY_BYTES)
        note(l, l->batch, key_field_get(row->bytes + 2, 8), (uint32_t)key_field_get(row->bytes + 10, 4), SPAN_WALKED, 0);
    else if (chunk->stubs || chunk->blocks > (l->small_files || key.index ? 0 : SMALL_BLOCKS))
        note(l, l->batch, key.ino, key.index / SPAN_CHUNKS, SPAN_WALKED, chunk->mtime);
}

static int note_rows(struct fiber *f, struct span_list *l, struct row_key from, struct row_key to)
{
    struct scan *sc = scan_new(f, l, from, to);

    while (scan_next(f, l, sc)) {
        if (cs_short(l->cs)) /* The reserve is not meant for this many rows. */
            return -TC_E_NOSPC;
        for (uint32_t i = 0; i < sc->n && sc->status == 0; i++) {
            note_row(l, &sc->keys[i], &sc->chunks[i]);
            sc->status = commit(l);
            (void)fiber_yield(f);
        }
    }
    return sc->status;
}

int span_list_walk(struct fiber *f, struct span_list *l)
{
    const int r = note_rows(f, l, (struct row_key){"we", 2}, (struct row_key){"wf", 2});

    return r < 0 ? r : note_rows(f, l, (struct row_key){"c", 1}, (struct row_key){"d", 1});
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

/* ---- The queues ---- */

bool span_list_rewind(struct span_list *l, uint64_t now)
{
    const struct row_key head = queue_key(now, 0, 0);

    if (l->taken_at <= now + LOOK_AHEAD_NS)
        return false;
    l->taken_at = now;
    lower_head(l, &head);
    return true;
}

uint64_t span_list_next(const struct span_list *l, bool stalled)
{
    return key_due(&l->heads[stalled]);
}

static int take_one(struct span_list *l, const struct row_key *key, struct span_page *out)
{
    struct span_entry e;
    const int r = entry_get(l, key_field_get(key->bytes + 10, 8), (uint32_t)key_field_get(key->bytes + 18, 4), &e);

    if (r < 0)
        return cs_kv_trouble(l->cs, r);
    if (e.reasons && e.due == key_due(key)) {
        out->items[out->n++] = e;
        e.news = 0;
        entry_replace(l, l->batch, &e, &e);
    } else {
        kv_batch_del(l->batch, key_slice(key));
    }
    return commit(l);
}

int span_list_take(struct fiber *f, struct span_list *l, bool stalled, uint64_t now, uint32_t max, struct span_page *out)
{
    struct scan *sc = scan_new(f, l, l->heads[stalled], queue_key(stalled ? UINT64_MAX : now + LOOK_AHEAD_NS, 0, 0));

    out->n = 0;
    l->taken_at = now;
    if (key_due(&sc->from) >= key_due(&sc->to))
        return 0;
    l->heads[stalled] = sc->to; /* Notes may lower it during the scan. */
    if (scan_next(f, l, sc))
        lower_head(l, &sc->keys[0]);
    else if (sc->status < 0)
        lower_head(l, &sc->from);
    for (uint32_t i = 0; i < MIN(sc->n, max) && sc->status == 0 && (stalled || key_due(&sc->keys[i]) <= now); i++) {
        sc->status = take_one(l, &sc->keys[i], out);
        (void)fiber_yield(f);
    }
    return sc->status;
}

int span_list_settle(struct span_list *l, struct span_entry e)
{
    struct span_entry stored;
    const int r = entry_get(l, e.ino, e.span, &stored);

    if (r < 0)
        return cs_kv_trouble(l->cs, r);
    e.news = 0;
    if (stored.news)
        add_reasons(l, &e, stored.news, stored.mtime);
    entry_replace(l, l->batch, &stored, &e);
    return commit(l);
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
    *cs->spans = (struct span_list){.cs = cs, .batch = kv_batch_new(cs->kv), .heads = {queue_key(0, 0, 0), queue_key(SPAN_STALLED, 0, 0)},
                                    .small_files = small_files, .wake = wake, .arg = arg};
    return cs->spans;
}

void span_list_close(struct span_list *l)
{
    if (!l)
        return;
    l->cs->spans = NULL;
    kv_batch_free(l->batch);
    free(l);
}
