/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements client/owner.h (PROTOCOL 22.3). If the record changes meanwhile, the last step fails, and the call starts again.
 *
 *   LOOK ──► DRAIN ──► SETTLE ──► FORGET ──► ACQUIRE         SETTLE and FORGET only if this client is a former owner
 *    ▲ └──► REVOKE ─┐
 *    └──────────────┘
 */
#include "client/inodes/discards.h"
#include "client/owner.h"

#include <string.h>

#include "client/ops/ops.h"
#include "client/writeback/writeback.h"
#include "common/base/test_rules.h"

#define POLL_NS (20 * NS_PER_MS)
#define PATIENCE_NS (20 * NS_PER_S)
#define SCAN_INODES 8192u /* cached inodes in one step */

enum owner_step { LOOK, REVOKE, DRAIN, SETTLE, FORGET, ACQUIRE };

struct owner_call {
    struct tc_call call;
    struct owner_req req;
    enum owner_step step;
    bool fenced, has_revoked;
    uint64_t began_at;
    struct evict_progress progress;
    uint64_t session, last_seq, last_op; /* what SETTLE waits for */
    struct inode *cursor;                /* pinned; the next that FORGET examines */
    struct owner_inode inodes[OWNER_INODES_MAX];
    struct env_timer timer;
    struct waitq paused;
    char *name, *note;
};

static void resume(struct env_timer *t)
{
    waitq_wake(&container_of(t, struct owner_call, timer)->paused);
}

static void pause_call(struct owner_call *o)
{
    struct env *env = o->call.c->env;

    if (env_now(env) > o->began_at + PATIENCE_NS) {
        call_finish(&o->call, -TC_E_AGAIN);
        return;
    }
    call_wait(&o->call, &o->paused);
    env_timer_set(env, &o->timer, env_now(env) + POLL_NS);
}

static void proceed(struct owner_call *o, enum owner_step step)
{
    o->step = step;
    call_wake(&o->call);
}

/* Returns true if the reply has ended the call, or has made it start again. */
static bool has_failed(struct owner_call *o, int status)
{
    o->call.busy = false;
    if (!o->call.answered && (status == -TC_E_CHANGED || status == -TC_E_FENCED)) {
        o->step = LOOK;
        pause_call(o);
    } else if (status < 0 || o->call.answered) {
        call_finish(&o->call, status);
    } else {
        return false;
    }
    return true;
}

/* ---- the record ---- */

static void looked(struct rpc *r, int status, const void *reply)
{
    struct owner_call *o = r->arg;
    const struct owner_res *res = reply;
    const bool shares = o->req.op == OWNER_SHARE;

    if (has_failed(o, status))
        return;
    o->req.serial = res->serial;
    o->fenced = res->fenced;
    o->progress = (struct evict_progress){0};
    o->session = 0;
    if (res->fenced && o->req.in_use)
        call_finish(&o->call, -TC_E_ROFS);
    else if (shares ? res->state == OWNER_NONE && !res->fenced && !o->has_revoked : res->mine && res->state == OWNER_HELD && o->req.in_use)
        call_finish(&o->call, 0);
    else if (res->mine) /* The new serial number voids a release that is still on its way. */
        proceed(o, res->fenced ? SETTLE : ACQUIRE);
    else
        proceed(o, res->state == OWNER_HELD || (res->state == OWNER_RELEASED && !shares) ? REVOKE : DRAIN);
}

static void changed(struct rpc *r, int status, const void *reply TC_UNUSED)
{
    struct owner_call *o = r->arg;

    if (has_failed(o, status))
        return;
    if (o->step == ACQUIRE) {
        call_finish(&o->call, 0);
        return;
    }
    o->has_revoked = true;
    proceed(o, LOOK);
}

static void drained(struct rpc *r, int status, const void *reply)
{
    struct owner_call *o = r->arg;
    const struct evict_progress *now = reply, was = o->progress;

    if (has_failed(o, status))
        return;
    o->progress = *now;
    if (now->stage == EVICT_DONE)
        proceed(o, o->fenced && TC_RULE(OWNER_FORGETS) ? SETTLE : ACQUIRE);
    else if (now->stage == was.stage && now->at_session == was.at_session && now->at_file == was.at_file)
        pause_call(o);
    else
        proceed(o, DRAIN);
}

/* ---- what is left of this client's earlier ownership ---- */

static void cursor_set(struct owner_call *o, struct inode *i)
{
    if (i)
        inode_pin(i);
    if (o->cursor)
        inode_unpin(o->call.c, o->cursor);
    o->cursor = i;
}

/* Waits for the changes that have been issued so far, because the claim would let them through. */
static void settle(struct owner_call *o)
{
    struct tc_client *c = o->call.c;

    if (o->session != c->link.session) {
        o->session = c->link.session;
        o->last_seq = c->link.next_seq - 1;
        o->last_op = c->writeback ? writeback_next_op(c) - 1 : 0;
    }
    if (!o->session || c->link.watermark < o->last_seq || c->link.settled < o->last_op) {
        pause_call(o);
        return;
    }
    cursor_set(o, c->inodes);
    proceed(o, FORGET);
}

