/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader's background jobs. A job is a procedure on a fiber (common/fiber/fiber.h), which waits for storage nodes (common/fiber/call.h
 * and round.h) and for its own log entries. Three rules apply:
 *
 *   - Any state can change during a wait, so a job keeps no pointer into the state machine or into s->arena across one.
 *   - When the term ends, or the server crashes, its jobs are abandoned where they wait. A wait that returns thus proves that the term has
 *     not ended, and everything that a job acquires must belong to its fiber through fiber_hold(), fiber_own() or fiber_alloc().
 *   - job_cancel() makes every wait fail with CANCELLED, and the job must then return without touching what its canceller may free.
 */
#pragma once

#include "common/fiber/call.h"
#include "meta/server/server_internal.h"

#define TICK_NS (TICK_MS * NS_PER_MS)

typedef void job_fn(struct fiber *f, struct meta_server *s, void *arg);

/* Runs @fn until it first waits, or fails with NOMEM. Unless it is NULL, @handle holds the job's fiber while that exists, and then NULL. */
#define job_start(...) job_start_from(__FILE__, __VA_ARGS__)
int job_start_from(const char *origin, struct meta_server *s, struct fiber **handle, job_fn *fn, void *arg);
/* Ends the job *@handle, if there is one. It must be waiting, and has returned by the time that this function does. */
void job_cancel(struct fiber **handle);
struct meta_server *job_server(const struct fiber *f);

/* Waits for @ns, at least until the next step, and then until the leader may make decisions. Returns 0 or CANCELLED. */
int job_pause(struct fiber *f, uint64_t ns);

/* Proposes a log entry, waiting for room in the log if necessary, and returns its status once it has been applied. */
int job_propose(struct fiber *f, uint32_t type, const struct wire_schema *schema, const void *body);
/* The same for an entry that changes @n inodes. Like a client's request, it waits until nobody caches them (PROTOCOL 3.2). */
int job_propose_change(struct fiber *f, uint32_t type, const struct wire_schema *schema, const void *body, const uint64_t *inos,
                       unsigned n);
/* Continues the operation behind job_propose_change(), once the recalls that it waits for are complete. Ignores other operations. */
void job_op_ready(struct meta_op *op);

/* Sends @q to the storage node q->store. See rpc(). */
int job_call(struct fiber *f, const struct rpc_query *q, void *ret_res);
