/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Records what happens to the files and keys of a versioned directory that have no rows (PROTOCOL 20.6). They leave no history, but a
 * restore to a time has to know when it cannot vouch for one.
 */
#include "meta/retention/retention.h"
#include "meta/versions/version_rows.h"

#define ENTERED_BEFORE 1 /* in inode.entered: the file has left a versioned directory, so it may have been in this one at any time */

static struct inode *versioned_root(struct fsm *f, const struct inode *dir)
{
    struct inode *root = protected_root(f, dir);

    return root && root->versioning ? root : NULL;
}

/* A file without a row leaves nothing at its old key, so its directory records until when it has had one that is now untraceable. */
static void note_departure(struct fsm *f, struct inode *dir, uint64_t time)
{
    if (time <= dir->entered)
        return;
    dir->entered = time;
    inode_touch(f, dir);
}

static void note_move(struct fsm *f, struct inode *in, struct inode *from, const struct inode *dir, bool was_version)
{
    const struct inode *left = versioned_root(f, from), *root = versioned_root(f, dir);

    if (left && !was_version)
        note_departure(f, from, f->now);
    if (left && left != root && !was_version)
        in->entered = ENTERED_BEFORE;
    else if (root && left != root && in->entered != ENTERED_BEFORE)
        in->entered = f->now;
}

void versions_note_name(struct fsm *f, struct inode *in, struct inode *from, const struct inode *dir, bool was_version)
{
    struct inode *root = (S_ISDIR(in->mode) ? in->size > 0 : in->nlink > 1) ? versioned_root(f, dir) : NULL;

    if (from && from != dir && !S_ISDIR(in->mode) && fsm_level(f) >= LEVEL_POSIX)
        note_move(f, in, from, dir, was_version);
    if (root) {
        root->may_have_links = true;
        inode_dirty(f, root);
    }
}

/* The deletion is about to change the ctime, which alone proves since when the file has had its content. */
void versions_note_deletion(struct fsm *f, struct inode *in, struct inode *dir)
{
    if (S_ISDIR(in->mode))
        note_departure(f, dir, in->entered);
    else if (in->nlink == 1 && !in->version && fsm_level(f) >= LEVEL_POSIX && versioned_root(f, dir))
        in->named = MAX(in->named, in->ctime);
}

void versions_note_truncation(struct fsm *f, struct inode *old, const struct inode *in)
{
    if (in->home && fsm_level(f) >= LEVEL_POSIX && versioned_root(f, fsm_inode_get(f, in->home)))
        old->named = MAX(old->named, in->ctime);
}

void versions_note_unkept(struct fsm *f, struct inode *dir, const struct inode *in)
{
    if (!S_ISDIR(in->mode) && fsm_level(f) >= LEVEL_POSIX && versioned_root(f, dir))
        note_departure(f, dir, f->now);
}

/* The row's own content is a deleted file like any other. Only the row knew of the versions that were deleted before it. */
void versions_note_last_row(struct fsm *f, struct inode *dir, const struct version_row *row)
{
    const uint64_t time = MAX(row->gap_from && row->gap_from < row->time ? row->time : 0, row->hole_to);

    if (fsm_level(f) < LEVEL_POSIX || time <= dir->entered)
        return;
    note_departure(f, dir, time);
    effect_add(f, FSM_LINKS_CHANGED, dir->ino, 0);
}

/* Nothing says whether a deleted directory was in a bucket, so each one collects the times until its own entry leaves the trash. */
void versions_note_untrashed(struct fsm *f, struct inode *dir, const struct fsm_trash *t, const struct inode *in)
{
    const bool held_files = !S_ISDIR(in->mode) ? !t->superseded : in->size || in->trash.held;
    const uint64_t time = held_files ? t->removed : S_ISDIR(in->mode) ? in->entered : 0;

    if (fsm_level(f) < LEVEL_POSIX || time <= dir->entered || (dir->nlink && !versioned_root(f, dir)))
        return;
    note_departure(f, dir, time);
    if (dir->nlink)
        effect_add(f, FSM_LINKS_CHANGED, dir->ino, 0);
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
