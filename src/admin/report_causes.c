/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the problems that are only consequences of another, so that one cause is shown as one entry (see report.h). A consequence stays in
 * the list, because programs look for its code, but people are not shown its suggested action. A problem is therefore a consequence only if
 * the action for its cause is the next thing to do, and if it is no more severe than that cause.
 */
#include <string.h>

#include "admin/report.h"

enum { CAUSES_MAX = 8, LOOKED_AT_MAX = 4096 }; /* The search is quadratic, and a longer list is beyond reading anyway. */

#define NODE_FAILURES PROBLEM_NODE_DISK_ERROR, PROBLEM_NODE_EMPTY, PROBLEM_NODE_DOWN

/* A code may have several rules, of which the first that applies decides. */
static const struct rule {
    enum problem_code effect;
    bool same_subject;
    enum problem_code causes[CAUSES_MAX];
} rules[] = {
    {PROBLEM_NODE_DOWN, true, {PROBLEM_NODE_DISK_ERROR, PROBLEM_NODE_OLD_VERSION}},
    {PROBLEM_NODE_DISK_ERROR, true, {PROBLEM_NODE_EMPTY}},
    {PROBLEM_NODE_SMART_FAILING, true, {NODE_FAILURES}},
    {PROBLEM_NODE_REPAIRED, true, {NODE_FAILURES, PROBLEM_NODE_SMART_FAILING, PROBLEM_NODE_QUARANTINE}},
    {PROBLEM_NODE_INDEX_GAPS, true, {NODE_FAILURES}},
    {PROBLEM_NODE_FULL, true, {PROBLEM_NODE_EMPTY, PROBLEM_NODE_DOWN}},
    {PROBLEM_NODE_NEARLY_FULL, true, {PROBLEM_NODE_EMPTY, PROBLEM_NODE_DOWN}},
    {PROBLEM_NODE_QUARANTINE, true, {NODE_FAILURES, PROBLEM_NODE_INDEX_GAPS}},
    {PROBLEM_NODE_CATCHING_UP, true, {NODE_FAILURES, PROBLEM_NODE_INDEX_GAPS, PROBLEM_NODE_LINK_DOWN}},
    {PROBLEM_NODE_CATCHING_UP, false, {PROBLEM_PGS_MOVING, PROBLEM_HOLDERS_MOVING}},
    {PROBLEM_SERVER_DOWN, true, {PROBLEM_SERVER_KEY_FILE}},
    {PROBLEM_SERVER_LINK_DOWN, true, {PROBLEM_SERVER_DISK_HUNG, PROBLEM_SERVER_OLD_VERSION, PROBLEM_SERVER_FAILED, PROBLEM_SERVER_FULL}},
    {PROBLEM_SERVER_LAGGING, true, {PROBLEM_SERVER_DISK_HUNG, PROBLEM_SERVER_FAILED, PROBLEM_SERVER_FULL, PROBLEM_SERVER_DOWN}},
    {PROBLEM_SERVER_REBUILDING, true, {PROBLEM_SERVER_REBUILD_FAILED, PROBLEM_SERVER_FAILED, PROBLEM_SERVER_DOWN}},
    {PROBLEM_SERVER_REBUILD_FAILED, true, {PROBLEM_SERVER_FULL}},
    {PROBLEM_SERVER_OLD_VERSION, true, {PROBLEM_SERVER_DOWN}},
    {PROBLEM_SERVER_FULL, false, {PROBLEM_METADATA_FULL}},
    {PROBLEM_PGS_DEGRADED, false, {NODE_FAILURES, PROBLEM_NODE_UNREACHABLE}},
    {PROBLEM_PGS_MOVING, false, {NODE_FAILURES}},
    {PROBLEM_PGS_INCOMPLETE, false, {PROBLEM_NODE_FULL}},
    {PROBLEM_HOLDERS_DEGRADED, false, {NODE_FAILURES}},
    {PROBLEM_HOLDERS_MOVING, false, {NODE_FAILURES, PROBLEM_PGS_MOVING}},
    {PROBLEM_CLASS_CROWDED, false, {NODE_FAILURES}},
    {PROBLEM_HOLDERS_UNAVAILABLE, false, {PROBLEM_PGS_UNAVAILABLE}},
    {PROBLEM_NODE_KEEPS_CHUNKS, false, {PROBLEM_DATA_LOST, PROBLEM_STRIPES_UNREADABLE, PROBLEM_NODE_FULL}},
    {PROBLEM_NODE_RESERVE_SPENT, true, {NODE_FAILURES}},
    {PROBLEM_REPLICAS_SPILLED, false, {NODE_FAILURES}},
    {PROBLEM_REPLICATION_BLOCKED, true, {NODE_FAILURES, PROBLEM_NODE_FULL, PROBLEM_NODE_NEARLY_FULL, PROBLEM_NODE_CORRUPT}},
    {PROBLEM_BACKUP_STALE, false, {NODE_FAILURES, PROBLEM_NODE_FULL}},
    {PROBLEM_LOG_STALE, false, {NODE_FAILURES, PROBLEM_NODE_FULL, PROBLEM_BACKUP_STALE}},
};

