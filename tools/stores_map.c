/* SPDX-License-Identifier: Apache-2.0 */
/* Before a state of the metadata is restored: how far is the cluster, as its storage nodes know it (PROTOCOL 1.10)? */
#include <stdio.h>

#include "common/map.h"
#include "meta/fsm/fsm.h"
#include "tercet.h"

#define ASK_MS 3000

static uint64_t epoch_of(const struct rpc_answer *a)
{
    struct wire_arena arena = {0};
    struct cluster_map map;
    uint64_t epoch = a->status == 0 && wire_decode(a->body, &cluster_map_schema, &arena, &map) == 0 ? map.epoch : 0;

    wire_arena_fini(&arena);
    return epoch;
}

uint64_t stores_map_epoch(struct env *env, const struct genesis *g, const struct fsm_store *stores, uint32_t n_stores)
{
    struct rpc_request req = {.type = MSG_MAP_GET, .cluster = map_cluster_tag(g->cluster.p), .body = &(struct map_get_req){0},
                              .timeout_ms = ASK_MS};
    const char **endpoints = tc_calloc(n_stores + 1, sizeof *endpoints);
    struct rpc_answer *answers = tc_calloc(n_stores + 1, sizeof *answers);
    uint64_t highest = 0;
    unsigned n = 0;

    for (uint32_t i = 0; i < n_stores; i++) {
        if (stores[i].state != STORE_REPLACED)
            endpoints[n++] = stores[i].endpoint;
    }
    if (n)
        rpc_ask(env, endpoints, n, &req, answers);
    for (unsigned i = 0; i < n; i++)
        highest = MAX(highest, epoch_of(&answers[i]));
    if (n && !highest)
        fprintf(stderr, "No storage node answers. That matters only if the metadata was restored before, from this state or another:\n"
                        "then start them, and restore once more before anybody mounts.\n");
    rpc_answers_fini(answers, n);
    free(answers);
    free(endpoints);
    return highest;
}
