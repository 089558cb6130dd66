/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Read-only queries of the trash (PROTOCOL 14): the paged listings for users, and the expired entries that the leader has to drop.
 *
 * A recursive listing scans the entries of all directories in the order of their expiry. The contents of a deleted directory count as part
 * of it, and are not listed separately. Each page examines a bounded number of rows, so it may have few items or none without being the
 * last.
 *
 * Users see no name that they could not have listed. In a directory that they do not own, they see only their own files, unless they own
 * the directory that was asked for and everything on the way down is readable by everybody.
 *
 * A listing can also show the trash of a single directory, or the inside of a tree that was deleted whole. Smaller queries tell the leader
 * whether the trash is in use, how large it is, and which inodes it holds.
 */
#include "meta/trash/trash_int.h"
#include "namespace/trash_rule.h"

#define ROWS_MAX 20000u /* rows that are examined for one page */
#define ITEMS_MAX 1000u
#define PATH_MAX_BYTES 4096u
#define PLACES 16u
#define SUM_MAX 2000u /* entries of deleted directories that are recounted for one page */
#define SUM_DEPTH 32u

/* A directory that has trash entries, with its path and the user's access to it. */
struct place {
    uint64_t dir;
    enum trash_access access;
    struct wire_str path;
};

struct looking {
    struct fsm *f;
    const struct trash_list_req *req;
    struct wire_arena *a;
    struct trash_list_res *res;
    struct trash_user user;
    enum trash_access access; /* to the directory that was asked for */
    struct place places[PLACES];
    uint32_t n_places, rows, summed;
    struct inode room;
};

/* ---- simple queries ---- */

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
    return fsm_level(f) >= LEVEL_TRASH && (f->genesis.trash || f->trash->n_keeps || f->trash_names);
}

void fsm_trash_usage(const struct fsm *f, uint64_t *ret_names, uint64_t *ret_blocks)
{
    *ret_names = f->trash_names;
    *ret_blocks = f->trash_blocks;
}

/* ---- permissions ---- */

/* Returns whether @uid may list @dir regardless of group membership. */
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

/* Prepends the name of @ino in @parent to the path, which occupies the last *@n bytes of @path. */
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

static enum trash_access place_look(struct looking *l, uint64_t ino, struct wire_str *ret_path)
{
    const struct inode *dir = fsm_inode_get(l->f, ino);
    bool owned = dir && trash_is_owner(dir, l->user.uid), open = l->access == ACCESS_ALL;
    char path[PATH_MAX_BYTES], *copy;
    uint32_t n = 0;

