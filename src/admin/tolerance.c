/* SPDX-License-Identifier: Apache-2.0 */
/* Asks of each machine and zone whether the cluster would stay available without it, and words the verdict (see tolerance.h). */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "admin/topology.h"
#include "common/base/text.h"
#include "common/wire/classes.h"

#define MACHINES_NAMED 3 /* in a verdict */

TC_PRINTF(2, 3) static void append(struct tolerance *v, const char *fmt, ...)
{
    size_t len = strlen(v->text);
    va_list ap;

    va_start(ap, fmt);
    vsnprintf(v->text + len, sizeof v->text - len, fmt, ap);
    va_end(ap);
}

/* Why the metadata was never meant to survive a machine's failure, or NULL. A cluster that began with fewer nodes than replicas was
 * set up with `tercet init`, and is meant to get a metadata server on each of its first three machines. */
static const char *metadata_by_design(const struct topology *t)
{
    uint32_t formatted = t->leader->members_formatted;

    if (t->leader->stores_configured < t->n || t->n_servers != formatted || !topology_on_one_machine(t, 0, t->n_servers))
        return NULL;
    return formatted == 1 ? "there is only one metadata server" : "all metadata servers run on one machine";
}

static const char *data_by_design(const struct topology *t)
{
    if (t->quorum >= t->n)
        return t->n == 1 ? "the replication factor is 1" : "the quorums require every replica";
    return topology_on_one_machine(t, t->n_servers, t->n_daemons) ? "all storage nodes run on one machine" : NULL;
}

/* The machines whose failure would stop something. */
struct critical {
    const char *names[MACHINES_NAMED];
    uint32_t n, machines;
    bool metadata, data;
    bool replicas; /* Placement groups are affected, and not only holder groups. */
    bool divided; /* the links between the followers are a reason */
};

static struct critical find_critical(struct topology *t, bool metadata, bool data)
{
    struct critical c = {0};

    for (uint32_t i = 0; i < t->n_daemons; i++) {
        bool first = true;
        struct outage o;

        for (uint32_t k = 0; k < t->n_daemons; k++) {
            t->daemons[k].stopped = strcmp(t->daemons[k].machine, t->daemons[i].machine) == 0;
            first = first && !(k < i && t->daemons[k].stopped);
        }
        if (!first)
            continue;
        c.machines++;
        o = topology_outage(t);
        if (!(metadata && o.stops_metadata) && !(data && o.stops_data))
            continue;
        c.metadata = c.metadata || (metadata && o.stops_metadata);
        c.divided = c.divided || (metadata && o.divided);
        c.data = c.data || (data && o.stops_data);
        c.replicas = c.replicas || (data && o.pgs);
        if (c.n < MACHINES_NAMED)
            c.names[c.n] = t->daemons[i].machine;
        c.n++;
    }
    return c;
}

static void describe_risk(const struct critical *c, struct tolerance *v)
{
    uint32_t named = MIN(c->n, (uint32_t)MACHINES_NAMED);

    append(v, "the failure of %s", c->n == c->machines ? "any machine" : "");
    for (uint32_t i = 0; i < named && c->n < c->machines; i++)
        append(v, "%s%.64s", i == 0 ? "" : i + 1 == c->n ? " or " : ", ", c->names[i]);
    if (c->n > named && c->n < c->machines)
        append(v, " or any of %" PRIu32 " other machines", c->n - named);
    append(v, " could block %s, because ", c->metadata ? "the whole filesystem" : "reads and writes");
}

static bool takes_replicas(const struct topology *t, const struct daemon *d)
{
    return d->node && !d->drained && (!*t->leader->default_disks || strcmp(d->node->kind, t->leader->default_disks) == 0);
}

static uint32_t storage_machines(const struct topology *t)
{
    uint32_t n = 0;

    for (uint32_t i = t->n_servers; i < t->n_daemons; i++) {
        uint32_t first = t->n_servers;

        if (!takes_replicas(t, &t->daemons[i]))
            continue;
        while (!takes_replicas(t, &t->daemons[first]) || strcmp(t->daemons[first].machine, t->daemons[i].machine) != 0)
            first++;
        n += first == i;
    }
    return n;
}

