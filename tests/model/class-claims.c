/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: the class of blocks that a file and its clone share (PROTOCOL 23.5 and 23.18).
 *
 * The file and the clone are renamed between a weak code, a strong code and the class default. The clone moves with its directory, so a
 * task updates its claim later. Only the last notice is kept. One storage node fetches notices, walks, restarts and runs rounds.
 *
 * Checked: a round gives up nothing unless what remains was safe enough for both users after its new stripe had been stored, and the node
 * never comes to rest while the data is not stored as it should be. A rename between the leader's answer and the deletion is not excluded,
 * because it has the same result as one just after the deletion.
 */
#include "model/steps.h"

enum class { NONE, WEAK, STRONG, DEFAULT }; /* in ascending order of safety; NONE also stands for an undecided class */
enum phase { IDLE, ASKED, STORED, CONFIRMED };
enum { RENAMES = 4 };
enum { GOAL_SEALED, GOAL_SPARED, GOAL_UPGRADED_BESIDE_DEFAULT, GOAL_WALKED, GOALS };
enum { CLAIM, UNDECIDED, NOTICE, GAP_WALKS, RECORD_LATE, ASK_AGAIN, DEFAULT_SPARES, SAFEST_STRIPE, STRIPE_CLASS, STAYS_LISTED };

static const struct model_rule rules[] = {
    [CLAIM] = {"claim", "the blocks get the safest class among their users"},
    [UNDECIDED] = {"undecided", "the leader names no class while a claim may be outdated"},
    [NOTICE] = {"notice", "a changed claim issues a notice"},
    [GAP_WALKS] = {"gap-walks", "a node that has missed a notice walks"},
    [RECORD_LATE] = {"record-late", "it records its position only after that walk"},
    [ASK_AGAIN] = {"ask-again", "a round asks for the class again before it gives anything up"},
    [DEFAULT_SPARES] = {"default-spares", "a round of the class default deletes no replicas"},
    [SAFEST_STRIPE] = {"safest-stripe", "a round of the class default keeps the safest stripe"},
    [STRIPE_CLASS] = {"stripe-class", "stripes of the class default move to the safest code among their users"},
    [STAYS_LISTED] = {"stays-listed", "the span stays listed if the leader cannot name that code"},
};

struct state {
    uint8_t file, clone, renames;
    uint8_t claim, task, notices;              /* the leader */
    uint8_t done, recorded, owes_walk, listed; /* the node's work list; only `recorded` and `listed` survive a restart */
    uint8_t phase, class, target, needed;      /* its round; the judge notes the least that was `needed` at some moment of it */
    uint8_t sealed, stripes, highest;          /* the data: a bit for each code that has a stripe, and the newest of those */
};

static unsigned safest_stripe(const struct state *s)
{
    return has(s->stripes, STRONG) ? STRONG : has(s->stripes, WEAK) ? WEAK : NONE;
}

static unsigned safest_code(unsigned a, unsigned b)
{
    return MAX(a == DEFAULT ? NONE : a, b == DEFAULT ? NONE : b);
}

static unsigned answer(const struct state *s, unsigned off)
{
    return s->task && ON(UNDECIDED) ? NONE : ON(CLAIM) ? MAX(s->file, s->claim) : s->file;
}

static void leader(const struct state *s, unsigned off, struct explorer *x)
{
    for (unsigned c = WEAK; c <= DEFAULT && s->renames < RENAMES; c++) {
        if (c != s->file)
            STEP((n.file = c, n.renames++, n.notices += c != DEFAULT), "the file moves into class %u", c);
        if (c != s->clone)
            STEP((n.clone = c, n.renames++, n.task = true), "the clone's directory moves into class %u", c);
    }
    if (s->task)
        STEP((n.task = false, n.claim = s->clone, n.notices += ON(NOTICE) && s->claim != s->clone), "the task updates the claim");
}

