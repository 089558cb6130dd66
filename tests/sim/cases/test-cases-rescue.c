/* SPDX-License-Identifier: Apache-2.0 */
/* Scripted cases about disks that return after the cluster has given them up (PROTOCOL 6.15 and 23.17). Nodes 1 to 3 have the replicas. */
#include "admin/inspect/damaged.h"
#include "sim/cases/lost_data.h"
#include "sim/cases/stripes.h"
#include "sim/damage.h"
#include "sim/restore.h"
#include "sim/sim_disk.h"
#include "storage/rescue/rescue.h"
#include "storage/server/server_int.h"
#include "storage/stripes/repair/fragment_repair.h"

enum { BLOCKS = 8, RETRIES_MS = 20000 };

static uint64_t archive, ino, group;
static uint32_t holders[STRIPE_WIDTH_MAX]; /* the original ones, by position */
static uint8_t written[BLOCKS * BLOCK_SIZE], contents[sizeof written];
static int read_status;

static void do_read(struct actor *a)
{
    struct tc_file *f;

    OK(a_open(a, ino, TC_OPEN_READ, &f));
    read_status = a_read(a, f, 0, sizeof contents);
    if (read_status == 0)
        memcpy(contents, a->data, a->len);
    a_release(a, f, a->cl->kills);
}

/* The client starts afresh, so that nothing comes from its cache. */
static int read_back(void)
{
    memset(contents, 0, sizeof contents);
    client_kill(&scene.c->clients[0]);
    client_boot(&scene.c->clients[0]);
    as_client(do_read, NULL);
    return read_status;
}

static void assert_reads(void)
{
    OK(read_back());
    ck_assert_mem_eq(contents, written, sizeof written);
}

static void write_file(uint32_t k, uint32_t m, unsigned spares)
{
    scene.pgs = 1;
    archive = stripes_start((struct stripes_setup){.k = k, .m = m, .spares = spares, .separate = true, .manual = true,
                                                   .uncompressed = true});
    ino = file_create("file", BLOCKS);
    group = group_of_span(archive, ino, 0);
    for (uint32_t p = 0; p < k + m; p++)
        holders[p] = holder_at(group, p);
    OK(read_back());
    memcpy(written, contents, sizeof written);
    run_ms(1000);
}

static void start(uint32_t k, uint32_t m, unsigned spares)
{
    write_file(k, m, spares);
    AWAIT(encode_on(1, ino, 0, archive) == 0 && is_sealed(ino));
}

static void abandon(const uint32_t *nodes, uint32_t n)
{
    uint64_t lost[STORES_MAX] = {0};

    for (uint32_t i = 0; i < n; i++) {
        lost[i] = cluster_store_of(scene.c, nodes[i]);
        node_power_cut(nodes[i]);
    }
    AWAIT(!fsm_store(leader_state(), lost[0]) || (cluster_say_abandon(scene.c, (struct wire_u64s){lost, n}), false));
    run_ms(5000);
}

static void resume(void)
{
    AWAIT(cluster_class(scene.c, &(struct class_req){.op = CLASS_RESUME}) == 0);
    run_ms(1000);
}

/* ---- a rescue ---- */

static struct rescue_report report;
static bool reported;
static uint8_t saved[sizeof written];

static int open_index(void *arg TC_UNUSED, struct env *env, const char *path, struct kv **ret_kv)
{
    return kv_open_mem(env_vfs(env), path, ret_kv);
}

static void on_done(void *arg TC_UNUSED, const struct rescue_report *r)
{
    report = *r;
    reported = true;
}

static void load_saved(struct vfs *vfs)
{
    char *path = tc_asprintf("saved/%llu", (unsigned long long)ino);
    struct vfs_file *f = NULL;

    memset(saved, 0, sizeof saved);
    if (vfs_open(vfs, path, VFS_RDONLY, &f) == 0)
        ck_assert_int_ge(vfs_pread(f, saved, sizeof saved, 0), 0);
    vfs_close(f);
    free(path);
}

