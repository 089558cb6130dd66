/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader's part in a class command (PROTOCOL 23.2). It checks what only heartbeats show, has the planner make the table of a new
 * layout, and proposes one entry. The entry takes the planner's turn, so that no plan is applied under other settings than it was made for.
 */
#include <inttypes.h>
#include <stdio.h>

#include "meta/class/class.h"
#include "meta/class/migration.h"
#include "meta/nodes/fsm_replication.h"
#include "meta/nodes/server_capacity.h"
#include "meta/nodes/server_plan_job.h"
#include "meta/nodes/server_promises.h"
#include "meta/server/server_internal.h"

/* The command whose layout is being planned. */
struct class_command {
    struct waiter waiter;
    struct class_req req;
    char name[CLASS_NAME_MAX];
};

static void command_applied(struct meta_server *s, int status TC_UNUSED)
{
    s->lead->plan_idle = false;
    placement_soon(s);
}

/* Unless this fails, @waiter is answered when the entry has been applied. The leader's own commands have no peer. */
static int command_propose(struct meta_server *s, struct waiter waiter, const struct class_req *req, const struct plan_job *layout)
{
    struct cmd_class cmd = {.req = *req, .has_req = true, .has_promised = layout != NULL};
    const struct fsm_store *st = fsm_stores(s->fsm, &cmd.kinds.n);
    struct proposal *turn = &s->lead->pg_update;
    struct layout_promise lowered[LAYOUTS_MAX];
    int r;

    if (layout) {
        cmd.holders = (struct wire_u64s){layout->voters, layout->task.pg_count * layout->task.n};
        cmd.promised = layout->plan.promised;
    }
    cmd.lowered.items = lowered;
    cmd.lowered.n = promises_accepted(s, req, lowered);
    if (req->op == CLASS_RESUME)
        cmd.paused_at = fsm_classes(s->fsm)->paused_at;
    cmd.kinds.items = tc_calloc(cmd.kinds.n, sizeof(*cmd.kinds.items));
    for (uint32_t i = 0; i < cmd.kinds.n; i++)
        cmd.kinds.items[i] = node_record(s, st[i].store);
    r = proposal_submit(s, turn, CMD_CLASS, &cmd_class_schema, &cmd, command_applied);
    free(cmd.kinds.items);
    if (r == 0 && waiter.peer) {
        turn->waiter = waiter;
        turn->reply_type = MSG_CLASS;
    }
    return r;
}

static void table_planned(struct meta_server *s, const struct plan_job *job)
{
    struct class_command *c = TAKE(s->lead->class_command);
    int r = job->voters ? command_propose(s, c->waiter, &c->req, job) : -TC_E_QUORUM_LOST;

    if (r < 0 && c->waiter.peer)
        server_reply(s, c->waiter.peer, c->waiter.id, MSG_CLASS, r, NULL, NULL);
    free(c);
}

static void table_plan(struct meta_server *s, const struct request *q, const struct placement_store *nodes, uint32_t n)
{
    const struct class_req *req = q->msg;
    const struct placement_task task = {.stores = nodes, .n_stores = n, .n = shape_width(req->shape), .parity = req->shape.m,
                                        .pg_count = MIN(fsm_genesis(s->fsm)->pg_count, (uint32_t)LAYOUT_GROUPS_MAX)};
    struct class_command *c;

    class_lead_end(s->lead); /* A plan is discarded if it ends while the leader has no lease. That sender asks again. */
    c = s->lead->class_command = tc_calloc(1, sizeof(*c));
    ASSERT(req->name.n <= sizeof(c->name));
    c->waiter = (struct waiter){q->peer, q->id};
    c->req = *req;
    c->req.name.p = memcpy(c->name, req->name.p, req->name.n);
    c->req.into = (struct wire_str){0};
    plan_job_start(s, &task, table_planned);
}

void class_lead_end(struct lead *l)
{
    free(TAKE(l->class_command));
}

/* Returns the nodes of that kind that a new table may use. Full ones count, because coding frees space. The caller frees the array. */
static struct placement_store *candidates(struct meta_server *s, uint32_t disks, uint32_t *ret_n)
{
    uint32_t all, n = 0;
    struct placement_store *nodes = capacity_stores(s, &all);

    for (uint32_t i = 0; i < all; i++) {
        if (nodes[i].role != PLACEMENT_OUT && store_up(s, nodes[i].store) && store_reached(store_find_health(s, nodes[i].store)) &&
            disk_kind_fits(node_disk_kind(s, nodes[i].store), disks))
            nodes[n++] = nodes[i];
    }
    *ret_n = n;
    return nodes;
}

