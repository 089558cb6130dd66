/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps a version as private as its directories made it (PROTOCOL 20.7). A noncurrent version is in no directory, and by the time it
 * returns, those on its path may have been deleted and created again with other permissions.
 *
 * A version records a hash of the barrier (fsm_barrier.h) of its bucket, and of the directories on its path that admit fewer than the top.
 */
#include "meta/fsm/fsm_barrier.h"
#include "meta/fsm/standing.h"
#include "meta/versions/version_rows.h"

#define BARRIER_NONE 1 /* 0 means that the version lost its name below LEVEL_POSIX. */

static uint64_t hash_add(uint64_t barrier, const struct dir_access *dir)
{
    const uint32_t words[] = {htole32(dir->mode & DIR_ADMITS), htole32(dir->uid), htole32(dir->gid)};

    return XXH3_64bits_withSeed(words, sizeof(words), barrier ^ dir->acl_hash) | 2;
}

/* Whether @dir admits all users whom the @top of the bucket admits. */
static bool is_as_open(const struct dir_access *top, const struct dir_access *dir)
{
    return dir_access_is_open(dir) || (!top->acl_hash && !dir->acl_hash && !(top->mode & ~dir->mode & DIR_ADMITS) && dir->gid == top->gid &&
                                       (dir->uid == top->uid || top->uid == 0));
}

/* The length of a key limits the depth. @out_newest is the time at which the youngest directory below @root was created. */
static uint64_t barrier_of(struct fsm *f, const struct inode *root, const struct inode *dir, uint64_t *out_newest)
{
    const struct barrier above = barrier_at(f, root);
    const struct dir_access top = inode_access(f, root);
    uint64_t barrier = BARRIER_NONE;

    for (uint32_t i = 0; i < above.n; i++)
        barrier = hash_add(barrier, &above.dirs[i]);
    for (*out_newest = 0; dir && dir != root; dir = dir_above(f, dir, ANCESTRY_LINKED)) {
        const struct dir_access access = inode_access(f, dir);

        barrier = is_as_open(&top, &access) ? barrier : hash_add(barrier, &access);
        *out_newest = MAX(*out_newest, dir->btime);
    }
    return barrier;
}

uint64_t version_barrier_join(uint64_t own, uint64_t later)
{
    if (later <= BARRIER_NONE || later == own)
        return own;
    return own == BARRIER_NONE ? later : (own ^ later) | 2; /* No path has both. */
}

void version_leaves(struct fsm *f, const struct version_key *k, const struct inode *dir)
{
    const uint64_t ino = fsm_level(f) >= LEVEL_POSIX ? version_row_find(f, k, 0).ino : 0;
    struct inode *in = ino ? fsm_inode_get(f, ino) : NULL;

    if (!in)
        return;
    in->barrier = barrier_of(f, k->root, dir, &(uint64_t){0});
    inode_dirty(f, in);
}

bool version_enters(struct fsm *f, const struct version_key *k, const struct inode *dir, bool is_own, struct inode *in, uint64_t superseded)
{
    const struct setattr_req chmod = {.ino = in->ino, .mask = SET_MODE, .mode = in->mode & 07700};
    uint64_t newest, barrier;
    bool closes;

    if (fsm_level(f) < LEVEL_POSIX)
        return false;
    barrier = barrier_of(f, k->root, dir, &newest);
    closes = (in->mode & 077) && (in->barrier ? in->barrier != BARRIER_NONE && in->barrier != barrier : !is_own || newest > superseded);
    in->barrier = 0;
    inode_dirty(f, in);
    if (closes && op_setattr(f, &chmod, &(struct stream_op){0}) < 0)
        io_fail(f, -TC_E_DAMAGED);
    return closes;
}
