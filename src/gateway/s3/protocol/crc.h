/* SPDX-License-Identifier: Apache-2.0 */
/* The CRCs that S3 uses. Pure and thread-safe. */
#pragma once

#include "common/base/base.h"

enum s3_crc { S3_CRC_32, S3_CRC_32C, S3_CRC_64_NVME };

/* Extends @crc, which is 0 for no data. */
uint64_t s3_crc_add(enum s3_crc kind, uint64_t crc, const void *data, size_t len);
/* Returns the CRC of the concatenation of two pieces of data. */
uint64_t s3_crc_combine(enum s3_crc kind, uint64_t first, uint64_t second, uint64_t second_len);
