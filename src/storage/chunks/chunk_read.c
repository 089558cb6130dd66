/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads: versions from the index, bytes from pending data, the kv, or the chunk's file.
 *
 * Every block's checksum is verified before it is answered. A file read races with merging: a block that does
 * not match is looked up again, and only if the index still says the same is it damaged: UNKNOWN from then on,
 * logged, never zeros (PROTOCOL 4.9), until a repair brings the good copy or it matches again (chunk_recheck.c).
 */
#include "storage/chunks/chunk_impl.h"

#include <xxhash.h>

#include "common/base/log.h"
#include "common/base/block_checksum.h"

#define SEARCH_RESTARTS_MAX 4
#define READ_TRIES_MAX 8

struct extent { /* consecutive blocks of one file */
    uint32_t first, count; /* within the item */
    uint8_t *to;
};

struct file_read {
    struct env_job job;
    struct chunk_read_op *op;
    struct chunk_read *item;
    struct chunk *of;    /* whose blocks they are ... */
    struct chunk *chunk; /* ... and whose file they are in: another's, if they are LENT */
    struct chunk_file *fh;
    struct vfs_file *opened;
    struct vfs_file *past; /* opened past the page cache */
    uint64_t file;
    uint64_t size; /* of the file, for a scrub */
    int status;
    bool direct; /* read from the disk past the page cache, unless it is all there */
    bool expect; /* more of it will be read: it may all come into memory */
    bool bad; /* a block did not match */
    uint32_t unreadable; /* so many blocks the disk refused */
    uint32_t n;
    struct extent extents[];
};

static void op_run(struct chunk_read_op *op);

static void op_task(struct env_task *t)
{
    op_run(container_of(t, struct chunk_read_op, task));
}

/* ---- blocks that are not what the index says ------------------------------------------------------------ */

static void mark_damaged(struct chunk_store *cs, struct chunk *c, uint32_t b)
{
    const struct block *blk = chunk_block_at(cs, c, b);

    LOG_ERR("storage", "checksum mismatch in a stored block; it is unreadable on this node until repaired",
            "ino=%llu index=%u block=%u version=%llu.%llu source=%u file=%llu", (unsigned long long)c->key.ino, c->key.index, b,
            (unsigned long long)blk->vepoch, (unsigned long long)blk->vseq, block_source(c, b), (unsigned long long)c->file);
    block_mark_corrupt(cs, c, b);
    cs->corrupt++;
    chunk_mark_dirty(cs, c);
    cs_damaged(cs, &c->key);
}

static void check_extent(struct file_read *fr, const struct extent *x, bool mark)
{
    struct chunk_store *cs = fr->op->cs;

    for (uint32_t i = 0; i < x->count; i++) {
        const struct chunk_block *want = &fr->item->blocks[x->first + i];
        uint32_t b = fr->item->first + x->first + i;
        struct block now;

        if (block_sum(x->to + (size_t)i * BLOCK_SIZE) == want->sum)
            continue;
        fr->bad = true;
        if (!mark)
            return;
        now = chunk_block_get(fr->of, b);
        if (now.kind == RUN_DATA && block_source(fr->of, b) == (fr->of == fr->chunk ? SOURCE_OWN_FILE : SOURCE_LIVE_FILE) &&
            now.vepoch == want->vepoch && now.vseq == want->vseq &&
            fr->chunk->file == fr->file)
            mark_damaged(cs, fr->of, b);
    }
}

/* ---- files ------------------------------------------------------------------------------------------------- */

/* Something in the extent cannot be read: only the blocks that cannot are lost. */
static uint32_t read_singly(struct vfs_file *f, const struct extent *x, uint32_t block)
{
    uint32_t lost = 0;

    for (uint32_t i = 0; i < x->count; i++) {
        uint8_t *to = x->to + (size_t)i * BLOCK_SIZE;

        if (vfs_pread(f, to, BLOCK_SIZE, (uint64_t)(block + i) * BLOCK_SIZE) == BLOCK_SIZE)
            continue;
        memset(to, 0, BLOCK_SIZE); /* then its sum fails */
        lost++;
    }
    return MAX(lost, 1); /* if at a second try all came, it is a warning, too */
}

