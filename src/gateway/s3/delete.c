/* SPDX-License-Identifier: Apache-2.0 */
/*
 * DeleteObject and DeleteObjects. Deleting a key that does not exist succeeds.
 *
 *   look at the key ──► conditions ──► unlink, or unmark a directory ──► prune the directories that became empty
 */
#include <time.h>

#include "gateway/s3/handlers.h"
#include "gateway/s3/record_cache.h"

#define BATCH_MAX 1000
#define FLIGHT 16 /* keys that are deleted at a time */
#define ATTEMPTS_MAX 100

struct removal {
    struct s3_request *r;
    struct s3_trail *trail;
    const char *etag, *size, *mtime; /* the conditions; NULL: none */
    unsigned attempts;
    s3_done_fn *done;
    void *arg;
};

/* ---- one key ---- */

static bool is_conditional(const struct removal *m)
{
    return m->etag || m->size || m->mtime;
}

static int64_t parse_time(const char *text)
{
    struct tm tm = {0};

    return strptime(text, "%Y-%m-%dT%H:%M:%S", &tm) ? (int64_t)timegm(&tm) : http_date_parse(text);
}

static bool conditions_hold(const struct removal *m, const struct s3_object *o)
{
    uint64_t size = 0;

    return (!m->etag || s3_object_matches(o, m->etag)) && (!m->size || (s3_number(m->size, &size) && size == o->facts.size)) &&
           (!m->mtime || parse_time(m->mtime) == (int64_t)(o->facts.mtime / NS_PER_S));
}

static void remove_key(void *arg, int status);

static void on_removed(void *arg, int status)
{
    struct removal *m = arg;

    if (status == -TC_E_CHANGED && ++m->attempts < ATTEMPTS_MAX)
        s3_trail_follow(m->trail, remove_key, m);
    else if (status == 0 || status == -TC_E_NOENT || status == -TC_E_STALE || status == -TC_E_ISDIR || status == -TC_E_NOTEMPTY)
        s3_trail_prune(m->trail, m->done, m->arg);
    else
        m->done(m->arg, status == -TC_E_CHANGED ? S3_CONTENDED : status);
}

/* Pruning has to start at the parent of the directory that is gone. */
static void on_directory_removed(void *arg, int status)
{
    struct removal *m = arg;

    m->trail->path.dir = status != 0;
    on_removed(m, status);
}

/* An empty directory is deleted even if it is not an object, because listings show it as a prefix. */
static void remove_directory(struct removal *m)
{
    struct s3_trail *t = m->trail;
    struct s3_fields record = {0};

    if (s3_object_is_marked(&t->last)) {
        s3_fields_add(&record, "directory", "implied");
        s3_record_store(t->s3, t->last.facts.ino, &record, 0, on_removed, m);
        s3_fields_fini(&record);
    } else if (S_ISDIR(t->last.facts.mode) && t->last.facts.size == 0) {
        (void)tc_unlink_if(m->r->client, t->steps[t->path.n - 1].ino, t->path.names[t->path.n - 1], true, NULL, DELETED_BY(t->user),
                           on_directory_removed, m);
    } else {
        m->done(m->arg, 0);
    }
}

static void remove_key(void *arg, int status)
{
    struct removal *m = arg;
    struct s3_trail *t = m->trail;
    const struct s3_object *o = s3_trail_object(t);
    struct expected expect = facts_expected(&t->last.facts);

    if (status != 0 || t->path.n < 2)
        m->done(m->arg, status);
    else if (s3_key_writable(&t->path) == S3_RESERVED_KEY)
        m->done(m->arg, S3_RESERVED_KEY);
    else if (is_conditional(m) && (t->path.dir || tc_client_level(m->r->client) < LEVEL_EXPECT))
        m->done(m->arg, t->path.dir ? S3_DIRECTORY_CONDITION : S3_OLD_LEVEL);
    else if (t->path.dir)
        remove_directory(m);
    else if (!o) /* an earlier attempt may have ended before it could prune */
        s3_trail_prune(t, m->done, m->arg);
    else if (!conditions_hold(m, o))
        m->done(m->arg, S3_PRECONDITION);
    else
        (void)tc_unlink_if(m->r->client, t->steps[t->path.n - 1].ino, t->path.names[t->path.n - 1], false,
                           is_conditional(m) ? &expect : NULL, DELETED_BY(t->user), on_removed, m);
}

