/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sweeps over the expiry of S3 objects (pathfs_scene.h). At every step of it, a second client saves the object in one way or another. If
 * that client still finds the object afterwards, it must survive.
 */
#include "gateway/files/cleanup.h"
#include "gateway/s3/buckets/settings.h"
#include "gateway/s3/lifecycle/lifecycle.h"
#include "gateway/s3/objects/record_cache.h"
#include "gateway/s3/objects/tags.h"
#include "pathfs/versions.h"
#include "sim/cases/pathfs_scene.h"

#define DAY_MS 100
#define TREE "b/ b/d/ b/d/old=a10 new=n20"
#define EXPIRED "b/ b/d/ new=n20"
#define RULES                                                                                                                            \
    "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter><And><Prefix>d/</Prefix><Tag><Key>k</Key><Value>v</Value></Tag></And>" \
    "</Filter><Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>"
#define RULE(body) "<LifecycleConfiguration><Rule><Status>Enabled</Status>" body "</Rule></LifecycleConfiguration>"
#define SWEEP(rival, ...) (start(), pathfs_scene_sweep(expire, rival, (const struct outcome[]){__VA_ARGS__, {0}}))

enum { CANCELLED = -TC_E_CANCELLED, NOENT = -TC_E_NOENT, CHANGED = -TC_E_CHANGED };

static const struct pathfs_user nobody;
static uint64_t now_ms;

static void wait_days(struct fiber *f, unsigned days)
{
    uint64_t until = env_now(f->env) + NS_PER_MS * days * DAY_MS;

    while (fiber_wait_until(f, until))
        continue;
    now_ms = cleanup_time(f) / NS_PER_MS;
}

static int prepare(struct fiber *f, void *arg TC_UNUSED)
{
    int r = pathfs_setxattr(f, scene_node(f, "b/d/old").ino, PATHFS_S3_TAGS, wire_str_of("k=v"), 0);

    r = r ? r : s3_setting_set(f, scene_node(f, "b").ino, S3_SETTING_LIFECYCLE, RULES);
    wait_days(f, 5);
    return r;
}

static void start(void)
{
    pathfs_scene_start(TREE);
    ck_assert_int_eq(pathfs_scene_run(prepare, NULL), 0);
}

static void gateway_fini(struct fiber *f TC_UNUSED, void *s3)
{
    s3_tags_free(s3);
    s3_records_free(s3);
    s3_settings_free(s3);
    s3_lifecycle_free(s3);
}

static int expire(struct fiber *f, void *arg TC_UNUSED)
{
    static char name[] = S3_LIFECYCLE_USER;
    const struct user user = {.name = name, .role = ROLE_READ};
    struct node bucket = scene_node(f, "b");
    struct s3_expiry e = {.s3 = fiber_alloc(f, sizeof *e.s3, gateway_fini), .user = &user, .name = "b", .bucket = bucket.ino,
                          .versioned = bucket.versioning != 0, .day_ms = DAY_MS, .now_ms = now_ms};
    int status = s3_lifecycle_get(f, e.s3, &(struct s3_bucket){&user, "b", &bucket}, &e.configuration);

    status = status ? status : e.configuration ? s3_expire_bucket(f, &e) : CHANGED;
    return status ? status : e.failed ? -TC_E_IO : 0;
}

/* ---- Rivals ---- */

static int find(struct fiber *f, struct pathfs_path *out)
{
    return scene_find(f, "b/d/old", 0, out);
}

static int overwrite(struct fiber *f, void *arg TC_UNUSED)
{
    int r = pathfs_setxattr(f, scene_node(f, "new").ino, PATHFS_S3_TAGS, wire_str_of("k=v"), 0);

    return r < 0 ? r : pathfs_rename(f, scene_name(f, "new"), scene_name(f, "b/d/old"), 0, nobody);
}

static int retag(struct fiber *f, void *arg TC_UNUSED)
{
    struct pathfs_path p;
    int r = find(f, &p);

    r = r < 0 ? r : pathfs_setxattr(f, p.node.ino, PATHFS_S3_TAGS, wire_str_of("k=keep"), 0);
    return r < 0 ? r : find(f, &p);
}

/* The size stays the same, and the data is not synced. */
static int rewrite(struct fiber *f, void *arg TC_UNUSED)
{
    struct buf *data = buf_copy(scene_pattern(f, 'w', 10), 10);
    struct tc_file *file = NULL;
    struct pathfs_path p;
    int r = find(f, &p);

    r = r < 0 ? r : pathfs_open(f, p.node.ino, TC_OPEN_WRITE, &file, NULL);
    r = r < 0 ? r : PATHFS_CALL(f, tc_write, file, data, 0, data->len, 0, false, false, pathfs_on_write);
    buf_unref(data);
    return r < 0 ? r : find(f, &p);
}

