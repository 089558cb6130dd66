/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The checks of `tercet status` for a shortage of space (report.h). From the leader's status, it reports a cluster that is nearly full,
 * storage nodes that are short of space or inodes, placement groups that a full disk has left degraded, and space that is stranded because
 * the other replicas would not fit.
 *
 * Each problem comes with a suggested action, such as which disks to add to which hosts or how much to delete. The simulator follows these
 * sentences literally (tests/sim/programs/life_main.c), so each of the alternatives in a suggestion must be enough by itself.
 */
#include <inttypes.h>

#include "admin/quarantine.h"
#include "admin/report.h"
#include "common/wire/classes.h"

#define DISKS_NAMED 8
#define FILL_TARGET 0.70 /* as for the cluster */

/* Names a disk beside node @n, with @usable bytes left after the filesystem's overhead, the node's reserved space and its journal. */
static const char *disk_beside(struct report *r, const struct status_node *n, uint64_t usable)
{
    char machine[MACHINE_NAME_SIZE] = "", size[16];

    if (n)
        tolerance_machine_of(r->leader, n->endpoint, n->machine, machine);
    (void)format_bytes(usable + usable / 10 + MIN(usable / 2 + (UINT64_C(32) << 20), UINT64_C(400) << 20), size);
    return report_text(r, "%s to %s", size, machine);
}

/* Disks of another kind would take no replicas. */
static const char *disks_for_replicas(const struct report *r, bool several)
{
    if (strcmp(r->leader->default_disks, disk_kind_name(DISK_SSD)) == 0)
        return several ? "SSDs" : "an SSD";
    if (strcmp(r->leader->default_disks, disk_kind_name(DISK_HDD)) == 0)
        return several ? "hard disks" : "a hard disk";
    return several ? "disks" : "a disk";
}

/* For example, "2.0 TiB to m1 and 1.0 TiB to m2". */
static const char *list_disks(struct report *r, const struct status_growth *growth)
{
    const struct status_disk *disks = growth->disks.items;
    const size_t n = growth->disks.n;
    const char *text = "";

    for (size_t i = 0; i < MIN(n, (size_t)DISKS_NAMED); i++)
        text = report_text(r, "%s%s%s", text, i == 0 ? "" : i + 1 == n ? " and " : ", ",
                           disk_beside(r, status_find_node(r->leader, disks[i].beside), disks[i].bytes));
    return n > DISKS_NAMED ? report_text(r, "%s and %zu more", text, n - DISKS_NAMED) : text;
}

/* For example, "add disks of at least 2.0 TiB to m1 and 1.0 TiB to m2 with `tercet join`". */
static const char *growth_action(struct report *r, const struct status_growth *growth)
{
    const size_t n = growth->disks.n;
    const char *text = report_text(r, "add %s of at least %s%s", disks_for_replicas(r, n != 1), list_disks(r, growth),
                                   n > DISKS_NAMED ? " (listed by --json)" : "");

    if (growth->new_servers)
        text = report_text(r, "%s (or to %s)", text, n == 1 ? "a new server" : "as many new servers");
    return report_text(r, "%s with `tercet join`", text);
}

struct class_server {
    char name[MACHINE_NAME_SIZE];
    uint32_t node;
    double groups, usable, taken;
};

/* Adds up the running nodes of one @kind for each server, and returns the number of those. @out has room for one more than all nodes. */
static unsigned find_class_servers(const struct meta_status *leader, const char *kind, struct class_server *out)
{
    unsigned n = 0;

    STATUS_FOREACH(node, leader->nodes) {
        struct class_server *at = out;

        if (node->state != NODE_UP || strcmp(node->kind, kind) != 0 || (node->admin == ADMIN_DRAIN && !node->holder_groups))
            continue;
        tolerance_machine_of(leader, node->endpoint, node->machine, out[n].name);
        while (strcmp(at->name, out[n].name) != 0)
            at++;
        n += at == &out[n];
        at->node = node->node;
        at->groups += (double)node->holder_groups;
        at->usable += node->admin == ADMIN_DRAIN ? 0 : (double)node->usable;
        at->taken += (double)(node->usable - MIN(node->usable, node->free));
    }
    return n;
}

/*
 * Each server must be able to keep its share of the fragments, including those of the data that is waiting to move into the class. If
 * every stripe needs every server, the shares are equal, and the fullest server shows how much the others lack.
 */
