/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests feature levels (PROTOCOL 1.9). A level is raised only once all metadata servers support it, and from then on a server that does not
 * support it can neither vote nor receive entries.
 */
#include "unit/meta-world.h"

#include <stdio.h>
#include <string.h>

#include "common/base/log.h"

static uint32_t in_force(unsigned i)
{
    return fsm_level(meta_server_fsm(members[i].server));
}

static bool everywhere(void *arg)
{
    for (unsigned i = 0; i < MEMBERS; i++) {
        if (in_force(i) != *(const uint32_t *)arg)
            return false;
    }
    return true;
}

static bool caught_up(void *arg)
{
    unsigned i = *(const unsigned *)arg;

    return leader() >= 0 && meta_server_applied(members[i].server) == meta_server_applied(members[leader()].server);
}

static void start_as(unsigned i, uint32_t level)
{
    members[i].level = level;
    member_start(i);
}

static int ask_level(void)
{
    ck_assert(sim_run(s, in_ms(5000), has_leader, NULL));
    return meta_server_level(members[leader()].server, LEVEL_NOW);
}

/* Keepalives say it, for mounts to know what they may send. */
START_TEST(raised_when_all_know_it)
{
    uint32_t now = LEVEL_NOW;

    ck_assert_uint_eq(in_force(0), LEVEL_RELEASED);
    ck_assert_int_eq(ask_level(), -TC_E_AGAIN);
    ck_assert(sim_run(s, in_ms(2000), everywhere, &now));
    ck_assert_int_eq(ask_level(), 0);
    member_kill(0);
    member_start(0); /* from its files */
    ck_assert(sim_run(s, in_ms(5000), everywhere, &now));
}
END_TEST

/* One member that does not know it is enough, and one that is away: it may come back as an older program. */
START_TEST(waits_for_the_last)
{
    unsigned old = (unsigned)(leader() + 1) % MEMBERS;
    uint32_t now = LEVEL_NOW;
    char name[64];
    char *json;

    member_kill(old);
    start_as(old, LEVEL_RELEASED);
    sim_run_until(s, in_ms(1000));
    ck_assert_int_eq(ask_level(), -TC_E_VERSION);
    json = meta_server_status_json(members[leader()].server);
    snprintf(name, sizeof name, "metadata server %u runs an older version", old + 1);
    ck_assert_ptr_nonnull(strstr(json, name));
    free(json);
    member_kill(old);
    sim_run_until(s, in_ms(8000));
    ck_assert_int_eq(ask_level(), -TC_E_VERSION);
    ck_assert_uint_eq(in_force((unsigned)leader()), LEVEL_RELEASED);
    start_as(old, 0);
    sim_run_until(s, in_ms(2000));
    ck_assert_int_eq(ask_level(), -TC_E_AGAIN);
    ck_assert(sim_run(s, in_ms(2000), everywhere, &now));
}
END_TEST

/* A member whose program was taken back gets no entries and has no vote; with the newer one it goes on. */
START_TEST(older_ones_take_no_part)
{
    unsigned old = (unsigned)(leader() + 1) % MEMBERS, third;
    uint32_t now = LEVEL_NOW;
    uint64_t applied;

    ck_assert_int_eq(ask_level(), -TC_E_AGAIN);
    ck_assert(sim_run(s, in_ms(2000), everywhere, &now));
    member_kill(old);
    start_as(old, LEVEL_RELEASED);
    applied = meta_server_applied(members[old].server);
    (void)make(A, "f", LEASE_X);
    sim_run_until(s, in_ms(3000));
    ck_assert_uint_eq(meta_server_applied(members[old].server), applied);
    third = 3 - old - (unsigned)leader();
    member_kill(third); /* two run, and one of them does not count */
    sim_run_until(s, in_ms(3000));
    ck_assert_int_lt(leader(), 0);
    member_kill(old);
    start_as(old, 0);
    ck_assert(sim_run(s, in_ms(5000), has_leader, NULL));
    ck_assert(sim_run(s, in_ms(5000), caught_up, &old));
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("levels");
    TCase *c = tcase_create("levels");
    SRunner *r;

    log_setup(LOG_LEVEL_ERR + 1, 2);
    tcase_add_checked_fixture(c, setup, teardown);
    tcase_set_timeout(c, 60);
    tcase_add_test(c, raised_when_all_know_it);
    tcase_add_test(c, waits_for_the_last);
    tcase_add_test(c, older_ones_take_no_part);
    suite_add_tcase(suite, c);
    r = srunner_create(suite);
    srunner_run_all(r, CK_ENV);
    srunner_free(r);
    return 0;
}
