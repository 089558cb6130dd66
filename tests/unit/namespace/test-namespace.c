/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the rules of the namespace (namespace/rules.h) and the table of operations (namespace/ops.h), without a client or a state machine.
 */
#include <check.h>
#include <string.h>
#include <sys/stat.h>

#include "common/base/error.h"
#include "namespace/extras.h"
#include "namespace/ops.h"
#include "namespace/rules.h"

enum { THEN = 100, NOW = 200, LATER = 300 };

static struct ns_inode file(uint64_t ino, uint32_t nlink)
{
    return (struct ns_inode){.ino = ino, .mode = S_IFREG | 0644, .nlink = nlink, .size = 7, .atime = THEN, .mtime = THEN, .ctime = THEN};
}

static struct ns_inode directory(uint64_t ino, uint64_t entries, uint32_t subdirs)
{
    return (struct ns_inode){.ino = ino, .mode = S_IFDIR | 0755, .nlink = 2 + subdirs, .size = entries, .mtime = THEN, .ctime = THEN};
}

static void apply(const struct ns_plan *plan, struct ns_inode *dir, struct ns_inode *dir2, struct ns_inode *inode, struct ns_inode *old)
{
    struct ns_inode *const inodes[NS_ROLES] = {[NS_DIR] = dir, [NS_DIR2] = dir2, [NS_INODE] = inode, [NS_REPLACED] = old};

    for (unsigned i = 0; i < plan->n; i++)
        ns_apply(plan, &plan->changes[i], inodes);
}

static void assert_modified(const struct ns_inode *dir, uint64_t entries, uint32_t subdirs)
{
    ck_assert_uint_eq(dir->size, entries);
    ck_assert_uint_eq(dir->nlink, 2 + subdirs);
    ck_assert(dir->mtime == NOW && dir->ctime == NOW);
}

static struct ns_inode created(struct make_req req, struct ns_inode *dir, bool default_acl)
{
    struct ns_plan plan = {.now = NOW};
    struct ns_inode inode = {.ino = 9};

    ck_assert_int_eq(ns_create(&req, dir, false, default_acl, &plan), 0);
    apply(&plan, dir, NULL, &inode, NULL);
    ck_assert(inode.ino == 9 && inode.atime == NOW && inode.mtime == NOW && inode.ctime == NOW && inode.btime == NOW);
    return inode;
}

START_TEST(create)
{
    struct ns_inode dir = directory(1, 0, 0), in;
    struct ns_plan plan = {.now = NOW};

    in = created((struct make_req){.mode = S_IFREG | 0666, .umask = 022, .uid = 3, .gid = 4, .rdev = 5}, &dir, false);
    ck_assert(in.mode == (S_IFREG | 0644) && in.nlink == 1 && in.uid == 3 && in.gid == 4 && in.rdev == 0);
    assert_modified(&dir, 1, 0);
    ck_assert_uint_eq(created((struct make_req){.mode = S_IFREG | 0666, .umask = 022}, &dir, true).mode, S_IFREG | 0666);
    ck_assert_uint_eq(created((struct make_req){.mode = S_IFCHR, .rdev = 5}, &dir, false).rdev, 5);
    in = created((struct make_req){.mode = S_IFLNK, .umask = 077, .target = wire_str_of("abc")}, &dir, false);
    ck_assert(in.mode == (S_IFLNK | 0777) && in.size == 3);
    dir.mode |= S_ISGID;
    dir.gid = 8;
    in = created((struct make_req){.mode = S_IFDIR | 0700, .gid = 4}, &dir, false);
    ck_assert(in.mode == (S_IFDIR | S_ISGID | 0700) && in.gid == 8 && in.nlink == 2);
    assert_modified(&dir, 5, 1);

    ck_assert_int_eq(ns_create(&(struct make_req){.mode = S_IFREG}, &dir, true, false, &plan), 0);
    ck_assert_int_eq(ns_create(&(struct make_req){.mode = S_IFREG, .excl = true}, &dir, true, false, &plan), -TC_E_EXIST);
    dir.nlink = NLINK_MAX;
    ck_assert_int_eq(ns_create(&(struct make_req){.mode = S_IFDIR}, &dir, true, false, &plan), -TC_E_EXIST);
    ck_assert_int_eq(ns_create(&(struct make_req){.mode = S_IFDIR}, &dir, false, false, &plan), -TC_E_MLINK);
    ck_assert_uint_eq(plan.n, 0);
}
END_TEST

