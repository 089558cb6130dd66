/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whether the replication factor can be changed, what a change would cost, and how far it has come (PROTOCOL 6.9).
 *
 * The planner does the conversion, so nothing here outlasts a request. The refusals only protect the operator from a change that could
 * not finish or would block clients: no safety rule depends on them.
 */
#include "meta/nodes/server_replication.h"

#include <inttypes.h>
#include <jansson.h>

#include "common/base/text.h"
#include "common/base/units.h"
#include "meta/class/class.h"
#include "meta/nodes/server_capacity.h"

#define FILL_MAX 0.9 /* of the resulting capacity; the rest allows for uneven placement and for writes during the change */
#define REDUNDANT 3u /* the lowest replication factor with which any one node can fail */

struct survey {
    struct placement_store *nodes; /* those that can take replicas */
    uint32_t n_nodes, zones;
    uint32_t most; /* the highest replication factor of any group */
};

/* Why the node cannot copy replicas now, or NULL. */
static const char *node_obstacle(struct meta_server *s, const struct fsm_store *st)
{
    const struct meta_store *h = store_find_health(s, st->store);

    if (!store_up(s, st->store))
        return "is down";
    if (h->level < LEVEL_REPLICATION)
        return "runs an older version";
    if (h->flags & STORE_DISK_ERROR)
        return "reports disk errors";
    return st->admin == STORE_DRAIN ? "is being drained" : st->admin == STORE_MAINTENANCE ? "is in maintenance" : NULL;
}

static void survey_add(struct survey *v, struct placement_store node)
{
    bool new_zone = true;

    for (uint32_t i = 0; i < v->n_nodes && new_zone; i++)
        new_zone = placement_overlap(&v->nodes[i], &node) == 0;
    v->zones += new_zone;
    v->nodes[v->n_nodes++] = node;
}

/* The caller frees `nodes`. */
static struct survey survey_take(struct meta_server *s)
{
    uint32_t n;
    const struct fsm_store *st = fsm_stores(s->fsm, &n);
    struct survey v = {.nodes = capacity_stores_now(s, &n)}; /* The planner's weights lag behind a disk that has been freed. */
    const struct map_pg *pg;

    for (uint32_t i = 0; i < n; i++) {
        if (st[i].state == STORE_REPLACED || node_obstacle(s, &st[i]) || !disk_kind_fits(node_disk_kind(s, st[i].store), default_disks(s)))
            continue;
        v.nodes[i].capacity -= MIN(v.nodes[i].capacity - 1, store_find_health(s, st[i].store)->fragment_bytes);
        survey_add(&v, v.nodes[i]);
    }
    for (uint32_t i = 0; (pg = fsm_pg(s->fsm, i)); i++)
        v.most = MAX(v.most, pg->quorums.n);
    return v;
}

/* The name of an active client of an older release, or NULL. It is borrowed from the state machine. */
static const char *older_client(struct meta_server *s)
{
    struct fsm_session f;

    for (const struct meta_session *x = s->lead->sessions; x; x = x->hh.next) {
        if (x->version[0] && x->level < LEVEL_REPLICATION && !session_silent(s, x) && fsm_session(s->fsm, x->lease.id, &f))
            return f.client;
    }
    return NULL;
}

/* A client tells its release in its first keepalive to each leader. */
static bool clients_unheard(struct meta_server *s)
{
    for (const struct meta_session *x = s->lead->sessions; x; x = x->hh.next) {
        if (x->old && !x->version[0] && !session_silent(s, x))
            return true;
    }
    return false;
}

/* ---- a request ---- */

#define refuse(plan, why, ...) \
    (*STATUS_APPEND(&(plan)->pool, (plan)->refusals) = \
         (struct replication_refusal){.reason = (why), .text = status_format(&(plan)->pool, __VA_ARGS__)})

/* A change that is in progress can always be reversed, because that is one way to let older programs work again. */
static void check_versions(struct meta_server *s, struct replication_plan *plan)
{
    uint32_t n, server = level_lacked_by(s, LEVEL_REPLICATION);
    const struct fsm_store *st = fsm_stores(s->fsm, &n);
    const char *name;
    char *client;

    if (fsm_unconverted(s->fsm))
        return;
    if (server)
        refuse(plan, "version", "metadata server %" PRIu32 " is down or runs an older version; start or upgrade it",
               server);
    for (uint32_t i = 0; i < n; i++) {
        if (st[i].state != STORE_REPLACED && store_up(s, st[i].store) && store_find_health(s, st[i].store)->level < LEVEL_REPLICATION)
            refuse(plan, "version", "storage node %" PRIu32 " runs an older version; upgrade it", st[i].node);
    }
    name = older_client(s);
    client = name ? text_quote(name, strlen(name)) : NULL;
    if (client)
        refuse(plan, "clients", "client %s runs an older version and would be blocked during the change; upgrade or "
               "unmount it", client);
    free(client);
}

