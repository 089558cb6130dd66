/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: notifiers that take over from each other (PROTOCOL 19.1).
 *
 * Each of three hosts has a metadata server and a notifier, which share one copy of the ledger here. One problem appears and then
 * clears. A notifier locks each server that is up, one at a time, and merges ledgers with it. It then decides, delivers, and records
 * the result at each server, again one at a time. A delivery may fail. Hosts crash at any step, and return with an outdated ledger.
 *
 * The last host may become half broken. Any request to its server may then be lost, or only the reply. Its notifier may take and lose
 * locks at any time without ever delivering, which covers lost releases, expired locks, and a process that is stopped or slow.
 *
 * Abstracted: there is one target, and no delay. The lock of a sound notifier expires only when it has crashed, and is released before
 * another one loses patience. The network between the sound hosts is not partitioned.
 *
 * Checked: the target is never told the same thing twice in a row, and the ledger never claims that it was told what it was not. The
 * documented exceptions end a run: every host that knows of the last delivery is down, or a host is half broken. A half-broken host makes
 * a sound notifier give up at most PATIENCE rounds in a row, and a server's silence makes it give up none.
 */
#include "common/base/base.h"
#include "model/explore.h"

enum { HOSTS = 3, CHANGES = 2, CRASHES = 2, ALL = (1 << HOSTS) - 1, FRAIL = HOSTS - 1, PATIENCE = 1 };
enum phase { IDLE, LOCKING, DECIDED, RECORDING };
enum { OFF_LOCK = 1 << 0, OFF_MERGE = 1 << 1, OFF_RECORD = 1 << 2, OFF_STAMP = 1 << 3, OFF_DELIVERED = 1 << 4, OFF_SILENT = 1 << 5,
       OFF_PATIENCE = 1 << 6 };
enum { GOAL_PAST_SILENCE, GOAL_PAST_REFUSAL, GOALS };

static const struct model_rule rules[] = {
    {"lock", "a notifier delivers only if no server has refused it the lock"},
    {"merge", "it decides after it has merged the ledgers that came with the locks"},
    {"record", "the release of a lock carries the result"},
    {"stamp", "the entry with the higher stamp wins, also if it says that the problem is resolved"},
    {"delivered", "only a successful delivery is recorded"},
    {"silent", "a server that does not answer has no say"},
    {"patience", "a notifier that has been refused for too long delivers without the locks"},
};

/* An entry is its stamp, which is odd if the problem is open. */
struct state {
    uint8_t ledger[HOSTS], lock[HOSTS]; /* The lock is 1 + the holder, or 0. */
    uint8_t phase[HOSTS], asked[HOSTS]; /* the servers that this phase is done with */
    uint8_t down, crashes, broken;
    uint8_t refused[HOSTS]; /* the rounds that the half-broken host has cost a notifier since its last attempt */
    uint8_t changes; /* The problem exists if this is odd. */
    uint8_t told;    /* the number of deliveries */
};

static void merge(uint8_t *own, uint8_t other, unsigned off)
{
    if (off & OFF_STAMP && (*own ^ other) & 1)
        *own = *own & 1 ? *own : other;
    else
        *own = MAX(*own, other);
}

static void enter(struct state *n, unsigned i, enum phase phase)
{
    n->phase[i] = phase;
    n->asked[i] = 0;
}

/* The request to the half-broken server, or its reply, is lost. */
static void hear_nothing(const struct state *s, unsigned i, unsigned off, struct explorer *x)
{
    struct state n = *s;

    if (s->phase[i] == LOCKING && off & OFF_SILENT)
        model_violation(x, "notifier %u gives up, although nobody has refused it", i);
    n.asked[i] |= 1 << FRAIL;
    model_emit(x, &n, "a request of notifier %u is lost", i);
    n.lock[FRAIL] = s->phase[i] == LOCKING && !n.lock[FRAIL] ? i + 1 : n.lock[FRAIL];
    model_emit(x, &n, "a reply to notifier %u is lost", i);
}

static void be_refused(struct state *n, unsigned i, unsigned k, unsigned off, struct explorer *x)
{
    bool futile = n->broken && (k == FRAIL || n->lock[k] == FRAIL + 1);

    if (futile && n->refused[i] == PATIENCE && !(off & OFF_PATIENCE)) {
        merge(&n->ledger[i], n->ledger[k], off);
        model_emit(x, n, "notifier %u ignores the refusal of server %u", i, k);
        return;
    }
    n->refused[i] += futile;
    if (n->refused[i] > PATIENCE)
        model_violation(x, "notifier %u is refused again and again", i);
    enter(n, i, RECORDING);
    model_emit(x, n, "server %u refuses notifier %u", k, i);
}

static void ask_server(const struct state *s, unsigned i, unsigned k, unsigned off, struct explorer *x)
{
    struct state n = *s;

    if (s->broken && k == FRAIL)
        hear_nothing(s, i, off, x);
    n.asked[i] |= 1 << k;
    if (s->phase[i] == RECORDING) {
        if (!(off & OFF_RECORD))
            merge(&n.ledger[k], n.ledger[i], off);
        n.lock[k] = n.lock[k] == i + 1 ? 0 : n.lock[k];
        model_emit(x, &n, "notifier %u records at server %u and unlocks it", i, k);
    } else if (s->lock[k] && s->lock[k] != i + 1 && !(off & OFF_LOCK)) {
        be_refused(&n, i, k, off, x);
    } else {
        n.lock[k] = i + 1;
        if (!(off & OFF_MERGE))
            merge(&n.ledger[i], n.ledger[k], off);
        model_emit(x, &n, "notifier %u locks server %u", i, k);
    }
}

