/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for early expiry (PROTOCOL 6.13): only users' writes cost trash, the cluster's own copies pause for it, and every loss is
 * reported. Also for the protections that status must miss when they stop, and for the space of the shipped log (17.9).
 */
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "common/env/vfs_tree.h"
#include "common/status/status.h"
#include "common/store/space_marks.h"
#include "common/wire/messages/schedule.h"
#include "meta/events/events.h"
#include "meta/fsm/fsm.h"
#include "meta/server/server_internal.h"
#include "sim/checks/check_backups.h"
#include "sim/classes.h"
#include "sim/nemesis.h"
#include "sim/scene.h"

#define MIB (UINT64_C(1) << 20)
#define DISK_BYTES (128 * MIB) /* A quarter is reserved, and the node is nearly full with less than another quarter. */
#define DAY_NS (86400 * NS_PER_S)

enum { FILE_CHUNKS = 8, PIECE = MIB / FILE_CHUNKS }; /* Every file has 1 MiB, which spreads evenly over the placement groups. */

struct story {
    struct scene s;
    int (*job)(struct actor *a, const char *name);
    unsigned first, count, done;
    bool commits_wait;
};

static int write_file(struct actor *a, const char *name)
{
    static const uint8_t data[PIECE] = {1};
    struct tc_file *f = NULL;
    int r = 0;

    ck_assert_int_eq(a_make(a, tc_client_root(a->cl->tc), name, S_IFREG | 0644, true), 0);
    ck_assert_int_eq(a_open(a, a->ino, TC_OPEN_WRITE, &f), 0);
    for (uint64_t i = 0; i < FILE_CHUNKS && r == 0; i++)
        r = a_write(a, f, data, sizeof data, i * CHUNK_SIZE, false);
    if (r == 0)
        r = a_fsync(a, f);
    tc_release(a->cl->tc, f);
    return r;
}

static int delete_file(struct actor *a, const char *name)
{
    return a_unlink(a, tc_client_root(a->cl->tc), name, false);
}

static int drop_file(struct actor *a, const char *name)
{
    return a_drop(a, tc_client_root(a->cl->tc), name);
}

static void user(struct actor *a)
{
    struct story *t = a->arg;
    char name[16];

    ck_assert(actor_ready(a));
    for (t->done = 0, t->s.status = 0; t->done < t->count && t->s.status == 0; t->done++) {
        (void)snprintf(name, sizeof name, "f%u", t->first + t->done);
        t->s.status = t->job(a, name);
    }
    t->s.ended = true;
}

/* Applies @job to @count files, and returns the first error. */
static int perform(struct story *t, int (*job)(struct actor *a, const char *name), unsigned first, unsigned count)
{
    t->job = job;
    t->first = first;
    t->count = count;
    t->s.ended = false;
    actor_new(&t->s.c->clients[0], user, t);
    ck_assert(scene_wait(&t->s, &t->s.ended, 60000));
    return t->s.status;
}

static struct sim_disk *node_disk(struct story *t, unsigned i)
{
    return sim_node_disk(t->s.c->stores[i].node);
}

/* A deleted file frees its space when the filesystem commits. */
static void commit_disks(void *arg)
{
    struct story *t = arg;

    for (unsigned i = 0; i < t->s.stores && !t->commits_wait; i++)
        sim_disk_commit(node_disk(t, i));
    sim_at(t->s.c->s, sim_now(t->s.c->s) + (200 * NS_PER_MS), commit_disks, t);
}

/* Writes @files, and deletes the first @deleted of them. */
static void start(struct story *t, unsigned files, unsigned deleted)
{
    t->s.ttl_ms = 10000;
    t->s.faults = FAULT_FULL;
    t->s.trash = 100 * 86400;
    t->s.pgs = 64;
    ck_assert(scene_start(&t->s, 1, NULL));
    for (unsigned i = 0; i < t->s.stores; i++) {
        t->s.c->stores[i].disk_bytes = DISK_BYTES;
        sim_disk_set_limit(node_disk(t, i), DISK_BYTES);
    }
    commit_disks(t);
    scene_run(&t->s, 1000);
    ck_assert_int_eq(perform(t, write_file, 0, files), 0);
    ck_assert_int_eq(perform(t, delete_file, 0, deleted), 0);
    scene_run(&t->s, 2000);
}

