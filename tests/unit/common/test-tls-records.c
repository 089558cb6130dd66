/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests Tercet's TLS record layer against OpenSSL's. It takes the traffic secret from a connection between two OpenSSL peers, and both
 * implementations must then produce the same records, byte for byte. Modified or truncated records must be refused.
 */
#include <check.h>
#include <string.h>

#include <sodium.h>

#include "common/auth/tls_records.h"
#include "unit/common/tls-peer.h"

#define HOUR (3600 * NS_PER_S)
#define RECORD 16384u

static const enum gcm_library libraries[] = {GCM_FASTEST, GCM_OPENSSL};
static uint8_t secret[TLS_SECRET_BYTES], text[5 * RECORD];
static SSL *theirs; /* the server of that connection */
static struct gcm *gcm;
static struct tls_records *seals, *opens;

static void on_secret(const SSL *ssl TC_UNUSED, const char *line)
{
    const char *hex = strrchr(line, ' ') + 1;

    if (strstr(line, "SERVER_TRAFFIC_SECRET_0 ") == line)
        ck_assert_int_eq(sodium_hex2bin(secret, sizeof secret, hex, strlen(hex), NULL, NULL, NULL), 0);
}

/* OpenSSL pads to multiples of @block_padding (0: not at all). Newer versions ignore that setting once the handshake is done. */
static void begin_padded(enum gcm_library library, size_t block_padding)
{
    SSL_CTX *c = tls_peer_context((const uint8_t[32]){1}, "x");
    BIO *a = NULL, *b = NULL;
    SSL *client;

    ck_assert(BIO_new_bio_pair(&a, 0, &b, 0));
    SSL_CTX_set_keylog_callback(c, on_secret);
    client = SSL_new(c);
    theirs = SSL_new(c);
    ck_assert(SSL_set_block_padding(theirs, block_padding));
    SSL_set_bio(client, a, a);
    SSL_set_bio(theirs, b, b);
    ck_assert(SSL_connect(client) < 0 && SSL_accept(theirs) < 0 && SSL_connect(client) == 1 && SSL_accept(theirs) == 1);
    SSL_set0_wbio(theirs, BIO_new(BIO_s_mem()));
    SSL_free(client);
    SSL_CTX_free(c);
    gcm = gcm_new(library);
    seals = tls_records_new(gcm, secret);
    opens = tls_records_new(gcm, secret);
    randombytes_buf_deterministic(text, sizeof text, (const uint8_t[randombytes_SEEDBYTES]){0});
}

static void begin(enum gcm_library library)
{
    begin_padded(library, 0);
}

static void end(void)
{
    tls_records_free(seals);
    tls_records_free(opens);
    gcm_free(gcm);
    SSL_free(theirs);
}

static bool is(const struct buf *b, uint32_t from, const uint8_t *data, uint32_t len)
{
    return b && b->len - from == len && memcmp(b->data + from, data, len) == 0;
}

/* Both say @len bytes, here in two parts. Are those the same records, and do they open? */
static bool agree(uint32_t len, uint32_t first, uint64_t now)
{
    struct buf *ours = tls_records_seal(seals, 3, slice_of(text, first), slice_of(text + first, len - first), now), *want, *said;
    bool good = SSL_write(theirs, text, (int)len) == (int)len;

    want = tls_peer_sent(theirs);
    said = tls_records_open(opens, slice_of(want->data, want->len));
    good = good && ours->len <= ours->cap && is(ours, 3, want->data, want->len) && is(said, 0, text, len);
    buf_unref(ours);
    buf_unref(want);
    buf_unref(said);
    return good;
}

static bool update(int kind)
{
    return SSL_key_update(theirs, kind) && SSL_do_handshake(theirs) == 1;
}

START_TEST(sizes)
{
    begin(libraries[_i]);
    for (uint32_t len = 1; len < 1200; len++)
        ck_assert_msg(agree(len, len % 38, 1), "%u bytes", len);
    for (uint32_t len = RECORD - 2; len < sizeof text; len += len % RECORD == 2 ? RECORD - 4 : 1)
        ck_assert_msg(agree(len, 0, 1) && agree(len, 37, 1) && agree(len, len - 1, 1) && agree(len, len, 1), "%u bytes", len);
    end();
}
END_TEST

