/* SPDX-License-Identifier: Apache-2.0 */
/*
 * HTTP on the env's loop. Whoever handles a request sees an exchange: the request, its body in pieces, an answer, also in
 * pieces; and says when it can go on. Only http.c knows the library below.
 *
 *   request ──► handler ──exchange_take_body()──► body ... body_end ──► exchange_json(), exchange_stream() ──► read ... ──► over
 *                  └────────────────── an answer at once ──────────────────┘
 *
 * An exchange is held back from the call of the handler, or of body_end, until there is an answer. Who holds it needs a
 * deadline of his own: meanwhile nobody notices that the client has left.
 */
#pragma once

#include <jansson.h>
#include <sys/socket.h>
#include <sys/types.h>

#include "common/env/env.h"
#include "gateway/auth/users.h"
#include "gateway/http/http_counts.h"

struct access_log;
struct http;
struct exchange;

/* Of whoever has the exchange's op. Those of what it does not use may be NULL. */
struct exchange_ops {
    /* Returns how many of the bytes were taken; if not all: exchange_go_on() when there is room again. */
    size_t (*body)(void *op, const void *data, size_t len);
    void (*body_end)(void *op); /* all of it came; an answer must follow */
    /* Up to @max bytes of the answer into @buf. 0: none yet, exchange_go_on() follows. EXCHANGE_END: that was all, if the length was
     * not known. Another negative number: broken off. */
    ssize_t (*read)(void *op, char *buf, size_t max);
    /* The last call: answered, or the client has left. The exchange must not be used from now on. */
    void (*over)(void *op);
};

/* Lives as long as the exchange. */
struct exchange_request {
    const char *method;
    const char *path;  /* as it came, not decoded */
    struct user *user; /* never NULL for handlers of routes: the same */
};

typedef void http_handler_fn(void *arg, struct exchange *x, const struct exchange_request *req);

/* Answers a request that was refused before it reached the handler. */
typedef void http_refuse_fn(struct exchange *x, unsigned status, const char *message);

struct http_config {
    int fd;            /* listening: taken */
    const char *names; /* hosts it answers to beside addresses and localhost, a list with commas; may be NULL. Borrowed */
    bool tls;          /* with what tls_open() has read */
    struct access_log *access_log; /* borrowed; NULL: there is none */
    /* Every request is authenticated by a signature and none by a cookie, so other host names and other sites need no guard. */
    bool signed_requests;
    http_refuse_fn *refuse; /* NULL: errors are JSON documents */
};

/* Errors: NOMEM, ... */
TC_MUST_CHECK int http_new(struct env *env, const struct http_config *config, http_handler_fn *fn, void *arg, struct http **ret_http);
/* What was asked of it since it began. */
const struct http_counts *http_counts(const struct http *h);
/* Nothing new is accepted, and every exchange is over as if its client had left. */
void http_stop(struct http *h);
/* Stops it, too. Accepts NULL. */
void http_free(struct http *h);

/* ---- the request: NULL if it has no such thing. Borrowed ---- */
const char *exchange_header(const struct exchange *x, const char *name); /* the lines of a list header are joined */
const char *exchange_argument(const struct exchange *x, const char *name); /* of the query */
/* Returns how often the parameter @name occurs, and stores its first @max values, which are still percent-encoded. */
unsigned exchange_arguments(const struct exchange *x, const char *name, const char **ret_values, unsigned max);
/* Calls @fn for each header line, or for each parameter, which is still percent-encoded. A missing value is "". */
typedef void exchange_field_fn(void *arg, const char *name, const char *value);
void exchange_each_header(const struct exchange *x, exchange_field_fn *fn, void *arg);
void exchange_each_argument(const struct exchange *x, exchange_field_fn *fn, void *arg);
bool exchange_has_body(const struct exchange *x);
bool exchange_has_argument(const struct exchange *x, const char *name); /* also without a value */
const struct sockaddr *exchange_peer(const struct exchange *x);
bool exchange_is_secure(const struct exchange *x); /* by TLS of ours */

const struct exchange_request *exchange_asks(const struct exchange *x);
/* Who asks: the request's user. */
struct user *exchange_user(const struct exchange *x);
/* Takes a reference, and replaces the previous user if there is one. */
void exchange_set_user(struct exchange *x, struct user *user);

/* ---- what happens with it. None of them calls back from inside ---- */
void exchange_own(struct exchange *x, const struct exchange_ops *ops, void *op);
/* Names the file in the access log, for a request whose URL does not. */
void exchange_log_target(struct exchange *x, const struct path *p);
/* The reason that is logged if the response is a server error. */
void exchange_log_failure(struct exchange *x, const char *message);
void exchange_take_body(struct exchange *x);
void exchange_go_on(struct exchange *x);
/* A header of the answer. */
void exchange_add(struct exchange *x, const char *name, const char *value);
/* The answer. One of these, once. */
void exchange_empty(struct exchange *x, unsigned status);
void exchange_text(struct exchange *x, unsigned status, const char *type, const void *text, size_t len); /* copies */
void exchange_json(struct exchange *x, unsigned status, json_t *doc);                                     /* takes @doc */
#define EXCHANGE_ANY UINT64_MAX /* no length is known */
#define EXCHANGE_END (-2)
void exchange_stream(struct exchange *x, unsigned status, uint64_t len);
/* 304. @len: what the Content-Length of a 200 would be. */
void exchange_not_modified(struct exchange *x, uint64_t len);
/* What errors say besides, if one follows: takes @about, instead of the last. */
void exchange_about(struct exchange *x, json_t *about);
/* {"error": ..., "message": ..., "cure": ...} */
TC_PRINTF(5, 6) void exchange_error(struct exchange *x, unsigned status, const char *error, const char *cure, const char *fmt, ...);
/* The one for a failed call of the client library. @what: whatever it was about, as "the file". */
void exchange_failed(struct exchange *x, int status);
