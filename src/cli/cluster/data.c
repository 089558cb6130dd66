/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/cluster/data.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

void tool_replica_walk(struct context *d, struct replica_walk *c)
{
    struct rpc_wait w;

    c->d = d->query;
    d->query = (struct storage_query){0};
    rpc_wait_begin(&w, d->env);
    replica_walk_start(d->env, &d->members, c, rpc_wait_done, &w);
    rpc_wait(&w);
}

void tool_stores_probe(struct context *d, bool later)
{
    struct rpc_wait w;

    rpc_wait_begin(&w, d->env);
    storage_query_probe(&d->query, later, rpc_wait_done, &w);
    rpc_wait(&w);
}

uint32_t tool_chunk_from(struct context *d, const struct data_file *f, uint32_t from)
{
    struct rpc_wait w;
    uint32_t at;

    rpc_wait_begin(&w, d->env);
    storage_query_seek(&d->query, f, from, &at, rpc_wait_done, &w);
    rpc_wait(&w);
    return at;
}

void tool_scrub_ask(struct context *d, const char *const *endpoints, const uint64_t *stores, unsigned n,
                    const struct scrub_req *req, uint64_t timeout_ms, json_t **docs, int *statuses)
{
    struct rpc_wait w;

    rpc_wait_begin(&w, d->env);
    storage_query_scrub(&d->query, endpoints, stores, n, req, timeout_ms, docs, statuses, rpc_wait_done, &w);
    rpc_wait(&w);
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
    const json_t *p;
    size_t i;

    cli->cluster_path = dir;
    if (context_connect(&c, NEEDS_MAP) == 0) {
        json_array_foreach(json_object_get(storage_query_leader(&c.query), "problems"), i, p)
        {
            if (strstr(json_text(p, "what", ""), "older version"))
                r = cli_fail(cli, FAIL_TOO_OLD, "%s are not available yet: %s", what, json_text(p, "what", ""));
        }
    }
    context_close(&c);
    return r ? r : cli_fail(cli, FAIL_TOO_OLD, "%s are not available yet: a server or client runs an older version; see tercet status",
                            what);
}

void tool_print_whose(const json_t *chunk)
{
    if (json_u64(chunk, "of_inode", 0))
        printf(", shared with inode %llu", (unsigned long long)json_u64(chunk, "of_inode", 0));
    putchar('\n');
}
