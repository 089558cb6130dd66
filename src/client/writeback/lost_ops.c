/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Handles metadata operations that were acknowledged locally but will never be applied (PROTOCOL 11.9). If another client has contradicted
 * one, it is lost with the operations that depend on it. A former owner loses only the skipped one (22.2). The whole rest of the write-back
 * log (writeback.h) is lost if the session has ended, or if the servers are too old to accept resent operations.
 *
 * The loss is never silent. It is logged and recorded in an event, and the cached state of the affected inodes is dropped. Open files whose
 * create was lost fail permanently. The next fsync reports EIO, as do the other affected open files, and each affected directory at its
 * next change or fsync. The client then returns all its delegations.
 */
#include "client/writeback/writeback_internal.h"

#include "common/base/log.h"
#include "common/base/test_rules.h"
#include "namespace/ops.h"

#include <sys/stat.h>

/* Drops the cached state of @i, which shows a lost operation, so that the leader's next reply counts as newer. */
static void forget(struct tc_client *c, struct inode *i)
{
    i->min_change = i->made_change = i->killed_change = i->caps_change = 0;
    i->attr.change = 0;
    inode_drop_attr(i);
    if (S_ISDIR(i->attr.mode))
        dir_drop(c, i);
}

static void tell_directory(struct tc_client *c, struct inode *d)
{
    loss_set(c, &d->lost, d->ino);
    d->times_lost++;
}

/* Queues the error for the application. After a takeover the file type may be unknown, and both ways of reporting are then used. */
static void tell(struct tc_client *c, struct inode *i)
{
    if (S_ISDIR(i->attr.mode) || !i->attr.mode)
        tell_directory(c, i);
    if (!S_ISDIR(i->attr.mode))
        files_error(i, -TC_E_IO, false);
}

/* A file whose attributes were changed is seldom open, so its directory @d reports the loss too, as does an fsync of those above. */
static void tell_ancestors(struct tc_client *c, struct inode *d)
{
    tell_directory(c, d);
    d = delegation_parent(c, d);
    for (unsigned up = 0; d && up < BULK_DEPTH_MAX; up++, d = delegation_parent(c, d)) {
        dir_of(d)->bulk.lost_below = true;
        d->times_lost++;
    }
}

/* The create of @i was lost, so the inode will never exist. */
static void unmake(struct tc_client *c, struct inode *i)
{
    struct tc_file *f;

    i->making = i->commit_late = false;
    DL_FOREACH(i->files, f)
    file_fails(f, -TC_E_IO, true);
    delegation_forget(c, i);
    if (i->x)
        lease_lost(c, i, -TC_E_IO);
    else
        lease_set_held(i, LEASE_ENDED, 0);
    waitq_wake(&i->wq);
    waitq_wake(&i->io_wq);
}

/* The names point into the log. */
static struct ns_operands record_operands(const struct writeback_record *r)
{
    struct wire_arena arena = {0};
    struct ns_operands o = {0};
    union ns_writeback_req req;

    if (ns_writeback_decode(r->type, slice_of(r->body, (size_t)r->len), &arena, &req) == 0)
        o = ns_op_find(r->type)->operands(&req);
    wire_arena_fini(&arena);
    return o;
}

static void report_add(struct loss_report *report, const struct writeback_record *r)
{
    const struct ns_operands o = record_operands(r);
    const uint32_t len = MIN(o.names[0].name.n, (uint32_t)NAME_LEN_MAX);
    const uint64_t k = report->n++;

    if (k >= STREAM_LOST_MAX)
        return;
    report->ops[k] = (struct lost_op){.type = r->type, .ino = o.n_names ? o.names[0].dir : o.ino, .name.n = len};
    if (len)
        memcpy(report->names[k], o.names[0].name.p, len);
}