    while (dir && dir->ino != l->req->dir) {
        bool readable = may_read(dir, l->user.uid);

        if (!in_tree(dir) || dir->ino == INO_ROOT || !(readable || trash_permits(l->f, dir, &l->user, MAY_READ | MAY_SEARCH)) ||
            !path_prepend(l, dir->parent, dir->ino, path, &n))
            return ACCESS_NONE;
        open = open && readable;
        dir = fsm_inode_get(l->f, dir->parent);
    }
    copy = dir ? wire_arena_alloc(l->a, n + 1) : NULL;
    if (!copy)
        return ACCESS_NONE;
    memcpy(copy, path + PATH_MAX_BYTES - n, n);
    *ret_path = (struct wire_str){copy, n};
    return owned || open ? ACCESS_ALL : ACCESS_OWN;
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
    p->access = place_look(l, dir, &p->path);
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

/* While a client holds the write lease, the size that it gave with the deletion may be newer than the committed one. */
static uint64_t size_of(const struct fsm_trash *t, const struct inode *in)
{
    return !S_ISREG(in->mode) ? 0 : in->has_lease ? MAX(in->size, t->bytes) : in->size;
}

struct seen_name {
    UT_hash_handle hh;
    char name[];
};

/* Adds @name to the set, in the memory of the answer. False: it was there already. */
static bool first_of_name(struct looking *l, struct seen_name **seen, struct wire_str name)
{
    struct seen_name *s;

    HASH_FIND(hh, *seen, name.p, name.n, s);
    if (s)
        return false;
    s = wire_arena_alloc(l->a, sizeof(*s) + name.n);
    if (s) {
        memcpy(s->name, name.p, name.n);
        HASH_ADD_KEYPTR(hh, *seen, s->name, name.n, s);
    }
    return true;
}

static bool is_spent_journal(struct seen_name *seen, const struct fsm_trash *t)
{
    const struct journal_name journal = journal_name_parse(t->name, t->mode);
    struct seen_name *s = NULL;

    if (journal.kind == JOURNAL_ROLLBACK) /* The totals include a write-ahead log, although it may stay in the trash. */
        HASH_FIND(hh, seen, journal.database.p, journal.database.n, s);
    return s != NULL;
}

/*
 * Adds up the files that a restore of the deleted directory @dir brings back. The totals in its entry include previous versions, and may
 * lack sizes that were uncommitted at the time. False: there are too many for one page.
 */
static bool sum_up(struct looking *l, uint64_t dir, unsigned depth, uint64_t *files, uint64_t *bytes)
{
    struct row_bounds bounds;
    struct kv_iter *it = trash_newest(l->f, &bounds, dir);
    struct seen_name *seen = NULL;
    bool whole = depth < SUM_DEPTH;

    for (; whole && kv_iter_valid(it); kv_iter_prev(it)) {
        struct fsm_trash t;
        const struct inode *in = trash_decode(kv_iter_value(it), &t) ? inode_peek(l->f, t.ino, &l->room) : NULL;

        whole = in && ++l->summed <= SUM_MAX;
        if (!whole || is_spent_journal(seen, &t) || !first_of_name(l, &seen, t.name))
            continue;
        if (S_ISDIR(in->mode) && in->nlink == 0) {
            whole = sum_up(l, t.ino, depth + 1, files, bytes);
        } else {
            *files += t.files;
            *bytes += S_ISDIR(in->mode) ? t.bytes : size_of(&t, in);
        }
    }
    HASH_CLEAR(hh, seen);
    row_iter_end(l->f, it);
    return whole;
}

/* Did the file that has the entry's name now exist already when the entry was made? Then the name was never missing. */
static bool is_replaced(struct looking *l, const struct fsm_trash *t)
{
    const struct inode *now;
    struct dslot slot;

    if (!t->id || dslot_find(l->f, t->dir, t->name, &slot) < 0 || !slot.found)
        return false;
    now = inode_peek(l->f, slot.ino, &l->room);
    return now && now->btime <= t->removed;
}

static void add(struct looking *l, const struct fsm_trash *t, struct wire_str path, enum trash_access access)
{
    const struct trash_list_req *req = l->req;
    uint64_t files = 0, bytes = 0;
    const struct inode *in;
    const struct session *s;
    struct trash_item *it;

    if (t->removed < req->since || (req->name.n && (req->name.n != t->name.n || memcmp(req->name.p, t->name.p, t->name.n) != 0)))
        return;
    in = inode_peek(l->f, t->ino, &l->room);
    if (!in || t->until == t->removed || (in->nlink && clone_tree_begun(l->f, in))) /* without retention it only awaits the reaper */
        return;
    if (access != ACCESS_ALL && in->uid != l->user.uid) {
        l->res->withheld += req->here;
        return;
    }
    s = session_find(l->f, t->session);
    it = &l->res->items.items[l->res->items.n++];
    *it = (struct trash_item){.dir = t->dir, .id = t->id, .ino = t->ino, .mode = in->mode, .name = copy_str(l->a, t->name), .path = path,
                              .removed = t->removed, .until = t->until, .files = S_ISDIR(in->mode) ? t->files : 0, .bytes = t->bytes,
                              .by = s ? copy_str(l->a, wire_str_of(s->shown)) : (struct wire_str){0}, .uid = in->uid, .mtime = in->mtime,
                              .btime = in->btime, .has_deleter = t->has_deleter, .deleter.uid = t->deleter.uid};
    if (t->deleter.user.n)
        it->deleter.user = copy_str(l->a, t->deleter.user);
    if (S_ISREG(in->mode)) {
        it->bytes = size_of(t, in);
    } else if (S_ISDIR(in->mode) && in->nlink == 0) {
        bool counted = sum_up(l, t->ino, 0, &files, &bytes);

        it->files = counted ? files : it->files;
        it->bytes = counted ? bytes : it->bytes;
    } else if (S_ISDIR(in->mode) && in->nlink && !tree_being_built(l->f, in)) {
        struct fsm_below below = usage_below(l->f, t->ino);

        it->whole = true;
        it->files = below.files;
        it->bytes = below.bytes;
    }
    it->replaced = req->here && !S_ISDIR(it->mode) && is_replaced(l, t);
}

/* Lists the trash of one directory, by ID. */
static void list_here(struct looking *l, uint32_t max)
{
    const struct trash_list_req *req = l->req;
    struct row_bounds bounds;
    struct kv_iter *it = trash_oldest(l->f, &bounds, req->dir, req->after_id + 1);

    for (; kv_iter_valid(it) && l->rows < ROWS_MAX && l->res->items.n < max; kv_iter_next(it)) {
        struct fsm_trash t = {.dir = req->dir, .id = key_get_u64(kv_iter_key(it), 10)};

        l->rows++;
        l->res->after_id = t.id;
        if (trash_decode(kv_iter_value(it), &t))
            add(l, &t, (struct wire_str){0}, l->access);
    }
    l->res->eof = !kv_iter_valid(it);
    row_iter_end(l->f, it);
}

/* The entries that @dir still has, if it is part of a tree that was deleted whole. */
static void list_inside(struct looking *l, const struct inode *dir, uint32_t max)
{
    const struct trash_list_req *req = l->req;
    const struct inode *top = dir;
    struct row_bounds bounds;
    struct kv_iter *it;

    l->res->eof = true;
    if (!dir->nlink || ino_is_view(dir->ino) || tree_being_built(l->f, dir))
        return;
    while (top && !top->trash.names) /* an ancestor without links is of a tree that has expired */
        top = top->nlink && top->ino != INO_ROOT ? fsm_inode_get(l->f, top->parent) : NULL;
    if (!top)
        return;
    it = row_iter(l->f, &bounds, key_u64x2(TAB_DENTRY, dir->ino, req->after_id + 1), key_u64(TAB_DENTRY, dir->ino + 1));
    for (; kv_iter_valid(it) && l->rows < ROWS_MAX && l->res->items.n < max; kv_iter_next(it)) {
        struct fsm_trash t = {.dir = dir->ino, .removed = top->ctime}; /* the deletion set that time */

        l->rows++;
        l->res->after_id = key_get_u64(kv_iter_key(it), 9);
        if (dslot_decode(kv_iter_value(it), &t.ino, &t.mode, &t.name))
            add(l, &t, (struct wire_str){0}, l->access);
    }
    l->res->eof = !kv_iter_valid(it);
    row_iter_end(l->f, it);
}

/* Lists the entries from everywhere below a directory, by their expiry time. */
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
        if (p->access == ACCESS_NONE || trash_get(l->f, dir, id, &row, &t) < 0)
            continue;
        add(l, &t, p->path, p->access);
        kv_value_free(&row);
    }
    l->res->eof = !kv_iter_valid(it);
    row_iter_end(l->f, it);
}

