/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for a sparse file of the largest size whose index rows are lost together with their traces (PROTOCOL 4.15). Its cost must
 * not depend on that size, and what may have been data must give EIO on whichever nodes hold it later.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "admin/inspect/damaged.h"
#include "common/wire/messages/accept.h"
#include "common/wire/messages/salvage.h"
#include "meta/nodes/fsm_replication.h"
#include "meta/restore/fsm_salvage.h"
#include "sim/cases/lost_data.h"
#include "sim/restore.h"
#include "sim/scene.h"
#include "storage/chunks/chunk_file_gaps.h"
#include "storage/chunks/chunk_gaps.h"
#include "storage/server/server_int.h"

#define IMAGE_BYTES ((uint64_t)UINT32_MAX * CHUNK_SIZE)

enum { NODES = 3, GROUPS = 4, SMALL_FILES = 26, PROBES = 4 * GROUPS, FAR_CHUNK = 1 << 20 };
enum { IMAGES = 150 }; /* Their file gaps do not fit into one reply. */

static struct scene s;
static struct fibers set;
static struct tool_members servers;
static struct damaged found;
static int expected;      /* the status of every read of the image */
static uint64_t snapshot;
static uint64_t new_size; /* of the image */

/* ---- what programs do ---- */

static uint64_t far(unsigned chunk)
{
    return (uint64_t)(FAR_CHUNK + chunk) * CHUNK_SIZE;
}

static struct tc_file *open_file(struct actor *a, const char *name)
{
    struct tc_file *f;

    ck_assert(actor_ready(a) && a_lookup(a, INO_ROOT, name) == 0 && a_open(a, a->ino, TC_OPEN_READ | TC_OPEN_WRITE, &f) == 0);
    return f;
}

static void create(struct actor *a, const char *name, uint64_t size)
{
    ck_assert(actor_ready(a) && a_make(a, tc_client_root(a->cl->tc), name, S_IFREG | 0644, true) == 0);
    ck_assert_int_eq(a_truncate(a, a->ino, size), 0);
}

/* A chunk with only its first block has its data in the index, so it can be lost without a trace. */
static void write_block(struct actor *a, const char *name, uint64_t off)
{
    struct tc_file *f = open_file(a, name);
    uint8_t data[BLOCK_SIZE];

    memset(data, 'a', sizeof data);
    ck_assert(a_write(a, f, data, sizeof data, off, false) == 0 && a_fsync(a, f) == 0);
    a_release(a, f, a->cl->kills);
}

static void expect(struct actor *a, uint64_t off, int status, uint8_t byte)
{
    struct tc_file *f = open_file(a, "image");

    ck_assert_int_eq(a_read(a, f, off, BLOCK_SIZE), status);
    ck_assert(status < 0 || (a->len == BLOCK_SIZE && a->data[0] == byte));
    a_release(a, f, a->cl->kills);
}

static void create_files(struct actor *a)
{
    create(a, "image", IMAGE_BYTES);
    for (unsigned i = 0; i < PROBES; i++)
        write_block(a, "image", far(i));
    for (char name[] = "a"; name[0] < 'a' + SMALL_FILES; name[0]++) {
        create(a, name, 0);
        write_block(a, name, 0);
    }
    s.ended = true;
}

static void create_with_snapshot(struct actor *a)
{
    create_files(a);
    s.ended = false;
    ck_assert_int_eq(a_snapshot(a, INO_ROOT, "s"), 0);
    snapshot = a->ino;
    write_block(a, "a", 0); /* The nodes now have history to lose. */
    s.ended = true;
}

static void read_snapshot(struct actor *a)
{
    struct tc_file *f;

    ck_assert(a_lookup(a, snapshot, "image") == 0 && a_open(a, a->ino, TC_OPEN_READ, &f) == 0);
    for (unsigned i = PROBES; i < 2 * PROBES; i++)
        ck_assert_int_eq(a_read(a, f, far(i), BLOCK_SIZE), expected);
    a_release(a, f, a->cl->kills);
    s.ended = true;
}

static void create_many_images(struct actor *a)
{
    for (unsigned i = 0; i < IMAGES; i++)
        create(a, (char[]){'0', (char)('a' + i / 26), (char)('a' + i % 26), 0}, 0);
    create_files(a);
}

