/* SPDX-License-Identifier: Apache-2.0 */
/* Tests the gateway's parsers for HTTP requests: paths, ranges, entity tags, preconditions, dates and host names. */
#include <check.h>
#include <stdlib.h>
#include <string.h>

#include "gateway/http/conditions.h"
#include "gateway/http/destination.h"
#include "gateway/http/listen.h"
#include "gateway/http/types.h"
#include "users/path.h"

START_TEST(paths)
{
    static const struct {
        const char *raw, *text, *href; /* text NULL: refused */
        bool dir;
    } rows[] = {
        {"", "/", "/files/", true},
        {"/", "/", "/files/", true},
        {"//a//b", "/a/b", "/files/a/b", false},
        {"/a/b/", "/a/b", "/files/a/b/", true},
        {"/a%20b+c", "/a b+c", "/files/a%20b%2Bc", false},
        {"/100%25", "/100%", "/files/100%25", false},
        {"/%2523", "/%23", "/files/%2523", false}, /* decoded once */
        {"/%ff%C3%bc", "/\xff\xc3\xbc", "/files/%FF%C3%BC", false},
        {"/...", "/...", "/files/...", false},
        {"/a/../b", NULL, NULL, false},
        {"/%2e", NULL, NULL, false},
        {"/a%2Fb", NULL, NULL, false},
        {"/a%00", NULL, NULL, false},
        {"/50%", NULL, NULL, false},
        {"/%2", NULL, NULL, false},
        {"/%g0", NULL, NULL, false},
    };

    for (size_t i = 0; i < ARRAY_SIZE(rows); i++) {
        const char *why = NULL;
        struct path p;
        char *text, *href;
        bool good = path_parse(rows[i].raw, &p, &why);

        ck_assert_msg(good == (rows[i].text != NULL), "%s", rows[i].raw);
        if (!good) {
            ck_assert_ptr_nonnull(why);
            continue;
        }
        text = path_text(&p);
        href = path_href(&p, NULL, p.dir);
        ck_assert_str_eq(text, rows[i].text);
        ck_assert_str_eq(href, rows[i].href);
        ck_assert_int_eq(p.dir, rows[i].dir);
        free(text);
        free(href);
        path_fini(&p);
    }
}
END_TEST

START_TEST(long_names)
{
    char raw[3 * (PATH_NAME_MAX + 1) + 2] = "/";
    const char *why;
    struct path p;

    for (int i = 0; i < PATH_NAME_MAX; i++)
        strcat(raw, "%41");
    ck_assert(path_parse(raw, &p, &why));
    ck_assert_uint_eq(strlen(p.names[0]), PATH_NAME_MAX);
    path_fini(&p);
    strcat(raw, "A");
    ck_assert(!path_parse(raw, &p, &why));
}
END_TEST

START_TEST(ranges)
{
    static const struct {
        const char *header;
        uint64_t size;
        enum range is;
        uint64_t from, len;
    } rows[] = {
        {NULL, 100, RANGE_ALL, 0, 0},
        {"bytes=0-0", 100, RANGE_PART, 0, 1},
        {"bytes=10-", 100, RANGE_PART, 10, 90},
        {"bytes=10-19", 100, RANGE_PART, 10, 10},
        {"bytes=10-1000", 100, RANGE_PART, 10, 90},
        {"bytes=0-18446744073709551614", 100, RANGE_ALL, 0, 0},
        {"bytes=-5", 100, RANGE_PART, 95, 5},
        {"bytes=-500", 100, RANGE_PART, 0, 100},
        {"bytes=-0", 100, RANGE_NONE, 0, 0},
        {"bytes=100-", 100, RANGE_NONE, 0, 0},
        {"bytes=0-", 0, RANGE_NONE, 0, 0},
        {"bytes=-1", 0, RANGE_ALL, 0, 0},
        {"bytes=9-5", 100, RANGE_ALL, 0, 0},
        {"bytes=-", 100, RANGE_ALL, 0, 0},
        {"bytes=", 100, RANGE_ALL, 0, 0},
        {"bytes=1-2,4-5", 100, RANGE_ALL, 0, 0},
        {"bytes=1-2x", 100, RANGE_ALL, 0, 0},
        {"lines=1-2", 100, RANGE_ALL, 0, 0},
    };

    for (size_t i = 0; i < ARRAY_SIZE(rows); i++) {
        uint64_t from = 0, len = 0;

        ck_assert_msg(range_parse(rows[i].header, rows[i].size, &from, &len) == rows[i].is, "%s", rows[i].header);
        ck_assert_uint_eq(from, rows[i].from);
        ck_assert_uint_eq(len, rows[i].len);
    }
}
END_TEST

