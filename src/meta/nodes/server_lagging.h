/* SPDX-License-Identifier: Apache-2.0 */
/* In which groups the leader can count on a storage node, according to its heartbeats (PROTOCOL 6.16). */
#pragma once

#include "meta/server/server_internal.h"

void lagging_take_beat(struct meta_store *h, const struct store_beat_req *req);
/* Whether the node's replica or fragments in @group have no known gaps, apart from data that is lost on every node. */
bool store_is_complete_in(const struct meta_store *h, uint64_t group);
/* Adds `lagging_groups` to a status that has its `stores`, which are in the order of fsm_stores(). */
void lagging_status(struct meta_server *s, struct meta_status *d);