static struct fsm *leader_fsm(struct story *t)
{
    ck_assert(cluster_leader(t->s.c));
    return meta_server_fsm(cluster_leader(t->s.c)->server);
}

static uint64_t in_the_trash(struct story *t)
{
    uint64_t names, blocks;

    fsm_trash_usage(leader_fsm(t), &names, &blocks);
    return names;
}

static void status_of(struct member *m, struct meta_status *out)
{
    char *text;

    ck_assert(m && m->server);
    text = meta_server_status_json(m->server);
    meta_status_parse(json_loads(text, 0, NULL), out);
    free(text);
}

/* SEVERITY_UNKNOWN if the leader does not report the problem. */
static enum severity severity_of(struct story *t, enum problem_code code)
{
    enum severity severity = SEVERITY_UNKNOWN;
    struct meta_status d;

    status_of(cluster_leader(t->s.c), &d);
    STATUS_FOREACH(p, d.problems)
        severity = p->code == code ? p->severity : severity;
    status_fini(&d);
    return severity;
}

static void await_problem(struct story *t, enum problem_code code, enum severity severity, unsigned seconds)
{
    for (unsigned ms = 0; !cluster_leader(t->s.c) || severity_of(t, code) != severity; ms += 100) {
        ck_assert_msg(ms < seconds * 1000, "%s does not become %s", problem_code_words[code], severity_words[severity]);
        scene_run(&t->s, 100);
    }
}

static uint64_t least_free(struct story *t)
{
    uint64_t least = UINT64_MAX;
    struct meta_status d;

    status_of(cluster_leader(t->s.c), &d);
    STATUS_FOREACH(n, d.nodes)
        least = n->state == NODE_UP ? MIN(least, n->free) : least;
    status_fini(&d);
    return least;
}

static void add_reported(void *sum, const struct cluster_event *e)
{
    char text[EVENT_TEXT_MAX + 1];

    if (e->topic != EVENT_EXPIRY)
        return;
    (void)snprintf(text, sizeof text, "%.*s", (int)e->text.n, e->text.p);
    ck_assert_msg(e->severity == EVENT_WARNING && strstr(text, "because writes needed the space on storage node"), "%s", text);
    *(uint64_t *)sum += strtoull(strchr(text, ':') + 1, NULL, 10);
}

/* The files that the stored events report as expired early. */
static uint64_t reported(struct story *t)
{
    uint64_t sum = 0;

    fsm_events(leader_fsm(t), add_reported, &sum);
    return sum;
}

static void set_clocks_ahead(struct story *t, uint64_t ns)
{
    for (unsigned i = 0; i < t->s.c->n_members; i++)
        sim_node_set_wall(t->s.c->members[i].node, (int64_t)ns);
}

/* ---- shortages that users have not caused ---- */

/* Afterwards, only the first three nodes have placement groups. */
static void add_archive(struct story *t)
{
    const struct class_req commands[] = {class_command(CLASS_EDIT, "default", (struct layout_shape){.disks = DISK_SSD}),
                                         class_command(CLASS_ADD, "archive", (struct layout_shape){.k = 2, .m = 2})};

    for (unsigned i = 0; i < 3; i++) {
        store_kill(&t->s.c->stores[i]);
        t->s.c->stores[i].disk_kind = DISK_SSD;
        store_boot(&t->s.c->stores[i]);
    }
    for (size_t i = 0; i < ARRAY_SIZE(commands); i++) {
        scene_run(&t->s, 5000);
        ck_assert_int_eq(cluster_class(t->s.c, &commands[i]), 0);
    }
    scene_run(&t->s, 5000);
}

