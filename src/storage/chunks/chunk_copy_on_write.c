/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Copy-on-write for snapshots (PROTOCOL 13.8). The *live chunk* has the newest version of each block, and superseded versions that
 * snapshots need belong to separate *history chunks* (chunk_history.c). The bytes of such a version initially stay where they are, in the
 * live chunk's file, and the block is called *lent*.
 *
 * Newer data waits in the journal until the *merge*, the background task that writes it to the chunk files. Before the merge overwrites
 * lent blocks, it calls history_copy_lent(), which asynchronously copies them to their history chunks:
 *
 *   read the old bytes ──► write them again with the same version ──► durable, so the merge may overwrite them
 *
 * The write goes through the journal, so after a crash at any point the old bytes are either in the file or in the journal.
 *
 * A block that fails its checksum may become readable again, or be repaired from another replica. The merge therefore leaves its chunk
 * out. When a checkpoint is due, it *carries* the chunk's pending data to the end of the journal, so that the wait costs no space. After
 * ten minutes, or if the user's file has been deleted and is in no snapshot, the history chunk records that this replica has lost that
 * version, and the merge may overwrite the bytes. Any other error is returned to the merge.
 */
#include "storage/chunks/chunk_impl.h"

#include <endian.h>

#include "common/base/le.h"
#include "common/base/log.h"
#include "common/base/test_rules.h"

#define HOLD_NS_MAX (600 * NS_PER_S)

struct lent_move {
    struct chunk_store *cs;
    struct chunk *chunk;
    void (*done)(void *arg, int status);
    void *arg;
    struct chunk_read_op read;
    struct chunk_write_op write;
    struct chunk_read *reads;
    uint32_t n;
    struct chunk_write *writes;
    uint32_t *keys; /* for each write, the key generation of the history chunk that owns the block */
    uint64_t *sums;
};

static void finish(struct lent_move *m, int status)
{
    void (*done)(void *arg, int status) = m->done;
    void *arg = m->arg;

    if (status == 0 && m->chunk->older)
        m->chunk->older->held_until = 0;
    buf_unref(m->write.payload);
    chunk_put(m->cs, m->chunk);
    free(m->reads);
    free(m->writes);
    free(m->keys);
    free(m->sums);
    free(m);
    done(arg, status);
}

static void written(struct chunk_write_op *op)
{
    struct lent_move *m = container_of(op, struct lent_move, write);
    int status = 0;

    for (uint32_t i = 0; i < op->n; i++) {
        if (op->items[i].status == -TC_E_FENCED) /* The file is deleted and in no snapshot, so a trim will follow. */
            history_lost(m->cs, m->chunk, m->keys[i], op->items[i].first);
        else if (op->items[i].status < 0)
            status = op->items[i].status;
    }
    finish(m, status);
}

/* Whether the chunk's pending data may keep waiting for the sake of a suspect block. */
static bool may_hold(const struct chunk_store *cs, struct chunk *c)
{
    if (!c->older->held_until)
        c->older->held_until = env_now(cs->env) + HOLD_NS_MAX;
    return env_now(cs->env) < c->older->held_until && cs->held_bytes < cs->opt.memory.pending / HELD_DIVISOR;
}

/* Writes the blocks that were read. Those that are corrupt make the chunk wait, or are recorded as lost and are no longer lent. */
static void have_read(struct chunk_read_op *op)
{
    struct lent_move *m = container_of(op, struct lent_move, read);
    struct chunk_key key = m->chunk->key;
    uint32_t n = 0, at = 0;
    int status = 0;

    for (uint32_t i = 0; i < op->n; i++) {
        struct chunk_read *rd = &op->items[i];

        if (rd->status < 0)
            status = rd->status;
        for (uint32_t b = 0; rd->status == 0 && b < rd->count; b++) {
            const struct chunk_block *v = &rd->blocks[b];

            if (v->stub) /* It has been sealed meanwhile, and is no longer lent. */
                continue;
            if (v->kind == RUN_UNKNOWN && m->chunk->older && may_hold(m->cs, m->chunk) && TC_RULE(READ_ERROR_PASSES)) {
                status = status ? status : -TC_E_UNKNOWN_BLOCK;
                continue;
            }
            if (v->kind == RUN_UNKNOWN)
                LOG_ERR("storage", "overwriting a snapshot's block that has remained unreadable on this node",
                        "ino=%llu index=%u block=%u", (unsigned long long)key.ino, key.index, rd->first + b);
            if (v->kind != RUN_DATA) {
                history_lost(m->cs, m->chunk, rd->key.gen, rd->first + b);
                continue;
            }
            m->sums[n] = htole64(v->sum);
            m->keys[n] = rd->key.gen;
            m->writes[n] = (struct chunk_write){.key = key, .first = rd->first + b, .count = 1, .vepoch = v->vepoch,
                                                .vseq = v->vseq, .flags = WRITE_REPAIR, .proven = true, .makes_way = true,
                                                .sums = (const uint8_t *)&m->sums[n],
                                                .data = op->payload->data + (size_t)at++ * BLOCK_SIZE};
            n++;
        }
    }
    m->write = (struct chunk_write_op){.items = m->writes, .n = n, .payload = op->payload ? buf_ref(op->payload) : NULL, .done = written};
    chunk_read_op_fini(op);
    if (status < 0 || !n)
        finish(m, status);
    else
        chunk_write_now(m->cs, &m->write);
}

