/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One S3 request. It holds copies of its headers, and a handler reaches the HTTP exchange only through the functions below, which do
 * nothing once the client has left. A handler therefore cancels nothing: it always runs until it has responded, with nothing in flight.
 * Every call of the client library has a deadline. The request is freed when it has been answered and the exchange is over.
 */
#pragma once

#include "gateway/s3/key.h"
#include "gateway/s3/record.h"
#include "gateway/s3/service.h"
#include "gateway/s3/sign.h"
#include "gateway/s3/trail.h"
#include "gateway/s3/xml.h"

struct s3_request {
    struct s3 *s3;
    struct tc_client *client;
    struct exchange *x; /* NULL once it is over */
    struct user *user;
    const char *operation;
    const struct operation_route *route; /* route.c */
    struct s3_message message;
    struct s3_signature signature;
    char *bucket, *key;       /* "" if the URL has none */
    struct s3_trail trail;    /* of the bucket and key; route.c has followed it before the handler starts */
    struct s3_body *body;     /* body.c */
    struct s3_xml *document;  /* the body, for operations that take XML; NULL if it is empty */
    struct bytes out;         /* the XML document of the response */
    void *state;              /* the handler's */
    void (*fini)(void *state);

    /* Set while the handler waits for the client. `over` tells it that the client has left. */
    const struct exchange_ops *peer_ops;
    void *peer_arg;

    char id[17];
    uint64_t began;
    unsigned status;
    bool finished;
    struct env_task release;
    struct env_timer keepalive;
    bool keeping_alive;
    struct bytes unsent; /* of a response that is kept alive */
    size_t unsent_at;
};

typedef void s3_handler_fn(struct s3_request *r);
/* @status is as in errors.h. */
typedef void s3_done_fn(void *arg, int status);

struct s3_request *s3_request_new(struct s3 *s3, struct exchange *x);
/* Allocates zeroed state for the handler, which is freed with the request after a call of @fini. */
void *s3_state(struct s3_request *r, size_t size, void (*fini)(void *state));

static inline const char *s3_header(const struct s3_request *r, const char *name)
{
    return s3_field(&r->message.headers, name);
}

static inline const char *s3_parameter(const struct s3_request *r, const char *name)
{
    return s3_field(&r->message.query, name);
}

/* Adds a header to the response, unless @value is NULL. */
void s3_add(struct s3_request *r, const char *name, const char *value);
/* Adds the checksum of the record as a header, or as an element of the document. */
void s3_add_checksum(struct s3_request *r, const struct s3_fields *record);
void s3_xml_checksum(struct s3_request *r, const struct s3_fields *record);

/* A handler ends with exactly one of the following calls. The request remains valid until the caller returns to the loop. */
void s3_respond(struct s3_request *r, unsigned status);
/* Closes the element @root of r->out, and sends the document. */
void s3_respond_xml(struct s3_request *r, const char *root);
void s3_fail(struct s3_request *r, int status);
TC_PRINTF(3, 4) void s3_fail_because(struct s3_request *r, int status, const char *fmt, ...);
/* For a handler that has responded through the exchange itself. */
void s3_finish(struct s3_request *r, unsigned status);

/* Calls s3_fail() and returns true unless @status is 0. */
bool s3_failed(struct s3_request *r, int status);
/*
 * For an operation that may outlast the client's timeout and responds with XML. If it takes more than two seconds, the status 200 is
 * sent early, followed by a space every five seconds and finally by the result or the error.
 */
void s3_keep_alive(struct s3_request *r);
