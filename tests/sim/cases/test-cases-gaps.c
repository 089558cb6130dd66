/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for gaps in an index that no read quorum can list (PROTOCOL 4.15). Each gap has to close, so that its placement group can
 * move again, and what it has hidden must give EIO instead of zeros. The files are so small that their data is in the index too.
 */
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "common/base/work.h"
#include "common/wire/messages/damage.h"
#include "meta/nodes/fsm_replication.h"
#include "sim/cases/lost_data.h"
#include "sim/scene.h"
#include "storage/chunks/chunk_gaps.h"
#include "storage/server/server_int.h"

enum { NODES = 3, EMPTY_FILES = 600 }; /* These fill the first page of FILE_SIZES. */

enum { IMAGE_CHUNKS = 32 * 1024, REPAIR_TABLE_BYTES = 32 << 10 }; /* The tables have room for about a hundredth of the image. */

static struct scene s;
static unsigned groups = 4;
static uint64_t snapshot;
static int expected; /* the status of every read of a small file */

/* ---- what programs do ---- */

static uint64_t root(struct actor *a)
{
    ck_assert(actor_ready(a));
    return tc_client_root(a->cl->tc);
}

static struct tc_file *create(struct actor *a, const char *name)
{
    struct tc_file *f;

    ck_assert_int_eq(a_make(a, root(a), name, S_IFREG | 0644, true), 0);
    ck_assert_int_eq(a_open(a, a->ino, TC_OPEN_READ | TC_OPEN_WRITE, &f), 0);
    return f;
}

static void sync_and_close(struct actor *a, struct tc_file *f)
{
    ck_assert_int_eq(a_fsync(a, f), 0);
    a_release(a, f, a->cl->kills);
}

static struct tc_file *create_filled(struct actor *a, const char *name, uint64_t off, size_t len)
{
    static uint8_t data[CHUNK_SIZE];
    struct tc_file *f = create(a, name);

    memset(data, 'a', len);
    ck_assert(a_write(a, f, data, len, off, false) == 0 && a_fsync(a, f) == 0);
    return f;
}

static void expect(struct actor *a, uint64_t dir, const char *name, uint64_t off, int status)
{
    struct tc_file *f;

    ck_assert(a_lookup(a, dir, name) == 0 && a_open(a, a->ino, TC_OPEN_READ, &f) == 0);
    ck_assert_msg(a_read(a, f, off, BLOCK_SIZE) == status, "%s does not give %s", name, tc_error_name(status));
    ck_assert(status < 0 || (a->len == BLOCK_SIZE && a->data[0] == 'a'));
    a_release(a, f, a->cl->kills);
}

/* The data of these files is visible through an inode, through a pre-image only, and through a frozen state only. */
static void create_files(struct actor *a)
{
    struct tc_file *source, *clone;

    for (unsigned i = 0; i < EMPTY_FILES; i++) {
        char name[16];

        (void)snprintf(name, sizeof name, "%u", i);
        ck_assert_int_eq(a_make(a, root(a), name, S_IFREG | 0644, true), 0);
    }
    sync_and_close(a, create_filled(a, "live", 0, LEN));
    sync_and_close(a, create_filled(a, "deleted", 0, LEN));
    sync_and_close(a, create_filled(a, "truncated", CHUNK_SIZE, LEN));
    ck_assert_int_eq(a_snapshot(a, root(a), "s"), 0);
    snapshot = a->ino;
    ck_assert(a_lookup(a, root(a), "truncated") == 0 && a_truncate(a, a->ino, 1) == 0);
    source = create_filled(a, "source", 0, LEN);
    clone = create(a, "clone");
    ck_assert_int_eq(a_clone(a, clone, source, 0, LEN), 0);
    sync_and_close(a, source);
    sync_and_close(a, clone);
    ck_assert(a_unlink(a, root(a), "deleted", false) == 0 && a_unlink(a, root(a), "source", false) == 0);
    s.ended = true;
}

static void read_live(struct actor *a)
{
    expect(a, root(a), "live", 0, expected);
    s.ended = true;
}

