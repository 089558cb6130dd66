/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that the metadata leader keeps up with clients that produce sessions, orphans and trims as fast as they can, in steps that stay
 * within the work budget, and that it rations the snapshot numbers and plans for large tables. Times are simulated.
 */
#include <stdio.h>

#include "common/base/log.h"
#include "common/base/work.h"
#include "common/wire/map.h"
#include "meta/fsm/fsm_queues.h"
#include "meta/snapshot/snapshot_int.h"
#include "meta/snapshot/snapshot_rate.h"
#include "unit/meta/meta-crowd.h"
#include "unit/op-batch.h"

static struct op_batch batch;

static void begin(void)
{
    snapshots = true;
    session_idle_ms = UINT64_C(1000) * 3600;
    setup();
    while (meta_server_level(members[leader()].server, LEVEL_BOUNDED) < 0)
        sim_run_until(s, in_ms(100));
}

static void end(void)
{
    sim_run_until(s, in_ms(200));
    for (unsigned i = 0; i < MEMBERS; i++)
        ck_assert_uint_eq(fsm_state_hash(meta_server_fsm(members[i].server)), fsm_state_hash(state()));
    op_batch_clear(&batch);
    teardown();
}

/* ---- sessions ---- */

static int session_close(uint64_t session, bool waits)
{
    struct session_close_req req = {.ctx.seq = 1};
    uint64_t own = A->session;

    A->session = session;
    expect(A, post(A, MSG_SESSION_CLOSE, &session_close_req_schema, &req));
    A->session = own;
    return waits ? await_answer(A, NULL, NULL, 3000) : 0;
}

START_TEST(closed_sessions_are_forgotten)
{
    enum { N = 7000, STAY = 4096 };

    sessions_open(N);
    for (unsigned i = 1; i <= N; i++)
        ck_assert_int_eq(session_close(CLIENTS + i, i % WINDOW == 0), 0);
    sim_run_until(s, in_ms(10000));
    ck_assert_uint_eq(fsm_session_counts(state()).ended, N);
    ck_assert_int_eq(session_close(CLIENTS + 1, true), 0); /* A resent request still gets its reply. */
    sim_run_until(s, in_ms(11000));
    ck_assert_uint_eq(fsm_session_counts(state()).ended, STAY);
    ck_assert_int_eq(session_close(CLIENTS + 1, true), -TC_E_SESSION_UNKNOWN);
    ck_assert_int_eq(session_close(CLIENTS + N, true), 0);
}
END_TEST

static struct map *map_now(void)
{
    struct map_get_req req = {0};
    struct cluster_map msg;
    struct map *m = map_new();

    ck_assert_int_eq(ASK(B, MSG_MAP_GET, map_get_req, req, cluster_map, &msg), 0);
    ck_assert_int_eq(map_apply(m, &msg), 0);
    return m;
}

/* Returns the number of dead sessions in the map, which must fence exactly those that have ended. */
static uint32_t map_check(uint64_t last_session)
{
    struct map *m = map_now();
    uint32_t n = m->n_dead;

    for (uint64_t id = 1; id <= last_session; id++)
        ck_assert(map_session_dead(m, id, 1) == !fsm_session_live(state(), id));
    ck_assert(!map_session_dead(m, last_session + 1, 1));
    map_free(m);
    return n;
}

START_TEST(silent_sessions_expire_together)
{
    enum { N = 1100, SILENT_MAX = 1000 };

    sessions_open(N);
    sim_run_until(s, in_ms(300200));
    ck_assert_uint_eq(fsm_session_counts(state()).live, CLIENTS + SILENT_MAX);
    ck_assert(!fsm_session_live(state(), CLIENTS + 1) && fsm_session_live(state(), CLIENTS + N));
}
END_TEST

START_TEST(crashed_clients_leave_the_map)
{
    enum { N = 300 };
    struct session_open_res res = {0};

    node_add(1, LEVEL_EVIDENCE);
    for (unsigned i = 0; i <= N; i++) { /* Each session expires the previous one. */
        struct session_open_req req = {.nonce = 5000 + i, .client = wire_str_of("program"), .previous = res.session};

        ck_assert_int_eq(ASK(A, MSG_SESSION_OPEN, session_open_req, req, session_open_res, &res), 0);
    }
    sim_run_until(s, in_ms(6000));
    ck_assert_uint_eq(map_check(res.session), N); /* The node would not understand a list of survivors. */
    (void)beat(1, LEVEL_BOUNDED, 0);
    sim_run_until(s, in_ms(6000));
    ck_assert_uint_eq(map_check(res.session), 0);
    ck_assert_uint_eq(fsm_session_counts(state()).ended, N); /* Expired clients may still ask for their replies. */
}
END_TEST

