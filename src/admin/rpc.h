/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Requests of operators' programs: the same one to several servers at once, with one deadline. Commands wait for the
 * answers in a call that runs the env's loop meanwhile; a program that is in the loop already is called back.
 */
#pragma once

#include "common/fiber/call.h"
#include "common/wire/map.h"

/* Creates an event loop for a command, and returns the fiber of the calling thread (see fiber_adopt()), or NULL on failure. */
struct fiber *tool_loop_open(void);
/* Frees the fiber and its loop. Accepts NULL. */
void tool_loop_close(struct fiber *f);

/* Connections that stay open between requests. It starts zeroed, and ends with rpc_pool_fini() when no request is using it. */
struct rpc_pool {
    struct rpc_connection *idle;
};
void rpc_pool_fini(struct rpc_pool *pool);

struct rpc_request {
    uint16_t type; /* enum msg_type */
    uint64_t cluster; /* tag; 0: none */
    const void *body; /* struct of the type's request schema */
    uint64_t timeout_ms;
    const uint64_t *stores; /* which store is meant at each endpoint; 0: whoever listens. NULL: of all */
    bool (*enough)(struct rpc_answer *a); /* after this good answer no other is waited for: DEADLINE. NULL: all are */
    bool once; /* no second copy is sent at the timeout to tell UNREACHABLE from DEADLINE */
    struct rpc_pool *pool; /* Without one, the request has connections of its own. */
};

/* Send @req to each of @n @endpoints; @done(arg) follows once, never from inside this call, when all have answered or at the timeout.
 * @answers[n] belongs to the call until then; the caller ends with rpc_answers_fini(). The rest is borrowed for the call.
 * An endpoint that is NULL is skipped, and its answer is UNREACHABLE. */
void rpc_start(struct env *env, const char *const *endpoints, unsigned n, const struct rpc_request *req,
               struct rpc_answer *answers, void (*done)(void *arg), void *arg);
/* Ends an asynchronous operation: frees @op, and then calls its member `done` with its member `arg`. */
#define RPC_FINISH(op) rpc_finish(op, (op)->done, (op)->arg)
void rpc_finish(void *op, void (*done)(void *arg), void *arg);
/* Calls the function @start, whose last two parameters are `done` and `arg`, and lets the fiber @f wait for its end. */
#define RPC_AWAIT(f, start, ...) (start(__VA_ARGS__, rpc_wake, f), (void)fiber_await(f))
void rpc_wake(void *f);
/* Send @req to each of @n @endpoints and wait for all answers or the timeout. Fills @answers[n]; the
 * caller ends with rpc_answers_fini(). UNREACHABLE: no connection until the deadline. */
void rpc_ask(struct fiber *f, const char *const *endpoints, unsigned n, const struct rpc_request *req,
             struct rpc_answer *answers);
/* Asks one server, and returns the status. The reply belongs to the fiber, and is decoded into @ret_res unless that is NULL. */
int rpc_ask_one(struct fiber *f, const char *endpoint, const struct rpc_request *req, void *ret_res);
/* Applies the cluster map in @a, a reply to MAP_GET, to @map. Returns 0, or the error of the request or of the map. */
int rpc_apply_map(const struct rpc_answer *a, struct map *map);
/* For rpc_request.enough: the first successful answer ends the wait. */
bool rpc_any_answer(struct rpc_answer *a);
