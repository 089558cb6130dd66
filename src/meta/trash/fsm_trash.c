/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The trash (PROTOCOL 14): names that were removed, or replaced, and are kept for a time.
 *
 * What is kept is the name: with its directory, by number, and the inode that it led to. An inode to which such a name leads is no
 * orphan, and changes in nothing. So a tree that was removed name by name is still a tree: of directories that have no place any
 * more, and of names in the trash.
 *
 *   in the tree ──unlink, rmdir, rename over it──► kept ──its time passes, or room is needed──► orphan ──► reaped
 *        ▲                                           │
 *        └──────────────── restored ─────────────────┘
 *
 * A tree goes back in steps, as it may be large. Its directories get new inodes: kernels take a removed directory for dead for
 * good. They are put together where nobody can see them. The last step gives the topmost its name: the tree is there whole or not
 * at all. Until then it stays in the trash, and can be begun again by anybody.
 *
 * What is removed from a directory one after another belongs together. So a directory comes back with what went with it, and not
 * with what had been removed from it before.
 */
#include "meta/fsm/fsm_int.h"

#define PAUSE_NS (60 * NS_PER_S) /* between two removals that belong together */
#define KEEPS_MAX 1000u          /* directories that say for themselves how long */
#define BEGUN_NS (3600 * NS_PER_S) /* for which a tree that is being restored is kept at least */

/* ---- into it --------------------------------------------------------------------------------- */

/* It has no data that anybody could miss: a lock, or what was never written out. */
static bool is_scratch(const struct fsm *f, const struct inode *in)
{
    if (f->now >= in->btime + TRASH_SCRATCH_NS)
        return false;
    return S_ISDIR(in->mode) || in->nlink > 0 || (in->size == 0 && in->blocks == 0);
}

/* One more name is held by @dir. */
static void hold(struct inode *dir, const struct fsm_trash *t, uint64_t began, uint64_t mtime)
{
    struct inode_trash *h = &dir->trash;

    if (!h->first || began > h->last + PAUSE_NS) {
        h->first = t->id;
        h->began = began;
        h->mtime = mtime;
        h->files = h->bytes = 0;
    }
    h->last = MAX(h->last, t->removed);
    h->until = MAX(h->until, t->until);
    h->files += t->files;
    h->bytes += t->bytes;
    h->held++;
}

void trash_take(struct fsm *f, struct inode *dir, struct wire_str name, struct inode *in)
{
    struct fsm_trash t = {.dir = dir->ino, .ino = in->ino, .mode = in->mode & S_IFMT, .removed = f->now, .name = name, .files = 1,
                          .session = f->res->session};
    uint64_t began = f->now, keep;
    bool holds = in->trash.held > 0;

    if (fsm_level(f) < LEVEL_TRASH)
        return;
    keep = trash_keep_of(f, S_ISDIR(in->mode) ? in : dir, NULL) * NS_PER_S;
    if ((!keep || is_scratch(f, in)) && !holds) {
        f->trash_blocks += trash_blocks(in); /* another name of it may be kept */
        return;
    }
    if (in->trash.first && f->now > in->trash.last + PAUSE_NS)
        in->trash.first = 0; /* what was removed from it long ago is no part of it */
    if (S_ISREG(in->mode)) {
        t.bytes = in->size;
    } else if (S_ISDIR(in->mode)) {
        t.files = in->trash.first ? in->trash.files : 0;
        t.bytes = in->trash.first ? in->trash.bytes : 0;
        began = in->trash.first ? in->trash.began : f->now;
    }
    t.id = ++f->trash_id;
    t.until = MAX(f->now + keep, holds ? in->trash.until : 0); /* not before what is in it */
    trash_put(f, &t);
    hold(dir, &t, began, dir->mtime);
    in->trash.names++;
    f->trash_names++;
    f->trash_blocks += trash_blocks(in);
    inode_dirty(f, dir);
    inode_dirty(f, in);
}

uint64_t trash_tree(struct fsm *f, struct inode *dir, struct wire_str name, struct inode *in, uint64_t until)
{
    struct fsm_trash t = {.dir = dir->ino, .id = ++f->trash_id, .ino = in->ino, .mode = S_IFDIR, .removed = f->now, .until = until,
                          .name = name, .session = f->res->session};

    trash_put(f, &t);
    hold(dir, &t, f->now, dir->mtime);
    in->trash.names = 1;
    in->parent = INO_ROOT;
    f->trash_names++;
    inode_dirty(f, dir);
    return t.id;
}