/* A full holder must not make clients stop keeping previous versions, and holders do not multiply what a shortage of replicas costs. */
START_TEST(holders_cost_no_trash)
{
    struct story t = {.s.stores = 6};
    unsigned written = 0;

    start(&t, 0, 0);
    add_archive(&t);
    ck_assert_int_eq(perform(&t, write_file, 0, 40), 0);
    ck_assert_int_eq(perform(&t, delete_file, 0, 40), 0);
    sim_disk_others(node_disk(&t, 5), true);
    scene_run(&t.s, 5000);
    ck_assert(!stores_tight(cluster_leader(t.s.c)->server));
    while (in_the_trash(&t) == 40) {
        ck_assert_int_eq(perform(&t, write_file, 100 + written++, 1), 0);
        scene_run(&t.s, 500);
    }
    scene_run(&t.s, 5000);
    ck_assert_uint_le((40 - in_the_trash(&t)) * MIB, store_space_margin(DISK_BYTES)); /* The debt became due at this size. */
}
END_TEST

/* Node 5 is the only one that could take over the holder groups of node 4, and neither has a placement group. */
START_TEST(a_paused_rebuild_of_holders_is_reported)
{
    struct story t = {.s.stores = 5};

    start(&t, 8, 8);
    add_archive(&t);
    sim_disk_others_take(node_disk(&t, 4), DISK_BYTES / 2);
    scene_run(&t.s, 5000);
    ck_assert_int_eq(severity_of(&t, PROBLEM_REBUILD_PAUSED), SEVERITY_UNKNOWN);
    store_kill(&t.s.c->stores[3]);
    await_problem(&t, PROBLEM_REBUILD_PAUSED, SEVERITY_WARNING, 30);
}
END_TEST

START_TEST(rebuild_pauses_for_the_trash)
{
    struct story t = {.s.stores = 4};

    start(&t, 54, 16);
    ck_assert_uint_eq(in_the_trash(&t), 16);
    store_kill(&t.s.c->stores[0]);
    await_problem(&t, PROBLEM_REBUILD_PAUSED, SEVERITY_WARNING, 20);
    scene_run(&t.s, 5000);
    ck_assert_uint_ge(least_free(&t), store_tight_below(DISK_BYTES));
    ck_assert_int_eq(perform(&t, write_file, 100, 2), 0);
    scene_run(&t.s, 3000);
    ck_assert_uint_eq(in_the_trash(&t), 16);
    ck_assert(cluster_store_holds(t.s.c, cluster_store_of(t.s.c, 1)));

    ck_assert_int_eq(perform(&t, drop_file, 0, 16), 0);
    scene_run(&t.s, 10000);
    ck_assert(!cluster_store_holds(t.s.c, cluster_store_of(t.s.c, 1)));
    ck_assert_int_eq(severity_of(&t, PROBLEM_REBUILD_PAUSED), SEVERITY_UNKNOWN);
    ck_assert_int_eq(severity_of(&t, PROBLEM_EXPIRED_EARLY), SEVERITY_UNKNOWN);
}
END_TEST

START_TEST(others_fill_the_disks)
{
    struct story t = {.s.stores = 3};

    start(&t, 16, 16);
    for (unsigned i = 0; i < 3; i++) /* Nobody writes. */
        sim_disk_others(node_disk(&t, i), true);
    scene_run(&t.s, 5000);
    for (unsigned i = 1; i < 3; i++) /* The writes succeed on the other two. */
        sim_disk_others(node_disk(&t, i), false);
    scene_run(&t.s, 1000);
    ck_assert_int_eq(perform(&t, write_file, 100, 8), 0);
    scene_run(&t.s, 8000);
    ck_assert_uint_eq(in_the_trash(&t), 16);
}
END_TEST

static int link_and_delete(struct actor *a, const char *name)
{
    int r = a_symlink(a, tc_client_root(a->cl->tc), name, "target");

    return r < 0 ? r : delete_file(a, name);
}

/* So few entries could not end the shortage. */
START_TEST(others_fill_the_metadata_disks)
{
    struct story t = {.s.stores = 3};

    start(&t, 0, 0);
    ck_assert_int_eq(perform(&t, link_and_delete, 0, 1100), 0);
    for (unsigned i = 0; i < 3; i++)
        sim_disk_others(sim_node_disk(t.s.c->members[i].node), true);
    scene_run(&t.s, 2000);
    ck_assert_int_eq(perform(&t, link_and_delete, 0, 1), -TC_E_NOSPC);
    scene_run(&t.s, 2000);
    ck_assert_uint_eq(in_the_trash(&t), 1100);
}
END_TEST

/* ---- users' writes ---- */

