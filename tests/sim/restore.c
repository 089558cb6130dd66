/* SPDX-License-Identifier: Apache-2.0 */
/* Performs metadata dumps, loads and recoveries in the simulated cluster, by sending the requests that the `tercet` commands send. */
#include "sim/restore.h"

#include <string.h>

#include "common/base/le.h"
#include "common/wire/groups.h"
#include "meta/class/class.h"
#include "meta/nodes/fsm_replication.h"
#include "meta/replica/replica.h"
#include "meta/restore/fsm_salvage.h"
#include "sim/keyring.h"

#define ANSWER_NS (500 * NS_PER_MS)
#define PATIENCE_NS (90 * NS_PER_S)

struct restorer {
    struct cluster *c;
    struct env *env;
    uint64_t id, cluster;
    bool done;
    int status;
    struct buf *body; /* of the last answer */
    struct wire_arena arena;
    bool has_map[STORES_MAX];
    struct map *adopted; /* the nodes' map, if it was newer than the state of the last restore */
};

struct restorer *restorer_new(struct cluster *c)
{
    struct restorer *r = tc_calloc(1, sizeof *r);
    struct sim_node *node = sim_node_new(c->s, "restorer");

    keyring_server(c, node);
    *r = (struct restorer){.c = c, .env = sim_node_boot(node), .cluster = map_cluster_tag((const uint8_t *)"simulatedcluster")};
    return r;
}

void restorer_free(struct restorer *r)
{
    map_free(r->adopted);
    buf_unref(r->body);
    wire_arena_fini(&r->arena);
    free(r);
}

/* ---- requests ---- */

static void pass(struct cluster *c, uint64_t ns)
{
    cluster_run_until(c, sim_now(c->s) + ns);
}

static bool in_time(const struct cluster *c, uint64_t began)
{
    return !c->failed && sim_now(c->s) < began + PATIENCE_NS;
}

static void await_done(struct restorer *r, uint64_t ns)
{
    for (uint64_t until = sim_now(r->c->s) + ns; !r->done && !r->c->failed && sim_now(r->c->s) < until;)
        pass(r->c, NS_PER_MS);
}

static void on_answer(void *arg, uint64_t peer TC_UNUSED, struct buf *head, struct buf *payload TC_UNUSED)
{
    struct restorer *r = arg;
    struct wire_header h;
    struct slice body;

    if (wire_check_frame(slice_of(head->data, head->len), &h, &body) < 0 || h.kind != WIRE_REPLY || h.id != r->id || r->done)
        return;
    r->done = true;
    r->status = tc_error_from_wire(h.status);
    buf_unref(r->body);
    r->body = buf_copy(body.data, (uint32_t)body.len);
}

/* @ret may be NULL; it borrows from the restorer until the next request. */
static int ask(struct restorer *r, const char *endpoint, uint16_t type, const void *req, void *ret)
{
    struct wire_header h = {.kind = WIRE_REQUEST, .type = type, .id = ++r->id, .cluster = type == MSG_FORMAT ? 0 : r->cluster};
    struct net_port *port = NULL;

    r->done = false;
    r->status = -TC_E_DEADLINE;
    ASSERT(env_connect(r->env, endpoint, on_answer, r, &port) == 0);
    (void)env_send(port, 0, wire_encode_frame(&h, schema_of(type, WIRE_REQUEST), req), NULL);
    await_done(r, ANSWER_NS);
    env_port_close(port);
    wire_arena_reset(&r->arena);
    if (r->status != 0 || !ret)
        return r->status;
    return wire_decode(slice_of(r->body->data, r->body->len), schema_of(type, WIRE_REPLY), &r->arena, ret);
}

/* Repeats the request at each metadata server in turn until one accepts it. */
static bool ask_leader(struct restorer *r, uint16_t type, const void *req, void *ret)
{
    struct cluster *c = r->c;

    for (uint64_t began = sim_now(c->s), i = 0; in_time(c, began); i++) {
        struct member *m = &c->members[i % c->opt.n_meta];

        if (m->server && ask(r, m->endpoint, type, req, ret) == 0)
            return true;
        pass(c, 20 * NS_PER_MS);
    }
    return false;
}

