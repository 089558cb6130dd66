/* SPDX-License-Identifier: Apache-2.0 */
/* Accounts for each step of the real event loop: its work (common/base/work.h), and in a daemon also its time (common/base/steps.h). */
#include "common/env/os_step.h"

#include "common/base/steps.h"
#include "common/env/os_env_impl.h"

static uint64_t loop_clock(void)
{
    return os_clock(CLOCK_BOOTTIME);
}

static uint64_t cpu_clock(void)
{
    return os_clock(CLOCK_THREAD_CPUTIME_ID);
}

void os_env_measure_steps(struct env *env)
{
    os_env_of(env)->measured = true;
    steps_start(loop_clock, cpu_clock);
}

void os_step_begin(struct os_env *e, const char *task)
{
    work_step_begin();
    e->now_valid = e->measured;
    if (!e->measured)
        return;
    e->now = loop_clock(); /* Nearly every step calls env_now(), which shares this reading. */
    steps_begin(e->now, task);
}

void os_step_end(struct os_env *e)
{
    struct work work = work_step();

    if (e->measured && work_units(&work) > WORK_STEP_MAX)
        steps_log_excess(&work); /* first, because work_step_end() may abort */
    (void)work_step_end();
    if (e->measured)
        steps_end(&work);
}

void os_turn_end(struct os_env *e)
{
    if (e->measured)
        steps_turn_end();
}
