/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Before a state of the metadata is restored: the newest map that the storage nodes have (PROTOCOL 1.10). Stores drop what the restored
 * map does not give them, so its placement is taken only if no newer one can exist.
 */
#include <stdio.h>
#include <string.h>

#include "common/map.h"
#include "meta/fsm/fsm.h"
#include "meta/replica/replica.h"
#include "tercet.h"

#define ASK_MS 3000
#define MAP_BYTES_MAX (REPLICA_ENTRY_MAX / 4 * 3)
#define UNCHANGED "; nothing was changed. "

struct asked {
    char *endpoint;
    bool has_map;
};

struct search {
    struct env *env;
    uint64_t cluster;
    struct asked *all;
    unsigned n, n_asked;
    struct map *newest; /* epoch 0: none so far */
};

/* ---- asking ---- */

static struct asked *find(const struct search *s, const char *endpoint)
{
    for (unsigned i = 0; i < s->n; i++) {
        if (strcmp(s->all[i].endpoint, endpoint) == 0)
            return &s->all[i];
    }
    return NULL;
}

static void add(struct search *s, const char *endpoint)
{
    if (find(s, endpoint))
        return;
    s->all = tc_realloc(s->all, (s->n + 1) * sizeof *s->all);
    s->all[s->n++] = (struct asked){.endpoint = tc_strdup(endpoint)};
}

static bool take(struct search *s, const struct rpc_answer *a)
{
    struct wire_arena arena = {0};
    struct cluster_map msg;
    bool good = a->status == 0 && wire_decode(a->body, &cluster_map_schema, &arena, &msg) == 0 && map_apply(s->newest, &msg) == 0;

    wire_arena_fini(&arena);
    return good;
}

/* A newer map may name more stores, and those may have a newer one again. */
static void ask_new(struct search *s)
{
    struct rpc_request req = {.type = MSG_MAP_GET, .cluster = s->cluster, .body = &(struct map_get_req){0}, .timeout_ms = ASK_MS};
    unsigned n = s->n - s->n_asked;
    struct rpc_answer *answers = tc_calloc(n, sizeof *answers);
    const char **endpoints = tc_calloc(n, sizeof *endpoints);

    for (unsigned i = 0; i < n; i++)
        endpoints[i] = s->all[s->n_asked + i].endpoint;
    rpc_ask(s->env, endpoints, n, &req, answers);
    for (unsigned i = 0; i < n; i++)
        s->all[s->n_asked++].has_map = take(s, &answers[i]);
    for (uint32_t i = 0; i < s->newest->n_stores; i++) {
        if (s->newest->stores[i].state != STORE_REPLACED)
            add(s, s->newest->stores[i].endpoint);
    }
    rpc_answers_fini(answers, n);
    free(answers);
    free(endpoints);
}

/* ---- judging ---- */

/* A node of @voters that is silent, if so many are that a write quorum of them could know a newer map; else 0. */
static uint32_t silent_of(const struct search *s, const uint64_t *voters, unsigned n)
{
    uint32_t node = 0;
    unsigned silent = 0;

    for (unsigned i = 0; i < n; i++) {
        const struct map_store *st = map_store(s->newest, voters[i]);
        const struct asked *a = st ? find(s, st->endpoint) : NULL;

        if (st && !(a && a->has_map)) {
            node = st->node;
            silent++;
        }
    }
    return silent >= s->newest->w ? node : 0;
}

static uint32_t silent_node(const struct search *s)
{
    uint32_t node = 0;

    for (uint32_t i = 0; s->newest->pgs && i < s->newest->pg_count && !node; i++) {
        const struct map_pg *pg = &s->newest->pgs[i];

        node = silent_of(s, pg->voters, pg->n);
        node = node ? node : silent_of(s, pg->next, pg->n_next);
    }
    return node;
}

