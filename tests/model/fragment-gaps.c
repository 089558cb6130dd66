/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: when a member's lack of a fragment proves that the stripe is not needed (PROTOCOL 23.8).
 *
 * A full or narrow stripe is written to a 2+1 group, whose members are replaced any number of times. A transition is one step here, because
 * stripe-holders.c covers its races. Fragments become unreadable and readable again, and index rows are lost, without limit. Once, either
 * a row of a complete stripe is lost together with its file, or up to two members are abandoned and empty nodes take their positions.
 * A lost row takes its copy of the header with it, until the fragment is readable again or another node supplies the header.
 *
 * A complete stripe is needed by stubs, which may appear until its encoder has given up, and be overwritten or striped again at any time.
 *
 * Checked: no new holder skips a needed stripe that the members could supply, and nobody deletes a fragment of one as garbage.
 */
#include "model/steps.h"

enum { K = 2, WIDTH = 3, ALL = 7 };
enum { GOAL_SKIPPED, GOAL_RECORDED, GOAL_COLLECTED, GOAL_REPAIRED, GOAL_TORN_DELETED, GOAL_UNUSED_DELETED, GOAL_UNNEEDED_DELETED, GOALS };
enum {
    ROW_STAYS, ROW_STAYS_LOST, GAP, GAP_TRACE, GAP_QUORUM, GAP_UNFILLED, RESUME_ALL, NO_HEADER, NO_HEADER_ROW, NO_HEADER_LATE, NO_STUB
};

static const struct model_rule rules[] = {
    [ROW_STAYS] = {"row-stays", "a corrupt fragment keeps its row"},
    [ROW_STAYS_LOST] = {"row-stays-lost", "a new holder records a placeholder for a fragment that it cannot rebuild"},
    [GAP] = {"gap", "the listing of a member with a gap does not count"},
    [GAP_TRACE] = {"gap-trace", "a fragment file without a row gets a placeholder"},
    [GAP_QUORUM] = {"gap-quorum", "a gap closes only after k members without one, or all, were listed"},
    [GAP_UNFILLED] = {"gap-unfilled", "a node that became a member without copying has a gap"},
    [RESUME_ALL] = {"resume-all", "the pause ends only after the former holders have handed over their stripes"},
    [NO_HEADER] = {"no-header", "a stripe without a header is incomplete only if k members have neither a row nor a gap"},
    [NO_HEADER_ROW] = {"no-header-row", "a stripe without a header gets a placeholder at any position"},
    [NO_HEADER_LATE] = {"no-header-late", "a row without a header is deleted only after its encoder has given up"},
    [NO_STUB] = {"no-stub", "a complete stripe without a header is deleted only if no stub needs it and no SEAL is under way"},
};

static const uint8_t shapes[] = {0x7, 0x3};

struct state {
    /* These are sets of positions. A row without a readable fragment is a placeholder. */
    uint8_t used, acks, rows, headers, files, readable, gaps;
    uint8_t former; /* A former holder still has the fragment. */
    uint8_t owed;   /* It had that when the pause began, and has not handed it over. */
    uint8_t complete, wiped, paused;
    uint8_t sealing, stubs; /* A SEAL is under way, and a stub is in no other stripe. */
};

static bool needed(const struct state *s)
{
    return s->sealing || s->stubs;
}

static void store(struct state *s, unsigned p)
{
    s->rows |= bit(p);
    s->headers |= bit(p);
    s->files |= bit(p);
    s->readable |= bit(p);
}

static void erase(struct state *s, unsigned positions)
{
    s->rows &= ~positions;
    s->headers &= ~positions;
    s->files &= ~positions;
    s->readable &= ~positions;
}

static bool obtainable(const struct state *s, unsigned p, unsigned from)
{
    return has(s->readable & from, p) || model_bits(s->readable & from) >= model_bits(s->used) - 1;
}

static unsigned witnesses(const struct state *s, unsigned listed, unsigned off)
{
    return ON(GAP) ? listed & ~s->gaps : listed;
}

static bool incomplete(const struct state *s, unsigned listed, unsigned off)
{
    const unsigned lacking = witnesses(s, listed, off) & ~s->rows;

    return s->headers & listed ? lacking & s->used : model_bits(lacking) >= (ON(NO_HEADER) ? K : K - 1);
}

/* Gives placeholders to those of @positions that the stripe may use, as far as a node with or without its @header knows. */
static void record(struct state *s, unsigned positions, bool header, unsigned off)
{
    s->headers |= header ? positions & s->used : 0;
    s->rows |= header ? positions & s->used : ON(NO_HEADER_ROW) ? positions : 0;
}

static void faults(const struct state *s, unsigned p, unsigned off, struct explorer *x)
{
    if (!has(s->files, p))
        return;
    STEP((n.readable ^= bit(p), n.headers |= bit(p)), "fragment %u becomes %s", p, has(n.readable, p) ? "readable again" : "unreadable");
    if (!has(s->readable, p) && !ON(ROW_STAYS))
        STEP(erase(&n, bit(p)), "member %u deletes its corrupt fragment", p);
    STEP((n.gaps |= bit(p), n.readable &= ~bit(p), n.headers &= ~bit(p), erase(&n, ON(GAP_TRACE) ? 0 : bit(p))),
         "member %u loses its row", p);
    if (s->complete && !s->wiped)
        STEP((n.gaps |= bit(p), n.wiped = true, erase(&n, bit(p))), "member %u loses its row and its file", p);
}

