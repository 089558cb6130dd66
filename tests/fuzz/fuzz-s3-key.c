/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes the parser for S3 buckets and keys. An accepted key must be a path of valid names that spells the same key, and percent-encoding
 * must be reversible.
 */
#include "fuzz/fuzz.h"
#include "gateway/s3/protocol/key.h"

static void check_path(const char *bucket, const char *key)
{
    struct path p;

    if (s3_key_path(bucket, key, &p) == S3_OK) {
        for (unsigned i = 1; i < p.n; i++) {
            size_t n = strlen(p.names[i]);

            ASSERT(n > 0 && n <= PATH_NAME_MAX && strcmp(p.names[i], ".") != 0 && strcmp(p.names[i], "..") != 0);
            ASSERT(!strchr(p.names[i], '/') && strncmp(key, p.names[i], n) == 0 && key[n] == (i + 1 < p.n || p.dir ? '/' : '\0'));
            key += n + (key[n] == '/');
        }
        ASSERT(*key == '\0');
        (void)s3_key_writable(&p);
    } else {
        ASSERT(p.n == 1 && p.dir);
    }
    path_fini(&p);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *bucket, *key, *encoded, *decoded;

    if (!s3_resource_parse((const char *)data, size, &bucket, &key))
        return 0;
    ASSERT(!strchr(bucket, '/') && IMPLIES(s3_bucket_name_valid(bucket), s3_bucket_name_visible(bucket)));
    check_path(bucket, key);
    encoded = s3_url_encode(key, size % 2);
    decoded = s3_url_decode(encoded, strlen(encoded));
    ASSERT(decoded && strcmp(decoded, key) == 0 && !strpbrk(encoded, "?#&+<> \r\n"));
    free(decoded);
    free(encoded);
    free(bucket);
    free(key);
    return 0;
}

size_t fuzz_seed(uint64_t n, uint8_t *buf, size_t cap)
{
    static const char *const texts[] = {"/docs/2026/a%20b+c.pdf", "docs/dir/", "/b.c-d/%2e%2e/x", "/abc/a//b/%C3%BC%2F.../.snapshots/s"};

    return n < ARRAY_SIZE(texts) ? fuzz_text(texts[n], buf, cap) : 0;
}
