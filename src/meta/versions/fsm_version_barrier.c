/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps a version as private as its directories made it (PROTOCOL 20.7). A noncurrent version is in no directory, and by the time it
 * returns, those on its path may have been deleted and created again with other permissions.
 *
 * The *barrier* of a path is a hash of the top of the bucket, unless that admits everybody, and of the directories on it that admit fewer.
 */
#include "meta/fsm/standing.h"
#include "meta/versions/version_rows.h"

#define BARRIER_NONE 1 /* 0 means that the version lost its name below LEVEL_POSIX. */
#define ADMITS ((uint32_t)(S_IRGRP | S_IXGRP | S_IROTH | S_IXOTH))

static bool acl_get(struct fsm *f, const struct inode *dir, struct kv_value *out)
{
    return dir->xattrs && row_get(f, key_xattr(dir->ino, wire_str_of(ACL_ACCESS)), out) == 0;
}

/* @top is the top of the bucket, or NULL if its mode does not show whom it admits. */
static uint64_t barrier_add(struct fsm *f, uint64_t barrier, const struct inode *top, const struct inode *dir)
{
    const uint32_t words[] = {htole32(dir->mode & ADMITS), htole32(dir->uid), htole32(dir->gid)};
    const bool is_like_top = top && !(top->mode & ~dir->mode & ADMITS) && dir->gid == top->gid && (dir->uid == top->uid || top->uid == 0);
    const bool is_as_open = (dir->mode & ADMITS) == ADMITS || is_like_top;
    struct kv_value acl = {0};

    if (acl_get(f, dir, &acl) || !is_as_open)
        barrier = XXH3_64bits_withSeed(acl.data, acl.len, XXH3_64bits_withSeed(words, sizeof(words), barrier)) | 2;
    kv_value_free(&acl);
    return barrier;
}

/* The length of a key limits the depth. @out_newest is the time at which the youngest directory below @root was created. */
static uint64_t barrier_of(struct fsm *f, const struct inode *root, const struct inode *dir, uint64_t *out_newest)
{
    struct kv_value acl = {0};
    const struct inode *top = acl_get(f, root, &acl) ? NULL : root;
    uint64_t barrier = barrier_add(f, BARRIER_NONE, NULL, root);

    kv_value_free(&acl);
    for (*out_newest = 0; dir && dir != root; dir = dir_above(f, dir, ANCESTRY_LINKED)) {
        barrier = barrier_add(f, barrier, top, dir);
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
