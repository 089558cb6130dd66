/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes a stream to a file and computes its sums. One piece is gathered while the previous one is hashed on another thread and the one
 * before that is written, so the loop never hashes much and concurrent uploads use several cores.
 */
#pragma once

#include "gateway/s3/service.h"
#include "gateway/s3/sums.h"

enum { S3_SUM_MD5, S3_SUM_PAYLOAD, S3_SUM_CHECKSUM, S3_SUMS };

/* Zero-initialize, and set the members up to `arg`. */
struct s3_sink {
    struct s3 *s3;
    struct tc_file *file; /* borrowed */
    uint64_t off;         /* of the next byte to be written */
    uint64_t expected;    /* the length of the stream, which only limits the buffers; UINT64_MAX if it is unknown */
    struct s3_sum *sums;  /* S3_SUMS of them, started and borrowed; may be NULL */
    void (*room)(void *arg); /* s3_sink_write() takes data again, or `status` has been set */
    void *arg;

    int status; /* the first error */
    uint64_t taken;
    struct buf *gathering, *hashing, *hashed;
    uint32_t writing_len, writing_cap;
    bool wants_room, closing;
    tc_status_fn *done;
    struct env_job job;
    struct env_task task;
};

/* Returns how many bytes were taken. If that is fewer than @len, `room` follows. */
size_t s3_sink_write(struct s3_sink *s, const void *data, size_t len);
/*
 * Makes everything durable and ends the sums or, if @status is an error, discards what is buffered. @done receives the first error, is
 * never called from inside, and may free the sink.
 */
void s3_sink_close(struct s3_sink *s, int status, tc_status_fn *done);
