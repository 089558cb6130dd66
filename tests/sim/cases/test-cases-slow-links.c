/* SPDX-License-Identifier: Apache-2.0 */
/* A stream crosses its client's link once, whatever the size of its writes and the speed and length of the link (PROTOCOL 4.11, 4.16). */
#include <string.h>
#include <sys/stat.h>

#include "sim/scene.h"

#define MBIT(n) (UINT64_C(8000) / (n)) /* in ns per byte */

enum { STORES = 3, PERCENT_MAX = 105, STREAM_BYTES = 40 << 20 /* more than the client buffers */ };

static struct {
    struct scene s;
    struct sim_node *client;
    size_t len;
    uint64_t size, bytes, pause_ns;
    bool synced; /* after each write */
    uint64_t began, crossed;
} t;

static uint8_t byte_at(uint64_t off)
{
    return (uint8_t)(1 + (off / t.len));
}

static void writer(struct actor *a)
{
    static uint8_t data[4 * CHUNK_SIZE];
    struct tc_file *f;

    ck_assert(actor_ready(a));
    if (!t.s.ino) {
        ck_assert_int_eq(a_make(a, tc_client_root(a->cl->tc), "f", S_IFREG | 0644, false), 0);
        t.s.ino = a->ino;
    }
    ck_assert_int_eq(a_open(a, t.s.ino, TC_OPEN_WRITE, &f), 0);
    for (const uint64_t end = t.size + t.bytes; t.size < end; t.size += t.len) {
        memset(data, byte_at(t.size), t.len);
        ck_assert_int_eq(a_write(a, f, data, t.len, t.size, false), 0);
        if (t.synced)
            ck_assert_int_eq(a_fsync(a, f), 0);
        if (t.pause_ns)
            actor_sleep(a, t.pause_ns);
    }
    ck_assert_int_eq(a_fsync(a, f), 0);
    a_release(a, f, a->cl->kills);
}

static void reader(struct actor *a)
{
    struct tc_file *f;

    ck_assert(actor_ready(a));
    ck_assert_int_eq(a_open(a, t.s.ino, TC_OPEN_READ, &f), 0);
    for (uint64_t off = 0; off < t.size; off += a->len) {
        ck_assert_int_eq(a_read(a, f, off, CHUNK_SIZE / 8), 0);
        ck_assert(a->len > 0 && a->data[0] == byte_at(off) && a->data[a->len - 1] == byte_at(off + a->len - 1));
    }
    a_release(a, f, a->cl->kills);
}

static void begin(uint64_t ns_per_byte, uint64_t rtt_ms, size_t len)
{
    memset(&t, 0, sizeof t);
    t.len = len;
    t.s.metas = 1;
    ck_assert_ptr_nonnull(scene_start(&t.s, 2, NULL));
    t.client = t.s.c->clients[0].node;
    sim_node_limit_link(t.client, ns_per_byte);
    for (unsigned k = 0; cluster_node(t.s.c, k); k++) {
        sim_net_lag(t.s.c->s, t.client, cluster_node(t.s.c, k), rtt_ms * NS_PER_MS / 2);
        sim_net_lag(t.s.c->s, cluster_node(t.s.c, k), t.client, rtt_ms * NS_PER_MS / 2);
    }
}

static struct actor *start(unsigned client, actor_fn *fn, uint64_t bytes)
{
    t.bytes = bytes;
    t.began = sim_now(t.s.c->s);
    t.crossed = sim_node_link_bytes(t.client, fn == reader);
    return actor_new(&t.s.c->clients[client], fn, NULL);
}

/* Returns the simulated time that the actor took. */
static uint64_t finish(const struct actor *a)
{
    ck_assert(scene_wait(&t.s, &a->done, 200000));
    ck_assert_msg(!t.s.c->failed, "%s", t.s.c->why);
    return sim_now(t.s.c->s) - t.began;
}

/* Includes what is still queued when the call returns. */
static uint64_t percent_crossed(bool received)
{
    scene_run(&t.s, 5000);
    return (sim_node_link_bytes(t.client, received) - t.crossed) * 100 / t.bytes;
}

static void read_back(void)
{
    (void)finish(start(1, reader, t.size));
}

