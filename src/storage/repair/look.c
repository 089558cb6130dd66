/* SPDX-License-Identifier: Apache-2.0 */
/* Implements look.h. */
#include "storage/repair/look.h"

#include "common/base/le.h"
#include "storage/background/peer_health.h"

#define CALL_NS (5 * NS_PER_S)

bool read_result_blocks(const struct read_result *r, uint32_t count, struct chunk_block *out)
{
    uint32_t at = 0, sums = 0;

    for (uint32_t i = 0; i < r->runs.n; i++) {
        const struct version_run *run = &r->runs.items[i];

        if (run->count > count - at || run->kind > RUN_UNKNOWN || run->stub > (run->kind == RUN_DATA ? UINT8_MAX : 0U))
            return false;
        if (run->kind == RUN_NONE && !run->vepoch && !run->vseq) {
            memset(out + at, 0, run->count * sizeof(*out));
            at += run->count;
            continue;
        }
        for (uint32_t k = 0; k < run->count; k++, at++) {
            out[at] = (struct chunk_block){run->vepoch, run->vseq, 0, (uint8_t)run->kind, (uint8_t)run->stub};
            if (run->kind != RUN_DATA)
                continue;
            if (sums + 8 > r->sums.n)
                return false;
            out[at].sum = get64(r->sums.p + sums);
            sums += 8;
        }
    }
    return at == count;
}

/* Most chunks end with blocks that were never written, which one comparison finds. */
static uint32_t run_length(const struct chunk_block *blocks, uint32_t count)
{
    uint32_t n = 1;

    if (blocks->kind == RUN_NONE && all_zeros((const uint8_t *)blocks, count * sizeof(*blocks)))
        return count;
    while (n < count && blocks_share_run(blocks, &blocks[n]))
        n++;
    return n;
}

bool read_result_encode(struct read_result *r, const struct chunk_block *blocks, uint32_t count, struct wire_arena *arena)
{
    uint32_t lengths[BLOCKS_PER_CHUNK], runs = 0, sums = 0;
    uint8_t *sum;

    ASSERT(count <= BLOCKS_PER_CHUNK);
    for (uint32_t i = 0; i < count; i += lengths[runs++]) {
        lengths[runs] = run_length(blocks + i, count - i);
        sums += blocks[i].kind == RUN_DATA ? 8 * lengths[runs] : 0;
    }
    r->runs.items = wire_arena_alloc(arena, runs * sizeof(*r->runs.items) + 1);
    r->runs.n = 0;
    sum = wire_arena_alloc(arena, sums + 1);
    if (!r->runs.items || !sum)
        return false;
    r->sums = (struct wire_bin){sum, sums};
    for (const struct chunk_block *b = blocks; r->runs.n < runs; b += lengths[r->runs.n++]) {
        r->runs.items[r->runs.n] = (struct version_run){lengths[r->runs.n], b->kind, b->vepoch, b->vseq, b->stub};
        for (uint32_t i = 0; b->kind == RUN_DATA && i < lengths[r->runs.n]; i++, sum += 8)
            put64(sum, b[i].sum);
    }
    return true;
}

int look_decode(const struct read_result *r, uint32_t count, uint32_t below, struct chunk_block *out)
{
    if (r->status)
        return tc_error_from_wire(r->status);
    if (!read_result_blocks(r, count, out))
        return -TC_E_BAD_MESSAGE;
    for (uint32_t b = 0; below && b < count; b++) {
        if (epoch_gen(out[b].vepoch) >= below)
            return -TC_E_BAD_MESSAGE;
    }
    return 0;
}

/* ---- one replica ---- */

static void self_looked(struct chunk_read_op *op)
{
    struct look *l = container_of(op, struct look, read);

    if (l->item.status == 0) {
        memcpy(l->blocks, l->item.blocks, sizeof l->blocks);
        l->pair = l->item.pair;
        l->older = l->item.older;
    }
    chunk_read_op_fini(op);
    l->done(l, l->item.status);
}

