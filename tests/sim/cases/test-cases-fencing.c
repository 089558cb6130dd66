/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for evictions (PROTOCOL 2.11), for data that was buffered under a lost lock (9.3), and for fence=mount (9.8).
 *
 * The old client has synced 'a' to three files and has locked two of them. It then writes 'b', which must not appear after the fence.
 */
#include <string.h>
#include <sys/stat.h>

#include "client/inodes/inodes.h"
#include "common/host/takeover_memory.h"
#include "meta/fsm/fsm.h"
#include "sim/cases/lost_data.h"
#include "sim/nemesis.h"
#include "sim/scene.h"

enum { OLD, NEW };
enum { WANTED, LOCKED, PLAIN, FILES }; /* The new client takes only the lock of the first. */
enum { LATE_MS = 25000 };

static const char *const names[FILES] = {"wanted", "locked", "plain"};
static const struct file_lock exclusive = {.owner = 1, .end = LOCK_END, .type = LOCK_EXCLUSIVE};

static struct scene s;
static struct {
    uint64_t session, inos[FILES], handles[FILES];
    struct tc_file *second; /* another descriptor of WANTED */
    char seen[FILES + 1];   /* the last byte of each file, or '-' if it is empty */
    actor_fn *step;
    uint32_t faults;
} it;

/* ---- the clients ---- */

static struct tc_client *old_client(void)
{
    return s.c->clients[OLD].tc;
}

static struct tc_file *file(unsigned k)
{
    return tc_file_of(old_client(), it.handles[k]);
}

static int fill(struct actor *a, struct tc_file *f, char byte)
{
    char data[LEN];

    memset(data, byte, sizeof data);
    return a_write(a, f, data, sizeof data, 0, false);
}

static void prepare(struct actor *a)
{
    for (unsigned k = 0; k < FILES; k++) {
        struct tc_file *f;

        ck_assert_int_eq(a_make(a, INO_ROOT, names[k], S_IFREG | 0644, true), 0);
        it.inos[k] = a->ino;
        ck_assert_int_eq(a_open(a, a->ino, TC_OPEN_READ | TC_OPEN_WRITE, &f), 0);
        it.handles[k] = tc_file_number(a->cl->tc, f, 0);
        ck_assert_int_eq(k == PLAIN ? 0 : a_lock(a, f, &exclusive, 0), 0);
        ck_assert_int_eq(fill(a, f, 'a'), 0);
        ck_assert_int_eq(a_fsync(a, f), 0);
    }
    ck_assert_int_eq(a_open(a, it.inos[WANTED], TC_OPEN_WRITE, &it.second), 0);
}

static void write_all(struct actor *a)
{
    for (unsigned k = 0; k < FILES; k++)
        ck_assert_int_eq(fill(a, file(k), 'b'), 0);
}

static void write_and_sync_all(struct actor *a)
{
    write_all(a);
    for (unsigned k = 0; k < FILES; k++)
        ck_assert_int_eq(a_fsync(a, file(k)), 0);
}

static void truncate_all(struct actor *a)
{
    for (unsigned k = 0; k < FILES; k++)
        ck_assert_int_eq(a_truncate(a, it.inos[k], 0), 0);
}

static void unlock_all(struct actor *a)
{
    for (unsigned k = 0; k < PLAIN; k++)
        ck_assert_int_eq(a_lock(a, file(k), &(struct file_lock){.owner = 1, .end = LOCK_END, .type = LOCK_UNLOCK}, 0), 0);
}

static void written_back(void *arg TC_UNUSED, int status, size_t len TC_UNUSED, uint64_t off TC_UNUSED)
{
    ck_assert_int_eq(status, 0);
}

/* The kernel writes a mapped page back and closes the files, as it does when the process is killed. */
static void store_and_exit(struct actor *a)
{
    char data[LEN];
    struct buf *page = buf_copy(memset(data, 'b', sizeof data), sizeof data);

    (void)tc_write_mapped(a->cl->tc, it.inos[WANTED], page, 0, LEN, 0, written_back, NULL);
    buf_unref(page);
    tc_release(a->cl->tc, it.second);
    tc_release(a->cl->tc, file(WANTED));
}

static void unlink_plain(struct actor *a)
{
    s.status = a_unlink(a, INO_ROOT, names[PLAIN], false);
}

static void second_descriptor_fails(struct actor *a)
{
    ck_assert_int_eq(fill(a, it.second, 'c'), -TC_E_IO);
}

static void everything_fails(struct actor *a)
{
    for (unsigned k = 0; k < FILES; k++) {
        ck_assert_int_eq(fill(a, file(k), 'c'), -TC_E_IO);
        ck_assert_int_eq(a_truncate(a, it.inos[k], 1), -TC_E_ROFS);
    }
    ck_assert_int_eq(a_make(a, INO_ROOT, "late", S_IFDIR | 0755, true), -TC_E_ROFS);
}

