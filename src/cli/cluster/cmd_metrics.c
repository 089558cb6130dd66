/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet metrics: prints the cluster's metrics in the Prometheus text format or as JSON, for installations without a gateway to scrape.
 *
 * It queries the cluster once. If no metadata server responds, it still prints what it has, but exits with status 1.
 */
#include <stdio.h>

#include "admin/metrics.h"
#include "cli/tercet.h"

static bool any_answers(const json_t *facts)
{
    const json_t *m;
    size_t i;

    json_array_foreach(json_object_get(json_object_get(facts, "status"), "members"), i, m)
    {
        if (json_is_true(json_object_get(m, "answers")))
            return true;
    }
    return false;
}

static int run(struct context *c)
{
    json_t *facts = facts_ask(c->env, &c->members, FACTS_ALL);
    struct metrics *out = metrics_new(c->json);
    int status = any_answers(facts) ? CLI_OK : CLI_FAILED;
    char *text;

    metrics_cluster(out, facts);
    text = metrics_end(out);
    json_output_disable();
    printf("%s%s", text, c->json ? "\n" : "");
    free(text);
    json_decref(facts);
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
