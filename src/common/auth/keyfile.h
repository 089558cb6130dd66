/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Loads, parses and formats key files, derives keys and fingerprints from the secrets in them, and checks that a step of a rotation is safe
 * (PROTOCOL 12.1). A key file holds either the cluster's secrets, which all servers share, or the key of one client:
 *
 *   tercet-server 1 SECRET      1 is the secret's number. The first such line is used to connect and to derive new keys.
 *   tercet-client 7.1 1 KEY     7.1 is the key's number and generation, and 1 is the secret from which it was derived.
 *
 * SECRET and KEY are 32 bytes, written as 43 characters of base64url. Comments are as in input.h; "key NAME." in a comment line gives
 * the key's name. A client key's generation rises each time the key is renewed.
 */
#pragma once

#include "common/base/base.h"
#include "common/env/env.h"

#define KEYFILE_PATH "/etc/tercet/key"
#define KEYFILE_NONE "none" /* given instead of a path, it selects plaintext connections */
#define KEYFILE_LINES ENV_SECRETS_MAX
#define KEYFILE_TEXT_MAX 4096
#define KEY_NUMBER_MAX (UINT64_MAX / 65536 - 1)
#define KEY_GENERATION_MAX 65535u /* Number and generation are combined into one derivation ID, and must not overlap. */
#define KEY_TEXT_SIZE 44          /* a secret or key as text, including the NUL */

struct keyfile_line {
    bool server;
    uint64_t key; /* the key's number; client keys only, like the generation */
    uint32_t generation;
    uint32_t secret; /* number of the secret */
    uint8_t value[ENV_KEY_BYTES];
};

struct keyfile {
    struct keyfile_line lines[KEYFILE_LINES];
    uint32_t n;    /* 0: no key */
    char name[64]; /* the name of a client key, from the file's comment; "" if there is none */
};

/* Parses @text. On failure it returns CONFIG, writes a message that names @path to @err, and leaves @ret unchanged. */
TC_MUST_CHECK int keyfile_parse(const char *text, const char *path, struct keyfile *ret, char *err, size_t err_size);
/*
 * Reads and parses a key file, and refuses one that is world-readable or world-writable. Blocking. Errors: NOENT, ACCES, CONFIG and those
 * of I/O, each with a message in @err.
 */
TC_MUST_CHECK int keyfile_load(const char *path, struct keyfile *ret, char *err, size_t err_size);
void keyfile_wipe(struct keyfile *k);
/* Whether both have the same keys in the same order. */
bool keyfile_equal(const struct keyfile *a, const struct keyfile *b);

/* Returns the cluster secret with the number @secret, or NULL if @k does not have it. */
const struct keyfile_line *keyfile_secret(const struct keyfile *k, uint32_t secret);

/* Derives from the secret @line the pre-shared key with which servers authenticate each other. */
void keyfile_derive_server(const struct keyfile_line *line, uint8_t ret[ENV_KEY_BYTES]);
/* Derives a client's key from the secret @line. */
void keyfile_derive(const struct keyfile_line *line, uint64_t key, uint32_t generation, uint8_t ret[ENV_KEY_BYTES]);

/* Returns a value that identifies a secret without revealing it. */
uint64_t keyfile_fingerprint(const struct keyfile_line *line);

/* Why a server's key file must not go from @now to @next in one step of a rotation (PROTOCOL 12.6), or NULL if it may. */
const char *keyfile_step_check(const struct keyfile *now, const struct keyfile *next);
/* Formats the text of a server's key file. The caller wipes it. */
void keyfile_format_secrets(const struct keyfile *k, char ret[KEYFILE_TEXT_MAX]);
/* Encodes a secret or key as it appears in a key file. Returns @out. */
char *keyfile_text(const uint8_t value[ENV_KEY_BYTES], char out[KEY_TEXT_SIZE]);
