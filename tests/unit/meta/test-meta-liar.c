/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that a misbehaving client with an ordinary key cannot stop a metadata server (docs/guide/security.md, promise 3).
 *
 * The client sends every kind of request that such a key permits, generated at random from the request's schema. It knows the leader's
 * whole state, so most requests are valid and the state becomes complex. In the other requests, one field has a wrong value. Afterwards the
 * servers must agree with each other and still serve other clients.
 */
#include <stdio.h>
#include <string.h>

#include "common/wire/messages/retention.h"
#include "meta/fsm/standing_check.h"
#include "meta/versions/versions.h"
#include "unit/lies.h"
#include "unit/meta-world.h"

#define STEPS 3000
#define LIARS 2
#define STORES 3
#define KNOWN 12 /* inodes that it goes on using */

struct liar {
    struct net_port *ports[MEMBERS];
    uint64_t session, seq, gen_term, gen_n;
    uint32_t incarnation;
    uint64_t batch, op, ino; /* of its stream */
    bool answered;
};

static struct liar liars[LIARS];
static struct env *env;
static struct env_timer beat;
static uint64_t next_id, known[KNOWN], done[MSG_RAFT];

/* The leader's state; NULL: nobody leads. */
static struct fsm *state_now(void)
{
    return leader() >= 0 ? meta_server_fsm(members[leader()].server) : NULL;
}

/* The same, waited for: not from within the simulation. */
static struct fsm *state(void)
{
    if (leader() < 0 && !sim_run(s, in_ms(10000), has_leader, NULL))
        ck_abort_msg("nobody leads");
    return state_now();
}

static void send_to(struct net_port *port, uint16_t type, const void *req)
{
    struct wire_header h = {.kind = WIRE_REQUEST, .type = type, .id = ++next_id};

    (void)env_send(port, 0, wire_encode_frame(&h, schema_of(type, WIRE_REQUEST), req), NULL);
}

static void send_all(struct liar *l, uint16_t type, const void *req)
{
    for (unsigned i = 0; i < MEMBERS; i++)
        send_to(l->ports[i], type, req);
}

static struct req_ctx ctx_of(struct liar *l, bool changes)
{
    struct req_ctx ctx = {.session = l->session, .incarnation = l->incarnation, .gen_term = l->gen_term, .gen_n = l->gen_n};

    ctx.seq = changes ? ++l->seq : 0;
    ctx.watermark = l->seq > 100 ? l->seq - 100 : 0;
    return ctx;
}

/* ---- what it learns from answers ---- */

static void learn(const struct wire_schema *schema, const uint8_t *msg)
{
    for (uint32_t i = 0; i < schema->n_fields; i++) {
        const struct wire_field *f = &schema->fields[i];
        const void *m = msg + f->offset;

        if (f->kind == WIRE_SUB)
            learn(f->sub, m);
        else if (strcmp(f->name, "ino") == 0 && *(const uint64_t *)m && roll(3) == 0)
            PICK(known) = *(const uint64_t *)m;
    }
}

/* Mostly it gives back what it is asked for: else all would wait for it. */
static void give_back(struct liar *l, const struct recall_item *r)
{
    struct lease_item item = {.ino = r->ino, .gterm = r->gterm, .gcount = r->gcount, .kind = r->kind, .recall = r->recall};
    struct fsm_lease x;

    if (state_now() && fsm_lease(state_now(), r->ino, &x) && x.session == l->session) {
        struct commit_item it = {.ino = r->ino, .epoch = x.epoch, .gterm = x.gterm, .gcount = x.gcount, .action = COMMIT_RELEASE,
                                 .data_state = DATA_CLEAN, .recall = r->recall};

        send_all(l, MSG_COMMIT, &(struct commit_req){.ctx = ctx_of(l, true), .has_ctx = true, .items = {&it, 1}});
    }
    send_all(l, MSG_RECALL_ACK, &(struct recall_ack_req){.ctx = ctx_of(l, false), .has_ctx = true, .items = {&item, 1}});
}

