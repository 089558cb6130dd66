/* SPDX-License-Identifier: Apache-2.0 */
/* Implements class_outlook.h. */
#include "admin/class_outlook.h"

#include <limits.h>

#include "admin/status_documents.h"
#include "admin/topology.h"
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
        uint32_t in_zone = 0, on_machine = 0, on_device = 0;

        if (nodes[i].domain != domain)
            continue;
        for (uint32_t k = 0; k < n; k++) {
            in_zone += chosen[k]->zone == nodes[i].planned->zone;
            on_machine += chosen[k]->machine == nodes[i].planned->machine;
            on_device += chosen[k]->device == nodes[i].planned->device;
        }
        if (!preview->per_zone ||
            (in_zone < preview->per_zone && on_machine < preview->per_machine && (!preview->per_device || on_device < preview->per_device)))
            chosen[n++] = nodes[i].planned;
    }
    return n;
}

/* The worst group has as many members as it may in the domains that may have the most. */
static struct failure_domains count_losses(const struct candidate *nodes, const struct class_preview_res *preview, uint32_t parity)
{
    uint32_t with_holders[PG_VOTERS_MAX + 1] = {0}, n = 0;
    struct domains worst[SURVIVAL_MEMBERS_MAX];
    struct failure_domains result = {0};

    for (uint32_t i = 0; i < preview->nodes.n; i++)
        with_holders[most_holders(nodes, preview, i)]++;
    for (uint32_t holders = PG_VOTERS_MAX; holders > 0; holders--) {
        for (uint32_t i = 0; i < with_holders[holders]; i++, result.count++) {
            for (uint32_t k = 0; k < holders && n <= parity; k++)
                worst[n++].of[DOMAIN_MACHINE] = result.count;
        }
    }
    result.survived = n > parity ? (uint32_t)survival_at(worst, n, n - parity, DOMAIN_MACHINE) : result.count;
    return result;
}

static struct failure_domains judge(struct candidate *nodes, const struct class_preview_res *preview, uint32_t parity,
                                    fail_together_fn *together)
{
    struct class_preview_res if_equal = *preview;
    struct failure_domains domains;

    if_equal.per_zone = preview->tightest_per_zone;
    if_equal.per_machine = preview->tightest_per_machine;
    if_equal.per_device = preview->tightest_per_device;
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
    o.promised = survival_uniform(shape.m);
    if (preview->per_zone && preview->per_machine && preview->per_device)
        o.promised = (struct survival){shape.m / preview->per_zone, shape.m / preview->per_machine, shape.m / preview->per_device};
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

int class_machines_survived(const struct meta_status *leader, const char *name)
{
    int survived = INT_MAX;
    struct topology t;

    if (leader->stores_unheard || !holder_sets_valid(leader))
        return -1;
    topology_init(&t, leader, NULL, UINT64_MAX);
    for (struct daemon *d = t.daemons + t.n_servers; d < t.daemons + t.n_daemons; d++) {
        const bool lacks = daemon_weakness(d) == fault_catching_up || (d->lag && d->lacks_fragments);

        /* The others still have what they have stored. */
        d->fault = d->node->state == NODE_UP && !lacks && !node_has_flag(d->node, NODE_DISK_ERROR) ? NULL : daemon_weakness(d);
    }
    for (const struct set *set = t.holders; set && set < t.holders + t.n_holders; set++) {
        const struct status_layout *l = set->layout;

        if (strcmp(l->name, name) == 0 && !(l->closed && l->has.stored && !l->stored))
            survived = MIN(survived, topology_survives(&t, &set->current, l->k));
    }
    for (size_t i = 0; survived != INT_MAX && i < t.n_sets; i++) { /* Striped data also needs one replica with its stubs. */
        if (t.sets[i].current.n)                                   /* The row without nodes stands for the holder groups. */
            survived = MIN(survived, topology_survives(&t, &t.sets[i].current, 1));
    }
    topology_fini(&t);
    return survived == INT_MAX ? -1 : MAX(survived, 0);
}

bool class_zones_hide_a_machine(const struct meta_status *leader)
{
    struct topology t;
    bool hidden = false;

    topology_init(&t, leader, NULL, UINT64_MAX);
    for (const struct daemon *d = t.daemons + t.n_servers; d < t.daemons + t.n_daemons; d++) {
        for (const struct daemon *other = t.daemons + t.n_servers; other < d; other++)
            hidden = hidden || (other->first_on_machine == d->first_on_machine && !other->drained && !d->drained &&
                                (!*d->node->zone || strcmp(d->node->zone, other->node->zone) != 0));
    }
    hidden = hidden && !topology_on_one_machine(&t, t.n_servers, t.n_daemons);
    topology_fini(&t);
    return hidden;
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
