/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: the dirty data of a client that is suspended and later resumes (PROTOCOL 2.7 to 2.9, and 3.8).
 *
 * There are two clients and one file of one block. Client A writes under the write lease (X), and may fall silent at any time. Its lease is
 * then revoked as soon as client B needs the file. B reads, which also takes the write lease while the file is unclean (3.6), and rewrites
 * what it found under its own epoch. B may also write new data, and may die. When A resumes, it flushes the data that it still has.
 *
 * Abstracted: the storage nodes are one register; quorum.c models them individually. A block that was sent arrives at any later time,
 * repeatedly or never. The nodes learn of a fence with the next grant. Whether A's whole session has expired makes no difference here,
 * because in either case its lease is gone and its incarnation is fenced.
 *
 * Checked: the file never changes while B holds a lease, A's older data never replaces what B wrote, and A loses nothing if no other client
 * has written the file.
 */
#include "common/base/base.h"
#include "model/explore.h"

enum { FLIGHTS = 2, EPOCHS = 7, SLEEPS = 2 };

enum {
    OFF_TAKEN = 1 << 0,
    OFF_RIGHT = 1 << 1,
    OFF_FENCE = 1 << 2,
    OFF_TOLD = 1 << 3,
    OFF_WRITTEN = 1 << 4,
    OFF_READERS = 1 << 5,
    OFF_RECOVERY = 1 << 6,
    OFF_FOUND = 1 << 7,
};

static const struct model_rule rules[] = {
    {"taken", "X of who is silent is taken before anybody else is told of the file"},
    {"right", "nothing is answered under X when the right to it has run out"},
    {"fence", "stores refuse the incarnation that X was taken from before the next holder reads"},
    {"told", "who is heard again uses no X, and sends no block, before it knows what was taken"},
    {"written", "data of before is written out only if nobody else has written since"},
    {"readers", "who took X and wrote nothing does not count"},
    {"recovery", "nor does the recovery of a size after one who wrote nothing"},
    {"found", "a recovery that finds what was written counts"},
};

struct state {
    /* replicated */
    uint8_t holder, epoch; /* 1: A, 2: B */
    uint8_t incarnation, unclean;
    uint8_t written; /* the last epoch under which somebody wrote, as far as entries say */
    /* the stores */
    uint8_t version, value, refused; /* value 1: A's, 2: B's */
    struct {
        uint8_t epoch, incarnation;
    } flight[FLIGHTS];
    /* A */
    uint8_t valid, x, own, wrote, dirty, as; /* as: incarnation it sends under; own: epoch of its X */
    uint8_t after;                           /* saved when it knew what B wrote */
    /* B */
    uint8_t s, b_wrote, said; /* said: an entry has told that it wrote */
};

#define BROKEN(cond, ...)                                                                          \
    do {                                                                                           \
        if (cond)                                                                                  \
            model_violation(x, __VA_ARGS__);                                                       \
    } while (0)

#define STEP(cond, change, ...)                                                                    \
    do {                                                                                           \
        struct state n = *s;                                                                       \
        if (cond) {                                                                                \
            change;                                                                                \
            model_emit(x, &n, __VA_ARGS__);                                                        \
        }                                                                                          \
    } while (0)

static void a_takes_x(struct state *n)
{
    n->holder = n->x = 1;
    n->own = ++n->epoch;
    n->unclean = 0;
}

/* Has somebody written since A lost the file, as far as the rules see? */
static bool written_since(const struct state *s, unsigned off)
{
    return s->written > s->own && !(off & OFF_WRITTEN);
}

static void arrives(const struct state *s, unsigned i, struct explorer *x)
{
    struct state n = *s;

    if (!s->flight[i].epoch || s->flight[i].incarnation <= s->refused)
        return;
    if (s->flight[i].epoch < s->version) /* a higher epoch fails it (4.3) */
        return;
    if (s->flight[i].epoch == s->version && s->value == 1) /* the same again */
        return;
    BROKEN(s->s || s->holder == 2, "the file changes under a lease of B");
    BROKEN(s->value == 2 && !s->after, "what B wrote is replaced by what A had from before");
    n.version = s->flight[i].epoch;
    n.value = 1;
    if (n.x && n.own == s->flight[i].epoch)
        n.dirty = 0;
    model_emit(x, &n, "a block of A arrives");
}

