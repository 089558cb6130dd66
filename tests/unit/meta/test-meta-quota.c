/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that the leader recalls the delegation of a directory that is moved below a quota (PROTOCOL 15.5), even while another quota is
 * being set or the leader changes, and that it recalls the write leases below a full quota in bounded steps (15.3).
 */
#include "unit/meta-world.h"

#include <stdio.h>

#include "common/base/log.h"
#include "common/base/work.h"
#include "meta/quota/quota.h"
#include "unit/op-batch.h"

static struct op_batch batches[CLIENTS];
static uint64_t limited, moved;

static int send_batch(struct client *c)
{
    struct op_batch *p = &batches[c - clients];
    struct stream_req req = op_batch_request(p, ++p->batch);
    int r = ASK(c, MSG_STREAM, stream_req, req, stream_res, &p->res);

    p->first += p->n;
    op_batch_clear(p);
    return r < 0 ? r : tc_error_from_wire(p->res.status);
}

static uint64_t make_dir(struct client *c, uint64_t parent, const char *name, uint32_t want)
{
    struct make_req req = {.parent = parent, .name = wire_str_of(name), .mode = S_IFDIR | 0755, .excl = true, .want = want};
    struct entry_res res;

    ck_assert_int_eq(ASK(c, MSG_MAKE, make_req, req, entry_res, &res), 0);
    ck_assert(!want || (res.has_grant && res.grant.kind == want));
    return res.attr.ino;
}

static int set_quota(uint64_t dir)
{
    struct quota_req req = {.dir = dir, .mask = QUOTA_FILES, .files = 100};

    return ask_for(B, MSG_QUOTA, &quota_req_schema, &req, &empty_msg_schema, NULL, 500);
}

static void begin(void)
{
    int r = -TC_E_AGAIN;

    setup();
    for (unsigned i = 0; i < CLIENTS; i++) {
        clients[i].level = LEVEL_NOW;
        batches[i] = (struct op_batch){.first = 1, .time = 1};
        while (send_batch(&clients[i]) == -TC_E_BACKPRESSURE) /* the level is being raised */
            batches[i].batch--;
    }
    while (meta_server_level(members[leader()].server, LEVEL_USAGE) < 0) /* An empty tree needs no usage scan. */
        sim_run_until(s, in_ms(100));
    sim_run_until(s, in_ms(1000)); /* their keepalives tell the level */
    limited = make_dir(B, INO_ROOT, "limited", 0);
    moved = make_dir(B, INO_ROOT, "moved", 0);
    for (unsigned i = 0; i < 100 && r == -TC_E_AGAIN; i++) {
        sim_run_until(s, in_ms(200));
        r = set_quota(limited);
    }
    ck_assert_int_eq(r, 0);
}

/* B moves a directory below the quota. A gives up the D that it has there, but gets another meanwhile: that is returned. */
static uint64_t move_in(void)
{
    struct rename_req req = {.parent = INO_ROOT, .name = wire_str_of("moved"), .new_parent = limited, .new_name = wire_str_of("in")};
    uint64_t deep = make_dir(A, moved, "deep", 0), early = make_dir(A, deep, "early", LEASE_X), late;

    expect(B, post(B, MSG_RENAME, &rename_req_schema, &req));
    ck_assert_uint_eq(next_recall(A).ino, early);
    late = make_dir(A, deep, "late", LEASE_X);
    op_batch_end(&batches[0], early);
    ck_assert_int_eq(send_batch(A), 0);
    ck_assert_int_eq(await_answer(B, NULL, NULL, 3000), 0);
    return late;
}

static bool is_recalled(void *arg)
{
    for (unsigned i = 0; i < A->n_recalls; i++) {
        if (A->recalls[i].ino == *(uint64_t *)arg)
            return true;
    }
    return false;
}

START_TEST(moved_in)
{
    uint64_t late = move_in();

    ck_assert(sim_run(s, in_ms(1000), is_recalled, &late));
}
END_TEST

/* Another quota is being set, and waits for a mount. */
START_TEST(while_another_is_set)
{
    uint64_t other = make_dir(B, INO_ROOT, "other", 0), late;

    (void)make_dir(B, other, "held", LEASE_X);
    ck_assert_int_eq(set_quota(other), -TC_E_DEADLINE);
    late = move_in();
    ck_assert(sim_run(s, in_ms(1000), is_recalled, &late));
}
END_TEST

/* The next leader has not seen the move. */
START_TEST(leader_dies)
{
    uint64_t late = move_in();
    struct lease_item item = {.ino = late, .kind = LEASE_X};
    struct fsm_lease f;

    ck_assert(fsm_lease(meta_server_fsm(members[leader()].server), late, &f));
    item.gterm = f.gterm;
    item.gcount = f.gcount;
    member_kill((unsigned)leader());
    ck_assert(sim_run(s, in_ms(9000), has_leader, NULL));
    A->n_recalls = 0;
    ck_assert_int_eq(list(A, &item, 1), 0);
    ck_assert_int_eq(list(B, NULL, 0), 0);
    ck_assert(sim_run(s, in_ms(5000), is_recalled, &late));
}
END_TEST

