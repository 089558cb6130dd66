/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Ties fibers (common/fiber/fiber.h) to a client, so that code waits for the asynchronous client as if its calls were blocking. Every
 * operation of src/pathfs runs on a fiber that pathfs_start() has started, or on a member of one of its groups.
 *
 * Inode references, open files and temporary files belong to the fiber. Cancellation interrupts a call in flight, but a change to the
 * namespace that has been sent is always awaited, because its outcome must be known.
 */
#pragma once

#include "client/client.h"
#include "common/fiber/fiber.h"

/* The state that the fibers of one client share. Zero-initialize it, and set the first two members. */
struct pathfs {
    struct env *env;
    struct tc_client *client; /* It is needed until no fiber is left. */
    bool stopping;            /* The process is shutting down, so operations on whole trees fail with SHUTDOWN. */
    uint64_t buffered;        /* the memory of all writers (writer.h), in bytes */
    struct fibers fibers;
};

static inline struct pathfs *pathfs_of(const struct fiber *f)
{
    return container_of(f->set, struct pathfs, fibers);
}

/* See fiber_start(). */
int pathfs_start(struct pathfs *fs, fiber_fn *fn, void *arg);
/* Frees all fibers once the loop has ended. See fibers_fini(). */
void pathfs_fini(struct pathfs *fs);
/* Waits for fiber_complete(), and returns its status. If the fiber is cancelled meanwhile, so is @call. */
int pathfs_await(struct fiber *f, struct tc_call *call);
/* Gives the fiber one reference to an inode. */
void pathfs_own_inode(struct fiber *f, uint64_t ino);
