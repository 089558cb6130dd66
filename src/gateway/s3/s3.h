/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The gateway's S3 API, as the rest of the gateway sees it. A bucket is a directory directly below the home directory of the access key,
 * and an object is the file that mounts see. Everything is stored in the filesystem, so any gateway can serve any request.
 */
#pragma once

#include "gateway/auth/login.h"
#include "gateway/files/files.h"

struct metrics;
struct s3;

/*
 * All arguments are borrowed. @host_names are those of the gateway, separated by commas. @anonymous is the user of unsigned requests, or
 * NULL if they are refused.
 */
struct s3 *s3_new(struct files *files, struct login *login, const char *host_names, const char *script_hosts, struct user *anonymous);
/* Once the env is gone. Accepts NULL. */
void s3_free(struct s3 *s3);

/* The callbacks of the S3 port. The argument of s3_serve() is the struct s3. */
http_handler_fn s3_serve;
http_refuse_fn s3_refuse;

/* Deletes the multipart uploads that have been idle for a week. */
void s3_sweep(struct s3 *s3);
/*
 * Starts to apply lifecycle rules, once the gateway has a session, until it shuts down. @root is the directory that the gateway serves, and
 * is borrowed. @day_ms is the length of a day, which only tests shorten.
 */
void s3_lifecycle_start(struct s3 *s3, const char *root, uint64_t day_ms);
void s3_metrics(const struct s3 *s3, struct metrics *m);
