/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the disk jobs that an idle event loop runs on its own thread. They must complete in order, a job that hangs must block neither the
 * loop nor its shutdown, and a long series of jobs must not starve the timers.
 */
#include <check.h>
#include <pthread.h>
#include <stdatomic.h>
#include <unistd.h>

#include "common/env/os_env.h"

enum { JOBS = 3000 };

static struct env *env;
static struct env_timer guard;
static struct env_queue queue;
static atomic_bool gate; /* closed: jobs hang */
static atomic_int under_way;
static int n_done, n_ticks, overlaps, n_own;
static pthread_t ran_on;

struct quick_job {
    struct env_job j;
    int number;
};

static void on_guard(struct env_timer *t TC_UNUSED)
{
    os_env_stop(env, 1);
}

static void setup(void)
{
    ck_assert_int_eq(os_env_new(&(struct os_env_options){.threads = 2}, &env), 0);
    os_env_allow_inline_jobs(env);
    guard = (struct env_timer){.fn = on_guard};
    env_timer_set(env, &guard, env_now(env) + 30 * NS_PER_S);
    env_queue_init(env, &queue, true);
    queue.quick = true;
    atomic_store(&gate, false);
    n_done = n_ticks = overlaps = n_own = 0;
}

static void teardown(void)
{
    env_timer_cancel(env, &guard);
    atomic_store(&gate, false);
    env = os_env_free(env);
}

static void job_run(struct env_job *j TC_UNUSED)
{
    if (atomic_fetch_add(&under_way, 1))
        overlaps++;
    while (atomic_load(&gate))
        (void)usleep(1000);
    ran_on = pthread_self();
    atomic_fetch_sub(&under_way, 1);
}

static void job_again(struct env_job *job)
{
    struct quick_job *q = container_of(job, struct quick_job, j);

    ck_assert_int_eq(q->number, n_done++);
    n_own += pthread_equal(ran_on, pthread_self()) != 0;
    if (n_done == JOBS) {
        os_env_stop(env, 0);
        return;
    }
    q->number = n_done;
    env_job_submit(env, &queue, job);
}

/* Each follows the one before, as syncs of a journal do. Nothing else is there to be done, so most are done on the loop. */
START_TEST(one_after_the_other)
{
    struct quick_job q = {{.run = job_run, .done = job_again}, 0};

    for (int round = 0; round < 2; round++) { /* the loop can be run again */
        n_done = n_own = q.number = 0;
        env_job_submit(env, &queue, &q.j);
        ck_assert_int_eq(os_env_run(env), 0);
        ck_assert_int_eq(n_done, JOBS);
        ck_assert_int_gt(n_own, 0);
    }
    ck_assert_int_eq(overlaps, 0);
}
END_TEST

static void on_tick(struct env_timer *t)
{
    if (++n_ticks == 20)
        atomic_store(&gate, false);
    env_timer_set(env, t, env_now(env) + 2 * NS_PER_MS);
}

static void job_hangs_then(struct env_job *job)
{
    struct quick_job *q = container_of(job, struct quick_job, j);

    n_done++;
    if (n_done == 500 || n_done == 1000) { /* the watcher is awake by then */
        n_ticks = 0;
        atomic_store(&gate, true);
    }
    if (n_done == 1500)
        os_env_stop(env, 0);
    else
        env_job_submit(env, &queue, &q->j);
}

/* The loop goes on while a job hangs: here it is a timer of the loop that lets it end. Twice, for the loop goes to and fro. */
START_TEST(hanging_job)
{
    struct quick_job q = {{.run = job_run, .done = job_hangs_then}, 0};
    struct env_timer tick = {.fn = on_tick};

    env_timer_set(env, &tick, 0);
    env_job_submit(env, &queue, &q.j);
    ck_assert_int_eq(os_env_run(env), 0);
    ck_assert_int_eq(n_done, 1500);
    ck_assert_int_eq(overlaps, 0);
    env_timer_cancel(env, &tick);
}
END_TEST

static void job_hangs_for_good(struct env_job *job)
{
    if (++n_done == 500)
        atomic_store(&gate, true);
    env_job_submit(env, &queue, job);
}

static void on_stop(struct env_timer *t)
{
    if (atomic_load(&gate))
        os_env_stop(env, 3);
    else
        env_timer_set(env, t, env_now(env) + 5 * NS_PER_MS);
}

/* Whoever ends the loop does not wait for the disk. */
START_TEST(stopped_beside_a_hanging_job)
{
    static struct quick_job q; /* it is still being done when this test is over */
    struct env_timer stop = {.fn = on_stop};

    q = (struct quick_job){{.run = job_run, .done = job_hangs_for_good}, 0};
    env_timer_set(env, &stop, 0);
    env_job_submit(env, &queue, &q.j);
    ck_assert_int_eq(os_env_run(env), 3);
    ck_assert_int_eq(n_done, 500);
    env_timer_cancel(env, &stop);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("quick");
    TCase *tc = tcase_create("quick");
    SRunner *sr = srunner_create(s);
    int failed;

    tcase_add_checked_fixture(tc, setup, teardown);
    tcase_add_test(tc, one_after_the_other);
    tcase_add_test(tc, hanging_job);
    tcase_add_test(tc, stopped_beside_a_hanging_job);
    suite_add_tcase(s, tc);
    srunner_run_all(sr, CK_ENV);
    failed = srunner_ntests_failed(sr);
    srunner_free(sr);
    return getenv("CK_TAP_LOG_FILE_NAME") ? 0 : failed != 0;
}