/* ---- restore points ---- */

static void point_begin(const struct restorer *r, struct restore_point *p)
{
    *p = (struct restore_point){.at = sim_now(r->c->s), .state = {.cluster = r->cluster, .stores = p->stores}};
}

static void piece_take(struct restore_point *p, struct wire_bin rows)
{
    struct buf *b = buf_copy(rows.p, rows.n);
    struct wire_arena arena = {0};
    struct genesis g;
    struct map_pg pg;

    ASSERT(wire_decode(slice_of(p->genesis->data, p->genesis->len), &genesis_schema, &arena, &g) == 0);
    ASSERT(p->n_pieces < DUMP_PIECES_MAX);
    p->pieces[p->n_pieces++] = b;
    for (uint8_t *at = b->data; at < b->data + b->len;) {
        struct slice key = slice_of(at + 8, get_le(at, 4));
        uint8_t *value = at + 8 + key.len;
        uint32_t len = (uint32_t)get_le(at + 4, 4);

        ASSERT(p->state.n_stores < ARRAY_SIZE(p->stores));
        if (key.len == 1 && at[8] == 'a')
            p->meta = buf_copy(value, len);
        else if (fsm_row_store(key, slice_of(value, len), &p->stores[p->state.n_stores]))
            p->state.n_stores++;
        else if (fsm_row_pg(&g, key, slice_of(value, len), &pg))
            p->state.replicas = p->state.replicas ? MIN(p->state.replicas, pg.quorums.n) : pg.quorums.n;
        fsm_row_restore(key, value, len);
        at = value + len;
    }
    wire_arena_fini(&arena);
}

static bool dump_from(struct restorer *r, const char *endpoint, struct restore_point *p)
{
    struct dump_req req = {0};
    struct dump_res res = {0};

    if (ask(r, endpoint, MSG_DUMP, &req, &res) != 0)
        return false;
    p->genesis = buf_copy(res.genesis.p, res.genesis.n);
    req.id = res.id;
    do {
        if (ask(r, endpoint, MSG_DUMP, &req, &res) != 0)
            return false;
        piece_take(p, res.rows);
        req.from = res.next;
    } while (req.from.n);
    ASSERT(p->meta);
    p->state.map_epoch = fsm_row_map_epoch(slice_of(p->meta->data, p->meta->len));
    p->level = fsm_load_level(&(struct load_req){.step = LOAD_END, .rows = {p->meta->data, p->meta->len}});
    return true;
}

bool restore_point_dump(struct restorer *r, struct restore_point *ret)
{
    for (uint64_t began = sim_now(r->c->s); in_time(r->c, began); pass(r->c, 200 * NS_PER_MS)) {
        point_begin(r, ret);
        if (cluster_leader(r->c) && dump_from(r, cluster_leader(r->c)->endpoint, ret))
            return true;
        restore_point_fini(ret);
    }
    return false;
}

static struct member *follower_at(struct cluster *c, uint64_t index)
{
    for (unsigned i = 0; i < c->opt.n_meta; i++) {
        struct member *m = &c->members[i];

        if (m->server && m != cluster_leader(c) && !sim_node_paused(m->node) && meta_server_applied(m->server) >= index)
            return m;
    }
    return NULL;
}

bool restore_point_stop(struct restorer *r, struct restore_point *ret)
{
    struct cluster *c = r->c;
    const struct fsm_store *stores;
    struct fsm *f;

    point_begin(r, ret);
    for (uint64_t began = sim_now(c->s); !ret->behind && in_time(c, began);) {
        uint64_t index = cluster_leader(c) ? meta_server_applied(cluster_leader(c)->server) : UINT64_MAX;

        ret->at = sim_now(c->s);
        pass(c, 300 * NS_PER_MS);
        ret->behind = follower_at(c, index);
    }
    if (!ret->behind)
        return false;
    f = meta_server_fsm(ret->behind->server);
    stores = fsm_stores(f, &ret->state.n_stores);
    ASSERT(ret->state.n_stores <= ARRAY_SIZE(ret->stores));
    memcpy(ret->stores, stores, ret->state.n_stores * sizeof *stores);
    ret->state.map_epoch = fsm_map_epoch(f);
    ret->state.replicas = fsm_fewest_replicas(f);
    ret->behind->down = true;
    member_kill(ret->behind);
    return true;
}

