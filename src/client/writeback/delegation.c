/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The life cycle of directory delegations on the client (PROTOCOL 11.1, 11.5, 11.7). A delegation is a write lease on a directory, which
 * lets this client change the directory's entries locally. writeback.h has the interface.
 *
 *   NONE ──created locally, or granted──► HELD ──recalled, idle──► ENDING ──END logged──► ENDED ──END applied──► NONE
 *
 * The code calls a delegated directory `own`. A delegation is returned by an END operation in the write-back log, the queue of local
 * changes that the leader has yet to apply. That happens on a recall or an eviction, after 5 s without use, when more than 4096 are held,
 * when its allowance under a quota (`credit`) is spent, or when it may have been revoked.
 *
 * A *brief* delegation is one of many that were granted for a bulk change (bulk_change.c). It is returned soon after the program has left
 * its directory. A recall of one returns them all, because the other client would otherwise wait once for each directory of the tree.
 *
 * From ENDING on, changes go to the leader, ordered after that log. The client normally keeps a read lease when the delegation has ended,
 * so its cached entries stay valid.
 *
 * This file also tracks which inodes are exclusive, that is, referenced by no other client (inode.sole). Exclusivity ends with the
 * delegation under which it was established; inode.own_count tells one delegation of a directory from the next.
 */
#include "client/writeback/writeback_internal.h"

#include "common/base/test_rules.h"

#include <sys/stat.h>

/*
 * An idle delegation costs another client a few milliseconds. Getting it back costs three changes through the leader, and `git add` returns
 * to each of 256 directories at intervals.
 */
#define OWN_MAX 4096u
#define OWN_LOOK_NS (250 * NS_PER_MS)
#define BRIEF_IDLE_NS NS_PER_S
#define BRIEF_PAUSE_NS (2 * NS_PER_S)

static bool is_brief(const struct inode *d)
{
    return d->dir && d->dir->bulk.brief_count == d->own_count;
}

/* Whether the program has been in @d and has moved on. */
static bool was_left(const struct inode *d, uint64_t now)
{
    const struct dir_bulk *b = &d->dir->bulk;

    return b->run.last_at >= b->requested_at && now >= b->run.last_at + BRIEF_IDLE_NS;
}

void delegation_make_brief(struct tc_client *c, struct inode *d)
{
    dir_of(d)->bulk.brief_count = d->own_count;
    if (env_now(c->env) < c->writeback->bulk.paused_until)
        delegation_end(c, d);
}

static void brief_end_all(struct tc_client *c)
{
    struct inode *d, *tmp;

    DL_FOREACH_SAFE2(c->writeback->own, d, tmp, delegation.next)
    {
        if (is_brief(d))
            delegation_end(c, d);
    }
    c->writeback->bulk.recalled = false;
}

void delegation_sweep(struct env_timer *t)
{
    struct writeback *s = container_of(t, struct writeback, own_timer);
    struct tc_client *c = s->c;
    uint64_t now = env_now(c->env);
    struct inode *d, *tmp;

    DL_FOREACH_SAFE2(s->own, d, tmp, delegation.next)
    {
        if (now < d->delegation.used + BRIEF_IDLE_NS)
            break;
        if (now >= d->delegation.used + DELEGATION_IDLE_NS || (is_brief(d) && was_left(d, now)))
            delegation_end(c, d);
    }
    if (s->own)
        env_timer_set(c->env, t, now + OWN_LOOK_NS);
}

bool delegation_held(struct tc_client *c, const struct inode *d)
{
    return (d->own == OWN_HELD || (d->own == OWN_ENDING && !TC_RULE(D_STOP))) && session_valid(&c->link) && d->phase == RECALL_IDLE;
}

void delegation_used(struct tc_client *c, struct inode *d)
{
    DL_DELETE2(c->writeback->own, d, delegation.prev, delegation.next);
    DL_APPEND2(c->writeback->own, d, delegation.prev, delegation.next);
    d->delegation.used = env_now(c->env);
    lease_hold_used(c, d, d->delegation.used);
}

