/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What mounts do now: two reports of one mount, by its own clock, make a rate. It holds until the next report; so a reader may ask
 * more often than mounts tell, and a change of the leader is no gap.
 */
#pragma once

#include "admin/metrics.h"

struct mount_rate {
    uint64_t session;
    char *name;
    bool silent;
    uint64_t silent_ms;
    struct mount_now now;     /* as told last */
    struct mount_stats last;
    struct mount_stats fresh; /* what was new in the last report ... */
    double seconds;           /* ... over this time; 0: there was one report only, or none for long */
    uint64_t heard_at;        /* env_now() of the reader when it came */
};

/* Zero-initialise. */
struct mount_rates {
    struct mount_rate *mounts; /* by session */
    unsigned n;
};

struct rate_sum {
    double read, written, ops, errors; /* a second */
    uint64_t dirty_bytes;
    struct mount_stats fresh; /* for latencies: added up over the mounts */
    unsigned mounts;          /* how many are in it */
};

/* @facts of any extent, in which a member leads; @now: env_now(). */
void mount_rates_update(struct mount_rates *f, const json_t *facts, uint64_t now);
void mount_rates_fini(struct mount_rates *f);
void rate_sum_add(struct rate_sum *to, const struct mount_rate *m);
/* Mean seconds of @h; negative: there was none. */
double mean_seconds_of(const struct stats_hist *h);
