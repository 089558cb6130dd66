/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The handlers of the requests below /files, which routes.c selects, and their helpers for paths. A handler runs on the request's fiber
 * (request.h). It returns 0 after responding, or an error, which is sent unless there is a response already. Unless it serves a GET or HEAD
 * or the POST of a form, its @path is not the root.
 */
#pragma once

#include "gateway/home.h"
#include "gateway/request.h"

typedef int files_handler_fn(struct request *rq, const struct path *path);

files_handler_fn files_download, files_upload, files_delete, files_mkcol, files_move, files_copy;
files_handler_fn files_list_versions, files_download_version, files_restore_version, files_restore_bucket_version, files_restore_deleted;
/* POST of a form with files. With @single, the response to a form with one file is an object instead of a list. */
int files_upload_form(struct request *rq, const struct path *dir, bool single);

/* These continue files_download() once that has found a directory or a regular file. */
int files_list(struct request *rq, const struct path *path, const struct pathfs_path *dir);
int files_list_trash(struct request *rq, const struct path *path, const struct pathfs_path *dir);
int files_list_deleted(struct request *rq, const struct path *path, const struct pathfs_path *dir);
int files_archive(struct request *rq, const struct path *path, const struct pathfs_path *dir);
int files_checksum(struct request *rq, const struct path *path, const struct node *file);

/* ---- paths.c ---- */

/* Hands @path over to the fiber. */
struct path *files_own_path(struct fiber *f, struct path path);
/* Parses a path of a URL, and checks that files can be served. Returns NULL after responding with an error. */
const struct path *files_parse_path(struct request *rq, const char *raw);
/* Resolves @path below the home directory of the request's user. @flags are enum pathfs_resolve_flags. */
int files_resolve(struct request *rq, const struct path *path, unsigned flags, struct pathfs_path *out);
/* The same for a path that must exist, and must be a directory if it ends with a slash. */
int files_find(struct request *rq, const struct path *path, unsigned flags, struct pathfs_path *out);
/* Finds the directory of a request for /api/v1/TOPIC/DIRECTORY, which must not be in a snapshot. */
int files_find_directory(struct request *rq, const struct path **ret_path, struct pathfs_path *out);
/* A new JSON string with the text of @path. */
json_t *files_path_json(const struct path *path);
/* The "type" of an entry in a listing. */
const char *files_type_name(uint32_t mode);

static inline struct pathfs_user files_user(const struct request *rq)
{
    return user_identity(exchange_user(rq->x));
}
