/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The gateway's cache of the cluster's statistics (the "facts" of admin/metrics.h), from which it serves /metrics, the trade-off report and
 * the dashboard's charts. Concurrent callers share one query to the servers, and its result is reused for a second. The cache also owns the
 * history (metrics_history.h).
 *
 * metrics.c also has the routes themselves. /metrics, in Prometheus format or as JSON, adds this gateway's HTTP and S3 counters to those of
 * the cluster. /api/v1/tradeoffs is the report of `tercet tradeoffs`; a POST to it first runs a 64 MiB benchmark (the "measurement"), one
 * at a time. /api/v1/history serves the history.
 */
#pragma once

#include "admin/metrics.h"

struct gateway;
struct metrics_cache;
struct mount_rates;

/* A caller that waits for the facts. Set @fn, and keep the struct alive until @fn has been called. @fn only borrows @facts. */
struct metrics_waiter {
    void (*fn)(struct metrics_waiter *w, const struct facts *facts);
    struct metrics_waiter *next;
};

/* @m must outlive the cache. */
struct metrics_cache *metrics_cache_new(struct env *env, const struct tool_members *m);
/* Stops the periodic queries at shutdown. Returns true if a query or a measurement is still in progress. */
bool metrics_cache_stop(struct metrics_cache *c);
/* Frees the cache without calling any waiters. Call it after the env has been freed. Accepts NULL. */
void metrics_cache_free(struct metrics_cache *c);
/* The current rates of each mount. The result is valid until control returns to the event loop. */
const struct mount_rates *metrics_cache_rates(const struct metrics_cache *c);
/* Calls @w once with recent facts, never from inside this call. */
void metrics_cache_get(struct metrics_cache *c, struct metrics_waiter *w);
