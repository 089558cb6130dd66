/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements gcm.h with one of two libraries. OpenSSL 3.0 does not use the VAES instructions, so Intel's ipsec-mb is three times as fast on
 * CPUs that have VAES and AVX-512. It is used on those CPUs if the build includes it, and OpenSSL is used everywhere else.
 */
#include "common/auth/gcm.h"

#include <string.h>

#include <openssl/err.h>
#include <openssl/evp.h>
#include <sodium.h>
#ifdef TC_HAVE_IPSEC_MB
#define NO_COMPAT_IMB_API_053 /* its old names have no prefix */
#include <intel-ipsec-mb.h>
#endif

struct gcm_key {
#ifdef TC_HAVE_IPSEC_MB
    _Alignas(64) struct gcm_key_data expanded;
#endif
    struct IMB_MGR *vaes; /* NULL if OpenSSL is used */
    EVP_CIPHER_CTX *ctx;  /* holds the key if OpenSSL is used */
};

struct gcm {
    struct gcm_key *once; /* reused for each single-use key */
    EVP_CIPHER *cipher;
    struct IMB_MGR *vaes;
};

/* ---- ipsec-mb ---- */

#ifdef TC_HAVE_IPSEC_MB

static struct IMB_MGR *vaes_new(void)
{
    const uint64_t needed = IMB_CPUFLAGS_AVX512_T2; /* with VAES */
    IMB_MGR *m;

    /* The compiler's test also checks that the kernel saves the AVX-512 registers. */
    if (!__builtin_cpu_supports("avx512f") || (imb_get_feature_flags() & needed) != needed)
        return NULL;
    m = alloc_mb_mgr(0);
    if (!m)
        return NULL;
    init_mb_mgr_avx512(m);
    if (imb_get_errno(m) == 0)
        return m;
    free_mb_mgr(m);
    return NULL;
}

static void vaes_free(struct IMB_MGR *m)
{
    if (m)
        free_mb_mgr(m);
}

/* A NULL @key wipes the key. */
static void vaes_set(struct gcm_key *k, const uint8_t *key)
{
    if (key)
        IMB_AES256_GCM_PRE(k->vaes, key, &k->expanded);
    else
        sodium_memzero(&k->expanded, sizeof k->expanded);
}

/* The library silently does nothing if an argument is invalid, so they are asserted here. */
static void vaes_run(struct gcm_key *k, bool seals, const struct gcm_text *t, uint8_t *ret_tag)
{
    struct gcm_context_data state;

    ASSERT(t->nonce && (t->len == 0 || (t->from && t->to)) && (t->bound.len == 0 || t->bound.data));
    if (seals)
        IMB_AES256_GCM_ENC(k->vaes, &k->expanded, &state, t->to, t->from, t->len, t->nonce, t->bound.data, t->bound.len, ret_tag,
                           GCM_TAG_BYTES);
    else
        IMB_AES256_GCM_DEC(k->vaes, &k->expanded, &state, t->to, t->from, t->len, t->nonce, t->bound.data, t->bound.len, ret_tag,
                           GCM_TAG_BYTES);
    sodium_memzero(&state, sizeof state);
}

#else

static struct IMB_MGR *vaes_new(void)
{
    return NULL;
}

static void vaes_free(struct IMB_MGR *m TC_UNUSED)
{
}

static void vaes_set(struct gcm_key *k TC_UNUSED, const uint8_t *key TC_UNUSED)
{
    ASSERT(!"this build has ipsec-mb");
}

static void vaes_run(struct gcm_key *k TC_UNUSED, bool seals TC_UNUSED, const struct gcm_text *t TC_UNUSED, uint8_t *ret_tag TC_UNUSED)
{
    ASSERT(!"this build has ipsec-mb");
}

#endif

/* ---- OpenSSL ---- */

/* A NULL @key wipes the key. OpenSSL retains a key until it is given another, so it is given zeros. */
static void openssl_set(struct gcm_key *k, const uint8_t *key)
{
    static const uint8_t none[GCM_KEY_BYTES];

    if (!EVP_EncryptInit_ex2(k->ctx, NULL, key ? key : none, NULL, NULL))
        ASSERT(!"AES-GCM does not fail");
}

/* Encrypts or decrypts the text. The caller handles the tag. */
static void openssl_run(struct gcm_key *k, bool seals, const struct gcm_text *t)
{
    int n = 0;

    if (!EVP_CipherInit_ex2(k->ctx, NULL, NULL, t->nonce, seals, NULL) ||
        (t->bound.len && !EVP_CipherUpdate(k->ctx, NULL, &n, t->bound.data, (int)t->bound.len)) ||
        !EVP_CipherUpdate(k->ctx, t->to, &n, t->from, (int)t->len) || n != (int)t->len)
        ASSERT(!"AES-GCM does not fail");
}