/* ---- leases ---- */

enum { LIST_PAGE = 1024 };

/* Tells a new leader of read leases that are left from write leases. */
static void list_pages(uint32_t pages)
{
    static struct lease_item items[LIST_PAGE];

    only = leader();
    for (uint32_t page = 0; page < pages; page++) {
        struct lease_list_req req = {.gen_term = fsm_applied_term(state()), .gen_n = 1, .page = page, .last = page == pages - 1,
                                     .items = {items, LIST_PAGE}};

        for (uint32_t i = 0; i < LIST_PAGE; i++)
            items[i] = (struct lease_item){.ino = 1000 + page * LIST_PAGE + i, .gterm = 1, .gcount = 1, .kind = LEASE_S};
        ck_assert_int_eq(ASK(A, MSG_LEASE_LIST, lease_list_req, req, empty_msg, NULL), 0);
    }
}

START_TEST(former_leader_frees_leases_in_steps)
{
    enum { PAGES = 80000 / LIST_PAGE };
    struct work peak;
    uint64_t before;

    leader_change();
    list_pages(PAGES);
    (void)work_peak_take();
    before = work_done();
    leader_change();
    peak = work_peak_take();
    ck_assert_uint_ge(work_done() - before, UINT64_C(2) * PAGES * LIST_PAGE);
    ck_assert_uint_lt(work_units(&peak), UINT64_C(2) * WORK_BUDGET);
}
END_TEST

/* ---- orphans and trims ---- */

static void batch_send(void)
{
    struct stream_req req = op_batch_request(&batch, ++batch.batch);

    ck_assert_int_eq(ASK(A, MSG_STREAM, stream_req, req, stream_res, &batch.res), 0);
    ck_assert_uint_eq(batch.res.status, 0);
    if (!batch.ino)
        batch.ino = batch.res.ino_from;
    batch.first += batch.n;
    op_batch_clear(&batch);
}

/* Creates the directory @name with @n symbolic links, as fast as a client can. With @deletes, each is deleted again at once. */
static void fill(const char *name, unsigned n, bool deletes)
{
    struct make_req req = {.parent = INO_ROOT, .name = wire_str_of(name), .mode = S_IFDIR | 0755, .excl = true, .want = LEASE_X};
    struct entry_res res;
    struct lease_release_req release;
    uint64_t dir;

    ck_assert_int_eq(ASK(A, MSG_MAKE, make_req, req, entry_res, &res), 0);
    dir = res.attr.ino;
    batch = (struct op_batch){.first = 1, .time = 1};
    batch_send();
    for (unsigned i = 0; i < n; i++) {
        char link[16];

        (void)snprintf(link, sizeof link, "%u", i);
        op_batch_make(&batch, dir, link, S_IFLNK | 0777);
        if (deletes)
            op_batch_unlink(&batch, dir, link, false);
        if (batch.n == STREAM_OPS_MAX)
            batch_send();
    }
    op_batch_end(&batch, dir);
    batch_send();
    release = (struct lease_release_req){.items = {&(struct lease_item){.ino = dir, .gterm = res.grant.gterm,
                                                                        .gcount = fsm_applied(state())}, 1}};
    ck_assert_int_eq(ASK(A, MSG_LEASE_RELEASE, lease_release_req, release, empty_msg, NULL), 0);
}

static uint64_t inodes(void)
{
    uint64_t n, blocks;

    fsm_usage(state(), &n, &blocks);
    return n;
}

static bool inodes_fell_below(void *arg)
{
    return inodes() < *(const uint64_t *)arg;
}

START_TEST(reaping_outpaces_deletion)
{
    enum { N = 8000 };
    uint64_t started = sim_now(s), took, left;

    fill("d", N, true);
    took = sim_now(s) - started;
    left = inodes();
    ck_assert_uint_gt(left, N / 2);
    ck_assert(sim_run(s, in_ms(1100), inodes_fell_below, &left)); /* The next pass begins. */
    left = 3;
    ck_assert(sim_run(s, sim_now(s) + took / 4, inodes_fell_below, &left));
}
END_TEST

