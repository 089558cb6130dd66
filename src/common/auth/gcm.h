/* SPDX-License-Identifier: Apache-2.0 */
/*
 * AES-256-GCM. The tag follows the bytes.
 *
 * One thread for each struct gcm and its keys.
 */
#pragma once

#include "common/base/buf.h"

#define GCM_KEY_BYTES 32
#define GCM_NONCE_BYTES 12
#define GCM_TAG_BYTES 16

/* Who computes. All give the same bytes. */
enum gcm_library {
    GCM_FASTEST, /* of this build, on this processor */
    GCM_OPENSSL,
};

struct gcm;
struct gcm *gcm_new(enum gcm_library library);
struct gcm *gcm_free(struct gcm *g); /* accepts NULL, returns NULL */
/* "OpenSSL" or "ipsec-mb". */
const char *gcm_name(const struct gcm *g);

/* ---- one content under a key that serves nothing else (PROTOCOL 12.2): the nonce is zero ---- */

/* @len bytes and their tag to @to, which may be @from. */
void gcm_seal(struct gcm *g, const uint8_t key[GCM_KEY_BYTES], const uint8_t *from, uint8_t *to, uint32_t len);
/* In place; the tag follows the @len bytes. False: it does not fit, and nobody may look at them. */
TC_MUST_CHECK bool gcm_open(struct gcm *g, const uint8_t key[GCM_KEY_BYTES], uint8_t *data, uint32_t len);

/* ---- many contents under one key ---- */

struct gcm_text {
    const uint8_t *nonce; /* GCM_NONCE_BYTES: the caller sees to it that a key never seals twice with the same */
    struct slice bound;   /* not encrypted, but the tag fits it alone */
    const uint8_t *from;
    uint8_t *to; /* @from, or apart from it */
    uint32_t len;
};

struct gcm_key;
/* Borrows @g until it is freed. */
struct gcm_key *gcm_key_new(struct gcm *g, const uint8_t key[GCM_KEY_BYTES]);
struct gcm_key *gcm_key_free(struct gcm_key *k); /* wipes it; accepts NULL, returns NULL */
void gcm_key_seal(struct gcm_key *k, const struct gcm_text *t);
/* False: the tag does not fit, and nobody may look at what was written. */
TC_MUST_CHECK bool gcm_key_open(struct gcm_key *k, const struct gcm_text *t);
