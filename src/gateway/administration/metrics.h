/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the cluster has counted, for whoever asks this gateway: members and stores are asked once at a time, and their answers are good
 * for a second.
 */
#pragma once

#include "admin/metrics.h"

struct gateway;
struct counted;
struct mount_rates;

/* Whoever waits. Set fn; the struct belongs to the callee until fn is called. */
struct counted_waiter {
    void (*fn)(struct counted_waiter *w, const json_t *facts);
    struct counted_waiter *next;
};

/* @m: borrowed for its life. */
struct counted *counted_new(struct env *env, const struct tool_members *m);
/* Ends the periodic queries. Returns: whether a query is still in progress. */
bool counted_leave(struct counted *c);
/* Once the env is gone: whoever waits is not called. Accepts NULL. */
void counted_free(struct counted *c);
/* What each mount does now. Borrowed until the next turn of the loop. */
const struct mount_rates *counted_flow(const struct counted *c);
/* Never calls back from inside. */
void counted_ask(struct counted *c, struct counted_waiter *w);
