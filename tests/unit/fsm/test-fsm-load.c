/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests loading a metadata dump into a new cluster (PROTOCOL 1.10). Every counter must continue above the values that the old cluster could
 * have issued, whatever the clients and storage nodes remember of it.
 */
#include "meta/fsm/fsm_expiry.h"
#include "meta/quota/quota.h"
#include "unit/fsm-world.h"

#include <check.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

static struct world old, new;
static struct buf *stores_map; /* what they say at the next restore; NULL: nothing */
static bool restarts;         /* The server restarts before the last entry of a load. */

static struct wire_bin said(void)
{
    return stores_map ? (struct wire_bin){stores_map->data, stores_map->len} : (struct wire_bin){0};
}

static void setup(void)
{
    world_open(&old, false);
    world_format(&old, 1);
    old.term = 7;
    for (int i = 0; i < 100; i++)
        ck_assert_int_eq(w_make(&old, INO_ROOT, (char[]){'f', (char)('0' + i / 10), (char)('0' + i % 10), 0}, S_IFREG | 0644, 0), 0);
    world_open(&new, false);
}

static void teardown(void)
{
    world_close(&old);
    world_close(&new);
    stores_map = buf_unref(stores_map);
    restarts = false;
}

static int load(struct load_req *req, enum load_step step, const struct buf *rows)
{
    req->step = step;
    req->seq++;
    req->rows = (struct wire_bin){rows->data, rows->len};
    return world_apply(&new, CMD_LOAD, &load_req_schema, req);
}

/* All of @old into @new, as `tercet meta load` does; at the end @level is in force. */
static void restore(uint32_t level)
{
    struct genesis g = *fsm_genesis(old.f);
    struct cmd_level raise = {.level = level};
    struct load_req req = {.id = 1, .stores_map = said()};
    struct buf *rows = buf_new(1 << 20), *meta = NULL;
    struct kv_iter *it = kv_iter_new(old.kv, NULL, slice_of("a", 1), slice_of("~", 1));

    g.loading = true;
    ck_assert_int_eq(world_apply(&new, CMD_GENESIS, &genesis_schema, &g), 0);
    if (level > LEVEL_RELEASED)
        ck_assert_int_eq(world_apply(&new, CMD_LEVEL, &cmd_level_schema, &raise), 0);
    rows->len = 0;
    for (; kv_iter_valid(it); kv_iter_next(it)) {
        struct slice k = kv_iter_key(it), v = kv_iter_value(it);
        uint32_t head[2] = {(uint32_t)k.len, (uint32_t)v.len};
        uint8_t *to = rows->data + rows->len;

        if (k.len == 1 && *(const char *)k.data == 'a')
            meta = buf_copy(v.data, (uint32_t)v.len);
        memcpy(to, head, 8);
        memcpy(to + 8, k.data, k.len);
        memcpy(to + 8 + k.len, v.data, v.len);
        fsm_row_restore(slice_of(to + 8, k.len), to + 8 + k.len, v.len);
        rows->len += (uint32_t)(8 + k.len + v.len);
    }
    kv_iter_free(it);
    ck_assert_ptr_nonnull(meta);
    ck_assert_int_eq(load(&req, LOAD_ROWS, rows), 0);
    if (restarts)
        world_reopen(&new);
    ck_assert_int_eq(load(&req, LOAD_END, meta), 0);
    ck_assert(!fsm_loading(new.f));
    buf_unref(rows);
    buf_unref(meta);
}

START_TEST(leaps)
{
    uint64_t ino = w_find(&old, "f99"), before = w_attr(&old, INO_ROOT).change, loaded;

    restore(LEVEL_LEAP);
    ck_assert_uint_gt(fsm_term_floor(new.f), 7);
    loaded = w_attr(&new, ino).change;
    ck_assert_uint_gt(loaded, before); /* who knows a later state of then takes this one */
    new.session = world_session(&new);
    ck_assert_uint_gt(new.session, 1000);
    ck_assert_int_eq(w_unlink(&new, INO_ROOT, "f00", false), 0);
    ck_assert_uint_gt(w_attr(&new, INO_ROOT).change, loaded);
    ck_assert_int_eq(w_make(&new, INO_ROOT, "new", S_IFREG | 0644, 0), 0);
    ck_assert_uint_gt(new.entry.attr.ino, ino + 1000);
    before = w_attr(&new, INO_ROOT).change;
    world_reopen(&new);
    ck_assert_uint_eq(w_attr(&new, INO_ROOT).change, before);
    ck_assert_uint_gt(fsm_term_floor(new.f), 7);
}
END_TEST

