/* SPDX-License-Identifier: Apache-2.0 */
/* Implements write_origin.h. */
#include "fuse/caller/write_origin.h"

#include <linux/capability.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "fuse/caller/proc.h"
#include "fuse/caller/system_call.h"

#define ASK_LATER_NS (NS_PER_MS / 50) /* for a caller that is about to sleep; it grows with each attempt */
#define WAITS_MAX 1000u               /* about 10 s in total */

struct truncate {
    struct setattr_req set;
    tc_entry_fn *done;
};

static void size_lowered(void *arg TC_UNUSED, int status TC_UNUSED)
{
}

/* The client has raised a size that was too small. The kernel accepts a smaller one only after the reply. */
static void undo_ended(void *arg, int status, const struct tc_entry *e)
{
    struct fop *op = arg;
    struct tc_client *client = op->m->client;
    uint64_t ino = op->ino;
    bool too_large = status == -TC_E_IO && !tc_size_only_grows(op->file);

    ((const struct truncate *)op->state)->done(op, status, e);
    if (too_large)
        (void)tc_size_update(client, ino, TC_OPEN_WRITE, size_lowered, NULL);
}

/*
 * Only the system call reveals a write that failed before the kernel sent it, for example with EFAULT. io_uring leaves truncations to its
 * workers, so the thread that submits can only be writing. A worker has no system call, but it writes far more often than it truncates.
 */
static void truncate_decide(struct env_timer *timer)
{
    struct fop *op = container_of(timer, struct fop, timer);
    const struct truncate *t = op->state;
    enum system_call_kind call = system_call_of(op->tid).kind;

    if (call == SYSCALL_RUNNING && ++op->waits < WAITS_MAX)
        env_timer_set(op->m->env, timer, env_now(op->m->env) + op->waits * ASK_LATER_NS);
    else if (call == SYSCALL_TRUNCATE)
        op->call = tc_file_setattr(op->m->client, op->file, &t->set, t->done, op);
    else if (call == SYSCALL_WRITE || call == SYSCALL_APPEND || call == SYSCALL_SUBMIT)
        op->call = tc_undo_write(op->m->client, op->file, &t->set, undo_ended, op);
    else
        op->call = tc_truncate_unseen(op->m->client, op->file, &t->set, call == SYSCALL_WORKER, undo_ended, op);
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

bool write_origin_is_hidden(const struct fop *op)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct caps[_LINUX_CAPABILITY_U32S_3];

    return !op->tid || syscall(SYS_capget, &header, caps) < 0 || !(caps[0].effective & (1U << CAP_SYS_PTRACE));
}

enum tc_write_origin write_origin(void *fop)
{
    const struct fop *op = fop;
    struct system_call call = system_call_of(op->tid);
    uint64_t ino;

    switch (call.kind) {
    case SYSCALL_UNKNOWN:
        return TC_ORIGIN_UNKNOWN;
    case SYSCALL_RUNNING:
        return TC_ORIGIN_PENDING;
    case SYSCALL_WORKER:
    case SYSCALL_SUBMIT:
        return TC_ORIGIN_ASYNC;
    case SYSCALL_APPEND: /* A direct write may be asynchronous, and its thread may be appending to another file by now. */
        ino = op->paged ? op->ino : proc_descriptor_inode(op->tid, call.fd);
        return ino == op->ino ? TC_ORIGIN_APPEND : ino ? TC_ORIGIN_PLAIN : TC_ORIGIN_UNKNOWN;
    default:
        return TC_ORIGIN_PLAIN;
    }
}
