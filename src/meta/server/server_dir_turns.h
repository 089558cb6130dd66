/* SPDX-License-Identifier: Apache-2.0 */
/* Delegations that rotate among a few clients (server_dir_turns.c). */
#pragma once

#include "meta/server/server_internal.h"

/* @session asks for a turn in @dir. */
void dir_turn_asked(struct meta_server *s, uint64_t dir, uint64_t session);
/* True: its request joins the directory's queue, whoever holds the delegation. */
bool dir_turn_admits(struct meta_server *s, uint64_t dir, uint64_t session);
/* Adds the names that the client has missed to the reply that grants a turn. */
void dir_turn_granted(struct meta_server *s, const struct lease_get_req *req, struct entry_res *res);
/* A request of @session has to wait for the delegation of @dir. */
void dir_turn_waited(struct meta_server *s, uint64_t dir, uint64_t session);
void dir_turns_end(struct lead *l);
