/* SPDX-License-Identifier: Apache-2.0 */
/* A corrupt index costs only the rows that are corrupt, and a node that cannot tell what it has lost keeps its files (PROTOCOL 4.15). */
#include "common/base/le.h"
#include "common/base/log.h"
#include "common/env/vfs_tree.h"
#include "common/store/kv_mem.h"
#include "sim/faults/kv_faults.h"
#include "unit/storage-world.h"
#include "storage/chunks/chunk_gaps.h"
#include "storage/chunks/chunk_impl.h"

enum { FIRST = 10, END = 30, PUNCHED = 40, SPOILED_PG = 1 };

static struct world *w;

static uint32_t blocks_of(uint64_t ino)
{
    return ino % 2 ? 40 : 2; /* in a chunk file, or packed into the index */
}

static uint64_t first_in(uint64_t from, uint32_t pg)
{
    while (map_pg_of(w->map, from, 0) != pg)
        from++;
    return from;
}

static struct vfs *disk(int node)
{
    sim_disk_reopen(sim_node_disk(w->s[node]));
    return sim_disk_vfs(sim_node_disk(w->s[node]));
}

static struct storage_status status_of(int node)
{
    struct storage_status st;

    storage_server_status(w->server[node], &st);
    return st;
}

static void checkpoint(int nodes)
{
    for (int node = 1; node <= nodes; node++)
        storage_server_checkpoint(w->server[node]);
    world_run(w, 1000);
}

static void delete_marker(int node, uint64_t ino)
{
    struct chunk_store *cs = storage_server_chunks(w->server[node]);
    uint8_t key[CHUNK_KEY_BYTES + 1] = {[CHUNK_KEY_BYTES] = UINT8_MAX};

    chunk_key_put(key, 'd', &(struct chunk_key){.pg = SPOILED_PG, .ino = ino});
    kv_batch_del(cs->batch, slice_of(key, sizeof key));
    ck_assert(kv_write(cs->kv, cs->batch) == 0 && kv_flush(cs->kv) == 0);
}

/* Only the first @nodes get the data, and the others are stopped. One chunk has only zero markers and, as in release 0.3.0, no trace. */
static void populate(int nodes)
{
    w = world_new(1, 3);
    for (int node = nodes + 1; node <= 3; node++)
        world_kill(w, node);
    for (int node = 1; node <= nodes; node++) {
        for (uint64_t ino = FIRST; ino < END; ino++)
            ck_assert_int_eq(world_write(w, node, ino, 0, 0, blocks_of(ino), 1, 1, 0), 0);
        ck_assert_int_eq(world_write(w, node, first_in(PUNCHED, SPOILED_PG), 0, 0, 4, 1, 1, WRITE_ZERO), 0);
    }
    checkpoint(nodes);
    for (int node = 1; node <= nodes; node++)
        delete_marker(node, first_in(PUNCHED, SPOILED_PG));
}

static void spoil(int node, struct slice from, struct slice to)
{
    world_kill(w, node);
    ck_assert_int_eq(kv_mem_spoil(disk(node), "d/kv", from, to), 0);
}

static void spoil_group(int node, uint8_t table)
{
    spoil(node, slice_of((uint8_t[]){table, 0, SPOILED_PG}, 3), slice_of((uint8_t[]){table, 0, SPOILED_PG + 1}, 3));
}

/* Starts the node and a scrub, and restarts the node if that makes it exit. */
static void discover(int node)
{
    struct answer a;

    world_start(w, node);
    world_run(w, 1000);
    world_ask(w, node, MSG_SCRUB, &(struct scrub_req){.action = SCRUB_START}, NULL, &a);
    answer_free(&a);
    world_run(w, 200);
    if (!w->fatal[node])
        return;
    world_kill(w, node);
    world_start(w, node);
}

static uint32_t kind_of(int node, uint64_t ino, uint32_t below)
{
    uint32_t pg = map_pg_of(w->map, ino, 0), kind;
    struct read_item it = {.pg = pg, .pg_epoch = w->map->pgs[pg].epoch, .ino = ino, .count = 1, .data = true, .below = below};
    struct answer a;

    world_ask(w, node, MSG_READ, &(struct read_req){.barrier = w->map->epoch, .items = {&it, 1}}, NULL, &a);
    ck_assert_int_eq(a.status, 0);
    ck_assert_uint_eq(a.u.read.items.items[0].status, 0);
    kind = a.u.read.items.items[0].runs.items[0].kind;
    answer_free(&a);
    return kind;
}

