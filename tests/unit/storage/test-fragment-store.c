/* SPDX-License-Identifier: Apache-2.0 */
/* The fragments of one chunk store on a simulated disk: crashes, corruption, lost rows, full disks and concurrent calls. */
#include <check.h>

#include "common/base/le.h"
#include "common/base/log.h"
#include "common/env/vfs_tree.h"
#include "common/store/kv_impl.h"
#include "common/store/kv_mem.h"
#include "storage/chunks/chunk_salvage.h"
#include "storage/chunks/fragment_rows.h"
#include "storage/stripes/stripe_format.h"
#include "unit/storage/lone-store.h"

#define OK(call) ck_assert_int_eq(call, 0)
#define FAILS(error, call) ck_assert_int_eq(call, -TC_E_##error)

enum { GROUP = 0x20003, INO = 10, BLOCKS = 2, BYTES = BLOCKS * BLOCK_SIZE, FILE_BYTES = BYTES + BLOCK_SIZE, CRASHED = 1, SWEPT_S = 12 };
enum action { PUT, PLACEHOLDER, GET, DROP, LIST };

static struct lone_store at;
static struct sim_disk *disk;
static struct fibers fibers;
static bool fast, read_only;
static uint8_t content[BYTES];

/* ---- the store ---- */

static int refuse_write(struct kv *kv TC_UNUSED, struct kv_batch *batch TC_UNUSED)
{
    return -TC_E_NOSPC;
}

static int open_index(void *arg TC_UNUSED, struct env *env, const char *path, struct kv **ret_kv)
{
    static struct kv_ops ops;
    int r = kv_open_mem(env_vfs(env), path, ret_kv);

    if (r == 0 && read_only) {
        ops = *(*ret_kv)->ops;
        ops.write = refuse_write;
        (*ret_kv)->ops = &ops;
        container_of(ret_kv, struct chunk_store, kv)->kv_read_only = true;
    }
    return r;
}

static int start(uint64_t crash_after)
{
    const struct chunk_store_options opt = {.dir = "store", .fast_dir = fast ? "fast" : NULL, .kv_open = open_index, .pg_count = 1,
                                            .journal = {.segment_bytes = 64 << 10}, .reserve_bytes = 1 << 20};

    at.env = sim_node_boot(at.node);
    fibers = (struct fibers){.env = at.env};
    OK(vfs_make_dir(env_vfs(at.env), "fast"));
    if (crash_after)
        sim_disk_crash_after(disk, crash_after - 1);
    return chunk_store_open(at.env, &opt, &at.cs);
}

static void stop(enum sim_loss loss)
{
    fibers_fini(&fibers);
    lone_store_stop(&at);
    sim_disk_power_loss(disk, loss);
}

static void power_cut(void)
{
    stop(SIM_LOSS_ALL);
    OK(start(0));
}

static void run_s(uint64_t seconds)
{
    sim_run_until(at.sim, sim_now(at.sim) + seconds * NS_PER_S);
}

static void checkpoint(void)
{
    chunk_store_checkpoint(at.cs);
    run_s(1);
}

static void setup(void)
{
    static uint64_t seed;

    for (uint32_t b = 0; b < BLOCKS; b++)
        block_fill(content + (size_t)b * BLOCK_SIZE, 0, b, 1);
    lone_store_init(&at, ++seed);
    disk = sim_node_disk(at.node);
    OK(start(0));
}

static void teardown(void)
{
    fibers_fini(&fibers);
    lone_store_fini(&at);
}

static struct chunk_store_stats stats(void)
{
    struct chunk_store_stats st;

    chunk_store_stats(at.cs, &st);
    return st;
}

static uint64_t index_version(void)
{
    struct kv_value v = {0};
    uint64_t version;

    OK(kv_get(at.cs->kv, slice_of("mt", 2), &v));
    version = get64(v.data);
    kv_value_free(&v);
    return version;
}

static size_t files(void)
{
    struct vfs_names names = {0};
    size_t n;

    OK(vfs_names(at.cs->vfs, at.cs->file_dirs[GROUP % FILE_DIRS], &names));
    n = names.n;
    vfs_names_free(&names);
    return n;
}

/* ---- fragments ---- */

