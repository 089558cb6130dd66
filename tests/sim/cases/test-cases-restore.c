/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases about restoring older metadata (PROTOCOL 1.10, 1.14, 3.9 and 17.5). Most run twice: once with the recovery of a server
 * that was behind, and once with the load of a dump. Client 0 lives through the restore, and client 1 only reads afterwards.
 */
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "common/wire/messages/salvage.h"
#include "meta/restore/fsm_salvage.h"
#include "meta/snapshot/snapshot.h"
#include "sim/restore.h"
#include "sim/scene.h"

enum { FILES = 24 };

struct story {
    struct scene s;
    struct restorer *restorer;
    struct restore_point point;
    bool recover;
    int (*step)(struct actor *a, struct story *t);
    const char *name; /* of the file that the steps work on */
    char fill;
};

static void step_run(struct actor *a)
{
    struct story *t = a->arg;

    t->s.status = actor_ready(a) ? t->step(a, t) : ACTOR_KILLED;
    t->s.ended = true;
}

static void step_begin(struct story *t, unsigned client, int (*step)(struct actor *a, struct story *t))
{
    t->step = step;
    t->s.ended = false;
    actor_new(&t->s.c->clients[client], step_run, t);
}

static int step_end(struct story *t)
{
    if (!scene_wait(&t->s, &t->s.ended, 60000))
        cluster_dump_log();
    ck_assert_msg(t->s.ended && !t->s.c->failed, "a step does not end; %s", t->s.c->why);
    return t->s.status;
}

static int run(struct story *t, unsigned client, int (*step)(struct actor *a, struct story *t))
{
    step_begin(t, client, step);
    return step_end(t);
}

/* ---- steps ---- */

static uint64_t root(const struct actor *a)
{
    return tc_client_root(a->cl->tc);
}

static int open_file(struct actor *a, struct story *t)
{
    int r = a_make(a, root(a), t->name, S_IFREG | 0644, false);

    return r ? r : a_open(a, a->ino, TC_OPEN_READ | TC_OPEN_WRITE, &t->s.f);
}

static int close_file(struct actor *a, struct story *t)
{
    a_release(a, TAKE(t->s.f), a->cl->kills);
    return 0;
}

static int write_file(struct actor *a, struct story *t, bool append)
{
    uint8_t data[LEN];

    memset(data, t->fill, LEN);
    return a_write(a, t->s.f, data, LEN, 0, append);
}

static int append(struct actor *a, struct story *t)
{
    return write_file(a, t, true);
}

static int overwrite(struct actor *a, struct story *t)
{
    return write_file(a, t, false);
}

static int shorten(struct actor *a, struct story *t)
{
    int r = a_lookup(a, root(a), t->name);

    return r ? r : a_truncate(a, a->ino, 1);
}

static int sync_file(struct actor *a, struct story *t)
{
    return a_fsync(a, t->s.f);
}

static int put(struct actor *a, struct story *t)
{
    int r = open_file(a, t);

    r = r ? r : overwrite(a, t);
    r = r ? r : sync_file(a, t);
    return r ? r : close_file(a, t);
}

static int append_elsewhere(struct actor *a, struct story *t)
{
    struct tc_file *first = t->s.f;
    int r = open_file(a, t);

    r = r ? r : append(a, t);
    r = r ? r : sync_file(a, t);
    t->s.f = first;
    return r;
}

/* Returns how many bytes of the file equal the story's fill byte, or an error. */
static int count_in(struct actor *a, struct story *t, uint64_t dir)
{
    struct tc_file *f = NULL;
    int n = 0, r = a_lookup(a, dir, t->name);

    r = r ? r : a_open(a, a->ino, TC_OPEN_READ, &f);
    r = r ? r : a_read(a, f, 0, (size_t)4 * LEN);
    for (size_t i = 0; r == 0 && i < a->len; i++)
        n += a->data[i] == (uint8_t)t->fill;
    return r ? r : n;
}

static int count(struct actor *a, struct story *t)
{
    return count_in(a, t, root(a));
}

