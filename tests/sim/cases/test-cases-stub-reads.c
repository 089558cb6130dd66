/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reading stubs (PROTOCOL 23.15). Nodes 1 to 3 have the replicas, and the others the fragments. Most cases run twice: with direct reads,
 * and through the replicas, as release 0.3.0 reads.
 */
#include "common/base/le.h"
#include "sim/cases/stripes.h"
#include "storage/repair/look.h"
#include "storage/stripes/read/reader.h"

enum { REPLICAS = 3, BLOCKS = 48, BLOCKS_MAX = 600, BATCH = ACTOR_READ_MAX / BLOCK_SIZE };

static uint64_t archive, ino;
static uint8_t contents[BLOCKS_MAX][BLOCK_SIZE];
static bool through_replicas, compressible;

#define BOTH_WAYS(name) \
    START_TEST(name) \
    { \
        name##_case(); \
    } \
    END_TEST \
    START_TEST(name##_for_old_clients) \
    { \
        through_replicas = true; \
        name##_case(); \
    } \
    END_TEST

struct io {
    uint32_t first, count;
    int status;
    uint64_t took_ms;
};

static void do_write(struct actor *a)
{
    static uint64_t serial;
    const struct io *io = a->arg;
    struct tc_file *f;

    OK(a_open(a, ino, TC_OPEN_WRITE, &f));
    for (uint64_t b = io->first; b < io->first + io->count; b++) {
        for (size_t at = 0; at < BLOCK_SIZE; at += 8)
            put64(contents[b] + at, compressible && b % 16 < 11 && at > 1000 ? 0 : sim_mix(++serial));
        OK(a_write(a, f, contents[b], BLOCK_SIZE, b * BLOCK_SIZE, false));
    }
    OK(a_fsync(a, f));
    a_release(a, f, a->cl->kills);
}

static void do_read(struct actor *a)
{
    const uint64_t began = sim_now(scene.c->s);
    struct io *io = a->arg;
    struct tc_file *f;

    OK(a_open(a, ino, TC_OPEN_READ, &f));
    for (uint32_t b = io->first; b < io->first + io->count && io->status == 0; b += BATCH) {
        const size_t len = (size_t)MIN(io->first + io->count - b, (uint32_t)BATCH) * BLOCK_SIZE;

        io->status = a_read(a, f, (uint64_t)b * BLOCK_SIZE, len);
        ck_assert_msg(io->status < 0 || (a->len == len && memcmp(a->data, contents + b, len) == 0), "wrong data from block %u on", b);
    }
    a_release(a, f, a->cl->kills);
    io->took_ms = (sim_now(scene.c->s) - began) / NS_PER_MS;
}

static void write_blocks(uint32_t first, uint32_t count)
{
    as_client(do_write, &(struct io){.first = first, .count = count});
}

static struct io read_blocks(uint32_t first, uint32_t count)
{
    struct io io = {.first = first, .count = count};

    as_client(do_read, &io);
    return io;
}

static void seal(void)
{
    run_ms(500);
    AWAIT(encode_on(1, ino, 0, archive) == 0 && is_sealed(ino));
}

static void start(uint32_t k, uint32_t m, uint32_t blocks)
{
    archive = stripes_start((struct stripes_setup){.k = k, .m = m, .separate = true, .manual = true});
    ino = file_create("file", 0);
    write_blocks(0, blocks);
    seal();
    if (through_replicas)
        client_reads_through_replicas();
}

static uint32_t holder_of(uint32_t fragment)
{
    const struct seen_stripe st = only_stripe(ino);

    return holder_at(st.key.group, st.header.positions[fragment]);
}

static struct stripe_read_totals totals(void)
{
    struct stripe_read_totals sum = {0};

    for (uint32_t node = 1; node <= scene.c->opt.n_store; node++) {
        const struct storage_server *s = node_at(node)->server;
        const struct stripe_read_totals t = s ? stripe_read_totals(s) : (struct stripe_read_totals){0};

        sum.reads += t.reads;
        sum.degraded += t.degraded;
        sum.lost += t.lost;
    }
    return sum;
}

static void mixed_ranges_case(void)
{
    compressible = true;
    start(2, 1, BLOCKS_MAX);
    snapshot_take("before");
    write_blocks(240, 30);
    seal();
    write_blocks(250, 3);
    OK(read_blocks(0, BLOCKS_MAX).status);
    ck_assert_uint_gt(totals().reads, 0);
    ck_assert_uint_eq(totals().degraded, 0);
    node_power_cut(holder_at(group_of_span(archive, ino, 0), span_position(ino, 0, 3, 1)));
    for (uint32_t first = 1; first < BLOCKS_MAX - 40; first += 37)
        OK(read_blocks(first, 1 + first % 40).status);
    ck_assert_uint_gt(totals().degraded, 0);
}
BOTH_WAYS(mixed_ranges)

/* These limits are in simulated time. */
static void frozen_holders_case(void)
{
    start(4, 2, BLOCKS);
    for (uint32_t i = 0; i < 6; i++) {
        struct sim_node *a = node_at(holder_of(i))->node, *b = node_at(holder_of((i + 1) % 6))->node;

        for (unsigned again = 0; again < 8; again++, run_ms(250))
            OK(read_blocks(0, BLOCKS).status);
        sim_node_pause(a, true);
        sim_node_pause(b, true);
        for (unsigned nth = 0; nth < 6; nth++) {
            const struct io io = read_blocks(0, BLOCKS);

            ck_assert_msg(io.status == 0 && io.took_ms < (nth < 5 ? 600 : 50), "fragment %u, read %u: status %d after %u ms", i, nth,
                          io.status, (unsigned)io.took_ms);
        }
        sim_node_pause(a, false);
        sim_node_pause(b, false);
    }
}
BOTH_WAYS(frozen_holders)

static void hung_disk_case(void)
{
    uint64_t total_ms = 0;

    start(2, 1, BLOCKS);
    sim_node_stall(node_at(holder_of(0))->node, 25 * NS_PER_S);
    for (unsigned i = 0; i < 30; i++, run_ms(500)) {
        const struct io io = read_blocks(i, 2);

        OK(io.status);
        total_ms += io.took_ms;
    }
    ck_assert_uint_lt(total_ms, 6000);
}
BOTH_WAYS(hung_disk)

START_TEST(a_busy_disk_gets_one_read)
{
    struct trap *asked;

    through_replicas = true;
    start(2, 1, BLOCKS);
    asked = trap_set((struct trap){.type = MSG_STRIPE_READ, .pass = true});
    sim_node_stall(node_at(holder_of(0))->node, 400 * NS_PER_MS);
    OK(read_blocks(5, 1).status);
    ck_assert_uint_gt(asked->caught, 1);
    ck_assert_uint_eq(totals().reads, 1);
    ck_assert_uint_eq(totals().degraded, 0);
}
END_TEST

START_TEST(a_read_gets_corruption_repaired)
{
    start(2, 2, BLOCKS);
    fragment_corrupt(only_fragment(ino, holder_of(0)));
    fragment_lose_file(only_fragment(ino, holder_of(1)));
    OK(read_blocks(0, BLOCKS).status);
    AWAIT(only_stripe(ino).complete);
}
END_TEST

static void long_outage_case(void)
{
    struct io io = {.first = 5, .count = 1};
    const struct actor *reader;
    const struct trap *asked;

    start(2, 1, BLOCKS);
    for (uint32_t node = REPLICAS + 1; node <= REPLICAS + 3; node++)
        node_power_cut(node);
    asked = trap_set((struct trap){.type = MSG_READ, .pass = true});
    reader = actor_new(&scene.c->clients[0], do_read, &io);
    run_ms(300000);
    ck_assert_msg(!reader->done, "the read ended with status %d", io.status);
    ck_assert_msg(asked->caught < 300 * 3 * REPLICAS, "%u requests", asked->caught);
    store_boot(node_at(holder_of(1)));
    store_boot(node_at(holder_of(2)));
    AWAIT(reader->done);
    OK(io.status);
}
BOTH_WAYS(long_outage)

static void lost_data_case(void)
{
    struct io io = {.first = 5, .count = 1};
    const struct actor *reader;

    start(2, 1, BLOCKS);
    fragment_lose_file(only_fragment(ino, holder_of(0)));
    fragment_lose_file(only_fragment(ino, holder_of(2)));
    node_isolate(holder_of(2), true);
    reader = actor_new(&scene.c->clients[0], do_read, &io);
    run_ms(5000);
    ck_assert_msg(!reader->done, "the read ended with status %d before all holders had answered", io.status);
    node_isolate(holder_of(2), false);
    AWAIT(reader->done);
    ck_assert_int_lt(io.status, 0);
    ck_assert_uint_gt(totals().lost, 0);
    for (uint32_t node = 1; node <= REPLICAS; node++) {
        struct chunk_store_stats st;

        chunk_store_stats(node_at(node)->server->cs, &st);
        ck_assert_uint_eq(st.stubs, BLOCKS);
    }
    write_blocks(5, BLOCKS / 2 - 5);
    OK(read_blocks(5, BLOCKS - 5).status);
    file_delete("file");
    AWAIT(fragments_seen(ino, 0, NULL) == 0);
}
BOTH_WAYS(lost_data)

/* The reader has found the old stripe, which is dropped before its requests for ranges arrive. */
static void recoding_overtakes_case(void)
{
    struct io io = {.count = BLOCKS};
    const struct actor *reader;
    struct trap *held;

    start(2, 1, BLOCKS);
    OK(read_blocks(0, BLOCKS).status);
    class_code(CLASS_EDIT, "archive", 1, 1);
    run_ms(2000);
    held = trap_set((struct trap){.type = MSG_FRAGMENT_GET});
    reader = actor_new(&scene.c->clients[0], do_read, &io);
    AWAIT(held->caught);
    trap_stop(held);
    OK(encode_on(1, ino, 0, archive));
    ck_assert_uint_eq(only_stripe(ino).header.k, 1);
    ck_assert(!reader->done);
    trap_release(held);
    AWAIT(reader->done);
    OK(io.status);
    OK(read_blocks(0, BLOCKS).status);
    ck_assert_uint_eq(totals().lost, 0);
}
BOTH_WAYS(recoding_overtakes)

/* Queues between the servers delay the probes as much as the data. */
static void congested_links_case(void)
{
    struct io io = {.count = BLOCKS};
    const struct actor *reader;

    start(2, 1, BLOCKS);
    for (uint32_t from = REPLICAS + 1; from <= REPLICAS + 3; from++) {
        for (uint32_t to = 1; to <= REPLICAS + 3; to++)
            sim_net_lag(scene.c->s, node_at(from)->node, node_at(to)->node, 1500 * NS_PER_MS);
    }
    reader = actor_new(&scene.c->clients[0], do_read, &io);
    AWAIT(reader->done);
    OK(io.status);
}
BOTH_WAYS(congested_links)

static void one_replica_has_the_bytes_case(void)
{
    start(2, 1, BLOCKS);
    for (uint32_t node = 1; node <= REPLICAS; node++) {
        struct trap *seals = trap_set((struct trap){.type = MSG_SEAL, .to = node, .drop = true});

        write_blocks(0, BLOCKS);
        run_ms(15000);
        FAILS(DEADLINE, encode_on(node % REPLICAS + 1, ino, 0, archive));
        trap_stop(seals);
        for (uint32_t holder = REPLICAS + 1; holder <= REPLICAS + 3; holder++)
            node_power_cut(holder);
        OK(read_blocks(0, BLOCKS).status);
        for (uint32_t holder = REPLICAS + 1; holder <= REPLICAS + 3; holder++)
            store_boot(node_at(holder));
    }
}
BOTH_WAYS(one_replica_has_the_bytes)

/* ---- single requests, which node 2 sends to node 1 ---- */

static int ask(struct fiber *f, struct storage_server *s, uint16_t type, const void *req, void *res)
{
    const uint64_t store = node_at(1)->server->id.store;

    return rpc(f, server_peer(s, store), &(struct rpc_query){.type = type, .body = req, .store = store, .retry_ns = NS_PER_MS}, res);
}

static int read_last_block(struct fiber *f, struct node_call *call)
{
    const uint32_t pg = map_pg_of(call->s->map, ino, 0);
    struct read_item item = {.pg = pg, .pg_epoch = call->s->map->pgs[pg].epoch, .ino = ino, .first = BLOCKS - 1, .count = 1, .data = true};
    struct read_res res;

    OK(ask(f, call->s, MSG_READ, &(struct read_req){.items = {&item, 1}}, &res));
    return look_decode(res.items.items, 1, 0, call->arg);
}

static int copy_last_stub(struct fiber *f, struct node_call *call)
{
    const struct chunk_block *b = call->arg;
    const uint32_t pg = map_pg_of(call->s->map, ino, 0);
    struct write_item item = {.pg = pg, .pg_epoch = call->s->map->pgs[pg].epoch, .ino = ino, .first = BLOCKS - 1, .count = 1,
                              .vepoch = b->vepoch, .vseq = b->vseq, .sums = {(const uint8_t *)&b->sum, sizeof b->sum},
                              .flags = WRITE_REPAIR | WRITE_STUB, .stub = 1};
    struct write_res res;

    OK(ask(f, call->s, MSG_WRITE, &(struct write_req){.items = {&item, 1}}, &res));
    return tc_error_from_wire(res.items.items->status);
}

START_TEST(a_late_stub_is_garbage)
{
    const struct trap *searched;
    struct chunk_block block;

    start(2, 1, BLOCKS);
    OK(node_call_finish(node_call_start(2, read_last_block, &block)));
    ck_assert(block_has_payload(&block));
    file_truncate(ino, 8);
    AWAIT(encode_on(1, ino, 0, archive) == 0 && only_stripe(ino).header.n_blocks == 8);
    OK(node_call_finish(node_call_start(2, copy_last_stub, &block)));
    searched = trap_set((struct trap){.type = MSG_STRIPE_READ, .pass = true});
    OK(node_call_finish(node_call_start(2, read_last_block, &block)));
    ck_assert_uint_eq(searched->caught, 1);
    ck_assert_uint_eq(block.kind, RUN_NONE);
}
END_TEST

/* Nobody reads the stub, which one replica has, or a quorum. */
START_TEST(a_late_stub_does_not_stall_the_rounds)
{
    struct chunk_block block;

    start(2, 1, BLOCKS);
    OK(node_call_finish(node_call_start(2, read_last_block, &block)));
    file_truncate(ino, 8);
    AWAIT(encode_on(1, ino, 0, archive) == 0 && only_stripe(ino).header.n_blocks == 8);
    for (uint32_t replicas = 1; replicas <= 2; replicas++) {
        run_ms(5000); /* The trim reaches the index. */
        finders_enable(false);
        for (uint32_t node = 1; node <= replicas; node++)
            OK(node_call_finish(node_call_start(node, copy_last_stub, &block)));
        ck_assert_int_lt(encode_on(1, ino, 0, archive), 0);
        finders_enable(true);
        run_ms(15000);
        OK(encode_on(1, ino, 0, archive));
    }
    assert_decodes(ino);
}
END_TEST

static int send_odd_requests(struct fiber *f, struct node_call *call)
{
    const struct chunk_block *b = call->arg;
    uint64_t sum = b->sum;
    struct version_run run = {1, RUN_DATA, b->vepoch, b->vseq, 1};
    struct stripe_read_req req = {.ino = ino, .first = BLOCKS - 1, .count = 1, .has_blocks = true,
                                  .blocks = {.runs = {&run, 1}, .sums = {(const uint8_t *)&sum, sizeof sum}}};

    OK(ask(f, call->s, MSG_STRIPE_READ, &req, NULL)); /* The node has no row at all. */
    sum++;
    FAILS(AGAIN, ask(f, call->s, MSG_STRIPE_READ, &req, NULL));
    run.vepoch++;
    FAILS(NOENT, ask(f, call->s, MSG_STRIPE_READ, &req, NULL));
    run.stub = 0;
    for (req.count = 0; req.count < 3; req.count++)
        FAILS(INVAL, ask(f, call->s, MSG_STRIPE_READ, &req, NULL));
    req.count = UINT32_MAX;
    FAILS(INVAL, ask(f, call->s, MSG_STRIPE_READ, &req, NULL));
    FAILS(INVAL, ask(f, call->s, MSG_FRAGMENT_GET, &(struct fragment_req){.has_id = true, .first = 1, .count = UINT32_MAX}, NULL));
    FAILS(NOENT, ask(f, call->s, MSG_FRAGMENT_GET, &(struct fragment_req){.has_id = true, .count = 1}, NULL));
    return 0;
}

START_TEST(odd_requests)
{
    struct chunk_block block;

    start(2, 1, BLOCKS);
    OK(node_call_finish(node_call_start(2, read_last_block, &block)));
    OK(node_call_finish(node_call_start(2, send_odd_requests, &block)));
}
END_TEST

static unsigned replies_with_data;

static void count_replies(void *arg TC_UNUSED, struct sim_node *from, struct buf *head TC_UNUSED, struct buf *payload)
{
    replies_with_data += from == node_at(1)->node && payload;
}

static bool full_after_one_reply(struct net_port *p TC_UNUSED, uint64_t peer TC_UNUSED, uint64_t bytes TC_UNUSED)
{
    return replies_with_data > 0;
}

static int fetch_last_block(struct fiber *f, struct node_call *call)
{
    const struct chunk_block *b = call->arg;
    struct version_run run = {1, RUN_DATA, b->vepoch, b->vseq, 1};
    const struct stripe_read_req req = {.ino = ino, .first = BLOCKS - 1, .count = 1, .has_blocks = true,
                                        .blocks = {.runs = {&run, 1}, .sums = {(const uint8_t *)&b->sum, sizeof b->sum}}};

    return ask(f, call->s, MSG_STRIPE_READ, &req, NULL);
}

/* All requests are admitted before the first reply. The simulated network has no send queue, so the case supplies its limit. */
START_TEST(replies_do_not_pile_up_for_a_stalled_peer)
{
    static struct env_ops ops;
    static struct chunk_block block;

    start(2, 1, BLOCKS);
    OK(node_call_finish(node_call_start(2, read_last_block, &block)));
    ops = *node_at(1)->server->env->ops;
    ops.backlogged = full_after_one_reply;
    node_at(1)->server->env->ops = &ops;
    sim_net_set_tap(scene.c->s, count_replies, NULL);
    sim_node_stall(node_at(holder_of(1))->node, 100 * NS_PER_MS);
    for (unsigned i = 0; i < 8; i++)
        node_call_start(2, fetch_last_block, &block);
    run_ms(500);
    ck_assert_uint_eq(replies_with_data, 1);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        congested_links, congested_links_for_old_clients, one_replica_has_the_bytes, one_replica_has_the_bytes_for_old_clients,
        replies_do_not_pile_up_for_a_stalled_peer,
        mixed_ranges, mixed_ranges_for_old_clients, frozen_holders, frozen_holders_for_old_clients, hung_disk, hung_disk_for_old_clients,
        a_busy_disk_gets_one_read, a_read_gets_corruption_repaired, long_outage, long_outage_for_old_clients, lost_data,
        a_late_stub_does_not_stall_the_rounds,
        lost_data_for_old_clients, recoding_overtakes, recoding_overtakes_for_old_clients, a_late_stub_is_garbage, odd_requests};

    return cases_run("stub-reads", tests, ARRAY_SIZE(tests));
}