START_TEST(large_tree_takes_turns)
{
    enum { N = 8000 };
    struct trash_req drop = {.op = TRASH_DROP, .dir = INO_ROOT, .name = wire_str_of("tree")};
    struct unlink_req unlink = {.parent = INO_ROOT, .name = wire_str_of("small"), .dir = true};
    struct make_req small = {.parent = INO_ROOT, .name = unlink.name, .mode = S_IFDIR | 0755};
    struct entry_res res;
    uint64_t left;

    fill("tree", N, false);
    ck_assert_int_eq(ASK(B, MSG_MAKE, make_req, small, entry_res, &res), 0);
    small.parent = res.attr.ino;
    drop.ctx.seq = ++A->seq;
    ck_assert_int_eq(ASK(A, MSG_TRASH, trash_req, drop, trash_res, NULL), 0);
    left = inodes();
    ck_assert(sim_run(s, in_ms(5000), inodes_fell_below, &left));
    ck_assert_int_eq(ASK(B, MSG_UNLINK, unlink_req, unlink, entry_res, NULL), 0);
    while (fsm_ino_state(state(), small.parent) == 1)
        sim_run_until(s, sim_now(s) + 100 * NS_PER_US);
    ck_assert_uint_gt(inodes(), N / 4);
    left = 2;
    ck_assert(sim_run(s, in_ms(200), inodes_fell_below, &left));
}
END_TEST

START_TEST(trims_follow_the_node)
{
    enum { N = 5000 };
    uint64_t ino = make(A, "f", 0).attr.ino, done = 0, first, last;
    struct store_beat_res res;
    struct work peak;

    table_make(3);
    only = leader();
    for (unsigned i = 0; i <= N; i++) {
        struct setattr_req req = {.ctx.watermark = A->seq - i % WINDOW, .ino = ino, .mask = SET_SIZE, .size = N + 1 - i};

        expect(A, post(A, MSG_SETATTR, &setattr_req_schema, &req));
        if (i % WINDOW == WINDOW - 1 || i == N)
            ck_assert_int_eq(await_answer(A, NULL, NULL, 3000), 0);
    }
    fsm_gc_range(state(), &first, &last);
    ck_assert_uint_ge(last + 1 - first, N);
    do {
        res = beat(1, LEVEL_NOW, done);
        ck_assert_uint_eq(res.gc.items[0].id, done + 1);
        done = res.gc.items[res.gc.n - 1].id;
    } while (res.gc_more);
    ck_assert_uint_eq(done, last);
    (void)work_peak_take();
    for (uint32_t node = 1; node <= 3; node++)
        (void)beat(node, LEVEL_NOW, done);
    sim_run_until(s, in_ms(1100));
    fsm_gc_range(state(), &first, &last);
    ck_assert_uint_gt(first, last);
    peak = work_peak_take();
    ck_assert_uint_lt(work_units(&peak), UINT64_C(2) * WORK_BUDGET);
}
END_TEST

/* ---- requests that have waited ---- */

enum { LISTINGS = 40, LISTED = 1000 }; /* Together they are several times the limit of a step. */

static void listings_post(uint64_t dir, bool anywhere)
{
    for (unsigned i = 0; i < LISTINGS; i++) {
        struct readdir_req req = {.ctx.anywhere = anywhere, .ino = dir, .max = LISTED, .plus = true};

        expect(B, post(B, MSG_READDIR, &readdir_req_schema, &req));
    }
}

static uint64_t root_entry(const char *name)
{
    uint64_t ino;
    uint32_t mode;

    ck_assert_int_eq(fsm_dentry(state(), INO_ROOT, wire_str_of(name), &ino, &mode), 0);
    return ino;
}

/* The simulator fails the test if one step answers all of them. */
START_TEST(waiting_requests_take_turns)
{
    struct lease_get_req get = {.want = LEASE_X};

    fill("d", LISTED, false);
    get.ino = root_entry("d");
    only = (leader() + 1) % MEMBERS;
    listings_post(get.ino, true); /* They wait for one read index. */
    ck_assert_int_eq(await_answer(B, NULL, NULL, 3000), 0);
    only = leader();
    ck_assert_int_eq(ASK(A, MSG_LEASE_GET_X, lease_get_req, get, entry_res, NULL), 0);
    listings_post(get.ino, false); /* They wait for one delegation. */
    ck_assert_uint_eq(next_recall(A).ino, get.ino);
    op_batch_end(&batch, get.ino);
    batch_send();
    ck_assert_int_eq(await_answer(B, NULL, NULL, 3000), 0);
}
END_TEST

/* ---- snapshot numbers ---- */

static int snapshot_as(uint32_t uid, const char *name)
{
    struct snapshot_req req = {.ino = INO_ROOT, .name = wire_str_of(name), .uid = uid, .with_uid = true};

    return ASK(A, MSG_SNAPSHOT, snapshot_req, req, entry_res, NULL);
}

