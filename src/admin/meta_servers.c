/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Maintains the list of metadata servers and queries their status (see meta_servers.h). A query takes several rounds if the replies name
 * servers that the configuration does not list.
 */
#include "admin/meta_servers.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "common/base/build.h"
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
    m->n = m->config->n_metas;
    m->endpoints = tc_calloc(m->n, sizeof(char *));
    m->ids = tc_calloc(m->n, sizeof *m->ids);
    for (unsigned i = 0; i < m->n; i++) {
        m->endpoints[i] = tc_strdup(m->config->metas[i].endpoint);
        m->ids[i] = m->config->metas[i].id;
    }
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

static int by_node(const void *a, const void *b)
{
    const json_t *x = *(json_t *const *)a, *y = *(json_t *const *)b;
    uint64_t n = json_u64(x, "node", 0), m = json_u64(y, "node", 0);
    bool gone = strcmp(json_text(x, "state", ""), "replaced") == 0;

    if (n != m)
        return n < m ? -1 : 1;
    return gone - (strcmp(json_text(y, "state", ""), "replaced") == 0);
}

/* Sorts the storage nodes by node number, because the leader lists them by their random IDs. A replaced node follows its successor. */
static void stores_sort(json_t *stores)
{
    size_t n = json_array_size(stores);
    json_t **all = tc_calloc(n + 1, sizeof *all);

    for (size_t i = 0; i < n; i++)
        all[i] = json_incref(json_array_get(stores, i));
    qsort(all, n, sizeof *all, by_node);
    for (size_t i = 0; i < n; i++)
        json_array_set_new(stores, i, all[i]);
    free(all);
}

/* Parse the document in @a's answer. Sets a->status on failure. Returns: caller drops with json_decref(). */
static json_t *parse_status(struct rpc_answer *a)
{
    struct wire_arena arena = {0};
    struct status_res res;
    json_t *doc = NULL;
    int r;

    if (a->status < 0)
        return NULL;
    r = wire_decode(a->body, &status_res_schema, &arena, &res);
    if (r == 0)
        doc = json_loadb(res.json.p, res.json.n, 0, NULL);
    if (!json_is_object(doc)) {
        a->status = r < 0 ? r : -TC_E_BAD_MESSAGE;
        json_decref(doc);
        doc = NULL;
    }
    if (!json_object_get(doc, "build_commit") && strcmp(json_text(doc, "version", ""), UNNUMBERED_VERSION) == 0)
        json_object_set_new(doc, "build_commit", json_string(json_object_get(doc, "time") ? SECOND_RELEASE_COMMIT : FIRST_RELEASE_COMMIT));
    stores_sort(json_object_get(doc, "stores"));
    wire_arena_fini(&arena);
    return doc;
}

json_t *tool_status_of(struct env *env, const char *endpoint, uint16_t type, uint64_t timeout_ms)
{
    const struct rpc_request req = {.type = type, .body = &(struct status_req){0}, .timeout_ms = timeout_ms, .once = true};
    struct rpc_answer answer;
    json_t *doc;

    rpc_ask(env, &endpoint, 1, &req, &answer);
    doc = parse_status(&answer);
    rpc_answers_fini(&answer, 1);
    return doc;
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
    json_t *doc = parse_status(a);
    bool yes = json_is_true(json_object_get(doc, "lease")) && strcmp(json_text(doc, "role", ""), "leader") == 0;

    json_decref(doc);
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
        n += s->docs[i] != NULL;
    return n;
}

unsigned tool_status_formatted(const struct tool_status *s)
{
    unsigned n = 0;

    for (unsigned i = 0; i < s->n; i++)
        n += json_is_true(json_object_get(s->docs[i], "formatted"));
    return n;
}

const json_t *tool_last_group(const struct tool_status *s)
{
    const json_t *group = NULL;
    uint64_t newest = 0;

    for (unsigned i = 0; i < s->n; i++) {
        const json_t *g = json_object_get(s->docs[i], "group");
        uint64_t index = MAX(json_u64(s->docs[i], "applied", 0), json_u64(s->docs[i], "group_index", 0));

        if (json_array_size(g) && index >= newest) {
            newest = index;
            group = g;
        }
    }
    return group;
}

