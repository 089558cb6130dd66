/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for owned directories (PROTOCOL 22).
 *
 * The old client owns two volumes. In each it has synced 'a' to a locked file, and holds the delegation of a directory. It then writes 'b',
 * which must appear only in the volume that stays with it.
 */
#include <string.h>
#include <sys/stat.h>

#include "client/inodes/inodes.h"
#include "common/wire/messages/owners.h"
#include "sim/nemesis.h"
#include "sim/scene.h"

enum { OLD, NEW, THIRD };
enum { MOVES, STAYS, VOLUMES };
enum { SILENT_MS = 2500, LATE_MS = 30000 };
enum { SPAN = 64 * BLOCK_SIZE, MIDDLE = 8 * BLOCK_SIZE };

#define OK(call) ck_assert_int_eq(call, 0)
#define FAILS(error, call) ck_assert_int_eq(call, -TC_E_##error)

static const struct file_lock exclusive = {.owner = 1, .end = LOCK_END, .type = LOCK_EXCLUSIVE};

static struct scene s;
static struct {
    struct volume {
        uint64_t top, dir, ino;
        struct tc_file *file;
    } volumes[VOLUMES];
    struct tc_file *idle; /* another descriptor of the file that moves, which has written nothing */
    char seen[VOLUMES + 1];
    actor_fn *step;
    uint32_t faults;
    unsigned span_reads;
} it;

/* ---- the clients ---- */

static int acquire(struct actor *a, unsigned volume, bool in_use)
{
    return a_owner_acquire(a, &(struct owner_req){.op = OWNER_CLAIM, .ino = it.volumes[volume].top, .in_use = in_use});
}

static int fill(struct actor *a, struct tc_file *f, char byte)
{
    char data[LEN];

    return a_write(a, f, memset(data, byte, sizeof data), sizeof data, 0, false);
}

static uint64_t make(struct actor *a, uint64_t parent, const char *name, uint32_t type)
{
    OK(a_make(a, parent, name, type | 0755, true));
    return a->ino;
}

static void prepare(struct actor *a)
{
    for (unsigned k = 0; k < VOLUMES; k++) {
        struct volume *v = &it.volumes[k];

        v->top = make(a, INO_ROOT, k == MOVES ? "moves" : "stays", S_IFDIR);
        OK(acquire(a, k, false));
        v->dir = make(a, v->top, "dir", S_IFDIR);
        v->ino = make(a, v->dir, "file", S_IFREG);
        OK(a_open(a, v->ino, TC_OPEN_READ | TC_OPEN_WRITE, &v->file));
        OK(a_lock(a, v->file, &exclusive, 0));
        OK(fill(a, v->file, 'a'));
        OK(a_fsync(a, v->file));
    }
    OK(a_open(a, it.volumes[MOVES].ino, TC_OPEN_WRITE, &it.idle));
}

static void write_both(struct actor *a)
{
    for (unsigned k = 0; k < VOLUMES; k++)
        OK(fill(a, it.volumes[k].file, 'b'));
}

/* The pause puts the operations that depend on a refused one into the next batch. */
static void create_in_both(struct actor *a)
{
    uint64_t dirs[VOLUMES];

    for (unsigned k = 0; k < VOLUMES; k++)
        dirs[k] = make(a, it.volumes[k].dir, "new", S_IFDIR);
    actor_sleep(a, 50 * NS_PER_MS);
    for (unsigned k = 0; k < VOLUMES; k++) {
        OK(a_chmod(a, make(a, dirs[k], "inner", S_IFREG), 0600));
        OK(a_rename(a, it.volumes[k].dir, "file", dirs[k], "renamed", 0));
    }
}

static void only_one_directory_fails(struct actor *a)
{
    FAILS(IO, a_fsync_dir(a, it.volumes[MOVES].dir));
    OK(a_fsync_dir(a, it.volumes[STAYS].dir));
}

