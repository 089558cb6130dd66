/* SPDX-License-Identifier: Apache-2.0 */
/* The checksum of a block of a file, XXH3-64: made by the mount that writes, verified by all who have the block later. */
#pragma once

#include <stdint.h>

uint64_t block_sum(const void *block); /* BLOCK_SIZE bytes */
