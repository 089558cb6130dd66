/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Restores files and directories from the trash in the state machine, after checking the user's permissions and the quotas (PROTOCOL 14.4).
 * A file, or a tree that was deleted whole, gets a name again in one log entry. Restoring one name out of such a tree is a rename. If that
 * would leave hard links both inside and outside the tree, the request first splits the tree into single entries (fsm_trash_dismantle.c).
 *
 * A tree that was deleted name by name is restored in steps, because it may be large. Its directories get new inodes, as kernels treat a
 * deleted directory as dead for good, with their former settings. They are assembled where nobody can see
 * them, and the last step gives the topmost its name. Until then the tree stays in the trash, and any later request continues the work.
 *
 * A directory comes back with the newest trash entry of each name, except for stale database journals, what a bucket has since
 * replaced, and what was more private. The other entries move to the trash of the new directory. The helpers that copy an inode, add a name
 * and tell whether a directory is in the trash also serve other code, such as clones.
 */
#include <xxhash.h>

#include "meta/class/class.h"
#include "meta/trash/trash_int.h"
#include "meta/versions/protected_tree.h"
#include "meta/versions/versions.h"
#include "namespace/trash_rule.h"

#define BEGUN_NS (3600 * NS_PER_S) /* A tree that is being restored does not expire for at least this long. */
#define JOINED_MAX 512U            /* A subtree with more unfilled directories is dismantled in steps, instead of being taken over. */

struct restore {
    const struct trash_req *req;
    struct trash_res *res;
    struct inode *from, *to, *in;
    struct inode *obstacle; /* a tree that has to be dismantled first */
    struct dslot slot;
    struct fsm_trash t;
    struct work_budget extra; /* for the rows that an entry brings along; it ends a step early */
    struct barrier_cache barriers;
};

static void spend_rows(const struct fsm *f, struct restore *r, uint64_t rows)
{
    if (fsm_level(f) >= LEVEL_BOUNDED)
        work_spend(&r->extra, WORK_ROWS, rows);
}

struct inode *inode_new_like(struct fsm *f, const struct inode *old, uint64_t share)
{
    struct inode *in = inode_new(f, ino_made_in(f->next_ino++, share));

    in->mode = old->mode;
    in->uid = old->uid;
    in->gid = old->gid;
    in->nlink = S_ISDIR(in->mode) ? 2 : 0;
    in->epoch = f->epoch_floor;
    in->atime = old->atime;
    in->mtime = old->mtime;
    in->btime = time_is_void(f, old->btime) ? f->now : old->btime; /* or snapshots would leave it out */
    in->absent_from = old->absent_from;
    in->absent_to = old->absent_to;
    in->ctime = f->now;
    in->clean = true;
    in->tells = S_ISDIR(in->mode);
    in->change = f->change_base + f->index;
    f->n_inodes++;
    xattrs_copy(f, old, in);
    return in;
}

/* Creates an empty directory in @parent with the attributes and settings of @old. */
static struct inode *dir_again(struct fsm *f, const struct inode *old, uint64_t parent, struct trash_res *res)
{
    struct inode *in = inode_new_like(f, old, old->ino);
    const struct trash_keep *keep = trash_retention_find(f, old->ino);
    struct quota_req quota;

    in->parent = parent;
    in->entered = old->entered;
    in->lost_from = old->lost_from;
    in->last_trashed = old->last_trashed;
    if (old->trash.first)
        in->mtime = old->trash.mtime;
    if (keep)
        trash_retention_set(f, in->ino, keep->seconds);
    schedule_copy(f, old->ino, in->ino);
    class_dir_set(f, in, old->class_id);
    res->protections_lost += !protected_tree_copy(f, old, in);
    if (trash_quota_get(f, old->ino, &quota)) {
        quota.dir = in->ino;
        res->quotas_lost += op_quota(f, &quota) < 0;
    }
    return in;
}

