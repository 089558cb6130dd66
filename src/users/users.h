/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The gateway's users and their roles. The users file has one line for each user:
 *
 *   NAME:HASH[:ROLE[:UID:GID][:DIRECTORY]]
 *
 * The first two fields are compatible with htpasswd -B. HASH is a crypt(3) hash, the hash of a token, or the secret and buckets of an
 * S3 key (s3_key.c). DIRECTORY begins with a slash, which distinguishes it from UID, and extends to the end of the line. An invalid line is
 * reported and ignored.
 */
#pragma once

#include "common/base/error.h"
#include "users/path.h"

#define USERS_FILE_MAX (1u << 20)
#define USER_NAME_MAX 128
#define USER_GOVERNANCE "+governance" /* follows the role; release 0.3.0 ignores such a line, and one with the role upload */
#define USER_KEY_SIZE 32
#define USER_BUCKETS_MAX 256 /* Every request searches the list. */

/* Each role includes the permissions of those before it. Only S3 keys can have ROLE_UPLOAD (s3/rights.h). */
enum role { ROLE_NONE, ROLE_READ, ROLE_UPLOAD, ROLE_WRITE, ROLE_ADMIN };
const char *role_name(enum role role);
/* Returns ROLE_NONE if @text names no role. */
enum role role_parse(const char *text);

/*
 * A user is immutable and reference-counted; reloading the users file creates new ones. An exchange holds a reference to its user until it
 * ends, and so does any operation that may outlive the exchange.
 */
struct user {
    unsigned refs;
    char *name; /* empty for the anonymous user */
    enum role role;
    bool governance;  /* an S3 key that may bypass governance retention and lift legal holds */
    struct path root; /* the directory that the user sees as "/", relative to the gateway's root */
    bool mapped;      /* the user's new files belong to uid and gid, instead of the owner of their directory */
    uint32_t uid, gid;
    char *hash;
    char **buckets; /* the only buckets that an S3 key may use; none: it may use all of them */
    unsigned n_buckets;
    char *comment;              /* at the end of the user's line; NULL: none */
    uint8_t key[USER_KEY_SIZE]; /* signs the user's sessions; derived from the user's line, so editing that ends them */
};

/* Returns a reference to a new anonymous user. @role is what requests without credentials may do: ROLE_NONE if they must log in first. */
struct user *user_nobody(enum role role);
/* Returns NULL if @directory can be the home directory of a user, and otherwise a static description of the problem. */
const char *user_directory_problem(const char *directory);
/* Returns a reference to a new anonymous user with the read role, whose home is the valid @directory. */
struct user *user_public(const char *directory);
/* Returns @u. */
struct user *user_ref(struct user *u);
/* Accepts NULL. */
void user_unref(struct user *u);
/* Whether @u is not limited to named buckets, or @bucket is one of them. */
bool user_may_use_bucket(const struct user *u, const char *bucket);

/* ---- the file ---- */

struct users {
    struct user **list; /* in the order of the file; the names are unique */
    unsigned n;
};

/* Reads a numeric uid or gid. */
TC_MUST_CHECK bool users_read_id(const char *text, uint32_t *ret);
/*
 * Whether the line in the @len bytes at @text is meant for the user @name, even if it is invalid. If so, @ret_encoded says whether it has
 * the form that can limit an S3 key.
 */
bool users_line_is_for(const char *text, size_t len, const char *name, bool *ret_encoded);

/* @ignored: the line is invalid. Otherwise this is a warning about a line that is in effect. */
typedef void users_problem_fn(void *arg, uint32_t line, const char *what, bool ignored);
/*
 * Parses a users file, and reports invalid and suspicious lines to @problem. @salt, of USER_KEY_SIZE bytes, is mixed into the session keys;
 * with NULL, every gateway derives the same keys from the same text. The caller frees the result with users_free().
 */
struct users *users_parse(const char *text, size_t len, const uint8_t *salt, users_problem_fn *problem, void *arg);
/* Accepts NULL, returns NULL. */
struct users *users_free(struct users *us);
/* Returns the user with this @name, borrowed from @us, or NULL. */
struct user *users_find(const struct users *us, const char *name);
/* Returns the user who has this @token, borrowed from @us, or NULL. */
struct user *users_by_token(const struct users *us, const char *token);

/* ---- passwords, tokens and S3 secrets (hash.c) ---- */

/* Returns NULL if @hash is usable, and otherwise a static description of the problem. */
const char *hash_problem(const char *hash);
bool hash_is_token(const char *hash);
/* Returns the secret of an S3 key, or NULL for any other hash. Signatures need the secret itself, and it is never a password. */
const char *hash_s3_secret(const char *hash);
static inline bool hash_is_password(const char *hash)
{
    return !hash_is_token(hash) && !hash_s3_secret(hash);
}
/* Verifies a password or token. A password takes about 0.1 s and up to 64 MiB, so it must be verified on a worker thread. */
bool hash_matches(const char *hash, const char *password);
/* Hashes a new password, which takes as long. Returns NULL if it is empty or too long. The caller frees the result. */
char *hash_new(const char *password, const uint8_t random[16]);
#define TOKEN_SIZE 48
/* Makes a token from @random in @ret_token, and returns its hash for the users file. The caller frees the hash. */
char *token_new(const uint8_t random[32], char ret_token[TOKEN_SIZE]);
/* Returns the secret for a new S3 key; the caller frees it. */
char *s3_secret_new(const uint8_t random[20]);

/* ---- S3 keys in the users file (s3_key.c) ---- */

#define S3_HASH "$s3$" /* In a struct user, the hash of every S3 key is this prefix and the literal secret. */
#define S3_SECRET_MIN 16
#define S3_IMPORTED_SECRET_MIN 8 /* the shortest that MinIO accepts */
#define S3_SECRET_MAX 256

/* These return NULL, or a static description of the problem. */
const char *s3_key_id_problem(const char *id);
const char *s3_key_secret_problem(const char *secret);
/*
 * Finds the secret in @text, which it modifies. That is the whole text apart from blank lines, or the value of AWS_SECRET_ACCESS_KEY in the
 * form of an environment file, a shell script or an AWS credentials file. *@ret_warning is set if the secret is valid but looks mistaken.
 */
const char *s3_key_find_secret(char *text, const char **ret_secret, const char **ret_warning);
const char *s3_key_add_bucket(struct user *u, const char *bucket);
/* Whether the second field of a line has the encoded form. s3_key_decode() then converts the name and hash of @u, and adds its buckets. */
bool s3_key_is_encoded(const char *hash);
const char *s3_key_decode(struct user *u);
/* Returns "NAME:HASH" for a key with the rights of @limits, in the form that release 0.2.0 reads if possible. The caller frees it. */
char *s3_key_fields(const char *id, const char *secret, const struct user *limits);
