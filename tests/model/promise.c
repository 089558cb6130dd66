/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: nothing is given up if the data would then survive fewer losses than promised (PROTOCOL 6.14).
 *
 * One block has replicas in three zones, and gets a 2+1 stripe on five nodes, of which two zones have two. Any node may go down and come
 * back, one disk may be lost, and one node may be drained or short of space. The planner moves any position to any node that the rules
 * allow, three times. A SEAL or a former holder's deletion takes effect at any time after its evidence was gathered, or never.
 *
 * Checked: no deletion leaves the block unable to survive the loss of a zone, unless a disk was lost after the evidence was gathered; and
 * no move of a working member crowds the group. The rules use the product's survival_at(), and the check counts for itself.
 */
#include "common/wire/survival.h"
#include "model/explore.h"

enum { NODES = 5, ZONES = 3, WIDTH = 3, K = 2, MOVES_MAX = 3, NONE = 0xff };
static const uint32_t zone_of[NODES] = {0, 1, 2, 0, 2};

enum { OFF_SEAL = 1 << 0, OFF_MOVE = 1 << 1, OFF_SPREAD = 1 << 2, OFF_DRAIN = 1 << 3 };

static const struct model_rule rules[] = {
    {"seal", "replicas give way only to a stripe that keeps the promise"},
    {"move", "a working member moves only if the group keeps its promise"},
    {"spread-first", "a former holder waits while the group breaks its promise"},
    {"no-exceptions", "it also waits if it is drained or short of space"},
};

enum { GOAL_SEALED, GOAL_DRAINED, GOAL_SPREAD_AGAIN, GOALS };

struct state {
    uint8_t members[WIDTH], moving, newcomer; /* `moving` is a position, or NONE. */
    uint8_t fragments[NODES];                 /* a bit for each position */
    uint8_t down, lost, hurried;              /* nodes, or NONE */
    uint8_t replicated, sealing, was_crowded, moves;
    uint8_t deleter, deleted; /* a node and the position that it has decided to delete, or NONE */
};

static bool answers(const struct state *s, unsigned node)
{
    return node != s->down && node != s->lost;
}

/* What the group survives with @node at @position, which may be NONE. */
static int group_survives(const struct state *s, unsigned position, unsigned node, bool only_answering)
{
    struct domains members[WIDTH];
    uint32_t n = 0;

    for (unsigned p = 0; p < WIDTH; p++) {
        const unsigned member = p == position ? node : s->members[p];

        if (p == position || (member != s->lost && (!only_answering || member != s->down)))
            members[n++].of[DOMAIN_ZONE] = zone_of[member];
    }
    return survival_at(members, n, K, DOMAIN_ZONE);
}

static bool block_survives_a_zone(const struct state *s)
{
    for (unsigned zone = 0; zone < ZONES && !s->replicated; zone++) {
        unsigned left = 0;

        for (unsigned node = 0; node < NODES; node++)
            left |= zone_of[node] == zone ? 0 : s->fragments[node];
        if (model_bits(left) < K)
            return false;
    }
    return true;
}

static void give_up(const struct state *s, const struct state *n, struct explorer *x, const char *what)
{
    if (block_survives_a_zone(s) && !block_survives_a_zone(n))
        model_violation(x, "%s, and the loss of one zone would now destroy the block", what);
    model_emit(x, n, "%s", what);
}

static void faults(const struct state *s, struct explorer *x)
{
    for (unsigned node = 0; node < NODES; node++) {
        struct state n = *s;

        n.down = s->down == node ? NONE : node;
        if (s->down == NONE || s->down == node)
            model_emit(x, &n, "node %u %s", node, s->down == node ? "comes back" : "goes down");
        n = *s;
        n.hurried = node;
        if (s->hurried == NONE)
            model_emit(x, &n, "node %u is drained or short of space", node);
        n = *s;
        n.lost = node;
        n.fragments[node] = n.sealing = 0; /* No rule can protect from a loss that follows the evidence. */
        n.deleter = n.deleted = NONE;
        if (s->lost == NONE)
            model_emit(x, &n, "node %u loses its disk", node);
    }
}

static bool is_member(const struct state *s, unsigned node)
{
    return memchr(s->members, (int)node, WIDTH) != NULL;
}

