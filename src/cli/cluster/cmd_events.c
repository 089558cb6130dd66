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
#include "common/env/os_env.h"

static void print_event(const json_t *e)
{
    const char *text = json_text(e, "text", "");
    uint64_t omitted = json_u64(e, "omitted", 0);
    char when[TIME_TEXT];

    printf("%s  %-7s  ", format_time(json_u64(e, "time", 0), when), cli_quote(json_text(e, "severity", "")));
    printf("%-10s  %s", cli_quote(json_text(e, "type", "")), cli_printable(text));
    if (omitted)
        printf(" (%" PRIu64 " similar event%s omitted)", omitted, plural(omitted));
    putchar('\n');
}

static void print_events(const json_t *doc, bool filtered)
{
    const json_t *list = json_object_get(doc, "events"), *e;
    const char *note = json_text(doc, "note", NULL);
    size_t i;

    json_array_foreach(list, i, e)
        print_event(e);
    if (json_array_size(list) == 0)
        printf(filtered ? "No events match.\n" : "No events have been recorded.\n");
    if (note)
        printf("Note: %s.\n", note);
}

static int show(const struct cli *cli, struct tool_members *m, const struct events_query *q, bool json)
{
    struct tool_status s;
    struct env *env = NULL;
    json_t *doc;
    int status = 0;

    if (os_env_new(&(struct os_env_options){.threads = 1}, &env) < 0)
        return cli_failed(cli, "cannot initialize the event loop");
    m->what = STATUS_EVENTS;
    tool_status_ask(env, m, EVENTS_TIMEOUT_MS, &s);
    doc = events_document(&s, q, env_realtime(env));
    if (!doc)
        status = cli_failed(cli, "cannot read the event history: %s", events_why_none(&s));
    else if (json)
        json_print(TAKE(doc));
    else
        print_events(doc, q->since || q->until || q->types || q->severity || q->node);
    json_decref(doc);
    tool_status_fini(&s);
    os_env_free(env);
    return status;
}

int cmd_events(int argc, char **argv)
{
    struct events_query q = {0};
    bool json = false;
    const char *servers = NULL;
    const struct cli_option options[] = {
        {.name = "since", .value = "TIME", .text = "only events from this time on, such as 12h or \"yesterday 18:00\"", .string = &q.since},
        {.name = "until", .value = "TIME", .text = "only events up to this time", .string = &q.until},
        {.name = "type", .value = "LIST", .text = "only these types, separated by commas", .string = &q.types},
        {.name = "severity", .value = "LEVEL", .text = "only events of at least this severity: info, warning or error",
         .string = &q.severity},
        {.name = "node", .value = "N", .text = "only events about this storage node and its disk", .number = &q.node},
        {.name = "limit", .value = "N", .text = "only the N newest of the matching events", .number = &q.limit},
        OPTION_JSON(&json),
        OPTION_SERVERS(&servers),
        {0},
    };
    struct cli cli = {
        .program = "tercet events",
        .synopsis = "[OPTION...] [PATH]",
        .summary = "Show what has happened in the cluster, oldest first. This also works without a quorum.\n"
                   "The types are node, meta, election, rebuild, disk, corruption, backup, client and command.\n"
                   "PATH is any path on a Tercet mount.",
        .options = options,
        .config = true,
        .examples = "tercet events --since=12h               # what happened last night\n"
                    "tercet events --severity=warning --node=2\n"
                    "tercet events --type=command --limit=20 --json",
        .takes_path = CLI_PATH_ONLY,
    };
    struct tool_members m;
    char *wrong;
    int status = 0;

    if (!cli_parse(&cli, argc, argv, &status))
        return status;
    if (cli.n_args > 0)
        return cli_usage_error(&cli, "unexpected argument %s; see --help", cli_quote(cli.args[0]));
    wrong = events_query_check(&q, (uint64_t)time(NULL) * NS_PER_S);
    if (wrong) {
        status = cli_usage_error(&cli, "%s", wrong);
        free(wrong);
        return status;
    }
    if (!tool_cluster_open(&cli, servers, &m, &status))
        return status;
    status = show(&cli, &m, &q, json);
    tool_members_fini(&m);
    return status;
}
