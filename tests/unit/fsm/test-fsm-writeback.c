/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests how the metadata state machine applies batches of a client's write-back log (PROTOCOL 11). Each operation must produce the same
 * rows and errors as a separate request. Batches are applied once and in order, and the first operation that fails ends its batch.
 */
#include <check.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "meta/quota/quota.h"
#include "common/base/test_rules.h"
#include "unit/fsm-world.h"
#include "unit/op-batch.h"
#include "unit/wire-gen.h"

static struct world w;
static struct op_batch p;

/* Sends the operations as batch @n and returns the status of the entry. With @keep, they stay in @q. */
static int batch_send_as(struct world *x, struct op_batch *q, uint64_t n, bool keep)
{
    struct stream_req req = op_batch_request(q, n);
    int r;

    req.ctx = (struct req_ctx){.session = x->session, .incarnation = 1};
    x->expected = 1; /* there is room for what it makes */
    r = world_apply(x, MSG_STREAM, &stream_req_schema, &req);
    x->expected = 0;
    q->res = (struct stream_res){0};
    if (r == 0 && x->res.body)
        ck_assert_int_eq(wire_decode(slice_of(x->res.body->data, x->res.body->len), &stream_res_schema, &x->a, &q->res), 0);
    if (!keep)
        op_batch_clear(q);
    return r;
}

static int batch_send(struct world *x, struct op_batch *q)
{
    uint32_t n = q->n;
    int r = batch_send_as(x, q, ++q->batch, false);

    q->first += n;
    return r < 0 ? r : tc_error_from_wire(q->res.status);
}

static void level_raise(struct world *x)
{
    struct cmd_level cmd = {.level = LEVEL_NOW};

    ck_assert_int_eq(world_apply(x, CMD_LEVEL, &cmd_level_schema, &cmd), 0);
}

static void start(struct world *x, struct op_batch *q)
{
    world_open(x, false);
    world_format(x, 2);
    level_raise(x);
    *q = (struct op_batch){.first = 1};
}

static void setup(void)
{
    w.cookie_mask = 0;
    start(&w, &p);
    ck_assert_int_eq(batch_send(&w, &p), 0); /* nothing but the wish for numbers */
    ck_assert_uint_eq(p.res.ino_to - p.res.ino_from, STREAM_INOS);
    p.ino = p.res.ino_from;
}

static void teardown(void)
{
    op_batch_clear(&p);
    world_close(&w);
}

/* A directory that the session holds D of. */
static uint64_t held_dir(const char *name)
{
    ck_assert_int_eq(w_make(&w, INO_ROOT, name, S_IFDIR | 0755, LEASE_X), 0);
    ck_assert(w.entry.has_grant && w.entry.grant.kind == LEASE_X);
    return w.entry.attr.ino;
}

/* ---- one batch ------------------------------------------------------------------------------------------------ */

/* An archive is unpacked: directories, files and their attributes in one entry, and each sees those before it. */
START_TEST(test_batch)
{
    uint64_t top = held_dir("top"), d = p.ino, file = p.ino + 1, time;
    struct fsm_lease l;
    struct attr a;

    op_batch_make(&p, top, "d", S_IFDIR | 0777);
    op_batch_make(&p, d, "f", S_IFREG | 0666);
    op_batch_chmod(&p, file, 0600);
    p.time = time = w.now + 500;
    op_batch_chmod(&p, d, 0700);
    op_batch_make(&p, d, "l", S_IFLNK);
    op_batch_unlink(&p, d, "l", false);
    w.now += 1000;
    ck_assert_int_eq(batch_send(&w, &p), 0);
    ck_assert_uint_eq(p.res.done, 6);
    ck_assert_uint_eq(w_find(&w, "top/d/f"), file);
    ck_assert_uint_eq(w_find(&w, "top/d/l"), 0);
    a = w_attr(&w, d);
    ck_assert_uint_eq(a.mode, S_IFDIR | 0700);
    ck_assert_uint_eq(a.ctime, time);
    ck_assert_uint_eq(a.size, 1);
    a = w_attr(&w, file);
    ck_assert_uint_eq(a.mode, S_IFREG | 0600);
    ck_assert_uint_eq(a.parent, d);
    ck_assert_uint_eq(a.change, p.res.change);
    ck_assert(fsm_lease(w.f, file, &l) && l.session == 1 && l.gterm == p.res.gterm && l.gcount == p.res.gcount);
    ck_assert_uint_eq(l.epoch, p.res.epoch);
    ck_assert_uint_eq(l.reach, p.res.reach);
    ck_assert(fsm_lease(w.f, d, &l) && l.session == 1 && l.gcount == p.res.gcount);
    world_reopen(&w);
    ck_assert_uint_eq(w_find(&w, "top/d/f"), file);
}
END_TEST

