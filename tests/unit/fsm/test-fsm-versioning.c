/* SPDX-License-Identifier: Apache-2.0 */
/* Tests versioned directories in the state machine (PROTOCOL 20). A file's size stands for its content. */
#include <check.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "common/base/work.h"
#include "meta/quota/quota.h"
#include "meta/restore/fsm_recovery.h"
#include "meta/snapshot/files_of.h"
#include "meta/snapshot/history_list.h"
#include "meta/versions/versions.h"
#include "namespace/rules.h"
#include "namespace/version_id.h"
#include "unit/seed-offset.h"
#include "sim/sim_rng.h"
#include "unit/fsm-world.h"

#define OK(call) ck_assert_int_eq(call, 0)
#define FAILS(call, error) ck_assert_int_eq(call, -TC_E_##error)

static struct world w;
static struct versioning_res res;
static uint64_t bucket;

static void check_invariants(void)
{
    const char *fault = fsm_versions_mismatch(w.f);

    ck_assert_msg(!fault, "%s", fault);
    ck_assert_uint_eq(fsm_usage_mismatch(w.f), 0);
}

static const char *name_of(const char *key)
{
    return strrchr(key, '/') ? strrchr(key, '/') + 1 : key;
}

static uint64_t child(uint64_t dir, const char *name, size_t len)
{
    uint64_t ino;
    uint32_t mode;

    return fsm_dentry(w.f, dir, (struct wire_str){name, (uint32_t)len}, &ino, &mode) == 0 ? ino : 0;
}

static uint64_t dir_of(const char *key)
{
    uint64_t dir = bucket;

    for (const char *slash; dir && (slash = strchr(key, '/')); key = slash + 1)
        dir = child(dir, key, (size_t)(slash - key));
    return dir;
}

static uint64_t file_of(const char *key)
{
    return child(dir_of(key), name_of(key), strlen(name_of(key)));
}

static int request(const char *key, struct versioning_req req)
{
    int r;

    req.ctx = world_ctx(&w);
    req.bucket = req.bucket ? req.bucket : bucket;
    req.key = wire_str_of(key);
    req.dir = req.dir ? req.dir : dir_of(key);
    req.name = wire_str_of(name_of(key));
    r = world_apply(&w, MSG_VERSIONING, &versioning_req_schema, &req);
    if (r == 0)
        OK(wire_decode(slice_of(w.res.body->data, w.res.body->len), &versioning_res_schema, &w.a, &res));
    return r;
}

static int trash(struct trash_req req)
{
    req.ctx = world_ctx(&w);
    return world_apply(&w, MSG_TRASH, &trash_req_schema, &req);
}

static int set_state(uint64_t dir, enum versioning_state state)
{
    return request("", (struct versioning_req){.op = VERSIONING_SET, .bucket = dir, .state = state});
}

static void release(uint64_t ino, uint64_t size)
{
    OK(w_commit(&w, (struct commit_item){.ino = ino, .has_size = true, .size = size, .reach = size, .action = COMMIT_RELEASE}));
}

static uint64_t make(uint64_t dir, const char *name, uint32_t type, uint32_t want)
{
    OK(w_make(&w, dir, name, type | 0755, want));
    return w.entry.attr.ino;
}

static uint64_t create(uint64_t dir, const char *name, uint64_t size)
{
    const uint64_t ino = make(dir, name, S_IFREG, LEASE_X);

    release(ino, size);
    return ino;
}

static int publish(const char *key, uint64_t ino)
{
    return request(key, (struct versioning_req){.op = VERSIONING_PUT, .from_dir = INO_ROOT, .from_name = wire_str_of("temp"),
                                                .has_attrs = true, .attrs = {.ino = ino, .mask = SET_MODE, .mode = 0640}});
}

static int put(const char *key, uint64_t size)
{
    const int r = publish(key, create(INO_ROOT, "temp", size));

    if (r < 0)
        OK(w_unlink(&w, INO_ROOT, "temp", false));
    return r;
}

