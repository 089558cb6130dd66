/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests asynchronous metadata on the metadata servers, with scripted clients (PROTOCOL 11): how the leader handles batches of a write-back
 * log, which requests must be ordered after them, and what other clients have to wait for.
 */
#include "unit/meta-world.h"

#include <stdio.h>

#include "common/base/log.h"
#include "unit/op-batch.h"

static struct op_batch batches[CLIENTS];

static struct op_batch *batch_of(const struct client *c)
{
    return &batches[c - clients];
}

/* Send what @c has answered itself; the id of the request. */
static uint64_t post_batch(struct client *c)
{
    struct op_batch *p = batch_of(c);
    struct stream_req req = op_batch_request(p, ++p->batch);
    uint64_t id = post(c, MSG_STREAM, &stream_req_schema, &req);

    p->first += p->n;
    op_batch_clear(p);
    return id;
}

static int await_batch(struct client *c)
{
    struct op_batch *p = batch_of(c);
    int r = await_answer(c, &stream_res_schema, &p->res, 3000);

    return r < 0 ? r : tc_error_from_wire(p->res.status);
}

static int send_batch(struct client *c)
{
    expect(c, post_batch(c));
    return await_batch(c);
}

static void begin(void)
{
    setup();
    for (unsigned i = 0; i < CLIENTS; i++) {
        struct client *c = &clients[i];

        batches[i] = (struct op_batch){.first = 1, .time = 1};
        while (send_batch(c) == -TC_E_BACKPRESSURE) /* the level is being raised */
            batches[i].batch--;
        ck_assert_uint_eq(batches[i].res.ino_to - batches[i].res.ino_from, STREAM_INOS);
        batches[i].ino = batches[i].res.ino_from;
    }
}

static void end(void)
{
    for (unsigned i = 0; i < CLIENTS; i++)
        op_batch_clear(&batches[i]);
    teardown();
}


/* A directory in the root that @c holds D of. */
static uint64_t held_dir(struct client *c, const char *name)
{
    struct make_req req = {.parent = INO_ROOT, .name = wire_str_of(name), .mode = S_IFDIR | 0755, .excl = true, .want = LEASE_X};
    struct entry_res res;

    ck_assert_int_eq(ASK(c, MSG_MAKE, make_req, req, entry_res, &res), 0);
    ck_assert(res.has_grant && res.grant.kind == LEASE_X);
    return res.attr.ino;
}

/* @c is asked for the directory @ino, ends that by its stream, and sends with it what it has answered. */
static void gives_back(struct client *c, uint64_t ino)
{
    struct recall_item r = next_recall(c);

    ck_assert_uint_eq(r.ino, ino);
    ck_assert_uint_eq(r.kind, RECALL_DOWNGRADE);
    op_batch_end(batch_of(c), ino);
    expect(c, post_batch(c));
    ck_assert_int_eq(await_batch(c), 0);
}

static int mode_of(struct client *c, uint64_t ino)
{
    struct getattr_req req = {.ino = ino};
    struct entry_res res;
    int r = ASK(c, MSG_GETATTR, getattr_req, req, entry_res, &res);

    return r < 0 ? r : (int)(res.attr.mode & 07777);
}

/* ---- batches ---- */

/* 9.1, 11.2: attributes of a file that a session has X of travel by its stream, and a batch may come twice. */
START_TEST(attributes_of_what_it_has)
{
    uint64_t ino = make(A, "f", LEASE_X).attr.ino;
    struct op_batch *p = batch_of(A);
    struct stream_res first;

    op_batch_chmod(p, ino, 0600);
    ck_assert_int_eq(send_batch(A), 0);
    ck_assert_uint_eq(p->res.done, 1);
    ck_assert(p->res.gen_n && p->res.recall);
    first = p->res;
    ck_assert_int_eq(mode_of(A, ino), 0600);
    p->batch--; /* again */
    ck_assert_int_eq(send_batch(A), 0);
    ck_assert_uint_eq(p->res.gcount, first.gcount);
    ck_assert_uint_eq(p->res.done, 1);
}
END_TEST

