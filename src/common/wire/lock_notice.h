/* SPDX-License-Identifier: Apache-2.0 */
/* The notices with which the leader passes a file lock to the next waiter (PROTOCOL 9.2). Any of them may be lost. */
#pragma once

#include "common/wire/schema.h"

enum { MSG_LOCK_NOTICE = 168 }; /* of enum msg_type; clients below LEVEL_SAFEGUARDS ignore it */

enum lock_notice_kind {
    LOCK_NOTICE_TURN = 1,   /* to a waiter: it is the turn of this lock to be requested */
    LOCK_NOTICE_WANTED = 2, /* to the holder of the delegation or of a conflicting lock: another client waits for this lock */
};

#define LOCK_NOTICE(F, S, L)                                                                   \
    F(u64, session, 1, true)                                                                   \
    F(u64, ino, 2, true)                                                                       \
    F(u32, kind, 3, true)                                                                      \
    S(lock_item, lock, 4, true)
WIRE_DECLARE(lock_notice, LOCK_NOTICE)