/* Whether a group of @width, of which @needed must remain, can survive the loss of so many @zones. */
static bool zones_suffice(const struct placement_store *nodes, uint32_t n, uint32_t width, uint32_t needed, uint32_t zones)
{
    struct placement_seat *seats = placement_seats(nodes, n, 1);
    struct domains *labels = tc_calloc(n + 1, sizeof(*labels));
    bool suffice;

    for (uint32_t i = 0; i < n; i++)
        labels[i] = seat_domains(&seats[i]);
    suffice = n >= width && survival_best(labels, n, width, needed).zones >= zones;
    free(labels);
    free(seats);
    return suffice;
}

/* Older nodes cannot register once there is a class, so before the first one every node must have shown that it is new enough. */
static bool nodes_support_classes(struct meta_server *s)
{
    uint32_t n;
    const struct fsm_store *st = fsm_stores(s->fsm, &n);

    for (uint32_t i = 0; i < n && !fsm_classes(s->fsm); i++) {
        if (st[i].state != STORE_REPLACED && (!store_up(s, st[i].store) || store_find_health(s, st[i].store)->level < LEVEL_CLASSES))
            return false;
    }
    return true;
}

/* The default class has no layout in which stripes could be rewritten. A complete stripe is on more than m nodes. */
static int removal_refusal(struct meta_server *s, uint64_t class_id)
{
    const struct classes *c = fsm_classes(s->fsm);
    uint32_t n, silent = 0;
    const struct fsm_store *st = fsm_stores(s->fsm, &n);
    int r = 0;

    for (uint32_t i = 0; i < n; i++)
        silent += st[i].state != STORE_REPLACED && !store_up(s, st[i].store);
    for (const struct layout *l = c->layouts; l < c->layouts + c->n_layouts; l++) {
        if (l->class_id == class_id && layout_stored(s, l->id))
            return -TC_E_NOTEMPTY;
        if (l->class_id == class_id && silent > l->shape.m)
            r = -TC_E_QUORUM_LOST;
    }
    return r;
}

/* Returns the error with which the state of the nodes refuses the command, or 0. @nodes are its candidates. */
static int nodes_refusal(struct meta_server *s, const struct class_req *req, bool new_layout, const struct placement_store *nodes,
                         uint32_t n)
{
    const bool restricts = req->op == CLASS_EDIT && !class_by_name(fsm_classes(s->fsm), req->name) && req->shape.disks != DISK_ANY;

    if (!nodes_support_classes(s))
        return -TC_E_VERSION;
    if (req->op == CLASS_RESUME)
        return req->checked_at && fsm_classes(s->fsm)->paused_at > req->checked_at ? -TC_E_CHANGED : resume_refusal(s);
    if (req->op == CLASS_REMOVE && !class_by_name(fsm_classes(s->fsm), req->into))
        return removal_refusal(s, class_by_name(fsm_classes(s->fsm), req->name)->id);
    if (new_layout && !zones_suffice(nodes, n, shape_width(req->shape), req->shape.k, 1))
        return stores_arriving(s) ? -TC_E_AGAIN : -TC_E_QUORUM_LOST;
    return restricts && !zones_suffice(nodes, n, fsm_genesis(s->fsm)->n, 1, fsm_genesis(s->fsm)->n - 1) ? -TC_E_QUORUM_LOST : 0;
}

/* The level is raised last, so that a refused command leaves the way back to the previous release open. */
static int command_start(struct meta_server *s, const struct request *q, bool new_layout)
{
    const struct class_req *req = q->msg;
    struct placement_store *nodes;
    uint32_t n;
    int r;

    if (stores_unheard(s) || s->lead->pg_update.in_flight || s->lead->plan_job || (req->accepts && !layouts_surveyed(s)))
        return -TC_E_AGAIN;
    nodes = candidates(s, req->shape.disks, &n);
    r = nodes_refusal(s, req, new_layout, nodes, n);
    if (r == 0)
        r = level_ask(s, req->accepts ? LEVEL_POSIX : LEVEL_CLASSES);
    if (r == 0 && new_layout)
        table_plan(s, q, nodes, n);
    else if (r == 0)
        r = command_propose(s, (struct waiter){q->peer, q->id}, req, NULL);
    free(nodes);
    return r;
}