/* ---- both libraries ---- */

static void key_set(struct gcm_key *k, const uint8_t *key)
{
    if (k->vaes)
        vaes_set(k, key);
    else
        openssl_set(k, key);
}

struct gcm_key *gcm_key_new(struct gcm *g, const uint8_t key[GCM_KEY_BYTES])
{
    struct gcm_key *k = tc_aligned(_Alignof(struct gcm_key), sizeof *k);

    k->vaes = g->vaes;
    k->ctx = g->vaes ? NULL : EVP_CIPHER_CTX_new();
    if (!g->vaes && (!k->ctx || !EVP_EncryptInit_ex2(k->ctx, g->cipher, NULL, NULL, NULL)))
        ASSERT(!"AES-GCM is there");
    key_set(k, key);
    return k;
}

struct gcm_key *gcm_key_free(struct gcm_key *k)
{
    if (!k)
        return NULL;
    EVP_CIPHER_CTX_free(k->ctx); /* wipes it */
    sodium_memzero(k, sizeof *k);
    free(k);
    return NULL;
}

void gcm_key_seal(struct gcm_key *k, const struct gcm_text *t)
{
    uint8_t *tag = t->to + t->len;
    int none = 0;

    ASSERT(t->len <= INT32_MAX);
    if (k->vaes) {
        vaes_run(k, true, t, tag);
        return;
    }
    openssl_run(k, true, t);
    if (!EVP_EncryptFinal_ex(k->ctx, tag, &none) || !EVP_CIPHER_CTX_ctrl(k->ctx, EVP_CTRL_AEAD_GET_TAG, GCM_TAG_BYTES, tag))
        ASSERT(!"AES-GCM does not fail");
}

bool gcm_key_open(struct gcm_key *k, const struct gcm_text *t)
{
    const uint8_t *given = t->from + t->len;
    uint8_t tag[GCM_TAG_BYTES];
    int none = 0;

    if (t->len > INT32_MAX)
        return false;
    if (k->vaes) {
        for (size_t i = 0; i < sizeof tag; i++) /* If the library does nothing, the comparison must fail. */
            tag[i] = (uint8_t)~given[i];
        vaes_run(k, false, t, tag);
        return crypto_verify_16(tag, given) == 0;
    }
    openssl_run(k, false, t);
    memcpy(tag, given, sizeof tag);
    if (EVP_CIPHER_CTX_ctrl(k->ctx, EVP_CTRL_AEAD_SET_TAG, sizeof tag, tag) > 0 && EVP_DecryptFinal_ex(k->ctx, tag, &none) > 0)
        return true;
    ERR_clear_error();
    return false;
}

struct gcm *gcm_new(enum gcm_library library)
{
    struct gcm *g = tc_calloc(1, sizeof *g);

    g->vaes = library == GCM_FASTEST ? vaes_new() : NULL;
    g->cipher = g->vaes ? NULL : EVP_CIPHER_fetch(NULL, "AES-256-GCM", NULL);
    ASSERT(g->vaes || g->cipher);
    g->once = gcm_key_new(g, NULL);
    return g;
}

struct gcm *gcm_free(struct gcm *g)
{
    if (!g)
        return NULL;
    gcm_key_free(g->once);
    vaes_free(g->vaes);
    EVP_CIPHER_free(g->cipher);
    free(g);
    return NULL;
}

const char *gcm_name(const struct gcm *g)
{
    return g->vaes ? "ipsec-mb" : "OpenSSL";
}

/* Each of these keys seals once, so the nonce may always be the same. */
static const uint8_t zero_nonce[GCM_NONCE_BYTES];

void gcm_seal(struct gcm *g, const uint8_t key[GCM_KEY_BYTES], const uint8_t *from, uint8_t *to, uint32_t len)
{
    ASSERT(key);
    key_set(g->once, key);
    gcm_key_seal(g->once, &(struct gcm_text){.nonce = zero_nonce, .from = from, .to = to, .len = len});
    key_set(g->once, NULL);
}

bool gcm_open(struct gcm *g, const uint8_t key[GCM_KEY_BYTES], uint8_t *data, uint32_t len)
{
    return gcm_open_into(g, key, data, data, len);
}

bool gcm_open_into(struct gcm *g, const uint8_t key[GCM_KEY_BYTES], const uint8_t *from, uint8_t *to, uint32_t len)
{
    bool fits;

    ASSERT(key);
    key_set(g->once, key);
    fits = gcm_key_open(g->once, &(struct gcm_text){.nonce = zero_nonce, .from = from, .to = to, .len = len});
    key_set(g->once, NULL);
    return fits;
}
