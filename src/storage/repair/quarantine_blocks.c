/* SPDX-License-Identifier: Apache-2.0 */
/* Implements quarantine_blocks.h. Each block is at its offset in a sparse file, in the newest directory damaged-N. */
#include "storage/repair/quarantine_blocks.h"

#include <inttypes.h>

#include "common/base/log.h"
#include "common/store/aside.h"

static int save(const struct quarantine_blocks *q, const char *dir)
{
    char *path = tc_asprintf("%s/inode-%" PRIu64 "-chunk-%u-generation-%u-epoch-%" PRIu64, dir, q->key.ino, q->key.index, q->key.gen,
                             q->pg_epoch);
    struct vfs_file *f = NULL;
    int r = vfs_open(q->s->vfs, path, VFS_RDWR | VFS_CREATE | VFS_GROWS, &f);

    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK && r == 0; b++) {
        if (q->data[b])
            r = vfs_pwrite(f, q->data[b], BLOCK_SIZE, (uint64_t)b * BLOCK_SIZE);
    }
    if (r == 0)
        r = vfs_sync(f);
    vfs_close(f);
    free(path);
    return r < 0 ? r : vfs_sync_dir(q->s->vfs, dir);
}

static void job_run(void *arg)
{
    struct quarantine_blocks *q = arg;
    uint64_t last = 0;
    uint32_t n = 0;
    int r = aside_count(q->s->vfs, q->s->dir, DAMAGED_MARK, &n, &last);
    char *dir = tc_asprintf("%s/" DAMAGED_MARK "-%" PRIu64, q->s->dir, last ? last : 1);

    if (r == 0)
        r = vfs_make_dir(q->s->vfs, dir);
    if (r == 0)
        r = save(q, dir);
    q->status = r < 0 ? r : vfs_sync_dir(q->s->vfs, q->s->dir);
    free(dir);
}

int quarantine_blocks(struct fiber *f, struct quarantine_blocks *q)
{
    q->s->busy++;
    fiber_run_job(f, &q->s->jobs, job_run, q);
    q->s->busy--;
    aside_keeper_measure(q->s->aside);
    if (q->status == 0)
        LOG_WARN("storage", "quarantined blocks of a former replica, which may be outdated, because the current replicas have lost theirs",
                 "ino=%" PRIu64 " index=%u dir=%s", q->key.ino, q->key.index, q->s->dir);
    return q->status;
}
