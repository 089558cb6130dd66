/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Access control for requests (PROTOCOL 12.3): whether a connection is admitted, and whether its key permits a request. A client key may be
 * revoked, read-only, limited to certain source addresses, or confined to one directory tree. Metadata servers and storage nodes both call
 * these functions before they process a request.
 *
 * Decisions rest on the key with which the connection authenticated, never on what a message claims. The functions do no I/O and change no
 * state. The helpers at the end parse, format and match IP addresses and lists of address ranges.
 */
#pragma once

#include "common/env/env.h"
#include "common/wire/schema.h"

/* The policy that a server currently applies. */
struct rights {
    bool known; /* false until the server knows the cluster's state, which a new data directory lacks */
    bool keyed; /* the server itself has a key */
    enum plaintext plaintext;
    const struct key_info *keys; /* in ascending order of ID */
    uint32_t n_keys;
};

#define RIGHTS_TEXT_MAX 512

/*
 * Decides whether @who may send requests at all. Returns 0 or one of these errors:
 *
 *   UNREACHABLE  The connection is gone, so nobody waits for a reply.
 *   PERM         The sender has no key, and plaintext is not allowed.
 *   AGAIN        The key is not in this list, but a newer list may have it. @text is the reason to give if there is no newer one.
 *   ACCES        The key is refused, and @text tells its holder why.
 */
TC_MUST_CHECK int rights_admit(const struct rights *r, const struct env_sender *who, char text[RIGHTS_TEXT_MAX]);

/*
 * Decides whether an admitted sender may make the decoded request @msg. Returns 0, PERM if its key lacks the permission, or ACCES if the
 * request names an inode outside the directory to which the key is confined.
 */
TC_MUST_CHECK int rights_check(const struct rights *r, const struct env_sender *who, uint32_t type, const void *msg);

/* Whether an admitted sender may do what needs an admin key. */
bool rights_is_admin(const struct rights *r, const struct env_sender *who);

/* Returns the key with this @id, or NULL if it is not in the list. */
const struct key_info *rights_key(const struct rights *r, uint64_t id);

/*
 * An address list looks like "10.0.3.0/24,fd00::/8,10.0.4.7". addresses_ok() checks its syntax, and addresses_have() whether it contains
 * @address. An empty list contains every address. IPv4 addresses are represented as IPv4-mapped IPv6 addresses.
 */
bool addresses_ok(struct wire_str list);
bool addresses_have(struct wire_str list, const uint8_t address[16]);
bool address_is_loopback(const uint8_t address[16]);
/* Formats @address in the usual notation. Returns @out. */
const char *address_text(const uint8_t address[16], char out[46]);
/* Parses a numeric IPv4 or IPv6 address. Returns false if @text is neither. */
TC_MUST_CHECK bool address_parse(const char *text, uint8_t ret[16]);
