/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The scheduler for the client's asynchronous operations. Each operation of client.h runs as a *call*, from its start until the caller's
 * callback. This part knows nothing of any particular operation.
 *
 * A call is a state machine that is *ticked* until it finishes. Each tick checks its preconditions from the beginning (is the lease held,
 * is there memory, are the blocks cached?) and then either proceeds or puts the call on one wait queue. Whoever changes that state wakes
 * the queue, and the call is ticked again. Every precondition is thus checked in the same iteration of the event loop in which it is used.
 * Callbacks and woken calls run from the client's own tasks on the event loop, not from inside another call. Waking with waitq_tick() is
 * the exception: it ticks the calls at once.
 *
 * The scheduler also enforces deadlines, counts operations and their latencies for the statistics, and recycles the memory of calls. A call
 * that is cancelled or reaches its deadline is *given up*: its caller is answered at once, even if its requests are still in flight.
 *
 * An operation embeds struct tc_call as the first member of its state, and describes itself with a struct call_kind. By convention, a
 * helper that takes a call and returns true has queued or finished it, and the tick must then return.
 */
#pragma once

#include <utlist.h>

#include "client/client.h"

struct calls;
struct inode;
struct tc_call;

struct waitq {
    struct tc_call *head;
};

struct call_kind {
    size_t size;      /* of the operation's struct */
    enum mount_op op; /* the operation as which it appears in the statistics, if the application asked for it */
    void (*tick)(struct tc_call *call);
    /* Invokes the caller's callback with @status, and with the result if that is 0. A call that was given up may still be running. */
    void (*answer)(struct tc_call *call, int status);
    /* Stops counting the call as a reader or writer under the lease. NULL if it never is one. */
    void (*leave)(struct tc_call *call);
    /* Called while no server answers. Returns true if it has set the result from the last known state. If NULL, the call keeps waiting. */
    bool (*suspended)(struct tc_call *call);
    /* Releases what the call holds, including references. NULL if it holds nothing. */
    void (*fini)(struct tc_call *call);
};

struct tc_call {
    const struct call_kind *kind;
    struct tc_client *c;
    struct calls *calls;
    struct tc_call *prev, *next;   /* calls->all */
    struct tc_call *wprev, *wnext; /* in a wait queue or the run queue */
    struct waitq *waiting;
    bool busy;     /* It has requests in flight, so it can be answered early but not freed. */
    bool finished; /* It is queued for its callback. */
    bool answered; /* Its callback has been made or abandoned, and the rest of it ends silently. */
    bool entered;  /* It counts as a reader or writer under the lease of @ino (reader_enter(), writer_enter()). */
    bool counted;  /* The application asked for it, so it appears in the statistics. */
    int status;
    uint64_t deadline;
    bool own_deadline; /* It was set by call_deadline(), so its expiry does not mean that the servers are down. */
    uint64_t began;    /* when it started, if it is counted */
    uint64_t behalf;   /* the kernel request that it serves (calls.behalf when it was created), or 0 */
    uint64_t lost_block; /* 1 + the block that it has asked block_fetch() for and that is lost, or 0 */
    union {            /* the caller's callback, or NULL */
        tc_status_fn *status;
        tc_entry_fn *entry;
        tc_bytes_fn *bytes;
        tc_read_fn *read;
        tc_write_fn *write;
        tc_statfs_fn *statfs;
        tc_seek_fn *seek;
        tc_layers_fn *layers;
        tc_readdir_fn *readdir;
        tc_lock_fn *lock;
        tc_lineage_fn *lineage;
    } fn;
    void *arg;
    struct inode *ino;    /* the inode that it operates on, which it pins, or NULL */
    struct tc_file *file; /* the open file that it uses, to which it holds a reference, or NULL */
};

#define CALL_SIZE_UNIT 128u /* Finished calls are recycled in size classes of this many bytes. */
#define CALL_SIZES 16u

/* All calls of one client. */
struct calls {
    struct tc_client *c; /* handed on to each call */
    struct env *env;
    struct mount_stats *counts;
    uint64_t behalf;     /* the ID of the kernel request that is being handled (tc_on_behalf()), or 0 */
    uint64_t wait_ns;    /* how long a call waits for unreachable servers, unless another has just timed out; UINT64_MAX for no limit */
    uint64_t gave_up_at; /* when a call last reached that limit; 0 if none has */
    struct tc_call *all, *unused[CALL_SIZES];
    struct waitq runq, run_now, doneq;
    struct env_task run_task, done_task;
    struct env_timer timer;
};

/* @counts is borrowed for the life of @calls. */
void calls_init(struct calls *calls, struct tc_client *c, struct env *env, struct mount_stats *counts, uint64_t wait_ns);
void calls_fini(struct calls *calls);

/* Allocates a zeroed internal call of kind->size bytes. @arg is passed to its callback. */
struct tc_call *call_new(struct calls *calls, const struct call_kind *kind, void *arg);
/* The same for an operation of the application, which is counted in the statistics. */
struct tc_call *call_op(struct calls *calls, const struct call_kind *kind, void *arg);
/* Runs the first tick, and returns the call for the public function to return. */
struct tc_call *call_start(struct tc_call *call);
void call_deadline(struct tc_call *call, uint64_t at); /* Gives the call up at @at, regardless of the mount's timeout. */
/* Finishes the call, whose callback follows from the event loop. The caller must not touch the call afterwards. */
void call_finish(struct tc_call *call, int status);
/* Stops counting the call as a reader or writer under the lease, if it was one. */
void call_leave(struct tc_call *call);
void call_wait(struct tc_call *call, struct waitq *q);
/* Schedules another tick of the call. */
void call_wake(struct tc_call *call);
void waitq_wake(struct waitq *q);
void waitq_tick(struct waitq *q); /* Ticks all waiting calls now, for a reply whose lease must be used at once. */
void waitq_fail(struct waitq *q, int status); /* Finishes all waiting calls with @status. */
/* No server answers. Finishes the calls that an unmount needs with their last known results, so that it does not hang. */
void calls_suspended(struct calls *calls);

/* ---- shared callbacks ---- */

/* The call_kind.answer of operations whose only result is a status. */
void status_answer(struct tc_call *call, int status);
