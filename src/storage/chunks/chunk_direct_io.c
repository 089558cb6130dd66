/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes large pieces of chunk files with direct I/O, bypassing the page cache. The client that wrote the data has it in its own cache.
 * Caching it here would cost a copy, which is most of the CPU time of such a write, and would evict data that is read again.
 *
 * Databases and builds do read such data back soon, in small pieces. Chunks that were written this way are therefore remembered in a table
 * of fixed size, and the first small read prefetches the whole file into the page cache.
 *
 * Direct I/O is used only on a file that nothing else has open yet. A concurrent buffered write could share a folio with a direct write,
 * and the kernel would then fail the file's next sync.
 *
 * This file supplies the mechanisms, and its callers decide when to use them. Unaligned data is copied through a pool of aligned buffers.
 * After the write, the file is switched back to buffered I/O, and a write whose alignment the device rejects is repeated that way.
 */
#include "storage/chunks/chunk_impl.h"

#include <string.h>
#include <xxhash.h>

#define WAYS 8u /* slots of direct.written that a chunk may take; with one, a tenth of the chunks of a 1 GiB file would be forgotten */
/* Starting a prefetch takes more CPU time than a small read, so it is kept away from the reply to the read that caused it. */
#define PREFETCH_DELAY_NS NS_PER_MS

struct prefetch {
    struct env_timer timer;
    struct env_job job;
    struct chunk_store *cs;
    struct chunk_file *fh; /* referenced */
    struct prefetch *prev, *next;
};

/* An aligned bounce buffer for data that is not aligned. The pool grows to the largest number of concurrent writes. */
struct direct_io_buffer {
    struct direct_io_buffer *next;
};

static void *memory_take(struct direct_io *p)
{
    struct direct_io_buffer *m;

    pthread_mutex_lock(&p->lock);
    m = p->spare;
    if (m)
        p->spare = m->next;
    pthread_mutex_unlock(&p->lock);
    return m ? (void *)m : tc_aligned(DISK_ALIGN, CHUNK_SIZE);
}

static void memory_put(struct direct_io *p, void *memory)
{
    struct direct_io_buffer *m = memory;

    pthread_mutex_lock(&p->lock);
    m->next = p->spare;
    p->spare = m;
    pthread_mutex_unlock(&p->lock);
}

void direct_io_open(struct direct_io *p)
{
    pthread_mutex_init(&p->lock, NULL);
}

static void prefetch_free(struct prefetch *p)
{
    chunk_file_unref(p->cs, p->fh);
    free(p);
}

void direct_io_cancel_prefetches(struct chunk_store *cs)
{
    struct prefetch *waiting, *next;

    DL_FOREACH_SAFE(cs->direct.prefetches, waiting, next) {
        env_timer_cancel(cs->env, &waiting->timer);
        prefetch_free(waiting);
    }
}

void direct_io_close(struct direct_io *p)
{
    struct direct_io_buffer *m;

    while ((m = p->spare)) {
        p->spare = m->next;
        free(m);
    }
    pthread_mutex_destroy(&p->lock);
}

int direct_io_write(struct direct_io *p, struct vfs_file *f, const uint8_t *data, size_t len, uint64_t off)
{
    void *copy = (uintptr_t)data % DISK_ALIGN ? memory_take(p) : NULL;
    int r, back;

    if (copy)
        memcpy(copy, data, len);
    r = vfs_pwrite(f, copy ? copy : data, len, off);
    if (copy)
        memory_put(p, copy);
    back = vfs_through_cache(f);
    if (back < 0)
        return back;
    return r == -TC_E_INVAL ? vfs_pwrite(f, data, len, off) : r; /* The device needs a stricter alignment. */
}

static uint64_t *find_slot(struct direct_io *p, uint64_t hash, uint64_t value)
{
    for (unsigned way = 0; way < WAYS; way++) {
        uint64_t *slot = &p->written[(hash + way) % BULK_SLOTS];

        if (*slot == value)
            return slot;
    }
    return NULL;
}

void direct_io_note_written(struct direct_io *p, const struct chunk_key *key)
{
    uint64_t hash = XXH3_64bits(key, sizeof(*key)), *slot;

    if (find_slot(p, hash, hash))
        return;
    slot = find_slot(p, hash, 0);
    *(slot ? slot : &p->written[hash % BULK_SLOTS]) = hash;
}

bool direct_io_take_written(struct direct_io *p, const struct chunk_key *key)
{
    uint64_t hash = XXH3_64bits(key, sizeof(*key)), *slot = find_slot(p, hash, hash);

    if (slot)
        *slot = 0;
    return slot != NULL;
}

static void prefetch_run(struct env_job *j)
{
    vfs_expect(container_of(j, struct prefetch, job)->fh->f);
}

static void prefetch_done(struct env_job *j)
{
    struct prefetch *p = container_of(j, struct prefetch, job);

    cs_job_done(p->cs, j);
    prefetch_free(p);
}

static void prefetch_due(struct env_timer *t)
{
    struct prefetch *p = container_of(t, struct prefetch, timer);

    DL_DELETE(p->cs->direct.prefetches, p);
    cs_job(p->cs, &p->cs->disk, &p->job);
}

void direct_io_prefetch(struct chunk_store *cs, struct chunk_file *fh)
{
    struct prefetch *p;

    if (!fh->f->vfs->ops->expect)
        return;
    p = tc_malloc(sizeof(*p));
    *p = (struct prefetch){.timer.fn = prefetch_due, .job = {.run = prefetch_run, .done = prefetch_done}, .cs = cs, .fh = fh};
    fh->refs++;
    DL_APPEND(cs->direct.prefetches, p);
    env_timer_set(cs->env, &p->timer, env_now(cs->env) + PREFETCH_DELAY_NS);
}