START_TEST(tags)
{
    ck_assert(etag_in("\"a\"", "\"a\"", false));
    ck_assert(etag_in("\"b\", \"a\"", "\"a\"", false));
    ck_assert(etag_in("*", "\"a\"", false));
    ck_assert(etag_in("W/\"a\"", "\"a\"", true));
    ck_assert(!etag_in("W/\"a\"", "\"a\"", false));
    ck_assert(!etag_in("\"ab\", \"b", "\"a\"", true));
    ck_assert(!etag_in("", "\"a\"", true));
    ck_assert(!etag_in("\"*\"", "\"a\"", true));
}
END_TEST

START_TEST(conditions)
{
    static const char now[] = "Sun, 06 Nov 1994 08:49:37 GMT", before[] = "Sun, 06 Nov 1994 08:49:36 GMT";
    static const struct {
        struct conditions c;
        bool exists;
        enum verdict read, change;
    } rows[] = {
        {{0}, true, GO_ON, GO_ON},
        {{.match = "\"a\""}, true, GO_ON, GO_ON},
        {{.match = "W/\"a\""}, true, FAILED, FAILED},
        {{.match = "*"}, false, FAILED, FAILED},
        {{.match = "\"b\"", .unmodified_since = now}, true, FAILED, FAILED},
        {{.match = "\"a\"", .unmodified_since = before}, true, GO_ON, GO_ON}, /* the tag wins */
        {{.none_match = "*"}, false, GO_ON, GO_ON},
        {{.none_match = "W/\"a\""}, true, NOT_MODIFIED, FAILED},
        {{.none_match = "\"b\"", .modified_since = now}, true, GO_ON, GO_ON},
        {{.modified_since = now}, true, NOT_MODIFIED, GO_ON},
        {{.modified_since = before}, true, GO_ON, GO_ON},
        {{.unmodified_since = now}, true, GO_ON, GO_ON},
        {{.unmodified_since = before}, true, FAILED, FAILED},
        {{.unmodified_since = "yesterday", .modified_since = "today"}, true, GO_ON, GO_ON},
    };

    for (size_t i = 0; i < ARRAY_SIZE(rows); i++) {
        const char *etag = rows[i].exists ? "\"a\"" : NULL;

        ck_assert_msg(conditions_check(&rows[i].c, etag, UINT64_C(784111777) * NS_PER_S + 5, true) == rows[i].read, "read %zu", i);
        ck_assert_msg(conditions_check(&rows[i].c, etag, UINT64_C(784111777) * NS_PER_S + 5, false) == rows[i].change, "change %zu", i);
    }
}
END_TEST

