/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Turns the collected facts (metrics.h) into the metric families for the cluster as a whole (health, capacity, files, quotas, snapshots,
 * backups and mirrors), the metadata servers, the storage nodes and their clocks. The JSON format also gets a summary.
 * docs/reference/metrics.md lists all families. A figure that a server does not report is omitted.
 */
#include "admin/metrics/metrics.h"

#include <stdio.h>
#include <string.h>

#include "admin/metrics/mount_rates.h"
#include "admin/status_documents.h"
#include "common/wire/classes.h"

#define ID_SIZE 24

static const char *id_text(const char *prefix, uint32_t id, char out[ID_SIZE])
{
    snprintf(out, ID_SIZE, "%s%u", prefix, id);
    return out;
}
#define ID(id) id_text("", id, (char[ID_SIZE]){0})
#define SERVER(storage, id) id_text((storage) ? "storage-" : "meta-", id, (char[ID_SIZE]){0})

/* A family with one sample, if its value is @known. */
static void gauge(struct metrics *m, const char *name, bool known, double value, const char *help)
{
    metrics_family(m, name, METRIC_GAUGE, help);
    if (known)
        metrics_value(m, NO_LABELS, value);
}
/* The same for a field of the status. */
#define FIELD_GAUGE(m, name, object, field, help) gauge(m, name, (object).has.field, (double)(object).field, help)

/* A family with a sample for each @item of @list for which the value is @known. */
#define EACH(m, name, type, item, list, known, labels, value, help) \
    do { \
        metrics_family(m, name, type, help); \
        STATUS_FOREACH(item, list) { \
            if (known) \
                metrics_value(m, labels, (double)(value)); \
        } \
    } while (0)

/* ---- the cluster as a whole ---- */

static void health(struct metrics *m, const struct report *r)
{
    metrics_family(m, "build_info", METRIC_GAUGE, "1 for each version that metadata servers are running.");
    for (const struct meta_status *d = r->s.servers; d < r->s.servers + r->s.n; d++) {
        const struct meta_status *first = r->s.servers;

        while (strcmp(first->version, d->version) != 0)
            first++;
        if (first == d && d->has.version)
            metrics_value(m, LABELS("version", d->version), 1);
    }
    gauge(m, "healthy", true, !r->unhealthy, "1 if tercet status reports no error or warning.");
    gauge(m, "fault_tolerant", true, r->tolerance.level == TOLERANCE_ONE_MACHINE,
          "1 if the filesystem stays available whichever one machine fails right now.");
    gauge(m, "redundancy_expected", true, r->tolerance.level != TOLERANCE_NOT_REDUNDANT,
          "0 if the cluster was set up without redundancy, such as on a single machine.");
    metrics_family(m, "problems", METRIC_GAUGE, "Number of problems that tercet status reports, by severity.");
    for (enum severity severity = SEVERITY_INFO; severity <= SEVERITY_ERROR; severity++) {
        unsigned n = 0;

        STATUS_FOREACH(p, r->problems)
            n += p->severity == severity;
        metrics_value(m, LABELS("severity", severity_words[severity]), n);
    }
}

static void groups(struct metrics *m, const char *name, const struct status_pg_counts *c, const char *help)
{
    metrics_family(m, name, METRIC_GAUGE, help);
    metrics_value(m, LABELS("state", "healthy"), (double)c->healthy);
    metrics_value(m, LABELS("state", "degraded"), (double)c->degraded);
    metrics_value(m, LABELS("state", "moving"), (double)c->moving);
    metrics_value(m, LABELS("state", "unavailable"), (double)c->unavailable);
}

static void files(struct metrics *m, const struct meta_status *leader)
{
    const struct status_capacity *c = &leader->capacity;
    unsigned full = 0, soft = 0;

    FIELD_GAUGE(m, "usable_bytes", *c, usable, "File data that fits with full redundancy once the placement is balanced.");
    FIELD_GAUGE(m, "available_bytes", *c, available, "File data that can still be written with full redundancy, as df shows it.");
    FIELD_GAUGE(m, "stranded_bytes", *c, stranded, "Disk space that cannot be used, because there is no space for the other replicas.");
    gauge(m, "fill_ratio", c->has.percent_full, (double)c->percent_full / 100,
          "Part of the usable capacity that is in use, not counting the trash.");
    FIELD_GAUGE(m, "files", *leader, inodes, "Number of files, directories and symbolic links.");
    FIELD_GAUGE(m, "file_bytes", *leader, bytes, "Size of all file data, before replication.");
    FIELD_GAUGE(m, "unclean_files", *leader, unclean, "Files that need recovery because a client was lost while writing them.");
    FIELD_GAUGE(m, "mounts", *leader, sessions, "Client sessions, including mounts and gateways.");
    FIELD_GAUGE(m, "leases", *leader, leases, "Leases that the leader has granted.");
    STATUS_FOREACH(q, leader->quotas_over) {
        full += q->code == PROBLEM_QUOTA_FULL;
        soft += q->code == PROBLEM_QUOTA_SOFT;
    }
    metrics_family(m, "quotas_over", METRIC_GAUGE, "Directories whose quota is full, or that are over their soft limit; at most 20.");
    metrics_value(m, LABELS("limit", "hard"), full);
    metrics_value(m, LABELS("limit", "soft"), soft);
    if (leader->present)
        groups(m, "groups", &leader->pgs, "Placement groups by state; unavailable groups have no quorum.");
}