static int status_of_request(int node, uint16_t type, const void *body)
{
    struct answer a;

    world_ask(w, node, type, body, NULL, &a);
    answer_free(&a);
    return a.status;
}

/* Earlier releases refuse an index whose totals have a version above 2. This restarts the node. */
static bool earlier_releases_accept(int node)
{
    struct kv_value v = {0};
    struct kv *kv = NULL;
    bool accept;

    world_kill(w, node);
    ck_assert_int_eq(kv_open_mem(disk(node), "d/kv", &kv), 0);
    ck_assert_int_eq(kv_get(kv, slice_of("mt", 2), &v), 0);
    accept = get64(v.data) <= 2;
    kv_value_free(&v);
    kv_close(kv);
    world_start(w, node);
    return accept;
}

/* The totals are compared first, because reading a chunk would start its repair. */
static void expect_restored(int node, uint64_t store)
{
    world_run(w, 10000);
    ck_assert(!w->fatal[node]);
    ck_assert_uint_eq(status_of(node).store, store);
    ck_assert_uint_eq(w->leader.flags[node] & (STORE_INDEX_GAPS | STORE_DISK_ERROR), 0);
    ck_assert_uint_eq(status_of(node).chunks, END - FIRST + 1);
    ck_assert_uint_eq(status_of(node).used, (uint64_t)(END - FIRST) / 2 * (blocks_of(0) + blocks_of(1)) * BLOCK_SIZE);
    for (uint64_t ino = FIRST; ino < END; ino++)
        world_expect(w, node, ino, 0, 0, blocks_of(ino), 1, 1);
    ck_assert_uint_eq(kind_of(node, first_in(PUNCHED, SPOILED_PG), 0), RUN_ZERO);
    ck_assert_uint_eq(kind_of(node, first_in(1000, SPOILED_PG), 0), RUN_NONE);
}

START_TEST(lost_rows_are_restored)
{
    static const char *const ranges[][2] = {{"c", "d"}, {"d", "e"}, {"g", "h"}, {"m", "n"}, {"a", "z"}};
    uint64_t store;

    populate(3);
    store = status_of(1).store;
    spoil(1, slice_of(ranges[_i][0], 1), slice_of(ranges[_i][1], 1));
    discover(1);
    expect_restored(1, store);
    ck_assert(earlier_releases_accept(1));
    expect_restored(1, store);
    world_free(w);
}
END_TEST

START_TEST(two_nodes_lose_the_same_data)
{
    uint64_t stores[3];

    populate(3);
    for (int node = 1; node <= 2; node++) {
        stores[node] = status_of(node).store;
        spoil_group(node, 'd');
    }
    for (int node = 1; node <= 2; node++)
        discover(node);
    for (int node = 1; node <= 2; node++)
        expect_restored(node, stores[node]);
    world_free(w);
}
END_TEST

/* Makes node 1's rows of every second chunk in @table fail their checksums, beginning with the first. Returns those inodes as a set. */
static uint64_t spoil_alternate_chunks(uint8_t table)
{
    uint64_t spoiled = 0, previous = 0;
    struct kv *kv = NULL;
    struct kv_batch *batch;
    struct kv_iter *it;
    bool bad = false;

    world_kill(w, 1);
    ck_assert_int_eq(kv_open_mem(disk(1), "d/kv", &kv), 0);
    batch = kv_batch_new(kv);
    it = kv_iter_new(kv, NULL, slice_of(&table, 1), slice_of((uint8_t[]){table + 1}, 1));
    for (; kv_iter_valid(it); kv_iter_next(it)) {
        struct chunk_key key;

        chunk_key_get(kv_iter_key(it).data, &key);
        bad = key.ino == previous ? bad : !bad;
        previous = key.ino;
        if (!bad)
            continue;
        kv_batch_put(batch, kv_iter_key(it), kv_faults_bad_value());
        spoiled |= key.ino < END ? UINT64_C(1) << key.ino : 0;
    }
    kv_iter_free(it);
    ck_assert(kv_write(kv, batch) == 0 && kv_flush(kv) == 0);
    kv_batch_free(batch);
    kv_close(kv);
    ck_assert_int_eq(vfs_write_text(disk(1), "d/kv", "CORRUPT", ""), 0);
    return spoiled;
}

