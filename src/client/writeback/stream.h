/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Names written behind (PROTOCOL section 11): changes that this client has answered itself go to the metadata group as one
 * stream, in order, many to an entry. stream.c has the stream, own.c the directories that are the client's own, lost.c what
 * becomes of operations that cannot be applied. Which operations go this way is decided in ops/here.c.
 *
 * An inode that an operation has changed bears the operation's number (inode.op), and a change above all that the group gives
 * (CHANGE_HERE), until it is settled. So nothing that the leader says of it meanwhile takes the place of what is known here.
 */
#pragma once

#include "client/inodes/inodes.h"

#define STREAM_BEHIND_MAX 128u /* operations answered behind the batch under way; then callers wait (11.2) */
#define STREAM_TOUCHED 4u

#define CHANGE_HERE (UINT64_C(1) << 63)

/* ---- stream.c ---- */

void stream_init(struct tc_client *c); /* names are written behind */
void stream_fini(struct tc_client *c);
/* Are names to be written behind from now on? */
bool stream_wanted(const struct tc_client *c);
/* May anything be answered here now? */
bool stream_ready(struct tc_client *c);
/* True: too much is answered and not applied; the call waits. */
bool stream_full(struct tc_call *call);
/* A number for an inode to be made; 0: there is none yet. */
uint64_t stream_ino(struct tc_client *c);
/* The number of the next operation. */
uint64_t stream_next(const struct tc_client *c);
/* That @req will have: attributes that are set one after the other, before they leave, are one operation. */
uint64_t stream_next_set(const struct tc_client *c, const struct setattr_req *req);
/* An operation was answered: @req, of @schema, is encoded. @touched: STREAM_TOUCHED of them. */
void stream_append(struct tc_client *c, uint32_t type, uint64_t time, uint64_t ino, const uint64_t *touched,
                   const struct wire_schema *schema, const void *req);
/* An operation on @i is answered and not settled. */
static inline bool stream_pending(const struct tc_client *c, const struct inode *i)
{
    return i->op > c->link.settled;
}
/* True: the call waits until operation @op is settled. */
bool stream_wait(struct tc_call *call, uint64_t op);
bool stream_idle(const struct tc_client *c); /* nothing is answered and not settled */
uint64_t stream_losses(const struct tc_client *c); /* operations that were acknowledged and never applied */
uint64_t stream_after(struct tc_client *c, uint16_t type, const void *req); /* as link_owner.after */
/* @change of something that is known here, to be compared with one that the leader tells. */
uint64_t stream_change(const struct tc_client *c, uint64_t change);
void stream_hurry(struct tc_client *c); /* somebody waits for all that is answered by now */
/* @i is written, or synced. Who has synced his last new file will sync the next: its making leaves with its first write. */
void stream_file_written(struct tc_client *c, const struct inode *i);
void stream_file_synced(struct tc_client *c, const struct inode *i);
void stream_session_ended(struct tc_client *c); /* what was not applied is lost */

/* ---- stream_kept.c: all but the log do nothing where nothing outlives the process ---- */

bool stream_is_left(struct takeover_mem *k); /* has another process written names behind? */
/* The next operation is answered on behalf of a caller's request; @a: of what it made or linked, or NULL. */
void stream_note_change(struct tc_client *c, uint16_t type, const struct attr *a);
/* True: another process has done this on behalf of the same request. */
bool stream_was_changed(struct tc_client *c, uint16_t type, struct entry_res *ret);
void stream_answered(struct tc_client *c, uint64_t behalf);
void stream_restore(struct tc_client *c);
/* D was granted, and the process that had asked for it did not hear. */
void own_learn(struct tc_client *c, const struct grant *g);

/* ---- own.c ---- */

/* Is D of @d held, and may its names be changed and cached? */
bool own_held(struct tc_client *c, const struct inode *d);
void own_begin(struct tc_client *c, struct inode *d);
void own_used(struct tc_client *c, struct inode *d);
void own_end(struct tc_client *c, struct inode *d);    /* nothing is changed here from now on */
void own_end_all(struct tc_client *c);                 /* something was taken, which is not known */
/* Does the delegation @g have a credit that a later batch may have spent? Its reply has then been overtaken (PROTOCOL 15.5). */
bool own_credit_spent(const struct tc_client *c, const struct grant *g);
void own_forget(struct tc_client *c, struct inode *d); /* the session is over */
/* @i, which has @nlink names, is in @d, and nobody else refers to it while that is our own. */
void own_sole(struct inode *i, const struct inode *d, uint32_t nlink);
void own_linked(struct inode *i, const struct inode *d);   /* it got a name there, by our own hand */
void own_unlinked(struct inode *i, const struct inode *d); /* and lost one */
void own_not_sole(struct inode *i);
bool own_is_sole(struct tc_client *c, const struct inode *i);