/* Finds the history chunk that has its bytes in the place of each pending block. @out has its key generation, or 0 if there is none. */
static void find_owners(struct chunk_store *cs, struct chunk *c, uint32_t out[BLOCKS_PER_CHUNK])
{
    uint32_t sought[BLOCKS_PER_CHUNK], n = 0;

    memset(out, 0, BLOCKS_PER_CHUNK * sizeof(*out));
    for (uint32_t b = 0; b < c->n; b++) {
        if (c->pend[b].buf && history_is_lent(c, b))
            sought[n++] = b;
    }
    for (uint32_t i = c->older->n; n && i-- > 0;) {
        struct chunk_key k = c->key;
        struct chunk *p;
        uint32_t left = 0;
        int r;

        k.gen = c->older->keys[i];
        r = chunk_get(cs, &k, false, &p);
        if (r == -TC_E_NOENT)
            continue;
        if (r < 0)
            cs_fail(cs, r, "index write failed");
        for (uint32_t at = 0; at < n; at++) {
            if (r < 0 || block_is_lent(p, sought[at])) /* After an error, assume that it is lent, so that it is not overwritten. */
                out[sought[at]] = k.gen;
            else
                sought[left++] = sought[at];
        }
        n = left;
        if (r == 0)
            chunk_put(cs, p);
    }
}

bool history_copy_lent(struct chunk_store *cs, struct chunk *c, void (*done)(void *arg, int status), void *arg)
{
    struct lent_move *m;
    uint32_t blocks = 0, owners[BLOCKS_PER_CHUNK];

    if (!history_has_lent(c) || !c->pend)
        return false;
    m = tc_calloc(1, sizeof(*m));
    m->reads = tc_calloc(c->n_pend, sizeof(*m->reads));
    ASSERT(m->reads && c->n_pend > 0);
    find_owners(cs, c, owners);
    for (uint32_t b = 0; b < c->n; b++) {
        struct chunk_read *last = m->n ? &m->reads[m->n - 1] : NULL;
        uint32_t key = owners[b];

        if (!key) {
            if (c->pend[b].buf)
                history_set_lent(c, b, false);
            continue;
        }
        blocks++;
        if (last && last->key.gen == key && last->first + last->count == b) {
            last->count++;
            continue;
        }
        m->reads[m->n] = (struct chunk_read){.key = c->key, .first = b, .count = 1, .data = true};
        m->reads[m->n++].key.gen = key;
    }
    if (!m->n) {
        free(m->reads);
        free(m);
        return false;
    }
    m->cs = cs;
    m->chunk = c;
    c->refs++;
    m->done = done;
    m->arg = arg;
    m->writes = tc_calloc(blocks, sizeof(*m->writes));
    m->keys = tc_calloc(blocks, sizeof(*m->keys));
    m->sums = tc_calloc(blocks, sizeof(*m->sums));
    m->read = (struct chunk_read_op){.items = m->reads, .n = m->n, .done = have_read};
    chunk_store_read(cs, &m->read);
    return true;
}

/* ---- carrying pending data ---- */

struct carry {
    uint32_t left;
    int status;
    void (*done)(void *arg, int status);
    void *arg;
};

static void carried(void *arg, int status)
{
    struct carry *carry = arg;

    carry->status = status < 0 ? status : carry->status;
    if (--carry->left > 0)
        return;
    carry->done(carry->arg, carry->status);
    free(carry);
}

/* The items count as superseded, because a newer write may be in flight. */
static int carry_blocks(struct chunk_store *cs, const struct chunk *c, const uint32_t *blocks, uint32_t n, struct carry *carry)
{
    size_t len = REC_HEAD + (size_t)n * (REC_ITEM + 8 + BLOCK_SIZE);
    uint8_t *record = tc_malloc(len), *item = record + REC_HEAD, *data = item + (size_t)n * (REC_ITEM + 8);

    rec_put_head(record, REC_WRITE, (uint16_t)n);
    rec_put_newer(record);
    record[REC_AT_ROLE] = ROLE_CARRIED;
    for (uint32_t i = 0; i < n; i++, item += REC_ITEM + 8, data += BLOCK_SIZE) {
        const struct block *blk = &c->blocks[blocks[i]];

        rec_put_item(item, &(struct rec_item){.key = c->key, .first = blocks[i], .count = 1, .vepoch = blk->vepoch, .vseq = blk->vseq,
                                              .inl = true, .superseded = true});
        put64(item + REC_ITEM, blk->sum);
        memcpy(data, c->pend[blocks[i]].data, BLOCK_SIZE);
    }
    return rec_append_applied(cs, record, len, carried, carry);
}

int history_carry_pending(struct chunk_store *cs, const struct chunk *c, void (*done)(void *arg, int status), void *arg)
{
    uint32_t blocks[BLOCKS_PER_CHUNK], n = 0, max = record_blocks_max(cs);
    struct carry *carry;
    int r = -TC_E_NOENT;

    if (*deletions_in_flight(cs, c->key.ino)) /* The copy would follow the deletion in the journal, and undo it in a replay. */
        return -TC_E_AGAIN;
    carry = tc_malloc(sizeof(*carry));
    *carry = (struct carry){.done = done, .arg = arg};
    for (uint32_t b = 0; c->pend && b < c->n; b++) {
        if (c->pend[b].buf)
            blocks[n++] = b;
    }
    for (uint32_t i = 0; i < n && carry->status == 0; i += max) {
        r = carry->status = carry_blocks(cs, c, blocks + i, MIN(max, n - i), carry);
        carry->left += r == 0;
    }
    if (carry->left)
        return 0;
    free(carry);
    return r;
}
