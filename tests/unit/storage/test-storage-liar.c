/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that a misbehaving client with an ordinary key cannot stop a storage node or corrupt any files but its own (docs/guide/security.md,
 * promise 3). It writes arbitrary versions in any order, sends different data to each replica, and puts wrong values into single fields.
 * Meanwhile the nodes restart and their placement groups move.
 */
#include <string.h>

#include "common/base/block_checksum.h"
#include "unit/storage-world.h"
#include "unit/lies.h"

#define STEPS 600
#define HONEST 99 /* an inode of somebody else */

static struct world *w;

static uint64_t own_ino(void)
{
    return 10 + roll(3);
}

static uint64_t lied_ino(void)
{
    return own_ino() | roll(4096) << INO_SHARE_SHIFT | roll(4) << 62;
}

static uint64_t some_epoch(void)
{
    return roll(5) << EPOCH_GEN_SHIFT | (1 + roll(3));
}

static void some_blocks(uint32_t *ret_first, uint32_t *ret_count)
{
    *ret_first = (uint32_t)(roll(2) ? 0 : roll(BLOCKS_PER_CHUNK));
    *ret_count = 1 + (uint32_t)roll(roll(8) ? MIN(3, BLOCKS_PER_CHUNK - *ret_first) : BLOCKS_PER_CHUNK - *ret_first);
}

/* What says where an item belongs is right, so that a store looks at the rest. */
static void place(uint64_t ino, uint32_t index, uint64_t *ret_pg, uint64_t *ret_epoch)
{
    *ret_pg = map_pg_of(w->map, ino, index);
    *ret_epoch = w->map->pgs[*ret_pg].epoch;
}

static void item_fill(struct write_item *it, struct buf *payload)
{
    uint8_t *sums;

    *it = (struct write_item){.ino = own_ino(), .index = (uint32_t)roll(2), .vepoch = some_epoch(), .vseq = roll(6), .size = roll(3 << 20),
                              .flags = (roll(5) ? 0u : WRITE_ZERO) | (roll(5) ? 0u : WRITE_REPAIR), .pair_epoch = some_epoch()};
    some_blocks(&it->first, &it->count);
    if (roll(4) == 0)
        lie(&write_item_schema, it);
    it->ino += it->ino == HONEST; /* which its key would not let it name */
    place(it->ino, it->index, &it->pg, &it->pg_epoch);
    if (it->flags & WRITE_ZERO || it->count > BLOCKS_PER_CHUNK)
        return;
    sums = items_new(&it->sums, it->count * 8, 1);
    for (uint32_t i = 0; i < it->count; i++, payload->len += BLOCK_SIZE) {
        uint64_t sum;

        memset(payload->data + payload->len, (int)roll(3), BLOCK_SIZE);
        sum = block_sum(payload->data + payload->len) + (roll(300) == 0);
        memcpy(sums + (size_t)i * 8, &sum, 8);
    }
}

static void *write_new(struct buf **ret_payload)
{
    static struct write_req req;

    req = (struct write_req){.session = 7, .incarnation = 1};
    items_new(&req.items, 1 + (uint32_t)roll(3), sizeof(struct write_item));
    *ret_payload = buf_new(req.items.n * CHUNK_SIZE);
    for (uint32_t i = 0; i < req.items.n; i++)
        item_fill(&req.items.items[i], *ret_payload);
    return &req;
}

static void *read_new(void)
{
    static struct read_req req;

    req = (struct read_req){.session = 7, .incarnation = 1};
    items_new(&req.items, 1 + (uint32_t)roll(3), sizeof(struct read_item));
    for (struct read_item *it = req.items.items; it < req.items.items + req.items.n; it++) {
        *it = (struct read_item){.ino = own_ino(), .index = (uint32_t)roll(2), .data = roll(4), .below = (uint32_t)roll(6)};
        some_blocks(&it->first, &it->count);
        place(it->ino, it->index, &it->pg, &it->pg_epoch);
    }
    return &req;
}

static void step(void)
{
    static const uint16_t types[] = {MSG_WRITE, MSG_WRITE, MSG_WRITE, MSG_WRITE, MSG_READ, MSG_READ, MSG_CHUNK_SEEK, MSG_SCRUB};
    struct chunk_seek_req seek = {.ino = own_ino(), .to = 5};
    struct scrub_req scrub = {.action = SCRUB_REPORT, .ino = own_ino()};
    uint16_t type = PICK(types);
    struct buf *payload = NULL;
    void *req;

    wire_arena_reset(&lies_arena);
    items_new(&scrub.indexes, 2, sizeof(uint64_t));
    req = type == MSG_WRITE ? write_new(&payload) : type == MSG_READ ? read_new() : type == MSG_SCRUB ? (void *)&scrub : &seek;
    while (roll(type == MSG_WRITE ? 10 : 3) == 0)
        lie(schema_of(type, WIRE_REQUEST), req);
    scrub.action = SCRUB_REPORT; /* all else is for administrators */
    lies_show(type, req);
    for (int node = 1; node <= STORES; node++) {
        struct answer a;

        if (roll(4) == 0)
            continue;
        world_ask(w, node, type, req, payload && payload->len ? buf_ref(payload) : NULL, &a);
        answer_free(&a);
    }
    buf_unref(payload);
}

static void expect_honest(const int *voters)
{
    for (; *voters; voters++) {
        ck_assert(!w->fatal[*voters]);
        world_expect(w, *voters, HONEST, 0, 0, 40, 1, 1);
    }
}

START_TEST(liar)
{
    static const int places[][4] = {{1, 2, 3, 0}, {2, 3, 4, 0}};

    lies_begin(_i, lied_ino);
    w = world_new(roll(UINT32_MAX), STORES);
    for (int node = 1; node <= 3; node++)
        ck_assert_int_eq(world_write(w, node, HONEST, 0, 0, 40, 1, 1, 0), 0);
    for (unsigned round = 0; round < 2; round++) {
        w->leader.made = 4;
        w->leader.kept[0] = 1 + roll(2);
        w->leader.kept[1] = 3 + roll(2);
        w->leader.n_kept = (uint32_t)roll(3);
        for (unsigned i = 0; i < STEPS / 2; i++) {
            int node = 1 + (int)roll(STORES);

            step();
            if (roll(60))
                continue;
            world_run(w, roll(2) * 40000); /* it merges, sweeps and compares by itself */
            world_kill(w, node);
            world_start(w, node);
            world_settle(w);
        }
        world_place(w, places[round], places[!round]);
        world_wait(w, world_caught_up);
        world_place(w, places[!round], NULL);
        expect_honest(places[!round]);
    }
    world_free(w);
}
END_TEST

int main(void)
{
    return lies_main("storage-liar", liar);
}
