/* SPDX-License-Identifier: Apache-2.0 */
/* The leader's side of `tercet client` (PROTOCOL 2.11). */
#pragma once

#include <jansson.h>

#include "common/wire/clients.h"
#include "meta/server/server_internal.h"

void client_list_request(struct meta_server *s, const struct request *q);
void client_evict_request(struct meta_server *s, const struct request *q);
void evict_progress_request(struct meta_server *s, const struct request *q);
/* The names of the clients that are connected, but read-only after an eviction or a lost lock. */
json_t *fenced_clients(struct meta_server *s);
/* Whether @x has been evicted and has yet to end. It gets no answers meanwhile, so that its caching window closes. */
bool session_is_evicting(struct meta_server *s, const struct meta_session *x);
/* Refuses @q and returns true if it is a change in a session that an evicted client has opened. */
bool evict_refuses(struct meta_server *s, const struct request *q);
