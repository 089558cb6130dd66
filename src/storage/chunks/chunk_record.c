/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Journal records of the chunk store, and what each does to the index. The live path and the replay after a
 * start go through the same functions, so a restart from disk alone gives the state that was answered for.
 *
 * Applying is idempotent: the newest version of a block wins, an equal one only lends its data to a block whose
 * place is the journal. A version of a higher generation replaces nothing: the older one is kept (chunk_history.c).
 * WRITE: head, items each followed by their sums, then the data of inline items. All numbers little-endian.
 * The journal checks the records' bytes; the shape is checked here.
 */
#include "storage/chunks/chunk_impl.h"

#include <endian.h>

#include "common/base/le.h"
#include "common/base/log.h"
#include "common/base/test_rules.h"
#include "common/wire/map_work.h"
#include "storage/chunks/chunk_salvage.h"
#include "storage/chunks/fragment_rows.h"

#define REC_VERSION 1
#define REC_VERSION_OLDER 2 /* generations: of versions, and of what a trim leaves */
#define REC_VERSION_FRAGMENT 3
#define REC_VERSION_STUBS 4
#define TRIM_BYTES 60
enum { ITEM_ZERO = 1, ITEM_INLINE = 2, ITEM_REPAIR = 4, ITEM_LOST = 8, ITEM_SUPERSEDED = 16 };

void rec_put_head(uint8_t *p, uint8_t type, uint16_t n)
{
    memset(p, 0, REC_HEAD);
    p[0] = type;
    p[1] = type == REC_FRAGMENT ? REC_VERSION_FRAGMENT : REC_VERSION;
    put_le(p + 2, n, 2);
}

void rec_put_newer(uint8_t *p)
{
    if (p[1] < REC_VERSION_OLDER)
        p[1] = REC_VERSION_OLDER;
}

void rec_put_stubs(uint8_t *p)
{
    p[1] = REC_VERSION_STUBS;
}

static void put_key(uint8_t *p, const struct chunk_key *k)
{
    put_le(p, k->pg, 2);
    put_le(p + 4, k->gen, 4);
    put_le(p + 8, k->ino, 8);
    put_le(p + 16, k->index, 4);
}

static struct chunk_key get_key(const uint8_t *p)
{
    return (struct chunk_key){get_le(p, 2), get_le(p + 8, 8), (uint32_t)get_le(p + 16, 4), (uint32_t)get_le(p + 4, 4)};
}

void rec_put_item(uint8_t *p, const struct rec_item *it)
{
    put_key(p, &it->key);
    p[2] = (uint8_t)((it->zero ? ITEM_ZERO : 0) | (it->inl ? ITEM_INLINE : 0) | (it->repair ? ITEM_REPAIR : 0) |
                     (it->lost ? ITEM_LOST : 0) | (it->superseded ? ITEM_SUPERSEDED : 0));
    p[3] = it->stub;
    put_le(p + 20, it->first, 2);
    put_le(p + 22, it->count, 2);
    put_le(p + 24, it->file, 8);
    put_le(p + 32, it->vepoch, 8);
    put_le(p + 40, it->vseq, 8);
    put_le(p + 48, it->pair.vepoch, 8);
    put_le(p + 56, it->pair.vseq, 8);
    put_le(p + 64, it->pair.size, 8);
    put_le(p + 72, it->pair.mtime, 8);
}

static int get_item(const uint8_t **p, const uint8_t *end, struct rec_item *it)
{
    const uint8_t *q = *p;
    size_t sums;

    if (end - q < REC_ITEM)
        return -TC_E_DAMAGED;
    *it = (struct rec_item){.key = get_key(q), .zero = q[2] & ITEM_ZERO, .inl = q[2] & ITEM_INLINE, .repair = q[2] & ITEM_REPAIR};
    it->lost = q[2] & ITEM_LOST;
    it->superseded = q[2] & ITEM_SUPERSEDED;
    it->stub = q[3];
    it->first = (uint32_t)get_le(q + 20, 2);
    it->count = (uint32_t)get_le(q + 22, 2);
    it->file = get_le(q + 24, 8);
    it->vepoch = get_le(q + 32, 8);
    it->vseq = get_le(q + 40, 8);
    it->pair = (struct chunk_pair){get_le(q + 48, 8), get_le(q + 56, 8), get_le(q + 64, 8), get_le(q + 72, 8)};
    if (it->first + it->count > BLOCKS_PER_CHUNK || (!it->vepoch && !it->lost) || it->key.gen || (it->lost && (it->inl || it->zero)))
        return -TC_E_DAMAGED;
    if (it->stub && (it->inl || it->zero || it->lost || it->file))
        return -TC_E_DAMAGED;
    q += REC_ITEM;
    sums = it->zero ? 0 : it->count * 8u;
    if ((size_t)(end - q) < sums)
        return -TC_E_DAMAGED;
    it->sums = q;
    *p = q + sums;
    return 0;
}

