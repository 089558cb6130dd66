/* SPDX-License-Identifier: Apache-2.0 */
/* Fuzzes the continuation tokens of S3 listings. Formatting a parsed token must give the same text, so that no part of a key is lost. */
#include "fuzz/fuzz.h"
#include "gateway/s3/protocol/list_token.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *token = tc_calloc(size + 1, 1), *key, *again;
    struct s3_seen seen;

    if (size)
        memcpy(token, data, size);
    key = tc_strdup(token);
    s3_token_parse(key, &seen);
    again = s3_token_format(key, &seen);
    ASSERT(strcmp(again, token) == 0);
    free(again);
    free(key);
    free(token);
    return 0;
}

size_t fuzz_seed(uint64_t n, uint8_t *buf, size_t cap)
{
    static const char *const texts[] = {"a/b", "a/b//tercet_0123456789abcdef", "dir///tercet_0000000000000000ffffffffffffffff"};

    return n < ARRAY_SIZE(texts) ? fuzz_text(texts[n], buf, cap) : 0;
}
