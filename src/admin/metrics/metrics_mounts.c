/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes the metrics for clients, which include gateways: operations, errors, latencies, bytes, cache hits, dirty data, and the time until
 * each replica replied. The figures are those that the clients last reported to the leader, and clients that are silent or have not
 * reported are left out (metrics.h).
 *
 * Each client has its own `mount` label, unless there are more than METRICS_MOUNTS_MAX; then only their sum is written, to limit the number
 * of time series.
 */
#include "admin/metrics/metrics.h"

#include <inttypes.h>
#include <string.h>

/* One value of the label `mount`, with its statistics. */
struct row {
    const char *name;
    const struct mount_stats *stats;
    struct mount_now now;
};

/* Two mounts can have the same name, for example on hosts with the same host name. The later one gets its session ID appended. */
static const char *row_name(struct status_pool *pool, const struct row *rows, unsigned n, const struct mount_facts *f)
{
    for (unsigned i = 0; i < n; i++) {
        if (strcmp(rows[i].name, f->name) == 0)
            return status_format(pool, "%s #%" PRIu64, f->name, f->session);
    }
    return f->name;
}

static void by_op(struct metrics *m, const struct row *rows, unsigned n, bool errors)
{
    metrics_family(m, errors ? "mount_errors_total" : "mount_ops_total", METRIC_COUNTER,
                   errors ? "Operations that failed because of a server, disk or network error." :
                   "Filesystem operations requested by applications.");
    for (unsigned i = 0; i < n; i++) {
        for (unsigned op = 0; op < MOUNT_OP_N; op++) {
            if (errors || rows[i].stats->ops[op]) /* Prometheus sees an increase only if the series existed before. */
                metrics_value(m, LABELS("mount", rows[i].name, "op", mount_op_names[op]),
                              (double)(errors ? rows[i].stats->errors[op] : rows[i].stats->ops[op]));
        }
    }
}

static void by_answer(struct metrics *m, const struct row *rows, unsigned n, bool votes)
{
    static const char *const answers[MOUNT_ANSWERS] = {"1", "2", "3"};

    metrics_family(m, votes ? "read_vote_seconds" : "write_ack_seconds", METRIC_HISTOGRAM,
                   votes ? "Latency of quorum reads, until the given number of replicas had replied."
                         : "Latency of writes, until the given number of replicas had stored the data durably.");
    for (unsigned i = 0; i < n; i++) {
        for (unsigned k = 0; k < MOUNT_ANSWERS; k++)
            metrics_hist(m, LABELS("mount", rows[i].name, "answer", answers[k]),
                         votes ? &rows[i].stats->votes[k] : &rows[i].stats->acks[k]);
    }
}

static void counters(struct metrics *m, const struct row *rows, unsigned n)
{
    static const char *const caches[] = {"names", "attributes", "data"};

    metrics_family(m, "mount_read_bytes_total", METRIC_COUNTER, "Bytes read by applications.");
    for (unsigned i = 0; i < n; i++)
        metrics_value(m, LABELS("mount", rows[i].name), (double)rows[i].stats->counters[MOUNT_READ_BYTES]);
    metrics_family(m, "mount_written_bytes_total", METRIC_COUNTER, "Bytes written by applications.");
    for (unsigned i = 0; i < n; i++)
        metrics_value(m, LABELS("mount", rows[i].name), (double)rows[i].stats->counters[MOUNT_WRITTEN_BYTES]);
    metrics_family(m, "mount_cache_hits_total", METRIC_COUNTER, "Lookups, getattrs and reads served from the client's cache.");
    for (unsigned i = 0; i < n; i++) {
        for (unsigned k = 0; k < ARRAY_SIZE(caches); k++)
            metrics_value(m, LABELS("mount", rows[i].name, "cache", caches[k]), (double)rows[i].stats->counters[MOUNT_HITS_NAMES + k]);
    }
    metrics_family(m, "mount_dirty_bytes", METRIC_GAUGE, "Bytes written by applications but not yet flushed to the storage nodes.");
    for (unsigned i = 0; i < n; i++)
        metrics_value(m, LABELS("mount", rows[i].name), (double)rows[i].now.dirty_bytes);
}

