/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: locking a file (PROTOCOL 21).
 *
 * A mount changes one file, either by asking the state machine or on its own authority: it writes under a write lease, and deletes under a
 * delegation from before the directory was protected. A lock can be requested at any time. The clocks jump, and an operator may confirm a
 * wrong time or reset it.
 *
 * Abstracted: each request is one log entry, which may come at any time, so no recall is assumed to have worked. The horizon advances at
 * the speed of the measured time; expiry.c covers the arithmetic of catching up.
 *
 * Checked: the file does not change before its date has really come, although nothing that the mount has acknowledged is refused.
 */
#include "common/base/base.h"
#include "model/explore.h"

enum { TIMES = 5 };
enum { OFF_LEASE = 1 << 0, OFF_DELEGATION = 1 << 1, OFF_CLEAN = 1 << 2, OFF_GRANT = 1 << 3, OFF_EXTEND = 1 << 4, OFF_CONFIRM = 1 << 5 };

static const struct model_rule rules[] = {
    {"lease", "a file is locked only while it has no write lease"},
    {"delegation", "and no delegated ancestor"},
    {"clean", "and no failed write that a repair could still complete"},
    {"grant", "a locked file gets no write lease"},
    {"extend", "its date can only be extended"},
    {"confirm", "confirming the cluster time does not advance the horizon of a running lock"},
};

struct state {
    uint8_t time, clock, horizon;
    uint8_t lease, delegation, unclean;
    uint8_t until, promised; /* the stored date, and the latest one that was acknowledged */
};

static void change(const struct state *s, struct explorer *x, const char *how)
{
    if (s->time < s->promised)
        model_violation(x, "%s at time %u, although it is locked until %u", how, s->time, s->promised);
}

static void mount_acts(const struct state *s, unsigned off, struct explorer *x)
{
    bool locked = s->until > s->horizon;
    struct state n = *s;

    if (!locked)
        change(s, x, "the state machine deletes the file");
    if (!locked || (off & OFF_GRANT)) {
        n.lease = 1;
        model_emit(x, &n, "the mount gets the write lease");
    }
    if (s->lease) {
        change(s, x, "the mount writes the file");
        n.lease = 0;
        model_emit(x, &n, "the mount returns the write lease");
        n.unclean = 1;
        model_emit(x, &n, "the mount loses the write lease during a write");
    }
    if (s->unclean) {
        change(s, x, "a repair completes a write to the file");
        n = *s;
        n.unclean = 0;
        model_emit(x, &n, "the file is reconciled");
    }
    if (s->delegation) {
        change(s, x, "a batch deletes the file");
        n = *s;
        n.delegation = 0;
        model_emit(x, &n, "the mount returns the delegation");
    }
}

static void lock(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    if ((s->lease && !(off & OFF_LEASE)) || (s->delegation && !(off & OFF_DELEGATION)) || (s->unclean && !(off & OFF_CLEAN)))
        return;
    // NOLINTNEXTLINE(bugprone-too-small-loop-variable): the bound is a small constant
    for (n.until = MAX(s->clock + 1, off & OFF_EXTEND ? 0 : s->until); n.until <= TIMES; n.until++) {
        n.promised = MAX(s->promised, n.until);
        model_emit(x, &n, "the file is locked until %u", n.until);
    }
}

static void time_passes(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    if (s->time < TIMES) {
        n.time++;
        n.clock = MAX(s->clock, n.time);
        model_emit(x, &n, "time passes while the cluster is down");
        n.horizon = MIN(s->horizon + 1, n.clock);
        model_emit(x, &n, "time passes and is measured");
    }
    n = *s;
    n.clock = TIMES;
    model_emit(x, &n, "all clocks jump forward");
    n.clock = s->time;
    n.horizon = MIN(s->horizon, n.clock);
    model_emit(x, &n, "the operator resets the cluster time");
    if (s->until <= s->horizon || (off & OFF_CONFIRM)) {
        n = *s;
        n.horizon = s->clock;
        model_emit(x, &n, "the operator confirms the cluster time");
    }
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    mount_acts(state, off, x);
    lock(state, off, x);
    time_passes(state, off, x);
}

static void init(void *state)
{
    ((struct state *)state)->delegation = 1;
}

int main(int argc, char **argv)
{
    static const struct model m = {.name = "retention", .state_size = sizeof(struct state), .rules = rules, .n_rules = ARRAY_SIZE(rules),
                                   .init = init, .expand = expand};

    return model_main(argc, argv, &m);
}
