/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides what to prefetch (prefetch.h). Each directory records what programs have recently done in it.
 * A *plan* then continues their walk through the cached listings: first the rest of the current directory and what is below it, and then
 * the rest of each ancestor that is being walked. It requests whatever is missing on that way, up to a fixed distance.
 */
#include "client/prefetch/prefetch.h"

#include "client/inodes/dir.h"
#include "client/ops/ops.h"
#include "client/prefetch/prefetch_pool.h"
#include "client/prefetch/visit_order.h"

#include <sys/stat.h>

#define SMALL_DIR 64u      /* All entries of such a directory are expected, in whatever order a program visits them. */
#define LISTED_MAX 1000u   /* entries of the largest directory whose listing is prefetched */
#define LISTINGS_MAX 32u   /* in flight */
#define PLAN_ENTRIES 1024u /* how far a plan looks ahead */
#define PLAN_FILES 256u
#define REFUSED_MAX 16u
#define DEPTH_MAX 16u /* in either direction; outdated parents can form a cycle */
#define WALK_NAMES 3u /* A program that uses this many names of a directory, and descends, is taken to walk it. */
#define CONFIDENCE_MAX 8u

static void plan_soon(struct tc_client *c);

static struct inode *parent_of(struct tc_client *c, const struct inode *i)
{
    return i->prefetch.parent && i->ino != c->link.root ? inode_find(c, i->prefetch.parent) : NULL;
}

/* Returns NULL if no program is working in or below @d. */
static struct dir_visit *visit_of(const struct tc_client *c, const struct inode *d)
{
    return d && d->dir && env_now(c->env) < d->dir->prefetch.visit.until ? &d->dir->prefetch.visit : NULL;
}

/* Returns how many directories, from @d upwards, belong to a tree that is being walked. Resolving a path or two is not a walk. */
static unsigned walk_height(struct tc_client *c, const struct inode *d)
{
    unsigned height = 0;

    for (unsigned up = 1; up <= DEPTH_MAX && visit_of(c, d); up++, d = parent_of(c, d)) {
        const struct dir_visit *v = visit_of(c, d);

        if (env_now(c->env) >= v->descended_at + PREFETCH_PAUSE_NS)
            continue;
        if (v->seen[ENTRY_DIR] >= (v->misses >= WALK_NAMES ? 1 : WALK_NAMES) || (v->listed && v->child_listed))
            height = up;
    }
    return height;
}

/* ---- listings ---- */

struct listing_ahead {
    struct inode *dir; /* pinned */
    uint64_t mutations, own_count;
};

static void listing_done(struct rpc *r, int status, const void *res)
{
    struct listing_ahead *l = r->arg;
    const struct readdir_res *rd = res;
    struct tc_client *c = r->c;
    struct inode *d = l->dir;

    for (uint32_t k = 0; status == 0 && k < rd->entries.n; k++) {
        const struct dirent_item *it = &rd->entries.items[k];
        struct inode *i = it->has_attr && it->has_grant ? inode_get(c, it->ino) : NULL;

        if (i && !i->held && i->lookups == 0)
            prefetch_pool_add_lease(c, i);
    }
    if (status == 0 && listing_take(r, d, rd, l->mutations, l->own_count, 0)) {
        listing_keep(d, rd, 0);
        d->dir->prefetch.unread = true;
        plan_soon(c);
    }
    c->prefetch.listings--;
    d->dir->prefetch.in_flight = false;
    waitq_wake(&d->wq);
    inode_unpin(c, d);
    free(l);
}

