/* SPDX-License-Identifier: Apache-2.0 */
/* The leader's part in retention locks: queries, the recalls before a lock, the write-once queue and the status (PROTOCOL 21). */
#include <inttypes.h>

#include "common/base/units.h"
#include "meta/jobs/job.h"
#include "meta/retention/retention.h"
#include "meta/server/server_expiry.h"
#include "meta/server/server_internal.h"
#include "meta/versions/versions.h"

uint64_t server_lock_horizon(struct meta_server *s)
{
    uint64_t now = expiry_view(s).now; /* This also updates `seen_at`. */

    return MIN(now, fsm_lock_horizon(s->fsm) + expiry_credit(env_now(s->env) - s->expiry.seen_at));
}

void retention_policy_request(struct meta_server *s, const struct request *q)
{
    int r = level_ask(s, LEVEL_BOUNDED);

    if (r < 0)
        server_reply(s, q->peer, q->id, q->type, r, NULL, NULL);
    else
        proposal_forward(s, &s->lead->settings, CMD_RETENTION_POLICY, q, NULL);
}

void retention_get_request(struct meta_server *s, const struct request *q)
{
    struct retention_res res;
    int r;

    if (!session_of(s, q))
        return;
    r = fsm_retention_get(s->fsm, ((const struct retention_get_req *)q->msg)->ino, server_lock_horizon(s), &res);
    server_reply(s, q->peer, q->id, q->type, r, r < 0 ? NULL : &retention_res_schema, r < 0 ? NULL : &res);
}

/* ---- RETENTION ---- */

/* Below the feature level there is no protected tree, and only a permitted request for one raises it. */
static int level_refusal(struct meta_server *s, const struct retention_req *req)
{
    if (req->op != RETENTION_WRITE_ONCE || !req->mode)
        return -TC_E_NOLCK;
    return req->uid == 0 && retention_may_govern(s->fsm, req->ctx.session) ? level_ask(s, LEVEL_BOUNDED) : -TC_E_ACCES;
}

bool retention_refuses(struct meta_server *s, const struct request *q)
{
    const int r = q->type == MSG_RETENTION && fsm_level(s->fsm) < LEVEL_BOUNDED ? level_refusal(s, q->msg) : 0;

    if (r < 0)
        server_reply(s, q->peer, q->id, q->type, r == -TC_E_AGAIN ? -TC_E_BACKPRESSURE : r, NULL, NULL);
    return r < 0;
}

/* @op waits for the recall, unless it is NULL. */
static void recall_delegation(struct meta_server *s, struct meta_op *op, uint64_t ino)
{
    const uint64_t dir = fsm_retention_delegation(s->fsm, ino);
    struct fsm_lease lease;

    if (dir && fsm_lease(s->fsm, dir, &lease)) {
        x_downgrade(s, op, dir, &lease);
        server_turn(s);
    }
}

/* The operation has no session, so this recalls the sender's leases too. */
void retention_waits(struct meta_op *op)
{
    const struct retention_req *req = op->msg;

    op_recall_all(op, req->ino);
    recall_delegation(op->s, op, req->ino);
    if (req->op == RETENTION_WRITE_ONCE)
        op_recall_delegations_once(op, req->ino);
}

/* ---- write-once directories ---- */

struct due_items {
    struct cmd_write_once cmd;
    uint64_t dues[LEASE_OP_INOS], inos[LEASE_OP_INOS];
};

static bool due_find(struct meta_server *s, struct due_items *out)
{
    out->cmd = (struct cmd_write_once){.dues.items = out->dues, .inos.items = out->inos};
    fsm_write_once_due(s->fsm, server_lock_horizon(s), LEASE_OP_INOS, &out->cmd);
    return out->cmd.inos.n > 0;
}

/* Clients return an idle write lease by themselves, but one that is suspended would keep its file unlocked indefinitely. */
static void recall_from_silent(struct meta_server *s, uint64_t ino)
{
    struct fsm_lease lease;
    const struct meta_session *x = fsm_lease(s->fsm, ino, &lease) ? lead_session(s, lease.session) : NULL;

    if (x && session_silent(s, x)) {
        x_downgrade(s, NULL, ino, &lease);
        server_turn(s);
    }
}

static void write_once_run(struct fiber *f, struct meta_server *s, void *arg TC_UNUSED)
{
    struct due_items due;

    while (job_pause(f, 0) == 0 && due_find(s, &due)) {
        for (uint32_t i = 0; i < due.cmd.inos.n; i++) {
            recall_delegation(s, NULL, due.inos[i]);
            recall_from_silent(s, due.inos[i]);
        }
        if (job_propose_change(f, CMD_WRITE_ONCE, &cmd_write_once_schema, &due.cmd, due.inos, due.cmd.inos.n) < 0)
            return;
    }
}

void write_once_tick(struct meta_server *s)
{
    struct due_items due;

    if (fsm_level(s->fsm) >= LEVEL_BOUNDED && !s->lead->write_once && !s->lead->grace && due_find(s, &due))
        (void)job_start(s, &s->lead->write_once, write_once_run, NULL); /* or with the next tick */
}

/* ---- status ---- */

void retention_status(struct meta_server *s, struct meta_status *d)
{
    const uint64_t horizon = server_lock_horizon(s), linked = fsm_locks_status(s->fsm, horizon, &d->locks);
    const size_t first = d->problems.n;

    d->locks.delay_s = (MAX(server_time(s), horizon) - horizon) / NS_PER_S;
    if (linked)
        (void)problem_add(d, PROBLEM_LOCK_BLOCKED, 0, "hard links keep %" PRIu64 " file%s in write-once directories from being locked",
                          linked, plural(linked));
    versions_status(s, d);
    d->locks.problems = problems_from(&d->problems, first);
}
