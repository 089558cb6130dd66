/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The stripe format and the codec. The pinned values were computed from DISK_FORMAT.md by a separate program. They describe stored data,
 * so a change that breaks one of them needs a new format, and not a new value.
 */
#include <check.h>
#include <pthread.h>

#include "common/base/block_checksum.h"
#include "common/base/error.h"
#include "common/base/le.h"
#include "storage/stripes/stripe_codec.h"
#include "unit/wire-gen.h"

#define FOR_EACH_CODE                               \
    for (uint32_t k = 1; k < STRIPE_WIDTH_MAX; k++) \
        for (uint32_t m = 1; k + m <= STRIPE_WIDTH_MAX; m++)

static uint64_t seed = 1, sums[STRIPE_BLOCKS_MAX];
static uint8_t data[STRIPE_BLOCKS_MAX][BLOCK_SIZE];
static const uint8_t *blocks[STRIPE_BLOCKS_MAX];
static bool compress; /* It also makes random_blocks() compressible in part. */

static uint32_t below(uint32_t n)
{
    return (uint32_t)(gen_random(&seed) % n);
}

/* The linker routes the codec's calls of ISA-L through this wrapper, so that a test can flip a bit during one of them. */
static struct {
    uint32_t countdown;
    bool in_source;
} fault;

typedef void encode_fn(int len, int k, int rows, uint8_t *tables, uint8_t **in, uint8_t **out);
encode_fn real_encode __asm__("__real_ec_encode_data");
encode_fn faulty_encode __asm__("__wrap_ec_encode_data");

void faulty_encode(int len, int k, int rows, uint8_t *tables, uint8_t **in, uint8_t **out)
{
    const bool now = k > 1 && fault.countdown && --fault.countdown == 0;

    if (now && fault.in_source)
        in[k - 1][len - 1] ^= 1;
    real_encode(len, k, rows, tables, in, out);
    if (now && !fault.in_source)
        out[0][len - 1] ^= 1;
}

static struct stripe_header random_blocks(uint32_t k, uint32_t m, uint32_t n)
{
    uint32_t random_bytes = BLOCK_SIZE;

    for (uint32_t b = 0; b < n; b++) {
        if (compress && b % STRIPE_FRAME_BLOCKS == 0)
            random_bytes = below(3) ? below(BLOCK_SIZE) : BLOCK_SIZE;
        for (uint32_t at = 0; at < BLOCK_SIZE; at += 8)
            put64(&data[b][at], at < random_bytes ? gen_random(&seed) : 0);
        blocks[b] = data[b];
        sums[b] = block_sum(data[b]);
    }
    return (struct stripe_header){.k = k, .m = m, .n_blocks = n};
}

static struct fragment_set encode(struct stripe_header *h)
{
    struct fragment_set set = {0};

    ck_assert_int_eq(stripe_encode(h, blocks, sums, compress, &set), 0);
    return set;
}

static bool decodes(const struct stripe_header *h, struct fragment_set *set, int expected)
{
    const uint8_t *found[STRIPE_BLOCKS_MAX];
    uint64_t found_sums[STRIPE_BLOCKS_MAX];
    bool same = stripe_decode(h, set, found, found_sums) == expected;

    for (uint32_t b = 0; same && expected == 0 && b < h->n_blocks; b++)
        same = found_sums[b] == sums[b] && memcmp(found[b], data[b], BLOCK_SIZE) == 0;
    return same;
}

/* ---- the code ---- */

static uint8_t multiply(uint32_t a, uint32_t b)
{
    uint32_t product = 0;

    for (; b; b >>= 1, a = a << 1 ^ (a & 0x80 ? 0x11d : 0))
        product ^= b & 1 ? a : 0;
    return (uint8_t)product;
}