/* Rescues the disk of a stopped node, and checks that it keeps all that it has. Unconfirmed blocks of the file end up in `saved`. */
static const struct rescue_report *rescue_on(struct sim_node *host)
{
    const char *metas[] = {scene.c->members[0].endpoint};
    const struct storage_config cfg = {.dir = "store", .metas = metas, .n_metas = 1, .kv_open = open_index, .tiny_stripes = true,
                                       .journal = {.segment_bytes = 4 << 20, .spare_max = 2}};
    struct env *env = sim_node_boot(host);
    struct chunk_store_stats before, after;
    struct storage_server *s;
    uint64_t start;

    reported = false;
    OK(vfs_make_dir(env_vfs(env), "saved"));
    OK(rescue_open(env, &cfg, &(struct rescue_options){.save_dir = "saved", .save_vfs = env_vfs(env), .done = on_done}, &s));
    chunk_store_stats(s->cs, &before);
    start = s->id.start;
    AWAIT(reported);
    chunk_store_stats(s->cs, &after);
    ck_assert(!s->port && !s->registered && s->id.start == start);
    ck_assert(after.chunks == before.chunks && after.stubs == before.stubs && after.fragments == before.fragments);
    load_saved(env_vfs(env));
    sim_node_kill(host);
    storage_server_close(s);
    return &report;
}

static const struct rescue_report *rescue(uint32_t node)
{
    return rescue_on(node_at(node)->node);
}

static void assert_gives(uint32_t node, uint64_t fragments, uint64_t blocks)
{
    ck_assert(rescue_is_complete(rescue(node)));
    ck_assert_uint_eq(report.fragments, fragments);
    ck_assert_uint_eq(report.blocks, blocks);
    ck_assert_uint_eq(report.left.unconfirmed, 0);
}

static int search(struct fiber *f, void *found)
{
    struct tool_members servers = {0};

    tool_members_add(&servers, 0, scene.c->members[0].endpoint);
    OK(damaged_find(f, &servers, found));
    return 0;
}

/* The number of files that `tercet damaged` lists. */
static size_t files_damaged(void)
{
    static struct fibers commands;
    static struct damaged found;

    commands.env = commands.env ? commands.env : sim_node_boot(sim_node_new(scene.c->s, "operator"));
    found = (struct damaged){.thorough = true};
    OK(fiber_start(&commands, search, &found));
    AWAIT(!commands.n);
    return found.report.files.n;
}

/* ---- fragments ---- */

/* Only one holder is left, so it has to keep the fragments of three positions. The last disk has nothing to add. */
static void check_vacancies(bool paused)
{
    start(3, 2, 0);
    abandon(holders + 1, 4);
    if (!paused)
        resume();
    FAILS(DAMAGED, read_back());
    assert_gives(holders[1], 1, 0);
    FAILS(DAMAGED, read_back());
    ck_assert_uint_eq(files_damaged(), 1);
    assert_gives(holders[4], 1, 0);
    assert_gives(holders[4], 0, 0);
    assert_gives(holders[2], 0, 0);
    assert_reads();
    ck_assert_uint_eq(files_damaged(), 0);
    if (paused)
        resume();
    store_kill(node_at(holders[0]));
    store_boot(node_at(holders[0]));
    run_ms(RETRIES_MS);
    assert_reads();
    for (uint32_t p = 1; p < 5; p++) {
        node_lose_disk(holders[p]);
        store_boot(node_at(holders[p]));
    }
    AWAIT(only_stripe(ino).complete && fragments_seen(ino, holders[0], NULL) == 1);
    assert_reads();
}

START_TEST(in_the_pause)
{
    check_vacancies(true);
}
END_TEST

START_TEST(after_the_pause)
{
    check_vacancies(false);
}
END_TEST

