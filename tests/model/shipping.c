/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: a restore uses the newest state on the storage nodes, and metadata that is behind them accepts no write (PROTOCOL 17.6 to 17.8).
 *
 * The leader commits entries, and sends backups and batches of its log to the nodes. Each message arrives late, twice or never, and a node
 * may lose what it has not synced. At any point the metadata servers return to an earlier state, or are lost. An operator may then restore
 * at any time. One of the nodes may stay silent for ever, but not both.
 *
 * Checked: a restore has every entry that some node has acknowledged as restorable, it never skips an entry, and a leader that lacks an
 * entry which both nodes hold commits nothing.
 */
#include "common/base/base.h"
#include "model/explore.h"

enum { NODES = 2, ENTRIES = 3 };

enum { OFF_SYNC = 1 << 0, OFF_RUN = 1 << 1, OFF_CHAIN = 1 << 2, OFF_NEWEST = 1 << 3, OFF_WAIT = 1 << 4, OFF_COMPARE = 1 << 5 };

static const struct model_rule rules[] = {
    {"sync", "a node reports a batch only when it is durable"},
    {"run", "a batch that does not follow the node's last entry starts a new run"},
    {"chain", "a restore applies an entry only directly after its predecessor"},
    {"newest", "a restore prefers the nodes' state to a surviving state that is behind it"},
    {"wait", "a leader that has just started serves nothing until it has heard from the nodes"},
    {"compare", "a leader that lacks a node's last entry serves nothing"},
};

struct node {
    uint8_t backup;     /* 1 + its index; 0: none */
    uint8_t log;        /* bit i: entry i is durable */
    uint8_t from, tail; /* what it reports: it has the entries after `from` up to `tail` */
};

struct state {
    struct node nodes[NODES];
    uint8_t committed;
    uint8_t rolled_back, own; /* the metadata servers have the entries up to `own` again */
    uint8_t heard, outdated;
};

static unsigned entries(unsigned after, unsigned last)
{
    return (2U << last) - (2U << after);
}

/* The last entry that the leader may show as restorable from this node. */
static unsigned promised(const struct node *n)
{
    if (!n->backup)
        return 0;
    return n->from < n->backup ? MAX((unsigned)n->tail, n->backup - 1U) : n->backup - 1U;
}

static unsigned newest_of(const struct node *n)
{
    return MAX(n->tail + 1U, (unsigned)n->backup) - 1;
}

/* Any backup or batch that the leader has ever sent may arrive now. */
static void deliver(const struct state *s, unsigned i, unsigned off, struct explorer *x)
{
    const struct node *old = &s->nodes[i];

    for (unsigned last = 0; last <= s->committed; last++) {
        struct state n = *s;

        n.nodes[i].backup = MAX((unsigned)old->backup, last + 1);
        model_emit(x, &n, "node %u saves the backup of entry %u", i, last);
        for (unsigned prev = old->tail; prev < last; prev++) {
            n = *s;
            n.nodes[i].tail = last;
            if (prev != old->tail && !(off & OFF_RUN))
                n.nodes[i].from = prev;
            if (off & OFF_SYNC)
                model_emit(x, &n, "node %u reports the entries after %u up to %u, and loses power", i, prev, last);
            n.nodes[i].log |= entries(prev, last);
            model_emit(x, &n, "node %u saves the entries after %u up to %u", i, prev, last);
        }
    }
}

static void restore(const struct state *s, unsigned off, struct explorer *x)
{
    unsigned backup = 0, log = 0, owed = 0, at;

    for (unsigned i = 0; i < NODES; i++) {
        backup = MAX(backup, (unsigned)s->nodes[i].backup);
        log |= s->nodes[i].log;
        owed = MAX(owed, promised(&s->nodes[i]));
    }
    at = backup ? backup - 1 : 0;
    for (unsigned next = at + 1; backup && next <= ENTRIES; next++) {
        if (!(log >> next & 1) || (next != at + 1 && !(off & OFF_CHAIN)))
            continue;
        if (next != at + 1)
            model_violation(x, "the restore applies entry %u after entry %u", next, at);
        at = next;
    }
    at = off & OFF_NEWEST ? s->own : MAX(at, (unsigned)s->own);
    if (at < owed)
        model_violation(x, "the restore ends at entry %u, but entry %u was shown as restorable", at, owed);
}

static void after_the_rollback(const struct state *s, unsigned off, struct explorer *x)
{
    unsigned held = ENTRIES;

    for (unsigned i = 0; i < NODES; i++) {
        struct state n = *s;

        held = MIN(held, newest_of(&s->nodes[i]));
        n.heard = 1;
        n.outdated |= newest_of(&s->nodes[i]) > s->own && !(off & OFF_COMPARE);
        model_emit(x, &n, "the leader hears from node %u", i);
    }
    if ((s->heard || off & OFF_WAIT) && !s->outdated && held > s->own)
        model_violation(x, "the leader commits another entry %u", s->own + 1U);
    restore(s, off, x);
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    struct state n = *s;

    if (s->rolled_back) {
        after_the_rollback(s, off, x);
        return;
    }
    if (n.committed++ < ENTRIES)
        model_emit(x, &n, "entry %u is committed", n.committed);
    for (unsigned i = 0; i < NODES; i++)
        deliver(s, i, off, x);
    for (unsigned own = 0; own <= s->committed; own++) {
        n = *s;
        n.rolled_back = 1;
        n.own = own;
        model_emit(x, &n, "the metadata servers return to entry %u", own);
    }
}

static void init(void *state TC_UNUSED)
{
}

int main(int argc, char **argv)
{
    static const struct model m = {.name = "shipping", .state_size = sizeof(struct state), .rules = rules, .n_rules = ARRAY_SIZE(rules),
                                   .init = init, .expand = expand};

    return model_main(argc, argv, &m);
}