static void add_reported_for_metadata(void *sum, const struct cluster_event *e)
{
    char text[EVENT_TEXT_MAX + 1];

    if (e->topic != EVENT_EXPIRY)
        return;
    (void)snprintf(text, sizeof text, "%.*s", (int)e->text.n, e->text.p);
    ck_assert_msg(strstr(text, "because the metadata servers' disks were too full"), "%s", text);
    *(uint64_t *)sum += strtoull(strchr(text, ':') + 1, NULL, 10);
}

/* The trash is large enough to end the shortage, but gives way only after an operation has been refused. */
START_TEST(new_files_displace_the_trash)
{
    enum { ENTRIES = 8000 };
    struct story t = {.s.stores = 3};
    uint64_t sum = 0;

    start(&t, 0, 0);
    for (unsigned i = 0; i < ENTRIES; i += 1000)
        ck_assert_int_eq(perform(&t, link_and_delete, i, 1000), 0);
    for (unsigned i = 0; i < 3; i++) {
        struct sim_disk *disk = sim_node_disk(t.s.c->members[i].node);

        sim_disk_set_limit(disk, sim_disk_used(disk));
    }
    scene_run(&t.s, 5000);
    ck_assert_uint_eq(in_the_trash(&t), ENTRIES);
    ck_assert_int_eq(perform(&t, link_and_delete, 0, 1), -TC_E_NOSPC);
    await_problem(&t, PROBLEM_EXPIRED_EARLY, SEVERITY_WARNING, 5);
    scene_run(&t.s, 35000);
    ck_assert_uint_ge(in_the_trash(&t), 1000);
    fsm_events(leader_fsm(&t), add_reported_for_metadata, &sum);
    ck_assert_uint_eq(sum, ENTRIES - in_the_trash(&t));
}
END_TEST

/* The leader dies as soon as the first file has gone, before it has stored any event. */
START_TEST(writes_displace_the_trash)
{
    struct story t = {.s.stores = 3};
    unsigned written = 0;

    start(&t, 40, 40);
    while (in_the_trash(&t) == 40) {
        ck_assert_int_eq(perform(&t, write_file, 100 + written++, 1), 0);
        for (unsigned ms = 0; ms < 500 && in_the_trash(&t) == 40; ms++)
            scene_run(&t.s, 1);
    }
    ck_assert_uint_eq(reported(&t), 0);
    member_kill(cluster_leader(t.s.c));
    await_problem(&t, PROBLEM_EXPIRED_EARLY, SEVERITY_WARNING, 5);
    scene_run(&t.s, 35000);
    ck_assert_uint_ge(in_the_trash(&t) + written, 40);
    ck_assert_uint_eq(reported(&t), 40 - in_the_trash(&t));
    ck_assert_uint_ge(least_free(&t), store_tight_below(DISK_BYTES));

    for (unsigned i = 0; i < 3; i++) {
        if (t.s.c->members[i].server)
            member_kill(&t.s.c->members[i]);
        member_boot(&t.s.c->members[i]);
    }
    await_problem(&t, PROBLEM_EXPIRED_EARLY, SEVERITY_WARNING, 10);
    scene_run(&t.s, 3000);
    ck_assert_uint_eq(reported(&t), 40 - in_the_trash(&t));
    set_clocks_ahead(&t, DAY_NS / 12);
    await_problem(&t, PROBLEM_EXPIRED_EARLY, SEVERITY_INFO, 10);
    set_clocks_ahead(&t, 2 * DAY_NS);
    await_problem(&t, PROBLEM_EXPIRED_EARLY, SEVERITY_UNKNOWN, 10);
}
END_TEST

/* The disks have been full for so long that the nodes refuse writes at once, and their restart has forgiven every debt. */
START_TEST(a_write_waits_for_the_trash)
{
    struct story t = {.s.stores = 3};

    start(&t, 40, 0);
    for (unsigned i = 0; i < 3; i++) {
        store_kill(&t.s.c->stores[i]);
        t.s.c->stores[i].disk_bytes = sim_disk_used(node_disk(&t, i)) / 4 * 5;
        store_boot(&t.s.c->stores[i]);
    }
    scene_run(&t.s, 3000);
    ck_assert_int_eq(perform(&t, write_file, 100, 20), -TC_E_NOSPC);
    scene_run(&t.s, 3000);
    ck_assert_int_eq(perform(&t, delete_file, 0, 40), 0);
    scene_run(&t.s, 3000);
    ck_assert_uint_eq(in_the_trash(&t), 40);
    ck_assert_int_eq(perform(&t, write_file, 200, 1), 0);
    scene_run(&t.s, 8000);
    ck_assert_uint_ge(in_the_trash(&t), 20);
}
END_TEST

