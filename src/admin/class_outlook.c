/* SPDX-License-Identifier: Apache-2.0 */
/* Implements class_outlook.h. */
#include "admin/class_outlook.h"

#include "admin/status_documents.h"
#include "admin/tolerance.h"
#include "common/status/holder_sets.h"

const struct layout_shape class_codes[CLASS_CODES] = {{.k = 4, .m = 2}, {.k = 3, .m = 2}, {.k = 2, .m = 2}, {.k = 2, .m = 1}};

struct candidate {
    const struct class_candidate *planned;
    struct status_node_disk_list disks;
    const char *fast_device;
    char machine[MACHINE_NAME_SIZE];
    uint32_t domain; /* the index of one node of the failure domain that is being considered */
};

typedef bool fail_together_fn(const struct candidate *a, const struct candidate *b);

static bool same_zone(const struct candidate *a, const struct candidate *b)
{
    return a->planned->zone == b->planned->zone;
}

static bool same_machine(const struct candidate *a, const struct candidate *b)
{
    return strcmp(a->machine, b->machine) == 0;
}

static bool same_name(const char *a, const char *b)
{
    return a && b && *a && strcmp(a, b) == 0;
}

static bool share_a_device(const struct candidate *a, const struct candidate *b)
{
    if (a->planned->disk && a->planned->disk == b->planned->disk)
        return true;
    if (!same_machine(a, b))
        return false;
    STATUS_FOREACH(x, a->disks) {
        STATUS_FOREACH(y, b->disks) {
            if (same_name(x->device, y->device))
                return true;
        }
    }
    return same_name(a->fast_device, b->fast_device);
}

static void find_domains(struct candidate *nodes, uint32_t n, fail_together_fn *together)
{
    for (uint32_t i = 0; i < n; i++) {
        nodes[i].domain = i;
        for (uint32_t other = 0; other < i; other++) {
            const uint32_t merged = nodes[other].domain;

            if (merged == i || !together(&nodes[i], &nodes[other]))
                continue;
            for (uint32_t k = 0; k < i; k++)
                nodes[k].domain = nodes[k].domain == merged ? i : nodes[k].domain;
        }
    }
}

/* The most holders of one group that the planner may put into @domain. */
static uint32_t most_holders(const struct candidate *nodes, const struct class_preview_res *preview, uint32_t domain)
{
    const struct class_candidate *chosen[PG_VOTERS_MAX];
    uint32_t n = 0;

    for (uint32_t i = 0; i < preview->nodes.n && n < PG_VOTERS_MAX; i++) {
        uint32_t in_zone = 0, on_machine = 0;

        if (nodes[i].domain != domain)
            continue;
        for (uint32_t k = 0; k < n; k++) {
            in_zone += chosen[k]->zone == nodes[i].planned->zone;
            on_machine += chosen[k]->machine == nodes[i].planned->machine;
        }
        if (!preview->per_zone || (in_zone < preview->per_zone && on_machine < preview->per_machine))
            chosen[n++] = nodes[i].planned;
    }
    return n;
}

/* Lets the domains with the most holders fail first, until @parity fragments are lost. @with_holders[n] domains have n holders each. */
static struct failure_domains lose_largest_first(const uint32_t with_holders[PG_VOTERS_MAX + 1], uint32_t parity)
{
    struct failure_domains domains = {0};
    uint32_t lost = 0;

    for (uint32_t holders = PG_VOTERS_MAX; holders > 0; holders--) {
        for (uint32_t i = 0; i < with_holders[holders]; i++) {
            lost += holders;
            domains.count++;
            domains.survived += lost <= parity;
        }
    }
    return domains;
}

static struct failure_domains count_losses(const struct candidate *nodes, const struct class_preview_res *preview, uint32_t parity)
{
    uint32_t with_holders[PG_VOTERS_MAX + 1] = {0};

    for (uint32_t i = 0; i < preview->nodes.n; i++)
        with_holders[most_holders(nodes, preview, i)]++;
    return lose_largest_first(with_holders, parity);
}

