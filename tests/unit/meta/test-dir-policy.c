/* SPDX-License-Identifier: Apache-2.0 */
/* The leader's policy for sharing a directory, at the boundaries of each rule. */
#include "meta/sharing/dir_policy.h"

#include <check.h>

static struct dir_usage usage;
static struct dir_user readers[DIR_READERS_MAX];
static unsigned n_readers;
static uint64_t now;

static void setup(void)
{
    usage = (struct dir_usage){0};
    n_readers = 0;
    now = 1000 * NS_PER_S;
}

static enum dir_mode event(enum dir_event_kind kind, uint64_t session)
{
    return dir_policy(&usage, &(struct dir_event){kind, session, readers, n_readers}, now);
}

/* Checks that session 1 gets @mode after exactly @ns. */
static void becomes(enum dir_event_kind kind, enum dir_mode mode, uint64_t ns)
{
    now += ns - 1;
    ck_assert_int_ne(event(kind, 1), mode);
    now++;
    ck_assert_int_eq(event(kind, 1), mode);
}

static void contend(void)
{
    for (unsigned k = 0; k <= CONTENTION_SWITCHES; k++)
        ck_assert_int_eq(event(DIR_CHANGED, 1 + k % 2), k < CONTENTION_SWITCHES ? DIR_CACHED : DIR_UNCACHED);
}

static void ask_for_turns(unsigned sessions)
{
    for (unsigned k = 1; k <= sessions; k++)
        event(DIR_TURN_ASKED, k);
}

START_TEST(one_writer_or_slow_writers_do_not_contend)
{
    for (unsigned k = 0; k < 100; k++)
        ck_assert_int_eq(event(DIR_CHANGED, 1), DIR_CACHED);
    for (unsigned k = 0; k < 100; k++, now += 2 * CONTENTION_WINDOW_NS / CONTENTION_SWITCHES)
        ck_assert_int_eq(event(DIR_CHANGED, 1 + k % 2), DIR_CACHED);
    ck_assert_int_eq(event(DIR_MAY_DELEGATE, 1), DIR_DELEGATED);
}
END_TEST

START_TEST(contention_suspends_leases_and_delegations)
{
    contend();
    ck_assert_int_eq(event(DIR_MAY_STILL_DELEGATE, 1), DIR_UNCACHED);
    becomes(DIR_READ, DIR_CACHED, CONTENTION_WINDOW_NS);
    ck_assert_int_eq(event(DIR_MAY_DELEGATE, 1), DIR_DELEGATED);
}
END_TEST

START_TEST(many_reads_restore_leases)
{
    contend();
    for (unsigned k = 0; k < CONTENTION_READS_FREE + CONTENTION_READS_PER_CHANGE * (CONTENTION_SWITCHES + 1); k++)
        ck_assert_int_eq(event(DIR_READ, 3), DIR_UNCACHED);
    ck_assert_int_eq(event(DIR_READ, 3), DIR_CACHED);
    ck_assert_int_eq(event(DIR_MAY_DELEGATE, 1), DIR_CACHED);
    now += CONTENTION_CACHED_NS - 1;
    for (unsigned k = 0; k < 100; k++)
        ck_assert_int_eq(event(DIR_CHANGED, 1 + k % 2), DIR_CACHED);
    becomes(DIR_READ, DIR_UNCACHED, 1);
}
END_TEST

START_TEST(recalls_double_the_pause_until_a_delegation_lasts)
{
    for (unsigned k = 0; k < 7; k++) {
        event(k % 2 ? DIR_AWAITED : DIR_RECALLED, 2);
        now++;
        event(DIR_AWAITED, 3); /* for the same recall */
        ck_assert_int_eq(event(DIR_MAY_STILL_DELEGATE, 1), DIR_DELEGATED);
        becomes(DIR_MAY_DELEGATE, DIR_DELEGATED, MIN(DELEGATION_PAUSE_NS << k, DELEGATION_PAUSE_MAX_NS) - 1);
        event(DIR_GRANTED, 1);
    }
    now += DELEGATION_PAUSE_MAX_NS + 1;
    event(DIR_AWAITED, 2);
    becomes(DIR_MAY_DELEGATE, DIR_DELEGATED, DELEGATION_PAUSE_NS);
}
END_TEST

