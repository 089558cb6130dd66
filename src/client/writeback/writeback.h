/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Names written behind (PROTOCOL section 11): changes that this client has answered itself go to the metadata group as one
 * stream, in order, many to an entry. writeback_log.c has the stream, delegation.c the directories that are the client's own,
 * lost_ops.c what becomes of operations that cannot be applied. Which operations go this way is decided in local_ops.c.
 *
 * An inode that an operation has changed bears the operation's number (inode.op), and a change above all that the group gives
 * (CHANGE_LOCAL), until it is settled. So nothing that the leader says of it meanwhile takes the place of what is known here.
 */
#pragma once

#include "client/inodes/inodes.h"

#define WRITEBACK_QUEUED_MAX 128u /* operations answered behind the batch under way; then callers wait (11.2) */
#define WRITEBACK_TOUCHED 4u

#define CHANGE_LOCAL (UINT64_C(1) << 63)

/* ---- writeback_log.c ---- */

void writeback_init(struct tc_client *c); /* names are written behind */
void writeback_fini(struct tc_client *c);
/* Are names to be written behind from now on? */
bool writeback_wanted(const struct tc_client *c);
/* May anything be answered here now? */
bool writeback_ready(struct tc_client *c);
/* True: too much is answered and not applied; the call waits. */
bool writeback_full(struct tc_call *call);
/* A number for an inode to be made; 0: there is none yet. */
uint64_t writeback_alloc_ino(struct tc_client *c);
/* The number of the next operation. */
uint64_t writeback_next_op(const struct tc_client *c);
/* That @req will have: attributes that are set one after the other, before they leave, are one operation. */
uint64_t writeback_setattr_op(const struct tc_client *c, const struct setattr_req *req);
/* An operation was answered: @req, of @schema, is encoded. @touched: WRITEBACK_TOUCHED of them. */
void writeback_append(struct tc_client *c, uint32_t type, uint64_t time, uint64_t ino, const uint64_t *touched,
                   const struct wire_schema *schema, const void *req);
/* An operation on @i is answered and not settled. */
static inline bool writeback_pending(const struct tc_client *c, const struct inode *i)
{
    return i->op > c->link.settled;
}
/* True: the call waits until operation @op is settled. */
bool writeback_wait(struct tc_call *call, uint64_t op);
bool writeback_idle(const struct tc_client *c); /* nothing is answered and not settled */
uint64_t writeback_losses(const struct tc_client *c); /* operations that were acknowledged and never applied */
uint64_t writeback_after(struct tc_client *c, uint16_t type, const void *req); /* as link_owner.after */
/* @change of something that is known here, to be compared with one that the leader tells. */
uint64_t writeback_comparable_change(const struct tc_client *c, uint64_t change);
void writeback_hurry(struct tc_client *c); /* somebody waits for all that is answered by now */
/* @i is written, or synced. Who has synced his last new file will sync the next: its making leaves with its first write. */
void writeback_file_written(struct tc_client *c, const struct inode *i);
void writeback_file_synced(struct tc_client *c, const struct inode *i);
void writeback_session_ended(struct tc_client *c); /* what was not applied is lost */

/* ---- writeback_takeover.c: all but the log do nothing where nothing outlives the process ---- */

bool writeback_is_inherited(struct takeover_mem *k); /* has another process written names behind? */
/* The next operation is answered on behalf of a caller's request; @a: of what it made or linked, or NULL. */
void writeback_record_result(struct tc_client *c, uint16_t type, const struct attr *a);
/* True: another process has done this on behalf of the same request. */
bool writeback_replay_result(struct tc_client *c, uint16_t type, struct entry_res *ret);
void writeback_answered(struct tc_client *c, uint64_t behalf);
void writeback_restore(struct tc_client *c);
/* D was granted, and the process that had asked for it did not hear. */
void delegation_learn(struct tc_client *c, const struct grant *g);

/* ---- delegation.c ---- */

/* Is D of @d held, and may its names be changed and cached? */
bool delegation_held(struct tc_client *c, const struct inode *d);
void delegation_begin(struct tc_client *c, struct inode *d);
void delegation_used(struct tc_client *c, struct inode *d);
void delegation_end(struct tc_client *c, struct inode *d);    /* nothing is changed here from now on */
void delegation_end_all(struct tc_client *c);                 /* something was taken, which is not known */
/* Does the delegation @g have a credit that a later batch may have spent? Its reply has then been overtaken (PROTOCOL 15.5). */
bool delegation_credit_spent(const struct tc_client *c, const struct grant *g);
void delegation_forget(struct tc_client *c, struct inode *d); /* the session is over */
/* @i, which has @nlink names, is in @d, and nobody else refers to it while that is our own. */
void exclusive_set(struct inode *i, const struct inode *d, uint32_t nlink);
void exclusive_linked(struct inode *i, const struct inode *d);   /* it got a name there, by our own hand */
void exclusive_unlinked(struct inode *i, const struct inode *d); /* and lost one */
void exclusive_clear(struct inode *i);
bool inode_is_exclusive(struct tc_client *c, const struct inode *i);