/* What is before the operation that fails stands, nothing behind it is applied. The stream goes on. */
START_TEST(test_fails_in_the_middle)
{
    uint64_t top = held_dir("top");

    op_batch_make(&p, top, "a", S_IFREG | 0644);
    op_batch_make(&p, top, "a", S_IFREG | 0644);
    op_batch_make(&p, top, "b", S_IFREG | 0644);
    ck_assert_int_eq(batch_send(&w, &p), TC_RULE(STREAM_REST) ? -TC_E_EXIST : 0);
    ck_assert_uint_eq(p.res.done, 1);
    ck_assert_uint_ne(w_find(&w, "top/a"), 0);
    ck_assert_uint_eq(w_find(&w, "top/b"), 0);
    ck_assert_uint_eq(w_attr(&w, top).size, 1);
    ck_assert_int_eq(fsm_stream_after(w.f, 1, 1), 0);
    ck_assert_int_eq(fsm_stream_after(w.f, 1, 2), -TC_E_FENCED);
    ck_assert_int_eq(fsm_stream_after(w.f, 1, 3), -TC_E_FENCED);
    ck_assert_int_eq(fsm_stream_after(w.f, 1, 4), -TC_E_AGAIN);
    p.first += 2; /* two more were answered, and never sent */
    op_batch_make(&p, top, "c", S_IFREG | 0644);
    ck_assert_int_eq(batch_send(&w, &p), 0);
    ck_assert_int_eq(fsm_stream_after(w.f, 1, 5), -TC_E_FENCED);
    ck_assert_int_eq(fsm_stream_after(w.f, 1, 6), 0);
    world_reopen(&w);
    ck_assert_int_eq(fsm_stream_after(w.f, 1, 5), -TC_E_FENCED);
    ck_assert_int_eq(fsm_stream_after(w.f, 1, 7), -TC_E_AGAIN);
}
END_TEST

START_TEST(test_once)
{
    uint64_t top = held_dir("top"), hash;
    struct stream_res res;

    op_batch_make(&p, top, "a", S_IFREG | 0644);
    ck_assert_int_eq(batch_send_as(&w, &p, 3, true), -TC_E_DUPLICATE); /* the one before is missing */
    ck_assert(w.res.ignored);
    ck_assert_int_eq(batch_send_as(&w, &p, 2, true), 0);
    res = p.res;
    ck_assert_int_eq(batch_send_as(&w, &p, 2, true), 0);
    ck_assert(w.res.duplicate && w.res.n_effects == 0);
    ck_assert_mem_eq(&res, &p.res, sizeof(res));
    world_reopen(&w);
    ck_assert_int_eq(batch_send_as(&w, &p, 2, false), 0);
    ck_assert(w.res.duplicate);
    ck_assert_mem_eq(&res, &p.res, sizeof(res));
    p.batch = 2;
    p.first = 2;
    op_batch_unlink(&p, top, "a", false);
    ck_assert_int_eq(batch_send(&w, &p), 0);
    op_batch_make(&p, top, "a", S_IFREG | 0644); /* the second batch comes once more, late */
    ck_assert_int_eq(batch_send_as(&w, &p, 2, false), -TC_E_DUPLICATE);
    ck_assert(w.res.ignored);
    ck_assert_uint_eq(w_find(&w, "top/a"), 0);
    ck_assert_int_eq(w_expire(&w, 1), 0);
    ck_assert_int_eq(batch_send_as(&w, &p, 3, false), 0); /* what became of it is still known */
    ck_assert(w.res.duplicate);
    hash = fsm_state_hash(w.f);
    ck_assert_int_eq(batch_send_as(&w, &p, 4, false), -TC_E_SESSION_EXPIRED);
    ck_assert_uint_ne(hash, 0);
}
END_TEST

