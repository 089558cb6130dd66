/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for a client that reads a file, or merely keeps it open, while another client writes it, as with `tail -f` (PROTOCOL 4.4
 * and 8.1). They check that the reader sees every change, and count the blocks that it fetches and the leases that it takes from the
 * writer.
 */
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "client/inodes/inodes.h"
#include "common/wire/messages/poll_sizes.h"
#include "sim/kernel.h"
#include "sim/scene.h"

enum { WRITER, READER };
#define SIZE (UINT64_C(6) << 20)
#define PIECE UINT64_C(8192)
enum { BLOCKS = SIZE / BLOCK_SIZE, LINE = 100 };

static struct scene s;
static uint64_t received; /* bytes that the storage nodes have sent in reply to reads, including the writer's few */
static uint8_t content[BLOCKS];
static struct tc_file *reading;

static void count(void *arg TC_UNUSED, struct sim_node *from TC_UNUSED, struct buf *head, struct buf *payload TC_UNUSED)
{
    struct wire_header h;
    struct slice body;

    if (wire_check_frame(slice_of(head->data, head->len), &h, &body) == 0 && h.kind == WIRE_REPLY && h.type == MSG_READ)
        received += head->len + h.payload_len;
}

static actor_fn *step;

static void step_run(struct actor *a)
{
    ck_assert(actor_ready(a));
    step(a);
    s.ended = true;
}

static void run(unsigned client, actor_fn *fn)
{
    s.ended = false;
    step = fn;
    actor_new(&s.c->clients[client], step_run, &s);
    ck_assert_msg(scene_wait(&s, &s.ended, 120000), "%s", s.c->why);
}

/* ---- readers ----------------------------------------------------------------------------------------------------------------- */

static void write_blocks(struct actor *a, unsigned first, unsigned n)
{
    struct tc_file *f = a->cl->index == READER ? reading : s.f;
    uint8_t data[BLOCK_SIZE];

    for (unsigned b = first; b < first + n; b++) {
        content[b] = (uint8_t)(content[b] + 1 + b % 7);
        memset(data, content[b], sizeof data);
        ck_assert_int_eq(a_write(a, f, data, sizeof data, (uint64_t)b * BLOCK_SIZE, false), 0);
    }
}

static void make_log(struct actor *a)
{
    ck_assert_int_eq(make_file(a, LEN), 0);
    write_blocks(a, 0, BLOCKS);
    ck_assert_int_eq(a_fsync(a, s.f), 0);
}

static void open_log(struct actor *a)
{
    ck_assert_int_eq(a_open(a, s.ino, TC_OPEN_READ | TC_OPEN_WRITE, &reading), 0);
}

static void start_log(void)
{
    s = (struct scene){.metas = 1, .kernel = &sim_kernel};
    ck_assert_ptr_nonnull(scene_start(&s, 2, NULL));
    run(WRITER, make_log);
    run(READER, open_log);
    sim_net_set_tap(s.c->s, count, NULL);
}

static void read_checked(struct actor *a, struct tc_file *f, uint64_t off, size_t len)
{
    len = MIN(len, SIZE - off);
    ck_assert_int_eq(a_read(a, f, off, len), 0);
    ck_assert_uint_eq(a->len, len);
    for (size_t at = 0; at < len; at += BLOCK_SIZE)
        ck_assert_uint_eq(a->data[at], content[(off + at) / BLOCK_SIZE]);
}

static void close_log(struct actor *a)
{
    a_release(a, reading, a->cl->kills);
    actor_sleep(a, 100 * NS_PER_MS);
    ck_assert_uint_eq(a->cl->tc->ra_bytes, 0);
}

static actor_fn *change, *wanted_change;
static struct actor *changing;
static uint64_t position;

static void changer(struct actor *a)
{
    while (!s.ended) {
        if (wanted_change)
            wanted_change(a);
        wanted_change = NULL;
        actor_sleep(a, 200 * NS_PER_US);
    }
}

/* The writer makes a change, and thus recalls the reader's lease. */
static void let_writer(struct actor *a, actor_fn *fn)
{
    if (!changing)
        changing = actor_new(&s.c->clients[WRITER], changer, &s);
    wanted_change = fn;
    while (wanted_change)
        actor_sleep(a, 200 * NS_PER_US);
}

static void append_line(struct actor *a)
{
    static const uint8_t line[LINE] = {'x'};

    ck_assert_int_eq(a_write(a, s.f, line, sizeof line, 0, true), 0);
}

static void read_beside_appends(struct actor *a)
{
    for (uint64_t off = 0; off < SIZE; off += PIECE) {
        read_checked(a, reading, off, PIECE);
        if (off / PIECE % 4 == 0 || off < 64 * PIECE)
            let_writer(a, append_line);
    }
    close_log(a);
}

