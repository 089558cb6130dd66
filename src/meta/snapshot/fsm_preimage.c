/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Copy-on-write for the metadata of snapshots (PROTOCOL 13). Before the state machine changes an inode, a directory entry, an extended
 * attribute or a symlink, it calls this file, which saves the old row as a *pre-image* if a snapshot needs it. The code also calls that a
 * *kept* row. snapshot_int.h describes the tables, and fsm_view.c reads them.
 *
 * The snapshots that may see a row, its *viewers*, are those of the directories on the path from its inode up to the root. A file with
 * several hard links, or whose directory is unknown, counts as seen by the snapshots of every directory. An inode that is moved or unlinked
 * gets a pre-image at once, which records the viewers of the old location, and the inode's `moved` flag makes later searches include them.
 *
 * After a snapshot is deleted, this file passes each of its pre-images on to an older snapshot or deletes it, and queues the deletion of
 * the file data that is no longer needed. For file data, it also computes the lowest epoch that a new writer must use so that snapshots
 * stay intact, and fsm_kept() lists the snapshots and clones for which a file's old blocks must be retained. server_snapshot.c sends that
 * list to the storage nodes.
 *
 * All metadata servers must store the same pre-images. Nothing here may therefore depend on the contents of a cache, except where the
 * database would give the same answer.
 */
#include "meta/class/class.h"
#include "meta/fsm/standing.h"
#include "meta/snapshot/preimage_inode.h"
#include "meta/snapshot/snapshot_int.h"

#define FORM 1
enum { KEPT_PRESENT = 1, KEPT_ANY = 2 };

struct kept_row {
    uint32_t k;
    struct viewers viewers;
    size_t len;
    UT_hash_handle hh;
    uint8_t key[];
};

/* ---- rows of `h` and `j` ---- */

struct key preimage_key(const struct key *row, uint32_t k)
{
    uint32_t be = htobe32(k);
    struct key h;

    ASSERT(row->n + 5 < sizeof(h.b));
    h.b[0] = TAB_KEPT;
    memcpy(h.b + 1, row->b, row->n);
    memcpy(h.b + 1 + row->n, &be, 4);
    h.n = row->n + 5;
    return h;
}

bool preimage_since(struct fsm *f, const struct key *row, uint32_t k)
{
    struct row_bounds bounds;
    struct kv_value value = {0};
    struct kv_iter *it;
    bool found;

    if (k == f->past->made) { /* No number is higher, and a lookup can use the Bloom filters, whereas an iterator reads every level. */
        found = row_get(f, preimage_key(row, k), &value) == 0;
        kv_value_free(&value);
        return found;
    }
    it = row_iter(f, &bounds, preimage_key(row, k), preimage_key(row, KEPT_END));
    found = kv_iter_valid(it);
    row_iter_end(f, it);
    return found;
}

struct key preimage_index_start(uint32_t k)
{
    struct key j = {.b = {TAB_KEPT_BY}, .n = 5};
    uint32_t be = htobe32(k);

    memcpy(j.b + 1, &be, 4);
    return j;
}

/* Returns the key in table `j` that indexes the pre-image @kept under snapshot @k. */
static struct key by_key(const struct key *kept, uint32_t k)
{
    struct key j = preimage_index_start(k);

    ASSERT(kept->n + 4 <= sizeof(j.b));
    memcpy(j.b + 5, kept->b + 1, kept->n - 1);
    j.n = kept->n + 4;
    return j;
}

uint32_t preimage_number(struct slice kept)
{
    uint32_t be;

    memcpy(&be, (const uint8_t *)kept.data + kept.len - 4, 4);
    return be32toh(be);
}

void preimage_put(struct fsm *f, const struct key *row, uint32_t k, const struct viewers *s, const struct kv_value *old)
{
    size_t len = 8 + VIEWER_DIRS * 8 + (old ? old->len : 0);
    uint8_t *value = tc_malloc(len);
    struct rowbuf b = {value, value + len, false};
    struct key h = preimage_key(row, k), j = by_key(&h, k);

    ASSERT(s->n <= VIEWER_DIRS);
    put_u8(&b, FORM);
    put_u8(&b, (uint8_t)((old ? KEPT_PRESENT : 0) | (s->any ? KEPT_ANY : 0)));
    put_u8(&b, s->n);
    put_u8(&b, 0);
    put_u32(&b, s->from);
    for (unsigned i = 0; i < s->n; i++)
        put_u64(&b, s->dirs[i]);
    if (old)
        put_bytes(&b, old->data, old->len);
    f->changes++;
    kv_batch_put(f->batch, key_slice(&h), slice_of(value, (size_t)(b.p - value)));
    kv_batch_put(f->batch, key_slice(&j), slice_of("", 0));
    free(value);
}

