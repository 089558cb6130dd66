/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes the gateway's parsers for the Range, If-Match, If-None-Match, If-Modified-Since and If-Unmodified-Since headers, which are the
 * lines of the input. The same lines also go through the checks for the Host header and for cross-site requests.
 */
#include <string.h>

#include "fuzz/fuzz.h"
#include "gateway/http/conditions.h"

#define ETAG "\"2a-17f3-400\""

static void check_range(const char *header, uint64_t size)
{
    uint64_t from = UINT64_MAX, len = UINT64_MAX;

    if (range_parse(header, size, &from, &len) == RANGE_PART)
        ASSERT(len > 0 && from < size && len <= size - from);
    else
        ASSERT(from == UINT64_MAX && len == UINT64_MAX);
}

static void check_conditions(char *const line[5])
{
    const struct conditions c = {.match = line[1], .none_match = line[2], .modified_since = line[3], .unmodified_since = line[4]};
    uint64_t mtime = UINT64_C(784111777) * NS_PER_S;

    ASSERT(conditions_check(&c, ETAG, mtime, false) != NOT_MODIFIED);
    (void)conditions_check(&c, ETAG, mtime, true);
    if (line[1])
        ASSERT(conditions_check(&c, NULL, 0, true) == FAILED); /* what is not there matches nothing */
    if (line[2] && etag_in(line[2], ETAG, false))
        ASSERT(etag_in(line[2], ETAG, true));
}

static void check_date(const char *text)
{
    int64_t s = http_date_parse(text);
    char out[HTTP_DATE_SIZE];

    if (s < 0 || s > INT64_C(253402300799)) /* the year 9999 */
        return;
    http_date((uint64_t)s * NS_PER_S, out);
    if ((uint64_t)s < UINT64_MAX / NS_PER_S)
        ASSERT(http_date_parse(out) == s);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text = tc_malloc(size + 1), *rest = text, *line[5];

    if (size)
        memcpy(text, data, size);
    text[size] = '\0';
    for (size_t i = 0; i < ARRAY_SIZE(line); i++)
        line[i] = strsep(&rest, "\n");
    for (uint64_t n = 0; n < 5; n++)
        check_range(line[0], n * n * n * 250);
    check_range(line[0], UINT64_MAX / 2);
    check_conditions(line);
    check_date(line[0]);
    (void)host_is_local(line[0]);
    (void)host_in(line[1], line[0]);
    (void)from_other_site(line[0], line[1], line[2]);
    free(text);
    return 0;
}

size_t fuzz_seed(uint64_t n, uint8_t *buf, size_t cap)
{
    static const char *const texts[] = {
        "bytes=0-99\n" ETAG "\n*\nSun, 06 Nov 1994 08:49:37 GMT\nSun, 06 Nov 1994 08:49:37 GMT",
        "bytes=-5\nW/" ETAG ", \"b\"\n\"x\",, " ETAG,
        "bytes=18446744073709551615-\n\"",
        "bytes=5-4,7-\n*",
        "Fri, 31 Dec 9999 23:59:59 GMT",
        "[::1]:7480\nhttp://[::1]:7480\nsame-origin",
        "localhost\nnull\nnone",
    };

    return n < ARRAY_SIZE(texts) ? fuzz_text(texts[n], buf, cap) : 0;
}
