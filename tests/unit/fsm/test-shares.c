/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests shares, which are directory trees with their own keys, in the metadata state machine (PROTOCOL 12.5). An inode stays in its share
 * whatever is renamed or linked. A session with a share's key has the share as its root, and can learn nothing about what is outside.
 */
#include <check.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "common/base/test_rules.h"
#include "unit/fsm-world.h"
#include "unit/op-batch.h"

enum { EXCHANGE = 2, KEY = 7 };

static struct world w;
static uint64_t share[2], plain; /* directories in the root */

static int begin_share(const char *name, uint64_t parent)
{
    struct make_req req = {.ctx = world_ctx(&w), .parent = parent, .name = wire_str_of(name), .mode = S_IFDIR | 0755, .excl = true,
                           .share = true};

    return world_apply(&w, MSG_MAKE, &make_req_schema, &req);
}

static void setup(void)
{
    struct cmd_level cmd = {.level = LEVEL_SHARES};

    world_open(&w, false);
    world_format(&w, 2);
    ck_assert_int_eq(begin_share("early", INO_ROOT), -TC_E_INVAL);
    ck_assert_int_eq(world_apply(&w, CMD_LEVEL, &cmd_level_schema, &cmd), 0);
    for (unsigned i = 0; i < 2; i++) {
        ck_assert_int_eq(begin_share(i ? "two" : "one", INO_ROOT), 0);
        share[i] = w.entry.attr.ino;
        ck_assert_uint_eq(ino_share(share[i]), i + 1);
    }
    ck_assert_int_eq(w_make(&w, INO_ROOT, "plain", S_IFDIR | 0755, 0), 0);
    plain = w.entry.attr.ino;
    ck_assert_uint_eq(ino_share(plain), 0);
}

static void teardown(void)
{
    world_close(&w);
}

/* ---- names ---- */

static const char *const names[] = {"a", "b"};

/* Everything below @dir is of its share; from outside only a share's own directory leads into one. Returns the number of names. */
static unsigned look(uint64_t dir, unsigned depth)
{
    unsigned n = 0;

    for (unsigned i = 0; i < ARRAY_SIZE(names) && depth < 40; i++) {
        uint64_t ino = 0;
        uint32_t mode;

        if (fsm_dentry(w.f, dir, wire_str_of(names[i]), &ino, &mode) < 0 || !ino)
            continue;
        ck_assert_uint_eq(ino_share(ino), ino_share(dir));
        n += 1 + (S_ISDIR(mode) ? look(ino, depth + 1) : 0);
    }
    return n;
}

static uint64_t child(uint64_t dir)
{
    uint64_t ino = 0;
    uint32_t mode;

    return fsm_dentry(w.f, dir, wire_str_of("a"), &ino, &mode) < 0 ? 0 : ino;
}

/* One of N_OPS things that can be done to names of three directories. */
enum { N_OPS = 3 * 3 + 9 * 4 };

static void operate(unsigned op)
{
    uint64_t dirs[] = {share[0], share[1], plain}, from, to, ino;

    if (op < 9) {
        from = dirs[op % 3];
        if (op / 3 == 0)
            (void)w_make(&w, from, "a", S_IFREG | 0644, 0);
        else if (op / 3 == 1)
            (void)w_make(&w, from, "a", S_IFDIR | 0755, 0);
        else if (w_unlink(&w, from, "b", false) < 0)
            (void)w_unlink(&w, from, "b", true);
        return;
    }
    op -= 9;
    from = dirs[op % 3];
    to = dirs[op / 3 % 3];
    ino = child(from);
    if (op / 9 == 0)
        (void)w_rename(&w, from, "a", to, "b", 0);
    else if (op / 9 == 1)
        (void)w_rename(&w, from, "a", to, "b", EXCHANGE);
    else if (op / 9 == 2)
        (void)w_link(&w, ino, to, "b");
    else if (ino) /* into the directory that may be there */
        (void)w_rename(&w, to, "b", ino, "b", 0);
}

/* Each thing after each other thing, with all that was there before. */
START_TEST(names_stay)
{
    unsigned most = 0, n;

    for (unsigned i = 0; i < N_OPS; i++) {
        for (unsigned k = 0; k < N_OPS; k++) {
            operate(i);
            operate(k);
            n = look(share[0], 0) + look(share[1], 0) + look(plain, 0);
            most = MAX(most, n);
        }
    }
    ck_assert_uint_gt(most, 5);
    ck_assert_uint_eq(w_find(&w, "one"), share[0]);
}
END_TEST

START_TEST(as_between_filesystems)
{
    uint64_t file;

    ck_assert_int_eq(w_make(&w, share[0], "f", S_IFREG | 0644, 0), 0);
    file = w.entry.attr.ino;
    ck_assert_int_eq(w_rename(&w, share[0], "f", share[1], "f", 0), -TC_E_XDEV);
    ck_assert_int_eq(w_rename(&w, share[0], "f", INO_ROOT, "f", 0), -TC_E_XDEV);
    ck_assert_int_eq(w_link(&w, file, plain, "f"), -TC_E_XDEV);
    ck_assert_int_eq(w_link(&w, file, share[0], "g"), 0);
    ck_assert_int_eq(w_rename(&w, INO_ROOT, "one", plain, "moved", 0), 0); /* the share itself is a name outside */
    ck_assert_uint_eq(w_find(&w, "plain/moved/g"), file);
    ck_assert_int_eq(begin_share("inner", share[0]), -TC_E_INVAL);
    world_reopen(&w);
    ck_assert_int_eq(begin_share("three", INO_ROOT), 0);
    ck_assert_uint_eq(ino_share(w.entry.attr.ino), 3);
}
END_TEST

