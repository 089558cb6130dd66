/* SPDX-License-Identifier: Apache-2.0 */
/* Tests a storage node as the recipient of relayed writes (PROTOCOL 4.11), and malformed requests for both roles. */
#include "common/base/le.h"
#include "common/base/log.h"
#include "common/base/block_checksum.h"
#include "unit/storage-world.h"

enum { INO = 10, BLOCKS = 2, SESSION = 7, PENDING = 1 };

struct write {
    struct rpc_call call;
    uint64_t sums[BLOCKS];
    struct write_item item;
    struct write_req req;
    struct buf *data;
    int status; /* of the request or its item, or PENDING */
};

static struct world *w;

static void answered(struct rpc_call *c, const struct rpc_reply *reply)
{
    struct write *one = container_of(c, struct write, call);
    struct wire_arena arena = {0};
    struct write_res res;

    one->status = reply->status;
    if (one->status == 0) {
        ck_assert_int_eq(wire_decode(reply->body, &write_res_schema, &arena, &res), 0);
        ck_assert(res.can_relay && res.items.n == 1);
        one->status = tc_error_from_wire(res.items.items[0].status);
    }
    wire_arena_fini(&arena);
}

static void prepare(struct write *one, uint64_t seq)
{
    uint32_t pg = map_pg_of(w->map, INO, 0);

    *one = (struct write){.call.done = answered, .data = buf_new(BLOCKS * BLOCK_SIZE)};
    one->data->len = BLOCKS * BLOCK_SIZE;
    for (uint32_t i = 0; i < BLOCKS; i++) {
        uint8_t *block = one->data->data + (size_t)i * BLOCK_SIZE;

        block_fill(block, INO, i, 1, seq);
        one->sums[i] = htole64(block_sum(block));
    }
    one->item = (struct write_item){.pg = pg, .pg_epoch = w->map->pgs[pg].epoch, .ino = INO, .count = BLOCKS, .vepoch = 1, .vseq = seq,
                                  .sums = {(const uint8_t *)one->sums, sizeof one->sums}};
    one->req = (struct write_req){.session = SESSION, .incarnation = 1, .items = {&one->item, 1}, .relayed = true};
}

static int send_write(struct write *one, int node, struct buf *payload)
{
    one->status = PENDING;
    rpc_call(w->link[node], &one->call, MSG_WRITE, &write_req_schema, &one->req, payload, 20 * NS_PER_S);
    world_run(w, 100);
    return one->status;
}

static struct relay_req blocks_of(const struct write *one)
{
    return (struct relay_req){.ino = INO, .count = BLOCKS, .vepoch = 1, .vseq = one->item.vseq};
}

/* Plays the relay of node 1. */
static void relay(struct relay_req blocks, struct buf *payload)
{
    ck_assert_int_eq(rpc_send_request(w->link[1]->port, w->cluster_tag, 0, MSG_RELAY, &relay_req_schema, &blocks, payload), 0);
    world_run(w, 100);
}

static struct write x;

static void setup(void)
{
    log_set_sink(world_quiet, NULL);
    w = world_new(1, 3);
    prepare(&x, 1);
}

static void teardown(void)
{
    world_free(w);
    buf_unref(x.data);
}

START_TEST(data_first)
{
    relay(blocks_of(&x), x.data);
    ck_assert_int_eq(send_write(&x, 1, NULL), 0);
    world_expect(w, 1, INO, 0, 0, BLOCKS, 1, 1);
    ck_assert_int_eq(send_write(&x, 1, NULL), PENDING); /* the data was used up, and the node closes with a waiting claim */
}
END_TEST

START_TEST(claims_first)
{
    struct write again;

    prepare(&again, 1);
    ck_assert_int_eq(send_write(&x, 1, NULL), PENDING);
    ck_assert_int_eq(send_write(&again, 1, NULL), PENDING);
    relay(blocks_of(&x), x.data);
    ck_assert(x.status == 0 && again.status == 0);
    world_expect(w, 1, INO, 0, 0, BLOCKS, 1, 1);
    buf_unref(again.data);
}
END_TEST

START_TEST(other_data_is_not_claimed)
{
    struct relay_req others[6];

    for (unsigned i = 0; i < ARRAY_SIZE(others); i++)
        others[i] = blocks_of(&x);
    others[0].ino++;
    others[1].index++;
    others[2].first++;
    others[3].count--; /* and its payload is too long */
    others[4].vepoch++;
    others[5].vseq++;
    ck_assert_int_eq(send_write(&x, 1, NULL), PENDING);
    for (unsigned i = 0; i < ARRAY_SIZE(others); i++)
        relay(others[i], x.data);
    relay(blocks_of(&x), NULL);
    ck_assert_int_eq(x.status, PENDING);
    world_run(w, 2000);
    ck_assert_int_eq(x.status, -TC_E_AGAIN);
}
END_TEST

