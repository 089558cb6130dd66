/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes the parser for the extended attribute that holds a file's S3 metadata, which anyone on a mount can set. It must yield no malformed
 * header, and no part that lies outside the file.
 */
#include "fuzz/fuzz.h"
#include "gateway/s3/objects/record.h"

#define SIZE 100

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct s3_object o = {.node = {.mode = S_IFREG, .size = SIZE, .mtime = 2, .file = 3, .epoch = 4}};
    char etag[S3_ETAG_SIZE], *text;

    s3_record_parse((const char *)data, size, &o.record);
    text = s3_record_format(&o.record);
    ASSERT(o.record.n == 0 || (strlen(text) == size && memcmp(text, data, size) == 0));
    for (unsigned i = 0; i < o.record.n; i++)
        ASSERT(!strpbrk(o.record.items[i].name, ": \r\n") && !strpbrk(o.record.items[i].value, "\r\n"));
    s3_object_validate(&o);
    ASSERT(s3_object_matches(&o, s3_object_etag(&o, etag)));
    for (uint64_t number = 0, off, len, count; number < 6; number++) {
        if (s3_object_part(&o, number, &off, &len, &count))
            ASSERT(off <= SIZE && len <= SIZE - off);
    }
    free(text);
    s3_fields_fini(&o.record);
    return 0;
}

size_t fuzz_seed(uint64_t n, uint8_t *buf, size_t cap)
{
    static const char *const texts[] = {"size: 100\nmtime: 2\ninode: 3\nepoch: 4\netag: 0123abcd-3\nparts: 40*2,20*1\nx-amz-meta-a: b c\n",
                                        "part: 1\nparts: 1*100\nalgorithm: CRC32\nchecksum: AAAAAA==\n", "directory: implied\n"};

    return n < ARRAY_SIZE(texts) ? fuzz_text(texts[n], buf, cap) : 0;
}
