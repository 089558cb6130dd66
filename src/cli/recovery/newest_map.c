/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the newest cluster map that the storage nodes have, by asking every known node and every further node that a reply names. The
 * commands that restore metadata need that map, because data may have moved since the metadata was saved (PROTOCOL 1.10).
 *
 * stores_newest_map() returns the map. stores_map_for_restore() lets meta/restore/restore_plan.c choose between the data placement of that
 * map and that of the saved metadata, explains a refusal, and encodes the result for the restore. saved_survey() uses the same search to
 * list the metadata backups and logs on every node that has a map (saved_metadata.h).
 */
#include <stdio.h>

#include "cli/recovery/restore.h"
#include "cli/recovery/saved_metadata.h"
#include "meta/replica/replica.h"

#define ASK_MS 3000
#define MAP_BYTES_MAX (REPLICA_ENTRY_MAX / 4 * 3)
#define UNCHANGED "; nothing was changed. "

struct asked {
    char *endpoint;
    bool has_map;
};

struct search {
    struct fiber *f;
    uint64_t cluster;
    struct asked *all;
    unsigned n, n_asked;
    struct map *newest; /* its epoch is 0 until a node has replied */
};

/* ---- querying the nodes ---- */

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
    s->all[s->n++] = (struct asked){.endpoint = cli_keep(tc_strdup(endpoint))};
}

/* Queries the nodes that have not been asked yet. A newer map may name further nodes, which may have a newer map still. */
static void ask_new(struct search *s)
{
    struct rpc_request req = {.type = MSG_MAP_GET, .cluster = s->cluster, .body = &(struct map_get_req){0}, .timeout_ms = ASK_MS};
    unsigned n = s->n - s->n_asked;
    struct rpc_answer *answers = tc_calloc(n, sizeof *answers);
    const char **endpoints = tc_calloc(n, sizeof *endpoints);

    for (unsigned i = 0; i < n; i++)
        endpoints[i] = s->all[s->n_asked + i].endpoint;
    rpc_ask(s->f, endpoints, n, &req, answers);
    for (unsigned i = 0; i < n; i++)
        s->all[s->n_asked++].has_map = rpc_apply_map(&answers[i], s->newest) == 0;
    for (uint32_t i = 0; i < s->newest->n_stores; i++) {
        if (s->newest->stores[i].state != STORE_REPLACED)
            add(s, s->newest->stores[i].endpoint);
    }
    rpc_answers_fini(answers, n);
    free(answers);
    free(endpoints);
}

static void ask_all(struct search *s, const struct config *config, const struct older_state *o)
{
    for (uint32_t i = 0; o && i < o->n_stores; i++) {
        if (o->stores[i].state != STORE_REPLACED)
            add(s, o->stores[i].endpoint);
    }
    for (uint32_t i = 0; i < config->n_storages; i++)
        add(s, config->storages[i].endpoint);
    while (s->n_asked < s->n)
        ask_new(s);
}

struct map *stores_newest_map(struct fiber *f, const struct config *config, uint64_t cluster)
{
    struct search s = {.f = f, .cluster = cluster, .newest = map_new()};

    ask_all(&s, config, NULL);
    free(s.all);
    return s.newest;
}

int saved_survey(struct saved_metadata *saved, const struct config *config, const struct older_state *o)
{
    struct search s = {.f = saved->f, .cluster = saved->cluster, .newest = map_new()};
    int status = 0;

    ask_all(&s, config, o);
    for (unsigned i = 0; i < s.n && status == 0; i++) {
        if (s.all[i].has_map)
            status = saved_ask_node(saved, s.all[i].endpoint);
    }
    free(s.all);
    map_free(s.newest);
    return status;
}

/* ---- choosing the placement ---- */

static bool has_map(const void *search, const char *endpoint)
{
    const struct asked *a = find(search, endpoint);

    return a && a->has_map;
}

/* Returns 0, or an exit status after explaining the refusal. */
static int explain(const struct cli *cli, const struct restore_plan *plan)
{
    switch (plan->refusal) {
    case RESTORE_NO_NODES:
        return cli_fail(cli, FAIL_UNREACHABLE, "no storage node responds with a cluster map, so the data cannot be located" UNCHANGED
                        "Start the storage nodes first. If they are all lost, see --placement in the backup and recovery guide");
    case RESTORE_TOO_FEW_NODES:
        return cli_fail(cli, FAIL_UNREACHABLE, "data may have moved between storage nodes, and too few of them respond to locate the "
                        "data" UNCHANGED "Start the storage nodes, including node %u. If they are lost, see --placement in the backup and "
                        "recovery guide", plan->node);
    case RESTORE_EARLIER_RESTORE:
        return cli_fail(cli, FAIL_REFUSED, "the storage nodes use a cluster map from an earlier restore, which does not include node "
                        "%u" UNCHANGED "If that node was removed or replaced, use --placement=nodes; if it still holds data, use "
                        "--placement=own", plan->node);
    case RESTORE_ALLOWED:
        break;
    }
    if (plan->node)
        fprintf(stderr, "Warning: too few storage nodes respond, so the data placement recorded %s is used. That is wrong\n"
                "if nodes were added or replaced while those that respond were down, or if the metadata was restored in that time.\n"
                "In that case, start node %u first.\n",
                plan->placement == PLACEMENT_OWN ? "in this metadata" : "on those nodes", plan->node);
    return 0;
}

int stores_map_for_restore(const struct cli *cli, struct fiber *f, const struct config *config, const struct older_state *o,
                           struct buf **ret)
{
    struct search s = {.f = f, .cluster = o->cluster, .newest = map_new()};
    struct restore_plan plan;
    int status;

    ask_all(&s, config, o);
    plan = restore_plan(o, &(struct nodes_answer){s.newest, s.n > 0, has_map, &s});
    status = explain(cli, &plan);
    *ret = restore_map_encode(s.newest, &plan);
    if (status == 0 && (*ret)->len > MAP_BYTES_MAX)
        status = cli_fail(cli, FAIL_LIMIT, "the storage nodes' cluster map is too large to "
                          "import" UNCHANGED "If no data has moved since this metadata was "
                          "saved, use --placement=own");
    free(s.all);
    map_free(s.newest);
    return status;
}
