/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the parsers for sizes, counts, durations and times: what they accept, what they refuse, and that they can read what Tercet prints.
 */
#include <check.h>
#include <string.h>
#include <time.h>

#include "common/base/timestamp.h"
#include "common/base/units.h"

#define GIB (UINT64_C(1) << 30)
#define DAY UINT64_C(86400)

static struct parsed parse_seconds(const char *text)
{
    return parse_duration(text, NS_PER_S);
}

static const struct {
    struct parsed (*parse)(const char *text);
    const char *text;
    uint64_t value;
    bool ambiguous;
} accepted[] = {
    {parse_number, "0", 0, false},
    {parse_number, "007", 7, false},
    {parse_number, "4,112,904", 4112904, false},
    {parse_number, "18446744073709551615", UINT64_MAX, false},
    {parse_count, "10,000", 10000, false},
    {parse_count, "500k", 500000, false},
    {parse_count, "1.5M", 1500000, false},
    {parse_size, "4096", 4096, false},
    {parse_size, "512 B", 512, false},
    {parse_size, "10 bytes", 10, false},
    {parse_size, "1.5T", 1536 * GIB, false},
    {parse_size, ".5g", GIB / 2, false},
    {parse_size, "2Gi", 2 * GIB, false},
    {parse_size, "1.5\xc2\xa0GiB", 3 * GIB / 2, false},
    {parse_size, "200 GB", 200 * GIB, true},
    {parse_size, "1,500G", 1500 * GIB, true},
    {parse_size, "1.500G", 3 * GIB / 2, true},
    {parse_size, "15E", UINT64_C(15) << 60, false},
    {parse_seconds, "0", 0, false},
    {parse_seconds, "7", 7, true},
    {parse_seconds, "1m", 60, false},
    {parse_seconds, "1M", 60, true},
    {parse_seconds, "1 Minute", 60, false},
    {parse_seconds, "2000ms", 2, false},
    {parse_seconds, "1.5h", 5400, false},
    {parse_seconds, "2 days", 2 * DAY, false},
    {parse_seconds, "1d12h", 3 * DAY / 2, false},
    {parse_seconds, "1 day, 2 hours and 5 secs", DAY + 7205, false},
    {parse_seconds, "2W", 14 * DAY, false},
    {parse_seconds, "3 months", 90 * DAY, true},
    {parse_seconds, "1y", 365 * DAY, false},
};

START_TEST(accepts)
{
    struct parsed p = accepted[_i].parse(accepted[_i].text);

    ck_assert_msg(!p.error, "%s: %s", accepted[_i].text, p.error);
    ck_assert_uint_eq(p.value, accepted[_i].value);
    ck_assert_int_eq(p.ambiguous, accepted[_i].ambiguous);
}
END_TEST

static const struct {
    struct parsed (*parse)(const char *text);
    const char *text, *why;
} refused[] = {
    {parse_number, "", "whole number"},     {parse_number, "1k", "whole number"},       {parse_number, "1.0", "whole number"},
    {parse_number, "-1", "negative"},       {parse_number, "0x10", "whole number"},     {parse_number, "18446744073709551616", "too large"},
    {parse_count, "10.000", "needs a unit"}, {parse_count, "2MB", "expected a number"}, {parse_size, "1,5T", "comma"},
    {parse_size, "0,500G", "comma"},        {parse_size, "1000,000", "comma"},          {parse_size, "16E", "too large"},
    {parse_size, "1X", "expected a size"},  {parse_size, "1G 1", "expected a size"},    {parse_size, "0.0001K", "too small"},
    {parse_seconds, "", "expected"},        {parse_seconds, "1h30", "expected"},        {parse_seconds, "7 moons", "expected"},
    {parse_seconds, "1h,", "expected"},     {parse_seconds, "12h1d", "descending"},     {parse_seconds, "1,5h", "comma"},
    {parse_seconds, "600y", "too large"},   {parse_seconds, "1500ms", "whole number of seconds"},
};

START_TEST(refuses)
{
    struct parsed p = refused[_i].parse(refused[_i].text);

    ck_assert_msg(p.error && strstr(p.error, refused[_i].why), "%s: %s", refused[_i].text, p.error ? p.error : "accepted");
}
END_TEST

