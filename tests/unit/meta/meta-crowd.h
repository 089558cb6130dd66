/* SPDX-License-Identifier: Apache-2.0 */
/* Adds many storage nodes and sessions to the world of meta-world.h. They exist only as the requests that its clients send for them. */
#pragma once

#include "meta/fsm/fsm_queues.h"
#include "unit/meta-world.h"

enum { WINDOW = 100 }; /* requests that a client has in flight */

static inline struct fsm *state(void)
{
    return meta_server_fsm(members[leader()].server);
}

static inline struct store_beat_res beat(uint32_t node, uint32_t level, uint64_t gc_done)
{
    struct store_beat_req req = {.store = 99 + node, .start = 1, .capacity = UINT64_C(1) << 40, .free = UINT64_C(1) << 39,
                                 .level = level, .gc_done = gc_done};
    struct store_beat_res res;

    ck_assert_int_eq(ASK(B, MSG_STORE_BEAT, store_beat_req, req, store_beat_res, &res), 0);
    return res;
}

static inline void node_add(uint32_t node, uint32_t level)
{
    struct store_register_req req = {.store = 99 + node, .start = 1, .node = node, .empty = true, .endpoint = wire_str_of("tcp://node:1"),
                                     .capacity = UINT64_C(1) << 40};

    ck_assert_int_eq(ASK(B, MSG_STORE_REGISTER, store_register_req, req, store_register_res, NULL), 0);
    (void)beat(node, level, 0);
}

static struct net_port *nodes_port;

/* Any reply shows the leader that it can reach a node. */
static inline void nodes_on_msg(void *arg TC_UNUSED, uint64_t peer, struct buf *head, struct buf *payload TC_UNUSED)
{
    struct wire_header h;
    struct slice body;

    ck_assert_int_eq(wire_check_frame(slice_of(head->data, head->len), &h, &body), 0);
    h = (struct wire_header){.kind = WIRE_REPLY, .type = h.type, .status = tc_error_to_wire(-TC_E_NO_MAP), .id = h.id};
    (void)env_send(nodes_port, peer, wire_encode_frame(&h, NULL, NULL), NULL);
}

static inline void nodes_listen(void)
{
    ck_assert_int_eq(env_listen(sim_node_boot(sim_node_new(s, "node")), "tcp://node:1", nodes_on_msg, NULL, &nodes_port), 0);
}

static inline void table_make(uint32_t nodes)
{
    nodes_listen();
    for (uint32_t node = 1; node <= nodes; node++)
        node_add(node, LEVEL_NOW);
    sim_run_until(s, in_ms(500));
    ck_assert(fsm_has_table(state()));
}

/* Their IDs follow those of the world's clients. */
static inline void sessions_open(unsigned n)
{
    only = leader();
    for (unsigned i = 1; i <= n; i++) {
        struct session_open_req req = {.nonce = 5000 + i, .client = wire_str_of("program")};
        uint64_t id = post(A, MSG_SESSION_OPEN, &session_open_req_schema, &req);

        if (i % WINDOW == 0 || i == n) {
            expect(A, id);
            ck_assert_int_eq(await_answer(A, NULL, NULL, 3000), 0);
        }
    }
    ck_assert_uint_eq(fsm_session_counts(state()).live, CLIENTS + n);
}

static inline bool leader_is_not(void *arg)
{
    return leader() >= 0 && leader() != *(const int *)arg;
}

static inline void leader_change(void)
{
    int old = leader();

    ck_assert(meta_server_transfer(members[old].server));
    ck_assert(sim_run(s, in_ms(3000), leader_is_not, &old));
    sim_run_until(s, in_ms(100));
}
