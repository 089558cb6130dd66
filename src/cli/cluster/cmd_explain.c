/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet explain FILE: for each chunk which stores have it, in which version, when each last read it all (a scrub), and
 * what would happen to the file if one of the nodes died now (admin/explain.c).
 */
#include <inttypes.h>
#include <stdio.h>

#include "data.h"

static void print_human(const struct explain *e, const char *path)
{
    const json_t *c, *r;
    char bytes[16];
    size_t i, j;

    printf("%s: inode %" PRIu64 ", %s, %" PRIu32 " chunks of 1 MiB, each on %u stores; names and sizes are with the metadata members\n",
           path, e->c.file.ino, format_bytes(e->c.file.size, bytes), e->c.file.chunks, e->c.d.map->n);
    json_array_foreach(e->chunks, i, c)
    {
        printf("  chunk %" PRIu64 ": placement group %" PRIu64 "%s", json_u64(c, "index", 0), json_u64(c, "pg", 0),
               json_is_true(json_object_get(c, "moving")) ? ", moving" : "");
        tool_print_whose(c);
        json_array_foreach(json_object_get(c, "copies"), j, r)
        {
            const json_t *v = json_object_get(r, "version");

            printf("    storage %-4" PRIu64 " %-26s ", json_u64(r, "node", 0), json_text(r, "endpoint", "?"));
            if (!v) {
                printf("%s\n", tool_no_answer(json_text(r, "answers", "?"), json_text(r, "state", "?")));
                continue;
            }
            printf("%-8s %3" PRIu64 " blocks, version (%lld,%lld)%s; last verified %s\n", json_text(r, "state", "?"),
                   json_u64(r, "blocks", 0), (long long)json_integer_value(json_array_get(v, 0)),
                   (long long)json_integer_value(json_array_get(v, 1)), json_u64(r, "damaged", 0) ? ", DAMAGED blocks" : "",
                   json_text(r, "verified_text", "never"));
        }
    }
    tool_print_mute(&e->c.d);
    if (e->waiting)
        printf("now: %" PRIu64 " chunks have no quorum%s: what needs them waits\n", e->waiting,
               data_any_mute(&e->c.d) ? " for this machine" : "");
    for (unsigned k = 0; k < e->n_nodes; k++)
        printf("if storage %" PRIu64 " died now (%" PRIu64 " chunks): %s\n", e->nodes[k].node, e->nodes[k].chunks,
               explain_fate(e, &e->nodes[k]));
}

static void print_json(const struct explain *e, const char *path)
{
    json_t *o = explain_json(e, path);

    json_dumpf(o, stdout, JSON_INDENT(2));
    putchar('\n');
    json_decref(o);
}

int cmd_explain(int argc, char **argv)
{
    struct tool_data d;
    struct data_file f;
    bool json = false, tradeoffs = false;
    const char *servers = NULL;
    char *members;
    const struct cli_option options[] = {
        OPTION_JSON(&json),
        OPTION_SERVERS(&servers),
        {.name = "tradeoffs", .text = "without FILE: what other settings would cost or save, as tercet tradeoffs", .flag = &tradeoffs},
        {0},
    };
    struct cli cli = {
        .program = "tercet explain",
        .synopsis = "[--config=FILE | --servers=LIST] [--json] FILE",
        .summary = "Shows for each chunk of a file where its copies are, in which version, when they were last verified by a\n"
                   "scrub, and what would happen to the file if a node died now. Exit status 1: part of it waits already.",
        .options = options,
        .config = true,
    };
    int status = 0;

    if (tradeoffs_meant(&argc, argv))
        return cmd_tradeoffs(argc, argv);
    if (!cli_parse(&cli, argc, argv, &status))
        return status;
    if (cli.n_args != 1)
        return cli_usage_error(&cli, "exactly one FILE is needed; see --help");
    members = tool_servers_of(&cli, servers, cli.args[0]);
    if (tool_data_open(&cli, members, &d, &status) && tool_file_open(&cli, cli.args[0], &f, &status)) {
        struct explain *e = explain_new(&f);

        tool_copies_run(&d, &e->c);
        if (json)
            print_json(e, cli.args[0]);
        else
            print_human(e, cli.args[0]);
        status = e->waiting ? 1 : 0;
        explain_free(e);
    }
    tool_data_close(&d);
    free(members);
    return status;
}