START_TEST(corrupt_data_is_refused)
{
    x.data->data[BLOCK_SIZE] ^= 1;
    relay(blocks_of(&x), x.data);
    ck_assert_int_eq(send_write(&x, 1, NULL), -TC_E_CHUNK_CORRUPT);
}
END_TEST

START_TEST(fenced_while_waiting)
{
    struct storage_status st;

    ck_assert_int_eq(send_write(&x, 1, NULL), PENDING);
    w->leader.dead[w->leader.n_dead++] = (struct dead_session){SESSION, 1};
    w->leader.epoch++;
    world_settle(w);
    relay(blocks_of(&x), x.data);
    ck_assert_int_eq(x.status, -TC_E_FENCED);
    storage_server_status(w->server[1], &st);
    ck_assert_uint_eq(st.used, 0);
}
END_TEST

START_TEST(waiting_claims_are_limited)
{
    for (unsigned i = 0; i < 5000; i++)
        ck_assert_int_eq(rpc_send_request(w->link[1]->port, w->cluster_tag, 0, MSG_WRITE, &write_req_schema, &x.req, NULL), 0);
    ck_assert_int_eq(send_write(&x, 1, NULL), -TC_E_AGAIN);
    ck_assert_int_eq(world_write(w, 1, INO, 0, 0, BLOCKS, 1, 1, 0), 0);
}
END_TEST

START_TEST(a_large_request_does_not_wait)
{
    x.item.sums = (struct wire_bin){x.data->data, x.data->len};
    ck_assert_int_eq(send_write(&x, 1, NULL), -TC_E_AGAIN);
}
END_TEST

START_TEST(a_refused_write_is_not_relayed)
{
    struct write claim;

    prepare(&claim, 1);
    ck_assert_int_eq(send_write(&claim, 2, NULL), PENDING);
    x.req.relayed = false;
    x.req.recipients = (struct wire_u64s){&w->leader.stores[2], 1};
    x.item.pg_epoch--;
    ck_assert_int_eq(send_write(&x, 1, x.data), -TC_E_STALE_EPOCH);
    ck_assert_int_eq(claim.status, PENDING);
    x.item.pg_epoch++;
    ck_assert_int_eq(send_write(&x, 1, x.data), 0);
    ck_assert_int_eq(claim.status, 0);
    buf_unref(claim.data);
}
END_TEST

START_TEST(malformed)
{
    uint64_t many[2 * PG_VOTERS_MAX + 1] = {0};

    x.req.items.n = 0;
    ck_assert_int_eq(send_write(&x, 1, NULL), -TC_E_BAD_MESSAGE);
    x.req.items.n = 1;
    x.req.recipients = (struct wire_u64s){many, 1}; /* a recipient never relays */
    ck_assert_int_eq(send_write(&x, 1, x.data), -TC_E_BAD_MESSAGE);
    x.req.relayed = false;
    ck_assert_int_eq(send_write(&x, 1, NULL), -TC_E_BAD_MESSAGE);
    x.req.recipients.n = ARRAY_SIZE(many);
    ck_assert_int_eq(send_write(&x, 1, x.data), -TC_E_BAD_MESSAGE);
    x.req.recipients.n = 1;
    x.item.flags = WRITE_ZERO;
    ck_assert_int_eq(send_write(&x, 1, NULL), -TC_E_BAD_MESSAGE);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {data_first, claims_first, other_data_is_not_claimed, corrupt_data_is_refused, fenced_while_waiting,
                                  waiting_claims_are_limited, a_large_request_does_not_wait, a_refused_write_is_not_relayed, malformed};
    Suite *s = suite_create("storage-relay");
    TCase *tc = tcase_create("relay");
    SRunner *r;
    int failed;

    tcase_set_timeout(tc, 60);
    tcase_add_checked_fixture(tc, setup, teardown);
    for (unsigned i = 0; i < ARRAY_SIZE(tests); i++)
        tcase_add_test(tc, tests[i]);
    suite_add_tcase(s, tc);
    r = srunner_create(s);
    srunner_run_all(r, CK_ENV);
    failed = srunner_ntests_failed(r);
    srunner_free(r);
    return failed != 0;
}
