/* SPDX-License-Identifier: Apache-2.0 */
/* Scripted cases for what clients see of a block that no replica has intact (PROTOCOL 4.13). The file "f" is full of 'a'. */
#include <string.h>
#include <sys/stat.h>

#include "client/inodes/inodes.h"
#include "meta/nodes/fsm_replication.h"
#include "sim/cases/lost_data.h"
#include "sim/scene.h"

enum { BLOCKS = 64, SIZE = BLOCKS * BLOCK_SIZE, BAD = 20, AT = BAD * BLOCK_SIZE };

static struct scene s;
static uint64_t snapshot;

/* ---- what programs do ---- */

static struct tc_file *open_in(struct actor *a, uint64_t dir, const char *name, uint32_t flags)
{
    struct tc_file *f;

    ck_assert(actor_ready(a));
    ck_assert_int_eq(a_lookup(a, dir ? dir : tc_client_root(a->cl->tc), name), 0);
    ck_assert_int_eq(a_open(a, a->ino, flags, &f), 0);
    return f;
}

static struct tc_file *open_file(struct actor *a)
{
    return open_in(a, 0, "f", TC_OPEN_READ | TC_OPEN_WRITE);
}

static int fill(struct actor *a, struct tc_file *f, uint8_t byte, uint64_t off, size_t len)
{
    static uint8_t data[SIZE];

    memset(data, byte, len);
    return a_write(a, f, data, len, off, false);
}

static void expect(struct actor *a, struct tc_file *f, uint8_t byte, uint64_t off, size_t len)
{
    ck_assert_int_eq(a_read(a, f, off, len), 0);
    ck_assert_uint_eq(a->len, len);
    ck_assert(a->data[0] == byte && memcmp(a->data, a->data + 1, len - 1) == 0);
}

static void expect_one_lost(struct actor *a, struct tc_file *f)
{
    for (uint64_t off = 0; off < SIZE; off += BLOCK_SIZE) { /* This starts the read-ahead. */
        if (off == AT)
            ck_assert_int_eq(a_read(a, f, off, BLOCK_SIZE), -TC_E_DAMAGED); /* Promise: checksums */
        else
            expect(a, f, 'a', off, BLOCK_SIZE);
    }
    ck_assert_int_eq(a_read(a, f, 0, SIZE), -TC_E_DAMAGED);
    ck_assert_int_eq(a_read(a, f, AT - 1, 2), -TC_E_DAMAGED);
    ck_assert(a_seek(a, f, AT, false) == 0 && a->off == AT);
    ck_assert(a_seek(a, f, 0, true) == 0 && a->off == SIZE);
}

static void finish(struct actor *a, struct tc_file *f)
{
    a_release(a, f, a->cl->kills);
    s.ended = true;
}

static void create(struct actor *a)
{
    struct tc_file *f;

    ck_assert(actor_ready(a));
    ck_assert_int_eq(a_make(a, tc_client_root(a->cl->tc), "f", S_IFREG | 0644, true), 0);
    s.ino = a->ino;
    f = open_file(a);
    ck_assert(fill(a, f, 'a', 0, SIZE) == 0 && a_fsync(a, f) == 0);
    finish(a, f);
}

static void read_around(struct actor *a)
{
    struct tc_file *f = open_file(a);

    expect_one_lost(a, f);
    finish(a, f);
}

static void read_all(struct actor *a)
{
    struct tc_file *f = open_file(a);

    expect(a, f, 'a', 0, SIZE);
    finish(a, f);
}

static void fail_to_read(struct actor *a)
{
    struct tc_file *f = open_file(a);

    ck_assert_int_eq(a_read(a, f, AT, 1), -TC_E_DAMAGED);
    finish(a, f);
}

static void overwrite(struct actor *a)
{
    struct tc_file *f = open_file(a);

    ck_assert(fill(a, f, 'a', 0, SIZE) == 0 && a_fsync(a, f) == 0);
    finish(a, f);
}

static bool read_replacement;

static void wait_for_replacement(struct actor *a)
{
    struct tc_file *f = open_file(a);

    expect(a, f, 'a', 0, SIZE);
    a_release(a, f, a->cl->kills);
    read_replacement = true;
}

static bool wrote_replacement;

