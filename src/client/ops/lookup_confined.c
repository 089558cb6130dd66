/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements tc_lookup_below(), a lookup for a user who is confined to the directory @top, as the users of a gateway are. It differs from a
 * plain lookup only in a snapshot directory. There it hides any snapshot in which the directory was not below @top, or in which @top was in
 * another place than it is now. Such a snapshot could show files from outside the confinement. Nothing is checked if @top is the root of
 * the filesystem, or is itself in a snapshot.
 *
 *   lookup ──► the lineage in the snapshot ──► the current lineage of the confining directory ──► the entry, or NOENT
 *
 * A lineage is a directory with its ancestors (namespace/lineage.h). Only this lookup is checked: the caller must have reached the parent
 * from @top.
 */
#include "client/ops/ops.h"

#include "namespace/lineage.h"

struct lookup_below_call {
    struct entry_call e;
    uint64_t top;
    uint64_t found; /* the inode that was found, to which the call holds a reference */
    struct lineage then;
};

/* The part of @l that begins with @top. It borrows from @l, and is empty if @top is not there. */
static struct lineage from_top(const struct lineage *l, uint64_t top)
{
    uint32_t at = lineage_find(l, &top, 1);

    return (struct lineage){l->items + at, l->n - at};
}

static void end(struct lookup_below_call *l, int status)
{
    l->e.call.busy = false;
    if (status == 0)
        entry_finish(&l->e, inode_get(l->e.call.c, l->found));
    else
        call_finish(&l->e.call, status);
}

static void on_now(void *arg, int status, const struct lineage *now)
{
    struct lookup_below_call *l = arg;
    struct lineage then = from_top(&l->then, l->top);

    end(l, status == 0 && lineage_moved(&then, now) ? -TC_E_NOENT : status);
}

static void on_then(void *arg, int status, const struct lineage *then)
{
    struct lookup_below_call *l = arg;

    if (status == 0 && from_top(then, l->top).n == 0)
        status = -TC_E_NOENT;
    if (status < 0 || l->top == tc_client_root(l->e.call.c)) {
        end(l, status);
        return;
    }
    lineage_copy(then, &l->then);
    (void)tc_lineage(l->e.call.c, l->top, 0, TC_LINEAGE_CACHED, on_now, l);
}

static void on_found(void *arg, int status, const struct tc_entry *entry)
{
    struct lookup_below_call *l = arg;

    if (status < 0) {
        end(l, status);
        return;
    }
    l->found = entry->ino;
    (void)tc_lineage(l->e.call.c, l->found, 0, TC_LINEAGE_CACHED, on_then, l);
}

static void lookup_below_tick(struct tc_call *call)
{
    struct lookup_below_call *l = container_of(call, struct lookup_below_call, e.call);

    call->busy = true;
    (void)tc_lookup(call->c, call->ino->ino, l->e.name, on_found, l);
}

static void lookup_below_fini(struct tc_call *call)
{
    struct lookup_below_call *l = container_of(call, struct lookup_below_call, e.call);

    if (l->found)
        tc_forget(call->c, l->found, 1);
    lineage_fini(&l->then);
    entry_fini(call);
}

static const struct call_kind lookup_below_kind = {
    .size = sizeof(struct lookup_below_call), .tick = lookup_below_tick, .answer = entry_answer, .fini = lookup_below_fini};

struct tc_call *tc_lookup_below(struct tc_client *c, uint64_t top, uint64_t parent, const char *name, tc_entry_fn *fn, void *arg)
{
    struct lookup_below_call *l;

    if (!tc_is_snapshots(parent) || top <= INO_ROOT || ino_is_view(top))
        return tc_lookup(c, parent, name, fn, arg);
    l = container_of(call_new(&c->calls, &lookup_below_kind, arg), struct lookup_below_call, e.call);
    entry_init(&l->e, fn, inode_get(c, parent), name);
    l->top = top;
    return call_start(&l->e.call);
}
