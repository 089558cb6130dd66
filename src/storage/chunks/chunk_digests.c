/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The digest of each placement group, which is updated whenever an index row is written, and the log of recent changes.
 *
 * Invariants:
 *  - a known digest is the sum of the shares of the group's rows, and is stored in the same batch as they are;
 *  - chunk.stored is the share of the chunk's row, so the digest of the current state adds the difference for each unwritten chunk;
 *  - whatever might break this (a corrupt row, a failed batch, a run of an earlier release) makes the digest unknown instead.
 *
 * Every listing of a group recounts its digest along the way, one page after another. That establishes an unknown digest and verifies a
 * known one without any extra reads.
 *
 * Earlier releases write rows without maintaining digests. They do raise the highest file number at every start and store it with
 * every batch, so the row "mg" repeats that number. A mismatch starts a new series, and digests of other series are unknown.
 */
#include "storage/chunks/chunk_digests.h"

#include <xxhash.h>

#include "common/base/le.h"
#include "common/base/log.h"
#include "common/wire/map_work.h"
#include "storage/chunks/chunk_file_gaps.h"
#include "storage/chunks/chunk_gaps.h"
#include "storage/chunks/chunk_impl.h"

#define DIGEST_BYTES 24
#define STAMP_BYTES 16
#define CHANGES_MAX (1u << 22) /* The ring is allocated at once, and memory_max may exceed the memory of the machine. */

static const char stamp_key[] = "mg";

struct group {
    struct digest_sum total, recount;
    struct chunk_key counted; /* The recount covers the rows up to this chunk. */
    uint64_t newest;          /* the position of the group's latest change, or 0 */
    bool known, counting, unsaved;
};

struct change {
    uint64_t ino;
    uint32_t index;
    uint32_t back : 31; /* the distance to the group's previous change, or 0 */
    uint32_t trimmed : 1;
};

struct digests {
    uint64_t series; /* 0: digests have been maintained since the index was empty, so a group without a row is empty */
    struct group *groups;
    uint32_t *unsaved;
    uint32_t n_groups, n_unsaved;
    bool established; /* by a listing, since the last chunk_store_save_digests() */
    struct change *log; /* a ring; the first change has position 1 */
    uint32_t log_size;
    uint64_t changes;
};

static struct group *group_of(struct digests *d, uint64_t pg)
{
    ASSERT(pg <= UINT16_MAX);
    if (pg >= d->n_groups) {
        uint32_t n = MAX((uint32_t)pg + 1, MIN(2 * d->n_groups, UINT16_MAX + 1u));

        d->groups = tc_realloc(d->groups, n * sizeof(*d->groups));
        d->unsaved = tc_realloc(d->unsaved, n * sizeof(*d->unsaved));
        while (d->n_groups < n)
            d->groups[d->n_groups++] = (struct group){.known = !d->series};
    }
    return &d->groups[pg];
}

static void mark_unsaved(struct digests *d, struct group *g)
{
    if (!g->unsaved)
        d->unsaved[d->n_unsaved++] = (uint32_t)(g - d->groups);
    g->unsaved = true;
}

/* ---- shares ------------------------------------------------------------------------------------------------------ */

struct digest_sum digest_share(const struct chunk *c)
{
    struct digest_sum share = {.corrupt = c->older && c->older->doubt};
    uint8_t p[32];
    uint64_t seed;

    work_count(WORK_ITEMS, 1 + c->n / SCANNED_PER_UNIT);
    put64(p, c->key.ino);
    put32(p + 8, c->key.index);
    seed = XXH3_64bits(p, 12);
    if (c->pair.vepoch) {
        put64(p, c->pair.vepoch);
        put64(p + 8, c->pair.vseq);
        put64(p + 16, c->pair.size);
        put64(p + 24, c->pair.mtime);
        share.sum = XXH3_64bits_withSeed(p, 32, seed);
    }
    for (uint32_t b = 0; b < c->n; b++) {
        const struct block *blk = &c->blocks[b];

        if (blk->kind == RUN_NONE)
            continue;
        put64(p, blk->vepoch);
        put64(p + 8, blk->vseq);
        put64(p + 16, blk->kind == RUN_DATA ? blk->sum : 0);
        put32(p + 24, b << 8 | blk->kind);
        share.sum += XXH3_64bits_withSeed(p, 28, seed);
        share.corrupt += blk->kind == RUN_UNKNOWN;
    }
    return share;
}

