/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Read-only queries of the trash (PROTOCOL 14): the paged listings for users, and the expired entries that the leader has to drop.
 *
 * A recursive listing goes through the directories that have trash entries (fsm_trash_holders.c) in the order of their numbers. The
 * contents of a deleted directory count as part of it, and are not listed separately. A page ends when the work budget is used up, so it
 * may have few items or none without being the last.
 *
 * Users see no name that they could not have listed. In a directory that they do not own, they see only their own files, unless they own
 * the directory that was asked for and everything on the way down is readable by everybody.
 *
 * A listing can also show the trash of a single directory, or the inside of a tree that was deleted whole. Smaller queries tell the leader
 * whether the trash is in use, how large it is, and which inodes it holds.
 */
#include "meta/trash/trash_int.h"
#include "meta/versions/protected_tree.h"
#include "namespace/trash_rule.h"

#define ITEMS_MAX 1000u
#define PATH_MAX_BYTES 4096u
#define ELLIPSIS "..."
#define PLACES 16u
#define SUM_DEPTH 32u
#define PATH_BYTES_PER_ITEM 32U       /* A path is copied and sent, so a long one counts as work. */
#define OLD_CURSOR (UINT64_C(1) << 60) /* Leaders of earlier releases put a time into `after`, which is far above any ID. */

/* A directory at or below the one that was asked for. */
struct place {
    uint64_t dir;
    bool shown; /* The user could list every directory on the way down ... */
    bool open;  /* ... and owns the topmost, while the others are readable regardless of groups. */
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
    uint32_t n_places;
    uint32_t max; /* items */
    struct work_budget budget;
    struct barrier_cache barriers;
    struct inode room;
};

/* ---- simple queries ---- */

bool fsm_trashed(struct fsm *f, uint64_t ino)
{
    const struct inode *in;

    inode_cache_trim(f);
    in = fsm_inode_get(f, ino);
    f->io_error = 0;
    return in && (in->trash.names || in->version);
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
    return dir && S_ISDIR(dir->mode) && inode_is(dir, STANDING_LINKED);
}

/* ---- paths ---- */

/* A path that is built from its end. If it becomes too long, ELLIPSIS replaces its first directories. */
struct path_tail {
    char bytes[PATH_MAX_BYTES + sizeof(ELLIPSIS)];
    uint32_t n;
    bool shortened;
};

static char *tail_start(struct path_tail *t)
{
    return t->bytes + sizeof(t->bytes) - t->n;
}

static void tail_prepend(struct path_tail *t, struct wire_str path)
{
    while (path.n && !t->shortened) {
        const char *slash = memrchr(path.p, '/', path.n), *start = slash ? slash + 1 : path.p;
        struct wire_str name = {start, (uint32_t)(path.p + path.n - start)};

        path.n -= name.n + (slash != NULL);
        t->shortened = t->n + name.n + 1 > PATH_MAX_BYTES;
        if (t->shortened)
            name = wire_str_of(ELLIPSIS);
        if (t->n) {
            t->n++;
            *tail_start(t) = '/';
        }
        t->n += name.n;
        memcpy(tail_start(t), name.p, name.n);
    }
}

/* Returns whether the directory entry @row leads to @dir, and then its name. */
static bool leads_to(struct slice row, const struct inode *dir, struct wire_str *ret_name)
{
    uint32_t mode;
    uint64_t ino;

    return dslot_decode(row, &ino, &mode, ret_name) && ino == dir->ino;
}

/* A directory knows where its name is once the usage scan has reached it (PROTOCOL 15.1). Until then its parent has to be searched. */
static bool name_prepend(struct fsm *f, const struct inode *dir, struct path_tail *t)
{
    struct kv_value row = {0};
    struct row_bounds bounds;
    struct wire_str name = {0};
    struct kv_iter *it;
    bool done;

    if (dir->home) {
        done = row_get(f, key_u64x2(TAB_DENTRY, dir->parent, dir->cookie), &row) == 0 && leads_to(value_slice(&row), dir, &name);
        if (done)
            tail_prepend(t, name);
        kv_value_free(&row);
        return done;
    }
    it = range_from(f, &bounds, key_u64x2(TAB_DENTRY, dir->parent, 0));
    while (kv_iter_valid(it) && !leads_to(kv_iter_value(it), dir, &name))
        kv_iter_next(it);
    done = kv_iter_valid(it);
    if (done)
        tail_prepend(t, name);
    row_iter_end(f, it);
    return done;
}