/* Nobody has measured the age of a dump, so it ends no retention. Deadlines that are set after the restore do not wait for it. */
START_TEST(age_is_a_jump)
{
    uint64_t dumped = fsm_clock(old.f), now;

    new.now = old.now + UINT64_C(100) * 86400 * NS_PER_S;
    restore(LEVEL_EVIDENCE);
    world_reopen(&new);
    now = fsm_clock(new.f);
    ck_assert_uint_eq(expiry_earliest(fsm_expiry(new.f), now), dumped);
    ck_assert_uint_eq(expiry_of_stamp(fsm_expiry(new.f), now, now), now);
}
END_TEST

/* Beside a member of version 0.1.0 all write log indexes as ever: above those of the rows, which are the lowest. */
START_TEST(without_the_level)
{
    restore(LEVEL_RELEASED);
    ck_assert_uint_eq(fsm_term_floor(new.f), 0);
    ck_assert_uint_eq(w_attr(&new, INO_ROOT).change, 1);
    new.session = world_session(&new);
    ck_assert_int_eq(w_unlink(&new, INO_ROOT, "f00", false), 0);
    ck_assert_uint_eq(w_attr(&new, INO_ROOT).change, new.index);
}
END_TEST

/* What was written past a file's size since the dump was made is masked, also if a snapshot has lifted the epochs meanwhile. */
static void masked(bool snapshot)
{
    struct snapshot_req snap = {.ino = INO_ROOT, .name = wire_str_of("s")};
    uint64_t ino = w_find(&old, "f42");
    struct attr a;

    ck_assert_int_eq(w_get_x(&old, ino), 0);
    ck_assert_int_eq(w_commit(&old, (struct commit_item){.ino = ino, .has_size = true, .size = 5000, .action = COMMIT_RELEASE}), 0);
    restore(LEVEL_NOW);
    new.session = world_session(&new);
    snap.ctx = world_ctx(&new);
    if (snapshot)
        ck_assert_int_eq(world_apply(&new, MSG_SNAPSHOT, &snapshot_req_schema, &snap), 0);
    for (int i = 0; i < 2; i++) { /* once */
        ck_assert_int_eq(w_get_x(&new, ino), 0);
        a = w_attr(&new, ino);
        ck_assert_uint_eq(a.horizons.n, 1);
        ck_assert_uint_eq(a.horizons.items[0].size, 5000);
        ck_assert_uint_eq(a.horizons.items[0].epoch + (uint64_t)i, new.entry.grant.epoch);
    }
}

static int share(struct world *w, uint64_t to, uint64_t from)
{
    struct clone_req req = {.ctx = world_ctx(w), .ino = to, .from = from, .len = 5000};

    return world_apply(w, MSG_CLONE, &clone_req_schema, &req);
}

