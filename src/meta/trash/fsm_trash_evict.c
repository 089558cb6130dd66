/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Chooses the trash entries that are dropped before they expire when disk space is short (PROTOCOL 14.5). The shortage is either of bytes
 * on the storage nodes, or of room for entries on the metadata servers. This only reads; the leader proposes the result.
 *
 * The directory whose trash holds the most gives up its oldest entries, until another directory holds more. A directory with many deletions
 * therefore loses its own entries first. Within a directory, entries far smaller than the average are passed over, because they would free
 * next to nothing. They are still dropped before a newer entry of the same name is.
 *
 * The work of one call is bounded. In a trash with many directories it compares those with recent deletions, and a window of the others
 * that moves on with each call. Deleted directories may take several calls to pass, and the live ones among them are then remembered.
 */
#include <xxhash.h>

#include "meta/class/class.h"
#include "meta/trash/trash_int.h"

#define HOLDERS_MAX 320u  /* directories that are compared */
#define SAMPLE 4u         /* entries that are read to weigh a directory */
#define PASSED_MAX (WORK_BUDGET / WORK_ROW_UNITS) /* small entries that are passed over */
#define SMALL_DIVISOR 8u  /* an entry is small below this fraction of the directory's average */
/* A file weighs at least its size up to here, because its block count omits what a dead client wrote and the inodes of sparse chunks. */
#define BY_SIZE_MAX (UINT64_C(128) << 20)

struct holder {
    uint64_t dir;
    uint64_t weight; /* of what its trash still holds */
    uint64_t small;  /* lighter entries are passed over */
    uint64_t after;  /* id of the last entry visited */
    bool gave, passed;
};

struct passed {
    uint64_t name; /* hash of the directory and the name; 0 once it is chosen */
    uint64_t until, id;
};

struct eviction {
    struct fsm *f;
    struct fsm_shortage *s;
    uint64_t *pairs;
    uint32_t n, max;
    uint64_t total; /* of all weights */
    struct holder holders[HOLDERS_MAX];
    uint32_t n_holders;
    bool crowded; /* There are more directories than can be compared. */
    struct passed passed[PASSED_MAX];
    uint32_t n_passed;
    struct inode room;
};

/* ---- weights ---- */

/* Whether @files with so many @bytes in the class of @ino, none of them older than @btime, are on the disks that lack space. */
static bool would_help(const struct eviction *e, uint64_t ino, uint64_t btime, uint64_t files, uint64_t bytes)
{
    const uint64_t class_id = e->s->n_stalls ? fsm_class_of(e->f, ino) : 0;

    for (uint32_t i = 0; i < e->s->n_stalls; i++) {
        if (e->s->stalls[i].class_id == class_id && btime >= e->s->stalls[i].since)
            return true;
    }
    return fsm_class_uses(e->f, bytes > files * UNSTRIPED_MAX ? ino : 0, e->s->kinds);
}

/* The names or bytes that the entry holds, or 0 if they are on other disks. Every name counts as at least one block. */
static uint64_t entry_weight(struct eviction *e, const struct fsm_trash *t)
{
    const struct inode *in = inode_peek(e->f, t->ino, &e->room);
    uint64_t files = t->files, bytes = t->bytes;

    if (inode_is(in, STANDING_TRASHED_TREE)) {
        files = MAX(files, in->below.files); /* entries written below LEVEL_RETENTION have no totals */
        bytes = MAX(bytes, in->below.bytes);
    } else if (in && !S_ISDIR(in->mode)) { /* a clone may be the last to hold its base */
        bytes = in->nlink ? 0 : MAX((in->blocks + in->base.blocks) * BLOCK_SIZE, in->has_lease ? bytes : MIN(in->size, BY_SIZE_MAX));
    }
    files = MAX(files, 1);
    if (!would_help(e, t->ino, in ? in->btime : 0, files, bytes))
        return 0;
    return e->s->names ? files : MAX(bytes, files * BLOCK_SIZE);
}

