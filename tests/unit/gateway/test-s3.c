/* SPDX-License-Identifier: Apache-2.0 */
/* Tests the parts of the S3 API that integration tests cannot reach cheaply: CRCs, and the rules for writing parts in place. */
#include <check.h>
#include <stdio.h>

#include "gateway/s3/multipart/layout.h"
#include "gateway/s3/objects/record.h"
#include "gateway/s3/protocol/crc.h"

/* Long data takes other paths through ISA-L than single bytes do. */
START_TEST(long_crcs)
{
    static uint8_t data[5003];

    for (size_t i = 0; i < sizeof data; i++)
        data[i] = (uint8_t)(i * i >> 3);
    for (enum s3_crc kind = S3_CRC_32; kind <= S3_CRC_64_NVME; kind++) {
        uint64_t crc = s3_crc_add(kind, 0, data, 1);

        for (size_t i = 1; i < sizeof data; i++)
            crc = s3_crc_add(kind, crc, data + i, 1);
        ck_assert_uint_eq(s3_crc_add(kind, s3_crc_add(kind, 0, data, 1), data + 1, sizeof data - 1), crc);
    }
}
END_TEST

START_TEST(crcs)
{
    static const uint64_t check[] = {[S3_CRC_32] = 0xcbf43926, [S3_CRC_32C] = 0xe3069283, [S3_CRC_64_NVME] = 0xae8b14860a799888};
    static const char text[] = "123456789";

    for (enum s3_crc kind = S3_CRC_32; kind <= S3_CRC_64_NVME; kind++) {
        for (size_t at = 0; at <= 9; at++) {
            uint64_t first = s3_crc_add(kind, 0, text, at);

            ck_assert_uint_eq(s3_crc_add(kind, first, text + at, 9 - at), check[kind]);
            ck_assert_uint_eq(s3_crc_combine(kind, first, s3_crc_add(kind, 0, text + at, 9 - at), 9 - at), check[kind]);
        }
    }
}
END_TEST

/* Returns what applies to a file with the attributes @now: E for the ETag, U if that is unverified, and H for the headers. */
static const char *surviving(const char *fields, struct node now, bool mismatch)
{
    static char result[4];
    struct s3_object o = {.node = now};
    char *text = tc_asprintf("size: 1\nmtime: 2\ninode: 3\nepoch: 4\nx-amz-meta-a: b\nacl: public-read\n%s", fields);

    o.node.mode = S_IFREG;
    s3_record_parse(text, strlen(text), &o.record);
    s3_object_validate(&o);
    if (mismatch)
        s3_object_settle(&o, false);
    ck_assert_str_eq(s3_field_text(&o.record, "acl"), "public-read");
    snprintf(result, sizeof result, "%s%s%s", s3_field(&o.record, "etag") ? "E" : "", s3_object_is_unverified(&o) ? "U" : "",
             s3_field(&o.record, "x-amz-meta-a") ? "H" : "");
    s3_fields_fini(&o.record);
    free(text);
    return result;
}

START_TEST(stale_records)
{
    static const char present[] = "btime: 5\netag: 00\n", released[] = "etag: 00\n", no_parts[] = "btime: 5\netag: 00-2\n";
    static const struct {
        const char *fields;
        uint64_t size, mtime, file, epoch, btime;
        const char *validated, *after_mismatch;
    } cases[] = {
        {present, 1, 2, 3, 4, 5, "EH", NULL},  {present, 1, 9, 3, 4, 5, "EH", NULL},  {present, 1, 2, 3, 9, 5, "UH", "H"},
        {present, 1, 2, 9, 4, 5, "UH", "H"},   {present, 1, 9, 3, 4, 9, "UH", ""},    {present, 9, 2, 3, 4, 5, "", NULL},
        {released, 1, 2, 3, 4, 5, "EH", NULL}, {released, 1, 9, 3, 4, 5, "UH", ""},   {no_parts, 1, 9, 3, 4, 5, "EH", NULL},
        {no_parts, 1, 2, 3, 9, 5, "H", NULL},  {no_parts, 1, 9, 3, 9, 5, "", NULL},   {"unverified-etag: 00\n", 1, 9, 9, 9, 9, "UH", ""},
    };

    for (size_t i = 0; i < ARRAY_SIZE(cases); i++) {
        const struct node now = {.size = cases[i].size, .mtime = cases[i].mtime, .file = cases[i].file, .epoch = cases[i].epoch,
                                 .btime = cases[i].btime};

        ck_assert_str_eq(surviving(cases[i].fields, now, false), cases[i].validated);
        if (cases[i].after_mismatch)
            ck_assert_str_eq(surviving(cases[i].fields, now, true), cases[i].after_mismatch);
    }
}
END_TEST

static struct env_timer *armed;
static unsigned n_ready;

static uint64_t now(struct env *e TC_UNUSED)
{
    return 0;
}

static void timer_set(struct env *e TC_UNUSED, struct env_timer *t, uint64_t at TC_UNUSED)
{
    armed = t;
}

static void timer_cancel(struct env *e TC_UNUSED, struct env_timer *t TC_UNUSED)
{
    armed = NULL;
}

static void on_ready(struct s3_slot *slot TC_UNUSED)
{
    n_ready++;
}

static bool granted(struct s3 *s3, const char *id, struct s3_slot *slot, unsigned number, uint64_t len)
{
    *slot = (struct s3_slot){.number = number, .len = len, .ready = on_ready};
    s3_slot_request(s3, id, slot);
    return slot->layout != NULL;
}

START_TEST(layouts)
{
    struct env env = {.ops = &(struct env_ops){.now = now, .timer_set = timer_set, .timer_cancel = timer_cancel}};
    struct s3 s3 = {.files = &(struct files){.fs.env = &env}};
    struct s3_slot first, last, other;

    s3_layout_new(&s3, "a");
    ck_assert(!granted(&s3, "a", &last, 3, 7) && n_ready == 0);
    ck_assert(granted(&s3, "a", &first, 1, 100) && n_ready == 2 && last.layout && last.off == 200 && !armed);
    ck_assert(!granted(&s3, "a", &other, 2, 101) && !granted(&s3, "a", &other, 3, 7) && !granted(&s3, "unknown", &other, 1, 100));
    s3_slot_release(&first, false);
    s3_slot_release(&last, true);
    ck_assert(!granted(&s3, "a", &other, 1, 100) && granted(&s3, "a", &last, 3, 8));
    ck_assert(!s3_layout_close(&s3, "a") && !granted(&s3, "a", &other, 2, 100));
    s3_slot_release(&last, false);
    ck_assert(s3_layout_close(&s3, "a") && !s3_layout_close(&s3, "unknown"));

    s3_layout_new(&s3, "b");
    n_ready = 0;
    ck_assert(!granted(&s3, "b", &other, 2, 100));
    ASSERT(armed);
    armed->fn(armed);
    ck_assert(n_ready == 1 && !other.layout && !granted(&s3, "b", &other, 3, 100) && n_ready == 2);
    s3_layouts_free(&s3);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("s3");
    TCase *t = tcase_create("s3");
    SRunner *r;
    int failed;

    tcase_add_test(t, crcs);
    tcase_add_test(t, long_crcs);
    tcase_add_test(t, stale_records);
    tcase_add_test(t, layouts);
    suite_add_tcase(s, t);
    r = srunner_create(s);
    srunner_run_all(r, CK_ENV);
    failed = srunner_ntests_failed(r);
    srunner_free(r);
    return failed != 0;
}
