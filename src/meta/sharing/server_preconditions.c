/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Evaluates the preconditions of mutations (server_preconditions.h) against the applied state. The leader's queues make that atomic: no
 * other change of the names or the owner involved, and no grant of a write lease to another session, is in the log at that moment.
 *
 * From LEVEL_EXPECT on, expectations are left to the state machine. Below that level it must ignore them, as older servers do.
 */
#include "meta/sharing/server_preconditions.h"

#include "common/base/test_rules.h"
#include "namespace/expect.h"
#include "namespace/guard.h"

/* Whatever a request does not have is NULL or 0. */
struct preconditions {
    const struct expected *expected[2]; /* in the order of op->named */
    const struct guard *guard;
    uint64_t epoch;
};

#define OPTIONAL(request, field) (((const struct request *)op->msg)->has_##field ? &((const struct request *)op->msg)->field : NULL)

static struct preconditions preconditions_of(const struct meta_op *op)
{
    switch (op->type) {
    case MSG_UNLINK:
        return (struct preconditions){.expected = {OPTIONAL(unlink_req, expect)}, .guard = OPTIONAL(unlink_req, guard)};
    case MSG_RENAME:
        return (struct preconditions){.expected = {OPTIONAL(rename_req, expect), OPTIONAL(rename_req, expect_new)},
                                      .guard = OPTIONAL(rename_req, guard)};
    case MSG_TRASH:
        return (struct preconditions){
            .expected = {((const struct trash_req *)op->msg)->op == TRASH_DROP ? OPTIONAL(trash_req, expect) : NULL}};
    case MSG_SETATTR:
        return (struct preconditions){.guard = OPTIONAL(setattr_req, guard), .epoch = ((const struct setattr_req *)op->msg)->if_epoch};
    case MSG_SETXATTR:
        return (struct preconditions){.guard = OPTIONAL(setxattr_req, guard)};
    case MSG_REMOVEXATTR:
        return (struct preconditions){.guard = OPTIONAL(removexattr_req, guard)};
    default:
        return (struct preconditions){0};
    }
}

static bool changes_owner(const struct lease_op *ahead, const struct lease_op *waiting TC_UNUSED)
{
    const struct meta_op *op = container_of(ahead, struct meta_op, lease);

    return op->type == MSG_SETATTR && (((const struct setattr_req *)op->msg)->mask & (SET_UID | SET_GID));
}

bool preconditions_wait(const struct meta_op *op)
{
    return preconditions_of(op).guard && lease_op_clashes(&op->lease, changes_owner) && TC_RULE(GUARD_QUEUED);
}

/* op_wait_dirs() has already recalled the delegations of directories. */
void preconditions_recall(struct meta_op *op)
{
    const struct preconditions p = preconditions_of(op);
    struct fsm_lease f;

    for (unsigned i = 0; i < ARRAY_SIZE(p.expected) && TC_RULE(EXPECT_RECALL); i++) {
        if (p.expected[i] && op->named[i] && fsm_lease(op->s->fsm, op->named[i], &f) && !f.dir)
            x_downgrade(op->s, op, op->named[i], &f);
    }
}

static bool attr_load(struct meta_op *op, uint64_t ino, struct attr *out)
{
    return ino && fsm_getattr(op->s->fsm, op->session, ino, &op->s->arena, out) == 0;
}

static bool expectation_fails(struct meta_op *op, const struct expected *e, uint64_t ino)
{
    struct attr a;

    if (!e || fsm_level(op->s->fsm) >= LEVEL_EXPECT || !TC_RULE(EXPECT_LEADER))
        return false;
    if (!op->named[0])
        return false; /* The state machine answers NOENT. */
    return !expected_holds(e, attr_load(op, ino, &a) ? &a : NULL);
}

static bool epoch_differs(struct meta_op *op, uint64_t epoch)
{
    struct attr a;

    return epoch && attr_load(op, ns_op_find(op->type)->operands(op->msg).ino, &a) && a.epoch != epoch;
}

/* If an operand is missing, the state machine reports that. */
static bool operand_load(struct meta_op *op, uint64_t ino, struct ns_inode *ret)
{
    struct attr a;

    if (!attr_load(op, ino, &a))
        return false;
    *ret = guard_operand(&a);
    return true;
}

static bool guard_fails(struct meta_op *op, const struct guard *g)
{
    struct ns_inode dir, inode;
    struct ns_operands o;
    uint32_t flags;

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

bool preconditions_fail(struct meta_op *op)
{
    const struct preconditions p = preconditions_of(op);

    return expectation_fails(op, p.expected[0], op->named[0]) || expectation_fails(op, p.expected[1], op->named[1]) ||
           epoch_differs(op, p.epoch) || guard_fails(op, p.guard);
}
