/* SPDX-License-Identifier: Apache-2.0 */
/* Implements restore_limits.h. */
#include "gateway/files/restore_limits.h"

#include <string.h>

#include "gateway/home.h"

/* Returns 1 if @node has the attribute, and otherwise 0 or an error. */
static int read_xattr(struct fiber *f, const struct node *node, const char *name, struct wire_str *out)
{
    int r = node->xattrs ? pathfs_getxattr(f, node->ino, name, out) : -TC_E_NODATA;

    return r == -TC_E_NODATA ? 0 : r < 0 ? r : 1;
}

/* Returns 1 if @node has the ACL public-read, and sets @out to its record without that. */
static int read_withdrawn(struct fiber *f, const struct node *node, struct wire_str *out)
{
    struct wire_str record = {0};
    int r = read_xattr(f, node, XATTR_S3_RECORD, &record);
    char *text;

    if (r <= 0)
        return r;
    text = memcpy(fiber_alloc(f, record.n + 1, NULL), record.p, record.n);
    *out = (struct wire_str){text, (uint32_t)s3_record_withdraw(text, record.n)};
    return out->n != record.n;
}

static int passes_public_bucket(struct fiber *f, const struct pathfs_path *p)
{
    int r = 0;

    for (unsigned i = 0; r == 0 && i < p->depth; i++)
        r = read_xattr(f, &p->dirs[i], XATTR_S3_BUCKET_ACL, &(struct wire_str){0});
    return r;
}

/* The bucket may also be above the directory to which the user is confined. */
static int in_public_bucket(struct request *rq, const struct pathfs_path *at)
{
    static const struct user unconfined = {.role = ROLE_READ};
    const struct path *home = &exchange_user(rq->x)->root;
    struct pathfs_path above;
    int r = passes_public_bucket(rq->f, at);

    if (r != 0 || home->n == 0)
        return r;
    r = home_resolve(rq->f, &unconfined, home, (struct pathfs_how){0}, &above);
    return r < 0 ? r : passes_public_bucket(rq->f, &above);
}

int replacement_limits_find(struct request *rq, const struct pathfs_path *at, const struct node *present, struct s3_limits *out)
{
    struct wire_str unused;
    int is_public, is_private, in_bucket;

    *out = (struct s3_limits){0};
    if (!S_ISREG(present->mode))
        return 0;
    is_public = read_withdrawn(rq->f, present, &unused);
    is_private = is_public < 0 ? is_public : read_xattr(rq->f, present, XATTR_S3_PRIVATE, &unused);
    in_bucket = is_private < 0 ? is_private : at && !(present->mode & S_IROTH) ? in_public_bucket(rq, at) : 0;
    *out = s3_limits_of(present->mode, is_public > 0, is_private > 0, in_bucket > 0);
    return MIN(in_bucket, 0);
}

int replacement_limits_apply(struct fiber *f, uint64_t ino, const struct s3_limits *limits)
{
    struct wire_str record = {0};
    struct node file;
    int r = pathfs_getattr(f, ino, &file);

    if (!S_ISREG(file.mode))
        return r;
    r = limits->not_public ? read_withdrawn(f, &file, &record) : 0;
    if (r > 0)
        r = pathfs_setxattr(f, ino, XATTR_S3_RECORD, record, 0);
    if (r == 0 && (file.mode & limits->withheld))
        r = pathfs_setattr(f, &(struct setattr_req){.ino = ino, .mask = SET_MODE, .mode = file.mode & 07777 & ~limits->withheld});
    return r == 0 && limits->is_private ? pathfs_setxattr(f, ino, XATTR_S3_PRIVATE, wire_str_of("1"), 0) : r;
}
