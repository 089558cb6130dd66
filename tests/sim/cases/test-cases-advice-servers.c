/* SPDX-License-Identifier: Apache-2.0 */
/* Follows the advice of `tercet status` for the metadata servers and their backups (see advice.h). */
#include <stdio.h>
#include <string.h>

#include "admin/query/storage_query.h"
#include "common/env/vfs_tree.h"
#include "sim/cases/advice.h"

static struct sim_disk *server_disk(const struct member *m)
{
    return sim_node_disk(m->node);
}

static void restart(struct member *m)
{
    if (m->server)
        member_kill(m);
    member_boot(m);
}

/* ---- the quorum ---- */

START_TEST(a_majority_stops)
{
    advice_start(0);
    member_kill(server_at(1));
    member_kill(server_at(2));
    allow_entries(3);
    FOLLOW(NO_QUORUM, "start metadata servers until a majority is running") {
        member_boot(server_at(1));
        member_boot(server_at(2));
    }
}
END_TEST

START_TEST(the_servers_cannot_reach_each_other)
{
    advice_start(0);
    for (uint32_t from = 1; from <= 3; from++) {
        for (uint32_t to = 1; to <= 3; to++)
            sim_net_cut(scene.c->s, server_at(from)->node, server_at(to)->node, from != to);
    }
    allow_entries(4);
    FOLLOW(NO_LEADER, "the network between them")
        sim_net_heal(scene.c->s);
}
END_TEST

static void restart_two_servers(bool mounted, uint64_t down_ms)
{
    for (uint32_t id = 1; id <= 2; id++) {
        member_kill(server_at(id));
        sim_node_mount(server_at(id)->node, mounted, 0);
    }
    run_ms(down_ms);
    for (uint32_t id = 1; id <= 2; id++)
        member_boot(server_at(id));
}

START_TEST(two_disks_are_not_mounted)
{
    advice_start(0);
    restart_two_servers(false, 3000);
    FOLLOW(SERVER_EMPTY, "mount the disks and restart those servers")
        restart_two_servers(true, 0);
}
END_TEST

/* They are back before the leader has stepped down, so they do not stay empty. */
START_TEST(the_leader_writes_to_bare_mount_points)
{
    advice_start(0);
    ck_assert(cluster_leader(scene.c)->id == 3 || tercet_meta(META_TRANSFER, 3));
    restart_two_servers(false, 0);
    FOLLOW(NO_LEADER, "mount the disks and restart those servers")
        restart_two_servers(true, 0);
}
END_TEST

/* ---- membership and versions ---- */

START_TEST(a_removed_server_is_added_again)
{
    struct member *m = NULL;

    advice_start(0);
    m = server_at(3);
    m->leaving = true;
    ck_assert(tercet_meta(META_REMOVE, 3));
    FOLLOW(TOO_FEW_SERVERS, "use `tercet meta add` and `tercet meta promote`") {
        FOLLOW(SERVER_NOT_MEMBER, "`tercet meta add 3`")
            ck_assert(tercet_meta(META_ADD, 3));
        FOLLOW(SERVER_STANDBY, "run `tercet meta promote 3`") {
            FOLLOW(AT_RISK, "run `tercet meta promote 3`")
                ck_assert(tercet_meta(META_PROMOTE, 3));
        }
    }
}
END_TEST

START_TEST(a_removed_server_is_restarted_and_added)
{
    advice_start(0);
    server_at(3)->leaving = true;
    ck_assert(tercet_meta(META_REMOVE, 3));
    run_ms(10000);
    restart(server_at(3));
    FOLLOW(SERVER_NOT_MEMBER, "`tercet meta add 3`") {
        ck_assert(tercet_meta(META_ADD, 3));
        FOLLOW(SERVER_STANDBY, "run `tercet meta promote 3`")
            ck_assert(tercet_meta(META_PROMOTE, 3));
    }
}
END_TEST

START_TEST(a_server_is_downgraded)
{
    struct member *m = NULL;

    advice_start(0);
    m = some_follower();
    member_kill(m);
    sim_disk_erase(server_disk(m));
    scene.c->opt.level = LEVEL_CLASSES;
    member_boot(m);
    FOLLOW(SERVER_OLD_VERSION, "upgrade it to the version that the other metadata servers run") {
        scene.c->opt.level = 0;
        restart(m);
    }
}
END_TEST

static void upgrade(struct member *m)
{
    scene.c->opt.level = 0;
    restart(m);
    run_ms(2000);
}

