/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Turns the leader's status into the problems that `tercet status` lists for storage nodes, placement groups, quotas and clients, each with
 * a severity and a suggested action (`cure` in the code). It also reports outdated metadata, a lack of fault tolerance and disabled
 * authentication, and passes on the problems that the leader words itself for snapshots, backups, replication, restores and the cluster
 * key.
 *
 * This file also has report_conclude(), which runs these checks and those of the other report_*.c files, and report_json(), which builds
 * the output of `tercet status --json`. report.h has the interface.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "admin/status_documents.h"
#include "admin/leader.h"
#include "common/base/text.h"

/* Reports quarantined files, which occupy space that the node needs for its rebuild. */
static void check_aside(struct report *r, const json_t *s, uint64_t node, const char *endpoint)
{
    uint64_t bytes = json_u64(json_object_get(s, "scrub"), "aside_bytes", 0);
    bool room = !node_has_flag(s, "full") && !node_has_flag(s, "nearly_full");
    char *cure = tc_asprintf("check its disk; once the cluster is otherwise healthy, delete the files with `tercet clean node %" PRIu64 "`",
                             node);
    char text[16];

    report_problem(r, room ? SEVERITY_INFO : SEVERITY_WARNING, cure,
                   "storage node %" PRIu64 " (%s) found corruption, restarted empty and has quarantined %s of old files", node,
                   endpoint, format_bytes(bytes, text));
    free(cure);
}

/* The suggested action for a node that is catching up. The caller frees it. */
static char *catch_up(const struct report *r)
{
    char who[128] = "";
    const json_t *s;
    size_t i, n = 0;

    json_array_foreach(json_object_get(r->leader, "stores"), i, s)
    {
        size_t len = strlen(who);

        if (strcmp(json_text(s, "state", ""), "down") == 0)
            snprintf(who + len, sizeof who - len, "%s%" PRIu64, n++ ? ", " : "", json_u64(s, "node", 0));
    }
    if (!n || !json_u64(json_object_get(r->leader, "pgs"), "unavailable", 0))
        return tc_strdup("no action is needed; it catches up automatically");
    return tc_asprintf("it cannot catch up completely until storage node%s %s %s back up", n > 1 ? "s" : "", who, n > 1 ? "are" : "is");
}

/* The caller frees the result. */
static char *down_action(const struct report *r, const json_t *s, uint64_t node, const char *endpoint)
{
    char *look = report_look_at(r, "tercet-storage", node, endpoint), *action, remove[64] = "";

    if (!json_u64(s, "pgs", 1) && !json_u64(s, "coming", 0))
        snprintf(remove, sizeof remove, ", or run `tercet node remove %" PRIu64 "`", node);
    action = tc_asprintf("%s. If its disk has failed, mount a new one at the same path and start the node%s", look, remove);
    free(look);
    return action;
}

static void check_store(struct report *r, const json_t *s)
{
    uint64_t node = json_u64(s, "node", 0), behind = json_u64(s, "behind", 0);
    const char *state = json_text(s, "state", "?"), *endpoint = json_text(s, "endpoint", "?");
    uint64_t silent = json_u64(s, "silent_ms", UINT64_MAX);
    char *cure, since[64];

    /* A node that waits with an empty directory is running, and is reported separately. */
    if ((strcmp(state, "down") == 0 || strcmp(state, "suspect") == 0) && !leader_awaits_replace(r->leader, node)) {
        cure = down_action(r, s, node, endpoint);
        if (silent < SILENT_MS_MAX)
            snprintf(since, sizeof since, "no heartbeat for %.1f s", (double)silent / 1000);
        else
            snprintf(since, sizeof since, "no heartbeat since the current leader was elected");
        report_problem(r, SEVERITY_WARNING, cure, "storage node %" PRIu64 " (%s) is %s: %s", node, endpoint, state, since);
        free(cure);
    }
    /* This is also reported for a node that is down, because it may be the cause. */
    if (node_has_flag(s, "disk_error"))
        report_problem(r, SEVERITY_WARNING, "replace the disk: stop the node, mount a new disk at the same path and start the node again",
                "storage node %" PRIu64 " (%s) reports disk errors", node, endpoint);
    if (json_u64(json_object_get(s, "scrub"), "unrepaired", 0))
        report_problem(r, SEVERITY_ERROR, "start any storage nodes that are down; if all are up, `tercet verify FILE` shows whether a file "
                       "has lost data",
                "storage node %" PRIu64 " (%s) has %" PRIu64 " corrupt chunks that cannot currently be repaired", node, endpoint,
                json_u64(json_object_get(s, "scrub"), "unrepaired", 0));
    if (json_u64(json_object_get(s, "scrub"), "aside", 0))
        check_aside(r, s, node, endpoint);
    if (behind > 0 && !node_has_flag(s, "full")) { /* A full node is behind until it has space. */
        uint64_t groups = json_u64(s, "behind_groups", 0), chunks = node_chunks_behind(s);

        cure = node_has_flag(s, "nearly_full") ? tc_strdup("it may need more free space to finish") : catch_up(r);
        if (groups)
            report_problem(r, SEVERITY_WARNING, cure, "storage node %" PRIu64 " (%s) is catching up: %" PRIu64 " placement group%s left "
                           "to check, and %" PRIu64 " chunk%s known to be outdated", node, endpoint, groups, plural(groups), chunks,
                           plural(chunks));
        else /* older releases report only the sum */
            report_problem(r, SEVERITY_WARNING, cure, "storage node %" PRIu64 " (%s) is catching up: %" PRIu64 " placement groups and "
                           "chunks left to check", node, endpoint, behind);
        free(cure);
    }
    if (json_u64(s, "mute_to", 0))
        report_problem(r, SEVERITY_WARNING, "check the network and firewall between them, and that the node's address is reachable from "
                       "other hosts", "%" PRIu64 " client%s cannot reach storage node %" PRIu64 " (%s), although it is up",
                       json_u64(s, "mute_to", 0), plural(json_u64(s, "mute_to", 0)), node, endpoint);
}

