/* SPDX-License-Identifier: Apache-2.0 */
/* Implements top.h. */
#include "admin/metrics/top.h"

#define STEPS_LISTED 50u
#define WAITING_STEPS_LISTED 10u /* An overloaded machine produces these all the time. */

const struct status_client_stats *top_client(const struct facts *facts, uint64_t session)
{
    STATUS_FOREACH(c, facts->report.leader->stats.mounts) {
        if (c->id == session)
            return c;
    }
    return NULL;
}

bool top_is_complete(const struct facts *facts)
{
    const struct status_meta_stats *stats = &facts->report.leader->stats;

    STATUS_FOREACH(c, stats->mounts) {
        if (!c->itemized && !c->silent)
            return false;
    }
    return stats->activity.has.leader_busy;
}

static int latest_first(const void *a, const void *b)
{
    const struct top_step *x = a, *y = b;

    return x->step->age_ms < y->step->age_ms ? -1 : x->step->age_ms > y->step->age_ms;
}

struct top_step_list top_steps(struct status_pool *pool, const struct facts *facts)
{
    const struct server_loop_list loops = facts_loops(pool, facts);
    struct top_step_list all = {0};
    size_t kept = 0;

    STATUS_FOREACH(s, loops) {
        STATUS_FOREACH(step, s->loop->slow_steps)
            *STATUS_APPEND(pool, all) = (struct top_step){s->server, false, step};
    }
    STATUS_FOREACH(c, facts->report.leader->stats.mounts) {
        STATUS_FOREACH(step, c->slow_steps)
            *STATUS_APPEND(pool, all) = (struct top_step){c->name, true, step};
    }
    if (all.n > 0)
        qsort(all.items, all.n, sizeof *all.items, latest_first);
    for (size_t i = 0, waiting = 0; i < all.n && kept < STEPS_LISTED; i++) {
        if (all.items[i].step->computing || waiting++ < WAITING_STEPS_LISTED)
            all.items[kept++] = all.items[i];
    }
    all.n = kept;
    return all;
}

static json_t *steps_json(const struct facts *facts, bool admin)
{
    struct status_pool pool = {0};
    const struct top_step_list steps = top_steps(&pool, facts);
    json_t *list = json_array();

    STATUS_FOREACH(s, steps) {
        json_t *o = json_copy(s->step->json);

        json_object_set_new(o, "daemon", json_string(s->daemon));
        if (!admin)
            json_object_del(o, "path");
        if (!admin && s->of_client) /* There it is a program. */
            json_object_del(o, "client");
        json_array_append_new(list, o);
    }
    status_pool_fini(&pool);
    return list;
}

static json_t *share_json(bool known, double share)
{
    return known ? json_real(share) : json_null();
}

static json_t *consumers_json(const struct facts *facts, const struct status_consumer_list *consumers, const char *filter)
{
    json_t *list = json_array();

    STATUS_FOREACH(row, *consumers) {
        const struct status_client_stats *c = top_client(facts, row->session);
        json_t *o;

        if (!c || !strstr(c->name, filter))
            continue;
        o = json_copy(row->json);
        json_object_set_new(o, "mount", json_string(c->name));
        json_array_append_new(list, o);
    }
    return list;
}

json_t *top_json(const struct facts *facts, const char *filter, bool admin)
{
    const struct status_meta_stats *stats = &facts->report.leader->stats;
    const struct status_activity *a = &stats->activity;
    json_t *clients = json_array(), *tasks = json_array();

    admin = admin && a->admin;
    STATUS_FOREACH(c, stats->mounts) {
        if (strstr(c->name, filter))
            json_array_append_new(clients, json_pack("{s:I,s:s,s:b,s:o}", "session", (json_int_t)c->id, "mount", c->name, "itemized",
                                                     c->itemized, "leader_share", share_json(c->has.leader_share, c->leader_share)));
    }
    STATUS_FOREACH(t, a->tasks)
        json_array_append_new(tasks, json_copy(t->json));
    return json_pack("{s:b,s:o,s:o,s:o,s:o,s:o,s:o,s:o}", "complete", top_is_complete(facts),
                     "leader_busy", share_json(a->has.leader_busy, a->leader_busy), "leader_tasks", tasks, "clients", clients,
                     "users", a->present ? consumers_json(facts, &a->users, filter) : json_null(),
                     "programs", admin ? consumers_json(facts, &a->programs, filter) : json_null(),
                     "directories", admin ? consumers_json(facts, &a->directories, filter) : json_null(),
                     "slow_steps", steps_json(facts, admin));
}