START_TEST(a_growing_log_is_fetched_once)
{
    start_log();
    run(READER, read_beside_appends);
    ck_assert_uint_ge(received, SIZE);
    ck_assert_uint_lt(received, SIZE * 5 / 4);
}
END_TEST

/* After each recall the kernel starts again at the application's offset, and reads ten times as much as the application then gets. */
static void read_like_the_kernel(struct actor *a)
{
    for (uint64_t off = 0; off < SIZE; off += 4 * PIECE) {
        for (uint64_t at = off; at < MIN(off + 40 * PIECE, SIZE); at += 8 * PIECE)
            read_checked(a, reading, at, 8 * PIECE);
        ck_assert_uint_le(a->cl->tc->ra_bytes, UINT64_C(4) * CHUNK_SIZE); /* the application's chunk, the next, and two ahead */
        let_writer(a, append_line);
    }
    close_log(a);
}

START_TEST(pages_that_the_kernel_lost_are_not_fetched_again)
{
    start_log();
    run(READER, read_like_the_kernel);
    ck_assert_uint_lt(received, SIZE * 3 / 2);
}
END_TEST

/* It changes the next block that the reader needs, and one in each chunk that may have been read ahead. */
static void overwrite_ahead(struct actor *a)
{
    for (uint64_t b = position / BLOCK_SIZE + 1; b < BLOCKS; b = (b / BLOCKS_PER_CHUNK + 1) * BLOCKS_PER_CHUNK)
        write_blocks(a, (unsigned)b, 1);
}

static void read_beside_overwrites(struct actor *a)
{
    for (position = 0; position < SIZE; position += PIECE) {
        if (position / PIECE % 8 == 7)
            let_writer(a, overwrite_ahead);
        read_checked(a, reading, position, PIECE);
    }
    close_log(a);
}

START_TEST(overwritten_blocks_are_fetched_again_and_stop_the_read_ahead)
{
    start_log();
    run(READER, read_beside_overwrites);
    ck_assert_uint_lt(received, SIZE * 2);
}
END_TEST

static void cut_and_extend(struct actor *a)
{
    ck_assert_int_eq(a_truncate(a, s.ino, position + BLOCK_SIZE), 0);
    ck_assert_int_eq(a_truncate(a, s.ino, SIZE), 0);
    memset(content + position / BLOCK_SIZE + 1, 0, BLOCKS - position / BLOCK_SIZE - 1);
}

/* The read-ahead of the next chunks is still under way when the lease ends, and arrives with the old content. */
static void read_across_a_change(struct actor *a)
{
    for (position = 0; position < CHUNK_SIZE; position += PIECE)
        read_checked(a, reading, position, PIECE);
    s.holds[0] = (struct hold){.type = MSG_READ, .kind = WIRE_REPLY, .to = a->cl->node, .ns = 60 * NS_PER_MS, .times = 2};
    read_checked(a, reading, position, PIECE);
    position = SIZE / 2;
    let_writer(a, change);
    ck_assert_ptr_nonnull(a->cl->tc->fetches);
    for (position = CHUNK_SIZE + PIECE; position < SIZE; position += ACTOR_READ_MAX)
        read_checked(a, reading, position, ACTOR_READ_MAX);
    close_log(a);
}

START_TEST(a_fetch_in_flight_is_checked_too)
{
    start_log();
    change = overwrite_ahead;
    run(READER, read_across_a_change);
}
END_TEST

START_TEST(kept_blocks_are_masked_by_a_truncate)
{
    start_log();
    change = cut_and_extend;
    run(READER, read_across_a_change);
}
END_TEST

static void overwrite_nearby(struct actor *a)
{
    write_blocks(a, (unsigned)((position / BLOCK_SIZE + sim_below(&a->rng, 2) * 200 + sim_below(&a->rng, 60)) % BLOCKS), 1);
}

static void read_beside_any_change(struct actor *a)
{
    for (unsigned n = 0; n < 600; n++) {
        uint64_t what = sim_below(&a->rng, 12), blocks = 1 + sim_below(&a->rng, 32);

        read_checked(a, reading, position, blocks * BLOCK_SIZE);
        position += blocks * BLOCK_SIZE;
        if (what < 3)
            position -= MIN(position, sim_below(&a->rng, 40) * BLOCK_SIZE);
        position %= SIZE;
        if (what < 4)
            let_writer(a, what % 2 ? append_line : overwrite_nearby);
        else if (what == 4)
            overwrite_nearby(a);
        else if (what == 5)
            ck_assert_int_eq(a_fsync(a, reading), 0);
    }
    close_log(a);
}

