/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Caches the cluster's status for the gateway, which is asked for it constantly. Concurrent callers share one query to the metadata
 * servers, and its result is reused for STATUS_CACHE_FRESH_MS.
 *
 * Three queries are cached separately: the full status, the leader's status with a test of whether the cluster can serve requests, and the
 * list of mounts. A query runs only on demand, and a failed one is cached too. Each status_cache_get*() function calls its waiter once,
 * never from inside the call. The text that the waiter gets, and the results of the matching accessor, are valid only during that callback.
 */
#pragma once

#include "admin/report.h"

#define STATUS_CACHE_FRESH_MS 1000
#define STATUS_CACHE_TIMEOUT_MS 2000 /* the same timeout as in `tercet status` */

struct status_cache;

/* A caller that waits for a result. Set @fn, and keep the struct alive and unchanged until @fn has been called. */
struct status_waiter {
    void (*fn)(struct status_waiter *w, const char *json);
    struct status_waiter *next;
};

/* @m must outlive the cache. */
struct status_cache *status_cache_new(struct env *env, const struct tool_members *m);
/* Whether a query is in progress. */
bool status_cache_busy(const struct status_cache *w);
/* Frees the cache without calling any waiters. Call it after the env has been freed. Accepts NULL. */
void status_cache_free(struct status_cache *w);
const struct tool_members *status_cache_servers(const struct status_cache *w);
/* Queries all metadata servers. @json is the text that `tercet status --json` prints. */
void status_cache_get(struct status_cache *w, struct status_waiter *waiter);
/* Discards the cached full status and leader's status. Call it after changing the cluster. */
void status_cache_invalidate(struct status_cache *w);
/* The report behind that text, for a callback of status_cache_get(). */
const struct report *status_cache_report(const struct status_cache *w);
/*
 * Queries the status without waiting for followers. @json is NULL unless there is a leader, all data has a quorum and files can be created.
 */
void status_cache_get_leader(struct status_cache *w, struct status_waiter *waiter);
/* A report in which only the replies, `leader` and `tolerance` are set, for a callback of status_cache_get_leader(). */
const struct report *status_cache_leader(const struct status_cache *w);
/* Queries the leader for the list of mounts, and waits for an election if necessary. @json is NULL if there is no leader. */
void status_cache_get_mounts(struct status_cache *w, struct status_waiter *waiter);
/* The leader's status with that list, as input for doc_mounts(), for a callback of status_cache_get_mounts(). */
const struct meta_status *status_cache_mounts(const struct status_cache *w);
