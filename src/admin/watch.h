/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The cluster's status for a program that is asked for it all the time: however many want it, the members are asked once at a
 * time, and an answer is good for WATCH_FRESH_MS.
 */
#pragma once

#include "admin/report.h"

#define WATCH_FRESH_MS 1000
#define WATCH_TIMEOUT_MS 2000 /* as tercet status waits */

struct watch;

/* Whoever waits. Set fn; the struct belongs to the watch until fn is called. */
struct watch_waiter {
    void (*fn)(struct watch_waiter *w, const char *json);
    struct watch_waiter *next;
};

/* @m: borrowed for the watch's life. */
struct watch *watch_new(struct env *env, const struct tool_members *m);
/* Whether a query is in progress. */
bool watch_is_asking(const struct watch *w);
/* Once the env is gone: whoever waits is not called. Accepts NULL. */
void watch_free(struct watch *w);
const struct tool_members *watch_members(const struct watch *w);
/* What tercet status --json says, as text, borrowed for the callback; never called from inside this call. */
void watch_status(struct watch *w, struct watch_waiter *waiter);
/* Somebody has changed the cluster: what was answered so far is old. */
void watch_changed(struct watch *w);
/* What that text was made of, for other documents; borrowed, in a callback of watch_status() only. */
const struct report *watch_report(const struct watch *w);
/* The same of those who only want to know whether the cluster serves: @json is NULL if it does not. A silent member is not waited for. */
void watch_serves(struct watch *w, struct watch_waiter *waiter);
/* What the leader said for that: a report with its document and tolerance alone; borrowed, in a callback of watch_serves() only. */
const struct report *watch_leader(const struct watch *w);
/* Every mount; @json is NULL if nobody leads. */
void watch_mounts(struct watch *w, struct watch_waiter *waiter);
/* The leader's document with them, for doc_mounts(); borrowed, in a callback of watch_mounts() only. */
const json_t *watch_mounts_leader(const struct watch *w);
