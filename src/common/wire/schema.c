/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The descriptors of all messages (schema.h), and the registry by which the printer, the inspectors and
 * the fuzz targets find them. A new message needs its WIRE_DEFINE and its line in `messages`.
 */
#include "common/wire/schema.h"

#include "common/wire/losses.h"
#include "common/wire/owners.h"
#include "common/wire/retention.h"
#include "common/wire/snapshot_diff.h"
#include "common/wire/accept.h"
#include "common/wire/stripe_audit.h"
#include "common/wire/activity.h"
#include "common/wire/class_admin.h"
#include "common/wire/class_notices.h"
#include "common/wire/class_preview.h"
#include "common/wire/clients.h"
#include "common/wire/clock.h"
#include "common/wire/damage.h"
#include "common/wire/digests.h"
#include "common/wire/disk_kind.h"
#include "common/wire/events.h"
#include "common/wire/history_list.h"
#include "common/wire/migration.h"
#include "common/wire/lock_notice.h"
#include "common/wire/notify.h"
#include "common/wire/probes.h"
#include "common/wire/recovery.h"
#include "common/wire/replication.h"
#include "common/wire/salvage.h"
#include "common/wire/schedule.h"
#include "common/wire/secrets.h"
#include "common/wire/stripes.h"
#include "common/wire/poll_sizes.h"
#include "common/wire/verify.h"
#include "common/wire/versioning.h"