static int mark(const char *key)
{
    return request(key, (struct versioning_req){.op = VERSIONING_DELETE});
}

static int drop(const char *key, uint64_t id)
{
    return request(key, (struct versioning_req){.op = VERSIONING_DROP, .id = id});
}

static struct version_list_res page(struct version_list_req req)
{
    struct version_list_res out;

    req.dir = req.dir ? req.dir : bucket;
    OK(fsm_version_list(w.f, &req, &w.a, &out));
    return out;
}

static struct version_item row(const char *key, uint64_t id)
{
    const struct version_list_res p = page((struct version_list_req){.prefix = wire_str_of(key), .exact = true, .id = id, .max = 1});

    return p.items.n ? p.items.items[0] : (struct version_item){0};
}

/* Shows a version as KEY:SIZE, a marker as KEY:-, and a common prefix as itself. A star follows the version "null". */
static const char *listing(struct version_list_req req)
{
    static char text[4096];
    FILE *out = fmemopen(text, sizeof(text), "w");

    check_invariants();
    text[0] = '\0';
    for (bool eof = false; !eof;) {
        const struct version_list_res p = page(req);

        for (uint32_t k = 0; k < p.items.n; k++) {
            const struct version_item *i = &p.items.items[k];

            (void)fprintf(out, "%s%.*s%s%.0" PRIu64 "%s", ftell(out) ? " " : "", (int)i->key.n, i->key.p,
                          i->has_attr ? ":" : i->id ? ":-" : "", i->attr.size, i->id == VERSION_NULL ? "*" : "");
        }
        eof = p.eof;
        req.from_key = p.from_key;
        req.from_seq = p.from_seq;
        req.after_id = 0;
    }
    OK(fclose(out));
    return text;
}

#define LISTS(text, ...) ck_assert_str_eq(listing((struct version_list_req){__VA_ARGS__}), text)
#define ROWS(text) LISTS(text, .max = 2)

static void begin(bool rocks)
{
    world_open(&w, rocks);
    world_format(&w, 1);
    OK(world_apply(&w, CMD_LEVEL, &cmd_level_schema, &(struct cmd_level){.level = LEVEL_NOW}));
    OK(world_apply(&w, CMD_CLONES, &empty_msg_schema, &(struct empty_msg){0}));
    OK(trash((struct trash_req){.op = TRASH_KEEP, .dir = INO_ROOT, .keep = 3600}));
    bucket = make(make(INO_ROOT, "home", S_IFDIR, 0), "bucket", S_IFDIR, 0);
}

static void setup(void)
{
    begin(false);
}

static void teardown(void)
{
    check_invariants();
    world_close(&w);
}

static void enable(void)
{
    OK(set_state(bucket, VERSIONING_ENABLED));
}

static int chmod_to(uint64_t ino, uint32_t mode)
{
    return w_setattr(&w, (struct setattr_req){.ino = ino, .mask = SET_MODE, .mode = mode});
}

/* Each case gives the permissions of a directory when its version is deleted, and when that returns. */
START_TEST(a_version_stays_as_private_as_its_directory)
{
    static const struct {
        uint32_t bucket, before, after;
        bool closed;
    } cases[] = {{0755, 0755, 0755, false}, {0755, 0755, 0700, false}, {0755, 0700, 0700, false}, {0755, 0700, 0755, true},
                 {0755, 0750, 0751, true},  {0755, 0700, 0750, true},  {0750, 0750, 0755, false}, {0750, 0700, 0750, true}};
    uint64_t id, absent_from;

    enable();
    OK(chmod_to(bucket, cases[_i].bucket));
    OK(chmod_to(make(bucket, "d", S_IFDIR, 0), cases[_i].before));
    OK(put("d/k", 1));
    id = res.id;
    OK(mark("d/k"));
    absent_from = row("d/k", id).superseded;
    OK(w_unlink(&w, bucket, "d", true));
    OK(chmod_to(make(bucket, "d", S_IFDIR, 0), cases[_i].after));
    for (unsigned by_copy = 2; by_copy-- > 0;) {
        OK(by_copy ? request("d/k", (struct versioning_req){.op = VERSIONING_RESTORE, .id = id}) : drop("d/k", row("d/k", 0).id));
        ck_assert(res.closed == cases[_i].closed);
        ck_assert_uint_eq(w_attr(&w, file_of("d/k")).mode, S_IFREG | (res.closed ? 0600 : 0640));
        ck_assert_uint_eq(w_attr(&w, file_of("d/k")).absent_from, absent_from);
        ck_assert_uint_gt(w_attr(&w, file_of("d/k")).absent_to, absent_from);
        if (by_copy)
            OK(drop("d/k", res.id));
    }
}
END_TEST

