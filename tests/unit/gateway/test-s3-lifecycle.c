/* SPDX-License-Identifier: Apache-2.0 */
/* Tests the parsers of S3 tags and lifecycle rules at their limits, and the times at which rules act. */
#include <check.h>

#include "gateway/s3/lifecycle/rules.h"

#define ENABLED "<Status>Enabled</Status>"
#define DAYS(n) "<Expiration><Days>" #n "</Days></Expiration>"
#define DATE(text) ENABLED "<Expiration><Date>" text "</Date></Expiration>"
#define FILTER(text) ENABLED "<Filter>" text "</Filter>"
#define TAG "<Tag><Key>k</Key><Value>v</Value></Tag>"
#define ABORT "<AbortIncompleteMultipartUpload><DaysAfterInitiation>2</DaysAfterInitiation></AbortIncompleteMultipartUpload>"
#define NEXT "</Rule><Rule>"
#define NOON(day) (((day) * S3_DAY_MS + S3_DAY_MS / 2) * NS_PER_MS)

static enum s3_error add_repeated(const char *character, unsigned in_key, unsigned in_value)
{
    char key[1200] = "", value[1200] = "";
    struct s3_fields tags = {0};
    enum s3_error error;

    for (char *end = key; in_key > 0; in_key--)
        end = stpcpy(end, character);
    for (char *end = value; in_value > 0; in_value--)
        end = stpcpy(end, character);
    error = s3_tags_add(&tags, 1, key, value);
    s3_fields_fini(&tags);
    return error;
}

START_TEST(tag_limits)
{
    ck_assert_int_eq(add_repeated("é", 128, 256), S3_OK);
    ck_assert_int_eq(add_repeated("é", 129, 0), S3_BAD_TAG_KEY);
    ck_assert_int_eq(add_repeated("a", 0, 1), S3_BAD_TAG_KEY);
    ck_assert_int_eq(add_repeated("a", 1, 257), S3_BAD_TAG_VALUE);
    ck_assert_int_eq(add_repeated("𠮷", 64, 128), S3_OK);
    ck_assert_int_eq(add_repeated("𠮷", 65, 0), S3_BAD_TAG_KEY);
    ck_assert_int_eq(add_repeated("\n", 1, 0), S3_BAD_TAG_KEY);
    ck_assert_int_eq(add_repeated("&", 1, 0), S3_BAD_TAG_KEY);
    ck_assert_int_eq(add_repeated("\xff", 1, 0), S3_BAD_TAG_KEY);
}
END_TEST

START_TEST(tag_text)
{
    static const char header[] = "b=1+2%2B3=x&a&";
    struct s3_fields tags = {0};
    char *text;

    ck_assert_int_eq(s3_tags_parse(header, strlen(header), 1, &tags), S3_TOO_MANY_TAGS);
    ck_assert_int_eq(s3_tags_parse(header, strlen(header), 2, &tags), S3_OK);
    ck_assert_str_eq(s3_field_text(&tags, "b"), "1 2+3=x");
    text = s3_tags_format(&tags);
    ck_assert_str_eq(text, "a=&b=1%202%2B3%3Dx");
    free(text);
    s3_fields_fini(&tags);
}
END_TEST

static enum s3_error parse(const char *rule, struct s3_rules *rules)
{
    char *text = tc_asprintf("<LifecycleConfiguration><Rule>%s</Rule></LifecycleConfiguration>", rule);
    struct s3_xml *document = s3_xml_parse(text, strlen(text));
    const char *why = NULL;
    enum s3_error error = s3_rules_parse(document, rules, &why);

    ck_assert_ptr_nonnull(document);
    s3_xml_free(document);
    free(text);
    return error;
}