static void a_steps(const struct state *s, unsigned off, struct explorer *x)
{
    bool may = s->x && (s->valid || (off & OFF_RIGHT)), free = !s->holder && !s->s && s->epoch < EPOCHS;

    STEP(!s->x && !s->dirty && !s->wrote && s->valid && free, a_takes_x(&n), "A: is granted X");
    BROKEN(may && !s->wrote && s->s, "A answers a write that B, who has the file cached, does not see");
    STEP(may && !s->wrote, (n.wrote = n.dirty = 1, n.after = s->b_wrote), "A: saves the file");
    for (unsigned i = 0; i < FLIGHTS; i++)
        STEP(s->x && s->valid && s->dirty && !s->flight[i].epoch && (i == 0 || s->flight[i - 1].epoch),
             (n.flight[i].epoch = s->own, n.flight[i].incarnation = s->as), "A: sends the block");
    STEP(s->x && s->valid && !s->dirty && s->holder == 1, (n.x = n.holder = 0, n.written = s->wrote ? s->own : s->written),
         "A: gives X back");
    STEP(s->valid, (n.valid = 0), "A: is suspended");
    STEP(!s->valid && s->as == s->incarnation, (n.valid = 1), "A: is heard again, and nothing was taken");
    STEP(!s->valid && s->as != s->incarnation,
         (n.valid = 1, n.as = s->incarnation, n.x = s->x && (s->holder == 1 || (off & OFF_TOLD))),
         "A: is heard again, and asks what was taken");
    if (!s->x && s->dirty && s->valid && free) {
        BROKEN(written_since(s, off) && !s->b_wrote, "A loses what it saved, though nobody else wrote");
        STEP(!written_since(s, off), a_takes_x(&n), "A: is granted X again");
        STEP(written_since(s, off), (n.dirty = 0), "A: fails the file");
    }
}

/* The size is recovered; what was written under the epoch that ended is found. */
static void recovers(struct state *n, bool found, unsigned off)
{
    if ((found && !(off & OFF_FOUND)) || (off & OFF_RECOVERY))
        n->written = n->epoch;
    n->holder = 0;
    n->epoch++;
    n->unclean = 1;
}

static void b_reads(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    if (!(off & OFF_FENCE))
        n.refused = s->incarnation - 1;
    if (!s->unclean) {
        n.s = 1;
        model_emit(x, &n, "B: reads");
        return;
    }
    n.holder = 2;
    n.epoch++;
    n.unclean = n.said = 0;
    n.version = n.epoch; /* what it returns is under its own epoch */
    model_emit(x, &n, "B: reads under X, for the file is unclean");
}

static void b_steps(const struct state *s, unsigned off, struct explorer *x)
{
    bool silent = s->holder == 1 && !s->valid;

    STEP(silent && s->epoch < EPOCHS && s->incarnation <= SLEEPS,
         (recovers(&n, s->version == s->epoch, off), n.incarnation++), "leader: takes X from A, and recovers the size");
    STEP(s->unclean && !s->holder, (n.unclean = 0, n.refused = off & OFF_FENCE ? s->refused : s->incarnation - 1),
         "leader: reconciles");
    if ((!s->holder || (silent && (off & OFF_TAKEN))) && !s->s && s->epoch < EPOCHS)
        b_reads(s, off, x);
    STEP(s->holder == 2 && !s->b_wrote, (n.b_wrote = 1, n.value = 2, n.version = n.epoch), "B: writes");
    STEP(s->holder == 2,
         (n.holder = 0, n.written = (s->b_wrote && !s->said) || (off & OFF_READERS) ? s->epoch : s->written, n.said = 1),
         "B: gives X back");
    STEP(s->holder == 2 && s->epoch < EPOCHS, recovers(&n, s->b_wrote && !s->said, off),
         "B: dies, and the leader recovers the size");
    STEP(s->s, (n.s = 0), "B: gives S back");
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;

    a_steps(s, off, x);
    b_steps(s, off, x);
    for (unsigned i = 0; i < FLIGHTS; i++)
        arrives(s, i, x);
}

static void init(void *state)
{
    struct state *s = state;

    s->valid = s->incarnation = s->as = 1;
}

int main(int argc, char **argv)
{
    static const struct model m = {.name = "suspend",
                                   .state_size = sizeof(struct state),
                                   .rules = rules,
                                   .n_rules = ARRAY_SIZE(rules),
                                   .init = init,
                                   .expand = expand};

    return model_main(argc, argv, &m);
}