static void peer_looked(struct rpc_call *call, const struct rpc_reply *reply)
{
    struct look *l = container_of(call, struct look, call);
    struct wire_arena arena = {0};
    struct read_res res;
    int status = reply->status;

    if (status == 0)
        status = wire_decode(reply->body, &read_res_schema, &arena, &res);
    if (status == 0)
        status = res.items.n == 1 ? look_decode(res.items.items, BLOCKS_PER_CHUNK, l->item.below, l->blocks) : -TC_E_BAD_MESSAGE;
    if (status == 0) {
        const struct read_result *r = res.items.items;

        l->pair = (struct chunk_pair){r->pair_epoch, r->pair_seq, r->size, r->mtime};
        l->older = !l->item.below || r->older < l->item.below ? r->older : 0;
    }
    wire_arena_fini(&arena);
    l->done(l, status);
}

int look_start(struct storage_server *s, struct look *l, uint64_t store, const struct look_query *q)
{
    struct read_item item = {.pg = q->key.pg, .pg_epoch = q->pg_epoch, .ino = q->key.ino, .index = q->key.index, .count = BLOCKS_PER_CHUNK,
                             .below = q->below, .stubs = true};
    const struct read_req req = {.barrier = q->barrier, .items = {&item, 1}, .store = store};
    struct rpc_link *link;

    ASSERT(!q->key.gen);
    l->item = (struct chunk_read){.key = q->key, .count = BLOCKS_PER_CHUNK, .below = q->below};
    if (store == s->id.store) {
        l->read = (struct chunk_read_op){.items = &l->item, .n = 1, .done = self_looked};
        chunk_store_read(s->cs, &l->read);
        return 0;
    }
    link = server_peer(s, store);
    if (!link)
        return -TC_E_UNREACHABLE;
    l->call.done = peer_looked;
    rpc_call(link, &l->call, MSG_READ, &read_req_schema, &req, NULL, CALL_NS);
    return 0;
}

void look_cancel(struct storage_server *s, struct look *l)
{
    rpc_cancel(&l->call);
    env_defer_cancel(s->env, &l->read.task);
    chunk_read_op_fini(&l->read);
}

/* ---- all replicas ---- */

static void answered(struct look *l, int status)
{
    struct replica_answer *a = container_of(l, struct replica_answer, look);

    a->status = status;
    if (--a->all->outstanding == 0)
        fiber_wake_soon(a->all->fiber);
}

/* This node gives itself no answer that it would withhold from a peer (PROTOCOL 4.6 and 6.5). */
static void ask(struct replica_answers *all, uint64_t store, const struct look_query *q)
{
    struct storage_server *s = all->s;
    struct replica_answer *a = &all->of[all->n++];
    const bool withheld = store == s->id.store && (s->fenced_writes || joined_has_leftovers(s, q->key.pg));

    a->store = store;
    a->all = all;
    a->look.done = answered;
    if (withheld)
        a->status = -TC_E_BUSY;
    else
        a->status = peer_would_stall(s, store) ? -TC_E_UNREACHABLE : look_start(s, &a->look, store, q);
    all->outstanding += a->status == 0;
}

static void answers_free(void *object)
{
    struct replica_answers *all = object;

    for (uint32_t i = 0; i < all->n; i++)
        look_cancel(all->s, &all->of[i].look);
    free(all);
}

static struct replica_answers *ask_all(struct fiber *f, struct storage_server *s, struct chunk_key key, uint32_t below)
{
    const struct map_pg *pg = &s->map->pgs[key.pg];
    const struct look_query q = {.key = key, .pg_epoch = pg->epoch, .barrier = s->map->epoch, .below = below};
    struct replica_answers *all = tc_calloc(1, sizeof(*all) + ((size_t)pg->n + pg->n_next) * sizeof(*all->of));

    *all = (struct replica_answers){.group = *pg, .s = s, .fiber = f};
    for (unsigned i = 0; i < pg->n; i++)
        ask(all, pg->voters[i], &q);
    for (unsigned i = 0; i < pg->n_next; i++) {
        if (!map_is_c1(pg, pg->next[i]))
            ask(all, pg->next[i], &q);
    }
    return fiber_hold(f, answers_free, all);
}

