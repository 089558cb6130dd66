/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements secure_channel.h with TLS 1.3, TLS_AES_256_GCM_SHA384, X25519 and external pre-shared keys (PSKs). There are no certificates,
 * tickets, resumption or early data.
 *
 * SSL_session_reused() tells that a PSK was used, and both sides require that. The connecting side also verifies certificates against an
 * empty store, so a server that presents a certificate instead of the key fails. The accepting side requests none, because OpenSSL refuses
 * every PSK with SSL_VERIFY_PEER and no session ID context.
 *
 * OpenSSL calls the PSK callbacks up to twice and frees the session that it gets, so they create a new one for each call.
 *
 * After the handshake, OpenSSL's connection is freed and tls_records.c continues with its two traffic secrets. It starts at the first
 * nonce, so OpenSSL must not have sent anything under those secrets.
 */
#include "common/auth/secure_channel.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include <openssl/err.h>
#include <openssl/rand.h>
#include <openssl/ssl.h>
#include <sodium.h>

#include "common/auth/gcm.h"
#include "common/auth/process_hardening.h"
#include "common/auth/tls_records.h"
#include "common/base/error.h"
#include "common/base/le.h"
#include "common/base/log.h"

#define IDENTITY_MAX 96
#define PREFIX 5            /* length, and whether a payload's key follows */
#define HEAD_MAX (9u << 20) /* above wire.h's largest frame */

static const uint8_t cipher_id[2] = {0x13, 0x02}; /* TLS_AES_256_GCM_SHA384 */

struct secure_context {
    SSL_CTX *connects, *accepts;
    BIO_METHOD *carrier;
    struct gcm *gcm;                    /* created at the first handshake, so a process without a key never needs it */
    uint8_t random[64 * ENV_KEY_BYTES]; /* for payload keys; fetching many costs little more than fetching one */
    uint32_t n_random;
    struct keyfile keys;
    uint64_t run;
};

struct secure {
    struct secure_context *home;
    SSL *ssl;        /* during the handshake only */
    struct slice in; /* during a call: the received bytes that OpenSSL has not consumed yet */
    struct buf *out; /* during a call: the bytes that OpenSSL wants to send */
    enum secure_state state;
    bool connects;
    struct keyfile_line line; /* the connecting side's key; the accepting side learns its numbers from the PSK identity */
    char identity[IDENTITY_MAX];
    struct tls_records *sends, *gets;
};

/* ---- pre-shared keys ---- */

static SSL_SESSION *session_of(SSL *ssl, const uint8_t key[ENV_KEY_BYTES])
{
    SSL_SESSION *x = SSL_SESSION_new();

    ASSERT(x);
    if (SSL_SESSION_set1_master_key(x, key, ENV_KEY_BYTES) && SSL_SESSION_set_cipher(x, SSL_CIPHER_find(ssl, cipher_id)) &&
        SSL_SESSION_set_protocol_version(x, TLS1_3_VERSION))
        return x;
    SSL_SESSION_free(x);
    return NULL;
}

static void own_key(const struct secure *s, uint8_t ret[ENV_KEY_BYTES])
{
    if (s->line.server)
        keyfile_derive_server(&s->line, ret);
    else
        memcpy(ret, s->line.value, ENV_KEY_BYTES);
}

static int on_use(SSL *ssl, const EVP_MD *md TC_UNUSED, const unsigned char **id, size_t *id_len, SSL_SESSION **ret)
{
    struct secure *s = SSL_get_app_data(ssl);
    uint8_t key[ENV_KEY_BYTES];

    own_key(s, key);
    *ret = session_of(ssl, key);
    sodium_memzero(key, sizeof key);
    *id = (const unsigned char *)s->identity;
    *id_len = strlen(s->identity);
    return *ret != NULL;
}

