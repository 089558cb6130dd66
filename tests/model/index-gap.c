/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: nodes lose the index row of one chunk, and close the gap (PROTOCOL 4.15).
 *
 * One write goes to three replicas, and may reach each of them at any time. It carries data, which leaves a trace outside the row, or only
 * zero markers, which leave none and replace older data. Two nodes may each lose the row, with or without its trace. A node asks the others
 * one at a time, and may ask the leader, which knows the file by its size reservation, by its committed size, or only through a snapshot.
 *
 * Abstracted: a placeholder stays unknown, because its repair is that of PROTOCOL 4.9. A chunk that loses its row together with its trace,
 * or never had a trace, does so only after the write has been acknowledged.
 *
 * Checked: once the write has been acknowledged, no read quorum says that a chunk with data is absent, or returns the data that the zero
 * markers have replaced.
 */
#include "common/base/base.h"
#include "model/explore.h"

enum { NODES = 3, QUORUM = 2, ALL_NODES = (1 << NODES) - 1 };
enum { OFF_GAP = 1 << 0, OFF_TRACE = 1 << 1, OFF_QUORUM = 1 << 2, OFF_PARTIAL = 1 << 3, OFF_UNTRACED = 1 << 4 };
enum { OFF_RESERVED = 1 << 5, OFF_RETAINED = 1 << 6 };
enum { FILE_EMPTY, FILE_RESERVED, FILE_COMMITTED, FILE_RETAINED };

static const struct model_rule rules[] = {
    {"gap", "a chunk without a row is unknown while the gap is open"},
    {"trace", "a chunk that has left a trace gets a placeholder"},
    {"quorum", "a gap stays open until a read quorum of the others, or all of them, have listed it"},
    {"partial", "the listing of a node that has a gap itself does not count towards that quorum"},
    {"untraced", "a node that may have lost traces needs the quorum or the leader"},
    {"reserved", "the leader lists a file that is being written with its size reservation"},
    {"retained", "the leader lists a file that only a snapshot or a clone has"},
};

/* Each field but the first two has a bit for each node. */
struct state {
    uint8_t zeros, file;
    uint8_t acked, row, older, placeholder, corrupted, gap, untraced, named;
    uint8_t answered[NODES], complete[NODES];
};

static void step(const struct state *n, unsigned off, struct explorer *x, const char *what, unsigned node)
{
    unsigned absent = ALL_NODES & ~n->row & ~n->placeholder & ~(off & OFF_GAP ? 0 : n->gap);

    if (model_bits(n->acked) >= QUORUM && model_bits(absent | n->older) >= QUORUM && (!n->zeros || n->older))
        model_violation(x, "node %u %s, and a read quorum misses the write", node, what);
    else
        model_emit(x, n, "node %u %s", node, what);
}

static void corrupt(const struct state *s, unsigned k, unsigned off, struct explorer *x)
{
    bool acknowledged = model_bits(s->acked) >= QUORUM;
    struct state n = *s;

    if (s->corrupted >> k & 1 || model_bits(s->corrupted) == 2 || (s->zeros && !acknowledged))
        return;
    n.corrupted |= 1u << k;
    n.gap |= 1u << k;
    n.row &= ~(1u << k);
    n.older &= ~(1u << k);
    if (!(off & OFF_TRACE))
        n.placeholder |= (s->zeros ? s->older : s->row) & 1u << k;
    step(&n, off, x, "loses the row", k);
    n.placeholder = s->placeholder;
    n.untraced |= 1u << k;
    if (acknowledged && !s->zeros)
        step(&n, off, x, "loses the row and its trace", k);
}

static void ask_leader(const struct state *s, unsigned k, unsigned off, struct explorer *x)
{
    const bool listed[] = {[FILE_RESERVED] = !(off & OFF_RESERVED), [FILE_COMMITTED] = true, [FILE_RETAINED] = !(off & OFF_RETAINED)};
    struct state n = *s;

    n.named |= 1u << k;
    n.placeholder |= listed[s->file] ? 1u << k : 0;
    step(&n, off, x, "gets the leader's list", k);
}

/* The leader's list alone is enough here, which covers a replaced node that does not answer and later returns. */
static void refill(const struct state *s, unsigned k, unsigned off, struct explorer *x)
{
    bool all = model_bits(s->answered[k]) == NODES - 1 && (!(s->untraced >> k & 1) || off & OFF_UNTRACED);
    struct state n;

    for (unsigned peer = 0; peer < NODES; peer++) {
        if (peer == k)
            continue;
        n = *s;
        n.answered[k] |= 1u << peer;
        if (!(s->gap >> peer & 1) || off & OFF_PARTIAL)
            n.complete[k] |= 1u << peer;
        if ((s->row | s->older | s->placeholder) >> peer & 1)
            n.placeholder |= 1u << k;
        step(&n, off, x, "gets a listing", k);
    }
    ask_leader(s, k, off, x);
    n = *s;
    n.gap &= ~(1u << k);
    if (all || s->named >> k & 1 || model_bits(s->complete[k]) >= (off & OFF_QUORUM ? 1 : QUORUM))
        step(&n, off, x, "closes its gap", k);
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    struct state n = *s;

    n.zeros = 1;
    n.older = ALL_NODES;
    n.file = FILE_COMMITTED;
    if (!s->acked && !s->corrupted)
        model_emit(x, &n, "the write has only zero markers");
    n = *s;
    n.file++;
    if (s->file == FILE_EMPTY || (s->file < FILE_RETAINED && model_bits(s->acked) >= QUORUM))
        model_emit(x, &n, "the file enters its next state");
    for (unsigned k = 0; k < NODES; k++) {
        n = *s;
        n.acked |= 1u << k;
        n.row |= 1u << k;
        n.older &= ~(1u << k);
        if (s->file != FILE_EMPTY && !((s->gap | s->placeholder) >> k & 1))
            step(&n, off, x, "acknowledges the write", k);
        corrupt(s, k, off, x);
        if (s->gap >> k & 1)
            refill(s, k, off, x);
    }
}

static void init(void *state TC_UNUSED)
{
}

int main(int argc, char **argv)
{
    static const struct model m = {.name = "index-gap", .state_size = sizeof(struct state), .rules = rules, .n_rules = ARRAY_SIZE(rules),
                                   .init = init, .expand = expand};

    return model_main(argc, argv, &m);
}
