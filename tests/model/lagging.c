/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: nodes that list the groups in which they lag (PROTOCOL 6.16).
 *
 * A group has three replicas: the *candidate*, which the cluster may replace, rebuild elsewhere or call safe to stop, and two *peers*, on
 * whose heartbeats that verdict rests. Both peers also lag in other groups for ever. The group has one chunk, of which one block may have
 * been lost long ago. On any node, the other block may be out of date, become corrupt or lose its version. Any node may stop, and then
 * forgets its repairs. A repair hears any subset of the replicas, and ends at any later time. Heartbeats are lost, repeated and late,
 * so the leader may act on any that was sent since it was asked for its verdict.
 *
 * Checked: neither a verdict nor a transition gives up the only intact copy of the block. No verdict can know of corruption that is found
 * after the heartbeats that it uses, so that is excused. From every state, once all nodes run and the repairs have been tried, the
 * candidate can be stopped, replaced and rebuilt, unless an operator has to accept a surviving version first.
 *
 * Abstracted: corruption is found at once and saved. Writers, and bytes that become readable again, are left to lost.c, the operator's
 * approval to replace.c and newcomers.c, and the deletion of a former replica to retire.c.
 */
#include "model/steps.h"

enum { PEERS = 2, CANDIDATE = PEERS, NODES, ALL = 7, R = 2 };
enum { SURVIVOR, UNTRIED, AGAIN, OVERTAKEN, COMPARE, FRESH, OVERFLOW, EVERYONE, WAITS, GROUPS, LOST_IS_SETTLED, OUTAGE };
enum { GOAL_AROUND_LOSS, GOAL_SURVIVOR_KEPT, GOAL_REBUILT_AROUND_LOSS, GOALS };

static const struct model_rule rules[] = {
    [SURVIVOR] = {"survivor", "an unconfirmed block puts its group on the list"},
    [UNTRIED] = {"untried", "so does a corrupt chunk whose repair has not been tried yet"},
    [AGAIN] = {"again", "further corruption puts a lost chunk on the list again"},
    [OVERTAKEN] = {"overtaken", "a repair that began before that corruption does not take it off"},
    [COMPARE] = {"compare", "after a start, a group is listed until it has been compared"},
    [FRESH] = {"fresh", "a node counts only if it has been heard since the verdict was asked for"},
    [OVERFLOW] = {"overflow", "a node with too many groups sends no list, and counts in none"},
    [EVERYONE] = {"everyone", "a block is lost only when every replica has answered"},
    [WAITS] = {"waits", "a transition waits for a version that too few replicas vote for"},
    [GROUPS] = {"groups", "a node counts in the groups that it does not list"},
    [LOST_IS_SETTLED] = {"lost", "a lost block puts no group on the list"},
    [OUTAGE] = {"outage", "a replica that stops answering does not undo that"},
};

enum copy { INTACT, CORRUPT, OLDER, OLDER_CORRUPT, BARE }; /* BARE has lost the version. */
enum patient { HEALTHY, ADMITTED, FAILED, GIVEN_UP };      /* GIVEN_UP has failed, and is lost. */
enum attempt { IDLE, ENDS_IN_ERROR, ENDS_UNDECIDED, ENDS_LOST };
enum verdict { FOUND, LOST, UNDECIDED };

struct peer {
    uint8_t patient, attempt, comparing;
    uint8_t counts; /* The leader may count it, because one of its heartbeats has not listed the group. */
};

struct state {
    uint8_t begun, old_loss, too_many; /* `too_many`: The peers lag in more groups than a list holds. */
    uint8_t copy[NODES], down[NODES];
    struct peer peers[PEERS];
    uint8_t excused; /* The verdict that is being asked for cannot know of some corruption. */
};

struct judgement {
    enum verdict verdict;
    bool survivor, known; /* The newest version that got a vote is intact somewhere, and there is such a version. */
    unsigned votes;
};

/* ---- storage nodes ---- */

static bool is_damaged(const struct state *s, unsigned i)
{
    return s->old_loss || (s->copy[i] != INTACT && s->copy[i] != OLDER);
}

static unsigned running(const struct state *s)
{
    return (s->down[0] ? 0 : bit(0)) | (s->down[1] ? 0 : bit(1)) | (s->down[2] ? 0 : bit(2));
}

/* As in heal_judge.c. A read quorum always has a vote for the newer version, so the older one is never found. */
static struct judgement judge(const struct state *s, unsigned asked, bool everyone, unsigned off)
{
    unsigned n[BARE + 1] = {};
    struct judgement j;

