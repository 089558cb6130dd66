/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Single rounds of the encoder: what they write, and the evidence on which they drop a stripe (PROTOCOL 23.7 and 23.9). Nodes 1 to 3 have
 * the replicas and run most rounds, so that every request to a holder is a message.
 */
#include <stdio.h>

#include "meta/fsm/fsm.h"
#include "sim/cases/stripes.h"
#include "storage/stripes/stripes.h"

enum { HOLDER = 4, BLOCKS = 16 };

static uint64_t archive, ino;

static void start_with(struct stripes_setup setup, uint32_t blocks)
{
    setup.separate = setup.manual = true;
    archive = stripes_start(setup);
    ino = file_create("file", blocks);
    run_ms(500);
}

static int round_on(uint32_t node)
{
    return encode_on(node, ino, 0, archive);
}

/* A round gives nothing up unless the leader confirms its class. */
static void set_class(const char *name)
{
    OK(cluster_class(scene.c, &(struct class_req){.op = CLASS_SET, .name = wire_str_of(name), .ino = INO_ROOT}));
}

static void settle(void)
{
    AWAIT(round_on(1) == 0);
}

static struct seen_stripe start_striped(uint32_t k, uint32_t m)
{
    start_with((struct stripes_setup){.k = k, .m = m}, BLOCKS);
    settle();
    return only_stripe(ino);
}

static bool is_complete(struct seen_stripe st)
{
    static struct seen_stripe all[SEEN_MAX];

    for (uint32_t n = stripes_seen(ino, all); n-- > 0;) {
        if (all[n].key.group == st.key.group && all[n].key.stripe.number == st.key.stripe.number)
            return all[n].complete;
    }
    return false;
}

/* ---- what a round writes ---- */

START_TEST(code_follows_size)
{
    static const struct {
        const char *name;
        uint32_t blocks, k, fragment_blocks;
    } files[] = {{"a", 17, 1, 17}, {"b", 63, 1, 63}, {"c", 64, 2, 32}, {"d", 100, 3, 34}, {"e", 1024, 4, 256}};

    start_with((struct stripes_setup){.k = 4, .m = 2, .real_sizes = true, .uncompressed = true}, BLOCKS);
    snapshot_take("before");
    file_write(ino, 0, BLOCKS);
    settle();
    ck_assert_uint_eq(stripes_seen(ino, NULL), 0);
    for (size_t i = 0; i < ARRAY_SIZE(files); i++) {
        ino = file_create(files[i].name, files[i].blocks);
        settle();
        ck_assert_uint_eq(only_stripe(ino).header.k, files[i].k);
        ck_assert_uint_eq(only_stripe(ino).header.fragment_bytes / BLOCK_SIZE, files[i].fragment_blocks);
        ck_assert_uint_eq(fragments_seen(ino, 0, NULL), files[i].k + 2);
        assert_decodes(ino);
    }
}
END_TEST

START_TEST(busy_data_waits)
{
    struct node_call *call;

    start_with((struct stripes_setup){.k = 2, .m = 1, .after_s = 20}, BLOCKS);
    settle();
    call = encode_start(1, ino, 0, archive);
    OK(node_call_finish(call));
    ck_assert(call->idle_in_s > 0 && call->idle_in_s <= 20);
    ck_assert_uint_eq(stripes_seen(ino, NULL), 0);
    run_ms(1000 * call->idle_in_s);
    OK(round_on(1));
    assert_decodes(ino);
}
END_TEST

START_TEST(appends_are_merged)
{
    const struct trap *puts;

    start_striped(2, 1);
    for (uint32_t parts = 2; parts <= 8; parts++) {
        file_write(ino, (parts - 1) * BLOCKS, BLOCKS);
        settle();
        ck_assert_uint_eq(stripes_seen(ino, NULL), (unsigned)__builtin_popcount(parts));
    }
    assert_decodes(ino);
    puts = trap_set((struct trap){.type = MSG_FRAGMENT_PUT, .pass = true});
    OK(round_on(2));
    ck_assert_uint_eq(puts->caught, 0);
}
END_TEST