START_TEST(an_upgrade_is_completed)
{
    scene.level = LEVEL_CLASSES;
    advice_start(0);
    upgrade(server_at(1));
    upgrade(server_at(2));
    ck_assert(cluster_leader(scene.c)->id != 3 || tercet_meta(META_TRANSFER, 1));
    ck_assert(!tercet_meta(META_UPGRADE, 0));
    FOLLOW(SERVER_OLD_VERSION, "upgrade or start it")
        upgrade(server_at(3));
    FOLLOW(UPGRADE_PENDING, "run `tercet meta upgrade`")
        ck_assert(tercet_meta(META_UPGRADE, 0));
}
END_TEST

/* ---- one server ---- */

START_TEST(a_link_delays_the_log)
{
    struct sim_node *leader = NULL, *follower = NULL;

    advice_start(1);
    follower = some_follower()->node;
    leader = cluster_leader(scene.c)->node;
    actor_new(&scene.c->clients[0], toucher, &scene);
    sim_net_lag(scene.c->s, leader, follower, 20 * NS_PER_S);
    FOLLOW(SERVER_LAGGING, "between tcp://m")
        sim_net_lag(scene.c->s, leader, follower, 0);
}
END_TEST

START_TEST(a_disk_is_replaced)
{
    struct member *m = NULL;

    advice_start(0);
    m = some_follower();
    member_kill(m);
    sim_disk_erase(server_disk(m));
    member_boot(m);
    FOLLOW(SERVER_REBUILDING, "no action is needed") {}
}
END_TEST

static void make_long_links(struct actor *a)
{
    char target[4000] = "";

    memset(target, 'x', sizeof target - 1);
    for (unsigned i = 0; i < 200; i++) {
        char name[16];

        (void)snprintf(name, sizeof name, "%u", i);
        OK(a_symlink(a, INO_ROOT, name, target));
    }
}

/* The log is truncated after a checkpoint. */
static void outgrow_the_log(void)
{
    as_client(make_long_links, NULL);
    run_ms(12000);
}

START_TEST(a_disk_has_no_space_for_the_raft_snapshot)
{
    struct member *m = NULL;

    scene.keep_entries = 16;
    advice_start(1);
    m = some_follower();
    member_kill(m);
    outgrow_the_log();
    member_boot(m);
    sim_disk_set_limit(server_disk(m), 256 * MIB);
    sim_disk_others_take(server_disk(m), (256 * MIB) - sim_disk_used(server_disk(m)) - (MIB / 4));
    FOLLOW(SERVER_REBUILD_FAILED, "free up space on the filesystem that holds its data directory")
        sim_disk_others(server_disk(m), false);
}
END_TEST

static void corrupt_database(struct member *m)
{
    const char *name = NULL;
    unsigned flipped = 0;

    for (uint32_t i = 0; (name = sim_disk_peek_name(server_disk(m), "meta", i)); i++) {
        char path[64];

        (void)snprintf(path, sizeof path, "meta/%s/kv", name);
        flipped += strncmp(name, "kv-", 3) == 0 && sim_disk_flip(server_disk(m), path, 100, 1);
    }
    ck_assert_uint_gt(flipped, 0);
}

static int clean_main(struct fiber *f, void *arg)
{
    const struct member *m = arg;
    const char *endpoint = m->endpoint;
    struct scrub_status report = {0};
    struct storage_query q;
    int r = -TC_E_NOENT;

    if (storage_query_open(f, configured_servers(), &q))
        storage_query_scrub(&q, &endpoint, &(uint64_t){0}, 1, &(struct scrub_req){.action = SCRUB_CLEAN}, DATA_TIMEOUT_MS, &report, &r);
    status_fini(&report);
    storage_query_fini(&q);
    return r;
}

START_TEST(a_database_is_corrupt_while_the_others_are_down)
{
    scene.keep_entries = 16;
    advice_start(1);
    outgrow_the_log();
    member_kill(server_at(1));
    member_kill(server_at(2));
    member_kill(server_at(3));
    corrupt_database(server_at(3));
    member_boot(server_at(3));
    allow_entries(5);
    FOLLOW(SERVER_FAILED, "keep it running, because it still votes") {
        member_boot(server_at(1));
        member_boot(server_at(2));
        AWAIT(!status_shows(PROBLEM_SERVER_FAILED));
        FOLLOW(SERVER_QUARANTINE, "delete the files with `tercet clean member 3`")
            run_command(clean_main, server_at(3));
    }
}
END_TEST

