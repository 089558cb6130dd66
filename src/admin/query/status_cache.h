/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Caches the cluster's status for the gateway, which is asked for it constantly. Concurrent callers share one query to the metadata
 * servers, and its result is reused for STATUS_CACHE_FRESH_MS.
 *
 * Each kind of query is cached separately. A query runs only on demand, and a failed one is cached too.
 */
#pragma once

#include "admin/metrics/metrics.h"

#define STATUS_CACHE_FRESH_MS 1000
#define STATUS_CACHE_TIMEOUT_MS 2000 /* the same timeout as in `tercet status` */

enum status_query {
    QUERY_ALL,    /* The complete report of `tercet status`. */
    QUERY_LEADER, /* Does not wait for followers. The report has only the replies, `leader` and `tolerance`. */
    QUERY_MOUNTS, /* The leader's list of mounts, after an election if necessary. The report has only the replies and `leader`. */
    QUERY_FACTS,  /* The statistics of all daemons; see status_cache_facts(). */
    STATUS_QUERIES,
};

/* @m must outlive the cache. */
struct status_cache *status_cache_new(const struct tool_members *m);
/* Accepts NULL. */
void status_cache_free(struct status_cache *w);
const struct tool_members *status_cache_servers(const struct status_cache *w);
/* The results of these two are valid until @f next waits. They are NULL if it has been cancelled. */
const struct report *status_cache_get(struct fiber *f, struct status_cache *w, enum status_query query);
const struct facts *status_cache_facts(struct fiber *f, struct status_cache *w);
/* Discards the cached full status and leader's status. Call it after changing the cluster. */
void status_cache_invalidate(struct status_cache *w);
