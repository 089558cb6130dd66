/* SPDX-License-Identifier: Apache-2.0 */
/* Tests histograms and their quantiles, the text in which a client reports its counters, and the summary line that daemons log. */
#include <check.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/error.h"
#include "common/base/stats.h"

START_TEST(histogram)
{
    struct stats_hist h = {0}, twice;

    ck_assert_uint_eq(stats_quantile(&h, 500), 0);
    for (unsigned i = 0; i < STATS_BUCKETS; i++) {
        ck_assert(i == 0 || stats_bounds[i] > stats_bounds[i - 1]);
        stats_add(&h, stats_bounds[i]);
        ck_assert_uint_eq(h.n[i], 1);
        stats_add(&h, stats_bounds[i] + 1);
        ck_assert_uint_eq(h.n[i + 1], 1);
        h.n[i + 1] = 0;
    }
    ck_assert_uint_eq(stats_count(&h), STATS_BUCKETS);
    twice = h;
    stats_merge(&twice, &h, sizeof h);
    ck_assert_uint_eq(stats_count(&twice), 2ul * STATS_BUCKETS);
    stats_subtract(&twice, &h, sizeof h);
    ck_assert_mem_eq(&twice, &h, sizeof h);
    stats_subtract(&h, &twice, sizeof h);
    stats_subtract(&h, &twice, sizeof h); /* never below 0 */
    ck_assert_uint_eq(stats_count(&h), 0);
}
END_TEST

START_TEST(quantile)
{
    struct stats_hist h = {0};

    for (unsigned i = 0; i < 99; i++)
        stats_add(&h, 700 * NS_PER_US); /* in (500 us, 1 ms] */
    stats_add(&h, 60 * NS_PER_S);
    ck_assert_uint_ge(stats_quantile(&h, 500), 700 * NS_PER_US);
    ck_assert_uint_le(stats_quantile(&h, 500), 800 * NS_PER_US);
    ck_assert_uint_eq(stats_quantile(&h, 990), NS_PER_MS);
    ck_assert_uint_eq(stats_quantile(&h, 1000), 10 * NS_PER_S); /* more is not known */
}
END_TEST

static void fill(struct mount_stats *s, struct mount_now *now, uint64_t seed)
{
    uint64_t *v = (uint64_t *)s;

    for (size_t i = 0; i < sizeof *s / sizeof *v; i++) {
        seed = seed * UINT64_C(6364136223846793005) + 1442695040888963407;
        v[i] = seed >> (seed >> 58);
    }
    *now = (struct mount_now){.at = UINT64_MAX, .dirty_bytes = 1};
}

START_TEST(told)
{
    struct mount_stats s, back;
    struct mount_now now, now_back;
    char *text;

    for (uint64_t seed = 0; seed < 50; seed++) {
        fill(&s, &now, seed);
        if (seed == 0)
            s = (struct mount_stats){0};
        text = stats_encode(&s, &now);
        ck_assert_uint_le(strlen(text), STATS_TEXT_MAX);
        ck_assert_int_eq(stats_decode(text, strlen(text), &back, &now_back), 0);
        ck_assert_mem_eq(&s, &back, sizeof s);
        ck_assert_mem_eq(&now, &now_back, sizeof now);
        free(text);
    }
}
END_TEST

START_TEST(told_otherwise)
{
    static const char *const bad[] = {"A", "AB!", "\"", "ggggggggggggggggggggA", "Bg", "AB\xff"};
    struct mount_stats s = {.ops = {5}}, same = s;
    struct mount_now now = {0};
    char *longest = malloc(STATS_TEXT_MAX + 2);

    for (size_t i = 0; i < ARRAY_SIZE(bad); i++)
        ck_assert_int_eq(stats_decode(bad[i], strlen(bad[i]), &s, &now), -TC_E_BAD_MESSAGE);
    memset(longest, 'A', STATS_TEXT_MAX + 2);
    ck_assert_int_eq(stats_decode(longest, STATS_TEXT_MAX + 2, &s, &now), -TC_E_BAD_MESSAGE);
    ck_assert_mem_eq(&s, &same, sizeof s);
    free(longest);
    /* a tag of a later version between two that are known: 0 is 3, 63 is 4, 64 is 1 */
    ck_assert_int_eq(stats_decode("AD/BEBB", 7, &s, &now), 0);
    ck_assert_uint_eq(s.ops[0], 3);
    ck_assert_uint_eq(s.errors[0], 1);
}
END_TEST

START_TEST(summary)
{
    struct summary s = {0};
    struct summary_values v = {.ops = 10, .read_bytes = 3 << 20};
    char text[SUMMARY_TEXT_MAX];

    ck_assert(!summary_due(&s, NS_PER_S));
    ck_assert(!summary_due(&s, 300 * NS_PER_S));
    ck_assert(summary_due(&s, 301 * NS_PER_S));
    ck_assert(!summary_due(&s, 302 * NS_PER_S));
    stats_add(&v.seconds, 50 * NS_PER_US);
    ck_assert(summary_text(&s, &v, text));
    ck_assert_str_eq(text, "ops=10 errors=0 p50_us=25 p99_us=49 read_mib=3 written_mib=0");
    ck_assert(!summary_text(&s, &v, text)); /* nothing new */
    v.ops++;
    ck_assert(summary_text(&s, &v, text));
    ck_assert_str_eq(text, "ops=1 errors=0 p50_us=0 p99_us=0 read_mib=0 written_mib=0");
}
END_TEST

int main(void)
{
    Suite *s = suite_create("stats");
    TCase *t = tcase_create("stats");
    SRunner *r;

    tcase_add_test(t, histogram);
    tcase_add_test(t, quantile);
    tcase_add_test(t, told);
    tcase_add_test(t, told_otherwise);
    tcase_add_test(t, summary);
    suite_add_tcase(s, t);
    r = srunner_create(s);
    srunner_run_all(r, CK_ENV);
    srunner_free(r);
    return 0;
}
