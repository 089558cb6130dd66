/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet events: prints the history of cluster events, such as elections, node failures and administrative commands, oldest first, as text
 * or JSON. Options filter the events by time, type, severity and storage node, and limit their number. The history comes from the status
 * replies of the metadata servers, so the command also works without a quorum.
 */
#include <inttypes.h>
#include <stdio.h>

#include "admin/events.h"
#include "cli/tercet.h"

static void print_events(const struct events_history *h, bool filtered)
{
    char when[TIME_TEXT];

    STATUS_FOREACH(e, h->events) {
        printf("%s  %-7s  ", format_time(e->time, when), cli_quote(e->severity_text));
        printf("%-10s  %s", cli_quote(e->type), cli_printable(e->text));
        if (e->omitted)
            printf(" (%" PRIu64 " similar event%s omitted)", e->omitted, plural(e->omitted));
        putchar('\n');
    }
    if (h->events.n == 0)
        printf(filtered ? "No events match.\n" : "No events have been recorded.\n");
    if (h->note)
        printf("Note: %s.\n", h->note);
}

static struct events_query query;
static const char *node;

static int check(struct context *c)
{
    char *wrong = events_query_check(&query, (uint64_t)time(NULL) * NS_PER_S);
    int status = wrong ? cli_usage_error(c->cli, "%s", wrong) : 0;

    free(wrong);
    (void)cli_time_warn(c->cli, query.since);
    (void)cli_time_warn(c->cli, query.until);
    if (status == 0 && node && strcmp(node, "0") != 0) /* 0 means any node. */
        status = daemon_name_read(c->cli, node, DAEMON_STORAGE, &c->daemon);
    query.node = c->daemon.id;
    return status;
}

static int run(struct context *c)
{
    struct tool_status s;
    struct events_history h;
    int status = 0;

    c->members.what = STATUS_EVENTS;
    tool_status_ask(c->f, &c->members, EVENTS_TIMEOUT_MS, &s);
    if (!events_merge(&s, &query, env_realtime(c->env), &h))
        status = cli_fail(c->cli, FAIL_UNREACHABLE, "cannot read the event history: %s", events_why_none(&s));
    else if (c->json)
        json_print(events_json(&h));
    else
        print_events(&h, query.since || query.until || query.types || query.severity || query.node);
    free(h.events.items);
    tool_status_fini(&s);
    return status;
}

static const struct cli_option options[] = {
    {.name = "since", .value = "TIME", .text = "only events from this time on, such as 12h or \"yesterday 18:00\"", .string = &query.since},
    {.name = "until", .value = "TIME", .text = "only events up to this time", .string = &query.until},
    {.name = "type", .value = "LIST", .text = "only these types, separated by commas", .string = &query.types},
    {.name = "severity", .value = "LEVEL", .text = "only events of at least this severity: info, warning or error",
     .string = &query.severity},
    {.name = "node", .value = "NODE", .text = "only events about this storage node and its disk", .string = &node},
    {.name = "limit", .value = "N", .text = "only the N newest of the matching events", .number = &query.limit},
    {0},
};

const struct family events_command = {
    .name = "events",
    .brief = "show the history of failures, elections, rebuilds and commands",
    .summary = "Show what has happened in the cluster, oldest first. This also works without a quorum.\n"
               "The types are node, meta, election, rebuild, disk, corruption, backup, expiry, stall, client and command.",
    .examples = "tercet events --since=12h               # what happened last night\n"
                "tercet events --severity=warning --node=2\n"
                "tercet events --type=command --limit=20 --json",
    .options = options,
    .commands = ONE_ROW(.options = "*", .needs = NEEDS_CLUSTER, .check = check, .run = run),
};
