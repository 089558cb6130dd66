/* SPDX-License-Identifier: Apache-2.0 */
/* Tests the validation of CORS rules, their limits, and which rule applies to a request. */
#include <check.h>
#include <string.h>

#include "gateway/s3/protocol/cors_rules.h"

#define E(name, text) "<" #name ">" text "</" #name ">"
#define RULE(origin, method, more) "<CORSRule>" E(AllowedOrigin, origin) E(AllowedMethod, method) more "</CORSRule>"

/* Returns a configuration of @before, @n times @repeated, and @after. */
static struct s3_xml *parse(const char *before, const char *repeated, unsigned n, const char *after)
{
    struct bytes b = {0};
    struct s3_xml *root;

    s3_xml_root(&b, "CORSConfiguration");
    s3_xml_raw(&b, before);
    for (unsigned i = 0; i < n; i++)
        s3_xml_raw(&b, repeated);
    s3_xml_raw(&b, after);
    s3_xml_close(&b, "CORSConfiguration");
    root = s3_xml_parse(b.data, b.len);
    ck_assert_ptr_nonnull(root);
    bytes_fini(&b);
    return root;
}

static const struct {
    enum s3_error error;
    unsigned n;
    const char *before, *repeated, *after;
} documents[] = {
    {S3_OK, 0, RULE("*", "GET", E(ID, "a b") E(AllowedHeader, "*") E(ExposeHeader, "*") E(MaxAgeSeconds, "0")), "", ""},
    {S3_BAD_XML, 0, "", "", ""},
    {S3_BAD_XML, 0, E(Rule, ""), "", ""},
    {S3_BAD_XML, 0, E(CORSRule, E(AllowedOrigin, "*")), "", ""},
    {S3_BAD_XML, 0, E(CORSRule, E(AllowedMethod, "GET")), "", ""},
    {S3_BAD_XML, 0, RULE("*", "GET", E(DeniedOrigin, "a")), "", ""},
    {S3_BAD_XML, 0, RULE("*", "GET", E(ID, E(ID, "a"))), "", ""},
    {S3_BAD_XML, 0, RULE("*", "GET", E(MaxAgeSeconds, "1") E(MaxAgeSeconds, "2")), "", ""},
    {S3_BAD_REQUEST, 0, RULE("*", "get", ""), "", ""},
    {S3_BAD_REQUEST, 0, RULE("*", "OPTIONS", ""), "", ""},
    {S3_BAD_REQUEST, 0, RULE("", "GET", ""), "", ""},
    {S3_BAD_REQUEST, 0, RULE("*.*", "GET", ""), "", ""},
    {S3_BAD_REQUEST, 0, RULE("http://a, http://b", "GET", ""), "", ""},
    {S3_BAD_REQUEST, 0, RULE("*", "GET", E(AllowedHeader, "*-*")), "", ""},
    {S3_BAD_REQUEST, 0, RULE("*", "GET", E(ExposeHeader, "x-amz-*")), "", ""},
    {S3_BAD_REQUEST, 0, RULE("*", "GET", E(ExposeHeader, "a&#10;Set-Cookie")), "", ""},
    {S3_BAD_REQUEST, 0, RULE("*", "GET", E(MaxAgeSeconds, "-1")), "", ""},
    {S3_BAD_REQUEST, 0, RULE("*", "GET", E(MaxAgeSeconds, "2147483648")), "", ""},
    {S3_OK, 100, "", RULE("*", "GET", ""), ""},
    {S3_BAD_REQUEST, 101, "", RULE("*", "GET", ""), ""},
    {S3_OK, 255, "<CORSRule>" E(AllowedMethod, "GET") "<AllowedOrigin>", "a", "</AllowedOrigin></CORSRule>"},
    {S3_BAD_REQUEST, 256, "<CORSRule>" E(AllowedMethod, "GET") "<AllowedOrigin>", "a", "</AllowedOrigin></CORSRule>"},
    {S3_BAD_REQUEST, 400, "<CORSRule>" E(AllowedMethod, "GET") E(AllowedOrigin, "*"), E(ExposeHeader, "ETag"), "</CORSRule>"},
};

START_TEST(validation)
{
    struct s3_xml *root = parse(documents[_i].before, documents[_i].repeated, documents[_i].n, documents[_i].after);
    const char *why = NULL;

    ck_assert_int_eq(s3_cors_check(root, &why), documents[_i].error);
    ck_assert((why != NULL) == (documents[_i].error != S3_OK));
    s3_xml_free(root);
}
END_TEST

static const struct {
    struct s3_cors_request request;
    const char *rule; /* its ID, or "none" */
} requests[] = {
    {{"https://a.b.example.com", "PUT", ""}, "subdomains"},
    {{"https://a.example.com", "PUT", "Content-Type, x-amz-date,,X-AMZ-"}, "subdomains"},
    {{"https://a.example.com", "PUT", "content-typed"}, "none"},
    {{"https://a.example.com", "PUT", "content-type,range"}, "none"},
    {{"https://a.example.com", "GET", "range"}, "everyone"},
    {{"https://a.example.com", "DELETE", ""}, "none"},
    {{"https://example.com", "PUT", ""}, "none"},
    {{"http://a.example.com", "PUT", ""}, "none"},
    {{"https://a.example.com.org", "PUT", ""}, "none"},
    {{"aba", "POST", ""}, "none"}, /* The text before and after the wildcard cannot overlap. */
    {{"abba", "POST", ""}, "overlap"},
    {{"http://exact", "GET", ""}, "exact"},
    {{"http://exact", "GET", "range"}, "everyone"},
    {{"http://exact:81", "GET", ""}, "everyone"},
};

START_TEST(matching)
{
    struct s3_xml *root = parse(
        RULE("https://*.example.com", "PUT", E(ID, "subdomains") E(AllowedHeader, "content-type") E(AllowedHeader, "X-Amz-*"))
        RULE("ab*ba", "POST", E(ID, "overlap")) RULE("http://exact", "GET", E(ID, "exact"))
        RULE("*", "GET", E(ID, "everyone") E(AllowedHeader, "*")), "", 0, "");
    bool any_origin = false;
    const struct s3_xml *rule = s3_cors_match(root, &requests[_i].request, &any_origin);

    ck_assert(s3_cors_request_valid(&requests[_i].request));
    ck_assert_str_eq(rule ? s3_xml_child_text(rule, "ID") : "none", requests[_i].rule);
    ck_assert(any_origin == (strcmp(requests[_i].rule, "everyone") == 0));
    s3_xml_free(root);
}
END_TEST

START_TEST(invalid_requests)
{
    static const struct s3_cors_request invalid[] = {{"", "GET", ""}, {"a b", "GET", ""}, {"a", "TRACE", ""}, {"a", "GET", "a\r\nb"}};

    for (size_t i = 0; i < ARRAY_SIZE(invalid); i++)
        ck_assert(!s3_cors_request_valid(&invalid[i]));
}
END_TEST

int main(void)
{
    Suite *s = suite_create("s3-cors");
    TCase *t = tcase_create("s3-cors");
    SRunner *r;
    int failed;

    tcase_add_loop_test(t, validation, 0, ARRAY_SIZE(documents));
    tcase_add_loop_test(t, matching, 0, ARRAY_SIZE(requests));
    tcase_add_test(t, invalid_requests);
    suite_add_tcase(s, t);
    r = srunner_create(s);
    srunner_run_all(r, CK_ENV);
    failed = srunner_ntests_failed(r);
    srunner_free(r);
    return failed != 0;
}