/* The read lease shows that no other client holds the delegation, which a listing would recall. */
static void listing_request(struct tc_client *c, struct inode *d)
{
    struct readdir_req req = {.ino = d->ino, .max = (uint32_t)d->attr.size + 1, .plus = true, .want = LEASE_S, .want_dir = LEASE_S};
    struct listing_ahead *l;

    if (d->dir && (d->dir->pages || d->dir->asked.now || d->dir->prefetch.in_flight || env_now(c->env) < d->dir->prefetch.not_before))
        return;
    if (!(d->held & LEASE_S) || !lease_s_ok(c, d) || !d->attr_cached || d->claiming || d->phase != RECALL_IDLE)
        return;
    if (d->attr.size > LISTED_MAX || c->prefetch.listings >= LISTINGS_MAX || !prefetch_pool_admit_listing(c, req.max))
        return;
    l = tc_malloc(sizeof(*l));
    *l = (struct listing_ahead){d, dir_of(d)->mutations, d->own_count};
    d->dir->prefetch.in_flight = true;
    d->dir->prefetch.not_before = env_now(c->env) + PREFETCH_PAUSE_NS;
    c->prefetch.listings++;
    inode_pin(d);
    RPC(c, MSG_READDIR, RPC_READ | RPC_TO_LEADER | RPC_HEAP_ARG, readdir_req, &req, readdir_res, listing_done, l);
}

/* ---- plans ---- */

struct plan {
    struct tc_client *c;
    uint64_t since;   /* What programs have visited since this time lies behind them. */
    uint64_t entries; /* that it has passed */
    unsigned files;   /* that it has passed, and that are prefetched now */
    unsigned refused; /* files for which the credit or the memory was not enough */
    bool dirs;        /* It includes subdirectories. */
};

static bool is_small_file(const struct inode *i)
{
    return S_ISREG(i->attr.mode) && !i->x && i->attr.size > 0 && i->attr.size <= CHUNK_SIZE;
}

/* Reading an unclean file needs the write lease (PROTOCOL 3.6). */
static bool may_fetch(struct tc_client *c, struct inode *i)
{
    return is_small_file(i) && i->attr_cached && lease_s_ok(c, i) && i->phase == RECALL_IDLE && i->attr.data_state < DATA_UNCLEAN &&
           map_ready(&c->link, i->barrier) && (!ino_is_view(i->ino) || (i->attr.below && i->attr.file));
}

static void plan_file(struct plan *p, uint64_t ino)
{
    struct tc_client *c = p->c;
    struct inode *i = p->refused >= REFUSED_MAX || p->files >= PLAN_FILES ? NULL : inode_find(c, ino);

    if (!i || i->prefetch.read_at >= p->since || (i->kernel_pages && !c->prefetch.rereads))
        return;
    if (!i->prefetch.data && may_fetch(c, i))
        p->refused += !prefetch_pool_fetch(c, i, i->prefetch.parent != c->prefetch.origin);
    p->files += i->prefetch.data != NULL;
}

static void plan_dir(struct plan *p, struct inode *d, bool files, unsigned depth);

static void plan_subdir(struct plan *p, uint64_t ino, unsigned depth)
{
    struct inode *d = p->dirs && depth < DEPTH_MAX ? inode_find(p->c, ino) : NULL;

    if (d && !(d->dir && d->dir->prefetch.visit.until >= p->since + PREFETCH_PAUSE_NS))
        plan_dir(p, d, p->c->prefetch.reads_tree, depth + 1);
}

/* Returns false if the order of the visits in @d is not known. */
static bool plan_in_order(struct plan *p, struct inode *d, enum entry_kind kind, unsigned depth)
{
    const struct visit_order *o = visit_order_of(p->c, d, kind);
    uint64_t end = MIN(p->entries + PLAN_FILES * (kind == ENTRY_FILE ? UINT64_C(1) : 4), PLAN_ENTRIES);

    for (unsigned k = o ? o->at : 0; o && k < o->n && p->entries < end; k++, p->entries++) {
        if (kind == ENTRY_FILE)
            plan_file(p, o->inos[k]);
        else
            plan_subdir(p, o->inos[k], depth);
    }
    return o != NULL;
}

