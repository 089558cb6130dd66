/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases which check that reads prefer the nearest replica unless it is slow or busy, and still ask a read quorum (PROTOCOL 4.4).
 */
#include <string.h>

#include "client/inodes/inodes.h"
#include "client/quorum/quorum.h"
#include "common/wire/schema.h"
#include "sim/scene.h"

enum { CHUNKS = 48, STREAM_CHUNKS = 16, PIECE = 128 << 10, WRITER = 0, READER = 1, NEAR = 0 };

static struct scene s;
static uint8_t content;
static unsigned data_replies[STORES_MAX], version_replies[STORES_MAX];
static uint64_t longest_read, data_bytes;

static void count_replies(void *arg TC_UNUSED, struct sim_node *from, struct buf *head, struct buf *payload)
{
    struct wire_header h;
    struct slice body;

    if (wire_check_frame(slice_of(head->data, head->len), &h, &body) < 0 || h.kind != WIRE_REPLY || h.type != MSG_READ)
        return;
    data_bytes += h.payload_len;
    for (unsigned i = 0; i < s.c->opt.n_store; i++) {
        if (s.c->stores[i].node == from)
            (payload ? data_replies : version_replies)[i]++;
    }
}

static unsigned total(const unsigned replies[STORES_MAX])
{
    unsigned n = 0;

    for (unsigned i = 0; i < STORES_MAX; i++)
        n += replies[i];
    return n;
}

static void writer(struct actor *a)
{
    uint8_t data[LEN];

    memset(data, ++content, sizeof data);
    if (!s.f)
        ck_assert_int_eq(make_file(a, LEN), 0);
    for (uint64_t i = 0; i < CHUNKS; i++)
        ck_assert_int_eq(a_write(a, s.f, data, LEN, i * CHUNK_SIZE, false), 0);
    ck_assert_int_eq(a_fsync(a, s.f), 0);
    s.ended = true;
}

/* It reads backwards, so that there is no read-ahead. */
static void reader(struct actor *a)
{
    struct tc_file *f = NULL;

    ck_assert(actor_ready(a) && a_open(a, s.ino, TC_OPEN_READ, &f) == 0 && a_getattr(a, s.ino) == 0);
    for (uint64_t i = CHUNKS; i-- > 0;) {
        uint64_t began = sim_now(s.c->s);

        ck_assert_int_eq(a_read(a, f, i * CHUNK_SIZE + BLOCK_SIZE, BLOCK_SIZE), 0);
        ck_assert(a->len == BLOCK_SIZE && a->data[0] == content && a->data[BLOCK_SIZE - 1] == content);
        if (i < CHUNKS - 1) /* the first read also waits for the lease */
            longest_read = MAX(longest_read, sim_now(s.c->s) - began);
    }
    s.ended = true;
}

static void run(unsigned client, actor_fn *fn)
{
    memset(data_replies, 0, sizeof data_replies);
    memset(version_replies, 0, sizeof version_replies);
    longest_read = data_bytes = 0;
    s.ended = false;
    actor_new(&s.c->clients[client], fn, &s);
    ck_assert_msg(scene_wait(&s, &s.ended, 60000), "%s", s.c->why);
}

/* There are three zones, and storage node i is in zone i % 3. With @beside, the reader runs on the machine of node NEAR. */
static void start(unsigned stores, bool beside)
{
    const struct cluster_options opt = {.seed = 7, .n_meta = 1, .n_store = stores, .n_client = 2, .n = 3, .w = 2, .r = 2, .pg_count = 16,
                                        .zones = 3, .ttl_ms = 2000};

    s = (struct scene){.c = cluster_new(&opt)};
    if (beside)
        sim_node_place_beside(s.c->clients[READER].node, s.c->stores[NEAR].node);
    ck_assert(cluster_start(s.c));
    ck_assert(cluster_run(s.c, sim_now(s.c->s) + 60 * NS_PER_S, cluster_placed));
    scene_run(&s, 2000);
    sim_net_set_tap(s.c->s, count_replies, NULL);
    run(WRITER, writer);
    scene_run(&s, 1000);
}