START_TEST(versions_come_and_go)
{
    const uint64_t old = create(bucket, "k", 1);

    FAILS(put("k", 2), CHANGED);
    enable();
    OK(put("k", 2));
    ck_assert_uint_eq(w_attr(&w, file_of("k")).version, res.id);
    ck_assert_uint_eq(w_attr(&w, file_of("k")).mode, S_IFREG | 0640);
    OK(mark("k"));
    OK(w_reap(&w, old));
    world_reopen(&w);
    ROWS("k:- k:2 k:1*");
    FAILS(w_unlink(&w, w_find(&w, "home"), "bucket", true), NOTEMPTY);
    FAILS(request("k", (struct versioning_req){.op = VERSIONING_DROP, .id = res.id, .if_oldest = true}), CHANGED);
    OK(drop("k", res.id));
    ck_assert(res.marker);
    FAILS(drop("k", res.id), NODATA);
    FAILS(request("k", (struct versioning_req){.op = VERSIONING_DROP, .id = row("k", 0).id, .if_noncurrent = true}), CHANGED);
    OK(drop("k", row("k", 0).id));
    ck_assert_uint_eq(file_of("k"), old);
    OK(drop("k", VERSION_NULL));
    ROWS("");
    OK(w_unlink(&w, w_find(&w, "home"), "bucket", true));
}

START_TEST(suspension_replaces_only_null)
{
    create(bucket, "k", 1);
    enable();
    OK(put("k", 2));
    OK(set_state(bucket, VERSIONING_SUSPENDED));
    FAILS(request("k", (struct versioning_req){.op = VERSIONING_DELETE, .state = VERSIONING_ENABLED}), CHANGED);
    OK(put("k", 3));
    OK(put("k", 4));
    ROWS("k:4* k:2");
    OK(mark("k"));
    create(bucket, "k", 5);
    OK(mark("k"));
    ROWS("k:-* k:5 k:2");
}

/* The loop's index says whether the files predate versioning. */
START_TEST(a_mount_destroys_no_version)
{
    static const char *const keys[] = {"a", "b", "c", "d", "e"};
    uint64_t deleted;

    for (unsigned i = 0; _i && i < ARRAY_SIZE(keys); i++)
        create(bucket, keys[i], i + 1);
    enable();
    for (unsigned i = 0; !_i && i < ARRAY_SIZE(keys); i++)
        OK(put(keys[i], i + 1));
    FAILS(w_link(&w, file_of("a"), INO_ROOT, "link"), PERM);
    FAILS(w_rename(&w, bucket, "a", bucket, "b", RENAME_FLAG_EXCHANGE), INVAL);
    deleted = file_of("a");
    OK(w_unlink(&w, bucket, "a", false));
    OK(w_truncate(&w, deleted, 0, 0)); /* through an open descriptor */
    ck_assert(world_effect(&w, FSM_ORPHANED));
    for (uint64_t size = 10; size < 13; size++) {
        OK(w_get_x(&w, file_of("b")));
        release(file_of("b"), size);
    }
    OK(w_truncate(&w, file_of("c"), 0, 0));
    OK(w_rename(&w, bucket, "d", bucket, "e", 0));
    OK(w_unlink(&w, bucket, "e", false));
    ROWS(_i ? "a:- a:1* b:- b:2* c:- c:3* d:- d:4* e:- e:5*" : "a:- a:1 b:- b:2 c:- c:3 d:- d:4 e:- e:5");
    ck_assert(!page((struct version_list_req){0}).all_files);
}

