/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps write leases and unflushed file data in the takeover state, so that acknowledged writes survive a crash of the daemon, and restores
 * them in the next process (docs/internals/FUSE.md 7.4). That state is shared memory that outlives the FUSE daemon, and the code calls what
 * is in it `kept` or `lasting`. takeover_internal.h states the invariants.
 *
 * The write path reports every write, truncation and finished flush to this file through the functions that inodes.h declares. Whole blocks
 * stay in the kernel request that brought them, and only the others are copied. If the takeover state is full, the write still succeeds,
 * but the lease is marked incomplete and the next process reports EIO on the file. Without takeover state, the lease record is on the heap
 * and no data is recorded.
 *
 * The offset of each append is recorded too, so that a repeated request writes to the same place, and so are the pending errors of open
 * files. The next process applies the grants and truncations from replies that its predecessor did not handle, and verifies each lease with
 * the leader before using it.
 */
#include "client/inodes/discards.h"
#include "client/takeover/takeover_internal.h"

#include <stdatomic.h>

#include "common/base/log.h"
#include "common/host/takeover_memory.h"

void takeover_save_errors(const struct tc_file *f)
{
    if (!f->kept || !f->ino->c->link.keep)
        return;
    f->kept->flags = f->flags;
    f->kept->failed = (uint32_t)f->failed + f->lock_lost;
    f->kept->error = tc_error_to_wire(f->error);
}

void takeover_save_size(const struct inode *i)
{
    struct kept_file *k = i->files && i->c->link.keep ? i->files->kept : NULL;

    if (!k || takeover_mem_size(k) < sizeof(*k))
        return;
    k->size_generation = 0;
    atomic_signal_fence(memory_order_seq_cst);
    k->size = size_bounds_history(&i->kernel.size);
    atomic_signal_fence(memory_order_seq_cst);
    k->size_generation = i->c->cfg.generation;
}

/* ---- leases ---------------------------------------------------------------------------------------------------------- */

static struct lease_record *record_on_heap(const struct lease_record *from)
{
    return tc_memdup(from, sizeof(*from));
}

struct lease_record *lease_record_new(struct tc_client *c, struct inode *i, const struct lease_record *init)
{
    bool incomplete = i->lasting && i->lasting->incomplete;

    if (i->lasting) /* the new lease inherits the record of the lost one, together with its blocks */
        i->saved->x.rec = record_on_heap(i->lasting);
    else if (c->link.keep)
        i->lasting = takeover_mem_alloc(c->link.keep, sizeof(*init));
    if (!i->lasting)
        return record_on_heap(init);
    *i->lasting = *init;
    i->lasting->incomplete = incomplete;
    takeover_mem_add_kind(i->lasting, RECORD_LEASE);
    return i->lasting;
}

void lease_record_end(struct tc_client *c, struct inode *i, struct lease_record *rec)
{
    if (rec != i->lasting) {
        free(rec);
        return;
    }
    takeover_truncate(c, i, 0);
    takeover_mem_drop(c->link.keep, TAKE(i->lasting));
}

void lease_record_update(const struct inode *i)
{
    const struct xlease *x = i->x;

    x->rec->gterm = i->gterm;
    x->rec->gcount = i->gcount;
    x->rec->barrier = i->barrier;
    for (unsigned n = 0; n < LOST_MAX; n++) {
        x->rec->lost[n].first = x->lost[n].first;
        x->rec->lost[n].end = n < x->n_lost ? x->lost[n].end : 0;
    }
}

/* ---- blocks ------------------------------------------------------------------------------------------------------------- */

static struct kept_chunk *chunk_of(struct tc_client *c, struct inode *i, uint64_t block, bool make)
{
    struct chunk_key key;
    struct kept_chunk *k = i->lasting_chunks;

    key.ino = i->ino;
    key.index = block / BLOCKS_PER_CHUNK;

    if (k && k->key.index == key.index)
        return k;
    if (k)
        HASH_FIND(hh, c->kept.chunks, &key, sizeof(key), k); // NOLINT(clang-analyzer-core.UndefinedBinaryOperatorResult): all is set
    if (k || !make)
        return k;
    k = tc_calloc(1, sizeof(*k));
    k->key.ino = key.ino;
    k->key.index = key.index;
    HASH_ADD(hh, c->kept.chunks, key, sizeof(key), k);
    DL_PREPEND(i->lasting_chunks, k);
    return k;
}

