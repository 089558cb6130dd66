/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that the metadata servers stay within the limit of a step when thousands of sessions end at once, at the bottom of a deep tree, and
 * in the status of the largest cluster (PROTOCOL 9.10). The simulator aborts a step that exceeds it. Times are simulated.
 */
#include <jansson.h>
#include <stdio.h>

#include "common/base/log.h"
#include "common/base/work.h"
#include "common/wire/messages/clients.h"
#include "meta/fsm/fsm_int.h"
#include "unit/meta/meta-crowd.h"
#include "unit/op-batch.h"

enum { SESSIONS = CLIENT_SESSIONS_MAX - CLIENTS };

static void begin(void)
{
    session_idle_ms = UINT64_C(2000) * 3600;
    setup();
    while (meta_server_level(members[leader()].server, LEVEL_NOW) < 0)
        sim_run_until(s, in_ms(100));
}

static void end(void)
{
    sim_run_until(s, in_ms(200));
    for (unsigned i = 0; i < MEMBERS; i++) {
        if (members[i].server)
            ck_assert_uint_eq(fsm_state_hash(meta_server_fsm(members[i].server)), fsm_state_hash(state()));
    }
    teardown();
}

static void restart(void)
{
    for (unsigned i = 0; i < MEMBERS; i++)
        member_kill(i);
    for (unsigned i = 0; i < MEMBERS; i++)
        member_start(i);
    ck_assert(sim_run(s, in_ms(10000), has_leader, NULL));
    only = leader();
}

static const char *numbered(unsigned i)
{
    static char name[16];

    (void)snprintf(name, sizeof name, "%u", i);
    return name;
}

/* ---- sessions ---- */

static bool few_are_live(void *arg)
{
    return leader() >= 0 && fsm_session_counts(state()).live <= *(const uint64_t *)arg;
}

START_TEST(idle_sessions_expire_in_steps)
{
    uint64_t live = SESSIONS;

    sessions_open(SESSIONS);
    session_idle_ms = 5000;
    restart(); /* The new leader has heard of all of them at the same moment. */
    ck_assert(sim_run(s, in_ms(6000), few_are_live, &live));
    sim_run_until(s, in_ms(10));
    ck_assert_uint_gt(fsm_session_counts(state()).live, SESSIONS / 2);
    live = CLIENTS;
    ck_assert(sim_run(s, in_ms(3000), few_are_live, &live));
    ck_assert(fsm_session_live(state(), A->session) && fsm_session_live(state(), B->session));
}
END_TEST

START_TEST(a_session_beyond_the_limit_is_refused)
{
    struct session_open_req req = {.nonce = 100, .client = wire_str_of("late")};
    struct session_open_res res;
    uint64_t live = CLIENTS;

    sessions_open(SESSIONS);
    ck_assert_int_eq(ASK(A, MSG_SESSION_OPEN, session_open_req, req, session_open_res, &res), -TC_E_LIMIT);
    req.previous = CLIENTS + 1;
    ck_assert_int_eq(ASK(A, MSG_SESSION_OPEN, session_open_req, req, session_open_res, &res), 0);
    ck_assert_uint_eq(fsm_session_counts(state()).live, CLIENT_SESSIONS_MAX);
    req.nonce++;
    ck_assert_int_eq(ASK(A, MSG_SESSION_OPEN, session_open_req, req, session_open_res, &res), -TC_E_LIMIT);
    session_idle_ms = 5000;
    restart();
    ck_assert(sim_run(s, in_ms(10000), few_are_live, &live));
    ck_assert_int_eq(ASK(A, MSG_SESSION_OPEN, session_open_req, req, session_open_res, &res), 0);
}
END_TEST

/* Makes A send its next requests as the first ones of @session. */
static void act_as(uint64_t session)
{
    A->session = session;
    A->seq = 0;
    A->silent = true;
}

/* Creates @n inodes in @dir, with write leases or delegations. */
static void make_leased(uint64_t dir, uint32_t type, unsigned n)
{
    static unsigned made;

    for (unsigned i = 1; i <= n; i++) {
        struct make_req req = {.ctx.watermark = A->seq - (i - 1) % WINDOW, .parent = dir, .name = wire_str_of(numbered(made++)),
                               .mode = type | 0755, .want = LEASE_X, .takes_credit = true};
        struct entry_res res;

        expect(A, post(A, MSG_MAKE, &make_req_schema, &req));
        if (i % WINDOW == 0 || i == n) {
            ck_assert_int_eq(await_answer(A, &entry_res_schema, &res, 3000), 0);
            ck_assert(res.has_grant && res.grant.kind == LEASE_X);
        }
    }
}