START_TEST(a_file_from_a_mount_keeps_its_id)
{
    struct attr a;
    uint64_t id, marker;

    enable();
    OK(put("k", 1));
    ck_assert(page((struct version_list_req){0}).all_files);
    OK(w_get_x(&w, file_of("k")));
    marker = row("k", 0).id;
    FAILS(drop("k", marker), LEASE_CONFLICT);
    FAILS(put("k", 3), LEASE_CONFLICT);
    release(file_of("k"), 2);
    a = w_attr(&w, file_of("k"));
    id = version_id_of(VERSION_IDENTITY(&a), w_attr(&w, bucket).versioned_since);
    OK(drop("k", marker));
    ROWS("k:2 k:1");
    ck_assert_uint_eq(row("k", id).attr.ino, a.ino);
}

START_TEST(a_version_needs_its_path)
{
    uint64_t marker;

    enable();
    make(bucket, "d", S_IFDIR, 0);
    OK(put("d/k", 1));
    FAILS(request("d/k", (struct versioning_req){.op = VERSIONING_DELETE, .dir = bucket}), CHANGED);
    FAILS(mark("d//k"), INVAL);
    FAILS(mark("../k"), INVAL);
    OK(mark("d/k"));
    marker = res.id;
    make(file_of("d"), "k", S_IFDIR, 0);
    FAILS(drop("d/k", marker), ISDIR);
    OK(w_unlink(&w, file_of("d"), "k", true));
    OK(w_unlink(&w, bucket, "d", true));
    FAILS(drop("d/k", marker), NOENT);
    make(bucket, "d", S_IFDIR, 0);
    OK(drop("d/k", marker));
    ROWS("d/k:1");
}

START_TEST(the_tree_keeps_its_shape)
{
    const uint64_t home = w_find(&w, "home"), d = make(bucket, "d", S_IFDIR, 0), other = make(INO_ROOT, "other", S_IFDIR, 0);

    enable();
    FAILS(set_state(d, VERSIONING_ENABLED), XDEV);
    FAILS(set_state(home, VERSIONING_ENABLED), XDEV);
    FAILS(w_rename(&w, bucket, "d", bucket, "e", 0), XDEV);
    FAILS(w_rename(&w, bucket, "d", home, "d", 0), XDEV);
    FAILS(w_rename(&w, INO_ROOT, "other", d, "other", 0), XDEV);
    FAILS(trash((struct trash_req){.op = TRASH_DROP, .dir = bucket, .name = wire_str_of("d")}), NODATA);
    FAILS(trash((struct trash_req){.op = TRASH_DROP, .dir = INO_ROOT, .name = wire_str_of("home")}), NODATA);
    OK(trash((struct trash_req){.op = TRASH_DROP, .dir = INO_ROOT, .name = wire_str_of("other")}));
    FAILS(w_rename(&w, INO_ROOT, "home", other, "home", 0), NOENT);
    OK(w_rename(&w, home, "bucket", INO_ROOT, "renamed", 0));
    FAILS(w_get_x(&w, d), BUSY);
    make(d, "sub", S_IFDIR, LEASE_X);
    ck_assert(!w.entry.has_grant);
    FAILS(w_rename(&w, INO_ROOT, "home", bucket, "d", 0), XDEV); /* and not NOTEMPTY, after which a gateway would delete d */
}

