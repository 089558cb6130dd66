/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the cluster has counted, for whoever asks this gateway: members and stores are asked once at a time, and their answers are good
 * for a second.
 */
#pragma once

#include "admin/metrics.h"

struct gateway;
struct metrics_cache;
struct mount_rates;

/* Whoever waits. Set fn; the struct belongs to the callee until fn is called. */
struct metrics_waiter {
    void (*fn)(struct metrics_waiter *w, const json_t *facts);
    struct metrics_waiter *next;
};

/* @m: borrowed for its life. */
struct metrics_cache *metrics_cache_new(struct env *env, const struct tool_members *m);
/* Ends the periodic queries. Returns: whether a query is still in progress. */
bool metrics_cache_stop(struct metrics_cache *c);
/* Once the env is gone: whoever waits is not called. Accepts NULL. */
void metrics_cache_free(struct metrics_cache *c);
/* What each mount does now. Borrowed until the next turn of the loop. */
const struct mount_rates *metrics_cache_rates(const struct metrics_cache *c);
/* Never calls back from inside. */
void metrics_cache_get(struct metrics_cache *c, struct metrics_waiter *w);
