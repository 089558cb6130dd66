/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: waiters that take turns at one exclusive file lock (PROTOCOL 9.2).
 *
 * Three clients lock, write and unlock for ever. Any of them and the leader may die between two steps.
 *
 * Abstracted: a poll, a notice or a recall may arrive at any time or never, even if it was not sent, which covers loss, duplication and
 * delay. An entry is applied and answered in one step (2.1). Any waiter may be the oldest.
 *
 * Checked: at most one client has the lock, and it finds the data of its predecessors. From every state, all live waiters get the lock
 * once the holders unlock, even if every further notice is lost.
 */
#include "common/base/base.h"
#include "model/explore.h"

enum { CLIENTS = 3, NOBODY = CLIENTS, ROUNDS = 16 };
enum step { IDLE, WAITS, ASKS, HOLDS, DEAD };
enum place { ABSENT, QUEUED, TURN };
enum { OFF_ADVICE = 1 << 0, OFF_SAVE = 1 << 1, OFF_POLL = 1 << 2, OFF_LAPSE = 1 << 3, OFF_PATIENCE = 1 << 4 };

static const struct model_rule rules[] = {
    {"advice", "a turn only tells the waiter to request the lock"},
    {"save", "data is flushed before a wanted delegation is returned"},
    {"poll", "a queued waiter keeps polling"},
    {"lapse", "a turn that is not taken lapses"},
    {"patience", "a delegation that is wanted and not returned is recalled"},
};

struct state {
    uint8_t step[CLIENTS], dirty[CLIENTS];
    uint8_t delegate, owner;        /* the state machine: who holds the delegation, or else the lock */
    uint8_t place[CLIENTS], recall; /* the leader's memory; it has stopped waiting for the delegation */
};

static void review(struct state *s)
{
    bool blocked = s->owner != NOBODY || (s->delegate != NOBODY && !s->recall), given = false;

    for (unsigned c = 0; c < CLIENTS; c++) {
        if (c == s->delegate)
            s->place[c] = ABSENT;
        if (blocked && s->place[c] == TURN)
            s->place[c] = QUEUED;
        given = given || s->place[c] == TURN;
    }
    for (unsigned c = 0; c < CLIENTS && !blocked && !given; c++) {
        given = s->place[c] == QUEUED;
        if (given)
            s->place[c] = TURN;
    }
}

static void end_delegation(struct state *s, bool save)
{
    unsigned c = s->delegate;

    if (s->step[c] == HOLDS)
        s->owner = c;
    else if (save || s->step[c] == DEAD)
        s->dirty[c] = 0;
    s->delegate = NOBODY;
    s->recall = 0;
    review(s);
}

/* The session of a dead client expires when another client is refused one of its locks. */
static void expire_owner(struct state *s)
{
    if (s->owner != NOBODY && s->step[s->owner] == DEAD)
        s->owner = NOBODY;
}

static void poll_arrives(struct state *s, unsigned c)
{
    expire_owner(s);
    if (s->place[c] == ABSENT)
        s->place[c] = QUEUED;
    review(s);
}

static void request(struct state *s, unsigned c)
{
    if (s->delegate != NOBODY && s->delegate != c)
        end_delegation(s, true);
    expire_owner(s);
    s->step[c] = s->owner == NOBODY ? HOLDS : WAITS;
    if (s->step[c] == HOLDS)
        s->delegate = c;
    review(s);
}

static void unlock(struct state *s, unsigned c)
{
    s->step[c] = IDLE;
    if (s->owner != c)
        return;
    s->dirty[c] = 0;
    s->owner = NOBODY;
    review(s);
}

static void time_passes(struct state *s, unsigned off)
{
    for (unsigned c = 0; c < CLIENTS; c++) {
        if (s->place[c] == TURN && !(off & OFF_LAPSE))
            s->place[c] = ABSENT;
    }
    s->recall = s->delegate != NOBODY && !(off & OFF_PATIENCE);
}

