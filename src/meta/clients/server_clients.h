/* SPDX-License-Identifier: Apache-2.0 */
/* The leader's side of `tercet client` (PROTOCOL 2.11). */
#pragma once

#include "common/wire/messages/clients.h"
#include "meta/server/server_internal.h"

void client_list_request(struct meta_server *s, const struct request *q);
void client_evict_request(struct meta_server *s, const struct request *q);
void evict_progress_request(struct meta_server *s, const struct request *q);
/* Advances @p, which is in the stage EVICT_NODES. Unless @dir is 0, only the files below it count. */
TC_MUST_CHECK int late_writes_fence(struct meta_server *s, uint64_t dir, struct evict_progress *p);
/* Lists the clients that are connected, but read-only after an eviction or a lost lock. */
void fenced_status(struct meta_server *s, struct meta_status *d);
/* Whether @x has been evicted and has yet to end. It gets no answers meanwhile, so that its caching window closes. */
bool session_is_evicting(struct meta_server *s, const struct meta_session *x);
/* Refuses @q and returns true if it is a change in a session that an evicted client has opened. */
bool evict_refuses(struct meta_server *s, const struct request *q);

/* server_ended_sessions.c */
void ended_sessions_tick(struct meta_server *s, uint64_t now);