bool preimage_decode(struct slice value, struct viewers *ret_viewers, bool *ret_present, struct slice *ret_old)
{
    struct rowget g = rowget_of(value);
    uint8_t form = get_u8(&g), bits = get_u8(&g);

    *ret_viewers = (struct viewers){.any = bits & KEPT_ANY};
    *ret_present = bits & KEPT_PRESENT;
    ret_viewers->n = get_u8(&g);
    (void)get_u8(&g);
    ret_viewers->from = get_u32(&g);
    if (ret_viewers->n > VIEWER_DIRS || form != FORM)
        return false;
    for (unsigned i = 0; i < ret_viewers->n; i++)
        ret_viewers->dirs[i] = get_u64(&g);
    *ret_old = slice_of(g.p, (size_t)(g.end - g.p));
    return !g.bad;
}

bool preimage_inode_decode(struct slice value, uint64_t ino, struct inode *out)
{
    struct viewers viewers;
    struct slice old;
    bool present;

    return preimage_decode(value, &viewers, &present, &old) && present && inode_decode(old, ino, out);
}

/* ---- which snapshots see an inode ---- */

static bool viewers_match(const struct viewers *s, const struct snapshot *snap)
{
    bool dir = s->any;

    for (unsigned i = 0; i < s->n && !dir; i++)
        dir = s->dirs[i] == snap->dir;
    return dir && snap->k >= s->from;
}

const struct snapshot *viewers_newest(const struct past *p, const struct viewers *s, uint32_t above, uint32_t below)
{
    const struct snapshot *newest = NULL;

    for (uint32_t i = s->any ? snapshot_from(p, below) : 0; i > 0 && p->list[i - 1]->k > above && !newest; i--)
        newest = p->list[i - 1]->state == SNAPSHOT_LIVE ? p->list[i - 1] : NULL;
    for (unsigned n = 0; n < s->n && !s->any; n++) {
        const struct snap_dir *d = snapshots_of_dir(p, s->dirs[n]);
        uint32_t end = d ? LOWER_BOUND(i, d->n, d->list[i]->k < below) : 0;

        if (end && (!newest || d->list[end - 1]->k > newest->k))
            newest = d->list[end - 1];
    }
    return newest && newest->k > above && newest->k >= s->from ? newest : NULL;
}

static void viewers_add(struct viewers *s, uint64_t dir)
{
    for (unsigned i = 0; i < s->n; i++) {
        if (s->dirs[i] == dir)
            return;
    }
    if (s->n < VIEWER_DIRS)
        s->dirs[s->n++] = dir;
    else
        s->any = true;
}

static void viewers_merge(struct viewers *s, const struct viewers *more, uint32_t top)
{
    s->top = MAX(s->top, top);
    s->any = s->any || more->any;
    for (unsigned i = 0; i < more->n; i++)
        viewers_add(s, more->dirs[i]);
}

/* Returns an iterator at the last pre-image of @row that is numbered below @k, if there is one. */
static struct kv_iter *last_before(struct fsm *f, struct row_bounds *bounds, const struct key *row, uint32_t k)
{
    struct kv_iter *it = row_iter(f, bounds, preimage_key(row, 0), preimage_key(row, k));

    if (kv_iter_valid(it))
        kv_iter_seek_before(it, key_slice(&bounds->to));
    return it;
}

bool preimage_last_inode(struct fsm *f, uint64_t ino, struct inode *out)
{
    const struct key row = key_u64(TAB_INODE, ino);
    struct row_bounds bounds;
    struct kv_iter *it = last_before(f, &bounds, &row, KEPT_END);
    struct viewers viewers;
    bool found = false;
    struct slice old;

    if (kv_iter_valid(it) && !(preimage_decode(kv_iter_value(it), &viewers, &found, &old) && (!found || inode_decode(old, ino, out)))) {
        io_fail(f, -TC_E_DAMAGED);
        found = false;
    }
    row_iter_end(f, it);
    return found;
}