static bool place_known(const struct looking *l, uint64_t dir, struct place *ret)
{
    if (dir == l->req->dir) {
        *ret = (struct place){.dir = dir, .shown = true, .open = l->access == ACCESS_ALL};
        return true;
    }
    for (uint32_t i = 0; i < MIN(l->n_places, PLACES); i++) {
        if (l->places[i].dir == dir) {
            *ret = l->places[i];
            return true;
        }
    }
    return false;
}

/* Walks up from @ino to a place that is known, and remembers the result. */
static struct place place_look(struct looking *l, uint64_t ino)
{
    struct place p = {.dir = ino, .shown = true, .open = true}, above = {0};
    struct path_tail tail = {0};
    char *copy;

    if (place_known(l, ino, &above))
        return above;
    for (uint64_t at = ino; p.shown && !place_known(l, at, &above);) {
        const struct inode *dir = fsm_inode_get(l->f, at);
        bool readable = dir && may_read(dir, l->user.uid);

        p.shown = in_tree(dir) && at != INO_ROOT && (readable || trash_permits(l->f, dir, &l->user, MAY_READ | MAY_SEARCH)) &&
                  (tail.shortened || name_prepend(l->f, dir, &tail));
        p.open = p.open && readable;
        at = p.shown ? dir->parent : 0;
    }
    tail_prepend(&tail, above.path);
    work_count(WORK_ITEMS, tail.n / PATH_BYTES_PER_ITEM);
    copy = p.shown && above.shown ? wire_arena_alloc(l->a, tail.n + 1) : NULL;
    p.shown = copy != NULL;
    p.open = p.open && above.open;
    if (copy)
        p.path = (struct wire_str){memcpy(copy, tail_start(&tail), tail.n), tail.n};
    l->places[l->n_places++ % PLACES] = p;
    return p;
}

/* Returns the user's access to the trash of @ino, which is none outside the directory that was asked for. */
static enum trash_access place_access(struct looking *l, uint64_t ino, struct wire_str *ret_path)
{
    const struct inode *dir = inode_peek(l->f, ino, &l->room), *top = fsm_inode_get(l->f, l->req->dir);
    bool owned = dir && trash_is_owner(dir, l->user.uid);
    struct place p;

    if (!dir || !top || !dir->trash.held)
        return ACCESS_NONE;
    if (ino != top->ino) {
        if (!in_tree(dir) || !dir_is_within(l->f, dir->parent, top))
            return ACCESS_NONE;
        (void)place_look(l, dir->parent); /* Its siblings are likely to follow. */
    }
    p = place_look(l, ino);
    *ret_path = p.path;
    return !p.shown ? ACCESS_NONE : owned || p.open ? ACCESS_ALL : ACCESS_OWN;
}

/* ---- a page ---- */

static bool page_has_room(const struct looking *l)
{
    return l->res->items.n < l->max && work_left(&l->budget);
}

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
    uint64_t mtime, btime; /* of the newest file of that name */
    char name[];
};

