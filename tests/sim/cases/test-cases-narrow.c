/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for snapshots of unclean files while a storage node is down (PROTOCOL 6.11).
 *
 * In each of them a machine dies while it is writing: its client had synced 'a', and its storage node alone has the 'b' that followed.
 */
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "common/wire/messages/digests.h"
#include "meta/nodes/fsm_replication.h"
#include "sim/restore.h"
#include "sim/scene.h"

enum { WRITER, OTHER };
enum { FIRST, SECOND, DEAD }; /* storage nodes */

struct play {
    struct scene s;
    const char *name; /* of the file that the next actor uses */
    uint64_t dir;     /* that has it; 0: the root */
    uint8_t byte;     /* to write, or as it was read */
    uint64_t snapshot;
};

/* ---- the clients ---- */

static uint64_t dir_of(struct actor *a, const struct play *p)
{
    return p->dir ? p->dir : tc_client_root(a->cl->tc);
}

static void write_and_sync(struct actor *a)
{
    struct play *p = a->arg;
    uint8_t data[LEN];
    struct tc_file *f;
    int r;

    memset(data, p->byte, sizeof data);
    ck_assert(actor_ready(a));
    r = a_make(a, dir_of(a, p), p->name, S_IFREG | 0644, false);
    r = r ? r : a_open(a, a->ino, TC_OPEN_READ | TC_OPEN_WRITE, &f);
    r = r ? r : a_write(a, f, data, sizeof data, 0, false);
    p->s.status = r ? r : a_fsync(a, f);
    p->s.ended = true;
}

static void read_last_byte(struct actor *a)
{
    struct play *p = a->arg;
    struct tc_file *f;
    int r;

    ck_assert(actor_ready(a));
    r = a_lookup(a, dir_of(a, p), p->name);
    r = r ? r : a_open(a, a->ino, TC_OPEN_READ, &f);
    p->s.status = r ? r : a_read(a, f, 0, LEN);
    p->byte = p->s.status == 0 && a->len == LEN ? a->data[LEN - 1] : 0;
    p->s.ended = true;
}

static void take_snapshot(struct actor *a)
{
    struct play *p = a->arg;

    ck_assert(actor_ready(a));
    p->s.status = a_snapshot(a, tc_client_root(a->cl->tc), "s");
    p->snapshot = a->ino;
    p->s.ended = true;
}

static void launch(struct play *p, unsigned client, actor_fn *fn)
{
    p->s.ended = false;
    actor_new(&p->s.c->clients[client], fn, p);
}

static int run(struct play *p, unsigned client, actor_fn *fn)
{
    launch(p, client, fn);
    ck_assert_msg(scene_wait(&p->s, &p->s.ended, 30000), "the call hangs: %s", p->s.c->why);
    return p->s.status;
}

static void cut_off(struct play *p, unsigned client, unsigned nodes)
{
    for (unsigned i = 0; i < p->s.c->opt.n_store; i++)
        sim_net_cut(p->s.c->s, p->s.c->clients[client].node, p->s.c->stores[i].node, nodes >> i & 1);
}

static void write_file(struct play *p, unsigned client, const char *name, uint8_t byte)
{
    p->dir = 0;
    p->name = name;
    p->byte = byte;
    ck_assert_int_eq(run(p, client, write_and_sync), 0);
}

/* A new process has nothing in its cache. It cannot reach the nodes @without. */
static uint8_t read_anew(struct play *p, uint64_t dir, const char *name, unsigned without)
{
    client_kill(&p->s.c->clients[OTHER]);
    client_boot(&p->s.c->clients[OTHER]);
    cut_off(p, OTHER, without);
    p->dir = dir;
    p->name = name;
    ck_assert_int_eq(run(p, OTHER, read_last_byte), 0);
    cut_off(p, OTHER, 0);
    return p->byte;
}

/* ---- the cluster ---- */

static struct meta_server *leader(struct play *p)
{
    for (unsigned i = 0; i < 100 && !cluster_leader(p->s.c); i++)
        scene_run(&p->s, 100);
    ck_assert_ptr_nonnull(cluster_leader(p->s.c));
    return cluster_leader(p->s.c)->server;
}

static unsigned count_groups(struct play *p, bool (*is)(const struct map_pg *pg))
{
    unsigned n = 0;

    for (uint32_t i = 0; i < p->s.c->opt.pg_count; i++)
        n += is(fsm_pg(meta_server_fsm(leader(p)), i));
    return n;
}

static bool is_narrowed(const struct map_pg *pg)
{
    return replication_narrowed(pg->quorums);
}

static bool status_has(struct play *p, const char *text)
{
    char *json = meta_server_status_json(leader(p));
    bool has = strstr(json, text);

    free(json);
    return has;
}

static void drop(struct play *p, unsigned hold, uint16_t type)
{
    p->s.holds[hold] = (struct hold){.type = type, .kind = WIRE_REQUEST, .ns = UINT64_MAX, .times = UINT_MAX};
}