void delegation_begin(struct tc_client *c, struct inode *d)
{
    struct writeback *s = c->writeback;

    ASSERT(d->own == OWN_NONE && !d->x);
    lease_set_own(d, OWN_HELD);
    d->own_count++;
    d->delegation.doubt = false;
    d->delegation.used = env_now(c->env);
    delegation_record_add(c, d);
    DL_APPEND2(s->own, d, delegation.prev, delegation.next);
    if (++s->n_own > OWN_MAX)
        delegation_end(c, s->own);
    if (!env_timer_armed(&s->own_timer))
        env_timer_set(c->env, &s->own_timer, env_now(c->env) + OWN_LOOK_NS);
}

void delegation_end(struct tc_client *c, struct inode *d)
{
    if (d->own != OWN_HELD)
        return;
    if (d->recall.list && is_brief(d) && d->attr.nlink > 0) {
        c->writeback->bulk.recalled = true;
        c->writeback->bulk.paused_until = env_now(c->env) + BRIEF_PAUSE_NS;
    }
    lease_set_own(d, OWN_ENDING);
    c->writeback->n_own--;
    DL_DELETE2(c->writeback->own, d, delegation.prev, delegation.next);
    DL_APPEND2(c->writeback->ending, d, delegation.prev, delegation.next);
    writeback_kick(c);
}

void delegation_end_all(struct tc_client *c)
{
    struct inode *d, *tmp;

    if (!c->writeback)
        return;
    c->writeback->doubt_to = writeback_next_op(c);
    DL_FOREACH2(c->writeback->ending, d, delegation.next)
    d->delegation.doubt = true;
    DL_FOREACH_SAFE2(c->writeback->own, d, tmp, delegation.next)
    {
        dir_drop(c, d);
        inode_drop_attr(d);
        d->delegation.doubt = true;
        delegation_end(c, d);
    }
}

void delegation_end_credited(struct tc_client *c, uint64_t index)
{
    struct inode *d, *tmp;

    c->writeback->spent_index = index;
    DL_FOREACH_SAFE2(c->writeback->own, d, tmp, delegation.next)
    {
        if (d->credit)
            delegation_end(c, d);
    }
}

bool delegation_credit_spent(const struct tc_client *c, const struct grant *g)
{
    return g->credit && g->gcount < c->writeback->spent_index && g->gterm != UINT64_MAX; /* A local mkdir inherits a credit in use. */
}

void delegation_end_logged(struct tc_client *c, struct inode *d)
{
    if (d->own != OWN_ENDING)
        return;
    DL_DELETE2(c->writeback->ending, d, delegation.prev, delegation.next);
    lease_set_own(d, OWN_ENDED);
    d->delegation.incarnation = c->link.incarnation;
}

void delegation_log_ends(struct tc_client *c)
{
    struct writeback *s = c->writeback;
    struct inode *d, *tmp;

    if (s->bulk.recalled)
        brief_end_all(c);
    DL_FOREACH_SAFE2(s->ending, d, tmp, delegation.next)
    {
        uint64_t touched[WRITEBACK_TOUCHED] = {d->ino};

        if (s->n_behind >= 2 * WRITEBACK_QUEUED_MAX)
            break;
        delegation_end_logged(c, d);
        writeback_append(c, STREAM_OP_END, session_time(&c->link), d->ino, touched, NULL, NULL);
    }
}

