/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet locate FILE: for each chunk of a file on a mount its placement group, and what each replica has of
 * it: blocks and newest version (admin/locate.c). The inode number of a mounted file is Tercet's own, so stat(2) is enough
 * to find the chunks; the map comes from the leader, versions from the stores.
 */
#include <inttypes.h>
#include <stdio.h>

#include "cli/cluster/data.h"

static void print_human(const struct locate *l, const char *path)
{
    printf("%s: inode %" PRIu64 ", %" PRIu64 " byte%s, %zu chunk%s, %u with outdated or unavailable replicas\n", cli_quote(path),
           l->c.file.ino, l->c.file.size, plural(l->c.file.size), l->chunks.n, plural(l->chunks.n), l->bad);
    STATUS_FOREACH(c, l->chunks) {
        int width;

        printf("  chunk %-6u placement group %-5" PRIu64 " %s", c->index, c->pg, c->alike ? "in sync" : "OUT OF SYNC");
        width = tool_print_chunk(c, &c->replicas, 28);
        STATUS_FOREACH(r, c->replicas) {
            printf("    storage node %-4u %-*s ", r->node, width, r->endpoint ? r->endpoint : "?");
            if (r->version.n)
                printf("%-12s %3" PRIu64 " block%s, version (%" PRIu64 ",%" PRIu64 ")\n", r->state, r->blocks, plural(r->blocks),
                       r->version.items[0], r->version.items[1]);
            else
                printf("%s\n", tool_no_answer(r->state, ""));
        }
    }
    tool_print_mute(&l->c.d);
}

static int run(struct context *c)
{
    struct data_file f;
    struct locate l;
    int status = tool_argument_open(c, &f);

    if (status != 0)
        return status;
    locate_init(&l, &f);
    tool_replica_walk(c, &l.c);
    if (c->json)
        json_print(locate_json(&l, c->cli->args[0]));
    else
        print_human(&l, c->cli->args[0]);
    status = l.bad > 0 ? CLI_FAILED : CLI_OK;
    replica_walk_fini(&l.c);
    return status;
}

const struct family locate_command = {
    .name = "locate",
    .brief = "show which storage nodes hold each chunk of a file",
    .summary = "Show which storage nodes hold each chunk of a file, and whether the replicas have the same version. It does not\n"
               "read the data; tercet verify does. The exit status is 1 if any replica differs or is unavailable.",
    .examples = "tercet locate /mnt/tercet/vm/disk.img",
    .commands = ONE_ROW(.args = "FILE", .options = "servers", .needs = NEEDS_MOUNT, .run = run),
};