WIRE_DEFINE(req_ctx, REQ_CTX)
WIRE_DEFINE(horizon, HORIZON)
WIRE_DEFINE(base, BASE)
WIRE_DEFINE(attr, ATTR)
WIRE_DEFINE(grant, GRANT)
WIRE_DEFINE(empty_msg, EMPTY)
WIRE_DEFINE(name_log, NAME_LOG)
WIRE_DEFINE(entry_res, ENTRY_RES)
WIRE_DEFINE(session_open_req, SESSION_OPEN_REQ)
WIRE_DEFINE(session_open_res, SESSION_OPEN_RES)
WIRE_DEFINE(session_close_req, CTX_ONLY)
WIRE_DEFINE(keepalive_req, KEEPALIVE_REQ)
WIRE_DEFINE(keepalive_res, KEEPALIVE_RES)
WIRE_DEFINE(lease_item, LEASE_ITEM)
WIRE_DEFINE(lease_list_req, LEASE_LIST_REQ)
WIRE_DEFINE(lease_release_req, LEASE_RELEASE_REQ)
WIRE_DEFINE(recall_ack_req, RECALL_ACK_REQ)
WIRE_DEFINE(fate_req, FATE_REQ)
WIRE_DEFINE(fate_item, FATE_ITEM)
WIRE_DEFINE(fate_res, FATE_RES)
WIRE_DEFINE(lookup_req, LOOKUP_REQ)
WIRE_DEFINE(getattr_req, INO_REQ)
WIRE_DEFINE(readlink_req, INO_REQ)
WIRE_DEFINE(listxattr_req, INO_REQ)
WIRE_DEFINE(lease_get_req, INO_REQ)
WIRE_DEFINE(readdir_req, READDIR_REQ)
WIRE_DEFINE(dirent_item, DIRENT)
WIRE_DEFINE(readdir_res, READDIR_RES)
WIRE_DEFINE(polled_file, POLLED_FILE)
WIRE_DEFINE(poll_sizes_req, POLL_SIZES_REQ)
WIRE_DEFINE(polled_size, POLLED_SIZE)
WIRE_DEFINE(poll_sizes_res, POLL_SIZES_RES)
WIRE_DEFINE(clock_req, CLOCK_REQ)
WIRE_DEFINE(clock_res, CLOCK_RES)
WIRE_DEFINE(client_req, CLIENT_REQ)
WIRE_DEFINE(client_info, CLIENT_INFO)
WIRE_DEFINE(client_list_res, CLIENT_LIST_RES)
WIRE_DEFINE(evict_progress, EVICT_PROGRESS)
WIRE_DEFINE(getxattr_req, XATTR_REQ)
WIRE_DEFINE(setxattr_req, XATTR_REQ)
WIRE_DEFINE(removexattr_req, XATTR_REQ)
WIRE_DEFINE(bytes_res, BYTES_RES)
WIRE_DEFINE(statfs_req, STATFS_REQ)
WIRE_DEFINE(statfs_res, STATFS_RES)
WIRE_DEFINE(usage_req, USAGE_REQ)
WIRE_DEFINE(usage_item, USAGE_ITEM)
WIRE_DEFINE(usage_res, USAGE_RES)
WIRE_DEFINE(quota_req, QUOTA_REQ)
WIRE_DEFINE(make_req, MAKE_REQ)
WIRE_DEFINE(link_req, LINK_REQ)
WIRE_DEFINE(expected, EXPECTED)
WIRE_DEFINE(deleter, DELETER)
WIRE_DEFINE(guard, PERMISSION_GUARD)
WIRE_DEFINE(unlink_req, UNLINK_REQ)
WIRE_DEFINE(rename_req, RENAME_REQ)
WIRE_DEFINE(setattr_req, SETATTR_REQ)
WIRE_DEFINE(commit_item, COMMIT_ITEM)
WIRE_DEFINE(commit_req, COMMIT_REQ)
WIRE_DEFINE(commit_result, COMMIT_RESULT)
WIRE_DEFINE(commit_res, COMMIT_RES)
WIRE_DEFINE(stream_op, STREAM_OP)
WIRE_DEFINE(lost_op, LOST_OP)
WIRE_DEFINE(stream_req, STREAM_REQ)
WIRE_DEFINE(stream_res, STREAM_RES)
WIRE_DEFINE(schedule, SCHEDULE)
WIRE_DEFINE(mirror_report, MIRROR_REPORT)
WIRE_DEFINE(snapshot_lock, SNAPSHOT_LOCK)
WIRE_DEFINE(snapshot_req, SNAPSHOT_REQ)
WIRE_DEFINE(clone_req, CLONE_REQ)
WIRE_DEFINE(clone_tree_req, CLONE_TREE_REQ)
WIRE_DEFINE(clone_tree_res, CLONE_TREE_RES)
WIRE_DEFINE(snapshot_list_req, SNAPSHOT_LIST_REQ)
WIRE_DEFINE(snapshot_item, SNAPSHOT_ITEM)
WIRE_DEFINE(snapshot_list_res, SNAPSHOT_LIST_RES)
WIRE_DEFINE(lock_item, LOCK_ITEM)
WIRE_DEFINE(lock_req, LOCK_REQ)
WIRE_DEFINE(lock_res, LOCK_RES)
WIRE_DEFINE(lock_end_req, LOCK_END_REQ)
WIRE_DEFINE(lock_notice, LOCK_NOTICE)
WIRE_DEFINE(recall_item, RECALL_ITEM)
WIRE_DEFINE(recall_msg, RECALL_MSG)
WIRE_DEFINE(leader_msg, LEADER_MSG)
WIRE_DEFINE(member_info, MEMBER_INFO)
WIRE_DEFINE(store_info, STORE_INFO)
WIRE_DEFINE(replication, REPLICATION)
WIRE_DEFINE(replication_req, REPLICATION_REQ)
WIRE_DEFINE(layout_shape, LAYOUT_SHAPE)
WIRE_DEFINE(class_info, CLASS_INFO)
WIRE_DEFINE(layout_table, LAYOUT_TABLE)
WIRE_DEFINE(node_kind, NODE_KIND)
WIRE_DEFINE(class_map, CLASS_MAP)
WIRE_DEFINE(layout_report, LAYOUT_REPORT)
WIRE_DEFINE(class_report, CLASS_REPORT)
WIRE_DEFINE(migration_report, MIGRATION_REPORT)
WIRE_DEFINE(class_req, CLASS_REQ)
WIRE_DEFINE(class_candidate, CLASS_CANDIDATE)
WIRE_DEFINE(class_preview_res, CLASS_PREVIEW_RES)
WIRE_DEFINE(loss_range, LOSS_RANGE)
WIRE_DEFINE(loss_list, LOSS_LIST)
WIRE_DEFINE(class_notices_req, CLASS_NOTICES_REQ)
WIRE_DEFINE(class_notices_res, CLASS_NOTICES_RES)
WIRE_DEFINE(cmd_class, CMD_CLASS_FIELDS)
WIRE_DEFINE(empty_layout, EMPTY_LAYOUT)
WIRE_DEFINE(cmd_layouts, CMD_LAYOUTS_FIELDS)
WIRE_DEFINE(secrets_req, SECRETS_REQ)
WIRE_DEFINE(secret_info, SECRET_INFO)
WIRE_DEFINE(secrets_res, SECRETS_RES)
WIRE_DEFINE(pg_set, PG_SET)
WIRE_DEFINE(dead_session, DEAD_SESSION)
WIRE_DEFINE(key_info, KEY_INFO)
WIRE_DEFINE(cluster_keys, CLUSTER_KEYS)
WIRE_DEFINE(key_admin_req, KEY_ADMIN_REQ)
WIRE_DEFINE(key_use, KEY_USE)
WIRE_DEFINE(key_admin_res, KEY_ADMIN_RES)
WIRE_DEFINE(cluster_map, CLUSTER_MAP)
WIRE_DEFINE(map_get_req, MAP_GET_REQ)
WIRE_DEFINE(trash_req, TRASH_REQ)
WIRE_DEFINE(trash_res, TRASH_RES)
WIRE_DEFINE(trash_list_req, TRASH_LIST_REQ)
WIRE_DEFINE(trash_item, TRASH_ITEM)
WIRE_DEFINE(trash_list_res, TRASH_LIST_RES)
WIRE_DEFINE(versioning_req, VERSIONING_REQ)
WIRE_DEFINE(versioning_res, VERSIONING_RES)
WIRE_DEFINE(version_list_req, VERSION_LIST_REQ)
WIRE_DEFINE(version_item, VERSION_ITEM)
WIRE_DEFINE(version_list_res, VERSION_LIST_RES)
WIRE_DEFINE(retention_req, RETENTION_REQ)
WIRE_DEFINE(retention_get_req, RETENTION_GET_REQ)
WIRE_DEFINE(retention_res, RETENTION_RES)
WIRE_DEFINE(retention_policy, RETENTION_POLICY)
WIRE_DEFINE(owner_req, OWNER_REQ)
WIRE_DEFINE(owner_inode, OWNER_INODE)
WIRE_DEFINE(owner_get_req, OWNER_GET_REQ)
WIRE_DEFINE(owner_res, OWNER_RES)
WIRE_DEFINE(owner_drain_req, OWNER_DRAIN_REQ)
WIRE_DEFINE(owner_row, OWNER_ROW)
WIRE_DEFINE(cmd_write_once, CMD_WRITE_ONCE_FIELDS)
WIRE_DEFINE(genesis, GENESIS)
WIRE_DEFINE(meta_change_req, META_CHANGE_REQ)
WIRE_DEFINE(meta_change_res, META_CHANGE_RES)
WIRE_DEFINE(checkpoint_res, CHECKPOINT_RES)
WIRE_DEFINE(dump_req, DUMP_REQ)
WIRE_DEFINE(dump_res, DUMP_RES)
WIRE_DEFINE(load_req, LOAD_REQ)
WIRE_DEFINE(snapshot_set, SNAPSHOT_SET)
WIRE_DEFINE(backup_info, BACKUP_INFO)
WIRE_DEFINE(backup_req, BACKUP_REQ)
WIRE_DEFINE(backup_res, BACKUP_RES)
WIRE_DEFINE(backup_put_req, BACKUP_PUT_REQ)
WIRE_DEFINE(backup_list_res, BACKUP_LIST_RES)
WIRE_DEFINE(backup_get_req, BACKUP_GET_REQ)
WIRE_DEFINE(shipped_log, SHIPPED_LOG)
WIRE_DEFINE(log_put_req, LOG_PUT_REQ)
WIRE_DEFINE(log_list_res, LOG_LIST_RES)
WIRE_DEFINE(cmd_recover, CMD_RECOVER_BODY)
WIRE_DEFINE(status_req, STATUS_REQ)
WIRE_DEFINE(status_res, STATUS_RES)
WIRE_DEFINE(store_register_req, STORE_REGISTER_REQ)
WIRE_DEFINE(store_register_res, STORE_REGISTER_RES)
WIRE_DEFINE(pg_ready, PG_READY)
WIRE_DEFINE(clock_state, CLOCK_STATE)
WIRE_DEFINE(disk_report, DISK_REPORT)
WIRE_DEFINE(store_beat_req, STORE_BEAT_REQ)
WIRE_DEFINE(gc_item, GC_ITEM)
WIRE_DEFINE(store_beat_res, STORE_BEAT_RES)
WIRE_DEFINE(survival, SURVIVAL)
WIRE_DEFINE(layout_promise, LAYOUT_PROMISE)
WIRE_DEFINE(node_admin_req, NODE_ADMIN_REQ)
WIRE_DEFINE(snapshot_policy, SNAPSHOT_POLICY)
WIRE_DEFINE(cluster_settings, CLUSTER_SETTINGS)
WIRE_DEFINE(ino_check_req, INO_CHECK_REQ)
WIRE_DEFINE(ino_trim, INO_TRIM)
WIRE_DEFINE(ino_kept, INO_KEPT)
WIRE_DEFINE(ino_facts, INO_FACTS)
WIRE_DEFINE(ino_check_res, INO_CHECK_RES)
WIRE_DEFINE(write_item, WRITE_ITEM)
WIRE_DEFINE(write_req, WRITE_REQ)
WIRE_DEFINE(relay_req, RELAY_REQ)
WIRE_DEFINE(receipt_msg, RECEIPT_MSG)
WIRE_DEFINE(write_result, WRITE_RESULT)
WIRE_DEFINE(write_res, WRITE_RES)
WIRE_DEFINE(read_item, READ_ITEM)
WIRE_DEFINE(read_req, READ_REQ)
WIRE_DEFINE(version_run, VERSION_RUN)
WIRE_DEFINE(read_result, READ_RESULT)
WIRE_DEFINE(read_res, READ_RES)
WIRE_DEFINE(manifest_req, MANIFEST_REQ)
WIRE_DEFINE(manifest_item, MANIFEST_ITEM)
WIRE_DEFINE(file_gap, FILE_GAP)
WIRE_DEFINE(manifest_res, MANIFEST_RES)
WIRE_DEFINE(digests_req, DIGESTS_REQ)
WIRE_DEFINE(digests_res, DIGESTS_RES)
WIRE_DEFINE(chunk_share, CHUNK_SHARE)
WIRE_DEFINE(recent_chunks_req, RECENT_CHUNKS_REQ)
WIRE_DEFINE(recent_chunks_res, RECENT_CHUNKS_RES)
WIRE_DEFINE(size_query_req, SIZE_QUERY_REQ)
WIRE_DEFINE(size_query_res, SIZE_QUERY_RES)
WIRE_DEFINE(chunk_seek_req, CHUNK_SEEK_REQ)
WIRE_DEFINE(chunk_seek_res, CHUNK_SEEK_RES)
WIRE_DEFINE(reconcile_req, RECONCILE_REQ)
WIRE_DEFINE(scrub_req, SCRUB_REQ)
WIRE_DEFINE(command, COMMAND)
WIRE_DEFINE(cmd_sessions, CMD_SESSIONS_BODY)
WIRE_DEFINE(cmd_reap, CMD_REAP_BODY)
WIRE_DEFINE(cmd_size_recovered, CMD_SIZE_RECOVERED_BODY)
WIRE_DEFINE(cmd_reconciled, CMD_RECONCILED_BODY)
WIRE_DEFINE(pg_move, PG_MOVE)
WIRE_DEFINE(cmd_pg_update, CMD_PG_UPDATE_BODY)
WIRE_DEFINE(cmd_gc_trim, CMD_GC_TRIM_BODY)
WIRE_DEFINE(cmd_members, CMD_MEMBERS_BODY)
WIRE_DEFINE(cmd_trash, CMD_TRASH_BODY)
WIRE_DEFINE(cmd_snapshot_sweep, CMD_SNAPSHOT_SWEEP_BODY)
WIRE_DEFINE(cmd_level, CMD_LEVEL_BODY)
WIRE_DEFINE(cluster_event, CLUSTER_EVENT)
WIRE_DEFINE(cmd_events, CMD_EVENTS_BODY)
WIRE_DEFINE(notify_entry, NOTIFY_ENTRY)
WIRE_DEFINE(notify_result, NOTIFY_RESULT)
WIRE_DEFINE(notify_sync_req, NOTIFY_SYNC_REQ)
WIRE_DEFINE(notify_sync_res, NOTIFY_SYNC_RES)
WIRE_DEFINE(notify_test_req, NOTIFY_TEST_REQ)
WIRE_DEFINE(notify_test_res, NOTIFY_TEST_RES)
WIRE_DEFINE(cmd_usage, CMD_USAGE_BODY)
WIRE_DEFINE(snapshot_survey_req, SNAPSHOT_SURVEY_REQ)
WIRE_DEFINE(snapshot_facts, SNAPSHOT_FACTS)
WIRE_DEFINE(snapshot_survey_res, SNAPSHOT_SURVEY_RES)
WIRE_DEFINE(snapshot_diff_req, SNAPSHOT_DIFF_REQ)
WIRE_DEFINE(diff_entry, DIFF_ENTRY)
WIRE_DEFINE(dir_settings, DIR_SETTINGS)
WIRE_DEFINE(snapshot_diff_res, SNAPSHOT_DIFF_RES)
WIRE_DEFINE(cmd_schedule, CMD_SCHEDULE_BODY)
WIRE_DEFINE(stall, STALL)
WIRE_DEFINE(activity_row, ACTIVITY_ROW)
WIRE_DEFINE(activity_step, ACTIVITY_STEP)
WIRE_DEFINE(activity_report, ACTIVITY_REPORT)
WIRE_DEFINE(peer_heard, PEER_HEARD)
WIRE_DEFINE(peer_probe, PEER_PROBE)
WIRE_DEFINE(salvage_accept_req, SALVAGE_ACCEPT_REQ)
WIRE_DEFINE(survey_cursor, SURVEY_CURSOR)
WIRE_DEFINE(chunk_survey_req, CHUNK_SURVEY_REQ)
WIRE_DEFINE(surveyed_chunk, SURVEYED_CHUNK)
WIRE_DEFINE(chunk_survey_res, CHUNK_SURVEY_RES)
WIRE_DEFINE(salvage_finding, SALVAGE_FINDING)
WIRE_DEFINE(cmd_salvage, CMD_SALVAGE_BODY)
WIRE_DEFINE(salvage_row, SALVAGE_ROW)
WIRE_DEFINE(salvage_file_row, SALVAGE_FILE_ROW)
WIRE_DEFINE(chunk_id, CHUNK_ID)
WIRE_DEFINE(accept_chunks_req, ACCEPT_CHUNKS_REQ)
WIRE_DEFINE(supply_blocks_req, SUPPLY_BLOCKS_REQ)
WIRE_DEFINE(chunk_stripes_req, CHUNK_STRIPES_REQ)
WIRE_DEFINE(audited_fragment, AUDITED_FRAGMENT)
WIRE_DEFINE(audited_stripe, AUDITED_STRIPE)
WIRE_DEFINE(chunk_stripes_res, CHUNK_STRIPES_RES)
WIRE_DEFINE(audit_cursor, AUDIT_CURSOR)
WIRE_DEFINE(stripe_audit_req, STRIPE_AUDIT_REQ)
WIRE_DEFINE(stripe_audit_res, STRIPE_AUDIT_RES)
WIRE_DEFINE(damaged_chunks_req, DAMAGED_CHUNKS_REQ)
WIRE_DEFINE(disk_kind_req, DISK_KIND_REQ)
WIRE_DEFINE(fragment_id, FRAGMENT_ID)
WIRE_DEFINE(fragment_req, FRAGMENT_REQ)
WIRE_DEFINE(fragment_item, FRAGMENT_ITEM)
WIRE_DEFINE(fragment_res, FRAGMENT_RES)
WIRE_DEFINE(span_encode_req, SPAN_ENCODE_REQ)
WIRE_DEFINE(span_encode_res, SPAN_ENCODE_RES)
WIRE_DEFINE(seal_req, SEAL_REQ)
WIRE_DEFINE(stripe_read_req, STRIPE_READ_REQ)
WIRE_DEFINE(damaged_chunks_res, DAMAGED_CHUNKS_RES)
WIRE_DEFINE(files_cursor, FILES_CURSOR)
WIRE_DEFINE(files_of_req, FILES_OF_REQ)
WIRE_DEFINE(named_file, NAMED_FILE)
WIRE_DEFINE(files_of_res, FILES_OF_RES)
WIRE_DEFINE(history_cursor, HISTORY_CURSOR)
WIRE_DEFINE(history_list_req, HISTORY_LIST_REQ)
WIRE_DEFINE(history_item, HISTORY_ITEM)
WIRE_DEFINE(history_list_res, HISTORY_LIST_RES)
WIRE_DEFINE(file_sizes_req, FILE_SIZES_REQ)
WIRE_DEFINE(file_size, FILE_SIZE)
WIRE_DEFINE(file_sizes_res, FILE_SIZES_RES)
WIRE_DEFINE(risk_scan_req, RISK_SCAN_REQ)
WIRE_DEFINE(risk_item, RISK_ITEM)
WIRE_DEFINE(risk_scan_res, RISK_SCAN_RES)
WIRE_DEFINE(abandon_nodes, ABANDON_NODES)
WIRE_DEFINE(backup_list_req, BACKUP_LIST_REQ)
WIRE_DEFINE(abandoned_msg, ABANDONED_MSG)
WIRE_DEFINE(recovery_row, RECOVERY_ROW)