/* Clones keep their bases. What only a snapshot held ends, and generations go on above those that clones may have begun since. */
START_TEST(clones)
{
    struct snapshot_req snap = {.ino = INO_ROOT, .name = wire_str_of("s")};
    uint64_t f[4], ks[FSM_KEPT_MAX], orphan;
    uint32_t made;

    ck_assert_int_eq(world_apply(&old, CMD_LEVEL, &cmd_level_schema, &(struct cmd_level){.level = LEVEL_CLONES}), 0);
    ck_assert_int_eq(world_apply(&old, CMD_CLONES, &empty_msg_schema, &(struct empty_msg){0}), 0);
    for (int i = 0; i < 4; i++)
        f[i] = w_find(&old, (char[]){'f', '0', (char)('0' + i), 0});
    for (int i = 0; i < 2; i++) {
        ck_assert_int_eq(w_get_x(&old, f[i]), 0);
        ck_assert_int_eq(w_commit(&old, (struct commit_item){.ino = f[i], .has_size = true, .size = 5000, .action = COMMIT_RELEASE}), 0);
        ck_assert_int_eq(share(&old, f[i + 2], f[i]), 0);
    }
    snap.ctx = world_ctx(&old);
    ck_assert_int_eq(world_apply(&old, MSG_SNAPSHOT, &snapshot_req_schema, &snap), 0);
    ck_assert_int_eq(w_truncate(&old, f[3], 0, 0), 0);
    new.now = old.now + 100000 * (60 * NS_PER_S);
    restore(LEVEL_NOW);
    new.session = world_session(&new);
    ck_assert_uint_eq(fsm_orphans(new.f, 0, &orphan, 1), 1);
    for (int i = 0; i < 2; i++) /* the entry may come twice */
        ck_assert_int_eq(w_reap(&new, orphan), 0);
    ck_assert_int_eq(fsm_kept(new.f, f[0], ks, &made), 1);
    ck_assert_int_eq(fsm_kept(new.f, f[1], ks, &made), 0);
    ck_assert_uint_eq(w_attr(&new, f[2]).bases.items[0].file, f[0]);
    ck_assert_int_eq(w_get_x(&new, f[0]), 0);
    ck_assert_uint_gt(epoch_gen(new.entry.grant.epoch), 101024);
    ck_assert_uint_le(epoch_gen(new.entry.grant.epoch), fsm_snapshots_made(new.f));
}
END_TEST

/* The level comes with the last entry. A member that starts again before it must find what the others have in memory. */
START_TEST(pace_of_clones)
{
    static const char key[9] = "z";
    struct kv_value was = {0}, is = {0};
    struct genesis g = *fsm_genesis(old.f);
    struct buf *rows = buf_new(64);

    ck_assert_int_eq(world_apply(&old, CMD_LEVEL, &cmd_level_schema, &(struct cmd_level){.level = LEVEL_CLONES}), 0);
    ck_assert_int_eq(world_apply(&old, CMD_CLONES, &empty_msg_schema, &(struct empty_msg){0}), 0);
    ck_assert_int_eq(kv_get(old.kv, slice_of(key, sizeof(key)), &was), 0);
    memcpy(rows->data, (uint32_t[]){sizeof(key), (uint32_t)was.len}, 8);
    memcpy(rows->data + 8, key, sizeof(key));
    memcpy(rows->data + 8 + sizeof(key), was.data, was.len);
    rows->len = (uint32_t)(8 + sizeof(key) + was.len);
    g.loading = true;
    ck_assert_int_eq(world_apply(&new, CMD_GENESIS, &genesis_schema, &g), 0);
    ck_assert_int_eq(load(&(struct load_req){.id = 1}, LOAD_ROWS, rows), 0);
    world_reopen(&new);
    ck_assert_int_eq(kv_get(new.kv, slice_of(key, sizeof(key)), &is), 0);
    ck_assert_uint_eq(is.len, was.len);
    kv_value_free(&was);
    kv_value_free(&is);
    buf_unref(rows);
}
END_TEST

/* A file that nobody has is made longer: the size of before counts. */
START_TEST(masks_what_truncate_adds)
{
    uint64_t ino = w_find(&old, "f42");
    struct attr a;

    ck_assert_int_eq(w_truncate(&old, ino, 5000, 5000), 0);
    ck_assert_int_eq(w_commit(&old, (struct commit_item){.ino = ino, .action = COMMIT_RELEASE}), 0);
    restore(LEVEL_NOW);
    new.session = world_session(&new);
    ck_assert_int_eq(w_truncate(&new, ino, 1 << 20, 0), 0);
    a = w_attr(&new, ino);
    ck_assert_uint_eq(a.size, 1 << 20);
    ck_assert_uint_eq(a.horizons.n, 1);
    ck_assert_uint_eq(a.horizons.items[0].size, 5000);
}
END_TEST

START_TEST(masks)
{
    masked(false);
}
END_TEST

START_TEST(masks_above_a_snapshot)
{
    masked(true);
}
END_TEST