/* Servers of an earlier release refuse such a subdirectory, so the feature level decides. Hard links stay limited. */
START_TEST(many_subdirectories)
{
    const struct ns_inode from = directory(1, 1, 1), moved = directory(2, 0, 0), linked = file(4, NLINK_MAX);

    for (unsigned n = 0; n < 4; n++) {
        const struct ns_plan empty = {.now = NOW, .level = n & 1 ? LEVEL_POSIX : LEVEL_POSIX - 1};
        const uint32_t subdirs = (n & 2 ? UINT32_MAX : NLINK_MAX) - 2;
        const struct ns_inode dir = directory(3, subdirs, subdirs);
        const int expected = n == 1 ? 0 : -TC_E_MLINK;
        struct ns_plan plan = empty;

        ck_assert_int_eq(ns_create(&(struct make_req){.mode = S_IFDIR}, &dir, false, false, &plan), expected);
        plan = empty;
        ck_assert_int_eq(ns_rename(&(struct rename_req){0}, &(struct ns_entry){.dir = &from, .inode = &moved},
                                   &(struct ns_entry){.dir = &dir}, &plan), expected);
        plan = empty;
        ck_assert_int_eq(ns_link(&linked, false, &plan), -TC_E_MLINK);
    }
}
END_TEST

START_TEST(hard_link)
{
    struct ns_inode dir = directory(1, 1, 0), in = file(2, 1), deleted = file(3, 0), full = file(4, NLINK_MAX);
    struct ns_plan plan = {.now = NOW};

    ck_assert_int_eq(ns_link(&dir, true, &plan), -TC_E_PERM);
    ck_assert_int_eq(ns_link(&deleted, true, &plan), -TC_E_EXIST);
    ck_assert_int_eq(ns_link(&deleted, false, &plan), -TC_E_NOENT);
    ck_assert_int_eq(ns_link(&full, false, &plan), -TC_E_MLINK);
    ck_assert_uint_eq(plan.n, 0);
    in.ctime = LATER;
    ck_assert_int_eq(ns_link(&in, false, &plan), 0);
    apply(&plan, &dir, NULL, &in, NULL);
    ck_assert(in.nlink == 2 && in.mtime == THEN && in.ctime == LATER); /* ctime never goes back */
    assert_modified(&dir, 2, 0);
}
END_TEST

static int try_unlink(bool rmdir, struct ns_inode *dir, struct ns_inode *in, int pinned)
{
    struct ns_plan plan = {.now = NOW};
    int r = ns_unlink(&(struct unlink_req){.dir = rmdir}, &(struct ns_entry){.dir = dir, .inode = in, .pinned = pinned}, &plan);

    ck_assert((r == 0) == (plan.n > 0));
    apply(&plan, dir, NULL, NULL, in);
    return r;
}

