/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What is in the trash (PROTOCOL 14), for those who look, and for the leader that ends it.
 *
 * Names are found by the time when they end, whatever directory they are from. Those of a removed directory are part of that and
 * not shown. A page looks at a bounded number of rows: it may have few names, or none, and not be the last.
 *
 * Nobody is shown a name that he could not have read: every directory from the one asked for down to the name's own is his, or
 * open to everybody.
 */
#include "meta/fsm/fsm_int.h"

#define ROWS_MAX 20000u /* looked at for one page */
#define ITEMS_MAX 1000u
#define PATH_MAX_BYTES 4096u
#define PLACES 16u
#define SUM_MAX 2000u /* names of removed directories that are counted anew for one page */
#define SUM_DEPTH 32u

/* A directory that names were removed from. */
struct place {
    uint64_t dir;
    bool shown;
    struct wire_str path;
};

struct looking {
    struct fsm *f;
    const struct trash_list_req *req;
    struct wire_arena *a;
    struct trash_list_res *res;
    struct place places[PLACES];
    uint32_t n_places, rows, summed;
    struct inode room;
};

/* ---- single questions ---- */

bool fsm_trashed(struct fsm *f, uint64_t ino)
{
    const struct inode *in;

    inode_cache_trim(f);
    in = fsm_inode_get(f, ino);
    f->io_error = 0;
    return in && in->trash.names;
}

uint64_t fsm_trash_ino(struct fsm *f, uint64_t dir, uint64_t id)
{
    struct kv_value row = {0};
    struct fsm_trash t;
    int r = trash_get(f, dir, id, &row, &t);

    kv_value_free(&row);
    f->io_error = 0;
    return r == 0 ? t.ino : 0;
}

bool fsm_trash_on(const struct fsm *f)
{
    return fsm_level(f) >= LEVEL_TRASH && (f->genesis.trash || f->n_keeps || f->trash_names);
}

void fsm_trash_room(const struct fsm *f, uint64_t *ret_names, uint64_t *ret_blocks)
{
    *ret_names = f->trash_names;
    *ret_blocks = f->trash_blocks;
}

/* ---- who may see what ---- */

/* Its names may be read by @uid, whatever groups he is in. */
static bool may_read(const struct inode *dir, uint32_t uid)
{
    if (uid == 0)
        return true;
    if (dir->uid == uid)
        return (dir->mode & 0500) == 0500;
    return (dir->mode & 0055) == 0055 && !dir->xattrs; /* an ACL may say otherwise */
}

static bool in_tree(const struct inode *dir)
{
    return dir && S_ISDIR(dir->mode) && dir->nlink && !dir->trash.names;
}

/* The name under which @ino is in @parent goes before the @n bytes of @path, which it ends with. */
static bool path_prepend(struct looking *l, uint64_t parent, uint64_t ino, char *path, uint32_t *n)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(l->f, &bounds, key_u64(TAB_DENTRY, parent), key_u64(TAB_DENTRY, parent + 1));
    bool found = false;

    for (; kv_iter_valid(it) && !found; kv_iter_next(it)) {
        struct wire_str name;
        uint32_t mode;
        uint64_t there;

        l->rows++;
        if (!dslot_decode(kv_iter_value(it), &there, &mode, &name) || there != ino)
            continue;
        if (*n + name.n + 1 > PATH_MAX_BYTES)
            break;
        if (*n)
            path[PATH_MAX_BYTES - ++*n] = '/';
        *n += name.n;
        memcpy(path + PATH_MAX_BYTES - *n, name.p, name.n);
        found = true;
    }
    row_iter_end(l->f, it);
    return found;
}

static bool place_look(struct looking *l, uint64_t ino, struct wire_str *ret_path)
{
    const struct inode *dir = fsm_inode_get(l->f, ino);
    char path[PATH_MAX_BYTES], *copy;
    uint32_t n = 0;

    while (dir && dir->ino != l->req->dir) {
        if (!in_tree(dir) || dir->ino == INO_ROOT || !may_read(dir, l->req->uid) || !path_prepend(l, dir->parent, dir->ino, path, &n))
            return false;
        dir = fsm_inode_get(l->f, dir->parent);
    }
    copy = dir ? wire_arena_alloc(l->a, n + 1) : NULL;
    if (!copy)
        return false;
    memcpy(copy, path + PATH_MAX_BYTES - n, n);
    *ret_path = (struct wire_str){copy, n};
    return true;
}

