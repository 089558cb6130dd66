/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the client's metadata write-back log (PROTOCOL 11) against a mock leader on the simulated network. That leader grants a delegation
 * for each directory that it creates and records the batches that it receives. It can also stay silent, reply with an error, or recall a
 * delegation.
 */
#include <check.h>
#include <stdio.h>
#include <sys/stat.h>

#include "client/ops/ops.h"
#include "client/writeback/writeback.h"
#include "sim/sim.h"

#define OPS_MAX 4096u
#define DIR_INO 100u

struct leader {
    struct env *env;
    struct net_port *port;
    struct wire_arena arena;
    uint64_t peer, index, settled, next_ino;
    uint64_t n; /* batches applied */
    struct stream_res last;
    uint32_t incarnation; /* more than 1: something was taken */
    bool silent; /* to the stream */
    bool deaf;   /* to changes that it is asked for */
    uint64_t fails_at; /* this operation is not applied; 0: all are */
    unsigned batches, resent, largest, ops, makes;
    uint64_t frozen; /* length of the batch that was not answered */
    uint32_t types[OPS_MAX];
    uint64_t inos[OPS_MAX], times[OPS_MAX];
    uint64_t after; /* of the last change that it was asked for */
    struct setattr_req set; /* the first that came */
};

struct world {
    struct sim *sim;
    struct sim_node *leader_node, *client_node;
    struct leader l;
    struct tc_client *c;
    unsigned answered, failed;
    int status;
    uint64_t ino;
    struct tc_file *f;
};

static void reply(struct leader *l, const struct wire_header *h, int status, const struct wire_schema *schema, const void *res)
{
    struct wire_header r = {.kind = WIRE_REPLY, .type = h->type, .id = h->id, .status = tc_error_to_wire(status)};

    (void)env_send(l->port, l->peer, wire_encode_frame(&r, schema, res), NULL);
}

static void stream_take(struct leader *l, const struct wire_header *h, const struct stream_req *q)
{
    struct stream_res *res = &l->last;

    l->batches++;
    if (l->silent) {
        if (l->frozen)
            l->resent++;
        ck_assert(!l->frozen || l->frozen == q->ops.n + 1);
        l->frozen = q->ops.n + 1;
        return;
    }
    if (l->frozen && q->n == l->n + 1) { /* a batch that is sent again bears what it bore */
        ck_assert_uint_eq(l->frozen, q->ops.n + 1);
        l->frozen = 0;
    }
    if (q->n == l->n + 1) {
        uint32_t done = 0;

        l->index++;
        ck_assert_uint_le(q->ops.n, STREAM_OPS_MAX);
        ck_assert_uint_gt(q->first, l->settled);
        while (done < q->ops.n && q->first + done != l->fails_at) {
            const struct stream_op *op = &q->ops.items[done++];

            if (op->type == MSG_SETATTR && !l->set.ino)
                ck_assert_int_eq(wire_decode(slice_of(op->body.p, op->body.n), &setattr_req_schema, &l->arena, &l->set), 0);
            l->types[l->ops] = op->type;
            l->times[l->ops] = op->time;
            l->inos[l->ops++] = op->ino;
        }
        l->largest = MAX(l->largest, q->ops.n);
        l->settled = q->first + q->ops.n - 1;
        *res = (struct stream_res){.n = q->n, .done = done, .status = done < q->ops.n ? tc_error_to_wire(-TC_E_FENCED) : 0,
                                   .gterm = 1, .gcount = l->index, .epoch = 1, .barrier = 1, .reach = 64u << 20,
                                   .change = l->index, .gen_term = 1, .gen_n = 1, .recall = 1};
        l->fails_at = 0;
        if (q->want_inos) {
            res->ino_from = l->next_ino;
            res->ino_to = l->next_ino += STREAM_INOS;
        }
        l->n = q->n;
    }
    ck_assert_uint_eq(q->n, l->n);
    reply(l, h, 0, &stream_res_schema, res);
}

