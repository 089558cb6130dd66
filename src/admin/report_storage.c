/* SPDX-License-Identifier: Apache-2.0 */
/* The checks of `tercet status` for storage nodes and placement groups (see report.h). report_space.c has those for a shortage of space. */
#include <inttypes.h>
#include <string.h>

#include "admin/class_needs.h"
#include "admin/quarantine.h"
#include "admin/status_documents.h"

#define CLIENTS_RETRY_MS 10000 /* for a client to try a node again, and to tell the leader in its next heartbeat */

/* ---- one node ---- */

const char *report_replace_disk(struct report *r, const struct status_node *n)
{
    const bool usual = !r->m.config || strcmp(r->m.config->path, CONFIG_PATH_DEFAULT) == 0; /* The systemd units read no other. */
    char host[HOST_MAX_BYTES];

    return report_text(r, "mount a new one, and run `tercet node replace %u DIR%s` on %s with its mount point", n->node,
                       usual ? "" : report_text(r, " --no-systemd --config=%s", report_quote(r, r->m.config->path)),
                       report_host(n->endpoint, host));
}

/* A node that waits with an empty directory is running, and is reported separately. */
static void check_down(struct report *r, const struct status_node *n)
{
    const char *since = "since the current leader was elected", *remove = "";
    struct status_problem *p;

    if (n->state == NODE_UP || status_find_problem(&r->leader->newcomers, n->node))
        return;
    if (n->state == NODE_SUSPECT && !node_has_reported(n) && n->has.pgs && !n->pgs) /* It has only just joined. */
        return;
    if (node_has_reported(n))
        since = report_text(r, "for %.1f s", (double)n->silent_ms / 1000);
    if (n->has.pgs && !n->pgs && !n->coming)
        remove = report_text(r, ", or run `tercet node remove %u`", n->node);
    p = problem_add(r, PROBLEM_NODE_DOWN, n->node, "storage node %u (%s) is %s: no heartbeat %s", n->node, n->endpoint, n->state_text,
                    since);
    p->cure = report_look_at(r, "tercet-storage", n->node, n->endpoint);
    if (!node_has_flag(n, NODE_FAST_DEVICE_ERROR))
        p->cure = report_text(r, "%s. If its disk has failed, %s%s", p->cure, report_replace_disk(r, n), remove);
}

/* Reports quarantined files, which occupy space that the node needs for its rebuild. */
static void check_aside(struct report *r, const struct status_node *n)
{
    const char *needed = quarantine_needed_because(r->leader, n->node);
    char size[16];
    struct status_problem *p = problem_add(r, PROBLEM_NODE_QUARANTINE, n->node, "storage node %u (%s) found corruption and has quarantined "
                                           "%s of old files", n->node, n->endpoint, format_bytes(n->scrub.aside_bytes, size));

    if (needed)
        p->cure = report_text(r, "check its disk, and keep the files while %s, because they may hold the last replica of some data; "
                              "afterwards run `tercet clean node %u`", needed, n->node);
    else if (r->leader->n == 1)
        p->cure = report_text(r, "there is no other replica, so check its disk and your files, and only then run `tercet clean node %u`",
                              n->node);
    else
        p->cure = report_text(r, "the other replicas are complete, so run `tercet clean node %u` now, and check its disk", n->node);
}

/* Names the nodes that are down, or returns @otherwise if there are none. */
static const char *cannot_catch_up(struct report *r, const char *otherwise)
{
    struct status_numbers down = {0};

    if (r->cannot_catch_up)
        return r->cannot_catch_up;
    STATUS_FOREACH(n, r->leader->nodes) {
        if (n->state == NODE_DOWN)
            *STATUS_APPEND(&r->pool, down) = n->node;
    }
    r->cannot_catch_up = down.n ? report_text(r, "it cannot catch up completely until storage node%s %s %s back up", plural(down.n),
                                              report_ids(r, &down, ", "), down.n > 1 ? "are" : "is") : otherwise;
    return r->cannot_catch_up;
}

