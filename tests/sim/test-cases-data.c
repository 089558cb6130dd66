/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases about data: what is flushed when, what truncation leaves, what a dead writer leaves. noticed.py runs
 * them without the rules they are about.
 */
#include <string.h>

#include "client/inodes/inodes.h"
#include "common/host/takeover_memory.h"
#include "common/wire/schema.h"
#include "meta/fsm/fsm.h"
#include "sim/nemesis.h"
#include "sim/scene.h"

/* ---- flushes, 3.5, 4.5 ------------------------------------------------------------------------------ */

static void first_writer(struct actor *a)
{
    (void)make_file(a, LEN);
}

static void syncing_writer(struct actor *a)
{
    struct scene *s = a->arg;

    if (make_file(a, LEN) == 0 && a_fsync(a, s->f) == 0)
        s->replaced = true;
}

/* How much of the file is 'a's: n. */
static void counting_reader(struct actor *a)
{
    struct scene *s = a->arg;

    s->n = 0;
    s->status = read_file(a, LEN);
    for (size_t i = 0; s->status == 0 && i < a->len; i++)
        s->n += a->data[i] == 'a';
    s->done = a->len;
    s->ended = true;
}

/* Another's read sees what was written and not synced: the recall is acknowledged after the flush. */
START_TEST(written_is_seen)
{
    struct scene s = {0};

    ck_assert(scene_start(&s, 2, NULL));
    actor_new(&s.c->clients[0], first_writer, &s);
    ck_assert(scene_wait(&s, &s.written, 1000));
    actor_new(&s.c->clients[1], counting_reader, &s);
    ck_assert(scene_wait(&s, &s.ended, 10000));
    ck_assert_int_eq(s.status, 0);
    ck_assert_uint_eq(s.n, LEN);
}
END_TEST

/* What was synced is there when the writer dies in the next moment. */
START_TEST(synced_survives)
{
    struct scene s = {0};

    ck_assert(scene_start(&s, 2, NULL));
    actor_new(&s.c->clients[0], syncing_writer, &s);
    ck_assert(scene_wait(&s, &s.replaced, 1000));
    client_kill(&s.c->clients[0]);
    actor_new(&s.c->clients[1], counting_reader, &s);
    ck_assert(scene_wait(&s, &s.ended, 20000));
    ck_assert_int_eq(s.status, 0);
    ck_assert_uint_eq(s.n, LEN);
}
END_TEST

/* A changed block is another version: what was written last is what others read. */
static void second_writer(struct actor *a)
{
    struct scene *s = a->arg;
    uint8_t data[LEN];

    if (make_file(a, LEN) || a_fsync(a, s->f))
        return;
    memset(data, 'b', sizeof data);
    s->replaced = a_write(a, s->f, data, LEN, 0, false) == 0 && a_fsync(a, s->f) == 0;
}

START_TEST(written_twice)
{
    struct scene s = {0};

    ck_assert(scene_start(&s, 2, NULL));
    actor_new(&s.c->clients[0], second_writer, &s);
    ck_assert(scene_wait(&s, &s.replaced, 3000));
    actor_new(&s.c->clients[1], counting_reader, &s);
    ck_assert(scene_wait(&s, &s.ended, 10000));
    ck_assert_int_eq(s.status, 0);
    ck_assert_uint_eq(s.done, LEN);
    ck_assert_uint_eq(s.n, 0);
}
END_TEST

/* Who does not know whether his session lives does not say that anything is safe: not until the leader has said so. */
static void late_syncer(struct actor *a)
{
    struct scene *s = a->arg;

    if (make_file(a, LEN))
        return;
    while (!s->done)
        actor_sleep(a, 20 * NS_PER_MS);
    s->status = a_fsync(a, s->f);
    s->ended = true;
}

START_TEST(synced_in_a_session)
{
    struct scene s = {0};

    ck_assert(scene_start(&s, 1, NULL));
    actor_new(&s.c->clients[0], late_syncer, &s);
    ck_assert(scene_wait(&s, &s.written, 1000));
    scene_run(&s, 2500); /* what was written has left by itself */
    scene_cut(&s, 0, true, true, true);
    scene_run(&s, 3000);
    s.done = 1;
    scene_run(&s, 3000);
    ck_assert(!s.ended);
    scene_cut(&s, 0, true, true, false);
    ck_assert(scene_wait(&s, &s.ended, 10000));
    ck_assert_int_eq(s.status, 0);
}
END_TEST

/* No block goes out with a size that whoever recovers it would not look for: the reach is committed first. */
static void far_writer(struct actor *a)
{
    struct scene *s = a->arg;

    if (make_file(a, LEN) || a_fsync(a, s->f))
        return;
    s->ended = true;
    s->holds[0] = (struct hold){MSG_COMMIT, WIRE_REQUEST, NULL, UINT64_MAX, 1000000};
    s->replaced = a_write(a, s->f, "x", 1, UINT64_C(100) << 20, false) == 0 && a_fsync(a, s->f) == 0;
}

