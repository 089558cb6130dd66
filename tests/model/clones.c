/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: clones (PROTOCOL 16).
 *
 * Files of one block are written, truncated, cloned, cloned again and deleted, and one snapshot may be taken. A "state" is the frozen
 * content of a file that clones read through to, and a "trim" tells the storage nodes which old blocks they may discard.
 *
 * Abstracted: one storage node stands for a quorum; snapshots.c models the differences between nodes. A trim may be issued for any file at
 * any moment, and arrives at any later moment, twice or never. A log entry is a single step, so a leader or client that dies has either
 * made it or not.
 *
 * Checked: every file, live or in the snapshot, reads what was written to it or to its source. A state is deleted once nothing can read it.
 */
#include "model/explore.h"

#include "common/base/base.h"

#define FILES 3
#define GENS 3
#define STEPS 7 /* that change files; trims are not counted */
#define NEVER 0xff

/* An epoch is generation << 4 | count; a version is its epoch, for a write under the same one replaces the one before. */
#define GEN(epoch) ((unsigned)(epoch) >> 4)

enum {
    OFF_NEXT = 1 << 0,
    OFF_END_X = 1 << 1,
    OFF_KEPT = 1 << 2,
    OFF_LATE = 1 << 3,
    OFF_COUNT = 1 << 4,
    OFF_OVER = 1 << 5,
    OFF_MASKED = 1 << 6,
    OFF_HORIZON = 1 << 7,
    OFF_CHAIN = 1 << 8,
    OFF_ROW = 1 << 9,
    OFF_VIEW = 1 << 10,
    OFF_END = 1 << 11,
};

static const struct model_rule rules[] = {
    {"next", "the epoch after a state was kept is of the next generation"},
    {"end-x", "no state is kept of a file that is held in X, unless that X goes on in the next generation"},
    {"kept", "a trim names the states that are kept"},
    {"late", "a trim takes nothing that was replaced above the generation that the file had then"},
    {"count", "a snapshot has a number above every generation in use"},
    {"over", "what the clone had before lies under its base"},
    {"masked", "the clone's horizon masks its base"},
    {"horizon", "a state has the horizon of its moment"},
    {"chain", "a state holds its own base"},
    {"row", "a row that is kept for a snapshot holds its base"},
    {"view", "a state that is taken from a snapshot ends the generation of the file, too"},
    {"end", "a state ends with its last holder"},
};

struct row {
    uint8_t there, epoch, horizon;
    uint8_t base, base_epoch; /* a state: 1 + file * GENS + generation */
    uint8_t value;            /* what it has to read; 0: zeros */
};

struct state {
    struct row file[FILES], view[FILES], kept[FILES * GENS];
    uint8_t x[FILES], closed[FILES];
    struct {
        uint8_t epoch, value;
    } block[FILES][GENS]; /* the newest of each generation */
    struct {
        uint8_t file, epoch, kept, made; /* file + 1; 0: none */
    } trim;
    uint8_t made, snapshot, snapshots, steps, writes;
};

/* ---- reading ---- */

static unsigned read_row(const struct state *s, unsigned file, const struct row *r, unsigned below, unsigned off)
{
    unsigned epoch = 0, value = 0;

    for (unsigned g = 0; g < below; g++) {
        if (s->block[file][g].epoch) {
            epoch = s->block[file][g].epoch;
            value = s->block[file][g].value;
        }
    }
    if (r->base && ((off & OFF_OVER) ? !epoch : epoch < r->base_epoch)) {
        unsigned at = r->base - 1u;

        if (!s->kept[at].there)
            return NEVER;
        value = read_row(s, at / GENS, &s->kept[at], at % GENS + 1, off);
        epoch = (off & OFF_MASKED) ? NEVER : r->base_epoch;
    }
    return epoch < r->horizon ? 0 : value;
}

static unsigned holders(const struct state *s, unsigned at, unsigned off)
{
    unsigned n = 0;

    for (unsigned i = 0; i < FILES; i++)
        n += (s->file[i].base == at + 1) + (s->view[i].base == at + 1 && !(off & OFF_ROW));
    for (unsigned i = 0; i < FILES * GENS && !(off & OFF_CHAIN); i++)
        n += s->kept[i].base == at + 1;
    return n;
}