static void take_answer(struct liar *l, uint16_t type, const void *msg)
{
    const struct session_open_res *opened = msg;
    const struct keepalive_res *alive = msg;
    const struct stream_res *batch = msg;

    if (type == MSG_SESSION_OPEN && !l->session) {
        l->session = opened->session;
        l->incarnation = opened->incarnation;
        l->seq = l->batch = l->op = l->ino = 0;
    } else if (type == MSG_KEEPALIVE) {
        l->incarnation = MAX(l->incarnation, alive->incarnation);
        l->gen_term = alive->gen_term;
        l->gen_n = alive->gen_n;
        if (alive->want_list)
            send_all(l, MSG_LEASE_LIST, &(struct lease_list_req){.ctx = ctx_of(l, false), .has_ctx = true, .gen_term = l->gen_term,
                                                                 .gen_n = l->gen_n, .last = true});
    } else if (type == MSG_STREAM) {
        l->batch = batch->n;
        l->ino = l->ino ? l->ino : batch->ino_from;
    }
}

static void on_answer(void *arg, uint64_t peer TC_UNUSED, struct buf *head, struct buf *payload TC_UNUSED)
{
    struct liar *l = arg;
    struct wire_arena a = {0};
    const struct wire_schema *schema;
    struct wire_header h;
    struct slice body;
    int status;
    void *msg;

    if (wire_check_frame(slice_of(head->data, head->len), &h, &body) < 0)
        ck_abort_msg("that is no message");
    status = tc_error_from_wire(h.status);
    l->answered = l->answered || (h.id == next_id && status != -TC_E_NOT_LEADER);
    if (h.type == MSG_KEEPALIVE && (status == -TC_E_SESSION_EXPIRED || status == -TC_E_SESSION_UNKNOWN) && state_now() &&
        !fsm_session_live(state_now(), l->session))
        l->session = 0;
    schema = schema_of(h.type, h.kind);
    msg = schema && status == 0 ? wire_arena_alloc(&a, schema->size + 1) : NULL;
    if (msg && wire_decode(body, schema, &a, msg) == 0) {
        const struct recall_msg *recalls = msg;

        if (h.type < ARRAY_SIZE(done))
            done[h.type]++;
        learn(schema, msg);
        take_answer(l, h.type, msg);
        for (uint32_t i = 0; h.type == MSG_RECALL && i < recalls->items.n && roll(50); i++)
            give_back(l, &recalls->items.items[i]);
    }
    wire_arena_fini(&a);
}

/* ---- stores that have nothing, so that there are snapshots and clones ---- */

static struct store {
    struct net_port *port;
    char endpoint[32];
} stores[STORES];

static void on_store_asked(void *arg, uint64_t peer, struct buf *head, struct buf *payload TC_UNUSED)
{
    struct wire_header h;
    struct slice body;

    if (wire_check_frame(slice_of(head->data, head->len), &h, &body) < 0)
        ck_abort_msg("that is no message");
    h.kind = WIRE_REPLY;
    (void)env_send(((struct store *)arg)->port, peer, wire_encode_frame(&h, NULL, NULL), NULL);
}

static void on_beat(struct env_timer *t)
{
    struct fsm *f = state_now();

    env_timer_set(env, t, env_now(env) + 300 * NS_PER_MS);
    for (unsigned i = 0; f && i < STORES; i++) {
        const struct fsm_store *st = fsm_store(f, i + 1);

        if (st)
            send_all(liars, MSG_STORE_BEAT, &(struct store_beat_req){.store = i + 1, .start = st->start, .map_epoch = fsm_map_epoch(f),
                                                                     .capacity = 1ull << 40, .free = 1ull << 39, .level = LEVEL_NOW});
        else
            send_all(liars, MSG_STORE_REGISTER, &(struct store_register_req){.store = i + 1, .node = i + 1, .start = 1, .run = 1,
                                                                             .endpoint = wire_str_of(stores[i].endpoint), .empty = true});
    }
    for (struct liar *l = liars; l < liars + LIARS; l++) {
        if (l->session)
            send_all(l, MSG_KEEPALIVE, &(struct keepalive_req){.ctx = ctx_of(l, false), .has_ctx = true, .caching = true,
                                                               .level = LEVEL_NOW});
        else
            send_all(l, MSG_SESSION_OPEN, &(struct session_open_req){.has_ctx = true, .nonce = next_id + 5000, .level = LEVEL_NOW});
    }
}

