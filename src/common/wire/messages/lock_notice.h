/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The one-way message with which the metadata leader speeds up the handover of a contended file lock (PROTOCOL 9.2). It tells a waiting
 * client to request the lock now, or tells a holder that another client is waiting. It grants nothing, and may be lost.
 */
#pragma once

#include "common/wire/schema.h"

enum lock_notice_kind {
    LOCK_NOTICE_TURN = 1,   /* to a waiter: its turn has come, so it should request this lock now */
    LOCK_NOTICE_WANTED = 2, /* to a client that locks the file locally or has a conflicting lock: another one waits for this lock */
};

#define LOCK_NOTICE(F, S, L)                                                                   \
    F(u64, session, 1, true)                                                                   \
    F(u64, ino, 2, true)                                                                       \
    F(u32, kind, 3, true)                                                                      \
    S(lock_item, lock, 4, true)
WIRE_DECLARE(lock_notice, LOCK_NOTICE)
