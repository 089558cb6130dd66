/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: a file gap passes from a replica to its successor (PROTOCOL 4.15).
 *
 * The old replica has lost one block of a chunk, of which it has no row. A client writes another block of that chunk, and the write reaches
 * each node at any time. The successor takes the write in and applies it in two steps. It lists the old replica and itself in either order,
 * repairs the chunk if one of them has a row, and reports that it is ready. It may crash, which loses what its index has not flushed.
 *
 * Abstracted: the journal keeps the write and the record of a loss, and a replay applies them to whatever the index has.
 *
 * Checked: a successor that has reported ready never says that the lost block is absent.
 */
#include "common/base/base.h"
#include "model/explore.h"

enum { OFF_INHERIT = 1 << 0, OFF_RELIST = 1 << 1, OFF_APPLY = 1 << 2, OFF_DURABLE = 1 << 3 };
enum { NO_ROW, ROW_ABSENT, ROW_UNKNOWN }; /* what the successor's row says of the lost block */

static const struct model_rule rules[] = {
    {"inherit", "a replica that has to copy takes over the file gaps of its sources"},
    {"relist", "it lists its own chunks again after it has taken one over"},
    {"apply", "a write that was taken in before then finds the chunk unknown when it is applied"},
    {"durable", "it is not ready before its file gaps are durable"},
};

struct state {
    uint8_t source_row; /* The write has reached the old replica. */
    uint8_t taken, taken_in_gap, applied, recorded;
    uint8_t row, gap, durable;
    uint8_t listed_source, listed_own, due, ready;
};

static void step(const struct state *n, struct explorer *x, const char *what)
{
    if (n->ready && (n->row == ROW_ABSENT || (n->row == NO_ROW && !n->gap)))
        model_violation(x, "%s, and the lost block reads as zeros", what);
    else
        model_emit(x, n, "%s", what);
}

static void write_steps(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    n.source_row = 1;
    step(&n, x, "the write reaches the old replica");
    n = *s;
    if (!s->taken) {
        n.taken = 1;
        n.taken_in_gap = s->gap;
        step(&n, x, "the successor takes the write in");
    } else if (!s->applied) {
        n.applied = 1;
        if (s->row == NO_ROW)
            n.row = (off & OFF_APPLY ? s->taken_in_gap : s->gap) ? ROW_UNKNOWN : ROW_ABSENT;
        step(&n, x, "the successor applies the write");
    }
}

static void copy_steps(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    n.listed_own = 1;
    n.due |= s->row != NO_ROW;
    if (!s->listed_own)
        step(&n, x, "the successor lists its own chunks");
    n = *s;
    n.listed_source = 1;
    n.due |= s->source_row;
    n.gap = !(off & OFF_INHERIT);
    n.listed_own = s->listed_own && (n.gap == s->gap || off & OFF_RELIST);
    if (!s->listed_source)
        step(&n, x, "the successor lists the old replica");
    if (!s->listed_own || !s->listed_source)
        return;
    n = *s;
    if (s->due) {
        n.due = 0;
        n.recorded = 1;
        n.row = ROW_UNKNOWN;
        step(&n, x, "the successor records the loss");
    } else if (s->durable == s->gap || off & OFF_DURABLE) {
        n.ready = 1;
        step(&n, x, "the successor is ready");
    }
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;
    struct state n = *s;

    write_steps(s, off, x);
    if (!s->ready)
        copy_steps(s, off, x);
    n.durable = s->gap;
    step(&n, x, "the successor flushes its index");
    n = *s;
    n.gap = s->durable;
    n.taken = s->applied;
    n.listed_own = n.listed_source = n.due = n.taken_in_gap = 0;
    if (!s->durable)
        n.row = s->recorded ? ROW_UNKNOWN : s->applied ? ROW_ABSENT : NO_ROW;
    step(&n, x, "the successor crashes");
}

static void init(void *state TC_UNUSED)
{
}

int main(int argc, char **argv)
{
    static const struct model m = {.name = "file-gap", .state_size = sizeof(struct state), .rules = rules, .n_rules = ARRAY_SIZE(rules),
                                   .init = init, .expand = expand};

    return model_main(argc, argv, &m);
}