static int count_in_snapshot(struct actor *a, struct story *t, const char *snapshot)
{
    int r = a_lookup(a, root(a), SNAPSHOTS_NAME);

    r = r ? r : a_lookup(a, a->ino, snapshot);
    return r ? r : count_in(a, t, a->ino);
}

static int count_in_kept(struct actor *a, struct story *t)
{
    return count_in_snapshot(a, t, "kept");
}

static int count_in_deleted(struct actor *a, struct story *t)
{
    return count_in_snapshot(a, t, "deleted");
}

/* "kept" has 'a', "deleted" has 'b', and the file ends up with 'c'. */
static int take_snapshots(struct actor *a, struct story *t)
{
    int r = a_snapshot(a, root(a), "kept");

    t->fill = 'b';
    r = r ? r : put(a, t);
    r = r ? r : a_snapshot(a, root(a), "deleted");
    t->fill = 'c';
    return r ? r : put(a, t);
}

static int delete_snapshot(struct actor *a, struct story *t TC_UNUSED)
{
    return a_snapshot_remove(a, root(a), "deleted");
}

static int all_files(struct actor *a, struct story *t, int (*step)(struct actor *a, struct story *t))
{
    char name[16];
    int sum = 0;

    for (unsigned i = 0; i < FILES; i++) {
        (void)snprintf(name, sizeof name, "f%u", i);
        t->name = name;
        t->fill = (char)('a' + i);
        sum += step(a, t);
    }
    t->name = NULL;
    return sum;
}

static int put_all(struct actor *a, struct story *t)
{
    return all_files(a, t, put);
}

static int count_all(struct actor *a, struct story *t)
{
    return all_files(a, t, count);
}

/* ---- the operator ---- */

/* The file "f" has LEN bytes of 'a', and nobody holds a lease on it. */
static void start(struct story *t, bool recover, unsigned stores)
{
    *t = (struct story){.s = {.stores = stores, .snapshots = true}, .recover = recover, .name = "f", .fill = 'a'};
    ck_assert(scene_start(&t->s, 2, NULL));
    t->restorer = restorer_new(t->s.c);
    ck_assert_int_eq(run(t, 0, put), 0);
    scene_run(&t->s, 3000);
}

static void mark(struct story *t)
{
    ck_assert(t->recover ? restore_point_stop(t->restorer, &t->point) : restore_point_dump(t->restorer, &t->point));
}

static void restore(struct story *t)
{
    ck_assert_int_eq(restore_run(t->restorer, &t->point, PLACEMENT_AUTO), RESTORE_ALLOWED);
    restore_redundancy(t->restorer);
    scene_run(&t->s, 3000);
    ck_assert_msg(!t->s.c->failed, "%s", t->s.c->why);
}

static void fail_and_restore(struct story *t)
{
    restore_disaster(t->restorer, &t->point);
    restore(t);
}

#define BOTH_WAYS(name, fn) \
    START_TEST(name)        \
    {                       \
        fn(true);           \
        fn(false);          \
    }                       \
    END_TEST

/* ---- fsync (3.9) ---- */

/* The append has been written back and its lease has ended, so the client has nothing left to flush. */
static void lose_append(struct story *t, bool recover)
{
    start(t, recover, 3);
    mark(t);
    ck_assert_int_eq(run(t, 0, open_file), 0);
    ck_assert_int_eq(run(t, 0, append), 0);
    scene_run(&t->s, 8000);
}

static void check_written_back(bool recover)
{
    struct story t;

    lose_append(&t, recover);
    fail_and_restore(&t);
    ck_assert_int_eq(run(&t, 1, count), LEN);
    ck_assert_int_eq(run(&t, 0, sync_file), -TC_E_IO);
    ck_assert_int_eq(run(&t, 0, append), 0);
    ck_assert_int_eq(run(&t, 0, sync_file), 0);
    ck_assert_int_eq(run(&t, 1, count), 2L * LEN);
}
BOTH_WAYS(append_written_back, check_written_back)

static void check_closed(bool recover)
{
    struct story t;

    lose_append(&t, recover);
    ck_assert_int_eq(run(&t, 0, close_file), 0);
    fail_and_restore(&t);
    ck_assert_int_eq(run(&t, 0, open_file), 0);
    ck_assert_int_eq(run(&t, 0, sync_file), -TC_E_IO);
    ck_assert_int_eq(run(&t, 0, sync_file), 0);
}
BOTH_WAYS(append_closed, check_closed)

