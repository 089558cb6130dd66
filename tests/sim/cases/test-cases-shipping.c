/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for the shipped log (PROTOCOL 17.6 and 17.7): the storage nodes can restore every change within five seconds, an idle
 * cluster writes nothing, and metadata that is behind them serves nothing. No backup is scheduled within the time of a case.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "common/env/vfs_tree.h"
#include "sim/checks/check_backups.h"
#include "sim/scene.h"

enum { HOUR_MS = 3600 * 1000, PROMISE_MS = 5000, NODES = 3 };

static void changer(struct actor *a)
{
    struct scene *s = a->arg;

    while (!s->ended && actor_ready(a)) {
        s->done += a_utimes(a, tc_client_root(a->cl->tc), ++s->n * NS_PER_S) == 0; /* It may fail while its session is replaced. */
        actor_sleep(a, 100 * NS_PER_MS);
    }
}

static void start(struct scene *s)
{
    s->backup_ms = HOUR_MS;
    ck_assert(scene_start(s, 1, NULL));
    actor_new(&s->c->clients[0], changer, s);
    scene_run(s, 3000);
}

static struct vfs *vfs_of(struct sim_node *node)
{
    return sim_disk_vfs(sim_node_disk(node));
}

static uint64_t applied(struct scene *s)
{
    ck_assert(cluster_leader(s->c));
    return meta_server_applied(cluster_leader(s->c)->server);
}

static bool status_has(struct scene *s, const char *text)
{
    char *doc;
    bool has;

    ck_assert(cluster_leader(s->c));
    doc = meta_server_status_json(cluster_leader(s->c)->server);
    has = strstr(doc, text) != NULL;
    free(doc);
    return has;
}

static uint64_t newest_backup(struct store *store)
{
    return backup_files_list(vfs_of(store->node), BACKUPS).items[0].index;
}

/* Stops the changes. Each node alone must then yield exactly the leader's state, even after a power failure. */
static void check_complete(struct scene *s, unsigned first, unsigned end)
{
    s->ended = true;
    scene_run(s, PROMISE_MS);
    ck_assert(status_has(s, "\"log_copies\":3,\"log_stale\":false"));
    for (unsigned i = first; i < end; i++) {
        store_kill(&s->c->stores[i]);
        sim_disk_power_loss(sim_node_disk(s->c->stores[i].node), SIM_LOSS_ALL);
        sim_disk_reopen(sim_node_disk(s->c->stores[i].node));
        ck_assert_uint_eq(backups_replay(&s->c->stores[i], false), applied(s));
    }
    ck_assert_msg(!s->c->failed, "seed %" PRIu64 ": %s", s->seed, s->c->why);
}

/* ---- shipping ---- */

static void fault(struct scene *s, unsigned kind)
{
    struct store *store = &s->c->stores[sim_below(sim_rng(s->c->s), NODES)];
    struct member *leader = cluster_leader(s->c);

    if (kind == 0) {
        sim_disk_crash_after(sim_node_disk(store->node), sim_below(sim_rng(s->c->s), 4));
        scene_run(s, 1200);
        if (store->server)
            store_kill(store);
        sim_disk_power_loss(sim_node_disk(store->node), SIM_LOSS_RANDOM);
        store_boot(store);
    } else if (kind == 1 && leader) {
        member_kill(leader);
        scene_run(s, 1000);
        member_boot(leader);
    } else if (leader) {
        sim_node_pause(leader->node, true);
        scene_run(s, 1500);
        sim_node_pause(leader->node, false);
    }
}

START_TEST(faults)
{
    for (uint64_t seed = 1; seed <= 3; seed++) {
        struct scene s = {.seed = seed};
        uint64_t backup;

        start(&s);
        backup = newest_backup(&s.c->stores[0]);
        sim_net_set(s.c->s, &(struct sim_net_options){.latency_ns = NS_PER_MS, .loss_ppm = 10000, .dup_ppm = 100000, .reorder_ppm = 50000,
                                                      .reorder_ns = 100 * NS_PER_MS});
        for (unsigned round = 0; round < 9; round++) {
            uint64_t owed = cluster_leader(s.c) ? applied(&s) : 0, until = sim_now(s.c->s) + PROMISE_MS * NS_PER_MS, reached = 0;

            fault(&s, round % 3);
            cluster_run_until(s.c, until);
            for (unsigned i = 0; i < NODES; i++)
                reached = MAX(reached, backups_replay(&s.c->stores[i], false));
            ck_assert_uint_ge(reached, owed);
            ck_assert(!cluster_leader(s.c) || !status_has(&s, "\"log_stale\":true"));
        }
        sim_net_set(s.c->s, &(struct sim_net_options){.latency_ns = NS_PER_MS});
        scene_run(&s, 2000);
        ck_assert_uint_eq(newest_backup(&s.c->stores[0]), backup); /* It is all the log's work. */
        check_complete(&s, 0, NODES);
        cluster_free(s.c);
    }
}
END_TEST

