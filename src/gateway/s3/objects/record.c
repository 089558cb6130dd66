/* SPDX-License-Identifier: Apache-2.0 */
/* Parses, formats and validates the record that holds the S3 metadata of a file (record.h). */
#include "gateway/s3/objects/record.h"

#include <inttypes.h>
#include <stdio.h>

#include "gateway/archive/archive.h"
#include "gateway/files/files.h"
#include "namespace/version_id.h"

#define METADATA_MAX 8192
#define FIELDS_MAX 300
#define PARTS_MAX 10000

static const char *const stored_headers[] = {"cache-control", "content-disposition", "content-encoding", "content-language",
                                             "content-type",  "expires"};
/* The fields that describe the content, each with the name that it has while it is unverified. */
static const struct {
    const char *name, *unverified;
} content_fields[] = {
    {"etag", "unverified-etag"},
    {"algorithm", "unverified-algorithm"},
    {"checksum", "unverified-checksum"},
    {"parts", "unverified-parts"},
    {"part-checksums", "unverified-part-checksums"},
};

static bool is_storable(const char *name, const char *value)
{
    if (!*name || name[strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789!#$%&'*+-.^_`|~")])
        return false;
    for (; *value; value++) {
        if (((unsigned char)*value < ' ' && *value != '\t') || *value == 0x7f)
            return false;
    }
    return true;
}

void s3_record_parse(const char *text, size_t len, struct s3_fields *record)
{
    char *copy, *rest;

    if (len == 0 || len > S3_RECORD_MAX || text[len - 1] != '\n' || memchr(text, '\0', len))
        return;
    rest = copy = tc_malloc(len);
    memcpy(copy, text, len - 1);
    copy[len - 1] = '\0';
    while (rest) {
        char *value = strsep(&rest, "\n");
        const char *name = strsep(&value, ":");

        if (!value || *value != ' ' || !is_storable(name, value) || record->n == FIELDS_MAX) {
            s3_fields_fini(record);
            break;
        }
        s3_fields_add(record, name, value + 1);
    }
    free(copy);
}

char *s3_record_format(const struct s3_fields *record)
{
    struct bytes b = {0};

    for (unsigned i = 0; i < record->n; i++) {
        bytes_add(&b, record->items[i].name, strlen(record->items[i].name));
        bytes_add(&b, ": ", 2);
        bytes_add(&b, record->items[i].value, strlen(record->items[i].value));
        bytes_add(&b, "\n", 1);
    }
    bytes_add(&b, "", 1);
    return b.data;
}

/* ---- headers ---- */

bool s3_record_is_header(const char *name)
{
    for (size_t i = 0; i < ARRAY_SIZE(stored_headers); i++) {
        if (strcmp(name, stored_headers[i]) == 0)
            return true;
    }
    return s3_starts_with(name, "x-amz-meta-");
}

/* aws-chunked describes the request, not the object. */
static void add_encoding(struct s3_fields *record, const char *list)
{
    char *copy = tc_strdup(list), *rest = copy;

    while (rest) {
        const char *coding = strsep(&rest, ", ");

        if (*coding && strcasecmp(coding, "aws-chunked") != 0)
            s3_fields_add_header(record, "content-encoding", coding);
    }
    free(copy);
}

enum s3_error s3_record_add_headers(struct s3_fields *record, const struct s3_fields *from)
{
    size_t size = 0;

    for (unsigned i = 0; i < from->n; i++) {
        const struct s3_field *f = &from->items[i];

        if (!s3_record_is_header(f->name))
            continue;
        size += strlen(f->name) + strlen(f->value);
        if (size > METADATA_MAX)
            return S3_METADATA_TOO_LARGE;
        if (!is_storable(f->name, f->value))
            return S3_BAD_ARGUMENT;
        if (strcmp(f->name, "content-encoding") == 0 && strcasestr(f->value, "aws-chunked"))
            add_encoding(record, f->value);
        else
            s3_fields_add(record, f->name, f->value);
    }
    return S3_OK;
}

void s3_record_drop_headers(struct s3_fields *record)
{
    for (unsigned i = record->n; i-- > 0;) {
        if (s3_record_is_header(record->items[i].name))
            s3_fields_set(record, record->items[i].name, NULL);
    }
}

/* ---- content ---- */

void s3_record_add_content(struct s3_fields *record, const struct s3_fields *from)
{
    for (size_t i = 0; i < ARRAY_SIZE(content_fields); i++) {
        s3_fields_set(record, content_fields[i].name, s3_field(from, content_fields[i].name));
        s3_fields_set(record, content_fields[i].unverified, s3_field(from, content_fields[i].unverified));
    }
}

void s3_record_set_sums(struct s3_fields *record, const struct s3_sum *md5, const struct s3_sum *checksum)
{
    char text[S3_SUM_TEXT_SIZE];

    s3_fields_set(record, "etag", s3_sum_hex(md5, text));
    if (checksum->algorithm) {
        s3_fields_set(record, "algorithm", checksum->algorithm->name);
        s3_fields_set(record, "checksum", s3_sum_base64(checksum, text));
    }
}

const struct s3_algorithm *s3_record_algorithm(const struct s3_fields *record)
{
    return s3_field(record, "checksum") ? s3_checksum_find(s3_field(record, "algorithm")) : NULL;
}

const char *s3_record_checksum_type(const struct s3_fields *record)
{
    return strchr(s3_field_text(record, "checksum"), '-') ? "COMPOSITE" : "FULL_OBJECT";
}

/* ---- validation ---- */

void s3_record_stamp(struct s3_fields *record, const struct node *file)
{
    s3_fields_set_number(record, "size", file->size);
    s3_fields_set_number(record, "mtime", file->mtime);
    s3_fields_set_number(record, "inode", file->file);
    s3_fields_set_number(record, "btime", file->btime);
    s3_fields_set_number(record, "epoch", file->epoch);
}

static bool has_number(const struct s3_fields *record, const char *name, uint64_t expected)
{
    uint64_t value = 0;

    return s3_field_number(record, name, &value) && value == expected;
}

/* The ACL belongs to the file, whatever its content. */
static void keep_only_acl(struct s3_fields *record)
{
    struct s3_fields kept = {0};

    s3_fields_set(&kept, "acl", s3_field(record, "acl"));
    s3_fields_fini(record);
    *record = kept;
}

static void rename_field(struct s3_fields *record, const char *from, const char *to)
{
    if (s3_field(record, from))
        s3_fields_set(record, to, s3_field(record, from));
    s3_fields_set(record, from, NULL);
}

void s3_record_confirm(struct s3_fields *record)
{
    for (size_t i = 0; i < ARRAY_SIZE(content_fields); i++)
        rename_field(record, content_fields[i].unverified, content_fields[i].name);
}

bool s3_object_has_upload_mtime(const struct s3_object *o)
{
    return has_number(&o->record, "mtime", o->node.mtime);
}

/*
 * A program can rewrite a file and restore its mtime, but it needs a write lease for that, which starts a new epoch. A copy in another
 * cluster can have the same inode number and epoch, and the btime tells it apart. Records of release 0.2.0 have only the mtime for that.
 *
 * An uploaded version never changes, although it moves to another inode when a mount writes its file.
 */
static bool has_stamp(const struct s3_object *o)
{
    if (o->node.version && !version_id_is_alias(o->node.version) && s3_object_has_upload_mtime(o))
        return true;
    return has_number(&o->record, "inode", o->node.file) && has_number(&o->record, "epoch", o->node.epoch) &&
           (s3_field(&o->record, "btime") ? has_number(&o->record, "btime", o->node.btime) : s3_object_has_upload_mtime(o));
}

/* The ETag of a multipart upload cannot be computed without the sizes of the parts. */
static bool can_be_verified(const struct s3_object *o)
{
    const char *etag = s3_field(&o->record, "etag");

    return etag ? !strchr(etag, '-') || s3_field(&o->record, "parts") : s3_object_is_unverified(o);
}

void s3_object_validate(struct s3_object *o)
{
    if (!S_ISREG(o->node.mode) || s3_field(&o->record, "part")) /* a part of a multipart upload is never changed */
        return;
    if (!has_number(&o->record, "size", o->node.size)) {
        keep_only_acl(&o->record);
    } else if (!has_stamp(o) && !can_be_verified(o)) {
        s3_object_settle(o, false);
    } else if (!has_stamp(o)) {
        for (size_t i = 0; i < ARRAY_SIZE(content_fields); i++)
            rename_field(&o->record, content_fields[i].name, content_fields[i].unverified);
    }
}

bool s3_object_is_unverified(const struct s3_object *o)
{
    return S_ISREG(o->node.mode) && s3_field(&o->record, "unverified-etag");
}

void s3_object_settle(struct s3_object *o, bool matches)
{
    if (matches)
        s3_record_confirm(&o->record);
    else if (s3_object_has_upload_mtime(o))
        s3_record_add_content(&o->record, &(struct s3_fields){0});
    else
        keep_only_acl(&o->record);
}

/* ---- objects ---- */

bool s3_object_is_marked(const struct s3_object *o)
{
    return S_ISDIR(o->node.mode) && strcmp(s3_field_text(&o->record, "directory"), "object") == 0;
}

bool s3_object_is_implied(const struct s3_object *o)
{
    return S_ISDIR(o->node.mode) && strcmp(s3_field_text(&o->record, "directory"), "implied") == 0;
}

/* The hyphens in the ETag of any other file keep clients from mistaking it for an MD5. */
char *s3_object_etag(const struct s3_object *o, char out[S3_ETAG_SIZE])
{
    const char *stored = s3_field_text(&o->record, "etag");
    size_t n = strspn(stored, "0123456789abcdef-");

    if (n > 0 && !stored[n] && n + 3 <= S3_ETAG_SIZE)
        snprintf(out, S3_ETAG_SIZE, "\"%.*s\"", S3_ETAG_SIZE - 3, stored);
    else if (o->node.version > VERSION_NULL) /* Its inode and its ctime may still change. */
        snprintf(out, S3_ETAG_SIZE, "\"%" PRIx64 "-0-%" PRIx64 "\"", o->node.version, o->node.size);
    else
        node_etag(&o->node, out);
    return out;
}

bool s3_object_matches(const struct s3_object *o, const char *list)
{
    char etag[S3_ETAG_SIZE];
    size_t n = strlen(s3_object_etag(o, etag)) - 2;

    return etag_in(list, etag, false) || (strlen(list) == n && memcmp(list, etag + 1, n) == 0);
}

/* The field "parts" holds runs of equal parts: SIZE*COUNT,SIZE*COUNT,... */
unsigned s3_record_parts(const struct s3_fields *record, uint64_t total, uint64_t **ret_sizes)
{
    const char *runs = s3_field(record, "parts");
    char *copy, *rest;
    uint64_t *sizes;
    unsigned n = 0;
    bool good = true;

    if (!runs)
        return 0;
    rest = copy = tc_strdup(runs);
    sizes = tc_malloc(PARTS_MAX * sizeof *sizes);
    while (rest && good) {
        char *run = strsep(&rest, ",");
        uint64_t size = 0, count = 0;

        good = s3_number(strsep(&run, "*"), &size) && s3_number(run, &count) && count > 0 && count <= PARTS_MAX - n &&
               size <= total / count;
        for (; good && count > 0; count--) {
            sizes[n++] = size;
            total -= size;
        }
    }
    free(copy);
    if (!good || total > 0) {
        free(sizes);
        return 0;
    }
    *ret_sizes = sizes;
    return n;
}

char *s3_record_part_checksum(const struct s3_fields *record, uint64_t number, char out[S3_SUM_TEXT_SIZE])
{
    const char *at = s3_field_text(record, "part-checksums");
    size_t len = strcspn(at, ",");

    for (; number > 1 && at[len]; number--) {
        at += len + 1;
        len = strcspn(at, ",");
    }
    if (number != 1 || len == 0 || len >= S3_SUM_TEXT_SIZE || !s3_record_algorithm(record))
        return NULL;
    out[len] = '\0';
    return memcpy(out, at, len);
}

bool s3_object_part(const struct s3_object *o, uint64_t number, uint64_t *ret_off, uint64_t *ret_len, uint64_t *ret_count)
{
    uint64_t *sizes = NULL, off = 0;
    unsigned n = s3_record_parts(&o->record, s3_object_size(o), &sizes);
    bool found = number > 0 && number <= MAX(n, 1u);

    if (found) {
        for (unsigned i = 0; i + 1 < number; i++)
            off += sizes[i];
        *ret_off = off;
        *ret_len = n ? sizes[number - 1] : s3_object_size(o);
        *ret_count = n;
    }
    free(sizes);
    return found;
}
