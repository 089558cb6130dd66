/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: one block of a cluster that loses two of its three servers and recovers from the third (docs/internals/PROTOCOL.md 6.8, 1.11).
 *
 * Node 0 survives, nodes 1 and 2 fall silent, and nodes 3 and 4 are new. The operator lists the files at risk and abandons the silent
 * nodes in separate steps, and may stop and start over between any two. The silent nodes may return at any time with their old map, and
 * so may their metadata servers. A client from before the failure writes under the first map, and a later client under any newer one.
 *
 * Abstracted: a write in flight may reach any replica at any time, or never. A new replica copies in one step. A metadata server that
 * returns reaches the recovered cluster before it can win an election. quorum.c has the writes that are never acknowledged.
 *
 * Checked: a write is acknowledged only when W nodes have it. Every read finds the last acknowledged write, unless it was acknowledged
 * before the recovery and the file is listed. Once the nodes are abandoned, the block is readable, and all reads agree on a lost write.
 */
#include <string.h>

#include "common/base/base.h"
#include "model/explore.h"

enum { NODES = 5, N = 3, W = 2, R = 2, EPOCHS = 7 };
enum { FIRST_SET = 07, LOST_SET = 06 };
enum { NOTHING, INITIAL, EARLY, LATE }; /* versions: EARLY is the first client's, and LATE the second's */
enum { IDLE, WRITING, ON_QUORUM, ON_ALL };

enum {
    OFF_EXPIRE = 1 << 0,
    OFF_READ = 1 << 1,
    OFF_WRITE = 1 << 2,
    OFF_FORGET = 1 << 3,
    OFF_LIST = 1 << 4,
    OFF_ABANDONED = 1 << 5,
    OFF_COPY = 1 << 6,
};

static const struct model_rule rules[] = {
    {"expire", "all sessions end when nodes are abandoned (6.8)"},
    {"short-read", "a read of an undersized group needs only the replicas that it has (6.8)"},
    {"full-write", "a write to an undersized group still needs W replicas (6.8)"},
    {"forget", "an abandoned node never becomes a replica again with its data (6.8)"},
    {"list", "a file is listed unless every replica had confirmed its writes (6.8)"},
    {"abandoned", "metadata servers from before a recovery stop (1.11)"},
    {"copy", "a group grows only once its new replicas are complete (6.3)"},
};

struct writer {
    uint8_t state, map, acks;
};

struct state {
    struct {
        uint8_t c1, c2;
    } map[EPOCHS];
    uint8_t epoch;
    uint8_t has[NODES], known[NODES];
    uint8_t ready;   /* new replicas that are complete in this epoch */
    uint8_t up;      /* nodes that answer */
    uint8_t failed;  /* the two have fallen silent once */
    uint8_t surveyed, listed, abandoned;
    uint8_t session; /* the first client believes that its session is valid */
    uint8_t excused; /* its write was acknowledged before the recovery, and the file is listed */
    struct writer early, late;
};

static bool in(unsigned set, unsigned node)
{
    return set >> node & 1;
}

static void map_next(struct state *n, unsigned c1, unsigned c2)
{
    n->epoch++;
    n->map[n->epoch].c1 = c1;
    n->map[n->epoch].c2 = c2;
    n->ready = 0;
}

static unsigned read_quorum(unsigned c1, unsigned off)
{
    return off & OFF_READ ? R : MIN((unsigned)R, model_bits(c1));
}

static bool on_quorum(unsigned acks, unsigned set, unsigned off)
{
    return model_bits(acks & set) >= (off & OFF_WRITE ? MIN((unsigned)W, model_bits(set)) : W);
}

static void writer_step(const struct state *s, unsigned version, unsigned off, struct explorer *x)
{
    const struct writer *w = version == EARLY ? &s->early : &s->late;
    unsigned c1 = s->map[w->map].c1, c2 = s->map[w->map].c2;
    struct state n;
    struct writer *next = version == EARLY ? &n.early : &n.late;

    if (w->state != WRITING)
        return;
    for (unsigned i = 0; i < NODES; i++) {
        if (!in((c1 | c2) & s->up & ~w->acks, i) || s->known[i] > w->map)
            continue;
        n = *s;
        n.known[i] = w->map;
        n.has[i] = MAX(s->has[i], version);
        next->acks |= 1 << i;
        model_emit(x, &n, "node %u stores version %u under epoch %u", i, version, w->map);
    }
    if (version == LATE && w->map < s->epoch) {
        n = *s;
        next->map++;
        model_emit(x, &n, "the second client gets the next map");
    }
    if (!on_quorum(w->acks, c1, off) || (c2 && !on_quorum(w->acks, c2, off)) || (version == EARLY && !s->session))
        return;
    if (model_bits(w->acks) < W)
        model_violation(x, "version %u is acknowledged with one replica", version);
    n = *s;
    next->state = w->acks == (c1 | c2) ? ON_ALL : ON_QUORUM;
    model_emit(x, &n, "version %u is acknowledged", version);
}

