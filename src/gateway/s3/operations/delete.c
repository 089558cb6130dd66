/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The S3 operations DeleteObject and DeleteObjects, which deletes up to 1000 keys, several at a time. A deletion can be conditional on the
 * ETag, size or mtime. objects/remove.h deletes each key.
 */
#include "gateway/s3/objects/remove.h"
#include "gateway/s3/operations/handlers.h"
#include "gateway/s3/versions/headers.h"
#include "gateway/s3/versions/lock.h"

#define BATCH_MAX 1000
#define FLIGHT 16 /* keys that are deleted at a time */

int s3_delete_object(struct s3_request *r)
{
    const struct s3_remove_if conditions = {.etag = s3_header(r, "if-match"), .size = s3_header(r, "x-amz-if-match-size"),
                                            .mtime = s3_header(r, "x-amz-if-match-last-modified-time"),
                                            .bypass_governance = s3_bypasses_governance(r)};
    struct s3_removal done;
    int status = s3_remove_and_describe(r->resolved, &conditions, &done);

    if (status != 0)
        return status;
    s3_add_version_id(r, S3_VERSION_HEADER, done.id);
    s3_add(r, S3_MARKER_HEADER, done.is_marker ? "true" : NULL);
    return s3_respond(r, 204);
}

/* ---- DeleteObjects ---- */

struct batch {
    struct s3_request *r;
    bool quiet;
    int unavailable; /* once the cluster has failed to respond, the remaining keys are not tried */
    /* Versions whose predecessors cannot return to their paths. The rest of the batch may delete those, or what is in their way. */
    const struct s3_xml **postponed;
    unsigned n_postponed;
};

struct batch_key {
    struct batch *batch;
    const struct s3_xml *element;
    bool may_postpone;
};

static void report(struct batch *b, const struct s3_xml *element, int status, struct s3_removal done)
{
    struct bytes *out = &b->r->out;
    char id[VERSION_ID_SIZE];

    if (status == 0 && b->quiet)
        return;
    s3_xml_open(out, status ? "Error" : "Deleted");
    s3_xml_text(out, "Key", s3_xml_child_text(element, "Key"));
    s3_xml_text(out, "VersionId", s3_xml_child_text(element, "VersionId"));
    if (status != 0) {
        s3_xml_text(out, "Code", s3_error_text(status)->code);
        s3_xml_text(out, "Message", s3_error_text(status)->message);
    } else if (done.is_marker) {
        s3_xml_bool(out, "DeleteMarker", true);
        s3_xml_text(out, "DeleteMarkerVersionId", version_id_format(done.id, id));
    }
    s3_xml_close(out, status ? "Error" : "Deleted");
}

static int remove_element(struct fiber *f, const struct s3_request *r, const struct s3_xml *e, struct s3_removal *out)
{
    const char *version = s3_xml_child_text(e, "VersionId"), *key = s3_key_trim(s3_xml_child_text(e, "Key"));
    const struct s3_remove_if conditions = {.etag = s3_xml_child_text(e, "ETag"), .size = s3_xml_child_text(e, "Size"),
                                            .mtime = s3_xml_child_text(e, "LastModifiedTime"),
                                            .bypass_governance = s3_bypasses_governance(r)};
    struct s3_resolved *t;
    struct path path;
    int status;

    (void)s3_key_path(r->bucket, key, &path); /* An impossible key leaves a path that has no object. */
    t = s3_resolved_new(f, r->s3, r->user, path);
    t->without_history = !s3_remove_is_conditional(&conditions);
    status = (int)s3_version_request(t, version);
    status = status ? status : s3_resolve(t);
    return status ? status : s3_remove_and_describe(t, &conditions, out);
}

static int remove_and_report(struct fiber *f, void *arg)
{
    const struct batch_key *k = arg;
    struct batch *b = k->batch;
    struct s3_removal done = {0};
    int status = b->unavailable ? b->unavailable : remove_element(f, b->r, k->element, &done);

    if (status == S3_VERSION_OBSTRUCTED && k->may_postpone)
        b->postponed[b->n_postponed++] = k->element;
    else
        report(b, k->element, status, done);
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
    b.postponed = fiber_own(r->f, tc_calloc(BATCH_MAX, sizeof(const struct s3_xml *)));
    s3_xml_root(&r->out, "DeleteResult");
    for (const struct s3_xml *e = r->document->children; e; e = e->next) {
        if (strcmp(e->name, "Object") == 0)
            (void)fiber_group_start(&keys, remove_and_report, &(struct batch_key){&b, e, true}, sizeof(struct batch_key));
    }
    (void)fiber_group_wait(&keys, 0);
    for (unsigned i = 0; i < b.n_postponed; i++)
        (void)fiber_group_start(&keys, remove_and_report, &(struct batch_key){&b, b.postponed[i], false}, sizeof(struct batch_key));
    (void)fiber_group_wait(&keys, 0);
    return s3_respond_xml(r, "DeleteResult");
}
