/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Maintains the list of metadata servers and queries their status (see meta_servers.h). A query takes several rounds if the replies name
 * servers that the configuration does not list.
 */
#include "admin/query/meta_servers.h"

#include <string.h>

#include "common/env/resolver.h"

bool tool_members_open(struct cli *cli, const char *servers, struct tool_members *m, int *ret_status)
{
    *m = (struct tool_members){0};
    if (servers) {
        int n = config_parse_servers(servers, &m->endpoints);

        if (n < 0) {
            *ret_status = cli_usage_error(cli, "invalid --servers '%s': expected HOST[:PORT],...", servers);
            return false;
        }
        m->n = (unsigned)n;
        if (!cli_key(cli, NULL, ret_status)) {
            tool_members_fini(m);
            *m = (struct tool_members){0};
            return false;
        }
        m->ids = tc_calloc(m->n, sizeof *m->ids);
        return true;
    }
    if (!cli_config(cli, &m->config, ret_status))
        return false;
    for (unsigned i = 0; i < m->config->n_metas; i++)
        tool_members_add(m, m->config->metas[i].id, m->config->metas[i].endpoint);
    return true;
}

void tool_members_fini(struct tool_members *m)
{
    for (unsigned i = 0; i < m->n; i++)
        free(m->endpoints[i]);
    free(m->endpoints);
    free(m->ids);
    if (!m->borrowed)
        m->config = config_free(m->config);
}

json_t *tool_answer_json(struct rpc_answer *a)
{
    struct status_res res;
    json_t *json = NULL;

    a->status = rpc_decode(a, &status_res_schema, &res);
    if (a->status == 0)
        json = json_loadb(res.json.p, res.json.n, 0, NULL);
    if (a->status == 0 && !json_is_object(json)) {
        a->status = -TC_E_BAD_MESSAGE;
        json_decref(TAKE(json));
    }
    return json;
}

static json_t *ask_one(struct fiber *f, const char *endpoint, uint16_t type, uint64_t timeout_ms)
{
    const struct rpc_request req = {.type = type, .body = &(struct status_req){0}, .timeout_ms = timeout_ms, .once = true};
    struct rpc_answer answer;
    json_t *json;

    rpc_ask(f, &endpoint, 1, &req, &answer);
    json = tool_answer_json(&answer);
    rpc_answers_fini(&answer, 1);
    return json;
}

void tool_status_of(struct fiber *f, const char *endpoint, uint64_t timeout_ms, struct meta_status *out)
{
    meta_status_parse(ask_one(f, endpoint, MSG_STATUS, timeout_ms), out);
}

void tool_node_status_of(struct fiber *f, const char *endpoint, uint64_t timeout_ms, struct node_status *out)
{
    node_status_parse(ask_one(f, endpoint, MSG_STORE_STATUS, timeout_ms), out);
}

void tool_members_copy(const struct tool_members *m, struct tool_members *ret)
{
    *ret = (struct tool_members){.what = m->what, .borrowed = true, .config = m->config, .on_leader = m->on_leader};
    for (unsigned i = 0; i < m->n; i++)
        tool_members_add(ret, m->ids[i], m->endpoints[i]);
}

void tool_members_add(struct tool_members *m, uint32_t id, const char *endpoint)
{
    m->endpoints = tc_realloc(m->endpoints, (m->n + 1) * sizeof(char *));
    m->ids = tc_realloc(m->ids, (m->n + 1) * sizeof *m->ids);
    m->endpoints[m->n] = tc_strdup(endpoint);
    m->ids[m->n++] = id;
}

void tool_members_replace(struct tool_members *m, const char *const *endpoints, unsigned n)
{
    struct tool_members old = {.endpoints = TAKE(m->endpoints), .ids = TAKE(m->ids), .n = m->n};

    m->n = 0;
    for (unsigned i = 0; i < n; i++) {
        uint32_t id = 0;

        for (unsigned k = 0; k < old.n; k++)
            id = strcmp(old.endpoints[k], endpoints[i]) == 0 ? old.ids[k] : id;
        tool_members_add(m, id, endpoints[i]);
    }
    tool_members_fini(&old);
}

/* Returns true if the reply comes from a leader that holds its leader lease. */
static bool leads(struct rpc_answer *a)
{
    struct meta_status d;
    bool yes;

    meta_status_parse(tool_answer_json(a), &d);
    yes = d.lease && d.role == SERVER_LEADER;
    status_fini(&d);
    return yes;
}

