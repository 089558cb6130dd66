/* SPDX-License-Identifier: Apache-2.0 */
/* Fuzzes the decryption of TLS records. Only an unmodified record that was encrypted with the right key may be accepted. */
#include "common/auth/tls_records.h"
#include "fuzz/fuzz.h"

static const uint8_t secret[TLS_SECRET_BYTES] = {1}, text[16400];
static const uint32_t sizes[] = {1, 300, sizeof text};

static struct gcm *gcm(void)
{
    static struct gcm *g;

    return g = g ? g : gcm_new(GCM_OPENSSL); /* sanitizers see nothing of the other */
}

static struct buf *sealed(uint32_t len)
{
    struct tls_records *r = tls_records_new(gcm(), secret);
    struct buf *b = tls_records_seal(r, 0, slice_of(text, len), slice_of(NULL, 0), 1);

    tls_records_free(r);
    return b;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct tls_records *r = tls_records_new(gcm(), secret);
    struct buf *said = tls_records_open(r, slice_of(data, size));

    if (said) {
        struct buf *again = sealed(said->len);

        ASSERT(memcmp(said->data, text, said->len) == 0);
        ASSERT(again->len == size && memcmp(again->data, data, size) == 0);
        buf_unref(again);
    }
    buf_unref(said);
    tls_records_free(r);
    return 0;
}

size_t fuzz_seed(uint64_t n, uint8_t *buf, size_t cap)
{
    struct buf *b = n < ARRAY_SIZE(sizes) ? sealed(sizes[n]) : NULL;
    size_t len = b ? b->len : 0;

    ASSERT(len <= cap);
    if (b)
        memcpy(buf, b->data, len);
    buf_unref(b);
    return len;
}
