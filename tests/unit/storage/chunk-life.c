/* SPDX-License-Identifier: Apache-2.0 */
/* Implements chunk-life.h. */
#include "unit/storage/chunk-life.h"

#include <check.h>
#include <stdlib.h>
#include <xxhash.h>

#include "sim/checks/digest_audit.h"

struct chunk_key key_of(uint32_t c)
{
    return (struct chunk_key){.ino = 7, .index = c};
}

uint64_t epoch_of(const struct life *l)
{
    return ((uint64_t)l->made << EPOCH_GEN_SHIFT) + 1 + l->seq;
}

void start_store(struct life *l)
{
    ck_assert_int_eq(lone_store_start(&l->at, 4 << 20, 16 << 10), 0);
    l->fibers = (struct fibers){.env = l->at.env};
}

void stop_store(struct life *l, enum sim_loss loss)
{
    fibers_fini(&l->fibers);
    lone_store_stop(&l->at);
    sim_disk_power_loss(sim_node_disk(l->at.node), loss);
}

struct life *life_new(uint64_t seed)
{
    struct life *l = calloc(1, sizeof *l);

    lone_store_init(&l->at, seed);
    start_store(l);
    return l;
}

void life_free(struct life *l)
{
    fibers_fini(&l->fibers);
    lone_store_fini(&l->at);
    free(l);
}

/* ---- writing ------------------------------------------------------------------------------------------------- */

void wop_done(struct chunk_write_op *op)
{
    struct wop *w = container_of(op, struct wop, op);
    struct chunk_write *it = &w->item;

    for (uint32_t b = it->first; it->status == 0 && b < it->first + it->count; b++) {
        struct model_block *m = &w->l->now.blocks[it->key.index][b];

        m->acked = MAX(m->acked, it->vseq);
    }
    w->l->writes[it->vseq].acked = it->status == 0;
    buf_unref(op->payload);
    op->payload = NULL;
    w->flying = false;
}

void wop_start(struct life *l, struct wop *w, uint32_t c, uint32_t first, uint32_t count, bool zero)
{
    uint64_t epoch = epoch_of(l), seq = ++l->seq;

    ck_assert_uint_lt(seq, WRITES);
    l->writes[seq] = (struct model_write){.epoch = epoch, .chunk = c};
    w->l = l;
    w->flying = true;
    w->item = (struct chunk_write){.key = key_of(c), .first = first, .count = count, .vepoch = epoch, .vseq = seq,
                                   .flags = zero ? WRITE_ZERO : 0, .pair = {epoch, seq, seq, seq}};
    w->op = (struct chunk_write_op){.items = &w->item, .n = 1, .done = wop_done};
    if (!zero) {
        w->op.payload = buf_new(count * BLOCK_SIZE);
        w->op.payload->len = count * BLOCK_SIZE;
        w->item.data = w->op.payload->data;
        w->item.sums = w->sums;
    }
    for (uint32_t b = 0; b < count; b++) {
        l->now.blocks[c][first + b].issued = seq;
        if (!zero) {
            uint8_t *to = w->op.payload->data + (size_t)b * BLOCK_SIZE;
            uint64_t sum;

            block_fill(to, c, first + b, seq);
            sum = XXH3_64bits(to, BLOCK_SIZE);
            memcpy(w->sums + sizeof sum * b, &sum, 8);
        }
    }
    if (l->as_stubs && !zero) {
        w->item.flags = WRITE_REPAIR | WRITE_STUB;
        w->item.stub = l->hint;
        w->item.data = NULL;
        w->op.payload = buf_unref(w->op.payload);
        memset(l->writes[seq].sealed, SEALED_SURELY, BLOCKS_PER_CHUNK);
    }
    chunk_store_write(l->at.cs, &w->op);
}

