/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Signed, expiring credentials that identify a user: session cookies and the keys of login links. (login.c, not this module, ensures that a
 * link is used only once.) They are stateless, so they are valid at every gateway that has the same users file, and they become invalid
 * when the user's line in it changes. This module also parses the Cookie and Authorization headers. It does no I/O.
 */
#pragma once

#include "users/users.h"

enum session_kind { SESSION_COOKIE = 'c', SESSION_LINK = 'l' };

#define SESSION_COOKIE_NS (UINT64_C(12) * 3600 * NS_PER_S)
#define SESSION_LINK_NS (UINT64_C(600) * NS_PER_S)

/*
 * Returns a credential that expires at @until, in nanoseconds since 1970. It has no random part, so two credentials of one user and kind
 * differ only if their expiry times do. The caller frees it.
 */
char *session_new(const struct user *u, enum session_kind kind, uint64_t until);
/*
 * Verifies a credential and returns its user, borrowed from @us. Returns NULL if it is invalid or has expired, or if the user has an S3
 * key, whose holder knows enough to forge a credential.
 */
struct user *session_user(const struct users *us, enum session_kind kind, const char *text, uint64_t now, uint64_t *ret_until);
/* Returns the value of the cookie @name in a Cookie header, or NULL if it is absent. The caller frees it. */
char *cookie_value(const char *header, const char *name);
/*
 * Parses a Basic or Bearer Authorization header, and returns false for anything else. For Bearer the name is NULL. The caller frees both.
 */
TC_MUST_CHECK bool authorization_parse(const char *header, char **ret_name, char **ret_secret);
