/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The operations that read a single inode: lookup, getattr and readlink. They are answered from the cache while a lease covers it, and
 * otherwise by the leader. tc_refer() is a getattr that also takes a reference, and a lookup that finds nothing may resolve to the hidden
 * snapshot directory (snapshot.c).
 *
 * A lookup may wait for a batched lookup (batch_lookup.c) instead of asking. A getattr may wait until the kernel's size is updated
 * (kernel_size.h) or its dentries are revoked (dentry_revocation.h). While no server answers, the root's last known attributes are
 * returned, so that an unmount does not hang.
 *
 * This file also has the helpers for all operations that return an inode (struct entry_call in ops.h).
 */
#include "client/inodes/kernel_size.h"
#include "client/inodes/dentry_revocation.h"
#include "client/ops/ops.h"
#include "client/prefetch/prefetch.h"
#include "client/writeback/writeback.h"
#include "client/writeback/delegation_turns.h"
#include "namespace/extras.h"

#include <sys/stat.h>

/* ---- operations that return an inode ---- */

/* The kernel's cache timeouts are set only when the answer is delivered, because a recall may have arrived since the call finished. */
static void entry_give(struct entry_call *e)
{
    struct tc_client *c = e->call.c;
    struct inode *i = e->refers ? inode_get(c, e->entry.ino) : inode_find(c, e->entry.ino);

    if (!i)
        return;
    if (e->refers)
        i->lookups++;
    outside_give_entry(c, i, &e->entry, e->call.kind->op != MOUNT_OP_GETATTR || e->refers);
    if (e->name)
        e->entry.entry_until = outside_give_name(c, e->call.ino, wire_str_of(e->name), i->ino, false);
}

void entry_answer(struct tc_call *call, int status)
{
    struct entry_call *e = container_of(call, struct entry_call, call);

    if (status == 0)
        entry_give(e);
    if (call->fn.entry)
        call->fn.entry(call->arg, status, status == 0 ? &e->entry : NULL);
}

static void entry_take(struct entry_call *e, struct inode *i)
{
    inode_entry(i, &e->entry);
    outside_tell(e->call.c, i, e->entry.attr.size);
}

void entry_finish(struct entry_call *e, struct inode *i)
{
    entry_take(e, i);
    call_finish(&e->call, 0);
}

void entry_fini(struct tc_call *call)
{
    free(container_of(call, struct entry_call, call)->name);
    call_unpin(call);
}

void entry_init(struct entry_call *e, tc_entry_fn *fn, struct inode *i, const char *name)
{
    e->call.fn.entry = fn;
    e->name = name ? tc_strdup(name) : NULL;
    e->refers = name != NULL;
    call_pin(&e->call, i);
}

bool take_grant(struct tc_client *c, struct inode *i, const struct rpc *r, const struct entry_res *e)
{
    const bool issued = r->type == MSG_LEASE_GET_X || (r->type == MSG_MAKE && !e->existed);

    /* Other replies only describe the write lease that we had at the time, and may arrive after its end (PROTOCOL 3.7). */
    if (e->grant.kind == LEASE_X && S_ISREG(e->attr.mode) && !issued && (!i->x || i->x->rec->epoch < e->grant.epoch))
        return false;
    return lease_take_grant(c, i, &e->grant, r, &e->attr);
}

struct inode *take_entry(struct tc_client *c, struct rpc *r, const struct entry_res *e, bool own)
{
    struct inode *i;
    bool cacheable = r->local;

    if (!e->has_attr || e->attr.ino == 0)
        return NULL;
    i = inode_get(c, e->attr.ino);
    inode_pin(i);
    if (e->has_grant)
        cacheable = take_grant(c, i, r, e);
    inode_take_attr(c, i, &e->attr, cacheable, own);
    i->pins--; /* The caller pins it again if necessary. */
    return i;
}

bool take_dir(struct tc_client *c, struct rpc *r, struct inode *d, const struct entry_res *e, bool own)
{
    bool cacheable = r->local || d->own == OWN_HELD;

    if (e->has_dir_grant && e->dir_grant.ino == d->ino)
        cacheable = lease_take_grant(c, d, &e->dir_grant, r, e->has_dir ? &e->dir : NULL);
    if (e->has_dir && e->dir.ino == d->ino)
        inode_take_attr(c, d, &e->dir, cacheable, own);
    return cacheable;
}

/* ---- lookup, getattr -------------------------------------------------------------------------------------------- */

static void lookup_none(struct entry_call *l)
{
    if (snapshots_named(l))
        snapshots_look(l);
    else
        call_finish(&l->call, -TC_E_NOENT);
}