static void plan_dir(struct plan *p, struct inode *d, bool files, unsigned depth)
{
    const struct dirpage *page = d->dir ? d->dir->pages : NULL;
    const struct dir_visit *v = visit_of(p->c, d);
    bool small = d->attr.size <= SMALL_DIR;

    if (!page) {
        if (!v || (small && !v->listed))
            listing_request(p->c, d);
        p->entries += MIN(d->attr.size, PLAN_ENTRIES / 8);
        return;
    }
    if (files && !small)
        (void)plan_in_order(p, d, ENTRY_FILE, depth);
    for (unsigned k = 0; files && small && k < page->n; k++) {
        if (S_ISREG(page->entries[k].mode) && !page->entries[k].removed)
            plan_file(p, page->entries[k].ino);
    }
    p->entries += MIN(page->n, PLAN_ENTRIES / 8);
    if (!p->dirs || (d->attr.nlink > SMALL_DIR && (plan_in_order(p, d, ENTRY_DIR, depth) || v)))
        return;
    for (unsigned k = 0; k < page->n && p->entries < PLAN_ENTRIES; k++) {
        if (S_ISDIR(page->entries[k].mode) && page->entries[k].cookie > 2 && !page->entries[k].removed) {
            p->entries++;
            plan_subdir(p, page->entries[k].ino, depth);
        }
    }
}

static void plan_run(struct env_timer *t)
{
    struct tc_client *c = container_of(t, struct tc_client, prefetch.plan);
    struct inode *d = inode_find(c, c->prefetch.origin);
    unsigned height = walk_height(c, d);
    struct plan p = {.c = c, .dirs = height > 0};

    if (!visit_of(c, d) || c->leave.asked || !(p.dirs || c->prefetch.reads_origin))
        return;
    for (unsigned up = 0; up < MAX(height, 1u) && p.entries < PLAN_ENTRIES; up++, d = parent_of(c, d)) {
        const struct dir_visit *v = &d->dir->prefetch.visit;

        p.since = v->began;
        plan_dir(&p, d, (up == 0 && c->prefetch.reads_origin) || (c->prefetch.reads_tree && v->listed), 0);
    }
    c->prefetch.files_ahead = p.files;
    c->prefetch.hits = 0;
}

/* The plan runs in a later turn, so that the request which the program is waiting for leaves first, in a message of its own. */
static void plan_soon(struct tc_client *c)
{
    c->prefetch.plan.fn = plan_run;
    env_timer_set(c->env, &c->prefetch.plan, env_now(c->env));
}

/* ---- what programs do ---- */

static void entry_visited(struct tc_client *c, struct inode *d, enum entry_kind kind, const struct inode *i)
{
    struct dir_visit *v = &d->dir->prefetch.visit;

    v->seen[kind]++;
    if (v->last[kind] && d->attr.size > SMALL_DIR)
        visit_order_note(c, d, kind, v->last[kind], i);
    v->last[kind] = i->prefetch.cookie;
}

/* Begins or extends the visits of @d and its ancestors. */
static void visit_extend(struct tc_client *c, struct inode *d, unsigned depth)
{
    struct inode *parent = depth < DEPTH_MAX ? parent_of(c, d) : NULL;
    struct dir_visit *v = &dir_of(d)->prefetch.visit, *above;
    uint64_t now = env_now(c->env);
    bool begins = now >= v->until;

    if (begins) {
        *v = (struct dir_visit){.began = now};
        plan_soon(c);
    }
    v->until = now + PREFETCH_PAUSE_NS;
    if (parent)
        visit_extend(c, parent, depth + 1);
    if (!parent || !begins)
        return;
    above = &parent->dir->prefetch.visit;
    if (above->descended_at && now >= above->descended_at + PREFETCH_PAUSE_NS) { /* The root of a busy client never has a pause. */
        above->seen[ENTRY_DIR] = above->misses = 0;
        above->child_listed = false;
    }
    above->descended_at = now;
    entry_visited(c, parent, ENTRY_DIR, d);
}

static struct dir_visit *dir_enter(struct tc_client *c, struct inode *d)
{
    struct prefetcher *p = &c->prefetch;

