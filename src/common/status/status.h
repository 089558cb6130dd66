/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The status documents of the metadata servers and the storage nodes, as tables (table.h explains the form). docs/reference/status.md gives
 * the meaning of each field.
 *
 * Keys and words are a released interface: they are never renamed or removed. Servers of older releases omit the newer fields, so a reader
 * for which an absent figure is not the same as zero must test `has`. Servers of newer releases may send words that are not listed here,
 * and a reader must not take those for a good state.
 */
#pragma once

#include <string.h>

#include "common/status/problems.h"
#include "common/wire/map.h"

/* NOLINTBEGIN(clang-analyzer-optin.performance.Padding): the members are in the order of the JSON keys. */

/* ---- parts that metadata servers and storage nodes share ---- */

#define TIME_SOURCES(W) W(TIME_ALONE, "alone") W(TIME_PEERS, "peers") W(TIME_KERNEL, "kernel") W(TIME_SERVERS, "servers")
STATUS_ENUM(time_source, TIME_SOURCE_UNKNOWN, TIME_SOURCES)

#define NTP_STATES(W) \
    W(NTP_SILENT, "silent") W(NTP_GOOD, "good") W(NTP_DISAGREES, "disagrees") W(NTP_UNSYNCHRONIZED, "unsynchronized") \
    W(NTP_REFUSES, "refuses")
STATUS_ENUM(ntp_state, NTP_UNKNOWN, NTP_STATES)

#define STATUS_NTP(F) F(ALWAYS, text, name) F(ALWAYS, state, state, ntp_state)
STATUS_DECLARE(status_ntp, STATUS_NTP)

#define STATUS_TIME(F) \
    F(ALWAYS, state, source, time_source) F(ALWAYS, flag, synchronized) \
    F(OPTIONAL, real, offset) F(OPTIONAL, real, error) F(OPTIONAL, flag, off) F(OPTIONAL, real, drift) \
    F(OPTIONAL, list, servers, status_ntp)
STATUS_DECLARE(status_time, STATUS_TIME)

#define STATUS_SEEN(F) F(ALWAYS, u64, since_ms) F(ALWAYS, flag, at_least) F(ALWAYS, u64, failures) F(ALWAYS, u64, watched_ms)
STATUS_DECLARE(status_seen, STATUS_SEEN)

#define STATUS_SLOW_STEP(F) \
    F(ALWAYS, u64, age_ms) F(ALWAYS, u64, elapsed_ms) F(ALWAYS, u64, cpu_ms) F(ALWAYS, flag, computing) F(ALWAYS, u32, steps) \
    F(ALWAYS, u64, work) F(ALWAYS, text, cause) F(OPTIONAL, text, client) F(OPTIONAL, text, path)
STATUS_DECLARE(status_slow_step, STATUS_SLOW_STEP)

#define STATUS_LOOP(F) \
    F(ALWAYS, hist, step_seconds) F(ALWAYS, hist, turn_seconds) F(ALWAYS, u64, longest_step_cpu_ns) F(ALWAYS, text, longest_step_cause) \
    F(ALWAYS, u64, longest_turn_cpu_ns) F(ALWAYS, u64, slow_computing) F(ALWAYS, u64, slow_waiting) \
    F(OPTIONAL, list, slow_steps, status_slow_step)
STATUS_DECLARE(status_loop, STATUS_LOOP)

/* ---- the leader's view of a metadata server ---- */

#define LINK_STATES(W) W(LINK_STATE_UP, "up") W(LINK_STATE_PENDING, "pending") W(LINK_STATE_DOWN, "down")
STATUS_ENUM(server_link_state, LINK_STATE_UNKNOWN, LINK_STATES)

#define STATUS_LINK(F) F(ALWAYS, u32, id) F(ALWAYS, state, state, server_link_state) F(ALWAYS, u64, silent_ms)
STATUS_DECLARE(status_link, STATUS_LINK)

#define MEMBER_STATES(W) W(MEMBER_PROBE, "probe") W(MEMBER_REPLICATE, "replicate") W(MEMBER_SNAPSHOT, "snapshot") W(MEMBER_LEADER, "leader")
STATUS_ENUM(member_state, MEMBER_STATE_UNKNOWN, MEMBER_STATES)

/* An item of `group` has only the first three fields. */
#define STATUS_MEMBER_VIEW(F) \
    F(ALWAYS, u32, id) F(ALWAYS, text, endpoint) F(ALWAYS, flag, learner) \
    F(OPTIONAL, flag, standby) F(OPTIONAL, u64, match) F(OPTIONAL, u64, lag) F(OPTIONAL, u64, silent_ms) \
    F(OPTIONAL, state, state, member_state) F(OPTIONAL, u64, snapshot_bytes) F(OPTIONAL, u64, snapshot_refusals) \
    F(OPTIONAL, u64, behind_ms) F(OPTIONAL, flag, full) F(OPTIONAL, text, machine) \
    F(OPTIONAL, object, seen, status_seen) F(OPTIONAL, list, links, status_link)