static int file_open(struct file_read *fr, int flags, struct vfs_file **ret_f)
{
    struct chunk_store *cs = fr->op->cs;
    char path[512];

    chunk_file_path(cs, &fr->chunk->key, fr->file, path, sizeof path);
    return vfs_open(cs->vfs, path, flags, ret_f);
}

static int64_t read_extent(struct file_read *fr, struct vfs_file *f, const struct extent *x)
{
    uint64_t off = (uint64_t)(fr->item->first + x->first) * BLOCK_SIZE;
    size_t len = (size_t)x->count * BLOCK_SIZE;

    if (fr->direct && !vfs_cached(f, off, len)) {
        if (!fr->past && file_open(fr, VFS_DIRECT, &fr->past) < 0)
            fr->direct = false;
        else if (vfs_pread(fr->past, x->to, len, off) == (int64_t)len)
            return (int64_t)len;
    }
    return vfs_pread(f, x->to, len, off); /* whatever is wrong shows here, too */
}

static void file_run(struct env_job *j)
{
    struct file_read *fr = container_of(j, struct file_read, job);
    struct vfs_file *f = fr->fh ? fr->fh->f : NULL;

    if (!f) {
        fr->status = file_open(fr, VFS_RDWR, &fr->opened);
        f = fr->opened;
    }
    if (fr->status == 0 && fr->op->from_disk) {
        vfs_uncache(f);
        if (vfs_size(f, &fr->size) < 0)
            fr->size = 0;
    }
    for (uint32_t i = 0; i < fr->n && fr->status == 0; i++) {
        struct extent *x = &fr->extents[i];
        size_t len = (size_t)x->count * BLOCK_SIZE;
        int64_t got = read_extent(fr, f, x);

        if (got == -TC_E_IO) {
            fr->unreadable += read_singly(f, x, fr->item->first + x->first);
        } else if (got < 0) {
            fr->status = (int)got;
        } else if ((size_t)got < len) {
            memset(x->to + got, 0, len - (size_t)got); /* then its sum fails */
        }
        if (fr->status == 0)
            check_extent(fr, x, false);
    }
    if (fr->past)
        vfs_close(fr->past);
}

/* The payload has nothing of items that failed. */
static void op_finish(struct chunk_read_op *op)
{
    uint32_t at = 0;

    for (uint32_t i = 0; op->payload && i < op->n; i++) {
        struct chunk_read *rd = &op->items[i];
        uint32_t len = rd->data ? rd->n_data * BLOCK_SIZE : 0;

        if (rd->status < 0)
            continue;
        if (at != rd->payload_off)
            memmove(op->payload->data + at, op->payload->data + rd->payload_off, len);
        at += len;
    }
    if (op->payload)
        op->payload->len = at;
    if (!at)
        op->payload = buf_unref(op->payload);
    op->done(op);
}

static void item_done(struct chunk_read_op *op)
{
    ASSERT(op->left > 0);
    if (--op->left == 0)
        op_finish(op);
}

