/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet tradeoffs: prints, as text or JSON, what other settings for replication, quorums, durability, locking and metadata reads would
 * cost or save on this cluster. admin/tradeoffs.h computes the estimates from the workload of the mounts. With --measure, the command first
 * connects as a client and runs a short benchmark, and uses that workload instead.
 */
#include <stdio.h>
#include <unistd.h>

#include "admin/tradeoffs.h"
#include "cli/tercet.h"
#include "client/ops/benchmark.h"

#define WAIT_MS 10000
#define LEAVE_MS 5000

static void on_status(void *f, int status)
{
    fiber_complete(f, status, (struct fiber_reply){0});
}

static int measure(const struct context *c, struct mount_stats *ret_counted, double *ret_seconds)
{
    struct tc_client_config config = {.members = (const char *const *)c->members.endpoints, .n_members = c->members.n, .wait_ms = WAIT_MS};
    struct tc_client *client;
    char host[200] = "?";
    int r;

    (void)gethostname(host, sizeof host - 1);
    config.name = cli_keep(tc_asprintf("%s:tercet tradeoffs", host));
    r = tc_client_open(c->env, &config, on_status, c->f, &client);
    if (r < 0)
        return r;
    r = fiber_await(c->f);
    if (r == 0) {
        r = benchmark_run(c->f, client, ret_counted, ret_seconds);
        tc_client_shutdown(client, LEAVE_MS, on_status, c->f);
        (void)fiber_await(c->f);
    }
    tc_client_free(client);
    return r;
}

/* Collects the facts, and waits for a leader if there is none. They lack a leader only after a timeout. The caller frees them. */
static struct facts *facts_with_leader(struct context *c)
{
    const struct leader_search search = {.limits.until = leader_deadline(c->env, &c->members)};

    for (;;) {
        struct facts *facts = facts_ask(c->f, &c->members, FACTS_ALL);

        if (facts->report.leader->present || env_now(c->env) >= search.limits.until || !context_search(c, &search))
            return facts;
        facts_free(facts);
    }
}

bool tradeoffs_measure;

int tradeoffs_run(struct context *c)
{
    struct mount_stats counted;
    double seconds = 0;
    int status, r = tradeoffs_measure ? measure(c, &counted, &seconds) : 0;
    const struct mount_stats *measured = tradeoffs_measure ? &counted : NULL;
    struct facts *facts;

    if (r < 0)
        return cli_fail(c->cli, failure_of(r), "the benchmark failed: %s; see `tercet status`", tc_strerror(r));
    facts = facts_with_leader(c);
    status = facts->report.leader->present ? CLI_OK : CLI_FAILED;
    if (c->json)
        json_print(tradeoffs_json(facts, measured, seconds));
    else
        fputs(cli_keep(tradeoffs_text(facts, measured, seconds)), stdout);
    facts_free(facts);
    return status;
}

static const struct cli_option options[] = {
    {.name = "measure", .text = "first run a benchmark that writes and reads a hidden 64 MiB file, for up to 5 s",
     .flag = &tradeoffs_measure},
    {0},
};

const struct family tradeoffs_command = {
    .name = "tradeoffs",
    .brief = "estimate from measurements what other settings would cost or save",
    .summary = "Estimate what other settings for replication, quorums, durability, locking and metadata reads would cost\n"
               "or save, based on measurements from this cluster. `tercet explain --tradeoffs` is an alias.",
    .examples = "tercet tradeoffs                        # from the workload of the current mounts\n"
                "tercet tradeoffs --measure              # on an idle cluster",
    .options = options,
    .commands = ONE_ROW(.options = "*", .needs = NEEDS_CLUSTER, .changes = true, .run = tradeoffs_run),
};
