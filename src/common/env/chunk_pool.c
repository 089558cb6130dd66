/* SPDX-License-Identifier: Apache-2.0 */
/* Implements chunk_pool.h. */
#include "common/env/chunk_pool.h"

#include <pthread.h>
#include <sys/mman.h>

#include "common/wire/schema.h"

#define HUGE_PAGE (2u << 20)

struct chunk_pool {
    pthread_mutex_t lock;
    void *mapping;
    size_t mapped;
    bool released;
    uint32_t n, n_spare;
    uint8_t *spare[];
};

struct chunk_pool *chunk_pool_new(uint64_t bytes)
{
    const size_t size = bytes / HUGE_PAGE * HUGE_PAGE;
    struct chunk_pool *p = tc_calloc(1, sizeof(*p) + (size / CHUNK_SIZE * sizeof(p->spare[0])));
    uint8_t *first;

    pthread_mutex_init(&p->lock, NULL);
    p->mapped = size + HUGE_PAGE;
    p->mapping = mmap(NULL, p->mapped, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (p->mapping == MAP_FAILED)
        return p;
    first = (uint8_t *)p->mapping + (-(uintptr_t)p->mapping % HUGE_PAGE);
    (void)madvise(first, size, MADV_HUGEPAGE); /* Small pages work too. */
    (void)madvise(first, size, MADV_DONTFORK); /* A child would make them copy-on-write. */
    for (size_t end = size; end > 0; end -= CHUNK_SIZE)
        p->spare[p->n++] = first + end - CHUNK_SIZE;
    p->n_spare = p->n;
    return p;
}

/* Returns the buffer @data, or the owner's reference if that is NULL. */
static void give_back(struct chunk_pool *p, uint8_t *data)
{
    bool unused;

    pthread_mutex_lock(&p->lock);
    if (data)
        p->spare[p->n_spare++] = data;
    else
        p->released = true;
    unused = p->released && p->n_spare == p->n;
    pthread_mutex_unlock(&p->lock);
    if (!unused)
        return;
    if (p->mapping != MAP_FAILED)
        (void)munmap(p->mapping, p->mapped);
    pthread_mutex_destroy(&p->lock);
    free(p);
}

void chunk_pool_release(struct chunk_pool *p)
{
    if (p)
        give_back(p, NULL);
}

static void buffer_end(struct buf *b)
{
    give_back(b->arg, b->data);
}

struct buf *chunk_pool_get(struct chunk_pool *p, uint32_t len)
{
    uint8_t *data = NULL;
    struct buf *b;

    ASSERT(len >= BUF_ALIGNED_MIN);
    pthread_mutex_lock(&p->lock);
    if (len == CHUNK_SIZE && p->n_spare > 0) /* The memory of a buffer is accounted by its length. */
        data = p->spare[--p->n_spare];
    pthread_mutex_unlock(&p->lock);
    b = data ? buf_wrap(data, len, buffer_end, p) : buf_new(len);
    b->len = len;
    return b;
}