START_TEST(failed_attempts_do_not_pile_up)
{
    struct trap *lost;

    start_with((struct stripes_setup){.k = 2, .m = 1}, BLOCKS);
    lost = trap_set((struct trap){.type = MSG_FRAGMENT_PUT, .to = HOLDER, .drop = true});
    for (uint32_t node = 1; node <= 3; node++) {
        ck_assert_int_lt(round_on(node), 0);
        ck_assert(!only_stripe(ino).complete);
    }
    trap_stop(lost);
    settle();
    ck_assert(only_stripe(ino).complete);
}
END_TEST

/* One replica has missed the SEAL, and so has the last copy. */
START_TEST(undecodable_stripe_is_rewritten)
{
    struct trap *lost;

    start_with((struct stripes_setup){.k = 2, .m = 1}, BLOCKS);
    lost = trap_set((struct trap){.type = MSG_SEAL, .to = 3, .drop = true});
    FAILS(DEADLINE, round_on(1));
    trap_stop(lost);
    fragment_corrupt(only_fragment(ino, HOLDER));
    fragment_lose_file(only_fragment(ino, HOLDER + 1));
    class_code(CLASS_EDIT, "archive", 1, 1);
    settle();
    ck_assert_uint_eq(only_stripe(ino).header.k, 1);
    assert_decodes(ino);
}
END_TEST

START_TEST(a_removed_class_is_repaired_elsewhere)
{
    const struct class_req removal = {.op = CLASS_REMOVE, .name = wire_str_of("archive"), .into = wire_str_of(CLASS_DEFAULT_NAME)};
    struct trap *reports, *lost;
    struct seen_stripe sound;
    char taken[CLASS_NAME_MAX];
    uint64_t broken;

    start_with((struct stripes_setup){.k = 2, .m = 1}, BLOCKS);
    broken = file_create("broken", BLOCKS);
    (void)snprintf(taken, sizeof taken, "removed-%llu", (unsigned long long)archive); /* The leader cannot add its own class. */
    class_code(CLASS_ADD, taken, 1, 1);
    reports = trap_set((struct trap){.type = MSG_STORE_BEAT, .drop = true}); /* The leader takes the class for empty. */
    settle();
    sound = only_stripe(ino);
    lost = trap_set((struct trap){.type = MSG_FRAGMENT_PUT, .to = HOLDER, .drop = true});
    (void)encode_start(2, broken, 0, archive);
    AWAIT(lost->caught);
    OK(cluster_class(scene.c, &removal));
    trap_stop(reports);
    run_ms(5000);
    trap_stop(lost);
    ck_assert(!only_stripe(broken).complete);
    archive = CLASS_DEFAULT;
    settle();
    ck_assert(is_complete(sound));
    ino = broken;
    settle();
    ck_assert(only_stripe(ino).complete);
    assert_decodes(ino);
}
END_TEST

START_TEST(a_class_with_stripes_needs_a_successor)
{
    const struct class_req removal = {.op = CLASS_REMOVE, .name = wire_str_of("archive"), .into = wire_str_of(CLASS_DEFAULT_NAME)};

    start_with((struct stripes_setup){.k = 2, .m = 1}, BLOCKS);
    settle();
    run_ms(5000);
    ck_assert_int_eq(cluster_class(scene.c, &removal), -TC_E_NOTEMPTY);
    for (uint32_t node = HOLDER; node < HOLDER + 3; node++)
        node_power_cut(node);
    for (unsigned i = 0; i < scene.c->opt.n_meta; i++) {
        member_kill(&scene.c->members[i]);
        member_boot(&scene.c->members[i]);
    }
    run_ms(20000);
    ck_assert_int_eq(cluster_class(scene.c, &removal), -TC_E_QUORUM_LOST); /* This leader has had no report from a holder. */
}
END_TEST

