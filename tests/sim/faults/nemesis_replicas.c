/* SPDX-License-Identifier: Apache-2.0 */
/*
 * FAULT_REPLICAS: an operator asks for any replication factor and quorums that the nodes allow, often before the previous change has
 * finished. When the faults end, the operator returns to the values of the options, which the final checks expect.
 */
#include "common/wire/map.h"
#include "sim/faults/hardware.h"
#include "sim/nemesis_int.h"

#define TICKS_PER_CHANGE 16

static struct replication draw(struct sim_rng *rng, unsigned nodes)
{
    struct replication q = {.n = 1 + (uint32_t)sim_below(rng, nodes)};
    bool usual = sim_below(rng, 4) != 0;

    q.w = q.n / 2 + 1 + (usual ? 0 : (uint32_t)sim_below(rng, (q.n + 1) / 2));
    q.r = q.n - q.w + 1 + (usual ? 0 : (uint32_t)sim_below(rng, q.w));
    return q;
}

void replicas_tick(struct nemesis *n)
{
    struct cluster *c = n->c;

    if (!(c->opt.faults & FAULT_REPLICAS) || hardware_count(c, hardware_all(c), UNIT_ZONE) < c->opt.n) /* It could not return. */
        return;
    if (!n->until) {
        n->replicas = (struct replication){c->opt.n, c->opt.w, c->opt.r};
    } else if (!n->replicas.n || sim_below(&n->replicas_rng, TICKS_PER_CHANGE) == 0) {
        n->replicas = draw(&n->replicas_rng, MIN(c->opt.n_store, (unsigned)PG_VOTERS_MAX));
        cluster_log(c, "operator: n=%u w=%u r=%u", n->replicas.n, n->replicas.w, n->replicas.r);
    }
    if (n->until || sim_below(&n->replicas_rng, TICKS_PER_CHANGE) == 0) /* Under faults, most requests are refused or lost. */
        cluster_say_replication(c, n->replicas);
}
