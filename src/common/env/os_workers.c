/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The threads that take bulk work off the event loop (env_work_submit()). They are separate from the disk threads, whose jobs may hang.
 *
 *   submitted ──► todo ──► running ──► done ──► done() on the loop
 *
 * A job's `queue` names its stage, and is NULL outside of them. Threads are started when they are first needed.
 */
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <zmq.h>

#include "common/env/os_env_impl.h"

#define OFFLOAD_MIN (128u << 10) /* For less, the two thread switches cost the loop about as much as the work. */
#define CPUS_MIN 4u              /* The loop, ZeroMQ and the application need one each. */
#define AUTOMATIC_MAX 8u
#define STACK_BYTES (256u << 10)

struct os_workers {
    struct os_env *env;
    pthread_mutex_t lock;
    pthread_cond_t wanted, finished;
    struct env_queue todo, running, done; /* The running jobs are not linked. */
    uint32_t n_todo, n_done, n_idle;
    bool quit;
    uint32_t n_threads, max_threads;
    uint32_t n_jobs, max_jobs; /* Only the loop uses these. */
    pthread_t threads[];
};

static void push(struct env_queue *q, struct env_job *j)
{
    j->queue = q;
    j->next = NULL;
    *q->tail = j;
    q->tail = &j->next;
}

static struct env_job *take(struct os_workers *w, struct env_job *j)
{
    struct env_queue *q = j->queue;
    struct env_job **at = &q->head;

    while (*at != j)
        at = &(*at)->next;
    *at = j->next;
    if (!*at)
        q->tail = at;
    j->queue = NULL;
    w->n_todo -= q == &w->todo;
    w->n_done -= q == &w->done;
    return j;
}

/* The caller holds the lock, which is released meanwhile. */
static void run_next(struct os_workers *w)
{
    struct env_job *j = take(w, w->todo.head);

    j->queue = &w->running;
    pthread_mutex_unlock(&w->lock);
    j->run(j);
    pthread_mutex_lock(&w->lock);
    push(&w->done, j);
    w->n_done++;
    pthread_cond_signal(&w->finished);
    pthread_mutex_unlock(&w->lock);
    os_jobs_announce(w->env);
    pthread_mutex_lock(&w->lock);
}

static void *worker(void *arg)
{
    struct os_workers *w = arg;

    pthread_mutex_lock(&w->lock);
    while (!w->quit) {
        if (w->todo.head) {
            run_next(w);
            continue;
        }
        w->n_idle++;
        pthread_cond_wait(&w->wanted, &w->lock);
        w->n_idle--;
    }
    pthread_mutex_unlock(&w->lock);
    return NULL;
}

static void start_thread(struct os_workers *w)
{
    pthread_attr_t attr;
    sigset_t all, old;

    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &old);
    pthread_attr_init(&attr);
    (void)pthread_attr_setstacksize(&attr, STACK_BYTES);
    if (pthread_create(&w->threads[w->n_threads], &attr, worker, w) == 0)
        (void)pthread_setname_np(w->threads[w->n_threads++], "worker");
    else
        w->max_threads = w->n_threads;
    pthread_attr_destroy(&attr);
    pthread_sigmask(SIG_SETMASK, &old, NULL);
}

static void set_jobs(struct os_workers *w, uint32_t n)
{
    w->n_jobs = n;
    w->env->base.offload_min = n < w->max_jobs ? OFFLOAD_MIN : UINT64_MAX;
}

void os_work_submit(struct env *env, struct env_job *j)
{
    struct os_workers *w = os_env_of(env)->workers;
    bool idle;

    ASSERT(w && j->run && j->done && !j->queue && w->n_jobs < w->max_jobs);
    set_jobs(w, w->n_jobs + 1);
    pthread_mutex_lock(&w->lock);
    push(&w->todo, j);
    idle = w->n_idle > 0;
    if (++w->n_todo > w->n_idle && w->n_threads < w->max_threads)
        start_thread(w);
    if (w->n_threads == 0) /* The process may not have another thread. */
        run_next(w);
    pthread_mutex_unlock(&w->lock);
    if (idle)
        pthread_cond_signal(&w->wanted);
}