    for (unsigned i = 0; i < NODES; i++)
        n[s->copy[i]] += has(asked, i);
    j.votes = model_bits(asked) - n[BARE];
    j.known = j.votes > 0;
    j.survivor = n[INTACT] || (n[OLDER] && !n[CORRUPT]);
    j.verdict = n[INTACT] && j.votes >= R ? FOUND : everyone || !ON(EVERYONE) ? LOST : UNDECIDED;
    return j;
}

static void attempt_begin(struct state *n, unsigned i, unsigned asked, unsigned off)
{
    const struct judgement j = judge(n, asked, asked == ALL, off);
    const bool too_few = model_bits(asked) < R || j.verdict == UNDECIDED || (n->old_loss && asked != ALL && ON(EVERYONE));
    const bool lost = j.verdict == LOST ? !j.survivor || !ON(SURVIVOR) : n->old_loss;

    if (j.verdict == FOUND)
        n->copy[i] = INTACT;
    else if (j.verdict == LOST && j.votes >= R && n->copy[i] == BARE)
        n->copy[i] = CORRUPT; /* It records the lost version. */
    n->peers[i].attempt = too_few ? ENDS_IN_ERROR : lost ? ENDS_LOST : ENDS_UNDECIDED;
}

static void attempt_end(struct state *n, unsigned i, unsigned off)
{
    struct peer *p = &n->peers[i];
    const bool lost = p->attempt == ENDS_IN_ERROR ? p->patient == GIVEN_UP && ON(OUTAGE) : p->attempt == ENDS_LOST;

    p->patient = !is_damaged(n, i) ? HEALTHY : lost ? GIVEN_UP : FAILED;
    p->attempt = IDLE;
}

/* The comparison may leave the chunk to its repair. */
static void compare(struct state *n, unsigned i)
{
    n->peers[i].comparing = 0;
    if (is_damaged(n, i) && n->peers[i].patient == HEALTHY)
        n->peers[i].patient = ADMITTED;
}

static void damage(struct state *n, unsigned i, enum copy to, unsigned off)
{
    n->copy[i] = to;
    n->excused = 1;
    if (ON(FRESH)) /* Nothing is checked before the next question, which would clear them anyway. */
        n->peers[0].counts = n->peers[1].counts = 0;
    if (i == CANDIDATE || n->down[i])
        return;
    if (n->peers[i].patient == HEALTHY)
        n->peers[i].patient = ADMITTED;
    if (n->peers[i].patient == GIVEN_UP && ON(AGAIN))
        n->peers[i].patient = FAILED;
    if (n->peers[i].attempt == ENDS_LOST && ON(OVERTAKEN))
        n->peers[i].attempt = ENDS_UNDECIDED;
}

static void stop(struct state *n, unsigned i)
{
    n->down[i] = 1;
    if (i < PEERS)
        n->peers[i] = (struct peer){.comparing = 1, .counts = n->peers[i].counts};
}

/* What the leader makes of a heartbeat that peer @i sends now. */
static bool lags(const struct state *s, unsigned i, unsigned off)
{
    const struct peer *p = &s->peers[i];

    if (s->too_many)
        return ON(OVERFLOW); /* Otherwise the list ends before this group. */
    if (!ON(GROUPS) || (p->comparing && ON(COMPARE)))
        return true;
    return p->patient == FAILED || (p->patient == ADMITTED && ON(UNTRIED)) || (p->patient == GIVEN_UP && !ON(LOST_IS_SETTLED));
}

static void peer_steps(const struct state *s, unsigned i, unsigned off, struct explorer *x)
{
    const struct peer *p = &s->peers[i];

    if (!lags(s, i, off) && (!s->excused || !ON(FRESH)))
        STEP(n.peers[i].counts = 1, "node %u sends a heartbeat that does not list the group", i);
    if (p->comparing && model_bits(running(s)) >= R)
        STEP(compare(&n, i), "node %u has compared the group", i);
    if (p->attempt)
        STEP(attempt_end(&n, i, off), "the repair on node %u ends", i);
    for (unsigned asked = 1; p->patient && !p->attempt && asked <= ALL; asked++) {
        if (has(asked, i) && subset(asked, running(s)))
            STEP(attempt_begin(&n, i, asked, off), "a repair on node %u hears the nodes %#x", i, asked);
    }
}