START_TEST(within_reach)
{
    struct scene s = {0};

    ck_assert(scene_start(&s, 1, NULL));
    actor_new(&s.c->clients[0], far_writer, &s);
    ck_assert(scene_wait(&s, &s.ended, 3000));
    scene_run(&s, 3000);
    ck_assert(!s.replaced);
    s.holds[0].times = 0;
    ck_assert(scene_wait(&s, &s.replaced, 10000));
}
END_TEST

/* ---- clean files, 7 --------------------------------------------------------------------------------- */

/* One store of three has not seen the writes, and is all that is left: the file is not clean, so its answer is none. */
START_TEST(not_clean)
{
    struct scene s = {0};

    ck_assert(scene_start(&s, 2, NULL));
    store_kill(&s.c->stores[2]);
    actor_new(&s.c->clients[0], syncing_writer, &s);
    ck_assert(scene_wait(&s, &s.replaced, 5000));
    store_kill(&s.c->stores[0]);
    store_kill(&s.c->stores[1]);
    store_boot(&s.c->stores[2]);
    actor_new(&s.c->clients[1], counting_reader, &s);
    scene_run(&s, 4000);
    ck_assert(!s.ended);
    store_boot(&s.c->stores[0]);
    ck_assert(scene_wait(&s, &s.ended, 20000));
    ck_assert_int_eq(s.status, 0);
    ck_assert_uint_eq(s.n, LEN);
}
END_TEST

/* ---- truncation, 4.8, 5.1 --------------------------------------------------------------------------- */

/* Shorter by a truncate and longer by another: n bytes of 'a' of done. */
static void shrinker(struct actor *a)
{
    struct scene *s = a->arg;

    if (make_file(a, LEN) || (s->status && a_fsync(a, s->f)) || a_truncate(a, s->ino, s->n) || a_truncate(a, s->ino, LEN))
        return;
    s->replaced = true;
}

static void shrink(bool synced, uint64_t size)
{
    struct scene s = {.status = synced, .n = size};

    ck_assert(scene_start(&s, 2, NULL));
    actor_new(&s.c->clients[0], shrinker, &s);
    ck_assert(scene_wait(&s, &s.replaced, 3000));
    actor_new(&s.c->clients[1], counting_reader, &s);
    ck_assert(scene_wait(&s, &s.ended, 10000));
    ck_assert_int_eq(s.status, 0);
    ck_assert_uint_eq(s.done, LEN);
    ck_assert_uint_eq(s.n, size);
}

/* What was on the stores stays behind the horizon. */
START_TEST(behind_the_horizon)
{
    shrink(true, 4096);
    shrink(true, 100);
}
END_TEST

/* What was in memory is cut in the middle of a block. */
START_TEST(zeros_past_the_size)
{
    shrink(false, 5000);
    shrink(false, 100);
}
END_TEST

/* While a truncate is under way no block goes: it would bear the epoch that the truncate ends. */
static void cutter(struct actor *a)
{
    struct scene *s = a->arg;

    if (make_file(a, LEN) || a_fsync(a, s->f))
        return;
    s->holds[0] = (struct hold){MSG_SETATTR, WIRE_REPLY, a->cl->node, UINT64_MAX, 1000000};
    s->stale = true;
    s->ended = a_truncate(a, s->ino, 100) == 0;
}

static void writer_meanwhile(struct actor *a)
{
    struct scene *s = a->arg;

    s->replaced = a_write(a, s->f, "b", 1, 0, false) == 0 && a_fsync(a, s->f) == 0;
}

START_TEST(truncate_under_way)
{
    struct scene s = {0};

    ck_assert(scene_start(&s, 1, NULL));
    actor_new(&s.c->clients[0], cutter, &s);
    ck_assert(scene_wait(&s, &s.stale, 3000));
    scene_run(&s, 100);
    actor_new(&s.c->clients[0], writer_meanwhile, &s);
    scene_run(&s, 1500);
    ck_assert(!s.replaced && !s.ended);
    s.holds[0].times = 0;
    ck_assert(scene_wait(&s, &s.ended, 5000));
    ck_assert(scene_wait(&s, &s.replaced, 5000));
}
END_TEST

/* ---- a write that its writer did not finish, 3.6, 4.4 ----------------------------------------------- */

static void unlucky_writer(struct actor *a)
{
    struct scene *s = a->arg;
    uint8_t data[LEN];

    if (make_file(a, LEN) || a_fsync(a, s->f))
        return;
    s->replaced = true;
    actor_sleep(a, 200 * NS_PER_MS);
    memset(data, 'b', sizeof data);
    (void)a_write(a, s->f, data, LEN, 0, false);
    (void)a_fsync(a, s->f);
}

