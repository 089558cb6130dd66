/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A stand-in for the kernel above a simulated client. It answers repeated reads from a page cache until the client invalidates it, so
 * the checkers of the workloads see a missing invalidation as a stale read. Invalidations and size updates take a random time, and
 * some size updates time out.
 */
#pragma once

#include "sim/actor.h"

/* Reached through pointers, because some programs run the actors on a fake client. */
struct kernel_ops {
    void (*boot)(struct client *cl, struct env *env, struct tc_client_config *cfg);
    void (*kill)(struct client *cl);
    /* Returns true if the cache has answered the read, with the result in @a. Otherwise, pass *ret_stamp to fill() after the real read. */
    bool (*read)(struct actor *a, struct tc_file *f, uint64_t off, size_t len, uint64_t *ret_stamp);
    void (*fill)(struct actor *a, struct tc_file *f, uint64_t off, size_t len, uint64_t stamp);
    /* Reports that a call of this client that changes file data begins or has ended. */
    void (*changes)(struct client *cl, bool begins);
};

extern const struct kernel_ops sim_kernel;