static void start(struct play *p)
{
    p->s.snapshots = true;
    ck_assert_ptr_nonnull(scene_start(&p->s, 2, NULL));
    write_file(p, WRITER, "f", 'a');
}

static void lose_machine(struct play *p)
{
    cut_off(p, WRITER, ~(1u << DEAD));
    p->name = "f";
    p->byte = 'b';
    launch(p, WRITER, write_and_sync);
    ck_assert(!scene_wait(&p->s, &p->s.ended, 500));
    client_kill(&p->s.c->clients[WRITER]);
    store_kill(&p->s.c->stores[DEAD]);
    scene_run(&p->s, 10);
}

static void bring_back(struct play *p, unsigned node)
{
    store_boot(&p->s.c->stores[node]);
    ck_assert(cluster_run(p->s.c, sim_now(p->s.c->s) + 30 * NS_PER_S, cluster_placed));
}

static void expect_snapshot_unchanged(struct play *p)
{
    for (unsigned i = 0; i < p->s.c->opt.n_store; i++)
        ck_assert_uint_eq(read_anew(p, p->snapshot, "f", 1u << i), 'a');
}

static void finish(struct play *p)
{
    ck_assert_msg(!p->s.c->failed, "%s", p->s.c->why);
    cluster_free(p->s.c);
}

/* ---- the cases ---- */

START_TEST(lost_write_stays_lost)
{
    struct play p = {0};

    start(&p);
    lose_machine(&p);
    ck_assert_int_eq(run(&p, OTHER, take_snapshot), 0);
    ck_assert_uint_eq(read_anew(&p, p.snapshot, "f", 0), 'a');
    ck_assert_uint_gt(count_groups(&p, is_narrowed), 0);
    ck_assert_uint_eq(fsm_unconverted(meta_server_fsm(leader(&p))), 0); /* Otherwise earlier releases would reject the map. */
    for (unsigned i = 0; i < p.s.c->opt.n_meta; i++) { /* The narrowed sets are loaded from disk. */
        member_kill(&p.s.c->members[i]);
        member_boot(&p.s.c->members[i]);
    }
    bring_back(&p, DEAD);
    expect_snapshot_unchanged(&p);
    ck_assert_uint_eq(read_anew(&p, 0, "f", 1u << FIRST), 'a');
    finish(&p);
}
END_TEST

/* The second node has missed a synced write, and is the only one left when the dead node returns. */
START_TEST(another_node_fails_for_good)
{
    struct play p = {0};

    start(&p);
    drop(&p, 0, MSG_DIGESTS);
    cut_off(&p, OTHER, 1u << SECOND);
    write_file(&p, OTHER, "g", 'c');
    client_kill(&p.s.c->clients[OTHER]);
    client_boot(&p.s.c->clients[OTHER]);
    cut_off(&p, OTHER, 0);
    lose_machine(&p);
    ck_assert_int_eq(run(&p, OTHER, take_snapshot), 0);
    store_kill(&p.s.c->stores[FIRST]);
    store_boot(&p.s.c->stores[DEAD]);
    write_file(&p, OTHER, "f", 'd');
    ck_assert_uint_eq(read_anew(&p, 0, "g", 0), 'c');
    ck_assert_uint_eq(read_anew(&p, p.snapshot, "f", 0), 'a');
    finish(&p);
}
END_TEST

/* No reconciliation erases the difference here, so only the copy before the narrowing can save the write. */
START_TEST(remaining_nodes_copy)
{
    struct play p = {0};

    start(&p);
    drop(&p, 0, MSG_DIGESTS);
    cut_off(&p, OTHER, 1u << SECOND);
    write_file(&p, OTHER, "g", 'c');
    scene_run(&p.s, 5000); /* The client ends its lease, and gives up on the replica that it cannot reach. */
    lose_machine(&p);
    ck_assert_int_eq(run(&p, OTHER, take_snapshot), 0);
    ck_assert_uint_eq(count_groups(&p, is_narrowed), p.s.c->opt.pg_count);
    store_kill(&p.s.c->stores[FIRST]);
    ck_assert_uint_eq(read_anew(&p, 0, "g", 0), 'c');
    finish(&p);
}
END_TEST

START_TEST(refusal_names_the_file)
{
    struct play p = {0};

    start(&p);
    lose_machine(&p);
    drop(&p, 0, MSG_MANIFEST);
    ck_assert_int_eq(run(&p, OTHER, take_snapshot), -TC_E_BUSY);
    ck_assert_uint_gt(count_groups(&p, map_pg_narrows), 0);
    ck_assert(status_has(&p, "a snapshot of / failed: /f has failed writes"));
    bring_back(&p, DEAD); /* Nothing can be copied, so this shows that the narrowing is cancelled. */
    ck_assert_int_eq(run(&p, OTHER, take_snapshot), 0);
    ck_assert(!status_has(&p, "a snapshot of / failed"));
    finish(&p);
}
END_TEST

