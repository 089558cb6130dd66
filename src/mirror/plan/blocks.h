/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the ranges of a file that differ between two snapshots, so that a mirror sends only those (PROTOCOL 18.2). It compares block
 * versions, which the mount reports, and not the data. For a file without an older version, blocks_with_data() finds the ranges that may
 * hold data, by skipping holes. On failure, the functions return -1 with errno set and record no message.
 */
#pragma once

#include "common/base/base.h"

/* @zeros means that the range now reads as zeros. Returns 0 to continue. Any other value ends the search and is its result. */
typedef int range_fn(void *arg, uint64_t offset, uint64_t length, bool zeros);

/* Returns 0 if the file's versions in the two snapshots certainly have the same content, and otherwise 1. It asks no storage node. */
TC_MUST_CHECK int blocks_may_differ(int old_fd, int new_fd);
/* Calls @fn, in ascending order, for the ranges of the new file from @from on that differ from the old file followed by zeros. */
TC_MUST_CHECK int blocks_changed(int old_fd, int new_fd, uint64_t from, range_fn *fn, void *arg);
/* Calls @fn, in ascending order, for the ranges from @from on that may hold data in a file of @size bytes. */
TC_MUST_CHECK int blocks_with_data(int fd, uint64_t size, uint64_t from, range_fn *fn, void *arg);
