/* SPDX-License-Identifier: Apache-2.0 */
/* The hooks through which the resolver checks permissions, and the retry loop around a call. */
#include "lib/path.h"

#include <limits.h>
#include <string.h>

#define ATTEMPTS_MAX 100 /* Each retry needs another deletion, unless the connection's root directory itself is gone. */

static int check_search(struct fiber *f TC_UNUSED, const struct pathfs_path *p)
{
    return access_check(p->how.arg, pathfs_parent(p), X_OK);
}

static int check_snapshot(struct fiber *f TC_UNUSED, const struct pathfs_path *p)
{
    return tc_is_snapshots(pathfs_parent(p)->ino) ? access_snapshot(p->how.arg, p->node.ino) : 0;
}

static int check_follow(struct fiber *f TC_UNUSED, const struct pathfs_path *p)
{
    return access_follow(p->how.arg, pathfs_parent(p), &p->node);
}

static int resolve(const struct call *c, const char *text, unsigned flags, struct pathfs_path *out)
{
    static const struct pathfs_hooks hooks = {.search = check_search, .found = check_snapshot, .follow = check_follow};
    const struct pathfs_how how = {.flags = PATHFS_IN_ROOT | flags, .hooks = &hooks, .arg = (void *)c};
    struct node root;
    int r;

    if (!text || !*text)
        return text ? -ENOENT : -EFAULT;
    r = strnlen(text, PATH_MAX) == PATH_MAX ? -ENAMETOOLONG : pathfs_getattr(c->f, c->fs->root, &root);
    return r < 0 ? r : pathfs_resolve(c->f, &root, text, &how, out);
}

int path_parent(const struct call *c, const char *text, struct pathfs_path *out)
{
    return resolve(c, text, PATHFS_PARENT, out);
}

int path_resolve(const struct call *c, const char *text, unsigned flags, struct pathfs_path *out)
{
    int r = flags & ~TERCET_NOFOLLOW ? -EINVAL : resolve(c, text, flags ? 0 : PATHFS_FOLLOW, out);

    return r == 0 && out->slash && !S_ISDIR(out->node.mode) ? -ENOTDIR : r;
}

static int retry(const struct call *c)
{
    size_t mark = fiber_mark(c->f);

    for (unsigned i = 0; i < ATTEMPTS_MAX; i++) {
        int r = c->attempt(c);

        if (r >= 0 || tc_error_to_errno(r) != ESTALE)
            return r;
        fiber_release(c->f, mark);
    }
    return -ENOENT;
}

int path_run(call_fn *fn, struct call c)
{
    int r = connection_check(c.fs);

    c.attempt = fn;
    return r < 0 ? r : connection_run(retry, c);
}

struct tc_cred path_creator(const struct call *c)
{
    return (struct tc_cred){.uid = c->fs->settings.who.uid, .gid = c->fs->settings.who.gid, .umask = c->fs->settings.umask};
}

struct tercet_stat path_stat_of(const struct node *node)
{
    return (struct tercet_stat){.ino = node->ino, .size = node->size, .blocks = node->blocks * (BLOCK_SIZE / 512), .rdev = node->rdev,
                                .atime_ns = node->atime, .mtime_ns = node->mtime, .ctime_ns = node->ctime, .mode = node->mode,
                                .nlink = node->nlink, .uid = node->uid, .gid = node->gid};
}
