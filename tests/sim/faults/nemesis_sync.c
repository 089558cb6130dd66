/* SPDX-License-Identifier: Apache-2.0 */
/*
 * FAULT_SYNC: a single sync call of a server fails. The data never reaches the disk, but stays readable in the page cache (sim_disk.c). The
 * server exits or marks its disk as failing, and after a restart it must not assume that what it reads is durable. The simulated operator
 * then finds the disk to be sound.
 */
#include "sim/nemesis_int.h"

enum { ONE_IN = 30, SYNCS_MAX = 12 };

void sync_tick(struct nemesis *n)
{
    struct cluster *c = n->c;
    unsigned i;

    if (!(c->opt.faults & FAULT_SYNC) || !n->until || sim_below(&n->sync.rng, ONE_IN))
        return;
    i = (unsigned)sim_below(&n->sync.rng, c->opt.n_meta + c->opt.n_store);
    if (!sim_node_alive(cluster_node(c, i)))
        return;
    sim_disk_fail(sim_node_disk(cluster_node(c, i)), SIM_DISK_SYNC, sim_below(&n->sync.rng, SYNCS_MAX), -TC_E_IO);
    n->sync.struck[i] = true;
    cluster_log(c, "%s: a sync will fail", sim_node_host(cluster_node(c, i)));
}

/* Restarts the affected servers, because a storage node reports its disk as failing until it is restarted. */
void sync_heal(struct nemesis *n)
{
    for (unsigned i = 0; i < n->n_nodes; i++) {
        struct sim_node *node = cluster_node(n->c, i);

        if (!n->sync.struck[i])
            continue;
        n->sync.struck[i] = false;
        if (sim_node_alive(node))
            nemesis_kill(n, i);
    }
}