bool report_same_subject(const struct status_subject *a, const struct status_subject *b)
{
    return a->kind == b->kind && a->id == b->id && strcmp(a->name ? a->name : "", b->name ? b->name : "") == 0;
}

bool report_is_cause_of(const struct report *r, const struct status_problem *cause, const struct status_problem *p)
{
    if (!p->cause.present || p->cause.code != cause->code)
        return false;
    STATUS_FOREACH(q, r->problems) {
        if (!q->cause.present && q->code == cause->code && report_same_subject(&p->cause.subject, &q->subject))
            return q == cause;
    }
    return false;
}

struct search {
    const struct report *r;
    const struct status_problem *first, *end;
};

/* The first problem with one of the @codes, which end with 0, that can be the cause of @p. With @about, it must have that subject. */
static const struct status_problem *find(const struct search *s, const struct status_problem *p, const enum problem_code *codes,
                                         const struct status_subject *about)
{
    for (size_t i = 0; i < CAUSES_MAX && codes[i]; i++) {
        for (const struct status_problem *c = s->first; c < s->end && c->severity >= p->severity; c++) {
            if (c != p && c->code == codes[i] && (!about || report_same_subject(&c->subject, about)))
                return c;
        }
    }
    return NULL;
}

#define CODES(...) ((const enum problem_code[CAUSES_MAX]){__VA_ARGS__})

static const char *endpoint_of(const struct meta_status *leader, const struct status_problem *p)
{
    const struct status_member *m = p->subject.kind == SUBJECT_META ? status_find_member(&leader->members, p->subject.id) : NULL;
    const struct status_node *n = p->subject.kind == SUBJECT_STORAGE ? status_find_node(leader, p->subject.id) : NULL;

    return m ? m->endpoint : n ? n->endpoint : NULL;
}

static bool on_one_host(const struct meta_status *leader, const struct status_problem *a, const struct status_problem *b)
{
    const char *x = endpoint_of(leader, a), *y = endpoint_of(leader, b);

    return x && y && endpoint_same_host(x, y);
}

/* The daemons of a host share its key file and its clock. Returns the first other problem with @code there. */
static const struct status_problem *first_on_host(const struct search *s, const struct status_problem *p, enum problem_code code)
{
    for (const struct status_problem *c = s->first; c < (code == p->code ? p : s->end); c++) {
        if (c->code == code && on_one_host(s->r->leader, c, p))
            return c;
    }
    return NULL;
}

/* A client that is cut off fails to reach every node. */
static const struct status_problem *first_with_advice(const struct search *s, const struct status_problem *p)
{
    for (const struct status_problem *c = s->first; c < p; c++) {
        if (c->code == p->code && strcmp(c->cure, p->cure) == 0)
            return c;
    }
    return NULL;
}

static bool asks_for_class_disks(const struct status_problem *p)
{
    return strncmp(p->cure, CURE_CLASS_DISKS_START, strlen(CURE_CLASS_DISKS_START)) == 0;
}