/* ---- space ---- */

static void fill_all_disks(bool full)
{
    for (uint32_t id = 1; id <= 3; id++)
        sim_disk_others(server_disk(server_at(id)), full);
}

START_TEST(other_data_fills_all_disks)
{
    scene.faults = FAULT_FULL;
    advice_start(1);
    fill_all_disks(true);
    FOLLOW(METADATA_FULL, "free up space on those disks")
        fill_all_disks(false);
    (void)file_create("file", 1);
}
END_TEST

START_TEST(other_data_nearly_fills_a_disk)
{
    struct sim_disk *disk = NULL;

    advice_start(0);
    disk = server_disk(some_follower());
    sim_disk_set_limit(disk, 4096 * MIB);
    sim_disk_others_take(disk, 3800 * MIB);
    FOLLOW(SERVER_NEARLY_FULL, "free up space on the filesystem that holds its data directory")
        sim_disk_others(disk, false);
}
END_TEST

/* A file in place of the directory keeps a daemon from reserving space. */
static void block_reserve(struct sim_disk *disk, const char *dir)
{
    struct vfs_file *f = NULL;

    sim_disk_reopen(disk);
    OK(vfs_tree_remove(sim_disk_vfs(disk), dir));
    OK(vfs_open(sim_disk_vfs(disk), dir, VFS_RDWR | VFS_CREATE, &f));
    vfs_close(f);
}

START_TEST(no_space_can_be_reserved)
{
    scene.faults = FAULT_FULL;
    advice_start(0);
    member_kill(server_at(1));
    store_kill(node_at(1));
    block_reserve(server_disk(server_at(1)), "meta/ballast");
    block_reserve(node_disk(1), "store/ballast");
    member_boot(server_at(1));
    store_boot(node_at(1));
    allow_entries(2);
    FOLLOW(SERVER_RESERVE_SPENT, "check that it can write to `ballast` there") {
        FOLLOW(NODE_RESERVE_SPENT, "check that it can write to `ballast` there")
            OK(vfs_unlink(sim_disk_vfs(node_disk(1)), "store/ballast"));
        OK(vfs_unlink(sim_disk_vfs(server_disk(server_at(1))), "meta/ballast"));
    }
}
END_TEST

/* ---- backups ---- */

static void run_all_nodes(bool on)
{
    for (uint32_t node = 1; node <= 3; node++)
        (on ? store_boot : store_kill)(node_at(node));
}

START_TEST(the_servers_restart_without_the_nodes)
{
    scene.backup_ms = 3600000;
    advice_start(0);
    run_all_nodes(false);
    for (uint32_t id = 1; id <= 3; id++)
        member_kill(server_at(id));
    for (uint32_t id = 1; id <= 3; id++)
        member_boot(server_at(id));
    FOLLOW(METADATA_UNVERIFIED, "start the storage nodes")
        run_all_nodes(true);
}
END_TEST

static void fill_all_nodes(bool full)
{
    for (uint32_t node = 1; node <= 3; node++) {
        sim_disk_set_limit(node_disk(node), 256 * MIB);
        sim_disk_others(node_disk(node), full);
    }
}

START_TEST(the_nodes_have_no_space_for_backups)
{
    scene.backup_ms = 5000;
    advice_start(1);
    AWAIT(status_now()->leader->backup.copies == 3);
    fill_all_nodes(true);
    as_client(make_long_links, NULL);
    allow_entries(3);
    FOLLOW(BACKUP_STALE, "remove any other data from it") {
        FOLLOW(LOG_STALE, "remove any other data from it")
            fill_all_nodes(false);
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        a_majority_stops, the_servers_cannot_reach_each_other, two_disks_are_not_mounted, the_leader_writes_to_bare_mount_points,
        a_removed_server_is_added_again, a_removed_server_is_restarted_and_added, a_server_is_downgraded, an_upgrade_is_completed,
        a_link_delays_the_log, a_disk_is_replaced, a_disk_has_no_space_for_the_raft_snapshot,
        a_database_is_corrupt_while_the_others_are_down, other_data_fills_all_disks, other_data_nearly_fills_a_disk,
        no_space_can_be_reserved, the_servers_restart_without_the_nodes, the_nodes_have_no_space_for_backups,
    };

    return cases_run("advice-servers", tests, ARRAY_SIZE(tests));
}
