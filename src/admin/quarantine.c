/* SPDX-License-Identifier: Apache-2.0 */
/* Implements quarantine.h. The node itself may be behind, because its rebuild can be waiting for the space that the files occupy. */
#include "admin/quarantine.h"

const char *quarantine_needed_because(const struct meta_status *leader, uint32_t node)
{
    if (!leader || leader->stores_unheard)
        return "the state of the storage nodes is not known yet";
    if (leader->pgs.unavailable)
        return "some placement groups have no quorum";
    if (leader->holder_groups.unavailable)
        return "some holder groups have too few nodes up";
    if (leader->unreadable_spans && !leader->losses_acknowledged)
        return "some stripes have lost too many fragments";
    STATUS_FOREACH(p, leader->protection.problems) {
        if (p->code == PROBLEM_NODE_LACKS_FRAGMENTS)
            return "some fragments have not been rebuilt";
    }
    STATUS_FOREACH(n, leader->nodes) {
        if (n->state == NODE_REPLACED)
            continue;
        if ((n->scrub.unrepaired && !status_corruption_is_acknowledged(leader, n)) || node_has_flag(n, NODE_INDEX_GAPS))
            return "some corrupt data has not been repaired";
        if (n->node != node && n->pgs && (n->state != NODE_UP || n->behind || node_has_flag(n, NODE_DISK_ERROR)))
            return "another storage node is down, failing or catching up";
    }
    return NULL;
}
