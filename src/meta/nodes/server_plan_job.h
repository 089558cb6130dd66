/* SPDX-License-Identifier: Apache-2.0 */
/* Runs the placement planner for the leader, off the event loop if the cluster is large. */
#pragma once

#include "common/env/env.h"
#include "meta/feature.h"
#include "meta/fsm/placement.h"

struct plan_job {
    struct placement_task task; /* The cluster may have changed since this was copied. */
    struct placement_plan plan; /* the result if the task has a table; otherwise only the promise of the first one */
    uint64_t *voters;           /* otherwise the first table, as from placement_compute(); NULL if there can be none */

    struct env_job job;
    struct env_queue queue;
    struct meta_server *s; /* NULL: the leader's term has ended */
    void (*done)(struct meta_server *s, const struct plan_job *job);
};

/*
 * Plans @task, which is only borrowed during the call, and passes the result to @done, either at once or later in the same term. Until
 * then lead.plan_job is set, and no other job may start.
 */
void plan_job_start(struct meta_server *s, const struct placement_task *task, void (*done)(struct meta_server *s, const struct plan_job *));
void plan_job_abandon(struct lead *l);
