/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for changing the replication factor and the quorums (PROTOCOL 6.9).
 *
 * Most of them change to READ_ONE. That keeps all three nodes, so the case need not know which one the planner would keep, and it lets
 * a reader rely on the one node that missed a write.
 */
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/wire/messages/digests.h"
#include "meta/nodes/fsm_replication.h"
#include "sim/restore.h"
#include "sim/scene.h"

enum { WRITER, READER };
enum { LAGGARD = 1 << 0, OTHERS = 3 << 1 }; /* sets of storage nodes */
enum { HOLD_COMPARISONS, HOLD_COPIES, HOLD_A, HOLD_B };

static const struct replication ONE = {1, 1, 1}, THREE = {3, 2, 2}, FIVE = {5, 3, 3}, READ_ONE = {3, 3, 1};

/* ---- the operator ---- */

static struct fsm *state(struct scene *s)
{
    for (unsigned i = 0; i < 100 && !cluster_leader(s->c); i++)
        scene_run(s, 100);
    ck_assert_msg(!s->c->failed, "%s", s->c->why);
    ck_assert_ptr_nonnull(cluster_leader(s->c));
    return meta_server_fsm(cluster_leader(s->c)->server);
}

static bool accepted(struct scene *s, struct replication to)
{
    for (unsigned i = 0; i < 10 && !replication_equal(fsm_replication(state(s)), to); i++) {
        cluster_say_replication(s->c, to);
        scene_run(s, 500);
    }
    return replication_equal(fsm_replication(state(s)), to);
}

/* A group that was converted while a node was down may still have to grow. */
static bool is_complete(struct scene *s, struct replication to)
{
    for (uint32_t i = 0; i < s->c->opt.pg_count; i++) {
        if (fsm_pg(state(s), i)->n != to.n)
            return false;
    }
    return !fsm_unconverted(state(s));
}

static void await_change(struct scene *s, struct replication to)
{
    s->holds[HOLD_COPIES].times = 0;
    for (unsigned i = 0; i < 1200 && !is_complete(s, to); i++)
        scene_run(s, 100);
    for (uint32_t i = 0; i < s->c->opt.pg_count; i++) {
        ck_assert_uint_eq(fsm_pg(state(s), i)->n, to.n);
        ck_assert(replication_equal(fsm_pg(state(s), i)->quorums, to));
    }
    scene_run(s, 1000); /* Everyone gets the map. */
}

static void change(struct scene *s, struct replication to)
{
    ck_assert(accepted(s, to));
    await_change(s, to);
}

static void drop(struct scene *s, unsigned hold, uint16_t type, struct sim_node *to)
{
    s->holds[hold] = (struct hold){.type = type, .kind = WIRE_REQUEST, .to = to, .ns = UINT64_MAX, .times = UINT_MAX};
}

/* Leaves every group in its transition until await_change(). */
static void begin_change(struct scene *s, struct replication to)
{
    drop(s, HOLD_COPIES, MSG_MANIFEST, NULL);
    ck_assert(accepted(s, to));
    scene_run(s, 1000);
    for (uint32_t i = 0; i < s->c->opt.pg_count; i++)
        ck_assert(map_pg_converts(fsm_pg(state(s), i)));
}

/* ---- the clients ---- */

static void cut_off(struct scene *s, unsigned client, unsigned nodes)
{
    for (unsigned i = 0; i < s->c->opt.n_store; i++)
        sim_net_cut(s->c->s, s->c->clients[client].node, s->c->stores[i].node, nodes >> i & 1);
}

static void creator(struct actor *a)
{
    struct scene *s = a->arg;

    s->status = make_file(a, LEN);
    s->status = s->status ? s->status : a_fsync(a, s->f);
    s->ended = true;
}

static void reader(struct actor *a)
{
    struct scene *s = a->arg;

    s->status = read_file(a, LEN);
    s->n = s->status == 0 && a->len == LEN ? a->data[LEN - 1] : 0;
    s->ended = true;
}

static void launch(struct scene *s, unsigned client, actor_fn *fn)
{
    s->ended = s->replaced = false;
    actor_new(&s->c->clients[client], fn, s);
}

static void expect_read(struct scene *s, uint8_t byte)
{
    ck_assert(scene_wait(s, &s->ended, 30000));
    ck_assert_int_eq(s->status, 0);
    ck_assert_uint_eq(s->n, byte);
}

static void start_with_file(struct scene *s, struct replication q)
{
    ck_assert_ptr_nonnull(scene_start(s, 2, NULL));
    change(s, q);
    launch(s, WRITER, creator);
    ck_assert(scene_wait(s, &s->ended, 5000));
    ck_assert_int_eq(s->status, 0);
}

static void overwrite_without(struct scene *s, unsigned nodes)
{
    drop(s, HOLD_COMPARISONS, MSG_DIGESTS, NULL);
    cut_off(s, WRITER, nodes);
    launch(s, WRITER, replacer);
    ck_assert(scene_wait(s, &s->replaced, 5000));
    scene_run(s, 1000);
}

