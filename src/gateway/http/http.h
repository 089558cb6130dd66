/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The HTTP server, on the event loop. A handler sees an exchange: one request with its body, and the response. Only http.c knows
 * libmicrohttpd, and the simulator has its own implementation of this header. Handlers that use the filesystem build on request.h.
 *
 *   request ──► handler ──exchange_take_body()──► body ... body_end ──► exchange_json(), exchange_stream() ──► read ... ──► over
 *                  └───────────────────── an immediate response ─────────────────────┘
 *
 * The connection is suspended from the call of the handler, or of body_end, until there is a response. The server does not notice
 * meanwhile that the client has left, so a handler needs a deadline of its own.
 *
 * Before it calls the handler, the server refuses conflicting repeated headers and unsupported transfer encodings and, unless
 * `signed_requests` is set, unknown host names and cross-site changes. It also terminates TLS, limits the connections, counts the requests
 * and writes the access log.
 */
#pragma once

#include <jansson.h>
#include <sys/socket.h>
#include <sys/types.h>

#include "common/base/steps.h"
#include "common/env/env.h"
#include "gateway/http/fields.h"
#include "gateway/http/http_counts.h"
#include "users/users.h"

struct access_log;
struct activity;
struct http;
struct exchange;

/* The callbacks of the handler that owns an exchange. Those that it does not use may be NULL. */
struct exchange_ops {
    /* Returns how many bytes it has taken. If that is not all, it calls exchange_go_on() when it wants the rest. */
    size_t (*body)(void *op, const void *data, size_t len);
    void (*body_end)(void *op); /* The body is complete, and a response must follow. */
    /*
     * Copies up to @max bytes of a streamed response to @buf, and returns their number. 0 means that exchange_go_on() will follow, and
     * EXCHANGE_END ends a response of unknown length. Any other negative number aborts the connection.
     */
    ssize_t (*read)(void *op, char *buf, size_t max);
    /* The last callback: the response has been sent, or the client has left. The exchange is then freed, unless it has references. */
    void (*over)(void *op);
};

/* It lives as long as the exchange. */
struct exchange_request {
    const char *method;
    const char *path;  /* still percent-encoded */
    struct user *user; /* never NULL once the handler of a route is called */
};

typedef void http_handler_fn(void *arg, struct exchange *x, const struct exchange_request *req);
/* Answers a request that was refused before it reached the handler. */
typedef void http_refuse_fn(struct exchange *x, unsigned status, const char *message);

struct http_config {
    int fd;            /* a listening socket, which the server takes over */
    const char *names; /* the host names that it accepts besides addresses and localhost, separated by commas; borrowed, or NULL */
    bool tls;          /* Use the certificate that tls_open() has read. */
    struct access_log *access_log; /* borrowed; NULL: there is none */
    struct activity *activity;     /* borrowed; counts the requests by user (client/activity.h) */
    /* Every request is authenticated by a signature and none by a cookie, so other host names and other sites need no guard. */
    bool signed_requests;
    http_refuse_fn *refuse;   /* NULL: errors are JSON documents */
    unsigned connections_max; /* Further requests are refused with 503 while so many are in progress (connections.h). */
    /* Whether the request is a health check or the like, which that limit does not apply to. @arg is that of the handler. */
    bool (*is_probe)(void *arg, const struct exchange *x);
};

TC_MUST_CHECK int http_new(struct env *env, const struct http_config *config, http_handler_fn *fn, void *arg, struct http **ret_http);
/* The requests that it has answered since it started. */
const struct http_counts *http_counts(const struct http *h);
const struct http_load *http_load(const struct http *h);
/* Names the user and the URL of a slow step, if that was spent on a request of this server which is still in progress. */
void http_describe_step(const struct http *h, const struct step_cause *cause, struct slow_step *out);
/* Whether it would refuse a request now because of `connections_max`. */
bool http_is_full(const struct http *h);
/* Stops accepting connections, and ends every exchange as if its client had left. */
void http_stop(struct http *h);
/* Also stops the server. Accepts NULL. */
void http_free(struct http *h);