START_TEST(leases_and_links_from_before)
{
    const uint64_t d = make(bucket, "d", S_IFDIR, LEASE_X), linked = create(INO_ROOT, "linked", 1);
    uint64_t temp;

    OK(w_link(&w, linked, make(d, "e", S_IFDIR, 0), "k"));
    enable();
    ck_assert(!page((struct version_list_req){0}).all_files);
    FAILS(put("d/e/k", 2), LEASE_CONFLICT);
    release(d, 0);
    temp = make(INO_ROOT, "temp", S_IFREG, LEASE_X);
    FAILS(publish("d/e/k", temp), LEASE_CONFLICT);
    release(temp, 2);
    OK(publish("d/e/k", temp));
    OK(w_truncate(&w, linked, 0, 0));
    ROWS("d/e/k:2 d/e/k:1*");
}

START_TEST(history_counts_toward_the_quota)
{
    uint64_t first;

    enable();
    OK(world_apply(&w, CMD_QUOTA, &quota_req_schema, &(struct quota_req){.dir = bucket, .mask = QUOTA_BYTES, .bytes = 100}));
    OK(put("k", 40));
    first = res.id;
    OK(put("k", 60));
    FAILS(put("k", 1), DQUOT);
    FAILS(w_get_x(&w, file_of("k")), DQUOT);
    w.expected = file_of("k"); /* Nobody has it open. */
    create(INO_ROOT, "outside", 1);
    FAILS(w_rename(&w, INO_ROOT, "outside", bucket, "k", 0), DQUOT);
    OK(mark("k"));
    OK(drop("k", first));
    OK(put("k", 40));
    OK(world_apply(&w, CMD_QUOTA, &quota_req_schema, &(struct quota_req){.dir = bucket, .mask = QUOTA_FILES, .files = 1}));
    OK(mark("k"));
    FAILS(mark("other"), DQUOT);
}

START_TEST(listings_select_and_continue)
{
    static const char *const keys[] = {"a", "a", "a-", "a/b", "a/c/d", "a0", "\xff", "\xff/x"};
    char longest[VERSION_KEY_MAX + 2] = "";

    enable();
    for (unsigned i = 0; i < ARRAY_SIZE(keys); i++)
        OK(mark(keys[i]));
    for (uint32_t max = 0; max < 3; max++) {
        LISTS("a:- a:- a-:- a/ a0:- \xff:- \xff/", .delimiter = wire_str_of("/"), .max = max);
        LISTS("a/b:- a/c/", .prefix = wire_str_of("a/"), .delimiter = wire_str_of("/"), .max = max);
        LISTS("a:- a:-", .prefix = wire_str_of("a"), .exact = true, .max = max);
    }
    LISTS("a:-", .prefix = wire_str_of("a"), .exact = true, .from_key = wire_str_of("a"), .after_id = row("a", 0).id);
    LISTS("a0:-", .prefix = wire_str_of("a"), .from_key = wire_str_of("a/c/d\x01"));
    LISTS("", .prefix = wire_str_of("a"), .from_key = wire_str_of("b"));
    LISTS("b:- c/d:-", .dir = make(bucket, "a", S_IFDIR, 0), .max = 1);
    for (unsigned i = 0; i <= VERSION_KEY_MAX; i++)
        longest[i] = i % 100 == 99 ? '/' : 'x';
    FAILS(mark(longest), NAMETOOLONG);
    OK(mark(longest + 1));
    ck_assert_uint_eq(row(longest + 1, 0).id, res.id);
    ck_assert_uint_eq(row(longest, 0).id, 0);
}

