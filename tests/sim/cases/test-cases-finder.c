/* SPDX-License-Identifier: Apache-2.0 */
/* How nodes find the spans that need a round, and what that costs (PROTOCOL 23.13). */
#include <sys/stat.h>

#include "common/base/work.h"
#include "common/wire/messages/class_notices.h"
#include "sim/cases/stripes.h"
#include "storage/chunks/chunk_salvage.h"
#include "storage/stripes/encode/finder.h"

enum { WEEK_S = 7 * 24 * 3600, LARGE = 80 /* blocks that are worth a stripe of 2+1 */, REPLICAS = 3, MANY = 10 * SPAN_PAGE_MAX };

static const struct stripes_setup plain = {.k = 2, .m = 1};

/* Counts the index rows of all running nodes whose keys begin with @prefix. */
static uint32_t rows(const char *prefix)
{
    const size_t len = strlen(prefix);
    uint32_t n = 0;

    for (uint32_t node = 1; node <= scene.c->opt.n_store; node++) {
        struct kv_snapshot *snapshot;
        struct kv_iter *it;
        struct kv *kv;

        if (!node_at(node)->server)
            continue;
        kv = node_at(node)->server->cs->kv;
        snapshot = kv_snapshot_new(kv);
        it = kv_iter_new(kv, snapshot, slice_of(prefix, len), slice_of("x", 1));
        for (; kv_iter_valid(it) && !memcmp(kv_iter_key(it).data, prefix, len); kv_iter_next(it))
            n++;
        kv_iter_free(it);
        kv_snapshot_free(kv, snapshot);
    }
    return n;
}

static void await_entries(uint32_t n)
{
    for (unsigned waited = 0; rows("we") != n || rows("wq") != n; waited += 500) {
        ck_assert_msg(waited < PATIENCE_MS, "%u entries and %u rows in the queues, instead of %u", rows("we"), rows("wq"), n);
        run_ms(500);
    }
}

static struct trap *count(uint16_t type)
{
    return trap_set((struct trap){.type = type, .pass = true});
}

static void set_class(const char *name, uint64_t dir)
{
    OK(cluster_class(scene.c, &(struct class_req){.op = CLASS_SET, .name = wire_str_of(name), .ino = dir}));
}

static void set_idle_time(uint64_t after_s)
{
    struct class_req req = class_command(CLASS_EDIT, "archive", node_at(1)->server->map->classes->layouts[0].shape);

    req.after_s = after_s;
    OK(cluster_class(scene.c, &req));
}

static void stop_replicas(void)
{
    for (uint32_t node = 1; node <= REPLICAS; node++)
        node_power_cut(node);
}

static void boot_replicas(void)
{
    for (uint32_t node = 1; node <= REPLICAS; node++)
        store_boot(node_at(node));
}

static int checkpoint(struct fiber *f, struct node_call *call)
{
    storage_server_checkpoint(call->s);
    return fiber_sleep_ms(f, 500);
}

/* Makes the record of the last walk durable, so that a restart alone starts no walk. */
static void checkpoint_replicas(void)
{
    run_ms(3000);
    for (uint32_t node = 1; node <= REPLICAS; node++)
        OK(node_call_finish(node_call_start(node, checkpoint, NULL)));
}

/* ---- The list ---- */

START_TEST(data_waits_until_it_is_idle)
{
    const struct trap *asks;
    uint64_t ino;

    stripes_start((struct stripes_setup){.k = 2, .m = 1, .after_s = 30, .real_sizes = true});
    asks = count(MSG_SPAN_ENCODE);
    (void)file_create("small", 16);
    ino = file_create("large", LARGE);
    run_ms(20000);
    file_write(ino, 0, 1);
    run_ms(25000);
    ck_assert_uint_eq(rows("we"), REPLICAS);
    ck_assert_uint_eq(asks->caught, 0);
    await_entries(0);
    assert_decodes(ino);
    ck_assert_uint_eq(asks->caught, REPLICAS - 1);
}
END_TEST

