/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Saves blocks that cannot be returned to the cluster, so that a person can judge them. Each goes to its offset in a sparse file that is
 * named after the inode number. The bytes of a stub come from the cluster's stripes, which keep them until the pause ends.
 */
#include "storage/repair/look.h"
#include "storage/rescue/rescue_int.h"
#include "storage/stripes/stripe_need.h"

struct saving {
    const struct rescue_options *options;
    struct chunk_key key;
    uint64_t size; /* of the file, as far as this chunk knows */
    const uint8_t *data[BLOCKS_PER_CHUNK];
    int status;
};

/* The zeros that pad the last block of a file are left out. */
static size_t length_at(const struct saving *x, const uint8_t *data, uint64_t offset)
{
    size_t len = BLOCK_SIZE;

    while (offset < x->size && offset + len > x->size && !data[len - 1])
        len--;
    return len;
}

static void save_job(void *arg)
{
    struct saving *x = arg;
    struct vfs *vfs = x->options->save_vfs;
    char *path = tc_asprintf("%s/%llu", x->options->save_dir, (unsigned long long)x->key.ino);
    struct vfs_file *file = NULL;
    int r = vfs_open(vfs, path, VFS_RDWR | VFS_CREATE, &file);

    for (uint64_t b = 0; r == 0 && b < BLOCKS_PER_CHUNK; b++) {
        const uint64_t offset = (uint64_t)x->key.index * CHUNK_SIZE + b * BLOCK_SIZE;

        if (x->data[b])
            r = vfs_pwrite(file, x->data[b], length_at(x, x->data[b], offset), offset);
    }
    if (r == 0)
        r = vfs_sync(file);
    x->status = r == 0 ? vfs_sync_dir(vfs, x->options->save_dir) : r;
    vfs_close(file);
    free(path);
}

int rescue_save(struct fiber *f, struct rescue *r, const struct chunk_key *key, const bool *wanted)
{
    struct saving *x = fiber_alloc(f, sizeof(*x), NULL);
    struct replica_read *rd = replica_read_new(f, r->s);
    uint32_t n = 0;
    int status;

    rd->item = (struct chunk_read){.key = *key, .count = BLOCKS_PER_CHUNK};
    status = replica_fetch(rd, r->s->id.store);
    *x = (struct saving){.options = &r->options, .key = *key, .size = rd->item.pair.size};
    for (uint32_t b = 0; status == 0 && b < BLOCKS_PER_CHUNK; b++) {
        x->data[b] = wanted[b] ? rd->data[b] : NULL;
        rd->blocks[b].stub = wanted[b] ? rd->blocks[b].stub : 0;
    }
    if (status == 0)
        status = stripes_supply(f, r->s, key, rd->blocks, x->data);
    r->report.left.unchecked += status < 0;
    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK; b++)
        n += x->data[b] != NULL;
    if (!n)
        return 0;
    stripe_job(f, r->s, save_job, x);
    r->report.left.saved += x->status == 0 ? n : 0;
    return x->status;
}
