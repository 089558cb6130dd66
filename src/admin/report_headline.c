/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Words the overall result of `tercet status` (report.h). The headline is its first line, which says what the state of the cluster means
 * for the user's data and then gives the cause. The verdict is the short form: healthy, not redundant, or problems. This file also adds the
 * verdict and the fault tolerance to JSON documents. It runs no checks and prints nothing.
 */
#include <inttypes.h>
#include <string.h>

#include "admin/leader.h"
#include "admin/report.h"
#include "common/auth/own_key.h"

static char *without_leader(const struct report *r)
{
    unsigned answers = tool_status_answers(&r->s), formatted = tool_status_formatted(&r->s);

    if (!answers && (own_key_refusal() || tool_status_refused(&r->s)))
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
    const json_t *s;
    size_t i;

    for (unsigned k = 0; k < r->s.n; k++)
        servers += !r->s.docs[k] && report_leader_says(r, k) && !report_only_unreachable(r, k);
    json_array_foreach(json_object_get(r->leader, "stores"), i, s)
    {
        nodes += strcmp(json_text(s, "state", ""), "down") == 0;
    }
    if (servers && nodes)
        return tc_asprintf("%u metadata server%s and %u storage node%s are down", servers, plural(servers), nodes, plural(nodes));
    if (!servers && !nodes)
        return NULL;
    return tc_asprintf("%u %s%s down", servers + nodes, servers ? "metadata server" : "storage node",
                       servers + nodes == 1 ? " is" : "s are");
}

static bool catching_up(const json_t *leader)
{
    const json_t *s;
    size_t i;

    json_array_foreach(json_object_get(leader, "stores"), i, s)
    {
        if (json_u64(s, "behind", 0) && strcmp(json_text(s, "state", ""), "replaced") != 0)
            return true;
    }
    return false;
}

char *report_headline(const struct report *r)
{
    const json_t *pgs = json_object_get(r->leader, "pgs");
    uint64_t total = json_u64(pgs, "total", 0), unavailable = json_u64(pgs, "unavailable", 0);
    char *down, *line;

    if (!r->leader)
        return without_leader(r);
    if (json_is_true(json_object_get(r->leader, "loading")))
        return tc_strdup("Data is unavailable: a metadata dump is being loaded");
    if (json_object_get(r->leader, "history"))
        return tc_asprintf("Data is unavailable: %s", leader_is_outdated(r->leader) ? "the metadata is out of date"
                                                                                     : "the leader is waiting for the storage nodes");
    if (!total)
        return tc_strdup("Data cannot be stored yet: the cluster is waiting for storage nodes");
    down = daemons_down(r);
    if (unavailable && unavailable == json_u64(pgs, "undersized", 0) && !down)
        line = tc_strdup("Data can be read, but writes are blocked: the cluster has too few storage nodes");
    else if (unavailable)
        line = tc_asprintf("%s is unavailable: %s", unavailable == total ? "Data" : "Some data",
                           down ? down : "too few storage nodes respond");
    else if (json_u64(pgs, "full", 0) && !down)
        line = tc_strdup("Data can be read, but writes fail: disks are full");
    else if (report_severity(json_array_get(r->problems, 0)) == SEVERITY_ERROR)
        line = tc_strdup("Some reads or writes may fail: see the errors below");
    else if (json_is_true(json_object_get(r->leader, "stores_unheard")))
        line = tc_strdup("A new leader is still waiting to hear from some storage nodes");
    else if (r->unhealthy && (down || json_u64(pgs, "degraded", 0) || catching_up(r->leader)))
        line = tc_asprintf("All data is available, but the cluster is degraded: %s", down ? down : "some replicas are not up to date");
    else if (r->tolerance.level == TOLERANCE_AT_RISK)
        line = tc_strdup("All data is available, but the cluster may not survive the failure of a machine");
    else if (r->tolerance.level == TOLERANCE_NOT_REDUNDANT && !r->unhealthy)
        line = tc_asprintf("All data is available, but %s", r->tolerance.text);
    else
        line = tc_asprintf("All data is available%s", r->unhealthy ? ", but there are warnings" : "");
    free(down);
    return line;
}

const char *report_verdict(const struct report *r)
{
    if (r->unhealthy)
        return json_array_size(r->problems) == 1 ? "1 PROBLEM" : "PROBLEMS";
    return r->tolerance.level == TOLERANCE_ONE_MACHINE ? "HEALTHY" : "NOT REDUNDANT";
}

/* The released key `healthy` and the exit status mean that nothing needs attention, which also holds without redundancy by design. */
void report_add_verdict(const struct report *r, json_t *doc)
{
    const char *verdict = r->unhealthy ? "problems" : r->tolerance.level == TOLERANCE_ONE_MACHINE ? "healthy" : "not_redundant";

    json_object_update_new(doc, json_pack("{s:b, s:s, s:{s:s, s:o}}", "healthy", !r->unhealthy, "verdict", verdict, "tolerance", "level",
                                          tolerance_name(r->tolerance.level), "summary", json_name(r->tolerance.text)));
}