START_TEST(reads_see_the_writes_of_both_clients)
{
    start_log();
    run(READER, read_beside_any_change);
}
END_TEST

static void read_at_two_places(struct actor *a)
{
    struct tc_file *second = NULL;

    ck_assert_int_eq(a_open(a, s.ino, TC_OPEN_READ, &second), 0);
    for (uint64_t off = 0; off < SIZE / 2; off += PIECE) {
        read_checked(a, reading, off, PIECE);
        read_checked(a, second, SIZE / 2 + off, PIECE);
    }
    a_release(a, second, a->cl->kills);
    close_log(a);
}

START_TEST(two_readers_keep_their_own_read_ahead)
{
    start_log();
    run(READER, read_at_two_places);
    ck_assert_uint_lt(received, SIZE * 3 / 2);
}
END_TEST

/* ---- files that are merely open ---------------------------------------------------------------------------------------------- */

enum { FILES = 40, ROUNDS = 60, ROUND_MS = 50, WATCHERS = 3, LAG_MS = 350 };

static uint64_t inos[FILES];
static struct tc_file *logs[FILES];
static unsigned requests[1 + WATCHERS][CMD_GENESIS];
static uint64_t written_at[ROUNDS];

static void count_requests(void *arg TC_UNUSED, struct sim_node *from, struct buf *head, struct buf *payload TC_UNUSED)
{
    struct wire_header h;
    struct slice body;

    if (wire_check_frame(slice_of(head->data, head->len), &h, &body) < 0 || h.kind != WIRE_REQUEST)
        return;
    for (unsigned k = 0; k < s.c->opt.n_client; k++)
        requests[k][h.type] += s.c->clients[k].node == from;
}

static void make_logs(struct actor *a)
{
    for (unsigned k = 0; k < FILES; k++) {
        char name[16];

        (void)snprintf(name, sizeof name, "log%u", k);
        ck_assert_int_eq(a_make(a, tc_client_root(a->cl->tc), name, S_IFREG | 0644, true), 0);
        inos[k] = a->ino;
        ck_assert_int_eq(a_open(a, inos[k], TC_OPEN_WRITE | TC_OPEN_APPEND, &logs[k]), 0);
    }
}

static void hold_logs(struct actor *a)
{
    struct tc_file *f = NULL;

    for (unsigned k = 0; k < FILES; k++)
        ck_assert_int_eq(a_open(a, inos[k], TC_OPEN_READ, &f), 0);
}

static struct inode *watched(unsigned client, unsigned file)
{
    return inode_find(s.c->clients[client].tc, inos[file]);
}

/* The kernel has been given each append that is older than LAG_MS. The upper bound is used because the stand-in fails some updates. */
static void check_lag(unsigned rounds)
{
    while (rounds > 0 && written_at[rounds - 1] + LAG_MS * NS_PER_MS > sim_now(s.c->s))
        rounds--;
    for (unsigned client = READER; client < s.c->opt.n_client; client++) {
        for (unsigned k = 0; k < FILES; k++)
            ck_assert_uint_ge(size_bounds_now(&watched(client, k)->kernel.size).max, (uint64_t)rounds * LINE);
    }
}

static void append_to_logs(struct actor *a)
{
    for (unsigned round = 0; round < ROUNDS; round++) {
        for (unsigned k = 0; k < FILES; k++) {
            s.f = logs[k];
            append_line(a);
        }
        written_at[round] = sim_now(s.c->s);
        actor_sleep(a, ROUND_MS * NS_PER_MS);
        if (s.level == 0)
            check_lag(round + 1);
    }
}

static void watch_logs(unsigned watchers, uint32_t level)
{
    s = (struct scene){.metas = 1, .kernel = &sim_kernel, .level = level};
    ck_assert_ptr_nonnull(scene_start(&s, 1 + watchers, NULL));
    run(WRITER, make_logs);
    for (unsigned k = 0; k < watchers; k++)
        run(READER + k, hold_logs);
    scene_run(&s, 2000);
    sim_net_set_tap(s.c->s, count_requests, NULL);
    run(WRITER, append_to_logs);
}

/* The watchers hold read leases again, their kernels have the final size, and they have stopped polling. */
static void check_settled(uint64_t size)
{
    scene_run(&s, 8000);
    memset(requests, 0, sizeof requests);
    scene_run(&s, 1000);
    for (unsigned client = READER; client < s.c->opt.n_client; client++) {
        ck_assert_uint_eq(requests[client][MSG_POLL_SIZES], 0);
        for (unsigned k = 0; k < FILES; k++) {
            const struct inode *i = watched(client, k);

            ck_assert(i->held & LEASE_S);
            ck_assert_uint_eq(size_bounds_now(&i->kernel.size).min, size);
            ck_assert_uint_eq(size_bounds_now(&i->kernel.size).max, size);
        }
    }
    ck_assert_msg(!s.c->failed, "%s", s.c->why);
}