/* No member has a row, so only the stubs show that the stripe is not garbage. */
START_TEST(all_holders_abandoned)
{
    start(2, 1, 3);
    abandon(holders, 3);
    resume();
    AWAIT(holder_at(group, 0) && holder_at(group, 1) && holder_at(group, 2) && !group_now(group)->n_next);
    FAILS(DAMAGED, read_back());
    assert_gives(holders[0], 1, 0);
    assert_gives(holders[2], 1, 0);
    assert_reads();
    AWAIT(fragments_seen(ino, holder_at(group, 1), NULL) && only_fragment(ino, holder_at(group, 1)).intact);
}
END_TEST

START_TEST(no_node_to_give_it_to)
{
    start(1, 1, 0);
    abandon(holders, 2);
    ck_assert(!rescue_is_complete(rescue(holders[0])));
    ck_assert_uint_eq(report.left.unplaced, 1);
    node_add();
    AWAIT(holder_at(group, 0) || holder_at(group, 1));
    assert_gives(holders[1], 1, 0);
    assert_reads();
}
END_TEST

START_TEST(no_space_for_it)
{
    struct sim_disk *disk;

    start(2, 1, 0);
    disk = sim_node_disk(node_at(holders[0])->node);
    sim_disk_set_limit(disk, sim_disk_used(disk) + CHUNK_SIZE);
    abandon(holders + 1, 2);
    ck_assert(!rescue_is_complete(rescue(holders[1])));
    ck_assert_uint_eq(report.left.unplaced, 1);
    sim_disk_set_limit(disk, UINT64_C(1) << 34);
    run_ms(5000);
    assert_gives(holders[1], 1, 0);
    assert_reads();
}
END_TEST

START_TEST(a_silent_member_is_not_a_success)
{
    start(2, 1, 0);
    abandon(holders + 1, 2);
    node_power_cut(holders[0]);
    ck_assert(!rescue_is_complete(rescue(holders[1])));
    ck_assert_uint_eq(report.left.unchecked, 1);
    store_boot(node_at(holders[0]));
    assert_gives(holders[1], 1, 0);
    assert_reads();
}
END_TEST

START_TEST(a_corrupt_fragment_is_reported)
{
    start(2, 1, 0);
    fragment_corrupt(only_fragment(ino, holders[1]));
    abandon(holders + 1, 2);
    ck_assert(!rescue_is_complete(rescue(holders[1])));
    ck_assert_uint_eq(report.left.unreadable, 1);
    ck_assert_uint_eq(files_damaged(), 1);
}
END_TEST

static void flip_row(struct seen_fragment fragment, uint32_t row)
{
    ck_assert(sim_disk_flip(sim_node_disk(node_at(fragment.node)->node), fragment.path, (uint64_t)row * BLOCK_SIZE + 9, 4));
}

/* Both old disks have a bad block, but in different rows. The survivor keeps the rest of both until the vacancies are filled. */
START_TEST(intact_blocks_of_corrupt_fragments)
{
    start(2, 1, 0);
    flip_row(only_fragment(ino, holders[1]), 0);
    flip_row(only_fragment(ino, holders[2]), 1);
    abandon(holders + 1, 2);
    ck_assert(!rescue_is_complete(rescue(holders[1])) && report.left.unreadable == 1);
    ck_assert(!rescue_is_complete(rescue(holders[2])) && report.left.unreadable == 1);
    assert_reads();
    ck_assert_uint_eq(files_damaged(), 0);
    resume();
    for (uint32_t p = 1; p < 3; p++) {
        node_lose_disk(holders[p]);
        store_boot(node_at(holders[p]));
    }
    AWAIT(only_stripe(ino).complete && fragments_seen(ino, holders[0], NULL) == 1);
    assert_reads();
}
END_TEST

