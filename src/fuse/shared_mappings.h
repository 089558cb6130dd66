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

/*
 * Returns the number of such mappings that thread @tid has on the device @dev ("MAJOR:MINOR"), which is 0 if it cannot be inspected. The
 * caller frees *out. *out_has_ring says whether the process has mapped a ring of AIO or io_uring. This can wait for a page fault of that
 * process, so it must not run on the event loop.
 */
size_t shared_mappings_of(int tid, const char *dev, struct shared_mapping **out, bool *out_has_ring);