START_TEST(refused_rules)
{
    static const struct {
        enum s3_error error;
        const char *rule;
    } cases[] = {
        {S3_BAD_XML, DAYS(1)},
        {S3_BAD_XML, "<Status>enabled</Status>" DAYS(1)},
        {S3_BAD_XML, ENABLED DAYS(1) DAYS(2)},
        {S3_BAD_XML, ENABLED "<Expiration/>"},
        {S3_BAD_XML, ENABLED "<Expiration><Days>1</Days><Date>2030-01-01T00:00:00Z</Date></Expiration>"},
        {S3_BAD_XML, FILTER("logs/") DAYS(1)},
        {S3_BAD_XML, FILTER("<prefix>logs/</prefix>") DAYS(1)},
        {S3_BAD_XML, FILTER("<Prefix><Value>logs/</Value></Prefix>") DAYS(1)},
        {S3_BAD_XML, FILTER("<And><And>" TAG "</And></And>") DAYS(1)},
        {S3_BAD_XML, FILTER("<Tag/>") DAYS(1)},
        {S3_BAD_XML, "<Prefix>a</Prefix>" FILTER("<Prefix>b</Prefix>") DAYS(1)},
        {S3_REPEATED_TAG, FILTER("<And>" TAG TAG "</And>") DAYS(1)},
        {S3_BAD_ARGUMENT, FILTER("<ObjectSizeLessThan>0</ObjectSizeLessThan>") DAYS(1)},
        {S3_BAD_ARGUMENT, FILTER("<ObjectSizeGreaterThan>18446744073709551615</ObjectSizeGreaterThan>") DAYS(1)},
        {S3_BAD_ARGUMENT, ENABLED DAYS(0)},
        {S3_BAD_ARGUMENT, ENABLED DAYS(-1)},
        {S3_BAD_ARGUMENT, ENABLED DAYS(2147483648)},
        {S3_BAD_ARGUMENT, DATE("")},
        {S3_BAD_ARGUMENT, DATE("30-01-01T00:00:00Z")},
        {S3_BAD_ARGUMENT, DATE("2030-02-30T00:00:00Z")},
        {S3_BAD_ARGUMENT, DATE("2030-01-01T00:00:00.001Z")},
        {S3_BAD_ARGUMENT, DATE("2030-01-01T00:00:00+01:00")},
        {S3_BAD_ARGUMENT, "<ID>a</ID>" ENABLED DAYS(1) NEXT "<ID>a</ID>" ENABLED DAYS(2)},
        {S3_BAD_REQUEST, ENABLED},
        {S3_BAD_REQUEST, FILTER(TAG) ABORT},
        {S3_NOT_IMPLEMENTED, ENABLED DAYS(1) NEXT ENABLED "<NoncurrentVersionTransition/>"},
    };

    for (size_t i = 0; i < ARRAY_SIZE(cases); i++) {
        struct s3_rules rules = {0};

        ck_assert_msg(parse(cases[i].rule, &rules) == cases[i].error && rules.n == 0, "%s", cases[i].rule);
    }
}
END_TEST

/* Returns the day at whose start a file of 10 bytes with the key "a/b" expires, or 0. The times are days too. */
static uint64_t expiry(const char *rule, uint64_t btime, uint64_t mtime, uint64_t ctime)
{
    const struct node file = {.mode = S_IFREG, .size = 10, .btime = NOON(btime), .mtime = NOON(mtime), .ctime = NOON(ctime)};
    struct s3_rules rules = {0};
    struct s3_due due;

    ck_assert_int_eq(parse(rule, &rules), S3_OK);
    due = s3_rules_expiry(&rules, S3_DAY_MS, "a/b", &file, &(struct s3_fields){0});
    ck_assert_uint_eq(due.at_ms % S3_DAY_MS, 0);
    s3_rules_fini(&rules);
    return due.at_ms / S3_DAY_MS;
}

START_TEST(times)
{
    ck_assert_uint_eq(expiry(ENABLED DAYS(30), 100, 100, 100), 131);
    ck_assert_uint_eq(expiry(ENABLED DAYS(30), 100, 1, 100), 131);   /* copied with its mtime */
    ck_assert_uint_eq(expiry(ENABLED DAYS(30), 100, 110, 110), 141); /* written */
    ck_assert_uint_eq(expiry(ENABLED DAYS(30), 100, 100, 120), 131); /* tagged */
    ck_assert_uint_eq(expiry(ENABLED DAYS(30), 100, 100, 200), 202); /* restored */
    ck_assert_uint_eq(expiry(ENABLED DAYS(2147483647), 100, 100, 100), UINT64_C(2147483748));
    ck_assert_uint_eq(expiry(DATE("1971-01-01T00:00:00.000Z"), 100, 100, 100), 365);
    ck_assert_uint_eq(expiry(DATE("1971-01-01"), 100, 100, 100), 365); /* as s3cmd passes it on */
    ck_assert_uint_eq(expiry(DATE("1960-01-01T00:00:00Z"), 100, 100, 100), 102);
    ck_assert_uint_eq(expiry(ENABLED DAYS(30) NEXT ENABLED DAYS(5) NEXT "<Status>Disabled</Status>" DAYS(1), 100, 100, 100), 106);
}
END_TEST

