/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Stripes in which too few fragments are intact, so that each row of blocks has to be judged on its own (PROTOCOL 23.8, 23.12 and 23.15).
 * The cases record the blocks that they destroy, and derive from that record what must be readable.
 */
#include "admin/inspect/damaged.h"
#include "common/base/block_checksum.h"
#include "meta/fsm/fsm.h"
#include "sim/cases/stripes.h"
#include "sim/sim_disk.h"
#include "storage/stripes/repair/fragment_repair.h"
#include "unit/seed-offset.h"

enum { ENCODER = 1, ROWS = 20, BLOCKS_MAX = 128, LONG_MS = 25000 };

static const char bad_sector[] = "This sector cannot be read.";
static uint64_t archive, ino, group;
static uint32_t blocks;
static struct stripe_header shape;
static uint32_t holders[STRIPE_WIDTH_MAX]; /* by the index of their fragments, at the start */
static uint8_t destroyed[ROWS];            /* for each row, a bit for each fragment */
static uint8_t written[BLOCKS_MAX][BLOCK_SIZE];
static struct fibers commands;

static struct sim_disk *disk(uint32_t node)
{
    return sim_node_disk(node_at(node)->node);
}

/* The blocks shrink to a third, so that compressed frames cross the borders of rows. */
static void write_all(struct actor *a)
{
    struct sim_rng random = {1};
    struct tc_file *f;

    OK(a_open(a, ino, TC_OPEN_WRITE, &f));
    for (uint32_t b = 0; b < blocks; b++) {
        for (size_t i = 0; i < BLOCK_SIZE / 3; i++)
            written[b][i] = (uint8_t)sim_next(&random);
        OK(a_write(a, f, written[b], BLOCK_SIZE, (uint64_t)b * BLOCK_SIZE, false));
    }
    OK(a_fsync(a, f));
    a_release(a, f, a->cl->kills);
}

static void read_all(struct actor *a)
{
    struct tc_file *f;

    OK(a_open(a, ino, TC_OPEN_READ, &f));
    for (uint32_t b = 0; b < blocks; b += ACTOR_READ_MAX / BLOCK_SIZE) {
        OK(a_read(a, f, (uint64_t)b * BLOCK_SIZE, ACTOR_READ_MAX));
        ck_assert(a->len && memcmp(a->data, written[b], a->len) == 0);
    }
    a_release(a, f, a->cl->kills);
}

static void start_with(struct stripes_setup setup, uint32_t n_blocks)
{
    scene.pgs = 1;
    setup.separate = setup.manual = true;
    archive = stripes_start(setup);
    commands.env = sim_node_boot(sim_node_new(scene.c->s, "operator"));
    blocks = n_blocks;
    ino = file_create("file", 1);
    as_client(write_all, NULL);
    AWAIT(encode_on(ENCODER, ino, 0, archive) == 0 && is_sealed(ino));
    group = group_of_span(archive, ino, 0);
    shape = only_stripe(ino).header;
    for (uint32_t i = 0; i < shape.k + shape.m; i++)
        holders[i] = holder_at(group, shape.positions[i]);
}

static void start(uint32_t k, uint32_t m, unsigned spares)
{
    start_with((struct stripes_setup){.k = k, .m = m, .spares = spares, .uncompressed = true}, k * ROWS);
    ck_assert(shape.k == k && shape.fragment_bytes == ROWS * BLOCK_SIZE);
}

/* ---- faults ---- */

/* A second call undoes the first. */
static void flip(uint32_t index, uint32_t row)
{
    ck_assert(sim_disk_flip(disk(holders[index]), only_fragment(ino, holders[index]).path, (uint64_t)row * BLOCK_SIZE + 9, 4));
    destroyed[row] ^= (uint8_t)(1U << index);
}

static int fail_at_bad_sector(void *arg TC_UNUSED, const char *path TC_UNUSED, uint8_t *data, size_t len)
{
    return memmem(data, len, bad_sector, sizeof bad_sector) ? -TC_E_IO : 0;
}

static void break_sector(uint32_t index, uint32_t row)
{
    struct sim_disk *d = disk(holders[index]);

    ck_assert(sim_disk_poke(d, only_fragment(ino, holders[index]).path, (uint64_t)row * BLOCK_SIZE, bad_sector, sizeof bad_sector));
    sim_disk_on_read(d, fail_at_bad_sector, NULL);
    destroyed[row] |= (uint8_t)(1U << index);
}

