/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: a stripe is written to a 2+1 holder group while a new holder takes over a position (PROTOCOL 23.7 and 23.8).
 *
 * The stripe uses all positions, or is narrow (1+1). The planner may reassign the new holder. There may be a faulty encoder, power cuts,
 * one lost disk and a restore of the first map. Node i starts at position i.
 *
 * Checked: once the stripe counts as complete, the members can decode it.
 * Goal, for each plan and shape: a complete stripe outlives the transition, a lost disk and the restore.
 */
#include "model/steps.h"

enum { WIDTH = 3, NEWCOMER = 3, NODES = 4, STABLE = WIDTH };
enum parity { NOT_ENCODED, RIGHT, WRONG };
enum { VERIFY, DURABLE, ALL_FRAGMENTS, HOLDER_EPOCH, COMPLETE_COPY, OWN_POSITION, MOVE_FIRST, ADOPT_TABLES };

static const struct model_rule rules[] = {
    [VERIFY] = {"verify", "the encoder decodes through the parity before any PUT"},
    [DURABLE] = {"durable", "a holder acknowledges a fragment only after the sync"},
    [ALL_FRAGMENTS] = {"all-fragments", "a stripe is complete only with all its fragments, in both sets"},
    [HOLDER_EPOCH] = {"holder-epoch", "a holder acknowledges only under its present epoch"},
    [COMPLETE_COPY] = {"complete-copy", "a new holder skips a stripe only if a member at one of its positions lacks it"},
    [OWN_POSITION] = {"own-position", "a fragment counts only at the position for which it was made"},
    [MOVE_FIRST] = {"move-first", "a holder keeps its fragments until the group is stable without it"},
    [ADOPT_TABLES] = {"adopt-tables", "a restore takes the layouts from the nodes' map"},
};

struct group {
    uint8_t members[WIDTH];
    uint8_t filling; /* the new holder's position, or STABLE */
};

static const struct {
    unsigned last;
    struct group epochs[4];
} plans[] = {
    {2, {{{0, 1, 2}, STABLE}, {{0, 1, 2}, 0}, {{3, 1, 2}, STABLE}}},
    {3, {{{0, 1, 2}, STABLE}, {{0, 1, 2}, 0}, {{0, 1, 2}, 1}, {{0, 3, 2}, STABLE}}},
};
static const uint8_t shapes[] = {0x7, 0x3, 0x6}; /* the positions that the stripe uses */

struct state {
    uint8_t started, plan, shape;
    uint8_t epoch, ready, knows[NODES];
    uint8_t disk[NODES];    /* the bit of the fragment's position, or 0 */
    uint8_t unsynced, lost; /* sets of nodes */
    uint8_t parity, encoder_epoch, acks, complete, restored;
};

static const struct group *group_at(const struct state *s, unsigned epoch)
{
    return &plans[s->plan].epochs[epoch];
}

static unsigned data_fragments(const struct state *s)
{
    return model_bits(shapes[s->shape]) - 1;
}

static unsigned synced(const struct state *s, unsigned node)
{
    return has(s->unsynced, node) ? 0 : s->disk[node];
}

static void write_stripe(const struct state *s, unsigned off, struct explorer *x)
{
    const struct group *g = group_at(s, s->encoder_epoch);
    unsigned targets = 0;

    if (s->encoder_epoch < s->epoch)
        STEP((n.encoder_epoch = s->epoch, n.acks = 0), "the encoder starts again with the new map");
    for (unsigned i = 0; i <= WIDTH; i++) {
        const unsigned h = i < WIDTH ? g->members[i] : NEWCOMER, p = i < WIDTH ? i : g->filling;

        if (!has(shapes[s->shape], p))
            continue;
        targets++;
        if (has(s->lost | s->acks, h) || (s->knows[h] > s->encoder_epoch && ON(HOLDER_EPOCH)))
            continue;
        if (s->disk[h] == bit(p))
            STEP(n.acks |= bit(h), "node %u acknowledges", h);
        else
            STEP((n.disk[h] = bit(p), n.unsynced |= ON(DURABLE) ? 0 : bit(h)), "node %u stores fragment %u", h, p);
    }
    if (model_bits(s->acks) >= (ON(ALL_FRAGMENTS) ? targets : data_fragments(s)))
        STEP((n.complete = true, n.acks = n.encoder_epoch = 0, memset(n.knows, 0, NODES)), "the stripe is complete");
}

