/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A TLS 1.3 peer with a pre-shared key that uses only OpenSSL, including its record layer. The tests use it as an independent reference for
 * Tercet's handshake and records.
 */
#pragma once

#include <openssl/ssl.h>

#include "common/base/buf.h"

/*
 * Returns a context for a client or a server, which the caller frees with SSL_CTX_free(). It copies @key (32 bytes) and borrows @identity.
 * Both are global, so each call replaces them for all contexts.
 */
SSL_CTX *tls_peer_context(const uint8_t *key, const char *identity);
/* Returns what @ssl has written to its memory BIO since the last call. The caller releases it with buf_unref(). */
struct buf *tls_peer_sent(SSL *ssl);