/* Adds to @sum what writing the chunk's row would change. */
static void add_unwritten(struct digest_sum *sum, const struct chunk *c, struct digest_sum share)
{
    sum->sum += share.sum - c->stored.sum;
    sum->corrupt += share.corrupt - c->stored.corrupt;
}

int chunk_store_share(struct chunk_store *cs, const struct chunk_key *key, uint64_t *ret_share)
{
    struct chunk *c, *older;
    uint64_t share;
    int r = chunk_get(cs, key, false, &c);

    if (r == -TC_E_NOENT)
        *ret_share = 0;
    if (r < 0)
        return r == -TC_E_NOENT ? 0 : r;
    share = digest_share(c).sum;
    for (uint32_t i = 0; c->older && i < c->older->n && r == 0; i++) {
        r = chunk_get(cs, &(struct chunk_key){key->pg, key->ino, key->index, c->older->keys[i]}, false, &older);
        if (r == 0) {
            share += digest_share(older).sum;
            chunk_put(cs, older);
        }
        r = r == -TC_E_NOENT ? 0 : r;
    }
    chunk_put(cs, c);
    if (r == 0)
        *ret_share = share;
    return r;
}

uint64_t chunk_store_digest(struct chunk_store *cs, uint64_t pg, const struct work_budget *budget)
{
    const struct group *g = group_of(cs->digests, pg);
    struct digest_sum sum = g->total;

    work_count(WORK_GROUPS, 1);
    if (!g->known || chunk_store_gap(cs, pg).rows.any || chunk_store_has_file_gaps(cs, pg))
        return 0;
    for (const struct chunk *c = chunks_unmerged(cs, pg); c; c = c->group_next) {
        if (budget && !work_left(budget))
            return 0;
        add_unwritten(&sum, c, digest_share(c));
    }
    return sum.corrupt ? 0 : sum.sum + DIGEST_EMPTY;
}

/* ---- following the rows -------------------------------------------------------------------------------------------- */

void digests_row_put(struct chunk_store *cs, struct chunk *c)
{
    struct group *g = group_of(cs->digests, c->key.pg);
    struct digest_sum share = digest_share(c);

    if (!memcmp(&share, &c->stored, sizeof share))
        return;
    add_unwritten(&g->total, c, share);
    if (g->counting && chunk_key_cmp(&c->key, &g->counted) <= 0)
        add_unwritten(&g->recount, c, share);
    c->stored = share;
    mark_unsaved(cs->digests, g);
}

void digests_forget(struct chunk_store *cs, uint64_t pg)
{
    struct group *g = group_of(cs->digests, pg);

    g->known = g->counting = false;
    mark_unsaved(cs->digests, g);
}

void digests_put(struct chunk_store *cs)
{
    struct digests *d = cs->digests;
    uint8_t v[DIGEST_BYTES];

    put64(v, d->series);
    put64(v + 8, cs->file_last);
    kv_batch_put(cs->batch, slice_of(stamp_key, 2), slice_of(v, STAMP_BYTES));
    while (d->n_unsaved) {
        uint32_t pg = d->unsaved[--d->n_unsaved];
        const uint8_t key[] = {'g', (uint8_t)(pg >> 8), (uint8_t)pg};
        struct group *g = &d->groups[pg];

        put64(v + 8, g->total.sum);
        put64(v + 16, g->total.corrupt);
        kv_batch_put(cs->batch, slice_of(key, sizeof key), slice_of(v, g->known ? DIGEST_BYTES : 0));
        g->unsaved = false;
    }
}

/* ---- recounting ---------------------------------------------------------------------------------------------------- */

bool digests_page_begin(struct chunk_store *cs, uint64_t pg, const struct chunk_key *after)
{
    struct group *g = group_of(cs->digests, pg);

    if (after)
        return g->counting && chunk_key_cmp(after, &g->counted) <= 0;
    g->counting = false; /* until the first chunk */
    g->recount = (struct digest_sum){0};
    return true;
}

void digests_page_add(struct chunk_store *cs, const struct chunk_key *key, struct digest_sum share)
{
    struct group *g = group_of(cs->digests, key->pg);

    if (g->counting && chunk_key_cmp(key, &g->counted) <= 0)
        return;
    digest_sum_add(&g->recount, share);
    g->counted = *key;
    g->counting = true;
}

void digests_last_page(struct chunk_store *cs, uint64_t pg)
{
    struct group *g = group_of(cs->digests, pg);

    g->counting = false;
    if (g->known && !memcmp(&g->total, &g->recount, sizeof g->total))
        return;
    if (g->known)
        LOG_WARN("storage", "corrected the digest of a placement group", "pg=%llu", (unsigned long long)pg);
    g->total = g->recount;
    g->known = cs->digests->established = true;
    mark_unsaved(cs->digests, g);
}