static void only_one_directory_changed(struct actor *a)
{
    FAILS(NOENT, a_lookup(a, it.volumes[MOVES].dir, "new"));
    OK(a_lookup(a, it.volumes[MOVES].dir, "file"));
    OK(a_lookup(a, it.volumes[STAYS].dir, "new"));
    OK(a_list(a, a->ino));
    ck_assert_uint_eq(a->n_entries, 2);
}

static void claim(struct actor *a)
{
    OK(acquire(a, MOVES, false));
}

static void claim_is_refused(struct actor *a)
{
    FAILS(BUSY, acquire(a, MOVES, false));
}

static void release(struct actor *a)
{
    struct wire_arena arena = {0};
    struct owner_res res;

    OK(a_leader_request(a, MSG_OWNER_GET, &(struct owner_get_req){.ino = it.volumes[MOVES].top}));
    OK(wire_decode(slice_of(a->data, a->len), &owner_res_schema, &arena, &res));
    wire_arena_fini(&arena);
    OK(a_leader_request(a, MSG_OWNER, &(struct owner_req){.op = OWNER_RELEASE, .ino = res.ino, .serial = res.serial}));
}

static void take_lock(struct actor *a)
{
    OK(a_open(a, it.volumes[MOVES].ino, TC_OPEN_WRITE, &s.f));
    OK(a_lock(a, s.f, &exclusive, 0));
    tc_release(a->cl->tc, s.f);
}

static void only_one_volume_works(struct actor *a)
{
    ck_assert_int_lt(fill(a, it.volumes[MOVES].file, 'c'), 0);
    FAILS(ROFS, fill(a, it.idle, 'c'));
    FAILS(ROFS, a_make(a, it.volumes[MOVES].dir, "late", S_IFREG | 0644, true));
    FAILS(ROFS, acquire(a, MOVES, true));
    OK(acquire(a, STAYS, true));
    OK(fill(a, it.volumes[STAYS].file, 'b'));
    OK(a_fsync(a, it.volumes[STAYS].file));
}

static void only_new_files_work(struct actor *a)
{
    FAILS(IO, fill(a, it.idle, 'c'));
    OK(a_open(a, it.volumes[MOVES].ino, TC_OPEN_WRITE, &s.f));
    OK(fill(a, s.f, 'd'));
    OK(a_fsync(a, s.f));
    (void)make(a, it.volumes[MOVES].dir, "new", S_IFREG);
    OK(a_fsync_dir(a, it.volumes[MOVES].dir));
    OK(a_fsync(a, it.volumes[STAYS].file));
}

static void claim_the_other(struct actor *a)
{
    OK(acquire(a, STAYS, false));
}

static void the_other_reports_its_loss(struct actor *a)
{
    FAILS(IO, a_fsync_dir(a, it.volumes[STAYS].dir));
    OK(a_open(a, it.volumes[STAYS].ino, TC_OPEN_WRITE, &s.f));
    FAILS(IO, a_fsync(a, s.f));
}

static void read_both(struct actor *a)
{
    for (unsigned k = 0; k < VOLUMES; k++) {
        OK(a_open(a, it.volumes[k].ino, TC_OPEN_READ, &s.f));
        OK(a_read(a, s.f, 0, LEN));
        it.seen[k] = (char)(a->len ? a->data[a->len - 1] : '-');
        tc_release(a->cl->tc, s.f);
    }
}

static void write_span(struct actor *a)
{
    static char data[SPAN];

    OK(a_write(a, it.volumes[MOVES].file, memset(data, 'a', SPAN), SPAN, 0, false));
    OK(a_fsync(a, it.volumes[MOVES].file));
}

static void write_middle_in_vain(struct actor *a)
{
    char data[BLOCK_SIZE];

    OK(a_write(a, it.volumes[MOVES].file, memset(data, 'b', sizeof data), sizeof data, MIDDLE, false));
    ck_assert_int_lt(a_fsync(a, it.volumes[MOVES].file), 0);
}

static void read_span(struct actor *a)
{
    struct tc_file *f;

    OK(a_open(a, it.volumes[MOVES].ino, TC_OPEN_READ, &f));
    OK(a_read(a, f, 0, SPAN));
    it.seen[MOVES] = (char)a->data[MIDDLE];
    it.span_reads++;
    tc_release(a->cl->tc, f);
}