/* Parses a PSK identity, "1 s SECRET RUN" or "1 c KEY GENERATION SECRET". It must be exactly as identity_make() writes it. */
static bool identity_read(const char *text, struct keyfile_line *ret, uint64_t *ret_run)
{
    char again[IDENTITY_MAX], end;
    int n;

    *ret = (struct keyfile_line){.server = strncmp(text, "1 s ", 4) == 0};
    *ret_run = 0;
    if (ret->server)
        n = sscanf(text, "1 s %10" SCNu32 " %16" SCNx64 "%c", &ret->secret, ret_run, &end) == 2;
    else
        n = sscanf(text, "1 c %20" SCNu64 " %5" SCNu32 " %10" SCNu32 "%c", &ret->key, &ret->generation, &ret->secret, &end) == 3 &&
            ret->key > 0 && ret->key <= KEY_NUMBER_MAX && ret->generation > 0 && ret->generation <= KEY_GENERATION_MAX;
    if (ret->server)
        snprintf(again, sizeof again, "1 s %" PRIu32 " %016" PRIx64, ret->secret, *ret_run);
    else
        snprintf(again, sizeof again, "1 c %" PRIu64 " %" PRIu32 " %" PRIu32, ret->key, ret->generation, ret->secret);
    return n && strcmp(text, again) == 0;
}

static void identity_make(struct secure *s)
{
    if (s->line.server)
        snprintf(s->identity, sizeof s->identity, "1 s %" PRIu32 " %016" PRIx64, s->line.secret, s->home->run);
    else
        snprintf(s->identity, sizeof s->identity, "1 c %" PRIu64 " %" PRIu32 " %" PRIu32, s->line.key, s->line.generation, s->line.secret);
}

static int on_find(SSL *ssl, const unsigned char *id, size_t id_len, SSL_SESSION **ret)
{
    struct secure *s = SSL_get_app_data(ssl);
    const struct keyfile_line *secret;
    uint8_t key[ENV_KEY_BYTES];
    uint64_t run;

    *ret = NULL; /* Returning 1 then continues without a PSK, which fails for lack of a certificate. */
    if (id_len >= sizeof s->identity || memchr(id, 0, id_len))
        return 1;
    memcpy(s->identity, id, id_len);
    s->identity[id_len] = '\0';
    if (!identity_read(s->identity, &s->line, &run))
        return 1;
    secret = keyfile_secret(&s->home->keys, s->line.secret);
    if (!secret || (s->line.server && run == s->home->run)) /* refuse a reflection to itself (RFC 9257) */
        return 1;
    if (s->line.server)
        keyfile_derive_server(secret, key);
    else
        keyfile_derive(secret, s->line.key, s->line.generation, key);
    *ret = session_of(ssl, key);
    sodium_memzero(key, sizeof key);
    return 1;
}

/* ---- traffic secrets ---- */

static struct gcm *gcm_of(struct secure_context *h)
{
    if (!h->gcm)
        h->gcm = gcm_new(GCM_FASTEST);
    return h->gcm;
}

/* OpenSSL reveals traffic secrets only through its key log callback, as lines of the form "NAME RANDOM SECRET". */
static void on_secret(const SSL *ssl, const char *line)
{
    static const char of_client[] = "CLIENT_TRAFFIC_SECRET_0 ", of_server[] = "SERVER_TRAFFIC_SECRET_0 ";
    struct secure *s = SSL_get_app_data(ssl);
    bool client = strncmp(line, of_client, strlen(of_client)) == 0;
    struct tls_records **way = client == s->connects ? &s->sends : &s->gets;
    uint8_t secret[TLS_SECRET_BYTES];
    const char *hex;
    size_t len = 0;

    if (!client && strncmp(line, of_server, strlen(of_server)) != 0)
        return;
    hex = strrchr(line, ' ') + 1;
    if (!*way && sodium_hex2bin(secret, sizeof secret, hex, strlen(hex), NULL, &len, NULL) == 0 && len == sizeof secret)
        *way = tls_records_new(gcm_of(s->home), secret);
    sodium_memzero(secret, sizeof secret);
}

/* ---- a BIO over message buffers; OpenSSL's memory BIOs would copy and clear everything once more ---- */

static int carrier_read(BIO *bio, char *to, size_t n, size_t *ret_n)
{
    struct secure *s = BIO_get_data(bio);

    *ret_n = n = MIN(n, s->in.len);
    BIO_clear_retry_flags(bio);
    if (n == 0) {
        BIO_set_retry_read(bio);
        return 0;
    }
    memcpy(to, s->in.data, n);
    s->in = slice_of((const uint8_t *)s->in.data + n, s->in.len - n);
    return 1;
}