/* ---- rights --------------------------------------------------------------------------------------------------- */

START_TEST(test_needs_d)
{
    uint64_t top = held_dir("top"), plain, file;

    ck_assert_int_eq(w_make(&w, INO_ROOT, "plain", S_IFDIR | 0755, 0), 0);
    plain = w.entry.attr.ino;
    ck_assert_int_eq(w_make(&w, plain, "f", S_IFREG | 0644, LEASE_X), 0);
    file = w.entry.attr.ino;
    op_batch_make(&p, plain, "a", S_IFREG | 0644);
    ck_assert_int_eq(batch_send(&w, &p), -TC_E_LEASE_LOST);
    op_batch_unlink(&p, plain, "f", false);
    ck_assert_int_eq(batch_send(&w, &p), -TC_E_LEASE_LOST);
    op_batch_chmod(&p, plain, 0700);
    ck_assert_int_eq(batch_send(&w, &p), -TC_E_LEASE_LOST);
    op_batch_chmod(&p, file, 0600); /* X of a file is enough for its attributes */
    ck_assert_int_eq(batch_send(&w, &p), 0);
    op_batch_add(&p, MSG_LINK, &link_req_schema,
                 &(struct link_req){.has_ctx = true, .ino = file, .parent = top, .name = wire_str_of("f")}, 0);
    op_batch_unlink(&p, top, "f", false); /* and for one more name */
    ck_assert_int_eq(batch_send(&w, &p), 0);
    ck_assert_int_eq(w_commit(&w, (struct commit_item){.ino = file, .action = COMMIT_RELEASE}), 0);
    op_batch_chmod(&p, file, 0666);
    ck_assert_int_eq(batch_send(&w, &p), -TC_E_LEASE_LOST);
    ck_assert_uint_eq(w_attr(&w, file).mode, S_IFREG | 0600);

    w.session = 2;
    w.seq = 0;
    ck_assert_int_eq(w_make(&w, top, "b", S_IFREG | 0644, 0), -TC_E_LEASE_CONFLICT);
    ck_assert_int_eq(w_setattr(&w, (struct setattr_req){.ino = top, .mask = SET_MODE, .mode = 0700}), -TC_E_LEASE_CONFLICT);
    ck_assert_int_eq(w_unlink(&w, INO_ROOT, "top", true), -TC_E_LEASE_CONFLICT);
    ck_assert(w_attr(&w, top).flags & ATTR_HELD);
}
END_TEST

/* D ends by an operation, by an entry of the leader's, or with its session. */
START_TEST(test_end_of_d)
{
    uint64_t top = held_dir("top"), other = held_dir("other"), third = held_dir("third");
    const struct fsm_effect *e;
    struct fsm_lease l;

    op_batch_end(&p, top);
    ck_assert_int_eq(batch_send(&w, &p), 0);
    e = world_effect(&w, FSM_X_ENDED);
    ck_assert(e && e->ino == top && e->keep == LEASE_S && e->gcount2 == p.res.gcount);
    ck_assert(!fsm_lease(w.f, top, &l));
    op_batch_end(&p, top); /* it does not hold it any more: that is no error */
    op_batch_make(&p, top, "a", S_IFREG | 0644);
    ck_assert_int_eq(batch_send(&w, &p), -TC_E_LEASE_LOST);
    ck_assert_uint_eq(p.res.done, 1);

    ck_assert_int_eq(w_commit(&w, (struct commit_item){.ino = other, .action = COMMIT_RELEASE_KEEP_O, .data_state = DATA_UNCLEAN}), 0);
    ck_assert(world_effect(&w, FSM_SESSION_FENCED) != NULL);
    ck_assert(!fsm_lease(w.f, other, &l));
    ck_assert_uint_eq(w_attr(&w, other).data_state, DATA_CLEAN);

    ck_assert_int_eq(w_expire(&w, 1), 0);
    ck_assert(!fsm_lease(w.f, third, &l));
    w.session = 2;
    w.seq = 0;
    ck_assert_int_eq(w_make(&w, third, "b", S_IFREG | 0644, 0), 0);
    ck_assert_int_eq(w_unlink(&w, third, "b", false), 0);
    ck_assert_int_eq(w_unlink(&w, INO_ROOT, "third", true), 0);
    ck_assert_int_eq(w_reap(&w, third), 0);
    ck_assert(world_effect(&w, FSM_REAPED) != NULL);
}
END_TEST