static void delay_replies(unsigned store, uint64_t ms)
{
    sim_net_lag(s.c->s, s.c->stores[store].node, s.c->clients[READER].node, ms * NS_PER_MS);
}

static void assert_all_data_from(unsigned store)
{
    ck_assert_uint_ge(data_replies[store], CHUNKS);
    ck_assert_uint_eq(total(data_replies), data_replies[store]);
}

START_TEST(a_distant_client_spreads_its_reads)
{
    start(3, false);
    run(READER, reader);
    for (unsigned i = 0; i < 3; i++)
        ck_assert_uint_gt(data_replies[i], 0);
}
END_TEST

START_TEST(same_machine)
{
    start(3, true);
    run(READER, reader);
    assert_all_data_from(NEAR);
    ck_assert_uint_ge(total(version_replies) - version_replies[NEAR], CHUNKS);
}
END_TEST

START_TEST(zone_of_the_machine)
{
    start(6, true);
    run(READER, reader);
    ck_assert(data_replies[NEAR] > 0 && data_replies[NEAR + 3] > 0);
    ck_assert_uint_eq(total(data_replies), data_replies[NEAR] + data_replies[NEAR + 3]);
}
END_TEST

START_TEST(given_zone)
{
    start(3, false);
    quorum_set_zone(s.c->clients[READER].tc->link.quorum, "b");
    run(READER, reader);
    assert_all_data_from(1);
}
END_TEST

START_TEST(machine_before_zone)
{
    start(3, true);
    quorum_set_zone(s.c->clients[READER].tc->link.quorum, "b");
    run(READER, reader);
    assert_all_data_from(NEAR);
}
END_TEST

/* The seek of a spinning disk takes longer than the hedge time, but is no reason to use the network. */
START_TEST(a_seek_is_not_slow)
{
    start(3, true);
    delay_replies(NEAR, 15);
    run(READER, reader);
    assert_all_data_from(NEAR);
}
END_TEST

START_TEST(slow_and_fast_again)
{
    start(3, true);
    delay_replies(NEAR, 70);
    run(READER, reader);
    ck_assert_uint_le(data_replies[NEAR], CHUNKS / 8);
    delay_replies(NEAR, 0);
    scene_run(&s, 1100);
    run(READER, reader);
    assert_all_data_from(NEAR);
}
END_TEST

START_TEST(frozen)
{
    start(3, true);
    sim_node_pause(s.c->stores[NEAR].node, true);
    run(READER, reader);
    ck_assert_uint_lt(longest_read, 120 * NS_PER_MS);
    ck_assert_uint_eq(data_replies[NEAR], 0);
}
END_TEST

START_TEST(a_distant_node_is_dead)
{
    start(3, true);
    store_kill(&s.c->stores[1]);
    run(READER, reader);
    assert_all_data_from(NEAR);
}
END_TEST

static uint64_t lose_one_reply(void *arg, struct sim_node *from, struct sim_node *to, struct buf *head TC_UNUSED)
{
    bool *lost = arg;

    if (*lost || from != s.c->stores[NEAR].node || to != s.c->clients[READER].node || data_replies[NEAR] < 4)
        return 0;
    *lost = true;
    return UINT64_MAX;
}

static void busy_reader(struct actor *a)
{
    struct tc_file *f = NULL;

    ck_assert(actor_ready(a) && a_open(a, s.ino, TC_OPEN_READ, &f) == 0);
    for (uint64_t i = 0; !s.ended && a_read(a, f, i * 7 % CHUNKS * CHUNK_SIZE, BLOCK_SIZE) == 0; i++)
        actor_sleep(a, 5 * NS_PER_MS);
}

