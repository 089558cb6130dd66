/* SPDX-License-Identifier: Apache-2.0 */
/* Implements class_needs.h by judging the nodes as the leader does for a drain (PROTOCOL 6.14 and 23.3). */
#include "admin/class_needs.h"

#include "admin/report.h"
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

uint32_t class_takers(const struct meta_status *leader, const struct departure *d, const char *disks)
{
    uint32_t count = 0;

    STATUS_FOREACH(n, leader->nodes)
        count += remains(n, d, disks);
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

/* Returns words such as "the class archive", which the caller frees. */
static char *table_name(const struct status_layout *l)
{
    return tc_asprintf("%s%s%s", l->closed ? "an earlier layout of " : "", *l->name ? "the class " : "a removed class", l->name);
}

static char *table_needs(const struct meta_status *leader, const struct departure *d, const struct status_layout *l, const char *table)
{
    const uint32_t width = l->k + l->m, left = class_takers(leader, d, l->disks);
    bool affected = false;
    char *name, *text;

    STATUS_FOREACH(n, leader->nodes) {
        if (d->leaves(n, d->arg) && !(l->closed && n->state == NODE_DOWN))
            affected = affected || fits(n, l->disks) || is_member(leader, n, l, table);
    }
    if (!affected || left >= width)
        return NULL;
    name = table_name(l);
    text = tc_asprintf("%s needs %u %s nodes, and only %u would remain", name, width, *l->disks ? l->disks : "storage", left);
    free(name);
    return text;
}

/* ---- Promises ---- */

/* The nodes of a server that leaves are also counted by their host if they have no zone. The caller frees the array. */
static struct domains *label_nodes(const struct meta_status *leader, const struct departure *d, bool merged)
{
    struct site *sites = tc_calloc(leader->nodes.n + 1, sizeof(*sites));
    struct domains *labels = tc_calloc(leader->nodes.n + 1, sizeof(*labels));
    char (*hosts)[HOST_MAX_BYTES] = tc_calloc(leader->nodes.n + 1, sizeof(*hosts));

    for (size_t i = 0; i < leader->nodes.n; i++) {
        const struct status_node *n = &leader->nodes.items[i];

        sites[i] = (struct site){*n->zone || !d->spread ? n->zone : report_host(n->endpoint, hosts[i]), n->endpoint, n->shared_device};
        if (merged && d->leaves(n, d->arg))
            sites[i].device = UINT64_MAX;
    }
    domains_find(sites, (uint32_t)leader->nodes.n, labels);
    free(sites);
    free(hosts);
    return labels;
}

enum change { UNCHANGED, DEPARTED, MERGED };

/* The most that the table can survive after the @change to the nodes of @d. With @at_once, others count only if they can take data. */
static struct survival best_case(const struct meta_status *leader, const struct departure *d, const struct status_layout *l,
                                 const char *table, enum change change, bool at_once)
{
    struct domains *labels = label_nodes(leader, d, change == MERGED);
    struct survival best;
    uint32_t count = 0;

    for (size_t i = 0; i < leader->nodes.n; i++) {
        const struct status_node *n = &leader->nodes.items[i];
        const bool leaves = d->leaves(n, d->arg), stays = at_once ? remains(n, d, "") : !leaves && n->admin != ADMIN_DRAIN;
        const bool holds = table ? is_member(leader, n, l, table) : leaves && (n->chunks || is_member(leader, n, l, NULL));

        if ((stays || (leaves && change != DEPARTED)) && (fits(n, l->disks) || holds))
            labels[count++] = labels[i];
    }
    best = survival_best(labels, count, l->k + l->m, l->k);
    best.disks = table ? best.disks : best.machines;
    free(labels);
    return best;
}

static void weigh_table(const struct meta_status *leader, const struct departure *d, const struct status_layout *l, const char *table,
                        enum change change, bool at_once, struct weakening *worst)
{
    const struct survival before = best_case(leader, d, l, table, UNCHANGED, at_once);
    const struct survival after = best_case(leader, d, l, table, change, at_once);
    const struct survival promised = !table ? before : l->promised.present ? survival_from_status(&l->promised) : survival_uniform(1);
    const struct survival owed = survival_min(before, promised);
    /* A confirmation lowers a promise only to what all remaining nodes allow, so it ends no wait for those that cannot take data now. */
    const struct survival least = at_once ? best_case(leader, d, l, table, change, false) : survival_uniform(d->accepts - 1);
    const enum domain_level level = survival_shortfall(after, survival_min(owed, least));
    char *name;

    if (level == DOMAIN_LEVELS || (worst->text && worst->survived <= survival_level(after, level)))
        return;
    free(worst->text);
    name = table ? table_name(l) : tc_strdup("replicated data");
    worst->survived = survival_level(after, level);
    worst->text = tc_asprintf("%s would survive the loss of %u %s%s instead of %u", name, worst->survived, domain_level_name(level),
                              plural(worst->survived), survival_level(owed, level));
    free(name);
}

static struct status_layout replicas_of(const struct meta_status *leader)
{
    return (struct status_layout){.name = CLASS_DEFAULT_NAME, .k = 1, .m = leader->n - 1, .disks = leader->default_disks};
}

static struct weakening weigh_tables(const struct meta_status *leader, const struct departure *d, enum change change, bool at_once)
{
    const struct status_layout replicas = replicas_of(leader);
    struct weakening worst = {0};

    if (!holder_sets_valid(leader) || leader->n < 1 || leader->n > PG_VOTERS_MAX)
        return worst;
    for (size_t i = 0; i < leader->layouts.n; i++) {
        if (*leader->holder_sets.tables.items[i]) /* Only then has its code been checked. */
            weigh_table(leader, d, &leader->layouts.items[i], leader->holder_sets.tables.items[i], change, at_once, &worst);
    }
    weigh_table(leader, d, &replicas, NULL, change, at_once, &worst);
    return worst;
}

struct weakening class_weakening(const struct meta_status *leader, const struct departure *d)
{
    return weigh_tables(leader, d, DEPARTED, false);
}

struct weakening class_weakening_at_once(const struct meta_status *leader, const struct departure *d)
{
    return weigh_tables(leader, d, DEPARTED, true);
}

struct weakening class_weakening_by_device(const struct meta_status *leader, const struct departure *d)
{
    return weigh_tables(leader, d, MERGED, false);
}

/* ---- Space ---- */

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
    return moves && class_takers(leader, d, of->disks) >= of->k + of->m ? needed : 0;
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
    const struct status_layout replicas = replicas_of(leader);
    char *reason = *replicas.disks ? table_needs(leader, d, &replicas, NULL) : NULL;

    for (size_t i = 0; !reason && i < MIN(leader->layouts.n, leader->holder_sets.tables.n); i++)
        reason = table_needs(leader, d, &leader->layouts.items[i], leader->holder_sets.tables.items[i]);
    return reason ? reason : class_lacks_space(leader, d);
}
