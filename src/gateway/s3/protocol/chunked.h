/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The aws-chunked encoding of a request body, with or without signatures and a trailer. Pure. The decoder consumes only the framing,
 * so the caller can pass the data on without another copy.
 *
 *   SIZE[;chunk-signature=HEX] CRLF  DATA CRLF  ...  0[;chunk-signature=HEX] CRLF  [NAME:VALUE CRLF [x-amz-trailer-signature:HEX CRLF]]
 */
#pragma once

#include "gateway/s3/protocol/checksums.h"
#include "gateway/s3/protocol/signature.h"

#define S3_CHUNK_LINE_MAX 160

/* Zero-initialize, and set the first two members. */
struct s3_chunked {
    struct s3_signature *signature; /* NULL: the chunks are not signed */
    const char *trailer_name;       /* NULL: no trailer is expected */

    uint64_t left; /* data bytes that come before any more framing */
    enum s3_error error;
    char trailer[S3_CHUNK_LINE_MAX]; /* its value */

    enum { S3_CHUNK_HEADER, S3_CHUNK_DATA_END, S3_CHUNK_TRAILER, S3_CHUNK_TRAILER_SIGNATURE, S3_CHUNK_END } state;
    char line[S3_CHUNK_LINE_MAX], claimed[S3_CHUNK_LINE_MAX];
    size_t line_len;
    unsigned blank_lines;
    struct s3_sum sum;
};

/* Consumes framing until data follows or there is an error. Returns the number of bytes consumed. */
size_t s3_chunked_frame(struct s3_chunked *c, const char *data, size_t len);
/* Accounts for at most c->left bytes of data. */
void s3_chunked_data(struct s3_chunked *c, const char *data, size_t len);
/* Returns an error unless the body may end here. */
enum s3_error s3_chunked_end(const struct s3_chunked *c);
void s3_chunked_fini(struct s3_chunked *c);