static void finish(struct scene *s)
{
    ck_assert_msg(!s->c->failed, "%s", s->c->why);
    cluster_free(s->c);
}

/* ---- the rules ---- */

START_TEST(lagging_replica_copies)
{
    struct scene s = {0};

    start_with_file(&s, THREE);
    overwrite_without(&s, LAGGARD);
    change(&s, READ_ONE);
    cut_off(&s, READER, OTHERS);
    launch(&s, READER, reader);
    expect_read(&s, 'b');
    finish(&s);
}
END_TEST

START_TEST(both_quorums_until_reversed)
{
    struct scene s = {0};

    start_with_file(&s, THREE);
    begin_change(&s, READ_ONE);
    cut_off(&s, WRITER, LAGGARD);
    launch(&s, WRITER, replacer);
    ck_assert(!scene_wait(&s, &s.replaced, 2000));
    ck_assert(accepted(&s, THREE));
    ck_assert(scene_wait(&s, &s.replaced, 3000));
    ck_assert_uint_eq(fsm_unconverted(state(&s)), 0); /* Nothing can be copied, so the transitions were cancelled. */
    finish(&s);
}
END_TEST

START_TEST(read_across_the_change)
{
    struct scene s = {0};

    start_with_file(&s, THREE);
    overwrite_without(&s, LAGGARD);
    begin_change(&s, READ_ONE);
    cut_off(&s, READER, OTHERS);
    launch(&s, READER, reader);
    ck_assert(!scene_wait(&s, &s.ended, 1500));
    cut_off(&s, READER, OTHERS | LAGGARD); /* It keeps the laggard's outdated reply. */
    await_change(&s, READ_ONE);
    cut_off(&s, READER, 0);
    expect_read(&s, 'b');
    finish(&s);
}
END_TEST

START_TEST(size_recovery_across_the_change)
{
    struct scene s = {0};

    ck_assert_ptr_nonnull(scene_start(&s, 2, NULL));
    drop(&s, HOLD_COMPARISONS, MSG_DIGESTS, NULL);
    drop(&s, HOLD_A, MSG_COMMIT, NULL);
    cut_off(&s, WRITER, LAGGARD);
    launch(&s, WRITER, creator);
    scene_run(&s, 500);
    client_kill(&s.c->clients[WRITER]);
    drop(&s, HOLD_A, MSG_SIZE_QUERY, s.c->stores[1].node);
    drop(&s, HOLD_B, MSG_SIZE_QUERY, s.c->stores[2].node);
    begin_change(&s, READ_ONE);
    launch(&s, READER, reader);
    ck_assert(!scene_wait(&s, &s.ended, 5000));
    await_change(&s, READ_ONE);
    expect_read(&s, 'a');
    finish(&s);
}
END_TEST

/* ---- restores ---- */

enum moment { AFTER_THE_CHANGE, DURING_THE_CHANGE, WITH_TWO_NODES_DOWN };

static void restore_as_three(bool (*take_point)(struct restorer *, struct restore_point *), enum moment when)
{
    struct scene s = {0};
    struct restore_point point;
    struct restorer *r;

    start_with_file(&s, ONE);
    r = restorer_new(s.c);
    ck_assert(take_point(r, &point));
    (when == DURING_THE_CHANGE ? begin_change : change)(&s, THREE);
    overwrite_without(&s, when == DURING_THE_CHANGE ? 0 : LAGGARD);
    restore_disaster(r, &point);
    for (unsigned i = 1; when == WITH_TWO_NODES_DOWN && i < 3; i++)
        store_kill(&s.c->stores[i]);
    ck_assert_int_eq(restore_run(r, &point, PLACEMENT_AUTO), RESTORE_ALLOWED);
    for (unsigned i = 1; when == WITH_TWO_NODES_DOWN && i < 3; i++)
        store_boot(&s.c->stores[i]);
    scene_run(&s, 3000);
    ck_assert(replication_equal(fsm_replication(state(&s)), THREE));
    ck_assert_uint_eq(fsm_fewest_replicas(state(&s)), when == DURING_THE_CHANGE ? 1 : 3);
    await_change(&s, THREE);
    launch(&s, READER, reader);
    expect_read(&s, 'b');
    restore_point_fini(&point);
    restorer_free(r);
    finish(&s);
}

START_TEST(dump_from_before)
{
    restore_as_three(restore_point_dump, AFTER_THE_CHANGE);
    restore_as_three(restore_point_dump, DURING_THE_CHANGE);
    restore_as_three(restore_point_dump, WITH_TWO_NODES_DOWN);
}
END_TEST

START_TEST(server_from_before)
{
    restore_as_three(restore_point_stop, AFTER_THE_CHANGE);
    restore_as_three(restore_point_stop, DURING_THE_CHANGE);
}
END_TEST