/* 11.4: what has to follow the stream waits for its batch, and no longer. */
START_TEST(requests_follow)
{
    uint64_t ino = make(A, "f", LEASE_X).attr.ino;
    struct getattr_req look = {.ctx = {.after = 1}, .ino = ino};
    struct make_req req = {.ctx = {.after = 1}, .parent = INO_ROOT, .name = wire_str_of("g"), .mode = S_IFREG | 0644, .excl = true};
    struct op_batch *p = batch_of(A);
    struct entry_res res;
    uint64_t made, seen;

    op_batch_chmod(p, ino, 0600);
    seen = post(A, MSG_GETATTR, &getattr_req_schema, &look);
    made = post(A, MSG_MAKE, &make_req_schema, &req);
    expect(A, made);
    sim_run_until(s, in_ms(500));
    ck_assert(!A->answered);
    expect(A, seen);
    (void)post_batch(A);
    ck_assert_int_eq(await_answer(A, &entry_res_schema, &res, 100), 0);
    ck_assert_uint_eq(res.attr.mode & 07777, 0600);
    req.ctx.seq = A->seq;
    ck_assert_int_eq(ASK(A, MSG_MAKE, make_req, req, entry_res, &res), 0);
    ck_assert(res.has_attr && !res.existed);
}
END_TEST

/* 11.4: an operation that was lost takes along what was to follow it. */
START_TEST(requests_behind_what_is_lost)
{
    uint64_t ino = make(A, "f", 0).attr.ino;
    struct getattr_req look = {.ctx = {.after = 1}, .ino = ino};
    struct make_req req = {.ctx = {.after = 1}, .parent = INO_ROOT, .name = wire_str_of("g"), .mode = S_IFREG | 0644, .excl = true};
    struct entry_res res;

    op_batch_chmod(batch_of(A), ino, 0600); /* it has no X */
    ck_assert_int_eq(send_batch(A), -TC_E_LEASE_LOST);
    ck_assert_int_eq(ASK(A, MSG_GETATTR, getattr_req, look, entry_res, &res), -TC_E_FENCED);
    ck_assert_int_eq(ASK(A, MSG_MAKE, make_req, req, entry_res, &res), -TC_E_FENCED);
}
END_TEST

/* 11.8: a batch that no leader has answered is sent again as it was, to the next. */
START_TEST(next_leader_answers)
{
    uint64_t ino = make(A, "f", LEASE_X).attr.ino;
    struct op_batch *p = batch_of(A);

    op_batch_chmod(p, ino, 0600);
    ck_assert_int_eq(send_batch(A), 0);
    member_kill((unsigned)leader());
    ck_assert(sim_run(s, in_ms(3000), has_leader, NULL));
    p->batch--;
    ck_assert_int_eq(send_batch(A), 0);
    ck_assert_uint_eq(p->res.done, 1);
    op_batch_chmod(p, ino, 0640);
    ck_assert_int_eq(send_batch(A), 0);
    ck_assert_int_eq(mode_of(A, ino), 0640);
}
END_TEST

/* ---- what others wait for ---- */

/* The request @id of B is not answered before A has given back @dir, and then as A has left things. */
static int waits_for_a(uint64_t id, uint64_t dir, struct entry_res *res)
{
    expect(B, id);
    sim_run_until(s, in_ms(200));
    ck_assert(!B->answered);
    gives_back(A, dir);
    return await_answer(B, &entry_res_schema, res, 1000);
}

/* 11.6: whoever looks for a name waits for the holder of the directory, and sees what that was answered. */
START_TEST(names_are_seen)
{
    uint64_t top = held_dir(A, "top"), ino = batch_of(A)->ino;
    struct lookup_req look = {.parent = top, .name = wire_str_of("f")};
    struct entry_res res;

    op_batch_make(batch_of(A), top, "f", S_IFIFO | 0644);
    ck_assert_int_eq(waits_for_a(post(B, MSG_LOOKUP, &lookup_req_schema, &look), top, &res), 0);
    ck_assert_uint_eq(res.attr.ino, ino);
}
END_TEST

/* 1.8, 11.6: so it is at members that do not lead. */
START_TEST(names_are_seen_anywhere)
{
    uint64_t top = held_dir(A, "top");
    struct lookup_req look = {.parent = top, .name = wire_str_of("f")};
    struct entry_res res;

    only = (leader() + 1) % MEMBERS;
    look.ctx.anywhere = true;
    expect(B, post(B, MSG_LOOKUP, &lookup_req_schema, &look));
    ck_assert_int_eq(await_answer(B, &entry_res_schema, &res, 500), -TC_E_DEADLINE); /* it is sent to the leader */
    only = -1;
}
END_TEST

