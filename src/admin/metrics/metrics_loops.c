/* SPDX-License-Identifier: Apache-2.0 */
/* Writes the metrics for the event loops of the metadata servers and storage nodes (common/base/steps.h). */
#include "admin/metrics/metrics.h"

struct server_loop_list facts_loops(struct status_pool *pool, const struct facts *facts)
{
    const struct report *r = &facts->report;
    struct server_loop_list loops = {0};

    for (unsigned i = 0; i < r->s.n; i++) {
        if (r->s.servers[i].loop.present)
            *STATUS_APPEND(pool, loops) = (struct server_loop){status_format(pool, "meta-%u", r->s.servers[i].id), &r->s.servers[i].loop};
    }
    STATUS_FOREACH(n, facts->nodes) {
        if (n->loop.present)
            *STATUS_APPEND(pool, loops) = (struct server_loop){status_format(pool, "storage-%u", n->node), &n->loop};
    }
    return loops;
}

void metrics_loops(struct metrics *m, const struct facts *facts)
{
    struct status_pool pool = {0};
    const struct server_loop_list loops = facts_loops(&pool, facts);

    metrics_family(m, "step_seconds", METRIC_HISTOGRAM, "Duration of the steps of the server's event loop.");
    STATUS_FOREACH(s, loops)
        metrics_hist(m, LABELS("server", s->server), &s->loop->step_seconds);
    metrics_family(m, "turn_seconds", METRIC_HISTOGRAM, "Duration of the turns of the server's event loop.");
    STATUS_FOREACH(s, loops)
        metrics_hist(m, LABELS("server", s->server), &s->loop->turn_seconds);
    metrics_family(m, "longest_step_cpu_seconds", METRIC_GAUGE, "CPU time of the longest step since the server started.");
    STATUS_FOREACH(s, loops)
        metrics_value(m, LABELS("server", s->server), (double)s->loop->longest_step_cpu_ns / (double)NS_PER_S);
    metrics_family(m, "longest_turn_cpu_seconds", METRIC_GAUGE, "CPU time of the longest turn since the server started.");
    STATUS_FOREACH(s, loops)
        metrics_value(m, LABELS("server", s->server), (double)s->loop->longest_turn_cpu_ns / (double)NS_PER_S);
    metrics_family(m, "slow_steps_total", METRIC_COUNTER, "Steps and turns of the server that took over 50 ms.");
    STATUS_FOREACH(s, loops) {
        metrics_value(m, LABELS("server", s->server, "state", "computing"), (double)s->loop->slow_computing);
        metrics_value(m, LABELS("server", s->server, "state", "waiting"), (double)s->loop->slow_waiting);
    }
    status_pool_fini(&pool);
}
