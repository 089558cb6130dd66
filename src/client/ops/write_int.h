/* SPDX-License-Identifier: Apache-2.0 */
/* The steps of a write that fallocate shares. write.c implements them. */
#pragma once

#include "client/ops/ops.h"

/* An operation that changes data. */
struct writer {
    struct tc_call call;
    bool mapped;    /* It comes from a mapping, and waits for less because the kernel holds the page. */
    bool kill_priv; /* The setuid and setgid bits must be cleared. */
    bool kill_sgid; /* The setgid bit is cleared even if the group may not execute the file. */
    bool killed;    /* They have been cleared. */
    uint32_t after_drain; /* It follows earlier mapped pages once inode.mapped_drains has this value; 0 if it has met none. */
    struct caps_check caps;
};

/* Acquires the write lease and counts the call as a writer under it. Returns true if the call waits or has failed. */
bool write_enter(struct writer *w);
/*
 * Before the data changes, the file loses its capabilities. It also loses setuid and setgid if the kernel says so, which it does not for
 * root. Returns true while that is in progress.
 */
bool write_kill_priv(struct writer *w);
/* Sets the mtime, and extends the file to @end if it is shorter. */
void write_changed(struct tc_client *c, struct inode *i, uint64_t end);