/* Reports a node that is in maintenance, being drained or drained. */
static void check_admin(struct report *r, const json_t *s)
{
    uint64_t node = json_u64(s, "node", 0), left = json_u64(s, "pgs", 0) + json_u64(s, "coming", 0);
    uint64_t stuck = json_u64(json_object_get(r->leader, "placement"), "stuck", 0);
    const char *admin = json_text(s, "admin", "in");
    char *cure = NULL;

    if (strcmp(admin, "maintenance") == 0) {
        cure = tc_asprintf("when the work is done, run `tercet node maintenance %" PRIu64 " off`", node);
        report_problem(r, SEVERITY_INFO, cure, "storage node %" PRIu64 " is in maintenance: no new data is placed on it, and its replicas "
                       "are not rebuilt elsewhere while it is down", node);
    } else if (strcmp(admin, "drain") == 0 && !left) {
        cure = tc_asprintf("remove it with `tercet node remove %" PRIu64 "`, or return it to service with `tercet node add %" PRIu64 "`",
                           node, node);
        report_problem(r, SEVERITY_INFO, cure, "storage node %" PRIu64 " is drained", node);
    } else if (strcmp(admin, "drain") == 0) {
        cure = tc_asprintf("%sfollow the progress with `tercet node drain %" PRIu64 "`, or add --cancel to stop the drain",
                           stuck ? "add a storage node, or restore one that is down, full or in maintenance; " : "", node);
        report_problem(r, stuck ? SEVERITY_WARNING : SEVERITY_INFO, cure, "storage node %" PRIu64 " is being drained: %" PRIu64 " "
                       "placement groups left%s", node, left, stuck ? ", some of which have no node to move to" : "");
    }
    free(cure);
}

/* Reports nodes on the system disk, but only if others have their own disks, which suggests a forgotten mount. */
static void check_disks(struct report *r, const json_t *stores)
{
    const json_t *s;
    size_t i, own = 0;

    json_array_foreach(stores, i, s)
    {
        own += strcmp(json_text(s, "state", ""), "up") == 0 && !node_has_flag(s, "system_disk");
    }
    json_array_foreach(stores, i, s)
    {
        if (own && strcmp(json_text(s, "state", ""), "up") == 0 && node_has_flag(s, "system_disk"))
            report_problem(r, SEVERITY_INFO, "if it should have a dedicated disk, drain the node, mount the disk and restart the node",
                           "storage node %" PRIu64 " (%s) stores its data on the system disk", json_u64(s, "node", 0),
                           json_text(s, "endpoint", "?"));
    }
}

