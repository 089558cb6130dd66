/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: a lookup that overtakes pending deletions in a delegated directory (PROTOCOL 11.4).
 *
 * The holder creates and deletes one name, deletes others, and looks the first name up once. Its cache can evict the name at any time.
 * When the delegation has ended, another client can change the name, and the holder can then get a new delegation.
 *
 * Abstracted: the request and each of its replies can arrive any number of times or never. The delegation can end while any part of the
 * write-back log is unapplied, which covers the loss of the session. A new leader has all applied operations, so failovers are omitted.
 * A reply that did not overtake is cached by the rules of dentries.c, and not here. Attributes are left to writeback.c.
 *
 * Checked: the lookup returns a state that the name had during the call, and the cache never contradicts the directory.
 */
#include "common/base/base.h"
#include "model/explore.h"

enum { OPS = 5, DELEGATIONS = 2 };
enum { ABSENT = 1, PRESENT = 2, EITHER = ABSENT | PRESENT };
enum op { NONE, DELETE_OTHER, DELETE, CREATE };
enum { OFF_NAME = 1 << 0, OFF_DELETES = 1 << 1, OFF_UNCHANGED = 1 << 2, OFF_DELEGATION = 1 << 3 };

static const struct model_rule rules[] = {
    {"name", "a lookup waits for the deletion of its own name"},
    {"deletes", "a lookup overtakes nothing but deletions"},
    {"unchanged", "the reply is cached only if the holder has not changed the directory meanwhile"},
    {"delegation", "the reply is cached only under the delegation in which the request was sent"},
};

struct state {
    uint8_t log[OPS], logged, applied;
    uint8_t held, delegation;
    uint8_t stored, visible, cached; /* the name at the leader, with the log applied, and in the holder's cache (0 if it is not there) */
    uint8_t waiting, done, after, sent_logged, sent_delegation;
    uint8_t correct, replies; /* sets: the states of the name since the call began, and those that the leader has reported */
};

static uint8_t result_of(enum op op, uint8_t before)
{
    return op == DELETE_OTHER ? before : op == CREATE ? PRESENT : ABSENT;
}

static void emit(struct state n, struct explorer *x, const char *what)
{
    if (n.waiting)
        n.correct |= n.visible;
    if (n.cached && n.cached != n.visible)
        model_violation(x, "%s, and the cache is stale", what);
    model_emit(x, &n, "%s", what);
}

static void append(struct state n, enum op op, struct explorer *x)
{
    n.log[n.logged++] = op;
    n.visible = result_of(op, n.visible);
    n.cached = result_of(op, n.cached);
    emit(n, x, op == DELETE_OTHER ? "the holder deletes another name" : "the holder changes the name");
}

static void send_lookup(struct state n, unsigned off, struct explorer *x)
{
    for (unsigned i = n.applied; i < n.logged; i++) {
        if ((n.log[i] == DELETE && !(off & OFF_NAME)) || (n.log[i] == CREATE && !(off & OFF_DELETES)))
            n.after = n.logged;
    }
    n.waiting = 1;
    n.sent_logged = n.logged;
    n.sent_delegation = n.delegation;
    emit(n, x, "the holder sends the lookup");
}

static void take_reply(struct state n, uint8_t reply, unsigned off, struct explorer *x)
{
    if (!(n.correct & reply))
        model_violation(x, "the lookup returns a stale result");
    if (!n.after && n.held && (n.logged == n.sent_logged || (off & OFF_UNCHANGED)) &&
        (n.delegation == n.sent_delegation || (off & OFF_DELEGATION)))
        n.cached = reply;
    n.waiting = 0;
    n.done = 1;
    emit(n, x, "the holder receives a reply");
}

static void holder_acts(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    if (s->logged < OPS) {
        append(*s, DELETE_OTHER, x);
        append(*s, s->visible == PRESENT ? DELETE : CREATE, x);
    }
    if (!s->waiting && !s->done)
        send_lookup(*s, off, x);
    n.cached = 0;
    emit(n, x, "the cache evicts the name");
    n.held = 0;
    n.applied = n.logged;
    n.visible = n.stored;
    emit(n, x, "the delegation ends, and the rest of the log is lost");
}

static void others_act(const struct state *s, struct explorer *x)
{
    struct state n = *s;

    n.stored = n.visible = s->stored ^ EITHER;
    emit(n, x, "another client changes the name");
    n = *s;
    n.held = 1;
    if (++n.delegation < DELEGATIONS)
        emit(n, x, "the holder gets a new delegation");
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    struct state n = *s;

    if (s->held)
        holder_acts(s, off, x);
    else
        others_act(s, x);
    if (s->applied < s->logged) {
        n.stored = result_of(s->log[n.applied++], s->stored);
        emit(n, x, "the leader applies an operation");
    }
    if (s->waiting && s->applied >= s->after) {
        n = *s;
        n.replies |= s->stored;
        emit(n, x, "the leader replies");
    }
    for (unsigned reply = ABSENT; s->waiting && reply <= PRESENT; reply++) {
        if (s->replies & reply)
            take_reply(*s, reply, off, x);
    }
}

static void init(void *state)
{
    *(struct state *)state = (struct state){.held = 1, .stored = PRESENT, .visible = PRESENT};
}

int main(int argc, char **argv)
{
    static const struct model m = {.name = "overtake", .state_size = sizeof(struct state), .rules = rules, .n_rules = ARRAY_SIZE(rules),
                                   .init = init, .expand = expand};

    return model_main(argc, argv, &m);
}
