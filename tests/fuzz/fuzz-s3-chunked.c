/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes the decoder for aws-chunked bodies. The first byte of the input chooses the variant. The result must not depend on how the body is
 * split into pieces.
 */
#include "fuzz/fuzz.h"
#include "gateway/s3/protocol/chunked.h"
#include "gateway/s3/protocol/crc.h"

struct outcome {
    enum s3_error error;
    uint64_t crc;
};

static struct outcome decode(uint8_t form, const char *body, size_t len, size_t piece)
{
    static char scope[] = "20261227/r/s3/aws4_request";
    struct s3_signature signature = {.scope = scope};
    struct s3_chunked c = {.signature = form & 1 ? &signature : NULL, .trailer_name = form & 2 ? "x-amz-checksum-crc32" : NULL};
    struct outcome outcome = {0};

    for (size_t at = 0; at < len && c.error == S3_OK;) {
        size_t n = MIN(piece, len - at);

        if (c.left == 0) {
            n = s3_chunked_frame(&c, body + at, n);
        } else {
            n = (size_t)MIN(n, c.left);
            s3_chunked_data(&c, body + at, n);
            outcome.crc = s3_crc_add(S3_CRC_32, outcome.crc, body + at, n);
        }
        ASSERT(n > 0);
        at += n;
    }
    outcome.error = s3_chunked_end(&c);
    ASSERT(IMPLIES(c.signature, outcome.error != S3_OK));
    s3_chunked_fini(&c);
    return outcome;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct outcome whole, split;

    if (size == 0)
        return 0;
    whole = decode(data[0], (const char *)data + 1, size - 1, size);
    split = decode(data[0], (const char *)data + 1, size - 1, 1 + size % 3);
    ASSERT(whole.error == split.error && whole.crc == split.crc);
    return 0;
}

size_t fuzz_seed(uint64_t n, uint8_t *buf, size_t cap)
{
    static const char *const texts[] = {"0" "5\r\nhello\r\nA\r\n0123456789\r\n0\r\n\r\n",
                                        "2" "3\r\nabc\r\n0\r\nx-amz-checksum-crc32:NSRBwg==\n\r\n\r\n",
                                        "1" "3;chunk-signature=00\r\nabc\r\n0;chunk-signature=00\r\n\r\n",
                                        "3" "0;chunk-signature=00\r\nx-amz-checksum-crc32:AAAAAA==\r\nx-amz-trailer-signature:00\r\n\r\n"};

    return n < ARRAY_SIZE(texts) ? fuzz_text(texts[n], buf, cap) : 0;
}
