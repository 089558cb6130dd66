/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests key files, and the encrypted channel between two programs against a man in the middle, who has a wrong key or none, or who
 * modifies, drops, repeats or reorders bytes. No such message may be delivered.
 */
#include <check.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <openssl/ssl.h>
#include <openssl/x509.h>
#include <sodium.h>

#include "common/auth/secure_channel.h"
#include "common/base/error.h"
#include "unit/common/tls-peer.h"

#define ONE "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAE"
#define TWO "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAI"

static struct keyfile file_of(const char *text)
{
    struct keyfile k;
    char err[256] = "";

    ck_assert_msg(keyfile_parse(text, "key", &k, err, sizeof err) == 0, "%s", err);
    return k;
}

static struct secure_context *home_of(const char *text, uint64_t run)
{
    struct keyfile k = file_of(text);
    struct secure_context *h = secure_context_new(run);

    secure_context_set_keys(h, &k);
    return h;
}

/* The file that `tercet key add` makes of secret 1 of @server. */
static struct secure_context *client_of(const char *server, uint64_t key, uint32_t generation)
{
    struct keyfile k = file_of(server);
    uint8_t value[ENV_KEY_BYTES];
    char text[KEY_TEXT_SIZE], line[256];

    keyfile_derive(&k.lines[0], key, generation, value);
    snprintf(line, sizeof line, "tercet-client %d.%d %d %s\n", (int)key, (int)generation, (int)k.lines[0].secret, keyfile_text(value, text));
    return home_of(line, 7);
}

static struct slice bytes(const struct buf *b)
{
    return b ? slice_of(b->data, b->len) : slice_of(NULL, 0);
}

struct pair {
    struct secure_context *homes[2];
    struct secure *a, *b; /* a connects */
};

/* Let them shake hands; before the @flip-th byte of all goes over, it is changed (none: SIZE_MAX). True: both are ready. */
static bool shake(struct pair *p, size_t flip, size_t *ret_bytes)
{
    struct buf *out = NULL, *back = NULL;
    enum secure_state a, b = SECURE_HANDSHAKING;
    size_t total = 0;

    p->a = secure_new(p->homes[0], true);
    p->b = secure_new(p->homes[1], false);
    a = secure_handshake(p->a, slice_of(NULL, 0), 0, &out);
    for (int turn = 0; turn < 4 && out; turn++) {
        if (flip >= total && flip < total + out->len)
            out->data[flip - total] ^= 1;
        total += out->len;
        if (turn % 2 == 0)
            b = secure_handshake(p->b, bytes(out), 0, &back);
        else
            a = secure_handshake(p->a, bytes(out), 0, &back);
        buf_unref(out);
        out = back;
    }
    buf_unref(out);
    if (ret_bytes)
        *ret_bytes = total;
    return a == SECURE_READY && b == SECURE_READY;
}

static void part(struct pair *p)
{
    secure_free(p->a);
    secure_free(p->b);
    p->a = p->b = NULL;
}

static void pair_fini(struct pair *p)
{
    part(p);
    secure_context_free(p->homes[0]);
    secure_context_free(p->homes[1]);
}

/* ---- key files ---- */

static const struct {
    const char *text, *err; /* NULL: good */
} files[] = {
    {"tercet-server 1 " ONE "\n", NULL},
    {"# Tercet, cluster office: key web1. Whoever has\n\n  \ntercet-client 7.1 1 " ONE "  \r\n", NULL},
    {"tercet-server 2 " TWO "\ntercet-server 1 " ONE, NULL},
    {"\xef\xbb\xbf# saved by another editor\r  tercet-server 1 " ONE "\r", NULL},
    {"#\r\n#\rx", "key:3: expected a line that starts with tercet-client or tercet-server"},
    {"", "key: the file contains no key"},
    {"# nothing\n", "key: the file contains no key"},
    {"\nserver 1 " ONE, "key:2: expected a line that starts with tercet-client or tercet-server"},
    {"tercet-server 1 AAAA", "key:1: the line must end with a key of 43 characters; it was truncated or altered, so copy it again"},
    {"tercet-server 1 " ONE "A", "key:1: the line must end with a key of 43 characters; it was truncated or altered, so copy it again"},
    {"tercet-server 1 " ONE " x", "key:1: unexpected text after the key; begin a comment with #"},
    {"tercet-server 0 " ONE, "key:1: the secret number is missing or invalid; copy the line again"},
    {"tercet-server 4294967296 " ONE, "key:1: the secret number is missing or invalid; copy the line again"},
    {"tercet-client 7 1 " ONE, "key:1: expected a key number such as 7.1 after tercet-client; copy the line again"},
    {"tercet-client 7.65536 1 " ONE, "key:1: expected a key number such as 7.1 after tercet-client; copy the line again"},
    {"tercet-server 1 " ONE "\ntercet-client 7.1 1 " ONE, "key:2: a key file holds either one client key or only server secrets"},
    {"tercet-client 7.1 1 " ONE "\ntercet-client 8.1 1 " ONE, "key:2: a key file holds either one client key or only server secrets"},
    {"tercet-server 1 " ONE "\ntercet-server 1 " TWO, "key:2: two secrets have the same number"},
};