static void destroy_from(uint32_t index, uint32_t row)
{
    for (; row < ROWS; row++)
        destroyed[row] |= (uint8_t)(1U << index);
}

static void cut_file(uint32_t index, uint32_t row)
{
    ck_assert(sim_disk_chop(disk(holders[index]), only_fragment(ino, holders[index]).path, (uint64_t)row * BLOCK_SIZE));
    destroy_from(index, row);
}

static void replace_disk(uint32_t index)
{
    const uint32_t node = holders[index];

    destroy_from(index, 0);
    node_lose_disk(node);
    store_boot(node_at(node));
    AWAIT(cluster_store_of(scene.c, node) == node_at(node)->server->id.store);
    AWAIT(cluster_placed(scene.c));
}

static void scrub(void)
{
    cluster_say_scrub(scene.c);
    run_ms(5000);
}

/* ---- checks ---- */

static void find_lost(bool *out)
{
    for (uint32_t b = 0; b < blocks; b++)
        out[b] = (destroyed[b % ROWS] >> b / ROWS & 1) && (uint32_t)__builtin_popcount(destroyed[b % ROWS]) > shape.m;
}

static void read_each(struct actor *a)
{
    bool *failed = a->arg;
    struct tc_file *f;

    OK(a_open(a, ino, TC_OPEN_READ, &f));
    for (uint32_t b = blocks; b-- > 0;) {
        failed[b] = a_read(a, f, (uint64_t)b * BLOCK_SIZE, BLOCK_SIZE) < 0;
        ck_assert_msg(failed[b] || (a->len == BLOCK_SIZE && memcmp(a->data, written[b], BLOCK_SIZE) == 0), "block %u is wrong", b);
    }
    a_release(a, f, a->cl->kills);
}

static int list_damage(struct fiber *f, void *arg)
{
    static struct damaged found;
    struct tool_members servers = {0};
    bool *listed = arg;

    tool_members_add(&servers, 0, scene.c->members[0].endpoint);
    found = (struct damaged){.thorough = true};
    OK(damaged_find(f, &servers, &found));
    memset(listed, 0, blocks);
    STATUS_FOREACH(file, found.report.files) {
        STATUS_FOREACH(r, file->ranges)
            memset(listed + r->offset / BLOCK_SIZE, true, r->length / BLOCK_SIZE);
    }
    damaged_fini(&found);
    tool_members_fini(&servers);
    return 0;
}

static void assert_listed(const bool *expected)
{
    static bool listed[BLOCKS_MAX];

    OK(fiber_start(&commands, list_damage, listed));
    AWAIT(!commands.n);
    for (uint32_t b = 0; b < blocks; b++)
        ck_assert_msg(listed[b] == expected[b], "block %u is %slisted as damaged", b, listed[b] ? "" : "not ");
}

/* Returns the number of lost blocks. */
static uint32_t assert_exactly_lost(const bool *lost)
{
    static bool failed[BLOCKS_MAX];
    uint32_t n = 0;

    as_client(read_each, failed);
    for (uint32_t b = 0; b < blocks; n += lost[b++])
        ck_assert_msg(failed[b] == lost[b], "block %u is %sreadable", b, failed[b] ? "not " : "");
    assert_listed(lost);
    return n;
}

static uint32_t assert_as_recorded(void)
{
    static bool lost[BLOCKS_MAX];

    find_lost(lost);
    return assert_exactly_lost(lost);
}

static void read_rest(struct actor *a)
{
    const bool *lost = a->arg;
    struct tc_file *f;

    OK(a_open(a, ino, TC_OPEN_READ, &f));
    for (uint32_t b = blocks; b-- > 0;) {
        if (!lost[b])
            ck_assert_msg(a_read(a, f, (uint64_t)b * BLOCK_SIZE, BLOCK_SIZE) == 0 && !memcmp(a->data, written[b], BLOCK_SIZE), "%u", b);
    }
    a_release(a, f, a->cl->kills);
}

/* The first @n holders lose their disks, which costs nothing beyond what is recorded so far. */
static void assert_rest_survives(uint32_t n)
{
    static bool lost[BLOCKS_MAX];

    find_lost(lost);
    for (uint32_t i = 0; i < n; i++)
        node_lose_disk(holders[i]);
    as_client(read_rest, lost);
}

/* ---- every row can be decoded ---- */

