/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: relayed writes (PROTOCOL 4.11).
 *
 * A client writes one version of a block to three replicas. It may choose any replica as the relay, choose again, or send the data
 * directly. Messages are lost, duplicated and late. Nodes restart, drop unclaimed data and abandon waiting requests at any time, and
 * the client's session can be fenced. Relayed data of an earlier version and of another file is in the network from the start, and a
 * request may name a node that is no replica as a recipient.
 *
 * Checked: a completed write is durable on W replicas, no node stores other data under its version, a node that knows of the fence
 * stores nothing, data is relayed only to replicas, and the client can always still complete the write with any one node frozen.
 */
#include "common/base/base.h"
#include "model/explore.h"

enum { NODES = 3, W = 2, ALL = (1 << NODES) - 1 };
enum data { NOTHING, WANTED, EARLIER_VERSION, OTHER_FILE };

enum { OFF_VERSION = 1 << 0, OFF_INODE = 1 << 1, OFF_RECEIPT = 1 << 2, OFF_READMIT = 1 << 3, OFF_MAP = 1 << 4, OFF_FALLBACK = 1 << 5 };

static const struct model_rule rules[] = {
    {"version", "a request claims only data of its own version"},
    {"inode", "a request claims only data that was relayed for its own inode"},
    {"receipt", "a receipt is not an acknowledgement"},
    {"readmit", "a request that has waited for its data is admitted again"},
    {"map", "a relay sends only to replicas in its own map"},
    {"fallback", "a recipient without a receipt gets the data by another route"},
};

/* Each field is a set of nodes, except where it says otherwise. */
struct state {
    uint8_t sent_direct, sent_relay, sent_claim; /* the client's requests */
    uint8_t forwarded;                           /* a relay has sent the wanted data to the node */
    uint8_t waiting;                             /* a request waits for its data */
    uint8_t parked[NODES];                       /* enum data */
    uint8_t durable;
    uint8_t counted; /* by the client, towards W */
    uint8_t fenced;  /* a flag: the nodes know that the session is dead */
};

/* The node has an admitted request and data for it. Its reply may arrive or not. */
static void store(struct state n, unsigned off, unsigned node, enum data data, struct explorer *x)
{
    if (n.fenced)
        model_violation(x, "node %u stores a write of a fenced session", node);
    if (data != WANTED)
        model_violation(x, "node %u stores other data under the version", node);
    if (off & OFF_RECEIPT) {
        struct state early = n;

        early.counted |= 1U << node;
        model_emit(x, &early, "the client counts the receipt of node %u", node);
    }
    n.durable |= 1U << node;
    model_emit(x, &n, "node %u stores the write", node);
}

static bool matches(enum data data, unsigned off)
{
    return data == WANTED || (data == EARLIER_VERSION && off & OFF_VERSION) || (data == OTHER_FILE && off & OFF_INODE);
}

static void data_arrives(const struct state *s, unsigned off, unsigned node, enum data data, struct explorer *x)
{
    struct state n = *s;

    if (!(s->waiting >> node & 1) || !matches(data, off)) {
        n.parked[node] = data;
        model_emit(x, &n, "node %u parks data of kind %u", node, data);
        return;
    }
    n.waiting &= ~(1U << node);
    if (s->fenced && !(off & OFF_READMIT))
        model_emit(x, &n, "node %u refuses the request that waited", node);
    else
        store(n, off, node, data, x);
}

static void requests_arrive(const struct state *s, unsigned off, unsigned node, struct explorer *x)
{
    struct state n = *s;

    if (s->sent_direct >> node & 1)
        store(n, off, node, WANTED, x);
    if (s->sent_relay >> node & 1) {
        if (off & OFF_MAP)
            model_violation(x, "node %u relays to a node that is no replica", node);
        n.forwarded |= ALL & ~(1U << node);
        model_emit(x, &n, "node %u relays the data, and stops before it is durable", node);
        store(n, off, node, WANTED, x);
    }
    if (!(s->sent_claim >> node & 1))
        return;
    n = *s;
    if (matches(s->parked[node], off)) {
        n.parked[node] = NOTHING;
        store(n, off, node, s->parked[node], x);
    } else {
        n.waiting |= 1U << node;
        model_emit(x, &n, "a request waits at node %u", node);
    }
}