/* ---- requests that might be meant ---- */

static struct wire_str some_name(void)
{
    static const char *const names[] = {"a", "a", "a", "b", "b", "c", "d", "e"};

    return wire_str_of(PICK(names));
}

/* One that it has heard of or a neighbour, for numbers are easily guessed, also of what nobody can see. Or something below it. */
static uint64_t some_ino(void)
{
    uint64_t ino = roll(3) ? PICK(known) + (roll(4) ? 0 : roll(4)) : INO_ROOT, below;
    uint32_t mode;

    while (roll(3) && fsm_dentry(state(), ino, some_name(), &below, &mode) == 0)
        ino = below;
    return ino;
}

static uint64_t some_inode(bool dir)
{
    uint64_t ino = some_ino();
    struct attr a;

    for (unsigned i = 0; i < 8 && (fsm_getattr(state(), 0, ino, &lies_arena, &a) < 0 || S_ISDIR(a.mode) != dir || !a.nlink); i++)
        ino = some_ino();
    return ino;
}

static uint64_t lied_ino(void)
{
    return some_inode(roll(2)) | (roll(3) ? INO_VIEW | roll(2) * roll(4) << INO_VIEW_SLOT : 0);
}

static uint64_t usual(const char *name)
{
    static const uint64_t modes[] = {S_IFDIR | 0755, S_IFDIR | 0755, S_IFREG | 0644, S_IFREG | 0644, S_IFREG | 06755, S_IFLNK | 0777};
    static const uint64_t sizes[] = {0, 0, 1, 4096, 5 << 20, 64 << 20};
    static const uint64_t wants[] = {0, LEASE_S, LEASE_X, LEASE_X};

    if (strcmp(name, "mode") == 0)
        return PICK(modes);
    if (strstr(name, "size") || strcmp(name, "len") == 0 || strcmp(name, "keep") == 0)
        return PICK(sizes);
    if (strncmp(name, "want", 4) == 0)
        return PICK(wants);
    if (strcmp(name, "mask") == 0)
        return roll(2) ? SET_SIZE : roll(1024);
    if (strcmp(name, "uid") == 0 || strcmp(name, "off") == 0)
        return 0;
    return roll(2) ? 0 : roll(4);
}

static void fill(const struct wire_schema *schema, uint8_t *msg)
{
    for (uint32_t i = 0; i < schema->n_fields; i++) {
        const struct wire_field *f = &schema->fields[i];
        void *m = msg + f->offset;
        uint32_t n = (uint32_t)roll(4);

        if (f->kind == WIRE_ino) {
            *(uint64_t *)m = roll(8) ? some_inode(strcmp(f->name, "ino") != 0 || roll(3) == 0) : some_ino();
        } else if (f->kind == WIRE_u64 || f->kind == WIRE_i64) {
            *(uint64_t *)m = usual(f->name);
        } else if (f->kind == WIRE_u32) {
            *(uint32_t *)m = (uint32_t)usual(f->name);
        } else if (f->kind == WIRE_boolean) {
            *(bool *)m = roll(strcmp(f->name, "share") == 0 ? 50 : 3) == 0;
        } else if (f->kind == WIRE_str || f->kind == WIRE_bin) {
            *(struct wire_str *)m = schema == &setxattr_req_schema ? wire_str_of("user.a") : some_name();
        } else if (f->kind == WIRE_SUB && (f->required || n == 0)) {
            fill(f->sub, m);
            *((bool *)m + f->sub->size) = true;
        } else if (f->kind == WIRE_LIST) {
            for (uint8_t *item = items_new(m, n, f->sub->size); n > 0; n--, item += f->sub->size)
                fill(f->sub, item);
        } else if (f->kind == WIRE_u64s) {
            for (uint64_t *item = items_new(m, n, sizeof(*item)); n > 0; n--)
                *item++ = roll(100);
        }
    }
}

