/* SPDX-License-Identifier: Apache-2.0 */
/* The S3 operations that get and put the object lock configuration of a bucket, and the retention and the legal hold of a version. */
#include "client/clock.h"
#include "gateway/s3/operations/handlers.h"
#include "gateway/s3/protocol/query.h"
#include "gateway/s3/protocol/timestamp.h"
#include "gateway/s3/rights.h"
#include "gateway/s3/versions/headers.h"
#include "gateway/s3/versions/lock.h"

#define CONFIGURATION "ObjectLockConfiguration"
#define ATTEMPTS_MAX 10 /* Each may recall a write lease. */

/* Whether @e has one of the @names, and only these @children, each at most once. A misspelled element must not leave data unlocked. */
static bool has_form(const struct s3_xml *e, const char *names, const char *children)
{
    if (!e || !s3_has_word(names, e->name))
        return false;
    for (const struct s3_xml *child = e->children; child; child = child->next) {
        if (!s3_has_word(children, child->name) || s3_xml_child(e, child->name) != child)
            return false;
    }
    return true;
}

/* ---- Buckets ---- */

int s3_get_object_lock(struct s3_request *r)
{
    const struct node *bucket = &r->resolved->steps[1];
    struct retention_res res;
    int status;

    if (!s3_bucket_versioning(r->resolved) || !(bucket->lock & RETAIN_OBJECT_LOCK))
        return S3_NO_LOCK;
    status = pathfs_retention_get(r->f, bucket->ino, &res);
    if (status != 0)
        return pathfs_is_gone(status) ? S3_NO_BUCKET : status;
    s3_xml_root(&r->out, CONFIGURATION);
    s3_xml_text(&r->out, "ObjectLockEnabled", "Enabled");
    if (res.tree_lock & RETAIN_MODES) {
        const bool years = res.tree_lock & RETAIN_IN_YEARS;

        s3_xml_raw(&r->out, "<Rule><DefaultRetention>");
        s3_xml_text(&r->out, "Mode", s3_lock_mode_name(res.tree_lock));
        s3_xml_number(&r->out, years ? "Years" : "Days", res.keep_s / (years ? RETAIN_YEAR_S : RETAIN_DAY_S));
        s3_xml_raw(&r->out, "</DefaultRetention></Rule>");
    }
    return s3_respond_xml(r, CONFIGURATION);
}

static int read_rule(struct s3_request *r, const struct s3_xml *rule, struct retention_req *out)
{
    const struct s3_xml *e = s3_xml_child(rule, "DefaultRetention");
    const char *days = s3_xml_child_text(e, "Days"), *years = s3_xml_child_text(e, "Years");
    const uint64_t unit_s = years ? RETAIN_YEAR_S : RETAIN_DAY_S;
    uint64_t n = 0;

    out->mode = s3_lock_mode_parse(s3_xml_child_text(e, "Mode"));
    if (!has_form(rule, "Rule", "DefaultRetention") || !has_form(e, "DefaultRetention", "Mode Days Years") || !out->mode || !days == !years)
        return s3_fail_because(r, S3_BAD_XML, "The DefaultRetention needs the Mode GOVERNANCE or COMPLIANCE, and either Days or Years.");
    if (!s3_number(years ? years : days, &n) || n == 0 || n > RETAIN_MAX_S / unit_s)
        return S3_BAD_PERIOD;
    out->mode |= years ? RETAIN_IN_YEARS : 0U;
    out->keep_s = n * unit_s;
    return 0;
}

int s3_put_object_lock(struct s3_request *r)
{
    const char *enabled = s3_xml_child_text(r->document, "ObjectLockEnabled");
    const struct s3_xml *rule = s3_xml_child(r->document, "Rule");
    struct retention_req req = {.op = RETENTION_BUCKET, .ino = r->resolved->steps[1].ino};
    int status;

    if (!has_form(r->document, CONFIGURATION, "ObjectLockEnabled Rule") || !enabled || strcmp(enabled, "Enabled") != 0)
        return s3_fail_because(r, S3_BAD_XML, "The body must be an " CONFIGURATION " whose ObjectLockEnabled is Enabled.");
    status = rule ? read_rule(r, rule, &req) : 0;
    if (status != 0)
        return status;
    status = s3_bucket_versioning(r->resolved) == VERSIONING_ENABLED ? pathfs_retention(r->f, req) : -TC_E_NOLCK;
    if (status == -TC_E_NOLCK)
        return S3_LOCK_NEEDS_VERSIONING;
    return pathfs_is_gone(status) ? S3_NO_BUCKET : status ? s3_lock_status(status) : s3_respond(r, 200);
}

