/* SPDX-License-Identifier: Apache-2.0 */
/*
 * HTTP without a network: the gateway's handlers see exchanges (gateway/http/http.h), and here are some whose clients are simulated. A
 * client sends his body in pieces, at his pace, and may leave in the middle. A gateway that is killed answers nobody.
 */
#pragma once

#include "gateway/gateway.h"
#include "sim/cluster.h"

/* The gateway on client @cl, in its present life. */
struct sim_gateway {
    struct gateway g;
    struct client *cl;
    uint64_t kills;
};
/* Of a client that is ready. It goes with the process: calls of a dead one point to it. */
struct sim_gateway *sim_gateway_new(struct client *cl);
bool sim_gateway_lives(const struct sim_gateway *g);

struct sim_request {
    const char *method, *path;
    const char *headers[12]; /* name, value, ... NULL. "?name": an argument of the query */
    /* @n bytes of the body from @off on. */
    void (*body)(void *arg, uint64_t off, uint8_t *buf, size_t n);
    void *arg;
    uint64_t body_len, leaves_at; /* bytes after which the client leaves; UINT64_MAX: he stays */
    uint64_t pace_ns;             /* between pieces */
};

/* Begin; @r and what it points to are borrowed until the exchange is freed. */
struct exchange *sim_ask(struct sim_gateway *g, const struct sim_request *r);
/* The client gives up. The gateway notices when it goes on with the exchange, as one that is held back sees nothing of its client. */
void sim_give_up(struct exchange *x);
/* Answered, the client has left, or the gateway died. */
bool sim_answered(struct exchange *x);
/* 0: there was no answer. */
unsigned sim_status(const struct exchange *x);
const char *sim_answer_header(const struct exchange *x, const char *name);
/* The content; false: it broke off. */
bool sim_content(const struct exchange *x, const uint8_t **ret_data, size_t *ret_len);
/* False: it is still under way, and needs its request. */
bool sim_exchange_free(struct exchange *x);
