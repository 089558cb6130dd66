/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: acknowledged losses (PROTOCOL 4.18).
 *
 * One node has two chunks, and the first has lost a block. An operator acknowledges the losses that exist, or empties the list, at any
 * time. The node fetches the list and reviews its chunks in several steps. Its reports of further corruption arrive at any later time or
 * never, and so do the leader's replies. In one story the first chunk loses a second block, and the node may crash between any two steps.
 * In the other, the second chunk is lost and deleted, which leaves nothing that the node has to remember.
 *
 * Checked: if a heartbeat makes the leader call the node's losses acknowledged, each lost block was acknowledged with the list that the
 * node was last told of. From every state, an acknowledgement after which nothing more was found ends up being shown.
 *
 * A list names chunks rather than blocks, so two cases are excused: further corruption that is found after the operator's search and before
 * the node has been told of that list, and a crash after a checkpoint has saved the corruption and before the node has saved its report.
 *
 * Abstracted: the status needs the word of every node that is up, so one node is the worst case. Unreadable spans behave like chunks.
 */
#include "model/steps.h"

enum { CHUNKS = 2, STAMPS = 3, UNHEARD = STAMPS, NO_STAMP };
enum { UNLISTED, CURRENT, RESET, REPORT, FETCHING, EARLY, SAVED, OWN_REPORT, STAMPED, REVIEW_AGAIN, RETRY };
enum { GOAL_SHOWN, GOAL_EMPTIED, GOAL_SHOWN_AGAIN, GOALS };

static const struct model_rule rules[] = {
    [UNLISTED] = {"unlisted", "a loss outside the list voids the last review at once"},
    [CURRENT] = {"current", "so does a new stamp, even if its list cannot be fetched"},
    [RESET] = {"reset", "a void result stays void while the next review runs"},
    [REPORT] = {"report", "the node reports further corruption of a listed chunk"},
    [FETCHING] = {"fetching", "it reports any corruption while it has not fetched the newest list"},
    [EARLY] = {"early", "and any that it finds before the first reply to a heartbeat"},
    [SAVED] = {"saved", "it saves that report"},
    [OWN_REPORT] = {"own-report", "it does not rely on a list that it has reported as outdated"},
    [STAMPED] = {"stamped", "the report empties only the list that it names"},
    [REVIEW_AGAIN] = {"review-again", "the node reviews its losses again when they change"},
    [RETRY] = {"retry", "and after a failed fetch, even if it turns out to have the newest list"},
};

enum story { UNTOLD, FURTHER_BLOCK, OTHER_CHUNK };
enum review { RESTING, ASKING, AT_FIRST, AT_SECOND };

/* What a crash clears. The names are those of struct loss_review. */
struct memory {
    uint8_t heard, newest, list, outdated;
    uint8_t changed, covered, unlisted;
    uint8_t review, all;
    uint8_t found[CHUNKS], lost; /* the corrupt blocks of each chunk, and the chunks whose repair has given up */
    uint8_t reply, answer;       /* the stamp in flight for a heartbeat and for a fetch, or NO_STAMP */
};

struct state {
    uint8_t story;
    uint8_t stamp, lists[STAMPS][CHUNKS]; /* A list names the chunks for which the operator has seen any lost blocks. */
    uint8_t reported, emptying;           /* A report that empties this list has been sent, and the leader's entry is in flight. */
    uint8_t corrupt[CHUNKS], deleted;
    uint8_t saved_found, saved_outdated; /* The former is about the first chunk. */
    struct memory m;
    uint8_t excused, owed; /* for the checks: a set of stamps, and whether the status has to show the last acknowledgement */
};

/* ---- the node ---- */

static bool is_listed(const struct state *s, unsigned c)
{
    return s->lists[s->m.list][c] > 0;
}

static unsigned report_of(const struct memory *m)
{
    return m->outdated == m->newest ? m->outdated : 0;
}

static bool is_reporting(const struct state *s, unsigned off)
{
    return report_of(&s->m) && (report_of(&s->m) == s->stamp || !ON(STAMPED));
}

