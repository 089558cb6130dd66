/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The S3 operations that list, locate, check, create and delete buckets. A bucket is a directory in the home directory of the access
 * key. Creating one that exists succeeds. A bucket can be deleted if it holds nothing but directories that are not objects, and neither it
 * nor any of them has settings of its own (objects/empty_tree.h). Its unfinished multipart uploads are deleted in the background.
 */
#include "gateway/home.h"
#include "gateway/s3/buckets/public.h"
#include "gateway/s3/buckets/settings.h"
#include "gateway/s3/multipart/upload.h"
#include "gateway/s3/objects/empty_tree.h"
#include "gateway/s3/objects/scan.h"
#include "gateway/s3/operations/handlers.h"
#include "gateway/s3/operations/tagging.h"
#include "gateway/s3/rights.h"
#include "gateway/s3/versions/lock.h"
#include "gateway/s3/versions/versioning.h"

#define BUCKETS_MAX 10000 /* in one response, as in S3 */

int s3_list_buckets(struct s3_request *r)
{
    const char *token = s3_field_text(&r->message.query, "continuation-token");
    char *marker = fiber_own(r->f, s3_url_decode(token, strlen(token)));
    struct s3_scan *s = s3_scan_new(r->f, (struct s3_scan){.s3 = r->s3, .mode = S3_SCAN_DIRECTORIES, .top = r->resolved->steps[0].ino,
                                                           .prefix = s3_parameter(r, "prefix"), .marker = marker, .user = r->user});
    struct bytes *out = &r->out;
    int status = s3_read_limit(r, "max-buckets", BUCKETS_MAX, &s->max);

    if (status == 0 && (!marker || s->max == 0))
        status = S3_BAD_ARGUMENT;
    if (status == 0 && S_ISDIR(r->resolved->last.node.mode) && !strchr(s->prefix, '/'))
        status = s3_scan_page(r->f, s, &r->resolved->last);
    if (status != 0)
        return status;
    s3_xml_root(out, "ListAllMyBucketsResult");
    s3_xml_user(out, "Owner", r->user->name);
    s3_xml_key(out, "ContinuationToken", s->truncated ? s->items[s->n - 1].key : NULL, true);
    s3_xml_text(out, "Prefix", s3_parameter(r, "prefix"));
    s3_xml_open(out, "Buckets");
    for (unsigned i = 0; i < s->n; i++) {
        s3_xml_open(out, "Bucket");
        s3_xml_text(out, "Name", s3_item_trim_key(&s->items[i]));
        s3_xml_time(out, "CreationDate", s->items[i].object.node.btime);
        s3_xml_close(out, "Bucket");
    }
    s3_xml_close(out, "Buckets");
    return s3_respond_xml(r, "ListAllMyBucketsResult");
}

int s3_get_location(struct s3_request *r)
{
    s3_xml_root(&r->out, "LocationConstraint");
    return s3_respond_xml(r, "LocationConstraint");
}

/* The region is the one that the empty result of GetBucketLocation stands for. */
int s3_head_bucket(struct s3_request *r)
{
    s3_add(r, "x-amz-bucket-region", "us-east-1");
    return s3_respond(r, 200);
}

static bool asks_for_lock(const struct s3_request *r)
{
    return strcasecmp(s3_field_text(&r->message.headers, "x-amz-bucket-object-lock-enabled"), "true") == 0;
}

/* A client that makes sure of its bucket before each upload must not publish the objects that are already there. */
static int check_existing(struct s3_request *r)
{
    const char *acl = NULL;
    int status = s3_resolved_has_bucket(r->resolved) ? 0 : S3_NAME_TAKEN;

    if (status == 0 && asks_for_lock(r) && !(r->resolved->steps[1].lock & RETAIN_OBJECT_LOCK))
        return S3_BUCKET_EXISTS;
    if (status != 0 || r->acl != S3_ACL_PUBLIC)
        return status;
    status = s3_own_setting_get(r->f, r->s3, S3_BUCKET_OF(r->resolved), S3_SETTING_ACL, &acl);
    return status ? status : acl ? 0 : S3_BUCKET_EXISTS;
}

