/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Monitors a storage node's clock (clock_watch.h). Each reply to a heartbeat carries the time on which a majority of the metadata servers
 * agree, and the next heartbeat reports this node's offset to the leader. The result is only informational.
 */
#include "storage/server/server_int.h"

void clock_open(struct storage_server *s)
{
    clock_watch_init(&s->clock.watch, s->cfg.clock_warn_ms * NS_PER_MS);
}

struct clock_watch *storage_server_clock(struct storage_server *s)
{
    return &s->clock.watch;
}

void clock_beat(struct storage_server *s, struct store_beat_req *req)
{
    uint64_t now = env_now(s->env);

    if (!s->clock.looked || now - s->clock.looked >= CLOCK_LOOK_NS) {
        s->clock.looked = now;
        clock_watch_look(&s->clock.watch, s->env);
    }
    clock_watch_state(&s->clock.watch, s->env, &req->clock);
    req->has_clock = true;
    s->clock.beat_sent = now;
}

void clock_on_beat(struct storage_server *s, const struct store_beat_res *res)
{
    uint64_t now = env_now(s->env);
    struct clock_reading r;

    if (!res->clock || res->clock > INT64_MAX / 2 || !s->clock.beat_sent)
        return;
    r = clock_reading_of(s->clock.beat_sent, now, (int64_t)res->clock, (int64_t)res->clock);
    clock_reading_add(&s->clock.group, &r);
    if (clock_reading_best(&s->clock.group, now, UINT64_MAX, &r)) {
        r.taken = now; /* The error already accounts for the reading's age. */
        clock_watch_group(&s->clock.watch, &r);
    }
}
