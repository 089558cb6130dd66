/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Requests to other servers: a link is one connected port with the calls under way on it. Every call has a
 * deadline and ends exactly once, on the loop, never from inside rpc_call(). The data path uses these callbacks, and
 * background work uses the blocking calls of call.h.
 */
#pragma once

#include <uthash.h>

#include "common/wire/rpc.h"

struct rpc_link;

struct rpc_call {
    void (*done)(struct rpc_call *c, const struct rpc_reply *reply); /* the call is the caller's again */
    uint64_t id, deadline;
    struct rpc_link *link;
    struct env_task task; /* failed at once */
    int early;
    bool outlasts_reset; /* The end of the connection does not fail it. */
    UT_hash_handle hh;
};

struct rpc_link {
    struct env *env;
    char *endpoint;
    struct net_port *port;
    uint64_t next_id;
    const uint64_t *cluster; /* header tag, as it is when a call is made */
    struct rpc_call *calls;
    struct env_timer timer;
    uint64_t silent_at; /* Private: when a call last missed its deadline or reached the wrong daemon; 0 if a reply has come since. */
    bool foreign;    /* The last message came from another cluster. */
    bool patient;    /* The owner may set this: neither the end of a connection nor the reply of another daemon ends a call. */
    /* Notices (not replies) go here; may be NULL. */
    void (*notice)(void *arg, const struct wire_header *h, struct slice body);
    void *arg;
};

/* @cluster must outlive the link. If it is NULL, requests carry no cluster tag. */
TC_MUST_CHECK int rpc_link_open(struct env *env, const char *endpoint, const uint64_t *cluster, struct rpc_link **ret_link);
/* Connects to another address of the same server, and keeps the calls that are under way. After a failure, nothing has changed. */
TC_MUST_CHECK int rpc_link_move(struct rpc_link *l, const char *endpoint);
/* Ends every call with SHUTDOWN first. Accepts NULL. */
void rpc_link_close(struct rpc_link *l);
/* Shares @payload (may be NULL). @c is the caller's memory until done(). */
void rpc_call(struct rpc_link *l, struct rpc_call *c, uint16_t type, const struct wire_schema *schema, const void *body,
              struct buf *payload, uint64_t timeout_ns);
/* Gives @c an ID and waits for the reply to it, without a deadline. The caller sends the request. */
void rpc_expect(struct rpc_link *l, struct rpc_call *c);
/* Records that the server has failed to answer. Its next reply clears that. */
void rpc_mark_silent(struct rpc_link *l);
/* Whether it has failed to answer within the last @ns, and has not replied since. */
bool rpc_silent_within(const struct rpc_link *l, uint64_t ns);
/* No done() comes. */
void rpc_cancel(struct rpc_call *c);
static inline bool rpc_pending(const struct rpc_call *c)
{
    return c->link != NULL;
}
