/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An authenticated, encrypted channel between two programs (PROTOCOL 12.1, 12.2). A message's head, which is everything but its file data,
 * travels over TLS 1.3 with a pre-shared key from a key file. Its payload is encrypted ("sealed") separately under a single-use key that
 * travels with the head, so one ciphertext can go to several recipients.
 *
 * This module has no sockets: the caller transports the bytes. TLS tolerates no lost, duplicated or reordered bytes, so after any such
 * event the caller must create a new connection. A context and its connections belong to one thread. Nothing is logged here.
 */
#pragma once

#include "common/auth/keyfile.h"
#include "common/base/buf.h"

/*
 * What all connections of an event loop share: the keys, and a random number @run with which a server recognizes a connection from itself.
 */
struct secure_context;
struct secure_context *secure_context_new(uint64_t run);
struct secure_context *secure_context_free(struct secure_context *h);
/* Copies @keys for use by new connections. Existing connections are not affected. */
void secure_context_set_keys(struct secure_context *h, const struct keyfile *keys);
const struct keyfile *secure_context_keys(const struct secure_context *h);

/* One connection. */
struct secure;
/* With @connects, this side initiates the handshake with the first key of the context. Otherwise it accepts one. */
struct secure *secure_new(struct secure_context *h, bool connects);
struct secure *secure_free(struct secure *s); /* accepts NULL, returns NULL */

enum secure_state {
    SECURE_HANDSHAKING, /* waiting for the peer's next handshake message */
    SECURE_READY,       /* both sides are authenticated */
    SECURE_FAILED,      /* the key was wrong, or the peer violated the protocol */
};
/*
 * Advances the handshake with the received bytes @in, which are empty for the initiator's first call. *@ret_out is what must be sent,
 * preceded by @room bytes for the caller's header, or NULL if there is nothing to send.
 */
enum secure_state secure_handshake(struct secure *s, struct slice in, uint32_t room, struct buf **ret_out);
enum secure_state secure_state(const struct secure *s);
/* Returns the peer's authenticated identity. *@ret_secret is the number of the cluster secret from which its key was derived. */
void secure_peer(const struct secure *s, struct env_sender *ret, uint32_t *ret_secret);

/*
 * Encrypts a message's head together with @payload_key, which is NULL if there is no payload. The result begins with @room bytes for the
 * caller's header. Returns NULL if the connection cannot carry the message, and the caller must close it then.
 */
struct buf *secure_seal(struct secure *s, uint32_t room, struct slice head, const uint8_t *payload_key, uint64_t now);
/* Decrypts a head. *@ret_keyed tells whether @payload_key was filled. After BAD_MESSAGE the connection is unusable. */
TC_MUST_CHECK int secure_open(struct secure *s, struct slice in, struct buf **ret_head, bool *ret_keyed,
                              uint8_t payload_key[ENV_KEY_BYTES]);

/* Encrypts @plain under a new single-use key, and consumes the reference. It works in place if that is the only reference. */
struct buf *secure_payload_seal(struct secure_context *h, struct buf *plain, uint8_t ret_key[ENV_KEY_BYTES]);
/* Decrypts @b in place, so the caller must hold the only reference. Returns BAD_MESSAGE if the payload was altered. */
TC_MUST_CHECK int secure_payload_open(struct secure_context *h, struct buf *b, const uint8_t key[ENV_KEY_BYTES]);
/* Decrypts @b into @to, whose length says how much is expected. */
TC_MUST_CHECK int secure_payload_open_into(struct secure_context *h, const struct buf *b, const uint8_t key[ENV_KEY_BYTES], struct buf *to);
/* Returns a buffer for the ciphertext of @len bytes, and a new single-use key, for a caller that runs gcm_seal() on another thread. */
struct buf *secure_payload_prepare(struct secure_context *h, uint32_t len, uint8_t ret_key[ENV_KEY_BYTES]);