START_TEST(recoding_needs_no_replica)
{
    start_striped(2, 1);
    class_code(CLASS_EDIT, "archive", 1, 1);
    for (uint32_t node = 1; node <= 3; node++)
        node_power_cut(node);
    ck_assert_int_lt(encode_on(HOLDER, ino, 0, CLASS_DEFAULT), 0);
    ck_assert(only_stripe(ino).complete);
    ck_assert_uint_eq(only_stripe(ino).header.k, 1);
}
END_TEST

START_TEST(only_a_quorum_settles)
{
    start_with((struct stripes_setup){.k = 2, .m = 1}, BLOCKS);
    trap_set((struct trap){.type = MSG_READ, .from = 1, .drop = true});
    FAILS(QUORUM_LOST, round_on(1));
    ck_assert_uint_eq(stripes_seen(ino, NULL), 0);
    node_power_cut(1);
    FAILS(UNREACHABLE, round_on(2)); /* That replica has yet to be sealed. */
    assert_decodes(ino);
}
END_TEST

START_TEST(a_silent_node_is_asked_once)
{
    const struct trap *lost;

    start_with((struct stripes_setup){.k = 2, .m = 1}, BLOCKS);
    trap_set((struct trap){.type = MSG_MAP_GET, .from = 1, .to = 2, .drop = true}); /* An answer to a probe would end the silence. */
    lost = trap_set((struct trap){.type = MSG_READ, .from = 1, .to = 2, .drop = true});
    FAILS(UNREACHABLE, round_on(1));
    ck_assert_uint_eq(lost->caught, 1);
    assert_decodes(ino);
    lost = trap_set((struct trap){.type = MSG_FRAGMENT_LIST, .from = 1, .to = HOLDER, .drop = true});
    FAILS(DEADLINE, round_on(1));
    FAILS(UNREACHABLE, round_on(1));
    ck_assert_uint_eq(lost->caught, 1);
}
END_TEST

static void flip_once(void *flipped, struct sim_node *from TC_UNUSED, struct buf *head, struct buf *payload)
{
    struct wire_header h;

    if (*(bool *)flipped || !payload || !wire_peek_header(slice_of(head->data, head->len), &h) || h.type != MSG_READ)
        return;
    payload->data[BLOCK_SIZE + 1] ^= 1;
    *(bool *)flipped = true;
}

START_TEST(a_block_is_corrupted_on_its_way)
{
    static bool flipped;

    start_with((struct stripes_setup){.k = 2, .m = 1}, BLOCKS);
    sim_net_set_tap(scene.c->s, flip_once, &flipped);
    AWAIT(round_on(HOLDER) == 0);
    ck_assert(flipped);
    assert_decodes(ino);
}
END_TEST

static uint64_t fragments_stored(uint32_t node)
{
    struct chunk_store_stats st;

    chunk_store_stats(storage_server_chunks(node_at(node)->server), &st);
    return st.fragments;
}

/* Each round leaves a stripe behind, so the span's listing needs several pages, which end at different stripes. */
START_TEST(a_span_with_many_stripes_and_generations)
{
    enum { STRIPES = 132 };
    struct trap *drops, *puts;
    void (*oracle)(struct cluster *c, struct sim_node *ran);

    start_striped(2, 1);
    oracle = TAKE(scene.c->after_event); /* It is slow with so many stripes, and none is deleted yet. */
    drops = trap_set((struct trap){.type = MSG_FRAGMENT_DROP, .drop = true});
    puts = trap_set((struct trap){.type = MSG_FRAGMENT_PUT, .to = HOLDER, .skip = STRIPES - 8, .drop = true});
    for (uint32_t n = 1; n < STRIPES; n++) {
        char name[16];

        snprintf(name, sizeof name, "s%u", n);
        if (n % 10 == 0)
            snapshot_take(name);
        file_write(ino, 0, 2);
        encode_start(1, ino, 0, archive);
        AWAIT(fragments_stored(HOLDER + 1) > n);
    }
    trap_stop(drops);
    trap_stop(puts);
    ck_assert_uint_gt(fragments_stored(HOLDER + 1), 128);
    ck_assert_uint_lt(fragments_stored(HOLDER), 128);
    scene.c->after_event = oracle;
    ck_assert_uint_eq(stripes_seen(ino, NULL), STRIPES);
    OK(round_on(2));
    ck_assert(is_striped(ino));
    ck_assert_uint_le(stripes_seen(ino, NULL), 5);
    assert_decodes(ino);
}
END_TEST

