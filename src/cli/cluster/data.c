/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/cluster/data.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "admin/report.h"

void tool_replica_walk(struct context *d, struct replica_walk *c)
{
    c->d = d->query;
    d->query = (struct storage_query){0};
    RPC_AWAIT(d->env, replica_walk_start, d->env, &d->members, c);
}

void tool_stores_probe(struct context *d, bool later)
{
    RPC_AWAIT(d->env, storage_query_probe, &d->query, later);
}

uint32_t tool_chunk_from(struct context *d, const struct data_file *f, uint32_t from)
{
    uint32_t at;

    RPC_AWAIT(d->env, storage_query_seek, &d->query, f, from, &at);
    return at;
}

const char *tool_no_answer(const char *error, const char *state)
{
    if (strcmp(state, "down") == 0 || strcmp(error, tc_error_name(-TC_E_UNREACHABLE)) == 0)
        return "down";
    return strcmp(error, tc_error_name(-TC_E_DEADLINE)) == 0 ? "UNREACHABLE from this host" : error;
}

void tool_print_mute(const struct storage_query *d)
{
    for (unsigned i = 0; d->mute && i < d->map->n_stores; i++) {
        const struct map_store *s = &d->map->stores[i];

        if (d->mute[i] && !storage_query_is_down(d, s->store))
            printf("storage node %" PRIu32 " (%s) is up but UNREACHABLE from this host; check the network and firewalls\n",
                   s->node, s->endpoint);
    }
}

int tool_too_old(struct cli *cli, const char *what, const char *dir)
{
    struct context c = {.cli = cli, .command = &(struct subcommand){0}};
    int r = 0;

    cli->cluster_path = dir;
    if (context_connect(&c, NEEDS_MAP) == 0) {
        STATUS_FOREACH(p, storage_query_leader(&c.query)->problems) {
            if (p->code == PROBLEM_SERVER_OLD_VERSION || p->code == PROBLEM_NODE_OLD_VERSION || p->code == PROBLEM_CLIENT_OLD_VERSION)
                r = cli_fail(cli, FAIL_TOO_OLD, "%s are not available yet: %s", what, p->what);
        }
    }
    context_close(&c);
    return r ? r : cli_fail(cli, FAIL_TOO_OLD, "%s are not available yet: a server or client runs an older version; see tercet status",
                            what);
}

int tool_print_chunk(const struct chunk_view *chunk, const struct replica_view_list *replicas, int width)
{
    if (chunk->of_inode)
        printf(", shared with inode %" PRIu64, chunk->of_inode);
    putchar('\n');
    STATUS_FOREACH(r, *replicas)
        width = r->endpoint ? report_widen(width, r->endpoint) : width;
    return width;
}
