/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for sequential reads and writes over a long distance (PROTOCOL 4.16): how many round trips the client's link is idle
 * for, and whether data crosses it only once. All times are simulated.
 */
#include <string.h>
#include <sys/stat.h>

#include "client/inodes/inodes.h"
#include "common/wire/schema.h"
#include "sim/cases/everyday.h"

#define GIGABIT UINT64_C(8) /* ns per byte */
#define MIB (UINT64_C(1) << 20)

enum { WRITER, READER, CLIENTS, METAS = 3, STORES = 3, PIECE = ACTOR_READ_MAX };

static struct {
    struct scene s;
    uint64_t round_trip_ns, ns_per_byte, link_free_at;
    uint64_t size;
    uint64_t link_bytes, took_ns; /* of the last run */
} t;

static uint64_t now(void)
{
    return sim_now(t.s.c->s);
}

/* Only one client is active at a time, and its link carries one payload after another. */
static uint64_t link_delay(void *arg TC_UNUSED, struct sim_node *from, struct sim_node *to, struct buf *head)
{
    struct wire_header h;
    struct slice body;

    ck_assert_int_eq(wire_check_frame(slice_of(head->data, head->len), &h, &body), 0);
    if (!(from == t.s.c->clients[WRITER].node && h.type == MSG_WRITE) && !(to == t.s.c->clients[READER].node && h.type == MSG_READ))
        return 0;
    t.link_bytes += h.payload_len;
    t.link_free_at = MAX(t.link_free_at, now()) + h.payload_len * t.ns_per_byte;
    return t.link_free_at - now();
}

static void writer(struct actor *a)
{
    static uint8_t data[MIB];
    uint64_t began;
    struct tc_file *f;

    ck_assert(actor_ready(a) && a_make(a, tc_client_root(a->cl->tc), "f", S_IFREG | 0644, false) == 0);
    t.s.ino = a->ino;
    ck_assert_int_eq(a_open(a, t.s.ino, TC_OPEN_WRITE, &f), 0);
    began = now();
    for (uint64_t at = 0; at < t.size; at += MIB) {
        memset(data, (int)(at / MIB + 1), MIB);
        ck_assert_int_eq(a_write(a, f, data, MIB, at, false), 0);
    }
    ck_assert_int_eq(a_fsync(a, f), 0);
    t.took_ns = now() - began;
    a_release(a, f, a->cl->kills);
    t.s.ended = true;
}

/* The first read waits for the lease, so it is made here. */
static struct tc_file *open_to_read(struct actor *a)
{
    struct tc_file *f = NULL;

    ck_assert(actor_ready(a) && a_open(a, t.s.ino, TC_OPEN_READ, &f) == 0 && a_read(a, f, t.size, 1) == 0);
    return f;
}

static void read_range(struct actor *a, struct tc_file *f, uint64_t from, uint64_t len)
{
    uint64_t began = now();

    for (uint64_t at = from; at < from + len; at += PIECE) {
        ck_assert(a_read(a, f, at, PIECE) == 0 && a->len == PIECE && a->data[0] == (uint8_t)(at / MIB + 1));
        ck_assert_uint_le(a->cl->tc->ra_bytes, a->cl->tc->budget.readahead + CHUNK_SIZE);
    }
    t.took_ns = now() - began;
}

static void reader(struct actor *a)
{
    read_range(a, open_to_read(a), 0, t.size);
    t.s.ended = true;
}

static void run(unsigned client, actor_fn *fn)
{
    t.s.ended = false;
    t.link_bytes = 0;
    actor_new(&t.s.c->clients[client], fn, NULL);
    ck_assert_msg(scene_wait(&t.s, &t.s.ended, 120000), "%s", t.s.c->why);
    scene_run(&t.s, 1000);
}

static struct sim_node *node(unsigned n)
{
    return n < CLIENTS ? t.s.c->clients[n].node : cluster_node(t.s.c, n - CLIENTS);
}

/* Starts a cluster with this round trip between any two nodes, and writes the file. */
static void begin(uint64_t round_trip_ms, uint64_t ns_per_byte, uint64_t size)
{
    const struct cluster_options opt = {.seed = 5, .n_meta = METAS, .n_store = STORES, .n_client = CLIENTS, .n = 3, .w = 2, .r = 2,
                                        .pg_count = 16, .ttl_ms = 10000};

    memset(&t, 0, sizeof t);
    t.round_trip_ns = round_trip_ms * NS_PER_MS;
    t.ns_per_byte = ns_per_byte;
    t.size = size;
    t.s.c = cluster_new(&opt);
    for (unsigned from = 0; from < CLIENTS + METAS + STORES; from++) {
        for (unsigned to = 0; to < CLIENTS + METAS + STORES; to++)
            sim_net_lag(t.s.c->s, node(from), node(to), t.round_trip_ns / 2);
    }
    ck_assert(cluster_start(t.s.c) && cluster_run(t.s.c, now() + 60 * NS_PER_S, cluster_placed));
    scene_run(&t.s, 2000);
    sim_net_set_late(t.s.c->s, link_delay, NULL);
    run(WRITER, writer);
}

/* The last run took at most @round_trips longer than the link needs for the file, and sent at most @repeated bytes twice. */
static void expect(uint64_t round_trips, uint64_t repeated)
{
    ck_assert_uint_le((t.took_ns - t.size * t.ns_per_byte) / t.round_trip_ns, round_trips);
    ck_assert_uint_le(t.link_bytes, t.size + repeated);
}

START_TEST(at_20_ms)
{
    begin(20, GIGABIT, 48 * MIB);
    expect(2, 0);
    run(READER, reader);
    expect(4, 0);
}
END_TEST

