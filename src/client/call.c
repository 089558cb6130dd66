/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Calls: waiting, waking, finishing, deadlines and cancellation.
 *
 *   RUNNING ──call_wait──► WAITING ──wake──► (run queue) ──tick──► RUNNING
 *      │                      │
 *      └──call_finish─────────┴─────────► FINISHED ──done task──► callback, freed
 *
 * A call that is cancelled, or whose time is up, while requests of its own are under way (busy) is answered
 * early and lives on without its caller until they have ended; otherwise it ends at once.
 */
#include "client/call.h"
#include "client/quorum/request_trace.h"

#define GAVE_UP_NS NS_PER_S /* servers that are back answer within this, and so does a clean file's one voter */

static void run_calls(struct env_task *t);
static void finish_calls(struct env_task *t);
static void check_deadlines(struct env_timer *t);

void calls_init(struct calls *calls, struct tc_client *c, struct env *env, struct mount_stats *counts, uint64_t wait_ns)
{
    calls->c = c;
    calls->env = env;
    calls->counts = counts;
    calls->wait_ns = wait_ns;
    calls->run_task.fn = run_calls;
    calls->done_task.fn = finish_calls;
    calls->timer.fn = check_deadlines;
}

/* Where structs of @kind's size wait to be used again. */
static struct tc_call **unused_of(struct calls *calls, const struct call_kind *kind)
{
    size_t units = (kind->size + CALL_SIZE_UNIT - 1) / CALL_SIZE_UNIT;

    ASSERT(kind->size >= sizeof(struct tc_call) && units <= CALL_SIZES);
    return &calls->unused[units - 1];
}

static void deadlines_watch(struct calls *calls)
{
    if (!env_timer_armed(&calls->timer))
        env_timer_set(calls->env, &calls->timer, env_now(calls->env) + 100 * NS_PER_MS);
}

struct tc_call *call_new(struct calls *calls, const struct call_kind *kind, void *arg)
{
    struct tc_call **unused = unused_of(calls, kind), *call = *unused;

    if (call) {
        *unused = call->next;
        memset(call, 0, kind->size);
    } else {
        call = tc_calloc((size_t)(unused - calls->unused) + 1, CALL_SIZE_UNIT);
    }
    call->kind = kind;
    call->c = calls->c;
    call->calls = calls;
    call->arg = arg;
    call->behalf = calls->behalf;
    call->deadline = UINT64_MAX;
    if (calls->wait_ns != UINT64_MAX) {
        uint64_t now = env_now(calls->env), wait = calls->wait_ns;

        /* What a program does at once comes as several calls, one after the other: the first that waited in vain has
         * waited for all of them. */
        call->deadline = now + (calls->gave_up_at && now < calls->gave_up_at + wait ? MIN(wait, GAVE_UP_NS) : wait);
        deadlines_watch(calls);
    }
    DL_APPEND(calls->all, call);
    return call;
}

struct tc_call *call_op(struct calls *calls, const struct call_kind *kind, void *arg)
{
    struct tc_call *call = call_new(calls, kind, arg);

    call->counted = true;
    call->began = env_now(calls->env);
    return call;
}

static void call_tick(struct tc_call *call)
{
    struct calls *calls = call->calls;
    uint64_t was = calls->behalf;

    calls->behalf = call->behalf;
    call->kind->tick(call);
    calls->behalf = was;
}

struct tc_call *call_start(struct tc_call *call)
{
    call->kind->tick(call);
    return call;
}

void call_deadline(struct tc_call *call, uint64_t at)
{
    call->deadline = at;
    call->own_deadline = true;
    deadlines_watch(call->calls);
}

void call_leave(struct tc_call *call)
{
    if (!call->entered)
        return;
    call->entered = false;
    call->kind->leave(call);
}

static void call_unlink(struct tc_call *call)
{
    if (!call->waiting)
        return;
    DL_DELETE2(call->waiting->head, call, wprev, wnext);
    call->waiting = NULL;
}

void call_wait(struct tc_call *call, struct waitq *q)
{
    ASSERT(!call->waiting && !call->finished);
    call->waiting = q;
    DL_APPEND2(q->head, call, wprev, wnext);
}

/* The run queue is a wait queue like others, so that a call in it can be cancelled. */
void call_wake(struct tc_call *call)
{
    struct calls *calls = call->calls;

    if (call->finished)
        return;
    call_unlink(call);
    call_wait(call, &calls->runq);
    env_defer(calls->env, &calls->run_task);
}

void waitq_wake(struct waitq *q)
{
    while (q->head)
        call_wake(q->head);
}

void waitq_fail(struct waitq *q, int status)
{
    while (q->head) {
        struct tc_call *call = q->head;

        call_unlink(call);
        call_finish(call, status);
    }
}

void waitq_tick(struct waitq *q)
{
    struct waitq now = *q;
    struct tc_call *call;

    q->head = NULL;
    DL_FOREACH2(now.head, call, wnext)
    call->waiting = &now;
    while (now.head) {
        call = now.head;
        call_unlink(call);
        call_tick(call);
    }
}

static void run_calls(struct env_task *t)
{
    struct calls *calls = container_of(t, struct calls, run_task);
    struct waitq now = calls->runq;
    struct tc_call *call;

    calls->runq.head = NULL;
    DL_FOREACH2(now.head, call, wnext)
    call->waiting = &calls->run_now;
    calls->run_now = now;
    while (calls->run_now.head) {
        call = calls->run_now.head;
        call_unlink(call);
        call_tick(call);
    }
}

