/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs the handler of an HTTP request on a fiber (see pathfs/pathfs.h), and lets it read the body and stream the response as if
 * those calls were blocking. If the client leaves, the fiber is cancelled, unless the handler has set `detached`. The exchange
 * (http/http.h) remains usable until the handler returns in either case.
 */
#pragma once

#include "gateway/files/files.h"

struct request {
    struct files *files;
    struct fiber *f;
    struct exchange *x;
    void *arg;     /* of request_start(); if it points into the caller's stack, it is valid only until the handler first waits */
    bool detached; /* The handler sets this if the fiber is not to be cancelled when the client leaves. */
    bool broken;   /* The handler sets this, or returns an error, to abort a streamed response. */
    bool over;     /* The response has been sent, or the client has left. */
    bool body_ended;

    bool abandoned, body_taken, finished;
    size_t in_max; /* not 0: the handler is waiting for the body */
    struct slice in, out;
};

/* Returns 0 after responding. If it returns an error without having responded, the client is told about that error. */
typedef int request_fn(struct request *rq);

void request_start(struct files *files, struct exchange *x, request_fn *fn, void *arg);
/*
 * Returns up to @max bytes of the body, which are valid until the fiber next waits, or 0 at its end. Fails with CANCELLED if the client has
 * left, and with TIMEDOUT at the env_now() time @deadline, which may be UINT64_MAX.
 */
ssize_t request_read(struct request *rq, size_t max, uint64_t deadline, const char **ret_data);
/* After exchange_stream(): waits until the server has taken all of the data. Fails with CANCELLED if the client has left. */
int request_write(struct request *rq, const void *data, size_t len);
/* Sends static text without waiting, unless earlier data is still pending. It may be called from outside the fiber. */
void request_offer(struct request *rq, const char *text);
/* Treats the request as if its client had left. It may be called from outside the fiber. */
void request_abandon(struct request *rq);
/* Ends the response and waits until the exchange is over. This is done for a handler that does not need to do it itself. */
void request_finish(struct request *rq);
/* Returns @doc, which the fiber releases. */
json_t *request_own_json(struct request *rq, json_t *doc);
