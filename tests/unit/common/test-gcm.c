/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that the AES-GCM implementations agree, so that machines with different crypto libraries interoperate. ipsec-mb runs only where the
 * build has it and the CPU has VAES and AVX-512, so every result is also compared with GnuTLS, and each line of the output names the
 * libraries that really ran.
 */
#include <check.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <gnutls/crypto.h>
#include <sodium.h>

#include "common/auth/gcm.h"

#define GUARD 64 /* around the bytes: sanitizers do not see what a library's assembly writes */

static struct gcm *both[2];

static void setup(void)
{
    both[0] = gcm_new(GCM_FASTEST);
    both[1] = gcm_new(GCM_OPENSSL);
}

static void teardown(void)
{
    gcm_free(both[0]);
    gcm_free(both[1]);
}

/* Test cases 13 and 14 of the specification of GCM: key, nonce and text are zeros. */
START_TEST(known)
{
    static const uint8_t zeros[GCM_KEY_BYTES];
    uint8_t out[16 + GCM_TAG_BYTES];
    char hex[2 * sizeof out + 1];

    gcm_seal(both[_i], zeros, zeros, out, 0);
    ck_assert_str_eq(sodium_bin2hex(hex, sizeof hex, out, GCM_TAG_BYTES), "530f8afbc74536b9a963b4f1c4cb738b");
    gcm_seal(both[_i], zeros, zeros, out, 16);
    ck_assert_str_eq(sodium_bin2hex(hex, sizeof hex, out, sizeof out), "cea7403d4d606b6e074ec5d3baf39d18d0d1c8a799996bf0265b98b5d48ab919");
}
END_TEST

static bool gnutls_agrees(const uint8_t *key, const uint8_t *plain, uint32_t len, const uint8_t *sealed)
{
    static const uint8_t nonce[GCM_NONCE_BYTES];
    const gnutls_datum_t datum = {.data = (unsigned char *)key, .size = GCM_KEY_BYTES};
    size_t size = len + GCM_TAG_BYTES;
    uint8_t *want = tc_malloc(size);
    gnutls_aead_cipher_hd_t cipher;
    bool same = gnutls_aead_cipher_init(&cipher, GNUTLS_CIPHER_AES_256_GCM, &datum) == 0;

    if (same) {
        same = gnutls_aead_cipher_encrypt(cipher, nonce, sizeof nonce, NULL, 0, GCM_TAG_BYTES, plain, len, want, &size) == 0 &&
               memcmp(want, sealed, len + GCM_TAG_BYTES) == 0;
        gnutls_aead_cipher_deinit(cipher);
    }
    free(want);
    return same;
}

/* Each seals @len bytes, one where they lie and one elsewhere, and opens those of the other. */
static bool agree(uint32_t len)
{
    uint8_t seed[randombytes_SEEDBYTES] = {0}, *plain, *sealed[2];
    size_t at = GUARD + len % 61, end = at + len + GCM_TAG_BYTES, size = end + GUARD;
    const uint8_t *key;
    bool good;

    memcpy(seed, &len, sizeof len);
    key = plain = tc_malloc(size);
    randombytes_buf_deterministic(plain, size, seed);
    for (uint32_t i = 0; i < 2; i++) {
        sealed[i] = memcpy(tc_malloc(size), plain, size);
        gcm_seal(both[i], key, (len / 2 % 2 == i ? plain : sealed[i]) + at, sealed[i] + at, len);
    }
    good = memcmp(sealed[0], sealed[1], size) == 0 && gnutls_agrees(key, plain + at, len, sealed[0] + at);
    for (int i = 0; i < 2; i++) {
        good = good && gcm_open(both[!i], key, sealed[i] + at, len) && memcmp(sealed[i], plain, at + len) == 0 &&
               memcmp(sealed[i] + end, plain + end, GUARD) == 0;
        free(sealed[i]);
    }
    free(plain);
    return good;
}

/* Wide code has a path for each remainder, and one for where the last byte of its counter runs over. */
START_TEST(same_bytes)
{
    static const uint32_t large[] = {65535, 65536, 131072, (1u << 20) - 1, 1u << 20, (1u << 20) + 4099, (17u << 20) + 1};

    for (uint32_t len = 0; len <= 9000; len++)
        ck_assert_msg(agree(len), "%u bytes", len);
    for (size_t i = 0; i < ARRAY_SIZE(large); i++)
        ck_assert_msg(agree(large[i]), "%u bytes", large[i]);
}
END_TEST

START_TEST(changed)
{
    static const uint32_t sizes[] = {0, 1, 17, 2000};
    uint8_t key[GCM_KEY_BYTES] = {1}, other[GCM_KEY_BYTES] = {2}, sealed[2000 + GCM_TAG_BYTES] = {0}, copy[sizeof sealed];

    for (size_t s = 0; s < ARRAY_SIZE(sizes); s++) {
        uint32_t len = sizes[s];

        gcm_seal(both[_i], key, sealed, sealed, len);
        for (uint32_t i = 0; i < len + GCM_TAG_BYTES; i++) {
            memcpy(copy, sealed, sizeof copy);
            copy[i] ^= (uint8_t)(1 << i % 8);
            ck_assert_msg(!gcm_open(both[_i], key, copy, len), "byte %u of %u", i, len);
        }
        memcpy(copy, sealed, sizeof copy);
        ck_assert(!gcm_open(both[_i], other, copy, len));
        ck_assert(gcm_open(both[_i], key, sealed, len));
    }
}
END_TEST

int main(void)
{
    Suite *s = suite_create("gcm");
    SRunner *r = srunner_create(s);
    bool openssl_only;
    TCase *t;

    if (sodium_init() < 0)
        return 1;
    setup();
    openssl_only = strcmp(gcm_name(both[0]), gcm_name(both[1])) == 0;
    if (openssl_only)
        printf("# ipsec-mb was NOT tested: this build or this CPU cannot use it\n");
    t = tcase_create(openssl_only ? "OpenSSL and GnuTLS, without ipsec-mb" : "ipsec-mb, OpenSSL and GnuTLS");
    (void)fflush(stdout); /* or each test's process says it again */
    teardown();
    tcase_add_checked_fixture(t, setup, teardown);
    tcase_set_timeout(t, 120);
    tcase_add_loop_test(t, known, 0, 2);
    tcase_add_test(t, same_bytes);
    tcase_add_loop_test(t, changed, 0, 2);
    suite_add_tcase(s, t);
    srunner_run_all(r, CK_ENV);
    srunner_free(r);
    return 0;
}