/* The search for the end of a gap leaps over some of these rows, and no other replica could restore them. */
START_TEST(intact_rows_within_a_gap_survive)
{
    uint64_t spoiled;

    populate(1);
    spoiled = spoil_alternate_chunks(_i ? 'd' : 'c');
    ck_assert(spoiled);
    world_index_opened = kv_faults_install;
    world_start(w, 1);
    world_run(w, 1000);
    for (uint64_t ino = FIRST; ino < END; ino++)
        ck_assert_uint_eq(kind_of(1, ino, 0), spoiled >> ino & 1 ? RUN_UNKNOWN : RUN_DATA);
    world_index_opened = NULL;
    world_free(w);
}
END_TEST

static size_t count_files(int node)
{
    struct vfs_names names = {0};
    size_t n;

    ck_assert_int_eq(vfs_names(sim_disk_vfs(sim_node_disk(w->s[node])), "d/data/01", &names), 0);
    n = names.n;
    vfs_names_free(&names);
    return n;
}

/* Node 3 has missed the writes and node 2 is down, so a reply of "absent" from node 1 would complete a wrong quorum. */
START_TEST(a_lost_row_is_never_absent)
{
    struct manifest_req list = {.pg = SPOILED_PG, .max = 16};
    struct chunk_seek_req seek = {.to = 1};
    uint64_t store;
    size_t files;

    populate(2);
    store = status_of(1).store;
    files = count_files(1);
    ck_assert_uint_gt(files, 0);
    list.pg_epoch = w->map->pgs[SPOILED_PG].epoch;
    seek.ino = first_in(PUNCHED, SPOILED_PG);
    world_kill(w, 2);
    spoil_group(1, 'c');
    world_start(w, 3);
    discover(1);
    world_run(w, 15000);
    ck_assert(!earlier_releases_accept(1));
    world_run(w, 15000);
    ck_assert_uint_eq(count_files(1), files);
    ck_assert(w->leader.flags[1] & STORE_INDEX_GAPS);
    ck_assert_int_eq(status_of_request(1, MSG_MANIFEST, &list), -TC_E_UNKNOWN_BLOCK);
    ck_assert_int_eq(status_of_request(1, MSG_CHUNK_SEEK, &seek), -TC_E_UNKNOWN_BLOCK);
    ck_assert_uint_eq(kind_of(1, seek.ino, 0), RUN_UNKNOWN);
    for (uint64_t ino = FIRST; ino < END; ino++)
        ck_assert_uint_eq(kind_of(1, ino, 0), map_pg_of(w->map, ino, 0) == SPOILED_PG ? RUN_UNKNOWN : RUN_DATA);
    ck_assert_int_eq(world_write(w, 1, first_in(1000, SPOILED_PG + 2), 0, 0, 1, 1, 1, 0), 0);
    ck_assert_int_eq(world_write(w, 1, first_in(1000, SPOILED_PG + 2), 0, 0, 1, 1, 2, WRITE_ZERO), 0);
    w->leader.dead_ino = first_in(1000, SPOILED_PG + 2);
    world_start(w, 2);
    world_run(w, 40000);
    expect_restored(1, store);
    world_free(w);
}
END_TEST

/* The other replicas have not received these writes yet, but the writer may have counted this node's acknowledgements. */
START_TEST(traces_outlast_the_gap)
{
    populate(1);
    w->leader.held = true;
    spoil_group(1, 'c');
    discover(1);
    world_start(w, 2);
    world_start(w, 3);
    world_run(w, 5000);
    ck_assert_uint_eq(chunk_store_gaps(storage_server_chunks(w->server[1])), 0);
    for (uint64_t ino = FIRST; ino < END; ino++)
        ck_assert_uint_eq(kind_of(1, ino, 0), map_pg_of(w->map, ino, 0) == SPOILED_PG ? RUN_UNKNOWN : RUN_DATA);
    world_free(w);
}
END_TEST

/* In a clone, an absent chunk would show the data that the zero markers have replaced. A deleted chunk leaves nothing. */
START_TEST(zero_markers_leave_a_trace)
{
    uint64_t kept, deleted;
    struct answer a;

    populate(1);
    w->leader.single = true;
    world_place(w, (int[]){1, 0}, NULL);
    deleted = first_in(1000, SPOILED_PG);
    kept = first_in(deleted + 1, SPOILED_PG);
    ck_assert_int_eq(world_write(w, 1, kept, 0, 0, 4, 1, 1, WRITE_ZERO), 0);
    ck_assert_int_eq(world_write(w, 1, deleted, 0, 0, 4, 1, 1, WRITE_ZERO), 0);
    checkpoint(1);
    world_kill(w, 1);
    world_start(w, 1);
    world_run(w, 1000);
    w->leader.dead_ino = deleted;
    world_ask(w, 1, MSG_SCRUB, &(struct scrub_req){.action = SCRUB_START}, NULL, &a);
    answer_free(&a);
    world_run(w, 5000);
    w->leader.dead_ino = 0;
    checkpoint(1);
    spoil_group(1, 'c');
    discover(1);
    world_run(w, 5000);
    ck_assert_uint_eq(kind_of(1, kept, 0), RUN_UNKNOWN);
    ck_assert_uint_eq(kind_of(1, deleted, 0), RUN_NONE);
    world_free(w);
}
END_TEST

