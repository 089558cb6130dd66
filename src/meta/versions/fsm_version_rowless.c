/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Records what happens to the files of a versioned directory that have no rows (PROTOCOL 20.6). They leave no history, but a restore to a
 * time has to know when it cannot vouch for one.
 */
#include "meta/retention/retention.h"
#include "meta/versions/version_rows.h"

#define ENTERED_BEFORE 1 /* in inode.entered: the file has left a versioned directory, so it may have been in this one at any time */

static struct inode *versioned_root(struct fsm *f, const struct inode *dir)
{
    struct inode *root = protected_root(f, dir);

    return root && root->versioning ? root : NULL;
}

/* A file without a row leaves nothing at its old key, so its directory records the time. */
static void note_move(struct fsm *f, struct inode *in, struct inode *from, const struct inode *dir, bool was_version)
{
    const struct inode *left = versioned_root(f, from), *root = versioned_root(f, dir);

    if (left && !was_version) {
        from->entered = f->now;
        inode_touch(f, from);
    }
    if (left && left != root && !was_version)
        in->entered = ENTERED_BEFORE;
    else if (root && left != root && in->entered != ENTERED_BEFORE)
        in->entered = f->now;
}

void versions_note_name(struct fsm *f, struct inode *in, struct inode *from, const struct inode *dir, bool was_version)
{
    struct inode *root = (S_ISDIR(in->mode) ? in->size > 0 : in->nlink > 1) ? versioned_root(f, dir) : NULL;

    if (from && from != dir && S_ISREG(in->mode) && fsm_level(f) >= LEVEL_POSIX)
        note_move(f, in, from, dir, was_version);
    if (root) {
        root->may_have_links = true;
        inode_dirty(f, root);
    }
}

void versions_note_rmdir(struct fsm *f, const struct inode *in, struct inode *parent)
{
    if (!S_ISDIR(in->mode) || in->entered <= parent->entered)
        return;
    parent->entered = in->entered;
    inode_touch(f, parent);
}

void versions_note_change(struct fsm *f, struct inode *in, uint64_t time)
{
    const bool has_home = S_ISREG(in->mode) && !in->version && in->nlink && in->home && fsm_level(f) >= LEVEL_POSIX;
    const struct inode *root = has_home ? versioned_root(f, fsm_inode_get(f, in->home)) : NULL;

    if (root && VERSION_IDENTITY(in).keyed < root->versioned_since && time >= root->versioned_since) {
        in->named = f->now;
        inode_touch(f, in);
    }
}

void protected_note_write(struct fsm *f, struct inode *in, uint64_t time)
{
    if (fsm_level(f) < LEVEL_POSIX)
        return;
    versions_note_change(f, in, time);
    write_once_note(f, in);
}
