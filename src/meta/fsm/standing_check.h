/* SPDX-License-Identifier: Apache-2.0 */
/* A check of the whole state, for the tests and the simulator: no inode has leaked, and none will be reaped while it is still needed. */
#pragma once

#include "meta/fsm/fsm.h"

struct standing_fault {
    const char *what; /* NULL: there is none */
    uint64_t ino;
};

/* Compares the standing of every inode (standing.h) with the rows that refer to it. It reads all of them, and leaves the cache alone. */
struct standing_fault fsm_standing_mismatch(struct fsm *f);
