/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The disk space of the metadata backups and the shipped log at a storage node (PROTOCOL 17.9). A node that holds a backup withholds from
 * file data what both may still need. If file data was there first, as on a disk that an earlier release has filled, they borrow from the
 * chunk store's reserve instead. They never take the space that keeps deletions working (common/store/space_reserve.h).
 */
#include "common/base/test_rules.h"
#include "common/store/space_marks.h"
#include "datadir/backup_files.h"
#include "storage/server/server_space.h"

#define WITHHELD_DIVISOR 16U /* At most this part of a disk is withheld. */

static uint64_t generation_bytes(const struct storage_server *s, uint32_t i)
{
    return i < backups_held(s)->n ? backups_held(s)->items[i].bytes : 0;
}

uint64_t backup_space_expected(const struct storage_server *s)
{
    return generation_bytes(s, 0) / 8 * 9;
}

/* The log reaches back to the older backup. Each of its two periods ends at the size that causes a backup, which takes a while. */
static uint64_t log_quota(const struct storage_server *s, uint64_t capacity)
{
    return (5 * generation_bytes(s, 0)) + (3 * store_short_log_bytes(capacity));
}

static uint64_t untouchable(uint64_t capacity)
{
    return space_reserve_size(capacity) / 4 * 5;
}

/* A backup has no quota, because it alone lets the log be pruned, and the metadata may have grown by any amount. */
int64_t backup_space_left(const struct storage_server *s)
{
    struct chunk_store_stats st;

    chunk_store_stats(s->cs, &st);
    if (!TC_RULE(LOG_SPACE))
        return (int64_t)st.free - (int64_t)store_tight_below(st.total);
    return (int64_t)st.space - (int64_t)MAX(untouchable(st.total), (st.reserve - st.withheld) / 2);
}

bool backup_space_admits_log(const struct storage_server *s, uint64_t bytes)
{
    struct chunk_store_stats st;

    chunk_store_stats(s->cs, &st);
    if (st.space >= st.reserve + (store_tight_below(st.total) / 2) + bytes)
        return true;
    return TC_RULE(LOG_SPACE) && log_receiver_bytes(s) + bytes <= log_quota(s, st.total) && st.space >= untouchable(st.total) + bytes;
}

void backup_space_beat(struct storage_server *s, uint64_t partial, struct store_beat_req *req)
{
    uint64_t wanted = ((BACKUP_GENERATIONS + 1) * backup_space_expected(s)) + log_quota(s, req->capacity);
    uint64_t held = generation_bytes(s, 0) + generation_bytes(s, 1) + partial + log_receiver_bytes(s);

    chunk_store_withhold(s->cs, backups_held(s)->n ? MIN(wanted - MIN(wanted, held), req->capacity / WITHHELD_DIVISOR) : 0);
    if (backup_space_left(s) + (int64_t)(generation_bytes(s, 1) + partial) <= (int64_t)backup_space_expected(s))
        req->notes |= STORE_NO_BACKUP_SPACE;
}