/* Every replica copies from a quorum during the change, so the only intact one would take over what the others have lost. */
static void check_repairs(struct meta_server *s, struct replication_plan *plan)
{
    if (fsm_replication(s->fsm).n == 1 || fsm_unconverted(s->fsm))
        return;
    for (const struct meta_store *h = s->stores; h; h = h->hh.next) {
        const struct fsm_store *st = store_up(s, h->id) ? fsm_store(s->fsm, h->id) : NULL;

        if (st && (h->unrepaired > h->lost || (h->flags & STORE_INDEX_GAPS))) {
            refuse(plan, "corrupt", "storage node %" PRIu32 " has corrupt data that may still be repaired; see `tercet damaged`", st->node);
            return;
        }
    }
}

static void check_zones(const struct survey *v, uint32_t n, struct replication_plan *plan)
{
    if (v->most && n > v->most && v->zones < n)
        refuse(plan, "zones", "%" PRIu32 " replicas need storage nodes in %" PRIu32 " zones, but only %" PRIu32 " %s a "
               "node in service; add servers with `tercet join`, or bring back the missing nodes", n, n,
               v->zones, v->zones == 1 ? "has" : "have");
}

/* The replicas keep the versions of coded blocks, so they must survive as many failures as the fragments do. */
static void check_layouts(struct meta_server *s, uint32_t n, struct replication_plan *plan)
{
    const struct layout *l = fsm_layout_exceeding(s->fsm, n);

    if (l)
        refuse(plan, "classes", "a storage class has data in the code %" PRIu32 "+%" PRIu32 ", which needs at least %" PRIu32 " replicas; "
               "change its code first", l->shape.k, l->shape.m, l->shape.m + 1);
}

/* The reply to a dry run. */
static void assess(struct meta_server *s, const struct survey *v, struct replication to, struct replication_plan *plan)
{
    uint64_t data = capacity_stored(s), added = 0, dropped = 0;
    double per_group = (double)data / fsm_genesis(s->fsm)->pg_count;
    uint64_t capacity = placement_capacity(v->nodes, v->n_nodes, to.n);
    const struct map_pg *pg;
    char a[16], b[16];

    for (uint32_t i = 0; (pg = fsm_pg(s->fsm, i)); i++) {
        added += to.n - MIN(to.n, (uint32_t)pg->n);
        dropped += pg->n - MIN(to.n, (uint32_t)pg->n);
    }
    if (!replication_equal(to, fsm_replication(s->fsm))) {
        check_versions(s, plan);
        check_layouts(s, to.n, plan);
        check_repairs(s, plan);
        if (!plan->refusals.n)
            check_zones(v, to.n, plan);
        if (to.n > fsm_replication(s->fsm).n && added && v->n_nodes >= to.n && (double)data > FILL_MAX * (double)capacity)
            refuse(plan, "space", "%s of data would fill more than %.0f%% of the %s that fit with %" PRIu32 " replicas; "
                   "add disks or delete files", format_bytes(data, a), 100 * FILL_MAX,
                   format_bytes(capacity, b), to.n);
    }
    plan->data_bytes = data;
    plan->copy_bytes = (uint64_t)(per_group * (double)added);
    plan->delete_bytes = (uint64_t)(per_group * (double)dropped);
    plan->capacity_bytes = capacity;
}

static void change_applied(struct meta_server *s, int status)
{
    struct replication now = fsm_replication(s->fsm);

    if (status == 0)
        LOG_INFO("meta", "changing the replication factor", "n=%u w=%u r=%u", now.n, now.w, now.r);
    s->lead->plan_idle = false;
    placement_soon(s);
}

/* The entry takes the planner's turn, so that no plan is applied under another target than it was made for. */
static void change_propose(struct meta_server *s, const struct request *q)
{
    struct lead *l = s->lead;
    struct proposal *turn = fsm_has_table(s->fsm) ? &l->pg_update : &l->first_table;
    int r = turn->in_flight ? -TC_E_AGAIN : level_ask(s, LEVEL_REPLICATION);

    if (r < 0)
        server_reply(s, q->peer, q->id, q->type, r, NULL, NULL);
    else
        proposal_forward(s, turn, CMD_REPLICATION, q, change_applied);
}

void replication_request(struct meta_server *s, const struct request *q)
{
    const struct replication_req *req = q->msg;
    int r = !replication_valid(req->to) ? -TC_E_INVAL : stores_unheard(s) || clients_unheard(s) ? -TC_E_AGAIN : 0;
    struct survey v;
    struct replication_plan plan = {0};

    if (r < 0 || (!req->dry_run && replication_equal(req->to, fsm_replication(s->fsm)))) {
        server_reply(s, q->peer, q->id, q->type, r, NULL, NULL);
        return;
    }
    v = survey_take(s);
    assess(s, &v, req->to, &plan);
    if (req->dry_run) {
        json_t *json = status_write(replication_plan_schema(), &plan, STATUS_ALWAYS);
        char *text;

        if (!plan.capacity_bytes)
            json_object_set_new(json, "capacity_bytes", json_null());
        text = json_dumps(json, JSON_COMPACT);
        json_decref(json);
        server_reply(s, q->peer, q->id, q->type, 0, &status_res_schema, &(struct status_res){.json = wire_str_of(text)});
        free(text);
    } else if (plan.refusals.n) {
        server_reply(s, q->peer, q->id, q->type, -TC_E_BUSY, NULL, NULL);
    } else {
        change_propose(s, q);
    }
    status_fini(&plan);
    free(v.nodes);
}

