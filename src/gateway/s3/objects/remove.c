/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A key that ends with a slash is a directory, which stops being an object (it is "unmarked"). directory.h says whether it stays.
 *
 *   look at the key ──► conditions ──► unlink, change the history, or unmark a directory ──► prune the directories that became empty
 */
#include "gateway/s3/objects/remove.h"

#include <time.h>

#include "gateway/home.h"
#include "gateway/http/conditions.h"
#include "gateway/s3/objects/verify.h"
#include "gateway/s3/protocol/key.h"
#include "gateway/s3/rights.h"
#include "gateway/s3/versions/lock.h"
#include "gateway/s3/versions/select.h"

#define ATTEMPTS_MAX 100

static bool has_client_condition(const struct s3_remove_if *c)
{
    return c->etag || c->size || c->mtime;
}

bool s3_remove_is_conditional(const struct s3_remove_if *c)
{
    return has_client_condition(c) || c->seen || c->noncurrent || c->marker || c->oldest;
}

static int64_t parse_time(const char *text)
{
    struct tm tm = {0};

    return strptime(text, "%Y-%m-%dT%H:%M:%S", &tm) ? (int64_t)timegm(&tm) : http_date_parse(text);
}

static bool conditions_hold(const struct s3_remove_if *c, const struct s3_object *o)
{
    uint64_t size = 0;

    if (c->marker)
        return false;
    if (c->seen && (c->seen->ino != o->node.ino || c->seen->ctime != o->node.ctime || c->seen->size != o->node.size))
        return false;
    return (!c->etag || s3_object_matches(o, c->etag)) && (!c->size || (s3_number(c->size, &size) && size == o->node.size)) &&
           (!c->mtime || parse_time(c->mtime) == (int64_t)(o->node.mtime / NS_PER_S));
}

/* A client that names an empty directory may also delete it if it was made on a mount, as s3fs does for rmdir. */
static int remove_directory(struct s3_resolved *t)
{
    const struct s3_directory d = s3_resolved_directory(t);
    int status;

    if (s3_object_is_marked(&t->last))
        return s3_directory_unmark(t->f, &t->last);
    status = s3_directory_delete(t->f, t->user, &d);
    t->path.dir = status != 0; /* Pruning has to start at the parent of the directory that is gone. */
    return status;
}

static int remove_file(struct s3_resolved *t, bool conditional)
{
    struct pathfs_name at = s3_resolved_name(t, t->path.n);

    at.expect = conditional ? node_expected(&t->last.node) : (struct expected){0};
    return pathfs_unlink(t->f, at, false, user_identity(t->user));
}

/* ---- Versioned keys ---- */

/* A delete marker has no ETag, size or modification time. */
static bool marker_matches(const struct s3_remove_if *c)
{
    return !c->seen && !c->size && !c->mtime && (!c->etag || etag_any(c->etag));
}

static int change_history(struct s3_resolved *t, const struct s3_remove_if *c, struct s3_removal *out)
{
    static const struct expected no_file = {.mtime_below = 1}; /* An upload can take the ID "null" from a marker. */
    struct versioning_req req = s3_versioning_request(t, t->version ? VERSIONING_DROP : VERSIONING_DELETE);
    struct versioning_res res = {0};
    int r;

    req.id = t->version;
    req.has_expect = s3_remove_is_conditional(c);
    if (req.has_expect)
        req.expect = t->is_marker ? no_file : node_expected(&t->last.node);
    req.if_noncurrent = c->noncurrent;
    req.if_oldest = c->oldest;
    req.bypass_governance = t->version && c->bypass_governance;
    r = pathfs_versioning(t->f, req, user_identity(t->user), &res);
    *out = (struct s3_removal){.id = res.id, .is_marker = res.marker};
    return r;
}

/* A conditional request for a key that has no current version adds no marker. */
static int add_marker(struct s3_resolved *t, const struct s3_remove_if *c, struct s3_removal *out)
{
    int status;

    if (s3_resolved_object(t) || !s3_remove_is_conditional(c))
        return change_history(t, c, out);
    status = s3_latest_marker(t, &out->id);
    out->is_marker = out->id != 0;
    return out->is_marker && !marker_matches(c) ? S3_PRECONDITION : status;
}