static void make_dir(struct leader *l, const struct wire_header *h, const struct make_req *q)
{
    struct entry_res res = {.has_attr = true, .has_grant = true, .has_dir = true};

    l->index++;
    l->makes++;
    ck_assert(S_ISDIR(q->mode) && q->want == LEASE_X);
    res.attr = (struct attr){.ino = DIR_INO + l->makes, .mode = q->mode, .nlink = 2, .change = l->index, .mtime = l->index};
    res.dir = (struct attr){.ino = q->parent, .mode = S_IFDIR | 0755, .nlink = 3, .size = 1, .change = l->index};
    res.grant = (struct grant){.ino = res.attr.ino, .kind = LEASE_X, .gterm = 1, .gcount = l->index, .barrier = 1, .gen_term = 1,
                               .gen_n = 1, .recall = 1};
    reply(l, h, 0, &entry_res_schema, &res);
}

static void on_msg(void *arg, uint64_t peer, struct buf *head, struct buf *payload TC_UNUSED)
{
    struct leader *l = arg;
    struct wire_header h;
    struct slice body;
    void *q;

    ck_assert_int_eq(wire_check_frame(slice_of(head->data, head->len), &h, &body), 0);
    l->peer = peer;
    wire_arena_reset(&l->arena);
    q = tc_calloc(1, 1024);
    if (schema_of(h.type, WIRE_REQUEST))
        ck_assert_int_eq(wire_decode(body, schema_of(h.type, WIRE_REQUEST), &l->arena, q), 0);
    if (h.type == MSG_SESSION_OPEN) {
        struct session_open_res res = {.session = 7, .incarnation = 1, .ttl_ms = 10000, .root = INO_ROOT, .map_epoch = 1, .level = LEVEL_NOW};

        reply(l, &h, 0, &session_open_res_schema, &res);
    } else if (h.type == MSG_KEEPALIVE) {
        struct keepalive_res res = {.gen_term = 1, .gen_n = 1, .caching = true, .incarnation = MAX(l->incarnation, 1u), .level = LEVEL_NOW, .map_epoch = 1};

        reply(l, &h, 0, &keepalive_res_schema, &res);
    } else if (h.type == MSG_STREAM) {
        stream_take(l, &h, q);
    } else if (h.type == MSG_MAKE && l->deaf) {
        l->resent++;
    } else if (h.type == MSG_MAKE) {
        l->after = ((struct make_req *)q)->ctx.after;
        make_dir(l, &h, q);
    } else if (h.type == MSG_MAP_GET) {
        struct cluster_map res = {.epoch = 1, .n = 3, .w = 2, .r = 2, .pg_count = 1};

        reply(l, &h, 0, &cluster_map_schema, &res);
    } else {
        reply(l, &h, 0, schema_of(h.type, WIRE_REPLY), tc_calloc(1, 1024));
    }
    free(q);
}

static void run(struct world *w, uint64_t ms)
{
    sim_run_until(w->sim, sim_now(w->sim) + ms * NS_PER_MS);
}

/* Too short for anybody else to be asked. */
static void at_once(struct world *w)
{
    sim_run_until(w->sim, sim_now(w->sim) + 10000);
}

static void on_entry(void *arg, int status, const struct tc_entry *e)
{
    struct world *w = arg;

    w->answered++;
    w->failed += status != 0;
    w->status = status;
    w->ino = e ? e->ino : 0;
}

static void on_status(void *arg, int status)
{
    on_entry(arg, status, NULL);
}

static void on_asked(struct rpc *r, int status, const void *res TC_UNUSED)
{
    on_entry(r->arg, status, NULL);
}

static void make(struct world *w, uint64_t dir, const char *name, uint32_t mode)
{
    static const struct tc_cred cred = {.uid = 5, .gid = 6, .umask = 022};

    (void)tc_make(w->c, dir, name, mode, 0, NULL, &cred, true, on_entry, w);
}

/* A client, its session, numbers for inodes, and a directory of its own. */
static void setup(struct world *w)
{
    const char *members[] = {"tcp://leader:1"};
    struct tc_client_config cfg = {.members = members, .n_members = 1, .wait_ms = UINT64_MAX, .names = TC_NAMES_BEHIND};

    *w = (struct world){.sim = sim_new(1)};
    w->leader_node = sim_node_new(w->sim, "leader");
    w->client_node = sim_node_new(w->sim, "client");
    w->l.env = sim_node_boot(w->leader_node);
    w->l.next_ino = 1000;
    ck_assert_int_eq(env_listen(w->l.env, members[0], on_msg, &w->l, &w->l.port), 0);
    ck_assert_int_eq(tc_client_open(sim_node_boot(w->client_node), &cfg, on_status, w, &w->c), 0);
    run(w, 1000);
    ck_assert_uint_eq(w->answered, 1);
    make(w, INO_ROOT, "d", S_IFDIR | 0755);
    run(w, 20);
    ck_assert_int_eq(w->status, 0);
    ck_assert_uint_eq(w->ino, DIR_INO + 1);
    w->answered = 0;
}

