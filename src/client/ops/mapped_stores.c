/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements client/mapped_stores.h.
 *
 *   the kernel writes the pages back ──────────────────────► wait until their data is buffered, file by file ──► done
 *        └── impossible ──► invalidate them, file by file ──────┘
 */
#include "client/mapped_stores.h"

#include <stdio.h>

#include "client/ops/ops.h"

bool tc_is_mappable(struct tc_client *c, uint64_t ino)
{
    const struct inode *i = inode_find(c, ino);

    return i && i->outside.mappable > 0;
}

void tc_set_paged(struct tc_client *c, uint64_t ino, bool paged)
{
    struct inode *i = inode_find(c, ino);

    if (i)
        outside_set_paged(i, paged);
}

bool tc_may_have_mappings(const struct tc_client *c)
{
    /* Nothing is known about the pages of the previous daemon until they are gone. */
    return c->purges_before > 0 ? c->outside.mappable != NULL : c->outside.paged_mappable > 0;
}

/* ---- known files ---- */

struct collect_call {
    struct tc_call call;
    struct tc_page_range *ranges; /* Their inodes are pinned. */
    size_t n_ranges, written, buffered; /* The last two count the ranges that have passed each step. */
    bool needs_writeback;
    bool keeps_pages; /* It fails instead of invalidating them. */
};

static bool may_be_dirty(const struct inode *i)
{
    return outside_may_be_dirty(i) || outside_may_fill_hole(i, 0, UINT64_MAX);
}

static bool may_have_stores(const struct inode *i)
{
    return i && i->c->cfg.write_back_pages && (may_be_dirty(i) || i->mapped > 0);
}

static void collect_resume(void *arg)
{
    struct collect_call *k = arg;

    k->call.busy = false;
    if (k->call.answered)
        call_finish(&k->call, 0);
    else
        call_wake(&k->call);
}

static void pages_written(void *arg, bool written)
{
    struct collect_call *k = arg;

    k->written = written ? k->n_ranges : 0;
    collect_resume(k);
}

/* An invalidation writes dirty pages back too, and needs no path to the mount. Returns true if the call waits or has failed. */
static bool invalidation_waits(struct collect_call *k)
{
    struct tc_client *c = k->call.c;

    while (k->written < k->n_ranges) {
        uint64_t ino = k->ranges[k->written++].ino;

        if (!may_be_dirty(inode_find(c, ino)))
            continue;
        if (k->keeps_pages) {
            call_finish(&k->call, -TC_E_OPNOTSUPP);
        } else {
            k->call.busy = true;
            c->cfg.invalidate_inode(c->cfg.arg, ino, 0, UINT64_MAX, collect_resume, k);
        }
        return true;
    }
    return false;
}

static void collect_tick(struct tc_call *call)
{
    struct collect_call *k = container_of(call, struct collect_call, call);
    struct tc_client *c = call->c;

    if (k->needs_writeback) {
        k->needs_writeback = false;
        call->busy = true;
        c->cfg.write_back_pages(c->cfg.arg, k->ranges, k->n_ranges, pages_written, k);
        return;
    }
    if (invalidation_waits(k))
        return;
    for (; k->buffered < k->n_ranges; k->buffered++) {
        struct inode *i = inode_find(c, k->ranges[k->buffered].ino);

        if (i->mapped > 0) {
            call_wait(call, &i->io_wq);
            return;
        }
    }
    call_finish(call, 0);
}

static void collect_fini(struct tc_call *call)
{
    struct collect_call *k = container_of(call, struct collect_call, call);

    for (size_t n = 0; n < k->n_ranges; n++)
        inode_unpin(call->c, inode_find(call->c, k->ranges[n].ino));
    free(k->ranges);
}

static struct collect_call *collect_new(struct tc_client *c, size_t max_ranges, tc_status_fn *fn, void *arg)
{
    static const struct call_kind kind = {
        .size = sizeof(struct collect_call), .tick = collect_tick, .answer = status_answer, .fini = collect_fini};
    struct collect_call *k = container_of(call_new(&c->calls, &kind, arg), struct collect_call, call);

    k->call.fn.status = fn;
    k->ranges = tc_calloc(max_ranges, sizeof(*k->ranges));
    return k;
}

static void collect_add(struct collect_call *k, struct inode *i, uint64_t start, uint64_t end)
{
    inode_pin(i);
    k->ranges[k->n_ranges++] = (struct tc_page_range){i->ino, start, end};
    k->needs_writeback = k->needs_writeback || may_be_dirty(i);
}

struct tc_call *tc_collect_stores(struct tc_client *c, uint64_t ino, tc_status_fn *fn, void *arg)
{
    struct inode *i = inode_find(c, ino);
    struct collect_call *k;

