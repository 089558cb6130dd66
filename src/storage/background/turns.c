/* SPDX-License-Identifier: Apache-2.0 */
/* Implements turns.h. The kinds that compete with each other share a *lane*, in which they wait by rank, and then by arrival. */
#include "storage/background/turns.h"

#include "storage/stripes/encode/pressure.h"
#include "storage/stripes/stripe_format.h"
#include "storage/stripes/stripes.h"

#define POLL_NS (50 * NS_PER_MS)         /* Nothing announces the end of a congestion, or a wider window. */
#define STRIPE_BYTES (UINT64_C(16) << 20) /* Recoding 4+2 holds the blocks, an old stripe and a new one. */
#define STRIPES_MAX UINT64_C(4)
#define HURRY_NS (10 * NS_PER_S) /* After a repair or an urgent round wants a turn, no round holds one while it awaits a shift. */
#define GIVING_MIN 2             /* Peers have deadlines. */

struct turn {
    struct turn *prev, *next;
    struct storage_server *s;
    struct fiber *waiter; /* NULL once it has stopped waiting */
    enum turn_kind kind;
    uint64_t rank, began;
    bool granted;
};

struct lane {
    struct turn *turns;
    uint32_t slots;        /* granted turns, other than drops */
    uint64_t paused_until; /* for the sake of clients */
};

struct turns {
    struct storage_server *s;
    struct lane chunks, stripes;
    struct env_timer timer; /* offers turns for chunks */
    uint64_t scrub_at;
    uint32_t giving, held; /* reads of peers that are under way, and those that wait */
    struct env_task held_task;
};

static uint32_t window(const struct storage_server *s)
{
    return pace_window(&s->pace, env_now(s->env));
}

static bool is_for_chunk(enum turn_kind kind)
{
    return kind == TURN_COPY || kind == TURN_COPY_NOW || kind == TURN_DROP;
}

static struct lane *lane_of(const struct turn *t)
{
    return is_for_chunk(t->kind) ? &t->s->turns->chunks : &t->s->turns->stripes;
}

/* ---- the policies ---- */

/* A drop takes no slot, because the members pace their reads, and it would hold up a rebuild while it waits for one that has failed. */
static bool chunk_may_start(const struct turn *t)
{
    const struct storage_server *s = t->s;
    const struct lane *lane = lane_of(t);

    if (t->kind == TURN_COPY_NOW)
        return true;
    if (env_now(s->env) < lane->paused_until || chunk_store_congested(s->cs))
        return false;
    if (t->kind == TURN_DROP)
        return true;
    /* Each may fetch a whole chunk. */
    return (uint64_t)lane->slots * CHUNK_SIZE < s->cfg.memory.reads && (!lane->slots || (lane->slots + 1) * PACE_ONE <= window(s));
}

static bool stripe_may_start(const struct turn *t)
{
    const struct lane *lane = lane_of(t);
    const uint64_t paced = window(t->s) / (SPAN_CHUNKS / 2 * PACE_ONE);
    const uint64_t affordable = MIN(t->s->cfg.memory.reads / STRIPE_BYTES, STRIPES_MAX);
    const bool unpaced = t->kind == TURN_URGENT_ROUND || t == lane->turns; /* Urgent turns must not starve a rebuild. */

    return !lane->slots || lane->slots < (unpaced ? affordable : MIN(paced, affordable));
}

static bool may_give(const struct storage_server *s)
{
    return s->turns->giving < GIVING_MIN || s->turns->giving * PACE_ONE < (pressure_lifts_pacing(s) ? PACE_MAX : window(s));
}

/* ---- turns of fibers ---- */

static bool try_grant(struct turn *t)
{
    if (t->granted || !(is_for_chunk(t->kind) ? chunk_may_start(t) : stripe_may_start(t)))
        return false;
    t->granted = true;
    lane_of(t)->slots += t->kind != TURN_DROP;
    return true;
}

/* Returns whether any turn is left waiting. */
static bool offer(const struct lane *lane)
{
    bool waiting = false;

    for (struct turn *t = lane->turns; t; t = t->next) {
        if (try_grant(t) && t->waiter)
            fiber_wake_soon(t->waiter);
        waiting = waiting || !t->granted;
    }
    return waiting;
}

static void offer_chunks_by(struct turns *all, uint64_t at)
{
    if (!env_timer_armed(&all->timer) || at < all->timer.at)
        env_timer_set(all->s->env, &all->timer, at);
}

static void offer_chunks_later(struct turns *all)
{
    const uint64_t now = env_now(all->s->env), paused_until = all->chunks.paused_until;

    offer_chunks_by(all, paused_until > now ? MIN(paused_until, now + POLL_NS) : now + POLL_NS);
}

static void on_timer(struct env_timer *timer)
{
    struct turns *all = container_of(timer, struct turns, timer);

    if (offer(&all->chunks))
        offer_chunks_later(all);
}

static void pause_after(const struct turn *t)
{
    struct storage_server *s = t->s;
    struct lane *lane = lane_of(t);
    const uint64_t now = env_now(s->env);

    pace_copied(&s->pace, now);
    if (!is_for_chunk(t->kind))
        lane->paused_until = now + pace_pause(&s->pace, now, MIN(now - t->began, NS_PER_S));
    else if (t->kind != TURN_DROP)
        lane->paused_until = MAX(lane->paused_until, now + pace_pause(&s->pace, now, now - t->began));
}

