/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Open files: open and close, and what each operation through one needs of it.
 *
 * A file (struct tc_file) is one open file description of the caller. It pins its inode and carries the error
 * of data that was lost after write() had returned: reported once, by the next fsync or flush.
 */
#include "client/inodes/discards.h"
#include "client/inodes/kernel_size.h"
#include "client/clock.h"
#include "client/ops/ops.h"

void tc_dir_open(struct tc_client *c, uint64_t ino)
{
    c->counts.ops[MOUNT_OP_OPENDIR]++;
    inode_opened(inode_get(c, ino));
}

void tc_dir_close(struct tc_client *c, uint64_t ino)
{
    struct inode *i = inode_find(c, ino);

    ASSERT(i);
    inode_closed(c, i);
}

static struct tc_file *file_new(struct tc_client *c, struct inode *i, uint32_t flags)
{
    struct tc_file *f = tc_calloc(1, sizeof(*f));

    f->ino = i;
    f->flags = flags;
    f->refs = 1;
    f->error = i->unheard;
    inode_opened(i);
    DL_APPEND(i->files, f);
    outside_file_opened(f);
    kernel_size_follow(c, i); /* the file may have grown since the kernel looked it up */
    return f;
}

int file_error(struct tc_file *f)
{
    int error = f->error;

    f->told_discard = discards_has(f->ino) ? error : 0;
    if (!error)
        return 0;
    f->error = 0;
    takeover_save_errors(f);
    if (!f->whole_mount)
        discards_told(f->ino);
    if (!discards_has(f->ino))
        f->ino->unheard = 0;
    return error;
}

bool file_refuses(struct tc_call *call)
{
    if (!call->file || !call->file->failed)
        return false;
    discards_told(call->file->ino);
    call_finish(call, -TC_E_IO);
    return true;
}

bool lost_lock_refuses(struct tc_call *call)
{
    const struct tc_file *f = call->c->link.fenced ? NULL : call->ino->files; /* A fenced client reports ROFS instead. */

    while (f && !f->lock_lost)
        f = f->next;
    if (f)
        call_finish(call, -TC_E_IO);
    return f != NULL;
}

struct tc_file *file_ref(struct tc_file *f)
{
    f->refs++;
    return f;
}

void file_unref(struct tc_client *c, struct tc_file *f)
{
    struct inode *i = f->ino;

    ASSERT(f->refs > 0);
    if (--f->refs > 0)
        return;
    takeover_file_closed(c, f);
    kernel_size_unfollow(c, f);
    outside_file_closed(f);
    readahead_close(c, f);
    DL_DELETE(i->files, f);
    takeover_save_size(i);
    free(f->lockers);
    free(f);
    if (i->locks && i->locks->owes)
        locks_file_closed(i);
    inode_closed(c, i);
}

void call_pin(struct tc_call *call, struct inode *i)
{
    ASSERT(!call->ino);
    inode_pin(i);
    call->ino = i;
}

void call_file(struct tc_call *call, struct tc_file *f)
{
    call->file = file_ref(f);
    call_pin(call, f->ino);
}

void call_unpin(struct tc_call *call)
{
    if (call->file)
        file_unref(call->c, TAKE(call->file));
    if (call->ino)
        inode_unpin(call->c, TAKE(call->ino));
}

struct tc_file *tc_file_new(struct tc_client *c, uint64_t ino, uint32_t flags)
{
    return file_new(c, inode_get(c, ino), flags);
}

uint32_t tc_file_flags(const struct tc_file *f)
{
    return f->flags;
}

void tc_file_mapped(struct tc_file *f)
{
    f->mapped = true;
}

void tc_release(struct tc_client *c, struct tc_file *f)
{
    c->counts.ops[MOUNT_OP_RELEASE]++;
    if (f->lock_lost) { /* Calls may still refer to it. */
        f->lock_lost = false;
        takeover_save_errors(f);
    }
    locks_release(c, f);
    truncate_on_close(c, f);
    file_unref(c, f);
}

/* ---- open ------------------------------------------------------------------------------------------------------- */

struct open_call {
    struct entry_call e;
    uint32_t flags; /* enum tc_open_flags */
    struct tc_file **ret_file;
};

/* This only reports the error early. The leader, whose horizon may be behind the clock, refuses the write lease (PROTOCOL 21.1). */
static bool is_locked(struct tc_client *c, const struct attr *a)
{
    return (a->lock & RETAIN_LEGAL_HOLD) || (a->retain_until && a->retain_until > tc_client_time(c));
}

static void open_tick(struct tc_call *call)
{
    struct open_call *o = container_of(call, struct open_call, e.call);
    struct inode *i = call->ino;

    if ((ino_is_view(i->ino) || session_reads_only(&call->c->link)) && (o->flags & TC_OPEN_WRITE)) {
        call_finish(call, -TC_E_ROFS);
        return;
    }
    if (call->c->leave.asked && (o->flags & TC_OPEN_WRITE)) { /* A new shared mapping would miss the final flush. */
        call_finish(call, -TC_E_NOTCONN);
        return;
    }
    if (lease_need_s(call, i) || ((o->flags & TC_OPEN_WRITE) && loss_refuses(call)))
        return;
    if (ino_is_view(i->ino) && (!i->attr.below || !i->attr.file)) { /* what would be asked of the stores? */
        call_finish(call, -TC_E_BAD_MESSAGE);
        return;
    }
    if ((o->flags & TC_OPEN_WRITE) && is_locked(call->c, &i->attr)) {
        call_finish(call, -TC_E_PERM);
        return;
    }
    if (call->answered) { /* nobody would release it */
        call_finish(call, 0);
        return;
    }
    *o->ret_file = file_new(call->c, i, o->flags);
    inode_entry(i, &o->e.entry);
    call_finish(call, 0);
}

static void open_truncated(void *arg, int status, const struct tc_entry *e TC_UNUSED)
{
    struct open_call *o = arg;

    o->e.call.busy = false;
    if (status != 0)
        call_finish(&o->e.call, status);
    else
        open_tick(&o->e.call);
}

static const struct call_kind open_kind = {
    .size = sizeof(struct open_call), .op = MOUNT_OP_OPEN, .tick = open_tick, .answer = entry_answer, .fini = entry_fini};

static struct tc_call *open_start(struct tc_client *c, uint64_t ino, uint32_t flags, const uint32_t *uid, struct tc_file **ret_file,
                                  tc_entry_fn *fn, void *arg)
{
    struct tc_call *call = call_op(&c->calls, &open_kind, arg);
    struct open_call *o = container_of(call, struct open_call, e.call);

    call->fn.entry = fn;
    o->flags = flags;
    o->ret_file = ret_file;
    call_pin(call, inode_get(c, ino));
    if (flags & TC_OPEN_TRUNC) {
        call->busy = true;
        truncate_to_open(c, ino, uid, open_truncated, o);
        return call;
    }
    return call_start(call);
}

struct tc_call *tc_open(struct tc_client *c, uint64_t ino, uint32_t flags, struct tc_file **ret_file, tc_entry_fn *fn, void *arg)
{
    return open_start(c, ino, flags, NULL, ret_file, fn, arg);
}

struct tc_call *tc_open_as(struct tc_client *c, uint64_t ino, uint32_t flags, uint32_t uid, struct tc_file **ret_file, tc_entry_fn *fn,
                           void *arg)
{
    return open_start(c, ino, flags, uid == UINT32_MAX ? NULL : &uid, ret_file, fn, arg);
}
