/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet clean [node N | member N]: damaged files that daemons put aside. Shown for all; removed where it is said.
 */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "admin/quarantine.h"
#include "admin/scrub.h"
#include "cli/cluster/data.h"

#define POLL_US 250000
#define POLLS_MAX 2400 /* ten minutes */

static struct scrub_servers servers;
static bool yes;

static bool is_node(unsigned at)
{
    return at < servers.n_stores;
}

static const char *label(unsigned at)
{
    return is_node(at) ? "storage node" : "metadata server";
}

/* A storage node that is not up is left to `tercet status`. */
static bool is_up(const struct context *c, unsigned at)
{
    const struct status_node *n = storage_query_node(&c->query, servers.stores[at]);

    return !is_node(at) || (n && n->state == NODE_UP);
}

/* The report is not `present` if the daemon does not answer. */
static const struct scrub_status *ask(struct context *c, unsigned at, uint32_t action)
{
    struct scrub_req req = {.action = action};

    status_fini(&servers.reports[at]);
    storage_query_scrub(&c->query, &servers.endpoints[at], &servers.stores[at], 1, &req, DATA_TIMEOUT_MS, &servers.reports[at],
                        &servers.statuses[at]);
    return &servers.reports[at];
}

static int show(struct context *c)
{
    json_t *list = json_array();
    bool none = true;
    int status = 0;

    for (unsigned k = 0; k < servers.n; k++) {
        unsigned i = (k + servers.n_stores) % servers.n; /* The metadata servers come first. */
        const char *kind = is_node(i) ? "node" : "member";
        const struct scrub_status *r;
        char text[16];

        if (!is_up(c, i))
            continue;
        r = ask(c, i, SCRUB_REPORT);
        status = r->present ? status : 1;
        none = none && r->present && r->aside == 0;
        if (c->json)
            json_array_append_new(list, json_pack("{s:s, s:I, s:b, s:I, s:I}", "kind", kind, "id", (json_int_t)servers.nodes[i], "answers",
                                                  r->present, "aside", (json_int_t)r->aside, "bytes", (json_int_t)r->aside_bytes));
        else if (!r->present)
            printf("%s %" PRIu64 " does not respond\n", label(i), servers.nodes[i]);
        else if (r->aside)
            printf("%s %" PRIu64 " has quarantined %s of corrupt files (directories: %" PRIu64 "); to delete them, run `tercet clean %s "
                   "%" PRIu64 "`\n", label(i), servers.nodes[i], format_bytes(r->aside_bytes, text), r->aside, kind, servers.nodes[i]);
    }
    if (c->json)
        json_print(json_incref(list));
    else if (none)
        printf("There are no quarantined files.\n");
    json_decref(list);
    return status;
}

/* The daemon deletes the files in the background, so this polls until it has finished. */
static int clean(struct context *c)
{
    const char *needed = c->daemon.storage ? quarantine_needed_because(storage_query_leader(&c->query), c->daemon.id) : NULL;
    const struct scrub_status *r;
    unsigned at = 0;

    while (at < servers.n && !(is_node(at) == c->daemon.storage && servers.nodes[at] == c->daemon.id && is_up(c, at)))
        at++;
    if (at == servers.n)
        return cli_fail(c->cli, FAIL_NOT_FOUND, "%s %u is not running or does not exist", c->daemon.storage ? "node" : "member",
                        c->daemon.id);
    r = ask(c, at, SCRUB_REPORT);
    if (needed && !yes && r->aside)
        return cli_fail(c->cli, FAIL_UNCONFIRMED, "the quarantined files of storage node %u may hold the last replica of some data, "
                        "because %s; nothing was deleted. To delete them anyway, add --yes", c->daemon.id, needed);
    if (r->present)
        r = ask(c, at, SCRUB_CLEAN);
    for (unsigned i = 0; i < POLLS_MAX && r->cleaning; i++) {
        usleep(POLL_US);
        r = ask(c, at, SCRUB_REPORT);
    }
    if (!r->present)
        return cli_fail(c->cli, FAIL_UNREACHABLE, "%s %u does not respond", label(at), c->daemon.id);
    if (r->aside)
        return cli_fail(c->cli, FAIL_INCOMPLETE, "%s %u could not delete all of its quarantined files; see its log", label(at),
                        c->daemon.id);
    return 0;
}

static int run(struct context *c)
{
    int status;

    storage_query_probe(&c->query, false);
    scrub_servers_init(&servers, &c->query, 0, true);
    status = c->daemon.id ? clean(c) : show(c);
    scrub_servers_fini(&servers);
    return status;
}

static const struct cli_option options[] = {
    {.name = "yes", .text = "delete a storage node's files even if they may hold the last replica of some data", .flag = &yes},
    {0},
};

const struct family clean_command = {
    .name = "clean",
    .brief = "list and delete quarantined corrupt files",
    .summary = "List the corrupt files that daemons have quarantined, or delete those of one storage node or metadata server.\n"
               "Those of a storage node are deleted only if the other replicas are complete. This also resets the\n"
               "count of repaired blocks that `tercet status` reports for the node.",
    .examples = "tercet clean                            # list quarantined files\n"
                "tercet clean node 2                     # delete those of storage node 2",
    .options = options,
    .commands = ONE_ROW(.args = "[DAEMON]", .options = "*", .needs = NEEDS_MAP, .changes = true, .run = run),
};