START_TEST(at_100_ms)
{
    begin(100, GIGABIT, 48 * MIB);
    expect(4, 0);
    run(READER, reader);
    expect(6, 0);
}
END_TEST

/* At 50 Mbit/s, a single chunk takes longer than a nearby node may be silent. */
START_TEST(slow_link)
{
    begin(40, 20 * GIGABIT, 24 * MIB);
    expect(2, 0);
    run(READER, reader);
    expect(8, MIB);
}
END_TEST

static void small_files_writer(struct actor *a)
{
    everyday_make_files(a, tc_client_root(a->cl->tc), 64, MIB / 16);
    ck_assert_int_eq(a_sync(a), 0);
    t.s.ended = true;
}

/* At 10 Mbit/s, the first window takes longer than any timeout. Data that was sent again would delay the replies further. */
START_TEST(very_slow_link)
{
    begin(20, 100 * GIGABIT, 12 * MIB);
    expect(4, 0);
    run(READER, reader);
    ck_assert_uint_le(t.link_bytes, t.size * 3 / 2);
}
END_TEST

START_TEST(small_files_on_a_very_slow_link)
{
    begin(20, 100 * GIGABIT, 0);
    run(WRITER, small_files_writer);
    ck_assert_uint_le(t.link_bytes, 4 * MIB * STORES);
}
END_TEST

START_TEST(a_node_is_frozen)
{
    begin(50, GIGABIT, 32 * MIB);
    sim_node_pause(t.s.c->stores[0].node, true);
    run(READER, reader);
    expect(15, 0);
}
END_TEST

static void range_reader(struct actor *a)
{
    for (uint64_t len = PIECE; len <= 8 * MIB; len = MAX(2 * len, MIB)) {
        struct tc_file *f = open_to_read(a);

        t.link_bytes = 0;
        read_range(a, f, MIB, len);
        a_release(a, f, a->cl->kills);
        actor_sleep(a, NS_PER_S);
        ck_assert_uint_le(t.link_bytes, 2 * len + MIB);
    }
    t.s.ended = true;
}

START_TEST(short_ranges_fetch_little)
{
    begin(100, GIGABIT, 20 * MIB);
    run(READER, range_reader);
}
END_TEST

static void pausing_reader(struct actor *a)
{
    uint64_t alone_ns;

    read_range(a, open_to_read(a), 24 * MIB, 16 * MIB);
    alone_ns = t.took_ns;
    actor_sleep(a, 2 * NS_PER_S);
    read_range(a, open_to_read(a), MIB, 16 * MIB);
    ck_assert_uint_le(t.took_ns, alone_ns + t.round_trip_ns / 2);
    t.s.ended = true;
}

START_TEST(an_idle_stream_gives_up_its_window)
{
    begin(100, GIGABIT, 48 * MIB);
    run(READER, pausing_reader);
}
END_TEST

static void creator(struct actor *a)
{
    uint64_t resends = a->cl->tc->stats.rpc_resends;

    ck_assert_int_eq(a_make(a, tc_client_root(a->cl->tc), "g", S_IFREG | 0644, true), 0);
    ck_assert_uint_eq(a->cl->tc->stats.rpc_resends, resends);
    t.s.ended = true;
}

START_TEST(a_metadata_operation_is_sent_once)
{
    begin(100, GIGABIT, 0);
    run(WRITER, creator);
}
END_TEST

static void page_accepted(void *arg TC_UNUSED, int status, size_t len TC_UNUSED, uint64_t off TC_UNUSED)
{
    ck_assert_int_eq(status, 0);
}

/* The kernel writes back a mapping that is larger than the buffer, twice as fast as the link can carry it. */
static void mapper(struct actor *a)
{
    static const uint8_t page[MIB];
    struct tc_file *f;

    a->cl->tc->dirty_max = t.size / 4;
    ck_assert_int_eq(a_open(a, t.s.ino, TC_OPEN_READ | TC_OPEN_WRITE, &f), 0);
    for (uint64_t at = 0; !t.s.ended; at = (at + MIB) % t.size) {
        struct buf *data = buf_copy(page, sizeof page);

        ck_assert_msg(t.link_bytes < 16 * t.size, "the other writer starves");
        (void)tc_write_mapped(a->cl->tc, t.s.ino, data, 0, MIB, at, page_accepted, NULL);
        buf_unref(data);
        actor_sleep(a, MIB * t.ns_per_byte / 2);
    }
    a_release(a, f, a->cl->kills);
}

static void writer_beside_mapping(struct actor *a)
{
    static const uint8_t data[MIB];
    struct tc_file *f;

    ck_assert(a_make(a, tc_client_root(a->cl->tc), "other", S_IFREG | 0644, false) == 0 && a_open(a, a->ino, TC_OPEN_WRITE, &f) == 0);
    actor_new(a->cl, mapper, NULL);
    while (a->cl->tc->dirty_bytes < t.size)
        actor_sleep(a, NS_PER_MS);
    for (uint64_t n = 0; n < 4; n++)
        ck_assert_int_eq(a_write(a, f, data, n % 2 ? MIB : 1, n * MIB, false), 0);
    a_release(a, f, a->cl->kills);
    t.s.ended = true;
}

START_TEST(a_busy_mapping_does_not_starve_writers)
{
    begin(2, GIGABIT, 8 * MIB);
    run(WRITER, writer_beside_mapping);
    cluster_free(t.s.c);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {at_20_ms, at_100_ms, slow_link, a_node_is_frozen, short_ranges_fetch_little,
                                  an_idle_stream_gives_up_its_window, a_metadata_operation_is_sent_once, very_slow_link,
                                  small_files_on_a_very_slow_link, a_busy_mapping_does_not_starve_writers};

    return cases_run("streams", tests, ARRAY_SIZE(tests));
}
