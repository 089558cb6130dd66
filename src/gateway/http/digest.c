/* SPDX-License-Identifier: Apache-2.0 */
/* Implements digest.h. If the header has both checksums, SHA-256 is used. */
#include "gateway/http/digest.h"

#include <string.h>
#include <strings.h>

/* Finds the value of @key in a dictionary such as "sha-256=:...:, sha-512=:...:". Returns NULL if it is absent. */
static const char *find(const char *list, const char *key)
{
    size_t n = strlen(key);

    while (*list) {
        list += strspn(list, " \t,");
        if (strncasecmp(list, key, n) == 0 && list[n] == '=')
            return list + n + 1;
        list += strcspn(list, ",");
    }
    return NULL;
}

static bool read_value(const char *text, uint8_t *out, size_t size)
{
    const char *end;
    size_t len;

    return text[0] == ':' && sodium_base642bin(out, size, text + 1, strcspn(text + 1, ":"), NULL, &len, &end,
                                               sodium_base64_VARIANT_ORIGINAL) == 0 &&
           len == size && *end == ':';
}

const char *digest_start(struct digest *d, const char *header)
{
    const char *value;

    *d = (struct digest){.kind = DIGEST_NONE};
    if (!header)
        return NULL;
    value = find(header, "sha-256");
    if (value) {
        d->kind = DIGEST_SHA256;
        crypto_hash_sha256_init(&d->sha256);
        return read_value(value, d->wanted,
                          crypto_hash_sha256_BYTES) ? NULL : "the sha-256 value must be 32 bytes in base64, between colons";
    }
    value = find(header, "sha-512");
    if (value) {
        d->kind = DIGEST_SHA512;
        crypto_hash_sha512_init(&d->sha512);
        return read_value(value, d->wanted,
                          crypto_hash_sha512_BYTES) ? NULL : "the sha-512 value must be 64 bytes in base64, between colons";
    }
    return "only sha-256 and sha-512 are supported";
}

void digest_add(struct digest *d, const void *data, size_t len)
{
    if (d->kind == DIGEST_SHA256)
        (void)crypto_hash_sha256_update(&d->sha256, data, len);
    else if (d->kind == DIGEST_SHA512)
        (void)crypto_hash_sha512_update(&d->sha512, data, len);
}

bool digest_holds(struct digest *d)
{
    uint8_t is[crypto_hash_sha512_BYTES];

    if (d->kind == DIGEST_NONE)
        return true;
    if (d->kind == DIGEST_SHA256)
        (void)crypto_hash_sha256_final(&d->sha256, is);
    else
        (void)crypto_hash_sha512_final(&d->sha512, is);
    return memcmp(is, d->wanted, d->kind == DIGEST_SHA256 ? crypto_hash_sha256_BYTES : crypto_hash_sha512_BYTES) == 0;
}
