/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Words the overall result of `tercet status` (report.h). The headline is its first line, which says what the state of the cluster means
 * for the user's data and then gives the cause. The verdict is the short form: healthy, not redundant, or problems. This file also adds the
 * verdict and the fault tolerance to JSON documents. It runs no checks and prints nothing.
 */
#include "admin/report.h"

#define ALL_DATA "All data"

static char *without_leader(const struct report *r)
{
    unsigned answers = tool_status_answers(&r->s), formatted = tool_status_formatted(&r->s);

    if (report_refused(r) || (!answers && tool_status_refused(&r->s)))
        return tc_strdup("Data availability is unknown: this host is not authorized to query the cluster");
    if (!answers)
        return tc_strdup("Data is unavailable from this host: no metadata server responds");
    if (report_unreachable_leader(r))
        return tc_strdup("Data is unavailable from this host: it cannot reach the metadata leader");
    return tc_asprintf("Data is unavailable: %s", formatted ? "the metadata servers have no leader" : "the cluster is not formatted");
}

/* Describes the daemons that are down, or returns NULL if there are none. The caller frees the result. */
static char *daemons_down(const struct report *r)
{
    unsigned servers = 0, nodes = 0;

    for (unsigned k = 0; k < r->s.n; k++)
        servers += !r->s.servers[k].present && report_leader_says(r, k) && !report_only_unreachable(r, k);
    STATUS_FOREACH(n, r->leader->nodes)
        nodes += n->state == NODE_DOWN;
    if (servers && nodes)
        return tc_asprintf("%u metadata server%s and %u storage node%s are down", servers, plural(servers), nodes, plural(nodes));
    if (!servers && !nodes)
        return NULL;
    return tc_asprintf("%u %s%s down", servers + nodes, servers ? "metadata server" : "storage node",
                       servers + nodes == 1 ? " is" : "s are");
}

char *report_headline(const struct report *r)
{
    const struct status_pg_counts *pgs = &r->leader->pgs, *holders = &r->leader->holder_groups;
    bool catching_up = false;
    char *down, *line;

    if (!r->leader->present)
        return without_leader(r);
    if (r->leader->loading)
        return tc_strdup("Data is unavailable: a metadata dump is being loaded");
    if (r->leader->history == HISTORY_STATE_OUTDATED)
        return tc_strdup("Data is unavailable: the metadata is out of date");
    if (r->leader->has.history)
        return tc_strdup("Data is unavailable: the leader is waiting for the storage nodes");
    if (!pgs->total)
        return tc_strdup("Data cannot be stored yet: the cluster is waiting for storage nodes");
    STATUS_FOREACH(n, r->leader->nodes)
        catching_up = catching_up || node_may_lack_writes(n);
    down = daemons_down(r);
    if (pgs->unavailable && pgs->unavailable == pgs->undersized && !down && !holders->unavailable)
        line = tc_strdup("Data can be read, but writes are blocked: the cluster has too few storage nodes");
    else if (pgs->unavailable || holders->unavailable)
        line = tc_asprintf("%s is unavailable: %s", pgs->unavailable == pgs->total ? "Data" : "Some data",
                           down ? down : "too few storage nodes respond");
    else if (r->leader->unreadable_spans && !r->leader->losses_acknowledged)
        line = tc_strdup("Some data is unavailable: stripes have lost too many fragments");
    else if (r->problems.n && r->problems.items[0].code == PROBLEM_DATA_LOST && !r->leader->losses_acknowledged)
        line = tc_strdup("Some data is lost, and the rest is available");
    else if (pgs->full && !down)
        line = tc_strdup("Data can be read, but writes fail: disks are full");
    else if (r->problems.n && r->problems.items[0].severity == SEVERITY_ERROR)
        line = tc_strdup("Some reads or writes may fail: see the errors below");
    else if (r->leader->stores_unheard)
        line = tc_strdup("A new leader is still waiting to hear from some storage nodes");
    else if (r->unhealthy && (down || pgs->degraded || pgs->rebuilding || catching_up))
        line = tc_asprintf("All data is available, but the cluster is degraded: %s", down ? down : "some replicas are not up to date");
    else if (holders->degraded)
        line = tc_strdup("All data is available, but the cluster is degraded: some stripes lack a fragment");
    else if (r->tolerance.level == TOLERANCE_AT_RISK)
        line = tc_strdup("All data is available, but the cluster may not survive the failure of a machine");
    else if (r->tolerance.level == TOLERANCE_NOT_REDUNDANT && !r->unhealthy)
        line = tc_asprintf("All data is available, but %s", r->tolerance.text);
    else
        line = tc_asprintf("All data is available%s", r->unhealthy ? ", but there are warnings" : "");
    free(down);
    if (r->leader->losses_acknowledged && strncmp(line, ALL_DATA, strlen(ALL_DATA)) == 0) {
        down = line;
        line = tc_asprintf("Apart from acknowledged losses, a%s", down + 1);
        free(down);
    }
    return line;
}

const char *report_verdict(const struct report *r)
{
    size_t causes = 0;

    STATUS_FOREACH(p, r->problems)
        causes += p->severity > SEVERITY_INFO && !p->cause.present;
    if (r->unhealthy)
        return causes == 1 ? "1 PROBLEM" : "PROBLEMS";
    return r->tolerance.level == TOLERANCE_ONE_MACHINE ? "HEALTHY" : "NOT REDUNDANT";
}

/* The released key `healthy` and the exit status mean that nothing needs attention, which also holds without redundancy by design. */
void report_add_verdict(const struct report *r, json_t *doc)
{
    const char *verdict = r->unhealthy ? "problems" : r->tolerance.level == TOLERANCE_ONE_MACHINE ? "healthy" : "not_redundant";

    json_object_update_new(doc, json_pack("{s:b, s:s, s:{s:s, s:o}}", "healthy", !r->unhealthy, "verdict", verdict, "tolerance", "level",
                                          tolerance_name(r->tolerance.level), "summary", json_name(r->tolerance.text)));
}
