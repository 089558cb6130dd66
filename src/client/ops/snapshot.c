/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Looks up the hidden directory `.snapshots`, and creates and deletes snapshots in it (PROTOCOL 13).
 *
 * The files in a snapshot are inodes with their own numbers and ordinary leases, so only this directory needs special handling. It appears
 * in no listing, and a lookup finds it only if no real file has that name.
 *
 * The mount option snapdir renames or disables the directory. Unless it is disabled, a mount also finds it under any name that begins with
 * MIRROR_SNAPDIR_PREFIX. It does not exist inside a snapshot or a share (a tree with its own keys).
 */
#include "client/ops/ops.h"

#include "namespace/mirror_name.h"

bool snapshots_named(const struct entry_call *l)
{
    const char *chosen = l->call.c->cfg.snapdir; /* NULL in the gateway, which has no use for the second name */

    /* Neither a share nor a snapshot, whose inode numbers use the same bits, has that directory. */
    if (!l->name || ino_share(l->call.ino->ino))
        return false;
    return strcmp(l->name, chosen ? chosen : SNAPSHOTS_NAME) == 0 ||
           (chosen && *chosen && strncmp(l->name, MIRROR_SNAPDIR_PREFIX, strlen(MIRROR_SNAPDIR_PREFIX)) == 0);
}

static void look_done(struct rpc *r, int status, const void *res)
{
    struct entry_call *l = r->arg;
    const struct entry_res *e = res;
    struct inode *i;

    l->call.busy = false;
    i = status == 0 ? take_entry(l->call.c, r, e, false) : NULL;
    if (i) {
        entry_finish(l, i);
        return;
    }
    call_finish(&l->call, status ? status : -TC_E_NOENT);
}

void snapshots_look(struct entry_call *l)
{
    struct getattr_req req = {.ino = INO_VIEW | l->call.ino->ino};

    l->call.busy = true;
    RPC(l->call.c, MSG_GETATTR, RPC_READ, getattr_req, &req, entry_res, look_done, l);
}

struct snapshot_call {
    struct entry_call e; /* e.call.ino: the directory `.snapshots` */
    bool remove;
    uint32_t uid;
};

static void snapshot_done(struct rpc *r, int status, const void *res)
{
    struct snapshot_call *s = r->arg;
    struct tc_call *call = &s->e.call;
    struct inode *i;

    call->busy = false;
    i = status == 0 && !s->remove ? take_entry(call->c, r, res, false) : NULL;
    if (i)
        entry_finish(&s->e, i);
    else
        call_finish(call, status == 0 && !s->remove ? -TC_E_BAD_MESSAGE : status);
}

static void snapshot_tick(struct tc_call *call)
{
    struct snapshot_call *s = container_of(call, struct snapshot_call, e.call);
    struct snapshot_req req = {.ino = call->ino->ino & ~INO_VIEW, .name = wire_str_of(s->e.name), .remove = s->remove,
                               .uid = s->uid, .with_uid = true};

    call->busy = true;
    RPC(call->c, MSG_SNAPSHOT, RPC_MUTATION, snapshot_req, &req, entry_res, snapshot_done, s);
}

static void removed_answer(struct tc_call *call, int status)
{
    if (call->fn.status)
        call->fn.status(call->arg, status);
}

static const struct call_kind make_kind = {
    .size = sizeof(struct snapshot_call), .op = MOUNT_OP_MAKE, .tick = snapshot_tick, .answer = entry_answer, .fini = entry_fini};
static const struct call_kind remove_kind = {
    .size = sizeof(struct snapshot_call), .op = MOUNT_OP_UNLINK, .tick = snapshot_tick, .answer = removed_answer, .fini = entry_fini};

struct tc_call *tc_snapshot(struct tc_client *c, uint64_t list, const char *name, uint32_t uid, tc_entry_fn *fn, void *arg)
{
    struct tc_call *call = call_op(&c->calls, &make_kind, arg);

    entry_init(container_of(call, struct entry_call, call), fn, inode_get(c, list), name);
    container_of(call, struct snapshot_call, e.call)->uid = uid;
    return call_start(call);
}

struct tc_call *tc_snapshot_remove(struct tc_client *c, uint64_t list, const char *name, uint32_t uid, tc_status_fn *fn, void *arg)
{
    struct tc_call *call = call_op(&c->calls, &remove_kind, arg);
    struct snapshot_call *s = container_of(call, struct snapshot_call, e.call);

    entry_init(&s->e, NULL, inode_get(c, list), name);
    call->fn.status = fn;
    s->remove = true;
    s->uid = uid;
    return call_start(call);
}
