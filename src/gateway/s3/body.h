/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Receives the body of an S3 request, into a file or as an XML document, and verifies its length, chunk signatures and checksums
 * (Content-MD5, x-amz-content-sha256, and x-amz-checksum- headers or trailers). It enforces the size limits, and decodes the aws-chunked
 * framing. The header x-amz-content-sha256 alone says whether the body is framed, because some clients send such bodies without a
 * Content-Encoding. Of a form (operations/post.h), the data is the content of its file.
 *
 * Call s3_body_prepare() first, and then one of the last three functions. Those return a status as in protocol/errors.h.
 */
#pragma once

#include "gateway/s3/objects/transfer.h"

#define S3_LENGTH_UNKNOWN UINT64_MAX

/* Checks the headers that describe the body. Without @with_checksum, the x-amz-checksum- headers are about something else. */
enum s3_error s3_body_prepare(struct s3_request *r, bool with_checksum);
/* Waits for the memory that the body needs (upload/admission.h). @whole: it is read as a text or document, and not into a file. */
int s3_body_admit(struct s3_request *r, bool whole);
/* Accepts NULL. */
void s3_body_free(struct s3_body *b);
/* The announced length of the data. For a form, it is a lower bound. */
uint64_t s3_body_length(const struct s3_request *r);
/* Asks for a checksum of this kind. Fails if the client sends another kind. */
enum s3_error s3_body_require(struct s3_request *r, const struct s3_algorithm *algorithm);

/* Writes the data durably, and puts its ETag and checksum into to->record. Nothing is in flight when it returns, even after an error. */
int s3_body_to_file(struct s3_request *r, const struct s3_destination *to);
/* Keeps the data in memory, followed by a NUL, until the request ends. */
int s3_body_to_text(struct s3_request *r, struct wire_str *ret_text);
/* Keeps the data in memory, and parses it into r->document unless it is empty. */
int s3_body_to_document(struct s3_request *r);
