/* SPDX-License-Identifier: Apache-2.0 */
/* A directory that keys can be for (PROTOCOL 12.5): made where there is none. */
#pragma once

#include "admin/meta_servers.h"

/*
 * @path is absolute. Waits. 0: *ret_root is its inode; else @text says what is wrong, or (PERM) it is for want of a key. Asked
 * again it does no harm.
 */
TC_MUST_CHECK int share_get(struct env *env, struct tool_members *m, const char *path, uint64_t *ret_root, char *text, size_t size);
