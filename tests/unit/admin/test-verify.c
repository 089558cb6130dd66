/* SPDX-License-Identifier: Apache-2.0 */
/* Tests that `tercet damaged` judges a block from its replicas as a reader does (PROTOCOL 4.9 and 4.13). */
#include <check.h>

#include "admin/inspect/damaged.h"

/* A replica has version 1 intact (o) or corrupt (c), version 2 corrupt (C) or an unknown block (?), or is silent (-) or replaced (R). */
static const struct {
    const char *replicas;
    bool clean;
    const char *verdict;
} cases[] = {
    {"ooo", false, "readable"},    {"occ", false, "readable"}, {"ccc", true, "lost"},        {"cc-", true, "unavailable"},
    {"oc-", false, "readable"},    {"oo?", false, "readable"}, {"o??", false, "unconfirmed"}, {"o??", true, "readable"},
    {"o?-", false, "unavailable"}, {"???", true, "lost"},      {"ooC", false, "readable"},   {"oCC", true, "lost"},
    {"oC-", true, "unavailable"},  {"oC?", true, "lost"},      {"cR-", true, "unavailable"}, {"ccR", true, "lost"},
    {"o?R", false, "unconfirmed"}, {"c??", false, "lost"},     {"oC?", false, "lost"},       {"_??", false, "hole"}, /* _ is absent */
    /* A fourth letter says that the intact blocks are stubs, whose stripe is lost, unavailable or degraded. */
    {"oool", true, "stripe lost"}, {"oo-l", true, "unavailable"}, {"ooou", true, "unavailable"}, {"oood", true, "readable"},
};

static void on_unreadable(void *arg, uint64_t offset, enum block_fate fate, uint64_t ino)
{
    static const char *const names[] = {
        [FATE_UNAVAILABLE] = "unavailable", [FATE_LOST] = "lost", [FATE_UNCONFIRMED] = "unconfirmed", [FATE_UNCONFIRMED_HOLE] = "hole",
        [FATE_STRIPE_LOST] = "stripe lost"};

    ck_assert_uint_eq(ino, 7);
    ck_assert_uint_eq(offset, 0);
    *(const char **)arg = names[fate];
}

START_TEST(agrees_with_readers)
{
    const struct data_file file = data_file_of(7, BLOCK_SIZE);
    const struct map_pg pg = {.n = 3, .quorums = {.w = 2, .r = 2}};
    struct verify *v = tc_calloc(1, sizeof *v);
    const char stripe = cases[_i].replicas[3];
    struct chunk_stubs stubs = {.health = {STRIPE_IS_INTACT}};
    struct chunk_replicas k = {.layer = v->c.file.layers, .p = &pg, .n = 3, .stubs = &stubs};
    const char *verdict = "readable";
    const uint8_t sum[8] = {0};
    struct map_store stores[3];
    struct version_run runs[3];
    struct read_result results[3];

    if (stripe)
        stubs.health[0] = stripe == 'l' ? STRIPE_IS_LOST : stripe == 'u' ? STRIPE_IS_UNAVAILABLE : STRIPE_IS_DEGRADED;
    verify_init(v, &file);
    v->c.data = false;
    v->c.arg = (void *)&verdict;
    v->unreadable = on_unreadable;
    v->clean[0] = cases[_i].clean;
    for (unsigned i = 0; i < k.n; i++) {
        char is = cases[_i].replicas[i];

        stores[i] = (struct map_store){.node = i + 1, .state = is == 'R' ? STORE_REPLACED : STORE_UP};
        runs[i] = (struct version_run){.count = 1, .kind = is == 'o' ? RUN_DATA : RUN_UNKNOWN, .vepoch = is == '?' ? 0 : is == 'C' ? 2 : 1};
        if (is == '_')
            runs[i] = (struct version_run){.count = 1, .kind = RUN_NONE};
        results[i] = (struct read_result){.runs = {&runs[i], 1}, .sums = {sum, sizeof sum}};
        k.stores[i] = &stores[i];
        k.versions[i] = (struct replica_version){.status = is == '-' || is == 'R' ? -TC_E_UNREACHABLE : 0, .res.items = {&results[i], 1}};
    }
    v->c.chunk(&v->c, &k);
    v->c.chunk_end(&v->c);
    ck_assert_str_eq(verdict, cases[_i].verdict);
    status_pool_fini(&v->c.pool);
    free(v);
}
END_TEST

START_TEST(a_large_file_hides_no_others)
{
    struct chunk_id chunks[] = {{2, 0}, {2, 1}, {2, 2}, {2, 3}, {2, 4}, {2, 5}, {3, 7}, {4, 0}, {4, 9}};

    ck_assert_uint_eq(damaged_chunks_limit(chunks, ARRAY_SIZE(chunks), 9), 9);
    ck_assert_uint_eq(damaged_chunks_limit(chunks, ARRAY_SIZE(chunks), 6), 6);
    ck_assert(chunks[2].index == 2 && chunks[3].ino == 3 && chunks[5].index == 9);
    ck_assert_uint_eq(damaged_chunks_limit(chunks, 6, 2), 2);
    ck_assert(chunks[0].ino == 2 && chunks[1].ino == 3);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("verify");
    TCase *all = tcase_create("all");
    SRunner *runner = srunner_create(suite);

    tcase_add_loop_test(all, agrees_with_readers, 0, (int)ARRAY_SIZE(cases));
    tcase_add_test(all, a_large_file_hides_no_others);
    suite_add_tcase(suite, all);
    srunner_run_all(runner, CK_ENV);
    srunner_free(runner);
    return 0;
}
