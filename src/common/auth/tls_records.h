/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The records of one direction of a TLS 1.3 connection with TLS_AES_256_GCM_SHA384, after its handshake (PROTOCOL 12.1).
 * The bytes are those of RFC 8446, and the same that OpenSSL would send.
 *
 * One thread, that of the struct gcm.
 */
#pragma once

#include "common/auth/gcm.h"
#include "common/base/buf.h"

#define TLS_SECRET_BYTES 48

struct tls_records;
/*
 * @secret: the first application traffic secret of that direction. Nobody else may ever seal with it, and a struct tls_records either
 * seals or opens. Borrows @g until it is freed.
 */
struct tls_records *tls_records_new(struct gcm *g, const uint8_t secret[TLS_SECRET_BYTES]);
struct tls_records *tls_records_free(struct tls_records *r); /* wipes it; accepts NULL, returns NULL */

/* @first and @second, not both empty, as one message behind @room bytes for the caller. The key changes by age and use. */
struct buf *tls_records_seal(struct tls_records *r, uint32_t room, struct slice first, struct slice second, uint64_t now);
/* What the next message says. NULL: @in is something else, and nothing more may be opened. */
struct buf *tls_records_open(struct tls_records *r, struct slice in);