static struct newest_preimage newest_stored(struct fsm *f, uint64_t ino)
{
    struct newest_preimage newest = {.ino = ino, .index = f->index};
    struct key row = key_u64(TAB_INODE, ino);
    struct row_bounds bounds;
    struct kv_iter *it = last_before(f, &bounds, &row, KEPT_END);
    struct slice old;
    bool present;

    if (kv_iter_valid(it)) {
        newest.k = preimage_number(kv_iter_key(it));
        if (!preimage_decode(kv_iter_value(it), &newest.viewers, &present, &old))
            io_fail(f, -TC_E_DAMAGED);
    }
    row_iter_end(f, it);
    return newest;
}

/* Finds the newest pre-image of an inode's row. Every operation of a batch asks for those of the same ancestors. */
static struct newest_preimage newest_kept(struct fsm *f, const struct inode *in)
{
    struct newest_preimage *cached = &f->past->newest_of[in->ino % ARRAY_SIZE(f->past->newest_of)];
    struct key row = key_u64(TAB_INODE, in->ino);
    const struct kept_row *fresh;

    HASH_FIND(hh, f->past->fresh, row.b, row.n, fresh);
    if (fresh)
        return (struct newest_preimage){.k = fresh->k, .viewers = fresh->viewers};
    if (!f->res || !S_ISDIR(in->mode))
        return newest_stored(f, in->ino);
    if (cached->ino != in->ino || cached->index != f->index)
        *cached = newest_stored(f, in->ino);
    return *cached;
}

/* Adds the snapshots that saw @in at its previous location. */
static void viewers_former(struct fsm *f, const struct inode *in, struct viewers *s)
{
    const struct newest_preimage was = newest_kept(f, in);
    const struct snapshot *snap;

    if (!was.k)
        return;
    snap = viewers_newest(f->past, &was.viewers, 0, was.k + 1);
    viewers_merge(s, &was.viewers, snap ? snap->k : 0);
}

static void viewers_walk(struct fsm *f, const struct inode *in, struct viewers *s)
{
    const struct past *p = f->past;

    for (; in; in = ancestor_next(f, in, ANCESTRY_TREES, in->parent == p->flushed_dir ? in->parent : 0)) {
        const struct snap_dir *d;

        if (in->ino == p->flushed_dir) {
            viewers_merge(s, &p->flushed, p->flushed.top);
            return;
        }
        if (in->moved)
            viewers_former(f, in, s);
        if (in->nlink == 0)
            return;
        if (!S_ISDIR(in->mode)) {
            if (in->nlink == 1 && in->parent)
                continue;
            s->any = true;
            s->top = p->newest;
            return;
        }
        d = snapshots_of_dir(p, in->ino);
        if (d) {
            viewers_add(s, in->ino);
            s->top = MAX(s->top, d->list[d->n - 1]->k);
        }
    }
}

/* Returns the number of the first snapshot that is not older than @in. */
static uint32_t first_since(const struct past *p, const struct inode *in)
{
    uint32_t at = LOWER_BOUND(i, p->n, !snapshot_follows(p, p->list[i], in));

    return at < p->n ? p->list[at]->k : UINT32_MAX;
}

bool snapshots_may_see(const struct fsm *f, const struct inode *in)
{
    return f->past && first_since(f->past, in) != UINT32_MAX;
}

static const struct viewers *viewers_of(struct fsm *f, const struct inode *in)
{
    struct past *p = f->past;
    struct viewers *s = &p->memo;

    if (p->memo_ino == in->ino && p->memo_index == f->index)
        return s;
    *s = (struct viewers){0};
    if (in->made_by != f->index) { /* No snapshot contains an inode that this entry has created. */
        viewers_walk(f, in, s);
        if (p->flushing && S_ISDIR(in->mode) && !in->gone) {
            p->flushed_dir = in->ino;
            p->flushed = *s;
        }
        s->from = first_since(p, in);
        if (s->top < s->from)
            s->top = 0;
    }
    p->memo_ino = in->ino;
    p->memo_index = f->index;
    return s;
}

uint64_t snapshot_min_epoch(struct fsm *f, const struct inode *in)
{
    return f->snapshots ? (uint64_t)viewers_of(f, in)->top << EPOCH_GEN_SHIFT : 0;
}