/* Completes @key for a stripe of three plain copies. */
static struct slice header_of(struct fragment_key *key, uint8_t out[STRIPE_HEADER_MAX])
{
    const uint64_t hash = fragment_hash(content, BYTES);
    const struct block_version versions[BLOCKS] = {{1, 1, 0}, {1, 1, 1}};
    struct stripe_header h = {.ino = key->ino, .span = key->span, .k = 1, .m = 2, .n_blocks = BLOCKS, .positions = {0, 1, 2},
                              .fragment_bytes = BYTES, .hashes = {hash, hash, hash}};

    stripe_header_encode(&h, versions, out);
    key->stripe.hash = h.hash;
    return h.bytes;
}

static struct fragment_key key_of(uint64_t number)
{
    struct fragment_key key = {.group = GROUP, .ino = INO, .stripe.number = number};
    uint8_t bytes[STRIPE_HEADER_MAX];

    (void)header_of(&key, bytes);
    return key;
}

struct call {
    struct fragment_key key;
    enum action action;
    enum fragment_range range;
    int verdict, status; /* of the guard, and of the call */
    bool garbled, guarded, had_row, done;
    unsigned pages;
    char rows[512]; /* 'I' for an intact one, '-' for any other with a header, and '?' for one without */
};

static int check_guard(void *arg, const struct fragment_row *row)
{
    struct call *c = arg;

    c->guarded = true;
    c->had_row = row != NULL;
    return c->verdict;
}

static int list_all(struct fiber *f, struct call *c)
{
    struct fragment_page page = {.more = true};
    uint8_t bytes[STRIPE_HEADER_MAX];

    for (; page.more; c->pages++) {
        const int r = fragment_list(f, at.cs, &c->key, c->range, &page);

        if (r < 0)
            return r;
        for (uint32_t i = 0; i < page.n; i++) {
            const struct fragment_row *row = &page.rows[i];

            c->key = fragment_key_after(row->key);
            c->rows[strlen(c->rows)] = (char)(row->intact ? 'I' : row->header.len ? '-' : '?');
            ck_assert(!row->header.len || slice_cmp(row->header, header_of(&c->key, bytes)) == 0);
        }
    }
    return 0;
}

static int call_fiber(struct fiber *f, void *arg)
{
    struct call *c = arg;
    const struct fragment_guard guard = {check_guard, c};
    uint8_t bytes[STRIPE_HEADER_MAX];
    const struct slice header = header_of(&c->key, bytes);
    struct buf *data = c->action == PUT ? fiber_own_buf(f, buf_copy(content, BYTES)) : NULL;

    if (data)
        data->data[0] ^= c->garbled;
    if (c->action == GET)
        c->status = fragment_read(f, at.cs, &c->key, &data);
    else if (c->action == DROP)
        c->status = fragment_drop(f, at.cs, &c->key, guard);
    else
        c->status = c->action == LIST ? list_all(f, c) : fragment_write(f, at.cs, &c->key, header, data, guard);
    if (c->action == GET && c->status == 0)
        ck_assert(data && data->len == BYTES && memcmp(data->data, content, BYTES) == 0);
    c->done = true;
    return 0;
}

static bool is_set(void *flag)
{
    return *(bool *)flag || sim_disk_frozen(disk);
}

static void await(bool *flag)
{
    ck_assert(sim_run(at.sim, sim_now(at.sim) + 60 * NS_PER_S, is_set, flag));
}

static int finish(struct call *c)
{
    await(&c->done);
    return c->done ? c->status : CRASHED;
}

static struct call *begin(struct call *c)
{
    OK(fiber_start(&fibers, call_fiber, c));
    return c;
}

#define CALL(...) finish(begin(&(struct call){__VA_ARGS__}))

static int act(enum action action, uint64_t number)
{
    return CALL(.key = key_of(number), .action = action);
}

static const char *rows(void)
{
    static struct call c;

    c = (struct call){.action = LIST};
    OK(finish(begin(&c)));
    return c.rows;
}

/* With @file 0, this is the file that the row names. */
static const char *path_of(uint64_t number, uint64_t file)
{
    static char path[FRAGMENT_PATH_SIZE];
    const struct fragment_key key = key_of(number);
    struct buf *value = NULL;
    struct fragment_entry e;

    ck_assert_int_ge(fragment_row_get(at.cs, &key, &value, &e), 0);
    buf_unref(value);
    fragment_file_path(at.cs, &key, file ? file : e.file, path);
    return path;
}