static void teardown(struct world *w)
{
    tc_client_free(w->c);
    wire_arena_fini(&w->l.arena);
    sim_free(w->sim);
}

static void make_many(struct world *w, unsigned n, uint32_t mode)
{
    char name[16];

    for (unsigned k = 0; k < n; k++) {
        snprintf(name, sizeof(name), "n%u", k);
        make(w, DIR_INO + 1, name, mode);
    }
}

/* Answered at once, while the leader says nothing; then callers wait; all arrive in order, many to a batch, and the batch that is sent
 * again is as it was. */
START_TEST(behind)
{
    struct world w;

    setup(&w);
    w.l.silent = true;
    make_many(&w, 1000, S_IFREG | 0644);
    run(&w, 1);
    ck_assert_uint_ge(w.answered, WRITEBACK_QUEUED_MAX);
    ck_assert_uint_le(w.answered, 2ul * WRITEBACK_QUEUED_MAX);
    ck_assert_uint_eq(w.l.makes, 1);
    run(&w, 500);
    ck_assert_uint_le(w.answered, 2ul * WRITEBACK_QUEUED_MAX);
    ck_assert_uint_ge(w.l.resent, 1);
    w.l.silent = false;
    run(&w, 1000);
    ck_assert_uint_eq(w.answered, 1000);
    ck_assert_uint_eq(w.failed, 0);
    ck_assert_uint_ge(w.l.ops, 1000);
    ck_assert_uint_eq(w.l.largest, STREAM_OPS_MAX);
    ck_assert_uint_eq(w.l.makes, 1);
    for (unsigned k = 1; k < 1000; k++) {
        ck_assert_uint_gt(w.l.inos[k], w.l.inos[k - 1]);
        ck_assert_uint_gt(w.l.times[k], w.l.times[k - 1]);
    }
    ck_assert(writeback_idle(w.c));
    teardown(&w);
}
END_TEST

/* What is there is known, and errors are what the state machine would say. */
START_TEST(judged)
{
    struct world w;
    char name[300];

    setup(&w);
    make(&w, DIR_INO + 1, "f", S_IFREG | 0666);
    at_once(&w);
    ck_assert_int_eq(w.status, 0);
    ck_assert_uint_eq(inode_find(w.c, w.ino)->attr.mode, S_IFREG | 0644);
    ck_assert_uint_eq(inode_find(w.c, w.ino)->attr.uid, 5);
    ck_assert_uint_eq(inode_find(w.c, DIR_INO + 1)->attr.size, 1);
    make(&w, DIR_INO + 1, "f", S_IFREG | 0666);
    at_once(&w);
    ck_assert_int_eq(w.status, -TC_E_EXIST);
    memset(name, 'x', sizeof(name) - 1);
    name[sizeof(name) - 1] = 0;
    make(&w, DIR_INO + 1, name, S_IFREG | 0666);
    at_once(&w);
    ck_assert_int_eq(w.status, -TC_E_NAMETOOLONG);
    (void)tc_unlink(w.c, DIR_INO + 1, "g", false, on_status, &w);
    at_once(&w);
    ck_assert_int_eq(w.status, -TC_E_NOENT);
    (void)tc_unlink(w.c, DIR_INO + 1, "f", true, on_status, &w);
    at_once(&w);
    ck_assert_int_eq(w.status, -TC_E_NOTDIR);
    (void)tc_rename(w.c, DIR_INO + 1, "f", DIR_INO + 1, "g", 0, on_status, &w);
    at_once(&w);
    ck_assert_int_eq(w.status, 0);
    (void)tc_lookup(w.c, DIR_INO + 1, "f", on_entry, &w);
    at_once(&w);
    ck_assert_int_eq(w.status, -TC_E_NOENT);
    (void)tc_unlink(w.c, DIR_INO + 1, "g", false, on_status, &w);
    at_once(&w);
    ck_assert_int_eq(w.status, 0);
    ck_assert_uint_eq(inode_find(w.c, DIR_INO + 1)->attr.size, 0);
    run(&w, 100);
    ck_assert_uint_eq(w.l.ops, 3);
    ck_assert_uint_eq(w.l.types[0], MSG_MAKE);
    ck_assert_uint_eq(w.l.types[1], MSG_RENAME);
    ck_assert_uint_eq(w.l.types[2], MSG_UNLINK);
    teardown(&w);
}
END_TEST