/* The node keeps answering another reader, so it is never silent. */
START_TEST(one_read_is_stuck)
{
    static bool lost;

    start(3, true);
    sim_net_set_late(s.c->s, lose_one_reply, &lost);
    s.ended = false;
    actor_new(&s.c->clients[READER], reader, &s);
    actor_new(&s.c->clients[READER], busy_reader, &s);
    ck_assert(scene_wait(&s, &s.ended, 10000));
    scene_run(&s, 300);
    ck_assert(lost);
    ck_assert_uint_lt(longest_read, 250 * NS_PER_MS);
    ck_assert_uint_gt(total(data_replies), data_replies[NEAR]);
}
END_TEST

/* Delivers the replies to the reader one after the other, as a link of 1 Gbit/s does. */
static uint64_t limit_link(void *arg, struct sim_node *from TC_UNUSED, struct sim_node *to, struct buf *head)
{
    uint64_t *free_at = arg, now = sim_now(s.c->s);
    struct wire_header h;
    struct slice body;

    if (to != s.c->clients[READER].node || wire_check_frame(slice_of(head->data, head->len), &h, &body) < 0 || !h.payload_len)
        return 0;
    *free_at = MAX(*free_at, now) + (uint64_t)h.payload_len * 17 / 2;
    return *free_at - now;
}

static void stream_writer(struct actor *a)
{
    uint8_t *data = tc_calloc(1, CHUNK_SIZE);

    memset(data, content, CHUNK_SIZE);
    for (uint64_t i = 0; i < STREAM_CHUNKS; i++)
        ck_assert_int_eq(a_write(a, s.f, data, CHUNK_SIZE, i * CHUNK_SIZE, false), 0);
    free(data);
    ck_assert_int_eq(a_fsync(a, s.f), 0);
    s.ended = true;
}

static void stream_reader(struct actor *a)
{
    struct tc_file *f = NULL;

    ck_assert(actor_ready(a) && a_open(a, s.ino, TC_OPEN_READ, &f) == 0);
    for (uint64_t at = 0; at < (uint64_t)STREAM_CHUNKS * CHUNK_SIZE; at += PIECE)
        ck_assert_int_eq(a_read(a, f, at, PIECE), 0);
    s.ended = true;
}

START_TEST(data_crosses_a_full_link_once)
{
    static uint64_t free_at;

    start(3, false);
    run(WRITER, stream_writer);
    scene_run(&s, 1000);
    sim_net_set_late(s.c->s, limit_link, &free_at);
    run(READER, stream_reader);
    ck_assert_uint_ge(data_bytes, (uint64_t)STREAM_CHUNKS * CHUNK_SIZE);
    ck_assert_uint_lt(data_bytes, (uint64_t)(STREAM_CHUNKS + 1) * CHUNK_SIZE);
}
END_TEST

/* The reader checks the content. It has read the old one before, so it also knows versions that are now outdated. */
START_TEST(the_near_replica_missed_a_write)
{
    start(3, true);
    run(READER, reader);
    sim_net_cut(s.c->s, s.c->clients[WRITER].node, s.c->stores[NEAR].node, true);
    for (unsigned i = 1; i < 3; i++)
        sim_net_cut(s.c->s, s.c->stores[NEAR].node, s.c->stores[i].node, true);
    run(WRITER, writer);
    run(READER, reader);
    ck_assert_uint_gt(data_replies[NEAR], 0);
    ck_assert_uint_gt(data_replies[1] + data_replies[2], 0);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {a_distant_client_spreads_its_reads, same_machine, zone_of_the_machine, given_zone, machine_before_zone,
                                  a_seek_is_not_slow, slow_and_fast_again, frozen, a_distant_node_is_dead, one_read_is_stuck,
                                  data_crosses_a_full_link_once, the_near_replica_missed_a_write};

    return cases_run("near", tests, ARRAY_SIZE(tests));
}
