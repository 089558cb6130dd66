/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases in which storage nodes start without their disks, on the empty directory below the mount point (PROTOCOL 6.1). The cluster
 * must not replace a disk that it still needs, and all data must be available once the disks are mounted again.
 */
#include <stdio.h>
#include <string.h>

#include "common/wire/map.h"
#include "meta/fsm/fsm.h"
#include "sim/scene.h"

#define SMALL (UINT64_C(1) << 36) /* the system's disk; the others have 2^40 */

static void writer(struct actor *a)
{
    struct scene *s = a->arg;

    s->written = make_file(a, LEN) == 0 && a_fsync(a, s->f) == 0;
}

static void reader(struct actor *a)
{
    struct scene *s = a->arg;

    s->status = read_file(a, LEN);
    for (size_t i = 0; s->status == 0 && i < a->len; i++)
        s->n += a->data[i] == 'a';
    s->ended = true;
}

static bool start(struct scene *s, const uint64_t off[RULE_LAYERS])
{
    if (!scene_start(s, 2, off))
        return false;
    actor_new(&s->c->clients[0], writer, s);
    return scene_wait(s, &s->written, 5000) && cluster_run(s->c, sim_now(s->c->s) + 10 * NS_PER_S, cluster_placed);
}

static void restart(struct scene *s, unsigned i, bool mounted, uint64_t below)
{
    struct store *st = &s->c->stores[i];

    if (sim_node_alive(st->node))
        store_kill(st);
    sim_node_mount(st->node, mounted, below);
    store_boot(st);
}

/* Voters of one group that were replaced: at most. */
static unsigned replaced_most(struct scene *s)
{
    struct member *m = cluster_leader(s->c);
    struct fsm *f = m ? meta_server_fsm(m->server) : NULL;
    const struct map_pg *pg;
    unsigned most = 0;

    for (uint32_t i = 0; f && (pg = fsm_pg(f, i)); i++) {
        unsigned n = 0;

        for (unsigned v = 0; v < pg->n; v++)
            n += !fsm_store(f, pg->voters[v]) || fsm_store(f, pg->voters[v])->state == STORE_REPLACED;
        most = MAX(most, n);
    }
    return most;
}

static bool reads(struct scene *s)
{
    actor_new(&s->c->clients[1], reader, s);
    return scene_wait(s, &s->ended, 30000) && s->status == 0 && s->n == LEN;
}

/* All at once, as after a power cut; the places below are as large as the disks in every other run. */
static bool all_unmounted(struct scene *s, const uint64_t off[RULE_LAYERS])
{
    uint64_t before[3];

    for (uint64_t below = 0; below <= SMALL; below += SMALL) {
        if (!s->c && !start(s, off))
            return true;
        for (unsigned i = 0; i < 3; i++)
            before[i] = cluster_store_of(s->c, s->c->stores[i].id);
        for (unsigned i = 0; i < 3; i++)
            restart(s, i, false, below);
        scene_run(s, 10000);
        for (unsigned i = 0; i < 3; i++) {
            if (cluster_store_of(s->c, s->c->stores[i].id) != before[i])
                return true;
            restart(s, i, true, 0);
        }
        if (!cluster_run(s->c, sim_now(s->c->s) + 20 * NS_PER_S, cluster_placed))
            return true;
    }
    return !reads(s);
}

START_TEST(all_disks_unmounted)
{
    case_check(all_unmounted, NULL, false);
}
END_TEST