/* A directory from before the level tells what has its only name there where that is, when somebody gets it. */
START_TEST(test_of_before)
{
    uint64_t dir, one, two;

    world_close(&w);
    world_open(&w, false);
    world_format(&w, 2);
    ck_assert_int_eq(w_make(&w, INO_ROOT, "d", S_IFDIR | 0755, LEASE_X), 0);
    ck_assert(!w.entry.has_grant);
    dir = w.entry.attr.ino;
    ck_assert_int_eq(w_get_x(&w, dir), -TC_E_ISDIR);
    ck_assert_int_eq(w_make(&w, dir, "one", S_IFREG | 0644, 0), 0);
    one = w.entry.attr.ino;
    ck_assert_int_eq(w_make(&w, dir, "two", S_IFREG | 0644, 0), 0);
    two = w.entry.attr.ino;
    ck_assert_int_eq(w_link(&w, two, dir, "names"), 0);
    level_raise(&w);
    ck_assert_uint_eq(w_attr(&w, one).parent, 0);
    ck_assert(!fsm_sole(w.f, 1, dir, one));
    ck_assert_int_eq(w_get_x(&w, dir), 0);
    ck_assert_uint_eq(w_attr(&w, one).parent, dir);
    ck_assert(fsm_sole(w.f, 1, dir, one));
    ck_assert(!fsm_sole(w.f, 2, dir, one));
    ck_assert(!fsm_sole(w.f, 1, dir, two)); /* its other name could be anywhere */
    ck_assert_uint_eq(fsm_dir_held(w.f, 2, one, false), dir);
    ck_assert_uint_eq(fsm_dir_held(w.f, 2, one, true), 0);
    ck_assert_uint_eq(fsm_dir_held(w.f, 1, one, false), 0);
    ck_assert_int_eq(w_unlink(&w, dir, "names", false), 0);
    ck_assert_uint_eq(w_attr(&w, two).parent, 0);
    ck_assert_int_eq(w_rename(&w, dir, "two", INO_ROOT, "two", 0), 0);
    ck_assert_uint_eq(w_attr(&w, two).parent, INO_ROOT);
    w.session = 2;
    w.seq = 0;
    ck_assert_int_eq(w_get_x(&w, dir), -TC_E_BUSY);
}
END_TEST

/* ---- numbers -------------------------------------------------------------------------------------------------- */

START_TEST(test_ranges)
{
    uint64_t top = held_dir("top"), from = p.ino, next;

    ck_assert_int_eq(batch_send(&w, &p), 0);
    ck_assert_uint_eq(p.res.ino_to, 0); /* it has enough */
    ck_assert_uint_eq(fsm_ino_state(w.f, from + 5), 0);
    p.ino = from + STREAM_INOS / 2 + 1;
    op_batch_make(&p, top, "a", S_IFREG | 0644);
    ck_assert_int_eq(batch_send(&w, &p), 0);
    next = p.res.ino_from;
    ck_assert_uint_gt(next, from + STREAM_INOS - 1);
    ck_assert_uint_eq(fsm_ino_state(w.f, from + 5), 2); /* passed over */
    ck_assert_uint_eq(fsm_ino_state(w.f, from + STREAM_INOS - 1), 0);
    p.ino = from + 7;
    op_batch_make(&p, top, "b", S_IFREG | 0644);
    ck_assert_int_eq(batch_send(&w, &p), -TC_E_INVAL);
    p.ino = from + STREAM_INOS - 1; /* the last one, then the next range */
    op_batch_make(&p, top, "c", S_IFREG | 0644);
    p.ino = next;
    op_batch_make(&p, top, "d", S_IFREG | 0644);
    ck_assert_int_eq(batch_send(&w, &p), 0);
    ck_assert_uint_eq(w_find(&w, "top/d"), next);
    ck_assert_int_eq(w_make(&w, INO_ROOT, "e", S_IFREG | 0644, 0), 0);
    ck_assert_uint_ge(w.entry.attr.ino, next + STREAM_INOS);
    ck_assert_int_eq(w_expire(&w, 1), 0);
    ck_assert_uint_eq(fsm_ino_state(w.f, next + 5), 2);
}
END_TEST