const char *report_class_disks(struct report *r, const struct status_class *c)
{
    struct class_server *servers;
    struct status_growth growth = {0};
    double groups = 0, bytes = 0, most = 0;
    unsigned n;

    if (!c->k || !*c->disks || !*r->leader->default_disks || strcmp(c->disks, r->leader->default_disks) == 0)
        return CURE_CLASS_DISKS;
    servers = status_keep(&r->pool, tc_calloc(r->leader->nodes.n + 1, sizeof(*servers)));
    n = find_class_servers(r->leader, c->disks, servers);
    for (const struct class_server *s = servers; s < servers + n; s++) {
        groups += s->groups;
        bytes += s->taken;
        most = MAX(most, s->taken);
    }
    bytes = n <= c->k + c->m ? most * n : bytes;
    bytes += (double)c->pending * (c->logical ? (double)c->stored / (double)c->logical : (double)(c->k + c->m) / c->k);
    for (const struct class_server *s = servers; s < servers + n && groups > 0; s++) {
        const double share = n <= c->k + c->m ? 1.0 / n : s->groups / groups, lacking = bytes * share / FILL_TARGET - s->usable;
        const unsigned disks = MAX((unsigned)((c->k + c->m) * share + 0.4), 1u); /* A disk takes one fragment of a stripe. */

        for (unsigned i = 0; i < disks && lacking > s->usable / 100; i++)
            *STATUS_APPEND(&r->pool, growth.disks) = (struct status_disk){.beside = s->node,
                                                                          .bytes = (uint64_t)MIN(lacking / disks, 0x1p62)};
    }
    return growth.disks.n ? report_text(r, CURE_CLASS_DISKS_START ", of at least %s," CURE_CLASS_DISKS_END, list_disks(r, &growth))
                          : CURE_CLASS_DISKS;
}

static int by_groups(const void *a, const void *b)
{
    const double x = ((const struct class_server *)a)->groups, y = ((const struct class_server *)b)->groups;

    return (x > y) - (x < y);
}

/* The new disks alone can take what the crowded servers have beyond their share, whatever free space the others have left. */
const char *report_spread_disks(struct report *r, const struct status_layout *l)
{
    struct class_server *servers;
    struct status_growth growth = {0};
    double groups = 0, bytes = 0, excess = 0, share;
    unsigned n, per_server;

    if (!l->m || !*l->disks || !*r->leader->default_disks || strcmp(l->disks, r->leader->default_disks) == 0)
        return NULL;
    servers = status_keep(&r->pool, tc_calloc(r->leader->nodes.n + 1, sizeof(*servers)));
    n = find_class_servers(r->leader, l->disks, servers);
    qsort(servers, n, sizeof(*servers), by_groups);
    for (const struct class_server *s = servers; s < servers + n; s++) {
        groups += s->groups;
        bytes += s->taken;
    }
    per_server = MAX(l->m / MAX(survival_level(survival_from_status(&l->promised), DOMAIN_ZONE), 1u), 1u);
    share = groups * per_server / (l->k + l->m);
    for (const struct class_server *s = servers; s < servers + n; s++)
        excess += MAX(s->groups - share, 0.0);
    for (const struct class_server *s = servers; s < servers + n && s->groups < share && excess >= 1; s++) {
        const double taken_over = MIN(excess, share - s->groups), size = bytes * taken_over / groups / FILL_TARGET;

        *STATUS_APPEND(&r->pool, growth.disks) = (struct status_disk){.beside = s->node, .bytes = (uint64_t)MIN(size, 0x1p62)};
        excess -= taken_over;
    }
    return growth.disks.n && excess < 1 ? report_text(r, "to spread the fragments, " CURE_CLASS_DISKS_START ", of at least %s, with "
                                                      "`tercet join`", list_disks(r, &growth))
                                        : NULL;
}

/* Whether so many nodes are full or down that some write finds no quorum. */
static bool writes_fail(const struct meta_status *leader)
{
    unsigned full = 0;

    if (leader->pgs.has.full)
        return leader->pgs.full > 0;
    STATUS_FOREACH(n, leader->nodes) /* An older leader does not count such groups. */
        full += node_has_flag(n, NODE_FULL) || n->state == NODE_DOWN;
    return full + leader->w > leader->n;
}

static void check_fill(struct report *r, const struct status_capacity *c)
{
    struct status_problem *p;
    char size[16];

    if (!c->to_relieve.present)
        return;
    p = problem_add(r, PROBLEM_CLUSTER_FULL, 0, "the cluster is %" PRIu64 "%% full, with %s available", c->percent_full,
                    format_bytes(c->available, size));
    p->severity = writes_fail(r->leader) ? SEVERITY_ERROR : SEVERITY_WARNING;
    p->cure = report_text(r, "%s, or delete at least %s of files%s and then " CURE_EMPTY_TRASH, growth_action(r, &c->to_relieve),
                          format_bytes(c->excess, size),
                          r->leader->snapshots.count ? " and the snapshots that contain them (`tercet snapshot list --all`)" : "");
}

/* The space that is stranded only while a node is down is no reason to buy disks. */
static void check_stranded(struct report *r, const struct status_capacity *c)
{
    struct status_problem *p;
    char size[16];

    if (c->stranded < c->usable / 10 || !c->to_use_stranded.disks.n)
        return;
    STATUS_FOREACH(n, r->leader->nodes) {
        if (n->state == NODE_DOWN)
            return;
    }
    p = problem_add(r, PROBLEM_SPACE_STRANDED, 0, "%s of disk space is stranded, because there is no space for the other replicas",
                    format_bytes(c->stranded, size));
    p->cure = report_text(r, "to raise the usable capacity to %s, %s", format_bytes(c->to_use_stranded.usable, size),
                          growth_action(r, &c->to_use_stranded));
}

