/* SPDX-License-Identifier: Apache-2.0 */
/*
 * JSON is UTF-8, and jansson answers NULL for anything else: with json_pack() the whole object is gone then. Names of files,
 * machines, zones and clusters are whatever somebody typed, so they go into a document through here.
 */
#pragma once

#include <string.h>
#include <time.h>

#include <jansson.h>

#include "common/base/text.h"

/* Bytes that are no UTF-8 become "\xNN". Returns: caller owns, or hands on to "s:o". */
static inline json_t *json_any(const char *s, size_t n)
{
    char *text = text_to_utf8(s, n);
    json_t *j = json_string(text);

    ASSERT(j);
    free(text);
    return j;
}

static inline json_t *json_name(const char *s)
{
    return json_any(s, strlen(s));
}

/* @ns since 1970 as "2026-12-26T19:00:00Z". */
static inline json_t *json_time(uint64_t ns)
{
    time_t t = (time_t)(ns / NS_PER_S);
    char text[32];
    struct tm tm;

    return gmtime_r(&t, &tm) && strftime(text, sizeof text, "%Y-%m-%dT%H:%M:%SZ", &tm) ? json_string(text) : json_null();
}
