/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps the cost of a walk towards the root independent of the depth of the tree. Nearly every operation asks which quota or retention
 * applies to a directory, or whether it is in the trash, and most of its ancestors have nothing to contribute to the answer.
 *
 * A directory is *plain* if it has a name in its parent, is counted there (PROTOCOL 15.1), has no quota, retention, storage class or
 * snapshots of its own, is not the top of a protected tree, has never had an owner or an absence (14.4), and has never moved while a
 * snapshot saw it. dir_skip() passes over a run of plain directories, and leaves a shortcut to the end of the run in each of their cached
 * inodes.
 *
 * Shortcuts are not replicated and never change a result. One becomes wrong only if a directory that it passes over stops being plain,
 * which includes every move, and dir_skips_end() must be called then. If the directory at its end becomes plain, the walk just continues.
 */
#include "common/base/work.h"
#include "meta/fsm/fsm_int.h"
#include "meta/fsm/standing.h"

bool dir_is_plain(struct fsm *f, const struct inode *dir)
{
    return inode_is(dir, STANDING_LINKED) && S_ISDIR(dir->mode) && dir->home && dir->home == dir->parent && !dir->moved &&
           !ino_is_view(dir->ino) && !quota_limits_of(f, dir->ino) && !trash_own_retention(f, dir->ino, &(uint64_t){0}) &&
           !fsm_has_snapshots(f, dir->ino) && !dir->versioning && !dir->lock && !dir->owner_serial && !dir->class_id && !dir->absent_to;
}

static struct inode *next_above(struct fsm *f, const struct inode *dir, uint64_t stop)
{
    const struct dir_shortcut *s = &dir->shortcuts[stop != 0];

    return fsm_inode_get(f, s->to && s->tree_version == f->tree_version && s->stop == stop ? s->to : dir->parent);
}

static const struct inode *skip(struct fsm *f, const struct inode *dir, uint64_t stop, const struct work_budget *budget)
{
    const struct inode *end = dir;

    if (!dir_is_plain(f, dir) || dir->ino == stop)
        return dir;
    if (stop && !dir_is_plain(f, fsm_inode_get(f, stop)))
        stop = 0; /* Every walk stops there. */
    do {
        work_count(WORK_ITEMS, 1);
        end = next_above(f, end, stop);
    } while (dir_is_plain(f, end) && end->ino != stop && (!budget || work_left(budget)));
    for (struct inode *at = end ? fsm_inode_get(f, dir->ino) : NULL, *next; at && at != end; at = next) {
        next = next_above(f, at, stop);
        at->shortcuts[stop != 0] = (struct dir_shortcut){.tree_version = f->tree_version, .stop = stop, .to = end->ino};
    }
    return end;
}

const struct inode *dir_skip(struct fsm *f, const struct inode *dir, uint64_t stop)
{
    return skip(f, dir, stop, NULL);
}

const struct inode *dir_skip_within(struct fsm *f, const struct inode *dir, const struct work_budget *budget)
{
    return skip(f, dir, 0, budget);
}

void dir_skips_end(struct fsm *f, struct inode *dir)
{
    if (dir && dir->size == 0) /* No other directory's shortcut passes over an empty one. */
        memset(dir->shortcuts, 0, sizeof(dir->shortcuts));
    else
        f->tree_version++;
}
