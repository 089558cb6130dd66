/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The core of the trash in the state machine (PROTOCOL 14). It adds an entry when a file or directory is deleted or replaced, drops entries
 * when they expire or on request, moves whole trees to the trash, and sets retentions. Restoring is in fsm_trash_restore.c.
 *
 * A trash entry consists of the former name, the number of its directory, and the inode that it referred to. That inode remains unchanged,
 * and is not an orphan. A tree that was deleted entry by entry therefore keeps its shape, as deleted directories that each have their own
 * trash.
 *
 *   live ──unlink, rmdir, or replaced by a rename──► in the trash ──expired or evicted──► orphan ──► reclaimed
 *    ▲                                                    │
 *    └───────────────────── restored ─────────────────────┘
 *
 * Normally no entry is added if the retention is 0, or for a short-lived empty file or an unfinished copy. Before a deleted directory is
 * reclaimed, trash_emptied() removes what it still contains, in bounded steps. op_trash() dispatches all requests of users that change the
 * trash.
 */
#include "meta/trash/trash_int.h"

#include "meta/events/early_expiry.h"
#include "meta/retention/retention.h"
#include "meta/versions/protected_tree.h"
#include "meta/versions/versions.h"
#include "namespace/trash_rule.h"

#define LINKS_SCANNED_MAX 4096u /* rows of hard links that one entry examines */
#define ROWS_PER_NAME 8U         /* that restoring or reclaiming reads and writes, roughly */
#define KEEPS_MAX 1000u          /* directories that have their own retention */

/* ---- adding entries ---- */

/* Is it too short-lived to be kept? From LEVEL_RETENTION on, that is true only of a file that is certainly empty, such as a lock. */
static bool is_scratch(const struct fsm *f, const struct inode *in, const struct deletion *how)
{
    bool empty = in->size == 0 && in->blocks == 0;

    if (f->now >= in->btime + TRASH_SCRATCH_NS || time_is_void(f, in->btime))
        return false;
    if (fsm_level(f) < LEVEL_RETENTION)
        return S_ISDIR(in->mode) || in->nlink > 0 || empty;
    return S_ISREG(in->mode) && empty && !how->written && lease_check(f, in, f->res->session) == 0;
}

/* When a retention of @keep_ns ends. A client's operation may carry a time from before the last jump, which belongs to another era. */
static uint64_t retention_end(const struct fsm *f, uint64_t keep_ns)
{
    return keep_ns ? MAX(f->now, f->expiry.eras[f->expiry.n - 1].began) + keep_ns : f->now;
}

/* When the last entry in the trash of @dir expires, as a deadline of the current era. */
static uint64_t contents_end(const struct fsm *f, const struct inode *dir)
{
    return dir->trash.held ? dir->trash.until + expiry_carry(&f->expiry, dir->trash.first) : dir->trash.until;
}

/* Adds the entry @t to the totals of the trash of @dir. */
static void hold(struct fsm *f, struct inode *dir, const struct fsm_trash *t, uint64_t began, uint64_t mtime)
{
    struct inode_trash *h = &dir->trash;

    if (time_is_void(f, h->last))
        h->last = 0;
    if (!h->first || began > h->last + TRASH_PAUSE_NS) {
        h->first = t->id;
        h->began = began;
        h->mtime = mtime;
        if (fsm_level(f) < LEVEL_RETENTION)
            h->files = h->bytes = 0;
    }
    f->trash->recent[dir->ino % ARRAY_SIZE(f->trash->recent)] = dir->ino;
    h->last = MAX(h->last, t->removed);
    h->until = MAX(h->until, t->until);
    h->files += t->files;
    h->bytes += t->bytes;
    h->held++;
}

static void set_deleter(const struct fsm *f, struct fsm_trash *t, const struct deleter *by)
{
    t->has_deleter = by && fsm_level(f) >= LEVEL_RETENTION;
    if (t->has_deleter)
        t->deleter = (struct deleter){.uid = by->uid, .user = {by->user.p, MIN(by->user.n, DELETER_NAME_MAX)}};
}

