/* SPDX-License-Identifier: Apache-2.0 */
/* Corrupts the data of a storage node on a simulated disk in an exact way, for tests of lost blocks. @dir is the node's data directory. */
#pragma once

#include <check.h>
#include <stdio.h>

#include "common/env/vfs_tree.h"
#include "common/store/kv.h"
#include "common/store/kv_mem.h"
#include "sim/sim_disk.h"

struct flipping {
    struct sim_disk *disk;
    char path[64];
    uint32_t block;
    unsigned files;
};

static inline int flip_in_file(void *arg, const char *name)
{
    struct flipping *f = arg;
    char path[400];

    (void)snprintf(path, sizeof path, "%s/%s", f->path, name);
    f->files += sim_disk_flip(f->disk, path, (uint64_t)f->block * 4096 + 5, 1);
    return 0;
}

/* Flips a bit of @block in every chunk file that is long enough. A second call undoes the first. */
static inline void flip_block(struct sim_disk *disk, const char *dir, uint32_t block)
{
    struct flipping f = {.disk = disk, .block = block};

    for (unsigned i = 0; i < 16; i++) {
        int r;

        (void)snprintf(f.path, sizeof f.path, "%s/data/%02x", dir, i);
        r = vfs_list(sim_disk_vfs(disk), f.path, flip_in_file, &f);
        ck_assert(r == 0 || r == -TC_E_NOENT);
    }
    ck_assert_uint_gt(f.files, 0);
}

/* Overwrites every row of a table of the index. The node has taken a checkpoint and is stopped. */
static inline void overwrite_rows(struct sim_disk *disk, const char *dir, char table)
{
    char next = (char)(table + 1);
    struct kv_batch *batch;
    struct kv_iter *it;
    struct kv *kv;
    char path[64];

    (void)snprintf(path, sizeof path, "%s/kv", dir);
    sim_disk_reopen(disk);
    ck_assert_int_eq(kv_open_mem(sim_disk_vfs(disk), path, &kv), 0);
    batch = kv_batch_new(kv);
    for (it = kv_iter_new(kv, NULL, slice_of(&table, 1), slice_of(&next, 1)); kv_iter_valid(it); kv_iter_next(it))
        kv_batch_put(batch, kv_iter_key(it), slice_of("junk", 4));
    kv_iter_free(it);
    ck_assert_uint_gt(kv_batch_count(batch), 0);
    ck_assert_int_eq(kv_write(kv, batch), 0);
    ck_assert_int_eq(kv_flush(kv), 0);
    kv_batch_free(batch);
    kv_close(kv);
}

/* Makes the tables from @from up to @to unreadable, so that the stopped node salvages its index and finds gaps there. */
static inline void spoil_tables(struct sim_disk *disk, const char *dir, const char *from, const char *to)
{
    char path[64];

    (void)snprintf(path, sizeof path, "%s/kv", dir);
    sim_disk_reopen(disk);
    ck_assert_int_eq(kv_mem_spoil(sim_disk_vfs(disk), path, slice_of(from, 1), slice_of(to, 1)), 0);
    ck_assert_int_eq(vfs_write_text(sim_disk_vfs(disk), path, "CORRUPT", ""), 0);
}

static inline void lose_rows(struct sim_disk *disk, const char *dir)
{
    overwrite_rows(disk, dir, 'c');
}