static bool some_trash(uint64_t *ret_dir, uint64_t *ret_id)
{
    struct trash_list_res list;

    for (unsigned i = 0; i < 4; i++) {
        struct trash_list_req req = {.dir = some_inode(true), .here = true};

        if (fsm_trash_list(state(), &req, &lies_arena, &list) == 0 && list.items.n > 0) {
            *ret_dir = req.dir;
            *ret_id = list.items.items[roll(2) ? list.items.n - 1 : roll(list.items.n)].id;
            return true;
        }
    }
    return false;
}

static void fit_trash(struct trash_req *req)
{
    static const uint32_t ops[] = {TRASH_RESTORE, TRASH_RESTORE, TRASH_RESTORE, TRASH_DROP, TRASH_DROP, TRASH_KEEP};
    static struct trash_req last;
    uint64_t *pair;

    req->op = PICK(ops);
    if (req->op == TRASH_RESTORE && roll(2)) { /* a tree takes several steps */
        req->dir = last.dir;
        req->id = last.id;
    } else if (req->op == TRASH_RESTORE && some_trash(&req->dir, &req->id)) {
        last = *req;
    } else if (req->op == TRASH_DROP && roll(2)) {
        pair = items_new(&req->drop, 2, sizeof(*pair));
        req->name.n = some_trash(&pair[0], &pair[1]) ? 0 : req->name.n;
    }
}

static void fit_clone_tree(struct clone_tree_req *req)
{
    static uint64_t last;
    uint64_t id = 0;

    req->id = 0;
    if (roll(4) == 0) {
        last = req->to;
        return;
    }
    req->to = last;
    while (++id < 2000) /* the list leaves it out */
        req->id = fsm_trash_ino(state(), last, id) ? id : req->id;
}

static void fit_commit(struct liar *l, struct commit_req *req)
{
    uint64_t held[KNOWN];
    uint32_t n = fsm_leases_of(state(), l->session, 0, held, KNOWN);

    for (uint32_t i = 0; i < req->items.n; i++) {
        struct commit_item *it = &req->items.items[i];
        struct fsm_lease x = {0};

        it->ino = n && roll(8) ? held[roll(n)] : it->ino;
        (void)fsm_lease(state(), it->ino, &x);
        it->epoch = x.epoch;
        it->gterm = x.gterm;
        it->gcount = x.gcount;
        it->has_size = roll(4);
        it->data_state = roll(10) ? DATA_CLEAN : it->data_state;
    }
}

/* A file keeps the sum of its directories (PROTOCOL 11.7). With its own number there, it holds up whoever takes it for a directory. */
static void fit_link(struct link_req *req)
{
    struct attr a;

    req->ino = some_inode(false);
    if (fsm_getattr(state(), 0, req->ino, &lies_arena, &a) == 0 && a.nlink == 1 && fsm_is_dir(state(), a.ino - a.parent))
        req->parent = a.ino - a.parent;
}

static void *request_new(struct liar *l, uint16_t type);

static void fit_stream(struct liar *l, struct stream_req *req)
{
    static const uint16_t types[] = {MSG_MAKE, MSG_MAKE, MSG_LINK, MSG_UNLINK, MSG_RENAME, MSG_SETATTR, STREAM_OP_END};

    req->n = l->batch + 1;
    req->first = l->op + 1;
    req->want_inos = true;
    l->op += req->ops.n;
    for (struct stream_op *op = req->ops.items; op < req->ops.items + req->ops.n; op++) {
        struct buf *body;
        void *inner;

        op->type = PICK(types);
        if (op->type == STREAM_OP_END)
            continue;
        op->ino = op->type == MSG_MAKE && l->ino ? PICK(known) = l->ino++ : op->ino;
        inner = request_new(l, (uint16_t)op->type);
        if (roll(8) == 0)
            lie(schema_of(op->type, WIRE_REQUEST), inner);
        body = wire_encode(schema_of(op->type, WIRE_REQUEST), inner);
        memcpy(items_new(&op->body, body->len, 1), body->data, body->len);
        buf_unref(body);
    }
}

