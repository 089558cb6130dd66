/* SPDX-License-Identifier: Apache-2.0 */
/* Implements class_needs.h by counting the nodes as the leader does for a drain (PROTOCOL 23.3). */
#include "admin/class_needs.h"

#include "common/base/units.h"
#include "common/env/resolver.h"
#include "common/status/holder_sets.h"
#include "common/wire/classes.h"

static bool fits(const struct status_node *n, const char *disks)
{
    return !*disks || strcmp(n->kind, disks) == 0;
}

static bool remains(const struct status_node *n, const struct departure *d, const char *disks)
{
    const unsigned unfit = STATUS_BIT(NODE_FULL) | STATUS_BIT(NODE_NEARLY_FULL) | STATUS_BIT(NODE_DISK_ERROR);

    return n->state == NODE_UP && n->admin == ADMIN_IN && !(n->flags & unfit) && fits(n, disks) && !d->leaves(n, d->arg);
}

/* Counts the nodes that remain for @disks, but at most @per_host on each server. */
static uint32_t count_remaining(const struct meta_status *leader, const struct departure *d, const char *disks, uint32_t per_host)
{
    uint32_t count = 0;

    STATUS_FOREACH(n, leader->nodes) {
        uint32_t before = 0;

        for (const struct status_node *other = leader->nodes.items; per_host != UINT32_MAX && other < n; other++)
            before += endpoint_same_host(other->endpoint, n->endpoint) && remains(other, d, disks);
        count += before < per_host && remains(n, d, disks);
    }
    return count;
}

/* Whether a group has the node. @table is the layout's element of `holder_sets`, or NULL for the placement table. */
static bool is_member(const struct meta_status *leader, const struct status_node *n, const struct status_layout *l, const char *table)
{
    struct holder_set set;

    if (!table)
        return n->pgs > n->holder_groups;
    while (holder_set_read(&table, leader, l, &set)) {
        for (uint32_t i = 0; i < set.n; i++) {
            if (leader->holder_sets.nodes.items[set.members[i]] == n->node)
                return true;
        }
    }
    return false;
}

static char *table_needs(const struct meta_status *leader, const struct departure *d, const struct status_layout *l, const char *table)
{
    const char *whose = l->closed ? "an earlier layout of " : "", *owner = *l->name ? "the class " : "a removed class", *disks = l->disks;
    const uint32_t width = l->k + l->m, per_host = table ? l->m : 1;
    bool affected = false;
    uint32_t left;

    STATUS_FOREACH(n, leader->nodes) {
        if (d->leaves(n, d->arg) && !(l->closed && n->state == NODE_DOWN))
            affected = affected || fits(n, disks) || is_member(leader, n, l, table);
    }
    if (!affected)
        return NULL;
    left = count_remaining(leader, d, disks, UINT32_MAX);
    if (left < width)
        return tc_asprintf("%s%s%s needs %u %s nodes, and only %u would remain", whose, owner, l->name, width, *disks ? disks : "storage",
                           left);
    if (d->spread && count_remaining(leader, d, disks, per_host) < width)
        return tc_asprintf("%s%s%s needs %u %s nodes with at most %u on each server, and too few servers would remain", whose, owner,
                           l->name, width, *disks ? disks : "storage", per_host);
    return NULL;
}

/*
 * Returns a lower bound for the space that the layouts on the disks of @of would lack. A node takes at most one fragment of each stripe,
 * however large it is. A node that is down or failing may always leave, because every fragment that moves is then a gain.
 */
static uint64_t missing_bytes(const struct meta_status *leader, const struct departure *d, const struct status_layout *of)
{
    uint64_t needed = 0, per_node = 0;
    bool moves = false;

    STATUS_FOREACH(l, leader->layouts) {
        const uint64_t width = (uint64_t)l->k + l->m, share = width && strcmp(l->disks, of->disks) == 0 ? l->stored / width : 0;

        per_node += share;
        needed += share * width;
    }
    STATUS_FOREACH(n, leader->nodes) {
        const bool sound = n->state == NODE_UP && !(n->flags & STATUS_BIT(NODE_DISK_ERROR)) && n->smart != SMART_FAILING;

        if (d->leaves(n, d->arg))
            moves = moves || (sound && n->fragment_bytes && fits(n, of->disks));
        else if (n->state == NODE_UP && n->admin != ADMIN_DRAIN && fits(n, of->disks))
            needed -= MIN(needed, MIN(per_node, n->free + n->fragment_bytes));
    }
    return moves && count_remaining(leader, d, of->disks, UINT32_MAX) >= of->k + of->m ? needed : 0;
}

char *class_lacks_space(const struct meta_status *leader, const struct departure *d)
{
    char size[16];

    STATUS_FOREACH(l, leader->layouts) {
        const uint64_t missing = l->stored && *l->name ? missing_bytes(leader, d, l) : 0;

        if (missing)
            return tc_asprintf("the class %s would lack at least %s of disk space", l->name, format_bytes(missing, size));
    }
    return NULL;
}

char *class_needs(const struct meta_status *leader, const struct departure *d)
{
    const struct status_layout replicas = {.name = CLASS_DEFAULT_NAME, .k = 1, .m = leader->n - 1, .disks = leader->default_disks};
    char *reason = *replicas.disks ? table_needs(leader, d, &replicas, NULL) : NULL;

    for (size_t i = 0; !reason && i < MIN(leader->layouts.n, leader->holder_sets.tables.n); i++)
        reason = table_needs(leader, d, &leader->layouts.items[i], leader->holder_sets.tables.items[i]);
    return reason ? reason : class_lacks_space(leader, d);
}