/* ---- The request. Results are borrowed from the exchange, and are NULL if the request has no such field. ---- */

const char *exchange_header(const struct exchange *x, const char *name); /* The lines of a list header are joined. */
const char *exchange_argument(const struct exchange *x, const char *name); /* a parameter of the query, still percent-encoded */
/* Returns how often the parameter @name occurs, and stores its first @max values. A missing value is "". */
unsigned exchange_arguments(const struct exchange *x, const char *name, const char **ret_values, unsigned max);
const struct http_fields *exchange_header_lines(const struct exchange *x);
const struct http_fields *exchange_query(const struct exchange *x);
bool exchange_has_body(const struct exchange *x);
bool exchange_has_argument(const struct exchange *x, const char *name); /* with or without a value */
const struct sockaddr *exchange_peer(const struct exchange *x);
bool exchange_is_secure(const struct exchange *x); /* The gateway itself terminates TLS. */
const struct exchange_request *exchange_asks(const struct exchange *x);
struct user *exchange_user(const struct exchange *x);
/* Takes a reference, and replaces the previous user if there is one. */
void exchange_set_user(struct exchange *x, struct user *user);

/* ---- Handling it. None of these functions calls back from inside. ---- */

void exchange_own(struct exchange *x, const struct exchange_ops *ops, void *op);
/* Lets http_describe_step() recognize the parts of a step that name this fiber as their client (pathfs_await()). */
void exchange_set_fiber(struct exchange *x, const void *fiber);
/* A reference keeps the request readable after the exchange is over. A response is then discarded. */
struct exchange *exchange_ref(struct exchange *x);
void exchange_unref(struct exchange *x);
/* Adds name="value" to the line in the access log. */
void exchange_log_field(struct exchange *x, const char *name, const char *value);
/* Names the file in the access log, for a request whose URL does not. */
void exchange_log_target(struct exchange *x, const struct path *p);
/* The reason that is logged if the response is a server error. */
void exchange_log_failure(struct exchange *x, const char *message);
/* Starts the delivery of the body, and tells a client that waits for it to continue. */
void exchange_take_body(struct exchange *x);
/* Sets the amount of an unwanted body that is read and discarded, so that its sender receives the response. The default is 64 MiB. */
void exchange_discard_up_to(struct exchange *x, uint64_t bytes);
/* If the client has stalled (connections.h), returns true, and the exchange is over in a later step. */
bool exchange_abort_if_stalled(struct exchange *x);
/* Resumes a suspended connection. */
void exchange_go_on(struct exchange *x);

/* Adds a header to the response. */
void exchange_add(struct exchange *x, const char *name, const char *value);
/* The status of the response, or 0 if there is none yet. */
unsigned exchange_status(const struct exchange *x);
/* A handler responds with exactly one of the following functions. */
void exchange_empty(struct exchange *x, unsigned status);
void exchange_text(struct exchange *x, unsigned status, const char *type, const void *text, size_t len); /* copies @text */
void exchange_json(struct exchange *x, unsigned status, json_t *doc);                                     /* takes over @doc */
#define EXCHANGE_ANY UINT64_MAX /* The length is not known. */
#define EXCHANGE_END (-2)
void exchange_stream(struct exchange *x, unsigned status, uint64_t len);
/* Responds with 304. @len is what the Content-Length of a 200 would be. */
void exchange_not_modified(struct exchange *x, uint64_t len);
/* Takes over an object whose members are added to an error response, if one follows. It replaces the previous one. */
void exchange_about(struct exchange *x, json_t *about);
/* Responds with {"error": ..., "message": ..., "cure": ...}. Returns -TC_E_CANCELLED, which a handler can pass on to end the request. */
TC_PRINTF(5, 6) int exchange_error(struct exchange *x, unsigned status, const char *error, const char *cure, const char *fmt, ...);