static void run_end(struct tc_client *c, struct kept_run *r)
{
    if (r->buf) {
        takeover_mem_clear_kind(r->record, RECORD_DIRTY_DATA);
        buf_unref(r->buf);
    } else {
        takeover_mem_drop(c->link.keep, r->record);
    }
    free(r);
}

/* Marks @block as no longer live, and releases its record if it was the last live block there. */
static void block_end(struct tc_client *c, struct kept_chunk *k, uint64_t block)
{
    struct kept_run *r = TAKE(k->runs[block % BLOCKS_PER_CHUNK]);
    struct takeover_mem_blocks *b;
    uint64_t at;

    ASSERT(r);
    b = takeover_mem_blocks(r->record);
    at = block - b->first;
    b->live[at / 64] &= ~(UINT64_C(1) << at % 64);
    k->live--;
    if (--r->live == 0)
        run_end(c, r);
}

static void chunk_put(struct tc_client *c, struct inode *i, struct kept_chunk *k)
{
    if (k->live)
        return;
    HASH_DEL(c->kept.chunks, k); // NOLINT(clang-analyzer-core.NullDereference): nor the table
    DL_DELETE(i->lasting_chunks, k); // NOLINT(clang-analyzer-core.NullDereference): it does not know the list
    free(k);
}

static void run_forget(struct tc_client *c, struct inode *i, void *record)
{
    const struct takeover_mem_blocks b = *takeover_mem_blocks(record);

    for (uint32_t n = 0; n < b.count; n++) {
        struct kept_chunk *k = b.live[n / 64] >> n % 64 & 1 ? chunk_of(c, i, b.first + n, false) : NULL;

        if (!k || !k->runs[(b.first + n) % BLOCKS_PER_CHUNK] || k->runs[(b.first + n) % BLOCKS_PER_CHUNK]->record != record)
            continue;
        block_end(c, k, b.first + n);
        chunk_put(c, i, k);
    }
}

/* Makes @record the only record of the blocks that it marks as live. This takes over the reference to @buf. */
static void run_track(struct tc_client *c, struct inode *i, void *record, struct buf *buf)
{
    const struct takeover_mem_blocks *b = takeover_mem_blocks(record);
    struct kept_run *r = tc_calloc(1, sizeof(*r));

    *r = (struct kept_run){.record = record, .buf = buf, .stamp = ++c->kept.stamp};
    for (uint32_t n = 0; n < b->count; n++) {
        struct kept_chunk *k;

        if (!(b->live[n / 64] >> n % 64 & 1))
            continue;
        k = chunk_of(c, i, b->first + n, true);
        if (k->runs[(b->first + n) % BLOCKS_PER_CHUNK])
            block_end(c, k, b->first + n);
        k->runs[(b->first + n) % BLOCKS_PER_CHUNK] = r;
        k->live++;
        r->live++;
    }
}

static void blocks_keep(struct tc_client *c, struct inode *i, void *record, struct buf *buf, uint64_t first, uint32_t count, uint32_t at)
{
    struct takeover_mem_blocks *b = takeover_mem_blocks(record);

    if (takeover_mem_has_kind(record, RECORD_DIRTY_DATA)) /* The previous process had begun this request. */
        run_forget(c, i, record);
    *b = (struct takeover_mem_blocks){.ino = i->ino, .first = first, .count = count, .at = at};
    for (uint32_t n = 0; n < count; n++)
        b->live[n / 64] |= UINT64_C(1) << n % 64;
    takeover_mem_add_kind(record, RECORD_DIRTY_DATA);
    run_track(c, i, record, buf);
}

/* Copies the current content of these blocks into a new record. */
static void blocks_copy(struct tc_client *c, struct inode *i, uint64_t first, uint32_t count)
{
    const uint8_t *p = NULL;
    bool zeros = true;
    uint8_t *record;

    for (uint32_t n = 0; n < count; n++)
        zeros = zeros && local_block(i, first + n, &p) && !p;
    record = takeover_mem_alloc(c->link.keep, zeros ? 0 : (size_t)count * BLOCK_SIZE);
    if (!record) {
        i->lasting->incomplete = true;
        return;
    }
    for (uint32_t n = 0; n < count && !zeros; n++) {
        if (local_block(i, first + n, &p) && p)
            memcpy(record + (size_t)n * BLOCK_SIZE, p, BLOCK_SIZE);
        else
            memset(record + (size_t)n * BLOCK_SIZE, 0, BLOCK_SIZE);
    }
    blocks_keep(c, i, record, NULL, first, count, zeros ? TAKEOVER_MEM_ZEROS : 0);
}

