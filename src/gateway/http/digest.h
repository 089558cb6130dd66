/* SPDX-License-Identifier: Apache-2.0 */
/* Verifies an uploaded body against the SHA-256 or SHA-512 checksum in its Repr-Digest header (RFC 9530), incrementally as it arrives. */
#pragma once

#include <sodium.h>

#include "common/base/base.h"

struct digest {
    enum { DIGEST_NONE, DIGEST_SHA256, DIGEST_SHA512 } kind;
    uint8_t wanted[crypto_hash_sha512_BYTES];
    union {
        crypto_hash_sha256_state sha256;
        crypto_hash_sha512_state sha512;
    };
};

/* @header is the value of Repr-Digest, or NULL if there is none. Returns NULL, or a static description of what is wrong with it. */
TC_MUST_CHECK const char *digest_start(struct digest *d, const char *header);
void digest_add(struct digest *d, const void *data, size_t len);
/* Whether the body matches the checksum, or no checksum was given. Call it once, after the last digest_add(). */
TC_MUST_CHECK bool digest_holds(struct digest *d);