#define ANY(t) &t##_schema
static const struct msg_desc messages[] = { /* ascending */
    {MSG_KEEPALIVE, "KEEPALIVE", ANY(keepalive_req), ANY(keepalive_res), NULL, RIGHT_ANY},
    {MSG_LEASE_LIST, "LEASE_LIST", ANY(lease_list_req), ANY(empty_msg), NULL, RIGHT_ANY},
    {MSG_LOOKUP, "LOOKUP", ANY(lookup_req), ANY(entry_res), NULL, RIGHT_READ},
    {MSG_GETATTR, "GETATTR", ANY(getattr_req), ANY(entry_res), NULL, RIGHT_READ},
    {MSG_READDIR, "READDIR", ANY(readdir_req), ANY(readdir_res), NULL, RIGHT_READ},
    {MSG_READLINK, "READLINK", ANY(readlink_req), ANY(bytes_res), NULL, RIGHT_READ},
    {MSG_STATFS, "STATFS", ANY(statfs_req), ANY(statfs_res), NULL, RIGHT_ANY},
    {MSG_GETXATTR, "GETXATTR", ANY(getxattr_req), ANY(bytes_res), NULL, RIGHT_READ},
    {MSG_LISTXATTR, "LISTXATTR", ANY(listxattr_req), ANY(bytes_res), NULL, RIGHT_READ},
    {MSG_MAP_GET, "MAP_GET", ANY(map_get_req), ANY(cluster_map), NULL, RIGHT_ANY},
    {MSG_FATE, "FATE", ANY(fate_req), ANY(fate_res), NULL, RIGHT_ANY},
    {MSG_LEASE_GET_READ, "LEASE_GET_READ", ANY(lease_get_req), ANY(entry_res), NULL, RIGHT_READ},
    {MSG_LEASE_RELEASE, "LEASE_RELEASE", ANY(lease_release_req), ANY(empty_msg), NULL, RIGHT_ANY},
    {MSG_RECALL_ACK, "RECALL_ACK", ANY(recall_ack_req), ANY(empty_msg), NULL, RIGHT_ANY},
    {MSG_WHO_LEADS, "WHO_LEADS", ANY(empty_msg), ANY(leader_msg), NULL, RIGHT_ANY},
    {MSG_STATUS, "STATUS", ANY(status_req), ANY(status_res), NULL, RIGHT_READ},
    {MSG_FORMAT, "FORMAT", ANY(genesis), ANY(empty_msg), NULL, RIGHT_SERVERS},
    {MSG_INO_CHECK, "INO_CHECK", ANY(ino_check_req), ANY(ino_check_res), NULL, RIGHT_SERVERS},
    {MSG_NODE_ADMIN, "NODE_ADMIN", ANY(node_admin_req), ANY(empty_msg), NULL, RIGHT_ADMIN},
    {MSG_LOCK_LOOK, "LOCK_LOOK", ANY(lock_req), ANY(lock_res), NULL, RIGHT_READ},
    {MSG_KEY_ADMIN, "KEY_ADMIN", ANY(key_admin_req), ANY(key_admin_res), NULL, RIGHT_ADMIN},
    {MSG_USAGE, "USAGE", ANY(usage_req), ANY(usage_res), NULL, RIGHT_READ},
    {MSG_SETTINGS, "SETTINGS", ANY(cluster_settings), ANY(empty_msg), NULL, RIGHT_ADMIN},
    {MSG_TRASH_LIST, "TRASH_LIST", ANY(trash_list_req), ANY(trash_list_res), NULL, RIGHT_READ},
    {MSG_SNAPSHOT_LIST, "SNAPSHOT_LIST", ANY(snapshot_list_req), ANY(snapshot_list_res), NULL, RIGHT_READ},
    {MSG_META_CHANGE, "META_CHANGE", ANY(meta_change_req), ANY(meta_change_res), NULL, RIGHT_ADMIN},
    {MSG_CHECKPOINT, "CHECKPOINT", ANY(empty_msg), ANY(checkpoint_res), NULL, RIGHT_ADMIN},
    {MSG_DUMP, "DUMP", ANY(dump_req), ANY(dump_res), NULL, RIGHT_ADMIN},
    {MSG_LOAD, "LOAD", ANY(load_req), ANY(empty_msg), NULL, RIGHT_SERVERS},
    {MSG_SESSION_OPEN, "SESSION_OPEN", ANY(session_open_req), ANY(session_open_res), NULL, RIGHT_ANY},
    {MSG_SESSION_CLOSE, "SESSION_CLOSE", ANY(session_close_req), ANY(empty_msg), NULL, RIGHT_ANY},
    {MSG_MAKE, "MAKE", ANY(make_req), ANY(entry_res), NULL, RIGHT_WRITE},
    {MSG_LINK, "LINK", ANY(link_req), ANY(entry_res), NULL, RIGHT_WRITE},
    {MSG_UNLINK, "UNLINK", ANY(unlink_req), ANY(entry_res), NULL, RIGHT_WRITE},
    {MSG_RENAME, "RENAME", ANY(rename_req), ANY(entry_res), NULL, RIGHT_WRITE},
    {MSG_SETATTR, "SETATTR", ANY(setattr_req), ANY(entry_res), NULL, RIGHT_WRITE},
    {MSG_SETXATTR, "SETXATTR", ANY(setxattr_req), ANY(entry_res), NULL, RIGHT_WRITE},
    {MSG_REMOVEXATTR, "REMOVEXATTR", ANY(removexattr_req), ANY(entry_res), NULL, RIGHT_WRITE},
    {MSG_LEASE_GET_X, "LEASE_GET_X", ANY(lease_get_req), ANY(entry_res), NULL, RIGHT_WRITE},
    {MSG_COMMIT, "COMMIT", ANY(commit_req), ANY(commit_res), NULL, RIGHT_WRITE},
    {MSG_LOCK, "LOCK", ANY(lock_req), ANY(lock_res), NULL, RIGHT_READ},
    {MSG_LOCK_END, "LOCK_END", ANY(lock_end_req), ANY(empty_msg), NULL, RIGHT_READ},
    {MSG_STREAM, "STREAM", ANY(stream_req), ANY(stream_res), NULL, RIGHT_WRITE},
    {MSG_TRASH, "TRASH", ANY(trash_req), ANY(trash_res), NULL, RIGHT_WRITE},
    {MSG_SNAPSHOT, "SNAPSHOT", ANY(snapshot_req), ANY(entry_res), NULL, RIGHT_WRITE},
    {MSG_CLONE, "CLONE", ANY(clone_req), ANY(entry_res), NULL, RIGHT_WRITE},
    {MSG_CLONE_TREE, "CLONE_TREE", ANY(clone_tree_req), ANY(clone_tree_res), NULL, RIGHT_WRITE},
    {MSG_VERSIONING, "VERSIONING", ANY(versioning_req), ANY(versioning_res), NULL, RIGHT_WRITE},
    {MSG_RETENTION, "RETENTION", ANY(retention_req), ANY(retention_res), NULL, RIGHT_WRITE},
    {MSG_RECALL, "RECALL", NULL, NULL, ANY(recall_msg), RIGHT_SERVERS},
    {MSG_LEADER, "LEADER", NULL, NULL, ANY(leader_msg), RIGHT_SERVERS},
    {MSG_VERSION_LIST, "VERSION_LIST", ANY(version_list_req), ANY(version_list_res), NULL, RIGHT_READ},
    {MSG_RETENTION_GET, "RETENTION_GET", ANY(retention_get_req), ANY(retention_res), NULL, RIGHT_READ},
    {MSG_RETENTION_POLICY, "RETENTION_POLICY", ANY(retention_policy), ANY(empty_msg), NULL, RIGHT_ADMIN},
    {MSG_QUOTA, "QUOTA", ANY(quota_req), ANY(empty_msg), NULL, RIGHT_ADMIN},
    {MSG_SNAPSHOT_SURVEY, "SNAPSHOT_SURVEY", ANY(snapshot_survey_req), ANY(snapshot_survey_res), NULL, RIGHT_READ},
    {MSG_SNAPSHOT_DIFF, "SNAPSHOT_DIFF", ANY(snapshot_diff_req), ANY(snapshot_diff_res), NULL, RIGHT_READ},
    {MSG_REPLICATION, "REPLICATION", ANY(replication_req), ANY(status_res), NULL, RIGHT_ADMIN},
    {MSG_OWNER, "OWNER", ANY(owner_req), ANY(empty_msg), NULL, RIGHT_WRITE},
    {MSG_STORE_REGISTER, "STORE_REGISTER", ANY(store_register_req), ANY(store_register_res), NULL, RIGHT_SERVERS},
    {MSG_STORE_BEAT, "STORE_BEAT", ANY(store_beat_req), ANY(store_beat_res), NULL, RIGHT_SERVERS},
    {MSG_OWNER_GET, "OWNER_GET", ANY(owner_get_req), ANY(owner_res), NULL, RIGHT_READ},
    {MSG_OWNER_DRAIN, "OWNER_DRAIN", ANY(owner_drain_req), ANY(evict_progress), NULL, RIGHT_WRITE},
    {MSG_CLASS, "CLASS", ANY(class_req), ANY(empty_msg), NULL, RIGHT_ADMIN},
    {MSG_CLASS_PREVIEW, "CLASS_PREVIEW", ANY(class_req), ANY(class_preview_res), NULL, RIGHT_ADMIN},
    {MSG_WRITE, "WRITE", ANY(write_req), ANY(write_res), NULL, RIGHT_WRITE},
    {MSG_READ, "READ", ANY(read_req), ANY(read_res), NULL, RIGHT_READ},
    {MSG_MANIFEST, "MANIFEST", ANY(manifest_req), ANY(manifest_res), NULL, RIGHT_SERVERS},
    {MSG_SIZE_QUERY, "SIZE_QUERY", ANY(size_query_req), ANY(size_query_res), NULL, RIGHT_SERVERS},
    {MSG_RECONCILE, "RECONCILE", ANY(reconcile_req), ANY(empty_msg), NULL, RIGHT_SERVERS},
    {MSG_STORE_STATUS, "STORE_STATUS", ANY(status_req), ANY(status_res), NULL, RIGHT_READ},
    {MSG_CHUNK_SEEK, "CHUNK_SEEK", ANY(chunk_seek_req), ANY(chunk_seek_res), NULL, RIGHT_READ},
    {MSG_DISK_KIND, "DISK_KIND", ANY(disk_kind_req), ANY(empty_msg), NULL, RIGHT_ADMIN},
    {MSG_SCRUB, "SCRUB", ANY(scrub_req), ANY(status_res), NULL, RIGHT_READ},
    {MSG_RISK_SCAN, "RISK_SCAN", ANY(risk_scan_req), ANY(risk_scan_res), NULL, RIGHT_SERVERS},
    {MSG_ABANDON_NODES, "ABANDON_NODES", ANY(abandon_nodes), ANY(empty_msg), NULL, RIGHT_SERVERS},
    {MSG_ABANDONED, "ABANDONED", NULL, NULL, ANY(abandoned_msg), RIGHT_SERVERS},
    {MSG_BACKUP, "BACKUP", ANY(backup_req), ANY(backup_res), NULL, RIGHT_ADMIN},
    {MSG_BACKUP_PUT, "BACKUP_PUT", ANY(backup_put_req), ANY(empty_msg), NULL, RIGHT_SERVERS},
    {MSG_BACKUP_LIST, "BACKUP_LIST", ANY(backup_list_req), ANY(backup_list_res), NULL, RIGHT_SERVERS},
    {MSG_BACKUP_GET, "BACKUP_GET", ANY(backup_get_req), ANY(bytes_res), NULL, RIGHT_SERVERS},
    {MSG_SEAL, "SEAL", ANY(seal_req), ANY(empty_msg), NULL, RIGHT_SERVERS},
    {MSG_STRIPE_READ, "STRIPE_READ", ANY(stripe_read_req), ANY(empty_msg), NULL, RIGHT_READ},
    {MSG_EVENTS, "EVENTS", ANY(cmd_events), ANY(empty_msg), NULL, RIGHT_SERVERS},
    {MSG_FRAGMENT_LIST, "FRAGMENT_LIST", ANY(fragment_req), ANY(fragment_res), NULL, RIGHT_SERVERS},
    {MSG_FRAGMENT_PUT, "FRAGMENT_PUT", ANY(fragment_req), ANY(fragment_res), NULL, RIGHT_SERVERS},
    {MSG_FRAGMENT_GET, "FRAGMENT_GET", ANY(fragment_req), ANY(fragment_res), NULL, RIGHT_SERVERS},
    {MSG_FRAGMENT_DROP, "FRAGMENT_DROP", ANY(fragment_req), ANY(fragment_res), NULL, RIGHT_SERVERS},
    {MSG_SPAN_ENCODE, "SPAN_ENCODE", ANY(span_encode_req), ANY(span_encode_res), NULL, RIGHT_SERVERS},
    {MSG_RAFT, "RAFT", NULL, NULL, NULL, RIGHT_SERVERS}, /* the raft directory has its own tables */
    {MSG_RAFT_RAISED, "RAFT_RAISED", NULL, NULL, NULL, RIGHT_SERVERS},
    {MSG_RELAY, "RELAY", ANY(relay_req), ANY(empty_msg), NULL, RIGHT_SERVERS},
    {MSG_RECEIPT, "RECEIPT", NULL, NULL, ANY(receipt_msg), RIGHT_SERVERS},
    {MSG_DIGESTS, "DIGESTS", ANY(digests_req), ANY(digests_res), NULL, RIGHT_SERVERS},
    {MSG_RECENT_CHUNKS, "RECENT_CHUNKS", ANY(recent_chunks_req), ANY(recent_chunks_res), NULL, RIGHT_SERVERS},
    {MSG_LOG_PUT, "LOG_PUT", ANY(log_put_req), ANY(shipped_log), NULL, RIGHT_SERVERS},
    {MSG_LOG_LIST, "LOG_LIST", ANY(empty_msg), ANY(log_list_res), NULL, RIGHT_SERVERS},
    {MSG_LOG_GET, "LOG_GET", ANY(backup_get_req), ANY(bytes_res), NULL, RIGHT_SERVERS},
    {MSG_SALVAGE_ACCEPT, "SALVAGE_ACCEPT", ANY(salvage_accept_req), ANY(empty_msg), NULL, RIGHT_SERVERS},
    {MSG_CHUNK_SURVEY, "CHUNK_SURVEY", ANY(chunk_survey_req), ANY(chunk_survey_res), NULL, RIGHT_SERVERS},
    {MSG_SECRETS, "SECRETS", ANY(secrets_req), ANY(secrets_res), NULL, RIGHT_SERVERS},
    {MSG_PEER_PROBE, "PEER_PROBE", NULL, NULL, ANY(peer_probe), RIGHT_SERVERS},
    {MSG_FILE_SIZES, "FILE_SIZES", ANY(file_sizes_req), ANY(file_sizes_res), NULL, RIGHT_SERVERS},
    {MSG_DAMAGED_CHUNKS, "DAMAGED_CHUNKS", ANY(damaged_chunks_req), ANY(damaged_chunks_res), NULL, RIGHT_ADMIN},
    {MSG_FILES_OF, "FILES_OF", ANY(files_of_req), ANY(files_of_res), NULL, RIGHT_ADMIN},
    {MSG_VERIFY, "VERIFY", ANY(read_req), ANY(read_res), NULL, RIGHT_SERVERS},
    {MSG_ACCEPT_CHUNKS, "ACCEPT_CHUNKS", ANY(accept_chunks_req), ANY(empty_msg), NULL, RIGHT_ADMIN},
    {MSG_CHUNK_STRIPES, "CHUNK_STRIPES", ANY(chunk_stripes_req), ANY(chunk_stripes_res), NULL, RIGHT_READ},
    {MSG_STRIPE_AUDIT, "STRIPE_AUDIT", ANY(stripe_audit_req), ANY(stripe_audit_res), NULL, RIGHT_ADMIN},
    {MSG_CLOCK, "CLOCK", ANY(empty_msg), ANY(clock_res), NULL, RIGHT_READ},
    {MSG_CLOCK_CHANGE, "CLOCK_CHANGE", ANY(clock_req), ANY(empty_msg), NULL, RIGHT_ADMIN},
    {MSG_NOTIFY_SYNC, "NOTIFY_SYNC", ANY(notify_sync_req), ANY(notify_sync_res), NULL, RIGHT_SERVERS},
    {MSG_NOTIFY_TEST, "NOTIFY_TEST", ANY(notify_test_req), ANY(notify_test_res), NULL, RIGHT_ADMIN},
    {MSG_LOCK_NOTICE, "LOCK_NOTICE", NULL, NULL, ANY(lock_notice), RIGHT_SERVERS},
    {MSG_POLL_SIZES, "POLL_SIZES", ANY(poll_sizes_req), ANY(poll_sizes_res), NULL, RIGHT_READ},
    {MSG_CLIENT_LIST, "CLIENT_LIST", ANY(client_req), ANY(client_list_res), NULL, RIGHT_READ},
    {MSG_CLIENT_EVICT, "CLIENT_EVICT", ANY(client_req), ANY(empty_msg), NULL, RIGHT_ADMIN},
    {MSG_EVICT_PROGRESS, "EVICT_PROGRESS", ANY(evict_progress), ANY(evict_progress), NULL, RIGHT_ADMIN},
    {MSG_CLASS_NOTICES, "CLASS_NOTICES", ANY(class_notices_req), ANY(class_notices_res), NULL, RIGHT_SERVERS},
    {MSG_SUPPLY_BLOCKS, "SUPPLY_BLOCKS", ANY(supply_blocks_req), ANY(empty_msg), NULL, RIGHT_ADMIN},
    {MSG_LOSSES, "LOSSES", ANY(empty_msg), ANY(loss_list), NULL, RIGHT_SERVERS},
    {MSG_LOSSES_ACKNOWLEDGE, "LOSSES_ACKNOWLEDGE", ANY(loss_list), ANY(empty_msg), NULL, RIGHT_ADMIN},
    {MSG_HISTORY_LIST, "HISTORY_LIST", ANY(history_list_req), ANY(history_list_res), NULL, RIGHT_READ},
    {CMD_GENESIS, "CMD_GENESIS", ANY(genesis), NULL, NULL, RIGHT_SERVERS},
    {CMD_SESSION_EXPIRE, "CMD_SESSION_EXPIRE", ANY(cmd_sessions), NULL, NULL, RIGHT_SERVERS},
    {CMD_REAP, "CMD_REAP", ANY(cmd_reap), NULL, NULL, RIGHT_SERVERS},
    {CMD_SIZE_RECOVERED, "CMD_SIZE_RECOVERED", ANY(cmd_size_recovered), NULL, NULL, RIGHT_SERVERS},
    {CMD_RECONCILED, "CMD_RECONCILED", ANY(cmd_reconciled), NULL, NULL, RIGHT_SERVERS},
    {CMD_PG_UPDATE, "CMD_PG_UPDATE", ANY(cmd_pg_update), NULL, NULL, RIGHT_SERVERS},
    {CMD_STORE_STATE, "CMD_STORE_STATE", ANY(cmd_pg_update), NULL, NULL, RIGHT_SERVERS},
    {CMD_GC_TRIM, "CMD_GC_TRIM", ANY(cmd_gc_trim), NULL, NULL, RIGHT_SERVERS},
    {CMD_SESSION_FORGET, "CMD_SESSION_FORGET", ANY(cmd_sessions), NULL, NULL, RIGHT_SERVERS},
    {CMD_STORE_REGISTER, "CMD_STORE_REGISTER", ANY(store_register_req), NULL, NULL, RIGHT_SERVERS},
    {CMD_TICK, "CMD_TICK", ANY(empty_msg), NULL, NULL, RIGHT_SERVERS},
    {CMD_STORE_ADMIN, "CMD_STORE_ADMIN", ANY(node_admin_req), NULL, NULL, RIGHT_SERVERS},
    {CMD_SNAPSHOT_SWEEP, "CMD_SNAPSHOT_SWEEP", ANY(cmd_snapshot_sweep), NULL, NULL, RIGHT_SERVERS},
    {CMD_LOSSES, "CMD_LOSSES", ANY(loss_list), NULL, NULL, RIGHT_SERVERS},
    {CMD_SALVAGE, "CMD_SALVAGE", ANY(cmd_salvage), NULL, NULL, RIGHT_SERVERS},
    {CMD_CLIENT_EVICT, "CMD_CLIENT_EVICT", ANY(client_req), NULL, NULL, RIGHT_SERVERS},
    {CMD_MEMBERS, "CMD_MEMBERS", ANY(cmd_members), NULL, NULL, RIGHT_SERVERS},
    {CMD_CLASS, "CMD_CLASS", ANY(cmd_class), NULL, NULL, RIGHT_SERVERS},
    {CMD_LAYOUTS, "CMD_LAYOUTS", ANY(cmd_layouts), NULL, NULL, RIGHT_SERVERS},
    {CMD_CLOCK, "CMD_CLOCK", ANY(clock_req), NULL, NULL, RIGHT_SERVERS},
    {CMD_RECLASSIFY, "CMD_RECLASSIFY", ANY(empty_msg), NULL, NULL, RIGHT_SERVERS},
    {CMD_LOAD, "CMD_LOAD", ANY(load_req), NULL, NULL, RIGHT_SERVERS},
    {CMD_LEVEL, "CMD_LEVEL", ANY(cmd_level), NULL, NULL, RIGHT_SERVERS},
    {CMD_KEYS, "CMD_KEYS", ANY(cluster_keys), NULL, NULL, RIGHT_SERVERS},
    {CMD_TRASH, "CMD_TRASH", ANY(cmd_trash), NULL, NULL, RIGHT_SERVERS},
    {CMD_SETTINGS, "CMD_SETTINGS", ANY(cluster_settings), NULL, NULL, RIGHT_SERVERS},
    {CMD_USAGE, "CMD_USAGE", ANY(cmd_usage), NULL, NULL, RIGHT_SERVERS},
    {CMD_QUOTA, "CMD_QUOTA", ANY(quota_req), NULL, NULL, RIGHT_SERVERS},
    {CMD_SCHEDULE, "CMD_SCHEDULE", ANY(cmd_schedule), NULL, NULL, RIGHT_SERVERS},
    {CMD_CLONES, "CMD_CLONES", ANY(empty_msg), NULL, NULL, RIGHT_SERVERS},
    {CMD_RECOVER, "CMD_RECOVER", ANY(cmd_recover), NULL, NULL, RIGHT_SERVERS},
    {CMD_QUOTA_RELEASE, "CMD_QUOTA_RELEASE", ANY(cmd_reap), NULL, NULL, RIGHT_SERVERS},
    {CMD_ABANDON_NODES, "CMD_ABANDON_NODES", ANY(abandon_nodes), NULL, NULL, RIGHT_SERVERS},
    {CMD_REPLICATION, "CMD_REPLICATION", ANY(replication_req), NULL, NULL, RIGHT_SERVERS},
    {CMD_EVENTS, "CMD_EVENTS", ANY(cmd_events), NULL, NULL, RIGHT_SERVERS},
};

