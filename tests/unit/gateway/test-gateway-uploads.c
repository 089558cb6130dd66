/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the gateway's parsers for uploads: multipart forms that arrive in pieces of any size, checksums, times, content types and tus
 * metadata.
 */
#include <check.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "gateway/http/conditions.h"
#include "gateway/http/digest.h"
#include "gateway/http/form.h"
#include "gateway/http/types.h"
#include "gateway/upload/tus.h"
#include "users/path.h"

/* The events of @body in pieces of @step bytes, as text: "[name|type|data]" a file, "(data)" another part, "." the end, "!" an error. */
static void parse_form(const char *body, size_t len, size_t step, char *out)
{
    static struct form f;
    const char *data;
    size_t n;

    ck_assert(form_start(&f, "multipart/form-data; boundary=XyZ"));
    *out = '\0';
    for (size_t at = 0; at < len; at += step) {
        const char *piece = body + at;
        size_t left = MIN(step, len - at);

        for (enum form_event e; (e = form_next(&f, &piece, &left, &data, &n)) != FORM_MORE;) {
            out += strlen(out);
            if (e == FORM_PART && f.is_file)
                sprintf(out, "[%s|%s|", f.filename, f.type);
            else if (e == FORM_DATA)
                sprintf(out, "%.*s", (int)n, data);
            else
                strcpy(out, e == FORM_PART ? "(" : e == FORM_PART_END ? (f.is_file ? "]" : ")") : e == FORM_END ? "." : "!");
            if (e == FORM_BAD) {
                ck_assert_ptr_nonnull(f.why);
                return;
            }
        }
        ck_assert_uint_eq(left, 0);
    }
}

#define HEAD "Content-Disposition: form-data; name=\"file\"; filename="

START_TEST(forms)
{
    static const struct {
        const char *body, *events;
    } rows[] = {
        {"--XyZ\r\n" HEAD "\"a.txt\"\r\nContent-Type: text/plain\r\n\r\nhello\r\n--XyZ--\r\n", "[a.txt|text/plain|hello]."},
        {"--XyZ\r\n" HEAD "a\r\n\r\n\r\n--XyZ--", "[a||]."},
        {"preamble\r\n--XyZ  \r\nCONTENT-DISPOSITION:form-data;name=x\r\n\r\nv\r\n--XyZ\r\n" HEAD "\"b\"\r\n\r\nw\r\n--XyZ--\r\nepilogue\r\n--XyZ\r\n",
         "(v)[b||w]."},
        /* what only looks like the boundary */
        {"--XyZ\r\n" HEAD "\"a\"\r\n\r\n\r\r\n--XyA\r\n--Xy\r\n--\r\n\r\r\n--XyZ--", "[a||\r\r\n--XyA\r\n--Xy\r\n--\r\n\r]."},
        {"--XyZ\r\n" HEAD "\"a\"\r\n\r\n--XyZ\n--XyZ--\r\n--XyZ--", "[a||--XyZ\n--XyZ--]."},
        /* names */
        {"--XyZ\r\n" HEAD "\"q%22;%0D%0a%25%41 \xC3\xBC\"\r\n\r\n\r\n--XyZ--", "[q\";\r\n%25%41 \xC3\xBC||]."},
        {"--XyZ\r\n" HEAD "\"old\\\"quote\"\r\n\r\n\r\n--XyZ--", "[old\"quote||]."},
        {"--XyZ\r\n" HEAD "\"back\\\"\r\n\r\n\r\n--XyZ--", "[back\\||]."},
        {"--XyZ\r\n" HEAD "\"dir/sub/f\"; filename*=UTF-8''%C3%BC%2F+b\r\n\r\n\r\n--XyZ--", "[\xC3\xBC/+b||]."},
        {"--XyZ\r\nContent-Disposition: form-data; name=\"x; filename=no\"; filename=\"yes\"\r\n\r\n\r\n--XyZ--", "[yes||]."},
        {"--XyZ\r\n" HEAD "\"\"\r\n\r\n\r\n--XyZ--", "[||]."},
        /* broken off, or none at all */
        {"--XyZ\r\n" HEAD "\"a\"\r\n\r\nhalf", "[a||half"},
        {"", ""},
        {"no form", ""},
        {"--XyZabc\r\n", "!"},
        {"--XyZ-\r\n", "!"},
    };
    char events[400];

    for (size_t i = 0; i < ARRAY_SIZE(rows); i++) {
        size_t len = strlen(rows[i].body);

        for (size_t step = 1; step <= len; step++) {
            parse_form(rows[i].body, len, step, events);
            ck_assert_str_eq(events, rows[i].events);
        }
    }
    parse_form("--XyZ\r\nA: \0\r\n", 15, 15, events);
    ck_assert_str_eq(events, "!");
}
END_TEST