/* The reply may then be older than the directory, and is still right about its name. */
static bool overtook_only_deletes(const struct entry_call *l)
{
    const struct inode *d = l->call.ino;

    return l->overtakes && d->own == OWN_HELD && d->own_count == l->own_count && !d->asked && d->dir->mutations == l->mutations;
}

static void lookup_done(struct rpc *r, int status, const void *res)
{
    struct entry_call *l = r->arg;
    struct tc_client *c = l->call.c;
    struct inode *d = l->call.ino, *i;
    const struct entry_res *e = res;
    uint64_t change;
    bool cacheable;

    l->call.busy = false;
    if (status != 0) {
        call_finish(&l->call, status);
        return;
    }
    cacheable = take_dir(c, r, d, e, false);
    change = e->has_dir ? e->dir.change : e->change;
    cacheable = cacheable && (change >= d->min_change || overtook_only_deletes(l));
    i = take_entry(c, r, e, false);
    if (i && e->sole && d->own == OWN_HELD && d->own_count == l->own_count && !(l->overtakes && writeback_pending(c, i))) {
        exclusive_set(i, d, e->attr.nlink);
        i->attr_cached = i->attr_cached || i->attr.change == e->attr.change;
    }
    if (cacheable && e->negative && change == d->made_change)
        dir_of(d)->complete = true; /* It is still empty, and its lease will report every new name. */
    if (cacheable && (i || e->negative))
        dir_put(c, d, l->name, strlen(l->name), i ? i->ino : 0, change);
    if (e->negative || !i) {
        lookup_none(l);
        return;
    }
    i->prefetch.parent = d->ino;
    if (!lost_lease_wait(&l->call, i)) /* The attributes would include retained writes, which may still be discarded. */
        entry_finish(l, i);
}

static void lookup_tick(struct tc_call *call)
{
    struct entry_call *l = container_of(call, struct entry_call, call);
    struct tc_client *c = call->c;
    struct inode *d = call->ino, *i;
    struct lookup_req req = {.parent = d->ino, .name = wire_str_of(l->name), .want = LEASE_S, .want_dir = LEASE_S};
    uint64_t ino;

    c->stats.lookups++;
    if (dir_find(c, d, l->name, &ino)) {
        c->stats.lookup_hits++;
        if (!ino) {
            lookup_none(l);
            return;
        }
        i = inode_get(c, ino);
        if (i->attr_cached && lease_s_ok(c, i)) {
            prefetch_lookup_hit(c, d, i);
            entry_finish(l, i);
            return;
        }
        if (turn_wait(call, i))
            return;
    }
    if (evict_wait(call) || turn_wait(call, d) || prefetch_lookup_wait(call, d) || batch_lookup_wait(call, d, l->name))
        return;
    l->own_count = d->own_count;
    l->overtakes = writeback_lookup_overtakes(c, &req);
    l->mutations = l->overtakes ? dir_of(d)->mutations : 0;
    call->busy = true;
    /* Only the leader says whether an inode in a delegated directory is exclusive. */
    RPC(c, MSG_LOOKUP, d->own == OWN_HELD ? RPC_READ | RPC_TO_LEADER : RPC_READ, lookup_req, &req, entry_res, lookup_done, l);
}

static const struct call_kind lookup_kind = {
    .size = sizeof(struct entry_call), .op = MOUNT_OP_LOOKUP, .tick = lookup_tick, .answer = entry_answer, .fini = entry_fini};

struct tc_call *tc_lookup(struct tc_client *c, uint64_t parent, const char *name, tc_entry_fn *fn, void *arg)
{
    struct tc_call *call = call_op(&c->calls, &lookup_kind, arg);

    entry_init(container_of(call, struct entry_call, call), fn, inode_get(c, parent), name);
    return call_start(call);
}

struct getattr_call {
    struct entry_call e;
    uint64_t breaks; /* inode.breaks when the request was sent, for a size that needs an unbroken lease */
    unsigned size_waits;
    bool gated; /* It may be the permission check of a path walk. */
};

static void getattr_tick(struct tc_call *call);

/* The answer itself must not change the kernel's size of a file that is being read (docs/internals/FUSE.md 3.6). */
static void getattr_finish(struct getattr_call *g, struct inode *i)
{
    if (!outside_told(g->e.call.c, i) || !kernel_size_wait_attr(&g->e.call, &g->size_waits))
        entry_finish(&g->e, i);
}

