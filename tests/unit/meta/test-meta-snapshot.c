/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests snapshots on the metadata servers, with scripted clients (PROTOCOL 13). A snapshot must capture one point in time for all clients,
 * whichever of them are writing, and must not stall any of them for long. Further cases cover deletion, schedules and the snapshots of
 * mirrors.
 */
#include "unit/meta-world.h"

#include <stdio.h>

#include "common/base/log.h"
#include "common/base/work.h"
#include "meta/snapshot/diff.h"
#include "meta/snapshot/snapshot.h"
#include "unit/op-batch.h"

static uint64_t dir;

static void make_top(void)
{
    struct make_req req = {.parent = INO_ROOT, .name = wire_str_of("d"), .mode = S_IFDIR | 0755, .excl = true};
    struct entry_res res;

    ck_assert_int_eq(ASK(A, MSG_MAKE, make_req, req, entry_res, &res), 0);
    dir = res.attr.ino;
}

static void begin(void)
{
    snapshots = true;
    setup();
    make_top();
}

static struct grant written(struct client *c, const char *name)
{
    struct make_req req = {.parent = dir, .name = wire_str_of(name), .mode = S_IFREG | 0644, .excl = true, .want = LEASE_X};
    struct entry_res res;

    ck_assert_int_eq(ASK(c, MSG_MAKE, make_req, req, entry_res, &res), 0);
    return res.grant;
}

static struct snapshot_req sent;

static void post_snapshot(struct client *c, const char *name, bool remove)
{
    sent = (struct snapshot_req){.ino = dir, .name = wire_str_of(name), .remove = remove};
    (void)post(c, MSG_SNAPSHOT, &snapshot_req_schema, &sent);
}

/* The answer to it; what came while another was waited for comes again. */
static int await_snapshot(struct client *c, struct entry_res *res, uint64_t ms)
{
    return ask_for(c, MSG_SNAPSHOT, &snapshot_req_schema, &sent, &entry_res_schema, res, ms);
}

static int snapshot(struct client *c, const char *name, bool remove, struct entry_res *res)
{
    post_snapshot(c, name, remove);
    return await_snapshot(c, res, 9000);
}

/* Asked to give up X of @g: it says what it has written, and keeps S. */
static void gives_up(struct client *c, const struct grant *g, uint64_t size)
{
    struct recall_item r = next_recall(c);

    ck_assert_uint_eq(r.ino, g->ino);
    ck_assert_uint_eq(r.kind, RECALL_DOWNGRADE);
    ck_assert_int_eq(commit(c, g, size, COMMIT_DOWNGRADE, r.recall, NULL), 0);
}

static struct attr attr_of(struct client *c, uint64_t ino, int status)
{
    struct getattr_req req = {.ino = ino, .want = LEASE_S};
    struct entry_res res = {0};

    ck_assert_int_eq(ASK(c, MSG_GETATTR, getattr_req, req, entry_res, &res), status);
    return res.attr;
}

static int get_x(struct client *c, uint64_t ino, struct entry_res *res)
{
    struct lease_get_req req = {.ino = ino, .want = LEASE_X};

    return ASK(c, MSG_LEASE_GET_X, lease_get_req, req, entry_res, res);
}

/* Two clients write. What both had written when they were asked is in the snapshot, and nothing that came later. */
START_TEST(one_moment)
{
    struct grant a = written(A, "a"), b = written(B, "b");
    struct entry_res res, x;

    post_snapshot(A, "now", false);
    gives_up(B, &b, 100);
    gives_up(A, &a, 10);
    ck_assert_int_eq(await_snapshot(A, &res, 9000), 0);
    ck_assert(ino_is_view(res.attr.ino));
    ck_assert_uint_eq(res.attr.below, 1);
    ck_assert_int_eq(get_x(B, b.ino, &x), 0);
    ck_assert_uint_eq(epoch_gen(x.grant.epoch), 1);
    ck_assert_int_eq(commit(B, &x.grant, 5000, COMMIT_RELEASE, 0, NULL), 0);
    ck_assert_uint_eq(attr_of(A, b.ino, 0).size, 5000);
    ck_assert_uint_eq(attr_of(A, INO_VIEW | UINT64_C(1) << INO_VIEW_SLOT | b.ino, 0).size, 100);
    ck_assert_uint_eq(attr_of(A, INO_VIEW | UINT64_C(1) << INO_VIEW_SLOT | a.ino, 0).size, 10);
}
END_TEST

