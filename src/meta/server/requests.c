/* SPDX-License-Identifier: Apache-2.0 */
/* The table of the requests that a metadata server serves, each with its handler and its precondition. */
#include "meta/server/requests.h"

#include "meta/backup/server_history.h"
#include "meta/class/class.h"
#include "meta/clients/server_clients.h"
#include "meta/nodes/losses.h"
#include "meta/nodes/server_replication.h"
#include "meta/owners/owners.h"
#include "meta/restore/server_abandon.h"
#include "meta/restore/server_salvage.h"
#include "meta/retention/retention.h"
#include "meta/server/server_backup.h"
#include "meta/server/server_expiry.h"
#include "meta/sharing/server_size_polling.h"
#include "meta/snapshot/files_of.h"
#include "meta/snapshot/history_list.h"
#include "meta/status/server_notify.h"
#include "meta/versions/versions.h"
#include "namespace/ops.h"

#define OPERATION(message, ...) \
    [MSG_##message] = {NEEDS_LEADER, .handler = MSG_##message == MSG_STREAM ? stream_request : mutation_receive},

static const struct request_kind kinds[] = {
    [MSG_STATUS] = {NEEDS_NOTHING, .handler = status_request},
    [MSG_SECRETS] = {NEEDS_NOTHING, .handler = keys_secrets_request},
    [MSG_NOTIFY_SYNC] = {NEEDS_NOTHING, .handler = notify_sync_request},
    [MSG_NOTIFY_TEST] = {NEEDS_NOTHING, .handler = notify_test_request},
    [MSG_WHO_LEADS] = {NEEDS_NOTHING, .handler = who_leads},
    [MSG_FORMAT] = {NEEDS_NOTHING, .handler = format_request},
    [MSG_SCRUB] = {NEEDS_NOTHING, .handler = check_request},
    [MSG_FILES_OF] = {NEEDS_NOTHING, .handler = files_of_request},
    [MSG_RISK_SCAN] = {NEEDS_NOTHING, .handler = risk_scan_request},
    [MSG_CHECKPOINT] = {NEEDS_NOTHING, .handler = checkpoint_request},

    [MSG_LOOKUP] = {NEEDS_COMMITTED, .read = serve_lookup},
    [MSG_GETATTR] = {NEEDS_COMMITTED, .read = serve_getattr},
    [MSG_LEASE_GET_READ] = {NEEDS_COMMITTED, .read = serve_lease_get_read},
    [MSG_READDIR] = {NEEDS_COMMITTED, .read = serve_readdir},
    [MSG_READLINK] = {NEEDS_COMMITTED, .read = serve_bytes},
    [MSG_GETXATTR] = {NEEDS_COMMITTED, .read = serve_bytes},
    [MSG_LISTXATTR] = {NEEDS_COMMITTED, .read = serve_bytes},
    [MSG_SNAPSHOT_LIST] = {NEEDS_COMMITTED, .read = serve_snapshot_list},
    [MSG_STATFS] = {NEEDS_COMMITTED, .read = serve_statfs},
    [MSG_LOCK_LOOK] = {NEEDS_COMMITTED, .read = serve_lock_look},
    [MSG_MAP_GET] = {NEEDS_COMMITTED, .read = serve_map_get},
    [MSG_FATE] = {NEEDS_COMMITTED, .read = serve_fate},
    [MSG_INO_CHECK] = {NEEDS_COMMITTED, .read = serve_ino_check},
    [MSG_FILE_SIZES] = {NEEDS_COMMITTED, .read = serve_file_sizes},

    [MSG_SESSION_OPEN] = {NEEDS_LEADER, .handler = mutation_receive},
    NS_OPS(OPERATION)

    [MSG_EVENTS] = {NEEDS_LEADER, .handler = events_request},
    [MSG_KEEPALIVE] = {NEEDS_LEADER, .handler = keepalive},
    [MSG_LEASE_LIST] = {NEEDS_LEADER, .handler = leases_list},
    [MSG_LEASE_RELEASE] = {NEEDS_LEADER, .handler = lease_release_msg},
    [MSG_RECALL_ACK] = {NEEDS_LEADER, .handler = recall_ack},
    [MSG_STORE_REGISTER] = {NEEDS_LEADER, .handler = store_register},
    [MSG_NODE_ADMIN] = {NEEDS_LEADER, .handler = node_admin},
    [MSG_ABANDON_NODES] = {NEEDS_LEADER, .handler = abandon_request},
    [MSG_SALVAGE_ACCEPT] = {NEEDS_LEADER, .handler = salvage_accept_request},
    [MSG_LOSSES] = {NEEDS_LEADER, .handler = losses_request},
    [MSG_LOSSES_ACKNOWLEDGE] = {NEEDS_LEADER, .handler = losses_request},
    [MSG_STORE_BEAT] = {NEEDS_LEADER, .handler = store_beat},
    [MSG_META_CHANGE] = {NEEDS_LEADER, .handler = members_change},
    [MSG_SETTINGS] = {NEEDS_LEADER, .handler = settings_change},
    [MSG_RETENTION_GET] = {NEEDS_LEADER, .handler = retention_get_request},
    [MSG_RETENTION_POLICY] = {NEEDS_LEADER, .handler = retention_policy_request},
    [MSG_CLASS] = {NEEDS_LEADER, .handler = class_request},
    [MSG_CLASS_PREVIEW] = {NEEDS_LEADER, .handler = class_preview_request},
    [MSG_CLASS_NOTICES] = {NEEDS_LEADER, .handler = class_notices_request},
    [MSG_REPLICATION] = {NEEDS_LEADER, .handler = replication_request},
    [MSG_QUOTA] = {NEEDS_LEADER, .handler = quota_request},
    [MSG_USAGE] = {NEEDS_LEADER, .handler = usage_request},
    [MSG_KEY_ADMIN] = {NEEDS_LEADER, .handler = key_admin},
    [MSG_DUMP] = {NEEDS_LEADER, .handler = dump_request},
    [MSG_BACKUP] = {NEEDS_LEADER, .handler = backups_request},
    [MSG_LOAD] = {NEEDS_LEADER, .handler = load_request},
    [MSG_POLL_SIZES] = {NEEDS_LEADER, .handler = sizes_request},
    [MSG_CLOCK] = {NEEDS_LEADER, .handler = clock_request},
    [MSG_CLOCK_CHANGE] = {NEEDS_LEADER, .handler = clock_change_request},
    [MSG_CLIENT_LIST] = {NEEDS_LEADER, .handler = client_list_request},
    [MSG_CLIENT_EVICT] = {NEEDS_LEADER, .handler = client_evict_request},
    [MSG_EVICT_PROGRESS] = {NEEDS_LEADER, .handler = evict_progress_request},
    [MSG_OWNER_GET] = {NEEDS_LEADER, .handler = owner_get_request},
    [MSG_OWNER_DRAIN] = {NEEDS_LEADER, .handler = owner_drain_request},
    [MSG_TRASH_LIST] = {NEEDS_LEADER, .handler = trash_list},
    [MSG_VERSION_LIST] = {NEEDS_LEADER, .handler = version_list_request},
    [MSG_HISTORY_LIST] = {NEEDS_LEADER, .handler = history_list_request},
    [MSG_SNAPSHOT_SURVEY] = {NEEDS_LEADER, .handler = survey_request},
    [MSG_SNAPSHOT_DIFF] = {NEEDS_LEADER, .handler = snapshot_diff_request},
};

const struct request_kind *request_kind(uint16_t type)
{
    return type < ARRAY_SIZE(kinds) && (kinds[type].handler || kinds[type].read) ? &kinds[type] : NULL;
}
