/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Orders the READs that fill the kernel's page cache against concurrent WRITEs to the same pages (docs/internals/FUSE.md 3.1).
 *
 * The kernel copies a write into its pages and unlocks them before the WRITE is answered, and even before it is sent. Such a page may be
 * dropped and read again at any time. The result of that READ stays in the cache, so it must include the WRITE's data. There are three
 * cases:
 *
 *  - A READ that arrives while a WRITE to its pages is unanswered is held until that WRITE has been answered.
 *  - A READ that is in progress when the WRITE arrives is repeated after it. It cannot be older than the write() call, which would have
 *    waited for the page.
 *  - A READ may be answered before the WRITE arrives. That requires the page to be dropped between write() and WRITE, which is a long time
 *    only if the writer is not scheduled. The ranges that were read since the last invalidation are therefore remembered for REMEMBER_NS,
 *    and a WRITE to such a range invalidates its pages once more before it is answered.
 *
 * No recall of a lease waits for a READ that is held, because invalidations skip its pages and it has not started a call in the client.
 *
 * After a truncate, read_order_truncated() cancels the READs beyond the new size and tells the client that size. This file also has the
 * helpers for page ranges (pages_around(), ranges_add()).
 */
#include "fuse/fuse_internal.h"

#include <unistd.h>

#define REMEMBER_NS (2 * NS_PER_S)

struct range pages_around(uint64_t off, uint64_t len)
{
    uint64_t mask = (uint64_t)sysconf(_SC_PAGESIZE) - 1;

    return (struct range){off & ~mask, len > UINT64_MAX - off - mask ? UINT64_MAX : (off + len + mask) & ~mask};
}

struct range pages_of(const struct fop *op)
{
    return pages_around(op->off, op->len);
}

static bool overlap(struct range a, struct range b)
{
    return a.start < b.end && b.start < a.end;
}

void ranges_add(struct ranges *rs, struct range r)
{
    if (rs->n < RANGES_MAX) {
        rs->r[rs->n++] = r;
        return;
    }
    /* There are too many ranges, so they are merged into one. */
    for (unsigned i = 0; i < rs->n; i++) {
        r.start = MIN(r.start, rs->r[i].start);
        r.end = MAX(r.end, rs->r[i].end);
    }
    rs->r[0] = r;
    rs->n = 1;
}

/* ---- ranges that were read since the last invalidation ---- */

bool read_order_tracks_refills(const struct fuse_inode_io *io)
{
    return io->dropped_at && env_now(io->m->env) < io->dropped_at + REMEMBER_NS;
}

void read_order_invalidating(struct fuse_inode_io *io, struct range r)
{
    io->dropped_at = env_now(io->m->env);
    for (unsigned i = io->refilled.n; i-- > 0;) {
        if (io->refilled.r[i].start >= r.start && io->refilled.r[i].end <= r.end)
            io->refilled.r[i] = io->refilled.r[--io->refilled.n];
    }
}

static bool was_refilled(const struct fuse_inode_io *io, struct range r)
{
    for (unsigned i = 0; read_order_tracks_refills(io) && i < io->refilled.n; i++) {
        if (overlap(io->refilled.r[i], r))
            return true;
    }
    return false;
}

/* ---- READs and WRITEs in flight ---- */

static bool write_over(const struct fuse_inode_io *io, struct range r)
{
    const struct fop *op;

    DL_FOREACH2(io->ops, op, io_next)
    {
        if (op->kind == FOP_WRITE && overlap(pages_of(op), r))
            return true;
    }
    return false;
}

bool read_order_wait(struct fop *op, void (*go)(struct fop *op))
{
    struct fuse_inode_io *io;

    HASH_FIND(hh, op->m->io, &op->ino, sizeof(op->ino), io);
    ASSERT(io && op->kind == FOP_READ);
    op->overtaken = false;
    op->held = write_over(io, pages_of(op));
    op->go = go;
    return op->held;
}

void read_order_began(struct fuse_inode_io *io, struct fop *op)
{
    struct fop *r;

    if (op->kind != FOP_WRITE)
        return;
    op->refilled = may_block_pages(op) && was_refilled(io, pages_around(op->zeroed, op->off + op->len - op->zeroed));
    DL_FOREACH2(io->ops, r, io_next)
    {
        if (r->kind == FOP_READ && overlap(pages_of(r), pages_of(op)))
            r->overtaken = true;
    }
}

void read_order_ended(struct fuse_inode_io *io, struct fop *op)
{
    struct fop *r;

    if (op->kind == FOP_READ) {
        if (read_order_tracks_refills(io))
            ranges_add(&io->refilled, pages_of(op));
        return;
    }
    DL_FOREACH2(io->ops, r, io_next)
    {
        if (r->held && !write_over(io, pages_of(r))) {
            r->held = false;
            r->go(r);
        }
    }
}

void read_order_truncated(struct tc_mount *m, uint64_t ino, uint64_t size)
{
    struct fuse_inode_io *io;
    struct fop *op;

    tc_size_truncated(m->client, ino, size);
    HASH_FIND(hh, m->io, &ino, sizeof(ino), io);
    if (!io)
        return;
    DL_FOREACH2(io->ops, op, io_next)
    {
        if (op->kind != FOP_READ || op->off < size || !op->call || op->cut)
            continue;
        op->cut = true;
        tc_client_cancel(m->client, op->call);
    }
}
