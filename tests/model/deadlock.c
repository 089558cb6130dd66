/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: the leader finds deadlocks in its queue of lock waiters (PROTOCOL 9.2).
 *
 * Each of two clients takes and releases a lock of its own, and waits for that of the other. A wait ends with a grant or because the caller
 * gives up. Client 0 may hold the delegation of its lock, which hides its changes from the leader.
 *
 * Abstracted: one tick is the time for which the waits of a cycle must overlap. A client's latest poll arrives at any time, repeatedly or
 * never. The leader may forget a waiter at any time but never has to, which covers lost and late withdrawals, the end of a session and a
 * change of leader. A granted lock is released in the same step.
 *
 * Checked: a caller gets EDEADLK only if there was a deadlock during its wait, and a deadlock that lasts is reported.
 */
#include "common/base/base.h"
#include "model/explore.h"

enum { CLIENTS = 2, LAST_TICK = 3, ROUNDS = 12 };
enum { OFF_TABLE = 1 << 0, OFF_CONFIRM = 1 << 1, OFF_DUPLICATE = 1 << 2, OFF_BEGAN = 1 << 3, OFF_HIDDEN = 1 << 4 };

static const struct model_rule rules[] = {
    {"table", "every entry that changes a file's locks updates the blockers of its waiters"},
    {"confirm", "a poll proves a wait only up to the arrival of the poll before it"},
    {"duplicate", "a repeated poll proves nothing"},
    {"began", "a wait does not continue the one before it"},
    {"hidden", "the time for which a delegation hides a lock does not count"},
};

enum poll { POLL_NONE, POLL_SENT, POLL_ANSWERED };

struct state {
    uint8_t now, hidden_at; /* Times start at 1, so that 0 means never. */
    struct client {
        uint8_t holds, began;
        uint8_t poll, poll_began; /* its latest poll, and the wait to which that belongs */
        uint8_t deadlocked;       /* for the check: there has been a deadlock during this wait */
    } clients[CLIENTS];
    struct waiter {
        uint8_t from, until, polled;
    } waiters[CLIENTS];
};

static bool is_hidden(const struct state *s, unsigned lock)
{
    return lock == 0 && s->hidden_at;
}

static bool is_deadlock(const struct state *s)
{
    return s->clients[0].holds && s->clients[0].began && s->clients[1].holds && s->clients[1].began;
}

static void update_blocker(struct state *s, unsigned c)
{
    if (!is_hidden(s, !c) && !s->clients[!c].holds)
        s->waiters[c] = (struct waiter){0};
}

static void end_delegation(struct state *s, unsigned off)
{
    if (s->hidden_at && s->now > s->hidden_at && !(off & OFF_HIDDEN))
        s->waiters[1] = (struct waiter){0};
    s->hidden_at = 0;
    update_blocker(s, 1);
}

/* Returns whether the reply reports a deadlock. */
static bool poll_arrives(struct state *s, unsigned c, unsigned off)
{
    struct client *cl = &s->clients[c];
    struct waiter *w = &s->waiters[c];
    bool repeated = cl->poll == POLL_ANSWERED;

    cl->poll = POLL_ANSWERED;
    if (is_hidden(s, !c))
        return false;
    if (!w->from) {
        w->from = w->polled = s->now;
    } else if (!repeated || (off & OFF_DUPLICATE)) {
        w->from = off & OFF_BEGAN ? w->from : MAX(w->from, cl->poll_began);
        w->until = off & OFF_CONFIRM ? s->now : w->polled;
        w->polled = s->now;
    }
    update_blocker(s, c);
    return !repeated && MIN(w->until, s->waiters[!c].until) > MAX(w->from, s->waiters[!c].from);
}

static void poll_send(struct client *cl)
{
    cl->poll = POLL_SENT;
    cl->poll_began = cl->began;
}

static bool is_reported(struct state s, unsigned off)
{
    end_delegation(&s, off);
    for (unsigned round = 0; round < ROUNDS; round++, s.now++) {
        for (unsigned c = 0; c < CLIENTS; c++) {
            poll_send(&s.clients[c]);
            if (poll_arrives(&s, c, off))
                return true;
        }
    }
    return false;
}

static void caller_steps(const struct state *s, unsigned c, unsigned off, struct explorer *x)
{
    struct state n = *s;
    struct client *cl = &n.clients[c];

    if (cl->began) {
        cl->began = cl->deadlocked = 0;
        model_emit(x, &n, "the wait of client %u ends", c);
        return;
    }
    cl->holds = !cl->holds;
    if (!(off & OFF_TABLE))
        update_blocker(&n, !c);
    model_emit(x, &n, "client %u %s its lock", c, cl->holds ? "takes" : "releases");
    if (cl->poll == POLL_SENT) /* A client has one request in flight for each file. */
        return;
    n = *s;
    cl->began = n.now;
    if (is_deadlock(&n))
        n.clients[0].deadlocked = n.clients[1].deadlocked = 1;
    model_emit(x, &n, "client %u begins to wait", c);
}

static void message_steps(const struct state *s, unsigned c, unsigned off, struct explorer *x)
{
    struct state n = *s;
    struct client *cl = &n.clients[c];

    if (cl->began && cl->poll != POLL_SENT) {
        poll_send(cl);
        model_emit(x, &n, "client %u polls", c);
    }
    n = *s;
    if (cl->poll != POLL_NONE) {
        if (poll_arrives(&n, c, off) && cl->began && !cl->deadlocked)
            model_violation(x, "client %u gets EDEADLK without a deadlock", c);
        cl->poll_began = 0;
        model_emit(x, &n, "the poll of client %u arrives", c);
    }
    n = *s;
    n.waiters[c] = (struct waiter){0};
    model_emit(x, &n, "the leader forgets the wait of client %u", c);
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    struct state n = *s;

    if (is_deadlock(s) && !is_reported(*s, off))
        model_violation(x, "a deadlock is never reported");
    for (unsigned c = 0; c < CLIENTS; c++) {
        caller_steps(s, c, off, x);
        message_steps(s, c, off, x);
    }
    if (s->hidden_at)
        end_delegation(&n, off);
    else
        n.hidden_at = n.now;
    model_emit(x, &n, "client 0 %s the delegation", s->hidden_at ? "returns" : "gets");
    n = *s;
    if (n.now++ < LAST_TICK)
        model_emit(x, &n, "time passes");
}

static void init(void *state)
{
    struct state *s = state;

    s->now = 1;
}

int main(int argc, char **argv)
{
    static const struct model m = {.name = "deadlock", .state_size = sizeof(struct state), .rules = rules,
                                   .n_rules = ARRAY_SIZE(rules), .init = init, .expand = expand};

    return model_main(argc, argv, &m);
}