void name_put(struct fsm *f, struct inode *dir, uint64_t cookie, struct wire_str name, struct inode *in)
{
    dentry_add(f, &(struct dentry){.dir = dir, .cookie = cookie, .name = name}, in, NULL);
    if (!S_ISDIR(in->mode))
        in->ctime = MAX(in->ctime, f->now);
    inode_touch(f, dir);
    inode_touch(f, in);
}

/* Returns whether parts_join() of @part fits into one step, and charges it to that step. */
static bool parts_fit(struct fsm *f, struct restore *r, const struct inode *part)
{
    struct row_bounds bounds;
    struct kv_iter *it;
    uint64_t n = 0;

    if (fsm_level(f) < LEVEL_BOUNDED || !inode_is(part, STANDING_TRASHED_TREE))
        return true;
    for (it = trash_parts_of(f, &bounds, part); n <= JOINED_MAX && kv_iter_valid(it); kv_iter_next(it))
        n++;
    row_iter_end(f, it);
    spend_rows(f, r, 4 * n);
    return n <= JOINED_MAX;
}

/* The partly assembled tree @part becomes a subtree of @root, which takes over its remaining work. */
static void parts_join(struct fsm *f, const struct inode *part, const struct inode *root)
{
    struct row_bounds bounds;
    struct kv_iter *it = trash_parts_of(f, &bounds, part);

    for (; kv_iter_valid(it); kv_iter_next(it)) {
        row_put(f, key_trash(TRASH_PARTS, root->ino, key_get_u64(kv_iter_key(it), 10)), kv_iter_value(it).data, kv_iter_value(it).len);
        kv_batch_del(f->batch, kv_iter_key(it));
    }
    row_iter_end(f, it);
    trash_mark_drop(f, part->ino);
}

/*
 * The tree that has to be dismantled before @in gets a name, in the tree @root unless that is NULL. A tree that is being assembled is
 * left alone, because it is about to be restored or dismantled anyway, and two restores must not undo each other's work.
 */
static struct inode *obstacle_of(struct fsm *f, struct inode *in, const struct inode *root)
{
    struct inode *top;

    if (S_ISDIR(in->mode))
        return inode_is(in, STANDING_TRASHED_TREE) && trash_state_of(f, in->ino) == TREE_DISMANTLING ? in : NULL;
    top = in->home ? trash_top_of(f, in->home) : NULL;
    return top && top != root && (!inode_is(top, STANDING_TRASHED_TREE) || trash_state_of(f, top->ino) != TREE_ASSEMBLING) ? top : NULL;
}

/* Is the entry @t of the deleted directory @old, which leads to @in, restored with that directory unless its name is taken? */
static bool belongs(struct fsm *f, const struct restore *r, const struct inode *old, const struct fsm_trash *t, const struct inode *in)
{
    if (fsm_level(f) < LEVEL_RETENTION)
        return old->trash.first && t->id >= old->trash.first;
    return t->removed >= r->req->since && t->until > t->removed && !(S_ISDIR(in->mode) && clone_tree_begun(f, in));
}

/* Why entries of a name have stayed in the trash. They are all newer than the one that is being restored. */
enum {
    STAYED = 1,
    STAYED_PRIVATE = 2,
    STAYED_JOURNAL = 4,  /* A journal of that database was private. */
    STAYED_DATABASE = 8, /* The private entry was a regular file. */
};

static struct key stayed_key(const struct inode *old, struct wire_str name)
{
    return key_trash(TRASH_SEARCHES, old->ino, XXH3_64bits_withSeed(name.p, name.n, old->ino) | UINT64_C(1) << 63 | 1);
}

static uint64_t stayed_of(struct fsm *f, const struct inode *old, struct wire_str name)
{
    return row_get_u64(f, stayed_key(old, name));
}

static void stayed_add(struct fsm *f, const struct inode *old, struct wire_str name, uint64_t why)
{
    const uint64_t le = htole64(stayed_of(f, old, name) | why);

    row_put(f, stayed_key(old, name), &le, sizeof(le));
}

