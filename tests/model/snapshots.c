/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: one block of a file on three storage nodes, across snapshots (docs/internals/PROTOCOL.md 13).
 *
 * A version is (generation, epoch, seq). The k-th snapshot sees the newest version of the block from a generation below k, and a client
 * that is granted the write lease (X) after it writes in generation k. Storage nodes are not told about snapshots. They keep the newest
 * version of each generation until a trim discards those that nothing can see any more.
 *
 * One client at a time holds the write lease. It reads, writes, releases the lease, or dies with a write in flight. It may also merge,
 * which means writing other bytes of the block, so that the old content is stored again under a new version. The file may be truncated and
 * extended again, which adds a truncation record (a "horizon entry"), and it may be cloned and deleted. A node may lose its disk, and is
 * then rebuilt from the other two.
 *
 * Abstracted: a write or trim that was sent reaches any node at any later time, repeatedly or never. Reads, reconciliation and rebuilding
 * are one step each; quorum.c models the first two in detail. A clone is reduced to what it sees of the snapshot. Sizes, names and lease
 * recalls are omitted.
 *
 * Checked: a read of the file returns the last acknowledged write or a later unacknowledged one, and in that case all further reads return
 * it too. The same holds for a snapshot, as of the time when it was taken. Once all messages have arrived, the nodes keep no version that
 * nothing can see.
 */
#include <string.h>

#include "common/base/base.h"
#include "model/explore.h"

enum { STORES = 3, W = 2, SNAPSHOTS = 2, GENS = SNAPSHOTS + 1, VERSIONS = 8, TRIMS = 5, ZERO = 6, NONE = 7 };

/* How much happens in one run. Each is searched whole; together they reach every rule. Searched once, with all rules on, up to 3
 * million states each: {3, 1, 0, 2}, {3, 1, 1, 1, 1}, {2, 1, 0, 2, 1, 1}, {2, 1, 0, 2, 0, 0, 1},
 * {3, 1, 0, 1, 0, 0, 1}, {2, 1, 0, 2, 0, 1, 0, 1}. */
static const struct {
    uint8_t epochs, writes, merges, snapshots, disks, removes, cuts, clones;
} bounds[] = {
    {0, 0, 0, 0, 0, 0, 0, 0},
    {2, 2, 0, 1, 1, 0, 0, 0},
    {2, 1, 1, 1, 0, 1, 0, 0},
    {2, 2, 0, 2, 0, 0, 0, 0},
    {2, 1, 1, 1, 0, 0, 1, 0},
    {2, 1, 0, 1, 1, 0, 1, 0},
    {2, 1, 0, 2, 0, 0, 0, 1},
};

enum {
    OFF_GENERATION = 1 << 0,
    OFF_BESIDE = 1 << 1,
    OFF_END_X = 1 << 2,
    OFF_FILL = 1 << 3,
    OFF_SETTLED = 1 << 4,
    OFF_RECONCILE = 1 << 5,
    OFF_FENCE = 1 << 6,
    OFF_SEEN = 1 << 7,
    OFF_LATE = 1 << 8,
    OFF_NEWER_HERE = 1 << 9,
    OFF_CLOSED = 1 << 10,
    OFF_TRIM = 1 << 11,
    OFF_WHEREVER = 1 << 12,
    OFF_HORIZON = 1 << 13,
    OFF_CLONE = 1 << 14,
};

static const struct model_rule rules[] = {
    {"generation", "who is granted X after a snapshot writes in a new generation"},
    {"beside", "a store keeps the newest version of each generation"},
    {"end-x", "a snapshot is made when nobody holds X in it"},
    {"fill", "a store is filled with the newest of each generation"},
    {"settled", "what was unclean when the snapshot was made is not shown before it is reconciled"},
    {"reconcile", "reconciliation compares each generation"},
    {"fence", "a store is told of dead sessions, and refuses them (4.6)"},
    {"seen", "a trim leaves what a snapshot sees"},
    {"late", "a trim takes nothing that a generation after its own time has replaced"},
    {"newer-here", "a trim takes a version only where this store has a newer one"},
    {"closed", "nobody reads a snapshot when its trims are sent"},
    {"trim", "the end of a snapshot trims what was changed since"},
    {"wherever", "of a generation what is newest in a store counts like what was replaced there"},
    {"horizon", "a snapshot has the horizon that the file had"},
    {"clone", "a state of which there is a clone is kept like one that a snapshot sees"},
};

