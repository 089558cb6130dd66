/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: a disk that the cluster has given up returns its data (PROTOCOL 6.15 and 23.17). There are three separate scenarios.
 *
 * Fragments: a 2+1 stripe has lost positions 1 and 2, or all three, in an abandonment. Two old disks give their fragments at any time,
 * while the pause ends, vacancies are filled and the block is overwritten. Checked: no member deletes the last copy of a fragment that it
 * has accepted while the stub needs it. The goals are to read the stripe before a vacancy is filled, to complete it, and to delete it.
 *
 * Replicas: the old disk has version 1 of a block, and may have missed version 2. The one remaining replica has either version or none,
 * and may be corrupt. Checked: the disk never makes a read return a version that the replica did not have.
 *
 * A removed layout: a node returns with a fragment that no table names. Checked: it deletes no fragment that a stub may need.
 */
#include "model/steps.h"

enum { K = 2, WIDTH = 3 };
enum scenario { UNDECIDED, FRAGMENTS, REPLICAS, REMOVED_LAYOUT };
enum row { NO_ROW, PLACEHOLDER, INTACT };
enum member { VACANT, GAP, GAP_LISTED_NOTHING, GAP_LISTED_STRIPE, COMPLETE };
enum successor { NO_STRIPE, SILENTLY_CORRUPT, SOUND };
enum { GOAL_READ_WHILE_VACANT, GOAL_COMPLETED_AFTER_PAUSE, GOAL_COLLECTED, GOAL_REPAIRED, GOAL_LEFTOVER_DELETED, GOALS };
enum { HOST_HAS_ROW, HOST_KEEPS, NAMED_VERSION, NAMED_VERSION_LOST, NO_VOTE, LEFTOVER, LEFTOVER_READ, LEFTOVER_PAUSE };

static const struct model_rule rules[] = {
    [HOST_HAS_ROW] = {"host-has-row", "only a member with its own row for the stripe gets the fragment of a vacant position"},
    [HOST_KEEPS] = {"host-keeps", "that member is a former holder, and waits for a successor's confirmation"},
    [NAMED_VERSION] = {"named-version", "a block is given only to a replica that names its version"},
    [NAMED_VERSION_LOST] = {"named-version-lost", "a replica that has lost the version names none"},
    [NO_VOTE] = {"no-vote", "the old disk answers no read"},
    [LEFTOVER] = {"leftover", "a fragment of a removed layout stays while a stub has no other stripe"},
    [LEFTOVER_READ] = {"leftover-read", "the holders of that other stripe read their fragments"},
    [LEFTOVER_PAUSE] = {"leftover-pause", "no such fragment is deleted in a pause"},
};

struct state {
    uint8_t scenario, paused;
    /* Fragments. The member at a position has the number of that position. */
    uint8_t members[WIDTH], rows[WIDTH][WIDTH];
    uint8_t hosts[WIDTH]; /* for each old disk, the members that it has found fit to keep its fragment */
    uint8_t dead, given_late;
    /* Replicas. Version 0 is a hole. */
    uint8_t version, newest, corrupt, forgotten, in_flight, repaired;
    /* A removed layout. */
    uint8_t stub, successor, released, deleted;
};

/* ---- fragments ---- */

static unsigned copies(const struct state *s, unsigned p)
{
    unsigned n = 0;

    for (unsigned h = 0; h < WIDTH; h++)
        n += s->rows[h][p] == INTACT;
    return n;
}

static bool decodable(const struct state *s)
{
    return !!copies(s, 0) + !!copies(s, 1) + !!copies(s, 2) >= K;
}

static unsigned count_rows(const struct state *s)
{
    unsigned n = 0;

    for (unsigned i = 0; i < WIDTH * WIDTH; i++)
        n += s->rows[i / WIDTH][i % WIDTH] != NO_ROW;
    return n;
}

static bool looks_like_garbage(const struct state *s)
{
    for (unsigned h = 0; h < WIDTH; h++) {
        if (s->members[h] != VACANT && (s->members[h] != COMPLETE || s->rows[h][h] != NO_ROW))
            return false;
    }
    return true;
}

/* The disk's requests may arrive after the version has died, so these steps do not depend on that. */
static void old_disk(const struct state *s, unsigned p, unsigned off, struct explorer *x)
{
    if (s->members[p] != VACANT)
        STEP((n.rows[p][p] = INTACT, n.given_late |= !s->paused), "disk %u gives its fragment to its successor", p);
    for (unsigned h = 0; h < WIDTH && s->members[p] == VACANT; h++) {
        if (s->members[h] == VACANT)
            continue;
        if (ON(HOST_HAS_ROW))
            STEP((n.rows[h][h] = MAX(s->rows[h][h], (uint8_t)PLACEHOLDER), n.hosts[p] |= bit(h)), "disk %u gives member %u a row", p, h);
        if (has(s->hosts[p], h) || !ON(HOST_HAS_ROW))
            STEP((n.rows[h][p] = INTACT, n.given_late |= !s->paused), "member %u accepts the fragment of vacancy %u", h, p);
    }
}

static void host(const struct state *s, unsigned h, unsigned p, unsigned off, struct explorer *x)
{
    if (s->members[p] != VACANT && !looks_like_garbage(s))
        STEP(n.rows[p][p] = INTACT, "member %u hands fragment %u over", h, p);
    if (s->paused || !(s->rows[p][p] == INTACT || looks_like_garbage(s) || !ON(HOST_KEEPS)))
        return;
    if (!s->dead && copies(s, p) == 1)
        model_violation(x, "member %u deletes the last copy of fragment %u", h, p);
    STEP(n.rows[h][p] = NO_ROW, "member %u deletes fragment %u", h, p);
}