/* ---- obstacles ---- */

START_TEST(needs_a_zone_for_each_replica)
{
    struct scene s = {.stores = 5};

    start_with_file(&s, THREE);
    ck_assert(!accepted(&s, (struct replication){3, 2, 1}));
    store_kill(&s.c->stores[4]);
    scene_run(&s, 3000);
    ck_assert(!accepted(&s, FIVE));
    store_boot(&s.c->stores[4]);
    change(&s, FIVE);
    store_kill(&s.c->stores[0]);
    store_kill(&s.c->stores[1]);
    overwrite_without(&s, 0);
    change(&s, THREE); /* Lowering needs no node that is down. */
    launch(&s, READER, reader);
    expect_read(&s, 'b');
    finish(&s);
}
END_TEST

/* The group falls back to its one replica, whether the two new ones die or have no space. */
static void lose_new_replicas(bool full)
{
    struct scene s = {0};
    uint64_t holder;

    start_with_file(&s, ONE);
    holder = fsm_pg(state(&s), map_pg_of(&(struct map){.pg_count = s.c->opt.pg_count}, s.ino, 0))->voters[0];
    begin_change(&s, THREE);
    for (struct store *st = s.c->stores; st < s.c->stores + 3; st++) {
        if (cluster_store_of(s.c, st->id) == holder)
            continue;
        if (full) {
            sim_disk_set_limit(sim_node_disk(st->node), UINT64_C(1) << 30);
            sim_disk_others(sim_node_disk(st->node), true);
        } else {
            store_kill(st);
        }
    }
    scene_run(&s, full ? 5000 : 0);
    overwrite_without(&s, 0);
    for (struct store *st = s.c->stores; st < s.c->stores + 3; st++) {
        if (full && cluster_store_of(s.c, st->id) != holder)
            sim_disk_others(sim_node_disk(st->node), false);
        if (!st->server)
            store_boot(st);
    }
    await_change(&s, THREE);
    launch(&s, READER, reader);
    expect_read(&s, 'b');
    finish(&s);
}

START_TEST(new_replicas_fail)
{
    lose_new_replicas(false);
    lose_new_replicas(true);
}
END_TEST

/* ---- stalls, in simulated time ---- */

/* Keeps the duration of its slowest synced write in s->n. */
static void steady_writer(struct actor *a)
{
    struct scene *s = a->arg;

    for (uint64_t i = 0; s->status == 0; i++) {
        uint64_t began = sim_now(s->c->s);

        s->status = a_write(a, s->f, &i, sizeof i, i % 64 * CHUNK_SIZE, false);
        s->status = s->status ? s->status : a_fsync(a, s->f);
        s->n = MAX(s->n, sim_now(s->c->s) - began);
        s->done++;
        actor_sleep(a, 20 * NS_PER_MS);
    }
}

static void expect_stall_below(struct scene *s, uint64_t ms)
{
    uint64_t done = s->done;

    scene_run(s, ms);
    printf("# longest stall: %u ms\n", (unsigned)(s->n / NS_PER_MS));
    (void)fflush(stdout);
    ck_assert_int_eq(s->status, 0);
    ck_assert_uint_gt(s->done, done);
    ck_assert_uint_lt(s->n, ms * NS_PER_MS);
    s->n = 0;
}

/* TC_PGS sets the number of placement groups. */
START_TEST(writes_continue)
{
    const struct replication steps[] = {THREE, FIVE, THREE};
    const char *pgs = getenv("TC_PGS");
    struct scene s = {.stores = 5, .pgs = pgs ? (unsigned)strtoul(pgs, NULL, 10) : 64};

    start_with_file(&s, ONE);
    sim_net_encrypt(s.c->s);
    launch(&s, WRITER, steady_writer);
    for (unsigned i = 0; i < ARRAY_SIZE(steps); i++) {
        struct member *leader = cluster_leader(s.c);

        s.holds[HOLD_COPIES] = (struct hold){.type = MSG_MANIFEST, .kind = WIRE_REQUEST, .ns = NS_PER_S, .times = UINT_MAX};
        ck_assert(accepted(&s, steps[i]));
        member_kill(leader);
        store_kill(&s.c->stores[i]);
        s.holds[HOLD_COPIES].times = 0;
        scene_run(&s, i ? 4000 : 200); /* At first the node has the only replica of some chunks, so it has to return. */
        member_boot(leader);
        store_boot(&s.c->stores[i]);
        await_change(&s, steps[i]);
        expect_stall_below(&s, 2000);
    }
    finish(&s);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {lagging_replica_copies, both_quorums_until_reversed, read_across_the_change,
                                  size_recovery_across_the_change, dump_from_before, server_from_before, needs_a_zone_for_each_replica,
                                  new_replicas_fail, writes_continue};

    return cases_run("replicas", tests, ARRAY_SIZE(tests));
}