static void write_to_replacement(struct actor *a)
{
    struct tc_file *f = open_file(a);

    ck_assert(fill(a, f, 'b', AT + 10, 10) == 0 && a_fsync(a, f) == 0);
    expect(a, f, 'a', AT, 10);
    expect(a, f, 'b', AT + 10, 10);
    a_release(a, f, a->cl->kills);
    wrote_replacement = true;
}

static void write_in_part(struct actor *a)
{
    struct tc_file *f = open_file(a);

    ck_assert_int_eq(fill(a, f, 'b', 10, 10), 0);
    ck_assert_int_eq(fill(a, f, 'b', AT + 10, 10), -TC_E_DAMAGED);
    ck_assert_int_eq(a_fsync(a, f), 0);
    expect(a, f, 'b', 10, 10);
    ck_assert(fill(a, f, 'a', 10, 10) == 0 && a_fsync(a, f) == 0);
    finish(a, f);
}

static void truncate_and_extend(struct actor *a)
{
    struct tc_file *f = open_file(a);

    ck_assert(a_truncate(a, s.ino, BLOCK_SIZE) == 0 && a_truncate(a, s.ino, SIZE) == 0);
    finish(a, f);
}

static void read_zeros(struct actor *a)
{
    struct tc_file *f = open_file(a);

    expect(a, f, 0, BLOCK_SIZE, SIZE - BLOCK_SIZE);
    ck_assert(fill(a, f, 'b', AT + 10, 10) == 0 && a_fsync(a, f) == 0);
    finish(a, f);
}

static void write_and_stay(struct actor *a)
{
    struct tc_file *f = open_file(a);

    ck_assert(fill(a, f, 'a', 0, BLOCK_SIZE) == 0 && a_fsync(a, f) == 0);
    s.ended = true;
}

static void take_snapshot(struct actor *a)
{
    ck_assert(actor_ready(a));
    ck_assert_int_eq(a_snapshot(a, tc_client_root(a->cl->tc), "s"), 0);
    snapshot = a->ino;
    s.ended = true;
}

static void read_snapshot_and_clone(struct actor *a)
{
    struct tc_file *old = open_in(a, snapshot, "f", TC_OPEN_READ), *clone;

    expect_one_lost(a, old);
    ck_assert_int_eq(a_make(a, tc_client_root(a->cl->tc), "clone", S_IFREG | 0644, true), 0);
    clone = open_in(a, 0, "clone", TC_OPEN_READ | TC_OPEN_WRITE);
    ck_assert_int_eq(a_clone(a, clone, old, 0, SIZE), 0);
    expect_one_lost(a, clone);
    ck_assert(fill(a, clone, 'a', AT, BLOCK_SIZE) == 0 && a_fsync(a, clone) == 0);
    expect(a, clone, 'a', 0, SIZE);
    a_release(a, old, a->cl->kills);
    finish(a, clone);
}

/* ---- what happens to the cluster ---- */

static void launch(unsigned client, actor_fn *fn)
{
    s.ended = false;
    actor_new(&s.c->clients[client], fn, &s);
}

static void run(unsigned client, actor_fn *fn, uint64_t ms)
{
    launch(client, fn);
    ck_assert(scene_wait(&s, &s.ended, ms));
}

static void checkpoint(void)
{
    for (unsigned i = 0; i < 3; i++)
        storage_server_checkpoint(s.c->stores[i].server);
    scene_run(&s, 300);
}

static void begin(void)
{
    s = (struct scene){.snapshots = true};
    ck_assert(scene_start(&s, 3, NULL));
    run(0, create, 5000);
    scene_run(&s, 3000);
    checkpoint();
}

static void flip(unsigned stores)
{
    for (unsigned i = 0; i < stores; i++)
        flip_block(sim_node_disk(s.c->stores[i].node), "store", BAD);
}

static void lose_versions(void)
{
    for (unsigned i = 0; i < 3; i++) {
        store_kill(&s.c->stores[i]);
        lose_rows(sim_node_disk(s.c->stores[i].node), "store");
        store_boot(&s.c->stores[i]);
    }
}

/* ---- the cases ---- */

START_TEST(reads_fail_at_once)
{
    begin();
    flip(3);
    run(1, read_around, 250);
    run(2, write_in_part, 250);
    scene_run(&s, 40000);
    flip(1);
    scene_run(&s, 1100);
    run(1, read_all, 250);
}
END_TEST