START_TEST(open_files_leave_the_writer_its_leases)
{
    uint64_t polls;

    watch_logs(WATCHERS, 0);
    polls = (sim_now(s.c->s) - written_at[0]) / (100 * NS_PER_MS) + 10;
    ck_assert_uint_eq(requests[WRITER][MSG_LEASE_GET_X], FILES);
    ck_assert_uint_le(requests[WRITER][MSG_COMMIT], 3 * polls);
    ck_assert_uint_le(requests[READER][MSG_POLL_SIZES], polls);
    check_settled((uint64_t)ROUNDS * LINE);
    ck_assert_uint_eq(s.c->clients[READER].tc->stats.recalls, FILES);
}
END_TEST

START_TEST(older_servers_are_not_polled)
{
    watch_logs(1, LEVEL_SAFEGUARDS - 1);
    ck_assert_uint_eq(requests[READER][MSG_POLL_SIZES], 0);
    ck_assert_uint_gt(requests[READER][MSG_LEASE_GET_READ], FILES);
    check_settled((uint64_t)ROUNDS * LINE);
}
END_TEST

static void append_and_sync(struct actor *a)
{
    for (unsigned k = 0; k < FILES; k++) {
        s.f = logs[k];
        append_line(a);
        ck_assert_int_eq(a_fsync(a, s.f), 0);
    }
}

START_TEST(the_size_of_a_silent_writer_is_recovered)
{
    watch_logs(1, 0);
    run(WRITER, append_and_sync);
    scene_cut(&s, WRITER, true, true, true);
    check_settled((uint64_t)(ROUNDS + 1) * LINE);
}
END_TEST

START_TEST(polls_continue_after_a_lost_reply_and_a_restart_of_the_leader)
{
    watch_logs(1, 0);
    s.holds[0] = (struct hold){.type = MSG_POLL_SIZES, .kind = WIRE_REPLY, .ns = UINT64_MAX, .times = 2};
    run(WRITER, append_and_sync);
    scene_run(&s, 200);
    member_kill(&s.c->members[0]);
    member_boot(&s.c->members[0]);
    run(WRITER, append_and_sync);
    check_settled((uint64_t)(ROUNDS + 2) * LINE);
}
END_TEST

/* ---- readers that follow the end of a file ----------------------------------------------------------------------------------- */

enum { LOOKS = 20 };

static void append_busily(struct actor *a)
{
    while (!s.ended) {
        append_line(a);
        actor_sleep(a, 200 * NS_PER_US);
    }
}

/* fstat() and then read(), before which the kernel asks for the size again. */
static void look_at_the_end(struct actor *a)
{
    actor_new(&s.c->clients[WRITER], append_busily, &s);
    position = SIZE;
    for (unsigned n = 0; n < LOOKS; n++) {
        actor_sleep(a, 100 * NS_PER_MS);
        ck_assert_int_eq(a_getattr(a, s.ino), 0);
        actor_sleep(a, 500 * NS_PER_US);
        ck_assert_int_eq(a_getattr(a, s.ino), 0);
        ck_assert_int_eq(a_read(a, reading, position, ACTOR_READ_MAX), 0);
        ck_assert_uint_gt(a->len, 0);
        position += a->len;
    }
}

START_TEST(a_look_at_new_data_moves_the_lease_once)
{
    start_log();
    sim_net_set_tap(s.c->s, count_requests, NULL);
    run(READER, look_at_the_end);
    ck_assert_uint_le(requests[WRITER][MSG_LEASE_GET_X], LOOKS + 2);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {a_growing_log_is_fetched_once,
                                  pages_that_the_kernel_lost_are_not_fetched_again,
                                  overwritten_blocks_are_fetched_again_and_stop_the_read_ahead,
                                  a_fetch_in_flight_is_checked_too,
                                  kept_blocks_are_masked_by_a_truncate,
                                  reads_see_the_writes_of_both_clients,
                                  two_readers_keep_their_own_read_ahead,
                                  open_files_leave_the_writer_its_leases,
                                  older_servers_are_not_polled,
                                  the_size_of_a_silent_writer_is_recovered,
                                  polls_continue_after_a_lost_reply_and_a_restart_of_the_leader,
                                  a_look_at_new_data_moves_the_lease_once};

    return cases_run("follow", tests, ARRAY_SIZE(tests));
}