static void check(const struct state *s, unsigned off, struct explorer *x)
{
    for (unsigned i = 0; i < FILES; i++) {
        if (s->file[i].there && read_row(s, i, &s->file[i], GENS, off) != s->file[i].value)
            model_violation(x, "file %u does not read %u", i, s->file[i].value);
        if (s->view[i].there && read_row(s, i, &s->view[i], s->snapshot, off) != s->view[i].value)
            model_violation(x, "file %u does not read %u in the snapshot", i, s->view[i].value);
    }
    for (unsigned at = 0; at < FILES * GENS; at++) {
        if (s->kept[at].there && !holders(s, at, 0))
            model_violation(x, "generation %u of file %u is kept for nobody", at % GENS, at / GENS);
    }
}

/* ---- entries ---- */

static void step(struct explorer *x, struct state *n, unsigned off, const char *what, unsigned a, unsigned b)
{
    for (unsigned round = 0; round < FILES && !(off & OFF_END); round++) {
        for (unsigned at = 0; at < FILES * GENS; at++) {
            if (!n->kept[at].there || holders(n, at, off))
                continue;
            n->kept[at] = (struct row){0};
            if (GEN(n->file[at / GENS].epoch) == at % GENS) /* nothing was written since: the generation goes on */
                n->closed[at / GENS] = 0;
        }
    }
    n->steps++;
    model_emit(x, n, "%s %u, %u", what, a, b);
}

/* False: past the bounds. */
static bool epoch_next(struct state *n, unsigned i, unsigned off)
{
    unsigned gen = GEN(n->file[i].epoch) + (n->closed[i] && !(off & OFF_NEXT));

    gen = MAX(gen, n->view[i].there ? n->snapshot : 0u);
    n->file[i].epoch = gen > GEN(n->file[i].epoch) ? gen << 4 | 1 : n->file[i].epoch + 1u;
    n->closed[i] = 0;
    return gen < GENS;
}

/* The state of file @i that @r shows. */
static unsigned keep(struct state *n, unsigned i, const struct row *r, bool live, unsigned off)
{
    unsigned at = i * GENS + GEN(r->epoch);

    if (!n->kept[at].there)
        n->kept[at] = *r;
    if (off & OFF_HORIZON)
        n->kept[at].horizon = 0;
    if (n->file[i].there && GEN(n->file[i].epoch) == GEN(r->epoch) && (live || !(off & OFF_VIEW)))
        n->closed[i] = 1;
    if (!(off & OFF_COUNT))
        n->made = MAX(n->made, GEN(r->epoch) + 1);
    return at + 1;
}

/* File @to is empty. */
static bool share(struct state *n, unsigned from, struct row r, bool live, unsigned to, unsigned off)
{
    bool unwritten = r.base && r.epoch == r.base_epoch; /* no state of its own is needed */

    n->file[to].there = 1;
    n->file[to].base = unwritten ? r.base : keep(n, from, &r, live, off);
    n->file[to].value = r.value;
    if (!epoch_next(n, to, off))
        return false;
    n->file[to].base_epoch = n->file[to].epoch;
    return true;
}

static bool is_empty(const struct state *s, unsigned i)
{
    const struct row *r = &s->file[i];

    return !s->x[i] && (r->there ? !r->base && !r->value : !r->epoch && (i == 0 || s->file[i - 1].epoch));
}

static void changes(const struct state *s, unsigned i, unsigned off, struct explorer *x)
{
    struct state n = *s;
    struct row *r = &n.file[i];

    if (s->x[i] || epoch_next(&n, i, off)) {
        r->value = n.block[i][GEN(r->epoch)].value = ++n.writes;
        n.block[i][GEN(r->epoch)].epoch = r->epoch;
        n.x[i] = 1;
        step(x, &n, off, "write: file, value", i, r->value);
        n.x[i] = 0;
        model_emit(x, &n, "write %u to file %u, and give X back", r->value, i);
    }
    for (unsigned whole = 0; whole < 2; whole++) { /* else a part of the base stays, in another block */
        n = *s;
        if (!epoch_next(&n, i, off))
            continue;
        r->horizon = r->epoch;
        r->value = n.x[i] = 0;
        if (whole)
            r->base = r->base_epoch = 0;
        step(x, &n, off, "cut: file, to nothing", i, whole);
    }
    n = *s;
    *r = (struct row){.epoch = NEVER};
    n.x[i] = n.closed[i] = 0;
    step(x, &n, off, "remove: file", i, 0);
}

