/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The versions of a file. versions.c serves GET with ?versions (files_list_versions() in handlers.h), which lists as JSON the states that
 * the file has in the snapshots of its directory, in the trash, and now. Equal states are merged into one version, which names all the
 * snapshots that hold it.
 *
 * This header declares what versions.c shares with the handlers that download or restore a version.
 */
#pragma once

#include "gateway/files/handlers.h"

/* Returns the path of @path, which is not the root, in the snapshot @name of its directory. The result belongs to the fiber. */
const struct path *version_path(struct fiber *f, const struct path *path, const char *name);
/*
 * Precedes a restore over @path. It refuses the request if the current file is locked, or if SQLite would apply the current journal to the
 * restored version (PROTOCOL 1.14). It then copies that file to another name unless the bucket, the trash or a snapshot would keep it.
 */
int version_prepare_replacement(struct request *rq, const struct path *path);
/* Responds to a restore with the facts in @report, which it takes over. If there are none, the response has no body. */
void version_respond(struct request *rq, bool replaced, json_t *report);

struct bucket_version {
    struct node node;
    uint64_t id, versioned_since;
};

/* Finds the version of @path that ?version_id names, and takes a reference to it. If there is none, it responds with an error. */
int bucket_version_find(struct request *rq, const struct path *path, struct bucket_version *out);
/* Whether @file still has the content of @version. */
bool bucket_version_is(const struct bucket_version *version, const struct node *file);
