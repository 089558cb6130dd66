/* SPDX-License-Identifier: Apache-2.0 */
/* Implements lock.h. */
#include "gateway/s3/versions/lock.h"

#include "gateway/s3/protocol/query.h"
#include "gateway/s3/protocol/timestamp.h"
#include "gateway/s3/versions/versioning.h"

#define MODE S3_LOCK_HEADERS "mode"
#define DATE S3_LOCK_HEADERS "retain-until-date"
#define HOLD S3_LOCK_HEADERS "legal-hold"

uint32_t s3_lock_mode_parse(const char *name)
{
    return !name ? 0 : strcmp(name, "GOVERNANCE") == 0 ? RETAIN_GOVERNANCE : strcmp(name, "COMPLIANCE") == 0 ? RETAIN_COMPLIANCE : 0;
}

const char *s3_lock_mode_name(uint32_t flags)
{
    return flags & RETAIN_COMPLIANCE ? "COMPLIANCE" : flags & RETAIN_GOVERNANCE ? "GOVERNANCE" : NULL;
}

enum s3_error s3_lock_check_key(const struct s3_resolved *t)
{
    return !(t->steps[1].lock & RETAIN_OBJECT_LOCK) ? S3_LOCK_OFF : s3_key_versioning(t) ? S3_OK : S3_NOT_LOCKABLE;
}

int s3_lock_status(int status)
{
    switch (-status) {
    case TC_E_PERM:
        return S3_LOCKED;
    case TC_E_ACCES:
        return S3_GATEWAY_GOVERNANCE;
    case TC_E_NOLCK:
        return S3_LOCK_OFF;
    case TC_E_OPNOTSUPP:
        return S3_COMPLIANCE_OFF;
    case TC_E_RANGE:
        return S3_RETENTION_TOO_LONG;
    case TC_E_INVAL:
        return S3_PAST_DATE;
    case TC_E_MLINK:
        return S3_HARD_LINKS;
    case TC_E_BUSY:
        return S3_CONTENDED;
    default:
        return status;
    }
}

bool s3_bypasses_governance(const struct s3_request *r)
{
    return r->user->governance && strcasecmp(s3_field_text(&r->message.headers, "x-amz-bypass-governance-retention"), "true") == 0;
}

/* ---- Headers ---- */

/* @fields are the headers of a request, or the record of a multipart upload. */
static bool parse(const struct s3_fields *fields, struct s3_lock *out)
{
    const char *mode = s3_field_text(fields, MODE), *date = s3_field_text(fields, DATE), *hold = s3_field_text(fields, HOLD);

    *out = (struct s3_lock){.flags = s3_lock_mode_parse(mode)};
    for (unsigned i = 0; i < fields->n; i++) {
        if (s3_starts_with(fields->items[i].name, S3_LOCK_HEADERS) && !s3_has_word(MODE " " DATE " " HOLD, fields->items[i].name))
            return false;
    }
    if ((*mode || *date) && (!out->flags || !s3_timestamp_parse(date, &out->until)))
        return false;
    if (strcmp(hold, "ON") == 0)
        out->flags |= RETAIN_LEGAL_HOLD;
    return !*hold || s3_has_word("ON OFF", hold);
}

static bool has_ended(const struct s3_request *r, struct s3_lock lock)
{
    return (lock.flags & RETAIN_MODES) && lock.until <= env_realtime(r->f->env);
}

int s3_lock_from_headers(struct s3_request *r)
{
    if (!parse(&r->message.headers, &r->lock))
        return S3_BAD_LOCK;
    return has_ended(r, r->lock) ? S3_PAST_DATE : r->lock.flags ? (int)s3_lock_check_key(r->resolved) : 0;
}

int s3_lock_check_policy(struct s3_request *r)
{
    struct retention_res policy = {.max_s = RETAIN_MAX_S};
    const int status = r->lock.flags & RETAIN_COMPLIANCE ? pathfs_retention_get(r->f, r->resolved->steps[1].ino, &policy) : 0;

    if (status != 0)
        return status;
    if (r->lock.until / NS_PER_S > env_realtime(r->f->env) / NS_PER_S + policy.max_s)
        return policy.max_s ? S3_RETENTION_TOO_LONG : S3_COMPLIANCE_OFF;
    return 0;
}

int s3_lock_to_upload(struct s3_request *r, struct s3_fields *record)
{
    const int status = s3_lock_check_policy(r);
    char date[S3_TIMESTAMP_SIZE];

    if (status != 0)
        return status;
    s3_fields_set(record, MODE, s3_lock_mode_name(r->lock.flags));
    s3_fields_set(record, DATE, r->lock.until ? s3_timestamp_format(r->lock.until, date) : NULL);
    s3_fields_set(record, HOLD, r->lock.flags & RETAIN_LEGAL_HOLD ? "ON" : NULL);
    return 0;
}

/* Some clients repeat the headers when they complete the upload. */
int s3_lock_from_upload(struct s3_request *r, const struct s3_fields *record)
{
    struct s3_lock stored;

    if (!parse(record, &stored))
        return S3_BAD_LOCK;
    if (r->lock.flags && (r->lock.flags != stored.flags || r->lock.until != stored.until))
        return S3_LATE_LOCK;
    r->lock = has_ended(r, stored) ? (struct s3_lock){.flags = stored.flags & RETAIN_LEGAL_HOLD} : stored;
    return 0;
}

void s3_add_lock_headers(struct s3_request *r, const struct node *node)
{
    char date[S3_TIMESTAMP_SIZE];

    if (!S_ISREG(node->mode) || s3_is_anonymous(r))
        return;
    s3_add(r, MODE, s3_lock_mode_name(node->lock));
    s3_add(r, DATE, node->lock & RETAIN_MODES ? s3_timestamp_format(node->retain_until, date) : NULL);
    s3_add(r, HOLD, node->lock & RETAIN_LEGAL_HOLD ? "ON" : NULL);
}

/* ---- CreateBucket ---- */

int s3_lock_new_bucket(struct s3_request *r, uint64_t bucket)
{
    const int status = s3_versioning_set(r, bucket, VERSIONING_ENABLED);

    return status ? status : s3_lock_status(pathfs_retention(r->f, (struct retention_req){.op = RETENTION_BUCKET, .ino = bucket}));
}