/* ---- requests behind the stream ------------------------------------------------------------------------------- */

START_TEST(test_after)
{
    struct make_req req = {.has_ctx = true, .parent = INO_ROOT, .name = wire_str_of("b"), .mode = S_IFREG | 0644, .excl = true};
    uint64_t top = held_dir("top");

    op_batch_make(&p, top, "a", S_IFREG | 0644);
    req.ctx = world_ctx(&w);
    req.ctx.after = 1;
    ck_assert_int_eq(world_apply(&w, MSG_MAKE, &make_req_schema, &req), -TC_E_BACKPRESSURE);
    ck_assert(w.res.ignored);
    ck_assert_int_eq(batch_send(&w, &p), 0);
    ck_assert_int_eq(world_apply(&w, MSG_MAKE, &make_req_schema, &req), 0);
}
END_TEST

/* ---- random operations, both ways ----------------------------------------------------------------------------- */

enum { SMALL_NAMES = 5 };

struct change {
    uint32_t type;
    union {
        struct make_req make;
        struct link_req link;
        struct unlink_req unlink;
        struct rename_req rename;
        struct setattr_req setattr;
        struct req_ctx ctx; /* of each */
    } u;
};

static uint64_t seed;

static uint32_t roll(uint32_t n)
{
    return (uint32_t)(gen_random(&seed) % n);
}

static struct wire_str any_name(void)
{
    static const char *const names[SMALL_NAMES] = {"a", "b", "c", "d", ""};

    return wire_str_of(names[roll(20) ? roll(SMALL_NAMES - 1) : SMALL_NAMES - 1]);
}

/* Some inode below @top, or one that there is not. */
static uint64_t any_ino(uint64_t top, uint64_t next)
{
    return top + roll((uint32_t)(next - top + 2));
}

static struct change any_change(struct world *x, uint64_t top, uint64_t next)
{
    uint64_t dir = any_ino(top, next), dir2 = roll(2) ? dir : any_ino(top, next), ino = any_ino(top, next);
    static const uint32_t modes[] = {S_IFREG | 0644, S_IFREG | 0600, S_IFDIR | 0755, S_IFDIR | S_ISGID | 0777, S_IFLNK, 0};
    struct change c = {0};
    struct attr a;

    switch (roll(10)) {
    default:
        c.type = MSG_MAKE;
        c.u.make = (struct make_req){.parent = dir, .name = any_name(), .mode = modes[roll(20) ? roll(5) : 5], .umask = 022, .uid = roll(3),
                                     .excl = true, .want = LEASE_X, .target = wire_str_of("x")};
        break;
    case 4:
        c.type = MSG_LINK;
        c.u.link = (struct link_req){.ino = ino, .parent = dir, .name = any_name()};
        if (fsm_getattr(x->f, 1, ino, &x->a, &a) == 0 && S_ISLNK(a.mode)) /* with two names it would need X */
            c.u.link.ino = dir;
        break;
    case 5:
    case 6:
        c.type = MSG_UNLINK;
        c.u.unlink = (struct unlink_req){.parent = dir, .name = any_name(), .dir = roll(2)};
        break;
    case 7:
        c.type = MSG_RENAME;
        c.u.rename = (struct rename_req){.parent = dir, .name = any_name(), .new_parent = dir2, .new_name = any_name(), .flags = roll(4)};
        break;
    case 8:
    case 9:
        c.type = MSG_SETATTR;
        if (fsm_getattr(x->f, 1, ino, &x->a, &a) == 0 && S_ISLNK(a.mode) && !a.nlink)
            ino = top;
        c.u.setattr = (struct setattr_req){.ino = ino, .mask = roll(SET_SIZE) | (roll(2) ? SET_MTIME : SET_ATIME_NOW), .mode = roll(07777),
                                           .uid = roll(5), .gid = roll(5), .mtime = x->now - roll(5000)};
        break;
    }
    return c;
}