static uint8_t expected_byte(const struct stripe_header *h, uint32_t fragment, uint32_t at)
{
    static const uint8_t inverse[] = {0, 0x01, 0x8e, 0xf4, 0x47, 0xa7, 0x7a, 0xba};
    uint8_t sum = 0;

    for (uint32_t j = 0; j < h->k; j++) {
        const uint32_t block = (j * h->fragment_bytes + at) / BLOCK_SIZE;
        const uint8_t byte = block < h->n_blocks ? data[block][at % BLOCK_SIZE] : 0;

        if (j == fragment || h->k == 1)
            return byte;
        sum ^= multiply(byte, inverse[fragment ^ j]);
    }
    return sum;
}

START_TEST(matches_the_definition)
{
    FOR_EACH_CODE {
        struct stripe_header h = random_blocks(k, m, k == 1 ? 2 : 2 * k - m % 2);
        struct fragment_set set = encode(&h);

        for (uint32_t i = 0; i < k + m; i++) {
            uint32_t at = 0;

            while (at < set.of[i]->len && set.of[i]->data[at] == expected_byte(&h, i, at))
                at++;
            ck_assert_msg(at == 2 * BLOCK_SIZE, "%u+%u: fragment %u differs at byte %u", k, m, i, at);
        }
        fragment_set_fini(&set);
    }
}
END_TEST

START_TEST(pinned_parity)
{
    static const uint8_t first_bytes[][4] = {{0x0c, 0xb1, 0x4c, 0x98}, {0xb5, 0x08, 0xf5, 0x21}, {0x44, 0xb9, 0x04, 0x0d}};
    static const uint64_t hashes[] = {0x7658ffc7bb66df5, 0xeab0202d5180acca, 0x9bc39d1ec522fea6};
    struct stripe_header h = random_blocks(4, 3, 7);
    struct fragment_set set;

    for (uint32_t b = 0; b < h.n_blocks; b++) {
        for (uint32_t at = 0; at < BLOCK_SIZE; at++)
            data[b][at] = (uint8_t)((b * BLOCK_SIZE + at) % 251);
        sums[b] = block_sum(data[b]);
    }
    set = encode(&h);
    for (uint32_t i = 0; i < h.m; i++) {
        ck_assert_mem_eq(set.of[h.k + i]->data, first_bytes[i], 4);
        ck_assert_uint_eq(h.hashes[h.k + i], hashes[i]);
    }
    ck_assert_uint_eq(h.content, 0x19360e1ad2311c6f);
    fragment_set_fini(&set);
}
END_TEST

START_TEST(full_stripe)
{
    struct stripe_header h = random_blocks(STRIPE_WIDTH_MAX - 1, 1, STRIPE_BLOCKS_MAX);
    struct fragment_set set;

    compress = true;
    set = encode(&h);
    ck_assert_uint_eq(h.frames.len, 0);
    ck_assert_uint_eq(h.fragment_bytes, 1 << 20);
    for (size_t i = 0; i < h.k; i++)
        ck_assert(memcmp(set.of[i]->data, (const uint8_t *)data + (i << 20), h.fragment_bytes) == 0);
    set.of[2] = buf_unref(set.of[2]);
    ck_assert(decodes(&h, &set, 0));
    fragment_set_fini(&set);
}
END_TEST

/* Returns a set in which the fragments of the mask @lost are missing or, with @corrupt, may also be short or have a flipped bit. */
static struct fragment_set without(const struct fragment_set *whole, uint32_t lost, bool corrupt)
{
    struct fragment_set set = {0};

    for (uint32_t i = 0; i < STRIPE_WIDTH_MAX && whole->of[i]; i++) {
        struct buf *b = whole->of[i];

        if (!(lost >> i & 1)) {
            set.of[i] = buf_ref(b);
        } else if (corrupt && below(2)) {
            set.of[i] = buf_copy(b->data, b->len);
            set.of[i]->data[below(b->len)] ^= 0x10;
        } else if (corrupt && below(2)) {
            set.of[i] = buf_copy(b->data, below(b->len));
        }
    }
    return set;
}

