/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: nothing is deleted in favor of a fragment that is silently corrupt (PROTOCOL 23.7 and 23.8).
 *
 * A 2+1 stripe is on nodes 0 to 2. Its encoder has died, so the source still exists: the replicas' bytes or an older stripe. Node 3 takes
 * position 0, and node 0 then rejoins at position 0 or 1. Two fragments may become corrupt, which is more than the code tolerates. That
 * happens at any time, except between an answer about the fragment and the decision that rests on it, which no rule can exclude.
 *
 * Checked: the source is deleted only if the stripe can be decoded, no node deletes a fragment that the members can neither supply nor
 * rebuild, and a new holder takes over with an intact fragment.
 */
#include "model/steps.h"

enum { K = 2, WIDTH = 3, NODES = 4, FAULTS = 2 };
enum epoch { FIRST, LEAVING, LEFT, REJOINING, REJOINED };
enum condition { ABSENT, INTACT, SILENTLY_CORRUPT, CORRUPT };
enum { GOAL_SAME_POSITION, GOAL_OTHER_POSITION, GOAL_HANDOVER, GOALS };
enum { READ_FIRST, READ_FIRST_PUT, READ_FIRST_KEPT, VERIFY_COPY, ASK_SUCCESSOR, ASK_SUCCESSOR_READ, ASK_SUCCESSOR_EPOCH, POSITION_KEY };

static const struct model_rule rules[] = {
    [READ_FIRST] = {"read-first", "a listing is no evidence for a SEAL or DROP"},
    [READ_FIRST_PUT] = {"read-first-put", "a repeated PUT is not acknowledged from the index"},
    [READ_FIRST_KEPT] = {"read-first-kept", "a new holder reads a fragment that it already has"},
    [VERIFY_COPY] = {"verify-copy", "a copied or rebuilt fragment must match its hash in the header"},
    [ASK_SUCCESSOR] = {"ask-successor", "a former holder asks the member at its fragment's position before it deletes"},
    [ASK_SUCCESSOR_READ] = {"ask-successor-read", "that member reads its fragment before it answers"},
    [ASK_SUCCESSOR_EPOCH] = {"ask-successor-epoch", "the answer is void once the former holder has another epoch"},
    [POSITION_KEY] = {"position-key", "a fragment does not overwrite one of another position"},
};

struct state {
    uint8_t started, epoch, rejoins_at, faults;
    uint8_t disk[NODES][WIDTH];
    uint8_t ready;           /* The new holder has reported its copy. */
    uint8_t confirmed;       /* the positions whose members have answered the encoder */
    uint8_t released[NODES]; /* the positions whose members have answered this former holder */
    uint8_t source_deleted;
};

static unsigned member(const struct state *s, unsigned p)
{
    return s->epoch == REJOINED && p == s->rejoins_at ? 0 : s->epoch >= LEFT && p == 0 ? 3 : p;
}

static bool in_transition(const struct state *s)
{
    return s->epoch == LEAVING || s->epoch == REJOINING;
}

static unsigned moving_position(const struct state *s)
{
    return s->epoch == LEAVING ? 0 : s->rejoins_at;
}

static bool passes(enum condition c, bool read)
{
    return c == INTACT || (c == SILENTLY_CORRUPT && !read);
}

static unsigned intact_copies(const struct state *s, unsigned p)
{
    unsigned count = 0;

    for (unsigned h = 0; h < NODES; h++)
        count += s->disk[h][p] == INTACT;
    return count;
}

/* Whether the members can supply the fragment of position @p, as a copy or by decoding. */
static bool obtainable(const struct state *s, unsigned p)
{
    unsigned sources = 0;

    for (unsigned q = 0; q < WIDTH; q++)
        sources |= s->disk[member(s, q)][q] == INTACT ? bit(q) : 0;
    return has(sources, p) || model_bits(sources) >= K;
}

static void check_deletion(const struct state *s, unsigned h, unsigned p, struct explorer *x)
{
    if (s->source_deleted && s->disk[h][p] == INTACT && intact_copies(s, p) == 1 && !obtainable(s, p))
        model_violation(x, "node %u deletes the last intact fragment %u, which cannot be rebuilt", h, p);
}

static void encoder(const struct state *s, unsigned off, struct explorer *x)
{
    STEP(n.confirmed = 0, "the encoder dies");
    for (unsigned p = 0; p < WIDTH; p++) {
        const unsigned h = member(s, p);

        if (passes(s->disk[h][p], ON(READ_FIRST)))
            STEP(n.confirmed |= bit(p), "node %u reports its fragment intact", h);
        if (passes(s->disk[h][p], ON(READ_FIRST_PUT)))
            STEP(n.confirmed |= bit(p), "node %u acknowledges a PUT of the fragment that it has", h);
        else
            STEP((n.confirmed |= bit(p), n.disk[h][p] = INTACT), "node %u stores a PUT", h);
        if (model_bits(s->confirmed) == WIDTH && !obtainable(s, p))
            model_violation(x, "a SEAL or DROP deletes the source of a stripe that cannot be decoded");
    }
    if (model_bits(s->confirmed) == WIDTH)
        STEP((n.source_deleted = true, n.confirmed = 0), "a SEAL or DROP deletes the source");
}