STATUS_DECLARE(status_member, STATUS_MEMBER_VIEW)

/* ---- the leader's view of a storage node ---- */

#define NODE_STATES(W) W(NODE_UP, "up") W(NODE_SUSPECT, "suspect") W(NODE_DOWN, "down") W(NODE_REPLACED, "replaced")
STATUS_ENUM(node_state, NODE_STATE_UNKNOWN, NODE_STATES)

#define ADMIN_STATES(W) W(ADMIN_IN, "in") W(ADMIN_DRAIN, "drain") W(ADMIN_MAINTENANCE, "maintenance")
STATUS_ENUM(admin_state, ADMIN_STATE_UNKNOWN, ADMIN_STATES)

/* An older command does not count on a node with a flag that it does not know, so a harmless fact needs a field of its own. */
#define NODE_FLAGS(W) \
    W(NODE_FULL, "full") W(NODE_NEARLY_FULL, "nearly_full") W(NODE_DISK_ERROR, "disk_error") W(NODE_FEW_FILES, "few_files") \
    W(NODE_FAST_DEVICE_LOW, "fast_device_low") W(NODE_SYSTEM_DISK, "system_disk") W(NODE_FAST_DEVICE_ERROR, "fast_device_error") \
    W(NODE_INDEX_GAPS, "index_gaps")
STATUS_ENUM(node_flag, NODE_FLAG_UNKNOWN, NODE_FLAGS)

#define STATUS_NODE_SCRUB(F) \
    F(ALWAYS, u64, found) F(ALWAYS, u64, repaired) F(ALWAYS, u64, unrepaired) F(ALWAYS, u64, scrubbed) F(ALWAYS, u64, permille) \
    F(ALWAYS, u64, aside) F(ALWAYS, u64, aside_bytes) F(OPTIONAL, u64, newly_repaired) F(OPTIONAL, u64, lost)
STATUS_DECLARE(status_node_scrub, STATUS_NODE_SCRUB)

#define STATUS_DRAIN(F) F(ALWAYS, u64, of) F(ALWAYS, u64, since_ms)
STATUS_DECLARE(status_drain, STATUS_DRAIN)

#define SMART_VERDICTS(W) W(SMART_PASSED, "passed") W(SMART_FAILING, "failing") W(SMART_TEMPERATURE, "temperature")
STATUS_ENUM(smart_verdict, SMART_UNKNOWN, SMART_VERDICTS)

#define STATUS_NODE_DISK(F) \
    F(ALWAYS, text, device) F(ALWAYS, flag, fast) F(OPTIONAL, state, smart, smart_verdict) F(OPTIONAL, text, model) \
    F(OPTIONAL, text, serial)
STATUS_DECLARE(status_node_disk, STATUS_NODE_DISK)

#define SILENT_MS_MAX (UINT64_C(1) << 40) /* A larger `silent_ms` means that the daemon was never heard from. */

#define STATUS_NODE(F) \
    F(ALWAYS, u32, node) F(ALWAYS, hex, store) F(ALWAYS, text, endpoint) F(ALWAYS, text, zone) \
    F(ALWAYS, state, state, node_state) F(ALWAYS, u64, silent_ms) \
    F(ALWAYS, u64, capacity) F(ALWAYS, u64, free) F(ALWAYS, u64, used) F(ALWAYS, u64, chunks) F(ALWAYS, u64, behind) \
    F(ALWAYS, bits, flags, node_flag) F(OPTIONAL, text, version) F(OPTIONAL, text, build_commit) \
    F(ALWAYS, object, scrub, status_node_scrub) F(ALWAYS, u64, map_epoch) F(OPTIONAL, text, machine) \
    F(OPTIONAL, object, seen, status_seen) F(OPTIONAL, object, time, status_time) F(OPTIONAL, u64, behind_groups) \
    F(OPTIONAL, text, device) F(OPTIONAL, text, fast_device) F(OPTIONAL, state, smart, smart_verdict) \
    F(OPTIONAL, list, disks, status_node_disk) F(OPTIONAL, text, kind) F(OPTIONAL, u64, holder_groups) \
    F(ALWAYS, state, admin, admin_state) F(ALWAYS, u64, pgs) F(ALWAYS, u64, leaving) F(ALWAYS, u64, coming) F(ALWAYS, u64, share) \
    F(OPTIONAL, object, drain, status_drain) F(ALWAYS, flag, reached) F(ALWAYS, u64, mute_to) F(OPTIONAL, u64, kept_chunks) \
    F(OPTIONAL, u64, usable) F(OPTIONAL, flag, crowded) F(OPTIONAL, u64, fragment_bytes) F(OPTIONAL, hex, shared_device) \
    F(OPTIONAL, u64, lagging) /* If it is present, `lagging_groups` has all groups in which the node does not count. */
STATUS_DECLARE(status_node, STATUS_NODE)

