/* SPDX-License-Identifier: Apache-2.0 */
/* Implements rights.h. */
#include "gateway/s3/rights.h"

#include <strings.h>

#include "client/clock.h"
#include "gateway/s3/versions/select.h"
#include "pathfs/retention.h"

#define CLOCK_SKEW_NS (UINT64_C(15) * 60 * NS_PER_S) /* as much as a signature allows, because clients compute dates by their own clocks */

static bool only_uploads(const struct user *u)
{
    return u->role == ROLE_UPLOAD;
}

int s3_may_set_attributes(struct s3_request *r)
{
    const bool has_tags = r->tags ? r->tags->n > 0 : *s3_field_text(&r->message.headers, "x-amz-tagging") != '\0';
    const char *refused = r->acl == S3_ACL_PUBLIC             ? "set the ACL public-read"
                          : r->lock.flags & RETAIN_LEGAL_HOLD ? "place a legal hold"
                          : has_tags                          ? "set tags. To copy an object without its tags, send "
                                                                "x-amz-tagging-directive: REPLACE"
                                                              : NULL;

    return only_uploads(r->user) && refused ? s3_fail_because(r, S3_UPLOAD_ONLY, "A key with the role upload cannot %s.", refused) : 0;
}

/* Sets @out to the least retention that the user may give an object now. It has no mode if there is no such limit. */
static int least_retention(struct s3_request *r, struct s3_lock *out)
{
    const struct node *bucket = &r->resolved->steps[1];
    const bool limited = only_uploads(r->user) && s3_resolved_has_bucket(r->resolved) && (bucket->lock & RETAIN_MODES);
    struct retention_res res = {0};
    const int status = limited ? pathfs_retention_get(r->f, bucket->ino, &res) : 0;

    *out = (struct s3_lock){res.tree_lock & RETAIN_MODES, tc_client_time(pathfs_of(r->f)->client) + res.keep_s * NS_PER_S};
    return pathfs_is_gone(status) ? S3_NO_BUCKET : status;
}

static bool has_weaker_mode(struct s3_lock lock, struct s3_lock least)
{
    return !(lock.flags & (RETAIN_COMPLIANCE | least.flags));
}

int s3_may_retain(struct s3_request *r, struct s3_lock lock)
{
    struct s3_lock least;
    const int status = least_retention(r, &least);

    if (status != 0 || !least.flags || (!has_weaker_mode(lock, least) && lock.until >= least.until - CLOCK_SKEW_NS))
        return status;
    return s3_fail_because(r, S3_UPLOAD_ONLY,
                           "A key with the role upload cannot set a retention that is shorter or weaker than the bucket's default.");
}

int s3_enforce_default_retention(struct s3_request *r)
{
    struct s3_lock least = {0};
    const int status = r->lock.flags & RETAIN_MODES ? least_retention(r, &least) : 0;

    if (status != 0 || !least.flags)
        return status;
    if (has_weaker_mode(r->lock, least))
        r->lock.flags = least.flags;
    r->lock.until = MAX(r->lock.until, least.until);
    if (r->lock.flags == least.flags && r->lock.until == least.until) /* The default itself is exempt from the policy's maximum. */
        r->lock = (struct s3_lock){0};
    return 0;
}

bool s3_must_not_replace(const struct s3_resolved *t)
{
    return only_uploads(t->user) && s3_key_versioning(t) != VERSIONING_ENABLED;
}

/* While versioning is suspended, an upload also destroys a version "null" that lies below a delete marker. */
enum s3_error s3_may_replace(const struct s3_resolved *t)
{
    return s3_must_not_replace(t) && (s3_resolved_object(t) || s3_key_versioning(t)) ? S3_NOT_KEPT : S3_OK;
}

enum s3_error s3_may_delete(const struct s3_resolved *t)
{
    if (only_uploads(t->user) && t->version)
        return S3_UPLOAD_ONLY;
    return s3_must_not_replace(t) ? S3_NOT_KEPT : S3_OK;
}

enum s3_error s3_may_use_upload(const struct s3_request *r, const struct s3_fields *record)
{
    bool changes = strcmp(r->message.method, "GET") != 0;

    return changes && only_uploads(r->user) && strcmp(s3_field_text(record, "user"), r->user->name) != 0 ? S3_UPLOAD_ONLY : S3_OK;
}

enum s3_error s3_may_create_bucket(const struct s3_request *r)
{
    bool has_settings = s3_xml_child(r->document, "Tags") ||
                        strcasecmp(s3_field_text(&r->message.headers, "x-amz-bucket-object-lock-enabled"), "true") == 0;

    return only_uploads(r->user) && (has_settings || !s3_resolved_has_bucket(r->resolved)) ? S3_UPLOAD_ONLY : S3_OK;
}
