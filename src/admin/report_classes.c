/* SPDX-License-Identifier: Apache-2.0 */
/* The checks of `tercet status` for storage classes (see report.h). report_storage.c has those for their holder groups. */
#include <inttypes.h>

#include "admin/class_outlook.h"
#include "admin/report.h"
#include "common/wire/survival.h"

#define SUGGEST_FROM_PERCENT 50
#define WARN_FROM_PERCENT 85 /* as for the cluster */

struct class_stall class_stall_of(const struct status_class *c)
{
    if (c->waits & STATUS_BIT(CLASS_WAIT_HOLDERS_FULL))
        return (struct class_stall){"its disks are full", CURE_CLASS_DISKS};
    if (c->waits & (STATUS_BIT(CLASS_WAIT_HOLDER_DOWN) | STATUS_BIT(CLASS_WAIT_NODE_DOWN)))
        return (struct class_stall){"a storage node is down or missing", CURE_NODES_DOWN};
    if (c->waits & STATUS_BIT(CLASS_WAIT_CROWDED))
        return (struct class_stall){"it would survive fewer failures there than the class promises", CURE_SPREAD};
    if (c->waits & STATUS_BIT(CLASS_WAIT_TRANSITION))
        return (struct class_stall){"its groups are moving", "no action is needed; it continues when they have moved"};
    if (c->waits & STATUS_BIT(CLASS_WAIT_PAUSED))
        return (struct class_stall){"deletions are paused", CURE_CLASS_RESUME};
    return (struct class_stall){"the storage nodes cannot complete its stripes",
                                "resolve the other problems, run `tercet damaged`, and check the logs of the storage nodes"};
}

uint64_t class_saved_bytes(const struct meta_status *leader, const struct status_class *c)
{
    const uint64_t as_replicas = c->id == CLASS_DEFAULT ? 0 : c->logical * leader->n;

    return as_replicas - MIN(as_replicas, c->stored);
}

/* The cluster's fill level covers only the disks of the class `default`. A class also has less free space while a node is missing. */
static void check_fill(struct report *r, const struct status_class *c)
{
    const struct meta_status *leader = r->leader;
    const double percent = c->usable && c->has.free ? 100 - 100 * (double)c->free / (double)c->usable : 0;
    const bool fills_cluster = (c->waits & STATUS_BIT(CLASS_WAIT_HOLDERS_FULL)) && c->pending >= leader->capacity.excess;
    enum severity severity = SEVERITY_WARNING;
    struct status_problem *p;
    char size[16];

    if (percent < WARN_FROM_PERCENT || !*leader->default_disks || strcmp(c->disks, leader->default_disks) == 0 ||
        leader->holder_groups.healthy != leader->holder_groups.total)
        return;
    STATUS_FOREACH(q, r->problems) {
        if (fills_cluster && q->code == PROBLEM_CLUSTER_FULL && !q->subject.name) {
            severity = q->severity;
            r->class_fills_cluster = c->name;
        }
    }
    p = problem_add(r, PROBLEM_CLUSTER_FULL, 0, "the class %s is %.0f%% full, with %s available", c->name, percent,
                    format_bytes(c->free, size));
    p->subject.name = c->name;
    p->severity = severity;
    p->cure = report_class_disks(r, c);
}

/* Nodes that are down are reported separately, so this is about where the fragments are. */
static void check_promise(struct report *r, const struct status_layout *l, bool down)
{
    const struct survival survives = survival_from_status(&l->survives), promised = survival_from_status(&l->promised);
    const enum domain_level level = survival_shortfall(survives, promised);
    const uint32_t survived = survival_level(survives, level);
    const char *spread = down ? NULL : report_spread_disks(r, l);
    struct status_problem *p;

    if (!l->survives.present || level == DOMAIN_LEVELS || !*l->name || (l->closed && l->has.stored && !l->stored))
        return;
    p = problem_add(r, PROBLEM_CLASS_CROWDED, 0, "%sthe class %s survives the loss of %u %s%s instead of %u, because too many fragments "
                    "share one%s; until they are spread, data keeps its replicas and drains wait",
                    l->closed ? "the earlier code of " : "", l->name, survived, domain_level_name(level), plural(survived),
                    survival_level(promised, level), level == DOMAIN_DISK ? ", or one fast device" : "");
    if (r->leader->holder_groups.moving && !down)
        p->cure = "no action is needed while its holder groups are moving; do not stop any machine until then";
    else
        p->cure = report_text(r, "%s%s; or accept it with `tercet class edit %s --survive=%u`",
                              down ? CURE_NODES_DOWN ", and " : "", spread ? spread : CURE_SPREAD, l->name, survived);
}

void report_classes(struct report *r)
{
    const struct meta_status *leader = r->leader;
    bool down = false;
    char size[16];

    STATUS_FOREACH(n, leader->nodes)
        down = down || n->state == NODE_DOWN || n->state == NODE_SUSPECT;
    if (leader->deletions_paused)
        problem_add(r, PROBLEM_DELETIONS_PAUSED, 0, "storage classes free no space of overwritten or moved data, because a restore or "
                    "recovery has paused that")
            ->cure = down ? "start or remove the storage nodes that are down, " CURE_CLASS_RESUME : CURE_CLASS_RESUME;
    if (leader->layouts.n && class_zones_hide_a_machine(leader))
        problem_add(r, PROBLEM_ZONES_MISSING, 0, "storage classes may put too many fragments on one machine, because its storage nodes "
                    "are not in one zone");
    STATUS_FOREACH(l, leader->layouts)
        check_promise(r, l, down);
    STATUS_FOREACH(c, leader->classes) {
        check_fill(r, c);
        if (c->stalled && c->id != CLASS_DEFAULT)
            problem_add(r, PROBLEM_MIGRATION_STALLED, 0, "%s cannot move into the class %s, because %s",
                        c->pending + c->recoding ? format_bytes(c->pending + c->recoding, size) : "data", c->name, class_stall_of(c).cause)
                ->cure = c->waits & STATUS_BIT(CLASS_WAIT_HOLDERS_FULL) ? report_class_disks(r, c) : class_stall_of(c).action;
    }
    if (leader->placement.spilling)
        problem_add(r, PROBLEM_REPLICAS_SPILLED, 0, "replicas use all kinds of disk, because a class cannot take their data off the %s "
                    "nodes; if a server's only remaining disk fills up, new data has one replica less", leader->default_disks);
    if (leader->unreadable_spans && !leader->losses_acknowledged)
        problem_add(r, PROBLEM_STRIPES_UNREADABLE, 0, "reads of some files fail, because their stripes have lost too many fragments");
    if (leader->capacity.percent_full >= SUGGEST_FROM_PERCENT && class_would_help(leader))
        problem_add(r, PROBLEM_CLASSES_SUGGESTED, 0, "erasure coding could store idle data in less space than %u replicas", leader->n);
}