static void set(struct world *w, uint64_t ino, uint32_t mask, uint32_t mode)
{
    struct setattr_req req = {.ino = ino, .mask = mask, .mode = mode, .uid = 7, .gid = 8, .mtime = 5};

    (void)tc_setattr(w->c, &req, on_entry, w);
    at_once(w);
    ck_assert_int_eq(w->status, 0);
}

/* Attributes that are set one after the other leave as one operation, unless the order counts. */
START_TEST(joined)
{
    struct inode *i;
    struct world w;

    setup(&w);
    make(&w, DIR_INO + 1, "f", S_IFREG | 0644);
    at_once(&w);
    i = inode_find(w.c, w.ino);
    set(&w, i->ino, SET_MTIME | SET_ATIME_NOW, 0);
    set(&w, i->ino, SET_UID | SET_GID, 0);
    set(&w, i->ino, SET_MODE, 04755);
    ck_assert_uint_eq(writeback_next_op(w.c), 3);
    set(&w, i->ino, SET_UID, 0);
    ck_assert_uint_eq(writeback_next_op(w.c), 4);
    ck_assert_uint_eq(i->attr.mode, S_IFREG | 0755);
    run(&w, 100);
    ck_assert_uint_eq(w.l.ops, 3);
    ck_assert_uint_eq(w.l.set.mask, SET_MTIME | SET_ATIME | SET_UID | SET_GID | SET_MODE);
    ck_assert_uint_eq(w.l.set.mtime, 5);
    ck_assert_uint_eq(w.l.set.atime, i->attr.atime);
    ck_assert_uint_eq(w.l.set.gid, 8);
    ck_assert_uint_eq(w.l.set.mode, 04755);
    ck_assert_uint_lt(i->attr.change, CHANGE_LOCAL);
    teardown(&w);
}
END_TEST

/* fsync of the directory waits for the stream; a change that the leader is asked for names what it has to follow. */
START_TEST(synced)
{
    struct world w;

    setup(&w);
    w.l.silent = true;
    make(&w, DIR_INO + 1, "f", S_IFREG | 0644);
    at_once(&w);
    ck_assert_uint_eq(w.answered, 1);
    (void)tc_fsync_dir(w.c, DIR_INO + 1, on_status, &w);
    run(&w, 100);
    ck_assert_uint_eq(w.answered, 1);
    make(&w, INO_ROOT, "e", S_IFDIR | 0755); /* not a directory of its own */
    run(&w, 1);
    ck_assert_uint_eq(w.l.after, 1);
    w.l.silent = false;
    run(&w, 300);
    ck_assert_uint_eq(w.answered, 3);
    ck_assert_uint_eq(w.failed, 0);
    teardown(&w);
}
END_TEST

static void recall(struct world *w, uint64_t ino, uint64_t gcount)
{
    struct wire_header h = {.kind = WIRE_NOTICE, .type = MSG_RECALL};
    struct recall_item it = {.ino = ino, .gterm = 1, .gcount = gcount, .kind = RECALL_DOWNGRADE, .recall = 9};
    struct recall_msg m = {.session = 7, .term = 1, .items = {&it, 1}};

    (void)env_send(w->l.port, w->l.peer, wire_encode_frame(&h, &recall_msg_schema, &m), NULL);
}