/* Disks of another kind would take no replicas. */
static const char *join_action(const struct topology *t, const char *otherwise)
{
    if (strcmp(t->leader->default_disks, disk_kind_name(DISK_SSD)) == 0)
        return "add an SSD with `tercet join HOST DIR` on a server that has no storage node of that kind in service";
    if (strcmp(t->leader->default_disks, disk_kind_name(DISK_HDD)) == 0)
        return "add a hard disk with `tercet join HOST DIR` on a server that has no storage node of that kind in service";
    return otherwise;
}

static void describe_holders(const struct topology *t, struct tolerance *v)
{
    for (const struct daemon *d = t->daemons; d < t->daemons + t->n_daemons; d++) {
        if (d->lacks_fragments) {
            append(v, "storage node %u %s", d->id, fault_lacks_fragments);
            v->node = d->id;
            v->action = "repair that first, and do not stop any other machine";
            return;
        }
    }
    v->settling = t->leader->holder_groups.moving > 0;
    if (v->settling) {
        append(v, "holder groups are being rebuilt or moved");
        v->cause = PROBLEM_HOLDERS_MOVING;
        v->action = "do not stop any machine until that has finished";
        return;
    }
    append(v, "some holder groups %s", t->holder_missing ? "have lost a node" : "have more nodes on one machine than their code can lose");
    v->crowded_holders = !t->holder_missing;
    v->cause = t->holder_missing ? PROBLEM_UNKNOWN : PROBLEM_ZONES_MISSING;
    v->action = "add disks of the kind that their class uses to the servers that have the fewest, and give the storage nodes of each "
                "server the same `zone`";
}

/* Returns a node in service whose replicas have been rebuilt elsewhere because it is down or its disk fails, or NULL. */
static const struct daemon *failed_node(const struct topology *t)
{
    for (const struct daemon *d = t->daemons; d < t->daemons + t->n_daemons; d++) {
        if (d->node && d->fault && d->node->admin == ADMIN_IN && (d->node->state == NODE_DOWN || node_has_flag(d->node, NODE_DISK_ERROR)))
            return d;
    }
    return NULL;
}

/* Adds the cause: preferably a daemon that needs attention, then one that is catching up, and otherwise the layout. */
static void describe_cause(const struct topology *t, const struct critical *c, struct tolerance *v)
{
    const struct daemon *worst = NULL;
    unsigned voters = topology_outage(t).voters;
    bool moving = t->leader->pgs.moving > 0 || t->leader->replication.changing;

    for (const struct daemon *d = t->daemons; d < t->daemons + t->n_daemons; d++) {
        if (daemon_weakness(d) && (d->node ? c->data && d->votes : c->metadata) && (!worst || daemon_weakness(worst) == fault_catching_up))
            worst = d;
    }
    if (worst) {
        append(v, "%s %u %s", daemon_kind(worst), worst->id, daemon_weakness(worst));
        *(worst->node ? &v->node : &v->server) = worst->id;
        v->settling = daemon_weakness(worst) == fault_catching_up || t->leader->stores_unheard;
        v->action = v->settling ? "do not stop any machine until it has caught up" : "repair that first, and do not stop any other machine";
    } else if (c->divided) {
        struct weak_link link = topology_weakest_link(t, false);

        append(v, "%s", link.text);
        v->settling = !link.down;
        v->cause = PROBLEM_SERVER_LINK_DOWN;
        v->action = link.down ? "repair the network between them, and do not stop any machine until then"
                              : "this normally takes about a second; do not stop any machine until then";
    } else if (c->metadata && voters < 3) {
        append(v, "only %s", voters == 1 ? "one metadata server votes" : "two metadata servers vote");
        v->cause = PROBLEM_TOO_FEW_SERVERS;
        v->action = "run `tercet join HOST` on servers that have no metadata server until there are three, or use `tercet meta add` and "
                    "`tercet meta promote`";
    } else if (c->metadata) {
        append(v, "too many metadata servers run on the same machine");
        v->action = "move the metadata servers to separate machines with `tercet meta add`, `promote` and `remove`";
    } else if (!c->replicas) {
        describe_holders(t, v);
    } else if (t->replaced && !moving && storage_machines(t) < t->n) {
        append(v, "replicas are missing, and too few servers have a storage node");
        v->cause = PROBLEM_PGS_DEGRADED;
        v->action = join_action(t, "run `tercet join HOST DIR` on a server that has no storage node");
    } else if (t->replaced || moving) {
        append(v, "replicas are being rebuilt or moved");
        v->settling = true;
        v->cause = PROBLEM_PGS_MOVING;
        v->action = "do not stop any machine until that has finished";
    } else if (failed_node(t)) {
        v->node = failed_node(t)->id;
        append(v, "the replicas of storage node %u, which %s, are on machines that have another", v->node, failed_node(t)->fault);
        v->action = "repair that first, and do not stop any other machine";
    } else if (storage_machines(t) < t->n) {
        append(v, "some placement groups have several replicas on one machine");
        v->action = join_action(t, "run `tercet join HOST DIR` on a server that has no storage node in service");
    } else {
        append(v, "some placement groups %s several replicas on one machine", t->sets ? "have" : "may have");
        v->cause = PROBLEM_ZONES_MISSING;
        v->action = "make sure that every server has free space, and give the storage nodes of each server the same `zone` in the "
                    "configuration";
    }
}