void class_request(struct meta_server *s, const struct request *q)
{
    const struct class_req *req = q->msg;
    int r = fsm_class_check(s->fsm, req);
    /* Lifting a restriction that never existed must not raise the level. */
    const bool needless = !fsm_classes(s->fsm) && req->op == CLASS_EDIT && req->shape.disks == DISK_ANY;

    if (r >= 0 && !needless)
        r = command_start(s, q, r > 0);
    if (r < 0 || needless)
        server_reply(s, q->peer, q->id, q->type, r, NULL, NULL);
}

void class_adopt_stripes(struct meta_server *s)
{
    const struct classes *c = fsm_classes(s->fsm);

    for (const struct layout *l = c->layouts; l < c->layouts + c->n_layouts; l++) {
        struct class_req req = {.op = CLASS_ADD, .shape = l->shape, .has_shape = true};
        char name[CLASS_NAME_MAX];

        if (l->class_id != CLASS_DEFAULT || !layout_stored(s, l->id))
            continue;
        (void)snprintf(name, sizeof name, "removed-%" PRIu64, l->id);
        req.name = wire_str_of(name);
        if (fsm_class_check(s->fsm, &req) > 0 && command_start(s, &(struct request){.msg = &req}, true) == 0) {
            LOG_INFO("meta", "adding a class for the stripes that were written while their own was being removed", "class=%s", name);
            return;
        }
    }
}

/* ---- Previews ---- */

/* Adds what the planner would make of @nodes, which are as many as out->nodes. The caller frees the items of that list. */
static void preview_layout(struct meta_server *s, struct layout_shape shape, const struct placement_store *nodes,
                           struct class_preview_res *out)
{
    const struct placement_task task = {.stores = nodes, .n_stores = out->nodes.n, .n = shape_width(shape), .parity = shape.m};
    struct placement_limits limits, tightest;
    struct placement_seat *seats = placement_holder_seats(&task, &limits, &tightest);
    uint32_t all;
    struct placement_store *measured = capacity_stores_now(s, &all); /* The planner's weights lag behind these sizes. */
    double usable = 0x1p62;

    out->nodes.items = tc_calloc(out->nodes.n + 1, sizeof(*out->nodes.items));
    for (uint32_t i = 0; i < out->nodes.n; i++) {
        const uint64_t size = measured[placement_find(measured, all, nodes[i].store)].capacity;

        out->nodes.items[i] = (struct class_candidate){.store = nodes[i].store, .zone = seats[i].zone, .machine = seats[i].machine,
                                                       .disk = store_find_health(s, nodes[i].store)->disk, .device = seats[i].disk};
        usable = MIN(usable, (double)(placement_weight(size) << 20) * shape.k / seats[i].share);
    }
    out->per_zone = limits.zone;
    out->per_machine = limits.machine;
    out->per_device = limits.disk;
    out->tightest_per_device = tightest.disk;
    out->tightest_per_zone = tightest.zone;
    out->tightest_per_machine = tightest.machine;
    out->usable = limits.zone ? (uint64_t)usable : 0;
    free(measured);
    free(seats);
}

void class_preview_request(struct meta_server *s, const struct request *q)
{
    const struct class_req *req = q->msg;
    const bool has_layout = shape_valid(req->shape), valid = req->op == CLASS_EDIT || (req->op == CLASS_ADD && has_layout);
    struct class_preview_res res = {0};
    struct placement_store *nodes;
    int r = fsm_class_check(s->fsm, req);

    if (!valid || r == -TC_E_AGAIN || stores_unheard(s)) {
        server_reply(s, q->peer, q->id, q->type, valid ? -TC_E_AGAIN : -TC_E_INVAL, NULL, NULL);
        return;
    }
    nodes = candidates(s, req->shape.disks, &res.nodes.n);
    if (r >= 0)
        r = nodes_refusal(s, req, r > 0, nodes, res.nodes.n);
    if (r == 0 && level_lacked_by(s, LEVEL_CLASSES))
        r = -TC_E_VERSION;
    res.refusal = tc_error_to_wire(r);
    res.replicas = MIN(fsm_genesis(s->fsm)->n, fsm_fewest_replicas(s->fsm));
    if (has_layout)
        preview_layout(s, req->shape, nodes, &res);
    else
        res.nodes.n = 0;
    if (r == -TC_E_AGAIN)
        server_reply(s, q->peer, q->id, q->type, r, NULL, NULL);
    else
        server_reply(s, q->peer, q->id, q->type, 0, &class_preview_res_schema, &res);
    free(res.nodes.items);
    free(nodes);
}