static int move_away(struct fiber *f, void *arg TC_UNUSED)
{
    return pathfs_rename(f, scene_name(f, "b/d/old"), scene_name(f, "b/kept"), 0, nobody);
}

static int delete_rules(struct fiber *f, void *arg TC_UNUSED)
{
    return s3_setting_set(f, scene_node(f, "b").ino, S3_SETTING_LIFECYCLE, NULL);
}

START_TEST(expiry_cancelled)
{
    SWEEP(NULL, {CANCELLED, 0, TREE}, {0, 0, EXPIRED});
}
END_TEST

START_TEST(expiry_while_overwritten)
{
    SWEEP(overwrite, {0, 0, "b/ b/d/ b/d/old=n20"});
}
END_TEST

START_TEST(expiry_while_retagged)
{
    SWEEP(retag, {0, 0, TREE}, {0, NOENT, EXPIRED});
}
END_TEST

START_TEST(expiry_while_written)
{
    SWEEP(rewrite, {0, 0, "b/ b/d/ b/d/old=w10 new=n20"}, {0, NOENT, EXPIRED});
}
END_TEST

START_TEST(expiry_while_moved)
{
    SWEEP(move_away, {0, 0, "b/ b/d/ b/kept=a10 new=n20"}, {0, NOENT, EXPIRED});
}
END_TEST

START_TEST(expiry_by_two_gateways)
{
    SWEEP(expire, {0, 0, EXPIRED});
}
END_TEST

START_TEST(expiry_while_the_rules_are_deleted)
{
    SWEEP(delete_rules, {CHANGED, 0, TREE}, {0, 0, EXPIRED});
}
END_TEST

/* ---- Age ---- */

#define UNMOVED "b/ b/d/ b/d/old=a10 file=a10 linked=a10 tree/ tree/sub/"
#define MANY 40 /* more files than a sweep deletes at a time */

static void set_rules(struct fiber *f, const char *rules)
{
    ck_assert_int_eq(s3_setting_set(f, scene_node(f, "b").ino, S3_SETTING_LIFECYCLE, rules), 0);
}

static void expire_after(struct fiber *f, unsigned days)
{
    wait_days(f, days);
    ck_assert_int_eq(expire(f, NULL), 0);
}

static int move_under_rule(struct fiber *f, void *arg TC_UNUSED)
{
    uint64_t sub = scene_node(f, "tree/sub").ino, d = scene_node(f, "b/d").ino;

    for (unsigned i = 0; i < MANY; i++)
        ck_assert_int_eq(pathfs_make(f, sub, fiber_own(f, tc_asprintf("%u", i)), S_IFREG | 0644, NULL, (struct tc_cred){0}, NULL), 0);
    set_rules(f, RULE("<Prefix>d/</Prefix><Expiration><Days>30</Days></Expiration>"));
    wait_days(f, 40);
    ck_assert_int_eq(pathfs_rename(f, scene_name(f, "tree"), scene_name(f, "b/d/tree"), 0, nobody), 0);
    ck_assert_int_eq(pathfs_rename(f, scene_name(f, "file"), scene_name(f, "b/d/file"), 0, nobody), 0);
    ck_assert_int_eq(PATHFS_CHANGE(f, tc_link, scene_node(f, "linked").ino, d, "link", pathfs_on_entry), 0);
    expire_after(f, 20);
    ck_assert_int_eq(pathfs_lookup(f, 0, d, "old", NULL), NOENT);
    ck_assert_uint_eq(scene_node(f, "b/d").size, 3);
    ck_assert_uint_eq(scene_node(f, "b/d/tree/sub").size, MANY);
    expire_after(f, 20);
    ck_assert_uint_eq(scene_node(f, "b/d").size, 1);
    ck_assert_uint_eq(scene_node(f, "b/d/tree/sub").size, 0);
    return 0;
}

START_TEST(age_starts_with_the_key)
{
    pathfs_scene_start(UNMOVED);
    ck_assert_int_eq(pathfs_scene_run(move_under_rule, NULL), 0);
}
END_TEST

START_TEST(age_at_an_older_level)
{
    pathfs_scene_start_at(LEVEL_SAFEGUARDS, UNMOVED);
    ck_assert_int_eq(pathfs_scene_run(move_under_rule, NULL), 0);
}
END_TEST