static bool rebuilds(const struct stripe_header *h, const struct fragment_set *whole, uint32_t lost, bool corrupt, uint32_t index)
{
    struct fragment_set set = without(whole, lost, corrupt);
    const bool possible = (uint32_t)__builtin_popcount(lost) <= h->m || !(lost >> index & 1);
    bool right = stripe_rebuild(h, &set, index) == (possible ? 0 : -TC_E_NODATA);

    right = right && (!possible || memcmp(set.of[index]->data, whole->of[index]->data, h->fragment_bytes) == 0);
    for (uint32_t i = 0; i < h->k + h->m; i++) /* Intact fragments stay, and after a failure they are all that is left. */
        right = right && (lost >> i & 1 ? possible || !set.of[i] : set.of[i] == whole->of[i]);
    fragment_set_fini(&set);
    return right;
}

static void try_all_patterns(bool corrupt)
{
    FOR_EACH_CODE {
        for (uint32_t lost = 0; lost < 1U << (k + m); lost++) {
            struct stripe_header h = random_blocks(k, m, 1 + below(3 * k));
            struct fragment_set whole = encode(&h), set = without(&whole, lost, corrupt);

            ck_assert_msg(decodes(&h, &set, (uint32_t)__builtin_popcount(lost) <= m ? 0 : -TC_E_NODATA), "%u+%u without %#x", k, m, lost);
            for (uint32_t i = 0; i < k + m; i++)
                ck_assert_msg(rebuilds(&h, &whole, lost, corrupt, i), "fragment %u of %u+%u without %#x", i, k, m, lost);
            fragment_set_fini(&set);
            fragment_set_fini(&whole);
        }
    }
}

START_TEST(missing_fragments)
{
    try_all_patterns(false);
}
END_TEST

START_TEST(corrupt_fragments)
{
    try_all_patterns(true);
}
END_TEST

static void expect_refusal(struct stripe_header h)
{
    const struct fragment_set empty = {0};
    struct fragment_set set = empty;

    ck_assert_msg(stripe_encode(&h, blocks, sums, compress, &set) == -TC_E_CHUNK_CORRUPT, "%u+%u returned corrupt fragments", h.k, h.m);
    ck_assert_mem_eq(&set, &empty, sizeof set);
}

START_TEST(corrupt_input)
{
    FOR_EACH_CODE {
        const struct stripe_header h = random_blocks(k, m, k + 1);

        for (uint32_t b = 0; b < h.n_blocks; b++) {
            data[b][100] ^= 1;
            expect_refusal(h);
            data[b][100] ^= 1;
        }
    }
}
END_TEST

/* A bit flips in each parity fragment, in the copy of a block, or in the padding. */
START_TEST(faults_while_encoding)
{
    FOR_EACH_CODE {
        for (uint32_t i = 0; k > 1 && i < 4 * m; i++) {
            fault.countdown = 1 + i / 4;
            fault.in_source = i & 1;
            expect_refusal(random_blocks(k, m, i & 2 ? k : k - 1));
        }
    }
}
END_TEST

START_TEST(faults_while_decoding)
{
    struct stripe_header h = random_blocks(4, 2, 8);
    struct fragment_set set = encode(&h);

    set.of[1] = buf_unref(set.of[1]);
    fault.countdown = 1;
    fault.in_source = false;
    ck_assert(stripe_rebuild(&h, &set, 1) == -TC_E_CHUNK_CORRUPT && !set.of[1]);
    ck_assert(decodes(&h, &set, 0));
    h.content ^= 1;
    ck_assert(decodes(&h, &set, -TC_E_CHUNK_CORRUPT));
    fragment_set_fini(&set);
}
END_TEST

static void *worker(void *header)
{
    struct stripe_header h = *(struct stripe_header *)header;
    struct fragment_set set = {0};
    const bool right = stripe_encode(&h, blocks, sums, compress, &set) == 0 && rebuilds(&h, &set, 3, false, 0);

    fragment_set_fini(&set);
    return right ? header : NULL;
}