void tool_members_learn(struct tool_members *m, uint32_t id, const char *endpoint)
{
    if (!id || strncmp(endpoint, "tcp://", 6) != 0 || m->n >= TOOL_MEMBERS_MAX)
        return;
    for (unsigned i = 0; i < m->n; i++) {
        if (m->ids[i] == id)
            return;
    }
    for (unsigned i = 0; i < m->n; i++) {
        if (strcmp(m->endpoints[i], endpoint) == 0) {
            m->ids[i] = m->ids[i] ? m->ids[i] : id;
            return;
        }
    }
    tool_members_add(m, id, endpoint);
}

unsigned tool_status_answers(const struct tool_status *s)
{
    unsigned n = 0;

    for (unsigned i = 0; i < s->n; i++)
        n += s->servers[i].present;
    return n;
}

unsigned tool_status_formatted(const struct tool_status *s)
{
    unsigned n = 0;

    for (unsigned i = 0; i < s->n; i++)
        n += s->servers[i].formatted;
    return n;
}

const struct meta_status *tool_leader(const struct tool_status *s)
{
    return s->leader >= 0 && s->n ? &s->servers[s->leader] : meta_status_none();
}

const struct meta_status *tool_server(const struct tool_status *s, uint32_t id)
{
    for (unsigned i = 0; i < s->n; i++) {
        if (s->servers[i].has.id && s->servers[i].id == id)
            return &s->servers[i];
    }
    return meta_status_none();
}

const struct status_member_list *tool_last_group(const struct tool_status *s)
{
    const struct meta_status *newest = meta_status_none();

    for (const struct meta_status *d = s->servers; d < s->servers + s->n; d++) {
        if (d->group.n && MAX(d->applied, d->group_index) >= MAX(newest->applied, newest->group_index))
            newest = d;
    }
    return &newest->group;
}

/* The endpoint of server @id according to the leader, or to a follower if @id is the leader. It is empty if no reply gives it. */
static const char *current_endpoint(const struct tool_status *s, uint32_t id)
{
    const struct status_member *member = status_find_member(&tool_leader(s)->members, id);

    for (unsigned i = 0; i < s->n && s->leader < 0; i++) {
        if (s->servers[i].leader == id)
            return s->servers[i].leader_endpoint;
    }
    return member ? member->endpoint : "";
}

/* Drops the servers that are silent at an address that they no longer have, so that they are asked again at the new one. */
static void status_forget_moved(struct tool_members *m, struct tool_status *s)
{
    for (unsigned i = s->n; i-- > 0;) {
        const char *now = s->servers[i].present || !m->ids[i] ? "" : current_endpoint(s, m->ids[i]);

        if (strncmp(now, "tcp://", 6) != 0 || strcmp(now, m->endpoints[i]) == 0)
            continue;
        rpc_answers_fini(&s->answers[i], 1);
        free(m->endpoints[i]);
        s->n--;
        m->n--;
        s->leader -= s->leader > (int)i;
        memmove(&s->answers[i], &s->answers[i + 1], (s->n - i) * sizeof *s->answers);
        memmove(&s->servers[i], &s->servers[i + 1], (s->n - i) * sizeof *s->servers);
        memmove(&m->endpoints[i], &m->endpoints[i + 1], (m->n - i) * sizeof(char *));
        memmove(&m->ids[i], &m->ids[i + 1], (m->n - i) * sizeof *m->ids);
    }
}

/* Adds the servers that the replies name and @m lacks, because the configuration may be out of date. */
static void status_learn(struct tool_members *m, const struct tool_status *s)
{
    const struct status_member_list *named = s->leader < 0 ? tool_last_group(s) : &tool_leader(s)->members;

    for (unsigned i = 0; i < s->n; i++) {
        if (m->ids[i] == 0)
            m->ids[i] = s->servers[i].id;
    }
    for (unsigned i = 0; i < s->n && s->leader < 0; i++)
        tool_members_learn(m, s->servers[i].leader, s->servers[i].leader_endpoint);
    STATUS_FOREACH(member, *named)
        tool_members_learn(m, member->id, member->endpoint);
}

/* Whether the server that sent @d knows @endpoint as that of another server. */
static bool answers_for_another(const struct meta_status *d, const char *endpoint)
{
    STATUS_FOREACH(member, d->group) {
        if (strcmp(member->endpoint, endpoint) == 0)
            return member->id != d->id;
    }
    return false;
}

