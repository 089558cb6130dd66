/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state of a gateway process, which main.c sets up, and the tables that route HTTP requests to their handlers. It also declares the
 * dashboard's embedded files. An "exchange" is one HTTP request with its response (http/http.h).
 */
#pragma once

#include "admin/query/status_cache.h"
#include "common/config/config.h"
#include "gateway/auth/login.h"
#include "gateway/files/files.h"

struct gateway {
    struct env *env;
    struct http *http;
    struct s3 *s3; /* NULL: S3 is not served */
    struct http *s3_http;
    struct user *s3_anonymous; /* the user of unsigned S3 requests; NULL: s3_public_dir is not set */
    struct files files; /* files.fs.client is NULL until there is a session */
    struct status_cache *watch;
    unsigned events_requests; /* in progress (cluster_events.c) */
    struct jobs *jobs;
    struct activity *activity; /* this gateway's own users */
    uint64_t watching_until;   /* The cluster's activity is being watched for /api/v1/top; 0 if it is not. */
    unsigned verifying; /* files whose replicas are being verified */
    bool measuring;     /* The benchmark of /api/v1/tradeoffs is running. */
    struct history *history;
    const struct config_gateway *settings;
    struct login *login;    /* NULL: there is no users file */
    struct user *everybody; /* the user of every request if there is no users file */
    struct user *nobody;    /* otherwise, that of a request without credentials */
    struct user *local;     /* the same for a request from this machine */
};

static inline struct gateway *gateway_of(struct files *files)
{
    return container_of(files, struct gateway, files);
}

typedef void route_fn(struct gateway *g, struct exchange *x, const struct exchange_request *req);

/* A table of routes ends with a row of zeros. */
struct route {
    const char *method; /* GET includes HEAD. */
    const char *path;   /* If it ends with a slash, it matches all paths below it. */
    enum role role;     /* the minimum, which is checked before the handler is called */
    route_fn *fn;
};
extern const struct route files_routes[], tus_routes[], cluster_routes[], login_routes[], web_routes[], quota_routes[], snapshot_routes[];
extern const struct route metrics_routes[], public_routes[], protected_routes[];

/* The http_handler_fn of the HTTP port. @arg is the gateway. */
void gateway_route(void *arg, struct exchange *x, const struct exchange_request *req);
/* That of the S3 port, which answers health checks itself. */
void gateway_route_s3(void *arg, struct exchange *x, const struct exchange_request *req);
/* The `is_probe` callbacks of the two ports. */
bool gateway_is_probe(void *arg, const struct exchange *x);
bool gateway_is_s3_probe(void *arg, const struct exchange *x);

/* The dashboard's files, which web/embed.py compiles into the program. */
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

/* Adds the header that names the version of tus, which every response below /uploads needs, including errors. */
void tus_mark(struct exchange *x, const struct exchange_request *req);