START_TEST(key_files)
{
    struct keyfile k;
    char err[256] = "";
    int r = keyfile_parse(files[_i].text, "key", &k, err, sizeof err);

    ck_assert_int_eq(r, files[_i].err ? -TC_E_CONFIG : 0);
    ck_assert_str_eq(err, files[_i].err ? files[_i].err : "");
    if (_i == 1)
        ck_assert_str_eq(k.name, "web1");
    if (_i == 2) {
        ck_assert_uint_eq(k.n, 2);
        ck_assert_uint_eq(k.lines[0].secret, 2);
        ck_assert_ptr_eq(keyfile_secret(&k, 1), &k.lines[1]);
    }
}
END_TEST

START_TEST(key_file_of_all)
{
    char path[] = "/tmp/test-secure-XXXXXX", err[256], want[256];
    struct keyfile k;
    int fd = mkstemp(path);

    ck_assert(write(fd, files[0].text, strlen(files[0].text)) > 0);
    ck_assert_int_eq(fchmod(fd, 0644), 0);
    ck_assert_int_eq(keyfile_load(path, &k, err, sizeof err), -TC_E_CONFIG);
    snprintf(want, sizeof want, "refusing to use the key %s because other users can access it; run chmod o= %s", path, path);
    ck_assert_str_eq(err, want);
    ck_assert_int_eq(fchmod(fd, 0640), 0);
    ck_assert_int_eq(keyfile_load(path, &k, err, sizeof err), 0);
    ck_assert_int_eq(close(fd), 0);
    ck_assert_int_eq(unlink(path), 0);
    ck_assert_int_eq(keyfile_load(path, &k, err, sizeof err), -TC_E_NOENT);
    ck_assert_int_eq(keyfile_load("/", &k, err, sizeof err), -TC_E_CONFIG);
}
END_TEST

#define FIRST "tercet-server 1 " ONE "\n"
#define SECOND "tercet-server 2 " TWO "\n"
#define RIVAL "tercet-server 2 " ONE "\n" /* the second secret of a concurrent rotation */

static const struct {
    const char *now, *next;
    bool allowed;
} rotation_steps[] = {
    {FIRST, FIRST SECOND, true},
    {FIRST SECOND, SECOND FIRST, true},
    {SECOND FIRST, SECOND, true},
    {SECOND, SECOND, true},
    {FIRST RIVAL, FIRST SECOND, true},
    {FIRST, SECOND FIRST, false},
    {FIRST SECOND, SECOND, false},
    {FIRST RIVAL, SECOND FIRST, false},
    {SECOND FIRST, FIRST RIVAL, false},
    {FIRST, "tercet-client 7.1 1 " ONE "\n", false},
    {"tercet-client 7.1 1 " ONE "\n", FIRST, false},
};

START_TEST(rotation)
{
    struct keyfile now = file_of(rotation_steps[_i].now), next = file_of(rotation_steps[_i].next);

    ck_assert_int_eq(keyfile_step_check(&now, &next) == NULL, rotation_steps[_i].allowed);
}
END_TEST

/* ---- handshakes ---- */

