/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The versions of a file. versions.c serves GET with ?versions (files_list_versions() in handlers.h), which lists as JSON the states that
 * the file has in the snapshots of its directory, in the trash, and now. Equal states are merged into one version, which names all the
 * snapshots that hold it.
 *
 * This header declares what versions.c shares with the handlers that restore a version from a snapshot or from the trash.
 */
#pragma once

#include "gateway/files/handlers.h"

/* Returns the path of @path, which is not the root, in the snapshot @name of its directory. The result belongs to the fiber. */
const struct path *version_path(struct fiber *f, const struct path *path, const char *name);
/*
 * Precedes a restore over @path. It copies the current file to another name if neither the trash nor a snapshot would keep it, and refuses
 * the request if SQLite would apply the current journal to the restored version (PROTOCOL 1.14).
 */
int version_prepare_replacement(struct request *rq, const struct path *path);
