/* SPDX-License-Identifier: Apache-2.0 */
/* Checks the invariants of a mount's operations. The modules with private state check their own (common/base/invariant.h). */
#include "common/base/invariant.h"
#include "fuse/pages/pinned_pages.h"
#include "fuse/takeover/requests.h"

static bool is_among(const struct fop *op, const struct fop *list)
{
    while (list && list != op)
        list = list->io_next;
    return list != NULL;
}

static const char *op_violation(const struct tc_mount *m, const struct fop *op)
{
    const struct fuse_inode_io *io;

    HASH_FIND(hh, m->io, &op->ino, sizeof(op->ino), io);
    REQUIRE(op->m == m && IMPLIES(op->state, op->free_state));
    /* An invalidation that did not know of a transfer could wait for its pages for ever. */
    REQUIRE(op->kind == FOP_PLAIN || (io && is_among(op, op->kind == FOP_GETATTR ? io->attrs : io->ops)));
    return NULL;
}

/* Whatever waits here must have something to wait for. */
static const char *io_violation(const struct tc_mount *m, const struct fuse_inode_io *io)
{
    bool writes = false, held = false;

    REQUIRE(io->m == m && !io->busy && io->refilled.n <= RANGES_MAX);
    REQUIRE(io->ops || io->invals || io->attrs || io->queued || env_timer_armed(&m->io_timer));
    for (const struct fop *op = io->ops; op; op = op->io_next) {
        REQUIRE(op->ino == io->ino && (op->kind == FOP_READ || op->kind == FOP_WRITE));
        REQUIRE(IMPLIES(op->held, op->kind == FOP_READ && op->go && !op->call));
        writes = writes || op->kind == FOP_WRITE;
        held = held || op->held;
    }
    REQUIRE(IMPLIES(held, writes));
    for (const struct fop *op = io->attrs; op; op = op->io_next)
        REQUIRE(op->ino == io->ino && op->kind == FOP_GETATTR && op->seq <= (op->io_next ? op->io_next->seq - 1 : io->attr_seq));
    for (const struct fop *op = io->waiting; op; op = op->wait_next)
        REQUIRE(op->answer && io->attrs && io->attrs->seq <= op->seq);
    return NULL;
}

static const char *early_violation(const struct tc_mount *m)
{
    unsigned unanswered = 0, acknowledged = 0, queued = 0;

    for (const struct pending_request *t = m->early; t; t = t->next) {
        unanswered += !t->acknowledged;
        acknowledged += t->acknowledged;
    }
    for (const struct fuse_inode_io *io = m->io; io; io = io->hh.next)
        queued += io->queued;
    REQUIRE(unanswered == m->n_early && acknowledged == queued);
    REQUIRE(IMPLIES(m->early_truncations, m->early));
    return NULL;
}

const char *mount_violation(const struct tc_mount *m)
{
    for (const struct fop *op = m->ops; op; op = op->next)
        REQUIRE_ALL_OF(op_violation(m, op));
    for (const struct fuse_inode_io *io = m->io; io; io = io->hh.next)
        REQUIRE_ALL_OF(io_violation(m, io));
    REQUIRE_ALL_OF(early_violation(m));
    REQUIRE_ALL_OF(requests_violation(m));
    REQUIRE_ALL_OF(invalidations_violation(m));
    return pinned_violation(m);
}