START_TEST(idle_disks)
{
    struct scene s = {0};
    uint64_t flushes, ops;

    start(&s);
    scene_run(&s, 5000); /* The node saves one more map meanwhile. */
    flushes = sim_disk_flushes(sim_node_disk(s.c->stores[0].node));
    scene_run(&s, 20000);
    ck_assert_uint_le(sim_disk_flushes(sim_node_disk(s.c->stores[0].node)) - flushes, 20); /* for 200 changes */
    s.ended = true;
    scene_run(&s, PROMISE_MS);
    ops = sim_disk_ops(sim_node_disk(s.c->stores[0].node));
    scene_run(&s, 60000);
    ck_assert_uint_eq(sim_disk_ops(sim_node_disk(s.c->stores[0].node)), ops);
}
END_TEST

/* A node that was away for longer than the Raft log reaches gets a backup. So does the node that stood in for it. */
START_TEST(gaps_are_bridged)
{
    struct scene s = {.stores = 4, .keep_entries = 30};

    start(&s);
    store_kill(&s.c->stores[0]);
    scene_run(&s, 10000);
    ck_assert(status_has(&s, "\"log_copies\":3"));
    ck_assert_uint_gt(backups_replay(&s.c->stores[3], false), applied(&s) - 20);
    meta_server_checkpoint(cluster_leader(s.c)->server);
    scene_run(&s, 1000);
    store_boot(&s.c->stores[0]);
    scene_run(&s, 5000);
    check_complete(&s, 0, NODES);
}
END_TEST

/* The pause after a failed transfer does not delay the backup for a new target. */
START_TEST(new_target_after_a_failure)
{
    struct scene s = {.stores = 5};

    start(&s);
    ck_assert_int_eq(vfs_write_text(vfs_of(s.c->stores[3].node), "store", BACKUP_DIR, ""), 0); /* A file is in the way. */
    store_kill(&s.c->stores[0]);
    scene_run(&s, 30000);
    ck_assert(status_has(&s, "the transfer to storage node 4 failed") && status_has(&s, "\"log_copies\":2"));
    store_kill(&s.c->stores[3]);
    scene_run(&s, 10000);
    check_complete(&s, 4, 5);
}
END_TEST

START_TEST(failed_writes)
{
    struct scene s = {0};

    start(&s);
    for (unsigned round = 0; round < 4; round++) {
        sim_disk_fail(sim_node_disk(s.c->stores[0].node), round % 2 ? SIM_DISK_WRITE : SIM_DISK_SYNC, 0, -TC_E_IO);
        scene_run(&s, 8000);
    }
    check_complete(&s, 0, NODES);
}
END_TEST

START_TEST(full_disks)
{
    struct scene s = {0};

    start(&s);
    for (unsigned i = 0; i < NODES; i++)
        sim_disk_set_limit(sim_node_disk(s.c->stores[i].node), sim_disk_used(sim_node_disk(s.c->stores[i].node)) * 21 / 20);
    scene_run(&s, 10000);
    ck_assert(status_has(&s, "\"log_copies\":0") && status_has(&s, "\"log_stale\":false"));
    scene_run(&s, 8000);
    ck_assert(status_has(&s, "\"code\":\"log_stale\""));
    for (unsigned i = 0; i < NODES; i++)
        sim_disk_set_limit(sim_node_disk(s.c->stores[i].node), 0);
    scene_run(&s, 8000);
    check_complete(&s, 0, NODES);
}
END_TEST

/* The log stays short, and the older backup can still be replayed to the end. */
START_TEST(pruning)
{
    struct scene s = {.backup_ms = 4000};
    struct log_segments segments;

    ck_assert(scene_start(&s, 1, NULL));
    actor_new(&s.c->clients[0], changer, &s);
    scene_run(&s, 40000);
    s.ended = true;
    scene_run(&s, PROMISE_MS);
    ck_assert_int_eq(log_segments_list(vfs_of(s.c->stores[0].node), SHIPPED, &segments), 0);
    ck_assert_uint_le(segments.n, 4);
    ck_assert_uint_eq(backups_replay(&s.c->stores[0], true), applied(&s));
    ck_assert_msg(!s.c->failed, "%s", s.c->why);
    free(segments.items);
}
END_TEST

/* ---- metadata that is behind ---- */