/* Entries are restored newest first, so a journal finds its database in @dir if it was deleted while that still existed. */
static bool is_spent_journal(struct fsm *f, const struct inode *old, const struct inode *dir, const struct fsm_trash *t)
{
    const struct journal_name journal = journal_name_parse(t->name, t->mode);
    const struct inode *database;
    struct dslot slot;
    bool together;

    if (journal.kind == JOURNAL_NONE || fsm_level(f) < (journal.kind == JOURNAL_ROLLBACK ? LEVEL_RETENTION : LEVEL_EVIDENCE) ||
        dslot_find(f, dir->ino, journal.database, &slot) < 0 || !slot.found)
        return false;
    together = (old->trash.first && t->id >= old->trash.first) || (t->hot_journal && !t->session); /* or its tree was deleted whole */
    database = together ? fsm_inode_get(f, slot.ino) : NULL;
    return !database || !trash_journal_belongs(journal.kind, t->hot_journal, t->removed, database->mtime, database->btime) ||
           (t->hot_journal && (stayed_of(f, old, journal.database) & STAYED)); /* The database has been replaced since. */
}

/* Is the entry @t, which would return to @dir, older than what its bucket last had under that key? */
static bool is_outdated(struct fsm *f, struct restore *r, const struct inode *dir, const struct fsm_trash *t)
{
    return fsm_level(f) >= LEVEL_POSIX && !S_ISDIR(t->mode) &&
           (t->superseded || version_follows_in_tree(f, r->to, r->req->name, r->in, dir, t, &r->extra));
}

/* If @in is a journal whose database is back in @dir, it has to follow. This closes it to other users instead, and returns true. */
static bool journal_close(struct fsm *f, const struct inode *dir, const struct fsm_trash *t, const struct inode *in)
{
    const struct wire_str database = journal_name_parse(t->name, t->mode).database;
    const struct setattr_req chmod = {.ctx.session = f->res->session, .ino = in->ino, .mask = SET_MODE, .mode = in->mode & 07700};
    struct dslot slot;

    return database.n && inode_is(in, STANDING_TRASHED) && dslot_find(f, dir->ino, database, &slot) == 0 && slot.found &&
           op_setattr(f, &chmod, &(struct stream_op){0}) == 0;
}

static bool has_taken_private(struct fsm *f, const struct inode *tree)
{
    return tree->took_private && trash_state_of(f, tree->ino) == TREE_ASSEMBLING;
}

/* Would @t take the name of a newer entry that has stayed because it was private, or be separated from such a database or journal? */
static bool follows_private(struct fsm *f, struct restore *r, const struct inode *old, const struct fsm_trash *t)
{
    const struct wire_str database = journal_name_parse(t->name, t->mode).database;

    if (!old->left_private)
        return false;
    spend_rows(f, r, 2);
    return (stayed_of(f, old, t->name) & (STAYED_PRIVATE | (S_ISREG(t->mode) ? STAYED_JOURNAL : 0))) ||
           (database.n && (stayed_of(f, old, database) & STAYED_DATABASE));
}

/* Notes that @t stays in the trash. The rows are deleted with @old. */
static void note_staying(struct fsm *f, struct restore *r, struct inode *old, const struct fsm_trash *t, bool is_private)
{
    const struct wire_str database = journal_name_parse(t->name, t->mode).database;

    if (fsm_level(f) < LEVEL_POSIX || r->req->since == UINT64_MAX)
        return;
    spend_rows(f, r, 2);
    stayed_add(f, old, t->name, is_private ? STAYED | STAYED_PRIVATE | (S_ISREG(t->mode) ? STAYED_DATABASE : 0) : STAYED);
    if (!is_private)
        return;
    if (database.n)
        stayed_add(f, old, database, STAYED_JOURNAL);
    old->left_private = r->in->left_private = true;
    inode_dirty(f, r->in);
}

