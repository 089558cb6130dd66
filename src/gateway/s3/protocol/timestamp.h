/* SPDX-License-Identifier: Apache-2.0 */
/* Parses and formats ISO 8601 times such as 2026-12-27T05:30:00.000Z, in nanoseconds since 1970 and to the millisecond. */
#pragma once

#include "common/base/base.h"

#define S3_TIMESTAMP_SIZE 40

/* The fraction is optional, and the zone may be an offset. A time before 1970 becomes 0, and one after 2262 UINT64_MAX. NULL is invalid. */
TC_MUST_CHECK bool s3_timestamp_parse(const char *text, uint64_t *ret_ns);
/* Returns @out. */
char *s3_timestamp_format(uint64_t ns, char out[S3_TIMESTAMP_SIZE]);