/* What was said of the whole cluster and of directories holds in the new group. */
START_TEST(words)
{
    struct cmd_level raise = {.level = LEVEL_NOW};
    struct cluster_settings settings = {.names = NAMES_BEHIND};
    struct quota_req quota = {.dir = INO_ROOT, .mask = QUOTA_FILES, .files = 100};

    ck_assert_int_eq(world_apply(&old, CMD_LEVEL, &cmd_level_schema, &raise), 0);
    ck_assert_int_eq(world_apply(&old, CMD_SETTINGS, &cluster_settings_schema, &settings), 0);
    ck_assert_int_eq(world_apply(&old, CMD_QUOTA, &quota_req_schema, &quota), 0);
    for (struct cmd_usage count = {.names = USAGE_NAMES_MAX}; fsm_counting(old.f);)
        ck_assert_int_eq(world_apply(&old, CMD_USAGE, &cmd_usage_schema, &count), 0);
    restore(LEVEL_NOW);
    ck_assert_uint_eq(fsm_settings(new.f)->names, NAMES_BEHIND);
    new.session = world_session(&new);
    ck_assert_int_eq(w_make(&new, INO_ROOT, "more", S_IFREG | 0644, 0), -TC_E_DQUOT);
    ck_assert_int_eq(w_unlink(&new, INO_ROOT, "f00", false), 0);
    ck_assert_int_eq(w_make(&new, INO_ROOT, "more", S_IFREG | 0644, 0), 0);
}
END_TEST

/* What a state gives next. */
struct numbers {
    uint64_t session, ino, epoch, map;
};

static struct numbers numbers_of(struct world *w, const char *name)
{
    struct numbers n = {.session = world_session(w)};

    w->session = n.session;
    ck_assert_int_eq(w_make(w, INO_ROOT, name, S_IFREG | 0644, 0), 0);
    n.ino = w->entry.attr.ino;
    ck_assert_int_eq(w_get_x(w, w_find(w, "f42")), 0);
    n.epoch = w->entry.grant.epoch;
    ck_assert_int_eq(w_commit(w, (struct commit_item){.ino = w_find(w, "f42"), .action = COMMIT_RELEASE}), 0);
    n.map = fsm_map_epoch(w->f);
    return n;
}

/* With room for all that a lost state may have given after @was. */
static void assert_beyond(struct numbers is, struct numbers was)
{
    ck_assert_uint_gt(is.session, was.session + 100000);
    ck_assert_uint_gt(is.ino, was.ino + 1000000000);
    ck_assert_uint_gt(epoch_gen(is.epoch), epoch_gen(was.epoch) + 4096);
    ck_assert_uint_gt(is.map, was.map + 100000);
}

static void stores_hear(struct world *w, uint64_t changes)
{
    struct wire_arena a = {0};
    struct cluster_map map;

    fsm_map(w->f, 0, &a, &map);
    map.epoch += changes;
    buf_unref(stores_map);
    stores_map = wire_encode(&cluster_map_schema, &map);
    wire_arena_fini(&a);
}

/* Dumps of any age, one after the other, some of them recovered on top. Only the stores' map remembers what came before. */
START_TEST(again_and_again)
{
    static const uint64_t hours[] = {0, 0, 335, 1, 47, 48, 0, 200, 0};
    struct numbers was = {0};

    for (size_t i = 0; i < ARRAY_SIZE(hours); i++) {
        struct numbers is;

        world_close(&new);
        world_open(&new, false);
        new.now = old.now + hours[i] * 3600 * NS_PER_S;
        restore(LEVEL_NOW);
        is = numbers_of(&new, "new");
        assert_beyond(is, was);
        was = is;
        for (size_t k = 0; k < i % 4 * 3; k++) {
            struct cmd_recover cmd = {.age = hours[k] * 3600 * NS_PER_S};

            ck_assert_int_eq(world_apply(&new, CMD_RECOVER, &cmd_recover_schema, &cmd), 0);
            is = numbers_of(&new, (char[]){'r', (char)('0' + k), 0});
            assert_beyond(is, was);
            was = is;
        }
        stores_hear(&new, 1000 * i);
    }
}
END_TEST