/* The root stays unprotected, because the files that are uploaded come from outside. */
static void fit_versioning(struct versioning_req *req)
{
    static uint64_t bucket;
    struct versioning_req r = {.ctx = req->ctx, .op = VERSIONING_PUT + (uint32_t)roll(4), .bucket = bucket, .dir = bucket, .key = req->name,
                               .name = req->name, .from_dir = req->from_dir, .from_name = req->from_name};
    struct version_list_res rows;
    uint32_t mode;

    if (fsm_version_list(state(), &(struct version_list_req){.dir = bucket, .max = 20}, &lies_arena, &rows) < 0 || roll(20) == 0) {
        r.bucket = bucket = req->dir == INO_ROOT ? bucket : req->dir;
        r.op = VERSIONING_SET;
        r.state = roll(4) ? VERSIONING_ENABLED : VERSIONING_SUSPENDED;
    } else if (rows.items.n && r.op >= VERSIONING_DROP) {
        const struct version_item *row = &rows.items.items[roll(rows.items.n)];

        r.key = r.name = row->key;
        r.id = row->id;
        PICK(known) = row->has_attr ? row->attr.ino : bucket;
    }
    r.has_attrs = fsm_dentry(state(), r.from_dir, r.from_name, &r.attrs.ino, &mode) == 0;
    *req = r;
}

static void fit_retention(struct retention_req *req)
{
    const uint32_t op = RETENTION_SET + (uint32_t)roll(RETENTION_WRITE_ONCE), keeps = roll(3) > 0;
    const uint64_t ino = some_inode(op >= RETENTION_BUCKET);

    *req = (struct retention_req){.ctx = req->ctx, .op = op, .ino = ino == INO_ROOT ? 0 : ino, .mode = keeps ? RETAIN_GOVERNANCE : 0,
                                  .keep_s = keeps ? 5 : 0, .idle_s = 1, .bypass_governance = roll(2)};
}

static void *request_new(struct liar *l, uint16_t type)
{
    const struct wire_schema *schema = schema_of(type, WIRE_REQUEST);
    struct wire_list one;
    void *req = items_new(&one, 1, schema->size);

    fill(schema, req);
    if (schema->n_fields && schema->fields[0].sub == &req_ctx_schema)
        *(struct req_ctx *)req = ctx_of(l, type >= MSG_SESSION_OPEN && type != MSG_STREAM);
    if (type == MSG_MAKE && !S_ISLNK(((struct make_req *)req)->mode)) {
        ((struct make_req *)req)->target.n = 0;
    } else if (type == MSG_UNLINK) {
        struct unlink_req *u = req;
        uint64_t ino;
        uint32_t mode;

        u->dir = fsm_dentry(state(), u->parent, u->name, &ino, &mode) == 0 && S_ISDIR(mode);
    } else if (type == MSG_CLONE) {
        ((struct clone_req *)req)->ino = some_inode(false);
        ((struct clone_req *)req)->from = some_inode(false);
    } else if (type == MSG_LINK) {
        fit_link(req);
    } else if (type == MSG_TRASH) {
        fit_trash(req);
    } else if (type == MSG_CLONE_TREE) {
        fit_clone_tree(req);
    } else if (type == MSG_VERSIONING) {
        fit_versioning(req);
    } else if (type == MSG_RETENTION) {
        fit_retention(req);
    } else if (type == MSG_COMMIT) {
        fit_commit(l, req);
    } else if (type == MSG_STREAM) {
        fit_stream(l, req);
    }
    return req;
}

/* ---- a run ---- */

static uint16_t some_type(void)
{
    static const uint16_t often[] = {MSG_MAKE, MSG_MAKE, MSG_MAKE, MSG_UNLINK, MSG_UNLINK, MSG_RENAME, MSG_TRASH, MSG_TRASH, MSG_TRASH,
                                     MSG_COMMIT, MSG_COMMIT, MSG_CLONE_TREE, MSG_CLONE, MSG_STREAM, MSG_LOOKUP, MSG_LEASE_GET_X,
                                     MSG_LINK, MSG_VERSIONING, MSG_VERSIONING, MSG_RETENTION};

    if (roll(4))
        return PICK(often);
    for (;;) {
        const struct msg_desc *m = msg_find((uint32_t)roll(MSG_WRITE));

        if (m && m->request && m->right != RIGHT_SERVERS && (m->right != RIGHT_ADMIN || m->type == MSG_QUOTA) &&
            (m->type != MSG_SESSION_CLOSE || roll(10) == 0))
            return m->type;
    }
}

