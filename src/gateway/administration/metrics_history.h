/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The time series behind the dashboard's charts: the cluster's throughput, operation and error rates and latencies over the last hour and
 * the last day. The gateway samples the status cache every 5 s and keeps the samples in memory only, so each gateway has its own history
 * and loses it on restart. docs/reference/http-api.md describes the document.
 *
 * The hour has a point every 5 s, and the day has their mean for every 2 minutes. The samples also yield the current rates of each mount,
 * which /api/v1/mounts shows.
 */
#pragma once

#include "gateway/gateway.h"

struct history;

/* Starts sampling. */
struct history *history_new(struct gateway *g);
void history_stop(struct history *h);
/* Also stops sampling, so the env must still exist. Accepts NULL. */
void history_free(struct history *h);
/* The current rates of each mount. The result is valid until control returns to the event loop. */
struct mount_rates;
const struct mount_rates *history_rates(const struct history *h);
/* Returns the JSON text for the hour or the day, with the points later than @after (Unix time in seconds). The caller frees it. */
char *history_json(const struct history *h, bool day, double after);
