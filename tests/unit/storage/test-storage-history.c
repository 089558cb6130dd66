/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that storage nodes rebuild, compare, repair and delete the blocks that are retained for snapshots like any others (PROTOCOL 13).
 * G(1, 2) is epoch 2 of generation 1, so its writer got the write lease after snapshot 1, which sees the versions of generation 0.
 */
#include <stdio.h>

#include "common/base/log.h"
#include "unit/storage-world.h"

#define G(gen, n) (((uint64_t)(gen) << EPOCH_GEN_SHIFT) + (n))

static bool ready4(void *arg)
{
    struct world *w = arg;

    for (int i = 0; i < PGS; i++) {
        if (w->leader.ready[4][i] != w->leader.pgs[i].epoch)
            return false;
    }
    return true;
}

static void write_at(struct world *w, const int *nodes, uint64_t ino, uint32_t first, uint32_t count, uint64_t epoch, uint64_t seq)
{
    for (; *nodes; nodes++)
        ck_assert_int_eq(world_write(w, *nodes, ino, 0, first, count, epoch, seq, 0), 0);
}

/* The disk of store 2 is lost, and store 4 takes its place. It gets every generation, also where no store that is left has
 * replaced the older version (12), or where one has replaced an even older one (13): with any other it is a quorum. */
START_TEST(newcomer)
{
    struct world *w = world_new(1, 4);

    for (uint64_t ino = 10; ino < 14; ino++)
        write_at(w, (int[]){1, 2, 3, 0}, ino, 100, 50, G(0, 1), 1);
    write_at(w, (int[]){1, 2, 3, 0}, 10, 0, 60, G(0, 1), 2);
    write_at(w, (int[]){1, 2, 3, 0}, 10, 0, 40, G(1, 2), 3);
    write_at(w, (int[]){1, 2, 3, 0}, 10, 5, 2, G(3, 3), 4);
    write_at(w, (int[]){1, 2, 0}, 11, 0, 3, G(0, 1), 2);
    write_at(w, (int[]){1, 3, 0}, 11, 0, 3, G(1, 2), 3);
    write_at(w, (int[]){1, 2, 0}, 12, 0, 3, G(0, 1), 2);
    write_at(w, (int[]){2, 3, 0}, 12, 0, 3, G(1, 2), 3);
    write_at(w, (int[]){1, 2, 3, 0}, 13, 0, 3, G(0, 1), 2);
    write_at(w, (int[]){1, 2, 0}, 13, 0, 3, G(0, 1), 3);
    write_at(w, (int[]){2, 3, 0}, 13, 0, 3, G(1, 2), 4);
    world_kill(w, 2);
    world_place(w, (int[]){1, 2, 3, 0}, (int[]){1, 3, 4, 0});
    world_wait(w, ready4);
    world_place(w, (int[]){1, 3, 4, 0}, NULL);
    world_run(w, 1000);
    world_expect(w, 4, 10, 0, 0, 5, G(1, 2), 3);
    world_expect(w, 4, 10, 0, 5, 2, G(3, 3), 4);
    for (uint32_t below = 2; below <= 3; below++)
        world_expect_below(w, 4, 10, 0, 0, 40, G(1, 2), 3, below);
    world_expect_below(w, 4, 10, 0, 0, 60, G(0, 1), 2, 1);
    world_expect_below(w, 4, 10, 0, 100, 50, G(0, 1), 1, 1);
    for (uint64_t ino = 11; ino < 14; ino++) {
        world_expect(w, 4, ino, 0, 0, 3, G(1, 2), ino == 13 ? 4 : 3);
        world_expect_below(w, 4, ino, 0, 0, 3, G(0, 1), ino == 13 ? 3 : 2, 1);
    }
    world_free(w);
}
END_TEST