/* These chunks were only in the journal, so the only replica has lost nothing of them, although they lie in its gap. */
START_TEST(new_chunks_in_a_gap_keep_their_holes)
{
    uint64_t epoch = (UINT64_C(1) << EPOCH_GEN_SHIFT) + 2, filed, packed, reordered;

    populate(1);
    w->leader.single = true;
    w->leader.facts = (struct ino_facts){.size = CHUNK_SIZE, .epoch = epoch};
    w->leader.kept[w->leader.n_kept++] = w->leader.made = 1;
    world_place(w, (int[]){1, 0}, NULL);
    ck_assert_int_eq(world_write(w, 1, first_in(2000, SPOILED_PG), 0, 0, 1, 1, 1, 0), 0); /* The gap reaches this far. */
    checkpoint(1);
    filed = first_in(1000, SPOILED_PG);
    packed = first_in(filed + 1, SPOILED_PG);
    reordered = first_in(packed + 1, SPOILED_PG);
    ck_assert_int_eq(world_write(w, 1, filed, 0, 1, 40, epoch, 1, 0), 0);
    ck_assert_int_eq(world_write(w, 1, packed, 0, 1, 2, epoch, 1, 0), 0);
    ck_assert_int_eq(world_write(w, 1, reordered, 0, 1, 1, epoch, 2, 0), 0);
    ck_assert_int_eq(world_write(w, 1, reordered, 0, 0, 2, epoch, 1, 0), 0);
    spoil_group(1, 'c');
    ck_assert_int_eq(vfs_write_text(disk(1), "d/kv", "CORRUPT", ""), 0);
    if (_i) { /* The node stores their rows and restarts while the gap is open. */
        sim_net_cut(w->sim, w->s[1], w->m, true);
        world_start(w, 1);
        checkpoint(1);
        ck_assert_uint_gt(chunk_store_gaps(storage_server_chunks(w->server[1])), 0);
        world_kill(w, 1);
        sim_net_cut(w->sim, w->s[1], w->m, false);
    }
    for (int start = 0; start < 2; start++) {
        world_start(w, 1);
        world_run(w, 15000);
        world_expect(w, 1, filed, 0, 1, 40, epoch, 1);
        world_expect(w, 1, packed, 0, 1, 2, epoch, 1);
        for (uint32_t below = 0; below < 3; below++) {
            ck_assert_uint_eq(kind_of(1, filed, below), RUN_NONE);
            ck_assert_uint_eq(kind_of(1, packed, below), RUN_NONE);
        }
        ck_assert_uint_eq(kind_of(1, reordered, 0), RUN_UNKNOWN); /* The replay could not use the write of this block. */
        for (uint64_t ino = FIRST; ino < END; ino++)
            ck_assert_uint_eq(kind_of(1, ino, 0), map_pg_of(w->map, ino, 0) == SPOILED_PG ? RUN_UNKNOWN : RUN_DATA);
        world_kill(w, 1);
    }
    world_free(w);
}
END_TEST

/* The lost row had only zero markers, and the chunk's file is newer, so only the other replicas show that there was a row. */
START_TEST(zero_markers_under_a_new_file_are_never_absent)
{
    uint64_t ino;

    populate(3);
    ino = first_in(PUNCHED, SPOILED_PG);
    w->leader.held = true;
    w->leader.facts = (struct ino_facts){.size = CHUNK_SIZE, .epoch = 1};
    ck_assert_int_eq(world_write(w, 1, ino, 0, 8, 40, 1, 2, 0), 0);
    spoil_group(1, 'c');
    ck_assert_int_eq(vfs_write_text(disk(1), "d/kv", "CORRUPT", ""), 0);
    world_start(w, 1);
    world_run(w, 5000);
    ck_assert_uint_eq(chunk_store_gaps(storage_server_chunks(w->server[1])), 0);
    ck_assert_uint_eq(kind_of(1, ino, 0), RUN_UNKNOWN);
    w->leader.held = false;
    world_run(w, 40000);
    ck_assert_uint_eq(kind_of(1, ino, 0), RUN_ZERO);
    world_free(w);
}
END_TEST

