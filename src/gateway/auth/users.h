/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Who may ask, and what he may do. The users file has a line for each:
 *
 *   NAME:HASH[:ROLE[:DIRECTORY]]
 *
 * as htpasswd -B writes it. HASH is one of crypt(3), or that of a token: a long random secret for programs. A line that is broken
 * is reported, and nobody can log in with it; the others count.
 */
#pragma once

#include "common/error.h"
#include "gateway/path.h"

#define USERS_FILE_MAX (1u << 20)
#define USER_NAME_MAX 128
#define USER_KEY_SIZE 32

/* What somebody may do; each includes those before it. */
enum role { ROLE_NONE, ROLE_READ, ROLE_WRITE, ROLE_ADMIN };
const char *role_name(enum role role);
/* ROLE_NONE: there is no such role. */
enum role role_parse(const char *text);

/*
 * Never changes once it is there: a changed users file makes new ones. An exchange has a reference to its user until it is over,
 * a walk until it has ended.
 */
struct user {
    unsigned refs;
    char *name; /* "": nobody has logged in */
    enum role role;
    struct path root; /* what he sees as "/", from the gateway's root. walk_start() begins there */
    char *hash;
    uint8_t key[USER_KEY_SIZE]; /* signs his sessions: it comes from his line, so they end when that changes */
};

/* Without a users file everybody on this machine is an admin of all: @role. Before a login: ROLE_NONE. Returns: caller unrefs. */
struct user *user_nobody(enum role role);
/* Returns @u. */
struct user *user_ref(struct user *u);
/* Accepts NULL. */
void user_unref(struct user *u);

/* ---- the file ---- */

struct users {
    struct user **list; /* by name */
    unsigned n;
};

typedef void users_problem_fn(void *arg, uint32_t line, const char *what);
/* @salt, USER_KEY_SIZE bytes, goes into the keys of sessions; NULL: they are the same wherever this text is. Returns: caller frees. */
struct users *users_parse(const char *text, size_t len, const uint8_t *salt, users_problem_fn *problem, void *arg);
/* Accepts NULL, returns NULL. */
struct users *users_free(struct users *us);
/* NULL: there is none. Borrowed. */
struct user *users_find(const struct users *us, const char *name);
/* Whose token is it? The same. */
struct user *users_by_token(const struct users *us, const char *token);

/* ---- what a hash is made from ---- */

/* NULL: such a hash can be used, else what is wrong with it. */
const char *hash_problem(const char *hash);
bool hash_is_token(const char *hash);
/* Takes a tenth of a second or so, and up to 64 MiB: only in a job. */
bool hash_matches(const char *hash, const char *password);
/* For a new password; takes as long. @random: 16 bytes. Returns: caller frees; NULL: it cannot be a password. */
char *hash_new(const char *password, const uint8_t random[16]);
#define TOKEN_SIZE 48
/* @random: 32 bytes. Returns its hash: caller frees. */
char *token_new(const uint8_t random[32], char ret_token[TOKEN_SIZE]);