void trash_take(struct fsm *f, struct inode *dir, struct wire_str name, struct inode *in, const struct deletion *how)
{
    struct fsm_trash t = {.dir = dir->ino, .ino = in->ino, .mode = in->mode & S_IFMT, .removed = f->now, .name = name, .files = 1,
                          .session = f->res->session};
    uint64_t began = f->now, keep, contents = contents_end(f, in);
    bool holds = in->trash.held > 0, one_rule = fsm_level(f) >= LEVEL_RETENTION;
    const bool is_unfinished = one_rule && !how->version && trash_is_unfinished_copy(name, in->mode);
    bool scratch;

    ASSERT(!how->tree && !how->purge && (!in->version || f->io_error)); /* A version has no name in the trash. */
    if (fsm_level(f) < LEVEL_TRASH)
        return;
    keep = MAX(trash_retention(f, S_ISDIR(in->mode) ? in : dir, NULL), how->min_keep) * NS_PER_S;
    if (one_rule && S_ISDIR(in->mode))
        keep = MAX(keep, trash_retention(f, dir, NULL) * NS_PER_S);
    if (is_unfinished)
        keep = 0;
    scratch = is_scratch(f, in, how);
    if ((!keep || scratch) && !holds && !how->min_keep) {
        f->trash_blocks += trash_blocks(in); /* Another of its names may be in the trash. */
        if (!how->superseded && !is_unfinished && !(scratch && in->mtime == in->btime))
            versions_note_unkept(f, dir, in);
        return;
    }
    if (in->trash.first && f->now > in->trash.last + TRASH_PAUSE_NS)
        in->trash.first = 0; /* the run has ended */
    if (S_ISREG(in->mode)) {
        t.bytes = one_rule && how->size ? MIN(how->size, FSM_SIZE_MAX) : in->size;
    } else if (S_ISDIR(in->mode)) {
        t.files = one_rule || in->trash.first ? in->trash.files : 0;
        t.bytes = one_rule || in->trash.first ? in->trash.bytes : 0;
        began = in->trash.first ? in->trash.began : f->now;
        if (one_rule)
            trash_quota_save(f, in->ino);
    }
    if (how->earlier) {
        t.removed = how->earlier;
        t.session = 0;
    }
    if (fsm_level(f) >= LEVEL_POSIX) {
        t.superseded = how->superseded;
        t.version_time = how->version_time;
        t.hot_journal = how->hot_journal;
        t.barrier = barrier_of_deletion(f, dir, how->was_private);
    }
    t.id = ++f->trash_id;
    t.until = MAX(retention_end(f, keep), holds ? contents : 0); /* A directory does not expire before its contents. */
    set_deleter(f, &t, how->by);
    trash_put(f, &t);
    hold(f, dir, &t, began, dir->mtime);
    versions_note_trashed(f, dir, &t, in);
    in->trash.names++;
    f->trash_names++;
    f->trash_blocks += trash_blocks(in);
    inode_dirty(f, dir);
    inode_dirty(f, in);
}

uint64_t trash_tree(struct fsm *f, struct inode *dir, struct wire_str name, struct inode *in, uint64_t until, const struct deleter *by)
{
    struct fsm_trash t = {.dir = dir->ino, .id = ++f->trash_id, .ino = in->ino, .mode = S_IFDIR, .removed = f->now, .until = until,
                          .name = name, .session = f->res->session};

    ASSERT(S_ISDIR(in->mode) && fsm_level(f) >= LEVEL_TRASH);
    if (fsm_level(f) >= LEVEL_RETENTION) {
        struct fsm_below below = usage_below(f, in->ino);

        t.files = below.files;
        t.bytes = below.bytes;
    }
    if (fsm_level(f) >= LEVEL_POSIX)
        t.barrier = barrier_at(f, dir);
    set_deleter(f, &t, by);
    trash_put(f, &t);
    hold(f, dir, &t, f->now, dir->mtime);
    in->trash.names = 1;
    in->took_private = false; /* It may have been part of an assembly, but is not the top of one. */
    in->parent = INO_ROOT;
    f->trash_names++;
    inode_dirty(f, dir);
    return t.id;
}

