/* SPDX-License-Identifier: Apache-2.0 */
/* The conditions of a request are evaluated on its resolved key, and the rename fails unless the key still has that version. */
#include "gateway/s3/objects/commit.h"

#include "client/clock.h"
#include "gateway/home.h"
#include "gateway/http/types.h"
#include "gateway/s3/body.h"
#include "gateway/s3/buckets/modes.h"
#include "gateway/s3/buckets/public.h"
#include "gateway/s3/objects/directory.h"
#include "gateway/s3/objects/empty_tree.h"
#include "gateway/s3/objects/record_cache.h"
#include "gateway/s3/objects/tags.h"
#include "gateway/s3/objects/verify.h"
#include "gateway/s3/rights.h"
#include "gateway/s3/versions/lock.h"
#include "gateway/s3/versions/select.h"

#define ATTEMPTS_MAX 100
#define QUOTA_CHECKED_MIN (UINT64_C(16) << 20) /* the quota is enforced at the rename, which is too late for a large upload */
#define EMPTY_MD5 "d41d8cd98f00b204e9800998ecf8427e"

/* If-None-Match: * needs no condition on the rename, which never replaces a file that the gateway has not seen. */
static bool depends_on_version(const struct s3_request *r)
{
    const char *none_match = s3_header(r, "if-none-match");

    return s3_header(r, "if-match") || (none_match && !etag_any(none_match));
}

static bool replaces_directory(const struct s3_resolved *t)
{
    return !t->path.dir && S_ISDIR(t->last.node.mode);
}

int s3_commit_check_name(struct s3_request *r)
{
    return replaces_directory(r->resolved) ? s3_empty_tree_check(r) : (int)s3_resolved_obstacle(r->resolved);
}

int s3_commit_check(struct s3_request *r)
{
    const char *match = s3_header(r, "if-match"), *none_match = s3_header(r, "if-none-match");
    const struct s3_object *o = s3_resolved_object(r->resolved);
    int status = s3_commit_check_name(r);

    if (status != 0)
        return status;
    if (r->resolved->path.dir && (match || none_match))
        return S3_DIRECTORY_CONDITION;
    if (depends_on_version(r) && tc_client_level(pathfs_of(r->f)->client) < LEVEL_EXPECT)
        return S3_OLD_LEVEL;
    if (o && depends_on_version(r)) {
        s3_verify(r->f, r->s3, &r->resolved->last, r->began);
        if (s3_object_is_unverified(o))
            return S3_UNVERIFIED;
    }
    if (!o && match)
        return S3_NO_KEY;
    if (o && ((match && !s3_object_matches(o, match)) || (none_match && s3_object_matches(o, none_match))))
        return S3_PRECONDITION;
    return (int)s3_may_replace(r->resolved);
}

static int check_space(struct s3_request *r, uint64_t size)
{
    const struct s3_resolved *t = r->resolved;
    const struct s3_object *replaced = s3_key_versioning(t) == VERSIONING_ENABLED ? NULL : s3_resolved_object(t);
    const uint64_t growth = size - (replaced ? MIN(size, s3_object_size(replaced)) : 0);
    const int status = PATHFS_CALL(r->f, tc_check_space, t->steps[MIN(t->n_steps, t->path.n) - 1].ino, growth, pathfs_on_status);

    return status == -TC_E_NOSPC ? S3_NO_ROOM : status;
}

int s3_commit_prepare(struct s3_request *r, uint64_t size, struct pathfs_temp **ret_temp)
{
    int status;

    size = size == S3_LENGTH_UNKNOWN ? 0 : size;
    if (r->s3->files->upload_max && size > r->s3->files->upload_max)
        return S3_TOO_LARGE;
    s3_scratch_prepare(r->s3);
    status = size >= QUOTA_CHECKED_MIN ? check_space(r, size) : 0;
    return status ? status : pathfs_temp_create(r->f, 0, ret_temp);
}

static int check_target(void *arg, const struct node *target, struct expected *ret_expect)
{
    const struct s3_request *r = arg;
    const struct node *seen = &r->resolved->last.node;
    bool conditional = s3_header(r, "if-match") || s3_header(r, "if-none-match") || s3_must_not_replace(r->resolved);

    if ((target->ino && !S_ISREG(target->mode)) ||
        (conditional && (target->ino != seen->ino || target->ctime != seen->ctime || target->size != seen->size)))
        return -TC_E_CHANGED;
    *ret_expect = conditional ? node_expected(target) : (struct expected){0};
    return 0;
}