START_TEST(first_use_on_threads)
{
    struct stripe_header h;
    pthread_t threads[4];
    void *right;

    compress = true;
    h = random_blocks(4, 2, 64);
    for (size_t i = 0; i < ARRAY_SIZE(threads); i++)
        ck_assert_int_eq(pthread_create(&threads[i], NULL, worker, &h), 0);
    for (size_t i = 0; i < ARRAY_SIZE(threads); i++)
        ck_assert(pthread_join(threads[i], &right) == 0 && right);
}
END_TEST

/* ---- the header and the placement ---- */

static const uint8_t pinned[] = {
    0x01, 0x00, 0x02, 0x01, 0x14, 0x13, 0x12, 0x11, 0x08, 0x07, 0x06, 0x05, 0x04, 0x03, 0x02, 0x01,
    0x28, 0x27, 0x26, 0x25, 0x24, 0x23, 0x22, 0x21, 0x00, 0x20, 0x00, 0x00, 0x03, 0x00, 0x00, 0x00,
    0x05, 0xa8, 0xa7, 0xa6, 0xa5, 0xa4, 0xa3, 0xa2, 0xa1,
    0x00, 0xb1, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00,
    0x02, 0xc1, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00,
    0x02, 0x01, 0x02, 0x00, 0x07, 0x00, 0x00, 0x00, 0x01, 0x00, 0x00, 0x00, 0x09, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00,
    0x04, 0x01, 0x01, 0x00, 0x07, 0x00, 0x00, 0x00, 0x01, 0x00, 0x00, 0x00, 0x0a, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00,
    0x04, 0x01, 0x01, 0x00, 0x08, 0x00, 0x00, 0x00, 0x02, 0x00, 0x00, 0x00, 0x01, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00,
};
static uint8_t encoded[STRIPE_HEADER_MAX];

START_TEST(pinned_header)
{
    const struct block_version versions[] = {{0x100000007, 9, 258}, {0x100000007, 9, 259}, {0x100000007, 10, 260}, {0x200000008, 1, 260}};
    struct stripe_header h = {.ino = 0x0102030405060708, .span = 0x11121314, .k = 2, .m = 1, .n_blocks = 4, .positions = {5, 0, 2},
                              .fragment_bytes = 8192, .hashes = {0xa1a2a3a4a5a6a7a8, 0xb1, 0xc1}, .content = 0x2122232425262728};

    stripe_header_encode(&h, versions, encoded);
    ck_assert_uint_eq(h.bytes.len, sizeof pinned);
    ck_assert_mem_eq(h.bytes.data, pinned, sizeof pinned);
    ck_assert_uint_eq(h.hash, 0xd974b85d17210085);
    ck_assert(stripe_fragment_at(&h, 5) == 0 && stripe_fragment_at(&h, 0) == 1 && stripe_fragment_at(&h, 1) == -1);
}
END_TEST

START_TEST(invalid_headers)
{
    static const struct {
        uint8_t at, value;
        int error;
        const char *what;
    } cases[] = {
        {0, 2, TC_E_VERSION, "a later format"},       {30, 1, TC_E_DAMAGED, "a missing frame length"},
        {0, 0, TC_E_DAMAGED, "format 0"},             {2, 0, TC_E_DAMAGED, "no data fragments"},
        {3, 6, TC_E_DAMAGED, "eight fragments"},      {7, 0x20, TC_E_DAMAGED, "a span after the last chunk"},
        {25, 0x10, TC_E_DAMAGED, "short fragments"},  {25, 0x30, TC_E_DAMAGED, "long fragments"},
        {32, 7, TC_E_DAMAGED, "position 7"},          {32, 2, TC_E_DAMAGED, "a repeated position"},
        {101, 0, TC_E_DAMAGED, "an empty run"},       {100, 8, TC_E_DAMAGED, "a block outside the span"},
        {79, 2, TC_E_DAMAGED, "descending blocks"},   {107, 0, TC_E_DAMAGED, "descending versions"},
        {91, 9, TC_E_DAMAGED, "a run that is split"},
    };
    struct stripe_header h;

    memcpy(encoded, pinned, sizeof pinned);
    for (size_t len = 0; len < 2 * sizeof pinned; len++)
        ck_assert_int_eq(stripe_header_decode(slice_of(encoded, len), &h), len == sizeof pinned ? 0 : -TC_E_DAMAGED);
    for (size_t i = 0; i < ARRAY_SIZE(cases); i++) {
        encoded[cases[i].at] = cases[i].value;
        ck_assert_msg(stripe_header_decode(slice_of(encoded, sizeof pinned), &h) == -cases[i].error, "%s", cases[i].what);
        encoded[cases[i].at] = pinned[cases[i].at];
    }
}
END_TEST