/*
 * It reaches one store of three, and the writer dies. Whoever reads it makes sure of it before: by writing what he shows
 * under his own epoch, or at least that version to W. Each of the two does here; without both another reads the old.
 */
static bool half_written(struct scene *s, const uint64_t off[RULE_LAYERS])
{
    uint64_t first;

    if (!scene_start(s, 3, off))
        return true;
    actor_new(&s->c->clients[0], unlucky_writer, s);
    if (!scene_wait(s, &s->replaced, 1000))
        return true;
    scene_run(s, 100);
    for (unsigned i = 1; i < 3; i++)
        sim_net_cut(s->c->s, s->c->clients[0].node, s->c->stores[i].node, true);
    scene_run(s, 1500);
    client_kill(&s->c->clients[0]);
    store_kill(&s->c->stores[2]); /* nobody reconciles without it */
    actor_new(&s->c->clients[1], counting_reader, s);
    if (!scene_wait(s, &s->ended, 20000) || s->status)
        return true;
    first = s->n;
    store_kill(&s->c->stores[0]);
    store_boot(&s->c->stores[2]);
    client_kill(&s->c->clients[1]);
    scene_run(s, 1000);
    s->ended = false;
    actor_new(&s->c->clients[2], counting_reader, s);
    if (!scene_wait(s, &s->ended, 30000) || s->status)
        return true;
    return first != 0 || s->n != first;
}

START_TEST(unfinished)
{
    case_check(half_written, "MASK_UNCLEAN,WRITE_BACK", true);
}
END_TEST

/* The same on full disks, while the one store that has the write is down. The others agree, and the read must still be rewritten. */
START_TEST(unfinished_on_full_disks)
{
    struct scene s = {.faults = FAULT_FULL};
    uint64_t first = 0;

    ck_assert(scene_start(&s, 3, NULL));
    actor_new(&s.c->clients[0], unlucky_writer, &s);
    ck_assert(scene_wait(&s, &s.replaced, 1000));
    scene_run(&s, 100);
    for (unsigned i = 1; i < 3; i++)
        sim_net_cut(s.c->s, s.c->clients[0].node, s.c->stores[i].node, true);
    scene_run(&s, 1500);
    client_kill(&s.c->clients[0]);
    store_kill(&s.c->stores[0]);
    for (unsigned i = 1; i < 3; i++)
        sim_disk_others(sim_node_disk(s.c->stores[i].node), true);
    scene_run(&s, 3000);
    for (unsigned reader = 1; reader < 3; reader++) {
        s.ended = false;
        actor_new(&s.c->clients[reader], counting_reader, &s);
        ck_assert(scene_wait(&s, &s.ended, 30000));
        ck_assert_int_eq(s.status, 0);
        if (reader == 1) {
            first = s.n;
            store_boot(&s.c->stores[0]);
            scene_run(&s, 10000);
        }
    }
    ck_assert_uint_eq(s.n, first);
}
END_TEST

static void overwriter(struct actor *a)
{
    struct scene *s = a->arg;
    static uint8_t data[CHUNK_SIZE / 2]; /* The client would keep a copy of a small write. */
    struct tc_file *f;

    memset(data, 'c', sizeof data);
    ck_assert_int_eq(a_open(a, s->ino, TC_OPEN_READ | TC_OPEN_WRITE, &f), 0);
    ck_assert_int_eq(a_write(a, f, data, sizeof data, 0, false), 0);
    ck_assert_int_eq(a_fsync(a, f), 0);
    s->written = true;
}

static void first_byte_reader(struct actor *a)
{
    struct scene *s = a->arg;

    ck_assert_int_eq(read_file(a, LEN), 0);
    s->n = a->data[0];
    s->ended = true;
}

/* A read of an unclean file writes anew what it has fetched. Its reply arrives after the same client has synced newer data. */
START_TEST(slow_read_spares_a_later_write)
{
    struct scene s = {0};

    ck_assert(scene_start(&s, 3, NULL));
    actor_new(&s.c->clients[0], unlucky_writer, &s);
    ck_assert(scene_wait(&s, &s.replaced, 1000));
    client_kill(&s.c->clients[0]);
    store_kill(&s.c->stores[0]); /* The file stays unclean. */
    s.holds[0] = (struct hold){MSG_READ, WIRE_REPLY, s.c->clients[1].node, 50 * NS_PER_MS, UINT32_MAX};
    s.written = s.ended = false;
    actor_new(&s.c->clients[1], first_byte_reader, &s);
    for (int n = 0; n < 30000 && s.holds[0].times == UINT32_MAX; n++)
        scene_run(&s, 1);
    actor_new(&s.c->clients[1], overwriter, &s);
    ck_assert(scene_wait(&s, &s.written, 40) && !s.ended);
    ck_assert(scene_wait(&s, &s.ended, 30000));
    s.ended = false;
    actor_new(&s.c->clients[2], first_byte_reader, &s);
    ck_assert(scene_wait(&s, &s.ended, 30000));
    ck_assert_uint_eq(s.n, 'c');
}
END_TEST