START_TEST(trims_and_deleted_snapshots_are_noted)
{
    uint64_t kept, truncated;

    stripes_start((struct stripes_setup){.k = 2, .m = 1, .real_sizes = true});
    kept = file_create("kept", LARGE);
    snapshot_take("s");
    truncated = file_create("truncated", LARGE);
    AWAIT(is_striped(kept) && is_striped(truncated));
    await_entries(0);
    file_truncate(kept, 0);
    file_truncate(truncated, 0);
    AWAIT(!fragments_seen(truncated, 0, NULL));
    await_quiet();
    await_entries(0);
    ck_assert(only_stripe(kept).complete);
    snapshot_delete("s");
    AWAIT(!fragments_seen(kept, 0, NULL));
}
END_TEST

/* Overwrites a new file and truncates it to zero. The write to the last replica is held back by the trap that it returns. */
static struct trap *truncate_before_a_write(uint64_t class_id, bool striped)
{
    struct trap *late;

    scene.ino = file_create("f", 4);
    if (striped)
        OK(encode_on(1, scene.ino, 0, class_id));
    late = trap_set((struct trap){.type = MSG_WRITE, .to = REPLICAS});
    file_write(scene.ino, 0, 4);
    trap_stop(late);
    file_truncate(scene.ino, 0);
    run_ms(3000);
    return late;
}

/* The other replicas have trimmed the chunk, so they do not copy its versions before their next full comparison. */
static void await_end_of_failures(uint64_t class_id)
{
    run_ms(5000);
    FAILS(AGAIN, encode_on(1, scene.ino, 0, class_id));
    ck_assert_uint_gt(rows("we"), 0);
    finders_enable(true);
    await_tidy();
    await_entries(0);
}

/* The last replica cannot trim the late versions, because a later truncation has replaced their record, and a snapshot lies in between. */
static void strand_versions(bool striped)
{
    const uint64_t archive = stripes_start((struct stripes_setup){.k = 2, .m = 1, .manual = true});
    struct trap *late = truncate_before_a_write(archive, striped);

    snapshot_take("s");
    file_write(scene.ino, 4, 1);
    file_truncate(scene.ino, 0);
    run_ms(3000);
    trap_release(late);
    await_end_of_failures(archive);
}

START_TEST(a_stranded_version_does_not_stall_its_span)
{
    strand_versions(false);
}
END_TEST

START_TEST(a_stranded_version_does_not_keep_a_dead_stripe)
{
    strand_versions(true);
}
END_TEST

START_TEST(truncated_history_is_trimmed_and_not_spread)
{
    const uint64_t archive = stripes_start((struct stripes_setup){.k = 2, .m = 1, .manual = true});
    const struct trap *copies = trap_set((struct trap){.type = MSG_WRITE, .from = REPLICAS, .pass = true});

    trap_release(truncate_before_a_write(archive, true));
    snapshot_take("s");
    file_write(scene.ino, 0, 4);
    await_end_of_failures(archive);
    ck_assert_uint_eq(copies->caught, 0);
}
END_TEST

START_TEST(entries_survive_a_power_cut)
{
    uint64_t merged, journaled;

    stripes_start((struct stripes_setup){.k = 2, .m = 1, .after_s = 15});
    run_ms(11000); /* The scrub saves its state. */
    merged = file_create("merged", 4);
    checkpoint_replicas();
    journaled = file_create("journaled", 4);
    ck_assert_uint_eq(rows("we"), REPLICAS);
    stop_replicas();
    boot_replicas();
    ck_assert_uint_eq(rows("ww"), REPLICAS);
    AWAIT(is_striped(merged) && is_striped(journaled));
}
END_TEST

