/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: a restore finds the layout that has a sealed block, although some nodes are silent and others have old maps (PROTOCOL 23.10).
 *
 * A class is created, its 1+1 group moves to other nodes, and it is edited and then edited back, which makes three layouts. The block gets
 * a stripe in each, with ascending IDs. A node learns of a map only when a rule demands it, and the backup may be of any age. The replica
 * stands for the one in each write quorum that must answer a restore (1.10). Every possible restore is tried in every state, as one step.
 *
 * Checked: if the replica has a stub, a member of a restored layout has the stripe.
 */
#include "model/steps.h"

enum { M = 1, LAYOUTS = 3, HOLDERS = 5, REPLICA = HOLDERS };
enum { GOAL_EDITED_BACK, GOAL_OLD_MAP, GOALS };
enum { MAP_FIRST_SEAL, MAP_FIRST_DROP, SILENT, SILENT_CLOSED, SILENT_ADOPTED };

static const struct model_rule rules[] = {
    [MAP_FIRST_SEAL] = {"map-first-seal", "a replica persists the encoder's map before a SEAL"},
    [MAP_FIRST_DROP] = {"map-first-drop", "a holder persists the encoder's map before a DROP"},
    [SILENT] = {"adopt-tables-silent", "a restore refuses if more than m holders of a group are silent"},
    [SILENT_CLOSED] = {"adopt-tables-closed", "that includes the groups of closed layouts"},
    [SILENT_ADOPTED] = {"adopt-tables-newest", "the groups are those of the adopted map, not of the backup"},
};

/* The maps by epoch. The sets of nodes are C1 of each layout that exists, and C2 of the open one. */
static const struct {
    uint8_t open, members[LAYOUTS], next;
} maps[] = {
    {0, {0}, 0},          {0, {0x03}, 0},             {0, {0x03}, 0x0c},       {0, {0x0c}, 0},
    {1, {0x0c, 0x11}, 0}, {2, {0x0c, 0x11, 0x06}, 0}, {2, {0, 0x11, 0x06}, 0},
};

struct state {
    uint8_t epoch, knows[HOLDERS + 1];
    uint8_t stored[LAYOUTS]; /* sets of nodes */
    uint8_t complete;        /* the epochs under which the stripe of the open layout was completed */
    uint8_t sealed;
};

static void learn(struct state *s, unsigned nodes, unsigned epoch)
{
    for (unsigned h = 0; h <= REPLICA; h++) {
        if (has(nodes, h) && s->knows[h] < epoch)
            s->knows[h] = epoch;
    }
}

static unsigned newest_map(const struct state *s, unsigned nodes)
{
    unsigned epoch = 0;

    for (unsigned h = 0; h <= REPLICA; h++) {
        if (has(nodes, h) && s->knows[h] > epoch)
            epoch = s->knows[h];
    }
    return epoch;
}

static void encoder(const struct state *s, unsigned epoch, unsigned off, struct explorer *x)
{
    const unsigned open = maps[epoch].open, targets = maps[epoch].members[open] | maps[epoch].next;

    if (newest_map(s, targets) <= epoch)
        STEP((learn(&n, targets, epoch), n.stored[open] |= targets, n.complete |= bit(epoch)),
             "nodes %#x store the stripe of layout %u under map %u", targets, open, epoch);
    if (!has(s->complete, epoch))
        return;
    STEP((learn(&n, ON(MAP_FIRST_SEAL) ? bit(REPLICA) : 0, epoch), n.sealed = true), "a SEAL from map %u arrives", epoch);
    for (unsigned l = 0; l < open; l++) {
        for (unsigned h = 0; h < HOLDERS; h++) {
            if (has(s->stored[l] & maps[epoch].members[l], h))
                STEP((learn(&n, ON(MAP_FIRST_DROP) ? bit(h) : 0, epoch), n.stored[l] &= ~bit(h)),
                     "a DROP from map %u deletes the fragment of layout %u on node %u", epoch, l, h);
        }
    }
}

/* Only layout 0 moves and is removed. */
static void change_map(const struct state *s, struct explorer *x)
{
    const unsigned members = maps[s->epoch].members[0], next = maps[s->epoch].next;

    for (unsigned h = 0; h < HOLDERS; h++) {
        if (next && has(members, h))
            STEP((learn(&n, next | bit(h), s->epoch), n.stored[0] |= has(s->stored[0], h) ? next : 0, n.epoch++),
                 "nodes %#x copy from node %u and take over in map %u", next, h, n.epoch);
        if (!next && members && has(s->stored[0] & ~members, h))
            STEP((learn(&n, bit(h), s->epoch), n.stored[0] &= ~bit(h)), "the former holder %u deletes its fragment", h);
    }
    if (next || s->epoch == ARRAY_SIZE(maps) - 1)
        return;
    if (maps[s->epoch + 1].members[0])
        STEP(n.epoch++, "map %u is committed", n.epoch);
    else if (!(s->stored[0] & members))
        STEP((learn(&n, members, s->epoch), n.epoch++), "layout 0 is removed in map %u", n.epoch);
}

static void restore(const struct state *s, unsigned backup, unsigned silent, unsigned off, struct explorer *x)
{
    const unsigned theirs = newest_map(s, ~silent), adopted = MAX(backup, theirs), judged = ON(SILENT_ADOPTED) ? adopted : backup;
    unsigned found = 0;

    for (unsigned l = 0; l < LAYOUTS; l++) {
        if (ON(SILENT) && (l == maps[judged].open || ON(SILENT_CLOSED)) && model_bits(maps[judged].members[l] & silent) > M)
            return;
        found |= s->stored[l] & maps[adopted].members[l] ? bit(l) : 0;
    }
    if (!found)
        model_violation(x, "a restore of map %u without nodes %#x takes map %u, whose holders lack the stripe", backup, silent, adopted);
    if (silent && !backup && found == bit(LAYOUTS - 1))
        model_goal(x, GOAL_EDITED_BACK);
    if (adopted < newest_map(s, silent))
        model_goal(x, GOAL_OLD_MAP);
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;

    for (unsigned epoch = 1; epoch <= s->epoch; epoch++)
        encoder(s, epoch, off, x);
    change_map(s, x);
    for (unsigned backup = 0; backup <= s->epoch && s->sealed; backup++) {
        for (unsigned silent = 0; silent < bit(HOLDERS); silent++)
            restore(s, backup, silent, off, x);
    }
}

int main(int argc, char **argv)
{
    return STEPS_MAIN(argc, argv, "layout-restore", GOALS);
}