/* ---- saving pre-images ---- */

static void keep(struct fsm *f, const struct key *row, const struct viewers *s, const struct kv_value *old)
{
    struct kept_row *r = tc_malloc(sizeof(*r) + row->n), *before;

    ASSERT(s->top != 0 && s->top >= s->from);
    preimage_put(f, row, s->top, s, old);
    r->k = s->top;
    r->viewers = *s;
    r->len = row->n;
    memcpy(r->key, row->b, row->n);
    HASH_REPLACE(hh, f->past->fresh, key[0], (unsigned)r->len, r, before);
    free(before);
}

/* Returns whether the row has a pre-image for snapshot @k or a newer one. */
static bool is_kept(struct fsm *f, const struct key *row, uint32_t k)
{
    const struct kept_row *fresh;

    HASH_FIND(hh, f->past->fresh, row->b, row->n, fresh);
    return fresh ? fresh->k >= k : preimage_since(f, row, k);
}

bool preimage_save_inode(struct fsm *f, struct inode *in)
{
    const struct viewers *s = viewers_of(f, in);
    struct key row = key_u64(TAB_INODE, in->ino);
    struct kv_value old = {0};
    int r;

    ASSERT(!ino_is_view(in->ino)); /* No entry changes the past. */
    if (!s->top || in->kept >= s->top)
        return s->top;
    if (!is_kept(f, &row, s->top)) {
        r = kv_get(f->kv, key_slice(&row), &old); /* as it was before this entry */
        if (r == 0) {
            keep(f, &row, s, &old);
            base_row_kept(f, value_slice(&old), true);
        } else if (r != -TC_E_NOENT) {
            io_fail(f, r);
        }
        kv_value_free(&old);
    }
    in->kept = s->top;
    return true;
}

/*
 * A change of size rewrites all ancestors, from the top down. The tree no longer changes by then, so the search for the viewers of each can
 * end at the previous one, with the same result as if it had continued to the root.
 */
void preimage_save_flushed(struct fsm *f, struct inode *in)
{
    struct past *p = f->past;

    p->flushing = true;
    (void)preimage_save_inode(f, in);
    p->flushing = false;
    if (!f->dirty || (S_ISDIR(in->mode) && p->flushed_dir != in->ino))
        p->flushed_dir = 0;
}

void preimage_before_move(struct fsm *f, struct inode *in)
{
    if (!f->snapshots)
        return;
    if (preimage_save_inode(f, in)) {
        if (dir_is_plain(f, in))
            dir_skips_end(f, in);
        in->moved = true;
    }
    f->past->memo_ino = 0; /* The cached viewers change, for this inode and everything below it. */
}

void preimage_save_row(struct fsm *f, const struct key *row)
{
    const struct viewers *s;
    struct kv_value old = {0};
    const struct inode *in;
    int r;

    if (row->b[0] != TAB_DENTRY && row->b[0] != TAB_XATTR && row->b[0] != TAB_TARGET)
        return;
    in = fsm_inode_get(f, key_get_u64(key_slice(row), 1));
    s = in ? viewers_of(f, in) : NULL;
    if (!s || !s->top || is_kept(f, row, s->top))
        return;
    r = row_get(f, *row, &old);
    if (r == 0 || r == -TC_E_NOENT)
        keep(f, row, s, r == 0 ? &old : NULL);
    kv_value_free(&old);
}

void preimage_save_value(struct fsm *f, const struct inode *in, const struct key *row, const struct kv_value *old)
{
    const struct viewers *s = viewers_of(f, in);

    if (s->top && !is_kept(f, row, s->top))
        keep(f, row, s, old);
}

void preimages_applied(struct fsm *f)
{
    struct kept_row *r, *tmp;

    HASH_ITER (hh, f->past->fresh, r, tmp) {
        HASH_DEL(f->past->fresh, r); // NOLINT(clang-analyzer-unix.Malloc): it does not follow uthash
        free(r);
    }
}

/* ---- for the storage nodes: which generations of a file to retain ---- */