/* The file has the expected size again, but with another client's data. */
static void check_replaced(bool recover)
{
    struct story t;

    lose_append(&t, recover);
    fail_and_restore(&t);
    t.fill = 'b';
    ck_assert_int_eq(run(&t, 1, append_elsewhere), 0);
    ck_assert_int_eq(run(&t, 0, sync_file), -TC_E_IO);
}
BOTH_WAYS(append_replaced, check_replaced)

/* The second append is still buffered, and would land behind a hole. */
static void check_partly_buffered(bool recover)
{
    struct story t;

    lose_append(&t, recover);
    ck_assert_int_eq(run(&t, 0, append), 0);
    t.s.holds[0] = (struct hold){MSG_WRITE, WIRE_REQUEST, NULL, UINT64_MAX, UINT32_MAX};
    restore_disaster(t.restorer, &t.point);
    t.s.holds[0].times = 0;
    restore(&t);
    ck_assert_int_eq(run(&t, 0, sync_file), -TC_E_IO);
    ck_assert_int_eq(run(&t, 1, count), LEN);
}
BOTH_WAYS(append_partly_buffered, check_partly_buffered)

static void check_truncate(bool recover)
{
    struct story t;

    start(&t, recover, 3);
    mark(&t);
    ck_assert_int_eq(run(&t, 0, open_file), 0);
    ck_assert_int_eq(run(&t, 0, shorten), 0);
    fail_and_restore(&t);
    ck_assert_int_eq(run(&t, 0, sync_file), -TC_E_IO);
}
BOTH_WAYS(truncate_undone, check_truncate)

/* A node deletes a replaced version only if the generation that replaced it is at most `made`. */
START_TEST(queued_trim_spares_what_is_held)
{
    struct story t;
    struct gc_item queued = {0};
    struct meta_server *leader;
    struct salvage_row salvage;

    start(&t, true, 3);
    mark(&t);
    t.fill = 'b';
    ck_assert_int_eq(run(&t, 0, put), 0);
    fail_and_restore(&t);
    leader = cluster_leader(t.s.c)->server;
    salvage = fsm_salvage(meta_server_fsm(leader));
    queued.ino = INO_ROOT + 1;
    ck_assert(salvage_holds_inode(&salvage, queued.ino));
    ck_assert_uint_eq(snapshots_of_gc(leader, &queued, 1), 1);
    ck_assert_uint_lt(queued.made, salvage.generation);
}
END_TEST

static void check_file_gone(bool recover)
{
    struct story t;

    start(&t, recover, 3);
    mark(&t);
    t.name = "new";
    ck_assert_int_eq(run(&t, 0, open_file), 0);
    ck_assert_int_eq(run(&t, 0, append), 0);
    scene_run(&t.s, 8000);
    fail_and_restore(&t);
    ck_assert_int_eq(run(&t, 0, sync_file), -TC_E_STALE);
}
BOTH_WAYS(file_gone, check_file_gone)

/* An overwrite survives, and so does an append that is entirely buffered. Neither gets an error. */
static void check_nothing_lost(bool recover)
{
    struct story t;

    start(&t, recover, 3);
    mark(&t);
    t.fill = 'b';
    ck_assert_int_eq(run(&t, 0, open_file), 0);
    ck_assert_int_eq(run(&t, 0, overwrite), 0);
    scene_run(&t.s, 8000);
    ck_assert_int_eq(run(&t, 0, append), 0);
    t.s.holds[0] = (struct hold){MSG_WRITE, WIRE_REQUEST, NULL, UINT64_MAX, UINT32_MAX};
    restore_disaster(t.restorer, &t.point);
    t.s.holds[0].times = 0;
    restore(&t);
    ck_assert_int_eq(run(&t, 0, sync_file), 0);
    ck_assert_int_eq(run(&t, 1, count), 2L * LEN);
}
BOTH_WAYS(nothing_lost, check_nothing_lost)

