/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the permission check for entering a snapshot (namespace/lineage.h), in the cases that a test on a mount cannot set up: unknown
 * groups and malformed input.
 */
#include <check.h>

#include "common/base/error.h"
#include "namespace/lineage.h"

enum { ALICE = 1, BOB, STAFF = 10, GUESTS };

/* user::rwx, group::---, group:STAFF:--x, mask::--x, other::--- */
static const uint8_t staff_acl[] = {2, 0, 0,     0, 1, 0, 7,  0, 0, 0, 0, 0, 4, 0, 0,  0, 0, 0, 0, 0, 8, 0,
                                    1, 0, STAFF, 0, 0, 0, 16, 0, 1, 0, 0, 0, 0, 0, 32, 0, 0, 0, 0, 0, 0, 0};

static struct ancestor dir(uint64_t ino, uint32_t mode)
{
    return (struct ancestor){.ino = ino, .mode = mode, .uid = ALICE, .gid = STAFF};
}

/* Whatever is called certain without the groups holds for every set of groups. */
START_TEST(unknown_groups)
{
    uint32_t groups[] = {STAFF, GUESTS};

    for (uint32_t mode = 0; mode < 02000; mode++) {
        struct ancestor a = dir(2, mode & 0777);
        unsigned allowed = 0;

        if (mode & 01000) {
            a.gid = GUESTS;
            a.acl = (struct wire_bin){staff_acl, sizeof(staff_acl)};
        }
        for (uint32_t set = 0; set < 4; set++) {
            struct identity who = {.uid = BOB, .gid = BOB, .groups_known = true, .groups = groups + (set == 2), .n_groups = (set + 1) / 2};

            allowed += ancestor_search(&a, &who) == SEARCH_ALLOWED;
        }
        ck_assert_int_eq(ancestor_search(&a, &(struct identity){.uid = BOB, .gid = BOB}),
                         allowed == 4 ? SEARCH_ALLOWED : allowed == 0 ? SEARCH_DENIED : SEARCH_UNKNOWN);
    }
}
END_TEST

/* Directory 5 was in 3, below the group's directory 2. The groups of the caller are not known. */
START_TEST(moves_and_changes)
{
    struct ancestor was[] = {dir(INO_VIEW | 5, 0755), dir(INO_VIEW | 3, 0755), dir(2, 0750), dir(INO_ROOT, 0755)};
    struct ancestor is[] = {dir(5, 0755), dir(3, 0755), dir(2, 0750), dir(INO_ROOT, 0755)};
    struct lineage then = {was, 4}, now = {is, 4};
    struct identity bob = {.uid = BOB, .gid = BOB};
    uint64_t root = INO_ROOT, sibling = 4;

    ck_assert(!lineage_moved(&then, &now) && lineage_admits(&then, &now, &bob, &root, 1));
    is[1].ino = sibling;
    ck_assert(lineage_moved(&then, &now) && lineage_admits(&then, &now, &bob, &root, 1));
    ck_assert(!lineage_admits(&then, &now, &(struct identity){.privileged = true}, &sibling, 1));
    is[2].mode = 0755;
    ck_assert(!lineage_admits(&then, &now, &bob, &root, 1));
    is[1].ino = 3;
    ck_assert(!lineage_admits(&then, &now, &bob, &root, 1));
    bob.gid = STAFF;
    ck_assert(lineage_admits(&then, &now, &bob, &root, 1));
}
END_TEST

START_TEST(encoding)
{
    struct ancestor items[] = {dir(7, 0710), dir(INO_ROOT, 0755)};
    struct lineage decoded = {0};
    struct buf *b;

    items[0].acl = (struct wire_bin){staff_acl, sizeof(staff_acl)};
    b = lineage_encode(&(struct lineage){items, 2});
    for (uint32_t len = 1; len <= b->len; len++) {
        lineage_fini(&decoded);
        ck_assert_int_eq(lineage_decode(slice_of(b->data, len), &decoded), len == b->len || len == b->len - 24 ? 0 : -TC_E_BAD_MESSAGE);
    }
    ck_assert(decoded.n == 2 && decoded.items[0].ino == 7 && decoded.items[0].mode == 0710 && decoded.items[1].gid == STAFF);
    ck_assert_mem_eq(decoded.items[0].acl.p, staff_acl, sizeof(staff_acl));
    b->data[24] = 3; /* the version of the ACL */
    ck_assert_int_eq(lineage_decode(slice_of(b->data, b->len), &decoded), -TC_E_BAD_MESSAGE);
    lineage_fini(&decoded);
    buf_unref(b);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("lineage");
    TCase *tc = tcase_create("all");
    SRunner *r;
    int failed;

    tcase_add_test(tc, unknown_groups);
    tcase_add_test(tc, moves_and_changes);
    tcase_add_test(tc, encoding);
    suite_add_tcase(suite, tc);
    r = srunner_create(suite);
    srunner_run_all(r, CK_ENV);
    failed = srunner_ntests_failed(r);
    srunner_free(r);
    return failed ? 1 : 0;
}
