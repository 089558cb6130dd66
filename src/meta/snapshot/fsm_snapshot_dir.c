/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements the virtual directory `.snapshots` (PROTOCOL 13.14). It lists the snapshots of its directory, and those of the directory's
 * current ancestors that contain it. If several have the same name, that of the nearest directory hides the others. The inode number of
 * `.snapshots` is the view of its directory with slot 0, which no snapshot has.
 *
 * A snapshot contains a directory if the parents that it records lead from there to its root. Reading them for each snapshot would cost the
 * number of snapshots times the depth. One version of a row serves a whole range of snapshots, however, so it is read once and cached. The
 * cache stays valid while the tree changes, because nothing can enter or leave a snapshot. Log entries never use it.
 */
#include "meta/fsm/standing.h"
#include "meta/snapshot/snapshot_int.h"

#define LOCATIONS_MAX 16384u /* The cache is emptied at this size, which is about 2 MiB. */

/* Where a directory was in a range of snapshots. */
struct location {
    uint64_t ino;
    uint32_t from, until; /* snapshot numbers, inclusive */
    uint64_t parent, btime;
    bool linked;
    UT_hash_handle hh;
};

/* The directory itself or one of its ancestors, if it has snapshots. */
struct source {
    const struct snap_dir *dir;
    uint32_t distance; /* only for their order: plain directories are not counted */
    struct { /* the last answer of has_dir(), and the snapshots of this directory to which it applies */
        uint32_t from, until;
        bool shows_shares, contains;
    } last;
};

struct candidate {
    const struct snapshot *snapshot;
    struct source *source;
};

struct visible {
    struct fsm *f;
    uint64_t dir;
    struct source *sources; /* nearest first */
    uint32_t n_sources, n;
    struct candidate *by_number;
    struct candidate *by_name; /* and then by distance; NULL if there is only one source, so that no name can be hidden */
    const struct work_budget *budget; /* NULL: walks do not pause */
    bool paused;                      /* The answer in hand is void, and the next page repeats its walk from the cache. */
};

/* ---- which snapshots contain a directory ---- */

void locations_forget(struct past *p)
{
    struct location *l = p->locations;

    HASH_CLEAR(hh, p->locations);
    while (l) {
        struct location *next = l->hh.next;

        free(l);
        l = next;
    }
}

/*
 * No pre-image is retained for @s of a directory that was outside it, so its row may name a parent that it got later. Only that parent's
 * entry proves that it was there. A row from before the usage scan (PROTOCOL 15.1) does not say where its entry is, and is trusted.
 */
static bool has_entry(struct fsm *f, const struct snapshot *s, const struct inode *dir, uint32_t *until)
{
    struct kv_value row = {0};
    struct wire_str name;
    uint32_t mode, same_until;
    uint64_t ino;
    bool found;

    if (!dir->home)
        return true;
    found = view_get_until(f, key_u64x2(TAB_DENTRY, view_ino(s->slot, dir->parent), dir->cookie), &row, &same_until) == 0 &&
            dslot_decode(value_slice(&row), &ino, &mode, &name) && ino == dir->ino;
    *until = MIN(*until, same_until);
    kv_value_free(&row);
    return found;
}

static void location_read(struct fsm *f, const struct snapshot *s, struct location *l)
{
    struct kv_value row = {0};
    struct inode room;
    const struct inode *in = inode_peek(f, l->ino, &room);

    l->from = s->k;
    l->until = KEPT_END;
    l->linked = false;
    if (!dir_is_plain(f, in)) { /* A plain one is in the same place in every snapshot that contains it. */
        in = view_get_until(f, key_u64(TAB_INODE, view_ino(s->slot, l->ino)), &row, &l->until) == 0 ? &room : NULL;
        if (in && !inode_decode(value_slice(&row), l->ino, &room))
            io_fail(f, -TC_E_DAMAGED);
        kv_value_free(&row);
    }
    if (in && !f->io_error) {
        l->parent = ino_count(in->parent);
        l->btime = in->btime;
        l->linked = inode_is(in, STANDING_LINKED) && has_entry(f, s, in, &l->until);
    }
    if (f->io_error)
        l->until = 0;
}

/*
 * The result is valid until the next call, and NULL for a pause. Paused walks only ever add to the cache, and none pauses when that is
 * nearly full, so they cannot keep evicting each other's progress.
 */
