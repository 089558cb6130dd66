/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: one placement group on three nodes whose disks are missing, replaced and taken back (docs/internals/PROTOCOL.md 6).
 *
 * A "store" is the data directory of a storage node. Each node runs the store on its disk, or an empty one below the mount point if the
 * disk is not mounted, or nothing. The leader may let the empty store replace the original, and may later take the original back. Each such
 * change starts a new epoch of the group. A client writes under the map that it has, which may be outdated, and waits for W = 2 replicas of
 * each set. At most one disk is lost permanently, or returns as an old copy of itself.
 *
 * Abstracted: a write in flight may reach any replica at any time, or never. A new replica copies in one step from the sources that answer.
 * Leases, versions and multiple blocks are left to quorum.c.
 *
 * Checked: a read of two replicas of the current set (C1), under a map at least as new as that of the last acknowledged write, finds that
 * write or a newer one. If all remaining disks are mounted again, the group has a quorum, so no data is permanently unreachable.
 */
#include <string.h>

#include "common/base/base.h"
#include "model/explore.h"

enum { NODES = 3, STORES = 2 * NODES, W = 2, R = 2 }; /* store i: on the disk of node i; NODES + i: below its mount point */
enum { EPOCHS_MAX = 6 };

/* How much happens in one run: epochs, and nodes that start without their disk, from the first on. Each is searched whole. */
static const struct {
    uint8_t epochs, mounts;
} bounds[] = {{0, 0}, {6, 1}, {4, 2}};

enum {
    OFF_BACK = 1 << 0,
    OFF_AGAIN = 1 << 1,
    OFF_COUNTER = 1 << 2,
    OFF_COPY = 1 << 3,
    OFF_READY = 1 << 4,
    OFF_MISSED = 1 << 5,
};

static const struct model_rule rules[] = {
    {"take-back", "a store that was replaced is taken back while a group names it (6.1)"},
    {"newcomer", "where its successor was filled, it is a newcomer (6.1, 6.5)"},
    {"counter", "one with a lower start counter is not taken back (6.1)"},
    {"copy-quorum", "a newcomer copies from a quorum of C1 (6.3)"},
    {"ready-epoch", "a newcomer is complete for the epoch at which it copied (6.3)"},
    {"missed-epoch", "a client that missed an epoch forgets acknowledgements (6.5)"},
};

struct state {
    struct {
        uint8_t c1, c2, moving; /* bit i: the store below the mount point has the place of node i */
    } map[EPOCHS_MAX + NODES + 1]; /* more than there are: for out_of_reach() */
    uint8_t bounds, epoch;
    uint8_t now;        /* so, too: whom the leader has at each node; the other one was replaced */
    uint8_t run[NODES]; /* 0: nothing, 1: the disk's, 2: the one below */
    uint8_t has[STORES]; /* 0: nothing, 1: what all began with, 2: what the client wrote */
    uint8_t known[STORES], ready[STORES]; /* epochs */
    uint8_t lost, old;  /* disks that are lost; that came back as an old copy */
    uint8_t begun, open, map_of, acks; /* the client: whether it wrote, and still does, its map, who acknowledged */
    uint8_t acked, acked_map;
};

/* ---- sets ------------------------------------------------------------------------------------------------------------ */

static unsigned voter(unsigned set, unsigned node)
{
    return set >> node & 1 ? NODES + node : node;
}

static bool in_set(unsigned set, unsigned store)
{
    return voter(set, store % NODES) == store;
}

static bool votes(const struct state *s, unsigned epoch, unsigned store)
{
    return in_set(s->map[epoch].c1, store) || (s->map[epoch].moving && in_set(s->map[epoch].c2, store));
}

static bool newcomer(const struct state *s, unsigned epoch, unsigned store)
{
    return votes(s, epoch, store) && !in_set(s->map[epoch].c1, store);
}

static bool runs(const struct state *s, unsigned store)
{
    return s->run[store % NODES] == (store < NODES ? 1 : 2);
}

/* It runs and the leader took it in: its answers count. An old copy that was not replaced is found out at once. */
static bool serves(const struct state *s, unsigned store)
{
    return runs(s, store) && voter(s->now, store % NODES) == store && !(store < NODES && s->old >> store & 1);
}

/* ---- stores ---------------------------------------------------------------------------------------------------------- */

/* @store takes the map of @epoch: what it has from a time as voter that ended goes. */
static void learn(struct state *s, unsigned store, unsigned epoch)
{
    unsigned was = s->known[store];

    if (epoch <= was)
        return;
    if (newcomer(s, epoch, store) && !(was && newcomer(s, was, store) && epoch == was + 1))
        s->has[store] = 0;
    s->known[store] = epoch;
}

