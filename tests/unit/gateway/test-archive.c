/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the gateway's tar and zip headers for files that are too large to write in a test, by leaving out their content.
 * tests/integration/http-api/test-gateway-uploads.py opens ordinary archives with Python, tar and unzip.
 */
#include <check.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "gateway/archive/archive.h"

#define GIB (UINT64_C(1) << 30)

/* As if @size bytes had been sent. */
static void add_file(struct archive *a, const char *path, uint64_t size)
{
    archive_begin(a, &(struct archive_entry){.path = path, .mode = S_IFREG | 0640, .uid = 3000000, .size = size, .mtime = NS_PER_S});
    a->left = 0;
    a->off += size;
    archive_end(a);
}

static uint64_t le(unsigned size, const char *p)
{
    uint64_t v = 0;

    while (size-- > 0)
        v = v << 8 | (uint8_t)p[size];
    return v;
}

static const char *find(const struct archive *a, const char *what, size_t len)
{
    return memmem(a->out.data, a->out.len, what, len);
}

START_TEST(pax)
{
    struct archive a = {.format = archive_format("tar")};
    char name[300];

    add_file(&a, "plain", 8 * GIB - 1);
    ck_assert_ptr_null(find(&a, "size=", 5));
    add_file(&a, "large", 8 * GIB);
    ck_assert_ptr_nonnull(find(&a, "19 size=8589934592\n", 19));
    ck_assert_ptr_nonnull(find(&a, "15 uid=3000000\n", 15));
    /* the length counts its own digits */
    for (size_t n = 101; n < sizeof name; n++) {
        char *end;
        const char *at;

        memset(name, 'n', n);
        name[n] = '\0';
        a.out.len = 0;
        add_file(&a, name, 0);
        at = a.out.data + 512;
        ck_assert_uint_eq(strtoul(at, &end, 10), (size_t)(end - at) + strlen(" path=") + n + 1);
        ck_assert_int_eq(at[strtoul(at, NULL, 10) - 1], '\n');
        ck_assert_uint_eq(a.out.len % 512, 0);
    }
    archive_fini(&a);
}
END_TEST

/* From the end of the archive to its entries, as a reader goes. */
START_TEST(zip64)
{
    struct archive a = {.format = archive_format("zip")};
    const char *end, *central;
    uint64_t start, sent;

    add_file(&a, "small", 10);
    add_file(&a, "large", 5 * GIB);
    add_file(&a, "far", 10);
    sent = a.off - a.out.len; /* content, which is not in out */
    archive_finish(&a);
    end = a.out.data + a.out.len - 22;
    ck_assert_uint_eq(le(4, end), 0x06054b50);
    ck_assert_uint_eq(le(4, end + 16), UINT32_MAX);
    ck_assert_uint_eq(le(4, end - 20), 0x07064b50);
    end = a.out.data + (le(8, end - 20 + 8) - sent);
    ck_assert_uint_eq(le(4, end), 0x06064b50);
    ck_assert_uint_eq(le(8, end + 24), 3);
    start = le(8, end + 48);
    ck_assert_uint_eq(start, a.off);
    central = a.out.data + (start - sent);
    ck_assert_uint_eq(start + le(8, end + 40) - sent, (uint64_t)(end - a.out.data));
    for (size_t i = 0; i < 3; i++) {
        static const uint64_t sizes[] = {10, 5 * GIB, 10};
        size_t name = le(2, central + 28), extra = le(2, central + 30);
        const char *more = central + 46 + name;

        ck_assert_uint_eq(le(4, central), 0x02014b50);
        ck_assert_uint_eq(le(4, central + 24), MIN(sizes[i], UINT32_MAX));
        if (i == 1) {
            ck_assert_uint_eq(le(2, more), 1);
            ck_assert_uint_eq(le(8, more + 4), sizes[i]);
            ck_assert_uint_eq(le(8, more + 12), sizes[i] + 5 * (sizes[i] / 65535 + 1)); /* with the headers of deflate's blocks */
        }
        if (i == 2) { /* its header is there */
            ck_assert_uint_eq(le(2, more), 1);
            ck_assert_uint_eq(le(4, a.out.data + (le(8, more + 4) - sent + 10)), 0x04034b50);
        }
        central = more + extra;
    }
    ck_assert_ptr_eq(central, end);
    archive_fini(&a);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("archive");
    TCase *t = tcase_create("large");
    SRunner *r;

    tcase_add_test(t, pax);
    tcase_add_test(t, zip64);
    suite_add_tcase(s, t);
    r = srunner_create(s);
    srunner_run_all(r, CK_ENV);
    srunner_free(r);
    return 0;
}