static void leave_torn_file(uint64_t number, uint64_t file)
{
    const char *dir = at.cs->file_dirs[GROUP % FILE_DIRS];

    OK(vfs_write_text(at.cs->vfs, dir, path_of(number, file) + strlen(dir) + 1, "torn"));
    sim_disk_commit(disk);
}

static void garble_row(uint64_t number)
{
    const struct fragment_key key = key_of(number);
    uint8_t bytes[FRAGMENT_KEY_BYTES];

    kv_batch_put(at.cs->batch, fragment_key_encode(&key, bytes), slice_of(content, 100));
    OK(kv_write(at.cs->kv, at.cs->batch));
    OK(kv_flush(at.cs->kv));
}

/* Stops the store, and makes the keys from @from to @to unreadable. */
static void spoil_index(const char *from, const char *to)
{
    checkpoint();
    salvage_request(at.cs);
    stop(SIM_LOSS_NONE);
    sim_disk_reopen(disk);
    OK(kv_mem_spoil(sim_disk_vfs(disk), "store/kv", slice_of(from, strlen(from)), slice_of(to, strlen(to))));
    sim_disk_power_loss(disk, SIM_LOSS_NONE);
}

/* ---- cases ---- */

START_TEST(only_fragments_raise_the_version)
{
    OK(act(DROP, 1));
    FAILS(NOENT, act(GET, 1));
    ck_assert(!fragments_present(at.cs) && at.cs->fragments->appended == 0);
    OK(act(PLACEHOLDER, 1));
    FAILS(CHUNK_CORRUPT, act(GET, 1));
    ck_assert_uint_gt(index_version(), META_VERSION_GAPS);
    OK(act(DROP, 1));
    ck_assert_uint_eq(index_version(), 1);
}
END_TEST

START_TEST(refusals_change_nothing)
{
    struct fragment_key unused = key_of(1);

    unused.position = 3;
    OK(act(PUT, 1));
    FAILS(INVAL, CALL(.key = unused));
    FAILS(CHUNK_CORRUPT, CALL(.key = key_of(1), .garbled = true));
    FAILS(BUSY, CALL(.key = key_of(1), .verdict = -TC_E_BUSY));
    FAILS(BUSY, CALL(.key = key_of(1), .action = DROP, .verdict = -TC_E_BUSY));
    FAILS(BUSY, CALL(.key = key_of(2), .action = PLACEHOLDER, .verdict = -TC_E_BUSY));
    OK(act(PLACEHOLDER, 1));
    ck_assert_str_eq(rows(), "I");
    ck_assert_uint_eq(files(), 1);
    OK(act(GET, 1));
}
END_TEST

/* Everything that is listed as intact can be read, and after the sweep there is no other file. */
static void expect_either(const char *before, const char *after, uint64_t point)
{
    const char *found = rows();
    uint64_t intact = 0;

    ck_assert_msg(!strcmp(found, before) || !strcmp(found, after), "point %u: '%s' is neither '%s' nor '%s'", (unsigned)point, found,
                  before, after);
    run_s(SWEPT_S);
    for (size_t i = 0; found[i]; i++) {
        ck_assert_int_eq(act(GET, i + 1), found[i] == 'I' ? 0 : -TC_E_CHUNK_CORRUPT);
        intact += found[i] == 'I';
    }
    ck_assert(stats().fragments == strlen(found) && stats().fragment_bytes == intact * FILE_BYTES && !fragment_losses(at.cs));
    ck_assert(files() == intact || (strchr(found, '-') && files() == intact + 1)); /* A placeholder protects any file with its key. */
}

