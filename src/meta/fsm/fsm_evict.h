/* SPDX-License-Identifier: Apache-2.0 */
/* Evicted clients in the state machine (PROTOCOL 2.11). */
#pragma once

#include "common/wire/messages/clients.h"
#include "meta/fsm/fsm.h"

#define EVICTED_KEPT 1024u /* sessions that are remembered without a time limit, at about 1 KiB of memory each */

struct session;

/* The number by which the client of @s is known across its sessions. */
uint64_t origin_of(const struct session *s);
/* These keep the list of each client's sessions, to which @s is added once its origin is set. */
void origin_add(struct fsm *f, struct session *s);
void origin_remove(struct fsm *f, struct session *s);
void origins_unload(struct fsm *f);
/* Whether a session that replaces @s has restrictions to inherit, however late it is opened. */
bool session_is_remembered(const struct session *s);
/* Returns the first live session of @client above @after that is not read-only, or 0. */
uint64_t fsm_client_session_next(const struct fsm *f, uint64_t client, uint64_t after);
/* Evicts @client, which has no such session. */
void evict_absent_client(struct fsm *f, uint64_t client);

/* Errors: NOENT if the session is unknown, and BUSY if it is not known whether another session continues it. */
int op_client_evict(struct fsm *f, const struct client_req *req);
/* Lets the new session @s inherit from @previous, which is 0 for a new client. */
void evict_session_opened(const struct fsm *f, struct session *s, uint64_t previous);
/* Remembered sessions with a lower ID may be forgotten. It never decreases. */
uint64_t fsm_evict_horizon(const struct fsm *f);
/* Returns 0 if the evicted client of @session has no writable session left, and AGAIN if it has. Errors: NOENT. */
TC_MUST_CHECK int fsm_evict_ended(const struct fsm *f, uint64_t session);