/* The survivor's own fragment has a bad block, which only the blocks that it keeps for the vacancies can repair. */
START_TEST(kept_blocks_repair_a_member)
{
    start(2, 1, 0);
    for (uint32_t p = 0; p < 3; p++)
        flip_row(only_fragment(ino, holders[p]), p);
    abandon(holders + 1, 2);
    (void)read_back();
    (void)rescue(holders[1]);
    (void)rescue(holders[2]);
    cluster_say_scrub(scene.c);
    run_ms(5000);
    AWAIT(!fragment_repair_totals(node_at(holders[0])->server).damaged);
    assert_reads();
}
END_TEST

static int verify_file(struct fiber *f, void *arg TC_UNUSED)
{
    static struct verify v;
    const struct data_file file = data_file_of(ino, sizeof written);
    struct tool_members servers = {0};

    tool_members_add(&servers, 0, scene.c->members[0].endpoint);
    verify_init(&v, &file);
    ck_assert(storage_query_open(f, &servers, &v.c.d));
    while (replica_walk_next(&v.c))
        ;
    replica_walk_fini(&v.c);
    tool_members_fini(&servers);
    return 0;
}

/* `tercet verify` reads the fragment of a vacancy like any other, and so finds its corruption. */
START_TEST(a_kept_fragment_is_verified)
{
    static struct fibers commands;
    struct seen_fragment kept[SEEN_MAX];

    start(2, 1, 0);
    abandon(holders + 1, 2);
    assert_gives(holders[1], 1, 0);
    ck_assert_uint_eq(fragments_seen(ino, holders[0], kept), 2);
    fragment_corrupt(kept[kept[0].key.position == 0]);
    commands.env = sim_node_boot(sim_node_new(scene.c->s, "verifier"));
    OK(fiber_start(&commands, verify_file, NULL));
    AWAIT(!commands.n);
    ck_assert_uint_eq(files_damaged(), 1);
}
END_TEST

/* The directory was marked as an outdated copy before its node was given up. */
START_TEST(an_outdated_copy)
{
    start(2, 1, 0);
    server_outdated(node_at(holders[1])->server);
    abandon(holders + 1, 2);
    assert_gives(holders[1], 1, 0);
    assert_reads();
}
END_TEST

START_TEST(garbage_is_not_given)
{
    start(2, 1, 0);
    abandon(holders + 1, 2);
    file_write(ino, 0, BLOCKS);
    run_ms(1000);
    assert_gives(holders[1], 0, 0);
}
END_TEST

START_TEST(a_snapshot_needs_the_stripe)
{
    start(2, 1, 0);
    snapshot_take("before");
    abandon(holders + 1, 2);
    file_write(ino, 0, BLOCKS);
    run_ms(1000);
    assert_gives(holders[1], 1, 0);
}
END_TEST

/* The rebuild has left a placeholder, because the other fragment was corrupt. */
START_TEST(a_replaced_disk)
{
    struct sim_node *shelf;
    uint64_t old;

    start(1, 1, 0);
    shelf = sim_node_new(scene.c->s, "shelf");
    old = cluster_store_of(scene.c, holders[0]);
    fragment_corrupt(only_fragment(ino, holders[1]));
    node_power_cut(holders[0]);
    sim_disk_reopen(sim_node_disk(node_at(holders[0])->node));
    ck_assert(damage_copy(sim_node_disk(shelf), sim_node_disk(node_at(holders[0])->node), "store"));
    ck_assert_int_eq(rescue_on(shelf)->status, -TC_E_EXIST);
    node_lose_disk(holders[0]);
    store_boot(node_at(holders[0]));
    AWAIT(!fsm_store(leader_state(), old) || (cluster_say(scene.c, holders[0], STORE_REPLACE), false));
    FAILS(DAMAGED, read_back());
    ck_assert(rescue_is_complete(rescue_on(shelf)));
    ck_assert_uint_eq(report.fragments, 1);
    assert_reads();
}
END_TEST

