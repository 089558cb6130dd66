/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for the trash (PROTOCOL 14). Deleted files can be restored even after the deleting client has died and the leader has
 * changed.
 */
#include "sim/scene.h"
#include "sim/workload.h"

enum { FILES = 40 };

struct play {
    uint64_t root;
    int status;
    bool young; /* the tree is deleted right after it was written */
    bool removed, restored;
};

/* Makes a directory with files, and removes all of it. */
static void remover(struct actor *a)
{
    struct play *t = a->arg;
    uint64_t dir;

    if (!actor_ready(a))
        return;
    t->root = tc_client_root(a->cl->tc);
    t->status = tree_make(a, t->root, "d", FILES);
    dir = a->ino;
    if (!t->young)
        actor_sleep(a, 2 * NS_PER_S);
    if (t->status == 0)
        t->status = tree_remove(a, t->root, "d", dir, FILES);
    t->removed = true;
}

static void restorer(struct actor *a)
{
    struct play *t = a->arg;

    while (!t->removed)
        actor_sleep(a, 100 * NS_PER_MS);
    actor_sleep(a, 100 * NS_PER_MS); /* the case kills whom it wants to */
    if (!actor_ready(a))
        return;
    t->status = a_restore(a, t->root, "d", t->root, "d");
    if (t->status == 0)
        t->status = tree_check(a, t->root, "d", FILES);
    t->restored = true;
}

static void comes_back(bool behind, bool young)
{
    struct scene s = {.ttl_ms = 3000, .behind = behind, .trash = 1000};
    struct play t = {.young = young};

    ck_assert(scene_start(&s, 2, NULL));
    actor_new(&s.c->clients[0], remover, &t);
    actor_new(&s.c->clients[1], restorer, &t);
    ck_assert(scene_wait(&s, &t.removed, 60000));
    ck_assert_int_eq(t.status, 0);
    client_kill(&s.c->clients[0]);
    member_kill(cluster_leader(s.c));
    ck_assert(scene_wait(&s, &t.restored, 60000));
    ck_assert_int_eq(t.status, 0);
    ck_assert(!s.c->failed);
    cluster_free(s.c);
}

START_TEST(the_remover_and_the_leader_die)
{
    comes_back(false, false);
}
END_TEST

START_TEST(names_behind)
{
    comes_back(true, false);
}
END_TEST

START_TEST(a_young_tree)
{
    comes_back(false, true);
    comes_back(true, true);
}
END_TEST

/* One member was not there when the group began, so that began at a low level. When it has come, things are kept. */
START_TEST(a_member_came_late)
{
    struct scene s = {.c = cluster_new(&(struct cluster_options){.seed = 7, .n_meta = 3, .n_store = 3, .n_client = 2, .n = 3, .w = 2,
                                                                 .r = 2, .pg_count = 16, .ttl_ms = 3000, .trash = 1000})};
    struct play t = {0};

    for (int on = 1; on >= 0; on--) {
        for (int i = 0; i < 2; i++)
            sim_net_cut(s.c->s, s.c->members[2].node, s.c->members[i].node, on);
        ck_assert(!on || cluster_start(s.c));
        scene_run(&s, 8000);
        ck_assert(cluster_keeps_trash(s.c) == !on);
    }
    actor_new(&s.c->clients[0], remover, &t);
    actor_new(&s.c->clients[1], restorer, &t);
    ck_assert(scene_wait(&s, &t.restored, 60000));
    ck_assert_int_eq(t.status, 0);
    cluster_free(s.c);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {the_remover_and_the_leader_die, names_behind, a_young_tree, a_member_came_late};

    return cases_run("trash", tests, ARRAY_SIZE(tests));
}
