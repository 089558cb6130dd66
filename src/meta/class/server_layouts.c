/* SPDX-License-Identifier: Apache-2.0 */
/* What the leader derives from heartbeats for the layouts: which nodes each may use, and when a closed one can be removed. */
#include "common/base/test_rules.h"
#include "common/wire/map_work.h"
#include "meta/class/class_restore.h"
#include "meta/fsm/placement.h"
#include "meta/nodes/server_shared_devices.h"
#include "meta/server/server_internal.h"

/* Returns NULL if the node has not reported in this term. What it said in an earlier one may have been superseded. */
static const struct meta_store *heard(struct meta_server *s, uint64_t store)
{
    const struct meta_store *h = store_find_health(s, store);

    return h && h->heard_at >= s->lead->began ? h : NULL;
}

enum disk_kind node_disk_kind(struct meta_server *s, uint64_t store)
{
    const struct meta_store *h = heard(s, store);

    return h && h->disk_kind != DISK_ANY ? h->disk_kind : classes_kind_of(fsm_classes(s->fsm), store);
}

struct node_kind node_record(struct meta_server *s, uint64_t store)
{
    return (struct node_kind){.store = store, .kind = node_disk_kind(s, store),
                              .device = fsm_level(s->fsm) >= LEVEL_POSIX ? node_shared_device(s, store) : 0};
}

uint32_t default_disks(struct meta_server *s)
{
    return fsm_classes(s->fsm) ? fsm_classes(s->fsm)->default_disks : DISK_ANY;
}

/*
 * A node of another kind is drained, unless there are too few of the right kind. It then keeps what it has, so that a disk which was
 * replaced by one of the wrong kind is still rebuilt. So does a node that has only just registered, until it reports its kind.
 */
void layout_restrict(struct meta_server *s, struct placement_store *nodes, uint32_t n, uint32_t disks, uint32_t width)
{
    uint32_t fitting = 0;

    if (disks == DISK_ANY)
        return;
    for (uint32_t i = 0; i < n; i++)
        fitting += nodes[i].role != PLACEMENT_OUT && node_disk_kind(s, nodes[i].store) == disks;
    for (uint32_t i = 0; i < n; i++) {
        const enum disk_kind kind = node_disk_kind(s, nodes[i].store);

        nodes[i].foreign = kind != disks && (nodes[i].role != PLACEMENT_OUT || nodes[i].lost);
        if (kind != disks && nodes[i].role != PLACEMENT_OUT)
            nodes[i].role = fitting < width || (kind == DISK_ANY && !heard(s, nodes[i].store)) ? PLACEMENT_KEEP : PLACEMENT_OUT;
    }
}

struct placement_store *vacancies_append(struct placement_store *nodes, uint32_t *n)
{
    nodes = tc_realloc(nodes, (*n + PG_VOTERS_MAX) * sizeof(*nodes));
    for (unsigned v = 0; v < PG_VOTERS_MAX; v++)
        nodes[(*n)++] = (struct placement_store){.store = vacancy_at(v), .zone = "", .endpoint = "", .role = PLACEMENT_OUT};
    return nodes;
}

/* Returns the nodes that take new groups, or none if no vacancy needs them. The caller frees the items. */
static struct wire_u64s vacancy_takers(struct meta_server *s)
{
    uint32_t n;
    const struct fsm_store *st = fsm_stores(s->fsm, &n);
    struct wire_u64s takers = {tc_calloc(n, sizeof(uint64_t)), 0};

    for (uint32_t i = 0; i < n; i++) {
        struct placement_store node;

        placement_describe(s, &st[i], &node);
        if (node.role == PLACEMENT_LIVE)
            takers.items[takers.n++] = node.store;
    }
    if (!fsm_vacancies_can_fill(s->fsm, takers))
        takers.n = 0;
    return takers;
}

void layouts_beat(struct meta_store *h, const struct store_beat_req *req)
{
    h->disk_kind = req->disk_kind < DISK_KINDS ? req->disk_kind : DISK_ANY;
    for (uint32_t i = 0; i < LAYOUTS_MAX; i++)
        h->empty_layouts[i] = i < req->empty_layouts.n ? req->empty_layouts.items[i] : 0;
    h->handed_over = MAX(h->handed_over, req->handed_over);
}