static int version_cmp(uint64_t ae, uint64_t as, uint64_t be, uint64_t bs)
{
    if (ae != be)
        return ae < be ? -1 : 1;
    return as == bs ? 0 : as < bs ? -1 : 1;
}

/* An item that fills a block without a version is proven to be its newest, and has to do so again in a replay. */
bool rec_is_superseded(const struct chunk *c, const struct rec_item *it)
{
    bool superseded = false;

    for (uint32_t b = it->first; b < it->first + it->count; b++) {
        struct block blk = chunk_block_get(c, b);

        if (blk.kind == RUN_UNKNOWN && !blk.vepoch)
            return false;
        superseded = superseded || version_cmp(it->vepoch, it->vseq, blk.vepoch, blk.vseq) < 0;
    }
    return superseded;
}

/*
 * A merge may be writing pending blocks to the file. A replay has no merge, and must let go of a file that was deleted before the crash,
 * whatever data a newer row has elsewhere. Otherwise a later write would create the file again without syncing its name.
 */
void drop_unused_file(struct chunk_store *cs, struct chunk *c)
{
    if (!c->file || c->direct_n || (c->n_pend && cs->journal) || chunk_any_in_file(c))
        return;
    chunk_file_retire(cs, c);
    chunk_mark_dirty(cs, c);
}

uint32_t rec_apply(struct chunk_store *cs, struct chunk *c, const struct rec_item *it, struct buf *buf,
                   const uint8_t *data)
{
    bool was_empty = !file_gap_cover(cs, c) && chunk_is_empty(c); /* The gap may be newer than the write. */
    uint32_t fresh = 0;

    ASSERT(!c->key.gen && it->vepoch && it->first + it->count <= BLOCKS_PER_CHUNK);
    if (it->file) {
        if (it->file != c->file) /* Only a replay names a file that is waiting to be deleted. */
            chunk_file_keep(cs, &c->key, it->file);
        if (it->file > c->file) {
            chunk_file_retire(cs, c);
            c->file = it->file;
        }
        c->file_durable = c->file_durable || it->file == c->file;
        cs->file_last = MAX(cs->file_last, it->file);
    }
    for (uint32_t i = 0; i < it->count; i++) {
        uint32_t b = it->first + i;
        const struct block *blk = chunk_block_at(cs, c, b);
        uint64_t sum = it->zero ? 0 : get_le(it->sums + 8 * i, 8);
        const struct chunk_block v = {it->vepoch, it->vseq, sum, rec_kind(it), it->stub};
        int cmp = version_cmp(it->vepoch, it->vseq, blk->vepoch, blk->vseq);

        if (it->superseded && blk->kind == RUN_UNKNOWN && !blk->vepoch) {
            gaps_confirm_loss(cs, &c->key); /* The block has been written, so it must never become absent. */
            continue;
        }
        if (c->older && blk->kind == RUN_NONE && history_covers(cs, c, b, epoch_gen(it->vepoch))) {
            history_put(cs, c, it, i, buf, data ? data + (size_t)i * BLOCK_SIZE : NULL);
            continue;
        }
        if (cmp < 0 && TC_RULE(NEWER_WINS)) {
            if (epoch_gen(it->vepoch) < epoch_gen(blk->vepoch))
                history_put(cs, c, it, i, buf, data ? data + (size_t)i * BLOCK_SIZE : NULL);
            continue;
        }
        if (cmp == 0) { /* the same content: it can only lend its data */
            bool lost = block_lacks_data(c, b) || rec_repairs(it, c, b);
            bool recorded = blk->kind == RUN_UNKNOWN && !blk->sum; /* as lost, without its checksum */

            if (rec_kind(it) != RUN_DATA || (blk->sum != sum && !recorded) || !lost)
                continue;
        }
        if (epoch_gen(blk->vepoch) < epoch_gen(it->vepoch) && blk->kind != RUN_NONE && TC_RULE(OLDER_KEPT))
            history_retain(cs, c, b);
        else if (block_may_be_uncovered(c, b))
            (void)history_remove(cs, c, b, blk->vepoch, blk->vseq);
        cs->repaired += blk->kind == RUN_UNKNOWN && !it->lost;
        fresh += it->zero == (blk->kind == RUN_DATA);
        if (it->zero && !TC_RULE(ZERO_VERSION))
            block_clear(cs, c, b);
        else
            block_store(cs, c, b, block_as_written(v, false, !it->inl));
        if (it->inl && !it->zero)
            chunk_pend_set(cs, c, b, buf, data + (size_t)i * BLOCK_SIZE);
    }
    if (version_cmp(it->pair.vepoch, it->pair.vseq, c->pair.vepoch, c->pair.vseq) > 0 || !TC_RULE(SIZE_PAIR))
        c->pair = it->pair;
    if (was_empty && !chunk_is_empty(c))
        cs->n_chunks++;
    chunk_mark_dirty(cs, c);
    if (!it->inl)
        drop_unused_file(cs, c);
    chunk_audit(cs, c);
    return fresh;
}

