/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Permission guards at the leader (PROTOCOL 9.7). A client checks permissions before it sends an operation, but another client may replace
 * the file or change its owner in between. The operation therefore carries a *guard* that says what was checked, and the leader refuses it
 * with CHANGED if the guard no longer holds. Unlinks, renames, and changes of attributes and xattrs can have one (namespace/guard.h has the
 * rules). The leader calls these functions for every mutation, and they ignore those without a guard.
 */
#pragma once

#include "meta/server/server_internal.h"

/* Whether the queued @op has to wait, because a change of its inode's owner is in the log. */
bool guard_waits(const struct meta_op *op);
/* Call this just before proposing. If it returns true, the guard does not cover the operation, and a refusal is proposed instead. */
bool guard_refuses(struct meta_op *op);
