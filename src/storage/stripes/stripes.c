/* SPDX-License-Identifier: Apache-2.0 */
/* The lifetime of a node's work on stripes, and the waits that its parts share. */
#include "storage/stripes/holders.h"
#include "storage/stripes/read/reader.h"
#include "storage/stripes/repair/fragment_repair.h"

#define BACK_OFF_TRIES 8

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
