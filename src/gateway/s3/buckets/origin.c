/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements origin.h. An origin is the text "INODE-BTIME -", and a seal is "TIME INODE-BTIME SUM SUM". Malformed ones match no bucket.
 *
 * A setting and its seal cannot change together, so the seal accepts both values meanwhile:
 *
 *   seal the old and the new value ──► origin ──► setting ──► seal the new value ──► is it still the setting?
 *                                                    ▲────────── another request has stored its own ──────┘
 */
#include "gateway/s3/buckets/origin.h"

#include <inttypes.h>
#include <sys/xattr.h>

#include "client/clock.h"
#include "gateway/s3/protocol/crc.h"
#include "gateway/s3/protocol/errors.h"
#include "gateway/s3/protocol/fields.h"

#define ATTEMPTS_MAX 100
#define TIME_DIGITS 20 /* A seal keeps its length, because attributes cannot grow while the disks are full. */
#define OLDER " older" /* ends a seal whose time is only an upper bound */

static const struct {
    enum s3_setting origin, seal;
} guards[S3_SETTINGS] = {
    [S3_SETTING_ACL] = {S3_SETTING_ACL_ORIGIN, S3_SETTING_ACL_SEAL},
    [S3_SETTING_OBJECT_ACLS] = {S3_SETTING_OBJECT_ACLS_ORIGIN, S3_SETTING_OBJECT_ACLS_SEAL},
    [S3_SETTING_LIFECYCLE] = {S3_SETTING_LIFECYCLE_ORIGIN, S3_SETTING_LIFECYCLE_SEAL},
    [S3_SETTING_POLICY] = {S3_SETTING_POLICY_ORIGIN, S3_SETTING_POLICY_SEAL},
    [S3_SETTING_PUBLIC_BLOCK] = {.seal = S3_SETTING_PUBLIC_BLOCK_SEAL},
};

