/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements tc_lineage(), which collects a directory's ancestors and their permissions (namespace/lineage.h) by following the parent in
 * each one's attributes. The walk ends at the root, at a directory that the caller names, or at an ancestor that is gone or that the
 * client's key may not read. Flags select whether ACLs are fetched, and whether the cache is used and filled. A walk that is too long fails
 * with LOOP.
 *
 * Above the root of a snapshot come the ancestors that were recorded with it. A snapshot that was taken before the cluster reached the
 * feature level LEVEL_RETENTION has no such record, and the current ancestors of its root stand in for it.
 */
#include "client/ops/ops.h"

#include "namespace/acl.h"
#include "namespace/lineage.h"

#define LINEAGE_MAX 65536u /* directories; concurrent renames could otherwise lead the walk in a circle */

enum lineage_step {
    STEP_ATTR,     /* the attributes of @next are needed */
    STEP_ACL,      /* the ACL of @current is needed */
    STEP_RECORDED, /* @current is the root of a snapshot, and its recorded ancestors are needed */
    STEP_LIVE_ROOT /* there is no record, and the current parent of @next is needed */
};

struct lineage_call {
    struct tc_call call;
    unsigned flags;
    enum lineage_step step;
    uint64_t next, stop;
    struct ancestor current;
    struct lineage result;
};

static void append_current(struct lineage_call *l)
{
    lineage_add(&l->result, &l->current);
    if (l->current.ino == l->stop || l->current.ino == INO_ROOT)
        l->next = 0;
    l->step = tc_is_snapshots(l->next) ? STEP_RECORDED : STEP_ATTR;
}

static void take_attr(struct lineage_call *l, const struct attr *a)
{
    l->next = a->parent;
    if (l->step == STEP_LIVE_ROOT) {
        l->next = a->ino == INO_ROOT ? 0 : a->parent;
        l->step = STEP_ATTR;
        return;
    }
    l->current = (struct ancestor){.ino = a->ino, .mode = a->mode, .uid = a->uid, .gid = a->gid};
    if (a->xattrs && (l->flags & TC_LINEAGE_ACLS))
        l->step = STEP_ACL;
    else
        append_current(l);
}

static void resume(struct lineage_call *l, int status)
{
    l->call.busy = false;
    if (status < 0 || l->call.answered)
        call_finish(&l->call, status);
    else
        call_wake(&l->call);
}

static void attr_done(struct rpc *r, int status, const void *res)
{
    struct lineage_call *l = r->arg;
    const struct entry_res *e = res;

    if (status == 0 && !e->has_attr)
        status = -TC_E_BAD_MESSAGE;
    if (status == 0) {
        if (l->flags & TC_LINEAGE_CACHED)
            (void)take_entry(l->call.c, r, e, false);
        take_attr(l, &e->attr);
    } else if (l->result.n && !ino_is_view(l->next) && (status == -TC_E_NOENT || status == -TC_E_ACCES)) {
        l->next = 0; /* The former parent of a deleted directory is gone, or the key does not reach this far. */
        status = 0;
    }
    resume(l, status);
}

static void xattr_done(struct rpc *r, int status, const void *res)
{
    struct lineage_call *l = r->arg;
    struct wire_bin value = status == 0 ? ((const struct bytes_res *)res)->value : (struct wire_bin){0};

    if (status < 0 && status != -TC_E_NODATA) {
        resume(l, status);
    } else if (l->step == STEP_ACL) {
        l->current.acl = value;
        status = value.n && acl_check(value) < 0 ? -TC_E_BAD_MESSAGE : 0;
        if (status == 0)
            append_current(l);
        resume(l, status);
    } else if (status == 0) {
        l->next = 0;
        resume(l, lineage_decode(slice_of(value.p, value.n), &l->result));
    } else {
        l->next = ino_count(l->current.ino);
        l->step = STEP_LIVE_ROOT;
        resume(l, 0);
    }
}

static void lineage_tick(struct tc_call *call)
{
    struct lineage_call *l = container_of(call, struct lineage_call, call);
    struct tc_client *c = call->c;
    bool cached = l->flags & TC_LINEAGE_CACHED;

    while (l->step == STEP_ACL || (l->next && l->result.n < LINEAGE_MAX)) {
        struct inode *i = cached ? inode_find(c, l->next) : NULL;

        if (l->step == STEP_ACL || l->step == STEP_RECORDED) {
            struct getxattr_req req = {.ino = l->current.ino, .name = wire_str_of(l->step == STEP_ACL ? ACL_ACCESS : LINEAGE_XATTR)};

            call->busy = true;
            RPC(c, MSG_GETXATTR, RPC_READ, getxattr_req, &req, bytes_res, xattr_done, l);
            return;
        }
        if (!i || !i->attr_cached || !lease_s_ok(c, i)) {
            struct getattr_req req = {.ino = l->next, .want = cached ? LEASE_S : 0};

            call->busy = true;
            RPC(c, MSG_GETATTR, RPC_READ, getattr_req, &req, entry_res, attr_done, l);
            return;
        }
        take_attr(l, &i->attr);
    }
    call_finish(call, l->next ? -TC_E_LOOP : 0);
}

static void lineage_answer(struct tc_call *call, int status)
{
    call->fn.lineage(call->arg, status, status == 0 ? &container_of(call, struct lineage_call, call)->result : NULL);
}

static void lineage_call_fini(struct tc_call *call)
{
    lineage_fini(&container_of(call, struct lineage_call, call)->result);
}

static const struct call_kind lineage_kind = {
    .size = sizeof(struct lineage_call), .op = MOUNT_OP_GETATTR, .tick = lineage_tick, .answer = lineage_answer, .fini = lineage_call_fini};

struct tc_call *tc_lineage(struct tc_client *c, uint64_t dir, uint64_t stop, unsigned flags, tc_lineage_fn *fn, void *arg)
{
    struct tc_call *call = call_op(&c->calls, &lineage_kind, arg);
    struct lineage_call *l = container_of(call, struct lineage_call, call);

    call->fn.lineage = fn;
    l->next = dir;
    l->stop = stop;
    l->flags = flags;
    return call_start(call);
}
