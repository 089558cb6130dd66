/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Turns the collected facts (metrics.h) into the metric families for the cluster as a whole (health, capacity, files, quotas, snapshots,
 * backups and mirrors), the metadata servers and the storage nodes. The JSON format also gets a summary. docs/reference/metrics.md lists
 * all families.
 */
#include "admin/metrics.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "admin/status_documents.h"

#define ID_SIZE 24

static const char *id_text(uint64_t id, char out[ID_SIZE])
{
    snprintf(out, ID_SIZE, "%" PRIu64, id);
    return out;
}

/* ---- the cluster as a whole ---- */

static void build_info(struct metrics *m, const json_t *members)
{
    const json_t *e, *f;
    size_t i, k;

    metrics_family(m, "build_info", METRIC_GAUGE, "1 for each version that metadata servers are running.");
    json_array_foreach(members, i, e)
    {
        const char *version = json_text(json_object_get(e, "status"), "version", NULL);

        for (k = 0; k < i && version; k++) {
            f = json_object_get(json_array_get(members, k), "status");
            if (strcmp(json_text(f, "version", ""), version) == 0)
                version = NULL;
        }
        if (version)
            metrics_value(m, LABELS("version", version), 1);
    }
}

static void health(struct metrics *m, const json_t *status)
{
    static const char *const severities[] = {"info", "warning", "error"};
    const char *level = json_text(json_object_get(status, "tolerance"), "level", "");
    const json_t *p;
    size_t i;

    metrics_family(m, "healthy", METRIC_GAUGE, "1 if tercet status reports no error or warning.");
    metrics_value(m, NO_LABELS, json_is_true(json_object_get(status, "healthy")));
    metrics_family(m, "fault_tolerant", METRIC_GAUGE, "1 if the filesystem stays available whichever one machine fails right now.");
    metrics_value(m, NO_LABELS, strcmp(level, tolerance_name(TOLERANCE_ONE_MACHINE)) == 0);
    metrics_family(m, "redundancy_expected", METRIC_GAUGE, "0 if the cluster was set up without redundancy, such as on a single machine.");
    metrics_value(m, NO_LABELS, strcmp(level, tolerance_name(TOLERANCE_NOT_REDUNDANT)) != 0);
    metrics_family(m, "problems", METRIC_GAUGE, "Number of problems that tercet status reports, by severity.");
    for (size_t k = 0; k < ARRAY_SIZE(severities); k++) {
        unsigned n = 0;

        json_array_foreach(json_object_get(status, "problems"), i, p)
            n += strcmp(json_text(p, "severity", ""), severities[k]) == 0;
        metrics_value(m, LABELS("severity", severities[k]), n);
    }
}

static void capacity(struct metrics *m, const json_t *space)
{
    static const struct {
        const char *key, *name, *help;
        double divisor;
    } rows[] = {
        {"usable", "usable_bytes", "File data that fits with full redundancy once the placement is balanced.", 1},
        {"available", "available_bytes", "File data that can still be written with full redundancy, as df shows it.", 1},
        {"stranded", "stranded_bytes", "Disk space that cannot be used, because there is no space for the other replicas.", 1},
        {"percent_full", "fill_ratio", "Part of the usable capacity that is in use, not counting the trash.", 100},
    };

    for (size_t i = 0; i < ARRAY_SIZE(rows); i++) {
        metrics_family(m, rows[i].name, METRIC_GAUGE, rows[i].help);
        if (json_object_get(space, rows[i].key))
            metrics_value(m, NO_LABELS, (double)json_u64(space, rows[i].key, 0) / rows[i].divisor);
    }
}

static void files(struct metrics *m, const json_t *leader)
{
    static const struct {
        const char *key, *name, *help;
    } rows[] = {
        {"inodes", "files", "Number of files, directories and symbolic links."},
        {"bytes", "file_bytes", "Size of all file data, before replication."},
        {"unclean", "unclean_files", "Files that need recovery because a client was lost while writing them."},
        {"sessions", "mounts", "Client sessions, including mounts and gateways."},
        {"leases", "leases", "Leases that the leader has granted."},
    };
    const json_t *over = json_object_get(leader, "quotas_over"), *q;
    unsigned full = 0, soft = 0;
    size_t at;
    static const char *const states[] = {"healthy", "degraded", "moving", "unavailable"};

    for (size_t i = 0; i < ARRAY_SIZE(rows); i++) {
        metrics_family(m, rows[i].name, METRIC_GAUGE, rows[i].help);
        if (json_object_get(leader, rows[i].key))
            metrics_value(m, NO_LABELS, (double)json_u64(leader, rows[i].key, 0));
    }
    json_array_foreach(over, at, q)
    {
        full += json_is_true(json_object_get(q, "full"));
        soft += json_is_false(json_object_get(q, "full"));
    }
    metrics_family(m, "quotas_over", METRIC_GAUGE, "Directories whose quota is full, or that are over their soft limit; at most 20.");
    metrics_value(m, LABELS("limit", "hard"), full);
    metrics_value(m, LABELS("limit", "soft"), soft);
    metrics_family(m, "groups", METRIC_GAUGE, "Placement groups by state; unavailable groups have no quorum.");
    for (size_t i = 0; i < ARRAY_SIZE(states) && leader; i++)
        metrics_value(m, LABELS("state", states[i]), (double)json_u64(json_object_get(leader, "pgs"), states[i], 0));
}

