/* SPDX-License-Identifier: Apache-2.0 */
/* tercet stats: a line a second of what mounts do, for a terminal, a pipe or a program. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "admin/metrics_flow.h"
#include "common/os_env.h"
#include "tercet.h"
#include "terminal.h"

#define HEAD_EVERY 20 /* lines, on a terminal */
#define EARLY_MAX 3   /* seconds: mounts tell every second when somebody looks on; who tells nothing is not waited for */

struct stats {
    struct env *env;
    const struct tool_members *m;
    const char *mount; /* NULL: all */
    bool json, asking;
    uint64_t interval_ns, count, n; /* count 0: for ever */
    unsigned failures;              /* one after the other: nobody leads */
    unsigned early;                 /* answers that came before there was a rate */
    struct env_timer timer;
    struct flow flow;
};

static const enum mount_kind shown[] = {MOUNT_KIND_LOOKUP, MOUNT_KIND_READ, MOUNT_KIND_WRITE, MOUNT_KIND_SYNC};

static uint64_t behind(const json_t *leader)
{
    const json_t *s;
    uint64_t n = 0;
    size_t i;

    json_array_foreach(json_object_get(leader, "stores"), i, s)
        n += strcmp(json_text(s, "state", ""), "replaced") == 0 ? 0 : json_u64(s, "behind", 0);
    return n;
}

static void print_json(const struct stats *s, const struct flow_sum *sum, const json_t *leader)
{
    json_t *o = json_pack("{s:f,s:b}", "time", (double)env_realtime(s->env) / (double)NS_PER_S, "leader", leader != NULL);
    json_t *latency = json_object();

    for (unsigned k = 0; k < MOUNT_KIND_N; k++) {
        double mean = flow_mean(&sum->fresh.seconds[k]);

        json_object_set_new(latency, mount_kind_names[k], mean < 0 ? json_null() : json_real(mean));
    }
    if (leader) {
        json_t *more = json_pack("{s:I,s:f,s:f,s:f,s:f,s:I,s:I,s:o}", "mounts", (json_int_t)sum->mounts, "read", sum->read, "written",
                                 sum->written, "operations", sum->ops, "errors", sum->errors, "dirty_bytes", (json_int_t)sum->dirty_bytes,
                                 "behind_chunks", (json_int_t)behind(leader), "latency", json_incref(latency));

        json_object_update(o, more);
        json_decref(more);
    }
    json_decref(latency);
    json_dumpf(o, stdout, JSON_COMPACT);
    putchar('\n');
    json_decref(o);
}

static void print_line(const struct stats *s, const struct flow_sum *sum, const json_t *leader)
{
    time_t now = (time_t)(env_realtime(s->env) / NS_PER_S);
    char at[16], a[CELL], b[CELL];
    struct tm tm;

    if (s->n == 0 || (s->n % HEAD_EVERY == 0 && isatty(STDOUT_FILENO)))
        printf("%-10s %8s %8s %8s %9s %9s %9s %9s %8s %8s\n", "", "read", "written", "ops/s", "lookup", "read", "write", "sync", "errors",
               "behind");
    strftime(at, sizeof at, "%H:%M:%S", localtime_r(&now, &tm));
    if (!leader) {
        printf("%-10s no leader answers: `tercet status` says why\n", at);
        return;
    }
    printf("%-10s %8s %8s %8.0f", at, cell_bytes(sum->read, a), cell_bytes(sum->written, b), sum->ops);
    for (size_t k = 0; k < ARRAY_SIZE(shown); k++)
        printf(" %9s", cell_time(flow_mean(&sum->fresh.seconds[shown[k]]), a));
    printf(" %8.0f %8" PRIu64 "\n", sum->errors, behind(leader));
}

/* A rate needs two reports of a mount: of none yet a line would say that nothing is done. */
static bool is_early(struct stats *s)
{
    if (s->n > 0 || s->early >= EARLY_MAX || s->flow.n == 0)
        return false;
    for (unsigned i = 0; i < s->flow.n; i++) {
        if (s->flow.mounts[i].seconds > 0)
            return false;
    }
    s->early++;
    env_timer_set(s->env, &s->timer, env_now(s->env) + NS_PER_S);
    return true;
}

static void on_facts(void *arg, json_t *facts)
{
    struct stats *s = arg;
    const json_t *leader = facts_leader(facts);
    struct flow_sum sum = {0};

    s->asking = false;
    if (leader)
        flow_take(&s->flow, facts, env_now(s->env));
    for (unsigned i = 0; i < s->flow.n; i++) {
        if (!s->mount || strcmp(s->flow.mounts[i].name, s->mount) == 0)
            flow_add(&sum, &s->flow.mounts[i]);
    }
    s->failures = leader ? 0 : s->failures + 1;
    if (leader && s->mount && sum.mounts == 0 && s->n == 0) {
        fprintf(stderr, "tercet stats: there is no mount %s now; `tercet top` lists them\n", s->mount);
        os_env_stop(s->env, CLI_FAILED);
    } else if (!leader || !is_early(s)) {
        (s->json ? print_json : print_line)(s, &sum, leader);
        fflush(stdout);
        s->n++;
        if (ferror(stdout) || s->n == s->count)
            os_env_stop(s->env, s->failures ? CLI_FAILED : CLI_OK);
    }
    json_decref(facts);
}

static void on_timer(struct env_timer *t)
{
    struct stats *s = container_of(t, struct stats, timer);

    env_timer_set(s->env, t, env_now(s->env) + s->interval_ns);
    if (s->asking)
        return;
    s->asking = true;
    facts_start(s->env, s->m, FACTS_LEADER, on_facts, s);
}

int cmd_stats(int argc, char **argv)
{
    struct stats s = {.timer.fn = on_timer};
    const char *servers = NULL;
    uint64_t interval = 1;
    const struct cli_option options[] = {
        OPTION_JSON(&s.json),
        OPTION_SERVERS(&servers),
        {.name = "interval", .value = "SECONDS", .text = "between two lines (1)", .number = &interval},
        {.name = "count", .value = "N", .text = "end after so many lines", .number = &s.count},
        {.name = "mount", .value = "NAME", .text = "of one mount alone, HOST:DIRECTORY as tercet top shows it", .string = &s.mount},
        {0},
    };
    struct cli cli = {
        .program = "tercet stats",
        .synopsis = "[--config=FILE | --servers=LIST] [--interval=SECONDS] [--count=N] [--mount=NAME] [--json]",
        .summary = "A line a second: bytes and operations a second of all mounts, how long programs waited on average,\n"
                   "operations that failed, and chunks that are to be brought up to date.",
        .options = options,
        .config = true,
    };
    struct tool_members m;
    int status = 0;

    if (!cli_parse(&cli, argc, argv, &status))
        return status;
    if (cli.n_args > 0)
        return cli_usage_error(&cli, "unexpected argument '%s'; see --help", cli.args[0]);
    if (interval < 1 || interval > 86400)
        return cli_usage_error(&cli, "--interval=%" PRIu64 ": must be 1 to 86400 seconds", interval);
    if (!tool_members_open(&cli, servers, &m, &status))
        return status;
    if (os_env_new(&(struct os_env_options){.threads = 1}, &s.env) < 0) {
        tool_members_fini(&m);
        return cli_failed(&cli, "cannot start");
    }
    s.m = &m;
    s.interval_ns = interval * NS_PER_S;
    on_timer(&s.timer);
    status = os_env_run(s.env);
    flow_fini(&s.flow);
    os_env_free(s.env);
    tool_members_fini(&m);
    return status;
}