static int carrier_write(BIO *bio, const char *from, size_t n, size_t *ret_n)
{
    struct secure *s = BIO_get_data(bio);
    struct buf *b = s->out;

    *ret_n = n;
    if (n > b->cap - b->len) {
        s->out = buf_new(2 * (b->len + (uint32_t)n));
        s->out->len = b->len;
        memcpy(s->out->data, b->data, b->len);
        buf_unref(b);
        b = s->out;
    }
    memcpy(b->data + b->len, from, n);
    b->len += (uint32_t)n;
    return 1;
}

static long carrier_ctrl(BIO *bio TC_UNUSED, int what, long number TC_UNUSED, void *arg TC_UNUSED)
{
    return what == BIO_CTRL_FLUSH;
}

static BIO_METHOD *carrier_new(void)
{
    BIO_METHOD *m = BIO_meth_new(BIO_TYPE_SOURCE_SINK, "tercet");

    if (!m || !BIO_meth_set_read_ex(m, carrier_read) || !BIO_meth_set_write_ex(m, carrier_write) || !BIO_meth_set_ctrl(m, carrier_ctrl))
        ASSERT(!"there is memory");
    return m;
}

/* ---- the context ---- */

static SSL_CTX *ctx_new(const SSL_METHOD *method)
{
    SSL_CTX *c = SSL_CTX_new(method);

    ASSERT(c);
    if (!SSL_CTX_set_min_proto_version(c, TLS1_3_VERSION) || !SSL_CTX_set_max_proto_version(c, TLS1_3_VERSION) ||
        !SSL_CTX_set_ciphersuites(c, "TLS_AES_256_GCM_SHA384") || !SSL_CTX_set1_groups_list(c, "X25519") ||
        !SSL_CTX_set_num_tickets(c, 0))
        ASSERT(!"OpenSSL lacks what TLS 1.3 has to have");
    (void)SSL_CTX_set_options(c, SSL_OP_NO_TICKET | SSL_OP_NO_RENEGOTIATION);
    (void)SSL_CTX_clear_options(c, SSL_OP_ENABLE_MIDDLEBOX_COMPAT | SSL_OP_ALLOW_NO_DHE_KEX);
    (void)SSL_CTX_set_mode(c, SSL_MODE_RELEASE_BUFFERS);
    (void)SSL_CTX_set_session_cache_mode(c, SSL_SESS_CACHE_OFF);
    (void)SSL_CTX_set_max_early_data(c, 0);
    SSL_CTX_set_keylog_callback(c, on_secret);
    return c;
}

struct secure_context *secure_context_new(uint64_t run)
{
    struct secure_context *h = tc_calloc(1, sizeof *h);

    process_init_openssl();
    h->run = run;
    h->carrier = carrier_new();
    h->connects = ctx_new(TLS_client_method());
    SSL_CTX_set_verify(h->connects, SSL_VERIFY_PEER, NULL); /* the store is empty */
    SSL_CTX_set_psk_use_session_callback(h->connects, on_use);
    h->accepts = ctx_new(TLS_server_method());
    SSL_CTX_set_psk_find_session_callback(h->accepts, on_find);
    return h;
}

struct secure_context *secure_context_free(struct secure_context *h)
{
    if (!h)
        return NULL;
    SSL_CTX_free(h->connects);
    SSL_CTX_free(h->accepts);
    BIO_meth_free(h->carrier);
    gcm_free(h->gcm);
    sodium_memzero(h, sizeof *h);
    free(h);
    return NULL;
}

void secure_context_set_keys(struct secure_context *h, const struct keyfile *keys)
{
    keyfile_wipe(&h->keys);
    h->keys = *keys;
}

const struct keyfile *secure_context_keys(const struct secure_context *h)
{
    return &h->keys;
}

/* ---- a connection ---- */

struct secure *secure_new(struct secure_context *h, bool connects)
{
    struct secure *s = tc_calloc(1, sizeof *s);
    BIO *bio = BIO_new(h->carrier);

