/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Handles the events that affect all of a client's leases at once (PROTOCOL 3.1). The connection to the metadata servers (link/link.h)
 * reports them.
 *
 * When the session ends, every lease, delegation and lock is dropped and the kernel's caches are invalidated. Unflushed data is retained
 * for lost_lease.c, and pending asynchronous metadata operations are reported as lost.
 *
 * Read leases are valid only within a *caching generation*, a period that ends with a leader change or when keepalives go unanswered for
 * too long. The client then drops its read leases, along with its own and the kernel's cached state under them. There is one exception: a
 * limited number of directories whose entries the kernel may still cache, and of files whose pages may be dirty, can keep their read
 * leases, which is called reasserting them (inode.asserted).
 *
 * To begin the next generation, the client waits for the invalidations and sends the leader, in pages, the list of all that it still holds:
 * write leases, delegations, references to open files and the reasserted read leases.
 *
 * Dropping the read leases and collecting the list are each a *walk* through the inode table, in steps of one work budget. An inode that
 * the first walk has not reached is in the state that it had before the client learned of the change, and the link refuses the use of its
 * lease. For the second, an early visit is the same as a list that spends longer on the network.
 */
#include "client/inodes/kernel_owner.h"
#include "client/writeback/writeback.h"

#include "common/base/work.h"

#define INODE_ITEMS 4 /* A visit misses the CPU cache several times. */

/* A copy of the list, which is sent page by page. Grants and releases in the meantime belong to the new generation. */
struct list_op {
    struct lease_list_req req;
    uint64_t drops; /* c->walk.drops when it was collected */
    uint32_t n, sent;
    struct lease_item items[];
};

/* Drops everything that was held under the session that has ended. */
void leases_session_ended(struct tc_client *c)
{
    struct inode *i, *tmp;

    writeback_session_ended(c);
    c->releases.n = 0;
    c->acks.n = 0;
    if (c->link.quorum)
        quorum_session_changed(c->link.quorum, true);
    HASH_ITER(hh, c->inodes, i, tmp)
    {
        inode_pin(i);
        inode_changes_anew(i);
        i->op = i->restricted_by = 0; /* The next session numbers its operations from 1 again. */
        if (i->x)
            lease_lost(c, i, 0);
        delegation_forget(c, i);
        if (i->held)
            lease_ended(c, i, 0);
        lease_hold_drop(c, i);
        recalls_drop(c, i);
        c->acks.n = 0; /* The leader no longer waits for these acknowledgements. */
        i->recall.term = i->recall.seen = 0;
        c->lock_hooks->lost(c, i);
        lease_purge_outside(c, i);
        waitq_wake(&i->wq);
        waitq_wake(&i->io_wq);
        inode_unpin(c, i);
    }
}

/* ---- the complete list (PROTOCOL 3.1) -------------------------------------------------------------------------------------- */

void lease_purged(void *arg)
{
    struct tc_client *c = arg;

    ASSERT(c->purges > 0);
    if (--c->purges == 0 && c->link.listing)
        lease_list(c);
}

/* Keeps the read lease only for what the kernel has cached. The client's own attributes and entries are dropped. */
static void s_keep(struct tc_client *c, struct inode *i)
{
    lease_batch_add(&c->walk.asserted, (struct lease_item){.ino = i->ino});
    i->asserted = true;
    i->breaks++;
    i->kept++;
    inode_drop_attr(i);
    dir_drop(c, i);
}

/* Returns true at the end of the table. Otherwise @resume runs in a later step. Inodes that are added meanwhile are visited too. */
static bool walk(struct tc_client *c, void (*visit)(struct tc_client *c, struct inode *i), void (*resume)(struct env_task *t))
{
    const struct work_budget budget = work_budget();

    env_defer_cancel(c->env, &c->walk.task);
    while (c->walk.next && work_left(&budget)) {
        struct inode *i = c->walk.next;

        c->walk.next = i->hh.next;
        work_count(WORK_ITEMS, INODE_ITEMS);
        visit(c, i);
    }
    if (!c->walk.next)
        return true;
    c->walk.task.fn = resume;
    env_defer(c->env, &c->walk.task);
    return false;
}

void lease_drop_old_s(struct tc_client *c, struct inode *i)
{
    if (i->drops == c->walk.drops)
        return;
    i->drops = c->walk.drops;
    if (i->phase == RECALL_COMMIT && i->recall.downgrade) {
        i->recall.downgrade = false; /* Its read lease would belong to the old generation, so reads wait until it has ended. */
        i->breaks++;
        lease_purge_outside(c, i);
    }
    i->asserted = false;
    if (!i->x && !i->own)
        kernel_owner_refresh(c, i);
    if (i->x && !session_valid(&c->link)) /* The leader may revoke the lease without telling this client (PROTOCOL 2.7). */
        lease_purge_outside(c, i);
    if (!(i->held & LEASE_S)) {
        if (!i->x && i->own != OWN_HELD && outside_attr(c, i))
            c->purges += outside_drop(c, i, false, lease_purged, c);
        return;
    }
    if (c->walk.keep_names && c->walk.asserted.n < ASSERTED_MAX && (outside_names(c, i) || outside_may_be_dirty(i)))
        s_keep(c, i);
    else
        lease_ended(c, i, i->opens > 0 ? LEASE_O : 0);
    if (!i->asserted || !outside_may_be_dirty(i)) /* A truncation could block the writeback, and with it the list (PROTOCOL 8.3). */
        lease_purge_outside(c, i);
}

