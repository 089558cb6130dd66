/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Shares in the state machine (PROTOCOL 12.5). A share is a directory tree to which a client key can be confined.
 *
 * The number of the share is part of the number of every inode in it, so storage nodes, which know no file names, can enforce the
 * confinement too. Everything below a share's directory belongs to the share, and nothing else does. These functions maintain that
 * invariant: they assign the inode numbers, refuse renames and links across the boundary, and resolve the directory that a client mounts.
 *
 * A share is made by a mkdir that asks for one, and shares cannot be nested. For the list of keys, fsm_path() tells whether a share's
 * directory has been moved or deleted since its key was made.
 */
#include <stdio.h>

#include "common/base/test_rules.h"
#include "meta/fsm/fsm_int.h"

int share_check(const struct fsm *f, const struct make_req *req)
{
    if (!req->share)
        return 0;
    if (!S_ISDIR(req->mode) || ino_share(req->parent) || fsm_level(f) < LEVEL_SHARES)
        return -TC_E_INVAL;
    return f->shares < SHARES_MAX ? 0 : -TC_E_LIMIT;
}

uint64_t share_ino(struct fsm *f, const struct make_req *req, const struct inode *dir, uint64_t count)
{
    if (req->share)
        return ino_made_in(count, ++f->shares << INO_SHARE_SHIFT);
    return TC_RULE(SHARE_MADE) ? ino_made_in(count, dir->ino) : count;
}

int share_border(uint64_t a, uint64_t b)
{
    if (ino_is_view(a) || ino_is_view(b)) /* A snapshot cannot be changed anyway. */
        return 0;
    return ino_share(a) == ino_share(b) || !TC_RULE(SHARE_BORDER) ? 0 : -TC_E_XDEV;
}

int share_resolve(struct fsm *f, struct wire_str path, uint64_t *ret_ino)
{
    const struct key_info *k = keys_find(f, f->asker);
    const struct inode *root;

    if (!k || !k->root)
        return path_resolve(f, INO_ROOT, path, ret_ino);
    root = fsm_inode_get(f, k->root);
    if (!root || root->nlink == 0)
        return -TC_E_NOENT;
    if (path_resolve(f, INO_ROOT, path, ret_ino) == 0 && ino_share(*ret_ino) == ino_share(k->root))
        return 0;
    return path_resolve(f, k->root, path, ret_ino); /* The reply thus reveals nothing about what exists outside the share. */
}

struct wire_str fsm_path(struct fsm *f, uint64_t ino, struct wire_str was, struct wire_arena *a)
{
    const struct inode *in;
    uint64_t there;
    char *text;
    int n;

    inode_cache_trim(f);
    if (path_resolve(f, INO_ROOT, was, &there) == 0 && there == ino)
        return was;
    in = fsm_inode_get(f, ino);
    f->io_error = 0;
    text = wire_arena_alloc(a, was.n + 16);
    if (!text)
        return was;
    n = snprintf(text, was.n + 16, "%s, was %.*s", in && in->nlink ? "moved" : "gone", (int)was.n, was.p ? was.p : "");
    return (struct wire_str){text, (uint32_t)n};
}