static void snapshots(struct metrics *m, const json_t *leader)
{
    static const struct {
        const char *key, *name, *help;
    } rows[] = {
        {"count", "snapshots", "Number of snapshots in the cluster; the limit is 4095."},
        {"bytes", "snapshot_bytes", "Estimated size of the deleted and overwritten data that snapshots hold, before replication."},
    };
    const json_t *facts = json_object_get(leader, "snapshots");

    for (size_t i = 0; i < ARRAY_SIZE(rows); i++) {
        metrics_family(m, rows[i].name, METRIC_GAUGE, rows[i].help);
        if (json_object_get(facts, rows[i].key))
            metrics_value(m, NO_LABELS, (double)json_u64(facts, rows[i].key, 0));
    }
}

static void mirrors(struct metrics *m, const json_t *leader)
{
    static const struct {
        const char *key, *name, *help;
    } flags[] = {
        {"late", "mirror_late", "1 if a mirror is three of its intervals behind."},
        {"run_failed", "mirror_run_failed", "1 if the last run of a mirror failed or did not copy everything."},
        {"verify_failed", "mirror_verify_failed", "1 if a verification of a mirror failed and none has passed since."},
    };
    const json_t *list = json_object_get(json_object_get(leader, "snapshots"), "mirrors"), *o;
    size_t i;

    metrics_family(m, "mirror_lag_seconds", METRIC_GAUGE, "Age of a mirror's copy, or the time since it was added if it has none yet.");
    json_array_foreach(list, i, o)
        metrics_value(m, LABELS("mirror", json_text(o, "name", ""), "directory", json_text(o, "directory", "")),
                      (double)json_u64(o, "lag_s", 0));
    for (size_t k = 0; k < ARRAY_SIZE(flags); k++) {
        metrics_family(m, flags[k].name, METRIC_GAUGE, flags[k].help);
        json_array_foreach(list, i, o)
            metrics_value(m, LABELS("mirror", json_text(o, "name", ""), "directory", json_text(o, "directory", "")),
                          json_is_true(json_object_get(o, flags[k].key)));
    }
}

static void backup(struct metrics *m, const json_t *leader)
{
    const json_t *facts = json_object_get(leader, "backup");

    metrics_family(m, "backup_age_seconds", METRIC_GAUGE, "Age of the newest metadata backup. It keeps growing while nothing changes.");
    if (json_object_get(facts, "age_s"))
        metrics_value(m, NO_LABELS, (double)json_u64(facts, "age_s", 0));
    metrics_family(m, "backup_copies", METRIC_GAUGE, "Storage nodes that are up and hold the newest metadata backup.");
    if (facts)
        metrics_value(m, NO_LABELS, (double)json_u64(facts, "copies", 0));
    metrics_family(m, "backup_stale", METRIC_GAUGE, "1 if the metadata has changed and its backup is overdue.");
    if (facts)
        metrics_value(m, NO_LABELS, json_is_true(json_object_get(facts, "stale")));
}

/* ---- metadata servers ---- */

static const json_t *stats_of(const json_t *member)
{
    return json_object_get(json_object_get(member, "status"), "stats");
}