/* Appends the snapshots of @s that are numbered above @above and up to @upto, and that clients may still read. */
static void kept_add(const struct past *p, const struct viewers *s, uint32_t above, uint32_t upto, uint64_t *ret, uint32_t *n)
{
    for (uint32_t i = snapshot_from(p, MAX(above + 1, s->from)); i < p->n && p->list[i]->k <= upto; i++) {
        work_count(WORK_ITEMS, 1);
        if (p->list[i]->state != SNAPSHOT_SWEPT && viewers_match(s, p->list[i]))
            ret[(*n)++] = p->list[i]->k;
    }
}

/* @in is NULL if the file no longer exists. */
static uint32_t kept_by_snapshots(struct fsm *f, uint64_t ino, const struct inode *in, uint64_t *ret_ks)
{
    struct key row = key_u64(TAB_INODE, ino);
    struct row_bounds bounds;
    uint32_t n = 0, last = 0;
    struct kv_iter *it;

    if (!f->past || !f->past->n)
        return 0;
    it = row_iter(f, &bounds, preimage_key(&row, 0), preimage_key(&row, KEPT_END));
    for (; kv_iter_valid(it); kv_iter_next(it)) {
        uint32_t k = preimage_number(kv_iter_key(it));
        struct viewers s;
        struct slice old;
        bool present;

        if (!preimage_decode(kv_iter_value(it), &s, &present, &old)) {
            io_fail(f, -TC_E_DAMAGED);
            break;
        }
        kept_add(f->past, &s, last, k, ret_ks, &n);
        last = k;
    }
    row_iter_end(f, it);
    if (in) {
        f->past->memo_ino = 0;
        kept_add(f->past, viewers_of(f, in), last, UINT32_MAX, ret_ks, &n);
        f->past->memo_ino = 0;
    }
    return n;
}

int fsm_kept(struct fsm *f, uint64_t ino, uint64_t ret_ks[FSM_KEPT_MAX], uint32_t *ret_made)
{
    struct inode *room = tc_malloc(sizeof(*room));
    const struct inode *in = inode_peek(f, ino, room);
    uint32_t n = states_add(f, ino, ret_ks, kept_by_snapshots(f, ino, in, ret_ks));

    *ret_made = in && TC_RULE(STATE_LATE) ? MIN(fsm_snapshots_made(f), inode_gen(f, in)) : fsm_snapshots_made(f);
    free(room);
    return io_error_take(f, (int)n);
}

/* ---- cleaning up after a deleted snapshot ---- */

/* Any trim deletes overwritten blocks. Truncated ones were spared by the trim of their truncation record, which is therefore repeated. */
void trim_old_blocks(struct fsm *f, const struct inode *live, uint64_t bound)
{
    if (!live->n_horizon || live->horizon[0].size >= CHUNK_SIZE)
        gc_add(f, live->ino, 0, 0, bound);
    for (uint32_t i = 0; i < live->n_horizon && live->horizon[i].size < bound; i++)
        gc_add(f, live->ino, live->horizon[i].size, live->horizon[i].epoch, bound);
}

/* An inode's pre-image has been removed. If the file was written or deleted since, this trims the data that only that snapshot saw. */
static void data_swept(struct fsm *f, uint64_t ino, uint32_t k, struct slice old)
{
    struct inode *room = tc_malloc(sizeof(*room));
    const struct inode *in = inode_peek(f, ino, room);
    bool lives = in;

    if (!in && inode_decode(old, ino, room))
        in = room;
    if (in && S_ISREG(in->mode) && inode_reach(in) && (!lives || epoch_gen(in->epoch) >= k)) {
        if (lives && fsm_level(f) >= LEVEL_RETENTION)
            trim_old_blocks(f, in, inode_reach(in));
        else
            gc_add(f, ino, 0, lives ? 0 : UINT64_MAX, inode_reach(in));
    }
    free(room);
}

/*
 * Moves @it to the pre-image @kept of @row. Returns the number of the row's previous pre-image, or 0. One iterator serves a whole step,
 * because opening one costs more than the rest of the work for a row.
 */
static uint32_t sweep_seek(struct kv_iter *it, const struct key *row, const struct key *kept)
{
    struct key first = preimage_key(row, 0);
    uint32_t before = 0;

    kv_iter_seek(it, key_slice(&first));
    if (!kv_iter_valid(it) || slice_cmp(kv_iter_key(it), key_slice(kept)) >= 0)
        return 0;
    kv_iter_seek_before(it, key_slice(kept));
    if (kv_iter_valid(it)) {
        before = preimage_number(kv_iter_key(it));
        kv_iter_seek(it, key_slice(kept));
    }
    return before;
}

