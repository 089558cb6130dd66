/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Authenticates HTTP requests against the users file, by a password or token in the Authorization header, a session cookie, or a one-time
 * login link. It also sets and revokes session cookies, and looks up S3 access keys. The users file is reloaded when it changes, and failed
 * logins are throttled (guesses.h). As a defense against cross-site requests, a change that is authenticated by a cookie needs the header
 * X-Tercet.
 *
 * Passwords are hashed on a worker thread, one at a time, so hashing never delays other requests and needs the memory of only one hash. If
 * too many are waiting, a login gets 503. A correct password is cached for five minutes, so a program that sends it with every request pays
 * for hashing only once.
 */
#pragma once

#include "gateway/http/http.h"
#include "users/session.h"

struct login;

/* Loads the users file @path, and returns any error from reading it. Free @env before calling login_free(). */
TC_MUST_CHECK int login_new(struct env *env, const char *path, struct login **ret);
/* Accepts NULL. */
void login_free(struct login *l);

/* @user is borrowed, and is NULL if the request has neither credentials nor a valid session. */
typedef void login_fn(void *arg, struct exchange *x, struct user *user);
/*
 * Authenticates a request, and owns the exchange until that is done. @done is called once, possibly before this returns. It is not called
 * if the request was refused, for example with 401 for a wrong password, or if the exchange ended first.
 */
void login_ask(struct login *l, struct exchange *x, const char *method, login_fn *done, void *arg);
/* The same for a user name and password from another source, such as the login form. */
void login_password(struct login *l, struct exchange *x, const char *name, const char *password, login_fn *done, void *arg);

/* Returns the user with this S3 access key, borrowed. No S3 key is valid while the users file is world-readable. */
struct user *login_s3_user(const struct login *l, const char *access_key);

/* Returns all users, borrowed until the file is next reloaded. */
const struct users *login_users(const struct login *l);

/* Adds a session cookie for @u to the response, or deletes the cookie if @u is NULL. */
void login_set_cookie(struct login *l, struct exchange *x, const struct user *u);
/* Whether the request has a valid session cookie. */
bool login_has_session(struct login *l, const struct exchange *x);
/* Revokes the request's session at this gateway. The revocation lasts until a restart, or until 1,024 newer entries displace it. */
void login_end_session(struct login *l, struct exchange *x);
/* Redeems the key of a one-time login link. Returns its user, or NULL if the key is invalid, used or expired. */
struct user *login_by_link(struct login *l, const char *key);

/* Responds with 401. The challenge makes a browser show its password dialog only for a navigation, and not for a script's request. */
void login_refuse(struct exchange *x, const char *message);
