/* SPDX-License-Identifier: Apache-2.0 */
/* Compares survival.h with a search through all sets of failures, on random placements. */
#include <check.h>

#include "common/wire/survival.h"

enum { ROUNDS = 20000 };

static uint64_t random_state = 1;

static uint32_t below(uint32_t n)
{
    ASSERT(n > 0);
    random_state = random_state * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
    return (uint32_t)(random_state >> 33) % n;
}

static uint32_t random_nodes(struct site sites[SURVIVAL_MEMBERS_MAX], struct domains labels[SURVIVAL_MEMBERS_MAX])
{
    static const char *const zones[] = {"", "a", "b", "c", "d"}, *const hosts[] = {"tcp://x:1", "tcp://x:2", "tcp://y:1"};
    const uint32_t n = 1 + below(SURVIVAL_MEMBERS_MAX), n_zones = 2 + below(4);

    for (uint32_t i = 0; i < n; i++) {
        sites[i].zone = zones[below(n_zones)];
        sites[i].endpoint = hosts[below(ARRAY_SIZE(hosts))];
        sites[i].device = below(3);
    }
    domains_find(sites, n, labels);
    return n;
}

/* Tries every set of nodes whose domains fail. */
static int searched(const struct site *sites, uint32_t n, uint32_t needed, enum domain_level level)
{
    int fatal = (int)n;

    for (uint32_t failed = 0; failed < 1U << n; failed++) {
        uint32_t left = 0;

        for (uint32_t i = 0; i < n; i++) {
            bool lost = false;

            for (uint32_t k = 0; k < n; k++)
                lost = lost || (failed >> k & 1 && (k == i || sites_shared(sites[i], sites[k]) > level));
            left += !lost;
        }
        fatal = left < needed ? MIN(fatal, __builtin_popcount(failed)) : fatal;
    }
    return fatal - 1;
}

static struct survival part_survives(const struct domains *labels, uint32_t mask, uint32_t parity)
{
    struct domains part[SURVIVAL_MEMBERS_MAX];
    uint32_t n = 0;

    for (; mask; mask &= mask - 1)
        part[n++] = labels[__builtin_ctz(mask)];
    return survival_of(part, n, n - parity);
}

START_TEST(agrees_with_a_search)
{
    for (int round = 0; round < ROUNDS / 20; round++) {
        struct site sites[SURVIVAL_MEMBERS_MAX];
        struct domains labels[SURVIVAL_MEMBERS_MAX];
        const uint32_t n = random_nodes(sites, labels), needed = 1 + below(n + 1);

        for (enum domain_level level = 0; level < DOMAIN_LEVELS; level++)
            ck_assert_int_eq(survival_at(labels, n, needed, level), searched(sites, n, needed, level));
    }
}
END_TEST

START_TEST(narrow_stripes_keep_the_promise)
{
    unsigned narrowed = 0;

    for (int round = 0; round < ROUNDS; round++) {
        struct site sites[SURVIVAL_MEMBERS_MAX];
        struct domains labels[SURVIVAL_MEMBERS_MAX];
        const uint32_t all = (1U << random_nodes(sites, labels)) - 1, parity = 1 + below(2), zones = below(parity + 1);
        const struct survival promised = {.zones = zones, .machines = MAX(zones, below(parity + 1)), .disks = parity};
        const uint32_t kept = survival_narrow(labels, all, parity, promised);

        narrowed += kept && kept != all;
        for (uint32_t part = 1; part <= all; part++) {
            const bool safe = (uint32_t)__builtin_popcount(part) > parity && survival_keeps(part_survives(labels, part, parity), promised);

            if (safe ? !kept || (part == all && kept != all) : !(part & ~kept) && (uint32_t)__builtin_popcount(part) > parity)
                ck_abort_msg("round %d: the members %#x are kept, but %#x are %s", round, kept, part, safe ? "safe" : "unsafe");
        }
    }
    ck_assert_uint_gt(narrowed, ROUNDS / 10);
}
END_TEST

START_TEST(best_group_is_spread)
{
    const struct site sites[] = {{"a", "tcp://a:1", 0}, {"a", "tcp://a:2", 0}, {"a", "tcp://a:3", 0}, {"b", "tcp://b:1", 7},
                                 {"b", "tcp://b:2", 7}, {"c", "tcp://c:1", 0}, {"c", "tcp://c:2", 0}, {"b", "tcp://b:3", 0}};
    struct domains labels[ARRAY_SIZE(sites)];

    domains_find(sites, ARRAY_SIZE(sites), labels);
    ck_assert_uint_eq(survival_best(labels, 6, 6, 4).machines, 0);
    ck_assert_uint_eq(survival_best(labels, 7, 6, 4).machines, 1);
    ck_assert_uint_eq(survival_best(labels, 7, 6, 4).disks, 1);
    ck_assert_uint_eq(survival_best(labels, 8, 6, 4).disks, 2);
    ck_assert_uint_eq(survival_best(labels, 5, 3, 1).zones, 1);
    ck_assert_uint_eq(survival_best(labels, 6, 3, 1).zones, 2);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("survival");
    TCase *tc = tcase_create("survival");
    SRunner *runner = srunner_create(suite);
    int failed;

    tcase_set_timeout(tc, 300);
    tcase_add_test(tc, agrees_with_a_search);
    tcase_add_test(tc, narrow_stripes_keep_the_promise);
    tcase_add_test(tc, best_group_is_spread);
    suite_add_tcase(suite, tc);
    srunner_run_all(runner, CK_ENV);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed != 0;
}
