/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Handles metadata operations that were acknowledged locally but will never be applied (PROTOCOL 11.9). That happens if a delegation was
 * revoked while the client was suspended, if the leader rejects a batch of the write-back log (writeback.h), or if the session has ended.
 * All later operations in the log are lost along with the first, unless the leader has only skipped that (22.2).
 *
 * The loss is never silent. It is logged, and the cached state of the affected inodes is dropped. Open files whose create was lost fail
 * permanently. Other affected open files report EIO at their next fsync, and each affected directory at its next change or fsync. The
 * client then returns all its delegations.
 */
#include "client/writeback/writeback_internal.h"

#include "common/base/log.h"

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

static void record_lose(struct tc_client *c, const struct writeback_record *r)
{
    struct writeback *s = c->writeback;
    bool changes = r->type != STREAM_OP_END;

    for (unsigned k = 0; k < WRITEBACK_TOUCHED && r->touched[k]; k++) {
        struct inode *i = inode_find(c, r->touched[k]);

        ASSERT(i);
        inode_pin(i);
        forget(c, i);
        if (changes)
            tell(c, i);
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
    c->writeback->losses++;
    c->stats.errors++;
    record_lose(c, r);
    delegation_end_all(c);
}

void writeback_lose(struct tc_client *c, uint64_t from, int status)
{
    struct writeback *s = c->writeback;
    const struct writeback_record *first = NULL, *r;
    unsigned n = 0;
    bool any = false;

    while ((r = writeback_record_next(s, &from, s->log->to))) {
        bool changes = r->type != STREAM_OP_END; /* An END is not an application's operation. */

        any = true;
        if (changes) {
            first = first ? first : r;
            n++;
            c->link.lost_from = c->link.lost_from ? c->link.lost_from : r->number;
            s->losses++;
        }
        from += r->size;
        record_lose(c, r);
    }
    c->link.settled = s->log->next - 1;
    if (!any)
        return;
    if (first) {
        rpc_operation_lost(&c->link, first->number);
        s->breaks++;
        loss_set(c, &s->lost, 0);
        LOG_ERR("client", "asynchronous metadata operations were lost after they had been acknowledged to applications",
                "error=%s lost=%u first=%s ino=%lu dir=%lu",
                tc_error_name(status), n, msg_name(first->type), (unsigned long)first->ino, (unsigned long)first->touched[0]);
    }
    c->stats.errors += n;
    s->tell = true;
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