/* Who wants to write waits until the snapshot is made, and writes in the next generation. */
START_TEST(others_wait)
{
    struct grant a = written(A, "a"), b;
    struct entry_res res = {0};

    post_snapshot(B, "now", false);
    gives_up(A, &a, 10);
    ck_assert_int_eq(get_x(A, a.ino, &res), 0);
    b = res.grant;
    if (epoch_gen(b.epoch) == 0) /* it came before the gate closed */
        gives_up(A, &b, 20);
    ck_assert_int_eq(await_snapshot(B, &res, 9000), 0);
    ck_assert_uint_eq(attr_of(B, INO_VIEW | UINT64_C(1) << INO_VIEW_SLOT | a.ino, 0).size, epoch_gen(b.epoch) ? 10 : 20);
}
END_TEST

/* A holder that does not give up what it has stops the snapshot, not the others. */
START_TEST(one_does_not_answer)
{
    struct entry_res res;

    (void)written(A, "a");
    post_snapshot(B, "now", false);
    (void)next_recall(A);
    for (unsigned i = 0; i < 8; i++) { /* the whole time */
        (void)written(B, (char[]){(char)('b' + i), 0});
        sim_run_until(s, in_ms(1000));
    }
    ck_assert_int_eq(await_snapshot(B, &res, 60000), -TC_E_BUSY);
}
END_TEST

/* Send what A has answered itself. */
static int send_batch(struct op_batch *p)
{
    struct stream_req req = op_batch_request(p, ++p->batch);
    int r = ASK(A, MSG_STREAM, stream_req, req, stream_res, &p->res);

    p->first += p->n;
    op_batch_clear(p);
    return r < 0 ? r : tc_error_from_wire(p->res.status);
}

/* What a client had answered of a directory that it has to itself is in the snapshot, too, and the file that it made there. */
START_TEST(names_behind)
{
    struct op_batch p = {.first = 1, .time = 1};
    struct make_req mk = {.parent = dir, .name = wire_str_of("sub"), .mode = S_IFDIR | 0755, .excl = true, .want = LEASE_X};
    struct lookup_req look = {.name = wire_str_of("f")};
    struct entry_res res, sub;
    struct recall_item r;
    struct grant g;

    while (send_batch(&p) == -TC_E_BACKPRESSURE) /* the level is being raised */
        p.batch--;
    p.ino = p.res.ino_from;
    ck_assert_int_eq(ASK(A, MSG_MAKE, make_req, mk, entry_res, &sub), 0);
    ck_assert(sub.has_grant && sub.grant.kind == LEASE_X);
    post_snapshot(B, "now", false);
    r = next_recall(A);
    ck_assert_uint_eq(r.ino, sub.attr.ino);
    op_batch_make(&p, sub.attr.ino, "f", S_IFREG | 0644);
    op_batch_end(&p, sub.attr.ino);
    ck_assert_int_eq(send_batch(&p), 0);
    g = (struct grant){.ino = p.ino - 1, .gterm = p.res.gterm, .gcount = p.res.gcount, .epoch = p.res.epoch};
    r = next_recall(A);
    ck_assert_uint_eq(r.ino, g.ino);
    mk = (struct make_req){.parent = dir, .name = wire_str_of("meanwhile"), .mode = S_IFREG | 0644, .excl = true, .want = LEASE_X};
    ck_assert_int_eq(ask_for(A, MSG_MAKE, &make_req_schema, &mk, &entry_res_schema, &res, 500), 0); /* the gate is still open */
    ck_assert_int_eq(commit(A, &res.grant, 0, COMMIT_RELEASE, 0, NULL), 0);
    ck_assert_int_eq(commit(A, &g, 77, COMMIT_DOWNGRADE, r.recall, NULL), 0);
    ck_assert_int_eq(await_snapshot(B, &res, 9000), 0);
    look.parent = INO_VIEW | UINT64_C(1) << INO_VIEW_SLOT | sub.attr.ino;
    ck_assert_int_eq(ASK(B, MSG_LOOKUP, lookup_req, look, entry_res, &res), 0);
    ck_assert(res.has_attr);
    ck_assert_uint_eq(res.attr.size, 77);
    ck_assert_uint_eq(res.attr.file, g.ino);
}
END_TEST

