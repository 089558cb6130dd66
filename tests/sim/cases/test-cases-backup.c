/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for metadata backups (PROTOCOL 17): they stay intact under faults, an idle cluster takes none, and they never fill a
 * disk. The database is made large enough for a backup to have several pieces.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "common/env/vfs_tree.h"
#include "common/store/dump_file.h"
#include "common/wire/map.h"
#include "meta/fsm/fsm.h"
#include "sim/checks/check_backups.h"
#include "sim/keyring.h"
#include "sim/nemesis.h"
#include "sim/scene.h"

enum { INTERVAL_MS = 1000, LINKS = 80, TARGET_BYTES = 4000, FILE_BYTES = 128 << 10 };

static void filler(struct actor *a)
{
    struct scene *s = a->arg;
    char name[16], target[TARGET_BYTES + 1] = "";

    memset(target, 't', TARGET_BYTES);
    for (unsigned i = 0; i < LINKS; i++) {
        (void)snprintf(name, sizeof name, "link%u", i);
        if (!actor_ready(a) || a_symlink(a, tc_client_root(a->cl->tc), name, target))
            return;
    }
    s->ended = true;
}

static void changer(struct actor *a)
{
    struct scene *s = a->arg;

    while (!s->ended && actor_ready(a)) {
        (void)a_utimes(a, tc_client_root(a->cl->tc), ++s->n * NS_PER_S); /* It may fail while its session is replaced. */
        actor_sleep(a, 200 * NS_PER_MS);
    }
}

static void start(struct scene *s)
{
    s->backup_ms = INTERVAL_MS;
    ck_assert(scene_start(s, 1, NULL));
    actor_new(&s->c->clients[0], filler, s);
    ck_assert(scene_wait(s, &s->ended, 20000));
    s->ended = false;
}

static struct vfs *vfs_of(struct store *store)
{
    return sim_disk_vfs(sim_node_disk(store->node));
}

/* The backups on the node's disk, after checking that every file with a final name is intact. */
static struct backup_list intact(struct store *store)
{
    struct vfs_names names = {0};
    int r = vfs_names(vfs_of(store), BACKUPS, &names);

    ck_assert(r == 0 || r == -TC_E_NOENT);
    ck_assert_uint_le(names.n, BACKUP_GENERATIONS + 2); /* with the partial file, and one that a crash kept from being deleted */
    for (size_t i = 0; i < names.n; i++) {
        if (strcmp(names.list[i], BACKUP_PARTIAL) != 0)
            ck_assert_int_eq(backup_verify(vfs_of(store), names.list[i]), 0);
    }
    vfs_names_free(&names);
    return backup_files_list(vfs_of(store), BACKUPS);
}

static bool is_current(struct scene *s, unsigned store)
{
    struct backup_list list = intact(&s->c->stores[store]);

    ck_assert(cluster_leader(s->c));
    return list.n > 0 && list.items[0].index == meta_server_applied(cluster_leader(s->c)->server);
}

static bool status_has(struct scene *s, const char *text)
{
    char *doc = meta_server_status_json(cluster_leader(s->c)->server);
    bool has = strstr(doc, text) != NULL;

    free(doc);
    return has;
}

static bool is_receiving(struct store *store)
{
    return vfs_has_name(vfs_of(store), BACKUPS, BACKUP_PARTIAL) > 0;
}

/* Waits until @store is in the middle of a backup. */
static void await_transfer(struct scene *s, struct store *store)
{
    for (unsigned ms = 0; ms < 60000 && !is_receiving(store); ms++)
        scene_run(s, 1);
    ck_assert(is_receiving(store));
}

/* ---- faults ---- */

static void cut_power(struct scene *s, struct store *store)
{
    sim_disk_crash_after(sim_node_disk(store->node), sim_below(sim_rng(s->c->s), 10));
    scene_run(s, 300);
    if (store->server)
        store_kill(store);
    sim_disk_power_loss(sim_node_disk(store->node), SIM_LOSS_RANDOM);
    store_boot(store);
}

