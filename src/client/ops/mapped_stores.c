/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements client/mapped_stores.h.
 *
 *   invalidate the pages ──► wait until their writeback is buffered ──► update the kernel's permissions if they are outdated ──► done
 *
 * The last step is only for the stores into holes. The invalidation makes the kernel discard the reply to the GETATTR that asks for them,
 * which may be part of a permission check. A rename could not wait for that step, whose probe may need the lock of its directory.
 */
#include "client/mapped_stores.h"

#include "client/inodes/kernel_size.h"
#include "client/ops/ops.h"

/* ---- one file ---- */

struct collect_call {
    struct tc_call call;
    bool only_holes, invalidated;
    unsigned updates;
};

static bool may_have_stores(const struct inode *i, bool only_holes)
{
    return i->c->cfg.write_back_pages && outside_may_be_dirty(i) && (!only_holes || i->outside.holes_end > 0 || i->outside.collecting);
}

static void pages_invalidated(void *arg)
{
    struct collect_call *k = arg;

    k->call.ino->outside.collecting = false;
    waitq_wake(&k->call.ino->io_wq);
    k->invalidated = true;
    k->call.busy = false;
    if (k->call.answered)
        call_finish(&k->call, 0);
    else
        call_wake(&k->call);
}

static void pages_invalidate(struct collect_call *k)
{
    struct tc_client *c = k->call.c;
    struct inode *i = k->call.ino;
    uint64_t off = k->only_holes ? i->outside.holes_start : 0, len = k->only_holes ? i->outside.holes_end - off : UINT64_MAX;

    i->outside.holes_start = i->outside.holes_end = 0;
    k->call.busy = i->outside.collecting = true;
    c->cfg.write_back_pages(c->cfg.arg, i->ino, off, len, pages_invalidated, k);
}

/* A file has one invalidation at a time, because each needs a thread that may wait for a locked page. */
static void collect_tick(struct tc_call *call)
{
    struct collect_call *k = container_of(call, struct collect_call, call);
    struct inode *i = call->ino;

    k->invalidated = k->invalidated || !may_have_stores(i, k->only_holes);
    if (k->invalidated ? i->mapped > 0 : i->outside.collecting)
        call_wait(call, &i->io_wq);
    else if (!k->invalidated)
        pages_invalidate(k);
    else if (!k->only_holes || !kernel_permissions_wait(call, &k->updates))
        call_finish(call, 0);
}

static const struct call_kind collect_kind = {
    .size = sizeof(struct collect_call), .tick = collect_tick, .answer = status_answer, .fini = call_unpin};

static struct tc_call *collect(struct inode *i, bool only_holes, tc_status_fn *fn, void *arg)
{
    struct tc_call *call;

    if (!i || (!may_have_stores(i, only_holes) && i->mapped == 0))
        return NULL;
    call = call_new(&i->c->calls, &collect_kind, arg);
    call->fn.status = fn;
    container_of(call, struct collect_call, call)->only_holes = only_holes;
    call_pin(call, i);
    return call_start(call);
}

struct tc_call *tc_collect_stores(struct tc_client *c, uint64_t ino, tc_status_fn *fn, void *arg)
{
    return collect(inode_find(c, ino), false, fn, arg);
}

struct tc_call *tc_collect_hole_stores(struct tc_client *c, uint64_t ino, tc_status_fn *fn, void *arg)
{
    return collect(inode_find(c, ino), true, fn, arg);
}

/* ---- calls that consist of others ---- */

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

static void group_collect(struct group_call *g, struct inode *i)
{
    g->pending += collect(i, false, part_done, g) != NULL;
}

static void source_found(void *arg, int status, const struct tc_entry *e)
{
    struct group_call *g = arg;

    if (status == 0) {
        group_collect(g, inode_find(g->call.c, e->ino));
        tc_forget(g->call.c, e->ino, 1);
    }
    part_done(g, status == -TC_E_NOENT ? 0 : status); /* The rename reports that, unless a previous daemon has carried it out. */
}

static bool name_is_known(struct tc_client *c, uint64_t parent, const char *name, uint64_t *ret_ino)
{
    struct inode *d = inode_find(c, parent);

    return d && dir_find(c, d, name, ret_ino);
}

struct tc_call *tc_collect_replacement(struct tc_client *c, uint64_t parent, const char *name, uint64_t new_parent, const char *new_name,
                                       tc_status_fn *fn, void *arg)
{
    struct group_call *g;
    uint64_t ino;

    if (!c->outside.mappable || (name_is_known(c, new_parent, new_name, &ino) && !ino))
        return NULL;
    if (name_is_known(c, parent, name, &ino))
        return tc_collect_stores(c, ino, fn, arg);
    g = group_new(c, fn, arg);
    (void)tc_lookup(c, parent, name, source_found, g);
    return &g->call;
}

struct tc_call *tc_collect_all_stores(struct tc_client *c, tc_status_fn *fn, void *arg)
{
    struct group_call *g;

    if (!c->outside.mappable)
        return NULL;
    g = group_new(c, fn, arg);
    for (const struct tc_file *f = c->outside.mappable; f; f = f->mappable_next) {
        if (f == outside_mappable(f->ino))
            group_collect(g, f->ino);
    }
    part_done(g, 0);
    return &g->call;
}