/* The entry @t, which leads to @in, is not restored. It stays in the trash of its directory, which is @dir now. */
static void part_stays(struct fsm *f, struct inode *dir, const struct fsm_trash *t, struct inode *in)
{
    struct fsm_trash moved = *t;

    moved.dir = dir->ino;
    moved.until = MAX(t->until, f->now + TRASH_PAUSE_NS);
    trash_put(f, &moved);
    dir->trash.held++;
    dir->trash.until = MAX(dir->trash.until, moved.until);
    inode_dirty(f, dir);
    if (fsm_level(f) < LEVEL_RETENTION)
        return;
    dir->trash.files += t->files;
    dir->trash.bytes += t->bytes;
    if (S_ISDIR(in->mode) && in->parent == t->dir) {
        in->parent = dir->ino;
        inode_dirty(f, in);
    }
}

/*
 * A cloned tree, or one that was deleted whole below LEVEL_RETENTION, has the root as its parent. The directory that has it in its trash
 * can therefore be moved into it, and be deleted there. Giving the tree a name in @dir would then close a cycle of parents.
 */
static bool would_contain_itself(struct fsm *f, const struct inode *in, const struct inode *dir)
{
    return fsm_level(f) >= LEVEL_POSIX && inode_is(in, STANDING_TRASHED_TREE) && ancestors_include(f, dir, ANCESTRY_FORMER, in->ino);
}

/* Restores @t, an entry of the deleted directory @old, into its new inode @dir. */
static void part_back(struct fsm *f, struct restore *r, struct inode *old, struct inode *dir, const struct fsm_trash *t)
{
    struct inode *root = r->in, *in = fsm_inode_get(f, t->ino);
    struct dslot slot;
    bool back, hidden, held_back;

    if (!in || dslot_find(f, dir->ino, t->name, &slot) < 0) {
        io_fail(f, -TC_E_DAMAGED);
        return;
    }
    back = !slot.found && belongs(f, r, old, t, in) && !is_spent_journal(f, old, dir, t) && !is_outdated(f, r, dir, t) &&
           !would_contain_itself(f, in, dir);
    hidden = back && (barrier_hid_entry(f, &r->barriers, dir, t, in, r->req->uid) || has_taken_private(f, in));
    hidden = hidden && !(r->req->if_private && journal_close(f, dir, t, in));
    held_back = back && ((hidden && r->req->if_private) || follows_private(f, r, old, t));
    back = back && !held_back;
    r->obstacle = back ? obstacle_of(f, in, root) : NULL;
    if (back && !r->obstacle && !parts_fit(f, r, in))
        r->obstacle = in;
    if (r->obstacle)
        return;
    trash_unlist(f, old, t);
    if (!back) {
        note_staying(f, r, old, t, held_back);
        part_stays(f, dir, t, in);
        return;
    }
    if (hidden || (S_ISDIR(in->mode) && in->nlink && in->left_private)) {
        root->took_private |= hidden; /* The entry would get a new barrier if the tree were dismantled. */
        root->left_private |= in->nlink && in->left_private;
        inode_dirty(f, root);
    }
    if (S_ISDIR(in->mode) && inode_is(in, STANDING_TRASHED)) {
        struct inode *again = dir_again(f, in, dir->ino, r->res);

        spend_rows(f, r, 2 * (uint64_t)in->xattrs);
        again->took_private = hidden;
        name_put(f, dir, slot.cookie, t->name, again);
        if (in->trash.held) { /* Its contents follow later, and the old inode is needed until then. */
            uint64_t be = htobe64(again->ino);

            row_put(f, key_trash(TRASH_PARTS, root->ino, in->ino), &be, sizeof(be));
            return;
        }
    } else {
        if (S_ISDIR(in->mode))
            parts_join(f, in, root);
        in->took_private |= hidden;
        in->left_private = false;
        name_put(f, dir, slot.cookie, t->name, in);
        inode_returns(f, in, t->removed);
        quota_restored(f, in, dir, r->to);
        effect_add(f, FSM_LINKS_CHANGED, in->ino, 0);
    }
    trash_name_ends(f, in);
    inode_release(f, in);
}