    ASSERT(h->keys.n > 0);
    s->home = h;
    s->connects = connects;
    s->ssl = SSL_new(connects ? h->connects : h->accepts);
    ASSERT(s->ssl && bio);
    SSL_set_app_data(s->ssl, s);
    BIO_set_data(bio, s);
    BIO_set_init(bio, 1);
    SSL_set_bio(s->ssl, bio, bio); /* owns it from here on */
    if (connects) {
        s->line = h->keys.lines[0];
        identity_make(s);
        SSL_set_connect_state(s->ssl);
    } else {
        SSL_set_accept_state(s->ssl);
    }
    return s;
}

struct secure *secure_free(struct secure *s)
{
    if (!s)
        return NULL;
    SSL_free(s->ssl);
    tls_records_free(s->sends);
    tls_records_free(s->gets);
    sodium_memzero(s, sizeof *s);
    free(s);
    return NULL;
}

enum secure_state secure_state(const struct secure *s)
{
    return s->state;
}

void secure_peer(const struct secure *s, struct env_sender *ret, uint32_t *ret_secret)
{
    *ret_secret = s->line.secret;
    *ret = (struct env_sender){.kind = s->connects || s->line.server ? SENDER_SERVER : SENDER_CLIENT, .secret = s->line.secret};
    if (ret->kind == SENDER_CLIENT) {
        ret->key = s->line.key;
        ret->generation = s->line.generation;
    }
}

static enum secure_state failed(struct secure *s)
{
    ERR_clear_error();
    s->in = slice_of(NULL, 0);
    s->out = buf_unref(s->out);
    s->state = SECURE_FAILED;
    return s->state;
}

/*
 * Checks a handshake that OpenSSL considers complete. Only the connecting side may have output left, its Finished message. Output on the
 * accepting side would be a ticket, sent under a traffic secret.
 */
static bool is_whole(const struct secure *s, bool says_more)
{
    return SSL_session_reused(s->ssl) && s->sends && s->gets && says_more == s->connects;
}

enum secure_state secure_handshake(struct secure *s, struct slice in, uint32_t room, struct buf **ret_out)
{
    int r;

    *ret_out = NULL;
    if (s->state != SECURE_HANDSHAKING)
        return failed(s);
    s->in = in;
    s->out = buf_new(room + 256);
    s->out->len = room;
    ERR_clear_error();
    r = SSL_do_handshake(s->ssl);
    if (r != 1 && SSL_get_error(s->ssl, r) != SSL_ERROR_WANT_READ)
        return failed(s); /* The alert is not sent, as it would not help the peer. */
    if (r == 1 && !is_whole(s, s->out->len > room))
        return failed(s); /* The peer has not proved that it has the key. */
    if (s->in.len > 0)    /* Unexpected bytes follow the handshake message. */
        return failed(s);
    *ret_out = s->out->len > room ? s->out : buf_unref(s->out);
    s->out = NULL;
    if (r == 1) {
        SSL_free(s->ssl); /* sends nothing */
        s->ssl = NULL;
        s->state = SECURE_READY;
    }
    return s->state;
}

/* ---- heads ---- */

struct buf *secure_seal(struct secure *s, uint32_t room, struct slice head, const uint8_t *payload_key, uint64_t now)
{
    uint8_t before[PREFIX + ENV_KEY_BYTES];
    struct buf *b;

    if (s->state != SECURE_READY || head.len > HEAD_MAX)
        return NULL;
    put32(before, (uint32_t)head.len);
    before[4] = payload_key != NULL;
    if (payload_key)
        memcpy(before + PREFIX, payload_key, ENV_KEY_BYTES);
    b = tls_records_seal(s->sends, room, slice_of(before, payload_key ? sizeof before : PREFIX), head, now);
    sodium_memzero(before, sizeof before);
    return b;
}

/* Strips the prefix and the payload key from the decrypted message @b, which leaves the head. */
static bool take_head(struct buf *b, bool *ret_keyed, uint8_t payload_key[ENV_KEY_BYTES])
{
    uint32_t at;

    if (b->len < PREFIX || b->data[4] > 1)
        return false;
    at = PREFIX + (b->data[4] ? ENV_KEY_BYTES : 0);
    if (b->len < at || b->len - at != get32(b->data) || b->len - at > HEAD_MAX)
        return false;
    *ret_keyed = b->data[4];
    memcpy(payload_key, b->data + PREFIX, at - PREFIX);
    sodium_memzero(b->data, at);
    b->data += at;
    b->len -= at;
    b->cap -= at;
    return true;
}

