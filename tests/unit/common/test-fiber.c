/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests fibers (pathfs/pathfs.h) on a simulated machine, without a client: ownership, cancellation, groups, wakeups and stacks. The fibers
 * write one letter for each thing that they do, and the tests compare that trace.
 */
#include <check.h>
#include <string.h>
#include <sys/resource.h>

#include "pathfs/pathfs.h"
#include "sim/sim.h"

enum { MEMBERS = 5, MANY = 200 };

static struct sim *sim;
static struct pathfs fs;
static char trace[64];
static struct fiber *fibers[MANY];
static int call; /* Its address stands for a call of the client. */

static void note(int letter)
{
    size_t len = strlen(trace);

    ck_assert_uint_lt(len + 1, sizeof trace);
    trace[len] = (char)letter;
}

/* These two replace the client. An inode number is a letter. */
void tc_forget(struct tc_client *c TC_UNUSED, uint64_t ino, uint64_t n)
{
    ck_assert_uint_eq(n, 1);
    note((int)ino);
}

void tc_client_cancel(struct tc_client *c TC_UNUSED, struct tc_call *cancelled)
{
    ck_assert_ptr_eq(cancelled, &call);
    note('!');
}

static void set_up(void)
{
    sim = sim_new(1);
    fs = (struct pathfs){.env = sim_node_boot(sim_node_new(sim, "host"))};
    memset(trace, 0, sizeof trace);
}

static void tear_down(void)
{
    ck_assert_uint_eq(fs.fibers.n, 0);
    pathfs_fini(&fs);
    sim_free(sim);
}

static void note_text(struct fiber *f TC_UNUSED, void *text)
{
    note(*(const char *)text);
}

static void complete(unsigned i, int status)
{
    fiber_complete(fibers[i], status, (struct fiber_reply){0});
}

/* ---- Ownership ---- */

static int acquires(struct fiber *f, void *arg TC_UNUSED)
{
    char *memory;
    size_t mark;

    fiber_defer(f, note_text, "a");
    pathfs_own_inode(f, 'b');
    mark = fiber_mark(f);
    for (int round = 0; round < 2; round++) {
        pathfs_own_inode(f, 'x');
        fiber_defer(f, note_text, "y");
        fiber_release(f, mark);
        ck_assert_uint_eq(fiber_mark(f), mark);
    }
    memory = fiber_alloc(f, 1, note_text);
    ck_assert_int_eq(*memory, 0);
    *memory = 'c';
    for (int i = 0; i < 1000; i++) /* The list of cleanups has to grow. */
        (void)fiber_own(f, tc_malloc(1));
    note('.');
    return 0;
}

START_TEST(release_is_in_reverse_order)
{
    pathfs_start(&fs, acquires, NULL);
    ck_assert_str_eq(trace, "yxyx.cba");
}
END_TEST

static void waiting_cleanup(struct fiber *f, void *arg TC_UNUSED)
{
    ck_assert(f->cancelled && !fiber_cancelled(f));
    pathfs_own_inode(f, 'i');
    note(pathfs_await(f, (struct tc_call *)&call));
}

static int cleans_up_slowly(struct fiber *f, void *arg TC_UNUSED)
{
    size_t mark;

    fibers[0] = f;
    fiber_defer(f, note_text, "z");
    fiber_defer(f, waiting_cleanup, NULL);
    mark = fiber_mark(f);
    fiber_defer(f, waiting_cleanup, NULL);
    fiber_wait(f);
    fiber_release(f, mark);
    ck_assert(fiber_cancelled(f));
    note('.');
    return 0;
}

START_TEST(cleanups_are_shielded_and_may_wait_and_acquire)
{
    pathfs_start(&fs, cleans_up_slowly, NULL);
    fiber_cancel(fibers[0]);
    complete(0, '1');
    fiber_cancel(fibers[0]);
    ck_assert_str_eq(trace, "1i.");
    ck_assert_uint_eq(fs.fibers.n, 1);
    complete(0, '2');
    ck_assert_str_eq(trace, "1i.2iz");
}
END_TEST

/* ---- Waiting and cancellation ---- */

