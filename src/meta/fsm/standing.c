/* SPDX-License-Identifier: Apache-2.0 */
/* Implements standing.h. This is the only file that turns a file or directory into an orphan. */
#include "meta/fsm/standing.h"

static void orphan_add(struct fsm *f, const struct inode *in)
{
    row_put(f, key_u64(TAB_ORPHAN, in->ino), "", 0);
    effect_add(f, FSM_ORPHANED, in->ino, 0);
}

void inode_release(struct fsm *f, struct inode *in)
{
    switch (inode_standing(in)) {
    case STANDING_LINKED:
    case STANDING_TRASHED_TREE:
    case STANDING_TRASHED:
    case STANDING_VERSION:
        break;
    case STANDING_ORPHAN:
        orphan_add(f, in);
        break;
    case STANDING_FROZEN: /* Only a corrupt row can have led to it. */
        io_fail(f, -TC_E_DAMAGED);
        break;
    }
}

static void absence_add(struct fsm *f, struct inode *in, uint64_t from, uint64_t to)
{
    if (S_ISDIR(in->mode) && !in->absent_to)
        dir_skips_end(f, in);
    in->absent_from = in->absent_from ? MIN(in->absent_from, from) : from;
    in->absent_to = to;
    inode_touch(f, in);
}

void inode_returns(struct fsm *f, struct inode *in, uint64_t since)
{
    if (fsm_level(f) >= LEVEL_POSIX)
        absence_add(f, in, since, f->now);
}

/* A directory that was created later can still have been given files that had returned, but those have inherited it themselves. */
void inode_inherit_absence(struct fsm *f, struct inode *to, const struct inode *in, const struct inode *dir)
{
    FOR_EACH_ANCESTOR(at, f, fsm_level(f) >= LEVEL_POSIX ? dir : NULL, ANCESTRY_LINKED, 0) {
        if (at->absent_to && in->btime <= at->absent_to)
            absence_add(f, to, at->absent_from, MAX(to->absent_to, at->absent_to));
    }
}

/* The `parent` of a file is the sum of the directories of its names (PROTOCOL 11.7), which may be the number of any inode. */
static uint64_t parent_of(const struct inode *in)
{
    return S_ISDIR(in->mode) || in->nlink == 1 ? in->parent : 0;
}

static uint64_t ino_above(const struct inode *in, enum ancestry rule)
{
    const enum inode_standing standing = inode_standing(in);
    const bool has_links = standing == STANDING_LINKED || standing == STANDING_TRASHED_TREE;

    switch (rule) {
    case ANCESTRY_LINKED:
        return standing == STANDING_LINKED ? parent_of(in) : 0;
    case ANCESTRY_TREES:
        return has_links ? parent_of(in) : 0;
    case ANCESTRY_FORMER:
        return parent_of(in);
    case ANCESTRY_COUNTED:
        return in->home;
    case ANCESTRY_OWNED:
        return !has_links ? in->deleted_in : !S_ISDIR(in->mode) && in->home ? in->home : parent_of(in);
    }
    return 0;
}

struct inode *dir_above(struct fsm *f, const struct inode *in, enum ancestry rule)
{
    const uint64_t ino = in->ino == INO_ROOT ? 0 : ino_above(in, rule);

    return ino ? fsm_inode_get(f, ino) : NULL;
}

bool ancestors_include(struct fsm *f, const struct inode *in, enum ancestry rule, uint64_t ino)
{
    FOR_EACH_ANCESTOR(at, f, in, rule, ino) {
        if (at->ino == ino)
            return true;
    }
    return false;
}

const struct inode *dir_top(struct fsm *f, const struct inode *dir)
{
    FOR_EACH_ANCESTOR(at, f, dir, ANCESTRY_LINKED, 0) {
        if (at->ino == INO_ROOT || !inode_is(at, STANDING_LINKED))
            return at;
    }
    return NULL;
}