START_TEST(searches_for_lost_data_find_old_versions)
{
    enum { VERSIONS = 1100 }; /* more than one page */
    uint8_t groups[8];
    uint64_t inos[VERSIONS];
    struct risk_scan_res risk = {0};
    struct files_of_res found = {0};
    unsigned at_risk = 0, named = 0;

    enable();
    for (unsigned i = 0; i < VERSIONS; i++) {
        OK(put("k", 1));
        inos[i] = file_of("k");
    }
    OK(w_get_x(&w, file_of("k"))); /* The last version shares its blocks with the file. */
    memset(groups, PG_NO_REPLICA, sizeof(groups));
    while (!risk.eof) {
        const struct risk_scan_req req = {.pgs = {groups, sizeof(groups)}, .parent = risk.parent, .cookie = risk.cookie};

        OK(fsm_risk_scan(w.f, &req, &w.a, &risk));
        for (uint32_t i = 0; i < risk.items.n; i++)
            at_risk += risk.items.items[i].version && risk.items.items[i].parent == bucket;
    }
    while (found.next.pass < FILES_END) {
        OK(fsm_files_of(w.f, &(struct files_of_req){.inos = {.items = inos, .n = VERSIONS}, .at = found.next}, &w.a, &found));
        for (uint32_t i = 0; i < found.files.n; i++)
            named += found.files.items[i].attr.version && memcmp(found.files.items[i].path.p, "/home/bucket/k", 14) == 0;
    }
    ck_assert_uint_eq(at_risk, VERSIONS);
    ck_assert_uint_eq(named, VERSIONS);
}

struct history {
    uint64_t bytes[HISTORY_END], unchanged; /* The sum of the sizes shows that each file was listed once. */
    uint64_t view;
};

static struct history history_of(struct history_list_req req)
{
    struct history sum = {0};
    struct history_list_res found;

    for (; req.at.part < HISTORY_END; req.at = found.next) {
        work_step_begin();
        OK(fsm_history_list(w.f, &req, &w.a, &found));
        ck_assert_uint_le(work_units((struct work[]){work_step_end()}), WORK_STEP_MAX);
        for (const struct history_item *x = found.items.items; x < found.items.items + found.items.n; x++) {
            sum.bytes[x->part] += S_ISREG(x->attr.mode) ? x->attr.size : 0;
            sum.unchanged += x->unchanged;
            sum.view = x->part == HISTORY_SNAPSHOTS ? x->attr.ino : sum.view;
        }
    }
    return sum;
}

START_TEST(the_history_is_listed_in_pages)
{
    enum { FILES = 300, BYTES = FILES * (FILES + 1) / 2 };
    const uint64_t dir = make(INO_ROOT, "dir", S_IFDIR, 0);
    struct snapshot_req snapshot = {.ino = dir, .name = wire_str_of("s")};
    struct history_list_res found;
    struct history all;
    char name[16];

    enable();
    for (unsigned i = 1; i <= FILES; i++) {
        (void)snprintf(name, sizeof name, "f%u", i);
        (void)create(dir, name, i);
        OK(put(i % 2 ? "odd" : "even", i));
    }
    snapshot.ctx = world_ctx(&w);
    OK(world_apply(&w, MSG_SNAPSHOT, &snapshot_req_schema, &snapshot));
    OK(w_get_x(&w, child(dir, "f1", 2))); /* The size stays the same. */
    release(child(dir, "f1", 2), 1);
    for (unsigned i = 1; i <= FILES; i++) {
        (void)snprintf(name, sizeof name, "f%u", i);
        OK(w_unlink(&w, dir, name, false));
    }
    all = history_of((struct history_list_req){.ino = dir, .at.part = HISTORY_TRASH});
    ck_assert_uint_eq(all.bytes[HISTORY_TRASH], BYTES);
    ck_assert_uint_eq(history_of((struct history_list_req){.ino = dir, .name = wire_str_of("f7")}).bytes[HISTORY_TRASH], 7);
    ck_assert_uint_eq(history_of((struct history_list_req){.ino = all.view}).bytes[HISTORY_ENTRIES], BYTES);
    ck_assert_uint_eq(history_of((struct history_list_req){.ino = all.view}).unchanged, FILES - 1);
    ck_assert_uint_eq(history_of((struct history_list_req){.ino = bucket}).bytes[HISTORY_VERSIONS], BYTES);
    ck_assert_uint_eq(history_of((struct history_list_req){.ino = bucket, .name = wire_str_of("odd")}).bytes[HISTORY_VERSIONS],
                      FILES * FILES / 4);

    FAILS(fsm_history_list(w.f, &(struct history_list_req){.ino = file_of("odd")}, &w.a, &found), NOTDIR);
    FAILS(fsm_history_list(w.f, &(struct history_list_req){.ino = dir, .at.part = HISTORY_END + 1}, &w.a, &found), INVAL);
    snapshot.ctx = world_ctx(&w);
    snapshot.remove = true;
    OK(world_apply(&w, MSG_SNAPSHOT, &snapshot_req_schema, &snapshot));
    FAILS(fsm_history_list(w.f, &(struct history_list_req){.ino = all.view, .at.part = HISTORY_END}, &w.a, &found), NOENT);
}
END_TEST