static bool is_gone(void *arg)
{
    struct fsm_snapshot f;

    (void)arg;
    return leader() >= 0 && !fsm_snapshot_next(meta_server_fsm(members[leader()].server), 0, &f);
}

/* What a client has cached of a removed snapshot is recalled before anything of it goes. */
START_TEST(removed)
{
    struct grant a = written(A, "a");
    uint64_t view = INO_VIEW | UINT64_C(1) << INO_VIEW_SLOT | a.ino;
    struct recall_item r;

    ck_assert_int_eq(commit(A, &a, 10, COMMIT_RELEASE, 0, NULL), 0);
    ck_assert_int_eq(snapshot(A, "now", false, NULL), 0);
    ck_assert_int_eq(list(B, NULL, 0), 0);
    sim_run_until(s, in_ms(1000)); /* its keepalives have got it the right to cache */
    ck_assert_uint_eq(attr_of(B, view, 0).size, 10);
    ck_assert_int_eq(snapshot(A, "now", true, NULL), 0);
    r = next_recall(B);
    ck_assert_uint_eq(r.ino, view);
    attr_of(A, view, -TC_E_NOENT);
    ck_assert(!is_gone(NULL));
    ck_assert_int_eq(ack(B, &r, 0), 0);
    ck_assert(sim_run(s, in_ms(20000), is_gone, NULL));
}
END_TEST

/* Returns the view of a directory that has one entry there, and @newer more now. */
static uint64_t outgrown(unsigned newer)
{
    struct make_req req = {.parent = dir, .name = wire_str_of("old"), .mode = S_IFIFO | 0644, .excl = true};
    struct entry_res res;
    char name[16];

    ck_assert_int_eq(ASK(A, MSG_MAKE, make_req, req, entry_res, &res), 0);
    ck_assert_int_eq(snapshot(A, "now", false, NULL), 0);
    for (unsigned i = 0; i < newer; i++) {
        (void)snprintf(name, sizeof name, "%u", i);
        req = (struct make_req){.ctx.watermark = A->seq, .parent = dir, .name = wire_str_of(name), .mode = S_IFIFO | 0644, .excl = true};
        ck_assert_int_eq(ASK(A, MSG_MAKE, make_req, req, entry_res, &res), 0);
    }
    return INO_VIEW | UINT64_C(1) << INO_VIEW_SLOT | dir;
}

/* A client takes an empty page for the end, so the leader continues by itself. Other servers leave such a listing to it. */
START_TEST(listing_takes_several_steps)
{
    struct readdir_req req = {.ino = outgrown(3000), .max = 100};
    struct readdir_res res = {0};
    unsigned n = 0;

    (void)work_peak_take();
    while (!res.eof) {
        req.ctx = (struct req_ctx){.anywhere = _i};
        only = _i ? (leader() + 1) % MEMBERS : -1;
        if (ask_for(B, MSG_READDIR, &readdir_req_schema, &req, &readdir_res_schema, &res, 300) != 0) {
            ck_assert(_i);
            req.ctx = (struct req_ctx){0};
            only = -1;
            ck_assert_int_eq(ASK(B, MSG_READDIR, readdir_req, req, readdir_res, &res), 0);
        }
        ck_assert(res.eof || res.entries.n == 1);
        n += res.entries.n;
        req.cookie = res.entries.n ? res.entries.items[0].cookie : 0;
    }
    ck_assert_uint_eq(n, 1);
    ck_assert_uint_le(work_units((struct work[]){work_peak_take()}), WORK_BUDGET * 5 / 4);
}
END_TEST

