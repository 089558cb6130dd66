/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Parses numbers, sizes and durations as users type them, and formats them for people. Commands, configuration files and mount options all
 * use these functions. A parser prints nothing: it returns the reason for a refusal, and flags a value that the user may have meant
 * differently.
 */
#pragma once

#include "common/base/base.h"

struct parsed {
    uint64_t value;
    const char *error; /* why the text was refused, as a static string; NULL if it was accepted */
    bool ambiguous;    /* the user may have meant something else, and should be told how it was understood */
};

/* A whole number, optionally with thousands separators: 10000 or 10,000. */
struct parsed parse_number(const char *text);
/* A number of things, which may also have a decimal suffix: 500k, 1.5M, 2G. */
struct parsed parse_count(const char *text);
/* A size in bytes: 4096, 512M, 1.5T, "200 GB", "1.5 GiB". Every unit is a power of 1024. */
struct parsed parse_size(const char *text);
/*
 * A duration: 90s, 1.5h, 1d12h, "2 days", 1y. The value counts units of @unit_ns, and so does a bare number, which is reported as
 * ambiguous. A month has 30 days and a year 365; "M" means minutes, like "m". Tell the user with duration_note().
 */
struct parsed parse_duration(const char *text, uint64_t unit_ns);
/*
 * The option wait= of mounts and of the library, in milliseconds; it is "forever" (UINT64_MAX), "fail" (one second), or a duration from 1s
 * to 1d. The error is a phrase to follow "expected".
 */
struct parsed parse_wait_ms(const char *text);

#define DURATION_NOTE 320
/*
 * `tercet mirror --keep` takes 6M as months, and everything else as minutes. If the valid duration @text has an "m" or "M" that could mean
 * either, this returns @out with the advice to write "6min" or "6months". Otherwise it returns NULL.
 */
const char *duration_advice(const char *text, char out[DURATION_NOTE]);
/*
 * Returns @out with a line that says how @text was understood as @p, or NULL if that is obvious. The line is a warning if there is such
 * advice. It shows @text after @prefix, such as "wait=".
 */
const char *duration_note(const char *prefix, const char *text, struct parsed p, uint64_t unit_ns, char out[DURATION_NOTE]);

/* Each of these returns @out. The parsers above accept what they print. */
const char *format_bytes(uint64_t bytes, char out[16]); /* "1.5 GiB" */
const char *format_count(uint64_t n, char out[32]);     /* "4,112,904" */
#define DURATION_TEXT 48
const char *format_duration(uint64_t value, uint64_t unit_ns, char out[DURATION_TEXT]); /* "36 hours", in the largest exact unit */
/* The suffix of a regular plural: printf("%u file%s", n, plural(n)). */
static inline const char *plural(uint64_t n)
{
    return n == 1 ? "" : "s";
}