/* A slot for a chunk is offered only in a later step, so a group that has just finished one keeps the slot, and is complete sooner. */
void turn_end(void *turn)
{
    struct turn *t = turn;
    struct storage_server *s = t->s;
    struct lane *lane = lane_of(t);
    const bool has_slot = t->granted && t->kind != TURN_DROP;

    ASSERT(lane->slots >= has_slot && (t->granted || !t->began));
    lane->slots -= has_slot;
    DL_DELETE(lane->turns, t);
    if (t->began && !s->closing)
        pause_after(t);
    if (!s->closing && is_for_chunk(t->kind))
        offer_chunks_by(s->turns, env_now(s->env));
    else if (!s->closing)
        (void)offer(lane);
    free(t);
}

static bool wait_for_grant(struct fiber *f, struct turn *t, bool (*gives_up)(void *arg), void *arg)
{
    if (!is_for_chunk(t->kind))
        (void)offer(lane_of(t));
    for (;;) {
        if (fiber_cancelled(f) || (gives_up && gives_up(arg)))
            return false;
        if (t->granted || (is_for_chunk(t->kind) && try_grant(t)))
            return true;
        if (is_for_chunk(t->kind))
            offer_chunks_later(t->s->turns);
        t->waiter = f;
        fiber_wait(f);
        t->waiter = NULL;
    }
}

static void lane_join(struct lane *lane, struct turn *t)
{
    struct turn *later = is_for_chunk(t->kind) ? lane->turns : NULL;

    while (later && later->rank <= t->rank)
        later = later->next;
    DL_PREPEND_ELEM(lane->turns, later, t); /* This appends it if there is no later one. */
}

/* If the fiber is abandoned meanwhile, turns_close() frees the turn. */
struct turn *turn_await(struct fiber *f, struct storage_server *s, enum turn_kind kind, uint64_t rank, bool (*gives_up)(void *arg),
                        void *arg)
{
    struct turn *t = tc_malloc(sizeof(*t));
    struct lane *lane;

    ASSERT(kind < TURN_SCRUB);
    *t = (struct turn){.s = s, .kind = kind, .rank = rank};
    lane = lane_of(t);
    if (kind == TURN_FRAGMENT || kind == TURN_URGENT_ROUND)
        s->stripes->shifts.suspended_until = env_now(s->env) + HURRY_NS;
    lane_join(lane, t);
    if (!wait_for_grant(f, t, gives_up, arg) ||
        (!is_for_chunk(kind) && fiber_sleep_until(f, kind == TURN_URGENT_ROUND ? 0 : lane->paused_until) < 0)) {
        turn_end(t);
        return NULL;
    }
    t->began = MAX(env_now(s->env), UINT64_C(1));
    pace_copied(&s->pace, t->began);
    return t;
}

int turn_take(struct fiber *f, struct storage_server *s, enum turn_kind kind)
{
    struct turn *t;

    if (kind == TURN_SCRUB)
        return env_now(s->env) < s->turns->scrub_at ? fiber_sleep_until(f, s->turns->scrub_at) : fiber_yield(f);
    t = turn_await(f, s, kind, 0, NULL, NULL);
    if (!t)
        return -TC_E_CANCELLED;
    (void)fiber_hold(f, turn_end, t);
    return 0;
}

void turn_charge_scrub(struct storage_server *s, uint64_t ns)
{
    s->turns->scrub_at = MAX(s->turns->scrub_at, env_now(s->env)) + ns;
}

void turn_reset_scrub(struct storage_server *s)
{
    s->turns->scrub_at = 0;
}

bool turns_have_stripes(const struct storage_server *s)
{
    return s->turns->stripes.turns;
}

/* ---- turns of peers' reads ---- */

bool request_turn(struct request *q)
{
    struct storage_server *s = q->s;

    if (q->giving)
        return true;
    if (s->turns->held || !may_give(s)) {
        q->held = true;
        s->turns->held++;
        s->read_blocks -= q->read_blocks; /* It takes no memory yet. */
        q->read_blocks = 0;
        return false;
    }
    q->giving = true;
    s->turns->giving++;
    pace_copied(&s->pace, env_now(s->env));
    return true;
}

static void dispatch_held(struct env_task *task)
{
    struct turns *all = container_of(task, struct turns, held_task);
    struct request *q, *tmp;

    DL_FOREACH_SAFE(all->s->requests, q, tmp) {
        if (!all->held || !may_give(all->s))
            break;
        if (!q->held)
            continue;
        q->held = false;
        all->held--;
        q->giving = true;
        all->giving++;
        request_dispatch(q);
    }
}

void request_turn_end(struct request *q)
{
    struct storage_server *s = q->s;
    struct turns *all = s->turns;

    ASSERT(all->held >= q->held && all->giving >= q->giving);
    all->held -= q->held;
    all->giving -= q->giving;
    if (q->giving)
        pace_copied(&s->pace, env_now(s->env));
    q->held = q->giving = false;
    if (all->held && !s->closing)
        env_defer(s->env, &all->held_task);
}

void turns_open(struct storage_server *s)
{
    s->turns = tc_malloc(sizeof(*s->turns));
    *s->turns = (struct turns){.s = s, .timer.fn = on_timer, .held_task.fn = dispatch_held};
}

static void lane_free(struct lane *lane)
{
    for (struct turn *t = TAKE(lane->turns), *next; t; t = next) {
        next = t->next;
        free(t);
    }
}

void turns_close(struct storage_server *s)
{
    env_timer_cancel(s->env, &s->turns->timer);
    env_defer_cancel(s->env, &s->turns->held_task);
    lane_free(&s->turns->chunks);
    lane_free(&s->turns->stripes);
    free(TAKE(s->turns));
}