static void take_lock(struct actor *a)
{
    struct tc_file *f;

    ck_assert_int_eq(a_open(a, it.inos[WANTED], TC_OPEN_WRITE, &f), 0);
    ck_assert_int_eq(a_lock(a, f, &exclusive, 20 * NS_PER_S), 0);
}

static void read_all(struct actor *a)
{
    for (unsigned k = 0; k < FILES; k++) {
        struct tc_file *f;

        ck_assert_int_eq(a_lookup(a, INO_ROOT, names[k]), 0);
        ck_assert_int_eq(a_open(a, a->ino, TC_OPEN_READ, &f), 0);
        ck_assert_int_eq(a_read(a, f, 0, LEN), 0);
        it.seen[k] = (char)(a->len ? a->data[a->len - 1] : '-');
        tc_release(a->cl->tc, f);
    }
}

static void step_and_end(struct actor *a)
{
    ck_assert(actor_ready(a));
    it.step(a);
    s.ended = true;
}

/* ---- the script ---- */

static void run(unsigned client, actor_fn *step)
{
    s.ended = false;
    it.step = step;
    actor_new(&s.c->clients[client], step_and_end, NULL);
    ck_assert_msg(scene_wait(&s, &s.ended, 30000), "the call hangs: %s", s.c->why);
}

static void restart(unsigned client)
{
    client_kill(&s.c->clients[client]);
    client_boot(&s.c->clients[client]);
}

static void start(bool fence_mount, uint32_t level)
{
    s = (struct scene){.level = level, .faults = it.faults};
    ck_assert(scene_start(&s, 2, NULL));
    client_kill(&s.c->clients[OLD]);
    ck_assert_int_eq(takeover_mem_open(-1, &s.c->clients[OLD].keep), 0);
    s.c->clients[OLD].fence_mount = fence_mount;
    client_boot(&s.c->clients[OLD]);
    run(OLD, prepare);
    it.session = old_client()->link.session;
}

static void disconnect_and(actor_fn *change)
{
    scene_cut(&s, OLD, true, true, true);
    run(OLD, change);
}

static void reconnect(void)
{
    sim_net_heal(s.c->s);
    scene_run(&s, 6000);
}

static int evict(uint64_t session, uint64_t ms)
{
    int r;

    for (uint64_t waited = 0; (r = cluster_evict(s.c, session)) == -TC_E_AGAIN && waited < ms; waited += 20)
        scene_run(&s, 20);
    return r;
}

static const char *contents(void)
{
    run(NEW, read_all);
    return it.seen;
}

/* ---- lost locks ---- */

static void lose_lock(bool fence_mount, uint32_t level, actor_fn *change)
{
    start(fence_mount, level);
    disconnect_and(change);
    run(NEW, take_lock);
    reconnect();
}

START_TEST(taken_lock_discards_data)
{
    lose_lock(false, 0, write_all);
    run(OLD, second_descriptor_fails);
    ck_assert_str_eq(contents(), "abb"); /* Promise: lost-lock */
}
END_TEST

START_TEST(taken_lock_discards_truncation)
{
    lose_lock(false, 0, truncate_all);
    ck_assert_str_eq(contents(), "a--");
}
END_TEST

START_TEST(taken_lock_discards_stores_of_an_ended_process)
{
    start(false, 0);
    ck_assert_str_eq(contents(), "aaa"); /* This recalls the write lease, so the page has to wait for it. */
    disconnect_and(store_and_exit);
    run(NEW, take_lock);
    reconnect();
    ck_assert_str_eq(contents(), "aaa");
}
END_TEST

START_TEST(older_servers_cannot_tell)
{
    lose_lock(false, LEVEL_SAFEGUARDS, write_all);
    ck_assert_str_eq(contents(), "aab");
}
END_TEST

START_TEST(takeover_after_the_loss)
{
    start(false, 0);
    disconnect_and(write_all);
    run(NEW, take_lock);
    s.holds[0] = (struct hold){.type = MSG_LEASE_GET_X, .kind = WIRE_REQUEST, .ns = UINT64_MAX, .times = UINT32_MAX};
    reconnect();
    s.holds[0].times = 0;
    restart(OLD);
    reconnect();
    ck_assert_str_eq(contents(), "aab");
}
END_TEST

/* ---- fence=mount ---- */

START_TEST(mount_is_fenced)
{
    start(true, LEVEL_SAFEGUARDS);
    disconnect_and(write_all);
    actor_new(&s.c->clients[OLD], unlink_plain, NULL);
    run(NEW, take_lock);
    reconnect();
    ck_assert_int_eq(s.status, -TC_E_ROFS);
    run(OLD, everything_fails);
    restart(OLD);
    run(OLD, everything_fails);
    ck_assert_str_eq(contents(), "aaa");
    ck_assert_uint_eq(tc_unsaved(old_client()), 0);
}
END_TEST

