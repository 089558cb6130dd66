/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The versions of a file. versions.c serves GET with ?versions (files_list_versions() in handlers.h), which lists as JSON the states that
 * the file has in the snapshots of its directory, in the trash, and now. Equal states are merged into one version, which names all the
 * snapshots that hold it.
 *
 * This header declares only the helper that versions.c shares with restore_version.c, which restores a version from a snapshot.
 */
#pragma once

#include "gateway/files/handlers.h"

/* Returns the path of @path, which is not the root, in the snapshot @name of its directory. The result belongs to the fiber. */
const struct path *version_path(struct fiber *f, const struct path *path, const char *name);