/* All rows are equal but for counters, replies and the stream's own. */
static void same_rows(struct world *x, struct world *y)
{
    struct kv_iter *a = kv_iter_new(x->kv, NULL, slice_of("b", 1), slice_of("{", 1));
    struct kv_iter *b = kv_iter_new(y->kv, NULL, slice_of("b", 1), slice_of("{", 1));

    for (;;) {
        struct slice ka, kb, va, vb;

        while (kv_iter_valid(a) && strchr("ry", *(const char *)kv_iter_key(a).data))
            kv_iter_next(a);
        while (kv_iter_valid(b) && strchr("ry", *(const char *)kv_iter_key(b).data))
            kv_iter_next(b);
        ck_assert_int_eq(kv_iter_valid(a), kv_iter_valid(b));
        if (!kv_iter_valid(a))
            break;
        ka = kv_iter_key(a), kb = kv_iter_key(b);
        va = kv_iter_value(a), vb = kv_iter_value(b);
        ck_assert_uint_eq(ka.len, kb.len);
        ck_assert_mem_eq(ka.data, kb.data, ka.len);
        ck_assert_uint_eq(va.len, vb.len);
        if (va.len)
            ck_assert_mem_eq(va.data, vb.data, va.len);
        kv_iter_next(a);
        kv_iter_next(b);
    }
    kv_iter_free(a);
    kv_iter_free(b);
}

/* The same names, and the same attributes but for the entry that they are of. */
static void same_tree(struct world *x, struct world *y, uint64_t next)
{
    for (uint64_t ino = INO_ROOT; ino < next; ino++) {
        struct attr a = {0}, b = {0};
        struct readdir_res da, db;
        struct buf *ea, *eb;

        ck_assert_int_eq(fsm_getattr(x->f, 1, ino, &x->a, &a), fsm_getattr(y->f, 1, ino, &y->a, &b));
        a.change = b.change = 0;
        ea = wire_encode(&attr_schema, &a);
        eb = wire_encode(&attr_schema, &b);
        ck_assert_uint_eq(ea->len, eb->len);
        ck_assert_mem_eq(ea->data, eb->data, ea->len);
        buf_unref(ea);
        buf_unref(eb);
        if (!S_ISDIR(a.mode))
            continue;
        ck_assert_int_eq(fsm_readdir(x->f, 1, ino, 0, 100, 0, false, &x->a, &da), 0);
        ck_assert_int_eq(fsm_readdir(y->f, 1, ino, 0, 100, 0, false, &y->a, &db), 0);
        ck_assert_uint_eq(da.entries.n, db.entries.n);
        for (uint32_t i = 0; i < da.entries.n; i++) {
            ck_assert_uint_eq(da.entries.items[i].ino, db.entries.items[i].ino);
            ck_assert_uint_eq(da.entries.items[i].cookie, db.entries.items[i].cookie);
        }
    }
}

/*
 * Three state machines get the same operations: as requests, as batches of one, and as batches of many. The first two have
 * equal rows and give equal errors. The third differs only in which entry things are of.
 */
