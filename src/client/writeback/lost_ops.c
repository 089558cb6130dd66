/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Operations that were answered here and cannot be applied (PROTOCOL 11.9): what they were judged on was taken in a sleep, or the
 * session has ended. That is loud. Files that were to be made fail for ever. Whatever was open and is concerned says so at its
 * next fsync, and each directory at its next change.
 */
#include "client/writeback/writeback_internal.h"

#include "common/base/log.h"

#include <sys/stat.h>

/* What is known of it was never so: the leader's next answer is newer. */
static void forget(struct tc_client *c, struct inode *i)
{
    i->min_change = i->made_change = i->killed_change = i->caps_change = 0;
    i->attr.change = 0;
    inode_drop_attr(i);
    if (S_ISDIR(i->attr.mode))
        dir_drop(c, i);
}

/* A process that took over may not know yet what kind it is: then it is told as both. */
static void tell(struct inode *i)
{
    if (S_ISDIR(i->attr.mode) || !i->attr.mode) {
        i->lost = true;
        i->times_lost++;
    }
    if (!S_ISDIR(i->attr.mode))
        files_error(i, -TC_E_IO, false);
}

/* It does not exist, and never will. */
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

void writeback_lose(struct tc_client *c, uint64_t from, int status)
{
    struct writeback *s = c->writeback;
    const struct writeback_record *first = NULL, *r;
    unsigned n = 0;
    bool any = false;

    while ((r = writeback_record_next(s, &from, s->log->to))) {
        bool changes = r->type != STREAM_OP_END; /* the end of D is nobody's change */

        any = true;
        if (changes) {
            first = first ? first : r;
            n++;
            c->link.lost_from = c->link.lost_from ? c->link.lost_from : r->number;
            s->losses++;
        }
        from += r->size;
        for (unsigned k = 0; k < WRITEBACK_TOUCHED && r->touched[k]; k++) {
            struct inode *i = inode_find(c, r->touched[k]);

            ASSERT(i);
            inode_pin(i);
            forget(c, i);
            if (changes)
                tell(i);
            if (i->making && r->type == MSG_MAKE && r->ino == i->ino)
                unmake(c, i);
            if (!changes && i->own == OWN_ENDED) { /* said again */
                lease_set_own(i, OWN_HELD);
                s->n_own++;
                DL_APPEND2(s->own, i, own_prev, own_next);
            }
            inode_unpin(c, i);
        }
    }
    c->link.settled = s->log->next - 1;
    if (!any)
        return;
    if (first)
        LOG_ERR("client", "asynchronous metadata operations were lost after they had been acknowledged to applications",
                "error=%s lost=%u first=%s ino=%lu dir=%lu",
                tc_error_name(status), n, msg_name(first->type), (unsigned long)first->ino, (unsigned long)first->touched[0]);
    c->stats.errors += n;
    s->tell = true;
    delegation_end_all(c);
}