static void read_files(struct actor *a)
{
    expect(a, root(a), "clone", 0, expected);
    expect(a, snapshot, "deleted", 0, expected);
    expect(a, snapshot, "truncated", CHUNK_SIZE, expected);
    read_live(a);
}

static void create_live(struct actor *a)
{
    sync_and_close(a, create_filled(a, "live", 0, LEN));
    s.ended = true;
}

static void read_hole(struct actor *a)
{
    struct tc_file *f;

    ck_assert(a_lookup(a, root(a), "hole") == 0 && a_open(a, a->ino, TC_OPEN_READ, &f) == 0);
    ck_assert_int_eq(a_read(a, f, 0, LEN), 0);
    ck_assert(a->len == LEN && a->data[0] == 0);
    a_release(a, f, a->cl->kills);
    s.ended = true;
}

/* Files follow the hole in every placement group, so it lies among the rows that are lost. */
static void create_hole(struct actor *a)
{
    ck_assert(a_make(a, root(a), "hole", S_IFREG | 0644, true) == 0 && a_truncate(a, a->ino, LEN) == 0);
    for (char name[] = "a"; name[0] <= 'z'; name[0]++)
        sync_and_close(a, create_filled(a, name, 0, LEN));
    s.ended = true;
}

static void create_image(struct actor *a)
{
    ck_assert(a_make(a, root(a), "image", S_IFREG | 0644, true) == 0);
    ck_assert_int_eq(a_truncate(a, a->ino, (uint64_t)IMAGE_CHUNKS * CHUNK_SIZE), 0);
    create_hole(a);
}

static void clear_small_files(struct actor *a)
{
    for (char name[] = "a"; name[0] <= 'z'; name[0]++)
        ck_assert(a_lookup(a, root(a), name) == 0 && a_truncate(a, a->ino, 0) == 0);
    s.ended = true;
}

/* ---- what happens to the cluster ---- */

static void run(unsigned client, actor_fn *fn)
{
    s.ended = false;
    actor_new(&s.c->clients[client], fn, &s);
    ck_assert(scene_wait(&s, &s.ended, 30000));
}

static bool is_settled(struct cluster *c)
{
    struct member *leader = cluster_leader(c);

    for (unsigned i = 0; i < NODES; i++) {
        if (chunk_store_gaps(storage_server_chunks(c->stores[i].server)))
            return false;
    }
    return leader && fsm_genesis(meta_server_fsm(leader->server))->n == c->opt.n && cluster_placed(c);
}

static void settle(void)
{
    ck_assert(cluster_run(s.c, sim_now(s.c->s) + 90 * NS_PER_S, is_settled));
}

static void change_replicas(uint32_t n)
{
    s.c->opt.n = n;
    s.c->opt.w = s.c->opt.r = n / 2 + 1;
    cluster_say_replication(s.c, (struct replication){n, n / 2 + 1, n / 2 + 1});
    settle();
}

static void begin(uint32_t replicas, actor_fn *fn)
{
    s = (struct scene){.snapshots = true, .metas = 1, .pgs = groups};
    ck_assert(scene_start(&s, 2, NULL));
    change_replicas(replicas);
    run(0, fn);
}

/* The first @nodes lose the tables from @from up to @to, where "c" has the rows and "d" the packed data. */
static void lose_tables(unsigned nodes, const char *from, const char *to)
{
    scene_run(&s, 15000);
    for (unsigned i = 0; i < nodes; i++)
        storage_server_checkpoint(s.c->stores[i].server);
    scene_run(&s, 1000);
    for (struct store *node = s.c->stores; node < s.c->stores + nodes; node++) {
        store_kill(node);
        spoil_tables(sim_node_disk(node->node), "store", from, to);
        store_boot(node);
    }
}

/* ---- the cases ---- */

START_TEST(the_only_replica_loses_its_traces)
{
    begin(1, create_files);
    s.holds[0] = (struct hold){.type = MSG_FILE_SIZES, .kind = WIRE_REPLY, .ns = UINT64_MAX, .times = NODES};
    lose_tables(NODES, "c", "e");
    settle();
    change_replicas(3);
    expected = -TC_E_DAMAGED;
    run(1, read_files);
}
END_TEST