    if (!may_have_stores(i))
        return NULL;
    k = collect_new(c, 1, fn, arg);
    collect_add(k, i, 0, UINT64_MAX);
    return call_start(&k->call);
}

struct tc_call *tc_collect_hole_stores(struct tc_client *c, uint64_t ino, uint64_t off, tc_status_fn *fn, void *arg)
{
    struct inode *i = inode_find(c, ino);
    struct collect_call *k;

    if (!i || !outside_may_fill_hole(i, off, UINT64_MAX))
        return NULL;
    k = collect_new(c, 1, fn, arg);
    k->keeps_pages = true;
    if (c->purges_before > 0)
        collect_add(k, i, off, UINT64_MAX);
    else
        collect_add(k, i, MAX(off, i->outside.holes_start), i->outside.holes_end);
    return call_start(&k->call);
}

/* A file that is open several times counts once. */
static bool stands_for_stores(const struct tc_file *f)
{
    return may_have_stores(f->ino) && f == outside_mappable(f->ino);
}

struct tc_call *tc_collect_all_stores(struct tc_client *c, tc_status_fn *fn, void *arg)
{
    struct collect_call *k;
    size_t n = 0;

    for (const struct tc_file *f = c->outside.mappable; f; f = f->mappable_next)
        n += stands_for_stores(f);
    if (n == 0)
        return NULL;
    k = collect_new(c, n, fn, arg);
    for (int truncating = 0; truncating <= 1; truncating++) { /* A truncation blocks writeback, so those files come last. */
        for (const struct tc_file *f = c->outside.mappable; f; f = f->mappable_next) {
            if (stands_for_stores(f) && (f->ino->recall.truncations > 0) == truncating)
                collect_add(k, f->ino, 0, UINT64_MAX);
        }
    }
    return call_start(&k->call);
}

/* ---- the files of a rename ---- */

struct group_call {
    struct tc_call call;
    unsigned pending;
    int status; /* the first error */
};

static void part_done(void *arg, int status)
{
    struct group_call *g = arg;

    g->status = g->status ? g->status : status;
    if (--g->pending > 0)
        return;
    g->call.busy = false;
    call_finish(&g->call, g->status);
}

/* The caller ends the part that this begins with. The call never waits in a queue, so it needs no tick. */
static struct group_call *group_new(struct tc_client *c, tc_status_fn *fn, void *arg)
{
    static const struct call_kind kind = {.size = sizeof(struct group_call), .answer = status_answer};
    struct group_call *g = container_of(call_new(&c->calls, &kind, arg), struct group_call, call);

    g->call.fn.status = fn;
    g->call.busy = true;
    g->pending = 1;
    return g;
}

static void group_collect(struct group_call *g, uint64_t ino)
{
    g->pending += tc_collect_stores(g->call.c, ino, part_done, g) != NULL;
}

static void source_found(void *arg, int status, const struct tc_entry *e)
{
    struct group_call *g = arg;

    if (status == 0) {
        group_collect(g, e->ino);
        tc_forget(g->call.c, e->ino, 1);
    }
    part_done(g, status == -TC_E_NOENT ? 0 : status); /* The rename reports that, unless a previous daemon has carried it out. */
}

static bool name_is_known(struct tc_client *c, uint64_t parent, const char *name, uint64_t *ret_ino)
{
    struct inode *d = inode_find(c, parent);

    return d && dir_find(c, d, name, ret_ino);
}

static void group_collect_name(struct group_call *g, uint64_t parent, const char *name)
{
    uint64_t ino;

    if (name_is_known(g->call.c, parent, name, &ino)) {
        group_collect(g, ino);
    } else {
        g->pending++;
        (void)tc_lookup(g->call.c, parent, name, source_found, g);
    }
}

struct tc_call *tc_collect_replacement(struct tc_client *c, uint64_t parent, const char *name, uint64_t new_parent, const char *new_name,
                                       uint32_t flags, tc_status_fn *fn, void *arg)
{
    bool exchange = flags & RENAME_EXCHANGE;
    struct group_call *g;
    uint64_t ino;

    if (!c->outside.mappable || (flags & RENAME_NOREPLACE) || (name_is_known(c, new_parent, new_name, &ino) && !ino))
        return NULL;
    if (!exchange && name_is_known(c, parent, name, &ino))
        return tc_collect_stores(c, ino, fn, arg);
    g = group_new(c, fn, arg);
    group_collect_name(g, parent, name);
    if (exchange)
        group_collect_name(g, new_parent, new_name);
    part_done(g, 0);
    return &g->call;
}
