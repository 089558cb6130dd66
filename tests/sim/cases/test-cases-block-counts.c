/* SPDX-License-Identifier: Apache-2.0 */
/* A file's block count does not depend on the order in which the replicas apply its writes (PROTOCOL 4.17). */
#include <sys/stat.h>

#include "client/inodes/inodes.h"
#include "sim/scene.h"

enum action { END, WRITE, PUNCH, TRUNCATE, WAIT, STAT };
enum { A = 1, B = 2, C = 4, ALL = 7 }; /* the replicas */

struct step {
    enum action action;
    uint32_t offset, bytes;
    unsigned late;  /* These replicas get the step after the following ones. */
    unsigned mute;  /* The first reply of these is lost. */
    bool stalled;   /* The late replicas take longer than the client waits for them. */
    bool in_flight; /* The next step does not wait for this one. */
    bool buffered;  /* It is not even sent before the next step. */
};

#define BLOCKS(first, count) .offset = (first) * BLOCK_SIZE, .bytes = (count) * BLOCK_SIZE
#define EXPECT(blocks, ...)                                                                         \
    do {                                                                                            \
        const uint64_t counted = blocks_after((const struct step[]){__VA_ARGS__, {.action = END}}); \
        ck_assert_uint_eq(counted, blocks);                                                         \
    } while (0)

static const struct step *step;
static unsigned mute;

static uint64_t delay(void *arg, struct sim_node *from, struct sim_node *to, struct buf *head)
{
    const struct scene *s = arg;
    struct wire_header h;
    struct slice body;

    if (wire_check_frame(slice_of(head->data, head->len), &h, &body) < 0 || h.type != MSG_WRITE)
        return 0;
    for (unsigned i = 0; i < 3; i++) {
        if (to == s->c->stores[i].node && (step->late >> i & 1))
            return (step->stalled ? 5000 : 150) * NS_PER_MS;
        if (from == s->c->stores[i].node && (mute >> i & 1)) {
            mute &= ~(1U << i);
            return UINT64_MAX;
        }
    }
    return 0;
}

/* The writer's own stat() must show the step's number of bytes as allocated. */
static void check_own_count(const struct inode *i)
{
    struct attr attr;

    inode_attr(i, &attr);
    ck_assert_uint_eq(attr.blocks, step->bytes / BLOCK_SIZE);
}

static void writer(struct actor *a)
{
    static uint8_t data[1 << 20];
    struct scene *s = a->arg;

    memset(data, 'x', sizeof data);
    ck_assert(actor_ready(a) && a_make(a, tc_client_root(a->cl->tc), "f", S_IFREG | 0644, true) == 0);
    s->ino = a->ino;
    ck_assert_int_eq(a_open(a, s->ino, TC_OPEN_READ | TC_OPEN_WRITE, &s->f), 0);
    for (; step->action != END; step++) {
        mute = step->mute;
        if (step->action == WRITE)
            ck_assert_int_eq(a_write(a, s->f, data, step->bytes, step->offset, false), 0);
        else if (step->action == PUNCH)
            ck_assert_int_eq(a_punch(a, s->f, step->offset, step->bytes), 0);
        else if (step->action == STAT)
            check_own_count(inode_get(a->cl->tc, s->ino));
        else if (step->action == WAIT)
            actor_sleep(a, 800 * NS_PER_MS);
        else
            ck_assert_int_eq(a_truncate(a, s->ino, step->offset), 0);
        if (step->in_flight)
            ck_assert(flush_all(a->cl->tc, inode_get(a->cl->tc, s->ino)));
        else if (!step->buffered)
            ck_assert_int_eq(a_fsync(a, s->f), 0);
        actor_sleep(a, 10 * NS_PER_MS);
    }
    s->written = true;
}

static void observer(struct actor *a)
{
    struct scene *s = a->arg;

    ck_assert_int_eq(read_file(a, 1), 0); /* This recalls the writer's lease, so the count is committed. */
    ck_assert_int_eq(a_getattr(a, s->ino), 0);
    s->n = inode_get(a->cl->tc, s->ino)->attr.blocks;
    s->ended = true;
}

/* Returns the block count that another client sees. */
static uint64_t blocks_after(const struct step *steps)
{
    struct scene s = {.metas = 1};

    ck_assert(scene_start(&s, 2, NULL));
    step = steps;
    sim_net_set_late(s.c->s, delay, &s);
    actor_new(&s.c->clients[0], writer, &s);
    ck_assert_msg(scene_wait(&s, &s.written, 20000), "step %td did not finish: %s", step - steps, s.c->why);
    actor_new(&s.c->clients[1], observer, &s);
    ck_assert_msg(scene_wait(&s, &s.ended, 20000), "the other client did not finish: %s", s.c->why);
    cluster_free(s.c);
    return s.n;
}

