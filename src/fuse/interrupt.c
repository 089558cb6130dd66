/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Interrupts: killed yes, EINTR no (docs/internals/FUSE.md 2). The kernel sends one INTERRUPT for the first signal of any
 * kind; a call of a local filesystem would ignore all but a fatal one. What tells is SIGKILL among the pending
 * signals of the thread, which the kernel sets for every signal that will end it. So an interrupted request is
 * looked at now and every 50 ms until it is answered. A lock that is waited for is given up for any signal, as locally.
 * What cannot be seen of a caller, as from within a container, is not known: its call goes on until it is answered.
 */
#include "fuse/fuse_internal.h"

#include "fuse/caller/proc.h"

#define INTERRUPT_LOOK_EVERY (50 * NS_PER_MS)

/* Runs inside fuse_session_process_buf(), under the request's lock: only note it. */
void fop_on_interrupt(fuse_req_t req TC_UNUSED, void *arg)
{
    struct fop *op = arg;

    op->interrupted = true;
    if (op->m->client)
        tc_client_counts(op->m->client)->ops[MOUNT_OP_INTERRUPT]++;
    env_timer_set(op->m->env, &op->m->interrupt_timer, env_now(op->m->env));
}

void interrupt_tick(struct env_timer *t)
{
    struct tc_mount *m = container_of(t, struct tc_mount, interrupt_timer);
    struct fop *op, *tmp;
    bool again = presession_interrupts(m);

    DL_FOREACH_SAFE(m->ops, op, tmp)
    {
        if (!op->interrupted)
            continue;
        if (op->call && (op->any_signal || proc_is_dying(op->tid))) {
            op->interrupted = false; /* once */
            tc_client_cancel(m->client, op->call);
        } else if (op->held && proc_is_dying(op->tid)) {
            fuse_reply_err(op->req, EINTR);
            fop_end(op);
        } else {
            again = true;
        }
    }
    if (again)
        env_timer_set(m->env, t, env_now(m->env) + INTERRUPT_LOOK_EVERY);
}