START_TEST(recent_or_many_readers_prevent_a_delegation)
{
    for (unsigned k = 0; k < DIR_READERS_MAX; k++)
        readers[k] = (struct dir_user){2 + k, now};
    n_readers = DELEGATION_READERS_MAX;
    becomes(DIR_MAY_DELEGATE, DIR_DELEGATED, DELEGATION_PAUSE_NS);
    n_readers++;
    ck_assert_int_eq(event(DIR_MAY_DELEGATE, 1), DIR_CACHED);
}
END_TEST

START_TEST(turns_need_a_few_takers)
{
    for (unsigned n = 0; n <= ROTATION_TAKERS_MAX + 1; n++) {
        ask_for_turns(n);
        ck_assert_int_eq(event(DIR_MAY_ROTATE, 1), n >= 2 && n <= ROTATION_TAKERS_MAX ? DIR_ROTATING : DIR_CACHED);
        ck_assert_int_eq(event(DIR_MAY_ROTATE, n + 1), DIR_CACHED);
    }
    becomes(DIR_MAY_ROTATE, DIR_CACHED, ROTATION_TAKER_NS);
}
END_TEST

START_TEST(only_outsiders_stop_turns)
{
    readers[n_readers++] = (struct dir_user){2, now};
    for (unsigned k = 0; k < 3; k++) {
        ask_for_turns(2);
        event(DIR_TURN_GRANTED, 1);
        event(DIR_AWAITED, 2);
        ck_assert_int_eq(event(DIR_MAY_ROTATE, 2), DIR_ROTATING);
        event(DIR_AWAITED, 3);
        becomes(DIR_MAY_ROTATE, DIR_ROTATING, ROTATION_PAUSE_MIN_NS << k);
    }
    readers[n_readers++] = (struct dir_user){3, now};
    ck_assert_int_eq(event(DIR_MAY_ROTATE, 1), DIR_CACHED);
}
END_TEST

START_TEST(shared_directories_outlast_those_changed_once)
{
    struct dir_usage once = {0};

    ck_assert_uint_eq(dir_usage_needed_until(&once), 0);
    dir_policy(&once, &(struct dir_event){.kind = DIR_CHANGED, .session = 1}, now + CONTENTION_WINDOW_NS - 1);
    if (_i == 0)
        contend();
    else
        event(_i == 1 ? DIR_RECALLED : DIR_TURN_ASKED, 1);
    ck_assert_uint_gt(dir_usage_needed_until(&usage), dir_usage_needed_until(&once));
}
END_TEST

int main(void)
{
    Suite *s = suite_create("dir-policy");
    TCase *c = tcase_create("dir-policy");
    SRunner *r;

    tcase_add_checked_fixture(c, setup, NULL);
    tcase_add_test(c, one_writer_or_slow_writers_do_not_contend);
    tcase_add_test(c, contention_suspends_leases_and_delegations);
    tcase_add_test(c, many_reads_restore_leases);
    tcase_add_test(c, recalls_double_the_pause_until_a_delegation_lasts);
    tcase_add_test(c, recent_or_many_readers_prevent_a_delegation);
    tcase_add_test(c, turns_need_a_few_takers);
    tcase_add_test(c, only_outsiders_stop_turns);
    tcase_add_loop_test(c, shared_directories_outlast_those_changed_once, 0, 3);
    suite_add_tcase(s, c);
    r = srunner_create(s);
    srunner_run_all(r, CK_ENV);
    srunner_free(r);
    return 0;
}
