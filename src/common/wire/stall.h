/* SPDX-License-Identifier: Apache-2.0 */
/* Lets a server tell another about its slow steps, so that they can become events (PROTOCOL 19.2). */
#pragma once

#include "common/base/steps.h"
#include "common/wire/schema.h"

/* Describes this process's longest slow step @since a time in @ret, which borrows @text. Returns false if there is none. */
static inline bool stall_report(uint64_t now, uint64_t since, char text[STEP_TEXT_SIZE], struct stall *ret)
{
    const struct slow_step *s = steps_longest_since(since);

    if (!s)
        return false;
    step_text(s, text);
    *ret = (struct stall){.id = s->ended_at, .elapsed_ms = s->elapsed_ns / NS_PER_MS, .age_ms = (now - MIN(now, s->ended_at)) / NS_PER_MS,
                          .computing = step_computed(s), .text = wire_str_of(text)};
    return true;
}
