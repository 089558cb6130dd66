/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Clock monitoring in the metadata server (PROTOCOL 9.5). Every server watches its own clock and reports its state for the status. The
 * leader also determines the time on which a majority of the metadata servers agree (replica_clock.c), and passes that on to the others and
 * to the storage nodes. A leader whose own clock is off by minutes transfers leadership to a server that agrees with the majority. The
 * server calls clock_tick() periodically.
 */
#include "meta/server/server_internal.h"

#include <jansson.h>

#define HAND_OVER_NS (10 * NS_PER_S) /* between two attempts to transfer leadership */

struct clock_watch *meta_server_clock(struct meta_server *s)
{
    return &s->clock.watch;
}

static void hand_over(struct meta_server *s, uint32_t to)
{
    uint64_t now = env_now(s->env);

    s->clock.wrong = to && s->lead ? s->clock.wrong + 1 : 0;
    if (s->clock.wrong < CLOCK_RUNNING || (s->clock.handed && now - s->clock.handed < HAND_OVER_NS))
        return;
    s->clock.handed = now;
    if (replica_transfer(s->replica, to) == 0)
        LOG_WARN("meta", "this server's clock is off by minutes; transferring leadership to a server whose clock agrees with the others",
                 "member=%u", to);
}

void clock_tick(struct meta_server *s)
{
    uint64_t now = env_now(s->env);
    const struct clock_reading *group;
    uint32_t members = 0, better;

    if (s->clock.looked && now - s->clock.looked < CLOCK_LOOK_NS)
        return;
    s->clock.looked = now;
    better = replica_clock_look(s->replica);
    group = replica_clock_group(s->replica);
    if (s->fsm && fsm_formatted(s->fsm))
        (void)fsm_members(s->fsm, &members);
    if (group->taken && members > 1) /* A single server always agrees with itself, which proves nothing. */
        clock_watch_group(&s->clock.watch, group);
    clock_watch_look(&s->clock.watch, s->env);
    hand_over(s, better);
}

uint64_t clock_for_stores(struct meta_server *s)
{
    const struct clock_reading *group = replica_clock_group(s->replica);

    return group->taken ? env_now(s->env) + (uint64_t)group->at : 0;
}

/* ---- status ---- */

static json_t *seconds(int64_t ns)
{
    return json_real((double)ns / 1e9);
}

json_t *clock_json(const struct clock_state *c)
{
    json_t *j = json_pack("{s:s,s:b}", "source", clock_source_name(c->source), "synchronized", c->synchronized);

    if (c->known) {
        json_object_set_new(j, "offset", seconds(c->offset));
        json_object_set_new(j, "error", seconds((int64_t)MIN(c->error, (uint64_t)INT64_MAX)));
        json_object_set_new(j, "off", json_boolean(c->off));
    }
    if (c->drifts)
        json_object_set_new(j, "drift", seconds(c->drift));
    return j;
}

json_t *clock_own_json(struct meta_server *s)
{
    const struct clock_watch *w = &s->clock.watch;
    struct clock_state state;
    json_t *j, *list;

    clock_watch_state(w, s->env, &state);
    j = clock_json(&state);
    if (!w->n_servers)
        return j;
    list = json_array();
    for (unsigned i = 0; i < w->n_servers; i++)
        json_array_append_new(list, json_pack("{s:s,s:s}", "name", w->server[i].name, "state", clock_server_name(w->server[i].says)));
    json_object_set_new(j, "servers", list);
    return j;
}
