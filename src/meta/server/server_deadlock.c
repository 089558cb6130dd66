/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Detects deadlocks among POSIX byte-range locks of different clients (PROTOCOL 9.2).
 *
 * A caller that waits for another client's lock polls the leader at least every 64 ms, and lock_waits_look() builds a wait-for graph from
 * those polls. A wait is known to have lasted from its first poll to its last. If the waits in a cycle have all overlapped for several
 * polling intervals, they are a deadlock, and the caller whose poll reveals it gets an error.
 *
 * The graph exists only in the leader's memory, so detection takes a moment longer after a failover. Waits for locks that a client manages
 * under a delegation are not known here; the client looks for cycles among those itself (client/ops/locks.c).
 */
#include "meta/server/server_internal.h"

#include "namespace/locks.h"

#include <utlist.h>

#define WAITS_MAX 1024u               /* Further waits are not tracked. */
#define WAIT_OVER_NS NS_PER_S         /* A caller that has not polled for this long has stopped waiting. */
#define RING_NS (250 * NS_PER_MS)     /* The waits of a cycle must overlap for this long, which is several polls. */
#define RING_MAX 10u

struct lock_owner {
    uint64_t session, owner;
};

struct lock_wait {
    struct lock_owner by, of;
    uint64_t ino;
    uint64_t since, seen; /* the first and the last poll */
    struct lock_wait *prev, *next;
};

static bool same(const struct lock_owner *a, const struct lock_owner *b)
{
    return a->session == b->session && a->owner == b->owner;
}

static void wait_free(struct lead *l, struct lock_wait *w)
{
    DL_DELETE(l->lock_waits, w); // NOLINT(clang-analyzer-core.NullDereference): it does not know the list
    l->n_lock_waits--;
    free(w);
}

void lock_waits_end(struct lead *l)
{
    while (l->lock_waits)
        wait_free(l, l->lock_waits);
}

/* Finds the wait of @by for a lock of @ino, and drops the waits that have ended. */
static struct lock_wait *wait_find(struct lead *l, const struct lock_owner *by, uint64_t ino, uint64_t now)
{
    struct lock_wait *w, *tmp, *found = NULL;

    DL_FOREACH_SAFE(l->lock_waits, w, tmp)
    {
        if (now > w->seen + WAIT_OVER_NS)
            wait_free(l, w);
        else if (w->ino == ino && same(&w->by, by))
            found = w;
    }
    return found;
}

/* Returns whether @from waits for @to, directly or through a chain of waits that all overlap between @since and @until. */
static bool leads_to(const struct lead *l, const struct lock_owner *from, const struct lock_owner *to, uint64_t since, uint64_t until,
                     unsigned depth)
{
    const struct lock_wait *w;

    DL_FOREACH(l->lock_waits, w)
    {
        uint64_t a = MAX(since, w->since), b = MIN(until, w->seen);

        if (!same(&w->by, from) || b < a + RING_NS)
            continue;
        if (same(&w->of, to) || (depth < RING_MAX && leads_to(l, &w->of, to, a, b, depth + 1)))
            return true;
    }
    return false;
}

bool lock_waits_look(struct meta_server *s, const struct lock_req *req, const struct lock_item *other, uint64_t session)
{
    struct lock_owner by = {req->ctx.session, req->lock.owner}, of = {session, other ? other->owner : 0};
    uint64_t now = env_now(s->env);
    struct lead *l = s->lead;
    struct lock_wait *w;

    if (req->test || req->lock.family != LOCK_RANGES)
        return false;
    w = wait_find(l, &by, req->ino, now);
    if (w && (!other || !same(&w->of, &of))) {
        wait_free(l, w);
        w = NULL;
    }
    if (!other || (!w && l->n_lock_waits >= WAITS_MAX))
        return false;
    if (!w) {
        w = tc_calloc(1, sizeof(*w));
        *w = (struct lock_wait){.by = by, .of = of, .ino = req->ino, .since = now};
        DL_APPEND(l->lock_waits, w);
        l->n_lock_waits++;
    }
    w->seen = now;
    if (!leads_to(l, &of, &by, w->since, now, 0))
        return false;
    wait_free(l, w); /* This caller gets the error, which lets the others continue. */
    return true;
}