START_TEST(a_lost_row_of_a_snapshot)
{
    uint64_t later = (UINT64_C(1) << EPOCH_GEN_SHIFT) + 2, ino;
    uint8_t from[19] = {'c', 0, SPOILED_PG}, to[19];

    populate(3);
    ino = first_in(FIRST, SPOILED_PG);
    w->leader.kept[w->leader.n_kept++] = w->leader.made = 1;
    for (int node = 1; node <= 3; node++)
        ck_assert_int_eq(world_write(w, node, ino, 0, 0, 1, later, 1, 0), 0);
    checkpoint(3);
    from[10] = (uint8_t)ino;
    from[18] = 1;
    memcpy(to, from, sizeof to);
    to[18] = 2;
    world_kill(w, 2);
    world_kill(w, 3);
    spoil(1, slice_of(from, sizeof from), slice_of(to, sizeof to));
    ck_assert_int_eq(vfs_write_text(disk(1), "d/kv", "CORRUPT", ""), 0);
    world_start(w, 1);
    ck_assert_uint_eq(kind_of(1, ino, 1), RUN_UNKNOWN);
    world_expect(w, 1, ino, 0, 0, 1, later, 1);
    world_start(w, 2);
    world_start(w, 3);
    world_run(w, 10000);
    world_expect_below(w, 1, ino, 0, 0, 1, 1, 1, 1);
    world_free(w);
}
END_TEST

/* The merge has copied a snapshot's blocks to a new file, but their row was never flushed. The replay recreates it, so nothing is lost. */
START_TEST(a_new_file_of_a_snapshot_is_no_trace)
{
    uint64_t later = (UINT64_C(1) << EPOCH_GEN_SHIFT) + 2, ino;
    uint8_t from[CHUNK_KEY_BYTES];
    size_t files;

    populate(1);
    ino = first_in(1000, SPOILED_PG);
    w->leader.kept[w->leader.n_kept++] = w->leader.made = 1;
    ck_assert_int_eq(world_write(w, 1, ino, 0, 0, 40, 1, 1, 0), 0);
    ck_assert_int_eq(world_write(w, 1, first_in(2000, SPOILED_PG), 0, 0, 1, 1, 1, 0), 0);
    checkpoint(1);
    files = count_files(1);
    ck_assert_int_eq(world_write(w, 1, ino, 0, 30, 4, later, 1, 0), 0);
    world_run(w, 10000);
    ck_assert_uint_eq(count_files(1), files + 1);
    chunk_key_put(from, 'c', &(struct chunk_key){.pg = SPOILED_PG, .ino = 2000});
    spoil(1, slice_of(from, sizeof from), slice_of((uint8_t[]){'c', 0, SPOILED_PG + 1}, 3));
    ck_assert_int_eq(vfs_write_text(disk(1), "d/kv", "CORRUPT", ""), 0);
    world_start(w, 1);
    world_expect_below(w, 1, ino, 0, 0, 40, 1, 1, 1);
    world_expect_below(w, 1, ino, 0, 40, 1, 0, 0, 1);
    world_free(w);
}
END_TEST

static void crash_after(struct sim_disk *d, void *arg)
{
    sim_disk_crash_after(d, *(uint64_t *)arg);
}

/* The power fails after each operation of a salvage in turn. Each start continues from whatever the one before has left. */
START_TEST(power_fails_during_the_salvage)
{
    uint64_t store, operations = (uint64_t)_i;

    populate(3);
    store = status_of(1).store;
    spoil_group(1, 'c');
    ck_assert_int_eq(vfs_write_text(disk(1), "d/kv", "CORRUPT", ""), 0);
    ck_assert_int_eq(vfs_settle(disk(1), "d/kv/unreadable"), 0);
    ck_assert_int_eq(vfs_sync_dir(disk(1), "d/kv"), 0);
    w->arm = crash_after;
    w->arm_arg = &operations;
    for (; world_try_start(w, 1) < 0; operations += 3) {
        world_kill(w, 1);
        sim_disk_power_loss(sim_node_disk(w->s[1]), _i % 2 ? SIM_LOSS_RANDOM : SIM_LOSS_ALL);
    }
    w->arm = NULL;
    world_kill(w, 1);
    sim_disk_power_loss(sim_node_disk(w->s[1]), SIM_LOSS_ALL);
    world_start(w, 1);
    expect_restored(1, store);
    ck_assert_uint_eq(w->leader.aside_of[1], 1);
    ck_assert_int_eq(vfs_has_name(sim_disk_vfs(sim_node_disk(w->s[1])), "d", INDEX_SALVAGE_DIR), 0);
    world_free(w);
}
END_TEST