/* ---- the script ---- */

static void step_and_end(struct actor *a)
{
    ck_assert(actor_ready(a));
    it.step(a);
    s.ended = true;
}

static void run(unsigned client, actor_fn *step)
{
    s.ended = false;
    it.step = step;
    actor_new(&s.c->clients[client], step_and_end, NULL);
    ck_assert_msg(scene_wait(&s, &s.ended, 60000), "the call hangs: %s", s.c->why);
}

static void start(void)
{
    s = (struct scene){.behind = true, .faults = it.faults};
    ck_assert(scene_start(&s, 2, NULL));
    run(OLD, prepare);
}

static void fail_over_after(actor_fn *change)
{
    scene_cut(&s, OLD, true, true, true);
    run(OLD, change);
    scene_run(&s, SILENT_MS);
    run(NEW, claim);
}

static void reconnect(void)
{
    sim_net_heal(s.c->s);
    scene_run(&s, 6000);
}

static const char *contents(unsigned reader)
{
    run(reader, read_both);
    return it.seen;
}

START_TEST(a_live_owner_keeps_the_volume)
{
    start();
    scene_run(&s, 20000);
    run(NEW, claim_is_refused);
    sim_node_pause(cluster_leader(s.c)->node, true);
    run(NEW, claim_is_refused);
    run(OLD, write_both);
}
END_TEST

START_TEST(a_release_loses_nothing)
{
    start();
    run(OLD, write_both);
    run(OLD, release);
    run(NEW, claim);
    run(OLD, only_one_volume_works);
    ck_assert_str_eq(contents(NEW), "bb");
}
END_TEST

START_TEST(buffered_data_is_discarded)
{
    start();
    fail_over_after(write_both);
    reconnect();
    run(OLD, only_one_volume_works);
    ck_assert_str_eq(contents(NEW), "ab");
}
END_TEST

START_TEST(locks_in_other_volumes_survive)
{
    start();
    fail_over_after(write_both);
    run(NEW, take_lock);
    reconnect();
    run(OLD, only_one_volume_works);
    ck_assert_uint_eq(s.c->clients[OLD].tc->stats.expiries, 0);
}
END_TEST

START_TEST(operations_in_other_volumes_survive)
{
    start();
    fail_over_after(create_in_both);
    reconnect();
    run(OLD, only_one_directory_fails);
    run(OLD, only_one_directory_changed);
    run(NEW, only_one_directory_changed);
}
END_TEST

START_TEST(the_volume_returns)
{
    start();
    scene_cut(&s, OLD, true, true, true);
    run(OLD, write_both);
    fail_over_after(create_in_both);
    run(NEW, release);
    sim_net_heal(s.c->s);
    run(OLD, claim);
    scene_run(&s, 3000);
    ck_assert_str_eq(contents(OLD), "ab");
    run(OLD, only_new_files_work);
    ck_assert_str_eq(contents(NEW), "db");
}
END_TEST

START_TEST(only_one_of_two_volumes_returns)
{
    start();
    scene_cut(&s, OLD, true, true, true);
    run(OLD, write_both);
    fail_over_after(create_in_both);
    run(NEW, claim_the_other);
    run(NEW, release);
    reconnect();
    run(OLD, claim);
    run(OLD, the_other_reports_its_loss);
}
END_TEST

/* The machine that fails is also a storage node, which has yet to receive the old client's last writes. */
START_TEST(late_write_to_a_partitioned_node)
{
    start();
    s.holds[0] = (struct hold){.type = MSG_WRITE, .kind = WIRE_REQUEST, .ns = LATE_MS * NS_PER_MS, .times = UINT32_MAX};
    run(OLD, write_both);
    scene_run(&s, 1500);
    sim_node_pause(s.c->clients[OLD].node, true);
    s.holds[0].times = 0;
    for (unsigned k = 0; k < s.c->opt.n_meta + s.c->opt.n_store; k++) {
        sim_net_cut(s.c->s, s.c->stores[0].node, cluster_node(s.c, k), true);
        sim_net_cut(s.c->s, cluster_node(s.c, k), s.c->stores[0].node, true);
    }
    scene_run(&s, SILENT_MS);
    run(NEW, claim);
    scene_run(&s, LATE_MS);
    reconnect();
    scene_run(&s, 15000);
    ck_assert_int_eq(contents(NEW)[MOVES], 'a');
}
END_TEST