/* Whether most servers belong to one cluster, and the one that sent @d to another. */
static bool is_outvoted(const struct tool_status *s, const struct meta_status *d)
{
    for (unsigned i = 0; i < s->n && d->has.cluster; i++) {
        unsigned votes = 0;

        for (unsigned k = 0; k < s->n; k++)
            votes += s->servers[k].has.cluster && strcmp(s->servers[i].cluster, s->servers[k].cluster) == 0;
        if (2 * votes > s->n)
            return strcmp(d->cluster, s->servers[i].cluster) != 0;
    }
    return false;
}

/* A host name may still resolve to an address that another server has taken over. Its reply says nothing about the one that was meant. */
static void status_drop_misdirected(const struct tool_members *m, struct tool_status *s, unsigned from)
{
    for (unsigned i = from; i < s->n; i++) {
        bool foreign = is_outvoted(s, &s->servers[i]);

        if ((!foreign && !answers_for_another(&s->servers[i], m->endpoints[i])) || !endpoint_has_name(m->endpoints[i]))
            continue;
        s->answers[i].status = foreign ? -TC_E_WRONG_CLUSTER : -TC_E_UNREACHABLE;
        meta_status_copy(&s->servers[i], meta_status_none());
    }
}

enum { ROUNDS = 3 }; /* rounds that may discover more servers; one further round only queries those */

/* Queries the servers that have not been asked yet. */
static void status_round(struct fiber *f, struct tool_members *m, uint64_t timeout_ms, bool all, struct tool_status *s)
{
    const struct rpc_request req = {.type = MSG_STATUS, .body = &(struct status_req){.what = m->what}, .timeout_ms = timeout_ms,
                                    .enough = all ? NULL : leads, .tell_key_refusal = all};
    const unsigned from = s->n;

    s->n = m->n;
    s->answers = tc_realloc(s->answers, s->n * sizeof *s->answers);
    s->servers = tc_realloc(s->servers, s->n * sizeof *s->servers);
    rpc_ask(f, (const char *const *)m->endpoints + from, s->n - from, &req, s->answers + from);
    for (unsigned i = from; i < s->n; i++)
        meta_status_parse(tool_answer_json(&s->answers[i]), &s->servers[i]);
    if (all) /* Otherwise only the leader is wanted, under whichever name. */
        status_drop_misdirected(m, s, from);
    for (unsigned i = from; i < s->n; i++) {
        if (s->servers[i].role == SERVER_LEADER && s->servers[i].term >= tool_leader(s)->term)
            s->leader = (int)i;
    }
    if (m->on_leader && tool_leader(s)->lease) {
        m->on_leader(tool_leader(s));
        m->on_leader = NULL;
    }
}

void tool_status_query(struct fiber *f, struct tool_members *m, uint64_t timeout_ms, bool all, struct tool_status *ret)
{
    ASSERT(m->n > 0);
    *ret = (struct tool_status){.leader = -1};
    for (int round = 1; round <= ROUNDS && ret->n < m->n && (all || ret->leader < 0); round++) {
        status_round(f, m, timeout_ms, all, ret);
        if (round < ROUNDS && (all || ret->leader < 0)) /* Otherwise the others were not waited for. */
            status_forget_moved(m, ret);
        status_learn(m, ret);
    }
    if (all && ret->n < m->n)
        status_round(f, m, timeout_ms, all, ret);
}

void tool_status_ask(struct fiber *f, struct tool_members *m, uint64_t timeout_ms, struct tool_status *ret)
{
    tool_status_query(f, m, timeout_ms, true, ret);
}

bool tool_status_refused(const struct tool_status *s)
{
    for (unsigned i = 0; i < s->n; i++) {
        if (s->answers[i].frame && s->answers[i].status == -TC_E_PERM)
            return true;
    }
    return false;
}

const char *tool_no_leader(const struct tool_status *s)
{
    return tool_status_refused(s) ? "the metadata servers refused the status request"
                                  : "no metadata leader responds; see `tercet status`";
}

void tool_status_fini(struct tool_status *s)
{
    for (unsigned i = 0; i < s->n; i++)
        status_fini(&s->servers[i]);
    rpc_answers_fini(s->answers, s->n);
    free(s->answers);
    free(s->servers);
}