/* ---- removing entries ---- */

void trash_unlist(struct fsm *f, struct inode *dir, const struct fsm_trash *t)
{
    struct inode_trash *h = &dir->trash;

    ASSERT(t->dir == dir->ino);
    if (h->held == 0) {
        io_fail(f, -TC_E_DAMAGED);
        return;
    }
    row_del(f, key_trash(TRASH_NAMES, t->dir, t->id));
    row_del(f, key_trash(TRASH_TIMES, t->until, t->id));
    h->held--;
    if (fsm_level(f) >= LEVEL_RETENTION || (h->first && t->id >= h->first)) {
        h->files -= MIN(h->files, t->files);
        h->bytes -= MIN(h->bytes, t->bytes);
    }
    if (!h->held)
        *h = (struct inode_trash){.names = h->names};
    inode_dirty(f, dir);
}

void trash_name_ends(struct fsm *f, struct inode *in)
{
    uint64_t blocks = trash_blocks(in);

    if (in->trash.names == 0 || f->trash_names == 0) {
        io_fail(f, -TC_E_DAMAGED);
        return;
    }
    in->trash.names--;
    f->trash_names--;
    f->trash_blocks -= blocks;
    f->trash_blocks += trash_blocks(in);
    inode_dirty(f, in);
}

/* Drops the entry permanently. Its inode becomes an orphan if nothing else refers to it. */
static void forget(struct fsm *f, struct inode *dir, const struct fsm_trash *t)
{
    struct inode *in = fsm_inode_get(f, t->ino);
    const bool is_tree = inode_is(in, STANDING_TRASHED_TREE);

    trash_unlist(f, dir, t);
    if (!in) {
        io_fail(f, -TC_E_DAMAGED);
        return;
    }
    versions_note_untrashed(f, dir, t, in);
    trash_name_ends(f, in);
    if (is_tree) { /* Its entries are deleted when it is reaped. */
        in->nlink = 0;
        quota_lost(f, in);
    }
    inode_release(f, in);
}

void trash_drop_entry(struct fsm *f, const struct fsm_trash *t)
{
    struct inode *dir = fsm_inode_get(f, t->dir);

    if (dir)
        forget(f, dir, t);
    else
        io_fail(f, -TC_E_DAMAGED);
}

uint32_t trash_step_names(const struct fsm *f)
{
    const uint32_t rows = f->snapshots ? 20 : ROWS_PER_NAME; /* The search for pre-images adds three iterators. */

    return fsm_level(f) >= LEVEL_BOUNDED ? WORK_BUDGET / (rows * WORK_ROW_UNITS) : TRASH_PAIRS_MAX;
}

/* Unlinks an inode from a directory that is being reclaimed. */
static void lose(struct fsm *f, struct inode *dir, uint64_t cookie, uint64_t ino)
{
    struct inode *in = fsm_inode_get(f, ino);

    if (!in || in->nlink == 0)
        io_fail(f, -TC_E_DAMAGED);
    else
        dentry_remove(f, &(struct dentry){.dir = dir, .cookie = cookie}, in, &(struct deletion){.purge = true});
}

struct kv_iter *trash_parts_of(struct fsm *f, struct row_bounds *bounds, const struct inode *root)
{
    return range_from(f, bounds, key_trash(TRASH_PARTS, root->ino, 0));
}

static void parts_end(struct fsm *f, const struct inode *root, uint32_t *left)
{
    struct row_bounds bounds;
    struct kv_iter *it = trash_parts_of(f, &bounds, root);

    for (; *left && kv_iter_valid(it); kv_iter_next(it), --*left) {
        struct inode *old = fsm_inode_get(f, key_get_u64(kv_iter_key(it), 10));

        if (old) {
            trash_name_ends(f, old);
            inode_release(f, old);
        }
        kv_batch_del(f->batch, kv_iter_key(it));
    }
    row_iter_end(f, it);
}