static bool all_are_served(struct state s, unsigned off)
{
    bool waiting = true;

    for (unsigned round = 0; round < ROUNDS && waiting; round++) {
        waiting = false;
        for (unsigned c = 0; c < CLIENTS; c++) {
            if (s.step[c] == WAITS && !(off & OFF_POLL))
                poll_arrives(&s, c);
            if (s.step[c] == ASKS || (s.step[c] == WAITS && !(off & OFF_POLL) && s.place[c] != QUEUED))
                request(&s, c);
            if (s.step[c] == HOLDS)
                unlock(&s, c);
            waiting = waiting || s.step[c] == WAITS;
        }
        time_passes(&s, off);
    }
    return !waiting;
}

static void check(const struct state *s, unsigned off, struct explorer *x)
{
    for (unsigned c = 0; c < CLIENTS; c++) {
        for (unsigned other = 0; other < CLIENTS && s->step[c] == HOLDS; other++) {
            if (other != c && s->step[other] == HOLDS)
                model_violation(x, "clients %u and %u both have the lock", c, other);
            else if (other != c && s->dirty[other])
                model_violation(x, "client %u has the lock before the data of client %u is stored", c, other);
        }
    }
    if (!all_are_served(*s, off))
        model_violation(x, "a waiter never gets the lock");
}

static void client_steps(const struct state *s, unsigned c, unsigned off, struct explorer *x)
{
    struct state n = *s;

    if (s->step[c] == IDLE) {
        n.step[c] = s->delegate == c ? HOLDS : ASKS;
        model_emit(x, &n, "client %u locks, without a poll", c);
        n.step[c] = s->delegate == c ? HOLDS : WAITS;
        model_emit(x, &n, "client %u locks, and starts with a poll", c);
    } else if (s->step[c] == WAITS) {
        n.step[c] = off & OFF_ADVICE ? HOLDS : ASKS;
        model_emit(x, &n, "client %u hears of its turn", c);
        n.step[c] = IDLE;
        model_emit(x, &n, "client %u gives up", c);
    } else if (s->step[c] == ASKS) {
        request(&n, c);
        model_emit(x, &n, "the LOCK of client %u is applied", c);
    } else {
        n.dirty[c] = 1;
        model_emit(x, &n, "client %u writes", c);
        n = *s;
        unlock(&n, c);
        model_emit(x, &n, "client %u unlocks", c);
    }
    n = *s;
    n.step[c] = DEAD;
    n.dirty[c] = 0;
    model_emit(x, &n, "client %u dies", c);
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    struct state n;

    check(s, off, x);
    for (unsigned c = 0; c < CLIENTS; c++) {
        if (s->step[c] != DEAD)
            client_steps(s, c, off, x);
        n = *s;
        poll_arrives(&n, c);
        model_emit(x, &n, "a poll of client %u arrives", c);
        n = *s;
        n.place[c] = ABSENT;
        review(&n);
        model_emit(x, &n, "a withdrawal of client %u arrives", c);
    }
    n = *s;
    if (s->delegate != NOBODY && s->step[s->delegate] != DEAD) {
        end_delegation(&n, !(off & OFF_SAVE));
        model_emit(x, &n, "client %u hears that its delegation is wanted, and returns it", s->delegate);
    }
    n = *s;
    time_passes(&n, off);
    model_emit(x, &n, "time passes");
    n = *s;
    n.recall = 0;
    for (unsigned c = 0; c < CLIENTS; c++)
        n.place[c] = ABSENT;
    model_emit(x, &n, "another server becomes the leader");
}

static void init(void *state)
{
    struct state *s = state;

    s->delegate = s->owner = NOBODY;
}

int main(int argc, char **argv)
{
    static const struct model m = {.name = "lock-turns", .state_size = sizeof(struct state), .rules = rules,
                                   .n_rules = ARRAY_SIZE(rules), .init = init, .expand = expand};

    return model_main(argc, argv, &m);
}
