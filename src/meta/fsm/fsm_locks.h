/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Read-only access to the file locks in the state machine (PROTOCOL 9.2). The leader uses it to decide which waiter is next. A client that
 * holds the *lock delegation* of a file manages that file's locks by itself. fsm_locks.c also applies the requests that change locks, but
 * those functions are not declared here.
 */
#pragma once

#include "meta/fsm/fsm.h"
#include "namespace/locks.h"

/* The locks of @ino, which the caller frees with locks_fini(), and the session that holds its lock delegation, or 0. */
TC_MUST_CHECK int fsm_locks_get(struct fsm *f, uint64_t ino, struct lock_table *ret_table, uint64_t *ret_holder);
/* Whether @session ended with a lock on @ino, and nobody has locked or unlocked the file since. */
bool fsm_locks_unchanged_since(struct fsm *f, uint64_t ino, uint64_t session);