/* 11.7: the same for attributes, of the directory and of what is in it. */
START_TEST(attributes_are_seen)
{
    uint64_t top = held_dir(A, "top"), ino;
    struct getattr_req look = {.ino = top};
    struct entry_res res;

    op_batch_make(batch_of(A), top, "f", S_IFIFO | 0644);
    ck_assert_int_eq(send_batch(A), 0);
    op_batch_chmod(batch_of(A), top, 0711);
    ck_assert_int_eq(waits_for_a(post(B, MSG_GETATTR, &getattr_req_schema, &look), top, &res), 0);
    ck_assert_uint_eq(res.attr.mode & 07777, 0711);

    top = held_dir(A, "other");
    ino = batch_of(A)->ino;
    op_batch_make(batch_of(A), top, "g", S_IFIFO | 0644);
    ck_assert_int_eq(send_batch(A), 0);
    op_batch_chmod(batch_of(A), ino, 0600);
    look.ino = ino;
    ck_assert_int_eq(waits_for_a(post(B, MSG_GETATTR, &getattr_req_schema, &look), top, &res), 0);
    ck_assert_uint_eq(res.attr.mode & 07777, 0600);
}
END_TEST

/* 11.7: whoever wants to cache a file by its number waits in the same way, and then in the file's own queue. */
START_TEST(cached_behind_the_holder)
{
    uint64_t top = held_dir(A, "top"), ino = batch_of(A)->ino;
    struct lease_get_req get = {.ino = ino, .want = LEASE_S};
    struct recall_item r;
    struct entry_res res;
    uint64_t id;

    ck_assert_int_eq(list(B, NULL, 0), 0);
    op_batch_make(batch_of(A), top, "f", S_IFREG | 0644); /* with X */
    ck_assert_int_eq(send_batch(A), 0);
    id = post(B, MSG_LEASE_GET_READ, &lease_get_req_schema, &get);
    gives_back(A, top);
    r = next_recall(A);
    ck_assert(r.ino == ino && r.kind == RECALL_DOWNGRADE);
    expect(B, id);
    ck_assert_int_eq(commit(A, &(struct grant){.ino = ino, .epoch = 1, .gterm = r.gterm, .gcount = r.gcount}, 0, COMMIT_DOWNGRADE,
                            r.recall, NULL), 0);
    ck_assert_int_eq(await_answer(B, &entry_res_schema, &res, 1000), 0);
    ck_assert(res.has_grant && res.grant.kind == LEASE_S);
}
END_TEST

/* 11.6: a change waits, too. What its name leads to is looked up when the holder is done. */
START_TEST(changes_wait)
{
    uint64_t top = held_dir(A, "top"), ino = batch_of(A)->ino;
    struct unlink_req unlink = {.parent = top, .name = wire_str_of("f")};
    struct entry_res res;

    op_batch_make(batch_of(A), top, "f", S_IFIFO | 0644);
    ck_assert_int_eq(send_batch(A), 0);
    op_batch_unlink(batch_of(A), top, "f", false);
    op_batch_make(batch_of(A), top, "f", S_IFSOCK | 0644);
    ck_assert_int_eq(waits_for_a(post(B, MSG_UNLINK, &unlink_req_schema, &unlink), top, &res), 0);
    ck_assert_uint_eq(res.replaced.ino, ino + 1);
    ck_assert_uint_eq(res.dir.size, 0);
}
END_TEST

/* 11.6: what is removed may be a directory that was made and filled meanwhile: it is waited for as well. */
START_TEST(made_meanwhile)
{
    uint64_t top = held_dir(A, "top"), sub = batch_of(A)->ino;
    struct unlink_req unlink = {.parent = top, .name = wire_str_of("d"), .dir = true};
    struct entry_res res;

    op_batch_make(batch_of(A), top, "d", S_IFDIR | 0755);
    expect(B, post(B, MSG_UNLINK, &unlink_req_schema, &unlink));
    gives_back(A, top);
    ck_assert(!B->answered);
    op_batch_make(batch_of(A), sub, "f", S_IFIFO | 0644);
    gives_back(A, sub);
    ck_assert_int_eq(await_answer(B, &entry_res_schema, &res, 1000), -TC_E_NOTEMPTY);
}
END_TEST

