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

#include "admin/status_documents.h"
#include "cli/tercet.h"
#include "common/wire/messages/clock.h"
#include "namespace/mirror_name.h"

/* ---- for humans --------------------------------------------------------------------------------- */

static void print_node(const struct status_node *n, int width, int zone_width)
{
    char used[16] = "-", avail[16] = "-", chunks[32] = "-";

    if (node_has_reported(n)) {
        (void)format_bytes(n->used, used);
        (void)format_bytes(n->free, avail);
        (void)format_count(n->chunks, chunks);
    }
    printf("  %-4u %-*s %-11s %10s %10s %9s  %-*s ", n->node, width, n->endpoint, node_state(n), used, avail, chunks, zone_width,
           *n->zone ? cli_quote(n->zone) : "-");
    report_print_build(n->version, n->build_commit);
    putchar('\n');
    if (n->scrub.found || n->scrub.permille)
        printf("       corrupt blocks: %" PRIu64 " found, %" PRIu64 " repaired; unrepaired chunks: %" PRIu64 "%s\n", n->scrub.found,
               n->scrub.repaired, n->scrub.unrepaired, n->scrub.permille ? "; a scrub is running" : "");
}

static void print_nodes(const struct meta_status *leader, int width)
{
    int zone_width = 8;

    STATUS_FOREACH(n, leader->nodes)
        zone_width = report_widen(zone_width, n->zone);
    printf("\nStorage nodes\n  %-4s %-*s %-11s %10s %10s %9s  %-*s VERSION\n", "ID", width, "ADDRESS", "STATE", "USED", "FREE", "CHUNKS",
           zone_width, "ZONE");
    STATUS_FOREACH(n, leader->nodes)
        print_node(n, width, zone_width);
}

static void print_backup(const struct status_backup *b)
{
    char when[TIME_TEXT], size[16];

    printf("  Metadata backup:   ");
    if (b->copies)
        printf("%s (%s on %" PRIu64 " storage node%s%s)", format_time(b->time, when), format_bytes(b->bytes, size), b->copies,
               plural(b->copies), b->current ? "; no changes since" : "");
    else
        printf("none yet on the storage nodes that are up");
    printf("%s\n", b->interval_s ? "" : "; scheduled backups are disabled");
    if (b->interval_s && b->has.log_copies)
        printf("  Metadata log:      up to date on %" PRIu64 " storage node%s\n", b->log_copies, plural(b->log_copies));
}

static void print_locks(const struct status_locks *locks)
{
    char size[16], count[32], first[TIME_TEXT], last[TIME_TEXT], delay[DURATION_TEXT];

    if (!locks->files && !locks->pending)
        return;
    printf("  Locked:            %s in %s file%s", format_bytes(locks->bytes, size), format_count(locks->files, count),
           plural(locks->files));
    if (locks->compliance_bytes)
        printf(", %s in compliance mode", format_bytes(locks->compliance_bytes, size));
    if (locks->held_bytes)
        printf(", %s under legal hold", format_bytes(locks->held_bytes, size));
    if (locks->pending)
        printf("; %s file%s pending", format_count(locks->pending, count), plural(locks->pending));
    printf("\n");
    if (!locks->has.last_expiry)
        return;
    printf("  Locks expire:      from %s to %s", format_time(locks->next_expiry, first), format_time(locks->last_expiry, last));
    if (locks->delay_s * NS_PER_S > CLOCK_TOLERANCE_NS)
        printf(", up to %s late", format_duration(clock_rounded_s(locks->delay_s * NS_PER_S), NS_PER_S, delay));
    printf("\n");
}

static void print_snapshots(const struct status_snapshots *s)
{
    char size[16], lag[DURATION_TEXT];

    if (s->count) {
        printf("  Snapshots:         %" PRIu64, s->count);
        if (s->has.bytes)
            printf(", holding about %s", format_bytes(s->bytes, size));
        printf(" (see `tercet snapshot list --all`)\n");
    }
    STATUS_FOREACH(m, s->mirrors)
        printf("  %-19s%s of %s: %s%s%s%s%s\n", m == s->mirrors.items ? "Mirrors:" : "", cli_quote(m->name), cli_quote(m->directory),
               m->copied ? "" : "no complete copy yet, ", mirror_lag_text(m->lag_s, lag), m->late ? " behind (late)" : " behind",
               m->run_failed ? ", last run failed" : "", m->verify_failed ? ", verification failed" : "");
}

static void print_tolerance(const struct tolerance *t)
{
    const char *text = t->level == TOLERANCE_AT_RISK ? "none at the moment (see above)" : t->text;

    printf("  Fault tolerance:   %s%s\n", t->level == TOLERANCE_NOT_REDUNDANT || t->level == TOLERANCE_UNAVAILABLE ? "none, because " : "",
           text);
}