/* ---- out of it ------------------------------------------------------------------------------- */

/* @dir does not hold it any more; the inode is as it was. */
static void let_go(struct fsm *f, struct inode *dir, const struct fsm_trash *t)
{
    struct inode_trash *h = &dir->trash;

    row_del(f, key_trash(TRASH_NAMES, t->dir, t->id));
    row_del(f, key_trash(TRASH_TIMES, t->until, t->id));
    ASSERT(h->held > 0);
    h->held--;
    if (h->first && t->id >= h->first) {
        h->files -= MIN(h->files, t->files);
        h->bytes -= MIN(h->bytes, t->bytes);
    }
    if (!h->held)
        *h = (struct inode_trash){.names = h->names};
    inode_dirty(f, dir);
}

/* No name in the trash leads to @in by this one any more. */
static void name_ends(struct fsm *f, struct inode *in)
{
    uint64_t blocks = trash_blocks(in);

    ASSERT(in->trash.names > 0 && f->trash_names > 0);
    in->trash.names--;
    f->trash_names--;
    f->trash_blocks -= blocks;
    f->trash_blocks += trash_blocks(in);
    inode_dirty(f, in);
}

/* Gone for good: the inode, if nothing else leads to it. */
static void forget(struct fsm *f, struct inode *dir, const struct fsm_trash *t)
{
    struct inode *in = fsm_inode_get(f, t->ino);

    let_go(f, dir, t);
    if (!in) {
        io_fail(f, -TC_E_DAMAGED);
        return;
    }
    name_ends(f, in);
    if (S_ISDIR(in->mode) && in->nlink) { /* removed as a tree, or put together already, and it never got its name */
        in->nlink = 0;
        quota_lost(f, in);
    }
    if (in->nlink == 0 && !in->trash.names)
        orphan_add(f, in);
}

/* An inode that is in a directory which goes. */
static void lose(struct fsm *f, const struct inode *dir, uint64_t cookie, uint64_t ino)
{
    struct inode *in = fsm_inode_get(f, ino);

    if (!in || in->nlink == 0) {
        io_fail(f, -TC_E_DAMAGED);
        return;
    }
    past_leaves(f, in);
    in->nlink = S_ISDIR(in->mode) ? 0 : in->nlink - 1;
    if (S_ISDIR(in->mode))
        quota_lost(f, in);
    name_moved(f, in, dir, NULL);
    usage_name_gone(f, dir, cookie, in);
    f->trash_blocks += trash_blocks(in);
    inode_touch(f, in);
    if (in->nlink == 0 && !in->trash.names)
        orphan_add(f, in);
}

/* Removed directories whose content is on its way to @root. */
static struct kv_iter *parts_of(struct fsm *f, struct row_bounds *bounds, const struct inode *root)
{
    return row_iter(f, bounds, key_trash(TRASH_PARTS, root->ino, 0), key_trash(TRASH_PARTS, root->ino + 1, 0));
}

static void parts_end(struct fsm *f, const struct inode *root, uint32_t *left)
{
    struct row_bounds bounds;
    struct kv_iter *it = parts_of(f, &bounds, root);

    for (; *left && kv_iter_valid(it); kv_iter_next(it), --*left) {
        struct inode *old = fsm_inode_get(f, key_get_u64(kv_iter_key(it), 10));

        if (old) {
            name_ends(f, old);
            orphan_add(f, old);
        }
        kv_batch_del(f->batch, kv_iter_key(it));
    }
    row_iter_end(f, it);
}

