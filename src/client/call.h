/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Calls: operations of the public contract, from the first tick to the caller's callback.
 *
 * A call is ticked until it finishes. A tick looks at the state of the world from the start (lease held? room? blocks
 * at hand?) and either goes on or puts the call on one wait queue. Whoever changes that state wakes the queue, and the
 * call is ticked again. So every precondition is checked in the same turn in which it is used. Ticks of woken calls and
 * all callbacks to the outside run from tasks of the client, never from inside another call.
 *
 * An operation embeds a struct tc_call as its first member, has its arguments and its state beside it, and a struct
 * call_kind that says what it does. This part knows no operation.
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
    enum mount_op op; /* counted as this, if somebody outside asked for it */
    void (*tick)(struct tc_call *call);
    /* Call the caller's callback with @status, and with the result if that is 0. The call may still run: it was given up. */
    void (*answer)(struct tc_call *call, int status);
    /* It ends, and is counted as entered: it is not any more. NULL: it never is. */
    void (*leave)(struct tc_call *call);
    /* No server answers what it has sent. True: its result is set to what was known last. NULL: it waits. */
    bool (*suspended)(struct tc_call *call);
    /* Release what it holds, references included. NULL: it holds nothing. */
    void (*fini)(struct tc_call *call);
};

struct tc_call {
    const struct call_kind *kind;
    struct tc_client *c;
    struct calls *calls;
    struct tc_call *prev, *next;   /* calls->all */
    struct tc_call *wprev, *wnext; /* in a wait queue or the run queue */
    struct waitq *waiting;
    bool busy;       /* requests of its own are under way: cannot be dropped, only answered early */
    bool finished;   /* queued for its callback */
    bool answered;   /* callback done or given up; what still runs of it ends silently */
    bool entered;    /* reads or writes under the lease of @ino (reader_enter(), writer_enter()) */
    bool counted;    /* somebody outside asked for it */
    int status;
    uint64_t deadline;
    bool own_deadline; /* it says nothing of the servers when that passes */
    uint64_t began;  /* env_now(); if counted */
    uint64_t behalf; /* as calls.behalf */
    union { /* NULL: nobody wants to know */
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
    struct inode *ino;    /* what it is about, pinned; NULL: no inode */
    struct tc_file *file; /* through which it came, referenced; NULL: none */
};

#define CALL_SIZE_UNIT 128u /* structs of finished calls are used again by calls of about the same size */
#define CALL_SIZES 16u

/* All calls of one client. */
struct calls {
    struct tc_client *c; /* handed on to each call */
    struct env *env;
    struct mount_stats *counts;
    uint64_t behalf;     /* the request of the caller's that is being worked on (tc_on_behalf()); 0: none */
    uint64_t wait_ns;    /* for servers that are away; UINT64_MAX: for ever */
    uint64_t gave_up_at; /* time when a call last waited in vain so long; 0: never */
    struct tc_call *all, *unused[CALL_SIZES];
    struct waitq runq, run_now, doneq;
    struct env_task run_task, done_task;
    struct env_timer timer;
};

/* @counts is borrowed for the life of @calls. */
void calls_init(struct calls *calls, struct tc_client *c, struct env *env, struct mount_stats *counts, uint64_t wait_ns);
void calls_fini(struct calls *calls);

struct tc_call *call_new(struct calls *calls, const struct call_kind *kind, void *arg);
/* The same for somebody outside: it is counted. */
struct tc_call *call_op(struct calls *calls, const struct call_kind *kind, void *arg);
/* First tick, then the call as the API returns it. */
struct tc_call *call_start(struct tc_call *call);
void call_deadline(struct tc_call *call, uint64_t at); /* it is given up then, whatever the mount's own time to wait is */
/* Its callback follows in the next turn; releases what it holds. Nothing of the call is touched afterwards. */
void call_finish(struct tc_call *call, int status);
/* It reads or writes no longer; nothing if it did not. */
void call_leave(struct tc_call *call);
void call_wait(struct tc_call *call, struct waitq *q);
/* Tick in the next turn. */
void call_wake(struct tc_call *call);
void waitq_wake(struct waitq *q);
void waitq_tick(struct waitq *q); /* tick all of them now: from answers, where the lease must be used at once */
void waitq_fail(struct waitq *q, int status); /* finish all of them */
/* Nobody answers: what an unmount asks for is told as it was known last, so that it need not wait. */
void calls_suspended(struct calls *calls);

/* ---- answers and ends that several operations share ---- */

void status_answer(struct tc_call *call, int status);