/* The service exits while its host is cut off, and only the next daemon learns of the loss. */
START_TEST(unlock_that_nobody_heard)
{
    start(true, 0);
    disconnect_and(write_all);
    run(OLD, unlock_all);
    run(NEW, take_lock);
    restart(OLD);
    reconnect();
    ck_assert_str_eq(contents(), "aaa");
}
END_TEST

START_TEST(outage_alone_does_not_fence)
{
    start(true, 0);
    disconnect_and(write_all);
    scene_run(&s, 15000);
    reconnect();
    ck_assert_str_eq(contents(), "bbb");
    run(OLD, write_all);
}
END_TEST

/* ---- evictions ---- */

START_TEST(buffered_changes_are_discarded)
{
    start(false, 0);
    disconnect_and(write_all);
    actor_new(&s.c->clients[OLD], unlink_plain, NULL);
    ck_assert_int_eq(evict(it.session, 500), -TC_E_AGAIN);
    for (unsigned k = 0; k < s.c->opt.n_meta; k++) {
        member_kill(&s.c->members[k]);
        if (k > 0)
            member_boot(&s.c->members[k]);
    }
    ck_assert_int_eq(evict(it.session, 20000), 0);
    reconnect();
    ck_assert_int_eq(s.status, -TC_E_ROFS);
    run(OLD, everything_fails);
    run(NEW, take_lock);
    ck_assert_str_eq(contents(), "aaa");
}
END_TEST

START_TEST(leases_lapse_first)
{
    start(false, 0);
    disconnect_and(write_all);
    ck_assert_int_eq(evict(it.session, 5000), 0);
    ck_assert(!session_valid(&old_client()->link) && !session_caching(&old_client()->link));
}
END_TEST

START_TEST(servers_enforce_it)
{
    start(false, 0);
    ck_assert_int_eq(evict(it.session, 5000), 0);
    reconnect();
    old_client()->link.fenced = false; /* like a client of an older release */
    run(OLD, everything_fails);
}
END_TEST

START_TEST(expired_session)
{
    start(false, 0);
    disconnect_and(write_all);
    run(NEW, take_lock);
    ck_assert_int_eq(evict(it.session, 5000), 0);
    reconnect();
    ck_assert_str_eq(contents(), "aaa");
}
END_TEST

START_TEST(replaced_session)
{
    lose_lock(false, 0, write_all);
    ck_assert_int_eq(evict(it.session, 5000), 0);
    run(OLD, unlink_plain);
    ck_assert_int_eq(s.status, -TC_E_ROFS);
}
END_TEST

START_TEST(replaced_before_the_upgrade)
{
    lose_lock(false, LEVEL_SAFEGUARDS, write_all);
    s.c->opt.level = 0;
    for (unsigned k = 0; k < s.c->opt.n_meta; k++) {
        member_kill(&s.c->members[k]);
        member_boot(&s.c->members[k]);
    }
    ck_assert_int_eq(evict(it.session, 20000), -TC_E_BUSY);
    ck_assert_int_eq(evict(old_client()->link.session, 20000), 0);
    ck_assert_int_eq(evict(it.session, 20000), 0);
}
END_TEST

/* The writes reach a node that has heard nothing since before the eviction. */
START_TEST(late_write_to_a_partitioned_node)
{
    struct sim_node *node;

    start(false, 0);
    node = s.c->stores[0].node;
    s.holds[0] = (struct hold){.type = MSG_WRITE, .kind = WIRE_REQUEST, .ns = LATE_MS * NS_PER_MS, .times = UINT32_MAX};
    run(OLD, write_all);
    scene_run(&s, 1500);
    sim_node_pause(s.c->clients[OLD].node, true);
    s.holds[0].times = 0;
    for (unsigned k = 0; k < s.c->opt.n_meta + s.c->opt.n_store; k++) {
        sim_net_cut(s.c->s, node, cluster_node(s.c, k), true);
        sim_net_cut(s.c->s, cluster_node(s.c, k), node, true);
    }
    ck_assert_int_eq(evict(it.session, LATE_MS - 2000), 0);
    scene_run(&s, LATE_MS);
    reconnect();
    scene_run(&s, 15000);
    ck_assert_str_eq(contents(), "aaa");
}
END_TEST

