/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A Bloom filter of file names, for directories with more entries than the client can cache. It proves that a name was never added, which
 * lets the client answer the lookup before a create without asking the leader. Names cannot be removed, and the size is fixed.
 * delegation_turns.c also uses it, for the hashes of the names that other clients have created.
 */
#pragma once

#include "common/base/base.h"

struct bloom_filter;

struct bloom_filter *bloom_filter_new(size_t bytes); /* The filter starts empty. The caller frees it with free(). */
void bloom_filter_add(struct bloom_filter *s, const char *name, size_t len);
/* Returns true if @name was certainly never added, and false if it may have been. */
bool bloom_filter_excludes(const struct bloom_filter *s, const char *name, size_t len);