static void deliver(const struct state *s, unsigned i, unsigned off, struct explorer *x)
{
    struct state n = *s;

    if (s->broken && !s->lock[FRAIL])
        model_goal(x, GOAL_PAST_SILENCE);
    if (s->broken && s->lock[i] == FRAIL + 1)
        model_goal(x, GOAL_PAST_REFUSAL);
    enter(&n, i, RECORDING);
    n.refused[i] = 0;
    n.ledger[i] += off & OFF_DELIVERED ? 1 : 0;
    if (n.ledger[i] > n.told)
        model_violation(x, "notifier %u records a message that the target has not received", i);
    model_emit(x, &n, "the delivery of notifier %u fails", i);
    if ((s->ledger[i] ^ s->told) & 1 && s->broken)
        return;
    if ((s->ledger[i] ^ s->told) & 1)
        model_violation(x, "notifier %u repeats the last message", i);
    n.ledger[i] = s->ledger[i] + 1;
    n.told++;
    if (n.told <= CHANGES)
        model_emit(x, &n, "notifier %u delivers", i);
}

static void notifier_steps(const struct state *s, unsigned i, unsigned off, struct explorer *x)
{
    unsigned left = ALL & ~s->down & ~s->asked[i];
    bool due = (s->ledger[i] ^ s->changes) & 1;
    struct state n = *s;

    if (s->phase[i] == IDLE) {
        enter(&n, i, LOCKING);
        if (due)
            model_emit(x, &n, "notifier %u finds a message due", i);
    } else if (s->phase[i] == DECIDED) {
        deliver(s, i, off, x);
    } else if (left) {
        for (unsigned k = 0; k < HOSTS; k++) {
            if (left & 1 << k)
                ask_server(s, i, k, off, x);
        }
    } else {
        enter(&n, i, s->phase[i] == RECORDING ? IDLE : due ? DECIDED : RECORDING);
        model_emit(x, &n, "notifier %u has asked all servers", i);
    }
}

static void crash(const struct state *s, unsigned i, struct explorer *x)
{
    struct state n = *s;
    bool known = false;

    n.down |= 1 << i;
    n.crashes++;
    enter(&n, i, IDLE);
    for (unsigned k = 0; k < HOSTS; k++) {
        n.lock[k] = k == i || n.lock[k] == i + 1 ? 0 : n.lock[k];
        /* A notifier that is between its requests has not necessarily heard from that host. */
        known = known || (!(n.down & 1 << k) && n.ledger[k] == n.told);
    }
    for (unsigned k = 0; k < HOSTS; k++) {
        if (n.phase[k] == LOCKING && !(n.asked[k] & 1 << i)) /* Its request fails, so it gives up this round. */
            enter(&n, k, RECORDING);
    }
    if (known)
        model_emit(x, &n, "host %u crashes", i);
}

static void half_broken_steps(const struct state *s, struct explorer *x)
{
    for (unsigned k = 0; k < HOSTS; k++) {
        struct state n = *s;

        n.lock[k] = s->lock[k] ? 0 : FRAIL + 1;
        if (!s->lock[k] || s->lock[k] == FRAIL + 1 || k == FRAIL)
            model_emit(x, &n, "the lock at server %u %s", k, s->lock[k] ? "expires" : "goes to the half-broken notifier");
    }
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    struct state n = *s;
    bool locking = false;

    n.changes++;
    if (s->changes < CHANGES)
        model_emit(x, &n, "the problem %s", n.changes & 1 ? "appears" : "clears");
    n = *s;
    n.broken = 1;
    n.crashes = CRASHES;
    enter(&n, FRAIL, IDLE);
    if (!s->crashes)
        model_emit(x, &n, "host %u becomes half broken", FRAIL);
    for (unsigned i = 0; i < HOSTS; i++)
        locking = locking || s->phase[i] != IDLE;
    for (unsigned i = 0; i < HOSTS; i++) {
        n = *s;
        n.down &= ~(1 << i);
        if (s->broken && i == FRAIL)
            half_broken_steps(s, x);
        else if (!(s->down & 1 << i))
            notifier_steps(s, i, off, x);
        else if (!locking || model_bits(s->down) == 1) /* Otherwise two notifiers may have no server in common, as in a partition. */
            model_emit(x, &n, "host %u returns", i);
        if (!(s->down & 1 << i) && s->crashes < CRASHES)
            crash(s, i, x);
    }
}

static void init(void *state TC_UNUSED)
{
}

int main(int argc, char **argv)
{
    static const struct model m = {.name = "notify",
                                   .state_size = sizeof(struct state),
                                   .rules = rules,
                                   .n_rules = ARRAY_SIZE(rules),
                                   .init = init,
                                   .expand = expand,
                                   .n_goals = GOALS};

    return model_main(argc, argv, &m);
}
