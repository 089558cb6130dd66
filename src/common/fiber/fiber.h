/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fibers: coroutines on the event loop, in which code waits for asynchronous calls as if they were blocking. A fiber runs until it waits,
 * so it needs no locks, and it is as deterministic as the callbacks that wake it. Any shared state can change during a wait.
 *
 * Ownership. Whatever an operation acquires belongs to its fiber, and is released in reverse order when the fiber ends. A long loop
 * releases each round's resources early, with fiber_mark() and fiber_release().
 *
 * Cancellation. After fiber_cancel(), a call in flight is interrupted and further calls fail with CANCELLED, so the code unwinds as it
 * does for any other error. Work that must not stop halfway runs with `shielded` set, as do all cleanup functions.
 */
#pragma once

#include "common/env/env.h"

/* The fibers of one owner. Zero-initialize it, and set `env`. */
struct fibers {
    struct env *env;
    unsigned n; /* those that have not ended */

    struct coroutine *active, *spare;
    unsigned n_spare;
};

/*
 * Frees all fibers. Those that are still waiting are abandoned: their code never continues, and what they own is freed, but no
 * cleanup function runs. If the env has already been freed, clear `env` first.
 */
void fibers_fini(struct fibers *set);

/* The results that fiber_complete() delivered last. @data is valid only until the fiber waits again. */
struct fiber_reply {
    const void *data;
    size_t len;
    uint64_t off;
};

struct fiber {
    struct fibers *set;
    struct env *env;
    bool cancelled, shielded;
    struct fiber_reply reply;
};

typedef int fiber_fn(struct fiber *f, void *arg);
typedef void fiber_cleanup_fn(struct fiber *f, void *arg);

/* Runs @fn on a new fiber, and returns when that first waits or has ended. Its result is ignored. NOMEM: there is no stack for it. */
#define fiber_start(...) fiber_start_from(__FILE__, __VA_ARGS__)
/* @origin is the source file that a slow step of the fiber is blamed on (steps.h). */
int fiber_start_from(const char *origin, struct fibers *set, fiber_fn *fn, void *arg);
void fiber_cancel(struct fiber *f);
/* Whether the fiber should give up: it is not shielded, and it or its parent was cancelled, or another member of its group has failed. */
bool fiber_cancelled(const struct fiber *f);

/*
 * Lets a program that is outside the loop, such as a command, call functions that wait. The result stands for the calling thread, on its
 * own stack. To wait, it calls @run, which must run the loop until @stop is called. It therefore continues only after the turn in which
 * it was woken, and cannot use `reply.data`. It is not counted in @set, and ends with fiber_disown().
 */
struct fiber *fiber_adopt(struct fibers *set, int (*run)(struct env *env), void (*stop)(struct env *env, int code));
void fiber_disown(struct fiber *f);

/* ---- Waiting ---- */

/* Suspends the running fiber @f until fiber_wake(). Wakeups can be spurious, so callers test their condition in a loop. */
void fiber_wait(struct fiber *f);
/* The same, but at most until the env_now() time @deadline. Returns false once that has passed. */
bool fiber_wait_until(struct fiber *f, uint64_t deadline);
/* Runs @f until it waits again or ends. Does nothing unless it is waiting. */
void fiber_wake(struct fiber *f);
/* Wakes the waiting fiber @f in a later step of the loop. Callbacks that cannot let other code run in their midst use this. */
void fiber_wake_soon(struct fiber *f);
/* Waits until the env_now() time @deadline, and at least for the next step of the loop. Returns 0, or CANCELLED as soon as that applies. */
int fiber_sleep_until(struct fiber *f, uint64_t deadline);
/* The same for a duration. */
int fiber_sleep_ms(struct fiber *f, uint64_t ms);
/* If the fiber has used up a work budget (work.h) since it last waited, waits for the next step of the loop. Returns 0 or CANCELLED. */
int fiber_yield(struct fiber *f);
/* Waits for fiber_complete(), and returns its status, even if the fiber is cancelled. */
int fiber_await(struct fiber *f);
/* The same, but if the fiber is cancelled meanwhile, @interrupt is called once, unless it is NULL. It must not wait. */
int fiber_await_or_interrupt(struct fiber *f, fiber_cleanup_fn *interrupt, void *arg);
void fiber_complete(struct fiber *f, int status, struct fiber_reply reply);
/* Runs @fn on a worker thread of @queue, and waits until it has returned. */
void fiber_run_job(struct fiber *f, struct env_queue *queue, void (*fn)(void *arg), void *arg);

/* ---- Ownership ---- */

/* Arranges for @fn, which may wait, to be called on release. @arg must not point into the stack, because its frame is gone by then. */
void fiber_defer(struct fiber *f, fiber_cleanup_fn *fn, void *arg);
/* Takes over @object, and returns it. Its destructor @drop must not wait, and runs even if the fiber is abandoned. */
void *fiber_hold(struct fiber *f, void (*drop)(void *object), void *object);
/* Takes over memory from malloc(), and returns it. */
void *fiber_own(struct fiber *f, void *memory);
/* Takes over a reference to @b, and returns it. */
struct buf *fiber_own_buf(struct fiber *f, struct buf *b);
/* Returns zeroed memory that is passed to @fini, unless that is NULL, before it is freed. */
void *fiber_alloc(struct fiber *f, size_t size, fiber_cleanup_fn *fini);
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
