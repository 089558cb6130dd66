/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The problems that the metadata servers and `tercet status` report. Programs recognize a problem by its code and its subject, and never by
 * its text. A released code keeps its name and its meaning. docs/reference/status.md lists them all, which tests/lint/docs.py checks.
 */
#pragma once

#include "common/status/table.h"

/* An error means that operations fail or block, a warning that they could after another failure, and `info` is only a notice. */
#define SEVERITIES(W) W(SEVERITY_INFO, "info") W(SEVERITY_WARNING, "warning") W(SEVERITY_ERROR, "error")
STATUS_ENUM(severity, SEVERITY_UNKNOWN, SEVERITIES)

#define SUBJECT_KINDS(W) \
    W(SUBJECT_CLUSTER, "cluster") W(SUBJECT_META, "meta") W(SUBJECT_STORAGE, "storage") W(SUBJECT_HOST, "host") \
    W(SUBJECT_CLIENT, "client") W(SUBJECT_MIRROR, "mirror") W(SUBJECT_DIRECTORY, "directory")
STATUS_ENUM(subject_kind, SUBJECT_UNKNOWN, SUBJECT_KINDS)

#define CURE_SERVER_DISK "free up space on the filesystem that holds its data directory, or move the directory to a larger disk"
#define CURE_NODES_DOWN "start or replace the storage nodes that are down"
#define CURE_KEY_FILE "do not restart it. On its host, run `ssh HOST cat /etc/tercet/key | tercet key install --replace`"
#define CURE_CLASS_RESUME "check your files, and run `tercet class resume`"
#define CURE_WITHHELD \
    "on the servers that the data is to leave, add a disk, start the nodes that are down or remove those that will not return, and free " \
    "up space; it may be enough to empty the trash with `tercet trash empty MOUNT`"
#define CURE_NODE_DISK "delete files, add storage nodes or install a larger disk"
#define CURE_EMPTY_TRASH "empty the trash with `tercet trash empty MOUNT`"
#define CURE_RESERVE "free up space on the filesystem that holds its data directory, and check that it can write to `ballast` there"
#define CURE_OUTDATED "stop all metadata servers but one, leave the storage nodes running, and run `tercet recover` on the remaining one"
#define CURE_SNAPSHOTS "`tercet snapshot list --all` shows them all, and `tercet snapshot policy` limits them"

/*
 * Each row has the code, the kind of its subject, and its usual severity and suggested action. NULL means that the action varies. An N at
 * the end of a command becomes the subject's ID, and `tercet status` fills in HOST.
 */
