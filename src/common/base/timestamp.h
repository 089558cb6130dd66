/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Parses points in time as users type them, whether absolute or relative ("2 hours ago"), and formats them in the local time zone. Times
 * are in nanoseconds since the epoch.
 */
#pragma once

#include "common/base/base.h"

/* A typed time stands for a period: a date for the whole day, 14:00 for that minute. */
struct parsed_time {
    uint64_t first, last;
    const char *error; /* why the text was refused, as a static string; NULL if it was accepted */
    bool ambiguous;    /* it had no zone or no unit, so the user should be told how it was understood */
};

/* The zone of a date or a time of day that names none. "today" and "yesterday" always follow the local calendar. */
enum time_zone { ZONE_LOCAL, ZONE_UTC };

/*
 * Accepts "2026-12-18 14:00", 2026-12-18, 18.12.2026, 14:00:05 and ISO 8601, each with an optional zone (Z, UTC, +01:00, +0100, or the
 * abbreviation of the local zone); now, today, yesterday and "yesterday 14:00"; a duration, as in 2h or "2 hours ago"; and @SECONDS since
 * the epoch.
 */
struct parsed_time parse_time(const char *text, uint64_t now, enum time_zone zone);

/* Local time with its zone: "2026-12-18 14:00:05 +0100" or "2026-12-18 13:00:05 UTC". Zero is "never". Returns @out. */
#define TIME_TEXT 32
const char *format_time(uint64_t ns, char out[TIME_TEXT]);
/* The same without the date, for output that is refreshed every second. */
const char *format_time_of_day(uint64_t ns, char out[TIME_TEXT]);