static const struct wire_schema *const schemas[] = {
    ANY(req_ctx),
    ANY(horizon),
    ANY(base),
    ANY(attr),
    ANY(grant),
    ANY(empty_msg),
    ANY(name_log),
    ANY(entry_res),
    ANY(session_open_req),
    ANY(session_open_res),
    ANY(session_close_req),
    ANY(keepalive_req),
    ANY(keepalive_res),
    ANY(lease_item),
    ANY(lease_list_req),
    ANY(lease_release_req),
    ANY(recall_ack_req),
    ANY(fate_req),
    ANY(fate_item),
    ANY(fate_res),
    ANY(lookup_req),
    ANY(getattr_req),
    ANY(readlink_req),
    ANY(listxattr_req),
    ANY(lease_get_req),
    ANY(readdir_req),
    ANY(dirent_item),
    ANY(readdir_res),
    ANY(polled_file),
    ANY(poll_sizes_req),
    ANY(polled_size),
    ANY(poll_sizes_res),
    ANY(clock_req),
    ANY(clock_res),
    ANY(client_req),
    ANY(client_info),
    ANY(client_list_res),
    ANY(evict_progress),
    ANY(getxattr_req),
    ANY(setxattr_req),
    ANY(removexattr_req),
    ANY(bytes_res),
    ANY(statfs_req),
    ANY(statfs_res),
    ANY(usage_req),
    ANY(usage_item),
    ANY(usage_res),
    ANY(quota_req),
    ANY(make_req),
    ANY(link_req),
    ANY(expected),
    ANY(deleter),
    ANY(guard),
    ANY(unlink_req),
    ANY(rename_req),
    ANY(setattr_req),
    ANY(commit_item),
    ANY(commit_req),
    ANY(commit_result),
    ANY(commit_res),
    ANY(stream_op),
    ANY(lost_op),
    ANY(stream_req),
    ANY(stream_res),
    ANY(schedule),
    ANY(mirror_report),
    ANY(snapshot_lock),
    ANY(snapshot_req),
    ANY(clone_req),
    ANY(clone_tree_req),
    ANY(clone_tree_res),
    ANY(snapshot_list_req),
    ANY(snapshot_item),
    ANY(snapshot_list_res),
    ANY(lock_item),
    ANY(lock_req),
    ANY(lock_res),
    ANY(lock_end_req),
    ANY(lock_notice),
    ANY(recall_item),
    ANY(recall_msg),
    ANY(leader_msg),
    ANY(member_info),
    ANY(store_info),
    ANY(pg_set),
    ANY(dead_session),
    ANY(key_info),
    ANY(cluster_keys),
    ANY(key_admin_req),
    ANY(key_use),
    ANY(key_admin_res),
    ANY(cluster_settings),
    ANY(cluster_map),
    ANY(map_get_req),
    ANY(trash_req),
    ANY(trash_res),
    ANY(trash_list_req),
    ANY(trash_item),
    ANY(trash_list_res),
    ANY(versioning_req),
    ANY(versioning_res),
    ANY(version_list_req),
    ANY(version_item),
    ANY(version_list_res),
    ANY(retention_req),
    ANY(retention_get_req),
    ANY(retention_res),
    ANY(retention_policy),
    ANY(owner_req),
    ANY(owner_inode),
    ANY(owner_get_req),
    ANY(owner_res),
    ANY(owner_drain_req),
    ANY(owner_row),
    ANY(cmd_write_once),
    ANY(genesis),
    ANY(meta_change_req),
    ANY(meta_change_res),
    ANY(checkpoint_res),
    ANY(dump_req),
    ANY(dump_res),
    ANY(load_req),
    ANY(snapshot_set),
    ANY(backup_info),
    ANY(backup_req),
    ANY(backup_res),
    ANY(backup_put_req),
    ANY(backup_list_res),
    ANY(backup_get_req),
    ANY(shipped_log),
    ANY(log_put_req),
    ANY(log_list_res),
    ANY(cmd_recover),
    ANY(status_req),
    ANY(status_res),
    ANY(store_register_req),
    ANY(store_register_res),
    ANY(pg_ready),
    ANY(disk_report),
    ANY(store_beat_req),
    ANY(gc_item),
    ANY(store_beat_res),
    ANY(survival),
    ANY(layout_promise),
    ANY(node_admin_req),
    ANY(ino_check_req),
    ANY(ino_trim),
    ANY(ino_kept),
    ANY(ino_facts),
    ANY(ino_check_res),
    ANY(write_item),
    ANY(write_req),
    ANY(relay_req),
    ANY(receipt_msg),
    ANY(write_result),
    ANY(write_res),
    ANY(read_item),
    ANY(read_req),
    ANY(version_run),
    ANY(read_result),
    ANY(read_res),
    ANY(manifest_req),
    ANY(manifest_item),
    ANY(file_gap),
    ANY(manifest_res),
    ANY(digests_req),
    ANY(digests_res),
    ANY(chunk_share),
    ANY(recent_chunks_req),
    ANY(recent_chunks_res),
    ANY(size_query_req),
    ANY(size_query_res),
    ANY(chunk_seek_req),
    ANY(chunk_seek_res),
    ANY(reconcile_req),
    ANY(scrub_req),
    ANY(command),
    ANY(cmd_sessions),
    ANY(cmd_reap),
    ANY(cmd_size_recovered),
    ANY(cmd_reconciled),
    ANY(pg_move),
    ANY(cmd_pg_update),
    ANY(cmd_gc_trim),
    ANY(cmd_members),
    ANY(cmd_trash),
    ANY(cmd_snapshot_sweep),
    ANY(cmd_level),
    ANY(cluster_event),
    ANY(cmd_events),
    ANY(notify_entry),
    ANY(notify_result),
    ANY(notify_sync_req),
    ANY(notify_sync_res),
    ANY(notify_test_req),
    ANY(notify_test_res),
    ANY(cmd_usage),
    ANY(cmd_schedule),
    ANY(stall),
    ANY(activity_row),
    ANY(activity_step),
    ANY(activity_report),
    ANY(peer_heard),
    ANY(peer_probe),
    ANY(chunk_id),
    ANY(damaged_chunks_req),
    ANY(damaged_chunks_res),
    ANY(accept_chunks_req),
    ANY(supply_blocks_req),
    ANY(chunk_stripes_req),
    ANY(audited_fragment),
    ANY(audited_stripe),
    ANY(chunk_stripes_res),
    ANY(audit_cursor),
    ANY(stripe_audit_req),
    ANY(stripe_audit_res),
    ANY(files_cursor),
    ANY(files_of_req),
    ANY(named_file),
    ANY(files_of_res),
    ANY(history_cursor),
    ANY(history_list_req),
    ANY(history_item),
    ANY(history_list_res),
    ANY(file_sizes_req),
    ANY(file_size),
    ANY(file_sizes_res),
    ANY(risk_scan_req),
    ANY(risk_item),
    ANY(risk_scan_res),
    ANY(abandon_nodes),
    ANY(backup_list_req),
    ANY(abandoned_msg),
    ANY(recovery_row),
    ANY(replication),
    ANY(replication_req),
    ANY(layout_shape),
    ANY(class_info),
    ANY(layout_table),
    ANY(node_kind),
    ANY(class_map),
    ANY(migration_report),
    ANY(disk_kind_req),
    ANY(class_req),
    ANY(class_candidate),
    ANY(class_preview_res),
    ANY(loss_range),
    ANY(loss_list),
    ANY(class_notices_req),
    ANY(class_notices_res),
    ANY(cmd_class),
    ANY(empty_layout),
    ANY(cmd_layouts),
    ANY(salvage_accept_req),
    ANY(survey_cursor),
    ANY(chunk_survey_req),
    ANY(surveyed_chunk),
    ANY(chunk_survey_res),
    ANY(salvage_finding),
    ANY(cmd_salvage),
    ANY(salvage_row),
    ANY(salvage_file_row),
    ANY(secrets_req),
    ANY(secret_info),
    ANY(secrets_res),
    ANY(snapshot_policy),
    ANY(snapshot_survey_req),
    ANY(snapshot_facts),
    ANY(snapshot_survey_res),
    ANY(snapshot_diff_req),
    ANY(diff_entry),
    ANY(dir_settings),
    ANY(snapshot_diff_res),
};