static void on_object_deleted(void *arg, int status)
{
    if (!s3_failed(arg, status))
        s3_respond(arg, 204);
}

void s3_delete_object(struct s3_request *r)
{
    struct removal *m = s3_state(r, sizeof *m, NULL);

    *m = (struct removal){.r = r, .trail = &r->trail, .etag = s3_header(r, "if-match"), .size = s3_header(r, "x-amz-if-match-size"),
                          .mtime = s3_header(r, "x-amz-if-match-last-modified-time"), .done = on_object_deleted, .arg = r};
    remove_key(m, 0);
}

/* ---- DeleteObjects ---- */

struct batch {
    struct s3_request *r;
    const struct s3_xml *next;
    bool quiet;
    unsigned flying;
    int unavailable; /* once the cluster has failed to respond, the remaining keys are not tried */
};

struct batch_key {
    struct batch *batch;
    const struct s3_xml *element;
    struct s3_trail trail;
    struct removal removal;
};

static void report(struct batch *b, const struct s3_xml *element, int status)
{
    struct bytes *out = &b->r->out;

    if (status == 0 && b->quiet)
        return;
    s3_xml_open(out, status ? "Error" : "Deleted");
    s3_xml_text(out, "Key", s3_xml_child_text(element, "Key"));
    s3_xml_text(out, "VersionId", s3_xml_child_text(element, "VersionId"));
    if (status != 0) {
        s3_xml_text(out, "Code", s3_error_text(status)->code);
        s3_xml_text(out, "Message", s3_error_text(status)->message);
    }
    s3_xml_close(out, status ? "Error" : "Deleted");
}

static void start_keys(struct batch *b);

static void on_key_deleted(void *arg, int status)
{
    struct batch_key *k = arg;
    struct batch *b = k->batch;

    report(b, k->element, status);
    if (failure_is_temporary(status))
        b->unavailable = status;
    s3_trail_fini(&k->trail);
    free(k);
    b->flying--;
    start_keys(b);
}

static void start_key(struct batch *b, const struct s3_xml *e)
{
    const char *version = s3_xml_child_text(e, "VersionId");
    struct batch_key *k;
    struct path path;

    if (b->unavailable || (version && *version && strcmp(version, "null") != 0)) {
        report(b, e, b->unavailable ? b->unavailable : S3_NO_VERSION);
        return;
    }
    k = tc_calloc(1, sizeof *k);
    *k = (struct batch_key){.batch = b, .element = e};
    k->removal = (struct removal){.r = b->r, .trail = &k->trail, .etag = s3_xml_child_text(e, "ETag"), .size = s3_xml_child_text(e, "Size"),
                                  .mtime = s3_xml_child_text(e, "LastModifiedTime"), .done = on_key_deleted, .arg = k};
    (void)s3_key_path(b->r->bucket, s3_xml_child_text(e, "Key"), &path); /* an impossible key leaves a path that has no object */
    s3_trail_init(&k->trail, b->r->s3, b->r->user, path);
    b->flying++;
    s3_trail_follow(&k->trail, remove_key, &k->removal);
}

static void start_keys(struct batch *b)
{
    for (; b->next && b->flying < FLIGHT; b->next = b->next->next) {
        if (strcmp(b->next->name, "Object") == 0)
            start_key(b, b->next);
    }
    if (b->flying == 0)
        s3_respond_xml(b->r, "DeleteResult");
}

static bool is_valid_batch(const struct s3_xml *document)
{
    unsigned n = 0;

    if (!document || strcmp(document->name, "Delete") != 0)
        return false;
    for (const struct s3_xml *e = document->children; e; e = e->next) {
        if (strcmp(e->name, "Object") == 0 && (++n > BATCH_MAX || !s3_xml_child(e, "Key")))
            return false;
    }
    return n > 0;
}

void s3_delete_objects(struct s3_request *r)
{
    struct batch *b = s3_state(r, sizeof *b, NULL);
    const char *quiet = s3_xml_child_text(r->document, "Quiet");

    if (!is_valid_batch(r->document)) {
        s3_fail_because(r, S3_BAD_XML, "The body must be a Delete document with 1 to %d objects.", BATCH_MAX);
        return;
    }
    *b = (struct batch){.r = r, .next = r->document->children, .quiet = quiet && strcasecmp(quiet, "true") == 0};
    s3_xml_root(&r->out, "DeleteResult");
    start_keys(b);
}