/* The version changes at one in @run_length blocks. */
static void check_round_trip(uint32_t k, uint32_t m, uint32_t n, uint32_t run_length)
{
    static struct block_version versions[STRIPE_BLOCKS_MAX], found[STRIPE_BLOCKS_MAX];
    struct stripe_header h = {.k = k, .m = m, .n_blocks = n, .fragment_bytes = stripe_fragment_bytes(k, n)}, again;
    struct block_version v = {.vepoch = gen_random(&seed) / 2};
    uint32_t same = 0;

    h.ino = gen_random(&seed);
    h.span = below(1U << 29);
    h.content = gen_random(&seed);
    for (uint32_t i = 0; i < k + m; i++) {
        h.positions[i] = span_position(h.ino, h.span, STRIPE_WIDTH_MAX, i);
        h.hashes[i] = gen_random(&seed);
    }
    for (uint32_t b = 0; b < n; b++) {
        versions[b] = v;
        v.block++;
        if (below(run_length) == 0) {
            v.block += below(3) - 1;
            v.vepoch++;
            v.vseq = gen_random(&seed);
        }
    }
    stripe_header_encode(&h, versions, encoded);
    ck_assert_int_eq(stripe_header_decode(h.bytes, &again), 0);
    ck_assert(again.ino == h.ino && again.span == h.span && again.k == k && again.m == m && again.n_blocks == n);
    ck_assert(again.fragment_bytes == h.fragment_bytes && again.content == h.content && again.hash == h.hash);
    ck_assert(memcmp(again.positions, h.positions, k + m) == 0 && memcmp(again.hashes, h.hashes, sizeof h.hashes) == 0);
    stripe_header_versions(&again, found);
    for (uint32_t b = 0; b < n; b++)
        same += found[b].block == versions[b].block && found[b].vepoch == versions[b].vepoch && found[b].vseq == versions[b].vseq;
    ck_assert_uint_eq(same, n);
}

START_TEST(header_round_trips)
{
    FOR_EACH_CODE {
        check_round_trip(k, m, 1, 1);
        for (uint32_t run_length = 1; run_length < 10000; run_length *= 3) {
            check_round_trip(k, m, k * BLOCKS_PER_CHUNK, run_length);
            check_round_trip(k, m, 1 + below(k * BLOCKS_PER_CHUNK), run_length);
        }
    }
}
END_TEST

START_TEST(pinned_placement)
{
    static const struct {
        uint64_t ino;
        uint32_t span, n_groups, width, group, rotation;
    } cases[] = {
        {0x2, 0, 1024, 6, 51, 3},
        {0x2, 1, 1024, 6, 990, 4},
        {0x3, 0, 16, 3, 3, 0},
        {0x102030405060708, 70000, 1000, 5, 623, 1},
        {0xffffffffffffffff, 536870911, 1024, 7, 720, 4},
    };

    for (size_t c = 0; c < ARRAY_SIZE(cases); c++) {
        const struct layout l = {.id = 5, .n_groups = cases[c].n_groups};

        ck_assert_uint_eq(span_group(&l, cases[c].ino, cases[c].span), 0x50000 + cases[c].group);
        for (uint32_t i = 0; i < cases[c].width; i++)
            ck_assert_uint_eq(span_position(cases[c].ino, cases[c].span, cases[c].width, i), (cases[c].rotation + i) % cases[c].width);
    }
}
END_TEST