static struct failure_domains judge(struct candidate *nodes, const struct class_preview_res *preview, uint32_t parity,
                                    fail_together_fn *together)
{
    struct class_preview_res if_equal = *preview;
    struct failure_domains domains;

    if_equal.per_zone = preview->tightest_per_zone;
    if_equal.per_machine = preview->tightest_per_machine;
    find_domains(nodes, preview->nodes.n, together);
    domains = count_losses(nodes, preview, parity);
    domains.survived_if_equal = MAX(domains.survived, count_losses(nodes, &if_equal, parity).survived);
    return domains;
}

static bool has_several_nodes_each(const struct candidate *nodes, uint32_t n)
{
    for (uint32_t i = 0; i < n; i++) {
        uint32_t beside = 0;

        for (uint32_t other = 0; other < n; other++)
            beside += same_machine(&nodes[i], &nodes[other]);
        if (beside < 2)
            return false;
    }
    return true;
}

struct class_outlook class_outlook_of(struct layout_shape shape, const struct class_preview_res *preview, const struct meta_status *leader)
{
    struct class_outlook o = {.shape = shape, .refusal = tc_error_from_wire(preview->refusal), .usable = preview->usable,
                              .nodes = preview->nodes.n, .replicas = preview->replicas};
    const uint32_t spare_replicas = leader->n - MAX(leader->w, leader->r), spare_voters = (MAX(leader_voters(leader), 1U) - 1) / 2;
    struct candidate *nodes = tc_calloc(o.nodes + 1, sizeof(*nodes));

    for (uint32_t i = 0; i < o.nodes; i++) {
        const struct status_node *node = status_find_store(leader, preview->nodes.items[i].store);

        nodes[i].planned = &preview->nodes.items[i];
        if (!node) { /* It has registered since the status was fetched. */
            o.refusal = -TC_E_AGAIN;
            continue;
        }
        nodes[i].disks = node->disks;
        nodes[i].fast_device = node->fast_device;
        tolerance_machine_of(leader, node->endpoint, node->machine, nodes[i].machine);
    }
    o.zones = judge(nodes, preview, shape.m, same_zone);
    o.machines = judge(nodes, preview, shape.m, same_machine);
    o.disks = judge(nodes, preview, shape.m, share_a_device);
    o.machines_down = MIN(o.machines.survived, MIN(spare_replicas, spare_voters));
    o.several_nodes_each = has_several_nodes_each(nodes, o.nodes);
    o.weaker_than_replicas = o.machines.survived + 1 < MIN(o.replicas, o.machines.count);
    o.needs_confirmation = o.disks.survived < 2;
    free(nodes);
    return o;
}

/* A code that needs every node is limited by the smallest, so a narrower one may hold more. A tenth is more than the sizes fluctuate. */
static bool is_larger_and_as_safe(const struct class_outlook *a, const struct class_outlook *b)
{
    return a->usable > b->usable + b->usable / 10 && a->shape.m >= b->shape.m && a->zones.survived >= b->zones.survived &&
           a->machines.survived >= b->machines.survived && a->disks.survived >= b->disks.survived;
}

/* Where every machine has several disks, capacity decides. Otherwise the code that survives the loss of the most machines is preferred. */
const struct class_outlook *class_suggest(const struct class_outlook outlooks[CLASS_CODES])
{
    const struct class_outlook *best = outlooks;

    for (const struct class_outlook *o = outlooks + 1; o < outlooks + CLASS_CODES; o++) {
        const bool suffices = best->several_nodes_each && best->machines.survived > 0;
        const bool safer = !suffices && o->machines.survived > best->machines.survived;

        if (best->refusal || (!o->refusal && (safer || is_larger_and_as_safe(o, best))))
            best = o;
    }
    return best;
}

/* How many machines a group can lose if it needs @k of its @n members. The machine of a member that does not count is empty. */
static uint32_t losses_survived(const char *const *machines, uint32_t n, uint32_t k)
{
    uint32_t holders[PG_VOTERS_MAX] = {0}, with_holders[PG_VOTERS_MAX + 1] = {0}, left = 0;

    for (uint32_t i = 0; i < n; i++) {
        uint32_t first = 0;

        if (!*machines[i])
            continue;
        while (strcmp(machines[first], machines[i]) != 0)
            first++;
        holders[first]++;
        left++;
    }
    for (uint32_t i = 0; i < PG_VOTERS_MAX; i++)
        with_holders[holders[i]]++;
    return left < k ? 0 : lose_largest_first(with_holders, left - k).survived;
}

