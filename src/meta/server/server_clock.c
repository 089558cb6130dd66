/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Clock monitoring in the metadata server (PROTOCOL 9.5). Every server watches its own clock and reports its state for the status. The
 * leader also determines the time on which a majority of the metadata servers agree (replica_clock.c), and passes that on to the others and
 * to the storage nodes. A leader whose own clock is off by minutes transfers leadership to a server that agrees with the majority. The
 * server calls clock_tick() periodically.
 */
#include "meta/server/server_internal.h"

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

struct status_time clock_time_of(const struct clock_state *c)
{
    static const enum time_source sources[] = {
        [CLOCK_ALONE] = TIME_ALONE, [CLOCK_PEERS] = TIME_PEERS, [CLOCK_KERNEL] = TIME_KERNEL, [CLOCK_SERVERS] = TIME_SERVERS};
    struct status_time t = {.present = true, .source = c->source < ARRAY_SIZE(sources) ? sources[c->source] : TIME_SOURCE_UNKNOWN,
                            .synchronized = c->synchronized};

    if (c->known) {
        STATUS_SET(&t, offset, (double)c->offset / 1e9);
        STATUS_SET(&t, error, (double)MIN(c->error, (uint64_t)INT64_MAX) / 1e9);
        STATUS_SET(&t, off, c->off);
    }
    if (c->drifts)
        STATUS_SET(&t, drift, (double)c->drift / 1e9);
    return t;
}

void clock_status(struct meta_server *s, struct meta_status *d)
{
    static const enum ntp_state states[] = {
        [CLOCK_SERVER_SILENT] = NTP_SILENT, [CLOCK_SERVER_GOOD] = NTP_GOOD, [CLOCK_SERVER_DISAGREES] = NTP_DISAGREES,
        [CLOCK_SERVER_UNSYNCED] = NTP_UNSYNCHRONIZED, [CLOCK_SERVER_REFUSES] = NTP_REFUSES};
    const struct clock_watch *w = &s->clock.watch;
    struct clock_state state;

    clock_watch_state(w, s->env, &state);
    d->time = clock_time_of(&state);
    for (unsigned i = 0; i < w->n_servers; i++)
        *STATUS_APPEND(&d->pool, d->time.servers) = (struct status_ntp){.name = w->server[i].name, .state = states[w->server[i].says]};
}
