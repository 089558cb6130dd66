/* SPDX-License-Identifier: Apache-2.0 */
/* An incremental parser for aws-chunked request bodies (chunked.h). */
#include "gateway/s3/protocol/chunked.h"

#include <stdio.h>

#define CHUNK_SIGNATURE ";chunk-signature="
#define TRAILER_SIGNATURE "x-amz-trailer-signature"
#define BLANK_LINES_MAX 4 /* clients differ in where they put them after the last chunk */

static enum s3_error verify(struct s3_chunked *c, bool trailer, const char *claimed)
{
    if (!c->signature)
        return S3_OK;
    s3_sum_end(&c->sum);
    return s3_signature_next(c->signature, trailer, c->sum.value, claimed) ? S3_OK : S3_BAD_SIGNATURE;
}

static enum s3_error take_header(struct s3_chunked *c)
{
    size_t digits = strspn(c->line, "0123456789abcdefABCDEF");
    const char *rest = c->line + digits;

    if (digits == 0 || digits > 16 || (c->signature ? !s3_starts_with(rest, CHUNK_SIGNATURE) : *rest != '\0'))
        return S3_BAD_CHUNK;
    if (c->signature) {
        snprintf(c->claimed, sizeof c->claimed, "%s", rest + strlen(CHUNK_SIGNATURE));
        s3_sum_start(&c->sum, s3_sha256);
    }
    c->left = strtoull(c->line, NULL, 16);
    c->state = c->left ? S3_CHUNK_DATA_END : c->trailer_name ? S3_CHUNK_TRAILER : S3_CHUNK_END;
    return c->left ? S3_OK : verify(c, false, c->claimed);
}

/* Returns the value if the line is the header @name. */
static const char *value_of(const struct s3_chunked *c, const char *name)
{
    size_t n = strlen(name);

    return strncasecmp(c->line, name, n) == 0 && c->line[n] == ':' ? c->line + n + 1 + strspn(c->line + n + 1, " ") : NULL;
}

static enum s3_error take_trailer(struct s3_chunked *c)
{
    const char *value = value_of(c, c->trailer_name);

    if (!value)
        return S3_BAD_TRAILER;
    snprintf(c->trailer, sizeof c->trailer, "%s", value);
    c->state = c->signature ? S3_CHUNK_TRAILER_SIGNATURE : S3_CHUNK_END;
    if (c->signature) {
        char *canonical = tc_asprintf("%s:%s\n", c->trailer_name, value);

        s3_sum_start(&c->sum, s3_sha256);
        s3_sum_add(&c->sum, canonical, strlen(canonical));
        free(canonical);
    }
    return S3_OK;
}

static enum s3_error take_line(struct s3_chunked *c)
{
    const char *claimed = value_of(c, TRAILER_SIGNATURE);

    if (c->state == S3_CHUNK_HEADER)
        return take_header(c);
    if (c->state == S3_CHUNK_DATA_END) {
        c->state = S3_CHUNK_HEADER;
        return c->line[0] ? S3_BAD_CHUNK : verify(c, false, c->claimed);
    }
    if (!c->line[0])
        return ++c->blank_lines > BLANK_LINES_MAX ? S3_BAD_CHUNK : S3_OK;
    if (c->state == S3_CHUNK_TRAILER)
        return take_trailer(c);
    if (c->state == S3_CHUNK_END || !claimed)
        return S3_BAD_TRAILER;
    c->state = S3_CHUNK_END;
    return verify(c, true, claimed);
}

size_t s3_chunked_frame(struct s3_chunked *c, const char *data, size_t len)
{
    size_t at = 0;

    while (at < len && c->left == 0 && c->error == S3_OK) {
        char byte = data[at++];

        if (byte == '\n') {
            c->line[c->line_len - (c->line_len > 0 && c->line[c->line_len - 1] == '\r')] = '\0';
            c->line_len = 0;
            c->error = take_line(c);
        } else if (byte == '\0' || c->line_len + 1 == sizeof c->line) {
            c->error = S3_BAD_CHUNK;
        } else {
            c->line[c->line_len++] = byte;
        }
    }
    return at;
}

void s3_chunked_data(struct s3_chunked *c, const char *data, size_t len)
{
    ASSERT(len <= c->left);
    c->left -= len;
    s3_sum_add(&c->sum, data, len);
}

enum s3_error s3_chunked_end(const struct s3_chunked *c)
{
    if (c->error != S3_OK)
        return c->error;
    if (c->state == S3_CHUNK_HEADER || c->state == S3_CHUNK_DATA_END)
        return S3_BAD_LENGTH;
    return c->state == S3_CHUNK_END && c->line_len == 0 ? S3_OK : S3_BAD_TRAILER;
}

void s3_chunked_fini(struct s3_chunked *c)
{
    s3_sum_fini(&c->sum);
}
