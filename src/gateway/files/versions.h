/* SPDX-License-Identifier: Apache-2.0 */
/* Shared by the listing of a file's previous versions (versions.c) and their restoration (restore_version.c). */
#pragma once

#include "gateway/files/handlers.h"

/* Returns the path of @path, which is not the root, in the snapshot @name of its directory. The result belongs to the fiber. */
const struct path *version_path(struct fiber *f, const struct path *path, const char *name);
