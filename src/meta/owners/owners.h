/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Owned directories (PROTOCOL 22). A client can record itself as the owner of a directory. When another client takes over, the former
 * owner can change nothing in that tree any more, but keeps its session and everything that it holds elsewhere.
 */
#pragma once

#include "common/wire/messages/owners.h"
#include "meta/fsm/fsm.h"

struct inode;
struct meta_server;
struct request;
struct session;

/* ---- fsm_owners.c: the records ---- */

int op_owner(struct fsm *f, const struct owner_req *req);
/* Whether @client is a former owner of @dir itself. */
bool owner_is_former(struct fsm *f, const struct inode *dir, uint64_t client);
bool owner_has_released(struct fsm *f, const struct inode *dir);
void owner_reap(struct fsm *f, const struct inode *in); /* @in is being reclaimed. */

struct fsm_owner {
    struct owner_res res;
    uint64_t owner, latest_former; /* clients, or 0 */
};
/* Describes the directory @ino for @session, with texts in @arena. Errors: STALE, NOTDIR, and ROFS in a snapshot. */
TC_MUST_CHECK int fsm_owner(struct fsm *f, uint64_t session, uint64_t ino, struct wire_arena *arena, struct fsm_owner *out);
/* Finds the first directory above @after that the client of @session holds. Errors: NOENT. */
TC_MUST_CHECK int fsm_owned_next(struct fsm *f, uint64_t session, uint64_t after, uint64_t *ret_ino);

/* ---- fsm_owner_fence.c: what former owners may not do ---- */

/* Whether @s may not change the inode @ino, because that is in a tree which has been taken from its client. */
bool owner_fences(struct fsm *f, const struct session *s, uint64_t ino);
/* The same outside an entry. Returns 1, 0 or an error. */
TC_MUST_CHECK int fsm_owner_fences(struct fsm *f, uint64_t session, uint64_t ino);
/* The same, but returns 1 only if the session could change @ino again after claiming @dir. */
TC_MUST_CHECK int fsm_owner_claim_frees(struct fsm *f, uint64_t session, uint64_t dir, uint64_t ino);
/* Returns ROFS if the metadata operation @req would change such an inode, and otherwise 0. */
TC_MUST_CHECK int owner_check(struct fsm *f, const struct session *s, uint32_t type, const void *req);
void owner_name_deleted(struct fsm *f, struct inode *in, const struct inode *dir); /* @in loses its name in @dir. */

/* ---- server_owners.c ---- */

void owner_get_request(struct meta_server *s, const struct request *q);
void owner_drain_request(struct meta_server *s, const struct request *q);
/* Refuses @q and returns true if it is an OWNER that must not be proposed. */
bool owner_refuses(struct meta_server *s, const struct request *q);
