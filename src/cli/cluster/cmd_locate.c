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

int cmd_locate(int argc, char **argv)
{
    bool json = false;
    const char *servers = NULL;
    const struct cli_option options[] = {
        OPTION_JSON(&json),
        OPTION_SERVERS(&servers),
        {0},
    };
    struct cli cli = {
        .program = "tercet locate",
        .synopsis = "[OPTION...] FILE",
        .summary = "Show which storage nodes hold each chunk of a file, and whether the replicas have the same version. It does not\n"
                   "read the data; tercet verify does. The exit status is 1 if any replica differs or is unavailable.",
        .options = options,
        .config = true,
        .examples = "tercet locate /mnt/tercet/vm/disk.img",
    };
    struct tool_data d;
    struct data_file f;
    int status = 0;

    if (!cli_parse(&cli, argc, argv, &status))
        return status;
    if (cli.n_args != 1)
        return cli_usage_error(&cli, "expected exactly one file; see --help");
    cli.cluster_path = cli.args[0];
    if (tool_data_open(&cli, servers, &d, &status) && tool_file_open(&d, cli.args[0], &f, &status)) {
        struct locate *l = locate_new(&f);

        tool_replica_walk(&d, &l->c);
        if (json)
            json_print(locate_json(l, cli.args[0]));
        else
            print_human(l, cli.args[0]);
        status = l->bad > 0 ? 1 : 0;
        locate_free(l);
    }
    tool_data_close(&d);
    return status;
}
