/* SPDX-License-Identifier: Apache-2.0 */
/* Implements restore_limits.h. */
#include "gateway/files/restore_limits.h"

#include <string.h>

#include "common/wire/messages/schedule.h"
#include "gateway/files/handlers.h"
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

/* A search for the newest grant within a period. */
struct period {
    uint64_t from, to, granted;
    bool has_acl;
};

static int note_grant(struct fiber *f, const struct node *dir, void *arg)
{
    struct s3_grant_times times = {0};
    struct period *p = arg;
    int r = read_seal_time(f, dir, S3_SEAL_PREFIX "acl", &times.acl);

    r = r < 0 ? r : read_seal_time(f, dir, S3_SEAL_PREFIX "policy", &times.policy);
    r = r < 0 ? r : read_seal_time(f, dir, S3_SEAL_PREFIX "public-access-block", &times.unblocked);
    p->granted = MAX(p->granted, s3_grant_within(times, p->from, p->to));
    p->has_acl = p->has_acl || times.acl;
    return r;
}

/* A search for the newest grant above @at at whose time a file was absent, alone or with a directory. */
struct missed {
    struct request *rq;
    const struct pathfs_path *at;
    uint64_t btime, granted;
};

static int note_absence(struct fiber *f TC_UNUSED, const struct node *node, void *arg)
{
    struct missed *m = arg;
    struct period p = {.from = node->absent_from, .to = node->absent_to, .granted = m->granted};
    const int r = p.to && m->btime <= p.to ? visit_ancestors(m->rq, m->at, note_grant, &p) : 0;

    m->granted = p.granted;
    return r;
}

static int find_missed_grant(struct request *rq, const struct pathfs_path *at, const struct pathfs_path *file, uint64_t *out)
{
    struct missed m = {.rq = rq, .at = at};
    int r = note_absence(rq->f, &file->node, &m);

    m.btime = file->node.btime;
    r = r < 0 ? r : visit_ancestors(rq, file, note_absence, &m);
    *out = m.granted;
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

/* The time of the snapshot that @path, which leads to @source, passes through. Leaves @out as it is if that is unknown. */
static int find_source_time(struct fiber *f, const struct path *path, const struct pathfs_path *source, uint64_t *out)
{
    unsigned live = source->depth;

    while (live > 0 && ino_is_view(source->dirs[live - 1].ino))
        live--;
    for (unsigned i = 0; live > 0 && i + 1 < path->n; i++) {
        if (strcmp(path->names[i], SNAPSHOTS_NAME) == 0)
            return find_snapshot_time(f, source->dirs[live - 1].ino, path->names[i + 1], out);
    }
    return 0;
}

int replacement_limits_withhold(struct request *rq, const struct pathfs_path *at, const struct path *from, struct s3_limits *limits)
{
    struct period newest = {.to = UINT64_MAX};
    struct pathfs_path source;
    uint64_t saved = 0, missed = 0;
    int r = visit_ancestors(rq, at, note_grant, &newest);

    if (r < 0 || !newest.granted)
        return r;
    r = files_resolve(rq, from, 0, &source);
    r = r < 0 ? r : find_missed_grant(rq, at, &source, &missed);
    if (r == 0 && ino_is_view(source.node.ino)) {
        r = find_source_time(rq->f, from, &source, &saved);
        /* A file that is gone may have been made private before it was deleted. */
        missed = newest.granted > saved || (newest.has_acl && !at->node.ino) ? newest.granted : missed;
    }
    limits->withheld_until = MAX(limits->withheld_until, missed);
    return r;
}

/* The files in a directory are not examined. Any of them may have been deleted before a grant that is newer than the directory. */
static int find_withholding_grant(struct request *rq, const struct pathfs_path *at, struct period *p)
{
    struct wire_str record = {0};
    int r;

    if (S_ISDIR(at->node.mode)) {
        *p = (struct period){.from = at->node.btime, .to = UINT64_MAX};
        r = note_grant(rq->f, &at->node, p);
        return r < 0 ? r : visit_ancestors(rq, at, note_grant, p);
    }
    r = S_ISREG(at->node.mode) ? read_limited(rq->f, &at->node, &(struct s3_limits){.not_public = true}, &record) : 1;
    if (r != 0)
        return r;
    p->to = s3_record_withheld_until(record.p, record.n);
    r = find_missed_grant(rq, at, at, &p->granted);
    return r < 0 || !p->to ? r : visit_ancestors(rq, at, note_grant, p);
}

json_t *replacement_report_withheld(struct request *rq, const struct path *path, json_t *report)
{
    struct period p = {0};
    struct pathfs_path at;

    if (files_resolve(rq, path, 0, &at) == 0 && find_withholding_grant(rq, &at, &p) == 0 && p.granted)
        json_object_set_new(report, "withheld", json_string("the bucket's ACL or policy does not cover restored files that were absent "
                                                            "when it was put; put it again to publish them"));
    return report;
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
