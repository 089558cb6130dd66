/* SPDX-License-Identifier: Apache-2.0 */
/* Tests the limits of S3 POST forms, and the verdicts on their policies. */
#include <check.h>
#include <sodium.h>

#include "gateway/s3/protocol/post_policy.h"

#define NOW_S 1798349400 /* 2026-12-27T05:30:00Z */
#define TYPE "multipart/form-data; boundary=b"
#define PART "--b\r\nContent-Disposition: form-data; name="
#define UNTIL(time) "{'expiration':'" time "','conditions':[{'bucket':'b','key':'user/a'},['starts-with','$content-type','']"
#define WITH(conditions) UNTIL("2026-12-27T05:30:01Z") "," conditions "]}"

static struct s3_form form;

/* In @policy, apostrophes stand for quotes. */
static enum s3_error verdict(const char *policy)
{
    size_t len = strlen(policy), size = sodium_base64_ENCODED_LEN(len, sodium_base64_VARIANT_ORIGINAL);
    char *json = tc_strdup(policy), *base64 = tc_malloc(size), *field = NULL;
    enum s3_error error;

    for (char *c = json; (c = strchr(c, '\''));)
        *c = '"';
    ck_assert_int_eq(s3_form_start(&form, TYPE), S3_OK);
    s3_fields_add(&form.fields, "policy", sodium_bin2base64(base64, size, (uint8_t *)json, len, sodium_base64_VARIANT_ORIGINAL));
    s3_fields_add(&form.fields, "key", "user/a");
    s3_fields_add(&form.fields, "content-type", "image/png, text/html");
    s3_fields_add(&form.fields, "x-ignore-this", "1");
    error = s3_post_policy_apply(&form, "b", NOW_S, &field);
    s3_form_fini(&form);
    free(field);
    free(base64);
    free(json);
    return error;
}

START_TEST(policies)
{
    static const struct {
        const char *policy;
        enum s3_error error;
    } cases[] = {
        {WITH("['EQ','$KEY','user/a'],['starts-with','$absent',''],{'absent':''}"), S3_OK},
        {WITH("['starts-with','$key','user/'],{'x-ignore-this':'1'}"), S3_OK},
        {WITH("['eq','$key','user/']"), S3_FIELD_REFUSED},
        {WITH("['starts-with','$key','User/']"), S3_FIELD_REFUSED},
        {WITH("['starts-with','$absent','a']"), S3_FIELD_REFUSED},
        {WITH("['starts-with','$content-type','image/']"), S3_FIELD_REFUSED},
        {WITH("{'key':'user/a','bucket':'[[[['}"), S3_FIELD_REFUSED},
        {WITH("{}"), S3_BAD_FORM_CONDITION},
        {WITH("{'key':1}"), S3_BAD_FORM_CONDITION},
        {WITH("['eq','key','user/a']"), S3_BAD_FORM_CONDITION},
        {WITH("['eq','$key','user/a','']"), S3_BAD_FORM_CONDITION},
        {WITH("['ends-with','$key','a']"), S3_BAD_FORM_CONDITION},
        {WITH("['content-length-range',-1,5]"), S3_BAD_FORM_CONDITION},
        {WITH("['content-length-range',6,5]"), S3_BAD_FORM_CONDITION},
        {WITH("{'key':'other','key':'user/a'}"), S3_BAD_FORM_POLICY},
        {WITH("{'key':'user/a\\u0000b'}"), S3_BAD_FORM_POLICY},
        {WITH("[[]]"), S3_BAD_FORM_POLICY},
        {UNTIL("2026-12-27T05:30:01Z") "],'other':1}", S3_BAD_FORM_POLICY},
        {UNTIL("2026-12-27T05:30:01") "]}", S3_BAD_FORM_POLICY},
        {UNTIL("2026-12-27T04:30:01.000-01:00") "]}", S3_OK},
        {UNTIL("2026-12-27T06:30:00+01:00") "]}", S3_FORM_EXPIRED},
        {UNTIL("1960-01-01T00:00:00Z") "]}", S3_FORM_EXPIRED},
        {"{'expiration':'2027-01-01T00:00:00Z','conditions':[{'bucket':'b','key':'user/a'}]}", S3_FIELD_UNCOVERED},
        {"{'expiration':'2027-01-01T00:00:00Z','conditions':[{'key':'user/a'},['starts-with','$content-type','']]}", S3_FIELD_UNCOVERED},
    };

    for (size_t i = 0; i < ARRAY_SIZE(cases); i++)
        ck_assert_msg(verdict(cases[i].policy) == cases[i].error, "%s", cases[i].policy);
    ck_assert_int_eq(verdict(WITH("['content-length-range',1,'10'],['content-length-range',3,20]")), S3_OK);
    ck_assert(form.size_min == 3 && form.size_max == 10);
}
END_TEST

static void repeat(struct bytes *b, const char *text, unsigned times)
{
    while (times-- > 0)
        bytes_add(b, text, strlen(text));
}

/* Parses a form whose file has 2 bytes and a name of 1000. Each of its @n fields is @text, @times over. */
static enum s3_error parse(unsigned n, const char *text, unsigned times)
{
    enum s3_error error = s3_form_start(&form, TYPE);
    struct slice rest, content;
    struct bytes b = {0};

    for (unsigned i = 0; i < n; i++) {
        char *head = tc_asprintf(PART "f%u\r\n\r\n", i);

        repeat(&b, head, 1);
        repeat(&b, text, times);
        repeat(&b, "\r\n", 1);
        free(head);
    }
    repeat(&b, PART "file; filename=", 1);
    repeat(&b, "n", 1000);
    repeat(&b, "\r\n\r\nab\r\n--b--", 1);
    for (rest = slice_of(b.data, b.len); rest.len > 0 && error == S3_OK;)
        error = s3_form_next(&form, &rest, &content);
    ck_assert(error != S3_OK || (s3_form_end(&form) == S3_OK && form.size == 2 && form.fields.n == n));
    s3_form_fini(&form);
    bytes_fini(&b);
    return error;
}

START_TEST(limits)
{
    ck_assert_int_eq(parse(S3_FORM_FIELDS_MAX, "v", 1), S3_OK);
    ck_assert_int_eq(parse(S3_FORM_FIELDS_MAX + 1, "v", 1), S3_FORM_TOO_LARGE);
    ck_assert_int_eq(parse(1, "v", S3_FORM_TEXT_MAX - 1200), S3_OK);
    ck_assert_int_eq(parse(1, "v", S3_FORM_TEXT_MAX - 1000), S3_FORM_TOO_LARGE);
    ck_assert_int_eq(parse(5, "${filename}", 13), S3_OK);
    ck_assert_int_eq(parse(6, "${filename}", 11), S3_FORM_TOO_LARGE);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("s3-forms");
    TCase *t = tcase_create("s3-forms");
    SRunner *r;
    int failed;

    tcase_add_test(t, policies);
    tcase_add_test(t, limits);
    suite_add_tcase(s, t);
    r = srunner_create(s);
    srunner_run_all(r, CK_ENV);
    failed = srunner_ntests_failed(r);
    srunner_free(r);
    return failed != 0;
}