START_TEST(a_change_during_the_round_keeps_the_entry)
{
    struct trap *replies;
    uint64_t ino;

    stripes_start((struct stripes_setup){.k = 2, .m = 1, .separate = true});
    replies = trap_set((struct trap){.type = MSG_SPAN_ENCODE, .replies = true});
    ino = file_create("f", 4);
    AWAIT(replies->caught >= REPLICAS);
    file_write(ino, 0, 4);
    for (uint32_t node = 1; node <= REPLICAS; node++)
        (void)node_call_start(node, checkpoint, NULL);
    run_ms(500);
    ck_assert(!is_striped(ino));
    trap_release(replies);
    AWAIT(is_striped(ino));
}
END_TEST

START_TEST(a_busy_chunk_does_not_hold_back_its_span)
{
    uint64_t ino;

    stripes_start((struct stripes_setup){.k = 2, .m = 1, .after_s = 8});
    ino = file_create("f", 4);
    for (unsigned i = 0; i < 15; i++) {
        file_write(ino, BLOCKS_PER_CHUNK, 1);
        run_ms(4000);
    }
    ck_assert_uint_eq(only_stripe(ino).header.n_blocks, 4);
}
END_TEST

START_TEST(a_busy_default_file_gets_one_round)
{
    const struct trap *asks;
    uint64_t ino;

    stripes_start((struct stripes_setup){.k = 2, .m = 1, .real_sizes = true});
    set_class("default", INO_ROOT);
    asks = count(MSG_SPAN_ENCODE);
    ino = file_create("f", LARGE);
    for (unsigned i = 0; i < 20; i++) {
        run_ms(30000);
        file_write(ino, i, 1);
    }
    run_ms(550000);
    ck_assert_uint_eq(asks->caught, 0);
    await_entries(0);
    ck_assert_uint_eq(asks->caught, REPLICAS - 1);
}
END_TEST

/* ---- Walks ---- */

static uint64_t start_with_default_file(struct stripes_setup setup)
{
    uint64_t ino;

    stripes_start(setup);
    set_class("default", INO_ROOT);
    ino = file_create("f", 4);
    await_entries(REPLICAS);
    await_entries(0);
    ck_assert_uint_eq(fragments_seen(ino, 0, NULL), 0);
    return ino;
}

/* Neither the live chunk nor its history has 64 KiB of data, but together they are worth a stripe. */
START_TEST(a_walk_finds_a_sparse_file_with_history)
{
    uint64_t ino;

    stripes_start((struct stripes_setup){.k = 2, .m = 2, .real_sizes = true});
    ino = file_create("f", 1);
    file_write(ino, 200, 12);
    snapshot_take("s");
    file_write(ino, 200, 12);
    checkpoint_replicas();
    await_entries(0);
    ck_assert_uint_eq(fragments_seen(ino, 0, NULL), 0); /* As 1+2, it would save nothing. */
    class_code(CLASS_EDIT, "archive", 2, 1);
    await_tidy();
    ck_assert_uint_eq(only_stripe(ino).header.n_blocks, 25);
}
END_TEST

START_TEST(a_missed_command_is_made_up_for)
{
    const uint64_t ino = start_with_default_file(plain);

    run_ms(11000);
    checkpoint_replicas();
    stop_replicas();
    set_class("archive", INO_ROOT);
    finders_enable(false);
    boot_replicas();
    await_entries(REPLICAS);
    stop_replicas(); /* The map is durable now, but the walk is not. */
    boot_replicas();
    ck_assert_uint_eq(rows("we"), 0);
    finders_enable(true);
    AWAIT(is_striped(ino));
}
END_TEST

static int request_salvage(struct fiber *f TC_UNUSED, struct node_call *call)
{
    salvage_request(call->s->cs);
    return 0;
}

START_TEST(a_salvage_starts_a_walk)
{
    stripes_start((struct stripes_setup){.k = 2, .m = 1, .after_s = WEEK_S});
    (void)file_create("f", 4);
    run_ms(11000);
    checkpoint_replicas();
    OK(node_call_finish(node_call_start(1, request_salvage, NULL)));
    store_kill(node_at(1));
    store_boot(node_at(1));
    ck_assert_uint_eq(rows("we"), REPLICAS - 1);
    await_entries(REPLICAS);
}
END_TEST