    if (prefetch_pool_activity(c)) {
        visit_orders_drop(c);
        p->confidence = p->files_read = 0;
        p->reads_origin = p->reads_tree = false;
    }
    p->reads_origin = p->reads_origin && p->origin == d->ino;
    p->origin = d->ino;
    visit_extend(c, d, 0);
    return &d->dir->prefetch.visit;
}

static bool listing_wait(struct tc_call *call, struct inode *d)
{
    if (d->dir->prefetch.in_flight)
        call_wait(call, &d->wq);
    return d->dir->prefetch.in_flight;
}

void prefetch_lookup_hit(struct tc_client *c, struct inode *d, struct inode *i)
{
    if (prefetch_pool_take_lease(c, i))
        (void)dir_enter(c, d);
}

bool prefetch_lookup_wait(struct tc_call *call, struct inode *d)
{
    struct tc_client *c = call->c;
    struct dir_visit *v = dir_enter(c, d);

    v->misses++;
    if (!v->listed && d->attr.size <= SMALL_DIR && walk_height(c, d) > 0)
        listing_request(c, d);
    prefetch_pool_entries_used(c, 1);
    return listing_wait(call, d);
}

void prefetch_listing_begins(struct tc_client *c, struct inode *d)
{
    struct dir_visit *v = dir_enter(c, d), *above = visit_of(c, parent_of(c, d));

    if (above)
        above->child_listed = true;
    v->began = env_now(c->env);
    v->listed = true;
    plan_soon(c);
}

void prefetch_listing_hit(struct tc_client *c, struct inode *d, const struct dirpage *p)
{
    (void)dir_enter(c, d);
    if (!d->dir->prefetch.unread)
        return;
    d->dir->prefetch.unread = false;
    prefetch_pool_entries_used(c, 2);
    for (unsigned k = 0; k < p->n; k++) { /* The program's own request would have brought the same leases. */
        if (!prefetch_pool_take_lease(c, inode_find(c, p->entries[k].ino)) && p->entries[k].cookie > 2)
            prefetch_pool_entries_used(c, 1);
    }
}

bool prefetch_listing_wait(struct tc_call *call, struct inode *d)
{
    (void)dir_enter(call->c, d);
    return listing_wait(call, d);
}

void prefetch_listed(struct tc_client *c, uint64_t n)
{
    prefetch_pool_entries_used(c, n);
    plan_soon(c);
}

static void file_visited(struct tc_client *c, struct inode *d, struct inode *i, bool hit)
{
    struct dir_visit *v = dir_enter(c, d);
    struct prefetcher *p = &c->prefetch;

    if (i->prefetch.read_at >= v->began)
        return;
    i->prefetch.read_at = env_now(c->env);
    entry_visited(c, d, ENTRY_FILE, i);
    p->reads_origin = hit || p->confidence > 0 || v->seen[ENTRY_FILE] >= 2 || (v->listed && walk_height(c, d) > 0 && p->files_read > 0);
    p->reads_tree = p->reads_origin && v->listed;
    p->rereads = i->kernel_pages;
    p->files_read++;
    p->confidence = hit ? MIN(p->confidence + 1, CONFIDENCE_MAX) : p->confidence - MIN(p->confidence, 1u);
    if (p->reads_origin && (!hit || ++p->hits > p->files_ahead / 4))
        plan_soon(c);
}

void prefetch_read(struct tc_client *c, struct tc_file *file, size_t len)
{
    struct inode *i = file->ino, *d = is_small_file(i) ? parent_of(c, i) : NULL;

    if (!d)
        return;
    file_visited(c, d, i, prefetch_pool_take_data(c, file));
    prefetch_pool_bytes_used(c, file, len);
}

void prefetch_fini(struct tc_client *c)
{
    ASSERT(!c->prefetch.unused);
    env_timer_cancel(c->env, &c->prefetch.plan);
    env_timer_cancel(c->env, &c->prefetch.expiry);
    visit_orders_drop(c);
}
