/* SPDX-License-Identifier: Apache-2.0 */
/* Reads, writes and caches the settings of buckets (settings.h). The cache is a direct-mapped table, indexed by inode number. */
#include "gateway/s3/buckets/settings.h"

#include "gateway/s3/protocol/errors.h"
#include "namespace/xattr_cache.h"

#define SLOTS 61

static const char *const attributes[S3_SETTINGS] = {
    [S3_SETTING_ACL] = XATTR_S3_BUCKET_ACL,
    [S3_SETTING_OBJECT_ACLS] = S3_SETTING_PREFIX "object-acls",
    [S3_SETTING_POLICY] = S3_SETTING_PREFIX "policy",
    [S3_SETTING_PUBLIC_BLOCK] = S3_SETTING_PREFIX "public-access-block",
    [S3_SETTING_CORS] = S3_SETTING_PREFIX "cors",
    [S3_SETTING_LIFECYCLE] = S3_SETTING_PREFIX "lifecycle",
    [S3_SETTING_TAGS] = S3_SETTING_PREFIX "tags",
    [S3_SETTING_OWNERSHIP] = S3_SETTING_PREFIX "ownership",
    [S3_SETTING_ACL_ORIGIN] = S3_SETTING_PREFIX "acl.origin",
    [S3_SETTING_OBJECT_ACLS_ORIGIN] = S3_SETTING_PREFIX "object-acls.origin",
    [S3_SETTING_LIFECYCLE_ORIGIN] = S3_SETTING_PREFIX "lifecycle.origin",
    [S3_SETTING_POLICY_ORIGIN] = S3_SETTING_PREFIX "policy.origin",
    [S3_SETTING_ACL_SEAL] = S3_SEAL_PREFIX "acl",
    [S3_SETTING_OBJECT_ACLS_SEAL] = S3_SEAL_PREFIX "object-acls",
    [S3_SETTING_LIFECYCLE_SEAL] = S3_SEAL_PREFIX "lifecycle",
    [S3_SETTING_POLICY_SEAL] = S3_SEAL_PREFIX "policy",
    [S3_SETTING_PUBLIC_BLOCK_SEAL] = S3_SEAL_PREFIX "public-access-block",
};

struct s3_cached_setting {
    uint64_t ino, change, ctime;
    char *text; /* NULL: the bucket does not have this setting */
};

int s3_setting_get(struct fiber *f, struct s3 *s3, const struct node *bucket, enum s3_setting which, const char **ret_text)
{
    struct s3_cached_setting *slot;

    *ret_text = NULL;
    if (bucket->xattrs == 0)
        return 0;
    if (!s3->settings)
        s3->settings = tc_calloc((size_t)SLOTS * S3_SETTINGS, sizeof *s3->settings);
    slot = &s3->settings[bucket->ino % SLOTS * S3_SETTINGS + which];
    if (slot->ino != bucket->ino || slot->change != bucket->change || slot->ctime != bucket->ctime) {
        struct wire_str value = {0};
        int r = pathfs_getxattr(f, bucket->ino, attributes[which], &value);

        if (r < 0 && r != -TC_E_NODATA)
            return pathfs_is_gone(r) ? S3_NO_BUCKET : r;
        free(slot->text);
        *slot = (struct s3_cached_setting){bucket->ino, bucket->change, bucket->ctime, r < 0 ? NULL : tc_strdup(value.p)};
    }
    if (slot->text)
        *ret_text = fiber_own(f, tc_strdup(slot->text));
    return 0;
}

static void free_document(struct fiber *f TC_UNUSED, void *root)
{
    s3_xml_free(root);
}

const struct s3_xml *s3_setting_parse(struct fiber *f, const char *text)
{
    static char empty[] = "";
    static const struct s3_xml malformed = {.name = empty, .text = empty};
    struct s3_xml *root = text ? s3_xml_parse(text, strlen(text)) : NULL;

    if (root)
        fiber_defer(f, free_document, root);
    return text && !root ? &malformed : root;
}

int s3_setting_get_xml(struct fiber *f, struct s3 *s3, const struct node *bucket, enum s3_setting which, const struct s3_xml **ret_root)
{
    const char *text;
    int status = s3_setting_get(f, s3, bucket, which, &text);

    *ret_root = s3_setting_parse(f, text);
    return status;
}

const char *s3_setting_attribute(enum s3_setting which)
{
    return attributes[which];
}

int s3_setting_check(const char *text)
{
    return text && strlen(text) > S3_SETTING_MAX ? S3_SETTING_TOO_LARGE : 0;
}

int s3_setting_set(struct fiber *f, uint64_t bucket, enum s3_setting which, const char *text)
{
    int r = s3_setting_check(text);

    if (r != 0)
        return r;
    r = text ? pathfs_setxattr(f, bucket, attributes[which], wire_str_of(text), 0)
             : PATHFS_CHANGE(f, tc_removexattr, bucket, attributes[which], pathfs_on_status);
    return r == -TC_E_NODATA ? 0 : pathfs_is_gone(r) ? S3_NO_BUCKET : r;
}

void s3_settings_free(struct s3 *s3)
{
    for (unsigned i = 0; s3->settings && i < SLOTS * S3_SETTINGS; i++)
        free(s3->settings[i].text);
    free(s3->settings);
}