START_TEST(old_key)
{
    begin(libraries[_i]);
    ck_assert(agree(10, 5, 1));
    for (uint64_t hours = 1; hours < 5; hours++) {
        ck_assert(agree(10, 5, hours * HOUR));
        ck_assert(update(SSL_KEY_UPDATE_NOT_REQUESTED));
        ck_assert(agree((uint32_t)(hours * RECORD - hours % 2), 5, hours * HOUR + 1));
    }
    end();
}
END_TEST

START_TEST(much_used_key)
{
    bool good = true;

    begin(GCM_FASTEST);
    for (uint32_t i = 0; i < 1u << 20; i++)
        good = good && agree(1, 0, 1);
    ck_assert(good);
    ck_assert(update(SSL_KEY_UPDATE_NOT_REQUESTED));
    ck_assert(agree(1, 0, 1) && agree(1, 0, 1));
    end();
}
END_TEST

/* Who has the key can send all that TLS knows. Each letter is a step of OpenSSL. */
static const struct {
    const char *what, *steps;
    bool taken;
    size_t block_padding;
} sayings[] = {
    {"data", "d", true, 0},
    {"a full record, and another", "Dd", true, 0},
    {"a small record, and another", "dd", false, 0},
    {"a new key, then data", "ud", true, 0},
    {"a new key alone", "u", false, 0},
    {"two new keys", "uud", false, 0},
    {"a new key within", "Dud", false, 0},
    {"a wish for a new key", "Ud", false, 0},
    {"padding", "d", false, 64},
    {"a ticket", "td", false, 0},
    {"an alert", "Da", false, 0},
};

static bool step(char what)
{
    switch (what) {
    case 'u':
        return update(SSL_KEY_UPDATE_NOT_REQUESTED);
    case 'U':
        return update(SSL_KEY_UPDATE_REQUESTED);
    case 't':
        return SSL_new_session_ticket(theirs) && SSL_do_handshake(theirs) == 1;
    case 'a':
        return SSL_shutdown(theirs) == 0;
    case 'D':
        return SSL_write(theirs, text, RECORD) == RECORD;
    default:
        return SSL_write(theirs, text, 9) == 9;
    }
}

START_TEST(other_records)
{
    struct buf *b, *said;

    begin_padded(GCM_FASTEST, sayings[_i].block_padding);
    for (const char *s = sayings[_i].steps; *s; s++)
        ck_assert_msg(step(*s), "step %c", *s);
    b = tls_peer_sent(theirs);
    ck_assert_msg(b->len > sayings[_i].block_padding, "OpenSSL did not pad the record");
    said = tls_records_open(opens, slice_of(b->data, b->len));
    ck_assert_msg((said != NULL) == sayings[_i].taken, "%s", sayings[_i].what);
    buf_unref(said);
    buf_unref(b);
    end();
}
END_TEST

static bool opens_anew(const uint8_t *data, uint32_t len)
{
    struct tls_records *r = tls_records_new(gcm, secret);
    uint8_t *exact = memcpy(tc_malloc(len), data, len);
    struct buf *said = tls_records_open(r, slice_of(exact, len));
    bool opened = said != NULL;

    buf_unref(said);
    free(exact);
    tls_records_free(r);
    return opened;
}

START_TEST(changed_or_cut)
{
    struct buf *b;

    begin(libraries[_i]);
    ck_assert(step('u') && step('d'));
    b = tls_peer_sent(theirs);
    ck_assert(opens_anew(b->data, b->len));
    for (uint32_t bit = 0; bit < 8 * b->len; bit++) {
        b->data[bit / 8] ^= (uint8_t)(1 << bit % 8);
        ck_assert_msg(!opens_anew(b->data, b->len), "bit %u", bit);
        b->data[bit / 8] ^= (uint8_t)(1 << bit % 8);
    }
    for (uint32_t len = 0; len < b->len; len++)
        ck_assert_msg(!opens_anew(b->data, len), "%u bytes", len);
    buf_unref(b);
    end();
}
END_TEST

int main(void)
{
    Suite *s = suite_create("records");
    TCase *t = tcase_create("records");
    SRunner *r = srunner_create(s);

    if (sodium_init() < 0)
        return 1;
    tcase_set_timeout(t, 120);
    tcase_add_loop_test(t, sizes, 0, 2);
    tcase_add_loop_test(t, old_key, 0, 2);
    tcase_add_test(t, much_used_key);
    tcase_add_loop_test(t, other_records, 0, (int)ARRAY_SIZE(sayings));
    tcase_add_loop_test(t, changed_or_cut, 0, 2);
    suite_add_tcase(s, t);
    srunner_run_all(r, CK_ENV);
    srunner_free(r);
    return 0;
}
