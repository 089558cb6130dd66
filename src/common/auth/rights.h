/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Who may ask a server for what (PROTOCOL 12.3). Pure: asked by members and stores alike, before anything else looks at a
 * request. What counts is the key that the connection has shown, never what a message says.
 */
#pragma once

#include "common/env/env.h"
#include "common/wire/schema.h"

/* What a server goes by now. */
struct rights {
    bool known; /* the cluster's state is; a new directory has none */
    bool keyed; /* the server itself has a key */
    enum plaintext plaintext;
    const struct key_info *keys; /* ascending */
    uint32_t n_keys;
};

#define RIGHTS_TEXT_MAX 512

/*
 * May @who speak here at all? 0, or
 *   UNREACHABLE  the connection is gone: nobody waits for an answer
 *   PERM         it has shown no key, and plaintext is not let in
 *   AGAIN        its key is not in the list: whoever has a newer one may know it. @text is for who has the newest
 *   ACCES        @text says why not, for whoever has the key
 */
TC_MUST_CHECK int rights_admit(const struct rights *r, const struct env_sender *who, char text[RIGHTS_TEXT_MAX]);

/* May one that was admitted ask this? @msg: the decoded request. 0, PERM, or ACCES: it names what is not in the key's directory. */
TC_MUST_CHECK int rights_check(const struct rights *r, const struct env_sender *who, uint32_t type, const void *msg);

/* NULL: not in the list. */
const struct key_info *rights_key(const struct rights *r, uint64_t id);

/* "10.0.3.0/24,fd00::/8,10.0.4.7": well-formed? Is @address in it? An empty list has all. */
bool addresses_ok(struct wire_str list);
bool addresses_have(struct wire_str list, const uint8_t address[16]);
bool address_is_loopback(const uint8_t address[16]);
/* As people write it. Returns @out. */
const char *address_text(const uint8_t address[16], char out[46]);
/* False: @text is no address. */
TC_MUST_CHECK bool address_parse(const char *text, uint8_t ret[16]);