static void node_steps(const struct state *s, unsigned i, unsigned off, struct explorer *x)
{
    if (s->down[i])
        STEP(n.down[i] = 0, "node %u starts", i);
    else
        STEP(stop(&n, i), "node %u stops", i);
    if (s->copy[i] == INTACT || s->copy[i] == OLDER)
        STEP(damage(&n, i, s->copy[i] == INTACT ? CORRUPT : OLDER_CORRUPT, off), "the block becomes corrupt on node %u", i);
    if (s->copy[i] != BARE)
        STEP(damage(&n, i, BARE, off), "node %u loses the block's version", i);
    if (!s->down[i] && (i == CANDIDATE || s->copy[i] == OLDER) && judge(s, running(s), false, off).verdict == FOUND)
        STEP(n.copy[i] = INTACT, "node %u copies the block", i);
}

/* ---- the leader ---- */

/* A replacement appears, or `tercet ok-to-stop` starts. */
static void ask(struct state *n, unsigned off)
{
    n->excused = 0;
    if (ON(FRESH))
        n->peers[0].counts = n->peers[1].counts = 0;
}

/* Whether a new replica is complete, so that the candidate leaves the group. */
static bool transition_ends(struct judgement j, unsigned off)
{
    return j.verdict == FOUND || (j.verdict == LOST && (j.votes >= R || !j.known || !ON(WAITS)));
}

static void check_safety(const struct state *s, unsigned off, struct explorer *x)
{
    const bool last_copy = s->copy[CANDIDATE] == INTACT && s->copy[0] != INTACT && s->copy[1] != INTACT;
    const bool allowed = s->peers[0].counts && s->peers[1].counts;

    if (allowed && last_copy && !s->excused)
        model_violation(x, "the node with the only intact copy is replaced, or called safe to stop");
    if (allowed && s->peers[0].patient == GIVEN_UP && s->peers[1].patient == GIVEN_UP && s->down[CANDIDATE])
        model_goal(x, GOAL_AROUND_LOSS);
    if (!allowed && last_copy && s->copy[0] == BARE && s->copy[1] == BARE)
        model_goal(x, GOAL_SURVIVOR_KEPT);
    for (unsigned asked = running(s); last_copy && asked; asked = (asked - 1) & running(s)) {
        const struct judgement j = judge(s, asked, asked == ALL, off);

        if (model_bits(asked) >= R && j.verdict != FOUND && transition_ends(j, off))
            model_violation(x, "a rebuild or drain ends without the only intact copy");
    }
}

static void try_repairs(struct state *n, unsigned off)
{
    for (unsigned i = 0; i < PEERS; i++) {
        if (n->peers[i].attempt)
            attempt_end(n, i, off);
        compare(n, i);
        if (n->peers[i].patient) {
            attempt_begin(n, i, running(n), off);
            attempt_end(n, i, off);
        }
    }
}

static void check_progress(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;
    struct judgement j;

    memset(n.down, 0, sizeof n.down);
    try_repairs(&n, off);
    j = judge(&n, ALL, true, off);
    if (s->too_many || (j.known && j.votes < R))
        return; /* The node catches up in its other groups first, or the operator runs `tercet damaged accept`. */
    n.down[CANDIDATE] = 1;
    try_repairs(&n, off);
    if (lags(&n, 0, off) || lags(&n, 1, off))
        model_violation(x, "although nothing is left to repair, the candidate can never be stopped or replaced");
    j = judge(&n, ALL & ~bit(CANDIDATE), true, off); /* A replaced node counts as having answered. */
    if (!transition_ends(j, off))
        model_violation(x, "the rebuild of the replaced candidate never ends");
    if (j.verdict == LOST)
        model_goal(x, GOAL_REBUILT_AROUND_LOSS);
}

static void begin(struct state *n, bool old_loss, bool too_many, unsigned missed)
{
    *n = (struct state){.begun = 1, .old_loss = old_loss, .too_many = too_many};
    if (missed < NODES)
        n->copy[missed] = OLDER;
    n->peers[0].patient = n->peers[1].patient = old_loss ? GIVEN_UP : HEALTHY;
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;

    if (!s->begun) {
        STEP(begin(&n, false, true, NODES), "the peers lag in too many groups");
        for (unsigned lost = 0; lost < 2; lost++) {
            STEP(begin(&n, lost, false, NODES), "the chunk has %u lost blocks", lost);
            for (unsigned i = 1; i < NODES; i++)
                STEP(begin(&n, lost, false, i), "the chunk has %u lost blocks, and node %u has missed a write", lost, i);
        }
        return;
    }
    check_safety(s, off, x);
    check_progress(s, off, x);
    STEP(ask(&n, off), "a verdict is asked for");
    for (unsigned i = 0; i < NODES; i++) {
        node_steps(s, i, off, x);
        if (i < PEERS && !s->down[i])
            peer_steps(s, i, off, x);
    }
}

int main(int argc, char **argv)
{
    return STEPS_MAIN(argc, argv, "lagging", GOALS);
}