#define PROBLEM_CODES(P) \
    /* The metadata cluster. */ \
    P(PROBLEM_AUTH_FAILED, "auth_failed", CLUSTER, ERROR, NULL) \
    P(PROBLEM_AUTH_DISABLED, "auth_disabled", CLUSTER, INFO, \
      "enable it without downtime: run `tercet key new` on a server, give every other server and client a key as `tercet key --help` " \
      "shows, and then run `tercet key plaintext never`") \
    P(PROBLEM_KEY_ROTATING, "key_rotating", CLUSTER, INFO, "run `tercet key rotate` to finish it") \
    P(PROBLEM_KEY_RETIRED, "key_retired", CLUSTER, INFO, \
      "run `tercet key renew NAME` for those that are still needed, and revoke the others") \
    P(PROBLEM_NOT_FORMATTED, "not_formatted", CLUSTER, ERROR, \
      "run `tercet format` to create a new filesystem, or `tercet meta load FILE` to restore a metadata dump") \
    P(PROBLEM_NO_QUORUM, "no_quorum", CLUSTER, ERROR, "start metadata servers until a majority is running") \
    P(PROBLEM_NO_LEADER, "no_leader", CLUSTER, ERROR, \
      "an election normally takes about a second; if this persists, check the servers' logs and the network between them") \
    P(PROBLEM_TOO_FEW_SERVERS, "too_few_servers", CLUSTER, WARNING, \
      "run `tercet join HOST` on a server that has none, or use `tercet meta add` and `tercet meta promote`") \
    P(PROBLEM_UPGRADE_PENDING, "upgrade_pending", CLUSTER, INFO, \
      "run `tercet meta upgrade`; the metadata servers cannot be downgraded after that") \
    P(PROBLEM_METADATA_LOADING, "metadata_loading", CLUSTER, ERROR, \
      "wait for `tercet meta load FILE` to finish, or run it again if it was interrupted") \
    P(PROBLEM_METADATA_FULL, "metadata_full", CLUSTER, ERROR, \
      "free up space on those disks; deleting files in Tercet and emptying the trash helps if storage nodes share the disks") \
    P(PROBLEM_METADATA_OUTDATED, "metadata_outdated", CLUSTER, ERROR, CURE_OUTDATED) \
    P(PROBLEM_METADATA_UNVERIFIED, "metadata_unverified", CLUSTER, ERROR, \
      "start the storage nodes; without them, the leader resumes 30 seconds after its election") \
    P(PROBLEM_BACKUP_STALE, "backup_stale", CLUSTER, WARNING, \
      "start the storage nodes or free up space on them, and then run `tercet meta backup`") \
    P(PROBLEM_LOG_STALE, "log_stale", CLUSTER, WARNING, \
      "start the storage nodes, check their logs or free up space on their disks, and then run `tercet meta backup`") \
    P(PROBLEM_RESTORE_PENDING, "restore_pending", CLUSTER, WARNING, \
      "list the files with `tercet salvage`, check them, and then run `tercet salvage --accept`. Until then, the trash does not expire, " \
      "and deleting a file from before the restore frees no space") \
    /* One metadata server. */ \
    P(PROBLEM_SERVER_DOWN, "server_down", META, WARNING, "start tercet-meta on that host, or check the network to it") \
    P(PROBLEM_SERVER_UNREACHABLE, "server_unreachable", META, WARNING, NULL) \
    P(PROBLEM_SERVER_UNRESOLVED, "server_unresolved", META, WARNING, "correct the host name, or add it to DNS or /etc/hosts") \
    P(PROBLEM_SERVER_MISDIRECTED, "server_misdirected", META, WARNING, \
      "if the server has just moved, wait for DNS to catch up; otherwise correct its host name or its data directory") \
    P(PROBLEM_SERVER_LINK_DOWN, "server_link_down", META, WARNING, NULL) \
    P(PROBLEM_SERVER_NOT_MEMBER, "server_not_member", META, INFO, \
      "if it was just added, wait; otherwise stop it. To add it back, rename its data directory, start it and run `tercet meta add N`") \
    P(PROBLEM_SERVER_WRONG_CLUSTER, "server_wrong_cluster", META, ERROR, \
      "check that every metadata server uses this cluster's configuration and data directory, and stop any server of a former cluster " \
      "that had the same addresses") \
    P(PROBLEM_SERVER_EMPTY, "server_empty", META, ERROR, \
      "run `tercet format` if this is a new cluster; a server whose disk was replaced is rebuilt by the leader automatically") \
    P(PROBLEM_SERVER_FAILED, "server_failed", META, WARNING, \
      "check its log; if its disk has failed, replace the disk and start the server with an empty data directory") \
    P(PROBLEM_SERVER_DISK_HUNG, "server_disk_hung", META, WARNING, \
      "check its disk and the kernel's log, and whether its filesystem is frozen; it resumes by itself once the disk responds") \
    P(PROBLEM_SERVER_KEY_FILE, "server_key_file", META, WARNING, CURE_KEY_FILE) \
    P(PROBLEM_SERVER_QUARANTINE, "server_quarantine", META, WARNING, NULL) \
    P(PROBLEM_SERVER_FULL, "server_full", META, WARNING, CURE_SERVER_DISK) \
    P(PROBLEM_SERVER_NEARLY_FULL, "server_nearly_full", META, WARNING, CURE_SERVER_DISK) \
    P(PROBLEM_SERVER_RESERVE_SPENT, "server_reserve_spent", META, WARNING, CURE_RESERVE) \
    P(PROBLEM_SERVER_LAGGING, "server_lagging", META, WARNING, \
      "it should catch up automatically; if it does not, check its log, disk and network") \
    P(PROBLEM_SERVER_REBUILDING, "server_rebuilding", META, WARNING, \
      "no action is needed; it votes again once it has caught up with the leader") \
    P(PROBLEM_SERVER_REBUILD_FAILED, "server_rebuild_failed", META, ERROR, "check its log; its disk may be full") \
    P(PROBLEM_SERVER_STANDBY, "server_standby", META, INFO, "run `tercet meta promote N` once it has caught up") \
    P(PROBLEM_SERVER_OLD_VERSION, "server_old_version", META, INFO, \
      "upgrade or start it; some features are unavailable until all metadata servers support them") \
    P(PROBLEM_NOTIFY_FAILED, "notify_failed", META, WARNING, \
      "check notify.conf and the server's log on that host, and then run `tercet notify test`") \
    P(PROBLEM_NOTIFY_MISSING, "notify_missing", META, INFO, \
      "on that host, run `scp -p HOST:/etc/tercet/notify.conf /etc/tercet/`, and copy any scripts that the file names") \
    /* One storage node. */ \
    P(PROBLEM_NODE_DOWN, "node_down", STORAGE, WARNING, \
      "start tercet-storage on that host; if its disk has failed, first mount a new one at the same path") \
    P(PROBLEM_NODE_UNREACHABLE, "node_unreachable", STORAGE, WARNING, \
      "on that host, check that the endpoint's name does not resolve to 127.0.0.1 or 127.0.1.1 in /etc/hosts, and that no firewall " \
      "blocks the port; until then, no new data is placed on the node") \
    P(PROBLEM_NODE_LINK_DOWN, "node_link_down", STORAGE, WARNING, NULL) \
    P(PROBLEM_NODE_SAME_ADDRESS, "node_same_address", STORAGE, WARNING, \
      "give each node its own endpoint in the configuration on every host, then start the one that is down") \
    P(PROBLEM_NODE_EMPTY, "node_empty", STORAGE, WARNING, NULL) \
    P(PROBLEM_NODE_DUPLICATE, "node_duplicate", STORAGE, WARNING, NULL) \
    P(PROBLEM_NODE_DISK_ERROR, "node_disk_error", STORAGE, WARNING, "replace the disk") \
    P(PROBLEM_NODE_SMART_FAILING, "node_smart_failing", STORAGE, WARNING, NULL) \
    P(PROBLEM_NODE_TEMPERATURE, "node_temperature", STORAGE, WARNING, NULL) \
    P(PROBLEM_NODE_CORRUPT, "node_corrupt", STORAGE, ERROR, \
      "start any storage nodes that are down; `tercet damaged` lists the affected files and how to recover them") \
    P(PROBLEM_NODE_LACKS_FRAGMENTS, "node_lacks_fragments", STORAGE, WARNING, \
      "start any storage nodes that are down, and check this node's disk and its free space; it retries automatically. If the " \
      "warning stays, restore or delete the files that `tercet damaged` lists") \
    P(PROBLEM_NODE_QUARANTINE, "node_quarantine", STORAGE, WARNING, \
      "check its disk; `tercet clean node N` deletes the files if the other replicas are complete") \
    P(PROBLEM_NODE_REPAIRED, "node_repaired", STORAGE, WARNING, \
      "check its disk, and replace it if the count keeps growing; `tercet clean node N` resets the count") \
    P(PROBLEM_NODE_KEY_FILE, "node_key_file", STORAGE, WARNING, CURE_KEY_FILE) \
    P(PROBLEM_NODE_INDEX_GAPS, "node_index_gaps", STORAGE, WARNING, \
      "start any storage nodes that are down, and check its disk; the entries are restored once the other replicas respond") \
    P(PROBLEM_NODE_FULL, "node_full", STORAGE, ERROR, CURE_NODE_DISK) \
    P(PROBLEM_NODE_NEARLY_FULL, "node_nearly_full", STORAGE, WARNING, CURE_NODE_DISK) \
    P(PROBLEM_NODE_RESERVE_SPENT, "node_reserve_spent", STORAGE, WARNING, CURE_RESERVE) \
    P(PROBLEM_SCRUB_OVERDUE, "scrub_overdue", STORAGE, WARNING, \
      "run `tercet scrub node N`; if that is slow, repeat it with --rate=200, and raise the rate in the [scrub] section of the " \
      "configuration") \
    P(PROBLEM_NODE_CATCHING_UP, "node_catching_up", STORAGE, WARNING, "no action is needed; it catches up automatically") \
    P(PROBLEM_NODE_MAINTENANCE, "node_maintenance", STORAGE, INFO, NULL) \
    P(PROBLEM_NODE_DRAINING, "node_draining", STORAGE, INFO, NULL) \
    P(PROBLEM_NODE_DRAINED, "node_drained", STORAGE, INFO, NULL) \
    P(PROBLEM_NODE_KEEPS_CHUNKS, "node_keeps_chunks", STORAGE, WARNING, \
      "keep the node running and its disk as it is; it deletes them once the other nodes have space and intact copies, or the affected " \
      "files have been deleted") \
    P(PROBLEM_NODE_SYSTEM_DISK, "node_system_disk", STORAGE, INFO, NULL) \
    P(PROBLEM_NODE_OLD_VERSION, "node_old_version", STORAGE, INFO, \
      "upgrade or start it; older versions do not preserve data for snapshots") \
    /* Redundancy and capacity. */ \
    P(PROBLEM_DATA_LOST, "data_lost", CLUSTER, ERROR, "`tercet damaged` lists the affected files and how to recover them") \
    P(PROBLEM_AT_RISK, "at_risk", CLUSTER, WARNING, NULL) \
    P(PROBLEM_TOO_FEW_NODES, "too_few_nodes", CLUSTER, ERROR, "start the storage nodes that are listed in the configuration") \
    P(PROBLEM_PGS_UNAVAILABLE, "pgs_unavailable", CLUSTER, ERROR, \
      "start the storage nodes that are down; until then, reads and writes of the affected data are blocked") \
    P(PROBLEM_PGS_UNDERSIZED, "pgs_undersized", CLUSTER, ERROR, "add servers with `tercet join`; the data can be read in the meantime") \
    P(PROBLEM_PGS_DEGRADED, "pgs_degraded", CLUSTER, WARNING, "they are rebuilt automatically if enough servers have free space") \
    P(PROBLEM_PGS_INCOMPLETE, "pgs_incomplete", CLUSTER, WARNING, \
      "the missing replicas are rebuilt automatically once there is space for them") \
    P(PROBLEM_PGS_MOVING, "pgs_moving", CLUSTER, WARNING, "no action is needed; the data is copied in the background") \
    P(PROBLEM_HOLDERS_UNAVAILABLE, "holders_unavailable", CLUSTER, ERROR, "start the storage nodes that are down, and keep their disks") \
    P(PROBLEM_HOLDERS_DEGRADED, "holders_degraded", CLUSTER, WARNING, CURE_NODES_DOWN) \
    P(PROBLEM_HOLDERS_MOVING, "holders_moving", CLUSTER, WARNING, "no action is needed; the data is copied in the background") \
    P(PROBLEM_CLASS_CROWDED, "class_crowded", CLUSTER, WARNING, NULL) \
    P(PROBLEM_MOVES_WITHHELD, "moves_withheld", CLUSTER, WARNING, CURE_WITHHELD) \
    P(PROBLEM_REPLICAS_SPILLED, "replicas_spilled", CLUSTER, WARNING, \
      "start or replace the storage nodes that are down; the replicas then move back, and the space is freed") \
    P(PROBLEM_ZONES_MISSING, "zones_missing", CLUSTER, WARNING, \
      "give the storage nodes of each server the same `zone` in the configuration, and restart them one at a time") \
    P(PROBLEM_DELETIONS_PAUSED, "deletions_paused", CLUSTER, WARNING, CURE_CLASS_RESUME) \
    P(PROBLEM_MIGRATION_STALLED, "migration_stalled", CLUSTER, WARNING, NULL) \
    P(PROBLEM_STRIPES_UNREADABLE, "stripes_unreadable", CLUSTER, ERROR, \
      "start any storage nodes that are down, and keep all old disks; `tercet damaged` lists the files and how to recover them") \
    P(PROBLEM_CLASSES_SUGGESTED, "classes_suggested", CLUSTER, INFO, \
      "`tercet class add archive --dry-run` shows the capacity and the fault tolerance that a storage class would have, " \
      "and `tercet class add archive` adds it") \
    P(PROBLEM_REBUILD_PAUSED, "rebuild_paused", STORAGE, WARNING, NULL) \
    P(PROBLEM_EXPIRED_EARLY, "expired_early", CLUSTER, WARNING, NULL) \
    P(PROBLEM_LOCK_BLOCKED, "lock_blocked", CLUSTER, WARNING, \
      "replace them with copies; `tercet lock show --recursive DIR` lists them as unlocked") \
    P(PROBLEM_REPLICATION_LOW, "replication_low", CLUSTER, INFO, "keep three replicas with `tercet replicas 3`") \
    P(PROBLEM_REPLICATION_CHANGING, "replication_changing", CLUSTER, INFO, "follow the progress with `tercet replicas --wait`") \
    P(PROBLEM_REPLICATION_BLOCKED, "replication_blocked", STORAGE, WARNING, \
      "repair that node, or go back to the previous replication factor with `tercet replicas`") \
    P(PROBLEM_CLUSTER_FULL, "cluster_full", CLUSTER, WARNING, NULL) \
    P(PROBLEM_SPACE_STRANDED, "space_stranded", CLUSTER, INFO, NULL) \
    /* Clients and files. */ \
    P(PROBLEM_CLIENT_SILENT, "client_silent", CLIENT, INFO, \
      "no action is needed: other clients can take over its files, and its session expires after 7 days. A client that is only " \
      "suspended keeps its unwritten data") \
    P(PROBLEM_CLIENT_FENCED, "client_fenced", CLIENT, INFO, \
      "stop its applications, and then unmount it and mount it again, or restart it") \
    P(PROBLEM_CLIENT_OLD_VERSION, "client_old_version", CLIENT, INFO, NULL) \
    P(PROBLEM_FILES_UNCLEAN, "files_unclean", CLUSTER, INFO, \
      "no action is needed; the replicas are reconciled in the background, and read-write mounts can use the files in the meantime") \
    P(PROBLEM_QUOTA_FULL, "quota_full", DIRECTORY, INFO, NULL) \
    P(PROBLEM_QUOTA_SOFT, "quota_soft", DIRECTORY, INFO, NULL) \
    P(PROBLEM_SNAPSHOT_SPACE, "snapshot_space", CLUSTER, INFO, CURE_SNAPSHOTS) \
    P(PROBLEM_SNAPSHOT_LIMIT, "snapshot_limit", CLUSTER, INFO, CURE_SNAPSHOTS) \
    P(PROBLEM_SNAPSHOT_RATE, "snapshot_rate", CLUSTER, WARNING, \
      "take snapshots less often: make hourly schedules daily, run mirrors less often, or schedule a common parent directory") \
    P(PROBLEM_SNAPSHOT_FAILED, "snapshot_failed", DIRECTORY, WARNING, "try again, and check the clients that use this file") \
    P(PROBLEM_SCHEDULE_LATE, "schedule_late", DIRECTORY, WARNING, \
      "fix any other problems first; running `tercet snapshot create` on that directory shows why it fails") \
    P(PROBLEM_SCHEDULE_REFUSED, "schedule_refused", DIRECTORY, INFO, \
      "see `tercet snapshot policy`; delete snapshots of that user, set the schedule again as root, or turn it off") \
    P(PROBLEM_MIRROR_LATE, "mirror_late", MIRROR, WARNING, NULL) \
    P(PROBLEM_MIRROR_RUN_FAILED, "mirror_run_failed", MIRROR, WARNING, NULL) \
    P(PROBLEM_MIRROR_VERIFY_FAILED, "mirror_verify_failed", MIRROR, WARNING, NULL) \
    /* Clocks. */ \
    P(PROBLEM_CLOCK_OFFSET, "clock_offset", META, WARNING, "run `timedatectl` on both hosts and enable NTP (systemd-timesyncd or chrony)") \
    P(PROBLEM_CLOCK_AHEAD, "clock_ahead", CLUSTER, WARNING, "if the servers' clocks are right, run `tercet clock reset`") \
    P(PROBLEM_EXPIRY_DELAYED, "expiry_delayed", CLUSTER, INFO, \
      "if that time is right, run `tercet clock confirm`; otherwise correct the clocks and run `tercet clock reset`") \
    P(PROBLEM_CLOCK_UNSYNCHRONIZED, "clock_unsynchronized", CLUSTER, INFO, NULL) \
    P(PROBLEM_TIME_SERVER_UNUSABLE, "time_server_unusable", HOST, INFO, \
      "replace it in the [time] section of each server's configuration, and restart the daemons one server at a time") \
    /* A problem that an older release reports without a code, and whose text is not recognized. */ \
    P(PROBLEM_OTHER, "other", CLUSTER, WARNING, NULL)