static void searches_end(struct fsm *f, const struct inode *dir, uint32_t *left)
{
    struct row_bounds bounds;
    struct kv_iter *it = range_from(f, &bounds, key_trash(TRASH_SEARCHES, dir->ino, 0));

    for (; *left && kv_iter_valid(it); kv_iter_next(it), --*left)
        kv_batch_del(f->batch, kv_iter_key(it));
    row_iter_end(f, it);
}

bool trash_emptied(struct fsm *f, struct inode *dir, uint32_t *left)
{
    struct row_bounds bounds;
    struct kv_iter *it;

    ASSERT(inode_is(dir, STANDING_ORPHAN));
    if (!S_ISDIR(dir->mode) || fsm_level(f) < LEVEL_TRASH)
        return true;
    parts_end(f, dir, left);
    clone_tree_end(f, dir, left);
    if (fsm_level(f) >= LEVEL_BOUNDED)
        searches_end(f, dir, left);
    if (dir->trash.held) {
        it = trash_oldest(f, &bounds, dir->ino, 0);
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
    if (dir->size) { /* It still has entries, because it was deleted whole or was assembled and never restored. */
        it = range_from(f, &bounds, key_u64x2(TAB_DENTRY, dir->ino, 0));
        for (; *left && kv_iter_valid(it); kv_iter_next(it), --*left) {
            struct wire_str name;
            uint32_t mode;
            uint64_t ino;

            row_del(f, key_u64x2(TAB_DENTRY, dir->ino, key_get_u64(kv_iter_key(it), 9)));
            if (!dslot_decode(kv_iter_value(it), &ino, &mode, &name))
                continue;
            lose(f, dir, key_get_u64(kv_iter_key(it), 9), ino);
            inode_dirty(f, dir);
        }
        row_iter_end(f, it);
    }
    if (!*left || dir->trash.held || dir->size)
        return false;
    trash_retention_drop(f, dir->ino);
    if (trash_quota_get(f, dir->ino, &(struct quota_req){0}))
        row_del(f, key_trash(TRASH_QUOTAS, dir->ino, 0));
    return true;
}

bool fsm_trash_holds(struct fsm *f, uint64_t dir, bool *ret_hidden)
{
    const struct inode *in;

    inode_cache_trim(f);
    in = fsm_inode_get(f, dir);
    f->io_error = 0;
    if (!inode_is(in, STANDING_ORPHAN) || !S_ISDIR(in->mode))
        return false;
    *ret_hidden = in->size == 0;
    return in->trash.held || in->size;
}

int op_trash_due(struct fsm *f, const struct cmd_trash *cmd)
{
    struct early_expiry early = {.cause = cmd->cause, .node = cmd->node};

    if (cmd->rows.n == 2 && cmd->rows.items[0] == TRASH_ABANDONED) {
        trash_dismantle_abandoned(f, cmd->rows.items[1]);
        return f->io_error;
    }
    for (uint32_t i = 0; i + 1 < MIN(cmd->rows.n, 2 * TRASH_PAIRS_MAX); i += 2) {
        uint64_t until = cmd->rows.items[i], id = cmd->rows.items[i + 1], where = 0;
        struct key k = key_trash(TRASH_TIMES, until, id);
        struct kv_value v = {0};
        struct fsm_trash t;
        struct inode *dir, *in;

        if (row_get(f, k, &v) < 0)
            continue; /* It has been restored or dropped in the meantime. */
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
        if (dir->nlink == 0 && !(in && clone_tree_begun(f, in))) {
            row_del(f, k); /* It is part of a deleted tree, and expires with that. */
        } else {
            if ((cmd->rows.n - i) / 2 <= cmd->early) {
                early.count += MAX(t.files, 1);
                early.bytes += t.bytes;
            }
            forget(f, dir, &t);
        }
        kv_value_free(&v);
    }
    early_expiry_note(f, early);
    return f->io_error;
}

/* ---- users' requests ---- */

/* True also if the entry no longer exists. */
static bool may_drop(struct fsm *f, const struct inode *dir, uint64_t id, enum trash_access access, const struct trash_user *u)
{
    struct kv_value row = {0};
    const struct inode *in;
    struct fsm_trash t;

    if (access != ACCESS_OWN || trash_get(f, dir->ino, id, &row, &t) < 0)
        return access != ACCESS_NONE;
    kv_value_free(&row);
    in = fsm_inode_get(f, t.ino);
    return in && in->uid == u->uid;
}

static int drop(struct fsm *f, const struct trash_req *req, struct trash_res *res)
{
    const struct trash_user user = trash_user_of(f, req);
    const struct wire_u64s *l = &req->drop;
    enum trash_access access = ACCESS_NONE;

    if (l->n % 2 || l->n > 2 * TRASH_PAIRS_MAX)
        return -TC_E_INVAL;
    for (uint32_t i = 0; i < l->n; i += 2) {
        struct inode *dir = fsm_inode_get(f, l->items[i]);

        if (dir && (i == 0 || l->items[i] != l->items[i - 2]))
            access = trash_access(f, dir, &user);
        if (dir && !may_drop(f, dir, l->items[i + 1], access, &user))
            return -TC_E_PERM;
        if (!req->dir || (ino_share(req->dir) && ino_share(l->items[i]) != ino_share(req->dir)))
            return -TC_E_PERM; /* A key that is confined to a share was checked against req->dir (PROTOCOL 12.5). */
    }
    pending_begin(f); /* The list may name an entry twice. */
    for (uint32_t i = 0; i < l->n; i += 2) {
        struct inode *dir = fsm_inode_get(f, l->items[i]);
        struct kv_value row = {0};
        const struct inode *in;
        struct fsm_trash t;

        if (!dir || trash_get(f, dir->ino, l->items[i + 1], &row, &t) < 0)
            continue;
        in = fsm_inode_get(f, t.ino);
        res->protections_lost += in && (in->former_versioning || in->former_lock);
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
    if (!trash_is_owner(dir, req->uid))
        return -TC_E_PERM;
    if (req->keep > TRASH_KEEP_MAX)
        return -TC_E_INVAL;
    if (req->inherit)
        trash_retention_drop(f, dir->ino);
    else if (f->trash->n_keeps >= KEEPS_MAX && !trash_retention_find(f, dir->ino))
        return -TC_E_LIMIT;
    else
        trash_retention_set(f, dir->ino, req->keep);
    return 0;
}

/*
 * The names in a tree that is deleted whole keep counting as links, so a file with a name outside it would have a wrong link count, and
 * its size could stay with the tree instead of the quota of that name.
 */
bool trash_may_link_outside(struct fsm *f, const struct inode *top)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, key_u64(TAB_NAMES, 0), key_u64(TAB_NAMES, UINT64_MAX));
    bool found = false, was_inside = false;
    uint64_t previous = 0;

    for (uint32_t n = 0; !found && kv_iter_valid(it); kv_iter_next(it), n++) {
        uint64_t ino = key_get_u64(kv_iter_key(it), 1);
        bool inside = dir_is_within(f, key_get_u64(kv_iter_key(it), 9), top);

        found = n == LINKS_SCANNED_MAX || (ino == previous && inside != was_inside);
        previous = ino;
        was_inside = inside;
    }
    row_iter_end(f, it);
    return found;
}