START_TEST(power_cuts_at_every_point)
{
    static const struct {
        enum action action;
        unsigned number;
        const char *before;
    } steps[] = {{PUT, 1, ""}, {PLACEHOLDER, 2, "I"}, {PUT, 1, "I-"}, {PUT, 2, "I-"}, {DROP, 2, "II"}, {PUT, 2, "I"}, {DROP, 2, "II"},
                 {DROP, 1, "I"}, {LIST, 0, ""}};
    const size_t last = ARRAY_SIZE(steps) - 1;
    uint64_t point = 0;

    fast = _i >= 3;
    for (size_t done = 0; done < last; point++) {
        teardown();
        setup();
        sim_disk_crash_after(disk, point);
        for (done = 0; done < last && !sim_disk_frozen(disk) && act(steps[done].action, steps[done].number) == 0; done++) {
            if (done == 3)
                checkpoint();
        }
        ck_assert(done == last || sim_disk_frozen(disk));
        stop((enum sim_loss)(_i % 3));
        OK(start(0));
        expect_either(steps[done].before, steps[MIN(done + 1, last)].before, point);
    }
    fast = false;
    ck_assert_uint_gt(point, 30);
}
END_TEST

/* A record whose sync has failed, even with ENOSPC, may be replayed all the same. */
START_TEST(a_failed_replacement_loses_nothing)
{
    const int error = _i % 2 ? -TC_E_IO : -TC_E_NOSPC;
    uint64_t point = 0;

    OK(act(PUT, 1));
    for (int r = error; r != 0; point++) {
        run_s(1);
        sim_disk_fail(disk, (enum sim_disk_op)(_i / 2), point, error);
        r = act(PUT, 1);
        ck_assert(r != -TC_E_IO || stats().disk_error);
        stop(SIM_LOSS_NONE);
        OK(start(0));
        expect_either("I", "I", point);
    }
    ck_assert_uint_gt(point, 1);
}
END_TEST

START_TEST(corruption_is_recorded_and_reversible)
{
    OK(act(PUT, 1));
    ck_assert(sim_disk_flip(disk, path_of(1, 0), BYTES - 1, 1));
    FAILS(CHUNK_CORRUPT, act(GET, 1));
    power_cut();
    run_s(SWEPT_S);
    ck_assert_str_eq(rows(), "-");
    ck_assert(sim_disk_flip(disk, path_of(1, 0), BYTES - 1, 1));
    OK(act(GET, 1));
    ck_assert_str_eq(rows(), "I");
    sim_disk_break(disk, SIM_DISK_READ, -TC_E_IO);
    for (int i = 0; i < 30; i++)
        FAILS(CHUNK_CORRUPT, act(GET, 1));
    ck_assert(stats().unreadable == 1 && !stats().disk_error);
    sim_disk_break(disk, SIM_DISK_READ, 0);
    OK(vfs_unlink(at.cs->vfs, path_of(1, 0)));
    FAILS(CHUNK_CORRUPT, act(GET, 1));
    OK(act(PUT, 1));
    expect_either("I", "I", 0);
}
END_TEST

START_TEST(a_corrupt_row_comes_back_from_the_file)
{
    struct chunk_recount recount;

    for (uint64_t number = 1; number <= 4; number++)
        OK(act(PUT, number));
    ck_assert(sim_disk_flip(disk, path_of(2, 0), 0, 1));
    checkpoint();
    for (uint64_t number = 1; number <= 4; number++)
        garble_row(number);
    power_cut();
    run_s(SWEPT_S);
    sim_disk_fail(disk, SIM_DISK_READ, 0, -TC_E_IO);
    FAILS(IO, act(GET, 1));
    ck_assert_str_eq(rows(), "????");
    OK(act(GET, 1));
    FAILS(CHUNK_CORRUPT, act(GET, 2));
    OK(act(PLACEHOLDER, 3));
    OK(act(GET, 3));
    OK(act(DROP, 4));
    ck_assert_str_eq(rows(), "I-I");
    garble_row(2);
    OK(act(PUT, 2));
    chunk_store_recount_begin(at.cs, &recount);
    chunk_store_recount_run(at.cs, &recount);
    chunk_store_recount_end(at.cs, &recount);
    expect_either("III", "III", 0);
}
END_TEST

START_TEST(a_file_that_is_found_is_synced)
{
    struct call c = {.key = key_of(1)};

    garble_row(1);
    (void)begin(&c);
    while (!files())
        ck_assert(sim_step(at.sim));
    fibers_fini(&fibers);
    lone_store_stop(&at);
    OK(start(0));
    OK(act(GET, 1));
    power_cut();
    OK(act(GET, 1));
}
END_TEST