static void clients_step(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n;

    if (s->early.state == IDLE && !s->failed) {
        n = *s;
        n.early.state = WRITING;
        model_emit(x, &n, "the first client takes the write lease");
    }
    if (s->late.state == IDLE && s->abandoned) {
        n = *s;
        n.late = (struct writer){.state = WRITING, .map = s->epoch};
        model_emit(x, &n, "the second client takes the write lease");
    }
    writer_step(s, EARLY, off, x);
    writer_step(s, LATE, off, x);
}

static void operator_step(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    if (s->abandoned || s->up & LOST_SET)
        return;
    n.surveyed = true;
    n.listed = s->early.state == WRITING || (s->early.state == ON_QUORUM && !(off & OFF_LIST));
    model_emit(x, &n, "the operator lists the files at risk");
    if (!s->surveyed)
        return;
    n = *s;
    n.abandoned = true;
    n.excused = s->listed && s->early.state >= ON_QUORUM;
    n.session = !!(off & OFF_EXPIRE);
    map_next(&n, FIRST_SET & ~LOST_SET, 0);
    model_emit(x, &n, "the leader abandons nodes 1 and 2");
}

static void copy_step(const struct state *s, unsigned node, struct explorer *x)
{
    struct state n = *s;

    for (unsigned i = 0; i < NODES; i++) {
        if (!in(s->map[s->epoch].c1, i))
            continue;
        n.known[i] = s->epoch; /* an undersized group's read quorum is all of it */
        n.has[node] = MAX(n.has[node], s->has[i]);
    }
    n.known[node] = s->epoch;
    n.ready |= 1 << node;
    model_emit(x, &n, "node %u copies the block", node);
}

static void leader_step(const struct state *s, unsigned off, struct explorer *x)
{
    unsigned c1 = s->map[s->epoch].c1, c2 = s->map[s->epoch].c2, set = c2 ? c2 : c1;
    struct state n;

    if (!s->abandoned || s->epoch + 1 == EPOCHS)
        return;
    for (unsigned i = 0; i < NODES; i++) {
        if (in(c2 & ~c1 & ~s->ready, i))
            copy_step(s, i, x);
        if (in(set, i) || !in(s->up, i) || model_bits(set) == N || (in(LOST_SET, i) && (c2 || !(off & OFF_FORGET))))
            continue;
        n = *s;
        if (in(LOST_SET, i))
            map_next(&n, c1 | 1 << i, 0);
        else
            map_next(&n, c1, set | 1 << i);
        model_emit(x, &n, "node %u joins the group", i);
    }
    if (c2 && (s->ready == (c2 & ~c1) || off & OFF_COPY)) {
        n = *s;
        map_next(&n, c2, 0);
        model_emit(x, &n, "the transition ends");
    }
}

static void faults_step(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    if (s->up & LOST_SET) {
        n.up &= ~LOST_SET;
        n.failed = true;
        model_emit(x, &n, "servers 1 and 2 fall silent");
    }
    for (unsigned i = 0; i < NODES; i++) {
        if (in(s->up, i))
            continue;
        n = *s;
        n.up |= 1 << i;
        model_emit(x, &n, "server %u returns", i);
    }
    if (off & OFF_ABANDONED && s->abandoned && (s->up & LOST_SET) == LOST_SET && !s->session) {
        n = *s;
        n.session = true;
        model_emit(x, &n, "the abandoned metadata servers elect a leader, which renews the first client's session");
    }
}

/* A reader's lease is granted after the last write, so its map is the current one (3.2). */
static void reads(const struct state *s, unsigned off, struct explorer *x)
{
    unsigned c1 = s->map[s->epoch].c1, least = INITIAL, seen = 0;

    if (s->early.state >= ON_QUORUM && !s->excused)
        least = EARLY;
    if (s->late.state >= ON_QUORUM)
        least = LATE;
    for (unsigned set = 1; set < 1 << NODES; set++) {
        unsigned newest = NOTHING;

        if (set & ~c1 || model_bits(set) != read_quorum(c1, off))
            continue;
        for (unsigned i = 0; i < NODES; i++)
            newest = in(set, i) ? MAX(newest, s->has[i]) : newest;
        if (newest < least)
            model_violation(x, "a read of the nodes %#x returns version %u after %u was acknowledged", set, newest, least);
        seen |= 1 << newest;
    }
    if (!seen)
        model_violation(x, "the block cannot be read");
    if (s->excused && in(seen, INITIAL) && in(seen, EARLY) && s->has[0] != EARLY)
        model_violation(x, "a lost write reappears in some reads");
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    reads(state, off, x);
    clients_step(state, off, x);
    operator_step(state, off, x);
    leader_step(state, off, x);
    faults_step(state, off, x);
}

static void init(void *state)
{
    struct state *s = state;

    s->map[0].c1 = FIRST_SET;
    s->up = (1 << NODES) - 1;
    s->session = true;
    memset(s->has, INITIAL, N);
}

int main(int argc, char **argv)
{
    static const struct model m = {
        .name = "survivor", .state_size = sizeof(struct state), .rules = rules, .n_rules = ARRAY_SIZE(rules),
        .init = init, .expand = expand};

    return model_main(argc, argv, &m);
}
