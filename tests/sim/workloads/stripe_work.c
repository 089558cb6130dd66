/* SPDX-License-Identifier: Apache-2.0 */
/* Implements stripe_work.h, except for the archive and the moves between classes. */
#include "sim/workloads/stripe_work.h"

#include "meta/class/class.h"
#include "sim/checks/stripe_oracle.h"
#include "sim/classes.h"
#include "sim/coverage.h"
#include "sim/faults/stripe_faults.h"
#include "sim/nemesis_int.h"
#include "storage/stripes/read/reader.h"

enum { TICKS_PER_FAULT = 8 };

#define SMALL_DISK_BYTES (UINT64_C(2) << 30)
#define TICK_NS (100 * NS_PER_MS)

/* ---- during the run ---- */

static void count_decodes(struct cluster *c)
{
    static uint64_t before[STORES_MAX]; /* Each run is a process of its own. */

    for (unsigned i = 0; i < c->opt.n_store; i++) {
        const uint64_t now = probe_index(&c->stores[i]) ? stripe_read_totals(c->stores[i].server).degraded : 0;

        coverage_decoded(now - MIN(now, before[i]));
        before[i] = now;
    }
}

static void tick(void *arg)
{
    struct nemesis *n = arg;
    struct cluster *c = n->c;

    if (n->until && (c->opt.faults & (FAULT_ROT | FAULT_DAMAGE)) && sim_below(&n->classes_rng, TICKS_PER_FAULT) == 0)
        stripes_strike(c, &n->classes_rng, n->hurt.store);
    for (unsigned i = 0; i < c->opt.n_store && c->stopping && !(c->opt.faults & FAULT_FULL); i++)
        sim_disk_others(sim_node_disk(c->stores[i].node), false);
    count_decodes(c);
    sim_at(c->s, sim_now(c->s) + TICK_NS, tick, n);
}

/* Until the faults end, the disks are so full that migration is urgent, but no write is refused. */
static void shrink_disks(struct cluster *c)
{
    for (struct store *s = c->stores; s < c->stores + c->opt.n_store; s++) {
        sim_disk_set_limit(sim_node_disk(s->node), SMALL_DISK_BYTES);
        sim_disk_others_take(sim_node_disk(s->node), SMALL_DISK_BYTES / 2);
    }
}

bool stripe_work_start(struct cluster *c, struct nemesis *n)
{
    if (!(c->opt.faults & FAULT_CLASSES) || !c->opt.n_store)
        return true;
    c->stripes->budgeted = !(c->opt.faults & FAULT_MOUNTS); /* Any number of disks may be unmounted for a while. */
    n->can_lose = stripes_can_lose;
    if (sim_below(&n->classes_rng, 3) == 0 && !(c->opt.faults & (FAULT_FULL | FAULT_TIGHT)) && !c->opt.hardware[0].size)
        shrink_disks(c);
    classes_prepare(n);
    if (c->opt.n_client && !c->opt.restores) { /* That workload has files that stay idle. */
        stripe_archive_start(n);
        class_moves_start(c);
    }
    cluster_run_until(c, sim_now(c->s) + 100 * NS_PER_MS);
    tick(n);
    return !c->failed;
}

/* ---- the final check ---- */

#define QUIET_NS (600 * NS_PER_S)

void stripe_work_await_spare(struct store *s)
{
    struct cluster *c = s->c;
    const uint64_t until = sim_now(c->s) + c->opt.settle_ns;

    while (c->stripes && !c->failed && !stripes_can_lose(s, NULL, NULL)) {
        if (sim_now(c->s) >= until)
            cluster_fail(c, "the stripes never regain their redundancy: %s", stripes_untidy(c));
        cluster_run_until(c, sim_now(c->s) + TICK_NS);
    }
}

static const char *await_tidy(struct cluster *c)
{
    const uint64_t until = sim_now(c->s) + c->opt.settle_ns;
    const char *why;

    while ((why = stripes_untidy(c)) && !c->failed &&
           (sim_now(c->s) < until || (sim_now(c->s) < until + QUIET_NS && stripes_await_quiet(c))))
        cluster_run_until(c, sim_now(c->s) + NS_PER_S);
    return why;
}

void stripe_work_verify(struct cluster *c)
{
    const char *why;

    if (c->restores && cluster_class(c, &(struct class_req){.op = CLASS_RESUME}) < 0)
        cluster_fail(c, "the deletion of fragments cannot be resumed");
    why = await_tidy(c);
    if (why)
        cluster_fail(c, "untidy: %s", why);
}
