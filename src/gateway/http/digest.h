/* SPDX-License-Identifier: Apache-2.0 */
/* Checksums that a client sends with a body, as RFC 9530 writes them, checked while the body comes. Pure. */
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

/* @header: the value of Repr-Digest, NULL if there is none. Returns NULL, or what is wrong with it, as static text. */
TC_MUST_CHECK const char *digest_start(struct digest *d, const char *header);
void digest_add(struct digest *d, const void *data, size_t len);
/* Once, at the end. */
TC_MUST_CHECK bool digest_holds(struct digest *d);