static void replace_leader(struct scene *s, bool pause)
{
    struct member *m = cluster_leader(s->c);

    if (!m)
        return;
    if (pause)
        sim_node_pause(m->node, true);
    else
        member_kill(m);
    scene_run(s, 4000);
    if (pause)
        sim_node_pause(m->node, false); /* It goes on sending its older backup. */
    else
        member_boot(m);
}

static void survive_faults(uint64_t seed)
{
    struct scene s = {.seed = seed};

    start(&s);
    actor_new(&s.c->clients[0], changer, &s);
    scene_run(&s, 6000);
    sim_net_set(s.c->s, &(struct sim_net_options){.latency_ns = NS_PER_MS, .loss_ppm = 20000, .dup_ppm = 100000, .reorder_ppm = 50000,
                                                  .reorder_ns = 100 * NS_PER_MS});
    for (unsigned round = 0; round < 12; round++) {
        struct store *store = &s.c->stores[sim_below(sim_rng(s.c->s), 3)];
        struct backup_list before, after;

        await_transfer(&s, store);
        before = intact(store);
        if (round % 3 < 2)
            cut_power(&s, store);
        else
            replace_leader(&s, round % 2);
        after = intact(store);
        ck_assert_uint_eq(after.n, BACKUP_GENERATIONS);
        ck_assert(!backup_is_newer(&before.items[0], &after.items[0]));
    }
    s.ended = true;
    sim_net_set(s.c->s, &(struct sim_net_options){.latency_ns = NS_PER_MS});
    scene_run(&s, 15000);
    ck_assert_msg(!s.c->failed, "seed %" PRIu64 ": %s", seed, s.c->why);
    ck_assert(is_current(&s, 0) && is_current(&s, 1) && is_current(&s, 2));
    ck_assert_uint_gt(intact(&s.c->stores[0]).items[0].bytes, BACKUP_PIECE_BYTES);
    cluster_free(s.c);
}

START_TEST(faults)
{
    for (uint64_t seed = 1; seed <= 4; seed++)
        survive_faults(seed);
}
END_TEST

/* ---- when, and where to ---- */

static uint64_t count_pieces(void *arg, struct sim_node *from TC_UNUSED, struct sim_node *to TC_UNUSED, struct buf *head)
{
    struct wire_header h;

    if (wire_peek_header(slice_of(head->data, head->len), &h) && h.type == MSG_BACKUP_PUT)
        ((struct scene *)arg)->done++;
    return 0;
}

START_TEST(idle)
{
    struct scene s = {.stores = 4};

    start(&s);
    scene_run(&s, 5000);
    ck_assert(is_current(&s, 0) && is_current(&s, 1) && is_current(&s, 2));
    ck_assert_uint_eq(intact(&s.c->stores[3]).n, 0);
    sim_net_set_late(s.c->s, count_pieces, &s);
    scene_run(&s, 30000);
    ck_assert_uint_eq(s.done, 0);
    ck_assert(status_has(&s, "\"copies\":3") && status_has(&s, "\"stale\":false"));

    store_kill(&s.c->stores[0]);
    scene_run(&s, 20000);
    ck_assert_uint_gt(s.done, 0);
    ck_assert(is_current(&s, 3));
}
END_TEST

START_TEST(keys_do_not_wait)
{
    struct scene s = {.backup_ms = 60000, .keys = true};

    ck_assert(scene_start(&s, 0, NULL));
    scene_run(&s, 40000);
    ck_assert_uint_eq(intact(&s.c->stores[0]).n, 1);
    ck_assert(status_has(&s, "\"stale\":false"));
    cluster_say_key(s.c, &(struct key_admin_req){.op = KEY_ADD, .name = wire_str_of("laptop")});
    scene_run(&s, 15000);
    ck_assert_uint_eq(intact(&s.c->stores[0]).n, 2);
    ck_assert(is_current(&s, 0));
}
END_TEST

