/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet stats: prints the throughput, operation rate and latencies of all mounts, or of one, as one line of text or JSON per interval, in
 * the manner of vmstat(8).
 *
 * Each line also shows the error rate, and the number of chunks that the storage nodes have yet to synchronize. The figures come from the
 * metadata leader, to which the mounts report their counters.
 */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "admin/status_documents.h"
#include "admin/metrics/mount_rates.h"
#include "cli/tercet.h"
#include "cli/terminal.h"

#define HEAD_EVERY 20 /* on a terminal, the heading is repeated after this many lines */
#define EARLY_MAX 3   /* seconds to wait for a first rate; mounts report every second while they are being watched */

struct stats {
    struct context *c;
    const char *mount; /* NULL: all */
    uint64_t interval_s, count, n; /* a `count` of 0 means no limit */
    unsigned early;                 /* queries that completed before any rate was available */
    struct mount_rates flow;
};

static const enum mount_kind shown[] = {MOUNT_KIND_LOOKUP, MOUNT_KIND_READ, MOUNT_KIND_WRITE, MOUNT_KIND_SYNC};

static uint64_t behind(const struct meta_status *leader)
{
    uint64_t n = 0;

    STATUS_FOREACH(s, leader->nodes)
        n += node_chunks_behind(s);
    return n;
}

static void print_json(const struct stats *s, const struct rate_sum *sum, const struct meta_status *leader)
{
    json_t *o = json_pack("{s:f,s:b}", "time", (double)env_realtime(s->c->env) / (double)NS_PER_S, "leader", leader != NULL);

    if (leader)
        json_object_update_new(o, json_pack("{s:I,s:f,s:f,s:f,s:f,s:I,s:I,s:o}", "mounts", (json_int_t)sum->mounts, "read", sum->read,
                                            "written", sum->written, "operations", sum->ops, "errors", sum->errors, "dirty_bytes",
                                            (json_int_t)sum->dirty_bytes, "behind_chunks", (json_int_t)behind(leader), "latency",
                                            rate_latency_json(sum)));
    json_print_progress(o, JSON_COMPACT);
}

static void print_line(const struct stats *s, const struct rate_sum *sum, const struct meta_status *leader)
{
    char at[TIME_TEXT], a[CELL], b[CELL];

    if (s->n == 0 || (s->n % HEAD_EVERY == 0 && isatty(STDOUT_FILENO)))
        printf("%-14s %8s %8s %8s %9s %9s %9s %9s %8s %8s\n", "time", "read/s", "write/s", "ops/s", "lookup", "read", "write", "sync",
               "errors", "backlog");
    (void)format_time_of_day(env_realtime(s->c->env), at);
    if (!leader) {
        printf("%-14s no metadata leader responds; see `tercet status`\n", at);
        return;
    }
    printf("%-14s %8s %8s %8.0f", at, cell_bytes(sum->read, a), cell_bytes(sum->written, b), sum->ops);
    for (size_t k = 0; k < ARRAY_SIZE(shown); k++)
        printf(" %9s", cell_time(mean_seconds_of(&sum->fresh.seconds[shown[k]]), a));
    printf(" %8.0f %8" PRIu64 "\n", sum->errors, behind(leader));
}

/* Returns true if the first line should wait: a rate needs two reports from a mount, and an earlier line would show zeros. */
static bool is_early(struct stats *s)
{
    if (s->n > 0 || s->early >= EARLY_MAX || s->flow.n == 0)
        return false;
    for (unsigned i = 0; i < s->flow.n; i++) {
        if (s->flow.mounts[i].seconds > 0)
            return false;
    }
    s->early++;
    return true;
}

/* Returns an exit status, or -1 to continue. */
static int report(struct stats *s, const struct facts *facts)
{
    const struct meta_status *leader = facts->report.leader->present ? facts->report.leader : NULL;
    struct rate_sum sum = {0};

    if (leader)
        mount_rates_update(&s->flow, facts, env_now(s->c->env));
    for (unsigned i = 0; i < s->flow.n; i++) {
        if (!s->mount || strcmp(s->flow.mounts[i].name, s->mount) == 0)
            rate_sum_add(&sum, &s->flow.mounts[i]);
    }
    if (leader && s->mount && sum.mounts == 0 && s->n == 0)
        return cli_fail(s->c->cli, FAIL_NOT_FOUND, "there is no mount named %s; `tercet top` lists the mounts", cli_quote(s->mount));
    if (leader && is_early(s))
        return -1;
    (s->c->json ? print_json : print_line)(s, &sum, leader);
    fflush(stdout);
    if (++s->n != s->count && !ferror(stdout))
        return -1;
    return leader ? CLI_OK : CLI_FAILED;
}

static struct stats stats = {.interval_s = 1};

static int run(struct context *c)
{
    int status = -1;

    stats.c = c;
    for (uint64_t due = 0; status < 0 && fiber_sleep_until(c->f, due) == 0;) {
        const uint64_t began = env_now(c->env), interval = stats.interval_s * NS_PER_S;
        struct facts *facts = facts_ask(c->f, &c->members, FACTS_LEADER);

        status = report(&stats, facts);
        facts_free(facts);
        due = env_now(c->env); /* A query that was too early is repeated after a second, and a slow one skips its intervals. */
        due += stats.n == 0 ? NS_PER_S : interval - (due - began) % interval;
    }
    mount_rates_fini(&stats.flow);
    return status;
}

static const struct cli_option options[] = {
    {.name = "interval", .value = "SECONDS", .text = "the time between lines", .by_default = "1", .number = &stats.interval_s,
     .unit_ns = NS_PER_S, .min = 1, .max = 86400},
    {.name = "count", .value = "N", .text = "exit after N lines", .number = &stats.count},
    {.name = "mount", .value = "NAME", .text = "show only this mount, given as HOST:DIRECTORY as in `tercet top`", .string = &stats.mount},
    {0},
};

const struct family stats_command = {
    .name = "stats",
    .brief = "print throughput, operations and latency at regular intervals",
    .summary = "Print one line per interval with the totals of all mounts: throughput, operations per second, the mean\n"
               "latency of lookups, reads, writes and syncs, errors per second, and the estimated number of chunks that\n"
               "are waiting to be synchronized (backlog).",
    .examples = "tercet stats\n"
                "tercet stats --interval=10 --count=6\n"
                "tercet stats --mount=web1:/mnt/tercet --json",
    .options = options,
    .commands = ONE_ROW(.options = "*", .needs = NEEDS_CLUSTER, .run = run),
};
