/* SPDX-License-Identifier: Apache-2.0 */
/* Implements steps.h. */
#include "gateway/s3/lifecycle/steps.h"

#include "common/base/log.h"
#include "gateway/home.h"

#define LOGGED_MAX 10                 /* failures of one sweep */
#define OUTAGE (2 * S3_EXPIRY_FLIGHT) /* So many temporary failures in a row mean that the cluster is at fault, and not the objects. */

int s3_expiry_check(struct fiber *f, const struct s3_expiry *e)
{
    const struct s3_configuration *now = NULL;
    size_t mark = fiber_mark(f);
    struct node home, bucket = {0};
    int status = pathfs_of(f)->stopping ? -TC_E_SHUTDOWN : home_find(f, e->user, &home);

    status = status ? status : pathfs_probe(f, home.ino, home.ino, e->name, &bucket);
    if (status == 0 && bucket.ino == e->bucket)
        status = s3_lifecycle_get(f, e->s3, &(struct s3_bucket){e->user, e->name, &bucket}, &now);
    if (status == 0 ? !now || strcmp(now->text, e->configuration->text) != 0 : status == S3_NO_BUCKET || status == -TC_E_NXIO)
        status = -TC_E_CHANGED;
    fiber_release(f, mark);
    return status;
}

int s3_expiry_note(struct fiber *f, struct s3_expiry *e, const char *key, int status)
{
    bool temporary = failure_is_temporary(status) || status == S3_CONTENDED;

    if (status == -TC_E_CHANGED || status == -TC_E_SHUTDOWN || status == -TC_E_CANCELLED)
        return status;
    e->temporary_in_a_row = temporary ? e->temporary_in_a_row + 1 : 0;
    if (status == 0 || status == S3_PRECONDITION || status == S3_NO_UPLOAD || pathfs_is_gone(status))
        return 0;
    e->s3->lifecycle.failures++;
    if (temporary)
        e->temporary = status;
    if (++e->failed <= LOGGED_MAX)
        LOG_WARN("gateway", "cannot apply a lifecycle rule", "bucket=%s key=%s error=\"%s\"",
                 (char *)fiber_own(f, s3_url_encode(e->name, false)), (char *)fiber_own(f, s3_url_encode(key, true)),
                 s3_expiry_error(status));
    return e->temporary_in_a_row >= OUTAGE ? status : 0;
}

const char *s3_expiry_error(int status)
{
    return status < 0 ? tc_strerror(status) : s3_error_text(status)->message;
}

int s3_expiry_resolve(struct fiber *f, const struct s3_expiry *e, const char *key, uint64_t version, struct s3_resolved **ret)
{
    struct path path;
    bool possible = s3_key_path(e->name, key, &path) == S3_OK && s3_key_writable(&path) != S3_RESERVED_KEY;
    struct s3_resolved *t = s3_resolved_new(f, e->s3, e->user, path);
    int status;

    t->version = version;
    status = possible ? s3_resolve(t) : 0;
    *ret = NULL;
    if (status != 0 || !possible)
        return status;
    if (!s3_resolved_has_bucket(t) || t->steps[1].ino != e->bucket)
        return -TC_E_CHANGED;
    *ret = t;
    return 0;
}

/* A lock is no failure: the first sweep after it has ended deletes the object. */
int s3_expiry_delete(struct s3_expiry *e, struct s3_resolved *t, const struct s3_remove_if *conditions)
{
    int status = s3_expiry_check(t->f, e);

    status = status ? status : s3_remove_key(t, conditions);
    if (status == 0) {
        e->expired++;
        e->s3->lifecycle.expired++;
    }
    return status == S3_LOCKED || status == -TC_E_PERM ? 0 : status;
}
