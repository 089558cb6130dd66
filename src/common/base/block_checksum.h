/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The XXH3-64 checksum of one block of file data, computed with the fastest variant that libxxhash offers on this CPU. The client that
 * writes a block computes it, and everyone who later stores or reads the block verifies it.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

uint64_t block_sum(const void *block); /* @block has BLOCK_SIZE bytes. */
void block_sums(const uint8_t *blocks, uint32_t count, uint64_t *out);
uint64_t bytes_sum(const void *data, size_t len);