/* When the tree @top expires if it is deleted from @dir now: no sooner than @dir, or any directory in the tree, asks for. */
static uint64_t tree_until(struct fsm *f, const struct inode *dir, const struct inode *top, uint64_t min_keep)
{
    uint64_t seconds = MAX(trash_retention(f, dir, NULL), min_keep);

    for (uint32_t i = 0; i < f->trash->n_keeps; i++) {
        if (f->trash->keeps[i].seconds > seconds && dir_is_within(f, f->trash->keeps[i].dir, top))
            seconds = f->trash->keeps[i].seconds;
    }
    return MAX(retention_end(f, seconds * NS_PER_S), contents_end(f, top));
}

/* The directory @in moves to the trash with all its entries. NODATA: it has to be deleted entry by entry instead. */
static int take_tree(struct fsm *f, struct inode *dir, uint64_t cookie, const struct trash_req *req, struct inode *in)
{
    uint64_t until;

    if (fsm_level(f) < LEVEL_RETENTION) {
        until = f->now + trash_retention(f, in, NULL) * NS_PER_S;
        if (until == f->now || f->snapshots)
            return -TC_E_NODATA;
    } else {
        if (snapshots_within(f, in))
            return -TC_E_NOTEMPTY;
        if (protected_root(f, in) || protected_below(f, in, false) || trash_may_link_outside(f, in))
            return -TC_E_NODATA;
        until = tree_until(f, dir, in, MIN(req->keep, TRASH_UNDO_MAX));
    }
    dentry_remove(f, &(struct dentry){.dir = dir, .cookie = cookie, .name = req->name}, in,
                  &(struct deletion){.tree = true, .until = until, .by = DELETER_OF(req)});
    if (fsm_level(f) >= LEVEL_RETENTION)
        in->parent = dir->ino; /* like any deleted directory, so that permissions can be checked along its former path */
    ASSERT(inode_is(in, STANDING_TRASHED_TREE));
    in->ctime = f->now;
    dir->mtime = dir->ctime = f->now;
    inode_touch(f, dir);
    inode_touch(f, in);
    return 0;
}