/* A store was away while a snapshot was made and files were written: it gets both when it is back. */
START_TEST(voter_returns)
{
    struct world *w = world_new(2, 3);

    write_at(w, (int[]){1, 2, 3, 0}, 10, 0, 100, G(0, 1), 1);
    world_kill(w, 3);
    write_at(w, (int[]){1, 2, 0}, 10, 50, 10, G(0, 1), 2);
    write_at(w, (int[]){1, 2, 0}, 10, 0, 100, G(1, 2), 3);
    world_start(w, 3);
    world_wait(w, world_caught_up);
    world_expect(w, 3, 10, 0, 0, 100, G(1, 2), 3);
    world_expect_below(w, 3, 10, 0, 0, 50, G(0, 1), 1, 1);
    world_expect_below(w, 3, 10, 0, 50, 10, G(0, 1), 2, 1);
    world_expect_below(w, 3, 10, 0, 60, 40, G(0, 1), 1, 1);
    world_free(w);
}
END_TEST

/* A dead writer's last version of generation 0 is on one store, and the others have been written again since. */
START_TEST(reconciles)
{
    struct world *w = world_new(3, 3);
    struct reconcile_req req = {.barrier = w->map->epoch, .ino = 10, .from_epoch = G(0, 2), .indexes = {(uint64_t[]){0}, 1}};
    struct answer a;

    write_at(w, (int[]){1, 2, 3, 0}, 10, 0, 3, G(0, 1), 1);
    write_at(w, (int[]){1, 0}, 10, 0, 2, G(0, 2), 2);
    write_at(w, (int[]){2, 3, 0}, 10, 0, 3, G(1, 3), 3);
    world_ask(w, 2, MSG_RECONCILE, &req, NULL, &a);
    ck_assert_int_eq(a.status, 0);
    answer_free(&a);
    for (int node = 1; node <= 3; node++) {
        world_expect(w, node, 10, 0, 0, 3, G(1, 3), 3);
        world_expect_below(w, node, 10, 0, 0, 2, G(0, 2), 2, 1);
        world_expect_below(w, node, 10, 0, 2, 1, G(0, 1), 1, 1);
    }
    world_free(w);
}
END_TEST

static void scrub_all(struct world *w, int node)
{
    struct scrub_req req = {.action = SCRUB_START};
    struct answer a;
    bool running = true;

    world_ask(w, node, MSG_SCRUB, &req, NULL, &a);
    answer_free(&a);
    req.action = SCRUB_REPORT;
    for (int i = 0; i < 100 && running; i++) {
        char text[2048];

        world_run(w, 500);
        world_ask(w, node, MSG_SCRUB, &req, NULL, &a);
        snprintf(text, sizeof text, "%.*s", (int)a.u.status.json.n, a.u.status.json.p);
        running = strstr(text, "\"running\":true") != NULL;
        answer_free(&a);
    }
    ck_assert(!running);
    world_run(w, 2000);
}

static bool gc_done(void *arg)
{
    struct world *w = arg;
    uint64_t last = w->leader.gc[w->leader.n_gc - 1].id;

    return w->leader.gc_done[1] == last && w->leader.gc_done[2] == last && w->leader.gc_done[3] == last;
}

static void gc(struct world *w, uint64_t epoch, uint64_t *kept, uint32_t n_kept)
{
    struct fake_leader *f = &w->leader;

    f->gc[f->n_gc] = (struct gc_item){.id = f->n_gc + 1, .ino = 10, .epoch = epoch, .reach = CHUNK_SIZE, .kept = {kept, n_kept}, .made = 4};
    f->n_gc++;
    world_wait(w, gc_done);
}

/* Snapshots end one after another, and the file is removed: what is left is what some snapshot sees. The scrub takes what
 * came back, and leaves the same. */
