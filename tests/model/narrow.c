/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: a placement group is narrowed to two of its three nodes, so that an unclean file can be reconciled without the third
 * (PROTOCOL 6.11).
 *
 * A client writes a block and syncs it, then overwrites it on any of the replicas and is lost. It learns of each map late or never. The
 * leader may take any node for down at any time, and may cancel any transition. A node that is down or restarting simply takes no steps.
 * Replicas also copy from each other in the background, and store what they have fetched at any later time. A reader that has seen
 * the lost write sends it to the other replicas, any number of times and under any later map.
 *
 * Checked: a synced write is always on two members of the group, and after reconciliation every read quorum returns the same version, which
 * is what a snapshot shows. An older program asks more replicas than a narrowed group requires, so its reads are among those checked.
 */
#include <string.h>

#include "common/base/base.h"
#include "model/explore.h"

enum { NODES = 3, ALL = 7, W = 2, EPOCHS = 6 };
enum { OLD, SYNCED, LOST }; /* versions of the block; a purged replica counts as OLD */
enum phase { WHOLE, NARROWING, NARROWED, WIDENING };
enum file { WRITING, OVERWRITING, UNCLEAN, RECONCILED };

enum { OFF_MEMBERS = 1 << 0, OFF_COPY = 1 << 1, OFF_FENCE = 1 << 2, OFF_PURGE = 1 << 3, OFF_LATE = 1 << 4, OFF_REPAIR = 1 << 5 };

static const struct model_rule rules[] = {
    {"every-member", "reconciliation needs every member of the group, so a node that is down has to leave it first"},
    {"both-copy", "the nodes that remain copy from a read quorum before the group is narrowed"},
    {"fence", "the sources of a copy refuse earlier epochs from then on"},
    {"purge", "a node that returns first purges what differs from a read quorum"},
    {"late-copy", "a node does not store what it fetched from one that has left the group since"},
    {"late-repair", "a reader abandons its repair when no member of the group is known to have that version"},
};

struct state {
    uint8_t phase, epoch, out; /* @out is the node that the group does without, as a set */
    uint8_t version[NODES];
    uint8_t fence[NODES]; /* the node refuses writes under earlier epochs */
    uint8_t copied, purged;
    uint8_t file, shown;
    uint8_t known_epoch, known_phase, known_out, acks; /* the writer's map, and the nodes that have acknowledged */
    uint8_t late, late_from, late_to;                  /* a version that was fetched in the background, and is not stored yet */
    uint8_t repair_epoch, repair_to, repair_holders;   /* the reader's map, and the nodes known to have the lost write; 0: no repair */
};

static unsigned first_set(unsigned phase, unsigned out)
{
    return phase == NARROWED || phase == WIDENING ? ALL & ~out : ALL;
}

/* The members of both sets. */
static unsigned replicas(unsigned phase, unsigned out)
{
    return phase == NARROWED ? ALL & ~out : ALL;
}

static bool is_read_quorum(const struct state *s, unsigned set)
{
    unsigned c1 = first_set(s->phase, s->out);

    return !(set & ~c1) && model_bits(set) >= model_bits(c1) - W + 1;
}

static unsigned newest(const struct state *s, unsigned set)
{
    unsigned version = OLD;

    for (unsigned i = 0; i < NODES; i++)
        version = set & 1 << i ? MAX(version, (unsigned)s->version[i]) : version;
    return version;
}

static unsigned holders(const struct state *s, unsigned version)
{
    unsigned set = 0;

    for (unsigned i = 0; i < NODES; i++)
        set |= s->version[i] >= version ? 1 << i : 0;
    return set;
}

/* A node that has not purged yet accepts no writes and is no source. */
static unsigned serving(const struct state *s)
{
    return s->phase == WIDENING && !s->purged ? ALL & ~s->out : replicas(s->phase, s->out);
}