/* ---- Old versions ---- */

static uint64_t marker_id;

static int change_history(struct fiber *f, enum versioning_op op, const char *key, struct versioning_res *out)
{
    uint64_t bucket = scene_node(f, "b").ino;

    return pathfs_versioning(f, (struct versioning_req){.op = op, .bucket = bucket, .state = VERSIONING_ENABLED, .key = wire_str_of(key),
                                                        .dir = bucket, .name = wire_str_of(key), .id = marker_id}, nobody, out);
}

static int bury(struct fiber *f, void *arg TC_UNUSED)
{
    struct versioning_res res;

    ck_assert_int_eq(change_history(f, VERSIONING_SET, "", &res), 0);
    ck_assert_int_eq(change_history(f, VERSIONING_DELETE, "old", &res), 0);
    marker_id = res.id;
    set_rules(f, RULE("<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>"
                      "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>"));
    wait_days(f, 5);
    return 0;
}

static int undelete(struct fiber *f, void *arg TC_UNUSED)
{
    int r = change_history(f, VERSIONING_DROP, "old", &(struct versioning_res){0});

    return r < 0 ? r : scene_find(f, "b/old", 0, &(struct pathfs_path){0});
}

START_TEST(expiry_while_the_version_becomes_current)
{
    pathfs_scene_start("b/ b/old=a10");
    ck_assert_int_eq(pathfs_scene_run(bury, NULL), 0);
    pathfs_scene_sweep(expire, undelete, (const struct outcome[]){{0, 0, "b/ b/old=a10"}, {0, NOENT, "b/"}, {0}});
}
END_TEST

static int expire_pages(struct fiber *f, void *arg TC_UNUSED)
{
    const struct version_list_req all = {.dir = scene_node(f, "b").ino};
    struct version_list_res left;

    for (unsigned i = 0; i < VERSION_LIST_MAX + 10; i++)
        ck_assert_int_eq(change_history(f, VERSIONING_DELETE, "old", &(struct versioning_res){0}), 0);
    for (unsigned rows = 2; rows-- > 0;) { /* The newest marker outlasts the first sweep. */
        expire_after(f, 5);
        ck_assert_int_eq(pathfs_version_list(f, &all, &left), 0);
        ck_assert_uint_eq(left.items.n, rows);
    }
    return 0;
}

START_TEST(a_history_of_several_pages)
{
    pathfs_scene_start("b/ b/old=a10");
    ck_assert_int_eq(pathfs_scene_run(bury, NULL), 0);
    ck_assert_int_eq(pathfs_scene_run(expire_pages, NULL), 0);
}
END_TEST

/* ---- Clocks ---- */

static int check_clock(struct fiber *f, void *arg TC_UNUSED)
{
    const uint64_t year_ns = NS_PER_MS * 365 * S3_DAY_MS, real = env_realtime(f->env);
    uint64_t until = env_now(f->env) + 5 * NS_PER_S;
    struct files files = {.fs = {.env = f->env, .client = pathfs_of(f)->client}};
    struct pathfs_temp *temp = NULL;

    ck_assert_int_eq(pathfs_temp_create(f, 0, &temp), 0);
    sim_node_set_wall(pathfs_scene_node(), (int64_t)year_ns);
    while (fiber_wait_until(f, until))
        continue;
    ck_assert_uint_gt(env_realtime(f->env), real + year_ns / 2);
    ck_assert_uint_gt(cleanup_time(f), real + 4 * NS_PER_S);
    ck_assert_uint_lt(cleanup_time(f), real + 6 * NS_PER_S);
    cleanup_uploads(&files);
    while (files.fs.fibers.n > 0)
        (void)fiber_wait_until(f, env_now(f->env) + NS_PER_MS);
    pathfs_fini(&files.fs);
    return pathfs_lookup(f, 0, temp->dir, temp->name, NULL);
}

START_TEST(a_gateway_whose_clock_is_ahead)
{
    start();
    ck_assert_int_eq(pathfs_scene_run(check_clock, NULL), 0);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {expiry_cancelled, expiry_while_overwritten, expiry_while_retagged, expiry_while_written,
                                  expiry_while_moved, expiry_by_two_gateways, expiry_while_the_rules_are_deleted,
                                  age_starts_with_the_key, age_at_an_older_level, expiry_while_the_version_becomes_current,
                                  a_history_of_several_pages, a_gateway_whose_clock_is_ahead};

    return cases_run("lifecycle", tests, ARRAY_SIZE(tests));
}
