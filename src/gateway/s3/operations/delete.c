/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The S3 operations DeleteObject and DeleteObjects, which deletes up to 1000 keys, several at a time. Deleting a key that does not exist
 * succeeds. A deletion can be conditional on the ETag, size or mtime. A key that ends with a slash is a directory, which stops being an
 * object (it is "unmarked") and is deleted if it is empty. Of the parents, only those that S3 created implicitly are pruned.
 *
 *   look at the key ──► conditions ──► unlink, or unmark a directory ──► prune the directories that became empty
 */
#include <time.h>

#include "gateway/home.h"
#include "gateway/s3/objects/record_cache.h"
#include "gateway/s3/operations/handlers.h"

#define BATCH_MAX 1000
#define FLIGHT 16 /* keys that are deleted at a time */
#define ATTEMPTS_MAX 100

struct removal {
    struct s3_resolved *resolved;
    const char *etag, *size, *mtime; /* the conditions; NULL: none */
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

    return (!m->etag || s3_object_matches(o, m->etag)) && (!m->size || (s3_number(m->size, &size) && size == o->node.size)) &&
           (!m->mtime || parse_time(m->mtime) == (int64_t)(o->node.mtime / NS_PER_S));
}

/* An empty directory is deleted even if it is not an object, because listings show it as a prefix. */
static int remove_directory(struct s3_resolved *t)
{
    int status;

    if (s3_object_is_marked(&t->last))
        return s3_record_store_implied(t->f, t->last.node.ino, 0);
    status = pathfs_unlink(t->f, s3_resolved_name(t, t->path.n), true, user_identity(t->user));
    t->path.dir = status != 0; /* Pruning has to start at the parent of the directory that is gone. */
    return status;
}

static int attempt(const struct removal *m)
{
    struct s3_resolved *t = m->resolved;
    const struct s3_object *o = s3_resolved_object(t);
    int status = 0;

    if (t->path.n < 2 || s3_key_writable(&t->path) == S3_RESERVED_KEY)
        return t->path.n < 2 ? 0 : S3_RESERVED_KEY;
    if (is_conditional(m) && (t->path.dir || tc_client_level(t->f->fs->client) < LEVEL_EXPECT))
        return t->path.dir ? S3_DIRECTORY_CONDITION : S3_OLD_LEVEL;
    if (t->path.dir) {
        if (!o && (!S_ISDIR(t->last.node.mode) || t->last.node.size > 0))
            return 0;
        status = remove_directory(t);
    } else if (o) {
        struct pathfs_name at = s3_resolved_name(t, t->path.n);

        at.expect = is_conditional(m) ? node_expected(&o->node) : (struct expected){0};
        status = conditions_hold(m, o) ? pathfs_unlink(t->f, at, false, user_identity(t->user)) : S3_PRECONDITION;
    }
    if (status != 0 && !pathfs_is_gone(status) && status != -TC_E_ISDIR && status != -TC_E_NOTEMPTY)
        return status;
    s3_prune_parents(t); /* also without an object, because an earlier attempt may have ended before it could prune */
    return 0;
}

/* The key has been resolved. */
static int remove_key(const struct removal *m)
{
    int status = attempt(m);

    for (unsigned i = 1; status == -TC_E_CHANGED && i < ATTEMPTS_MAX; i++) {
        status = s3_resolve(m->resolved);
        status = status ? status : attempt(m);
    }
    return status == -TC_E_CHANGED ? S3_CONTENDED : status;
}

int s3_delete_object(struct s3_request *r)
{
    int status = remove_key(&(struct removal){r->resolved, s3_header(r, "if-match"), s3_header(r, "x-amz-if-match-size"),
                                              s3_header(r, "x-amz-if-match-last-modified-time")});

    return status ? status : s3_respond(r, 204);
}

/* ---- DeleteObjects ---- */

struct batch {
    struct s3_request *r;
    bool quiet;
    int unavailable; /* once the cluster has failed to respond, the remaining keys are not tried */
};

struct batch_key {
    struct batch *batch;
    const struct s3_xml *element;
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

static int remove_element(struct fiber *f, const struct s3_request *r, const struct s3_xml *e)
{
    const char *version = s3_xml_child_text(e, "VersionId");
    struct removal m = {.etag = s3_xml_child_text(e, "ETag"), .size = s3_xml_child_text(e, "Size"),
                        .mtime = s3_xml_child_text(e, "LastModifiedTime")};
    struct path path;
    int status;

    if (version && *version && strcmp(version, "null") != 0)
        return S3_NO_VERSION;
    (void)s3_key_path(r->bucket, s3_xml_child_text(e, "Key"), &path); /* An impossible key leaves a path that has no object. */
    m.resolved = s3_resolved_new(f, r->s3, r->user, path);
    status = s3_resolve(m.resolved);
    return status ? status : remove_key(&m);
}

static int remove_and_report(struct fiber *f, void *arg)
{
    const struct batch_key *k = arg;
    struct batch *b = k->batch;
    int status = b->unavailable ? b->unavailable : remove_element(f, b->r, k->element);

    report(b, k->element, status);
    if (failure_is_temporary(status))
        b->unavailable = status;
    return 0;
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

int s3_delete_objects(struct s3_request *r)
{
    const char *quiet = s3_xml_child_text(r->document, "Quiet");
    struct batch b = {.r = r, .quiet = quiet && strcasecmp(quiet, "true") == 0};
    struct fiber_group keys = {.parent = r->f, .max = FLIGHT};

    if (!is_valid_batch(r->document))
        return s3_fail_because(r, S3_BAD_XML, "The body must be a Delete document with 1 to %d objects.", BATCH_MAX);
    s3_xml_root(&r->out, "DeleteResult");
    for (const struct s3_xml *e = r->document->children; e; e = e->next) {
        if (strcmp(e->name, "Object") == 0)
            (void)fiber_group_start(&keys, remove_and_report, &(struct batch_key){&b, e}, sizeof(struct batch_key));
    }
    (void)fiber_group_wait(&keys, 0);
    return s3_respond_xml(r, "DeleteResult");
}
