/* SPDX-License-Identifier: Apache-2.0 */
/* Scripted cases for retiring replicas (PROTOCOL 6.12): lowering the replication factor, draining and removing a node. */
#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "common/env/vfs_tree.h"
#include "meta/nodes/fsm_replication.h"
#include "sim/scene.h"
#include "storage/chunks/chunk_store.h"

enum { SIZE = 128 << 10, BAD_BYTE = 5000, DROP_MS = 35000 };

static void creator(struct actor *a)
{
    static uint8_t data[SIZE];
    struct scene *s = a->arg;

    memset(data, 'a', sizeof data);
    if (!actor_ready(a) || make_file(a, LEN) || a_write(a, s->f, data, sizeof data, 0, false) || a_fsync(a, s->f))
        return;
    a_release(a, s->f, a->cl->kills);
    s->ended = true;
}

static void reader(struct actor *a)
{
    struct scene *s = a->arg;

    s->status = actor_ready(a) ? read_file(a, LEN) : -TC_E_IO;
    s->n = s->status == 0 && a->len == LEN ? a->data[BAD_BYTE] : 0;
    s->ended = true;
}

static void run_actor(struct scene *s, unsigned client, actor_fn *fn)
{
    s->ended = false;
    actor_new(&s->c->clients[client], fn, s);
    ck_assert(scene_wait(s, &s->ended, 10000));
}

static void start(struct scene *s)
{
    ck_assert(scene_start(s, 2, NULL));
    run_actor(s, 0, creator);
    for (unsigned i = 0; i < s->c->opt.n_store; i++)
        storage_server_checkpoint(s->c->stores[i].server);
    scene_run(s, 2000);
}

static void expect_file(struct scene *s)
{
    run_actor(s, 1, reader);
    ck_assert_int_eq(s->status, 0);
    ck_assert_uint_eq(s->n, 'a');
    ck_assert_msg(!s->c->failed, "%s", s->c->why);
    cluster_free(s->c);
}

static struct chunk_store_stats stats_of(struct store *store)
{
    struct chunk_store_stats stats;

    chunk_store_stats(storage_server_chunks(store->server), &stats);
    return stats;
}

static void corrupt(struct store *store)
{
    struct sim_disk *disk = sim_node_disk(store->node);
    unsigned flipped = 0;

    for (unsigned i = 0; i < 16; i++) {
        struct vfs_names names = {0};
        char path[300];
        int r;

        (void)snprintf(path, sizeof path, "store/data/%02x", i);
        r = vfs_names(sim_disk_vfs(disk), path, &names);
        for (size_t k = 0; r == 0 && k < names.n; k++) {
            (void)snprintf(path, sizeof path, "store/data/%02x/%s", i, names.list[k]);
            flipped += sim_disk_flip(disk, path, BAD_BYTE, 1);
        }
        vfs_names_free(&names);
    }
    ck_assert_uint_eq(flipped, 1);
}

static bool is_member(struct store *store, uint64_t ino)
{
    const struct map *map = storage_server_map(store->server);
    struct storage_status status;

    storage_server_status(store->server, &status);
    return map_is_voter(&map->pgs[map_pg_of(map, ino, 0)], status.store);
}

/* ---- lowering the replication factor ---- */

static void lower_to_one(struct scene *s)
{
    const struct replication one = {1, 1, 1};

    for (unsigned i = 0; i < 40; i++) {
        struct fsm *fsm = meta_server_fsm(cluster_leader(s->c)->server);

        if (replication_equal(fsm_replication(fsm), one) && !fsm_unconverted(fsm)) {
            scene_run(s, 1000); /* Everyone gets the map. */
            return;
        }
        cluster_say_replication(s->c, one);
        scene_run(s, 500);
    }
    ck_abort_msg("the replication factor has not changed");
}

/* Whichever node stays, it has repaired its copy by the time that the change is complete. */
START_TEST(fewer_replicas)
{
    for (unsigned bad = 0; bad < 3; bad++) {
        struct scene s = {0};

        start(&s);
        corrupt(&s.c->stores[bad]);
        lower_to_one(&s);
        for (unsigned i = 0; i < 3; i++) {
            if (!is_member(&s.c->stores[i], s.ino))
                store_kill(&s.c->stores[i]);
        }
        expect_file(&s);
    }
}
END_TEST