/* After the first loss, the chunks have rows but no data. The second takes their markers, and the third their rows. */
START_TEST(a_loss_outlasts_its_row)
{
    begin(1, create_files);
    for (unsigned loss = 0; loss < 3; loss++) {
        lose_tables(NODES, loss < 2 ? "d" : "c", loss < 2 ? "e" : "d");
        settle();
    }
    expected = -TC_E_DAMAGED;
    run(1, read_files);
}
END_TEST

/* Nothing of this file is lost, but the node does not know that until it has closed its gap. */
START_TEST(reads_wait_for_the_gap)
{
    begin(1, create_hole);
    s.holds[0] = (struct hold){.type = MSG_STORE_REGISTER, .kind = WIRE_REPLY, .ns = UINT64_MAX, .times = 4 * NODES};
    lose_tables(NODES, "c", "d");
    run(1, read_hole);
}
END_TEST

START_TEST(two_replicas_lose_their_traces)
{
    begin(3, create_live);
    lose_tables(2, "c", "e");
    settle();
    scene_run(&s, 10000);
    store_kill(&s.c->stores[2]);
    run(1, read_live);
}
END_TEST

START_TEST(another_replica_is_being_replaced)
{
    struct store *replaced;
    uint64_t before;

    begin(3, create_live);
    scene_run(&s, 3000);
    replaced = &s.c->stores[2];
    before = cluster_store_of(s.c, replaced->id);
    s.holds[0] = (struct hold){.type = MSG_MANIFEST, .kind = WIRE_REPLY, .to = replaced->node, .ns = UINT64_MAX, .times = UINT32_MAX};
    store_kill(replaced);
    sim_disk_erase(sim_node_disk(replaced->node));
    store_boot(replaced);
    scene_run(&s, 3000);
    cluster_say(s.c, replaced->id, STORE_REPLACE);
    lose_tables(1, "c", "d");
    ck_assert_uint_ne(cluster_store_of(s.c, replaced->id), before);
    s.holds[0].times = 0;
    settle();
    store_kill(&s.c->stores[1]);
    run(1, read_live);
}
END_TEST

/* The number of chunks that are corrupt on some node, and do not belong to the file @except. */
static unsigned corrupt_chunks(uint64_t except)
{
    unsigned corrupt = 0;

    for (unsigned i = 0; i < NODES * groups; i++) {
        struct chunk_store *cs = storage_server_chunks(s.c->stores[i % NODES].server);
        struct chunk_digest page[64];
        uint32_t n = ARRAY_SIZE(page);
        bool eof;

        ck_assert_int_eq(chunk_store_manifest(cs, i / NODES, &(struct chunk_key){i / NODES, except, UINT32_MAX, 0}, page, &n, &eof), 0);
        for (uint32_t k = 0; k < n; k++)
            corrupt += page[k].damaged;
    }
    return corrupt;
}

/* Every hole of the image counts as lost. That must neither keep the nodes busy, nor keep them from repairing other files. */
START_TEST(a_sparse_image_blocks_no_repair)
{
    uint64_t hole, before;
    uint32_t mode;

    groups = 64;
    begin(1, create_image);
    ck_assert_int_eq(fsm_dentry(meta_server_fsm(cluster_leader(s.c)->server), INO_ROOT, wire_str_of("hole"), &hole, &mode), 0);
    before = work_done();
    lose_tables(NODES, "c", "e");
    for (unsigned i = 0; i < NODES; i++)
        s.c->stores[i].server->cfg.memory.listings = REPAIR_TABLE_BYTES;
    settle();
    scene_run(&s, 10000);
    ck_assert_uint_lt((work_done() - before) / IMAGE_CHUNKS, (uint64_t)10 * WORK_ROW_UNITS); /* Few of them are loaded. */
    ck_assert_uint_eq(corrupt_chunks(hole), 26);
    run(0, clear_small_files);
    scene_run(&s, 10000);
    ck_assert_uint_eq(corrupt_chunks(hole), 0);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {the_only_replica_loses_its_traces, two_replicas_lose_their_traces, another_replica_is_being_replaced,
                                  a_loss_outlasts_its_row, reads_wait_for_the_gap, a_sparse_image_blocks_no_repair};

    return cases_run("gaps", tests, ARRAY_SIZE(tests));
}