/* ---- placement and capacity ---- */

#define STATUS_PG_COUNTS(F) \
    F(ALWAYS, u64, total) F(ALWAYS, u64, healthy) F(ALWAYS, u64, degraded) F(ALWAYS, u64, moving) F(ALWAYS, u64, unavailable) \
    F(OPTIONAL, u64, undersized) F(OPTIONAL, u64, incomplete) F(ALWAYS, u64, full) F(ALWAYS, u64, rebuilding)
STATUS_DECLARE(status_pg_counts, STATUS_PG_COUNTS)

#define STATUS_PG(F) F(ALWAYS, u32, pg) F(ALWAYS, u64, epoch) F(ALWAYS, texts, voters) F(ALWAYS, flag, moving)
STATUS_DECLARE(status_pg, STATUS_PG)

#define STATUS_SURVIVAL(F) F(ALWAYS, u32, zones) F(ALWAYS, u32, machines) F(ALWAYS, u32, disks)
STATUS_DECLARE(status_survival, STATUS_SURVIVAL)

#define STATUS_PLACEMENT(F) \
    F(ALWAYS, flag, idle) F(ALWAYS, u64, waiting) F(ALWAYS, u64, stuck) F(ALWAYS, u64, stalled) \
    F(OPTIONAL, u64, withheld) F(OPTIONAL, flag, crowded) F(OPTIONAL, flag, spilling)
STATUS_DECLARE(status_placement, STATUS_PLACEMENT)

/* The nodes that hold the replicas of some placement groups, where 0 is a missing replica. */
#define STATUS_REPLICAS(F) F(ALWAYS, numbers, nodes) F(ALWAYS, u32, w) F(ALWAYS, u32, r)
STATUS_DECLARE(status_replicas, STATUS_REPLICAS)

/* A placement or holder group in which the nodes of `lagging` do not count. A holder group's quorums are both k. */
#define STATUS_LAGGING_GROUP(F) \
    F(ALWAYS, object, current, status_replicas) F(OPTIONAL, object, next, status_replicas) F(ALWAYS, numbers, lagging) \
    F(OPTIONAL, flag, holder)
STATUS_DECLARE(status_lagging_group, STATUS_LAGGING_GROUP)

/* A row of `replica_sets`. Unless its placement groups are moving, `next` has no nodes and its quorums are 0. */
struct status_set {
    uint64_t pgs;
    struct status_replicas current, next;
};

/* `disks` is absent if any kind will do, and `name`, which is that of its class, if that was removed. */
#define STATUS_LAYOUT(F) \
    F(ALWAYS, u64, id) F(OPTIONAL, text, name) F(ALWAYS, u32, k) F(ALWAYS, u32, m) F(OPTIONAL, text, disks) F(ALWAYS, flag, closed) \
    F(OPTIONAL, u64, logical) F(OPTIONAL, u64, stored) \
    F(OPTIONAL, object, promised, status_survival) F(OPTIONAL, object, survives, status_survival)
STATUS_DECLARE(status_layout, STATUS_LAYOUT)

#define CLASS_WAITS(W) \
    W(CLASS_WAIT_NOT_IDLE, "not_idle") W(CLASS_WAIT_SCANNING, "scanning") W(CLASS_WAIT_NODE_DOWN, "node_down") \
    W(CLASS_WAIT_HOLDER_DOWN, "holder_down") W(CLASS_WAIT_HOLDERS_FULL, "holders_full") W(CLASS_WAIT_TRANSITION, "transition") \
    W(CLASS_WAIT_PAUSED, "paused") W(CLASS_WAIT_ERRORS, "errors") W(CLASS_WAIT_CROWDED, "crowded")
STATUS_ENUM(class_wait, CLASS_WAIT_UNKNOWN, CLASS_WAITS)

/*
 * A storage class (PROTOCOL 23.16). The first is `default`, whose replicas appear as the code 1 + m. `stored` and `stranded` are bytes of
 * disks, and all other sizes are bytes of files. A figure that is not known is absent.
 */
#define STATUS_CLASS(F) \
    F(ALWAYS, u64, id) F(ALWAYS, text, name) F(ALWAYS, u32, k) F(ALWAYS, u32, m) F(OPTIONAL, text, disks) F(OPTIONAL, u64, after_s) \
    F(ALWAYS, flag, compress) F(OPTIONAL, u64, logical) F(OPTIONAL, u64, stored) \
    F(OPTIONAL, u64, usable) F(OPTIONAL, u64, free) F(OPTIONAL, u64, stranded) \
    F(OPTIONAL, u64, pending) F(OPTIONAL, u64, not_idle) F(OPTIONAL, u64, recoding) F(OPTIONAL, u64, rate) F(OPTIONAL, u64, lag_ms) \
    F(ALWAYS, bits, waits, class_wait) F(ALWAYS, flag, stalled) F(ALWAYS, flag, urgent) F(ALWAYS, flag, settled)
