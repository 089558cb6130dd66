/* SPDX-License-Identifier: Apache-2.0 */
/* fallocate extends a file, punches holes or zeroes a range. It checks that the space is free, but allocates none. */
#include "client/inodes/kernel_size.h"
#include "client/ops/write_int.h"

#include <sys/stat.h>

#define LARGEST_PAGE (64U << 10)

struct fallocate_call {
    struct writer w;
    uint32_t mode; /* enum tc_fallocate_mode */
    uint64_t off, len;
    bool room_asked; /* The free space has been checked. */
    struct tc_call *check; /* tc_check_space(), until it has answered */
    struct reservation_wait reach;
};

static void fallocate_tick(struct tc_call *call);

static void room_told(void *arg, int status)
{
    struct tc_call *call = arg;

    container_of(call, struct fallocate_call, w.call)->check = NULL;
    if (call->finished)
        return;
    if (status == -TC_E_NOSPC)
        call_finish(call, status);
    else
        fallocate_tick(call);
}

/* Programs that ask for space want to know early whether it is there. Returns true if the call has to wait for that check. */
static bool no_room(struct fallocate_call *f)
{
    struct tc_call *call = &f->w.call;
    struct attr attr;

    inode_attr(call->ino, &attr);
    if ((f->mode & TC_FALLOC_PUNCH) || f->len <= attr.blocks * BLOCK_SIZE || call->entered || f->room_asked)
        return false;
    f->room_asked = true;
    f->check = tc_check_space(call->c, 0, f->len - attr.blocks * BLOCK_SIZE, room_told, call);
    return true;
}

static void fallocate_tick(struct tc_call *call)
{
    struct fallocate_call *f = container_of(call, struct fallocate_call, w.call);
    struct tc_client *c = call->c;
    struct inode *i = call->ino;
    bool zero = f->mode & (TC_FALLOC_PUNCH | TC_FALLOC_ZERO);
    bool keep = f->mode & (TC_FALLOC_KEEP_SIZE | TC_FALLOC_PUNCH);
    uint64_t end = f->off + f->len, block, n;

    if (file_refuses(call))
        return;
    if (no_room(f) || write_enter(&f->w) || (!keep && reservation_waits(call, &f->reach, end)) || write_kill_priv(&f->w))
        return;
    /* A range that reaches the end of the file covers the whole last block, which becomes a hole too. */
    n = end < i->x->rec->size ? end : (i->x->rec->size + BLOCK_SIZE - 1) & ~(uint64_t)(BLOCK_SIZE - 1);
    if (zero && f->off < i->x->rec->size) {
        if (dirty_needs(i, f->off, (size_t)(n - f->off), &block)) {
            if (!map_wait(&call->c->link, call, i->barrier))
                block_fetch(call, i, block);
            return;
        }
        dirty_write(c, i, NULL, 0, (size_t)(n - f->off), f->off);
        takeover_save_write(c, i, NULL, 0, n - f->off, f->off);
        if (i->kernel_pages && (f->off | end) % LARGEST_PAGE != 0) /* The kernel keeps a page that the range covers only in part. */
            outside_hole(i, f->off, n);
        call->file->dirtied = true;
    }
    i->x->rec->seq++; /* No block may follow, and only a later version replaces a time that utimes has set (PROTOCOL 9.1). */
    if (size_bounds_now(&i->kernel.size).min < i->x->rec->size) /* The update that this needs must not be skipped. */
        kernel_size_extending(i, keep ? 0 : end);
    else
        kernel_size_extended(i, keep ? 0 : end);
    write_changed(c, i, keep ? 0 : end);
    call_finish(call, 0);
}

static void fallocate_fini(struct tc_call *call)
{
    struct fallocate_call *f = container_of(call, struct fallocate_call, w.call);

    if (f->check) {
        f->check->fn.status = NULL;
        tc_client_cancel(call->c, f->check);
    }
    reservation_wait_end(call->c, &f->reach);
    call_unpin(call);
}

static const struct call_kind fallocate_kind = {
    .size = sizeof(struct fallocate_call), .op = MOUNT_OP_FALLOCATE, .tick = fallocate_tick, .answer = status_answer,
    .leave = writer_leave, .fini = fallocate_fini};

bool tc_file_setgid(const struct tc_file *f, uint32_t *ret_gid)
{
    *ret_gid = f->ino->attr.gid;
    return f->ino->attr.mode & S_ISGID;
}

struct tc_call *tc_fallocate(struct tc_client *c, struct tc_file *file, uint32_t mode, uint64_t off, uint64_t len,
                             tc_status_fn *fn, void *arg)
{
    struct tc_call *call = call_op(&c->calls, &fallocate_kind, arg);
    struct fallocate_call *f = container_of(call, struct fallocate_call, w.call);

    call->fn.status = fn;
    call_file(call, file);
    f->mode = mode;
    f->off = off;
    f->len = len;
    f->w.kill_priv = mode & TC_FALLOC_KILL_PRIV;
    f->w.kill_sgid = mode & TC_FALLOC_KILL_SGID;
    if (len == 0 || off + len < off)
        call_finish(call, -TC_E_INVAL);
    else if (off + len > FILE_SIZE_MAX)
        call_finish(call, -TC_E_FBIG);
    else
        return call_start(call);
    return call;
}
