/* SPDX-License-Identifier: Apache-2.0 */
/* Turns at the delegation of a directory in which other clients create files too (delegation_turns.c). */
#pragma once

#include "client/inodes/inodes.h"

/* A name in @d has been changed, by the leader or @here. */
void turn_changed(struct tc_client *c, struct inode *d, uint16_t type, bool here);
void turns_synced(struct tc_client *c); /* An fsync begins. */
bool turns_taken(struct tc_client *c, const struct inode *d);
bool turn_ends_soon(struct tc_client *c); /* Another client is waiting for the end of our turn. */
bool turn_is_due(struct tc_client *c, const struct inode *d); /* for a directory in which turns are taken */
/* Returns false if turns have not been worthwhile. Otherwise one is to be requested, with *@ret_known. */
bool turn_asks(struct tc_client *c, struct inode *d, struct name_log *ret_known);
/* The request for a turn has ended. @res is NULL unless the delegation is now held. */
void turn_answered(struct tc_client *c, struct inode *d, const struct entry_res *res);
/* For a directory with dir.logged set. True: @name did not exist when the turn began. */
bool turn_excludes_name(struct tc_client *c, const struct inode *d, const char *name);
void turns_fini(struct tc_client *c);

/* ---- delegation_request.c ---- */

/* Before a request about @d or its names. True: the call waits for this client's turn. */
bool turn_wait(struct tc_call *call, struct inode *d);
