/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements tls_records.h. OpenSSL performs the handshake and derives the keys, but records are framed here, as Linux does for kernel TLS.
 * OpenSSL's record path is long and has left the CPU caches by the next message, so it cost a tenth of a small read.
 *
 * Only what Tercet itself sends is accepted: unpadded data, in records that are all full except the last. A message may begin with one
 * KeyUpdate that requests none in return. Section numbers refer to RFC 8446.
 */
#include "common/auth/tls_records.h"

#include <string.h>

#include <openssl/core_names.h>
#include <openssl/kdf.h>
#include <openssl/params.h>
#include <sodium.h>

#define HEADER 5u                           /* outer type, legacy version and length */
#define EXTRA (HEADER + 1u + GCM_TAG_BYTES) /* the overhead of a record, including its inner type and tag */
#define CONTENT_MAX 16384u
#define TYPE_HANDSHAKE 22
#define TYPE_DATA 23
#define UPDATE_RECORDS (1u << 20)   /* The sending key is updated after this many records (5.5 allows 2^24.5), */
#define UPDATE_NS (3600 * NS_PER_S) /* or after this time. */

static const uint8_t header_start[3] = {TYPE_DATA, 3, 3};
static const uint8_t key_update[5] = {24, 0, 0, 1, 0}; /* 4.6.3, update_not_requested */

struct tls_records {
    struct gcm *gcm;
    struct gcm_key *key;
    uint64_t number; /* of the next record under this key */
    uint64_t since;  /* when this key first sealed a record; 0 if it has not yet */
    uint8_t iv[GCM_NONCE_BYTES];
    uint8_t next[TLS_SECRET_BYTES]; /* the secret after a KeyUpdate */
};

/* ---- keys ---- */

/* HKDF-Expand-Label with an empty context (7.1). */
static void expand(const uint8_t *secret, const char *label, uint8_t *ret, size_t len)
{
    static char digest[] = "SHA384", prefix[] = "tls13 ";
    int mode = EVP_KDF_HKDF_MODE_EXPAND_ONLY;
    const OSSL_PARAM params[] = {
        OSSL_PARAM_construct_int(OSSL_KDF_PARAM_MODE, &mode),
        OSSL_PARAM_construct_utf8_string(OSSL_KDF_PARAM_DIGEST, digest, 0),
        OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_KEY, (void *)secret, TLS_SECRET_BYTES),
        OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_PREFIX, prefix, strlen(prefix)),
        OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_LABEL, (void *)label, strlen(label)),
        OSSL_PARAM_construct_end(),
    };
    EVP_KDF *kdf = EVP_KDF_fetch(NULL, OSSL_KDF_NAME_TLS1_3_KDF, NULL);
    EVP_KDF_CTX *ctx = kdf ? EVP_KDF_CTX_new(kdf) : NULL;

    if (!ctx || EVP_KDF_derive(ctx, ret, len, params) <= 0)
        ASSERT(!"OpenSSL lacks what TLS 1.3 has to have");
    EVP_KDF_CTX_free(ctx); /* wipes it */
    EVP_KDF_free(kdf);
}

/* Switches to the next traffic secret, and wipes that secret once its keys are derived (7.2, 7.3). */
static void take_next(struct tls_records *r)
{
    uint8_t secret[TLS_SECRET_BYTES], key[GCM_KEY_BYTES];

    memcpy(secret, r->next, sizeof secret);
    expand(secret, "key", key, sizeof key);
    expand(secret, "iv", r->iv, sizeof r->iv);
    expand(secret, "traffic upd", r->next, sizeof r->next);
    gcm_key_free(r->key);
    r->key = gcm_key_new(r->gcm, key);
    r->number = 0;
    r->since = 0;
    sodium_memzero(secret, sizeof secret);
    sodium_memzero(key, sizeof key);
}

/* Returns the nonce of the next record. No nonce is returned twice for one key (5.3). */
static const uint8_t *next_nonce(struct tls_records *r, uint8_t ret[GCM_NONCE_BYTES])
{
    memcpy(ret, r->iv, GCM_NONCE_BYTES);
    for (unsigned i = 0; i < sizeof r->number; i++)
        ret[GCM_NONCE_BYTES - 1 - i] ^= (uint8_t)(r->number >> 8 * i);
    r->number++;
    return ret;
}

struct tls_records *tls_records_new(struct gcm *g, const uint8_t secret[TLS_SECRET_BYTES])
{
    struct tls_records *r = tc_calloc(1, sizeof *r);

