/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet status: asks every member, and concludes from what they say (docs/OPERATIONS.md) what is wrong and
 * what to do about it. Works with any number of servers up, none included.
 *
 * A problem is an error (something waits or fails), a warning (one more failure would make it one), or info
 * (passes by itself, endangers nothing). Exit status: 0 healthy (at most info), 1 not.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "admin/report.h"
#include "common/os_env.h"
#include "tercet.h"

/* ---- for humans --------------------------------------------------------------------------------- */

static void print_stores(const struct report *r)
{
    const json_t *s, *pgs = json_object_get(r->leader, "pgs");
    char used[16], capacity[16];
    size_t i;

    printf("\nstorage nodes\n");
    json_array_foreach(json_object_get(r->leader, "stores"), i, s)
    {
        const json_t *scrub = json_object_get(s, "scrub");
        const char *zone = json_text(s, "zone", "");

        if (strcmp(json_text(s, "state", ""), "replaced") == 0)
            continue; /* another has its number; --json shows it */

        printf("  %-4" PRIu64 " %-28s %-10s %s used, %s free, %" PRIu64 " chunks%s%s",
               json_u64(s, "node", 0), json_text(s, "endpoint", "?"), json_text(s, "state", "?"),
               format_bytes(json_u64(s, "used", 0), used), format_bytes(json_u64(s, "free", 0), capacity),
               json_u64(s, "chunks", 0), *zone ? ", zone " : "", zone);
        report_print_build(s);
        putchar('\n');
        if (json_u64(scrub, "found", 0) || json_u64(scrub, "permille", 0))
            printf("       damaged blocks: %" PRIu64 " found, %" PRIu64 " repaired; %" PRIu64
                   " chunks not repairable now%s\n", json_u64(scrub, "found", 0), json_u64(scrub, "repaired", 0),
                   json_u64(scrub, "unrepaired", 0), json_u64(scrub, "permille", 0) ? "; scrub runs" : "");
    }
    printf("\nplacement groups  %" PRIu64 ": %" PRIu64 " healthy, %" PRIu64 " degraded, %" PRIu64
           " moving, %" PRIu64 " without quorum\n",
           json_u64(pgs, "total", 0), json_u64(pgs, "healthy", 0), json_u64(pgs, "degraded", 0),
           json_u64(pgs, "moving", 0), json_u64(pgs, "unavailable", 0));
    printf("files             %" PRIu64 " inodes, %s; %" PRIu64 " unclean\n", json_u64(r->leader, "inodes", 0),
           format_bytes(json_u64(r->leader, "bytes", 0), used), json_u64(r->leader, "unclean", 0));
    printf("names             %s\n", json_text(r->leader, "names", "synced"));
    if (json_u64(json_object_get(r->leader, "trash"), "names", 0))
        printf("trash             %s in %" PRIu64 " removed names; tercet trash list DIR shows them\n",
               format_bytes(json_u64(json_object_get(r->leader, "trash"), "bytes", 0), used),
               json_u64(json_object_get(r->leader, "trash"), "names", 0));
    printf("sessions          %" PRIu64 "\n", json_u64(r->leader, "sessions", 0));
}

static void print_human(const struct report *r)
{
    size_t n = json_array_size(r->problems);

    if (r->leader)
        printf("cluster %s (%s)  n=%" PRIu64 " w=%" PRIu64 " r=%" PRIu64 "%s  ", json_text(r->leader, "name", "?"),
               json_text(r->leader, "cluster", "?"), json_u64(r->leader, "n", 0), json_u64(r->leader, "w", 0),
               json_u64(r->leader, "r", 0), json_u64(r->leader, "n", 0) == 1 ? " (no redundancy)" : "");
    printf("%s\n", !r->unhealthy ? "HEALTHY" : n == 1 ? "1 PROBLEM" : "PROBLEMS");
    report_print_problems(r);
    report_print_members(r);
    if (r->leader)
        print_stores(r);
    report_print_clocks(r);
}

static void print_json(const struct report *r)
{
    json_t *o = report_json(r);

    json_dumpf(o, stdout, JSON_INDENT(2));
    putchar('\n');
    json_decref(o);
}

int cmd_status(int argc, char **argv)
{
    bool json = false;
    const char *servers = NULL;
    uint64_t timeout_ms = 2000;
    const struct cli_option options[] = {
        OPTION_JSON(&json),
        OPTION_SERVERS(&servers),
        {.name = "timeout-ms", .value = "N", .text = "wait so long for members (2000)", .number = &timeout_ms},
        {0},
    };
    struct cli cli = {
        .program = "tercet status",
        .synopsis = "[--config=FILE | --servers=LIST] [--json]",
        .summary = "Health of the cluster: members, stores, data, what is wrong and what to do about it.\n"
                   "Exit status 0: healthy; 1: not, or nobody answers.",
        .options = options,
        .config = true,
    };
    struct report r = {0};
    struct tool_members m;
    struct env *env = NULL;
    int status = 0;

    if (!cli_parse(&cli, argc, argv, &status))
        return status;
    if (cli.n_args > 0)
        return cli_usage_error(&cli, "unexpected argument '%s'; see --help", cli.args[0]);
    if (!tool_members_open(&cli, servers, &m, &status))
        return status;
    if (os_env_new(&(struct os_env_options){.threads = 1}, &env) < 0) {
        tool_members_fini(&m);
        return cli_failed(&cli, "cannot start");
    }
    r.m = &m;
    r.problems = json_array();
    report_hosts_begin(&m);
    tool_status_ask(env, &m, timeout_ms, &r.s);
    report_conclude(&r);
    if (json)
        print_json(&r);
    else
        print_human(&r);
    status = r.unhealthy ? 1 : 0;
    json_decref(r.problems);
    tool_status_fini(&r.s);
    os_env_free(env);
    tool_members_fini(&m);
    return status;
}