/* The restored state has the lease, but not the size. A later lease has replaced the size that the nodes had recorded under it. */
static void check_open_at_the_time(bool recover)
{
    struct story t;

    start(&t, recover, 3);
    ck_assert_int_eq(run(&t, 0, open_file), 0);
    ck_assert_int_eq(run(&t, 0, append), 0);
    ck_assert_int_eq(run(&t, 0, sync_file), 0);
    mark(&t);
    scene_run(&t.s, 3000);
    ck_assert_int_eq(run(&t, 1, append_elsewhere), 0);
    fail_and_restore(&t);
    ck_assert_int_eq(run(&t, 1, count), 3L * LEN);
    ck_assert_int_eq(run(&t, 0, sync_file), 0);
}
BOTH_WAYS(open_at_the_time, check_open_at_the_time)

/*
 * The dump has the lease, and only the nodes know the size. The leader looks for the leases of dead sessions once a second. In one of
 * these rounds, that falls between the proposal and the commit of the load's last entry, when it knows no node that it could ask.
 */
START_TEST(slow_load)
{
    enum { ROUND_TRIP_MS = 160 };

    for (unsigned pause_ms = 0; pause_ms < 1000 + ROUND_TRIP_MS; pause_ms += ROUND_TRIP_MS) {
        struct story t;

        start(&t, false, 3);
        t.name = "new";
        ck_assert_int_eq(run(&t, 0, put), 0);
        mark(&t);
        t.point.pause_ms = pause_ms;
        t.s.holds[0] = (struct hold){MSG_RAFT_RAISED, WIRE_NOTICE, NULL, ROUND_TRIP_MS / 2 * NS_PER_MS, UINT32_MAX};
        fail_and_restore(&t);
        ck_assert_int_eq(run(&t, 1, count), LEN);
    }
}
END_TEST

/*
 * The only node that answers has missed the previous restore, under which the others have stored a file. With @on_peers, that restore had
 * too few nodes as well, but the node has seen its map on the others.
 */
static void check_missed_restore(bool on_peers)
{
    struct story t;

    start(&t, false, 3);
    mark(&t);
    sim_node_pause(t.s.c->stores[0].node, true);
    restore_disaster(t.restorer, &t.point);
    sim_node_pause(t.s.c->stores[1].node, on_peers);
    ck_assert_int_eq(restore_run(t.restorer, &t.point, PLACEMENT_AUTO), RESTORE_ALLOWED);
    sim_node_pause(t.s.c->stores[1].node, false);
    restore_redundancy(t.restorer);
    t.name = "between";
    ck_assert_int_eq(run(&t, 0, put), 0);
    restore_disaster(t.restorer, &t.point);
    sim_node_pause(t.s.c->stores[0].node, !on_peers);
    scene_run(&t.s, 10000);
    for (unsigned i = 0; i < 3; i++)
        sim_node_pause(t.s.c->stores[i].node, i > 0);
    ck_assert_int_eq(restore_run(t.restorer, &t.point, PLACEMENT_AUTO), RESTORE_ALLOWED);
    for (unsigned i = 1; i < 3; i++)
        sim_node_pause(t.s.c->stores[i].node, false);
    restore_redundancy(t.restorer);
    t.name = "after";
    t.fill = 'b';
    ck_assert_int_eq(run(&t, 1, put), 0); /* The oracle fails if a session, inode number or epoch is issued again. */
    ck_assert_int_eq(run(&t, 0, count), LEN);
}
BOTH_WAYS(restore_that_only_silent_nodes_know, check_missed_restore)

/* The operator forces the second restore while no node answers. */
static void check_restore_without_nodes(bool recover)
{
    struct story t;

    start(&t, recover, 3);
    mark(&t);
    fail_and_restore(&t);
    t.name = "between";
    ck_assert_int_eq(run(&t, 0, put), 0);
    restore_disaster(t.restorer, &t.point);
    for (unsigned i = 0; i < 3; i++)
        sim_node_pause(t.s.c->stores[i].node, true);
    ck_assert_int_eq(restore_run(t.restorer, &t.point, PLACEMENT_OWN), RESTORE_ALLOWED);
    for (unsigned i = 0; i < 3; i++)
        sim_node_pause(t.s.c->stores[i].node, false);
    restore_redundancy(t.restorer);
    t.name = "after";
    t.fill = 'b';
    ck_assert_int_eq(run(&t, 1, put), 0); /* The oracle fails if a session, inode number or epoch is issued again. */
    ck_assert_int_eq(run(&t, 0, count), LEN);
}
BOTH_WAYS(restore_without_nodes, check_restore_without_nodes)