    r->gcm = g;
    memcpy(r->next, secret, sizeof r->next);
    take_next(r);
    return r;
}

struct tls_records *tls_records_free(struct tls_records *r)
{
    if (!r)
        return NULL;
    gcm_key_free(r->key);
    sodium_memzero(r, sizeof *r);
    free(r);
    return NULL;
}

/* ---- sealing ---- */

/* Moves as much of @from as fits into @content, which already has @len bytes. Returns the new length. */
static uint32_t fill(uint8_t *content, uint32_t len, struct slice *from)
{
    uint32_t n = (uint32_t)MIN(from->len, (size_t)(CONTENT_MAX - len));

    if (n == 0)
        return len;
    memcpy(content + len, from->data, n);
    *from = slice_of((const uint8_t *)from->data + n, from->len - n);
    return len + n;
}

/* Appends records to @out until both slices are consumed (5.2). */
static void seal_all(struct tls_records *r, struct buf *out, uint8_t type, struct slice first, struct slice second)
{
    while (first.len + second.len > 0) {
        uint8_t *header = out->data + out->len, *content = header + HEADER, nonce[GCM_NONCE_BYTES];
        uint32_t len = fill(content, fill(content, 0, &first), &second);

        content[len++] = type;
        memcpy(header, header_start, sizeof header_start);
        header[3] = (uint8_t)((len + GCM_TAG_BYTES) >> 8);
        header[4] = (uint8_t)(len + GCM_TAG_BYTES);
        gcm_key_seal(r->key, &(struct gcm_text){next_nonce(r, nonce), slice_of(header, HEADER), content, content, len});
        out->len += HEADER + len + GCM_TAG_BYTES;
    }
}

struct buf *tls_records_seal(struct tls_records *r, uint32_t room, struct slice first, struct slice second, uint64_t now)
{
    size_t len = first.len + second.len;
    size_t most = room + sizeof key_update + len + (len / CONTENT_MAX + 2) * EXTRA;
    struct buf *out;

    ASSERT(len > 0 && most <= INT32_MAX);
    out = buf_new((uint32_t)most);
    out->len = room;
    if (r->number >= UPDATE_RECORDS || (r->since && now - r->since >= UPDATE_NS)) {
        seal_all(r, out, TYPE_HANDSHAKE, slice_of(key_update, sizeof key_update), slice_of(NULL, 0));
        take_next(r);
    }
    if (!r->since)
        r->since = now;
    seal_all(r, out, TYPE_DATA, first, second);
    return out;
}

/* ---- opening ---- */

/* Decrypts the first record of @in into @content, which must be as large as @in. Returns its type, or 0 if it is invalid. */
static uint8_t open_one(struct tls_records *r, struct slice *in, uint8_t *content, uint32_t *ret_len)
{
    const uint8_t *header = in->data;
    uint8_t nonce[GCM_NONCE_BYTES];
    uint32_t whole, len;

    if (in->len < HEADER || memcmp(header, header_start, sizeof header_start) != 0)
        return 0;
    whole = HEADER + ((uint32_t)header[3] << 8 | header[4]);
    if (whole <= EXTRA || whole > EXTRA + CONTENT_MAX || whole > in->len)
        return 0;
    len = whole - EXTRA;
    if (!gcm_key_open(r->key, &(struct gcm_text){next_nonce(r, nonce), slice_of(header, HEADER), header + HEADER, content, len + 1}))
        return 0;
    *in = slice_of(header + whole, in->len - whole);
    *ret_len = len;
    return content[len];
}

static bool open_all(struct tls_records *r, struct slice in, struct buf *out)
{
    for (bool first = true; in.len > 0; first = false) {
        uint8_t *content = out->data + out->len;
        uint32_t len = 0;
        uint8_t type = open_one(r, &in, content, &len);

        if (type == TYPE_DATA && (len == CONTENT_MAX || in.len == 0))
            out->len += len;
        else if (type == TYPE_HANDSHAKE && first && len == sizeof key_update && memcmp(content, key_update, len) == 0)
            take_next(r);
        else
            return false;
    }
    return out->len > 0;
}

struct buf *tls_records_open(struct tls_records *r, struct slice in)
{
    struct buf *out;

    if (in.len > INT32_MAX)
        return NULL;
    out = buf_new((uint32_t)in.len);
    if (open_all(r, in, out))
        return out;
    sodium_memzero(out->data, MIN(in.len, (size_t)out->len + CONTENT_MAX + 1));
    return buf_unref(out);
}