STATUS_DECLARE(status_class, STATUS_CLASS)

/* The members of the holder groups, with one of `tables` for each of `layouts` (holder_sets.h). */
#define STATUS_HOLDER_SETS(F) F(ALWAYS, numbers, nodes) F(ALWAYS, texts, tables)
STATUS_DECLARE(status_holder_sets, STATUS_HOLDER_SETS)

#define STATUS_REPLICATION(F) \
    F(ALWAYS, flag, changing) F(ALWAYS, u64, pgs_left) F(OPTIONAL, text, obstacle) F(OPTIONAL, u32, suggested) \
    F(ALWAYS, list, problems, status_problem)
STATUS_DECLARE(status_replication, STATUS_REPLICATION)

#define STATUS_DISK(F) F(ALWAYS, u32, beside) F(ALWAYS, u64, bytes)
STATUS_DECLARE(status_disk, STATUS_DISK)

#define STATUS_GROWTH(F) F(ALWAYS, u64, usable) F(ALWAYS, list, disks, status_disk) F(ALWAYS, flag, new_servers)
STATUS_DECLARE(status_growth, STATUS_GROWTH)

#define STATUS_CAPACITY(F) \
    F(ALWAYS, u64, total) F(ALWAYS, u64, free) F(ALWAYS, u64, used) \
    F(OPTIONAL, u64, usable) F(OPTIONAL, u64, available) F(OPTIONAL, u64, stranded) F(OPTIONAL, object, to_use_stranded, status_growth) \
    F(OPTIONAL, u64, percent_full) F(OPTIONAL, u64, excess) F(OPTIONAL, object, to_relieve, status_growth)
STATUS_DECLARE(status_capacity, STATUS_CAPACITY)

/* ---- features ---- */

#define STATUS_TRASH(F) F(ALWAYS, u64, names) F(ALWAYS, u64, bytes)
STATUS_DECLARE(status_trash, STATUS_TRASH)

/* Files with a retention lock or a legal hold. The times are in nanoseconds. */
#define STATUS_LOCKS(F) \
    F(ALWAYS, u64, files) F(ALWAYS, u64, bytes) F(ALWAYS, u64, compliance_bytes) F(ALWAYS, u64, held_bytes) \
    F(OPTIONAL, u64, next_expiry) F(OPTIONAL, u64, last_expiry) F(ALWAYS, u64, delay_s) F(ALWAYS, u64, pending) \
    F(ALWAYS, u64, max_compliance_s) F(ALWAYS, list, problems, status_problem)
STATUS_DECLARE(status_locks, STATUS_LOCKS)

#define STATUS_MIRROR(F) \
    F(ALWAYS, text, name) F(ALWAYS, text, directory) F(ALWAYS, u64, interval_s) F(ALWAYS, u64, lag_s) F(ALWAYS, flag, copied) \
    F(ALWAYS, flag, late) F(ALWAYS, flag, run_failed) F(ALWAYS, flag, verify_failed)
STATUS_DECLARE(status_mirror, STATUS_MIRROR)

#define STATUS_SNAPSHOTS(F) \
    F(ALWAYS, u64, count) F(ALWAYS, u64, limit) F(OPTIONAL, u64, bytes) F(ALWAYS, list, mirrors, status_mirror) \
    F(ALWAYS, list, problems, status_problem)
STATUS_DECLARE(status_snapshots, STATUS_SNAPSHOTS)

#define STATUS_BACKUP(F) \
    F(ALWAYS, u64, interval_s) F(ALWAYS, u64, copies) F(ALWAYS, u64, wanted) F(ALWAYS, flag, current) F(ALWAYS, flag, running) \
    F(ALWAYS, flag, stale) F(ALWAYS, u64, log_copies) F(ALWAYS, flag, log_stale) \
    F(OPTIONAL, u64, time) F(OPTIONAL, u64, age_s) F(OPTIONAL, u64, bytes) F(OPTIONAL, u64, index) F(OPTIONAL, text, error) \
    F(ALWAYS, list, problems, status_problem)
STATUS_DECLARE(status_backup, STATUS_BACKUP)

#define STATUS_EARLY_EXPIRY(F) F(ALWAYS, text, cause) F(ALWAYS, u64, time)
STATUS_DECLARE(status_early_expiry, STATUS_EARLY_EXPIRY)

#define STATUS_PROTECTION(F) \
    F(ALWAYS, flag, paused) F(ALWAYS, list, expired_early, status_early_expiry) F(ALWAYS, list, problems, status_problem)
STATUS_DECLARE(status_protection, STATUS_PROTECTION)

#define RESTORE_STATES(W) W(RESTORE_COMPARING, "comparing") W(RESTORE_WAITING, "waiting")
STATUS_ENUM(restore_state, RESTORE_UNKNOWN, RESTORE_STATES)

