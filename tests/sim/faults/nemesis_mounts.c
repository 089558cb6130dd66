/* SPDX-License-Identifier: Apache-2.0 */
/*
 * FAULT_MOUNTS: some or all storage nodes restart without their disks, on the empty directory below the mount point, and the disks are
 * mounted again later. Sometimes the operator wrongly declares one of the disks lost. None of this may lose data. It must not need the
 * operator either, except that the files of a node that is told that it is no longer needed are moved out of the way.
 *
 * The fault strikes again only when all replicas are in place. If a disk was replaced in error, the good replicas are below the mount
 * point, and become unreachable once the disk is mounted again.
 */
#include "sim/nemesis_int.h"

#define SMALL (UINT64_C(1) << 36)

static void strike(struct nemesis *n)
{
    struct cluster *c = n->c;
    bool all = sim_below(&n->mounts.rng, 3) == 0;
    uint64_t now = sim_now(c->s);

    n->mounts.say = sim_below(&n->mounts.rng, 3) ? NULL : &c->stores[sim_below(&n->mounts.rng, c->opt.n_store)];
    for (unsigned i = 0; i < c->opt.n_store; i++) {
        struct store *s = &c->stores[i];

        if (s == n->nodes.s || s->down || (n->mounts.say ? n->mounts.say != s : !all && sim_below(&n->mounts.rng, 2)))
            continue;
        if (sim_node_alive(s->node))
            nemesis_kill(n, c->opt.n_meta + i);
        if ((c->opt.faults & FAULT_POWER) && sim_below(&n->mounts.rng, 2))
            sim_disk_power_loss(sim_node_disk(s->node), SIM_LOSS_RANDOM);
        sim_node_mount(s->node, false, SMALL);
        n->back_at[c->opt.n_meta + i] = now + (10 + sim_below(&n->mounts.rng, 500)) * NS_PER_MS;
        n->mounts.back_at[i] = now + (600 + sim_below(&n->mounts.rng, n->mounts.say ? 4000 : 12000)) * NS_PER_MS;
        cluster_log(c, "store %u: its disk is not mounted", s->id);
    }
}

static void mount_again(struct nemesis *n, unsigned i)
{
    struct store *s = &n->c->stores[i];

    if (s->down)
        return;
    n->mounts.back_at[i] = 0;
    if (sim_node_alive(s->node))
        nemesis_kill(n, n->c->opt.n_meta + i);
    sim_node_mount(s->node, true, 0);
    n->back_at[n->c->opt.n_meta + i] = sim_now(n->c->s) + (10 + sim_below(&n->mounts.rng, 500)) * NS_PER_MS;
    cluster_log(n->c, "store %u: its disk is mounted", s->id);
}

void mounts_tick(struct nemesis *n)
{
    struct cluster *c = n->c;
    bool any = false;

    if (!(c->opt.faults & FAULT_MOUNTS))
        return;
    for (unsigned i = 0; i < c->opt.n_store; i++) {
        struct store *s = &c->stores[i];

        if (s->not_needed && !sim_node_alive(s->node)) {
            cluster_log(c, "operator: the files of store %u are moved out of its directory", s->id);
            sim_disk_erase(sim_node_disk(s->node));
            s->not_needed = false;
        }
        if (n->mounts.back_at[i] && (!n->until || sim_now(c->s) >= n->mounts.back_at[i]))
            mount_again(n, i);
        any = any || n->mounts.back_at[i];
        if (n->mounts.back_at[i] && n->mounts.say == s && sim_below(&n->mounts.rng, 10) == 0)
            cluster_say(c, s->id, STORE_REPLACE);
    }
    if (n->until && !any && sim_below(&n->mounts.rng, c->opt.move) == 0 && cluster_placed(c))
        strike(n);
}