/* ---- Versions ---- */

static int check_object(const struct s3_resolved *t)
{
    const enum s3_error error = s3_lock_check_key(t);

    return error ? (int)error : s3_resolved_object(t) ? 0 : S3_NO_KEY;
}

/* Fits the retention of @req to the object's present one. If that is running, the metadata servers keep it from being weakened. */
static int prepare_retention(struct s3_request *r, struct retention_req *req)
{
    const struct node *node = &r->resolved->last.node;

    if (req->until / NS_PER_MS == node->retain_until / NS_PER_MS) /* Dates are stored in nanoseconds, but shown in milliseconds. */
        req->until = node->retain_until;
    if ((node->lock & RETAIN_MODES) && node->retain_until > tc_client_time(pathfs_of(r->f)->client))
        return 0;
    return s3_may_retain(r, (struct s3_lock){req->mode, req->until});
}

/* The request names the version, so it cannot lock other content if a mount writes the file meanwhile. */
static int change_lock(struct s3_request *r, struct retention_req req)
{
    struct s3_resolved *t = r->resolved;

    for (unsigned i = 0; i < ATTEMPTS_MAX; i++) {
        int status = i > 0 ? s3_resolve(t) : 0;

        status = status ? status : check_object(t);
        if (status == 0 && req.op == RETENTION_SET)
            status = prepare_retention(r, &req);
        if (status != 0)
            return status;
        req.ino = t->last.node.ino;
        req.version = s3_version_of(t, &t->last.node);
        status = pathfs_retention(r->f, req);
        if (status == 0) {
            s3_add_version(r, &t->last.node);
            return s3_respond(r, 200);
        }
        if (status != -TC_E_CHANGED && !pathfs_is_gone(status))
            return s3_lock_status(status);
    }
    return S3_CONTENDED;
}

int s3_get_retention(struct s3_request *r)
{
    const struct node *node = &r->resolved->last.node;
    const int status = check_object(r->resolved);
    char date[S3_TIMESTAMP_SIZE];

    if (status != 0 || !(node->lock & RETAIN_MODES))
        return status ? status : S3_NO_RETENTION;
    s3_xml_root(&r->out, "Retention");
    s3_xml_text(&r->out, "Mode", s3_lock_mode_name(node->lock));
    s3_xml_text(&r->out, "RetainUntilDate", s3_timestamp_format(node->retain_until, date));
    return s3_respond_xml(r, "Retention");
}

/* An empty document removes the retention. */
int s3_put_retention(struct s3_request *r)
{
    const char *mode = s3_xml_child_text(r->document, "Mode"), *date = s3_xml_child_text(r->document, "RetainUntilDate");
    struct retention_req req = {.op = RETENTION_SET, .mode = s3_lock_mode_parse(mode), .bypass_governance = s3_bypasses_governance(r)};

    if (!has_form(r->document, "Retention ObjectLockRetention", "Mode RetainUntilDate") ||
        (((mode && *mode) || date) && (!req.mode || !s3_timestamp_parse(date, &req.until))))
        return s3_fail_because(r, S3_BAD_XML, "The Retention needs the Mode GOVERNANCE or COMPLIANCE, and an ISO 8601 RetainUntilDate.");
    return change_lock(r, req);
}

int s3_get_legal_hold(struct s3_request *r)
{
    const int status = check_object(r->resolved);

    if (status != 0)
        return status;
    s3_xml_root(&r->out, "LegalHold");
    s3_xml_text(&r->out, "Status", r->resolved->last.node.lock & RETAIN_LEGAL_HOLD ? "ON" : "OFF");
    return s3_respond_xml(r, "LegalHold");
}

/* S3 has no header for lifting a hold, so the key's right alone decides. */
int s3_put_legal_hold(struct s3_request *r)
{
    const char *state = s3_xml_child_text(r->document, "Status");
    int status;

    if (!has_form(r->document, "LegalHold ObjectLockLegalHold", "Status") || !state || !s3_has_word("ON OFF", state))
        return s3_fail_because(r, S3_BAD_XML, "The body must be a LegalHold with the Status ON or OFF.");
    if (strcmp(state, "ON") == 0)
        return change_lock(r, (struct retention_req){.op = RETENTION_HOLD});
    status = change_lock(r, (struct retention_req){.op = RETENTION_RELEASE, .bypass_governance = r->user->governance});
    if (status == S3_LOCKED && !r->user->governance)
        return s3_fail_because(r, status, "Only an access key that was created with --governance can lift a legal hold.");
    return status;
}
