/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: a closed layout is removed on the evidence of heartbeats, as in meta/class/server_layouts.c (PROTOCOL 23.2 and 23.10).
 *
 * The layout has one 1+1 group on nodes 0 and 1, and node 2 may replace node 1 before or after it closes. One stripe is written, copied
 * between the nodes, recoded into another layout and dropped. Nodes learn of maps late, a write takes two steps, a gap may hide a row, and
 * any node may count as down. The leader may act on any report that was ever sent, and its entry is applied later. After the
 * move, the members may be abandoned, and the former holder then hands its fragment to their successors during the pause.
 *
 * Checked: a removed layout has no stripe that is needed, and no node that was up at the time is left with a fragment of it.
 */
#include "model/steps.h"

enum { NODES = 3, NEWCOMER = 2, ALL = 7, OLD_SET = 3, NEW_SET = 5 };
enum write { IDLE, PUT, COPY };
enum { GOAL_REMOVED, GOAL_MOVED_WHILE_CLOSED, GOAL_RESUMED, GOALS };
enum { CLOSED_PUT, CLOSED_COPY, CLOSED_COMMIT, EMPTY_GAP, EMPTY_EPOCH, EMPTY_STABLE, EMPTY_MEMBERS, EMPTY_OTHERS, EMPTY_RESUME };

static const struct model_rule rules[] = {
    [CLOSED_PUT] = {"stays-empty-put", "a closed layout accepts no PUT"},
    [CLOSED_COPY] = {"stays-empty-copy", "only a new holder adds a copied fragment to a closed layout"},
    [CLOSED_COMMIT] = {"stays-empty-commit", "a write is checked again when its row is added"},
    [EMPTY_GAP] = {"all-empty-gap", "a node with a gap does not report the layout empty"},
    [EMPTY_EPOCH] = {"all-empty-epoch", "a report counts only under the layout's present epochs"},
    [EMPTY_STABLE] = {"all-empty-stable", "a layout is not removed during a transition"},
    [EMPTY_MEMBERS] = {"all-empty-members", "k members must report even if all are down"},
    [EMPTY_OTHERS] = {"all-empty-others", "live nodes must report even if they are not members"},
    [EMPTY_RESUME] = {"all-empty-resume", "the end of a pause voids all reports"},
};

struct state {
    uint8_t epoch, closed_at, begun_at, ended_at; /* 0: not yet */
    uint8_t paused_at, resumed_at;
    uint8_t knows[NODES], reported[NODES]; /* the epoch of the node's map, and of its last report */
    uint8_t writing[NODES];                /* enum write */
    uint8_t stored, hidden;                /* sets of nodes */
    uint8_t late;                          /* those that added their row after they had persisted the transition */
    uint8_t complete, recoded;
    uint8_t proposed, up, removed; /* the epoch that the entry names, and the nodes that were up then */
};

static bool since(unsigned event, unsigned epoch)
{
    return event && epoch >= event;
}

static unsigned members(const struct state *s, unsigned epoch)
{
    return since(s->ended_at, epoch) ? NEW_SET : since(s->begun_at, epoch) ? ALL : OLD_SET;
}

static bool paused(const struct state *s, unsigned epoch)
{
    return since(s->paused_at, epoch) && !since(s->resumed_at, epoch);
}

static bool accepts(const struct state *s, unsigned h, enum write write, unsigned off)
{
    const unsigned group = members(s, s->knows[h]);

    if (!has(group, h) || !since(s->closed_at, s->knows[h]))
        return has(group, h);
    return write == PUT ? !ON(CLOSED_PUT) : (h == NEWCOMER && group == ALL) || paused(s, s->knows[h]) || !ON(CLOSED_COPY);
}

/* The members of C1 that have persisted the transition. Only they are listed, and they confirm nothing under an earlier epoch. */
static unsigned fenced(const struct state *s)
{
    return (since(s->begun_at, s->knows[0]) ? bit(0) : 0) | (since(s->begun_at, s->knows[1]) ? bit(1) : 0);
}

static void writes(const struct state *s, unsigned h, unsigned off, struct explorer *x)
{
    if (s->writing[h]) {
        STEP(n.writing[h] = IDLE, "node %u abandons its write", h);
        if (accepts(s, h, s->writing[h], off) || !ON(CLOSED_COMMIT))
            STEP((n.writing[h] = IDLE, n.stored |= bit(h), n.late |= fenced(s) & bit(h)), "node %u adds the row", h);
    } else if (!has(s->stored, h)) {
        if (accepts(s, h, PUT, off))
            STEP(n.writing[h] = PUT, "node %u admits a PUT", h);
        if (s->stored && accepts(s, h, COPY, off))
            STEP(n.writing[h] = COPY, "node %u receives a copy", h);
    }
}

