/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet explain FILE: for each chunk which stores have it, in which version, when each last read it all (a scrub), and
 * what would happen to the file if one of the nodes died now (admin/explain.c).
 */
#include <inttypes.h>
#include <stdio.h>

#include "admin/report.h"
#include "cli/cluster/data.h"

static void print_human(const struct explain *e, const char *path)
{
    const json_t *c, *r;
    char bytes[16];
    size_t i, j;

    printf("%s: inode %" PRIu64 ", %s, %" PRIu32 " chunk%s of up to 1 MiB, replication factor %u\n", cli_quote(path), e->c.file.ino,
           format_bytes(e->c.file.size, bytes), e->c.file.chunks, plural(e->c.file.chunks), e->c.d.map->n);
    json_array_foreach(e->chunks, i, c)
    {
        int width = report_column_width(json_object_get(c, "copies"), "endpoint", 26);

        printf("  chunk %" PRIu64 ": placement group %" PRIu64 "%s", json_u64(c, "index", 0), json_u64(c, "pg", 0),
               json_is_true(json_object_get(c, "moving")) ? ", being moved" : "");
        tool_print_whose(c);
        json_array_foreach(json_object_get(c, "copies"), j, r)
        {
            const json_t *v = json_object_get(r, "version");

            printf("    storage node %-4" PRIu64 " %-*s ", json_u64(r, "node", 0), width, json_text(r, "endpoint", "?"));
            if (!v) {
                printf("%s\n", tool_no_answer(json_text(r, "answers", "?"), json_text(r, "state", "?")));
                continue;
            }
            printf("%-8s %3" PRIu64 " block%s, version (%lld,%lld)%s; last scrubbed: %s\n", json_text(r, "state", "?"),
                   json_u64(r, "blocks", 0), plural(json_u64(r, "blocks", 0)), (long long)json_integer_value(json_array_get(v, 0)),
                   (long long)json_integer_value(json_array_get(v, 1)), json_u64(r, "damaged", 0) ? ", CORRUPT blocks" : "",
                   json_text(r, "verified_text", "never"));
        }
    }
    tool_print_mute(&e->c.d);
    if (e->waiting)
        printf("Unavailable: no quorum for %" PRIu64 " chunk%s%s, so reads and writes there block\n", e->waiting, plural(e->waiting),
               storage_query_any_unreachable(&e->c.d) ? " as seen from this host" : "");
    for (unsigned k = 0; k < e->n_nodes; k++)
        printf("If storage node %" PRIu64 " (%" PRIu64 " chunk%s) failed now: %s\n", e->nodes[k].node, e->nodes[k].chunks,
               plural(e->nodes[k].chunks), explain_fate(&e->nodes[k]));
}

int cmd_explain(int argc, char **argv)
{
    struct tool_data d;
    struct data_file f;
    bool json = false, tradeoffs = false;
    const char *servers = NULL;
    const struct cli_option options[] = {
        OPTION_JSON(&json),
        OPTION_SERVERS(&servers),
        {.name = "tradeoffs", .text = "run tercet tradeoffs instead; takes no FILE", .flag = &tradeoffs},
        {0},
    };
    struct cli cli = {
        .program = "tercet explain",
        .synopsis = "[OPTION...] FILE",
        .summary = "Show the replicas of each chunk of a file, when they were last scrubbed, and what would happen to the file if\n"
                   "one of its storage nodes failed now. The exit status is 1 if part of the file is already unavailable.",
        .options = options,
        .config = true,
        .examples = "tercet explain /mnt/tercet/vm/disk.img",
    };
    int status = 0;

    if (tradeoffs_take_option(&argc, argv))
        return cmd_tradeoffs(argc, argv);
    if (!cli_parse(&cli, argc, argv, &status))
        return status;
    if (cli.n_args != 1)
        return cli_usage_error(&cli, "expected exactly one file; see --help");
    cli.cluster_path = cli.args[0];
    if (tool_data_open(&cli, servers, &d, &status) && tool_file_open(&d, cli.args[0], &f, &status)) {
        struct explain *e = explain_new(&f);

        tool_replica_walk(&d, &e->c);
        if (json)
            json_print(explain_json(e, cli.args[0]));
        else
            print_human(e, cli.args[0]);
        status = e->waiting ? 1 : 0;
        explain_free(e);
    }
    tool_data_close(&d);
    return status;
}