/* The totals in the inode are too low if they date from below LEVEL_RETENTION, so the oldest entries serve as a second estimate. */
static void holder_add(struct eviction *e, uint64_t ino)
{
    const struct inode *dir = ino ? inode_peek(e->f, ino, &e->room) : NULL;
    struct holder h = {.dir = ino};
    struct inode_trash totals;
    struct row_bounds bounds;
    struct kv_iter *it;
    uint32_t n = 0;

    if (!dir || !S_ISDIR(dir->mode) || dir->nlink == 0 || dir->trash.held == 0)
        return;
    for (uint32_t i = 0; i < e->n_holders; i++) {
        if (e->holders[i].dir == ino)
            return;
    }
    totals = dir->trash;
    if (!would_help(e, ino, UINT64_MAX, totals.files, totals.bytes)) /* Some of its entries may still help. */
        totals.bytes = (uint64_t)totals.held * BLOCK_SIZE;
    it = trash_oldest(e->f, &bounds, ino, 1);
    for (struct fsm_trash t; n < SAMPLE && kv_iter_valid(it) && trash_decode(kv_iter_value(it), &t); kv_iter_next(it), n++)
        h.weight += entry_weight(e, &t);
    row_iter_end(e->f, it);
    if (n && n < totals.held)
        h.weight = MAX(h.weight * totals.held / n, e->s->names ? totals.files : totals.bytes);
    h.small = h.weight / totals.held / SMALL_DIVISOR;
    e->holders[e->n_holders++] = h;
    e->total += h.weight;
}

void known_holders_add(struct known_holders *known, uint64_t dir)
{
    if (dir >= known->below)
        return;
    for (uint32_t i = 0; i < known->n; i++) {
        if (known->dirs[i] == dir)
            return;
    }
    if (known->n < ARRAY_SIZE(known->dirs))
        known->dirs[known->n++] = dir;
    else
        *known = (struct known_holders){0};
}

static void holders_remember(const struct eviction *e, struct known_holders *known)
{
    static_assert(ARRAY_SIZE(known->dirs) == HOLDERS_MAX - 1, "a search that starts with them has room for one more, and so progresses");
    known->below = e->s->cursor;
    for (known->n = 0; known->n < e->n_holders; known->n++)
        known->dirs[known->n] = e->holders[known->n].dir;
}

/* Stops when the total exceeds @enough. True if every directory that has a trash was seen. */
static bool holders_find(struct eviction *e, uint64_t enough)
{
    struct work_budget passing = work_budget_exact(); /* for deleted directories, which count only as part of their tree */
    struct known_holders *known = &e->f->trash->known;
    bool from_start = e->s->cursor <= known->below, to_end;
    struct row_bounds bounds;
    struct kv_iter *it;

    for (uint32_t i = 0; from_start && i < known->n && e->total <= enough; i++)
        holder_add(e, known->dirs[i]);
    for (size_t i = 0; i < ARRAY_SIZE(e->f->trash->recent) && e->n_holders < HOLDERS_MAX - 1 && e->total <= enough; i++)
        holder_add(e, e->f->trash->recent[i]);
    e->s->cursor = MAX(e->s->cursor, known->below);
    it = row_iter(e->f, &bounds, key_trash(TRASH_NAMES, e->s->cursor, 0), key_trash(TRASH_NAMES, UINT64_MAX, UINT64_MAX));
    while (work_left(&passing) && e->n_holders < HOLDERS_MAX && e->total <= enough && kv_iter_valid(it)) {
        uint64_t dir = key_get_u64(kv_iter_key(it), 2);
        struct key next = key_trash(TRASH_NAMES, dir + 1, 0);
        const uint32_t n_before = e->n_holders;

        holder_add(e, dir);
        work_spend(&passing, WORK_ITERATORS, e->n_holders == n_before);
        e->s->cursor = dir + 1;
        kv_iter_seek(it, key_slice(&next));
    }
    to_end = !kv_iter_valid(it);
    row_iter_end(e->f, it);
    e->crowded = !from_start || (e->n_holders == HOLDERS_MAX && !to_end);
    if (from_start && e->n_holders < HOLDERS_MAX && e->total <= enough && !e->f->io_error && (known->below || !to_end))
        holders_remember(e, known);
    if (to_end)
        e->s->cursor = 0;
    return from_start && to_end;
}

