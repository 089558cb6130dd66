/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Formats and parses the token that continues an S3 listing. It holds the last key, and the versions of large directories that were current
 * at some time during the listing. A version is a hash of a directory's attributes, under which its sorted entries are cached
 * (objects/sorted_names.h).
 *
 * The next page may use the cached entries of any of these versions. A directory that is being written is therefore not read again for
 * every page, and yet no page comes from entries that were outdated before the listing began.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct s3_seen {
    uint64_t versions[8];
    unsigned n;
};

/* The oldest version makes way if @seen is full. */
void s3_seen_add(struct s3_seen *seen, uint64_t version);
bool s3_seen_has(const struct s3_seen *seen, uint64_t version);

/* The caller frees the result. It is just @key if @seen is empty. */
char *s3_token_format(const char *key, const struct s3_seen *seen);
/* Truncates @token to its key. Any text that s3_token_format() cannot have produced is taken to be a key. */
void s3_token_parse(char *token, struct s3_seen *ret);