static void file_done(struct env_job *j)
{
    struct file_read *fr = container_of(j, struct file_read, job);
    struct chunk_read_op *op = fr->op;
    struct chunk_store *cs = op->cs;
    bool again = false;

    cs_job_done(cs, j);
    if (chunk_files_fewer(cs, fr->status)) {
        fr->status = 0;
        cs_job(cs, j->queue, j);
        return;
    }
    if (fr->opened)
        fr->fh = chunk_file_adopt(cs, fr->chunk, fr->file, fr->opened);
    if (fr->status == -TC_E_NOENT && fr->chunk->file == fr->file) { /* a lost file: none of it is known */
        chunk_file_forget(cs, fr->chunk);
        for (uint32_t i = 0; i < fr->n; i++)
            memset(fr->extents[i].to, 0, (size_t)fr->extents[i].count * BLOCK_SIZE);
        fr->bad = true;
        fr->status = 0;
    } else if (fr->status == -TC_E_NOENT) {
        fr->status = 0;
        again = true;
    }
    if (fr->unreadable)
        cs_unreadable(cs, fr->unreadable);
    if (fr->status < 0) {
        cs->disk_error = cs->disk_error || fr->status != -TC_E_MFILE;
        fr->item->status = fr->status;
        LOG_ERR("storage", "cannot read a chunk file", "err=%s", tc_error_name(fr->status));
    }
    for (uint32_t i = 0; fr->bad && fr->status == 0 && i < fr->n; i++)
        check_extent(fr, &fr->extents[i], true);
    again = again || (fr->bad && fr->status == 0);
    if (fr->chunk->file == fr->file)
        holes_look(cs, fr->chunk, fr->size);
    if (fr->expect && fr->fh && fr->status == 0)
        direct_io_prefetch(cs, fr->fh);
    chunk_file_unref(cs, fr->fh);
    if (fr->of != fr->chunk)
        chunk_put(cs, fr->of);
    chunk_put(cs, fr->chunk);
    free(fr);
    if (again)
        op->tries |= UINT32_C(1) << 31; /* the layout changed: all of it anew, when the others are back */
    if (op->left == 1 && (op->tries & UINT32_C(1) << 31)) {
        op->left = 0;
        env_defer(cs->env, &op->task);
        return;
    }
    item_done(op);
}

/* ---- one pass over an operation ---------------------------------------------------------------------------- */

/*
 * A search of the history begins again if a version has been deleted meanwhile, because the one that superseded it may have arrived in a
 * generation that the search had passed. After several such restarts it ignores its @budget, so that it ends.
 */
static void look_up(struct chunk_store *cs, struct chunk_read *rd, const struct work_budget *budget)
{
    struct chunk *c;
    int r;

    if (rd->resume_below && rd->deletions != *history_deletions(cs, &rd->key)) {
        rd->resume_below = 0;
        rd->restarts++;
    }
    if (!rd->resume_below)
        memset(rd->blocks, 0, rd->count * sizeof(*rd->blocks));
    rd->deletions = *history_deletions(cs, &rd->key);
    rd->pair = (struct chunk_pair){0};
    rd->n_data = rd->older = 0;
    rd->status = 0;
    r = chunk_get(cs, &rd->key, false, &c);
    if (r < 0 && rd->resume_below) {
        memset(rd->blocks, 0, rd->count * sizeof(*rd->blocks));
        rd->resume_below = 0;
    }
    if (r == -TC_E_NOENT)
        return; /* an intact index says: never written */
    if (r < 0) {
        rd->status = r;
        return;
    }
    if (rd->below) {
        history_read_as_of(cs, rd, c, rd->restarts < SEARCH_RESTARTS_MAX ? budget : NULL);
        for (uint32_t i = 0; i < rd->count; i++)
            rd->n_data += block_has_payload(&rd->blocks[i]);
        chunk_put(cs, c);
        return;
    }
    rd->pair = c->pair;
    /* A node that copies this chunk must look at the history to learn that it is in doubt. */
    rd->older = c->older ? MAX(history_below(c, UINT32_MAX), (uint32_t)c->older->doubt) : 0;
    for (uint32_t i = 0; i < rd->count && rd->first + i < c->n; i++) {
        struct block blk = chunk_block_get(c, rd->first + i);

        rd->blocks[i] = (struct chunk_block){blk.vepoch, blk.vseq, blk.sum, blk.kind, blk.stub};
        if (blk.kind == RUN_UNKNOWN) /* but its version: what is asked for it may be repaired with */
            rd->blocks[i].sum = 0;
        rd->n_data += block_has_payload(&rd->blocks[i]);
    }
    chunk_put(cs, c);
}

/* Is block @i of an item with `from` another's, or in another place than what is gathered now? */
static bool elsewhere(const struct chunk_read *rd, uint32_t i, const struct chunk *c, const struct file_read *fr)
{
    return rd->from[i] != c->key.gen || block_is_lent(c, rd->first + i) != (fr->of != fr->chunk);
}

