/* SPDX-License-Identifier: Apache-2.0 */
/* OpenSSL alone as an end of a connection: TLS 1.3 with a pre-shared key, and its own records. */
#pragma once

#include <openssl/ssl.h>

#include "common/base/buf.h"

/* For both roles, one at a time. Copies @key (32 bytes), borrows @identity. Returns: SSL_CTX_free(). */
SSL_CTX *tls_peer_context(const uint8_t *key, const char *identity);
/* What @ssl has written to its memory BIO since the last call. Returns: buf_unref(). */
struct buf *tls_peer_sent(SSL *ssl);