bool trash_emptied(struct fsm *f, struct inode *dir, uint32_t *left)
{
    struct row_bounds bounds;
    struct kv_iter *it;

    if (!S_ISDIR(dir->mode) || fsm_level(f) < LEVEL_TRASH)
        return true;
    parts_end(f, dir, left);
    clone_tree_end(f, dir, left);
    if (dir->trash.held) {
        it = row_iter(f, &bounds, key_trash(TRASH_NAMES, dir->ino, 0), key_trash(TRASH_NAMES, dir->ino + 1, 0));
        for (; *left && kv_iter_valid(it); kv_iter_next(it), --*left) {
            struct fsm_trash t = {.dir = dir->ino, .id = key_get_u64(kv_iter_key(it), 10)};

            if (!trash_decode(kv_iter_value(it), &t)) {
                io_fail(f, -TC_E_DAMAGED);
                break;
            }
            forget(f, dir, &t);
        }
        row_iter_end(f, it);
    }
    if (dir->size) { /* it was put together, and never came back */
        it = row_iter(f, &bounds, key_u64(TAB_DENTRY, dir->ino), key_u64(TAB_DENTRY, dir->ino + 1));
        for (; *left && kv_iter_valid(it); kv_iter_next(it), --*left) {
            struct wire_str name;
            uint32_t mode;
            uint64_t ino;

            row_del(f, key_u64x2(TAB_DENTRY, dir->ino, key_get_u64(kv_iter_key(it), 9)));
            if (!dslot_decode(kv_iter_value(it), &ino, &mode, &name))
                continue;
            lose(f, dir, key_get_u64(kv_iter_key(it), 9), ino);
            dir->size--;
            inode_dirty(f, dir);
        }
        row_iter_end(f, it);
    }
    if (!*left || dir->trash.held || dir->size)
        return false;
    trash_keep_drop(f, dir->ino);
    return true;
}

int op_trash_due(struct fsm *f, const struct cmd_trash *cmd)
{
    for (uint32_t i = 0; i + 1 < MIN(cmd->rows.n, 2 * TRASH_PAIRS_MAX); i += 2) {
        uint64_t until = cmd->rows.items[i], id = cmd->rows.items[i + 1], where = 0;
        struct key k = key_trash(TRASH_TIMES, until, id);
        struct kv_value v = {0};
        struct fsm_trash t;
        struct inode *dir, *in;

        if (row_get(f, k, &v) < 0)
            continue; /* it came back meanwhile */
        if (v.len != sizeof(where))
            io_fail(f, -TC_E_DAMAGED);
        else
            memcpy(&where, v.data, sizeof(where));
        kv_value_free(&v);
        if (f->io_error)
            break;
        dir = fsm_inode_get(f, be64toh(where));
        if (!dir || trash_get(f, dir->ino, id, &v, &t) < 0) {
            row_del(f, k);
            continue;
        }
        in = dir->nlink == 0 ? fsm_inode_get(f, t.ino) : NULL;
        if (dir->nlink == 0 && !(in && clone_tree_begun(f, in)))
            row_del(f, k); /* part of a tree: it goes with that */
        else
            forget(f, dir, &t);
        kv_value_free(&v);
    }
    return f->io_error;
}

/* ---- back ------------------------------------------------------------------------------------ */

static bool is_owner(const struct inode *dir, uint32_t uid)
{
    return uid == 0 || dir->uid == uid;
}

struct inode *inode_again(struct fsm *f, const struct inode *old, uint64_t share)
{
    struct inode *in = inode_new(f, ino_made_in(f->next_ino++, share));

    in->mode = old->mode;
    in->uid = old->uid;
    in->gid = old->gid;
    in->nlink = S_ISDIR(in->mode) ? 2 : 0;
    in->epoch = f->epoch_floor;
    in->atime = old->atime;
    in->mtime = old->mtime;
    in->btime = old->btime;
    in->ctime = f->now;
    in->clean = true;
    in->tells = S_ISDIR(in->mode);
    in->change = f->change_base + f->index;
    f->n_inodes++;
    xattrs_copy(f, old, in);
    return in;
}

/* A directory like @old, without names, above which is @parent. */
static struct inode *dir_again(struct fsm *f, const struct inode *old, uint64_t parent)
{
    struct inode *in = inode_again(f, old, old->ino);
    const struct trash_keep *keep = trash_keep_find(f, old->ino);

    in->parent = parent;
    if (old->trash.first)
        in->mtime = old->trash.mtime;
    if (keep)
        trash_keep_set(f, in->ino, keep->seconds);
    schedule_copy(f, old->ino, in->ino);
    return in;
}

void name_put(struct fsm *f, struct inode *dir, uint64_t cookie, struct wire_str name, struct inode *in)
{
    uint64_t blocks = trash_blocks(in);

    dslot_put(f, dir->ino, cookie, name, in->ino, in->mode);
    dir->size++;
    if (S_ISDIR(in->mode)) {
        dir->nlink++;
        in->parent = dir->ino;
    } else {
        if (in->nlink == 0)
            in->parent = dir->ino; /* the only one, and so known */
        else
            name_moved(f, in, NULL, dir);
        in->nlink++;
        in->ctime = MAX(in->ctime, f->now);
    }
    f->trash_blocks -= blocks;
    usage_name_put(f, dir, cookie, in);
    trash_added(dir);
    inode_touch(f, dir);
    inode_touch(f, in);
}

