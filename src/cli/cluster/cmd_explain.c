/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet explain FILE: for each chunk which stores have it, in which version, when each last read it all (a scrub), and
 * what would happen to the file if one of the nodes died now (admin/explain.c).
 */
#include <inttypes.h>
#include <stdio.h>

#include "cli/cluster/data.h"

static void print_human(const struct explain *e, const char *path)
{
    char bytes[16];

    printf("%s: inode %" PRIu64 ", %s, %" PRIu32 " chunk%s of up to 1 MiB, replication factor %u\n", cli_quote(path), e->c.file.ino,
           format_bytes(e->c.file.size, bytes), e->c.file.chunks, plural(e->c.file.chunks), e->c.d.map->n);
    STATUS_FOREACH(c, e->chunks) {
        int width;

        printf("  chunk %u: placement group %" PRIu64 "%s", c->index, c->pg, c->moving ? ", being moved" : "");
        width = tool_print_chunk(c, &c->copies, 26);
        STATUS_FOREACH(r, c->copies) {
            printf("    storage node %-4u %-*s ", r->node, width, r->endpoint);
            if (r->version.n)
                printf("%-8s %3" PRIu64 " block%s, version (%" PRIu64 ",%" PRIu64 ")%s; last scrubbed: %s\n", r->state, r->blocks,
                       plural(r->blocks), r->version.items[0], r->version.items[1], r->damaged ? ", CORRUPT blocks" : "", r->verified_text);
            else
                printf("%s\n", tool_no_answer(r->answers, r->state));
        }
    }
    tool_print_mute(&e->c.d);
    if (e->waiting)
        printf("Unavailable: no quorum for %" PRIu64 " chunk%s%s, so reads and writes there block\n", e->waiting, plural(e->waiting),
               e->c.d.any_mute ? " as seen from this host" : "");
    for (unsigned k = 0; k < e->n_nodes; k++)
        printf("If storage node %" PRIu64 " (%" PRIu64 " chunk%s) failed now: %s\n", e->nodes[k].node, e->nodes[k].chunks,
               plural(e->nodes[k].chunks), explain_fate(&e->nodes[k]));
}

static int run(struct context *c)
{
    struct data_file f;
    struct explain e;
    int status = tool_argument_open(c, &f);

    if (status != 0)
        return status;
    explain_init(&e, &f);
    tool_replica_walk(c, &e.c);
    if (c->json)
        json_print(explain_json(&e, c->cli->args[0]));
    else
        print_human(&e, c->cli->args[0]);
    status = e.waiting ? CLI_FAILED : CLI_OK;
    replica_walk_fini(&e.c);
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
    {.words = "--tradeoffs", .options = "measure", .needs = NEEDS_CLUSTER, .changes = true, .run = tradeoffs_run},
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
