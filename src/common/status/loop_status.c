/* SPDX-License-Identifier: Apache-2.0 */
/* Implements loop_status.h. */
#include "common/status/loop_status.h"

#include "common/base/steps.h"
#include "common/base/text.h"

static const char *optional_text(struct status_pool *pool, const char *text)
{
    return *text ? status_keep(pool, text_to_utf8(text, strlen(text))) : NULL;
}

struct status_loop loop_status(struct status_pool *pool, uint64_t now, bool recent, bool with_paths)
{
    const struct step_stats *stats = steps_stats();
    const struct slow_step *s;
    struct status_loop loop;

    if (!stats)
        return (struct status_loop){0};
    loop = (struct status_loop){.present = true, .step_seconds = stats->steps, .turn_seconds = stats->turns,
                                .longest_step_cpu_ns = stats->longest_step_cpu_ns, .longest_step_cause = stats->longest_cause,
                                .longest_turn_cpu_ns = stats->longest_turn_cpu_ns, .slow_computing = stats->computed,
                                .slow_waiting = stats->waited};
    for (unsigned i = 0; recent && (s = steps_recent(i)); i++) {
        *STATUS_APPEND(pool, loop.slow_steps) = (struct status_slow_step){
            .age_ms = (now - MIN(now, s->ended_at)) / NS_PER_MS, .elapsed_ms = s->elapsed_ns / NS_PER_MS, .cpu_ms = s->cpu_ns / NS_PER_MS,
            .computing = step_computed(s), .steps = s->steps, .work = work_units(&s->work), .cause = s->cause,
            .client = optional_text(pool, s->client), .path = with_paths ? optional_text(pool, s->path) : NULL};
    }
    return loop;
}