START_TEST(so_many)
{
    for (unsigned i = 2; i < SHARES_MAX; i++) {
        ck_assert_int_eq(begin_share("x", INO_ROOT), 0);
        ck_assert_int_eq(w_unlink(&w, INO_ROOT, "x", true), 0);
    }
    ck_assert_int_eq(begin_share("x", INO_ROOT), -TC_E_LIMIT);
}
END_TEST

/* ---- sessions ---- */

/* Open a session with the key; its directory, or the error. */
static int64_t open_at(const char *path)
{
    struct session_open_req req = {.nonce = w.index + 5000, .client = wire_str_of("host:/mnt"), .root = wire_str_of(path)};
    struct buf *b = wire_encode(&session_open_req_schema, &req), *entry;
    struct command cmd = {.type = MSG_SESSION_OPEN, .time = w.now, .body = {b->data, b->len}, .term = 1, .key = KEY};
    struct session_open_res res;
    int r;

    entry = wire_encode(&command_schema, &cmd);
    r = world_apply_bytes(&w, slice_of(entry->data, entry->len));
    if (r == 0)
        ck_assert_int_eq(wire_decode(slice_of(w.res.body->data, w.res.body->len), &session_open_res_schema, &w.a, &res), 0);
    buf_unref(b);
    buf_unref(entry);
    return r != 0 ? r : (int64_t)res.root;
}

START_TEST(begins_in_its_share)
{
    struct key_info k = {.id = KEY, .name = {"web1", 4}, .newest = 1, .oldest = 1, .flags = KEY_WRITE, .root = share[0]};
    struct cluster_keys keys = {.version = 1, .keys = {&k, 1}, .last = KEY};
    uint64_t sub;

    ck_assert_int_eq(w_make(&w, share[0], "sub", S_IFDIR | 0755, 0), 0);
    sub = w.entry.attr.ino;
    ck_assert_int_eq(world_apply(&w, CMD_KEYS, &cluster_keys_schema, &keys), 0);
    ck_assert_int_eq(open_at(""), (int64_t)share[0]);
    ck_assert_int_eq(open_at("/"), (int64_t)share[0]);
    ck_assert_int_eq(open_at("/sub"), (int64_t)sub);
    ck_assert_int_eq(open_at("/one/sub"), (int64_t)sub); /* as it is called outside */
    ck_assert_int_eq(open_at("/one"), (int64_t)share[0]);
    ck_assert_int_eq(open_at("/two"), -TC_E_NOENT); /* what is there, and what is not, is the same to it */
    ck_assert_int_eq(open_at("/plain"), -TC_E_NOENT);
    ck_assert_int_eq(open_at("/nowhere"), -TC_E_NOENT);
    ck_assert_int_eq(w_rename(&w, INO_ROOT, "one", plain, "moved", 0), 0);
    ck_assert_int_eq(open_at("/"), (int64_t)share[0]);
    ck_assert_int_eq(w_unlink(&w, share[0], "sub", true), 0);
    ck_assert_int_eq(w_unlink(&w, plain, "moved", true), 0);
    ck_assert_int_eq(open_at("/"), -TC_E_NOENT);
}
END_TEST

/* Names written behind: the number that a mount gives bears the share, or is refused. */
START_TEST(numbers_of_ranges)
{
    struct op_batch p = {.first = 1};
    uint64_t top = 0, from = 0;

    for (unsigned i = 0; i < 4; i++) {
        struct stream_req req;
        int r;

        if (i == 1) {
            from = p.res.ino_from;
            ck_assert_int_eq(w_make(&w, share[0], "top", S_IFDIR | 0755, LEASE_X), 0);
            top = w.entry.attr.ino;
            p.ino = ino_made_in(from, share[0]);
            op_batch_make(&p, top, "right", S_IFREG | 0644);
        } else if (i > 1) {
            p.ino = i == 2 ? from + 1 : ino_made_in(from + 1, share[1]);
            op_batch_make(&p, top, "wrong", S_IFREG | 0644);
        }
        req = op_batch_request(&p, i + 1);
        req.ctx = (struct req_ctx){.session = w.session, .incarnation = 1};
        w.expected = 1;
        r = world_apply(&w, MSG_STREAM, &stream_req_schema, &req);
        w.expected = 0;
        ck_assert_int_eq(r, 0);
        ck_assert_int_eq(wire_decode(slice_of(w.res.body->data, w.res.body->len), &stream_res_schema, &w.a, &p.res), 0);
        ck_assert_int_eq(tc_error_from_wire(p.res.status), i > 1 ? -TC_E_INVAL : 0);
        p.first += p.n;
        op_batch_clear(&p);
    }
    ck_assert_uint_eq(w_find(&w, "one/top/right"), ino_made_in(from, share[0]));
    ck_assert_int_eq(fsm_ino_state(w.f, ino_made_in(from, share[0])), 1);
    ck_assert_int_eq(fsm_ino_state(w.f, ino_made_in(from + 1, share[0])), 0); /* something may yet be made with it */
    ck_assert_int_eq(w_expire(&w, w.session), 0);
    ck_assert_int_eq(fsm_ino_state(w.f, ino_made_in(from + 1, share[0])), 2);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("shares");
    TCase *t = tcase_create("shares");
    SRunner *r = srunner_create(s);

    tcase_add_checked_fixture(t, setup, teardown);
    tcase_add_test(t, names_stay);
    tcase_add_test(t, as_between_filesystems);
    tcase_add_test(t, so_many);
    tcase_add_test(t, begins_in_its_share);
    tcase_add_test(t, numbers_of_ranges);
    suite_add_tcase(s, t);
    srunner_run_all(r, CK_ENV);
    srunner_free(r);
    return 0;
}