#define STATUS_SALVAGE(F) \
    F(ALWAYS, state, state, restore_state) F(ALWAYS, u32, generation) F(ALWAYS, u64, files) F(ALWAYS, u64, deleted_files) \
    F(ALWAYS, u64, saved) F(ALWAYS, u64, steps) F(OPTIONAL, text, blocked) F(ALWAYS, list, problems, status_problem)
STATUS_DECLARE(status_salvage, STATUS_SALVAGE)

#define STATUS_CLUSTER_KEY(F) \
    F(ALWAYS, u32, secret) F(ALWAYS, flag, rotating) F(ALWAYS, u64, clients_behind) F(ALWAYS, u64, clients_locked_out) \
    F(ALWAYS, list, problems, status_problem)
STATUS_DECLARE(status_cluster_key, STATUS_CLUSTER_KEY)

#define STATUS_EVENT(F) \
    F(ALWAYS, u64, time) F(ALWAYS, text, type) F(ALWAYS, state, severity, severity) F(ALWAYS, text, text) F(ALWAYS, u64, omitted) \
    F(ALWAYS, flag, stored) F(OPTIONAL, u32, node) F(OPTIONAL, u32, server)
STATUS_DECLARE(status_event, STATUS_EVENT)

/* ---- clients ---- */

#define STATUS_SILENT_SESSION(F) F(ALWAYS, text, client) F(ALWAYS, u64, silent_ms) F(ALWAYS, u64, writing) F(OPTIONAL, flag, locked_out)
STATUS_DECLARE(status_silent_session, STATUS_SILENT_SESSION)

#define STATUS_CLIENT_BUILD(F) F(ALWAYS, u64, count) F(ALWAYS, texts, clients) F(OPTIONAL, text, version) F(OPTIONAL, text, build_commit)
STATUS_DECLARE(status_client_build, STATUS_CLIENT_BUILD)

/* The parser derives `kind` from the client's name: "mount", "gateway" or "library". */
#define STATUS_MOUNT(F) \
    F(ALWAYS, u64, session) F(ALWAYS, text, client) F(ALWAYS, u64, opened) F(ALWAYS, u64, silent_ms) F(ALWAYS, flag, silent) \
    F(ALWAYS, u64, writing) F(ALWAYS, u64, leases) F(ALWAYS, u64, mute) F(OPTIONAL, text, version) F(OPTIONAL, text, build_commit)
STATUS_DECLARE(status_mount, STATUS_MOUNT, const char *kind;)

/* ---- statistics of a metadata server ---- */

#define STATUS_COUNTERS(F) \
    F(ALWAYS, u64, requests) F(ALWAYS, u64, reads) F(ALWAYS, u64, mutations) F(ALWAYS, u64, proposals) F(ALWAYS, u64, recalls) \
    F(ALWAYS, u64, recall_resends) F(ALWAYS, u64, expired) F(ALWAYS, u64, taken) F(ALWAYS, u64, bad)
STATUS_DECLARE(status_counters, STATUS_COUNTERS)

#define STATUS_REQUESTS(F) F(ALWAYS, u64, read) F(ALWAYS, u64, mutation)
STATUS_DECLARE(status_requests, STATUS_REQUESTS)

/* `stats` here and `all` below are for stats_decode(). The former is empty until the client has reported. */
#define STATUS_CLIENT_STATS(F) \
    F(ALWAYS, u64, id) F(ALWAYS, text, name) F(ALWAYS, u64, silent_ms) F(ALWAYS, flag, silent) F(ALWAYS, text, stats) \
    F(OPTIONAL, real, leader_share) F(OPTIONAL, flag, itemized) F(OPTIONAL, list, slow_steps, status_slow_step)
STATUS_DECLARE(status_client_stats, STATUS_CLIENT_STATS)

/* What one user, program or directory of one client is doing. The last four fields are per second. */
#define STATUS_CONSUMER(F) \
    F(ALWAYS, u64, session) F(OPTIONAL, u32, uid) F(OPTIONAL, text, user) F(OPTIONAL, text, program) F(OPTIONAL, u32, pid) \
    F(OPTIONAL, u64, inode) F(OPTIONAL, text, path) \
    F(ALWAYS, real, operations) F(ALWAYS, real, read) F(ALWAYS, real, written) F(ALWAYS, real, waiting)
STATUS_DECLARE(status_consumer, STATUS_CONSUMER)

#define STATUS_LEADER_TASK(F) F(ALWAYS, text, name) F(ALWAYS, real, share)
STATUS_DECLARE(status_leader_task, STATUS_LEADER_TASK)

#define STATUS_ACTIVITY(F) \
    F(ALWAYS, flag, admin) F(OPTIONAL, real, leader_busy) F(ALWAYS, list, tasks, status_leader_task) \
    F(ALWAYS, list, users, status_consumer) F(ALWAYS, list, programs, status_consumer) F(ALWAYS, list, directories, status_consumer)
STATUS_DECLARE(status_activity, STATUS_ACTIVITY)