/* A tree that was being put together, and was not finished, is part of another one: that one goes on with it. */
static void parts_join(struct fsm *f, const struct inode *part, const struct inode *root)
{
    struct row_bounds bounds;
    struct kv_iter *it = parts_of(f, &bounds, part);

    for (; kv_iter_valid(it); kv_iter_next(it)) {
        row_put(f, key_trash(TRASH_PARTS, root->ino, key_get_u64(kv_iter_key(it), 10)), kv_iter_value(it).data, kv_iter_value(it).len);
        kv_batch_del(f->batch, kv_iter_key(it));
    }
    row_iter_end(f, it);
}

/* @t was removed with its directory @old, which is @dir now. */
static void part_back(struct fsm *f, struct inode *root, struct inode *old, struct inode *dir, const struct fsm_trash *t)
{
    bool belongs = old->trash.first && t->id >= old->trash.first;
    struct inode *in = fsm_inode_get(f, t->ino);
    struct dslot slot;

    if (!in || dslot_find(f, dir->ino, t->name, &slot) < 0) {
        io_fail(f, -TC_E_DAMAGED);
        return;
    }
    let_go(f, old, t);
    if (!belongs || slot.found) {
        /* Removed from it before: it is in the trash of the same directory as ever, for as long as others. */
        struct fsm_trash moved = *t;

        moved.dir = dir->ino;
        moved.until = MAX(t->until, f->now + PAUSE_NS);
        trash_put(f, &moved);
        dir->trash.held++;
        dir->trash.until = MAX(dir->trash.until, moved.until);
        inode_dirty(f, dir);
        return;
    }
    if (S_ISDIR(in->mode) && in->nlink == 0) {
        struct inode *again = dir_again(f, in, dir->ino);

        name_put(f, dir, slot.cookie, t->name, again);
        if (in->trash.held) { /* what was in it follows; until then it is needed */
            uint64_t be = htobe64(again->ino);

            row_put(f, key_trash(TRASH_PARTS, root->ino, in->ino), &be, sizeof(be));
            return;
        }
    } else {
        if (S_ISDIR(in->mode))
            parts_join(f, in, root);
        name_put(f, dir, slot.cookie, t->name, in);
    }
    name_ends(f, in);
    if (in->nlink == 0 && !in->trash.names)
        orphan_add(f, in);
}

/* As many names as fit into this entry go from one removed directory to what it is now. */
static uint32_t part_fill(struct fsm *f, struct inode *root, struct inode *old, struct inode *dir, uint32_t max)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, key_trash(TRASH_NAMES, old->ino, 0), key_trash(TRASH_NAMES, old->ino + 1, 0));
    uint32_t n = 0;

    for (; n < max && kv_iter_valid(it) && !f->io_error; kv_iter_next(it), n++) {
        struct fsm_trash t = {.dir = old->ino, .id = key_get_u64(kv_iter_key(it), 10)};

        if (!trash_decode(kv_iter_value(it), &t)) {
            io_fail(f, -TC_E_DAMAGED);
            break;
        }
        part_back(f, root, old, dir, &t);
    }
    row_iter_end(f, it);
    return n;
}

/* Some more of the tree below @root is put together. False: it was whole before. */
static bool tree_fill(struct fsm *f, struct inode *root, uint64_t *ret_names)
{
    struct row_bounds bounds;
    struct kv_iter *it = parts_of(f, &bounds, root);
    bool any = kv_iter_valid(it);
    uint32_t n = 0;

    pending_begin(f);
    for (; n < TRASH_PAIRS_MAX && kv_iter_valid(it) && !f->io_error; kv_iter_next(it)) {
        struct inode *old = fsm_inode_get(f, key_get_u64(kv_iter_key(it), 10)), *dir = NULL;

        if (kv_iter_value(it).len == 8)
            dir = fsm_inode_get(f, key_get_u64(kv_iter_value(it), 0));
        if (!old || !dir) {
            io_fail(f, -TC_E_DAMAGED);
            break;
        }
        if (old->trash.held)
            n += part_fill(f, root, old, dir, TRASH_PAIRS_MAX - n);
        if (old->trash.held)
            break;
        row_del(f, key_trash(TRASH_PARTS, root->ino, old->ino));
        name_ends(f, old);
        orphan_add(f, old);
        n++;
    }
    pending_end(f);
    row_iter_end(f, it);
    *ret_names = n;
    return any;
}