static void getattr_done(struct rpc *r, int status, const void *res)
{
    struct getattr_call *g = r->arg;
    struct tc_call *call = &g->e.call;
    struct inode *i = call->ino;
    const struct entry_res *e = res;

    call->busy = false;
    if (status == 0 && !e->has_attr)
        status = -TC_E_BAD_MESSAGE;
    if (status != 0) {
        call_finish(call, status);
        return;
    }
    (void)take_entry(call->c, r, e, false);
    if (lost_lease_wait(call, i))
        return;
    if (outside_told(call->c, i) && (i->phase != RECALL_IDLE || i->breaks != g->breaks || !lease_s_ok(call->c, i)))
        getattr_tick(call);
    else
        getattr_finish(g, i);
}

static void getattr_tick(struct tc_call *call)
{
    struct getattr_call *g = container_of(call, struct getattr_call, e.call);
    struct tc_client *c = call->c;
    struct inode *i = call->ino;
    struct getattr_req req = {.ino = i->ino, .want = LEASE_S};

    if (g->gated && outside_gate_wait(call))
        return;
    c->stats.getattrs++;
    if (i->attr_cached && kernel_size_admits(c, i)) { /* A recall waits for the size update, so this call must not wait for it. */
        getattr_finish(g, i);
        return;
    }
    if (outside_told(c, i)) {
        if (i->phase != RECALL_IDLE) {
            call_wait(call, &i->wq);
            return;
        }
        if (lease_need_s(call, i))
            return;
        g->breaks = i->breaks;
    }
    if (lost_lease_wait(call, i)) /* Retained writes may still be discarded. */
        return;
    if (i->attr_cached && lease_s_ok(c, i)) {
        c->stats.getattr_hits++;
        getattr_finish(g, i);
        return;
    }
    if (i->ino == c->link.root && i->attr_known && c->link.state == SESSION_SUSPENDED) {
        entry_finish(&g->e, i); /* An unmount needs these attributes, and must not hang. */
        return;
    }
    if (turn_wait(call, i))
        return;
    call->busy = true;
    RPC(c, MSG_GETATTR, RPC_READ, getattr_req, &req, entry_res, getattr_done, g);
}

static bool getattr_suspended(struct tc_call *call)
{
    if (call->ino->ino != call->c->link.root || !call->ino->attr_known)
        return false;
    entry_take(container_of(call, struct entry_call, call), call->ino);
    return true;
}

static const struct call_kind getattr_kind = {
    .size = sizeof(struct getattr_call), .op = MOUNT_OP_GETATTR, .tick = getattr_tick, .answer = entry_answer,
    .suspended = getattr_suspended, .fini = entry_fini};

static struct tc_call *getattr_start(struct tc_client *c, uint64_t ino, bool gated, tc_entry_fn *fn, void *arg)
{
    struct tc_call *call = call_op(&c->calls, &getattr_kind, arg);
    struct getattr_call *g = container_of(call, struct getattr_call, e.call);

    entry_init(&g->e, fn, inode_get(c, ino), NULL);
    g->gated = gated;
    if (gated && call->ino->outside.acl_state == ACL_STATE_INHERITED) /* The kernel has dropped its ACLs for this request. */
        call->ino->outside.acl_state = 0;
    return call_start(call);
}

struct tc_call *tc_getattr(struct tc_client *c, uint64_t ino, tc_entry_fn *fn, void *arg)
{
    return getattr_start(c, ino, false, fn, arg);
}

struct tc_call *tc_getattr_for_kernel(struct tc_client *c, uint64_t ino, tc_entry_fn *fn, void *arg)
{
    return getattr_start(c, ino, true, fn, arg);
}

struct tc_call *tc_refer(struct tc_client *c, uint64_t ino, tc_entry_fn *fn, void *arg)
{
    struct tc_call *call = tc_getattr(c, ino, fn, arg);

    container_of(call, struct entry_call, call)->refers = true; /* Its callback has not run yet, even if it has finished. */
    return call;
}

/* ---- readlink ---- */

static void readlink_tick(struct tc_call *call)
{
    struct readlink_req req = {.ino = call->ino->ino};

    if (!bytes_call_cached(call, EXTRAS_TARGET))
        bytes_call_ask(call, MSG_READLINK, readlink_req, &req);
}

static const struct call_kind readlink_kind = {
    .size = sizeof(struct bytes_call), .op = MOUNT_OP_READLINK, .tick = readlink_tick, .answer = bytes_call_answer,
    .fini = bytes_call_fini};

struct tc_call *tc_readlink(struct tc_client *c, uint64_t ino, tc_bytes_fn *fn, void *arg)
{
    struct tc_call *call = call_op(&c->calls, &readlink_kind, arg);

    call->fn.bytes = fn;
    call_pin(call, inode_get(c, ino));
    return call_start(call);
}
