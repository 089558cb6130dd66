/* SPDX-License-Identifier: Apache-2.0 */
/* A set of names, too many to be kept. It knows for sure only which ones were never added. */
#pragma once

#include "common/base/base.h"

struct bloom_filter;

struct bloom_filter *bloom_filter_new(size_t bytes); /* Returns: caller frees with free(). */
void bloom_filter_add(struct bloom_filter *s, const char *name, size_t len);
/* True: @name was never added. False: it may have been. */
bool bloom_filter_excludes(const struct bloom_filter *s, const char *name, size_t len);