void delegation_ended(struct tc_client *c, struct inode *d, const struct stream_res *res)
{
    struct grant g = {.ino = d->ino, .kind = LEASE_S, .gterm = res->gterm, .gcount = res->gcount, .barrier = res->barrier,
                      .gen_term = res->gen_term, .gen_n = res->gen_n, .recall = res->recall};
    bool cacheable = false;

    if (d->own != OWN_ENDED)
        return;
    inode_pin(d);
    lease_set_own(d, OWN_NONE);
    delegation_record_drop(c, d);
    lease_set_held(d, LEASE_ENDED, 0);
    /* It may have been revoked, which leaves no read lease. */
    if (d->delegation.doubt || d->delegation.incarnation != c->link.incarnation || !session_valid(&c->link))
        lease_queue_release(c, d, res->gterm, res->gcount, LEASE_S, d->opens > 0 ? LEASE_O : 0);
    else if (res->recall)
        cacheable = lease_take_grant(c, d, &g, NULL, NULL);
    if (!cacheable) {
        inode_drop_attr(d);
        dir_drop(c, d);
    }
    if (!(d->held & LEASE_S)) { /* No lease covers what the kernel has cached. */
        lease_set_held(d, LEASE_DECLINED, d->opens > 0 ? LEASE_O : 0);
        d->gterm = res->gterm;
        d->gcount = res->gcount;
        recall_purge_now(c, d);
    }
    recalls_of_own(c, d);
    waitq_wake(&d->wq);
    inode_unpin(c, d);
}

void delegation_forget(struct tc_client *c, struct inode *d)
{
    if (d->own == OWN_HELD) {
        c->writeback->n_own--;
        DL_DELETE2(c->writeback->own, d, delegation.prev, delegation.next);
    } else if (d->own == OWN_ENDING) {
        DL_DELETE2(c->writeback->ending, d, delegation.prev, delegation.next);
    }
    delegation_record_drop(c, d);
    lease_set_own(d, OWN_NONE);
}

/* ---- exclusive inodes ---- */

void exclusive_clear(struct inode *i)
{
    memset(i->sole, 0, sizeof(i->sole));
}

void exclusive_set(struct inode *i, const struct inode *d, uint32_t nlink)
{
    if (nlink == 1) /* It has no link in any other directory. */
        exclusive_clear(i);
    for (unsigned k = 0; k < ARRAY_SIZE(i->sole); k++) {
        if (i->sole[k].dir && i->sole[k].dir != d->ino)
            continue;
        i->sole[k].dir = d->ino;
        i->sole[k].count = d->own_count;
        i->sole[k].names = nlink == 1;
        return;
    }
    exclusive_clear(i); /* It has links in more directories than can be tracked. */
}

void exclusive_linked(struct inode *i, const struct inode *d)
{
    for (unsigned k = 0; k < ARRAY_SIZE(i->sole); k++) {
        if (i->sole[k].dir == d->ino && i->sole[k].count == d->own_count) {
            i->sole[k].names += i->sole[k].names > 0;
            return;
        }
        if (i->sole[k].dir && i->sole[k].dir != d->ino)
            continue;
        i->sole[k].dir = d->ino;
        i->sole[k].count = d->own_count;
        i->sole[k].names = 1;
        return;
    }
    exclusive_clear(i);
}

void exclusive_unlinked(struct inode *i, const struct inode *d)
{
    for (unsigned k = 0; k < ARRAY_SIZE(i->sole); k++) {
        if (i->sole[k].dir != d->ino)
            continue;
        if (i->sole[k].names > 1) {
            i->sole[k].names--;
            return;
        }
        i->sole[k] = i->sole[ARRAY_SIZE(i->sole) - 1];
        memset(&i->sole[ARRAY_SIZE(i->sole) - 1], 0, sizeof(i->sole[0]));
        return;
    }
}

bool inode_is_exclusive(struct tc_client *c, const struct inode *i)
{
    for (unsigned k = 0; k < ARRAY_SIZE(i->sole) && i->sole[k].dir; k++) {
        const struct inode *d = inode_find(c, i->sole[k].dir);

        if (!d || !delegation_held(c, d) || d->own_count != i->sole[k].count)
            return false;
    }
    return i->sole[0].dir != 0;
}

struct inode *delegation_parent(struct tc_client *c, const struct inode *i)
{
    uint64_t parent = inode_is_exclusive(c, i) ? i->sole[0].dir : i->attr.parent;
    struct inode *d = i->ino != c->link.root && (S_ISDIR(i->attr.mode) || i->attr.nlink == 1) ? inode_find(c, parent) : NULL;

    return d && S_ISDIR(d->attr.mode) ? d : NULL;
}