/* One of them, on a smaller disk: it waits for its own, or for an operator's word. */
static bool one_unmounted(struct scene *s, const uint64_t off[RULE_LAYERS])
{
    uint64_t before;

    if (!start(s, off))
        return true;
    before = cluster_store_of(s->c, s->c->stores[0].id);
    for (unsigned again = 0; again < 2; again++) {
        restart(s, 0, false, SMALL);
        scene_run(s, 10000);
        if (cluster_store_of(s->c, s->c->stores[0].id) != before)
            return true;
        if (again)
            break;
        restart(s, 0, true, 0);
        if (!cluster_run(s->c, sim_now(s->c->s) + 20 * NS_PER_S, cluster_placed) ||
            cluster_store_of(s->c, s->c->stores[0].id) != before)
            return true;
    }
    cluster_say(s->c, s->c->stores[0].id, STORE_REPLACE);
    scene_run(s, 1000);
    if (cluster_store_of(s->c, s->c->stores[0].id) != before) /* A disk may have been mounted just before the command. */
        return true;
    scene_run(s, 2000);
    if (cluster_store_of(s->c, s->c->stores[0].id) == before || !cluster_run(s->c, sim_now(s->c->s) + 60 * NS_PER_S, cluster_placed))
        return true;
    store_kill(&s->c->stores[1]);
    return !reads(s);
}

START_TEST(one_disk_unmounted)
{
    case_check(one_unmounted, NULL, false);
}
END_TEST

/* Its own disk is mounted while it waits: the path leads there now, and says how large that one is. That is no reason to let it in. */
static bool mounted_late(struct scene *s, const uint64_t off[RULE_LAYERS])
{
    uint64_t before;

    if (!start(s, off))
        return true;
    before = cluster_store_of(s->c, s->c->stores[0].id);
    restart(s, 0, false, SMALL);
    scene_run(s, 5000);
    sim_disk_set_limit(sim_node_disk(s->c->stores[0].node), 0);
    scene_run(s, 10000);
    return cluster_store_of(s->c, s->c->stores[0].id) != before;
}

START_TEST(disk_mounted_late)
{
    case_check(mounted_late, NULL, false);
}
END_TEST

/* Others have all its copies long before its disk comes: no reason to begin on the disk below. */
static bool one_of_five_unmounted(struct scene *s, const uint64_t off[RULE_LAYERS])
{
    s->stores = 5;
    return one_unmounted(s, off);
}

START_TEST(one_disk_unmounted_beside_spares)
{
    case_check(one_of_five_unmounted, NULL, false);
}
END_TEST

/* Two of five at the same moment, on places as large as their disks: nothing but groups that have both keeps them waiting. */
static bool two_unmounted(struct scene *s, const uint64_t off[RULE_LAYERS])
{
    uint64_t before[2];

    s->stores = 5;
    if (!start(s, off))
        return true;
    for (unsigned i = 0; i < 2; i++) {
        before[i] = cluster_store_of(s->c, s->c->stores[i].id);
        store_kill(&s->c->stores[i]);
    }
    for (unsigned i = 0; i < 2; i++)
        restart(s, i, false, 0);
    for (unsigned n = 0; n < 400; n++) {
        scene_run(s, 50);
        if (replaced_most(s) > 1)
            return true;
    }
    for (unsigned i = 0; i < 2; i++) {
        if (cluster_store_of(s->c, s->c->stores[i].id) != before[i])
            return true;
        restart(s, i, true, 0);
    }
    return !cluster_run(s->c, sim_now(s->c->s) + 60 * NS_PER_S, cluster_placed) || !reads(s);
}

START_TEST(two_disks_unmounted)
{
    case_check(two_unmounted, NULL, false);
}
END_TEST

static void cut_from_stores(struct scene *s, unsigned i, bool on)
{
    for (unsigned k = 0; k < 3; k++) {
        if (k == i)
            continue;
        sim_net_cut(s->c->s, s->c->stores[i].node, s->c->stores[k].node, on);
        sim_net_cut(s->c->s, s->c->stores[k].node, s->c->stores[i].node, on);
    }
}

/*
 * An operator believes that a disk is lost, which is not so. Before the newcomer is filled another disk is really lost: the one that was
 * replaced is needed, comes back, and is taken back by itself.
 */