START_TEST(long_headers)
{
    static struct form f;
    char *body = tc_malloc(2ul * FORM_LINE_MAX);
    const char *at = body, *data;
    size_t len = (size_t)sprintf(body, "--b\r\nX: "), n;

    memset(body + len, 'x', 2ul * FORM_LINE_MAX - len);
    len = 2ul * FORM_LINE_MAX;
    ck_assert(form_start(&f, "Multipart/Form-Data; charset=utf-8; boundary=\"b\""));
    ck_assert_int_eq(form_next(&f, &at, &len, &data, &n), FORM_BAD);
    free(body);
}
END_TEST

START_TEST(boundaries)
{
    static struct form f;
    char longest[300] = "multipart/form-data; boundary=";

    ck_assert(form_start(&f, "multipart/form-data; boundary=----WebKit1"));
    ck_assert(!form_start(&f, NULL));
    ck_assert(!form_start(&f, "multipart/form-data"));
    ck_assert(!form_start(&f, "multipart/form-data; boundary="));
    ck_assert(!form_start(&f, "application/x-www-form-urlencoded"));
    ck_assert(!form_start(&f, "text/plain; boundary=x"));
    memset(longest + strlen(longest), 'x', FORM_BOUNDARY_MAX);
    ck_assert(form_start(&f, longest));
    strcat(longest, "x");
    ck_assert(!form_start(&f, longest));
}
END_TEST

START_TEST(digests)
{
    /* of "hello", as RFC 9530 writes them */
    static const char sha256[] = "sha-256=:LPJNul+wow4m6DsqxbninhsWHlwfp0JecwQzYpOLmCQ=:";
    static const struct {
        const char *header, *body;
        bool good, holds;
    } rows[] = {
        {NULL, "x", true, true},
        {sha256, "hello", true, true},
        {sha256, "hullo", true, false},
        {"md5=:aaaa:, SHA-256=:LPJNul+wow4m6DsqxbninhsWHlwfp0JecwQzYpOLmCQ=:", "hello", true, true},
        {"sha-512=:m3HSJL1i83hdltRq0+o9czGb+8KJDKra4t/3JRlnPKcjI8PZm6XBHXx6zG4UuMXaDEZjR1wuXDre9G9zvN7AQw==:", "hello", true, true},
        {"sha-512=:m3HSJL1i83hdltRq0+o9czGb+8KJDKra4t/3JRlnPKcjI8PZm6XBHXx6zG4UuMXaDEZjR1wuXDre9G9zvN7AQw==:", "", true, false},
        {"md5=:aaaa:", "hello", false, false},
        {"sha-256=LPJNul+wow4m6DsqxbninhsWHlwfp0JecwQzYpOLmCQ=", "hello", false, false},
        {"sha-256=:LPJN:", "hello", false, false},
        {"sha-256=:LPJNul+wow4m6DsqxbninhsWHlwfp0JecwQzYpOLmCQ=", "hello", false, false},
        {"", "hello", false, false},
    };

    for (size_t i = 0; i < ARRAY_SIZE(rows); i++) {
        struct digest d;
        const char *why = digest_start(&d, rows[i].header);

        ck_assert_msg((why == NULL) == rows[i].good, "%zu: %s", i, why);
        if (why)
            continue;
        for (const char *s = rows[i].body; *s; s++)
            digest_add(&d, s, 1);
        ck_assert_msg(digest_holds(&d) == rows[i].holds, "%zu", i);
    }
}
END_TEST

START_TEST(given_types)
{
    static const struct {
        const char *header, *name, *type; /* type NULL: nothing that helps */
    } rows[] = {
        {NULL, "a", NULL},
        {"application/octet-stream", "a.pdf", NULL},
        {"application/x-www-form-urlencoded", "a", NULL},
        {"Text/HTML; charset=utf-8", "a", "text/html"},
        {"text/plain", "a.txt", ""},
        {"text/pla", "a.txt", "text/pla"},
        {"image/png", "a.png", ""},
        {"image/png", "a.jpg", "image/png"},
        {"image/png<script>", "a", NULL},
        {"image", "a", NULL},
        {"/", "a", NULL},
        {"a/b/c", "a", NULL},
    };
    char type[TYPE_SIZE];

    for (size_t i = 0; i < ARRAY_SIZE(rows); i++) {
        ck_assert_msg(type_given(rows[i].header, rows[i].name, type) == (rows[i].type != NULL), "%zu", i);
        if (rows[i].type)
            ck_assert_str_eq(type, rows[i].type);
    }
}
END_TEST

