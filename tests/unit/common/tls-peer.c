/* SPDX-License-Identifier: Apache-2.0 */
/* Configures OpenSSL as a reference peer for TLS 1.3 with a pre-shared key. */
#include "unit/common/tls-peer.h"

#include <string.h>

static uint8_t shared[32];
static const char *named;

static SSL_SESSION *session_new(SSL *ssl)
{
    static const uint8_t cipher[2] = {0x13, 0x02};
    SSL_SESSION *x = SSL_SESSION_new();

    if (!SSL_SESSION_set1_master_key(x, shared, sizeof shared) || !SSL_SESSION_set_cipher(x, SSL_CIPHER_find(ssl, cipher)) ||
        !SSL_SESSION_set_protocol_version(x, TLS1_3_VERSION))
        ASSERT(!"OpenSSL takes a key");
    return x;
}

static int on_use(SSL *ssl, const EVP_MD *md TC_UNUSED, const unsigned char **id, size_t *id_len, SSL_SESSION **ret)
{
    *id = (const unsigned char *)named;
    *id_len = strlen(named);
    *ret = session_new(ssl);
    return 1;
}

static int on_find(SSL *ssl, const unsigned char *id TC_UNUSED, size_t id_len TC_UNUSED, SSL_SESSION **ret)
{
    *ret = session_new(ssl);
    return 1;
}

SSL_CTX *tls_peer_context(const uint8_t *key, const char *identity)
{
    SSL_CTX *c = SSL_CTX_new(TLS_method());

    memcpy(shared, key, sizeof shared);
    named = identity;
    if (!SSL_CTX_set_ciphersuites(c, "TLS_AES_256_GCM_SHA384") || !SSL_CTX_set_num_tickets(c, 0))
        ASSERT(!"OpenSSL knows TLS 1.3");
    SSL_CTX_set_psk_use_session_callback(c, on_use);
    SSL_CTX_set_psk_find_session_callback(c, on_find);
    return c;
}

struct buf *tls_peer_sent(SSL *ssl)
{
    BIO *bio = SSL_get_wbio(ssl);
    struct buf *b = buf_new((uint32_t)BIO_pending(bio));

    b->len = b->cap ? (uint32_t)BIO_read(bio, b->data, (int)b->cap) : 0;
    return b;
}
