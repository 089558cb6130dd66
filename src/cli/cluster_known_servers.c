/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lets commands find a cluster whose metadata servers have moved. If none of the configured servers responds, a command falls back on the
 * last known ones (common/config/known_servers.h), and it keeps that record up to date, as mounts and gateways do.
 *
 * A recorded server is used only if it answers with the recorded cluster ID. None of this applies on a host that runs one of the cluster's
 * daemons, because they keep its configuration up to date.
 */
#include "cli/setup/setup.h"
#include "common/auth/own_key.h"
#include "common/config/known_servers.h"

/* A round waits its full time for a server that is down, so the first one is short. */
#define ANSWER_MS 1000
#define SLOW_ANSWER_MS 4000

static struct server_set named; /* A command talks to one cluster. */

static void remember(const struct meta_status *leader)
{
    struct known_servers now = {0};
    char why[600];

    STATUS_FOREACH(member, leader->members)
        server_set_add(&now.servers, member->endpoint);
    if (now.servers.n > 0 && status_cluster_id(leader, now.cluster))
        (void)!known_servers_write(&named, &now, why, sizeof why); /* The command does not depend on it. */
}

/* Those of @servers that answer; if @cluster is not 0, only those that belong to it. Otherwise the first answer is enough. */
static struct server_set answering(struct fiber *f, const struct server_set *servers, uint64_t cluster, uint64_t timeout_ms)
{
    struct rpc_request req = {.type = MSG_STATUS, .body = &(struct status_req){0}, .timeout_ms = timeout_ms, .once = true,
                              .enough = cluster ? NULL : rpc_any_answer};
    struct rpc_answer answers[KNOWN_SERVERS_MAX];
    const char *endpoints[KNOWN_SERVERS_MAX];
    unsigned n = server_set_list(servers, endpoints);
    struct server_set found = {0};

    rpc_ask(f, endpoints, n, &req, answers);
    for (unsigned i = 0; i < n; i++) {
        if (answers[i].frame && (!cluster || answers[i].h.cluster == cluster))
            server_set_add(&found, endpoints[i]);
    }
    rpc_answers_fini(answers, n);
    return found;
}

/* The daemons of a server keep its configuration up to date. */
static bool is_server(const struct config *c)
{
    bool here = false;

    for (uint32_t i = 0; c && i < c->n_metas && !here; i++)
        here = setup_endpoint_local(c->metas[i].endpoint);
    for (uint32_t i = 0; c && i < c->n_storages && !here; i++)
        here = setup_endpoint_local(c->storages[i].endpoint);
    return here;
}

void tool_cluster_follow(struct tool_members *m)
{
    const char *endpoints[KNOWN_SERVERS_MAX];
    struct known_servers known;
    struct fiber *f;

    named = server_set_of((const char *const *)m->endpoints, m->n);
    if (!known_servers_apply_to(&named) || is_server(m->config))
        return;
    m->on_leader = remember;
    if (!known_servers_read(&named, &known) || !(f = tool_loop_open()))
        return;
    if (answering(f, &named, 0, ANSWER_MS).n == 0) {
        struct server_set confirmed = answering(f, &known.servers, map_cluster_tag(known.cluster), ANSWER_MS);

        if (confirmed.n == 0)
            confirmed = answering(f, &known.servers, map_cluster_tag(known.cluster), SLOW_ANSWER_MS);
        if (confirmed.n > 0)
            tool_members_replace(m, endpoints, server_set_list(&confirmed, endpoints));
    }
    tool_loop_close(f);
    own_key_refused(""); /* Another cluster at one of the addresses may have refused the key. */
}
