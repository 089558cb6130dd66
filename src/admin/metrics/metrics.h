/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Collects the cluster's statistics and formats them as metrics, for `tercet metrics`, `stats`, `top` and `tradeoffs` and for the gateway.
 *
 * The output is in the Prometheus text format or in JSON. A "mount" here is any client, including a gateway, and a "member" is a metadata
 * server.
 */
#pragma once

#include "admin/report.h"
#include "common/base/stats.h"

/* ---- metrics_collect.c: collecting and reading the facts ---- */

#define FACTS_TIMEOUT_MS 2000

/* Whose replies are awaited: only the leader's, those of all metadata servers, or also those of the storage nodes. */
enum facts_what { FACTS_LEADER, FACTS_MEMBERS, FACTS_ALL };
/* The statuses in both members include their `stats`. */
struct facts {
    struct report report;
    struct node_status_list nodes; /* of the storage nodes that have responded */
};
struct facts *facts_ask(struct fiber *f, const struct tool_members *m, enum facts_what what);
void facts_free(struct facts *facts); /* accepts NULL */

/* A mount's latest statistics, as the leader has received them. */
struct mount_facts {
    uint64_t session;
    const char *name; /* borrowed from the facts */
    uint64_t silent_ms;
    bool silent, told; /* `told` means that the mount has reported, so `stats` and `now` are valid */
    struct mount_stats stats;
    struct mount_now now;
};
/* Returns an array of all *@ret_n mounts, sorted by session. The caller frees it. */
struct mount_facts *facts_mounts(const struct facts *facts, unsigned *ret_n);
/* Gets the totals of all mounts since the current leader was elected. Returns false, and leaves @ret as it is, if there are none. */
bool facts_all_mounts(const struct facts *facts, struct mount_stats *ret);

struct server_loop {
    const char *server; /* such as "meta-1" or "storage-1" */
    const struct status_loop *loop;
};
struct server_loop_list STATUS_LIST_OF(struct server_loop);
/* The event loops of the servers that have reported one. The result borrows from @pool and @facts. */
struct server_loop_list facts_loops(struct status_pool *pool, const struct facts *facts);

/* ---- metrics_format.c: output in the Prometheus text format or as JSON ---- */

struct metrics; /* an output buffer */
enum metric_type { METRIC_GAUGE, METRIC_COUNTER, METRIC_HISTOGRAM };
struct metrics *metrics_new(bool json);
/* Starts a metric family, to which the following samples belong. @name omits the prefix "tercet_". An empty family is not written. */
void metrics_family(struct metrics *m, const char *name, enum metric_type type, const char *help);
/* These add a sample. @labels alternates names and UTF-8 values and ends with NULL; build it with LABELS(). */
void metrics_value(struct metrics *m, const char *const *labels, double value);
void metrics_hist(struct metrics *m, const char *const *labels, const struct stats_hist *h);
#define LABELS(...) ((const char *const[]){__VA_ARGS__, NULL})
#define NO_LABELS ((const char *const[]){NULL})
/* Adds @doc under @key, next to the families. The text format ignores it. Takes ownership of @doc. */
void metrics_document(struct metrics *m, const char *key, json_t *doc);
/* Frees @m and returns the output, which the caller frees. */
char *metrics_end(struct metrics *m);

/* ---- metrics.c, metrics_loops.c, metrics_mounts.c ---- */

#define METRICS_MOUNTS_MAX 64 /* more mounts than this are reported as one sum, with mount="all" */

/* Writes all of the cluster's metric families. It calls the functions below. */
void metrics_cluster(struct metrics *m, const struct facts *facts);
void metrics_loops(struct metrics *m, const struct facts *facts);
void metrics_mounts(struct metrics *m, const struct facts *facts);
