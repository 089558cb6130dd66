/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: a fragment with corrupt blocks keeps contributing its other blocks (PROTOCOL 23.8).
 *
 * A 2+1 stripe of three rows is on nodes 0 to 2. Node 0 is drained, and node 3 takes its position, possibly while node 0 does not answer.
 * Any block may become unreadable, and readable again.
 *
 * Checked: a new holder takes over with every block that the members can supply, no write destroys a block that could be read once the
 * errors have passed, and the end of the drain makes no block unreadable.
 */
#include "model/steps.h"

enum { K = 2, WIDTH = 3, NODES = 4, ROWS = 3, ALL_ROWS = 7, FAULTS = 4 };
enum phase { UNWRITTEN, STABLE, MOVING, MOVED, DRAINED };
enum { GOAL_REPAIRED_BY_ROWS, GOAL_HANDED_OVER, GOAL_DRAINED_WITH_LOST_ROW, GOALS };
enum { BY_ROWS, KEEP_BLOCKS, MOVE_BLOCKS };

static const struct model_rule rules[] = {
    [BY_ROWS] = {"by-rows", "a fragment is rebuilt row by row, also from corrupt fragments"},
    [KEEP_BLOCKS] = {"keep-blocks", "a new file has every block that the old one ever had"},
    [MOVE_BLOCKS] = {"move-blocks", "a drain ends only when the successor has every block that the former holder can read"},
};

struct state {
    uint8_t phase, faults;
    uint8_t stored[NODES], unreadable[NODES]; /* sets of rows */
};

static unsigned position_of(unsigned h)
{
    return h % WIDTH;
}

static unsigned readable(const struct state *s, unsigned h)
{
    return s->stored[h] & ~s->unreadable[h];
}

static unsigned members(const struct state *s)
{
    return s->phase == STABLE ? 0x7 : s->phase == MOVING ? 0xf : 0xe;
}

/* Returns the rows of position @p that @nodes can supply, now or with @passed once all errors have passed. */
static unsigned supply(const struct state *s, unsigned p, unsigned nodes, bool passed)
{
    unsigned rows = 0;

    for (unsigned row = 0; row < ROWS; row++) {
        unsigned positions = 0;

        for (unsigned h = 0; h < NODES; h++)
            positions |= has(nodes, h) && has(passed ? s->stored[h] : readable(s, h), row) ? bit(position_of(h)) : 0;
        rows |= has(positions, p) || model_bits(positions) >= K ? bit(row) : 0;
    }
    return rows;
}

static unsigned intact_nodes(const struct state *s)
{
    unsigned nodes = 0;

    for (unsigned h = 0; h < NODES; h++)
        nodes |= readable(s, h) == ALL_ROWS ? bit(h) : 0;
    return nodes;
}

static unsigned fetch(const struct state *s, unsigned p, unsigned nodes, unsigned off)
{
    return supply(s, p, ON(BY_ROWS) ? nodes : nodes & intact_nodes(s), false);
}

/* Returns whether node @h writes a new file with the blocks @offered and those that it can read. */
static bool merge(const struct state *s, struct state *n, unsigned h, unsigned offered, unsigned off, struct explorer *x)
{
    const unsigned merged = offered | readable(s, h);

    *n = *s;
    if (merged == readable(s, h) || (ON(KEEP_BLOCKS) && !subset(s->stored[h], merged)))
        return false;
    n->stored[h] = merged;
    n->unreadable[h] = 0;
    for (unsigned p = 0; p < K; p++) {
        if (!subset(supply(s, p, 0xf, true), supply(n, p, 0xf, true)))
            model_violation(x, "node %u overwrites a block that its row needs once the read errors have passed", h);
    }
    return true;
}

static void new_holder(const struct state *s, unsigned off, struct explorer *x)
{
    for (unsigned listed = 0xe; listed <= 0xf; listed++) {
        const unsigned fetched = fetch(s, 0, listed, off);
        struct state n;

        if (listed != 0xf && fetched != ALL_ROWS) /* It waits for the silent member. */
            continue;
        (void)merge(s, &n, 3, fetched, off, x);
        if (!s->stored[3] && !subset(supply(s, 0, listed, false), readable(&n, 3)))
            model_violation(x, "node 3 takes over without a block that the members could supply");
        n.phase = MOVED;
        model_emit(x, &n, "node 3 copies from the nodes %#x and takes over", listed);
    }
}

static void former_holder(const struct state *s, unsigned off, struct explorer *x)
{
    struct state given;

    if (merge(s, &given, 3, readable(s, 0), off, x)) {
        if (readable(s, 0) != ALL_ROWS)
            model_goal(x, GOAL_HANDED_OVER);
        model_emit(x, &given, "node 0 gives node 3 the blocks that it can read");
    }
    if (ON(MOVE_BLOCKS) ? !subset(readable(s, 0), readable(s, 3)) : readable(s, 0) == ALL_ROWS && readable(s, 3) != ALL_ROWS)
        return;
    for (unsigned p = 0; p < K; p++) {
        if (supply(s, p, 0xf, false) != supply(s, p, 0xe, false))
            model_violation(x, "the drain ends although only node 0 makes a block of fragment %u readable", p);
    }
    if (supply(s, 0, 0xe, false) != ALL_ROWS)
        model_goal(x, GOAL_DRAINED_WITH_LOST_ROW);
    STEP((n.phase = DRAINED, n.stored[0] = n.unreadable[0] = 0), "the drain ends, and node 0 is removed");
}

static void faults(const struct state *s, unsigned h, struct explorer *x)
{
    for (unsigned row = 0; row < ROWS; row++) {
        if (has(s->unreadable[h], row))
            STEP(n.unreadable[h] &= ~bit(row), "node %u can read row %u again", h, row);
        else if (has(s->stored[h], row) && s->faults < FAULTS)
            STEP((n.unreadable[h] |= bit(row), n.faults++), "node %u cannot read row %u", h, row);
    }
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;

    if (s->phase == UNWRITTEN) {
        STEP((n.phase = STABLE, n.stored[0] = n.stored[1] = n.stored[2] = ALL_ROWS), "the stripe is written");
        return;
    }
    for (unsigned h = 0; h < NODES; h++) {
        struct state repaired;

        faults(s, h, x);
        if (!has(members(s), h) || !merge(s, &repaired, h, fetch(s, position_of(h), members(s), off), off, x))
            continue;
        if (!intact_nodes(s) && repaired.stored[h] == ALL_ROWS)
            model_goal(x, GOAL_REPAIRED_BY_ROWS);
        model_emit(x, &repaired, "node %u repairs what it can", h);
    }
    if (s->phase == STABLE)
        STEP(n.phase = MOVING, "node 0 is drained");
    else if (s->phase == MOVING)
        new_holder(s, off, x);
    else if (s->phase == MOVED)
        former_holder(s, off, x);
}

int main(int argc, char **argv)
{
    return STEPS_MAIN(argc, argv, "fragment-blocks", GOALS);
}
