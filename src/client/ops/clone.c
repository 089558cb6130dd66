/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Clones a file, so that it shares the source's blocks and no data is copied (tc_clone(), PROTOCOL 16.3). This file also enables clones in
 * the cluster (tc_clones_ask()) and reports the layers that a file consists of (tc_layers()): its own blocks, and the frozen file states
 * that it shares.
 *
 *   check the source ──► seek, if the offset is past the target's end: is the gap a hole? ──► ask the leader ──► done
 *
 * The leader recalls the leases on both files from this client as from all others, so nothing here touches their data. cp(1) copies a
 * sparse file one data extent at a time, and a large one 4 GiB at a time; each such piece continues the same clone. By default, the source
 * must have at least 1 MiB. The target must be empty, or unwritten apart from earlier pieces. Every refusal is reported as OPNOTSUPP. The
 * caller then copies the data, which reveals the real error if there is one.
 */
#include "client/inodes/kernel_size.h"
#include "client/ops/ops.h"

#define CLONE_MIN (1u << 20) /* Copying a smaller file is faster than waiting for the Raft entries. */

struct clone_call {
    struct tc_call call; /* call.ino is the target. */
    struct tc_file *from; /* referenced */
    struct clone_req req;
    uint64_t breaks;  /* of the lease on the source when the seek began */
    bool sought;
    bool whole;       /* tc_clone_whole_next() */
    uint64_t len;     /* that the caller asked for */
    uint64_t end;     /* the result */
};

static uint64_t clone_min(const struct tc_client *c)
{
    return c->cfg.clone_min ? c->cfg.clone_min : CLONE_MIN;
}

static void clone_done(struct rpc *r, int status, const void *res)
{
    struct clone_call *k = r->arg;
    struct tc_call *call = &k->call;
    const struct entry_res *e = res;

    call->busy = false;
    if (status == 0 && e->has_attr && e->attr.size > k->req.off) {
        inode_take_attr(call->c, call->ino, &e->attr, false, true);
        k->end = k->req.off + MIN(e->attr.size - k->req.off, k->len);
        kernel_size_extended(call->ino, k->end);
    }
    call_finish(call, k->end ? 0 : -TC_E_OPNOTSUPP);
}

static void gap_sought(void *arg, int status, uint64_t off)
{
    struct clone_call *k = arg;
    const struct inode *from = k->from->ino;

    k->call.busy = false;
    k->sought = true;
    if (status == 0 && off >= k->req.off && from->breaks == k->breaks && !from->x)
        k->req.hole = from->attr.epoch + 1;
    if (k->req.hole && !k->call.answered)
        call_wake(&k->call);
    else
        call_finish(&k->call, -TC_E_OPNOTSUPP);
}

/* Returns true if the call waits until this client's data for @i is under a write lease, which the leader can recall. */
static bool unsaved_waits(struct tc_call *call, struct inode *i)
{
    if (i->mapped == 0)
        return lost_lease_wait(call, i);
    call_wait(call, &i->io_wq);
    return true;
}

/* Whether a clone is possible and worthwhile as far as the client knows. The state machine has the last word. */
static bool is_worth(const struct clone_call *k, uint64_t size)
{
    const struct inode *to = k->call.ino;
    struct attr from;

    inode_attr(k->from->ino, &from);
    if (from.size < clone_min(k->call.c) || from.size <= k->req.off || from.data_state >= DATA_UNCLEAN || size > k->req.off)
        return false;
    return size == 0 || (to->attr.unwritten && !to->x);
}

static void clone_tick(struct tc_call *call)
{
    struct clone_call *k = container_of(call, struct clone_call, call);
    struct inode *to = call->ino, *from = k->from->ino;
    struct attr a;

    inode_attr(from, &a);
    if (!call->c->link.clones || to == from || call->file->failed || k->from->failed || a.size < clone_min(call->c)) {
        call_finish(call, -TC_E_OPNOTSUPP);
        return;
    }
    if (restriction_wait(call, to) || unsaved_waits(call, to) || unsaved_waits(call, from) || lease_need_s(call, from))
        return;
    inode_attr(to, &a);
    if (!is_worth(k, a.size)) {
        call_finish(call, -TC_E_OPNOTSUPP);
        return;
    }
    call->busy = true;
    if (a.size < k->req.off && !k->sought) {
        k->breaks = from->breaks;
        k->req.hole_from = a.size;
        (void)tc_seek(call->c, k->from, a.size, false, gap_sought, k);
        return;
    }
    CHANGE_ASK(call->c, MSG_CLONE, clone_req, &k->req, clone_done, k);
}

