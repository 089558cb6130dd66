/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Versions known to be the newest (PROTOCOL 4.4).
 *
 * While S is held on an inode that is clean of lost writers, nobody writes: what R votes said is the newest version
 * of a block stays that. So a chunk that is read here and there has its versions asked for once, and then one
 * voter's answer that bears the known version and checksum is all that a read needs. Any other answer counts for nothing
 * here, and the read goes on as every other (quorum_read.c).
 *
 * Knowledge belongs to the inode, and is good as a kept fetch is: while the lease has not ended (inode.breaks) and no
 * local data has changed (inode.data_gen). Chunks whose knowledge was of no use are asked for later next time.
 *
 * A chunk takes little more than its checksums, 2 KiB, because neighboring blocks usually share a version. When the memory is full, the
 * reads may be spread so widely that versions would be evicted before they are used, so only chunks that are read often get theirs.
 */
#include "client/inodes/inodes.h"

#define KNOWN_AFTER 2         /* reads of a chunk before its versions are asked for */
#define KNOWN_AFTER_FULL 6    /* the same when the memory is nearly full */
#define KNOWN_AFTER_MAX 64
#define MALLOC_OVERHEAD 16u

/* Consecutive blocks of one kind and version. */
struct known_run {
    uint64_t vepoch, vseq;
    uint32_t end; /* the block after its last */
    uint8_t kind;
};

struct known {
    UT_hash_handle hh;
    struct known *prev, *next; /* c->known.lru, least recently used first */
    struct inode *ino;
    uint32_t index;
    uint32_t count;         /* blocks known, from the chunk's first; 0: none */
    unsigned misses, after; /* ask when there were so many */
    unsigned hits;
    bool asking;
    uint64_t breaks, data_gen;
    uint32_t n_runs;
    struct known_run *runs;
    uint64_t *sums; /* of each block */
};

static uint64_t cost_of(const struct known *k)
{
    return sizeof(*k) + k->n_runs * sizeof(*k->runs) + k->count * sizeof(*k->sums) + 3 * (uint64_t)MALLOC_OVERHEAD;
}

static void versions_free(struct tc_client *c, struct known *k)
{
    ASSERT(c->known.bytes >= cost_of(k));
    c->known.bytes -= cost_of(k);
    free(TAKE(k->runs));
    free(TAKE(k->sums));
    k->count = k->n_runs = 0;
    c->known.bytes += cost_of(k);
}

static void known_free(struct tc_client *c, struct known *k)
{
    HASH_DEL(k->ino->known, k);
    DL_DELETE(c->known.lru, k);
    versions_free(c, k);
    ASSERT(c->known.bytes >= cost_of(k));
    c->known.bytes -= cost_of(k);
    free(k);
}

/* Evicts entries other than the most recently used one until the rest fit. */
static void make_room(struct tc_client *c)
{
    while (c->known.bytes > c->budget.known && c->known.lru->next)
        known_free(c, c->known.lru);
}

void known_drop(struct tc_client *c, struct inode *i)
{
    struct known *k, *tmp;

    HASH_ITER(hh, i->known, k, tmp)
    {
        known_free(c, k);
    }
}

/* Nothing is known of it any more; how soon it is asked for again depends on what it was good for. */
static void forget(struct tc_client *c, struct known *k)
{
    if (k->count)
        k->after = k->hits >= k->after ? KNOWN_AFTER : MIN(k->after * 2, KNOWN_AFTER_MAX);
    versions_free(c, k);
    k->misses = k->hits = 0;
    k->asking = false;
}

static struct known *known_of(struct tc_client *c, struct inode *i, uint32_t index)
{
    struct known *k;

    HASH_FIND(hh, i->known, &index, sizeof(index), k);
    if (k) {
        DL_DELETE(c->known.lru, k);
        DL_APPEND(c->known.lru, k);
        if (k->breaks != i->breaks || k->data_gen != i->data_gen)
            forget(c, k);
    } else {
        k = tc_calloc(1, sizeof(*k));
        k->ino = i;
        k->index = index;
        HASH_ADD(hh, i->known, index, sizeof(k->index), k);
        DL_APPEND(c->known.lru, k);
        c->known.bytes += cost_of(k);
        make_room(c);
        k->after = c->known.bytes > c->budget.known / 8 * 7 ? KNOWN_AFTER_FULL : KNOWN_AFTER;
    }
    k->breaks = i->breaks;
    k->data_gen = i->data_gen;
    return k;
}

static bool settled(const struct inode *i)
{
    return !i->x && (i->held & LEASE_S) && i->attr.data_state < DATA_UNCLEAN;
}

static struct qblock *expand(const struct known *k, uint32_t first, uint32_t count)
{
    struct qblock *blocks = tc_malloc(count * sizeof(*blocks));
    const struct known_run *run = k->runs;

    for (uint32_t b = first; b < first + count; b++) {
        while (run->end <= b)
            run++;
        blocks[b - first] = (struct qblock){.kind = run->kind, .vepoch = run->vepoch, .vseq = run->vseq, .sum = k->sums[b]};
    }
    return blocks;
}

static void compress(struct known *k, const struct qblock *blocks, uint32_t count)
{
    struct known_run runs[BLOCKS_PER_CHUNK];
    uint32_t n = 0;

    ASSERT(count > 0 && count <= BLOCKS_PER_CHUNK);
    k->sums = tc_malloc(count * sizeof(*k->sums));
    for (uint32_t b = 0; b < count; b++) {
        const struct qblock *q = &blocks[b];

        if (n == 0 || q->kind != runs[n - 1].kind || q->vepoch != runs[n - 1].vepoch || q->vseq != runs[n - 1].vseq)
            runs[n++] = (struct known_run){.vepoch = q->vepoch, .vseq = q->vseq, .kind = q->kind};
        runs[n - 1].end = b + 1;
        k->sums[b] = q->sum;
    }
    k->runs = tc_malloc(n * sizeof(*runs));
    memcpy(k->runs, runs, n * sizeof(*runs));
    k->n_runs = n;
    k->count = count;
}

struct qblock *known_find(struct tc_client *c, struct inode *i, uint64_t first, uint32_t count, bool *ret_ask)
{
    uint32_t index = (uint32_t)(first / BLOCKS_PER_CHUNK), at = (uint32_t)(first % BLOCKS_PER_CHUNK);
    struct known *k;

    *ret_ask = false;
    if (!settled(i) || count > KNOWN_READ_MAX || i->attr.size <= (uint64_t)count * BLOCK_SIZE)
        return NULL;
    k = known_of(c, i, index);
    if (at + count <= k->count) {
        k->hits++;
        return expand(k, at, count);
    }
    if (!k->asking && !k->count && ++k->misses >= k->after)
        *ret_ask = k->asking = true;
    return NULL;
}

void known_learn(struct tc_client *c, struct inode *i, uint32_t index, uint32_t count, const struct qblock *blocks,
                 uint64_t breaks, uint64_t data_gen)
{
    struct known *k;

    if (breaks != i->breaks || data_gen != i->data_gen || !settled(i))
        return; /* whoever looks next begins to count anew: the lease or the data is another */
    k = known_of(c, i, index);
    forget(c, k);
    if (!blocks)
        return;
    ASSERT(c->known.bytes >= cost_of(k));
    c->known.bytes -= cost_of(k);
    compress(k, blocks, count);
    c->known.bytes += cost_of(k);
    make_room(c);
}
