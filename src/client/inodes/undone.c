/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes that a restore of the metadata has undone (PROTOCOL 3.9).
 *
 * Data that has left the client is normally safe, so fsync has nothing to do for it. A restored cluster, however, may not know the lease
 * under which it was written. Overwritten blocks survive that, but appends, truncates and the file itself do not. Each inode therefore
 * remembers how its last write lease left it, and after a restore compares that with the first attributes that come with a lease.
 */
#include "client/inodes/inodes.h"

#include "common/base/log.h"

static struct last_write last_write_of(const struct lease_record *rec)
{
    return (struct last_write){.epoch = rec->epoch, .size = MAX(rec->committed_size, rec->size_acked), .mtime = rec->committed_mtime};
}

/* Is part of the file beyond the end in @a, or hidden by a later truncation record? */
static bool is_masked(const struct last_write *w, const struct attr *a)
{
    for (uint32_t k = 0; k < a->horizons.n; k++) {
        if (a->horizons.items[k].epoch > w->epoch && a->horizons.items[k].size < w->size)
            return true;
    }
    return a->size < w->size;
}

static bool is_undone(const struct inode *i, const struct attr *a)
{
    struct last_write w = i->saved ? last_write_of(i->saved->x.rec) : i->last_write;

    if (i->saved) /* Nobody else has written since, or the lease would have been refused (3.8). */
        return !i->saved->x.rec->cut && (is_masked(&w, a) || a->size > i->saved->x.rec->size);
    return w.epoch && (is_masked(&w, a) || (a->size > w.size && a->mtime < w.mtime));
}

void undone_lease_ends(struct inode *i)
{
    i->last_write = last_write_of(i->x->rec);
    if (i->x->rec->wrote && i->undone == UNDONE_UNREPORTED)
        i->undone = UNDONE_NO;
}

void undone_see_attr(struct inode *i, const struct attr *a)
{
    if (i->last_write.epoch && i->undone == UNDONE_NO && !i->x && a->data_state != DATA_UNSIZED && is_masked(&i->last_write, a))
        i->last_write.epoch = 0; /* Another client has truncated the file, which a later restore must not be blamed for. */
}

void undone_restored(struct tc_client *c)
{
    for (struct inode *i = c->inodes; i; i = i->hh.next) {
        if (inode_has_writer(i))
            i->undone = UNDONE_PERHAPS_WHILE_OPEN;
        else if (i->last_write.epoch && i->undone == UNDONE_NO)
            i->undone = UNDONE_PERHAPS;
    }
}

void undone_judge(struct tc_client *c, struct inode *i, const struct attr *a)
{
    bool open = i->undone == UNDONE_PERHAPS_WHILE_OPEN && inode_has_writer(i);

    if (i->undone < UNDONE_PERHAPS)
        return;
    i->undone = UNDONE_NO;
    if (!is_undone(i, a))
        return;
    LOG_ERR("client", "writes were lost in a restore of the metadata; fsync will report an error", "ino=%lu size=%lu",
            (unsigned long)i->ino, (unsigned long)a->size);
    i->last_write.epoch = 0;
    saved_drop(c, i, -TC_E_IO); /* What is still buffered would land behind a hole. */
    if (open)
        files_error(i, -TC_E_IO, false);
    else if (!i->unheard)
        i->undone = UNDONE_UNREPORTED;
}

bool undone_wait(struct tc_call *call, struct inode *i)
{
    if (i->undone < UNDONE_PERHAPS)
        return false;
    if (lease_need_s(call, i))
        return true;
    undone_judge(call->c, i, &i->attr);
    return false;
}

int undone_error(struct inode *i)
{
    if (i->undone != UNDONE_UNREPORTED)
        return 0;
    i->undone = UNDONE_NO;
    return i->x && i->x->rec->wrote ? 0 : -TC_E_IO; /* Whoever has written since has started from the restored content. */
}
