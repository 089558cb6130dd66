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
 * limited number of directories whose entries the kernel may still cache can keep their read leases, which is called reasserting them
 * (inode.asserted).
 *
 * To begin the next generation, the client waits for the invalidations and sends the leader, in pages, the list of all that it still holds:
 * write leases, delegations, references to open files and the reasserted read leases.
 */
#include "client/writeback/writeback.h"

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
        i->op = 0; /* The next session numbers its operations from 1 again. */
        if (i->x)
            lease_lost(c, i, 0);
        delegation_forget(c, i);
        if (i->held)
            lease_ended(c, i, 0);
        lease_hold_drop(c, i);
        recalls_drop(c, i);
        c->acks.n = 0; /* The leader no longer waits for these acknowledgements. */
        i->recall_term = i->recall_seen = 0;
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

/* Keeps the read lease of a directory only for the entries that the kernel has cached. The client's own cache is dropped. */
static void s_keep(struct tc_client *c, struct inode *i)
{
    i->asserted = true;
    i->breaks++;
    i->kept++;
    inode_drop_attr(i);
    dir_drop(c, i);
}

void lease_drop_all_s(struct tc_client *c, bool keep_names)
{
    struct inode *i, *tmp;
    unsigned kept = 0;

    HASH_ITER(hh, c->inodes, i, tmp)
    {
        if (i->phase == RECALL_COMMIT && i->downgrade) {
            i->downgrade = false; /* Its read lease would belong to the old generation, so reads wait until it has ended. */
            i->breaks++;
            lease_purge_outside(c, i);
        }
        i->asserted = false;
        if (!(i->held & LEASE_S)) {
            if (!i->x && i->own != OWN_HELD && outside_attr(c, i))
                c->purges += outside_drop(c, i, false, lease_purged, c);
            continue;
        }
        if (keep_names && kept < ASSERTED_MAX && outside_names(c, i)) {
            s_keep(c, i);
            kept++;
        } else {
            lease_ended(c, i, i->opens > 0 ? LEASE_O : 0);
        }
        lease_purge_outside(c, i);
    }
}

void lease_asserted(struct tc_client *c)
{
    struct inode *i, *tmp;

    HASH_ITER(hh, c->inodes, i, tmp)
    {
        if (i->asserted) {
            i->gen_term = c->link.gen_term;
            i->gen_n = c->link.gen_n;
        }
        i->asserted = false;
    }
}

/* The caching window closed before the list was sent, so the kernel's entries may be stale and no lease is reasserted for them. */
static void asserted_drop(struct tc_client *c)
{
    struct inode *i, *tmp;

    HASH_ITER(hh, c->inodes, i, tmp)
    {
        if (i->asserted && (i->held & LEASE_S)) /* A delegation may have replaced it. */
            lease_ended(c, i, i->opens > 0 ? LEASE_O : 0);
    }
}

/* A copy of the list, which is sent page by page. Grants and releases in the meantime belong to the new generation. */
struct list_op {
    struct lease_list_req req;
    uint32_t n, sent;
    struct lease_item items[];
};

static void list_page_send(struct tc_client *c, struct list_op *p);

static void list_page_done(struct rpc *r, int status, const void *res TC_UNUSED)
{
    struct tc_client *c = r->c;
    struct list_op *p = r->arg;
    bool stale = p->req.gen_term != c->link.want_gen_term || p->req.gen_n != c->link.want_gen_n || !c->link.listing;

    if (stale) {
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

void lease_list(struct tc_client *c)
{
    struct inode *i, *tmp;
    struct list_op *p;

    env_timer_cancel(c->env, &c->outside.timer);
    if (!session_right(&c->link))
        asserted_drop(c);
    if (c->purges || outside_wait_all(c))
        return; /* This is called again when the last invalidation has finished. */
    p = tc_calloc(1, sizeof(*p) + c->n_inodes * sizeof(p->items[0]));
    p->req.gen_term = c->link.want_gen_term;
    p->req.gen_n = c->link.want_gen_n;
    HASH_ITER(hh, c->inodes, i, tmp)
    {
        if (i->making)
            delegation_end(c, i); /* A delegation without a grant ID cannot be listed, and a new leader might never learn of it. */
        else if (i->held && (i->x || i->own || i->opens > 0 || i->asserted))
            p->items[p->n++] = (struct lease_item){.ino = i->ino, .gterm = i->gterm, .gcount = i->gcount, .kind = i->held};
    }
    list_page_send(c, p);
}
