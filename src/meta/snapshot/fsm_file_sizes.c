/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements file_sizes.h. A file's blocks are visible through its inode, through the pre-images of that inode, and through its frozen
 * states. All three tables are ordered by the file's number, and a page has all the rows of each file in it. A file that passes from one
 * table to another between two pages is therefore not missed. The limits on snapshots and states bound the work for one file.
 */
#include "meta/snapshot/file_sizes.h"

#include "meta/clone/clone.h"
#include "meta/restore/fsm_salvage.h"
#include "meta/snapshot/snapshot_int.h"

#define PAGE_FILES 512u

enum source { INODES, PREIMAGES, STATES, SOURCES };

static struct key first_key(enum source source, uint64_t ino)
{
    struct key row = key_u64(source == STATES ? TAB_STATES : TAB_INODE, ino);

    return source == PREIMAGES ? preimage_key(&row, 0) : row;
}

static uint64_t file_at(enum source source, struct kv_iter *it)
{
    return kv_iter_valid(it) ? key_get_u64(kv_iter_key(it), source == PREIMAGES ? 2 : 1) : UINT64_MAX;
}

static uint64_t corrupt_row(struct fsm *f)
{
    io_fail(f, -TC_E_DAMAGED);
    return 0;
}

/* Returns how far this row can show the blocks of @file. */
static uint64_t size_in_row(struct fsm *f, enum source source, uint64_t file, struct slice row)
{
    struct viewers viewers;
    struct inode in = {0};
    bool present = true;

    if (source == STATES) {
        struct rowget g = rowget_of(row);
        const struct inode *state = inode_peek(f, get_u64(&g), &in);

        return state ? state->size : corrupt_row(f);
    }
    if ((source == PREIMAGES && !preimage_decode(row, &viewers, &present, &row)) || (present && !inode_decode(row, file, &in)))
        return corrupt_row(f);
    if (!present || !S_ISREG(in.mode))
        return 0;
    if (in.has_lease)
        return MAX(in.size, in.lease.reach);
    return clone_unmodified(f, &in) ? 0 : in.size;
}

int fsm_file_sizes(struct fsm *f, const struct file_sizes_req *req, struct wire_arena *a, struct file_sizes_res *ret)
{
    struct file_sizes_res res = {.files.items = wire_arena_alloc(a, PAGE_FILES * sizeof(struct file_size))};
    uint64_t end = MIN(req->last, INO_VIEW - 1) + 1;
    struct row_bounds bounds[SOURCES];
    struct kv_iter *its[SOURCES];
    struct work_budget budget;
    int r;

    if (!res.files.items)
        return -TC_E_LIMIT;
    if (fsm_salvage(f).phase == SALVAGE_COMPARING) /* The nodes may have newer data, which is about to appear in lost+found. */
        return -TC_E_BUSY;
    for (enum source s = 0; s < SOURCES; s++)
        its[s] = row_iter(f, &bounds[s], first_key(s, MIN(req->first, end)), first_key(s, end));
    for (budget = work_budget();;) {
        struct file_size file = {.ino = end};

        for (enum source s = 0; s < SOURCES; s++)
            file.ino = MIN(file.ino, file_at(s, its[s]));
        res.next = file.ino < end ? file.ino : 0;
        if (file.ino == end || res.files.n == PAGE_FILES || !work_left(&budget))
            break;
        for (enum source s = 0; s < SOURCES; s++) {
            for (; file_at(s, its[s]) == file.ino; kv_iter_next(its[s])) {
                uint64_t size = size_in_row(f, s, file.ino, kv_iter_value(its[s]));

                file.size = MAX(file.size, size);
            }
        }
        if (file.size)
            res.files.items[res.files.n++] = file;
    }
    for (enum source s = 0; s < SOURCES; s++)
        row_iter_end(f, its[s]);
    r = io_error_take(f, 0);
    if (r == 0)
        *ret = res;
    return r;
}