static void make_directory(struct actor *a)
{
    OK(a_make(a, INO_ROOT, "d", S_IFDIR | 0755, true));
    scene.ino = a->ino;
}

static void move_file(struct actor *a)
{
    OK(a_rename(a, INO_ROOT, "f", scene.ino, "f", 0));
}

static int scrub_self(struct fiber *f, struct node_call *call)
{
    const struct rpc_query q = {.type = MSG_SCRUB, .body = &(struct scrub_req){.action = SCRUB_START}, .retry_ns = NS_PER_S};

    return rpc(f, server_peer(call->s, call->s->id.store), &q, NULL);
}

START_TEST(a_scrub_finds_a_renamed_file)
{
    const uint64_t ino = start_with_default_file(plain);
    const struct trap *asks = count(MSG_SPAN_ENCODE);

    as_client(make_directory, NULL);
    set_class("archive", scene.ino);
    await_quiet();
    (void)trap_set((struct trap){.type = MSG_CLASS_NOTICES, .drop = true}); /* Below level 27, a rename issues no notice. */
    as_client(move_file, NULL);
    await_quiet();
    ck_assert_uint_eq(asks->caught, 0);
    OK(node_call_finish(node_call_start(1, scrub_self, NULL)));
    AWAIT(stripes_seen(ino, NULL) && is_striped(ino));
}
END_TEST

START_TEST(holders_empty_a_closed_layout)
{
    uint64_t ino;

    stripes_start(plain);
    ino = file_create("f", 4);
    AWAIT(is_striped(ino));
    set_class("default", INO_ROOT); /* The replicas no longer ask for rounds. */
    await_quiet();
    class_code(CLASS_EDIT, "archive", 1, 1);
    AWAIT(layout_count(node_at(1)->server->map->classes) == 1);
    ck_assert_uint_eq(only_stripe(ino).header.k, 1);
    await_entries(0);
}
END_TEST

START_TEST(the_list_ends_with_the_last_layout)
{
    uint64_t ino;

    stripes_start((struct stripes_setup){.k = 2, .m = 1, .manual = true});
    ino = file_create("f", 4);
    await_entries(REPLICAS);
    checkpoint_replicas();
    OK(cluster_class(scene.c, &(struct class_req){.op = CLASS_REMOVE, .name = wire_str_of("archive"), .into = wire_str_of("default")}));
    AWAIT(rows("w") == 0);
    stop_replicas();
    boot_replicas();
    file_write(ino, 0, 4);
    run_ms(5000);
    ck_assert_uint_eq(rows("w"), 0);
    ck_assert_uint_eq(node_at(1)->server->fibers.n, 0);
    finders_enable(true);
    class_code(CLASS_ADD, "other", 2, 1);
    set_class("other", INO_ROOT);
    AWAIT(is_striped(ino));
}
END_TEST

/* ---- Rounds ---- */

static int ask(struct fiber *f, struct node_call *call)
{
    return encoder_ask(f, call->s, *(struct span_encode_req *)call->arg, &call->idle_in_s);
}

static uint32_t encoder_of(const struct span_encode_req *req, uint32_t rank)
{
    return holder_at(group_of_span(req->class_id, req->ino, req->span), span_position(req->ino, req->span, 3, rank));
}

