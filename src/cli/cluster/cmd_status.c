/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet status: asks every member, and concludes from what they say (docs/guide/monitoring.md) what is wrong and
 * what to do about it. Works with any number of servers up, none included.
 *
 * A problem is an error (something waits or fails), a warning (one more failure would make it one), or info
 * (passes by itself, endangers nothing). Exit status: 0 healthy (at most info), 1 not.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "admin/status_documents.h"
#include "cli/tercet.h"
#include "namespace/mirror_name.h"

/* ---- for humans --------------------------------------------------------------------------------- */

static void print_node(const json_t *s, int width, int zone_width)
{
    const json_t *scrub = json_object_get(s, "scrub");
    const char *zone = json_text(s, "zone", "");
    char used[16] = "-", avail[16] = "-", chunks[32] = "-";

    if (node_has_reported(s)) {
        (void)format_bytes(json_u64(s, "used", 0), used);
        (void)format_bytes(json_u64(s, "free", 0), avail);
        (void)format_count(json_u64(s, "chunks", 0), chunks);
    }
    printf("  %-4" PRIu64 " %-*s %-11s %10s %10s %9s  %-*s ", json_u64(s, "node", 0), width, json_text(s, "endpoint", "?"), node_state(s),
           used, avail, chunks, zone_width, *zone ? cli_quote(zone) : "-");
    report_print_build(s);
    putchar('\n');
    if (json_u64(scrub, "found", 0) || json_u64(scrub, "permille", 0))
        printf("       corrupt blocks: %" PRIu64 " found, %" PRIu64 " repaired; unrepaired chunks: %" PRIu64 "%s\n",
               json_u64(scrub, "found", 0), json_u64(scrub, "repaired", 0), json_u64(scrub, "unrepaired", 0),
               json_u64(scrub, "permille", 0) ? "; a scrub is running" : "");
}

static void print_nodes(const json_t *leader, int width)
{
    int zone_width = report_column_width(json_object_get(leader, "stores"), "zone", 8);
    const json_t *s;
    size_t i;

    printf("\nStorage nodes\n  %-4s %-*s %-11s %10s %10s %9s  %-*s VERSION\n", "ID", width, "ADDRESS", "STATE", "USED", "FREE", "CHUNKS",
           zone_width, "ZONE");
    json_array_foreach(json_object_get(leader, "stores"), i, s)
    {
        if (strcmp(json_text(s, "state", ""), "replaced") != 0) /* only --json shows those */
            print_node(s, width, zone_width);
    }
}

static void print_backup(const json_t *backup)
{
    uint64_t copies = json_u64(backup, "copies", 0);
    char when[TIME_TEXT], size[16];

    printf("  Metadata backup:   ");
    if (copies)
        printf("%s (%s on %" PRIu64 " storage node%s%s)", format_time(json_u64(backup, "time", 0), when),
               format_bytes(json_u64(backup, "bytes", 0), size), copies, plural(copies),
               json_is_true(json_object_get(backup, "current")) ? "; no changes since" : "");
    else
        printf("none yet on the storage nodes that are up");
    printf("%s\n", json_u64(backup, "interval_s", 0) ? "" : "; scheduled backups are disabled");
    if (json_u64(backup, "interval_s", 0) && json_object_get(backup, "log_copies")) {
        copies = json_u64(backup, "log_copies", 0);
        printf("  Metadata log:      up to date on %" PRIu64 " storage node%s\n", copies, plural(copies));
    }
}

static void print_mirrors(const json_t *mirrors)
{
    const json_t *m;
    size_t i;

    json_array_foreach(mirrors, i, m) {
        char lag[DURATION_TEXT];

        printf("  %-19s%s of %s: %s%s%s%s%s\n", i ? "" : "Mirrors:", cli_quote(json_text(m, "name", "")),
               cli_quote(json_text(m, "directory", "")), json_is_true(json_object_get(m, "copied")) ? "" : "no complete copy yet, ",
               mirror_lag_text(json_u64(m, "lag_s", 0), lag), json_is_true(json_object_get(m, "late")) ? " behind (late)" : " behind",
               json_is_true(json_object_get(m, "run_failed")) ? ", last run failed" : "",
               json_is_true(json_object_get(m, "verify_failed")) ? ", verification failed" : "");
    }
}

static void print_tolerance(const struct tolerance *t)
{
    const char *text = t->level == TOLERANCE_AT_RISK ? "none at the moment (see above)" : t->text;

    printf("  Fault tolerance:   %s%s\n", t->level == TOLERANCE_NOT_REDUNDANT || t->level == TOLERANCE_UNAVAILABLE ? "none, because " : "",
           text);
}

static void print_capacity(const json_t *capacity)
{
    char available[16], size[16];

    if (!json_object_get(capacity, "usable"))
        return;
    printf("  Capacity:          %s available of %s usable (%" PRIu64 "%% full)",
           format_bytes(json_u64(capacity, "available", 0), available), format_bytes(json_u64(capacity, "usable", 0), size),
           json_u64(capacity, "percent_full", 0));
    if (json_u64(capacity, "stranded", 0))
        printf("; %s of disk space is stranded", format_bytes(json_u64(capacity, "stranded", 0), size));
    putchar('\n');
}