/* ---- removing ---------------------------------------------------------------------------------------- */

void chunk_changed(struct chunk_store *cs, struct chunk *c, bool was_empty)
{
    chunk_mark_dirty(cs, c);
    if (!was_empty && chunk_is_empty(c))
        cs->n_chunks--;
    drop_unused_file(cs, c);
    chunk_audit(cs, c);
}

void chunk_trimmed(struct chunk_store *cs, struct chunk *c, bool was_empty, bool changed)
{
    drop_unused_file(cs, c);
    if (changed || chunk_is_empty(c)) /* The row of an empty chunk is to be deleted. */
        chunk_changed(cs, c, was_empty);
}

void chunk_trim_one(struct chunk_store *cs, struct chunk *c, const struct chunk_trim_op *op)
{
    uint64_t start = (uint64_t)c->key.index * CHUNK_SIZE, size = op->size, epoch = op->epoch;
    bool was_empty = chunk_is_empty(c), any = false, changed = false;

    work_count(WORK_ITEMS, c->n / SCANNED_PER_UNIT);
    digests_log(cs, &c->key, true);
    if (c->older || op->n_kept) {
        history_trim(cs, c, op);
        return;
    }
    for (uint32_t b = 0; b < c->n; b++) {
        if (start + (uint64_t)b * BLOCK_SIZE < size || c->blocks[b].kind == RUN_NONE)
            continue;
        if (c->blocks[b].kind == RUN_UNKNOWN && !c->blocks[b].vepoch && epoch != UINT64_MAX)
            continue; /* it may have been newer: only a quorum can say that it is none */
        if (c->blocks[b].vepoch < epoch || !TC_RULE(TRIM_EPOCH)) {
            block_clear(cs, c, b);
            changed = true;
        }
    }
    for (uint32_t b = 0; b < c->n; b++)
        any = any || c->blocks[b].kind != RUN_NONE;
    if (!any && start >= size && c->pair.vepoch < epoch)
        c->pair = (struct chunk_pair){0};
    chunk_trimmed(cs, c, was_empty, changed);
}

bool rec_purge_keeps(struct slice purge, const struct chunk *c, uint32_t b)
{
    const uint8_t *q = purge.data, *end = q + purge.len;
    struct rec_item it;

    while (c->blocks[b].vepoch && get_item(&q, end, &it) == 0 && (it.lost || !it.count)) {
        if (it.first == b && it.vepoch == c->blocks[b].vepoch && it.vseq == c->blocks[b].vseq)
            return true;
    }
    return false;
}

void chunk_drop_one(struct chunk_store *cs, struct chunk *c, struct slice purge)
{
    bool was_empty = chunk_is_empty(c);

    for (uint32_t b = 0; b < c->n; b++) {
        if (!rec_purge_keeps(purge, c, b))
            block_clear(cs, c, b);
    }
    c->pair = (struct chunk_pair){0};
    c->holes_confirmed = false;
    if (c->older)
        history_drop(cs, c, purge);
    chunk_changed(cs, c, was_empty);
}

