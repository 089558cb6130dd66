/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: a client commits an mtime that an application has already seen (docs/internals/PROTOCOL.md 9.1).
 *
 * The client's time can be up to SKEW ahead of every server's. Its commit can be lost, duplicated or late. The leader can die between
 * receiving the commit and proposing it, or before the entry is applied, and its successor knows only the log's clock. The mtime comes
 * from a write, from a write by a client whose clock is wrong by any amount, or from an earlier utimes that the file already has.
 *
 * Checked: the mtime of a correct client's write is committed unchanged, the log's clock is never more than SKEW ahead of the true time,
 * and a time that utimes has set does not move it.
 */
#include "common/base/base.h"
#include "model/explore.h"

enum { END = 6, SKEW = 2, ELECTIONS = 2 };

enum { OFF_FOLLOW = 1 << 0, OFF_BOUND = 1 << 1, OFF_UTIMES = 1 << 2 };

static const struct model_rule rules[] = {
    {"follow", "the leader advances its time to the mtime in a commit (9.1)"},
    {"bound", "it ignores an mtime that is too far ahead (9.1)"},
    {"utimes", "it ignores an mtime that the file already has (9.1)"},
};

enum { UNSENT, WRITE, WRONG_CLOCK, UTIMES };

struct state {
    uint8_t time, log_clock, followed; /* The leader's time is the latest of the three. */
    uint8_t origin, mtime;             /* of the commit */
    uint8_t received, proposed, entry_time, applied, elections;
};

static void init(void *state TC_UNUSED)
{
}

static uint8_t leader_time(const struct state *s)
{
    const uint8_t known = MAX(s->time, s->log_clock);

    return MAX(known, s->followed);
}

static void send_commit(const struct state *s, struct explorer *x)
{
    for (unsigned origin = WRITE; origin <= UTIMES; origin++) {
        for (unsigned ahead = 0; ahead <= (origin == WRITE ? SKEW : END); ahead++) {
            struct state n = *s;

            n.origin = origin;
            n.mtime = s->time + ahead;
            model_emit(x, &n, "the client shows and commits the mtime %u, of origin %u", n.mtime, origin);
        }
    }
}

static void receive(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    n.received = 1;
    if (!(off & OFF_FOLLOW) && (s->mtime <= leader_time(s) + SKEW || (off & OFF_BOUND)) && (s->origin != UTIMES || (off & OFF_UTIMES)))
        n.followed = MAX(s->followed, s->mtime);
    model_emit(x, &n, "the leader receives the commit");
}

static void apply(const struct state *s, struct explorer *x)
{
    struct state n = *s;

    n.proposed = 0;
    n.applied = 1;
    n.log_clock = MAX(s->log_clock, s->entry_time);
    if (s->origin == WRITE && !s->applied && n.log_clock < s->mtime) {
        model_violation(x, "the mtime goes back from %u to %u", s->mtime, n.log_clock);
    } else if (n.log_clock > s->time + (s->origin == UTIMES ? 0 : SKEW)) {
        model_violation(x, "the log's clock is %u at the time %u", n.log_clock, s->time);
    } else {
        if (s->origin == WRITE && s->elections == ELECTIONS && n.log_clock > s->time)
            model_goal(x, 0);
        model_emit(x, &n, "the entry is applied");
    }
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    struct state n = *s;

    n.time++;
    if (s->time < END)
        model_emit(x, &n, "time passes");
    if (s->origin == UNSENT)
        send_commit(s, x);
    else
        receive(s, off, x);
    if (s->received && !s->proposed) {
        n = *s;
        n.received = 0;
        n.proposed = 1;
        n.entry_time = leader_time(s);
        model_emit(x, &n, "the leader proposes the commit at the time %u", n.entry_time);
    }
    if (s->proposed)
        apply(s, x);
    for (unsigned survives = 0; survives <= s->proposed && s->elections < ELECTIONS; survives++) {
        n = *s;
        n.elections++;
        n.received = n.followed = 0;
        n.proposed = survives;
        model_emit(x, &n, "another leader is elected, %s the entry", survives ? "with" : "without");
    }
}

int main(int argc, char **argv)
{
    static const struct model m = {"mtime", sizeof(struct state), rules, ARRAY_SIZE(rules), init, expand, NULL, 1};

    return model_main(argc, argv, &m);
}
