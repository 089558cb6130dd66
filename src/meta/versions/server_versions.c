/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader's part in versioned directories (PROTOCOL 20). It recalls the leases that keep a file from becoming a version, answers
 * listings, and looks out for older gateways, whose uploads would get no versions.
 */
#include "meta/server/server_internal.h"
#include "meta/versions/protected_tree.h"
#include "meta/versions/versions.h"

/* Finds an active gateway that does not support the feature level @level. Gateways of all releases are named HOST:gateway:ADDRESS. */
static int old_gateway(struct meta_server *s, uint32_t level, struct fsm_session *out)
{
    int r = 0;

    for (const struct meta_session *x = s->lead->sessions; x; x = x->hh.next) {
        if (x->level >= level || session_silent(s, x) || !fsm_session(s->fsm, x->lease.id, out) || !out->client ||
            !strstr(out->client, ":gateway:"))
            continue;
        if (x->level > LEVEL_SLEEP)
            return -TC_E_OPNOTSUPP;
        r = -TC_E_AGAIN; /* Its next keepalive will tell. */
    }
    return r;
}

static int refusal(struct meta_server *s, const struct versioning_req *req)
{
    uint32_t other, mode;
    uint64_t ino;

    if (req->op == VERSIONING_SET) {
        int r = old_gateway(s, LEVEL_BOUNDED, &(struct fsm_session){0});

        return r < 0 ? r : level_ask(s, LEVEL_BOUNDED);
    }
    if (fsm_level(s->fsm) < (req->op == VERSIONING_KEEP ? LEVEL_POSIX : LEVEL_BOUNDED))
        return -TC_E_VERSION;
    if (req->op == VERSIONING_RESTORE && !replica_has_room(s->replica, &other))
        return -TC_E_NOSPC;
    /* Without a quota, nothing else limits the markers of keys that do not exist. */
    if (req->op == VERSIONING_DELETE && !replica_has_room(s->replica, &other) && fsm_dentry(s->fsm, req->dir, req->name, &ino, &mode) < 0)
        return -TC_E_NOSPC;
    return 0;
}

bool versioning_refuses(struct meta_server *s, const struct request *q)
{
    const int r = q->type == MSG_VERSIONING ? refusal(s, q->msg) : 0;

    if (r < 0)
        server_reply(s, q->peer, q->id, q->type, r == -TC_E_AGAIN ? -TC_E_BACKPRESSURE : r, NULL, NULL);
    return r < 0;
}

/* The operation has no session, so this recalls the sender's leases too. */
void versioning_waits(struct meta_op *op)
{
    const struct versioning_req *req = op->msg;
    uint64_t dir;

    if (req->op == VERSIONING_SET) {
        op_recall_all(op, req->bucket);
        op_recall_delegations_once(op, req->bucket);
        return;
    }
    for (unsigned i = 0; i < ARRAY_SIZE(op->named); i++) {
        if (op->named[i] && i == 0 && (req->op == VERSIONING_PUT || req->op == VERSIONING_KEEP)) /* Its attributes change. */
            op_recall_all(op, op->named[i]);
        else if (op->named[i])
            (void)op_wait_x(op, op->named[i], RECALL_ALL);
    }
    dir = fsm_versioning_delegation(op->s->fsm, req);
    if (dir)
        (void)op_wait_x(op, dir, RECALL_DOWNGRADE);
}

/* Returns who has sent the unlink or rename @op, or NULL. */
static const struct deleter *sender_of(const struct meta_op *op)
{
    const struct unlink_req *unlink = op->msg;
    const struct rename_req *rename = op->msg;

    if (op->type == MSG_UNLINK)
        return unlink->has_deleter ? &unlink->deleter : NULL;
    return op->type == MSG_RENAME && rename->has_deleter ? &rename->deleter : NULL;
}

/* A gateway, whose users have names, gives up its own write lease too. */
void versions_recall(struct meta_op *op)
{
    const struct deleter *by = sender_of(op);
    struct fsm_lease f;

    for (unsigned i = 0; i < ARRAY_SIZE(op->named); i++) {
        const bool is_deleted = op->type != MSG_RENAME || i == 1;

        if (!op->named[i] || !fsm_lease(op->s->fsm, op->named[i], &f) ||
            !fsm_would_be_version(op->s->fsm, op->named[i], is_deleted ? by : NULL))
            continue;
        if (by && by->user.n && f.session == op->session)
            x_recall(op->s, op, op->named[i], &f, RECALL_ALL);
        else
            (void)op_wait_x(op, op->named[i], RECALL_ALL);
    }
}

void version_list_request(struct meta_server *s, const struct request *q)
{
    struct version_list_res res;
    int r;

    if (!session_of(s, q))
        return;
    r = fsm_version_list(s->fsm, q->msg, &s->arena, &res);
    server_reply(s, q->peer, q->id, q->type, r, r < 0 ? NULL : &version_list_res_schema, r < 0 ? NULL : &res);
}

void versions_status(struct meta_server *s, struct meta_status *d)
{
    struct status_problem *p;
    struct fsm_session gateway;

    if (old_gateway(s, LEVEL_BOUNDED, &gateway) == -TC_E_OPNOTSUPP && fsm_has_versioned_trees(s->fsm))
        p = problem_add(d, PROBLEM_CLIENT_OLD_VERSION, 0, "uploads through %s get no versions and no locks, because it runs an older "
                        "release", gateway.client);
    else if (fsm_level(s->fsm) >= LEVEL_POSIX && old_gateway(s, LEVEL_POSIX, &gateway) == -TC_E_OPNOTSUPP)
        p = problem_add(d, PROBLEM_CLIENT_OLD_VERSION, 0, "%s runs an older release, so it can publish restored S3 objects, and newer "
                        "gateways disable the bucket settings that it changes", gateway.client);
    else
        return;
    p->cure = "upgrade or stop the gateway";
    p->subject.name = status_client_name(d, &gateway);
    p->severity = SEVERITY_WARNING;
}