START_TEST(a_new_holder_rebuilds_from_corrupt_fragments)
{
    start(4, 2, 0);
    flip(1, 2);
    break_sector(4, 9);
    replace_disk(0);
    ck_assert(only_fragment(ino, holders[0]).intact);
    AWAIT(only_stripe(ino).complete);
    assert_decodes(ino);
}
END_TEST

START_TEST(a_stripe_without_any_intact_fragment_is_read_and_repaired)
{
    start(4, 2, 0);
    for (uint32_t i = 0; i < 5; i++)
        flip(i, i);
    cut_file(5, 4);
    as_client(read_all, NULL);
    scrub();
    AWAIT(only_stripe(ino).complete);
}
END_TEST

/* No holder can store a repair, so the reads and the audit meet the corrupt fragments. */
START_TEST(nothing_is_listed_while_repairs_wait)
{
    start(2, 1, 0);
    for (uint32_t i = 0; i < 3; i++) {
        flip(i, i);
        sim_disk_set_inodes(disk(holders[i]), 1);
    }
    scrub();
    ck_assert_uint_eq(assert_as_recorded(), 0);
    ck_assert_uint_eq(only_stripe(ino).intact, 0);
}
END_TEST

/* ---- some rows are lost ---- */

/* Row 3 is always lost. The rest regains its protection, and the old stripe stays. */
static void check_random_damage(uint32_t k, uint32_t m)
{
    struct sim_rng random = {k + 8 * seed_offset()};

    start(k, m, 0);
    for (uint32_t row = 0; row < ROWS; row++) {
        for (uint32_t i = 0; i < k + m; i++) {
            if (row == 3 ? i <= m : sim_below(&random, k + m + 1) < m)
                (sim_below(&random, 8) ? flip : break_sector)(i, row);
        }
    }
    scrub();
    ck_assert_uint_gt(assert_as_recorded(), 0);
    finders_enable(true);
    AWAIT(stripes_seen(ino, NULL) == 2);
    run_ms(LONG_MS);
    ck_assert_uint_eq(stripes_seen(ino, NULL), 2);
    (void)assert_as_recorded();
    assert_rest_survives(m);
}

START_TEST(random_damage_in_copies)
{
    check_random_damage(1, 2);
}
END_TEST

START_TEST(random_damage_in_a_small_code)
{
    check_random_damage(2, 1);
}
END_TEST

START_TEST(random_damage_in_a_large_code)
{
    check_random_damage(4, 2);
}
END_TEST

START_TEST(a_lost_row_costs_only_its_compressed_frames)
{
    static bool failed[BLOCKS_MAX];
    static struct seen_fragment old[SEEN_MAX];
    uint32_t n = 0;

    start_with((struct stripes_setup){.k = 2, .m = 1}, BLOCKS_MAX);
    ck_assert(shape.frames.len && shape.fragment_bytes > BLOCK_SIZE);
    flip(0, 2);
    flip(2, 2);
    flip(1, 1);
    scrub();
    as_client(read_each, failed);
    for (uint32_t b = 0; b < blocks; b++)
        n += failed[b];
    ck_assert(n >= STRIPE_FRAME_BLOCKS && n <= 2 * STRIPE_FRAME_BLOCKS);
    assert_listed(failed);
    ck_assert_uint_eq(fragments_seen(ino, 0, old), 3);
    FAILS(NODATA, encode_on(ENCODER, ino, 0, archive));
    for (uint32_t i = 0; i < 3; i++)
        fragment_lose_file(old[i]);
    (void)assert_exactly_lost(failed);
}
END_TEST

START_TEST(the_old_stripe_stays_until_its_lost_blocks_are_overwritten)
{
    start(2, 1, 0);
    flip(0, 5);
    flip(2, 5);
    scrub();
    for (unsigned i = 0; i < 3; i++)
        FAILS(NODATA, encode_on(ENCODER, ino, 0, archive));
    ck_assert_uint_eq(fragments_seen(ino, 0, NULL), 6);
    file_write(ino, 5, 1);
    finders_enable(true);
    await_tidy();
    assert_decodes(ino);
}
END_TEST