void os_work_cancel(struct env *env, struct env_job *j)
{
    struct os_workers *w = os_env_of(env)->workers;

    pthread_mutex_lock(&w->lock);
    while (j->queue == &w->running)
        pthread_cond_wait(&w->finished, &w->lock);
    if (j->queue) {
        (void)take(w, j);
        set_jobs(w, w->n_jobs - 1);
    }
    pthread_mutex_unlock(&w->lock);
}

/* One job at a time, because a callback may cancel the next. */
void os_workers_done(struct os_workers *w)
{
    if (!w)
        return;
    pthread_mutex_lock(&w->lock);
    for (uint32_t n = w->n_done; n > 0 && w->done.head; n--) {
        struct env_job *j = take(w, w->done.head);

        pthread_mutex_unlock(&w->lock);
        set_jobs(w, w->n_jobs - 1);
        os_step_begin(w->env, j->origin);
        j->done(j);
        os_step_end(w->env);
        pthread_mutex_lock(&w->lock);
    }
    pthread_mutex_unlock(&w->lock);
}

/* The lowest quota of this process's cgroup and its ancestors, in whole CPUs. */
static uint32_t cpu_quota(void)
{
    char path[4096] = "/sys/fs/cgroup", line[3072], *end = NULL;
    FILE *f = fopen("/proc/self/cgroup", "re");
    uint64_t cpus = UINT32_MAX;

    while (f && !end && fgets(line, sizeof(line), f)) {
        if (strncmp(line, "0::/", 4) == 0)
            end = path + snprintf(path, sizeof(path), "/sys/fs/cgroup%.*s", (int)strcspn(line + 3, "\n"), line + 3);
    }
    if (f)
        (void)fclose(f);
    for (; end && end >= path + strlen("/sys/fs/cgroup"); end = strrchr(path, '/')) {
        (void)snprintf(end, sizeof(path) - (size_t)(end - path), "/cpu.max");
        f = fopen(path, "re");
        if (f && fgets(line, sizeof(line), f)) {
            char *rest;
            const uint64_t quota = strtoull(line, &rest, 10), period = strtoull(rest, NULL, 10); /* both 0 for "max" */

            cpus = period ? MIN(cpus, quota / period) : cpus;
        }
        if (f)
            (void)fclose(f);
        *end = '\0';
    }
    return (uint32_t)cpus;
}

uint32_t os_env_usual_workers(void)
{
    uint32_t cpus = cpu_quota();
    cpu_set_t allowed;

    if (sched_getaffinity(0, sizeof(allowed), &allowed) == 0) /* It fails if there are more CPUs than the set has bits. */
        cpus = MIN(cpus, (uint32_t)CPU_COUNT(&allowed));
    return cpus < CPUS_MIN ? 0 : MIN(cpus / 2, AUTOMATIC_MAX);
}

void os_env_set_workers(struct env *env, uint32_t n, uint32_t max_jobs)
{
    struct os_env *e = os_env_of(env);
    struct os_workers *w;

    ASSERT(!e->workers && n <= OS_ENV_WORKERS_MAX);
    if (n == 0 || max_jobs == 0)
        return;
    w = e->workers = tc_calloc(1, sizeof(*w) + (n * sizeof(w->threads[0])));
    w->env = e;
    w->max_threads = n;
    w->todo.tail = &w->todo.head;
    w->done.tail = &w->done.head;
    pthread_mutex_init(&w->lock, NULL);
    pthread_cond_init(&w->wanted, NULL);
    pthread_cond_init(&w->finished, NULL);
    w->max_jobs = max_jobs;
    set_jobs(w, 0);
    (void)zmq_ctx_set(e->zmq, ZMQ_IO_THREADS, n < 4 ? 1 : 2); /* It copies every byte too, so one would become the limit. */
}

void os_workers_free(struct os_workers *w)
{
    if (!w)
        return;
    pthread_mutex_lock(&w->lock);
    w->quit = true;
    pthread_cond_broadcast(&w->wanted);
    pthread_mutex_unlock(&w->lock);
    for (uint32_t i = 0; i < w->n_threads; i++)
        pthread_join(w->threads[i], NULL);
    pthread_cond_destroy(&w->wanted);
    pthread_cond_destroy(&w->finished);
    pthread_mutex_destroy(&w->lock);
    free(w);
}
