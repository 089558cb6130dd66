/* SPDX-License-Identifier: Apache-2.0 */
/* Reads and writes the records of files. The client library does not cache extended attributes, so small records are cached here. */
#pragma once

#include "gateway/s3/record.h"
#include "gateway/s3/service.h"

/*
 * Replaces o->record with the valid fields of the record of o->facts. Returns false if that is already done. Otherwise @done follows,
 * and @o must stay in place until then.
 */
TC_MUST_CHECK bool s3_record_load(struct s3 *s3, struct s3_object *o, tc_status_fn *done, void *arg);
/* @flags are those of setxattr(2). */
void s3_record_store(struct s3 *s3, uint64_t ino, const struct s3_fields *record, uint32_t flags, tc_status_fn *done, void *arg);
void s3_records_free(struct s3 *s3);
