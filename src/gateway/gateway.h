/* SPDX-License-Identifier: Apache-2.0 */
/* One gateway: what its main() has set up, and who answers which path. */
#pragma once

#include "admin/status_cache.h"
#include "common/config/config.h"
#include "gateway/auth/login.h"
#include "gateway/files/files.h"

struct gateway {
    struct env *env;
    struct http *http;
    struct s3 *s3; /* NULL: S3 is not served */
    struct http *s3_http;
    struct files files; /* files.fs.client is NULL until there is a session */
    struct status_cache *watch;
    unsigned events_requests; /* in progress (cluster_events.c) */
    struct jobs *jobs;
    unsigned verifying; /* files whose copies are being read */
    struct metrics_cache *counted; /* metrics.h */
    const struct config_gateway *settings;
    struct login *login;    /* NULL: there is no users file */
    struct user *everybody; /* then, on this machine */
    struct user *nobody;    /* else, before a login; */
    struct user *local;     /* of a program on this machine */
};

typedef void route_fn(struct gateway *g, struct exchange *x, const struct exchange_request *req);

/* An address. Tables of them end with a row of zeros. */
struct route {
    const char *method; /* GET means HEAD, too */
    const char *path;   /* "/" at its end: and all below it */
    enum role role;     /* that it needs: checked before its handler is called */
    route_fn *fn;
};
extern const struct route files_routes[], tus_routes[], cluster_routes[], login_routes[], web_routes[], quota_routes[], snapshot_routes[];


extern const struct route metrics_routes[];

/* The http_handler_fn: @arg is the gateway. */
void gateway_route(void *arg, struct exchange *x, const struct exchange_request *req);

/* The dashboard's files, made by web/embed.py. */
struct web_bytes {
    const unsigned char *data;
    size_t len;
};
struct web_file {
    const char *path, *type, *tag;
    struct web_bytes plain, packed;
};
extern const struct web_file web_files[];
extern const size_t n_web_files;

/* Before anything can answer a request: every response below /uploads, errors included, names the version of tus. */
void tus_mark(struct exchange *x, const struct exchange_request *req);