/* The removed directory @old, of entry @t, gets the inode with which it will come back. */
static struct inode *tree_begin(struct fsm *f, struct fsm_trash *t, struct inode *old)
{
    struct inode *root = dir_again(f, old, INO_ROOT);
    uint64_t be = htobe64(root->ino);

    row_del(f, key_trash(TRASH_TIMES, t->until, t->id));
    t->ino = root->ino;
    t->until = MAX(t->until, f->now + BEGUN_NS);
    trash_put(f, t);
    root->trash.names = 1;
    if (old->trash.held) {
        f->trash_names++; /* the old one keeps its own until it is empty */
        row_put(f, key_trash(TRASH_PARTS, root->ino, old->ino), &be, sizeof(be));
        return root;
    }
    old->trash.names--;
    inode_dirty(f, old);
    orphan_add(f, old);
    return root;
}

/* The root, or what is in the trash with @dir in it. NULL: that is gone. */
static const struct inode *topmost(struct fsm *f, const struct inode *dir)
{
    while (dir && !dir->trash.names && dir->ino != INO_ROOT)
        dir = fsm_inode_get(f, dir->parent);
    return dir;
}

bool trash_has(struct fsm *f, const struct inode *dir)
{
    dir = topmost(f, dir);
    return !dir || dir->trash.names;
}

bool trash_builds(struct fsm *f, const struct inode *dir)
{
    const struct inode *root = f->trash_names ? topmost(f, dir) : NULL;
    struct row_bounds bounds;
    struct kv_iter *it;
    bool parts;

    if (!root || !root->trash.names)
        return false;
    it = parts_of(f, &bounds, root);
    parts = kv_iter_valid(it);
    row_iter_end(f, it);
    return parts || clone_tree_begun(f, root);
}

struct restore {
    struct inode *from, *to, *in;
    struct dslot slot;
    struct fsm_trash t;
};

static int restore_check(struct fsm *f, const struct trash_req *req, struct restore *r)
{
    int status = name_check(req->name);

    if (status == 0)
        status = share_border(req->dir, req->to);
    r->from = fsm_inode_get(f, req->dir);
    if (status < 0)
        return status;
    if (!r->from || !S_ISDIR(r->from->mode))
        return -TC_E_NOENT;
    status = dir_get(f, req->to, 0, &r->to);
    if (status < 0)
        return status;
    if (!is_owner(r->from, req->uid) || !is_owner(r->to, req->uid))
        return -TC_E_PERM;
    if (trash_has(f, r->to)) /* it may be what comes back that has it, or it is being put together itself */
        return -TC_E_NOENT;
    r->in = fsm_inode_get(f, r->t.ino);
    if (!r->in)
        return -TC_E_DAMAGED;
    if (clone_tree_begun(f, r->in))
        return -TC_E_NOENT;
    status = dslot_find(f, r->to->ino, req->name, &r->slot);
    if (status < 0)
        return status;
    if (r->slot.found)
        return -TC_E_EXIST;
    if ((S_ISDIR(r->in->mode) ? r->to : r->in)->nlink >= NLINK_MAX)
        return -TC_E_MLINK;
    return quota_back(f, r->in, r->to);
}

static int restore(struct fsm *f, const struct trash_req *req, struct trash_res *res)
{
    struct kv_value row = {0};
    struct restore r = {0};
    int status = trash_get(f, req->dir, req->id, &row, &r.t);

    if (status == 0)
        status = restore_check(f, req, &r);
    if (status < 0) {
        kv_value_free(&row);
        return status;
    }
    for (unsigned i = 0; i < 16; i++)
        inode_cache_trim(f); /* room for what this brings in */
    if (S_ISDIR(r.in->mode) && r.in->nlink == 0) {
        bool holds = r.in->trash.held;

        r.in = tree_begin(f, &r.t, r.in);
        res->more = holds;
    } else if (S_ISDIR(r.in->mode)) {
        res->more = tree_fill(f, r.in, &res->names);
    }
    res->ino = r.in->ino;
    if (!res->more) {
        let_go(f, r.from, &r.t);
        name_put(f, r.to, r.slot.cookie, req->name, r.in);
        name_ends(f, r.in);
        r.to->mtime = r.to->ctime = f->now;
        res->names = 1;
    }
    kv_value_free(&row);
    return 0;
}