START_TEST(a_salvage_keeps_every_file)
{
    uint64_t losses;

    for (uint64_t point = 1, finished = 0; !finished; point++) {
        teardown();
        setup();
        OK(act(PUT, 1));
        OK(act(PUT, 2));
        OK(act(PLACEHOLDER, 3));
        leave_torn_file(2, 1);
        leave_torn_file(2, at.cs->file_last + 1);
        spoil_index("f", "g");
        finished = start(point) == 0;
        stop(SIM_LOSS_RANDOM);
        OK(start(0));
        run_s(SWEPT_S);
        ck_assert_str_eq(rows(), "??");
        ck_assert(fragment_losses(at.cs) && stats().fragments == 2 && files() == 4);
        OK(act(GET, 1));
        OK(act(GET, 2));
    }
    losses = fragment_losses(at.cs);
    spoil_index("g", "h");
    OK(start(0));
    ck_assert_uint_eq(fragment_losses(at.cs), losses);
    spoil_index("a", "z"); /* The position is lost too, so the whole journal is replayed. */
    OK(start(0));
    run_s(SWEPT_S);
    ck_assert(fragment_losses(at.cs) && fragment_losses(at.cs) != losses);
    ck_assert_uint_eq(index_version(), META_VERSION_FRAGMENTS_AND_GAPS);
    ck_assert_str_eq(rows(), "II-");
    ck_assert_uint_eq(files(), 2);
}
END_TEST

START_TEST(the_sweep_needs_evidence)
{
    OK(act(PUT, 1));
    ck_assert(sim_disk_flip(disk, path_of(1, 0), 0, 1));
    leave_torn_file(1, 1);          /* The file that replaced it is silently corrupt. */
    leave_torn_file(2, UINT32_MAX); /* This index cannot have issued that number. */
    leave_torn_file(3, 2);
    power_cut();
    run_s(SWEPT_S);
    ck_assert(files() == 3 && !sim_disk_peek(disk, path_of(3, 2), 0));
}
END_TEST

START_TEST(the_sweep_spares_a_write_in_progress)
{
    sim_disk_slow(disk, SIM_DISK_SYNC, SWEPT_S * NS_PER_S);
    OK(act(PUT, 1));
    run_s(SWEPT_S);
    OK(act(GET, 1));
}
END_TEST

START_TEST(calls_for_one_fragment_take_turns)
{
    static const enum action actions[] = {PUT, PUT, GET, DROP, PLACEHOLDER, PUT, GET};
    struct call calls[ARRAY_SIZE(actions)];

    sim_node_stall(at.node, 5 * NS_PER_S);
    for (size_t i = 0; i < ARRAY_SIZE(calls); i++) {
        calls[i] = (struct call){.key = key_of(1), .action = actions[i]};
        (void)begin(&calls[i]);
    }
    run_s(3);
    ck_assert_msg(stats().disk_error, "the hung disk was not noticed");
    for (size_t i = 0; i < ARRAY_SIZE(calls); i++)
        OK(finish(&calls[i]));
    ck_assert(!calls[0].had_row && calls[1].had_row && !calls[4].had_row && files() == 1);
}
END_TEST

static void census_done(struct fragment_census *c TC_UNUSED, int status)
{
    OK(status);
}

START_TEST(a_write_is_seen_or_refused)
{
    struct call early = {.key = key_of(1)}, late = {.key = key_of(2)};
    struct fragment_census census = {.done = census_done};

    await(&begin(&early)->guarded);
    (void)begin(&late);
    chunk_store_removed(at.cs, INO);
    ck_assert(stats().fragments == 0 && fragments_present(at.cs));
    OK(fragment_census_start(at.cs, &at.cs->maintenance, &census));
    ck_assert_str_eq(rows(), "I");
    FAILS(FENCED, finish(&late));
    run_s(1);
    ck_assert(census.n == 1 && census.groups[0] == GROUP && files() == 1);
    fragment_census_fini(&census);
}
END_TEST

