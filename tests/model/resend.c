/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: a client sends its acknowledged operations again after its delegation was revoked (PROTOCOL 11.9).
 *
 * The holder has completed one of several programs in a directory with three names, and has sent nothing. One program takes a lock by
 * creating a name, which stands for both mkdir and O_EXCL. The leader can revoke the delegation at any time. Another client then lists the
 * directory, and creates and deletes names, so it can take and release the same lock. The holder can be fenced, and the leader can fail.
 *
 * Abstracted: a batch holds one operation, and is applied at most once (writeback.c). Its reply arrives late or never, which also stands
 * for the holder's death. A new leader learns the read leases before it changes anything (caching.c), so it forgets only its recalls.
 *
 * Checked: an applied operation meets the files that its caller saw, and no other client has changed its names; nothing is deleted in
 * favor of a copy that was lost; cached listings are current; a fenced client resends nothing; and no operation is lost without a reason.
 */
#include "model/steps.h"

enum { HISTORY, RECALL, DEPENDENTS, KEEP, FENCE, BY_NAME, READERS };

static const struct model_rule rules[] = {
    {"history", "a name that another client has changed stays contradicted, even if it is as before again"},
    {"recall", "the leader recalls the read leases before it applies such an operation"},
    {"dependents", "an operation is lost with an earlier one that has a name in common"},
    {"keep", "after an operation that adds a name was lost, later ones delete nothing"},
    {"fence", "a fenced client resends nothing"},
    {"by-name", "a change contradicts only the operations on that name"},
    {"readers", "a reader contradicts nothing"},
};

enum { LOCK, X, Y, NAMES, NO_NAME = NAMES };
enum { NOTHING, OLD_FILE, NEW_FILE, OTHER_FILE };
enum { OPS = 3, OTHER_CHANGES = 3 };
enum { ALL_APPLIED, APPLIED_BESIDE_CHANGE, LOCK_REPORTED, APPLIED_AFTER_LOSS, GOALS };

/* A create has no source, and a deletion no target. */
static const struct op {
    uint8_t from, to, file;
} programs[][OPS] = {
    {{NO_NAME, LOCK, NEW_FILE}, {X, Y, OLD_FILE}, {LOCK, NO_NAME, NEW_FILE}}, /* a rename under the lock */
    {{NO_NAME, Y, NEW_FILE}, {X, NO_NAME, OLD_FILE}, {NO_NAME, LOCK, NEW_FILE}}, /* a copy, and the deletion of its original */
    {{X, Y, OLD_FILE}, {NO_NAME, LOCK, NEW_FILE}, {LOCK, X, NEW_FILE}}, /* a backup, and a new file in its place */
};

struct state {
    uint8_t program; /* from 1 */
    uint8_t dir[NAMES];
    uint8_t revoked, fenced, recalled;
    uint8_t changed; /* the names that the other client has changed, which is the state machine's record */
    uint8_t other_changes, cached;
    uint8_t settled, known; /* how many operations the servers have decided, and how many outcomes the holder has learned */
    uint8_t refused, lost;  /* the operations that the servers have refused, and those that the holder has reported */
};

static unsigned names_of(const struct op *op)
{
    return (bit(op->from) | bit(op->to)) & ~bit(NO_NAME);
}

static bool finds_its_files(const struct state *s, const struct op *op)
{
    return (op->from == NO_NAME || s->dir[op->from] == op->file) && (op->to == NO_NAME || s->dir[op->to] == NOTHING);
}

/* What an ordinary request would check. A rename replaces whatever it finds. */
static bool is_possible(const struct state *s, const struct op *op)
{
    return op->from == NO_NAME ? s->dir[op->to] == NOTHING : s->dir[op->from] != NOTHING;
}

static bool is_contradicted(const struct state *s, const struct op *op, unsigned off)
{
    if (!ON(READERS) || (s->fenced && ON(FENCE)) || (s->changed && !ON(BY_NAME)))
        return true;
    return (s->changed & names_of(op)) && (ON(HISTORY) || !finds_its_files(s, op));
}

