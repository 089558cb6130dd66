/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for relayed writes (PROTOCOL 4.11) from a client behind a limited link: how many bytes cross it, and how long a failure
 * stalls the writer. All times are simulated.
 */
#include <string.h>
#include <sys/stat.h>

#include "common/wire/schema.h"
#include "sim/scene.h"

#define GIGABIT UINT64_C(8) /* ns per byte */
#define STALL_MAX (130 * NS_PER_MS)

enum { STORES = 3 };

static struct {
    struct scene s;
    uint64_t ns_per_byte, link_free_at;
    uint64_t client_bytes, relayed_bytes[STORES];
    struct sim_node *stopped; /* its TCP window is closed, so what is addressed to it does not use the link */
    void (*on_relay)(unsigned store); /* called once, when the client next sends data to a relay */
    /* the writer */
    size_t len;
    unsigned writes, sync_every;
    uint32_t flags;
    uint64_t longest;
    unsigned stalls; /* calls that took more than half of STALL_MAX */
} t;

static unsigned store_index(const struct sim_node *node)
{
    unsigned i = 0;

    while (i < STORES && t.s.c->stores[i].node != node)
        i++;
    return i;
}

/* The client's link sends one message after another. */
static uint64_t link_delay(void *arg TC_UNUSED, struct sim_node *from, struct sim_node *to, struct buf *head)
{
    uint64_t now = sim_now(t.s.c->s);
    struct wire_header h;
    struct slice body;

    ck_assert_int_eq(wire_check_frame(slice_of(head->data, head->len), &h, &body), 0);
    if (h.type == MSG_RELAY && h.kind == WIRE_REQUEST)
        t.relayed_bytes[store_index(from)] += h.payload_len;
    if (from != t.s.c->clients[0].node || h.type != MSG_WRITE || to == t.stopped)
        return 0;
    if (h.payload_len && t.on_relay)
        TAKE(t.on_relay)(store_index(to));
    t.client_bytes += head->len + h.payload_len;
    t.link_free_at = MAX(t.link_free_at, now) + (head->len + h.payload_len) * t.ns_per_byte;
    return t.link_free_at - now;
}

static void writer(struct actor *a)
{
    static uint8_t data[CHUNK_SIZE];
    uint64_t kills = a->cl->kills;
    struct tc_file *f;

    ck_assert(actor_ready(a));
    ck_assert_int_eq(a_make(a, tc_client_root(a->cl->tc), "f", S_IFREG | 0644, false), 0);
    t.s.ino = a->ino;
    ck_assert_int_eq(a_open(a, t.s.ino, TC_OPEN_WRITE | t.flags, &f), 0);
    for (unsigned i = 0; i < t.writes; i++, t.s.done++) {
        uint64_t began = sim_now(a->c->s), took;

        memset(data, (int)(t.s.done + 1), t.len);
        ck_assert_int_eq(a_write(a, f, data, t.len, t.s.done * t.len, false), 0);
        if (t.sync_every && (i + 1) % t.sync_every == 0)
            ck_assert_int_eq(a_fsync(a, f), 0);
        took = sim_now(a->c->s) - began;
        t.longest = MAX(t.longest, took);
        t.stalls += took > STALL_MAX / 2;
    }
    ck_assert_int_eq(a_fsync(a, f), 0);
    a_release(a, f, kills);
    t.s.written = true;
}

static void reader(struct actor *a)
{
    struct tc_file *f;

    ck_assert(actor_ready(a));
    ck_assert_int_eq(a_open(a, t.s.ino, TC_OPEN_READ, &f), 0);
    for (uint64_t i = 0; i < t.s.done; i++) {
        ck_assert_int_eq(a_read(a, f, (i + 1) * t.len - 1, 1), 0);
        ck_assert(a->len == 1 && a->data[0] == (uint8_t)(i + 1));
    }
    t.s.ended = true;
}

static void begin(uint64_t ns_per_byte)
{
    memset(&t, 0, sizeof t);
    t.ns_per_byte = ns_per_byte;
    t.len = CHUNK_SIZE;
    t.s.metas = 1;
    ck_assert_ptr_nonnull(scene_start(&t.s, 2, NULL));
    sim_net_set_late(t.s.c->s, link_delay, NULL);
}

static void start_writer(unsigned writes, unsigned sync_every)
{
    t.writes = writes;
    t.sync_every = sync_every;
    t.s.written = false;
    t.client_bytes = t.longest = t.stalls = 0;
    actor_new(&t.s.c->clients[0], writer, NULL);
}

/* Returns the percentage of the written bytes that the client has sent. */
static uint64_t await_writer(void)
{
    ck_assert(scene_wait(&t.s, &t.s.written, 60000));
    return t.client_bytes * 100 / (t.writes * t.len);
}

static uint64_t write_file(unsigned writes, unsigned sync_every)
{
    start_writer(writes, sync_every);
    return await_writer();
}

static void read_back(void)
{
    actor_new(&t.s.c->clients[1], reader, NULL);
    ck_assert(scene_wait(&t.s, &t.s.ended, 60000));
    ck_assert_msg(!t.s.c->failed, "%s", t.s.c->why);
}

static void expect_all_replicas(void)
{
    scene_run(&t.s, 500);
    for (unsigned i = 0; i < STORES; i++) {
        struct storage_status st;

        storage_server_status(t.s.c->stores[i].server, &st);
        ck_assert_uint_eq(st.used, t.s.done * t.len);
    }
}

static void freeze(unsigned store)
{
    t.stopped = t.s.c->stores[store].node;
    sim_node_pause(t.stopped, true);
}

static void crash(unsigned store)
{
    t.stopped = t.s.c->stores[store].node;
    store_kill(&t.s.c->stores[store]);
}

