/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Remembers what a check has already covered, so that data which files, clones and snapshots share is read once. Its members are 64-bit
 * hashes, and each takes between 11 and 22 bytes. A set starts zeroed.
 */
#pragma once

#include "common/base/base.h"

struct seen_set {
    uint64_t *slots; /* 0 marks a free one */
    size_t n, capacity;
};

/* Hashes @data into a member. A previous result as @seed continues that hash, and different constants tell kinds of members apart. */
uint64_t seen_hash(uint64_t seed, const void *data, size_t len);
#define SEEN_KEY(seed, ...) seen_hash(seed, (const uint64_t[]){__VA_ARGS__}, sizeof((const uint64_t[]){__VA_ARGS__}))

bool seen_has(const struct seen_set *s, uint64_t key);
/* Returns whether @key is new. */
bool seen_add(struct seen_set *s, uint64_t key);
/* Frees the members. The set may be used again. */
void seen_clear(struct seen_set *s);