void restore_point_fini(struct restore_point *p)
{
    for (unsigned i = 0; i < p->n_pieces; i++)
        buf_unref(p->pieces[i]);
    buf_unref(p->genesis);
    buf_unref(p->meta);
    *p = (struct restore_point){0};
}

/* ---- the restore ---- */

void restore_disaster(struct restorer *r, const struct restore_point *p)
{
    for (unsigned i = 0; i < r->c->opt.n_meta; i++) {
        struct member *m = &r->c->members[i];

        m->down = true;
        if (m->server)
            member_kill(m);
        if (m != p->behind)
            sim_disk_erase(sim_node_disk(m->node));
    }
    pass(r->c, 4 * NS_PER_S);
}

static bool has_map(const void *arg, const char *endpoint)
{
    const struct restorer *r = arg;

    for (unsigned i = 0; i < r->c->opt.n_store; i++) {
        if (strcmp(r->c->stores[i].endpoint, endpoint) == 0)
            return r->has_map[i];
    }
    return false;
}

static void load(struct restorer *r, const struct restore_point *p, const struct buf *map)
{
    struct cluster *c = r->c;
    struct load_req req = {.step = LOAD_ROWS, .id = r->id, .snapshots = p->level >= LEVEL_REBUILD && restore_map_lists_snapshots(map)};
    struct member_info members[METAS_MAX];
    struct wire_arena arena = {0};
    struct genesis g;
    bool ok = true;

    ASSERT(wire_decode(slice_of(p->genesis->data, p->genesis->len), &genesis_schema, &arena, &g) == 0);
    g.members.items = members;
    g.members.n = c->opt.n_meta;
    g.loading = true;
    for (unsigned i = 0; i < c->opt.n_meta; i++) {
        members[i] = (struct member_info){.id = c->members[i].id, .endpoint = wire_str_of(c->members[i].endpoint)};
        member_boot(&c->members[i]);
    }
    for (unsigned i = 0; i < c->opt.n_meta; i++) {
        int status = -1;

        for (uint64_t began = sim_now(c->s); status != 0 && status != -TC_E_ALREADY_FORMATTED && in_time(c, began);)
            status = ask(r, c->members[i].endpoint, MSG_FORMAT, &g, NULL);
    }
    wire_arena_fini(&arena);
    for (unsigned i = 0; ok && i <= p->n_pieces; i++) {
        const struct buf *rows = i < p->n_pieces ? p->pieces[i] : p->meta;

        req.seq++;
        req.rows = (struct wire_bin){rows->data, rows->len};
        if (i == p->n_pieces) {
            if (p->pause_ms)
                pass(c, p->pause_ms * NS_PER_MS);
            req.step = LOAD_END;
            req.stores_map = (struct wire_bin){map->data, map->len};
        }
        ok = ask_leader(r, MSG_LOAD, &req, NULL);
    }
    if (!ok)
        cluster_fail(c, "the dump cannot be loaded");
}

static void on_recovered(void *arg, int err)
{
    struct restorer *r = arg;

    r->done = true;
    r->status = err;
}

static void recover(struct restorer *r, const struct restore_point *p, const struct buf *map)
{
    static const struct replica_ops none;
    struct member *m = p->behind;
    struct replica_peer self = {m->id, m->endpoint};
    struct replica_config config = {.id = m->id, .peers = &self, .n_peers = 1, .dir = "meta", .kv_mem = true, .ops = &none};
    struct cmd_recover cmd = {.stores_map = {map->data, map->len}, .age = sim_now(r->c->s) - p->at};
    struct replica *replica = NULL;
    char why[256] = "";

    r->done = false;
    r->status = replica_open(sim_node_boot(m->node), &config, why, sizeof why, &replica);
    if (r->status == 0) {
        replica_recover(replica, MAX((uint32_t)LEVEL_SAFEGUARDS, fsm_adoption_level(NULL, cmd.stores_map)), &cmd, on_recovered, r);
        await_done(r, PATIENCE_NS);
    }
    sim_node_kill(m->node);
    replica_close(replica);
    if (!r->done || r->status != 0)
        cluster_fail(r->c, "member %u cannot be recovered: %s %s", m->id, tc_error_name(r->status), why);
    else
        member_boot(m);
}

