/* SPDX-License-Identifier: Apache-2.0 */
/*
 * FAULT_FULL: other programs fill the disks of some servers to the last byte, or those of all servers at once as if they shared a disk, and
 * free the space again some seconds later. Sometimes they also take any space that the servers free in the meantime.
 */
#include "sim/checks/excuses.h"
#include "sim/nemesis_int.h"

#define DROPPED_NS (10 * NS_PER_S) /* Clients give up on refused writes within this time. */

static void full_set(struct nemesis *n, bool take)
{
    for (unsigned i = 0; i < n->n_nodes; i++) {
        if (n->full.nodes & 1u << i)
            sim_disk_others(sim_node_disk(cluster_node(n->c, i)), take);
    }
}

static void full_begin(struct nemesis *n)
{
    unsigned servers = n->c->opt.n_meta + n->c->opt.n_store;
    struct full *f = &n->full;

    f->nodes = sim_below(&f->rng, 2) ? (1u << servers) - 1 : (uint32_t)sim_below(&f->rng, 1u << servers);
    f->greedy = sim_below(&f->rng, 4) == 0;
    f->until = sim_now(n->c->s) + (500 + sim_below(&f->rng, 10000)) * NS_PER_MS;
    full_set(n, true);
    n->c->disks_were_full = true;
    cluster_log(n->c, "others fill disks: %x%s", f->nodes, f->greedy ? ", again and again" : "");
}

/* Tells the checkers that unsynced data may be dropped, and that other clients may notice this before its writer does. */
static void full_may_lose(struct nemesis *n)
{
    for (unsigned i = 0; i < n->c->opt.n_client; i++)
        outage_begin(&n->c->clients[i], OUTAGE_FULL, 100 * NS_PER_MS); /* until after the next tick */
}

void full_tick(struct nemesis *n)
{
    struct full *f = &n->full;

    if (!(n->c->opt.faults & FAULT_FULL))
        return;
    if (!f->nodes && n->until && sim_below(&f->rng, (uint64_t)n->c->opt.strike * 8) == 0)
        full_begin(n);
    if (f->nodes || (f->over_at && sim_now(n->c->s) < f->over_at + DROPPED_NS))
        full_may_lose(n);
    if (!f->nodes)
        return;
    if (n->until && sim_now(n->c->s) < f->until) {
        if (f->greedy && sim_below(&f->rng, 10) == 0)
            full_set(n, true);
        return;
    }
    full_set(n, false);
    f->nodes = 0;
    f->over_at = sim_now(n->c->s);
    cluster_log(n->c, "there is room on all disks");
}