static void syncing_reader(struct actor *a)
{
    struct scene *s = a->arg;
    struct tc_file *f;

    ck_assert_int_eq(a_open(a, s->ino, TC_OPEN_READ, &f), 0);
    ck_assert_int_eq(read_file(a, LEN), 0);
    ck_assert_int_eq(a_fsync(a, f), 0);
    s->stale = true;
}

/* A reader loses its lease before the blocks that it rewrites are stored. Meanwhile another client writes, or reads another version. */
static void interrupt_a_rewrite(actor_fn *meanwhile, const bool writes, uint8_t expected)
{
    struct scene s = {0};

    ck_assert(scene_start(&s, 3, NULL));
    actor_new(&s.c->clients[0], unlucky_writer, &s);
    ck_assert(scene_wait(&s, &s.replaced, 1000));
    scene_run(&s, 100);
    for (unsigned i = 1; i < 3; i++)
        sim_net_cut(s.c->s, s.c->clients[0].node, s.c->stores[i].node, true);
    scene_run(&s, 1500);
    client_kill(&s.c->clients[0]);
    store_kill(&s.c->stores[0]); /* It alone has the 'b's. */
    s.holds[0] = (struct hold){MSG_WRITE, WIRE_REQUEST, NULL, UINT64_MAX, UINT32_MAX};
    s.written = false;
    actor_new(&s.c->clients[1], syncing_reader, &s);
    for (int n = 0; n < 3000 && s.holds[0].times == UINT32_MAX; n++)
        scene_run(&s, 10);
    ck_assert(s.holds[0].times < UINT32_MAX);
    scene_cut(&s, 1, true, true, true);
    s.holds[0].times = 0;
    store_kill(&s.c->stores[2]);
    store_boot(&s.c->stores[0]);
    actor_new(&s.c->clients[2], meanwhile, &s);
    ck_assert(scene_wait(&s, writes ? &s.written : &s.ended, 30000));
    ck_assert(writes || s.n == expected);
    scene_cut(&s, 1, true, true, false);
    ck_assert(scene_wait(&s, &s.stale, 30000));
    s.ended = false;
    actor_new(&s.c->clients[2], first_byte_reader, &s);
    ck_assert(scene_wait(&s, &s.ended, 30000));
    ck_assert_uint_eq(s.n, expected);
}

START_TEST(lost_rewrite_is_no_error)
{
    interrupt_a_rewrite(overwriter, true, 'c');
}
END_TEST

START_TEST(lost_rewrite_is_not_repeated)
{
    interrupt_a_rewrite(first_byte_reader, false, 'b');
}
END_TEST

/* ---- a sparse file whose writer is lost, 3.6 -------------------------------------------------------- */

#define FAR ((UINT64_C(1) << 51) + 3 * BLOCK_SIZE)

static void far_and_near(struct actor *a)
{
    struct scene *s = a->arg;
    uint8_t data[LEN];

    memset(data, 'b', sizeof data);
    if (make_file(a, LEN) || a_fsync(a, s->f) || a_truncate(a, s->ino, FAR))
        return;
    s->replaced = true;
    actor_sleep(a, 200 * NS_PER_MS);
    (void)a_write(a, s->f, data, LEN, FAR, false);
    (void)a_fsync(a, s->f);
}

static void far_reader(struct actor *a)
{
    struct scene *s = a->arg;

    s->status = a_getattr(a, s->ino);
    s->n = a->size;
    s->ended = true;
}

static unsigned n_compared, n_sought;

static void see_recovery(void *arg TC_UNUSED, struct sim_node *from TC_UNUSED, struct buf *head, struct buf *payload TC_UNUSED)
{
    struct wire_header h;
    struct slice body;

    if (wire_check_frame(slice_of(head->data, head->len), &h, &body) < 0 || h.kind != WIRE_REQUEST)
        return;
    n_compared += h.type == MSG_RECONCILE;
    n_sought += h.type == MSG_CHUNK_SEEK;
}

