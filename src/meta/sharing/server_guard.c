/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Evaluates permission guards at the leader (see server_guard.h, and namespace/guard.h for the rules). A guard is compared with the applied
 * state, which is valid only because no change of the names or the owner involved is in the log at that moment.
 */
#include "meta/sharing/server_guard.h"

#include "common/base/test_rules.h"
#include "namespace/guard.h"

#define GUARD_OF(request) (((const struct request *)op->msg)->has_guard ? &((const struct request *)op->msg)->guard : NULL)

static const struct guard *guard_of(const struct meta_op *op)
{
    switch (op->type) {
    case MSG_UNLINK:
        return GUARD_OF(unlink_req);
    case MSG_RENAME:
        return GUARD_OF(rename_req);
    case MSG_SETATTR:
        return GUARD_OF(setattr_req);
    case MSG_SETXATTR:
        return GUARD_OF(setxattr_req);
    case MSG_REMOVEXATTR:
        return GUARD_OF(removexattr_req);
    default:
        return NULL;
    }
}

static bool changes_owner(const struct lease_op *ahead, const struct lease_op *waiting TC_UNUSED)
{
    const struct meta_op *op = container_of(ahead, struct meta_op, lease);

    return op->type == MSG_SETATTR && (((const struct setattr_req *)op->msg)->mask & (SET_UID | SET_GID));
}

bool guard_waits(const struct meta_op *op)
{
    return guard_of(op) && lease_op_clashes(&op->lease, changes_owner) && TC_RULE(GUARD_QUEUED);
}

/* If an operand is missing, the state machine reports that. */
static bool operand_load(struct meta_op *op, uint64_t ino, struct ns_inode *ret)
{
    struct attr a;

    if (!ino || fsm_getattr(op->s->fsm, op->session, ino, &op->s->arena, &a) < 0)
        return false;
    *ret = guard_operand(&a);
    return true;
}

/* A truncation that undoes a failed write is valid only under the write lease that it was checked under (PROTOCOL 5.8). */
static bool epoch_differs(struct meta_op *op)
{
    const struct setattr_req *m = op->msg;
    struct attr a;

    return op->type == MSG_SETATTR && m->if_epoch && fsm_getattr(op->s->fsm, op->session, m->ino, &op->s->arena, &a) == 0 &&
           a.epoch != m->if_epoch;
}

bool guard_refuses(struct meta_op *op)
{
    const struct guard *g = guard_of(op);
    struct ns_inode dir, inode;
    struct ns_operands o;
    uint32_t flags;

    if (epoch_differs(op))
        return true;
    if (!g || !TC_RULE(GUARD))
        return false;
    o = ns_op_find(op->type)->operands(op->msg);
    if (o.has_ino)
        return operand_load(op, o.ino, &inode) && !guard_covers_inode(g, &inode, op->type == MSG_SETATTR ? op->msg : NULL);
    flags = op->type == MSG_RENAME ? ((const struct rename_req *)op->msg)->flags : 0;
    if ((flags & RENAME_FLAG_NOREPLACE) && op->named[1])
        return false; /* It fails with EXIST. */
    for (unsigned i = 0; i < o.n_names; i++) {
        bool reparents = rename_reparents(o.names[0].dir, o.names[o.n_names - 1].dir, flags, i);

        if (operand_load(op, op->named[i], &inode) && operand_load(op, o.names[i].dir, &dir) &&
            !guard_covers_name(g, i, &(struct ns_entry){.dir = &dir, .inode = &inode}, reparents))
            return true;
    }
    return false;
}