START_TEST(who_gets_in)
{
    static const char server[] = "tercet-server 2 " TWO "\ntercet-server 1 " ONE "\n";
    struct pair p = {{client_of("tercet-server 1 " ONE, 7, 3), home_of(server, 1)}, NULL, NULL};
    struct env_sender who;
    uint32_t secret;

    ck_assert(shake(&p, SIZE_MAX, NULL));
    secure_peer(p.b, &who, &secret);
    ck_assert_int_eq(who.kind, SENDER_CLIENT);
    ck_assert_uint_eq(who.key, 7);
    ck_assert_uint_eq(who.generation, 3);
    ck_assert_uint_eq(secret, 1);
    secure_peer(p.a, &who, &secret);
    ck_assert_int_eq(who.kind, SENDER_SERVER);
    pair_fini(&p);

    p.homes[0] = home_of("tercet-server 1 " ONE, 2); /* another server, which has not both secrets yet */
    p.homes[1] = home_of(server, 1);
    ck_assert(shake(&p, SIZE_MAX, NULL));
    secure_peer(p.b, &who, &secret);
    ck_assert_int_eq(who.kind, SENDER_SERVER);
    pair_fini(&p);
}
END_TEST

static const struct {
    const char *what, *from, *to;
    uint64_t run;
} strangers[] = {
    {"another secret", "tercet-server 1 " TWO, "tercet-server 1 " ONE, 2},
    {"another number", "tercet-server 2 " ONE, "tercet-server 1 " ONE, 2},
    {"a server with itself", "tercet-server 1 " ONE, "tercet-server 1 " ONE, 1},
    {"a client with the servers' secret as its key", "tercet-client 7.1 1 " ONE, "tercet-server 1 " ONE, 2},
    {"a client with a client", "tercet-client 7.1 1 " ONE, "tercet-client 7.1 1 " ONE, 2},
};

START_TEST(who_does_not)
{
    struct pair p = {{home_of(strangers[_i].from, strangers[_i].run), home_of(strangers[_i].to, 1)}, NULL, NULL};

    ck_assert_msg(!shake(&p, SIZE_MAX, NULL), "%s", strangers[_i].what);
    pair_fini(&p);
}
END_TEST

/* Numbers that lead to the value of key 7.1, too: who has that key could speak for others. */
static const struct {
    uint64_t key;
    uint32_t generation;
} other_numbers[] = {{6, 65537}, {(UINT64_C(1) << 48) + 7, 1}};

START_TEST(by_another_number)
{
    struct pair p = {{client_of("tercet-server 1 " ONE, 7, 1), home_of("tercet-server 1 " ONE, 2)}, NULL, NULL};
    struct keyfile k = *secure_context_keys(p.homes[0]);

    ck_assert(shake(&p, SIZE_MAX, NULL));
    part(&p);
    k.lines[0].key = other_numbers[_i].key;
    k.lines[0].generation = other_numbers[_i].generation;
    secure_context_set_keys(p.homes[0], &k);
    ck_assert(!shake(&p, SIZE_MAX, NULL));
    pair_fini(&p);
}
END_TEST