START_TEST(seconds)
{
    static const struct {
        const char *text;
        uint64_t ns; /* UINT64_MAX: refused */
    } rows[] = {
        {"0", 0}, {"1700000000", UINT64_C(1700000000) * NS_PER_S}, {"1.5", 1500000000}, {"1.0000000019", 1000000001}, {"2.", 2 * NS_PER_S},
        {"", UINT64_MAX}, {"-1", UINT64_MAX}, {"1x", UINT64_MAX}, {"18446744073", UINT64_MAX}, {"99999999999999999999999", UINT64_MAX},
    };

    for (size_t i = 0; i < ARRAY_SIZE(rows); i++) {
        uint64_t ns = 0;

        ck_assert_msg(seconds_parse(rows[i].text, &ns) == (rows[i].ns != UINT64_MAX), "%s", rows[i].text);
        if (rows[i].ns != UINT64_MAX)
            ck_assert_uint_eq(ns, rows[i].ns);
    }
}
END_TEST

START_TEST(tus)
{
    static const struct {
        const char *metadata, *path; /* path NULL: refused; "": good, but without one */
    } rows[] = {
        {"path YS9i", "a/b"}, {"x,path YS9i,y", "a/b"}, {"x aGk=, path YS9i", "a/b"}, {"paths YS9i", ""}, {"path YQBi", "" /* a NUL */}, {"", ""},
        {"path", ""}, {"path YS9", NULL}, {"path Y S9i", NULL}, {",path YS9i", NULL}, {"path YS9i,,", NULL}, {"path \xff", NULL},
    };
    static const struct {
        const char *text;
        int64_t number; /* -1: refused */
    } numbers[] = {{"0", 0}, {"12", 12}, {"9223372036854775799", INT64_MAX - 8}, {"", -1}, {"-1", -1}, {"+1", -1}, {" 1", -1}, {"1x", -1}, {"99999999999999999999", -1}};

    for (size_t i = 0; i < ARRAY_SIZE(rows); i++) {
        char *path;

        ck_assert_msg(tus_metadata_good(rows[i].metadata) == (rows[i].path != NULL), "%s", rows[i].metadata);
        if (!rows[i].path)
            continue;
        path = tus_metadata_get(rows[i].metadata, "path");
        ck_assert_str_eq(path ? path : "", rows[i].path);
        free(path);
    }
    for (size_t i = 0; i < ARRAY_SIZE(numbers); i++) {
        uint64_t n = 0;

        ck_assert_msg(tus_number(numbers[i].text, &n) == (numbers[i].number >= 0), "%s", numbers[i].text);
        ck_assert(numbers[i].number < 0 || n == (uint64_t)numbers[i].number);
    }
    ck_assert(!tus_number(NULL, NULL));
}
END_TEST

START_TEST(paths_below)
{
    static const struct {
        const char *text, *path; /* path NULL: refused */
    } rows[] = {{"a", "/d/a"}, {"a b/100%/c", "/d/a b/100%/c"}, {"/a//b", "/d/a/b"}, {"...", "/d/..."}, {"", NULL}, {"/", NULL}, {"a/", NULL}, {"../a", NULL},
                {"a/./b", NULL}, {"a/..", NULL}};

    for (size_t i = 0; i < ARRAY_SIZE(rows); i++) {
        struct path p, dir;
        const char *why = NULL;
        char *text;

        ck_assert(path_parse("/d/", &dir, &why));
        p = path_copy(&dir);
        ck_assert_msg(path_extend(&p, rows[i].text, &why) == (rows[i].path != NULL), "%s", rows[i].text);
        text = path_text(&p);
        if (rows[i].path)
            ck_assert_str_eq(text, rows[i].path);
        else
            ck_assert_ptr_nonnull(why);
        free(text);
        path_fini(&p);
        path_fini(&dir);
    }
}
END_TEST

int main(void)
{
    Suite *s = suite_create("gateway-uploads");
    TCase *t = tcase_create("parse");
    SRunner *r;

    tcase_add_test(t, forms);
    tcase_add_test(t, long_headers);
    tcase_add_test(t, boundaries);
    tcase_add_test(t, digests);
    tcase_add_test(t, given_types);
    tcase_add_test(t, seconds);
    tcase_add_test(t, tus);
    tcase_add_test(t, paths_below);
    suite_add_tcase(s, t);
    r = srunner_create(s);
    srunner_run_all(r, CK_ENV);
    srunner_free(r);
    return 0;
}