/* 11.3: A renames into B's directory and B into A's: each waits for the other's stream, and neither stands in its own. */
START_TEST(crosswise)
{
    uint64_t a = held_dir(A, "a"), b = held_dir(B, "b");
    struct rename_req to_b = {.parent = a, .name = wire_str_of("x"), .new_parent = b, .new_name = wire_str_of("x")};
    struct rename_req to_a = {.parent = b, .name = wire_str_of("y"), .new_parent = a, .new_name = wire_str_of("y")};
    uint64_t id_a, id_b;
    struct entry_res res;

    op_batch_make(batch_of(A), a, "x", S_IFIFO | 0644);
    op_batch_make(batch_of(B), b, "y", S_IFIFO | 0644);
    to_b.ctx.after = to_a.ctx.after = 1;
    id_a = post(A, MSG_RENAME, &rename_req_schema, &to_b);
    id_b = post(B, MSG_RENAME, &rename_req_schema, &to_a);
    ck_assert_int_eq(send_batch(A), 0);
    ck_assert_int_eq(send_batch(B), 0);
    gives_back(B, b);
    gives_back(A, a);
    to_b.ctx.seq = A->seq;
    to_a.ctx.seq = B->seq;
    ck_assert_int_eq(ASK(A, MSG_RENAME, rename_req, to_b, entry_res, &res), 0);
    ck_assert_int_eq(ASK(B, MSG_RENAME, rename_req, to_a, entry_res, &res), 0);
    ck_assert(id_a && id_b);
}
END_TEST

/* 11.8: the next leader knows who holds what. */
START_TEST(next_leader_knows)
{
    uint64_t top = held_dir(A, "top");
    struct lookup_req look = {.parent = top, .name = wire_str_of("f")};
    struct entry_res res;

    member_kill((unsigned)leader());
    ck_assert(sim_run(s, in_ms(3000), has_leader, NULL));
    ck_assert_int_eq(list(A, NULL, 0), 0);
    ck_assert_int_eq(list(B, NULL, 0), 0);
    op_batch_make(batch_of(A), top, "f", S_IFIFO | 0644);
    ck_assert_int_eq(waits_for_a(post(B, MSG_LOOKUP, &lookup_req_schema, &look), top, &res), 0);
    ck_assert(!res.negative);
}
END_TEST

/* 11.7: what B lists when a leader has gone on without it may have been changed by A, who was told that nobody has it. */
START_TEST(late_reference)
{
    uint64_t top = held_dir(A, "top"), ino = batch_of(A)->ino;
    struct getattr_req look = {.ino = ino};
    struct lease_item item = {.ino = ino, .gterm = 1, .gcount = GCOUNT_MEMORY | 1, .kind = LEASE_O};
    struct entry_res res;

    op_batch_make(batch_of(A), top, "f", S_IFIFO | 0644);
    ck_assert_int_eq(send_batch(A), 0);
    member_kill((unsigned)leader());
    ck_assert(sim_run(s, in_ms(3000), has_leader, NULL));
    ck_assert_int_eq(list(A, NULL, 0), 0);
    ck_assert_int_eq(list(B, &item, 1), 0);
    op_batch_chmod(batch_of(A), ino, 0600);
    ck_assert_int_eq(waits_for_a(post(B, MSG_GETATTR, &getattr_req_schema, &look), top, &res), 0);
    ck_assert_uint_eq(res.attr.mode & 07777, 0600);
}
END_TEST

/* 11.9: what others need of a mount that stands still is taken. What it had answered there is lost, the rest is not. */
START_TEST(taken_in_its_sleep)
{
    uint64_t top = held_dir(A, "top"), other = held_dir(A, "other");
    struct lookup_req look = {.parent = top, .name = wire_str_of("f")};
    struct op_batch *p = batch_of(A);
    struct entry_res res;
    struct fsm_lease l;

    A->level = LEVEL_NOW;
    sim_run_until(s, in_ms(1000));
    A->silent = true;
    ck_assert_int_eq(ask_for(B, MSG_LOOKUP, &lookup_req_schema, &look, &entry_res_schema, &res, 5000), 0);
    ck_assert(res.negative);
    ck_assert(fsm_lease(meta_server_fsm(members[leader()].server), other, &l) && l.session == A->session);
    A->silent = false;
    op_batch_make(p, other, "a", S_IFIFO | 0644);
    op_batch_make(p, top, "f", S_IFIFO | 0644);
    op_batch_make(p, other, "b", S_IFIFO | 0644);
    ck_assert_int_eq(send_batch(A), -TC_E_LEASE_LOST);
    ck_assert_uint_eq(p->res.done, 1);
    op_batch_make(p, other, "c", S_IFIFO | 0644);
    op_batch_end(p, other);
    ck_assert_int_eq(send_batch(A), 0);
    ck_assert(p->res.recall); /* S is left of that one ... */
    op_batch_end(p, top);
    ck_assert_int_eq(send_batch(A), 0);
    ck_assert(!p->res.recall); /* ... and nothing of what was taken */
}
END_TEST