static void clone_answer(struct tc_call *call, int status)
{
    const struct clone_call *k = container_of(call, struct clone_call, call);

    if (k->whole && status == -TC_E_OPNOTSUPP)
        status = -TC_E_INVAL;
    call->fn.write(call->arg, status, status == 0 ? (size_t)(k->end - k->req.off) : 0, k->req.off);
}

static void clone_fini(struct tc_call *call)
{
    file_unref(call->c, container_of(call, struct clone_call, call)->from);
    call_unpin(call);
}

static const struct call_kind clone_kind = {
    .size = sizeof(struct clone_call), .op = MOUNT_OP_WRITE, .tick = clone_tick, .answer = clone_answer, .fini = clone_fini};

struct tc_call *tc_clone(struct tc_client *c, struct tc_file *to, struct tc_file *from, uint64_t off, uint64_t len, tc_write_fn *fn,
                         void *arg)
{
    struct tc_call *call = call_op(&c->calls, &clone_kind, arg);
    struct clone_call *k = container_of(call, struct clone_call, call);

    call->fn.write = fn;
    call_file(call, to);
    k->from = file_ref(from);
    k->len = len;
    k->whole = to->clones_whole;
    to->clones_whole = false;
    k->req = (struct clone_req){.ino = to->ino->ino, .from = from->ino->ino, .off = off, .len = k->whole ? INT64_MAX : len};
    if (len > 0)
        return call_start(call);
    call_finish(call, -TC_E_OPNOTSUPP);
    return call;
}

void tc_clone_whole_next(struct tc_file *to)
{
    to->clones_whole = true;
}

/* ---- enabling clones ---- */

static void ask_done(struct rpc *r, int status, const void *res TC_UNUSED)
{
    struct tc_call *call = r->arg;

    call->busy = false;
    if (status == 0)
        call->c->link.clones = true; /* A keepalive would report this only later. */
    call_finish(call, status);
}

static void ask_tick(struct tc_call *call)
{
    struct clone_req req = {.ino = call->c->link.root, .from = call->c->link.root};

    call->busy = true;
    RPC(call->c, MSG_CLONE, RPC_MUTATION, clone_req, &req, entry_res, ask_done, call);
}

static const struct call_kind ask_kind = {.size = sizeof(struct tc_call), .op = MOUNT_OP_STATFS, .tick = ask_tick, .answer = status_answer};

struct tc_call *tc_clones_ask(struct tc_client *c, tc_status_fn *fn, void *arg)
{
    struct tc_call *call = call_op(&c->calls, &ask_kind, arg);

    call->fn.status = fn;
    return call_start(call);
}

/* ---- the layers of a file ---- */

static void layers_tick(struct tc_call *call)
{
    if (!lease_need_s(call, call->ino))
        call_finish(call, 0);
}

static void layers_answer(struct tc_call *call, int status)
{
    const struct inode *i = call->ino;
    struct base layers[BASES_MAX + 1];
    unsigned n = MIN(i->attr.bases.n, BASES_MAX);
    uint64_t horizons[2 * HORIZON_ROOM];
    struct attr a;

    inode_attr(i, &a);
    layers[0] = (struct base){.file = inode_in_stores(i), .below = a.below, .size = a.size, .horizons = {horizons, 0}};
    for (uint32_t h = 0; h < MIN(i->attr.horizons.n, (uint32_t)HORIZON_ROOM); h++) {
        horizons[layers[0].horizons.n++] = i->attr.horizons.items[h].size;
        horizons[layers[0].horizons.n++] = i->attr.horizons.items[h].epoch;
    }
    for (unsigned k = 0; k < n; k++) {
        layers[k + 1] = i->attr.bases.items[k];
        layers[k + 1].size = MIN(layers[k + 1].size, a.size);
    }
    call->fn.layers(call->arg, status, layers, n + 1);
}

static const struct call_kind layers_kind = {
    .size = sizeof(struct tc_call), .op = MOUNT_OP_GETATTR, .tick = layers_tick, .answer = layers_answer, .fini = call_unpin};

struct tc_call *tc_layers(struct tc_client *c, uint64_t ino, tc_layers_fn *fn, void *arg)
{
    struct tc_call *call = call_op(&c->calls, &layers_kind, arg);

    call->fn.layers = fn;
    call_pin(call, inode_get(c, ino));
    return call_start(call);
}