START_TEST(crosses_once)
{
    uint64_t began;

    begin(GIGABIT);
    (void)write_file(1, 0); /* the first write waits for the map */
    began = sim_now(t.s.c->s);
    ck_assert_uint_eq(write_file(24, 0), 100);
    ck_assert_uint_ge(t.writes * t.len * 1000 / (sim_now(t.s.c->s) - began), 105); /* MB/s */
    for (unsigned i = 0; i < STORES; i++)
        ck_assert_uint_ge(t.relayed_bytes[i], 12 * t.len); /* of 48 */
    expect_all_replicas();
    read_back();
}
END_TEST

START_TEST(small_and_synchronous_writes_are_direct)
{
    begin(GIGABIT);
    t.flags = TC_OPEN_SYNC;
    ck_assert_uint_ge(write_file(2, 0), 250); /* the last third replica may still be under way */
    t.flags = 0;
    t.len = CHUNK_SIZE / 4;
    ck_assert_uint_ge(write_file(4, 1), 250);
    ck_assert_uint_eq(t.relayed_bytes[0] + t.relayed_bytes[1] + t.relayed_bytes[2], 0);
}
END_TEST

/* Each write is synced, so one that waits for a failed node cannot hide behind the others. */
static void stalls_once_at_most(void (*fault)(unsigned store))
{
    begin(GIGABIT);
    (void)write_file(1, 1);
    t.on_relay = fault;
    ck_assert_uint_le(write_file(8, 1), 220); /* with one node gone, the other two still share one copy most of the time */
    ck_assert_uint_le(t.longest, STALL_MAX);
    ck_assert_uint_le(t.stalls, 1);
    scene_run(&t.s, 3000); /* longer than a failed path is avoided at first */
    ck_assert_uint_le(write_file(4, 1), 100);
    ck_assert_uint_eq(t.stalls, 0);
    read_back();
}

static void freeze_recipient(unsigned relay)
{
    freeze((relay + 1) % STORES);
}

static void crash_recipient(unsigned relay)
{
    crash((relay + 2) % STORES);
}

static void crash_now(void *store)
{
    crash((unsigned)((struct store *)store - t.s.c->stores));
}

/* Not from inside the client's call to the network. */
static void crash_relay(unsigned relay)
{
    sim_at(t.s.c->s, sim_now(t.s.c->s), crash_now, &t.s.c->stores[relay]);
}

static void isolate(unsigned store)
{
    for (unsigned i = 0; i < STORES; i++)
        sim_net_cut(t.s.c->s, t.s.c->stores[store].node, t.s.c->stores[i].node, true);
}

/* It sends its receipt, but dies before the data has left it. */
static void crash_relay_after_receipt(unsigned relay)
{
    isolate(relay);
    sim_at(t.s.c->s, sim_now(t.s.c->s) + 15 * NS_PER_MS, crash_now, &t.s.c->stores[relay]);
}

START_TEST(frozen_relay)
{
    stalls_once_at_most(freeze);
}
END_TEST

START_TEST(dead_relay)
{
    stalls_once_at_most(crash_relay);
}
END_TEST

START_TEST(relay_dies_after_its_receipt)
{
    stalls_once_at_most(crash_relay_after_receipt);
}
END_TEST

START_TEST(frozen_recipient)
{
    stalls_once_at_most(freeze_recipient);
}
END_TEST

START_TEST(dead_recipient)
{
    stalls_once_at_most(crash_recipient);
}
END_TEST

/* The client's buffers are full, so write() returns only as fast as earlier writes let go of theirs. */
START_TEST(frozen_in_a_stream)
{
    begin(GIGABIT);
    start_writer(80, 0);
    while (t.s.done < 36 && !t.s.written)
        scene_run(&t.s, 5);
    freeze(1);
    ck_assert_uint_le(await_writer(), 115);
    ck_assert_uint_le(t.longest, STALL_MAX);
    read_back();
}
END_TEST

/* The client reaches every node, but they cannot reach each other. */
START_TEST(nodes_cut_off_from_each_other)
{
    begin(GIGABIT);
    for (unsigned i = 0; i < STORES; i++)
        isolate(i);
    (void)write_file(24, 1);
    ck_assert_uint_le(t.longest, STALL_MAX);
    ck_assert_uint_le(t.stalls, UINT64_C(2) * STORES); /* each is tried, and tried again after a quarter of a second */
    expect_all_replicas();
    sim_net_heal(t.s.c->s);
    scene_run(&t.s, 2000);
    ck_assert_uint_eq(write_file(4, 0), 100);
}
END_TEST

/* This link hides its queue from env_flow(), as a tunnel with large buffers does. So at 50 Mbit/s every receipt seems overdue at first. */
START_TEST(slow_link)
{
    begin(20 * GIGABIT);
    (void)write_file(8, 0);
    scene_run(&t.s, 1000);
    ck_assert_uint_eq(write_file(12, 0), 100);
    read_back();
}
END_TEST

/* Receipts do not wait for the disk, so a busy disk is not taken for a failed relay. */
START_TEST(slow_disks)
{
    begin(GIGABIT);
    for (unsigned i = 0; i < STORES; i++)
        sim_node_stall(t.s.c->stores[i].node, 600 * NS_PER_MS);
    ck_assert_uint_eq(write_file(12, 0), 100);
    expect_all_replicas();
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {crosses_once, small_and_synchronous_writes_are_direct, frozen_relay, dead_relay,
                                  relay_dies_after_its_receipt, frozen_recipient, dead_recipient, frozen_in_a_stream,
                                  nodes_cut_off_from_each_other, slow_link, slow_disks};

    return cases_run("relay", tests, ARRAY_SIZE(tests));
}