/* Neither the number of versions nor their tombstones make an entry or a common prefix more expensive. */
START_TEST(cost_does_not_follow_the_history)
{
    enum { MARKERS = 5000, ROWS_MAX = 60 };
    uint64_t before;

    world_close(&w);
    begin(true);
    enable();
    for (unsigned i = 0; i < MARKERS; i++)
        OK(mark("d/k"));
    before = work_done();
    ck_assert(page((struct version_list_req){.delimiter = wire_str_of("/")}).eof);
    for (unsigned i = 0; i < MARKERS; i++) {
        ck_assert_uint_le(work_done() - before, (uint64_t)ROWS_MAX * WORK_ROW_UNITS);
        before = work_done();
        OK(drop("d/k", row("d/k", 0).id));
    }
}

/* ---- Random operations ---- */

enum { STEPS = 400 };
static const char *const some_keys[] = {"a", "b", "d", "d/a", "d/b"};
static struct upload {
    const char *key;
    uint64_t id; /* 0 once a request has deleted it */
} uploads[STEPS]; /* by size */

static void forget(const char *key, uint64_t id)
{
    for (unsigned i = 0; i < STEPS; i++)
        uploads[i].id = uploads[i].key == key && uploads[i].id == id ? 0 : uploads[i].id;
}

static void gateway_step(struct sim_rng *rng, const char *key, unsigned step)
{
    const struct version_list_res p = page((struct version_list_req){.prefix = wire_str_of(key), .exact = true, .max = 3});
    const uint64_t id = p.items.n ? p.items.items[sim_below(rng, p.items.n)].id : VERSION_NULL, what = sim_below(rng, 12);

    if (what == 0) {
        OK(set_state(bucket, sim_below(rng, 3) ? VERSIONING_ENABLED : VERSIONING_SUSPENDED));
    } else if ((what < 5 ? put(key, step) : what < 7 ? mark(key) : drop(key, id)) == 0) {
        forget(key, res.id);
        uploads[step] = (struct upload){key, what < 5 ? res.id : 0};
    }
}

/* Most of these may fail. */
static void mount_step(struct sim_rng *rng, const char *key, const char *other)
{
    const struct upload *u = &uploads[sim_below(rng, STEPS)];
    const uint64_t ino = u->id ? row(u->key, u->id).attr.ino : file_of(key), dir = dir_of(key);
    const struct wire_str name = wire_str_of(name_of(key));

    switch (sim_below(rng, 12)) {
    case 0:
        (void)w_make(&w, dir, name.p, (strcmp(key, "d") == 0 ? S_IFDIR : S_IFREG) | 0755, 0);
        break;
    case 1:
        (void)w_unlink(&w, dir, name.p, sim_below(rng, 3) == 0);
        break;
    case 2:
        (void)w_rename(&w, dir, name.p, dir_of(other), name_of(other), (uint32_t)sim_below(rng, 3));
        break;
    case 3:
        if ((sim_below(rng, 2) ? w_get_x(&w, ino) : w_truncate(&w, ino, 0, 0)) == 0) {
            check_invariants();
            release(ino, STEPS);
        }
        break;
    case 4:
        (void)trash((struct trash_req){.op = TRASH_DROP, .dir = dir, .name = name});
        break;
    case 5:
        for (uint64_t id = 1, replace = sim_below(rng, 2); id < 40; id++)
            (void)trash((struct trash_req){.op = TRASH_RESTORE, .dir = dir, .id = id, .to = dir, .name = name, .replace = replace});
        break;
    case 6:
        (void)world_apply(&w, MSG_SNAPSHOT, &snapshot_req_schema,
                          &(struct snapshot_req){.ctx = world_ctx(&w), .ino = bucket, .name = name, .remove = sim_below(rng, 2)});
        break;
    case 7:
        (void)world_apply(&w, MSG_CLONE, &clone_req_schema,
                          &(struct clone_req){.ctx = world_ctx(&w), .ino = file_of(other), .from = ino, .len = STEPS});
        break;
    case 8:
        (void)request(key, (struct versioning_req){.op = VERSIONING_KEEP});
        break;
    case 9:
        (void)world_apply(&w, MSG_UNLINK, &unlink_req_schema, &(struct unlink_req){.ctx = world_ctx(&w), .parent = dir, .name = name,
                                                                                   .has_deleter = true, .deleter.user = name});
        break;
    case 10:
        (void)chmod_to(dir, sim_below(rng, 2) ? 0700 : 0755);
        break;
    default:
        OK(w_reap(&w, ino));
    }
}