/* One event covers all the operations that were pending at a loss, so it waits until those are settled. */
void writeback_report_losses(struct writeback *s, struct stream_req *req)
{
    s->tell = s->report.n > 0 && (req->first < s->lost_to || s->again);
    if (s->tell || s->report.n == 0)
        return;
    s->reported = s->report;
    s->report.n = 0;
    req->n_lost = s->reported.n;
    req->lost.items = s->reported.ops;
    req->lost.n = (uint32_t)MIN(req->n_lost, STREAM_LOST_MAX);
    for (uint32_t k = 0; k < req->lost.n; k++)
        s->reported.ops[k].name.p = s->reported.names[k];
}

static void record_lose(struct tc_client *c, const struct writeback_record *r)
{
    struct writeback *s = c->writeback;
    bool changes = r->type != STREAM_OP_END; /* An END is not an application's operation. */

    s->tell = true;
    if (changes) {
        s->losses++;
        c->stats.errors++;
        report_add(&s->report, r);
    }
    for (unsigned k = 0; k < WRITEBACK_TOUCHED && r->touched[k]; k++) {
        struct inode *i = inode_find(c, r->touched[k]);

        ASSERT(i);
        inode_pin(i);
        forget(c, i);
        if (changes)
            tell(c, i);
        if (r->number == i->restricted_by)
            restriction_lost(c, i);
        if (r->type == MSG_SETATTR && r->ino)
            tell_ancestors(c, inode_get(c, r->ino));
        if (i->making && r->type == MSG_MAKE && r->ino == i->ino)
            unmake(c, i);
        if (!changes && i->own == OWN_ENDED) { /* The END will be logged again. */
            lease_set_own(i, OWN_HELD);
            s->n_own++;
            DL_APPEND2(s->own, i, delegation.prev, delegation.next);
        }
        inode_unpin(c, i);
    }
}

void writeback_skip(struct tc_client *c, const struct writeback_record *r)
{
    LOG_ERR("client", "an asynchronous metadata operation was lost, because another client has taken over its volume", "type=%s dir=%lu",
            msg_name(r->type), (unsigned long)r->touched[0]);
    record_lose(c, r);
    restrictions_enforce(c);
    delegation_end_all(c);
}

/* @first is the first of @n operations that have been lost together. */
static void loss_announce(struct tc_client *c, const struct writeback_record *first, unsigned n, int status)
{
    struct writeback *s = c->writeback;

    LOG_ERR("client", "asynchronous metadata operations were lost after they had been acknowledged to applications",
            "error=%s lost=%u first=%s ino=%lu dir=%lu", tc_error_name(status), n, msg_name(first->type), (unsigned long)first->ino,
            (unsigned long)first->touched[0]);
    restrictions_enforce(c);
    rpc_operation_lost(&c->link, first->number);
    s->lost_to = s->log->next;
    s->breaks++;
    loss_set(c, &s->lost, 0);
}

void writeback_lose(struct tc_client *c, uint64_t from, int status)
{
    struct writeback *s = c->writeback;
    const struct writeback_record *first = NULL, *r;
    unsigned n = 0;
    bool any = false;

    for (; (r = writeback_record_next(s, &from, s->log->to)); from += r->size) {
        any = true;
        if (r->type != STREAM_OP_END && n++ == 0)
            first = r;
        record_lose(c, r);
    }
    c->link.settled = s->log->next - 1;
    if (first)
        loss_announce(c, first, n, status);
    if (any)
        delegation_end_all(c);
}

/* ---- the operations that depend on a lost one ---- */

struct pending_op {
    struct writeback_record *r;
    struct ns_operands operands;
    bool lost;
};

static bool is_directory_of(const struct ns_operands *o, uint64_t ino)
{
    return (o->n_names > 0 && o->names[0].dir == ino) || (o->n_names > 1 && o->names[1].dir == ino);
}

/* Whether it takes a name from an inode that does not get another. */
static bool deletes(const struct pending_op *op)
{
    unsigned inodes = 0;

    for (unsigned k = 0; k < WRITEBACK_TOUCHED && op->r->touched[k]; k++)
        inodes += !is_directory_of(&op->operands, op->r->touched[k]);
    return op->r->type == MSG_UNLINK || (op->r->type == MSG_RENAME && inodes > 1);
}

