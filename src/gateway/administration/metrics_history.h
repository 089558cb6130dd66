/* SPDX-License-Identifier: Apache-2.0 */
/* What the cluster did in the last hour and day, in this gateway's memory: for charts (docs/reference/http-api.md has the document). */
#pragma once

#include "gateway/administration/metrics.h"

struct history;

/* @c: borrowed for its life. */
struct history *history_new(struct env *env, struct metrics_cache *c);
/* Starts no further measurement. */
void history_stop(struct history *h);
/* Once the env is gone. Accepts NULL. */
void history_free(struct history *h);
/* What each mount does now. Borrowed until the next turn of the loop. */
struct mount_rates;
const struct mount_rates *history_rates(const struct history *h);
/* The points after @after (seconds since 1970), of the hour or the day. Returns: caller frees. */
char *history_json(const struct history *h, bool day, double after);
