/* SPDX-License-Identifier: Apache-2.0 */
/* Implements look.h. */
#include "storage/repair/look.h"

#include "common/base/le.h"
#include "storage/background/local_store.h"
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

int look_at_own(struct fiber *f, struct storage_server *s, struct chunk_key key, uint32_t below, struct look *out)
{
    const size_t mark = fiber_mark(f);
    const struct chunk_read item = {.key = key, .count = BLOCKS_PER_CHUNK, .below = below};
    const struct chunk_read *result = local_read(f, s, &item, 1, false)->items;
    const int status = result->status;

    ASSERT(!key.gen);
    if (status == 0) {
        memcpy(out->blocks, result->blocks, sizeof out->blocks);
        out->pair = result->pair;
        out->older = result->older;
    }
    fiber_release(f, mark);
    return status;
}

void look_send(struct rpc_batch *batch, struct storage_server *s, uint64_t store, const struct look_query *q, struct rpc_answer *answer)
{
    struct read_item item = {.pg = q->key.pg, .pg_epoch = q->pg_epoch, .ino = q->key.ino, .index = q->key.index, .count = BLOCKS_PER_CHUNK,
                             .below = q->below, .stubs = true};
    const struct read_req req = {.barrier = q->barrier, .items = {&item, 1}, .store = store};

    ASSERT(!q->key.gen);
    peer_send(batch, s, store, MSG_READ, &req, NULL, CALL_NS, answer);
}

int look_take(struct rpc_answer *answer, const struct look_query *q, struct look *out)
{
    struct read_res res;
    int status = rpc_decode(answer, &read_res_schema, &res);

    if (status == 0)
        status = res.items.n == 1 ? look_decode(res.items.items, BLOCKS_PER_CHUNK, q->below, out->blocks) : -TC_E_BAD_MESSAGE;
    if (status == 0) {
        const struct read_result *r = res.items.items;

        out->pair = (struct chunk_pair){r->pair_epoch, r->pair_seq, r->size, r->mtime};
        out->older = !q->below || r->older < q->below ? r->older : 0;
    }
    rpc_answers_fini(answer, 1);
    return status;
}

/* ---- all replicas ---- */

static void answers_free(void *object)
{
    struct replica_answers *all = object;

    for (uint32_t i = 0; i < all->n; i++)
        rpc_answers_fini(&all->of[i].reply, 1);
    free(all);
}

static struct replica_answers *answers_new(struct fiber *f, const struct map_pg *pg)
{
    struct replica_answers *all = tc_calloc(1, sizeof(*all) + ((size_t)pg->n + pg->n_next) * sizeof(*all->of));

    all->group = *pg;
    for (unsigned i = 0; i < pg->n; i++)
        all->of[all->n++].store = pg->voters[i];
    for (unsigned i = 0; i < pg->n_next; i++) {
        if (!map_is_c1(pg, pg->next[i]))
            all->of[all->n++].store = pg->next[i];
    }
    return fiber_hold(f, answers_free, all);
}

/* This node gives itself no answer that it would withhold from a peer (PROTOCOL 4.6 and 6.5). */
static void ask_all(struct fiber *f, struct storage_server *s, const struct look_query *q, struct replica_answers *all)
{
    const size_t mark = fiber_mark(f);
    struct rpc_batch *batch = rpc_batch_new(f);
    struct replica_answer *own = NULL;

    for (struct replica_answer *a = all->of; a < all->of + all->n; a++) {
        a->all = all;
        if (a->store == s->id.store)
            own = a;
        else if (peer_would_stall(s, a->store))
            a->status = -TC_E_UNREACHABLE;
        else
            look_send(batch, s, a->store, q, &a->reply);
    }
    if (own)
        own->status = s->fenced_writes || joined_has_leftovers(s, q->key.pg) ? -TC_E_BUSY : look_at_own(f, s, q->key, q->below, &own->look);
    for (struct rpc_answer *reply; (reply = rpc_batch_next(batch, 0));) {
        struct replica_answer *a = container_of(reply, struct replica_answer, reply);

        a->status = look_take(reply, q, &a->look);
    }
    fiber_release(f, mark);
}

int look_at_replicas(struct fiber *f, struct storage_server *s, uint64_t ino, uint32_t index, uint32_t below,
                     const struct replica_answers **ret_answers)
{
    struct look_query q = {.key = {.ino = ino, .index = index}, .below = below};
    const bool shielded = f->shielded;
    struct replica_answers *all;
    bool stale;

    if (fiber_cancelled(f))
        return -TC_E_CANCELLED;
    if (!s->map || !s->map->pgs)
        return -TC_E_NO_MAP;
    q.key.pg = map_pg_of(s->map, ino, index);
    all = answers_new(f, &s->map->pgs[q.key.pg]);
    q.pg_epoch = all->group.epoch;
    q.barrier = s->map->epoch;
    f->shielded = true;
    ask_all(f, s, &q, all);
    f->shielded = shielded;
    stale = s->map->pgs[q.key.pg].epoch != all->group.epoch;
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

    buf_unref(rd->payload);
    free(rd);
}

struct replica_read *replica_read_new(struct fiber *f, struct storage_server *s)
{
    struct replica_read *rd = tc_calloc(1, sizeof(*rd));

    rd->s = s;
    rd->fiber = f;
    return fiber_hold(f, replica_read_free, rd);
}

static int read_self(struct replica_read *rd)
{
    const size_t mark = fiber_mark(rd->fiber);
    const struct chunk_read_op *op = local_read(rd->fiber, rd->s, &rd->item, 1, false);
    const int status = op->items->status;

    rd->payload = op->payload ? buf_ref(op->payload) : NULL;
    rd->item.pair = op->items->pair;
    if (status == 0)
        memcpy(rd->blocks, op->items->blocks, rd->item.count * sizeof(*rd->blocks));
    fiber_release(rd->fiber, mark);
    return status;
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
    rd->payload = TAKE(a->payload);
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
    rd->payload = buf_unref(rd->payload);
    rd->item.key.pg = map_pg_of(rd->s->map, rd->item.key.ino, rd->item.key.index);
    rd->item.data = true;
    status = store == rd->s->id.store ? read_self(rd) : read_peer(rd, store);
    for (uint32_t b = 0; status == 0 && b < rd->item.count; b++) {
        rd->data[b] = NULL;
        if (!block_has_payload(&rd->blocks[b]))
            continue;
        if (!rd->payload || rd->payload->len - at < BLOCK_SIZE)
            return -TC_E_BAD_MESSAGE;
        rd->data[b] = rd->payload->data + at;
        at += BLOCK_SIZE;
    }
    return status;
}
