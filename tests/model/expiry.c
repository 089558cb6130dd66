/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: the expiry horizon (PROTOCOL 9.9), with the real arithmetic of expiry_horizon.c.
 *
 * One file is deleted at any moment. The servers' clocks jump ahead and are corrected, the whole cluster is down for a while, the leader
 * changes, and an operator resets or confirms the cluster time when the clocks are right.
 *
 * Abstracted: an entry is applied as soon as it is proposed, and time passes in steps of ten seconds.
 *
 * Checked: the file does not expire before ten elevenths of its retention have really passed. It has expired once the cluster has run for
 * twice its retention, which allows for a cluster time at half speed, unless unmeasured time has passed since its deletion.
 */
#include "meta/fsm/expiry_horizon.h"
#include "model/explore.h"

#define STEP (10 * NS_PER_S)
#define KEEP (2 * STEP)
#define JUMP (100 * STEP)

enum { STEPS = 6, MISHAPS = 3 };
enum { OFF_HORIZON = 1 << 0, OFF_ERAS = 1 << 1, OFF_DISJOINT = 1 << 2 };

static const struct model_rule rules[] = {
    {"horizon", "retentions end by the horizon, and not by the cluster time"},
    {"eras", "a deadline that was set after a jump does not wait for the horizon to make that up"},
    {"disjoint", "a new leader counts only from the last entry that it has seen"},
};

struct state {
    struct expiry_horizon h;
    uint64_t real, ahead, clock; /* the true time, the error of the servers' clocks, and the cluster time of the last entry */
    uint64_t counted, started;   /* the true times from which the leader counts, and at which its process started */
    uint64_t deleted, until, id; /* of the file; its id is 0 before that */
    uint64_t steps, mishaps, unmeasured;
};

static uint64_t horizon_of_file(const struct state *s, unsigned off)
{
    const struct expiry_era *era = s->h.eras;

    while (era->last_id < s->id)
        era++;
    return off & OFF_HORIZON ? s->clock : off & OFF_ERAS ? expiry_earliest(&s->h, s->clock) : expiry_of_era(era, s->clock);
}

static void entry(struct state *s)
{
    uint64_t elapsed = s->real - s->counted, now = MAX(s->real + s->ahead, s->clock + elapsed / 2);

    expiry_advance(&s->h, (struct expiry_step){s->clock, now, s->id}, elapsed);
    s->clock = now;
    s->counted = s->real;
}

static void emit_entry(const struct state *s, unsigned off, struct explorer *x, const char *what)
{
    bool expired = s->id && s->until <= horizon_of_file(s, off);

    if (expired && expiry_credit(s->real - s->deleted) < KEEP)
        model_violation(x, "the file expires early after %s", what);
    if (s->id && !expired && !s->unmeasured && s->real - s->deleted >= 2 * KEEP)
        model_violation(x, "the file outlasts twice its retention after %s", what);
    model_emit(x, s, "%s", what);
}

static void operate(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    entry(&n);
    if (n.clock > n.real) {
        expiry_reset(&n.h, (struct expiry_step){n.clock, n.real, n.id});
        n.clock = n.real;
        n.unmeasured |= n.id && n.h.eras[0].last_id >= n.id; /* The oldest era never gets ahead of the cluster time. */
        emit_entry(&n, off, x, "a reset");
    } else if (expiry_earliest(&n.h, n.clock) < n.clock) {
        expiry_confirm(&n.h, n.clock);
        emit_entry(&n, off, x, "a confirmation");
    }
}

static void mishaps(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    n.mishaps++;
    n.ahead = s->ahead ? 0 : JUMP;
    model_emit(x, &n, s->ahead ? "the clocks are corrected" : "the clocks jump ahead");
    n.ahead = s->ahead;
    n.counted = off & OFF_DISJOINT ? s->started : s->counted;
    model_emit(x, &n, "another server leads");
    n.real += 3 * STEP;
    n.counted = n.started = n.real;
    n.unmeasured = n.id;
    model_emit(x, &n, "all servers are down for a while");
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    struct state n = *s;

    entry(&n);
    emit_entry(&n, off, x, "an entry");
    if (!s->id) {
        n.id = 1;
        n.deleted = n.real;
        n.until = n.clock + KEEP;
        emit_entry(&n, off, x, "the deletion");
    }
    if (!s->ahead)
        operate(s, off, x);
    if (s->mishaps < MISHAPS)
        mishaps(s, off, x);
    if (s->steps < STEPS) {
        n = *s;
        n.steps++;
        n.real += STEP;
        model_emit(x, &n, "time passes");
    }
}

static void init(void *state)
{
    expiry_init(&((struct state *)state)->h);
}

int main(int argc, char **argv)
{
    static const struct model m = {
        .name = "expiry", .state_size = sizeof(struct state), .rules = rules, .n_rules = ARRAY_SIZE(rules), .init = init, .expand = expand};

    return model_main(argc, argv, &m);
}