START_TEST(reads_what_is_printed)
{
    char text[DURATION_TEXT];

    for (uint64_t n = 1; n < UINT64_MAX / 7; n = n * 7 + 1) {
        struct parsed p = parse_size(format_bytes(n, text));

        ck_assert_msg(!p.error && !p.ambiguous && p.value >= n - n / 20 && p.value <= n + n / 20, "%s", text);
    }
    for (uint64_t ms = 0; ms < 400 * DAY * 1000; ms = ms ? ms * 6 : 1) {
        struct parsed p = parse_duration(format_duration(ms, NS_PER_MS, text), NS_PER_MS);

        ck_assert_msg(!p.error && !p.ambiguous && p.value == ms, "%s", text);
    }
    ck_assert_str_eq(format_duration(DAY, NS_PER_S, text), "1 day");
    ck_assert_str_eq(format_duration(3 * DAY / 2, NS_PER_S, text), "36 hours");
    ck_assert_str_eq(format_duration(0, NS_PER_S, text), "0 seconds");
}
END_TEST

/* ---- times ---- */

#define NOW UINT64_C(1798327800) /* 2026-12-26 23:30:00 UTC, which is already the next day in central Europe */

static void set_zone(const char *zone)
{
    ck_assert_int_eq(setenv("TZ", zone, 1), 0);
    tzset();
}

static void in_central_europe(void)
{
    set_zone("CET-1CEST,M3.5.0,M10.5.0/3");
}

static const struct {
    const char *text, *first;
    uint64_t seconds;
    enum time_zone zone;
    bool ambiguous;
} times[] = {
    {"2026-12-18 14:00", "2026-12-18 14:00:00 +0100", 60, ZONE_LOCAL, true},
    {"2026-12-18 14:00", "2026-12-18 15:00:00 +0100", 60, ZONE_UTC, true},
    {"2026-7-1 9:05:07", "2026-07-01 09:05:07 +0200", 1, ZONE_LOCAL, true},
    {"2026-12-18", "2026-12-18 00:00:00 +0100", DAY, ZONE_LOCAL, true},
    {"2026-03-29", "2026-03-29 00:00:00 +0100", DAY - 3600, ZONE_LOCAL, true},
    {"2024-02-29 UTC", "2024-02-29 01:00:00 +0100", DAY, ZONE_LOCAL, false},
    {"18.12.2026", "2026-12-18 00:00:00 +0100", DAY, ZONE_LOCAL, true},
    {"2026-12-26T10:00:00Z", "2026-12-26 11:00:00 +0100", 1, ZONE_LOCAL, false},
    {"2026-12-26T10:00:00.250-05:30", "2026-12-26 16:30:00 +0100", 0, ZONE_LOCAL, false},
    {"20261226T100000+02", "2026-12-26 09:00:00 +0100", 1, ZONE_LOCAL, false},
    {"2026-12-26 10:00:00 CET", "2026-12-26 10:00:00 +0100", 1, ZONE_UTC, false},
    {"2026-12-18_1400", "2026-12-18 15:00:00 +0100", 60, ZONE_LOCAL, true},
    {"00:10", "2026-12-27 00:10:00 +0100", 60, ZONE_LOCAL, true},
    {"00:10", "2026-12-26 01:10:00 +0100", 60, ZONE_UTC, true},
    {"14:00:05 UTC", "2026-12-26 15:00:05 +0100", 1, ZONE_LOCAL, false},
    {"today", "2026-12-27 00:00:00 +0100", DAY, ZONE_UTC, true},
    {"Yesterday", "2026-12-26 00:00:00 +0100", DAY, ZONE_LOCAL, true},
    {"yesterday 14:00", "2026-12-26 14:00:00 +0100", 60, ZONE_UTC, true},
    {"now", "2026-12-27 00:30:00 +0100", 0, ZONE_LOCAL, false},
    {"2h", "2026-12-26 22:30:00 +0100", 0, ZONE_LOCAL, false},
    {"2 hours ago", "2026-12-26 22:30:00 +0100", 0, ZONE_UTC, false},
    {"10", "2026-12-27 00:29:50 +0100", 0, ZONE_LOCAL, true},
    {"@1798327800", "2026-12-27 00:30:00 +0100", 1, ZONE_LOCAL, false},
};

START_TEST(accepts_times)
{
    struct parsed_time p = parse_time(times[_i].text, NOW * NS_PER_S, times[_i].zone);
    char text[TIME_TEXT];

    ck_assert_msg(!p.error, "%s: %s", times[_i].text, p.error);
    ck_assert_str_eq(format_time(p.first, text), times[_i].first);
    ck_assert_uint_eq((p.last + 1 - p.first) / NS_PER_S, times[_i].seconds);
    ck_assert_int_eq(p.ambiguous, times[_i].ambiguous);
}
END_TEST

