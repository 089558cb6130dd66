/* SPDX-License-Identifier: Apache-2.0 */
/* The figures of storage classes, and migration on nodes that are short of space (PROTOCOL 23.16). */
#include <stdio.h>
#include <sys/stat.h>

#include "common/base/le.h"
#include "common/status/status.h"
#include "meta/class/class.h"
#include "meta/fsm/fsm.h"
#include "sim/cases/stripes.h"
#include "storage/stripes/encode/finder.h"

#define MIB (UINT64_C(1) << 20)
#define SSD_BYTES (48 * MIB)
#define LARGE_BYTES (4096 * MIB)

enum { WEEK_S = 7 * 24 * 3600, SSDS = 3, TRASH_BLOCKS = 512, STEP_MS = 100 };

static struct meta_status status;
static uint64_t write_dir = INO_ROOT;

static void set_class(const char *name)
{
    OK(cluster_class(scene.c, &(struct class_req){.op = CLASS_SET, .name = wire_str_of(name), .ino = INO_ROOT}));
}

static void edit_class(uint32_t k, uint64_t after_s)
{
    struct class_req req = class_command(CLASS_EDIT, "archive", node_at(1)->server->map->classes->layouts[0].shape);

    req.shape.k = k;
    req.after_s = after_s;
    req.uncompressed = true;
    OK(cluster_class(scene.c, &req));
}

static void start(uint32_t k, uint32_t m, bool separate, uint64_t replica_bytes)
{
    scene.ttl_ms = 10000;
    scene.pgs = 16;
    stripes_start((struct stripes_setup){.k = k, .m = m, .after_s = WEEK_S, .separate = separate, .real_sizes = true});
    edit_class(k, WEEK_S);
    for (uint32_t node = 1; node <= scene.c->opt.n_store; node++)
        sim_disk_set_limit(sim_node_disk(node_at(node)->node), node <= SSDS ? replica_bytes : LARGE_BYTES);
    run_ms(1000); /* The nodes measure their disks. */
}

/* A simulated disk frees the space of deleted files only when it commits. */
static void step(void)
{
    run_ms(STEP_MS);
    for (uint32_t node = 1; node <= scene.c->opt.n_store; node++) {
        if (node_at(node)->server)
            sim_disk_commit(sim_node_disk(node_at(node)->node));
    }
}

static const struct status_class *archive(void)
{
    char *text;

    step();
    AWAIT(true);
    text = meta_server_status_json(cluster_leader(scene.c)->server);
    status_fini(&status);
    meta_status_parse(json_loads(text, 0, NULL), &status);
    free(text);
    ck_assert_uint_eq(status.classes.n, 1 + fsm_classes(leader_state())->n);
    return &status.classes.items[1];
}