static void members(struct metrics *m, const json_t *status, const json_t *leader)
{
    const json_t *list = json_object_get(status, "members"), *e;
    char id[ID_SIZE];
    size_t i;

    metrics_family(m, "member_up", METRIC_GAUGE, "1 if the metadata server is reachable.");
    json_array_foreach(list, i, e)
        metrics_value(m, LABELS("member", id_text(json_u64(e, "id", 0), id)), json_is_true(json_object_get(e, "answers")));
    metrics_family(m, "member_leads", METRIC_GAUGE, "1 if the metadata server is the leader.");
    json_array_foreach(list, i, e)
        metrics_value(m, LABELS("member", id_text(json_u64(e, "id", 0), id)), leader && json_u64(e, "id", 0) == json_u64(leader, "id", 0));
    metrics_family(m, "member_behind_entries", METRIC_GAUGE, "Raft log entries by which the metadata server lags behind the leader.");
    json_array_foreach(json_object_get(leader, "members"), i, e)
        metrics_value(m, LABELS("member", id_text(json_u64(e, "id", 0), id)), (double)json_u64(e, "lag", 0));
    metrics_family(m, "member_requests_total", METRIC_COUNTER, "Requests served by the metadata server.");
    json_array_foreach(list, i, e)
    {
        const json_t *requests = json_object_get(stats_of(e), "requests");

        id_text(json_u64(e, "id", 0), id);
        for (unsigned k = 0; requests && k < 2; k++)
            metrics_value(m, LABELS("member", id, "kind", k ? "mutation" : "read"), (double)json_u64(requests, k ? "mutation" : "read", 0));
    }
    metrics_family(m, "elections_total", METRIC_COUNTER, "Elections won by the metadata server.");
    json_array_foreach(list, i, e)
    {
        if (stats_of(e))
            metrics_value(m, LABELS("member", id_text(json_u64(e, "id", 0), id)), (double)json_u64(stats_of(e), "elections", 0));
    }
    metrics_family(m, "member_commit_seconds", METRIC_HISTOGRAM,
                   "Latency of a metadata change, from its proposal by the leader until it is applied.");
    json_array_foreach(list, i, e)
    {
        struct stats_hist h = facts_hist(json_object_get(stats_of(e), "commit_seconds"));

        if (stats_of(e))
            metrics_hist(m, LABELS("member", id_text(json_u64(e, "id", 0), id)), &h);
    }
}

static void syncs(struct metrics *m, const json_t *status, const json_t *stores)
{
    const char *node;
    const json_t *e;
    char server[40];
    json_t *s;
    size_t i;

    metrics_family(m, "sync_seconds", METRIC_HISTOGRAM, "Latency of writing and syncing (fdatasync) the server's journal.");
    json_array_foreach(json_object_get(status, "members"), i, e)
    {
        struct stats_hist h = facts_hist(json_object_get(stats_of(e), "sync_seconds"));

        snprintf(server, sizeof server, "meta-%" PRIu64, json_u64(e, "id", 0));
        if (stats_of(e))
            metrics_hist(m, LABELS("server", server), &h);
    }
    json_object_foreach((json_t *)stores, node, s)
    {
        struct stats_hist h = facts_hist(json_object_get(json_object_get(s, "stats"), "sync_seconds"));

        snprintf(server, sizeof server, "storage-%.20s", node);
        if (json_object_get(s, "stats"))
            metrics_hist(m, LABELS("server", server), &h);
    }
}

/* ---- storage nodes ---- */

static double store_up(const json_t *s)
{
    const char *state = json_text(s, "state", "");

    return strcmp(state, "up") == 0 || strcmp(state, "suspect") == 0;
}

static double store_free(const json_t *s)
{
    return (double)json_u64(s, "free", 0);
}

static double store_capacity(const json_t *s)
{
    return (double)json_u64(s, "capacity", 0);
}

static double store_used(const json_t *s)
{
    return (double)json_u64(s, "used", 0);
}

static double store_behind(const json_t *s)
{
    return (double)node_chunks_behind(s);
}

static double store_unrepaired(const json_t *s)
{
    return (double)json_u64(json_object_get(s, "scrub"), "unrepaired", 0);
}

static double store_scrub(const json_t *s)
{
    return (double)json_u64(json_object_get(s, "scrub"), "permille", 0) / 1000;
}

static double store_scrub_end(const json_t *s)
{
    return (double)json_u64(json_object_get(s, "scrub"), "scrubbed", 0) / (double)NS_PER_S;
}

static bool counts(const json_t *s) /* A replaced node shares its number with its successor. */
{
    return strcmp(json_text(s, "state", ""), "replaced") != 0;
}