START_TEST(reads_wait_for_a_silent_replica)
{
    begin();
    store_kill(&s.c->stores[2]);
    flip(2);
    launch(1, read_all);
    ck_assert(!scene_wait(&s, &s.ended, 20000));
    store_boot(&s.c->stores[2]);
    ck_assert(scene_wait(&s, &s.ended, 10000));
}
END_TEST

/* The overwrite ends well before the leader would expire the reader's session. */
START_TEST(a_waiting_read_gives_way_to_a_recall)
{
    begin();
    store_kill(&s.c->stores[2]);
    flip(2);
    launch(1, wait_for_replacement);
    ck_assert(!scene_wait(&s, &read_replacement, 3000));
    run(2, overwrite, 15000);
    ck_assert(scene_wait(&s, &read_replacement, 10000));
}
END_TEST

START_TEST(a_waiting_partial_write_gives_way_to_a_recall)
{
    uint64_t session;

    begin();
    store_kill(&s.c->stores[2]);
    flip(2);
    launch(1, write_to_replacement);
    ck_assert(!scene_wait(&s, &wrote_replacement, 3000));
    session = s.c->clients[1].tc->link.session;
    run(2, overwrite, 15000);
    ck_assert(scene_wait(&s, &wrote_replacement, 10000));
    ck_assert_uint_eq(s.c->clients[1].tc->link.session, session);
}
END_TEST

START_TEST(truncation_masks_the_loss)
{
    begin();
    run(0, take_snapshot, 5000); /* It keeps the nodes from trimming the block. */
    flip(3);
    run(1, fail_to_read, 250);
    run(1, truncate_and_extend, 1000);
    run(2, read_zeros, 1000);
}
END_TEST

START_TEST(snapshots_and_clones)
{
    begin();
    run(0, take_snapshot, 5000);
    flip(3);
    run(1, fail_to_read, 250);
    scene_run(&s, 5000);
    run(1, overwrite, 1000);
    scene_run(&s, 5000);
    run(2, read_all, 1000);
    run(2, read_snapshot_and_clone, 2000);
}
END_TEST

START_TEST(dead_writer)
{
    begin();
    flip(3);
    run(1, fail_to_read, 250);
    run(0, write_and_stay, 1000);
    client_kill(&s.c->clients[0]);
    run(1, take_snapshot, 20000);
    run(2, read_around, 2000);
}
END_TEST

START_TEST(dead_writer_and_lost_versions)
{
    begin();
    run(0, write_and_stay, 1000);
    checkpoint();
    client_kill(&s.c->clients[0]);
    lose_versions();
    run(1, take_snapshot, 20000);
    run(2, fail_to_read, 2000);
    run(2, overwrite, 1000);
    run(1, read_all, 2000);
}
END_TEST

START_TEST(truncation_clears_lost_versions)
{
    begin();
    lose_versions();
    run(1, fail_to_read, 5000);
    scene_run(&s, 5000);
    run(1, truncate_and_extend, 1000);
    scene_run(&s, 35000);
    run(2, read_zeros, 1000);
}
END_TEST

static bool converted(struct cluster *c)
{
    struct member *leader = cluster_leader(c);

    for (uint32_t i = 0; leader && i < c->opt.pg_count; i++) {
        const struct map_pg *pg = fsm_pg(meta_server_fsm(leader->server), i);

        if (pg->n_next || pg->n != s.n)
            return false;
    }
    return leader != NULL;
}

static void change_replicas(struct replication to)
{
    s.n = to.n;
    cluster_say_replication(s.c, to);
    ck_assert(cluster_run(s.c, sim_now(s.c->s) + 60 * NS_PER_S, converted));
}

START_TEST(replication_changes)
{
    begin();
    flip(3);
    run(1, fail_to_read, 250);
    change_replicas((struct replication){1, 1, 1});
    run(2, read_around, 2000);
    scene_run(&s, 40000);
    change_replicas((struct replication){3, 2, 2});
    run(1, read_around, 2000);
    run(1, overwrite, 1000);
    run(2, read_all, 2000);
}
END_TEST

/* ---- the node with the only intact copy (PROTOCOL 6.16, tests/model/lagging.c) ---- */