static void call_free(struct tc_call *call)
{
    struct calls *calls = call->calls;
    struct tc_call **unused = unused_of(calls, call->kind);

    ASSERT(!call->waiting);
    DL_DELETE(calls->all, call);
    if (call->finished)
        DL_DELETE2(calls->doneq.head, call, wprev, wnext);
    if (call->kind->fini)
        call->kind->fini(call);
    ASSERT(!call->file && !call->ino);
    call->next = *unused;
    *unused = call;
}

static void finish_calls(struct env_task *t)
{
    struct calls *calls = container_of(t, struct calls, done_task);
    unsigned n = 0;

    /* Those that callbacks add wait for the next turn. */
    for (struct tc_call *call = calls->doneq.head; call; call = call->wnext)
        n++;
    while (n-- > 0 && calls->doneq.head) {
        struct tc_call *call = calls->doneq.head;

        if (!call->answered) {
            call->answered = true;
            calls->behalf = call->behalf;
            call->kind->answer(call, call->status);
            calls->behalf = 0;
        }
        call_free(call);
    }
    if (calls->doneq.head)
        env_defer(calls->env, t);
}

static void call_count(const struct tc_call *call, int status)
{
    struct mount_stats *counts = call->calls->counts;
    enum mount_op op = call->kind->op;
    uint64_t took;

    if (!call->counted)
        return;
    took = env_now(call->calls->env) - call->began;
    if (took > 0)
        trace_wait(call->calls->env, mount_op_names[op], call->began);
    counts->ops[op]++;
    if (stats_is_failure(status))
        counts->errors[op]++;
    if (mount_op_kinds[op] != MOUNT_KIND_NONE)
        stats_add(&counts->seconds[mount_op_kinds[op]], took);
    if (took > 0 || status < 0)
        return;
    /* Within one callback: nobody was asked. */
    if (op == MOUNT_OP_LOOKUP)
        counts->counters[MOUNT_HITS_NAMES]++;
    else if (op == MOUNT_OP_GETATTR)
        counts->counters[MOUNT_HITS_ATTRIBUTES]++;
    else if (op == MOUNT_OP_READ)
        counts->counters[MOUNT_HITS_DATA]++;
}

void call_finish(struct tc_call *call, int status)
{
    struct calls *calls = call->calls;

    ASSERT(!call->finished && !call->waiting);
    call_leave(call);
    if (!call->answered) {
        call->status = status;
        call_count(call, status);
    }
    call->finished = true;
    DL_APPEND2(calls->doneq.head, call, wprev, wnext);
    env_defer(calls->env, &calls->done_task);
}

/* ---- answering early ----------------------------------------------------------------------------------------- */

/* Answers for a call that goes on without its caller. The other ends later, so its arguments are still there. */
struct herald {
    struct tc_call call;
    struct tc_call *of;
};

static void herald_answer(struct tc_call *call, int status)
{
    struct tc_call *of = container_of(call, struct herald, call)->of;

    of->kind->answer(of, status);
}

static const struct call_kind herald_kind = {.size = sizeof(struct herald), .answer = herald_answer};

/* What @call has sent goes on; its end finds nobody to tell. */
static void call_answer_early(struct tc_call *call, int status)
{
    struct tc_call *herald;

    call->answered = true;
    if (!call->fn.status)
        return;
    herald = call_new(call->calls, &herald_kind, NULL);
    container_of(herald, struct herald, call)->of = call;
    call_count(call, status);
    call_finish(herald, status);
}

void calls_suspended(struct calls *calls)
{
    struct tc_call *call, *tmp;

    DL_FOREACH_SAFE(calls->all, call, tmp)
    {
        if (!call->finished && !call->answered && call->busy && call->kind->suspended && call->kind->suspended(call))
            call_answer_early(call, 0);
    }
}

/* End @call for its caller now. */
static void call_give_up(struct tc_call *call, int status)
{
    if (call->finished || call->answered)
        return;
    if (call->busy) {
        call_answer_early(call, status);
        return;
    }
    call_unlink(call);
    call_finish(call, status);
}

void tc_client_cancel(struct tc_client *c TC_UNUSED, struct tc_call *call)
{
    call_give_up(call, -TC_E_CANCELLED);
}

void tc_client_abandon(struct tc_call *call, bool repeated)
{
    call_give_up(call, call->busy || repeated ? -TC_E_DEADLINE : -TC_E_INTR);
}

static void check_deadlines(struct env_timer *t)
{
    struct calls *calls = container_of(t, struct calls, timer);
    uint64_t now = env_now(calls->env);
    struct tc_call *call, *tmp;
    bool more = false;

    DL_FOREACH_SAFE(calls->all, call, tmp)
    {
        if (call->deadline == UINT64_MAX || call->finished || call->answered)
            continue;
        if (now >= call->deadline) {
            calls->gave_up_at = call->own_deadline ? calls->gave_up_at : now;
            call_give_up(call, -TC_E_DEADLINE);
        } else {
            more = true;
        }
    }
    if (more)
        env_timer_set(calls->env, t, now + 100 * NS_PER_MS);
}

void calls_fini(struct calls *calls)
{
    struct tc_call *call;

    while ((call = calls->all)) {
        call_unlink(call);
        call_free(call);
    }
    for (unsigned n = 0; n < CALL_SIZES; n++) {
        while ((call = calls->unused[n])) {
            calls->unused[n] = call->next;
            free(call);
        }
    }
    env_defer_cancel(calls->env, &calls->run_task);
    env_defer_cancel(calls->env, &calls->done_task);
    env_timer_cancel(calls->env, &calls->timer);
}

void status_answer(struct tc_call *call, int status)
{
    if (call->fn.status)
        call->fn.status(call->arg, status);
}
