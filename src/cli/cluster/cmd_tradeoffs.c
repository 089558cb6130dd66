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
#include "common/env/os_env.h"

#define WAIT_MS 10000
#define LEAVE_MS 5000

struct measuring {
    struct env *env;
    struct tc_client *c;
    int status;
    struct mount_stats counted;
    double seconds;
};

static void on_closed(void *arg, int status TC_UNUSED)
{
    struct measuring *m = arg;

    os_env_stop(m->env, 0);
}

static void on_measured(void *arg, int status, const struct mount_stats *counted, double seconds)
{
    struct measuring *m = arg;

    m->status = status;
    if (counted)
        m->counted = *counted;
    m->seconds = seconds;
    tc_client_shutdown(m->c, LEAVE_MS, on_closed, m);
}

static void on_ready(void *arg, int status)
{
    struct measuring *m = arg;

    m->status = status;
    if (status < 0)
        os_env_stop(m->env, 0);
    else
        benchmark_start(m->env, m->c, on_measured, m);
}

static int measure(const struct tool_members *members, struct measuring *m)
{
    char host[200] = "?";
    struct tc_client_config config = {.members = (const char *const *)members->endpoints, .n_members = members->n, .wait_ms = WAIT_MS};
    int r;

    (void)gethostname(host, sizeof host - 1);
    config.name = cli_keep(tc_asprintf("%s:tercet tradeoffs", host));
    r = tc_client_open(m->env, &config, on_ready, m, &m->c);
    if (r < 0)
        return r;
    (void)os_env_run(m->env);
    tc_client_free(m->c);
    return m->status;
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
    struct measuring m = {.env = c->env};
    int status, r = tradeoffs_measure ? measure(&c->members, &m) : 0;
    const struct mount_stats *measured = tradeoffs_measure ? &m.counted : NULL;
    struct facts *facts;

    if (r < 0)
        return cli_fail(c->cli, failure_of(r), "the benchmark failed: %s; see `tercet status`", tc_strerror(r));
    facts = facts_with_leader(c);
    status = facts->report.leader->present ? CLI_OK : CLI_FAILED;
    if (c->json)
        json_print(tradeoffs_json(facts, measured, m.seconds));
    else
        fputs(cli_keep(tradeoffs_text(facts, measured, m.seconds)), stdout);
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
