/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The rules by which clients share a directory (dir_policy.h).
 *
 * - A change waits until all other holders of a read lease have acknowledged a recall, and the next change waits behind it. A directory
 *   that several clients mostly change therefore does without read leases. Its changes then recall nothing and share their disk syncs.
 * - A delegation makes every other client wait, so it is granted only where a single session works. After a recall, the directory is not
 *   delegated for a while, and that pause doubles if it happens again.
 * - The exception is a few clients, the *takers*, that all create files as fast as they can. A synchronous create costs a log entry and
 *   three reads, whereas a turn at the delegation costs two entries and completes dozens of creates. Everyone else would wait for the end
 *   of each turn, so turns pause when another client needs the directory.
 */
#include "meta/sharing/dir_policy.h"

#include "common/base/test_rules.h"

/* ---- read leases ---- */

static bool is_uncached(const struct dir_usage *u, uint64_t now)
{
    return now < u->contended_until && now >= u->cached_until;
}

static void count_change(struct dir_usage *u, uint64_t session, uint64_t now)
{
    bool switched = u->window_end && session != u->changer;

    if (now >= u->window_end) {
        u->window_end = now + CONTENTION_WINDOW_NS;
        u->switches = u->changes = u->reads = 0;
    }
    u->changes++;
    u->switches += switched;
    u->changer = session;
    if (u->switches >= CONTENTION_SWITCHES)
        u->contended_until = now + CONTENTION_WINDOW_NS;
}

static void count_read(struct dir_usage *u, uint64_t now)
{
    if (is_uncached(u, now) && ++u->reads > CONTENTION_READS_FREE + CONTENTION_READS_PER_CHANGE * u->changes)
        u->cached_until = now + CONTENTION_CACHED_NS;
}

/* ---- delegations ---- */

static void pause_begin(struct dir_pause *p, bool doubles, uint64_t shortest, uint64_t longest, uint64_t now)
{
    if (now < p->until)
        return; /* The same cause has already started it. */
    p->length = p->length && doubles ? MIN(2 * p->length, longest) : shortest;
    p->until = now + p->length;
    ASSERT(p->length >= shortest && p->length <= longest);
}

static void pause_delegation(struct dir_usage *u, uint64_t now)
{
    struct dir_pause *p = &u->delegation;

    pause_begin(p, now - p->granted_at <= p->length, DELEGATION_PAUSE_NS, DELEGATION_PAUSE_MAX_NS, now);
}

static bool may_delegate(const struct dir_usage *u, const struct dir_event *e, uint64_t now)
{
    if (e->kind == DIR_MAY_DELEGATE && now < u->delegation.until && TC_RULE(D_PAUSE))
        return false;
    for (unsigned k = 0; k < e->n_readers; k++) {
        if (now - e->readers[k].at < DELEGATION_PAUSE_NS)
            return false;
    }
    return now >= u->contended_until && e->n_readers <= DELEGATION_READERS_MAX;
}

/* ---- turns ---- */

static bool is_recent(uint64_t at, uint64_t now)
{
    return at && now < at + ROTATION_TAKER_NS;
}

static bool is_taker(const struct dir_usage *u, uint64_t session, uint64_t now)
{
    for (unsigned k = 0; k < ROTATION_TAKERS_MAX; k++) {
        if (u->takers[k].session == session && is_recent(u->takers[k].at, now))
            return true;
    }
    return false;
}

static void pause_rotation(struct dir_usage *u, uint64_t now)
{
    struct dir_pause *p = &u->rotation;

    pause_begin(p, now < p->until + ROTATION_CALM_NS, ROTATION_PAUSE_MIN_NS, ROTATION_PAUSE_MAX_NS, now);
}

static void add_taker(struct dir_usage *u, uint64_t session, uint64_t now)
{
    struct dir_user *slot = u->takers;

    for (unsigned k = 1; k < ROTATION_TAKERS_MAX && slot->session != session; k++) {
        if (u->takers[k].session == session || u->takers[k].at < slot->at)
            slot = &u->takers[k];
    }
    if (slot->session != session && is_recent(slot->at, now))
        pause_rotation(u, now); /* There are too many. */
    else
        *slot = (struct dir_user){session, now};
}

static bool may_rotate(const struct dir_usage *u, const struct dir_event *e, uint64_t now)
{
    unsigned takers = 0;

    if (now < u->rotation.until || !is_taker(u, e->session, now))
        return false;
    for (unsigned k = 0; k < e->n_readers; k++) {
        if (!is_taker(u, e->readers[k].session, now))
            return false;
    }
    for (unsigned k = 0; k < ROTATION_TAKERS_MAX; k++)
        takers += is_recent(u->takers[k].at, now);
    return takers > 1;
}

/* ---- the policy ---- */

enum dir_mode dir_policy(struct dir_usage *u, const struct dir_event *e, uint64_t now)
{
    ASSERT(e->n_readers <= DIR_READERS_MAX);
    switch (e->kind) {
    case DIR_READ:
        count_read(u, now);
        break;
    case DIR_CHANGED:
        count_change(u, e->session, now);
        break;
    case DIR_GRANTED:
        u->delegation.granted_at = now;
        break;
    case DIR_RECALLED:
        pause_delegation(u, now);
        break;
    case DIR_AWAITED:
        pause_delegation(u, now);
        if (is_recent(u->rotation.granted_at, now) && !is_taker(u, e->session, now))
            pause_rotation(u, now);
        break;
    case DIR_TURN_ASKED:
        add_taker(u, e->session, now);
        break;
    case DIR_TURN_GRANTED:
        u->rotation.granted_at = now;
        break;
    case DIR_MAY_DELEGATE:
    case DIR_MAY_STILL_DELEGATE:
        if (may_delegate(u, e, now))
            return DIR_DELEGATED;
        break;
    case DIR_MAY_ROTATE:
        if (may_rotate(u, e, now))
            return DIR_ROTATING;
        break;
    }
    return is_uncached(u, now) ? DIR_UNCACHED : DIR_CACHED;
}

bool dir_event_starts_record(enum dir_event_kind kind)
{
    return kind == DIR_CHANGED || kind == DIR_RECALLED || kind == DIR_AWAITED || kind == DIR_TURN_ASKED;
}

uint64_t dir_usage_needed_until(const struct dir_usage *u)
{
    uint64_t until = MAX(u->delegation.until, u->delegation.granted_at) + u->delegation.length; /* The next pause may be doubled. */

    until = MAX(until, u->window_end);
    until = MAX(until, u->cached_until);
    if (u->contended_until) /* It must outlast the records of directories that are changed only once. */
        until = MAX(until, u->contended_until + CONTENTION_WINDOW_NS);
    for (unsigned k = 0; k < ROTATION_TAKERS_MAX; k++) {
        if (u->takers[k].at)
            until = MAX(until, u->takers[k].at + ROTATION_UNUSED_NS);
    }
    return until;
}