static int calls(struct fiber *f, void *arg TC_UNUSED)
{
    fibers[0] = f;
    note(pathfs_await(f, (struct tc_call *)&call));
    ck_assert(f->reply.data == &call && f->reply.len == 3 && f->reply.off == 4);
    note(fiber_await(f));
    f->shielded = true;
    fiber_release(f, 0); /* This must leave the shield in place. */
    note(pathfs_await(f, (struct tc_call *)&call));
    f->shielded = false;
    note(pathfs_await(f, (struct tc_call *)&call));
    return 0;
}

START_TEST(a_call_is_cancelled_once_and_still_awaited)
{
    pathfs_start(&fs, calls, NULL);
    fiber_wake(fibers[0]);
    ck_assert_str_eq(trace, "");
    fiber_cancel(fibers[0]);
    fiber_cancel(fibers[0]);
    ck_assert_str_eq(trace, "!");
    fiber_complete(fibers[0], 'a', (struct fiber_reply){&call, 3, 4});
    for (int status = 'b'; status <= 'd'; status++) {
        fiber_cancel(fibers[0]);
        complete(0, status);
    }
    ck_assert_str_eq(trace, "!abc!d");
}
END_TEST

static void job(void *arg TC_UNUSED)
{
    note('j');
}

static int sleeps(struct fiber *f, void *queue)
{
    uint64_t start = env_now(fs.env);

    fibers[0] = f;
    ck_assert(fiber_wait_until(f, start + NS_PER_S));
    ck_assert(!fiber_wait_until(f, start + 2 * NS_PER_S));
    ck_assert_uint_ge(env_now(fs.env), start + 2 * NS_PER_S);
    f->cancelled = true;
    fiber_run_job(f, queue, job, NULL);
    note('.');
    ck_assert(fiber_wait_until(f, start + 4 * NS_PER_S));
    fiber_wait(f);
    note('e');
    return 0;
}

START_TEST(timers_and_jobs)
{
    static struct env_queue queue;

    env_queue_init(fs.env, &queue, true);
    pathfs_start(&fs, sleeps, &queue);
    fiber_wake(fibers[0]);
    sim_run_until(sim, sim_now(sim) + 3 * NS_PER_S);
    fiber_wake(fibers[0]);
    sim_run_until(sim, sim_now(sim) + 3 * NS_PER_S); /* The timer of the interrupted wait must not fire. */
    ck_assert_str_eq(trace, "j.");
    fiber_wake(fibers[0]);
    ck_assert_str_eq(trace, "j.e");
}
END_TEST

static int inner(struct fiber *f, void *arg TC_UNUSED)
{
    fibers[1] = f;
    for (int round = 0; round < 3; round++) {
        note('i');
        fiber_wake(f);
        fiber_wake(fibers[0]);
        note('w');
        fiber_wait(f);
    }
    return 0;
}

static int outer(struct fiber *f, void *arg TC_UNUSED)
{
    fibers[0] = f;
    pathfs_start(&fs, inner, NULL);
    note('o');
    fiber_wake(fibers[1]);
    note('o');
    fiber_wait(f);
    note('e');
    return 0;
}

/* A fiber returns to whoever woke it last. Waking one that is further up the chain does nothing. */
START_TEST(nested_wakeups)
{
    pathfs_start(&fs, outer, NULL);
    ck_assert_str_eq(trace, "iwoiwo");
    fiber_wake(fibers[1]);
    ck_assert_str_eq(trace, "iwoiwoiew");
    ck_assert_uint_eq(fs.fibers.n, 1);
    fiber_wake(fibers[1]);
}
END_TEST

/* ---- Groups. Member n is fibers[n], and their parent is fibers[MEMBERS]. ---- */

static int group_result;

static int member(struct fiber *f, void *arg)
{
    const unsigned *n = arg;
    int status;

    fibers[*n] = f;
    note('0' + (int)*n);
    status = fiber_await(f);
    note((fiber_cancelled(f) ? 'A' : 'a') + (int)*n); /* The parent has changed its own number by now. */
    return status;
}

static int parent(struct fiber *f, void *own_status)
{
    struct fiber_group g = {.parent = f, .max = 2};

    fibers[MEMBERS] = f;
    for (unsigned n = 0; n < MEMBERS; n++)
        (void)fiber_group_start(&g, member, &n, sizeof n);
    group_result = fiber_group_wait(&g, own_status ? *(const int *)own_status : 0);
    note('.');
    return 0;
}