START_TEST(keys_survive_a_failover)
{
    struct scene s = {.backup_ms = 60000, .keys = true};
    uint64_t before;

    ck_assert(scene_start(&s, 0, NULL));
    for (unsigned i = 0; i < 120 && intact(&s.c->stores[0]).n < BACKUP_GENERATIONS; i++)
        scene_run(&s, 1000);
    before = intact(&s.c->stores[0]).items[0].index;
    cluster_say_key(s.c, &(struct key_admin_req){.op = KEY_ADD, .name = wire_str_of("laptop")});
    scene_run(&s, 3000);
    ck_assert_uint_eq(intact(&s.c->stores[0]).items[0].index, before); /* The leader still pauses after that backup. */
    member_kill(cluster_leader(s.c));
    scene_run(&s, 20000);
    ck_assert_uint_gt(intact(&s.c->stores[0]).items[0].index, before);
}
END_TEST

START_TEST(frequent_restarts)
{
    struct scene s = {.backup_ms = 60000};

    ck_assert(scene_start(&s, 0, NULL));
    for (unsigned round = 0; round < 3; round++) {
        for (unsigned i = 0; i < 3; i++) {
            member_kill(&s.c->members[i]);
            member_boot(&s.c->members[i]);
        }
        scene_run(&s, 45000);
    }
    ck_assert_uint_eq(intact(&s.c->stores[0]).n, BACKUP_GENERATIONS); /* The first was taken when the cluster was formatted. */
}
END_TEST

START_TEST(old_feature_level)
{
    struct scene s = {.level = LEVEL_RECOVER};

    start(&s);
    scene_run(&s, 5000);
    ck_assert(is_current(&s, 0));
    ck_assert_uint_eq(fsm_level(meta_server_fsm(cluster_leader(s.c)->server)), LEVEL_RECOVER);
}
END_TEST

START_TEST(corrupt_copy)
{
    struct scene s = {.faults = FAULT_ROT}; /* This makes the nodes scrub every two seconds. */
    struct backup_list list;
    char *path;

    start(&s);
    scene_run(&s, 5000);
    list = intact(&s.c->stores[1]);
    path = backup_path(BACKUPS, &list.items[0]);
    ck_assert(sim_disk_flip(sim_node_disk(s.c->stores[1].node), path, list.items[0].bytes / 2, 1));
    ck_assert_int_eq(backup_verify(vfs_of(&s.c->stores[1]), strrchr(path, '/') + 1), -TC_E_DAMAGED);
    free(path);
    scene_run(&s, 15000);
    ck_assert(is_current(&s, 1));
}
END_TEST

START_TEST(corrupt_on_arrival)
{
    struct scene s = {0};
    struct store *store;

    start(&s);
    store = &s.c->stores[0];
    actor_new(&s.c->clients[0], changer, &s);
    scene_run(&s, 5000);
    for (unsigned ms = 0; !sim_disk_flip(sim_node_disk(store->node), BACKUPS "/" BACKUP_PARTIAL, BACKUP_PIECE_BYTES / 2, 1); ms++) {
        ck_assert_uint_lt(ms, 60000);
        scene_run(&s, 1);
    }
    scene_run(&s, 500);
    ck_assert_uint_eq(intact(store).n, BACKUP_GENERATIONS);
    s.ended = true;
    scene_run(&s, 15000);
    ck_assert(is_current(&s, 0));
}
END_TEST

/* A node that is short of space gives up its older backup only for a newer one that is intact. */
START_TEST(making_space_keeps_an_intact_one)
{
    struct scene s = {0};

    start(&s);
    actor_new(&s.c->clients[0], changer, &s);
    scene_run(&s, 5000);
    for (unsigned corrupt = 0; corrupt < 2; corrupt++) {
        struct store *store = &s.c->stores[corrupt];
        struct backup_list before = intact(store);
        char *newest = backup_path(BACKUPS, &before.items[0]);

        ck_assert_uint_eq(before.n, BACKUP_GENERATIONS);
        ck_assert(sim_disk_flip(sim_node_disk(store->node), newest, before.items[0].bytes / 2, (uint8_t)corrupt));
        ck_assert_int_eq(backup_files_keep_one(vfs_of(store), BACKUPS), 0);
        ck_assert_uint_eq(intact(store).n, 1);
        ck_assert_uint_eq(intact(store).items[0].index, before.items[corrupt].index);
        free(newest);
    }
}
END_TEST