/* The full disks of a class are shown as its fill level, or else as its stalled migration. */
static const struct status_problem *full_class(const struct search *s, const struct status_problem *p)
{
    const struct status_problem *stalled = NULL;

    for (const struct status_problem *c = s->first; c < s->end && c->severity >= p->severity; c++) {
        if (!asks_for_class_disks(c))
            continue;
        if (c->code == PROBLEM_CLUSTER_FULL)
            return c;
        if (c->code == PROBLEM_MIGRATION_STALLED && p->code != c->code && !stalled)
            stalled = c;
    }
    return stalled;
}

/* The nodes at both ends report a broken link. */
static const struct status_problem *first_with_link(const struct search *s, const struct status_problem *p)
{
    for (const struct status_problem *c = s->first; c < p; c++) {
        if (c->code == PROBLEM_NODE_LINK_DOWN && c->subject.id == p->node && c->node == p->subject.id)
            return c;
    }
    return NULL;
}

/* Only one of the nodes at an address can be up. */
static const struct status_problem *shared_address(const struct search *s, const struct status_node *n)
{
    for (const struct status_problem *c = s->first; c < s->end; c++) {
        const char *endpoint = c->code == PROBLEM_NODE_SAME_ADDRESS ? endpoint_of(s->r->leader, c) : NULL;

        if (endpoint && strcmp(endpoint, n->endpoint) == 0)
            return c;
    }
    return NULL;
}

/* The daemons of a machine that has stopped are one problem, which is that of the first. */
static const struct status_problem *first_on_silent_machine(const struct search *s, const struct status_problem *p)
{
    for (const struct status_problem *c = s->first; c < p; c++) {
        if ((c->code == PROBLEM_SERVER_DOWN || c->code == PROBLEM_NODE_DOWN) && on_one_host(s->r->leader, c, p))
            return report_machine_responds(s->r->leader, endpoint_of(s->r->leader, p)) ? NULL : c;
    }
    return NULL;
}

/* The verdict names the daemon that is to blame, if there is one. */
static const struct status_problem *cause_of_risk(const struct search *s, const struct status_problem *p)
{
    const struct tolerance *t = &s->r->tolerance;
    const struct status_subject server = {.kind = SUBJECT_META, .id = t->server};
    const struct status_problem *c = NULL;

    if (t->node) {
        c = find(s, p, CODES(NODE_FAILURES, PROBLEM_NODE_UNREACHABLE, PROBLEM_NODE_FULL), &p->subject);
        c = c ? c : find(s, p, CODES(PROBLEM_NODE_CORRUPT, PROBLEM_NODE_LACKS_FRAGMENTS, PROBLEM_NODE_CATCHING_UP), &p->subject);
    }
    if (t->server) {
        c = find(s, p, CODES(PROBLEM_SERVER_DOWN, PROBLEM_SERVER_DISK_HUNG, PROBLEM_SERVER_FAILED, PROBLEM_SERVER_FULL,
                             PROBLEM_SERVER_UNREACHABLE, PROBLEM_SERVER_UNRESOLVED, PROBLEM_SERVER_MISDIRECTED), &server);
        c = c ? c : find(s, p, CODES(PROBLEM_SERVER_LINK_DOWN, PROBLEM_SERVER_REBUILDING, PROBLEM_SERVER_LAGGING), &server);
    }
    if (!c && t->cause == PROBLEM_PGS_MOVING)
        c = find(s, p, CODES(PROBLEM_REPLICATION_BLOCKED), NULL);
    return c || !t->cause ? c : find(s, p, CODES(t->cause), NULL);
}

/* A cluster that lacks space only beside one disk, which other data has filled, needs neither new disks nor deletions. */
static const struct status_problem *cause_of_fill(const struct search *s, const struct status_problem *p)
{
    const struct status_growth *growth = &s->r->leader->capacity.to_relieve;
    const struct status_node *n = growth->disks.n == 1 ? status_find_node(s->r->leader, growth->disks.items[0].beside) : NULL;

    if (!p->subject.name && s->r->class_fills_cluster)
        return find(s, p, CODES(PROBLEM_CLUSTER_FULL),
                    &(struct status_subject){.kind = SUBJECT_CLUSTER, .name = s->r->class_fills_cluster});
    if (!n || !n->crowded || p->subject.name) /* That is the name of a storage class. */
        return NULL;
    return find(s, p, CODES(PROBLEM_NODE_FULL, PROBLEM_NODE_NEARLY_FULL), &(struct status_subject){.kind = SUBJECT_STORAGE, .id = n->node});
}

