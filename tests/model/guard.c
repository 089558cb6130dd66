/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: permission guards (PROTOCOL 9.7).
 *
 * A user has passed a permission check on an object, and sends a change of it. Meanwhile root gives the object to somebody else and
 * back, by replacing the name or by chown. After a refusal the client repeats the check, and either fails or sends a new request.
 *
 * Abstracted: every request that was ever sent can arrive at any time, or never, which covers loss, duplication, delay and the death of
 * the client. The log is a queue, and a change of leaders cuts off any part of its end. The state machine applies each request once.
 *
 * Checked: the change takes effect only on an object that the user owns at that moment, and never after it was reported as refused.
 */
#include <string.h>

#include "common/base/base.h"
#include "model/explore.h"

enum { ATTEMPTS = 3, TRANSFERS = 4, LOG = 3, LEADERS = 2 };
enum kind { NONE, TRANSFER, CHANGE, REFUSAL };
enum { OFF_GUARD = 1 << 0, OFF_QUEUED = 1 << 1, OFF_LOGGED = 1 << 2 };

static const struct model_rule rules[] = {
    {"guard", "the leader evaluates the guard before it proposes"},
    {"queued", "it does so only when no change of the name or owner is in the log"},
    {"logged", "a refusal is an entry, so that a late copy of the request has no effect"},
};

struct state {
    struct {
        uint8_t kind, attempt;
    } log[LOG];
    uint8_t n, leaders, transfers;
    uint8_t foreign; /* in the state machine, the object is not the user's */
    uint8_t sent;
    uint8_t decided[ATTEMPTS], refused[ATTEMPTS];
};

static void propose(struct state n, uint8_t kind, uint8_t attempt, struct explorer *x, const char *what)
{
    if (n.n == LOG)
        return;
    n.log[n.n].kind = kind;
    n.log[n.n++].attempt = attempt;
    n.transfers += kind == TRANSFER;
    model_emit(x, &n, "the leader proposes %s (%u)", what, attempt);
}

static void receive(struct state n, uint8_t attempt, unsigned off, struct explorer *x)
{
    for (unsigned i = 0; i < n.n; i++) {
        if (n.log[i].kind == TRANSFER && !(off & OFF_QUEUED))
            return;
    }
    if (!n.foreign || off & OFF_GUARD) {
        propose(n, CHANGE, attempt, x, "the change");
    } else if (off & OFF_LOGGED) {
        n.refused[attempt] = 1;
        model_emit(x, &n, "the leader refuses attempt %u without an entry", attempt);
    } else {
        propose(n, REFUSAL, attempt, x, "a refusal");
    }
}

static void apply(struct state n, struct explorer *x)
{
    uint8_t kind = n.log[0].kind, attempt = n.log[0].attempt;

    memmove(&n.log[0], &n.log[1], --n.n * sizeof n.log[0]);
    memset(&n.log[n.n], 0, sizeof n.log[0]);
    if (kind == TRANSFER) {
        n.foreign = !n.foreign;
    } else if (!n.decided[attempt]) {
        if (kind == CHANGE && (n.foreign || n.refused[attempt]))
            model_violation(x, "attempt %u takes effect %s", attempt, n.foreign ? "on another user's object" : "after its refusal");
        n.decided[attempt] = 1;
        n.refused[attempt] |= kind == REFUSAL;
    }
    model_emit(x, &n, "an entry is applied");
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    struct state n = *s;

    if (s->sent < ATTEMPTS && s->refused[s->sent - 1] && !s->foreign) {
        n.sent++;
        model_emit(x, &n, "the client repeats the check and sends a new request");
    }
    for (uint8_t attempt = 0; attempt < s->sent; attempt++)
        receive(*s, attempt, off, x);
    if (s->transfers < TRANSFERS)
        propose(*s, TRANSFER, 0, x, "root's transfer");
    if (s->n)
        apply(*s, x);
    for (n = *s, n.leaders++; n.n > 0 && n.leaders <= LEADERS;) {
        memset(&n.log[--n.n], 0, sizeof n.log[0]);
        model_emit(x, &n, "a new leader has %u of the entries", n.n);
    }
}

static void init(void *state)
{
    ((struct state *)state)->sent = 1;
}

int main(int argc, char **argv)
{
    static const struct model m = {
        .name = "guard", .state_size = sizeof(struct state), .rules = rules, .n_rules = ARRAY_SIZE(rules), .init = init, .expand = expand};

    return model_main(argc, argv, &m);
}