/* What is at hand is copied; what is in the file is listed in @fr. Returns whether a block was found damaged. */
static bool gather(struct chunk_store *cs, struct chunk_read *rd, struct chunk *c, uint8_t *to, struct file_read *fr)
{
    bool damaged = false;

    for (uint32_t i = 0; i < rd->count; i++) {
        uint32_t b = rd->first + i;
        struct block blk = chunk_block_get(c, b);
        struct extent *last = fr->n ? &fr->extents[fr->n - 1] : NULL;
        bool ok = true;
        int r;

        if (!block_has_payload(&rd->blocks[i]))
            continue;
        if (rd->from && elsewhere(rd, i, c, fr)) {
            to += BLOCK_SIZE;
            continue;
        }
        if (blk.kind != RUN_DATA) /* An earlier item of this operation has found it corrupt since it was looked up. */
            return true;
        switch (block_source(c, b)) {
        case SOURCE_MEMORY:
            memcpy(to, c->pend[b].data, BLOCK_SIZE);
            break;
        case SOURCE_INDEX:
            r = chunk_packed_read(cs, &c->key, b, to);
            if (r < 0 && r != -TC_E_NOENT) { /* the kv failed, not the block */
                rd->status = r;
                return false;
            }
            ok = r == 0 && block_sum(to) == blk.sum;
            break;
        case SOURCE_OWN_FILE:
        case SOURCE_LIVE_FILE:
            ok = fr->file != 0;
            if (ok && last && last->first + last->count == i && last->to + (size_t)last->count * BLOCK_SIZE == to)
                last->count++;
            else if (ok)
                fr->extents[fr->n++] = (struct extent){i, 1, to};
            break;
        case SOURCE_STRIPE: /* It has been sealed since it was looked up. */
            return true;
        case SOURCE_NONE:
            ok = false;
            break;
        }
        if (!ok) {
            mark_damaged(cs, c, b);
            damaged = true;
        }
        to += BLOCK_SIZE;
    }
    return damaged;
}

static uint32_t blocks_in_file(const struct file_read *fr)
{
    uint32_t blocks = 0;

    for (uint32_t i = 0; i < fr->n; i++)
        blocks += fr->extents[i].count;
    return blocks;
}

/* From the page cache, on the loop. False: not all of it is there, or it does not match: let a job see. */
static bool read_nowait(struct chunk_read *rd, struct chunk *c, const struct file_read *fr)
{
    if (!c->fh || blocks_in_file(fr) > NOWAIT_BLOCKS)
        return false;
    for (uint32_t i = 0; i < fr->n; i++) {
        const struct extent *x = &fr->extents[i];
        size_t len = (size_t)x->count * BLOCK_SIZE;

        if (vfs_pread_nowait(c->fh->f, x->to, len, (uint64_t)(rd->first + x->first) * BLOCK_SIZE) != (int64_t)len)
            return false;
        for (uint32_t k = 0; k < x->count; k++) {
            if (block_sum(x->to + (size_t)k * BLOCK_SIZE) != rd->blocks[x->first + k].sum)
                return false;
        }
    }
    return true;
}

/*
 * What is read in bulk and for the first time in a while goes past the page cache: whoever reads it has it in his own,
 * and here it would be copied once more, in the place of something that is read again. The second reader leaves it
 * there for the third.
 */
static bool reads_past_cache(struct chunk_store *cs, const struct chunk_key *key, const struct file_read *fr)
{
    uint64_t hash = XXH3_64bits(key, sizeof(*key)), *slot = &cs->bulk_read[hash % BULK_SLOTS];

    if (blocks_in_file(fr) < BULK_BLOCKS || *slot == hash)
        return false;
    *slot = hash;
    return true;
}