/* Restores up to @max entries of the deleted directory @old into its new inode @dir. */
static uint32_t part_fill(struct fsm *f, struct restore *r, struct inode *old, struct inode *dir, uint32_t max)
{
    struct row_bounds bounds;
    bool newest = fsm_level(f) >= LEVEL_RETENTION; /* the first entry of a name to be visited gets that name */
    struct kv_iter *it = newest ? trash_newest(f, &bounds, old->ino) : trash_oldest(f, &bounds, old->ino, 0);
    void (*step)(struct kv_iter *it) = newest ? kv_iter_prev : kv_iter_next;
    uint32_t n = 0;

    ASSERT(f->has_pending); /* Each entry must see the names that the earlier ones have taken. */
    for (; n < max && work_left(&r->extra) && kv_iter_valid(it) && !f->io_error; step(it), n++) {
        struct fsm_trash t = {.dir = old->ino, .id = key_get_u64(kv_iter_key(it), 10)};

        if (!trash_decode(kv_iter_value(it), &t)) {
            io_fail(f, -TC_E_DAMAGED);
            break;
        }
        part_back(f, r, old, dir, &t);
        if (r->obstacle)
            break;
    }
    row_iter_end(f, it);
    return n;
}

/* Assembles some more of the tree. Returns false if it was already complete. */
static bool tree_fill(struct fsm *f, struct restore *r)
{
    const struct inode *root = r->in;
    struct row_bounds bounds;
    struct kv_iter *it = trash_parts_of(f, &bounds, root);
    bool any = kv_iter_valid(it);
    uint32_t n = 0;

    r->extra = work_budget_exact();
    pending_begin(f);
    for (; n < trash_step_names(f) && kv_iter_valid(it) && !f->io_error; kv_iter_next(it)) {
        struct inode *old = fsm_inode_get(f, key_get_u64(kv_iter_key(it), 10)), *dir = NULL;

        if (kv_iter_value(it).len == 8)
            dir = fsm_inode_get(f, key_get_u64(kv_iter_value(it), 0));
        if (!old || !dir) {
            io_fail(f, -TC_E_DAMAGED);
            break;
        }
        if (old->trash.held)
            n += part_fill(f, r, old, dir, trash_step_names(f) - n);
        if (r->barriers.dir == dir->ino) /* Finding it may have read an ACL for each ancestor. */
            spend_rows(f, r, dir->xattrs ? BARRIER_DEPTH : 1);
        if (old->trash.held)
            break;
        row_del(f, key_trash(TRASH_PARTS, root->ino, old->ino));
        trash_name_ends(f, old);
        inode_release(f, old);
        n++;
    }
    pending_end(f);
    row_iter_end(f, it);
    r->res->names = n;
    return any;
}

bool trash_parts_stay(struct fsm *f, struct inode *root)
{
    return tree_fill(f, &(struct restore){.req = &(struct trash_req){.since = UINT64_MAX}, .res = &(struct trash_res){0}, .in = root});
}

/* Creates the inode with which the deleted directory @old, of the entry @t, will be restored. */
static struct inode *tree_begin(struct fsm *f, struct fsm_trash *t, struct inode *old, struct trash_res *res)
{
    struct inode *root = dir_again(f, old, fsm_level(f) >= LEVEL_RETENTION ? t->dir : INO_ROOT, res);
    uint64_t be = htobe64(root->ino);

    ASSERT(inode_is(old, STANDING_TRASHED) && t->ino == old->ino);
    row_del(f, key_trash(TRASH_TIMES, t->until, t->id));
    t->ino = root->ino;
    t->until = MAX(t->until, f->now + BEGUN_NS);
    trash_put(f, t);
    root->trash.names = 1;
    if (old->trash.held) {
        f->trash_names++; /* The old inode keeps its reference until it is empty. */
        row_put(f, key_trash(TRASH_PARTS, root->ino, old->ino), &be, sizeof(be));
        return root;
    }
    old->trash.names--;
    inode_dirty(f, old);
    inode_release(f, old);
    return root;
}

/* Like dir_top(). Below LEVEL_RETENTION, a tree that had expired still counted as being where it was. */
static const struct inode *topmost(struct fsm *f, const struct inode *dir)
{
    const struct inode *top = dir_top(f, dir);

    while (fsm_level(f) < LEVEL_RETENTION && inode_is(top, STANDING_ORPHAN))
        top = dir_top(f, dir_above(f, top, ANCESTRY_FORMER));
    return top;
}