STATUS_ENUM(problem_code, PROBLEM_UNKNOWN, PROBLEM_CODES)

/* A daemon has an ID, and a host, client, mirror or directory has a name. Either is absent if it is not known. */
#define STATUS_SUBJECT(F) F(ALWAYS, state, kind, subject_kind) F(OPTIONAL, u32, id) F(OPTIONAL, text, name)
STATUS_DECLARE(status_subject, STATUS_SUBJECT)

/* Names another problem of the same list. */
#define STATUS_CAUSE(F) F(ALWAYS, state, code, problem_code) F(ALWAYS, object, subject, status_subject)
STATUS_DECLARE(status_cause, STATUS_CAUSE)

#define STATUS_PROBLEM(F) \
    F(ALWAYS, state, severity, severity) F(ALWAYS, text, what) F(ALWAYS, text, cure) \
    F(ALWAYS, state, code, problem_code) F(ALWAYS, object, subject, status_subject) F(OPTIONAL, object, cause, status_cause) \
    /* In the leader's `newcomers` and `unreachable`. */ \
    F(OPTIONAL, u32, node) F(OPTIONAL, text, endpoint) F(OPTIONAL, text, dir) F(OPTIONAL, u64, held) F(OPTIONAL, u64, groups) \
    F(OPTIONAL, u64, lacking) F(OPTIONAL, flag, reached) \
    /* In its `quotas_over`. */ \
    F(OPTIONAL, u64, since) F(OPTIONAL, flag, full) F(OPTIONAL, flag, mount)
STATUS_DECLARE(status_problem, STATUS_PROBLEM) /* NOLINT(clang-analyzer-optin.performance.Padding) */

/* A problem with the defaults of its @code, and without a text. @id is that of the daemon concerned, or 0. */
struct status_problem problem_of_code(enum problem_code code, uint32_t id);
/*
 * Appends such a problem to the member `problems` of @owner, whose member `pool` keeps the formatted text. The caller may adjust the result
 * until it adds the next problem.
 */
#define problem_add(owner, code, id, ...) problem_append(&(owner)->pool, &(owner)->problems, code, id, tc_asprintf(__VA_ARGS__))
struct status_problem *problem_append(struct status_pool *pool, struct status_problem_list *list, enum problem_code code, uint32_t id,
                                      char *what);
/* Returns @text with each occurrence of @word replaced by @value. A changed text belongs to @pool. */
const char *problem_substitute(struct status_pool *pool, const char *text, const char *word, const char *value);
bool status_has_problem(const struct status_problem_list *list, enum problem_code code, uint32_t id);
/* The problems of @list from index @first on, for a feature that also lists its own problems separately. */
struct status_problem_list problems_from(const struct status_problem_list *list, size_t first);
