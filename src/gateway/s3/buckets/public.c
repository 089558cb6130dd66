/* SPDX-License-Identifier: Apache-2.0 */
/* Decides on unsigned requests, and on requests that make something public (public.h). A malformed setting grants nothing. */
#include "gateway/s3/buckets/public.h"

#include <inttypes.h>

#include "client/clock.h"
#include "gateway/home.h"
#include "gateway/s3/buckets/modes.h"
#include "gateway/s3/buckets/settings.h"
#include "gateway/s3/versions/select.h"
#include "namespace/trash_rule.h"

#define BLOCK_BITS 4

static const char *const block_names[BLOCK_BITS] = {"BlockPublicAcls", "BlockPublicPolicy", "IgnorePublicAcls", "RestrictPublicBuckets"};

/* ---- the settings ---- */

bool s3_block_parse(const struct s3_xml *document, unsigned *ret)
{
    *ret = 0;
    if (!document || strcmp(document->name, S3_BLOCK_ROOT) != 0)
        return false;
    for (const struct s3_xml *e = document->children; e; e = e->next) {
        bool on = strcasecmp(e->text, "true") == 0;
        unsigned bit = 0;

        while (bit < BLOCK_BITS && strcmp(e->name, block_names[bit]) != 0)
            bit++;
        if (bit == BLOCK_BITS || (!on && strcasecmp(e->text, "false") != 0))
            return false;
        *ret |= (unsigned)on << bit;
    }
    return true;
}

void s3_block_write(struct bytes *b, unsigned block)
{
    s3_xml_root(b, S3_BLOCK_ROOT);
    for (unsigned bit = 0; bit < BLOCK_BITS; bit++)
        s3_xml_bool(b, block_names[bit], block & (1U << bit));
}

/* A block that is malformed, or that a copy has changed or removed, blocks everything. */
static int load_block(struct fiber *f, struct s3 *s3, const struct s3_bucket *bucket, struct s3_public *out)
{
    struct s3_own_setting block;
    const int status = s3_own_setting_load(f, s3, bucket, S3_SETTING_PUBLIC_BLOCK, &block);

    out->has_block = block.text || block.is_altered;
    out->times.unblocked = block.time;
    if (out->has_block && !s3_block_parse(s3_setting_parse(f, block.text), &out->block))
        out->block = (1U << BLOCK_BITS) - 1;
    return status;
}

int s3_block_store(struct fiber *f, struct s3 *s3, const struct s3_bucket *bucket, const unsigned *block)
{
    struct s3_public old = {0};
    struct bytes text = {0};
    const int status = load_block(f, s3, bucket, &old);
    const bool relaxes = old.block & ~(block ? *block : 0) & (S3_IGNORE_ACLS | S3_IGNORE_POLICY);

    if (status != 0)
        return status;
    if (block) {
        s3_block_write(&text, *block);
        s3_xml_close(&text, S3_BLOCK_ROOT);
        bytes_add(&text, "", 1);
    }
    return s3_own_setting_store(f, s3, bucket, S3_SETTING_PUBLIC_BLOCK, block ? fiber_own(f, text.data) : NULL,
                                relaxes ? tc_client_time(pathfs_of(f)->client) : old.times.unblocked);
}

static void public_fini(struct fiber *f TC_UNUSED, void *p)
{
    s3_policy_fini(&((struct s3_public *)p)->policy);
}

static bool is_public_read(const char *acl)
{
    return acl && strcmp(acl, S3_PUBLIC_READ) == 0;
}

