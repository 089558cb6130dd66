/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: one block on three replicas is striped, overwritten and collected (PROTOCOL 23.7 and 23.9).
 *
 * Version 1 was acknowledged without replica 2, and version 2 may never reach a quorum. With a snapshot, version 2 belongs to a later
 * generation. Replica 3 stands for all new replicas of a transition. There are any number of encoders, of which one asks at a time.
 * Writes, copies and DROPs arrive arbitrarily late. So do SEALs, and a version therefore counts as a stub everywhere once one was sent.
 *
 * Checked: every read quorum finds the block, and a sealed version that can win a read has a complete stripe.
 * Goal, in each case: a version is sealed and a stripe is dropped. If a truncation masks both versions, it is that of version 2, while
 * the replicas still disagree about version 1. This is only reachable because an older generation counts as absent.
 */
#include "model/steps.h"

enum { N = 3, NEWCOMER = 3, STRIPES = 2 };
enum { V1 = 1, V2 = 2, HOLE = 4 }; /* Versions are also bits of a set. */
enum epoch { BEFORE, TRANSITION, AFTER };
enum event { NO_EVENT, ABANDON, TRUNCATE, SNAPSHOT, TRUNCATE_BOTH, MOVE };
enum progress { UNUSED, PARTIAL, COMPLETE, DROPPED };
enum { SETTLED, SAME_VERSION, STUB_STAYS, REPLACE_FIRST, HIGHER_WINS, LIST_FIRST, OWN_GENERATION, ALL_REPLICAS, STABLE_GROUP, PAUSE };

static const struct model_rule rules[] = {
    [SETTLED] = {"settled", "a version is striped only when a write quorum of each set has it"},
    [SAME_VERSION] = {"same-version", "SEAL frees only the versions in the stripe"},
    [STUB_STAYS] = {"stub-stays", "a failed fetch changes no row"},
    [REPLACE_FIRST] = {"replace-first", "only a complete stripe replaces another"},
    [HIGHER_WINS] = {"higher-wins", "only a stripe with a higher ID replaces another"},
    [LIST_FIRST] = {"list-first", "a stripe is listed before the replicas are asked about it"},
    [OWN_GENERATION] = {"own-generation", "the replicas are asked about the version's own generation"},
    [ALL_REPLICAS] = {"all-replicas", "a version is dead only if every replica gives the same other answer"},
    [STABLE_GROUP] = {"stable-group", "the answers come from one epoch of a stable group"},
    [PAUSE] = {"pause", "nothing is found dead after an abandonment"},
};

static const struct {
    const char *name;
    uint8_t event, stripes, next[N];
} cases[] = {
    {"an abandonment", ABANDON, 1, {0}}, {"a truncation", TRUNCATE, 1, {0}},      {"a snapshot", SNAPSHOT, 1, {0}},
    {"rival stripes", NO_EVENT, 2, {0}}, {"one new replica", MOVE, 1, {3, 1, 2}}, {"two new replicas", MOVE, 1, {0, 3, 3}},
    {"a snapshot and a truncation", TRUNCATE_BOTH, 1, {0}},
};

/* An encoder's question whether a version is dead. Version 0 means that none is asking. */
struct round {
    uint8_t version, listed, epoch, answered, answer;
};

struct state {
    uint8_t started, which;
    uint8_t rows[N + 1], sealed; /* sets of versions */
    uint8_t snapshot, epoch;
    uint8_t masked; /* the versions that a truncation hides from the live file */
    uint8_t fenced; /* the replicas that have persisted the transition's epoch */
    uint8_t version[STRIPES], progress[STRIPES];
    uint8_t doomed;             /* the stripes for which a DROP was sent */
    uint8_t abandoned, orphans; /* the sealed versions that could be read until then */
    struct round round;
};

static unsigned member(const struct state *s, unsigned epoch, unsigned i)
{
    return epoch == AFTER ? cases[s->which].next[i] : i;
}