static void stores_step(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n;

    for (unsigned i = 0; i < STORES; i++) { /* filled from @a and @b, which may be one */
        if (!serves(s, i) || !newcomer(s, s->epoch, i))
            continue;
        for (unsigned a = 0; a < NODES; a++)
            for (unsigned b = a; b < NODES; b++) {
                unsigned p = voter(s->map[s->epoch].c1, a), q = voter(s->map[s->epoch].c1, b);

                if (!serves(s, p) || !serves(s, q) || (a == b && !(off & OFF_COPY)))
                    continue;
                n = *s;
                learn(&n, i, s->epoch);
                learn(&n, p, s->epoch);
                learn(&n, q, s->epoch);
                n.has[i] = MAX(n.has[i], MAX(n.has[p], n.has[q]));
                n.ready[i] = s->epoch;
                model_emit(x, &n, "store %u is filled from %u and %u", i, p, q);
            }
    }
}

/* ---- the leader ------------------------------------------------------------------------------------------------------ */

/* @store takes the place of the other one of its node. */
static bool place(struct state *s, unsigned store, unsigned off)
{
    unsigned node = store % NODES, from = s->epoch, bit = 1u << node;
    unsigned base = s->map[from].moving ? s->map[from].c2 : s->map[from].c1;
    unsigned next = store < NODES ? base & ~bit : base | bit;

    s->epoch++;
    s->now = store < NODES ? s->now & ~bit : s->now | bit;
    s->map[s->epoch] = s->map[from];
    if ((off & OFF_AGAIN) && s->known[store])
        s->map[s->epoch].c1 = store < NODES ? s->map[from].c1 & ~bit : s->map[from].c1 | bit;
    s->map[s->epoch].moving = next != s->map[s->epoch].c1;
    s->map[s->epoch].c2 = s->map[s->epoch].moving ? next : 0;
    return true;
}

/* Who runs at @node and is not whom the leader has there: may it have the place? */
static bool registers(struct state *s, unsigned node, unsigned off)
{
    unsigned store = s->run[node] == 2 ? NODES + node : node, others = 0;

    if (!s->run[node] || voter(s->now, node) == store)
        return false;
    if (s->known[store]) { /* it was here before, and this group names it, or another one */
        if ((off & OFF_BACK) || (store < NODES && s->old >> node & 1 && !(off & OFF_COUNTER)))
            return false;
        if (store < NODES)
            s->old &= ~(1u << node);
        return place(s, store, off);
    }
    for (unsigned i = 0; i < NODES; i++)
        others += i != node && serves(s, voter(s->map[s->epoch].c1, i));
    return others >= R && place(s, store, off);
}

static void leader_step(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n;
    bool all = s->map[s->epoch].moving;

    for (unsigned i = 0; i < NODES; i++) {
        n = *s;
        if (s->epoch < bounds[s->bounds].epochs && registers(&n, i, off))
            model_emit(x, &n, "the store %s takes the place at node %u", s->run[i] == 2 ? "below the mount point" : "of the disk", i);
    }
    for (unsigned i = 0; i < STORES; i++)
        if (newcomer(s, s->epoch, i))
            all = all && ((off & OFF_READY) ? s->ready[i] > 0 : s->ready[i] == s->epoch);
    if (all && s->epoch < bounds[s->bounds].epochs) {
        n = *s;
        n.epoch++;
        n.map[n.epoch].c1 = s->map[s->epoch].c2;
        model_emit(x, &n, "the transition ends");
    }
}

/* ---- machines and disks ------------------------------------------------------------------------------------------------ */

static void nodes_step(const struct state *s, struct explorer *x)
{
    struct state n;

    for (unsigned i = 0; i < NODES; i++) {
        n = *s;
        n.run[i] = 0;
        if (s->run[i])
            model_emit(x, &n, "node %u stops", i);
        n.run[i] = 1;
        if (!s->run[i] && (!(s->lost >> i & 1) || s->old >> i & 1))
            model_emit(x, &n, "node %u starts with its disk", i);
        n.run[i] = 2;
        if (!s->run[i] && i < bounds[s->bounds].mounts)
            model_emit(x, &n, "node %u starts without its disk", i);
        if (s->run[i] || s->lost)
            continue;
        n.run[i] = 0;
        n.lost = 1u << i;
        n.has[i] = 0;
        model_emit(x, &n, "the disk of node %u is lost", i);
        n.has[i] = 1;
        n.old = 1u << i;
        model_emit(x, &n, "the disk of node %u is an old copy now", i);
    }
}