START_TEST(a_group_is_bounded)
{
    static const unsigned order[MEMBERS] = {1, 2, 0, 4, 3};

    pathfs_start(&fs, parent, NULL);
    fiber_wake(fibers[MEMBERS]);
    ck_assert_uint_eq(fs.fibers.n, 3);
    for (unsigned i = 0; i < MEMBERS; i++)
        complete(order[i], 0);
    ck_assert_str_eq(trace, "01b2c3a4ed.");
    ck_assert_int_eq(group_result, 0);
}
END_TEST

START_TEST(the_first_error_stops_a_group)
{
    pathfs_start(&fs, parent, &(int){-TC_E_PERM});
    complete(1, -TC_E_IO);
    ck_assert(!fiber_cancelled(fibers[MEMBERS]));
    complete(0, -TC_E_CANCELLED);
    ck_assert_str_eq(trace, "01bA.");
    ck_assert_int_eq(group_result, -TC_E_IO);
}
END_TEST

START_TEST(the_error_of_the_parent_stops_a_group)
{
    int status = -TC_E_PERM;

    pathfs_start(&fs, parent, &status);
    for (unsigned i = 0; i < MEMBERS; i++)
        complete(i, i < 3 ? 0 : -TC_E_CANCELLED);
    ck_assert_str_eq(trace, "01a2b3c4DE.");
    ck_assert_int_eq(group_result, -TC_E_PERM);
}
END_TEST

START_TEST(members_follow_the_cancellation_of_their_parent)
{
    pathfs_start(&fs, parent, NULL);
    fibers[MEMBERS]->shielded = true;
    fiber_cancel(fibers[MEMBERS]);
    complete(0, 0);
    fibers[MEMBERS]->shielded = false;
    fibers[1]->shielded = true;
    complete(2, -TC_E_CANCELLED);
    complete(1, 0);
    ck_assert_str_eq(trace, "01a2Cb.");
    ck_assert_int_eq(group_result, -TC_E_CANCELLED);
}
END_TEST

/* ---- Stacks ---- */

static int uses_stack(struct fiber *f, void *slot)
{
    volatile uintptr_t frame[4096];

    ck_assert(!f->cancelled && !f->shielded && fiber_mark(f) == 0);
    *(struct fiber **)slot = f;
    for (size_t i = 0; i < ARRAY_SIZE(frame); i += 64)
        frame[i] = (uintptr_t)slot + i;
    fiber_wait(f);
    for (size_t i = 0; i < ARRAY_SIZE(frame); i += 64)
        ASSERT(frame[i] == (uintptr_t)slot + i);
    f->shielded = true;
    return 0;
}

START_TEST(stacks_are_separate_and_reused)
{
    unsigned kept;

    for (int round = 0; round < 3; round++) {
        for (unsigned i = 0; i < MANY; i++)
            pathfs_start(&fs, uses_stack, &fibers[i]);
        ck_assert(fs.fibers.n == MANY && fs.fibers.n_spare == 0);
        for (unsigned i = 0; i < MANY; i++)
            fiber_cancel(fibers[i * 7 % MANY]);
    }
    kept = fs.fibers.n_spare;
    ck_assert(kept > 0 && kept < MANY);
    for (unsigned i = 0; i < MANY; i++) {
        pathfs_start(&fs, uses_stack, &fibers[i]);
        fiber_cancel(fibers[i]);
        ck_assert(fibers[i] == fibers[0] && fs.fibers.n_spare == kept);
    }
}
END_TEST

static int never_ends(struct fiber *f, void *arg TC_UNUSED)
{
    fiber_defer(f, note_text, "x");
    pathfs_own_inode(f, 'y');
    fiber_wait(f);
    note('z');
    return 0;
}

static void note_drop(void *text)
{
    note(*(const char *)text);
}

static int holds(struct fiber *f, void *arg TC_UNUSED)
{
    (void)fiber_hold(f, note_drop, "a");
    (void)fiber_hold(f, note_drop, "b");
    (void)fiber_sleep_until(f, env_now(f->env) + NS_PER_S);
    note('z');
    return 0;
}

START_TEST(an_abandoned_fiber_drops_what_it_holds_and_leaves_no_timer)
{
    pathfs_start(&fs, holds, NULL);
    fibers_fini(&fs.fibers);
    sim_run_until(sim, sim_now(sim) + 2 * NS_PER_S);
    ck_assert_str_eq(trace, "ba");
}
END_TEST

