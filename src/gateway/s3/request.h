/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One S3 request: its state from start to end, and the functions that respond to it with headers, XML documents or errors. Its handler runs
 * on a fiber (common/fiber/fiber.h) that is not cancelled when the client leaves, so a change always runs to its end; only GetObject allows
 * cancellation, once it is streaming. A handler still cannot hang, because every call of the client library has a deadline.
 */
#pragma once

#include "gateway/request.h"
#include "gateway/s3/objects/acl.h"
#include "gateway/s3/objects/resolve.h"
#include "gateway/s3/protocol/key.h"
#include "gateway/s3/protocol/signature.h"
#include "gateway/s3/protocol/xml.h"
#include "gateway/s3/service.h"

/* The lock that an upload asks for (versions/lock.h). */
struct s3_lock {
    uint32_t flags; /* enum lock_flags */
    uint64_t until;
};

struct s3_request {
    struct s3 *s3;
    struct fiber *f;
    struct request *http;
    struct user *user;
    const char *operation;
    struct s3_message message;
    struct s3_signature signature;
    char *bucket, *key;           /* "" if the URL has none */
    bool host_bucket;             /* The bucket is named by the Host header, and the whole path is the key. */
    struct s3_resolved *resolved; /* the files of the bucket and key, which route.c has looked up before the handler starts */
    struct s3_body *body;         /* body.c */
    struct s3_post *post;         /* operations/post.h; NULL unless the request is an upload from a form */
    struct s3_xml *document;      /* the body, for operations that take XML; NULL if it is empty */
    struct s3_fields *tags;       /* of the object or bucket that is written or read (operations/tagging.h); NULL: none */
    enum s3_acl acl;              /* of the object or bucket that is written */
    struct s3_lock lock;          /* of the object that is written */
    struct bytes out;             /* the XML document of the response */

    char id[17];
    uint64_t began;
    unsigned status; /* for the metrics; 0: there is no response yet */
    struct env_timer keepalive;
    bool keeping_alive;
    bool cors_decided; /* The response has its CORS headers, if it gets any. */
};

/* Returns 0 after responding, or a status as in errors.h, which is sent unless there is a response already. */
typedef int s3_handler_fn(struct s3_request *r);

/* Runs @handler for the request, and counts the result. */
void s3_request_run(struct s3 *s3, struct request *http, s3_handler_fn *handler);

static inline const char *s3_header(const struct s3_request *r, const char *name)
{
    return s3_field(&r->message.headers, name);
}

/* Whether the request is not signed, and may therefore only read what is public. */
static inline bool s3_is_anonymous(const struct s3_request *r)
{
    return r->user && r->user == r->s3->anonymous;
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

/* A handler responds with at most one of the following calls, and returns its result. */
int s3_respond(struct s3_request *r, unsigned status);
/* Closes the element @root of r->out, and sends the document. */
int s3_respond_xml(struct s3_request *r, const char *root);
/* Sends the complete document in r->out. */
int s3_respond_document(struct s3_request *r, unsigned status);
/* Sends an error with a more specific message than that of errors.h. */
TC_PRINTF(3, 4) int s3_fail_because(struct s3_request *r, int status, const char *fmt, ...);
/* For a handler that has responded through the exchange itself. */
int s3_responded(struct s3_request *r, unsigned status);

/*
 * For an operation that may outlast the client's timeout and responds with XML. If it takes more than two seconds, the status 200 is
 * sent early, followed by a space every five seconds and finally by the result or the error. A versioned key waits for longer.
 */
void s3_keep_alive(struct s3_request *r);
