/* SPDX-License-Identifier: Apache-2.0 */
/* A set of names, too many to be kept. It knows for sure only which ones were never added. */
#pragma once

#include "common/base/base.h"

struct sieve;

struct sieve *sieve_new(size_t bytes); /* Returns: caller frees with free(). */
void sieve_add(struct sieve *s, const char *name, size_t len);
/* True: @name was never added. False: it may have been. */
bool sieve_lacks(const struct sieve *s, const char *name, size_t len);