enum restore_refusal restore_run(struct restorer *r, const struct restore_point *p, enum placement placement)
{
    struct cluster *c = r->c;
    struct older_state state = p->state;
    struct map *newest = map_new();
    struct restore_plan plan;
    struct cluster_map msg;

    for (unsigned i = 0; i < c->opt.n_store; i++)
        r->has_map[i] = ask(r, c->stores[i].endpoint, MSG_MAP_GET, &(struct map_get_req){0}, &msg) == 0 && map_apply(newest, &msg) == 0;
    state.placement = placement;
    plan = restore_plan(&state, &(struct nodes_answer){newest, true, has_map, r});
    cluster_log(c, "operator: %s, refusal=%d placement=%d", p->behind ? "recover" : "load", plan.refusal, plan.placement);
    if (plan.refusal == RESTORE_ALLOWED) {
        struct buf *map = restore_map_encode(newest, &plan);

        c->restores++;
        (p->behind ? recover : load)(r, p, map);
        buf_unref(map);
    }
    map_free(r->adopted);
    r->adopted = newest->epoch > state.map_epoch ? newest : map_free(newest);
    return plan.refusal;
}

/*
 * Every layout of the nodes' map exists under higher epochs, and deletions are paused. The planner may have moved a group since, but each
 * transition takes two epochs, and it is the only way to other members.
 */
static void layouts_check(struct cluster *c, const struct classes *before)
{
    struct fsm *f = meta_server_fsm(cluster_leader(c)->server);
    const struct classes *now = fsm_classes(f);

    if (before && !(now && now->paused))
        cluster_fail(c, "the restore has lost the classes, or has not paused deletions");
    FOR_EACH_HOLDER_GROUP(it, before) {
        const struct map_pg *was = it.group, *is = groups_find((struct groups){.classes = now}, it.id);
        bool good = is && is->epoch >= was->epoch + MAP_LEAP;

        if (good && (is->epoch - was->epoch) % MAP_LEAP < (was->n_next ? 1 : 2))
            good = memcmp(is->voters, was->voters, sizeof(is->voters)) == 0;
        for (unsigned v = 0; good && v < is->n; v++)
            good = fsm_store(f, is->voters[v]) != NULL;
        if (!good && !c->failed)
            cluster_fail(c, "the restore has lost holder group %llx, its epoch or one of its nodes", (unsigned long long)it.id);
    }
}

void restore_redundancy(struct restorer *r)
{
    struct cluster *c = r->c;

    for (unsigned i = 0; i < c->opt.n_meta && !c->failed; i++) {
        struct member *m = &c->members[i];
        struct meta_change_req add = {.op = META_ADD, .member = m->id, .endpoint = wire_str_of(m->endpoint)};

        m->down = false;
        if (m->server)
            continue;
        member_boot(m);
        if (!ask_leader(r, MSG_META_CHANGE, &add, NULL) ||
            !ask_leader(r, MSG_META_CHANGE, &(struct meta_change_req){.op = META_PROMOTE, .member = m->id}, NULL))
            cluster_fail(c, "member %u cannot be added after the recovery", m->id);
    }
    if (!cluster_run(c, sim_now(c->s) + PATIENCE_NS, cluster_group_whole))
        cluster_fail(c, "the metadata cluster is not complete after the restore");
    else if (r->adopted && !c->failed)
        layouts_check(c, r->adopted->classes);
}

void restore_accept(struct restorer *r)
{
    struct salvage_accept_req req = {0};

    ASSERT(cluster_leader(r->c));
    req.generation = fsm_salvage(meta_server_fsm(cluster_leader(r->c)->server)).generation;
    if (!ask_leader(r, MSG_SALVAGE_ACCEPT, &req, NULL) && !r->c->failed)
        cluster_fail(r->c, "the restore cannot be accepted");
}