/* ---- scheduled snapshots ---- */

static int set_schedule(struct actor *a, const char *name TC_UNUSED)
{
    return a_schedule(a, tc_client_root(a->cl->tc), &(struct schedule){.hourly = 48});
}

static unsigned snapshots(struct story *t)
{
    struct fsm_snapshot s = {0};
    unsigned n = 0;

    while (fsm_snapshot_next(leader_fsm(t), s.k, &s))
        n++;
    return n;
}

/* Each of @hours snapshots is the last one to contain @files files. One more is empty. */
static void start_with_snapshots(struct story *t, unsigned hours, unsigned files)
{
    t->s.snapshots = true;
    start(t, hours * files, 0);
    ck_assert_int_eq(perform(t, set_schedule, 0, 1), 0);
    for (unsigned hour = 0; hour <= hours; hour++) {
        set_clocks_ahead(t, (hour + 1) * DAY_NS / 24);
        for (unsigned ms = 0; snapshots(t) <= hour; ms += 100) {
            ck_assert_uint_lt(ms, 60000);
            scene_run(&t->s, 100);
        }
        ck_assert_int_eq(perform(t, delete_file, hour * files, hour < hours ? files : 0), 0);
        ck_assert_int_eq(perform(t, drop_file, hour * files, hour < hours ? files : 0), 0);
    }
}

/* No snapshot frees enough by itself, and together they take longer than a write waits without progress. */
START_TEST(a_write_waits_for_scheduled_snapshots)
{
    struct story t = {.s.stores = 3};
    unsigned written = 0;

    start_with_snapshots(&t, 16, 2);
    while (perform(&t, write_file, 100 + written, 1) == 0)
        written++;
    ck_assert_int_eq(t.s.status, -TC_E_NOSPC);
    ck_assert_uint_eq(snapshots(&t), 1);
}
END_TEST

START_TEST(snapshots_that_free_nothing_survive_a_failed_write)
{
    struct story t = {.s.stores = 3};
    unsigned written = 0;

    start_with_snapshots(&t, 16, 0);
    while (perform(&t, write_file, 100 + written, 1) == 0)
        written++;
    ck_assert_int_eq(t.s.status, -TC_E_NOSPC);
    ck_assert_uint_ge(snapshots(&t), 17 - 4);
    ck_assert_int_eq(perform(&t, delete_file, 100 + written - 3, 4), 0); /* The job cleans up, and tries again. */
    ck_assert_int_eq(perform(&t, drop_file, 100 + written - 3, 4), 0);
    scene_run(&t.s, 3000);
    ck_assert_int_eq(perform(&t, write_file, 1000, 100), -TC_E_NOSPC);
    ck_assert_uint_ge(snapshots(&t), 17 - 4 - 1); /* One may go each minute. */
}
END_TEST

/* Some filesystems take many seconds to show the space of deleted files as free. */
START_TEST(snapshots_give_no_more_than_a_write_needs)
{
    struct story t = {.s.stores = 3};
    unsigned written = 0;

    start_with_snapshots(&t, 4, 10);
    t.commits_wait = true;
    while (perform(&t, write_file, 100 + written, 1) == 0)
        written++;
    ck_assert_uint_ge(snapshots(&t), 3);
    t.commits_wait = false;
    scene_run(&t.s, 3000);
    ck_assert_int_eq(perform(&t, write_file, 99, 1), 0);
}
END_TEST

/* ---- protections ---- */

static void check_log(struct story *t)
{
    scene_run(&t->s, 5000);
    for (unsigned i = 0; i < 3; i++)
        ck_assert_uint_eq(backups_replay(&t->s.c->stores[i], false), fsm_applied(leader_fsm(t)));
}