static void apply(struct state n, const struct op *op, struct explorer *x)
{
    const struct op *first = programs[n.program - 1];

    if (n.changed & names_of(op))
        model_violation(x, "an operation is applied in silence, although the other client has used its name, such as the lock, meanwhile");
    if (!finds_its_files(&n, op))
        model_violation(x, "an operation meets other files than its caller saw");
    if (op->to == NO_NAME && has(n.lost, 0) && first->to != NO_NAME)
        model_violation(x, "a file is deleted although its copy was lost");
    if (n.cached)
        model_violation(x, "the other client keeps an outdated listing");
    if (n.revoked && n.fenced)
        model_violation(x, "a fenced client has changed the directory");
    if (n.lost)
        model_goal(x, APPLIED_AFTER_LOSS);
    if (n.changed)
        model_goal(x, APPLIED_BESIDE_CHANGE);
    if (op->from != NO_NAME)
        n.dir[op->from] = NOTHING;
    if (op->to != NO_NAME)
        n.dir[op->to] = op->file;
    n.settled++;
    n.recalled = 0;
    model_emit(x, &n, "the next operation is applied");
}

static void servers_decide(const struct state *s, unsigned off, struct explorer *x)
{
    const struct op *op = &programs[s->program - 1][s->settled];

    if (has(s->lost, s->settled)) {
        STEP((n.settled++, n.known++), "the holder leaves out an operation that it has reported");
    } else if ((s->revoked && is_contradicted(s, op, off)) || !is_possible(s, op)) {
        if (!s->fenced && !s->lost && !(s->changed & names_of(op)))
            model_violation(x, "an operation is lost that nobody has contradicted");
        STEP((n.refused |= bit(n.settled), n.settled++, n.recalled = 0), "the next operation is refused");
    } else if (s->revoked && !s->recalled && ON(RECALL)) {
        STEP((n.recalled = 1, n.cached = 0), "the leader recalls the read lease, and grants none for now");
    } else {
        apply(*s, op, x);
    }
}

static void holder_learns(struct state n, unsigned off, struct explorer *x)
{
    const struct op *ops = programs[n.program - 1];
    unsigned names = 0;
    bool added = false;

    for (unsigned k = n.known; k < OPS && has(n.refused, n.known); k++) {
        if (k == n.known || (ON(DEPENDENTS) && (names & names_of(&ops[k]))) || (ON(KEEP) && added && ops[k].to == NO_NAME)) {
            n.lost |= bit(k);
            names |= names_of(&ops[k]);
            added = added || ops[k].to != NO_NAME;
        }
    }
    n.known++;
    model_emit(x, &n, "the holder receives the reply");
}

static void other_client_acts(const struct state *s, struct explorer *x)
{
    if (!s->recalled)
        STEP(n.cached = 1, "the other client lists the directory");
    for (unsigned name = 0; name < NAMES && s->other_changes < OTHER_CHANGES; name++) {
        STEP((n.dir[name] = n.dir[name] ? NOTHING : OTHER_FILE, n.changed |= bit(name), n.other_changes++),
             "the other client %s name %u", s->dir[name] ? "deletes" : "creates", name);
    }
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;

    for (unsigned p = 1; p <= ARRAY_SIZE(programs) && !s->program; p++)
        STEP((n.program = p, n.dir[X] = OLD_FILE), "the holder completes program %u", p);
    if (!s->program)
        return;
    if (s->known < s->settled)
        holder_learns(*s, off, x);
    else if (s->settled < OPS)
        servers_decide(s, off, x);
    if (s->revoked)
        other_client_acts(s, x);
    STEP(n.revoked = 1, "the leader revokes the delegation");
    STEP(n.fenced = 1, "the holder is evicted or fenced");
    STEP(n.recalled = 0, "the leader fails");
    if (s->known == OPS && s->revoked && !s->lost)
        model_goal(x, ALL_APPLIED);
    if (s->program == 1 && has(s->lost, 0) && !s->fenced && s->dir[LOCK] == NOTHING)
        model_goal(x, LOCK_REPORTED);
}

int main(int argc, char **argv)
{
    return STEPS_MAIN(argc, argv, "resend", GOALS);
}
