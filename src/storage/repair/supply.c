/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Repairs lost blocks with bytes that an administrator supplies from a copy of the file (PROTOCOL 4.13). Only bytes that match the writer's
 * checksum are taken, and they keep the writer's version. To everyone else, this is therefore a read error that has passed (4.14), and it
 * needs no lease and changes no file, not even a locked one.
 */
#include "common/base/block_checksum.h"
#include "common/base/le.h"
#include "common/base/log.h"
#include "common/base/work.h"
#include "storage/background/local_store.h"
#include "storage/stripes/stripe_format.h"
#include "storage/stripes/stripes.h"

struct supply {
    struct fiber *f;
    struct chunk_key key;
    const struct buf *bytes;
    uint8_t sums[BLOCKS_PER_CHUNK][8];
    bool taken[BLOCKS_PER_CHUNK];
    struct chunk_write writes[BLOCKS_PER_CHUNK];
    uint32_t n;
};

/* The same bytes may be corrupt under several versions, of which one pass repairs one. */
static void consider(void *supply, uint32_t b, const struct chunk_block *was)
{
    struct supply *x = supply;

    if (b >= x->bytes->len / BLOCK_SIZE || x->taken[b] || get64(x->sums[b]) != was->sum)
        return;
    x->taken[b] = true;
    x->writes[x->n++] = (struct chunk_write){.key = x->key, .first = b, .count = 1, .vepoch = was->vepoch, .vseq = was->vseq,
                                                .flags = WRITE_REPAIR, .sums = x->sums[b], .data = x->bytes->data + (size_t)b * BLOCK_SIZE};
}

/* Returns 1 if it has repaired something, so that another pass may find more. */
static int pass(struct storage_server *s, struct supply *x, struct buf *payload)
{
    const uint32_t before = chunk_store_unknown(s->cs, &x->key, NULL);
    int r;

    if (!map_is_c1(&s->map->pgs[x->key.pg], s->id.store))
        return 0;
    memset(x->taken, 0, sizeof x->taken);
    x->n = 0;
    chunk_store_each_corrupt(s->cs, &x->key, consider, x);
    if (!x->n)
        return 0;
    r = local_write(x->f, s, x->writes, x->n, payload);
    if (r < 0)
        return r;
    LOG_WARN("storage", "repaired corrupt blocks from a copy that an administrator has supplied", "ino=%llu index=%u blocks=%u",
             (unsigned long long)x->key.ino, x->key.index, x->n);
    return chunk_store_unknown(s->cs, &x->key, NULL) < before;
}

static int supply_blocks(struct fiber *f, void *request)
{
    struct request *q = request;
    struct storage_server *s = q->s;
    const struct chunk_id id = q->u.supply_blocks.chunk;
    struct supply *x = fiber_alloc(f, sizeof(*x), NULL);
    int r;

    *x = (struct supply){.f = f, .key = {map_pg_of(s->map, id.ino, id.index), id.ino, id.index, 0}, .bytes = q->payload};
    for (uint32_t b = 0; b < q->payload->len / BLOCK_SIZE; b++)
        put64(x->sums[b], block_sum(q->payload->data + (size_t)b * BLOCK_SIZE));
    work_count(WORK_ITEMS, BLOCKS_PER_CHUNK);
    while ((r = pass(s, x, q->payload)) > 0)
        ;
    scrub_retry(s, &x->key);
    if (r == 0 && q->u.supply_blocks.stripes && layout_count(s->map->classes))
        supply_span(f, s, id, q->payload);
    if (layout_count(s->map->classes))
        finder_note(s, id.ino, id.index / SPAN_CHUNKS);
    request_reply(q, r, r == 0 ? &empty_msg_schema : NULL, &(struct empty_msg){0}, NULL);
    return 0;
}

void handle_supply_blocks(struct request *q)
{
    int r = !q->s->map || !q->s->map->pgs ? -TC_E_NO_MAP : 0;

    if (!q->payload || !q->payload->len || q->payload->len % BLOCK_SIZE || q->payload->len > CHUNK_SIZE)
        r = -TC_E_INVAL;
    if (r == 0 && fiber_start(&q->s->fibers, supply_blocks, q) < 0)
        r = -TC_E_NOMEM;
    if (r < 0)
        request_reply(q, r, NULL, NULL, NULL);
}