/* Adds @name to the set, in the memory of the answer. False: it was there already. */
static bool first_of_name(struct looking *l, struct seen_name **seen, struct wire_str name, const struct inode *in)
{
    struct seen_name *s;

    HASH_FIND(hh, *seen, name.p, name.n, s);
    if (s)
        return false;
    s = wire_arena_alloc(l->a, sizeof(*s) + name.n);
    if (s) {
        s->mtime = in->mtime;
        s->btime = in->btime;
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
    return s && !trash_journal_belongs(journal.kind, t->hot_journal, t->removed, s->mtime, s->btime);
}

/*
 * Adds up the files that a restore of the deleted directory @dir brings back. The totals in its entry include previous versions, and may
 * lack sizes that were uncommitted at the time. False: there are too many for @budget, which is exact so that the result
 * does not vary.
 */
static bool sum_up(struct looking *l, struct work_budget *budget, uint64_t dir, unsigned depth, uint64_t *files, uint64_t *bytes)
{
    struct row_bounds bounds;
    struct kv_iter *it = trash_newest(l->f, &bounds, dir);
    struct seen_name *seen = NULL;
    bool whole = depth < SUM_DEPTH;

    for (; whole && kv_iter_valid(it); kv_iter_prev(it)) {
        struct fsm_trash t;
        const struct inode *in = trash_decode(kv_iter_value(it), &t) ? inode_peek(l->f, t.ino, &l->room) : NULL;

        whole = in && work_left(budget);
        work_spend(budget, WORK_ROWS, 1);
        if (!whole || is_spent_journal(seen, &t) || !first_of_name(l, &seen, t.name, in))
            continue;
        if (S_ISDIR(in->mode) && inode_is(in, STANDING_TRASHED)) {
            whole = !in->trash.held || sum_up(l, budget, t.ino, depth + 1, files, bytes);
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
    work_count(WORK_ITEMS, path.n / PATH_BYTES_PER_ITEM);
    s = session_find(l->f, t->session);
    it = &l->res->items.items[l->res->items.n++];
    *it = (struct trash_item){.dir = t->dir, .id = t->id, .ino = t->ino, .mode = in->mode, .name = copy_str(l->a, t->name), .path = path,
                              .removed = t->removed, .until = t->until, .files = S_ISDIR(in->mode) ? t->files : 0, .bytes = t->bytes,
                              .by = s ? copy_str(l->a, wire_str_of(s->shown)) : (struct wire_str){0}, .uid = in->uid, .mtime = in->mtime,
                              .btime = in->btime, .has_deleter = t->has_deleter, .deleter.uid = t->deleter.uid,
                              .superseded = t->superseded, .version_time = t->version_time, .hot_journal = t->hot_journal,
                              .gid = in->gid, .acl_hash = S_ISDIR(in->mode) ? inode_access(l->f, in).acl_hash : 0,
                              .entered = S_ISDIR(in->mode) ? in->entered : 0, .lost_from = in->lost_from};
    it->was_hidden = barrier_hid_entry(l->f, &l->barriers, fsm_inode_get(l->f, t->dir), t, in, l->user.uid);
    if (!t->superseded && protected_root(l->f, fsm_inode_get(l->f, t->dir))) /* Elsewhere, a later hard link may have set `named`. */
        it->version_time = in->nlink || in->has_lease ? t->removed : in->named; /* It may have changed without a trace. */
    if (t->deleter.user.n)
        it->deleter.user = copy_str(l->a, t->deleter.user);
    if (S_ISREG(in->mode)) {
        it->bytes = size_of(t, in);
    } else if (S_ISDIR(in->mode) && inode_is(in, STANDING_TRASHED)) {
        struct work_budget budget = work_budget_exact();
        bool counted = sum_up(l, &budget, t->ino, 0, &files, &bytes);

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

/* Lists the trash of @dir by ID, and advances *@after. Returns true at its end. It examines at least one entry, so that pages progress. */
static bool list_entries(struct looking *l, uint64_t dir, uint64_t *after, struct wire_str path, enum trash_access access)
{
    struct row_bounds bounds;
    struct kv_iter *it = trash_oldest(l->f, &bounds, dir, *after + 1);
    bool end;

    for (bool room = true; room && kv_iter_valid(it); kv_iter_next(it), room = page_has_room(l)) {
        struct fsm_trash t = {.dir = dir, .id = key_get_u64(kv_iter_key(it), 10)};

        *after = t.id;
        if (trash_decode(kv_iter_value(it), &t))
            add(l, &t, path, access);
    }
    end = !kv_iter_valid(it);
    row_iter_end(l->f, it);
    return end;
}

static void list_here(struct looking *l)
{
    l->res->after_id = l->req->after_id;
    l->res->eof = list_entries(l, l->req->dir, &l->res->after_id, (struct wire_str){0}, l->access);
}

/* The entries that @dir still has, if it is part of a tree that was deleted whole. */
static void list_inside(struct looking *l, const struct inode *dir)
{
    const struct trash_list_req *req = l->req;
    const struct inode *top;
    struct row_bounds bounds;
    struct kv_iter *it;

    l->res->eof = true;
    if (!dir->nlink || ino_is_view(dir->ino) || tree_being_built(l->f, dir))
        return;
    top = dir_top(l->f, dir);
    if (!inode_is(top, STANDING_TRASHED_TREE)) /* @dir is live, or its tree has expired. */
        return;
    it = range_from(l->f, &bounds, key_u64x2(TAB_DENTRY, dir->ino, req->after_id + 1));
    for (bool room = true; room && kv_iter_valid(it); kv_iter_next(it), room = page_has_room(l)) {
        struct fsm_trash t = {.dir = dir->ino, .removed = top->ctime}; /* the deletion set that time */

        l->res->after_id = key_get_u64(kv_iter_key(it), 9);
        if (dslot_decode(kv_iter_value(it), &t.ino, &t.mode, &t.name))
            add(l, &t, (struct wire_str){0}, l->access);
    }
    l->res->eof = !kv_iter_valid(it);
    row_iter_end(l->f, it);
}

/*
 * Lists the entries from everywhere below a directory. The cursor has a directory in `after_id`, and the last ID listed there in `after`.
 * If leaders of different releases follow each other, each takes the other's cursor for the beginning, so nothing is omitted.
 */
static void list_below(struct looking *l)
{
    struct trash_list_res *res = l->res;
    struct holder_walk *walk;

    if (l->req->after < OLD_CURSOR) {
        res->after = l->req->after;
        res->after_id = l->req->after_id;
    }
    walk = holders_begin_page(l->f, l->req->dir, res->after_id == 0);
    for (bool first = true;; first = false) {
        const bool room = first || page_has_room(l);
        const uint64_t before = work_done(), dir = holders_next(l->f, walk, res->after_id);
        struct wire_str path = {0};
        enum trash_access access;

        res->eof = dir == 0;
        if (res->eof || !room)
            break;
        res->after = dir == res->after_id ? res->after : 0;
        res->after_id = dir;
        access = place_access(l, dir, &path);
        if (first) /* The path of a deep directory must not leave every page without room for its entries. */
            l->budget = work_budget();
        if (access == ACCESS_NONE)
            holders_wasted(walk, work_done() - before);
        else if (!list_entries(l, dir, &res->after, path, access))
            break;
        res->after = 0;
        res->after_id = dir + 1;
    }
    if (res->eof || l->f->io_error)
        holders_forget(l->f, l->req->dir);
}

int fsm_trash_list(struct fsm *f, const struct trash_list_req *req, struct wire_arena *a, struct trash_list_res *ret)
{
    uint32_t max = MIN(req->max ? req->max : ITEMS_MAX, ITEMS_MAX);
    const struct trash_user user = {.uid = req->uid, .groups = req->groups, .session = req->ctx.session};
    enum trash_access access;
    const struct inode *dir, *top;
    struct looking *l;

    trash_cache_trim(f);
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
    *l = (struct looking){.f = f, .req = req, .a = a, .res = ret, .user = user, .access = access, .max = max, .budget = work_budget()};
    if (req->inside)
        list_inside(l, dir);
    else if (ino_is_view(dir->ino) || (req->here && !dir->trash.held))
        ret->eof = true;
    else if (req->here)
        list_here(l);
    else
        list_below(l);
    free(l);
    return io_error_take(f, 0);
}

/* ---- expiry ---- */

uint32_t fsm_trash_due(struct fsm *f, uint64_t *until, uint64_t *id, uint64_t now, uint64_t *ret_pairs, uint32_t max)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, key_trash(TRASH_TIMES, *until, *id + 1),
                                  key_trash(TRASH_TIMES, MAX(now, *until), UINT64_MAX));
    uint32_t n = 0;

    for (; n < max && kv_iter_valid(it) && key_get_u64(kv_iter_key(it), 2) <= now; kv_iter_next(it), n++) {
        *until = ret_pairs[2 * (size_t)n] = key_get_u64(kv_iter_key(it), 2);
        *id = ret_pairs[2 * (size_t)n + 1] = key_get_u64(kv_iter_key(it), 10);
    }
    row_iter_end(f, it);
    f->io_error = 0;
    return n;
}
