/* SPDX-License-Identifier: Apache-2.0 */
/* Runs `tercet status` for sim-life, and checks each result against the rules that hold for all problems (see life.h). */
#include <inttypes.h>
#include <string.h>

#include "admin/status_documents.h"
#include "sim/observer.h"
#include "sim/programs/life.h"

/* Each simulated daemon has its own host, so the endpoints are rewritten to show the servers of the story. */
static void name_servers(const struct life_story *l, json_t *leader)
{
    json_t *node;
    size_t i;

    json_array_foreach(json_object_get(leader, "stores"), i, node) {
        unsigned id = (unsigned)json_u64(node, "node", 1);

        json_object_set_new(node, "endpoint", json_sprintf("tcp://m%u:%u", l->disks[id - 1].server, 7200 + id));
    }
}

static bool ask(struct life_story *l, struct report *r)
{
    report_init(r, &l->members);
    if (!observer_ask(l->c, l->observer, r, 10 * NS_PER_S)) {
        cluster_fail(l->c, "status does not return");
        return false;
    }
    if (r->s.leader >= 0) {
        name_servers(l, tool_leader(&r->s)->json);
        meta_status_copy(&r->s.servers[r->s.leader], tool_leader(&r->s));
    }
    tool_members_fini(&l->members);
    tool_members_copy(&r->m, &l->members); /* The replies may have named further servers. */
    return true;
}

bool life_ask(struct life_story *l, bool (*fn)(const struct tool_status *answers, void *arg), void *arg)
{
    struct report r;
    const bool result = ask(l, &r) && fn(&r.s, arg);

    report_fini(&r);
    return result;
}

static bool shows(const struct report *r, const struct status_problem *known)
{
    STATUS_FOREACH(p, r->problems) {
        if (p->code == known->code && p->subject.id == known->subject.id)
            return true;
    }
    return false;
}

/* Status words these differently, because it has the replies of all servers, or it has its own limits for them. */
static bool is_reworded(enum problem_code code)
{
    return code == PROBLEM_NO_QUORUM || code == PROBLEM_NO_LEADER || code == PROBLEM_SERVER_DOWN || code == PROBLEM_SERVER_EMPTY ||
           code == PROBLEM_NODE_DOWN || code == PROBLEM_PGS_UNAVAILABLE || code == PROBLEM_NODE_CATCHING_UP ||
           code == PROBLEM_NODE_NEARLY_FULL || code == PROBLEM_SERVER_NEARLY_FULL || code == PROBLEM_NODE_FULL;
}

/* A former leader's view of the others is out of date. */
static void check_knowledge(struct life_story *l, const struct report *r)
{
    for (const struct meta_status *d = r->s.servers; d < r->s.servers + r->s.n; d++) {
        STATUS_FOREACH(p, d->problems) {
            const bool current = (d == r->leader && !d->has.history) || (p->subject.kind == SUBJECT_META && p->subject.id == d->id);

            if (current && !is_reworded(p->code) && !shows(r, p))
                cluster_fail(l->c, "metadata server %u knows of a problem that status does not show: %s", d->id, p->what);
        }
    }
}

static void check_problem(struct life_story *l, const struct report *r, const struct status_problem *p)
{
    static const char *const placeholders[] = {" N`", " N ", "=FILE", "`tercet join`", "join HOST", "ssh HOST"};
    bool has_cause = !p->cause.present;

    l->seen[p->code / 64] |= UINT64_C(1) << (p->code % 64);
    if (!*p->cure)
        cluster_fail(l->c, "status suggests nothing for: %s", p->what);
    for (size_t i = 0; i < ARRAY_SIZE(placeholders); i++) {
        if (strstr(p->cure, placeholders[i]) && r->leader->present)
            cluster_fail(l->c, "the advice has a placeholder: %s", p->cure);
    }
    STATUS_FOREACH(cause, r->problems)
        has_cause = has_cause || (report_is_cause_of(r, cause, p) && cause->severity >= p->severity);
    if (!has_cause)
        cluster_fail(l->c, "status hides a problem below one that it does not show: %s", p->what);
}

json_t *life_status(struct life_story *l)
{
    struct report r;
    json_t *doc;

    if (l->c->failed || !ask(l, &r))
        return NULL;
    report_conclude(&r);
    check_knowledge(l, &r);
    STATUS_FOREACH(p, r.problems)
        check_problem(l, &r, p);
    doc = report_json(&r);
    if (r.leader->present)
        json_object_set(doc, "cluster", r.leader->json);
    report_fini(&r);
    return doc;
}

bool life_is_serious(const json_t *problem)
{
    return strcmp(json_text(problem, "severity", ""), "info") != 0;
}

void life_log_status(struct life_story *l, const json_t *status)
{
    struct meta_status leader;
    const json_t *item;
    size_t i;

    meta_status_parse(json_deep_copy(json_object_get(status, "cluster")), &leader);
    STATUS_FOREACH(n, leader.stores)
        cluster_log(l->c, "status: node %u %s used=%" PRIu64 " free=%" PRIu64 " usable=%" PRIu64 " pgs=%" PRIu64 "+%" PRIu64
                    " fragments=%" PRIu64, n->node, node_state(n), n->used / MIB, n->free / MIB, n->usable / MIB, n->pgs, n->coming,
                    n->fragment_bytes / MIB);
    status_fini(&leader);
    json_array_foreach(json_object_get(status, "problems"), i, item) {
        if (json_object_get(item, "cause"))
            cluster_log(l->c, "status:   also: %s", json_text(item, "what", ""));
        else if (life_is_serious(item))
            cluster_log(l->c, "status: %s: %s", json_text(item, "what", ""), json_text(item, "cure", ""));
    }
}

/* The warning about an early expiry ends by itself after an hour, which would take too long to simulate. Moves must have ended too. */
bool life_is_healthy(const json_t *status)
{
    const json_t *p;
    size_t i;

    json_array_foreach(json_object_get(status, "problems"), i, p) {
        const char *code = json_text(p, "code", "");

        if ((life_is_serious(p) && strcmp(code, "expired_early") != 0) || strstr(code, "_moving") || strstr(code, "catching_up"))
            return false;
    }
    return strcmp(json_text(json_object_get(status, "tolerance"), "level", ""), "one_machine") == 0;
}