static bool is_answered(void *arg)
{
    return ((struct liar *)arg)->answered;
}

static void step(void)
{
    struct liar *l = &liars[roll(10) ? 0 : 1];
    uint16_t type = some_type();
    void *req;

    wire_arena_reset(&lies_arena);
    req = request_new(l, type);
    while (roll(5) == 0)
        lie(schema_of(type, WIRE_REQUEST), req);
    lies_show(type, req);
    (void)state();
    l->answered = false;
    send_to(l->ports[roll(20) ? (unsigned)leader() : roll(MEMBERS)], type, req);
    (void)sim_run(s, in_ms(20), is_answered, l);
    if (roll(40) == 0) /* for what the leader does by itself */
        sim_run_until(s, in_ms(roll(30) ? 1500 : 130000));
    if (roll(1500) == 0 && leader() >= 0) {
        unsigned i = (unsigned)leader();

        member_kill(i);
        member_start(i);
    }
}

static void begin(void)
{
    setup();
    env = sim_node_boot(sim_node_new(s, "liar"));
    for (unsigned i = 0; i < KNOWN; i++)
        known[i] = INO_ROOT;
    for (unsigned i = 0; i < STORES; i++) {
        snprintf(stores[i].endpoint, sizeof(stores[i].endpoint), "tcp://liar:%u", i + 1);
        ck_assert_int_eq(env_listen(env, stores[i].endpoint, on_store_asked, &stores[i], &stores[i].port), 0);
    }
    for (unsigned i = 0; i < LIARS * MEMBERS; i++)
        ck_assert_int_eq(env_connect(env, members[i % MEMBERS].endpoint, on_answer, &liars[i / MEMBERS],
                                     &liars[i / MEMBERS].ports[i % MEMBERS]), 0);
    A->level = B->level = LEVEL_NOW;
    beat.fn = on_beat;
    env_timer_set(env, &beat, 0);
    sim_run_until(s, in_ms(5000));
    ck_assert(fsm_clones_on(state()));
    send_all(liars, MSG_TRASH, &(struct trash_req){.ctx = ctx_of(liars, true), .has_ctx = true, .op = TRASH_KEEP, .dir = INO_ROOT,
                                                   .keep = 3600});
}

static bool agree(void *arg TC_UNUSED)
{
    for (unsigned i = 1; i < MEMBERS; i++) {
        if (fsm_applied(meta_server_fsm(members[i].server)) != fsm_applied(meta_server_fsm(members[0].server)))
            return false;
    }
    return true;
}

START_TEST(liar)
{
    struct session_open_req open = {.nonce = 999, .client = wire_str_of("honest")};
    struct session_open_res opened;

    lies_begin(_i, lied_ino);
    begin();
    for (unsigned i = 0; i < STEPS; i++)
        step();
    sim_run_until(s, in_ms(5000));
    ck_assert_int_eq(ASK(A, MSG_SESSION_OPEN, session_open_req, open, session_open_res, &opened), 0);
    ck_assert(sim_run(s, in_ms(5000), agree, NULL));
    for (unsigned i = 0; i < MEMBERS; i++) {
        ck_assert_int_eq(fsm_store_error(meta_server_fsm(members[i].server)), 0);
        ck_assert_uint_eq(fsm_state_hash(meta_server_fsm(members[i].server)), fsm_state_hash(state()));
    }
    ck_assert_pstr_eq(fsm_versions_mismatch(state()), NULL);
    ck_assert_pstr_eq(fsm_standing_mismatch(state()).what, NULL);
    ck_assert_msg(done[MSG_MAKE] && done[MSG_VERSIONING] && done[MSG_TRASH] && done[MSG_COMMIT], "too little was done to show anything");
    teardown();
}
END_TEST

int main(void)
{
    return lies_main("meta-liar", liar);
}
