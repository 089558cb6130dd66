/* SPDX-License-Identifier: Apache-2.0 */
/* The lifetime of a node's work on stripes, and the turns that limit its memory and its speed. */
#include "storage/stripes/fragment_repair.h"
#include "storage/stripes/holders.h"
#include "storage/stripes/reader.h"

#define TURN_BYTES (UINT64_C(16) << 20) /* Recoding 4+2 holds the blocks, an old stripe and a new one. */
#define TURNS_MAX UINT64_C(4)
#define HURRY_NS (10 * NS_PER_S) /* After a repair or an urgent round wants a turn, no round holds one while it awaits a shift. */
#define BACK_OFF_TRIES 8

struct stripe_turn {
    struct stripe_turn *prev, *next;
    struct storage_server *s;
    struct fiber *f;
    uint64_t began;
    bool granted, urgent;
};

static void grant_turns(struct storage_server *s)
{
    const uint64_t paced = pace_window(&s->pace, env_now(s->env)) / (SPAN_CHUNKS / 2 * PACE_ONE);
    const uint64_t affordable = MIN(s->cfg.memory.reads / TURN_BYTES, TURNS_MAX);
    uint64_t granted = 0;

    for (const struct stripe_turn *t = s->stripes->turns; t; t = t->next)
        granted += t->granted;
    for (struct stripe_turn *t = s->stripes->turns; t; t = t->next) {
        const bool first = t == s->stripes->turns; /* Urgent turns must not starve a rebuild. */

        if (t->granted || (granted && granted >= (t->urgent || first ? affordable : MIN(paced, affordable))))
            continue;
        if (t->f)
            fiber_wake_soon(t->f);
        t->granted = true;
        granted++;
    }
}

static void turn_end(void *object)
{
    struct stripe_turn *t = object;
    struct storage_server *s = t->s;

    DL_DELETE(s->stripes->turns, t);
    if (!s->closing) {
        const uint64_t now = env_now(s->env);

        if (t->began) {
            pace_copied(&s->pace, now);
            s->stripes->paused_until = now + pace_pause(&s->pace, now, MIN(now - t->began, NS_PER_S));
        }
        grant_turns(s);
    }
    free(t);
}

static int take_turn(struct fiber *f, struct storage_server *s, bool urgent)
{
    struct stripe_turn *t = fiber_hold(f, turn_end, tc_calloc(1, sizeof(*t)));

    t->s = s;
    t->urgent = urgent;
    DL_APPEND(s->stripes->turns, t);
    grant_turns(s);
    t->f = f;
    while (!t->granted && !fiber_cancelled(f))
        fiber_wait(f);
    t->f = NULL;
    if (fiber_sleep_until(f, urgent ? 0 : s->stripes->paused_until) < 0)
        return -TC_E_CANCELLED;
    t->began = env_now(s->env);
    pace_copied(&s->pace, t->began);
    return 0;
}

int stripe_turn(struct fiber *f, struct storage_server *s)
{
    s->stripes->shifts.suspended_until = env_now(s->env) + HURRY_NS;
    return take_turn(f, s, false);
}

int stripe_turn_for_round(struct fiber *f, struct storage_server *s, bool urgent)
{
    if (urgent)
        s->stripes->shifts.suspended_until = env_now(s->env) + HURRY_NS;
    return take_turn(f, s, urgent);
}

void stripe_job(struct fiber *f, struct storage_server *s, void (*fn)(void *arg), void *arg)
{
    s->busy++;
    fiber_run_job(f, &s->stripes->queue, fn, arg);
    s->busy--;
}

bool stripe_back_off(struct fiber *f, struct backoff *tries)
{
    const struct backoff_rule rule = {.first_ms = 10, .max_ms = UINT32_MAX};

    return tries->failures < BACK_OFF_TRIES && fiber_sleep_until(f, env_now(f->env) + backoff_fail(tries, rule)) == 0;
}

void stripes_open(struct storage_server *s)
{
    s->stripes = tc_calloc(1, sizeof(*s->stripes));
    env_queue_init(s->env, &s->stripes->queue, false);
    fragment_repair_open(s);
    former_holder_open(s);
    removed_layouts_open(s);
    stripe_reader_open(s);
    finder_open(s);
}

void stripes_map_changed(struct storage_server *s)
{
    shifts_map_changed(s);
    former_holder_map_changed(s);
    removed_layouts_map_changed(s);
    finder_map_changed(s);
}

void stripes_close(struct storage_server *s)
{
    if (!s->stripes)
        return;
    finder_close(s);
    former_holder_close(s);
    removed_layouts_close(s);
    stripe_reader_close(s);
    fragment_repair_close(s);
    free(TAKE(s->stripes));
}