/* ---- directories that were there before ---- */

static uint64_t shared_dir(const char *name)
{
    struct make_req req = {.parent = INO_ROOT, .name = wire_str_of(name), .mode = S_IFDIR | 0755, .excl = true};
    struct entry_res res;

    ck_assert_int_eq(ASK(A, MSG_MAKE, make_req, req, entry_res, &res), 0);
    return res.attr.ino;
}

static int claim(struct client *c, uint64_t ino)
{
    struct lease_get_req req = {.ino = ino, .want = LEASE_X};
    struct entry_res res;

    return ask_for(c, MSG_LEASE_GET_X, &lease_get_req_schema, &req, &entry_res_schema, &res, 1000);
}

static struct entry_res look(struct client *c, uint64_t dir, const char *name, uint32_t want_dir)
{
    struct lookup_req req = {.parent = dir, .name = wire_str_of(name), .want_dir = want_dir};
    struct entry_res res;

    ck_assert_int_eq(ASK(c, MSG_LOOKUP, lookup_req, req, entry_res, &res), 0);
    return res;
}

/* 11.1: what others have cached for long is recalled first. That blocks nobody, and whoever comes meanwhile goes first. */
START_TEST(claimed)
{
    uint64_t dir = shared_dir("dir"), id;
    struct lease_get_req req = {.ino = dir, .want = LEASE_X};
    struct make_req make = {.parent = dir, .name = wire_str_of("f"), .mode = S_IFREG | 0644, .excl = true};
    struct recall_item r;
    struct entry_res res;

    ck_assert_int_eq(list(B, NULL, 0), 0);
    sim_run_until(s, in_ms(1000));
    ck_assert(look(B, dir, "f", LEASE_S).has_dir_grant);
    ck_assert_int_eq(claim(A, dir), -TC_E_BUSY); /* B looked just now */
    sim_run_until(s, in_ms(11000));
    id = post(A, MSG_LEASE_GET_X, &lease_get_req_schema, &req);
    r = next_recall(B);
    ck_assert(r.ino == dir && r.kind == RECALL_ALL);
    make.ctx.after = 0;
    ck_assert_int_eq(ASK(B, MSG_MAKE, make_req, make, entry_res, &res), 0);
    expect(A, id);
    ck_assert_int_eq(ack(B, &r, 0), 0);
    ck_assert_int_eq(await_answer(A, &entry_res_schema, &res, 1000), 0);
    ck_assert(res.has_grant && res.grant.kind == LEASE_X && res.attr.size == 1);
    ck_assert_int_eq(claim(B, dir), -TC_E_BUSY);
}
END_TEST

/* 11.1: where mounts take turns nobody gets it for a while, and for twice as long the next time. */
START_TEST(pauses)
{
    uint64_t dir = shared_dir("dir");

    for (unsigned wait = 10; wait <= 20; wait *= 2) {
        struct entry_res res;
        struct lookup_req req = {.parent = dir, .name = wire_str_of("f")};

        ck_assert_int_eq(claim(A, dir), 0);
        ck_assert_int_eq(waits_for_a(post(B, MSG_LOOKUP, &lookup_req_schema, &req), dir, &res), 0);
        sim_run_until(s, in_ms(wait * 1000 - 2000));
        ck_assert_int_eq(claim(A, dir), -TC_E_BUSY);
        sim_run_until(s, in_ms(3000));
    }
}
END_TEST