START_TEST(nearly_full)
{
    struct scene s = {0};
    struct backup_list before;

    start(&s);
    actor_new(&s.c->clients[0], changer, &s);
    scene_run(&s, 5000);
    for (unsigned i = 0; i < 3; i++)
        sim_disk_set_limit(sim_node_disk(s.c->stores[i].node), sim_disk_used(sim_node_disk(s.c->stores[i].node)) * 21 / 20);
    scene_run(&s, 3000);
    before = intact(&s.c->stores[0]);
    scene_run(&s, 5000);
    ck_assert_uint_eq(intact(&s.c->stores[0]).n, BACKUP_GENERATIONS);
    ck_assert_uint_eq(intact(&s.c->stores[0]).items[0].index, before.items[0].index);
    ck_assert(!is_receiving(&s.c->stores[0]));
    ck_assert(status_has(&s, "\"stale\":true") && status_has(&s, "has not been backed up since"));

    for (unsigned i = 0; i < 3; i++)
        sim_disk_set_limit(sim_node_disk(s.c->stores[i].node), 0);
    s.ended = true;
    scene_run(&s, 8000);
    ck_assert(is_current(&s, 0) && status_has(&s, "\"stale\":false"));
}
END_TEST

/* ---- snapshots (17.5) ---- */

static void snapshot_holds_a_deleted_file(struct actor *a)
{
    static uint8_t data[FILE_BYTES];
    struct scene *s = a->arg;
    uint64_t root;

    memset(data, 'a', sizeof data);
    if (make_file(a, LEN) || a_write(a, s->f, data, sizeof data, 0, false) || a_fsync(a, s->f))
        return;
    a_release(a, s->f, a->cl->kills);
    root = tc_client_root(a->cl->tc);
    s->ended = a_snapshot(a, root, "s") == 0 && a_unlink(a, root, "f", false) == 0;
}

static void snapshot_remover(struct actor *a)
{
    ((struct scene *)a->arg)->replaced = actor_ready(a) && a_snapshot_remove(a, tc_client_root(a->cl->tc), "s") == 0;
}

static uint64_t used(struct store *store)
{
    struct storage_status status;

    storage_server_status(store->server, &status);
    return status.used;
}

START_TEST(trims_wait_for_the_map)
{
    struct scene s = {0};
    struct store *slow;

    ck_assert(scene_start(&s, 1, NULL));
    slow = &s.c->stores[0];
    actor_new(&s.c->clients[0], snapshot_holds_a_deleted_file, &s);
    ck_assert(scene_wait(&s, &s.ended, 20000));
    scene_run(&s, 5000);
    s.holds[0] = (struct hold){MSG_MAP_GET, WIRE_REPLY, slow->node, UINT64_MAX, UINT32_MAX};
    actor_new(&s.c->clients[0], snapshot_remover, &s);
    ck_assert(scene_wait(&s, &s.replaced, 20000));
    scene_run(&s, 10000);
    ck_assert_uint_eq(used(&s.c->stores[1]), 0);
    ck_assert_uint_eq(used(slow), FILE_BYTES);

    s.holds[0].times = 0;
    scene_run(&s, 5000);
    ck_assert_uint_eq(used(slow), 0);
    ck_assert(storage_server_map(slow->server)->snapshots.made > 0 && storage_server_map(slow->server)->snapshots.live.n == 0);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {faults, idle, keys_do_not_wait, keys_survive_a_failover, frequent_restarts, old_feature_level,
                                  corrupt_copy, corrupt_on_arrival, making_space_keeps_an_intact_one, nearly_full, trims_wait_for_the_map};

    return cases_run("backup", tests, ARRAY_SIZE(tests));
}
