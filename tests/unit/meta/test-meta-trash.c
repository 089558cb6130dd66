/* SPDX-License-Identifier: Apache-2.0 */
/* Tests the leader's expiry of the trash (PROTOCOL 14.5): a backlog does not wait for ticks, and its cursor misses no entry. */
#include "unit/meta-world.h"

#include "common/base/log.h"

#define BACKLOG 2200

static uint64_t in_trash(void)
{
    uint64_t names, blocks;

    fsm_trash_usage(meta_server_fsm(members[leader()].server), &names, &blocks);
    return names;
}

static bool has_at_most(void *limit)
{
    return in_trash() <= *(const uint64_t *)limit;
}

static void begin(void)
{
    setup();
    while (meta_server_level(members[leader()].server, LEVEL_NOW) < 0)
        sim_run_until(s, in_ms(100));
}

static void keep(uint64_t seconds)
{
    struct trash_req req = {.op = TRASH_KEEP, .dir = INO_ROOT, .keep = seconds};
    struct trash_res res;

    req.ctx.seq = ++A->seq;
    ck_assert_int_eq(ASK(A, MSG_TRASH, trash_req, req, trash_res, &res), 0);
}

static void add_to_trash(void)
{
    struct make_req create = {.parent = INO_ROOT, .name = wire_str_of("f"), .mode = S_IFIFO | 0644, .excl = true};
    struct unlink_req delete = {.parent = INO_ROOT, .name = wire_str_of("f")};
    struct entry_res res;

    create.ctx.watermark = A->seq;
    ck_assert_int_eq(ASK(A, MSG_MAKE, make_req, create, entry_res, &res), 0);
    ck_assert_int_eq(ASK(A, MSG_UNLINK, unlink_req, delete, entry_res, &res), 0);
}

START_TEST(a_backlog_does_not_wait_for_ticks)
{
    const uint64_t due = sim_now(s) + (30 * NS_PER_S);
    uint64_t most = 0, seconds = 0;

    for (unsigned i = 0; i < BACKLOG; i++) { /* All expire within the same second. */
        if (seconds != (due - sim_now(s)) / NS_PER_S)
            keep(seconds = (due - sim_now(s)) / NS_PER_S);
        add_to_trash();
    }
    ck_assert_uint_eq(in_trash(), BACKLOG);
    for (uint64_t before; (before = in_trash()) > 0; most = MAX(most, before - in_trash())) {
        ck_assert(sim_run(s, in_ms(40000), has_at_most, &(uint64_t){before - 1}));
        sim_run_until(s, in_ms(30)); /* less than a tick */
    }
    ck_assert_uint_gt(most, TRASH_PAIRS_MAX);
}
END_TEST

START_TEST(a_short_retention_overtakes_a_long_one)
{
    keep(3600);
    add_to_trash();
    for (unsigned i = 0; i < 3; i++) {
        sim_run_until(s, in_ms(3000));
        keep(1);
        add_to_trash();
        ck_assert_uint_eq(in_trash(), 2);
        ck_assert(sim_run(s, in_ms(3000), has_at_most, &(uint64_t){1}));
    }
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("meta-trash");
    TCase *c = tcase_create("expiry");
    SRunner *r;
    int failed;

    log_setup(LOG_LEVEL_ERR, 2);
    tcase_add_checked_fixture(c, begin, teardown);
    tcase_set_timeout(c, 60);
    tcase_add_test(c, a_backlog_does_not_wait_for_ticks);
    tcase_add_test(c, a_short_retention_overtakes_a_long_one);
    suite_add_tcase(suite, c);
    r = srunner_create(suite);
    srunner_run_all(r, CK_ENV);
    failed = srunner_ntests_failed(r);
    srunner_free(r);
    return failed ? 1 : 0;
}
