/* SPDX-License-Identifier: Apache-2.0 */
/*
 * FAULT_MACHINE: all storage nodes of a disk, a machine or a zone fail together, for long enough that their groups are rebuilt elsewhere.
 * They return with their data, or once in a run with empty disks. FAULT_TIGHT: other programs leave so little space on the disks of one
 * machine that the cluster's own copies stop there while it has anything in the trash (PROTOCOL 6.13).
 */
#include "common/store/space_marks.h"
#include "meta/fsm/fsm.h"
#include "sim/faults/hardware.h"
#include "sim/nemesis_int.h"

enum { TICKS_PER_FAILURE = 16 };

/* These faults assume that they are alone in destroying data, or leave too few replicas. */
#define FAULTS_AGAINST_ERASING (FAULT_ROT | FAULT_DAMAGE | FAULT_SYNC | FAULT_MOUNTS | FAULT_REPLICAS)

/* Whether every group keeps a read quorum, and a member of every write quorum. */
static bool groups_can_lose(struct cluster *c, uint32_t nodes)
{
    FOR_EACH_GROUP(it, fsm_groups(meta_server_fsm(cluster_leader(c)->server))) {
        uint32_t lost = 0;

        for (unsigned i = 0; i < c->opt.n_store; i++)
            lost += (nodes >> i & 1) && map_is_c1(it.group, cluster_store_of(c, c->stores[i].id));
        if (lost >= it.group->quorums.w || it.group->n - lost < it.group->quorums.r)
            return false;
    }
    return true;
}

static bool can_erase(const struct nemesis *n, uint32_t nodes)
{
    struct cluster *c = n->c;

    return !n->machine.erased && !c->opt.restores && !(c->opt.faults & FAULTS_AGAINST_ERASING) && !n->nodes.s && cluster_placed(c) &&
           groups_can_lose(c, nodes);
}

static void fail_domain(struct nemesis *n)
{
    static const char *const names[] = {[UNIT_ZONE] = "zone", [UNIT_MACHINE] = "machine", [UNIT_DISK] = "disk"};
    struct cluster *c = n->c;
    struct machine *m = &n->machine;
    const enum unit kind = (enum unit)sim_below(&m->rng, ARRAY_SIZE(names));
    const unsigned first = (unsigned)sim_below(&m->rng, c->opt.n_store);
    const uint32_t nodes = hardware_domain(c, first, kind);
    const bool erase = sim_below(&m->rng, 3) == 0 && can_erase(n, nodes);

    m->back_at = sim_now(c->s) + (2500 + sim_below(&m->rng, 5000)) * NS_PER_MS;
    m->erased = m->erased || erase;
    cluster_log(c, "the %s of s%u fails%s", names[kind], first + 1, erase ? " and loses its data" : "");
    for (unsigned i = 0; i < c->opt.n_store; i++) {
        if (!(nodes >> i & 1))
            continue;
        if (sim_node_alive(c->stores[i].node))
            nemesis_kill(n, c->opt.n_meta + i);
        if (erase) {
            c->lost_store = cluster_store_of(c, c->stores[i].id);
            sim_disk_erase(sim_node_disk(c->stores[i].node));
        } else if (c->opt.faults & FAULT_POWER) {
            sim_disk_power_loss(sim_node_disk(c->stores[i].node), SIM_LOSS_RANDOM);
        }
        n->back_at[c->opt.n_meta + i] = m->back_at + sim_below(&m->rng, 500) * NS_PER_MS;
    }
}

static void set_tight(struct nemesis *n, uint32_t nodes)
{
    for (unsigned i = 0; i < n->c->opt.n_store; i++) {
        struct sim_disk *disk = sim_node_disk(n->c->stores[i].node);
        const uint64_t total = sim_disk_size(disk), left = store_copies_stop_at(total) - store_space_margin(total) / 8;

        if (n->machine.tight >> i & 1)
            sim_disk_others(disk, false);
        if ((nodes >> i & 1) && sim_disk_used(disk) + left < total)
            sim_disk_others_take(disk, total - left - sim_disk_used(disk));
    }
    n->machine.tight = nodes;
    cluster_log(n->c, "nodes with little free space: %x", nodes);
}

void machine_tick(struct nemesis *n)
{
    struct cluster *c = n->c;
    struct machine *m = &n->machine;

    if ((c->opt.faults & FAULT_TIGHT) && n->until && !m->tight)
        set_tight(n, hardware_domain(c, (unsigned)sim_below(&m->rng, c->opt.n_store), UNIT_MACHINE));
    else if (!n->until && m->tight)
        set_tight(n, 0);
    if ((c->opt.faults & FAULT_MACHINE) && n->until && sim_now(c->s) >= m->back_at && sim_below(&m->rng, TICKS_PER_FAILURE) == 0)
        fail_domain(n);
}