struct state {
    struct {
        uint8_t gen, epoch, content;
    } version[VERSIONS]; /* in their order; 0: none; 1: what all stores begin with */
    uint8_t n_versions, bounds, watch; /* watch: the snapshot whose content is checked */
    struct {
        uint8_t newest[GENS]; /* per generation: number of a version */
        uint8_t known;        /* dead epochs it was told of */
    } store[STORES];
    uint8_t epoch, gen, holder; /* of the newest grant; holder: its epoch while X is held */
    uint8_t dead, unclean, barrier; /* dead epochs; mark; dead epochs as of the grant */
    uint8_t made, live, unsettled; /* snapshots made; bit k - 1: there is snapshot k; it is not to be shown yet ... */
    uint8_t cloned, clones;        /* ... there is a clone of it; how many were made */
    uint8_t removed;
    uint8_t sent, acked, op; /* the version that the holder waits for, and why */
    struct {
        uint8_t upto, kept, removed, horizon, horizon_gen;
    } trim[TRIMS];
    uint8_t n_trims;
    uint8_t writes, merges, disks, cuts;
    uint8_t horizon_gen;           /* the generation in which the file was cut */
    uint8_t horizon, horizon_then; /* versions of lower epochs read zero (5.1): in the file, in the watched snapshot */
    uint8_t may, may_then;         /* contents that these may have: a bit each */
};

enum op { OP_NONE, OP_READ, OP_MERGE, OP_WRITE, OP_REWRITE };

/* ---- Stores ------------------------------------------------------------------------------------ */

/* The newest version of a generation below @below that store @r has. */
static unsigned newest(const struct state *s, unsigned r, unsigned below)
{
    unsigned v = 0;

    for (unsigned g = 0; g < below; g++)
        v = MAX(v, s->store[r].newest[g]);
    return v;
}

static void put(struct state *s, unsigned r, unsigned v, unsigned off)
{
    uint8_t *to = s->store[r].newest;
    unsigned gen = s->version[v].gen;

    if (!(off & OFF_BESIDE)) {
        to[gen] = MAX(to[gen], v);
        return;
    }
    if (newest(s, r, GENS) >= v)
        return;
    memset(to, 0, GENS);
    to[gen] = v;
}

/* What those that are asked for it have newest, all but @out. */
static unsigned read_quorum(const struct state *s, unsigned out, unsigned below)
{
    unsigned v = 0;

    for (unsigned r = 0; r < STORES; r++)
        if (r != out)
            v = MAX(v, newest(s, r, below));
    return v;
}

static unsigned shown(const struct state *s, unsigned v, unsigned horizon)
{
    return s->version[v].epoch < horizon ? ZERO : s->version[v].content;
}

static void tell(struct state *s, unsigned out, unsigned dead, unsigned off)
{
    for (unsigned r = 0; r < STORES; r++)
        if (r != out && !(off & OFF_FENCE))
            s->store[r].known |= dead;
}

/* The newest version of generation @gen that any store but @out has; of all generations: GENS. */
static unsigned gather(const struct state *s, unsigned out, unsigned gen, unsigned off)
{
    unsigned v = 0;

    for (unsigned r = 0; r < STORES; r++) {
        unsigned last = newest(s, r, GENS), have = gen < GENS ? s->store[r].newest[gen] : last;

        if (r != out && (gen == GENS || have != last || !(off & OFF_WHEREVER)))
            v = MAX(v, have);
    }
    return v;
}

