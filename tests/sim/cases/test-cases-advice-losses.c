/* SPDX-License-Identifier: Apache-2.0 */
/* Checks that the acknowledgement of one loss never hides another (PROTOCOL 4.18). */
#include <limits.h>

#include "common/wire/messages/losses.h"
#include "sim/cases/advice.h"
#include "sim/cases/lost_data.h"

enum { NODES = 3, BLOCKS = 64 };

static bool is_acknowledged(void)
{
    return status_now()->leader->losses_acknowledged;
}

static uint64_t lost_chunks(const struct meta_status *leader)
{
    uint64_t n = 0;

    STATUS_FOREACH(node, leader->nodes)
        n += node->scrub.lost;
    return n;
}

static void checkpoint(void)
{
    for (uint32_t node = 1; node <= NODES; node++)
        storage_server_checkpoint(node_at(node)->server);
    run_ms(300);
}

/* Corrupts @block of every file that has it on every node, and lets them find that. */
static void corrupt(uint32_t block)
{
    for (uint32_t node = 1; node <= NODES; node++)
        flip_block(node_disk(node), "store", block);
    for (uint32_t node = 1; node <= NODES; node++)
        tercet_scrub_node(node, (struct scrub_req){.action = SCRUB_START});
}

static void acknowledge(uint64_t ino)
{
    ask_leader(MSG_LOSSES_ACKNOWLEDGE, &(struct loss_list){.ranges = {&(struct loss_range){.ino = ino}, ino != 0}});
}

/* Loses the last block of a file, and acknowledges that. Returns the file. */
static uint64_t start_with_a_loss(void)
{
    uint64_t ino;

    scene.metas = 1;
    advice_start(1);
    ino = file_create("file", BLOCKS);
    run_ms(3000);
    checkpoint();
    corrupt(BLOCKS - 1);
    AWAIT(lost_chunks(status_now()->leader) == NODES);
    acknowledge(ino);
    AWAIT(is_acknowledged());
    return ino;
}

static void drop_requests(uint16_t type)
{
    scene.holds[0] = (struct hold){.type = type, .kind = WIRE_REQUEST, .ns = UINT64_MAX, .times = UINT_MAX};
}

START_TEST(a_node_cannot_fetch_the_next_list)
{
    start_with_a_loss();
    drop_requests(MSG_LOSSES);
    acknowledge(0);
    AWAIT(scene.holds[0].times < UINT_MAX);
    AWAIT(!is_acknowledged());
}
END_TEST

START_TEST(a_loss_outside_the_list)
{
    const struct meta_status *leader;
    uint64_t ino;

    start_with_a_loss();
    ino = file_create("other", 2 * BLOCKS);
    run_ms(3000);
    checkpoint();
    corrupt(2 * BLOCKS - 1);
    AWAIT(lost_chunks(leader = status_now()->leader) > NODES);
    ck_assert(!leader->losses_acknowledged);
    file_truncate(ino, 0);
    AWAIT(is_acknowledged());
}
END_TEST

START_TEST(the_nodes_crash_before_they_report_further_corruption)
{
    start_with_a_loss();
    drop_requests(MSG_STORE_BEAT);
    corrupt(BLOCKS - 2);
    run_ms(1000);
    checkpoint();
    for (uint32_t node = 1; node <= NODES; node++)
        node_power_cut(node);
    scene.holds[0].times = 0;
    for (uint32_t node = 1; node <= NODES; node++)
        store_boot(node_at(node));
    run_ms(60000);
    ck_assert(lost_chunks(status_now()->leader) == NODES && !is_acknowledged());
}
END_TEST

static void drop_heartbeat_replies(void)
{
    scene.holds[1] = (struct hold){.type = MSG_STORE_BEAT, .kind = WIRE_REPLY, .ns = UINT64_MAX, .times = UINT_MAX};
}

/* The nodes fetch a newer list than they have been told of, fail to fetch it again, and are then told of it. */
START_TEST(a_list_arrives_before_its_stamp)
{
    const uint64_t ino = start_with_a_loss();

    drop_requests(MSG_LOSSES);
    acknowledge(ino);
    run_ms(2000);
    drop_heartbeat_replies();
    acknowledge(ino);
    scene.holds[0].times = 0;
    run_ms(2000);
    drop_requests(MSG_LOSSES);
    run_ms(1000);
    scene.holds[1].times = 0;
    run_ms(10000);
    scene.holds[0].times = 0;
    AWAIT(is_acknowledged());
}
END_TEST

/* The leader has emptied the list on the nodes' reports, and they have not been told yet. */
START_TEST(a_node_keeps_a_list_that_it_has_reported)
{
    start_with_a_loss();
    drop_heartbeat_replies();
    corrupt(BLOCKS - 2);
    AWAIT(!is_acknowledged());
    for (unsigned i = 0; i < 100; i++) {
        run_ms(100);
        ck_assert(!is_acknowledged());
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {a_node_cannot_fetch_the_next_list, a_loss_outside_the_list,
                                  the_nodes_crash_before_they_report_further_corruption, a_list_arrives_before_its_stamp,
                                  a_node_keeps_a_list_that_it_has_reported};

    return cases_run("advice-losses", tests, ARRAY_SIZE(tests));
}