static void tree_copy(struct vfs *from, struct vfs *to, const char *path)
{
    struct vfs_names names = {0};
    struct vfs_file *f = NULL;
    struct buf *b = NULL;
    uint64_t size = 0;

    if (vfs_names(from, path, &names) == 0) {
        ck_assert_int_eq(vfs_make_dir(to, path), 0);
        for (size_t i = 0; i < names.n; i++) {
            char *child = tc_asprintf("%s/%s", path, names.list[i]);

            tree_copy(from, to, child);
            free(child);
        }
    } else {
        ck_assert_int_eq(backup_read_piece(from, path, 0, (uint32_t)vfs_tree_bytes(from, path) + 1, &b, &size), 0);
        ck_assert_int_eq(vfs_open(to, path, VFS_RDWR | VFS_CREATE, &f), 0);
        ck_assert(!b->len || vfs_pwrite(f, b->data, b->len, 0) == 0);
    }
    vfs_close(f);
    buf_unref(b);
    vfs_names_free(&names);
}

/* Restarts all metadata servers. Their directories are saved in the @images that are NULL, and replaced by the others. */
static void restart_all(struct scene *s, struct sim_disk *images[NODES])
{
    for (unsigned i = 0; i < NODES; i++)
        member_kill(&s->c->members[i]);
    for (unsigned i = 0; i < NODES; i++) {
        struct sim_disk *disk = sim_node_disk(s->c->members[i].node);

        sim_disk_reopen(disk);
        if (images[i]) {
            sim_disk_erase(disk);
            tree_copy(sim_disk_vfs(images[i]), sim_disk_vfs(disk), "meta");
            sim_disk_free(images[i]);
        } else {
            images[i] = sim_disk_new(1);
            tree_copy(sim_disk_vfs(disk), sim_disk_vfs(images[i]), "meta");
        }
        member_boot(&s->c->members[i]);
    }
}

/* The rolled-back cluster repeats the terms of the lost one. The nodes are @away_ms late. */
static void roll_back(struct scene *s, uint64_t away_ms)
{
    struct sim_disk *images[NODES] = {0};
    uint64_t done;

    start(s);
    restart_all(s, images);
    done = s->done;
    scene_run(s, 4000);
    ck_assert_uint_gt(s->done, done); /* An ordinary restart is no obstacle. */
    s->ended = true;
    scene_run(s, 2000);
    for (unsigned i = 0; i < NODES && away_ms; i++)
        store_kill(&s->c->stores[i]);
    s->c->restores++;
    restart_all(s, images);
    s->ended = false;
    s->done = 0;
    actor_new(&s->c->clients[0], changer, s);
    scene_run(s, away_ms);
    ck_assert(away_ms != 10000 || status_has(s, "\"history\":\"unverified\""));
    for (unsigned i = 0; i < NODES && away_ms; i++)
        store_boot(&s->c->stores[i]);
    scene_run(s, 5000);
    ck_assert_msg(!s->c->failed, "%s", s->c->why);
    ck_assert(status_has(s, "\"history\":\"outdated\""));
}

START_TEST(rolled_back)
{
    for (uint64_t away_ms = 0; away_ms <= 10000; away_ms += 10000) {
        struct scene s = {0};

        roll_back(&s, away_ms);
        member_kill(cluster_leader(s.c));
        scene_run(&s, 40000);
        ck_assert(status_has(&s, "\"history\":\"outdated\""));
        ck_assert_uint_eq(s.done, 0);
    }
}
END_TEST

/* The leader has given up waiting, and has overtaken the nodes' log with other entries. */
START_TEST(noticed_late)
{
    struct scene s = {0};
    uint64_t done;

    roll_back(&s, 50000);
    ck_assert_uint_gt(applied(&s), backups_replay(&s.c->stores[0], false));
    done = s.done;
    scene_run(&s, 5000);
    ck_assert_uint_eq(s.done, done);
}
END_TEST

/* A new leader does not wait for a node that has died together with the old one. */
START_TEST(failover_does_not_wait)
{
    struct scene s = {0};
    uint64_t done;

    start(&s);
    for (unsigned i = 0; i < NODES; i++)
        store_kill(&s.c->stores[i]);
    member_kill(cluster_leader(s.c));
    done = s.done;
    scene_run(&s, 1500);
    ck_assert_uint_gt(s.done, done + 1);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {faults, idle_disks, gaps_are_bridged, new_target_after_a_failure, failed_writes, full_disks, pruning,
                                  rolled_back, noticed_late, failover_does_not_wait};

    return cases_run("shipping", tests, ARRAY_SIZE(tests));
}
