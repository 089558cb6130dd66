/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Client keys and access control in the metadata server (PROTOCOL 12). This header declares what the core and the other features call (see
 * meta/feature.h).
 *
 * The state machine stores the list of client keys with their permissions, but no secrets. Every metadata server checks each incoming
 * message against that list, and the leader adds, renews and revokes keys. A *share* is a directory tree to which a key can be confined.
 * Its number is part of the number of every inode in it.
 *
 * The list also has the policy for connections without a key. Client keys are derived from a *secret* of the cluster key, which all servers
 * have. While that key is rotated, these functions install the new key file on request, and track and report the clients that still depend
 * on an old secret.
 */
#pragma once

#include "common/auth/rights.h"
#include "common/wire/messages/secrets.h"
#include "meta/feature.h"

/* ---- fsm_keys.c ---- */
void keys_open(struct fsm *f);
void keys_close(struct fsm *f);
/* Takes the policy for unauthenticated connections from the cluster's initial configuration, unless a key list has been stored. */
void keys_first(struct fsm *f);
/* Returns NULL if @id is unknown, 0 or KEY_OF_SERVERS. */
const struct key_info *keys_find(const struct fsm *f, uint64_t id);
int op_keys(struct fsm *f, const struct cluster_keys *cmd);
/* Returns whether a revoked key still has a live session. It visits all live sessions. */
bool fsm_keys_revoking(const struct fsm *f);
/* Records the current time as the last use of @key. It is called when a session of that key ends. */
void key_used(struct fsm *f, uint64_t key);
/* Records the first inode number after a counter bump (PROTOCOL 1.10), which fsm_bump_ino() returns. */
void keys_note_bump(struct fsm *f);
int keys_load(struct fsm *f);

/* ---- fsm_shares.c ---- */
/* Returns 0, or the reason why @req may not create the share that it asks for. */
int share_check(const struct fsm *f, const struct make_req *req);
/* Returns the inode number for what @req creates in @dir, given the next value of the inode counter. It may allocate a new share. */
uint64_t share_ino(struct fsm *f, const struct make_req *req, const struct inode *dir, uint64_t count);
/* Returns XDEV if the inodes @a and @b are in different shares, between which nothing can be renamed or linked. Otherwise it returns 0. */
int share_border(uint64_t a, uint64_t b);
/* Resolves the directory that a client mounts. With a key for a share, @path may start at the filesystem's root or at the share's. */
int share_resolve(struct fsm *f, struct wire_str path, uint64_t *ret_ino);

/* ---- server_keys.c, server_keys_unapplied.c ---- */
void keys_server_open(struct meta_server *s);
void keys_server_close(struct meta_server *s);
/*
 * Checks whether the sender of a message may use this server at all, before anything else looks at the message. If it returns false, the
 * sender has received any reply that is due, and the caller drops the message.
 */
bool keys_admit(struct meta_server *s, uint64_t peer, const struct wire_header *h, struct env_sender *ret_who);
/* Checks whether the sender's key permits the request @q. If it returns false, @q has been answered. */
bool keys_allow(struct meta_server *s, const struct env_sender *who, const struct request *q);
/* Notes whether another metadata server has sent its Raft message without a key. */
void keys_raft(struct meta_server *s, const struct env_sender *who);
/* Returns the key on whose behalf @op is proposed, for command.key. */
uint64_t keys_asker(struct meta_server *s, const struct meta_op *op);
/* Returns the restrictions of the key of @peer, as a mask of enum key_limits. */
uint32_t keys_limits(struct meta_server *s, uint64_t peer);
/* Removes the key list and the snapshot list from @map if @peer is a client with a key. */
void keys_hide(struct meta_server *s, uint64_t peer, struct cluster_map *map);
/* Handles KEY_ADMIN, which lists, adds, renews and revokes keys, and sets the policy for connections without a key. */
void key_admin(struct meta_server *s, const struct request *q);
void keys_tick(struct meta_server *s);
/* Loads the newest key list from the log entries that are not applied yet. Call it once, when the log and the database are open. */
void keys_unapplied_load(struct meta_server *s);
/* Call this for each applied entry. It drops that list once its entry has been applied, or can no longer be. */
void keys_unapplied_expire(struct meta_server *s, uint64_t index, uint64_t term);

/* ---- server_key_rotation.c ---- */
struct meta_session;
void keys_secrets_request(struct meta_server *s, const struct request *q);
/* Returns whether the secret from which the key of session @x is derived has been retired. */
bool keys_locked_out(const struct meta_server *s, const struct meta_session *x);
/* Adds `cluster_key` to the leader's status document, and to its problems the clients that depend on an old secret. */
void keys_status(struct meta_server *s, struct meta_status *d);