START_TEST(random_operations_lose_no_version)
{
    struct sim_rng rng = sim_stream(seed_offset() + (uint64_t)_i, 0, 0);
    unsigned kept = 0;

    memset(uploads, 0, sizeof(uploads));
    create(bucket, "a", 1);
    uploads[1] = (struct upload){some_keys[0], VERSION_NULL};
    OK(w_link(&w, create(bucket, "b", 2), make(bucket, "d", S_IFDIR, 0), "b"));
    enable();
    for (unsigned step = 2; step < STEPS; step++) {
        const char *key = some_keys[sim_below(&rng, ARRAY_SIZE(some_keys))], *other = some_keys[sim_below(&rng, ARRAY_SIZE(some_keys))];

        if (sim_below(&rng, 2))
            gateway_step(&rng, key, step);
        else
            mount_step(&rng, key, other);
        check_invariants();
    }
    for (unsigned size = 0; size < STEPS; size++) {
        kept += uploads[size].id != 0;
        if (uploads[size].id)
            ck_assert_uint_eq(row(uploads[size].key, uploads[size].id).attr.size, size);
    }
    ck_assert_uint_gt(kept, 0);
}

int main(void)
{
    Suite *s = suite_create("versioning");
    TCase *tc = tcase_create("versioning");
    const char *seeds = getenv("TC_SEEDS");
    SRunner *sr;
    int failed;

    tcase_set_timeout(tc, 100);
    tcase_add_checked_fixture(tc, setup, teardown);
    tcase_add_test(tc, versions_come_and_go);
    tcase_add_loop_test(tc, a_version_stays_as_private_as_its_directory, 0, 8);
    tcase_add_test(tc, suspension_replaces_only_null);
    tcase_add_loop_test(tc, a_mount_destroys_no_version, 0, 2);
    tcase_add_test(tc, a_file_from_a_mount_keeps_its_id);
    tcase_add_test(tc, a_version_needs_its_path);
    tcase_add_test(tc, the_tree_keeps_its_shape);
    tcase_add_test(tc, leases_and_links_from_before);
    tcase_add_test(tc, history_counts_toward_the_quota);
    tcase_add_test(tc, listings_select_and_continue);
    tcase_add_test(tc, searches_for_lost_data_find_old_versions);
    tcase_add_test(tc, the_history_is_listed_in_pages);
    tcase_add_test(tc, cost_does_not_follow_the_history);
    tcase_add_loop_test(tc, random_operations_lose_no_version, 0, seeds ? (int)strtol(seeds, NULL, 10) : 8);
    suite_add_tcase(s, tc);
    sr = srunner_create(s);
    srunner_run_all(sr, CK_ENV);
    failed = srunner_ntests_failed(sr);
    srunner_free(sr);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