static const struct place *place_of(struct looking *l, uint64_t dir)
{
    struct place *p;

    for (uint32_t i = 0; i < MIN(l->n_places, PLACES); i++) {
        if (l->places[i].dir == dir)
            return &l->places[i];
    }
    p = &l->places[l->n_places++ % PLACES];
    *p = (struct place){.dir = dir};
    p->shown = place_look(l, dir, &p->path);
    return p;
}

/* ---- a page ---- */

static struct wire_str copy_str(struct wire_arena *a, struct wire_str s)
{
    char *to = wire_arena_alloc(a, s.n + 1);

    if (!to)
        return (struct wire_str){0};
    if (s.n)
        memcpy(to, s.p, s.n);
    return (struct wire_str){to, s.n};
}

/*
 * Files in the removed directory @dir, from id @first on. What was counted when they went lacks what their writers had not said by
 * then. False: too many for one page.
 */
static bool sum_up(struct looking *l, uint64_t dir, uint64_t first, unsigned depth, uint64_t *files, uint64_t *bytes)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(l->f, &bounds, key_trash(TRASH_NAMES, dir, first), key_trash(TRASH_NAMES, dir + 1, 0));
    bool whole = depth < SUM_DEPTH;

    for (; whole && first && kv_iter_valid(it); kv_iter_next(it)) {
        struct fsm_trash t;
        const struct inode *in = trash_decode(kv_iter_value(it), &t) ? inode_peek(l->f, t.ino, &l->room) : NULL;

        if (!in || ++l->summed > SUM_MAX || (S_ISDIR(in->mode) && in->nlink))
            whole = false;
        else if (S_ISDIR(in->mode))
            whole = sum_up(l, t.ino, in->trash.first, depth + 1, files, bytes);
        else {
            *files += 1;
            *bytes += S_ISREG(in->mode) ? in->size : 0;
        }
    }
    row_iter_end(l->f, it);
    return whole;
}

static void add(struct looking *l, const struct fsm_trash *t, struct wire_str path)
{
    const struct trash_list_req *req = l->req;
    uint64_t files = 0, bytes = 0;
    const struct inode *in;
    const struct session *s;
    struct trash_item *it;

    if (t->removed < req->since || (req->name.n && (req->name.n != t->name.n || memcmp(req->name.p, t->name.p, t->name.n) != 0)))
        return;
    in = inode_peek(l->f, t->ino, &l->room);
    if (!in || (in->nlink && clone_tree_begun(l->f, in)))
        return;
    s = session_find(l->f, t->session);
    it = &l->res->items.items[l->res->items.n++];
    *it = (struct trash_item){.dir = t->dir, .id = t->id, .ino = t->ino, .mode = in->mode, .name = copy_str(l->a, t->name), .path = path,
                              .removed = t->removed, .until = t->until, .files = S_ISDIR(in->mode) ? t->files : 0, .bytes = t->bytes,
                              .by = s ? copy_str(l->a, wire_str_of(s->shown)) : (struct wire_str){0}, .uid = in->uid, .mtime = in->mtime,
                              .btime = in->btime};
    if (S_ISREG(in->mode)) {
        it->bytes = in->size;
    } else if (S_ISDIR(in->mode) && in->nlink == 0 && sum_up(l, t->ino, in->trash.first, 0, &files, &bytes)) {
        it->files = files;
        it->bytes = bytes;
    }
}

/* Names of one directory, by id. */
static void list_here(struct looking *l, uint32_t max)
{
    const struct trash_list_req *req = l->req;
    struct row_bounds bounds;
    struct key from = key_trash(TRASH_NAMES, req->dir, req->after_id + 1);
    struct kv_iter *it = row_iter(l->f, &bounds, from, key_trash(TRASH_NAMES, req->dir + 1, 0));

    for (; kv_iter_valid(it) && l->rows < ROWS_MAX && l->res->items.n < max; kv_iter_next(it)) {
        struct fsm_trash t = {.dir = req->dir, .id = key_get_u64(kv_iter_key(it), 10)};

        l->rows++;
        l->res->after_id = t.id;
        if (trash_decode(kv_iter_value(it), &t))
            add(l, &t, (struct wire_str){0});
    }
    l->res->eof = !kv_iter_valid(it);
    row_iter_end(l->f, it);
}