static void start_moves(const struct state *s, unsigned off, struct explorer *x)
{
    for (unsigned p = 0; p < WIDTH; p++) {
        for (unsigned node = 0; node < NODES; node++) {
            const bool working = answers(s, s->members[p]);
            const bool weakens = group_survives(s, p, node, false) < group_survives(s, NONE, NONE, false);
            struct state n = *s;

            if (is_member(s, node) || !answers(s, node) || node == s->hurried || (working && weakens && !(off & OFF_MOVE)))
                continue;
            if (working && weakens)
                model_violation(x, "position %u leaves a working node and crowds the group", p);
            n.moving = p;
            n.newcomer = node;
            if (s->deleter == node) /* The new epoch voids its evidence, as fragment-corruption.c shows. */
                n.deleter = n.deleted = NONE;
            model_emit(x, &n, "position %u starts to move to node %u", p, node);
        }
    }
}

static void end_move(const struct state *s, struct explorer *x)
{
    struct state n = *s;
    unsigned readable = 0, stored = 0;

    for (unsigned p = 0; p < WIDTH; p++) {
        stored |= s->fragments[s->members[p]] & 1U << p;
        readable |= answers(s, s->members[p]) ? s->fragments[s->members[p]] & 1U << p : 0;
    }
    n.moving = n.newcomer = NONE;
    model_emit(x, &n, "the move is cancelled");
    if (!answers(s, s->newcomer) || (stored && model_bits(readable) < K))
        return;
    n.members[s->moving] = s->newcomer;
    n.moves++;
    n.fragments[s->newcomer] |= stored ? 1U << s->moving : 0;
    n.was_crowded = n.was_crowded || (!s->replicated && s->lost == NONE && group_survives(&n, NONE, NONE, false) < 1);
    model_emit(x, &n, "node %u has copied its fragment, and the move ends", s->newcomer);
}

static void encode(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    n.replicated = n.sealing = 0;
    if (s->sealing)
        give_up(s, &n, x, "the replicas give up their bytes");
    n = *s;
    for (unsigned p = 0; p < WIDTH; p++) {
        if (!s->replicated || s->moving != NONE || !answers(s, s->members[p]))
            return;
        n.fragments[s->members[p]] |= 1U << p;
    }
    n.sealing = s->sealing || group_survives(s, NONE, NONE, true) >= 1 || (off & OFF_SEAL);
    model_emit(x, &n, "an encoder stores the stripe%s", n.sealing ? ", and sends SEAL" : "");
}

static void retire(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    if (s->deleter != NONE) {
        n.fragments[s->deleter] &= ~(1U << s->deleted);
        n.deleter = n.deleted = NONE;
        give_up(s, &n, x, "the former holder deletes its fragment");
        return;
    }
    for (unsigned code = 0; code < NODES * WIDTH && s->moving == NONE; code++) {
        const unsigned node = code / WIDTH, p = code % WIDTH, successor = s->members[p];
        const bool exempt = (off & OFF_SPREAD) || ((off & OFF_DRAIN) && node == s->hurried);

        if (node == successor || !answers(s, node) || !answers(s, successor) || !((s->fragments[node] & s->fragments[successor]) >> p & 1))
            continue;
        if (zone_of[node] != zone_of[successor] && group_survives(s, NONE, NONE, true) < 1 && !exempt)
            continue;
        n.deleter = node;
        n.deleted = p;
        model_emit(x, &n, "node %u decides to delete its fragment %u, which node %u has confirmed", node, p, successor);
    }
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    unsigned stored = 0;

    for (unsigned node = 0; node < NODES; node++)
        stored += model_bits(s->fragments[node]);
    if (!s->replicated)
        model_goal(x, GOAL_SEALED);
    if (!s->replicated && s->hurried == 0 && s->lost == NONE && !s->fragments[0])
        model_goal(x, GOAL_DRAINED);
    if (s->was_crowded && s->lost == NONE && stored == WIDTH)
        model_goal(x, GOAL_SPREAD_AGAIN);
    faults(s, x);
    if (s->moving != NONE)
        end_move(s, x);
    else if (s->moves < MOVES_MAX)
        start_moves(s, off, x);
    encode(s, off, x);
    retire(s, off, x);
}

static void init(void *state)
{
    *(struct state *)state = (struct state){.members = {0, 1, 2}, .moving = NONE, .newcomer = NONE, .down = NONE, .lost = NONE,
                                            .hurried = NONE, .replicated = 1, .deleter = NONE, .deleted = NONE};
}

int main(int argc, char **argv)
{
    static const struct model m = {.name = "promise", .state_size = sizeof(struct state), .rules = rules, .n_rules = ARRAY_SIZE(rules),
                                   .init = init, .expand = expand, .n_goals = GOALS};

    return model_main(argc, argv, &m);
}