static void new_holder(const struct state *s, unsigned off, struct explorer *x)
{
    const unsigned h = s->epoch == LEAVING ? 3 : 0, p = moving_position(s);

    if (s->ready) {
        if (s->disk[h][p] != INTACT && obtainable(s, p))
            model_violation(x, "node %u takes over with a corrupt or missing fragment, although the members could supply it", h);
        STEP((n.epoch++, n.ready = false), "node %u takes over position %u", h, p);
        STEP(n.ready = false, "the report of node %u is lost", h);
    } else if (passes(s->disk[h][p], ON(READ_FIRST_KEPT))) {
        STEP(n.ready = true, "node %u reports the fragment that it already has", h);
    } else if (obtainable(s, p)) {
        if (p != 0 && !ON(POSITION_KEY))
            check_deletion(s, h, 0, x);
        STEP((n.disk[h][p] = INTACT, n.ready = true), "node %u obtains fragment %u", h, p);
        if (s->disk[member(s, p)][p] == SILENTLY_CORRUPT && !ON(VERIFY_COPY))
            STEP((n.disk[h][p] = SILENTLY_CORRUPT, n.ready = true), "node %u copies the corrupt fragment %u", h, p);
    }
}

static void former_holder(const struct state *s, unsigned h, unsigned p, unsigned off, struct explorer *x)
{
    const unsigned successor = member(s, p);

    if (has(s->released[h], p)) {
        check_deletion(s, h, p, x);
        STEP((n.disk[h][p] = ABSENT, n.released[h] &= ~bit(p)), "node %u deletes fragment %u", h, p);
        STEP(n.released[h] = 0, "node %u restarts", h);
    }
    if (h == successor || in_transition(s))
        return;
    if (!ON(ASK_SUCCESSOR))
        check_deletion(s, h, p, x);
    if (passes(s->disk[successor][p], ON(ASK_SUCCESSOR_READ)))
        STEP(n.released[h] |= bit(p), "node %u tells node %u that it has fragment %u", successor, h, p);
    if (s->disk[successor][p] == CORRUPT && s->disk[h][p] == INTACT) {
        STEP(n.disk[successor][p] = INTACT, "node %u hands fragment %u to node %u", h, p, successor);
        if (!obtainable(s, p))
            model_goal(x, GOAL_HANDOVER);
    }
}

static void decay(const struct state *s, unsigned h, unsigned p, struct explorer *x)
{
    unsigned deciding = s->confirmed | (s->ready ? bit(moving_position(s)) : 0);

    for (unsigned i = 0; i < NODES; i++)
        deciding |= s->released[i];
    if (s->disk[h][p] == INTACT && s->faults < FAULTS && !has(deciding, p))
        STEP((n.disk[h][p] = SILENTLY_CORRUPT, n.faults++), "fragment %u on node %u becomes corrupt", p, h);
    if (s->disk[h][p] == SILENTLY_CORRUPT)
        STEP(n.disk[h][p] = CORRUPT, "node %u finds fragment %u corrupt", h, p);
    if (s->disk[h][p] == CORRUPT && h == member(s, p) && obtainable(s, p))
        STEP(n.disk[h][p] = INTACT, "node %u repairs fragment %u", h, p);
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    unsigned fragments = 0, intact = 0;

    if (!s->started) {
        for (unsigned p = 0; p < 2; p++)
            STEP((n.started = true, n.rejoins_at = p, n.disk[0][0] = n.disk[1][1] = n.disk[2][2] = INTACT), "node 0 will rejoin at %u", p);
        return;
    }
    for (unsigned h = 0; h < NODES; h++) {
        for (unsigned p = 0; p < WIDTH; p++) {
            if (s->disk[h][p] == ABSENT)
                continue;
            fragments++;
            intact += s->disk[h][p] == INTACT;
            decay(s, h, p, x);
            former_holder(s, h, p, off, x);
        }
    }
    if (in_transition(s))
        new_holder(s, off, x);
    else if (s->epoch != REJOINED)
        STEP((n.epoch++, n.confirmed = 0, n.released[0] = ON(ASK_SUCCESSOR_EPOCH) ? 0 : s->released[0]), "a transition begins");
    else if (s->source_deleted && s->faults == FAULTS && fragments == WIDTH && intact == WIDTH)
        model_goal(x, s->rejoins_at == 0 ? GOAL_SAME_POSITION : GOAL_OTHER_POSITION);
    if (!in_transition(s) && !s->source_deleted)
        encoder(s, off, x);
}

int main(int argc, char **argv)
{
    return STEPS_MAIN(argc, argv, "fragment-corruption", GOALS);
}