static void member(const struct state *s, unsigned h, struct explorer *x)
{
    if (s->members[h] == VACANT)
        STEP(n.members[h] = GAP, "a node fills vacancy %u", h);
    if (s->members[h] == GAP)
        STEP(n.members[h] = count_rows(s) ? GAP_LISTED_STRIPE : GAP_LISTED_NOTHING, "member %u lists the group", h);
    if (s->members[h] == GAP_LISTED_STRIPE)
        STEP((n.members[h] = COMPLETE, n.rows[h][h] = MAX(s->rows[h][h], (uint8_t)PLACEHOLDER)), "member %u records a placeholder", h);
    if (s->members[h] == GAP_LISTED_NOTHING)
        STEP(n.members[h] = COMPLETE, "member %u closes its gap", h);
    if (s->rows[h][h] == PLACEHOLDER && decodable(s))
        STEP(n.rows[h][h] = INTACT, "member %u rebuilds its fragment", h);
    if (s->dead && !s->paused)
        STEP(n.rows[h][h] = NO_ROW, "member %u gets a DROP", h);
}

static void fragments(const struct state *s, unsigned off, struct explorer *x)
{
    for (unsigned h = 0; h < WIDTH; h++) {
        member(s, h, x);
        if (h > 0)
            old_disk(s, h, off, x);
        for (unsigned p = 0; p < WIDTH; p++) {
            if (p != h && s->rows[h][p] == INTACT)
                host(s, h, p, off, x);
        }
    }
    STEP(n.paused = false, "the pause ends");
    STEP(n.dead = true, "the block is overwritten");
    if (decodable(s) && s->members[1] == VACANT && s->members[2] == VACANT)
        model_goal(x, GOAL_READ_WHILE_VACANT);
    if (s->given_late && count_rows(s) == WIDTH && s->rows[0][0] == INTACT && s->rows[1][1] == INTACT && s->rows[2][2] == INTACT)
        model_goal(x, GOAL_COMPLETED_AFTER_PAUSE);
    if (s->given_late && !count_rows(s))
        model_goal(x, GOAL_COLLECTED);
}

/* ---- replicas ---- */

static void replicas(const struct state *s, unsigned off, struct explorer *x)
{
    const bool wanted = s->forgotten ? !ON(NAMED_VERSION_LOST) : s->version == 1 || (s->version == 0 && !ON(NAMED_VERSION));

    if ((!s->corrupt && s->version != s->newest) || (!ON(NO_VOTE) && s->newest != 1))
        model_violation(x, "a read returns version 1 in place of version %u", s->newest);
    if (wanted)
        STEP(n.in_flight = true, "the old disk sends version 1");
    if (s->in_flight && (s->forgotten ? !ON(NAMED_VERSION_LOST) : s->version <= 1))
        STEP((n.version = 1, n.repaired = s->corrupt, n.corrupt = n.forgotten = false), "the replica stores version 1");
    STEP(n.corrupt = true, "the replica's block becomes corrupt");
    STEP(n.corrupt = n.forgotten = true, "the replica loses its index row");
    STEP((n.version = n.newest = 3, n.corrupt = n.forgotten = false), "a client writes version 3");
    if (s->repaired)
        model_goal(x, GOAL_REPAIRED);
}

/* ---- a removed layout ---- */

/* In a pause, a replica may lack its stub by accident. Only the operator who ends the pause gives that stub up. */
static void removed_layout(const struct state *s, unsigned off, struct explorer *x)
{
    const bool replaced = s->successor == SOUND || (s->successor == SILENTLY_CORRUPT && !ON(LEFTOVER_READ));

    if (s->deleted) {
        if (!s->dead && s->successor != SOUND)
            model_violation(x, "the node has deleted a fragment that a stub needs");
        model_goal(x, GOAL_LEFTOVER_DELETED);
        return;
    }
    if ((!s->stub || replaced || !ON(LEFTOVER)) && (!s->paused || !ON(LEFTOVER_PAUSE)))
        STEP(n.released = true, "the node finds that nothing needs its fragment");
    if (s->released)
        STEP(n.deleted = true, "the node deletes its fragment");
    STEP((n.stub = false, n.dead = true), "the block is overwritten");
    STEP((n.stub = false, n.paused = true, n.released = false), "the replicas are abandoned");
    if (s->paused)
        STEP((n.paused = false, n.dead = !s->stub), "the operator ends the pause");
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;

    if (s->scenario == FRAGMENTS) {
        fragments(s, off, x);
    } else if (s->scenario == REPLICAS) {
        replicas(s, off, x);
    } else if (s->scenario == REMOVED_LAYOUT) {
        removed_layout(s, off, x);
    } else {
        STEP((n.scenario = FRAGMENTS, n.paused = true), "all holders are abandoned");
        STEP((n.scenario = FRAGMENTS, n.paused = true, n.members[0] = COMPLETE, n.rows[0][0] = INTACT), "two holders are abandoned");
        for (unsigned v = 0; v <= 2; v++)
            STEP((n.scenario = REPLICAS, n.version = n.newest = v), "the cluster continues with version %u", v);
        for (unsigned other = NO_STRIPE; other <= SOUND; other++)
            STEP((n.scenario = REMOVED_LAYOUT, n.stub = true, n.successor = other), "a layout is removed");
    }
}

int main(int argc, char **argv)
{
    return STEPS_MAIN(argc, argv, "returning-disk", GOALS);
}
