/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The report of `tercet tradeoffs`: what other settings for quorums, replication, locking and metadata reads would cost or save on this
 * cluster, and what syncing the storage nodes' journals costs. It is built as JSON or text from statistics that the caller has collected,
 * and changes no setting. Every figure comes from measurements and states its period and its number of samples. A figure with fewer than
 * TRADEOFFS_SAMPLES samples is withheld.
 */
#pragma once

#include "admin/metrics/metrics.h"

#define TRADEOFFS_SAMPLES 200

/*
 * Builds the report from @facts, which must have been collected with FACTS_ALL (metrics.h). If @measured is not NULL, it holds the
 * statistics of a benchmark that ran for @seconds, and replaces those of the mounts. The caller releases the result:
 *
 *   {"leader", "choices": [{choice, now, changed_by, measured_by, samples, period, enough, said, values: [{is, ...}]}], "cure"}
 */
json_t *tradeoffs_json(const struct facts *facts, const struct mount_stats *measured, double seconds);
/* The same report as text, which the caller frees. */
char *tradeoffs_text(const struct facts *facts, const struct mount_stats *measured, double seconds);
