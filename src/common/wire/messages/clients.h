/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The messages with which an operator lists and evicts clients (PROTOCOL 2.11). CLIENT_EVICT records the eviction. EVICT_PROGRESS is then
 * repeated, each time with the previous reply as its request, until the stage is EVICT_DONE. The leader keeps nothing between them.
 */
#pragma once

#include "common/wire/schema.h"

#define CLIENT_SESSIONS_MAX 10240u /* With this many live sessions, the leader answers SESSION_OPEN with LIMIT. */

#define CLIENT_PAGE_MAX 256u /* sessions that one request examines */

enum client_state { CLIENT_ACTIVE, CLIENT_SILENT, CLIENT_FENCED, CLIENT_EVICTING, CLIENT_EXPIRED, CLIENT_EVICTED };
enum evict_stage { EVICT_SESSION, EVICT_NODES, EVICT_DONE };

#define CLIENT_REQ(F, S, L) \
    F(u64, session, 1, false) /* the one to evict, or the one after which the list continues */
WIRE_DECLARE(client_req, CLIENT_REQ)

#define CLIENT_INFO(F, S, L) \
    F(u64, session, 1, true) \
    F(str, name, 2, false) \
    F(u64, first_session, 3, false) /* of the same client */ \
    F(u64, opened, 4, false) \
    F(u32, state, 5, false)    /* enum client_state */ \
    F(boolean, live, 6, false) /* Otherwise the remaining fields are absent. */ \
    F(boolean, locks_known, 7, false) \
    F(u32, locked_files, 8, false) \
    F(u64, silent_ms, 9, false) \
    F(u64, write_leases, 10, false) \
    F(str, version, 11, false)
WIRE_DECLARE(client_info, CLIENT_INFO)

#define CLIENT_LIST_RES(F, S, L) \
    L(client_info, clients, 1, false) \
    F(u64, next, 2, false) /* the session of the next request; 0 at the end */
WIRE_DECLARE(client_list_res, CLIENT_LIST_RES)

#define EVICT_PROGRESS(F, S, L) \
    F(u64, session, 1, true) \
    F(u32, stage, 2, false)   /* enum evict_stage */ \
    F(u64, barrier, 3, false) /* a map epoch in which the client's sessions are dead */ \
    F(u32, node, 4, false)    /* a storage node that has yet to confirm that map, or 0 */ \
    F(u32, at_phase, 5, false) F(u64, at_session, 6, false) F(u64, at_file, 7, false) /* the position among the unclean files */
WIRE_DECLARE(evict_progress, EVICT_PROGRESS)

/* Whether a fenced client may still send this mutation. These only give up what it holds. */
static inline bool fenced_client_may_send(uint32_t type)
{
    return type == MSG_SESSION_OPEN || type == MSG_SESSION_CLOSE || type == MSG_COMMIT || type == MSG_LOCK_END;
}
