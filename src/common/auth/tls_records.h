/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The TLS 1.3 record layer for one direction of a connection, after the handshake (PROTOCOL 12.1). It encrypts ("seals") or decrypts
 * ("opens") messages with TLS_AES_256_GCM_SHA384 and handles key updates. The bytes follow RFC 8446 and are the same as OpenSSL would send,
 * but are produced here because OpenSSL's record path is slow for small messages. It is not a general TLS receiver: it accepts only what
 * Tercet sends, which is unpadded data and key updates.
 *
 * It must be used on the thread that uses its struct gcm.
 */
#pragma once

#include "common/auth/gcm.h"
#include "common/base/buf.h"

#define TLS_SECRET_BYTES 48

struct tls_records;
/*
 * @secret is the direction's first application traffic secret. Nothing else may ever seal with it, and the result must be used either only
 * to seal or only to open. It borrows @g until it is freed.
 */
struct tls_records *tls_records_new(struct gcm *g, const uint8_t secret[TLS_SECRET_BYTES]);
struct tls_records *tls_records_free(struct tls_records *r); /* wipes it; accepts NULL, returns NULL */

/*
 * Encrypts @first followed by @second as one message; they must not both be empty. The result begins with @room bytes for the caller's own
 * header. The key is updated when it reaches its limit of age or records.
 */
struct buf *tls_records_seal(struct tls_records *r, uint32_t room, struct slice first, struct slice second, uint64_t now);
/* Decrypts the next message. Returns NULL if @in is not that message, and @r must not be used again after that. */
struct buf *tls_records_open(struct tls_records *r, struct slice in);