size_t rec_trim_bytes(const struct chunk_trim_op *op)
{
    return TRIM_BYTES + (op->made || op->n_kept ? 4 + 4 * (size_t)op->n_kept : 0);
}

void rec_put_trim(uint8_t *p, const struct chunk_trim_op *op)
{
    rec_put_head(p, REC_TRIM, 1);
    put_le(p + 8, op->ino, 8);
    put_le(p + 16, op->size, 8);
    put_le(p + 24, op->epoch, 8);
    put_le(p + 32, op->from, 8);
    put_le(p + 40, op->to, 8);
    put_le(p + 48, op->gc_id, 8);
    put_le(p + 56, op->pg_count, 4);
    if (!op->made && !op->n_kept)
        return;
    rec_put_newer(p);
    put_le(p + TRIM_BYTES, op->made, 4);
    for (uint32_t i = 0; i < op->n_kept; i++)
        put_le(p + TRIM_BYTES + 4 + 4 * (size_t)i, op->kept[i], 4);
}

int trim_parse(const uint8_t *p, size_t n, struct chunk_trim_op *op)
{
    bool newer = p[1] == REC_VERSION_OLDER;
    uint32_t *kept;

    if (n < TRIM_BYTES + (newer ? 4u : 0) || n % 4 || (n > TRIM_BYTES && !newer))
        return -TC_E_DAMAGED;
    *op = (struct chunk_trim_op){.ino = get_le(p + 8, 8), .size = get_le(p + 16, 8), .epoch = get_le(p + 24, 8),
                                 .from = get_le(p + 32, 8), .to = get_le(p + 40, 8),
                                 .gc_id = get_le(p + 48, 8), .pg_count = (uint32_t)get_le(p + 56, 4)};
    if (!op->pg_count || op->to > UINT32_MAX)
        return -TC_E_DAMAGED;
    if (!newer)
        return 0;
    op->made = (uint32_t)get_le(p + TRIM_BYTES, 4);
    op->n_kept = (uint32_t)(n - TRIM_BYTES - 4) / 4;
    op->own = kept = tc_calloc(op->n_kept + 1, sizeof(*kept));
    for (uint32_t i = 0; i < op->n_kept; i++)
        kept[i] = (uint32_t)get_le(p + TRIM_BYTES + 4 + 4 * (size_t)i, 4);
    op->kept = kept;
    return 0;
}

size_t rec_put_drop(uint8_t *p, const struct chunk_key *key)
{
    rec_put_head(p, REC_DROP, 1);
    put_key(p + 8, key);
    put_le(p + 10, 0, 2);
    return 28;
}

/* ---- replay --------------------------------------------------------------------------------------------- */

int rec_apply_write(struct chunk_store *cs, const uint8_t *p, size_t len)
{
    const uint8_t *end = p + len, *q = p + REC_HEAD, *data;
    uint32_t n = (uint32_t)get_le(p + 2, 2);
    uint64_t inline_bytes = 0;
    struct rec_item it;
    struct buf *buf;
    int r = 0;

    for (uint32_t i = 0; i < n; i++) {
        r = get_item(&q, end, &it);
        if (r < 0)
            return r;
        if (p[0] == REC_SEAL && !it.stub)
            return -TC_E_DAMAGED;
        inline_bytes += it.inl ? it.count * (uint64_t)BLOCK_SIZE : 0;
    }
    if ((uint64_t)(end - q) != inline_bytes)
        return -TC_E_DAMAGED;
    buf = inline_bytes ? buf_copy(q, (uint32_t)inline_bytes) : NULL;
    data = buf ? buf->data : NULL;
    q = p + REC_HEAD;
    for (uint32_t i = 0; i < n && r == 0; i++) {
        struct chunk *c;

        r = get_item(&q, end, &it);
        ASSERT(r == 0);
        r = chunk_get(cs, &it.key, true, &c);
        if (r < 0)
            break;
        if (i == 0 && p[REC_AT_PURGE])
            chunk_drop_one(cs, c, slice_of(p + REC_HEAD, len - REC_HEAD - inline_bytes));
        if (p[0] == REC_SEAL)
            r = seal_apply(cs, c, &it);
        else if (p[REC_AT_ROLE] == ROLE_VERDICTS)
            r = verdict_apply(cs, c, &it);
        else if (p[REC_AT_PURGE] && !it.count)
            uncovered_apply(cs, c, &it);
        else if (it.lost && !p[REC_AT_PURGE])
            lost_apply(cs, c, &it);
        else if (!it.lost)
            (void)rec_apply(cs, c, &it, it.inl ? buf : NULL, it.inl ? data : NULL);
        data = it.inl ? data + (size_t)it.count * BLOCK_SIZE : data;
        chunk_put(cs, c);
    }
    buf_unref(buf);
    return r;
}