int secure_open(struct secure *s, struct slice in, struct buf **ret_head, bool *ret_keyed, uint8_t payload_key[ENV_KEY_BYTES])
{
    struct buf *b = s->state == SECURE_READY && in.len <= 2 * (size_t)HEAD_MAX ? tls_records_open(s->gets, in) : NULL;

    if (b && take_head(b, ret_keyed, payload_key)) {
        *ret_head = b;
        return 0;
    }
    if (b)
        sodium_memzero(b->data, b->len);
    buf_unref(b);
    (void)failed(s);
    return -TC_E_BAD_MESSAGE;
}

/* ---- payloads ---- */

static_assert(ENV_KEY_BYTES == GCM_KEY_BYTES, "a payload's key is one of AES-256");

static void fresh_key(struct secure_context *h, uint8_t ret[ENV_KEY_BYTES])
{
    if (h->n_random == 0) {
        if (RAND_priv_bytes(h->random, sizeof h->random) != 1)
            ASSERT(!"there are random numbers"); /* Nothing may be sent without a random key. */
        h->n_random = sizeof h->random;
    }
    h->n_random -= ENV_KEY_BYTES;
    memcpy(ret, h->random + h->n_random, ENV_KEY_BYTES);
    sodium_memzero(h->random + h->n_random, ENV_KEY_BYTES);
}

/*
 * A pool of buffers for encrypted payloads. One is needed for every payload, and is released on the transport's thread. With malloc(), that
 * would keep requesting new pages from the kernel, which costs as much as the encryption. The buffers hold only ciphertext.
 */
#define ROOM_MIN (64u << 10)
#define ROOM_BYTES ((1u << 20) + GCM_TAG_BYTES)
static _Atomic(void *) rooms[16];

static void room_free(struct buf *b)
{
    for (size_t i = 0; i < ARRAY_SIZE(rooms); i++) {
        void *none = NULL;

        if (atomic_compare_exchange_strong(&rooms[i], &none, b->data))
            return;
    }
    free(b->data);
}

static struct buf *room_get(uint32_t len)
{
    void *data = NULL;

    if (len < ROOM_MIN || len > ROOM_BYTES)
        return buf_new(len);
    for (size_t i = 0; i < ARRAY_SIZE(rooms) && !data; i++)
        data = atomic_exchange(&rooms[i], NULL);
    return buf_wrap(data ? data : tc_malloc(ROOM_BYTES), len, room_free, NULL);
}

static_assert(BUF_TAIL >= GCM_TAG_BYTES, "a buffer can be sealed where it lies");

struct buf *secure_payload_seal(struct secure_context *h, struct buf *plain, uint8_t ret_key[ENV_KEY_BYTES])
{
    struct buf *b = buf_is_alone(plain) ? buf_ref(plain) : room_get(plain->len + GCM_TAG_BYTES);
    uint32_t len = plain->len;

    fresh_key(h, ret_key);
    gcm_seal(gcm_of(h), ret_key, plain->data, b->data, len);
    b->len = len + GCM_TAG_BYTES;
    buf_unref(plain);
    return b;
}

int secure_payload_open(struct secure_context *h, struct buf *b, const uint8_t key[ENV_KEY_BYTES])
{
    if (b->len < GCM_TAG_BYTES || !gcm_open(gcm_of(h), key, b->data, b->len - GCM_TAG_BYTES))
        return -TC_E_BAD_MESSAGE;
    b->len -= GCM_TAG_BYTES;
    return 0;
}

int secure_payload_open_into(struct secure_context *h, const struct buf *b, const uint8_t key[ENV_KEY_BYTES], struct buf *to)
{
    ASSERT(b->len == to->len + GCM_TAG_BYTES);
    return gcm_open_into(gcm_of(h), key, b->data, to->data, to->len) ? 0 : -TC_E_BAD_MESSAGE;
}

struct buf *secure_payload_prepare(struct secure_context *h, uint32_t len, uint8_t ret_key[ENV_KEY_BYTES])
{
    struct buf *b = room_get(len + GCM_TAG_BYTES);

    fresh_key(h, ret_key);
    b->len = len + GCM_TAG_BYTES;
    return b;
}
