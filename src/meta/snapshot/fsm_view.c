/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads metadata as it was in a snapshot (snapshot_int.h, PROTOCOL 13). A *view* is an inode number that includes a snapshot's *slot*, a
 * small number that identifies it. A request for a row or a range under such a number returns the old values that were preserved for the
 * snapshot (*pre-images*, or *kept* rows) and otherwise the live rows, so the same code above this file reads both snapshots and the live
 * tree.
 */
#include "meta/snapshot/snapshot_int.h"

#define STEPS_BEFORE_SEEK (WORK_ITERATOR_UNITS / WORK_ROW_UNITS) /* Most rows have few pre-images, so stepping is tried first. */

uint64_t view_ino(uint32_t slot, uint64_t ino)
{
    return INO_VIEW | (uint64_t)slot << INO_VIEW_SLOT | ino_count(ino);
}

static uint32_t slot_of(uint64_t ino)
{
    return (uint32_t)(ino >> INO_VIEW_SLOT) & SNAPSHOTS_MAX;
}

uint64_t view_beside(uint64_t beside, uint64_t ino)
{
    return ino_is_view(beside) ? view_ino(slot_of(beside), ino) : ino;
}

bool fsm_is_list(uint64_t ino)
{
    return ino_is_view(ino) && slot_of(ino) == 0;
}

const struct snapshot *view_snapshot(const struct fsm *f, uint64_t ino)
{
    const struct snapshot *s = f->past ? f->past->slots[slot_of(ino)] : NULL;

    return s && s->state == SNAPSHOT_LIVE ? s : NULL;
}

/* The key @k with the inode number @ino. Only tables whose keys start with an inode are read through views. */
static struct key key_for(struct key k, uint64_t ino)
{
    uint64_t be = htobe64(ino);

    memcpy(k.b + 1, &be, 8);
    return k;
}

/* ---- one row ---- */

static int copy_value(struct slice s, struct kv_value *ret)
{
    ret->impl = tc_malloc(s.len ? s.len : 1);
    if (s.len)
        memcpy(ret->impl, s.data, s.len);
    ret->data = ret->impl;
    ret->len = s.len;
    return 0;
}

int view_get_until(struct fsm *f, struct key k, struct kv_value *ret, uint32_t *out_until)
{
    const struct snapshot *snap = view_snapshot(f, key_get_u64(key_slice(&k), 1));
    struct row_bounds bounds;
    struct kv_iter *it;
    struct viewers s;
    struct slice old;
    bool present;
    int r = 1;

    *out_until = KEPT_END;
    if (!snap)
        return -TC_E_NOENT;
    k = key_for(k, view_true_ino(f, key_get_u64(key_slice(&k), 1)));
    it = row_iter(f, &bounds, preimage_key(&k, snap->k), preimage_key(&k, KEPT_END));
    if (kv_iter_valid(it)) {
        *out_until = preimage_number(kv_iter_key(it));
        if (!preimage_decode(kv_iter_value(it), &s, &present, &old))
            r = -TC_E_DAMAGED;
        else
            r = present ? copy_value(old, ret) : -TC_E_NOENT;
    }
    row_iter_end(f, it);
    if (r == 1)
        r = kv_get(f->kv, key_slice(&k), ret);
    if (r < 0 && r != -TC_E_NOENT)
        io_fail(f, r);
    return r;
}

int view_get(struct fsm *f, struct key k, struct kv_value *ret)
{
    uint32_t until;

    return view_get_until(f, k, ret, &until);
}

bool view_inode(const struct fsm *f, struct inode *in)
{
    const struct snapshot *snap = view_snapshot(f, in->ino);

    in->has_lease = false; /* A directory may still record the delegation of a session that has ended. */
    in->lease = (struct inode_lease){0};
    in->version = in->versioning = in->versioned_since = in->lock = in->retain_until = 0; /* A snapshot has no history and no locks. */
    if (snap)
        f->past->viewed[snap->slot] = true;
    return snap && snapshot_follows(f->past, snap, in);
}

void view_forget(struct fsm *f, uint32_t slot)
{
    struct inode *in, *tmp;

    if (!f->past->viewed[slot])
        return;
    f->past->viewed[slot] = false;
    HASH_ITER (hh, f->cache, in, tmp) {
        if (ino_is_view(in->ino) && slot_of(in->ino) == slot) {
            HASH_DEL(f->cache, in); // NOLINT(clang-analyzer-unix.Malloc): it does not follow uthash
            free(in);
        }
    }
}