static void read_data(struct actor *a)
{
    for (unsigned i = 0; i < PROBES; i++)
        expect(a, far(i), expected, 'a');
    s.ended = true;
}

static void read_holes(struct actor *a)
{
    for (unsigned i = PROBES; i < 2 * PROBES; i++)
        expect(a, far(i), expected, 0);
    s.ended = true;
}

/* What may have been data is not skipped as a hole, and the gap can be overwritten a block at a time. */
static void seek_and_overwrite(struct actor *a)
{
    struct tc_file *f = open_file(a, "image");

    ck_assert_int_eq(a_seek(a, f, far(3 * PROBES), false), 0);
    ck_assert_uint_eq(a->off, far(3 * PROBES));
    a_release(a, f, a->cl->kills);
    write_block(a, "image", far(4 * PROBES));
    s.ended = true;
}

static void read_overwritten(struct actor *a)
{
    expect(a, far(4 * PROBES), 0, 'a');
    expect(a, far(4 * PROBES) + BLOCK_SIZE, -TC_E_DAMAGED, 0);
    s.ended = true;
}

static void resize(struct actor *a)
{
    ck_assert(actor_ready(a) && a_lookup(a, INO_ROOT, "image") == 0 && a_truncate(a, a->ino, new_size) == 0);
    s.ended = true;
}

static void delete_image(struct actor *a)
{
    ck_assert(actor_ready(a) && a_unlink(a, INO_ROOT, "image", false) == 0);
    s.ended = true;
}

/* ---- what happens to the cluster ---- */

static struct chunk_store *store_of(unsigned node)
{
    return storage_server_chunks(s.c->stores[node].server);
}

static void run(unsigned client, actor_fn *fn, int status)
{
    s.ended = false;
    expected = status;
    actor_new(&s.c->clients[client], fn, &s);
    ck_assert(scene_wait(&s, &s.ended, 60000));
}

static void await(bool (*condition)(struct cluster *c))
{
    ck_assert(cluster_run(s.c, sim_now(s.c->s) + 120 * NS_PER_S, condition));
}

/* It also checks that the image does not fill an index. */
static bool is_settled(struct cluster *c)
{
    struct member *leader = cluster_leader(c);
    bool gaps = false;

    for (unsigned i = 0; i < NODES; i++) {
        struct chunk_store_stats stats;

        chunk_store_stats(store_of(i), &stats);
        if (stats.chunks > FILE_GAP_FIRST + 1000)
            ck_abort_msg("the index of node %u grows with the size of the image", i);
        gaps = gaps || chunk_store_gaps(store_of(i));
    }
    return !gaps && leader && fsm_genesis(meta_server_fsm(leader->server))->n == c->opt.n && cluster_placed(c);
}

static bool has_file_gaps(struct cluster *c TC_UNUSED)
{
    return chunk_store_file_gaps(store_of(0)) || chunk_store_file_gaps(store_of(1)) || chunk_store_file_gaps(store_of(2));
}

static bool has_no_file_gaps(struct cluster *c)
{
    return !has_file_gaps(c);
}

static void change_replicas(uint32_t n)
{
    s.c->opt.n = n;
    s.c->opt.w = s.c->opt.r = n / 2 + 1;
    cluster_say_replication(s.c, (struct replication){n, n / 2 + 1, n / 2 + 1});
    await(is_settled);
}

static void begin(uint32_t replicas, actor_fn *fn)
{
    s = (struct scene){.snapshots = true, .metas = 1, .pgs = GROUPS};
    ck_assert(scene_start(&s, 2, NULL));
    s.c->opt.verbose = getenv("TC_VERBOSE") != NULL;
    change_replicas(replicas);
    run(0, fn, 0);
    set.env = sim_node_boot(sim_node_new(s.c->s, "operator"));
    tool_members_add(&servers, 0, s.c->members[0].endpoint);
    scene_run(&s, 15000);
}

static void checkpoint(void)
{
    for (unsigned i = 0; i < NODES; i++)
        storage_server_checkpoint(s.c->stores[i].server);
    scene_run(&s, 1000);
}