/* Two petabytes of nothing between its two chunks are not walked through: its size is known and it is clean again at once. */
START_TEST(sparse_and_unclean)
{
    struct scene s = {0};
    struct attr attr = {.data_state = DATA_UNCLEAN};
    struct wire_arena arena = {0};

    ck_assert(scene_start(&s, 2, NULL));
    sim_net_set_tap(s.c->s, see_recovery, NULL);
    actor_new(&s.c->clients[0], far_and_near, &s);
    ck_assert(scene_wait(&s, &s.replaced, 3000));
    scene_run(&s, 100);
    for (unsigned i = 1; i < 3; i++)
        sim_net_cut(s.c->s, s.c->clients[0].node, s.c->stores[i].node, true);
    scene_run(&s, 1500);
    client_kill(&s.c->clients[0]);
    store_kill(&s.c->stores[2]); /* the one that has the write is among those that are asked for the size */
    actor_new(&s.c->clients[1], far_reader, &s);
    ck_assert(scene_wait(&s, &s.ended, 10000));
    ck_assert_int_eq(s.status, 0);
    ck_assert_uint_eq(s.n, FAR + LEN);
    store_boot(&s.c->stores[2]);
    for (int n = 0; n < 200 && attr.data_state == DATA_UNCLEAN; n++) {
        scene_run(&s, 100);
        ck_assert_int_eq(fsm_getattr(meta_server_fsm(cluster_leader(s.c)->server), 0, s.ino, &arena, &attr), 0);
    }
    ck_assert_uint_ne(attr.data_state, DATA_UNCLEAN);
    ck_assert_uint_gt(n_compared, 1); /* the near window, the far one */
    ck_assert_uint_lt(n_compared, 20);
    ck_assert_uint_gt(n_sought, 0);
    wire_arena_fini(&arena);
}
END_TEST

/* ---- what is in a hole, 4.10 ------------------------------------------------------------------------ */

#define FARTHER (FAR + (UINT64_C(1) << 40))

static void hole_writer(struct actor *a)
{
    struct scene *s = a->arg;
    uint8_t data[LEN];

    memset(data, 'b', sizeof data);
    if (make_file(a, LEN) || a_write(a, s->f, data, LEN, FARTHER, false) || a_fsync(a, s->f))
        return;
    s->written = true;
    while (!s->stale)
        actor_sleep(a, 20 * NS_PER_MS);
    s->replaced = a_write(a, s->f, data, LEN, FAR, false) == 0 && a_fsync(a, s->f) == 0;
}

static void seeker(struct actor *a)
{
    struct scene *s = a->arg;
    struct tc_file *f;

    if ((s->status = a_open(a, s->ino, TC_OPEN_READ, &f)) == 0 && (s->status = a_seek(a, f, LEN, false)) == 0)
        s->n = a->off;
    s->done = s->status ? 0 : a_seek(a, f, FAR + LEN, true) == 0 && a->off == FAR + LEN && a_seek(a, f, FAR + LEN, false) == 0 ? a->off : 0;
    s->ended = true;
}

/*
 * A write in the middle of the hole reached two stores of three. Of those two one is down, or one is slow to answer: the third, which has
 * nothing there, does not make it a hole. Two petabytes are not walked through for that.
 */
static void seek_in_hole(struct scene *s, uint64_t delay_ms, unsigned times)
{
    const unsigned behind = 2;

    s->written = false;
    ck_assert(scene_start(s, 2, NULL));
    actor_new(&s->c->clients[0], hole_writer, s);
    for (int n = 0; n < 300 && !s->written; n++)
        scene_run(s, 10);
    sim_net_cut(s->c->s, s->c->clients[0].node, s->c->stores[behind].node, true);
    s->stale = true;
    ck_assert(scene_wait(s, &s->replaced, 5000));
    n_sought = 0;
    sim_net_set_tap(s->c->s, see_recovery, NULL);
    if (delay_ms)
        for (unsigned i = 0; i < 2; i++)
            s->holds[i] = (struct hold){MSG_CHUNK_SEEK, WIRE_REQUEST, s->c->stores[i].node, delay_ms * NS_PER_MS, times};
    else
        store_kill(&s->c->stores[0]);
    actor_new(&s->c->clients[1], seeker, s);
    ck_assert(scene_wait(s, &s->ended, 10000));
    ck_assert_int_eq(s->status, 0);
    ck_assert_uint_eq(s->n, FAR & ~(uint64_t)(BLOCK_SIZE - 1));
    ck_assert_uint_eq(s->done, FARTHER & ~(uint64_t)(BLOCK_SIZE - 1));
    ck_assert_uint_gt(n_sought, 0);
    ck_assert_uint_lt(n_sought, 20);
}

START_TEST(hole_beside_one_down)
{
    struct scene s = {0};

    seek_in_hole(&s, 0, 0);
}
END_TEST

START_TEST(hole_beside_one_slow)
{
    struct scene s = {0};

    seek_in_hole(&s, 200, 1);
}
END_TEST

/* Every answer takes longer than the client waits at first. */
START_TEST(hole_on_slow_nodes)
{
    struct scene s = {0};

    seek_in_hole(&s, 400, 1000);
}
END_TEST

/* ---- no room, 4.4 ----------------------------------------------------------------------------------- */

/*
 * Two of three stores have no room: the writer is told so, and the end of his X says that the inode is unclean. What the third has is
 * not shown until it is made sure of, and everybody sees the same then.
 */