static uint64_t dir_with_quota(void)
{
    struct make_req req = {.parent = INO_ROOT, .name = wire_str_of("quota"), .mode = S_IFDIR | 0755};
    struct quota_req quota = {.mask = QUOTA_FILES, .files = 100000000};
    struct entry_res res;
    int r;

    A->level = B->level = LEVEL_NOW;
    sim_run_until(s, in_ms(600));
    ck_assert_int_eq(ASK(B, MSG_MAKE, make_req, req, entry_res, &res), 0);
    quota.dir = res.attr.ino;
    while ((r = ASK(B, MSG_QUOTA, quota_req, quota, empty_msg, NULL)) == -TC_E_AGAIN)
        sim_run_until(s, in_ms(100));
    ck_assert_int_eq(r, 0);
    return quota.dir;
}

/* Each of these has as many delegations below a quota as a client keeps, and each delegation has a row. */
START_TEST(silent_sessions_return_their_credits)
{
    enum { HOLDERS = 5, DELEGATIONS = 4096, SILENT_MAX = 1000 };
    const uint64_t dir = dir_with_quota();
    uint64_t live = CLIENTS + SILENT_MAX;

    sessions_open(SILENT_MAX + HOLDERS);
    for (unsigned i = 1; i <= HOLDERS; i++) {
        act_as(CLIENTS + i);
        make_leased(dir, S_IFDIR, DELEGATIONS);
    }
    A->session = 1;
    A->silent = false;
    leader_change();
    ck_assert(fsm_has_credit(state(), dir + 1));
    ck_assert(sim_run(s, in_ms(302000), few_are_live, &live));
    for (uint64_t i = 1; i <= (uint64_t)HOLDERS * DELEGATIONS; i++)
        ck_assert(!fsm_has_credit(state(), dir + i));
}
END_TEST

static bool nothing_is_leased(void *arg TC_UNUSED)
{
    struct fsm_session f = {0};

    while (fsm_session_next(state(), f.id, &f)) {
        if (f.n_x)
            return false;
    }
    return true;
}

/* After an hour, the leader revokes all write leases of a suspended client. */
START_TEST(suspended_clients_lose_their_leases_in_steps)
{
    enum { SUSPENDED = 300, FILES = 64 };

    only = leader();
    for (unsigned i = 1; i <= SUSPENDED; i++) {
        struct session_open_req req = {.nonce = 5000 + i, .client = wire_str_of("laptop"), .level = LEVEL_NOW};
        struct session_open_res res;

        ck_assert_int_eq(ASK(A, MSG_SESSION_OPEN, session_open_req, req, session_open_res, &res), 0);
        act_as(res.session);
        make_leased(INO_ROOT, S_IFREG, FILES);
    }
    leader_change();
    sim_run_until(s, in_ms(3599000));
    ck_assert(!nothing_is_leased(NULL));
    ck_assert(sim_run(s, in_ms(5000), nothing_is_leased, NULL));
    ck_assert_uint_eq(fsm_session_counts(state()).live, CLIENTS + SUSPENDED);
}
END_TEST

static int key_change(uint32_t op, struct key_admin_res *res)
{
    struct key_admin_req req = {.op = op, .name = wire_str_of("fleet"), .flags = KEY_WRITE};
    int r;

    while ((r = ASK(B, MSG_KEY_ADMIN, key_admin_req, req, key_admin_res, res)) == -TC_E_AGAIN)
        sim_run_until(s, in_ms(10));
    return r;
}

static void sessions_open_with_key(void)
{
    const struct env_sender server = {.kind = SENDER_SERVER};
    struct key_admin_res res;

    for (unsigned i = 0; i < MEMBERS; i++)
        sim_node_set_key(members[i].node, server);
    sim_node_set_key(B->node, server);
    ck_assert_int_eq(key_change(KEY_ADD, &res), 0);
    A->silent = true;
    sim_node_set_key(A->node, (struct env_sender){.kind = SENDER_CLIENT, .key = res.key.id, .generation = 1});
    sessions_open(SESSIONS);
}