static void print_capacity(const struct status_capacity *c)
{
    char available[16], size[16];

    if (!c->has.usable)
        return;
    printf("  Capacity:          %s available of %s usable (%" PRIu64 "%% full)", format_bytes(c->available, available),
           format_bytes(c->usable, size), c->percent_full);
    if (c->stranded)
        printf("; %s of disk space is stranded", format_bytes(c->stranded, size));
    putchar('\n');
}

static void print_groups(const char *label, const struct status_pg_counts *c)
{
    printf("  %-18s %" PRIu64 " (%" PRIu64 " healthy, %" PRIu64 " degraded, %" PRIu64 " moving, %" PRIu64 " unavailable)\n", label,
           c->total, c->healthy, c->degraded, c->moving, c->unavailable);
}

static void print_classes(const struct meta_status *leader)
{
    char size[16], stored[16], saved[16];

    for (size_t i = 1; i < leader->classes.n; i++) {
        const struct status_class *c = &leader->classes.items[i];

        printf("  %-19s%s (%u+%u)", i == 1 ? "Storage classes:" : "", cli_quote(c->name), c->k, c->m);
        if (c->has.stored)
            printf(": %s in %s of disk space, saving %s", format_bytes(c->logical, size), format_bytes(c->stored, stored),
                   format_bytes(class_saved_bytes(leader, c), saved));
        if (c->pending + c->recoding)
            printf("; %s still to move (see `tercet class list`)", format_bytes(c->pending + c->recoding, size));
        putchar('\n');
    }
}

static void print_cluster(const struct meta_status *leader, const struct tolerance *tolerance)
{
    char size[16], count[32];

    printf("\nCluster %s (%s)\n", cli_quote(leader->name), leader->cluster);
    print_tolerance(tolerance);
    printf("  Replication:       %u replica%s, write quorum %u, read quorum %u%s\n", leader->n, plural(leader->n), leader->w, leader->r,
           leader->n == 1 ? " (no redundancy)" : "");
    printf("  Metadata writes:   %s\n", leader->names == METADATA_ASYNCHRONOUS ? "asynchronous" : "synchronous");
    print_groups("Placement groups:", &leader->pgs);
    if (leader->holder_groups.total)
        print_groups("Holder groups:", &leader->holder_groups);
    print_capacity(&leader->capacity);
    print_classes(leader);
    printf("  Data:              %s in %s inode%s\n", format_bytes(leader->bytes, size), format_count(leader->inodes, count),
           plural(leader->inodes));
    if (leader->trash.names)
        printf("  Trash:             %s in %s item%s (see `tercet trash list DIR`)\n", format_bytes(leader->trash.bytes, size),
               format_count(leader->trash.names, count), plural(leader->trash.names));
    print_snapshots(&leader->snapshots);
    print_locks(&leader->locks);
    if (leader->backup.present)
        print_backup(&leader->backup);
    printf("  Feature level:     %u\n", leader->level);
    printf("  Client sessions:   %s\n", leader->has.sessions ? format_count(leader->sessions, count) : "-");
}

static void print_clients(const struct meta_status *leader)
{
    if (leader->client_versions.n)
        printf("\nClients by version\n");
    STATUS_FOREACH(build, leader->client_versions) {
        printf("  %s", cli_quote(build->has.version ? build->version : "unknown"));
        if (build->has.build_commit)
            printf(" (%s)", cli_quote(build->build_commit));
        STATUS_FOREACH(name, build->clients)
            printf("%s %s", name == build->clients.items ? ":" : ",", cli_quote(*name));
        if (build->count > build->clients.n)
            printf(" and %" PRIu64 " more", build->count - build->clients.n);
        putchar('\n');
    }
}

static void print_human(const struct report *r)
{
    /* Scripts look for these words at the end of the first line. */
    printf("%s. Status: %s\n", cli_keep(report_headline(r)), report_verdict(r));
    report_print_problems(r);
    if (r->leader->present)
        print_cluster(r->leader, &r->tolerance);
    report_print_members(r);
    if (r->leader->present)
        print_nodes(r->leader, report_address_width(r));
    report_print_devices(r->leader);
    print_clients(r->leader);
    report_print_clocks(r);
}

static uint64_t timeout_ms = STATUS_TIMEOUT_MS;

static int run(struct context *c)
{
    struct report r;

    report_init(&r, &c->members);
    report_hosts_begin(&r.m);
    tool_status_ask(c->f, &r.m, timeout_ms, &r.s);
    report_conclude(&r);
    if (c->json)
        json_print(report_json(&r));
    else
        print_human(&r);
    report_fini(&r);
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
