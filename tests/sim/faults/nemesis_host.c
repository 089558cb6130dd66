/* SPDX-License-Identifier: Apache-2.0 */
/*
 * FAULT_HOST: a machine with a client and a storage node loses its link to the other nodes, and then dies for long enough that snapshots
 * have to do without it (PROTOCOL 6.11). The next one may die as soon as it is back, before it has rejoined its groups.
 */
#include "sim/nemesis_int.h"

static void cut_from_other_nodes(struct nemesis *n, bool on)
{
    struct cluster *c = n->c;

    for (unsigned i = 0; i < c->opt.n_store; i++) {
        if (i != n->host.store)
            sim_net_cut(c->s, c->clients[n->host.client].node, c->stores[i].node, on);
    }
}

static void die(struct nemesis *n)
{
    struct cluster *c = n->c;
    struct host *h = &n->host;
    const unsigned nodes[] = {c->opt.n_meta + h->store, c->opt.n_meta + c->opt.n_store + h->client};
    uint64_t back_at = sim_now(c->s) + (3000 + sim_below(&h->rng, 4000)) * NS_PER_MS;

    cluster_log(c, "the machine of client %u and storage node %u dies", h->client, c->stores[h->store].id);
    for (size_t i = 0; i < ARRAY_SIZE(nodes); i++) {
        if (sim_node_alive(cluster_node(c, nodes[i])))
            nemesis_kill(n, nodes[i]);
        n->back_at[nodes[i]] = back_at;
    }
    h->next_at = back_at - sim_below(&h->rng, 2) * 200 * NS_PER_MS;
}

void host_tick(struct nemesis *n)
{
    struct cluster *c = n->c;
    struct host *h = &n->host;
    uint64_t now = sim_now(c->s);

    if (h->dies_at && (now >= h->dies_at || !n->until)) {
        h->dies_at = 0;
        cut_from_other_nodes(n, false);
        if (n->until)
            die(n);
    } else if (!h->dies_at && c->opt.faults & FAULT_HOST && n->until && now >= h->next_at && c->opt.n_client && c->opt.n_store &&
               sim_below(&h->rng, 8) == 0) {
        h->client = (unsigned)sim_below(&h->rng, c->opt.n_client);
        h->store = (unsigned)sim_below(&h->rng, c->opt.n_store);
        h->dies_at = now + (50 + sim_below(&h->rng, 300)) * NS_PER_MS;
        cut_from_other_nodes(n, true);
    }
}
