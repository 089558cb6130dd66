/* SPDX-License-Identifier: Apache-2.0 */
/*
 * AES-256-GCM of one content under a key that serves nothing else (PROTOCOL 12.2): the nonce is zero, the tag follows the bytes.
 *
 * One thread for each struct gcm.
 */
#pragma once

#include "common/base.h"

#define GCM_KEY_BYTES 32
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

/* @len bytes and their tag to @to, which may be @from. */
void gcm_seal(struct gcm *g, const uint8_t key[GCM_KEY_BYTES], const uint8_t *from, uint8_t *to, uint32_t len);
/* In place; the tag follows the @len bytes. False: it does not fit, and nobody may look at them. */
TC_MUST_CHECK bool gcm_open(struct gcm *g, const uint8_t key[GCM_KEY_BYTES], uint8_t *data, uint32_t len);