/* One node has admitted the writes, and its disk is slow. They may take effect, but not after the command has returned. */
START_TEST(write_waits_for_a_disk)
{
    char before[FILES + 1];
    struct sim_disk *disk;

    start(false, 0);
    disk = sim_node_disk(s.c->stores[0].node);
    scene_run(&s, 200);
    sim_disk_slow(disk, SIM_DISK_SYNC, 8 * NS_PER_S);
    disconnect_and(write_all);
    sim_net_cut(s.c->s, s.c->clients[OLD].node, s.c->stores[0].node, false);
    scene_run(&s, 1500);
    sim_disk_slow(disk, SIM_DISK_SYNC, 0);
    ck_assert_int_eq(evict(it.session, 30000), 0);
    scene_run(&s, 2500);
    memcpy(before, contents(), sizeof before);
    scene_run(&s, 15000);
    restart(NEW);
    sim_net_cut(s.c->s, s.c->clients[NEW].node, s.c->stores[1].node, true);
    ck_assert_str_eq(contents(), before);
}
END_TEST

static bool is_unclean(uint64_t ino)
{
    struct wire_arena arena = {0};
    struct attr attr;

    ck_assert_int_eq(fsm_getattr(meta_server_fsm(cluster_leader(s.c)->server), 0, ino, &arena, &attr), 0);
    wire_arena_fini(&arena);
    return attr.data_state >= DATA_UNCLEAN;
}

/* One node has lost its rows and another its disk, so the rebuild and the reconciliation both wait for `tercet damaged accept`. */
START_TEST(group_awaits_an_acceptance)
{
    struct store *corrupt, *replaced;
    uint64_t before;

    start(false, 0);
    corrupt = &s.c->stores[0];
    replaced = &s.c->stores[2];
    before = cluster_store_of(s.c, replaced->id);
    run(OLD, write_and_sync_all);
    scene_cut(&s, OLD, true, true, true);
    storage_server_checkpoint(corrupt->server);
    scene_run(&s, 300);
    store_kill(corrupt);
    store_kill(replaced);
    lose_rows(sim_node_disk(corrupt->node), "store");
    sim_disk_erase(sim_node_disk(replaced->node));
    store_boot(corrupt);
    store_boot(replaced);
    for (unsigned i = 0; i < 20 && cluster_store_of(s.c, replaced->id) == before; i++) {
        scene_run(&s, 500);
        cluster_say(s.c, replaced->id, STORE_REPLACE);
    }
    ck_assert_uint_ne(cluster_store_of(s.c, replaced->id), before);
    ck_assert_int_eq(evict(it.session, 30000), 0);
    scene_run(&s, 30000);
    ck_assert(is_unclean(it.inos[PLAIN]) && cluster_store_holds(s.c, before));
}
END_TEST

/* Two nodes have lost their rows of an unclean file, so its blocks are unconfirmed, and the third has the only replica. */
START_TEST(a_survivor_is_not_replaced_unasked)
{
    struct store *survivor;
    uint64_t before;

    start(false, 0);
    survivor = &s.c->stores[1];
    before = cluster_store_of(s.c, survivor->id);
    run(OLD, write_and_sync_all);
    scene_cut(&s, OLD, true, true, true);
    for (unsigned i = 0; i < 3; i += 2) {
        storage_server_checkpoint(s.c->stores[i].server);
        scene_run(&s, 300);
        store_kill(&s.c->stores[i]);
        lose_rows(sim_node_disk(s.c->stores[i].node), "store");
    }
    for (unsigned i = 0; i < 3; i += 2)
        store_boot(&s.c->stores[i]);
    ck_assert_int_eq(evict(it.session, 30000), 0);
    scene_run(&s, 60000);
    store_kill(survivor);
    sim_disk_erase(sim_node_disk(survivor->node));
    store_boot(survivor);
    scene_run(&s, 60000);
    ck_assert_uint_eq(cluster_store_of(s.c, survivor->id), before);
}
END_TEST

START_TEST(disks_are_full)
{
    it.faults = FAULT_FULL;
    start(false, 0);
    disconnect_and(write_all);
    for (unsigned k = 0; k < s.c->opt.n_meta + s.c->opt.n_store; k++)
        sim_disk_others(sim_node_disk(cluster_node(s.c, k)), true);
    ck_assert_int_eq(evict(it.session, 30000), 0);
    reconnect();
    run(OLD, everything_fails);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {taken_lock_discards_data, taken_lock_discards_truncation,
                                  taken_lock_discards_stores_of_an_ended_process, older_servers_cannot_tell,
                                  takeover_after_the_loss, mount_is_fenced, unlock_that_nobody_heard, outage_alone_does_not_fence,
                                  buffered_changes_are_discarded, leases_lapse_first, servers_enforce_it, expired_session, replaced_session,
                                  replaced_before_the_upgrade, late_write_to_a_partitioned_node, write_waits_for_a_disk, disks_are_full,
                                  group_awaits_an_acceptance, a_survivor_is_not_replaced_unasked};

    return cases_run("fencing", tests, ARRAY_SIZE(tests));
}