int rec_write_done(struct chunk_store *cs, const struct journal_req *req, struct iovec record, int status)
{
    cs_append_done(cs);
    if (status == 0) {
        const uint8_t *p = record.iov_base;

        status = p[0] == REC_FRAGMENT ? fragment_record_apply(cs, slice_of(p, record.iov_len)) : rec_apply_write(cs, p, record.iov_len);
        if (status < 0)
            cs_fail(cs, status, "index write failed");
        cs_apply_pos(cs, req->end);
        merge_kick(cs);
    } else if (status != -TC_E_NOSPC) {
        cs_fail(cs, status, "journal write failed");
    }
    return status;
}

struct applied_record {
    struct journal_req req;
    struct chunk_store *cs;
    struct iovec iov;
    void (*done)(void *arg, int status);
    void *arg;
};

static void applied_record_done(struct journal_req *req, int status)
{
    struct applied_record *a = container_of(req, struct applied_record, req);

    cs_append_done(a->cs);
    if (status == 0) {
        cs_apply_pos(a->cs, req->end);
        merge_kick(a->cs);
    } else if (status != -TC_E_NOSPC) {
        cs_fail(a->cs, status, "journal write failed");
    }
    if (a->done)
        a->done(a->arg, status);
    free(a->iov.iov_base);
    free(a);
}

int rec_append_applied(struct chunk_store *cs, uint8_t *record, size_t len, void (*done)(void *arg, int status), void *arg)
{
    struct applied_record *a = tc_malloc(sizeof(*a));
    int r;

    *a = (struct applied_record){.req = {.done = applied_record_done}, .cs = cs, .iov = {record, len}, .done = done, .arg = arg};
    r = cs_append(cs, &a->iov, 1, &a->req);
    if (r < 0) {
        free(record);
        free(a);
    }
    return r;
}

static int replay_drop(struct chunk_store *cs, const uint8_t *p, size_t len)
{
    struct chunk_key key;
    struct chunk *c;
    int r;

    if (len != 28)
        return -TC_E_DAMAGED;
    key = get_key(p + 8);
    r = chunk_get(cs, &key, false, &c);
    if (r < 0)
        return r == -TC_E_NOENT ? 0 : r;
    chunk_drop_one(cs, c, slice_of("", 0));
    chunk_put(cs, c);
    return 0;
}

static bool version_is_known(uint8_t type, uint8_t version)
{
    if (version == REC_VERSION_STUBS)
        return type == REC_WRITE || type == REC_SEAL;
    return version <= (type == REC_FRAGMENT ? REC_VERSION_FRAGMENT : REC_VERSION_OLDER);
}

int rec_replay(void *arg, uint64_t pos, struct slice rec)
{
    struct chunk_store *cs = arg;
    struct chunk_trim_op trim;
    const uint8_t *p = rec.data;
    int r;

    if (pos < cs->applied)
        return 0;
    if (rec.len < REC_HEAD)
        return -TC_E_DAMAGED;
    if (!version_is_known(p[0], p[1]))
        return -TC_E_VERSION;
    switch (p[0]) {
    case REC_WRITE:
        return p[REC_AT_PURGE] || p[REC_AT_ROLE] == ROLE_PURGE_CONTINUED ? purge_collect(cs, rec) : rec_apply_write(cs, p, rec.len);
    case REC_SEAL:
        return rec_apply_write(cs, p, rec.len);
    case REC_TRIM:
        r = trim_parse(p, rec.len, &trim);
        if (r < 0)
            return r;
        r = trim_apply(cs, &trim);
        free(trim.own);
        return r;
    case REC_DROP:
        purge_abandon(cs);
        return p[REC_AT_PURGE] ? 0 : replay_drop(cs, p, rec.len);
    case REC_FRAGMENT:
        return fragment_record_apply(cs, rec);
    default:
        LOG_ERR("storage", "journal record of unknown type", "pos=%llu type=%u", (unsigned long long)pos, p[0]);
        return -TC_E_VERSION;
    }
}
