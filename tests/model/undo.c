/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: undoing a failed write (PROTOCOL 5.8).
 *
 * A client has extended a file with the first part of a call whose second part failed, and truncates that part away again. Another client
 * appends to the file. The write lease can be revoked from the first client at any time, without its knowledge.
 *
 * Abstracted: the request can arrive any number of times or never, which covers loss, duplication, delay and the death of the client. The
 * log is a queue, and a change of leaders cuts off any part of its end. The state machine applies the request once.
 *
 * Checked: the truncation never removes what the other client has appended.
 */
#include <string.h>

#include "common/base/base.h"
#include "model/explore.h"

enum { EPOCHS = 4, LOG = 3, LEADERS = 2 };
enum entry { NONE, GRANT_OWN, GRANT_OTHER, TRUNCATE, REFUSAL };
enum { OFF_OWN = 1 << 0, OFF_EPOCH = 1 << 1, OFF_QUEUED = 1 << 2 };

static const struct model_rule rules[] = {
    {"own", "the client truncates only if the file is as its own write left it"},
    {"epoch", "the leader refuses the request unless the file still has the epoch in which the client checked that"},
    {"queued", "it compares the epochs only when no grant of the lease is in the log"},
};

struct state {
    uint8_t log[LOG], n, leaders;
    uint8_t epoch, other_holds, appended, decided;
    uint8_t seen_epoch, seen_appended; /* what the client learned with its last lease */
    uint8_t sent_epoch;                /* 0 until it sends the request */
};

static void propose(struct state n, enum entry entry, struct explorer *x)
{
    if (n.n == LOG)
        return;
    n.log[n.n++] = entry;
    model_emit(x, &n, "the leader proposes an entry of kind %u", entry);
}

static void apply(struct state n, struct explorer *x)
{
    enum entry entry = n.log[0];

    memmove(n.log, n.log + 1, --n.n);
    n.log[n.n] = NONE;
    if (entry == TRUNCATE && !n.decided && n.appended)
        model_violation(x, "the other client's data is truncated");
    if (entry >= TRUNCATE) {
        n.decided = 1;
    } else {
        n.epoch++;
        n.other_holds = entry == GRANT_OTHER;
    }
    model_emit(x, &n, "an entry of kind %u is applied", entry);
}

static void clients_act(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    if (s->other_holds) {
        n.appended = 1;
    } else {
        n.seen_epoch = s->epoch;
        n.seen_appended = s->appended;
    }
    model_emit(x, &n, "%s", s->other_holds ? "the other client appends" : "the client receives its grant");
    if (!s->sent_epoch && (!s->seen_appended || (off & OFF_OWN))) {
        n = *s;
        n.sent_epoch = s->seen_epoch;
        model_emit(x, &n, "the client sends the truncation");
    }
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    bool granting = memchr(s->log, GRANT_OWN, LOG) || memchr(s->log, GRANT_OTHER, LOG);
    struct state n = *s;

    clients_act(s, off, x);
    if (s->epoch < EPOCHS && !granting)
        propose(*s, s->other_holds ? GRANT_OWN : GRANT_OTHER, x);
    if (s->sent_epoch && (!granting || (off & OFF_QUEUED)))
        propose(*s, s->sent_epoch == s->epoch || (off & OFF_EPOCH) ? TRUNCATE : REFUSAL, x);
    if (s->n)
        apply(*s, x);
    for (n.leaders++; n.n > 0 && n.leaders <= LEADERS;) {
        n.log[--n.n] = NONE;
        model_emit(x, &n, "a new leader has %u of the entries", n.n);
    }
}

static void init(void *state)
{
    *(struct state *)state = (struct state){.epoch = 1, .seen_epoch = 1};
}

int main(int argc, char **argv)
{
    static const struct model m = {
        .name = "undo", .state_size = sizeof(struct state), .rules = rules, .n_rules = ARRAY_SIZE(rules), .init = init, .expand = expand};

    return model_main(argc, argv, &m);
}
