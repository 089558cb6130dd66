/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes the access log, to a file or standard output. It has one line per request (access_line.h) in the combined log format, followed by
 * key=value fields where they apply.
 *
 *   127.0.0.1 - alice [26/Dec/2026:19:00:00 +0000] "MOVE /files/a HTTP/1.1" 201 0 "-" "curl/8.5.0" target="/files/b"
 *
 * Lines are collected in memory and written on a worker thread, so a slow disk never delays a request. If 4 MiB are waiting or a write
 * fails, lines are dropped, and the gateway's own log says so.
 */
#pragma once

#include "gateway/http/access_line.h"

struct access_log;

/* @path is a file, or "-" for standard output, and is borrowed. Blocks. Returns 0 or a negative errno. */
TC_MUST_CHECK int access_log_open(struct env *env, const char *path, struct access_log **ret);
void access_log_add(struct access_log *log, const struct access *a);
/* Writes the remaining lines. The env must have been freed. Accepts NULL. */
void access_log_close(struct access_log *log);
