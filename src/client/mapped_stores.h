/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Stores to a shared mapping stay in the kernel's dirty pages, of which it tells the daemon nothing. A request whose outcome depends on
 * them therefore first *collects* them: the kernel writes the pages back, and the request waits until their data is
 * buffered under the write lease like that of any write (docs/internals/FUSE.md 3.2).
 *
 * Each function returns NULL and calls nothing if there can be no such stores. Otherwise it fails only if it is cancelled or times out,
 * because a failed writeback is reported to the file's descriptors. A truncation must not collect, because it blocks writeback.
 */
#pragma once

#include "client/client.h"

struct tc_call *tc_collect_stores(struct tc_client *c, uint64_t ino, tc_status_fn *fn, void *arg);
/* Only the stores into holes from @off on, which change the file's extents. This also fails, with OPNOTSUPP, if writeback is impossible. */
struct tc_call *tc_collect_hole_stores(struct tc_client *c, uint64_t ino, uint64_t off, tc_status_fn *fn, void *arg);
/* Those of the files that a rename with @flags may put in the place of another. */
struct tc_call *tc_collect_replacement(struct tc_client *c, uint64_t parent, const char *name, uint64_t new_parent, const char *new_name,
                                       uint32_t flags, tc_status_fn *fn, void *arg);
/* Those of every file, because the client does not know which of them lie below a directory. */
struct tc_call *tc_collect_all_stores(struct tc_client *c, tc_status_fn *fn, void *arg);

/* Whether @ino is open for reading and writing. */
bool tc_is_mappable(struct tc_client *c, uint64_t ino);
/* Records that the kernel is about to cache pages of @ino, or that it has dropped all of them. */
void tc_set_paged(struct tc_client *c, uint64_t ino, bool paged);
/* Whether any file that is open for reading and writing, as a shared writable mapping requires, may have pages in the kernel. */
bool tc_may_have_mappings(const struct tc_client *c);