static bool is_covered(const struct memory *m, unsigned off)
{
    return m->covered && !(m->unlisted && ON(UNLISTED)) && (m->list == m->newest || !ON(CURRENT)) && !(report_of(m) && ON(OWN_REPORT));
}

static void set_lost(struct state *n, unsigned c, bool lost)
{
    if (has(n->m.lost, c) == lost)
        return;
    n->m.lost ^= bit(c);
    n->m.changed = 1;
    n->m.unlisted |= lost && !is_listed(n, c);
}

static void find(struct state *n, unsigned c, unsigned blocks, unsigned off)
{
    struct memory *m = &n->m;
    const unsigned told = m->heard ? m->newest : m->reply != NO_STAMP ? m->reply : n->stamp;

    m->found[c] = n->corrupt[c] = blocks;
    set_lost(n, c, false);
    n->owed = 0;
    n->excused |= bit(n->stamp + 1) - bit(told + 1);
    if (!m->heard && ON(EARLY))
        m->outdated = UNHEARD;
    else if (m->heard && (m->list != m->newest ? ON(FETCHING) : is_listed(n, c) && ON(REPORT)))
        m->outdated = m->newest;
}

static void on_reply(struct memory *m)
{
    m->heard = 1;
    m->newest = m->reply;
    m->reply = NO_STAMP;
    if (m->outdated == UNHEARD)
        m->outdated = m->newest;
}

static bool review_is_due(const struct memory *m, unsigned off)
{
    return m->review == RESTING && (m->list != m->newest || (m->newest && m->changed && ON(REVIEW_AGAIN)));
}

static void walk_begin(struct memory *m)
{
    m->changed = m->unlisted = 0;
    m->review = AT_FIRST;
    m->all = 1;
}

/* Returns false if there is nothing to do. */
static bool review_step(struct state *n, unsigned off)
{
    struct memory *m = &n->m;

    if (review_is_due(m, off)) {
        m->covered = ON(RESET) ? is_covered(m, off) : m->covered;
        m->changed |= ON(RETRY);
        m->review = ASKING;
        if (m->list == m->newest)
            walk_begin(m);
    } else if (m->review == ASKING && m->answer == NO_STAMP) {
        m->answer = n->stamp;
    } else if (m->review == ASKING) {
        m->list = m->answer;
        m->answer = NO_STAMP;
        walk_begin(m);
    } else if (m->review == AT_FIRST) {
        m->all = !has(m->lost, 0) || is_listed(n, 0);
        m->review = AT_SECOND;
    } else if (m->review == AT_SECOND) {
        m->covered = m->all && (!has(m->lost, 1) || is_listed(n, 1));
        m->review = RESTING;
        m->all = 0;
    } else {
        return false;
    }
    return true;
}

static void crash(struct state *n, unsigned off)
{
    if (ON(SAVED) && n->saved_found > 1 && n->m.outdated != n->saved_outdated)
        n->excused |= bit(n->stamp + 1) - 1;
    n->m = (struct memory){.outdated = n->saved_outdated, .found = {n->saved_found}, .reply = NO_STAMP, .answer = NO_STAMP};
    n->owed = n->owed && n->m.outdated != UNHEARD && !memcmp(n->m.found, n->corrupt, CHUNKS);
}

static void delete_second(struct state *n)
{
    set_lost(n, 1, false);
    n->deleted = 1;
    n->corrupt[1] = n->m.found[1] = 0;
}

