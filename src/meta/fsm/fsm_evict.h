/* SPDX-License-Identifier: Apache-2.0 */
/* Evicted clients in the state machine (PROTOCOL 2.11). */
#pragma once

#include "common/wire/clients.h"
#include "meta/fsm/fsm.h"

#define EVICTED_KEPT 1024u /* sessions that are remembered without a time limit, at about 1 KiB of memory each */

struct session;

/* Errors: NOENT if the session is unknown, and BUSY if it is not known whether another session continues it. */
int op_client_evict(struct fsm *f, const struct client_req *req);
/* Lets the new session @s inherit from @previous, which is 0 for a new client. */
void evict_session_opened(const struct fsm *f, struct session *s, uint64_t previous);
/* Evicted sessions with a lower ID may be forgotten. It never decreases. */
uint64_t fsm_evict_horizon(const struct fsm *f);
/* Returns 0 if the evicted client of @session has no writable session left, and AGAIN if it has. Errors: NOENT. */
TC_MUST_CHECK int fsm_evict_ended(const struct fsm *f, uint64_t session);
