/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet locate FILE: for each chunk of a file on a mount its placement group, and what each replica has of
 * it: blocks and newest version (admin/locate.c). The inode number of a mounted file is Tercet's own, so stat(2) is enough
 * to find the chunks; the map comes from the leader, versions from the stores.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "admin/report.h"
#include "cli/cluster/data.h"

static void print_human(const struct locate *l, const char *path)
{
    const json_t *c, *r;
    size_t i, j;

    printf("%s: inode %" PRIu64 ", %" PRIu64 " byte%s, %zu chunk%s, %u with outdated or unavailable replicas\n", cli_quote(path),
           l->c.file.ino, l->c.file.size, plural(l->c.file.size), json_array_size(l->chunks), plural(json_array_size(l->chunks)), l->bad);
    json_array_foreach(l->chunks, i, c)
    {
        int width = report_column_width(json_object_get(c, "replicas"), "endpoint", 28);

        printf("  chunk %-6" PRIu64 " placement group %-5" PRIu64 " %s", json_u64(c, "index", 0), json_u64(c, "pg", 0),
               json_is_true(json_object_get(c, "alike")) ? "in sync" : "OUT OF SYNC");
        tool_print_whose(c);
        json_array_foreach(json_object_get(c, "replicas"), j, r)
        {
            const json_t *v = json_object_get(r, "version");

            printf("    storage node %-4" PRIu64 " %-*s ", json_u64(r, "node", 0), width, json_text(r, "endpoint", "?"));
            if (!v) {
                printf("%s\n", tool_no_answer(json_text(r, "state", "?"), ""));
                continue;
            }
            printf("%-12s %3" PRIu64 " block%s, version (%lld,%lld)\n", json_text(r, "state", "?"),
                   json_u64(r, "blocks", 0), plural(json_u64(r, "blocks", 0)), (long long)json_integer_value(json_array_get(v, 0)),
                   (long long)json_integer_value(json_array_get(v, 1)));
        }
    }
    tool_print_mute(&l->c.d);
}

static int run(struct context *c)
{
    struct data_file f;
    struct locate *l;
    int status = tool_argument_open(c, &f);

    if (status != 0)
        return status;
    l = locate_new(&f);
    tool_replica_walk(c, &l->c);
    if (c->json)
        json_print(locate_json(l, c->cli->args[0]));
    else
        print_human(l, c->cli->args[0]);
    status = l->bad > 0 ? CLI_FAILED : CLI_OK;
    locate_free(l);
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
