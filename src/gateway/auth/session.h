/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Signed words that say who somebody is, for a while: a browser's cookie, and a link that logs in once. Nothing is kept of them, so
 * they are good at each gateway with the same users file, and end when the user's line in it changes. Pure.
 */
#pragma once

#include "gateway/auth/users.h"

enum session_kind { SESSION_COOKIE = 'c', SESSION_LINK = 'l' };

#define SESSION_COOKIE_NS (UINT64_C(12) * 3600 * NS_PER_S)
#define SESSION_LINK_NS (UINT64_C(600) * NS_PER_S)

/* @until: ns since 1970, so no two are the same. Returns: caller frees. */
char *session_new(const struct user *u, enum session_kind kind, uint64_t until);
/* Whose is it? NULL: nobody's, or over. Borrowed from @us. */
struct user *session_user(const struct users *us, enum session_kind kind, const char *text, uint64_t now, uint64_t *ret_until);
/* The value of cookie @name in a Cookie header. Returns: caller frees; NULL: it is not there. */
char *cookie_value(const char *header, const char *name);
/* "Basic ..." or "Bearer ..." Returns false if it is neither, or broken. Bearer: the name is NULL. Caller frees both. */
TC_MUST_CHECK bool authorization_parse(const char *header, char **ret_name, char **ret_secret);
