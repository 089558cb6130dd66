/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Detects deadlocks among POSIX byte-range locks of different clients (PROTOCOL 9.2, tests/model/deadlock.c).
 *
 * Each waiter in the lock queue points to one owner whose lock blocks it. The leader is not always told that a wait has ended, so an edge
 * counts only for the time that the waiter's polls prove. If the edges of a cycle have all overlapped for several polling intervals, they
 * are a deadlock, and the caller whose poll reveals it gets an error.
 *
 * The graph exists only in the leader's memory, so detection takes a moment longer after a failover. Waits for locks of the same client are
 * not known here; the client looks for cycles among those itself (client/ops/locks.c).
 */
#include "meta/sharing/server_deadlock.h"

#include <utlist.h>

#define SEARCH_MAX 1024u             /* the edges that one poll may examine */

struct waiting_owner {
    struct lock_owner id;
    struct lock_waiter *waits;
    uint64_t search; /* the last one that reached it */
    UT_hash_handle hh;
};

static struct lock_owner owner_of(const struct file_lock *l)
{
    return (struct lock_owner){l->session, l->owner};
}

static bool owns(struct lock_owner id, const struct file_lock *l)
{
    return id.session == l->session && id.owner == l->owner;
}

/* ---- edges ---- */

/* An edge stays with its blocker for as long as possible, so that other locks that come and go cannot conceal a deadlock. */
bool wait_edge_update(struct lock_waiter *w, const struct lock_table *table, uint64_t holder, uint64_t now)
{
    const struct file_lock *other = NULL;
    struct wait_edge *e = &w->edge;

    if (holder && holder == e->blocker.session) {
        e->hidden_at = e->hidden_at ? e->hidden_at : now;
        return false;
    }
    /* Under a delegation, the blocker may have unlocked, waited and locked again. A shorter gap cannot contain a whole overlap. */
    if (e->hidden_at && now >= e->hidden_at + LOCK_OVERLAP_NS)
        e->from = now;
    e->hidden_at = 0;
    for (uint32_t i = 0; i < table->n; i++) {
        if (!lock_blocks(&table->locks[i], &w->lock))
            continue;
        other = &table->locks[i];
        if (owns(e->blocker, other))
            return true;
    }
    *e = (struct wait_edge){.blocker = other ? owner_of(other) : (struct lock_owner){0}};
    return other != NULL;
}

/*
 * A poll may have been delayed arbitrarily, but it was sent after the reply to the previous one. @waited_us grows with each poll of a wait,
 * which exposes duplicates, and separates this wait from an earlier one. It is 0 for clients of 0.2.0 and earlier.
 */
bool wait_edge_confirm(struct lock_waiter *w, uint64_t waited_us, uint64_t now)
{
    struct wait_edge *e = &w->edge;

    if (!e->polled_at || now > e->polled_at + LOCK_WAIT_OVER_NS)
        e->from = now;
    else if (waited_us > e->waited_us)
        e->from = MAX(e->from, now - MIN(waited_us, now / NS_PER_US) * NS_PER_US);
    else if (waited_us)
        return false;
    e->until = e->polled_at;
    e->polled_at = now;
    e->waited_us = waited_us;
    return true;
}

/* ---- the graph ---- */

static struct waiting_owner *owner_find(const struct wait_graph *g, struct lock_owner id)
{
    struct waiting_owner *o;

    HASH_FIND(hh, g->by_owner, &id, sizeof(id), o);
    return o;
}

void wait_graph_add(struct wait_graph *g, struct lock_waiter *w)
{
    struct waiting_owner *o = owner_find(g, owner_of(&w->lock));

    if (!o) {
        o = tc_calloc(1, sizeof(*o));
        o->id = owner_of(&w->lock);
        HASH_ADD(hh, g->by_owner, id, sizeof(o->id), o);
    }
    DL_APPEND2(o->waits, w, owner_prev, owner_next);
}

void wait_graph_remove(struct wait_graph *g, struct lock_waiter *w)
{
    struct waiting_owner *o = owner_find(g, owner_of(&w->lock));

    ASSERT(o);
    DL_DELETE2(o->waits, w, owner_prev, owner_next);
    if (o->waits)
        return;
    HASH_DEL(g->by_owner, o);
    free(o);
}

/* A chain of waits that ends at @blocker, and the time for which all of them were proven. */
struct chain {
    struct lock_owner blocker;
    uint64_t from, until;
};

bool wait_graph_has_cycle(struct wait_graph *g, const struct lock_waiter *w)
{
    struct chain chains[SEARCH_MAX];
    unsigned n = 0;

    g->searches++;
    chains[n++] = (struct chain){w->edge.blocker, w->edge.from, w->edge.until};
    for (const struct chain *c = chains; c < chains + n; c++) {
        struct waiting_owner *o;

        if (c->until < c->from + LOCK_OVERLAP_NS)
            continue;
        if (owns(c->blocker, &w->lock))
            return true;
        o = owner_find(g, c->blocker);
        if (!o || o->search == g->searches)
            continue;
        o->search = g->searches;
        for (const struct lock_waiter *next = o->waits; next && n < SEARCH_MAX; next = next->owner_next)
            chains[n++] = (struct chain){next->edge.blocker, MAX(c->from, next->edge.from), MIN(c->until, next->edge.until)};
    }
    return false;
}