const struct msg_desc *msg_find(uint32_t type)
{
    size_t lo = 0, hi = ARRAY_SIZE(messages);

    while (lo < hi) {
        size_t mid = lo + (hi - lo) / 2;

        if (messages[mid].type == type)
            return &messages[mid];
        if (messages[mid].type < type)
            lo = mid + 1;
        else
            hi = mid;
    }
    return NULL;
}

const char *msg_name(uint32_t type)
{
    const struct msg_desc *d = msg_find(type);

    return d ? d->name : "UNKNOWN";
}

const struct wire_schema *schema_of(uint32_t type, enum wire_frame_kind kind)
{
    const struct msg_desc *d = msg_find(type);

    if (!d)
        return NULL;
    switch (kind) {
    case WIRE_REQUEST:
        return d->request;
    case WIRE_REPLY:
        return d->reply;
    case WIRE_NOTICE:
        return d->notice;
    }
    return NULL;
}

uint64_t *request_store(uint32_t type, void *body)
{
    switch (type) {
    case MSG_MAP_GET:
        return &((struct map_get_req *)body)->store;
    case MSG_WRITE:
        return &((struct write_req *)body)->store;
    case MSG_RELAY:
        return &((struct relay_req *)body)->store;
    case MSG_READ:
    case MSG_VERIFY:
        return &((struct read_req *)body)->store;
    case MSG_MANIFEST:
        return &((struct manifest_req *)body)->store;
    case MSG_DIGESTS:
        return &((struct digests_req *)body)->store;
    case MSG_RECENT_CHUNKS:
        return &((struct recent_chunks_req *)body)->store;
    case MSG_ACCEPT_CHUNKS:
        return &((struct accept_chunks_req *)body)->store;
    case MSG_SUPPLY_BLOCKS:
        return &((struct supply_blocks_req *)body)->store;
    case MSG_CHUNK_STRIPES:
        return &((struct chunk_stripes_req *)body)->store;
    case MSG_STRIPE_AUDIT:
        return &((struct stripe_audit_req *)body)->store;
    case MSG_DAMAGED_CHUNKS:
        return &((struct damaged_chunks_req *)body)->store;
    case MSG_CHUNK_SURVEY:
        return &((struct chunk_survey_req *)body)->store;
    case MSG_SIZE_QUERY:
        return &((struct size_query_req *)body)->store;
    case MSG_CHUNK_SEEK:
        return &((struct chunk_seek_req *)body)->store;
    case MSG_RECONCILE:
        return &((struct reconcile_req *)body)->store;
    case MSG_DISK_KIND:
        return &((struct disk_kind_req *)body)->store;
    case MSG_FRAGMENT_LIST:
    case MSG_FRAGMENT_PUT:
    case MSG_FRAGMENT_GET:
    case MSG_FRAGMENT_DROP:
        return &((struct fragment_req *)body)->store;
    case MSG_SPAN_ENCODE:
        return &((struct span_encode_req *)body)->store;
    case MSG_SEAL:
        return &((struct seal_req *)body)->store;
    case MSG_STRIPE_READ:
        return &((struct stripe_read_req *)body)->store;
    case MSG_SCRUB:
        return &((struct scrub_req *)body)->store;
    case MSG_BACKUP_PUT:
        return &((struct backup_put_req *)body)->store;
    case MSG_LOG_PUT:
        return &((struct log_put_req *)body)->store;
    case MSG_BACKUP_GET:
    case MSG_LOG_GET:
        return &((struct backup_get_req *)body)->store;
    default:
        return NULL;
    }
}

const struct wire_schema *const *schema_all(size_t *ret_n)
{
    *ret_n = ARRAY_SIZE(schemas);
    return schemas;
}