START_TEST(test_random)
{
    static struct world one, many;
    static struct op_batch single, full;
    uint64_t top, next;

    seed = (uint64_t)_i + 1;
    world_close(&w);
    w.cookie_mask = one.cookie_mask = many.cookie_mask = _i % 2 ? 3 : 0; /* names collide */
    start(&w, &p);
    start(&one, &single);
    start(&many, &full);
    ck_assert_int_eq(w_make(&w, INO_ROOT, "top", S_IFDIR | 0755, LEASE_X), 0);
    ck_assert_int_eq(w_make(&one, INO_ROOT, "top", S_IFDIR | 0755, LEASE_X), 0);
    ck_assert_int_eq(w_make(&many, INO_ROOT, "top", S_IFDIR | 0755, LEASE_X), 0);
    ck_assert_int_eq(world_apply(&w, CMD_TICK, &empty_msg_schema, &(struct empty_msg){0}), 0);
    ck_assert_int_eq(batch_send(&one, &single), 0);
    ck_assert_int_eq(batch_send(&many, &full), 0);
    top = w.entry.attr.ino ? w.entry.attr.ino : w_find(&w, "top");
    next = single.res.ino_from;
    ck_assert_uint_eq(next, top + 1);
    for (unsigned i = 0; i < 300; i++) {
        struct change c = any_change(&w, top, next);
        const struct wire_schema *schema = schema_of(c.type, WIRE_REQUEST);
        uint64_t ino = c.type == MSG_MAKE ? next : 0;
        int r;

        c.u.make.has_ctx = true;
        single.time = full.time = w.now;
        op_batch_add(&single, c.type, schema, &c.u, ino);
        op_batch_add(&full, c.type, schema, &c.u, ino);
        c.u.ctx = world_ctx(&w);
        r = world_apply(&w, c.type, schema, &c.u);
        ck_assert_int_eq(batch_send(&one, &single), r);
        next += r == 0 && c.type == MSG_MAKE;
        if (r < 0 || roll(20) == 0 || full.n == STREAM_OPS_MAX || i == 299) {
            uint32_t n = full.n;

            many.now = w.now;
            ck_assert_int_eq(batch_send(&many, &full), r);
            ck_assert_uint_eq(full.res.done, n - (r < 0));
            ck_assert_uint_eq(fsm_usage_mismatch(many.f), 0);
        }
    }
    same_rows(&w, &one);
    same_tree(&w, &many, next);
    ck_assert_uint_eq(fsm_usage_mismatch(w.f), 0);
    world_close(&one);
    world_close(&many);
}
END_TEST

/* Batches of anything: whatever is refused leaves nothing, and the state opens again. */
START_TEST(test_garbage)
{
    static const uint32_t types[] = {MSG_MAKE, MSG_LINK, MSG_UNLINK, MSG_RENAME, MSG_SETATTR, STREAM_OP_END, MSG_COMMIT, 0};
    struct wire_arena a = {0};
    uint64_t top = held_dir("top");
    unsigned refused = 0;

    seed = (uint64_t)_i + 1;
    for (unsigned i = 0; i < 400; i++) {
        for (unsigned n = roll(5) + 1; n > 0; n--) {
            uint32_t type = types[roll(ARRAY_SIZE(types))];
            const struct wire_schema *schema = type > STREAM_OP_END ? schema_of(type, WIRE_REQUEST) : NULL;
            void *req = tc_calloc(1, 1024);

            if (schema)
                gen_struct(&seed, schema, &a, req);
            if (schema && type != MSG_COMMIT && roll(4)) /* a directory that is there: more of it gets further */
                memcpy((char *)req + schema->fields[1].offset, &(uint64_t){roll(2) ? top : roll(20)}, sizeof(top));
            op_batch_add(&p, type, type == MSG_COMMIT && roll(2) ? NULL : schema, req, roll(2) ? p.ino + roll(9) : roll(50));
            if (p.bodies[p.n - 1] && !roll(5))
                p.ops[p.n - 1].body.n = roll(p.ops[p.n - 1].body.n + 1); /* torn */
            free(req);
        }
        refused += batch_send(&w, &p) < 0;
        wire_arena_reset(&a);
    }
    ck_assert_uint_gt(refused, 100);
    world_reopen(&w);
    wire_arena_fini(&a);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("stream");
    TCase *c = tcase_create("stream");
    SRunner *r;
    int failed;

    tcase_add_checked_fixture(c, setup, teardown);
    tcase_add_test(c, test_batch);
    tcase_add_test(c, test_fails_in_the_middle);
    tcase_add_test(c, test_once);
    tcase_add_test(c, test_needs_d);
    tcase_add_test(c, test_end_of_d);
    tcase_add_test(c, test_of_before);
    tcase_add_test(c, test_ranges);
    tcase_add_test(c, test_after);
    tcase_add_loop_test(c, test_random, 0, 40);
    tcase_add_loop_test(c, test_garbage, 0, 10);
    suite_add_tcase(s, c);
    r = srunner_create(s);
    srunner_run_all(r, CK_ENV);
    failed = srunner_ntests_failed(r);
    srunner_free(r);
    return failed ? 1 : 0;
}