START_TEST(deletion)
{
    struct ns_inode dir = directory(1, 3, 2), in = file(2, 2), empty = directory(3, 0, 0), filled = directory(4, 1, 0);

    ck_assert_int_eq(try_unlink(false, &dir, NULL, 0), -TC_E_NOENT);
    ck_assert_int_eq(try_unlink(true, &dir, &in, -TC_E_LEASE_CONFLICT), -TC_E_NOTDIR);
    ck_assert_int_eq(try_unlink(false, &dir, &empty, 0), -TC_E_ISDIR);
    ck_assert_int_eq(try_unlink(true, &dir, &filled, 0), -TC_E_NOTEMPTY);
    ck_assert_int_eq(try_unlink(true, &dir, &filled, -TC_E_LEASE_CONFLICT), -TC_E_LEASE_CONFLICT); /* its holder may have emptied it */
    ck_assert_int_eq(try_unlink(false, &dir, &in, 0), 0);
    ck_assert(in.nlink == 1 && in.ctime == NOW && in.mtime == THEN);
    ck_assert_int_eq(try_unlink(true, &dir, &empty, 0), 0);
    ck_assert_uint_eq(empty.nlink, 0);
    assert_modified(&dir, 1, 1);
}
END_TEST

static int rename_status(uint32_t flags, struct ns_entry from, struct ns_entry to)
{
    struct ns_plan plan = {.now = NOW};
    int r = ns_rename(&(struct rename_req){.flags = flags}, &from, &to, &plan);

    ck_assert(r == 0 || plan.n == 0);
    return r;
}

START_TEST(rename_errors)
{
    const struct ns_inode a = directory(1, 2, 1), b = directory(2, 2, 1), full = directory(3, NLINK_MAX, NLINK_MAX - 2);
    const struct ns_inode f = file(4, 2), empty = directory(5, 0, 0), filled = directory(6, 1, 0);
    const struct ns_entry none = {.dir = &b}, of_file = {.dir = &a, .inode = &f}, of_dir = {.dir = &a, .inode = &empty};
    const struct ns_entry of_filled = {.dir = &b, .inode = &filled}, looping = {.dir = &a, .inode = &empty, .loop = -TC_E_INVAL};

    ck_assert_int_eq(rename_status(0, none, of_file), -TC_E_NOENT);
    ck_assert_int_eq(rename_status(RENAME_FLAG_EXCHANGE, looping, none), -TC_E_NOENT);
    ck_assert_int_eq(rename_status(RENAME_FLAG_NOREPLACE, of_file, of_file), -TC_E_EXIST);
    ck_assert_int_eq(rename_status(0, of_file, of_filled), -TC_E_ISDIR);
    ck_assert_int_eq(rename_status(0, of_filled, of_file), -TC_E_NOTDIR);
    ck_assert_int_eq(rename_status(0, of_dir, of_filled), -TC_E_NOTEMPTY);
    ck_assert_int_eq(rename_status(0, looping, of_filled), -TC_E_INVAL);
    ck_assert_int_eq(rename_status(RENAME_FLAG_EXCHANGE, of_filled, looping), -TC_E_INVAL);
    ck_assert_int_eq(rename_status(0, of_dir, (struct ns_entry){.dir = &b, .in_trash = true}), -TC_E_NOENT);
    ck_assert_int_eq(rename_status(0, of_dir, (struct ns_entry){.dir = &full}), -TC_E_MLINK);
    ck_assert_int_eq(rename_status(0, of_file, (struct ns_entry){.dir = &full, .in_trash = true}), 0);
    ck_assert_int_eq(rename_status(0, (struct ns_entry){.dir = &full, .inode = &empty}, (struct ns_entry){.dir = &full}), 0);
}
END_TEST

static void renamed(uint32_t flags, struct ns_inode *dir, struct ns_inode *in, struct ns_inode *dir2, struct ns_inode *old)
{
    const struct ns_entry from = {.dir = dir, .inode = in}, to = {.dir = dir2, .inode = old};
    struct ns_plan plan = {.now = NOW};

    ck_assert_int_eq(ns_rename(&(struct rename_req){.flags = flags}, &from, &to, &plan), 0);
    apply(&plan, dir, dir2, in, old);
}

