/* SPDX-License-Identifier: Apache-2.0 */
/*
 * AES-256-GCM authenticated encryption, for TLS records and for message payloads. To "seal" is to encrypt and append the authentication
 * tag, and to "open" is to verify the tag and decrypt.
 *
 * A struct gcm and the keys that were made from it must be used by one thread at a time. The implementation is Intel's ipsec-mb if the
 * build includes it and the CPU has VAES and AVX-512, and OpenSSL otherwise.
 */
#pragma once

#include "common/base/buf.h"

#define GCM_KEY_BYTES 32
#define GCM_NONCE_BYTES 12
#define GCM_TAG_BYTES 16

/* The implementation to use. All of them produce the same bytes. */
enum gcm_library {
    GCM_FASTEST, /* the fastest one that this build and this CPU support */
    GCM_OPENSSL,
};

struct gcm;
struct gcm *gcm_new(enum gcm_library library);
struct gcm *gcm_free(struct gcm *g); /* accepts NULL, returns NULL */
/* Returns the name of the implementation in use: "OpenSSL" or "ipsec-mb". */
const char *gcm_name(const struct gcm *g);

/* ---- single-use keys (PROTOCOL 12.2): each key seals one message, so the nonce is zero ---- */

/* Writes @len encrypted bytes and then the tag to @to, which may be the same as @from. */
void gcm_seal(struct gcm *g, const uint8_t key[GCM_KEY_BYTES], const uint8_t *from, uint8_t *to, uint32_t len);
/* Decrypts @len bytes in place; the tag follows them. Returns false if the tag is wrong, and the bytes must not be used then. */
TC_MUST_CHECK bool gcm_open(struct gcm *g, const uint8_t key[GCM_KEY_BYTES], uint8_t *data, uint32_t len);
/* The same into @to, which is @from or does not overlap it. */
TC_MUST_CHECK bool gcm_open_into(struct gcm *g, const uint8_t key[GCM_KEY_BYTES], const uint8_t *from, uint8_t *to, uint32_t len);

/* ---- keys that seal many messages ---- */

struct gcm_text {
    const uint8_t *nonce; /* GCM_NONCE_BYTES; the caller must never seal twice with the same key and nonce */
    struct slice bound;   /* associated data, which is authenticated but not encrypted */
    const uint8_t *from;
    uint8_t *to; /* either equal to @from or not overlapping it */
    uint32_t len;
};

struct gcm_key;
/* Borrows @g until it is freed. */
struct gcm_key *gcm_key_new(struct gcm *g, const uint8_t key[GCM_KEY_BYTES]);
struct gcm_key *gcm_key_free(struct gcm_key *k); /* wipes it; accepts NULL, returns NULL */
void gcm_key_seal(struct gcm_key *k, const struct gcm_text *t);
/* Returns false if the tag is wrong. The output must not be used then. */
TC_MUST_CHECK bool gcm_key_open(struct gcm_key *k, const struct gcm_text *t);
