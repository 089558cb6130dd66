/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet tradeoffs: prints, as text or JSON, what other settings for replication, quorums, durability, locking and metadata reads would
 * cost or save on this cluster. admin/tradeoffs.h computes the estimates from the workload of the mounts. With --measure, the command first
 * connects as a client and runs a short benchmark, and uses that workload instead.
 *
 * tradeoffs_take_option() recognizes --tradeoffs for the alias `tercet explain --tradeoffs`.
 */
#include <stdio.h>
#include <string.h>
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
    char host[200] = "?", *name;
    struct tc_client_config config = {.members = (const char *const *)members->endpoints, .n_members = members->n, .wait_ms = WAIT_MS};
    int r;

    (void)gethostname(host, sizeof host - 1);
    name = tc_asprintf("%s:tercet tradeoffs", host);
    config.name = name;
    r = tc_client_open(m->env, &config, on_ready, m, &m->c);
    free(name);
    if (r < 0)
        return r;
    (void)os_env_run(m->env);
    tc_client_free(m->c);
    return m->status;
}

bool tradeoffs_take_option(int *argc, char **argv)
{
    for (int i = 1; i < *argc; i++) {
        if (strcmp(argv[i], "--tradeoffs") == 0) {
            memmove(&argv[i], &argv[i + 1], (size_t)(*argc - i) * sizeof *argv);
            (*argc)--;
            return true;
        }
    }
    return false;
}

/* Collects the facts, and waits for a leader if there is none. They lack a leader only after a timeout. The caller releases them. */
static json_t *facts_with_leader(struct env *env, struct tool_members *members)
{
    const struct leader_search search = {.limits.until = leader_deadline(env, members)};

    for (;;) {
        json_t *facts = facts_ask(env, members, FACTS_ALL);
        struct tool_status s;
        bool found;

        if (facts_leader(facts) || env_now(env) >= search.limits.until)
            return facts;
        found = leader_find(env, members, &search, &s);
        tool_status_fini(&s);
        if (!found)
            return facts;
        json_decref(facts);
    }
}

int cmd_tradeoffs(int argc, char **argv)
{
    bool json = false, load = false;
    const char *servers = NULL;
    const struct cli_option options[] = {
        OPTION_JSON(&json),
        OPTION_SERVERS(&servers),
        {.name = "measure", .text = "first run a benchmark that writes and reads a hidden 64 MiB file, for up to 5 s", .flag = &load},
        {0},
    };
    struct cli cli = {
        .program = "tercet tradeoffs",
        .synopsis = "[--config=FILE | --servers=LIST] [--measure] [--json] [PATH]",
        .summary = "Estimate what other settings for replication, quorums, durability, locking and metadata reads would cost\n"
                   "or save, based on measurements from this cluster. `tercet explain --tradeoffs` is an alias.\n"
                   "PATH is any path on a Tercet mount.",
        .options = options,
        .config = true,
        .examples = "tercet tradeoffs                        # from the workload of the current mounts\n"
                    "tercet tradeoffs --measure              # on an idle cluster",
        .takes_path = CLI_PATH_ONLY,
    };
    struct measuring m = {0};
    struct tool_members members;
    json_t *facts, *doc;
    int status = 0, r = 0;

    if (!cli_parse(&cli, argc, argv, &status))
        return status;
    if (cli.n_args > 0)
        return cli_usage_error(&cli, "unexpected argument %s; see --help", cli_quote(cli.args[0]));
    if (!tool_cluster_open(&cli, servers, &members, &status))
        return status;
    if (os_env_new(&(struct os_env_options){.threads = 1}, &m.env) < 0) {
        tool_members_fini(&members);
        return cli_failed(&cli, "cannot initialize the event loop");
    }
    if (load)
        r = measure(&members, &m);
    facts = facts_with_leader(m.env, &members);
    doc = tradeoffs_json(facts, load && r == 0 ? &m.counted : NULL, m.seconds);
    status = json_is_true(json_object_get(doc, "leader")) && r == 0 ? CLI_OK : CLI_FAILED;
    if (r < 0) {
        (void)cli_failed(&cli, "the benchmark failed: %s; see `tercet status`", tc_strerror(r));
    } else if (json) {
        json_print(json_incref(doc));
    } else {
        char *text = tradeoffs_text(doc);

        fputs(text, stdout);
        free(text);
    }
    json_decref(doc);
    json_decref(facts);
    os_env_free(m.env);
    tool_members_fini(&members);
    return status;
}
