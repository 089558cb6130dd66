/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Makes JSON values from arbitrary bytes and from timestamps. JSON strings must be UTF-8, and jansson returns NULL for anything else, which
 * makes json_pack() lose the whole object. The names of files, hosts, zones and clusters can contain any bytes, so they must enter a
 * document through these functions. The two readers at the end are for documents that have no field table (common/status/table.h).
 */
#pragma once

#include <string.h>
#include <time.h>

#include <jansson.h>

#include "common/base/text.h"

/* Returns a JSON string in which invalid UTF-8 bytes have become "\xNN". The caller owns it, and may pass it to "s:o". */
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

/* Formats @ns, in nanoseconds since 1970, as "2026-12-26T19:00:00Z". */
static inline json_t *json_time(uint64_t ns)
{
    time_t t = (time_t)(ns / NS_PER_S);
    char text[32];
    struct tm tm;

    return gmtime_r(&t, &tm) && strftime(text, sizeof text, "%Y-%m-%dT%H:%M:%SZ", &tm) ? json_string(text) : json_null();
}

/* These return the value of @key in @o, or @otherwise if it is absent or has another type. @o may be NULL. */
static inline uint64_t json_u64(const json_t *o, const char *key, uint64_t otherwise)
{
    const json_t *v = json_object_get(o, key);

    return json_is_integer(v) && json_integer_value(v) >= 0 ? (uint64_t)json_integer_value(v) : otherwise;
}

static inline const char *json_text(const json_t *o, const char *key, const char *otherwise)
{
    const json_t *v = json_object_get(o, key);

    return json_is_string(v) ? json_string_value(v) : otherwise;
}
