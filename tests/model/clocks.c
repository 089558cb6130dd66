/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: a leader whose clock is wrong by minutes transfers the leadership (docs/internals/PROTOCOL.md 9.5).
 *
 * There are five metadata servers, whose clocks are correct, five minutes ahead or five minutes behind. The search chooses whose clock is
 * changed and which server dies. Each server remembers the last reading that it has of every other clock. The leader checks the clocks at
 * arbitrary times, and decides with clock_successor(), the function that the daemons call.
 *
 * Checked: between two faults, the leadership moves at most once because of a clock, and only to a server whose clock agrees with a
 * majority. If no majority agrees, it does not move.
 */
#include <string.h>

#include "common/clock/clock_watch.h"
#include "model/explore.h"

enum { MEMBERS = 5, LOOKS = 2, FAULTS = 5, NOBODY = MEMBERS };

enum { OFF_SILENT = 1 << 0, OFF_AGREES = 1 << 1, OFF_MAJORITY = 1 << 2 };

static const struct model_rule rules[] = {
    {"silent", "who is silent has no say (9.5)"},
    {"agrees", "only who agrees with the majority is handed the lead (9.5)"},
    {"majority", "without a majority that agrees nobody is (9.5)"},
};

struct state {
    uint8_t clock[MEMBERS]; /* 0: right; 1, 2: five minutes ahead, behind */
    uint8_t dead[MEMBERS];
    uint8_t heard[MEMBERS][MEMBERS]; /* by whom, of whom: clock + 1; 0: never */
    uint8_t leader, looks, faults, hands; /* hands: since the last fault */
};

static int64_t time_of(unsigned clock)
{
    return (clock == 1 ? 300 : clock == 2 ? -300 : 0) * (int64_t)NS_PER_S;
}

static void init(void *state TC_UNUSED)
{
}

static int successor(const struct state *s, unsigned off)
{
    struct clock_member m[MEMBERS];
    unsigned l = s->leader;

    for (unsigned i = 0; i < MEMBERS; i++)
        m[i] = (struct clock_member){.known = s->heard[l][i] && (!s->dead[i] || (off & OFF_SILENT)), .able = i != l && !s->dead[i],
                                     .at = s->heard[l][i] ? time_of(s->heard[l][i] - 1) : 0, .rank = i};
    for (unsigned i = 0; i < MEMBERS && (off & (OFF_AGREES | OFF_MAJORITY)); i++) {
        bool differs = m[i].known && m[i].at != m[l].at;

        if (m[i].able && ((off & OFF_MAJORITY) ? differs : clock_successor(m, MEMBERS, l) >= 0))
            return (int)i;
    }
    return clock_successor(m, MEMBERS, l);
}

/* The leader has heard of all that live since it looked last. */
static void look(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;
    unsigned agree = 0;
    int to;

    for (unsigned i = 0; i < MEMBERS; i++)
        if (!s->dead[i])
            n.heard[s->leader][i] = s->clock[i] + 1;
    to = successor(&n, off);
    n.looks = to < 0 ? 0 : s->looks + 1;
    if (n.looks < LOOKS) {
        model_emit(x, &n, "member %u looks", s->leader);
        return;
    }
    for (unsigned i = 0; i < MEMBERS; i++)
        agree += (!s->dead[i] || n.heard[s->leader][i]) && s->clock[i] == s->clock[to];
    n.leader = to;
    n.looks = 0;
    n.hands++;
    if (n.hands > 1)
        model_violation(x, "member %u hands over to %d, and nothing has changed since the lead moved last", s->leader, to);
    else if (agree <= MEMBERS / 2)
        model_violation(x, "member %u hands over to %d, whose clock no majority has", s->leader, to);
    else
        model_emit(x, &n, "member %u hands over to %d", s->leader, to);
}

static void fault(const struct state *s, struct state *n)
{
    *n = *s;
    n->faults++;
    n->hands = 0;
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    struct state n;

    if (s->leader != NOBODY)
        look(s, off, x);
    for (unsigned i = 0; i < MEMBERS; i++) {
        unsigned alive = 0;

        for (unsigned k = 0; k < MEMBERS; k++)
            alive += !s->dead[k];
        if (s->leader == NOBODY && !s->dead[i]) {
            n = *s;
            n.leader = i;
            n.looks = 0;
            model_emit(x, &n, "member %u is elected", i);
        }
        if (s->faults == FAULTS)
            continue;
        for (unsigned clock = 0; clock < 3; clock++) {
            fault(s, &n);
            n.clock[i] = clock;
            if (clock != s->clock[i])
                model_emit(x, &n, "the clock of member %u is set: %+lld s", i, (long long)(time_of(clock) / (int64_t)NS_PER_S));
        }
        fault(s, &n);
        n.dead[i] = !s->dead[i];
        n.leader = s->leader == i && n.dead[i] ? NOBODY : s->leader;
        if (alive > MEMBERS / 2 + 1 || s->dead[i]) /* a majority lives */
            model_emit(x, &n, "member %u %s", i, n.dead[i] ? "is cut off" : "is back");
    }
}

int main(int argc, char **argv)
{
    static const struct model m = {"clocks", sizeof(struct state), rules, ARRAY_SIZE(rules), init, expand, NULL, 0};

    return model_main(argc, argv, &m);
}