/* The next version may have to return to its path, whose directories have been pruned. */
static int drop_version(struct s3_resolved *t, const struct s3_remove_if *c, struct s3_removal *out)
{
    int status;

    if (s3_remove_is_conditional(c) && !s3_resolved_object(t) && !t->is_marker)
        return 0;
    if ((c->noncurrent && !t->is_noncurrent) || (c->oldest && !(t->is_marker && t->is_oldest)) || (t->is_marker && !marker_matches(c)))
        return S3_PRECONDITION;
    status = change_history(t, c, out);
    if (status == -TC_E_NOENT) {
        status = s3_resolve_and_create(t);
        return status ? status : s3_resolved_obstacle(t) == S3_NOT_DIRECTORY ? S3_VERSION_OBSTRUCTED : -TC_E_CHANGED;
    }
    return status == -TC_E_NODATA ? 0 : status == -TC_E_ISDIR || status == -TC_E_NOTDIR ? S3_VERSION_OBSTRUCTED : status;
}

/* ---- Any key ---- */

static int check(struct s3_resolved *t, const struct s3_remove_if *c)
{
    const struct s3_object *o = s3_resolved_object(t);

    if (s3_key_writable(&t->path) == S3_RESERVED_KEY)
        return S3_RESERVED_KEY;
    if (t->path.dir && has_client_condition(c))
        return S3_DIRECTORY_CONDITION;
    if (s3_remove_is_conditional(c) && tc_client_level(pathfs_of(t->f)->client) < LEVEL_EXPECT)
        return S3_OLD_LEVEL;
    if (c->etag) {
        s3_verify(t->f, t->s3, &t->last, env_now(t->f->env));
        if (s3_object_is_unverified(&t->last))
            return S3_UNVERIFIED;
    }
    return o && !conditions_hold(c, o) ? S3_PRECONDITION : 0;
}

static int attempt(struct s3_resolved *t, const struct s3_remove_if *c, struct s3_removal *out)
{
    const struct s3_object *o = s3_resolved_object(t);
    bool conditional = s3_remove_is_conditional(c);
    int status = (int)s3_may_delete(t); /* for each attempt, because versioning may have been suspended */

    if (status == 0 && t->version > VERSION_NULL && !s3_bucket_versioning(t))
        return S3_NO_VERSION;
    if (status != 0 || t->path.n < 2)
        return status;
    status = check(t, c);
    if (status != 0)
        return status;
    if (s3_key_versioning(t)) {
        status = t->version ? drop_version(t, c, out) : add_marker(t, c, out);
        if (status != 0)
            return pathfs_is_gone(status) ? -TC_E_CHANGED : s3_lock_status(status);
    } else if (c->noncurrent || c->oldest) {
        return S3_PRECONDITION;
    } else if (t->path.dir) {
        if (!o && (conditional || !S_ISDIR(t->last.node.mode) || t->last.node.size > 0))
            return 0;
        status = remove_directory(t);
    } else if (o) {
        status = remove_file(t, conditional);
    }
    if (status != 0 && !pathfs_is_gone(status) && status != -TC_E_ISDIR && status != -TC_E_NOTEMPTY)
        return status;
    s3_prune_parents(t); /* also without an object, because an earlier attempt may have ended before it could prune */
    return 0;
}

int s3_remove_and_describe(struct s3_resolved *t, const struct s3_remove_if *conditions, struct s3_removal *out)
{
    const unsigned found = t->n_steps;
    int status;

    ASSERT(!t->without_history || !s3_remove_is_conditional(conditions));
    *out = (struct s3_removal){0};
    status = attempt(t, conditions, out);
    for (unsigned i = 1; status == -TC_E_CHANGED && i < ATTEMPTS_MAX; i++) {
        status = s3_resolve(t);
        status = status ? status : attempt(t, conditions, out);
    }
    if (status != 0 && t->version && !failure_is_temporary(status) && t->n_steps > found)
        s3_prune_parents(t); /* drop_version() has created them in vain. */
    return status == -TC_E_CHANGED ? S3_CONTENDED : status;
}

int s3_remove_key(struct s3_resolved *t, const struct s3_remove_if *conditions)
{
    return s3_remove_and_describe(t, conditions, &(struct s3_removal){0});
}
