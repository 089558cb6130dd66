/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The descriptors of all messages (schema.h), and the registry by which the printer, the inspectors and
 * the fuzz targets find them. A new header of messages must be included here.
 */
#include "common/wire/instantiate.h"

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
    /* The linker collects the entries of instantiate.h between these two symbols. */
    extern const struct wire_schema *const __start_wire_schemas[], *const __stop_wire_schemas[];

    *ret_n = (size_t)(__stop_wire_schemas - __start_wire_schemas);
    return __start_wire_schemas;
}
