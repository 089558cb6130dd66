/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fixed answers for the S3 subresources that clients routinely ask for, although the features behind them are not implemented. The
 * location, the versioning state and an object's tags are empty. A bucket's policy, CORS, lifecycle, tags and object lock are reported as
 * not configured. Every ACL reads as private to the caller, and setting one succeeds, without effect, only if it is that ACL.
 */
#include "gateway/s3/operations/handlers.h"

static bool is_missing(struct s3_request *r)
{
    return *r->key && !s3_resolved_object(r->resolved);
}

static int respond_empty(struct s3_request *r, const char *root)
{
    s3_xml_root(&r->out, root);
    return s3_respond_xml(r, root);
}

int s3_get_location(struct s3_request *r)
{
    return respond_empty(r, "LocationConstraint");
}

int s3_get_versioning(struct s3_request *r)
{
    return respond_empty(r, "VersioningConfiguration");
}

int s3_get_tagging(struct s3_request *r)
{
    if (is_missing(r))
        return S3_NO_KEY;
    s3_xml_root(&r->out, "Tagging");
    s3_xml_text(&r->out, "TagSet", "");
    return s3_respond_xml(r, "Tagging");
}

int s3_not_configured(struct s3_request *r)
{
    return s3_parameter(r, "policy")      ? S3_NO_POLICY
           : s3_parameter(r, "cors")      ? S3_NO_CORS
           : s3_parameter(r, "lifecycle") ? S3_NO_LIFECYCLE
           : s3_parameter(r, "tagging")   ? S3_NO_TAGS
                                          : S3_NO_LOCK;
}

int s3_get_acl(struct s3_request *r)
{
    if (is_missing(r))
        return S3_NO_KEY;
    s3_xml_root(&r->out, "AccessControlPolicy");
    s3_xml_user(&r->out, "Owner", r->user->name);
    s3_xml_raw(&r->out, "<AccessControlList><Grant>"
                        "<Grantee xmlns:xsi=\"http://www.w3.org/2001/XMLSchema-instance\" xsi:type=\"CanonicalUser\">");
    s3_xml_text(&r->out, "ID", r->user->name);
    s3_xml_text(&r->out, "DisplayName", r->user->name);
    s3_xml_raw(&r->out, "</Grantee><Permission>FULL_CONTROL</Permission></Grant></AccessControlList>");
    return s3_respond_xml(r, "AccessControlPolicy");
}

/* Whether the document is what s3_get_acl() returns. */
static bool is_private(const struct s3_request *r)
{
    const struct s3_xml *grant = s3_xml_child(s3_xml_child(r->document, "AccessControlList"), "Grant");
    const char *id = s3_xml_child_text(s3_xml_child(grant, "Grantee"), "ID"), *permission = s3_xml_child_text(grant, "Permission");

    return id && permission && !grant->next && strcmp(id, r->user->name) == 0 && strcmp(permission, "FULL_CONTROL") == 0;
}

/* route.c has already refused any canned ACL but a private one. */
int s3_put_acl(struct s3_request *r)
{
    if (is_missing(r))
        return S3_NO_KEY;
    if (r->document && !is_private(r))
        return s3_fail_because(r, S3_NOT_IMPLEMENTED, "The only supported ACL is private.");
    return s3_respond(r, 200);
}
