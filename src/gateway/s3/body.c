/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the headers that describe a body, and then checks the data against them while it arrives. */
#include "gateway/s3/body.h"

#include "gateway/s3/operations/post.h"
#include "gateway/s3/protocol/chunked.h"

struct s3_body {
    struct s3_request *r;
    bool framed;
    struct s3_chunked chunked;
    uint64_t length, received;
    struct s3_sum sums[S3_SUMS];
    uint8_t wanted[S3_SUMS][S3_SUM_MAX];
    bool is_wanted[S3_SUMS];

    struct pathfs_writer *writer; /* if the data goes to a file */
    struct bytes text;            /* otherwise */
};

/* ---- the headers ---- */

static enum s3_error read_payload(struct s3_body *b)
{
    struct s3_request *r = b->r;
    const char *payload = r->signature.payload;
    const struct s3_algorithm *trailer = s3_checksum_find(s3_header(r, "x-amz-trailer"));

    if (r->signature.presigned && s3_header(r, "x-amz-content-sha256") && strcmp(payload, S3_UNSIGNED_PAYLOAD) == 0)
        payload = s3_header(r, "x-amz-content-sha256");
    if (strcmp(payload, "STREAMING-AWS4-HMAC-SHA256-PAYLOAD") == 0 || strcmp(payload, "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER") == 0)
        b->chunked.signature = &r->signature;
    b->framed = b->chunked.signature || strcmp(payload, "STREAMING-UNSIGNED-PAYLOAD-TRAILER") == 0;
    if (s3_header(r, "x-amz-trailer") && !strstr(payload, "-TRAILER"))
        return S3_BAD_TRAILER;
    if (s3_header(r, "x-amz-trailer") && !trailer)
        return S3_NOT_IMPLEMENTED;
    if (trailer) {
        b->chunked.trailer_name = trailer->header;
        s3_sum_start(&b->sums[S3_SUM_CHECKSUM], trailer);
    }
    if (b->framed)
        return s3_field_number(&r->message.headers, "x-amz-decoded-content-length", &b->length) ? S3_OK : S3_NO_LENGTH;
    /* The length may be signed, so it also binds a chunked body, for which HTTP ignores it. */
    if (!s3_header(r, "content-length"))
        b->length = s3_header(r, "transfer-encoding") ? S3_LENGTH_UNKNOWN : 0;
    else if (!s3_field_number(&r->message.headers, "content-length", &b->length))
        return S3_BAD_LENGTH;
    if (strcmp(payload, S3_UNSIGNED_PAYLOAD) == 0)
        return S3_OK;
    b->is_wanted[S3_SUM_PAYLOAD] = true;
    s3_sum_start(&b->sums[S3_SUM_PAYLOAD], s3_sha256);
    return s3_sum_from_hex(s3_sha256, payload, b->wanted[S3_SUM_PAYLOAD]) ? S3_OK : S3_BAD_SHA256;
}

static enum s3_error read_checksum(struct s3_body *b)
{
    for (const struct s3_algorithm *a = s3_checksums; a->name; a++) {
        const char *value = s3_header(b->r, a->header);

        if (!value)
            continue;
        if (b->sums[S3_SUM_CHECKSUM].algorithm)
            return S3_BAD_REQUEST;
        if (!s3_sum_from_base64(a, value, b->wanted[S3_SUM_CHECKSUM]))
            return S3_BAD_DIGEST;
        b->is_wanted[S3_SUM_CHECKSUM] = true;
        s3_sum_start(&b->sums[S3_SUM_CHECKSUM], a);
    }
    return S3_OK;
}

enum s3_error s3_body_prepare(struct s3_request *r, bool with_checksum)
{
    struct s3_body *b = r->body = tc_calloc(1, sizeof *b);
    const char *md5 = s3_header(r, "content-md5");
    enum s3_error error;

    b->r = r;
    b->is_wanted[S3_SUM_MD5] = md5 != NULL;
    if (md5 && !s3_sum_from_base64(&s3_md5, md5, b->wanted[S3_SUM_MD5]))
        return S3_INVALID_DIGEST;
    s3_sum_start(&b->sums[S3_SUM_MD5], &s3_md5);
    if (r->post) {
        b->length = S3_LENGTH_UNKNOWN;
        error = read_checksum(b);
        return error ? error : s3_body_require(r, s3_checksum_find(s3_header(r, "x-amz-checksum-algorithm")));
    }
    error = read_payload(b);
    return error == S3_OK && with_checksum ? read_checksum(b) : error;
}

int s3_body_admit(struct s3_request *r, bool whole)
{
    int status = admission_enter(r->http, whole ? S3_XML_MAX : ADMISSION_STREAM);

    return status == -TC_E_BUSY ? S3_OVERLOADED : status;
}

uint64_t s3_body_length(const struct s3_request *r)
{
    return r->post ? r->post->size_at_least : r->body->length;
}

enum s3_error s3_body_require(struct s3_request *r, const struct s3_algorithm *algorithm)
{
    struct s3_sum *sum = &r->body->sums[S3_SUM_CHECKSUM];

    if (algorithm && !sum->algorithm)
        s3_sum_start(sum, algorithm);
    return !algorithm || sum->algorithm == algorithm ? S3_OK : S3_BAD_REQUEST;
}

