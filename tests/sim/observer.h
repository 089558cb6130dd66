/* SPDX-License-Identifier: Apache-2.0 */
/* Queries the status of a simulated cluster as `tercet status` does. */
#pragma once

#include "admin/report.h"
#include "sim/cluster.h"

static struct fiber *observing; /* NULL once the query has ended */

static inline int observer_main(struct fiber *f, void *arg)
{
    struct report *r = arg;

    observing = f;
    tool_status_ask(f, &r->m, 500, &r->s);
    observing = NULL;
    return 0;
}

static inline bool observer_done(struct cluster *c TC_UNUSED)
{
    return !observing;
}

/* Runs the cluster until the servers in r->m have answered the machine @env in r->s. Returns false if that takes more than @max_ns. */
static inline bool observer_ask(struct cluster *c, struct env *env, struct report *r, uint64_t max_ns)
{
    struct fibers set = {.env = env};
    bool done = fiber_start(&set, observer_main, r) == 0 && cluster_run(c, sim_now(c->s) + max_ns, observer_done);

    if (observing)
        fiber_cancel(observing);
    fibers_fini(&set);
    return done;
}