START_TEST(parity_is_spread_in_every_group)
{
    const struct layout l = {.id = 5, .n_groups = 16};
    uint32_t counts[16 * 6] = {0};

    for (uint32_t i = 0; i < 1000 * ARRAY_SIZE(counts); i++)
        counts[group_number(span_group(&l, i / 100, i % 100)) * 6 + span_position(i / 100, i % 100, 6, 5)]++;
    for (size_t i = 0; i < ARRAY_SIZE(counts); i++)
        ck_assert_msg(counts[i] > 850 && counts[i] < 1150, "position %zu of group %zu has %u spans", i % 6, i / 6, counts[i]);
}
END_TEST

/* ---- compression ---- */

/* Reads block @index as a holder would, but rebuilds each byte of its frame from the other fragments. */
static bool reads_block(const struct stripe_header *h, const struct fragment_set *set, uint32_t index)
{
    static uint8_t packed[STRIPE_FRAME_BYTES], plain[STRIPE_FRAME_BYTES];
    const struct stripe_frame frame = stripe_frame_of(h, index);

    for (uint32_t done = 0, n; done < frame.len; done += n) {
        const uint32_t fragment = (frame.offset + done) / h->fragment_bytes, at = (frame.offset + done) % h->fragment_bytes;
        const uint8_t *ranges[STRIPE_WIDTH_MAX] = {0};

        n = MIN(frame.len - done, h->fragment_bytes - at);
        for (uint32_t i = 1; i <= h->k; i++) {
            const uint32_t other = (fragment + i) % (h->k + h->m);

            if (stripe_rebuild_range(h, ranges, n, fragment, packed + done) != -TC_E_NODATA)
                return false;
            ranges[other] = set->of[other]->data + at;
        }
        if (stripe_rebuild_range(h, ranges, n, fragment, packed + done) < 0)
            return false;
    }
    return stripe_frame_unpack(frame, packed, plain) == 0 && block_sum(plain + (size_t)(index - frame.first) * BLOCK_SIZE) == sums[index];
}

/* Returns whether the stripe was compressed. Each block has its own version, so that the header is as long as it can be. */
static bool check_stored_stripe(struct stripe_header h)
{
    static struct block_version versions[STRIPE_BLOCKS_MAX];
    struct fragment_set whole = encode(&h), set = without(&whole, (1U << h.m) - 1, true);

    for (uint32_t b = 0; b < h.n_blocks; b++)
        versions[b] = (struct block_version){1, b, b};
    for (uint32_t i = 0; i < STRIPE_WIDTH_MAX; i++)
        h.positions[i] = (uint8_t)i;
    stripe_header_encode(&h, versions, encoded);
    ck_assert_int_eq(stripe_header_decode(h.bytes, &h), 0);
    ck_assert_msg(decodes(&h, &set, 0), "%u blocks in %u+%u", h.n_blocks, h.k, h.m);
    for (uint32_t b = 0; b < h.n_blocks; b++)
        ck_assert_msg(reads_block(&h, &whole, b), "block %u of %u in %u+%u", b, h.n_blocks, h.k, h.m);
    fragment_set_fini(&set);
    fragment_set_fini(&whole);
    return h.frames.len;
}

START_TEST(compressed_round_trips)
{
    unsigned outcomes[2] = {0};

    compress = true;
    FOR_EACH_CODE {
        for (uint32_t n = 1; n < 32; n += 1 + below(5))
            outcomes[check_stored_stripe(random_blocks(k, m, n))]++;
    }
    ck_assert(outcomes[false] > 20 && outcomes[true] > 20);
    ck_assert(check_stored_stripe(random_blocks(STRIPE_WIDTH_MAX - 1, 1, STRIPE_BLOCKS_MAX)));
}
END_TEST

START_TEST(compression_must_save_an_eighth)
{
    const struct stripe_header h = random_blocks(1, 1, 64);

    compress = true;
    for (uint32_t part = 10; part >= 6; part -= 4) {
        for (uint32_t b = 0; b < h.n_blocks; b++)
            sums[b] = block_sum(memset(data[b], 0, BLOCK_SIZE / part));
        ck_assert_int_eq(check_stored_stripe(h), part < 8);
    }
    compress = false;
    ck_assert(!check_stored_stripe(h));
}
END_TEST