static void check_stores(struct report *r)
{
    static const char *const said[] = {"newcomers", "unreachable"}; /* problems that the leader words itself */
    json_t *same = same_address(json_object_get(r->leader, "stores"));
    const json_t *stores = json_object_get(r->leader, "stores"), *pgs = json_object_get(r->leader, "pgs"), *s;
    uint64_t n = json_u64(r->leader, "n", 0), unclean = json_u64(r->leader, "unclean", 0), newest = 0;
    uint64_t undersized = json_u64(pgs, "undersized", 0), degraded = json_u64(pgs, "degraded", 0) - json_u64(pgs, "incomplete", 0);
    size_t i, present = 0, absent = 0;

    if (json_is_true(json_object_get(r->leader, "refuses_new")))
        report_problem(r, SEVERITY_ERROR, "free up space on those disks; deleting files in Tercet helps if storage nodes share the disks",
                       "files, directories and links cannot be created: too many metadata servers have full disks");
    json_array_foreach(stores, i, s)
    {
        if (strcmp(json_text(s, "state", ""), "replaced") == 0)
            continue;
        present++;
        absent += strcmp(json_text(s, "state", ""), "up") != 0;
        check_store(r, s);
        check_admin(r, s);
        newest = MAX(newest, json_u64(s, "map_epoch", 0));
    }
    if (newest > json_u64(r->leader, "map_epoch", UINT64_MAX)) /* Only a leader of an earlier release lets it come to this. */
        report_problem(r, SEVERITY_ERROR, "unmount all clients, run `tercet meta dump FILE`, and load the dump into empty metadata servers "
                       "while the storage nodes are running",
                       "the metadata is out of date: storage nodes have a newer cluster map than the metadata servers");
    json_array_foreach(same, i, s)
    {
        report_problem(r, SEVERITY_WARNING, json_text(s, "cure", ""), "%s", json_text(s, "what", ""));
    }
    json_decref(same);
    check_disks(r, stores);
    for (size_t k = 0; k < ARRAY_SIZE(said); k++) {
        json_array_foreach(json_object_get(r->leader, said[k]), i, s)
        {
            report_problem(r, SEVERITY_WARNING, json_text(s, "cure", ""), "%s", json_text(s, "what", ""));
        }
    }
    if (json_u64(pgs, "total", 0) == 0)
        report_problem(r, SEVERITY_ERROR, "start the remaining storage nodes; until then, files can be created but not written",
                "only %zu of %" PRIu64 " required storage nodes have registered, so no data can be stored yet", present, n);
    if (undersized)
        report_problem(r, SEVERITY_ERROR, "add servers with `tercet join`; the data can be read in the meantime",
                       "%" PRIu64 " of %" PRIu64 " placement groups have too few replicas to accept writes", undersized,
                       json_u64(pgs, "total", 0));
    if (json_u64(pgs, "unavailable", 0) > undersized)
        report_problem(r, SEVERITY_ERROR, "start the storage nodes that are down; until then, reads and writes of the affected data are "
                       "blocked. If their disks are permanently lost, `tercet recover` shows how to continue without them",
                "%" PRIu64 " of %" PRIu64 " placement groups have no quorum", json_u64(pgs, "unavailable", 0) - undersized,
                json_u64(pgs, "total", 0));
    if (degraded > 0 && !json_is_true(json_object_get(r->leader, "stores_unheard")))
        report_problem(r, SEVERITY_WARNING, present < n ? "add servers with `tercet join` before another one fails"
                                            : absent    ? "start or replace the storage nodes that are down before another one fails"
                                                        : "they are rebuilt automatically if enough servers have free space",
                "%" PRIu64 " of %" PRIu64 " placement groups are degraded (missing a replica)", degraded,
                json_u64(pgs, "total", 0));
    if (json_u64(pgs, "moving", 0) > 0)
        report_problem(r, SEVERITY_WARNING, json_u64(json_object_get(r->leader, "placement"), "stalled", 0)
                           ? "some of the new nodes are short of space; the copying completes once they have enough"
                           : "no action is needed; the data is copied in the background",
                       "%" PRIu64 " placement groups are moving to other storage nodes",
                json_u64(pgs, "moving", 0));
    if (unclean > 0)
        report_problem(r, SEVERITY_INFO,
                       "no action is needed; the replicas are reconciled in the background, and read-write mounts can use the files "
                       "in the meantime",
                "%" PRIu64 " files are unclean: a client disconnected while writing to them", unclean);
}

#define MOUNT_ASLEEP_MS 3600000u /* a client that is silent for longer is not reported, unless it was writing */

static void check_quotas(struct report *r)
{
    const json_t *q;
    size_t i;

    json_array_foreach(json_object_get(r->leader, "quotas_over"), i, q)
        report_problem(r, SEVERITY_INFO, json_text(q, "cure", ""), "%s", json_text(q, "what", "a quota is full"));
}