/* 11.7: an inode is sole if nobody else refers to it, and the asker holds the directory. */
START_TEST(sole)
{
    uint64_t dir = shared_dir("dir");
    struct make_req make = {.parent = dir, .name = wire_str_of("f"), .mode = S_IFREG | 0644, .excl = true};
    struct readdir_req read = {.ino = dir, .max = 10, .plus = true};
    struct lease_get_req get = {.want = LEASE_O};
    struct readdir_res names;
    struct entry_res res;

    ck_assert_int_eq(ASK(A, MSG_MAKE, make_req, make, entry_res, &res), 0);
    make.name = wire_str_of("g");
    make.ctx.seq = 0;
    ck_assert_int_eq(ASK(A, MSG_MAKE, make_req, make, entry_res, &res), 0);
    get.ino = res.attr.ino;
    ck_assert_int_eq(ASK(B, MSG_LEASE_GET_READ, lease_get_req, get, entry_res, &res), 0);
    ck_assert(!look(A, dir, "f", 0).sole);
    ck_assert_int_eq(claim(A, dir), 0);
    ck_assert(look(A, dir, "f", 0).sole);
    ck_assert(!look(A, dir, "g", 0).sole);
    ck_assert_int_eq(ASK(A, MSG_READDIR, readdir_req, read, readdir_res, &names), 0);
    ck_assert_uint_eq(names.entries.n, 2);
    ck_assert_int_eq(names.entries.items[0].sole + names.entries.items[1].sole, 1);
    op_batch_unlink(batch_of(A), dir, "f", false);
    ck_assert_int_eq(send_batch(A), 0);
    member_kill((unsigned)leader());
    ck_assert(sim_run(s, in_ms(3000), has_leader, NULL));
    ck_assert(!look(A, dir, "g", 0).sole); /* B has not listed */
}
END_TEST

/* 9.5: after a leader with a fast clock, the next one still honors the times that a mount has shown, unless they are absurd. */
START_TEST(shown_times_after_a_fast_clock)
{
    struct op_batch *p = batch_of(A);
    uint64_t dir, fast;

    for (unsigned i = 0; i < MEMBERS; i++)
        sim_node_set_wall(members[i].node, 600 * (int64_t)NS_PER_S);
    sim_run_until(s, in_ms(500));
    dir = held_dir(A, "d");
    fast = make(A, "fast", 0).attr.mtime;
    for (unsigned i = 0; i < MEMBERS; i++)
        sim_node_set_wall(members[i].node, 0);
    member_kill((unsigned)leader());
    ck_assert(sim_run(s, in_ms(3000), has_leader, NULL));
    ck_assert_int_eq(list(A, NULL, 0), 0);
    ck_assert_int_eq(list(B, NULL, 0), 0);
    ck_assert_uint_gt(fast, env_realtime(A->env) + 500 * NS_PER_S);

    p->time = fast + 10 * NS_PER_S;
    op_batch_make(p, dir, "shown", S_IFIFO | 0644);
    ck_assert_int_eq(send_batch(A), 0);
    ck_assert_uint_gt(make(A, "later", 0).attr.mtime, fast + 10 * NS_PER_S);

    p->time = fast + 3600 * NS_PER_S;
    op_batch_make(p, dir, "absurd", S_IFIFO | 0644);
    ck_assert_int_eq(send_batch(A), 0);
    ck_assert_uint_lt(make(A, "last", 0).attr.mtime, fast + 100 * NS_PER_S);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("meta-stream");
    TCase *c = tcase_create("meta-stream");
    SRunner *r;

    log_setup(LOG_LEVEL_ERR, 2);
    tcase_add_checked_fixture(c, begin, end);
    tcase_set_timeout(c, 60);
    tcase_add_test(c, attributes_of_what_it_has);
    tcase_add_test(c, shown_times_after_a_fast_clock);
    tcase_add_test(c, requests_follow);
    tcase_add_test(c, requests_behind_what_is_lost);
    tcase_add_test(c, next_leader_answers);
    tcase_add_test(c, names_are_seen);
    tcase_add_test(c, names_are_seen_anywhere);
    tcase_add_test(c, attributes_are_seen);
    tcase_add_test(c, cached_behind_the_holder);
    tcase_add_test(c, changes_wait);
    tcase_add_test(c, made_meanwhile);
    tcase_add_test(c, crosswise);
    tcase_add_test(c, next_leader_knows);
    tcase_add_test(c, late_reference);
    tcase_add_test(c, taken_in_its_sleep);
    tcase_add_test(c, claimed);
    tcase_add_test(c, pauses);
    tcase_add_test(c, sole);
    suite_add_tcase(suite, c);
    r = srunner_create(suite);
    srunner_run_all(r, CK_ENV);
    srunner_free(r);
    return 0;
}