static void node(const struct state *s, unsigned h, unsigned off, struct explorer *x)
{
    const bool retired = !has(members(s, s->knows[h]), h) && has(s->stored & ~s->hidden, NEWCOMER);

    if (s->knows[h] < s->epoch)
        STEP(n.knows[h]++, "node %u persists epoch %u", h, n.knows[h]);
    if (has(s->stored, h))
        STEP(n.hidden ^= bit(h), "node %u %s its row", h, has(n.hidden, h) ? "loses" : "recovers");
    if (has(s->stored & ~s->hidden, h) && (s->recoded || retired) && !paused(s, s->knows[h]))
        STEP(n.stored &= ~bit(h), "node %u deletes its fragment", h);
    if (since(s->closed_at, s->knows[h]) && !has(ON(EMPTY_GAP) ? s->stored : s->stored & ~s->hidden, h))
        STEP(n.reported[h] = s->knows[h], "node %u reports the layout empty under epoch %u", h, s->knows[h]);
    writes(s, h, off, x);
}

static void abandonment(const struct state *s, struct explorer *x)
{
    if (!s->paused_at && s->closed_at && s->ended_at && s->complete && !s->recoded && !subset(s->stored, NEW_SET))
        STEP((n.paused_at = n.knows[0] = n.knows[NEWCOMER] = ++n.epoch, n.stored &= ~NEW_SET, n.hidden &= ~NEW_SET),
             "empty nodes take the places of the abandoned members in epoch %u", n.epoch);
    if (paused(s, s->epoch) && subset(NEW_SET, s->stored))
        STEP(n.resumed_at = ++n.epoch, "the pause ends in epoch %u", n.epoch);
}

static void leader(const struct state *s, unsigned off, struct explorer *x)
{
    const unsigned group = members(s, s->epoch), changed = s->resumed_at && !ON(EMPTY_RESUME) ? s->paused_at : s->epoch;
    const bool listed = s->knows[NEWCOMER] == s->epoch && (s->knows[0] == s->epoch || s->knows[1] == s->epoch);
    unsigned empty = 0;

    if (!s->closed_at)
        STEP(n.closed_at = ++n.epoch, "the layout is closed in epoch %u", n.epoch);
    if (!s->begun_at)
        STEP(n.begun_at = ++n.epoch, "a transition begins in epoch %u", n.epoch);
    if (group == ALL && listed && (has(s->stored, NEWCOMER) || !subset(fenced(s), s->stored)))
        STEP(n.ended_at = ++n.epoch, "the transition ends in epoch %u", n.epoch);
    if (s->proposed)
        STEP((n.removed = s->proposed == s->epoch, n.proposed = 0), "the entry %s", n.removed ? "removes the layout" : "is void");
    if (s->proposed || !s->closed_at || paused(s, s->epoch) || (group == ALL && ON(EMPTY_STABLE)))
        return;
    for (unsigned h = 0; h < NODES; h++)
        empty |= s->reported[h] >= (ON(EMPTY_EPOCH) ? changed : 1) ? bit(h) : 0;
    /* The worst case is that exactly the nodes without a report count as down, and have been drained. */
    if ((group & empty) || !ON(EMPTY_MEMBERS))
        STEP((n.proposed = s->epoch, n.up = ON(EMPTY_OTHERS) ? empty : ALL), "the leader proposes the removal while nodes %#x are up",
             n.up);
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;

    for (unsigned h = 0; h < NODES; h++)
        node(s, h, off, x);
    for (unsigned epoch = 0; epoch <= s->epoch && !s->complete; epoch++) {
        if (subset(members(s, epoch), s->stored) && s->knows[0] >= epoch && (!s->late || since(s->begun_at, epoch)))
            STEP(n.complete = true, "the stripe is complete under epoch %u", epoch);
    }
    if (!s->removed) {
        STEP(n.recoded = true, "a stripe in another layout replaces this one");
        leader(s, off, x);
        abandonment(s, x);
    } else if (s->complete && !s->recoded) {
        model_violation(x, "the removed layout has a stripe that is needed");
    } else if (s->stored & s->up) {
        model_violation(x, "nodes %#x keep a fragment of the removed layout forever", s->stored & s->up);
    } else if (s->resumed_at) {
        model_goal(x, GOAL_RESUMED);
    } else if (s->complete) {
        model_goal(x, s->ended_at && s->begun_at > s->closed_at ? GOAL_MOVED_WHILE_CLOSED : GOAL_REMOVED);
    }
}

int main(int argc, char **argv)
{
    return STEPS_MAIN(argc, argv, "layout-removal", GOALS);
}