/* The nodes from @first up to @end lose the tables from @from up to @to: "b" has the file gaps, "c" the rows, and "d" the packed data. */
static void lose_tables(unsigned first, unsigned end, const char *from, const char *to)
{
    for (struct store *node = s.c->stores + first; node < s.c->stores + end; node++) {
        store_kill(node);
        spoil_tables(sim_node_disk(node->node), "store", from, to);
        store_boot(node);
    }
}

static void lose_traces(unsigned nodes)
{
    checkpoint();
    lose_tables(0, nodes, "c", "e");
    await(is_settled);
    ck_assert(has_file_gaps(s.c));
}

/* ---- what the operator does ---- */

static bool is_done(struct cluster *c TC_UNUSED)
{
    return set.n == 0;
}

static void command(fiber_fn *fn)
{
    ck_assert_int_eq(fiber_start(&set, fn, NULL), 0);
    await(is_done);
}

static int list_damage(struct fiber *f, void *arg TC_UNUSED)
{
    damaged_fini(&found);
    memset(&found, 0, sizeof found);
    ck_assert_int_eq(damaged_find(f, &servers, &found), 0);
    ck_assert(found.report.complete);
    return 0;
}

/* It accepts only the chunks that stand for the file gaps. */
static int accept_gaps(struct fiber *f, void *arg)
{
    struct storage_query *q = &found.verify.c.d;
    struct chunk_id chunks[ACCEPT_CHUNKS_MAX];
    struct accept_chunks_req req = {.chunks.items = chunks};

    (void)list_damage(f, arg);
    for (size_t i = 0; i < found.report.corrupt_chunks && req.chunks.n < ACCEPT_CHUNKS_MAX; i++) {
        if (found.chunks[i].index >= FILE_GAP_FIRST)
            chunks[req.chunks.n++] = found.chunks[i];
    }
    for (const struct map_store *node = q->map->stores; node < q->map->stores + q->map->n_stores; node++)
        ck_assert_int_eq(storage_query_call(q, node, MSG_ACCEPT_CHUNKS, &req, NULL), 0);
    return 0;
}

static void expect_listed(size_t files, uint64_t image_size)
{
    unsigned images = 0;

    scene_run(&s, 12000);
    command(list_damage);
    ck_assert_uint_eq(found.report.files.n, files);
    STATUS_FOREACH(f, found.report.files) {
        if (strcmp(f->path, "/image") != 0)
            continue;
        ck_assert_uint_ge(f->lost_bytes, (uint64_t)FILE_GAP_FIRST * CHUNK_SIZE);
        ck_assert_uint_eq(f->gap_offset, (uint64_t)FILE_GAP_FIRST * CHUNK_SIZE);
        ck_assert_uint_eq(f->gap_offset + f->gap_length, image_size);
        images++;
    }
    ck_assert_uint_eq(images, 1);
}

/* ---- the cases ---- */

START_TEST(the_largest_file_is_listed_and_ends_with_its_size)
{
    begin(1, create_files);
    lose_traces(NODES);
    expect_listed(1 + SMALL_FILES, IMAGE_BYTES);
    run(1, read_data, -TC_E_DAMAGED);
    run(0, seek_and_overwrite, 0);
    run(1, read_overwritten, 0);
    new_size = far(PROBES);
    run(0, resize, 0);
    scene_run(&s, 12000);
    new_size = IMAGE_BYTES;
    run(0, resize, 0);
    run(1, read_holes, 0);
    expect_listed(1 + SMALL_FILES, far(PROBES));
    run(0, delete_image, 0);
    await(has_no_file_gaps);
}
END_TEST

/* Nothing has read the lost chunks before the groups move, so none of them has a row. */
START_TEST(new_replicas_inherit_the_gaps)
{
    uint64_t image;
    uint32_t mode;

    begin(1, create_many_images);
    lose_traces(NODES);
    ck_assert_int_eq(fsm_dentry(meta_server_fsm(cluster_leader(s.c)->server), INO_ROOT, wire_str_of("image"), &image, &mode), 0);
    s.holds[0] = (struct hold){.type = MSG_FILE_SIZES, .kind = WIRE_REPLY, .ns = UINT64_MAX, .times = UINT32_MAX};
    for (unsigned i = 0; i < NODES * GROUPS * IMAGES; i++) { /* Real images would each have their placeholders too. */
        struct chunk_store *cs = store_of(i % NODES);
        const uint64_t pg = i / NODES % GROUPS;

        if (chunk_store_has_file_gaps(cs, pg))
            ck_assert_int_eq(chunk_store_file_gap_add(cs, pg, (struct file_gap){image - 1 - i / NODES / GROUPS, 0, 0}), 1);
    }
    change_replicas(3);
    for (unsigned i = 0; i < NODES; i++)
        store_kill(&s.c->stores[i]);
    for (unsigned i = 0; i < NODES; i++)
        store_boot(&s.c->stores[i]);
    await(is_settled);
    for (unsigned i = 0; i < NODES * GROUPS; i++)
        ck_assert_int_eq(chunk_store_file_gap(store_of(i % NODES), i / NODES, image, &(struct file_gap){0}), 1);
    run(1, read_data, -TC_E_DAMAGED);
}
END_TEST

