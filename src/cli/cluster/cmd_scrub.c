/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet scrub [PATH | node N]: everything on all stores, on one, or what lies below a path is read from the disks and
 * checked. The stores repair by themselves what they find; the command waits and shows how far they are. With everything,
 * the members of the metadata group read their own files, too.
 */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "admin/scrub.h"
#include "cli/cluster/path_walk.h"
#include "cli/cluster/scrub_path.h"
#include "common/config/progress.h"

#define SILENT_MAX 4     /* times that a store which does not answer is asked again */

struct scrub {
    struct context *d;
    struct scrub_servers s;
    uint64_t rate;
};

static bool no_wait, no_history, stop;
static const char *rate;

/* ---- stores ---- */

static void show_progress(const struct scrub *c)
{
    struct scrub_sums sums = scrub_servers_sums(&c->s);

    progress_show("scrubbing: %" PRIu64 "%%; corrupt blocks: %" PRIu64 " found, %" PRIu64 " repaired", (uint64_t)sums.permille / 10,
                  sums.found, sums.repaired);
}

static bool any_silent(const struct scrub *c)
{
    bool any = false;

    for (unsigned i = 0; i < c->s.n_stores; i++)
        any = any || (c->s.statuses[i] < 0 && !storage_query_is_unreachable(&c->d->query, c->s.stores[i]));
    return any;
}

static void print_member(const struct scrub *c, unsigned i, const struct scrub_status *r, int status)
{
    char when[TIME_TEXT], bytes[16];

    if (!r->present) {
        printf("metadata server %" PRIu64 " %s: %s\n", c->s.nodes[i], scrub_server_has_gone(&c->s, i)
               ? "has stopped during the scrub, and may have found corruption" : "is not responding", tc_strerror(status));
        return;
    }
    printf("metadata server %" PRIu64 ": %s; %" PRIu64 " corrupt file%s found%s", c->s.nodes[i], r->running ? "checking its files" : "idle",
           r->found, plural(r->found), r->unrepaired ? ", and its database is NOT REPAIRED" : "");
    if (r->found && !r->ended)
        printf("; it has restarted to repair that\n");
    else
        printf("; last checked: %s\n", format_time(r->ended, when));
    if (r->aside)
        printf("  it has quarantined %s; check its disk, and then run `tercet clean member %" PRIu64 "`\n",
               format_bytes(r->aside_bytes, bytes), c->s.nodes[i]);
}

static void print_store(const struct scrub *c, unsigned i, const struct scrub_status *r, int status)
{
    char when[TIME_TEXT], bytes[16];

    if (!r->present) {
        printf("storage node %" PRIu64 " is not responding%s: %s\n", c->s.nodes[i],
               storage_query_is_unreachable(&c->d->query, c->s.stores[i]) ? " to this host" : "", tc_strerror(status));
        return;
    }
    printf("storage node %" PRIu64 ": %s; read %s in %" PRIu64 " chunk%s; last complete scrub: %s\n", c->s.nodes[i],
           r->running ? "scrubbing" : "idle", format_bytes(r->bytes, bytes), r->chunks,
           plural(r->chunks), format_time(r->ended, when));
    printf("  corrupt blocks in all scrubs and reads: %" PRIu64 " found, %" PRIu64 " repaired\n", r->found, r->repaired);
    if (r->unrepaired)
        printf("  %" PRIu64 " chunk%s CANNOT BE REPAIRED at the moment\n", r->unrepaired, plural(r->unrepaired));
    if (r->unrepaired_fragments)
        printf("  %" PRIu64 " fragment%s cannot be rebuilt at the moment\n", r->unrepaired_fragments, plural(r->unrepaired_fragments));
}

static int print_all(const struct scrub *c)
{
    const struct scrub_servers *s = &c->s;
    int status = 0;

    for (unsigned i = 0; i < s->n; i++) {
        if ((i < s->n_stores && s->statuses[i] < 0) || scrub_server_has_gone(s, i) || s->reports[i].unrepaired ||
            s->reports[i].unrepaired_fragments)
            status = 1;
    }
    if (c->d->json) {
        json_print(scrub_servers_json(s));
        return status;
    }
    for (unsigned i = s->n_stores; i < s->n; i++)
        print_member(c, i, &s->reports[i], s->statuses[i]);
    for (unsigned i = 0; i < s->n_stores; i++)
        print_store(c, i, &s->reports[i], s->statuses[i]);
    return status;
}