/* Store @r gets what the others, but @out, have: what is newest, then what each generation left. */
static void fill(struct state *n, const struct state *s, unsigned r, unsigned out, bool past, unsigned off)
{
    for (unsigned g = GENS + 1; g-- > 0;) {
        unsigned v = g == GENS || past ? gather(s, out, g, off) : 0;

        if (v)
            put(n, r, v, off);
    }
}

/* What snapshots and clones see. */
static unsigned kept(const struct state *s, unsigned off)
{
    return s->live | ((off & OFF_CLONE) ? 0 : s->cloned);
}

/* ---- Trims --------------------------------------------------------------------------------------- */

/* Does one of the snapshots @see see what generation @gen left, where @next (or nothing: GENS) replaced it? */
static bool seen(unsigned see, unsigned gen, unsigned next)
{
    for (unsigned k = gen + 1; k <= MIN(next, (unsigned)SNAPSHOTS); k++)
        if (see & (1u << (k - 1)))
            return true;
    return false;
}

static void trim(struct state *s, unsigned r, unsigned t, unsigned off)
{
    uint8_t *have = s->store[r].newest;
    unsigned next = GENS;

    for (unsigned g = GENS; g-- > 0;) {
        unsigned see = (off & OFF_SEEN) ? 0 : s->trim[t].kept;
        bool go = next == GENS ? s->trim[t].removed : next <= s->trim[t].upto || (off & OFF_LATE), masked;

        if (!have[g])
            continue;
        masked = s->version[have[g]].epoch < s->trim[t].horizon;
        go = go || masked;
        if ((off & OFF_NEWER_HERE) && next == GENS && g < s->gen)
            go = true; /* a newer generation was begun: so what? */
        if (go && !seen(see, g, masked ? MIN(next, s->trim[t].horizon_gen) : next))
            have[g] = 0;
        else
            next = g;
    }
}

static void trim_send(struct state *s, unsigned off)
{
    ASSERT(s->n_trims < TRIMS);
    s->trim[s->n_trims].upto = s->made;
    s->trim[s->n_trims].kept = kept(s, off);
    s->trim[s->n_trims].removed = s->removed;
    s->trim[s->n_trims].horizon = s->horizon;
    s->trim[s->n_trims].horizon_gen = s->horizon_gen;
    s->n_trims++;
}

/* When all stores have the same and the newest trim is done, is there anything that nobody sees? */
static void look_for_garbage(struct state n, unsigned off, struct explorer *x)
{
    unsigned all[GENS] = {0}, next = GENS;

    for (unsigned g = 0; g < GENS; g++)
        for (unsigned r = 0; r < STORES; r++)
            all[g] = MAX(all[g], n.store[r].newest[g]);
    for (unsigned g = 0; g < GENS; g++)
        n.store[0].newest[g] = all[g];
    if (n.n_trims)
        trim(&n, 0, n.n_trims - 1, off);
    for (unsigned g = GENS; g-- > 0;) {
        bool masked = n.version[n.store[0].newest[g]].epoch < n.horizon;

        if (!n.store[0].newest[g])
            continue;
        if ((next < GENS || n.removed || masked) && !seen(n.live | n.cloned, g, masked ? MIN(next, n.horizon_gen) : next))
            model_violation(x, "a version of generation %u stays, and nobody sees it", g);
        next = g;
    }
}

/* ---- The holder of X ------------------------------------------------------------------------------- */

static bool send(struct state *s, unsigned content, enum op op)
{
    if (s->n_versions == VERSIONS)
        return false;
    s->version[s->n_versions].gen = s->gen;
    s->version[s->n_versions].epoch = s->holder;
    s->version[s->n_versions].content = content;
    s->sent = s->n_versions++;
    s->acked = 0;
    s->op = op;
    return true;
}