static void enter(const struct state *s, unsigned phase, unsigned out, unsigned off, struct explorer *x, const char *what)
{
    struct state n = *s;

    n.phase = phase;
    n.out = phase == WHOLE ? 0 : out;
    n.epoch++;
    n.copied = n.purged = 0;
    if (phase == NARROWED && n.late_from & out && !(off & OFF_LATE))
        n.late = n.late_from = n.late_to = 0;
    if (phase == NARROWED && n.late_to & out) /* A node finishes its work on a group before it purges. */
        n.late = n.late_from = n.late_to = 0;
    if (n.epoch <= EPOCHS)
        model_emit(x, &n, "%s (nodes %#x)", what, out);
}

static void copy(const struct state *s, unsigned node, unsigned off, struct explorer *x)
{
    for (unsigned sources = 1; sources <= ALL; sources++) {
        struct state n = *s;

        if (!is_read_quorum(s, sources))
            continue;
        for (unsigned i = 0; i < NODES && s->file == WRITING && !(off & OFF_FENCE); i++)
            n.fence[i] = sources & 1 << i ? s->epoch : n.fence[i];
        if (s->phase == WIDENING && !s->purged) {
            n.purged = 1;
            n.fence[node] = s->repair_holders ? s->epoch : n.fence[node];
            if (s->version[node] != newest(s, sources) && !(off & OFF_PURGE))
                n.version[node] = OLD;
            model_emit(x, &n, "node %u purges what differs from the nodes %#x", node, sources);
            continue;
        }
        n.copied |= 1 << node;
        n.version[node] = MAX((unsigned)s->version[node], newest(s, sources));
        model_emit(x, &n, "node %u copies from the nodes %#x", node, sources);
    }
}

static void placement(const struct state *s, unsigned off, struct explorer *x)
{
    unsigned due = ~s->copied & (s->phase == WIDENING ? s->out : s->phase == NARROWING && !(off & OFF_COPY) ? ALL & ~s->out : 0);

    for (unsigned i = 0; i < NODES; i++) {
        if (due & 1 << i)
            copy(s, i, off, x);
        if (s->phase == WHOLE)
            enter(s, NARROWING, 1 << i, off, x, "narrowing starts");
    }
    if (s->phase == NARROWED)
        enter(s, WIDENING, s->out, off, x, "widening starts");
    if (s->phase != NARROWING && s->phase != WIDENING)
        return;
    enter(s, s->phase == NARROWING ? WHOLE : NARROWED, s->out, off, x, "the transition is cancelled");
    if (!due)
        enter(s, s->phase == NARROWING ? NARROWED : WHOLE, s->out, off, x, "the transition completes");
}

static void writer(const struct state *s, struct explorer *x)
{
    unsigned needed = s->known_phase == WHOLE ? ALL : ALL & ~s->known_out, version = s->file == WRITING ? SYNCED : LOST;
    struct state n;

    for (unsigned i = 0; i < NODES; i++) {
        bool joins = s->known_phase == WIDENING && s->known_out & 1 << i;

        if (!(replicas(s->known_phase, s->known_out) & 1 << i) || s->known_epoch < s->fence[i] || (joins && !(serving(s) & 1 << i)))
            continue;
        if (s->phase == WIDENING && s->purged && s->out & 1 << i && s->known_epoch != s->epoch)
            continue; /* It has the new map, or it would not have purged. */
        n = *s;
        n.version[i] = version;
        n.acks |= version == SYNCED ? 1 << i : 0;
        model_emit(x, &n, "node %u stores version %u", i, version);
    }
    n = *s;
    n.known_epoch = s->epoch;
    n.known_phase = s->phase;
    n.known_out = s->out;
    n.acks = s->epoch > s->known_epoch + 1 ? 0 : s->acks & replicas(s->phase, s->out); /* 6.5 */
    model_emit(x, &n, "the client gets the current map");
    n = *s;
    n.file++;
    n.acks = 0;
    memset(n.fence, 0, sizeof(n.fence)); /* Fences only ever keep a write out, so the lost one is checked without them. */
    if (s->file == OVERWRITING) {
        n.known_epoch = n.known_phase = n.known_out = 0;
        model_emit(x, &n, "the client is lost and fenced");
    } else if (model_bits(s->acks & needed) >= W) {
        model_emit(x, &n, "fsync succeeds");
    }
}