/* A server that has a certificate in place of the key. */
START_TEST(impostor)
{
    SSL_CTX *ctx = SSL_CTX_new(TLS_server_method());
    EVP_PKEY *key = EVP_EC_gen("P-256");
    X509 *cert = X509_new();
    struct secure_context *home = client_of("tercet-server 1 " ONE, 7, 1);
    struct secure *s = secure_new(home, true);
    struct buf *out, *none = NULL;
    uint8_t back[8192];
    SSL *ssl;
    size_t n = 0;

    (void)X509_gmtime_adj(X509_getm_notBefore(cert), -60);
    (void)X509_gmtime_adj(X509_getm_notAfter(cert), 3600);
    ck_assert_int_eq(X509_set_pubkey(cert, key), 1);
    ck_assert_int_gt(X509_sign(cert, key, EVP_sha256()), 0);
    ck_assert_int_eq(SSL_CTX_use_certificate(ctx, cert), 1);
    ck_assert_int_eq(SSL_CTX_use_PrivateKey(ctx, key), 1);
    ssl = SSL_new(ctx);
    SSL_set_bio(ssl, BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
    SSL_set_accept_state(ssl);
    ck_assert_int_eq(secure_handshake(s, slice_of(NULL, 0), 0, &out), SECURE_HANDSHAKING);
    ck_assert_int_eq(BIO_write_ex(SSL_get_rbio(ssl), out->data, out->len, &n), 1);
    (void)SSL_do_handshake(ssl);
    ck_assert_int_eq(BIO_read_ex(SSL_get_wbio(ssl), back, sizeof back, &n), 1);
    ck_assert_uint_gt(n, 500); /* it goes on, with its certificate */
    ck_assert_int_eq(secure_handshake(s, slice_of(back, n), 0, &none), SECURE_FAILED);
    ck_assert_ptr_null(none);
    buf_unref(out);
    secure_free(s);
    secure_context_free(home);
    SSL_free(ssl);
    SSL_CTX_free(ctx);
    X509_free(cert);
    EVP_PKEY_free(key);
}
END_TEST

/*
 * Neither may believe to have a connection that the other has not. One byte of the first flight of each means nothing: the old
 * number of the version before a record that is not encrypted yet (RFC 8446, 5.1).
 */
START_TEST(handshake_changed)
{
    struct pair p = {{client_of("tercet-server 1 " ONE, 7, 1), home_of("tercet-server 1 " ONE, 1)}, NULL, NULL};
    struct secure *s = secure_new(p.homes[0], true);
    size_t n, ignored[2] = {0}, n_ignored = 0;
    struct buf *first;

    ck_assert_int_eq(secure_handshake(s, slice_of(NULL, 0), 0, &first), SECURE_HANDSHAKING);
    ck_assert(shake(&p, SIZE_MAX, &n));
    part(&p);
    for (size_t i = 0; i < n; i++) {
        if (shake(&p, i, NULL))
            ignored[n_ignored++ % 2] = i;
        part(&p);
    }
    ck_assert_uint_eq(n_ignored, 2);
    ck_assert_uint_eq(ignored[0], 2);
    ck_assert_uint_eq(ignored[1], first->len + 2);
    buf_unref(first);
    secure_free(s);
    pair_fini(&p);
}
END_TEST

/* Each handshake has an exchange of its own, so who recorded it and gets the key later reads nothing: what the server gives to it. */
START_TEST(recorded)
{
    static const uint8_t key_share[] = {0, 51, 0, 36, 0, 29, 0, 32}; /* extension, length, X25519, length */
    struct secure_context *h = home_of("tercet-server 1 " ONE, 1), *to = home_of("tercet-server 1 " ONE, 2);
    uint8_t given[2][32];

    for (int i = 0; i < 2; i++) {
        struct secure *a = secure_new(h, true), *b = secure_new(to, false);
        struct buf *hello, *answer;
        const uint8_t *at;

        ck_assert_int_eq(secure_handshake(a, slice_of(NULL, 0), 0, &hello), SECURE_HANDSHAKING);
        ck_assert_int_eq(secure_handshake(b, bytes(hello), 0, &answer), SECURE_HANDSHAKING);
        at = memmem(answer->data, answer->len, key_share, sizeof key_share);
        ck_assert_ptr_nonnull(at);
        memcpy(given[i], at + sizeof key_share, sizeof given[i]);
        buf_unref(hello);
        buf_unref(answer);
        secure_free(a);
        secure_free(b);
    }
    ck_assert_int_ne(memcmp(given[0], given[1], sizeof given[0]), 0);
    secure_context_free(h);
    secure_context_free(to);
}
END_TEST

/* ---- messages ---- */

static struct buf *seal(struct secure *s, const char *text, const uint8_t *key, uint64_t now)
{
    struct buf *b = secure_seal(s, 0, slice_of(text, strlen(text)), key, now);

    ck_assert_ptr_nonnull(b);
    return b;
}

/* Is @b delivered as @text? */
static int opens(struct secure *s, const struct buf *b, const char *text)
{
    uint8_t key[ENV_KEY_BYTES];
    struct buf *head = NULL;
    bool keyed;
    int r = secure_open(s, bytes(b), &head, &keyed, key);

    ck_assert(r < 0 || (head->len == strlen(text) && memcmp(head->data, text, head->len) == 0));
    buf_unref(head);
    return r;
}

START_TEST(messages)
{
    struct pair p = {{client_of("tercet-server 1 " ONE, 7, 1), home_of("tercet-server 1 " ONE, 1)}, NULL, NULL};
    uint8_t key[ENV_KEY_BYTES] = {1, 2, 3}, got[ENV_KEY_BYTES];
    struct buf *b, *head, *large = buf_new(8 << 20);
    bool keyed;

    ck_assert(shake(&p, SIZE_MAX, NULL));
    for (int hours = 0; hours < 5; hours++) { /* the sending key changes */
        b = seal(p.a, "to the server", NULL, (uint64_t)hours * 3600 * NS_PER_S + 1);
        ck_assert_int_eq(opens(p.b, b, "to the server"), 0);
        buf_unref(b);
        b = seal(p.b, "", NULL, (uint64_t)hours * 3600 * NS_PER_S + 1);
        ck_assert_int_eq(opens(p.a, b, ""), 0);
        buf_unref(b);
    }
    b = seal(p.a, "with a payload", key, 0);
    ck_assert_int_eq(secure_open(p.b, bytes(b), &head, &keyed, got), 0);
    ck_assert(keyed && memcmp(key, got, sizeof key) == 0);
    buf_unref(head);
    buf_unref(b);
    large->len = large->cap;
    memset(large->data, 'x', large->len);
    b = secure_seal(p.a, 16, bytes(large), NULL, 0);
    ck_assert_int_eq(secure_open(p.b, slice_of(b->data + 16, b->len - 16), &head, &keyed, got), 0);
    ck_assert(!keyed && head->len == large->len && memcmp(head->data, large->data, head->len) == 0);
    buf_unref(head);
    buf_unref(b);
    buf_unref(large);
    pair_fini(&p);
}
END_TEST

/* What is wrong ends the connection: it is made anew. */
START_TEST(messages_changed)
{
    struct pair p = {{client_of("tercet-server 1 " ONE, 7, 1), home_of("tercet-server 1 " ONE, 1)}, NULL, NULL};
    struct buf *first, *second;
    uint32_t n;

    ck_assert(shake(&p, SIZE_MAX, NULL));
    first = seal(p.a, "first", NULL, 0);
    n = first->len;
    ck_assert_int_eq(opens(p.b, first, "first"), 0);
    ck_assert_int_eq(opens(p.b, first, "first"), -TC_E_BAD_MESSAGE); /* repeated */
    buf_unref(first);
    for (uint32_t i = 0; i < n; i++) { /* changed */
        part(&p);
        ck_assert(shake(&p, SIZE_MAX, NULL));
        first = seal(p.a, "first", NULL, 0);
        first->data[i] ^= 0x10;
        ck_assert_msg(opens(p.b, first, "first") < 0, "byte %u", i);
        buf_unref(first);
    }
    for (int left_out = 0; left_out < 2; left_out++) { /* one is missing; the two are exchanged */
        part(&p);
        ck_assert(shake(&p, SIZE_MAX, NULL));
        first = seal(p.a, "first", NULL, 0);
        second = seal(p.a, "second", NULL, 0);
        ck_assert_int_eq(opens(p.b, second, "second"), -TC_E_BAD_MESSAGE);
        ck_assert_int_eq(opens(p.b, first, "first"), -TC_E_BAD_MESSAGE);
        buf_unref(first);
        buf_unref(second);
    }
    part(&p);
    ck_assert(shake(&p, SIZE_MAX, NULL));
    first = seal(p.a, "first", NULL, 0);
    first->len--; /* cut off */
    ck_assert_int_eq(opens(p.b, first, "first"), -TC_E_BAD_MESSAGE);
    buf_unref(first);
    pair_fini(&p);
}
END_TEST

/* Each direction has a key of its own, and so has each connection: else two messages would have one nonce. */
START_TEST(own_keys)
{
    struct pair p = {{client_of("tercet-server 1 " ONE, 7, 1), home_of("tercet-server 1 " ONE, 1)}, NULL, NULL};
    struct buf *said[4];

    for (size_t i = 0; i < ARRAY_SIZE(said); i += 2) {
        part(&p);
        ck_assert(shake(&p, SIZE_MAX, NULL));
        said[i] = seal(p.a, "the same", NULL, 1);
        said[i + 1] = seal(p.b, "the same", NULL, 1);
    }
    ck_assert_int_eq(opens(p.a, said[2], "the same"), -TC_E_BAD_MESSAGE); /* its own, sent back */
    ck_assert_int_eq(opens(p.b, said[0], "the same"), -TC_E_BAD_MESSAGE); /* of the connection before */
    for (size_t i = 0; i < ARRAY_SIZE(said); i++) {
        for (size_t k = i + 1; k < ARRAY_SIZE(said); k++)
            ck_assert_int_ne(memcmp(said[i]->data, said[k]->data, said[i]->len), 0);
        buf_unref(said[i]);
    }
    pair_fini(&p);
}
END_TEST

/* Let @s shake hands with OpenSSL alone. With @more a byte follows the last that it gets. */
static enum secure_state shake_with(SSL *ssl, struct secure *s, bool connects, bool more)
{
    enum secure_state state = SECURE_HANDSHAKING;

    SSL_set_bio(ssl, BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
    (connects ? SSL_set_accept_state : SSL_set_connect_state)(ssl);
    for (int turn = 0; turn < 2; turn++) {
        struct buf *in, *out;

        (void)SSL_do_handshake(ssl);
        if (more && turn == 1)
            ck_assert_int_eq(BIO_write(SSL_get_wbio(ssl), "\27", 1), 1);
        in = tls_peer_sent(ssl);
        state = secure_handshake(s, bytes(in), 0, &out);
        if (out)
            ck_assert_int_gt(BIO_write(SSL_get_rbio(ssl), out->data, (int)out->len), 0);
        buf_unref(in);
        buf_unref(out);
    }
    return state;
}

/* What follows the handshake is TLS, in both roles: OpenSSL's own records are understood, and it understands ours. */
START_TEST(with_openssl_alone)
{
    static const char said[] = "\2\0\0\0\0hi"; /* length, no payload's key, head */
    bool connects = _i % 2, more = _i / 2;
    struct secure_context *client = client_of("tercet-server 1 " ONE, 7, 1), *server = home_of("tercet-server 1 " ONE, 1);
    SSL_CTX *c = tls_peer_context(secure_context_keys(client)->lines[0].value, "1 c 7 1 1");
    SSL *ssl = SSL_new(c);
    struct secure *s = secure_new(connects ? client : server, connects);
    char got[64];

    ck_assert_int_eq(shake_with(ssl, s, connects, more), more ? SECURE_FAILED : SECURE_READY);
    for (uint64_t hours = 0; hours < 3 && !more; hours++) { /* the keys change */
        struct buf *b = seal(s, "hi", NULL, hours * 3600 * NS_PER_S + 1);

        ck_assert_int_gt(BIO_write(SSL_get_rbio(ssl), b->data, (int)b->len), 0);
        ck_assert_int_eq(SSL_read(ssl, got, sizeof got), sizeof said - 1);
        ck_assert_mem_eq(got, said, sizeof said - 1);
        buf_unref(b);
        ck_assert(hours == 0 || SSL_key_update(ssl, SSL_KEY_UPDATE_NOT_REQUESTED));
        ck_assert_int_gt(SSL_write(ssl, said, sizeof said - 1), 0);
        b = tls_peer_sent(ssl);
        ck_assert_int_eq(opens(s, b, "hi"), 0);
        buf_unref(b);
    }
    secure_free(s);
    SSL_free(ssl);
    SSL_CTX_free(c);
    secure_context_free(client);
    secure_context_free(server);
}
END_TEST

/* The heap gives a block of that size again at once. AddressSanitizer's does not: there this shows nothing. */
START_TEST(freed_by_openssl)
{
    enum { SIZE = 400 }; /* twice that is still of the blocks that MALLOC_PERTURB_ leaves alone */
    volatile uint8_t *p = memset(OPENSSL_malloc(SIZE), 'k', SIZE);

    p = OPENSSL_realloc((void *)p, (size_t)2 * SIZE);
    ck_assert(p[SIZE - 1] == 'k');
    OPENSSL_free((void *)p);
    for (size_t n = SIZE; n <= (size_t)2 * SIZE; n += SIZE) {
        p = tc_malloc(n);
        ck_assert(p[SIZE / 2] != 'k');
        free((void *)p);
    }
}
END_TEST

/* A frame has one message: with a second one behind it, a part of one, or nothing at all, it is not delivered. */
START_TEST(more_than_a_message)
{
    struct pair p = {{client_of("tercet-server 1 " ONE, 7, 1), home_of("tercet-server 1 " ONE, 1)}, NULL, NULL};
    struct buf *first, *second, *both = buf_new(256);

    ck_assert(shake(&p, SIZE_MAX, NULL));
    first = seal(p.a, "first", NULL, 0);
    second = seal(p.a, "second", NULL, 0);
    memcpy(both->data, first->data, first->len);
    memcpy(both->data + first->len, second->data, second->len);
    both->len = (uint32_t[]){first->len + second->len, first->len + 7, first->len + 1, 0}[_i];
    ck_assert_int_eq(opens(p.b, both, "first"), -TC_E_BAD_MESSAGE);
    buf_unref(first);
    buf_unref(second);
    buf_unref(both);
    pair_fini(&p);
}
END_TEST

START_TEST(payloads)
{
    struct secure_context *h = home_of("tercet-server 1 " ONE, 1);
    struct buf *plain = buf_copy("what a file has", 15), *sealed, *again;
    uint8_t key[ENV_KEY_BYTES], other[ENV_KEY_BYTES];

    sealed = secure_payload_seal(h, buf_ref(plain), key);
    again = secure_payload_seal(h, buf_ref(plain), other);
    ck_assert_int_ne(memcmp(key, other, sizeof key), 0);
    ck_assert_int_eq(secure_payload_open(h, again, key), -TC_E_BAD_MESSAGE);
    for (uint32_t i = 0; i < sealed->len; i++) {
        struct buf *b = buf_copy(sealed->data, sealed->len);

        b->data[i] ^= 1;
        ck_assert_int_eq(secure_payload_open(h, b, key), -TC_E_BAD_MESSAGE);
        buf_unref(b);
    }
    ck_assert_int_eq(secure_payload_open(h, sealed, key), 0);
    ck_assert(sealed->len == plain->len && memcmp(sealed->data, plain->data, plain->len) == 0);
    sealed->len = 3;
    ck_assert_int_eq(secure_payload_open(h, sealed, key), -TC_E_BAD_MESSAGE);
    buf_unref(plain);
    buf_unref(sealed);
    buf_unref(again);
    secure_context_free(h);
}
END_TEST

START_TEST(payloads_where_they_lie)
{
    struct secure_context *h = home_of("tercet-server 1 " ONE, 1);
    uint32_t sizes[] = {1, 4096, BUF_ALIGNED_MIN, (1u << 20) + 7};
    uint8_t key[ENV_KEY_BYTES], other[ENV_KEY_BYTES];

    for (size_t i = 0; i < ARRAY_SIZE(sizes); i++) {
        struct buf *plain = buf_new(sizes[i]), *copy, *shared, *sealed, *again;

        memset(plain->data, (int)i + 1, sizes[i]);
        plain->len = sizes[i];
        copy = buf_copy(plain->data, plain->len);
        shared = buf_ref(plain);
        again = secure_payload_seal(h, shared, other); /* somebody else looks at it */
        ck_assert(again != plain && plain->len == copy->len && memcmp(plain->data, copy->data, copy->len) == 0);
        sealed = secure_payload_seal(h, plain, key);
        ck_assert_ptr_eq(sealed, plain);
        ck_assert(sealed->len > copy->len && memcmp(sealed->data, copy->data, copy->len) != 0);
        plain = secure_payload_seal(h, sealed, other); /* its tail is used */
        ck_assert_ptr_ne(plain, sealed);
        ck_assert_int_eq(secure_payload_open(h, plain, other), 0);
        ck_assert_int_eq(secure_payload_open(h, plain, key), 0);
        ck_assert(plain->len == copy->len && memcmp(plain->data, copy->data, copy->len) == 0);
        buf_unref(plain);
        buf_unref(copy);
        buf_unref(again);
    }
    secure_context_free(h);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("secure");
    TCase *t = tcase_create("secure");
    SRunner *r = srunner_create(s);

    if (sodium_init() < 0)
        return 1;
    tcase_set_timeout(t, 60);
    tcase_add_loop_test(t, key_files, 0, (int)ARRAY_SIZE(files));
    tcase_add_test(t, key_file_of_all);
    tcase_add_loop_test(t, rotation, 0, (int)ARRAY_SIZE(rotation_steps));
    tcase_add_test(t, who_gets_in);
    tcase_add_loop_test(t, who_does_not, 0, (int)ARRAY_SIZE(strangers));
    tcase_add_loop_test(t, by_another_number, 0, (int)ARRAY_SIZE(other_numbers));
    tcase_add_test(t, impostor);
    tcase_add_test(t, handshake_changed);
    tcase_add_test(t, messages);
    tcase_add_test(t, messages_changed);
    tcase_add_test(t, own_keys);
    tcase_add_loop_test(t, with_openssl_alone, 0, 4);
    tcase_add_test(t, freed_by_openssl);
    tcase_add_loop_test(t, more_than_a_message, 0, 4);
    tcase_add_test(t, recorded);
    tcase_add_test(t, payloads);
    tcase_add_test(t, payloads_where_they_lie);
    suite_add_tcase(s, t);
    srunner_run_all(r, CK_ENV);
    srunner_free(r);
    return 0;
}