START_TEST(requests_share_the_next_round)
{
    struct span_encode_req req = {.class_id = stripes_start((struct stripes_setup){.k = 2, .m = 1, .separate = true, .manual = true})};
    struct node_call *calls[6];
    struct trap *lists, *held;

    req.ino = file_create("f", 4);
    lists = trap_set((struct trap){.type = MSG_FRAGMENT_LIST, .from = encoder_of(&req, 0), .to = encoder_of(&req, 1), .pass = true});
    held = trap_set((struct trap){.type = MSG_FRAGMENT_PUT});
    for (uint32_t i = 0; i < ARRAY_SIZE(calls); i++) {
        calls[i] = node_call_start(i + 1, ask, &req);
        AWAIT(held->caught);
    }
    run_ms(4500); /* The senders repeat their requests, and keep waiting. */
    ck_assert_uint_eq(node_at(encoder_of(&req, 0))->server->stripes->finder->n_requests, ARRAY_SIZE(calls));
    ck_assert_uint_eq(lists->caught, 1);
    trap_release(held);
    for (uint32_t i = 0; i < ARRAY_SIZE(calls); i++)
        OK(node_call_finish(calls[i]));
    ck_assert_uint_eq(lists->caught, 2);
    req.span = UINT32_MAX;
    FAILS(INVAL, node_call_finish(node_call_start(1, ask, &req)));
}
END_TEST

START_TEST(a_silent_encoder_is_passed_over)
{
    struct span_encode_req req = {.class_id = stripes_start((struct stripes_setup){.k = 2, .m = 1, .separate = true, .manual = true})};
    const struct trap *first, *second;

    req.ino = file_create("f", 4);
    first = trap_set((struct trap){.type = MSG_SPAN_ENCODE, .to = encoder_of(&req, 0), .drop = true});
    second = trap_set((struct trap){.type = MSG_SPAN_ENCODE, .to = encoder_of(&req, 1), .pass = true});
    OK(node_call_finish(node_call_start(1, ask, &req)));
    ck_assert(first->caught && second->caught && is_striped(req.ino));
}
END_TEST

/* Its round never ends, and a finder that waited for it would stop working on all other groups too. */
START_TEST(nobody_waits_for_an_encoder_with_a_hung_disk)
{
    struct span_encode_req req = {.class_id = stripes_start((struct stripes_setup){.k = 2, .m = 1, .separate = true, .manual = true})};

    req.ino = file_create("f", 4);
    sim_node_stall(node_at(encoder_of(&req, 0))->node, WEEK_S * NS_PER_S);
    ck_assert_int_lt(node_call_finish(node_call_start(1, ask, &req)), 0);
}
END_TEST

/* ---- Long lists ---- */

static void write_many_spans(struct actor *a)
{
    OK(make_file(a, 1));
    for (uint64_t span = 1; span <= MANY; span++)
        OK(a_write(a, scene.f, "x", 1, span * SPAN_BLOCKS * BLOCK_SIZE, false));
    OK(a_fsync(a, scene.f));
}

/* Writes to a file now and then, which wakes the finders. Returns the work of all nodes. */
static uint64_t work_of_some_writes(uint64_t ino, uint32_t first_span)
{
    const uint64_t before = work_done();

    for (uint32_t i = 0; i < 10; i++) {
        file_write(ino, (first_span + i) * SPAN_BLOCKS, 1);
        run_ms(7000);
    }
    return work_done() - before;
}

START_TEST(a_long_list_waits_for_free)
{
    const struct trap *asks, *checks;
    uint64_t ino, usual;

    stripes_start((struct stripes_setup){.k = 2, .m = 1, .after_s = WEEK_S, .real_sizes = true});
    asks = count(MSG_SPAN_ENCODE);
    ino = file_create("large", LARGE);
    usual = work_of_some_writes(ino, 1);
    as_client(write_many_spans, &scene);
    run_ms(30000);
    ck_assert_uint_ge(rows("we"), (uint64_t)REPLICAS * MANY);
    checks = count(MSG_INO_CHECK);
    ck_assert_uint_lt(work_of_some_writes(ino, 11), usual + (uint64_t)MANY * WORK_ROW_UNITS); /* less than one scan on one node */
    ck_assert_uint_le(checks->caught, UINT64_C(10) * REPLICAS);
    ck_assert_uint_eq(asks->caught, 0);

    set_idle_time(1);
    await_entries(0);
    ck_assert(only_stripe(ino).complete);
    ck_assert_uint_le(asks->caught, UINT64_C(2) * (MANY + 22)); /* No request was refused or repeated. */
}
END_TEST

