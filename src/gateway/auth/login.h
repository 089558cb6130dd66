/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Who asks: a password or a token in the header Authorization, or a cookie. The users file is read again when it changes.
 *
 * Passwords are hashed in jobs, one at a time: other requests never wait for it, and it takes the memory of one. A good one is
 * remembered for KNOWN_NS, so that programs which send it with each request pay once.
 */
#pragma once

#include "gateway/auth/session.h"
#include "gateway/http/http.h"

struct login;

/* @path: the users file. Errors: as of reading it; all is logged. The env must be freed before it. */
TC_MUST_CHECK int login_new(struct env *env, const char *path, struct login **ret);
/* Accepts NULL. */
void login_free(struct login *l);

/* @user is NULL if nobody says who he is. Borrowed. */
typedef void login_fn(void *arg, struct exchange *x, struct user *user);
/*
 * Whose request is it? @done is called once, perhaps from inside; not if the exchange has got its answer, as for a wrong password, or
 * was over before. Meanwhile the exchange is the login's own.
 */
void login_ask(struct login *l, struct exchange *x, const char *method, login_fn *done, void *arg);
/* The same for a name and a password that came otherwise. */
void login_password(struct login *l, struct exchange *x, const char *name, const char *password, login_fn *done, void *arg);

/* Returns the user with this S3 access key, borrowed. No S3 key is valid while the users file is world-readable. */
struct user *login_s3_user(const struct login *l, const char *access_key);

/* Sets or, with @u NULL, takes away the browser's cookie. */
void login_set_cookie(struct login *l, struct exchange *x, const struct user *u);
/* Is it a browser that has logged in? */
bool login_has_session(struct login *l, const struct exchange *x);
/* Ends the session of the request's cookie at this gateway, even if somebody kept a copy. */
void login_end_session(struct login *l, struct exchange *x);
/* Who comes by a link that logs in once? NULL: it was used, or is over. */
struct user *login_by_link(struct login *l, const char *key);

/* A 401. Browsers ask for a name and a password by themselves only when a person opens an address. */
void login_refuse(struct exchange *x, const char *message);
