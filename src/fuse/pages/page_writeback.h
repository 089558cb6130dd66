/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Makes the kernel write back the dirty pages of shared mappings, and keep them (docs/internals/FUSE.md 3.2). An invalidation would write
 * them back too, but it waits for every READ, empties the cache, and loses the data of direct I/O into a mapped page.
 */
#pragma once

#include "fuse/fuse_internal.h"

/* Implements tc_client_config.write_back_pages. */
void page_writeback_start(void *arg, const struct tc_page_range *ranges, size_t n, void (*done)(void *done_arg, bool written),
                          void *done_arg);
/* Whether @tid is one of the threads that do this. */
bool page_writeback_is_caller(const struct tc_mount *m, int tid);
/* These return true if the request came from such a thread, and has been answered. */
bool page_writeback_opendir(fuse_req_t req, struct fuse_file_info *fi);
bool page_writeback_releasedir(fuse_req_t req, const struct fuse_file_info *fi);
void page_writebacks_free(struct tc_mount *m);
