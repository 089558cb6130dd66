/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Aligned buffers for the data that a storage node writes with direct I/O. Whole chunks come from a few huge pages, because the kernel
 * pins each page of such a write and gives the device one segment for it. The buffer that was freed last is used first, as it may still
 * be in the CPU's cache.
 */
#pragma once

#include "common/base/buf.h"

struct chunk_pool;

/* The pool takes at most @bytes, and only as they are used. */
struct chunk_pool *chunk_pool_new(uint64_t bytes);
void chunk_pool_release(struct chunk_pool *p); /* It is freed with its last buffer. Accepts NULL. */
/* Returns a buffer with @len bytes, at least BUF_ALIGNED_MIN, which any thread may drop. It is on the heap if the pool has none. */
struct buf *chunk_pool_get(struct chunk_pool *p, uint32_t len);