void takeover_save_write(struct tc_client *c, struct inode *i, struct buf *data, size_t data_off, uint64_t len, uint64_t off)
{
    uint64_t end = off + len, first = (off + BLOCK_SIZE - 1) / BLOCK_SIZE, last = end / BLOCK_SIZE;
    uint8_t *record;

    if (!i->lasting || !len)
        return;
    if (off % BLOCK_SIZE)
        blocks_copy(c, i, off / BLOCK_SIZE, 1);
    if (end % BLOCK_SIZE && last >= first)
        blocks_copy(c, i, last, 1);
    record = data ? takeover_mem_of_buf(c->link.keep, data) : NULL;
    while (first < last) {
        uint32_t n = (uint32_t)MIN(last - first, (uint64_t)BLOCKS_PER_CHUNK);

        if (record && last - first <= BLOCKS_PER_CHUNK)
            blocks_keep(c, i, record, buf_ref(data), first, n,
                        (uint32_t)(data->data + data_off + (first * BLOCK_SIZE - off) - record));
        else
            blocks_copy(c, i, first, n);
        first += n;
    }
}

uint64_t takeover_append_offset(const struct tc_client *c, const struct buf *data, uint64_t size)
{
    void *record = takeover_mem_of_buf(c->link.keep, data);

    return record && *takeover_mem_append_offset(record) ? *takeover_mem_append_offset(record) - 1 : size;
}

void takeover_save_append(const struct tc_client *c, const struct buf *data, uint64_t off)
{
    void *record = takeover_mem_of_buf(c->link.keep, data);

    if (record)
        *takeover_mem_append_offset(record) = off + 1;
}

void takeover_set_replay(const struct tc_client *c, const struct buf *data, bool waits)
{
    void *record = takeover_mem_of_buf(c->link.keep, data);

    if (record && waits)
        takeover_mem_add_kind(record, RECORD_REDO);
    else if (record)
        takeover_mem_clear_kind(record, RECORD_REDO);
}

void takeover_truncate(struct tc_client *c, struct inode *i, uint64_t size)
{
    uint64_t first = (size + BLOCK_SIZE - 1) / BLOCK_SIZE;
    struct kept_chunk *k, *tmp;
    const uint8_t *p;

    if (!i->lasting)
        return;
    DL_FOREACH_SAFE(i->lasting_chunks, k, tmp)
    {
        uint64_t at = k->key.index * BLOCKS_PER_CHUNK;

        for (uint64_t b = MAX(at, first); b < at + BLOCKS_PER_CHUNK; b++) {
            if (k->runs[b % BLOCKS_PER_CHUNK])
                block_end(c, k, b);
        }
        chunk_put(c, i, k);
    }
    /* The content of the block that contains the new end of the file has changed. */
    if (size % BLOCK_SIZE && local_block(i, first - 1, &p) && (k = chunk_of(c, i, first - 1, false)) &&
        k->runs[(first - 1) % BLOCKS_PER_CHUNK])
        blocks_copy(c, i, first - 1, 1);
}

uint64_t takeover_write_stamp(const struct tc_client *c)
{
    return c->kept.stamp;
}

void takeover_write_done(struct tc_client *c, struct inode *i, const struct flight *f)
{
    struct kept_chunk *k = i->lasting_chunks ? chunk_of(c, i, f->first, false) : NULL;

    for (uint64_t b = f->first; k && b < f->first + f->w.count; b++) {
        const struct kept_run *r = k->runs[b % BLOCKS_PER_CHUNK];

        if (r && r->stamp <= f->stamp)
            block_end(c, k, b);
    }
    if (k)
        chunk_put(c, i, k);
}

uint64_t takeover_heap_bytes(const struct tc_client *c)
{
    return HASH_COUNT(c->kept.chunks) * (sizeof(struct kept_chunk) + sizeof(struct kept_run));
}

void takeover_writes_fini(struct tc_client *c)
{
    struct kept_chunk *k, *tmp;

    /* The records belong to the next process now, and freeing the client must not change them. */
    for (struct inode *i = c->inodes; i; i = i->hh.next) {
        if (i->lasting)
            (i->x ? i->x : &i->saved->x)->rec = record_on_heap(TAKE(i->lasting));
        i->lasting_chunks = NULL;
    }
    HASH_ITER(hh, c->kept.chunks, k, tmp)
    {
        HASH_DEL(c->kept.chunks, k);
        for (unsigned b = 0; b < BLOCKS_PER_CHUNK; b++) {
            struct kept_run *r = k->runs[b];

            if (!r || --r->live > 0)
                continue;
            buf_unref(r->buf);
            free(r);
        }
        free(k);
    }
}

