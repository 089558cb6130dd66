/* SPDX-License-Identifier: Apache-2.0 */
/*
 * OpenSSL 3.0 does not use VAES. Where the processor has it with AVX-512, Intel's ipsec-mb is three times as fast, so it is taken
 * there if the build has it. Everywhere else OpenSSL computes.
 */
#include "common/gcm.h"

#include <openssl/err.h>
#include <openssl/evp.h>
#include <sodium.h>
#ifdef TC_HAVE_IPSEC_MB
#define NO_COMPAT_IMB_API_053 /* its old names have no prefix */
#include <intel-ipsec-mb.h>
#endif

/* Each key seals once, so the nonce may always be the same. */
static const uint8_t nonce[12];

struct gcm {
    EVP_CIPHER *cipher;
    EVP_CIPHER_CTX *ctx;
    struct IMB_MGR *vaes; /* NULL: OpenSSL computes */
};

/* ---- ipsec-mb ---- */

#ifdef TC_HAVE_IPSEC_MB

static struct IMB_MGR *vaes_new(void)
{
    const uint64_t needed = IMB_CPUFLAGS_AVX512_T2; /* with VAES */
    IMB_MGR *m;

    /* The compiler's test also asks whether the kernel keeps the wide registers. */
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

/* The library answers wrong arguments by doing nothing: all of these are right. */
static void vaes_run(struct IMB_MGR *m, bool seals, const uint8_t *key, const uint8_t *from, uint8_t *to, uint32_t len, uint8_t *ret_tag)
{
    _Alignas(64) struct gcm_key_data expanded;
    struct gcm_context_data state;

    ASSERT(key && (len == 0 || (from && to)));
    IMB_AES256_GCM_PRE(m, key, &expanded);
    if (seals)
        IMB_AES256_GCM_ENC(m, &expanded, &state, to, from, len, nonce, NULL, 0, ret_tag, GCM_TAG_BYTES);
    else
        IMB_AES256_GCM_DEC(m, &expanded, &state, to, from, len, nonce, NULL, 0, ret_tag, GCM_TAG_BYTES);
    sodium_memzero(&expanded, sizeof expanded);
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

static void vaes_run(struct IMB_MGR *m TC_UNUSED, bool seals TC_UNUSED, const uint8_t *key TC_UNUSED, const uint8_t *from TC_UNUSED,
                     uint8_t *to TC_UNUSED, uint32_t len TC_UNUSED, uint8_t *ret_tag TC_UNUSED)
{
    ASSERT(!"this build has ipsec-mb");
}

#endif

/* ---- either ---- */

struct gcm *gcm_new(enum gcm_library library)
{
    struct gcm *g = tc_calloc(1, sizeof *g);

    g->vaes = library == GCM_FASTEST ? vaes_new() : NULL;
    if (g->vaes)
        return g;
    g->cipher = EVP_CIPHER_fetch(NULL, "AES-256-GCM", NULL);
    g->ctx = EVP_CIPHER_CTX_new();
    if (!g->cipher || !g->ctx || !EVP_EncryptInit_ex2(g->ctx, g->cipher, NULL, NULL, NULL))
        ASSERT(!"AES-GCM is there");
    return g;
}

struct gcm *gcm_free(struct gcm *g)
{
    if (!g)
        return NULL;
    vaes_free(g->vaes);
    EVP_CIPHER_CTX_free(g->ctx);
    EVP_CIPHER_free(g->cipher);
    free(g);
    return NULL;
}

const char *gcm_name(const struct gcm *g)
{
    return g->vaes ? "ipsec-mb" : "OpenSSL";
}

/* OpenSSL has a key until it gets the next. */
static void openssl_forget(struct gcm *g)
{
    static const uint8_t none[GCM_KEY_BYTES];

    if (!EVP_EncryptInit_ex2(g->ctx, NULL, none, NULL, NULL))
        ASSERT(!"AES-GCM does not fail");
}

void gcm_seal(struct gcm *g, const uint8_t key[GCM_KEY_BYTES], const uint8_t *from, uint8_t *to, uint32_t len)
{
    int n = 0, end = 0;

    ASSERT(len <= INT32_MAX);
    if (g->vaes) {
        vaes_run(g->vaes, true, key, from, to, len, to + len);
        return;
    }
    if (!EVP_EncryptInit_ex2(g->ctx, NULL, key, nonce, NULL) || !EVP_EncryptUpdate(g->ctx, to, &n, from, (int)len) ||
        !EVP_EncryptFinal_ex(g->ctx, to + n, &end) || !EVP_CIPHER_CTX_ctrl(g->ctx, EVP_CTRL_AEAD_GET_TAG, GCM_TAG_BYTES, to + len))
        ASSERT(!"AES-GCM does not fail");
    openssl_forget(g);
}

bool gcm_open(struct gcm *g, const uint8_t key[GCM_KEY_BYTES], uint8_t *data, uint32_t len)
{
    uint8_t tag[GCM_TAG_BYTES];
    int n = 0, end = 0;
    bool fits;

    if (len > INT32_MAX)
        return false;
    if (g->vaes) {
        for (size_t i = 0; i < sizeof tag; i++) /* one that was not computed does not fit */
            tag[i] = (uint8_t)~data[len + i];
        vaes_run(g->vaes, false, key, data, data, len, tag);
        return crypto_verify_16(tag, data + len) == 0;
    }
    fits = EVP_DecryptInit_ex2(g->ctx, NULL, key, nonce, NULL) && EVP_DecryptUpdate(g->ctx, data, &n, data, (int)len) &&
           EVP_CIPHER_CTX_ctrl(g->ctx, EVP_CTRL_AEAD_SET_TAG, GCM_TAG_BYTES, data + len) && EVP_DecryptFinal_ex(g->ctx, data + n, &end);
    if (!fits)
        ERR_clear_error();
    openssl_forget(g);
    return fits;
}