/* ---- snapshots (17.5) ---- */

static void snapshots_start(struct story *t, bool recover)
{
    start(t, recover, 3);
    ck_assert_int_eq(run(t, 0, take_snapshots), 0);
    scene_run(&t->s, 3000);
    mark(t);
}

static void snapshots_verify(struct story *t)
{
    ck_assert_int_eq(run(t, 1, count_in_deleted), -TC_E_NOENT);
    t->fill = 'a';
    ck_assert_int_eq(run(t, 1, count_in_kept), LEN);
    t->fill = 'c';
    ck_assert_int_eq(run(t, 1, count), LEN);
}

/* No node has to be heard from after the restore, because the command has fetched their list. */
static void check_deleted(bool recover)
{
    struct story t;

    snapshots_start(&t, recover);
    ck_assert_int_eq(run(&t, 0, delete_snapshot), 0);
    scene_run(&t.s, 10000);
    t.s.holds[0] = (struct hold){MSG_STORE_REGISTER, WIRE_REQUEST, NULL, UINT64_MAX, UINT32_MAX};
    fail_and_restore(&t);
    ck_assert_int_eq(run(&t, 1, count_in_deleted), -TC_E_NOENT);
    t.s.holds[0].times = 0;
    snapshots_verify(&t);
}
BOTH_WAYS(snapshot_deleted, check_deleted)

/* Only one node has learned of the deletion and dropped the blocks. It is suspended during the restore, and never restarts. */
static void check_known_to_one(bool recover)
{
    struct story t;

    snapshots_start(&t, recover);
    for (unsigned i = 1; i < 3; i++)
        t.s.holds[i] = (struct hold){MSG_MAP_GET, WIRE_REPLY, t.s.c->stores[i].node, UINT64_MAX, UINT32_MAX};
    ck_assert_int_eq(run(&t, 0, delete_snapshot), 0);
    scene_run(&t.s, 10000);
    restore_disaster(t.restorer, &t.point);
    t.s.holds[1].times = t.s.holds[2].times = 0;
    sim_node_pause(t.s.c->stores[0].node, true);
    restore(&t);
    t.fill = 'b';
    ck_assert_int_eq(run(&t, 1, count_in_deleted), LEN);
    sim_node_pause(t.s.c->stores[0].node, false);
    scene_run(&t.s, 8000);
    snapshots_verify(&t);
}
BOTH_WAYS(snapshot_deletion_known_to_one, check_known_to_one)

/* ---- databases and their journals (1.14) ---- */

static void put_as(struct story *t, const char *name, char fill)
{
    t->name = name;
    t->fill = fill;
    ck_assert_int_eq(run(t, 0, put), 0);
}

static int count_as(struct story *t, const char *name, char fill)
{
    t->name = name;
    t->fill = fill;
    return run(t, 1, count);
}

/* The nodes keep the journal's data, as they do for a file in the trash. */
static int retire_journal(struct actor *a, struct story *t TC_UNUSED)
{
    return a_rename(a, root(a), "f-journal", root(a), "retired", 0);
}

static int count_in_copy(struct actor *a, struct story *t)
{
    char name[32];
    int r = a_lookup(a, root(a), "f");

    (void)snprintf(name, sizeof name, "inode-%llu", (unsigned long long)a->ino);
    r = r ? r : a_lookup(a, root(a), "lost+found");
    t->name = name;
    r = r ? r : count_in(a, t, a->ino);
    t->name = NULL;
    return r;
}

/* The saved metadata has the journal of a transaction on "f", and nobody holds a lease. */
static void transaction_start(struct story *t, bool recover)
{
    start(t, recover, 3);
    put_as(t, "f-journal", 'j');
    ck_assert_int_eq(count_as(t, "f-journal", 'j'), LEN);
    mark(t);
}