/* The journal is missing for two starts, during which the leader admits nobody. */
START_TEST(files_stay_until_the_leader_agrees)
{
    uint64_t store;

    populate(3);
    store = status_of(1).store;
    world_kill(w, 1);
    ck_assert_int_eq(vfs_rename(disk(1), "d/journal", "journal"), 0);
    w->leader.refuses_empty = true;
    for (int start = 0; start < 2; start++) {
        world_start(w, 1);
        world_run(w, 3000);
        ck_assert(!w->fatal[1] && !status_of(1).registered);
        world_kill(w, 1);
        ck_assert_int_eq(vfs_has_name(disk(1), "d", "damaged-1"), 0);
    }
    ck_assert_int_eq(vfs_tree_remove(disk(1), "d/journal"), 0);
    ck_assert_int_eq(vfs_rename(disk(1), "journal", "d/journal"), 0);
    world_start(w, 1);
    expect_restored(1, store);

    world_kill(w, 1);
    ck_assert_int_eq(vfs_tree_remove(disk(1), "d/journal"), 0);
    w->leader.refuses_empty = false;
    world_start(w, 1);
    world_run(w, 3000);
    ck_assert(w->fatal[1]);
    world_kill(w, 1);
    world_start(w, 1);
    ck_assert_uint_ne(status_of(1).store, store);
    ck_assert_uint_eq(status_of(1).store, w->leader.stores[1]); /* the ID that the leader has admitted */
    world_run(w, 3000);
    ck_assert(status_of(1).registered && w->leader.aside_of[1] == 1);
    world_free(w);
}
END_TEST

/* An empty disk was mounted over the running node's directory, and the node saved a new map there before it noticed. */
START_TEST(a_stray_map_does_not_stop_a_new_node)
{
    uint64_t store;

    populate(3);
    world_place(w, (int[]){1, 2, 3, 0}, NULL);
    store = status_of(1).store;
    world_kill(w, 1);
    ck_assert(vfs_rename(disk(1), "d", "hidden") == 0 && vfs_mkdir(disk(1), "d") == 0);
    ck_assert_int_eq(vfs_rename(disk(1), _i ? "hidden/map.1" : "hidden/map.0", _i ? "d/map.1" : "d/map.0"), 0);
    ck_assert_int_eq(world_try_start(w, 1), 0);
    world_run(w, 3000);
    ck_assert(status_of(1).registered && status_of(1).store != store);
    world_free(w);
}
END_TEST

int main(void)
{
    const struct {
        const TTest *test;
        int loops;
    } tests[] = {{lost_rows_are_restored, 5}, {two_nodes_lose_the_same_data, 1},   {a_lost_row_is_never_absent, 1},
                 {traces_outlast_the_gap, 1}, {a_lost_row_of_a_snapshot, 1},       {power_fails_during_the_salvage, 6},
                 {files_stay_until_the_leader_agrees, 1}, {intact_rows_within_a_gap_survive, 2},
                 {new_chunks_in_a_gap_keep_their_holes, 2}, {zero_markers_under_a_new_file_are_never_absent, 1},
                 {zero_markers_leave_a_trace, 1}, {a_new_file_of_a_snapshot_is_no_trace, 1}, {a_stray_map_does_not_stop_a_new_node, 2}};
    const char *only = getenv("TC_CASE");
    Suite *s = suite_create("storage-salvage");
    TCase *tc = tcase_create("storage-salvage");
    SRunner *r = srunner_create(s);
    int failed;

    log_set_sink(world_quiet, NULL);
    tcase_set_timeout(tc, 60);
    for (size_t i = 0; i < ARRAY_SIZE(tests); i++) {
        if (!only || strcmp(only, tests[i].test->name) == 0)
            tcase_add_loop_test(tc, tests[i].test, 0, tests[i].loops);
    }
    suite_add_tcase(s, tc);
    srunner_run_all(r, CK_ENV);
    failed = srunner_ntests_failed(r);
    srunner_free(r);
    return failed ? 1 : 0;
}