bool trash_contains(struct fsm *f, const struct inode *dir)
{
    return !inode_is(topmost(f, dir), STANDING_LINKED);
}

bool tree_being_built(struct fsm *f, const struct inode *dir)
{
    const struct inode *root = f->trash_names ? topmost(f, dir) : NULL;
    struct row_bounds bounds;
    struct kv_iter *it;
    bool parts;

    if (!root || !root->trash.names)
        return false;
    it = trash_parts_of(f, &bounds, root);
    parts = kv_iter_valid(it);
    row_iter_end(f, it);
    return parts || clone_tree_begun(f, root);
}

/* May the caller move @r->in from the trash of @r->from into @r->to? */
static bool may_restore(struct fsm *f, const struct restore *r)
{
    const struct trash_user user = trash_user_of(f, r->req);

    return trash_may_use(f, r->from, r->in, &user) &&
           (trash_is_owner(r->to, user.uid) || trash_permits(f, r->to, &user, MAY_WRITE | MAY_SEARCH));
}

/* The same for the entry that a request names. The path of a deleted directory is unknown, so the destination stands in for it. */
static bool is_named_outdated(struct fsm *f, const struct restore *r)
{
    const bool is_live = !trash_contains(f, r->from);

    return r->req->if_latest && fsm_level(f) >= LEVEL_POSIX && !S_ISDIR(r->t.mode) &&
           (r->t.superseded || version_follows(f, is_live ? r->from : r->to, is_live ? r->t.name : r->req->name, r->t.removed));
}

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
    r->in = fsm_inode_get(f, r->t.ino);
    if (!may_restore(f, r))
        return -TC_E_PERM;
    if (trash_contains(f, r->to)) /* The destination may be inside what is being restored, or may itself be under assembly. */
        return -TC_E_NOENT;
    if (!r->in)
        return -TC_E_DAMAGED;
    if (clone_tree_begun(f, r->in))
        return -TC_E_NOENT;
    status = dslot_find(f, r->to->ino, req->name, &r->slot);
    if (status < 0)
        return status;
    if (r->slot.found)
        return -TC_E_EXIST;
    if (is_named_outdated(f, r))
        return -TC_E_CHANGED;
    if (req->if_private && (has_taken_private(f, r->in) || barrier_hid_entry(f, &r->barriers, r->to, &r->t, r->in, req->uid)))
        return -TC_E_ACCES;
    if (ns_links_exhausted(&(S_ISDIR(r->in->mode) ? r->to : r->in)->ns, fsm_level(f)))
        return -TC_E_MLINK;
    r->obstacle = obstacle_of(f, r->in, NULL);
    return r->obstacle ? 0 : quota_back(f, r->in, r->to);
}

/* Performs a step of dismantling @top instead of restoring anything. @refused: a quota has just refused that tree. */
static int dismantle(struct fsm *f, const struct restore *r, struct inode *top, bool refused)
{
    uint64_t session = f->res->session;
    struct tree_mark mark;
    int status;

    if (top == r->in && trash_mark_get(f, top->ino, &mark) == TREE_DISMANTLING)
        refused = mark.refused == session;
    status = trash_dismantle(f, top, refused ? session : 0);
    r->res->more = true;
    return status == 0 && refused && top->nlink == 0 ? -TC_E_DQUOT : status;
}

