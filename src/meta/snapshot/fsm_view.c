/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads metadata as it was in a snapshot (snapshot_int.h, PROTOCOL 13). A *view* is an inode number that includes a snapshot's *slot*, a
 * small number that identifies it. A request for a row or a range under such a number returns the old values that were preserved for the
 * snapshot (*pre-images*, or *kept* rows) and otherwise the live rows, so the same code above this file reads both snapshots and the live
 * tree.
 *
 * This file also implements the virtual directory `.snapshots`, which lists the snapshots that contain a directory. Its inode number is the
 * view of that directory with slot 0, which no snapshot has.
 */
#include <limits.h>

#include "meta/snapshot/snapshot_int.h"

#define INO_LOW ((UINT64_C(1) << INO_VIEW_SLOT) - 1)

uint64_t view_ino(uint32_t slot, uint64_t ino)
{
    return INO_VIEW | (uint64_t)slot << INO_VIEW_SLOT | (ino & INO_LOW);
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

int view_get(struct fsm *f, struct key k, struct kv_value *ret)
{
    const struct snapshot *snap = view_snapshot(f, key_get_u64(key_slice(&k), 1));
    struct row_bounds bounds;
    struct kv_iter *it;
    struct viewers s;
    struct slice old;
    bool present;
    int r = 1;

    if (!snap)
        return -TC_E_NOENT;
    k = key_for(k, view_true_ino(f, key_get_u64(key_slice(&k), 1)));
    it = row_iter(f, &bounds, preimage_key(&k, snap->k), preimage_key(&k, KEPT_END));
    if (kv_iter_valid(it)) {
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

bool view_inode(const struct fsm *f, struct inode *in)
{
    const struct snapshot *snap = view_snapshot(f, in->ino);

    in->has_lease = false; /* A directory may still record the delegation of a session that has ended. */
    in->lease = (struct inode_lease){0};
    return snap && snapshot_follows(f->past, snap, in);
}

void view_forget(struct fsm *f, uint32_t slot)
{
    struct inode *in, *tmp;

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

/* Steps over all pre-images of the row v->key. Returns true if one of them applies to the snapshot, and so overrides the live row. */
static bool take_kept(struct view_iter *v)
{
    struct key end = preimage_key(&v->key, v->k);
    struct viewers s;
    struct slice old;
    bool present, decides;

    kv_iter_seek(v->kept, key_slice(&end));
    decides = kv_iter_valid(v->kept) && slice_cmp(kept_row_key(v->kept), key_slice(&v->key)) == 0;
    if (decides && !preimage_decode(kv_iter_value(v->kept), &s, &present, &old))
        v->damaged = true;
    else if (decides && present)
        take(v, old);
    end = preimage_key(&v->key, KEPT_END);
    kv_iter_seek(v->kept, key_slice(&end));
    return decides;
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

/* ---- the directory `.snapshots` ---- */

/* Returns whether the snapshot contains @dir, which may have been elsewhere at the time, or may not have existed. */
static bool has_dir(struct fsm *f, const struct snapshot *s, uint64_t dir)
{
    const struct inode *in = fsm_inode_get(f, view_ino(s->slot, dir));

    while (in && in->nlink && (in->ino & INO_LOW) != s->dir) {
        if ((in->ino & INO_LOW) == INO_ROOT || in->trash.names) /* A tree that was deleted whole still has a parent. */
            return false;
        in = fsm_inode_get(f, view_ino(s->slot, in->parent));
    }
    return in && in->nlink;
}

/* Returns how many levels @dir is below @above in the live tree, or UINT_MAX if it is not below it. */
static unsigned distance(struct fsm *f, uint64_t dir, uint64_t above)
{
    const struct inode *in = fsm_inode_get(f, dir);
    unsigned n = 0;

    for (; in && in->ino != above; n++) {
        if (in->ino == INO_ROOT)
            return UINT_MAX;
        in = fsm_inode_get(f, in->parent);
    }
    return in ? n : UINT_MAX;
}

static bool name_is(const struct snapshot *s, struct wire_str name)
{
    return s->name_len == name.n && !memcmp(s->name, name.p, name.n);
}

/* Finds the snapshot that @dir shows under that name. Of several, that of the nearest directory wins. */
static const struct snapshot *list_find(struct fsm *f, uint64_t dir, struct wire_str name)
{
    const struct past *p = f->past;
    const struct snapshot *best = NULL;
    unsigned nearest = UINT_MAX;

    for (uint32_t i = p ? p->n : 0; i > 0; i--) {
        const struct snapshot *s = p->list[i - 1];
        unsigned n;

        if (s->state != SNAPSHOT_LIVE || !name_is(s, name))
            continue;
        n = distance(f, dir, s->dir);
        if (n < nearest && has_dir(f, s, dir)) {
            best = s;
            nearest = n;
        }
    }
    return best;
}

/* This gives the same answer as list_find() for the snapshot's name, without examining all other snapshots. */
bool view_shows(struct fsm *f, uint64_t dir, const struct snapshot *s)
{
    const struct inode *in = s->name_len ? fsm_inode_get(f, dir) : NULL;

    for (; in && in->ino != s->dir; in = fsm_inode_get(f, in->parent)) {
        const struct snapshot *nearer = NULL;

        if (in->ino == INO_ROOT)
            return false;
        if (fsm_has_snapshots(f, in->ino))
            nearer = snapshot_find(f->past, in->ino, (struct wire_str){s->name, s->name_len});
        if (nearer && has_dir(f, nearer, dir))
            return false;
    }
    return in && has_dir(f, s, dir);
}

static const struct inode *list_dir(struct fsm *f, uint64_t ino)
{
    const struct inode *dir = fsm_inode_get(f, ino & INO_LOW);

    return dir && S_ISDIR(dir->mode) && dir->nlink ? dir : NULL;
}

/* The directory's owner may take and delete snapshots, and anyone who may list the directory may list them. */
static void list_attr(const struct fsm *f, const struct inode *dir, struct attr *ret)
{
    uint64_t changed = dir->btime;

    for (uint32_t i = 0; f->past && i < f->past->n; i++)
        changed = MAX(changed, f->past->list[i]->made);
    *ret = (struct attr){.ino = view_ino(0, dir->ino),
                         .mode = S_IFDIR | (dir->mode & 0555) | S_IWUSR,
                         .uid = dir->uid,
                         .gid = dir->gid,
                         .nlink = 1, /* By convention this means that subdirectories are not counted, and 2 that there are none. */
                         .xattrs = dir->xattrs > 0, /* It may have an ACL. */
                         .atime = changed,
                         .mtime = changed,
                         .ctime = changed,
                         .btime = dir->btime,
                         .change = f->change_base + f->applied,
                         .parent = dir->ino,
                         .file = dir->ino};
}

int view_list_getattr(struct fsm *f, uint64_t ino, struct attr *ret)
{
    const struct inode *dir = list_dir(f, ino);

    if (!dir)
        return -TC_E_NOENT;
    list_attr(f, dir, ret);
    return 0;
}

int view_list_lookup(struct fsm *f, uint64_t session, uint64_t ino, struct wire_str name, struct wire_arena *a, struct attr *ret_attr,
                     struct attr *ret_dir)
{
    const struct inode *dir = list_dir(f, ino), *in;
    const struct snapshot *s;

    if (!dir)
        return -TC_E_STALE;
    if (ret_dir)
        list_attr(f, dir, ret_dir);
    s = list_find(f, dir->ino, name);
    in = s ? fsm_inode_get(f, view_ino(s->slot, ino)) : NULL;
    if (!in)
        return -TC_E_NOENT;
    attr_fill(f, session, in, a, ret_attr);
    return 0;
}

int view_list_readdir(struct fsm *f, uint64_t session, uint64_t ino, uint64_t cookie, uint32_t max, bool plus, struct wire_arena *a,
                      struct readdir_res *ret)
{
    const struct inode *dir = list_dir(f, ino);
    const struct past *p = f->past;
    uint32_t i;

    if (!dir)
        return -TC_E_STALE;
    *ret = (struct readdir_res){.change = f->change_base + f->applied, .parent = dir->ino, .has_dir = true};
    list_attr(f, dir, &ret->dir);
    ret->entries.items = wire_arena_alloc(a, (max + 1) * sizeof(struct dirent_item));
    if (!ret->entries.items)
        return -TC_E_LIMIT;
    for (i = 0; p && i < p->n && ret->entries.n < max; i++) {
        const struct snapshot *s = p->list[i];
        struct wire_str name = {s->name, s->name_len};
        struct dirent_item *d = &ret->entries.items[ret->entries.n];
        char *copy;

        if (FSM_COOKIE_MIN + s->k <= cookie || s->state != SNAPSHOT_LIVE || !view_shows(f, ino & INO_LOW, s))
            continue;
        copy = wire_arena_alloc(a, name.n);
        if (!copy)
            return -TC_E_LIMIT;
        memcpy(copy, name.p, name.n);
        *d = (struct dirent_item){
            .name = {copy, name.n}, .ino = view_ino(s->slot, ino), .mode = S_IFDIR, .cookie = FSM_COOKIE_MIN + s->k, .has_attr = plus};
        if (plus)
            attr_fill(f, session, fsm_inode_get(f, d->ino), a, &d->attr);
        ret->entries.n++;
    }
    ret->eof = !p || i == p->n;
    return 0;
}