#define STATUS_META_STATS(F) \
    F(ALWAYS, object, requests, status_requests) F(ALWAYS, u64, elections) F(ALWAYS, hist, commit_seconds) F(ALWAYS, hist, sync_seconds) \
    F(ALWAYS, u64, running_ns) \
    F(OPTIONAL, list, mounts, status_client_stats) F(OPTIONAL, u64, mounts_total) F(OPTIONAL, text, all) F(OPTIONAL, u64, leads_ns) \
    F(OPTIONAL, object, activity, status_activity)
STATUS_DECLARE(status_meta_stats, STATUS_META_STATS)

/* ---- the reply of a metadata server to STATUS ---- */

#define SERVER_ROLES(W) \
    W(SERVER_BLANK, "blank") W(SERVER_LEADER, "leader") W(SERVER_CANDIDATE, "candidate") W(SERVER_FOLLOWER, "follower") \
    W(SERVER_LEARNER, "learner")
STATUS_ENUM(server_role, SERVER_ROLE_UNKNOWN, SERVER_ROLES)

#define HISTORY_STATES(W) W(HISTORY_STATE_OUTDATED, "outdated") W(HISTORY_STATE_UNVERIFIED, "unverified")
STATUS_ENUM(history_state, HISTORY_STATE_NONE, HISTORY_STATES) /* A reader tests `has.history`, because an unknown word is 0 too. */

#define METADATA_MODES(W) W(METADATA_SYNCHRONOUS, "synced") W(METADATA_ASYNCHRONOUS, "behind")
STATUS_ENUM(metadata_mode, METADATA_MODE_UNKNOWN, METADATA_MODES)

#define STATUS_CHECK(F) F(ALWAYS, flag, running) F(ALWAYS, u64, found) F(ALWAYS, u64, ended)
STATUS_DECLARE(status_check, STATUS_CHECK)

#define STATUS_DETECTION(F) F(ALWAYS, u64, heartbeat_ms) F(ALWAYS, u64, suspect_ms) F(ALWAYS, u64, down_ms)
STATUS_DECLARE(status_detection, STATUS_DETECTION)

#define META_STATUS(F) \
    F(ALWAYS, text, version) F(ALWAYS, text, build_commit) F(ALWAYS, u32, id) F(OPTIONAL, text, endpoint) \
    F(ALWAYS, u64, clock) F(ALWAYS, object, time, status_time) \
    F(ALWAYS, flag, formatted) F(OPTIONAL, text, cluster) F(OPTIONAL, text, genesis) \
    F(OPTIONAL, list, group, status_member) F(OPTIONAL, u64, group_index) \
    F(ALWAYS, state, role, server_role) F(ALWAYS, flag, lease) F(OPTIONAL, state, history, history_state) \
    F(ALWAYS, u64, term) F(ALWAYS, u32, leader) F(OPTIONAL, text, leader_endpoint) F(OPTIONAL, list, links, status_link) \
    F(ALWAYS, flag, installing) F(OPTIONAL, text, snapshot_refused) \
    F(ALWAYS, u64, first) F(ALWAYS, u64, last) F(ALWAYS, u64, commit) F(ALWAYS, u64, applied) F(ALWAYS, u64, checkpoint) \
    F(ALWAYS, u64, log_bytes) \
    F(OPTIONAL, text, trouble) F(OPTIONAL, text, trouble_cure) F(OPTIONAL, flag, loading) F(ALWAYS, object, check, status_check) \
    F(OPTIONAL, u64, aside_bytes) F(OPTIONAL, text, aside) F(OPTIONAL, text, aside_why) \
    F(OPTIONAL, flag, wrong_cluster) F(OPTIONAL, flag, full) F(OPTIONAL, u64, disk_free) F(OPTIONAL, flag, reserve_spent) \
    F(OPTIONAL, list, notify_problems, status_problem) F(OPTIONAL, object, loop, status_loop) \
    /* The cluster's settings. */ \
    F(LEADER, text, name) F(LEADER, u32, n) F(LEADER, u32, w) F(LEADER, u32, r) F(LEADER, u64, pg_count) \
    F(LEADER, u32, level) F(OPTIONAL, u32, level_available) F(LEADER, state, names, metadata_mode) \
    F(LEADER, u64, election_ms) F(LEADER, object, failure_detection, status_detection) \
    F(LEADER, u32, members_formatted) F(LEADER, u32, stores_configured) F(LEADER, flag, open_to_all) \
    /* Its daemons and placement groups. The rows of `replica_sets` are not objects, so the parser converts them to `sets`. */ \
    F(LEADER, u64, map_epoch) F(LEADER, list, members, status_member) F(LEADER, flag, refuses_new) \
    F(LEADER, list, stores, status_node) F(OPTIONAL, flag, stores_unheard) \
    F(LEADER, list, newcomers, status_problem) F(LEADER, list, unreachable, status_problem) \
    F(LEADER, raw, replica_sets) F(SERVING, object, placement, status_placement) F(LEADER, object, pgs, status_pg_counts) \
    F(LEADER, object, replication, status_replication) F(OPTIONAL, list, lagging_groups, status_lagging_group) \
    F(OPTIONAL, text, default_disks) F(OPTIONAL, list, layouts, status_layout) F(OPTIONAL, object, holder_groups, status_pg_counts) \
    F(OPTIONAL, object, holder_sets, status_holder_sets) F(OPTIONAL, flag, deletions_paused) \
    F(OPTIONAL, flag, class_commands) F(OPTIONAL, numbers, resume_awaits) \
    F(OPTIONAL, list, classes, status_class) F(OPTIONAL, u64, unreadable_spans) F(OPTIONAL, flag, losses_acknowledged) \
    /* Its files and clients. */ \
    F(LEADER, u64, inodes) F(LEADER, u64, bytes) F(LEADER, object, trash, status_trash) F(LEADER, object, capacity, status_capacity) \
    F(OPTIONAL, object, cluster_key, status_cluster_key) F(SERVING, list, quotas_over, status_problem) \
    F(SERVING, list, silent_sessions, status_silent_session) F(SERVING, texts, fenced_clients) \
    F(SERVING, object, snapshots, status_snapshots) F(SERVING, object, backup, status_backup) F(OPTIONAL, object, salvage, status_salvage) \
    F(OPTIONAL, object, protection, status_protection) F(OPTIONAL, object, locks, status_locks) \
    F(SERVING, u64, unclean) F(SERVING, u64, orphans) F(SERVING, u64, sessions) F(SERVING, list, client_versions, status_client_build) \
    F(SERVING, u64, leases) F(LEADER, object, counters, status_counters) \
    /* Only on request (enum status_what). */ \
    F(OPTIONAL, list, pg_list, status_pg) F(OPTIONAL, list, mounts, status_mount) F(OPTIONAL, list, events, status_event) \
    F(OPTIONAL, flag, events_persistent) F(OPTIONAL, object, stats, status_meta_stats) \
    F(ALWAYS, list, problems, status_problem)