/* Names from everywhere below a directory, by the time when they end. */
static void list_below(struct looking *l, uint32_t max)
{
    const struct trash_list_req *req = l->req;
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(l->f, &bounds, key_trash(TRASH_TIMES, req->after, req->after_id + 1),
                                  key_trash(TRASH_TIMES, UINT64_MAX, UINT64_MAX));

    for (; kv_iter_valid(it) && l->rows < ROWS_MAX && l->res->items.n < max; kv_iter_next(it)) {
        uint64_t dir = key_get_u64(kv_iter_value(it), 0), id = key_get_u64(kv_iter_key(it), 10);
        const struct place *p = place_of(l, dir);
        struct kv_value row = {0};
        struct fsm_trash t;

        l->rows++;
        l->res->after = key_get_u64(kv_iter_key(it), 2);
        l->res->after_id = id;
        if (!p->shown || trash_get(l->f, dir, id, &row, &t) < 0)
            continue;
        add(l, &t, p->path);
        kv_value_free(&row);
    }
    l->res->eof = !kv_iter_valid(it);
    row_iter_end(l->f, it);
}

int fsm_trash_list(struct fsm *f, const struct trash_list_req *req, struct wire_arena *a, struct trash_list_res *ret)
{
    uint32_t max = MIN(req->max ? req->max : ITEMS_MAX, ITEMS_MAX);
    const struct inode *dir;
    struct looking *l;
    int r;

    inode_cache_trim(f);
    dir = fsm_inode_get(f, req->dir);
    if (!dir)
        return -TC_E_NOENT;
    if (!S_ISDIR(dir->mode))
        return -TC_E_NOTDIR;
    if (req->uid && dir->uid != req->uid)
        return -TC_E_PERM;
    *ret = (struct trash_list_res){0};
    ret->items.items = wire_arena_alloc(a, max * sizeof(struct trash_item));
    if (!ret->items.items)
        return -TC_E_LIMIT;
    ret->keep = trash_keep_of(f, dir, &ret->from);
    l = tc_calloc(1, sizeof(*l));
    *l = (struct looking){.f = f, .req = req, .a = a, .res = ret};
    if (req->here)
        list_here(l, max);
    else
        list_below(l, max);
    free(l);
    r = f->io_error;
    f->io_error = 0;
    return r;
}

/* ---- what ends ---- */

/* Room that comes back when @t ends; @unknown: of a directory that went whole. */
static uint64_t room_of(struct fsm *f, const struct fsm_trash *t, uint64_t unknown)
{
    const struct inode *dir = fsm_inode_get(f, t->dir), *in = fsm_inode_get(f, t->ino);

    if (!dir || !in || dir->nlink == 0)
        return 0; /* what is part of a removed directory goes with that */
    if (!S_ISDIR(in->mode)) /* a clone may be the last to hold its base; if not, the stores ask again */
        return (in->blocks + in->base.blocks) * BLOCK_SIZE + 1;
    return (in->nlink ? unknown : t->bytes) + 1;
}

uint32_t fsm_trash_due(struct fsm *f, uint64_t *until, uint64_t *id, uint64_t now, uint64_t bytes, uint64_t *ret_pairs, uint32_t max)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, key_trash(TRASH_TIMES, *until, *id + 1), key_trash(TRASH_TIMES, UINT64_MAX, UINT64_MAX));
    uint64_t early = 0;
    uint32_t n = 0;

    for (; n < max && kv_iter_valid(it); kv_iter_next(it)) {
        uint64_t at = key_get_u64(kv_iter_key(it), 2), which = key_get_u64(kv_iter_key(it), 10);
        struct kv_value row = {0};
        struct fsm_trash t;

        if (at > now && early >= bytes)
            break;
        if (at > now && trash_get(f, key_get_u64(kv_iter_value(it), 0), which, &row, &t) == 0) {
            early += room_of(f, &t, bytes);
            kv_value_free(&row);
        }
        *until = at;
        *id = which;
        ret_pairs[2 * (size_t)n] = at;
        ret_pairs[2 * (size_t)n + 1] = which;
        n++;
    }
    row_iter_end(f, it);
    f->io_error = 0;
    return n;
}