static void work_list(const struct state *s, unsigned off, struct explorer *x)
{
    if (s->notices == s->done + 1)
        STEP((n.done = s->notices, n.listed = true), "the node lists the file of a notice");
    if (s->notices > s->done + 1)
        STEP((n.done = s->notices, n.owes_walk = ON(GAP_WALKS)), "the node finds a gap in the notices");
    if (s->owes_walk) {
        STEP((n.owes_walk = false, n.listed = true), "the node walks");
        model_goal(x, GOAL_WALKED);
    }
    if (!s->owes_walk || !ON(RECORD_LATE))
        STEP(n.recorded = s->done, "the node records its position");
    STEP((n.done = s->recorded, n.owes_walk = false, n.listed |= s->phase != IDLE, n.phase = IDLE), "the node restarts");
}

static unsigned target_for(const struct state *s, unsigned off)
{
    const unsigned kept = ON(SAFEST_STRIPE) ? safest_stripe(s) : s->highest;

    if (s->class == WEAK || s->class == STRONG)
        return s->class;
    return kept && answer(s, off) == DEFAULT && ON(STRIPE_CLASS) ? MAX(kept, safest_code(s->file, s->claim)) : kept;
}

static void round_steps(const struct state *s, unsigned off, struct explorer *x)
{
    const bool migrates = s->class == WEAK || s->class == STRONG;
    const bool unsure = !migrates && answer(s, off) != DEFAULT && ON(STAYS_LISTED);
    const unsigned target = target_for(s, off);

    if (s->phase == IDLE && s->listed) /* An undecided span stays on the list. */
        STEP((n.phase = ASKED, n.class = answer(s, off), n.listed = !n.class), "the node asks for the class");
    if (s->phase == ASKED && !target)
        STEP(n.phase = IDLE, "the round has nothing to do");
    if (s->phase == ASKED && target)
        STEP((n.phase = STORED, n.target = n.highest = target, n.stripes |= bit(target), n.listed |= unsure), "it has a stripe %u", target);
    if (s->phase == STORED && migrates && ON(ASK_AGAIN) && answer(s, off) != s->class) {
        STEP((n.phase = IDLE, n.listed = true), "the round finds that the class has changed");
        model_goal(x, GOAL_SPARED);
    } else if (s->phase == STORED) {
        STEP((n.phase = CONFIRMED, n.needed = MAX(s->file, s->clone)), "the round decides to seal and drop");
    }
    if (s->phase == CONFIRMED) {
        const bool seals = migrates || !ON(DEFAULT_SPARES);
        const unsigned before = s->sealed ? safest_stripe(s) : DEFAULT, after = s->sealed || seals ? s->target : DEFAULT;

        if (after < before && after < s->needed)
            model_violation(x, "the data goes from class %u to %u, although a user had %u", before, after, s->needed);
        STEP((n.phase = IDLE, n.sealed |= seals, n.stripes = bit(s->target)), "the round seals and drops");
    }
}

static void judge_rest(const struct state *s, struct explorer *x)
{
    const unsigned due = MAX(s->file, s->clone);

    if (s->task || s->done != s->notices || s->owes_walk || s->listed || s->phase != IDLE)
        return;
    if (due == DEFAULT ? s->sealed && safest_stripe(s) < safest_code(s->file, s->clone) : !s->sealed || s->stripes != bit(due))
        model_violation(x, "the node rests, but the data is not stored as the classes %u and %u say", s->file, s->clone);
    if (s->sealed)
        model_goal(x, GOAL_SEALED);
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;

    if (!s->file) {
        STEP(n.file = n.clone = n.claim = DEFAULT, "a file and its clone are replicated");
        STEP((n.file = n.clone = n.claim = n.highest = WEAK, n.sealed = true, n.stripes = bit(WEAK)), "they are in the weak class");
        return;
    }
    leader(s, off, x);
    work_list(s, off, x);
    round_steps(s, off, x);
    judge_rest(s, x);
    if (s->phase == CONFIRMED && s->class == DEFAULT && s->sealed && s->stripes == (bit(WEAK) | bit(STRONG)))
        model_goal(x, GOAL_UPGRADED_BESIDE_DEFAULT);
}

int main(int argc, char **argv)
{
    return STEPS_MAIN(argc, argv, "class-claims", GOALS);
}
