/* SPDX-License-Identifier: Apache-2.0 */
/* Lets a server tell another about its slow steps, so that they can become events (PROTOCOL 19.1). */
#pragma once

#include "common/base/steps.h"
#include "common/wire/schema.h"

#define STALL_REPORT_NS (10 * NS_PER_S) /* for which a slow step is reported */

/* Describes this process's longest recent slow step in @ret, which borrows @text. Returns false if there is none. @now is env_now(). */
static inline bool stall_report(uint64_t now, char text[STEP_TEXT_SIZE], struct stall *ret)
{
    const struct slow_step *s = steps_longest_since(now - MIN(now, STALL_REPORT_NS));

    if (!s)
        return false;
    step_text(s, text);
    *ret = (struct stall){.id = s->ended_at, .elapsed_ms = s->elapsed_ns / NS_PER_MS, .age_ms = (now - MIN(now, s->ended_at)) / NS_PER_MS,
                          .computing = step_computed(s), .text = wire_str_of(text)};
    return true;
}