static void transition(const struct state *s, unsigned p, unsigned listed, unsigned off, struct explorer *x)
{
    struct state n = *s;

    n.former |= s->files & bit(p);
    n.gaps &= ~bit(p);
    n.acks = 0;
    erase(&n, bit(p));
    if (!has(s->used, p) && s->headers & listed) {
        model_emit(x, &n, "a new holder takes the unused position %u", p);
    } else if (obtainable(s, p, listed)) {
        store(&n, p);
        model_emit(x, &n, "a new holder rebuilds fragment %u", p);
    } else if (incomplete(s, listed, off)) {
        if (needed(s) && has(s->used, p) && obtainable(s, p, ALL))
            model_violation(x, "the new holder of position %u lists members %#x and skips a complete stripe", p, listed);
        if (s->rows & listed && listed != ALL)
            model_goal(x, GOAL_SKIPPED);
        model_emit(x, &n, "the new holder of position %u skips the stripe", p);
    } else { /* It does so when all members have answered, or one has found the stripe salvaged. Safety depends on neither. */
        record(&n, ON(ROW_STAYS_LOST) ? bit(p) : 0, s->headers & listed, off);
        model_goal(x, GOAL_RECORDED);
        model_emit(x, &n, "a new holder takes position %u, whose fragment is lost", p);
    }
}

static void repair(const struct state *s, unsigned p, unsigned off, struct explorer *x)
{
    if (has(s->used & s->rows & ~s->readable, p) && (obtainable(s, p, ALL) || has(s->former, p))) {
        STEP(store(&n, p), "fragment %u is rebuilt or handed over", p);
        if (s->paused && s->complete && !has(s->files, p))
            model_goal(x, GOAL_REPAIRED);
    }
    if (!has(s->former, p) || s->paused)
        return;
    if (has(s->readable, p))
        STEP(n.former &= ~bit(p), "a former holder deletes fragment %u, which its successor has read", p);
    if (!s->rows && witnesses(s, ALL, off) == ALL) {
        if (needed(s))
            model_violation(x, "a former holder deletes fragment %u of a complete stripe that no member knows", p);
        model_goal(x, GOAL_COLLECTED);
        STEP(n.former &= ~bit(p), "a former holder deletes fragment %u, whose stripe no member knows", p);
    }
}

static void without_header(const struct state *s, unsigned p, unsigned off, struct explorer *x)
{
    if (!has(s->rows & ~s->headers, p))
        return;
    if (has(s->used, p) && (s->headers || s->former))
        STEP(n.headers |= bit(p), "member %u gets the header from another node", p);
    if (s->paused || witnesses(s, ALL, off) != ALL)
        return;
    if (s->headers ? has(s->used, p) : !incomplete(s, ALL, off) && (s->stubs || (s->sealing && ON(NO_STUB))))
        return;
    if (needed(s) && has(s->files, p))
        model_violation(x, "member %u deletes its fragment of a complete stripe without a header", p);
    model_goal(x, s->headers ? GOAL_UNUSED_DELETED : incomplete(s, ALL, off) ? GOAL_TORN_DELETED : GOAL_UNNEEDED_DELETED);
    STEP((erase(&n, bit(p)), n.acks &= ON(NO_HEADER_LATE) ? ~bit(p) : ALL), "member %u deletes its row, which has no header", p);
}

static void close_gap(const struct state *s, unsigned p, unsigned listed, unsigned off, struct explorer *x)
{
    const bool header = s->headers & listed;
    const bool needs_row = !has(s->rows, p) && s->rows & listed && (header || !incomplete(s, listed, off));

    STEP((n.gaps &= ~bit(p), record(&n, needs_row ? bit(p) : 0, header, off)), "member %u lists %#x and closes its gap", p, listed);
}

static void listings(const struct state *s, unsigned p, unsigned off, struct explorer *x)
{
    for (unsigned listed = 1; listed <= ALL; listed++) {
        const unsigned count = model_bits(witnesses(s, listed, off));

        if (count >= K)
            transition(s, p, listed, off, x);
        if (has(s->gaps, p) && (listed == ALL || count >= (ON(GAP_QUORUM) ? K : K - 1)))
            close_gap(s, p, listed, off, x);
    }
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;

    if (!s->used) {
        for (unsigned i = 0; i < ARRAY_SIZE(shapes); i++)
            STEP(n.used = shapes[i], "the stripe uses positions %#x", n.used);
        return;
    }
    for (unsigned p = 0; p < WIDTH; p++) {
        if (has(s->used, p) && !s->complete)
            STEP((store(&n, p), n.acks |= bit(p)), "member %u acknowledges a PUT", p);
        faults(s, p, off, x);
        repair(s, p, off, x);
        without_header(s, p, off, x);
        listings(s, p, off, x);
    }
    if (s->acks == s->used)
        STEP((n.complete = n.sealing = true, n.acks = 0), "the stripe is complete");
    if (s->sealing)
        STEP((n.sealing = false, n.stubs = true), "the SEAL arrives");
    if (s->stubs)
        STEP(n.stubs = false, "the stubs are overwritten or striped again");
    for (unsigned lost = 1; lost < ALL && !s->wiped; lost++)
        STEP((erase(&n, lost), n.gaps |= ON(GAP_UNFILLED) ? lost : 0, n.wiped = n.paused = true, n.acks = 0, n.owed = s->former),
             "members %#x are abandoned", lost);
    if (s->paused && s->owed)
        STEP((record(&n, ALL, true, off), n.owed = 0), "the former holders give the members the rows that they lack");
    if (s->paused && s->owed && !s->headers)
        STEP((record(&n, ALL, false, off), n.owed = 0), "former holders without the header give the members placeholders");
    if (s->paused && !(s->owed && ON(RESUME_ALL)))
        STEP((n.paused = false, n.owed = 0), "the operator ends the pause");
}

int main(int argc, char **argv)
{
    return STEPS_MAIN(argc, argv, "fragment-gaps", GOALS);
}