static const struct status_problem *direct_cause(const struct search *s, const struct status_problem *p)
{
    const struct status_node *n = p->subject.kind == SUBJECT_STORAGE ? status_find_node(s->r->leader, p->subject.id) : NULL;
    const struct status_placement *placement = &s->r->leader->placement;
    const struct status_problem *c = NULL;

    if (p->code == PROBLEM_AT_RISK)
        return cause_of_risk(s, p);
    if (p->code == PROBLEM_SERVER_KEY_FILE || p->code == PROBLEM_NODE_KEY_FILE) {
        c = first_on_host(s, p, PROBLEM_SERVER_KEY_FILE);
        return c ? c : first_on_host(s, p, p->code);
    }
    if (p->code == PROBLEM_CLUSTER_FULL)
        return cause_of_fill(s, p);
    if (p->code == PROBLEM_CLOCK_OFFSET)
        return first_on_host(s, p, p->code);
    if (p->code == PROBLEM_NODE_LINK_DOWN)
        return first_with_link(s, p);
    if (p->code == PROBLEM_NODE_CORRUPT && n && n->scrub.lost == n->scrub.unrepaired)
        return find(s, p, CODES(PROBLEM_DATA_LOST), NULL);
    if (p->code == PROBLEM_NODE_DRAINING && p->severity > SEVERITY_INFO)
        return find(s, p, CODES(placement->withheld >= placement->stuck ? PROBLEM_MOVES_WITHHELD : PROBLEM_REBUILD_PAUSED), NULL);
    if (strncmp(p->cure, CURE_AS_FOR_CLUSTER, strlen(CURE_AS_FOR_CLUSTER)) == 0)
        return find(s, p, CODES(PROBLEM_CLUSTER_FULL), &(struct status_subject){.kind = SUBJECT_CLUSTER});
    if (asks_for_class_disks(p))
        return full_class(s, p);
    if (strcmp(p->cure, CURE_SPREAD) == 0)
        return find(s, p, CODES(PROBLEM_CLASS_CROWDED), NULL);
    if (strcmp(p->cure, CURE_CLIENT_NETWORK) == 0)
        return first_with_advice(s, p);
    if (strcmp(p->cure, CURE_CLIENTS_RETRY) == 0)
        return find(s, p, CODES(PROBLEM_NODE_CATCHING_UP), &p->subject);
    if (strcmp(p->cure, CURE_NODES_DOWN) == 0)
        return find(s, p, CODES(NODE_FAILURES), NULL);
    for (const struct rule *rule = rules; rule < rules + ARRAY_SIZE(rules) && !c; rule++)
        c = rule->effect == p->code ? find(s, p, rule->causes, rule->same_subject ? &p->subject : NULL) : NULL;
    if (c || p->code != PROBLEM_NODE_DOWN)
        return c;
    c = n ? shared_address(s, n) : NULL;
    return c ? c : first_on_silent_machine(s, p);
}

void report_find_causes(struct report *r)
{
    const size_t n = MIN(r->problems.n, (size_t)LOOKED_AT_MAX);
    struct status_problem *all = r->problems.items;
    const struct search s = {r, all, n ? all + n : all};
    const struct status_problem **direct = tc_calloc(n + 1, sizeof(const struct status_problem *));

    for (size_t i = 0; i < n; i++)
        direct[i] = direct_cause(&s, &all[i]);
    for (size_t i = 0; i < n; i++) {
        const struct status_problem *root = direct[i];

        for (size_t steps = 0; root && direct[root - all]; steps++) /* The rules have no cycle, but a reply may repeat a problem. */
            root = steps < ARRAY_SIZE(rules) ? direct[root - all] : NULL;
        if (root)
            all[i].cause = (struct status_cause){.present = true, .code = root->code, .subject = root->subject};
    }
    free((void *)direct);
}
