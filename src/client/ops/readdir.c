/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements tc_readdir(). A directory is read in pages (inodes/dir.h), which come from the cache or from the leader. A reply from the
 * leader also fills the caches of entries and attributes, and is cached itself if the directory's lease covers it and no change by this
 * client overlapped the request. The client adds "." and ".." itself, and skips entries that it has deleted since. With `plus`, an entry
 * whose attributes are cached under a lease is returned with them and with a reference.
 *
 * listing_take() and listing_keep() cache the listings that batched lookups and delegation requests fetch.
 */
#include "client/inodes/dir.h"
#include "client/inodes/kernel_size.h"
#include "client/inodes/dentry_revocation.h"
#include "client/ops/ops.h"
#include "client/prefetch/prefetch.h"
#include "client/writeback/writeback.h"

#include <sys/stat.h>

#define READDIR_PAGE 1000
#define READDIR_MIN 64u

/* Returns a page with one reference, which belongs to the caller. */
static struct dirpage *page_new(struct tc_client *c, struct inode *d, const struct readdir_res *res, uint64_t start, bool plus)
{
    struct dirpage *p = tc_calloc(1, sizeof(*p));
    unsigned extra = start == 0 ? 2 : 0;
    size_t bytes = 4;
    char *to;

    for (uint32_t k = 0; k < res->entries.n; k++)
        bytes += res->entries.items[k].name.n;
    p->refs = 1;
    p->start = start;
    p->eof = res->eof;
    p->asked = (struct asked_names){.told = plus, .own_count = d->own_count};
    p->n = res->entries.n + extra;
    p->entries = tc_calloc(p->n, sizeof(*p->entries));
    p->names = to = tc_malloc(bytes);
    if (extra) {
        memcpy(to, "...", 3);
        p->entries[0] = (struct page_entry){.name = {to, 1}, .cookie = 1, .ino = d->ino, .mode = S_IFDIR};
        p->entries[1] = (struct page_entry){.name = {to, 2}, .cookie = 2, .mode = S_IFDIR,
                                            .ino = d->ino == c->link.root || !res->parent ? d->ino : res->parent};
        to += 3;
    }
    for (uint32_t k = 0; k < res->entries.n; k++) {
        const struct dirent_item *it = &res->entries.items[k];

        memcpy(to, it->name.p, it->name.n);
        p->entries[extra + k] = (struct page_entry){.name = {to, it->name.n}, .cookie = it->cookie, .ino = it->ino, .mode = it->mode};
        to += it->name.n;
    }
    p->last = p->n ? p->entries[p->n - 1].cookie : start;
    return p;
}

struct readdir_call {
    struct tc_call call;
    uint64_t cookie; /* of the position that is read from */
    unsigned max;
    bool plus;
    uint64_t asked;      /* the cookie that the leader was asked for */
    uint64_t mutations;  /* dir.mutations then */
    uint64_t own_count;
    struct dirpage *page; /* the result, from entry @from on; referenced */
    unsigned from;
};

bool listing_take(struct rpc *r, struct inode *d, const struct readdir_res *rd, uint64_t mutations, uint64_t own_count, uint64_t before)
{
    struct tc_client *c = r->c;
    bool own = d->own == OWN_HELD && d->own_count == own_count, cacheable = own;

    if (rd->has_dir_grant)
        cacheable = lease_take_grant(c, d, &rd->dir_grant, r, rd->has_dir ? &rd->dir : NULL);
    if (rd->has_dir)
        inode_take_attr(c, d, &rd->dir, cacheable, false);
    /* The listing is outdated if a change by this client overlapped the request. */
    cacheable = cacheable && rd->change >= d->min_change && dir_of(d)->mutations == mutations;
    for (uint32_t k = 0; k < rd->entries.n; k++) {
        const struct dirent_item *it = &rd->entries.items[k];
        struct inode *i;
        bool ok = false;

        if (cacheable)
            dir_put(c, d, it->name.p, it->name.n, it->ino, rd->change);
        i = it->has_attr ? inode_get(c, it->ino) : inode_find(c, it->ino);
        if (i) {
            i->prefetch.parent = d->ino;
            i->prefetch.cookie = it->cookie;
        }
        if (!it->has_attr)
            continue;
        if (it->has_grant)
            ok = lease_take_grant(c, i, &it->grant, r, &it->attr);
        if (it->sole && own && !writeback_pending(c, i)) { /* Otherwise it may have been moved meanwhile. */
            exclusive_set(i, d, it->attr.nlink);
            ok = true;
        }
        inode_take_attr(c, i, &it->attr, ok, false);
    }
    /* Entries may have been evicted meanwhile, so they are counted. The last of several pages comes with the directory's size. */
    if (cacheable && rd->eof && (before ? rd->has_dir && d->dir->n_names == rd->dir.size : d->dir->n_names >= rd->entries.n))
        d->dir->complete = true;
    return cacheable;
}

void listing_keep(struct inode *d, const struct readdir_res *rd, uint64_t start)
{
    struct dirpage *p;

    if (start ? dirpage_find(d->c, d, start, &(unsigned){0}) : dir_of(d)->pages)
        return;
    p = page_new(d->c, d, rd, start, true);
    dirpage_keep(d, p);
    dirpage_unref(p);
}