/* The node that stays would notice that its chunk has become corrupt. */
START_TEST(nothing_is_read_twice)
{
    struct scene s = {0};

    start(&s);
    lower_to_one(&s);
    for (unsigned i = 0; i < 3; i++)
        corrupt(&s.c->stores[i]);
    scene_run(&s, DROP_MS);
    for (unsigned i = 0; i < 3; i++) {
        ck_assert_uint_eq(stats_of(&s.c->stores[i]).chunks, is_member(&s.c->stores[i], s.ino));
        ck_assert_uint_eq(stats_of(&s.c->stores[i]).unreadable, 0);
        ck_assert_uint_eq(stats_of(&s.c->stores[i]).corrupt, 0);
        if (is_member(&s.c->stores[i], s.ino))
            corrupt(&s.c->stores[i]); /* This flips the bit back. */
    }
    expect_file(&s);
}
END_TEST

/* ---- draining ---- */

static bool status_has(struct scene *s, const char *text)
{
    char *doc = meta_server_status_json(cluster_leader(s->c)->server);
    bool has = strstr(doc, text) != NULL;

    free(doc);
    return has;
}

static bool is_removed(struct scene *s, struct store *store)
{
    cluster_say(s->c, store->id, STORE_REMOVE);
    scene_run(s, 300);
    return cluster_leader(s->c) && !cluster_store_of(s->c, store->id);
}

static void lose(struct scene *s, uint16_t type)
{
    s->holds[0] = (struct hold){.type = type, .kind = WIRE_REQUEST, .ns = UINT64_MAX, .times = UINT_MAX};
}

/* The drained node turns out to have the last intact copy. No leader lets it go until the others have that. */
START_TEST(drained_node_stays_until_it_is_empty)
{
    struct scene s = {.stores = 4};
    struct store *drained;

    start(&s);
    drained = &s.c->stores[is_member(&s.c->stores[0], s.ino) ? 0 : 1];
    lose(&s, MSG_VERIFY);
    cluster_say(s.c, drained->id, STORE_DRAIN);
    scene_run(&s, 3000);
    ck_assert(!cluster_store_holds(s.c, cluster_store_of(s.c, drained->id)));
    ck_assert(status_has(&s, "\"admin\":\"drain\",\"pgs\":1,"));
    ck_assert(!is_removed(&s, drained));

    for (unsigned i = 0; i < 4; i++) {
        storage_server_checkpoint(s.c->stores[i].server);
        scene_run(&s, 300);
        if (&s.c->stores[i] != drained)
            corrupt(&s.c->stores[i]);
    }
    lose(&s, MSG_WRITE);
    scene_run(&s, 15000);
    ck_assert(status_has(&s, "node_keeps_chunks"));
    member_kill(cluster_leader(s.c));
    for (unsigned i = 0; i < 20; i++)
        ck_assert(!is_removed(&s, drained));

    s.holds[0].times = 0;
    scene_run(&s, 25000);
    ck_assert_uint_eq(stats_of(drained).chunks, 0);
    ck_assert(status_has(&s, "\"admin\":\"drain\",\"pgs\":0,") && !status_has(&s, "node_keeps_chunks"));
    ck_assert(is_removed(&s, drained));
    expect_file(&s);
}
END_TEST

START_TEST(drain_does_not_wait_to_be_wanted_again)
{
    struct scene s = {.stores = 4};
    struct store *drained;

    start(&s);
    drained = &s.c->stores[is_member(&s.c->stores[0], s.ino) ? 0 : 1];
    cluster_say(s.c, drained->id, STORE_DRAIN);
    scene_run(&s, 3000);
    ck_assert_uint_eq(stats_of(drained).chunks, 0);
    ck_assert(is_removed(&s, drained));
    expect_file(&s);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {fewer_replicas, nothing_is_read_twice, drained_node_stays_until_it_is_empty,
                                  drain_does_not_wait_to_be_wanted_again};

    return cases_run("retire", tests, ARRAY_SIZE(tests));
}