/* The only member that is left: its sessions end, its garbage and its snapshots stay. */
START_TEST(recovered)
{
    struct snapshot_req snap = {.ino = INO_ROOT, .name = wire_str_of("s")};
    uint64_t ino = w_find(&old, "f07"), session = old.session, first, last, passed;
    struct gc_item items[4];
    struct numbers was;

    ck_assert_int_eq(w_get_x(&old, ino), 0);
    ck_assert_int_eq(w_commit(&old, (struct commit_item){.ino = ino, .has_size = true, .size = 5000, .action = COMMIT_RELEASE}), 0);
    ck_assert_int_eq(w_unlink(&old, INO_ROOT, "f07", false), 0);
    ck_assert_int_eq(w_reap(&old, ino), 0);
    ck_assert_uint_eq(fsm_gc(old.f, 0, items, 4), 1);
    passed = items[0].id + 1000000; /* by the stores, with rows that this member never had */
    ck_assert_int_eq(world_apply(&old, CMD_LEVEL, &cmd_level_schema, &(struct cmd_level){.level = LEVEL_NOW}), 0);
    snap.ctx = world_ctx(&old);
    ck_assert_int_eq(world_apply(&old, MSG_SNAPSHOT, &snapshot_req_schema, &snap), 0);
    was = numbers_of(&old, "before");
    ck_assert_int_eq(world_apply(&old, CMD_RECOVER, &cmd_recover_schema, &(struct cmd_recover){0}), 0);
    world_reopen(&old);
    ck_assert(!fsm_session_live(old.f, session) && !fsm_session_live(old.f, was.session));
    ck_assert_uint_gt(fsm_term_floor(old.f), 7);
    ck_assert(fsm_has_snapshots(old.f, INO_ROOT));
    ck_assert_uint_eq(fsm_gc(old.f, passed, items, 4), 1);
    ck_assert_uint_eq(items[0].ino, ino);
    fsm_gc_range(old.f, &first, &last);
    ck_assert(first == items[0].id && last == first);
    assert_beyond(numbers_of(&old, "after"), was);
    ck_assert_uint_le(fsm_bump_ino(old.f), w_find(&old, "after"));
    ck_assert_uint_gt(fsm_bump_ino(old.f), was.ino);
}
END_TEST

START_TEST(restart_during_the_load)
{
    struct store_register_req node = {.store = 9, .start = 1, .node = 1, .endpoint = wire_str_of("tcp://s:1"), .empty = true};
    uint32_t before, after;
    uint64_t hash;

    ck_assert_int_eq(world_apply(&old, CMD_STORE_REGISTER, &store_register_req_schema, &node), 0);
    ck_assert_int_eq(w_get_x(&old, w_find(&old, "f42")), 0);
    restore(LEVEL_NOW);
    hash = fsm_state_hash(new.f);
    world_close(&new);
    world_open(&new, false);
    restarts = true;
    restore(LEVEL_NOW);
    (void)fsm_stores(old.f, &before);
    (void)fsm_stores(new.f, &after);
    ck_assert_uint_eq(after, before);
    ck_assert_uint_eq(fsm_state_hash(new.f), hash);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("load");
    TCase *tc = tcase_create("load");
    SRunner *sr;
    int failed;

    tcase_add_checked_fixture(tc, setup, teardown);
    tcase_set_timeout(tc, 20);
    tcase_add_test(tc, leaps);
    tcase_add_test(tc, age_is_a_jump);
    tcase_add_test(tc, without_the_level);
    tcase_add_test(tc, masks);
    tcase_add_test(tc, masks_what_truncate_adds);
    tcase_add_test(tc, masks_above_a_snapshot);
    tcase_add_test(tc, clones);
    tcase_add_test(tc, pace_of_clones);
    tcase_add_test(tc, words);
    tcase_add_test(tc, again_and_again);
    tcase_add_test(tc, recovered);
    tcase_add_test(tc, restart_during_the_load);
    suite_add_tcase(s, tc);
    sr = srunner_create(s);
    srunner_run_all(sr, CK_ENV);
    failed = srunner_ntests_failed(sr);
    srunner_free(sr);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
