/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Searches for metadata servers of a cluster that are still running (see running_servers.h). Each round queries all new addresses at once,
 * so it takes at most one timeout.
 */
#include "cli/recovery/running_servers.h"


#include "cli/tercet.h"
#include "common/auth/own_key.h"

#define ASK_MS 3000

/* ---- the addresses ---- */

static void add(struct running *r, const char *endpoint, bool meta)
{
    if (!endpoint || !config_endpoint_ok(endpoint))
        return;
    for (unsigned i = 0; i < r->n; i++) {
        if (r->all[i].meta == meta && strcmp(r->all[i].endpoint, endpoint) == 0)
            return;
    }
    r->all = tc_realloc(r->all, (r->n + 1) * sizeof(*r->all));
    r->all[r->n++] = (struct running_address){.endpoint = cli_keep(tc_strdup(endpoint)), .meta = meta};
}

void running_add_server(struct running *r, const char *endpoint)
{
    add(r, endpoint, true);
}

void running_add_config(struct running *r, const struct config *c)
{
    for (uint32_t i = 0; i < c->n_metas; i++)
        running_add_server(r, c->metas[i].endpoint);
    for (uint32_t i = 0; i < c->n_storages; i++)
        add(r, c->storages[i].endpoint, false);
}

void running_add_members(struct running *r, const struct tool_members *m)
{
    for (unsigned i = 0; i < m->n; i++)
        running_add_server(r, m->endpoints[i]);
    if (m->config)
        running_add_config(r, m->config);
}

void running_add_map(struct running *r, const struct map *map)
{
    for (uint32_t i = 0; i < map->n_members; i++)
        running_add_server(r, map->members[i].endpoint);
    for (uint32_t i = 0; i < map->n_stores; i++) {
        if (map->stores[i].state != STORE_REPLACED)
            add(r, map->stores[i].endpoint, false);
    }
}

void running_add_state(struct running *r, const struct member_info *members, uint32_t n_members, const struct fsm_store *stores,
                       uint32_t n_stores)
{
    for (uint32_t i = 0; i < n_members; i++)
        running_add_server(r, cli_keep(tc_asprintf("%.*s", (int)members[i].endpoint.n, members[i].endpoint.p)));
    for (uint32_t i = 0; i < n_stores; i++) {
        if (stores[i].state != STORE_REPLACED)
            add(r, stores[i].endpoint, false);
    }
}

void running_fini(struct running *r)
{
    for (unsigned i = 0; i < r->n; i++)
        status_fini(&r->all[i].status);
    free(r->all);
    *r = (struct running){0};
}

/* ---- the search ---- */

static bool is_this_cluster(struct running *r, const uint8_t cluster[16])
{
    if (!r->cluster)
        r->cluster = map_cluster_tag(cluster);
    return r->cluster == map_cluster_tag(cluster);
}

/* A server that has only been formatted for a load, or is in the middle of one, has no metadata yet. */
static bool holds_metadata(struct running *r, const struct meta_status *status)
{
    uint8_t cluster[16];

    return status->formatted && !status->loading && !status->has.genesis && status_cluster_id(status, cluster) &&
           is_this_cluster(r, cluster);
}

static void take_status(struct running *r, unsigned at, struct rpc_answer *a)
{
    struct meta_status status;

    meta_status_parse(tool_answer_json(a), &status);
    if (!holds_metadata(r, &status)) {
        status_fini(&status);
        return;
    }
    r->all[at].status = status;
    running_add_server(r, status.leader_endpoint);
    STATUS_FOREACH(member, status.group)
        running_add_server(r, member->endpoint);
}

static void take_map(struct running *r, struct rpc_answer *a)
{
    struct map *map = map_new();

    if (rpc_apply_map(a, map) == 0 && map->epoch && is_this_cluster(r, map->cluster))
        running_add_map(r, map);
    map_free(map);
}

struct question {
    const struct running_address *to;
    struct rpc_answer *answer;
};

static int ask(struct fiber *f, void *arg)
{
    const struct rpc_request status = {.type = MSG_STATUS, .body = &(struct status_req){0}, .timeout_ms = ASK_MS, .once = true};
    const struct rpc_request map = {.type = MSG_MAP_GET, .body = &(struct map_get_req){0}, .timeout_ms = ASK_MS, .once = true};
    const struct question *q = arg;

    rpc_ask(f, (const char *const *)&q->to->endpoint, 1, q->to->meta ? &status : &map, q->answer);
    return 0;
}