START_TEST(removed)
{
    struct world *w = world_new(4, 3);
    int all[] = {1, 2, 3, 0};

    for (uint32_t gen = 0; gen < 4; gen++)
        write_at(w, all, 10, 0, 40, G(gen, gen + 1), gen + 1);
    gc(w, 0, (uint64_t[]){1, 3, 4}, 3); /* snapshot 2 has ended */
    for (int node = 1; node <= 3; node++) {
        world_expect_below(w, node, 10, 0, 0, 40, G(0, 1), 1, 2); /* what only 2 saw is gone: then it is as 1 sees it */
        world_expect_below(w, node, 10, 0, 0, 40, G(2, 3), 3, 3);
        world_expect_below(w, node, 10, 0, 0, 40, G(3, 4), 4, 4);
        world_expect(w, node, 10, 0, 0, 40, G(3, 4), 4);
    }
    ck_assert_int_eq(world_write(w, 1, 10, 0, 0, 40, G(1, 2), 2, WRITE_REPAIR), 0);
    world_expect_below(w, 1, 10, 0, 0, 40, G(1, 2), 2, 2);
    memcpy(w->leader.kept, (uint64_t[]){1, 3, 4}, 24);
    w->leader.n_kept = 3;
    w->leader.made = 4;
    scrub_all(w, 1);
    world_expect_below(w, 1, 10, 0, 0, 40, G(0, 1), 1, 2);
    w->leader.unsure = true; /* who sees it is not known: all of it stays */
    w->leader.n_kept = 0;
    scrub_all(w, 1);
    world_expect_below(w, 1, 10, 0, 0, 40, G(2, 3), 3, 3);
    w->leader.unsure = false;
    w->leader.n_kept = 3;
    w->leader.dead_ino = 10; /* removed, but for snapshots */
    scrub_all(w, 1);
    world_expect_below(w, 1, 10, 0, 0, 40, G(2, 3), 3, 3);
    gc(w, UINT64_MAX, (uint64_t[]){1, 4}, 2); /* snapshot 3, and the file */
    for (int node = 1; node <= 3; node++) {
        world_expect_below(w, node, 10, 0, 0, 40, G(0, 1), 1, 3);
        world_expect_below(w, node, 10, 0, 0, 40, G(3, 4), 4, 4);
    }
    gc(w, UINT64_MAX, NULL, 0);
    for (int node = 1; node <= 3; node++) {
        world_expect_below(w, node, 10, 0, 0, 40, 0, 0, 1);
        world_expect_below(w, node, 10, 0, 0, 40, 0, 0, 4);
        world_expect(w, node, 10, 0, 0, 40, 0, 0);
    }
    world_free(w);
}
END_TEST

static int first_file(void *arg, const char *name)
{
    snprintf(arg, 200, "%s", name);
    return 1;
}

/* A block that only snapshots see rots, in the file of the newest or in its own: the scrub finds it, and others have it. */
START_TEST(rot_heals)
{
    struct world *w = world_new(5, 3);
    int all[] = {1, 2, 3, 0};

    write_at(w, all, 10, 0, 256, G(0, 1), 1);
    for (int node = 1; node <= 3; node++) /* marks: nothing is written over it */
        ck_assert_int_eq(world_write(w, node, 10, 0, 0, 200, G(1, 2), 2, WRITE_ZERO), 0);
    for (int i = 0; i < 16; i++) {
        char name[200] = "", path[300];

        snprintf(path, sizeof path, "d/data/%02x", i);
        if (vfs_list(env_vfs(sim_node_env(w->s[1])), path, first_file, name) < 0 || !name[0])
            continue;
        snprintf(path, sizeof path, "d/data/%02x/%s", i, name);
        ck_assert(sim_disk_flip(sim_node_disk(w->s[1]), path, 50 * 4096 + 5, 1));
    }
    w->leader.kept[0] = w->leader.n_kept = w->leader.made = 1;
    scrub_all(w, 1);
    world_run(w, 5000);
    ck_assert_uint_eq(w->leader.found, 1);
    world_expect_below(w, 1, 10, 0, 0, 256, G(0, 1), 1, 1);
    world_free(w);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("storage-older");
    TCase *t = tcase_create("all");
    SRunner *sr;
    int failed;

    log_set_sink(world_quiet, NULL);
    tcase_set_timeout(t, 60);
    tcase_add_test(t, newcomer);
    tcase_add_test(t, voter_returns);
    tcase_add_test(t, reconciles);
    tcase_add_test(t, removed);
    tcase_add_test(t, rot_heals);
    suite_add_tcase(s, t);
    sr = srunner_create(s);
    srunner_run_all(sr, CK_ENV);
    failed = srunner_ntests_failed(sr);
    srunner_free(sr);
    return failed && !getenv("CK_TAP_LOG_FILE_NAME");
}
