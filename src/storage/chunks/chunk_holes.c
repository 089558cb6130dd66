/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Gives back the space of a chunk file's unused blocks, which punched holes, truncations and deleted snapshots leave behind (PROTOCOL 5.9).
 * This is a step of the merge, so no other merge write is in flight, and direct writes to the chunk are held off by `merging`.
 *
 * A block is unused if the chunk has it as absent or as zeros, and no history chunk has bytes there. The record that made it so is durable,
 * so a replay after a crash arrives at the same result. If the holes are lost, the next scrub makes them again. Only those of stubs are
 * synced, because freeing that space is the purpose of a migration.
 */
#include "storage/chunks/chunk_impl.h"

#include "common/base/log.h"
#include "common/base/test_rules.h"

#define FILES_PER_JOB 16

struct holed_file {
    struct chunk *chunk; /* The merge holds a reference. */
    uint64_t file;
    uint32_t end; /* the block after the last one in use */
    bool has_stubs;
    bool unused[BLOCKS_PER_CHUNK];
};

struct holes {
    struct env_job job;
    struct chunk_store *cs;
    void (*done)(void *arg);
    void *arg;
    int status;
    uint32_t n;
    struct holed_file files[FILES_PER_JOB];
};

void holes_note(struct chunk_store *cs, struct chunk *c)
{
    if (!c->file || c->holes || !TC_RULE(HOLES_FREED))
        return;
    c->holes = true;
    cs->n_retired++;
    chunk_mark_dirty(cs, c);
}

static bool is_empty_block(const struct chunk *c, uint32_t b)
{
    return !block_needs_space(chunk_block_get(c, b));
}

void holes_look(struct chunk_store *cs, struct chunk *c, uint64_t file_bytes)
{
    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK && (uint64_t)b * BLOCK_SIZE < file_bytes; b++) {
        if (is_empty_block(c, b) && !history_is_lent(c, b)) {
            holes_note(cs, c);
            merge_kick(cs);
            return;
        }
    }
}

static int make_holes(struct vfs_file *f, const struct holed_file *h)
{
    uint64_t size;
    int r = vfs_size(f, &size);

    if (r == 0 && size > (uint64_t)h->end * BLOCK_SIZE)
        r = vfs_truncate(f, (uint64_t)h->end * BLOCK_SIZE);
    for (uint32_t b = 0, end; r == 0 && b < h->end; b = end) {
        for (end = b + 1; end < h->end && h->unused[end] == h->unused[b]; end++)
            ;
        if (h->unused[b])
            r = vfs_punch(f, (uint64_t)b * BLOCK_SIZE, (uint64_t)(end - b) * BLOCK_SIZE);
    }
    return r == 0 && h->has_stubs ? vfs_sync(f) : r;
}

static void holes_run(struct env_job *j)
{
    struct holes *h = container_of(j, struct holes, job);

    for (uint32_t i = 0; i < h->n; i++) {
        struct vfs_file *f;
        char path[512];
        int r;

        chunk_file_path(h->cs, &h->files[i].chunk->key, h->files[i].file, path, sizeof path);
        r = vfs_open(h->cs->vfs, path, VFS_RDWR, &f);
        if (r == 0) {
            r = make_holes(f, &h->files[i]);
            vfs_close(f);
        }
        if (r < 0 && r != -TC_E_NOENT)
            h->status = r;
    }
}

static void holes_done(struct env_job *j)
{
    struct holes *h = container_of(j, struct holes, job);
    struct chunk_store *cs = h->cs;

    cs_job_done(cs, j);
    for (uint32_t i = 0; i < h->n; i++) {
        ASSERT(h->files[i].chunk->merging && !h->files[i].chunk->direct_n);
        h->files[i].chunk->merging = false;
    }
    if (h->status < 0 && h->status != cs->holes_status)
        LOG_WARN("storage", "cannot free the unused parts of a chunk file; the next scrub tries again", "err=%s", tc_error_name(h->status));
    cs->holes_status = h->status;
    cs_space_soon(cs);
    h->done(h->arg);
    free(h);
}

static void plan(struct chunk_store *cs, struct chunk *c, struct holed_file *out)
{
    ASSERT(c->refs && c->file && !c->direct_n && !c->merging);
    *out = (struct holed_file){.chunk = c, .file = c->file, .has_stubs = cs->n_stubs && chunk_stubs(c)};
    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK; b++) {
        out->unused[b] = is_empty_block(c, b) && !history_is_lent(c, b);
        if (!out->unused[b])
            out->end = b + 1;
    }
    c->holes = false;
    c->merging = true;
    chunk_audit(cs, c);
}

bool holes_start(struct chunk_store *cs, struct chunk *const *chunks, uint32_t n, uint32_t *next, void (*done)(void *arg), void *arg)
{
    struct holes *h = NULL;

    while (*next < n && !cs->failed && (!h || h->n < FILES_PER_JOB)) {
        struct chunk *c = chunks[(*next)++];

        if (!c->holes)
            continue;
        if (c->direct_n) { /* The blocks that are being written still look unused, so the chunk waits for the next round. */
            chunk_mark_dirty(cs, c);
            continue;
        }
        if (!h)
            h = tc_calloc(1, sizeof(*h));
        plan(cs, c, &h->files[h->n++]);
    }
    if (!h)
        return false;
    h->job = (struct env_job){.run = holes_run, .done = holes_done};
    h->cs = cs;
    h->done = done;
    h->arg = arg;
    cs_job(cs, &cs->disk, &h->job);
    return true;
}
