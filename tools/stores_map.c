/* SPDX-License-Identifier: Apache-2.0 */
/* Before a state of the metadata is restored: the newest map that the storage nodes have (PROTOCOL 1.10). */
#include <stdio.h>
#include <string.h>

#include "common/map.h"
#include "meta/fsm/fsm.h"
#include "tercet.h"

#define ASK_MS 3000

struct search {
    struct env *env;
    uint64_t cluster;
    char **endpoints;
    unsigned n, n_asked;
    uint64_t epoch;
    struct buf *newest;
};

static void add(struct search *s, struct wire_str endpoint)
{
    char *text = tc_asprintf("%.*s", (int)endpoint.n, endpoint.p);

    for (unsigned i = 0; i < s->n; i++) {
        if (strcmp(s->endpoints[i], text) == 0) {
            free(text);
            return;
        }
    }
    s->endpoints = tc_realloc(s->endpoints, (s->n + 1) * sizeof *s->endpoints);
    s->endpoints[s->n++] = text;
}

/* A newer map may name more stores, and those may have a newer one again. */
static void take(struct search *s, const struct rpc_answer *a)
{
    struct wire_arena arena = {0};
    struct cluster_map map;

    if (a->status == 0 && wire_decode(a->body, &cluster_map_schema, &arena, &map) == 0 && map.epoch > s->epoch) {
        map.has_keys = false; /* without these it fits into an entry */
        map.dead.n = 0;
        buf_unref(s->newest);
        s->newest = wire_encode(&cluster_map_schema, &map);
        s->epoch = map.epoch;
        for (uint32_t i = 0; i < map.stores.n; i++) {
            if (map.stores.items[i].state != STORE_REPLACED)
                add(s, map.stores.items[i].endpoint);
        }
    }
    wire_arena_fini(&arena);
}

static void ask_new(struct search *s)
{
    struct rpc_request req = {.type = MSG_MAP_GET, .cluster = s->cluster, .body = &(struct map_get_req){0}, .timeout_ms = ASK_MS};
    unsigned n = s->n - s->n_asked;
    struct rpc_answer *answers = tc_calloc(n, sizeof *answers);

    rpc_ask(s->env, (const char *const *)s->endpoints + s->n_asked, n, &req, answers);
    s->n_asked = s->n;
    for (unsigned i = 0; i < n; i++)
        take(s, &answers[i]);
    rpc_answers_fini(answers, n);
    free(answers);
}

struct buf *stores_map(struct env *env, const struct config *config, const struct genesis *g, const struct fsm_store *stores, uint32_t n)
{
    struct search s = {.env = env, .cluster = map_cluster_tag(g->cluster.p)};

    for (uint32_t i = 0; i < n; i++) {
        if (stores[i].state != STORE_REPLACED)
            add(&s, wire_str_of(stores[i].endpoint));
    }
    for (uint32_t i = 0; i < config->n_storages; i++)
        add(&s, wire_str_of(config->storages[i].endpoint));
    while (s.n_asked < s.n)
        ask_new(&s);
    if (s.n && !s.newest)
        fprintf(stderr, "No storage node answers. They know where data has moved since this state, and whether the metadata was\n"
                        "restored before. If either may be so, stop the metadata members again, start the nodes, and restore anew.\n");
    for (unsigned i = 0; i < s.n; i++)
        free(s.endpoints[i]);
    free(s.endpoints);
    return s.newest ? s.newest : buf_copy("", 0);
}