static bool landed(void *arg)
{
    struct wop *w = arg;

    for (int i = 0; i < FLYING; i++) {
        if (w[i].flying)
            return w->l && (sim_node_crashed(w->l->at.node) || w->l->at.fatal);
    }
    return true;
}

void write_one(struct life *l, uint32_t c, uint32_t first, uint32_t count, bool zero)
{
    struct wop *w = calloc(FLYING, sizeof *w);

    wop_start(l, w, c, first, count, zero);
    ck_assert(sim_run(l->at.sim, sim_now(l->at.sim) + 60 * NS_PER_S, landed, w));
    ck_assert_int_eq(w->item.status, 0);
    free(w);
}

void rest(struct life *l)
{
    chunk_store_checkpoint(l->at.cs);
    sim_run_until(l->at.sim, sim_now(l->at.sim) + 10 * NS_PER_S);
}

/* ---- sealing ---- */

struct sealing {
    struct life *l;
    uint64_t seq;
    uint32_t first, end;
};

uint64_t block_sum_of(uint32_t c, uint32_t b, uint64_t seq)
{
    uint8_t data[BLOCK_SIZE];

    block_fill(data, c, b, seq);
    return XXH3_64bits(data, BLOCK_SIZE);
}

static int seal_fiber(struct fiber *f, void *arg)
{
    const struct sealing s = *(const struct sealing *)arg;
    struct chunk_block *blocks = fiber_alloc(f, BLOCKS_PER_CHUNK * sizeof(*blocks), NULL);
    struct model_write *w = &s.l->writes[s.seq];
    const struct chunk_key key = key_of(w->chunk);
    const bool was_acked = w->acked;

    for (uint32_t b = s.first; b < s.end; b++) {
        blocks[b] = (struct chunk_block){w->epoch, s.seq, block_sum_of(w->chunk, b, s.seq), RUN_DATA, s.l->hint};
        if (w->sealed[b] == SEALED_NOT)
            w->sealed[b] = SEALED_MAYBE;
    }
    s.l->seal_status = chunk_seal(f, s.l->at.cs, &key, blocks);
    if (s.l->seal_status == 0 && was_acked)
        memset(w->sealed + s.first, SEALED_SURELY, s.end - s.first);
    return 0;
}

void seal_start(struct life *l, uint64_t seq, uint32_t first, uint32_t count)
{
    l->seal_status = 1;
    ck_assert_int_eq(fiber_start(&l->fibers, seal_fiber, &(struct sealing){l, seq, first, first + count}), 0);
}

/* ---- snapshots, and what is removed ------------------------------------------------------------------------------ */

uint32_t snapshot(struct life *l)
{
    l->made++;
    l->then[l->made] = l->now;
    l->kept[l->n_kept++] = l->made;
    return l->made;
}

static void trimmed(struct chunk_trim_op *op, int status TC_UNUSED)
{
    free(op);
}

/* As the leader sends it now. */
struct chunk_trim_op *trim_of(const struct life *l)
{
    struct chunk_trim_op *op = calloc(1, sizeof *op + sizeof l->kept);
    uint32_t *kept = (uint32_t *)(op + 1);

    memcpy(kept, l->kept, l->n_kept * sizeof *kept);
    *op = (struct chunk_trim_op){.ino = 7, .to = CHUNKS, .pg_count = 1, .done = trimmed, .kept = kept, .n_kept = l->n_kept,
                                 .made = l->made};
    return op;
}

/* @cut: from this size on, of all that was written so far; 0: from the beginning; UINT64_MAX: not at all. */
void trim(struct life *l, uint64_t cut, bool removed)
{
    struct chunk_trim_op *op = trim_of(l);

    if (cut != UINT64_MAX) {
        op->size = cut;
        op->epoch = removed ? UINT64_MAX : epoch_of(l);
        for (uint64_t b = (cut + BLOCK_SIZE - 1) / BLOCK_SIZE; b < (uint64_t)CHUNKS * BLOCKS_PER_CHUNK; b++)
            l->now.blocks[b / BLOCKS_PER_CHUNK][b % BLOCKS_PER_CHUNK].cut = removed ? UINT64_MAX : l->seq + 1;
    }
    if (chunk_store_trim(l->at.cs, op) < 0)
        free(op);
}