/* The new holder lists the members in @listed, which persist the epoch. */
static void fill(const struct state *s, unsigned listed, unsigned off, struct explorer *x)
{
    const unsigned p = group_at(s, s->epoch)->filling, used = shapes[s->shape];
    struct state done = *s;
    unsigned have = 0;

    done.ready = true;
    for (unsigned h = 0; h < NODES; h++) {
        if (has(listed | bit(NEWCOMER), h) && !s->complete)
            done.knows[h] = s->epoch;
        if (has(listed, h))
            have |= synced(s, h);
    }
    if (synced(s, NEWCOMER) && (s->disk[NEWCOMER] == bit(p) || !ON(OWN_POSITION)))
        model_emit(x, &done, "the new holder has a fragment already");
    else if (!has(used, p) || !subset(ON(COMPLETE_COPY) ? listed & used : listed, have))
        model_emit(x, &done, "the new holder lists nodes %#x and skips the stripe", listed);
    done.disk[NEWCOMER] = bit(p);
    done.unsynced &= ~bit(NEWCOMER);
    if (has(used, p) && (has(have, p) || model_bits(have) >= data_fragments(s)))
        model_emit(x, &done, "the new holder rebuilds fragment %u from nodes %#x", p, listed);
}

static void move(const struct state *s, unsigned off, struct explorer *x)
{
    const struct group *g = group_at(s, s->epoch);

    for (unsigned h = 0; h < WIDTH; h++) {
        if (g->members[h] != h || (g->filling == h && !ON(MOVE_FIRST)))
            STEP(n.disk[h] = 0, "node %u deletes its fragment", h);
        if (g->filling != STABLE && subset(s->lost, bit(h)))
            fill(s, (bit(WIDTH) - 1) & ~bit(h), off, x);
    }
    if (s->epoch < plans[s->plan].last && (s->ready || group_at(s, s->epoch + 1)->filling != STABLE))
        STEP((n.epoch++, n.ready = false), "epoch %u begins", n.epoch);
    if (s->epoch == plans[s->plan].last && s->complete)
        STEP(n.restored = true, "old metadata is restored");
}

static void check(const struct state *s, unsigned off, struct explorer *x)
{
    const struct group *g = group_at(s, s->restored && !ON(ADOPT_TABLES) ? 0 : s->epoch);
    unsigned found = s->disk[g->members[0]] | s->disk[g->members[1]] | s->disk[g->members[2]];

    if (s->parity == WRONG)
        found &= ~bit(has(shapes[s->shape], 2) ? 2 : 1);
    if (model_bits(found) < data_fragments(s))
        model_violation(x, "the stripe cannot be decoded");
    if (s->restored && s->lost)
        model_goal(x, s->plan * ARRAY_SIZE(shapes) + s->shape);
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;

    if (!s->started) {
        for (unsigned plan = 0; plan < ARRAY_SIZE(plans); plan++) {
            for (unsigned i = 0; i < ARRAY_SIZE(shapes); i++)
                STEP((n.started = true, n.plan = plan, n.shape = i), "plan %u, with a stripe at positions %#x", plan, shapes[i]);
        }
        return;
    }
    if (s->complete)
        check(s, off, x);
    else if (s->parity != NOT_ENCODED)
        write_stripe(s, off, x);
    else
        STEP(n.parity = ON(VERIFY) ? RIGHT : WRONG, "the encoder computes the %s parity", n.parity == RIGHT ? "right" : "wrong");
    for (unsigned h = 0; h < NODES; h++) {
        if (!s->lost)
            STEP((n.lost = bit(h), n.disk[h] = 0), "node %u loses its disk", h);
        if (has(s->unsynced, h))
            STEP((n.unsynced &= ~bit(h), n.disk[h] = 0), "node %u loses power", h);
    }
    move(s, off, x);
}

int main(int argc, char **argv)
{
    return STEPS_MAIN(argc, argv, "stripe-holders", ARRAY_SIZE(plans) * ARRAY_SIZE(shapes));
}