static void check_behind(struct report *r, const struct status_node *n)
{
    uint64_t chunks = node_chunks_behind(n);
    struct status_problem *p;

    if (n->behind_groups)
        p = problem_add(r, PROBLEM_NODE_CATCHING_UP, n->node, "storage node %u (%s) is catching up: %" PRIu64 " %s group%s left to "
                        "check, and %" PRIu64 " chunk%s known to be outdated", n->node, n->endpoint, n->behind_groups,
                        n->holder_groups ? "placement or holder" : "placement", plural(n->behind_groups), chunks, plural(chunks));
    else /* older releases report only the sum */
        p = problem_add(r, PROBLEM_NODE_CATCHING_UP, n->node, "storage node %u (%s) is catching up: %" PRIu64 " placement groups and "
                        "chunks left to check", n->node, n->endpoint, n->behind);
    if (!node_may_lack_writes(n))
        p->severity = SEVERITY_INFO;
    if (node_has_flag(n, NODE_NEARLY_FULL))
        p->cure = "it may need more free space to finish";
    else if (r->leader->pgs.unavailable)
        p->cure = cannot_catch_up(r, p->cure);
}

static bool is_node(const struct status_node *n, const void *node)
{
    return n == node;
}

/* A confirmation helps only if even the nodes that are down or full could not make up for @n. */
static const char *waiting_drain_action(struct report *r, const struct status_node *n)
{
    const struct weakening w = class_weakening(r->leader, &(struct departure){.leaves = is_node, .arg = n});
    const char *accept = w.text ? report_text(r, ". Without the node, %s; to accept that, run `tercet node drain %u --survive=%u`", w.text,
                                              n->node, w.survived) : "";

    free(w.text);
    return report_text(r, CURE_WITHHELD "%s. Otherwise run `tercet node drain %u --cancel`", accept, n->node);
}

/* Reports a node that is in maintenance, being drained or drained. */
static void check_admin(struct report *r, const struct status_node *n)
{
    uint64_t left = n->pgs + n->coming;
    bool stuck = r->leader->placement.stuck > 0;
    struct status_problem *p;

    if (n->admin == ADMIN_MAINTENANCE) {
        p = problem_add(r, PROBLEM_NODE_MAINTENANCE, n->node, "storage node %u is in maintenance: no new data is placed on it, and its "
                        "replicas are not rebuilt elsewhere while it is down", n->node);
        p->cure = report_text(r, "when the work is done, run `tercet node maintenance %u off`", n->node);
    } else if (n->admin == ADMIN_DRAIN && !left) {
        p = problem_add(r, PROBLEM_NODE_DRAINED, n->node, "storage node %u is drained", n->node);
        p->cure = report_text(r, "remove it with `tercet node remove %u`, or return it to service with `tercet node add %u`", n->node,
                              n->node);
    } else if (n->admin == ADMIN_DRAIN && r->leader->placement.crowded && r->leader->placement.idle && !stuck) {
        p = problem_add(r, PROBLEM_NODE_DRAINING, n->node, "the drain of storage node %u waits, because some placement groups would "
                        "survive fewer failures without its replicas", n->node);
        p->cure = waiting_drain_action(r, n);
        p->severity = SEVERITY_WARNING;
    } else if (n->admin == ADMIN_DRAIN) {
        p = problem_add(r, PROBLEM_NODE_DRAINING, n->node, "storage node %u is being drained: %" PRIu64 " %sgroup%s left%s", n->node, left,
                        n->holder_groups ? "" : "placement ", plural(left), stuck ? ", some of which have no node to move to" : "");
        p->cure = report_text(r, "%sfollow the progress with `tercet node drain %u`, or add --cancel to stop the drain",
                              stuck ? "add a storage node, or restore one that is down, full or in maintenance; " : "", n->node);
        p->severity = stuck ? SEVERITY_WARNING : SEVERITY_INFO;
    }
}

static bool is_dispensable(struct report *r, const struct status_node *n)
{
    const char *name = report_text(r, "storage.%u", n->node);
    struct stop_answer answer = tolerance_ok_to_stop(&r->s, &(struct status_texts){&name, 1}, 0);
    const bool ok = answer.ok;

    status_fini(&answer);
    return ok;
}

static void check_disk_error(struct report *r, const struct status_node *n)
{
    char host[HOST_MAX_BYTES];
    bool fast = node_has_flag(n, NODE_FAST_DEVICE_ERROR);
    struct status_problem *p = problem_add(r, PROBLEM_NODE_DISK_ERROR, n->node, "storage node %u (%s) reports disk errors%s", n->node,
                                           n->endpoint, fast ? " on its fast device" : report_data_device(r, n));

    if (fast)
        p->cure = report_text(r, "replace the fast device, not the data disk: mount a new one, and run `tercet node fast %u DIR --rebuild` "
                              "on its server", n->node);
    else if (n->state == NODE_UP && !is_dispensable(r, n))
        p->cure = report_text(r, "keep its disk for now, because the other nodes do not suffice: repair them first, and check whether its "
                              "filesystem is frozen. If its disk cannot be read any more, run `systemctl stop tercet-storage@%u` on %s",
                              n->node, report_host(n->endpoint, host));
    else
        p->cure = report_text(r, "replace the disk: %s. If `dmesg` shows no errors, first check whether its filesystem is frozen",
                              report_replace_disk(r, n));
}