/* In @condition, `c` is the class. */
#define WITHIN(seconds, condition) \
    for (int steps = 0;; steps++) { \
        const struct status_class *c = archive(); \
        if (condition) \
            break; \
        if (steps * STEP_MS >= (seconds) * 1000) \
            ck_abort_msg("never true: %s in %s", #condition, json_dumps(c->json, 0)); \
    }

static void writer(struct actor *a)
{
    static uint8_t data[MIB / 8];

    OK(a_make(a, write_dir, a->arg, S_IFREG | 0644, true));
    scene.ino = a->ino;
    OK(a_open(a, a->ino, TC_OPEN_WRITE, &scene.f));
    scene.status = 0;
    for (scene.done = 0; scene.done < scene.n && scene.status == 0; scene.done += sizeof data) {
        put64(data, scene.done);
        scene.status = a_write(a, scene.f, data, sizeof data, scene.done, false);
        if (scene.status == 0 && (scene.done + sizeof data) % MIB == 0)
            scene.status = a_fsync(a, scene.f);
    }
    a_release(a, scene.f, a->cl->kills);
}

static int write_file(const char *name, uint64_t bytes)
{
    const struct actor *a;

    AWAIT(scene.c->clients[0].ready);
    scene.n = bytes;
    a = actor_new(&scene.c->clients[0], writer, (void *)name);
    WITHIN(180, a->done);
    return scene.status;
}

static void on_statfs(void *out, int result, const struct statfs_res *res)
{
    OK(result);
    *(struct statfs_res *)out = *res;
}

static void ask_statfs(struct actor *a)
{
    (void)tc_statfs(a->cl->tc, INO_ROOT, on_statfs, a->arg);
    actor_sleep(a, NS_PER_S);
}

static struct statfs_res df(void)
{
    struct statfs_res res = {0};

    as_client(ask_statfs, &res);
    return res;
}

static void fill_trash(void)
{
    (void)file_create("deleted", TRASH_BLOCKS);
    file_delete("deleted");
    WITHIN(5, status.trash.names == 1);
}

static void start_with_trash(uint32_t k, uint32_t m)
{
    scene.trash = WEEK_S;
    start(k, m, true, SSD_BYTES);
    fill_trash();
}

/* ---- Figures ---- */

static int checkpoint(struct fiber *f, struct node_call *call)
{
    storage_server_checkpoint(call->s);
    return fiber_sleep_ms(f, 500);
}

START_TEST(figures_follow_the_data_and_survive_restarts)
{
    start(2, 1, true, LARGE_BYTES);
    OK(write_file("f", 2 * MIB));
    snapshot_take("s");
    file_write(scene.ino, 0, 2 * BLOCKS_PER_CHUNK);
    WITHIN(10, c->not_idle == 4 * MIB && c->has.pending && !c->pending && c->settled && c->waits == STATUS_BIT(CLASS_WAIT_NOT_IDLE));
    ck_assert_uint_eq(status.classes.items[0].logical, 4 * MIB);
    edit_class(2, 0);
    WITHIN(15, c->settled);
    ck_assert(is_striped(scene.ino));
    WITHIN(5, c->logical > 4 * MIB - BLOCK_SIZE && c->stored / MIB == 6 && !c->not_idle && !status.classes.items[0].stored);
    WITHIN(0, c->usable / LARGE_BYTES == 1 && c->usable - c->free < 8 * MIB && c->has.stranded && !c->stranded);
    ck_assert_uint_gt(df().bytes_free, LARGE_BYTES);
    set_class("default");
    ck_assert_uint_lt(df().bytes_free, LARGE_BYTES);
    ck_assert_uint_eq(df().bytes_used, 0);

    OK(node_call_finish(node_call_start(6, checkpoint, NULL)));
    node_power_cut(6);
    member_kill(&scene.c->members[0]);
    member_boot(&scene.c->members[0]);
    run_ms(10000);
    WITHIN(5, !c->has.logical && !c->has.stored && !c->settled && (c->waits & STATUS_BIT(CLASS_WAIT_HOLDER_DOWN)));
    store_boot(node_at(6));
    WITHIN(70, c->logical > 4 * MIB - BLOCK_SIZE && c->stored / MIB == 6 && c->settled);
    finders_enable(false);
    edit_class(1, 0);
    WITHIN(5, c->recoding == c->logical && status.layouts.items[0].stored == c->stored && !c->settled);
    finders_enable(true);
    WITHIN(60, c->settled && c->stored / MIB == 8);
}
END_TEST

static void add_other_class(void)
{
    struct class_req other = class_command(CLASS_ADD, "other", (struct layout_shape){1, 1, DISK_HDD});

    other.uncompressed = true;
    OK(cluster_class(scene.c, &other));
}

/* Holds the move up before and after it writes the new stripes. */
static void follow_move(struct class_req command)
{
    struct trap *held = trap_set((struct trap){.type = MSG_FRAGMENT_PUT});

    OK(cluster_class(scene.c, &command));
    WITHIN(10, c->has.pending && (c->pending + c->recoding + BLOCK_SIZE) / MIB == 4 && !c->settled);
    trap_release(held);
    held = trap_set((struct trap){.type = MSG_FRAGMENT_DROP});
    WITHIN(10, c->rate && c->recoding);
    trap_release(held);
    WITHIN(30, c->settled && !c->recoding && (c->logical + BLOCK_SIZE) / MIB == 4);
}

START_TEST(every_move_shows_what_is_left)
{
    start(2, 1, true, LARGE_BYTES);
    add_other_class();
    set_class("other");
    OK(write_file("f", 4 * MIB));
    AWAIT(is_sealed(scene.ino));
    follow_move((struct class_req){.op = CLASS_SET, .name = wire_str_of("archive"), .ino = INO_ROOT});
    follow_move(class_command(CLASS_EDIT, "archive", (struct layout_shape){1, 2, DISK_HDD}));
    set_class("other");
    WITHIN(30, !c->stored);
    follow_move((struct class_req){.op = CLASS_REMOVE, .name = wire_str_of("other"), .into = wire_str_of("archive")});
}
END_TEST

START_TEST(freed_stripes_do_not_wait_for_the_idle_time)
{
    start(2, 1, true, LARGE_BYTES);
    OK(write_file("f", 6 * MIB));
    edit_class(2, 0);
    WITHIN(15, c->settled && c->stored / MIB == 9);
    edit_class(2, WEEK_S);
    await_quiet();
    file_truncate(scene.ino, 4 * BLOCKS_PER_CHUNK);
    WITHIN(60, c->stored / MIB == 6);
    file_write(scene.ino, 0, 2 * BLOCKS_PER_CHUNK);
    WITHIN(60, c->stored / MIB == 3 && c->not_idle == 2 * MIB);
    file_delete("f");
    WITHIN(60, !c->stored && !c->logical && !c->not_idle);
}
END_TEST

START_TEST(copied_stubs_need_no_rounds)
{
    const struct trap *asks;

    start(2, 1, true, LARGE_BYTES);
    OK(write_file("f", 2 * MIB));
    edit_class(2, 0);
    WITHIN(15, c->settled && c->stored);
    await_quiet();
    asks = trap_set((struct trap){.type = MSG_SPAN_ENCODE, .pass = true});
    node_lose_disk(1);
    store_boot(node_at(1));
    run_ms(60000);
    WITHIN(60, c->settled && status.pgs.healthy == status.pgs.total && status_find_node(&status, 1)->chunks == 2);
    ck_assert_uint_eq(asks->caught, 0);
}
END_TEST

static void small_writer(struct actor *a)
{
    OK(a_make(a, INO_ROOT, "busy", S_IFREG | 0644, true));
    OK(a_open(a, a->ino, TC_OPEN_WRITE, &scene.f));
    while (!scene.ended) {
        OK(a_write(a, scene.f, "x", 1, 0, false));
        OK(a_fsync(a, scene.f));
        actor_sleep(a, 20 * NS_PER_MS);
    }
}

START_TEST(migration_gives_way_to_delayed_writes)
{
    start(2, 1, true, LARGE_BYTES);
    OK(write_file("f", 64 * MIB));
    actor_new(&scene.c->clients[0], small_writer, NULL);
    WITHIN(30, c->not_idle == 64 * MIB);
    run_ms(2100);
    edit_class(2, 0);
    WITHIN(10, c->logical);
    for (uint32_t node = 1; node <= SSDS; node++)
        sim_disk_slow(sim_node_disk(node_at(node)->node), SIM_DISK_SYNC, 30 * NS_PER_MS);
    run_ms(4000);
    WITHIN(0, c->logical <= 48 * MIB && !c->stalled);
    scene.ended = true;
    WITHIN(10, c->settled && !c->pending);
}
END_TEST

/* Codes a file on three nodes, and changes its code. Returns in how many periods of 100 ms several nodes were asked for disk work. */
static unsigned overlaps(bool with_writer)
{
    static const uint16_t types[] = {MSG_FRAGMENT_PUT, MSG_FRAGMENT_GET, MSG_FRAGMENT_DROP, MSG_SEAL};
    struct trap *traps[3 * ARRAY_SIZE(types)];
    unsigned n = 0, seen = 0;

    start(2, 1, false, LARGE_BYTES);
    OK(write_file("f", 4 * MIB));
    if (with_writer)
        actor_new(&scene.c->clients[0], small_writer, NULL);
    for (unsigned i = 0; i < ARRAY_SIZE(traps); i++)
        traps[i] = trap_set((struct trap){.type = types[i / 3], .to = 1 + i % 3, .pass = true});
    for (unsigned period = 0; period < 600; period++) {
        unsigned nodes = 0;

        if (period % 300 == 0)
            edit_class(period ? 1 : 2, 0);
        run_ms(100);
        for (unsigned i = 0; i < ARRAY_SIZE(traps); i++) {
            nodes |= (unsigned)(traps[i]->caught > 0) << i % 3;
            seen |= (unsigned)(traps[i]->caught > 0) << i / 3;
            traps[i]->caught = 0;
        }
        n += __builtin_popcount(nodes) > 1;
    }
    ck_assert_uint_eq(seen, (1U << ARRAY_SIZE(types)) - 1);
    WITHIN(0, c->logical == 4 * MIB && !c->recoding);
    return n;
}

START_TEST(nodes_take_turns_while_clients_write)
{
    ck_assert_uint_eq(overlaps(true), 0);
}
END_TEST

START_TEST(idle_nodes_work_together)
{
    ck_assert_uint_gt(overlaps(false), 0);
}
END_TEST

START_TEST(figures_say_which_writes_they_cover)
{
    start(2, 1, true, LARGE_BYTES);
    edit_class(2, 0);
    WITHIN(15, c->settled);
    OK(write_file("f", MIB));
    actor_new(&scene.c->clients[0], small_writer, NULL); /* The nodes never become idle. */
    WITHIN(90, c->settled && json_integer_value(json_object_get(c->json, "lag_ms")) <= (json_int_t)steps * STEP_MS);
    ck_assert(is_striped(scene.ino));
}
END_TEST

/* ---- Uploads and removals ---- */

static uint64_t uploads_dir, bucket_dir;

static void make_directories(struct actor *a)
{
    OK(a_make(a, INO_ROOT, "bucket", S_IFDIR | 0755, true));
    bucket_dir = a->ino;
    OK(a_make(a, INO_ROOT, ".tercet", S_IFDIR | 0700, true));
    OK(a_make(a, a->ino, "s3", S_IFDIR | 0700, true));
    OK(a_make(a, a->ino, "id", S_IFDIR | 0700, true));
    uploads_dir = a->ino;
    actor_sleep(a, NS_PER_S);
}

static void set_bucket_class(const char *name)
{
    as_client(make_directories, NULL);
    OK(cluster_class(scene.c, &(struct class_req){.op = CLASS_SET, .name = wire_str_of(name), .ino = bucket_dir}));
}

static void complete_upload(struct actor *a)
{
    OK(a_rename(a, uploads_dir, "data", bucket_dir, "object", 0));
}

static void upload_slowly(const char *root_class, uint64_t bytes)
{
    start(2, 1, true, SSD_BYTES);
    edit_class(2, 0);
    add_other_class();
    set_class(root_class);
    set_bucket_class("archive");
    write_dir = uploads_dir;
    OK(write_file("data", bytes));
    run_ms(strcmp(root_class, "default") == 0 ? 620000 : 10000); /* The default class waits for ten minutes. */
    WITHIN(0, (status.classes.items[2].stored > 0) == (bytes >= SSD_BYTES));
    as_client(complete_upload, NULL);
    for (unsigned i = 0; i < 61 && archive()->logical + BLOCK_SIZE < bytes; i++)
        run_ms(10000);
    WITHIN(10, c->logical + BLOCK_SIZE >= bytes && !status.classes.items[2].stored);
}

START_TEST(an_upload_gets_the_class_of_its_bucket)
{
    upload_slowly("default", MIB);
}
END_TEST

START_TEST(an_upload_avoids_the_class_of_the_root)
{
    upload_slowly("other", MIB);
}
END_TEST

START_TEST(an_upload_passes_through_small_disks)
{
    upload_slowly("other", SSD_BYTES);
}
END_TEST

START_TEST(stripes_that_race_with_a_removal_get_a_class)
{
    const uint64_t removed = stripes_start((struct stripes_setup){.k = 2, .m = 1, .manual = true}), ino = file_create("f", 64);
    struct trap *reports = trap_set((struct trap){.type = MSG_STORE_BEAT, .drop = true});

    OK(encode_on(1, ino, 0, removed));
    OK(cluster_class(scene.c, &(struct class_req){.op = CLASS_REMOVE, .name = wire_str_of("archive"), .into = wire_str_of("default")}));
    trap_stop(reports);
    finders_enable(true);
    AWAIT(fsm_classes(leader_state())->n == 1);
    WITHIN(60, c->settled && c->logical && c->k == 2 && c->m == 1 && status.layouts.n == 1);
    ck_assert_uint_eq(fsm_class_of(leader_state(), ino), CLASS_DEFAULT);
    assert_decodes(ino);
}
END_TEST

/* ---- Shortages ---- */

static void pass_through(void)
{
    OK(write_file("f", 2 * SSD_BYTES));
    WITHIN(30, !c->pending);
    for (unsigned i = 0; i < 25; i++) {
        run_ms(1000);
        WITHIN(0, status.trash.names == 1 && !c->stalled && c->logical >= SSD_BYTES);
    }
}

START_TEST(a_burst_passes_through_small_disks)
{
    start_with_trash(4, 2);
    pass_through();
}
END_TEST

/* Only the small disk delays writes, so the client finds its quorum on the other two. */
START_TEST(a_node_that_has_delayed_writes_counts_as_behind)
{
    struct trap *held;

    start(2, 1, true, LARGE_BYTES);
    sim_disk_set_limit(sim_node_disk(node_at(1)->node), SSD_BYTES);
    run_ms(1000);
    held = trap_set((struct trap){.type = MSG_FRAGMENT_PUT});
    for (char name[] = "a"; status.nodes.n == 0 || status.nodes.items[0].chunks + 2 > status.nodes.items[1].chunks; name[0]++) {
        OK(write_file(name, 4 * MIB));
        run_ms(1500);
        WITHIN(0, c->has.pending);
    }
    ck_assert(status.nodes.items[0].behind && !node_has_flag(status.nodes.items, NODE_FULL));
    trap_release(held);
    WITHIN(120, c->has.pending && !status.nodes.items[0].behind);
    ck_assert_uint_eq(status.nodes.items[0].chunks, status.nodes.items[1].chunks);
}
END_TEST

START_TEST(a_burst_passes_with_a_machine_down)
{
    start_with_trash(4, 2);
    node_power_cut(3);
    node_power_cut(8);
    node_power_cut(9);
    pass_through();
}
END_TEST

/* No stripe on two hard disks would be as safe as three copies, so the replicas must stay, and need more space than the SSDs have. */
START_TEST(a_burst_spills_while_a_class_lacks_a_disk)
{
    start_with_trash(1, 2);
    node_power_cut(4);
    OK(write_file("f", 2 * SSD_BYTES));
    WITHIN(5, status.placement.spilling && c->pending);
    ck_assert(!fragments_seen(scene.ino, 0, NULL) && status.trash.names == 1);
    store_boot(node_at(4));
    WITHIN(300, !status.placement.spilling && !c->pending && status.nodes.items[4].pgs == status.nodes.items[4].holder_groups &&
                    status.nodes.items[5].pgs == status.nodes.items[5].holder_groups);
    ck_assert_uint_eq(status.trash.names, 1);
}
END_TEST

/* Whichever class the directory has, its used space includes what the other class takes on the same disks. */
START_TEST(df_counts_the_data_of_other_classes)
{
    const struct class_req other = class_command(CLASS_ADD, "other", (struct layout_shape){2, 1, DISK_ANY});

    start(2, 1, false, LARGE_BYTES);
    edit_class(2, 0);
    OK(write_file("coded", 8 * MIB));
    WITHIN(30, c->stored / MIB == 12 && !status.classes.items[0].stored);
    set_class("default");
    ck_assert_uint_eq(df().bytes_used / MIB, 4);
    edit_class(2, WEEK_S);
    OK(write_file("replicated", 2 * MIB));
    WITHIN(5, status.classes.items[0].stored == 6 * MIB);
    ck_assert_uint_eq(df().bytes_used / MIB, 6);
    OK(cluster_class(scene.c, &other));
    set_class("other");
    WITHIN(5, !(status.classes.items[2].waits & STATUS_BIT(CLASS_WAIT_SCANNING)));
    ck_assert_uint_ge(df().bytes_used / MIB, 8);
}
END_TEST

/* The only file in the trash is in stripes, so it cannot make room on the SSDs. */
static void stall_with_striped_trash(void)
{
    start_with_trash(2, 1);
    edit_class(2, 0);
    WITHIN(15, c->settled && c->logical > MIB);
    for (uint32_t node = 4; node <= 6; node++)
        sim_disk_others(sim_node_disk(node_at(node)->node), true);
    run_ms(1000);
}

/* Together, the files are larger than the SSDs, which they never leave. */
START_TEST(trash_that_a_stall_keeps_on_the_ssds_gives_way)
{
    stall_with_striped_trash();
    for (char name[] = "a"; name[0] < 'g'; name[0]++) {
        OK(write_file(name, SSD_BYTES / 6));
        file_delete(name);
    }
    WITHIN(60, c->stalled && c->logical > MIB);
}
END_TEST

static void delete_replicated(struct actor *a)
{
    OK(a_unlink(a, bucket_dir, "replicated", false));
}

START_TEST(default_trash_gives_way_in_a_stall)
{
    stall_with_striped_trash();
    set_bucket_class("default");
    write_dir = bucket_dir;
    OK(write_file("replicated", SSD_BYTES / 12));
    as_client(delete_replicated, NULL);
    write_dir = INO_ROOT;
    FAILS(NOSPC, write_file("f", SSD_BYTES));
    WITHIN(5, c->logical > MIB && status.trash.names == 1);
}
END_TEST

START_TEST(a_stall_fails_writes_and_spares_the_trash)
{
    stall_with_striped_trash();
    FAILS(NOSPC, write_file("f", SSD_BYTES));
    WITHIN(5, c->stalled && c->urgent && c->pending > SSD_BYTES / 3 && (c->waits & STATUS_BIT(CLASS_WAIT_HOLDERS_FULL)));
    ck_assert_uint_eq(df().bytes_free / MIB, status.capacity.available / MIB);
    for (uint32_t node = 4; node <= 6; node++)
        sim_disk_others(sim_node_disk(node_at(node)->node), false);
    WITHIN(30, !c->stalled && !c->pending);
    OK(write_file("g", MIB));
    ck_assert_uint_eq(status.trash.names, 1);
}
END_TEST

START_TEST(full_replicas_do_not_make_empty_holders_full)
{
    start(2, 1, true, SSD_BYTES);
    for (uint32_t node = 5; node <= 6; node++) {
        cluster_say(scene.c, node, STORE_MAINTENANCE);
        run_ms(1000);
        node_power_cut(node);
    }
    edit_class(2, 0);
    OK(write_file("f", MIB));
    WITHIN(90, c->stalled);
    for (uint32_t node = 1; node <= SSDS; node++)
        sim_disk_others(sim_node_disk(node_at(node)->node), true);
    WITHIN(10, c->usable && !c->free && c->waits == STATUS_BIT(CLASS_WAIT_HOLDER_DOWN));
}
END_TEST

START_TEST(default_data_still_displaces_the_trash)
{
    scene.trash = WEEK_S;
    start(2, 1, true, SSD_BYTES);
    set_class("default");
    fill_trash();
    FAILS(NOSPC, write_file("f", SSD_BYTES));
    ck_assert_uint_eq(status.trash.names, 0);
}
END_TEST

START_TEST(default_data_spares_the_trash_on_other_disks)
{
    start_with_trash(2, 1);
    edit_class(2, 0);
    WITHIN(15, c->settled && c->logical > MIB);
    set_bucket_class("default");
    write_dir = bucket_dir;
    FAILS(NOSPC, write_file("f", SSD_BYTES));
    ck_assert_uint_eq(status.trash.names, 1);
}
END_TEST

START_TEST(a_full_cluster_codes_itself)
{
    uint64_t written;

    start(2, 1, false, SSD_BYTES);
    set_class("default");
    FAILS(NOSPC, write_file("f", SSD_BYTES));
    written = scene.done - MIB;
    set_class("archive");
    WITHIN(5, status.stores.items[0].map_epoch == status.map_epoch && status.stores.items[1].map_epoch == status.map_epoch);
    OK(write_file("g", 4 * MIB));
    WITHIN(60, c->settled && c->logical >= written);
}
END_TEST

static void churn(bool separate)
{
    scene.trash = WEEK_S;
    start(2, 1, separate, SSD_BYTES);
    for (uint32_t node = 1; node <= scene.c->opt.n_store; node++)
        sim_disk_set_limit(sim_node_disk(node_at(node)->node), SSD_BYTES);
    for (unsigned i = 0; i < 8; i++) {
        OK(write_file("f", SSD_BYTES / 3));
        file_delete("f");
    }
    WITHIN(60, !c->pending && status.trash.names);
}

START_TEST(striped_trash_gives_way_on_shared_disks)
{
    churn(false);
}
END_TEST

START_TEST(striped_trash_gives_way_on_separate_disks)
{
    churn(true);
}
END_TEST

START_TEST(striped_trash_does_not_hide_replicas)
{
    uint64_t before;

    scene.trash = WEEK_S;
    start(2, 1, true, SSD_BYTES);
    edit_class(2, 0);
    OK(write_file("f", 24 * MIB));
    WITHIN(30, c->settled && c->logical > 23 * MIB && !status.classes.items[0].stored);
    set_class("default");
    OK(write_file("g", 8 * MIB));
    WITHIN(5, status.classes.items[0].logical == 8 * MIB);
    before = status.capacity.percent_full;
    file_delete("f");
    WITHIN(5, status.trash.names == 1);
    ck_assert_uint_gt(status.capacity.percent_full, before * 3 / 4);
}
END_TEST

START_TEST(a_cluster_full_of_stripes_says_so)
{
    scene.trash = WEEK_S;
    start(2, 1, false, SSD_BYTES);
    FAILS(NOSPC, write_file("f", 2 * SSD_BYTES));
    run_ms(30000);
    WITHIN(0, !(c->waits & STATUS_BIT(CLASS_WAIT_ERRORS)) && status.capacity.percent_full > 90);
    file_delete("f");
    WITHIN(5, status.trash.names == 1 && status.capacity.percent_full < 20);
}
END_TEST

START_TEST(a_move_between_classes_shows_its_stall)
{
    start(2, 1, true, LARGE_BYTES);
    add_other_class();
    set_class("other");
    OK(write_file("f", 2 * MIB));
    AWAIT(is_sealed(scene.ino));
    sim_disk_others(sim_node_disk(node_at(4)->node), true);
    run_ms(1000);
    set_class("archive");
    WITHIN(60, c->stalled && (c->waits & STATUS_BIT(CLASS_WAIT_HOLDERS_FULL)));
    sim_disk_others(sim_node_disk(node_at(4)->node), false);
    WITHIN(90, c->settled && !c->stalled && c->logical > MIB);
}
END_TEST

/* Node 6 ends up down and without groups, as after an automatic rebuild. It still has a fragment of the only file. */
static void rebuild_without_node_6(void)
{
    start(2, 1, true, LARGE_BYTES);
    OK(write_file("f", 2 * MIB));
    edit_class(2, 0);
    WITHIN(20, c->settled && c->stored / MIB == 3);
    node_power_cut(6);
    run_ms(10000);
    node_add();
    set_admin(6, STORE_DRAIN);
    AWAIT(!fsm_store_holds_groups(leader_state(), cluster_store_of(scene.c, 6)));
    set_admin(6, STORE_IN);
    run_ms(10000);
}

START_TEST(rebuilt_fragments_count_once)
{
    rebuild_without_node_6();
    WITHIN(5, c->settled && c->stored / MIB == 3);
}
END_TEST

/* The dead node stays in the groups of the wider class, which has no spare disk. */
START_TEST(rebuilt_fragments_count_once_beside_a_wider_class)
{
    uint32_t dead;
    uint64_t group;

    start(2, 1, true, LARGE_BYTES);
    node_add();
    run_ms(2000);
    class_code(CLASS_ADD, "wide", 2, 2);
    OK(write_file("f", 2 * MIB));
    edit_class(2, 0);
    AWAIT(cluster_placed(scene.c));
    await_tidy();
    group = group_of_span(fsm_classes(leader_state())->items[0].id, scene.ino, 0);
    dead = holder_at(group, 0);
    node_power_cut(dead);
    AWAIT(holder_at(group, 0) != dead);
    run_ms(20000);
    ck_assert(fsm_store_holds_groups(leader_state(), cluster_store_of(scene.c, dead)));
    WITHIN(5, c->stored / MIB == 3);
}
END_TEST

/* With one spare disk, both nodes keep some of their groups. The others are rebuilt before the leader's next sweep. */
START_TEST(a_partial_rebuild_counts_once)
{
    const uint64_t bytes = 24 * MIB;
    char name[16];

    scene.stores = SSDS + 5;
    start(2, 2, true, LARGE_BYTES);
    edit_class(2, 0);
    for (unsigned i = 0; i < 48; i++) {
        (void)snprintf(name, sizeof name, "f%u", i);
        OK(write_file(name, bytes / 48));
    }
    WITHIN(60, c->settled && c->logical == bytes);
    scene.c->opt.sweep_ms = 10000;
    member_kill(&scene.c->members[0]);
    member_boot(&scene.c->members[0]);
    run_ms(100000);
    node_power_cut(SSDS + 1);
    node_power_cut(SSDS + 2);
    run_ms(60000);
    WITHIN(5, c->logical / MIB >= 23 && c->logical / MIB < 25);
}
END_TEST

/* The class has more disks than the class default, and its free space is theirs. */
START_TEST(copies_on_any_disks_leave_the_ssds)
{
    const struct class_req any = class_command(CLASS_EDIT, "archive", (struct layout_shape){.k = 1, .m = 2});

    start(1, 2, true, LARGE_BYTES);
    OK(cluster_class(scene.c, &any));
    OK(write_file("f", 2 * MIB));
    WITHIN(60, c->settled && (c->logical + 2) / MIB == 2); /* Each holder rounds its third down. */
    await_tidy();
}
END_TEST

/* The node would keep its fragment if the old layout were gone. */
START_TEST(a_node_that_misses_a_change_of_code_frees_its_space)
{
    rebuild_without_node_6();
    edit_class(1, 0);
    WITHIN(30, c->settled && c->stored / MIB == 4);
    run_ms(20000);
    store_boot(node_at(6));
    await_tidy();
    assert_decodes(scene.ino);
    WITHIN(5, c->settled && c->stored / MIB == 4 && status.layouts.n == 1);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        figures_follow_the_data_and_survive_restarts, freed_stripes_do_not_wait_for_the_idle_time, copied_stubs_need_no_rounds,
        a_burst_passes_through_small_disks, a_burst_passes_with_a_machine_down, a_stall_fails_writes_and_spares_the_trash,
        default_data_still_displaces_the_trash, a_full_cluster_codes_itself, migration_gives_way_to_delayed_writes,
        nodes_take_turns_while_clients_write, idle_nodes_work_together,
        striped_trash_gives_way_on_shared_disks, striped_trash_gives_way_on_separate_disks, a_move_between_classes_shows_its_stall,
        every_move_shows_what_is_left, figures_say_which_writes_they_cover, default_data_spares_the_trash_on_other_disks,
        an_upload_gets_the_class_of_its_bucket, an_upload_avoids_the_class_of_the_root, an_upload_passes_through_small_disks,
        stripes_that_race_with_a_removal_get_a_class, full_replicas_do_not_make_empty_holders_full,
        striped_trash_does_not_hide_replicas, a_cluster_full_of_stripes_says_so, rebuilt_fragments_count_once,
        a_node_that_misses_a_change_of_code_frees_its_space, rebuilt_fragments_count_once_beside_a_wider_class,
        copies_on_any_disks_leave_the_ssds, a_partial_rebuild_counts_once, a_burst_spills_while_a_class_lacks_a_disk,
        df_counts_the_data_of_other_classes, a_node_that_has_delayed_writes_counts_as_behind,
        trash_that_a_stall_keeps_on_the_ssds_gives_way, default_trash_gives_way_in_a_stall,
    };

    return cases_run("class-space", tests, ARRAY_SIZE(tests));
}
