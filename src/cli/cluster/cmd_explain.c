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

static int run(struct context *c)
{
    struct data_file f;
    struct explain *e;
    int status = tool_argument_open(c, &f);

    if (status != 0)
        return status;
    e = explain_new(&f);
    tool_replica_walk(c, &e->c);
    if (c->json)
        json_print(explain_json(e, c->cli->args[0]));
    else
        print_human(e, c->cli->args[0]);
    status = e->waiting ? CLI_FAILED : CLI_OK;
    explain_free(e);
    return status;
}

static bool tradeoffs;

static const struct cli_option options[] = {
    {.name = "tradeoffs", .text = "run tercet tradeoffs instead", .flag = &tradeoffs},
    {.name = "measure", .text = "with --tradeoffs: first run a benchmark", .flag = &tradeoffs_measure},
    {0},
};

static const struct subcommand subcommands[] = {
    {.words = "", .args = "FILE", .options = "servers", .needs = NEEDS_MOUNT, .run = run},
    {.words = "--tradeoffs", .options = "measure", .needs = NEEDS_CLUSTER, .run = tradeoffs_run},
    {0},
};

const struct family explain_command = {
    .name = "explain",
    .brief = "show how the failure of each storage node would affect a file",
    .summary = "Show the replicas of each chunk of a file, when they were last scrubbed, and what would happen to the file if\n"
               "one of its storage nodes failed now. The exit status is 1 if part of the file is already unavailable.",
    .examples = "tercet explain /mnt/tercet/vm/disk.img",
    .options = options,
    .commands = subcommands,
};
