/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A key that ends with a slash is a directory, which stops being an object (it is "unmarked"). directory.h says whether it stays.
 *
 *   look at the key ──► conditions ──► unlink, or unmark a directory ──► prune the directories that became empty
 */
#include "gateway/s3/objects/remove.h"

#include <time.h>

#include "gateway/home.h"
#include "gateway/http/conditions.h"
#include "gateway/s3/objects/verify.h"
#include "gateway/s3/protocol/key.h"

#define ATTEMPTS_MAX 100

static bool has_client_condition(const struct s3_remove_if *c)
{
    return c->etag || c->size || c->mtime;
}

static int64_t parse_time(const char *text)
{
    struct tm tm = {0};

    return strptime(text, "%Y-%m-%dT%H:%M:%S", &tm) ? (int64_t)timegm(&tm) : http_date_parse(text);
}

static bool conditions_hold(const struct s3_remove_if *c, const struct s3_object *o)
{
    uint64_t size = 0;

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

static int attempt(struct s3_resolved *t, const struct s3_remove_if *c)
{
    const struct s3_object *o = s3_resolved_object(t);
    bool conditional = has_client_condition(c) || c->seen;
    int status = 0;

    if (t->path.n < 2 || s3_key_writable(&t->path) == S3_RESERVED_KEY)
        return t->path.n < 2 ? 0 : S3_RESERVED_KEY;
    if (t->path.dir && has_client_condition(c))
        return S3_DIRECTORY_CONDITION;
    if (conditional && tc_client_level(pathfs_of(t->f)->client) < LEVEL_EXPECT)
        return S3_OLD_LEVEL;
    if (c->etag) {
        s3_verify(t->f, t->s3, &t->last, env_now(t->f->env));
        if (s3_object_is_unverified(&t->last))
            return S3_UNVERIFIED;
    }
    if (o && !conditions_hold(c, o))
        return S3_PRECONDITION;
    if (t->path.dir) {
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

int s3_remove_key(struct s3_resolved *t, const struct s3_remove_if *conditions)
{
    int status = attempt(t, conditions);

    for (unsigned i = 1; status == -TC_E_CHANGED && i < ATTEMPTS_MAX; i++) {
        status = s3_resolve(t);
        status = status ? status : attempt(t, conditions);
    }
    return status == -TC_E_CHANGED ? S3_CONTENDED : status;
}
