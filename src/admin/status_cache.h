/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The cluster's status for a program that is asked for it all the time: however many want it, the members are asked once at a
 * time, and an answer is good for STATUS_CACHE_FRESH_MS.
 */
#pragma once

#include "admin/report.h"

#define STATUS_CACHE_FRESH_MS 1000
#define STATUS_CACHE_TIMEOUT_MS 2000 /* as tercet status waits */

struct status_cache;

/* Whoever waits. Set fn; the struct belongs to the watch until fn is called. */
struct status_waiter {
    void (*fn)(struct status_waiter *w, const char *json);
    struct status_waiter *next;
};

/* @m: borrowed for the watch's life. */
struct status_cache *status_cache_new(struct env *env, const struct tool_members *m);
/* Whether a query is in progress. */
bool status_cache_busy(const struct status_cache *w);
/* Once the env is gone: whoever waits is not called. Accepts NULL. */
void status_cache_free(struct status_cache *w);
const struct tool_members *status_cache_servers(const struct status_cache *w);
/* What tercet status --json says, as text, borrowed for the callback; never called from inside this call. */
void status_cache_get(struct status_cache *w, struct status_waiter *waiter);
/* Somebody has changed the cluster: what was answered so far is old. */
void status_cache_invalidate(struct status_cache *w);
/* What that text was made of, for other documents; borrowed, in a callback of status_cache_get() only. */
const struct report *status_cache_report(const struct status_cache *w);
/* The same of those who only want to know whether the cluster serves: @json is NULL if it does not. A silent member is not waited for. */
void status_cache_get_leader(struct status_cache *w, struct status_waiter *waiter);
/* A report with only the leader's document and the tolerance; borrowed, in a callback of status_cache_get_leader() only. */
const struct report *status_cache_leader(const struct status_cache *w);
/* Every mount; @json is NULL if nobody leads. */
void status_cache_get_mounts(struct status_cache *w, struct status_waiter *waiter);
/* The leader's document with them, for doc_mounts(); borrowed, in a callback of status_cache_get_mounts() only. */
const json_t *status_cache_mounts(const struct status_cache *w);