/* The blocks that are @key's, in the file of @c. false: the layout changed under it (a damaged block was found). */
static bool start_part(struct chunk_read_op *op, struct chunk_read *rd, const struct chunk_key *key, struct chunk *c)
{
    struct chunk_store *cs = op->cs;
    struct chunk *of = c;
    struct file_read *fr;
    bool damaged;

    if (key->gen != c->key.gen && chunk_get(cs, key, false, &of) < 0) {
        chunk_put(cs, c);
        return false;
    }
    fr = tc_calloc(1, sizeof(*fr) + rd->count * sizeof(struct extent));
    fr->of = of;
    fr->chunk = c;
    fr->file = c->file;
    damaged = gather(cs, rd, of, op->payload->data + rd->payload_off, fr);
    rd->from_files += blocks_in_file(fr);
    if (damaged || rd->status < 0 || !fr->n || (!op->from_disk && read_nowait(rd, c, fr))) {
        free(fr);
        if (of != c)
            chunk_put(cs, of);
        chunk_put(cs, c);
        return !damaged;
    }
    fr->op = op;
    fr->item = rd;
    fr->fh = op->from_disk ? NULL : chunk_file_ref(c); /* An open handle would hide that the file has been deleted. */
    fr->direct = !op->from_disk && reads_past_cache(cs, &rd->key, fr);
    fr->expect = !op->from_disk && blocks_in_file(fr) < BULK_BLOCKS && direct_io_take_written(&cs->direct, &rd->key);
    fr->job.run = file_run;
    fr->job.done = file_done;
    op->left++;
    cs_job(cs, &cs->disk, &fr->job);
    return true;
}

/* Each generation whose blocks are among them: what has its own place, and what is still in the file of the newest. */
static bool start_older(struct chunk_read_op *op, struct chunk_read *rd)
{
    uint32_t done = UINT32_MAX;
    struct chunk_key key = rd->key;
    bool ok = true;

    for (uint32_t left = 1; left && ok && rd->status == 0;) { /* keys from the highest on */
        struct chunk *c;

        left = 0;
        for (uint32_t i = 0; i < rd->count; i++) {
            if (block_has_payload(&rd->blocks[i]) && rd->from[i] < done)
                left = MAX(left, rd->from[i] + 1);
        }
        if (!left)
            break;
        done = key.gen = left - 1;
        ok = chunk_get(op->cs, &key, false, &c) == 0 && start_part(op, rd, &key, c);
        if (ok && key.gen) {
            struct chunk_key file = key;

            file.gen = 0;
            ok = chunk_get(op->cs, &file, false, &c) == 0 && start_part(op, rd, &key, c);
        }
    }
    return ok;
}

static bool start_item(struct chunk_read_op *op, struct chunk_read *rd)
{
    struct chunk *c;

    if (!rd->data || !rd->n_data || rd->status < 0)
        return true;
    if (rd->from)
        return start_older(op, rd);
    if (chunk_get(op->cs, &rd->key, false, &c) < 0)
        return false;
    return start_part(op, rd, &rd->key, c);
}

static void rechecked(void *arg)
{
    struct chunk_read_op *op = arg;

    ASSERT(op->left > 0);
    if (--op->left == 0)
        env_defer(op->cs->env, &op->task);
}

/* Returns whether the operation has to wait for its suspect blocks to be read again, which it does only once. */
static bool recheck(struct chunk_read_op *op)
{
    if (op->rechecked)
        return false;
    op->rechecked = true;
    ASSERT(op->left == 0);
    for (uint32_t i = 0; i < op->n; i++) {
        if (op->items[i].status == 0)
            op->left += recheck_start(op->cs, &op->items[i], op->from_disk, rechecked, op);
    }
    return op->left > 0;
}

static bool has_version(struct chunk_store *cs, const struct chunk_read *rd, uint32_t i)
{
    struct chunk_key key = rd->key;
    struct block blk;
    struct chunk *c;

    key.gen = rd->from ? rd->from[i] : key.gen;
    if (chunk_get(cs, &key, false, &c) < 0)
        return false;
    blk = chunk_block_get(c, rd->first + i);
    chunk_put(cs, c);
    return block_is_stored(blk) && blk.vepoch == rd->blocks[i].vepoch && blk.vseq == rd->blocks[i].vseq;
}

/* Whether the data that an earlier step has found is still there. A snapshot's read follows the versions that have moved to the history. */
static bool follow_data(struct chunk_store *cs, struct chunk_read *rd)
{
    for (uint32_t i = 0; i < rd->count; i++) {
        if (!block_has_payload(&rd->blocks[i]) || has_version(cs, rd, i))
            continue;
        if (!rd->below || rd->from[i])
            return false;
        rd->from[i] = epoch_gen(rd->blocks[i].vepoch) + 1;
        if (!has_version(cs, rd, i))
            return false;
    }
    return true;
}