/* A node of the state that the map does not have; 0: none. *@ret_same: nor the other way round. */
static uint32_t missing_node(const struct map *m, const struct older_state *o, bool *ret_same)
{
    uint32_t node = 0, in_state = 0, in_map = 0;

    for (uint32_t i = 0; i < o->n_stores; i++) {
        if (o->stores[i].state == STORE_REPLACED)
            continue;
        in_state++;
        node = map_store_there(m, o->stores[i].store) ? node : o->stores[i].node;
    }
    for (uint32_t i = 0; i < m->n_stores; i++)
        in_map += m->stores[i].state != STORE_REPLACED;
    *ret_same = !node && in_state == in_map;
    return node;
}

/* Whose placement counts, if nobody has said it? Returns 0 or an exit status. */
static int judge(const struct cli *cli, const struct search *s, const struct older_state *o, enum placement *ret)
{
    const struct map *m = s->newest;
    bool same, newer = m->epoch > o->map_epoch;
    uint32_t silent = silent_node(s), missing = missing_node(m, o, &same);

    *ret = m->epoch && !silent ? PLACEMENT_NODES : PLACEMENT_OWN;
    if (newer && silent && !same)
        return cli_failed(cli, "the storage nodes have changed since this state, and too few answer to tell where the data is now"
                          UNCHANGED "Start them, node %u among them. If they are lost: --placement in docs/BACKUP.md", silent);
    if (newer && missing && m->epoch - o->map_epoch >= MAP_LEAP / 2)
        return cli_failed(cli, "the storage nodes follow a state that was restored before, and has no node %u" UNCHANGED "If that node was "
                          "removed or replaced say --placement=nodes. If it has data say --placement=own", missing);
    if (*ret == PLACEMENT_OWN && o->n_stores > 0)
        fprintf(stderr, "Too few storage nodes answer, so they are taken as this state has them. That is wrong if data has moved since,\n"
                        "or if the metadata was restored before: then let them run first (docs/BACKUP.md).\n");
    return 0;
}

/* Without a table only its epoch counts. Returns: caller drops. */
static struct buf *encoded(const struct map *m, bool with_table)
{
    struct wire_arena arena = {0};
    struct cluster_map msg;
    struct buf *b;

    map_to_msg(m, &arena, &msg);
    msg.has_keys = false;
    msg.dead.n = 0;
    if (!with_table)
        msg.sets.n = msg.pg_set_of.n = msg.pg_epochs.n = 0;
    b = wire_encode(&cluster_map_schema, &msg);
    wire_arena_fini(&arena);
    return b;
}

int stores_map(const struct cli *cli, struct env *env, const struct config *config, const struct older_state *o, struct buf **ret)
{
    struct search s = {.env = env, .cluster = map_cluster_tag(o->genesis->cluster.p), .newest = map_new()};
    enum placement placement = o->placement;
    int status = 0;

    for (uint32_t i = 0; i < o->n_stores; i++) {
        if (o->stores[i].state != STORE_REPLACED)
            add(&s, o->stores[i].endpoint);
    }
    for (uint32_t i = 0; i < config->n_storages; i++)
        add(&s, config->storages[i].endpoint);
    while (s.n_asked < s.n)
        ask_new(&s);
    if (placement == PLACEMENT_AUTO)
        status = judge(cli, &s, o, &placement);
    else if (placement == PLACEMENT_NODES && !s.newest->epoch)
        status = cli_failed(cli, "--placement=nodes: no storage node answers" UNCHANGED "Start them");
    *ret = s.newest->epoch ? encoded(s.newest, placement == PLACEMENT_NODES) : buf_copy("", 0);
    if (status == 0 && (*ret)->len > MAP_BYTES_MAX)
        status = cli_failed(cli, "the storage nodes' map is too large to be taken" UNCHANGED "If no data has moved since this state say "
                            "--placement=own");
    for (unsigned i = 0; i < s.n; i++)
        free(s.all[i].endpoint);
    free(s.all);
    map_free(s.newest);
    return status;
}
