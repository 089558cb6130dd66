/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Stops granting read leases on directories that several clients change at the same time (PROTOCOL 3.10).
 *
 * Every change has to wait until all other holders of a read lease have acknowledged a recall, and the next change waits behind it. In a
 * directory that mostly changes, the leases therefore cost more round trips than they save, and the leader does without them. Changes then
 * recall nothing and share their disk syncs.
 *
 * This is only a policy: a client without a lease asks the leader, so no decision here can make a read stale. The table is a small
 * direct-mapped cache, and a directory that finds its slot taken simply keeps its leases.
 */
#include "meta/sharing/server_contention.h"
#include "namespace/sharing.h"

#define SLOTS 509u

struct contention {
    uint64_t dir;
    uint64_t session; /* that made the last change */
    uint64_t began;   /* the current window, in which the following were counted */
    uint32_t turns, changes, reads;
    uint64_t contended_until;
    uint64_t cached_until; /* it has been read too much to do without leases */
};

static struct contention *contended(struct meta_server *s, uint64_t dir)
{
    struct contention *c = s->lead->contention ? &s->lead->contention[dir % SLOTS] : NULL;

    return c && c->dir == dir && env_now(s->env) < c->contended_until ? c : NULL;
}

bool contention_seen(struct meta_server *s, uint64_t dir)
{
    return contended(s, dir) != NULL;
}

bool contention_change(struct meta_server *s, uint64_t dir, uint64_t session)
{
    uint64_t now = env_now(s->env);
    struct contention *c;

    if (!s->lead->contention)
        s->lead->contention = tc_calloc(SLOTS, sizeof(*c));
    c = &s->lead->contention[dir % SLOTS];
    if (c->dir != dir && now < c->contended_until)
        return false;
    if (c->dir != dir)
        *c = (struct contention){.dir = dir, .session = session, .began = now};
    if (now >= c->began + CONTENTION_WINDOW_NS) {
        c->began = now;
        c->turns = c->changes = c->reads = 0;
    }
    c->changes++;
    c->turns += session != c->session;
    c->session = session;
    if (c->turns >= CONTENTION_SWITCHES)
        c->contended_until = now + CONTENTION_WINDOW_NS;
    return now < c->contended_until && now >= c->cached_until;
}

uint32_t contention_read(struct meta_server *s, uint64_t ino, uint32_t want)
{
    struct contention *c = contended(s, ino);
    uint64_t now = env_now(s->env);

    if (!c || now < c->cached_until)
        return want;
    if (++c->reads <= CONTENTION_READS_FREE + CONTENTION_READS_PER_CHANGE * c->changes)
        return want & ~(uint32_t)LEASE_S;
    c->cached_until = now + CONTENTION_CACHED_NS;
    return want;
}