START_TEST(a_revocation_returns_when_all_sessions_have_ended)
{
    struct key_admin_res res;

    sessions_open_with_key();
    ck_assert_int_eq(key_change(KEY_REVOKE, &res), 0);
    ck_assert_uint_eq(res.ended, SESSIONS);
    ck_assert_uint_eq(fsm_session_counts(state()).live, CLIENTS);
}
END_TEST

START_TEST(the_next_leader_completes_a_revocation)
{
    struct key_admin_req req = {.op = KEY_REVOKE, .name = wire_str_of("fleet")};
    uint64_t live = SESSIONS;

    sessions_open_with_key();
    (void)post(B, MSG_KEY_ADMIN, &key_admin_req_schema, &req);
    ck_assert(sim_run(s, in_ms(1000), few_are_live, &live));
    member_kill((unsigned)leader());
    ck_assert(sim_run(s, in_ms(5000), has_leader, NULL));
    ck_assert_uint_gt(fsm_session_counts(state()).live, CLIENTS);
    live = CLIENTS;
    ck_assert(sim_run(s, in_ms(1000), few_are_live, &live));
}
END_TEST

/* ---- deep trees ---- */

enum { DEPTH = 17000 }; /* Reading all ancestors exceeds the limit of a step. */

static struct op_batch batch;

static void batch_send(void)
{
    struct stream_req req = op_batch_request(&batch, ++batch.batch);

    ck_assert_int_eq(ASK(A, MSG_STREAM, stream_req, req, stream_res, &batch.res), 0);
    ck_assert_uint_eq(batch.res.status, 0);
    batch.first += batch.n;
    op_batch_clear(&batch);
}

static struct entry_res make_in(uint64_t dir, const char *name, uint32_t type, uint32_t want)
{
    struct make_req req = {.ctx.watermark = A->seq, .parent = dir, .name = wire_str_of(name), .mode = type | 0755, .want = want,
                           .takes_credit = true};
    struct entry_res res;

    ck_assert_int_eq(ASK(A, MSG_MAKE, make_req, req, entry_res, &res), 0);
    return res;
}

static void caches_drop(void)
{
    sim_run_until(s, in_ms(100));
    for (unsigned i = 0; i < MEMBERS; i++)
        inode_cache_drop(meta_server_fsm(members[i].server));
}

START_TEST(operations_at_the_bottom_of_a_deep_tree)
{
    const uint64_t top = dir_with_quota();
    struct statfs_req statfs = {0};
    struct statfs_res space;
    struct lookup_req lookup;
    struct unlink_req unlink;
    struct entry_res file, dir;
    uint64_t bottom = top;

    only = leader();
    for (unsigned i = 0; i < DEPTH; i++)
        bottom = make_in(bottom, "d", S_IFDIR, 0).attr.ino;
    restart();
    ck_assert(list(A, NULL, 0) == 0 && list(B, NULL, 0) == 0);
    sim_run_until(s, in_ms(600));
    (void)make_in(top, "beside", S_IFREG, 0); /* The quota needs the usage that is still pending at the bottom. */
    caches_drop();
    file = make_in(bottom, "f", S_IFREG, LEASE_X);
    caches_drop();
    ck_assert_int_eq(commit(A, &file.grant, 99, COMMIT_RELEASE, 0, NULL), 0);
    caches_drop();
    lookup = (struct lookup_req){.parent = bottom, .name = wire_str_of("f")};
    ck_assert_int_eq(ASK(A, MSG_LOOKUP, lookup_req, lookup, entry_res, &file), 0);
    ck_assert_uint_eq(file.attr.size, 99);
    caches_drop();
    statfs.ino = bottom;
    ck_assert_int_eq(ASK(A, MSG_STATFS, statfs_req, statfs, statfs_res, &space), 0);
    caches_drop();
    dir = make_in(bottom, "delegated", S_IFDIR, LEASE_X);
    batch = (struct op_batch){.first = 1, .time = 1};
    batch_send();
    batch.ino = batch.res.ino_from;
    caches_drop();
    op_batch_make(&batch, dir.attr.ino, "link", S_IFLNK | 0777);
    op_batch_end(&batch, dir.attr.ino);
    batch_send();
    caches_drop();
    unlink = (struct unlink_req){.parent = bottom, .name = lookup.name};
    ck_assert_int_eq(ASK(A, MSG_UNLINK, unlink_req, unlink, entry_res, NULL), 0);
    sim_run_until(s, in_ms(3000));
}
END_TEST