/* ---- replaced blocks ---- */

/* The holder @to, or every holder if it is 0, does not receive its fragment of the new stripe. */
static void recode_with_lost_puts(uint32_t to)
{
    const struct seen_stripe old = start_striped(1, 2);
    struct trap *lost = trap_set((struct trap){.type = MSG_FRAGMENT_PUT, .to = to, .drop = true});

    class_code(CLASS_EDIT, "archive", 2, 1);
    ck_assert_int_lt(round_on(1), 0);
    ck_assert(lost->caught && is_complete(old));
    trap_stop(lost);
    settle();
    ck_assert_uint_eq(only_stripe(ino).header.k, 2);
}

START_TEST(one_fragment_is_missing)
{
    recode_with_lost_puts(HOLDER);
}
END_TEST

START_TEST(replacement_never_arrives)
{
    recode_with_lost_puts(0);
}
END_TEST

START_TEST(replacement_is_silently_corrupt)
{
    static struct seen_fragment all[SEEN_MAX];
    const struct seen_stripe old = start_striped(1, 2);
    struct trap *lost = trap_set((struct trap){.type = MSG_FRAGMENT_DROP, .drop = true}), *reads;

    class_code(CLASS_EDIT, "archive", 2, 1);
    ck_assert_int_lt(round_on(1), 0);
    trap_stop(lost);
    lost = trap_set((struct trap){.type = MSG_FRAGMENT_LIST, .to = HOLDER, .drop = true});
    reads = trap_set((struct trap){.type = MSG_FRAGMENT_GET, .pass = true});
    FAILS(DEADLINE, round_on(2));
    ck_assert_uint_eq(reads->caught, 0); /* Reading the other fragments could not confirm the stripe. */
    trap_stop(lost);
    ck_assert_uint_eq(fragments_seen(ino, 0, all), 6);
    for (uint32_t i = 0; i < 6; i++) {
        if (all[i].key.group != old.key.group)
            fragment_corrupt(all[i]);
    }
    FAILS(AGAIN, round_on(1));
    ck_assert(is_complete(old));
    settle();
    ck_assert(only_stripe(ino).complete);
}
END_TEST

START_TEST(encoders_disagree_about_the_class)
{
    struct trap *late;
    uint64_t other;

    start_striped(2, 1);
    late = trap_set((struct trap){.type = MSG_FRAGMENT_DROP, .from = 2});
    other = class_code(CLASS_ADD, "other", 1, 1);
    set_class("other");
    encode_start(2, ino, 0, other);
    AWAIT(late->caught == 3);
    set_class("archive");
    settle();
    trap_release(late);
    run_ms(1000);
    ck_assert_uint_eq(only_stripe(ino).key.stripe.number, 3);
    assert_decodes(ino);
}
END_TEST

/* Two layouts with the same code get stripes with the same ID, so that neither can replace the other. */
START_TEST(twins_are_replaced)
{
    struct trap *late;
    struct node_call *rival;

    start_with((struct stripes_setup){.k = 2, .m = 1}, BLOCKS);
    late = trap_set((struct trap){.type = MSG_FRAGMENT_PUT, .from = 2});
    rival = encode_start(2, ino, 0, class_code(CLASS_ADD, "other", 2, 1));
    AWAIT(late->caught == 3);
    settle();
    set_class("other");
    trap_release(late);
    OK(node_call_finish(rival));
    ck_assert_uint_eq(stripes_seen(ino, NULL), 2);
    set_class("archive");
    OK(round_on(1));
    ck_assert_uint_eq(only_stripe(ino).key.stripe.number, 2);
}
END_TEST