START_TEST(a_removed_layout_is_reported)
{
    start(1, 1, 3);
    abandon(holders, 2);
    class_code(CLASS_EDIT, "archive", 2, 1);
    resume();
    AWAIT(!group_now(group));
    ck_assert(!rescue_is_complete(rescue(holders[0])));
    ck_assert_uint_eq(report.left.obsolete, 1);
}
END_TEST

/* ---- replicas ---- */

/* The disk has missed the SEAL, so it has the bytes of a stripe that is lost. */
START_TEST(bytes_of_a_lost_stripe)
{
    write_file(1, 1, 2);
    node_power_cut(3);
    AWAIT(((void)encode_on(1, ino, 0, archive), is_sealed(ino)));
    abandon((const uint32_t[]){3, holders[0], holders[1]}, 3);
    AWAIT(holder_at(group, 0) && holder_at(group, 1) && !group_now(group)->n_next);
    FAILS(DAMAGED, read_back());
    finders_enable(true); /* Otherwise the leader does not tell the file's class. */
    assert_gives(3, 0, BLOCKS);
    assert_reads();
}
END_TEST

/* The only remaining replica knows the version of its corrupt block, so the old disk's copy is certainly current. */
START_TEST(bytes_of_a_corrupt_block)
{
    write_file(1, 1, 0);
    file_write(ino, BLOCKS, BLOCKS_PER_CHUNK / 2);
    run_ms(3000);
    storage_server_checkpoint(node_at(3)->server);
    abandon((const uint32_t[]){1, 2}, 2);
    flip_block(sim_node_disk(node_at(3)->node), "store", 1);
    FAILS(DAMAGED, read_back());
    assert_gives(1, 0, 1);
    assert_reads();
}
END_TEST

/* The survivor has missed a write that the old disks have. They must not change what clients read. */
START_TEST(newer_blocks_are_only_saved)
{
    const size_t block = BLOCK_SIZE;
    uint8_t newer[sizeof written];

    write_file(1, 1, 0);
    node_power_cut(3);
    file_write(ino, 2, 3);
    as_client(do_read, NULL);
    memcpy(newer, contents, sizeof newer);
    node_power_cut(1);
    node_power_cut(2);
    store_boot(node_at(3));
    abandon((const uint32_t[]){1, 2}, 2);
    ck_assert_uint_eq(rescue(1)->left.unconfirmed, 3);
    ck_assert(rescue_is_complete(&report) && !report.blocks);
    ck_assert(all_zeros(saved, 2 * block));
    ck_assert_mem_eq(saved + 2 * block, newer + 2 * block, 3 * block);
    assert_reads();
}
END_TEST

/* All replicas are lost, so only the old disk's stubs say which versions in the stripes belong to the file. */
START_TEST(stubs_are_saved_until_the_pause_ends)
{
    start(1, 1, 0);
    abandon((const uint32_t[]){1, 2, 3}, 3);
    ck_assert(rescue_is_complete(rescue(1)));
    ck_assert_uint_eq(report.left.saved, BLOCKS);
    ck_assert_mem_eq(saved, written, sizeof written);
    resume();
    AWAIT(((void)encode_on(holders[0], ino, 0, archive), !fragments_seen(ino, 0, NULL)));
    ck_assert(!rescue_is_complete(rescue(2)));
    ck_assert(report.left.unconfirmed == BLOCKS && !report.left.saved);
}
END_TEST

START_TEST(deleted_and_truncated_blocks_are_no_loss)
{
    write_file(1, 1, 0);
    file_create("deleted", BLOCKS);
    run_ms(1000);
    abandon((const uint32_t[]){1}, 1);
    file_delete("deleted");
    file_truncate(ino, 2);
    file_write(ino, 0, 1);
    run_ms(RETRIES_MS);
    assert_gives(1, 0, 0);
}
END_TEST

/* ---- fragments of a removed layout ---- */