/* The library and the clients of older releases do not measure their loops. */
#define EACH_MEASURED(r) \
    for (const struct row *(r) = rows; (r) < rows + n; (r)++) \
        if (stats_count(&(r)->stats->steps))

static void loops(struct metrics *m, const struct row *rows, unsigned n)
{
    metrics_family(m, "mount_step_seconds", METRIC_HISTOGRAM, "Duration of the steps of the client's event loop.");
    EACH_MEASURED(r)
        metrics_hist(m, LABELS("mount", r->name), &r->stats->steps);
    metrics_family(m, "mount_turn_seconds", METRIC_HISTOGRAM, "Duration of the turns of the client's event loop.");
    EACH_MEASURED(r)
        metrics_hist(m, LABELS("mount", r->name), &r->stats->turns);
    metrics_family(m, "mount_longest_step_cpu_seconds", METRIC_GAUGE, "CPU time of the longest step since the client started.");
    EACH_MEASURED(r)
        metrics_value(m, LABELS("mount", r->name), (double)r->now.longest_step_cpu_ns / (double)NS_PER_S);
    metrics_family(m, "mount_longest_turn_cpu_seconds", METRIC_GAUGE, "CPU time of the longest turn since the client started.");
    EACH_MEASURED(r)
        metrics_value(m, LABELS("mount", r->name), (double)r->now.longest_turn_cpu_ns / (double)NS_PER_S);
    metrics_family(m, "mount_slow_steps_total", METRIC_COUNTER, "Steps and turns of the client that took over 50 ms.");
    EACH_MEASURED(r) {
        metrics_value(m, LABELS("mount", r->name, "state", "computing"), (double)r->stats->counters[MOUNT_SLOW_COMPUTING]);
        metrics_value(m, LABELS("mount", r->name, "state", "waiting"), (double)r->stats->counters[MOUNT_SLOW_WAITING]);
    }
}

void metrics_mounts(struct metrics *m, const struct facts *facts)
{
    struct row rows[METRICS_MOUNTS_MAX] = {0};
    unsigned n_all, n = 0;
    struct mount_facts *mounts = facts_mounts(facts, &n_all);
    struct status_pool pool = {0};
    struct mount_stats sum;
    struct mount_now all = {0};

    for (const struct mount_facts *f = mounts; f < mounts + n_all; f++) {
        if (f->silent || !f->told)
            continue;
        all.dirty_bytes += f->now.dirty_bytes;
        all.longest_step_cpu_ns = MAX(all.longest_step_cpu_ns, f->now.longest_step_cpu_ns);
        all.longest_turn_cpu_ns = MAX(all.longest_turn_cpu_ns, f->now.longest_turn_cpu_ns);
        if (n < METRICS_MOUNTS_MAX)
            rows[n] = (struct row){row_name(&pool, rows, n, f), &f->stats, f->now};
        n++;
    }
    if (n > METRICS_MOUNTS_MAX) {
        n = facts_all_mounts(facts, &sum);
        rows[0] = (struct row){"all", &sum, all};
    }
    metrics_family(m, "mount_op_seconds", METRIC_HISTOGRAM, "Latency of filesystem operations as seen by applications, by type.");
    for (unsigned i = 0; i < n; i++) {
        for (unsigned k = 0; k < MOUNT_KIND_N; k++)
            metrics_hist(m, LABELS("mount", rows[i].name, "op", mount_kind_names[k]), &rows[i].stats->seconds[k]);
    }
    by_op(m, rows, n, false);
    by_op(m, rows, n, true);
    counters(m, rows, n);
    loops(m, rows, n);
    by_answer(m, rows, n, false);
    by_answer(m, rows, n, true);
    status_pool_fini(&pool);
    free(mounts);
}
