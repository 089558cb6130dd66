/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: a repair that runs beside the reconciliation of an unclean file (PROTOCOL 3.6 b and 4.9).
 *
 * A fenced writer has left a new version of one block on any subset of three replicas, with W = 2 or W = 3. On node 0, the data may become
 * corrupt and intact again, and the version may be lost. Repair and reconciliation each look at the replicas first, and write later.
 *
 * Abstracted: a look sees its replicas at one moment, and forgetting is durable at once. lost.c has the writer and faults on several nodes.
 *
 * Checked: no read returns less than the acknowledged version, and once the mark is gone, all reads return the same version.
 */
#include "common/base/base.h"
#include "model/explore.h"

enum { NODES = 3, ALL = 7 };
enum { BARE, OLD, NEW }; /* versions */
enum { OFF_WAIT = 1 << 0, OFF_AGAIN = 1 << 1 };

static const struct model_rule rules[] = {
    {"wait", "reconciliation waits while a replica has a corrupt version that is newer than the one found"},
    {"again", "after copying, it looks at the replicas again"},
};

struct state {
    uint8_t version[NODES], corrupt; /* Only node 0 can be corrupt. */
    uint8_t read_quorum, acknowledged, shown;
    uint8_t repair;                /* the version that node 0 is about to take */
    uint8_t copy, targets, rounds; /* of the reconciliation */
    uint8_t reconciled;
};

/* Returns the version that the votes of @asked lead to, or BARE. */
static unsigned judge(const struct state *s, unsigned asked)
{
    unsigned intact = BARE, votes = 0;

    for (unsigned i = s->corrupt; i < NODES; i++)
        intact = asked >> i & 1 ? MAX(intact, s->version[i]) : intact;
    for (unsigned i = 0; i < NODES; i++)
        votes += (asked >> i & 1) && s->version[i] && s->version[i] <= intact;
    return votes >= s->read_quorum ? intact : BARE;
}

static void store(struct state *n, unsigned i, unsigned version)
{
    if (version < n->version[i])
        return;
    n->version[i] = version;
    n->corrupt = n->corrupt && i != 0;
}

static void reconcile_look(struct state n, unsigned off, struct explorer *x)
{
    n.copy = judge(&n, ALL);
    if (n.version[0] > n.copy && !(off & OFF_WAIT))
        return;
    for (unsigned i = 0; i < NODES; i++)
        n.targets |= (n.version[i] < n.copy || (i == 0 && n.corrupt && n.version[0] == n.copy)) << i;
    n.rounds++;
    n.reconciled = !n.targets;
    model_emit(x, &n, "reconciliation finds version %u", n.copy);
}

static void reconcile_write(struct state n, unsigned i, unsigned off, struct explorer *x)
{
    store(&n, i, n.copy);
    n.targets &= ~(1U << i);
    n.reconciled = !n.targets && (n.rounds == 2 || (off & OFF_AGAIN));
    model_emit(x, &n, "reconciliation writes to node %u", i);
}

static void ask(const struct state *s, unsigned asked, struct explorer *x)
{
    unsigned found = judge(s, asked);
    struct state n = *s;

    if (!found)
        return;
    if (found < s->acknowledged || (s->shown && found != s->shown))
        model_violation(x, "a read of the nodes %#x returns version %u", asked, found);
    n.shown = found;
    if (s->reconciled)
        model_emit(x, &n, "a read of the nodes %#x returns version %u", asked, found);
    n = *s;
    n.repair = found;
    if (s->corrupt)
        model_emit(x, &n, "the repair finds version %u", found);
}

static void faulty_node(const struct state *s, struct explorer *x)
{
    struct state n = *s;

    n.corrupt = !s->corrupt;
    n.repair = n.corrupt ? BARE : s->repair; /* New corruption voids the leader's confirmation. */
    if (s->version[0])
        model_emit(x, &n, "the data on node 0 becomes %s", n.corrupt ? "corrupt" : "intact");
    n.corrupt = 1;
    n.version[0] = n.repair = BARE;
    model_emit(x, &n, "node 0 loses its index row");
    if (!s->repair)
        return;
    n = *s;
    n.version[0] = s->corrupt ? BARE : s->version[0];
    n.repair = BARE;
    store(&n, 0, s->repair);
    model_emit(x, &n, "the repair writes version %u", s->repair);
}

static void begin(unsigned w, unsigned reached, struct explorer *x)
{
    struct state n = {.read_quorum = NODES + 1 - w, .acknowledged = model_bits(reached) >= w ? NEW : OLD};

    for (unsigned i = 0; i < NODES; i++)
        n.version[i] = reached >> i & 1 ? NEW : OLD;
    model_emit(x, &n, "with W = %u, the write has reached the nodes %#x", w, reached);
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;

    if (!s->read_quorum) {
        for (unsigned reached = 0; reached <= ALL; reached++) {
            begin(2, reached, x);
            begin(3, reached, x);
        }
        return;
    }
    faulty_node(s, x);
    for (unsigned asked = 1; asked <= ALL; asked++)
        ask(s, asked, x);
    if (!s->reconciled && !s->targets)
        reconcile_look(*s, off, x);
    for (unsigned i = 0; i < NODES; i++) {
        if (s->targets >> i & 1)
            reconcile_write(*s, i, off, x);
    }
}

static void init(void *state)
{
    *(struct state *)state = (struct state){0};
}

int main(int argc, char **argv)
{
    static const struct model m = {.name = "unclean-repair", .state_size = sizeof(struct state), .rules = rules,
                                   .n_rules = ARRAY_SIZE(rules), .init = init, .expand = expand};

    return model_main(argc, argv, &m);
}
