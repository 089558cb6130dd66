/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A session that outlives its process (FUSE.md 7.3): its numbers are in takeover_memory.h, and the next process goes on in it as
 * a client does that slept (PROTOCOL 2.9).
 *
 * Requests of callers are done once. Each mutation is noted with its seq, and with the caller's request on behalf of which it was
 * sent. Its reply is kept here until that request is answered; the group forgets it, so a request that waits for long holds up no
 * other. The next process first has every seq decided that was under way: it sends something without effect under it, and is told what
 * was done, or that nothing was, nor ever will be. When the caller's request is carried out again, what it sends finds its reply here.
 */
#pragma once

#include "client/link/link.h"

/* ---- notes: all do nothing where nothing outlives the process ---- */

void resume_save_session(struct link *l);                          /* another session */
void resume_save_servers(struct link *l);                   /* it is another one, or who is in the group */
void resume_save_request(struct link *l, const struct rpc *r); /* r->seq is new, and not sent yet */
void resume_save_reply(struct link *l, const struct rpc *r, int status, struct slice body); /* before its seq is finished */
void resume_request_finished(struct link *l, uint64_t seq);
void resume_caller_answered(struct link *l, uint64_t behalf);     /* the caller has its answer */

/* ---- the next process ---- */

/* False: there is no session to go on in. */
bool session_resume(struct link *l);
bool session_took_over(const struct link *l); /* this process began with the session of another */
/* Was a request of this type sent on behalf of the caller who is served now, and is its reply known? */
bool resume_has_reply(const struct link *l, uint16_t type);
/* True: the same was done on behalf of the same caller, and r->done() follows in the next turn. */
bool resume_replay_reply(struct rpc *r);