static void writer_without_room(struct actor *a)
{
    struct scene *s = a->arg;
    uint8_t data[LEN];

    if (make_file(a, LEN) || a_fsync(a, s->f))
        return;
    s->replaced = true;
    while (!s->stale)
        actor_sleep(a, 10 * NS_PER_MS);
    memset(data, 'b', sizeof data);
    s->status = a_write(a, s->f, data, LEN, 0, false);
    s->status = s->status ? s->status : a_fsync(a, s->f);
    s->ended = true;
}

/* The same at the end of the file, which grows. */
static void grower_without_room(struct actor *a)
{
    struct scene *s = a->arg;
    uint8_t data[LEN];

    if (make_file(a, LEN / 2) || a_fsync(a, s->f))
        return;
    s->replaced = true;
    while (!s->stale)
        actor_sleep(a, 10 * NS_PER_MS);
    memset(data, 'a', sizeof data);
    s->status = a_write(a, s->f, data, LEN / 2, LEN / 2, false);
    s->status = s->status ? s->status : a_fsync(a, s->f);
    s->ended = true;
}

static void two_full(struct scene *s, bool full)
{
    for (unsigned i = 1; i < 3; i++) {
        struct sim_disk *d = sim_node_disk(s->c->stores[i].node);

        sim_disk_set_limit(d, full ? sim_disk_used(d) + BLOCK_SIZE : 0);
    }
}

/* Two stores are full while @writer writes, and have room again afterwards. */
static void write_without_room(struct scene *s, actor_fn *writer)
{
    actor_new(&s->c->clients[0], writer, s);
    ck_assert(scene_wait(s, &s->replaced, 1000));
    two_full(s, true);
    scene_run(s, 3000); /* they measure now and then */
    s->stale = true;
    ck_assert(scene_wait(s, &s->ended, 60000));
    ck_assert_int_eq(s->status, -TC_E_NOSPC);
    two_full(s, false);
}

static unsigned n_unclean;

static void see_commit(void *arg, struct sim_node *from, struct buf *head, struct buf *payload)
{
    struct wire_arena arena = {0};
    struct commit_req req;
    struct wire_header h;
    struct slice body;

    (void)arg;
    (void)from;
    (void)payload;
    if (wire_check_frame(slice_of(head->data, head->len), &h, &body) == 0 && h.type == MSG_COMMIT && h.kind == WIRE_REQUEST &&
        wire_decode(body, &commit_req_schema, &arena, &req) == 0)
        for (uint32_t i = 0; i < req.items.n; i++)
            n_unclean += req.items.items[i].action && req.items.items[i].data_state >= DATA_UNCLEAN;
    wire_arena_fini(&arena);
}

START_TEST(no_room)
{
    struct scene s = {.ttl_ms = 10000};
    uint64_t first;

    ck_assert(scene_start(&s, 3, NULL));
    sim_net_set_tap(s.c->s, see_commit, NULL);
    write_without_room(&s, writer_without_room);
    scene_run(&s, 6000);
    s.ended = false;
    actor_new(&s.c->clients[1], counting_reader, &s);
    ck_assert(scene_wait(&s, &s.ended, 30000));
    ck_assert_int_eq(s.status, 0);
    ck_assert_uint_gt(n_unclean, 0);
    first = s.n;
    client_kill(&s.c->clients[0]);
    store_kill(&s.c->stores[0]);
    s.ended = false;
    actor_new(&s.c->clients[2], counting_reader, &s);
    ck_assert(scene_wait(&s, &s.ended, 30000));
    ck_assert_int_eq(s.status, 0);
    ck_assert_uint_eq(s.n, first);
}
END_TEST

/* As soon as what is there can be made sure of. */
static uint64_t counted_by(struct scene *s, unsigned client)
{
    s->status = -TC_E_NOSPC;
    for (unsigned n = 0; n < 30 && s->status == -TC_E_NOSPC; n++) {
        s->ended = false;
        actor_new(&s->c->clients[client], counting_reader, s);
        ck_assert(scene_wait(s, &s->ended, 30000));
        scene_run(s, 200);
    }
    ck_assert_int_eq(s->status, 0);
    return s->n;
}

/* Of what was given up one store has a part, also past what was the end of the data: whoever wrote it sees what the others will see. */
START_TEST(no_room_at_the_end)
{
    struct scene s = {.ttl_ms = 10000};
    uint64_t first;

    ck_assert(scene_start(&s, 2, NULL));
    write_without_room(&s, grower_without_room);
    first = counted_by(&s, 0);
    scene_run(&s, 30000); /* its X ends, and the stores make the inode clean */
    ck_assert_uint_eq(counted_by(&s, 1), first);
    ck_assert_uint_eq(counted_by(&s, 0), first);
}
END_TEST