static void readdir_done(struct rpc *r, int status, const void *res)
{
    struct readdir_call *l = r->arg;
    struct tc_call *call = &l->call;
    struct inode *d = call->ino;
    const struct readdir_res *rd = res;
    struct dirpage *p;
    bool cacheable;

    call->busy = false;
    if (status != 0) {
        call_finish(call, status);
        return;
    }
    cacheable = listing_take(r, d, rd, l->mutations, l->own_count, l->asked);
    p = page_new(call->c, d, rd, l->asked, l->plus);
    if (cacheable) {
        dirpage_keep(d, p);
        prefetch_listed(call->c, rd->entries.n);
    }
    l->page = p;
    if (!dirpage_position(p, l->cookie, &l->from))
        l->from = p->n; /* No entries follow the cookie any more. */
    call_finish(call, 0);
}

static void readdir_tick(struct tc_call *call)
{
    struct readdir_call *l = container_of(call, struct readdir_call, call);
    struct tc_client *c = call->c;
    struct inode *d = call->ino;
    struct readdir_req req = {.ino = d->ino, .max = READDIR_PAGE, .plus = true, .want = LEASE_S, .want_dir = LEASE_S};
    unsigned at;
    struct dirpage *p;

    while ((p = dirpage_find(c, d, l->cookie, &at))) {
        while (at < p->n && p->entries[at].removed)
            at++;
        if (at < p->n || p->eof || p->n == 0)
            break;
        l->cookie = p->entries[p->n - 1].cookie; /* The rest of this page has been deleted. */
    }
    if (p) {
        prefetch_listing_hit(c, d, p);
        p->refs++;
        l->page = p;
        l->from = at;
        call_finish(call, 0);
        return;
    }
    if (evict_wait(call) || prefetch_listing_wait(call, d))
        return;
    l->asked = l->cookie <= 2 ? 0 : l->cookie; /* The client adds "." and ".." itself. */
    req.cookie = l->asked;
    req.plus = l->plus;
    if (l->asked && !lease_s_ok(c, d))
        req.max = MAX(l->max, READDIR_MIN); /* The page will not be cached, so little more than the caller needs is requested. */
    l->mutations = dir_of(d)->mutations;
    l->own_count = d->own_count;
    call->busy = true;
    RPC(c, MSG_READDIR, RPC_READ, readdir_req, &req, readdir_res, readdir_done, l);
}

static void page_deliver(struct readdir_call *l)
{
    struct tc_call *call = &l->call;
    struct tc_client *c = call->c;
    struct dirpage *p = l->page;
    unsigned from = l->from, n = p->n - from, k, out_n = 0;
    unsigned room = MIN(n, l->max);
    struct tc_dirent *out = tc_calloc(room, sizeof(*out));
    struct tc_entry *entries = l->plus ? tc_calloc(room, sizeof(*entries)) : NULL;

    for (k = 0; k < n && out_n < room; k++) {
        const struct page_entry *e = &p->entries[from + k];
        struct inode *i = l->plus && e->cookie > 2 ? inode_find(c, e->ino) : NULL;

        if (e->removed)
            continue;
        out[out_n] = (struct tc_dirent){.name = e->name, .cookie = e->cookie, .ino = e->ino, .mode = e->mode};
        if (i && i->attr_cached && lease_s_ok(c, i) && !kernel_size_doubtful(c, i)) {
            inode_entry(i, &entries[out_n]);
            outside_give_entry(c, i, &entries[out_n], true);
            if (p->current)
                entries[out_n].entry_until = outside_give_name(c, call->ino, e->name, e->ino, true);
            out[out_n].entry = &entries[out_n];
            i->lookups++;
        }
        out_n++;
    }
    call->fn.readdir(call->arg, 0, out, out_n, p->eof && k == n);
    free(out);
    free(entries);
}

static void readdir_answer(struct tc_call *call, int status)
{
    struct readdir_call *l = container_of(call, struct readdir_call, call);

    if (status != 0) {
        call->fn.readdir(call->arg, status, NULL, 0, false);
        return;
    }
    page_deliver(l);
}

static void readdir_fini(struct tc_call *call)
{
    struct readdir_call *l = container_of(call, struct readdir_call, call);

    if (l->page)
        dirpage_unref(l->page);
    call_unpin(call);
}

static const struct call_kind readdir_kind = {
    .size = sizeof(struct readdir_call), .op = MOUNT_OP_READDIR, .tick = readdir_tick, .answer = readdir_answer,
    .fini = readdir_fini};

struct tc_call *tc_readdir(struct tc_client *c, uint64_t ino, uint64_t cookie, unsigned max, bool plus, tc_readdir_fn *fn,
                           void *arg)
{
    struct tc_call *call = call_op(&c->calls, &readdir_kind, arg);
    struct readdir_call *l = container_of(call, struct readdir_call, call);

    call->fn.readdir = fn;
    l->cookie = cookie;
    l->max = MAX(max, 1u);
    l->plus = plus;
    call_pin(call, inode_get(c, ino));
    if (cookie == 0)
        prefetch_listing_begins(c, call->ino);
    return call_start(call);
}