static void node_steps(const struct state *s, unsigned off, struct explorer *x)
{
    const struct memory *m = &s->m;
    struct state reviewed = *s;

    for (unsigned c = 0; c < CHUNKS; c++) {
        if (m->found[c] < s->corrupt[c])
            STEP(find(&n, c, s->corrupt[c], off), "the node finds the corruption of chunk %u again", c);
        else if (c == 0 ? s->story == FURTHER_BLOCK && s->corrupt[0] == 1 : s->story == OTHER_CHUNK && !s->corrupt[1] && !s->deleted)
            STEP(find(&n, c, s->corrupt[c] + 1, off), "the node finds a corrupt block in chunk %u", c);
        if (m->found[c])
            STEP(set_lost(&n, c, true), "chunk %u is lost", c);
    }
    if (s->corrupt[1])
        STEP(delete_second(&n), "chunk 1 is deleted");
    if (s->story == FURTHER_BLOCK) {
        STEP(n.saved_found = m->found[0], "a checkpoint saves the corruption");
        if (ON(SAVED))
            STEP(n.saved_outdated = m->outdated, "the node saves its report");
        STEP(crash(&n, off), "the node restarts");
    }
    if (review_step(&reviewed, off))
        model_emit(x, &reviewed, "the review takes step %u", m->review);
    if (m->review == ASKING)
        STEP((n.m.review = RESTING, n.m.answer = NO_STAMP), "the fetch fails");
    STEP((n.m.reply = s->stamp, n.reported = s->reported || is_reporting(s, off)), "the node sends a heartbeat");
    if (m->reply != NO_STAMP)
        STEP(on_reply(&n.m), "the node is told of stamp %u", m->reply);
}

/* ---- the leader ---- */

/* The result of a heartbeat that is sent and received now. */
static bool is_shown(const struct state *s, unsigned off)
{
    return s->m.lost && is_covered(&s->m, off) && !is_reporting(s, off);
}

static void next_list(struct state *n, unsigned off)
{
    n->stamp++;
    n->reported = n->reported && !ON(STAMPED);
    n->emptying = n->owed = 0;
}

static void acknowledge(struct state *n, unsigned off)
{
    next_list(n, off);
    memcpy(n->lists[n->stamp], n->corrupt, CHUNKS);
    n->owed = n->m.outdated != UNHEARD; /* Otherwise the node cannot tell whether its corruption preceded the list. */
}

static void leader_steps(const struct state *s, unsigned off, struct explorer *x)
{
    if (s->stamp + 1 == STAMPS)
        return;
    if (s->emptying) {
        model_goal(x, GOAL_EMPTIED);
        STEP(next_list(&n, off), "the list is emptied");
        STEP(n.emptying = 0, "the entry is lost in a failover");
        return;
    }
    if (s->reported)
        STEP(n.emptying = 1, "the leader gets a report, and proposes an empty list");
    if (s->stamp)
        STEP(next_list(&n, off), "nodes are abandoned, which empties the list");
    if (!memcmp(s->m.found, s->corrupt, CHUNKS))
        STEP(acknowledge(&n, off), "an operator acknowledges %u and %u lost blocks", s->corrupt[0], s->corrupt[1]);
}

/* ---- the checks ---- */

static void check_safety(const struct state *s, unsigned off, struct explorer *x)
{
    const uint8_t *seen = s->lists[s->m.newest];

    if (!is_shown(s, off))
        return;
    model_goal(x, s->lists[1][0] == 1 && seen[0] > 1 ? GOAL_SHOWN_AGAIN : GOAL_SHOWN);
    for (unsigned c = 0; c < CHUNKS; c++) {
        if (has(s->m.lost, c) && s->m.found[c] > seen[c] && !(seen[c] && has(s->excused, s->m.newest)))
            model_violation(x, "the status calls the loss in chunk %u acknowledged", c);
    }
}

static void check_progress(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    for (unsigned c = 0; c < CHUNKS; c++)
        set_lost(&n, c, n.m.found[c] > 0);
    n.m.reply = n.stamp;
    on_reply(&n.m);
    while (review_step(&n, off))
        continue;
    if (n.m.lost && (n.emptying || n.reported || !is_shown(&n, off)))
        model_violation(x, "the acknowledgement is never shown, or is withdrawn without a reason");
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;

    if (s->story == UNTOLD) {
        for (unsigned story = FURTHER_BLOCK; story <= OTHER_CHUNK; story++)
            STEP((n.story = story, n.corrupt[0] = n.saved_found = 1, crash(&n, off)), "story %u begins", story);
        return;
    }
    check_safety(s, off, x);
    if (s->owed)
        check_progress(s, off, x);
    node_steps(s, off, x);
    leader_steps(s, off, x);
}

int main(int argc, char **argv)
{
    return STEPS_MAIN(argc, argv, "acknowledged", GOALS);
}