static void numbers_leave(enum number_allowance allowance, uint32_t left)
{
    uint32_t used = fsm_snapshots_made(state()) + fsm_numbers_left(state(), allowance, fsm_clock(state())) - left;

    sim_run_until(s, in_ms(100));
    for (unsigned i = 0; i < MEMBERS; i++)
        meta_server_fsm(members[i].server)->past->made = used;
}

static bool status_has(const char *text)
{
    char *status = meta_server_status_json(members[leader()].server);
    bool has = strstr(status, text) != NULL;

    free(status);
    return has;
}

START_TEST(snapshot_numbers_are_rationed)
{
    ck_assert_int_eq(snapshot_as(1000, "a"), 0);
    numbers_leave(NUMBERS_FOR_USERS, 1000001);
    ck_assert(!status_has("snapshot_rate"));
    numbers_leave(NUMBERS_FOR_USERS, 1);
    ck_assert(status_has("snapshot_rate") && status_has("after 1 more"));
    ck_assert_int_eq(snapshot_as(1000, "b"), 0);
    ck_assert_int_eq(snapshot_as(1000, "c"), -TC_E_MLINK);
    ck_assert(status_has("may be refused"));
    sim_run_until(s, in_ms(60000));
    (void)make(A, "f", 0); /* An entry advances the cluster's clock. */
    ck_assert_int_eq(snapshot_as(1000, "c"), 0);
    numbers_leave(NUMBERS_FOR_ROOT, 1);
    ck_assert(status_has("scheduled snapshots are delayed"));
    ck_assert_int_eq(snapshot_as(0, "d"), 0);
    ck_assert_int_eq(snapshot_as(0, "e"), -TC_E_MLINK);
}
END_TEST

START_TEST(delegation_search_skips_listed_leases)
{
    struct work peak;

    leader_change();
    (void)work_peak_take();
    list_pages(20);
    ck_assert_int_eq(list(B, NULL, 0), 0);
    ck_assert_int_eq(snapshot_as(0, "a"), 0);
    peak = work_peak_take();
    ck_assert_uint_lt(work_units(&peak), UINT64_C(2) * WORK_BUDGET);
}
END_TEST

/* ---- placement ---- */

static void begin_large(void)
{
    placement_groups = 7000;
    begin();
    placement_groups = 16;
}

static uint32_t groups_leaving(uint64_t store)
{
    const struct map_pg *pg;
    uint32_t n = 0;

    for (uint32_t i = 0; (pg = fsm_pg(state(), i)); i++) {
        ck_assert(pg->n_next || !map_is_c1(pg, store));
        n += map_is_c1(pg, store);
    }
    return n;
}

/* So many groups are planned by a job, and moved by several entries. */
START_TEST(large_table_is_rebuilt)
{
    uint64_t epoch;

    table_make(4);
    epoch = fsm_map_epoch(state());
    for (unsigned i = 0; i < 20; i++) {
        for (uint32_t node = 2; node <= 4; node++)
            (void)beat(node, LEVEL_NOW, 0);
        sim_run_until(s, in_ms(200));
    }
    ck_assert_uint_gt(groups_leaving(100), 5000);
    ck_assert_uint_eq(fsm_map_epoch(state()), epoch + 2);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {closed_sessions_are_forgotten, silent_sessions_expire_together, crashed_clients_leave_the_map,
                                  reaping_outpaces_deletion,     large_tree_takes_turns,          trims_follow_the_node,
                                  waiting_requests_take_turns,   snapshot_numbers_are_rationed,   former_leader_frees_leases_in_steps,
                                  delegation_search_skips_listed_leases};
    Suite *suite = suite_create("meta-cleanup");
    TCase *all = tcase_create("all"), *large = tcase_create("large");
    SRunner *runner = srunner_create(suite);

    log_setup(LOG_LEVEL_ERR, 2);
    tcase_add_checked_fixture(all, begin, end);
    tcase_set_timeout(all, 120);
    for (size_t i = 0; i < ARRAY_SIZE(tests); i++)
        tcase_add_test(all, tests[i]);
    suite_add_tcase(suite, all);
    tcase_add_checked_fixture(large, begin_large, end);
    tcase_set_timeout(large, 120);
    tcase_add_test(large, large_table_is_rebuilt);
    suite_add_tcase(suite, large);
    srunner_run_all(runner, CK_ENV);
    srunner_free(runner);
    return 0;
}
