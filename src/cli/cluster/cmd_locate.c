/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet locate FILE: for each chunk of a file on a mount its placement group, and what each replica has of
 * it: blocks and newest version (admin/locate.c). The inode number of a mounted file is Tercet's own, so stat(2) is enough
 * to find the chunks; the map comes from the leader, versions from the stores.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "data.h"

static void print_human(const struct locate *l, const char *path)
{
    const json_t *c, *r;
    size_t i, j;

    printf("%s: inode %" PRIu64 ", %" PRIu64 " bytes, %zu chunks, %u with replicas that differ or do not answer\n",
           path, l->c.file.ino, l->c.file.size, json_array_size(l->chunks), l->bad);
    json_array_foreach(l->chunks, i, c)
    {
        printf("  chunk %-6" PRIu64 " pg %-5" PRIu64 " %s", json_u64(c, "index", 0), json_u64(c, "pg", 0),
               json_is_true(json_object_get(c, "alike")) ? "alike" : "DIFFERENT");
        tool_print_whose(c);
        json_array_foreach(json_object_get(c, "replicas"), j, r)
        {
            const json_t *v = json_object_get(r, "version");

            printf("    storage %-4" PRIu64 " %-28s ", json_u64(r, "node", 0), json_text(r, "endpoint", "?"));
            if (!v) {
                printf("%s\n", tool_no_answer(json_text(r, "state", "?"), ""));
                continue;
            }
            printf("%-12s %3" PRIu64 " blocks, version (%lld,%lld)\n", json_text(r, "state", "?"),
                   json_u64(r, "blocks", 0), (long long)json_integer_value(json_array_get(v, 0)),
                   (long long)json_integer_value(json_array_get(v, 1)));
        }
    }
    tool_print_mute(&l->c.d);
}

static void print_json(const struct locate *l, const char *path)
{
    json_t *o = locate_json(l, path);

    json_dumpf(o, stdout, JSON_INDENT(2));
    putchar('\n');
    json_decref(o);
}

int cmd_locate(int argc, char **argv)
{
    bool json = false;
    const char *servers = NULL;
    char *members;
    const struct cli_option options[] = {
        OPTION_JSON(&json),
        OPTION_SERVERS(&servers),
        {0},
    };
    struct cli cli = {
        .program = "tercet locate",
        .synopsis = "[--config=FILE | --servers=LIST] [--json] FILE",
        .summary = "Shows the chunks of a file on a mount, where their copies are, and whether these are alike.\n"
                   "Exit status 1: some differ or do not answer.",
        .options = options,
        .config = true,
    };
    struct tool_data d;
    struct data_file f;
    int status = 0;

    if (!cli_parse(&cli, argc, argv, &status))
        return status;
    if (cli.n_args != 1)
        return cli_usage_error(&cli, "exactly one FILE is needed; see --help");
    members = tool_servers_of(&cli, servers, cli.args[0]);
    if (tool_data_open(&cli, members, &d, &status) && tool_file_open(&cli, cli.args[0], &f, &status)) {
        struct locate *l = locate_new(&f);

        tool_copies_run(&d, &l->c);
        if (json)
            print_json(l, cli.args[0]);
        else
            print_human(l, cli.args[0]);
        status = l->bad > 0 ? 1 : 0;
        locate_free(l);
    }
    tool_data_close(&d);
    free(members);
    return status;
}