/* Marks all daemons on the machines of @zone as stopped. Returns whether those are several machines. */
static bool stop_zone(struct topology *t, const char *zone)
{
    unsigned machines = 0;

    for (uint32_t k = 0; k < t->n_daemons; k++)
        t->daemons[k].stopped = false;
    for (uint32_t i = t->n_servers; i < t->n_daemons; i++) {
        if (t->daemons[i].stopped || strcmp(t->daemons[i].node->zone, zone) != 0)
            continue;
        machines++;
        for (uint32_t k = 0; k < t->n_daemons; k++)
            t->daemons[k].stopped = t->daemons[k].stopped || strcmp(t->daemons[k].machine, t->daemons[i].machine) == 0;
    }
    return machines > 1;
}

/* Where zones are larger than machines, such as racks, the verdict also says whether any one of them can fail. */
static void judge_zones(struct topology *t, struct tolerance *v)
{
    bool any = false;

    for (uint32_t i = t->n_servers; i < t->n_daemons; i++) {
        const char *zone = t->daemons[i].node->zone;
        struct outage o;
        char *quoted;

        if (!zone[0] || !topology_first_of_zone(t, i, false) || !stop_zone(t, zone))
            continue;
        any = true;
        o = topology_outage(t);
        if (!o.stops_metadata && !o.stops_data)
            continue;
        v->zone_at_risk = true;
        quoted = text_quote(zone, strlen(zone));
        append(v, ", but the failure of zone %s could leave %s without a quorum", quoted,
               o.stops_metadata ? "the metadata cluster" : o.pgs ? "some placement groups" : "some holder groups");
        free(quoted);
        return;
    }
    append(v, "%s", any ? ", and so can any one zone" : "");
}

static void judge(struct topology *t, struct tolerance *v)
{
    const char *metadata = metadata_by_design(t), *data = data_by_design(t);
    struct critical c;

    v->level = TOLERANCE_NOT_REDUNDANT;
    if (topology_on_one_machine(t, 0, t->n_daemons)) {
        append(v, "all daemons run on one machine");
        return;
    }
    c = find_critical(t, !metadata, !data);
    if (c.n) {
        v->level = TOLERANCE_AT_RISK;
        describe_risk(&c, v);
        describe_cause(t, &c, v);
    } else if (metadata || data) {
        append(v, "%s%s%s", metadata ? metadata : "", metadata && data ? " and " : "", data ? data : "");
    } else {
        v->level = TOLERANCE_ONE_MACHINE;
        append(v, "any one machine can fail");
        judge_zones(t, v);
    }
}

struct tolerance tolerance_of(const struct meta_status *leader, const struct tool_status *answers)
{
    struct tolerance v = {.level = TOLERANCE_UNAVAILABLE, .action = ""};
    const char *unavailable = topology_unavailable(leader), *gap = topology_gap(leader);
    struct topology t;

    if (unavailable) {
        append(&v, "%s", unavailable);
        v.action = "run `tercet status` for details";
        return v;
    }
    if (gap) {
        v.level = TOLERANCE_AT_RISK;
        append(&v, "fault tolerance is unknown, because the leader's status has no valid `%s`", gap);
        v.action = "run the version of `tercet` that the leader runs, and do not stop any machine until then";
        return v;
    }
    topology_init(&t, leader, answers, UINT64_MAX);
    judge(&t, &v);
    topology_fini(&t);
    return v;
}

const char *tolerance_name(enum tolerance_level level)
{
    static const char *const names[] = {"unavailable", "at_risk", "not_redundant", "one_machine"};

    return names[level];
}