START_TEST(faults_while_compressing)
{
    compress = true;
    for (uint32_t i = 0; i < 32; i++) {
        const struct stripe_header h = random_blocks(4, 2, 32);

        fault.countdown = 1 + i % 2;
        fault.in_source = i & 2;
        expect_refusal(h);
        data[i][BLOCK_SIZE - 1] ^= 1;
        expect_refusal(h);
    }
}
END_TEST

/* Nine blocks in 2+1, of which the second frame is not compressed. Only decoding is pinned, because zstd's output may change. */
static const uint8_t compressed_header[] = {
    0x01, 0x00, 0x02, 0x01, 0x00, 0x00, 0x00, 0x00, 0x09, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x6e, 0xe7, 0xe4, 0x18, 0xe8, 0x1d,
    0x40, 0x91, 0x00, 0x30, 0x00, 0x00, 0x01, 0x00, 0x03, 0x00, 0x00, 0x5e, 0xc4, 0xc1, 0x34, 0x82, 0x86, 0x8c, 0x95, 0x01, 0x3d, 0xcc,
    0xfc, 0x1a, 0x2d, 0x25, 0xcd, 0x6a, 0x02, 0x49, 0xb1, 0x43, 0x75, 0xda, 0x3e, 0x9f, 0xbe, 0x00, 0x00, 0x09, 0x00, 0x01, 0x00, 0x00,
    0x00, 0x00, 0x00, 0x00, 0x00, 0x01, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x24, 0x00, 0x00, 0x40, 0x14, 0x00,
};
static const uint8_t first_frame[] = {
    0x28, 0xb5, 0x2f, 0xfd, 0x60, 0x00, 0x3f, 0xd5, 0x00, 0x00, 0x60, 0x00, 0x01, 0x02, 0x11, 0x12, 0x10, 0x22, 0x20, 0x21, 0x30, 0x31,
    0x32, 0x04, 0x44, 0x03, 0x2f, 0xfa, 0x07, 0xfa, 0x07, 0xfa, 0x07, 0xfa, 0xd7, 0x05,
};
static const uint8_t last_frame[] = {
    0x28, 0xb5, 0x2f, 0xfd, 0x60, 0x00, 0x0f, 0x55, 0x00, 0x00, 0x18, 0x82, 0x80, 0x81, 0x01, 0x00, 0xfa, 0xd7, 0x77, 0x43,
};

START_TEST(pinned_frames)
{
    static uint8_t packed[6 * BLOCK_SIZE];
    struct fragment_set set = {0};
    struct stripe_header h;

    ck_assert_int_eq(stripe_header_decode(slice_of(compressed_header, sizeof compressed_header), &h), 0);
    for (uint32_t b = 0; b < h.n_blocks; b++) {
        for (uint32_t at = 0; at < BLOCK_SIZE; at++)
            data[b][at] = (uint8_t)(b * 16 + (b * BLOCK_SIZE + at) % 3);
        sums[b] = block_sum(data[b]);
    }
    memcpy(packed, first_frame, sizeof first_frame);
    memcpy(packed + sizeof first_frame, (const uint8_t *)data + STRIPE_FRAME_BYTES, STRIPE_FRAME_BYTES);
    memcpy(packed + sizeof first_frame + STRIPE_FRAME_BYTES, last_frame, sizeof last_frame);
    for (size_t i = 0; i < 2; i++)
        set.of[i] = buf_copy(packed + i * sizeof packed / 2, sizeof packed / 2);
    ck_assert(h.n_blocks == 9 && decodes(&h, &set, 0));
    ck_assert_int_eq(stripe_rebuild(&h, &set, 2), 0);

    set.of[0]->data[0] ^= 1; /* The frame is now invalid, although its fragment matches the header. */
    h.hashes[0] = fragment_hash(set.of[0]->data, h.fragment_bytes);
    ck_assert(decodes(&h, &set, -TC_E_CHUNK_CORRUPT));
    fragment_set_fini(&set);
}
END_TEST