static int respond_created(struct s3_request *r)
{
    s3_add(r, "Location", fiber_own(r->f, tc_asprintf("/%s", (char *)fiber_own(r->f, s3_url_encode(r->bucket, false)))));
    return s3_respond(r, 200);
}

/*
 * Gives a new bucket its settings, or deletes it again. If that fails too, a repeated request for a locked or public bucket gets
 * BucketAlreadyOwnedByYou, so no client takes it to be either.
 */
static int configure(struct s3_request *r, const struct node *made, bool without_acls)
{
    const struct s3_bucket bucket = {r->user, r->bucket, made};
    struct pathfs_name at = s3_resolved_name(r->resolved, 1);
    struct node now;
    int status = s3_tag_new_bucket(r, made->ino);

    if (status == 0 && without_acls)
        status = s3_setting_set(r->f, made->ino, S3_SETTING_OWNERSHIP, "BucketOwnerEnforced");
    if (status == 0 && without_acls) /* Release 0.3.0 knows only the block. */
        status = s3_block_store(r->f, r->s3, &bucket, &(unsigned){S3_BLOCK_ACLS | S3_IGNORE_ACLS});
    if (status == 0 && asks_for_lock(r))
        status = s3_lock_new_bucket(r, made->ino);
    if (status == 0 && r->acl == S3_ACL_PUBLIC)
        status = s3_own_setting_set(r->f, r->s3, &bucket, S3_SETTING_ACL, S3_PUBLIC_READ);
    if (status != 0 && pathfs_getattr(r->f, made->ino, &now) == 0) {
        at.expect = node_expected(&now);
        (void)pathfs_unlink(r->f, at, true, user_identity(r->user));
    }
    return status;
}

/* Creating a bucket that exists succeeds, because clients such as rclone do so before each upload. */
int s3_create_bucket(struct s3_request *r)
{
    const struct node *home = &r->resolved->steps[0];
    bool without_acls = strcmp(s3_field_text(&r->message.headers, "x-amz-object-ownership"), "BucketOwnerEnforced") == 0;
    struct node made = {0};
    int status = s3_tags_from_bucket_configuration(r);

    if (r->document && strcmp(r->document->name, "CreateBucketConfiguration") != 0)
        return s3_fail_because(r, S3_BAD_XML, "The body must be empty or a CreateBucketConfiguration document.");
    if (without_acls && r->acl == S3_ACL_PUBLIC)
        return s3_fail_because(r, S3_BAD_REQUEST, "A bucket with the ownership BucketOwnerEnforced cannot have the ACL public-read.");
    status = status ? status : (int)s3_may_create_bucket(r);
    if (status != 0)
        return status;
    if (r->resolved->n_steps == 1) {
        if (!s3_bucket_name_valid(r->bucket))
            return S3_BAD_BUCKET_NAME;
        status = ino_is_view(home->ino) ? S3_DENIED : pathfs_mkdir(r->f, home, r->bucket, user_identity(r->user), &made);
        status = status ? status : configure(r, &made, without_acls);
        if (status != -TC_E_EXIST)
            return status ? status : respond_created(r);
        status = s3_resolve(r->resolved);
    }
    status = status ? status : check_existing(r);
    status = status ? status : s3_tag_new_bucket(r, r->resolved->steps[1].ino);
    return status ? status : respond_created(r);
}

int s3_delete_bucket(struct s3_request *r)
{
    int status = s3_versioning_check_empty(r);

    status = status ? status : s3_empty_tree_delete(r);
    if (status != 0)
        return status;
    s3_sweep_bucket(r->s3, r->resolved->steps[1].ino);
    return s3_respond(r, 204);
}