/* The leader dies while clients are asked: the command is sent again, and the next leader begins anew. */
START_TEST(leader_dies)
{
    struct grant a = written(A, "a");
    struct entry_res res;
    unsigned was = (unsigned)leader();

    post_snapshot(B, "now", false);
    (void)next_recall(A);
    member_kill(was);
    ck_assert(sim_run(s, in_ms(9000), has_leader, NULL));
    ck_assert_int_eq(list(A, NULL, 0), 0);
    ck_assert_int_eq(list(B, NULL, 0), 0);
    ck_assert_int_eq(commit(A, &a, 10, COMMIT_RELEASE, 0, NULL), 0);
    ck_assert_int_eq(await_snapshot(B, &res, 9000), 0);
    ck_assert_uint_eq(attr_of(A, INO_VIEW | UINT64_C(1) << INO_VIEW_SLOT | a.ino, 0).size, 10);
}
END_TEST

/* Clients of earlier releases leave their delegations out of the lease list. The directory's own is recalled all the same. */
START_TEST(unlisted_delegation)
{
    struct op_batch p = {.first = 1, .time = 1};
    struct make_req mk = {.parent = dir, .name = wire_str_of("sub"), .mode = S_IFDIR | 0755, .excl = true, .want = LEASE_X};
    struct entry_res res;

    while (send_batch(&p) == -TC_E_BACKPRESSURE) /* the level is being raised */
        p.batch--;
    ck_assert_int_eq(ASK(A, MSG_MAKE, make_req, mk, entry_res, &res), 0);
    ck_assert(res.has_grant && res.grant.kind == LEASE_X);
    dir = res.attr.ino;
    member_kill((unsigned)leader());
    ck_assert(sim_run(s, in_ms(9000), has_leader, NULL));
    ck_assert_int_eq(list(A, NULL, 0), 0);
    ck_assert_int_eq(list(B, NULL, 0), 0);
    post_snapshot(B, "now", false);
    ck_assert_uint_eq(next_recall(A).ino, dir);
    op_batch_end(&p, dir);
    ck_assert_int_eq(send_batch(&p), 0);
    ck_assert_int_eq(await_snapshot(B, &res, 9000), 0);
}
END_TEST

/* Nothing in a snapshot can be changed. */
START_TEST(read_only)
{
    struct setattr_req set = {.ino = INO_VIEW | UINT64_C(1) << INO_VIEW_SLOT | dir, .mask = SET_MODE};
    struct make_req mk = {.parent = set.ino, .name = wire_str_of("x"), .mode = S_IFREG};
    struct grant a = written(A, "a");
    struct entry_res res;

    ck_assert_int_eq(commit(A, &a, 10, COMMIT_RELEASE, 0, NULL), 0);
    ck_assert_int_eq(snapshot(A, "now", false, NULL), 0);
    ck_assert_int_eq(ASK(A, MSG_SETATTR, setattr_req, set, entry_res, &res), -TC_E_ROFS);
    ck_assert_int_eq(ASK(A, MSG_MAKE, make_req, mk, entry_res, &res), -TC_E_ROFS);
    ck_assert_int_eq(get_x(A, INO_VIEW | UINT64_C(1) << INO_VIEW_SLOT | a.ino, &res), -TC_E_ROFS);
}
END_TEST

/* It can have no snapshot, and hears so at once: nobody is asked for anything while all others wait, and there is no entry. */
START_TEST(a_share_closes_no_gate)
{
    uint64_t applied = fsm_applied(meta_server_fsm(members[leader()].server));

    dir |= UINT64_C(1) << INO_SHARE_SHIFT;
    ck_assert_int_eq(snapshot(B, "now", false, NULL), -TC_E_OPNOTSUPP);
    ck_assert_uint_eq(fsm_applied(meta_server_fsm(members[leader()].server)), applied);
}
END_TEST

/* ---- from time to time ---- */

/* The clocks of all members leap to @seconds before the next full hour. */
static void before_the_hour(uint64_t seconds)
{
    uint64_t now = (UINT64_C(1700000000) * NS_PER_S + sim_now(s)) / NS_PER_S;

    for (unsigned i = 0; i < MEMBERS; i++)
        sim_node_set_wall(members[i].node, (int64_t)((3600 - now % 3600 - seconds) * NS_PER_S));
}

static void schedule_it(struct schedule schedule)
{
    struct snapshot_req req = {.ino = dir, .name = wire_str_of(""), .has_schedule = true, .schedule = schedule};

    ck_assert_int_eq(ask_for(A, MSG_SNAPSHOT, &snapshot_req_schema, &req, &entry_res_schema, NULL, 9000), 0);
}

