/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes the data of an S3 object or part to a file, and computes its ETag and checksums on worker threads meanwhile. The data comes from a
 * request body (body.h) or, with s3_copy_range(), from a range of another file.
 */
#pragma once

#include "gateway/s3/request.h"
#include "pathfs/reader.h"
#include "pathfs/writer.h"

enum { S3_SUM_MD5, S3_SUM_PAYLOAD, S3_SUM_CHECKSUM, S3_SUMS };

/* Where the data goes. */
struct s3_destination {
    struct tc_file *file;
    uint64_t off;
    struct s3_fields *record; /* receives the ETag and any checksum; may be NULL for a copy */
};

/* @sums is NULL or an array of S3_SUMS that outlives the writer. @expected is the length of the data, or 0 if that is not known. */
struct pathfs_writer *s3_writer_open(struct s3_request *r, const struct s3_destination *to, uint64_t expected, struct s3_sum *sums);
/* Makes the data durable, and ends the sums. */
int s3_writer_finish(struct pathfs_writer *w, struct s3_sum *sums);
/* Copies a range durably, and computes @checksum unless that is NULL. Nothing is in flight when it returns, even after an error. */
int s3_copy_range(struct s3_request *r, struct pathfs_reader *from, uint64_t off, uint64_t len, const struct s3_destination *to,
                  const struct s3_algorithm *checksum);
