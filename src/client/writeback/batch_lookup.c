/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Replaces a series of single requests about the entries of one directory by one READDIR with attributes. This speeds up programs that go
 * through a directory name by name. They need either the attributes that a plain listing did not bring, or the leader's word that no other
 * client references an inode (it is *exclusive*), which the client must know to change it without asking the leader (PROTOCOL 11.7).
 *
 * Each cached page of a listing counts the names about which the leader had to be asked. After a few, the whole page is requested and the
 * call waits for it. A page costs the leader about as much as ten changes. A small directory without cached pages is requested as a whole,
 * once enough of its names have been asked for. After each batch, eight times as many single requests are needed for the next.
 *
 * This is only an optimization. The reply fills the cache, and a call that still misses sends its own request. ops.h has the interface.
 */
#include "client/inodes/dir.h"
#include "client/ops/ops.h"
#include "client/prefetch/prefetch.h"
#include "client/writeback/writeback.h"

#define SINGLE_MAX 2u   /* single requests that are allowed before a batch */
#define AGAIN_SHIFT 3u  /* That allowance grows eightfold after each batch, which evidently did not help. */
#define WHOLE_MAX 1000u /* entries of the largest directory that is requested as a whole */
#define WHOLE_PART 32u  /* It is requested once one in this many of its names has been asked for. */

struct batch_lookup {
    struct inode *dir;    /* pinned */
    struct dirpage *page; /* referenced; NULL for the whole directory */
    uint64_t mutations;
    uint64_t own_count;
    uint64_t cookie; /* of the request in flight */
    uint32_t left;   /* entries */
};

static struct asked_names *asked_of(struct inode *d, struct dirpage *p)
{
    return p ? &p->asked : &dir_of(d)->asked;
}

static void batch_lookup_done(struct rpc *r, int status, const void *res);

static void batch_lookup_send(struct tc_client *c, struct batch_lookup *t)
{
    struct readdir_req req = {.ino = t->dir->ino, .cookie = t->cookie, .max = t->left, .plus = true, .want = LEASE_S, .want_dir = LEASE_S};

    RPC(c, MSG_READDIR, RPC_READ | RPC_TO_LEADER | RPC_HEAP_ARG, readdir_req, &req, readdir_res, batch_lookup_done, t);
}

static void batch_lookup_done(struct rpc *r, int status, const void *res)
{
    struct batch_lookup *t = r->arg;
    struct inode *d = t->dir;
    const struct readdir_res *rd = res;

    if (status == 0 && listing_take(r, d, rd, t->mutations, t->own_count, t->cookie)) {
        if (!t->page)
            listing_keep(d, rd, t->cookie);
        prefetch_listed(r->c, 0);
    }
    if (status == 0 && !rd->eof && rd->entries.n > 0 && rd->entries.n < t->left) { /* The leader's work budget ended the reply. */
        t->cookie = rd->entries.items[rd->entries.n - 1].cookie;
        t->left -= rd->entries.n;
        batch_lookup_send(r->c, t);
        return;
    }
    asked_of(d, t->page)->now = false;
    waitq_wake(&d->wq);
    if (t->page)
        dirpage_unref(t->page);
    inode_unpin(r->c, d);
    free(t);
}

/* Counts a single request, and returns true if a batch is now worthwhile. */
static bool is_many(const struct inode *d, struct asked_names *a, const struct dirpage *p)
{
    if (a->own_count != d->own_count)
        a->told = 0;
    a->own_count = d->own_count;
    if (++a->singles <= SINGLE_MAX << (AGAIN_SHIFT * a->told))
        return false;
    return p || (uint64_t)a->singles * WHOLE_PART >= d->attr.size;
}

/* @p is the cached page that has the entry, or NULL. */
static bool page_wait(struct tc_call *call, struct inode *d, struct dirpage *p)
{
    struct tc_client *c = call->c;
    struct asked_names *a = asked_of(d, p);
    struct batch_lookup *t;

    if (!p && (!d->attr_known || d->attr.size > WHOLE_MAX || d->claiming || ino_is_view(d->ino)))
        return false;
    if (!a->now) {
        if (!is_many(d, a, p))
            return false;
        a->now = true;
        a->singles = 0;
        a->told = MIN(a->told + 1, 8u);
        inode_pin(d);
        t = tc_malloc(sizeof(*t));
        *t = (struct batch_lookup){d, p, dir_of(d)->mutations, d->own_count, p ? p->start : 0, p ? p->n : WHOLE_MAX};
        if (p)
            p->refs++;
        batch_lookup_send(c, t);
    }
    call_wait(call, &d->wq);
    return true;
}

bool batch_lookup_wait(struct tc_call *call, struct inode *d, const char *name)
{
    return page_wait(call, d, dirpage_of_name(d, name));
}

/* Whether a listing of @d could show that @i, which may be NULL, is exclusive. */
static bool may_become_exclusive(struct tc_client *c, const struct inode *d, const struct inode *i)
{
    return writeback_ready(c) && delegation_held(c, d) && !d->claiming &&
           !(i && (inode_is_exclusive(c, i) || i->asked || writeback_pending(c, i)));
}

bool batch_lookup_wait_exclusive(struct tc_call *call, struct inode *d, const char *name)
{
    struct tc_client *c = call->c;
    uint64_t ino;

    return dir_find(c, d, name, &ino) && ino && may_become_exclusive(c, d, inode_find(c, ino)) && batch_lookup_wait(call, d, name);
}

bool batch_lookup_wait_inode(struct tc_call *call, struct inode *d, const struct inode *i)
{
    struct dirpage *p = may_become_exclusive(call->c, d, i) ? dir_of(d)->pages : NULL;

    while (p && !(p->start < i->prefetch.cookie && i->prefetch.cookie <= p->last))
        p = p->next;
    return p && page_wait(call, d, p);
}