static unsigned made(void)
{
    struct fsm_snapshot f = {0};
    unsigned n = 0;

    ck_assert(sim_run(s, in_ms(9000), has_leader, NULL));
    while (fsm_snapshot_next(meta_server_fsm(members[leader()].server), f.k, &f))
        n += !f.ended;
    return n;
}

/* With the hour one is made, of what a client has written by then; and no second one. */
START_TEST(with_the_hour)
{
    struct grant a = written(A, "a");

    before_the_hour(5);
    schedule_it((struct schedule){.hourly = 24});
    sim_run_until(s, in_ms(3000));
    ck_assert_uint_eq(made(), 0);
    sim_run_until(s, in_ms(3500));
    gives_up(A, &a, 10);
    sim_run_until(s, in_ms(10000));
    ck_assert_uint_eq(made(), 1);
    ck_assert_uint_eq(attr_of(A, INO_VIEW | UINT64_C(1) << INO_VIEW_SLOT | a.ino, 0).size, 10);
}
END_TEST

/* The leader dies when it is due. All members do, and come back a week later. Each time that is one snapshot. */
START_TEST(members_die)
{
    unsigned was;
    char *status;

    before_the_hour(4);
    schedule_it((struct schedule){.hourly = 24});
    was = (unsigned)leader();
    sim_run_until(s, in_ms(3500));
    member_kill(was);
    sim_run_until(s, in_ms(15000));
    ck_assert_uint_eq(made(), 1);
    for (unsigned i = 0; i < MEMBERS; i++) {
        if (members[i].server)
            member_kill(i);
    }
    for (unsigned i = 0; i < MEMBERS; i++) {
        sim_node_set_wall(members[i].node, (int64_t)NS_PER_S * 7 * 86400);
        member_start(i);
    }
    ck_assert(sim_run(s, in_ms(9000), has_leader, NULL));
    status = meta_server_status_json(members[leader()].server);
    ck_assert_msg(strstr(status, "is late by"), "%s", status);
    free(status);
    sim_run_until(s, in_ms(15000));
    ck_assert_uint_eq(made(), 2);
    status = meta_server_status_json(members[leader()].server);
    ck_assert_ptr_null(strstr(status, "is late by"));
    free(status);
}
END_TEST

/* ---- the policy ---- */

#define USER 2001u

static void raise_level(uint32_t level)
{
    while (meta_server_level(members[leader()].server, level) < 0)
        sim_run_until(s, in_ms(100));
}

static void policy_set(struct snapshot_policy policy)
{
    struct cluster_settings req = {.has_snapshots = true, .snapshots = policy};

    raise_level(LEVEL_RETENTION);
    ck_assert_int_eq(ask_for(A, MSG_SETTINGS, &cluster_settings_schema, &req, &empty_msg_schema, NULL, 9000), 0);
}

static void hour_passes(unsigned hours)
{
    for (unsigned i = 0; i < MEMBERS; i++)
        sim_node_set_wall(members[i].node, (int64_t)hours * 3600 * (int64_t)NS_PER_S);
    sim_run_until(s, in_ms(35000));
}

static bool status_says(const char *words)
{
    char *status = meta_server_status_json(members[leader()].server);
    bool found = strstr(status, words);

    free(status);
    return found;
}

/* At the limit, a user's schedule still replaces its own snapshots. It stops when the user is no longer allowed, whoever leads. */
START_TEST(policy_binds_schedules)
{
    struct setattr_req give = {.ino = dir, .mask = SET_UID, .uid = USER};
    struct snapshot_req req = {.ino = dir, .name = wire_str_of(""), .uid = USER, .has_schedule = true, .schedule = {.hourly = 2}};
    struct fsm *f = meta_server_fsm(members[leader()].server);
    struct entry_res res;

    ck_assert_int_eq(ASK(A, MSG_SETATTR, setattr_req, give, entry_res, &res), 0);
    policy_set((struct snapshot_policy){.per_user = 2});
    ck_assert_int_eq(ask_for(A, MSG_SNAPSHOT, &snapshot_req_schema, &req, &entry_res_schema, NULL, 9000), 0);
    for (unsigned hour = 1; hour <= 3; hour++)
        hour_passes(hour);
    ck_assert_uint_eq(made(), 2);
    ck_assert_uint_eq(fsm_snapshots_made(f), 3);

    policy_set((struct snapshot_policy){.allow = SNAPSHOT_ALLOW_LISTED});
    member_kill((unsigned)leader());
    hour_passes(4);
    ck_assert_uint_eq(fsm_snapshots_made(meta_server_fsm(members[leader()].server)), 3);
    ck_assert(status_says("the snapshot policy does not allow its owner"));
}
END_TEST