int look_at_replicas(struct fiber *f, struct storage_server *s, uint64_t ino, uint32_t index, uint32_t below,
                     const struct replica_answers **ret_answers)
{
    struct chunk_key key = {.ino = ino, .index = index};
    const struct replica_answers *all;
    bool stale;

    if (fiber_cancelled(f))
        return -TC_E_CANCELLED;
    if (!s->map || !s->map->pgs)
        return -TC_E_NO_MAP;
    key.pg = map_pg_of(s->map, ino, index);
    all = ask_all(f, s, key, below);
    while (all->outstanding)
        fiber_wait(f);
    stale = s->map->pgs[key.pg].epoch != all->group.epoch;
    for (uint32_t i = 0; i < all->n; i++)
        stale = stale || all->of[i].status == -TC_E_STALE_EPOCH;
    if (stale)
        return -TC_E_STALE_EPOCH;
    *ret_answers = all;
    return 0;
}

/* ---- the data of one replica ---- */

static void replica_read_free(void *object)
{
    struct replica_read *rd = object;

    env_defer_cancel(rd->s->env, &rd->op.task);
    chunk_read_op_fini(&rd->op);
    free(rd);
}

struct replica_read *replica_read_new(struct fiber *f, struct storage_server *s)
{
    struct replica_read *rd = tc_calloc(1, sizeof(*rd));

    rd->s = s;
    rd->fiber = f;
    return fiber_hold(f, replica_read_free, rd);
}

static void self_read(struct chunk_read_op *op)
{
    struct replica_read *rd = container_of(op, struct replica_read, op);

    rd->done = true;
    fiber_wake_soon(rd->fiber);
}

static int read_self(struct replica_read *rd)
{
    rd->done = false;
    chunk_store_read(rd->s->cs, &rd->op);
    while (!rd->done)
        fiber_wait(rd->fiber);
    if (rd->item.status == 0)
        memcpy(rd->blocks, rd->item.blocks, rd->item.count * sizeof(*rd->blocks));
    return rd->item.status;
}

static int read_peer(struct replica_read *rd, uint64_t store)
{
    const struct chunk_key *key = &rd->item.key;
    struct read_item item = {.pg = key->pg, .pg_epoch = rd->s->map->pgs[key->pg].epoch, .ino = key->ino, .index = key->index,
                             .first = rd->item.first, .count = rd->item.count, .data = true, .below = rd->item.below, .stubs = true};
    const struct read_req req = {.barrier = rd->s->map->epoch, .items = {&item, 1}, .store = store};
    const struct rpc_query q = {.type = MSG_READ, .body = &req, .deadline = env_now(rd->s->env) + CALL_NS};
    struct rpc_answer *a = rpc_answer_new(rd->fiber);
    struct rpc_batch *batch = rpc_batch_new(rd->fiber);
    struct read_res res;
    int status;

    rpc_batch_send(batch, server_peer(rd->s, store), &q, a);
    (void)rpc_batch_next(batch, 0);
    rd->op.payload = TAKE(a->payload);
    status = rpc_decode(a, &read_res_schema, &res);
    if (status < 0)
        return status;
    return res.items.n == 1 ? look_decode(res.items.items, item.count, item.below, rd->blocks) : -TC_E_BAD_MESSAGE;
}

int replica_fetch(struct replica_read *rd, uint64_t store)
{
    uint32_t at = 0;
    int status;

    ASSERT(rd->item.count <= BLOCKS_PER_CHUNK);
    chunk_read_op_fini(&rd->op);
    rd->op = (struct chunk_read_op){.items = &rd->item, .n = 1, .done = self_read};
    rd->item.key.pg = map_pg_of(rd->s->map, rd->item.key.ino, rd->item.key.index);
    rd->item.data = true;
    status = store == rd->s->id.store ? read_self(rd) : read_peer(rd, store);
    for (uint32_t b = 0; status == 0 && b < rd->item.count; b++) {
        rd->data[b] = NULL;
        if (!block_has_payload(&rd->blocks[b]))
            continue;
        if (!rd->op.payload || rd->op.payload->len - at < BLOCK_SIZE)
            return -TC_E_BAD_MESSAGE;
        rd->data[b] = rd->op.payload->data + at;
        at += BLOCK_SIZE;
    }
    return status;
}