/* ---- a full quota ---- */

enum { LEASES = 5000, WINDOW = 100, BYTES = 1 << 20 };

static struct fsm *state(void)
{
    return meta_server_fsm(members[leader()].server);
}

/* Creates @n files under write leases, and returns the first of their consecutive numbers. */
static uint64_t make_files(struct client *c, uint64_t dir, const char *prefix, unsigned n)
{
    struct entry_res res = {0};

    for (unsigned i = 1; i <= n; i++) {
        struct make_req req = {.parent = dir, .mode = S_IFREG | 0644, .excl = true, .want = LEASE_X};
        char name[32];

        (void)snprintf(name, sizeof name, "%s%u", prefix, i);
        req.ctx.watermark = c->seq - MIN(c->seq, (uint64_t)WINDOW);
        req.name = wire_str_of(name);
        expect(c, post(c, MSG_MAKE, &make_req_schema, &req));
        if (i % WINDOW == 0 || i == n)
            ck_assert_int_eq(await_answer(c, &entry_res_schema, &res, 3000), 0);
    }
    return res.attr.ino + 1 - n;
}

/* Commits @like for @n files from like.ino on, and returns whether the quota has refused the first for good. */
static bool commit_files(struct client *c, struct commit_item like, unsigned n)
{
    struct commit_item items[WINDOW];
    struct commit_req req = {.ctx.watermark = c->seq, .items = {items, n}};
    struct commit_res res;
    struct fsm_lease f;

    for (unsigned i = 0; i < n; i++, like.ino++) {
        ck_assert(fsm_lease(state(), like.ino, &f));
        items[i] = like;
        items[i].epoch = f.epoch;
        items[i].gterm = f.gterm;
        items[i].gcount = f.gcount;
    }
    ck_assert_int_eq(ASK(c, MSG_COMMIT, commit_req, req, commit_res, &res), 0);
    ck_assert_uint_eq(res.items.items[0].status, 0);
    return res.items.items[0].full;
}

/* A writer, or a rename, is refused only after the last lease has ended. */
START_TEST(many_leases)
{
    struct rename_req move = {.parent = moved, .name = wire_str_of("large1"), .new_parent = limited, .new_name = wire_str_of("large")};
    struct quota_req quota = {.dir = limited, .mask = QUOTA_FILES | QUOTA_BYTES, .bytes = BYTES};
    struct commit_item grow = {.want = BYTES + 1};
    uint64_t first, large;

    while (meta_server_level(members[leader()].server, LEVEL_NOW) < 0)
        sim_run_until(s, in_ms(100));
    ck_assert_int_eq(ASK(B, MSG_QUOTA, quota_req, quota, empty_msg, NULL), 0);
    only = leader();
    fsm_limit_cache(state(), 0);
    first = make_files(A, limited, "f", LEASES);
    grow.ino = large = make_files(B, _i ? moved : limited, "large", 1);
    (void)work_peak_take();
    if (_i) {
        (void)commit_files(B, (struct commit_item){.ino = large, .has_size = true, .size = BYTES + 1, .action = COMMIT_RELEASE}, 1);
        expect(B, post(B, MSG_RENAME, &rename_req_schema, &move));
    }
    for (unsigned i = 0; i < LEASES; i += WINDOW) {
        if (i + WINDOW == LEASES)
            sim_run_until(s, in_ms(300));
        ck_assert(_i ? !B->answered : !commit_files(B, grow, 1));
        (void)commit_files(A, (struct commit_item){.ino = first + i, .action = COMMIT_RELEASE}, WINDOW);
    }
    sim_run_until(s, in_ms(100));
    ck_assert(_i ? await_answer(B, NULL, NULL, 100) == -TC_E_DQUOT : commit_files(B, grow, 1));
    const struct work peak = work_peak_take();

    ck_assert_uint_le(work_units(&peak), UINT64_C(2) * WORK_BUDGET);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("quota");
    TCase *c = tcase_create("quota");
    SRunner *r;
    int failed;

    log_setup(LOG_LEVEL_ERR, 2);
    tcase_add_checked_fixture(c, begin, teardown);
    tcase_set_timeout(c, 60);
    tcase_add_test(c, moved_in);
    tcase_add_test(c, while_another_is_set);
    tcase_add_test(c, leader_dies);
    tcase_add_loop_test(c, many_leases, 0, 2);
    suite_add_tcase(suite, c);
    r = srunner_create(suite);
    srunner_run_all(r, CK_ENV);
    failed = srunner_ntests_failed(r);
    srunner_free(r);
    return failed ? 1 : 0;
}
