/* SPDX-License-Identifier: Apache-2.0 */
/* Implements restore_limits.h. */
#include "gateway/files/restore_limits.h"

#include <string.h>

#include "common/wire/schedule.h"
#include "gateway/home.h"
#include "namespace/xattr_cache.h"

/* Returns 1 if @node has the attribute, and otherwise 0 or an error. */
static int read_xattr(struct fiber *f, const struct node *node, const char *name, struct wire_str *out)
{
    int r = node->xattrs ? pathfs_getxattr(f, node->ino, name, out) : -TC_E_NODATA;

    return r == -TC_E_NODATA ? 0 : r < 0 ? r : 1;
}

/* Returns 1 if @limits change the record of @node, and sets @out to the result. */
static int read_limited(struct fiber *f, const struct node *node, const struct s3_limits *limits, struct wire_str *out)
{
    struct wire_str record = wire_str_of("");
    int r = read_xattr(f, node, XATTR_S3_RECORD, &record);
    const size_t size = record.n + S3_WITHHELD_LINE_MAX;
    char *text;

    if (r < 0)
        return r;
    text = memcpy(fiber_alloc(f, size, NULL), record.p, record.n);
    *out = (struct wire_str){text, (uint32_t)s3_record_limit(text, record.n, size, limits)};
    return out->n != record.n || memcmp(text, record.p, record.n) != 0;
}

/* Returns 0 to continue with the next directory. */
typedef int visit_fn(struct fiber *f, const struct node *dir, void *arg);

static int visit_path(struct fiber *f, const struct pathfs_path *p, visit_fn *visit, void *arg)
{
    int r = 0;

    for (unsigned i = 0; r == 0 && i < p->depth; i++)
        r = visit(f, &p->dirs[i], arg);
    return r;
}

/* The bucket may also be above the directory to which the user is confined. */
static int visit_ancestors(struct request *rq, const struct pathfs_path *at, visit_fn *visit, void *arg)
{
    static const struct user unconfined = {.role = ROLE_READ};
    const struct path *home = &exchange_user(rq->x)->root;
    struct pathfs_path above;
    int r = visit_path(rq->f, at, visit, arg);

    if (r != 0 || home->n == 0)
        return r;
    r = home_resolve(rq->f, &unconfined, home, (struct pathfs_how){0}, &above);
    return r < 0 ? r : visit_path(rq->f, &above, visit, arg);
}

static int has_bucket_acl(struct fiber *f, const struct node *dir, void *arg TC_UNUSED)
{
    return read_xattr(f, dir, XATTR_S3_BUCKET_ACL, &(struct wire_str){0});
}

static int read_seal_time(struct fiber *f, const struct node *dir, const char *name, uint64_t *out)
{
    struct wire_str seal = {0};
    const int r = read_xattr(f, dir, name, &seal);

    *out = r > 0 ? strtoull(seal.p, NULL, 10) : 0;
    return MIN(r, 0);
}

static int note_newest_grant(struct fiber *f, const struct node *dir, void *arg)
{
    struct s3_grant_times times = {0};
    uint64_t *newest = arg;
    int r = read_seal_time(f, dir, S3_SEAL_PREFIX "acl", &times.acl);

    r = r < 0 ? r : read_seal_time(f, dir, S3_SEAL_PREFIX "policy", &times.policy);
    r = r < 0 ? r : read_seal_time(f, dir, S3_SEAL_PREFIX "public-access-block", &times.unblocked);
    *newest = MAX(*newest, s3_newest_grant(times));
    return r;
}

/* Leaves @out as it is if the directory has no such snapshot. */
static int find_snapshot_time(struct fiber *f, uint64_t dir, const char *name, uint64_t *out)
{
    struct snapshot_list_req req = {.has_ctx = true, .dir = dir};

    for (bool eof = false; !eof;) {
        struct snapshot_list_res res = {0};
        const int r = pathfs_decode_reply(f, PATHFS_CALL(f, tc_leader_request, MSG_SNAPSHOT_LIST, &req, pathfs_on_bytes),
                                          schema_of(MSG_SNAPSHOT_LIST, WIRE_REPLY), &res);

        if (r < 0)
            return r;
        for (const struct snapshot_item *s = res.items.items; s < res.items.items + res.items.n; s++) {
            req.after = s->k;
            if (s->name.n == strlen(name) && memcmp(s->name.p, name, s->name.n) == 0)
                *out = *out ? MIN(*out, s->made) : s->made; /* An ancestor can have a snapshot of the same name. */
        }
        eof = res.eof || res.items.n == 0;
    }
    return 0;
}

int replacement_limits_withhold(struct request *rq, const struct pathfs_path *at, const char *name, struct s3_limits *limits)
{
    uint64_t granted = 0, saved = 0;
    int r = visit_ancestors(rq, at, note_newest_grant, &granted);

    r = r < 0 || !granted ? r : find_snapshot_time(rq->f, pathfs_parent(at)->ino, name, &saved);
    if (granted > saved)
        limits->withheld_until = MAX(limits->withheld_until, granted);
    return r;
}

int replacement_limits_find(struct request *rq, const struct pathfs_path *at, const struct node *present, struct s3_limits *out)
{
    struct wire_str record = {0}, unused;
    int is_public, is_private, in_bucket;

    *out = (struct s3_limits){0};
    if (!S_ISREG(present->mode))
        return 0;
    is_public = read_limited(rq->f, present, &(struct s3_limits){.not_public = true}, &record);
    is_private = is_public < 0 ? is_public : read_xattr(rq->f, present, XATTR_S3_PRIVATE, &unused);
    in_bucket = is_private < 0 ? is_private : at && !(present->mode & S_IROTH) ? visit_ancestors(rq, at, has_bucket_acl, NULL) : 0;
    *out = s3_limits_of(present->mode, is_public > 0, is_private > 0, in_bucket > 0);
    out->withheld_until = s3_record_withheld_until(record.p, record.n);
    return MIN(in_bucket, 0);
}

int replacement_limits_apply(struct fiber *f, uint64_t ino, const struct s3_limits *limits)
{
    struct wire_str record = {0};
    struct node file;
    int r = pathfs_getattr(f, ino, &file);

    if (!S_ISREG(file.mode))
        return r;
    r = limits->not_public || limits->withheld_until ? read_limited(f, &file, limits, &record) : 0;
    if (r > 0)
        r = pathfs_setxattr(f, ino, XATTR_S3_RECORD, record, 0);
    if (r == 0 && (file.mode & limits->withheld))
        r = pathfs_setattr(f, &(struct setattr_req){.ino = ino, .mask = SET_MODE, .mode = file.mode & 07777 & ~limits->withheld});
    return r == 0 && limits->is_private ? pathfs_setxattr(f, ino, XATTR_S3_PRIVATE, wire_str_of("1"), 0) : r;
}