static void stores_by_leader(struct metrics *m, const json_t *list)
{
    static const struct {
        const char *name, *help;
        double (*value)(const json_t *s);
    } rows[] = {
        {"store_up", "1 if the leader receives heartbeats from the storage node.", store_up},
        {"store_capacity_bytes", "Capacity of the storage node's disk.", store_capacity},
        {"store_free_bytes", "Free space available for data on the storage node.", store_free},
        {"store_used_bytes", "File data stored on the storage node.", store_used},
        {"store_behind_chunks", "Chunks that are out of date on the storage node.", store_behind},
        {"store_unrepaired_chunks", "Corrupt chunks that cannot currently be repaired.", store_unrepaired},
        {"store_scrub_ratio", "Progress of the running scrub, from 0 to 1; 0 if none is running.", store_scrub},
        {"store_scrub_end_timestamp_seconds", "Time at which the last full scrub completed; 0 if none has.", store_scrub_end},
    };
    char node[ID_SIZE];
    const json_t *s;
    size_t i;

    for (size_t k = 0; k < ARRAY_SIZE(rows); k++) {
        metrics_family(m, rows[k].name, METRIC_GAUGE, rows[k].help);
        json_array_foreach(list, i, s)
        {
            if (counts(s))
                metrics_value(m, LABELS("node", id_text(json_u64(s, "node", 0), node), "zone", json_text(s, "zone", "")),
                              rows[k].value(s));
        }
    }
    metrics_family(m, "store_damaged_blocks_total", METRIC_COUNTER, "Corrupt blocks found and repaired on the storage node.");
    json_array_foreach(list, i, s)
    {
        id_text(json_u64(s, "node", 0), node);
        for (unsigned k = 0; k < 2 && counts(s); k++)
            metrics_value(m, LABELS("node", node, "result", k ? "repaired" : "found"),
                          (double)json_u64(json_object_get(s, "scrub"), k ? "repaired" : "found", 0));
    }
}

static void stores_by_themselves(struct metrics *m, json_t *stores)
{
    static const struct {
        const char *name, *key, *help;
    } rows[] = {
        {"store_read_bytes_total", "read_bytes", "Bytes that clients read from the storage node."},
        {"store_written_bytes_total", "written_bytes", "Bytes that clients wrote to the storage node."},
    };
    const char *node;
    json_t *s;

    metrics_family(m, "store_request_seconds", METRIC_HISTOGRAM, "Latency of client requests on the storage node, from arrival to reply.");
    json_object_foreach(stores, node, s)
    {
        const json_t *seconds = json_object_get(json_object_get(s, "stats"), "request_seconds");
        struct stats_hist read = facts_hist(json_object_get(seconds, "read")), write = facts_hist(json_object_get(seconds, "write"));

        if (!seconds)
            continue;
        metrics_hist(m, LABELS("node", node, "op", "read"), &read);
        metrics_hist(m, LABELS("node", node, "op", "write"), &write);
    }
    for (size_t k = 0; k < ARRAY_SIZE(rows); k++) {
        metrics_family(m, rows[k].name, METRIC_COUNTER, rows[k].help);
        json_object_foreach(stores, node, s)
        {
            if (json_object_get(s, "stats"))
                metrics_value(m, LABELS("node", node), (double)json_u64(json_object_get(s, "stats"), rows[k].key, 0));
        }
    }
}

/* A few key figures for the JSON format. The totals start at the election of the current leader. */
static json_t *summary(const json_t *leader, const json_t *facts)
{
    uint64_t ops = 0, errors = 0, used = json_u64(json_object_get(leader, "capacity"), "used", 0), bytes = json_u64(leader, "bytes", 0);
    json_t *mean = json_object();
    struct mount_stats s;

    if (!facts_all_mounts(facts, &s))
        s = (struct mount_stats){0};
    for (unsigned i = 0; i < MOUNT_OP_N; i++) {
        ops += s.ops[i];
        errors += s.errors[i];
    }
    for (unsigned k = 0; k < MOUNT_KIND_N; k++) {
        uint64_t n = stats_count(&s.seconds[k]);

        if (n)
            json_object_set_new(mean, mount_kind_names[k], json_real((double)s.seconds[k].sum / (double)n / (double)NS_PER_S));
    }
    return json_pack("{s:I,s:I,s:f,s:o,s:{s:I,s:I,s:I,s:f}}", "operations", (json_int_t)ops, "errors", (json_int_t)errors, "success_ratio",
                     ops ? 1 - (double)errors / (double)ops : 1.0, "mean_seconds", mean, "replication", "n",
                     (json_int_t)json_u64(leader, "n", 0), "w", (json_int_t)json_u64(leader, "w", 0), "r",
                     (json_int_t)json_u64(leader, "r", 0), "disk_bytes_a_byte", bytes ? (double)used / (double)bytes : 0.0);
}

void metrics_cluster(struct metrics *m, const json_t *facts)
{
    const json_t *status = json_object_get(facts, "status"), *leader = facts_leader(facts);
    json_t *stores = json_object_get(facts, "stores");

    if (leader)
        metrics_document(m, "summary", summary(leader, facts));
    build_info(m, json_object_get(status, "members"));
    health(m, status);
    members(m, status, leader);
    syncs(m, status, stores);
    stores_by_leader(m, json_object_get(leader, "stores"));
    stores_by_themselves(m, stores);
    capacity(m, json_object_get(leader, "capacity"));
    files(m, leader);
    snapshots(m, leader);
    backup(m, leader);
    mirrors(m, leader);
    metrics_clocks(m, status);
    metrics_mounts(m, facts);
}