/* Leaves the first holder down with a fragment of a layout that is gone. The file has a new stripe. */
static void remove_layout_without_a_holder(void)
{
    start(1, 1, 3);
    node_power_cut(holders[0]);
    set_admin(holders[0], STORE_DRAIN);
    class_code(CLASS_EDIT, "archive", 2, 1);
    AWAIT(((void)encode_on(1, ino, 0, archive), !group_now(group)));
    group = group_of_span(archive, ino, 0);
}

START_TEST(leftover_of_a_recoded_stripe)
{
    remove_layout_without_a_holder();
    store_boot(node_at(holders[0]));
    AWAIT(!fragments_seen(ino, holders[0], NULL));
    assert_reads();
}
END_TEST

START_TEST(leftover_of_a_deleted_file)
{
    remove_layout_without_a_holder();
    file_delete("file");
    run_ms(RETRIES_MS);
    store_boot(node_at(holders[0]));
    AWAIT(!fragments_seen(ino, 0, NULL));
}
END_TEST

START_TEST(leftover_outlasts_corruption)
{
    remove_layout_without_a_holder();
    for (uint32_t p = 0; p < 2; p++)
        fragment_corrupt(only_fragment(ino, holder_at(group, p)));
    store_boot(node_at(holders[0]));
    run_ms(RETRIES_MS);
    ck_assert(only_fragment(ino, holders[0]).intact);
    file_write(ino, 0, BLOCKS);
    AWAIT(!fragments_seen(ino, holders[0], NULL));
}
END_TEST

START_TEST(leftover_outlasts_a_pause)
{
    remove_layout_without_a_holder();
    abandon((const uint32_t[]){1}, 1);
    store_boot(node_at(holders[0]));
    run_ms(RETRIES_MS);
    ck_assert(only_fragment(ino, holders[0]).intact);
    resume();
    AWAIT(!fragments_seen(ino, holders[0], NULL));
}
END_TEST

/* ---- a restore ---- */

/* One replica has missed the deletion, and still has its stubs. The file must fail with EIO and be listed, and must not block the rest. */
START_TEST(a_restore_revives_a_file_without_fragments)
{
    struct restore_point backup;
    struct restorer *r;

    start(2, 1, 0);
    AWAIT(!fsm_lease(leader_state(), ino, &(struct fsm_lease){0}));
    r = restorer_new(scene.c);
    ck_assert(restore_point_dump(r, &backup));
    node_power_cut(3);
    file_delete("file");
    AWAIT(!fragments_seen(ino, 0, NULL));
    restore_disaster(r, &backup);
    store_boot(node_at(3));
    run_ms(1000);
    ck_assert_int_eq(restore_run(r, &backup, PLACEMENT_AUTO), RESTORE_ALLOWED);
    restore_redundancy(r);
    run_ms(RETRIES_MS);
    ck_assert_uint_eq(files_damaged(), 1);
    FAILS(DAMAGED, read_back());
    restore_accept(r);
    file_delete("file");
    AWAIT(files_damaged() == 0);
    resume();
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {in_the_pause, after_the_pause, all_holders_abandoned, no_node_to_give_it_to, no_space_for_it,
                                  a_silent_member_is_not_a_success, a_corrupt_fragment_is_reported, intact_blocks_of_corrupt_fragments,
                                  kept_blocks_repair_a_member, a_kept_fragment_is_verified, an_outdated_copy, garbage_is_not_given,
                                  a_snapshot_needs_the_stripe, a_replaced_disk, a_removed_layout_is_reported, bytes_of_a_lost_stripe,
                                  bytes_of_a_corrupt_block, newer_blocks_are_only_saved, stubs_are_saved_until_the_pause_ends,
                                  deleted_and_truncated_blocks_are_no_loss, leftover_of_a_recoded_stripe, leftover_of_a_deleted_file,
                                  leftover_outlasts_corruption, leftover_outlasts_a_pause, a_restore_revives_a_file_without_fragments};

    return cases_run("rescue", tests, ARRAY_SIZE(tests));
}