int fsm_trash_list(struct fsm *f, const struct trash_list_req *req, struct wire_arena *a, struct trash_list_res *ret)
{
    uint32_t max = MIN(req->max ? req->max : ITEMS_MAX, ITEMS_MAX);
    const struct trash_user user = {.uid = req->uid, .groups = req->groups, .session = req->ctx.session};
    enum trash_access access;
    const struct inode *dir, *top;
    struct looking *l;

    inode_cache_trim(f);
    dir = fsm_inode_get(f, req->dir);
    if (!dir)
        return -TC_E_NOENT;
    if (!S_ISDIR(dir->mode))
        return -TC_E_NOTDIR;
    access = trash_access(f, dir, &user);
    if (access == ACCESS_NONE)
        return -TC_E_PERM;
    top = req->here ? trash_top_of(f, dir->ino) : NULL;
    if (req->here && dir->nlink && (tree_being_built(f, dir) || (top && trash_state_of(f, top->ino) == TREE_DISMANTLING)))
        return -TC_E_BUSY; /* a restore has begun, so its entries are in two places */
    if (req->inside && !dir->nlink && dir->trash.held && fsm_level(f) >= LEVEL_SAFEGUARDS)
        return -TC_E_CHANGED; /* The tree was dismantled after the caller had listed it. */
    *ret = (struct trash_list_res){0};
    ret->items.items = wire_arena_alloc(a, max * sizeof(struct trash_item));
    if (!ret->items.items)
        return -TC_E_LIMIT;
    ret->keep = trash_retention(f, dir, &ret->from);
    l = tc_calloc(1, sizeof(*l));
    *l = (struct looking){.f = f, .req = req, .a = a, .res = ret, .user = user, .access = access};
    if (req->inside)
        list_inside(l, dir, max);
    else if (req->here)
        list_here(l, max);
    else
        list_below(l, max);
    free(l);
    return io_error_take(f, 0);
}

/* ---- expiry ---- */

uint32_t fsm_trash_due(struct fsm *f, uint64_t *until, uint64_t *id, uint64_t now, uint64_t *ret_pairs, uint32_t max)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, key_trash(TRASH_TIMES, *until, *id + 1), key_trash(TRASH_TIMES, UINT64_MAX, UINT64_MAX));
    uint32_t n = 0;

    for (; n < max && kv_iter_valid(it) && key_get_u64(kv_iter_key(it), 2) <= now; kv_iter_next(it), n++) {
        *until = ret_pairs[2 * (size_t)n] = key_get_u64(kv_iter_key(it), 2);
        *id = ret_pairs[2 * (size_t)n + 1] = key_get_u64(kv_iter_key(it), 10);
    }
    row_iter_end(f, it);
    f->io_error = 0;
    return n;
}
