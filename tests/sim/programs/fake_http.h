/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Simulated HTTP clients for the gateway's request handlers. This module replaces the HTTP server: it implements the exchange interface of
 * gateway/http/http.h without a network, so that the simulator can run the real handlers for files and resumable uploads.
 *
 * A client sends its request body in pieces of random size at a given pace, and may disconnect in the middle. Every request has the role
 * admin. A gateway that has been killed answers no request.
 */
#pragma once

#include "gateway/gateway.h"
#include "sim/actor.h"
#include "sim/cluster.h"

/* A gateway that runs on the simulated client @cl, until that client is next killed. */
struct sim_gateway {
    struct gateway g;
    struct client *cl;
    uint64_t kills;
};
/* @cl must be ready. The gateway is never freed, because the operations of a killed gateway still point to it. */
struct sim_gateway *sim_gateway_new(struct client *cl);
bool sim_gateway_lives(const struct sim_gateway *g);
/* Fails the run if @g, which has no more fibers, still holds an inode, an open file or a buffer. It may be NULL or dead. */
void sim_gateway_check_idle(const struct sim_gateway *g);

struct sim_request {
    const char *method, *path;
    const char *headers[12]; /* pairs of name and value, ended by NULL; a name "?name" is a query parameter */
    /* Writes @n bytes of the request body, starting at @off, to @buf. */
    void (*body)(void *arg, uint64_t off, uint8_t *buf, size_t n);
    void *arg;
    uint64_t body_len, leaves_at; /* The client disconnects after leaves_at bytes, or never if that is UINT64_MAX. */
    uint64_t pace_ns;             /* the pause between two pieces of the body */
    uint64_t read_pace_ns;        /* the same for a streamed response */
};

/* Starts a request. @r and everything that it points to are borrowed until the exchange is freed. */
struct exchange *sim_ask(struct sim_gateway *g, const struct sim_request *r);
/* Disconnects the client. As with a suspended connection, the gateway notices that only when it resumes the exchange. */
void sim_give_up(struct exchange *x);
/* Returns whether the exchange is over: it was answered, the client disconnected, or the gateway was killed. */
bool sim_answered(struct exchange *x);
/* Returns whether the response has begun. */
bool sim_has_headers(const struct exchange *x);
/* Returns the HTTP status, or 0 if there was no response. */
unsigned sim_status(const struct exchange *x);
const char *sim_answer_header(const struct exchange *x, const char *name);
/* Stores the response body, which the exchange owns. Returns false if the body is incomplete. */
bool sim_content(const struct exchange *x, const uint8_t **ret_data, size_t *ret_len);
/* Returns false and frees nothing if the exchange has not ended, even if its gateway is dead. It then still needs its request. */
bool sim_exchange_free(struct exchange *x);

/* Sets the clocks of the metadata servers and of the client of @a ahead by @ns, and waits until that client has learned of it. */
void sim_gateway_skip_time(struct actor *a, uint64_t ns);