static const struct {
    size_t len;
    uint64_t mbit, rtt_ms;
} streams[] = {
    {512, 100, 0},        {10240, 10, 0},      {10240, 1000, 0},      {65536, 50, 40},          {1000000, 50, 0},
    {CHUNK_SIZE, 10, 0},  {CHUNK_SIZE, 50, 0}, {CHUNK_SIZE, 10, 100}, {4 * (size_t)CHUNK_SIZE, 100, 4},
};

START_TEST(writes_cross_once)
{
    for (unsigned i = 0; i < ARRAY_SIZE(streams); i++) {
        uint64_t took, percent;

        begin(MBIT(streams[i].mbit), streams[i].rtt_ms, streams[i].len);
        took = finish(start(0, writer, STREAM_BYTES));
        percent = percent_crossed(false);
        ck_assert_msg(percent <= PERCENT_MAX, "stream %u has sent %u%% of its size", i, (unsigned)percent);
        ck_assert_msg(took < t.size * MBIT(streams[i].mbit) * 5 / 4, "stream %u has left its link idle", i);
        read_back();
        cluster_free(t.s.c);
    }
}
END_TEST

/* Its data becomes old before it fills a chunk. */
START_TEST(slow_writer_crosses_once)
{
    begin(MBIT(1000), 0, 10240);
    t.pause_ns = 3 * NS_PER_MS;
    (void)finish(start(0, writer, 16 << 20));
    ck_assert_uint_le(percent_crossed(false), 110);
    read_back();
}
END_TEST

START_TEST(link_becomes_slow)
{
    begin(MBIT(1000), 0, CHUNK_SIZE);
    (void)finish(start(0, writer, 16 << 20));
    sim_node_limit_link(t.client, MBIT(10));
    (void)finish(start(0, writer, 16 << 20));
    ck_assert_uint_le(percent_crossed(false), PERCENT_MAX);
    read_back();
}
END_TEST

/* The long timeouts of the slow link end with it. */
START_TEST(link_becomes_fast)
{
    begin(MBIT(10), 0, CHUNK_SIZE);
    (void)finish(start(0, writer, 4 << 20));
    sim_node_limit_link(t.client, MBIT(1000));
    (void)finish(start(0, writer, 8 << 20));
    sim_node_pause(t.s.c->stores[0].node, true);
    ck_assert_uint_le(finish(start(0, writer, 6 << 20)), 400 * NS_PER_MS);
}
END_TEST

/* The same holds if no whole chunk shows the new speed, and even if nothing has been sent since. */
START_TEST(slow_spell_does_not_delay_a_failover)
{
    for (unsigned writes = 0; writes <= 8; writes += 8) {
        begin(MBIT(10), 0, CHUNK_SIZE / 2);
        t.synced = true;
        (void)finish(start(0, writer, 2 << 20));
        sim_node_limit_link(t.client, MBIT(1000));
        scene_run(&t.s, 1000);
        (void)finish(start(0, writer, writes * t.len));
        sim_node_pause(t.s.c->stores[0].node, true);
        ck_assert_uint_le(finish(start(0, writer, 6 * t.len)), (writes ? 200 : 1300) * NS_PER_MS);
        cluster_free(t.s.c);
    }
}
END_TEST

START_TEST(node_stops_on_a_slow_link)
{
    const struct actor *a;

    begin(MBIT(50), 0, CHUNK_SIZE);
    a = start(0, writer, 24 << 20);
    scene_run(&t.s, 1000);
    sim_node_pause(t.s.c->stores[1].node, true);
    ck_assert_uint_le(finish(a), t.size * MBIT(50) * 3 / 2);
    ck_assert_uint_le(percent_crossed(false), 125);
    read_back();
}
END_TEST

START_TEST(reads_cross_once)
{
    for (uint64_t mbit = 10; mbit <= 1000; mbit *= 10) {
        begin(MBIT(mbit), 0, CHUNK_SIZE);
        (void)finish(start(1, writer, 24 << 20));
        (void)finish(start(0, reader, t.size));
        ck_assert_uint_le(percent_crossed(true), 110);
        cluster_free(t.s.c);
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {writes_cross_once, slow_writer_crosses_once, link_becomes_slow, link_becomes_fast,
                                  slow_spell_does_not_delay_a_failover, node_stops_on_a_slow_link, reads_cross_once};

    return cases_run("slow-links", tests, ARRAY_SIZE(tests));
}
