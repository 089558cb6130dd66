/* SPDX-License-Identifier: Apache-2.0 */
/* Instantiates the tables of status.h, and completes a parsed status with what its readers would otherwise each derive. */
#include "common/status/status.h"

#include <sodium.h>
#include <string.h>

#include "common/status/status_int.h"

STATUS_ENUM_DEFINE(time_source, TIME_SOURCES)
STATUS_ENUM_DEFINE(ntp_state, NTP_STATES)
STATUS_ENUM_DEFINE(server_link_state, LINK_STATES)
STATUS_ENUM_DEFINE(member_state, MEMBER_STATES)
STATUS_ENUM_DEFINE(node_state, NODE_STATES)
STATUS_ENUM_DEFINE(admin_state, ADMIN_STATES)
STATUS_ENUM_DEFINE(node_flag, NODE_FLAGS)
STATUS_ENUM_DEFINE(smart_verdict, SMART_VERDICTS)
STATUS_ENUM_DEFINE(restore_state, RESTORE_STATES)
STATUS_ENUM_DEFINE(server_role, SERVER_ROLES)
STATUS_ENUM_DEFINE(history_state, HISTORY_STATES)
STATUS_ENUM_DEFINE(metadata_mode, METADATA_MODES)

STATUS_DEFINE(status_ntp, STATUS_NTP)
STATUS_DEFINE(status_time, STATUS_TIME)
STATUS_DEFINE(status_seen, STATUS_SEEN)
STATUS_DEFINE(status_slow_step, STATUS_SLOW_STEP)
STATUS_DEFINE(status_loop, STATUS_LOOP)
STATUS_DEFINE(status_link, STATUS_LINK)
STATUS_DEFINE(status_member, STATUS_MEMBER_VIEW)
STATUS_DEFINE(status_node_scrub, STATUS_NODE_SCRUB)
STATUS_DEFINE(status_drain, STATUS_DRAIN)
STATUS_DEFINE(status_node_disk, STATUS_NODE_DISK)
STATUS_DEFINE(status_node, STATUS_NODE)
STATUS_DEFINE(status_pg_counts, STATUS_PG_COUNTS)
STATUS_DEFINE(status_layout, STATUS_LAYOUT)
STATUS_ENUM_DEFINE(class_wait, CLASS_WAITS)
STATUS_DEFINE(status_class, STATUS_CLASS)
STATUS_DEFINE(status_holder_sets, STATUS_HOLDER_SETS)
STATUS_DEFINE(status_pg, STATUS_PG)
STATUS_DEFINE(status_survival, STATUS_SURVIVAL)
STATUS_DEFINE(status_placement, STATUS_PLACEMENT)
STATUS_DEFINE(status_replicas, STATUS_REPLICAS)
STATUS_DEFINE(status_lagging_group, STATUS_LAGGING_GROUP)
STATUS_DEFINE(status_replication, STATUS_REPLICATION)
STATUS_DEFINE(status_disk, STATUS_DISK)
STATUS_DEFINE(status_growth, STATUS_GROWTH)
STATUS_DEFINE(status_capacity, STATUS_CAPACITY)
STATUS_DEFINE(status_trash, STATUS_TRASH)
STATUS_DEFINE(status_locks, STATUS_LOCKS)
STATUS_DEFINE(status_mirror, STATUS_MIRROR)
STATUS_DEFINE(status_snapshots, STATUS_SNAPSHOTS)
STATUS_DEFINE(status_backup, STATUS_BACKUP)
STATUS_DEFINE(status_early_expiry, STATUS_EARLY_EXPIRY)
STATUS_DEFINE(status_protection, STATUS_PROTECTION)
STATUS_DEFINE(status_salvage, STATUS_SALVAGE)
STATUS_DEFINE(status_cluster_key, STATUS_CLUSTER_KEY)
STATUS_DEFINE(status_event, STATUS_EVENT)
STATUS_DEFINE(status_silent_session, STATUS_SILENT_SESSION)
STATUS_DEFINE(status_client_build, STATUS_CLIENT_BUILD)
STATUS_DEFINE(status_mount, STATUS_MOUNT)
STATUS_DEFINE(status_counters, STATUS_COUNTERS)
STATUS_DEFINE(status_requests, STATUS_REQUESTS)
STATUS_DEFINE(status_client_stats, STATUS_CLIENT_STATS)
STATUS_DEFINE(status_consumer, STATUS_CONSUMER)
STATUS_DEFINE(status_leader_task, STATUS_LEADER_TASK)
STATUS_DEFINE(status_activity, STATUS_ACTIVITY)
STATUS_DEFINE(status_meta_stats, STATUS_META_STATS)
STATUS_DEFINE(status_check, STATUS_CHECK)
STATUS_DEFINE(status_detection, STATUS_DETECTION)
STATUS_DEFINE(meta_status, META_STATUS)
STATUS_DEFINE(status_latencies, STATUS_LATENCIES)
STATUS_DEFINE(status_storage_stats, STATUS_STORAGE_STATS)
STATUS_DEFINE(node_status, NODE_STATUS)
STATUS_DEFINE(scrub_status, SCRUB_STATUS)
STATUS_DEFINE(replication_refusal, REPLICATION_REFUSAL)
STATUS_DEFINE(replication_plan, REPLICATION_PLAN)

/* ---- replica sets ---- */

/*
 * After its count, a row has n nodes for each set, or an object for each while the replication factor is changing. @at is the index of
 * the set's first item. Returns the index after its last one, or 0 if the set is malformed.
 */
