/* SPDX-License-Identifier: Apache-2.0 */
/* ISA-L computes the CRCs. All three are bit-reflected and invert their input and output, so one function combines them. */
#include "gateway/s3/protocol/crc.h"

#include <endian.h>
#include <string.h>

#include <isa-l/crc.h>

/* ISA-L has CRC-64/NVME only from version 2.31, and Debian 12 has 2.30. Without it, a table is used. */
uint64_t crc64_rocksoft_refl(uint64_t crc, const unsigned char *data, uint64_t len) __attribute__((weak));

static const struct parameters {
    uint64_t polynomial, mask;
} parameters[] = {
    [S3_CRC_32] = {0xedb88320, UINT32_MAX},
    [S3_CRC_32C] = {0x82f63b78, UINT32_MAX},
    [S3_CRC_64_NVME] = {0x9a6c9329ac4bc9b5, UINT64_MAX},
};

/* nvme_table[k][byte] is the remainder of that byte followed by k zero bytes. */
static uint64_t nvme_table[8][256];

static uint64_t times_x(const struct parameters *p, uint64_t value)
{
    return value >> 1 ^ (value & 1 ? p->polynomial : 0);
}

__attribute__((constructor)) static void fill_table(void)
{
    for (unsigned byte = 0; byte < 256; byte++) {
        uint64_t value = byte;

        for (unsigned bit = 0; bit < 64; bit++) {
            value = times_x(&parameters[S3_CRC_64_NVME], value);
            nvme_table[bit / 8][byte] = value;
        }
    }
}

static uint64_t nvme_by_table(uint64_t crc, const uint8_t *at, size_t len)
{
    uint64_t(*t)[256] = nvme_table;

    crc = ~crc;
    for (; len >= 8; len -= 8, at += 8) {
        uint64_t w;

        memcpy(&w, at, sizeof w);
        w = le64toh(w) ^ crc;
        crc = t[7][w & 255] ^ t[6][w >> 8 & 255] ^ t[5][w >> 16 & 255] ^ t[4][w >> 24 & 255] ^ t[3][w >> 32 & 255] ^ t[2][w >> 40 & 255] ^
              t[1][w >> 48 & 255] ^ t[0][w >> 56];
    }
    for (; len > 0; len--)
        crc = t[0][(crc ^ *at++) & 255] ^ crc >> 8;
    return ~crc;
}

/* Unlike the others, this function of ISA-L inverts nothing, and its length is an int. */
static uint32_t castagnoli(uint32_t crc, const uint8_t *at, size_t len)
{
    crc = ~crc;
    for (size_t n; len > 0; len -= n, at += n) {
        n = MIN(len, (size_t)INT32_MAX);
        crc = crc32_iscsi((unsigned char *)at, (int)n, crc);
    }
    return ~crc;
}

uint64_t s3_crc_add(enum s3_crc kind, uint64_t crc, const void *data, size_t len)
{
    if (kind == S3_CRC_32)
        return crc32_gzip_refl((uint32_t)crc, data, len);
    if (kind == S3_CRC_32C)
        return castagnoli((uint32_t)crc, data, len);
    return crc64_rocksoft_refl ? crc64_rocksoft_refl(crc, data, len) : nvme_by_table(crc, data, len);
}

/* The polynomial 1, which is the highest bit in the reflected representation. */
static uint64_t one(const struct parameters *p)
{
    return p->mask ^ p->mask >> 1;
}

static uint64_t multiply(const struct parameters *p, uint64_t a, uint64_t b)
{
    uint64_t product = 0;

    for (uint64_t bit = one(p); bit; bit >>= 1, b = times_x(p, b))
        product ^= a & bit ? b : 0;
    return product;
}

/* Appending n bytes multiplies the first CRC by x^(8n). */
uint64_t s3_crc_combine(enum s3_crc kind, uint64_t first, uint64_t second, uint64_t second_len)
{
    const struct parameters *p = &parameters[kind];

    for (uint64_t power = one(p) >> 8; second_len; second_len >>= 1, power = multiply(p, power, power)) {
        if (second_len & 1)
            first = multiply(p, first, power);
    }
    return first ^ second;
}