static void background(const struct state *s, struct explorer *x)
{
    struct state n;

    for (unsigned from = 0; from < NODES; from++) {
        for (unsigned to = 0; to < NODES && !s->late; to++) {
            if (!(first_set(s->phase, s->out) & 1 << from) || !(serving(s) & 1 << to) || s->version[from] <= s->version[to])
                continue;
            n = *s;
            n.late = s->version[from];
            n.late_from = 1 << from;
            n.late_to = 1 << to;
            model_emit(x, &n, "node %u fetches from node %u", to, from);
        }
        if (s->late_to & 1 << from) {
            n = *s;
            n.version[from] = MAX(s->version[from], s->late);
            n.late = n.late_from = n.late_to = 0;
            model_emit(x, &n, "node %u stores what it has fetched", from);
        }
    }
}

/* A node refuses a repair under an epoch before the one in which it has reconciled or purged. */
static void reader(const struct state *s, unsigned off, struct explorer *x)
{
    const unsigned members = first_set(s->phase, s->out), accepting = s->repair_epoch == s->epoch ? serving(s) : s->repair_to;
    struct state n;

    for (unsigned i = 0; i < NODES; i++) {
        n = *s;
        n.repair_holders |= 1 << i;
        if (!s->repair_holders && s->file == UNCLEAN && members & holders(s, LOST) & 1 << i) {
            n.repair_epoch = s->epoch;
            n.repair_to = replicas(s->phase, s->out);
            model_emit(x, &n, "a reader finds the lost write on node %u", i);
        } else if (accepting & s->repair_to & 1 << i && s->repair_epoch >= s->fence[i]) {
            n.version[i] = LOST;
            model_emit(x, &n, "node %u stores the reader's repair", i);
        }
    }
    if (!s->repair_holders)
        return;
    n = *s;
    n.repair_epoch = s->epoch;
    n.repair_to = replicas(s->phase, s->out);
    memset(n.fence, 0, sizeof(n.fence));
    if (!(off & OFF_REPAIR)) {
        n.repair_holders &= s->epoch > s->repair_epoch + 1 ? 0 : n.repair_to; /* 6.5 */
        if (!(n.repair_holders & members))
            n.repair_holders = n.repair_to = n.repair_epoch = 0;
    }
    model_emit(x, &n, "the reader gets the current map");
}

/* quorum.c has the steps of a reconciliation. Here it is one step, and only who takes part matters. */
static void reconcile(const struct state *s, unsigned off, struct explorer *x)
{
    for (unsigned set = 1; set <= ALL; set++) {
        struct state n = *s;

        if (set & ~serving(s) || (off & OFF_MEMBERS ? model_bits(set) < W : set != replicas(s->phase, s->out)))
            continue;
        n.file = RECONCILED;
        n.shown = newest(s, set);
        for (unsigned i = 0; i < NODES; i++) {
            n.version[i] = set & 1 << i ? n.shown : n.version[i];
            n.fence[i] = set & 1 << i && s->repair_holders ? s->epoch : n.fence[i];
        }
        model_emit(x, &n, "the nodes %#x reconcile, and a snapshot is taken", set);
    }
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;

    if (s->file != WRITING && model_bits(holders(s, SYNCED) & first_set(s->phase, s->out)) < W)
        model_violation(x, "the synced write would not survive the loss of a node");
    for (unsigned set = 1; set <= ALL && s->file == RECONCILED; set++) {
        if (is_read_quorum(s, set) && newest(s, set) != s->shown)
            model_violation(x, "the snapshot has changed on the nodes %#x", set);
    }
    placement(s, off, x);
    background(s, x);
    reader(s, off, x);
    if (s->file == UNCLEAN)
        reconcile(s, off, x);
    else if (s->file != RECONCILED)
        writer(s, x);
}

static void init(void *state TC_UNUSED)
{
}

int main(int argc, char **argv)
{
    static const struct model m = {
        .name = "narrow", .state_size = sizeof(struct state), .rules = rules, .n_rules = ARRAY_SIZE(rules), .init = init, .expand = expand};

    return model_main(argc, argv, &m);
}