/* What the leader's `members` and `stores` have in common. Exactly one of @member and @node is set. */
struct status_daemon {
    const struct status_member *member;
    const struct status_node *node;
    const char *endpoint, *machine;
    uint64_t silent_ms;
    uint32_t id;
};

/* A whole document owns its `json` and its pool, and may be moved by assignment. `invalid` is the key of a malformed field, or NULL. */
#define STATUS_DOCUMENT struct status_pool pool; const char *invalid;
/* Releases a document, which is zeroed afterwards. */
#define status_fini(document) \
    (json_decref((document)->json), status_pool_fini(&(document)->pool), (void)memset(document, 0, sizeof *(document)))

/* The releases whose leaders differ in the fields that they always send. */
enum status_release { STATUS_RELEASE_0_1, STATUS_RELEASE_0_2, STATUS_RELEASE_0_3 /* or later */ };

/* The parser sorts `stores` by node number, and derives the members below. */
STATUS_DECLARE(meta_status, META_STATUS, STATUS_DOCUMENT
               enum status_release release;
               struct status_node_list nodes;                      /* `stores` without those that were replaced */
               struct STATUS_LIST_OF(struct status_daemon) daemons; /* `members`, followed by `nodes` */
               struct STATUS_LIST_OF(struct status_set) sets;)

/* ---- the reply of a storage node to STORE_STATUS ---- */

#define STATUS_LATENCIES(F) F(ALWAYS, hist, read) F(ALWAYS, hist, write)
STATUS_DECLARE(status_latencies, STATUS_LATENCIES)

#define STATUS_STORAGE_STATS(F) \
    F(ALWAYS, object, request_seconds, status_latencies) F(ALWAYS, hist, sync_seconds) F(ALWAYS, u64, read_bytes) \
    F(ALWAYS, u64, written_bytes) F(ALWAYS, u64, copied_chunks) F(ALWAYS, u64, copying_ns) F(ALWAYS, u64, relayed_bytes) \
    F(ALWAYS, u64, unclaimed_bytes)
STATUS_DECLARE(status_storage_stats, STATUS_STORAGE_STATS)

#define NODE_STATUS(F) \
    F(ALWAYS, u32, node) F(ALWAYS, hex, store) F(ALWAYS, u64, start) F(ALWAYS, u64, map_epoch) F(ALWAYS, flag, registered) \
    F(ALWAYS, u64, chunks) F(ALWAYS, u64, used) F(ALWAYS, u64, total) F(ALWAYS, u64, free) F(ALWAYS, u64, pending) F(ALWAYS, u64, behind) \
    F(ALWAYS, u64, corrupt) F(ALWAYS, u64, unreadable) F(ALWAYS, u64, writes) F(ALWAYS, u64, reads) F(ALWAYS, u64, requests) \
    F(OPTIONAL, u64, fragments) F(OPTIONAL, u64, fragment_bytes) \
    F(ALWAYS, flag, disk_error) F(OPTIONAL, object, loop, status_loop) F(OPTIONAL, object, stats, status_storage_stats)