static int scrub_stores(struct scrub *c)
{
    unsigned silent = 0;

    scrub_servers_ask(&c->s, &(struct scrub_req){.action = stop ? SCRUB_STOP : SCRUB_START, .rate = c->rate});
    while (!no_wait && !stop && (scrub_servers_busy(&c->s) || (any_silent(c) && silent++ < SILENT_MAX))) {
        show_progress(c);
        usleep(250000);
        scrub_servers_ask(&c->s, &(struct scrub_req){.action = SCRUB_REPORT});
    }
    progress_end();
    return print_all(c);
}

/* A file takes precedence over a daemon with the same name. */
static bool is_path(const char *word)
{
    struct daemon_name name;

    return access(word, F_OK) == 0 || !(daemon_name_parse(word, DAEMON_STORAGE, &name) || daemon_name_parse(word, DAEMON_META, &name));
}

static int run(struct context *context)
{
    struct scrub c = {.d = context};
    struct cli *cli = context->cli;
    struct daemon_name node = {0};
    int status;

    /* A bare number is in MiB per second. */
    if (rate && cli_size(cli, "--rate", parse_number(rate).error ? rate : cli_keep(tc_asprintf("%sM", rate)), &c.rate) != 0)
        return CLI_USAGE;
    if (cli->n_args && !context->daemon.id && is_path(cli->args[0]))
        cli->cluster_path = cli->args[0];
    else if (cli->n_args && daemon_name_read(cli, cli->args[0], DAEMON_STORAGE, &node) != 0)
        return CLI_USAGE;
    if (no_history && !cli->cluster_path)
        return cli_usage_error(cli, "--no-history needs a PATH");
    if (cli->cluster_path && !stop)
        return scrub_path(context, cli->cluster_path, (struct scrub_path_options){c.rate, no_wait, no_history});
    status = context_connect(context, NEEDS_MAP);
    if (status != 0)
        return status;
    storage_query_probe(&context->query, false);
    scrub_servers_init(&c.s, &context->query, node.id, !node.id);
    if (!c.s.n_stores)
        status = cli_fail(cli, FAIL_NOT_FOUND, "no such storage node; see tercet node list");
    else
        status = scrub_stores(&c);
    scrub_servers_fini(&c.s);
    return status;
}

static const struct cli_option options[] = {
    {.name = "no-wait", .text = "return without waiting for the scrub or, with a PATH, for repairs", .flag = &no_wait},
    OPTION_NO_HISTORY(&no_history),
    {.name = "stop", .text = "stop a running scrub; a PATH then only selects the cluster", .flag = &stop},
    {.name = "rate", .value = "RATE", .text = "MiB/s per storage node for this scrub, or a size such as 1G", .string = &rate,
     .by_default = "as configured"},
    {0},
};

static const struct subcommand subcommands[] = {
    {"", "[PATH|NODE]", .options = "no-wait no-history rate servers", .needs = NEEDS_MOUNT, .changes = true, .run = run},
    {"--stop", "[PATH|NODE]", .options = "servers", .tolerates = "no-wait rate", .needs = NEEDS_MOUNT, .changes = true, .run = run},
    {0},
};

const struct family scrub_command = {
    .name = "scrub",
    .brief = "check stored data against its checksums and repair corruption",
    .summary = "Read stored data from disk and check it against its checksums. Storage nodes repair corrupt blocks and fragments\n"
               "from the others. Without an argument, all storage nodes and metadata servers are scrubbed.\n"
               "The exit status is 1 if corruption remains, a storage node does not respond, or part of a PATH cannot be checked.",
    .notes = "A PATH includes what its snapshots, the trash and noncurrent versions keep of it. Shared data is read once.",
    .examples = "tercet scrub                            # the whole cluster\n"
                "tercet scrub --rate=200 node 2          # one storage node, at 200 MiB/s\n"
                "tercet scrub /mnt/tercet/projects       # one directory tree",
    .options = options,
    .commands = subcommands,
};