/* Blocks of a file that is a hole but for the first two, and this one. */
enum { SPARSE_BLOCKS = 48, SPARSE_DATA = 20 };

static int make_sparse(struct actor *a)
{
    struct scene *s = a->arg;
    uint8_t data[BLOCK_SIZE];
    int r = make_file(a, LEN);

    memset(data, 'a', sizeof data);
    r = r ? r : a_truncate(a, s->ino, SPARSE_BLOCKS * BLOCK_SIZE);
    r = r ? r : a_write(a, s->f, data, sizeof data, SPARSE_DATA * BLOCK_SIZE, false);
    return r ? r : a_fsync(a, s->f);
}

/* A write at the start and one at the end. */
static void both_ends_without_room(struct actor *a)
{
    struct scene *s = a->arg;
    uint8_t data[BLOCK_SIZE];

    if (make_sparse(a))
        return;
    s->replaced = true;
    while (!s->stale)
        actor_sleep(a, 10 * NS_PER_MS);
    memset(data, 'b', sizeof data);
    s->status = a_write(a, s->f, data, sizeof data, 0, false);
    s->status = s->status ? s->status : a_write(a, s->f, data, sizeof data, (SPARSE_BLOCKS - 1) * BLOCK_SIZE, false);
    s->status = s->status ? s->status : a_fsync(a, s->f);
    s->ended = true;
}

/* Reads what is between; and what was not touched is no concern of whoever else has the file open. */
static void between_reader(struct actor *a)
{
    struct scene *s = a->arg;
    struct tc_file *f;

    s->n = 0;
    s->status = actor_ready(a) ? a_open(a, s->ino, TC_OPEN_READ, &f) : ACTOR_KILLED;
    s->status = s->status ? s->status : a_read(a, f, LEN, (SPARSE_BLOCKS - 3) * BLOCK_SIZE);
    for (size_t i = 0; s->status == 0 && i < a->len; i++)
        s->n += a->data[i] == 'a';
    s->done = a->len;
    s->status = s->status ? s->status : a_fsync(a, s->f ? s->f : f);
    s->ended = true;
}

static void read_between(struct scene *s)
{
    s->ended = false;
    actor_new(&s->c->clients[0], between_reader, s);
    ck_assert(scene_wait(s, &s->ended, 30000));
    ck_assert_int_eq(s->status, 0);
    ck_assert_uint_eq(s->done, (SPARSE_BLOCKS - 3) * BLOCK_SIZE);
    ck_assert_uint_eq(s->n, BLOCK_SIZE);
}

START_TEST(no_room_at_both_ends)
{
    struct scene s = {.ttl_ms = 10000};

    ck_assert(scene_start(&s, 1, NULL));
    write_without_room(&s, both_ends_without_room);
    two_full(&s, true);
    read_between(&s);
}
END_TEST

/* The next process of the mount knows which blocks they were. */
START_TEST(no_room_and_another_process)
{
    struct scene s = {.ttl_ms = 10000};
    struct client *cl;

    ck_assert(scene_start(&s, 1, NULL));
    cl = &s.c->clients[0];
    client_kill(cl);
    ck_assert_int_eq(takeover_mem_open(-1, &cl->keep), 0);
    client_boot(cl);
    write_without_room(&s, both_ends_without_room);
    two_full(&s, true);
    client_kill(cl);
    s.f = NULL;
    client_boot(cl);
    read_between(&s);
    ck_assert(inode_get(cl->tc, s.ino)->x && inode_get(cl->tc, s.ino)->x->rec->gave_up);
}
END_TEST

/* What cannot be made sure of is told to whoever reads it, and to nobody else. */
static void start_reader(struct actor *a)
{
    struct scene *s = a->arg;
    struct tc_file *f;

    s->status = a_open(a, s->ino, TC_OPEN_READ, &f);
    s->status = s->status ? s->status : a_read(a, f, 0, BLOCK_SIZE);
    s->done = (uint64_t)-a_fsync(a, s->f);
    s->ended = true;
}

START_TEST(no_room_to_make_sure)
{
    struct scene s = {.ttl_ms = 10000};

    ck_assert(scene_start(&s, 1, NULL));
    write_without_room(&s, both_ends_without_room);
    two_full(&s, true);
    s.ended = false;
    actor_new(&s.c->clients[0], start_reader, &s);
    ck_assert(scene_wait(&s, &s.ended, 60000));
    ck_assert_int_eq(s.status, -TC_E_NOSPC);
    ck_assert_uint_eq(s.done, 0);
}
END_TEST

static uint64_t bytes_written;

static void see_bytes(void *arg TC_UNUSED, struct sim_node *from TC_UNUSED, struct buf *head, struct buf *payload)
{
    struct wire_header h;
    struct slice body;

    if (payload && wire_check_frame(slice_of(head->data, head->len), &h, &body) == 0 && h.type == MSG_WRITE && h.kind == WIRE_REQUEST)
        bytes_written += payload->len;
}

