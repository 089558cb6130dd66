/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Defers a recall while its lease is doing useful work, for at most the minimum hold time (hold_time.h).
 *
 * Nothing else in the client learns of such a recall until it is delivered. For the protocol it is a message that arrives late, or is lost
 * if the daemon dies, so no decision here can affect consistency.
 *
 * The turn includes the flush at its end. A writer of much data therefore stops early, by the time that its unflushed data would need at
 * the rate of this client's recent flushes.
 */
#include "client/inodes/inodes.h"

#include <sys/stat.h>

#define SMALL_FLUSH_BLOCKS 128u        /* The time for fewer is latency, which a shorter turn would not reduce. */
#define EARLY_FLUSH_BLOCKS 64u         /* The storage nodes work during the turn, and little is left to flush at its end. */
#define FIRST_NS_PER_BLOCK 40000u      /* about 1 Gbit/s, until a flush has been measured */

struct deferred_recall {
    struct env_timer timer;
    struct inode *ino; /* pinned */
    uint64_t term;
    struct recall_item item; /* without a name */
};

void hold_used(struct lease_hold *h, uint64_t began, uint64_t now)
{
    if (h->used && began < h->used + HOLD_IDLE_NS)
        h->streak = MIN(h->streak + 1, HOLD_STREAK_MAX);
    else if (h->streak > 0)
        h->streak--;
    h->used = now;
}

static uint64_t turn_end(const struct lease_hold *h, uint32_t turn_us)
{
    return h->since + MIN(turn_us, HOLD_MAX_US) * NS_PER_US;
}

uint64_t hold_until(const struct lease_hold *h, uint32_t turn_us)
{
    return h->streak > 0 ? MIN(turn_end(h, turn_us), h->used + HOLD_IDLE_NS) : 0;
}

static uint64_t blocks_unflushed(const struct inode *i)
{
    return i->dirty_data + i->flight_data;
}

static uint64_t ns_per_block(const struct tc_client *c)
{
    return c->flush_ns_per_block ? c->flush_ns_per_block : FIRST_NS_PER_BLOCK;
}

static uint64_t flush_ns(const struct tc_client *c, uint64_t blocks)
{
    return blocks >= SMALL_FLUSH_BLOCKS ? blocks * ns_per_block(c) : 0;
}

/* Returns 0 if the recall is due. */
static uint64_t lease_kept_until(struct tc_client *c, const struct inode *i, uint32_t turn_us)
{
    uint64_t now = env_now(c->env), until;
    struct lease_hold h = i->hold;

    if (i->readers > 0 || i->writers > 0)
        h.used = MAX(h.used, now);
    if (i->own) { /* Passing on a delegation takes two rounds of the log. They are part of the turn, and worth a longer wait. */
        turn_us -= turn_us / 3;
        h.used += HOLD_IDLE_NS;
    }
    until = hold_until(&h, turn_us);
    return now < until && now + flush_ns(c, blocks_unflushed(i)) < turn_end(&h, turn_us) ? until : 0;
}

static void deferred_due(struct env_timer *t)
{
    struct deferred_recall *d = container_of(t, struct deferred_recall, timer);
    struct tc_client *c = d->ino->c;
    uint64_t until = lease_kept_until(c, d->ino, d->item.turn_us);

    if (until)
        env_timer_set(c->env, t, until);
    else
        lease_hold_end(c, d->ino);
}

static bool is_in_use(const struct inode *i, const struct recall_item *it)
{
    if (i->gterm != it->gterm || i->gcount != it->gcount || i->phase != RECALL_IDLE || i->getting)
        return false;
    return i->x || i->own == OWN_HELD || ((i->held & LEASE_S) && S_ISREG(i->attr.mode));
}

bool lease_hold_defers(struct tc_client *c, struct inode *i, uint64_t term, const struct recall_item *it)
{
    uint64_t until;

    if (it->kind != RECALL_ALL && it->kind != RECALL_DOWNGRADE)
        return false;
    if (i->deferred && i->deferred->term == term && i->deferred->item.recall == it->recall)
        return true; /* It was resent. */
    if (i->deferred) {
        lease_hold_end(c, i);
        return false;
    }
    until = is_in_use(i, it) ? lease_kept_until(c, i, it->turn_us) : 0;
    if (!until)
        return false;
    i->deferred = tc_malloc(sizeof(*i->deferred));
    *i->deferred = (struct deferred_recall){.timer.fn = deferred_due, .ino = i, .term = term, .item = *it};
    i->deferred->item.name = wire_str_of("");
    inode_pin(i);
    env_timer_set(c->env, &i->deferred->timer, until);
    return true;
}

void lease_hold_used(struct tc_client *c, struct inode *i, uint64_t began)
{
    uint64_t now = env_now(c->env);

    hold_used(&i->hold, began, now);
    if (i->deferred && i->dirty_data >= EARLY_FLUSH_BLOCKS)
        (void)flush_all(c, i);
    if (i->x && i->flights) /* The lease cannot move before these blocks have landed, so a pause until then costs nothing. */
        i->hold.used += flush_ns(c, MIN(i->flight_data, (uint64_t)BLOCKS_PER_CHUNK));
    /* The caller is in the middle of an operation, so the timer delivers the recall, before the application can issue another. */
    if (i->deferred && !lease_kept_until(c, i, i->deferred->item.turn_us))
        env_timer_set(c->env, &i->deferred->timer, now);
}

void lease_hold_end(struct tc_client *c, struct inode *i)
{
    struct deferred_recall *d = TAKE(i->deferred);

    if (!d)
        return;
    env_timer_cancel(c->env, &d->timer);
    if (i->x) {
        i->x->drain_began = env_now(c->env);
        i->x->drain_blocks = blocks_unflushed(i);
    }
    if (d->term >= c->link.term_seen)
        recall_deliver(c, d->term, &d->item);
    free(d);
    inode_unpin(c, i);
}

void lease_hold_drop(struct tc_client *c, struct inode *i)
{
    if (!i->deferred)
        return;
    env_timer_cancel(c->env, &i->deferred->timer);
    free(TAKE(i->deferred));
    inode_unpin(c, i);
}

void lease_hold_drained(struct tc_client *c, struct inode *i)
{
    if (i->x->drain_blocks >= SMALL_FLUSH_BLOCKS)
        c->flush_ns_per_block = (3 * ns_per_block(c) + (env_now(c->env) - i->x->drain_began) / i->x->drain_blocks) / 4;
}
