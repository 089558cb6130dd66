/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The files whose written data was discarded without any application having been told (PROTOCOL 4.5). An entry outlives its inode, and
 * also the process if the client has takeover state.
 *
 *   discarded ──a sync of the whole mount fails──► synced
 *       └───────────────────┬───────────────────────┘
 *          a call on the file returns the error: the entry ends
 *
 * A sync of the whole mount does not end an entry, because its caller is seldom the writer. It fails only once for it, or one lost file
 * would block everything that relies on such a sync.
 */
#pragma once

#include "client/inodes/inodes.h"

void discards_add(struct inode *i, int error);
uint64_t discards_count(const struct tc_client *c);
bool discards_has(const struct inode *i);
void discards_told(struct inode *i);   /* An application has received the error. */
void discards_disown(struct inode *i); /* The file has new users, who are not to be told. The loss remains. */
/* Returns the error of an entry that no sync of the whole mount has reported yet, or 0. */
int discards_unsynced(const struct tc_client *c);
void discards_mark_synced(struct tc_client *c);
void discards_restore(struct tc_client *c); /* Adopts the entries of the previous process. */
void discards_fini(struct tc_client *c);