/* A repair could give the first fragment its block in row 7, but the new file would lack the one in row 5 for good. */
START_TEST(a_corrupt_file_is_kept_until_its_read_error_passes)
{
    start(2, 1, 0);
    flip(0, 5);
    flip(0, 7);
    break_sector(2, 5);
    scrub();
    run_ms(LONG_MS);
    ck_assert_uint_eq(assert_as_recorded(), 1);
    flip(0, 5);
    ck_assert_uint_eq(assert_as_recorded(), 0);
    AWAIT(only_stripe(ino).complete);
}
END_TEST

static bool lacks_fragments(uint32_t node)
{
    struct store_beat_req beat = {0};

    scrub_beat(node_at(node)->server, &beat);
    return beat.notes & STORE_LACKS_FRAGMENTS;
}

static uint64_t unreadable_spans(void)
{
    char *text = meta_server_status_json(cluster_leader(scene.c)->server);
    struct meta_status status;
    uint64_t n;

    meta_status_parse(json_loads(text, 0, NULL), &status);
    free(text);
    n = status.unreadable_spans;
    status_fini(&status);
    return n;
}

/* The other holder's disk matters for as long as the rest of the stripe has not been rewritten. */
START_TEST(a_salvaged_stripe_does_not_hold_back_a_replacement)
{
    struct trap *puts;

    start(2, 1, 0);
    flip(0, 5);
    flip(2, 5);
    puts = trap_set((struct trap){.type = MSG_FRAGMENT_PUT, .drop = true});
    finders_enable(true);
    scrub();
    run_ms(UINT64_C(4) * LONG_MS);
    ck_assert(lacks_fragments(holders[0]) && lacks_fragments(holders[2]));
    trap_stop(puts);
    AWAIT(!lacks_fragments(holders[0]) && !lacks_fragments(holders[2]));
    ck_assert_uint_eq(unreadable_spans(), 1);
    node_power_cut(holders[1]);
    run_ms(UINT64_C(2) * LONG_MS);
    replace_disk(1);
    AWAIT(!lacks_fragments(holders[0]) && !lacks_fragments(holders[1]) && !lacks_fragments(holders[2]));
    ck_assert_uint_eq(unreadable_spans(), 1);
    file_write(ino, 5, 1);
    await_tidy();
}
END_TEST

START_TEST(a_salvaged_stripe_does_not_keep_a_dead_node_in_its_group)
{
    start(2, 1, 1);
    flip(0, 5);
    flip(2, 5);
    finders_enable(true);
    scrub();
    AWAIT(stripes_seen(ino, NULL) == 2 && !lacks_fragments(holders[0]) && !lacks_fragments(holders[2]));
    node_lose_disk(holders[1]);
    set_admin(holders[1], STORE_DRAIN);
    AWAIT(holder_at(group, shape.positions[1]) != holders[1]);
    ck_assert_uint_eq(assert_as_recorded(), 1);
}
END_TEST

START_TEST(a_repair_that_needs_a_silent_holder_holds_back_its_replacement)
{
    uint64_t old;

    start(2, 1, 0);
    finders_enable(true);
    old = cluster_store_of(scene.c, holders[1]);
    node_lose_disk(holders[1]);
    flip(0, 5);
    scrub();
    run_ms(UINT64_C(2) * LONG_MS);
    store_boot(node_at(holders[1]));
    run_ms(UINT64_C(2) * LONG_MS);
    ck_assert(lacks_fragments(holders[0]) && cluster_store_of(scene.c, holders[1]) == old);
}
END_TEST

static bool is_drained(uint32_t node)
{
    struct store_beat_req beat = {0};

    recovery_beat(node_at(node)->server, &beat);
    return !beat.held_groups;
}

/* No encoder runs. Rows 1 and 9 need the leaving node's blocks, and row 5 is lost. */
START_TEST(a_drain_moves_the_intact_blocks_of_a_corrupt_fragment)
{
    start(2, 1, 1);
    flip(0, 5);
    flip(1, 5);
    flip(1, 1);
    flip(2, 9);
    set_admin(holders[0], STORE_DRAIN);
    AWAIT(cluster_placed(scene.c) && holder_at(group, shape.positions[0]) != holders[0] && is_drained(holders[0]));
    node_lose_disk(holders[0]);
    ck_assert_uint_eq(assert_as_recorded(), 2);
}
END_TEST

