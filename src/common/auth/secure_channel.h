/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Encryption between two programs, without sockets (PROTOCOL 12.1, 12.2): TLS 1.3 with the keys of a key file for message heads,
 * and payloads that are sealed once for all who get them. Whoever calls carries the bytes; TLS allows none to be missing, doubled
 * or late, so each direction's must come in order or the connection is to be made anew.
 *
 * One thread. Nothing here is logged.
 */
#pragma once

#include "common/auth/keyfile.h"
#include "common/base/buf.h"

/* What a process has: its keys, and a number by which it knows itself. */
struct secure_context;
struct secure_context *secure_context_new(uint64_t run);
struct secure_context *secure_context_free(struct secure_context *h);
/* Copies @keys; connections that stand are not touched. */
void secure_context_set_keys(struct secure_context *h, const struct keyfile *keys);
const struct keyfile *secure_context_keys(const struct secure_context *h);

/* One connection. */
struct secure;
/* @connects: it begins, with the first of the keys; else it waits for one that does. */
struct secure *secure_new(struct secure_context *h, bool connects);
struct secure *secure_free(struct secure *s); /* accepts NULL, returns NULL */

enum secure_state {
    SECURE_HANDSHAKING, /* something has to come */
    SECURE_READY,  /* each has shown its key */
    SECURE_FAILED, /* wrong key, or no such thing as a handshake */
};
/* Take in what came (nothing, to begin). What is to be sent stands in *ret_out behind @room bytes for the caller; NULL: nothing. */
enum secure_state secure_handshake(struct secure *s, struct slice in, uint32_t room, struct buf **ret_out);
enum secure_state secure_state(const struct secure *s);
/* Whom the other side has shown to be: kind, key and generation. @ret_secret: the number of the secret that this is made from. */
void secure_peer(const struct secure *s, struct env_sender *ret, uint32_t *ret_secret);

/* A message's head as TLS, behind @room bytes. @payload_key: of the payload that goes with it, or NULL. NULL: the connection is over. */
struct buf *secure_seal(struct secure *s, uint32_t room, struct slice head, const uint8_t *payload_key, uint64_t now);
/* The other way. BAD_MESSAGE: the connection is over. *ret_keyed: @payload_key was set. */
TC_MUST_CHECK int secure_open(struct secure *s, struct slice in, struct buf **ret_head, bool *ret_keyed,
                              uint8_t payload_key[ENV_KEY_BYTES]);

/* @plain under a fresh key, which seals nothing else ever. Takes it: it is sealed where it lies if nobody else has it, else copied. */
struct buf *secure_payload_seal(struct secure_context *h, struct buf *plain, uint8_t ret_key[ENV_KEY_BYTES]);
/* In place: @b is nobody else's yet. BAD_MESSAGE: it was changed on its way. */
TC_MUST_CHECK int secure_payload_open(struct secure_context *h, struct buf *b, const uint8_t key[ENV_KEY_BYTES]);