/* @machines has a name for each of `holder_sets.nodes`, which is empty unless the node is up and has all its fragments. */
static uint32_t group_survives(const struct status_layout *l, const struct holder_set *set, char (*machines)[MACHINE_NAME_SIZE])
{
    const char *members[PG_VOTERS_MAX];

    for (uint32_t i = 0; i < l->k + l->m; i++)
        members[i] = machines[set->members[i]];
    return losses_survived(members, l->k + l->m, l->k);
}

/* Striped data also needs one replica with its stubs. */
static uint32_t stubs_survive(const struct meta_status *leader)
{
    uint32_t survived = UINT32_MAX;

    STATUS_FOREACH(set, leader->sets) {
        const uint32_t n = (uint32_t)MIN(set->current.nodes.n, (size_t)PG_VOTERS_MAX);
        char machines[PG_VOTERS_MAX][MACHINE_NAME_SIZE] = {0};
        const char *members[PG_VOTERS_MAX];

        for (uint32_t i = 0; i < n; i++) {
            const struct status_node *node = status_find_node(leader, set->current.nodes.items[i]);

            if (node && node->state == NODE_UP)
                tolerance_machine_of(leader, node->endpoint, node->machine, machines[i]);
            members[i] = machines[i];
        }
        if (n) /* The row without nodes stands for the holder groups. */
            survived = MIN(survived, losses_survived(members, n, 1));
    }
    return survived;
}

static bool lacks_fragments(const struct meta_status *leader, uint32_t node)
{
    STATUS_FOREACH(p, leader->protection.problems) {
        if (p->code == PROBLEM_NODE_LACKS_FRAGMENTS && p->subject.id == node)
            return true;
    }
    return false;
}

int class_machines_survived(const struct meta_status *leader, const char *name)
{
    char (*machines)[MACHINE_NAME_SIZE];
    uint32_t survived = UINT32_MAX, stubs;

    if (leader->stores_unheard || !holder_sets_valid(leader))
        return -1;
    machines = tc_calloc(leader->holder_sets.nodes.n + 1, sizeof(*machines));
    for (size_t i = 0; i < leader->holder_sets.nodes.n; i++) {
        const struct status_node *n = status_find_node(leader, leader->holder_sets.nodes.items[i]);

        if (n && n->state == NODE_UP && !lacks_fragments(leader, n->node))
            tolerance_machine_of(leader, n->endpoint, n->machine, machines[i]);
    }
    for (size_t i = 0; i < leader->layouts.n; i++) {
        const struct status_layout *l = &leader->layouts.items[i];
        const char *table = leader->holder_sets.tables.items[i];
        struct holder_set set;

        if (strcmp(l->name, name) != 0 || (l->closed && l->has.stored && !l->stored))
            continue;
        while (holder_set_read(&table, leader, l, &set))
            survived = MIN(survived, group_survives(l, &set, machines));
    }
    free(machines);
    if (survived == UINT32_MAX)
        return -1;
    stubs = stubs_survive(leader);
    return (int)MIN(survived, stubs);
}

bool class_copies_help(const struct meta_status *leader, uint32_t m, const char *disks)
{
    return 1 + m < leader->n || strcmp(disks, leader->default_disks) != 0;
}

/* The codes with two parity fragments that would be suggested need four machines, or three with two nodes each. */
bool class_would_help(const struct meta_status *leader)
{
    char machines[4][sizeof(((struct candidate *)NULL)->machine)];
    uint32_t nodes[ARRAY_SIZE(machines)] = {0}, n = 0;

    if (!leader->class_commands || leader->layouts.n || leader->n < 3)
        return false;
    STATUS_FOREACH(node, leader->nodes) {
        uint32_t at = 0;

        if (node->state != NODE_UP)
            return false;
        if (node->admin != ADMIN_IN || n == ARRAY_SIZE(machines))
            continue;
        tolerance_machine_of(leader, node->endpoint, node->machine, machines[n]);
        while (strcmp(machines[at], machines[n]) != 0)
            at++;
        nodes[at]++;
        n += at == n;
    }
    return n == ARRAY_SIZE(machines) || (nodes[0] > 1 && nodes[1] > 1 && nodes[2] > 1);
}