static void check_gaps(struct report *r, const struct status_node *n)
{
    struct status_problem *p = problem_add(r, PROBLEM_NODE_INDEX_GAPS, n->node, "storage node %u (%s) has lost entries of its index to "
                                           "corruption, and serves the rest of its data", n->node, n->endpoint);

    if (r->leader->n == 1)
        p->cure = "check its disk; when this warning has cleared, `tercet damaged` lists the files that have lost data";
}

static void check_node(struct report *r, const struct status_node *n)
{
    check_down(r, n);
    if (node_has_flag(n, NODE_DISK_ERROR)) /* This is also reported for a node that is down, because it may be the cause. */
        check_disk_error(r, n);
    report_smart(r, n);
    if (node_has_flag(n, NODE_INDEX_GAPS))
        check_gaps(r, n);
    if (n->scrub.unrepaired && n->state == NODE_UP)
        problem_add(r, PROBLEM_NODE_CORRUPT, n->node, "storage node %u (%s) has %" PRIu64 " corrupt chunk%s that cannot currently be "
                    "repaired", n->node, n->endpoint, n->scrub.unrepaired, plural(n->scrub.unrepaired))
            ->severity = status_corruption_is_acknowledged(r->leader, n) ? SEVERITY_INFO : SEVERITY_ERROR;
    if (n->kept_chunks && n->state == NODE_UP)
        problem_add(r, PROBLEM_NODE_KEEPS_CHUNKS, n->node, "storage node %u (%s) keeps %" PRIu64 " chunk%s of groups that it has "
                    "left, because their current replicas or fragments are corrupt or incomplete", n->node, n->endpoint, n->kept_chunks,
                    plural(n->kept_chunks))->severity = r->leader->losses_acknowledged ? SEVERITY_INFO : SEVERITY_WARNING;
    if (n->scrub.aside)
        check_aside(r, n);
    if (n->behind && !node_has_flag(n, NODE_FULL)) /* A full node is behind until it has space. */
        check_behind(r, n);
    if (n->mute_to)
        problem_add(r, PROBLEM_NODE_UNREACHABLE, n->node, "%" PRIu64 " client%s cannot reach storage node %u (%s), although it is up",
                    n->mute_to, plural(n->mute_to), n->node, n->endpoint)
            ->cure = n->seen.present && !n->seen.at_least && n->seen.since_ms < CLIENTS_RETRY_MS ? CURE_CLIENTS_RETRY : CURE_CLIENT_NETWORK;
    check_admin(r, n);
}

/* ---- all nodes ---- */

/* Whoever listens at a shared address is one of the nodes, and refuses what is meant for the others, which count as down. */
json_t *report_same_address(struct report *r)
{
    json_t *list = json_array();

    STATUS_FOREACH(n, r->leader->nodes) {
        struct status_numbers ids = {0};
        struct status_problem *p;
        json_t *nodes, *item;

        STATUS_FOREACH(other, r->leader->nodes) {
            if (strcmp(other->endpoint, n->endpoint) == 0 && (ids.n || other == n))
                *STATUS_APPEND(&r->pool, ids) = other->node;
            else if (strcmp(other->endpoint, n->endpoint) == 0)
                break; /* It was reported with that node. */
        }
        if (ids.n < 2 || !*n->endpoint)
            continue;
        nodes = json_array();
        STATUS_FOREACH(id, ids)
            json_array_append_new(nodes, json_integer((json_int_t)*id));
        p = problem_add(r, PROBLEM_NODE_SAME_ADDRESS, n->node, "storage nodes %s are registered at the same address (%s), so only one of "
                        "them can be reached", report_ids(r, &ids, " and "), n->endpoint);
        STATUS_FOREACH(id, ids) {
            if (status_find_node(r->leader, *id)->state == NODE_DOWN)
                p->cure = report_text(r, "%s; if node %" PRIu64 " is permanently lost, run `tercet node remove %" PRIu64 "`", p->cure,
                                      *id, *id);
        }
        item = status_write(status_problem_schema(), p, STATUS_ALWAYS);
        json_object_update_new(item, json_pack("{s:s, s:o}", "endpoint", n->endpoint, "nodes", nodes));
        json_array_append_new(list, item);
    }
    return list;
}