START_TEST(destinations)
{
    static const struct {
        const char *text, *host;
        enum destination is;
        const char *path;
    } rows[] = {
        {"/files/a%20b", NULL, DESTINATION_GOOD, "/a b"},
        {"/files", NULL, DESTINATION_GOOD, "/"},
        {"http://h:7480/files/a", "h:7480", DESTINATION_GOOD, "/a"},
        {"HTTP://H/files/a", "h:80", DESTINATION_GOOD, "/a"},
        {"http://h:80/files/a", "h", DESTINATION_GOOD, "/a"},
        {"https://h/files/a", "h:443", DESTINATION_GOOD, "/a"},
        {"http://[::1]:7480/files/a", "127.0.0.1:7480", DESTINATION_GOOD, "/a"},
        {"http://h:7481/files/a", "h:7480", DESTINATION_ELSEWHERE, NULL},
        {"http://h/files/a", "h:7480", DESTINATION_ELSEWHERE, NULL},
        {"http://h.example/files/a", "h", DESTINATION_ELSEWHERE, NULL},
        {"http://u@h/files/a", "h", DESTINATION_ELSEWHERE, NULL},
        {"http://h/files/a", NULL, DESTINATION_ELSEWHERE, NULL},
        {"http://h", "h", DESTINATION_BAD, NULL},
        {"//h/files/a", "h", DESTINATION_BAD, NULL},
        {"ftp://h/files/a", "h", DESTINATION_BAD, NULL},
        {"/filesystem/a", NULL, DESTINATION_BAD, NULL},
        {"/files/a?b", NULL, DESTINATION_BAD, NULL},
        {"/files/a#b", NULL, DESTINATION_BAD, NULL},
        {"/files/../b", NULL, DESTINATION_BAD, NULL},
        {"", NULL, DESTINATION_BAD, NULL},
    };

    for (size_t i = 0; i < ARRAY_SIZE(rows); i++) {
        const char *why = NULL;
        struct path p;
        char *text;

        ck_assert_msg(destination_parse(rows[i].text, rows[i].host, &p, &why) == rows[i].is, "%s", rows[i].text);
        if (rows[i].is != DESTINATION_GOOD) {
            ck_assert_ptr_nonnull(why);
            continue;
        }
        text = path_text(&p);
        ck_assert_str_eq(text, rows[i].path);
        free(text);
        path_fini(&p);
    }
}
END_TEST

START_TEST(above)
{
    static const struct {
        const char *a, *b;
        bool is;
    } rows[] = {{"/a", "/a/b/c", true}, {"/", "/a", true}, {"/a", "/a", false}, {"/a/b", "/a", false}, {"/a", "/ab/c", false}};

    for (size_t i = 0; i < ARRAY_SIZE(rows); i++) {
        struct path a, b;
        const char *why;

        ck_assert(path_parse(rows[i].a, &a, &why) && path_parse(rows[i].b, &b, &why));
        ck_assert_msg(path_is_above(&a, &b) == rows[i].is, "%s %s", rows[i].a, rows[i].b);
        path_fini(&a);
        path_fini(&b);
    }
}
END_TEST

START_TEST(dates)
{
    char text[HTTP_DATE_SIZE];

    http_date(UINT64_C(784111777) * NS_PER_S + 5, text);
    ck_assert_str_eq(text, "Sun, 06 Nov 1994 08:49:37 GMT");
    ck_assert_int_eq(http_date_parse(text), 784111777);
    ck_assert_int_eq(http_date_parse("Sunday, 06-Nov-94 08:49:37 GMT"), 784111777);
    ck_assert_int_eq(http_date_parse("Sun Nov  6 08:49:37 1994"), 784111777);
    ck_assert_int_eq(http_date_parse("Wed, 31 Dec 1969 23:59:59 GMT"), 0);
    ck_assert_int_eq(http_date_parse("yesterday"), -1);
}
END_TEST

