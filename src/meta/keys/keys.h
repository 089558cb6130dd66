/* SPDX-License-Identifier: Apache-2.0 */
/* Client keys and shares (PROTOCOL 12): what the core and the other features call. */
#pragma once

#include "common/auth/rights.h"
#include "common/wire/secrets.h"
#include "meta/feature.h"

/* ---- fsm_keys.c ---- */
void keys_open(struct fsm *f);
void keys_close(struct fsm *f);
void keys_first(struct fsm *f); /* Until there is a row, genesis says who may connect without a key. */
const struct key_info *keys_find(const struct fsm *f, uint64_t id); /* NULL: unknown, 0 or KEY_OF_SERVERS */
int op_keys(struct fsm *f, const struct cluster_keys *cmd);
void key_used(struct fsm *f, uint64_t key); /* a session of it ends now */
void keys_note_bump(struct fsm *f);               /* notes fsm_bump_ino() */
int keys_load(struct fsm *f);

/* ---- fsm_shares.c ---- */
int share_check(const struct fsm *f, const struct make_req *req); /* may it begin a share, if it is to? */
/* The number of what @req makes in @dir, by the next one of the counter. */
uint64_t share_ino(struct fsm *f, const struct make_req *req, const struct inode *dir, uint64_t count);
/* XDEV: names do not go from one share to another. */
int share_border(uint64_t a, uint64_t b);
/* The directory to mount: for a key of a share @path leads into that, from the root of all or from its own. */
int share_resolve(struct fsm *f, struct wire_str path, uint64_t *ret_ino);

/* ---- server_keys.c, server_keys_unapplied.c ---- */
void keys_server_open(struct meta_server *s);
void keys_server_close(struct meta_server *s);
/* Before anything else looks at a message: may its sender speak here at all? False: he was answered, if that is due. */
bool keys_admit(struct meta_server *s, uint64_t peer, const struct wire_header *h, struct env_sender *ret_who);
/* May he ask this? False: answered. */
bool keys_allow(struct meta_server *s, const struct env_sender *who, const struct request *q);
void keys_raft(struct meta_server *s, const struct env_sender *who); /* a member spoke */
uint64_t keys_asker(struct meta_server *s, const struct meta_op *op); /* command.key */
uint32_t keys_limits(struct meta_server *s, uint64_t peer); /* enum key_limits */
void keys_hide(struct meta_server *s, uint64_t peer, struct cluster_map *map); /* from clients */
void key_admin(struct meta_server *s, const struct request *q);
void keys_tick(struct meta_server *s);
void keys_unapplied_load(struct meta_server *s); /* once, when log and store are open */
void keys_unapplied_expire(struct meta_server *s, uint64_t index, uint64_t term);

/* ---- server_key_rotation.c ---- */
struct json_t;
struct meta_session;
void keys_secrets_request(struct meta_server *s, const struct request *q);
bool keys_locked_out(const struct meta_server *s, const struct meta_session *x); /* The secret of its key has been retired. */
/* Adds `cluster_key` to the leader's status document, and to @all problems the clients that depend on an old secret. */
void keys_status(struct meta_server *s, struct json_t *doc, struct json_t *all);
