/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet metrics: prints the cluster's metrics in the Prometheus text format or as JSON, for installations without a gateway to scrape.
 *
 * It queries the cluster once. If no metadata server responds, it still prints what it has, but exits with status 1.
 */
#include <stdio.h>

#include "admin/metrics.h"
#include "cli/tercet.h"
#include "common/env/os_env.h"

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

int cmd_metrics(int argc, char **argv)
{
    bool json = false;
    const char *servers = NULL;
    const struct cli_option options[] = {OPTION_JSON(&json), OPTION_SERVERS(&servers), {0}};
    struct cli cli = {
        .program = "tercet metrics",
        .synopsis = "[--config=FILE | --servers=LIST] [--json] [PATH]",
        .summary = "Print the cluster's metrics in the Prometheus text format. The gateway serves the same data at /metrics.\n"
                   "The exit status is 1 if no metadata server responds. PATH is any path on a Tercet mount.",
        .options = options,
        .config = true,
        .examples = "tercet metrics > /var/lib/prometheus/node-exporter/tercet.prom",
        .takes_path = CLI_PATH_ONLY,
    };
    struct tool_members m;
    struct env *env = NULL;
    struct metrics *out;
    json_t *facts;
    int status = 0;
    char *text;

    if (!cli_parse(&cli, argc, argv, &status))
        return status;
    if (cli.n_args > 0)
        return cli_usage_error(&cli, "unexpected argument %s; see --help", cli_quote(cli.args[0]));
    if (!tool_cluster_open(&cli, servers, &m, &status))
        return status;
    if (os_env_new(&(struct os_env_options){.threads = 1}, &env) < 0) {
        tool_members_fini(&m);
        return cli_failed(&cli, "cannot initialize the event loop");
    }
    facts = facts_ask(env, &m, FACTS_ALL);
    out = metrics_new(json);
    metrics_cluster(out, facts);
    text = metrics_end(out);
    printf("%s%s", text, json ? "\n" : "");
    free(text);
    status = any_answers(facts) ? CLI_OK : CLI_FAILED;
    json_decref(facts);
    os_env_free(env);
    tool_members_fini(&m);
    return status;
}
