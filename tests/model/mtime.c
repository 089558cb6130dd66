/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: a client commits an mtime that an application has already seen (docs/internals/PROTOCOL.md 9.1).
 *
 * A correct client's time runs at full speed from a time that the leader has issued, or is up to DRIFT ahead of the servers' clocks. Those
 * can step back once, after which the leader's time advances at half speed. Any number of commits arrive, and each can be lost, duplicated
 * or late. The leader can die before an entry is proposed or applied, and its successor knows only the log's clock. A commit can also carry
 * any other mtime, from utimes or from a wrong clock, and the leader cannot tell: the SETATTR may arrive later or never.
 *
 * Checked: the mtime of a correct client's write is committed unchanged, unless it depends on what only a previous leader knew. No series
 * of commits and elections takes the leader's time more than DRIFT ahead of a clock that has never stepped back.
 */
#include "common/base/base.h"
#include "model/explore.h"

enum { END = 5, DRIFT = 1, STEP = 3, ELECTIONS = 2 };

enum { OFF_FOLLOW = 1 << 0, OFF_BOUND = 1 << 1, OFF_ANCHOR = 1 << 2, OFF_PACE = 1 << 3 };

static const struct model_rule rules[] = {
    {"follow", "the leader advances its time to the mtime in a commit (9.1)"},
    {"bound", "it ignores an mtime that no correct client's clock can show (9.1)"},
    {"anchor", "the allowance for drift is added to the servers' clocks, not to the leader's time (9.1)"},
    {"pace", "it follows a client whose time has run at full speed from an issued time (9.1)"},
};

struct state {
    uint8_t time, stepped;     /* The servers' clocks show time + STEP, or time once they have stepped back. */
    uint8_t log_clock, issued; /* The leader's time is the latest of these and the servers' clocks. */
    uint8_t paced;             /* the latest of the issued times, had each advanced at full speed */
    uint8_t mtime, promised;   /* of the correct client's commit, or 0; whether it must be committed unchanged */
    uint8_t received, entry_time, elections;
};

static void init(void *state)
{
    struct state *s = state;

    s->issued = s->paced = STEP;
}

static uint8_t servers_clock(const struct state *s)
{
    return s->time + (s->stepped ? 0 : STEP);
}

static void issue(struct state *s, uint8_t time)
{
    s->issued = MAX(s->issued, time);
    s->paced = MAX(s->paced, s->issued);
}

static void follow(struct state *s, unsigned off, uint8_t mtime)
{
    const unsigned drifted = (off & OFF_ANCHOR ? s->issued : servers_clock(s)) + DRIFT;

    if (!(off & OFF_FOLLOW) && (mtime <= drifted || (mtime <= s->paced && !(off & OFF_PACE)) || (off & OFF_BOUND)))
        issue(s, mtime);
}

static void tick(const struct state *s, struct explorer *x)
{
    struct state n = *s;

    n.time++;
    n.paced++;
    issue(&n, s->issued + (s->time % 2));
    issue(&n, servers_clock(&n));
    model_emit(x, &n, "time passes");
}

static void write_file(const struct state *s, uint8_t mtime, struct explorer *x)
{
    struct state n = *s;

    n.mtime = mtime;
    n.promised = 1;
    model_emit(x, &n, "a correct client shows and commits the mtime %u", mtime);
}

static void step_back(const struct state *s, struct explorer *x)
{
    struct state n = *s;

    n.stepped = 1;
    n.promised = s->promised && s->mtime <= s->paced; /* The allowance for drift does not cover a step as well. */
    model_emit(x, &n, "the servers' clocks step back");
}

static void apply(const struct state *s, struct explorer *x)
{
    struct state n = *s;

    n.log_clock = MAX(s->log_clock, s->entry_time);
    n.mtime = n.promised = n.received = n.entry_time = 0;
    if (s->promised && n.log_clock < s->mtime) {
        model_violation(x, "the mtime goes back from %u to %u", s->mtime, n.log_clock);
        return;
    }
    if (s->promised && s->elections == ELECTIONS && s->mtime > servers_clock(s))
        model_goal(x, 0);
    model_emit(x, &n, "the entry is applied");
}

static void elect(const struct state *s, bool survives, struct explorer *x)
{
    struct state n = *s;

    n.elections++;
    n.received = n.issued = n.paced = 0;
    n.entry_time = survives ? s->entry_time : 0;
    n.promised = s->promised && (survives || !s->stepped);
    issue(&n, servers_clock(s));
    issue(&n, MAX(n.log_clock, n.entry_time));
    model_emit(x, &n, "another leader is elected, %s the entry", survives ? "with" : "without");
}

static void commit_steps(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    if (!s->mtime) {
        write_file(s, s->paced, x);
        write_file(s, servers_clock(s) + DRIFT, x);
    } else if (s->entry_time) {
        apply(s, x);
    } else if (s->received) {
        n.entry_time = s->issued;
        model_emit(x, &n, "the leader proposes the commit at the time %u", n.entry_time);
    } else {
        n.received = 1;
        follow(&n, off, s->mtime);
        model_emit(x, &n, "the leader receives the commit");
    }
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;

    if (s->issued > s->time + STEP + DRIFT) {
        model_violation(x, "the leader's time is %u at the time %u", s->issued, s->time + STEP);
        return;
    }
    if (s->time < END)
        tick(s, x);
    if (!s->stepped)
        step_back(s, x);
    commit_steps(s, off, x);
    for (unsigned ahead = 1; ahead <= STEP; ahead++) {
        struct state n = *s;

        follow(&n, off, s->issued + ahead);
        model_emit(x, &n, "the leader receives a commit with the arbitrary mtime %u", s->issued + ahead);
    }
    for (unsigned survives = 0; survives <= (s->entry_time != 0) && s->elections < ELECTIONS; survives++)
        elect(s, survives, x);
}

int main(int argc, char **argv)
{
    static const struct model m = {"mtime", sizeof(struct state), rules, ARRAY_SIZE(rules), init, expand, NULL, 1};

    return model_main(argc, argv, &m);
}
