/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Rotating delegations (PROTOCOL 11.15). When several clients create files in one directory, each holds the directory's delegation, the
 * right to change its entries locally, for a short turn and completes many creates in it. These functions decide when this client asks for
 * a turn, and track which names the others have added. delegation_request.c sends the requests.
 *
 * A client starts to ask after four quick creates through the leader without an fsync, in at most four directories at a time. It stops when
 * it stops creating, and pauses after three turns that achieved little. Each grant brings the hashes of the new names, which go into a
 * Bloom filter that answers the lookup before each create.
 */
#pragma once

#include "client/inodes/inodes.h"

/* Records that an operation of @type has changed an entry of @d, locally if @here is set and otherwise through the leader. */
void turn_changed(struct tc_client *c, struct inode *d, uint16_t type, bool here);
void turns_synced(struct tc_client *c); /* An fsync begins, which resets the count of quick creates. */
/* Whether this client currently takes turns at @d. */
bool turns_taken(struct tc_client *c, const struct inode *d);
bool turn_ends_soon(struct tc_client *c); /* Another client is waiting for the end of our turn. */
bool turn_is_due(struct tc_client *c, const struct inode *d); /* whether to ask for a turn now; requires turns_taken() */
/* Returns false if recent turns were not worthwhile. Otherwise the caller requests a turn, and sends *@ret_known with the request. */
bool turn_asks(struct tc_client *c, struct inode *d, struct name_log *ret_known);
/* The request for a turn has ended. @res is NULL unless the delegation is now held. */
void turn_answered(struct tc_client *c, struct inode *d, const struct entry_res *res);
/* Returns true if @name certainly did not exist when the turn began. This requires dir.logged to be set. */
bool turn_excludes_name(struct tc_client *c, const struct inode *d, const char *name);
void turns_fini(struct tc_client *c);

/* ---- delegation_request.c ---- */

/* Call this before a request about @d or its entries. Returns true if @call has been queued to wait for this client's turn. */
bool turn_wait(struct tc_call *call, struct inode *d);
