/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Creates, validates and verifies the credentials in the users file: password hashes (through libcrypt), token hashes and S3 secrets. A
 * hash whose cost would let one login stall the gateway is refused. The declarations are in users.h.
 */
#include <assert.h>
#include <crypt.h>
#include <sodium.h>
#include <string.h>

#include "users/users.h"

#define TOKEN_HASH "$token$"
#define TOKEN_PREFIX "tct_"
#define S3_SECRET_LEN 40
#define BASE64_OF_32 43
#define BCRYPT_LEN 60
#define BCRYPT_COST_MAX 15 /* 2 s */
#define SHA_ROUNDS_MAX 1000000
#define YESCRYPT_N_MAX 'B' /* 64 MiB */
#define PASSWORD_MAX 511   /* of libcrypt */

bool hash_is_token(const char *hash)
{
    return strncmp(hash, TOKEN_HASH, strlen(TOKEN_HASH)) == 0;
}

const char *hash_s3_secret(const char *hash)
{
    return strncmp(hash, S3_HASH, strlen(S3_HASH)) == 0 ? hash + strlen(S3_HASH) : NULL;
}

static const char *bcrypt_problem(const char *hash)
{
    unsigned long cost = strtoul(hash + 4, NULL, 10);

    if (strlen(hash) != BCRYPT_LEN || hash[6] != '$')
        return "the hash is truncated or malformed";
    return cost > BCRYPT_COST_MAX ? "the hash would take several seconds per login; create one with htpasswd -B -C 10" : NULL;
}

static const char *sha_problem(const char *hash)
{
    if (strncmp(hash + 3, "rounds=", 7) == 0 && strtoul(hash + 10, NULL, 10) > SHA_ROUNDS_MAX)
        return "the hash would take several seconds per login; use at most 1000000 rounds";
    return NULL;
}

/* The format is $y$jNr$, in which N and r are one character each. */
static const char *yescrypt_problem(const char *hash)
{
    if (hash[3] != 'j' || !hash[4] || !hash[5] || hash[6] != '$')
        return "the parameters of the yescrypt hash are not supported";
    return hash[4] > YESCRYPT_N_MAX || hash[5] > 'T' ? "the yescrypt hash needs more than 64 MiB of memory per login" : NULL;
}

const char *hash_problem(const char *hash)
{
    static const struct {
        const char *prefix;
        const char *(*problem)(const char *hash);
    } known[] = {{"$2y$", bcrypt_problem},   {"$2b$", bcrypt_problem}, {"$2a$", bcrypt_problem},
                 {"$y$", yescrypt_problem}, {"$6$", sha_problem},     {"$5$", sha_problem}};

    if (*hash == '\0')
        return "the password hash is missing";
    if (hash_s3_secret(hash))
        return strlen(hash) >= strlen(S3_HASH) + S3_SECRET_MIN ? NULL : "the S3 secret is shorter than 16 characters";
    if (hash_is_token(hash))
        return strlen(hash) == strlen(TOKEN_HASH) + BASE64_OF_32 ? NULL : "the hash is truncated or malformed";
    for (size_t i = 0; i < ARRAY_SIZE(known); i++) {
        if (strncmp(hash, known[i].prefix, strlen(known[i].prefix)) == 0)
            return known[i].problem(hash);
    }
    if (strncmp(hash, "$apr1$", 6) == 0 || strncmp(hash, "{SHA}", 5) == 0)
        return "this kind of hash is too weak; create one with htpasswd -B";
    return "the hash is not bcrypt, yescrypt, SHA-512 or SHA-256; create one with tercet gateway user or htpasswd -B";
}

static void hash_token(const char *token, char ret[BASE64_OF_32 + 1])
{
    uint8_t sum[crypto_hash_sha256_BYTES];

    (void)crypto_hash_sha256(sum, (const uint8_t *)token, strlen(token));
    (void)sodium_bin2base64(ret, BASE64_OF_32 + 1, sum, sizeof sum, sodium_base64_VARIANT_URLSAFE_NO_PADDING);
}

/* Compares in constant time, except that it reveals whether the lengths differ. */
static bool same(const char *a, const char *b)
{
    size_t n = strlen(a);

    return n == strlen(b) && sodium_memcmp(a, b, n) == 0;
}

bool hash_matches(const char *hash, const char *password)
{
    struct crypt_data *data;
    char *made, token[BASE64_OF_32 + 1];
    bool good;

    if (hash_problem(hash) || hash_s3_secret(hash))
        return false;
    if (hash_is_token(hash)) {
        hash_token(password, token);
        return same(hash + strlen(TOKEN_HASH), token);
    }
    data = tc_calloc(1, sizeof *data);
    made = crypt_rn(password, hash, data, (int)sizeof *data);
    good = made && made[0] != '*' && same(hash, made);
    sodium_memzero(data, sizeof *data);
    free(data);
    return good;
}

char *hash_new(const char *password, const uint8_t random[16])
{
    char salt[CRYPT_GENSALT_OUTPUT_SIZE], *made, *hash;
    struct crypt_data *data;

    if (*password == '\0' || strlen(password) > PASSWORD_MAX || !crypt_gensalt_rn("$y$", 0, (const char *)random, 16, salt, sizeof salt))
        return NULL;
    data = tc_calloc(1, sizeof *data);
    made = crypt_rn(password, salt, data, (int)sizeof *data);
    hash = made && made[0] != '*' ? tc_strdup(made) : NULL;
    sodium_memzero(data, sizeof *data);
    free(data);
    return hash;
}

char *s3_secret_new(const uint8_t random[20])
{
    char secret[S3_SECRET_LEN + 1];

    return tc_strdup(sodium_bin2hex(secret, sizeof secret, random, S3_SECRET_LEN / 2));
}

char *token_new(const uint8_t random[32], char ret_token[TOKEN_SIZE])
{
    char hash[BASE64_OF_32 + 1];

    static_assert(sizeof TOKEN_PREFIX - 1 + BASE64_OF_32 + 1 == TOKEN_SIZE, "a token has this size");
    memcpy(ret_token, TOKEN_PREFIX, strlen(TOKEN_PREFIX));
    (void)sodium_bin2base64(ret_token + strlen(TOKEN_PREFIX), BASE64_OF_32 + 1, random, 32, sodium_base64_VARIANT_URLSAFE_NO_PADDING);
    hash_token(ret_token, hash);
    return tc_asprintf(TOKEN_HASH "%s", hash);
}