static void file_read(struct state *n, unsigned content, struct explorer *x)
{
    if (!(n->may & (1u << content)))
        model_violation(x, "the file is read as %u, which it cannot be", content);
    n->may = 1u << content;
}

static void holder_reads(const struct state *s, enum op op, unsigned off, struct explorer *x)
{
    for (unsigned out = 0; out < STORES; out++) {
        struct state n = *s;
        unsigned v = read_quorum(s, out, GENS), content = shown(s, v, s->horizon);

        tell(&n, out, s->barrier, off);
        n.merges += op == OP_MERGE;
        if (op != OP_READ || (s->unclean && s->version[v].epoch != s->holder)) {
            if (send(&n, content, op)) /* a read is told when that is on W (3.6 b) */
                model_emit(x, &n, "the holder reads %u from all but %u and writes it as version %u.%u", content, out, n.gen,
                           n.holder);
            continue;
        }
        file_read(&n, content, x);
        model_emit(x, &n, "the holder reads %u from all but store %u", content, out);
    }
}

static void holder_steps(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    if (s->sent) {
        if (model_bits(s->acked) >= W) {
            unsigned content = s->version[s->sent].content;

            if (s->op == OP_WRITE)
                n.may = 1u << content;
            else
                file_read(&n, content, x);
            if (s->op == OP_REWRITE)
                n.horizon = 0;
            n.sent = n.acked = n.op = 0;
            model_emit(x, &n, "version %u.%u is acknowledged", s->version[s->sent].gen, s->holder);
        }
    } else {
        holder_reads(s, OP_READ, off, x);
        if (s->merges < bounds[s->bounds].merges)
            holder_reads(s, OP_MERGE, off, x);
        if (s->horizon)
            holder_reads(s, OP_REWRITE, off, x); /* then the entry goes (5.1) */
        if (s->writes < bounds[s->bounds].writes && send(&n, s->writes + 1, OP_WRITE)) {
            n.writes++;
            n.may |= 1u << n.writes;
            model_emit(x, &n, "the holder writes %u as version %u.%u", n.writes, n.gen, n.holder);
        }
        n = *s;
        n.holder = n.barrier = 0;
        model_emit(x, &n, "X is released");
    }
    n = *s;
    n.holder = n.barrier = n.sent = n.acked = n.op = 0;
    n.dead |= 1u << s->holder;
    n.unclean = 1;
    model_emit(x, &n, "the holder of epoch %u dies", s->holder);
}

/* ---- The metadata group ------------------------------------------------------------------------------ */

static void grant(const struct state *s, unsigned gen, unsigned off, struct explorer *x)
{
    struct state n = *s;

    n.gen = gen;
    n.holder = ++n.epoch;
    n.barrier = s->dead;
    model_emit(x, &n, "X is granted: versions %u.%u", gen, n.epoch);
    if (s->cuts == bounds[s->bounds].cuts)
        return;
    n.cuts++;
    n.horizon = n.epoch;
    n.horizon_gen = gen;
    n.may = 1u << ZERO;
    trim_send(&n, off);
    model_emit(x, &n, "the file is cut and made longer again; trim; X is granted: versions %u.%u", gen, n.epoch);
}