START_TEST(a_file_gap_outlasts_its_row)
{
    begin(1, create_files);
    lose_traces(NODES);
    checkpoint();
    lose_tables(0, NODES, "b", "c");
    await(is_settled);
    run(1, read_data, -TC_E_DAMAGED);
}
END_TEST

START_TEST(a_snapshot_keeps_the_gaps)
{
    begin(1, create_with_snapshot);
    lose_traces(NODES);
    run(0, delete_image, 0);
    scene_run(&s, 12000);
    change_replicas(3);
    run(1, read_snapshot, -TC_E_DAMAGED);
}
END_TEST

START_TEST(the_survivor_of_a_clean_file_ends_the_gaps)
{
    begin(3, create_files);
    checkpoint();
    lose_tables(0, 2, "c", "e");
    await(has_file_gaps);
    await(is_settled);
    await(has_no_file_gaps);
    scene_run(&s, 10000);
    command(list_damage);
    ck_assert_uint_eq(found.report.corrupt_chunks, 0); /* One repair follows another without a pause. */
    store_kill(&s.c->stores[2]);
    run(1, read_holes, 0);
    run(1, read_data, 0);
}
END_TEST

/* One vote is not enough for what a snapshot shows. */
START_TEST(accepting_the_survivor_ends_the_gaps)
{
    begin(3, create_with_snapshot);
    lose_traces(2);
    scene_run(&s, 12000);
    ck_assert(has_file_gaps(s.c));
    cluster_say_replication(s.c, (struct replication){3, 3, 2}); /* The survivor would copy the gaps, so this is refused. */
    scene_run(&s, 12000);
    ck_assert_uint_eq(fsm_replication(meta_server_fsm(cluster_leader(s.c)->server)).w, 2);
    command(accept_gaps);
    await(has_no_file_gaps);
    run(1, read_holes, 0);
    run(1, read_snapshot, 0);
    run(1, read_data, 0);
}
END_TEST

/* The second node keeps its traces, but cannot vouch for the first while it has a gap itself. */
START_TEST(a_quorum_ends_the_gaps)
{
    begin(3, create_with_snapshot);
    checkpoint();
    s.holds[0] = (struct hold){.type = MSG_MANIFEST, .kind = WIRE_REPLY, .to = s.c->stores[1].node, .ns = UINT64_MAX, .times = UINT32_MAX};
    lose_tables(0, 1, "c", "e");
    lose_tables(1, 2, "c", "d");
    await(has_file_gaps);
    s.holds[0].times = 0;
    await(is_settled);
    await(has_no_file_gaps);
    run(1, read_holes, 0);
}
END_TEST

static void do_nothing(struct actor *a TC_UNUSED)
{
    s.ended = true;
}

/* The restored metadata does not know the image until the comparison has found it. */
START_TEST(a_restore_keeps_the_gaps)
{
    struct restorer *restorer;
    struct restore_point point = {0};

    begin(1, do_nothing);
    restorer = restorer_new(s.c);
    ck_assert(restore_point_dump(restorer, &point));
    run(0, create_files, 0);
    lose_traces(NODES);
    restore_disaster(restorer, &point);
    s.holds[0] = (struct hold){.type = MSG_CHUNK_SURVEY, .kind = WIRE_REPLY, .ns = UINT64_MAX, .times = UINT32_MAX};
    ck_assert_int_eq(restore_run(restorer, &point, PLACEMENT_AUTO), RESTORE_ALLOWED);
    scene_run(&s, 30000);
    ck_assert(has_file_gaps(s.c));
}
END_TEST