/* The leader reports the problems of the feature under @key itself. */
static void check_feature(struct report *r, const char *key)
{
    const json_t *p;
    size_t i;

    json_array_foreach(json_object_get(json_object_get(r->leader, key), "problems"), i, p)
        report_problem(r, strcmp(json_text(p, "severity", ""), "info") == 0 ? SEVERITY_INFO : SEVERITY_WARNING, json_text(p, "cure", ""),
                       "%s", json_text(p, "what", ""));
}

static void check_sessions(struct report *r)
{
    const json_t *s;
    size_t i;

    json_array_foreach(json_object_get(r->leader, "silent_sessions"), i, s)
    {
        const char *name = json_text(s, "client", "?");
        char *client;

        if (json_u64(s, "writing", 0) == 0 && json_u64(s, "silent_ms", 0) > MOUNT_ASLEEP_MS)
            continue;
        if (json_is_true(json_object_get(s, "locked_out"))) /* It is reported with the cluster key. */
            continue;
        client = text_quote(name, strlen(name));
        report_problem(r, SEVERITY_INFO, "no action is needed: other clients can take over its files, and its session expires after 7 "
                       "days. A client that is only suspended keeps its unwritten data",
                "client %s has not responded for %" PRIu64 " s; it had %" PRIu64 " files open for writing", client,
                json_u64(s, "silent_ms", 0) / 1000, json_u64(s, "writing", 0));
        free(client);
    }
    json_array_foreach(json_object_get(r->leader, "fenced_clients"), i, s)
    {
        char *client = text_quote(json_is_string(s) ? json_string_value(s) : "", json_string_length(s));

        report_problem(r, SEVERITY_INFO, "stop its applications, and then unmount it and mount it again, or restart it",
                       "client %s is read-only because it was evicted or has lost a lock", client);
        free(client);
    }
}

/* Such a leader takes no heartbeats, so what it says about the storage nodes means nothing. */
static bool check_history(struct report *r)
{
    if (leader_is_outdated(r->leader))
        report_problem(r, SEVERITY_ERROR, OUTDATED_ACTION,
                       "the metadata is out of date: the storage nodes have seen later changes, as after "
                       "a system disk was restored from an image. Nothing is served until it has been recovered");
    else if (json_object_get(r->leader, "history"))
        report_problem(r, SEVERITY_ERROR, "start the storage nodes; without them, the leader resumes 30 seconds after its election",
                       "the metadata servers have restarted, and are waiting to compare their metadata with the storage nodes");
    return !json_object_get(r->leader, "history");
}

void report_conclude(struct report *r)
{
    r->leader = r->s.leader < 0 ? NULL : r->s.docs[r->s.leader];
    r->tolerance = tolerance_of(r->leader, &r->s);
    report_members(r);
    if (r->leader && check_history(r)) {
        report_space(r);
        check_stores(r);
        if (r->tolerance.level == TOLERANCE_AT_RISK)
            report_problem(r, SEVERITY_WARNING, r->tolerance.action, "%s", r->tolerance.text);
        check_sessions(r);
        check_quotas(r);
        check_feature(r, "snapshots");
        check_feature(r, "backup");
        check_feature(r, "replication");
        check_feature(r, "salvage");
        check_feature(r, "cluster_key");
        if (json_is_true(json_object_get(r->leader, "open_to_all")))
            report_problem(r, SEVERITY_INFO, "enable authentication, which needs no downtime: see `tercet key --help`",
                           "authentication is disabled: anyone who can reach the cluster's ports can read and modify all data");
    }
}

json_t *report_json(const struct report *r)
{
    json_t *o = json_object(), *members = json_array();

    for (unsigned i = 0; i < r->s.n; i++) {
        json_t *m = json_pack("{s:I, s:s, s:b}", "id", (json_int_t)report_member_id(r, i), "endpoint",
                              r->m->endpoints[i], "answers", r->s.docs[i] != NULL);

        if (r->s.docs[i])
            json_object_set_new(m, "status", json_copy(r->s.docs[i]));
        else
            json_object_set_new(m, "error", json_string(tc_strerror(r->s.answers[i].status)));
        json_object_del(json_object_get(m, "status"), "replica_sets"); /* thousands of lines in a large cluster */
        json_array_append_new(members, m);
    }
    report_add_verdict(r, o);
    json_object_set(o, "problems", r->problems);
    json_object_set_new(o, "leader", r->leader ? json_integer((json_int_t)json_u64(r->leader, "id", 0)) : json_null());
    json_object_set_new(o, "members", members);
    json_object_set_new(o, "clocks", report_clocks_json(r));
    return o;
}