static const struct location *location_in(struct visible *v, const struct snapshot *s, uint64_t dir)
{
    struct fsm *f = v->f;
    uint64_t ino = view_true_ino(f, view_ino(s->slot, dir));
    struct past *p = f->past;
    struct location *l;

    work_count(WORK_ITEMS, 1);
    HASH_FIND(hh, p->locations, &ino, sizeof(ino), l);
    if (!l) {
        if (HASH_COUNT(p->locations) == LOCATIONS_MAX)
            locations_forget(p);
        l = tc_calloc(1, sizeof(*l));
        l->ino = ino;
        HASH_ADD(hh, p->locations, ino, sizeof(l->ino), l);
        v->paused = v->budget && !work_left(v->budget) && HASH_COUNT(p->locations) < LOCATIONS_MAX / 8 * 7;
    }
    if (s->k < l->from || s->k > l->until)
        location_read(f, s, l);
    return v->paused ? NULL : l;
}

/*
 * Returns whether @s contains @dir, which may have been elsewhere at the time, or may not have existed. The answer also holds for the newer
 * snapshots of the same directory up to *@out_until. Outside the snapshot, rows of different ages could form a cycle, which Brent's
 * algorithm detects.
 */
static bool leads_to_root(struct visible *v, const struct snapshot *s, uint32_t *out_until)
{
    uint64_t at = ino_count(v->dir), mark = 0;

    *out_until = KEPT_END;
    for (uint64_t steps = 1; at != s->dir; steps++) {
        const struct location *l = location_in(v, s, at);

        if (!l)
            return false;
        *out_until = MIN(*out_until, l->until);
        if (!l->linked || at == INO_ROOT || at == mark)
            return false;
        if (!snapshot_follows_birth(v->f->past, s, at, l->btime)) {
            *out_until = s->k;
            return false;
        }
        if ((steps & (steps - 1)) == 0)
            mark = at;
        at = l->parent;
    }
    return true;
}

static bool has_dir(struct visible *v, const struct candidate *c)
{
    const struct snapshot *s = c->snapshot;
    bool shows_shares = snapshot_shows_shares(v->f, s);
    struct source *source = c->source;

    work_count(WORK_ITEMS, 1);
    if (s->k < source->last.from || s->k > source->last.until || shows_shares != source->last.shows_shares) {
        source->last.from = s->k;
        source->last.shows_shares = shows_shares;
        source->last.contains = leads_to_root(v, s, &source->last.until);
    }
    return source->last.contains;
}

/* ---- which snapshots a directory shows ---- */

static void sources_find(struct visible *v)
{
    struct fsm *f = v->f;
    const struct inode *in = f->snapshots ? fsm_inode_get(f, v->dir) : NULL;

    v->sources = tc_calloc(f->snapshots ? HASH_COUNT(f->past->dirs) + 1 : 1, sizeof(*v->sources));
    for (uint32_t distance = 0; in; in = ancestor_next(f, in, ANCESTRY_FORMER, 0), distance++) {
        const struct snap_dir *d = snapshots_of_dir(f->past, in->ino);

        work_count(WORK_ITEMS, 1);
        if (!d)
            continue;
        v->sources[v->n_sources++] = (struct source){.dir = d, .distance = distance};
        v->n += d->n;
    }
}

static int name_order(const struct candidate *a, const struct candidate *b)
{
    return slice_cmp(slice_of(a->snapshot->name, a->snapshot->name_len), slice_of(b->snapshot->name, b->snapshot->name_len));
}

static int by_name(const void *left, const void *right)
{
    const struct candidate *a = left, *b = right;
    int order = name_order(a, b);

    return order ? order : (a->source->distance > b->source->distance) - (a->source->distance < b->source->distance);
}

static int by_number(const void *left, const void *right)
{
    const struct candidate *a = left, *b = right;

    return (a->snapshot->k > b->snapshot->k) - (a->snapshot->k < b->snapshot->k);
}

struct visible *visible_new(struct fsm *f, uint64_t dir)
{
    struct visible *v = tc_calloc(1, sizeof(*v));
    uint32_t n = 0;

    *v = (struct visible){.f = f, .dir = dir};
    sources_find(v);
    v->by_number = tc_calloc(v->n + 1, sizeof(*v->by_number));
    for (struct source *source = v->sources; source < v->sources + v->n_sources; source++) {
        for (uint32_t i = 0; i < source->dir->n; i++)
            v->by_number[n++] = (struct candidate){source->dir->list[i], source};
    }
    if (v->n_sources > 1) {
        v->by_name = tc_calloc(n + 1, sizeof(*v->by_name));
        memcpy(v->by_name, v->by_number, n * sizeof(*v->by_name));
        qsort(v->by_name, n, sizeof(*v->by_name), by_name);
        qsort(v->by_number, n, sizeof(*v->by_number), by_number);
    }
    return v;
}

void visible_free(struct visible *v)
{
    free(v->sources);
    free(v->by_number);
    free(v->by_name);
    free(v);
}

/* Returns whether a nearer snapshot of the same name contains the directory too. */
static bool is_shadowed(struct visible *v, const struct candidate *c)
{
    if (!v->by_name)
        return false;
    for (uint32_t at = LOWER_BOUND(i, v->n, name_order(&v->by_name[i], c) < 0); v->by_name[at].source != c->source; at++) {
        if (has_dir(v, &v->by_name[at]) || v->paused)
            return true;
    }
    return false;
}

