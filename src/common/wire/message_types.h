/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table of all message types. It yields enum msg_type, the type NAME_body of each request and command, and the registry in schema.c.
 * The numbers are part of the wire and disk formats, so none is ever reused. The bodies are declared in schema.h and in the headers of
 * the features.
 *
 *   REQUEST(name, number, request, reply, right)   MSG_name. The last column is the least right (enum right) that a key needs for it.
 *   ADDRESSED(...)                                 the same, for a request whose member `store` names the storage node that it is meant for
 *   NOTICE(name, number, body)                     MSG_name, which has no reply
 *   OPAQUE(name, number)                           MSG_name, whose body is defined by its receiver
 *   COMMAND(name, number, body)                    CMD_name, a log entry that only the leader proposes
 *
 * A daemon serves the requests that have a row in its own table, in src/meta/server/requests.c or src/storage/server/requests.c.
 */
#pragma once

/* clang-format off */
#define MESSAGE_TYPES(REQUEST, ADDRESSED, NOTICE, OPAQUE, COMMAND) \
    REQUEST(KEEPALIVE, 1, keepalive_req, keepalive_res, ANY) \
    REQUEST(LEASE_LIST, 2, lease_list_req, empty_msg, ANY) \
    REQUEST(LOOKUP, 3, lookup_req, entry_res, READ) \
    REQUEST(GETATTR, 4, getattr_req, entry_res, READ) \
    REQUEST(READDIR, 5, readdir_req, readdir_res, READ) \
    REQUEST(READLINK, 6, readlink_req, bytes_res, READ) \
    REQUEST(STATFS, 7, statfs_req, statfs_res, ANY) \
    REQUEST(GETXATTR, 8, getxattr_req, bytes_res, READ) \
    REQUEST(LISTXATTR, 9, listxattr_req, bytes_res, READ) \
    ADDRESSED(MAP_GET, 10, map_get_req, cluster_map, ANY) /* Storage nodes answer it too. */ \
    REQUEST(FATE, 11, fate_req, fate_res, ANY) \
    REQUEST(LEASE_GET_READ, 12, lease_get_req, entry_res, READ) /* an S or O lease, which needs no log entry */ \
    REQUEST(LEASE_RELEASE, 13, lease_release_req, empty_msg, ANY) /* an S or O lease */ \
    REQUEST(RECALL_ACK, 14, recall_ack_req, empty_msg, ANY) \
    REQUEST(WHO_LEADS, 15, empty_msg, leader_msg, ANY) \
    REQUEST(STATUS, 16, status_req, status_res, READ) \
    REQUEST(FORMAT, 17, genesis, empty_msg, SERVERS) \
    REQUEST(INO_CHECK, 18, ino_check_req, ino_check_res, SERVERS) \
    REQUEST(NODE_ADMIN, 19, node_admin_req, empty_msg, ADMIN) \
    REQUEST(LOCK_LOOK, 20, lock_req, lock_res, READ) /* what a LOCK would conflict with; it changes nothing */ \
    REQUEST(KEY_ADMIN, 21, key_admin_req, key_admin_res, ADMIN) \
    REQUEST(USAGE, 22, usage_req, usage_res, READ) /* the totals below directories */ \
    REQUEST(SETTINGS, 23, cluster_settings, empty_msg, ADMIN) \
    REQUEST(TRASH_LIST, 24, trash_list_req, trash_list_res, READ) \
    REQUEST(SNAPSHOT_LIST, 25, snapshot_list_req, snapshot_list_res, READ) \
    REQUEST(META_CHANGE, 26, meta_change_req, meta_change_res, ADMIN) /* adds or removes a metadata server */ \
    REQUEST(CHECKPOINT, 27, empty_msg, checkpoint_res, ADMIN) \
    REQUEST(DUMP, 28, dump_req, dump_res, ADMIN) \
    REQUEST(LOAD, 29, load_req, empty_msg, SERVERS) \
    REQUEST(SESSION_OPEN, 30, session_open_req, session_open_res, ANY) \
    REQUEST(SESSION_CLOSE, 31, session_close_req, empty_msg, ANY) \
    REQUEST(MAKE, 32, make_req, entry_res, WRITE) \
    REQUEST(LINK, 33, link_req, entry_res, WRITE) \
    REQUEST(UNLINK, 34, unlink_req, entry_res, WRITE) \
    REQUEST(RENAME, 35, rename_req, entry_res, WRITE) \
    REQUEST(SETATTR, 36, setattr_req, entry_res, WRITE) \
    REQUEST(SETXATTR, 37, setxattr_req, entry_res, WRITE) \
    REQUEST(REMOVEXATTR, 38, removexattr_req, entry_res, WRITE) \
    REQUEST(LEASE_GET_X, 39, lease_get_req, entry_res, WRITE) \
    REQUEST(COMMIT, 40, commit_req, commit_res, WRITE) /* sizes, times and releases of write leases, for many inodes */ \
    REQUEST(LOCK, 41, lock_req, lock_res, READ) /* one advisory lock (PROTOCOL 9.2) */ \
    REQUEST(LOCK_END, 42, lock_end_req, empty_msg, READ) /* hands a session's locks on one inode to the leader */ \
    REQUEST(STREAM, 43, stream_req, stream_res, WRITE) /* a batch of the write-back log (PROTOCOL 11) */ \
    REQUEST(TRASH, 44, trash_req, trash_res, WRITE) /* restores or purges files, or sets the retention */ \
    REQUEST(SNAPSHOT, 45, snapshot_req, entry_res, WRITE) \
    REQUEST(CLONE, 46, clone_req, entry_res, WRITE) /* gives an empty file the data of another (PROTOCOL 16) */ \
    REQUEST(CLONE_TREE, 47, clone_tree_req, clone_tree_res, WRITE) /* begins or continues the clone of a tree */ \
    REQUEST(VERSIONING, 48, versioning_req, versioning_res, WRITE) \
    REQUEST(RETENTION, 49, retention_req, retention_res, WRITE) \
    NOTICE(RECALL, 50, recall_msg) \
    NOTICE(LEADER, 51, leader_msg) \
    REQUEST(VERSION_LIST, 52, version_list_req, version_list_res, READ) \
    REQUEST(RETENTION_GET, 53, retention_get_req, retention_res, READ) \
    REQUEST(RETENTION_POLICY, 54, retention_policy, empty_msg, ADMIN) \
    REQUEST(QUOTA, 55, quota_req, empty_msg, ADMIN) \
    REQUEST(SNAPSHOT_SURVEY, 56, snapshot_survey_req, snapshot_survey_res, READ) \
    REQUEST(SNAPSHOT_DIFF, 57, snapshot_diff_req, snapshot_diff_res, READ) \
    REQUEST(REPLICATION, 58, replication_req, status_res, ADMIN) /* LEVEL_REPLICATION */ \
    REQUEST(OWNER, 59, owner_req, empty_msg, WRITE) \
    REQUEST(STORE_REGISTER, 60, store_register_req, store_register_res, SERVERS) \
    REQUEST(STORE_BEAT, 61, store_beat_req, store_beat_res, SERVERS) \
    REQUEST(OWNER_GET, 62, owner_get_req, owner_res, READ) \
    REQUEST(OWNER_DRAIN, 63, owner_drain_req, evict_progress, WRITE) \
    REQUEST(CLASS, 64, class_req, empty_msg, ADMIN) \
    REQUEST(CLASS_PREVIEW, 65, class_req, class_preview_res, ADMIN) \
    ADDRESSED(WRITE, 70, write_req, write_res, WRITE) \
    ADDRESSED(READ, 71, read_req, read_res, READ) \
    ADDRESSED(MANIFEST, 72, manifest_req, manifest_res, SERVERS) \
    ADDRESSED(SIZE_QUERY, 73, size_query_req, size_query_res, SERVERS) \
    ADDRESSED(RECONCILE, 74, reconcile_req, empty_msg, SERVERS) \
    REQUEST(STORE_STATUS, 75, status_req, status_res, READ) \
    ADDRESSED(CHUNK_SEEK, 76, chunk_seek_req, chunk_seek_res, READ) \
    ADDRESSED(DISK_KIND, 77, disk_kind_req, empty_msg, ADMIN) \
    ADDRESSED(SCRUB, 79, scrub_req, status_res, READ) \
    REQUEST(RISK_SCAN, 83, risk_scan_req, risk_scan_res, SERVERS) \
    REQUEST(ABANDON_NODES, 84, abandon_nodes, empty_msg, SERVERS) \
    NOTICE(ABANDONED, 85, abandoned_msg) \
    REQUEST(BACKUP, 88, backup_req, backup_res, ADMIN) /* metadata backups (PROTOCOL 17) */ \
    ADDRESSED(BACKUP_PUT, 89, backup_put_req, empty_msg, SERVERS) \
    REQUEST(BACKUP_LIST, 90, backup_list_req, backup_list_res, SERVERS) \
    ADDRESSED(BACKUP_GET, 91, backup_get_req, bytes_res, SERVERS) \
    ADDRESSED(SEAL, 92, seal_req, empty_msg, SERVERS) \
    ADDRESSED(STRIPE_READ, 93, stripe_read_req, empty_msg, READ) \
    REQUEST(EVENTS, 94, cmd_events, empty_msg, SERVERS) \
    ADDRESSED(FRAGMENT_LIST, 95, fragment_req, fragment_res, SERVERS) /* the rows of a holder group, from a given stripe */ \
    ADDRESSED(FRAGMENT_PUT, 96, fragment_req, fragment_res, SERVERS) /* A copy without a payload records a placeholder. */ \
    ADDRESSED(FRAGMENT_GET, 97, fragment_req, fragment_res, SERVERS) /* checks the fragment against its hash */ \
    ADDRESSED(FRAGMENT_DROP, 98, fragment_req, fragment_res, SERVERS) \
    ADDRESSED(SPAN_ENCODE, 99, span_encode_req, span_encode_res, SERVERS) \
    OPAQUE(RAFT, 100) \
    OPAQUE(RAFT_RAISED, 101) /* RAFT above LEVEL_RELEASED, which the first release ignores */ \
    ADDRESSED(RELAY, 102, relay_req, empty_msg, SERVERS) \
    NOTICE(RECEIPT, 103, receipt_msg) \
    ADDRESSED(DIGESTS, 107, digests_req, digests_res, SERVERS) \
    ADDRESSED(RECENT_CHUNKS, 108, recent_chunks_req, recent_chunks_res, SERVERS) \
    ADDRESSED(LOG_PUT, 110, log_put_req, shipped_log, SERVERS) /* the shipped metadata log (PROTOCOL 17.6) */ \
    REQUEST(LOG_LIST, 111, empty_msg, log_list_res, SERVERS) \
    ADDRESSED(LOG_GET, 112, backup_get_req, bytes_res, SERVERS) \
    REQUEST(SALVAGE_ACCEPT, 120, salvage_accept_req, empty_msg, SERVERS) \
    ADDRESSED(CHUNK_SURVEY, 121, chunk_survey_req, chunk_survey_res, SERVERS) \
    REQUEST(SECRETS, 127, secrets_req, secrets_res, SERVERS) \
    NOTICE(PEER_PROBE, 132, peer_probe) /* sent by servers that support LEVEL_SAFEGUARDS */ \
    REQUEST(FILE_SIZES, 139, file_sizes_req, file_sizes_res, SERVERS) \
    ADDRESSED(DAMAGED_CHUNKS, 140, damaged_chunks_req, damaged_chunks_res, ADMIN) \
    REQUEST(FILES_OF, 141, files_of_req, files_of_res, ADMIN) \
    ADDRESSED(VERIFY, 142, read_req, read_res, SERVERS) \
    ADDRESSED(ACCEPT_CHUNKS, 143, accept_chunks_req, empty_msg, ADMIN) \
    ADDRESSED(CHUNK_STRIPES, 144, chunk_stripes_req, chunk_stripes_res, READ) \
    ADDRESSED(STRIPE_AUDIT, 145, stripe_audit_req, stripe_audit_res, ADMIN) \
    REQUEST(CLOCK, 150, empty_msg, clock_res, READ) \
    REQUEST(CLOCK_CHANGE, 151, clock_req, empty_msg, ADMIN) \
    REQUEST(NOTIFY_SYNC, 154, notify_sync_req, notify_sync_res, SERVERS) \
    REQUEST(NOTIFY_TEST, 155, notify_test_req, notify_test_res, ADMIN) \
    NOTICE(LOCK_NOTICE, 168, lock_notice) /* Clients below LEVEL_SAFEGUARDS ignore it. */ \
    REQUEST(POLL_SIZES, 172, poll_sizes_req, poll_sizes_res, READ) \
    REQUEST(CLIENT_LIST, 173, client_req, client_list_res, READ) \
    REQUEST(CLIENT_EVICT, 174, client_req, empty_msg, ADMIN) \
    REQUEST(EVICT_PROGRESS, 175, evict_progress, evict_progress, ADMIN) \
    REQUEST(CLASS_NOTICES, 180, class_notices_req, class_notices_res, SERVERS) \
    ADDRESSED(SUPPLY_BLOCKS, 181, supply_blocks_req, empty_msg, ADMIN) \
    REQUEST(LOSSES, 182, empty_msg, loss_list, SERVERS) \
    REQUEST(LOSSES_ACKNOWLEDGE, 183, loss_list, empty_msg, ADMIN) \
    REQUEST(HISTORY_LIST, 184, history_list_req, history_list_res, READ) \
    COMMAND(GENESIS, 200, genesis) \
    COMMAND(SESSION_EXPIRE, 201, cmd_sessions) \
    COMMAND(REAP, 202, cmd_reap) \
    COMMAND(SIZE_RECOVERED, 203, cmd_size_recovered) \
    COMMAND(RECONCILED, 204, cmd_reconciled) \
    COMMAND(PG_UPDATE, 205, cmd_pg_update) \
    COMMAND(STORE_STATE, 206, store_info) /* a node's durable start, or its new state */ \
    COMMAND(GC_TRIM, 207, cmd_gc_trim) \
    COMMAND(SESSION_FORGET, 208, cmd_sessions) \
    COMMAND(STORE_REGISTER, 209, store_register_req) \
    COMMAND(TICK, 210, empty_msg) /* only advances the time */ \
    COMMAND(STORE_ADMIN, 211, node_admin_req) \
    COMMAND(SNAPSHOT_SWEEP, 213, cmd_snapshot_sweep) \
    COMMAND(SALVAGE, 216, cmd_salvage) \
    COMMAND(CLIENT_EVICT, 217, client_req) \
    COMMAND(MEMBERS, 220, cmd_members) /* follows the Raft configuration in its entry */ \
    COMMAND(CLASS, 221, cmd_class) \
    COMMAND(LAYOUTS, 222, cmd_layouts) \
    COMMAND(CLOCK, 226, clock_req) \
    COMMAND(RECLASSIFY, 228, empty_msg) \
    COMMAND(LOSSES, 229, loss_list) \
    COMMAND(LOAD, 230, load_req) \
    COMMAND(LEVEL, 231, cmd_level) \
    COMMAND(KEYS, 232, cluster_keys) \
    COMMAND(TRASH, 233, cmd_trash) /* purges files that have expired, or whose space is needed */ \
    COMMAND(SETTINGS, 234, cluster_settings) \
    COMMAND(USAGE, 236, cmd_usage) \
    COMMAND(QUOTA, 237, quota_req) \
    COMMAND(SCHEDULE, 238, cmd_schedule) \
    COMMAND(CLONES, 239, empty_msg) /* All nodes keep older generations, so clones are allowed. */ \
    COMMAND(RECOVER, 240, cmd_recover) /* written by tercet meta recover */ \
    COMMAND(RETENTION_POLICY, 241, retention_policy) \
    COMMAND(WRITE_ONCE, 242, cmd_write_once) \
    COMMAND(QUOTA_RELEASE, 245, cmd_reap) /* deleted files that are no longer open (PROTOCOL 15.9); LEVEL_RETENTION */ \
    COMMAND(ABANDON_NODES, 247, abandon_nodes) \
    COMMAND(REPLICATION, 248, replication_req) \
    COMMAND(EVENTS, 252, cmd_events)
/* clang-format on */

#define MSG_CONSTANT(name, number, ...) MSG_##name = (number),
#define CMD_CONSTANT(name, number, ...) CMD_##name = (number),
enum msg_type { MESSAGE_TYPES(MSG_CONSTANT, MSG_CONSTANT, MSG_CONSTANT, MSG_CONSTANT, CMD_CONSTANT) };

#define MSG_BODY(name, number, body, ...) typedef struct body MSG_##name##_body;
#define CMD_BODY(name, number, body) typedef struct body CMD_##name##_body;
#define MSG_NO_BODY(...)
MESSAGE_TYPES(MSG_BODY, MSG_BODY, MSG_NO_BODY, MSG_NO_BODY, CMD_BODY)