static const struct {
    const char *text, *why;
} bad_times[] = {
    {"", "expected"},           {"soon", "expected"},           {"2026-02-30", "no such date"},   {"2026-13-01", "no such date"},
    {"2026-02-29", "no such date"}, {"26-12-20", "YYYY-MM-DD"}, {"01/02/2026", "YYYY-MM-DD"},     {"25:00", "no such time"},
    {"10:61", "no such time"},  {"2026-03-29 02:30", "daylight"}, {"1969-12-01", "between"},      {"9999-01-01", "between"},
    {"100y", "between"},        {"2:00 pm", "24-hour"},         {"14:00 EST", "offset"},          {"14:00+25:00", "zone"},
    {"2026-12-180", "expected"}, {"@99999999999999", "between"}, {"todays", "expected"},
};

START_TEST(refuses_times)
{
    struct parsed_time p = parse_time(bad_times[_i].text, NOW * NS_PER_S, ZONE_LOCAL);

    ck_assert_msg(p.error && strstr(p.error, bad_times[_i].why), "%s: %s", bad_times[_i].text, p.error ? p.error : "accepted");
}
END_TEST

/* A printed time means the same in every zone, also in the hour that daylight saving time repeats. */
START_TEST(reads_printed_times)
{
    static const char *const zones[] = {"UTC0", "CET-1CEST,M3.5.0,M10.5.0/3", "NST3:30", "NPT-5:45"};
    char text[TIME_TEXT];

    for (uint64_t at = NOW - 366 * DAY; at < NOW; at += 3001) {
        struct parsed_time p;

        set_zone(zones[_i]);
        (void)format_time(at * NS_PER_S, text);
        set_zone("PST8");
        p = parse_time(text, NOW * NS_PER_S, ZONE_LOCAL);
        if (p.error || p.ambiguous || p.first != at * NS_PER_S)
            ck_abort_msg("%s", text);
    }
    set_zone("UTC0");
    ck_assert_str_eq(format_time_of_day(NOW * NS_PER_S, text), "23:30:00 UTC");
}
END_TEST

static const struct {
    const char *text, *note;
} notes[] = {
    {"6M", "warning: interpreting x=6M as 6 minutes; write 6min for minutes or 6months for months"},
    {"6m", "warning: interpreting x=6m as 6 minutes; write 6min for minutes or 6months for months"},
    {"1.5 m", "warning: interpreting x='1.5 m' as 90 seconds; write 1.5 min for minutes or 1.5 months for months"},
    {"1y6m", "warning: interpreting x=1y6m as 525606 minutes; write 1y6min for minutes or 1y6months for months"},
    {"6months", "interpreting x=6months as 180 days"},
    {"90", "interpreting x=90 as 90 seconds"},
    {"6min", NULL},
    {"1h30m", NULL},
    {"5m30s", NULL},
    {"6000ms", NULL},
    {"0m", NULL},
};

START_TEST(minutes_or_months)
{
    struct parsed p = parse_duration(notes[_i].text, NS_PER_S);
    char note[DURATION_NOTE];

    ck_assert_ptr_null(p.error);
    ck_assert_pstr_eq(duration_note("x=", notes[_i].text, p, NS_PER_S, note), notes[_i].note);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("units");
    TCase *tc = tcase_create("units");
    SRunner *sr;

    tcase_add_checked_fixture(tc, in_central_europe, NULL);
    tcase_add_loop_test(tc, accepts, 0, (int)ARRAY_SIZE(accepted));
    tcase_add_loop_test(tc, refuses, 0, (int)ARRAY_SIZE(refused));
    tcase_add_test(tc, reads_what_is_printed);
    tcase_add_loop_test(tc, accepts_times, 0, (int)ARRAY_SIZE(times));
    tcase_add_loop_test(tc, refuses_times, 0, (int)ARRAY_SIZE(bad_times));
    tcase_add_loop_test(tc, reads_printed_times, 0, 4);
    tcase_add_loop_test(tc, minutes_or_months, 0, (int)ARRAY_SIZE(notes));
    suite_add_tcase(s, tc);
    sr = srunner_create(s);
    srunner_run_all(sr, CK_ENV);
    srunner_free(sr);
    return 0;
}