static bool has_generations(unsigned which)
{
    return cases[which].event == SNAPSHOT || cases[which].event == TRUNCATE_BOTH;
}

static unsigned newest(unsigned versions)
{
    return versions & V2 ? V2 : versions & V1 ? V1 : HOLE;
}

static void store(struct state *s, unsigned replica, unsigned versions)
{
    s->rows[replica] |= versions;
    if (!has_generations(s->which))
        s->rows[replica] &= newest(s->rows[replica]);
}

static unsigned votes(const struct state *s, unsigned epoch, unsigned version)
{
    unsigned count = 0;

    for (unsigned i = 0; i < N; i++)
        count += subset(version, s->rows[member(s, epoch, i)]);
    return count;
}

/* Returns everything that some read quorum would return, for the live file or the snapshot. */
static unsigned winners(const struct state *s)
{
    unsigned found = 0;

    for (unsigned i = 0; i < N; i++) {
        const unsigned versions = s->rows[member(s, s->epoch, i)] | s->rows[member(s, s->epoch, (i + 1) % N)];

        found |= (newest(versions) & ~s->masked) | (s->snapshot ? newest(versions & V1) : 0);
    }
    return found;
}

static unsigned stripes_with(const struct state *s, unsigned version)
{
    return (s->version[0] == version ? bit(0) : 0) | (s->version[1] == version ? bit(1) : 0);
}

static void replica(const struct state *s, unsigned r, unsigned off, struct explorer *x)
{
    for (unsigned v = V1; v <= V2; v++) {
        if (!(s->rows[r] & v))
            STEP(store(&n, r, v), "version %u reaches replica %u", v, r);
        else if (s->sealed & v && !ON(STUB_STAYS))
            STEP(n.rows[r] &= ~v, "replica %u cannot reach the holders and discards its stub", r);
        else if (s->sealed && !ON(SAME_VERSION))
            STEP(n.sealed |= v, "SEAL frees version %u on replica %u", v, r);
    }
    if ((s->masked || s->rows[r] == (V1 | V2)) && !s->snapshot)
        STEP(n.rows[r] &= V2, "replica %u trims version 1", r);
    if (s->masked & V2)
        STEP(n.rows[r] &= V1, "replica %u trims version 2", r);
}

static void events(const struct state *s, struct explorer *x)
{
    const enum event event = cases[s->which].event;

    if (s->snapshot)
        STEP(n.snapshot = false, "the snapshot is deleted");
    if (event == TRUNCATE)
        STEP(n.masked = V1 | HOLE, "a truncation masks version 1");
    if (event == TRUNCATE_BOTH)
        STEP(n.masked = V1 | V2 | HOLE, "a truncation masks both versions");
    if (event == ABANDON)
        STEP((n.abandoned = true, n.orphans = s->sealed & winners(s), n.round = (struct round){0}, memset(n.rows, 0, sizeof n.rows)),
             "all replicas are abandoned");
    if (event == MOVE && (s->epoch == BEFORE || (s->epoch == TRANSITION && s->fenced)))
        STEP(n.epoch++, "the transition %s", s->epoch == BEFORE ? "begins" : "ends");
    for (unsigned a = 0; a < N && s->epoch == TRANSITION && !s->fenced; a++) {
        const unsigned b = (a + 1) % N;

        STEP((store(&n, NEWCOMER, s->rows[a] | s->rows[b]), n.fenced = bit(a) | bit(b)), "the new replicas copy from %u and %u", a, b);
    }
}

static void encode(const struct state *s, unsigned id, unsigned off, struct explorer *x)
{
    const unsigned rival = 1 - id;

    for (unsigned v = V1; v <= V2 && s->progress[id] == UNUSED; v++) {
        const unsigned present = votes(s, s->epoch, v), next = votes(s, s->epoch == BEFORE ? BEFORE : AFTER, v);

        if (ON(SETTLED) ? present >= 2 && next >= 2 : present > 0)
            STEP((n.version[id] = v, n.progress[id] = PARTIAL), "stripe %u begins with version %u", id, v);
    }
    if (s->progress[id] == PARTIAL)
        STEP((n.progress[id] = COMPLETE, n.sealed |= s->version[id]), "stripe %u is complete and sealed", id);
    if (s->version[id] && s->version[id] == s->version[rival] && (rival > id || !ON(HIGHER_WINS)) &&
        (s->progress[rival] == COMPLETE || !ON(REPLACE_FIRST)))
        STEP(n.doomed |= bit(id), "stripe %u replaces stripe %u", rival, id);
}

