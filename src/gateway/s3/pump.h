/* SPDX-License-Identifier: Apache-2.0 */
/* Copies a range of one file durably into another. */
#pragma once

#include "gateway/s3/fields.h"
#include "gateway/s3/sink.h"

/* Zero-initialize, and set the members up to `arg`. */
struct s3_pump {
    struct s3 *s3;
    struct tc_file *from, *to; /* borrowed */
    uint64_t from_off, to_off, len;
    struct s3_fields *record;            /* optional: receives the ETag of the data */
    const struct s3_algorithm *checksum; /* optional: and this checksum */
    tc_status_fn *done;                  /* never called from inside; the pump may then be freed or used again */
    void *arg;

    struct s3_sink sink;
    struct s3_sum sums[S3_SUMS];
    char *piece;
    size_t piece_len, piece_at;
    bool reading;
};

void s3_pump_start(struct s3_pump *p);
