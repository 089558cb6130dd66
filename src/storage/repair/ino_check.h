/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Asks the leader whether inodes still exist (PROTOCOL 5.4). A node deletes chunks on the strength of the answer, so every request names
 * the map that is durable here, and the leader refuses it until that map shows every deleted snapshot (PROTOCOL 17.5).
 */
#pragma once

#include "storage/server/server_int.h"

enum ino_state { INO_UNKNOWN, INO_ALIVE, INO_DEAD };

/*
 * Asks about @n inodes on the fiber @f, which owns the result. out->states has an enum ino_state for each inode, in which a deleted inode
 * that a snapshot or clone still needs is alive. After an error, all states are INO_UNKNOWN and the rest of @out is empty.
 */
int ino_check(struct fiber *f, struct storage_server *s, uint64_t *inos, uint32_t n, struct ino_check_res *out);
/* The same, and out->classes has the storage classes of the first inodes (PROTOCOL 23.5). */
void ino_check_classes(struct fiber *f, struct storage_server *s, uint64_t *inos, uint32_t n, struct ino_check_res *out);
/* The same for the one inode of an encoder's round, which also gets out->stripe_class. */
void ino_check_for_round(struct fiber *f, struct storage_server *s, uint64_t ino, struct ino_check_res *out);

/*
 * Prepares a trim of the chunk @key, whose inode is number @at in the answer @inos. An @epoch of 0 trims only the history that no snapshot
 * sees, and returns NULL if there can be none. The caller sets `done`, and frees the result.
 */
struct chunk_trim_op *ino_trim_new(const struct storage_server *s, const struct chunk_key *key, const struct ino_check_res *inos,
                                   uint32_t at, uint64_t size, uint64_t epoch);
/* Whether the truncation record @t masks any of the first @count @blocks of the chunk @index. */
bool ino_trim_masks(const struct ino_trim *t, uint32_t index, const struct chunk_block *blocks, uint32_t count);
/* Applies @t, a record of the first inode in @inos, to the chunk @key on this node, and waits for that. */
TC_MUST_CHECK int ino_trim_apply(struct fiber *f, struct storage_server *s, const struct chunk_key *key, const struct ino_check_res *inos,
                                 const struct ino_trim *t);