/* The endpoint of server @id according to the leader, or to a follower if @id is the leader. Returns NULL if no reply gives it. */
static const char *current_endpoint(const struct tool_status *s, uint32_t id)
{
    if (s->leader >= 0)
        return json_text(json_by_id(json_object_get(s->docs[s->leader], "members"), id), "endpoint", NULL);
    for (unsigned i = 0; i < s->n; i++) {
        if (json_u64(s->docs[i], "leader", 0) == id)
            return json_text(s->docs[i], "leader_endpoint", NULL);
    }
    return NULL;
}

/* Drops the servers that are silent at an address that they no longer have, so that they are asked again at the new one. */
static void status_forget_moved(struct tool_members *m, struct tool_status *s)
{
    for (unsigned i = s->n; i-- > 0;) {
        const char *now = s->docs[i] || !m->ids[i] ? NULL : current_endpoint(s, m->ids[i]);

        if (!now || strncmp(now, "tcp://", 6) != 0 || strcmp(now, m->endpoints[i]) == 0)
            continue;
        rpc_answers_fini(&s->answers[i], 1);
        free(m->endpoints[i]);
        s->n--;
        m->n--;
        s->leader -= s->leader > (int)i;
        memmove(&s->answers[i], &s->answers[i + 1], (s->n - i) * sizeof *s->answers);
        memmove(&s->docs[i], &s->docs[i + 1], (s->n - i) * sizeof(json_t *));
        memmove(&m->endpoints[i], &m->endpoints[i + 1], (m->n - i) * sizeof(char *));
        memmove(&m->ids[i], &m->ids[i + 1], (m->n - i) * sizeof *m->ids);
    }
}

/* Adds the servers that the replies name and @m lacks, because the configuration may be out of date. */
static void status_learn(struct tool_members *m, const struct tool_status *s)
{
    const json_t *e;
    size_t k;

    for (unsigned i = 0; i < s->n; i++) {
        if (m->ids[i] == 0)
            m->ids[i] = (uint32_t)json_u64(s->docs[i], "id", 0);
    }
    for (unsigned i = 0; i < s->n && s->leader < 0; i++)
        tool_members_learn(m, (uint32_t)json_u64(s->docs[i], "leader", 0), json_text(s->docs[i], "leader_endpoint", ""));
    json_array_foreach(s->leader < 0 ? tool_last_group(s) : NULL, k, e)
        tool_members_learn(m, (uint32_t)json_u64(e, "id", 0), json_text(e, "endpoint", ""));
    json_array_foreach(s->leader < 0 ? NULL : json_object_get(s->docs[s->leader], "members"), k, e)
        tool_members_learn(m, (uint32_t)json_u64(e, "id", 0), json_text(e, "endpoint", ""));
}

/* Whether the server that sent @doc knows @endpoint as that of another server. */
static bool answers_for_another(const json_t *doc, const char *endpoint)
{
    const json_t *member;
    size_t k;

    json_array_foreach(json_object_get(doc, "group"), k, member)
    {
        if (strcmp(json_text(member, "endpoint", ""), endpoint) == 0)
            return json_u64(member, "id", 0) != json_u64(doc, "id", 0);
    }
    return false;
}

/* Whether most servers belong to one cluster, and the one that sent @doc to another. */
static bool is_outvoted(const struct tool_status *s, const json_t *doc)
{
    const json_t *own = json_object_get(doc, "cluster");

    for (unsigned i = 0; i < s->n && own; i++) {
        const json_t *other = json_object_get(s->docs[i], "cluster");
        unsigned votes = 0;

        for (unsigned k = 0; k < s->n; k++)
            votes += json_equal(other, json_object_get(s->docs[k], "cluster")) != 0;
        if (2 * votes > s->n)
            return !json_equal(own, other);
    }
    return false;
}

/* A host name may still resolve to an address that another server has taken over. Its reply says nothing about the one that was meant. */
static void status_drop_misdirected(const struct tool_members *m, struct tool_status *s, unsigned from)
{
    for (unsigned i = from; i < s->n; i++) {
        bool foreign = is_outvoted(s, s->docs[i]);

        if ((!foreign && !answers_for_another(s->docs[i], m->endpoints[i])) || !endpoint_has_name(m->endpoints[i]))
            continue;
        s->answers[i].status = foreign ? -TC_E_WRONG_CLUSTER : -TC_E_UNREACHABLE;
        json_decref(TAKE(s->docs[i]));
    }
}

enum { ROUNDS = 3 }; /* rounds that may discover more servers; one further round only queries those */

