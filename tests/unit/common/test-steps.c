/* SPDX-License-Identifier: Apache-2.0 */
/* The measurement of steps (steps.h), with clocks that the test advances. */
#include <check.h>
#include <stdio.h>
#include <string.h>

#include "common/base/log.h"
#include "common/base/steps.h"

static uint64_t now, cpu;
static unsigned cpu_reads, n_lines;
static char line[2048];

static uint64_t read_now(void)
{
    return now;
}

static uint64_t read_cpu(void)
{
    cpu_reads++;
    return cpu;
}

static void take_line(void *arg TC_UNUSED, const char *text)
{
    n_lines++;
    (void)snprintf(line, sizeof line, "%s", text);
}

static void start(void)
{
    now = 1000 * NS_PER_S;
    cpu = cpu_reads = n_lines = 0;
    log_set_sink(take_line, NULL);
    steps_start(read_now, read_cpu);
}

static void compute_us(uint64_t us)
{
    now += us * NS_PER_US;
    cpu += us * NS_PER_US;
}

static void step(const char *task, uint64_t computing_us, uint64_t waiting_us)
{
    steps_begin(now, task);
    compute_us(computing_us);
    now += waiting_us * NS_PER_US;
    steps_end(&(struct work){0});
}

static void describe(void *arg TC_UNUSED, const struct step_cause *cause, struct slow_step *out)
{
    (void)snprintf(out->client, sizeof out->client, "web%u:/mnt", (unsigned)cause->client);
    (void)snprintf(out->path, sizeof out->path, "/a\" x=\x1b[2J\xff");
}

static void add_charge(void *total, const struct step_cause *cause, uint64_t ns)
{
    ((uint64_t *)total)[cause->client] += ns;
}

START_TEST(names_the_longest_part)
{
    static const struct step_observer observer = {.describe = describe, .charge = add_charge};
    uint64_t charged[3] = {0};
    char text[STEP_TEXT_SIZE];

    start();
    steps_observe(&observer, charged);
    steps_begin(now, "../src/meta/replica/replica.c");
    step_part(STEP_ENTRY, "SETATTR");
    step_about(1, 5);
    compute_us(30000);
    for (int i = 0; i < 40; i++) { /* Each is short, but together they are the longest. */
        step_part(STEP_ENTRY, "UNLINK");
        step_about(2, 7);
        compute_us(1000);
    }
    steps_end(&(struct work){.n = {[WORK_ROWS] = 3, [WORK_TOMBSTONES] = 100}});
    ck_assert_str_eq(line, "level=warn mod=loop msg=\"slow step\" elapsed_ms=70 cpu_ms=70 state=computing work=124 rows=3 tombstones=100 "
                           "iterators=0 groups=0 items=0 cause=\"entry UNLINK\" client=\"web2:/mnt\" ino=7 "
                           "path=\"/a\\x22 x=\\x1b[2J\\xff\"");
    ck_assert(charged[1] == 30 * NS_PER_MS && charged[2] == 40 * NS_PER_MS);
    step_text(steps_recent(0), text);
    ck_assert_str_eq(text, "a step of 70 ms (70 ms of CPU time) for entry UNLINK of client web2:/mnt");
    steps_turn_end();
    ck_assert_uint_eq(n_lines, 1);
}
END_TEST

START_TEST(waiting_is_no_warning)
{
    start();
    step("../src/storage/repair/scrub.c", 3000, 80000);
    ck_assert_ptr_nonnull(strstr(line, "level=info mod=loop msg=\"slow step\" elapsed_ms=83 cpu_ms=3 state=waiting"));
    ck_assert_ptr_nonnull(strstr(line, "cause=\"task storage/repair/scrub\""));
    step("shorter", 0, 60000);
    ck_assert_uint_eq(n_lines, 1);
    step("longer", 0, 400000);
    ck_assert_uint_eq(n_lines, 2);
    ck_assert(steps_stats()->waited == 3 && steps_stats()->computed == 0 && steps_stats()->longest_step_cpu_ns == 3 * NS_PER_MS);
    step("last", 0, 70000);
    ck_assert_str_eq(steps_longest_since(0)->cause, "task longer");
    ck_assert_str_eq(steps_longest_since(now)->cause, "task last");
    ck_assert_ptr_null(steps_longest_since(now + 1));
}
END_TEST

START_TEST(short_steps_make_a_slow_turn)
{
    start();
    for (int i = 0; i < 10000; i++)
        step("small", 10, 0);
    ck_assert_uint_le(cpu_reads, 51);
    step("largest", 5000, 0);
    ck_assert_uint_eq(n_lines, 0);
    steps_turn_end();
    ck_assert_ptr_nonnull(strstr(line, "msg=\"slow turn\" elapsed_ms=105 cpu_ms=105 state=computing steps=10001"));
    ck_assert_ptr_nonnull(strstr(line, "cause=\"task largest\""));
    ck_assert(stats_count(&steps_stats()->steps) == 10001 && stats_count(&steps_stats()->turns) == 1);
    ck_assert_uint_le(steps_stats()->longest_step_cpu_ns, 7 * NS_PER_MS);
}
END_TEST

START_TEST(keeps_the_latest)
{
    start();
    for (unsigned i = 0; i < 3 * STEPS_KEPT; i++)
        step("slow", 60000, 0);
    ck_assert_uint_eq(steps_recent(0)->number, 3 * (uint64_t)STEPS_KEPT);
    ck_assert_uint_eq(steps_recent(STEPS_KEPT - 1)->number, 2 * (uint64_t)STEPS_KEPT + 1);
    ck_assert_ptr_null(steps_recent(STEPS_KEPT));
    for (unsigned i = 0; i < 3 * STEPS_KEPT; i++)
        step("descheduled", 0, 60000);
    ck_assert_uint_eq(steps_recent(0)->number, 6 * (uint64_t)STEPS_KEPT);
    ck_assert_uint_eq(steps_recent(STEPS_KEPT / 2)->number, 3 * (uint64_t)STEPS_KEPT);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("steps");
    TCase *tc = tcase_create("steps");
    SRunner *runner;

    tcase_add_test(tc, names_the_longest_part);
    tcase_add_test(tc, waiting_is_no_warning);
    tcase_add_test(tc, short_steps_make_a_slow_turn);
    tcase_add_test(tc, keeps_the_latest);
    suite_add_tcase(suite, tc);
    runner = srunner_create(suite);
    srunner_run_all(runner, CK_ENV);
    srunner_free(runner);
    return 0;
}