static void ask(const struct state *s, unsigned off, struct explorer *x)
{
    const struct round *q = &s->round;
    const bool own = has_generations(s->which) && ON(OWN_GENERATION);
    unsigned answers = 0;

    STEP(n.round = (struct round){0}, "the encoder dies");
    for (unsigned i = 0; i < N; i++) {
        const unsigned r = member(s, q->epoch, i), answer = newest(own ? s->rows[r] & q->version : s->rows[r]);
        const bool stale = q->epoch != AFTER && has(s->fenced, r) && ON(STABLE_GROUP);

        if (has(q->answered, r))
            answers++;
        else if (!stale && answer != q->version && (!q->answered || answer == q->answer))
            STEP((n.round.answered |= bit(r), n.round.answer = answer), "replica %u has %s version", r, answer == HOLE ? "no" : "another");
    }
    if (answers >= (ON(ALL_REPLICAS) ? N : 2))
        STEP((n.doomed |= ON(LIST_FIRST) ? q->listed : stripes_with(s, q->version), n.round = (struct round){0}),
             "version %u is found dead", q->version);
}

static void collect(const struct state *s, unsigned off, struct explorer *x)
{
    for (unsigned id = 0; id < STRIPES; id++) {
        if (has(s->doomed, id))
            STEP(n.progress[id] = DROPPED, "stripe %u is dropped", id);
    }
    if (s->round.version)
        ask(s, off, x);
    if (s->round.version || (s->abandoned && ON(PAUSE)) || (s->epoch == TRANSITION && ON(STABLE_GROUP)))
        return;
    for (unsigned v = V1; v <= V2; v++) {
        const struct round q = {.version = v, .listed = stripes_with(s, v), .epoch = s->epoch};

        if (!subset(q.listed, s->doomed) || !ON(LIST_FIRST))
            STEP(n.round = q, "an encoder asks about version %u", v);
    }
}

static void check(const struct state *s, struct explorer *x)
{
    const unsigned needed = s->abandoned ? s->orphans : winners(s);
    const bool differ = s->snapshot && !(s->rows[2] & V1); /* Replica 2 has never had the older generation. */
    unsigned striped = 0;

    for (unsigned id = 0; id < STRIPES; id++) {
        if (s->progress[id] == COMPLETE)
            striped |= s->version[id];
        if (s->progress[id] == DROPPED && s->sealed && (cases[s->which].event != TRUNCATE_BOTH || (s->version[id] == V2 && differ)))
            model_goal(x, s->which);
    }
    if (needed & HOLE)
        model_violation(x, "a read finds a hole");
    if (!subset(needed & s->sealed, striped))
        model_violation(x, "a needed version has no stripe");
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;

    if (!s->started) {
        for (unsigned i = 0; i < ARRAY_SIZE(cases); i++)
            STEP((n.started = true, n.which = i, n.rows[0] = n.rows[1] = V1, n.snapshot = has_generations(i)), "the case with %s",
                 cases[i].name);
        return;
    }
    check(s, x);
    collect(s, off, x);
    if (s->abandoned)
        return;
    for (unsigned i = 0; i < N + (s->epoch == TRANSITION ? 1U : 0U); i++)
        replica(s, member(s, s->epoch, i), off, x);
    for (unsigned id = 0; id < cases[s->which].stripes; id++)
        encode(s, id, off, x);
    events(s, x);
}

int main(int argc, char **argv)
{
    return STEPS_MAIN(argc, argv, "stripe-collect", ARRAY_SIZE(cases));
}