/* Reports nodes on the system disk, but only if others have their own disks, which suggests a forgotten mount. */
static void check_disks(struct report *r)
{
    bool own = false;

    STATUS_FOREACH(n, r->leader->nodes)
        own = own || (n->state == NODE_UP && !node_has_flag(n, NODE_SYSTEM_DISK));
    STATUS_FOREACH(n, r->leader->nodes) {
        if (own && n->state == NODE_UP && node_has_flag(n, NODE_SYSTEM_DISK))
            problem_add(r, PROBLEM_NODE_SYSTEM_DISK, n->node, "storage node %u (%s) stores its data on the system disk", n->node,
                        n->endpoint)->cure = report_text(r, "if it should have a dedicated disk, %s", report_replace_disk(r, n));
    }
}

static bool any_unrepaired(const struct meta_status *leader)
{
    STATUS_FOREACH(n, leader->nodes) {
        if (n->state == NODE_UP && n->scrub.unrepaired)
            return true;
    }
    return false;
}

/* Moves are routine, unless they restore redundancy. An older leader does not say which they are. */
static void grade_moves(struct status_problem *p, const struct status_pg_counts *c)
{
    if (c->has.rebuilding && !c->rebuilding)
        p->severity = SEVERITY_INFO;
}

static void check_lost(struct report *r)
{
    bool lost = r->leader->losses_acknowledged;
    struct status_problem *p;

    STATUS_FOREACH(n, r->leader->nodes)
        lost = lost || (n->state == NODE_UP && n->scrub.lost);
    if (!lost)
        return;
    if (!r->leader->losses_acknowledged) {
        problem_add(r, PROBLEM_DATA_LOST, 0, "parts of some files cannot be read, because no replica has them intact");
        return;
    }
    p = problem_add(r, PROBLEM_DATA_LOST, 0, "parts of some files are lost, which an administrator has acknowledged");
    p->severity = SEVERITY_INFO;
}

static void check_withheld(struct report *r)
{
    struct status_problem *p = problem_add(r, PROBLEM_MOVES_WITHHELD, 0, "%" PRIu64 " groups stay on storage nodes that are being drained "
                                           "or have the wrong kind of disk, because they would survive fewer failures on the nodes that "
                                           "can take them", r->leader->placement.withheld);

    STATUS_FOREACH(n, r->leader->nodes) {
        if (n->admin == ADMIN_DRAIN && n->pgs) {
            p->cure = waiting_drain_action(r, n);
            return;
        }
    }
    p->cure = report_text(r, "%s. Otherwise undo the change with `tercet node kind`", p->cure);
}

/* The cluster takes a replaced disk back for as long as some group names it. */
static const char *old_disk_action(struct report *r)
{
    STATUS_FOREACH(n, r->leader->stores) {
        if (n->state == NODE_REPLACED && n->pgs && status_find_node(r->leader, n->node))
            return report_text(r, ". If you still have the old disk of storage node %u, restart that node with it as its data directory",
                               n->node);
    }
    return "";
}

