/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Conditional renames and unlinks at the leader (PROTOCOL 9.6).
 *
 * The holder of a write lease may have modified a file without telling the state machine, so the leader recalls the lease before it
 * proposes. From LEVEL_EXPECT on the state machine evaluates the condition. Below that level it must ignore the condition, as older
 * servers do, and the leader evaluates it instead. Its queues make that atomic: no other change of the name, and no grant of a write
 * lease to another session, is in the log at that moment.
 */
#include "meta/sharing/server_expect.h"

#include "common/base/test_rules.h"
#include "namespace/expect.h"

/* The conditions of @op, in the order of op->named. Returns whether there is any. */
static bool conditions_of(const struct meta_op *op, const struct expected *ret[2])
{
    ret[0] = ret[1] = NULL;
    if (op->type == MSG_UNLINK) {
        const struct unlink_req *m = op->msg;

        ret[0] = m->has_expect ? &m->expect : NULL;
    } else if (op->type == MSG_RENAME) {
        const struct rename_req *m = op->msg;

        ret[0] = m->has_expect ? &m->expect : NULL;
        ret[1] = m->has_expect_new ? &m->expect_new : NULL;
    } else if (op->type == MSG_TRASH) {
        const struct trash_req *m = op->msg;

        ret[0] = m->has_expect && m->op == TRASH_DROP ? &m->expect : NULL;
    }
    return ret[0] || ret[1];
}

void expect_waits(struct meta_op *op)
{
    const struct expected *e[2];
    struct fsm_lease f;

    if (!conditions_of(op, e) || !TC_RULE(EXPECT_RECALL))
        return;
    for (unsigned i = 0; i < ARRAY_SIZE(e); i++) {
        if (e[i] && op->named[i] && fsm_lease(op->s->fsm, op->named[i], &f) && !f.dir) /* op_wait_dirs() has recalled directories */
            x_downgrade(op->s, op, op->named[i], &f);
    }
}

bool expect_refuses(struct meta_op *op)
{
    struct meta_server *s = op->s;
    const struct expected *e[2];
    struct attr a;

    if (!conditions_of(op, e) || fsm_level(s->fsm) >= LEVEL_EXPECT || !TC_RULE(EXPECT_LEADER))
        return false;
    if (!op->named[0])
        return false; /* the state machine answers NOENT */
    for (unsigned i = 0; i < ARRAY_SIZE(e); i++) {
        if (e[i] && !expected_holds(e[i], op->named[i] && fsm_getattr(s->fsm, op->session, op->named[i], &s->arena, &a) == 0 ? &a : NULL))
            return true;
    }
    return false;
}