STATUS_DECLARE(node_status, NODE_STATUS, STATUS_DOCUMENT)

/* ---- the reply of either kind of daemon to SCRUB ---- */

#define SCRUB_STATUS(F) \
    F(OPTIONAL, u32, member) F(STORAGE, u32, node) F(STORAGE, hex, store) F(ALWAYS, flag, running) F(STORAGE, u64, permille) \
    F(STORAGE, u64, rate) F(STORAGE, u64, chunks) F(STORAGE, u64, bytes) F(STORAGE, u64, dropped) F(STORAGE, u64, trimmed) \
    F(STORAGE, u64, begun) F(ALWAYS, u64, ended) F(ALWAYS, u64, found) F(STORAGE, u64, repaired) F(ALWAYS, u64, damaged) \
    F(ALWAYS, u64, unrepaired) F(STORAGE, u64, read_chunks) F(STORAGE, u64, read_blocks) F(STORAGE, u64, read_damaged) \
    F(STORAGE, u64, unknown) F(ALWAYS, u64, aside) F(ALWAYS, u64, aside_bytes) F(ALWAYS, flag, cleaning) \
    F(STORAGE, u64, behind) F(STORAGE, real, speed) F(STORAGE, numbers, verified) F(OPTIONAL, u64, unrepaired_fragments)
STATUS_DECLARE(scrub_status, SCRUB_STATUS, STATUS_DOCUMENT)

/* ---- the leader's reply to a dry run of REPLICATION; `capacity_bytes` is null, and so absent, if it is not known ---- */

#define REPLICATION_REFUSAL(F) F(ALWAYS, text, reason) F(ALWAYS, text, text)
STATUS_DECLARE(replication_refusal, REPLICATION_REFUSAL)

#define REPLICATION_PLAN(F) \
    F(ALWAYS, u64, data_bytes) F(ALWAYS, u64, copy_bytes) F(ALWAYS, u64, delete_bytes) F(OPTIONAL, u64, capacity_bytes) \
    F(ALWAYS, list, refusals, replication_refusal)
STATUS_DECLARE(replication_plan, REPLICATION_PLAN, STATUS_DOCUMENT)

/* NOLINTEND(clang-analyzer-optin.performance.Padding) */

/* ---- parsing ---- */

/* These take over @json, which is an object, or NULL for a document that is not `present`. End with status_fini(). */
void meta_status_parse(json_t *json, struct meta_status *out);
void node_status_parse(json_t *json, struct node_status *out);
void scrub_status_parse(json_t *json, struct scrub_status *out);
/* A status that is not `present`, and in which every field is absent. */
const struct meta_status *meta_status_none(void);
/* Replaces @to, which is zeroed or was parsed, with a copy of the parsed @from. */
void meta_status_copy(struct meta_status *to, const struct meta_status *from);

/* ---- reading; a lookup returns NULL if there is no such item ---- */

const struct status_member *status_find_member(const struct status_member_list *list, uint64_t id);
/* These ignore the nodes that were replaced. */
const struct status_node *status_find_node(const struct meta_status *leader, uint64_t node);
const struct status_node *status_find_store(const struct meta_status *leader, uint64_t store);
/* The item of `newcomers` or `unreachable` for storage node @node. */
const struct status_problem *status_find_problem(const struct status_problem_list *list, uint64_t node);
/* Decodes the cluster ID. Returns false, and zeroes @out, if @status has none. */
bool status_cluster_id(const struct meta_status *status, uint8_t out[16]);

/* Whether a metadata server has a log, but has lost the database that names its cluster (PROTOCOL 1.5). */
static inline bool status_lacks_database(const struct meta_status *status)
{
    return status->formatted && status->has.trouble && !status->has.cluster;
}

/* Whether a metadata server says that it is not formatted. One that has not replied, or does not say, is not taken to be blank. */
static inline bool status_is_blank(const struct meta_status *status)
{
    return status->has.formatted && !status->formatted;
}

static inline struct survival survival_from_status(const struct status_survival *from)
{
    return (struct survival){.zones = from->zones, .machines = from->machines, .disks = from->disks};
}

static inline struct status_survival survival_to_status(struct survival from)
{
    return (struct status_survival){.present = true, .zones = from.zones, .machines = from.machines, .disks = from.disks};
}

static inline bool status_corruption_is_acknowledged(const struct meta_status *leader, const struct status_node *n)
{
    return leader->losses_acknowledged && n->scrub.unrepaired == n->scrub.lost;
}

/* A node that is only receiving new replicas has a backlog too. */
static inline bool node_may_lack_writes(const struct status_node *n)
{
    return n->behind && (!n->has.lagging || n->lagging);
}

static inline bool node_has_flag(const struct status_node *n, enum node_flag flag)
{
    return n->flags & STATUS_BIT(flag);
}