static bool has_remnants(const struct inode *i)
{
    return i->files || i->x || i->saved || i->locks || i->unheard || i->times_lost || i->lost.unreported ||
           i->write_error || i->write_refused;
}

/* The errors that no program has collected belong to the former users of the tree, and must not reach the next ones. */
static void forget_remnants(struct tc_client *c, struct inode *i)
{
    inode_pin(i);
    for (struct tc_file *f = i->files; f; f = f->next) {
        if ((f->flags & TC_OPEN_WRITE) || f->n_lockers)
            file_fails(f, -TC_E_IO, true);
    }
    outside_void_stores(c, i);
    lease_lost(c, i, -TC_E_IO);
    lost_lease_discard(c, i, -TC_E_ROFS);
    if (i->locks) /* The servers no longer honor its lock delegation. */
        c->lock_hooks->recalled(c, i->ino);
    i->unheard = i->write_error = 0;
    discards_disown(i);
    i->write_refused = false;
    (void)writeback_take_loss(c, i);
    if (i->dir)
        i->dir->bulk.lost_below = false;
    inode_unpin(c, i);
}

static void sorted(struct rpc *r, int status, const void *reply)
{
    struct owner_call *o = r->arg;
    const struct owner_res *res = reply;

    if (has_failed(o, status == 0 && res->serial != o->req.serial ? -TC_E_CHANGED : status))
        return;
    for (uint32_t k = 0; k < res->inodes.n; k++) {
        struct inode *i = inode_find(r->c, res->inodes.items[k].ino);

        if (i)
            forget_remnants(r->c, i);
    }
    proceed(o, o->cursor ? FORGET : ACQUIRE);
}

/* Only the leader knows which inodes are in the tree. Returns the number of those in o->inodes that it is asked about next. */
static uint32_t collect(struct owner_call *o)
{
    struct inode *i = o->cursor;
    uint32_t n = 0;

    for (unsigned seen = 0; i && seen < SCAN_INODES && n < OWNER_INODES_MAX; seen++, i = i->hh.next) {
        if (has_remnants(i) && !ino_is_view(i->ino))
            o->inodes[n++].ino = i->ino;
    }
    cursor_set(o, i);
    return n;
}

/* ---- the call ---- */

bool tc_owners_unsupported(struct tc_client *c)
{
    return session_valid(&c->link) && c->link.level < LEVEL_BOUNDED;
}

static void owner_tick(struct tc_call *call)
{
    struct owner_call *o = container_of(call, struct owner_call, call);
    struct owner_get_req get = {.ino = o->req.ino, .inodes.items = o->inodes};
    struct owner_drain_req drain = {.ino = o->req.ino, .has_progress = true, .progress = o->progress};
    struct owner_req change = o->req;

    if (tc_owners_unsupported(call->c)) {
        if (call->c->link.alive_sent > o->began_at) {
            call_finish(call, -TC_E_VERSION);
            return;
        }
        session_look(&call->c->link); /* The level may have been raised since the last keepalive (PROTOCOL 22.4). */
        pause_call(o);
        return;
    }
    call->busy = o->step != SETTLE;
    switch (o->step) {
    case LOOK:
        RPC(call->c, MSG_OWNER_GET, RPC_READ, owner_get_req, &get, owner_res, looked, o);
        break;
    case DRAIN:
        RPC(call->c, MSG_OWNER_DRAIN, RPC_READ, owner_drain_req, &drain, evict_progress, drained, o);
        break;
    case SETTLE:
        settle(o);
        break;
    case FORGET:
        get.inodes.n = collect(o);
        RPC(call->c, MSG_OWNER_GET, RPC_READ, owner_get_req, &get, owner_res, sorted, o);
        break;
    case REVOKE:
    case ACQUIRE:
        change.op = o->step == REVOKE ? OWNER_REVOKE : change.op;
        RPC(call->c, MSG_OWNER, RPC_MUTATION, owner_req, &change, empty_msg, changed, o);
        break;
    }
}

static void owner_fini(struct tc_call *call)
{
    struct owner_call *o = container_of(call, struct owner_call, call);

    env_timer_cancel(call->c->env, &o->timer);
    cursor_set(o, NULL);
    free(o->name);
    free(o->note);
}

struct tc_call *tc_owner_acquire(struct tc_client *c, const struct owner_req *req, tc_status_fn *fn, void *arg)
{
    static const struct call_kind kind = {
        .size = sizeof(struct owner_call), .tick = owner_tick, .answer = status_answer, .fini = owner_fini};
    struct tc_call *call = call_new(&c->calls, &kind, arg);
    struct owner_call *o = container_of(call, struct owner_call, call);

    ASSERT(req->op == OWNER_CLAIM || req->op == OWNER_SHARE);
    call->fn.status = fn;
    o->name = tc_asprintf("%.*s", (int)req->name.n, req->name.n ? req->name.p : "");
    o->note = tc_asprintf("%.*s", (int)req->note.n, req->note.n ? req->note.p : "");
    o->req = (struct owner_req){
        .op = req->op, .ino = req->ino, .name = wire_str_of(o->name), .note = wire_str_of(o->note), .in_use = req->in_use};
    o->began_at = env_now(c->env);
    o->timer.fn = resume;
    return call_start(call);
}