/* A tree that was deleted whole still has its directory entries, so restoring one of them is a rename. */
static int restore_inside(struct fsm *f, struct restore *r)
{
    const struct trash_req *req = r->req;
    const struct rename_req rename = {.parent = req->dir, .name = req->entry, .new_parent = req->to, .new_name = req->name,
                                      .flags = RENAME_FLAG_NOREPLACE};
    struct inode *top = trash_top_of(f, req->dir);
    int status = name_check(req->entry);

    if (top && trash_state_of(f, top->ino) == TREE_DISMANTLING)
        return dismantle(f, r, top, false);
    if (status == 0)
        status = dir_get(f, req->dir, 0, &r->from);
    if (status == 0)
        status = dir_get(f, req->to, 0, &r->to);
    if (status == 0)
        status = dslot_find(f, req->dir, req->entry, &r->slot);
    if (status != 0)
        return status;
    r->in = r->slot.found ? fsm_inode_get(f, r->slot.ino) : NULL;
    if (!may_restore(f, r))
        return -TC_E_PERM;
    if (!r->in || !trash_contains(f, r->from) || trash_contains(f, r->to))
        return -TC_E_NOENT;
    if (top && (S_ISDIR(r->in->mode) ? trash_may_link_outside(f, r->in) : r->in->nlink > 1))
        return dismantle(f, r, top, false);
    status = op_rename(f, &rename, NULL);
    buf_unref(f->res->body); /* the caller expects a trash_res */
    f->res->body = NULL;
    if (status == 0 && top) { /* The deletion has set the ctime of the top. */
        inode_returns(f, r->in, top->ctime);
        r->res->protections_lost += protected_trees_revive(f, r->in);
    }
    r->res->ino = r->in->ino;
    r->res->names = 1;
    return status;
}

static int restore_step(struct fsm *f, struct restore *r)
{
    struct trash_res *res = r->res;

    ASSERT(!r->obstacle && !r->slot.found);
    if (S_ISDIR(r->in->mode) && inode_is(r->in, STANDING_TRASHED)) {
        bool holds = r->in->trash.held;

        r->in = tree_begin(f, &r->t, r->in, res);
        res->more = holds;
    } else if (S_ISDIR(r->in->mode)) {
        res->more = tree_fill(f, r);
    }
    res->ino = r->in->ino;
    if (res->more) {
        int status = r->obstacle && res->names == 0 ? dismantle(f, r, r->obstacle, false) : 0;

        if (status == 0)
            trash_mark_put(f, r->in->ino, &(struct tree_mark){.state = TREE_ASSEMBLING, .removed = r->t.removed, .stepped = f->now});
        return status;
    }
    if (S_ISDIR(r->in->mode))
        trash_mark_drop(f, r->in->ino);
    res->left_private = r->in->left_private; /* Another client may have begun the restore. */
    r->in->took_private = r->in->left_private = false;
    trash_unlist(f, r->from, &r->t);
    if (r->from != r->to ||
        (S_ISDIR(r->in->mode) && slice_cmp(slice_of(r->t.name.p, r->t.name.n), slice_of(r->req->name.p, r->req->name.n)) != 0))
        versions_note_untrashed(f, r->from, &r->t, r->in);
    name_put(f, r->to, r->slot.cookie, r->req->name, r->in);
    quota_restored(f, r->in, r->to, r->to);
    trash_name_ends(f, r->in);
    inode_returns(f, r->in, trash_absent_since(&r->t));
    res->protections_lost += protected_trees_revive(f, r->in);
    r->to->mtime = r->to->ctime = f->now;
    res->names = 1;
    return 0;
}

int trash_restore(struct fsm *f, const struct trash_req *req, struct trash_res *res)
{
    struct kv_value row = {0};
    struct restore r = {.req = req, .res = res};
    int status;

    trash_cache_trim(f);
    res->newest = fsm_level(f) >= LEVEL_RETENTION;
    if (req->entry.n && fsm_level(f) >= LEVEL_RETENTION) {
        status = trash_search(f, req, res); /* The tree may have been dismantled since the caller listed it. */
        if (status < 0 || res->more)
            return status;
        if (!res->id)
            return restore_inside(f, &r);
    }
    status = trash_get(f, req->dir, res->id ? res->id : req->id, &row, &r.t);
    if (status == 0)
        status = restore_check(f, req, &r);
    if (status == -TC_E_DQUOT && trash_state_of(f, r.t.ino) == TREE_ASSEMBLING)
        status = dismantle(f, &r, r.in, true);
    else if (status == 0)
        status = r.obstacle ? dismantle(f, &r, r.obstacle, false) : restore_step(f, &r);
    kv_value_free(&row);
    return status;
}
