/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Detects writes that were rolled back because the metadata was restored from a backup, so that fsync reports them (PROTOCOL 3.9).
 *
 * Data that has left the client is normally safe, so fsync has nothing to do for it. A restored cluster, however, may not know the lease
 * under which it was written. Overwritten blocks survive that, but appends, truncates and the file itself do not. Each inode therefore
 * remembers how its last write lease left it, and after a restore compares that with the first attributes that come with a lease.
 *
 * If the writes were undone, the loss is logged and any retained dirty data is discarded. A file that stayed open for writing gets EIO on
 * its open descriptors. For any other file, the next fsync reports EIO once, unless the file has been written again.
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

void rollback_note_write(struct inode *i)
{
    i->last_write = last_write_of(i->x->rec);
    i->last_write.partial = lease_end_state(i) != DATA_CLEAN;
    if (i->x->rec->wrote && i->rollback == ROLLBACK_UNREPORTED)
        i->rollback = ROLLBACK_NONE;
}

bool rollback_refutes_clean(const struct inode *i)
{
    return i->last_write.partial && i->last_write.epoch > i->attr.epoch;
}

void rollback_note_attr(struct inode *i, const struct attr *a)
{
    if (i->last_write.epoch && i->rollback == ROLLBACK_NONE && !i->x && a->data_state != DATA_UNSIZED && is_masked(&i->last_write, a))
        i->last_write.epoch = 0; /* Another client has truncated the file, which a later restore must not be blamed for. */
}

void rollback_suspect_all(struct tc_client *c)
{
    for (struct inode *i = c->inodes; i; i = i->hh.next) {
        if (inode_has_writer(i))
            i->rollback = ROLLBACK_SUSPECTED_OPEN;
        else if (i->last_write.epoch && i->rollback == ROLLBACK_NONE)
            i->rollback = ROLLBACK_SUSPECTED;
    }
}

void rollback_check(struct tc_client *c, struct inode *i, const struct attr *a)
{
    bool open = i->rollback == ROLLBACK_SUSPECTED_OPEN && inode_has_writer(i);

    if (i->rollback < ROLLBACK_SUSPECTED)
        return;
    i->rollback = ROLLBACK_NONE;
    if (!is_undone(i, a))
        return;
    LOG_ERR("client", "writes were lost in a restore of the metadata; fsync will report an error", "ino=%lu size=%lu",
            (unsigned long)i->ino, (unsigned long)a->size);
    i->last_write.epoch = 0;
    lost_lease_discard(c, i, -TC_E_IO); /* What is still buffered would land behind a hole. */
    if (open)
        files_error(i, -TC_E_IO, false);
    else if (!i->unheard)
        i->rollback = ROLLBACK_UNREPORTED;
}

bool rollback_wait(struct tc_call *call, struct inode *i)
{
    if (i->rollback < ROLLBACK_SUSPECTED)
        return false;
    if (lease_need_s(call, i))
        return true;
    rollback_check(call->c, i, &i->attr);
    return false;
}

int rollback_take_error(struct inode *i)
{
    if (i->rollback != ROLLBACK_UNREPORTED)
        return 0;
    i->rollback = ROLLBACK_NONE;
    return i->x && i->x->rec->wrote ? 0 : -TC_E_IO; /* Whoever has written since has started from the restored content. */
}