static void clones(const struct state *s, unsigned from, unsigned to, unsigned off, struct explorer *x)
{
    struct state n = *s;

    if (s->view[from].there && s->view[from].epoch && share(&n, from, s->view[from], false, to, off))
        step(x, &n, off, "clone from the snapshot: file, to", from, to);
    if (!s->file[from].there || !s->file[from].epoch || from == to)
        return;
    n = *s;
    if ((!s->x[from] || (off & OFF_END_X)) && share(&n, from, s->file[from], true, to, off))
        step(x, &n, off, "clone: file, to", from, to);
    n = *s;
    if (s->x[from] && !s->file[to].there && share(&n, from, s->file[from], true, to, off) && epoch_next(&n, from, off)) {
        n.file[from] = (struct row){.there = 1, .epoch = n.file[from].epoch, .horizon = n.file[from].epoch};
        step(x, &n, off, "the holder cuts to nothing: file, into the trash as", from, to);
    }
}

static void snapshots(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    if (s->snapshot) {
        n.snapshot = 0;
        for (unsigned i = 0; i < FILES; i++)
            n.view[i] = (struct row){0};
        step(x, &n, off, "the snapshot ends: number", s->snapshot, 0);
        return;
    }
    if (s->snapshots || s->made + 1 >= GENS || s->x[0] || s->x[1] || s->x[2])
        return;
    n.snapshot = ++n.made;
    n.snapshots++;
    for (unsigned i = 0; i < FILES; i++)
        n.view[i] = s->file[i].there ? s->file[i] : (struct row){0};
    step(x, &n, off, "snapshot: number", n.snapshot, 0);
}

/* ---- trims ---- */

static void trim_made(const struct state *s, unsigned i, unsigned off, struct explorer *x)
{
    const struct row *r = &s->file[i];
    struct state n = *s;

    n.trim.file = i + 1;
    n.trim.epoch = r->there ? r->horizon : NEVER;
    n.trim.kept = s->view[i].there << s->snapshot;
    for (unsigned g = 0; g < GENS && !(off & OFF_KEPT); g++)
        n.trim.kept |= s->kept[i * GENS + g].there << (g + 1);
    n.trim.made = (off & OFF_LATE) ? s->made : MIN(s->made, GEN(r->epoch));
    model_emit(x, &n, "a trim of file %u leaves", i);
}

/* As chunk_history.c. */
static void trim_arrives(const struct state *s, struct explorer *x)
{
    unsigned next = NEVER, i = s->trim.file - 1u;
    struct state n = *s;

    for (unsigned g = GENS; g-- > 0;) {
        bool seen = false, cut = s->block[i][g].epoch < s->trim.epoch || next <= s->trim.made;
        unsigned last = s->block[i][g].epoch < s->trim.epoch ? MIN(next, GEN(s->trim.epoch)) : next;

        for (unsigned k = g + 1; k <= MIN(last, GENS); k++)
            seen = seen || (s->trim.kept >> k & 1);
        if (cut && !seen)
            n.block[i][g].epoch = n.block[i][g].value = 0;
        else if (s->block[i][g].epoch)
            next = g;
    }
    model_emit(x, &n, "the trim of file %u arrives", i);
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;

    check(s, off, x);
    if (s->trim.file)
        trim_arrives(s, x);
    for (unsigned i = 0; i < FILES && !s->trim.file; i++) {
        if (s->file[i].epoch)
            trim_made(s, i, off, x);
    }
    if (s->steps >= STEPS)
        return;
    snapshots(s, off, x);
    for (unsigned i = 0; i < FILES; i++) {
        if (s->file[i].there)
            changes(s, i, off, x);
        for (unsigned from = 0; from < FILES && is_empty(s, i); from++)
            clones(s, from, i, off, x);
    }
}

static void init(void *state)
{
    ((struct state *)state)->file[0].there = 1;
}

int main(int argc, char **argv)
{
    static const struct model m = {.name = "clones",
                                   .state_size = sizeof(struct state),
                                   .rules = rules,
                                   .n_rules = ARRAY_SIZE(rules),
                                   .init = init,
                                   .expand = expand};

    return model_main(argc, argv, &m);
}