int s3_public_load(struct fiber *f, struct s3 *s3, const struct s3_bucket *bucket, const struct s3_public **ret)
{
    struct s3_public *p = fiber_alloc(f, sizeof *p, public_fini);
    struct s3_own_setting policy = {0}, acl = {0};
    const char *object_acls = NULL, *ownership = NULL;
    char why[S3_POLICY_WHY_SIZE];
    int status = load_block(f, s3, bucket, p);

    *ret = p;
    if (status == 0 && !(p->block & S3_IGNORE_POLICY))
        status = s3_own_setting_load(f, s3, bucket, S3_SETTING_POLICY, &policy);
    status = status ? status : s3_setting_get(f, s3, bucket->dir, S3_SETTING_OWNERSHIP, &ownership);
    p->without_acls = ownership != NULL;
    if (status == 0 && !(p->block & S3_IGNORE_ACLS) && !p->without_acls) {
        status = s3_own_setting_load(f, s3, bucket, S3_SETTING_ACL, &acl);
        status = status ? status : s3_own_setting_get(f, s3, bucket, S3_SETTING_OBJECT_ACLS, &object_acls);
    }
    if (policy.text && !s3_policy_parse(policy.text, strlen(policy.text), bucket->name, &p->policy, why))
        ASSERT(p->policy.n == 0); /* It names another bucket, for example after a rename on a mount. */
    p->times.policy = policy.time;
    p->times.acl = acl.time;
    p->is_policy_older = policy.is_older;
    p->is_acl_older = acl.is_older;
    p->bucket_acl = is_public_read(acl.text);
    p->object_acls = is_public_read(object_acls);
    return status;
}

/* ---- restored objects ---- */

static bool was_absent(const struct node *node, uint64_t time)
{
    return node->absent_from < time && time <= node->absent_to;
}

/* Whether the policy, or else the bucket's ACL, leaves out the object @o with the key @t. */
static bool is_withheld(const struct s3_resolved *t, const struct s3_public *p, const struct s3_object *o, bool by_policy)
{
    const uint64_t time = MAX(by_policy ? p->times.policy : p->times.acl, p->times.unblocked);
    const uint64_t earliest = (by_policy ? p->is_policy_older : p->is_acl_older) ? p->times.unblocked : time;
    const uint64_t until = s3_acl_withheld_until(s3_field_text(&o->record, "acl"));

    for (unsigned i = 2; i < MIN(t->n_steps, t->path.n); i++) {
        if (was_absent(&t->steps[i], time) && o->node.btime <= t->steps[i].absent_to) /* It has returned with that directory. */
            return true;
    }
    return was_absent(&o->node, time) || (until && earliest <= until);
}

int s3_public_keep_withheld(const struct s3_resolved *t, const struct s3_object *o, struct s3_fields *record)
{
    uint64_t until = s3_acl_withheld_until(s3_field_text(&o->record, "acl"));
    const struct s3_public *p;
    const int status = s3_public_load(t->f, t->s3, S3_BUCKET_OF(t), &p);

    if (is_withheld(t, p, o, false) || is_withheld(t, p, o, true))
        until = MAX(until, s3_grant_within(p->times, 0, UINT64_MAX));
    if (until)
        s3_fields_set(record, "acl", fiber_own(t->f, tc_asprintf(S3_WITHHELD "%" PRIu64, until)));
    return status;
}

/* ---- unsigned requests ---- */

int s3_public_by_acl(const struct s3_resolved *t, const struct s3_public *p, const struct s3_object *o, bool *ret)
{
    enum s3_acl acl = S3_ACL_NONE;
    int status = o && (p->bucket_acl || p->object_acls) ? s3_acl_load(t->f, o, &acl) : 0;

    *ret = acl == S3_ACL_NONE ? p->bucket_acl : acl == S3_ACL_PUBLIC;
    if (status != 0 || !o || acl != S3_ACL_NONE || !p->bucket_acl)
        return status;
    *ret = false;
    return is_withheld(t, p, o, false) ? 0 : s3_modes_allow(t, o, ret);
}

static unsigned action_of(const struct s3_request *r)
{
    static const struct {
        const char *operation;
        enum s3_action action;
    } actions[] = {{"GetObject", S3_ACTION_GET},      {"HeadObject", S3_ACTION_GET},  {"ListObjects", S3_ACTION_LIST},
                   {"ListObjectsV2", S3_ACTION_LIST}, {"HeadBucket", S3_ACTION_LIST}, {"GetBucketLocation", S3_ACTION_LOCATE}};

    for (size_t i = 0; i < ARRAY_SIZE(actions); i++) {
        if (strcmp(r->operation, actions[i].operation) == 0)
            return actions[i].action == S3_ACTION_GET && s3_parameter(r, "versionId") ? S3_ACTION_GET_VERSION : actions[i].action;
    }
    return 0;
}