/* If only this holder survived, a restore would find neither its fragment nor the layout that has replaced it. */
START_TEST(a_holder_learns_where_the_data_went)
{
    const struct class_req add = class_command(CLASS_ADD, "other", (struct layout_shape){1, 1, DISK_SSD});
    struct trap *maps;

    start_striped(1, 2);
    maps = trap_set((struct trap){.type = MSG_MAP_GET, .from = HOLDER, .drop = true});
    OK(cluster_class(scene.c, &add));
    set_class("other");
    archive = class_by_name(fsm_groups(leader_state()).classes, add.name)->id;
    AWAIT(round_on(1) <= 0 && !fragments_seen(ino, HOLDER + 1, NULL));
    ck_assert_ptr_null(class_by_id(storage_server_map(node_at(HOLDER)->server)->classes, archive));
    ck_assert(only_fragment(ino, HOLDER).intact);
    trap_stop(maps);
    settle();
    ck_assert_uint_eq(fragments_seen(ino, HOLDER, NULL), 0);
}
END_TEST

/* ---- dead blocks ---- */

START_TEST(a_quarter_may_be_dead)
{
    const struct seen_stripe old = start_striped(2, 1);

    file_truncate(ino, 12);
    run_ms(5000);
    settle();
    ck_assert(is_complete(old));
    file_truncate(ino, 11);
    AWAIT(round_on(1) == 0 && only_stripe(ino).header.n_blocks == 11);
    assert_decodes(ino);
    file_truncate(ino, 0);
    AWAIT(round_on(1) == 0 && !fragments_seen(ino, 0, NULL));
}
END_TEST

START_TEST(one_replica_lags)
{
    struct seen_stripe st;

    start_with((struct stripes_setup){.k = 2, .m = 1}, 0);
    trap_set((struct trap){.type = MSG_WRITE, .to = 3, .drop = true});
    trap_set((struct trap){.type = MSG_READ, .from = 3, .drop = true});
    file_write(ino, 0, 4);
    settle();
    st = only_stripe(ino);
    node_power_cut(2);
    FAILS(AGAIN, round_on(1));
    ck_assert(is_complete(st));
}
END_TEST

START_TEST(a_snapshot_retains_its_versions)
{
    start_striped(2, 1);
    snapshot_take("before");
    file_write(ino, 0, BLOCKS);
    run_ms(500);
    settle();
    ck_assert_uint_eq(only_stripe(ino).header.n_blocks, BLOCKS + BLOCKS);
    snapshot_delete("before");
    AWAIT(round_on(1) == 0 && only_stripe(ino).header.n_blocks == BLOCKS);
}
END_TEST

START_TEST(nothing_dies_in_a_transition)
{
    const struct class_req move = class_command(CLASS_EDIT, CLASS_DEFAULT_NAME, (struct layout_shape){.disks = DISK_HDD});
    struct seen_stripe st;
    struct trap *stalled;

    scene.pgs = 1;
    st = start_striped(2, 1);
    stalled = trap_set((struct trap){.type = MSG_MANIFEST, .drop = true});
    OK(cluster_class(scene.c, &move));
    AWAIT(stalled->caught && group_now(0)->n_next);
    file_truncate(ino, 0);
    run_ms(5000);
    FAILS(AGAIN, round_on(1));
    ck_assert(is_complete(st));
    trap_stop(stalled);
    settle();
    ck_assert_uint_eq(fragments_seen(ino, 0, NULL), 0);
}
END_TEST