static uint64_t image_ino;

static void create_small_image(struct actor *a)
{
    create(a, "image", (uint64_t)PROBES * CHUNK_SIZE);
    image_ino = a->ino;
    for (uint64_t i = 0; i < PROBES; i++)
        write_block(a, "image", i * CHUNK_SIZE);
    s.ended = true;
}

static void read_saved_image(struct actor *a)
{
    unsigned lost = 0;
    struct tc_file *f;
    char name[32];

    (void)snprintf(name, sizeof name, "inode-%" PRIu64, image_ino);
    ck_assert(actor_ready(a) && a_lookup(a, INO_ROOT, "lost+found") == 0 && a_lookup(a, a->ino, name) == 0);
    ck_assert_int_eq(a_open(a, a->ino, TC_OPEN_READ, &f), 0);
    for (uint64_t i = 0; i < PROBES; i++) {
        const int r = a_read(a, f, i * CHUNK_SIZE, BLOCK_SIZE);

        ck_assert_msg(r == -TC_E_DAMAGED || (r == 0 && a->len == BLOCK_SIZE && a->data[0] == 'a'), "chunk %" PRIu64 " reads as zeros", i);
        lost += r < 0;
    }
    ck_assert(lost > 0 && lost < PROBES);
    a_release(a, f, a->cl->kills);
    s.ended = true;
}

static bool is_compared(struct cluster *c)
{
    return cluster_leader(c) && fsm_salvage(meta_server_fsm(cluster_leader(c)->server)).phase == SALVAGE_WAITING;
}

/* The first node loses chunks of a file that the restored metadata does not know: in the disaster, or after the comparison. */
static void lose_chunks_of_a_saved_file(bool in_disaster)
{
    struct restorer *restorer;
    struct restore_point point = {0};

    begin(1, do_nothing);
    restorer = restorer_new(s.c);
    ck_assert(restore_point_dump(restorer, &point));
    run(0, create_small_image, 0);
    scene_run(&s, 15000);
    checkpoint();
    restore_disaster(restorer, &point);
    if (in_disaster)
        lose_tables(0, 1, "c", "e");
    ck_assert_int_eq(restore_run(restorer, &point, PLACEMENT_AUTO), RESTORE_ALLOWED);
    await(is_compared);
    checkpoint();
    if (!in_disaster)
        lose_tables(0, 1, "c", "e");
    await(is_settled);
    run(1, read_saved_image, 0);
}

START_TEST(a_gap_waits_for_the_comparison)
{
    lose_chunks_of_a_saved_file(true);
}
END_TEST

START_TEST(a_saved_file_has_its_new_size)
{
    lose_chunks_of_a_saved_file(false);
}
END_TEST

static int acknowledge(struct fiber *f, void *arg)
{
    (void)list_damage(f, arg);
    ck_assert_int_eq(damaged_acknowledge(&found), 0);
    return 0;
}

static bool is_acknowledged(struct cluster *c)
{
    char *json = meta_server_status_json(cluster_leader(c)->server);
    const bool yes = strstr(json, "\"losses_acknowledged\":true");

    free(json);
    return yes;
}

START_TEST(reading_in_a_gap_is_no_new_loss)
{
    begin(1, create_with_snapshot);
    lose_traces(NODES);
    scene_run(&s, 12000);
    command(acknowledge);
    scene_run(&s, 5000);
    ck_assert(is_acknowledged(s.c));
    run(1, read_holes, -TC_E_DAMAGED);
    scene_run(&s, 5000);
    ck_assert(is_acknowledged(s.c));
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {the_largest_file_is_listed_and_ends_with_its_size, new_replicas_inherit_the_gaps,
                                  a_file_gap_outlasts_its_row, a_snapshot_keeps_the_gaps, the_survivor_of_a_clean_file_ends_the_gaps,
                                  accepting_the_survivor_ends_the_gaps, a_quorum_ends_the_gaps, a_restore_keeps_the_gaps,
                                  a_gap_waits_for_the_comparison, a_saved_file_has_its_new_size, reading_in_a_gap_is_no_new_loss};

    return cases_run("file-gaps", tests, ARRAY_SIZE(tests));
}