/* What a bucket has stored for one setting. Each text may be NULL. */
struct stored {
    const char *text, *origin;
    const char *seal; /* only if it is this directory's */
    bool is_own;      /* The text, or its absence, is a gateway's doing. */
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

/* The creation time tells the directory from one with the same inode number in another cluster. The result ends with a space. */
static const char *identity_of(struct fiber *f, const struct s3_bucket *b)
{
    return fiber_own(f, tc_asprintf("%" PRIu64 "-%" PRIu64 " ", b->dir->file, b->dir->btime));
}

/* A directory that returns from the trash has a new inode number, but unlike a copy or a clone it keeps its creation time. */
static bool has_creation_time(struct fiber *f, const struct s3_bucket *b, const char *identity)
{
    return s3_starts_with(identity + strspn(identity, "0123456789"), strchr(identity_of(f, b), '-'));
}

static bool uses_seals(struct fiber *f)
{
    return tc_client_level(pathfs_of(f)->client) >= LEVEL_POSIX;
}

static const char *sum_of(struct fiber *f, const char *text)
{
    return fiber_own(f, tc_asprintf("%c%016" PRIx64, text ? '+' : '-', text ? s3_crc_add(S3_CRC_64_NVME, 0, text, strlen(text)) : 0));
}

static const char *seal_of(struct fiber *f, const struct s3_bucket *b, uint64_t time, bool older, const char *text, const char *other)
{
    return fiber_own(f, tc_asprintf("%0*" PRIu64 " %s%s %s%s", TIME_DIGITS, time, identity_of(f, b), sum_of(f, text), sum_of(f, other),
                                    older ? OLDER : ""));
}

static uint64_t time_of(const struct stored *s)
{
    return s->seal ? strtoull(s->seal, NULL, 10) : 0;
}

static bool is_older(const struct stored *s)
{
    return s->seal && strstr(s->seal, OLDER);
}

static bool origin_matches(struct fiber *f, const struct s3 *s3, const struct s3_bucket *b, const char *origin)
{
    const char *space = strchr(origin, ' ');

    if (!uses_seals(f) && has_creation_time(f, b, origin)) /* Otherwise the seal returns from the trash with the setting. */
        return true;
    return s3_starts_with(origin, identity_of(f, b)) || (space && strcmp(space + 1, s3_bucket_path(f, s3, b)) == 0);
}

/* The setting is read last, because a copied one is deleted before its origin is replaced. */
static int load(struct fiber *f, struct s3 *s3, const struct s3_bucket *b, enum s3_setting which, struct stored *out)
{
    int status;

    ASSERT(guards[which].seal);
    *out = (struct stored){0};
    status = s3_setting_get(f, s3, b->dir, guards[which].seal, &out->seal);
    if (status == 0 && guards[which].origin)
        status = s3_setting_get(f, s3, b->dir, guards[which].origin, &out->origin);
    status = status ? status : s3_setting_get(f, s3, b->dir, which, &out->text);
    if (status != 0)
        return status;
    if (out->seal && (strlen(out->seal) <= TIME_DIGITS || !has_creation_time(f, b, out->seal + TIME_DIGITS + 1)))
        out->seal = NULL;
    out->is_own = out->seal ? strstr(out->seal, sum_of(f, out->text)) != NULL
                            : !out->text || !out->origin || origin_matches(f, s3, b, out->origin);
    return 0;
}

int s3_own_setting_load(struct fiber *f, struct s3 *s3, const struct s3_bucket *b, enum s3_setting which, struct s3_own_setting *out)
{
    struct stored s;
    struct node now;
    int status = load(f, s3, b, which, &s);

    if (status == 0 && s.seal && !s.is_own) { /* The setting may have been replaced between the two reads. */
        status = pathfs_getattr(f, b->dir->ino, &now);
        status = status ? status : load(f, s3, &(struct s3_bucket){b->user, b->name, &now}, which, &s);
    }
    *out = (struct s3_own_setting){.text = status == 0 && s.is_own ? s.text : NULL, .time = time_of(&s), .is_older = is_older(&s),
                                   .is_altered = !s.is_own};
    return pathfs_is_gone(status) ? S3_NO_BUCKET : status;
}

int s3_own_setting_get(struct fiber *f, struct s3 *s3, const struct s3_bucket *b, enum s3_setting which, const char **ret_text)
{
    struct s3_own_setting setting;
    const int status = s3_own_setting_load(f, s3, b, which, &setting);

    *ret_text = setting.text;
    return status;
}

static int record_origin(struct fiber *f, const struct s3_bucket *b, enum s3_setting which, const struct stored *s)
{
    const char *own = fiber_own(f, tc_asprintf("%s-", identity_of(f, b)));
    int status;

    if (!guards[which].origin || (s->origin && strcmp(s->origin, own) == 0))
        return 0;
    status = s->is_own ? 0 : s3_setting_set(f, b->dir->ino, which, NULL);
    return status ? status : s3_setting_set(f, b->dir->ino, guards[which].origin, own);
}

/* Of concurrent requests, the last one to find its own text has also written the last seal. */
static int store_and_seal(struct fiber *f, const struct s3_bucket *b, enum s3_setting which, const char *text, uint64_t time)
{
    for (unsigned i = 0; i < ATTEMPTS_MAX; i++) {
        struct wire_str found = {0};
        int status = s3_setting_set(f, b->dir->ino, which, text);

        status = status ? status : s3_setting_set(f, b->dir->ino, guards[which].seal, seal_of(f, b, time, false, text, text));
        if (status != 0)
            return status == -TC_E_NOSPC && !text ? 0 : status; /* Access can be revoked without room for a first seal. */
        status = pathfs_getxattr(f, b->dir->ino, s3_setting_attribute(which), &found);
        if (status < 0 && status != -TC_E_NODATA)
            return pathfs_is_gone(status) ? S3_NO_BUCKET : status;
        if (status < 0 ? !text : text && strcmp(found.p, text) == 0)
            return 0;
    }
    return S3_CONTENDED;
}

/* The origin of a deleted setting stays, because a concurrent request may be about to store a new one. */
int s3_own_setting_store(struct fiber *f, struct s3 *s3, const struct s3_bucket *b, enum s3_setting which, const char *text, uint64_t time)
{
    struct stored s;
    int status = s3_setting_check(text);
    bool seals;

    status = status ? status : load(f, s3, b, which, &s);
    if (status != 0)
        return status;
    seals = s.seal || (uses_seals(f) && (text || s.text || s.origin));
    if (seals && (text || s.seal))
        status = s3_setting_set(f, b->dir->ino, guards[which].seal,
                                seal_of(f, b, time_of(&s), is_older(&s), s.is_own ? s.text : text, text));
    status = status || !text ? status : record_origin(f, b, which, &s);
    return status ? status : seals ? store_and_seal(f, b, which, text, time) : s3_setting_set(f, b->dir->ino, which, text);
}

int s3_own_setting_set(struct fiber *f, struct s3 *s3, const struct s3_bucket *b, enum s3_setting which, const char *text)
{
    return s3_own_setting_store(f, s3, b, which, text, text ? tc_client_time(pathfs_of(f)->client) : 0);
}

/* An origin without its setting shows that this has been deleted. A request that stores the setting meanwhile creates the seal first. */
static int update(struct fiber *f, struct s3 *s3, const struct s3_bucket *b, enum s3_setting which)
{
    struct stored s;
    int status = load(f, s3, b, which, &s);

    if (status != 0 || !s.is_own || (!s.text && !s.origin))
        return status;
    status = s.text ? record_origin(f, b, which, &s) : 0;
    if (status == 0 && !s.seal && uses_seals(f)) {
        const bool grants = s.text && (which == S3_SETTING_ACL || which == S3_SETTING_POLICY);
        const char *seal = seal_of(f, b, grants ? tc_client_time(pathfs_of(f)->client) : 0, grants, s.text, s.text);

        status = pathfs_setxattr(f, b->dir->ino, s3_setting_attribute(guards[which].seal), wire_str_of(seal), XATTR_CREATE);
    }
    return status == -TC_E_EXIST ? 0 : status;
}

int s3_origins_update(struct fiber *f, struct s3 *s3, const struct s3_bucket *b)
{
    int status = 0;

    for (enum s3_setting which = 0; status == 0 && which < S3_SETTINGS; which++)
        status = guards[which].seal ? update(f, s3, b, which) : 0;
    return status;
}