START_TEST(a_stripe_appears_during_a_round)
{
    struct trap *late;
    struct node_call *slow;

    start_with((struct stripes_setup){.k = 2, .m = 1}, 0);
    settle();
    late = trap_set((struct trap){.type = MSG_FRAGMENT_LIST, .from = 2});
    slow = encode_start(2, ino, 0, archive);
    AWAIT(late->caught == 3);
    file_write(ino, 0, BLOCKS);
    settle();
    trap_release(late);
    OK(node_call_finish(slow));
    assert_decodes(ino);
}
END_TEST

/* ---- malformed requests ---- */

/* Each bit of `wrong` spoils one part of a request. No DROP names the stored fragment. */
static int send_malformed(struct fiber *f, struct node_call *call)
{
    const struct seen_fragment *stored = call->arg;
    const uint64_t group = stored->key.group, groups[] = {group, 0, group | UINT16_MAX, UINT64_MAX};
    const uint64_t store = cluster_store_of(scene.c, HOLDER);

    for (uint32_t wrong = 0; wrong < 128; wrong++, fiber_release(f, 0)) {
        const struct fragment_req req = {
            .store = store, .group = groups[wrong & 3], .group_epoch = group_now(group)->epoch, .has_id = true,
            .id = {wrong & 4 ? UINT64_MAX : ino, wrong & 4 ? UINT32_MAX : 0, UINT64_MAX, UINT64_MAX, wrong & 8 ? UINT32_MAX : 0},
            .flags = wrong & 16 ? UINT32_MAX : 0, .header = {(const uint8_t *)"\1\0\7\7", wrong & 32 ? 4 : 0}};
        const struct span_encode_req encode = {.store = store, .ino = req.id.ino, .span = UINT32_MAX >> (wrong & 3),
                                               .class_id = wrong & 8 ? UINT64_MAX : archive};
        struct rpc_query q = {.payload = wrong & 64 ? fiber_own_buf(f, buf_copy("x", 1)) : NULL, .retry_ns = NS_PER_MS};

        // NOLINTNEXTLINE(bugprone-too-small-loop-variable): the bound is a small constant
        for (q.type = MSG_FRAGMENT_LIST; q.type <= MSG_SPAN_ENCODE; q.type++) {
            if (q.type == MSG_FRAGMENT_PUT && req.flags && !req.header.n && !q.payload && req.group == group && !req.id.position)
                continue; /* This is a valid request for a placeholder without a header (PROTOCOL 23.8). */
            q.body = q.type == MSG_SPAN_ENCODE ? (const void *)&encode : &req;
            if (rpc(f, server_peer(call->s, store), &q, NULL) == 0)
                ck_assert_msg(q.type != MSG_FRAGMENT_PUT && q.type != MSG_FRAGMENT_GET, "type %u accepted the variant %u", q.type, wrong);
        }
    }
    return 0;
}

START_TEST(malformed_requests_change_nothing)
{
    struct seen_fragment stored;

    start_striped(2, 1);
    stored = only_fragment(ino, HOLDER);
    OK(node_call_finish(node_call_start(1, send_malformed, &stored)));
    ck_assert_uint_eq(fragments_seen(0, 0, NULL), 3);
    ck_assert(only_stripe(ino).complete);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        code_follows_size, busy_data_waits, appends_are_merged, failed_attempts_do_not_pile_up, undecodable_stripe_is_rewritten,
        a_class_with_stripes_needs_a_successor,
        a_removed_class_is_repaired_elsewhere, recoding_needs_no_replica, only_a_quorum_settles, a_silent_node_is_asked_once,
        a_block_is_corrupted_on_its_way, a_span_with_many_stripes_and_generations, one_fragment_is_missing, replacement_never_arrives,
        replacement_is_silently_corrupt, encoders_disagree_about_the_class, twins_are_replaced, a_holder_learns_where_the_data_went,
        a_quarter_may_be_dead, one_replica_lags, a_snapshot_retains_its_versions, nothing_dies_in_a_transition,
        a_stripe_appears_during_a_round, malformed_requests_change_nothing};

    return cases_run("encoder", tests, ARRAY_SIZE(tests));
}
