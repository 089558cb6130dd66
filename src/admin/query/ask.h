/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Requests of administrative programs, which know servers only by their endpoints and keep no links to them. This opens the links for the
 * duration of a request, and leaves the rest to the call layer (common/fiber/call.h).
 *
 * Every function of src/admin that takes a fiber may wait, and returns soon after the fiber has been cancelled.
 */
#pragma once

#include "common/fiber/call.h"
#include "common/wire/map.h"

/* Creates an event loop for a command, and returns the fiber of the calling thread (see fiber_adopt()), or NULL on failure. */
struct fiber *tool_loop_open(void);
/* Frees the fiber and its loop. Accepts NULL. */
void tool_loop_close(struct fiber *f);

/* Links that stay open between requests. It starts zeroed, and ends with rpc_pool_fini(). */
struct rpc_pool {
    struct rpc_link **idle;
    unsigned n;
};
void rpc_pool_fini(struct rpc_pool *pool);

struct rpc_request {
    uint16_t type;    /* enum msg_type */
    uint64_t cluster; /* the cluster tag, or 0 */
    const void *body; /* the struct of the type's request schema */
    struct buf *payload; /* may be NULL */
    uint64_t timeout_ms;
    const uint64_t *stores;               /* the storage node that is meant at each endpoint; 0 or NULL: whichever listens */
    bool (*enough)(struct rpc_answer *a); /* If this accepts a successful answer, the outstanding ones end with DEADLINE. */
    bool once;                            /* No second copy is sent at the timeout to tell UNREACHABLE from DEADLINE. */
    bool tell_key_refusal;                /* A server that refuses the key in the handshake gets PERM, without a frame. */
    struct rpc_pool *pool;                /* Without one, the request has links of its own. */
};

/*
 * Sends @req to each of the @n @endpoints, and waits for all @answers or the timeout. The caller ends with rpc_answers_fini(). An endpoint
 * that is NULL is skipped, and its answer is UNREACHABLE.
 */
void rpc_ask(struct fiber *f, const char *const *endpoints, unsigned n, const struct rpc_request *req, struct rpc_answer *answers);
/* Asks one server, and returns the status. The reply belongs to the fiber, and is decoded into @ret_res unless that is NULL. */
int rpc_ask_one(struct fiber *f, const char *endpoint, const struct rpc_request *req, void *ret_res);
/* For rpc_request.enough: the first successful answer ends the wait. */
bool rpc_any_answer(struct rpc_answer *a);
/* Applies the cluster map in @a, a reply to MAP_GET, to @map. Returns 0, or the error of the request or of the map. */
int rpc_apply_map(struct rpc_answer *a, struct map *map);