/* No table shows who is a former holder, so every node must report, even one that is down and has no groups. */
bool resume_awaits(struct meta_server *s, uint64_t store)
{
    const struct classes *c = fsm_classes(s->fsm);
    const struct meta_store *h = store_find_health(s, store);

    return c->paused && c->n_layouts && TC_RULE(RESUME_ALL) && fsm_store(s->fsm, store)->state != STORE_REPLACED &&
           !(h && h->handed_over == c->paused_at);
}

int resume_refusal(struct meta_server *s)
{
    uint32_t n;
    const struct fsm_store *st = fsm_stores(s->fsm, &n);
    int r = 0;

    for (uint32_t i = 0; i < n; i++) {
        if (!resume_awaits(s, st[i].store))
            continue;
        if (!store_may_live(s, st[i].store))
            return -TC_E_QUORUM_LOST;
        r = -TC_E_BUSY;
    }
    return r;
}

/* Whether the node has found the layout empty under the present epochs of all its groups. */
static bool reports_empty(struct meta_server *s, uint64_t store, const struct layout *l)
{
    const struct meta_store *h = heard(s, store);

    for (uint32_t i = 0; h && h->map_epoch >= l->changed && i < LAYOUTS_MAX; i++) {
        if (h->empty_layouts[i] == l->id)
            return true;
    }
    return false;
}

/*
 * A drained or replaced member need not report if k others do, because a transition would then find nothing to copy. Otherwise a lost disk
 * could be removed only by adding another, even after the class has changed to a narrower code.
 */
static bool group_is_empty(struct meta_server *s, const struct layout *l, const struct map_pg *g)
{
    uint32_t empty = 0, given_up = 0;

    for (unsigned v = 0; v < g->n; v++) {
        const struct fsm_store *st;

        if (is_vacancy(g->voters[v]))
            continue;
        st = fsm_store(s->fsm, g->voters[v]);
        if (reports_empty(s, g->voters[v], l))
            empty++;
        else if (st && (st->state == STORE_REPLACED || st->admin == STORE_DRAIN))
            given_up++;
        else
            return false;
    }
    return !given_up || empty >= l->shape.k;
}

/*
 * Any node may be a former holder, and would keep the fragments of a layout that its map no longer has. One that is down is therefore
 * awaited too, unless an administrator has given it up.
 */
static bool is_empty(struct meta_server *s, const struct layout *l)
{
    uint32_t n;
    const struct fsm_store *st = fsm_stores(s->fsm, &n);

    for (uint32_t i = 0; i < n; i++) {
        const bool given_up = st[i].state == STORE_REPLACED || (st[i].admin == STORE_DRAIN && !store_may_live(s, st[i].store));

        if (!given_up && !reports_empty(s, st[i].store, l))
            return false;
    }
    count_table_pass(l->n_groups, shape_width(l->shape));
    for (const struct map_pg *g = l->groups; g < l->groups + l->n_groups; g++) {
        if (g->n_next || !group_is_empty(s, l, g))
            return false;
    }
    return true;
}

static void layouts_applied(struct meta_server *s, int status TC_UNUSED)
{
    s->lead->plan_idle = false;
    placement_soon(s);
}

void layouts_tick(struct meta_server *s)
{
    const struct classes *c = fsm_classes(s->fsm);
    struct empty_layout empty[LAYOUTS_MAX];
    struct cmd_layouts cmd = {.empty.items = empty};
    uint32_t n;
    const struct fsm_store *st = fsm_stores(s->fsm, &n);

    if (!c || s->lead->layouts.in_flight)
        return;
    cmd.kinds.items = tc_calloc(n, sizeof(*cmd.kinds.items));
    for (uint32_t i = 0; i < n; i++) {
        const struct node_kind record = node_record(s, st[i].store);

        if (record.kind != classes_kind_of(c, st[i].store) || record.device != classes_device_of(c, st[i].store))
            cmd.kinds.items[cmd.kinds.n++] = record;
    }
    for (const struct layout *l = c->layouts; l < c->layouts + c->n_layouts; l++) {
        if (l->closed && !c->paused && is_empty(s, l))
            empty[cmd.empty.n++] = (struct empty_layout){l->id, l->changed};
    }
    cmd.takers = vacancy_takers(s);
    if (cmd.kinds.n || cmd.empty.n || cmd.takers.n)
        (void)proposal_submit(s, &s->lead->layouts, CMD_LAYOUTS, &cmd_layouts_schema, &cmd, layouts_applied);
    free(cmd.kinds.items);
    free(cmd.takers.items);
    class_adopt_stripes(s);
}