void snapshot_end(struct life *l, uint32_t i)
{
    memmove(l->kept + i, l->kept + i + 1, (--l->n_kept - i) * sizeof *l->kept);
    trim(l, UINT64_MAX, false);
}

/* ---- reading -------------------------------------------------------------------------------------------------------- */

/* Below @below there is what @s says; from then on it is that for good. Returns the number of blocks with bytes. */
static uint64_t verify(struct life *l, struct state *s, uint32_t below)
{
    uint8_t want[BLOCK_SIZE];
    uint64_t blocks = 0;
    struct lone_read r;

    for (uint32_t c = 0; c < CHUNKS; c++) {
        const uint8_t *p;

        lone_store_read(&l->at, key_of(c), below, &r);
        p = r.op.payload ? r.op.payload->data : NULL;
        for (uint32_t b = 0; b < BLOCKS_PER_CHUNK; b++) {
            const struct chunk_block *k = &r.item.blocks[b];
            struct model_block *m = &s->blocks[c][b];

            ck_assert_uint_ne(k->kind, RUN_UNKNOWN);
            ck_assert_msg((k->vseq >= m->acked || m->acked < m->cut) && k->vseq <= m->issued,
                          "below %u chunk %u block %u: has %lu, acked %lu, issued %lu, cut %lu, made %u", below, c, b, k->vseq,
                          m->acked, m->issued, m->cut, l->made);
            if (k->vseq >= m->cut)
                m->acked = k->vseq;
            if (below && k->vseq >= m->cut)
                m->issued = k->vseq; /* nobody writes there any more */
            if (k->kind != RUN_DATA)
                continue;
            ck_assert_msg(k->vseq < m->cut || l->writes[k->vseq].sealed[b] != (k->stub ? SEALED_NOT : SEALED_SURELY),
                          "below %u chunk %u block %u of write %lu has the hint %u", below, c, b, k->vseq, k->stub);
            if (k->stub) {
                ck_assert_uint_eq(k->sum, block_sum_of(c, b, k->vseq));
                continue;
            }
            block_fill(want, c, b, k->vseq);
            ASSERT(p);
            ck_assert_mem_eq(p, want, BLOCK_SIZE);
            p += BLOCK_SIZE;
            blocks++;
        }
        chunk_read_op_fini(&r.op);
    }
    return blocks;
}

void verify_all(struct life *l)
{
    struct chunk_store_stats st;
    uint64_t blocks = verify(l, &l->now, 0);

    for (uint32_t i = 0; i < l->n_kept; i++)
        verify(l, &l->then[l->kept[i]], l->kept[i]);
    chunk_store_stats(l->at.cs, &st);
    ck_assert_uint_eq(st.blocks - st.older, blocks);
    for (uint32_t c = 0; c < CHUNKS; c++)
        ck_assert(!digest_audit(l->at.cs, (uint32_t)key_of(c).pg).wrong);
}

void count_anew(struct life *l)
{
    struct chunk_recount rc;

    rest(l);
    chunk_store_recount_begin(l->at.cs, &rc);
    chunk_store_recount_run(l->at.cs, &rc);
    ck_assert(rc.whole);
    ck_assert_uint_eq(rc.found_chunks, rc.chunks);
    ck_assert_uint_eq(rc.found_blocks, rc.blocks);
    ck_assert_uint_eq(rc.found_older, rc.older);
    ck_assert_uint_eq(rc.found_stubs, rc.stubs);
    chunk_store_recount_end(l->at.cs, &rc);
}

