/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The only place where the state machine changes directory entries. Every one is added by dentry_add() and removed by dentry_remove(). They
 * write the slot, update sizes and link counts, and tell snapshots, usage, quotas and the trash. The caller has made all checks. Afterwards
 * it sets the times and calls inode_touch().
 *
 * The order of the steps determines the contents of rows, so all servers of a cluster must use the same one, whatever their release.
 *
 * A rename is a dentry_add() that names the old entry. An inode that loses its last name goes to the trash or becomes an orphan. The leader
 * can register a callback with fsm_watch_names(), which is told every name that is added (server_dir_turns.c).
 */
#include "meta/class/class.h"
#include "meta/fsm/fsm_barrier.h"
#include "meta/fsm/fsm_int.h"
#include "meta/fsm/fsm_resend.h"
#include "meta/fsm/standing.h"
#include "meta/owners/owners.h"
#include "meta/retention/retention.h"
#include "meta/versions/protected_tree.h"
#include "meta/versions/versions.h"

/*
 * The parent of a file is the sum of the directories that contain its names, so with one name left it is that directory (PROTOCOL 11.7).
 * It is 0 for a file created before LEVEL_STREAM, until that file moves with its only name.
 */
static void parent_update(const struct fsm *f, struct inode *in, const struct inode *from, const struct inode *to)
{
    if (S_ISDIR(in->mode)) {
        in->parent = to ? to->ino : in->parent;
        return;
    }
    if (fsm_level(f) < LEVEL_STREAM)
        return;
    if (in->parent && in->nlink)
        in->parent += (to ? to->ino : 0) - (from ? from->ino : 0);
    else if (to && in->nlink == (from ? 1 : 0)) /* this is its only name */
        in->parent = to->ino;
}

void dentry_add(struct fsm *f, const struct dentry *to, struct inode *in, const struct dentry *from)
{
    bool was_version = false;

    revoked_note_name(f, to->dir, to->name, in);
    if (from) {
        revoked_note_name(f, from->dir, from->name, in);
        was_version = version_detach(f, in, from);
        preimage_before_move(f, in);
        barrier_note_move(f, in, to->dir);
        if (from->dir != to->dir)
            inode_inherit_absence(f, in, in, from->dir);
    }
    if (in->btime != f->now && fsm_level(f) >= LEVEL_BOUNDED)
        in->named = f->now;
    dslot_put(f, to->dir->ino, to->cookie, to->name, in->ino, in->mode);
    if (f->name_watcher)
        f->name_watcher(f->name_watcher_arg, to->dir->ino, to->name);
    if (from && !from->reused)
        dslot_del(f, from->dir->ino, from->cookie, from->dir == to->dir ? to->cookie : 0);
    f->trash_blocks -= trash_blocks(in);
    parent_update(f, in, from ? from->dir : NULL, to->dir);
    ns_count_entry(&in->ns, from ? &from->dir->ns : NULL, &to->dir->ns);
    if (from) {
        usage_name_moved(f, in, from->dir, from->cookie, to->dir, to->cookie);
        quota_enters(f, in, to->dir);
    } else {
        usage_name_put(f, to->dir, to->cookie, in);
    }
    versions_note_name(f, in, from ? from->dir : NULL, to, was_version);
    if (S_ISDIR(in->mode))
        trash_dir_named(f, in);
    write_once_note(f, in);
    class_name_added(f, in, from ? from->dir : NULL, to->dir);
    if (!to->reused || (from && from->reused)) /* otherwise dentry_remove() follows for the inode that is replaced */
        trash_added(to->dir);
}

void dentry_remove(struct fsm *f, const struct dentry *e, struct inode *in, const struct deletion *how)
{
    const bool listed = in->listed;
    uint32_t nlink = in->nlink;

    ASSERT(nlink > 0);
    revoked_note_name(f, e->dir, e->name, in);
    if (!how->recorded)
        version_unlinked(f, in, e, how->by);
    if (!in->version)
        lock_forget(f, in);
    protected_tree_deleted(f, in);
    owner_name_deleted(f, in, e->dir);
    class_name_deleted(f, in, e->dir);
    preimage_before_move(f, in);
    inode_inherit_absence(f, in, in, e->dir);
    versions_note_deletion(f, in, e->dir);
    if (!e->reused && !how->purge)
        dslot_del(f, e->dir->ino, e->cookie, 0);
    parent_update(f, in, e->dir, NULL);
    usage_name_gone(f, e->dir, e->cookie, in);
    class_link_changed(f, in, e->dir, listed);
    ns_count_entry(&in->ns, &e->dir->ns, NULL);
    if (how->tree) {
        in->nlink = nlink; /* it keeps its entries */
        (void)trash_tree(f, e->dir, e->name, in, how->until, how->by);
        return;
    }
    inode_touch(f, in);
    if (nlink == 2) /* While it had two names, it could be changed without becoming a version. */
        versions_note_change(f, in, in->ctime);
    if (how->purge || in->version)
        f->trash_blocks += trash_blocks(in);
    else
        trash_take(f, e->dir, e->name, in, how);
    if (S_ISDIR(in->mode) && how->purge)
        quota_lost(f, in);
    else if (S_ISDIR(in->mode))
        quota_drop(f, in->ino);
    inode_release(f, in);
    if (e->reused)
        trash_added(e->dir);
}

bool fsm_watch_names(struct fsm *f, void (*fn)(void *arg, uint64_t dir, struct wire_str name), void *arg)
{
    bool watched = f->name_watcher == fn && f->name_watcher_arg == arg;

    f->name_watcher = fn;
    f->name_watcher_arg = arg;
    return watched;
}