#define CLASS_GAUGE(family, field, value, help) \
    EACH(m, family, METRIC_GAUGE, c, leader->classes, c->has.field, LABELS("class", c->name), value, help)

static void classes(struct metrics *m, const struct meta_status *leader)
{
    unsigned stalled = 0;

    if (!leader->present)
        return;
    groups(m, "holder_groups", &leader->holder_groups, "Holder groups by state; unavailable groups have too few nodes up to be read.");
    CLASS_GAUGE("class_logical_bytes", logical, c->logical, "File data in the storage class, before coding and compression.");
    CLASS_GAUGE("class_stored_bytes", stored, c->stored, "Disk space that the storage class takes.");
    CLASS_GAUGE("class_saved_bytes", stored, class_saved_bytes(leader, c), "Disk space that the storage class saves over replicas.");
    CLASS_GAUGE("class_free_bytes", free, c->free, "File data that still fits into the storage class, before compression.");
    CLASS_GAUGE("class_pending_bytes", pending, c->pending + c->recoding, "File data that is due to move into the storage class.");
    metrics_family(m, "class_waiting", METRIC_GAUGE, "1 for each reason why data has not moved into the storage class yet.");
    STATUS_FOREACH(c, leader->classes) {
        stalled += c->stalled && c->id != CLASS_DEFAULT;
        for (unsigned why = 1; class_wait_words[why]; why++)
            metrics_value(m, LABELS("class", c->name, "reason", class_wait_words[why]), (c->waits & STATUS_BIT(why)) != 0);
    }
    gauge(m, "classes_stalled", true, stalled, "Storage classes into which data cannot move.");
    gauge(m, "stripes_unreadable", true, leader->unreadable_spans > 0, "1 if some stripes are known to have lost too many fragments.");
    gauge(m, "deletions_paused", true, leader->deletions_paused, "1 from a restore or recovery until tercet class resume.");
    EACH(m, "store_fragment_bytes", METRIC_GAUGE, n, leader->nodes, true, LABELS("node", ID(n->node), "zone", n->zone), n->fragment_bytes,
         "Part of the storage node's file data that is fragments of stripes.");
}

static void locks(struct metrics *m, const struct status_locks *l)
{
    FIELD_GAUGE(m, "locked_files", *l, files, "Files and versions with a running retention or a legal hold.");
    FIELD_GAUGE(m, "locked_bytes", *l, bytes, "Size of the locked files, before replication.");
    FIELD_GAUGE(m, "locked_compliance_bytes", *l, compliance_bytes, "Size of the files that nobody can unlock before their date.");
    FIELD_GAUGE(m, "lock_pending_files", *l, pending, "Files in write-once directories that are waiting to be locked.");
    gauge(m, "lock_last_expiry_timestamp_seconds", l->present, (double)l->last_expiry / (double)NS_PER_S,
          "Time at which the last retention of a file ends, or 0.");
}

#define MIRROR_GAUGE(family, field, help) \
    EACH(m, family, METRIC_GAUGE, o, leader->snapshots.mirrors, true, LABELS("mirror", o->name, "directory", o->directory), o->field, help)