/* The nodes to which the client may still send the data itself. */
static unsigned may_send(const struct state *s, unsigned off)
{
    return off & OFF_FALLBACK ? ALL & ~s->sent_claim : ALL;
}

static void client_steps(const struct state *s, unsigned off, unsigned node, struct explorer *x)
{
    unsigned others = ALL & ~(1U << node);
    struct state n = *s;

    if (!s->fenced && model_bits((may_send(s, off) | s->sent_direct | s->sent_relay | s->durable) & others) < W)
        model_violation(x, "if node %u freezes now, the write never completes", node);
    if (s->durable >> node & 1) {
        n.counted |= 1U << node;
        model_emit(x, &n, "the acknowledgement of node %u arrives", node);
    }
    if (!(may_send(s, off) >> node & 1) || s->counted >> node & 1)
        return;
    n = *s;
    n.sent_direct |= 1U << node;
    model_emit(x, &n, "the client writes to node %u directly", node);
    n = *s;
    n.sent_relay |= 1U << node;
    n.sent_claim |= others & ~s->counted;
    model_emit(x, &n, "the client writes through node %u", node);
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    struct state n;

    if (model_bits(s->counted) >= W && model_bits(s->durable) < W)
        model_violation(x, "the write is complete, but fewer than W replicas have it");
    for (unsigned node = 0; node < NODES; node++) {
        client_steps(s, off, node, x);
        if (!s->fenced)
            requests_arrive(s, off, node, x);
        if (s->forwarded >> node & 1)
            data_arrives(s, off, node, WANTED, x);
        data_arrives(s, off, node, EARLIER_VERSION, x);
        data_arrives(s, off, node, OTHER_FILE, x);
        n = *s;
        n.parked[node] = NOTHING;
        model_emit(x, &n, "node %u drops its unclaimed data", node);
        n = *s;
        n.waiting &= ~(1U << node);
        model_emit(x, &n, "node %u abandons the waiting request", node);
    }
    n = *s;
    n.fenced = 1;
    model_emit(x, &n, "the session is fenced");
}

/* The nodes are interchangeable, so they are sorted by all that the state says about each. */
static void canon(void *state)
{
    struct state *s = state;
    uint8_t *const sets[] = {&s->sent_direct, &s->sent_relay, &s->sent_claim, &s->forwarded, &s->waiting, &s->durable, &s->counted};
    unsigned keys[NODES];

    for (unsigned node = 0; node < NODES; node++) {
        unsigned key = s->parked[node] << ARRAY_SIZE(sets), at = node;

        for (unsigned i = 0; i < ARRAY_SIZE(sets); i++)
            key |= (*sets[i] >> node & 1) << i;
        for (; at > 0 && keys[at - 1] > key; at--)
            keys[at] = keys[at - 1];
        keys[at] = key;
    }
    for (unsigned node = 0; node < NODES; node++) {
        s->parked[node] = keys[node] >> ARRAY_SIZE(sets);
        for (unsigned i = 0; i < ARRAY_SIZE(sets); i++)
            *sets[i] = (*sets[i] & ~(1U << node)) | (keys[node] >> i & 1) << node;
    }
}

static void init(void *state TC_UNUSED)
{
}

int main(int argc, char **argv)
{
    static const struct model m = {.name = "relay", .state_size = sizeof(struct state), .rules = rules, .n_rules = ARRAY_SIZE(rules),
                                   .init = init, .expand = expand, .canon = canon};

    return model_main(argc, argv, &m);
}