static int note_many_spans(struct fiber *f, struct node_call *call)
{
    for (uint32_t span = 0; span < MANY && fiber_yield(f) == 0; span++)
        finder_note(call->s, scene.ino, span);
    return 0;
}

START_TEST(a_long_outage_costs_little)
{
    const struct trap *asks;
    uint64_t booted;

    stripes_start((struct stripes_setup){.k = 2, .m = 1, .separate = true, .real_sizes = true});
    node_power_cut(6);
    scene.ino = file_create("f", LARGE);
    run_ms(60000);
    OK(node_call_finish(node_call_start(1, note_many_spans, NULL)));
    run_ms(60000);
    ck_assert_uint_eq(rows("we"), MANY + REPLICAS - 1);
    asks = count(MSG_SPAN_ENCODE);
    run_ms(120000);
    ck_assert_uint_gt(asks->caught, 0);
    ck_assert_uint_lt(asks->caught, MANY / 4); /* a few samples, with their repetitions and probes */
    store_boot(node_at(6));
    booted = sim_now(scene.c->s);
    await_entries(0);
    ck_assert_uint_lt(sim_now(scene.c->s) - booted, 90 * NS_PER_S);
    assert_decodes(scene.ino);
}
END_TEST

/* The node misses the SEAL as a former replica, and then needs no copy, so none of its rows changes. */
static uint64_t miss_seal(void)
{
    uint64_t file;

    stripes_start((struct stripes_setup){.k = 2, .m = 1, .after_s = 3});
    file = file_create("idle", 8);
    cluster_say_replication(scene.c, (struct replication){2, 2, 1});
    AWAIT(is_striped(file));
    await_quiet();
    return file;
}

START_TEST(a_rejoining_replica_is_sealed)
{
    const uint64_t file = miss_seal();

    cluster_say_replication(scene.c, (struct replication){3, 2, 2});
    AWAIT(cluster_placed(scene.c));
    AWAIT(is_sealed(file));
}
END_TEST

START_TEST(a_rejoining_replica_is_sealed_after_a_crash)
{
    const uint64_t file = miss_seal();
    struct trap *asks = trap_set((struct trap){.type = MSG_INO_CHECK, .drop = true});

    for (uint32_t node = 1; node <= scene.c->opt.n_store; node++)
        storage_server_checkpoint(node_at(node)->server); /* A restart then starts no walk. */
    run_ms(1000);
    cluster_say_replication(scene.c, (struct replication){3, 2, 2});
    run_ms(3000);
    AWAIT(cluster_placed(scene.c));
    ck_assert(!is_sealed(file));
    for (uint32_t node = 1; node <= scene.c->opt.n_store; node++)
        node_power_cut(node);
    trap_stop(asks);
    for (uint32_t node = 1; node <= scene.c->opt.n_store; node++)
        store_boot(node_at(node));
    AWAIT(is_sealed(file));
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        data_waits_until_it_is_idle, trims_and_deleted_snapshots_are_noted, entries_survive_a_power_cut,
        a_change_during_the_round_keeps_the_entry, a_busy_chunk_does_not_hold_back_its_span, a_busy_default_file_gets_one_round,
        a_missed_command_is_made_up_for, a_scrub_finds_a_renamed_file, holders_empty_a_closed_layout, the_list_ends_with_the_last_layout,
        requests_share_the_next_round, a_silent_encoder_is_passed_over, a_long_list_waits_for_free,
        a_long_outage_costs_little, a_salvage_starts_a_walk, nobody_waits_for_an_encoder_with_a_hung_disk,
        a_walk_finds_a_sparse_file_with_history, a_stranded_version_does_not_stall_its_span,
        a_stranded_version_does_not_keep_a_dead_stripe, truncated_history_is_trimmed_and_not_spread, a_rejoining_replica_is_sealed,
        a_rejoining_replica_is_sealed_after_a_crash,
    };

    return cases_run("finder", tests, ARRAY_SIZE(tests));
}