static void backups(struct metrics *m, const struct meta_status *leader)
{
    FIELD_GAUGE(m, "snapshots", leader->snapshots, count, "Number of snapshots in the cluster; the limit is 4095.");
    FIELD_GAUGE(m, "snapshot_bytes", leader->snapshots, bytes,
                "Estimated size of the deleted and overwritten data that snapshots hold, before replication.");
    FIELD_GAUGE(m, "backup_age_seconds", leader->backup, age_s,
                "Age of the newest metadata backup. It keeps growing while nothing changes.");
    FIELD_GAUGE(m, "backup_copies", leader->backup, copies, "Storage nodes that are up and hold the newest metadata backup.");
    FIELD_GAUGE(m, "backup_stale", leader->backup, stale, "1 if the metadata has changed and its backup is overdue.");
    FIELD_GAUGE(m, "backup_log_copies", leader->backup, log_copies, "Storage nodes whose copy of the metadata log is up to date.");
    FIELD_GAUGE(m, "backup_log_stale", leader->backup, log_stale, "1 if too few copies of the metadata log are up to date.");
    FIELD_GAUGE(m, "rebuild_paused", leader->protection, paused, "1 if a rebuild waits in order to spare the trash or snapshots.");
    EACH(m, "early_expiry_timestamp_seconds", METRIC_GAUGE, e, leader->protection.expired_early, true, LABELS("cause", e->cause),
         (double)e->time / (double)NS_PER_S, "Time at which trash, versions or scheduled snapshots last expired early, or 0.");
    MIRROR_GAUGE("mirror_lag_seconds", lag_s, "Age of a mirror's copy, or the time since it was added if it has none yet.");
    MIRROR_GAUGE("mirror_late", late, "1 if a mirror is three of its intervals behind.");
    MIRROR_GAUGE("mirror_run_failed", run_failed, "1 if the last run of a mirror failed or did not copy everything.");
    MIRROR_GAUGE("mirror_verify_failed", verify_failed, "1 if a verification of a mirror failed and none has passed since.");
}

/* ---- metadata servers ---- */

static void members(struct metrics *m, const struct report *r)
{
    const struct meta_status_list servers = {r->s.servers, r->s.n};
#define MEMBER(d) ID(report_member_id(r, (unsigned)((d) - servers.items)))

    EACH(m, "member_up", METRIC_GAUGE, d, servers, true, LABELS("member", MEMBER(d)), d->present, "1 if the metadata server is reachable.");
    EACH(m, "member_leads", METRIC_GAUGE, d, servers, true, LABELS("member", MEMBER(d)), d == r->leader,
         "1 if the metadata server is the leader.");
    EACH(m, "member_behind_entries", METRIC_GAUGE, o, r->leader->members, true, LABELS("member", ID(o->id)), o->lag,
         "Raft log entries by which the metadata server lags behind the leader.");
    metrics_family(m, "member_requests_total", METRIC_COUNTER, "Requests served by the metadata server.");
    STATUS_FOREACH(d, servers) {
        if (!d->stats.present)
            continue;
        metrics_value(m, LABELS("member", MEMBER(d), "kind", "read"), (double)d->stats.requests.read);
        metrics_value(m, LABELS("member", MEMBER(d), "kind", "mutation"), (double)d->stats.requests.mutation);
    }
    EACH(m, "elections_total", METRIC_COUNTER, d, servers, d->stats.present, LABELS("member", MEMBER(d)), d->stats.elections,
         "Elections won by the metadata server.");
    metrics_family(m, "member_commit_seconds", METRIC_HISTOGRAM,
                   "Latency of a metadata change, from its proposal by the leader until it is applied.");
    STATUS_FOREACH(d, servers) {
        if (d->stats.present)
            metrics_hist(m, LABELS("member", MEMBER(d)), &d->stats.commit_seconds);
    }
}

static void syncs(struct metrics *m, const struct facts *facts)
{
    const struct report *r = &facts->report;

    metrics_family(m, "sync_seconds", METRIC_HISTOGRAM, "Latency of writing and syncing (fdatasync) the server's journal.");
    for (unsigned i = 0; i < r->s.n; i++) {
        if (r->s.servers[i].stats.present)
            metrics_hist(m, LABELS("server", SERVER(false, report_member_id(r, i))), &r->s.servers[i].stats.sync_seconds);
    }
    STATUS_FOREACH(n, facts->nodes) {
        if (n->stats.present)
            metrics_hist(m, LABELS("server", SERVER(true, n->node)), &n->stats.sync_seconds);
    }
}

/* ---- storage nodes ---- */

#define NODE_GAUGE(name, value, help) \
    EACH(m, name, METRIC_GAUGE, n, leader->nodes, true, LABELS("node", ID(n->node), "zone", n->zone), value, help)