/* The punch rewrites its last block, which is new to the lagging replica unless the read of that block has repaired it. */
START_TEST(punch_after_fsync)
{
    for (unsigned lagging = A; lagging <= C; lagging *= 2)
        EXPECT(12, {WRITE, BLOCKS(0, 256), .late = lagging}, {PUNCH, .offset = 4096, .bytes = 1000000, .late = lagging == A ? B : A});
}
END_TEST

START_TEST(no_longer_awaited)
{
    EXPECT(8, {WRITE, BLOCKS(0, 8), .late = C, .stalled = true}, {.action = WAIT}, {WRITE, BLOCKS(2, 3), .late = A});
}
END_TEST

START_TEST(punched_twice)
{
    EXPECT(4, {WRITE, BLOCKS(0, 10)}, {PUNCH, BLOCKS(2, 4), .late = C}, {PUNCH, BLOCKS(2, 6), .late = A});
}
END_TEST

START_TEST(partial_overlap)
{
    EXPECT(8, {WRITE, BLOCKS(0, 4)}, {WRITE, BLOCKS(4, 4), .late = C}, {WRITE, BLOCKS(2, 4), .late = A});
}
END_TEST

START_TEST(two_replicas_lag)
{
    EXPECT(8, {WRITE, BLOCKS(0, 4), .late = B}, {WRITE, BLOCKS(4, 4), .late = C}, {WRITE, BLOCKS(0, 8), .late = A});
}
END_TEST

START_TEST(overtaken_by_a_write)
{
    EXPECT(9, {WRITE, BLOCKS(0, 8), .late = ALL, .in_flight = true}, {WRITE, BLOCKS(7, 2)});
}
END_TEST

START_TEST(overtaken_by_a_punch)
{
    EXPECT(5, {WRITE, BLOCKS(0, 8), .late = ALL, .in_flight = true}, {PUNCH, BLOCKS(2, 3)});
}
END_TEST

/* The replicas count the common blocks for the later write only. */
START_TEST(overtaken_in_a_hole)
{
    EXPECT(9, {WRITE, BLOCKS(20, 1)}, {WRITE, BLOCKS(0, 8), .late = ALL, .in_flight = true}, {WRITE, BLOCKS(2, 3)});
}
END_TEST

/* The first write is still remembered, but it no longer describes the blocks. */
START_TEST(superseded_predecessor)
{
    EXPECT(8, {WRITE, BLOCKS(0, 8), .late = C}, {PUNCH, BLOCKS(2, 3)}, {WRITE, BLOCKS(2, 3)});
    EXPECT(4, {WRITE, BLOCKS(0, 8), .late = C}, {.action = TRUNCATE}, {WRITE, BLOCKS(0, 4)});
}
END_TEST

/* A replica counts nothing for a write that it already has. */
START_TEST(resent_write)
{
    EXPECT(5, {WRITE, BLOCKS(20, 1)}, {WRITE, BLOCKS(0, 4), .late = A, .mute = B, .stalled = true});
    EXPECT(5, {WRITE, BLOCKS(4, 1), .late = C}, {WRITE, BLOCKS(0, 5), .late = A, .mute = B, .stalled = true});
}
END_TEST

/* Otherwise a file that has just been written looks sparse: cp does not clone it, and an archiver may take it for one hole. */
START_TEST(unacknowledged_writes_count)
{
    EXPECT(8, {WRITE, BLOCKS(0, 8), .late = ALL, .in_flight = true}, {STAT, BLOCKS(0, 8)}, {STAT, BLOCKS(0, 8)});
    EXPECT(6, {WRITE, BLOCKS(20, 2)}, {WRITE, BLOCKS(0, 4), .late = A | B, .in_flight = true}, {STAT, BLOCKS(0, 6)}, {STAT, BLOCKS(0, 6)});
}
END_TEST

/* The block at 100 makes the file sparse, so that its size does not limit the count. */
START_TEST(overlapping_unacknowledged_writes_count_once)
{
    EXPECT(13, {WRITE, BLOCKS(100, 1)}, {WRITE, BLOCKS(0, 8), .late = ALL, .in_flight = true},
           {WRITE, BLOCKS(0, 8), .late = ALL, .in_flight = true}, {WRITE, BLOCKS(4, 8), .late = ALL, .in_flight = true},
           {STAT, BLOCKS(0, 13)}, {STAT, BLOCKS(0, 13)});
    EXPECT(91, {WRITE, BLOCKS(100, 1)}, {WRITE, BLOCKS(0, 70), .late = ALL, .in_flight = true}, {WRITE, BLOCKS(3, 87), .buffered = true},
           {STAT, BLOCKS(0, 91), .buffered = true}, {.action = WAIT}, {STAT, BLOCKS(0, 91)});
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {punch_after_fsync, punched_twice, partial_overlap, two_replicas_lag, overtaken_by_a_write,
                                  overtaken_by_a_punch, overtaken_in_a_hole, superseded_predecessor, resent_write, no_longer_awaited,
                                  unacknowledged_writes_count, overlapping_unacknowledged_writes_count_once};

    return cases_run("block counts", tests, ARRAY_SIZE(tests));
}
