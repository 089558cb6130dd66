/* SPDX-License-Identifier: Apache-2.0 */
/* The leader compares restored metadata with the storage nodes (PROTOCOL 1.13). */
#pragma once

#include <jansson.h>

#include "meta/fsm/fsm_salvage.h"
#include "meta/server/server_internal.h"

void salvage_tick(struct meta_server *s);
void salvage_on_reply(struct meta_server *s, uint64_t store, const struct wire_header *h, struct slice body);
void salvage_ready(struct meta_op *op);
void salvage_accept_request(struct meta_server *s, const struct request *q);
/* Removes from the answer to a node's INO_CHECK everything that would let it delete data that is being held. */
void salvage_of_inos(struct meta_server *s, const struct ino_check_req *req, uint8_t *states, uint8_t *held, struct ino_check_res *res);
void salvage_status(struct meta_server *s, json_t *doc, json_t *problems);
void salvage_end(struct lead *l);