START_TEST(hosts)
{
    static const char *const good[] = {"localhost", "LOCALHOST:7480", "127.0.0.1", "10.1.2.3:80", "[::1]", "[::1]:7480"};
    static const char *const bad[] = {"", ":80", "evil.example", "localhost.evil.example", "127.0.0.1.evil.example", "127.0.0.1:80x",
                                      "[::1", "[::1]x", "[evil]", "localhost:80:80", "::1"};

    for (size_t i = 0; i < ARRAY_SIZE(good); i++)
        ck_assert_msg(host_is_local(good[i]), "%s", good[i]);
    for (size_t i = 0; i < ARRAY_SIZE(bad); i++)
        ck_assert_msg(!host_is_local(bad[i]), "%s", bad[i]);
    for (const char *const *host = (const char *const[]){"nas", "NAS:7480", "nas.", "files.example:443", NULL}; *host; host++)
        ck_assert_msg(host_in(" nas,files.example , x", *host), "%s", *host);
    for (const char *const *host = (const char *const[]){"", ":80", "na", "nas2", "nas.evil.example", "example", "[::1]", NULL}; *host; host++)
        ck_assert_msg(!host_in("nas, files.example,,", *host), "%s", *host);
    ck_assert(!host_in(NULL, "nas"));
    ck_assert(!from_other_site("localhost:1", NULL, NULL));
    ck_assert(!from_other_site("localhost:1", "http://localhost:1", "same-origin"));
    ck_assert(!from_other_site("localhost:1", NULL, "none"));
    ck_assert(from_other_site("localhost:1", "http://localhost:2", NULL));
    ck_assert(from_other_site("localhost:1", "null", NULL));
    ck_assert(from_other_site("localhost:1", NULL, "same-site"));
    ck_assert(from_other_site(NULL, "http://localhost:1", NULL));
}
END_TEST

START_TEST(listening)
{
    static const struct {
        const char *text;
        bool good, local;
    } rows[] = {
        {"127.0.0.1:7480", true, true},  {"localhost:1", true, true},   {"127.9.9.9:65535", true, true}, {"[::1]:80", true, true},
        {"0.0.0.0:80", true, false},     {"[::]:80", true, false},      {"10.0.0.1:80", true, false},    {"[fe80::1]:80", true, false},
        {"128.0.0.1:80", true, false},   {"127.0.0.1", false, false},   {"127.0.0.1:0", false, false},   {"127.0.0.1:65536", false, false},
        {"127.0.0.1:80x", false, false}, {":80", false, false},         {"::1:80", false, false},        {"nas:80", false, false},
        {"", false, false},              {"[::1]", false, false},       {"127.0.0.1: 80", false, false}, {"[127.0.0.1]:80", false, false},
    };

    for (size_t i = 0; i < ARRAY_SIZE(rows); i++) {
        bool local = false;

        ck_assert_msg(!listen_check(rows[i].text, &local) == rows[i].good && local == rows[i].local, "%s", rows[i].text);
    }
}
END_TEST

START_TEST(types)
{
    ck_assert(type_is_shown(type_of("a.TXT")) && type_is_shown(type_of("a.b.png")) && type_is_shown(type_of("x.mp4")) && type_is_shown(type_of("a.pdf")));
    ck_assert(!type_is_shown(type_of("a.svg")) && !type_is_shown(type_of("a.html")));
    ck_assert_str_eq(type_of("txt"), TYPE_ANY);
    ck_assert_str_eq(type_of("a."), TYPE_ANY);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("gateway-parse");
    TCase *tc = tcase_create("gateway-parse");
    SRunner *sr = srunner_create(s);

    tcase_add_test(tc, paths);
    tcase_add_test(tc, long_names);
    tcase_add_test(tc, ranges);
    tcase_add_test(tc, tags);
    tcase_add_test(tc, conditions);
    tcase_add_test(tc, destinations);
    tcase_add_test(tc, above);
    tcase_add_test(tc, dates);
    tcase_add_test(tc, hosts);
    tcase_add_test(tc, types);
    tcase_add_test(tc, listening);
    suite_add_tcase(s, tc);
    srunner_run_all(sr, CK_ENV);
    int failed = srunner_ntests_failed(sr);
    srunner_free(sr);
    return getenv("CK_TAP_LOG_FILE_NAME") ? 0 : failed != 0;
}