/* The inode's pre-image @removed is being deleted, so the one with the number @before may become its newest. */
static void uncover(struct fsm *f, const struct key *row, struct slice removed, uint32_t before, struct work_budget *budget)
{
    struct kv_value value = {0};
    struct viewers s;
    struct slice older;
    bool present;

    if (!f->classes || row_get(f, preimage_key(row, before), &value) < 0)
        return;
    if (preimage_decode(value_slice(&value), &s, &present, &older) && present)
        class_preimage_uncovered(f, key_get_u64(key_slice(row), 1), removed, older, budget);
    kv_value_free(&value);
}

/* Passes the pre-image on to the next older snapshot that sees it, or deletes it if there is none. @it is an iterator over table `h`. */
static void sweep_one(struct fsm *f, struct kv_iter *it, uint32_t k, const struct key *kept, struct work_budget *budget)
{
    struct key row = {.n = kept->n - 5}, next, j = by_key(kept, k);
    const struct snapshot *older;
    struct viewers s;
    struct slice old;
    uint32_t before;
    bool present;

    memcpy(row.b, kept->b + 1, row.n);
    before = sweep_seek(it, &row, kept);
    if (!kv_iter_valid(it) || slice_cmp(kv_iter_key(it), key_slice(kept)) != 0 || !preimage_decode(kv_iter_value(it), &s, &present, &old)) {
        int r = kv_iter_error(it);

        io_fail(f, r < 0 ? r : -TC_E_DAMAGED);
        return;
    }
    older = viewers_newest(f->past, &s, before, k);
    work_spend(budget, WORK_ITERATORS, before ? 2 : 1);
    work_spend(budget, WORK_ROWS, older || row.b[0] == TAB_INODE ? 6 : 4);
    if (older) {
        next = preimage_key(&row, older->k);
        kv_batch_put(f->batch, key_slice(&next), kv_iter_value(it));
        next = by_key(&next, older->k);
        kv_batch_put(f->batch, key_slice(&next), slice_of("", 0));
    }
    kv_batch_del(f->batch, key_slice(kept));
    kv_batch_del(f->batch, key_slice(&j));
    if (row.b[0] == TAB_INODE) {
        uint64_t ino = key_get_u64(key_slice(&row), 1);
        struct inode *cached;

        HASH_FIND(hh, f->cache, &ino, sizeof(ino), cached);
        if (cached)
            cached->kept = 0;
        if (!older) { /* Otherwise nothing was written between the two snapshots. */
            data_swept(f, ino, k, old);
            class_released(f, ino);
            if (before)
                uncover(f, &row, old, before, budget);
            base_row_kept(f, old, false);
        }
    }
}

/*
 * Nothing is added to the index of a deleted snapshot, so the cursor only avoids the tombstones of earlier steps. A server that has
 * restarted finds the same rows without it.
 */
uint32_t preimages_sweep(struct fsm *f, uint32_t k)
{
    struct past *p = f->past;
    struct work_budget budget = work_budget_exact();
    bool bounded = fsm_level(f) >= LEVEL_BOUNDED;
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, p->sweeping == k ? p->sweep_cursor : preimage_index_start(k), preimage_index_start(k + 1));
    struct kv_iter *preimages = NULL;
    struct row_bounds preimage_bounds;
    uint32_t n = 0;

    ASSERT(!snapshot_live(f, k));
    for (; kv_iter_valid(it) && !f->io_error && (bounded ? work_left(&budget) : n < SNAPSHOT_SWEEP_ROWS); kv_iter_next(it), n++) {
        struct slice j = kv_iter_key(it);
        struct key kept = {.b = {TAB_KEPT}, .n = j.len - 4};

        memcpy(kept.b + 1, (const uint8_t *)j.data + 5, j.len - 5);
        if (!preimages) {
            struct key first = kept;

            memset(first.b + first.n - 4, 0, 4); /* the snapshot number */
            preimages = row_iter(f, &preimage_bounds, first, key_table(TAB_KEPT + 1));
        }
        sweep_one(f, preimages, k, &kept, &budget);
        p->sweeping = k;
        p->sweep_cursor = by_key(&kept, k);
    }
    if (preimages)
        row_iter_end(f, preimages);
    row_iter_end(f, it);
    return n;
}
