/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The steps that the uploads of the file API share: PUT, forms, resumable uploads and restored versions. Each writes a temporary file and
 * publishes it, which means renaming it atomically to its destination (pathfs/publish.h). A function that refuses the request responds
 * itself, and returns an error.
 *
 * upload.c also has the handler of PUT, which verifies a Repr-Digest header and applies X-OC-Mtime. It checks the destination twice: before
 * the client is told to send the body, and again when all of the body is durable.
 */
#pragma once

#include "gateway/files/handlers.h"
#include "pathfs/publish.h"
#include "pathfs/writer.h"

/* The length of the request's body, or 0 if that is not known. */
uint64_t upload_length(const struct exchange *x);
/* Refuses a file that is larger than the gateway's limit. */
int upload_check_size(const struct request *rq, uint64_t size);
/* Finds what has the name @path now, and fails if nothing could be published there. Missing directories are no error. */
int upload_find_target(struct request *rq, const struct path *path, struct node *out);
/* Refuses to replace anything but a regular file, and evaluates the request's conditions. */
int upload_check_target(struct exchange *x, const struct node *target);
/* Returns a writer that appends to @temp at @off. @expected is the number of bytes to come, or 0. */
struct pathfs_writer *upload_writer(struct fiber *f, const struct pathfs_temp *temp, uint64_t off, uint64_t expected);
/*
 * Creates the missing directories of @path, and publishes @temp there. @type is the content type that the client gave, or NULL. Of @p, the
 * caller sets only `mtime`, `like`, and optionally a `check` that takes the place of upload_check_target().
 */
int upload_publish(struct request *rq, struct pathfs_temp *temp, const struct path *path, const char *type, struct pathfs_publication *p);