START_TEST(a_fiber_without_a_stack_does_not_start)
{
    struct rlimit usual;
    int r;

    ck_assert_int_eq(getrlimit(RLIMIT_AS, &usual), 0);
    ck_assert_int_eq(setrlimit(RLIMIT_AS, &(struct rlimit){1, usual.rlim_max}), 0);
    r = pathfs_start(&fs, holds, NULL);
    ASSERT(setrlimit(RLIMIT_AS, &usual) == 0);
    ck_assert_int_eq(r, -TC_E_NOMEM);
    ck_assert_str_eq(trace, "");
}
END_TEST

START_TEST(waiting_fibers_are_abandoned_at_the_end)
{
    for (unsigned i = 0; i < 3; i++)
        pathfs_start(&fs, never_ends, NULL);
    pathfs_start(&fs, uses_stack, &fibers[0]);
    fiber_wake(fibers[0]);
    ck_assert(fs.fibers.n == 3 && fs.fibers.n_spare == 1);
    pathfs_fini(&fs);
    ck_assert(!fs.fibers.active && !fs.fibers.spare);
    ck_assert_str_eq(trace, "");
}
END_TEST

static bool loop_stopped;

static int run_loop(struct env *env TC_UNUSED)
{
    for (loop_stopped = false; !loop_stopped;)
        ck_assert(sim_step(sim));
    return 0;
}

static void stop_loop(struct env *env TC_UNUSED, int code TC_UNUSED)
{
    loop_stopped = true;
}

static int sleeps_then_notes(struct fiber *f, void *arg)
{
    ck_assert_int_eq(fiber_sleep_ms(f, 10), 0);
    note(*(char *)arg);
    return 0;
}

START_TEST(an_adopted_thread_runs_the_loop_while_it_waits)
{
    struct fibers set = {.env = fs.env};
    struct fiber *f = fiber_adopt(&set, run_loop, stop_loop);
    struct fiber_group group = {.parent = f, .max = 1};
    const uint64_t began = env_now(f->env);

    ck_assert_int_eq(fiber_group_start(&group, sleeps_then_notes, "a", 1), 0);
    ck_assert_int_eq(fiber_group_start(&group, sleeps_then_notes, "b", 1), 0);
    ck_assert_int_eq(fiber_group_wait(&group, 0), 0);
    ck_assert_int_eq(sleeps_then_notes(f, &(char){'c'}), 0);
    ck_assert_str_eq(trace, "abc");
    ck_assert_uint_ge(env_now(f->env) - began, 30 * NS_PER_MS);
    fiber_cancel(f);
    ck_assert_int_eq(fiber_sleep_ms(f, 10), -TC_E_CANCELLED);
    (void)fiber_own(f, tc_malloc(1));
    fiber_disown(f);
    fibers_fini(&set);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("fiber");
    TCase *tc = tcase_create("fiber");
    SRunner *sr = srunner_create(s);
    int failed;

    tcase_add_checked_fixture(tc, set_up, tear_down);
    tcase_add_test(tc, release_is_in_reverse_order);
    tcase_add_test(tc, cleanups_are_shielded_and_may_wait_and_acquire);
    tcase_add_test(tc, a_call_is_cancelled_once_and_still_awaited);
    tcase_add_test(tc, timers_and_jobs);
    tcase_add_test(tc, nested_wakeups);
    tcase_add_test(tc, a_group_is_bounded);
    tcase_add_test(tc, the_first_error_stops_a_group);
    tcase_add_test(tc, the_error_of_the_parent_stops_a_group);
    tcase_add_test(tc, members_follow_the_cancellation_of_their_parent);
    tcase_add_test(tc, stacks_are_separate_and_reused);
    tcase_add_test(tc, waiting_fibers_are_abandoned_at_the_end);
    tcase_add_test(tc, an_abandoned_fiber_drops_what_it_holds_and_leaves_no_timer);
    tcase_add_test(tc, a_fiber_without_a_stack_does_not_start);
    tcase_add_test(tc, an_adopted_thread_runs_the_loop_while_it_waits);
    suite_add_tcase(s, tc);
    srunner_run_all(sr, CK_ENV);
    failed = srunner_ntests_failed(sr);
    srunner_free(sr);
    return failed != 0;
}