/* ---- mirrors ---- */

static int as_user(uint32_t uid, const char *name, bool remove)
{
    sent = (struct snapshot_req){.ino = dir, .name = wire_str_of(name), .remove = remove, .uid = uid, .with_uid = true};
    return await_snapshot(A, NULL, 9000);
}

static int report(const char *mirror, uint32_t cleared, uint32_t failed)
{
    sent = (struct snapshot_req){.ino = dir, .name = wire_str_of(""), .has_report = true, .report = {wire_str_of(mirror), cleared, failed}};
    return await_snapshot(A, NULL, 9000);
}

static uint32_t faults_of_only_mirror(void)
{
    struct fsm_mirror *list;
    uint32_t faults;

    ck_assert_uint_eq(fsm_mirrors(meta_server_fsm(members[leader()].server), &list), 1);
    faults = list->faults;
    free(list);
    return faults;
}

START_TEST(mirror_holds_its_snapshots)
{
    raise_level(LEVEL_RETENTION);
    ck_assert_int_eq(as_user(0, "mirror.m.60.one", false), 0);
    ck_assert_int_eq(as_user(0, "mirror.m.60.two", false), 0);
    ck_assert_int_eq(as_user(0, "ordinary", false), 0);
    ck_assert_int_eq(as_user(USER, "mirror.m.60.imitated", false), 0);
    ck_assert_int_eq(as_user(USER, "mirror.m.60.one", true), -TC_E_PERM);
    ck_assert_int_eq(as_user(USER, "ordinary", true), 0);
    ck_assert_int_eq(as_user(USER, "mirror.m.60.imitated", true), 0);
    ck_assert_int_eq(as_user(0, "mirror.m.60.one", true), 0);
    ck_assert_int_eq(snapshot(A, "mirror.m.60.two", true, NULL), 0); /* as a mount of an earlier release sends it */
}
END_TEST

START_TEST(mirror_faults_persist)
{
    raise_level(LEVEL_RETENTION);
    ck_assert_int_eq(as_user(0, "mirror.m.60.one", false), 0);
    ck_assert_int_eq(report("m", 0, MIRROR_RUN_FAILED), -TC_E_OPNOTSUPP);
    ck_assert_uint_lt(fsm_level(meta_server_fsm(members[leader()].server)), LEVEL_SAFEGUARDS);

    raise_level(LEVEL_SAFEGUARDS);
    ck_assert_int_eq(report("other", 0, MIRROR_RUN_FAILED), -TC_E_NOENT);
    ck_assert_int_eq(report("m", 0, 256), -TC_E_INVAL);
    ck_assert_int_eq(report("m", 0, MIRROR_RUN_FAILED | MIRROR_VERIFY_FAILED), 0);
    ck_assert_int_eq(as_user(0, "mirror.m.3600.two", false), 0);
    ck_assert_int_eq(as_user(0, "mirror.m.60.one", true), 0);
    ck_assert_int_eq(report("m", MIRROR_RUN_FAILED, 0), 0);
    member_kill((unsigned)leader());
    sim_run_until(s, in_ms(3000));
    ck_assert_uint_eq(faults_of_only_mirror(), MIRROR_VERIFY_FAILED);
    ck_assert(status_says("its last verification failed") && !status_says("its last run failed"));
}
END_TEST

