/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Serves the WebDAV method COPY for a file or a tree; with Depth: 0 a directory is copied without its entries. At most COPIES_MAX copies
 * run at a time, and further ones get 503. transfer.h finds the source and the destination, and pathfs/copy.h copies the data.
 *
 * The whole copy is built in a private staging directory that has the mode and default ACL of the destination's parent, so that the copy
 * inherits what it would inherit there. If the request's precondition still holds for the source, one rename then gives the copy its name.
 * What had that name goes to the trash under its own path, and a replaced file passes on its owner, mode and ACL.
 */
#include <string.h>

#include "gateway/files/cleanup.h"
#include "gateway/files/restore_limits.h"
#include "gateway/files/transfer.h"
#include "namespace/acl.h"
#include "pathfs/copy.h"

#define COPIES_MAX 8 /* Each has up to 8 files in hand, and 8 MiB for each of those that are large. */
#define STAGED "copy" /* its name in the staging directory */

static int create_staging(struct transfer *t, struct pathfs_copy *c)
{
    struct fiber *f = t->rq->f;
    const struct node *model = &t->to_dir;
    struct wire_str acl;
    int r = cleanup_staging_dir(f, t->rq->files, model->mode & (0777 | S_ISGID), pathfs_new_owner(t->move.user, model), &c->into,
                                &c->discards);

    if (r < 0 || !model->xattrs)
        return r;
    r = pathfs_getxattr(f, model->ino, ACL_DEFAULT, &acl);
    return r == -TC_E_NODATA ? 0 : r < 0 ? r : pathfs_setxattr(f, c->into.ino, ACL_DEFAULT, acl, 0);
}

/* The request's condition held before the copy began. If it still holds, the copy is of the version that the request named. */
static int check_source(const struct transfer *t)
{
    struct node now;
    int r;

    if (!expected_is_set(&t->move.from.expect))
        return 0;
    r = pathfs_getattr(t->rq->f, t->source.ino, &now);
    return pathfs_is_gone(r) || (r == 0 && !node_satisfies(&now, &t->move.from.expect)) ? -TC_E_CHANGED : r;
}

/* A file that is replaced keeps its owner, mode and ACL, as with PUT. */
static int inherit_permissions(struct fiber *f, const struct node *copy, const struct node *old)
{
    const struct setattr_req set = {.ino = copy->ino, .mask = SET_MODE | SET_UID | SET_GID, .mode = old->mode & 0777, .uid = old->uid,
                                    .gid = old->gid};
    struct wire_str acl = wire_str_of("");
    int r;

    if (!S_ISREG(copy->mode) || !S_ISREG(old->mode))
        return 0;
    r = pathfs_getxattr(f, old->ino, ACL_ACCESS, &acl);
    r = r < 0 && r != -TC_E_NODATA ? r : pathfs_setxattr(f, copy->ino, ACL_ACCESS, acl, 0);
    return r < 0 ? r : pathfs_setattr(f, &set);
}

/* Copying one file out of a snapshot is a way to restore it. */
static int withhold(const struct transfer *t, struct s3_limits *limits)
{
    struct pathfs_path to;
    int r;

    if (!S_ISREG(t->source.mode))
        return 0;
    r = files_resolve(t->rq, t->to_path, PATHFS_PARENT, &to);
    to.node = t->move.target;
    return r < 0 ? r : replacement_limits_withhold(t->rq, &to, t->from_path, limits);
}

static int rename_copy(struct transfer *t, uint64_t staging)
{
    const struct pathfs_name source = t->move.from;
    struct s3_limits limits;
    struct node copy;
    int r = pathfs_lookup(t->rq->f, 0, staging, STAGED, &copy);

    while (r == 0) {
        t->move.from = (struct pathfs_name){.dir = staging, .name = STAGED};
        r = inherit_permissions(t->rq->f, &copy, &t->move.target);
        r = r < 0 ? r : replacement_limits_find(t->rq, NULL, &t->move.target, &limits);
        r = r < 0 ? r : withhold(t, &limits);
        r = r < 0 ? r : replacement_limits_apply(t->rq->f, copy.ino, &limits);
        r = r < 0 ? r : pathfs_move(t->rq->f, &t->move);
        t->move.from = source;
        if (r != PATHFS_MOVE_AGAIN)
            break;
        r = transfer_check(t);
    }
    return r;
}

static int copy(struct transfer *t)
{
    struct exchange *x = t->rq->x;
    const char *depth = exchange_header(x, "Depth");
    struct pathfs_copy c = {.top = t->move.top, .source = t->move.from, .destination = t->to_dir.ino,
                            .shallow = depth && strcmp(depth, "0") == 0};
    size_t mark = fiber_mark(t->rq->f);
    int r = create_staging(t, &c);
    bool is_device;

    r = r < 0 ? r : pathfs_copy_tree(t->rq->f, &c, t->source.ino, STAGED);
    if (r == -TC_E_CHANGED && !expected_is_set(&t->move.from.expect))
        r = files_overwritten(x);
    is_device = r == -TC_E_PERM; /* From the rename, that error means a locked destination. */
    r = r < 0 ? r : check_source(t);
    r = r < 0 ? r : rename_copy(t, c.into.ino);
    fiber_release(t->rq->f, mark);
    if (is_device)
        return exchange_error(x, 409, "device", "copy it through a mount, as root", "cannot copy the device file %s", c.culprit);
    if (r == -TC_E_LIMIT)
        return exchange_error(x, 409, "too_deep", "copy it through a mount", "the directories are nested too deeply to be copied");
    return r;
}

int files_copy(struct request *rq, const struct path *path)
{
    struct transfer t = {.rq = rq, .copies = true};
    int r;

    if (rq->files->copies == COPIES_MAX)
        return exchange_error(rq->x, 503, "busy", "try again when one of them has finished", "%u copy operations are already in progress",
                              COPIES_MAX);
    rq->files->copies++;
    r = transfer_find(&t, path);
    r = r < 0 ? r : copy(&t);
    rq->files->copies--;
    return transfer_respond(&t, r);
}