static void ask_new(struct running *r, struct fiber *f)
{
    const unsigned from = r->n_asked, n = r->n - from;
    struct rpc_answer *answers = tc_calloc(n, sizeof(*answers));
    struct fiber_group all = {.parent = f, .max = n};
    int err;

    for (unsigned i = 0; i < n; i++)
        (void)fiber_group_start(&all, ask, &(struct question){&r->all[from + i], &answers[i]}, sizeof(struct question));
    err = fiber_group_wait(&all, 0);
    ASSERT(err == 0); /* Only memory can run out. A server that was not asked must not count as stopped. */
    r->n_asked = r->n;
    for (unsigned i = 0; i < n; i++) {
        if (r->all[from + i].meta)
            take_status(r, from + i, &answers[i]);
        else
            take_map(r, &answers[i]);
    }
    rpc_answers_fini(answers, n);
    free(answers);
}

void running_search(struct running *r, const struct cli *cli, struct fiber *f)
{
    bool refused = own_key_refusal() != NULL;

    while (r->n_asked < r->n)
        ask_new(r, f);
    if (refused || !own_key_refusal())
        return;
    cli_note(cli, "a daemon at one of the cluster's addresses does not accept this host's key, so it may belong to another cluster. If it "
             "belongs to this one, stop here and copy its key: %s", own_key_refusal());
    own_key_refused("");
}

/* ---- what was found ---- */

/* One server may respond at several endpoints, such as a name and an address. Returns the first of them. */
static const struct running_address *server_find(const struct running *r, uint64_t id)
{
    for (unsigned i = 0; i < r->n; i++) {
        if (r->all[i].status.present && r->all[i].status.id == id)
            return &r->all[i];
    }
    return NULL;
}

static bool is_distinct(const struct running *r, const struct running_address *a)
{
    return a->status.present && server_find(r, a->status.id) == a;
}

static bool leads(const struct running_address *a)
{
    return a->status.role == SERVER_LEADER;
}

bool running_learn(const struct running *r, struct tool_members *m)
{
    unsigned before = m->n;

    for (const struct running_address *a = r->all; a < r->all + r->n && m->n < TOOL_MEMBERS_MAX; a++) {
        if (is_distinct(r, a) && !tool_members_have(m, a->endpoint))
            tool_members_add(m, a->status.id, a->endpoint);
    }
    return m->n > before;
}

int running_refuse_quorum(struct running *r, const struct cli *cli, struct fiber *f, unsigned n_servers)
{
    unsigned up = 0;

    running_search(r, cli, f);
    for (const struct running_address *a = r->all; a < r->all + r->n; a++) {
        if (leads(a))
            return cli_fail(cli, FAIL_REFUSED, "the cluster is running: metadata server %u at %s is the leader, so there is nothing to "
                            "recover; nothing was changed", a->status.id, a->endpoint);
        up += is_distinct(r, a);
        n_servers = MAX(n_servers, (unsigned)a->status.group.n);
    }
    if (2 * up > n_servers)
        return cli_fail(cli, FAIL_REFUSED, "%u of %u metadata servers respond, which is enough to elect a leader; nothing was changed. See "
                        "`tercet status`", up, MAX(up, n_servers));
    return 0;
}

int running_refuse_others(struct running *r, const struct cli *cli, struct fiber *f, const struct tool_members *into)
{
    const struct running_address *other = NULL;

    running_search(r, cli, f);
    for (const struct running_address *a = r->all; a < r->all + r->n; a++) {
        if (a->status.present && !tool_members_have(into, a->endpoint) && (!other || leads(a)))
            other = a;
    }
    if (other && leads(other))
        return cli_fail(cli, FAIL_REFUSED, "the cluster is running: metadata server %u at %s is the leader; nothing was changed. Restoring "
                        "the metadata beside it would start a second cluster. To go back to an older state, first stop all of its metadata "
                        "servers", other->status.id, other->endpoint);
    if (other)
        return cli_fail(cli, FAIL_REFUSED, "metadata server %u at %s still has this cluster's metadata; nothing was changed. Start the "
                        "other metadata servers or, if they are lost, run `tercet recover` there. To go back to an older state instead, "
                        "first stop it", other->status.id, other->endpoint);
    return 0;
}
