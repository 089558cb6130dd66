/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds or creates a share for `tercet key add --dir`. A share is a directory tree to which a key can be confined (PROTOCOL 12.5). It has
 * to be created as one, so an existing ordinary directory cannot become a share. This module acts as a short-lived client of the leader,
 * and does not create the key.
 */
#pragma once

#include "admin/meta_servers.h"

/*
 * Looks up the share at the absolute @path, and creates it if the path does not exist. An ordinary directory is refused. The call blocks,
 * and is safe to repeat. Returns 0 with the share's inode number in *@ret_root, or a negative error with a message in @text. -TC_E_PERM
 * means that the caller's key is missing or insufficient.
 */
TC_MUST_CHECK int share_get(struct env *env, struct tool_members *m, const char *path, uint64_t *ret_root, char *text, size_t size);
