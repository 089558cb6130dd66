/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lets a session outlive its process, and makes each request take effect only once when a new FUSE daemon takes over after a crash or an
 * upgrade (docs/internals/FUSE.md 7.3). The connection to the metadata servers (struct link) records the session's ID, its counters and the
 * servers' addresses in the takeover state, which is shared memory that outlives the process. The next process continues that session like
 * a client that was suspended (PROTOCOL 2.9).
 *
 * Each mutation (a request that changes metadata) is recorded with its sequence number and with the kernel request that it serves
 * (`behalf`). If repeating it would be visible (NS_KEEPS_REPLY), its reply is saved until that request has been answered. The servers may
 * then forget the reply, so a request that waits for a long time holds up no other.
 *
 * The next process first resolves every sequence number that was in flight. It sends a request without effect under that number, and
 * receives either the original reply or the certainty that the original will never be applied. If the session has expired, it asks the
 * leader for the outcome instead. When a kernel request is then handled again, the mutation that it sends is answered from the saved reply.
 */
#pragma once

#include "client/link/link.h"

/* ---- recording: these have no effect in a client without takeover state ---- */

void resume_save_session(struct link *l);                      /* A new session has been opened. */
void resume_save_servers(struct link *l);                      /* The incarnation or the set of metadata servers has changed. */
void resume_save_fenced(struct link *l);                       /* The client has been fenced (PROTOCOL 9.8). */
void resume_save_caching(struct link *l, bool unanswered);     /* A keepalive has been answered, or is being sent again. */
void resume_save_request(struct link *l, const struct rpc *r); /* Call it after assigning r->seq, and before sending @r. */
/* Saves the reply to @r. Call it before resume_request_finished(). */
void resume_save_reply(struct link *l, const struct rpc *r, int status, struct slice body);
void resume_request_finished(struct link *l, uint64_t seq);
/* Whether @r asks for the outcome of a previous process's mutation. Its sequence number is finished by resume_outcomes_applied(). */
bool resume_is_resolving(const struct rpc *r);
void resume_caller_answered(struct link *l, uint64_t behalf); /* Drops the replies that were saved for this kernel request. */

/* ---- the next process ---- */

/* Returns the time until which the kernel may keep the pages of the previous process, even if that blocks a truncation. */
uint64_t resume_caching_end(struct link *l);
/* Adopts the previous process's session, which is suspended until a keepalive is answered. Returns false if there is none. */
bool session_resume(struct link *l);
bool session_took_over(const struct link *l); /* whether this process started by adopting a session */
bool resume_was_fenced(const struct link *l);
/* Whether the previous process has completed a mutation of @type for the kernel request that is being handled. */
bool resume_has_reply(const struct link *l, uint16_t type);
/* Returns true if @r has a saved reply. It must then not be sent, and r->done() is called later from the event loop. */
bool resume_replay_reply(struct rpc *r);
