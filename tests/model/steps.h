/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Shorthand for a model that is a list of guarded steps (explore.h). The model defines `struct state`, which starts zeroed, `rules` and
 * `expand`. Its functions call the present state `s`, the disabled rules `off` and the explorer `x`.
 */
#pragma once

#include <string.h>

#include "common/base/base.h"
#include "model/explore.h"

/* Sets of nodes, blocks and the like are bit masks. */
static inline unsigned bit(unsigned i)
{
    return 1U << i;
}

static inline bool has(unsigned set, unsigned i)
{
    return set >> i & 1;
}

static inline bool subset(unsigned part, unsigned whole)
{
    return !(part & ~whole);
}

/* Whether the rule with that index in `rules` is enabled. */
#define ON(rule) (!has(off, rule))

/* Emits the state `n`, which is a copy of the present one with the expression @change applied. The rest describes the step. */
#define STEP(change, ...) \
    do { \
        struct state n = *s; \
        (void)(change); \
        model_emit(x, &n, __VA_ARGS__); \
    } while (0)

static inline void steps_init(void *state TC_UNUSED)
{
}

#define STEPS_MAIN(argc, argv, title, goals) \
    model_main(argc, argv, &(const struct model){.name = (title), .state_size = sizeof(struct state), .rules = rules, \
                                                 .n_rules = ARRAY_SIZE(rules), .init = steps_init, .expand = expand, .n_goals = (goals)})
