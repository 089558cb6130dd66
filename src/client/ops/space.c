/* SPDX-License-Identifier: Apache-2.0 */
/* Reports the free space of the cluster, or of a directory with a quota. */
#include "client/ops/ops.h"

struct statfs_call {
    struct tc_call call;
    uint64_t ino;
    struct statfs_res res;
};

static void statfs_done(struct rpc *r, int status, const void *res)
{
    struct statfs_call *s = r->arg;
    struct tc_client *c = s->call.c;

    s->call.busy = false;
    if (status == 0) {
        c->room.res = s->res = *(const struct statfs_res *)res;
        c->room.at = env_now(c->env);
        c->room.ino = s->ino;
    }
    call_finish(&s->call, status);
}

/* Answer with what was known last. */
static bool statfs_known(struct tc_call *call)
{
    container_of(call, struct statfs_call, call)->res = call->c->room.res;
    return true;
}

static void statfs_tick(struct tc_call *call)
{
    struct tc_client *c = call->c;
    struct statfs_call *s = container_of(call, struct statfs_call, call);
    struct statfs_req req = {.has_ctx = true, .ino = s->ino};

    /* Fresh enough; or nobody answers, and an unmount must not wait for that. */
    if (c->link.state == SESSION_SUSPENDED || (c->room.at && c->room.ino == s->ino && env_now(c->env) < c->room.at + NS_PER_S / 2)) {
        (void)statfs_known(call);
        call_finish(call, 0);
        return;
    }
    call->busy = true;
    RPC(c, MSG_STATFS, RPC_READ, statfs_req, &req, statfs_res, statfs_done, s);
}

static void statfs_answer(struct tc_call *call, int status)
{
    call->fn.statfs(call->arg, status, status == 0 ? &container_of(call, struct statfs_call, call)->res : NULL);
}

static const struct call_kind statfs_kind = {
    .size = sizeof(struct statfs_call), .op = MOUNT_OP_STATFS, .tick = statfs_tick, .answer = statfs_answer,
    .suspended = statfs_known};

struct tc_call *tc_statfs(struct tc_client *c, uint64_t ino, tc_statfs_fn *fn, void *arg)
{
    struct tc_call *call = call_op(&c->calls, &statfs_kind, arg);

    call->fn.statfs = fn;
    container_of(call, struct statfs_call, call)->ino = ino;
    return call_start(call);
}
