/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Derives each mount's current throughput and latency from its cumulative counters, for `tercet top`, `tercet stats` and the dashboard.
 *
 * A rate is the difference between two consecutive reports of a mount, divided by the interval on that mount's own clock. It stays valid
 * until the next report, for at most 12 s, so the caller may poll more often than mounts report, and a change of leader causes no gap. The
 * caller collects the reports (the "facts" of metrics.h). Rates can also be summed over several mounts.
 */
#pragma once

#include "admin/metrics/metrics.h"

struct mount_rate {
    uint64_t session;
    char *name;
    bool silent;
    uint64_t silent_ms;
    struct mount_now now;     /* the gauges in the latest report */
    struct mount_stats last;
    struct mount_stats fresh; /* the increase of the counters between the last two reports */
    double seconds;           /* the time between them; 0 if there is only one report, or no recent one */
    uint64_t heard_at;        /* the local env_now() when the latest report was first seen */
};

/* The rates of all mounts. Initialize it with zeros. */
struct mount_rates {
    struct mount_rate *mounts; /* sorted by session */
    unsigned n;
};

/* The total over several mounts. Initialize it with zeros, and call rate_sum_add() for each mount. */
struct rate_sum {
    double read, written, ops, errors; /* per second */
    uint64_t dirty_bytes;
    struct mount_stats fresh; /* the merged increases, from which latencies are computed */
    unsigned mounts;          /* the number of mounts that were added */
};

/* Updates the rates from newly collected @facts, which must include a leader. @now is env_now(). Mounts that are gone are dropped. */
void mount_rates_update(struct mount_rates *f, const struct facts *facts, uint64_t now);
void mount_rates_fini(struct mount_rates *f);
void rate_sum_add(struct rate_sum *to, const struct mount_rate *m);
/* The mean of the histogram @h in seconds, or -1 if it is empty. */
double mean_seconds_of(const struct stats_hist *h);
/* Returns a new object with the mean latency of each kind of operation in seconds, or null where there was none. */
json_t *rate_latency_json(const struct rate_sum *sum);