/* A client that looks for the journal while the nodes' answers are held up must not find it before the verdict. */
static void check_journal_outdated(bool recover)
{
    struct story t;

    transaction_start(&t, recover);
    put_as(&t, "f", 'b');
    ck_assert_int_eq(run(&t, 0, retire_journal), 0);
    put_as(&t, "f-journal", 'k');
    put_as(&t, "f", 'c');
    t.s.holds[0] = (struct hold){MSG_CHUNK_SURVEY, WIRE_REPLY, NULL, UINT64_MAX, UINT32_MAX};
    fail_and_restore(&t);
    t.name = "f-journal";
    step_begin(&t, 1, count);
    scene_run(&t.s, 5000);
    ck_assert(!t.s.ended);
    t.s.holds[0].times = 0;
    ck_assert_int_eq(step_end(&t), -TC_E_NOENT);
    ck_assert_int_eq(count_as(&t, "f-journal.stale", 'j'), LEN);
    ck_assert_int_eq(count_as(&t, "f", 'c'), LEN);
    ck_assert_int_eq(run(&t, 1, count_in_copy), LEN);
}
BOTH_WAYS(journal_outdated, check_journal_outdated)

/* The transaction has extended both files since the metadata was saved, and another file was created after it had stopped. */
static void check_journal_hot(bool recover)
{
    struct story t;

    transaction_start(&t, recover);
    ck_assert_int_eq(run(&t, 0, append_elsewhere), 0);
    t.name = "f";
    t.fill = 'a';
    ck_assert_int_eq(run(&t, 0, append_elsewhere), 0);
    put_as(&t, "unrelated", 'u');
    fail_and_restore(&t);
    ck_assert_int_eq(count_as(&t, "f-journal", 'j'), 2L * LEN);
    ck_assert_int_eq(count_as(&t, "f", 'a'), 2L * LEN);
}
BOTH_WAYS(journal_hot, check_journal_hot)

/* ---- placement (1.10) ---- */

static void drain(struct story *t, uint32_t node)
{
    uint64_t store = cluster_store_of(t->s.c, node);

    ck_assert_uint_ne(store, 0);
    for (unsigned i = 0; i < 120 && cluster_store_holds(t->s.c, store); i++) {
        cluster_say(t->s.c, node, STORE_DRAIN);
        scene_run(&t->s, 500);
    }
    ck_assert(!cluster_store_holds(t->s.c, store));
}

static void nodes_pause(struct story *t, unsigned from, unsigned to, bool on)
{
    for (unsigned i = from; i < to; i++)
        sim_node_pause(t->s.c->stores[i].node, on);
}

/* The set of nodes is the same, but half of them have handed their data to the others. */
static void check_moved(bool recover)
{
    struct story t;

    start(&t, recover, 6);
    ck_assert_int_eq(run(&t, 0, put_all), 0);
    scene_run(&t.s, 3000);
    mark(&t);
    for (uint32_t node = 1; node <= 3; node++)
        drain(&t, node);
    scene_run(&t.s, 10000);
    restore_disaster(t.restorer, &t.point);
    nodes_pause(&t, 0, 6, true);
    ck_assert_int_eq(restore_run(t.restorer, &t.point, PLACEMENT_AUTO), RESTORE_NO_NODES);
    ck_assert_int_eq(restore_run(t.restorer, &t.point, PLACEMENT_NODES), RESTORE_NO_NODES);
    nodes_pause(&t, 0, 4, false);
    ck_assert_int_eq(restore_run(t.restorer, &t.point, PLACEMENT_AUTO), RESTORE_TOO_FEW_NODES);
    nodes_pause(&t, 4, 5, false);
    restore(&t);
    nodes_pause(&t, 5, 6, false);
    scene_run(&t.s, 20000);
    ck_assert_int_eq(run(&t, 1, count_all), (long)FILES * LEN);
}
BOTH_WAYS(data_has_moved, check_moved)