static void drop_resume(struct env_task *t)
{
    struct tc_client *c = container_of(t, struct tc_client, walk.task);

    if (!walk(c, lease_drop_old_s, drop_resume))
        return;
    c->walk.dropping = false;
    lease_purged(c);
}

void lease_drop_all_s(struct tc_client *c, bool keep_names)
{
    /* A lease that an unfinished walk was going to end must not be reasserted. */
    c->walk.keep_names = keep_names && (!c->walk.dropping || c->walk.keep_names);
    c->walk.drops++;
    c->walk.asserted.n = 0;
    c->walk.next = c->inodes;
    if (c->walk.dropping || walk(c, lease_drop_old_s, drop_resume))
        return;
    c->walk.dropping = true;
    c->purges++;
}

void lease_asserted(struct tc_client *c)
{
    ASSERT(!c->walk.dropping);
    while (c->walk.asserted.n > 0) {
        struct inode *i = inode_find(c, c->walk.asserted.items[--c->walk.asserted.n].ino);

        if (i && i->asserted) {
            i->gen_term = c->link.gen_term;
            i->gen_n = c->link.gen_n;
            i->asserted = false;
        }
    }
}

/* The caching window closed before the list was sent, so the kernel's caches may be stale and no lease is reasserted for them. */
static void asserted_drop(struct tc_client *c)
{
    for (unsigned n = 0; n < c->walk.asserted.n; n++) {
        struct inode *i = inode_find(c, c->walk.asserted.items[n].ino);

        if (!i || !i->asserted || !(i->held & LEASE_S)) /* A write lease or a delegation may have replaced it. */
            continue;
        lease_ended(c, i, i->opens > 0 ? LEASE_O : 0);
        if (i->kernel_pages)
            lease_purge_outside(c, i);
    }
}

static void list_page_send(struct tc_client *c, struct list_op *p);

static void list_page_done(struct rpc *r, int status, const void *res TC_UNUSED)
{
    struct tc_client *c = r->c;
    struct list_op *p = r->arg;
    bool stale = p->req.gen_term != c->link.want_gen_term || p->req.gen_n != c->link.want_gen_n || !c->link.listing;

    if (stale || p->drops != c->walk.drops) {
        free(p);
        return;
    }
    if (status != 0 || p->req.last) {
        free(p);
        session_listed(&c->link, status);
        return;
    }
    p->req.page++;
    list_page_send(c, p);
}

static void list_page_send(struct tc_client *c, struct list_op *p)
{
    p->req.items.items = p->items + p->sent;
    p->req.items.n = MIN(p->n - p->sent, LEASE_ITEMS_MAX);
    p->sent += p->req.items.n;
    p->req.last = p->sent == p->n;
    RPC(c, MSG_LEASE_LIST, RPC_READ | RPC_URGENT | RPC_HEAP_ARG, lease_list_req, &p->req, empty_msg, list_page_done, p);
}

static void list_visit(struct tc_client *c, struct inode *i)
{
    c->walk.outside_until = MAX(c->walk.outside_until, outside_uncovered_until(c, i));
    if (i->making)
        lease_batch_add(&c->walk.list, (struct lease_item){.ino = i->ino});
    else if (i->held && (i->x || i->own || i->opens > 0 || i->asserted))
        lease_batch_add(&c->walk.list, (struct lease_item){.ino = i->ino, .gterm = i->gterm, .gcount = i->gcount, .kind = i->held});
}

static void list_send(struct tc_client *c)
{
    struct list_op *p = tc_calloc(1, sizeof(*p) + c->walk.list.n * sizeof(p->items[0]));

    p->req.gen_term = c->link.want_gen_term;
    p->req.gen_n = c->link.want_gen_n;
    p->drops = c->walk.drops;
    for (unsigned n = 0; n < c->walk.list.n; n++) {
        const struct lease_item *item = &c->walk.list.items[n];
        struct inode *unlisted = item->kind ? NULL : inode_find(c, item->ino);

        if (item->kind)
            p->items[p->n++] = *item;
        else if (unlisted) /* A delegation without a grant ID cannot be listed, and a new leader might never learn of it. */
            delegation_end(c, unlisted);
    }
    list_page_send(c, p);
}

static void list_resume(struct env_task *t)
{
    struct tc_client *c = container_of(t, struct tc_client, walk.task);

    if (c->link.listing && !c->purges) {
        if (!walk(c, list_visit, list_resume))
            return;
        if (c->walk.outside_until)
            outside_list_after(c, c->walk.outside_until);
        else
            list_send(c);
    }
    free(c->walk.list.items);
    c->walk.list = (struct lease_batch){0};
}

void lease_list(struct tc_client *c)
{
    env_timer_cancel(c->env, &c->outside.timer);
    if (!session_right(&c->link))
        asserted_drop(c);
    if (c->purges)
        return; /* This is called again when the last invalidation has finished. */
    c->walk.list.n = 0;
    c->walk.outside_until = 0;
    c->walk.next = c->inodes;
    list_resume(&c->walk.task);
}