/* ---- status ---- */

/* The replication factor before the change, or 0 if only the quorums change. */
static uint32_t previous_factor(struct meta_server *s)
{
    const struct map_pg *pg;

    for (uint32_t i = 0; (pg = fsm_pg(s->fsm, i)); i++) {
        if (pg->quorums.n != fsm_replication(s->fsm).n)
            return pg->quorums.n;
    }
    return 0;
}

/* Reports the first storage node that may keep the change from finishing. */
static void status_obstacle(struct meta_server *s, struct meta_status *d)
{
    uint32_t n;
    const struct fsm_store *st = fsm_stores(s->fsm, &n);

    for (uint32_t i = 0; i < n && !stores_unheard(s); i++) {
        const struct meta_store *h = store_find_health(s, st[i].store);
        struct status_problem *p;
        const char *why;
        uint32_t previous;

        if (st[i].state == STORE_REPLACED || st[i].admin == STORE_DRAIN)
            continue;
        why = node_obstacle(s, &st[i]);
        if (!why && h->flags & (STORE_FULL | STORE_NEARLY_FULL))
            why = "is low on space";
        if (!why && h->unrepaired && (h->behind || h->unrepaired > h->lost)) /* A lost block delays it only if it is unconfirmed. */
            why = "has corrupt chunks";
        if (!why)
            continue;
        d->replication.obstacle = status_format(&d->pool, "storage node %" PRIu32 " %s", st[i].node, why);
        p = problem_add(d, PROBLEM_REPLICATION_BLOCKED, st[i].node, "the change of the replication factor may not finish while %s",
                        d->replication.obstacle);
        previous = previous_factor(s);
        if (previous)
            p->cure = status_format(&d->pool, "return that node to service, or go back with `tercet replicas %" PRIu32 "`", previous);
        return;
    }
}

static void status_changing(struct meta_server *s, struct meta_status *d, uint32_t left)
{
    const struct genesis *g = fsm_genesis(s->fsm);
    const char *client;
    struct status_problem *p;

    problem_add(d, PROBLEM_REPLICATION_CHANGING, 0, "the replication factor is changing to %" PRIu32 ": %" PRIu32 " of %" PRIu32 " "
                "placement groups are converted", g->n, g->pg_count - left, g->pg_count);
    status_obstacle(s, d);
    client = older_client(s);
    if (!client)
        return;
    client = status_format(&d->pool, "%s", client);
    p = problem_add(d, PROBLEM_CLIENT_OLD_VERSION, 0, "client %s runs an older version, and cannot read or write file data while the "
                    "replication factor changes", (char *)status_keep(&d->pool, text_quote(client, strlen(client))));
    p->severity = SEVERITY_WARNING;
    p->cure = "upgrade that client, or wait";
    p->subject.name = client;
}

static void status_advice(struct meta_server *s, struct meta_status *d)
{
    struct survey v = survey_take(s);

    if (v.zones >= REDUNDANT) {
        d->replication.suggested = REDUNDANT;
        problem_add(d, PROBLEM_REPLICATION_LOW, 0, "the replication factor is %" PRIu32 ", although there are enough storage nodes to "
                    "tolerate a failure", fsm_replication(s->fsm).n);
    }
    free(v.nodes);
}

void replication_status(struct meta_server *s, struct meta_status *d)
{
    const struct genesis *g = fsm_genesis(s->fsm);
    uint32_t left = fsm_unconverted(s->fsm), undersized = 0;
    const struct map_pg *pg;
    size_t first;

    for (uint32_t i = 0; (pg = fsm_pg(s->fsm, i)); i++)
        undersized += pg->n < g->n && !map_unconverted(pg, 1, fsm_replication(s->fsm));
    d->replication = (struct status_replication){.changing = left > 0, .pgs_left = (uint64_t)left + undersized};
    if (g->n == 1) {
        struct status_problem *p = problem_add(d, PROBLEM_REPLICATION_LOW, 0, "no redundancy: the replication factor is 1");

        p->severity = SEVERITY_WARNING;
        p->cure = "if the data matters, run `tercet replicas 3`, which needs three servers";
    }
    first = d->problems.n;
    if (left && s->lead)
        status_changing(s, d, left);
    else if (g->n < REDUNDANT && s->lead)
        status_advice(s, d);
    d->replication.problems = problems_from(&d->problems, first);
}