START_TEST(invalid_frame_lengths)
{
    static const struct {
        uint32_t fragment_blocks, n;
        uint16_t lengths[4];
        const char *fault;
    } cases[] = {
        {3, 3, {14336, 1, 3584}, NULL},
        {3, 3, {14337, 1, 3584}, "too small a saving"},
        {3, 3, {14336, 1, 3585}, "too small a saving in the last frame"},
        {3, 3, {14336, 0, 3584}, "an empty frame"},
        {3, 3, {16385, 1, 1}, "a frame that has grown"},
        {3, 3, {1, 1, 16384}, "four blocks in the last frame"},
        {2, 3, {14336, 1, 3584}, "frames beyond the fragments"},
        {4, 3, {14336, 1, 3584}, "too much padding"},
        {5, 3, {16384, 16384, 1}, "fragments that are no shorter"},
        {3, 2, {16384, 1, 1}, "too few frames"},
        {3, 4, {16384, 1, 1, 1}, "too many frames"},
    };
    const size_t at = sizeof compressed_header - 3 * sizeof(uint16_t);
    struct stripe_header h;

    memcpy(encoded, compressed_header, at);
    for (size_t i = 0; i < ARRAY_SIZE(cases); i++) {
        put32(encoded + 24, cases[i].fragment_blocks * BLOCK_SIZE);
        put_le(encoded + 30, cases[i].n, 2);
        memcpy(encoded + at, cases[i].lengths, sizeof cases[i].lengths);
        ck_assert_msg(stripe_header_decode(slice_of(encoded, at + cases[i].n * sizeof(uint16_t)), &h) == (i ? -TC_E_DAMAGED : 0), "%s",
                      i ? cases[i].fault : "valid lengths");
    }
}
END_TEST

/* The frame is truncated, has another one behind it, or has the wrong number of blocks. */
START_TEST(invalid_frames)
{
    static uint8_t twice[2 * sizeof last_frame], out[STRIPE_FRAME_BYTES];

    memcpy(twice, last_frame, sizeof last_frame);
    memcpy(twice + sizeof last_frame, last_frame, sizeof last_frame);
    for (uint32_t count = 1; count < STRIPE_FRAME_BLOCKS; count++) {
        struct stripe_frame frame = {.count = count, .len = sizeof first_frame};

        ck_assert_int_eq(stripe_frame_unpack(frame, first_frame, out), -TC_E_CHUNK_CORRUPT);
        for (frame.len = 0; frame.len <= sizeof twice; frame.len++)
            ck_assert_int_eq(stripe_frame_unpack(frame, twice, out),
                             count == 1 && frame.len == sizeof last_frame ? 0 : -TC_E_CHUNK_CORRUPT);
    }
}
END_TEST

static void reset(void)
{
    compress = false;
}

int main(void)
{
    const TTest *const tests[] = {first_use_on_threads, matches_the_definition, pinned_parity, full_stripe, missing_fragments,
                                  corrupt_fragments, corrupt_input, faults_while_encoding, faults_while_decoding, pinned_header,
                                  invalid_headers, header_round_trips, pinned_placement, parity_is_spread_in_every_group,
                                  compressed_round_trips, compression_must_save_an_eighth, faults_while_compressing, pinned_frames,
                                  invalid_frame_lengths, invalid_frames};
    Suite *suite = suite_create("stripe codec");
    TCase *tc = tcase_create("all");
    SRunner *r;
    int failed;

    for (size_t i = 0; i < ARRAY_SIZE(tests); i++)
        tcase_add_test(tc, tests[i]);
    tcase_add_checked_fixture(tc, reset, NULL);
    suite_add_tcase(suite, tc);
    r = srunner_create(suite);
    srunner_run_all(r, CK_ENV);
    failed = srunner_ntests_failed(r);
    srunner_free(r);
    return failed != 0;
}
