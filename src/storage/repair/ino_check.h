/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Asks the leader whether inodes still exist (PROTOCOL 5.4). A node deletes chunks on the strength of the answer, so every request names
 * the map that is durable here, and the leader refuses it until that map shows every deleted snapshot (PROTOCOL 17.5).
 */
#pragma once

#include "storage/server/server_int.h"

enum ino_state { INO_UNKNOWN, INO_ALIVE, INO_DEAD };

/* The caller has set call->done. */
void ino_check_send(struct storage_server *s, struct rpc_call *call, uint64_t *inos, uint32_t n);
/*
 * Decodes the reply to a request for @n inodes into memory of @arena and of @reply. Returns false if there is no valid answer. Otherwise
 * out->states has an enum ino_state for each inode, in which a deleted inode that a snapshot or clone still needs is alive.
 */
TC_MUST_CHECK bool ino_check_decode(const struct rpc_reply *reply, uint32_t n, struct wire_arena *arena, struct ino_check_res *out);