/* An override could turn an image into a page, and a listing with metadata would describe objects that are not public. */
static bool has_forbidden_parameter(const struct s3_request *r)
{
    for (unsigned i = 0; i < r->message.query.n; i++) {
        const char *name = r->message.query.items[i].name;

        if (s3_starts_with(name, "response-") || (!*r->key && strcmp(name, "metadata") == 0))
            return true;
    }
    return false;
}

static bool names_snapshot(const char *path)
{
    return s3_starts_with(path, SNAPSHOTS_NAME "/") || strstr(path, "/" SNAPSHOTS_NAME "/");
}

/* A version from the trash has such a name until the restore has limited its access. */
static bool is_being_restored(const char *key)
{
    const char *slash = strrchr(key, '/'), *name = slash ? slash + 1 : key;

    return s3_starts_with(name, TRASH_UNFINISHED_PREFIX) || s3_starts_with(name, S3_RESTORED_PREFIX);
}

int s3_public_authorize(struct s3_request *r, const struct s3_object *o)
{
    unsigned action = action_of(r);
    const char *subject = action == S3_ACTION_LIST ? s3_field_text(&r->message.query, "prefix") : r->key;
    const struct s3_public *p;
    bool allowed;
    int status;

    if (!action || strlen(subject) > S3_KEY_MAX || names_snapshot(subject) || is_being_restored(r->key) || has_forbidden_parameter(r))
        return S3_ANONYMOUS;
    if (!s3_resolved_has_bucket(r->resolved))
        return 0; /* The caller reports that. */
    status = s3_public_load(r->f, r->s3, S3_BUCKET_OF(r->resolved), &p);
    if (status != 0 || (s3_policy_allows(&p->policy, action, subject) && !(o && is_withheld(r->resolved, p, o, true))))
        return status;
    if (action == S3_ACTION_GET_VERSION && s3_key_versioning(r->resolved) && (!o || r->resolved->is_noncurrent))
        return S3_NOT_PUBLIC; /* Whoever replaces or deletes a public object expects it to be withdrawn. */
    status = s3_public_by_acl(r->resolved, p, o, &allowed);
    return status ? status : allowed ? 0 : S3_NOT_PUBLIC;
}

/* ---- making something public ---- */

int s3_public_possible(struct s3_request *r, bool *ret)
{
    struct node dir = {0};
    int status = r->s3->anonymous ? home_find(r->f, r->s3->anonymous, &dir) : -TC_E_NXIO;

    *ret = status == 0 && r->resolved->n_steps > 0 && dir.ino == r->resolved->steps[0].ino;
    return status == -TC_E_NXIO || status == -TC_E_NOTDIR ? 0 : status;
}

int s3_public_admit(struct s3_request *r, unsigned block)
{
    const struct s3_public *p;
    bool possible;
    int status = s3_public_possible(r, &possible);

    if (status != 0 || !possible)
        return status ? status : S3_PUBLIC_OFF;
    if (!s3_resolved_has_bucket(r->resolved))
        return 0;
    status = s3_public_load(r->f, r->s3, S3_BUCKET_OF(r->resolved), &p);
    if (status == 0 && block == S3_BLOCK_ACLS && p->without_acls)
        return S3_WITHOUT_ACLS;
    return status == 0 && (p->block & block) ? S3_PUBLIC_BLOCKED : status;
}

int s3_public_enable_object_acls(struct s3_request *r)
{
    const char *present = NULL;
    int status;

    if (r->acl != S3_ACL_PUBLIC)
        return 0;
    status = s3_own_setting_get(r->f, r->s3, S3_BUCKET_OF(r->resolved), S3_SETTING_OBJECT_ACLS, &present);
    if (status != 0 || is_public_read(present))
        return status;
    return s3_own_setting_set(r->f, r->s3, S3_BUCKET_OF(r->resolved), S3_SETTING_OBJECT_ACLS, S3_PUBLIC_READ);
}
