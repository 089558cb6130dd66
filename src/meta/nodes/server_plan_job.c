/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements server_plan_job.h. The planner must see all placement groups at once, so it cannot stop at a cursor. With 65,535 groups and
 * 1024 nodes, one plan takes longer than a heartbeat interval, and the first table much longer than the election timeout. It is a pure
 * function, however, and so runs on a worker thread with a copy of its input. Each move names the epoch that it was planned for, and the
 * state machine ignores those that are outdated.
 */
#include "meta/nodes/server_plan_job.h"

#include "common/wire/map_work.h"
#include "meta/server/server_internal.h"

/*
 * Up to these sizes, planning fits into a step, and a failure is answered without the delay of a thread. The groups of a layout are wider
 * but fewer, and take about as long.
 */
#define SMALL_GROUPS 4096u
#define SMALL_NODES 64u

static void copy_free(const void *p)
{
    free((void *)p);
}

static struct placement_task task_copy(const struct placement_task *t)
{
    struct placement_store *stores = tc_memdup(t->stores, t->n_stores * sizeof(*stores));
    struct placement_task copy = *t;

    for (uint32_t i = 0; i < t->n_stores; i++) {
        stores[i].zone = tc_strdup(stores[i].zone);
        stores[i].endpoint = tc_strdup(stores[i].endpoint);
    }
    copy.stores = stores;
    copy.pgs = tc_memdup(t->pgs, t->pg_count * sizeof(*t->pgs));
    copy.why = tc_memdup(t->why, t->pg_count * sizeof(*t->why));
    copy.former = tc_memdup(t->former, t->pg_count * sizeof(*t->former));
    copy.quorums = tc_memdup(t->quorums, t->pg_count * sizeof(*t->quorums));
    copy.outdated = tc_memdup(t->outdated, t->pg_count * sizeof(*t->outdated));
    return copy;
}

static void task_free(const struct placement_task *t)
{
    for (uint32_t i = 0; i < t->n_stores; i++) {
        copy_free(t->stores[i].zone);
        copy_free(t->stores[i].endpoint);
    }
    copy_free(t->stores);
    copy_free(t->pgs);
    copy_free(t->why);
    copy_free(t->former);
    copy_free(t->quorums);
    copy_free(t->outdated);
}

static void plan_run(struct env_job *job)
{
    struct plan_job *j = container_of(job, struct plan_job, job);
    const struct placement_task *t = &j->task;
    struct placement_limits limits = {0};

    if (t->pgs) {
        placement_plan(t, &j->plan);
        return;
    }
    j->voters = tc_calloc((size_t)t->pg_count * t->n, sizeof(*j->voters));
    if (placement_compute(t, j->voters) < 0)
        free(TAKE(j->voters));
    else if (t->parity)
        free(placement_holder_seats(t, &limits, NULL));
    j->plan.promised = placement_limits_survive(limits, t->parity);
}

static void result_free(struct plan_job *j)
{
    placement_plan_fini(&j->plan);
    free(j->voters);
}

static void plan_done(struct env_job *job)
{
    struct plan_job *j = container_of(job, struct plan_job, job);

    if (j->s) {
        j->s->lead->plan_job = NULL;
        if (server_ready(j->s))
            j->done(j->s, j);
    }
    result_free(j);
    task_free(&j->task);
    free(j);
}

void plan_job_start(struct meta_server *s, const struct placement_task *task, void (*done)(struct meta_server *s, const struct plan_job *))
{
    struct plan_job *j;

    ASSERT(!s->lead->plan_job);
    if (task->pg_count <= SMALL_GROUPS && task->n_stores <= SMALL_NODES) {
        struct plan_job now = {.task = *task};

        work_count(WORK_GROUPS, task->pg_count);
        plan_run(&now.job);
        done(s, &now);
        result_free(&now);
        return;
    }
    count_table_pass(task->pg_count, task->n); /* for the copy */
    j = s->lead->plan_job = tc_malloc(sizeof(*j));
    *j = (struct plan_job){.task = task_copy(task), .job = {.run = plan_run, .done = plan_done}, .s = s, .done = done};
    env_queue_init(s->env, &j->queue, false);
    env_job_submit(s->env, &j->queue, &j->job);
}

void plan_job_abandon(struct lead *l)
{
    if (l->plan_job)
        l->plan_job->s = NULL;
}
