/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Records what happens to the files and keys of a versioned directory that have no rows (PROTOCOL 20.6). They leave no history, but a
 * restore to a time has to know when it cannot vouch for one.
 */
#include "meta/retention/retention.h"
#include "meta/versions/version_rows.h"
#include "namespace/trash_rule.h"

#define ENTERED_BEFORE 1 /* in inode.entered: the file has left a versioned directory, so it may have been in this one at any time */

static struct inode *versioned_root(struct fsm *f, const struct inode *dir)
{
    struct inode *root = protected_root(f, dir);

    return root && root->versioning ? root : NULL;
}

/* Since when the file @in may have been in its bucket. Of a directory, the same for the files that it has recorded, or 0. */
static uint64_t present_since(const struct fsm *f, const struct inode *in)
{
    const uint64_t time = MAX(in->btime, in->entered);

    return S_ISDIR(in->mode) ? in->lost_from : time && !time_is_void(f, time) ? time : 1;
}

static bool lost_from_lower(struct inode *dir, uint64_t from)
{
    if (!from || (dir->lost_from && dir->lost_from <= from))
        return false;
    dir->lost_from = from;
    return true;
}

/*
 * A file without a row leaves nothing at its old key, so its directory records between which times it has had one that is now untraceable.
 * Several such intervals are merged. Returns whether the record has changed.
 */
static bool note_departure(struct fsm *f, struct inode *dir, uint64_t from, uint64_t until)
{
    const bool is_earlier = until && lost_from_lower(dir, from);

    if (!is_earlier && until <= dir->entered)
        return false;
    dir->entered = MAX(dir->entered, until);
    inode_touch(f, dir);
    return true;
}

static void note_move(struct fsm *f, struct inode *in, struct inode *from, const struct inode *dir, bool was_version)
{
    const struct inode *left = versioned_root(f, from), *root = versioned_root(f, dir);

    if (left && !was_version)
        (void)note_departure(f, from, present_since(f, in), f->now);
    if (left && left != root && !was_version)
        in->entered = ENTERED_BEFORE;
    else if (root && left != root && in->entered != ENTERED_BEFORE)
        in->entered = f->now;
}

/* Under the name of an unfinished copy, a file can be deleted without a trace, so getting such a name counts as leaving. */
void versions_note_name(struct fsm *f, struct inode *in, struct inode *from, const struct dentry *to, bool was_version)
{
    struct inode *root = (S_ISDIR(in->mode) ? in->size > 0 : in->nlink > 1) ? versioned_root(f, to->dir) : NULL;

    if (from && (from != to->dir || trash_is_unfinished_copy(to->name, in->mode)) && !S_ISDIR(in->mode) && fsm_level(f) >= LEVEL_POSIX)
        note_move(f, in, from, to->dir, was_version);
    if (root) {
        root->may_have_links = true;
        inode_dirty(f, root);
    }
}

/* The deletion is about to change the ctime, which alone proves since when the file has had its content. */
void versions_note_deletion(struct fsm *f, struct inode *in, struct inode *dir)
{
    if (S_ISDIR(in->mode))
        (void)note_departure(f, dir, in->lost_from, in->entered);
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
        (void)note_departure(f, dir, present_since(f, in), f->now);
}

/* The row's own content is a deleted file like any other, but only the row knew of the versions that were deleted before it. */
void versions_note_last_row(struct fsm *f, struct inode *dir, const struct version_row *row)
{
    const bool has_gap = row->gap_from && row->gap_from < row->time;
    const uint64_t from = has_gap ? row->gap_from : MAX(row->time, UINT64_C(1)), until = MAX(has_gap ? row->time : 0, row->hole_to);

    if (fsm_level(f) >= LEVEL_POSIX && note_departure(f, dir, from, until))
        effect_add(f, FSM_LINKS_CHANGED, dir->ino, 0);
}

/* Until when the trash entry @t, whose inode is @in, was or contained a file without a row. */
static uint64_t rowless_until(const struct fsm_trash *t, const struct inode *in)
{
    return S_ISDIR(in->mode) ? in->last_trashed : t->superseded ? 0 : t->removed;
}

void versions_note_trashed(struct fsm *f, struct inode *dir, const struct fsm_trash *t, const struct inode *in)
{
    if (fsm_level(f) < LEVEL_POSIX || !rowless_until(t, in) || !versioned_root(f, dir))
        return;
    dir->last_trashed = MAX(dir->last_trashed, rowless_until(t, in));
    (void)lost_from_lower(dir, present_since(f, in));
}

/* A deleted directory was in a bucket if it has noted such a file. Its trash item then shows the record. */
void versions_note_untrashed(struct fsm *f, struct inode *dir, const struct fsm_trash *t, const struct inode *in)
{
    const uint64_t time = rowless_until(t, in);

    if (fsm_level(f) < LEVEL_POSIX || !time || (dir->nlink ? !versioned_root(f, dir) : !dir->last_trashed))
        return;
    if (note_departure(f, dir, present_since(f, in), time) && dir->nlink)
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
