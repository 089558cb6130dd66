/* SPDX-License-Identifier: Apache-2.0 */
/* The S3 operations on a bucket's policy, its policy status and its public access block. buckets/public.h applies these settings. */
#include "common/base/input.h"
#include "gateway/s3/body.h"
#include "gateway/s3/buckets/public.h"
#include "gateway/s3/buckets/settings.h"
#include "gateway/s3/operations/handlers.h"

/* ---- the policy ---- */

static int store(struct s3_request *r, const char *text)
{
    int status = s3_own_setting_set(r->f, r->s3, S3_BUCKET_OF(r->resolved), S3_SETTING_POLICY, text);

    return status ? status : s3_respond(r, 204);
}

int s3_get_policy(struct s3_request *r)
{
    struct s3_own_setting policy;
    int status = s3_own_setting_load(r->f, r->s3, S3_BUCKET_OF(r->resolved), S3_SETTING_POLICY, &policy);
    const char *text = policy.text;

    if (status == 0 && policy.is_altered)
        return s3_fail_because(r, S3_NO_POLICY, "The stored policy was copied from another bucket, or from an older state of this one, and "
                                                "has no effect until you put it again.");
    if (status != 0 || !text)
        return status ? status : S3_NO_POLICY;
    exchange_text(r->http->x, 200, "application/json", text, strlen(text));
    return s3_responded(r, 200);
}

int s3_put_policy(struct s3_request *r)
{
    char why[S3_POLICY_WHY_SIZE];
    struct s3_policy policy = {0};
    struct wire_str text;
    uint32_t mark;
    int status = s3_body_to_text(r, &text);
    bool grants;

    if (status != 0)
        return status;
    mark = (uint32_t)input_bom(text.p, text.n); /* It is not stored, because older gateways and many clients would refuse it. */
    text = (struct wire_str){.p = text.p + mark, .n = text.n - mark};
    if (!s3_policy_parse(text.p, text.n, r->bucket, &policy, why))
        return s3_fail_because(r, S3_BAD_POLICY, "%s", why);
    grants = policy.n > 0;
    s3_policy_fini(&policy);
    status = grants ? s3_public_admit(r, S3_BLOCK_POLICY) : 0;
    return status ? status : store(r, text.p);
}

int s3_delete_policy(struct s3_request *r)
{
    return store(r, NULL);
}

int s3_get_policy_status(struct s3_request *r)
{
    const struct s3_public *p;
    bool possible = false;
    int status = s3_public_load(r->f, r->s3, S3_BUCKET_OF(r->resolved), &p);

    status = status ? status : s3_public_possible(r, &possible);
    if (status != 0)
        return status;
    s3_xml_root(&r->out, "PolicyStatus");
    s3_xml_bool(&r->out, "IsPublic", possible && (p->policy.n > 0 || p->bucket_acl));
    return s3_respond_xml(r, "PolicyStatus");
}

/* ---- the public access block ---- */

int s3_get_public_block(struct s3_request *r)
{
    const struct s3_public *p;
    int status = s3_public_load(r->f, r->s3, S3_BUCKET_OF(r->resolved), &p);

    if (status != 0 || !p->has_block)
        return status ? status : S3_NO_PUBLIC_BLOCK;
    s3_block_write(&r->out, p->block);
    return s3_respond_xml(r, S3_BLOCK_ROOT);
}

int s3_put_public_block(struct s3_request *r)
{
    unsigned block;
    int status = s3_block_parse(r->document, &block) ? s3_block_store(r->f, r->s3, S3_BUCKET_OF(r->resolved), &block) : S3_BAD_XML;

    return status ? status : s3_respond(r, 200);
}

int s3_delete_public_block(struct s3_request *r)
{
    int status = s3_block_store(r->f, r->s3, S3_BUCKET_OF(r->resolved), NULL);

    return status ? status : s3_respond(r, 204);
}
