/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet metrics: prints the cluster's metrics in the Prometheus text format or as JSON, for installations without a gateway to scrape.
 *
 * It queries the cluster once. If no metadata server responds, it still prints what it has, but exits with status 1.
 */
#include <stdio.h>

#include "admin/metrics/metrics.h"
#include "cli/tercet.h"

static int run(struct context *c)
{
    struct facts *facts = facts_ask(c->f, &c->members, FACTS_ALL);
    struct metrics *out = metrics_new(c->json);
    int status = tool_status_answers(&facts->report.s) ? CLI_OK : CLI_FAILED;

    metrics_cluster(out, facts);
    json_output_disable();
    printf("%s%s", cli_keep(metrics_end(out)), c->json ? "\n" : "");
    facts_free(facts);
    return status;
}

const struct family metrics_command = {
    .name = "metrics",
    .brief = "print metrics in the Prometheus text format",
    .summary = "Print the cluster's metrics in the Prometheus text format. The gateway serves the same data at /metrics.\n"
               "The exit status is 1 if no metadata server responds.",
    .examples = "tercet metrics > /var/lib/prometheus/node-exporter/tercet.prom",
    .commands = ONE_ROW(.needs = NEEDS_CLUSTER, .run = run),
};
