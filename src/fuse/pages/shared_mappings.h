/* SPDX-License-Identifier: Apache-2.0 */
/* Lists a caller's shared writable mappings of files on one filesystem. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct shared_mapping {
    uint64_t start, end; /* addresses */
    uint64_t ino;
};

struct shared_mappings {
    struct shared_mapping *all; /* The caller frees it. */
    size_t n;
    bool listed;   /* The process could be inspected. */
    bool has_ring; /* The process has mapped a ring of AIO or io_uring. */
};

/*
 * Returns the mappings that thread @tid has on the device @dev ("MAJOR:MINOR"), or none if it cannot be inspected. This can wait for a page
 * fault of that process, so it must not run on the event loop.
 */
struct shared_mappings shared_mappings_of(int tid, const char *dev);
