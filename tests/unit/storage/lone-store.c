/* SPDX-License-Identifier: Apache-2.0 */
/* Starts, kills and reads a single chunk store on a simulated disk, for the chunk store's tests. */
#include "unit/storage/lone-store.h"

#include <check.h>
#include <stdio.h>
#include <stdlib.h>

void lone_store_init(struct lone_store *s, uint64_t seed)
{
    *s = (struct lone_store){.sim = sim_new(seed)};
    s->node = sim_node_new(s->sim, "s");
}

void lone_store_fini(struct lone_store *s)
{
    if (s->cs)
        lone_store_stop(s);
    sim_free(s->sim);
}

static int open_mem(void *arg TC_UNUSED, struct env *env, const char *path, struct kv **ret_kv)
{
    return kv_open_mem(env_vfs(env), path, ret_kv);
}

static void on_fatal(void *arg, int err TC_UNUSED, const char *why TC_UNUSED)
{
    ((struct lone_store *)arg)->fatal = true;
}

int lone_store_start(struct lone_store *s, uint64_t pending_bytes, uint64_t cache_bytes)
{
    struct chunk_store_options opt = {.dir = "store", .kv_open = open_mem, .audit = true, .fatal = on_fatal, .fatal_arg = s,
                                      .journal = {.segment_bytes = 512 << 10}, .reserve_bytes = 1, .used = s->used,
                                      .memory = {.pending = pending_bytes, .chunk_cache = cache_bytes, .listings = 512}};

    s->env = sim_node_boot(s->node);
    s->fatal = false;
    return chunk_store_open(s->env, &opt, &s->cs);
}

void lone_store_stop(struct lone_store *s)
{
    sim_node_kill(s->node);
    chunk_store_close(s->cs);
    s->cs = NULL;
}

void block_fill(uint8_t *to, uint32_t c, uint32_t b, uint64_t seq)
{
    uint64_t x = seq * 1000003 + (uint64_t)b * 257 + c;

    for (uint32_t i = 0; i < BLOCK_SIZE; i += 8) {
        x = x * UINT64_C(6364136223846793005) + 1442695040888963407u;
        memcpy(to + i, &x, 8);
    }
}

static void on_read(struct chunk_read_op *op)
{
    container_of(op, struct lone_read, op)->done = true;
}

static bool is_read(void *arg)
{
    return ((struct lone_read *)arg)->done;
}

void lone_store_read_item(struct lone_store *s, struct lone_read *r)
{
    r->op.items = &r->item;
    r->op.n = 1;
    r->op.done = on_read;
    chunk_store_read(s->cs, &r->op);
    ck_assert(sim_run(s->sim, sim_now(s->sim) + 60 * NS_PER_S, is_read, r));
}

void lone_store_read(struct lone_store *s, struct chunk_key key, uint32_t below, struct lone_read *r)
{
    *r = (struct lone_read){.item = {.key = key, .count = BLOCKS_PER_CHUNK, .data = true, .below = below}};
    lone_store_read_item(s, r);
    ck_assert_int_eq(r->item.status, 0);
}

void lone_store_log(void *arg TC_UNUSED, const char *line)
{
    if (getenv("TC_VERBOSE"))
        fprintf(stderr, "%s\n", line);
}
