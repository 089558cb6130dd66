/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the leader remembers about each table of groups during its term. The planner works on one table in a step, so the placement table
 * and the layouts take turns.
 */
#pragma once

#include "meta/feature.h"
#include "meta/fsm/placement.h"

struct layout;

struct holders_ready {
    uint64_t epoch;
    uint8_t positions; /* a bit for each new holder that has reported its fragments durable under that epoch */
};

struct table_plan {
    struct table_plan *prev, *next;
    uint64_t layout;             /* 0 for the placement table */
    uint8_t *why;                /* for each group: enum placement_reason */
    uint64_t *former;            /* for each group: the node that left it last */
    struct holders_ready *ready; /* for each group of a layout */
    uint32_t waiting, stuck, stalled; /* as in its last plan */
    bool idle;                        /* Its last plan had nothing to move. */
    bool due;
    /* These are for server_promises.c, and mostly from its last plan. */
    struct survival promised, survives;
    uint32_t withheld;
    bool surveyed, blocked;
    bool spills; /* The placement table may use all kinds of disk for now. */
};

/* The promise that the leader keeps. If none has been recorded, that is what the layout survived at its last plan. */
struct survival promise_in_force(struct meta_server *s, const struct layout *l);
/* Describes the layout @l, or the placement table if that is NULL, with its nodes restricted to @disks. The caller frees `stores`. */
struct placement_task table_task(struct meta_server *s, const struct layout *l, uint32_t disks);

/* The table must exist. */
struct table_plan *table_plan_of(struct meta_server *s, uint64_t layout);
/* Makes every table due for a plan. With @outdated, none counts as idle until it has had one. */
void table_plans_due(struct meta_server *s, bool outdated);
/* Returns the due table that has waited longest, which is then no longer due, or NULL. Forgetting a removed layout takes a turn. */
struct table_plan *table_plans_next(struct meta_server *s);
/* Sums up the tables in the leader's plan_idle, plan_waiting, plan_stuck, plan_stalled and plan_withheld. */
void table_plans_total(struct lead *l);
void table_plans_free(struct lead *l);

/* Takes a node's report that it has completed its part in the transition of a holder group. */
void holder_report_take(struct meta_server *s, uint64_t store, const struct pg_ready *report);
bool holder_is_ready(struct meta_server *s, const struct group_iter *group, unsigned position);
