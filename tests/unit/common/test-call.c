/* SPDX-License-Identifier: Apache-2.0 */
/* Tests the blocking calls of common/fiber/call.h against simulated servers that can be made to ignore requests. */
#include <check.h>

#include "common/fiber/call.h"
#include "sim/sim.h"

enum { SERVERS = 3 };

static const char *const endpoints[SERVERS] = {"tcp://a:1", "tcp://b:1", "tcp://c:1"};
static struct sim *sim;
static struct fibers set;
static struct fiber *caller;
static struct rpc_query query;
static struct chunk_seek_req request = {.ino = 7};
static int result;
static uint64_t took;

static struct server {
    struct sim_node *node;
    struct net_port *port;
    struct rpc_link *link;
    unsigned heard, ignores;
    int status;
} servers[SERVERS];

/* The reply has the store that the request named as its index. */
static void on_request(void *arg, uint64_t peer, struct buf *head, struct buf *payload)
{
    struct server *s = arg;
    struct wire_arena arena = {0};
    struct chunk_seek_req req;
    struct chunk_seek_res res = {0};
    struct rpc_reply in;

    ck_assert(rpc_parse_reply(head, payload, &in) == 0 && wire_decode(in.body, &chunk_seek_req_schema, &arena, &req) == 0);
    wire_arena_fini(&arena);
    if (++s->heard <= s->ignores)
        return;
    in.header.kind = WIRE_REPLY;
    in.header.status = (uint16_t)tc_error_to_wire(s->status);
    res.index = (uint32_t)req.store;
    (void)env_send(s->port, peer, wire_encode_frame(&in.header, &chunk_seek_res_schema, &res), NULL);
}

static void run_ms(uint64_t ms)
{
    sim_run_until(sim, sim_now(sim) + ms * NS_PER_MS);
}

static void set_up(void)
{
    sim = sim_new(1);
    set = (struct fibers){.env = sim_node_boot(sim_node_new(sim, "caller"))};
    for (unsigned i = 0; i < SERVERS; i++) {
        struct server *s = &servers[i];

        *s = (struct server){.node = sim_node_new(sim, (char[]){(char)('a' + i), '\0'})};
        ck_assert_int_eq(env_listen(sim_node_boot(s->node), endpoints[i], on_request, s, &s->port), 0);
        ck_assert_int_eq(rpc_link_open(set.env, endpoints[i], NULL, &s->link), 0);
    }
    run_ms(100);
    query = (struct rpc_query){.type = MSG_CHUNK_SEEK, .body = &request, .store = 5};
    result = 1;
}

static void tear_down(void)
{
    ck_assert_uint_eq(set.n, 0);
    fibers_fini(&set);
    for (unsigned i = 0; i < SERVERS; i++) {
        ck_assert(!servers[i].link || !servers[i].link->calls);
        rpc_link_close(servers[i].link);
        env_port_close(servers[i].port);
    }
    sim_free(sim);
}

static int asks_one(struct fiber *f, void *arg TC_UNUSED)
{
    uint64_t began = env_now(f->env);
    struct chunk_seek_res res;

    caller = f;
    result = rpc(f, servers[0].link, &query, &res);
    took = (env_now(f->env) - began) / NS_PER_MS;
    ck_assert(result < 0 ? fiber_mark(f) == 0 : res.index == query.store && request.store == 0);
    return 0;
}

static int ask_one(void)
{
    ck_assert_int_eq(fiber_start(&set, asks_one, NULL), 0);
    run_ms(10000);
    return result;
}

START_TEST(a_call_returns_the_reply_or_the_error)
{
    ck_assert_int_eq(ask_one(), 0);
    servers[0].status = -TC_E_NOSPC;
    ck_assert_int_eq(ask_one(), -TC_E_NOSPC);
    rpc_link_close(TAKE(servers[0].link));
    ck_assert_int_eq(ask_one(), -TC_E_UNREACHABLE);
}
END_TEST