static void print_cluster(const json_t *leader, const struct tolerance *tolerance)
{
    const json_t *pgs = json_object_get(leader, "pgs"), *snapshots = json_object_get(leader, "snapshots");
    const json_t *trash = json_object_get(leader, "trash");
    uint64_t n = json_u64(leader, "n", 0), inodes = json_u64(leader, "inodes", 0), deleted = json_u64(trash, "names", 0);
    char size[16], count[32];

    printf("\nCluster %s (%s)\n", cli_quote(json_text(leader, "name", "?")), json_text(leader, "cluster", "?"));
    print_tolerance(tolerance);
    printf("  Replication:       %" PRIu64 " replica%s, write quorum %" PRIu64 ", read quorum %" PRIu64 "%s\n", n, plural(n),
           json_u64(leader, "w", 0), json_u64(leader, "r", 0), n == 1 ? " (no redundancy)" : "");
    printf("  Metadata writes:   %s\n", strcmp(json_text(leader, "names", ""), "behind") == 0 ? "asynchronous" : "synchronous");
    printf("  Placement groups:  %" PRIu64 " (%" PRIu64 " healthy, %" PRIu64 " degraded, %" PRIu64 " moving, %" PRIu64 " unavailable)\n",
           json_u64(pgs, "total", 0), json_u64(pgs, "healthy", 0), json_u64(pgs, "degraded", 0), json_u64(pgs, "moving", 0),
           json_u64(pgs, "unavailable", 0));
    print_capacity(json_object_get(leader, "capacity"));
    printf("  Data:              %s in %s inode%s\n", format_bytes(json_u64(leader, "bytes", 0), size), format_count(inodes, count),
           plural(inodes));
    if (deleted)
        printf("  Trash:             %s in %s item%s (see `tercet trash list DIR`)\n", format_bytes(json_u64(trash, "bytes", 0), size),
               format_count(deleted, count), plural(deleted));
    if (json_u64(snapshots, "count", 0)) {
        printf("  Snapshots:         %" PRIu64, json_u64(snapshots, "count", 0));
        if (json_object_get(snapshots, "bytes"))
            printf(", holding about %s", format_bytes(json_u64(snapshots, "bytes", 0), size));
        printf(" (see `tercet snapshot list --all`)\n");
    }
    print_mirrors(json_object_get(snapshots, "mirrors"));
    if (json_object_get(leader, "backup"))
        print_backup(json_object_get(leader, "backup"));
    printf("  Feature level:     %" PRIu64 "\n", json_u64(leader, "level", LEVEL_RELEASED));
    printf("  Client sessions:   %s\n", json_object_get(leader, "sessions") ? format_count(json_u64(leader, "sessions", 0), count) : "-");
}

static void print_clients(const json_t *leader)
{
    const json_t *builds = json_object_get(leader, "client_versions"), *build, *name;
    size_t i, k;

    if (json_array_size(builds))
        printf("\nClients by version\n");
    json_array_foreach(builds, i, build) {
        const json_t *names = json_object_get(build, "clients");
        uint64_t count = json_u64(build, "count", 0);

        printf("  %s", cli_quote(json_text(build, "version", "unknown")));
        if (json_object_get(build, "build_commit"))
            printf(" (%s)", cli_quote(json_text(build, "build_commit", "")));
        json_array_foreach(names, k, name)
            printf("%s %s", k ? "," : ":", cli_quote(json_is_string(name) ? json_string_value(name) : ""));
        if (count > json_array_size(names))
            printf(" and %" PRIu64 " more", count - json_array_size(names));
        putchar('\n');
    }
}

static void print_human(const struct report *r)
{
    char *headline = report_headline(r);

    /* Scripts look for these words at the end of the first line. */
    printf("%s. Status: %s\n", headline, report_verdict(r));
    free(headline);
    report_print_problems(r);
    if (r->leader)
        print_cluster(r->leader, &r->tolerance);
    report_print_members(r);
    if (r->leader)
        print_nodes(r->leader, report_address_width(r));
    print_clients(r->leader);
    report_print_clocks(r);
}

static uint64_t timeout_ms = STATUS_TIMEOUT_MS;

static int run(struct context *c)
{
    struct report r = {.m = &c->members, .problems = json_array()};

    report_hosts_begin(&c->members);
    tool_status_ask(c->env, &c->members, timeout_ms, &r.s);
    report_conclude(&r);
    if (c->json)
        json_print(report_json(&r));
    else
        print_human(&r);
    json_decref(r.problems);
    tool_status_fini(&r.s);
    return r.unhealthy ? CLI_FAILED : CLI_OK;
}

static const struct cli_option options[] = {OPTION_TIMEOUT_MS(&timeout_ms), {0}};

const struct family status_command = {
    .name = "status",
    .brief = "show cluster health, with suggested actions",
    .summary = "Show whether the data is available, list any problems with a suggested action for each, and\n"
               "summarize the metadata servers, storage nodes and clocks.\n"
               "\n"
               "The first line ends with HEALTHY if any one machine can fail right now and nothing needs attention,\n"
               "with NOT REDUNDANT if nothing needs attention but the cluster was set up without redundancy, and\n"
               "otherwise with 1 PROBLEM or PROBLEMS. An error means that operations fail or are blocked, a warning\n"
               "that they could be after another failure. Notices do not affect health.\n"
               "\n"
               "The exit status is 0 for HEALTHY and NOT REDUNDANT, and 1 if there are problems or no server responds.",
    .examples = "tercet status\n"
                "tercet status /mnt/tercet               # the cluster that is mounted there\n"
                "tercet status --servers=m1,m2,m3 --json",
    .options = options,
    .commands = ONE_ROW(.options = "*", .needs = NEEDS_CLUSTER, .run = run),
};