/* With three nodes, each holds everything, so one that answers is enough. */
static void check_one_of_three(bool recover)
{
    struct story t;

    start(&t, recover, 3);
    mark(&t);
    restore_disaster(t.restorer, &t.point);
    nodes_pause(&t, 1, 3, true);
    restore(&t);
    nodes_pause(&t, 1, 3, false);
    ck_assert_int_eq(run(&t, 1, count), LEN);
}
BOTH_WAYS(one_node_of_three, check_one_of_three)

/* ---- clean files (7) ---- */

/* The restored state calls the file clean, but the first node has missed an overwrite since. The comparison ends only if @compared. */
static void miss_overwrite(struct story *t, bool recover, bool compared)
{
    start(t, recover, 3);
    mark(t);
    store_kill(&t->s.c->stores[0]);
    t->fill = 'b';
    ck_assert_int_eq(run(t, 0, put), 0);
    scene_run(&t->s, 3000);
    t->s.holds[0] = (struct hold){MSG_CHUNK_SURVEY, WIRE_REPLY, NULL, UINT64_MAX, compared ? 0 : UINT32_MAX};
    fail_and_restore(t);
}

/* The first node is the only one to answer for a while. */
static void read_from_lagging_replica(struct story *t, unsigned client, int (*step)(struct actor *a, struct story *t))
{
    nodes_pause(t, 1, 3, true);
    store_boot(&t->s.c->stores[0]);
    step_begin(t, client, step);
    scene_run(&t->s, 5000);
    nodes_pause(t, 1, 3, false);
    ck_assert_int_eq(step_end(t), LEN);
}

static void check_lagging_writer(bool recover)
{
    struct story t;

    miss_overwrite(&t, recover, true);
    read_from_lagging_replica(&t, 0, count);
}
BOTH_WAYS(writer_distrusts_a_lagging_replica, check_lagging_writer)

static void check_lagging_reader(bool recover)
{
    struct story t;

    miss_overwrite(&t, recover, false);
    read_from_lagging_replica(&t, 1, count);
    miss_overwrite(&t, recover, true);
    restore_accept(t.restorer);
    read_from_lagging_replica(&t, 1, count);
}
BOTH_WAYS(reader_distrusts_a_lagging_replica, check_lagging_reader)

static int take_snapshot(struct actor *a, struct story *t TC_UNUSED)
{
    return a_snapshot(a, root(a), "kept");
}

/* The snapshot is taken before the comparison has found the overwrite. */
static void check_lagging_snapshot(bool recover)
{
    struct story t;

    miss_overwrite(&t, recover, false);
    ck_assert_int_eq(run(&t, 1, take_snapshot), 0);
    t.s.holds[0].times = 0;
    restore_accept(t.restorer);
    read_from_lagging_replica(&t, 1, count_in_kept);
}
BOTH_WAYS(snapshot_distrusts_a_lagging_replica, check_lagging_snapshot)

/* One replica is enough for a file that the comparison has confirmed, also in a snapshot. */
static void check_confirmed(bool recover)
{
    struct story t;

    start(&t, recover, 3);
    ck_assert_int_eq(run(&t, 0, take_snapshot), 0);
    mark(&t);
    fail_and_restore(&t);
    restore_accept(t.restorer);
    nodes_pause(&t, 1, 3, true);
    ck_assert_int_eq(run(&t, 1, count), LEN);
    ck_assert_int_eq(run(&t, 1, count_in_kept), LEN);
}
BOTH_WAYS(confirmed_file_needs_one_replica, check_confirmed)

int main(void)
{
    const TTest *const tests[] = {append_written_back, append_closed, append_replaced, append_partly_buffered, truncate_undone, file_gone,
                                  nothing_lost, open_at_the_time, slow_load, queued_trim_spares_what_is_held,
                                  restore_that_only_silent_nodes_know, restore_without_nodes,
                                  snapshot_deleted, snapshot_deletion_known_to_one,
                                  journal_outdated, journal_hot, data_has_moved, one_node_of_three, writer_distrusts_a_lagging_replica,
                                  reader_distrusts_a_lagging_replica, snapshot_distrusts_a_lagging_replica,
                                  confirmed_file_needs_one_replica};

    return cases_run("restore", tests, ARRAY_SIZE(tests));
}