const struct snapshot *visible_next(struct visible *v, const struct work_budget *budget, uint32_t *cursor, bool *out_shadowed)
{
    v->budget = budget;
    for (uint32_t at = LOWER_BOUND(i, v->n, v->by_number[i].snapshot->k <= *cursor); at < v->n && work_left(budget); at++) {
        const struct candidate *c = &v->by_number[at];
        const bool contains = c->snapshot->name_len && has_dir(v, c), shadowed = contains && is_shadowed(v, c);

        if (v->paused)
            break;
        *cursor = c->snapshot->k;
        if (out_shadowed)
            *out_shadowed = shadowed;
        if (contains && (!shadowed || out_shadowed))
            return c->snapshot;
    }
    return NULL;
}

bool visible_ended(const struct visible *v, uint32_t cursor)
{
    return v->n == 0 || cursor >= v->by_number[v->n - 1].snapshot->k;
}

/* Finds the snapshot that @dir shows under @name. Errors: NOENT, and AGAIN if the walk has paused. */
static int list_find(struct fsm *f, uint64_t dir, struct wire_str name, const struct snapshot **ret)
{
    struct work_budget budget;
    struct visible v = {.f = f, .dir = dir, .budget = &budget};
    const struct snapshot *found = NULL;

    sources_find(&v);
    budget = work_budget();
    for (uint32_t i = 0; i < v.n_sources && !found && !v.paused; i++) {
        const struct candidate c = {snapshot_find(f->past, v.sources[i].dir->ino, name), &v.sources[i]};

        found = c.snapshot && has_dir(&v, &c) ? c.snapshot : NULL;
    }
    free(v.sources);
    if (!found)
        return v.paused ? -TC_E_AGAIN : -TC_E_NOENT;
    *ret = found;
    return 0;
}

/* ---- requests ---- */

static const struct inode *list_dir(struct fsm *f, uint64_t ino)
{
    const struct inode *dir = fsm_inode_get(f, ino_count(ino));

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
    const struct snapshot *s = NULL;
    int r;

    if (!dir)
        return -TC_E_STALE;
    if (ret_dir)
        list_attr(f, dir, ret_dir);
    r = list_find(f, dir->ino, name, &s);
    if (r < 0)
        return r;
    in = fsm_inode_get(f, view_ino(s->slot, ino));
    if (!in)
        return -TC_E_NOENT;
    attr_fill(f, session, in, a, ret_attr);
    return 0;
}

static int entry_add(struct fsm *f, const struct listing *l, const struct snapshot *s, struct wire_arena *a, struct readdir_res *res)
{
    struct dirent_item *d = &res->entries.items[res->entries.n];
    char *copy = wire_arena_alloc(a, s->name_len);
    const struct inode *in;
    struct inode room;

    if (!copy)
        return -TC_E_LIMIT;
    memcpy(copy, s->name, s->name_len);
    *d = (struct dirent_item){
        .name = {copy, s->name_len}, .ino = view_ino(s->slot, l->ino), .mode = S_IFDIR, .cookie = FSM_COOKIE_MIN + s->k};
    in = l->plus ? inode_peek(f, d->ino, &room) : NULL;
    d->has_attr = in;
    if (in)
        attr_fill(f, l->session, in, a, &d->attr);
    res->entries.n++;
    return 0;
}

int view_list_readdir(struct fsm *f, struct listing *l, struct wire_arena *a, struct readdir_res *ret)
{
    uint32_t cursor = (uint32_t)MIN(l->cookie - MIN(l->cookie, (uint64_t)FSM_COOKIE_MIN), (uint64_t)KEPT_END);
    const struct inode *dir = list_dir(f, l->ino);
    struct work_budget budget;
    const struct snapshot *s;
    struct visible *v;
    int r = 0;

    if (!dir)
        return -TC_E_STALE;
    *ret = (struct readdir_res){.change = f->change_base + f->applied, .parent = dir->ino, .has_dir = true};
    list_attr(f, dir, &ret->dir);
    ret->entries.items = wire_arena_alloc(a, (l->max + 1) * sizeof(struct dirent_item));
    if (!ret->entries.items)
        return -TC_E_LIMIT;
    v = visible_new(f, dir->ino);
    budget = work_budget();
    while (r == 0 && ret->entries.n < l->max && (s = visible_next(v, &budget, &cursor, NULL)))
        r = entry_add(f, l, s, a, ret);
    ret->eof = visible_ended(v, cursor);
    l->cookie = cursor ? FSM_COOKIE_MIN + cursor : l->cookie;
    visible_free(v);
    return r;
}