static bool replaced_in_error(struct scene *s, const uint64_t off[RULE_LAYERS])
{
    uint64_t before;

    if (!start(s, off))
        return true;
    before = cluster_store_of(s->c, s->c->stores[0].id);
    restart(s, 0, false, SMALL);
    cut_from_stores(s, 0, true);
    for (unsigned n = 0; n < 100 && cluster_store_of(s->c, s->c->stores[0].id) == before; n++) {
        cluster_say(s->c, s->c->stores[0].id, STORE_REPLACE);
        scene_run(s, 100);
    }
    if (cluster_store_of(s->c, s->c->stores[0].id) == before)
        return true;
    scene_run(s, 1000);
    store_kill(&s->c->stores[1]);
    sim_disk_erase(sim_node_disk(s->c->stores[1].node));
    cut_from_stores(s, 0, false);
    scene_run(s, 3000);
    restart(s, 0, true, 0);
    for (unsigned n = 0; n < 100 && cluster_store_of(s->c, s->c->stores[0].id) != before; n++)
        scene_run(s, 100);
    if (cluster_store_of(s->c, s->c->stores[0].id) != before || !reads(s))
        return true;
    store_boot(&s->c->stores[1]);
    return !cluster_run(s->c, sim_now(s->c->s) + 60 * NS_PER_S, cluster_placed);
}

START_TEST(replaced_disk_is_taken_back)
{
    case_check(replaced_in_error, NULL, false);
}
END_TEST

/* ---- daemons at other addresses (tests/model/newcomers.c) ---- */

static struct store *start_twin(struct scene *s, uint32_t id)
{
    struct store *twin = store_new(s->c);

    twin->id = id;
    store_boot(twin);
    return twin;
}

/* The approved daemon has been stopped, and misses the whole time for which the node is back. */
START_TEST(an_approval_ends_when_the_node_returns)
{
    struct scene s = {};
    struct store *node, *twin;
    uint64_t before;

    ck_assert(start(&s, NULL));
    node = &s.c->stores[0];
    before = cluster_store_of(s.c, node->id);
    store_kill(node);
    twin = start_twin(&s, node->id);
    scene_run(&s, 10000);
    store_kill(twin);
    scene_run(&s, 100);
    cluster_say(s.c, node->id, STORE_REPLACE);
    scene_run(&s, 1000);
    store_boot(node);
    scene_run(&s, 30000);
    store_kill(node);
    scene_run(&s, 10000);
    store_boot(twin);
    scene_run(&s, 10000);
    ck_assert_uint_eq(cluster_store_of(s.c, node->id), before);
    cluster_say(s.c, node->id, STORE_REPLACE);
    scene_run(&s, 1000);
    ck_assert_uint_ne(cluster_store_of(s.c, node->id), before);
}
END_TEST

/* Two new daemons have the same ID, and the second asks before the registration of the first has been applied. */
START_TEST(simultaneous_daemons_do_not_replace_each_other)
{
    enum { ID = 9 };
    struct scene s = {};

    ck_assert(start(&s, NULL));
    for (unsigned i = 0; i < s.c->opt.n_meta; i++) {
        for (unsigned k = 0; k < s.c->opt.n_meta; k++)
            sim_net_lag(s.c->s, s.c->members[i].node, s.c->members[k].node, 20 * NS_PER_MS);
    }
    (void)start_twin(&s, ID);
    (void)start_twin(&s, ID);
    scene_run(&s, 10000);
    for (unsigned i = 3; i < 5; i++)
        ck_assert_msg(!s.c->stores[i].refused && s.c->stores[i].server, "daemon %u has been replaced", i);
    ck_assert_uint_ne(cluster_store_of(s.c, ID), 0);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {all_disks_unmounted, one_disk_unmounted, disk_mounted_late, one_disk_unmounted_beside_spares,
                                   two_disks_unmounted, replaced_disk_is_taken_back, an_approval_ends_when_the_node_returns,
                                   simultaneous_daemons_do_not_replace_each_other};

    return cases_run("mounts", tests, ARRAY_SIZE(tests));
}