/* Each level of a deep tree is delegated, or has a file under a write lease. A snapshot elsewhere has to rule all of them out. */
START_TEST(deep_tree_is_walked_once)
{
    struct op_batch p = {.first = 1, .time = 1};
    uint64_t parent = INO_ROOT;
    struct entry_res res;

    raise_level(LEVEL_BOUNDED); /* This happens while the tree is empty, as in a new cluster. */
    make_top();
    ck_assert_int_eq(send_batch(&p), 0); /* Only a client that has a write-back log gets delegations. */
    for (unsigned depth = 0; depth < 400; depth++) {
        struct make_req req = {.ctx.watermark = A->seq, .parent = parent, .name = wire_str_of("deep"), .mode = S_IFDIR | 0755,
                               .excl = true, .want = _i ? 0 : LEASE_X};

        ck_assert_int_eq(ASK(A, MSG_MAKE, make_req, req, entry_res, &res), 0);
        parent = res.attr.ino;
        req = (struct make_req){.parent = parent, .name = wire_str_of("f"), .mode = S_IFREG | 0644, .excl = true, .want = LEASE_X};
        if (_i)
            ck_assert_int_eq(ASK(A, MSG_MAKE, make_req, req, entry_res, &res), 0);
        ck_assert(res.has_grant && res.grant.kind == LEASE_X);
    }
    (void)work_peak_take();
    ck_assert_int_eq(snapshot(B, "now", false, NULL), 0);
    ck_assert_uint_le(work_units((struct work[]){work_peak_take()}), WORK_BUDGET);
}
END_TEST

/* The leader continues the lookup by itself, so the client sees one request and one reply. */
START_TEST(lookup_takes_several_steps)
{
    uint64_t bottom;
    struct entry_res res;
    struct lookup_req req = {.name = wire_str_of("now")};

    raise_level(LEVEL_BOUNDED);
    make_top();
    bottom = dir;
    for (unsigned depth = 0; depth < 1500; depth++) {
        struct make_req make = {.ctx.watermark = A->seq, .parent = bottom, .name = wire_str_of("deep"), .mode = S_IFDIR | 0755};

        ck_assert_int_eq(ASK(A, MSG_MAKE, make_req, make, entry_res, &res), 0);
        bottom = res.attr.ino;
    }
    ck_assert_int_eq(snapshot(B, "now", false, NULL), 0);
    req.parent = view_ino(0, bottom);
    (void)work_peak_take();
    expect(B, post(B, MSG_LOOKUP, &lookup_req_schema, &req));
    ck_assert_int_eq(await_answer(B, &entry_res_schema, &res, 100), 0);
    ck_assert(res.has_attr && ino_count(res.attr.ino) == bottom);
    ck_assert_uint_le(work_units((struct work[]){work_peak_take()}), (uint64_t)2 * WORK_BUDGET);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("snapshot");
    TCase *c = tcase_create("snapshot");
    SRunner *r;
    int failed;

    log_setup(LOG_LEVEL_ERR, 2);
    tcase_add_checked_fixture(c, begin, teardown);
    tcase_set_timeout(c, 60);
    tcase_add_test(c, one_moment);
    tcase_add_test(c, others_wait);
    tcase_add_test(c, one_does_not_answer);
    tcase_add_test(c, names_behind);
    tcase_add_test(c, removed);
    tcase_add_loop_test(c, listing_takes_several_steps, 0, 2);
    tcase_add_test(c, leader_dies);
    tcase_add_test(c, unlisted_delegation);
    tcase_add_test(c, read_only);
    tcase_add_test(c, a_share_closes_no_gate);
    tcase_add_test(c, with_the_hour);
    tcase_add_test(c, members_die);
    tcase_add_test(c, policy_binds_schedules);
    tcase_add_test(c, mirror_holds_its_snapshots);
    tcase_add_test(c, mirror_faults_persist);
    suite_add_tcase(suite, c);
    c = tcase_create("empty");
    tcase_add_checked_fixture(c, setup, teardown);
    tcase_set_timeout(c, 60);
    tcase_add_loop_test(c, deep_tree_is_walked_once, 0, 2);
    tcase_add_test(c, lookup_takes_several_steps);
    suite_add_tcase(suite, c);
    r = srunner_create(suite);
    srunner_run_all(r, CK_ENV);
    failed = srunner_ntests_failed(r);
    srunner_free(r);
    return failed ? 1 : 0;
}