/* Returns false only if the cached ancestors of @dir show that it is outside the directory @top. */
static bool may_be_below(struct tc_client *c, uint64_t dir, uint64_t top)
{
    for (unsigned up = 0; up < BULK_DEPTH_MAX && dir != top; up++) {
        const struct inode *d = inode_find(c, dir);

        if (dir == c->link.root)
            return false;
        dir = d ? d->attr.parent : 0;
    }
    return true;
}

/* Whether @op adds a name below a directory whose mode or owner @lost would have changed, perhaps to protect it. */
static bool relies_on_permissions(struct tc_client *c, const struct pending_op *op, const struct pending_op *lost)
{
    return lost->r->type == MSG_SETATTR && lost->r->touched[WRITEBACK_TOUCHED - 1] != TOUCHED_NO_DIRECTORY && op->operands.n_names > 0 &&
           op->r->type != MSG_UNLINK && may_be_below(c, op->operands.names[op->operands.n_names - 1].dir, lost->operands.ino);
}

static bool depends_on(struct tc_client *c, const struct pending_op *op, const struct pending_op *lost)
{
    const bool adds_name = lost->r->type != MSG_UNLINK && lost->r->type != MSG_SETATTR;

    if (op < lost) /* It would only have made way for the lost one, as when an editor renames the old file. */
        return adds_name && ns_op_has(op->r->type, NS_TAKES_NAME) && op->operands.n_names > 0 &&
               ns_names_overlap(&(struct ns_operands){.n_names = 1, .names = {op->operands.names[0]}}, &lost->operands);
    for (unsigned i = 0; i < WRITEBACK_TOUCHED && lost->r->touched[i]; i++) {
        for (unsigned k = 0; k < WRITEBACK_TOUCHED; k++) {
            if (op->r->touched[k] == lost->r->touched[i] && !is_directory_of(&lost->operands, lost->r->touched[i]))
                return true;
        }
    }
    /* A program may delete a file because it has just made a copy. */
    return ns_names_overlap(&op->operands, &lost->operands) || (adds_name && deletes(op)) || relies_on_permissions(c, op, lost);
}

void writeback_lose_dependents(struct tc_client *c, uint64_t from, int status)
{
    struct writeback *s = c->writeback;
    struct pending_op *ops = tc_calloc(s->log->next - c->link.settled, sizeof(*ops));
    unsigned *found = tc_calloc(s->log->next - c->link.settled, sizeof(*found)), n = 0, n_lost = 1;
    struct writeback_record *r;

    for (; (r = writeback_record_next(s, &from, s->log->to)); from += r->size) {
        if (r->type != STREAM_OP_END || n == 0)
            ops[n++] = (struct pending_op){.r = r, .operands = record_operands(r)};
    }
    ASSERT(n > 0);
    ops[0].lost = true;
    for (unsigned i = 0; i < n_lost && TC_RULE(LOSS_DEPENDENTS); i++) {
        for (unsigned k = 0; k < n; k++) {
            if (!ops[k].lost && depends_on(c, &ops[k], &ops[found[i]])) {
                ops[k].lost = true;
                found[n_lost++] = k;
            }
        }
    }
    for (unsigned k = 0; k < n; k++) {
        if (ops[k].lost)
            record_lose(c, ops[k].r);
    }
    loss_announce(c, ops[0].r, n_lost, status);
    while (--n_lost > 0) /* In this order, a daemon that takes over in between finds the remaining ones again. */
        ops[found[n_lost]].r->type = 0;
    free(found);
    free(ops);
    delegation_end_all(c);
}

struct writeback_sync writeback_sync_begin(const struct tc_client *c)
{
    return c->writeback ? (struct writeback_sync){writeback_next_op(c) - 1, c->writeback->breaks} : (struct writeback_sync){0};
}

bool writeback_sync_failed(struct tc_client *c, const struct writeback_sync *sync)
{
    return c->writeback && (loss_take(c, &c->writeback->lost) || c->writeback->breaks != sync->breaks);
}

bool writeback_take_loss(struct tc_client *c, struct inode *d)
{
    return loss_take(c, &d->lost);
}