/* ---- status ---- */

enum { NODES = 1024, GROUPS = 65535 };

static void begin_largest(void)
{
    placement_groups = GROUPS;
    begin();
}

static void nodes_beat(void)
{
    for (uint32_t node = 1; node <= NODES; node++) {
        const uint64_t size = (UINT64_C(1000) + node) << 30;
        struct store_beat_req req = {.store = 99 + node, .start = 1, .capacity = size, .free = size, .level = LEVEL_NOW};

        expect(B, post(B, MSG_STORE_BEAT, &store_beat_req_schema, &req));
        if (node % WINDOW == 0 || node == NODES)
            ck_assert_int_eq(await_answer(B, NULL, NULL, 3000), 0);
    }
}

/* The table is made when all nodes are there, and their sizes differ, so that it has many distinct sets of replicas. */
static void cluster_fill(void)
{
    only = leader();
    for (uint32_t node = 1; node <= NODES; node++)
        node_add(node, LEVEL_NOW);
    nodes_beat();
    nodes_listen();
    for (unsigned i = 0; i < 100 && !fsm_has_table(state()); i++) {
        nodes_beat();
        sim_run_until(s, in_ms(200));
    }
    ck_assert(fsm_has_table(state()));
    sessions_open(SESSIONS);
    nodes_beat();
}

static json_t *status_ask(uint32_t what)
{
    struct status_req req = {.what = what};
    struct status_res res;
    json_t *status;

    ck_assert_int_eq(ASK(B, MSG_STATUS, status_req, req, status_res, &res), 0);
    status = json_loadb(res.json.p, res.json.n, 0, NULL);
    ck_assert_uint_eq(json_array_size(json_object_get(status, "stores")), NODES);
    ck_assert_uint_gt(json_array_size(json_object_get(status, "replica_sets")), GROUPS / 8);
    ck_assert_int_eq(json_integer_value(json_object_get(status, "sessions")), CLIENTS + SESSIONS);
    return status;
}

START_TEST(status_of_the_largest_cluster)
{
    json_t *status;

    cluster_fill();
    json_decref(status_ask(STATUS_HEALTH));
    json_decref(status_ask(STATUS_STATS));
    status = status_ask(STATUS_MOUNTS);
    ck_assert_uint_eq(json_array_size(json_object_get(status, "mounts")), CLIENTS + SESSIONS);
    json_decref(status);
    sim_run_until(s, in_ms(12000));
    nodes_beat();
    status = status_ask(STATUS_HEALTH);
    ck_assert_uint_eq(json_array_size(json_object_get(status, "silent_sessions")), SESSIONS);
    ck_assert_uint_lt(json_array_size(json_object_get(status, "problems")), SESSIONS / 4);
    json_decref(status);
    ck_assert_int_eq(ASK(B, MSG_STATUS, status_req, (struct status_req){.what = STATUS_PGS}, status_res, NULL), -TC_E_LIMIT);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {idle_sessions_expire_in_steps,
                                  a_session_beyond_the_limit_is_refused,
                                  silent_sessions_return_their_credits,
                                  suspended_clients_lose_their_leases_in_steps,
                                  a_revocation_returns_when_all_sessions_have_ended,
                                  the_next_leader_completes_a_revocation,
                                  operations_at_the_bottom_of_a_deep_tree};
    Suite *suite = suite_create("meta-bounds");
    TCase *all = tcase_create("all"), *largest = tcase_create("largest");
    SRunner *runner = srunner_create(suite);

    log_setup(LOG_LEVEL_ERR, 2);
    tcase_add_checked_fixture(all, begin, end);
    tcase_set_timeout(all, 120);
    for (size_t i = 0; i < ARRAY_SIZE(tests); i++)
        tcase_add_test(all, tests[i]);
    suite_add_tcase(suite, all);
    tcase_add_checked_fixture(largest, begin_largest, end);
    tcase_set_timeout(largest, 120);
    tcase_add_test(largest, status_of_the_largest_cluster);
    suite_add_tcase(suite, largest);
    srunner_run_all(runner, CK_ENV);
    srunner_free(runner);
    return 0;
}
