/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The gateway's users and their roles. The users file has one line for each user:
 *
 *   NAME:HASH[:ROLE[:UID:GID][:DIRECTORY]]
 *
 * The first two fields are compatible with htpasswd -B. HASH is a crypt(3) hash, the hash of a token, or $s3$ and the secret of an S3
 * key. DIRECTORY begins with a slash, which distinguishes it from UID, and extends to the end of the line. An invalid line is reported
 * and ignored.
 */
#pragma once

#include "common/base/error.h"
#include "gateway/http/path.h"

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
    bool mapped;      /* the user's new files belong to uid and gid, instead of the owner of their directory */
    uint32_t uid, gid;
    char *hash;
    char *comment; /* at the end of the user's line; NULL: none */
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

/* Reads a numeric uid or gid. */
TC_MUST_CHECK bool users_read_id(const char *text, uint32_t *ret);
/* Returns the length of the first line of @text. @ret_next is the offset of the next line: lines end with LF, CRLF or CR. */
size_t users_line(const char *text, size_t len, size_t *ret_next);
/* Returns the length of the byte order mark at the start of a users file, or 0. */
size_t users_bom(const char *text, size_t len);

/* @ignored: the line is invalid. Otherwise this is a warning about a line that is in effect. */
typedef void users_problem_fn(void *arg, uint32_t line, const char *what, bool ignored);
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
/* Returns the secret of an S3 key, or NULL for any other hash. Signatures need the secret itself, and it is never a password. */
const char *hash_s3_secret(const char *hash);
static inline bool hash_is_password(const char *hash)
{
    return !hash_is_token(hash) && !hash_s3_secret(hash);
}
/* Takes a tenth of a second or so, and up to 64 MiB: only in a job. */
bool hash_matches(const char *hash, const char *password);
/* For a new password; takes as long. @random: 16 bytes. Returns: caller frees; NULL: it cannot be a password. */
char *hash_new(const char *password, const uint8_t random[16]);
#define TOKEN_SIZE 48
/* @random: 32 bytes. Returns its hash: caller frees. */
char *token_new(const uint8_t random[32], char ret_token[TOKEN_SIZE]);
/* Returns what the users file holds for a new S3 key; the caller frees it. */
char *s3_secret_new(const uint8_t random[20]);
