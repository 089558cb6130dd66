/* SPDX-License-Identifier: Apache-2.0 */
#include "gateway/s3/commit.h"

#include "gateway/s3/body.h"
#include "gateway/s3/record_cache.h"

#define ATTEMPTS_MAX 100
#define QUOTA_CHECKED_MIN (UINT64_C(16) << 20) /* the quota is enforced at the rename, which is too late for a large upload */
#define EMPTY_MD5 "d41d8cd98f00b204e9800998ecf8427e"

/* If-None-Match: * needs no condition on the rename, which never replaces a file that the gateway has not seen. */
static bool depends_on_version(const struct s3_request *r)
{
    const char *none_match = s3_header(r, "if-none-match");

    return s3_header(r, "if-match") || (none_match && !etag_any(none_match));
}

enum s3_error s3_commit_check(const struct s3_request *r)
{
    const char *match = s3_header(r, "if-match"), *none_match = s3_header(r, "if-none-match");
    const struct s3_object *o = s3_trail_object(&r->trail);
    enum s3_error obstacle = s3_trail_obstacle(&r->trail);

    if (obstacle != S3_OK)
        return obstacle;
    if (r->trail.path.dir && (match || none_match))
        return S3_DIRECTORY_CONDITION;
    if (depends_on_version(r) && tc_client_level(r->client) < LEVEL_EXPECT)
        return S3_OLD_LEVEL;
    if (!o)
        return match ? S3_NO_KEY : S3_OK;
    return (match && !s3_object_matches(o, match)) || (none_match && s3_object_matches(o, none_match)) ? S3_PRECONDITION : S3_OK;
}

void s3_commit_fini(struct s3_commit *c)
{
    hidden_drop(TAKE(c->hidden));
    s3_fields_fini(&c->object.record);
}

/* ---- the hidden file ---- */

static void on_space_checked(void *arg, int status)
{
    struct s3_commit *c = arg;

    if (status != 0)
        c->done(c, status == -TC_E_NOSPC ? S3_NO_ROOM : status);
    else
        hidden_make(c->hidden, 0, c->done);
}

void s3_commit_prepare(struct s3_commit *c, uint64_t size, s3_done_fn *done)
{
    struct s3_request *r = c->r;
    const struct s3_trail *t = &r->trail;

    size = size == S3_LENGTH_UNKNOWN ? 0 : size;
    if (r->s3->f->upload_max && size > r->s3->f->upload_max) {
        done(c, S3_TOO_LARGE);
        return;
    }
    s3_scratch_prepare(r->s3);
    c->done = done;
    c->object.facts.size = size;
    c->hidden = hidden_new(r->s3->f, NULL, c);
    if (size >= QUOTA_CHECKED_MIN) {
        const struct s3_object *replaced = s3_trail_object(t);
        uint64_t growth = size - (replaced ? MIN(size, s3_object_size(replaced)) : 0);

        (void)tc_check_space(r->client, t->steps[MIN(t->n_steps, t->path.n) - 1].ino, growth, on_space_checked, c);
    } else {
        hidden_make(c->hidden, 0, done);
    }
}

/* ---- the name ---- */

static void on_followed(void *arg, int status);

static void on_pruned(void *arg, int status TC_UNUSED)
{
    struct s3_commit *c = arg;

    c->done(c, c->status);
}

static void fail(struct s3_commit *c, int status)
{
    c->status = status;
    if (failure_is_temporary(status))
        c->done(c, status);
    else
        s3_trail_prune(&c->r->trail, on_pruned, c);
}

static void on_placed(void *arg, int status)
{
    struct s3_commit *c = arg;
    bool raced = status == -TC_E_NOENT || status == -TC_E_STALE || status == -TC_E_CHANGED || status == -TC_E_EXIST;

    if (status >= 0)
        c->done(c, 0);
    else if (raced && ++c->attempts < ATTEMPTS_MAX)
        s3_trail_follow(&c->r->trail, on_followed, c);
    else
        fail(c, raced ? S3_CONTENDED : status);
}

/* The conditions were evaluated on the trail, so the file that is replaced must still be that one. */
static bool may_replace(void *arg, const struct facts *target, struct expected *ret_expect)
{
    struct s3_commit *c = arg;
    const struct facts *seen = &c->r->trail.last.facts;
    bool conditional = s3_header(c->r, "if-match") || s3_header(c->r, "if-none-match");

    if ((target->ino && !S_ISREG(target->mode)) ||
        (conditional && (target->ino != seen->ino || target->ctime != seen->ctime || target->size != seen->size))) {
        on_placed(c, -TC_E_CHANGED);
        return false;
    }
    *ret_expect = conditional ? facts_expected(target) : (struct expected){0};
    return true;
}

/* The directory may have been pruned just before it was marked. */
static void on_mark_checked(void *arg, int status)
{
    struct s3_commit *c = arg;

    if (status > 0)
        fail(c, status);
    else
        on_placed(c, status == 0 && c->r->trail.last.facts.ino != c->object.facts.ino ? -TC_E_CHANGED : status);
}

static void on_marked(void *arg, int status)
{
    struct s3_commit *c = arg;

    if (status < 0)
        on_placed(c, status);
    else
        s3_trail_follow(&c->r->trail, on_mark_checked, c);
}

static void on_followed(void *arg, int status)
{
    struct s3_commit *c = arg;
    struct s3_trail *t = &c->r->trail;

    if (status == 0)
        status = (int)s3_commit_check(c->r);
    if (status != 0) {
        fail(c, status);
    } else if (t->n_steps < t->path.n + t->path.dir) {
        if (++c->attempts < ATTEMPTS_MAX)
            s3_trail_make(t, on_followed, c);
        else
            fail(c, S3_CONTENDED);
    } else if (t->path.dir) {
        c->object.facts = t->last.facts;
        s3_record_store(t->s3, t->last.facts.ino, &c->object.record, 0, on_marked, c);
    } else {
        struct hidden_place place = {.user = t->user, .path = path_copy(&t->path), .dir = &t->steps[t->path.n - 1], .allowed = may_replace,
                                     .type = s3_field(&c->object.record, "content-type"), .has_mtime = true,
                                     .mtime = c->object.facts.mtime};

        hidden_place(c->hidden, &place, on_placed);
    }
}

static void on_stored(void *arg, int status)
{
    struct s3_commit *c = arg;

    if (status < 0)
        c->done(c, status);
    else
        s3_trail_follow(&c->r->trail, on_followed, c);
}

static void on_attr(void *arg, int status, const struct tc_entry *entry)
{
    struct s3_commit *c = arg;

    if (status < 0) {
        c->done(c, status);
        return;
    }
    c->object.facts = facts_of(&entry->attr);
    s3_record_stamp(&c->object.record, &c->object.facts);
    s3_record_store(c->r->s3, entry->attr.ino, &c->object.record, 0, on_stored, c);
}

void s3_commit_start(struct s3_commit *c, s3_done_fn *done)
{
    c->done = done;
    if (!c->r->trail.path.dir) {
        (void)tc_getattr(c->r->client, hidden_ino(c->hidden), on_attr, c);
        return;
    }
    s3_fields_set(&c->object.record, "directory", "object");
    s3_fields_set(&c->object.record, "etag", EMPTY_MD5);
    on_stored(c, 0);
}
