/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs short disk jobs, which are the blocking calls submitted to a queue with env_queue.quick, inline on the event loop's thread. A
 * program opts in with os_env_allow_inline_jobs(). Waking a disk thread and being woken by it costs more than a short journal sync that a
 * request is waiting for, so a loop that is otherwise idle runs such a job itself.
 *
 * A disk may hang, but the loop must not. The loop is therefore not tied to a thread: one of two threads runs it while the other watches.
 * If a job takes longer than 8 ms, the watcher takes over the loop, and the thread that ran the job becomes the watcher afterwards. The
 * main thread waits in os_env_run() meanwhile, so it can return even if a job hangs.
 *
 * The watcher sleeps on a timer that the loop arms before each inline job and disarms after it. That costs two short system calls and
 * normally wakes nobody. No job runs inline unless there is a watcher. After an inline job that was slow and delayed other work, jobs go to
 * the disk threads for a while.
 */
#include <signal.h>
#include <sys/timerfd.h>
#include <time.h>
#include <unistd.h>

#include "common/env/os_env_impl.h"

#define LOOK_NS (8 * NS_PER_MS)
#define LONG_NS (1 * NS_PER_MS) /* If a job takes this long and delays other work, */
#define SHY_TIMES 8             /* no job runs inline for this multiple of its duration. */

/* Wakes the watcher in @ns nanoseconds. 0 disarms the timer. */
static void wake_watcher(struct os_env *e, uint64_t ns)
{
    struct itimerspec in = {.it_value = {.tv_nsec = (long)ns}};
    int r = timerfd_settime(e->watch_fd, 0, &in, NULL);

    ASSERT(r == 0);
}

/* ---- the loop ---------------------------------------------------------------------------------- */

bool os_inline_take(struct os_env *e, struct env_job *j)
{
    if (!e->shared || e->own)
        return false;
    e->own = j;
    return true;
}

/* Returns whether the loop still belongs to the caller. */
static bool do_own(struct os_env *e, struct env_job *j)
{
    uint64_t number = ++e->own_n, begun = os_clock(CLOCK_MONOTONIC), took;

    atomic_store(&e->own_busy, number);
    wake_watcher(e, LOOK_NS);
    j->run(j);
    if (!atomic_compare_exchange_strong(&e->own_busy, &number, 0)) {
        os_job_over(e, j);
        return false;
    }
    wake_watcher(e, 0);
    took = os_clock(CLOCK_MONOTONIC) - begun;
    if (took >= LONG_NS && !os_is_idle(e))
        e->own_after = begun + took + SHY_TIMES * took;
    os_job_over(e, j);
    os_jobs_done(e);
    return true;
}

/* Runs the pending job inline or hands it to a disk thread. Returns whether the loop still belongs to the caller. */
static bool own_step(struct os_env *e)
{
    struct env_job *j = TAKE(e->own);

    os_ports_look(e);
    if (atomic_load(&e->watchers) > 0 && os_clock(CLOCK_MONOTONIC) >= e->own_after && os_is_idle(e))
        return do_own(e, j);
    os_job_give(e, j);
    return true;
}

static void have_loop(struct os_env *e)
{
    e->now_valid = false;
    while (!atomic_load(&e->stopping)) {
        if (e->own && !own_step(e))
            return;
        os_turn(e);
    }
    if (e->own)
        os_job_give(e, TAKE(e->own));
    pthread_mutex_lock(&e->lock);
    e->loop_over = true;
    pthread_cond_broadcast(&e->loop_cond);
    pthread_mutex_unlock(&e->lock);
}

/* ---- the watcher -------------------------------------------------------------------------------- */

/* Sleeps until this thread must take over the loop, and returns true, or until the env is freed, and returns false. */
static bool watch(struct os_env *e)
{
    bool taken = false, quit = false;

    atomic_fetch_add(&e->watchers, 1);
    while (!taken && !quit) {
        uint64_t n, busy;
        ssize_t r = read(e->watch_fd, &n, sizeof(n));

        ASSERT(r == (ssize_t)sizeof(n) || errno == EINTR);
        pthread_mutex_lock(&e->lock);
        quit = e->quit;
        taken = !quit && e->loop_free;
        e->loop_free &= !taken;
        pthread_mutex_unlock(&e->lock);
        busy = atomic_load(&e->own_busy); /* If this is a later job, the loop is merely taken over early. */
        if (!quit && !taken && busy)
            taken = atomic_compare_exchange_strong(&e->own_busy, &busy, 0);
    }
    atomic_fetch_sub(&e->watchers, 1);
    return taken;
}

static void *looper(void *arg)
{
    struct os_env *e = arg;

    while (watch(e))
        have_loop(e);
    wake_watcher(e, 1); /* The other thread must exit too. */
    return NULL;
}

/* ---- the main thread ---- */

void os_env_allow_inline_jobs(struct env *env)
{
    os_env_of(env)->has_quick = true;
}

bool os_inline_start(struct os_env *e)
{
    sigset_t all, old;

    if (e->shared || !e->has_quick || e->n_loopers > 0)
        return e->shared;
    e->watch_fd = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC);
    if (e->watch_fd < 0)
        return false;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &old);
    while (e->n_loopers < ARRAY_SIZE(e->loopers) && pthread_create(&e->loopers[e->n_loopers], NULL, looper, e) == 0)
        e->n_loopers++;
    pthread_sigmask(SIG_SETMASK, &old, NULL);
    e->shared = e->n_loopers == ARRAY_SIZE(e->loopers); /* Otherwise the caller runs the loop, without inline jobs. */
    return e->shared;
}

void os_inline_run(struct os_env *e)
{
    pthread_mutex_lock(&e->lock);
    e->loop_over = false;
    e->loop_free = true;
    wake_watcher(e, 1);
    while (!e->loop_over)
        pthread_cond_wait(&e->loop_cond, &e->lock);
    pthread_mutex_unlock(&e->lock);
}

void os_inline_free(struct os_env *e)
{
    if (e->n_loopers > 0)
        wake_watcher(e, 1);
    for (uint32_t i = 0; i < e->n_loopers; i++)
        pthread_join(e->loopers[i], NULL);
    if (e->watch_fd >= 0)
        (void)close(e->watch_fd);
}
