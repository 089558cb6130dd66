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

#define SLOTS 509u
#define WINDOW_NS NS_PER_S
#define TURNS_MIN 16u       /* changes in one window that follow a change by another session */
#define READS_PER_CHANGE 8u /* A create through the kernel needs up to four reads. Well above that, the leases are worth their recalls. */
#define READS_FREE 256u     /* in each window, so that the first reads of many clients decide nothing */
#define CACHED_NS (10 * NS_PER_S)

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
    if (now >= c->began + WINDOW_NS) {
        c->began = now;
        c->turns = c->changes = c->reads = 0;
    }
    c->changes++;
    c->turns += session != c->session;
    c->session = session;
    if (c->turns >= TURNS_MIN)
        c->contended_until = now + WINDOW_NS;
    return now < c->contended_until && now >= c->cached_until;
}

uint32_t contention_read(struct meta_server *s, uint64_t ino, uint32_t want)
{
    struct contention *c = contended(s, ino);
    uint64_t now = env_now(s->env);

    if (!c || now < c->cached_until)
        return want;
    if (++c->reads <= READS_FREE + READS_PER_CHANGE * c->changes)
        return want & ~(uint32_t)LEASE_S;
    c->cached_until = now + CACHED_NS;
    return want;
}