void chunk_store_save_digests(struct chunk_store *cs)
{
    if (cs->digests->established)
        chunk_store_renew_journal(cs); /* A checkpoint needs a record to pass. */
    cs->digests->established = false;
}

/* ---- the change log -------------------------------------------------------------------------------------------------- */

/* NULL: the change has been overwritten, or @position is 0. */
static const struct change *change_at(const struct digests *d, uint64_t position)
{
    return position && d->changes - position < d->log_size ? &d->log[position % d->log_size] : NULL;
}

static uint64_t newest_of(const struct digests *d, uint64_t pg)
{
    return pg < d->n_groups ? d->groups[pg].newest : 0;
}

static uint64_t previous(const struct change *change, uint64_t position)
{
    return change->back ? position - change->back : 0;
}

void digests_log(struct chunk_store *cs, const struct chunk_key *key, bool trimmed)
{
    struct digests *d = cs->digests;
    struct group *g = group_of(d, key->pg);
    const struct change *last = change_at(d, g->newest);
    uint32_t back = last ? (uint32_t)(d->changes + 1 - g->newest) : 0;

    ASSERT(d->log);
    if (last && last->ino == key->ino && last->index == key->index && !trimmed && back < d->log_size / 2)
        return;
    g->newest = ++d->changes;
    d->log[g->newest % d->log_size] = (struct change){key->ino, key->index, back & INT32_MAX, trimmed};
}

uint32_t chunk_store_recent(const struct chunk_store *cs, uint64_t pg, struct chunk_key *keys, uint32_t max)
{
    const struct change *change;
    uint32_t n = 0;

    for (uint64_t at = newest_of(cs->digests, pg); n < max && (change = change_at(cs->digests, at)); at = previous(change, at))
        keys[n++] = (struct chunk_key){pg, change->ino, change->index, 0};
    return n;
}

uint64_t chunk_store_changes(const struct chunk_store *cs)
{
    return cs->digests->changes;
}

bool chunk_store_trimmed_since(const struct chunk_store *cs, const struct chunk_key *key, uint64_t position)
{
    const struct change *change;

    for (uint64_t at = newest_of(cs->digests, key->pg); at > position && (change = change_at(cs->digests, at)); at = previous(change, at)) {
        if (change->trimmed && change->ino == key->ino && change->index == key->index)
            return true;
    }
    return false;
}

/* ---- opening ------------------------------------------------------------------------------------------------------------ */

static int load_series(struct chunk_store *cs)
{
    struct kv_value v = {0};
    uint64_t file_last = 0;
    int r = kv_get(cs->kv, slice_of(stamp_key, 2), &v);

    if (r < 0 && r != -TC_E_NOENT)
        return r;
    if (v.len == STAMP_BYTES) {
        cs->digests->series = get64(v.data);
        file_last = get64(v.data + 8);
    }
    kv_value_free(&v);
    cs->digests->series += file_last != cs->file_last;
    return 0;
}

int digests_open(struct chunk_store *cs)
{
    struct digests *d = cs->digests = tc_calloc(1, sizeof(*d));
    struct kv_iter *it;
    int r = load_series(cs);

    if (r < 0)
        return r;
    d->log_size = (uint32_t)MIN(cs->opt.memory.listings / 4 / sizeof(*d->log) + 1, (uint64_t)CHANGES_MAX);
    d->log = tc_malloc(d->log_size * sizeof(*d->log));
    it = kv_iter_new(cs->kv, NULL, slice_of("g", 1), slice_of("h", 1));
    for (; kv_iter_valid(it); kv_iter_next(it)) {
        const uint8_t *key = kv_iter_key(it).data, *v = kv_iter_value(it).data;
        struct group *g;

        if (kv_iter_key(it).len != 3)
            continue;
        g = group_of(d, (uint64_t)key[1] << 8 | key[2]);
        g->known = kv_iter_value(it).len == DIGEST_BYTES && get64(v) == d->series;
        if (g->known)
            g->total = (struct digest_sum){get64(v + 8), get64(v + 16)};
    }
    r = kv_iter_error(it);
    kv_iter_free(it);
    return r;
}

void digests_close(struct chunk_store *cs)
{
    if (!cs->digests)
        return;
    free(cs->digests->groups);
    free(cs->digests->unsaved);
    free(cs->digests->log);
    free(TAKE(cs->digests));
}