/* ---- the next process ------------------------------------------------------------------------------------------------------ */

/* Turns the live blocks of @record into dirty data. */
static void blocks_restore(struct tc_client *c, struct inode *i, void *record)
{
    const struct takeover_mem_blocks *b = takeover_mem_blocks(record);
    struct buf *data = NULL;

    if (b->at != TAKEOVER_MEM_ZEROS)
        data = takeover_mem_buf(c->link.keep, (uint8_t *)record + b->at, b->count * BLOCK_SIZE);
    for (uint32_t n = 0; n < b->count;) {
        uint32_t from = n;

        while (n < b->count && b->live[n / 64] >> n % 64 & 1)
            n++;
        if (n > from)
            dirty_write(c, i, data, (size_t)from * BLOCK_SIZE, (size_t)(n - from) * BLOCK_SIZE, (b->first + from) * BLOCK_SIZE);
        else
            n++;
    }
    i->flush_wanted = true; /* The data may be older than several takeovers. */
    run_track(c, i, record, data);
}

static void lease_restore(struct tc_client *c, struct lease_record *l)
{
    struct inode *i = inode_get(c, l->ino);

    i->lasting = l;
    lease_set_held(i, LEASE_INHERITED, LEASE_X);
    x_begin(c, i, l);
    i->x->cut_at = env_now(c->env);
    i->x->doubt = 1;
    for (unsigned n = 0; n < LOST_MAX && l->lost[n].end; n++) /* Their versions are not recorded. */
        lost_add(i->x, (struct lost_range){l->lost[n].first, l->lost[n].end, l->epoch, l->seq});
    if (l->incomplete) {
        LOG_ERR("client", "some buffered writes were lost when the previous daemon exited; the application gets an error",
                "ino=%lu", (unsigned long)l->ino);
        discards_add(i, -TC_E_IO);
        files_error(i, -TC_E_IO, false);
    }
}

void takeover_restore_writes(struct tc_client *c)
{
    void **list = takeover_mem_list(c->link.keep, RECORD_LEASE);

    c->loss.learning = *list;
    for (void **r = list; *r; r++)
        lease_restore(c, *r);
    free(list);
    list = takeover_mem_list(c->link.keep, RECORD_DIRTY_DATA);
    for (void **r = list; *r; r++) {
        struct inode *i = inode_find(c, takeover_mem_blocks(*r)->ino);

        if (i && i->x)
            blocks_restore(c, i, *r);
        else
            takeover_mem_clear_kind(*r, RECORD_DIRTY_DATA); /* The process died while it was releasing this record. */
    }
    free(list);
}

void takeover_apply_grant(struct tc_client *c, const struct grant *g, const struct attr *a)
{
    struct inode *i = inode_get(c, g->ino);

    if (i->x || g->kind != LEASE_X)
        return;
    lease_set_held(i, LEASE_INHERITED, LEASE_X);
    x_new(c, i, g, a);
    inode_take_attr(c, i, a, false, false);
    inode_drop_attr(i); /* The lease may have been revoked since. */
    i->x->doubt = 1;
}

void takeover_apply_truncate(struct tc_client *c, const struct attr *a, bool truncate)
{
    struct inode *i = inode_find(c, a->ino);
    struct xlease *x = i ? i->x : NULL;

    if (!x || i->making || a->epoch <= x->rec->epoch) /* A file whose create is pending has no committed truncation. */
        return;
    x->rec->size_acked = 0;
    x->rec->new_blocks = 0;
    x->rec->reach = MAX(x->rec->reach, c->link.level >= LEVEL_QUOTA ? a->size : a->reach);
    if (truncate) {
        dirty_truncate(c, i, a->size);
        x_truncated(x, a);
    }
    x->rec->cut = 0;
    x_enter_epoch(x, a->epoch); /* No block has been sent since the truncation. */
}

void takeover_confirm_leases(struct tc_client *c)
{
    struct inode *i, *tmp;

    c->loss.learning = false;
    DL_FOREACH_SAFE2(c->x_list, i, tmp, x_next)
    {
        if (i->x->doubt)
            lease_verify(c, i);
    }
}
