/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the cluster has counted: asked of members and stores, and said as metrics. The command and the gateway share it.
 *
 * The facts are one document:
 *   {"status": what tercet status --json says, where each member's status has "stats" (meta/server/server_stats.c),
 *    "stores": {"NODE": the store's own status with "stats" (storage/server/server_metrics.c)}}
 */
#pragma once

#include "admin/report.h"
#include "common/base/stats.h"

/* ---- metrics_collect.c ---- */

#define FACTS_TIMEOUT_MS 2000

enum facts_what { FACTS_LEADER /* of members the leader alone */, FACTS_MEMBERS, FACTS_ALL /* and stores */ };
/* @done(arg, facts) follows, never from inside this call; the facts are his to drop. @m: borrowed until then. */
void facts_start(struct env *env, const struct tool_members *m, enum facts_what what, void (*done)(void *arg, json_t *facts), void *arg);
/* The same for a program that waits. */
json_t *facts_ask(struct env *env, const struct tool_members *m, enum facts_what what);
/* The status of the member that leads; NULL: nobody does. */
const json_t *facts_leader(const json_t *facts);

/* A mount as the leader told of it. */
struct mount_facts {
    uint64_t session;
    const char *name; /* borrowed from the facts */
    uint64_t silent_ms;
    bool silent, told; /* told: @stats and @now are known */
    struct mount_stats stats;
    struct mount_now now;
};
/* Of all mounts, in the order of their sessions. Returns: caller frees; *ret_n of them. */
struct mount_facts *facts_mounts(const json_t *facts, unsigned *ret_n);
/* The sum over all mounts since this leader began. False: there is none. */
bool facts_all_mounts(const json_t *facts, struct mount_stats *ret);
/* A histogram as stats_hist_json() wrote it; all zero if @j is none. */
struct stats_hist facts_hist(const json_t *j);

/* ---- metrics_format.c: families, as Prometheus reads them or as JSON ---- */

struct metrics; /* being written */
enum metric_type { METRIC_GAUGE, METRIC_COUNTER, METRIC_HISTOGRAM };
struct metrics *metrics_new(bool json);
/* @name without "tercet_". Samples follow. A family without any is left out. */
void metrics_family(struct metrics *m, const char *name, enum metric_type type, const char *help);
/* @labels: name, value, ..., NULL; values are any UTF-8. */
void metrics_value(struct metrics *m, const char *const *labels, double value);
void metrics_hist(struct metrics *m, const char *const *labels, const struct stats_hist *h);
#define LABELS(...) ((const char *const[]){__VA_ARGS__, NULL})
#define NO_LABELS ((const char *const[]){NULL})
/* JSON alone: an object beside the families. Takes @doc. */
void metrics_document(struct metrics *m, const char *key, json_t *doc);
/* What was written. Takes @m; the caller frees. */
char *metrics_end(struct metrics *m);

/* ---- metrics.c, metrics_mounts.c, metrics_clocks.c ---- */

#define METRICS_MOUNTS_MAX 64 /* with more they are summed: mount="all" */

/* All families that @facts tell of. */
void metrics_cluster(struct metrics *m, const json_t *facts);
void metrics_mounts(struct metrics *m, const json_t *facts);
void metrics_clocks(struct metrics *m, const json_t *status); /* metrics_clocks.c */
