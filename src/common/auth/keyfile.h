/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The file that lets a program in (PROTOCOL 12.1): the secret of all servers, or the key of one client.
 *
 *   tercet-server 1 SECRET          number of the secret; of several lines the first is for connecting and for new keys
 *   tercet-client 7.1 1 KEY         number and generation of the key, number of the secret that it was made from
 *
 * SECRET and KEY are 32 bytes as 43 characters of base64url. Lines that begin with # are for people; "key NAME." in one tells
 * the key's name.
 */
#pragma once

#include "common/base/base.h"
#include "common/env/env.h"

#define KEYFILE_PATH "/etc/tercet/key"
#define KEYFILE_NONE "none" /* in place of a path: speak without a key */
#define KEYFILE_LINES ENV_SECRETS_MAX
#define KEYFILE_TEXT_MAX 4096
#define KEY_NUMBER_MAX (UINT64_MAX / 65536 - 1)
#define KEY_GENERATION_MAX 65535u /* a key's value is derived from both numbers as one: none may reach into the other */
#define KEY_TEXT_SIZE 44 /* of a secret or key, with its end */

struct keyfile_line {
    bool server;
    uint64_t key; /* client: its number ... */
    uint32_t generation;
    uint32_t secret; /* number of the secret */
    uint8_t value[ENV_KEY_BYTES];
};

struct keyfile {
    struct keyfile_line lines[KEYFILE_LINES];
    uint32_t n; /* 0: no key */
    char name[64]; /* of a client's key, as the file says; "" */
};

/* CONFIG: @err has a line that names @path and says what is wrong; @ret is as it was. */
TC_MUST_CHECK int keyfile_parse(const char *text, const char *path, struct keyfile *ret, char *err, size_t err_size);
/* Blocking. NOENT: there is none. ACCES, CONFIG and others: as above. */
TC_MUST_CHECK int keyfile_load(const char *path, struct keyfile *ret, char *err, size_t err_size);
void keyfile_wipe(struct keyfile *k);

/* The secret of that number; NULL: not here. */
const struct keyfile_line *keyfile_secret(const struct keyfile *k, uint32_t secret);

/* What two servers that have the secret @line show each other. */
void keyfile_derive_server(const struct keyfile_line *line, uint8_t ret[ENV_KEY_BYTES]);
/* A client's key. */
void keyfile_derive(const struct keyfile_line *line, uint64_t key, uint32_t generation, uint8_t ret[ENV_KEY_BYTES]);

uint64_t keyfile_fingerprint(const struct keyfile_line *line);

/* Why a server's key file must not go from @now to @next in one step of a rotation (PROTOCOL 12.6), or NULL if it may. */
const char *keyfile_step_check(const struct keyfile *now, const struct keyfile *next);
/* The key file of a server. The caller wipes it. */
void keyfile_format_secrets(const struct keyfile *k, char ret[KEYFILE_TEXT_MAX]);
/* As it stands in a file. Returns @out. */
char *keyfile_text(const uint8_t value[ENV_KEY_BYTES], char out[KEY_TEXT_SIZE]);