/* An upload without an ACL inherits private from the object that it replaces, even if a later public-read has overridden it there. */
static int must_be_closed(struct s3_request *r, bool *out)
{
    const struct node *old = &r->resolved->last.node;
    int status = s3_modes_matter(r->resolved, out);

    if (!*out || r->acl == S3_ACL_PRIVATE)
        return status;
    status = S_ISREG(old->mode) && old->xattrs ? pathfs_getxattr(r->f, old->ino, XATTR_S3_PRIVATE, &(struct wire_str){0}) : -TC_E_NODATA;
    *out = status == 0;
    return status == -TC_E_NODATA ? 0 : status;
}

static int publish_file(struct s3_request *r, struct pathfs_temp *temp, struct s3_object *o)
{
    const struct s3_resolved *t = r->resolved;
    struct pathfs_publication p = {.dir = &t->steps[t->path.n - 1], .name = t->path.names[t->path.n - 1], .user = user_identity(r->user),
                                   .check = check_target, .arg = r, .mtime = &o->node.mtime};
    struct versioning_req version;
    char type[TYPE_SIZE];
    bool closed = false;
    int status = r->acl == S3_ACL_PUBLIC ? 0 : must_be_closed(r, &closed);

    if (status != 0)
        return status;
    p.withheld = closed ? S_IRWXO : 0;
    p.mime_type = type_given(s3_field(&o->record, "content-type"), p.name, type) ? type : NULL;
    if (s3_key_versioning(t)) {
        version = s3_versioning_request(t, VERSIONING_PUT);
        version.lock = r->lock.flags;
        version.retain_until = r->lock.until;
        p.version = &version;
    } else if (r->lock.flags) { /* Another bucket has taken the name during the upload. */
        return S3_LOCK_OFF;
    }
    status = pathfs_publish(r->f, temp, &p);
    o->node.version = p.version ? p.version_id : 0; /* A key sees no versions of a directory other than its bucket. */
    if (status == 0 && p.replaced && r->acl == S3_ACL_PUBLIC)
        return s3_modes_reopen(t, temp->ino);
    return p.version ? s3_lock_status(status) : status;
}

/* The directory may have been pruned just before it was marked. */
static int mark_directory(struct s3_request *r, struct s3_object *o)
{
    int status;

    o->node = r->resolved->last.node;
    status = s3_tags_store(r->f, &r->resolved->last, r->tags);
    status = status ? status : s3_acl_prepare(r->f, o->node.ino, r->acl, &o->record);
    status = status ? status : s3_directory_mark(r->f, r->s3, o->node.ino, &o->record);
    status = status ? status : s3_resolve(r->resolved);
    return status == 0 && r->resolved->last.node.ino != o->node.ino ? -TC_E_CHANGED : status;
}

static int take_key(struct s3_request *r, struct pathfs_temp *temp, struct s3_object *o)
{
    struct s3_resolved *t = r->resolved;
    bool incomplete = false;

    for (unsigned i = 0; i < ATTEMPTS_MAX; i++) {
        int status = incomplete ? s3_resolve_and_create(t) : s3_resolve(t);

        status = status ? status : s3_commit_check(r);
        if (status != 0)
            return status;
        incomplete = t->n_steps < t->path.n + t->path.dir;
        if (incomplete)
            continue;
        if (replaces_directory(t)) { /* It is deleted before the rename can be refused. */
            status = s3_lock_check_policy(r);
            status = status ? status : check_space(r, o->node.size);
            status = status ? status : s3_empty_tree_delete(r);
        }
        status = status ? status : temp ? publish_file(r, temp, o) : mark_directory(r, o);
        if (!pathfs_is_gone(status) && status != -TC_E_CHANGED && status != -TC_E_EXIST)
            return status;
    }
    return S3_CONTENDED;
}

int s3_commit(struct s3_request *r, struct pathfs_temp *temp, struct s3_object *o)
{
    int status = s3_may_set_attributes(r);

    status = status ? status : s3_enforce_default_retention(r);
    status = status || !temp ? status : pathfs_getattr(r->f, temp->ino, &o->node);
    if (status == 0 && temp) {
        if (s3_key_versioning(r->resolved)) /* The last part may have been written long before the version exists. */
            o->node.mtime = tc_client_time(pathfs_of(r->f)->client);
        s3_record_stamp(&o->record, &o->node);
        status = s3_acl_prepare(r->f, temp->ino, r->acl, &o->record);
        status = status ? status : s3_modes_record(r->resolved, &o->record);
        status = status ? status : s3_record_store(r->f, temp->ino, &o->record);
        status = status ? status : s3_tags_store(r->f, o, r->tags);
    } else if (status == 0) {
        s3_fields_set(&o->record, "directory", "object");
        s3_fields_set(&o->record, "etag", EMPTY_MD5);
    }
    if (status != 0)
        return status;
    status = take_key(r, temp, o);
    if (status != 0 && !failure_is_temporary(status))
        s3_prune_parents(r->resolved);
    return status ? status : s3_public_enable_object_acls(r);
}
