/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The S3 operations on the ACL of a bucket or object. There are two ACLs, private and public-read, and both name the caller as the owner.
 * They can be set by name or as a document; any other grant is refused. buckets/public.h applies them.
 */
#include "gateway/s3/buckets/modes.h"
#include "gateway/s3/buckets/public.h"
#include "gateway/s3/buckets/settings.h"
#include "gateway/s3/operations/handlers.h"

#define CLOSED_AT_ONCE 2000 /* entries of a bucket that becomes public; lifecycle/schedule.c visits the rest */
#define ALL_USERS "http://acs.amazonaws.com/groups/global/AllUsers"
#define GRANTEE "<Grant><Grantee xmlns:xsi=\"http://www.w3.org/2001/XMLSchema-instance\" xsi:type="

int s3_get_acl(struct s3_request *r)
{
    const struct s3_object *o = s3_resolved_object(r->resolved);
    const struct s3_public *p;
    bool is_public = false;
    int status = *r->key && !o ? S3_NO_KEY : s3_public_load(r->f, r->s3, S3_BUCKET_OF(r->resolved), &p);

    status = status ? status : s3_public_by_acl(r->resolved, p, o, &is_public);
    if (status == 0 && is_public)
        status = s3_public_possible(r, &is_public);
    if (status != 0)
        return status;
    s3_xml_root(&r->out, "AccessControlPolicy");
    s3_xml_user(&r->out, "Owner", r->user->name);
    s3_xml_open(&r->out, "AccessControlList");
    if (is_public)
        s3_xml_raw(&r->out, GRANTEE "\"Group\"><URI>" ALL_USERS "</URI></Grantee><Permission>READ</Permission></Grant>");
    s3_xml_raw(&r->out, GRANTEE "\"CanonicalUser\">");
    s3_xml_text(&r->out, "ID", r->user->name);
    s3_xml_text(&r->out, "DisplayName", r->user->name);
    s3_xml_raw(&r->out, "</Grantee><Permission>FULL_CONTROL</Permission></Grant></AccessControlList>");
    return s3_respond_xml(r, "AccessControlPolicy");
}

static bool has_text(const struct s3_xml *e, const char *name, const char *expected)
{
    const char *text = s3_xml_child_text(e, name);

    return text && strcmp(text, expected) == 0;
}

/* Returns the ACL that the document describes, or S3_ACL_NONE if it is neither of the two. */
static enum s3_acl acl_of_document(const struct s3_request *r)
{
    const struct s3_xml *list = s3_xml_child(r->document, "AccessControlList");
    bool owner = false, everybody = false;

    for (const struct s3_xml *grant = list ? list->children : NULL; grant; grant = grant->next) {
        const struct s3_xml *grantee = s3_xml_child(grant, "Grantee");

        if (has_text(grantee, "ID", r->user->name) && has_text(grant, "Permission", "FULL_CONTROL"))
            owner = true;
        else if (has_text(grantee, "URI", ALL_USERS) && has_text(grant, "Permission", "READ"))
            everybody = true;
        else
            return S3_ACL_NONE;
    }
    return !owner ? S3_ACL_NONE : everybody ? S3_ACL_PUBLIC : S3_ACL_PRIVATE;
}

/* Both steps are attempted, because either one can withdraw access. */
static int set_object_acl(struct s3_request *r, uint64_t ino, enum s3_acl acl)
{
    int closed = acl == S3_ACL_PRIVATE ? s3_modes_close(r->resolved, ino) : 0;
    int changed = s3_acl_change(r->f, ino, acl);

    changed = changed ? changed : s3_public_enable_object_acls(r);
    return changed ? changed : acl == S3_ACL_PUBLIC ? s3_modes_reopen(r->resolved, ino) : closed;
}

static int set_bucket_acl(struct s3_request *r, enum s3_acl acl)
{
    const struct s3_bucket *b = S3_BUCKET_OF(r->resolved);
    int status = acl == S3_ACL_PUBLIC ? s3_modes_close_all(r->f, r->s3, b->dir, CLOSED_AT_ONCE) : 0;

    return status ? status : s3_own_setting_set(r->f, r->s3, b, S3_SETTING_ACL, acl == S3_ACL_PUBLIC ? S3_PUBLIC_READ : NULL);
}

int s3_put_acl(struct s3_request *r)
{
    const struct s3_object *o = s3_resolved_object(r->resolved);
    enum s3_acl acl = r->document ? acl_of_document(r) : r->acl ? r->acl : S3_ACL_PRIVATE;
    int status = 0;

    if (*r->key && !o)
        return S3_NO_KEY;
    if (!acl)
        return s3_fail_because(r, S3_NOT_IMPLEMENTED, "The only supported ACLs are private and public-read.");
    if (r->acl && r->acl != acl)
        return s3_fail_because(r, S3_BAD_REQUEST, "The header x-amz-acl contradicts the ACL in the body.");
    if (acl == S3_ACL_PUBLIC && !r->acl) /* route.c has already admitted an ACL in the header. */
        status = s3_public_admit(r, S3_BLOCK_ACLS);
    r->acl = acl;
    if (status == 0)
        status = o ? set_object_acl(r, o->node.ino, acl) : set_bucket_acl(r, acl);
    return pathfs_is_gone(status) ? S3_CONTENDED : status ? status : s3_respond(r, 200);
}
