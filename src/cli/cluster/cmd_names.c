/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet names: shows or sets whether metadata operations (create, rename, delete) are asynchronous ("behind") or synchronous ("synced").
 * The setting is the cluster's default, for clients without a mount option of their own. A change is one entry in the Raft log, and clients
 * learn of it with the next cluster map.
 */
#include <stdio.h>

#include "cli/tercet.h"

static int print(const struct context *c, bool behind)
{
    if (c->json)
        json_print_line(json_pack("{s:s}", "names", behind ? "behind" : "synced"));
    else if (behind)
        printf("behind: with asynchronous metadata, a create, rename or delete becomes durable a few milliseconds after the call "
               "returns, or on fsync\n");
    else
        printf("synced: with synchronous metadata, a create, rename or delete is durable when the call returns\n");
    return 0;
}

static int show(struct context *c)
{
    int status = context_find_leader(c);

    return status ? status : print(c, context_leader(c)->names == METADATA_ASYNCHRONOUS);
}

static int change(struct context *c, bool behind)
{
    const struct cluster_settings body = {.names = behind ? NAMES_BEHIND : NAMES_SYNCED};
    int r = context_ask(c, &(struct leader_request){.type = MSG_SETTINGS, .body = &body, AWAIT_LEVEL}, NULL);

    return r < 0 ? context_failed(c, "cannot change the metadata mode", r) : print(c, behind);
}

static int run(struct context *c)
{
    return c->cli->n_args ? change(c, strcmp(c->cli->args[0], "async") == 0) : show(c);
}

const struct family names_command = {
    .name = "names",
    .brief = "choose between asynchronous and synchronous metadata",
    .summary = "Show or set when metadata operations (create, rename, delete) become durable.\n"
               "  async  or behind: a few milliseconds after the call returns, or on fsync; much faster\n"
               "  sync   or synced: before the call returns\n"
               "Clients apply a change within a second, unless they were mounted with names=, dirsync or sync.",
    .examples = "tercet names                            # show the current mode\n"
                "tercet names sync                       # switch to synchronous metadata",
    .synonyms = "behind=async asynchronous=async synced=sync synchronous=sync",
    .commands = ONE_ROW(.args = "[async|sync]", .needs = NEEDS_CLUSTER, .changes = true, .run = run),
};
