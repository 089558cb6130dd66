/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fibers: coroutines on the event loop, in which code waits for the asynchronous client as if its calls were blocking. Every operation of
 * src/pathfs runs on one. A fiber runs until it waits, so it needs no locks, and it is as deterministic as the callbacks that wake it.
 *
 * Ownership. Whatever an operation acquires (inode references, open files, temporary files, memory) belongs to its fiber, and is released
 * in reverse order when the fiber ends. A long loop releases each round's resources early, with fiber_mark() and fiber_release().
 *
 * Cancellation. After fiber_cancel(), a call in flight is interrupted and further calls fail with CANCELLED, so the code unwinds as it
 * does for any other error. A change to the namespace that has been sent is always awaited, because its outcome must be known. Work that
 * must not stop halfway runs with `shielded` set, as do all cleanup functions.
 */
#pragma once

#include "client/client.h"

/* The state that the fibers of one client share. Zero-initialize it, and set the first two members. */
struct pathfs {
    struct env *env;
    struct tc_client *client;
    bool stopping;     /* The process is shutting down, so operations on whole trees fail with SHUTDOWN. */
    unsigned n_fibers; /* The client is needed until this is 0. */
    uint64_t buffered; /* the memory of all writers (writer.h), in bytes */

    struct coroutine *active, *spare;
    unsigned n_spare;
};

/* Frees all fibers once the loop has ended. Of those that are still waiting, the memory is freed, but no cleanup function runs. */
void pathfs_fini(struct pathfs *fs);

/* The results that the last callback of the client delivered. @data is valid only until the fiber waits again. */
struct fiber_reply {
    const void *data;
    size_t len;
    uint64_t off;
};

struct fiber {
    struct pathfs *fs;
    bool cancelled, shielded;
    struct fiber_reply reply;
};

typedef int fiber_fn(struct fiber *f, void *arg);

/* Runs @fn on a new fiber, and returns when that first waits or has ended. Its result is ignored. */
void fiber_start(struct pathfs *fs, fiber_fn *fn, void *arg);
void fiber_cancel(struct fiber *f);
/* Whether the fiber should give up: it is not shielded, and it or its parent was cancelled, or another member of its group has failed. */
bool fiber_cancelled(const struct fiber *f);

/* ---- Waiting ---- */

/* Suspends the running fiber @f until fiber_wake(). Wakeups can be spurious, so callers test their condition in a loop. */
void fiber_wait(struct fiber *f);
/* The same, but at most until the env_now() time @deadline. Returns false once that has passed. */
bool fiber_wait_until(struct fiber *f, uint64_t deadline);
/* Runs @f until it waits again or ends. Does nothing unless it is waiting. */
void fiber_wake(struct fiber *f);
/* Waits for fiber_complete(), and returns its status. If the fiber is cancelled meanwhile, so is @call, unless that is NULL. */
int fiber_await(struct fiber *f, struct tc_call *call);
void fiber_complete(struct fiber *f, int status, struct fiber_reply reply);
/* Runs @fn on a worker thread of @queue, and waits until it has returned. */
void fiber_run_job(struct fiber *f, struct env_queue *queue, void (*fn)(void *arg), void *arg);

/* ---- Ownership ---- */

/* A cleanup function may wait. */
typedef void fiber_cleanup_fn(struct fiber *f, void *arg);

/* Arranges for @fn to be called on release. @arg must not point into the stack, because its frame is gone by then. */
void fiber_defer(struct fiber *f, fiber_cleanup_fn *fn, void *arg);
/* Takes over memory from malloc(), and returns it. */
void *fiber_own(struct fiber *f, void *memory);
/* Returns zeroed memory that is passed to @fini, unless that is NULL, before it is freed. */
void *fiber_alloc(struct fiber *f, size_t size, fiber_cleanup_fn *fini);
/* Takes over one reference to an inode. */
void fiber_own_inode(struct fiber *f, uint64_t ino);
size_t fiber_mark(const struct fiber *f);
/* Releases everything that was acquired after fiber_mark() returned @mark. */
void fiber_release(struct fiber *f, size_t mark);

/* ---- Groups of child fibers, for bounded concurrency ---- */

/*
 * Set the first two members. The parent must call fiber_group_wait() before the group goes out of scope. When the parent is cancelled or a
 * member fails, the other members start no further calls, but those in flight are not interrupted.
 */
struct fiber_group {
    struct fiber *parent;
    unsigned max;
    unsigned running;
    int status; /* the first nonzero result of a member */
};

/* Waits for a free place, and starts @fn with a copy of the @size bytes at @arg. Starts nothing after a failure. Returns `status`. */
int fiber_group_start(struct fiber_group *g, fiber_fn *fn, const void *arg, size_t size);
/* Waits for all members, and returns `status`. A nonzero @status is the parent's own failure, which makes them give up. */
int fiber_group_wait(struct fiber_group *g, int status);