static size_t parse_replicas(struct meta_status *s, const json_t *row, size_t at, struct status_replicas *out)
{
    json_t *first = json_array_get(row, at);

    if (json_is_object(first)) {
        bool valid = !status_parse(status_replicas_schema(), first, &s->pool, out) && out->has.nodes && out->w && out->r;

        return valid && out->nodes.n <= PG_VOTERS_MAX ? at + 1 : 0;
    }
    *out = (struct status_replicas){.w = s->w, .r = s->r};
    for (size_t i = at; first && i < at + s->n; i++) {
        if (!json_is_integer(json_array_get(row, i)) || s->n > PG_VOTERS_MAX)
            return 0;
        *STATUS_APPEND(&s->pool, out->nodes) = (uint64_t)json_integer_value(json_array_get(row, i));
    }
    return at + out->nodes.n;
}

static bool parse_sets(struct meta_status *s)
{
    for (size_t i = 0; i < json_array_size(s->replica_sets); i++) {
        const json_t *row = json_array_get(s->replica_sets, i);
        json_int_t pgs = json_integer_value(json_array_get(row, 0));
        struct status_set set = {.pgs = (uint64_t)pgs};
        size_t end = parse_replicas(s, row, 1, &set.current);

        if (end && end < json_array_size(row))
            end = parse_replicas(s, row, end, &set.next);
        if (pgs <= 0 || end != json_array_size(row))
            return false;
        if (set.current.nodes.n || set.pgs != s->holder_groups.total) /* That row is only for older commands (PROTOCOL 23.12). */
            *STATUS_APPEND(&s->pool, s->sets) = set;
    }
    return !s->replica_sets || json_is_array(s->replica_sets);
}

/* ---- daemons ---- */

/* A replaced node follows its successor. */
static int by_node(const void *a, const void *b)
{
    const struct status_node *x = a, *y = b;

    if (x->node != y->node)
        return x->node < y->node ? -1 : 1;
    return (x->state == NODE_REPLACED) - (y->state == NODE_REPLACED);
}

/* The leader lists the nodes by their random IDs. The JSON is sorted too, because it is passed on to the user. */
static void sort_stores(struct meta_status *s)
{
    json_t *sorted;

    if (s->stores.n < 2)
        return;
    qsort(s->stores.items, s->stores.n, sizeof *s->stores.items, by_node);
    sorted = json_array();
    STATUS_FOREACH(n, s->stores)
        json_array_append(sorted, n->json);
    json_object_set_new(s->json, "stores", sorted);
}

static void list_daemons(struct meta_status *s)
{
    STATUS_FOREACH(m, s->members)
        *STATUS_APPEND(&s->pool, s->daemons) = (struct status_daemon){m, NULL, m->endpoint, m->machine, m->silent_ms, m->id};
    STATUS_FOREACH(n, s->stores) {
        if (n->state == NODE_REPLACED)
            continue;
        *STATUS_APPEND(&s->pool, s->nodes) = *n;
        *STATUS_APPEND(&s->pool, s->daemons) = (struct status_daemon){NULL, n, n->endpoint, n->machine, n->silent_ms, n->node};
    }
}

/* ---- documents ---- */

void meta_status_parse(json_t *json, struct meta_status *out)
{
    *out = (struct meta_status){0};
    out->invalid = status_parse(meta_status_schema(), json, &out->pool, out);
    if (!parse_sets(out) && !out->invalid)
        out->invalid = "replica_sets";
    status_complete_released(out);
    sort_stores(out);
    list_daemons(out);
    /* Gateways and programs that use libtercet mark their names, which are otherwise a host and a mount point. */
    for (struct status_mount *m = out->mounts.items; m && m < out->mounts.items + out->mounts.n; m++)
        m->kind = strstr(m->client, ":gateway:") ? "gateway" : strstr(m->client, ":libtercet:") ? "library" : "mount";
}

void node_status_parse(json_t *json, struct node_status *out)
{
    *out = (struct node_status){0};
    out->invalid = status_parse(node_status_schema(), json, &out->pool, out);
}

void scrub_status_parse(json_t *json, struct scrub_status *out)
{
    *out = (struct scrub_status){0};
    out->invalid = status_parse(scrub_status_schema(), json, &out->pool, out);
}

static struct meta_status none;

/* This runs before any thread exists, so the status is never written while it may be read. */
__attribute__((constructor)) static void none_init(void)
{
    meta_status_parse(NULL, &none);
    ASSERT(none.pool.n == 0);
}

const struct meta_status *meta_status_none(void)
{
    return &none;
}

void meta_status_copy(struct meta_status *to, const struct meta_status *from)
{
    json_t *json = json_deep_copy(from->json);

    status_fini(to);
    meta_status_parse(json, to);
}

/* ---- reading ---- */

const struct status_member *status_find_member(const struct status_member_list *list, uint64_t id)
{
    STATUS_FOREACH(m, *list) {
        if (m->id == id)
            return m;
    }
    return NULL;
}

const struct status_node *status_find_node(const struct meta_status *leader, uint64_t node)
{
    STATUS_FOREACH(n, leader->nodes) {
        if (n->node == node)
            return n;
    }
    return NULL;
}

const struct status_node *status_find_store(const struct meta_status *leader, uint64_t store)
{
    STATUS_FOREACH(n, leader->nodes) {
        if (n->store == store)
            return n;
    }
    return NULL;
}

const struct status_problem *status_find_problem(const struct status_problem_list *list, uint64_t node)
{
    STATUS_FOREACH(p, *list) {
        if (p->node == node)
            return p;
    }
    return NULL;
}

bool status_cluster_id(const struct meta_status *status, uint8_t out[16])
{
    size_t len = 0;

    if (sodium_hex2bin(out, 16, status->cluster, strlen(status->cluster), NULL, &len, NULL) == 0 && len == 16)
        return true;
    memset(out, 0, 16);
    return false;
}