static void sparse_writer(struct actor *a)
{
    struct scene *s = a->arg;

    s->replaced = make_sparse(a) == 0;
}

static void sparse_reader(struct actor *a)
{
    struct scene *s = a->arg;

    s->status = read_file(a, SPARSE_BLOCKS * BLOCK_SIZE);
    s->done = a->len;
    s->ended = true;
}

/* Whoever reads what a lost writer left makes sure of it: a hole stays a hole. */
START_TEST(holes_stay)
{
    struct scene s = {0};

    ck_assert(scene_start(&s, 2, NULL));
    actor_new(&s.c->clients[0], sparse_writer, &s);
    ck_assert(scene_wait(&s, &s.replaced, 3000));
    client_kill(&s.c->clients[0]);
    store_kill(&s.c->stores[2]); /* nobody reconciles without it */
    bytes_written = 0;
    sim_net_set_tap(s.c->s, see_bytes, NULL);
    actor_new(&s.c->clients[1], sparse_reader, &s);
    ck_assert(scene_wait(&s, &s.ended, 20000));
    ck_assert_int_eq(s.status, 0);
    ck_assert_uint_eq(s.done, SPARSE_BLOCKS * BLOCK_SIZE);
    ck_assert_uint_gt(bytes_written, 0);
    ck_assert_uint_lt(bytes_written, SPARSE_BLOCKS / 2 * BLOCK_SIZE);
}
END_TEST

/* A write of one byte whose caller goes away while the block is fetched. */
static void partial_writer(struct actor *a)
{
    struct scene *s = a->arg;
    struct buf *b = buf_new(1);

    b->data[0] = 'c';
    b->len = 1;
    tc_client_cancel(a->cl->tc, tc_write(a->cl->tc, s->f, b, 0, 1, 1, false, false, NULL, NULL));
    buf_unref(b);
    actor_sleep(a, 100 * NS_PER_MS);
    s->ended = true;
}

/* One that goes on, and changes nothing. */
static void small_writer(struct actor *a)
{
    struct scene *s = a->arg;

    s->status = -TC_E_NOSPC;
    for (unsigned n = 0; n < 100 && s->status == -TC_E_NOSPC; n++) {
        s->status = a_write(a, s->f, "a", 1, 1, false);
        s->status = s->status ? s->status : a_fsync(a, s->f);
        actor_sleep(a, 100 * NS_PER_MS);
    }
    s->ended = true;
}

/* What was fetched for it is shown to others only when it is sure. */
static void write_partially(actor_fn *writer)
{
    struct scene s = {.ttl_ms = 10000};

    ck_assert(scene_start(&s, 2, NULL));
    for (unsigned i = 1; i < 3; i++) /* Otherwise they would copy the lost write as soon as they have space. */
        sim_net_cut(s.c->s, s.c->stores[i].node, s.c->stores[0].node, true);
    write_without_room(&s, writer_without_room);
    sim_net_cut(s.c->s, s.c->clients[0].node, s.c->stores[0].node, true); /* the one that has the lost write */
    s.ended = false;
    s.status = 0;
    actor_new(&s.c->clients[0], writer, &s);
    ck_assert(scene_wait(&s, &s.ended, 20000));
    ck_assert_int_eq(s.status, 0);
    ck_assert_uint_eq(counted_by(&s, 0), LEN);
    sim_net_cut(s.c->s, s.c->clients[0].node, s.c->stores[0].node, false);
    for (unsigned i = 1; i < 3; i++)
        sim_net_cut(s.c->s, s.c->stores[i].node, s.c->stores[0].node, false);
    scene_run(&s, 30000); /* its X ends, and the stores make the inode clean */
    ck_assert_uint_eq(counted_by(&s, 1), LEN);
}

START_TEST(no_room_and_a_partial_write)
{
    write_partially(partial_writer);
}
END_TEST

START_TEST(no_room_and_a_small_write)
{
    write_partially(small_writer);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {written_is_seen, synced_survives, written_twice, synced_in_a_session, within_reach, not_clean,
                                  behind_the_horizon, zeros_past_the_size, truncate_under_way, unfinished,
                                  unfinished_on_full_disks, slow_read_spares_a_later_write, lost_rewrite_is_no_error,
                                  lost_rewrite_is_not_repeated, sparse_and_unclean, hole_beside_one_down, hole_beside_one_slow,
                                  hole_on_slow_nodes,
                                  no_room, no_room_at_the_end, no_room_at_both_ends, no_room_and_another_process,
                                  no_room_to_make_sure, holes_stay, no_room_and_a_partial_write, no_room_and_a_small_write};

    return cases_run("data", tests, ARRAY_SIZE(tests));
}