START_TEST(a_request_is_sent_once_unless_it_asks_for_resends)
{
    servers[0].ignores = 4;
    query.deadline = env_now(set.env) + NS_PER_S;
    query.retry_ns = NS_PER_MS;
    ck_assert_int_eq(ask_one(), -TC_E_DEADLINE);
    ck_assert(servers[0].heard == 1 && took == 1000);
    query.deadline = 0;
    query.resend_ns = 100 * NS_PER_MS;
    query.backoff = 5;
    ck_assert_int_eq(ask_one(), 0);
    ck_assert(servers[0].heard == 5 && took >= 700 && took < 800); /* after 100, 200 and 400 ms */
}
END_TEST

START_TEST(a_resend_follows_the_server_to_its_new_address)
{
    servers[0].ignores = UINT32_MAX;
    query.resend_ns = NS_PER_S;
    ck_assert_int_eq(ask_one(), 1);
    ck_assert_int_eq(rpc_link_move(servers[0].link, endpoints[1]), 0);
    run_ms(10000);
    ck_assert(result == 0 && servers[1].heard == 1);
}
END_TEST

START_TEST(closing_a_link_ends_its_calls_in_a_later_step)
{
    servers[0].ignores = 1;
    ck_assert_int_eq(ask_one(), 1);
    rpc_link_close(TAKE(servers[0].link));
    ck_assert_int_eq(result, 1);
    run_ms(1);
    ck_assert_int_eq(result, -TC_E_SHUTDOWN);
}
END_TEST

static int asks_all(struct fiber *f, void *arg TC_UNUSED)
{
    struct rpc_batch *b = rpc_batch_new(f);
    struct rpc_answer *a;
    int good = 0;

    caller = f;
    for (unsigned i = 0; i < SERVERS; i++)
        rpc_batch_send(b, servers[i].link, &query, rpc_answer_new(f));
    for (uint64_t until = env_now(f->env) + NS_PER_S; (a = rpc_batch_next(b, until));) {
        ck_assert(a->sent && (a->status == 0 || (a->status == -TC_E_CANCELLED && fiber_cancelled(f))));
        good += a->status == 0;
    }
    result = fiber_cancelled(f) ? -TC_E_CANCELLED : good;
    return 0;
}

static void start_batch(void)
{
    query.resend_ns = 100 * NS_PER_MS;
    query.backoff = 5;
    servers[1].ignores = servers[1].heard + 2;
    servers[2].ignores = UINT32_MAX;
    ck_assert_int_eq(fiber_start(&set, asks_all, NULL), 0);
}

START_TEST(a_batch_can_do_without_a_server)
{
    start_batch();
    run_ms(10000);
    ck_assert(result == 2 && servers[0].heard == 1 && servers[1].heard == 3 && servers[2].heard == 4);
}
END_TEST

/* The fiber is cancelled (_i == 0) or abandoned after each event in turn. */
START_TEST(a_batch_ends_cleanly_at_every_step)
{
    unsigned steps = 0;

    for (bool ended = false; !ended; steps++) {
        start_batch();
        for (unsigned i = 0; i < steps && set.n; i++)
            (void)sim_step(sim);
        ended = set.n == 0;
        if (!ended && _i == 0)
            fiber_cancel(caller);
        else
            fibers_fini(&set);
        ck_assert(set.n == 0 && (ended || _i == 1 || result == -TC_E_CANCELLED));
        for (unsigned i = 0; i < SERVERS; i++)
            ck_assert_ptr_null(servers[i].link->calls);
        run_ms(2000); /* Late replies must be ignored. */
    }
    ck_assert_uint_gt(steps, 10);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("call");
    TCase *tc = tcase_create("call");
    SRunner *sr = srunner_create(s);
    int failed;

    tcase_add_checked_fixture(tc, set_up, tear_down);
    tcase_add_test(tc, a_call_returns_the_reply_or_the_error);
    tcase_add_test(tc, a_request_is_sent_once_unless_it_asks_for_resends);
    tcase_add_test(tc, a_resend_follows_the_server_to_its_new_address);
    tcase_add_test(tc, closing_a_link_ends_its_calls_in_a_later_step);
    tcase_add_test(tc, a_batch_can_do_without_a_server);
    tcase_add_loop_test(tc, a_batch_ends_cleanly_at_every_step, 0, 2);
    suite_add_tcase(s, tc);
    srunner_run_all(sr, CK_ENV);
    failed = srunner_ntests_failed(sr);
    srunner_free(sr);
    return failed != 0;
}