static void stores_by_leader(struct metrics *m, const struct meta_status *leader)
{
    NODE_GAUGE("store_up", n->state == NODE_UP || n->state == NODE_SUSPECT, "1 if the leader receives heartbeats from the storage node.");
    NODE_GAUGE("store_capacity_bytes", n->capacity, "Capacity of the storage node's disk.");
    NODE_GAUGE("store_free_bytes", n->free, "Free space available for data on the storage node.");
    NODE_GAUGE("store_used_bytes", n->used, "File data stored on the storage node.");
    NODE_GAUGE("store_behind_chunks", node_chunks_behind(n), "Chunks that are out of date on the storage node.");
    NODE_GAUGE("store_unrepaired_chunks", n->scrub.unrepaired, "Corrupt chunks that cannot currently be repaired.");
    NODE_GAUGE("store_scrub_ratio", (double)n->scrub.permille / 1000, "Progress of the running scrub, from 0 to 1; 0 if none is running.");
    NODE_GAUGE("store_scrub_end_timestamp_seconds", (double)n->scrub.scrubbed / (double)NS_PER_S,
               "Time at which the last full scrub completed; 0 if none has.");
    EACH(m, "store_smart_failing", METRIC_GAUGE, n, leader->nodes, n->smart != SMART_UNKNOWN, LABELS("node", ID(n->node), "zone", n->zone),
         n->smart == SMART_FAILING, "1 if SMART reports a failure of one of the storage node's disks.");
    metrics_family(m, "store_damaged_blocks_total", METRIC_COUNTER, "Corrupt blocks found and repaired on the storage node.");
    STATUS_FOREACH(n, leader->nodes) {
        metrics_value(m, LABELS("node", ID(n->node), "result", "found"), (double)n->scrub.found);
        metrics_value(m, LABELS("node", ID(n->node), "result", "repaired"), (double)n->scrub.repaired);
    }
}

static void stores_by_themselves(struct metrics *m, const struct node_status_list *nodes)
{
    metrics_family(m, "store_request_seconds", METRIC_HISTOGRAM, "Latency of client requests on the storage node, from arrival to reply.");
    STATUS_FOREACH(n, *nodes) {
        if (!n->stats.present)
            continue;
        metrics_hist(m, LABELS("node", ID(n->node), "op", "read"), &n->stats.request_seconds.read);
        metrics_hist(m, LABELS("node", ID(n->node), "op", "write"), &n->stats.request_seconds.write);
    }
    EACH(m, "store_read_bytes_total", METRIC_COUNTER, n, *nodes, n->stats.present, LABELS("node", ID(n->node)), n->stats.read_bytes,
         "Bytes that clients read from the storage node.");
    EACH(m, "store_written_bytes_total", METRIC_COUNTER, n, *nodes, n->stats.present, LABELS("node", ID(n->node)), n->stats.written_bytes,
         "Bytes that clients wrote to the storage node.");
}

/* ---- clocks ---- */

#define CLOCK_GAUGE(name, field, help) \
    EACH(m, name, METRIC_GAUGE, c, r->clocks, c->time->has.field, \
         LABELS("server", SERVER(c->storage, c->id), "source", c->time->source_text), c->time->field, help)

static void clocks(struct metrics *m, const struct report *r)
{
    CLOCK_GAUGE("clock_offset_seconds", offset,
                "Offset of the server's clock from the time servers, or else from the majority of metadata servers; positive is ahead.");
    CLOCK_GAUGE("clock_error_seconds", error, "Uncertainty of the clock offset.");
    CLOCK_GAUGE("clock_drift_ratio", drift, "Drift of the server's clock; positive means that it runs fast.");
    CLOCK_GAUGE("clock_synchronized", synchronized, "1 if time synchronization (NTP) is detected on the server.");
}

/* A few key figures for the JSON format. The totals start at the election of the current leader. */
static json_t *summary(const struct meta_status *leader, const struct facts *facts)
{
    uint64_t ops = 0, errors = 0;
    json_t *mean = json_object();
    struct mount_stats s = {0};

    (void)facts_all_mounts(facts, &s);
    for (unsigned i = 0; i < MOUNT_OP_N; i++) {
        ops += s.ops[i];
        errors += s.errors[i];
    }
    for (unsigned k = 0; k < MOUNT_KIND_N; k++) {
        if (stats_count(&s.seconds[k]))
            json_object_set_new(mean, mount_kind_names[k], json_real(mean_seconds_of(&s.seconds[k])));
    }
    return json_pack("{s:I,s:I,s:f,s:o,s:{s:I,s:I,s:I,s:f}}", "operations", (json_int_t)ops, "errors", (json_int_t)errors, "success_ratio",
                     ops ? 1 - (double)errors / (double)ops : 1.0, "mean_seconds", mean, "replication", "n",
                     (json_int_t)leader->n, "w", (json_int_t)leader->w, "r", (json_int_t)leader->r, "disk_bytes_a_byte",
                     leader->bytes ? (double)leader->capacity.used / (double)leader->bytes : 0.0);
}

void metrics_cluster(struct metrics *m, const struct facts *facts)
{
    const struct report *r = &facts->report;

    if (r->leader->present)
        metrics_document(m, "summary", summary(r->leader, facts));
    health(m, r);
    members(m, r);
    syncs(m, facts);
    metrics_loops(m, facts);
    stores_by_leader(m, r->leader);
    stores_by_themselves(m, &facts->nodes);
    files(m, r->leader);
    classes(m, r->leader);
    backups(m, r->leader);
    locks(m, &r->leader->locks);
    clocks(m, r);
    metrics_mounts(m, facts);
}