static struct holder *heaviest(struct eviction *e)
{
    struct holder *most = NULL;

    for (uint32_t i = 0; i < e->n_holders; i++) {
        if (e->holders[i].weight > (most ? most->weight : 0))
            most = &e->holders[i];
    }
    return most;
}

/* ---- choosing ---- */

static bool choose(struct eviction *e, uint64_t until, uint64_t id)
{
    if (e->n == e->max)
        return false;
    e->pairs[2 * (size_t)e->n] = until;
    e->pairs[2 * (size_t)e->n + 1] = id;
    e->n++;
    return true;
}

static void lighten(struct eviction *e, struct holder *h, uint64_t weight)
{
    weight = MIN(weight, h->weight);
    h->weight -= weight;
    e->total -= weight;
}

/* Chooses @t, after the older entries of its name that were passed over. */
static void give(struct eviction *e, struct holder *h, const struct fsm_trash *t, uint64_t name, uint64_t weight)
{
    for (uint32_t i = 0; h->passed && i < e->n_passed; i++) {
        if (e->passed[i].name == name && choose(e, e->passed[i].until, e->passed[i].id))
            e->passed[i].name = 0;
    }
    if (t->until <= e->s->now || choose(e, t->until, t->id))
        e->s->freed += weight;
    h->gave = true;
    lighten(e, h, weight);
}

/* @h gives up its next entry. False: only small ones are left in it, so it has to be weighed again by the next call. */
static bool give_next(struct eviction *e, struct holder *h)
{
    struct row_bounds bounds;
    struct kv_iter *it = trash_oldest(e->f, &bounds, h->dir, h->after + 1);
    bool found = false;

    for (struct fsm_trash t; !found && kv_iter_valid(it) && trash_decode(kv_iter_value(it), &t); kv_iter_next(it)) {
        uint64_t weight = entry_weight(e, &t), name = XXH3_64bits_withSeed(t.name.p, t.name.n, h->dir) | 1;

        t.id = h->after = key_get_u64(kv_iter_key(it), 10);
        found = (weight && weight >= h->small) || t.until <= e->s->now;
        if (found) {
            give(e, h, &t, name, weight);
            continue;
        }
        h->passed = true;
        if (e->n_passed == PASSED_MAX)
            break;
        e->passed[e->n_passed++] = (struct passed){name, t.until, t.id};
    }
    row_iter_end(e->f, it);
    if (found)
        return true;
    if (h->passed && h->gave)
        return false;
    if (h->passed && h->small) /* no large entry is within reach, so the oldest go after all */
        *h = (struct holder){.dir = h->dir, .weight = h->weight};
    else
        lighten(e, h, h->weight);
    return true;
}

bool fsm_trash_exceeds(struct fsm *f, uint64_t spare)
{
    struct eviction *e = tc_calloc(1, sizeof(*e));
    struct fsm_shortage bytes = {0};
    bool exceeds;

    e->f = f;
    e->s = &bytes;
    exceeds = !holders_find(e, spare) || e->total > spare;
    free(e);
    f->io_error = 0;
    return exceeds;
}

uint32_t fsm_trash_evict(struct fsm *f, struct fsm_shortage *s, uint64_t *ret_pairs, uint32_t max)
{
    struct eviction *e = tc_calloc(1, sizeof(*e));
    struct work_budget budget;
    uint64_t spare;
    uint32_t n;
    bool all;

    e->f = f;
    e->s = s;
    e->pairs = ret_pairs;
    e->max = max;
    s->freed = 0;
    all = holders_find(e, UINT64_MAX);
    budget = work_budget();
    spare = e->crowded ? 0 : s->spare;
    for (uint32_t i = 0; i < 2 * max + HOLDERS_MAX && e->n < max && s->freed < s->wanted && e->total > spare; i++) {
        struct holder *h = heaviest(e);

        if (!h || !give_next(e, h) || (s->freed && !work_left(&budget)))
            break;
    }
    n = e->n;
    s->spent = all && s->freed == 0 && n == 0;
    free(e);
    f->io_error = 0;
    return n;
}
