/* SPDX-License-Identifier: Apache-2.0 */
/* Implements origin.h. An origin is the text "INODE-BTIME PATH". A malformed one matches no bucket. */
#include "gateway/s3/buckets/origin.h"

#include <inttypes.h>

static const enum s3_setting origins[S3_SETTINGS] = {
    [S3_SETTING_ACL] = S3_SETTING_ACL_ORIGIN,
    [S3_SETTING_OBJECT_ACLS] = S3_SETTING_OBJECT_ACLS_ORIGIN,
    [S3_SETTING_LIFECYCLE] = S3_SETTING_LIFECYCLE_ORIGIN,
};

const char *s3_bucket_path(struct fiber *f, const struct s3 *s3, const struct s3_bucket *b)
{
    const char *root = s3->lifecycle.root ? s3->lifecycle.root : "";
    const char *home = b->user->root.n ? fiber_own(f, path_text(&b->user->root)) : "";
    size_t len = strlen(root);

    while (len > 0 && root[len - 1] == '/')
        len--;
    return fiber_own(f, tc_asprintf("%.*s%s/%s/", (int)len, root, home, b->name));
}

/* The creation time tells the directory from one with the same inode number in another cluster. */
static const char *origin_of(struct fiber *f, const struct s3 *s3, const struct s3_bucket *b)
{
    return fiber_own(f, tc_asprintf("%" PRIu64 "-%" PRIu64 " %s", b->dir->file, b->dir->btime, s3_bucket_path(f, s3, b)));
}

static bool matches(const char *stored, const char *own)
{
    size_t identity = strcspn(own, " ");

    return strncmp(stored, own, identity + 1) == 0 || strcmp(stored + strcspn(stored, " "), own + identity) == 0;
}

/* The origin is read first, because a copied setting is deleted before its origin is replaced. */
int s3_own_setting_get(struct fiber *f, struct s3 *s3, const struct s3_bucket *b, enum s3_setting which, const char **ret_text)
{
    const char *stored;
    int status;

    ASSERT(origins[which]);
    *ret_text = NULL;
    status = s3_setting_get(f, s3, b->dir, origins[which], &stored);
    if (status != 0 || (stored && !matches(stored, origin_of(f, s3, b))))
        return status;
    return s3_setting_get(f, s3, b->dir, which, ret_text);
}

static int record_origin(struct fiber *f, struct s3 *s3, const struct s3_bucket *b, enum s3_setting which)
{
    const char *stored, *own = origin_of(f, s3, b);
    int status = s3_setting_get(f, s3, b->dir, origins[which], &stored);

    if (status != 0 || (stored && strcmp(stored, own) == 0))
        return status;
    if (stored && !matches(stored, own))
        status = s3_setting_set(f, b->dir->ino, which, NULL);
    return status ? status : s3_setting_set(f, b->dir->ino, origins[which], own);
}

/* The origin of a deleted setting stays, because a concurrent request may be about to store a new one. */
int s3_own_setting_set(struct fiber *f, struct s3 *s3, const struct s3_bucket *b, enum s3_setting which, const char *text)
{
    int status = s3_setting_check(text);

    ASSERT(origins[which]);
    status = status || !text ? status : record_origin(f, s3, b, which);
    return status ? status : s3_setting_set(f, b->dir->ino, which, text);
}

int s3_origins_update(struct fiber *f, struct s3 *s3, const struct s3_bucket *b)
{
    int status = 0;

    for (enum s3_setting which = 0; status == 0 && which < S3_SETTINGS; which++) {
        const char *text = NULL;

        status = origins[which] ? s3_own_setting_get(f, s3, b, which, &text) : 0;
        if (text)
            status = record_origin(f, s3, b, which);
    }
    return status;
}
