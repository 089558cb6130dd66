/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reports the free space of the cluster or of a quota (tc_statfs()), and checks whether a given amount of data fits (tc_check_space()). The
 * leader's answer is cached for half a second. While no server answers, statfs returns the last known figures, so that an unmount does not
 * hang.
 *
 * A check reserves nothing, and counts the trash as free space. Before it fails with NOSPC, it waits for this client's pending deletions,
 * and for up to 15 s for space that the storage nodes are still freeing.
 */
#include "client/ops/ops.h"
#include "client/writeback/writeback.h"

#define FRESH_NS (NS_PER_S / 2)
#define ASK_AGAIN_NS (100 * NS_PER_MS)
#define PATIENCE_NS (15 * NS_PER_S) /* The free space of a busy cluster never settles. */

static void remember(struct tc_client *c, uint64_t ino, const struct statfs_res *res)
{
    c->room.res = *res;
    c->room.at = env_now(c->env);
    c->room.ino = ino;
}

static bool is_fresh(const struct tc_client *c, uint64_t ino)
{
    return c->room.at && c->room.ino == ino && env_now(c->env) < c->room.at + FRESH_NS;
}

struct statfs_call {
    struct tc_call call;
    uint64_t ino;
    struct statfs_res res;
};

/* The last answer for @ino, or else the oldest entry. Quotas make the answers differ, so that one inode's cannot stand in for another's. */
static struct room *room_of(struct tc_client *c, uint64_t ino)
{
    struct room *oldest = &c->rooms[1];

    if (ino == 0 || ino == tc_client_root(c))
        return &c->rooms[0];
    for (struct room *r = oldest; r < c->rooms + ARRAY_SIZE(c->rooms); r++) {
        if (r->ino == ino)
            return r;
        if (r->at < oldest->at)
            oldest = r;
    }
    return oldest;
}

static void statfs_done(struct rpc *r, int status, const void *res)
{
    struct statfs_call *s = r->arg;
    struct tc_client *c = s->call.c;

    s->call.busy = false;
    if (status == 0) {
        s->res = *(const struct statfs_res *)res;
        remember(c, s->ino, res);
        *room_of(c, s->ino) = c->room;
    }
    call_finish(&s->call, status);
}

/* Sets the result to the last known figures of the inode, or else to those of the root, or else to the latest. */
static bool statfs_known(struct tc_call *call)
{
    struct tc_client *c = call->c;
    struct statfs_call *s = container_of(call, struct statfs_call, call);
    const struct room *known = c->room.ino == s->ino ? &c->room : room_of(c, s->ino);

    if (known->ino != s->ino || !known->at)
        known = c->rooms[0].at ? &c->rooms[0] : &c->room;
    s->res = known->res;
    return true;
}

static void statfs_tick(struct tc_call *call)
{
    struct tc_client *c = call->c;
    struct statfs_call *s = container_of(call, struct statfs_call, call);
    struct statfs_req req = {.has_ctx = true, .ino = s->ino};

    /* The cached figures are used if they are recent, or if no server answers, because an unmount must not hang. */
    if (c->link.state == SESSION_SUSPENDED || is_fresh(c, s->ino)) {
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

struct space_check {
    struct tc_call call;
    uint64_t ino, bytes;
    uint64_t pending; /* the last metadata operation that the first request may overtake, or 0 */
    uint64_t until;   /* when it stops waiting for the space to settle; 0 before the first answer */
    struct env_timer timer;
};

static uint64_t shortfall(const struct statfs_res *res, uint64_t bytes)
{
    return bytes - MIN(bytes, res->bytes_free + res->bytes_trash);
}

static void check_answered(struct rpc *r, int status, const void *answer)
{
    struct space_check *s = r->arg;
    struct tc_client *c = s->call.c;
    const struct statfs_res *res = answer;
    uint64_t now = env_now(c->env);

    s->call.busy = false;
    if (status == 0)
        remember(c, s->ino, res);
    if (!s->until)
        s->until = now + MIN(PATIENCE_NS, (s->call.deadline - MIN(s->call.deadline, now)) / 2);
    if (status < 0 || s->call.answered || !shortfall(res, s->bytes))
        call_finish(&s->call, status);
    else if (s->pending)
        call_wake(&s->call);
    else if (shortfall(res, s->bytes) <= res->bytes_unsettled && now < s->until)
        env_timer_set(c->env, &s->timer, now + ASK_AGAIN_NS);
    else
        call_finish(&s->call, -TC_E_NOSPC);
}

static void check_tick(struct tc_call *call)
{
    struct tc_client *c = call->c;
    struct space_check *s = container_of(call, struct space_check, call);
    struct statfs_req req = {.has_ctx = true, .ino = s->ino};

    if (is_fresh(c, s->ino) && !shortfall(&c->room.res, s->bytes)) {
        call_finish(call, 0);
        return;
    }
    if (s->until && s->pending) { /* The first answer may have lacked the space of files that this client had just deleted. */
        if (writeback_wait(call, s->pending))
            return;
        s->pending = 0;
    }
    call->busy = true;
    RPC(c, MSG_STATFS, RPC_READ, statfs_req, &req, statfs_res, check_answered, s);
}

static void check_again(struct env_timer *timer)
{
    call_wake(&container_of(timer, struct space_check, timer)->call);
}

static void check_fini(struct tc_call *call)
{
    env_timer_cancel(call->c->env, &container_of(call, struct space_check, call)->timer);
}

static const struct call_kind check_kind = {
    .size = sizeof(struct space_check), .tick = check_tick, .answer = status_answer, .fini = check_fini};

bool space_is_awaited(const struct tc_call *call)
{
    return call->kind == &check_kind && !call->busy && !call->waiting;
}

struct tc_call *tc_check_space(struct tc_client *c, uint64_t ino, uint64_t bytes, tc_status_fn *fn, void *arg)
{
    struct tc_call *call = call_new(&c->calls, &check_kind, arg);
    struct space_check *s = container_of(call, struct space_check, call);

    call->fn.status = fn;
    s->ino = ino;
    s->bytes = bytes;
    s->pending = writeback_idle(c) ? 0 : writeback_next_op(c) - 1;
    s->timer.fn = check_again;
    return call_start(call);
}