START_TEST(rename_counts)
{
    struct ns_inode a = directory(1, 4, 2), b = directory(2, 1, 0), f = file(3, 2), g = file(4, 1);
    struct ns_inode sub = directory(5, 1, 0), empty = directory(6, 0, 0);

    renamed(0, &a, &f, &a, &f); /* two names of one inode */
    ck_assert(a.size == 4 && a.mtime == THEN && f.nlink == 2 && f.ctime == THEN);
    renamed(0, &a, &sub, &a, &empty);
    assert_modified(&a, 3, 1);
    ck_assert(empty.nlink == 0 && sub.nlink == 2 && sub.ctime == NOW && sub.mtime == THEN);
    renamed(RENAME_FLAG_EXCHANGE, &a, &sub, &b, &g);
    assert_modified(&a, 3, 0);
    assert_modified(&b, 1, 1);
    ck_assert(g.nlink == 1 && g.ctime == NOW);
    renamed(0, &a, &f, &b, NULL);
    assert_modified(&a, 2, 0);
    assert_modified(&b, 2, 1);
    renamed(0, &a, &g, &b, &f);
    assert_modified(&a, 1, 0);
    assert_modified(&b, 2, 1);
    ck_assert(f.nlink == 1 && g.nlink == 1);
}
END_TEST

static int try_setattr(struct setattr_req req, struct ns_inode *in)
{
    struct ns_plan plan = {.now = NOW};
    int r = ns_setattr(&req, in, &plan);

    apply(&plan, NULL, NULL, in, NULL);
    return r;
}

START_TEST(attributes)
{
    struct ns_inode in = file(2, 1), dir = directory(1, 0, 0), symlink = {.ino = 3, .mode = S_IFLNK | 0777};

    ck_assert_int_eq(try_setattr((struct setattr_req){.mask = SET_SIZE}, &dir), -TC_E_ISDIR);
    ck_assert_int_eq(try_setattr((struct setattr_req){.mask = SET_SIZE | SET_MODE}, &symlink), -TC_E_INVAL);
    ck_assert_int_eq(try_setattr((struct setattr_req){.mask = SET_MODE}, &symlink), -TC_E_OPNOTSUPP);
    ck_assert_int_eq(try_setattr((struct setattr_req){.mask = SET_SIZE, .size = 3}, &in), 0);
    ck_assert(in.size == 3 && in.mtime == NOW && in.ctime == NOW && in.atime == THEN);
    ck_assert_int_eq(try_setattr((struct setattr_req){.mask = SET_SIZE | SET_MTIME | SET_ATIME | SET_ATIME_NOW, .mtime = 5}, &in), 0);
    ck_assert(in.size == 0 && in.mtime == 5 && in.atime == NOW);
    ck_assert_int_eq(try_setattr((struct setattr_req){.mask = SET_UID | SET_MODE, .uid = 4, .mode = S_IFDIR | 06750}, &in), 0);
    ck_assert(in.uid == 4 && in.mode == (S_IFREG | 06750)); /* an explicit mode wins over the change of owner */
    ck_assert_int_eq(try_setattr((struct setattr_req){.mask = SET_GID, .gid = 5}, &in), 0);
    ck_assert(in.gid == 5 && in.mode == (S_IFREG | 0750));
    dir.mode |= S_ISGID;
    ck_assert_int_eq(try_setattr((struct setattr_req){.mask = SET_GID}, &dir), 0);
    ck_assert(dir.mode & S_ISGID);
}
END_TEST

START_TEST(access_acl)
{
    /* user::rw-, group::r--, other::--- */
    static const uint8_t acl[] = {2, 0, 0, 0, 1, 0, 6, 0, 0, 0, 0, 0, 4, 0, 4, 0, 0, 0, 0, 0, 32, 0, 0, 0, 0, 0, 0, 0};
    struct setxattr_req req = {.value = {acl, sizeof(acl)}};
    bool equal = false;

    ck_assert_uint_eq(ns_mode_with_acl(&req, S_IFREG | 06777, &equal), S_IFREG | 06640);
    ck_assert(equal);
    req.kill_sgid = true;
    ck_assert_uint_eq(ns_mode_with_acl(&req, S_IFREG | 06777, &equal), S_IFREG | 04640);
}
END_TEST

