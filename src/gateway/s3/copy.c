/* SPDX-License-Identifier: Apache-2.0 */
/*
 * CopyObject. The copy shares the blocks of its source where that is possible (PROTOCOL 16).
 *
 *   source ──► hidden file ──► clone, or else copy ──► is the source unchanged? ──► commit
 *      └── onto itself ──► replace only the record
 */
#include "gateway/s3/commit.h"
#include "gateway/s3/handlers.h"
#include "gateway/s3/pump.h"
#include "gateway/s3/record_cache.h"
#include "gateway/s3/source.h"

struct copying {
    struct s3_commit commit;
    struct s3_source source;
    struct s3_pump pump;
    bool replaces_headers;
    const struct s3_algorithm *checksum;
    bool needs_reading; /* to compute a checksum that the source lacks */
};

static void copying_fini(void *state)
{
    struct copying *c = state;

    s3_commit_fini(&c->commit);
    s3_source_fini(&c->source);
}

/* A clone of a file without an MD5 has none either, and its ETag then depends on its final attributes. */
static void on_attr(void *arg, int status, const struct tc_entry *entry)
{
    struct copying *c = arg;
    struct s3_request *r = c->commit.r;
    struct s3_object *o = &c->commit.object;
    char etag[S3_ETAG_SIZE];

    if (status == 0)
        o->facts = facts_of(&entry->attr);
    s3_xml_root(&r->out, "CopyObjectResult");
    s3_xml_time(&r->out, "LastModified", o->facts.mtime);
    s3_xml_text(&r->out, "ETag", s3_object_etag(o, etag));
    s3_xml_checksum(r, &o->record);
    s3_respond_xml(r, "CopyObjectResult");
}

static void on_committed(void *arg, int status)
{
    struct copying *c = arg;

    if (!s3_failed(c->commit.r, status))
        (void)tc_getattr(c->commit.r->client, c->commit.object.facts.ino, on_attr, c);
}

static void on_checked(void *arg, int status)
{
    struct copying *c = arg;

    if (!s3_failed(c->commit.r, status))
        s3_commit_start(&c->commit, on_committed);
}

static void on_copied(void *arg, int status)
{
    struct copying *c = arg;

    if (!s3_failed(c->commit.r, status))
        s3_source_check(&c->source, on_checked, c);
}

static void copy_data(struct copying *c)
{
    c->pump = (struct s3_pump){.s3 = c->commit.r->s3, .from = c->source.file, .to = hidden_file(c->commit.hidden),
                               .len = s3_object_size(&c->source.object), .record = &c->commit.object.record, .checksum = c->checksum,
                               .done = on_copied, .arg = c};
    s3_pump_start(&c->pump);
}

static void on_cloned(void *arg, int status, size_t len, uint64_t off TC_UNUSED)
{
    struct copying *c = arg;

    if (status == -TC_E_OPNOTSUPP || (status == 0 && len < c->source.object.facts.size)) {
        copy_data(c);
        return;
    }
    s3_record_add_content(&c->commit.object.record, &c->source.object.record);
    on_copied(c, status);
}

static void on_prepared(void *arg, int status)
{
    struct copying *c = arg;
    uint64_t size = s3_object_size(&c->source.object);

    if (s3_failed(c->commit.r, status))
        return;
    if (size == 0 || c->needs_reading)
        copy_data(c);
    else
        (void)tc_clone(c->commit.r->client, hidden_file(c->commit.hidden), c->source.file, 0, size, on_cloned, c);
}

static void replace_record(struct copying *c)
{
    struct s3_object *o = &c->commit.object;

    o->facts = c->source.object.facts;
    s3_record_add_content(&o->record, &c->source.object.record);
    s3_record_stamp(&o->record, &o->facts);
    s3_record_store(c->commit.r->s3, o->facts.ino, &o->record, 0, on_committed, c);
}

static void on_source(void *arg, int status)
{
    struct copying *c = arg;
    struct s3_request *r = c->commit.r;
    const struct s3_object *from = &c->source.object;
    const struct s3_algorithm *asked = s3_checksum_find(s3_header(r, "x-amz-checksum-algorithm"));
    bool same = from->facts.ino == r->trail.last.facts.ino;

    if (status == 0)
        status = (int)s3_record_add_headers(&c->commit.object.record, c->replaces_headers ? &r->message.headers : &from->record);
    if (s3_failed(r, status))
        return;
    c->checksum = asked ? asked : s3_record_algorithm(&from->record);
    c->needs_reading = c->checksum != s3_record_algorithm(&from->record);
    if (same && !c->replaces_headers && !asked) {
        s3_fail(r, S3_COPY_TO_ITSELF);
    } else if (r->trail.path.dir) {
        on_checked(c, s3_object_size(from) > 0 ? S3_DIRECTORY_DATA : S3_OK);
    } else if (same && !c->needs_reading && !s3_header(r, "if-match") && !s3_header(r, "if-none-match")) {
        replace_record(c);
    } else {
        s3_keep_alive(r);
        s3_commit_prepare(&c->commit, s3_object_size(from), on_prepared);
    }
}

void s3_copy_object(struct s3_request *r)
{
    struct copying *c = s3_state(r, sizeof *c, copying_fini);
    const char *directive = s3_field_text(&r->message.headers, "x-amz-metadata-directive");

    c->commit.r = r;
    c->replaces_headers = strcmp(directive, "REPLACE") == 0;
    if (*directive && !c->replaces_headers && strcmp(directive, "COPY") != 0)
        s3_fail_because(r, S3_BAD_ARGUMENT, "The header x-amz-metadata-directive must be COPY or REPLACE.");
    else if (!s3_failed(r, (int)s3_commit_check(r)))
        s3_source_open_copy(&c->source, r, on_source, c);
}