START_TEST(writes_continue_if_a_remaining_node_fails)
{
    struct play p = {0};

    start(&p);
    lose_machine(&p);
    drop(&p, 0, MSG_MANIFEST);
    ck_assert_int_eq(run(&p, OTHER, take_snapshot), -TC_E_BUSY);
    store_kill(&p.s.c->stores[FIRST]);
    store_boot(&p.s.c->stores[DEAD]);
    write_file(&p, OTHER, "g", 'c');
    finish(&p);
}
END_TEST

START_TEST(below_the_level)
{
    struct play p = {.s.level = LEVEL_SCALE};

    start(&p);
    lose_machine(&p);
    ck_assert_int_eq(run(&p, OTHER, take_snapshot), -TC_E_BUSY);
    ck_assert_uint_eq(count_groups(&p, is_narrowed) + count_groups(&p, map_pg_narrows), 0);
    ck_assert(status_has(&p, "/f has failed writes") && status_has(&p, "After `tercet meta upgrade`"));
    finish(&p);
}
END_TEST

static void truncate_and_restore(struct actor *a)
{
    struct play *p = a->arg;
    uint64_t root;
    int r;

    ck_assert(actor_ready(a));
    root = tc_client_root(a->cl->tc);
    r = a_lookup(a, root, "f");
    r = r ? r : a_truncate(a, a->ino, 0);
    p->s.status = r ? r : a_restore(a, root, "f", root, "back");
    p->s.ended = true;
}

START_TEST(previous_version_is_settled)
{
    struct play p = {.s.trash = 1000};

    start(&p);
    lose_machine(&p);
    ck_assert_int_eq(run(&p, OTHER, truncate_and_restore), 0);
    scene_run(&p.s, 5000);
    bring_back(&p, DEAD);
    for (unsigned i = 0; i < p.s.c->opt.n_store; i++)
        ck_assert_uint_eq(read_anew(&p, 0, "back", 1u << i), 'a');
    finish(&p);
}
END_TEST

/* The file is copied instead of cloned for as long as it is unclean. */
START_TEST(reconciled_although_nobody_waits)
{
    struct play p = {0};

    start(&p);
    lose_machine(&p);
    ck_assert_uint_eq(read_anew(&p, 0, "f", 0), 'a');
    scene_run(&p.s, 20000);
    ck_assert_uint_eq(count_groups(&p, is_narrowed), 0);
    ck_assert(status_has(&p, "files are unclean"));
    scene_run(&p.s, 50000);
    ck_assert_uint_gt(count_groups(&p, is_narrowed), 0);
    ck_assert(!status_has(&p, "files are unclean"));
    finish(&p);
}
END_TEST

/* The dump has narrowed groups. They grow again, and one of their two members then misses a write. */
START_TEST(restore_of_a_narrowed_table)
{
    struct restore_point point;
    struct restorer *restorer;
    struct play p = {0};

    start(&p);
    lose_machine(&p);
    ck_assert_int_eq(run(&p, OTHER, take_snapshot), 0);
    restorer = restorer_new(p.s.c);
    ck_assert(restore_point_dump(restorer, &point));
    bring_back(&p, DEAD);
    drop(&p, 0, MSG_DIGESTS);
    drop(&p, 1, MSG_MANIFEST);
    cut_off(&p, OTHER, 1u << FIRST);
    write_file(&p, OTHER, "f", 'c');
    restore_disaster(restorer, &point);
    ck_assert_int_eq(restore_run(restorer, &point, PLACEMENT_OWN), RESTORE_ALLOWED);
    ck_assert_uint_eq(read_anew(&p, 0, "f", 0), 'c');
    ck_assert_uint_eq(count_groups(&p, is_narrowed), 0);
    restore_point_fini(&point);
    restorer_free(restorer);
    finish(&p);
}
END_TEST

/* The only node that answers a restore has a map from before it failed, and the other two have accepted writes since. */
START_TEST(restore_doubts_a_narrowed_map)
{
    struct restore_point point;
    struct restorer *restorer;
    struct play p = {0};

    start(&p);
    restorer = restorer_new(p.s.c);
    ck_assert(restore_point_dump(restorer, &point));
    lose_machine(&p);
    ck_assert_int_eq(run(&p, OTHER, take_snapshot), 0);
    store_kill(&p.s.c->stores[FIRST]);
    store_boot(&p.s.c->stores[DEAD]);
    write_file(&p, OTHER, "f", 'c');
    restore_disaster(restorer, &point);
    store_kill(&p.s.c->stores[SECOND]);
    store_kill(&p.s.c->stores[DEAD]);
    store_boot(&p.s.c->stores[FIRST]);
    ck_assert_int_eq(restore_run(restorer, &point, PLACEMENT_AUTO), RESTORE_TOO_FEW_NODES);
    restore_point_fini(&point);
    restorer_free(restorer);
    finish(&p);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {lost_write_stays_lost, another_node_fails_for_good, remaining_nodes_copy, refusal_names_the_file,
                                  writes_continue_if_a_remaining_node_fails, below_the_level, previous_version_is_settled,
                                  reconciled_although_nobody_waits, restore_of_a_narrowed_table, restore_doubts_a_narrowed_map};

    return cases_run("cases-narrow", tests, ARRAY_SIZE(tests));
}