/* Every disk that exists is mounted; below the mount point is looked where that helps. */
static bool out_of_reach(const struct state *s, unsigned off)
{
    for (unsigned below = 0; below < 1u << NODES; below++) {
        struct state n = *s;
        unsigned up = 0;

        for (unsigned i = 0; i < NODES; i++)
            n.run[i] = below >> i & 1 ? 2 : n.lost >> i & 1 ? 0 : 1;
        for (unsigned i = 0; i < NODES; i++)
            (void)registers(&n, i, off);
        for (unsigned i = 0; i < NODES; i++)
            up += serves(&n, voter(n.map[n.epoch].c1, i)) && !(n.lost >> i & 1 && n.run[i] == 1);
        if (up >= R)
            return false;
    }
    return true;
}

/* ---- the client -------------------------------------------------------------------------------------------------------- */

static bool acknowledged(const struct state *s)
{
    unsigned c1 = 0, c2 = 0;

    for (unsigned i = 0; i < STORES; i++) {
        c1 += (s->acks >> i & 1) && in_set(s->map[s->map_of].c1, i);
        c2 += (s->acks >> i & 1) && in_set(s->map[s->map_of].c2, i);
    }
    return c1 >= W && (!s->map[s->map_of].moving || c2 >= W);
}

static void client_step(const struct state *s, unsigned off, struct explorer *x)
{
    struct state n = *s;

    if (s->map_of < s->epoch) {
        n.map_of = s->epoch;
        for (unsigned i = 0; i < STORES; i++)
            if (!votes(s, s->epoch, i) || (s->epoch > s->map_of + 1 && !(off & OFF_MISSED)))
                n.acks &= ~(1u << i);
        model_emit(x, &n, "the client takes the map of epoch %u", s->epoch);
    }
    n = *s;
    if (!s->begun) {
        n.begun = n.open = 1;
        model_emit(x, &n, "the client writes");
    }
    if (!s->open)
        return;
    for (unsigned i = 0; i < STORES; i++) {
        n = *s;
        if (!serves(s, i) || !votes(s, s->map_of, i) || s->known[i] > s->map_of || (s->acks >> i & 1))
            continue;
        learn(&n, i, s->map_of);
        n.has[i] = 2;
        n.acks |= 1u << i;
        model_emit(x, &n, "store %u acknowledges", i);
    }
    n = *s;
    if (acknowledged(s)) {
        n.open = n.acks = 0;
        n.acked = 1;
        n.acked_map = s->map_of;
        model_emit(x, &n, "it is written");
    }
}

static void reads(const struct state *s, struct explorer *x)
{
    for (unsigned m = s->acked_map; s->acked && m <= s->epoch; m++)
        for (unsigned a = 0; a < NODES; a++)
            for (unsigned b = a + 1; b < NODES; b++) {
                unsigned p = voter(s->map[m].c1, a), q = voter(s->map[m].c1, b);

                if (serves(s, p) && serves(s, q) && s->known[p] <= m && s->known[q] <= m && MAX(s->has[p], s->has[q]) < 2)
                    model_violation(x, "who reads stores %u and %u under epoch %u does not find what was written", p, q, m);
            }
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;

    if (!s->bounds) {
        for (unsigned i = 1; i < ARRAY_SIZE(bounds); i++) {
            struct state n = *s;

            n.bounds = i;
            model_emit(x, &n, "with %u epochs, %u nodes that lack their disk", bounds[i].epochs, bounds[i].mounts);
        }
        return;
    }
    reads(s, x);
    if (out_of_reach(s, off))
        model_violation(x, "all disks that exist are back, and the group has no quorum");
    leader_step(s, off, x);
    stores_step(s, off, x);
    client_step(s, off, x);
    nodes_step(s, x);
}

/* What can no longer matter is forgotten. */
static void canon(void *state)
{
    struct state *s = state;
    unsigned oldest;

    if (s->begun && !s->open)
        s->map_of = s->epoch;
    oldest = s->acked ? MIN(s->map_of, s->acked_map) : s->map_of;
    for (unsigned i = 0; i < STORES; i++)
        if (s->known[i])
            oldest = MIN(oldest, s->known[i]);
    for (unsigned e = 1; e < oldest; e++)
        memset(&s->map[e], 0, sizeof s->map[e]);
}

static void init(void *state)
{
    struct state *s = state;

    s->epoch = s->map_of = s->acked_map = 1;
    for (unsigned i = 0; i < NODES; i++) {
        s->run[i] = s->has[i] = s->known[i] = 1;
    }
}

int main(int argc, char **argv)
{
    static const struct model m = {.name = "replace",
                                   .state_size = sizeof(struct state),
                                   .rules = rules,
                                   .n_rules = ARRAY_SIZE(rules),
                                   .init = init,
                                   .expand = expand,
                                   .canon = canon};

    return model_main(argc, argv, &m);
}