static void meta_steps(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n;

    if (!s->holder && !s->removed && s->epoch < bounds[s->bounds].epochs) {
        if (!seen(kept(s, off), s->gen, s->made) || (off & OFF_GENERATION))
            grant(s, s->gen, off, x);
        if (!(off & OFF_GENERATION)) /* also for no reason: whether a snapshot lies between may be answered too cautiously */
            grant(s, s->made, off, x);
    }
    if ((!s->holder || (off & OFF_END_X)) && !s->removed && s->made < bounds[s->bounds].snapshots) {
        n = *s;
        n.live |= 1u << s->made;
        if (s->unclean)
            n.unsettled |= 1u << s->made;
        n.made++;
        if (n.made == s->watch) {
            n.may_then = s->may;
            n.horizon_then = s->horizon;
        }
        model_emit(x, &n, "snapshot %u is made%s", n.made, s->unclean ? " of an unclean file" : "");
    }
    for (unsigned k = 0; k < s->made; k++) {
        if (s->cloned & (1u << k)) {
            n = *s;
            n.cloned &= ~(1u << k);
            trim_send(&n, off);
            model_emit(x, &n, "the clone of snapshot %u is removed; trim", k + 1);
        }
        if (!(s->live & (1u << k)))
            continue;
        if (s->clones < bounds[s->bounds].clones && !(s->unsettled & (1u << k))) {
            n = *s;
            n.clones++;
            n.cloned |= 1u << k;
            model_emit(x, &n, "snapshot %u is cloned", k + 1);
        }
        n = *s;
        n.live &= ~(1u << k);
        n.unsettled &= ~(1u << k);
        if (!(off & OFF_TRIM))
            trim_send(&n, off);
        model_emit(x, &n, "snapshot %u is removed; trim", k + 1);
    }
    if (!s->holder && !s->removed && bounds[s->bounds].removes) {
        n = *s;
        n.removed = 1;
        n.may = 0;
        trim_send(&n, off);
        model_emit(x, &n, "the file is removed; trim");
    }
}

/* Every voter is asked, and gets the newest. What was unclean in snapshots is the same everywhere from here on. */
static void reconcile(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    if (!s->unclean && !s->unsettled)
        return;
    tell(&n, STORES, s->dead, off);
    for (unsigned r = 0; r < STORES; r++)
        fill(&n, s, r, STORES, !(off & OFF_RECONCILE), off);
    n.unsettled = 0;
    if (!s->holder)
        n.unclean = 0;
    model_emit(x, &n, "the file is reconciled");
}

/* ---- Everybody else ------------------------------------------------------------------------------------ */

static void readers(const struct state *s, unsigned off, struct explorer *x)
{
    unsigned bit = s->watch ? 1u << (s->watch - 1) : 0;
    bool there = ((s->live | s->cloned) & bit) || ((off & OFF_CLOSED) && s->made >= s->watch);

    for (unsigned out = 0; out < STORES; out++) {
        struct state n = *s;
        unsigned content = shown(s, read_quorum(s, out, GENS), s->horizon);

        if (!s->holder && !s->unclean && !s->removed) {
            file_read(&n, content, x);
            model_emit(x, &n, "the file is read as %u from all but store %u", content, out);
        }
        if (!bit || !there || ((s->unsettled & bit) && !(off & OFF_SETTLED)))
            continue;
        n = *s;
        content = shown(s, read_quorum(s, out, s->watch), (off & OFF_HORIZON) ? s->horizon : s->horizon_then);
        if (!(s->may_then & (1u << content)))
            model_violation(x, "snapshot %u is read as %u, which it cannot be", s->watch, content);
        n.may_then = 1u << content;
        model_emit(x, &n, "snapshot %u is read as %u from all but store %u", s->watch, content, out);
    }
}