/* A node that has lost its backups and its log on a full disk gets new ones too. */
START_TEST(log_on_a_full_cluster)
{
    struct story t = {.s = {.stores = 3, .backup_ms = 3600000}};

    start(&t, 0, 0);
    ck_assert_int_eq(perform(&t, write_file, 0, 128), -TC_E_NOSPC);
    ck_assert_int_eq(perform(&t, write_file, 200, 1), -TC_E_NOSPC);
    check_log(&t);
    store_kill(&t.s.c->stores[0]);
    sim_disk_reopen(node_disk(&t, 0));
    ck_assert_int_eq(vfs_tree_remove(sim_disk_vfs(node_disk(&t, 0)), BACKUPS), 0);
    ck_assert_int_eq(vfs_tree_remove(sim_disk_vfs(node_disk(&t, 0)), SHIPPED), 0);
    store_boot(&t.s.c->stores[0]);
    ck_assert_int_eq(perform(&t, write_file, 201, 1), -TC_E_NOSPC);
    check_log(&t);
    ck_assert_int_eq(severity_of(&t, PROBLEM_LOG_STALE), SEVERITY_UNKNOWN);
}
END_TEST

/* A file in place of the directory keeps the daemon from reserving space. */
static void block_reserve(struct sim_node *node, const char *dir, bool blocked)
{
    struct vfs *vfs = sim_disk_vfs(sim_node_disk(node));
    struct vfs_file *f = NULL;

    sim_disk_reopen(sim_node_disk(node));
    ck_assert_int_eq(vfs_tree_remove(vfs, dir), 0);
    ck_assert_int_eq(blocked ? vfs_open(vfs, dir, VFS_RDWR | VFS_CREATE, &f) : 0, 0);
    vfs_close(f);
}

START_TEST(reserve_is_missed)
{
    struct story t = {.s.stores = 3};
    struct member *m;
    struct meta_status d;

    start(&t, 0, 0);
    m = &t.s.c->members[cluster_leader(t.s.c) == &t.s.c->members[0]];
    for (int blocked = 1; blocked >= 0; blocked--) {
        store_kill(&t.s.c->stores[0]);
        member_kill(m);
        block_reserve(t.s.c->stores[0].node, "store/ballast", blocked);
        block_reserve(m->node, "meta/ballast", blocked);
        store_boot(&t.s.c->stores[0]);
        member_boot(m);
        scene_run(&t.s, 65000);
        ck_assert_int_eq(severity_of(&t, PROBLEM_NODE_RESERVE_SPENT), blocked ? SEVERITY_WARNING : SEVERITY_UNKNOWN);
        status_of(m, &d);
        ck_assert_int_eq(d.reserve_spent, blocked);
        status_fini(&d);
    }
}
END_TEST

START_TEST(scrub_is_missed)
{
    struct story t = {.s.stores = 3};

    start(&t, 4, 0);
    t.s.holds[0] = (struct hold){.type = MSG_INO_CHECK, .kind = WIRE_REPLY, .ns = UINT64_MAX, .times = UINT32_MAX}; /* That slows it. */
    set_clocks_ahead(&t, 20 * DAY_NS);
    scene_run(&t.s, 2000);
    ck_assert_int_eq(severity_of(&t, PROBLEM_SCRUB_OVERDUE), SEVERITY_UNKNOWN);
    set_clocks_ahead(&t, 22 * DAY_NS);
    await_problem(&t, PROBLEM_SCRUB_OVERDUE, SEVERITY_WARNING, 5);
    t.s.holds[0].times = 0;
    await_problem(&t, PROBLEM_SCRUB_OVERDUE, SEVERITY_UNKNOWN, 30);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {rebuild_pauses_for_the_trash, others_fill_the_disks, others_fill_the_metadata_disks,
                                  new_files_displace_the_trash, writes_displace_the_trash, a_write_waits_for_the_trash,
                                  log_on_a_full_cluster, reserve_is_missed, scrub_is_missed, a_paused_rebuild_of_holders_is_reported,
                                  holders_cost_no_trash, a_write_waits_for_scheduled_snapshots, snapshots_give_no_more_than_a_write_needs,
                                  snapshots_that_free_nothing_survive_a_failed_write};

    return cases_run("retention", tests, ARRAY_SIZE(tests));
}
