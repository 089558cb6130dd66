/* SPDX-License-Identifier: Apache-2.0 */
/* A file as a new one, which shares its data if it can: for tercet versions and tercet clone. */
#pragma once

#include "tercet.h"

/* A name for it in the directory @dir, that nobody has. The caller frees. */
char *version_temp(int dir);
/* @from, a file or a symlink, as @name in @dir: data, owner, mode, times, extended attributes; durable. Returns an exit status: what
 * went wrong is said, and nothing is left. */
int version_copy(const struct cli *cli, const char *from, int dir, const char *name);