/* The successor loses its fragment while that node is down, and cannot rebuild the rows in which another fragment is corrupt. */
START_TEST(a_former_holder_completes_its_successor)
{
    uint32_t successor;

    start(2, 1, 1);
    node_power_cut(holders[0]);
    set_admin(holders[0], STORE_DRAIN);
    AWAIT((successor = holder_at(group, shape.positions[0])) != holders[0]);
    fragment_lose_file(only_fragment(ino, successor));
    fragment_corrupt_row(only_fragment(ino, successor));
    flip(1, 1);
    flip(1, 5);
    node_power_cut(successor);
    for (unsigned i = 0; i < 20; i++) {
        if (!node_at(successor)->server)
            store_boot(node_at(successor));
        run_ms(100);
    }
    run_ms(LONG_MS);
    sim_disk_reopen(disk(holders[0]));
    flip(0, 5);
    store_boot(node_at(holders[0]));
    run_ms(2000);
    AWAIT(is_drained(holders[0]));
    node_lose_disk(holders[0]);
    ck_assert_uint_eq(assert_as_recorded(), 2);
}
END_TEST

/* ---- invalid copies ---- */

struct offer {
    uint32_t bytes, mask_bytes, blocks;
    uint64_t sum_error;
};

static int list_and_offer(struct fiber *f, struct node_call *call)
{
    const struct offer *o = call->arg;
    struct holder_group *g = holder_group_new(f, call->s, group);
    const struct block_mask mask = block_mask_of(o->blocks);
    struct buf *data = o->bytes ? fiber_own_buf(f, buf_copy(written[ROWS], o->bytes)) : NULL;
    struct fragment_req req = {.group = group, .group_epoch = g->epoch, .flags = FRAGMENT_COPY, .intact = {mask.bits, o->mask_bytes},
                               .sum = (data ? bytes_sum(data->data, data->len) : 0) + o->sum_error};
    struct fragment_key cursor = {0};
    struct fragment_res res;
    struct stripe_page page;

    OK(holders_list(g, &cursor, false, &page));
    req.id = fragment_id_of(&page.items->key);
    req.id.position = shape.positions[0];
    req.header = (struct wire_bin){page.items->header.bytes.data, (uint32_t)page.items->header.bytes.len};
    return holder_serve(f, call->s, MSG_FRAGMENT_PUT, &req, &data, &res);
}

static int offer(struct offer o)
{
    return node_call_finish(node_call_start(holders[0], list_and_offer, &o));
}

/* The offers have the blocks of another fragment. */
START_TEST(an_invalid_copy_of_blocks_changes_nothing)
{
    enum { BYTES = ROWS * BLOCK_SIZE, MASK = sizeof(struct block_mask) };

    start(2, 1, 0);
    flip(0, 5);
    flip(2, 5);
    FAILS(INVAL, offer((struct offer){0, MASK, ROWS, 0}));
    FAILS(BAD_MESSAGE, offer((struct offer){BYTES - 1, MASK, ROWS, 0}));
    FAILS(BAD_MESSAGE, offer((struct offer){BYTES, MASK - 1, ROWS, 0}));
    FAILS(BAD_MESSAGE, offer((struct offer){BYTES, MASK, ROWS, 1}));
    FAILS(CHUNK_CORRUPT, offer((struct offer){BYTES - BLOCK_SIZE, MASK, ROWS, 0}));
    FAILS(CHUNK_CORRUPT, offer((struct offer){BYTES, MASK, BLOCKS_PER_CHUNK, 0}));
    OK(offer((struct offer){BYTES, MASK, 5, 0}));
    flip(0, 5);
    scrub();
    AWAIT(only_stripe(ino).complete);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {a_new_holder_rebuilds_from_corrupt_fragments, a_stripe_without_any_intact_fragment_is_read_and_repaired,
                                  nothing_is_listed_while_repairs_wait, random_damage_in_copies, random_damage_in_a_small_code,
                                  random_damage_in_a_large_code, a_lost_row_costs_only_its_compressed_frames,
                                  the_old_stripe_stays_until_its_lost_blocks_are_overwritten,
                                  a_corrupt_file_is_kept_until_its_read_error_passes, a_former_holder_completes_its_successor,
                                  a_drain_moves_the_intact_blocks_of_a_corrupt_fragment,
                                  a_salvaged_stripe_does_not_hold_back_a_replacement,
                                  a_salvaged_stripe_does_not_keep_a_dead_node_in_its_group,
                                  a_repair_that_needs_a_silent_holder_holds_back_its_replacement,
                                  an_invalid_copy_of_blocks_changes_nothing};

    return cases_run("rows", tests, ARRAY_SIZE(tests));
}
