/* SPDX-License-Identifier: Apache-2.0 */
/* Implements admission.h. Only the first upload of a queue tests the budget, and it wakes the next when it leaves. */
#include "gateway/upload/admission.h"

#include <utlist.h>

#include "gateway/http/arrival.h"
#include "gateway/upload/upload.h"

#define REQUEST_BYTES (UINT64_C(192) << 10) /* the buffers of a connection and its TLS session, the fiber's stack, and the open file */
#define SMALL_MAX ((uint64_t)ARRIVAL_MAX)
#define SMALL_SHARE 4                       /* Small bodies get a quarter of the budget. */
#define ARRIVED_SHARE 4                     /* A quarter of that is only for bodies that have arrived. */
#define WAIT_NS (30 * NS_PER_S)             /* half of the time after which common clients and proxies give up */
#define PROMPT_NS (2 * NS_PER_S)            /* Thousands of slower bodies may be complete at the same moment. */
#define STALL_CHECK_NS NS_PER_S

/* A queue is sorted by this, and then by time. Large bodies are not watched, and all count as PROMPT. */
enum pace { PROMPT, ARRIVED_LATE, ARRIVING };

struct admission_ticket {
    struct admission_ticket *prev, *next;
    struct admission_lane *lane;
    struct request *rq;
    uint64_t bytes, began;
    enum pace pace;
};

void admission_init(struct admission *a, uint64_t budget)
{
    *a = (struct admission){0};
    a->lanes[ADMISSION_SMALL].budget = budget / SMALL_SHARE;
    a->lanes[ADMISSION_LARGE].budget = budget - budget / SMALL_SHARE;
}

static void wake_first(const struct admission_lane *lane)
{
    if (lane->waiting)
        fiber_wake_soon(lane->waiting->rq->f);
}

static void release(struct fiber *f TC_UNUSED, void *arg)
{
    struct admission_ticket *t = arg;

    ASSERT(t->lane->used >= t->bytes);
    t->lane->used -= t->bytes;
    DL_DELETE(t->lane->admitted, t);
    wake_first(t->lane);
}

/* Aborts at most one for each upload that waits. */
static void abort_stalled(const struct admission_lane *lane)
{
    const struct admission_ticket *waiting = lane->waiting;

    for (const struct admission_ticket *t = lane->admitted; t && waiting; t = t->next) {
        if (exchange_abort_if_stalled(t->rq->x))
            waiting = waiting->next;
    }
}

static bool fits(const struct admission_ticket *t)
{
    const struct admission_lane *lane = t->lane;

    return lane->used == 0 || lane->used + t->bytes <= lane->budget - (t->pace == ARRIVING ? lane->budget / ARRIVED_SHARE : 0);
}

static void on_arrived(void *arg)
{
    struct admission_ticket *t = arg, *behind;
    struct admission_lane *lane = t->lane;

    t->pace = env_now(t->rq->f->env) - t->began <= PROMPT_NS ? PROMPT : ARRIVED_LATE;
    DL_DELETE(lane->waiting, t);
    for (behind = lane->waiting; behind && behind->pace <= t->pace;)
        behind = behind->next;
    DL_PREPEND_ELEM(lane->waiting, behind, t);
    wake_first(lane);
}

static int await_turn(const struct admission_ticket *t)
{
    const struct admission_lane *lane = t->lane;
    struct fiber *f = t->rq->f;
    uint64_t deadline = env_now(f->env) + WAIT_NS, check_at = env_now(f->env) + STALL_CHECK_NS;

    while (!t->rq->abandoned) {
        bool first = lane->waiting == t;

        if (first && fits(t))
            return 0;
        if (env_now(f->env) >= deadline)
            return -TC_E_BUSY;
        if (first && env_now(f->env) >= check_at) {
            abort_stalled(lane);
            check_at = env_now(f->env) + STALL_CHECK_NS;
        }
        (void)fiber_wait_until(f, first ? check_at : deadline);
    }
    return -TC_E_CANCELLED;
}

int admission_enter(struct request *rq, uint64_t buffer_max)
{
    struct admission *a = &rq->files->admission;
    uint64_t length = exchange_header(rq->x, "Transfer-Encoding") ? UINT64_MAX : upload_length(rq->x);
    struct admission_lane *lane = &a->lanes[length <= SMALL_MAX ? ADMISSION_SMALL : ADMISSION_LARGE];
    struct admission_ticket *t;
    int r;

    if (length == 0)
        return 0;
    t = fiber_alloc(rq->f, sizeof *t, NULL);
    *t = (struct admission_ticket){.lane = lane, .rq = rq, .bytes = REQUEST_BYTES + MIN(length, buffer_max),
                                   .began = env_now(rq->f->env), .pace = length <= SMALL_MAX ? ARRIVING : PROMPT};
    ASSERT(t->bytes <= lane->budget);
    DL_APPEND(lane->waiting, t);
    a->n_waiting++;
    if (t->pace == ARRIVING && (lane->waiting != t || !fits(t)))
        exchange_watch_body(rq->x, on_arrived, t);
    r = await_turn(t);
    exchange_unwatch_body(rq->x);
    a->n_waiting--;
    ASSERT(lane->waiting && (lane->waiting != t || t->next || t->prev == t));
    DL_DELETE(lane->waiting, t);
    wake_first(lane);
    if (r == -TC_E_BUSY) {
        a->refused++;
        exchange_discard_up_to(rq->x, SMALL_MAX); /* Reading more only to refuse it would keep the memory of its connection in use. */
    }
    if (r < 0)
        return r;
    lane->used += t->bytes;
    DL_APPEND(lane->admitted, t);
    fiber_defer(rq->f, release, t);
    return 0;
}

int admission_wait(struct request *rq, uint64_t buffer_max)
{
    int r = admission_enter(rq, buffer_max);

    if (r != -TC_E_BUSY)
        return r;
    return exchange_error(rq->x, 503, "overloaded", "try again; an administrator can raise client_memory_max or add a gateway",
                          "the gateway's memory for uploads is taken by other uploads");
}
