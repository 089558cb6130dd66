/* SPDX-License-Identifier: Apache-2.0 */
/* Implements write_origin.h. */
#include "fuse/write_origin.h"

#include "fuse/proc.h"
#include "fuse/system_call.h"

#define ASK_LATER_NS (NS_PER_MS / 50) /* for a caller that is about to sleep; it grows with each attempt */
#define WAITS_MAX 1000u               /* about 10 s in total */

struct truncate {
    struct setattr_req set;
    tc_entry_fn *done;
};

/*
 * Only the system call reveals a write that failed before the kernel sent it, for example with EFAULT. A worker of io_uring has none, but
 * it writes far more often than it truncates.
 */
static bool is_undo(const struct fop *op, uint64_t size, enum system_call_kind call)
{
    if (call == SYSCALL_TRUNCATE)
        return false;
    /* io_uring leaves truncations to its workers, so the thread that submits can only be writing. */
    if (call == SYSCALL_WRITE || call == SYSCALL_APPEND || call == SYSCALL_SUBMIT)
        return true;
    return tc_may_undo_write(op->file, size) || (call == SYSCALL_WORKER && tc_may_be_kernel_size(op->file, size));
}

static void truncate_decide(struct env_timer *timer)
{
    struct fop *op = container_of(timer, struct fop, timer);
    const struct truncate *t = op->state;
    enum system_call_kind call = system_call_of(op->tid).kind;

    if (call == SYSCALL_RUNNING && ++op->waits < WAITS_MAX)
        env_timer_set(op->m->env, timer, env_now(op->m->env) + op->waits * ASK_LATER_NS);
    else if (is_undo(op, t->set.size, call))
        op->call = tc_undo_write(op->m->client, op->file, &t->set, t->done, op);
    else
        op->call = tc_file_setattr(op->m->client, op->file, &t->set, t->done, op);
}

static void truncate_ask_again(struct env_timer *timer)
{
    struct fop *op = container_of(timer, struct fop, timer);

    tc_on_behalf(op->m->client, op->request);
    truncate_decide(timer);
    tc_on_behalf(op->m->client, 0);
}

void truncate_or_undo(struct fop *op, const struct setattr_req *set, tc_entry_fn *done)
{
    struct truncate *t = op->state = tc_malloc(sizeof(*t));

    *t = (struct truncate){.set = *set, .done = done};
    op->free_state = free;
    op->timer.fn = truncate_ask_again;
    truncate_decide(&op->timer);
}

enum tc_write_origin write_origin(void *fop)
{
    const struct fop *op = fop;
    struct system_call call = system_call_of(op->tid);

    switch (call.kind) {
    case SYSCALL_RUNNING:
        return TC_ORIGIN_PENDING;
    case SYSCALL_WORKER:
    case SYSCALL_SUBMIT:
        return TC_ORIGIN_ASYNC;
    case SYSCALL_APPEND: /* A direct write may be asynchronous, and its thread may be appending to another file by now. */
        return op->paged || proc_descriptor_inode(op->tid, call.fd) == op->ino ? TC_ORIGIN_APPEND : TC_ORIGIN_PLAIN;
    default:
        return TC_ORIGIN_PLAIN;
    }
}