void view_attr(struct fsm *f, const struct inode *in, struct attr *ret)
{
    const struct snapshot *snap = f->past ? f->past->slots[slot_of(in->ino)] : NULL;

    ret->file = view_true_ino(f, in->ino);
    ret->below = snap ? snap->k : 0;
    ret->flags = 0;
    if (ret->parent)
        ret->parent = snap && snap->dir == ret->file ? view_ino(0, ret->file) : view_beside(in->ino, ret->parent);
}

/* ---- a range: merging live rows and pre-images ---- */

struct view_iter {
    struct kv_iter *now, *kept;
    struct row_bounds now_bounds, kept_bounds;
    uint32_t k;
    bool found, damaged;
    struct key key;
    struct kv_value value;
};

/* Returns the key of the row to which the current pre-image belongs. Pre-images sort in the order of their rows. */
static struct slice kept_row_key(struct kv_iter *it)
{
    struct slice k = kv_iter_key(it);

    return slice_of((const uint8_t *)k.data + 1, k.len - 5);
}

static void take(struct view_iter *v, struct slice value)
{
    kv_value_free(&v->value);
    (void)copy_value(value, &v->value);
    v->found = true;
}

static bool is_at_row(struct view_iter *v)
{
    return kv_iter_valid(v->kept) && slice_cmp(kept_row_key(v->kept), key_slice(&v->key)) == 0;
}

/* Steps over the pre-images of the row v->key that are numbered below @k. */
static void skip_kept(struct view_iter *v, uint32_t k)
{
    for (unsigned steps = 0; is_at_row(v) && preimage_number(kv_iter_key(v->kept)) < k; steps++) {
        if (steps < STEPS_BEFORE_SEEK) {
            kv_iter_next(v->kept);
        } else {
            struct key to = preimage_key(&v->key, k);

            kv_iter_seek(v->kept, key_slice(&to));
        }
    }
}

/* Steps over all pre-images of the row v->key. Returns true if one of them applies to the snapshot, and so overrides the live row. */
static bool take_kept(struct view_iter *v)
{
    struct viewers s;
    struct slice old;
    bool present;

    skip_kept(v, v->k);
    if (!is_at_row(v))
        return false;
    if (!preimage_decode(kv_iter_value(v->kept), &s, &present, &old))
        v->damaged = true;
    else if (present)
        take(v, old);
    skip_kept(v, KEPT_END);
    return true;
}

static bool view_next(void *arg, struct slice *ret_key, struct slice *ret_value)
{
    struct view_iter *v = arg;

    v->found = false;
    while (!v->found && !v->damaged && (kv_iter_valid(v->now) || kv_iter_valid(v->kept))) {
        bool now = kv_iter_valid(v->now), kept = kv_iter_valid(v->kept);
        int c = !now ? 1 : !kept ? -1 : slice_cmp(kv_iter_key(v->now), kept_row_key(v->kept));
        struct slice k = c <= 0 ? kv_iter_key(v->now) : kept_row_key(v->kept);

        v->key.n = k.len;
        memcpy(v->key.b, k.data, k.len);
        if ((c < 0 || !take_kept(v)) && c <= 0)
            take(v, kv_iter_value(v->now));
        if (c <= 0)
            kv_iter_next(v->now);
        if (!v->found && !v->damaged && v->key.b[0] == TAB_DENTRY)
            take(v, slice_of("", 0));
    }
    *ret_key = key_slice(&v->key);
    *ret_value = value_slice(&v->value);
    return v->found;
}

static int view_end(void *arg, bool last)
{
    struct view_iter *v = arg;
    int r = kv_iter_error(v->now);

    if (r == 0)
        r = kv_iter_error(v->kept);
    if (r == 0 && v->damaged)
        r = -TC_E_DAMAGED;
    if (last) {
        kv_iter_free(v->now);
        kv_iter_free(v->kept);
        kv_value_free(&v->value);
        free(v);
    }
    return r;
}

struct kv_iter *view_iter(struct fsm *f, struct key from, struct key to)
{
    static const struct kv_made made = {view_next, view_end};
    uint64_t view = key_get_u64(key_slice(&from), 1), ino = view_true_ino(f, view);
    const struct snapshot *snap = view_snapshot(f, view);
    struct view_iter *v = tc_calloc(1, sizeof(*v));

    from = key_for(from, ino);
    to = snap ? key_for(to, ino + (key_get_u64(key_slice(&to), 1) - view)) : from;
    v->k = snap ? snap->k : 0;
    v->now = row_iter(f, &v->now_bounds, from, to);
    v->kept = row_iter(f, &v->kept_bounds, preimage_key(&from, 0), preimage_key(&to, 0));
    return kv_iter_made(&made, v);
}
