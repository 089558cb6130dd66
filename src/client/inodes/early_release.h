/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Releases the write leases of closed files early, in one batch, when another client starts to read such files (PROTOCOL 3.5). This saves
 * that client one recall for each file. It affects only speed; early_release.c gives the rule.
 */
#pragma once

#include "client/inodes/inodes.h"

/* Another client wants the attributes or the data of @ino. Call it after the recall has been handled. */
void early_release_demanded(struct tc_client *c, uint64_t ino);
/* The last replica has answered a write of @i. */
void early_release_progress(struct tc_client *c, struct inode *i);