enum { SLOW_MS = 1500, FURTHER = BAD + 10, FURTHER_AT = FURTHER * BLOCK_SIZE };

static uint64_t answered_at[2]; /* when the first two nodes get the last answer that a repair has asked for */

static uint64_t slow_repairs(void *arg TC_UNUSED, struct sim_node *from TC_UNUSED, struct sim_node *to, struct buf *head)
{
    struct wire_header h;
    struct slice body;

    if (wire_check_frame(slice_of(head->data, head->len), &h, &body) < 0 || h.type != MSG_READ || h.kind == WIRE_REQUEST)
        return 0;
    for (unsigned i = 0; i < 2; i++) {
        if (to == s.c->stores[i].node) {
            answered_at[i] = sim_now(s.c->s) + SLOW_MS * NS_PER_MS;
            return SLOW_MS * NS_PER_MS;
        }
    }
    return 0;
}

static bool both_await_answers(struct cluster *c)
{
    return MIN(answered_at[0], answered_at[1]) > sim_now(c->s) + NS_PER_S;
}

static void read_further(struct actor *a)
{
    (void)a_read(a, open_file(a), FURTHER_AT, 1); /* If the block is corrupt, this waits for the third node. */
}

static void start_third_empty(void)
{
    sim_disk_erase(sim_node_disk(s.c->stores[2].node));
    store_boot(&s.c->stores[2]);
    scene_run(&s, 60000);
}

/* Makes the block lost. While two nodes try to repair it again, they may find @further corruption. Then the third loses its disk. */
static bool third_is_replaced(bool further)
{
    uint64_t third;

    begin();
    third = cluster_store_of(s.c, s.c->stores[2].id);
    flip(3);
    run(1, fail_to_read, 250);
    s.late = slow_repairs;
    ck_assert(cluster_run(s.c, sim_now(s.c->s) + 60 * NS_PER_S, both_await_answers));
    scene_run(&s, 100);
    s.late = NULL;
    for (unsigned i = 0; further && i < 2; i++)
        flip_block(sim_node_disk(s.c->stores[i].node), "store", FURTHER);
    sim_net_cut(s.c->s, s.c->clients[2].node, s.c->stores[2].node, true);
    launch(2, read_further);
    scene_run(&s, SLOW_MS + 100);
    store_kill(&s.c->stores[2]);
    start_third_empty();
    return cluster_store_of(s.c, s.c->stores[2].id) != third;
}

START_TEST(a_loss_does_not_hold_up_a_replacement)
{
    ck_assert(third_is_replaced(false));
}
END_TEST

START_TEST(corruption_during_a_repair_holds_up_a_replacement)
{
    ck_assert(!third_is_replaced(true));
}
END_TEST

/* Two nodes have found that they have lost their index rows. They restart while the third is waiting without its disk. */
START_TEST(an_untried_repair_holds_up_a_replacement)
{
    uint64_t third;

    begin();
    third = cluster_store_of(s.c, s.c->stores[2].id);
    store_kill(&s.c->stores[2]);
    for (unsigned i = 0; i < 2; i++) {
        store_kill(&s.c->stores[i]);
        lose_rows(sim_node_disk(s.c->stores[i].node), "store");
        store_boot(&s.c->stores[i]);
    }
    launch(2, read_further);
    scene_run(&s, 30000);
    client_kill(&s.c->clients[2]);
    for (unsigned i = 0; i < 2; i++)
        store_kill(&s.c->stores[i]);
    start_third_empty();
    s.late = slow_repairs;
    for (unsigned i = 0; i < 2; i++)
        store_boot(&s.c->stores[i]);
    scene_run(&s, 60000);
    ck_assert_uint_eq(cluster_store_of(s.c, s.c->stores[2].id), third);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {reads_fail_at_once, reads_wait_for_a_silent_replica, truncation_masks_the_loss, snapshots_and_clones,
                                  dead_writer, dead_writer_and_lost_versions, truncation_clears_lost_versions, replication_changes,
                                  a_waiting_read_gives_way_to_a_recall, a_waiting_partial_write_gives_way_to_a_recall,
                                  a_loss_does_not_hold_up_a_replacement, corruption_during_a_repair_holds_up_a_replacement,
                                  an_untried_repair_holds_up_a_replacement};

    return cases_run("lost", tests, ARRAY_SIZE(tests));
}