void s3_body_free(struct s3_body *b)
{
    if (!b)
        return;
    for (unsigned i = 0; i < S3_SUMS; i++)
        s3_sum_fini(&b->sums[i]);
    s3_chunked_fini(&b->chunked);
    bytes_fini(&b->text);
    free(b);
}

/* ---- the end of the body ---- */

static enum s3_error check_sums(struct s3_body *b)
{
    if (b->chunked.trailer_name) {
        b->is_wanted[S3_SUM_CHECKSUM] = true;
        if (!s3_sum_from_base64(b->sums[S3_SUM_CHECKSUM].algorithm, b->chunked.trailer, b->wanted[S3_SUM_CHECKSUM]))
            return S3_BAD_DIGEST;
    }
    for (unsigned i = 0; i < S3_SUMS; i++) {
        if (b->is_wanted[i] && memcmp(b->wanted[i], b->sums[i].value, b->sums[i].algorithm->size) != 0)
            return i == S3_SUM_PAYLOAD ? S3_BAD_SHA256 : S3_BAD_DIGEST;
    }
    return S3_OK;
}

/* ---- the data ---- */

static enum s3_error check_size(const struct s3_body *b, uint64_t size)
{
    uint64_t max = b->r->s3->files->upload_max;

    if (size > b->length)
        return S3_BAD_LENGTH;
    if (!b->writer)
        return size > S3_XML_MAX ? S3_XML_TOO_LARGE : S3_OK;
    return max && size > max ? S3_TOO_LARGE : S3_OK;
}

/* Takes a piece of the body, with its framing. */
static enum s3_error take(struct s3_body *b, const char *data, size_t len)
{
    for (size_t at = 0, n; at < len; at += n) {
        enum s3_error error;

        if (b->framed)
            at += s3_chunked_frame(&b->chunked, data + at, len - at);
        n = b->framed ? (size_t)MIN(len - at, b->chunked.left) : len - at;
        error = b->chunked.error ? b->chunked.error : check_size(b, b->received + n);
        if (error != S3_OK)
            return error;
        if (b->writer) {
            pathfs_writer_add(b->writer, data + at, n);
            b->r->s3->bytes_received += n;
        } else {
            bytes_add(&b->text, data + at, n);
        }
        if (b->framed)
            s3_chunked_data(&b->chunked, data + at, n);
        b->received += n;
    }
    return S3_OK;
}

/* Takes a piece of a form whose file has begun. */
static enum s3_error take_form(struct s3_body *b, struct slice piece)
{
    enum s3_error error = S3_OK;

    while (error == S3_OK && piece.len > 0) {
        struct slice content;

        error = s3_form_next(&b->r->post->form, &piece, &content);
        error = error ? error : take(b, content.data, content.len);
    }
    return error;
}

/* After an error, the server discards whatever else the client sends. */
static int receive(struct s3_body *b)
{
    const struct s3_post *post = b->r->post;
    int status = post ? (int)take_form(b, slice_of(post->unparsed.data, post->unparsed.len)) : 0;
    const char *data;
    ssize_t n;

    if (status != 0)
        return status;
    while ((n = request_read(b->r->http, SIZE_MAX, UINT64_MAX, &data)) > 0) {
        status = (int)(post ? take_form(b, slice_of(data, (size_t)n)) : take(b, data, (size_t)n));
        status = status || !b->writer ? status : pathfs_writer_wait(b->writer);
        if (status != 0)
            return status;
    }
    status = n < 0 ? S3_BAD_LENGTH : post ? (int)s3_form_end(&post->form) : b->framed ? (int)s3_chunked_end(&b->chunked) : 0;
    return status == 0 && b->length != S3_LENGTH_UNKNOWN && b->received != b->length ? S3_BAD_LENGTH : status;
}

int s3_body_to_file(struct s3_request *r, const struct s3_destination *to)
{
    struct s3_body *b = r->body;
    size_t mark = fiber_mark(r->f);
    uint64_t at_most = r->post ? r->post->body_length : b->length;
    int status;

    b->writer = s3_writer_open(r, to, at_most == S3_LENGTH_UNKNOWN ? 0 : at_most, b->sums);
    status = receive(b);
    status = status ? status : s3_writer_finish(b->writer, b->sums);
    fiber_release(r->f, mark);
    status = status ? status : (int)check_sums(b);
    if (status == 0)
        s3_record_set_sums(to->record, &b->sums[S3_SUM_MD5], &b->sums[S3_SUM_CHECKSUM]);
    return status;
}

int s3_body_to_text(struct s3_request *r, struct wire_str *ret_text)
{
    struct s3_body *b = r->body;
    int status = receive(b);

    if (status != 0)
        return status;
    for (unsigned i = 0; i < S3_SUMS; i++) {
        s3_sum_add(&b->sums[i], b->text.data, b->text.len);
        s3_sum_end(&b->sums[i]);
    }
    bytes_add(&b->text, "", 1);
    *ret_text = (struct wire_str){b->text.data, (uint32_t)b->text.len - 1};
    return (int)check_sums(b);
}

int s3_body_to_document(struct s3_request *r)
{
    struct wire_str text;
    int status = s3_body_to_text(r, &text);

    if (status == 0 && text.n > 0) {
        r->document = s3_xml_parse(text.p, text.n);
        status = r->document ? 0 : S3_BAD_XML;
    }
    bytes_fini(&r->body->text);
    return status;
}