/* ---- what else is asked for ------------------------------------------------------------------ */

static int drop(struct fsm *f, const struct trash_req *req, struct trash_res *res)
{
    const struct wire_u64s *l = &req->drop;

    if (l->n % 2 || l->n > 2 * TRASH_PAIRS_MAX)
        return -TC_E_INVAL;
    for (uint32_t i = 0; i < l->n; i += 2) {
        struct inode *dir = fsm_inode_get(f, l->items[i]);

        if (dir && !is_owner(dir, req->uid))
            return -TC_E_PERM;
        if (!req->dir || (ino_share(req->dir) && ino_share(l->items[i]) != ino_share(req->dir)))
            return -TC_E_PERM; /* a key that is for one directory was judged by req->dir (PROTOCOL 12.5) */
    }
    pending_begin(f); /* one may be named twice */
    for (uint32_t i = 0; i < l->n; i += 2) {
        struct inode *dir = fsm_inode_get(f, l->items[i]);
        struct kv_value row = {0};
        struct fsm_trash t;

        if (!dir || trash_get(f, dir->ino, l->items[i + 1], &row, &t) < 0)
            continue;
        forget(f, dir, &t);
        kv_value_free(&row);
        res->names++;
    }
    pending_end(f);
    return 0;
}

static int keep(struct fsm *f, const struct trash_req *req)
{
    struct inode *dir;
    int r = dir_get(f, req->dir, 0, &dir);

    if (r < 0 && r != -TC_E_LEASE_CONFLICT)
        return r;
    dir = fsm_inode_get(f, req->dir);
    if (!is_owner(dir, req->uid))
        return -TC_E_PERM;
    if (req->keep > TRASH_KEEP_MAX)
        return -TC_E_INVAL;
    if (req->inherit)
        trash_keep_drop(f, dir->ino);
    else if (f->n_keeps >= KEEPS_MAX && !trash_keep_find(f, dir->ino))
        return -TC_E_LIMIT;
    else
        trash_keep_set(f, dir->ino, req->keep);
    return 0;
}

/* DROP of a name: a directory leaves its place whole, with the names of all that is in it. NODATA: it would not be kept. */
static int take(struct fsm *f, const struct trash_req *req, struct trash_res *res)
{
    struct inode *dir, *in;
    struct dslot slot = {0};
    uint64_t seconds;
    int r = name_check(req->name);

    if (r == 0)
        r = dir_get(f, req->dir, 0, &dir);
    if (r == 0)
        r = dslot_find(f, dir->ino, req->name, &slot);
    if (r < 0)
        return r;
    in = slot.found ? fsm_inode_get(f, slot.ino) : NULL;
    if (!in || !S_ISDIR(in->mode))
        return in ? -TC_E_NOTDIR : -TC_E_NOENT;
    if (!is_owner(dir, req->uid))
        return -TC_E_PERM;
    r = req->has_expect ? expect_check(f, &req->expect, in, 0) : 0;
    if (r < 0)
        return r;
    seconds = trash_keep_of(f, in, NULL);
    if (!seconds || f->snapshots) /* a directory below it may have some of its own, and has to stay */
        return -TC_E_NODATA;
    res->ino = in->ino;
    dslot_del(f, dir->ino, slot.cookie, 0);
    usage_name_gone(f, dir, slot.cookie, in);
    (void)trash_tree(f, dir, req->name, in, f->now + seconds * NS_PER_S);
    in->ctime = f->now;
    dir->size--;
    dir->nlink--;
    dir->mtime = dir->ctime = f->now;
    inode_touch(f, dir);
    inode_touch(f, in);
    return 0;
}

int op_trash(struct fsm *f, const struct trash_req *req)
{
    struct trash_res res = {0};
    int r = -TC_E_INVAL;

    if (fsm_level(f) < LEVEL_TRASH)
        return -TC_E_VERSION;
    if (req->op == TRASH_RESTORE)
        r = restore(f, req, &res);
    else if (req->op == TRASH_DROP)
        r = req->name.n ? take(f, req, &res) : drop(f, req, &res);
    else if (req->op == TRASH_KEEP)
        r = keep(f, req);
    if (r == 0)
        answer(f, &trash_res_schema, &res);
    return r;
}