static bool only_holds_fragments(const struct status_node *n)
{
    return n->holder_groups && n->pgs == n->holder_groups;
}

static const char *holder_action(struct report *r, const struct status_node *n)
{
    STATUS_FOREACH(c, r->leader->classes) {
        if (c->id != CLASS_DEFAULT && strcmp(c->disks, n->kind) == 0)
            return report_class_disks(r, c);
    }
    return CURE_CLASS_DISKS;
}

/* The cluster's figures count quarantined files as free space. Such a node needs that space, but the files are kept while it is behind. */
static bool full_node_is_behind(const struct meta_status *leader, const struct status_node *except)
{
    STATUS_FOREACH(n, leader->nodes) {
        if (n != except && n->state == NODE_UP && n->pgs && n->behind && node_has_flag(n, NODE_FULL))
            return true;
    }
    return false;
}

static const char *node_action(struct report *r, const struct status_node *n)
{
    const char *text;
    char size[16];

    if (n->scrub.aside && !quarantine_needed_because(r->leader, n->node))
        text = report_text(r, "delete its %s of quarantined files with `tercet clean node %u`", format_bytes(n->scrub.aside_bytes, size),
                           n->node);
    else if (n->scrub.aside && !r->leader->capacity.to_relieve.present && full_node_is_behind(r->leader, n))
        text = report_text(r, "its quarantined files are needed until the full nodes have caught up, so add %s of at least %s with "
                           "`tercet join`", disks_for_replicas(r, false), disk_beside(r, n, MIN(n->scrub.aside_bytes, n->capacity)));
    else if (n->scrub.aside && !r->leader->capacity.to_relieve.present)
        text = "resolve the other problems, so that its quarantined files can be deleted";
    else if (node_has_flag(n, NODE_FAST_DEVICE_LOW))
        text = report_text(r, "free up space on that device, or run `tercet node fast %u DIR` on its server with a larger one", n->node);
    else if (!r->leader->capacity.has.usable || n->state == NODE_DOWN)
        text = CURE_NODE_DISK;
    else if (n->admin == ADMIN_DRAIN)
        text = "complete its drain";
    else if (n->crowded)
        text = report_text(r, "Tercet can use only %s of this disk, so remove any other data from it, or add a disk of at least %s and run "
                           "`tercet node drain %u`", format_bytes(n->usable, size), disk_beside(r, n, n->usable + n->usable / 2), n->node);
    else if (only_holds_fragments(n) && !n->leaving)
        text = holder_action(r, n);
    else if (r->leader->capacity.to_relieve.present)
        text = CURE_AS_FOR_CLUSTER;
    else if (r->leader->trash.names && (r->leader->placement.idle || r->leader->placement.stuck))
        text = CURE_EMPTY_TRASH ", which otherwise gives way only to new writes, or add a disk with `tercet join`";
    else
        return "no action is needed; data is being moved to other nodes or deleted";
    return node_has_flag(n, NODE_FEW_FILES) ? report_text(r, "%s; give new filesystems more inodes (`mkfs.ext4 -i 16384`)", text) : text;
}

static void check_node(struct report *r, const struct status_node *n)
{
    const bool full = node_has_flag(n, NODE_FULL), inodes = node_has_flag(n, NODE_FEW_FILES);
    const bool takes_writes = full && n->state != NODE_DOWN && !only_holds_fragments(n), fail = takes_writes && writes_fail(r->leader);
    struct status_problem *p;

    if ((!full && !node_has_flag(n, NODE_NEARLY_FULL)) || (n->admin == ADMIN_DRAIN && !n->pgs))
        return;
    p = problem_add(r, full ? PROBLEM_NODE_FULL : PROBLEM_NODE_NEARLY_FULL, n->node, "the %s of storage node %u (%s) %s",
                    node_has_flag(n, NODE_FAST_DEVICE_LOW) ? "fast device" : "disk", n->node, n->endpoint,
                    inodes ? (full ? "has no inodes left" : "has few inodes left") : (full ? "is full" : "is nearly full"));
    p->severity = fail ? SEVERITY_ERROR : SEVERITY_WARNING;
    p->cure = report_text(r, "%s%s", node_action(r, n),
                          fail ? "; until then, writes fail with ENOSPC" : takes_writes ? "; writes continue on the other nodes" : "");
}

void report_space(struct report *r)
{
    const struct status_pg_counts *pgs = &r->leader->pgs;

    check_fill(r, &r->leader->capacity);
    STATUS_FOREACH(n, r->leader->nodes)
        check_node(r, n);
    if (pgs->incomplete)
        problem_add(r, PROBLEM_PGS_INCOMPLETE, 0, "%" PRIu64 " of %" PRIu64 " placement groups are degraded (a full disk may have missed "
                    "writes)", pgs->incomplete, pgs->total);
    check_stranded(r, &r->leader->capacity);
}
