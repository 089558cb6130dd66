/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How a client divides its memory limit (docs/internals/FUSE.md 9). After 32 MiB for code and stacks, each share is a fixed percentage of
 * the rest, in a few cases with bounds. The shares do not adapt, because memory that one cache frees rarely serves another: the heap is
 * fragmented, and the takeover state (common/host/takeover_memory.h) is a mapping of its own.
 *
 * memory_budget.c also implements tc_send_window() of client.h, which divides `sending` among the storage nodes.
 */
#pragma once

#include "common/base/base.h"

/* All in bytes. */
struct budget {
    /* The inode table (evict.c). */
    uint64_t inodes;
    /* Cached directory entries, cached pages of listings, and the Bloom filter of a large directory (dir.c). */
    uint64_t dentries, listings, bloom_filter;
    /* Data that was read ahead, flushed data that stays readable, and cached block versions (known.c). */
    uint64_t readahead, clean, known;
    uint64_t dirty;   /* written data on the heap, until the last replica has it or the client gives up on that replica */
    uint64_t kept;    /* requests of the kernel and written data in the takeover state */
    uint64_t sending; /* messages to all storage nodes that are not on the wire yet */
    uint64_t ciphertext; /* of writes that have been sent to some replicas, and wait for the others */
    uint64_t offloaded; /* buffers that workers have, or that wait for them */
    uint64_t message; /* the payload of one message to a storage node */
};

/* Divides the limit @memory_max, or the default limit if that is 0. */
struct budget budget_of(uint64_t memory_max);
