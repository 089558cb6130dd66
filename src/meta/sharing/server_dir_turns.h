/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Rotates the delegation of a directory among a few clients that all create files in it (PROTOCOL 11.15). Each client holds the delegation
 * for a short *turn*, and is told the hashes of the names that the others have added since its last one. The leader calls these functions
 * as it handles requests for delegations, and keeps this state only in memory.
 *
 * The hashes let a client know, without a lookup, that a name does not exist. Turns need two to five such clients, and a directory that has
 * no snapshots of its own and is not below a quota. They pause, for longer each time, when another client needs the directory.
 */
#pragma once

#include "meta/server/server_internal.h"

/* Records that @session asks for a turn in @dir. */
void dir_turn_asked(struct meta_server *s, uint64_t dir, uint64_t session);
/* Returns true if the request of @session may queue for a turn, whoever holds the delegation now. */
bool dir_turn_admits(struct meta_server *s, uint64_t dir, uint64_t session);
/* Adds the names that the client has missed to the reply that grants a turn. */
void dir_turn_granted(struct meta_server *s, const struct lease_get_req *req, struct entry_res *res);
void dir_turns_end(struct lead *l);