/* DROP with a name deletes a directory entry in one step, whatever is below it. */
static int take(struct fsm *f, const struct trash_req *req, struct trash_res *res)
{
    bool any_type = fsm_level(f) >= LEVEL_RETENTION;
    uint64_t last_id = f->trash_id;
    struct inode *dir, *in;
    struct dslot slot = {0};
    int r = name_check(req->name);

    if (r == 0)
        r = dir_get(f, req->dir, 0, &dir);
    if (r == 0)
        r = dslot_find(f, dir->ino, req->name, &slot);
    if (r < 0)
        return r;
    in = slot.found ? fsm_inode_get(f, slot.ino) : NULL;
    if (!in || (!S_ISDIR(in->mode) && !any_type))
        return in ? -TC_E_NOTDIR : -TC_E_NOENT;
    if (!trash_is_owner(dir, req->uid) || locked_check_unlink(f, in) < 0)
        return -TC_E_PERM;
    r = req->has_expect ? expect_check(f, &req->expect, in, 0) : 0;
    if (r == 0 && S_ISDIR(in->mode))
        r = take_tree(f, dir, slot.cookie, req, in);
    else if (r == 0)
        name_delete(f, dir, slot.cookie, req->name, in,
                    &(struct deletion){.written = true, .min_keep = MIN(req->keep, TRASH_UNDO_MAX), .by = DELETER_OF(req)});
    res->ino = in->ino;
    res->id = any_type && f->trash_id != last_id ? f->trash_id : 0;
    return r;
}

int op_trash(struct fsm *f, const struct trash_req *req)
{
    struct trash_res res = {0};
    int r = -TC_E_INVAL;

    if (fsm_level(f) < LEVEL_TRASH)
        return -TC_E_VERSION;
    if (fsm_replaces(f, req))
        r = version_restore(f, req, &res);
    else if (req->op == TRASH_RESTORE)
        r = trash_restore(f, req, &res);
    else if (req->op == TRASH_DROP)
        r = req->name.n ? take(f, req, &res) : drop(f, req, &res);
    else if (req->op == TRASH_KEEP)
        r = keep(f, req);
    if (r == 0)
        fsm_reply(f, &trash_res_schema, &res);
    return r;
}
