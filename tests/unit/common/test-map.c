/* SPDX-License-Identifier: Apache-2.0 */
/* Tests the encoding of the cluster map as a message, which must list each replica set exactly once, however many there are. */
#include <check.h>
#include <string.h>

#include "common/wire/map.h"

enum { GROUPS = 32768 };

static const struct replication usual = {3, 2, 2};

static struct map *map_with_sets(uint32_t sets)
{
    struct map *m = map_new();

    *m = (struct map){.epoch = 1, .n = 3, .w = 2, .r = 2, .pg_count = GROUPS, .pgs = tc_calloc(GROUPS, sizeof(*m->pgs))};
    for (uint32_t i = 0; i < GROUPS; i++) {
        uint32_t k = i % sets;

        m->pgs[i] = (struct map_pg){.epoch = i + 1, .n = 3, .voters = {1 + k % 32, 33 + k / 32 % 32, 65 + k / 1024},
                                    .quorums = usual, .next_quorums = usual};
    }
    return m;
}

static void check_round_trip(const struct map *m, uint32_t sets)
{
    struct map *copy = map_new();
    struct wire_arena a = {0};
    struct cluster_map msg;
    uint32_t equal = 0;

    map_to_msg(m, &a, &msg);
    ck_assert_uint_eq(msg.sets.n, sets);
    ck_assert_int_eq(map_apply(copy, &msg), 0);
    for (uint32_t i = 0; i < GROUPS; i++) {
        const struct map_pg *x = &m->pgs[i], *y = &copy->pgs[i];

        equal += x->epoch == y->epoch && x->n == y->n && x->n_next == y->n_next && !memcmp(x->voters, y->voters, sizeof(x->voters)) &&
                 !memcmp(x->next, y->next, sizeof(x->next)) && replication_equal(x->quorums, y->quorums) &&
                 replication_equal(x->next_quorums, y->next_quorums);
    }
    ck_assert_uint_eq(equal, GROUPS);
    wire_arena_fini(&a);
    map_free(copy);
}

START_TEST(sets_are_listed_once)
{
    struct map *m = map_with_sets(1000);

    check_round_trip(m, 1000);
    m->pgs[0].quorums = (struct replication){3, 3, 1};
    for (uint32_t i = 1000; i <= 4000; i += 1000) { /* These have the replicas of the first group too. */
        m->pgs[i].n_next = 3;
        memcpy(m->pgs[i].next, (uint64_t[]){1, 33, i == 1000 ? 66 : 67}, 3 * sizeof(uint64_t));
    }
    m->pgs[4000].next_quorums = (struct replication){3, 3, 1};
    check_round_trip(m, 1004);
    map_free(m);
}
END_TEST

START_TEST(every_group_has_its_own_set)
{
    struct map *m = map_with_sets(GROUPS);

    check_round_trip(m, GROUPS);
    map_free(m);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("map");
    TCase *c = tcase_create("map");
    SRunner *r;

    tcase_set_timeout(c, 60);
    tcase_add_test(c, sets_are_listed_once);
    tcase_add_test(c, every_group_has_its_own_set);
    suite_add_tcase(s, c);
    r = srunner_create(s);
    srunner_run_all(r, CK_ENV);
    srunner_free(r);
    return 0;
}