/* The state machine decodes an entry by the message's schema, into the struct that the row names. */
START_TEST(table)
{
    const struct rename_req rename = {.parent = 1, .name = wire_str_of("a"), .new_parent = 2, .new_name = wire_str_of("bc")};
    struct ns_operands o = ns_op_find(MSG_RENAME)->operands(&rename);

#define CHECK_ROW(message, request, ...) ck_assert_ptr_eq(schema_of(MSG_##message, WIRE_REQUEST), &request##_schema);
    NS_OPS(CHECK_ROW)
    NS_READS(CHECK_ROW)
    ck_assert(!ns_op_find(MSG_LOOKUP) && !ns_op_find(UINT32_MAX) && !ns_op_has(MSG_LOOKUP, NS_GROWS));
    ck_assert(!o.has_ino && o.n_names == 2 && o.names[0].dir == 1 && o.names[1].dir == 2 && o.names[1].name.n == 2);
    o = ns_op_find(MSG_SETATTR)->operands(&(struct setattr_req){.ino = 3, .mask = SET_SIZE});
    ck_assert(o.has_ino && o.ino == 3 && o.takes_x && o.n_names == 0);
    o = ns_op_find(MSG_TRASH)->operands(&(struct trash_req){.op = TRASH_RESTORE, .dir = 4, .to = 5, .name = wire_str_of("a")});
    ck_assert(o.n_names == 1 && o.names[0].dir == 5);
}
END_TEST

/* Incomplete extras never say that an attribute is absent. */
START_TEST(extras)
{
    static const uint8_t large[600];
    struct extras_builder b = {};
    struct attr a = {.xattrs = 3};
    char names[EXTRAS_MAX];
    struct wire_bin value;

    extras_add(&b, wire_str_of("user.a"), (struct wire_bin){(const uint8_t *)"xy", 2});
    extras_add(&b, wire_str_of("user.empty"), (struct wire_bin){});
    extras_add(&b, wire_str_of("user.large"), (struct wire_bin){large, sizeof(large)});
    a.extras = extras_built(&b);
    ck_assert(extras_find(&a, "user.a", &value) == EXTRA_PRESENT && value.n == 2 && value.p[1] == 'y');
    ck_assert(extras_find(&a, "user.empty", &value) == EXTRA_PRESENT && value.n == 0);
    ck_assert(extras_find(&a, "user.large", NULL) == EXTRA_UNKNOWN && extras_find(&a, "user.", NULL) == EXTRA_ABSENT);
    ck_assert(extras_find(&a, EXTRAS_TARGET, NULL) == EXTRA_UNKNOWN);
    ck_assert(extras_list(&a, names) == 29 && memcmp(names, "user.a\0user.empty\0user.large", 29) == 0);
    while (a.extras.n-- > 0)
        ck_assert(extras_find(&a, "user.b", NULL) == EXTRA_UNKNOWN && extras_list(&a, names) == -TC_E_NODATA);
    for (unsigned i = 0; i < EXTRAS_MAX / 8; i++)
        extras_add(&b, wire_str_of("user.more"), (struct wire_bin){});
    ck_assert_uint_eq(extras_built(&b).n, 0);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {create, many_subdirectories, hard_link, deletion, rename_errors, rename_counts, attributes, access_acl,
                                  table, extras};
    Suite *suite = suite_create("namespace");
    TCase *tc = tcase_create("all");
    SRunner *r;
    int failed;

    for (size_t i = 0; i < ARRAY_SIZE(tests); i++)
        tcase_add_test(tc, tests[i]);
    suite_add_tcase(suite, tc);
    r = srunner_create(suite);
    srunner_run_all(r, CK_ENV);
    failed = srunner_ntests_failed(r);
    srunner_free(r);
    return failed ? 1 : 0;
}
