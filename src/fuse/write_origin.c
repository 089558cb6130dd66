/* SPDX-License-Identifier: Apache-2.0 */
/* Implements write_origin.h. */
#include "fuse/write_origin.h"

#include <sys/syscall.h>
#include <sys/uio.h>

#include "fuse/system_call.h"

#define ASK_LATER_NS (NS_PER_MS / 50) /* for a caller that is about to sleep; it grows with each attempt */
#define WAITS_MAX 1000u               /* about 10 s in total */

struct truncate {
    struct setattr_req set;
    tc_entry_fn *done;
};

/* io_uring leaves truncations to its workers, so the thread that submits can only be writing. */
static bool is_write(long number)
{
    static const long writes[] = {SYS_write,    SYS_writev, SYS_pwrite64,        SYS_pwritev,   SYS_pwritev2,
                                  SYS_sendfile, SYS_splice, SYS_copy_file_range, SYS_io_submit, SYS_io_uring_enter};

    for (size_t n = 0; n < ARRAY_SIZE(writes); n++) {
        if (number == writes[n])
            return true;
    }
    return false;
}

/*
 * Only the system call reveals a write that failed before the kernel sent it, for example with EFAULT. A worker of io_uring has none, but
 * it writes far more often than it truncates.
 */
static bool is_undo(const struct fop *op, uint64_t size, enum system_call_state state, const struct system_call *call)
{
    if (state == SYSCALL_KNOWN && (call->number == SYS_ftruncate || is_write(call->number)))
        return call->number != SYS_ftruncate;
    return tc_may_undo_write(op->file, size) || (state == SYSCALL_WORKER && tc_may_be_kernel_size(op->file, size));
}

static void truncate_decide(struct env_timer *timer)
{
    struct fop *op = container_of(timer, struct fop, timer);
    const struct truncate *t = op->state;
    struct system_call call;
    enum system_call_state state = system_call_of(op->tid, &call);

    if (state == SYSCALL_RUNNING && ++op->waits < WAITS_MAX)
        env_timer_set(op->m->env, timer, env_now(op->m->env) + op->waits * ASK_LATER_NS);
    else if (is_undo(op, t->set.size, state, &call))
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
    struct system_call call;

    switch (system_call_of(op->tid, &call)) {
    case SYSCALL_UNKNOWN:
        return TC_ORIGIN_PLAIN;
    case SYSCALL_RUNNING:
        return TC_ORIGIN_PENDING;
    case SYSCALL_WORKER:
        return TC_ORIGIN_ASYNC;
    case SYSCALL_KNOWN:
        break;
    }
    if (call.number == SYS_io_submit || call.number == SYS_io_uring_enter)
        return TC_ORIGIN_ASYNC;
    if (call.number != SYS_pwritev2 || !(call.args[5] & RWF_APPEND))
        return TC_ORIGIN_PLAIN;
    /* A direct write may be asynchronous, and its thread may be appending to another file by now. */
    return op->paged || descriptor_inode(op->tid, (int)call.args[0]) == op->ino ? TC_ORIGIN_APPEND : TC_ORIGIN_PLAIN;
}
