/* SPDX-License-Identifier: Apache-2.0 */
/* The checks of `tercet status` for storage classes (see report.h). report_storage.c has those for their holder groups. */
#include <inttypes.h>

#include "admin/class_outlook.h"
#include "admin/report.h"

#define SUGGEST_FROM_PERCENT 50

struct class_stall class_stall_of(const struct status_class *c)
{
    if (c->waits & STATUS_BIT(CLASS_WAIT_HOLDERS_FULL))
        return (struct class_stall){"its disks are full",
                                    "add disks of the kind that the class uses with `tercet join`, or delete files and " CURE_EMPTY_TRASH};
    if (c->waits & (STATUS_BIT(CLASS_WAIT_HOLDER_DOWN) | STATUS_BIT(CLASS_WAIT_NODE_DOWN)))
        return (struct class_stall){"a storage node is down or missing", "start or replace the storage nodes that are down"};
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

void report_classes(struct report *r)
{
    const struct meta_status *leader = r->leader;
    char size[16];

    if (leader->deletions_paused)
        problem_add(r, PROBLEM_DELETIONS_PAUSED, 0, "storage classes free no space of overwritten or moved data, because a restore or "
                    "recovery has paused that");
    STATUS_FOREACH(c, leader->classes) {
        if (c->stalled && c->id != CLASS_DEFAULT)
            problem_add(r, PROBLEM_MIGRATION_STALLED, 0, "%s cannot move into the class %s, because %s",
                        c->pending + c->recoding ? format_bytes(c->pending + c->recoding, size) : "data", c->name, class_stall_of(c).cause)
                ->cure = class_stall_of(c).action;
    }
    if (leader->unreadable_spans)
        problem_add(r, PROBLEM_STRIPES_UNREADABLE, 0, "reads of some files fail, because their stripes have lost too many fragments");
    if (leader->capacity.percent_full >= SUGGEST_FROM_PERCENT && class_would_help(leader))
        problem_add(r, PROBLEM_CLASSES_SUGGESTED, 0, "erasure coding could store idle data in less space than %u replicas", leader->n);
}
