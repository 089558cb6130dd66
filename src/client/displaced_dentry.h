/* SPDX-License-Identifier: Apache-2.0 */
/* Tells the FUSE layer why tc_dentry_given() has returned false for a directory (inodes/kernel_dentry.c). */
#pragma once

#include "client/client.h"

/* Whether another client has moved @ino since its dentry was last located, as opposed to that location never having been known. */
bool tc_dentry_displaced(struct tc_client *c, uint64_t ino);
