/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader's part in moving a directory to its next owner (PROTOCOL 22.3). It judges whether the owner is alive, and ends the leases of
 * the former one. The claiming client drives these steps and holds their progress, so any leader can continue them.
 */
#include "common/base/test_rules.h"
#include "common/base/work.h"
#include "meta/clients/server_clients.h"
#include "meta/fsm/fsm_evict.h"
#include "meta/owners/owners.h"

#define LEASES_PER_REQUEST 128u

/* ---- OWNER ---- */

/* Whether the leader hears from a session through which @client can write. */
static bool is_alive(struct meta_server *s, uint64_t client)
{
    for (uint64_t id = 0; (id = fsm_client_session_next(s->fsm, client, id));) {
        const struct meta_session *x = lead_session(s, id);

        if (x && !x->fenced && !session_silent(s, x))
            return true;
    }
    return false;
}

static int revoke_check(struct meta_server *s, const struct owner_req *req)
{
    struct fsm_owner now;
    const int r = fsm_owner(s->fsm, req->ctx.session, req->ino, &s->arena, &now);

    if (r < 0 || now.res.serial != req->serial)
        return r < 0 ? r : -TC_E_CHANGED;
    if (now.res.state != OWNER_HELD)
        return 0;
    if (is_alive(s, now.owner))
        return -TC_E_BUSY;
    event_client(s, req->ctx.session, "is taking over a volume whose owner has stopped responding");
    return 0;
}

bool owner_refuses(struct meta_server *s, const struct request *q)
{
    const struct owner_req *req = q->msg;
    int r;

    if (q->type != MSG_OWNER)
        return false;
    r = fsm_level(s->fsm) < LEVEL_BOUNDED ? -TC_E_VERSION : 0; /* Starting a pod must not prevent the rollback of an upgrade. */
    if (r == 0 && req->op == OWNER_REVOKE)
        r = revoke_check(s, req);
    if (r < 0)
        server_reply(s, q->peer, q->id, q->type, r, NULL, NULL);
    return r < 0;
}

/* ---- OWNER_GET ---- */

void owner_get_request(struct meta_server *s, const struct request *q)
{
    const struct owner_get_req *req = q->msg;
    struct owner_inode fenced[OWNER_INODES_MAX];
    struct fsm_owner now = {0};
    uint64_t ino = req->ino;
    int r = req->inodes.n > OWNER_INODES_MAX ? -TC_E_LIMIT : 0;

    if (!session_of(s, q))
        return;
    if (r == 0 && req->next)
        r = fsm_owned_next(s->fsm, req->ctx.session, req->after, &ino);
    if (r == 0)
        r = fsm_owner(s->fsm, req->ctx.session, ino, &s->arena, &now);
    now.res.inodes.items = fenced;
    for (uint32_t i = 0; r >= 0 && i < req->inodes.n; i++) {
        r = fsm_owner_claim_frees(s->fsm, req->ctx.session, ino, req->inodes.items[i].ino);
        if (r > 0)
            fenced[now.res.inodes.n++] = req->inodes.items[i];
    }
    server_reply(s, q->peer, q->id, q->type, MIN(r, 0), r < 0 ? NULL : &owner_res_schema, r < 0 ? NULL : &now.res);
}

/* ---- OWNER_DRAIN ---- */

/* Recalls the lease on @ino if @session has it and may not keep it. Returns 1 if so, and otherwise 0 or an error. */
static int recall_if_fenced(struct meta_server *s, uint64_t session, uint64_t ino)
{
    struct fsm_lease lease;
    const int r = fsm_owner_fences(s->fsm, session, ino);

    work_count(WORK_ITEMS, 1);
    if (r <= 0 || !fsm_lease(s->fsm, ino, &lease) || lease.dead || lease.session != session)
        return MIN(r, 0);
    x_downgrade(s, NULL, ino, &lease);
    server_turn(s);
    return 1;
}

/*
 * Returns whether some have yet to end. Nothing that is done under them takes effect, so one that is missed here only makes its holder
 * learn of the refusal at the next fsync instead of at once.
 */
static bool delegations_remain(struct meta_server *s, const struct meta_session *x)
{
    const struct work_budget budget = work_budget();
    bool any = false;

    for (const struct lease_ref *r = x->lease.dir_refs; r && work_left(&budget); r = r->dnext)
        any = recall_if_fenced(s, x->lease.id, lease_ref_ino(r)) > 0 || any;
    return any;
}

/* Advances @p over the write leases of @client. It gets no new ones in the tree, so one pass is enough. */
static int end_leases(struct meta_server *s, uint64_t client, struct evict_progress *p)
{
    const uint64_t session = TC_RULE(OWNER_LEASES) ? fsm_client_session_next(s->fsm, client, p->at_session) : 0;
    uint64_t inos[LEASES_PER_REQUEST];
    bool waits = false;
    uint32_t n;

    if (!session) {
        *p = (struct evict_progress){.stage = EVICT_NODES, .barrier = fsm_map_epoch(s->fsm)};
        return 0;
    }
    p->at_file = p->session == session ? p->at_file : 0;
    p->session = session;
    n = fsm_leases_of(s->fsm, session, p->at_file, inos, LEASES_PER_REQUEST);
    for (uint32_t i = 0; i < n; i++) {
        const int r = recall_if_fenced(s, session, inos[i]);

        if (r < 0)
            return r;
        waits = waits || r > 0;
        p->at_file = waits ? p->at_file : inos[i];
    }
    if (!waits && n < LEASES_PER_REQUEST && !delegations_remain(s, lead_session(s, session)))
        p->at_session = session;
    return 0;
}

void owner_drain_request(struct meta_server *s, const struct request *q)
{
    const struct owner_drain_req *req = q->msg;
    struct evict_progress p = req->progress;
    struct fsm_owner now;
    int r;

    if (!session_of(s, q))
        return;
    r = fsm_owner(s->fsm, req->ctx.session, req->ino, &s->arena, &now);
    if (r == 0 && !now.latest_former)
        p.stage = EVICT_DONE;
    else if (r == 0)
        r = p.stage == EVICT_SESSION ? end_leases(s, now.latest_former, &p) : late_writes_fence(s, req->ino, &p);
    server_reply(s, q->peer, q->id, q->type, r, &evict_progress_schema, &p);
}
