/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements server_resend.h. Other clients may hold leases on the inodes of a resent operation, so a batch that begins with one waits for
 * their recall. The state machine applies only that one resent operation, and hands the rest of the batch back (fsm_resend.h).
 *
 * The sender's remaining leases can end only after its log has been applied, so the batch must not wait for any request that may be waiting
 * for those. It therefore takes the head of the queues, and holds back every request in them that is not yet proposed.
 */
#include "meta/sharing/server_resend.h"

#include <stdio.h>

#include "common/base/test_rules.h"
#include "common/base/text.h"
#include "meta/fsm/fsm_resend.h"

static_assert(RESEND_INOS <= LEASE_OP_INOS, "a resent operation joins the queues of all its inodes");

bool resend_begin(struct meta_op *op)
{
    struct meta_server *s = op->s;

    op->n_inos = fsm_resend_recalls(s->fsm, op->msg, op->inos);
    if (op->n_inos == 0)
        return false;
    op->batch_flags = BATCH_RECALLED;
    for (unsigned k = 0; k < op->n_inos; k++)
        lease_op_add(&op->lease, op->inos[k], LEASE_MODE_EXCLUSIVE);
    lease_op_bypass(s->lead->leases, &op->lease);
    resend_ready(op);
    return true;
}

static bool is_held_by_another(const struct meta_op *op, uint64_t ino, struct fsm_lease *ret_lease)
{
    return fsm_lease(op->s->fsm, ino, ret_lease) && ret_lease->session != op->session;
}

/* Whether another session holds the write lease on @ino, and its own log is waiting here, so that the two could wait for each other. */
static bool holder_is_resending(const struct meta_op *op, uint64_t ino)
{
    const struct meta_op *batch;
    struct fsm_lease lease;

    if (!is_held_by_another(op, ino, &lease) || lease.dead)
        return false;
    batch = op_find(op->s, lease.session | STREAM_KEY, fsm_stream_next(op->s->fsm, lease.session));
    return batch && batch->batch_flags && batch->lease.waits;
}

void resend_ready(struct meta_op *op)
{
    struct meta_server *s = op->s;

    if (op->proposed)
        return;
    if (s->lead->grace || snapshot_holds(op)) { /* The client tries again. */
        op_reply(op, -TC_E_BACKPRESSURE, slice_of(NULL, 0));
        op_free(op);
        return;
    }
    for (unsigned k = 0; k < op->n_inos; k++)
        op->batch_flags |= holder_is_resending(op, op->inos[k]) ? BATCH_DEADLOCK : 0;
    for (unsigned k = 0; k < op->n_inos && !(op->batch_flags & BATCH_DEADLOCK); k++) {
        if (!op->told && TC_RULE(RESEND_RECALL))
            lease_recall_s(s->lead->leases, &op->lease, op->inos[k], op->session, RECALL_ALL, wire_str_of(""), env_now(s->env));
        if (is_held_by_another(op, op->inos[k], &(struct fsm_lease){0}))
            (void)op_wait_x(op, op->inos[k], RECALL_ALL);
    }
    op->told = true;
    if (op->lease.waits)
        server_turn(s);
    else
        op_propose(op);
}

/* The names of a request that was held back may now refer to other inodes, so it must resolve them and recall their leases again. */
static void recall_again(struct lease_op *held)
{
    struct meta_op *op = container_of(held, struct meta_op, lease);

    if (op->kind == OP_MUTATION && !op->proposed)
        op->told = false;
}

void resend_applied(const struct meta_op *op)
{
    struct meta_session *x = lead_session(op->s, op->session);

    if (x) /* Its other leases are returned at the end of the log. */
        lease_progress(&x->lease, env_now(op->s->env));
    lease_op_visit_begun(&op->lease, recall_again);
}

static const char *operation_name(uint32_t type)
{
    switch (type) {
    case MSG_MAKE:
        return "create";
    case MSG_LINK:
        return "link";
    case MSG_UNLINK:
        return "delete";
    case MSG_RENAME:
        return "rename";
    default:
        return "attribute change";
    }
}

void losses_report(struct meta_server *s, const struct stream_req *req)
{
    const uint32_t named = MIN(req->lost.n, STREAM_LOST_MAX);
    char *text = NULL;
    size_t len = 0;
    FILE *out;

    if (named == 0)
        return;
    out = open_memstream(&text, &len);
    ASSERT(out);
    (void)fprintf(out, "lost %llu acknowledged metadata operation%s", (unsigned long long)req->n_lost, req->n_lost == 1 ? "" : "s");
    for (uint32_t k = 0; k < named; k++) {
        const struct lost_op *lost = &req->lost.items[k];
        char *path = path_quoted(s, lost->ino, lost->name);

        (void)fprintf(out, "%s %s of %s", k ? "," : ":", operation_name(lost->type), path);
        free(path);
    }
    (void)fclose(out);
    LOG_WARN("meta", "a client has lost acknowledged operations", "session=%llu %s", (unsigned long long)req->ctx.session, text);
    event_client(s, req->ctx.session, text);
    free(text);
}