START_TEST(filters)
{
    static const char *const sparing[] = {
        FILTER("<Prefix>a/b/</Prefix>") DAYS(1),
        "<Prefix>a/c</Prefix>" FILTER("<Prefix/>") DAYS(1),
        FILTER("<Prefix>a/</Prefix>" TAG) DAYS(1),
        FILTER("<ObjectSizeGreaterThan>10</ObjectSizeGreaterThan>") DAYS(1),
        FILTER("<ObjectSizeLessThan>10</ObjectSizeLessThan>") DAYS(1),
        ENABLED ABORT,
        ENABLED "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>",
        ENABLED "<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>",
    };

    for (size_t i = 0; i < ARRAY_SIZE(sparing); i++)
        ck_assert_msg(expiry(sparing[i], 1, 1, 1) == 0, "%s", sparing[i]);
    ck_assert_uint_eq(expiry(FILTER("<And><Prefix>a</Prefix><ObjectSizeGreaterThan>9</ObjectSizeGreaterThan>"
                                    "<ObjectSizeLessThan>11</ObjectSizeLessThan></And>") DAYS(1), 1, 1, 1), 3);
}
END_TEST

#define NONCURRENT(body) "<NoncurrentVersionExpiration>" body "</NoncurrentVersionExpiration>"
#define AFTER_5 "<NoncurrentDays>5</NoncurrentDays>"
#define KEEP_2 "<NewerNoncurrentVersions>2</NewerNoncurrentVersions>"
#define MARKERS(value) "<Expiration><ExpiredObjectDeleteMarker>" value "</ExpiredObjectDeleteMarker></Expiration>"

START_TEST(versions_and_markers)
{
    static const struct node file = {.mode = S_IFREG, .size = 10}, tagged = {.mode = S_IFREG, .ctime = NOON(200)};
    static const struct {
        uint64_t day; /* 0: never */
        const char *rule;
        struct s3_past past;
    } cases[] = {
        {106, ENABLED NONCURRENT(AFTER_5), {.node = &file, .superseded = NOON(100)}},
        {202, ENABLED NONCURRENT(AFTER_5), {.node = &tagged, .superseded = NOON(100)}},
        {106, ENABLED NONCURRENT(AFTER_5), {.superseded = NOON(100)}},
        {0, ENABLED NONCURRENT(AFTER_5) MARKERS("true"), {.node = &file, .oldest = true}},
        {0, ENABLED NONCURRENT(AFTER_5 KEEP_2), {.node = &file, .superseded = NOON(100), .newer = 1}},
        {106, ENABLED NONCURRENT(AFTER_5 KEEP_2), {.node = &file, .superseded = NOON(100), .newer = 2}},
        {102, ENABLED NONCURRENT(KEEP_2), {.node = &file, .superseded = NOON(100), .newer = 2}},
        {0, "<Status>Disabled</Status>" NONCURRENT(AFTER_5), {.node = &file, .superseded = NOON(100)}},
        {0, FILTER("<Prefix>b</Prefix>") NONCURRENT(AFTER_5), {.node = &file, .superseded = NOON(100)}},
        {0, FILTER("<ObjectSizeLessThan>10</ObjectSizeLessThan>") NONCURRENT(AFTER_5), {.node = &file, .superseded = NOON(100)}},
        {0, FILTER(TAG) NONCURRENT(AFTER_5), {.superseded = NOON(100)}},
        {0, ENABLED DAYS(1), {.node = &file, .superseded = NOON(100)}},
        {101, ENABLED MARKERS("true"), {.time = NOON(100), .oldest = true}},
        {110, ENABLED DAYS(9), {.time = NOON(100), .oldest = true}},
        {0, ENABLED MARKERS("true") NONCURRENT(AFTER_5), {.time = NOON(100)}},
        {0, ENABLED MARKERS("false") NONCURRENT(AFTER_5), {.time = NOON(100), .oldest = true}},
    };

    for (size_t i = 0; i < ARRAY_SIZE(cases); i++) {
        struct s3_past past = cases[i].past;
        struct s3_rules rules = {0};

        past.key = "a/b";
        ck_assert_int_eq(parse(cases[i].rule, &rules), S3_OK);
        ck_assert_msg(s3_rules_past_expiry(&rules, S3_DAY_MS, &past).at_ms == cases[i].day * S3_DAY_MS, "case %zu", i);
        s3_rules_fini(&rules);
    }
}
END_TEST

int main(void)
{
    Suite *s = suite_create("s3-lifecycle");
    TCase *t = tcase_create("s3-lifecycle");
    SRunner *r;
    int failed;

    tcase_add_test(t, tag_limits);
    tcase_add_test(t, tag_text);
    tcase_add_test(t, refused_rules);
    tcase_add_test(t, times);
    tcase_add_test(t, filters);
    tcase_add_test(t, versions_and_markers);
    suite_add_tcase(s, t);
    r = srunner_create(s);
    srunner_run_all(r, CK_ENV);
    failed = srunner_ntests_failed(r);
    srunner_free(r);
    return failed != 0;
}
