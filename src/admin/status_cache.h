/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Caches the cluster's status for the gateway, which is asked for it constantly. Concurrent callers share one query to the metadata
 * servers, and its result is reused for STATUS_CACHE_FRESH_MS.
 *
 * Each kind of query is cached separately. A query runs only on demand, and a failed one is cached too.
 */
#pragma once

#include "admin/report.h"

#define STATUS_CACHE_FRESH_MS 1000
#define STATUS_CACHE_TIMEOUT_MS 2000 /* the same timeout as in `tercet status` */

enum status_query {
    /* All metadata servers. The waiter's @json is the text that `tercet status --json` prints. */
    QUERY_ALL,
    /*
     * Does not wait for followers, and the report has only the replies, `leader` and `tolerance`. @json is NULL unless there is a leader,
     * all data has a quorum and files can be created.
     */
    QUERY_LEADER,
    /* The leader's list of mounts, after an election if necessary. The report has only the replies, and @json is NULL. */
    QUERY_MOUNTS,
    STATUS_QUERIES,
};

/* A caller that waits for a result. Set @fn, and keep the struct alive and unchanged until @fn has been called. */
struct status_waiter {
    void (*fn)(struct status_waiter *w, const char *json);
    const struct report *report; /* the result; like @json, it is valid only during the call of @fn */
    struct status_waiter *next;
};

/* @m must outlive the cache. */
struct status_cache *status_cache_new(struct env *env, const struct tool_members *m);
/* Whether a query is in progress. */
bool status_cache_busy(const struct status_cache *w);
/* Frees the cache without calling any waiters. Call it after the env has been freed. Accepts NULL. */
void status_cache_free(struct status_cache *w);
const struct tool_members *status_cache_servers(const struct status_cache *w);
/* Calls @waiter once, never from inside this call. */
void status_cache_get(struct status_cache *w, enum status_query query, struct status_waiter *waiter);
/* Discards the cached full status and leader's status. Call it after changing the cluster. */
void status_cache_invalidate(struct status_cache *w);