uint32_t unknown_blocks(struct life *l, uint32_t c, uint32_t below)
{
    struct lone_read r;
    uint32_t n = 0;

    lone_store_read(&l->at, key_of(c), below, &r);
    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK; b++)
        n += r.item.blocks[b].kind == RUN_UNKNOWN;
    chunk_read_op_fini(&r.op);
    return n;
}

/* ---- random lives ---- */

static bool frozen(void *arg)
{
    struct life *l = arg;

    return sim_node_crashed(l->at.node) || l->at.fatal;
}

static void random_write(struct life *l, struct wop *w)
{
    struct sim_rng *rng = sim_rng(l->at.sim);
    uint32_t c = (uint32_t)sim_below(rng, CHUNKS), first = (uint32_t)sim_below(rng, 4) * 64, count = 64;

    if (sim_below(rng, 3) == 0) {
        first = (uint32_t)sim_below(rng, 16);
        count = 1;
    } else if (sim_below(rng, 2) == 0) {
        first = (uint32_t)sim_below(rng, 200);
        count = 1 + (uint32_t)sim_below(rng, 40);
    }
    l->as_stubs = l->hint && sim_below(rng, 6) == 0;
    wop_start(l, w, c, first, count, sim_below(rng, 8) == 0);
}

/* Most seals are of recent writes, whose bytes are still on their way. */
static void random_seal(struct life *l)
{
    struct sim_rng *rng = sim_rng(l->at.sim);
    const uint64_t age = sim_below(rng, sim_below(rng, 3) ? MIN(l->seq, UINT64_C(12)) : l->seq);
    const uint32_t first = sim_below(rng, 3) ? 0 : (uint32_t)sim_below(rng, BLOCKS_PER_CHUNK);

    seal_start(l, l->seq - age, first, BLOCKS_PER_CHUNK - first);
}

/* Writes, snapshots, cuts, ends of snapshots, and a power loss somewhere. */
void one_life(struct life *l)
{
    struct wop *w = calloc(FLYING, sizeof *w);
    struct sim_rng *rng = sim_rng(l->at.sim);

    w->l = l;
    sim_disk_crash_after(sim_node_disk(l->at.node), sim_below(rng, 300));
    for (int i = 0; i < 60 && !frozen(l); i++) {
        struct wop *v = &w[sim_below(rng, FLYING)];

        if (!v->flying)
            random_write(l, v);
        if (l->hint && sim_below(rng, 2) == 0)
            random_seal(l);
        if (sim_below(rng, 4) == 0)
            sim_run(l->at.sim, sim_now(l->at.sim) + sim_below(rng, 20) * NS_PER_MS, frozen, l);
        if (sim_below(rng, 10) == 0)
            chunk_store_checkpoint(l->at.cs);
        if (sim_below(rng, 12) == 0 && l->made < SNAPSHOTS) {
            sim_run(l->at.sim, sim_now(l->at.sim) + 60 * NS_PER_S, landed, w);
            if (!frozen(l))
                snapshot(l);
        }
        if (l->n_kept && sim_below(rng, 20) == 0)
            snapshot_end(l, (uint32_t)sim_below(rng, l->n_kept));
        if (sim_below(rng, 20) == 0) { /* who cuts a file has X alone */
            sim_run(l->at.sim, sim_now(l->at.sim) + 60 * NS_PER_S, landed, w);
            if (!frozen(l))
                trim(l, sim_below(rng, 3) ? sim_below(rng, (uint64_t)CHUNKS * CHUNK_SIZE) : 0, false);
        }
    }
    sim_run(l->at.sim, sim_now(l->at.sim) + sim_below(rng, 5000) * NS_PER_MS, frozen, l);
    fibers_fini(&l->fibers);
    lone_store_stop(&l->at);
    for (int i = 0; i < FLYING; i++)
        buf_unref(w[i].op.payload);
    free(w);
    sim_disk_power_loss(sim_node_disk(l->at.node), (enum sim_loss)sim_below(rng, 3));
}