struct status_ask {
    struct env *env;
    struct tool_members *m;
    struct tool_status *ret;
    uint64_t timeout_ms;
    bool all;
    unsigned from; /* the index of the first server in this round */
    int round;
    void (*done)(void *arg);
    void *arg;
};

static void status_next(struct status_ask *a);

static void on_answers(void *arg)
{
    struct status_ask *a = arg;
    struct tool_status *ret = a->ret;
    uint64_t term = ret->leader < 0 ? 0 : json_u64(ret->docs[ret->leader], "term", 0);

    for (unsigned i = a->from; i < ret->n; i++)
        ret->docs[i] = parse_status(&ret->answers[i]);
    if (a->all) /* Otherwise only the leader is wanted, under whichever name. */
        status_drop_misdirected(a->m, ret, a->from);
    for (unsigned i = a->from; i < ret->n; i++) {
        if (ret->docs[i] && strcmp(json_text(ret->docs[i], "role", ""), "leader") == 0 &&
            json_u64(ret->docs[i], "term", 0) >= term) {
            term = json_u64(ret->docs[i], "term", 0);
            ret->leader = (int)i;
        }
    }
    if (a->m->on_leader && ret->leader >= 0 && json_is_true(json_object_get(ret->docs[ret->leader], "lease"))) {
        a->m->on_leader(ret->docs[ret->leader]);
        a->m->on_leader = NULL;
    }
    if (a->round < ROUNDS && (a->all || ret->leader < 0)) /* otherwise the others were not waited for */
        status_forget_moved(a->m, ret);
    if (a->round <= ROUNDS)
        status_learn(a->m, ret);
    status_next(a);
}

/* Queries the servers that have not been asked yet, or finishes. */
static void status_next(struct status_ask *a)
{
    struct status_req body = {.what = a->m->what};
    struct rpc_request req = {.type = MSG_STATUS, .body = &body, .timeout_ms = a->timeout_ms, .enough = a->all ? NULL : leads};
    struct tool_status *ret = a->ret;
    struct tool_members *m = a->m;
    bool wanted = a->all ? a->round <= ROUNDS : a->round < ROUNDS && ret->leader < 0;

    if (ret->n == m->n || !wanted) {
        void (*done)(void *arg) = a->done;
        void *arg = a->arg;

        free(a);
        done(arg);
        return;
    }
    a->round++;
    a->from = ret->n;
    ret->answers = tc_realloc(ret->answers, m->n * sizeof *ret->answers);
    ret->docs = tc_realloc(ret->docs, m->n * sizeof(json_t *));
    memset(ret->docs + a->from, 0, (m->n - a->from) * sizeof(json_t *));
    ret->n = m->n;
    rpc_start(a->env, (const char *const *)m->endpoints + a->from, m->n - a->from, &req, ret->answers + a->from, on_answers, a);
}

void tool_status_start(struct env *env, struct tool_members *m, uint64_t timeout_ms, bool all, struct tool_status *ret,
                       void (*done)(void *arg), void *arg)
{
    struct status_ask *a = tc_calloc(1, sizeof *a);

    ASSERT(m->n > 0);
    *ret = (struct tool_status){.leader = -1};
    *a = (struct status_ask){.env = env, .m = m, .ret = ret, .timeout_ms = timeout_ms, .all = all, .done = done, .arg = arg};
    status_next(a);
}

void tool_status_ask(struct env *env, struct tool_members *m, uint64_t timeout_ms, struct tool_status *ret)
{
    struct rpc_wait w;

    rpc_wait_begin(&w, env);
    tool_status_start(env, m, timeout_ms, true, ret, rpc_wait_done, &w);
    rpc_wait(&w);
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
        json_decref(s->docs[i]);
    rpc_answers_fini(s->answers, s->n);
    free(s->answers);
    free(s->docs);
}

uint64_t json_u64(const json_t *o, const char *key, uint64_t otherwise)
{
    const json_t *v = json_object_get(o, key);

    return json_is_integer(v) && json_integer_value(v) >= 0 ? (uint64_t)json_integer_value(v) : otherwise;
}

const char *json_text(const json_t *o, const char *key, const char *otherwise)
{
    const json_t *v = json_object_get(o, key);

    return json_is_string(v) ? json_string_value(v) : otherwise;
}

const json_t *json_by_id(const json_t *array, uint64_t id)
{
    const json_t *o;
    size_t i;

    json_array_foreach(array, i, o)
    {
        if (json_u64(o, "id", 0) == id)
            return o;
    }
    return NULL;
}