static void stores(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n;

    for (unsigned r = 0; r < STORES; r++) {
        for (unsigned v = 1; v < s->n_versions; v++) {
            if (!s->version[v].epoch || (s->store[r].known & (1u << s->version[v].epoch)))
                continue;
            if (newest(s, r, GENS) > v)
                continue; /* a higher epoch is here (4.3) */
            n = *s;
            put(&n, r, v, off);
            if (s->sent == v) {
                n.acked |= 1u << r;
                if (!(off & OFF_FENCE))
                    n.store[r].known |= s->barrier;
            }
            model_emit(x, &n, "version %u.%u reaches store %u", s->version[v].gen, s->version[v].epoch, r);
        }
        for (unsigned t = 0; t < s->n_trims; t++) {
            n = *s;
            trim(&n, r, t, off);
            model_emit(x, &n, "trim %u reaches store %u", t + 1, r);
        }
        for (unsigned g = 0; g < GENS; g++) {
            unsigned v = gather(s, r, g, 0);

            if (v <= s->store[r].newest[g])
                continue;
            n = *s;
            put(&n, r, v, off);
            model_emit(x, &n, "store %u is mended: version %u.%u", r, g, s->version[v].epoch);
        }
        if (s->disks < bounds[s->bounds].disks) {
            n = *s;
            n.disks++;
            memset(n.store[r].newest, 0, GENS);
            n.store[r].known = (off & OFF_FENCE) ? 0 : s->dead;
            n.acked &= ~(1u << r);
            fill(&n, s, r, r, !(off & OFF_FILL), off);
            model_emit(x, &n, "the disk of store %u is lost; filled from the others", r);
        }
    }
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;

    if (!s->bounds) {
        for (unsigned i = 1; i < ARRAY_SIZE(bounds); i++)
            for (unsigned watch = 1; watch <= bounds[i].snapshots; watch++) {
                struct state n = *s;

                n.bounds = i;
                n.watch = watch;
                model_emit(x, &n, "run %u, a look at snapshot %u", i, watch);
            }
        return;
    }
    if (!s->holder && !s->unclean && !s->unsettled)
        look_for_garbage(*s, off, x);
    meta_steps(s, off, x);
    if (s->holder)
        holder_steps(s, off, x);
    reconcile(s, off, x);
    readers(s, off, x);
    stores(s, off, x);
}

/* ---- Fewer states: which store is which does not matter, nor what can reach nobody any more ----------------- */

static bool matters(const struct state *s, unsigned v)
{
    for (unsigned r = 0; r < STORES; r++) {
        for (unsigned g = 0; g < GENS; g++)
            if (s->store[r].newest[g] == v)
                return true;
        if (s->version[v].epoch && newest(s, r, GENS) < v && !(s->store[r].known & (1u << s->version[v].epoch)))
            return true;
    }
    return s->sent == v;
}

static void forget(struct state *s)
{
    uint8_t to[VERSIONS] = {0};
    unsigned n = 1;

    for (unsigned v = 1; v < s->n_versions; v++) {
        if (!matters(s, v))
            continue;
        s->version[n] = s->version[v];
        to[v] = n++;
    }
    for (unsigned v = n; v < s->n_versions; v++)
        memset(&s->version[v], 0, sizeof s->version[v]);
    s->n_versions = n;
    s->sent = to[s->sent];
    for (unsigned r = 0; r < STORES; r++)
        for (unsigned g = 0; g < GENS; g++)
            s->store[r].newest[g] = to[s->store[r].newest[g]];
}

static void canon(void *state)
{
    struct state *s = state;

    forget(s);
    for (unsigned i = 0; i < STORES; i++) /* sorted; the acknowledgements go along */
        for (unsigned a = 0; a + 1 < STORES; a++) {
            int d = memcmp(&s->store[a], &s->store[a + 1], sizeof s->store[a]);
            unsigned ack = s->acked >> a & 3;

            if (d < 0 || (d == 0 && (ack == 0 || ack == 3 || ack == 2)))
                continue;
            if (d > 0) {
                __typeof__(s->store[0]) t = s->store[a];

                s->store[a] = s->store[a + 1];
                s->store[a + 1] = t;
            }
            s->acked = (s->acked & ~(3u << a)) | ((ack >> 1 | (ack & 1) << 1) << a);
        }
}

static void init(void *state)
{
    struct state *s = state;

    s->n_versions = 2;
    s->version[0].content = NONE;
    s->may = 1;
    for (unsigned r = 0; r < STORES; r++)
        s->store[r].newest[0] = 1;
}

int main(int argc, char **argv)
{
    static const struct model m = {.name = "snapshots",
                                   .state_size = sizeof(struct state),
                                   .rules = rules,
                                   .n_rules = ARRAY_SIZE(rules),
                                   .init = init,
                                   .expand = expand,
                                   .canon = canon};

    return model_main(argc, argv, &m);
}