/* D ends behind all that was done under it, and S is left. */
START_TEST(recalled)
{
    struct inode *d;
    struct world w;

    setup(&w);
    d = inode_find(w.c, DIR_INO + 1);
    ck_assert_int_eq(d->own, OWN_HELD);
    w.l.silent = true;
    make_many(&w, 3, S_IFREG | 0644);
    run(&w, 5); /* their batch is under way */
    recall(&w, d->ino, d->gcount);
    run(&w, 10);
    make(&w, d->ino, "late", S_IFDIR | 0755); /* the leader's from now on */
    run(&w, 10);
    ck_assert_uint_eq(w.l.makes, 2);
    w.l.silent = false;
    run(&w, 500);
    ck_assert_uint_eq(w.l.ops, 4);
    ck_assert_uint_eq(w.l.types[3], STREAM_OP_END);
    ck_assert_int_eq(d->own, OWN_NONE);
    ck_assert_uint_eq(d->held, LEASE_S);
    ck_assert(!d->recall.list);
    teardown(&w);
}
END_TEST

/* Something was taken in a sleep, and D was about to end: whether S is left is not known, so nothing is cached under it. */
START_TEST(taken)
{
    struct inode *d;
    struct world w;

    setup(&w);
    d = inode_find(w.c, DIR_INO + 1);
    w.l.silent = true;
    make(&w, d->ino, "f", S_IFREG | 0644);
    at_once(&w);
    run(&w, 5);
    recall(&w, d->ino, d->gcount); /* its END has to wait for the batch under way */
    run(&w, 5);
    w.l.incarnation = 2;
    run(&w, 1000);
    w.l.silent = false;
    run(&w, 500);
    ck_assert_int_eq(d->own, OWN_NONE);
    ck_assert_uint_eq(d->held, 0);
    ck_assert(!d->dir || !d->dir->complete);
    teardown(&w);
}
END_TEST

/* While the leader is asked to change names in a directory, none is changed here. */
START_TEST(asked)
{
    struct world w;

    setup(&w);
    w.l.deaf = true;
    change_ask(w.c, MSG_MAKE, &make_req_schema,
               &(struct make_req){.parent = DIR_INO + 1, .name = wire_str_of("e"), .mode = S_IFDIR | 0755, .want = LEASE_X},
               sizeof(struct make_req), on_asked, &w);
    make(&w, DIR_INO + 1, "f", S_IFDIR | 0755);
    run(&w, 100);
    ck_assert_uint_eq(w.answered, 0);
    w.l.deaf = false;
    run(&w, 500);
    ck_assert_uint_eq(w.answered, 2);
    ck_assert_uint_eq(w.l.makes, 3);
    make(&w, DIR_INO + 1, "g", S_IFDIR | 0755);
    at_once(&w);
    ck_assert_uint_eq(w.answered, 3);
    teardown(&w);
}
END_TEST

/* What cannot be applied is lost with all behind it, and that is heard of: by who has the file open, and who changes the directory. */
START_TEST(lost)
{
    struct world w;

    setup(&w);
    make(&w, DIR_INO + 1, "a", S_IFREG | 0644);
    run(&w, 50);
    w.l.silent = true;
    make(&w, DIR_INO + 1, "b", S_IFREG | 0644);
    at_once(&w);
    w.f = tc_file_new(w.c, w.ino, TC_OPEN_WRITE);
    make(&w, DIR_INO + 1, "c", S_IFREG | 0644);
    at_once(&w);
    ck_assert_uint_eq(w.failed, 0);
    w.l.fails_at = 2;
    w.l.silent = false;
    run(&w, 500);
    ck_assert_uint_eq(w.l.ops, 2); /* "a", and the directory given back, as nothing is known of it any more */
    ck_assert_uint_eq(w.l.settled, writeback_next_op(w.c) - 1);
    (void)tc_fsync(w.c, w.f, on_status, &w);
    run(&w, 10);
    ck_assert_int_eq(w.status, -TC_E_IO);
    make(&w, DIR_INO + 1, "d", S_IFDIR | 0755);
    run(&w, 10);
    ck_assert_int_eq(w.status, -TC_E_IO);
    make(&w, DIR_INO + 1, "d", S_IFDIR | 0755);
    run(&w, 10);
    ck_assert_int_eq(w.status, 0);
    tc_release(w.c, w.f);
    teardown(&w);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {behind, judged, joined, synced, recalled, taken, asked, lost};
    Suite *s = suite_create("stream");
    SRunner *r = srunner_create(s);

    for (size_t i = 0; i < ARRAY_SIZE(tests); i++) {
        TCase *t = tcase_create("stream");

        tcase_add_test(t, tests[i]);
        suite_add_tcase(s, t);
    }
    srunner_run_all(r, CK_ENV);
    srunner_free(r);
    return 0;
}