START_TEST(pages_and_ranges)
{
    for (unsigned i = 0; i < 150; i++)
        OK(CALL(.key = {GROUP, INO, {1 + i / 3, 0}, 0, (uint8_t)(i % 3)}, .action = PLACEHOLDER));
    OK(CALL(.key = {.group = GROUP, .ino = INO, .span = 1}));
    OK(CALL(.key = {.group = GROUP, .ino = INO + 1}));
    OK(CALL(.key = {.group = GROUP + 1, .ino = INO}));
    for (enum fragment_range range = FRAGMENTS_ALL; range <= FRAGMENTS_OF_SPAN; range++) {
        struct call c = {.key = key_of(0), .action = LIST, .range = range};

        OK(finish(begin(&c)));
        ck_assert_uint_eq(c.pages, 2);
        ck_assert_uint_eq(strlen(c.rows), 153 - range);
    }
}
END_TEST

START_TEST(fragments_alone_cause_checkpoints)
{
    for (uint64_t first = journal_begin(at.cs->journal), n = 0; journal_begin(at.cs->journal) == first; n++) {
        ck_assert_uint_lt(n, 10000);
        OK(act(n % 2 ? DROP : PLACEHOLDER, 1));
    }
}
END_TEST

START_TEST(a_full_disk_repairs_and_deletes)
{
    uint64_t n = 0;

    sim_disk_set_limit(disk, 64 << 20);
    run_s(1);
    sim_disk_others_take(disk, stats().free - (100 << 10));
    run_s(1);
    for (int r = 0; r != -TC_E_NOSPC; n += r == 0, run_s(1)) {
        r = act(PUT, n + 1);
        ck_assert(r == 0 || r == -TC_E_AGAIN || r == -TC_E_NOSPC);
    }
    ck_assert(n > 0 && files() == n && stats().space > stats().reserve / 2);
    OK(act(PUT, 1));
    sim_disk_commit(disk);
    sim_disk_others(disk, true);
    run_s(1);
    while (n)
        OK(act(DROP, n--));
    ck_assert(files() == 0 && !stats().disk_error);
}
END_TEST

START_TEST(a_read_only_index_shows_the_journal)
{
    OK(act(PUT, 2));
    OK(act(PLACEHOLDER, 3));
    OK(act(PUT, 5));
    checkpoint();
    OK(act(PUT, 6));
    OK(act(PUT, 3));
    OK(act(PLACEHOLDER, 4));
    OK(act(PUT, 1));
    read_only = true;
    power_cut();
    expect_either("III-II", "III-II", 0);
    FAILS(NOSPC, act(PUT, 7));
    OK(act(DROP, 5));
    OK(act(DROP, 6));
    checkpoint();
    expect_either("III-", "III-", 1);
    read_only = false;
    power_cut();
    expect_either("III-", "III-", 2);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("fragment-store");
    TCase *tc = tcase_create("fragment-store");
    SRunner *r = srunner_create(s);
    int failed;

    log_set_sink(lone_store_log, NULL);
    work_strict(true);
    tcase_set_timeout(tc, 120);
    tcase_add_checked_fixture(tc, setup, teardown);
    tcase_add_test(tc, only_fragments_raise_the_version);
    tcase_add_test(tc, refusals_change_nothing);
    tcase_add_loop_test(tc, power_cuts_at_every_point, 0, 6);
    tcase_add_loop_test(tc, a_failed_replacement_loses_nothing, 0, 2 * SIM_DISK_READ);
    tcase_add_test(tc, corruption_is_recorded_and_reversible);
    tcase_add_test(tc, a_corrupt_row_comes_back_from_the_file);
    tcase_add_test(tc, a_file_that_is_found_is_synced);
    tcase_add_test(tc, a_salvage_keeps_every_file);
    tcase_add_test(tc, the_sweep_needs_evidence);
    tcase_add_test(tc, the_sweep_spares_a_write_in_progress);
    tcase_add_test(tc, calls_for_one_fragment_take_turns);
    tcase_add_test(tc, a_write_is_seen_or_refused);
    tcase_add_test(tc, pages_and_ranges);
    tcase_add_test(tc, fragments_alone_cause_checkpoints);
    tcase_add_test(tc, a_full_disk_repairs_and_deletes);
    tcase_add_test(tc, a_read_only_index_shows_the_journal);
    suite_add_tcase(s, tc);
    srunner_run_all(r, CK_ENV);
    failed = srunner_ntests_failed(r);
    srunner_free(r);
    return failed ? 1 : 0;
}