/* Looking up a snapshot's blocks may load a chunk's whole history, so it can take several steps. Returns whether it is done. */
static bool look_up_all(struct chunk_read_op *op)
{
    const struct work_budget budget = work_budget();
    const uint32_t earlier = op->looked_up + (op->looked_up < op->n && op->items[op->looked_up].resume_below);

    for (; op->looked_up < op->n; op->looked_up++) {
        if (op->from && !work_left(&budget))
            return false;
        if (op->items[op->looked_up].status != -TC_E_INVAL)
            look_up(op->cs, &op->items[op->looked_up], &budget);
        if (op->items[op->looked_up].resume_below)
            return false;
    }
    for (struct chunk_read *rd = op->items; rd < op->items + earlier; rd++) {
        if (rd->data && rd->status == 0 && !follow_data(op->cs, rd))
            look_up(op->cs, rd, NULL);
    }
    op->looked_up = 0;
    return true;
}

static void op_run(struct chunk_read_op *op)
{
    struct chunk_store *cs = op->cs;
    uint64_t blocks = 0;
    bool again = false;

    op->tries &= ~(UINT32_C(1) << 31);
    op->payload = buf_unref(op->payload);
    if (!look_up_all(op)) {
        env_defer(cs->env, &op->task);
        return;
    }
    for (uint32_t i = 0; i < op->n; i++) {
        op->items[i].payload_off = (uint32_t)(blocks * BLOCK_SIZE);
        op->items[i].from_files = 0;
        blocks += op->items[i].data ? op->items[i].n_data : 0;
    }
    if (recheck(op))
        return;
    if (op->tries++ > READ_TRIES_MAX) {
        for (uint32_t i = 0; i < op->n; i++)
            op->items[i].status = -TC_E_AGAIN;
        op_finish(op);
        return;
    }
    if (blocks) {
        op->payload = buf_new((uint32_t)(blocks * BLOCK_SIZE));
        op->payload->len = op->payload->cap;
    }
    op->left = 1;
    for (uint32_t i = 0; i < op->n; i++) {
        if (op->items[i].status == 0 && !start_item(op, &op->items[i]))
            again = true;
    }
    if (again)
        op->tries |= UINT32_C(1) << 31;
    if (again && op->left == 1) {
        op->left = 0;
        env_defer(cs->env, &op->task);
        return;
    }
    item_done(op);
}

void chunk_store_read(struct chunk_store *cs, struct chunk_read_op *op)
{
    uint64_t blocks = 0;
    bool older = false;

    op->cs = cs;
    op->task = (struct env_task){.fn = op_task};
    op->payload = NULL;
    op->tries = op->looked_up = 0;
    op->rechecked = false;
    op->left = 0;
    for (uint32_t i = 0; i < op->n; i++) {
        struct chunk_read *rd = &op->items[i];

        cs->reads++;
        rd->status = 0;
        if (rd->first >= BLOCKS_PER_CHUNK || rd->count > BLOCKS_PER_CHUNK - rd->first) {
            rd->status = -TC_E_INVAL;
            rd->count = 0;
        }
        rd->n_data = rd->resume_below = rd->restarts = 0;
        rd->pair = (struct chunk_pair){0};
        older = older || rd->below || rd->key.gen;
        blocks += rd->count;
    }
    op->blocks = tc_calloc(blocks + 1, sizeof(*op->blocks));
    op->from = older ? tc_calloc(blocks + 1, sizeof(*op->from)) : NULL;
    blocks = 0;
    for (uint32_t i = 0; i < op->n; i++) {
        op->items[i].blocks = op->blocks + blocks;
        op->items[i].from = op->items[i].below || op->items[i].key.gen ? op->from + blocks : NULL;
        for (uint32_t b = 0; op->items[i].from && b < op->items[i].count; b++)
            op->items[i].from[b] = op->items[i].key.gen;
        blocks += op->items[i].count;
    }
    env_defer(cs->env, &op->task);
}

void chunk_read_op_fini(struct chunk_read_op *op)
{
    op->payload = buf_unref(op->payload);
    free(op->blocks);
    free(op->from);
    op->blocks = NULL;
    op->from = NULL;
}
