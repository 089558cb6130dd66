/* SPDX-License-Identifier: Apache-2.0 */
/* Computes MD5, SHA and CRC checksums behind one interface, and converts them to and from text (checksums.h). */
#include "gateway/s3/protocol/checksums.h"

#include <openssl/evp.h>
#include <sodium.h>
#include <string.h>

#include "gateway/s3/protocol/crc.h"

const struct s3_algorithm s3_checksums[] = {
    {"SHA256", "x-amz-checksum-sha256", "ChecksumSHA256", 32, EVP_sha256, 0},
    {"SHA1", "x-amz-checksum-sha1", "ChecksumSHA1", 20, EVP_sha1, 0},
    {"CRC32", "x-amz-checksum-crc32", "ChecksumCRC32", 4, NULL, S3_CRC_32},
    {"CRC32C", "x-amz-checksum-crc32c", "ChecksumCRC32C", 4, NULL, S3_CRC_32C},
    {"CRC64NVME", "x-amz-checksum-crc64nvme", "ChecksumCRC64NVME", 8, NULL, S3_CRC_64_NVME},
    {0},
};
const struct s3_algorithm s3_md5 = {.name = "MD5", .size = 16, .digest = EVP_md5}, *const s3_sha256 = &s3_checksums[0];

const struct s3_algorithm *s3_checksum_find(const char *name)
{
    for (const struct s3_algorithm *a = s3_checksums; name && a->name; a++) {
        if (strcasecmp(name, a->name) == 0 || strcasecmp(name, a->header) == 0)
            return a;
    }
    return NULL;
}

void s3_sum_start(struct s3_sum *s, const struct s3_algorithm *algorithm)
{
    s->algorithm = algorithm;
    s->crc = 0;
    if (!algorithm || !algorithm->digest)
        return;
    if (!s->context)
        s->context = EVP_MD_CTX_new();
    ASSERT(s->context && EVP_DigestInit_ex(s->context, algorithm->digest(), NULL) == 1);
}

void s3_sum_add(struct s3_sum *s, const void *data, size_t len)
{
    if (s->algorithm && s->algorithm->digest)
        ASSERT(EVP_DigestUpdate(s->context, data, len) == 1);
    else if (s->algorithm)
        s->crc = s3_crc_add((enum s3_crc)s->algorithm->crc, s->crc, data, len);
}

void s3_sum_append(struct s3_sum *s, const uint8_t *value, uint64_t len)
{
    uint64_t crc = 0;

    ASSERT(!s->algorithm->digest);
    for (size_t i = 0; i < s->algorithm->size; i++)
        crc = crc << 8 | value[i];
    s->crc = s3_crc_combine((enum s3_crc)s->algorithm->crc, s->crc, crc, len);
}

void s3_sum_end(struct s3_sum *s)
{
    if (!s->algorithm)
        return;
    if (s->algorithm->digest) {
        ASSERT(EVP_DigestFinal_ex(s->context, s->value, NULL) == 1);
        return;
    }
    for (size_t i = 0; i < s->algorithm->size; i++)
        s->value[s->algorithm->size - 1 - i] = (uint8_t)(s->crc >> 8 * i);
}

void s3_sum_fini(struct s3_sum *s)
{
    EVP_MD_CTX_free(s->context);
    *s = (struct s3_sum){0};
}

char *s3_sum_hex(const struct s3_sum *s, char out[S3_SUM_TEXT_SIZE])
{
    return sodium_bin2hex(out, S3_SUM_TEXT_SIZE, s->value, s->algorithm->size);
}

char *s3_sum_base64(const struct s3_sum *s, char out[S3_SUM_TEXT_SIZE])
{
    return sodium_bin2base64(out, S3_SUM_TEXT_SIZE, s->value, s->algorithm->size, sodium_base64_VARIANT_ORIGINAL);
}

bool s3_sum_from_hex(const struct s3_algorithm *a, const char *text, uint8_t out[S3_SUM_MAX])
{
    size_t len = 0;

    return sodium_hex2bin(out, S3_SUM_MAX, text, strlen(text), NULL, &len, NULL) == 0 && len == a->size;
}

bool s3_sum_from_base64(const struct s3_algorithm *a, const char *text, uint8_t out[S3_SUM_MAX])
{
    size_t len = 0;

    return sodium_base642bin(out, S3_SUM_MAX, text, strlen(text), NULL, &len, NULL, sodium_base64_VARIANT_ORIGINAL) == 0 && len == a->size;
}