/* A write reaches only one node, where @reader finds it. Both stall before the repair arrives, and the reader resumes after the move. */
static void late_repair_by(unsigned reader)
{
    s = (struct scene){.behind = true};
    ck_assert(scene_start(&s, 3, NULL));
    run(OLD, prepare);
    run(OLD, write_span);
    run(NEW, read_span);
    for (unsigned k = 1; k < 3; k++)
        s.holds[k] = (struct hold){MSG_WRITE, WIRE_REQUEST, s.c->stores[k].node, UINT64_MAX, UINT32_MAX};
    actor_new(&s.c->clients[OLD], write_middle_in_vain, NULL);
    scene_run(&s, 200);
    if (reader != OLD)
        sim_node_pause(s.c->clients[OLD].node, true);
    s.holds[0] = (struct hold){MSG_READ, WIRE_REQUEST, s.c->stores[2].node, UINT64_MAX, UINT32_MAX};
    s.holds[3] = (struct hold){MSG_RECONCILE, WIRE_REQUEST, NULL, UINT64_MAX, UINT32_MAX};
    actor_new(&s.c->clients[reader], read_span, NULL);
    scene_run(&s, reader == OLD ? 200 : 8000);
    sim_node_pause(s.c->clients[reader].node, true);
    sim_node_pause(s.c->stores[0].node, true);
    memset(s.holds, 0, sizeof s.holds);
    scene_run(&s, SILENT_MS);
    run(NEW, claim);
    if (reader != OLD)
        run(NEW, read_both); /* Reading other blocks revokes the reader's lease. */
    scene_run(&s, 90000);
    run(NEW, read_span);
    ck_assert_int_eq(it.seen[MOVES], 'a');
    sim_node_pause(s.c->clients[reader].node, false);
    scene_run(&s, 15000);
    ck_assert_uint_eq(it.span_reads, 3);
    run(NEW, read_span);
    ck_assert_int_eq(it.seen[MOVES], 'a');
}

START_TEST(late_repair_by_the_former_owner)
{
    late_repair_by(OLD);
}
END_TEST

START_TEST(late_repair_by_another_reader)
{
    late_repair_by(THIRD);
}
END_TEST

/* The reader of an unclean file normally takes the write lease. */
START_TEST(a_former_owner_can_read)
{
    start();
    s.holds[0] = (struct hold){.type = MSG_RECONCILE, .kind = WIRE_REQUEST, .ns = 12 * NS_PER_S, .times = 1};
    fail_over_after(write_both);
    sim_net_heal(s.c->s);
    ck_assert_str_eq(contents(OLD), "ab");
    ck_assert(inode_find(s.c->clients[OLD].tc, it.volumes[MOVES].ino)->write_refused);
}
END_TEST

START_TEST(disks_are_full)
{
    it.faults = FAULT_FULL;
    start();
    for (unsigned k = 0; k < s.c->opt.n_meta + s.c->opt.n_store; k++)
        sim_disk_others(sim_node_disk(cluster_node(s.c, k)), true);
    fail_over_after(write_both);
    reconnect();
    run(OLD, claim_is_refused);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {a_live_owner_keeps_the_volume, a_release_loses_nothing, buffered_data_is_discarded,
                                  locks_in_other_volumes_survive, operations_in_other_volumes_survive, the_volume_returns,
                                  only_one_of_two_volumes_returns, late_write_to_a_partitioned_node, late_repair_by_the_former_owner,
                                  late_repair_by_another_reader, a_former_owner_can_read, disks_are_full};

    return cases_run("owners", tests, ARRAY_SIZE(tests));
}