static void check_pgs(struct report *r, bool nodes_absent)
{
    const struct meta_status *leader = r->leader;
    const struct status_pg_counts *pgs = &leader->pgs;
    struct status_problem *p;

    if (pgs->total == 0)
        problem_add(r, PROBLEM_TOO_FEW_NODES, 0, "only %zu of %u required storage nodes have registered, so no data can be stored yet",
                    leader->nodes.n, leader->n)
            ->cure = report_text(r, "%s; until then, files can be created but not written",
                                 leader->has.stores_configured && leader->stores_configured < leader->n
                                     ? "add servers with `tercet join`" : "start the remaining storage nodes");
    if (pgs->undersized)
        problem_add(r, PROBLEM_PGS_UNDERSIZED, 0, "%" PRIu64 " of %" PRIu64 " placement groups have too few replicas to accept writes",
                    pgs->undersized, pgs->total);
    if (pgs->unavailable > pgs->undersized) {
        p = problem_add(r, PROBLEM_PGS_UNAVAILABLE, 0, "%" PRIu64 " of %" PRIu64 " placement groups have no quorum",
                        pgs->unavailable - pgs->undersized, pgs->total);
        p->cure = report_text(r, "%s%s. If their disks are permanently lost, `tercet recover` shows how to continue without them", p->cure,
                              old_disk_action(r));
    }
    if (pgs->degraded > pgs->incomplete && !leader->stores_unheard) {
        p = problem_add(r, PROBLEM_PGS_DEGRADED, 0, "%" PRIu64 " of %" PRIu64 " placement groups are degraded (missing a replica)",
                        pgs->degraded - pgs->incomplete, pgs->total);
        if (leader->nodes.n < leader->n)
            p->cure = "add servers with `tercet join` before another one fails";
        else if (nodes_absent)
            p->cure = "start or replace the storage nodes that are down before another one fails";
        else if (r->tolerance.level == TOLERANCE_AT_RISK && r->tolerance.cause == PROBLEM_PGS_DEGRADED)
            p->cure = r->tolerance.action;
    }
    if (pgs->moving) {
        p = problem_add(r, PROBLEM_PGS_MOVING, 0, "%" PRIu64 " placement groups are moving to other storage nodes%s", pgs->moving,
                        pgs->rebuilding ? report_text(r, ", and %" PRIu64 " lack a replica until then", pgs->rebuilding) : "");
        grade_moves(p, pgs);
        if (leader->placement.stalled || leader->protection.paused)
            p->cure = "some of the new nodes are short of space; the copying completes once they have enough";
        else if (any_unrepaired(leader))
            p->cure = "if the copying does not finish, it may be waiting for corrupt chunks; `tercet damaged` shows how to resolve them";
    }
}

static void check_holders(struct report *r, bool nodes_absent)
{
    const struct status_pg_counts *c = &r->leader->holder_groups;
    const char *add_disks = "add disks of the kind that their class uses with `tercet join`";
    struct status_problem *p;

    if (c->unavailable) {
        p = problem_add(r, PROBLEM_HOLDERS_UNAVAILABLE, 0, "%" PRIu64 " of %" PRIu64 " holder groups have too few nodes up to be read",
                        c->unavailable, c->total);
        p->cure = nodes_absent ? report_text(r, "%s%s. If the disks are permanently lost, `tercet recover` shows how to continue", p->cure,
                                             old_disk_action(r))
                               : report_text(r, "%s%s", add_disks, old_disk_action(r));
    }
    if (c->degraded) {
        p = problem_add(r, PROBLEM_HOLDERS_DEGRADED, 0, "%" PRIu64 " of %" PRIu64 " holder groups are degraded (missing a node)",
                        c->degraded, c->total);
        if (!nodes_absent)
            p->cure = add_disks;
    }
    if (c->moving)
        grade_moves(problem_add(r, PROBLEM_HOLDERS_MOVING, 0, "%" PRIu64 " holder groups are moving to other storage nodes", c->moving), c);
}

void report_storage(struct report *r)
{
    const struct meta_status *leader = r->leader;
    uint64_t newest = 0;
    bool absent = false;

    check_lost(r);
    if (leader->refuses_new)
        problem_add(r, PROBLEM_METADATA_FULL, 0, "files, directories and links cannot be created: too many metadata servers have full "
                    "disks");
    STATUS_FOREACH(n, leader->nodes) {
        check_node(r, n);
        absent = absent || n->state != NODE_UP;
        newest = MAX(newest, n->map_epoch);
    }
    if (leader->has.map_epoch && newest > leader->map_epoch) /* Only a leader of an earlier release lets it come to this. */
        problem_add(r, PROBLEM_METADATA_OUTDATED, 0, "the metadata is out of date: storage nodes have a newer cluster map than the "
                    "metadata servers")
            ->cure = "unmount all clients, run `tercet meta dump FILE`, and load the dump into empty metadata servers while the storage "
                     "nodes are running";
    json_decref(report_same_address(r));
    check_disks(r);
    report_relay(r, &leader->newcomers);
    report_relay(r, &leader->unreachable);
    check_pgs(r, absent);
    check_holders(r, absent);
    if (leader->placement.withheld)
        check_withheld(r);
    if (leader->unclean)
        problem_add(r, PROBLEM_FILES_UNCLEAN, 0, "%" PRIu64 " files are unclean: a client disconnected while writing to them",
                    leader->unclean);
}
