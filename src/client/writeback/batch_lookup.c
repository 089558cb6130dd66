/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Names of a directory that are asked for together. Whoever goes through a large directory wants to know something of one name after
 * the other: what it is, after a listing that did not say so; or whether its inode is sole, to change it under D (PROTOCOL 11.7).
 *
 * Each page of a listing that is kept counts the names of which the leader had to be asked. After a few it is asked for the whole
 * page, and the call waits for that. The leader's work for a page is that of some ten changes.
 *
 * A small directory without such a page is asked for as a whole, once a good part of its names was.
 */
#include "client/inodes/dir.h"
#include "client/ops/ops.h"
#include "client/writeback/writeback.h"

#define SINGLE_MAX 2u   /* names that are asked for one by one ... */
#define AGAIN_SHIFT 3u  /* ... and eight times as many after each time: what was said is forgotten, or does not help */
#define WHOLE_MAX 1000u /* names of a directory that is asked for as a whole ... */
#define WHOLE_PART 32u  /* ... behind one of so many */

struct batch_lookup {
    struct inode *dir;    /* pinned */
    struct dirpage *page; /* referenced; NULL: all names of it */
    uint64_t mutations;
    uint64_t own_count;
};

static struct asked_names *asked_of(struct inode *d, struct dirpage *p)
{
    return p ? &p->asked : &dir_of(d)->asked;
}

static void batch_lookup_done(struct rpc *r, int status, const void *res)
{
    struct batch_lookup *t = r->arg;
    struct inode *d = t->dir;

    asked_of(d, t->page)->now = false;
    if (status == 0)
        (void)listing_take(r, d, res, t->mutations, t->own_count, t->page ? t->page->start : 0);
    waitq_wake(&d->wq);
    if (t->page)
        dirpage_unref(t->page);
    inode_unpin(r->c, d);
    free(t);
}

/* One more name is asked for. True: the others are worth it. */
static bool is_many(const struct inode *d, struct asked_names *a, const struct dirpage *p)
{
    if (a->own_count != d->own_count)
        a->told = 0;
    a->own_count = d->own_count;
    if (++a->singles <= SINGLE_MAX << (AGAIN_SHIFT * a->told))
        return false;
    return p || (uint64_t)a->singles * WHOLE_PART >= d->attr.size;
}

bool batch_lookup_wait(struct tc_call *call, struct inode *d, const char *name)
{
    struct tc_client *c = call->c;
    struct dirpage *p = dirpage_of_name(d, name);
    struct readdir_req req = {.ino = d->ino, .max = WHOLE_MAX, .plus = true, .want = LEASE_S, .want_dir = LEASE_S};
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
        *t = (struct batch_lookup){d, p, dir_of(d)->mutations, d->own_count};
        if (p) {
            p->refs++;
            req.cookie = p->start;
            req.max = p->n;
        }
        RPC(c, MSG_READDIR, RPC_READ | RPC_TO_LEADER | RPC_HEAP_ARG, readdir_req, &req, readdir_res, batch_lookup_done, t);
    }
    call_wait(call, &d->wq);
    return true;
}

bool batch_lookup_wait_exclusive(struct tc_call *call, struct inode *d, const char *name)
{
    struct tc_client *c = call->c;
    const struct inode *i;
    uint64_t ino;

    if (!writeback_ready(c) || !delegation_held(c, d) || d->claiming || !dir_find(c, d, name, &ino) || !ino)
        return false;
    i = inode_find(c, ino);
    if (i && (inode_is_exclusive(c, i) || i->asked || writeback_pending(c, i)))
        return false;
    return batch_lookup_wait(call, d, name);
}
