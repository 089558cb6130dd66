/* SPDX-License-Identifier: Apache-2.0 */
/* Lets a scan outside this folder read the inodes that snapshots preserve (fsm_preimage.c). */
#pragma once

#include "meta/fsm/fsm_int.h"

/* Decodes the @value of a row of TAB_KEPT that preserves the inode @ino. Returns false if the inode was absent, or the row is corrupt. */
bool preimage_inode_decode(struct slice value, uint64_t ino, struct inode *out);
