/* SPDX-License-Identifier: Apache-2.0 */
/* Scripted cases in which a client reads striped data from its holders, and the traffic that this causes (PROTOCOL 23.15). */
#include <sys/stat.h>

#include "client/inodes/inodes.h"
#include "common/base/le.h"
#include "sim/cases/stripes.h"

enum { PIECE = 128 << 10, SPAN_BYTES = 8 << 20 };

static struct {
    uint64_t class_id, ino;
    uint32_t size;
    uint8_t content[2 * SPAN_BYTES];
} file;

/* What the servers have sent during the last read: all bytes, and the payloads of two kinds of replies. */
static struct {
    uint64_t bytes, by_holders, by_replicas;
} sent;

static void count_traffic(void *arg TC_UNUSED, struct sim_node *from, struct buf *head, struct buf *payload TC_UNUSED)
{
    struct wire_header h;

    if (from == scene.c->clients[0].node || !wire_peek_header(slice_of(head->data, head->len), &h))
        return;
    sent.bytes += head->len + h.payload_len;
    sent.by_holders += h.type == MSG_STRIPE_READ ? h.payload_len : 0;
    sent.by_replicas += h.type == MSG_READ ? h.payload_len : 0;
}

static void write_content(struct actor *a)
{
    struct tc_file *f;

    OK(a_make(a, INO_ROOT, "file", S_IFREG | 0644, true));
    file.ino = a->ino;
    OK(a_open(a, file.ino, TC_OPEN_WRITE, &f));
    for (uint32_t at = 0; at < file.size; at += PIECE)
        OK(a_write(a, f, file.content + at, PIECE, at, false));
    OK(a_fsync(a, f));
    a_release(a, f, a->cl->kills);
}

/* Stripes a file in 4+2. Each block has @random_bytes, and then zeros. */
static void start(bool separate, uint32_t size, uint32_t random_bytes)
{
    file.class_id = stripes_start((struct stripes_setup){.k = 4, .m = 2, .separate = separate, .manual = true, .real_sizes = true});
    file.size = size;
    for (uint32_t at = 0; at < size; at += 8)
        put64(file.content + at, at % BLOCK_SIZE < random_bytes ? sim_mix(at + 1) : 0);
    as_client(write_content, NULL);
    finders_enable(true);
    await_tidy();
    await_quiet();
    sim_net_set_tap(scene.c->s, count_traffic, NULL);
}

static void read_content(struct actor *a)
{
    struct tc_file *f;

    memset(&sent, 0, sizeof sent);
    OK(a_open(a, file.ino, TC_OPEN_READ, &f));
    for (uint32_t at = 0; at < file.size; at += PIECE) {
        OK(a_read(a, f, at, PIECE));
        ck_assert_msg(a->len == PIECE && memcmp(a->data, file.content + at, PIECE) == 0, "wrong data at offset %u", at);
    }
    a_release(a, f, a->cl->kills);
}

static void assert_sent_once(void)
{
    as_client(read_content, NULL);
    ck_assert_uint_ge(sent.bytes, file.size);
    ck_assert_uint_le(sent.bytes, file.size + file.size / 10);
}

static struct sim_node *first_holder(void)
{
    return node_at(holder_at(group_of_span(file.class_id, file.ino, 0), span_position(file.ino, 0, 6, 0)))->node;
}

START_TEST(data_crosses_the_network_once)
{
    start(true, SPAN_BYTES, BLOCK_SIZE);
    assert_sent_once();
    ck_assert_uint_eq(sent.by_replicas, 0);
    quorum_no_direct_reads(scene.c->clients[0].tc->link.quorum);
    as_client(read_content, NULL);
    ck_assert_uint_ge(sent.by_replicas, file.size);
}
END_TEST

START_TEST(compressed_data_crosses_it_once)
{
    start(false, SPAN_BYTES / 2, BLOCK_SIZE / 3);
    ck_assert_uint_le(only_stripe(file.ino).header.fragment_bytes, CHUNK_SIZE / 2);
    assert_sent_once();
}
END_TEST

/* The replies take far longer than the hedge time, as they do from busy hard disks. */
START_TEST(slow_holders_send_it_once)
{
    start(false, SPAN_BYTES / 2, BLOCK_SIZE);
    scene.holds[0] = (struct hold){MSG_STRIPE_READ, WIRE_REPLY, NULL, 1500 * NS_PER_MS, UINT32_MAX};
    assert_sent_once();
}
END_TEST

/* The ordinary window has three chunks, so it would wait for the holders six times. */
START_TEST(read_ahead_is_deeper)
{
    const uint64_t delay = 500 * NS_PER_MS;
    uint64_t began;

    start(false, 2 * SPAN_BYTES, 8);
    scene.holds[0] = (struct hold){MSG_STRIPE_READ, WIRE_REPLY, NULL, delay, UINT32_MAX};
    began = sim_now(scene.c->s);
    assert_sent_once();
    ck_assert_uint_lt((sim_now(scene.c->s) - began) / delay, 6);
}
END_TEST

START_TEST(only_the_client_cannot_reach_the_holder)
{
    start(true, CHUNK_SIZE, BLOCK_SIZE);
    sim_net_cut(scene.c->s, scene.c->clients[0].node, first_holder(), true);
    as_client(read_content, NULL);
    ck_assert_uint_eq(sent.by_replicas, file.size);
    sim_net_heal(scene.c->s);
    run_ms(10000);
    as_client(read_content, NULL);
    ck_assert_uint_eq(sent.by_replicas, 0);
}
END_TEST

START_TEST(another_holder_stands_in_for_a_frozen_one)
{
    start(true, CHUNK_SIZE, BLOCK_SIZE);
    sim_node_pause(first_holder(), true);
    as_client(read_content, NULL);
    run_ms(10000);
    as_client(read_content, NULL);
    ck_assert_uint_eq(sent.by_replicas, 0);
}
END_TEST

static void snapshot_and_clone(struct actor *a)
{
    uint64_t *copies = a->arg;
    struct tc_file *from, *to;

    OK(a_snapshot(a, INO_ROOT, "before"));
    OK(a_lookup(a, a->ino, "file"));
    copies[0] = a->ino;
    OK(a_make(a, INO_ROOT, "clone", S_IFREG | 0644, true));
    copies[1] = a->ino;
    OK(a_open(a, file.ino, TC_OPEN_READ, &from));
    OK(a_open(a, copies[1], TC_OPEN_WRITE, &to));
    OK(a_clone(a, to, from, 0, file.size));
    a_release(a, from, a->cl->kills);
    a_release(a, to, a->cl->kills);
}

START_TEST(snapshots_and_clones)
{
    uint64_t copies[2];

    start(true, CHUNK_SIZE, BLOCK_SIZE / 2);
    as_client(snapshot_and_clone, copies);
    file_write(file.ino, 50, 100);
    await_tidy();
    await_quiet();
    for (size_t i = 0; i < ARRAY_SIZE(copies); i++) {
        file.ino = copies[i];
        as_client(read_content, NULL);
        ck_assert_uint_eq(sent.by_holders, file.size);
        ck_assert_uint_eq(sent.by_replicas, 0);
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {data_crosses_the_network_once, compressed_data_crosses_it_once, slow_holders_send_it_once,
                                  only_the_client_cannot_reach_the_holder, another_holder_stands_in_for_a_frozen_one, snapshots_and_clones,
                                  read_ahead_is_deeper};

    return cases_run("direct reads", tests, ARRAY_SIZE(tests));
}
